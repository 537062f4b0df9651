//! The strip: consecutive elements in one allocation.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::Arc;

use super::iter::{StripIter, StripRange};
use super::layout::Layout;
use super::leaf::{LEAF_BYTES_MAX, WIDE_RECORDS_MAX};
use super::record;
use super::shrinking;
use super::sum::{ByKey, Change, Sum};
use crate::data::Pool;
use crate::data::cache::{prefetch, prefetch_shared};
use crate::data::defrag::{Defrag, Mover};
use crate::data::longest;
use crate::data::pool::{self, SHARED_BYTES_MIN};
use crate::work::meter;

/// The strip's own data before the records: their bytes (`u32`), their number (`u32`), their hash (`u64`).
const HEAD_BYTES: usize = 16;

/// The fewest neighbouring records of one length that are worth a binary search.
const BISECTED_MIN: usize = 8;

/// The size of an `Arc`'s reference counts.
const COUNTS_BYTES: usize = 16;

/// A small collection: elements packed in one allocation, which clones share until one of them changes.
///
/// Finding an element takes a walk from the first one. That is fast for some hundred elements or some
/// kilobytes; a larger collection belongs into a [`Tree`](super::Tree), whose leaves are strips.
///
/// ```
/// use kv::tree::{Pairs, Strip};
///
/// let mut hash: Strip<Pairs> = Strip::new();
/// hash.push((b"name", b"Ada"));
/// hash.push((b"born", b"1815"));
/// let (spot, (_, born)) = hash.find(|(field, _)| field == b"born").expect("the field");
/// assert_eq!(born, b"1815");
/// hash.replace(spot, (b"born", b"1816"));
/// assert_eq!(hash.at(1), Some((&b"born"[..], &b"1816"[..])));
/// ```
pub struct Strip<L: Layout> {
    /// Empty, or the head, the records, and room for more.
    bytes: Arc<[u8]>,
    layout: PhantomData<fn() -> L>,
}

/// A position at the start of an element or at the end of a strip. It is valid until a change.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Spot {
    /// The number of elements before it.
    pub(super) index: usize,
    /// The number of bytes that they take.
    pub(super) offset: usize,
}

impl<L: Layout> Strip<L> {
    /// An empty strip. It allocates nothing.
    pub fn new() -> Self {
        Strip::of_bytes(Arc::default())
    }

    /// Appends an element.
    pub fn push(&mut self, element: L::Element<'_>) {
        self.insert(self.end(), element);
    }

    /// Inserts an element at a spot.
    pub fn insert(&mut self, at: Spot, element: L::Element<'_>) {
        self.charge_change(record::length::<L>(element));
        self.splice(at, 0, Some(element));
    }

    /// Replaces the element at a spot.
    pub fn replace(&mut self, at: Spot, element: L::Element<'_>) {
        self.charge_change(record::length::<L>(element));
        self.splice(at, 1, Some(element));
    }

    /// Removes the element at a spot.
    pub fn remove(&mut self, at: Spot) {
        self.charge_change(0);
        self.splice(at, 1, None);
    }

