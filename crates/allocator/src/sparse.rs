//! Finds the blocks that keep a sparse page of mimalloc alive.
//!
//! mimalloc answers that only for pages that a thread owns. A thread *abandons* a page when it fills it, and
//! takes it back only by freeing a block there itself. So all data that was loaded from a snapshot lies in abandoned
//! pages. For those we read the page's header, which is no public interface. The build checks its layout.
//!
//! # A known race
//! mimalloc expects that no other thread uses the page, but we also ask about pages that other threads own.
//! Otherwise their data would never move. Those threads write the header without atomics, so our reads are
//! formally a data race. They read only aligned fields of a live page, and follow no pointer of it.
//! A stale value causes one needless move, or leaves a block for the next walk.

use std::any::Any;
use std::ffi::c_void;
use std::mem::offset_of;
use std::ptr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicUsize};

use libmimalloc_sys::mi_unsafe_heap_page_is_under_utilized;

/// A page is sparse if at most this percentage of its blocks is used.
const USED_PERCENT_MAX: usize = 90;

/// Lower values of [`Page::owner`] mark an abandoned page.
const OWNER_MIN: usize = 8;

/// The start of `mi_page_t` in mimalloc 3.7. Other threads may change it, so it gives only a hint.
#[repr(C)]
struct Page {
    owner: AtomicUsize,
    _blocks: [AtomicUsize; 4],
    /// The lowest 16 bits count the used blocks.
    counts: AtomicUsize,
    _first_slice: AtomicUsize,
    capacity: AtomicU16,
}

// `page_layout.c` demands the same values of mimalloc's header.
const _: () = {
    let word = size_of::<usize>();
    assert!(offset_of!(Page, owner) == 0 && OWNER_MIN == 8);
    assert!(offset_of!(Page, counts) == 5 * word);
    assert!(offset_of!(Page, capacity) == 7 * word);
};

unsafe extern "C" {
    fn _mi_safe_ptr_page(address: *const c_void) -> *const Page;
}

pub(super) fn is_sparse(part: &dyn Any) -> bool {
    // An empty part may point anywhere.
    if size_of_val(part) == 0 {
        return false;
    }
    let address = ptr::from_ref(part).cast_mut().cast();
    // SAFETY: The result is null for foreign memory. Otherwise the borrow of `part` keeps the page alive.
    let Some(page) = (unsafe { _mi_safe_ptr_page(address).as_ref() }) else {
        return false;
    };
    if page.owner.load(Relaxed) < OWNER_MIN {
        let (used, capacity) = (
            page.counts.load(Relaxed) & 0xFFFF,
            page.capacity.load(Relaxed),
        );
        return used * 100 <= usize::from(capacity) * USED_PERCENT_MAX;
    }
    // SAFETY: The page is alive, and the call only compares fields of its header, despite the race above.
    // Its divisor, the capacity, is never 0 while a block lives.
    // It excludes the page that takes the next block, so moves come to an end.
    unsafe { mi_unsafe_heap_page_is_under_utilized(ptr::null_mut(), address, USED_PERCENT_MAX) }
}

#[cfg(test)]
mod tests {
    use super::is_sparse;

    #[test]
    fn moving_sparse_blocks_fills_owned_and_abandoned_pages() {
        let fill = || vec![vec![1_u8; 900]; 20_000];
        let sparse_percent = |blocks: &[Vec<u8>]| {
            blocks.iter().filter(|it| is_sparse(&it[16])).count() * 100 / blocks.len()
        };
        for blocks in [fill(), std::thread::spawn(fill).join().unwrap()] {
            assert!(sparse_percent(&blocks) < 10);
            let mut blocks = Vec::from_iter(blocks.into_iter().step_by(4));
            assert!(sparse_percent(&blocks) > 90);
            for block in blocks.iter_mut().filter(|it| is_sparse(&it[16])) {
                *block = block.to_vec();
            }
            assert!(sparse_percent(&blocks) < 10);
        }
        assert!(!is_sparse(&1_u8) && !is_sparse(&()));
    }
}
