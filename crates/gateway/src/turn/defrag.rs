//! The replica's calls about the allocator, and about the compaction of memory.

use group::Now;
use kv::{Allocator, DefragPass};

use crate::node::Gateway;

impl Gateway {
    pub fn set_allocator(&mut self, allocator: &'static dyn Allocator) {
        self.defrag.allocator = Some(allocator);
    }

    /// Returns free memory, and compacts sooner and faster for a moment. Each tick may call this.
    pub fn hurry_defrag(&mut self) {
        self.defrag.hurry(self.now.mono_us);
    }

    /// Begins a pass of compaction if one is due.
    pub fn tick_defrag(&mut self) {
        self.defrag
            .tick(self.now.mono_us, self.settings.is_defrag_enabled);
    }

    /// Calls `walk` with the arguments of [`kv::Store::defrag`], if a step is due.
    #[inline]
    pub fn step_defrag(
        &mut self,
        now: Now,
        walk: impl FnOnce(&dyn Allocator, &mut DefragPass, usize) -> bool,
    ) {
        self.defrag.step(now.mono_us, walk);
    }

    /// Returns the time of the next step, while a pass runs.
    #[inline]
    pub fn next_defrag_us(&self) -> Option<u64> {
        self.defrag.next_step_us()
    }

    pub fn is_defragging(&self) -> bool {
        self.defrag.is_running()
    }

    /// Returns the bytes that compaction has moved since the start.
    pub fn defrag_moved_bytes(&self) -> u64 {
        self.defrag.moved_bytes
    }

    /// Returns [`Allocator::live_bytes`], if the shell has lent an allocator.
    pub fn live_bytes(&self) -> Option<u64> {
        self.defrag.allocator.map(Allocator::live_bytes)
    }
}
