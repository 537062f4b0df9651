//! Iteration over a range of a tree, from both ends.

use std::iter::FusedIterator;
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
    /// The records from the start of the leaf to `range.end`. Leaves can only be read forwards, so
    /// reverse iteration buffers them.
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
}

impl<'a, L: Layout> Iterator for TreeIter<'a, L> {
    type Item = L::Element<'a>;

    fn next(&mut self) -> Option<L::Element<'a>> {
        if self.range.is_empty() {
            return None;
        }
        if self.front.is_empty() {
            let (records, spot) = self.tree.leaf_at(self.range.start);
            self.front = &records[spot.offset..];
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
    fn next_back(&mut self) -> Option<L::Element<'a>> {
        if self.range.is_empty() {
            return None;
        }
        if self.back.is_empty() {
            let (mut records, spot) = self.tree.leaf_at(self.range.end - 1);
            for _ in 0..=spot.index {
                let (record, rest) = record::split_first(records)?;
                self.back.push(record);
                records = rest;
            }
        }
        self.range.end -= 1;
        let record = self.back.pop()?;
        meter::charge_read(record.len());
        Some(L::read(record))
    }
}

impl<L: Layout> ExactSizeIterator for TreeIter<'_, L> {}

impl<L: Layout> FusedIterator for TreeIter<'_, L> {}
