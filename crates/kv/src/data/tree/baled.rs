//! Keeps the middle of a long list or stream, a *backlog*, in bales.
//!
//! A bale replaces a lowest inner node, or each of its leaves if they are large. Its parent keeps its sum and its
//! mark, so lengths, pushes and most of a trim open nothing. A change turns it into ordinary, *loose* nodes again.
//!
//! Readers borrow elements, so the root holds the bales that they have opened. A reader of many therefore takes
//! [a root of its own](Tree::for_reader), and drops it soon.

use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use elsa::sync::FrozenBTreeMap;

use super::backlog::Visit;
use super::inner::Inner;
use super::layout::Layout;
use super::node::{Child, Node};
use super::strip::Strip;
use super::sum::ByKey;
use super::{Backlog, Tree, TreeIter};
use crate::spill::{Bale, Contents, END_BYTES, Slot, Spill};
use crate::work::meter;

/// The loose bytes that a backlog may have, as a multiple of those at one end. Its middle gets the rest, so that
/// neighbouring changes need not compress their node each time.
const LOOSE_ENDS: usize = 4;

/// The size above which a list or stream is a backlog.
pub(crate) const BACKLOG_BYTES_MIN: usize = LOOSE_ENDS * END_BYTES;

/// A larger node is baled leaf by leaf.
const NODE_BYTES_MAX: usize = 256 << 10;

/// One change bales up to this many surplus bytes. Of more it bales only one node.
const SURPLUS_BYTES_MAX: usize = 8 << 20;

/// The count, the size and the hash of a leaf in a bale.
const LEAF_HEAD_BYTES: usize = 24;

/// A subtree in a bale. Invariant: it holds no other bale, and it is no root.
pub(super) struct Baled<L: Layout> {
    pub(super) bale: Arc<Bale>,
    pub(super) mark: L::Mark,
    /// True once an end has come near. If the cache then drops the bale, it waits for the gate.
    was_requested: AtomicBool,
}

/// The open bales of a root, by their addresses.
#[derive(Default)]
pub(super) struct Opened(OnceLock<Box<FrozenBTreeMap<usize, Box<OpenBale>>>>);

/// The weak reference keeps a later bale from getting the same address.
type OpenBale = (Weak<Bale>, Arc<Slot>);

/// A subtree, by the index of its first element and its depth.
#[derive(Clone, Copy, Default)]
struct Unit {
    index: usize,
    depth: usize,
}

impl<L: Layout> Tree<L> {
    /// Returns the part of [`Tree::packed_bytes`] that is in bales.
    #[inline]
    pub(crate) fn baled_bytes(&self) -> usize {
        self.root.baled_bytes()
    }

    /// Returns the tree if it has bales.
    #[inline]
    pub(crate) fn backlog(&self) -> Option<&(dyn Backlog + 'static)> {
        (self.baled_bytes() > 0).then_some(self)
    }

    /// Returns a clone that keeps the bales that it opens to itself.
    pub(crate) fn for_reader(&self) -> Tree<L> {
        let children = match &self.root.node {
            Node::Inner(root) if root.children().len() == 1 => root.children().to_vec(),
            _ => vec![self.root.clone()],
        };
        Tree::of_root(Child::of_inner(Inner::new(children)))
    }

