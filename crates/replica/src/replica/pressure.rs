//! Samples the node's memory, and takes the steps that [`Pressure`] lists.

use group::{MemorySample, Now, Pressure};

use super::Replica;

impl Replica {
    /// Calls `measure` if the last sample of the node's memory is outdated. Call it before each
    /// [`tick`](Self::tick). A replica without samples sets no limit for the others.
    pub fn sample_memory(&mut self, now: Now, measure: impl FnOnce() -> MemorySample) {
        self.set_now(now);
        let is_configured = self.gateway.duties.configured.awaits_spill_yes(&self.group);
        self.group.end_overflow(is_configured);
        if !self.group.wants_memory_sample() {
            return;
        }
        let sample = measure();
        self.group.begin_overflow(sample, is_configured);
        let held_bytes = self.node().data_bytes_max();
        (self.group).climb_ladder(sample, held_bytes, self.gateway.duties.defrag.is_running());
        self.node().set_memory_sample(sample);
        if self.group.pressure() >= Pressure::Compact {
            self.gateway.duties.defrag.hurry(now.mono_us);
        }
    }
}
