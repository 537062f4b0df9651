//! The nodes of a tree, and how a change goes through them.

use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use super::baled::Baled;
use super::inner::{CHILDREN_MAX, Inner};
use super::layout::Layout;
use super::leaf::{self, LEAF_BYTES_MAX, LEAF_RECORDS_MAX};
use super::record;
use super::strip::{Spot, Strip};
use super::sum::{Change, Order, Sum};
use super::weight::min_after;
use crate::data::defrag::{Defrag, Mover};

/// A tree with this many levels of inner nodes allocates a whole leaf when it grows at an end. In a
/// smaller tree that room would be much of its memory.
const RESERVING_HEIGHT_MIN: usize = 2;

/// The two reference counts of a shared node.
const COUNTS_BYTES: usize = 16;

/// A subtree and its summary.
pub(super) struct Child<L: Layout> {
    pub(super) node: Node<L>,
    pub(super) sum: Sum,
    /// The bytes allocated by all nodes of the subtree.
    pub(super) heap_bytes: usize,
    /// The least [`Layout::WEIGHT`] in the subtree, or `u64::MAX` if it has none.
    pub(super) weight_min: u64,
}

pub(super) enum Node<L: Layout> {
    /// Some elements. Invariant: a leaf [holds](leaf::holds) them; none only in an empty tree.
    Leaf(Strip<L>),
    Inner(Arc<Inner<L>>),
    /// A leaf or a parent of leaves, compressed. It has the height of that node.
    Baled(Arc<Baled<L>>),
}

/// The path from the root to a position in a leaf.
#[derive(Clone, Default, Debug)]
pub(super) struct Path {
    /// The index of the child to take in each inner node, from the root on.
    pub(super) children: SmallVec<u8, 8>,
    /// The place in the leaf.
    pub(super) spot: Spot,
    /// An end of the whole tree at which the place is.
    pub(super) end: Option<End>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    Front,
    Back,
}

impl<L: Layout> Child<L> {
    /// An empty tree.
    pub(super) fn empty() -> Self {
        Child::of_leaf(Strip::new())
    }

    pub(super) fn of_leaf(strip: Strip<L>) -> Self {
        Child {
            sum: strip.sum(),
            heap_bytes: strip.heap_bytes(),
            weight_min: strip.weight_min(0),
            node: Node::Leaf(strip),
        }
    }

    pub(super) fn of_inner(inner: Inner<L>) -> Self {
        Child::of_shared(Arc::new(inner))
    }

    pub(super) fn of_shared(inner: Arc<Inner<L>>) -> Self {
        let mut child = Child {
            sum: Sum::default(),
            heap_bytes: 0,
            weight_min: u64::MAX,
            node: Node::Inner(inner),
        };
        child.recount();
        child
    }

    /// Makes a subtree of a new node, after merging its small children.
    pub(super) fn of_tidied(mut inner: Inner<L>) -> Self {
        tidy(&mut inner, 0..CHILDREN_MAX);
        Child::of_inner(inner)
    }

    /// Replaces `removed_count` elements (0 or 1) at `path` with `element`. Returns the change in
    /// the sums, and any new subtrees that follow this one. The parent splits an oversized leaf.
    pub(super) fn splice(
        &mut self,
        path: &Path,
        level: usize,
        removed_count: usize,
        element: Option<L::Element<'_>>,
    ) -> (Change, Vec<Child<L>>) {
        self.loosen();
        let inner = match &mut self.node {
            Node::Leaf(strip) => {
                let removed = strip.weight_at(path.spot, removed_count);
                let (change, behind) = splice_leaf(strip, path, removed_count, element);
                if L::WEIGHT.is_some() {
                    self.weight_min = match behind.is_empty() {
                        true => {
                            let added = strip.weight_at(path.spot, change.added.count);
                            min_after(self.weight_min, removed, added, |floor| {
                                strip.weight_min(floor)
                            })
                        }
                        false => strip.weight_min(0),
                    };
                }
                self.sum = strip.sum();
                self.heap_bytes = strip.heap_bytes();
                return (change, behind);
            }
            Node::Inner(inner) => Arc::make_mut(inner),
            Node::Baled(_) => unreachable!("the node is loose"),
        };
        let index = usize::from(path.children[level]);
        let before = &inner.children()[index];
        let (count, heap_bytes, width) = (before.sum.count, before.heap_bytes, before.width());
        let weight = before.weight_min;
        let (change, mut behind) = inner.change_child(index, |child| {
            child.splice(path, level + 1, removed_count, element)
        });
        let change = widen::<L>(change, self.sum, inner.children(), index, count);
        self.sum = change.apply::<L::Order>(self.sum);
        self.heap_bytes = self.heap_bytes + inner.children()[index].heap_bytes - heap_bytes;
        let (mut place, child) = (index + 1, &inner.children()[index]);
        if L::WEIGHT.is_some() {
            self.weight_min = min_after(self.weight_min, weight, child.weight_min, |_| {
                inner.weight_min()
            });
        }
        if child.is_overfull() {
            (place, behind) = spread(inner, index);
        } else if behind.is_empty() {
            if child.width() < width && tidy(inner, index..place) {
                self.recount();
            }
            return (change, Vec::new());
        }
        let behind = inner.insert(place, behind, path.end);
        tidy(inner, 0..CHILDREN_MAX);
        self.recount();
        (change, Vec::from_iter(behind.map(Child::of_tidied)))
    }

