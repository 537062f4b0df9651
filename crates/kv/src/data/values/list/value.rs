//! The list type.
//!
//! A small list is a strip, a large one a tree. Nothing shows which, not even `OBJECT ENCODING`.
//! Replicas may differ in that, so a list makes its own charges, and mutes those of its container.

use std::borrow::Cow;
use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rdb::{Element, Kind, Writer};

use super::encoding::{self, ListDecoder};
use crate::data::cache::prefetch_shared;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::{Defrag, Mover};
use crate::data::tree::{Backlog, Builder, Items, Strip, StripRange, Tree, TreeIter};
use crate::data::values::DataType;
use crate::data::values::piece::Output;
use crate::data::{Garbage, KeyEvent, Pool, Skew};
use crate::spill::Spill;
use crate::work::{Meter, Task, meter, mirror, steps};

/// The size above which a list of several elements becomes a tree. It bounds the bytes that a
/// change copies.
pub(super) const SMALL_BYTES_MAX: usize = 2_000;

/// The size up to which Redis keeps a list in one listpack.
const LISTPACK_BYTES_MAX: usize = 8 << 10;

/// The number of elements that are always removed one by one, without a rebuild.
const REMOVED_ALONE_MAX: usize = 64;

/// A rebuild costs as much as removing this fraction of the elements one by one.
const REBUILT_FROM: usize = 16;

/// The steps of a change, apart from finding its place.
const CHANGE_STEPS: usize = 6;

/// A list of byte strings.
#[derive(Clone, Debug)]
pub(crate) enum List {
    Small(Strip<Items>),
    Large(Arc<Tree<Items>>),
}

/// An end of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    Left,
    Right,
}

impl End {
    /// The end that a client names.
    pub(crate) fn parse(text: &[u8]) -> Option<End> {
        match () {
            () if text.eq_ignore_ascii_case(b"left") => Some(End::Left),
            () if text.eq_ignore_ascii_case(b"right") => Some(End::Right),
            () => None,
        }
    }

    /// The event of elements that were added here.
    pub(crate) fn pushed(self) -> KeyEvent {
        KeyEvent::List(match self {
            End::Left => "lpush",
            End::Right => "rpush",
        })
    }

    /// The event of elements that were removed here.
    pub(crate) fn popped(self) -> KeyEvent {
        KeyEvent::List(match self {
            End::Left => "lpop",
            End::Right => "rpop",
        })
    }

    /// Returns the word for this end in LMOVE.
    pub(crate) fn name(self) -> &'static [u8] {
        match self {
            End::Left => b"LEFT",
            End::Right => b"RIGHT",
        }
    }

    /// Returns the command that adds elements here.
    pub(crate) fn push_command(self) -> &'static [u8] {
        match self {
            End::Left => b"LPUSH",
            End::Right => b"RPUSH",
        }
    }

    /// Returns the command that removes elements here.
    pub(crate) fn pop_command(self) -> &'static [u8] {
        match self {
            End::Left => b"LPOP",
            End::Right => b"RPOP",
        }
    }
}

/// A move shares an element of this size. Such an element is alone in its leaf or in its small list.
const SHARED_BYTES_MIN: usize = 64 << 10;

/// An element on its way from one list to another.
pub(crate) enum Moving {
    Copied(Vec<u8>),
    Shared(Strip<Items>),
}

impl Moving {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Moving::Copied(bytes) => bytes,
            Moving::Shared(leaf) => meter::free(|| leaf.at(0)).expect("it has an element"),
        }
    }
}

impl List {
    /// Adds an element at an end.
    pub(crate) fn push(&mut self, end: End, element: &[u8]) {
        let index = match end {
            End::Left => 0,
            End::Right => self.len(),
        };
        self.insert(index, element);
    }

    /// Adds an element of any list at an end. Unless it `pays_bytes`, a shared element is charged like an empty one.
    pub(crate) fn push_moved(&mut self, end: End, moved: &Moving, pays_bytes: bool) {
        let Moving::Shared(leaf) = moved else {
            return self.push(end, moved.bytes());
        };
        let element = moved.bytes();
        self.change(element.len() * usize::from(pays_bytes), |list| {
            list.prepare(element, list.len());
            match list {
                List::Small(strip) => *strip = leaf.clone(),
                List::Large(tree) => Arc::make_mut(tree).push_long(end == End::Right, leaf.clone()),
            }
        });
    }

