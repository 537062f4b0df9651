//! Measures the memory that this node's data can still use.

/// The default reserve is a tenth of the memory, within these bounds.
const RESERVE_BYTES_MIN: u64 = 64 << 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// Spilling keeps this many reserves free, which is above every step of the ladder.
pub(super) const SPILL_RESERVES: u64 = 3;

/// The memory that the machine, the cgroups and the resource limits leave to this node.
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
    /// Returns true if a store that spills should move data to its disk.
    pub fn calls_for_spilling(self) -> bool {
        self.is_in_force() && self.free_bytes < SPILL_RESERVES * self.reserve_bytes()
    }

    /// Returns the most data that a cache could keep in this memory, or `None` if the memory makes it evict nothing.
    pub fn cache_bytes_max(self) -> Option<u64> {
        // Eviction keeps this much free.
        let free_bytes = self.reserve_bytes() / 4 * 7;
        (self.is_in_force()).then(|| self.total_bytes.saturating_sub(free_bytes))
    }

    /// Returns the sample as it would be after the process had filled this many more bytes.
    pub(super) fn with_promised(self, bytes: u64) -> MemorySample {
        MemorySample {
            free_bytes: self.free_bytes.saturating_sub(bytes),
            resident_bytes: self.resident_bytes.saturating_add(bytes),
            ..self
        }
    }

    /// Returns false if the memory is unknown, or its check is off.
    pub(super) fn is_in_force(self) -> bool {
        self.total_bytes > 0 && self.reserve_bytes() > 0
    }

    pub(super) fn reserve_bytes(self) -> u64 {
        let default = (self.total_bytes / 10).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX);
        let default = default.min(self.total_bytes / 4);
        self.reserve_bytes.unwrap_or(default).min(u64::MAX / 8)
    }
}

/// The memory of earlier samples.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// The size of the data at its last peak.
    peak_data_bytes: u64,
    /// The resident size at that time.
    peak_resident_bytes: u64,
    /// The gaps that deletions and spilling had left in the process at the last sample.
    pub(super) gap_bytes: u64,
}

impl Gauge {
    /// Returns the memory that new data can use, including the reserve.
    pub(super) fn usable_bytes(&mut self, sample: MemorySample, data_bytes: u64) -> u64 {
        let reserve = sample.reserve_bytes();
        self.gap_bytes = self.reusable_bytes(sample.resident_bytes, data_bytes, reserve);
        // The allocator may be unable to reuse its memory, so half of the reserve must be really free.
        sample
            .free_bytes
            .saturating_add(self.gap_bytes.min(reserve / 2))
    }

    /// Estimates the memory that deletions have freed inside the process. The allocator returns only
    /// whole pages to the system, and uses the gaps for new data.
    fn reusable_bytes(&mut self, resident_bytes: u64, data_bytes: u64, reserve: u64) -> u64 {
        let deleted = self.peak_data_bytes.saturating_sub(data_bytes);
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
