//! The containers for the elements of lists, hashes, sets, sorted sets and streams.
//!
//! There are two structures with the same elements. A [`Strip`] is a small collection, packed into one
//! allocation. A [`Tree`] is a large one: a B+ tree whose leaves are strips. A type begins with a strip, turns it
//! into a tree at Redis's threshold, and never back, because OBJECT ENCODING and the order of replies show it.
//!
//! # Layouts
//! A [`Layout`] defines the encoding and the order of elements:
//!
//! | layout | element | order | for |
//! |---|---|---|---|
//! | [`Items`] | `&[u8]` | by place | lists; small sets |
//! | [`Pairs`] | `(&[u8], &[u8])` | by place | small hashes |
//! | [`Members`] | `(hash, member)` | by key | large sets |
//! | [`Fields`] | `((hash, field), value)` | by key | large hashes |
//! | [`MemberScores`] | `((hash, member), score)` | by key | large sorted sets: ZSCORE, ZSCAN |
//! | [`Scores`] | `(score, member)` | by key | sorted sets: ZRANGE, ZRANK |
//! | [`Ids`] | `(id, &[u8])` | by key | streams, pending entries |
//!
//! # By place
//! ```
//! use kv::tree::{Items, Tree};
//!
//! let mut list: Tree<Items> = Tree::new();
//! list.push_back(b"b");
//! list.push_back(b"d");
//! list.push_front(b"a");
//! list.insert_at(2, b"c");
//! list.replace_at(3, b"D");
//! assert!(list.range(1..4).eq([b"b", b"c", b"D"]));
//! assert!(list.iter().rev().eq([b"D", b"c", b"b", b"a"]));
//!
//! let first = list.at(0).map(<[u8]>::to_vec);
//! list.remove_at(0);
//! assert_eq!(first, Some(b"a".to_vec()));
//! ```
//!
//! # By key
//! Ranks connect keys with places: [`Tree::rank`] finds the one, and everything that works by place takes it.
//! A range of scores, of ids or of hashes is a range of ranks.
//!
//! ```
//! use kv::tree::{Scores, Tree};
//!
//! let mut scores: Tree<Scores> = Tree::new();
//! assert!(scores.insert((3.0, b"c")));
//! assert!(scores.insert((1.0, b"a")));
//! assert!(scores.insert((2.0, b"b")));
//! assert!(!scores.insert((2.0, b"b")), "it was there");
//! assert_eq!(scores.rank((2.0, b"b")), Ok(1));
//!
//! // ZRANGEBYSCORE 2 +inf: no member is less than the empty one.
//! let from = scores.rank((2.0, b"")).unwrap_or_else(|rank| rank);
//! assert!(scores.range(from..scores.len()).eq([(2.0, &b"b"[..]), (3.0, b"c")]));
//!
//! assert!(scores.remove((1.0, b"a")));
//! assert_eq!(scores.at(0), Some((2.0, &b"b"[..])));
//! ```
//!
//! A cursor of SSCAN is the next hash. `set.rank((hash, b""))` finds it after any insertions and
//! removals.
//!
//! # Clones
//! Clones share their nodes. A change copies the leaf and the inner nodes above it while a clone shares them, some
//! kilobytes, and works in place after that. Nothing is counted by element. So a clone is a snapshot that costs
//! nothing to take and little to keep.
//!
//! # Freeing
//! A large collection is not dropped at once: [`Tree::into_garbage`] and [`Tree::remove_range`] give [`Garbage`],
//! which is freed in small steps.
//!
//! # Comparison
//! [`Tree::hash`] is an incrementally updated hash of all elements. It does not depend on the
//! tree's history, so it survives a snapshot.

mod ascending;
mod backlog;
mod baled;
mod builder;
mod diff;
mod garbage;
mod inner;
mod iter;
mod layout;
mod leaf;
mod node;
mod record;
mod share;
pub(crate) mod shrinking;
mod strip;
mod sum;
#[cfg(test)]
mod tests;
mod weight;

