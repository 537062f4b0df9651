//! An allocator that counts the memory of each thread, in the block sizes of mimalloc.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static BLOCK_COUNT: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
    static ALLOCATION_COUNT: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: Every call goes to `System` unchanged. The counters allocate nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.set(BYTES.get() + block_bytes(layout.size()));
        PEAK_BYTES.set(PEAK_BYTES.get().max(BYTES.get()));
        BLOCK_COUNT.set(BLOCK_COUNT.get() + 1);
        ALLOCATION_COUNT.set(ALLOCATION_COUNT.get() + 1);
        // SAFETY: The caller's promises are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        BYTES.set(BYTES.get() - block_bytes(layout.size()));
        BLOCK_COUNT.set(BLOCK_COUNT.get() - 1);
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
    BLOCK_COUNT.get()
}

/// Measures the allocations of this thread since its creation.
pub(crate) struct Meter {
    bytes: isize,
    allocation_count: usize,
}

impl Meter {
    pub(crate) fn start() -> Meter {
        PEAK_BYTES.set(BYTES.get());
        Meter {
            bytes: BYTES.get(),
            allocation_count: ALLOCATION_COUNT.get(),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        (BYTES.get() - self.bytes).max(0) as u64
    }

    /// Returns the peak since the newest meter started.
    pub(crate) fn peak_bytes(&self) -> u64 {
        (PEAK_BYTES.get() - self.bytes).max(0) as u64
    }

    pub(crate) fn allocation_count(&self) -> usize {
        ALLOCATION_COUNT.get() - self.allocation_count
    }
}
