//! The free memory of the nodes. They measure it only in runs with [`FaultClass::MemoryShort`], shards or spilling.
//!
//! In a deployment, each machine has a size, and its data uses that up. Other runs only script the free memory.

use group::MemorySample;

use crate::report::FaultClass;
use crate::world::World;
use crate::world::nemesis::Undo;

const TOTAL_BYTES: u64 = 1 << 30;

/// The `memory-reserve` of the nodes. It is as small as their data.
const RESERVE_BYTES: u64 = 8 << 10;

/// The free memory beyond the reserve, without a fault.
pub(super) const SPARE_BYTES: u64 = 256 << 20;

/// The same during a fault: none, or so little that a few large values use it up.
const SHORT_SPARE_BYTES: [u64; 4] = [0, 3 << 10, 6 << 10, 16 << 10];

/// The reserve of a node that spills without a fault. It leaves a large room, so no write is refused.
const SPILLING_RESERVE_BYTES: u64 = 128 << 20;

/// The reserve of a machine in a deployment. Its data is a few times as large.
pub(super) const MACHINE_RESERVE_BYTES: u64 = 32 << 10;

impl World {
    pub(super) fn inject_short_memory(&mut self) {
        let class = FaultClass::MemoryShort;
        let node = self.pick_node(class);
        let spare_bytes = SHORT_SPARE_BYTES[self.below(class, SHORT_SPARE_BYTES.len())];
        let lasts_us = self.lasts_us(class, 500_000, 1_000_000);
        self.nodes[node].spare_bytes = spare_bytes;
        self.struck(class, &[node], || {
            format!("{spare_bytes} bytes to spare, for {lasts_us} us")
        });
        self.undo_later(lasts_us, Undo::FreeMemory(node));
    }

    /// Returns a node's memory, if nodes measure it in this run.
    pub(super) fn memory_sample(&self, node: usize) -> Option<MemorySample> {
        if self.swarm.is_deployed() {
            return self.machine_sample(node);
        }
        let measures = self.swarm.is_on(FaultClass::MemoryShort)
            || self.swarm.shard.is_some()
            || self.swarm.has_regions
            || self.swarm.spill.is_some();
        let group = self.nodes[node]
            .process
            .as_ref()
            .filter(|_| measures)?
            .replica
            .group();
        let resident_bytes_max = self.spilling(node).and_then(|it| it.resident_bytes_max);
        let (reserve_bytes, free_bytes) = match (self.nodes[node].spare_bytes, resident_bytes_max) {
            // The copies beneath a snapshot take a part of the reserve.
            (0, _) if group.store().state().has_views() => (RESERVE_BYTES, RESERVE_BYTES / 2),
            // A node spills while fewer than three reserves are free.
            (SPARE_BYTES, Some(0)) => (SPILLING_RESERVE_BYTES, SPILLING_RESERVE_BYTES / 4 * 11),
            (SPARE_BYTES, Some(bytes_max)) => {
                let bytes = resident_bytes(group.store());
                (
                    SPILLING_RESERVE_BYTES,
                    3 * SPILLING_RESERVE_BYTES + bytes_max - bytes,
                )
            }
            (spare_bytes, _) => (RESERVE_BYTES, RESERVE_BYTES + spare_bytes),
        };
        Some(MemorySample {
            total_bytes: TOTAL_BYTES,
            free_bytes,
            resident_bytes: TOTAL_BYTES - free_bytes,
            reserve_bytes: Some(reserve_bytes),
        })
    }

    /// Counts the data in memory, and the old values that a snapshot keeps alive.
    fn machine_sample(&self, node: usize) -> Option<MemorySample> {
        let place = &self.nodes[node];
        let (process, total_bytes) = place.process.as_ref().zip(place.memory_bytes)?;
        let resident_bytes =
            resident_bytes(process.replica.store()) + process.snapshots.copied_bytes();
        Some(MemorySample {
            total_bytes,
            free_bytes: total_bytes
                .saturating_sub(resident_bytes)
                .min(MACHINE_RESERVE_BYTES + place.spare_bytes),
            resident_bytes,
            reserve_bytes: Some(MACHINE_RESERVE_BYTES),
        })
    }

    pub(super) fn count_paused_apply(&mut self, node: usize) {
        let group = self.nodes[node]
            .process
            .as_ref()
            .map(|it| it.replica.group());
        if let Some(group) = group.filter(|it| it.pauses_apply()) {
            match group.store().can_spill_more() {
                true => self.report.spill.pauses_for_disk += 1,
                false => self.report.spill.pauses_for_snapshot += 1,
            }
        }
    }

    /// Describes a node whose log does not say yet that all members have free memory again.
    pub(super) fn missing_memory(&self, core: &[usize]) -> Option<String> {
        core.iter().find_map(|&node| {
            let store = self.nodes[node].process.as_ref()?.replica.group().store();
            let (room, relief) = (store.state().memory_room()?, store.state().relief());
            let is_short = relief.holds_producers
                || room.min(relief.limit_bytes.unwrap_or(room)) < SPARE_BYTES / 4;
            is_short.then(|| format!("n{} has a room of {room} bytes, and {relief:?}", node + 1))
        })
    }
}

pub(super) fn resident_bytes(store: &kv::Store) -> u64 {
    store.data_bytes().saturating_sub(store.spilled_bytes())
}
