//! Stops a node. It takes no more input, transfers leadership, and exits when every client is
//! answered.
//!
//! Nodes often stop together (`docker compose down`). Each tells the others at every tick, because
//! messages may be lost. A leader transfers only to a node that keeps running. No node exits while
//! another still answers clients, because those answers may need its vote. A node of a release
//! without this message counts as running.

use raft::NodeId;

use crate::config::{ClientId, Now};
use crate::message::{PeerMessage, Stopping};

use super::Replica;

impl Replica {
    /// Stops reading from clients and transfers leadership. Requests already received are still
    /// answered. A stop takes no snapshot, which could replace the state before a mistaken write.
    pub fn begin_shutdown(&mut self, now: Now) {
        self.set_now(now);
        if !std::mem::replace(&mut self.draining, true) {
            self.group.raft.begin_stop();
            self.gateway.end_waits();
            let readers: Vec<ClientId> = self.gateway.read_waits.clients().collect();
            for client in self.gateway.waits.clients().into_iter().chain(readers) {
                self.gateway.close(client);
            }
        }
        self.continue_stop();
    }

    /// Returns true if the process may exit. All clients are answered, here and at other stopping
    /// nodes. Another node leads, if one can. The shell needs its own deadline, because a leader
    /// cannot hand over to peers that lag far behind.
    pub fn shutdown_finished(&self) -> bool {
        let own = self.gateway.config.node;
        let others = || {
            let members = self.group.members.iter();
            members.filter(|(id, member)| **id != own && member.connected)
        };
        let has_successor = others().any(|(_, member)| member.votes && member.stopping.is_none());
        let must_hand_over = self.group.raft.is_leader() && has_successor;
        let others_answer = others().any(|(_, member)| {
            let stopping = member.stopping;
            stopping.is_some_and(|stopping| stopping.has_waiting_clients)
        });
        !must_hand_over && !others_answer && !self.has_waiting_clients() && self.savers.is_empty()
    }

    /// Says that this node stops, and tries to hand leadership over, to whoever is the best choice now.
    /// Called at every tick.
    pub(super) fn continue_stop(&mut self) {
        let stopping = Stopping {
            has_waiting_clients: self.has_waiting_clients(),
        };
        let own = self.gateway.config.node;
        for (&id, member) in &self.group.members {
            if id != own && member.connected {
                let message = PeerMessage::Stopping(stopping);
                self.group.messages.push((id, message));
            }
        }
        self.resign();
    }

    /// A peer says that it stops.
    pub(super) fn peer_stops(&mut self, peer: NodeId, stopping: Stopping) {
        if let Some(member) = self.group.members.get_mut(&peer) {
            member.stopping = Some(stopping);
        }
        self.group.raft.peer_stops(peer);
    }

    /// Tries to hand leadership over. The chosen node may turn out not to answer: then raft gives up
    /// after an election timeout, and the next tick tries again.
    pub(super) fn resign(&mut self) {
        if self.group.raft.is_leader() && self.group.raft.status().transferring.is_none() {
            // No other node is reachable yet, or all of them are stopping.
            let _ = self.group.raft.transfer_leadership(None);
        }
    }

    /// Returns true if this node is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.draining
    }

    /// Returns true if a client of this node still waits for an answer.
    fn has_waiting_clients(&self) -> bool {
        !self.gateway.reads.is_empty()
            || self.gateway.outbox.has_waiting_clients()
            || self.is_busy_for_client()
            || self.gateway.waits.is_in_use()
    }
}
