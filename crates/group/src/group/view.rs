//! The interface of a gateway: the state that a shared reference to a [`Group`] shows. The modules
//! `disks` and `memory` add their limits on writes.
//!
//! A gateway gets no other reference, so code that serves a client cannot change replicated state.

use std::collections::BTreeMap;

use kv::Store;
use raft::{NodeId, Raft};

use crate::compaction::Compaction;
use crate::config::Config;
use crate::consistency::Consistency;
use crate::log_clock::LogClock;
use crate::state::Machine;

use super::{Consensus, Group, Member};

impl Group {
    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the highest feature level in the log at the start, committed or not, or 0.
    pub fn recovered_level(&self) -> u32 {
        self.recovered_level
    }

    /// Returns the data.
    #[inline]
    pub fn store(&self) -> &Store {
        &self.machine.store
    }

    /// Returns the replicated state, of which the data is a part.
    #[inline]
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns Raft's present state.
    #[inline]
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Returns Raft's state as of the last turn, and the applied index.
    #[inline]
    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// Returns all members, this node included.
    #[inline]
    pub fn members(&self) -> &BTreeMap<NodeId, Member> {
        &self.members
    }

    /// Returns the log's clock.
    #[inline]
    pub fn log_clock(&self) -> &LogClock {
        &self.log_clock
    }

    /// Returns the record of this node's snapshots.
    #[inline]
    pub fn compaction(&self) -> &Compaction {
        &self.compaction
    }

    /// Returns the results of comparing the states of the members.
    #[inline]
    pub fn consistency(&self) -> &Consistency {
        &self.consistency
    }

    /// Returns the current leader, or the previous one while there is none.
    #[inline]
    pub fn last_leader(&self) -> Option<NodeId> {
        self.last_leader
    }

    /// Returns the last time at which a leader was known.
    #[inline]
    pub fn last_leader_us(&self) -> u64 {
        self.last_leader_us
    }

    /// Returns the reason why the node must stop, if it must.
    #[inline]
    pub fn fatal(&self) -> Option<&str> {
        self.fatal.as_deref()
    }

    /// Returns the time by which this node suspects that keys have expired. It uses the wall clock
    /// until the log's time is known; such keys are then rechecked in the log.
    #[inline]
    pub fn due_ms(&self) -> u64 {
        let by_wall_ms = || self.machine.store.state().skew().to_log(self.now.wall_ms);
        self.log_clock.time_ms().unwrap_or_else(by_wall_ms)
    }

    /// Returns the ids of the voters, or of the learners.
    pub fn ids(&self, votes: bool) -> impl Iterator<Item = NodeId> + '_ {
        self.members
            .iter()
            .filter(move |(_, member)| member.votes == votes)
            .map(|(id, _)| *id)
    }

    /// Returns true if this node votes.
    pub fn is_voter(&self) -> bool {
        let own = self.members.get(&self.config.node);
        own.is_some_and(|member| member.votes)
    }

    /// Returns the client address of the current or last leader, or an empty string.
    pub fn last_leader_addr(&self) -> &str {
        let last = self.last_leader.filter(|id| *id != self.config.node);
        let last = last.and_then(|id| self.members.get(&id));
        let last = last.map_or("", |member| member.client_addr.as_str());
        self.leader_addr().unwrap_or(last)
    }

    /// Returns the leader's client address, if it is known.
    pub fn leader_addr(&self) -> Option<&str> {
        let member = self.members.get(&self.consensus.leader?)?;
        (!member.client_addr.is_empty()).then_some(member.client_addr.as_str())
    }

    /// Returns true if this node knows a leader, and has applied the floor and all entries that it knows are committed.
    pub fn is_current(&self) -> bool {
        self.conditions_allow(|it| it.applies)
            && self.has_reached_floor()
            && self.raft.leader().is_some()
            && self.consensus.applied >= self.raft.commit()
    }

    /// Returns how far a member's wall clock is ahead of the voters' median, if both are known.
    pub fn clock_off_ms(&self, member: NodeId) -> Option<i64> {
        self.log_clock.off_ms(member, &self.raft.conf().voters)
    }

    /// Returns the sequence of the last applied batch of this node's present incarnation.
    pub fn own_sequence(&self) -> Option<u64> {
        let last = self.machine.last_batch(self.config.node)?;
        (last.incarnation == self.config.incarnation).then_some(last.sequence)
    }

    /// Replaces the members and the consensus that this view shows. Only tests of commands call it.
    pub fn pretend(&mut self, members: BTreeMap<NodeId, Member>, consensus: Consensus) {
        (self.members, self.consensus) = (members, consensus);
    }

    /// Shows another leader, or none. Only tests of commands call it.
    pub fn pretend_to_follow(&mut self, leader: Option<NodeId>, now_us: u64) {
        (self.consensus.role, self.consensus.leader) = (raft::Role::Follower, leader);
        if leader.is_some() {
            (self.last_leader, self.last_leader_us) = (leader, now_us);
        }
    }

    /// Returns the nodes that have waits in the replicated state, dropped ones included. A node may appear twice.
    pub fn waiting_gateways(&self) -> impl Iterator<Item = NodeId> + '_ {
        let store = self.store();
        store
            .waiting_gateways()
            .chain(store.dropped_gateways())
            .map(NodeId)
    }

    /// Returns the NOTLEADER error, which names the leader if it is known.
    pub fn not_leader_error(&self) -> String {
        let Some(leader) = self.consensus.leader else {
            return "NOTLEADER no leader is known at the moment, nothing was changed; try again"
                .to_owned();
        };
        match self.leader_addr() {
            Some(address) => format!("NOTLEADER the leader is {leader} at {address}"),
            None => {
                format!("NOTLEADER the leader is {leader}, whose address is not known here yet")
            }
        }
    }

    /// Asserts the invariants of Raft, the group and its shard's state. Only tests call it.
    pub fn check_invariants(&self) {
        self.raft.check_invariants();
        self.changes.check_invariants();
        self.store().shards().check_invariants();
    }
}