    /// Searches a range from one end, with one bale open at a time. Charges as a search of [`Tree::range`] does.
    pub(crate) fn position(
        &self,
        range: Range<usize>,
        is_reverse: bool,
        mut is_wanted: impl FnMut(L::Element<'_>) -> bool,
    ) -> Option<usize> {
        meter::charge_search(self.len());
        let mut search = |tree: &Self, part: Range<usize>| {
            let mut elements = TreeIter::new(tree, part.clone());
            let found = match is_reverse {
                true => elements.rposition(&mut is_wanted),
                false => elements.position(&mut is_wanted),
            };
            Some(part.start + found?)
        };
        match self.backlog() {
            Some(backlog) => {
                (backlog.parts(range, is_reverse)).find_map(|part| search(&self.for_reader(), part))
            }
            None => search(self, range),
        }
    }

    /// Returns false if [`Tree::rebale`] has nothing to do.
    #[inline]
    pub(crate) fn may_rebale(&self, spill: Option<&Arc<Spill>>) -> bool {
        self.baled_bytes() > 0 || spill.is_some_and(|it| self.surplus_bytes(it) > 0)
    }

    /// Bales the middle and loosens the ends, in a bounded step that waits for no disk. Without a spill, it
    /// only loosens.
    pub(crate) fn rebale(&mut self, spill: Option<&Arc<Spill>>) {
        self.close_bales();
        let Some(spill) = spill else {
            self.loosen_end(false, usize::MAX);
            return;
        };
        for is_back in [false, true] {
            while self.loosen_end(is_back, spill.end_bytes) {}
        }
        // The further margin keeps baling and loosening from alternating.
        let margin = spill.end_bytes / 2 * 3;
        let middle = margin..self.packed_bytes().saturating_sub(margin);
        while let surplus @ 1.. = self.surplus_bytes(spill)
            && let Node::Inner(_) = self.root.node
            && let Some(unit) = self.root.find_loose(Unit::default(), 0, &middle)
        {
            self.root.change_unit(unit, |it| it.bale(spill));
            if surplus > SURPLUS_BYTES_MAX {
                break;
            }
        }
    }

    /// Lets go of the bales that readers have opened through this root.
    #[inline]
    pub(super) fn close_bales(&mut self) {
        if L::HAS_BALES
            && let Node::Inner(root) = &mut self.root.node
            && root.opened.0.get().is_some()
        {
            Arc::make_mut(root).opened = Opened::default();
        }
    }

    /// Returns the node that a bale of this tree stands for.
    #[cold]
    pub(super) fn open(&self, baled: &Baled<L>) -> &Node<L> {
        let (true, Node::Inner(root)) = (L::HAS_BALES, &self.root.node) else {
            unreachable!("a bale has a parent in a backlog")
        };
        let opened = root.opened.0.get_or_init(Box::default);
        let address = Arc::as_ptr(&baled.bale).addr();
        let open = || Box::new((Arc::downgrade(&baled.bale), baled.bale.open()));
        let (_, slot) = (opened.get(&address)).unwrap_or_else(|| opened.insert(address, open()));
        &slot.contents::<Child<L>>().node
    }

    fn surplus_bytes(&self, spill: &Spill) -> usize {
        (self.packed_bytes() - self.baled_bytes()).saturating_sub(LOOSE_ENDS * spill.end_bytes)
    }

    /// Loosens the first bale from an end, if it is within `distance_max` bytes and has been read.
    fn loosen_end(&mut self, is_back: bool, distance_max: usize) -> bool {
        let (mut child, mut skipped, mut distance) = (&self.root, Unit::default(), 0);
        while let Node::Inner(inner) = &child.node {
            let next = in_order(inner.children(), is_back).find(|it| {
                if it.baled_bytes() == 0 {
                    (skipped.index, distance) =
                        (skipped.index + it.sum.count, distance + it.sum.bytes);
                }
                it.baled_bytes() > 0 || distance >= distance_max
            });
            match next {
                Some(next) if distance < distance_max => child = next,
                _ => return false,
            }
            skipped.depth += 1;
        }
        let Node::Baled(baled) = &child.node else {
            return false;
        };
        let index = match is_back {
            true => self.len() - skipped.index - child.sum.count,
            false => skipped.index,
        };
        let is_first = !baled.was_requested.swap(true, Relaxed);
        if !is_first && !baled.bale.is_ready() {
            return false;
        }
        let slot = baled.bale.request(true);
        if is_first {
            (self as &dyn Backlog).request_beyond(index..index + child.sum.count, is_back);
        }
        let is_ready = slot.is_ready();
        if is_ready {
            self.root
                .change_unit(Unit { index, ..skipped }, Child::loosen);
        }
        is_ready
    }
}

impl<L: Layout<Order = ByKey>> Tree<L> {
    /// Returns the bale that a search for a key opens.
    pub(crate) fn bale_of(&self, key: L::Key<'_>) -> Option<&Arc<Bale>> {
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Leaf(_) => return None,
                Node::Baled(baled) => return Some(&baled.bale),
                Node::Inner(inner) => node = &inner.children()[inner.child_of(key)].node,
            }
        }
    }
}