use std::fmt;
use std::ops::Range;

use crate::data::defrag::{Defrag, Mover};
use crate::work::meter;

pub(crate) use backlog::{AHEAD_BYTES, Backlog};
pub(crate) use baled::BACKLOG_BYTES_MIN;
pub use builder::{Builder, OutOfOrder};
pub(crate) use diff::{KeyDiff, PlaceDiff, Splice};
pub use garbage::Garbage;
pub(crate) use garbage::Nodes;
use inner::Inner;
pub use iter::{StripIter, StripRange, TreeIter};
pub use layout::{Fields, Ids, Items, Layout, MemberScores, Members, Pairs, Scores, Write};
use node::{Child, End, Node, Path};
pub(crate) use strip::size_class;
pub use strip::{Spot, Strip};
pub use sum::{ByKey, ByPlace, Order};

/// The steps of changing a leaf and the sums above it.
const CHANGE_STEPS: usize = 6;

/// A large collection. See the [module](self).
pub struct Tree<L: Layout> {
    root: Child<L>,
}

impl<L: Layout> Tree<L> {
    /// An empty tree.
    pub fn new() -> Self {
        Tree::of_root(Child::empty())
    }

    /// Removes the element at `index`.
    ///
    /// # Panics
    /// If there is none.
    pub fn remove_at(&mut self, index: usize) {
        self.take_at(index, |_| ());
    }

    /// Passes the element at `index` to `visit`, then removes it.
    ///
    /// # Panics
    /// If there is no element at `index`.
    pub fn take_at(&mut self, index: usize, visit: impl FnOnce(L::Element<'_>)) {
        assert!(
            index < self.len(),
            "{index} is outside of {} elements",
            self.len()
        );
        let path = self.path_to(index, false);
        visit(self.element_at(&path));
        self.splice(&path, 1, None);
    }

    /// Removes the elements in a range of indexes, in O(log n) steps.
    ///
    /// # Panics
    /// If the range is not within the tree.
    pub fn remove_range(&mut self, range: Range<usize>) -> Garbage {
        assert!(
            range.start <= range.end && range.end <= self.len(),
            "{range:?} is outside of {} elements",
            self.len()
        );
        if range.is_empty() {
            return Garbage::default();
        }
        if range.len() == self.len() {
            return std::mem::take(self).into_garbage();
        }
        if range.len() == 1 {
            self.remove_at(range.start);
            return Garbage::default();
        }
        // Both ends of the range change.
        meter::charge(4 * CHANGE_STEPS);
        let mut removed = Vec::new();
        meter::free(|| self.root.remove_range(range, &mut removed));
        self.lower_root();
        Garbage::new(removed)
    }

    /// Takes the tree apart, to be freed in small steps.
    pub fn into_garbage(self) -> Garbage {
        Garbage::new(vec![self.root.node])
    }

    /// Returns the element at `index`.
    pub fn at(&self, index: usize) -> Option<L::Element<'_>> {
        self.range(index..self.len().max(index)).next()
    }

