//! Stops a node. It transfers leadership, sends its clients to other nodes, and exits when every request is answered.
//!
//! A node that is being removed sends its clients away too. It then serves until the leader has removed it.

use group::Now;

use super::Replica;
use super::stage::Stage;

impl Replica {
    /// Transfers leadership, and stops reading from clients once they have had their time to move. Requests already
    /// received are still answered. A stop takes no snapshot, which could replace the state before a mistaken write.
    pub fn begin_shutdown(&mut self, now: Now) {
        self.set_now(now);
        if !self.group.raft().is_stopping() {
            self.group.begin_stop();
            self.node().begin_drain();
        }
        self.announce_stop();
    }

    /// Returns true if the process may exit. All clients are answered, here and at other stopping
    /// nodes. Another node leads, if one can, or this one has tried to complete the archive. The shell
    /// needs its own deadline, because a leader cannot hand over to peers that lag far behind.
    /// A node also outlives its lease, because writes would wait for it.
    pub fn shutdown_finished(&self) -> bool {
        self.has_finished_work() && !self.group.may_bind_leader()
    }

    /// Returns false once a stopping node wants no new connections.
    pub fn accepts_clients(&self) -> bool {
        let is_closing = self.group.raft().is_stopping() && self.gateway.is_closing_clients();
        !is_closing && !self.gateway.drain.is_stopping()
    }

    /// Continues a stop or a removal. Clients need not wait for the end of the lease to go elsewhere.
    pub(super) fn tick_stop(&mut self) {
        if self.group.is_being_removed() {
            self.node().begin_drain();
        }
        if !self.gateway.drain.is_leaving() {
            return;
        }
        let is_busy = self.is_busy();
        self.node().tick_drain(is_busy);
        self.announce_stop();
        if self.gateway.drain.is_stopping()
            && self.group.may_bind_leader()
            && self.has_finished_work()
        {
            self.node().close_clients();
        }
    }

    /// Ends the input of a stopping node that has drained, and tells the other members how far this one is.
    fn announce_stop(&mut self) {
        let is_draining = self.gateway.drain.is_running();
        if self.group.raft().is_stopping() && !is_draining && !self.gateway.drain.is_stopping() {
            self.node().begin_stop();
        }
        let has_clients =
            is_draining || (self.gateway.drain.is_stopping() && self.has_waiting_clients());
        self.group.continue_stop(has_clients);
    }

    fn has_finished_work(&self) -> bool {
        !self.group.is_needed()
            && !self.gateway.drain.is_running()
            && !self.has_waiting_clients()
            && !self.gateway.sharded.is_relaying()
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
