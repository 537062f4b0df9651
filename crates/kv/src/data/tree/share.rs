//! Rebuilds a tree from nodes that the [`Pool`] knows.
//!
//! An insertion into a copy shifts its elements against the leaves of the original. So a leaf that
//! the pool does not know is searched for the start of one that it knows, with a rolling hash as in
//! rsync. A change then costs about one leaf and the nodes above it, as it did before the snapshot.

use std::collections::VecDeque;
use std::sync::Arc;

use super::inner::{CHILDREN_MAX, Inner};
use super::layout::Layout;
use super::leaf::{WIDE_RECORDS_MAX, takes};
use super::node::{Child, Node};
use super::strip::Strip;
use super::sum::Sum;
use super::{Tree, record};
use crate::data::Pool;
use crate::data::pool::hash_of_parts;

/// The children of a new inner node. The rest is room for the leaves that changes add to a copy.
const CHILDREN_FILLED: usize = CHILDREN_MAX - CHILDREN_MAX / 8;

/// The bytes of waiting leaves that a search needs: its own leaf, the next, and one more record.
const LOOKAHEAD_BYTES: usize = 3 * WIDE_RECORDS_MAX;

/// The leaves that the search for a known parent needs.
const LOOKAHEAD_LEAVES: usize = 2 * CHILDREN_MAX;

/// The unknown leaves after a known one that are all searched. Otherwise only the first, second,
/// fourth and so on are, because most trees are no copies.
const SEARCHED_AFTER_HIT: usize = 64;

/// A subtree, and a hash of its elements and its shape.
type Hashed<L> = (u64, Child<L>);

/// Takes the leaves of a tree in order, and builds a tree that shares what it can.
pub(super) struct Sharer<L: Layout> {
    waiting: VecDeque<Strip<L>>,
    waiting_bytes: usize,
    /// The parents of the earlier leaves, and the leaves that have none yet.
    parents: Vec<Hashed<L>>,
    leaves: Vec<Hashed<L>>,
    /// The number of leaves since the last known one.
    miss_count: usize,
    has_hit: bool,
}

impl<L: Layout> Sharer<L> {
    pub(super) fn new() -> Self {
        Sharer {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            parents: Vec::new(),
            leaves: Vec::new(),
            miss_count: 0,
            has_hit: false,
        }
    }

    /// Adds the leaves of the next subtree.
    pub(super) fn push(&mut self, child: Child<L>, pool: &mut Pool) {
        match child.node {
            Node::Leaf(leaf) => {
                self.waiting_bytes += leaf.packed_bytes();
                self.waiting.push_back(leaf);
                self.share_leaves(LOOKAHEAD_BYTES, pool);
            }
            Node::Baled(_) => unreachable!("an open pool makes no bales"),
            Node::Inner(inner) => {
                let children = Arc::unwrap_or_clone(inner).into_children();
                children.for_each(|child| self.push(child, pool));
            }
        }
    }

    pub(super) fn finish(mut self, pool: &mut Pool) -> Tree<L> {
        self.share_leaves(0, pool);
        let mut level = self.leaves;
        while level.len() > 1 {
            share_parents(&mut level, 0, &mut self.parents, pool);
            level = std::mem::take(&mut self.parents);
        }
        level.pop().map_or_else(Tree::new, |it| Tree::of_root(it.1))
    }

    /// Shares leaves until at most `bytes_left` are waiting.
    fn share_leaves(&mut self, bytes_left: usize, pool: &mut Pool) {
        while self.waiting_bytes > bytes_left {
            let mut leaf = self.take_full_leaf();
            if pool.has_bytes(leaf.hash()) {
                (self.miss_count, self.has_hit) = (0, true);
            } else if self.count_miss()
                && let Some(index) = self.start_of_known(&leaf, pool)
            {
                self.waiting.push_front(leaf.split_off(leaf.spot(index)));
            }
            self.waiting_bytes -= leaf.packed_bytes();
            leaf.share_leaf(pool);
            self.leaves.push((leaf.hash(), Child::of_leaf(leaf)));
        }
        share_parents(&mut self.leaves, LOOKAHEAD_LEAVES, &mut self.parents, pool);
    }