    /// Adds a leaf at an end of a subtree that is not empty. Returns a new subtree that follows this one, if any.
    pub(super) fn push_leaf(&mut self, end: End, leaf: Child<L>) -> Option<Child<L>> {
        self.loosen();
        let inner = match (&mut self.node, end) {
            (Node::Leaf(_), End::Front) => return Some(std::mem::replace(self, leaf)),
            (Node::Leaf(_), End::Back) => return Some(leaf),
            (Node::Inner(inner), _) => Arc::make_mut(inner),
            (Node::Baled(_), _) => unreachable!("the node is loose"),
        };
        let index = match end {
            End::Front => 0,
            End::Back => inner.children().len() - 1,
        };
        let behind = inner.change_child(index, |child| child.push_leaf(end, leaf));
        let behind = inner.insert(index + 1, Vec::from_iter(behind), Some(end));
        self.recount();
        behind.map(Child::of_tidied)
    }

    /// Removes a range of elements, not all. Subtrees that are removed whole go to `removed`.
    pub(super) fn remove_range(&mut self, range: Range<usize>, removed: &mut Vec<Node<L>>) {
        self.loosen();
        match &mut self.node {
            Node::Baled(_) => unreachable!("the node is loose"),
            Node::Leaf(strip) => strip.remove_range(range),
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let (mut start, mut index, mut last_changed) = (0, 0, 0);
                while index < inner.children().len() && start < range.end {
                    let count = inner.children()[index].sum.count;
                    let from = range.start.saturating_sub(start).min(count);
                    let to = (range.end - start).min(count);
                    start += count;
                    if from < to {
                        last_changed = index;
                    }
                    if from == 0 && to == count {
                        removed.push(inner.remove(index).node);
                        continue;
                    }
                    if from < to {
                        inner.change_child(index, |child| child.remove_range(from..to, removed));
                    }
                    index += 1;
                }
                tidy(inner, last_changed.saturating_sub(1)..last_changed + 1);
            }
        }
        self.recount();
    }

    /// Gives back the room that the first and the last leaf have reserved.
    pub(super) fn shrink_ends(&mut self) {
        match &mut self.node {
            Node::Leaf(strip) => strip.shrink(),
            Node::Baled(_) => {}
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                for index in [0, inner.children().len() - 1] {
                    inner.change_child(index, Child::shrink_ends);
                }
            }
        }
        self.recount();
    }

    /// The first record of the subtree.
    pub(super) fn first_record(&self) -> &[u8] {
        let mut node = &self.node;
        loop {
            match node {
                Node::Inner(inner) => node = &inner.children()[0].node,
                Node::Baled(_) => unreachable!("the marks of a backlog are whole keys"),
                Node::Leaf(strip) => {
                    let first = record::split_first(strip.records());
                    return first.expect("no subtree is empty").0;
                }
            }
        }
    }

    /// The mark of the first element.
    pub(super) fn mark(&self) -> L::Mark {
        match &self.node {
            Node::Leaf(strip) => {
                let first = strip.element_at(Spot::default());
                first.map_or_else(L::Mark::default, |first| L::mark(L::key(first)))
            }
            Node::Inner(inner) => inner.mark(),
            Node::Baled(baled) => baled.mark,
        }
    }

    /// Returns true if the subtree is a leaf with too much in it.
    pub(super) fn is_overfull(&self) -> bool {
        match &self.node {
            Node::Leaf(strip) => !leaf::holds::<L>(strip.len(), strip.packed_bytes()),
            Node::Inner(_) | Node::Baled(_) => false,
        }
    }

    /// Recomputes the subtree's summary from its root node.
    pub(super) fn recount(&mut self) {
        match &self.node {
            Node::Leaf(strip) => {
                self.sum = strip.sum();
                self.heap_bytes = strip.heap_bytes();
                self.weight_min = strip.weight_min(0);
            }
            Node::Baled(_) => {}
            Node::Inner(inner) => {
                self.weight_min = inner.weight_min();
                self.sum = Sum::default();
                self.heap_bytes =
                    COUNTS_BYTES + size_of::<Inner<L>>() + size_of_val(inner.children());
                for child in inner.children() {
                    self.sum = self.sum.join::<L::Order>(child.sum);
                    self.heap_bytes += child.heap_bytes;
                }
            }
        }
    }

    /// Returns the fill of the subtree's root node: the bytes of a leaf, or the number of children.
    fn width(&self) -> usize {
        match &self.node {
            Node::Leaf(_) => self.sum.bytes,
            Node::Inner(inner) => inner.children().len(),
            // A bale is full at either height, so it merges with nothing.
            Node::Baled(_) => LEAF_RECORDS_MAX,
        }
    }

    /// Returns true if the root nodes of two neighbouring subtrees fit into one, with some room to spare, so
    /// that merging and splitting do not alternate.
    fn fits_with(&self, next: &Child<L>) -> bool {
        let width_max = match self.node {
            Node::Leaf(_) => LEAF_RECORDS_MAX,
            Node::Inner(_) | Node::Baled(_) => CHILDREN_MAX,
        };
        self.width() + next.width() <= width_max / 4 * 3
    }

    /// Takes the elements of the subtree that follows into this one.
    fn merge(&mut self, next: Child<L>) {
        match (&mut self.node, next.node) {
            (Node::Leaf(strip), Node::Leaf(next)) => strip.append(&next),
            (Node::Inner(inner), Node::Inner(next)) => {
                let inner = Arc::make_mut(inner);
                let seam = inner.children().len();
                inner.append(Arc::unwrap_or_clone(next));
                tidy(inner, seam..seam);
            }
            _ => unreachable!("neighbours have the same height"),
        }
        self.recount();
    }
}

