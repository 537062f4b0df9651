//! Knows the members' zones, and moves the leadership to the voter with the highest priority.
//!
//! A priority never affects a vote, so any voter can win an election. The winner later hands over. A leader that
//! hands over for another reason also chooses by priority.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raft::NodeId;

use crate::config::Placement;
use crate::notice::Notice;

use super::Group;

/// The interval at which a node repeats its placement, because messages may be lost.
const ANNOUNCEMENT_INTERVAL_US: u64 = 1_000_000;

/// The time for which a voter must keep up before it gets the leadership. Each failed attempt doubles it, so that a
/// node that fails as the leader causes few elections. An attempt succeeds if the voter leads this much later, or
/// hands over by itself.
const TRIAL_US: u64 = 10_000_000;
const DOUBLINGS_MAX: u32 = 6;

/// Attempts are forgotten after this many of their trials.
const REMEMBERED_TRIALS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Placements {
    /// The last placement of each member that has one, this node included.
    known: BTreeMap<NodeId, Placement>,
    /// The members to which each of those has no link.
    unreached: BTreeMap<NodeId, Vec<NodeId>>,
    next_announcement_us: u64,
    /// On the leader, its successor and the time since which that voter has kept up.
    successor: Option<(NodeId, u64)>,
    /// The number of recent transfers to each voter since the last that succeeded, and the time of the last.
    attempts: BTreeMap<NodeId, (u32, u64)>,
}

impl Group {
    /// Sets this node's placement. Call it before any peer connects.
    pub fn set_placement(&mut self, placement: Placement) {
        if placement != Placement::default() {
            self.placements.known.insert(self.config.node, placement);
        }
    }

    /// Returns a member's zone. It is empty if the member has none, or has not connected since this node's start.
    pub fn zone(&self, id: NodeId) -> &str {
        self.placements.known.get(&id).map_or("", |it| &it.zone)
    }

    pub fn leader_priority(&self, id: NodeId) -> u32 {
        (self.placements.known.get(&id)).map_or(0, |it| it.leader_priority)
    }

    /// Returns a member's priority if it is fit to take over, or else 0.
    pub fn successor_rank(&self, id: NodeId) -> u32 {
        let is_fit = self.members.get(&id).is_some_and(|member| {
            member.votes
                && member.is_alive
                && member.stopping.is_none()
                && self.serves(id)
                && !self.would_lose_member(id)
                // A slower disk would not save its own vote before the others start an election.
                && self.copies_promptly(id)
        });
        if is_fit { self.leader_priority(id) } else { 0 }
    }

    pub(super) fn on_placement(
        &mut self,
        from: NodeId,
        placement: Placement,
        unreached: Vec<NodeId>,
    ) {
        self.placements.known.insert(from, placement);
        self.placements.unreached.insert(from, unreached);
    }

    /// Forgets the placement of a peer that may have restarted, and tells it this node's.
    pub(super) fn renew_placements(&mut self, peer: NodeId) {
        self.placements.known.remove(&peer);
        self.placements.next_announcement_us = 0;
    }

    pub(super) fn tick_placement(&mut self) {
        if self.placements.known.is_empty() {
            return;
        }
        if self.now.mono_us >= self.placements.next_announcement_us {
            self.announce_placement();
        }
        let (leader, now_us) = (self.raft.leader(), self.now.mono_us);
        (self.placements.attempts)
            .retain(|id, (_, at_us)| Some(*id) != leader || now_us < *at_us + TRIAL_US);
        self.rank_successors();
        self.hand_over_by_priority();
    }

    /// Passes the ranks to Raft, which chooses the successor of a leader that stops or loses its vote.
    pub(super) fn rank_successors(&mut self) {
        for &id in self.placements.known.keys() {
            self.raft.rank_successor(id, self.successor_rank(id));
        }
    }

    /// Forgets the attempts to make the present leader lead, because it hands over by itself.
    pub(super) fn forget_leaders_attempts(&mut self) {
        if let Some(leader) = self.raft.leader() {
            self.placements.attempts.remove(&leader);
        }
    }

    fn announce_placement(&mut self) {
        let (own, placements) = (self.config.node, &mut self.placements);
        placements.next_announcement_us = self.now.mono_us + ANNOUNCEMENT_INTERVAL_US;
        let is_kept = |id: &NodeId| *id == own || self.members.contains_key(id);
        placements.known.retain(|id, _| is_kept(id));
        placements.unreached.retain(|id, _| is_kept(id));
        placements.attempts.retain(|id, _| is_kept(id));
        let Some(placement) = placements.known.get(&own) else {
            return;
        };
        let unreached = (self.members.iter()).filter(|(id, it)| **id != own && !it.connected);
        let unreached = Vec::from_iter(unreached.map(|(id, _)| *id));
        for (&id, member) in &self.members {
            if id != own && member.connected {
                let notice = Notice::Placement(placement.clone(), unreached.clone());
                self.messages.push((id, notice.into()));
            }
        }
    }

    fn hand_over_by_priority(&mut self) {
        let (best, now_us) = (self.best_successor(), self.now.mono_us);
        let placements = &mut self.placements;
        placements.successor.take_if(|it| Some(it.0) != best);
        let Some(best) = best else {
            return;
        };
        let (_, since_us) = *placements.successor.get_or_insert((best, now_us));
        let trial_us = |count: u32| TRIAL_US << count.min(DOUBLINGS_MAX);
        let recent = (placements.attempts.get(&best))
            .filter(|(count, at_us)| now_us < at_us + REMEMBERED_TRIALS * trial_us(*count));
        let count = recent.map_or(0, |it| it.0);
        if now_us >= since_us + trial_us(count) && self.raft.transfer_leadership(Some(best)).is_ok()
        {
            tracing::info!(
                to = best.0,
                "handing over to a node with a higher leader-priority"
            );
            placements.attempts.insert(best, (count + 1, now_us));
            placements.successor = None;
        }
    }

    /// Returns true if a voter lacks a link to a member that this node reaches.
    fn would_lose_member(&self, voter: NodeId) -> bool {
        let mut unreached = self.placements.unreached.get(&voter).into_iter().flatten();
        unreached.any(|id| self.is_connected(*id))
    }

    /// As the leader, returns the fit voter with the highest priority, if that exceeds this node's.
    fn best_successor(&self) -> Option<NodeId> {
        if !self.raft.is_leader() || self.holds_batches() || self.consensus.is_changing {
            return None;
        }
        let own_priority = self.leader_priority(self.config.node);
        let ranks = self
            .members
            .keys()
            .map(|id| (self.successor_rank(*id), Reverse(*id)));
        let (rank, Reverse(best)) = ranks.max()?;
        (rank > own_priority).then_some(best)
    }
}