    /// Inserts an element so that `index` elements are before it.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn insert_at(&mut self, index: usize, element: L::Element<'_>) {
        self.insert(self.spot(index), element);
    }

    /// Puts an element in the place of another.
    ///
    /// # Panics
    /// If there is no element at `index`.
    pub fn replace_at(&mut self, index: usize, element: L::Element<'_>) {
        self.replace(self.spot(index), element);
    }

    /// Passes the element at `index` to `visit`, then removes it.
    ///
    /// # Panics
    /// If there is no element at `index`.
    pub fn take_at(&mut self, index: usize, visit: impl FnOnce(L::Element<'_>)) {
        self.charge_change(0);
        let spot = self.spot(index);
        visit(self.element_at(spot).expect("the index is in range"));
        self.splice(spot, 1, None);
    }

    /// Removes the elements in a range of indexes.
    ///
    /// # Panics
    /// If the range is not within the strip.
    pub fn remove_range(&mut self, range: Range<usize>) {
        self.charge_change(0);
        self.splice(self.spot(range.start), range.len(), None);
    }

    /// Returns the element at `index`.
    pub fn at(&self, index: usize) -> Option<L::Element<'_>> {
        self.range(index..index.saturating_add(1)).next()
    }

    /// Returns the first element that `is_wanted` accepts, with its spot.
    #[inline]
    pub fn find(
        &self,
        is_wanted: impl Fn(L::Element<'_>) -> bool,
    ) -> Option<(Spot, L::Element<'_>)> {
        self.charge_walk();
        self.prefetch();
        let records = self.records();
        let (mut rest, mut index) = (records, 0);
        loop {
            let (record, behind) = record::split_first(rest)?;
            let element = L::read(record);
            if is_wanted(element) {
                let offset = records.len() - rest.len();
                return Some((Spot { index, offset }, element));
            }
            (rest, index) = (behind, index + 1);
        }
    }

    /// Returns the elements in a range of indexes, clipped to the strip.
    pub fn range(&self, range: Range<usize>) -> StripRange<'_, L> {
        self.charge_walk();
        let [start, end] = [range.start, range.end].map(|index| index.min(self.len()));
        let count = end.saturating_sub(start);
        StripRange::new(self.records_from(start, count), count)
    }

    /// All elements in their order.
    pub fn iter(&self) -> StripIter<'_, L> {
        self.charge_walk();
        StripIter::new(self.records())
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.sum().count
    }

    /// Returns true if there is no element.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes that the elements take, with their lengths and without unused room.
    #[inline]
    pub fn packed_bytes(&self) -> usize {
        let used = self
            .bytes
            .first_chunk()
            .map(|used| u32::from_le_bytes(*used));
        used.unwrap_or(0) as usize
    }

    /// Returns true if the strip is one element, and that is too long to share a leaf with any other.
    pub(crate) fn is_long_element(&self) -> bool {
        self.len() == 1 && self.packed_bytes() > WIDE_RECORDS_MAX
    }

    /// Prefetches the head and the first elements.
    #[inline]
    pub(crate) fn prefetch_head(&self) {
        prefetch_shared(&self.bytes);
    }

    /// The bytes allocated.
    pub fn heap_bytes(&self) -> usize {
        if self.bytes.is_empty() {
            return 0;
        }
        COUNTS_BYTES + self.bytes.len()
    }

    /// Returns a hash that depends only on the elements and their order.
    pub fn hash(&self) -> u64 {
        self.sum().hash
    }

    /// See [`DataType::share`](crate::data::DataType::share).
    pub(crate) fn share(&mut self, pool: &mut Pool) {
        match self.packed_bytes() {
            ..SHARED_BYTES_MIN => pool::unshare(&mut self.bytes),
            _ => self.share_leaf(pool),
        }
    }

    /// Shares a strip of any size but 0. A parent can be shared only if all its leaves are.
    pub(super) fn share_leaf(&mut self, pool: &mut Pool) {
        let sum = self.sum();
        pool.share_bytes(sum.hash, &mut self.bytes, HEAD_BYTES + sum.bytes);
    }

    /// Charges for a walk to any element. That is cheaper than a charge for each one.
    #[inline]
    pub(crate) fn charge_walk(&self) {
        meter::charge(1 + self.len() / 8);
    }

    #[inline]
    fn charge_change(&self, added_bytes: usize) {
        self.charge_walk();
        meter::charge(2 + self.packed_bytes() / 1024);
        meter::charge_stored(added_bytes);
    }

    /// The element with a key, of a strip that is ordered by key.
    pub(super) fn get(&self, key: L::Key<'_>) -> Option<L::Element<'_>> {
        let (spot, found) = self.spot_of(key);
        found.then(|| self.element_at(spot))?
    }

    /// Returns the position of a key or its insertion point, and true if the key exists. The strip
    /// must be ordered by key.
    pub(super) fn spot_of(&self, key: L::Key<'_>) -> (Spot, bool) {
        self.prefetch();
        let records = self.records();
        let Spot { mut index, offset } = self.bisect(key);
        let (mut rest, mut found) = (&records[offset..], false);
        while let Some((record, behind)) = record::split_first(rest) {
            let order = L::compare(record, key);
            if order.is_ge() {
                found = order.is_eq();
                break;
            }
            rest = behind;
            index += 1;
        }
        let offset = records.len() - rest.len();
        (Spot { index, offset }, found)
    }

    /// Skips records with lesser keys by binary search, as long as many neighbours have one length.
    /// Ids, UUIDs and pending entries do. Other records can only be found by a walk.
    #[inline]
    fn bisect(&self, key: L::Key<'_>) -> Spot {
        let mut spot = Spot::default();
        loop {
            let rest = &self.records()[spot.offset..];
            let (count, _) = record::skip_equal_lengths(rest, self.len() - spot.index);
            if count < BISECTED_MIN {
                return spot;
            }
            let size = record::size(rest[0].into());
            let is_less = |index: usize| L::compare(&rest[index * size..][1..size], key).is_lt();
            let (mut less, mut open) = (0, count);
            while open > 1 {
                let middle = less + open / 2;
                less = std::hint::select_unpredictable(is_less(middle), middle, less);
                open -= open / 2;
            }
            less += usize::from(is_less(less));
            spot.index += less;
            spot.offset += less * size;
            if less < count {
                return spot;
            }
        }
    }

    /// Loads a leaf into the processor's cache. A walk finds each record from the previous one, so
    /// it would wait for one cache line after another.
    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch(&self.bytes[..self.bytes.len().min(LEAF_BYTES_MAX)]);
    }

    /// Returns the element that starts at a spot.
    pub(super) fn element_at(&self, spot: Spot) -> Option<L::Element<'_>> {
        record::split_first(&self.records()[spot.offset..]).map(|(record, _)| L::read(record))
    }

    #[inline]
    pub(super) fn sum(&self) -> Sum {
        let Some(head) = self.bytes.first_chunk::<HEAD_BYTES>() else {
            return Sum::default();
        };
        let [_, _, _, _, c0, c1, c2, c3, hash @ ..] = *head;
        Sum {
            count: u32::from_le_bytes([c0, c1, c2, c3]) as usize,
            bytes: self.packed_bytes(),
            hash: u64::from_le_bytes(hash),
        }
    }

    /// Identifies the allocation. Strips with equal addresses have equal elements.
    pub(super) fn address(&self) -> usize {
        Arc::as_ptr(&self.bytes).addr()
    }

    /// All records with their lengths.
    #[inline]
    pub(crate) fn records(&self) -> &[u8] {
        match self.packed_bytes() {
            0 => &[],
            used => &self.bytes[HEAD_BYTES..HEAD_BYTES + used],
        }
    }

    /// Returns the records from `index` on, for a caller that will read `count` of them.
    pub(super) fn records_from(&self, index: usize, count: usize) -> &[u8] {
        // The search for another index prefetches anyway.
        if index == 0 && 2 * count >= self.len() {
            self.prefetch();
        }
        &self.records()[self.spot(index).offset..]
    }

    /// Returns the position of `index`.
    pub(super) fn spot(&self, index: usize) -> Spot {
        let end = self.end();
        assert!(
            index <= end.index,
            "{index} is outside of {} elements",
            end.index
        );
        if index == end.index {
            return end;
        }
        if index == 0 {
            return Spot::default();
        }
        self.prefetch();
        let (skipped, offset) = record::skip_equal_lengths(self.records(), index);
        self.skip(
            Spot {
                index: skipped,
                offset,
            },
            index - skipped,
        )
    }

    /// Returns the position after the last element.
    pub(super) fn end(&self) -> Spot {
        Spot {
            index: self.len(),
            offset: self.packed_bytes(),
        }
    }

    /// Returns the position `count` elements after `from`.
    fn skip(&self, from: Spot, count: usize) -> Spot {
        let records = self.records();
        let mut rest = &records[from.offset..];
        for _ in 0..count {
            rest = record::split_first(rest).expect("the caller counted").1;
        }
        Spot {
            index: from.index + count,
            offset: records.len() - rest.len(),
        }
    }

    /// Replaces some elements with at most one. Returns the change in the sums.
    pub(super) fn splice(
        &mut self,
        at: Spot,
        removed_count: usize,
        element: Option<L::Element<'_>>,
    ) -> Change {
        let length = element.map(record::length::<L>);
        let added = length.map_or(0, record::size);
        let mut change = self.removal(at, removed_count, length.map_or(0, |_| 1));
        let (total, used) = (self.sum(), self.packed_bytes());
        let removed = change.removed.bytes;
        let needed = used - removed + added;
        if needed == 0 {
            *self = Strip::new();
            return change;
        }
        let room = self.bytes.len().saturating_sub(HEAD_BYTES);
        let shrinks = added < removed && self.is_too_large_for(needed) && shrinking::take(needed);
        let fits = needed <= room && !shrinks;
        let behind = HEAD_BYTES + at.offset + removed..HEAD_BYTES + used;
        let place = HEAD_BYTES + at.offset..HEAD_BYTES + at.offset + added;
        let bytes = match Arc::get_mut(&mut self.bytes) {
            Some(bytes) if fits => {
                if added != removed {
                    bytes.copy_within(behind, place.end);
                }
                bytes
            }
            _ => {
                let old = std::mem::replace(&mut self.bytes, allocate(needed));
                let bytes = Arc::get_mut(&mut self.bytes).expect("nobody else has it yet");
                if used > 0 {
                    bytes[..place.start].copy_from_slice(&old[..place.start]);
                    bytes[place.end..][..behind.len()].copy_from_slice(&old[behind]);
                }
                bytes
            }
        };
        if let Some((element, length)) = element.zip(length) {
            let record = record::put::<L>(element, length, &mut bytes[place]);
            change.added = Sum::of_record(record);
        }
        write_head(bytes, needed, change.apply::<L::Order>(total));
        change
    }

    /// Gives back unused room, if a smaller block of the allocator holds the records.
    pub(super) fn shrink(&mut self) {
        if size_class(COUNTS_BYTES + HEAD_BYTES + self.packed_bytes()) < self.heap_bytes() {
            *self = Strip::of_records(&[self.records()], self.sum());
        }
    }

    /// Returns true if records of this size would leave a third of the allocation unused. A new
    /// allocation has at most a fifth unused, so growing and shrinking do not alternate.
    fn is_too_large_for(&self, record_bytes: usize) -> bool {
        3 * (COUNTS_BYTES + HEAD_BYTES + record_bytes) < 2 * self.heap_bytes()
    }

    /// Returns the change in the sums when `added_count` elements replace `removed_count`. The
    /// caller must set `added`.
    pub(super) fn removal(&self, at: Spot, removed_count: usize, added_count: usize) -> Change {
        let mut removed = Sum::default();
        let mut rest = &self.records()[at.offset..];
        for _ in 0..removed_count {
            let (record, behind) = record::split_first(rest).expect("the elements are there");
            removed = removed.join::<L::Order>(Sum::of_record(record));
            rest = behind;
        }
        Change::new::<L::Order>(self.sum(), at.index, removed, added_count, || {
            sum_of::<L>(&self.records()[..at.offset]).hash
        })
    }

    /// Splits off the elements from `at` on.
    pub(super) fn split_off(&mut self, at: Spot) -> Strip<L> {
        if at.index == 0 {
            return std::mem::take(self);
        }
        if at == self.end() {
            return Strip::new();
        }
        let (before, behind) = self.records().split_at(at.offset);
        let sum = sum_of::<L>(behind);
        let tail = Strip::of_records(&[behind], sum);
        *self = Strip::of_records(&[before], self.sum().without_end::<L::Order>(sum));
        tail
    }

    /// Appends the elements of another strip.
    pub(super) fn append(&mut self, next: &Strip<L>) {
        let sum = self.sum().join::<L::Order>(next.sum());
        *self = Strip::of_records(&[self.records(), next.records()], sum);
    }

    /// Rebuilds a strip from its [`len`](Strip::len), [`hash`](Strip::hash) and [`records`](Strip::records).
    pub(crate) fn of_parts(count: usize, hash: u64, records: &[u8]) -> Self {
        match records.len() {
            0 => Strip::new(),
            bytes => Strip::of_records(&[records], Sum { count, bytes, hash }),
        }
    }

    /// A strip of records in several pieces.
    pub(super) fn of_records(pieces: &[&[u8]], sum: Sum) -> Self {
        let used = pieces.iter().map(|piece| piece.len()).sum();
        let mut strip = Strip::of_bytes(allocate(used));
        let bytes = Arc::get_mut(&mut strip.bytes).expect("nobody else has it yet");
        write_head(bytes, used, sum);
        let mut place = &mut bytes[HEAD_BYTES..];
        for piece in pieces {
            place[..piece.len()].copy_from_slice(piece);
            place = &mut place[piece.len()..];
        }
        strip
    }

    /// A strip of one element, with room for `record_bytes` of records.
    pub(super) fn of_element(element: L::Element<'_>, record_bytes: usize) -> Self {
        let mut strip = Strip::of_bytes(allocate(record_bytes));
        strip.push(element);
        strip
    }

    fn of_bytes(bytes: Arc<[u8]>) -> Self {
        Strip {
            bytes,
            layout: PhantomData,
        }
    }
}

