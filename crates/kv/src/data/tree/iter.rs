//! Iteration over trees and strips.

use std::iter::FusedIterator;
use std::marker::PhantomData;
use std::ops::Range;

use super::layout::Layout;
use super::{Tree, record};
use crate::work::meter;

/// The elements of a [`Tree`] in a range of indexes.
///
/// It holds no way through the tree: where a leaf ends, the next one is found by its index.
pub struct TreeIter<'a, L: Layout> {
    tree: &'a Tree<L>,
    /// The indexes of the elements that are still to come.
    range: Range<usize>,
    /// The records from `range.start` on, up to the end of their leaf.
    front: &'a [u8],
    /// The records of the range that lie in the leaf of its last element.
    back: Vec<&'a [u8]>,
}

impl<'a, L: Layout> TreeIter<'a, L> {
    pub(super) fn new(tree: &'a Tree<L>, range: Range<usize>) -> Self {
        TreeIter {
            tree,
            range,
            front: &[],
            back: Vec::new(),
        }
    }

    #[inline(never)]
    fn enter_front_leaf(&mut self) {
        let (leaf, index) = self.tree.leaf_at(self.range.start);
        self.front = leaf.records_from(index, self.range.len());
    }

    #[inline(never)]
    fn enter_back_leaf(&mut self) {
        let (leaf, last) = self.tree.leaf_at(self.range.end - 1);
        let count = self.range.len().min(last + 1);
        let records = leaf.records_from(last + 1 - count, count);
        record::collect_into(records, count, &mut self.back);
    }
}

impl<'a, L: Layout> Iterator for TreeIter<'a, L> {
    type Item = L::Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<L::Element<'a>> {
        if self.range.is_empty() {
            return None;
        }
        if self.front.is_empty() {
            self.enter_front_leaf();
        }
        let (record, rest) = record::split_first(self.front)?;
        self.front = rest;
        self.range.start += 1;
        meter::charge_read(record.len());
        Some(L::read(record))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.range.len(), Some(self.range.len()))
    }

    fn nth(&mut self, count: usize) -> Option<L::Element<'a>> {
        // A few elements are skipped faster than a leaf is found.
        const WALKED_MAX: usize = 32;
        if count > WALKED_MAX {
            meter::charge_search(self.tree.len());
            self.range.start = self.range.start.saturating_add(count).min(self.range.end);
            self.front = &[];
        } else {
            for _ in 0..count {
                self.next()?;
            }
        }
        self.next()
    }
}

impl<'a, L: Layout> DoubleEndedIterator for TreeIter<'a, L> {
    #[inline]
    fn next_back(&mut self) -> Option<L::Element<'a>> {
        if self.range.is_empty() {
            return None;
        }
        if self.back.is_empty() {
            self.enter_back_leaf();
        }
        self.range.end -= 1;
        let record = self.back.pop()?;
        meter::charge_read(record.len());
        Some(L::read(record))
    }
}

impl<L: Layout> ExactSizeIterator for TreeIter<'_, L> {}

impl<L: Layout> FusedIterator for TreeIter<'_, L> {}

/// The elements of a [`Strip`](super::Strip).
pub struct StripIter<'a, L> {
    records: &'a [u8],
    layout: PhantomData<fn() -> L>,
}

impl<'a, L> StripIter<'a, L> {
    pub(super) fn new(records: &'a [u8]) -> Self {
        let layout = PhantomData;
        StripIter { records, layout }
    }
}

impl<'a, L: Layout> Iterator for StripIter<'a, L> {
    type Item = L::Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<L::Element<'a>> {
        let (record, rest) = record::split_first(self.records)?;
        self.records = rest;
        Some(L::read(record))
    }
}

/// The elements of a [`Strip`](super::Strip) in a range of indexes, from both ends.
pub struct StripRange<'a, L> {
    front: StripIter<'a, L>,
    /// The number of elements that are still to come.
    count: usize,
    /// Their records, once the last one was asked for.
    back: Vec<&'a [u8]>,
}

impl<'a, L> StripRange<'a, L> {
    pub(super) fn new(records: &'a [u8], count: usize) -> Self {
        StripRange {
            front: StripIter::new(records),
            count,
            back: Vec::new(),
        }
    }
}

impl<'a, L: Layout> Iterator for StripRange<'a, L> {
    type Item = L::Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<L::Element<'a>> {
        self.count = self.count.checked_sub(1)?;
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl<'a, L: Layout> DoubleEndedIterator for StripRange<'a, L> {
    #[inline]
    fn next_back(&mut self) -> Option<L::Element<'a>> {
        if self.back.is_empty() {
            record::collect_into(self.front.records, self.count, &mut self.back);
        }
        self.count = self.count.checked_sub(1)?;
        self.back.pop().map(L::read)
    }
}

impl<L: Layout> ExactSizeIterator for StripRange<'_, L> {}
