//! The clocks of the members, and the times of entries: see [`crate::log_clock`].

use raft::NodeId;

use crate::log_clock::{self, ClockRequest, ClockResponse};
use crate::message::PeerMessage;

use super::Group;

impl Group {
    /// Lets the log's time reach that of keys from another shard, if it is nearly there. Returns true if it has jumped.
    pub fn hasten_time(&mut self, time_ms: u64) -> bool {
        self.raft.is_leader() && self.log_clock.hasten(time_ms)
    }

    /// Returns the leader's time for an entry with commands. While this is `None`, such entries
    /// must wait.
    pub fn stamp_ms(&mut self) -> Option<u64> {
        let clock = &mut self.log_clock;
        if !clock.is_settled() && self.raft.is_leader() {
            let voters = &self.raft.conf().voters;
            let members = voters.iter().filter_map(|id| self.members.get(id));
            let answering = members
                .filter(|member| member.connected && log_clock::answers(member.feature_level));
            clock.decide(voters, self.raft.last_time_ms(), answering.count());
        }
        clock.time_ms()
    }

    /// Advances the log's time, and asks the others for their clocks.
    pub(crate) fn tick_clocks(&mut self) {
        let clock = &mut self.log_clock;
        let voters = &self.raft.conf().voters;
        clock.at_least(self.raft.last_time_ms());
        clock.steer(voters);
        clock.name(voters);
        if let Some(request) = clock.ask() {
            for (&peer, member) in &self.members {
                let is_other = peer != self.config.node;
                if is_other && member.connected && log_clock::answers(member.feature_level) {
                    self.messages
                        .push((peer, PeerMessage::ClockRequest(request)));
                }
            }
        }
    }

    /// Asks a newly connected member at once, because this node may be about to lead.
    pub(super) fn ask_for_clock(&mut self, peer: NodeId, feature_level: u32) {
        if log_clock::answers(feature_level) {
            let request = self.log_clock.ask_now();
            self.messages
                .push((peer, PeerMessage::ClockRequest(request)));
        }
    }

    /// Asks a new leader at once. Its time may differ from this node's, and it may soon hand over to this node.
    pub(super) fn ask_leader_for_clock(&mut self) {
        let leader = self.raft.leader().filter(|id| *id != self.config.node);
        if let Some((&id, member)) = leader.and_then(|id| self.members.get_key_value(&id)) {
            self.ask_for_clock(id, member.feature_level);
        }
    }

    pub fn on_clock_request(&mut self, from: NodeId, request: ClockRequest) {
        let response = self.log_clock.answer(request);
        self.send(from, PeerMessage::ClockResponse(response));
    }

    pub fn on_clock_response(&mut self, from: NodeId, response: ClockResponse) {
        if self.members.contains_key(&from) {
            (self.distances).note(from, self.now.since_us(response.asked_us));
            // On a bad link, every answer may arrive while no leader is known. The last leader's
            // time is then the best estimate.
            let leader = self.raft.leader().or(self.last_leader);
            self.log_clock
                .answered(from, response, leader == Some(from));
        }
    }
}
