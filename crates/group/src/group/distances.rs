//! Tells near members from far ones, such as those in another zone.
//!
//! Overlapping read rounds and commits by followers each save up to a round trip, and cost messages. So a node uses
//! them only with far members. The requests for clocks measure the round trips.
//!
//! Reads wait for a commit that a follower may make by itself. So the follower gives it up if its disk is late.

use std::collections::{BTreeMap, VecDeque};

use raft::{LogIndex, NodeId};

use super::Group;

/// A member is far if none of its last answers came within this time. A busy node delays most of them.
const NEAR_US: u64 = 200;
const SAMPLES_MAX: usize = 8;

/// A follower's sync may end this long after the leader's announcement, or a quarter of a round trip if that is more.
const SYNC_GRACE_US: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct Distances {
    /// The last round trips to each member.
    samples: BTreeMap<NodeId, VecDeque<u64>>,
    /// On the leader, true if the disk of a connected voter is full or slow.
    has_slow_voter: bool,
    /// On a follower, the announced entry that waits for the disk, and the time at which it is declined.
    announcement: Option<(LogIndex, u64)>,
}

impl Distances {
    pub(super) fn note(&mut self, member: NodeId, round_trip_us: u64) {
        let samples = self.samples.entry(member).or_default();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(round_trip_us);
    }

    /// Returns the shortest recent round trip to a member, or 0 without one.
    pub(super) fn round_trip_us(&self, member: NodeId) -> u64 {
        let samples = self.samples.get(&member).into_iter().flatten();
        samples.copied().min().unwrap_or(0)
    }

    /// Returns the time at which an announcement must be declined.
    pub(super) fn deadline_us(&self) -> Option<u64> {
        self.announcement.map(|(_, due_us)| due_us)
    }

    fn is_far(&self, member: NodeId) -> bool {
        self.round_trip_us(member) > NEAR_US
    }
}

impl Group {
    /// Lets read rounds overlap if the members that answer them are far, and prepares announcements.
    pub(super) fn tick_distances(&mut self) {
        let (own, distances) = (self.config.node, &mut self.distances);
        distances
            .samples
            .retain(|id, _| self.members.contains_key(id));
        let overlaps = match self.raft.leader() {
            Some(leader) if leader != own => distances.is_far(leader),
            _ => {
                let is_near = |(id, member): &(&NodeId, &super::Member)| {
                    member.votes && member.connected && !distances.is_far(**id)
                };
                self.members.iter().filter(is_near).count() <= self.raft.conf().voters.len() / 2
            }
        };
        self.raft.overlap_reads(overlaps);
        if self
            .raft
            .leader()
            .is_some_and(|it| self.distances.is_far(it))
        {
            self.raft.expect_announcements();
        }
        self.distances.has_slow_voter = (self.members.iter())
            .any(|(id, it)| it.votes && it.connected && !self.copies_promptly(*id));
    }

    /// Lets a far follower commit the batch that it has just forwarded. If it then fails, the reads that the
    /// batch can change wait until another voter has stored it. For a script, those are all reads. So all disks must be quick.
    pub(super) fn announce_sync_to(&mut self, follower: NodeId) {
        if self.distances.is_far(follower) && !self.distances.has_slow_voter {
            self.raft.announce_sync_to(follower);
        }
    }

    /// As a follower, declines an announcement that has waited too long for the disk.
    #[inline]
    pub(super) fn time_announcement(&mut self) {
        let (distances, now_us) = (&mut self.distances, self.now.mono_us);
        let Some(open) = self.raft.open_announcement() else {
            distances.announcement = None;
            return;
        };
        match distances
            .announcement
            .filter(|it| it.0 > self.raft.commit())
        {
            Some((_, due_us)) if now_us < due_us => {}
            Some(_) => {
                distances.announcement = None;
                self.raft.decline_announcement();
            }
            None => {
                let round_trip_us = self
                    .raft
                    .leader()
                    .map_or(0, |it| distances.round_trip_us(it));
                let grace_us = SYNC_GRACE_US.max(round_trip_us / 4);
                distances.announcement = Some((open, now_us + grace_us));
            }
        }
    }

    /// Returns false if a member's disk is full, or if its syncs outlast an election timeout. Only the leader knows
    /// the syncs of the others.
    pub(super) fn copies_promptly(&self, id: NodeId) -> bool {
        let sync_us_max = self.config.election_timeout_ms * 1_000;
        !self.is_full(id) && self.copy_delay_us(id) < self.distances.round_trip_us(id) + sync_us_max
    }
}
