//! The sizes of the members' memory, which keep a cache small enough for a member that is down.
//!
//! Such a member demands nothing. A cache would grow to fill the others, and the member could never return.
//! So each member tells all others its size, and the leader grows no further than it could with the smallest.

use std::collections::BTreeMap;

use raft::NodeId;

/// The first three bits of a size in a [`MemoryRoom`](crate::PeerMessage::MemoryRoom) message. No room or demand has them.
const TAG: u64 = 0b110;
const TAG_SHIFT: u32 = 61;

/// The size of a member that does not measure its memory.
const BYTES_MAX: u64 = (1 << TAG_SHIFT) - 1;

const ANNOUNCEMENT_INTERVAL_US: u64 = 1_000_000;

/// The last size that each peer has announced.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    peers: BTreeMap<NodeId, u64>,
    next_announcement_us: u64,
}

impl Sizes {
    /// Returns the number that announces this node's size, if that is due.
    pub(super) fn announce(&mut self, bytes: Option<u64>, now_us: u64) -> Option<u64> {
        (now_us >= self.next_announcement_us).then(|| {
            self.next_announcement_us = now_us + ANNOUNCEMENT_INTERVAL_US;
            TAG << TAG_SHIFT | bytes.map_or(BYTES_MAX, |it| it.min(BYTES_MAX))
        })
    }

    /// Takes a peer's number. Returns false if it is no size.
    pub(super) fn note(&mut self, from: NodeId, number: u64) -> bool {
        let is_size = number >> TAG_SHIFT == TAG;
        if is_size {
            self.peers.insert(from, number & BYTES_MAX);
        }
        is_size
    }

    /// Forgets the peers that were removed, and returns the smallest size of the others.
    pub(super) fn smallest(&mut self, is_member: impl Fn(&NodeId) -> bool) -> Option<u64> {
        self.peers.retain(|id, _| is_member(id));
        self.peers.values().copied().min()
    }
}
