//! The sizes of the members' memory, which keep a cache small enough for a member that is down.
//!
//! Such a member demands nothing. A cache would grow to fill the others, and the member could never return.
//! So each member tells all others its size, and the leader grows no further than it could with the smallest.

use std::collections::BTreeMap;

use raft::NodeId;

const ANNOUNCEMENT_INTERVAL_US: u64 = 1_000_000;

/// The last size that each peer has announced.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    peers: BTreeMap<NodeId, u64>,
    next_announcement_us: u64,
}

impl Sizes {
    /// Returns true if this node must announce its size now.
    pub(super) fn begin_announcement(&mut self, now_us: u64) -> bool {
        let is_due = now_us >= self.next_announcement_us;
        if is_due {
            self.next_announcement_us = now_us + ANNOUNCEMENT_INTERVAL_US;
        }
        is_due
    }

    pub(super) fn note(&mut self, from: NodeId, bytes: u64) {
        self.peers.insert(from, bytes);
    }

    /// Returns the smallest size of the peers that are still members.
    pub(super) fn smallest(&self, is_member: impl Fn(&NodeId) -> bool) -> Option<u64> {
        let members = self.peers.iter().filter(|(id, _)| is_member(id));
        members.map(|(_, bytes)| *bytes).min()
    }
}
