//! The children of an array or object: a B-tree by place, whose clones share their chunks.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::sharing::{KnownParts, Table};
use crate::data::defrag::{Defrag, Mover};
use crate::data::pool::hash_of_parts;
use crate::data::tree::{ByPlace, Order};
use crate::data::values::capacity;

/// The most elements of a leaf, and the most children of an inner chunk.
pub(super) const WIDTH_MAX: usize = 32;

/// A narrower chunk joins a neighbour that has room.
const WIDTH_MIN: usize = 12;

/// The totals of some elements. They do not depend on the chunks that hold the elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sum {
    pub(super) count: u32,
    /// The most arrays and objects that enclose each other.
    pub(super) depth: u32,
    /// The number of values at all depths.
    pub(super) value_count: usize,
    pub(super) bytes: usize,
    /// A polynomial of the elements' hashes, as in [`crate::data::tree`].
    pub(super) hash: u64,
    /// The polynomial's base to the power of `count`.
    power: u64,
}

impl Sum {
    const EMPTY: Sum = Sum {
        count: 0,
        value_count: 0,
        power: 1,
        ..Sum::of_one(0, 0)
    };

    /// Returns the sum of an element without children.
    pub(super) const fn of_one(bytes: usize, hash: u64) -> Sum {
        Sum {
            count: 1,
            depth: 0,
            value_count: 1,
            bytes,
            hash,
            power: ByPlace::BASE,
        }
    }

    #[inline]
    fn join(self, next: Sum) -> Sum {
        Sum {
            count: self.count + next.count,
            depth: self.depth.max(next.depth),
            value_count: self.value_count + next.value_count,
            bytes: self.bytes + next.bytes,
            hash: self.hash.wrapping_add(self.power.wrapping_mul(next.hash)),
            power: self.power.wrapping_mul(next.power),
        }
    }

    /// Exchanges the element at `index`. Returns `None` if the depth depends on the other elements.
    #[inline]
    fn replace(self, index: usize, old: Sum, new: Sum) -> Option<Sum> {
        let place = ByPlace::BASE.wrapping_pow(index as u32);
        let difference = new.hash.wrapping_sub(old.hash);
        (new.depth >= old.depth || old.depth < self.depth).then(|| Sum {
            depth: self.depth.max(new.depth),
            value_count: self.value_count - old.value_count + new.value_count,
            bytes: self.bytes - old.bytes + new.bytes,
            hash: self.hash.wrapping_add(place.wrapping_mul(difference)),
            ..self
        })
    }
}

/// An element of a [`Sequence`].
pub(crate) trait Element: Clone + Eq + Send + Sync + 'static {
    /// Takes constant time.
    fn sum(&self) -> Sum;

    /// Replaces its parts with equal known ones.
    fn share(&mut self, known: &mut KnownParts);

    /// Hashes all that `==` compares, in constant time. Its parts must be shared.
    fn identity(&self) -> u64;

    /// Returns the known chunks of this type.
    fn chunks(known: &mut KnownParts) -> &mut Table<Sequence<Self>>;
}

/// Elements by place. `==` also compares the layout. An empty sequence has no chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sequence<T>(Option<Arc<Chunk<T>>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Chunk<T> {
    sum: Sum,
    items: Items<T>,
}

/// The contents of a chunk. No child is empty, and all have the same height.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Items<T> {
    Leaf(Vec<T>),
    Inner(Vec<Sequence<T>>),
}

impl<T: Element> Sequence<T> {
    /// Builds a sequence in one pass.
    pub(crate) fn new(elements: Vec<T>) -> Self {
        if elements.len() <= WIDTH_MAX {
            return Sequence::of(Items::Leaf(elements));
        }
        let mut level = cut(elements, T::sum, Items::Leaf);
        while level.len() > WIDTH_MAX {
            level = cut(level, Sequence::sum, Items::Inner);
        }
        Sequence::of(Items::Inner(level))
    }