impl<L: Layout> Backlog for Tree<L> {
    fn len(&self) -> usize {
        Tree::len(self)
    }

    fn visit_bales(&self, range: Range<usize>, is_reverse: bool, visit: &mut Visit<'_>) {
        if !range.is_empty() {
            self.root.visit_bales(0, &range, is_reverse, visit);
        }
    }
}

impl<L: Layout> Child<L> {
    #[inline]
    pub(super) fn baled_bytes(&self) -> usize {
        match &self.node {
            Node::Inner(inner) if L::HAS_BALES => inner.baled_bytes(),
            Node::Baled(_) if L::HAS_BALES => self.sum.bytes,
            _ => 0,
        }
    }

    /// Turns a bale into ordinary nodes of the shape that readers have seen.
    #[inline]
    pub(super) fn loosen(&mut self) {
        if L::HAS_BALES
            && let Node::Baled(baled) = &self.node
        {
            let slot = baled.bale.open();
            *self = slot.contents::<Child<L>>().clone();
        }
    }

    /// Returns a loose subtree that fits into one bale, and lies within a range of the tree's bytes.
    fn find_loose(&self, unit: Unit, mut offset: usize, middle: &Range<usize>) -> Option<Unit> {
        let end = offset + self.sum.bytes;
        if self.baled_bytes() == self.sum.bytes || end <= middle.start || middle.end <= offset {
            return None;
        }
        let children = match &self.node {
            Node::Inner(inner) if unit.depth == 0 || !self.is_small_parent() => inner.children(),
            _ => {
                let is_within = middle.start <= offset && end <= middle.end;
                return (is_within && self.sum.bytes <= Bale::BYTES_MAX).then_some(unit);
            }
        };
        // The hash varies the choice, so that it seldom meets the node that a client keeps changing.
        let (first, mut earlier) = ((self.sum.hash >> 32) as usize % children.len(), None);
        let (mut index, depth) = (unit.index, unit.depth + 1);
        for (position, child) in children.iter().enumerate() {
            if position >= first || earlier.is_none() {
                match child.find_loose(Unit { index, depth }, offset, middle) {
                    Some(found) if position >= first => return Some(found),
                    found => earlier = earlier.or(found),
                }
            }
            (index, offset) = (index + child.sum.count, offset + child.sum.bytes);
        }
        earlier
    }

    /// Returns true for a parent of loose leaves that fits into one bale.
    fn is_small_parent(&self) -> bool {
        let is_leaf = |child: &Child<L>| matches!(child.node, Node::Leaf(_));
        self.sum.bytes <= NODE_BYTES_MAX
            && matches!(&self.node, Node::Inner(inner) if inner.children().iter().all(is_leaf))
    }

    fn change_unit(&mut self, Unit { mut index, depth }: Unit, change: impl FnOnce(&mut Self)) {
        let (Node::Inner(inner), Some(depth)) = (&mut self.node, depth.checked_sub(1)) else {
            return change(self);
        };
        let mut position = 0;
        while index >= inner.children()[position].sum.count {
            index -= inner.children()[position].sum.count;
            position += 1;
        }
        Arc::make_mut(inner)
            .change_child(position, |it| it.change_unit(Unit { index, depth }, change));
        self.recount();
    }

