//! Building a tree from its elements in order.

use std::fmt;
use std::sync::Arc;

use super::baled::bale_levels;
use super::inner::{CHILDREN_MAX, Inner};
use super::layout::Layout;
use super::leaf::{self, LEAF_RECORDS_MAX, WIDE_RECORDS_MAX};
use super::node::{Child, Node};
use super::share::Sharer;
use super::strip::Strip;
use super::sum::{ByKey, ByPlace, Sum};
use super::{Tree, record};
use crate::data::Pool;
use crate::spill::Spill;
use crate::work::meter;

/// Builds a [`Tree`] from its elements in order, much faster than inserting them: for snapshots.
///
/// ```
/// use kv::tree::{Builder, Members, OutOfOrder};
///
/// let mut builder = Builder::<Members>::new();
/// builder.push((3, b"three"))?;
/// builder.push((4, b"four"))?;
/// assert_eq!(builder.push((4, b"four")), Err(OutOfOrder));
/// assert_eq!(builder.finish().len(), 2);
/// # Ok::<(), OutOfOrder>(())
/// ```
pub struct Builder<L: Layout> {
    /// The records of the next leaf.
    records: Vec<u8>,
    /// The next leaf instead, if it has one long element.
    long: Option<Strip<L>>,
    sum: Sum,
    /// The offset of the last record.
    last: usize,
    /// Subtrees that have no parent yet, by height. Invariant: there are fewer than [`CHILDREN_MAX`] of each.
    levels: Vec<Vec<Child<L>>>,
    /// The leaves before those of `levels`, once [`Builder::share`] has taken some.
    sharer: Option<Box<Sharer<L>>>,
    /// True once [`Builder::share`] has met a pool that spills.
    spills: bool,
}

/// The elements are not in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the elements are not in order")]
pub struct OutOfOrder;

impl<L: Layout<Order = ByKey>> Builder<L> {
    /// Adds the next element.
    ///
    /// # Errors
    /// If its key is not greater than that of the last one. The builder is as it was.
    pub fn push(&mut self, element: L::Element<'_>) -> Result<(), OutOfOrder> {
        let records = self.long.as_ref().map_or(&self.records[..], Strip::records);
        if let Some((last, _)) = record::split_first(&records[self.last..])
            && L::compare(last, L::key(element)).is_ge()
        {
            return Err(OutOfOrder);
        }
        self.add(element);
        Ok(())
    }
}

impl<L: Layout<Order = ByPlace>> Builder<L> {
    /// Adds the next element.
    pub fn push_back(&mut self, element: L::Element<'_>) {
        self.add(element);
    }
}

impl<L: Layout> Builder<L> {
    /// A builder without elements.
    pub fn new() -> Self {
        Builder {
            records: Vec::with_capacity(LEAF_RECORDS_MAX),
            long: None,
            sum: Sum::default(),
            last: 0,
            levels: Vec::new(),
            sharer: None,
            spills: false,
        }
    }

    /// Shares or bales the finished leaves, so that a copy or a backlog never exists in full. The caller must then end
    /// with [`Builder::finish_shared`].
    pub(crate) fn share(&mut self, pool: &mut Pool) {
        if let Some(spill) = pool.spill.as_ref()
            && L::HAS_BALES
        {
            if !std::mem::replace(&mut self.spills, true) {
                let shared = self
                    .sharer
                    .take()
                    .map(|it| it.finish(&mut Pool::default()).root);
                let unshared = std::mem::take(&mut self.levels).into_iter().rev().flatten();
                for child in shared.into_iter().chain(unshared) {
                    self.add_again(child, spill);
                }
            }
            bale_levels(&mut self.levels, spill);
        }
        if !pool.is_open() {
            return;
        }
        for child in self.levels.iter_mut().rev().flat_map(|it| it.drain(..)) {
            let sharer = self.sharer.get_or_insert_with(|| Box::new(Sharer::new()));
            sharer.push(child, pool);
        }
    }

