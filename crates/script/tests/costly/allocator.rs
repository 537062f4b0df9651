//! An allocator that counts for each thread, so tests can run side by side.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) held_bytes: isize,
    pub(crate) peak_bytes: isize,
    /// The number and the total size of all allocations.
    pub(crate) allocations: u64,
    pub(crate) allocated_bytes: u64,
}

thread_local! {
    static COUNTS: Cell<Counts> = Cell::default();
}

/// Returns this thread's counts since the last call.
pub(crate) fn take_counts() -> Counts {
    COUNTS.take()
}

fn count(freed: usize, allocated: usize) {
    COUNTS.with(|cell| {
        let mut counts = cell.get();
        counts.held_bytes += allocated as isize - freed as isize;
        counts.peak_bytes = counts.peak_bytes.max(counts.held_bytes);
        counts.allocations += u64::from(allocated > 0);
        counts.allocated_bytes += allocated as u64;
        cell.set(counts);
    });
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: Every method passes its arguments on to the system's allocator. Counting allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        unsafe { System.realloc(pointer, layout, size) }
    }
}
