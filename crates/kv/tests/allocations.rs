//! An allocator that counts the memory of each thread, in the block sizes of mimalloc.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    /// One variable holds all counts, because each access is slow without optimization.
    static COUNTS: Cell<Counts> = const {
        Cell::new(Counts { bytes: 0, block_count: 0, peak_bytes: 0, allocation_count: 0 })
    };
}

#[derive(Clone, Copy)]
struct Counts {
    bytes: isize,
    block_count: isize,
    peak_bytes: isize,
    allocation_count: usize,
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: Every call goes to `System` unchanged. The counters allocate nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        COUNTS.with(|counts| {
            let mut new = counts.get();
            new.bytes += block_bytes(layout.size());
            new.peak_bytes = new.peak_bytes.max(new.bytes);
            new.block_count += 1;
            new.allocation_count += 1;
            counts.set(new);
        });
        // SAFETY: The caller's promises are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        COUNTS.with(|counts| {
            let mut new = counts.get();
            new.bytes -= block_bytes(layout.size());
            new.block_count -= 1;
            counts.set(new);
        });
        // SAFETY: `System` made this allocation.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn block_bytes(size: usize) -> isize {
    let step = match size {
        ..=8 => 8,
        9..=128 => 16,
        _ => (size.next_power_of_two() / 8).min(64 << 10),
    };
    size.next_multiple_of(step).cast_signed()
}

/// Counts the live blocks of this thread.
pub(crate) fn block_count() -> isize {
    COUNTS.get().block_count
}

/// Measures the allocations of this thread since its creation.
pub(crate) struct Meter {
    bytes: isize,
    allocation_count: usize,
}

impl Meter {
    pub(crate) fn start() -> Meter {
        let mut counts = COUNTS.get();
        counts.peak_bytes = counts.bytes;
        COUNTS.set(counts);
        Meter {
            bytes: counts.bytes,
            allocation_count: counts.allocation_count,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        (COUNTS.get().bytes - self.bytes).max(0) as u64
    }

    /// Returns the peak since the newest meter started.
    pub(crate) fn peak_bytes(&self) -> u64 {
        (COUNTS.get().peak_bytes - self.bytes).max(0) as u64
    }

    pub(crate) fn allocation_count(&self) -> usize {
        COUNTS.get().allocation_count - self.allocation_count
    }
}
