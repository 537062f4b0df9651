//! Refuses writes at their gateway while the store is full, so that they do not fill the
//! log. Writes that pass are checked again when they are applied.
//!
//! A lagging node may not have seen the DEL that made room. So it refuses only after a read index.

use kv::{CommandFlags, CommandSpec};

use crate::client::ClientId;
use crate::node::Node;

use super::Run;

impl Node<'_> {
    /// Returns true if the command can add data and this node's replica is full.
    #[inline]
    pub(super) fn lacks_memory(&self, spec: &CommandSpec) -> bool {
        spec.flags.contains(CommandFlags::DENYOOM) && self.group.store().stays_full()
    }

    /// Returns true if a write must wait until the memory that earlier ones take has been measured.
    #[inline]
    pub(super) fn outruns_samples(&self) -> bool {
        let window = self.group.write_window_bytes();
        window.is_some_and(|bytes| self.gateway.outbox.unapplied_bytes() > bytes)
    }

    /// Returns true if the node has caught up for this input. Otherwise the request must wait.
    pub(super) fn confirm_full(&mut self, client: ClientId, run: &mut Run) -> bool {
        if !self.is_alone(client, run) {
            return false;
        }
        if !run.has_caught_up {
            self.session(client).is_catching_up = true;
            self.target_reads(run);
        }
        run.has_caught_up
    }

    /// Returns true, once, when the read index of [`Node::confirm_full`] has been applied.
    pub(super) fn take_caught_up(&mut self, client: ClientId) -> bool {
        let session = self.gateway.sessions.find_mut(client);
        session.is_some_and(|it| it.runs_in_flight == 0 && std::mem::take(&mut it.is_catching_up))
    }
}
