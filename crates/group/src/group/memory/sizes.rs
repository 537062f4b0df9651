//! The sizes of the members' memory, which each member tells all others.
//!
//! The leader keeps a cache small enough for the smallest member. A `maxmemory` that is configured as
//! a share refers to the largest voter. A large write must fit into the smallest member.

use raft::NodeId;

use crate::notice::Notice;

use super::control::{Control, SAMPLE_INTERVAL_US};
use super::gauge::MemorySample;
use super::inputs::Situation;
use super::orders::Orders;

/// The longest time between two announcements. A node that joins misses the first one.
const INTERVAL_US: u64 = 5 * SAMPLE_INTERVAL_US;

/// A node with `memory-reserve 0` adds this to its size, so that it is nobody's smallest member.
/// From twice this size on, the memory is unknown.
const UNCHECKED_BYTES: u64 = 1 << 59;

/// The size that a node announces if it does not measure its memory. A notice holds no larger one.
const UNKNOWN_BYTES: u64 = 4 * UNCHECKED_BYTES - 1;

/// The voters' memory, as far as this node knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterSizes {
    /// The voters with the most and the least memory, and its bytes.
    pub largest: (NodeId, u64),
    pub smallest: (NodeId, u64),
    /// A voter that has not told its size, and so may be larger.
    pub unknown: Option<NodeId>,
}

impl Control {
    /// Tells the peers the size of this node's memory, if that is due or `is_forced`.
    pub(super) fn announce_size(
        &mut self,
        situation: &Situation,
        sample: MemorySample,
        is_forced: bool,
        orders: &mut Orders,
    ) {
        if !is_forced && situation.now_us < self.next_size_us {
            return;
        }
        self.next_size_us = situation.now_us + INTERVAL_US;
        let bytes = match sample.total_bytes {
            0 => UNKNOWN_BYTES,
            bytes if sample.is_in_force() => bytes,
            bytes => bytes.saturating_add(UNCHECKED_BYTES),
        };
        let notice = Notice::MemorySize(bytes.min(UNKNOWN_BYTES));
        let peers = situation.connected_peers();
        (orders.messages).extend(peers.map(|it| (it.id, notice.clone().into())));
    }

    /// Returns the memory that every member can spare for entries on their way. It equals the room,
    /// which is the half of the free memory that new data cannot take.
    pub(super) fn spare_bytes(&self, situation: &Situation) -> u64 {
        let data_bytes = situation.data_bytes;
        let rooms = situation
            .room
            .into_iter()
            .chain(self.last.map(|it| it.room));
        let mut room_bytes = rooms
            .map(|it| it.left(data_bytes))
            .min()
            .unwrap_or(u64::MAX);
        let own = self.last.map(|it| it.sample).filter(|it| it.is_in_force());
        let mut reserve_bytes = own.map_or(u64::MAX, MemorySample::reserve_bytes);
        // The room omits standbys and the members that are down, but they get the entry too.
        for member in &situation.members {
            let size_bytes = self.reports.last_size_bytes(member.id);
            let Some(total_bytes) = size_bytes.filter(|it| *it < UNCHECKED_BYTES) else {
                continue;
            };
            let sample = MemorySample {
                total_bytes,
                ..own.unwrap_or_default()
            };
            let used_bytes = sample.reserve_bytes() + data_bytes * u64::from(!situation.spills);
            room_bytes = room_bytes.min(total_bytes.saturating_sub(used_bytes) / 2);
            reserve_bytes = reserve_bytes.min(sample.reserve_bytes());
        }
        match reserve_bytes {
            u64::MAX => room_bytes,
            // A full node still takes a large deletion from its reserve.
            bytes => room_bytes.max(bytes / 4),
        }
    }

    /// Returns `None` if no size is known.
    pub(super) fn voter_sizes(&self, situation: &Situation) -> Option<VoterSizes> {
        let own = self.last?;
        let size = |id: NodeId| {
            let bytes = match id == situation.node {
                true => own.sample.total_bytes,
                false => self.reports.of(id, situation).size_bytes?,
            };
            let is_known = (1..2 * UNCHECKED_BYTES).contains(&bytes);
            is_known.then_some((id, bytes % UNCHECKED_BYTES))
        };
        let voters = || situation.voters.iter().copied();
        Some(VoterSizes {
            largest: voters().filter_map(size).max_by_key(|it| it.1)?,
            smallest: voters().filter_map(size).min_by_key(|it| it.1)?,
            unknown: voters().find(|id| size(*id).is_none()),
        })
    }
}