impl<L: Layout<Order = ByKey>> Strip<L> {
    /// Returns the spot of the element with a key, or its insertion point as `Err`.
    pub fn search(&self, key: L::Key<'_>) -> Result<Spot, Spot> {
        self.charge_walk();
        let (spot, found) = self.spot_of(key);
        if found { Ok(spot) } else { Err(spot) }
    }
}

impl Spot {
    /// The number of elements before the spot.
    pub fn index(self) -> usize {
        self.index
    }
}

impl<L: Layout> Clone for Strip<L> {
    fn clone(&self) -> Self {
        Strip::of_bytes(Arc::clone(&self.bytes))
    }
}

impl<L: Layout> Default for Strip<L> {
    fn default() -> Self {
        Strip::new()
    }
}

impl<L: Layout> fmt::Debug for Strip<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Strip({} elements, {} bytes)",
            self.len(),
            self.packed_bytes()
        )
    }
}

impl<'a, L: Layout> IntoIterator for &'a Strip<L> {
    type Item = L::Element<'a>;
    type IntoIter = StripIter<'a, L>;

    fn into_iter(self) -> StripIter<'a, L> {
        self.iter()
    }
}

/// The sum of some records.
pub(super) fn sum_of<L: Layout>(records: &[u8]) -> Sum {
    let sums = record::each(records).map(Sum::of_record);
    sums.fold(Sum::default(), Sum::join::<L::Order>)
}