    /// Returns the first element, without a charge.
    #[inline]
    pub(crate) fn first(&self) -> Option<L::Element<'_>> {
        let (leaf, _) = (!self.is_empty()).then(|| self.leaf_at(0))?;
        leaf.element_at(Spot::default())
    }

    /// Returns the elements in a range of indexes, clipped to the tree.
    pub fn range(&self, range: Range<usize>) -> TreeIter<'_, L> {
        meter::charge_search(self.len());
        TreeIter::new(self, range.start..range.end.min(self.len()))
    }

    /// All elements in their order.
    pub fn iter(&self) -> TreeIter<'_, L> {
        self.range(0..self.len())
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.root.sum.count
    }

    /// Returns true if there is no element.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a hash that depends only on the elements and their order.
    pub fn hash(&self) -> u64 {
        self.root.sum.hash
    }

    /// The bytes of the elements, with their lengths. Equal for equal contents.
    pub fn packed_bytes(&self) -> usize {
        self.root.sum.bytes
    }

    /// The bytes allocated by all nodes.
    pub fn heap_bytes(&self) -> usize {
        self.root.heap_bytes
    }

    fn of_root(root: Child<L>) -> Self {
        Tree { root }
    }

    /// Returns the leaf that holds `index`, and the element's index in it.
    pub(crate) fn leaf_at(&self, index: usize) -> (&Strip<L>, usize) {
        let (mut node, mut index) = (&self.root.node, index);
        loop {
            match node {
                Node::Leaf(strip) => return (strip, index),
                Node::Baled(baled) => node = self.open(baled),

                Node::Inner(inner) => {
                    let mut children = inner.children().iter();
                    let child = children.find(|child| {
                        let found = index < child.sum.count;
                        if !found {
                            index -= child.sum.count;
                        }
                        found
                    });
                    node = &child.expect("the caller knows that it is there").node;
                }
            }
        }
    }

    /// Returns the path to `index`. If `inserts`, prefers the end of a leaf to the start of the
    /// next.
    fn path_to(&self, index: usize, inserts: bool) -> Path {
        meter::charge_search(self.len());
        let mut path = Path {
            end: match index {
                0 => Some(End::Front),
                _ if index == self.len() => Some(End::Back),
                _ => None,
            },
            ..Path::default()
        };
        let (mut node, mut index) = (&self.root.node, index);
        loop {
            match node {
                Node::Leaf(strip) => {
                    path.spot = match path.end {
                        Some(End::Back) => strip.end(),
                        _ => strip.spot(index),
                    };
                    return path;
                }
                Node::Baled(baled) => node = self.open(baled),
                Node::Inner(inner) if path.end == Some(End::Back) => {
                    let last = inner.children().len() - 1;
                    path.children.push(last as u8);
                    node = &inner.children()[last].node;
                }
                Node::Inner(inner) => {
                    let mut position = 0;
                    while index >= inner.children()[position].sum.count + usize::from(inserts) {
                        index -= inner.children()[position].sum.count;
                        position += 1;
                    }
                    path.children.push(position as u8);
                    node = &inner.children()[position].node;
                }
            }
        }
    }

    /// Returns the element that a path leads to.
    fn element_at(&self, path: &Path) -> L::Element<'_> {
        let (mut node, mut level) = (&self.root.node, 0);
        loop {
            match node {
                Node::Leaf(strip) => {
                    return strip.element_at(path.spot).expect("the path is valid");
                }
                Node::Baled(baled) => node = self.open(baled),
                Node::Inner(inner) => {
                    node = &inner.children()[usize::from(path.children[level])].node;
                    level += 1;
                }
            }
        }
    }

    fn splice(&mut self, path: &Path, removed_count: usize, element: Option<L::Element<'_>>) {
        let added = element.map_or(0, record::length::<L>);
        charge_splice(added);
        let bytes = self.packed_bytes() + added;
        // Leaves differ between replicas.
        meter::free(|| self.splice_leaf(path, removed_count, element));
        meter::charge_read(bytes.saturating_sub(self.packed_bytes()));
    }

    fn splice_leaf(&mut self, path: &Path, removed_count: usize, element: Option<L::Element<'_>>) {
        let (_, behind) = self.root.splice(path, 0, removed_count, element);
        self.close_bales();
        if !behind.is_empty() || self.root.is_overfull() {
            let root = std::mem::replace(&mut self.root, Child::empty());
            let mut children = match &root.node {
                Node::Leaf(strip) if root.is_overfull() => leaf::divide([strip].into_iter())
                    .into_iter()
                    .map(Child::of_leaf)
                    .collect(),
                _ => vec![root],
            };
            children.extend(behind);
            self.root = Child::of_tidied(Inner::new(children));
        }
        self.lower_root();
    }

    /// Takes away the root as long as it has only one child.
    fn lower_root(&mut self) {
        if self.is_empty() {
            self.root = Child::empty();
        }
        while let Node::Inner(inner) = &self.root.node
            && let [child] = inner.children()
            && !matches!(child.node, Node::Baled(_))
        {
            self.root = child.clone();
            self.root.shrink_ends();
        }
    }
}