    /// Returns the tree of all elements, which shares nodes if [`Builder::share`] has begun that.
    pub(crate) fn finish_shared(mut self, pool: &mut Pool) -> Tree<L> {
        let Some(mut sharer) = self.sharer.take() else {
            return self.finish();
        };
        sharer.push(self.finish().root, pool);
        sharer.finish(pool)
    }

    /// The tree of all elements.
    pub fn finish(mut self) -> Tree<L> {
        assert!(self.sharer.is_none(), "shared leaves would be lost");
        if self.sum.count > 0 {
            self.close_leaf();
        }
        let mut height = 0;
        while height < self.levels.len() {
            let mut children = std::mem::take(&mut self.levels[height]);
            height += 1;
            if height == self.levels.len()
                && children.len() == 1
                && !matches!(children[0].node, Node::Baled(_))
            {
                return Tree::of_root(children.remove(0));
            }
            if !children.is_empty() {
                self.add_child(height, Child::of_inner(Inner::new(children)));
            }
        }
        Tree::new()
    }

    /// Adds the leaves of a subtree that was built before the load began to spill. They go to the disk in the order
    /// of their allocation, so their pages become free before the bales need more.
    fn add_again(&mut self, child: Child<L>, spill: &Arc<Spill>) {
        if let Node::Inner(inner) = child.node {
            for child in Arc::unwrap_or_clone(inner).into_children() {
                self.add_again(child, spill);
            }
            return;
        }
        // One node of long elements can exceed the free memory, so each leaf is a step.
        self.add_child(0, child);
        bale_levels(&mut self.levels, spill);
        if spill.figures().memory_bytes > 4 * spill.end_bytes as u64 {
            spill.write_all();
            // Bales that stay in memory can take more of it than their leaves did.
            if !spill.health().state.takes_writes() {
                spill.stop_if_out_of_memory();
            }
        }
    }

    fn add(&mut self, element: L::Element<'_>) {
        let length = record::length::<L>(element);
        let size = record::size(length);
        meter::charge_stored(size);
        if !leaf::takes::<L>(self.sum.count, self.sum.bytes, size) {
            self.close_leaf();
        }
        self.last = self.records.len();
        if size > WIDE_RECORDS_MAX {
            let leaf = meter::free(|| Strip::of_element(element, size));
            (self.sum, self.long) = (leaf.sum(), Some(leaf));
            return;
        }
        self.records.resize(self.last + size, 0);
        let record = record::put::<L>(element, length, &mut self.records[self.last..]);
        self.sum = self.sum.join::<L::Order>(Sum::of_record(record));
    }

    /// Makes a leaf of the records.
    fn close_leaf(&mut self) {
        let leaf =
            (self.long.take()).unwrap_or_else(|| Strip::of_records(&[&self.records], self.sum));
        self.add_child(0, Child::of_leaf(leaf));
        self.records.clear();
        self.sum = Sum::default();
    }

    fn add_child(&mut self, height: usize, child: Child<L>) {
        if height == self.levels.len() {
            self.levels.push(Vec::new());
        }
        let level = &mut self.levels[height];
        level.push(child);
        if level.len() == CHILDREN_MAX {
            let children = std::mem::take(level);
            self.add_child(height + 1, Child::of_inner(Inner::new(children)));
        }
    }
}

impl<L: Layout> From<&Strip<L>> for Tree<L> {
    fn from(strip: &Strip<L>) -> Self {
        if strip.is_long_element() {
            meter::charge_stored(strip.packed_bytes());
            return Tree::of_root(Child::of_leaf(strip.clone()));
        }
        let mut builder = Builder::new();
        record::each(strip.records()).for_each(|record| builder.add(L::read(record)));
        builder.finish()
    }
}

impl<L: Layout> fmt::Debug for Builder<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Builder({} elements in the last leaf)", self.sum.count)
    }
}

impl<L: Layout> Default for Builder<L> {
    fn default() -> Self {
        Builder::new()
    }
}