    /// Takes as many waiting records as fit into a leaf, and at least one.
    fn take_full_leaf(&mut self) -> Strip<L> {
        let mut leaf = self.waiting.pop_front().expect("bytes are waiting");
        while let Some(next) = self.waiting.front_mut() {
            let (mut count, mut bytes) = (leaf.len(), leaf.packed_bytes());
            let fitting = record::each(next.records()).take_while(|record| {
                let size = record::size(record.len());
                let fits = takes::<L>(count, bytes, size);
                (count, bytes) = (count + 1, bytes + size);
                fits
            });
            let count = fitting.count();
            if count == 0 {
                break;
            }
            let rest = next.split_off(next.spot(count));
            leaf.append(&std::mem::replace(next, rest));
            if next.is_empty() {
                self.waiting.pop_front();
            }
        }
        leaf
    }

    /// Counts an unknown leaf. Returns true if it must be searched.
    fn count_miss(&mut self) -> bool {
        self.miss_count += 1;
        let is_sampled = self.miss_count.is_power_of_two() && !self.waiting.is_empty();
        is_sampled || (self.has_hit && self.miss_count < SEARCHED_AFTER_HIT)
    }

    /// Returns the index in `leaf` of the first record at which a known full leaf begins.
    fn start_of_known(&self, leaf: &Strip<L>, pool: &Pool) -> Option<usize> {
        let following = self.waiting.iter().map(Strip::records);
        let mut following = following.flat_map(record::each).peekable();
        let mut window = leaf.sum();
        let dropped = record::each(leaf.records()).take(window.count - 1);
        for (index, first) in (1..).zip(dropped) {
            window = window.without_start::<L::Order>(Sum::of_record(first));
            while let Some(record) = following
                .next_if(|it| takes::<L>(window.count, window.bytes, record::size(it.len())))
            {
                window = window.join::<L::Order>(Sum::of_record(record));
            }
            if pool.has_bytes(window.hash) {
                return Some(index);
            }
        }
        None
    }
}

/// Moves subtrees of one height under parents until at most `count_left` remain. Uses known parents where it can.
fn share_parents<L: Layout>(
    subtrees: &mut Vec<Hashed<L>>,
    count_left: usize,
    parents: &mut Vec<Hashed<L>>,
    pool: &mut Pool,
) {
    let hash_of = |children: &[Hashed<L>]| hash_of_parts(children.iter().map(|it| it.0));
    let mut level = &subtrees[..];
    while level.len() > count_left {
        let starts_known = |start: &usize| {
            let end = level.len().min(start + CHILDREN_FILLED);
            pool.has(hash_of(&level[*start..end]))
        };
        let count = match level.len() {
            count @ ..=CHILDREN_MAX => count,
            _ => match (0..=CHILDREN_MAX).find(starts_known) {
                None | Some(0) => CHILDREN_FILLED,
                Some(start) => start,
            },
        };
        let (children, rest) = level.split_at(count);
        level = rest;
        let hash = hash_of(children);
        let mut inner = Arc::new(Inner::new(children.iter().map(|it| it.1.clone()).collect()));
        pool.share(hash, &mut inner, |known, new| {
            let (known, new) = (known.children(), new.children());
            known.len() == new.len() && known.iter().zip(new).all(|(a, b)| is_same(a, b))
        });
        parents.push((hash, Child::of_shared(inner)));
    }
    let moved_count = subtrees.len() - level.len();
    subtrees.drain(..moved_count);
}

fn is_same<L: Layout>(left: &Child<L>, right: &Child<L>) -> bool {
    match (&left.node, &right.node) {
        (Node::Leaf(left), Node::Leaf(right)) => std::ptr::eq(left.records(), right.records()),
        (Node::Inner(left), Node::Inner(right)) => Arc::ptr_eq(left, right),
        _ => false,
    }
}

impl<L: Layout> Tree<L> {
    /// See [`DataType::share`](crate::data::DataType::share).
    pub(crate) fn share(&mut self, pool: &mut Pool) {
        match &mut self.root.node {
            Node::Leaf(strip) => {
                strip.share(pool);
                self.root = Child::of_leaf(std::mem::take(strip));
            }
            // A root with another owner is in the pool already.
            Node::Inner(inner) if !pool.is_open() || Arc::strong_count(inner) > 1 => {}
            Node::Inner(_) | Node::Baled(_) => {
                let mut sharer = Sharer::new();
                sharer.push(std::mem::take(self).root, pool);
                *self = sharer.finish(pool);
            }
        }
    }
}
