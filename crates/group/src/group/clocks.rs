//! The clocks of the members, and the times of entries: see [`crate::log_clock`].

use kv::{CLOCK_LAG_MAX, Skew};
use raft::{EntryKind, LogIndex, NodeId};

use crate::log_clock::{ClockRequest, ClockResponse};
use crate::message::PeerMessage;
use crate::peer_clock::PeerClock;

use super::Group;

/// The leader's work on the skew.
#[derive(Debug, Default)]
pub(super) struct SkewChange {
    /// True if the last tick has found the skew wrong. One reading is not enough, because a process
    /// can be interrupted between its two clocks.
    is_suspected: bool,
    /// This leader's last entry with a skew. No other is proposed before it is applied.
    entry: Option<LogIndex>,
}

impl Group {
    /// Returns the time of the wall clocks as the cluster knows it.
    pub fn wall_ms(&self) -> u64 {
        self.log_clock.wall_ms()
    }

    /// Returns the lead of the log's time over the clocks of a majority, if both are known.
    pub fn log_time_off_ms(&self) -> Option<i64> {
        self.log_clock.lead_ms(&self.raft.conf().voters)
    }

    /// Lets the log's time reach that of keys from another shard, if it is nearly there. Returns true if it has jumped.
    pub fn hasten_time(&mut self, time_ms: u64) -> bool {
        self.raft.is_leader() && self.log_clock.hasten(time_ms)
    }

    /// Returns the leader's time for an entry with commands. While this is `None`, such entries
    /// must wait.
    pub fn stamp_ms(&mut self) -> Option<u64> {
        if !self.log_clock.is_settled() && self.raft.is_leader() {
            self.decide_time();
        }
        self.log_clock.time_ms()
    }

    /// Settles the log's time on a leader that has just started.
    #[cold]
    fn decide_time(&mut self) {
        let (clock, last_ms) = (&mut self.log_clock, self.raft.last_time_ms());
        // An unapplied entry may hold the skew. A log without a time has none.
        if clock.time_ms().is_none() && last_ms > 0 && !self.raft.has_applied_current_term() {
            return;
        }
        let voters = &self.raft.conf().voters;
        clock.set_skew(self.machine.store.state().skew());
        clock.decide(voters, last_ms);
        self.propose_skew(true);
    }

    /// Advances the log's time, and asks the others for their clocks.
    pub(crate) fn tick_clocks(&mut self) {
        let clock = &mut self.log_clock;
        let voters = &self.raft.conf().voters;
        let store = &self.machine.store;
        // The end of an older term may be abandoned, and have a time that the log has never reached.
        let is_leaders_log =
            self.raft.leader().is_some() && self.raft.last().term == self.raft.term();
        clock.at_least(if is_leaders_log {
            self.raft.last_time_ms()
        } else {
            store.time_ms()
        });
        clock.set_skew(store.state().skew());
        // A follower may have applied an old value of the setting.
        let has_jumped =
            self.raft.is_leader() && clock.catch_up(voters, store.setting(&CLOCK_LAG_MAX));
        clock.steer(voters);
        clock.name(voters);
        if let Some(request) = clock.ask() {
            for (&peer, member) in &self.members {
                let is_other = peer != self.config.node;
                if is_other && member.connected {
                    self.messages
                        .push((peer, PeerMessage::ClockRequest(request)));
                }
            }
        }
        self.propose_skew(has_jumped);
    }

    /// As the leader, appends a new skew if the clocks have left the present one. `is_certain` skips
    /// the second reading, so that no command comes before the entry.
    fn propose_skew(&mut self, is_certain: bool) {
        if !self.raft.is_leader() {
            self.skew_change = SkewChange::default();
            return;
        }
        let change = &mut self.skew_change;
        let is_under_way = change.entry.is_some_and(|it| it > self.consensus.applied);
        if self.consensus.disk_full || (is_under_way && !is_certain) {
            return;
        }
        let skew = self.log_clock.new_skew(&self.raft.conf().voters);
        let is_confirmed = std::mem::replace(&mut change.is_suspected, skew.is_some());
        if let (Some(skew), Some(time_ms)) = (skew, self.log_clock.time_ms())
            && (is_confirmed || is_certain)
            && let Ok(id) = (self.raft).propose(EntryKind::Noop, skew.encode().into(), time_ms)
        {
            (change.is_suspected, change.entry) = (false, Some(id.index));
        }
    }

    /// Applies an entry that advances the log's time. Its payload is empty, or the new skew.
    pub(crate) fn apply_time_entry(&mut self, payload: &[u8]) {
        if let Some(skew) = Skew::decode(payload) {
            self.machine.store.state_mut().set_skew(skew);
            self.log_clock.set_skew(skew);
        }
    }

    /// Asks a newly connected member at once, because this node may be about to lead. The question also replaces
    /// that member's reading of the clock of this node's previous process.
    pub(super) fn ask_for_clock(&mut self, peer: NodeId) {
        let request = self.log_clock.ask_now();
        self.messages
            .push((peer, PeerMessage::ClockRequest(request)));
    }

    /// Asks a new leader at once. Its time may differ from this node's, and it may soon hand over to this node.
    pub(super) fn ask_leader_for_clock(&mut self) {
        let leader = self.raft.leader().filter(|id| *id != self.config.node);
        if let Some(leader) = leader.filter(|id| self.members.contains_key(id)) {
            self.ask_for_clock(leader);
        }
    }

    /// Returns the monotonic clock of the leader, if that is another node and has sent a reading.
    #[inline]
    pub fn leader_clock(&self) -> Option<PeerClock> {
        self.peer_clocks.get(&self.consensus.leader?).copied()
    }

    pub fn on_clock_request(&mut self, from: NodeId, request: ClockRequest) {
        let clock = PeerClock::new(request.asked_us, self.now.mono_us);
        self.peer_clocks.insert(from, clock);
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
