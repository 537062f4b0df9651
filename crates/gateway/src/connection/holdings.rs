//! A client's *holdings*: the memory that it takes apart from its output.
//!
//! An *audit* measures a connection in constant time. It follows some ticks after a request or a reply, so a busy
//! client causes a few audits a second, and an idle one causes none. A large request or transaction is audited
//! while it arrives, and so is a change of its labels, or of the names that it subscribes to, watches or tracks.
//!
//! Such an audit only recounts memory. It has nothing to do with the audit log, which is in module `audit`.

use super::Connection;
use super::account::{Account, FREE_BYTES};
use super::blocked::Blocked;

/// The bytes of a name's places in the sets of its connection and of the node.
const NAME_BYTES: usize = 320;

/// The size from which a request or transaction is an [upload](super::uploads).
const UPLOAD_BYTES_MIN: usize = 64 << 10;

/// The counts of one connection.
#[derive(Debug, Default)]
pub(crate) struct Holdings {
    /// The sum of [`name_bytes`] over the subscriptions.
    pub(crate) subscription_bytes: usize,
    /// The same for the prefixes of the last CLIENT TRACKING.
    pub(crate) prefix_bytes: usize,
    /// The length of all watched keys.
    pub(super) watch_bytes: usize,
    /// The connection's shares of the account's sums, as of its last audit.
    pub(super) allocated_bytes: usize,
    pub(super) charged_bytes: usize,
    pub(super) upload_bytes: usize,
    /// The bytes of all its names at that audit, or `None` if the audit is outdated in another way.
    audited_name_bytes: Option<usize>,
    /// True while the client is among those that a later tick audits.
    pub(super) awaits_audit: bool,
    /// True while the client is among those whose uploads take turns.
    pub(super) is_queued: bool,
}

/// Returns the memory of a channel, a pattern or a prefix.
pub(crate) fn name_bytes(name: &[u8]) -> usize {
    NAME_BYTES + name.len()
}

impl Holdings {
    /// Replaces the connection's shares of the account's sums.
    pub(super) fn recharge(
        &mut self,
        account: &mut Account,
        allocated: usize,
        charged: usize,
        upload: usize,
    ) {
        account.session_bytes = account.session_bytes - self.allocated_bytes + allocated;
        account.holding_bytes = account.holding_bytes - self.charged_bytes + charged;
        account.upload_bytes = account.upload_bytes - self.upload_bytes + upload;
        (self.allocated_bytes, self.charged_bytes, self.upload_bytes) =
            (allocated, charged, upload);
    }

    /// Returns the connection's share of all holdings, as of its last audit.
    pub(crate) fn charged_bytes(&self) -> usize {
        self.charged_bytes
    }

    /// Notes a change that may be large, and so must not wait for a later tick.
    pub(crate) fn outdate(&mut self) {
        self.audited_name_bytes = None;
    }

    /// Returns true if a request or a reply must call [`Connections::schedule_audit`](super::Connections::schedule_audit).
    #[inline]
    pub(crate) fn needs_audit(&self) -> bool {
        !self.awaits_audit || self.is_outdated()
    }

    #[inline]
    pub(super) fn is_outdated(&self) -> bool {
        Some(self.all_name_bytes()) != self.audited_name_bytes
    }

    #[inline]
    fn all_name_bytes(&self) -> usize {
        self.subscription_bytes + self.prefix_bytes + self.watch_bytes
    }
}

impl Connection {
    /// Brings the account up to date.
    pub(super) fn audit(&mut self, account: &mut Account) {
        let allocated_bytes =
            self.kept_bytes() + self.buffer_bytes() + self.output.uncharged_bytes();
        let (charged_bytes, upload_bytes) = (self.holding_bytes(), self.upload_bytes());
        (self.holdings).recharge(account, allocated_bytes, charged_bytes, upload_bytes);
        self.holdings.audited_name_bytes = Some(self.holdings.all_name_bytes());
    }

    /// Returns the bytes that count towards the limit of all holdings.
    pub(super) fn holding_bytes(&self) -> usize {
        let bytes = match self.output.is_dropped() {
            // The client is being disconnected already.
            true => 0,
            false => self.kept_bytes() + self.queued_bytes() + self.input.excess_bytes(),
        };
        bytes.saturating_sub(FREE_BYTES)
    }

    /// Returns the bytes of the client's upload, or 0 if it has none.
    pub(super) fn upload_bytes(&self) -> usize {
        let bytes = self.input.pending().len() + self.queued_bytes();
        if bytes < UPLOAD_BYTES_MIN { 0 } else { bytes }
    }

    /// Returns true if the upload of the last audit has left the connection.
    #[inline]
    pub(crate) fn has_ended_upload(&self) -> bool {
        self.holdings.upload_bytes > 0 && self.upload_bytes() < self.holdings.upload_bytes / 2
    }

    /// Returns all memory of this client. A shared message counts for each of its readers.
    pub(crate) fn total_bytes(&self) -> usize {
        let output_bytes = self.output.allocated_bytes() + self.output.elsewhere_bytes;
        self.kept_bytes() + self.buffer_bytes() + self.input.read_ahead_bytes + output_bytes
    }

    fn buffer_bytes(&self) -> usize {
        size_of::<Connection>()
            + self.input.allocated_bytes()
            + self.multi().map_or(0, |it| it.commands.capacity())
            + self.put_aside.as_ref().map_or(0, |it| it.memory())
    }

    /// Returns the bytes that earlier commands have left.
    fn kept_bytes(&self) -> usize {
        let labels = [
            &self.name,
            &self.client_library_name,
            &self.client_library_version,
        ];
        let wait_bytes = match &self.wait.blocked {
            // The wait and the index of its keys each have a copy.
            Some(Blocked::Streams { wait, .. }) => {
                2 * self.login.request_bytes + wait.keys().len() * NAME_BYTES / 2
            }
            _ => 0,
        };
        labels.iter().map(|it| it.bytes().len()).sum::<usize>()
            + (self.login.request_bytes + wait_bytes)
            + (self.holdings.watch_bytes + size_of_val(self.watches()))
            + self.holdings.subscription_bytes
            + self
                .tracker
                .as_ref()
                .map_or(0, |_| self.holdings.prefix_bytes)
            + self.relay_bytes()
    }
}