    /// Inserts an element so that `index` others are before it.
    pub(crate) fn insert(&mut self, index: usize, element: T) {
        if self.is_empty() {
            *self = Sequence::new(vec![element]);
        } else if let Some(second) = self.insert_below(index, element) {
            *self = Sequence::of(Items::Inner(vec![std::mem::take(self), second]));
        }
    }

    /// Removes the elements in a range, in O(log n) steps if a clone still holds them.
    pub(crate) fn remove(&mut self, range: Range<usize>) {
        self.remove_below(range);
        while let Some(Items::Inner(children)) = self.items()
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
    }

    /// Calls `change` on the element at `index`, which must exist. Returns the element's old and new sum.
    pub(super) fn update(&mut self, index: usize, change: &mut dyn FnMut(&mut T)) -> (Sum, Sum) {
        let chunk = self.chunk_mut();
        let (old, new) = match &mut chunk.items {
            Items::Leaf(elements) => {
                let old = elements[index].sum();
                change(&mut elements[index]);
                (old, elements[index].sum())
            }
            Items::Inner(children) => {
                let (position, index) = locate(children, index);
                children[position].update(index, change)
            }
        };
        let replaced = chunk.sum.replace(index, old, new);
        chunk.set_sum(replaced);
        (old, new)
    }

    /// Replaces its chunks and their parts with equal known ones.
    pub(super) fn share(&mut self, known: &mut KnownParts) {
        // A chunk with another owner is known already.
        let Some(chunk) = self.0.as_mut().and_then(Arc::get_mut) else {
            return;
        };
        match &mut chunk.items {
            Items::Leaf(elements) => elements.iter_mut().for_each(|it| it.share(known)),
            Items::Inner(children) => children.iter_mut().for_each(|it| it.share(known)),
        }
        T::chunks(known).share(self, |it| match it.items() {
            Some(Items::Inner(children)) => hash_of_parts(children.iter().map(Self::address)),
            _ => hash_of_parts(it.elements().iter().map(T::identity)),
        });
    }

    /// Returns the contents of the first chunk, unless a clone shares them.
    pub(super) fn into_items(self) -> Option<Items<T>> {
        Some(Arc::into_inner(self.0?)?.items)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |chunk| chunk.sum.count as usize)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn at(&self, index: usize) -> Option<&T> {
        let (leaf, offset) = self.leaf_at(index);
        leaf.elements().get(offset)
    }

    /// Returns the elements from `index` on.
    pub(crate) fn cursor(&self, index: usize) -> Cursor<T> {
        let (leaf, offset) = self.leaf_at(index);
        Cursor {
            all: self.clone(),
            index,
            leaf: leaf.clone(),
            offset,
        }
    }

    #[inline]
    pub(super) fn sum(&self) -> Sum {
        self.0.as_ref().map_or(Sum::EMPTY, |chunk| chunk.sum)
    }

    /// Returns the address of the first chunk, or 0.
    pub(super) fn address(&self) -> u64 {
        self.0
            .as_ref()
            .map_or(0, |it| Arc::as_ptr(it).addr() as u64)
    }

    /// Returns the first element that `is_wanted` accepts, with its index.
    pub(super) fn find(&self, is_wanted: &impl Fn(&T) -> bool) -> Option<(usize, &T)> {
        let children = match self.items()? {
            Items::Leaf(elements) => return elements.iter().enumerate().find(|it| is_wanted(it.1)),
            Items::Inner(children) => children,
        };
        let mut before = 0;
        for child in children {
            if let Some((index, element)) = child.find(is_wanted) {
                return Some((before + index, element));
            }
            before += child.len();
        }
        None
    }

    /// Searches sorted elements, like [`slice::binary_search_by`].
    pub(super) fn search(&self, compare: impl Fn(&T) -> Ordering) -> Result<(usize, &T), usize> {
        let (mut sequence, mut before) = (self, 0);
        while let Some(Items::Inner(children)) = sequence.items() {
            let position = children[1..]
                .partition_point(|child| child.at(0).is_some_and(|it| compare(it).is_le()));
            before += children[..position].iter().map(Self::len).sum::<usize>();
            sequence = &children[position];
        }
        let elements = sequence.elements();
        match elements.binary_search_by(compare) {
            Ok(offset) => Ok((before + offset, &elements[offset])),
            Err(offset) => Err(before + offset),
        }
    }