impl<L: Layout<Order = ByPlace>> Tree<L> {
    /// Adds an element before the first one.
    pub fn push_front(&mut self, element: L::Element<'_>) {
        self.insert_at(0, element);
    }

    /// Appends an element.
    pub fn push_back(&mut self, element: L::Element<'_>) {
        self.insert_at(self.len(), element);
    }

    /// Adds a [long element](Strip::is_long_element) at an end, and shares its memory. This charges nothing.
    pub(crate) fn push_long(&mut self, is_back: bool, element: Strip<L>) {
        assert!(element.is_long_element(), "the leaf would be too small");
        let leaf = Child::of_leaf(element);
        if self.is_empty() {
            self.root = leaf;
            return;
        }
        let end = if is_back { End::Back } else { End::Front };
        let behind = self.root.push_leaf(end, leaf);
        self.close_bales();
        if let Some(behind) = behind {
            let root = std::mem::replace(&mut self.root, Child::empty());
            self.root = Child::of_tidied(Inner::new(vec![root, behind]));
        }
    }

    /// Inserts an element so that `index` elements are before it.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn insert_at(&mut self, index: usize, element: L::Element<'_>) {
        assert!(
            index <= self.len(),
            "{index} is outside of {} elements",
            self.len()
        );
        let path = self.path_to(index, true);
        self.splice(&path, 0, Some(element));
    }

    /// Puts an element in the place of another.
    ///
    /// # Panics
    /// If there is no element at `index`.
    pub fn replace_at(&mut self, index: usize, element: L::Element<'_>) {
        assert!(
            index < self.len(),
            "{index} is outside of {} elements",
            self.len()
        );
        let path = self.path_to(index, false);
        self.splice(&path, 1, Some(element));
    }
}

impl<L: Layout<Order = ByKey>> Tree<L> {
    /// Inserts an element, in the place of the one with the same key if there is one. Returns true if there was
    /// none.
    pub fn insert(&mut self, element: L::Element<'_>) -> bool {
        let (path, found) = self.path_of(L::key(element));
        self.splice(&path, found.into(), Some(element));
        !found
    }

    /// Looks up a key and stores the element that `decide` returns, if any, in a single search.
    /// That element must have the same key. Returns true if an element was stored.
    pub fn upsert<'a>(
        &mut self,
        key: L::Key<'_>,
        decide: impl FnOnce(Option<L::Element<'_>>) -> Option<L::Element<'a>>,
    ) -> bool {
        let (path, found) = self.path_of(key);
        let element = decide(found.then(|| self.element_at(&path)));
        if element.is_some() {
            self.splice(&path, found.into(), element);
        }
        element.is_some()
    }

    /// Adds an element without a search. Its key must be greater than all others.
    pub fn push_greatest(&mut self, element: L::Element<'_>) {
        debug_assert_eq!(meter::free(|| self.rank(L::key(element))), Err(self.len()));
        let path = self.path_to(self.len(), true);
        self.splice(&path, 0, Some(element));
    }

    /// Removes the element with a key. Returns true if it existed.
    pub fn remove(&mut self, key: L::Key<'_>) -> bool {
        let (path, found) = self.path_of(key);
        if found {
            self.splice(&path, 1, None);
        }
        found
    }