    /// Inserts an element so that `index` others are before it.
    pub(crate) fn insert(&mut self, index: usize, element: &[u8]) {
        self.change(element.len(), |list| {
            list.prepare(element, list.len());
            match list {
                List::Small(strip) => strip.insert_at(index, element),
                List::Large(tree) => Arc::make_mut(tree).insert_at(index, element),
            }
        });
    }

    /// Puts an element in the place of another.
    pub(crate) fn replace(&mut self, index: usize, element: &[u8]) {
        self.change(element.len(), |list| {
            list.prepare(element, list.len() - 1);
            match list {
                List::Small(strip) => strip.replace_at(index, element),
                List::Large(tree) => Arc::make_mut(tree).replace_at(index, element),
            }
        });
    }

    /// Passes the element at an end to `visit`, then removes it. The list must not be empty.
    pub(crate) fn pop(&mut self, end: End, visit: impl FnOnce(&[u8])) {
        let index = match end {
            End::Left => 0,
            End::Right => self.len() - 1,
        };
        let bytes = self.data_bytes();
        self.change(0, |list| match list {
            List::Small(strip) => strip.take_at(index, visit),
            List::Large(tree) => Arc::make_mut(tree).take_at(index, visit),
        });
        meter::charge_read(2 * (bytes - self.data_bytes()));
    }

    /// Removes a range of elements.
    pub(crate) fn remove(&mut self, range: Range<usize>) -> Garbage {
        self.change(0, |list| match list {
            List::Small(strip) => {
                strip.remove_range(range);
                Garbage::default()
            }
            List::Large(tree) => Arc::make_mut(tree).remove_range(range),
        })
    }

    /// Removes the elements at some indexes, which are in ascending order.
    pub(crate) fn remove_each(&mut self, indexes: &[usize]) -> Garbage {
        // No limit would stop a rebuild under a lifted meter, and the kept elements may be large.
        if indexes.len() <= REMOVED_ALONE_MAX.max(self.len() / REBUILT_FROM)
            || Meter::current().is_lifted()
        {
            for index in indexes.iter().rev() {
                // One element leaves no garbage worth a queue.
                drop(self.remove(*index..*index + 1));
            }
            return Garbage::default();
        }
        let mut removed = indexes.iter().peekable();
        let mut kept = Builder::<Items>::new();
        for (index, element) in self.range(0..self.len()).enumerate() {
            if removed.next_if(|removed| **removed == index).is_none() {
                kept.push_back(element);
            }
        }
        let kept = List::Large(Arc::new(kept.finish()));
        std::mem::replace(self, kept).into_garbage()
    }

    /// Returns the element at `index`.
    pub(crate) fn at(&self, index: usize) -> Option<&[u8]> {
        meter::charge_search(self.len());
        let element = meter::free(|| match self {
            List::Small(strip) => strip.at(index),
            List::Large(tree) => tree.at(index),
        });
        element.inspect(|element| meter::charge_read(element.len()))
    }

    /// Returns the element at `index`, which is within the list, for [`List::push_moved`].
    pub(crate) fn moved_at(&self, index: usize) -> Moving {
        let element = self.at(index).unwrap_or_default();
        match self {
            _ if element.len() < SHARED_BYTES_MIN => Moving::Copied(element.to_vec()),
            List::Small(strip) => Moving::Shared(strip.clone()),
            List::Large(tree) => Moving::Shared(meter::free(|| tree.leaf_at(index).0.clone())),
        }
    }

