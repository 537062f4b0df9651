//! Decides whether a load makes bales.
//!
//! A snapshot of a store that spills says so in its encoding. Any other may be older than `spill yes`, and the loader
//! cannot see the log after it. So it spills those too, from the moment at which the memory is critical.

use crate::spill::Spill;

/// The loaded bytes between two measurements of the memory.
pub(super) const MEASURED_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Gauge {
    unmeasured_bytes: usize,
    /// True once the load makes bales. It then does so until its end.
    pub(super) spills: bool,
    /// True if the memory has caused that, and not the encoding.
    pub(super) overflows: bool,
    /// True once the memory was short while the load spilled. No later value would have room.
    pub(super) was_short: bool,
}

impl Gauge {
    /// Notes some blocks, whose encoding may say that the store `spills`. If the memory was measured and is short,
    /// returns the bytes since the previous measurement.
    pub(super) fn shortage(&mut self, spills: bool, bytes: usize, spill: &Spill) -> Option<usize> {
        self.spills |= spills;
        self.unmeasured_bytes += bytes;
        if self.unmeasured_bytes < MEASURED_BYTES.min(4 * spill.end_bytes) {
            return None;
        }
        let bytes = std::mem::take(&mut self.unmeasured_bytes);
        if !self.spills && spill.is_memory_critical() {
            (self.spills, self.overflows) = (true, true);
        }
        let is_short = self.spills && spill.is_memory_short();
        self.was_short |= is_short;
        is_short.then_some(bytes)
    }
}
