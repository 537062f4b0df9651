//! Lookups and insertions of many keys in ascending order.
//!
//! All large sets have one order, so the members of one ascend in any other. A search can then
//! continue where the last one ended, and a leaf is read or written once for all its keys.
//!
//! The order affects only the speed. Results and charges are those of single calls.

use std::sync::Arc;

use super::layout::Layout;
use super::leaf::LEAF_RECORDS_MAX;
use super::node::{Child, Node};
use super::strip::Strip;
use super::sum::{ByKey, Sum};
use super::{Tree, charge_splice, record};
use crate::work::meter;

/// Looks up keys in a tree.
pub(crate) struct Finder<'a, L: Layout> {
    tree: &'a Tree<L>,
    /// `None` before the first lookup.
    walk: Option<Walk<'a, L>>,
}

/// A position in a leaf, which only moves forwards.
struct Walk<'a, L: Layout> {
    leaf: &'a Strip<L>,
    /// The records from the position on.
    rest: &'a [u8],
    /// The mark of the last key. No record before the position has a greater one.
    last: L::Mark,
    /// The first mark of the next leaf, if there is one.
    end: Option<L::Mark>,
}

impl<L: Layout<Order = ByKey>> Finder<'_, L> {
    /// Returns true if the tree has the key. Charges as [`Tree::get`] does.
    #[inline]
    pub(crate) fn contains(&mut self, key: L::Key<'_>) -> bool {
        meter::charge_search(self.tree.len());
        let walk = match &mut self.walk {
            Some(walk) if walk.reaches(key) => walk,
            walk => walk.insert(Walk::to_leaf_of(self.tree, key)),
        };
        let found = walk.seek(key);
        found.inspect(|it| meter::charge_read(it.len())).is_some()
    }
}

impl<L: Layout<Order = ByKey>> Tree<L> {
    pub(crate) fn finder(&self) -> Finder<'_, L> {
        Finder {
            tree: self,
            walk: None,
        }
    }

    /// Inserts the elements of `items` whose keys are absent. Charges as [`Tree::upsert`] does.
    pub(crate) fn insert_absent<T>(
        &mut self,
        mut items: impl Iterator<Item = T>,
        element_of: impl Fn(&T) -> L::Element<'_>,
    ) {
        let mut next = items.next();
        while let Some(item) = next {
            // Only this insertion can divide a leaf.
            let element = element_of(&item);
            let key = L::key(element);
            self.upsert(key, |found| found.is_none().then_some(element));
            next = self.fill_leaf(key, &mut items, &element_of);
        }
    }

    /// Inserts items while they follow `start` in its leaf and fit. Returns the first other item.
    fn fill_leaf<T>(
        &mut self,
        start: L::Key<'_>,
        items: &mut impl Iterator<Item = T>,
        element_of: impl Fn(&T) -> L::Element<'_>,
    ) -> Option<T> {
        let mut walk = Walk::to_leaf_of(self, start);
        // The new leaf consists of `merged` and `kept`.
        let (mut merged, mut kept) = (Vec::new(), walk.leaf.records());
        let (mut sum, mut count) = (walk.leaf.sum(), self.len());
        let other = items.find(|item| {
            let element = element_of(item);
            let (key, length) = (L::key(element), record::length::<L>(element));
            let size = record::size(length);
            if !walk.reaches(key) || sum.bytes + size > LEAF_RECORDS_MAX {
                return true;
            }
            meter::charge_search(count);
            if walk.seek(key).is_none() {
                charge_splice(length);
                meter::charge_read(0);
                merged.reserve(LEAF_RECORDS_MAX - merged.len());
                merged.extend_from_slice(&kept[..kept.len() - walk.rest.len()]);
                kept = walk.rest;
                let offset = merged.len();
                merged.resize(offset + size, 0);
                let record = record::put::<L>(element, length, &mut merged[offset..]);
                sum = sum.join::<ByKey>(Sum::of_record(record));
                count += 1;
            }
            false
        });
        if !merged.is_empty() {
            let leaf = Strip::of_records(&[&merged, kept], sum);
            replace_leaf(&mut self.root, start, leaf);
        }
        other
    }
}

/// Replaces the leaf of `key` by one with more elements.
fn replace_leaf<L: Layout>(subtree: &mut Child<L>, key: L::Key<'_>, leaf: Strip<L>) {
    match &mut subtree.node {
        Node::Leaf(old) => *old = leaf,
        Node::Baled(_) => unreachable!("no set is a backlog"),

        Node::Inner(inner) => {
            let inner = Arc::make_mut(inner);
            inner.change_child(inner.child_of(key), |child| replace_leaf(child, key, leaf));
        }
    }
    subtree.recount();
}

impl<'a, L: Layout> Walk<'a, L> {
    /// Begins at the start of the leaf in which `key` belongs.
    fn to_leaf_of(tree: &'a Tree<L>, key: L::Key<'_>) -> Self {
        let (mut node, mut end) = (&tree.root.node, None);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    leaf.prefetch();
                    return Walk {
                        leaf,
                        rest: leaf.records(),
                        last: L::mark(key),
                        end,
                    };
                }
                Node::Baled(_) => unreachable!("no set is a backlog"),
                Node::Inner(inner) => {
                    let index = inner.child_of(key);
                    end = inner.mark_at(index + 1).or(end);
                    node = &inner.children()[index].node;
                }
            }
        }
    }

    /// Returns true if the marks prove that `key` belongs in the rest of the leaf.
    #[inline]
    fn reaches(&self, key: L::Key<'_>) -> bool {
        let mark = L::mark(key);
        self.last < mark && self.end.is_none_or(|end| mark < end)
    }

    /// Skips the records before `key`. Returns the record of `key`, if there is one.
    #[inline]
    fn seek(&mut self, key: L::Key<'_>) -> Option<&'a [u8]> {
        self.last = L::mark(key);
        loop {
            let (record, behind) = record::split_first(self.rest)?;
            let order = L::compare(record, key);
            if order.is_ge() {
                return order.is_eq().then_some(record);
            }
            self.rest = behind;
        }
    }
}
