//! Hands leadership over when a node stops.
//!
//! Nodes often stop together (`docker compose down`). Each tells the others at every tick, because
//! messages may be lost. A leader transfers only to a node that keeps running. No node exits while
//! another still answers clients, because those answers may need its vote. A node of a release
//! without this message counts as running.

use raft::NodeId;

use crate::message::{PeerMessage, Stopping};

use super::Group;

impl Group {
    /// Begins to stop: this node no longer stands for election.
    pub fn begin_stop(&mut self) {
        self.raft.begin_stop();
        self.begin_archive_stop();
    }

    /// Tells the members that this node stops, and tries to hand leadership over.
    pub fn continue_stop(&mut self, has_waiting_clients: bool) {
        let message = PeerMessage::Stopping(Stopping {
            has_waiting_clients,
        });
        for (&id, member) in &self.members {
            if id != self.config.node && member.connected {
                self.messages.push((id, message.clone()));
            }
        }
        self.resign();
    }

    /// Notes that a peer stops.
    pub fn peer_stops(&mut self, peer: NodeId, stopping: Stopping) {
        if let Some(member) = self.members.get_mut(&peer) {
            member.stopping = Some(stopping);
        }
        self.raft.peer_stops(peer);
    }

    /// Tries to hand leadership over. If the chosen node does not answer, Raft gives up after an
    /// election timeout.
    pub fn resign(&mut self) {
        if self.raft.is_leader() && self.raft.status().transferring.is_none() {
            self.rank_successors();
            // This fails if no other node is reachable, or if all of them are stopping.
            let _ = self.raft.transfer_leadership(None);
        }
    }

    /// Returns true if this node must still hand over, or another stopping node still answers clients.
    pub fn is_needed(&self) -> bool {
        let mut others = self
            .members
            .iter()
            .filter(|(id, member)| **id != self.config.node && member.connected);
        others.any(|(_, member)| match member.stopping {
            None => member.votes && self.raft.is_leader(),
            Some(stopping) => stopping.has_waiting_clients,
        })
    }
}
