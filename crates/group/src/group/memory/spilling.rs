//! The part of spilling that concerns the group: its turns, the node's health, and the room in the log.

use kv::SPILL;
use raft::NodeId;

use super::inputs::needs_renewal;
use crate::group::Group;

impl Group {
    /// Does a short step of spilling. It changes no state.
    #[inline]
    pub fn step_spilling(&mut self) {
        if self.machine.store.uses_bales() {
            let has_room = !self.memories.conduct.is_short && !self.pauses_apply();
            self.machine.store.step_spilling(has_room);
        }
    }

    /// Returns the time for which clients may have waited for the spill disk.
    pub fn spill_wait_us(&self) -> u64 {
        if !self.store().uses_bales() {
            return 0;
        }
        let health = self.store().spill().health();
        (health.read_wait_us).max(health.write_wait_us * u64::from(self.pauses_apply()))
    }

    /// Returns the memory that the smallest member would lack without bales, if its other memory is like this node's.
    /// The members of the largest shard count as having the same memory.
    pub fn bytes_lacking_without_spill(&self, shard_bytes_max: u64) -> u64 {
        let baled_bytes = self.store().baled_bytes()
            + shard_bytes_max
                .min(u64::MAX / 4)
                .saturating_sub(self.store().data_bytes());
        let Some(sample) = self
            .memory_sample()
            .filter(|it| it.is_in_force() && self.store().setting(&SPILL) != 0)
        else {
            return 0;
        };
        let smallest = (self.memories.control.reports).smallest_bytes(&self.situation());
        let is_smallest = smallest.is_none_or(|bytes| bytes >= sample.total_bytes);
        if baled_bytes == 0 && is_smallest {
            return 0;
        }
        let freed_bytes = self.store().spill().figures().memory_bytes;
        // Loose data takes about a quarter more than it counts.
        let needed_bytes =
            sample.resident_bytes + baled_bytes / 4 * 5 + sample.reserve_bytes() / 2 * 3;
        let own_bytes = sample.resident_bytes + sample.free_bytes;
        needed_bytes.saturating_sub(own_bytes.min(smallest.unwrap_or(u64::MAX)) + freed_bytes)
    }

    /// Returns a member whose memory [`Group::bytes_lacking_without_spill`] would count, but does not know.
    pub fn member_of_unknown_memory(&self) -> Option<NodeId> {
        self.memory_sample()?;
        let (reports, situation) = (&self.memories.control.reports, self.situation());
        let mut peers = (self.members.keys().copied()).filter(|id| *id != self.config.node);
        peers.find(|id| self.is_limiting(*id) && reports.of(*id, &situation).size_bytes.is_none())
    }

    /// Like [`Situation::awaits_room`](super::inputs::Situation::awaits_room), but cheap enough for
    /// each write.
    #[inline]
    pub(super) fn awaits_room(&self) -> bool {
        let is_used = |room| needs_renewal(room, self.store().data_bytes());
        (self.store().spills() || self.memories.conduct.can_outgrow_room)
            && self.store().state().measured_room().is_some_and(is_used)
    }
}