    /// The elements in a range of indexes, which is within the list.
    pub(crate) fn range(&self, range: Range<usize>) -> Elements<'_> {
        meter::charge_search(self.len());
        meter::free(|| match self {
            List::Small(strip) => Elements::Small(strip.range(range)),
            List::Large(tree) => Elements::Large(tree.range(range)),
        })
    }

    /// Calls `visit` for the elements in a range, from either end, as a loop of a task.
    pub(crate) fn walk(
        &self,
        task: &mut Task,
        range: Range<usize>,
        is_reverse: bool,
        mut visit: impl FnMut(&[u8]),
    ) {
        if let Some(backlog) = self.backlog() {
            backlog.read_ahead(task, range.clone(), is_reverse);
        }
        task.repeat(range.clone(), steps::REPLY, |part| match is_reverse {
            false => self.for_reader().range(part).for_each(&mut visit),
            true => (self.for_reader().range(mirror(part, &range)).rev()).for_each(&mut visit),
        });
    }

    /// Returns the index of the first wanted element from one end of a range, without a pause.
    pub(crate) fn position(
        &self,
        range: Range<usize>,
        from: End,
        is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Option<usize> {
        match (self, from) {
            (List::Large(tree), _) => tree.position(range, from == End::Right, is_wanted),
            (_, End::Left) => Some(range.start + self.range(range).position(is_wanted)?),
            (_, End::Right) => Some(range.start + self.range(range).rposition(is_wanted)?),
        }
    }

    /// See [`Tree::for_reader`].
    #[inline]
    pub(crate) fn for_reader(&self) -> Cow<'_, List> {
        match self {
            List::Large(tree) if tree.baled_bytes() > 0 => {
                Cow::Owned(List::Large(Arc::new(tree.for_reader())))
            }
            _ => Cow::Borrowed(self),
        }
    }

    #[inline]
    pub(crate) fn backlog(&self) -> Option<&(dyn Backlog + 'static)> {
        match self {
            List::Small(_) => None,
            List::Large(tree) => tree.backlog(),
        }
    }

    #[inline]
    pub(crate) fn baled_bytes(&self) -> usize {
        match self {
            List::Small(_) => 0,
            List::Large(tree) => tree.baled_bytes(),
        }
    }

    #[inline]
    pub(crate) fn rebale(&mut self, spill: Option<&Arc<Spill>>) {
        if let List::Large(tree) = self
            && tree.may_rebale(spill)
        {
            Arc::make_mut(tree).rebale(spill);
        }
    }

    /// The number of elements.
    pub(crate) fn len(&self) -> usize {
        match self {
            List::Small(strip) => strip.len(),
            List::Large(tree) => tree.len(),
        }
    }

    /// Returns the elements of a short list in one strip. This charges nothing.
    pub(in crate::data::values) fn to_strip(&self) -> Cow<'_, Strip<Items>> {
        match self {
            List::Small(strip) => Cow::Borrowed(strip),
            List::Large(tree) => meter::free(|| {
                let mut strip = Strip::new();
                tree.iter().for_each(|element| strip.push(element));
                Cow::Owned(strip)
            }),
        }
    }

    /// Charges for a change that stores `added_bytes`, and makes it.
    #[inline]
    fn change<T>(&mut self, added_bytes: usize, change: impl FnOnce(&mut List) -> T) -> T {
        meter::charge_search(self.len());
        meter::charge(CHANGE_STEPS);
        meter::charge_stored(added_bytes + 1);
        meter::free(|| change(self))
    }

    /// Makes a small list large if it has no room for an element beside `other_count` others.
    fn prepare(&mut self, element: &[u8], other_count: usize) {
        if let List::Small(strip) = self
            && other_count > 0
            && strip.packed_bytes() + element.len() > SMALL_BYTES_MAX
        {
            *self = List::Large(Arc::new(Tree::from(&*strip)));
        }
    }
}

impl DataType for List {
    const NAME: &'static str = "list";
    const NUMBER: u8 = 1;