    /// Does [`Tree::get`] and then [`Tree::remove`] in a single search, with the charges of both.
    /// Returns the result of `visit` for the removed element.
    pub fn take<R>(
        &mut self,
        key: L::Key<'_>,
        visit: impl FnOnce(L::Element<'_>) -> R,
    ) -> Option<R> {
        let (path, found) = self.path_of(key);
        let result = found.then(|| visit(self.read_at(&path)))?;
        meter::charge_search(self.len());
        self.splice(&path, 1, None);
        Some(result)
    }

    /// Does [`Tree::get`] and then [`Tree::insert`] in a single search, with the charges of both.
    /// `visit` sees the element that is about to be replaced.
    pub fn exchange(
        &mut self,
        element: L::Element<'_>,
        visit: impl FnOnce(Option<L::Element<'_>>),
    ) {
        let (path, found) = self.path_of(L::key(element));
        visit(found.then(|| self.read_at(&path)));
        meter::charge_search(self.len());
        self.splice(&path, found.into(), Some(element));
    }

    /// The element with a key.
    pub fn get(&self, key: L::Key<'_>) -> Option<L::Element<'_>> {
        meter::charge_search(self.len());
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Leaf(strip) => {
                    return strip
                        .get(key)
                        .inspect(|it| meter::charge_read(record::length::<L>(*it)));
                }
                Node::Baled(baled) => node = self.open(baled),
                Node::Inner(inner) => node = &inner.children()[inner.child_of(key)].node,
            }
        }
    }

    /// The index of the element with a key. If there is none, `Err` with the index at which it would be.
    pub fn rank(&self, key: L::Key<'_>) -> Result<usize, usize> {
        meter::charge_search(self.len());
        let (mut node, mut before) = (&self.root.node, 0);
        loop {
            match node {
                Node::Leaf(strip) => {
                    let (spot, found) = strip.spot_of(key);
                    let rank = before + spot.index;
                    return if found { Ok(rank) } else { Err(rank) };
                }
                Node::Baled(baled) => node = self.open(baled),
                Node::Inner(inner) => {
                    let position = inner.child_of(key);
                    let skipped = inner.children()[..position].iter();
                    before += skipped.map(|child| child.sum.count).sum::<usize>();
                    node = &inner.children()[position].node;
                }
            }
        }
    }

    /// Returns the element that a path leads to, and charges for reading it.
    fn read_at(&self, path: &Path) -> L::Element<'_> {
        let element = self.element_at(path);
        meter::charge_read(record::length::<L>(element));
        element
    }

    /// Returns the path to a key or its insertion point, and true if the key exists.
    fn path_of(&self, key: L::Key<'_>) -> (Path, bool) {
        meter::charge_search(self.len());
        let mut path = Path::default();
        let (mut is_first, mut is_last) = (true, true);
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Leaf(strip) => {
                    let (spot, found) = strip.spot_of(key);
                    path.spot = spot;
                    path.end = if is_last && spot.index == strip.len() {
                        Some(End::Back)
                    } else if is_first && spot.index == 0 {
                        Some(End::Front)
                    } else {
                        None
                    };
                    return (path, found);
                }
                Node::Baled(baled) => node = self.open(baled),
                Node::Inner(inner) => {
                    let position = inner.child_of(key);
                    is_first &= position == 0;
                    is_last &= position + 1 == inner.children().len();
                    path.children.push(position as u8);
                    node = &inner.children()[position].node;
                }
            }
        }
    }
}

/// Charges for a change that stores a record of this length.
#[inline]
fn charge_splice(length: usize) {
    meter::charge(CHANGE_STEPS);
    meter::charge_stored(length);
}

impl<L: Layout> Clone for Tree<L> {
    fn clone(&self) -> Self {
        Tree::of_root(self.root.clone())
    }
}

impl<L: Layout> Default for Tree<L> {
    fn default() -> Self {
        Tree::new()
    }
}

impl<L: Layout> fmt::Debug for Tree<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Tree({} elements, {} bytes)",
            self.len(),
            self.heap_bytes()
        )
    }
}

impl<'a, L: Layout> IntoIterator for &'a Tree<L> {
    type Item = L::Element<'a>;
    type IntoIter = TreeIter<'a, L>;

    fn into_iter(self) -> TreeIter<'a, L> {
        self.iter()
    }
}

impl<L: Layout> Defrag for Tree<L> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.root.defrag(mover);
    }
}
