//! The announcements in which each member tells all others of its memory and its disks.
//!
//! They outlast their sender. A member that is down demands nothing, so a cache would grow to fill the others, and
//! that member could never return. The leader therefore grows no further than it could with the smallest size.

use std::collections::BTreeMap;

use raft::NodeId;

use crate::notice::Capacity;

const INTERVAL_US: u64 = 1_000_000;

/// The time after which a request to stop producers expires, because its retraction may be lost.
const STOP_KEPT_US: u64 = 2 * INTERVAL_US;

/// The last announcements of the peers.
#[derive(Debug, Default)]
pub(super) struct Peers {
    sizes: BTreeMap<NodeId, u64>,
    /// Each capacity, with the time of its arrival.
    capacities: BTreeMap<NodeId, (Capacity, u64)>,
    /// This node's last announcement, and the time of the next.
    announced: Capacity,
    next_announcement_us: u64,
}

impl Peers {
    /// Returns true if this node must announce its capacity now. Without `repeats`, it announces only news.
    pub(super) fn begin_announcement(&mut self, own: Capacity, repeats: bool, now_us: u64) -> bool {
        let gist = |it: Capacity| (it.stops_producers, it.spill_free_bytes == 0);
        let is_due = gist(own) != gist(self.announced)
            || ((repeats || own.stops_producers) && now_us >= self.next_announcement_us);
        if is_due {
            (self.announced, self.next_announcement_us) = (own, now_us + INTERVAL_US);
        }
        is_due
    }

    pub(super) fn repeat_announcement(&mut self) {
        self.next_announcement_us = 0;
    }

    pub(super) fn note_size(&mut self, from: NodeId, bytes: u64) {
        self.sizes.insert(from, bytes);
    }

    pub(super) fn note_capacity(&mut self, from: NodeId, capacity: Capacity, now_us: u64) {
        self.capacities.insert(from, (capacity, now_us));
    }

    /// Returns the smallest memory of the peers that are still members.
    pub(super) fn smallest(&self, is_member: impl Fn(&NodeId) -> bool) -> Option<u64> {
        let members = self.sizes.iter().filter(|(id, _)| is_member(id));
        members.map(|(_, bytes)| *bytes).min()
    }

    pub(super) fn announced(&self) -> Capacity {
        self.announced
    }

    pub(super) fn capacity(&self, id: NodeId) -> Option<Capacity> {
        self.capacities.get(&id).map(|it| it.0)
    }

    /// Returns the peers that want producers to stop.
    pub(super) fn stopping(&self, now_us: u64) -> impl Iterator<Item = NodeId> {
        (self.capacities.iter())
            .filter(move |(_, (it, at_us))| it.stops_producers && now_us < at_us + STOP_KEPT_US)
            .map(|(id, _)| *id)
    }
}
