//! A segment: the keys of one contiguous range of positions.
//!
//! `places` is sorted by position, and points into two unordered stores. Small entries are records in
//! the [`Heap`], and all others are *whole* entries in [`Pages`]. An insertion shifts only places,
//! which take twelve bytes each. A change therefore touches at most two entries, which keeps
//! copy-on-write cheap.
//!
//! Hashed positions are spread evenly, so a lookup estimates the rank by interpolation and searches
//! a window around it. If hash tags skew the positions, the window grows, and the search is still
//! logarithmic.

use std::ops::Range;

use super::entry::{Entry, EntryRef};
use super::heap::{Address, Heap, HeapBuilder};
use super::pages::Pages;
use super::position::{Placement, Position};
use super::record::Record;
use crate::data::cache::prefetch;
use crate::data::defrag::{Defrag, Mover};
use crate::data::tree::size_class;
use crate::data::{Garbage, StoredValue};

/// A segment is split when it reaches this many keys. Their places fill a size class.
pub(super) const SEGMENT_KEYS_MAX: usize = 1_024;

/// The most keys that a snapshot may put into one segment. A segment exceeds [`SEGMENT_KEYS_MAX`] only
/// if its keys share one position, because it cannot be split between them.
pub(super) const SEGMENT_KEYS_LIMIT: usize = 1 << 16;

/// The places that a search first examines on each side of its estimate: about one cache line.
pub(super) const REACH_MIN: usize = 7;

/// The number of entries by which prefetching leads a compaction.
const COPY_AHEAD: usize = 8;

/// The bit of [`Place::target`] that marks a whole entry.
const WHOLE: u32 = 1 << 31;

/// Maps a position to an entry. Packed so that one cache miss loads both fields.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct Place {
    position: u64,
    /// An encoded [`Target`].
    target: u32,
}

/// The location of an entry in its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    Record(Address),
    /// An index into `entries`.
    Whole(usize),
}

impl Target {
    #[inline]
    fn decode(bits: u32) -> Target {
        match bits {
            ..WHOLE => Target::Record(Address(bits)),
            _ => Target::Whole((bits - WHOLE) as usize),
        }
    }

    #[inline]
    fn encode(self) -> u32 {
        match self {
            Target::Record(address) => address.0,
            Target::Whole(index) => WHOLE + index as u32,
        }
    }
}

/// An entry in the form in which a segment stores it.
#[derive(Debug)]
pub(super) enum Stored<'a> {
    Record(Record<'a>),
    Whole(Entry),
}

/// The keys of one contiguous range of positions.
#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    /// Sorted by position, then by key. Invariant: each record and each whole entry is the target of
    /// one place.
    places: Vec<Place>,
    records: Heap,
    entries: Pages,
}

impl Segment {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn has_only_records(&self) -> bool {
        self.entries.len() == 0
    }

    /// Returns `Ok` with the key's rank, or `Err` with its insertion point. `range` is the
    /// segment's range of positions and only improves the first estimate.
    #[inline]
    pub(super) fn find(
        &self,
        position: Position,
        key: &[u8],
        range: (Position, Position),
    ) -> Result<usize, usize> {
        let guess = self.interpolate(position, range, None);
        let guess = self.interpolate(position, range, Some(guess));
        let mut rank = self.lower_bound_near(position, guess);
        while self.has(rank, position) {
            match self.entry(rank).key.cmp(key) {
                std::cmp::Ordering::Equal => return Ok(rank),
                std::cmp::Ordering::Greater => return Err(rank),
                std::cmp::Ordering::Less => rank += 1,
            }
        }
        Err(rank)
    }

    /// The number of keys before a position.
    pub(super) fn lower_bound(&self, position: Position) -> usize {
        before(&self.places, position)
    }

    pub(super) fn position(&self, rank: usize) -> Position {
        Position(self.places[rank].position)
    }

    /// Returns true if a key has this rank and this position.
    pub(super) fn has(&self, rank: usize, position: Position) -> bool {
        rank < self.len() && self.position(rank) == position
    }