impl<L: Layout> Clone for Child<L> {
    fn clone(&self) -> Self {
        Child {
            node: self.node.clone(),
            sum: self.sum,
            heap_bytes: self.heap_bytes,
            weight_min: self.weight_min,
        }
    }
}

impl<L: Layout> Clone for Node<L> {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(strip) => Node::Leaf(strip.clone()),
            Node::Inner(inner) => Node::Inner(Arc::clone(inner)),
            Node::Baled(baled) => Node::Baled(Arc::clone(baled)),
        }
    }
}

/// Changes a leaf, which may become oversized. Returns the change in the sums, and any new leaves
/// that follow it.
fn splice_leaf<L: Layout>(
    strip: &mut Strip<L>,
    path: &Path,
    removed_count: usize,
    element: Option<L::Element<'_>>,
) -> (Change, Vec<Child<L>>) {
    let Some(new) = element else {
        return (strip.splice(path.spot, removed_count, None), Vec::new());
    };
    let size = record::size(record::length::<L>(new));
    let (count, used) = (strip.len(), strip.packed_bytes());
    // At an end of the tree a leaf stays as it is, full, and the next one begins with the new element. An element
    // that is larger than a leaf gets one for itself.
    let apart = used + size > LEAF_RECORDS_MAX
        && count > removed_count
        && match (path.end, removed_count) {
            (Some(_), 0) => !leaf::takes::<L>(count, used, size),
            _ => {
                let removed = strip.element_at(path.spot).filter(|_| removed_count > 0);
                let removed = removed.map_or(0, |it| record::size(record::length::<L>(it)));
                (path.end.is_some() || size.max(used) > LEAF_RECORDS_MAX)
                    && !leaf::may_be_wide::<L>(count + 1 - removed_count, used + size - removed)
            }
        };
    if !apart {
        return (strip.splice(path.spot, removed_count, element), Vec::new());
    }
    let mut change = strip.removal(path.spot, removed_count, 1);
    let behind = match (count == 1 && used > LEAF_RECORDS_MAX, path.spot.index) {
        // The leaf holds one huge element, which must not be copied.
        (true, 0) => std::mem::take(strip),
        (true, _) => Strip::default(),
        _ => {
            let mut behind = strip.split_off(path.spot);
            behind.remove_range(0..removed_count);
            strip.shrink();
            behind.shrink();
            behind
        }
    };
    let is_at_end = match path.end {
        Some(End::Front) => strip.is_empty(),
        Some(End::Back) => behind.is_empty(),
        None => false,
    };
    let new = match is_at_end && path.children.len() >= RESERVING_HEIGHT_MIN {
        // Further elements of this size fill that room, so the full leaf needs no copy to shrink.
        true => Strip::of_element(new, leaf::full_bytes::<L>(size)),
        false => Strip::of_element(new, size),
    };
    change.added = new.sum();
    let leaves = [std::mem::take(strip), new, behind];
    let mut leaves = leaves.into_iter().filter(|leaf| !leaf.is_empty());
    *strip = leaves.next().expect("the new element is in one");
    (change, leaves.map(Child::of_leaf).collect())
}