    fn encoding(&self) -> &'static str {
        let bytes = match self {
            List::Small(strip) => strip.packed_bytes(),
            List::Large(tree) => tree.packed_bytes(),
        };
        match bytes {
            ..=LISTPACK_BYTES_MAX => "listpack",
            _ => "quicklist",
        }
    }

    fn is_absent(&self) -> bool {
        self.len() == 0
    }

    fn length(&self) -> usize {
        match self {
            List::Small(strip) => strip.packed_bytes(),
            List::Large(tree) => tree.heap_bytes() + tree.baled_bytes(),
        }
    }

    fn steps(&self) -> usize {
        self.len()
    }

    fn data_bytes(&self) -> usize {
        let elements = match self {
            List::Small(strip) => strip.packed_bytes(),
            List::Large(tree) => tree.packed_bytes(),
        };
        COLLECTION_BYTES + elements
    }

    #[inline]
    fn prefetch(&self) {
        match self {
            List::Small(strip) => strip.prefetch_head(),
            List::Large(shared) => prefetch_shared(shared),
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            List::Small(strip) => strip.heap_bytes(),
            List::Large(tree) => size_of::<([usize; 2], Tree<Items>)>() + tree.heap_bytes(),
        }
    }

    fn rolling_hash(&self) -> u64 {
        match self {
            List::Small(strip) => strip.hash(),
            List::Large(tree) => tree.hash(),
        }
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        hasher.write_u64(self.len() as u64);
        self.position(0..self.len(), End::Left, |element| {
            hasher.write_u64(element.len() as u64);
            hasher.write(element);
            false
        });
    }

    fn share(&mut self, pool: &mut Pool) {
        match self {
            List::Small(strip) => strip.share(pool),
            List::Large(tree) => Arc::make_mut(tree).share(pool),
        }
    }

    fn into_garbage(self) -> Garbage {
        match self {
            List::Small(_) => Garbage::default(),
            // The last owner frees shared contents.
            List::Large(tree) => {
                Arc::into_inner(tree).map_or_else(Garbage::default, Tree::into_garbage)
            }
        }
    }

    type Decoder = ListDecoder;

    fn form(&self) -> u8 {
        0
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(&self.for_reader(), mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        task.once(|| *writer = Writer::new(Kind::List));
        self.walk(task, 0..self.len(), false, |element| {
            writer.push(Element::Item(element))
        });
    }

    fn restore(&mut self, element: Element<'_>) -> bool {
        let Element::Item(element) = element else {
            return false;
        };
        self.push(End::Right, element);
        true
    }
}

impl Default for List {
    fn default() -> Self {
        List::Small(Strip::new())
    }
}

impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.range(0..self.len()).eq(other.range(0..other.len()))
    }
}

impl Eq for List {}

/// Elements of a list, from both ends.
pub(crate) enum Elements<'a> {
    Small(StripRange<'a, Items>),
    Large(TreeIter<'a, Items>),
}

impl<'a> Iterator for Elements<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        match self {
            Elements::Small(elements) => elements.next().inspect(charge_as_tree),
            Elements::Large(elements) => elements.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Elements::Small(elements) => elements.size_hint(),
            Elements::Large(elements) => elements.size_hint(),
        }
    }
}

impl DoubleEndedIterator for Elements<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Elements::Small(elements) => elements.next_back().inspect(charge_as_tree),
            Elements::Large(elements) => elements.next_back(),
        }
    }
}

impl ExactSizeIterator for Elements<'_> {}

/// Charges for an element of a small list as [`TreeIter`] does.
#[inline]
fn charge_as_tree(element: &&[u8]) {
    meter::charge_read(element.len());
}

impl Defrag for List {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match self {
            List::Small(strip) => strip.defrag(mover),
            List::Large(tree) => tree.defrag(mover),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(count: usize) -> List {
        let mut list = List::default();
        (0..count).for_each(|number| list.push(End::Right, number.to_string().as_bytes()));
        list
    }

    #[test]
    fn a_list_is_the_same_however_it_is_kept() {
        let small = numbered(100);
        let mut large = numbered(5_000);
        drop(large.remove(100..5_000));
        assert!(matches!((&small, &large), (List::Small(_), List::Large(_))));
        assert_eq!(small, large);
        assert_eq!(small.rolling_hash(), large.rolling_hash());
        assert_eq!(small.at(99), large.at(99));
    }

    #[test]
    fn a_large_element_alone_makes_no_tree() {
        let mut list = List::default();
        list.push(End::Left, &[0; 100_000]);
        assert!(matches!(list, List::Small(_)));
        list.replace(0, b"a");
        list.push(End::Left, b"b");
        assert!(matches!(list, List::Small(_)));
        list.push(End::Left, &[0; 100_000]);
        assert!(matches!(list, List::Large(_)));
    }

    #[test]
    fn few_and_many_elements_are_removed_alike() {
        for step in [2, 1_000] {
            for count in [100, 5_000] {
                let mut list = numbered(count);
                let removed: Vec<usize> = (0..count).step_by(step).collect();
                drop(list.remove_each(&removed));
                let kept = (0..count).filter(|number| number % step != 0);
                let kept: Vec<String> = kept.map(|number| number.to_string()).collect();
                let kept = kept.iter().map(String::as_bytes);
                assert!(list.range(0..list.len()).eq(kept));
            }
        }
    }
}
