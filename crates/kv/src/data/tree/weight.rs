//! Finds the lightest element of a range, without an index.
//!
//! Each subtree knows its least [`Layout::WEIGHT`], which takes eight bytes for each leaf. That number
//! follows from the elements, so no snapshot holds it and no change is charged for it.

use std::ops::Range;

use super::inner::Inner;
use super::layout::Layout;
use super::node::{Child, Node};
use super::strip::{Spot, Strip};
use super::{Tree, record};
use crate::work::meter;

/// The steps of reading the leaves at both ends of a range, and the leaf of its lightest element.
const LEAVES_STEPS: usize = 64;

impl<L: Layout> Tree<L> {
    /// Returns the least weight in a range of indexes, and the first index that has it.
    pub(crate) fn lightest(&self, range: Range<usize>) -> Option<(u64, usize)> {
        if range.is_empty() {
            return None;
        }
        meter::charge_search(self.len());
        meter::charge(LEAVES_STEPS);
        self.root.lightest(0, &range)
    }
}

impl<L: Layout> Child<L> {
    /// Like [`Tree::lightest`], for a subtree whose first element has the index `start`.
    fn lightest(&self, mut start: usize, range: &Range<usize>) -> Option<(u64, usize)> {
        let inner = match &self.node {
            Node::Inner(inner) => inner,
            Node::Baled(_) => unreachable!("a backlog has no weights"),
            Node::Leaf(strip) => {
                let weigh = L::WEIGHT?;
                let records = record::each(strip.records()).zip(start..range.end);
                let records = records.skip(range.start.saturating_sub(start));
                return records.map(|(record, index)| (weigh(record), index)).min();
            }
        };
        // Of the children that lie wholly in the range, only the lightest needs a visit.
        let mut whole: Option<(&Child<L>, usize)> = None;
        let mut best: Option<(u64, usize)> = None;
        let mut visit = |child: &Child<L>, start: usize| {
            if best.is_none_or(|best| (child.weight_min, start) < best) {
                best = best.into_iter().chain(child.lightest(start, range)).min();
            }
        };
        for child in inner.children() {
            let end = start + child.sum.count;
            if range.start <= start && end <= range.end {
                if whole.is_none_or(|(other, _)| child.weight_min < other.weight_min) {
                    whole = Some((child, start));
                }
            } else if range.start < end && start < range.end {
                visit(child, start);
            }
            start = end;
        }
        if let Some((child, start)) = whole {
            visit(child, start);
        }
        best
    }
}

impl<L: Layout> Inner<L> {
    pub(super) fn weight_min(&self) -> u64 {
        let weights = self.children().iter().map(|child| child.weight_min);
        L::WEIGHT.and_then(|_| weights.min()).unwrap_or(u64::MAX)
    }
}

impl<L: Layout> Strip<L> {
    /// Returns the least weight. The caller knows that none is below `floor`, so the search can end there.
    pub(super) fn weight_min(&self, floor: u64) -> u64 {
        let mut least = u64::MAX;
        if let Some(weigh) = L::WEIGHT {
            for record in record::each(self.records()) {
                least = least.min(weigh(record));
                if least == floor {
                    break;
                }
            }
        }
        least
    }

    /// Returns the least weight of `count` elements from a spot on.
    #[inline]
    pub(super) fn weight_at(&self, spot: Spot, count: usize) -> u64 {
        let Some(weigh) = L::WEIGHT else {
            return u64::MAX;
        };
        let records = record::each(&self.records()[spot.offset..]).take(count);
        records.map(weigh).min().unwrap_or(u64::MAX)
    }
}

/// Returns the least weight after `added` has replaced `removed`. Calls `search` with a lower bound
/// only if the lightest element has gone.
pub(super) fn min_after(
    before: u64,
    removed: u64,
    added: u64,
    search: impl FnOnce(u64) -> u64,
) -> u64 {
    match removed == before && added > before {
        true => search(before),
        false => before.min(added),
    }
}