    /// Writes each leaf's head and records, and then one byte that is 1 for a parent.
    fn bale(&mut self, spill: &Arc<Spill>) {
        let (leaves, is_parent) = match &self.node {
            Node::Inner(inner) => (inner.children(), true),
            _ => (std::slice::from_ref(&*self), false),
        };
        let mut bytes = Vec::with_capacity(self.sum.bytes + leaves.len() * LEAF_HEAD_BYTES + 1);
        for Child { node, sum, .. } in leaves {
            let Node::Leaf(leaf) = node else {
                unreachable!("a bale holds only loose leaves")
            };
            let head = [sum.count as u64, sum.bytes as u64, sum.hash];
            bytes.extend_from_slice(head.map(u64::to_le_bytes).as_flattened());
            bytes.extend_from_slice(leaf.records());
        }
        bytes.push(is_parent.into());
        let (bale, mark) = (Bale::new(spill, &bytes, 0, decode::<L>), self.mark());
        self.node = Node::Baled(Arc::new(Baled {
            bale,
            mark,
            was_requested: AtomicBool::new(false),
        }));
        self.heap_bytes = size_of::<([usize; 4], Baled<L>, Bale)>();
    }

    /// Returns false once `visit` has, or the range is passed. The subtree's first element has the index `start`.
    fn visit_bales(
        &self,
        start: usize,
        range: &Range<usize>,
        is_reverse: bool,
        visit: &mut Visit<'_>,
    ) -> bool {
        let (end, mut passed) = (start + self.sum.count, 0);
        match &self.node {
            _ if end <= range.start => !is_reverse,
            _ if range.end <= start => is_reverse,
            Node::Baled(baled) => visit(&baled.bale, start..end),
            Node::Inner(inner) if inner.baled_bytes() > 0 => in_order(inner.children(), is_reverse)
                .all(|child| {
                    passed += child.sum.count;
                    let first = match is_reverse {
                        true => end - passed,
                        false => start + passed - child.sum.count,
                    };
                    child.visit_bales(first, range, is_reverse, visit)
                }),
            _ => true,
        }
    }
}

/// Bales the subtrees that a [`Builder`](super::Builder) has finished, once they make a backlog.
pub(super) fn bale_levels<L: Layout>(levels: &mut [Vec<Child<L>>], spill: &Arc<Spill>) {
    let bytes: usize = levels.iter().flatten().map(|it| it.sum.bytes).sum();
    if bytes <= LOOSE_ENDS * spill.end_bytes {
        return;
    }
    let (mut offset, middle) = (0, spill.end_bytes..usize::MAX);
    for child in levels.iter_mut().rev().flatten() {
        let awaits_parent =
            matches!(child.node, Node::Leaf(_)) && child.sum.bytes <= NODE_BYTES_MAX;
        // The depth 0 would stand for a root.
        while !awaits_parent
            && let Some(mut unit) = child.find_loose(Unit { index: 0, depth: 1 }, offset, &middle)
        {
            unit.depth -= 1;
            child.change_unit(unit, |it| it.bale(spill));
        }
        offset += child.sum.bytes;
    }
}

fn decode<L: Layout>(bytes: Vec<u8>) -> Contents {
    let (mut rest, mut leaves) = (&bytes[..], Vec::new());
    while let Some((head, behind)) = rest.split_first_chunk::<LEAF_HEAD_BYTES>() {
        let [count, length, hash] = [0, 1, 2].map(|at| u64::from_le_bytes(head.as_chunks().0[at]));
        let (records, behind) = behind.split_at(length as usize);
        leaves.push(Child::<L>::of_leaf(Strip::of_parts(
            count as usize,
            hash,
            records,
        )));
        rest = behind;
    }
    Box::new(match rest {
        [1] => Child::of_inner(Inner::new(leaves)),
        _ => leaves.remove(0),
    })
}

fn in_order<T>(items: &[T], is_reverse: bool) -> impl Iterator<Item = &T> {
    (0..items.len()).map(move |at| &items[if is_reverse { items.len() - 1 - at } else { at }])
}