    /// Counts the values of all elements in order. Returns the index of the element that holds value
    /// `number`, and the value's number within that element.
    pub(super) fn locate_value(&self, mut number: usize) -> (usize, usize) {
        let mut index = 0;
        let mut skips = |sum: Sum| {
            let is_before = sum.value_count <= number;
            if is_before {
                number -= sum.value_count;
                index += sum.count as usize;
            }
            is_before
        };
        let mut sequence = Some(self);
        while let Some(Items::Inner(children)) = sequence.and_then(Self::items) {
            sequence = children.iter().find(|child| !skips(child.sum()));
        }
        for element in sequence.map_or(&[][..], Self::elements) {
            if !skips(element.sum()) {
                break;
            }
        }
        (index, number)
    }

    fn of(mut items: Items<T>) -> Self {
        match &mut items {
            Items::Leaf(elements) => capacity::release(elements),
            Items::Inner(children) => capacity::release(children),
        }
        let sum = items.sum();
        Sequence((sum.count > 0).then(|| Arc::new(Chunk { sum, items })))
    }

    /// Returns the first chunk of a sequence that is not empty. The caller must correct its sum.
    fn chunk_mut(&mut self) -> &mut Chunk<T> {
        Arc::make_mut(self.0.as_mut().expect("an element"))
    }

    /// Returns the second half of a chunk that has become too wide.
    fn insert_below(&mut self, index: usize, element: T) -> Option<Self> {
        let appended = (index == self.len()).then(|| self.sum().join(element.sum()));
        let chunk = self.chunk_mut();
        let second = match &mut chunk.items {
            Items::Leaf(elements) => insert_or_split(elements, index, element).map(Items::Leaf),
            Items::Inner(children) => {
                let (position, index) = locate(children, index);
                let second = children[position].insert_below(index, element);
                second.and_then(|it| insert_or_split(children, position + 1, it).map(Items::Inner))
            }
        };
        chunk.set_sum(appended.filter(|_| second.is_none()));
        second.map(Sequence::of)
    }

    fn remove_below(&mut self, range: Range<usize>) {
        if range.is_empty() {
            return;
        } else if range.len() == self.len() {
            return *self = Sequence::default();
        }
        let chunk = self.chunk_mut();
        match &mut chunk.items {
            Items::Leaf(elements) => {
                elements.drain(range);
                capacity::release(elements);
            }
            Items::Inner(children) => {
                let mut start = 0;
                for child in children.iter_mut() {
                    let end = start + child.len();
                    let within = |index: usize| index.clamp(start, end) - start;
                    child.remove_below(within(range.start)..within(range.end));
                    start = end;
                }
                children.retain(|child| !child.is_empty());
                children.dedup_by(|next, child| child.absorb(next));
            }
        }
        chunk.set_sum(None);
    }

    /// Appends the items of a chunk of the same height, if one of the two is narrow and all fit.
    fn absorb(&mut self, next: &Self) -> bool {
        let widths = [&*self, next].map(|it| it.items().map_or(0, Items::width));
        let is_absorbed =
            widths[0].min(widths[1]) < WIDTH_MIN && widths[0] + widths[1] <= WIDTH_MAX;
        if is_absorbed {
            *self = Sequence::of(match (self.items(), next.items()) {
                (Some(Items::Inner(own)), Some(Items::Inner(next))) => {
                    Items::Inner([&own[..], next].concat())
                }
                _ => Items::Leaf([self.elements(), next.elements()].concat()),
            });
        }
        is_absorbed
    }

    fn items(&self) -> Option<&Items<T>> {
        self.0.as_ref().map(|chunk| &chunk.items)
    }

    /// Returns the elements of a leaf.
    fn elements(&self) -> &[T] {
        match self.items() {
            Some(Items::Leaf(elements)) => elements,
            _ => &[],
        }
    }

