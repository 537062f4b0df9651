//! Compares a tree with an earlier clone of it, in small steps.
//!
//! A node that both trees share is skipped unread. So a comparison costs about as much as the changes did.
//! Each step takes the same two trees, and reads at most one leaf of each.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::layout::{Items, Layout};
use super::node::{Child, Node};

use super::sum::ByKey;
use super::{Tree, record};
use crate::spill::Fetch;

/// The bytes that a step reports while it waits for a bale. They use up any caller's work.
const WAITING_BYTES: usize = usize::MAX / 2;

/// A comparison of two trees that are ordered by key.
#[derive(Debug, Default)]
pub(crate) struct KeyDiff {
    /// The number of elements that are done, in each tree.
    old: usize,
    new: usize,
    fetch: Fetch,
}

impl KeyDiff {
    /// Before the first step, leaves out the first `count` elements of the old tree.
    pub(crate) fn skip_old(&mut self, count: impl FnOnce() -> usize) {
        if (self.old, self.new) == (0, 0) {
            self.old = count();
        }
    }

    /// Passes the old and the new element of some keys that differ to `visit`. Returns the bytes that it has
    /// read, or `None` at the end.
    pub(crate) fn step<'a, L: Layout<Order = ByKey>>(
        &mut self,
        old: &'a Tree<L>,
        new: &'a Tree<L>,
        mut visit: impl FnMut(Option<L::Element<'a>>, Option<L::Element<'a>>),
    ) -> Option<usize> {
        let (old, new) = (Rest::of(old, self.old), Rest::of(new, self.new));
        if let count @ 1.. = old.shared_count(&new) {
            (self.old, self.new) = (self.old + count, self.new + count);
            return Some(0);
        }
        if !are_read(
            [(old.tree, self.old), (new.tree, self.new)],
            &mut self.fetch,
        ) {
            return Some(WAITING_BYTES);
        }
        let (mut olds, mut news) = (old.records(), new.records());
        let (old_bytes, new_bytes) = (olds.len(), news.len());
        loop {
            let (before, after) = (record::split_first(olds), record::split_first(news));
            let is_same = before.map(|it| it.0) == after.map(|it| it.0);
            let order = match (before, after) {
                (Some(_), Some(_)) if is_same => Ordering::Equal,
                (Some((before, _)), Some((after, _))) => L::compare(before, L::key(L::read(after))),
                (Some(_), None) if new_bytes == 0 => Ordering::Less,
                (None, Some(_)) if old_bytes == 0 => Ordering::Greater,
                // The next leaf may be a shared one.
                _ => break,
            };
            let before = before.filter(|_| order.is_le());
            let after = after.filter(|_| order.is_ge());
            if !is_same {
                visit(
                    before.map(|it| L::read(it.0)),
                    after.map(|it| L::read(it.0)),
                );
            }
            if let Some((_, rest)) = before {
                (olds, self.old) = (rest, self.old + 1);
            }
            if let Some((_, rest)) = after {
                (news, self.new) = (rest, self.new + 1);
            }
        }
        Some(old_bytes - olds.len() + new_bytes - news.len()).filter(|bytes| *bytes > 0)
    }
}

