//! Turns this node's free memory into the room for its data.

use kv::MemoryRoom;

/// The default reserve is a tenth of the memory, within these bounds.
const RESERVE_BYTES_MIN: u64 = 64 << 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// The memory of the machine, cgroup or resource limit that leaves this node the least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemorySample {
    /// The size of that memory; 0 if it is unknown.
    pub total_bytes: u64,
    /// Its unused part, including caches that the kernel can drop.
    pub free_bytes: u64,
    /// The resident size of this process.
    pub resident_bytes: u64,
    /// `memory-reserve`: the memory that must stay free for buffers, snapshots and deletions.
    /// `None` is the default, and 0 turns the check off.
    pub reserve_bytes: Option<u64>,
}

impl MemorySample {
    fn reserve_bytes(self) -> u64 {
        let default = (self.total_bytes / 10).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX);
        let default = default.min(self.total_bytes / 4);
        self.reserve_bytes.unwrap_or(default)
    }
}

/// The memory of earlier samples.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    is_full: bool,
    /// The size of the data at its last peak.
    peak_data_bytes: u64,
    /// The resident size at that time.
    peak_resident_bytes: u64,
}

impl Gauge {
    /// Returns the bytes by which the count may grow. A counted byte takes up to two of memory.
    pub(super) fn room(&mut self, sample: MemorySample, data_bytes: u64) -> u64 {
        let reserve = sample.reserve_bytes();
        if reserve == 0 || sample.total_bytes == 0 {
            self.is_full = false;
            return MemoryRoom::UNLIMITED_BYTES;
        }
        let reusable = self.reusable_bytes(sample.resident_bytes, data_bytes, reserve);
        let free = sample.free_bytes;
        // The allocator may be unable to reuse its memory, so half of the reserve must be really free.
        let spare = free.saturating_add(reusable).saturating_sub(reserve);
        let spare = spare.min(free.saturating_sub(reserve / 2));
        let was_full = self.is_full;
        self.is_full = spare <= if was_full { reserve / 4 } else { reserve / 8 };
        let (free_mib, reserve_mib) = (free >> 20, reserve >> 20);
        match (was_full, self.is_full) {
            (false, true) => tracing::warn!(
                free_mib,
                reserve_mib,
                "this node's memory is nearly full, so the cluster refuses new data: delete keys or add memory"
            ),
            (true, false) => tracing::info!(free_mib, "this node has free memory again"),
            _ => {}
        }
        if self.is_full { 0 } else { spare / 2 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Estimates the memory that deletions have freed inside the process. The allocator returns only
    /// whole pages to the system, and uses the gaps for new data.
    fn reusable_bytes(&mut self, resident_bytes: u64, data_bytes: u64, reserve: u64) -> u64 {
        let deleted = self.peak_data_bytes.saturating_sub(data_bytes);
        // Copies and zeros count more than they hold.
        let deleted = deleted.min(self.peak_resident_bytes);
        // A smaller process has returned the memory. A larger one could not use it.
        let moved = self.peak_resident_bytes.abs_diff(resident_bytes);
        if deleted == 0 || moved > deleted.saturating_add(reserve) {
            (self.peak_data_bytes, self.peak_resident_bytes) = (data_bytes, resident_bytes);
        }
        deleted.saturating_sub(moved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rooms of a node with 640 MiB, for resident sizes and counts. All are in MiB.
    fn rooms<const COUNT: usize>(history: [(u64, u64); COUNT]) -> [u64; COUNT] {
        let mut gauge = Gauge::default();
        history.map(|(resident, data)| {
            let sample = MemorySample {
                total_bytes: 640 << 20,
                free_bytes: (640 - resident) << 20,
                resident_bytes: resident << 20,
                reserve_bytes: None,
            };
            gauge.room(sample, data << 20) >> 20
        })
    }

    #[test]
    fn a_full_node_needs_more_memory_to_resume_than_to_go_on() {
        let history = [(76, 0), (564, 0), (570, 0), (564, 0), (556, 0), (564, 0)];
        assert_eq!(rooms(history), [250, 6, 0, 0, 10, 6]);
    }

    #[test]
    fn deletions_make_room_although_the_process_keeps_its_size() {
        let history = [(570, 500), (570, 300), (570, 450), (570, 500)];
        assert_eq!(rooms(history), [0, 19, 19, 0]);
    }

    #[test]
    fn deleted_bytes_never_stand_for_the_last_half_of_the_reserve() {
        let history = [(570, 9_000), (570, 400), (604, 430), (570, 430)];
        assert_eq!(rooms(history), [0, 19, 0, 19]);
    }

    #[test]
    fn memory_that_was_returned_counts_once() {
        assert_eq!(rooms([(570, 500), (376, 310)]), [0, 100]);
    }

    #[test]
    fn the_reserve_follows_the_size_of_the_memory() {
        let reserves = [128, 512, 4_000, 64_000].map(|mib: u64| {
            let sample = MemorySample {
                total_bytes: mib << 20,
                ..MemorySample::default()
            };
            sample.reserve_bytes() >> 20
        });
        assert_eq!(reserves, [32, 64, 400, 1_024]);
    }
}