    fn leaf_at(&self, mut index: usize) -> (&Self, usize) {
        let mut sequence = self;
        while let Some(Items::Inner(children)) = sequence.items() {
            let position;
            (position, index) = locate(children, index);
            sequence = &children[position];
        }
        (sequence, index)
    }
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Sequence(None)
    }
}

impl<T: Element> Chunk<T> {
    /// Sets the sum after a change. Unless it is known, this reads all items.
    #[inline]
    fn set_sum(&mut self, known: Option<Sum>) {
        self.sum = known.unwrap_or_else(|| self.items.sum());
        debug_assert_eq!(self.sum, self.items.sum());
    }
}

impl<T: Element> Items<T> {
    fn sum(&self) -> Sum {
        match self {
            Items::Leaf(elements) => elements.iter().map(T::sum).fold(Sum::EMPTY, Sum::join),
            Items::Inner(children) => {
                let sums = children.iter().map(Sequence::sum);
                sums.fold(Sum::EMPTY, Sum::join)
            }
        }
    }

    fn width(&self) -> usize {
        match self {
            Items::Leaf(elements) => elements.len(),
            Items::Inner(children) => children.len(),
        }
    }
}

/// Returns the child that holds `index`, or else the last one, and the index within that child.
fn locate<T: Element>(children: &[Sequence<T>], mut index: usize) -> (usize, usize) {
    let mut position = 0;
    while position + 1 < children.len() && index >= children[position].len() {
        index -= children[position].len();
        position += 1;
    }
    (position, index)
}

fn insert_or_split<I>(items: &mut Vec<I>, index: usize, item: I) -> Option<Vec<I>> {
    capacity::reserve(items, items.len() + 1);
    items.insert(index, item);
    let second = (items.len() > WIDTH_MAX).then(|| items.split_off(WIDTH_MAX / 2));
    capacity::release(items);
    second
}

/// Cuts items into chunks. Their hashes choose the cuts, so that copies which differ by an insertion
/// still have equal chunks for [`KnownParts`].
fn cut<I, T: Element>(
    items: Vec<I>,
    sum: fn(&I) -> Sum,
    wrap: fn(Vec<I>) -> Items<T>,
) -> Vec<Sequence<T>> {
    let (mut chunks, mut open) = (Vec::new(), Vec::with_capacity(WIDTH_MAX));
    let last = items.len() - 1;
    for (index, item) in items.into_iter().enumerate() {
        let may_end = open.len() >= WIDTH_MIN && sum(&item).hash >> 61 == 0;
        open.push(item);
        if may_end || open.len() == WIDTH_MAX || index == last {
            let mut exact = Vec::with_capacity(open.len());
            exact.append(&mut open);
            chunks.push(Sequence::of(wrap(exact)));
        }
    }
    chunks
}

/// A position in a sequence. It owns a clone, so a paused command can keep it.
#[derive(Debug)]
pub(crate) struct Cursor<T> {
    all: Sequence<T>,
    index: usize,
    leaf: Sequence<T>,
    /// The place of `index` in `leaf`.
    offset: usize,
}

impl<T: Element> Cursor<T> {
    /// Returns the next element.
    #[inline]
    pub(crate) fn advance(&mut self) -> Option<&T> {
        if self.offset == self.leaf.len() && !self.is_done() {
            let (leaf, offset) = self.all.leaf_at(self.index);
            (self.leaf, self.offset) = (leaf.clone(), offset);
        }
        let element = self.leaf.elements().get(self.offset)?;
        self.offset += 1;
        self.index += 1;
        Some(element)
    }

    /// Returns the index of the next element.
    pub(crate) fn index(&self) -> usize {
        self.index
    }

    pub(super) fn is_done(&self) -> bool {
        self.index >= self.all.len()
    }
}

impl<T: Element + Defrag> Defrag for Sequence<T> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.0.defrag(mover);
    }
}

impl<T: Element + Defrag> Defrag for Chunk<T> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.items {
            Items::Leaf(elements) => elements.defrag(mover),
            Items::Inner(children) => children.defrag(mover),
        }
    }
}
