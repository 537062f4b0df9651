//! Tells near members from far ones, such as those in another zone.
//!
//! Overlapping read rounds and commits by followers each save up to a round trip, and cost messages. So a node uses
//! them only with far members. The requests for clocks measure the round trips.

use std::collections::{BTreeMap, VecDeque};

use raft::NodeId;

use super::Group;

/// A member is far if none of its last answers came within this time. A busy node delays most of them.
const NEAR_US: u64 = 200;
const SAMPLES_MAX: usize = 8;

/// The last round trips to each member.
#[derive(Debug, Default)]
pub(super) struct Distances(BTreeMap<NodeId, VecDeque<u64>>);

impl Distances {
    pub(super) fn note(&mut self, member: NodeId, round_trip_us: u64) {
        let samples = self.0.entry(member).or_default();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(round_trip_us);
    }

    /// Returns the shortest recent round trip to a member, or 0 without one.
    pub(super) fn round_trip_us(&self, member: NodeId) -> u64 {
        let samples = self.0.get(&member).into_iter().flatten();
        samples.copied().min().unwrap_or(0)
    }

    fn is_far(&self, member: NodeId) -> bool {
        self.round_trip_us(member) > NEAR_US
    }
}

impl Group {
    /// Lets read rounds overlap if the members that answer them are far.
    pub(super) fn tick_distances(&mut self) {
        let (own, distances) = (self.config.node, &mut self.distances);
        distances.0.retain(|id, _| self.members.contains_key(id));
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
    }

    /// Lets a far follower commit the batch that it has just forwarded.
    pub(super) fn announce_sync_to(&mut self, follower: NodeId) {
        if self.distances.is_far(follower) && self.machine.feature_level() >= levels::NOTICES {
            self.raft.announce_sync_to(follower);
        }
    }
}
