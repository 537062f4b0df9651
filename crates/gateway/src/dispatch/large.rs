//! Admits a large request only if every member has the memory and the disk space for it.
//!
//! All gateways can send a large write at the same moment, and each member then holds all of them.
//! So each gateway has an equal *share* of the tightest member's spare memory. The requests that
//! are still arriving and the batches that are not applied use that share together.

use group::LARGE_WRITE_BYTES;

use crate::client::ClientId;
use crate::errors;
use crate::node::Node;

use super::{Run, Target};

/// A request with more arguments is large, whatever its size.
const ARGUMENT_COUNT_MAX: usize = 1 << 20;

/// The memory that an argument takes in the lists of the parser and of the command.
const ARGUMENT_BYTES: usize = 32;

/// The number of shares for a size that the operator has allowed with `max-entry-size`. It covers
/// the copies of one write.
const CONFIGURED_SHARE_COUNT: u64 = 2;

/// The size of a request or a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    /// Its bytes in the log.
    pub(crate) bytes: usize,
    /// The number of the request's arguments, or of the transaction's commands.
    pub(crate) count: usize,
}

/// The decision about a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Fits,
    /// It fits once the earlier writes are applied. The error is for a wait that lasts too long.
    Waits(String),
    Refused(String),
}

impl Size {
    #[inline]
    pub(super) fn is_large(self) -> bool {
        self.bytes > LARGE_WRITE_BYTES || self.count > ARGUMENT_COUNT_MAX
    }

    fn list_bytes(self) -> u64 {
        (self.count * ARGUMENT_BYTES) as u64
    }
}

impl Node<'_> {
    /// Judges a client's large request. Returns `None` if it may go on, and `Some(None)` if it must
    /// wait. Otherwise returns its error.
    #[cold]
    pub(super) fn refuse_large(
        &mut self,
        client: ClientId,
        run: &Run,
        size: Size,
    ) -> Option<Option<String>> {
        let own_bytes = self.connection(client).holdings.charged_bytes();
        match self.admit_large(size, own_bytes) {
            Admission::Fits => None,
            // The end of the client's own run frees memory, and wakes the client.
            Admission::Waits(_) if run.target != Target::Undecided => Some(None),
            Admission::Waits(_) if !self.has_waited_long(client) => {
                let now_us = self.gateway.now.mono_us;
                (self.connection(client).input.waiting_since_us).get_or_insert(now_us);
                self.gateway.connections.stall(client);
                Some(None)
            }
            Admission::Waits(error) | Admission::Refused(error) => Some(Some(error)),
        }
    }

    /// Judges a large request, of which the clients' holdings include `own_bytes`.
    pub(crate) fn admit_large(&self, size: Size, own_bytes: usize) -> Admission {
        let (holding_bytes, holding_bytes_max) = self.gateway.connections.account.holdings();
        let is_configured =
            size.bytes <= self.gateway.config.entry_bytes_max && size.count <= ARGUMENT_COUNT_MAX;
        let share_count = match is_configured {
            true => CONFIGURED_SHARE_COUNT,
            false => self.group.share_count(),
        };
        // The requests that have arrived have lowered the measured memory already.
        let spare_bytes =
            (self.group.spare_memory_bytes()).saturating_add(holding_bytes as u64 / 2);
        let share_bytes = spare_bytes / share_count;
        let others_bytes = holding_bytes.saturating_sub(own_bytes) as u64;
        let unapplied_bytes = self.gateway.outbox.unapplied_bytes() as u64;
        // A node holds the batches of all gateways, but lists the arguments of one request at a time.
        let needed_bytes = size.bytes as u64 + size.list_bytes() / share_count;
        let held_bytes = size.bytes as u64 + size.list_bytes();
        let left_bytes = share_bytes.saturating_sub(others_bytes);
        let disk_bytes = (size.bytes as u64 + unapplied_bytes) * share_count;
        if needed_bytes > left_bytes {
            Admission::Refused(errors::no_memory_for(needed_bytes, left_bytes))
        } else if held_bytes + others_bytes > holding_bytes_max as u64 && !is_configured {
            Admission::Refused(errors::beyond_client_memory(held_bytes))
        } else if disk_bytes > self.group.spare_disk_bytes() && !is_configured {
            Admission::Refused(errors::no_disk_for(size.bytes))
        } else if needed_bytes + unapplied_bytes > left_bytes {
            let left_bytes = left_bytes.saturating_sub(unapplied_bytes);
            Admission::Waits(errors::no_memory_for(needed_bytes, left_bytes))
        } else {
            Admission::Fits
        }
    }
}
