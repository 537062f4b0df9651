//! The room for arriving keys.
//!
//! One step of a move can add more than an entry may evict, and the next write would find the store full. So
//! each step evicts as much as it has added, as a client's write does.

use shards::Space;

use crate::runtime::Effects;
use crate::store::Store;
use crate::system::SPILL;
use crate::work::steps;

/// Arriving keys may take this part of the free spill disk, which the log and two snapshots may share.
const DISK_PARTS: u64 = 4;

/// The eviction at the end of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Eviction {
    /// The size of the data before the step. Later entries evict any older excess.
    bytes_max: u64,
    evicted_count: usize,
}

impl Store {
    /// See [`shards::Host::space`].
    pub fn space_for_slots(&self) -> Space {
        let mut space = self.state.space();
        space.memory_room_bytes += self.disk_room_for_slots();
        space
    }

    /// Returns the part of the room for slots that spilling adds.
    pub fn disk_room_for_slots(&self) -> u64 {
        let memory_room = self.state.memory_room().unwrap_or(0);
        if self.setting(&SPILL) == 0 || memory_room == 0 {
            return 0;
        }
        // The log may still have a limit of eviction from the time before `spill yes`.
        let limit_bytes = self.state.relief().limit_bytes.unwrap_or(u64::MAX);
        let unevicted_bytes =
            limit_bytes.saturating_sub(self.data_bytes().saturating_add(memory_room));
        unevicted_bytes.min(self.spill.health().free_bytes / DISK_PARTS)
    }

    /// Returns the bytes that can arrive before writes are refused. Keys that the policy may evict count as room.
    pub fn room_for_slots(&self) -> u64 {
        let space = self.space_for_slots();
        // Loans take none of the room below `maxmemory`.
        let free_bytes = self.state.data_limit().saturating_sub(self.data_bytes());
        (space.lasting_room_bytes().max(free_bytes)).min(space.memory_room_bytes)
    }

    /// Returns true while a step has paused, and will evict before it ends.
    pub(in crate::store) fn is_making_room(&self) -> bool {
        self.transit.eviction.is_some()
    }

    /// Notes the size of the data before a step changes it.
    pub(super) fn plan_eviction(&mut self) {
        self.transit.eviction = (self.feature_level() >= levels::MOVE_EVICTION).then(|| Eviction {
            bytes_max: self.state.limited_bytes(),
            evicted_count: 0,
        });
    }

    /// Evicts as many keys as the turn has room for. Returns true if the step needs no more.
    pub(super) fn make_room(&mut self, effects: &mut dyn Effects) -> bool {
        let Some(mut eviction) = self.transit.eviction.take() else {
            return true;
        };
        for _ in 0..self.state.work().elements_left(steps::CHANGE, true) {
            let (bytes_max, number) = (eviction.bytes_max, eviction.evicted_count);
            if !self.state.evict_for_arrivals(bytes_max, number, effects) {
                return true;
            }
            self.state.work().finish_write(steps::CHANGE);
            eviction.evicted_count += 1;
        }
        self.transit.eviction = Some(eviction);
        false
    }
}
