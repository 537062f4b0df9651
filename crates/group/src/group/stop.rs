//! Hands leadership over when a node stops.
//!
//! Nodes often stop together (`docker compose down`). Each tells the others at every tick, because
//! messages may be lost. A leader transfers only to a node that keeps running. No node exits while
//! another still answers clients, because those answers may need its vote. A node of a release
//! without this message counts as running.
//!
//! A node that is being removed sends the same message. The leader completes the removal when that node has no more clients.

use raft::{Message, NodeId};

use crate::entry::roster::Intent;
use crate::message::{PeerMessage, Stopping};

use super::{Group, Member};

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
            // A new leader's Raft has not heard the earlier notices.
            for (id, _) in self.members.iter().filter(|it| it.1.stopping.is_some()) {
                self.raft.peer_stops(*id);
            }
            // This fails if no other node is reachable, or if all of them are stopping.
            let _ = self.raft.transfer_leadership(None);
        }
    }

    /// Returns true if the removal of this node is committed, and only its last step is missing.
    pub fn is_being_removed(&self) -> bool {
        let own = self.config.node;
        // A recovery can take a removal back, and so can a promotion in an old log.
        self.machine.roster.intent(own) == Intent::Leave
            && !self.raft.conf().is_voter(own)
            && self.has_reached_floor()
    }

    /// Returns true if a member takes clients, and has not said that it stops.
    pub fn stays(&self, id: NodeId) -> bool {
        let is_staying = |it: &Member| it.is_alive && it.stopping.is_none();
        self.serves(id) && self.members.get(&id).is_some_and(is_staying)
    }

    /// Returns true if a majority keeps serving without this node.
    pub fn can_spare_this_node(&self) -> bool {
        let voters = &self.raft.conf().voters;
        let others = voters.iter().filter(|id| **id != self.config.node);
        others.filter(|id| self.stays(**id)).count() > voters.len() / 2
    }

    /// Returns true if the leader's predecessor has handed over to it. A learner sees no votes, and assumes that.
    pub fn was_handed_over(&self) -> bool {
        self.handover_term == Some(self.consensus.term) || !self.is_voter()
    }

    /// Notes a message that shows that the leader hands over.
    #[inline]
    pub(super) fn note_handover(&mut self, message: &Message) {
        let term = match message {
            Message::TimeoutNow(it) => it.term.next(),
            Message::RequestVote(it) if it.transfer => it.term,
            _ => return,
        };
        self.handover_term = Some(term);
        self.forget_leaders_attempts();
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
