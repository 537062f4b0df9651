//! Requests that are refused for their size, or for lack of disk space.

use group::entry::batch::HEADER_LENGTH;
use group::entry::command::length_of_arguments;
use kv::CommandSpec;
use kv::users::CHANGE;
use resp::{Limits, RequestParser};
use wal::format::record_bytes;

use crate::client::ClientId;
use crate::errors;
use crate::node::Node;
use crate::settings::QUORATE_SET;

use super::{Run, Taken};

/// Requests up to this size are read whole even if `max-entry-size` is less: reads need no entry.
const REQUEST_BYTES_MIN: usize = 16 << 20;

/// The largest entry that a node of the first release can receive.
const ENTRY_BYTES_AT_LEVEL_1: usize = 32 << 20;

/// Room on a full disk that other writes leave for FLUSHALL and FLUSHDB.
const FLUSH_ROOM_BYTES: u64 = 4096;

pub(super) const NO_MEMORY: &str = "OOM this node has no memory to receive the request, nothing of it was executed; send it again later";

pub(super) const BEHIND_ON_FULL_DISK: &str = "DISKFULL this node is behind the others because its disk is full, nothing was read or written; use \
     another node, or free space in its data directory";

pub(super) const BEHIND_ON_SPILL_DISK: &str = "DISKFULL this node is behind the others because its spill disk takes no writes, nothing was read \
     or written; use another node, or mend that disk";

/// The next step with input that holds no whole request.
pub(super) enum Partial {
    /// Skip this number of bytes and continue.
    Skip(usize),
    /// Wait for more bytes.
    Incomplete,
    /// Wait for the replies before it.
    Stalled,
}

impl Node<'_> {
    /// Refuses an incomplete request as soon as it announces too much, and drops its rest.
    pub(super) fn judge_partial(
        &mut self,
        client: ClientId,
        run: &mut Run,
        parser: &mut RequestParser,
        input: &[u8],
    ) -> Partial {
        if parser.is_discarding() {
            return self.discard(client, run, parser, input);
        }
        let entry_bytes_max = self.gateway.config.entry_bytes_max;
        let limit = entry_bytes_max.max(REQUEST_BYTES_MIN);
        let least_bytes = input.len().saturating_add(parser.bytes_needed());
        let bytes = (least_bytes > limit)
            .then(|| HEADER_LENGTH + length_of_arguments(parser.announced_lengths()));
        let Some(bytes) = bytes.filter(|bytes| *bytes > limit) else {
            return Partial::Incomplete;
        };
        let text = errors::too_large(bytes, entry_bytes_max).into_bytes();
        let text = self.fail_transaction(client, b"", text);
        if self.reply_error(client, run, &text) == Taken::No {
            return Partial::Stalled;
        }
        self.gateway.stats.count_error(&text);
        Partial::Skip(parser.begin_discarding())
    }

    /// Skips the rest of a refused request.
    fn discard(
        &mut self,
        client: ClientId,
        run: &mut Run,
        parser: &mut RequestParser,
        input: &[u8],
    ) -> Partial {
        match parser.discard(input, &Limits::AUTHENTICATED) {
            Ok(0) => Partial::Incomplete,
            Ok(bytes) => Partial::Skip(bytes),
            Err(error) if self.protocol_error(client, run, &error) => Partial::Skip(input.len()),
            Err(_) => Partial::Stalled,
        }
    }

    /// Returns the error for an entry that is too large.
    pub(super) fn size_error(&self, bytes: usize) -> Option<String> {
        let limit = self.gateway.config.entry_bytes_max;
        if bytes > limit {
            return Some(errors::too_large(bytes, limit));
        }
        (bytes > ENTRY_BYTES_AT_LEVEL_1 && self.group.machine().feature_level() < levels::LARGE_ENTRIES).then(|| {
            "ERR a command of more than 32 MiB needs feature level 2, nothing was written; upgrade all nodes".to_owned()
        })
    }

    /// Returns true if a full disk refuses this write. `command` is `None` for a transaction.
    pub(super) fn lacks_space_for(&self, command: Option<&CommandSpec>, bytes: usize) -> bool {
        let (group, outbox) = (&self.group, &self.gateway.outbox);
        if outbox.target_disk_full() || group.is_behind_on_full_disk() {
            return true;
        }
        if !group.has_full_disk() {
            return false;
        }
        let left_bytes = match command.map(|spec| (spec.name, spec.id)) {
            Some(("flushall" | "flushdb", _)) => 0,
            Some(("del" | "unlink", _)) => FLUSH_ROOM_BYTES,
            // An operator must be able to stop the client that fills the disks.
            Some((_, id)) if id == CHANGE.id || id == QUORATE_SET => FLUSH_ROOM_BYTES,
            _ if group.lacks_space() => return true,
            _ => FLUSH_ROOM_BYTES,
        };
        // This node makes the reply, so the entry must fit into its own log too.
        let needed = record_bytes((outbox.unapplied_bytes() + HEADER_LENGTH + bytes) as u64);
        group.consensus().disk_full && needed + left_bytes > group.disk_room()
    }
}
