//! The allocator, and a thread that returns its free memory to the system.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;
use std::hint::black_box;
use std::thread;
use std::time::Duration;

use libmimalloc_sys::{
    mi_collect, mi_malloc, mi_option_get, mi_option_set, mi_option_t, mi_realloc, mi_zalloc,
};
use mimalloc::MiMalloc;

/// mimalloc requests huge pages, which avoid TLB misses on keys scattered across memory. Redis
/// suffers from huge pages because it forks. Quorate does not fork.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// The alignment that every block of mimalloc has.
const BLOCK_ALIGNMENT: usize = 8;

/// mimalloc, which is asked for an alignment only if its blocks lack it. Such a request adds bytes to
/// the size, so a leaf or chunk that fills its block exactly would take the next larger one.
struct Allocator;

// SAFETY: Each call goes to mimalloc, whose blocks have the alignment that the layout asks for. Its
// functions accept blocks from both kinds of request.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller passes a valid layout.
        match layout.align() {
            ..=BLOCK_ALIGNMENT => unsafe { mi_malloc(layout.size()).cast() },
            _ => unsafe { MiMalloc.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller passes a valid layout.
        match layout.align() {
            ..=BLOCK_ALIGNMENT => unsafe { mi_zalloc(layout.size()).cast() },
            _ => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller passes a live block of this allocator, with its layout.
        match layout.align() {
            ..=BLOCK_ALIGNMENT => unsafe { mi_realloc(block.cast(), size).cast() },
            _ => unsafe { MiMalloc.realloc(block, layout, size) },
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller passes a live block of this allocator, with its layout.
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

/// `mi_option_purge_delay`, which the bindings lack: the milliseconds for which free memory is kept.
const PURGE_DELAY: mi_option_t = 15;

/// A delay that never runs out between two rounds of the thread.
const HOUR_MS: c_long = 3_600_000;

/// Leaves the return of free memory to a thread of its own. Call this before any other thread starts.
///
/// mimalloc otherwise returns it within some allocation, usually on the reactor. After a write of
/// 100,000 keys, that stopped the node for 6 to 11 ms. The bindings have no safe form of these calls.
pub(crate) fn purge_in_background() {
    let delay_ms = purge_delay_ms();
    // `MIMALLOC_PURGE_DELAY` can ask for no delay, or for no purging.
    if !(1..HOUR_MS).contains(&delay_ms) {
        return;
    }
    // SAFETY: The option exists, and no other thread reads the options yet.
    let set_delay = |delay_ms| unsafe { mi_option_set(PURGE_DELAY, delay_ms) };
    set_delay(HOUR_MS);
    let purge = move || {
        // mimalloc ignores a thread that has never allocated.
        black_box(Box::new(0_u8));
        loop {
            thread::sleep(Duration::from_millis(delay_ms as u64));
            // SAFETY: Any thread may call this at any time.
            unsafe { mi_collect(true) };
        }
    };
    if thread::Builder::new()
        .name("purge".into())
        .spawn(purge)
        .is_err()
    {
        set_delay(delay_ms);
    }
}

fn purge_delay_ms() -> c_long {
    // SAFETY: The option exists, and no other thread changes it.
    unsafe { mi_option_get(PURGE_DELAY) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_allocation_that_fills_a_block_gets_no_larger_one() {
        for bytes in [8, 48, 1_280, 1_792, 2_048, 8_192] {
            let words = vec![1_u64; bytes / 8];
            assert!(words.as_ptr().is_aligned());
            // SAFETY: The pointer is the start of a live block of mimalloc.
            let usable = unsafe { libmimalloc_sys::mi_usable_size(words.as_ptr().cast()) };
            assert_eq!(usable, bytes);
        }
    }

    /// Another release of mimalloc could give the number to another option.
    #[test]
    fn the_option_has_the_default_of_the_purge_delay() {
        assert_eq!(super::purge_delay_ms(), 1_000);
    }
}
