//! Limits the strips that one log entry moves into smaller blocks.
//!
//! A deletion that leaves a strip too empty moves it. The old block returns to the system only after a
//! compaction, and none runs during an entry. So one entry of scattered deletions could make the
//! process grow by half. Beyond the limit, a strip keeps its block until its next deletion.
//!
//! The limit changes only the layout, so it need not be equal on all replicas.

use std::cell::Cell;

/// An eighth of the smallest default reserve.
const ENTRY_BYTES_MAX: usize = 8 << 20;

thread_local! {
    /// A thread that applies no entries has no limit.
    static BYTES_LEFT: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Begins an entry on this thread.
#[inline]
pub(crate) fn renew() {
    BYTES_LEFT.set(ENTRY_BYTES_MAX);
}

/// Returns true if a strip of this size may move, and counts it.
#[inline]
pub(super) fn take(bytes: usize) -> bool {
    let left = BYTES_LEFT.get().checked_sub(bytes);
    left.inspect(|it| BYTES_LEFT.set(*it)).is_some()
}

#[cfg(test)]
mod tests {
    use super::super::{Items, Strip};
    use super::*;

    #[test]
    fn one_entry_moves_only_so_many_strips() {
        let element = [7; 600];
        let mut strips = vec![Strip::<Items>::new(); 10_000];
        for strip in &mut strips {
            (0..4).for_each(|_| strip.push(&element));
        }
        let full_bytes = strips[0].heap_bytes();
        let moved_count = |strips: &mut [Strip<Items>], removed_count| {
            renew();
            (strips.iter_mut()).for_each(|it| it.remove_range(0..removed_count));
            let moved = strips.iter().filter(|it| it.heap_bytes() < full_bytes);
            moved.count()
        };
        let count = moved_count(&mut strips, 2);
        assert!((6_000..ENTRY_BYTES_MAX / 1_200).contains(&count), "{count}");
        assert_eq!(moved_count(&mut strips[count..], 1), 10_000 - count);
    }
}
