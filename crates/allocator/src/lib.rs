//! The allocator: mimalloc, with a count of its live bytes and the answers that compaction needs.
//!
//! A program that links this crate gets it as its global allocator. The crate offers no names.
//!
//! The profile `quick` must compile it at level 2 or above. At lower levels, rustc reuses generic
//! functions from unoptimized libraries, so each allocation would call their atomic loads and stores.

mod live;
mod purge;
mod sparse;

use std::alloc::{GlobalAlloc, Layout};
use std::any::Any;

use libmimalloc_sys::{mi_collect, mi_realloc, mi_ufree, mi_umalloc, mi_usable_size, mi_zalloc};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// The alignment that every block of mimalloc has.
const BLOCK_ALIGNMENT: usize = 8;

/// mimalloc, which is asked for an alignment only if its blocks lack it. Such a request adds bytes to
/// the size, so a leaf or chunk that fills its block exactly would take the next larger one.
#[derive(Debug)]
struct Allocator;

// SAFETY: Each call goes to mimalloc, whose blocks have the alignment that the layout asks for. Its
// functions accept blocks from both kinds of request.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() > BLOCK_ALIGNMENT {
            // SAFETY: The caller passes a valid layout.
            return unsafe { counted(MiMalloc.alloc(layout), 0) };
        }
        let mut bytes = 0;
        // SAFETY: mimalloc accepts any size.
        let block = unsafe { mi_umalloc(layout.size(), &mut bytes) };
        live::add(bytes as isize);
        block.cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller passes a valid layout.
        match layout.align() {
            ..=BLOCK_ALIGNMENT => unsafe { counted(mi_zalloc(layout.size()).cast(), 0) },
            _ => unsafe { counted(MiMalloc.alloc_zeroed(layout), 0) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller passes a live block of this allocator, with its layout.
        unsafe {
            let old_bytes = mi_usable_size(block.cast());
            match layout.align() {
                ..=BLOCK_ALIGNMENT => counted(mi_realloc(block.cast(), size).cast(), old_bytes),
                _ => counted(MiMalloc.realloc(block, layout, size), old_bytes),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let mut bytes = 0;
        // SAFETY: The caller passes a live block of this allocator, with its layout.
        match layout.align() {
            ..=BLOCK_ALIGNMENT => unsafe { mi_ufree(block.cast(), &mut bytes) },
            _ => unsafe {
                bytes = mi_usable_size(block.cast());
                MiMalloc.dealloc(block, layout);
            },
        }
        live::add(-(bytes as isize));
    }
}

/// Counts a new block that replaces one of `old_bytes`.
///
/// # Safety
/// `block` is null, or a live block of mimalloc.
#[inline]
unsafe fn counted(block: *mut u8, old_bytes: usize) -> *mut u8 {
    if !block.is_null() {
        // SAFETY: The block is live.
        live::add(unsafe { mi_usable_size(block.cast()) } as isize - old_bytes as isize);
    }
    block
}

impl kv::Allocator for Allocator {
    fn live_bytes(&self) -> u64 {
        live::bytes()
    }

    fn thread_bytes(&self) -> i64 {
        live::of_this_thread() as i64
    }

    fn waste_bytes(&self) -> i64 {
        purge::waste_bytes()
    }

    fn is_sparse(&self, part: &dyn Any) -> bool {
        sparse::is_sparse(part)
    }

    fn collect(&self) {
        // SAFETY: Any thread may call this at any time.
        unsafe { mi_collect(false) };
    }

    fn purge(&self) {
        purge::hurry();
    }
}

/// Starts the return of free memory, and returns the allocator for the node. Call this before any
/// other thread starts.
pub fn prepare_for_serving() -> &'static dyn kv::Allocator {
    platform::share_libc_arena();
    purge::start();
    &ALLOCATOR
}

/// Returns free memory to the system now, on the calling thread.
pub fn return_free_memory() {
    // SAFETY: Any thread may call this at any time.
    unsafe { mi_collect(true) };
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

    #[test]
    fn every_kind_of_block_counts_until_it_is_freed() {
        use std::alloc::{Layout, alloc, alloc_zeroed, dealloc, realloc};
        use std::hint::black_box;

        for bytes in [1, 100, 5_000, 70_000, 3 << 20] {
            for alignment in [1, 8, 16, 64, 4_096] {
                for allocate in [alloc, alloc_zeroed] {
                    let layout = |bytes| Layout::from_size_align(bytes, alignment).unwrap();
                    let before = super::live::of_this_thread();
                    let added = || super::live::of_this_thread() - before;
                    // SAFETY: No size is 0, and each block is passed with its layout.
                    unsafe {
                        let block = black_box(allocate(layout(bytes)));
                        assert!(added() >= bytes as isize);
                        let block = black_box(realloc(block, layout(bytes), bytes * 3));
                        assert!(added() >= bytes as isize * 3);
                        dealloc(block, layout(bytes * 3));
                    }
                    assert_eq!(added(), 0, "{:?}", layout(bytes));
                }
            }
        }
    }
}
