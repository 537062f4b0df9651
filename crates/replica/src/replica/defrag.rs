//! The shell's calls that compact the node's memory. They change no state and produce no output.

use group::Now;
use kv::Allocator;

use super::Replica;

impl Replica {
    /// Lends the process's allocator. A replica without one does not compact its memory, and notices the copies of
    /// its writes only at its samples.
    pub fn set_allocator(&mut self, allocator: &'static dyn Allocator) {
        self.gateway.duties.defrag.allocator = Some(allocator);
        self.group.set_allocator(allocator);
    }

    /// Does a short step of compaction if one is due. Call it after each turn's replies are sent.
    #[inline]
    pub fn defrag(&mut self, now: Now) {
        if self.next_defrag_us().is_some() && self.upkeep.may_compact {
            (self.gateway.duties.defrag).step(now.mono_us, |allocator, pass, work| {
                self.group.defrag(allocator, pass, work)
            });
        }
    }

    /// Returns the time at which [`defrag`](Self::defrag) needs a turn, in [`Now::mono_us`].
    #[inline]
    pub fn next_defrag_us(&self) -> Option<u64> {
        self.gateway
            .duties
            .defrag
            .next_step_us()
            .filter(|_| !self.is_busy())
    }
}