/// A change of a list. Its index counts in the list that the earlier splices have made.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Splice<'a> {
    Remove { index: usize, count: usize },
    Insert { index: usize, element: &'a [u8] },
    Replace { index: usize, element: &'a [u8] },
}

/// A comparison of two lists.
///
/// An insertion or a removal shifts all later indexes. So after a difference, it first searches both lists
/// for the next leaf that they share. Only the *gap* before that leaf is compared by element.
#[derive(Debug, Default)]
pub(crate) struct PlaceDiff {
    /// The number of elements that are done, in each tree.
    old: usize,
    new: usize,
    stage: Stage,
    fetch: Fetch,
}

/// Each pair has the old tree first.
#[derive(Debug, Default)]
enum Stage {
    /// Both trees are at the start of a leaf.
    #[default]
    Aligned,
    Search {
        /// The first index of the next leaf to look at.
        next: [usize; 2],
        /// The first index of each leaf so far, by its address.
        seen: [BTreeMap<usize, usize>; 2],
    },
    Gap {
        ends: [usize; 2],
    },
}

impl PlaceDiff {
    /// Passes some splices to `visit`. No splice makes the list shorter than both trees. Returns the bytes that
    /// it has read, or `None` at the end.
    pub(crate) fn step<'a>(
        &mut self,
        old: &'a Tree<Items>,
        new: &'a Tree<Items>,
        visit: impl FnMut(Splice<'a>),
    ) -> Option<usize> {
        let (next, ends) = ([self.old, self.new], [old.len(), new.len()]);
        match &mut self.stage {
            Stage::Aligned if next == ends => return None,
            Stage::Aligned if next[0] == ends[0] || next[1] == ends[1] => {
                self.stage = Stage::Gap { ends };
            }
            Stage::Aligned => {
                match Rest::of(old, self.old).shared_count(&Rest::of(new, self.new)) {
                    0 => {
                        let seen = Default::default();
                        self.stage = Stage::Search { next, seen };
                    }
                    count => (self.old, self.new) = (self.old + count, self.new + count),
                }
            }
            Stage::Search { next, seen } => {
                if let Some(ends) = search([old, new], next, seen) {
                    self.stage = Stage::Gap { ends };
                }
            }
            &mut Stage::Gap { ends } => return Some(self.close_gap(old, new, ends, visit)),
        }
        Some(0)
    }

    /// Removes or inserts at the first difference until both parts of the gap are equally long, and then
    /// replaces. That is the least work for pushes, pops, one insertion, and any number of replacements.
    fn close_gap<'a>(
        &mut self,
        old: &'a Tree<Items>,
        new: &'a Tree<Items>,
        ends: [usize; 2],
        mut visit: impl FnMut(Splice<'a>),
    ) -> usize {
        if !are_read([(old, self.old), (new, self.new)], &mut self.fetch) {
            return WAITING_BYTES;
        }
        let mut olds = record::each(Rest::of(old, self.old).records()).peekable();
        let mut news = record::each(Rest::of(new, self.new).records());
        let mut bytes = 0;
        while self.new < ends[1] {
            let (index, old_count, new_count) = (self.new, ends[0] - self.old, ends[1] - self.new);
            let before = olds.peek().copied().filter(|_| old_count > 0);
            let Some(element) = news.next().filter(|_| before.is_some() || old_count == 0) else {
                return bytes;
            };
            bytes += element.len();
            match old_count.cmp(&new_count) {
                _ if before == Some(element) => {}
                Ordering::Greater => {
                    let count = old_count - new_count;
                    visit(Splice::Remove { index, count });
                    self.old += count;
                    return bytes;
                }
                Ordering::Less => {
                    visit(Splice::Insert { index, element });
                    self.new += 1;
                    continue;
                }
                Ordering::Equal => visit(Splice::Replace { index, element }),
            }
            olds.next();
            (self.old, self.new) = (self.old + 1, self.new + 1);
        }
        if let count @ 1.. = ends[0] - self.old {
            let index = self.new;
            visit(Splice::Remove { index, count });
        }
        (self.old, self.stage) = (ends[0], Stage::Aligned);
        bytes
    }
}

/// Looks at one more leaf of each tree. Returns the ends of the gap, once they are known.
fn search(
    trees: [&Tree<Items>; 2],
    next: &mut [usize; 2],
    seen: &mut [BTreeMap<usize, usize>; 2],
) -> Option<[usize; 2]> {
    for (own, other) in [(0, 1), (1, 0)] {
        if let Some(leaf) = Rest::of(trees[own], next[own]).leaf {
            if let Some(index) = seen[other].get(&address(&leaf.node)) {
                next[other] = *index;
                return Some(*next);
            }
            seen[own].entry(address(&leaf.node)).or_insert(next[own]);
            next[own] += leaf.sum.count;
        }
    }
    Some(*next).filter(|next| *next == trees.map(Tree::len))
}

/// A tree from some index on.
struct Rest<'a, L: Layout> {
    /// Each subtree that begins at the index, with its later siblings. The highest is first.
    runs: SmallVec<&'a [Child<L>], 8>,
    /// The leaf or the bale of the index. `None` at the end of the tree.
    leaf: Option<&'a Child<L>>,
    tree: &'a Tree<L>,
    start: usize,
}

impl<'a, L: Layout> Rest<'a, L> {
    fn of(tree: &'a Tree<L>, start: usize) -> Self {
        let (mut runs, mut leaf, mut index) = (SmallVec::new(), None, start);
        let mut siblings = std::slice::from_ref(&tree.root);
        while let [child, later @ ..] = siblings {
            if index >= child.sum.count {
                (index, siblings) = (index - child.sum.count, later);
                continue;
            }
            if index == 0 {
                runs.push(siblings);
            }
            match &child.node {
                Node::Inner(inner) => siblings = inner.children(),
                Node::Leaf(_) | Node::Baled(_) => {
                    leaf = Some(child);
                    break;
                }
            }
        }
        Rest {
            runs,
            leaf,
            tree,
            start,
        }
    }

    /// Counts the elements of some shared subtrees with which both begin.
    fn shared_count(&self, other: &Self) -> usize {
        let heights = self.runs.iter().rev().zip(other.runs.iter().rev());
        let counts = heights.map(|(own, other)| {
            let pairs = own.iter().zip(other.iter());
            let shared =
                pairs.take_while(|(own, other)| address(&own.node) == address(&other.node));
            shared.map(|(child, _)| child.sum.count).sum::<usize>()
        });
        counts.max().unwrap_or(0)
    }

    /// Returns the records up to the end of the leaf.
    fn records(&self) -> &'a [u8] {
        match self.leaf.map(|_| self.tree.leaf_at(self.start)) {
            Some((leaf, index)) => &leaf.records()[leaf.spot(index).offset..],
            None => &[],
        }
    }
}

fn address<L: Layout>(node: &Node<L>) -> usize {
    match node {
        Node::Leaf(leaf) => leaf.address(),
        Node::Inner(inner) => Arc::as_ptr(inner).addr(),
        Node::Baled(baled) => Arc::as_ptr(baled).addr(),
    }
}

/// Requests the bales at an index of each tree. Returns true if they can be opened without the disk.
fn are_read<L: Layout>(places: [(&Tree<L>, usize); 2], held: &mut Fetch) -> bool {
    let mut fetch = Fetch::default();
    for (tree, index) in places {
        if let Some(backlog) = tree.backlog() {
            backlog.fetch_next(index..index + 1, false, &mut fetch);
        }
    }
    *held = fetch;
    held.is_ready()
}