    #[inline]
    fn target(&self, rank: usize) -> Target {
        Target::decode(self.places[rank].target)
    }

    #[inline(always)]
    pub(super) fn entry(&self, rank: usize) -> EntryRef<'_> {
        match self.target(rank) {
            Target::Record(address) => self.records.get(address).view(),
            Target::Whole(index) => self.entries.get(index).view(),
        }
    }

    /// Returns an entry for writing, or `None` if it is a record.
    #[inline]
    pub(super) fn whole_mut(&mut self, rank: usize) -> Option<&mut Entry> {
        match self.target(rank) {
            Target::Record(_) => None,
            Target::Whole(index) => Some(self.entries.get_mut(index)),
        }
    }

    /// Returns a whole entry, unless a frozen view shares it.
    pub(super) fn unshared(&self, rank: usize) -> Option<&Entry> {
        match self.target(rank) {
            Target::Record(_) => None,
            Target::Whole(index) => self.entries.unshared(index),
        }
    }

    /// Returns the bytes that an entry uses in the segment, in its own allocations and in bales.
    pub(super) fn used_bytes(&self, rank: usize) -> usize {
        let entry_bytes = match self.target(rank) {
            Target::Record(address) => self.records.bytes(address).len(),
            Target::Whole(index) => {
                let entry = self.entries.get(index);
                size_of::<Entry>()
                    + entry.key.heap_bytes()
                    + entry.value.view().heap_bytes()
                    + entry.value.view().baled_and_loose_bytes().0
            }
        };
        size_of::<Place>() + entry_bytes
    }

    /// Prefetches the places around a rank, with their neighbours.
    #[inline]
    pub(super) fn prefetch_places(&self, rank: usize, reach: usize) {
        prefetch(&self.places[rank.saturating_sub(reach + 1)..self.len().min(rank + reach + 1)]);
    }

    #[inline]
    pub(super) fn prefetch_page(&self, rank: usize) {
        match self.target(rank) {
            Target::Record(address) => self.records.prefetch_page(address),
            Target::Whole(index) => self.entries.prefetch_page(index),
        }
    }

    #[inline]
    pub(super) fn prefetch_entry(&self, rank: usize) {
        match self.target(rank) {
            Target::Record(address) => self.records.prefetch_record(address),
            Target::Whole(index) => self.entries.prefetch_entry(index),
        }
    }

    /// The entries in the order of positions, from a rank on.
    pub(super) fn entries_from(
        &self,
        rank: usize,
    ) -> impl Iterator<Item = (Position, EntryRef<'_>)> {
        let ranks = rank.min(self.len())..self.len();
        ranks.map(|rank| (self.position(rank), self.entry(rank)))
    }

    /// Inserts an entry at the rank that [`Segment::find`] returned.
    #[inline]
    pub(super) fn insert(&mut self, rank: usize, position: Position, entry: Stored<'_>) {
        self.reserve_one();
        let (position, target) = (position.0, self.store(entry).encode());
        self.places.insert(rank, Place { position, target });
    }

    /// Replaces an entry with another of the same key. Returns the old one if it was whole.
    #[inline]
    pub(super) fn replace(
        &mut self,
        rank: usize,
        entry: Stored<'_>,
        placement: &Placement,
    ) -> Option<Entry> {
        let (old, target) = match (self.target(rank), entry) {
            (Target::Record(address), Stored::Record(record)) => {
                (None, Target::Record(self.records.replace(address, record)))
            }
            (_, entry) => (self.release(rank, placement), self.store(entry)),
        };
        self.places[rank].target = target.encode();
        self.tidy();
        old
    }

    /// Removes an entry. Returns it if it was whole.
    pub(super) fn remove(&mut self, rank: usize, placement: &Placement) -> Option<Entry> {
        let removed = self.release(rank, placement);
        self.places.remove(rank);
        if self.places.capacity() > 32 && self.len() < self.places.capacity() / 2 {
            self.places.shrink_to(self.len() + self.len() / 8);
        }
        self.tidy();
        removed
    }

    #[inline]
    fn store(&mut self, entry: Stored<'_>) -> Target {
        match entry {
            Stored::Record(record) => Target::Record(self.records.push(record)),
            Stored::Whole(entry) => {
                self.entries.push(entry);
                Target::Whole(self.entries.len() - 1)
            }
        }
    }

    /// Frees the target of a place, which the caller then changes or removes. Returns a whole entry.
    fn release(&mut self, rank: usize, placement: &Placement) -> Option<Entry> {
        let index = match self.target(rank) {
            Target::Record(address) => {
                self.records.remove(address);
                return None;
            }
            Target::Whole(index) => index,
        };
        // The last entry fills the hole, so its place must follow.
        let last = self.entries.len() - 1;
        if index != last {
            let first = self.lower_bound(placement.position(&self.entries.get(last).key));
            let moved = (first..self.len()).find(|rank| self.target(*rank) == Target::Whole(last));
            self.places[moved.expect("each entry has a place")].target = self.places[rank].target;
        }
        Some(self.entries.swap_remove(index))
    }

    #[inline]
    fn tidy(&mut self) {
        if self.records.needs_compaction() {
            self.compact();
        }
    }

    /// Copies the records into a heap without gaps.
    #[cold]
    fn compact(&mut self) {
        let mut records = HeapBuilder::new();
        for rank in 0..self.len() {
            if rank + COPY_AHEAD < self.len() {
                self.prefetch_entry(rank + COPY_AHEAD);
            }
            if let Target::Record(address) = self.target(rank) {
                let address = records.push(self.records.bytes(address));
                self.places[rank].target = Target::Record(address).encode();
            }
        }
        self.records = records.finish();
    }

    /// Returns a rank near the middle that keeps equal positions together, or `None` if all
    /// positions are equal.
    pub(super) fn split_rank(&self) -> Option<usize> {
        let middle = self.len() / 2;
        let differs = |rank: &usize| self.position(rank - 1) != self.position(*rank);
        let after = (middle.max(1)..self.len()).find(differs);
        let before = (1..middle).rev().find(differs);
        match (before, after) {
            (Some(before), Some(after)) => Some(if middle - before < after - middle {
                before
            } else {
                after
            }),
            (before, after) => before.or(after),
        }
    }

    /// Splits the segment at `rank` and returns the upper part.
    pub(super) fn split_off(&mut self, rank: usize) -> Segment {
        let mut all = std::mem::take(self);
        let mut upper = Segment::with_room_for(all.len() - rank);
        *self = Segment::with_room_for(rank);
        self.entries.adopt_garbage(all.entries.settle());
        self.take_from(&mut all, 0..rank);
        let end = all.len();
        upper.take_from(&mut all, rank..end);
        upper
    }

    /// Appends the keys of the segment that follows.
    pub(super) fn append(&mut self, mut next: Segment) {
        self.entries.adopt_garbage(next.entries.settle());
        let end = next.len();
        self.take_from(&mut next, 0..end);
    }

    /// Appends some entries of a segment that the caller then drops.
    fn take_from(&mut self, other: &mut Segment, ranks: Range<usize>) {
        for rank in ranks {
            let position = other.position(rank);
            let entry = match other.target(rank) {
                Target::Record(address) => Stored::Record(other.records.get(address)),
                Target::Whole(index) => Stored::Whole(other.entries.take(index)),
            };
            self.push(position, entry);
        }
    }

    /// The bytes of this segment's own arrays.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.places.capacity() * size_of::<Place>()
            + self.records.allocated_bytes()
            + self.entries.allocated_bytes()
    }

    pub(super) fn last(&self) -> Option<(Position, EntryRef<'_>)> {
        let rank = self.len().checked_sub(1)?;
        Some((self.position(rank), self.entry(rank)))
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.places.shrink_to_fit();
    }

    /// Creates an empty segment with capacity for `key_count` keys plus a margin.
    fn with_room_for(key_count: usize) -> Segment {
        Segment::with_capacity(capacity_above(key_count))
    }

    pub(super) fn with_capacity(capacity: usize) -> Segment {
        Segment {
            places: Vec::with_capacity(capacity),
            ..Segment::default()
        }
    }

    /// Frees the outdated entries that a frozen view has kept. See [`Pages::settle`].
    pub(super) fn settle(&mut self) -> Vec<Garbage> {
        self.tidy();
        self.entries.settle()
    }

    /// See [`Pages::merge_patches`].
    pub(super) fn merge_patches(&mut self) -> usize {
        self.entries.merge_patches()
    }

    /// Frees the segment and passes its values to `take`. See [`Pages::into_values`].
    pub(super) fn into_values(self, take: impl FnMut(StoredValue)) {
        self.entries.into_values(take);
    }

    /// Appends an entry that sorts after all others.
    pub(super) fn push(&mut self, position: Position, entry: Stored<'_>) {
        self.insert(self.len(), position, entry);
    }

    /// Makes room for one more key.
    fn reserve_one(&mut self) {
        let length = self.places.len();
        if length == self.places.capacity() {
            self.places.reserve_exact(capacity_above(length) - length);
        }
    }

    /// Estimates the rank of a position: from the start of the segment's range, or from an earlier
    /// estimate. The second estimate is usually right to within three places.
    #[inline]
    pub(super) fn interpolate(
        &self,
        position: Position,
        (start, end): (Position, Position),
        earlier: Option<usize>,
    ) -> usize {
        let Some(last) = self.len().checked_sub(1) else {
            return 0;
        };
        // Halved positions have signed differences, which convert quickly.
        let distance =
            |from: Position, to: Position| ((to.0 / 2) as i64 - (from.0 / 2) as i64) as f64;
        let density = last as i64 as f64 / (distance(start, end) + 1.0);
        let (rank, from) = earlier.map_or((0, start), |rank| (rank, self.position(rank)));
        let places = (distance(from, position) * density) as isize;
        rank.saturating_add_signed(places).min(last)
    }

    /// Returns the number of keys before a position, given an estimate of it.
    #[inline]
    pub(super) fn lower_bound_near(&self, position: Position, estimate: usize) -> usize {
        let places = &self.places[..];
        let mut reach = REACH_MIN;
        loop {
            let low = estimate.saturating_sub(reach);
            let high = places.len().min(estimate + reach);
            if (low == 0 || places[low - 1].position < position.0)
                && (high == places.len() || places[high].position >= position.0)
            {
                return low + before(&places[low..high], position);
            }
            reach *= 4;
        }
    }
}

