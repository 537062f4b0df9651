//! Requests that are refused for their size, or for lack of disk space.

use group::LARGE_WRITE_BYTES;
use group::entry::batch::HEADER_LENGTH;
use group::entry::command::length_of_arguments;
use kv::CommandSpec;
use kv::users::CHANGE;
use resp::{Limits, RequestParser};
use wal::format::record_bytes;

use crate::client::ClientId;
use crate::duties::QUORATE_SET;
use crate::errors;
use crate::node::Node;

use super::large::Size;
use super::{Run, Taken};

/// An incomplete request is judged once it announces this many bytes. No smaller one is large.
const JUDGED_BYTES_MIN: usize = 4 << 20;

/// The announced number of arguments counts once this many have arrived. Redis ignores a bare count too.
const ARRIVED_COUNT_MIN: usize = 1_024;

/// Room on a full disk that other writes leave for FLUSHALL and FLUSHDB.
const FLUSH_ROOM_BYTES: u64 = 4096;

pub(super) const NO_MEMORY: &str = "OOM this node has no memory to receive the request, nothing of it was executed; send it again later";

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
        if input.len().saturating_add(parser.bytes_needed()) < JUDGED_BYTES_MIN {
            return Partial::Incomplete;
        }
        let size = announced_size(parser, self.connection(client).queued_bytes());
        // A smaller request is read whole even if `max-entry-size` is less: reads need no entry.
        // A repeated request may have taken effect, so it must not be refused.
        let attachment = self.connection(client).numbering();
        if !size.is_large() || attachment.is_some_and(|it| it.repeated_number().is_some()) {
            return Partial::Incomplete;
        }
        let error = match size.bytes > self.group.write_bytes_max().max(LARGE_WRITE_BYTES) {
            true => self.too_large(size.bytes),
            false => match self.refuse_large(client, run, size) {
                None => {
                    self.connection(client).input.waiting_since_us = None;
                    return Partial::Incomplete;
                }
                Some(None) => return Partial::Stalled,
                Some(Some(error)) => error,
            },
        };
        let text = error.into_bytes();
        if self.reply_error(client, run, &text) == Taken::No {
            return Partial::Stalled;
        }
        self.connection(client).drop_transaction();
        self.count_started(client, Taken::Yes);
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

    /// Returns true if a write of this size exceeds `max-entry-size`.
    #[inline]
    pub(super) fn exceeds_limit(&self, bytes: usize) -> bool {
        bytes > self.group.write_bytes_max()
    }

    /// Returns the error for such a write.
    #[cold]
    pub(super) fn too_large(&self, bytes: usize) -> String {
        errors::too_large(bytes, self.group.write_bytes_max())
    }

    /// Returns the error for an entry that is too large.
    pub(super) fn size_error(&self, bytes: usize) -> Option<String> {
        self.exceeds_limit(bytes).then(|| self.too_large(bytes))
    }

    /// Returns true if a full disk refuses this write. `command` is `None` for a transaction.
    pub(super) fn lacks_space_for(&self, command: Option<&CommandSpec>, bytes: usize) -> bool {
        let (group, outbox) = (&self.group, &self.gateway.outbox);
        if outbox.target_disk_full() {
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

/// Returns the least size of an incomplete request, with the commands that are queued before it.
fn announced_size(parser: &mut RequestParser, queued_bytes: usize) -> Size {
    let count = match parser.args().len() {
        count @ ..ARRIVED_COUNT_MIN => count + 1,
        count => count + parser.args_left(),
    };
    let (empty, one) = (
        length_of_arguments([].into_iter()),
        length_of_arguments([0].into_iter()),
    );
    let bytes = empty + count * (one - empty) + parser.announced_bytes();
    Size {
        bytes: HEADER_LENGTH + queued_bytes + bytes,
        count,
    }
}
