//! Stops a node. It takes no more input, transfers leadership, and exits when every client is answered.

use group::Now;

use super::Replica;
use super::stage::Stage;

impl Replica {
    /// Stops reading from clients and transfers leadership. Requests already received are still
    /// answered. A stop takes no snapshot, which could replace the state before a mistaken write.
    pub fn begin_shutdown(&mut self, now: Now) {
        self.set_now(now);
        if !self.gateway.is_stopping() {
            self.group.begin_stop();
            self.node().begin_stop();
        }
        self.group.continue_stop(self.has_waiting_clients());
    }

    /// Returns true if the process may exit. All clients are answered, here and at other stopping
    /// nodes. Another node leads, if one can, or this one has tried to complete the archive. The shell
    /// needs its own deadline, because a leader cannot hand over to peers that lag far behind.
    /// A node also outlives its lease, because writes would wait for it.
    pub fn shutdown_finished(&self) -> bool {
        self.has_finished_work() && !self.group.may_bind_leader()
    }

    /// Repeats the notices of a stop. Clients need not wait for the end of the lease to go elsewhere.
    pub(super) fn continue_stop(&mut self) {
        self.group.continue_stop(self.has_waiting_clients());
        if self.group.may_bind_leader() && self.has_finished_work() {
            self.node().close_clients();
        }
    }

    fn has_finished_work(&self) -> bool {
        !self.group.is_needed()
            && !self.has_waiting_clients()
            && !self.gateway.is_relaying()
            && !self.gateway.has_savers()
            && !self.group.is_flushing_archive()
            && !self.group.repair_needs_snapshot()
    }

    /// Returns true if a client of this node still waits for an answer.
    pub(super) fn has_waiting_clients(&self) -> bool {
        self.gateway.has_waiting_clients()
            || matches!(
                self.stage,
                Stage::Entry { own: Some(_), .. } | Stage::Reads(..)
            )
    }
}