/// The change of child `index`, which had `count` elements before, as the parent sees it, whose sum was `total`.
fn widen<L: Layout>(
    change: Change,
    total: Sum,
    children: &[Child<L>],
    index: usize,
    count: usize,
) -> Change {
    if L::Order::BASE == 1 {
        return change;
    }
    let count_of =
        |children: &[Child<L>]| -> usize { children.iter().map(|child| child.sum.count).sum() };
    let before = if index < children.len() / 2 {
        count_of(&children[..index])
    } else {
        total.count - count - count_of(&children[index + 1..])
    };
    let before = before + change.before.count;
    let (removed, added) = (change.removed, change.added);
    let widened = Change::new::<L::Order>(total, before, removed, added.count, || {
        let sums = children[..index].iter().map(|child| child.sum);
        let sum = sums.fold(Sum::default(), Sum::join::<L::Order>);
        sum.join::<L::Order>(change.before).hash
    });
    Change { added, ..widened }
}

/// Divides an overfull leaf: its elements and those of a neighbour make two leaves, or three if they would be nearly
/// full. Returns new children, and the place where they belong.
fn spread<L: Layout>(inner: &mut Inner<L>, index: usize) -> (usize, Vec<Child<L>>) {
    let children = inner.children();
    let neighbours = [index.wrapping_sub(1), index + 1].into_iter();
    let neighbours = neighbours.filter(|neighbour| {
        let neighbour = children.get(*neighbour);
        neighbour.is_some_and(|it| it.heap_bytes <= LEAF_BYTES_MAX && it.baled_bytes() == 0)
    });
    let neighbour = neighbours.min_by_key(|neighbour| children[*neighbour].heap_bytes);
    let (first, last) = match neighbour {
        Some(neighbour) => (neighbour.min(index), neighbour.max(index)),
        None => (index, index),
    };
    let leaves = children[first..=last]
        .iter()
        .map(|child| match &child.node {
            Node::Leaf(strip) => strip,
            _ => unreachable!("neighbours have the same height"),
        });
    let mut leaves = leaf::divide(leaves).into_iter().map(Child::of_leaf);
    for index in first..=last {
        let leaf = leaves.next().expect("they do not fit into one");
        inner.change_child(index, |child| *child = leaf);
    }
    (last + 1, leaves.collect())
}

/// Removes the empty children in a range, and merges the others with their neighbours where they
/// fit. This keeps nodes more than a third full on average. Returns true if a child is gone.
fn tidy<L: Layout>(inner: &mut Inner<L>, range: Range<usize>) -> bool {
    let count = inner.children().len();
    for index in (range.start.saturating_sub(1)..range.end.min(count)).rev() {
        if inner.children()[index].sum.count == 0 {
            inner.remove(index);
            continue;
        }
        while let Some([first, second]) = inner.children()[index..].first_chunk()
            && first.fits_with(second)
        {
            let second = inner.remove(index + 1);
            inner.change_child(index, |first| first.merge(second));
        }
    }
    inner.children().len() < count
}

impl<L: Layout> Defrag for Child<L> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.node {
            Node::Leaf(leaf) => leaf.defrag(mover),
            Node::Inner(inner) => inner.defrag(mover),
            Node::Baled(_) => {}
        }
    }
}