fn write_head(bytes: &mut [u8], used: usize, sum: Sum) {
    let used = u32::try_from(used).expect("a strip has less than 4 GiB");
    bytes[..4].copy_from_slice(&used.to_le_bytes());
    // Each element takes a byte at least, so there are no more than bytes.
    bytes[4..8].copy_from_slice(&(sum.count as u32).to_le_bytes());
    bytes[8..HEAD_BYTES].copy_from_slice(&sum.hash.to_le_bytes());
}

/// Zeroed bytes for a head and `record_bytes` of records, or some more.
fn allocate(record_bytes: usize) -> Arc<[u8]> {
    static ZEROS: [u8; 4096] = [0; 4096];
    const COPIED_BYTES_MAX: usize = 16 << 20;
    let length = size_class(COUNTS_BYTES + HEAD_BYTES + record_bytes) - COUNTS_BYTES;
    match ZEROS.get(..length) {
        // Copying zeros is the fastest way to an `Arc` of many.
        Some(zeros) => zeros.into(),
        None => {
            longest::note(length);
            match length {
                ..=COPIED_BYTES_MAX => vec![0; length].into(),
                // A vector would double the memory for a moment.
                _ => std::iter::repeat_n(0, length).collect(),
            }
        }
    }
}

/// Rounds up to the allocator's block size. There are four sizes for each power of two, and the
/// slack is room to grow.
pub(crate) fn size_class(bytes: usize) -> usize {
    const EXACT_FROM: usize = 1 << 14;
    let step = match bytes {
        0..=64 => 16,
        EXACT_FROM.. => 16,
        _ => bytes.next_power_of_two() / 8,
    };
    bytes.next_multiple_of(step)
}

impl<L: Layout> Defrag for Strip<L> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.bytes.defrag(mover);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_those_of_allocators() {
        let classes = [
            (33, 48),
            (65, 80),
            (81, 96),
            (128, 128),
            (129, 160),
            (320, 320),
        ];
        for (bytes, class) in classes {
            assert_eq!(size_class(bytes), class, "{bytes}");
        }
        assert_eq!(size_class(1_000), 1_024);
        assert_eq!(size_class(1_025), 1_280);
        assert_eq!(size_class(100_001), 100_016);
    }
}