/// Returns the number of places in the smallest block that has room for more than `key_count`.
fn capacity_above(key_count: usize) -> usize {
    size_class((key_count + 1) * size_of::<Place>()) / size_of::<Place>()
}

/// The number of places before a position.
fn before(places: &[Place], position: Position) -> usize {
    places.partition_point(|place| place.position < position.0)
}

impl Defrag for Segment {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vector(&mut self.places);
        mover.parts(&mut [&mut self.records, &mut self.entries]);
    }
}

#[cfg(test)]
impl Segment {
    /// See [`Pages::changed_beside`].
    pub(super) fn changed_beside(&self, other: &Segment) -> (usize, usize) {
        self.entries.changed_beside(&other.entries)
    }

    /// See [`Heap::pages_beside`].
    pub(super) fn pages_beside(&self, other: &Segment) -> usize {
        self.records.pages_beside(&other.records)
    }

    /// Checks the invariants documented on the fields.
    pub(super) fn check(&self) {
        assert!(self.places.is_sorted_by_key(|place| place.position));
        let (mut addresses, mut indexes) = (Vec::new(), Vec::new());
        for rank in 0..self.len() {
            match self.target(rank) {
                Target::Record(address) => addresses.push(address),
                Target::Whole(index) => indexes.push(index),
            }
        }
        indexes.sort_unstable();
        assert!(indexes.into_iter().eq(0..self.entries.len()));
        self.records.check(addresses);
        self.entries.check();
    }
}
