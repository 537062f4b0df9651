//! The keyspace: an ordered map of all keys of one database.
//!
//! Keys are ordered by [`Position`]: the slot, then a keyed hash. They are stored in *segments*,
//! contiguous ranges of up to about a thousand keys. A directory maps a position to its segment. A
//! full segment splits at its median key, so uneven positions do no harm. A million keys with one
//! hash tag need as many segments as a million keys without one.
//!
//! A small key is one [record] of bytes, together with its value. It needs no allocation of its own, and
//! 23 bytes beyond its text. Other keys are whole [`Entry`]s. Readers see both as an [`EntryRef`].
//!
//! A lookup first tries the key's [hint](hints). The lookups of a batch are [prefetched](mod@prefetch).
//!
//! All iteration uses the order of positions:
//!
//! - A SCAN cursor is a position. It needs no state on any node and survives splits and merges,
//!   because a key's position never changes.
//! - The keys of a slot form one range.
//! - All parts are reference-counted and immutable while shared. Copying the top of the directory
//!   therefore freezes the keyspace, and each later write pays a small part of the copying.

mod builder;
mod directory;
mod entry;
mod estimate;
mod heap;
mod hints;
mod key;
mod pages;
mod position;
mod prefetch;
mod record;
mod repack;
mod segment;
mod sweep;

use std::collections::VecDeque;
use std::sync::Arc;

use buggify::Point;

use super::count::{Count, RecordCounter};
use super::garbage::GarbageQueue;
use super::tree::Garbage;
use super::values::{Buffer, StoredValue, ValueRef};
use crate::data::defrag::defrag_fields;
use crate::work::meter;

pub(crate) use builder::{Builder, PushError};
use directory::{At, Directory, Shelf};
pub(crate) use entry::{Entry, EntryRef, NewEntry};
use hints::{Hints, Label};
pub use key::Key;
pub(crate) use position::{Placement, Position};
pub use position::{SLOT_COUNT, key_slot};
pub(crate) use prefetch::{GROUP_KEYS, Probe, prefetch};
pub(crate) use repack::SparseKeys;
use segment::{SEGMENT_KEYS_MAX, Segment, Stored};
pub(crate) use sweep::{Keeps, Sweep, fetch_cold};

/// A segment with fewer keys merges with a neighbour if both fit into one.
const SEGMENT_KEYS_MIN: usize = SEGMENT_KEYS_MAX / 8;

/// The maximum size of a merged segment. The margin keeps splits and merges from alternating.
const MERGED_KEYS_MAX: usize = SEGMENT_KEYS_MAX / 4 * 3;

/// The keys of one database, ordered by position.
#[derive(Clone, Debug)]
pub(crate) struct Keyspace {
    /// Invariant: no segment is empty, unless it is the only one.
    directory: Directory,
    key_count: usize,
    totals: Totals,
    placement: Placement,
    hints: Hints,
}

/// Sums over all entries.
#[derive(Clone, Copy, Debug)]
struct Totals {
    hash: u64,
    /// The size, as `maxmemory` counts it.
    count: Count,
    /// Set for the system database, whose entries count differently.
    counter: Option<RecordCounter>,
}

impl Totals {
    #[inline]
    fn add(&mut self, entry: EntryRef<'_>) {
        self.hash = self.hash.wrapping_add(entry.rolling_hash());
        self.count.add(entry, self.counter);
    }

    #[inline]
    fn subtract(&mut self, entry: EntryRef<'_>) {
        self.hash = self.hash.wrapping_sub(entry.rolling_hash());
        self.count.subtract(entry, self.counter);
    }

    fn join(&mut self, other: Totals) {
        self.hash = self.hash.wrapping_add(other.hash);
        self.count.join(other.count);
    }
}

/// The location of a key, or its insertion point. Valid until the next insertion or removal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    position: Position,
    segment: At,
    rank: usize,
}

impl Place {
    fn new(position: Position, segment: At, rank: usize) -> Place {
        Place {
            position,
            segment,
            rank,
        }
    }
}

impl Keyspace {
    pub(crate) fn of_kind(placement: Placement, counter: Option<RecordCounter>) -> Self {
        Keyspace {
            directory: Directory::of_one(),
            key_count: 0,
            totals: Totals {
                hash: 0,
                count: Count::default(),
                counter,
            },
            placement,
            hints: Hints::default(),
        }
    }

    /// Inserts an entry at the insertion point returned by [`Keyspace::find`].
    pub(crate) fn insert(&mut self, place: Place, entry: NewEntry<'_>) {
        let mut buffer = Buffer::new();
        let record = self.packs().then(|| entry.pack(&mut buffer)).flatten();
        let segment = self.directory.get_mut(place.segment);
        match record {
            Some(record) => segment.insert(place.rank, place.position, Stored::Record(record)),
            None => segment.insert(
                place.rank,
                place.position,
                Stored::Whole(entry.into_entry()),
            ),
        }
        self.totals.add(segment.entry(place.rank));
        self.key_count += 1;
        let is_full = segment.len() >= SEGMENT_KEYS_MAX;
        if is_full || buggify::point(Point::KeySegmentCutEarly) {
            self.split(place.segment);
        }
    }

    /// Replaces an entry found by [`Keyspace::find`]. Its old value goes to `garbage`.
    #[inline]
    pub(crate) fn replace(
        &mut self,
        place: Place,
        entry: NewEntry<'_>,
        garbage: &mut GarbageQueue,
    ) {
        let mut buffer = Buffer::new();
        let record = self.packs().then(|| entry.pack(&mut buffer)).flatten();
        let (segment, rank) = (self.directory.get_mut(place.segment), place.rank);
        self.totals.subtract(segment.entry(rank));
        if let Some(record) = record {
            self.totals.add(record.view());
            if let Some(old) = segment.replace(rank, Stored::Record(record), &self.placement) {
                garbage.add_value(old.value);
            }
            return;
        }
        if let Some(old) = segment.whole_mut(rank) {
            entry.value.replace(&mut old.value, garbage);
            (old.version, old.expire_at) = (entry.version, entry.expire_at);
        } else {
            segment.replace(rank, Stored::Whole(entry.into_entry()), &self.placement);
        }
        self.totals.add(segment.entry(rank));
    }

    /// Calls `change` on an entry found by [`Keyspace::find`]. It must keep the key, and must not unwind.
    #[inline]
    pub(crate) fn change<R>(&mut self, place: Place, change: impl FnOnce(&mut Entry) -> R) -> R {
        let mut unpacked = None;
        let result = change(self.begin_change(place, &mut unpacked));
        self.end_change(place, unpacked);
        result
    }

    /// Returns an entry for writing. A record is copied to `unpacked` for that.
    fn begin_change<'a>(
        &'a mut self,
        place: Place,
        unpacked: &'a mut Option<Entry>,
    ) -> &'a mut Entry {
        let segment = self.directory.get_mut(place.segment);
        let entry = segment.entry(place.rank);
        self.totals.subtract(entry);
        if let ValueRef::Packed(_) = entry.value {
            return unpacked.insert(entry.to_entry());
        }
        segment.whole_mut(place.rank).expect("it is no record")
    }

    /// Stores a changed entry in the form that suits it now.
    fn end_change(&mut self, place: Place, unpacked: Option<Entry>) {
        let entry = match unpacked {
            Some(entry) => entry,
            None => match self.directory.get(place.segment).entry(place.rank) {
                whole if self.packs() && whole.is_small() => whole.to_entry(),
                whole => return self.totals.add(whole),
            },
        };
        self.totals.add(entry.view());
        let (segment, mut buffer) = (self.directory.get_mut(place.segment), Buffer::new());
        match entry.pack(&mut buffer) {
            Some(record) => segment.replace(place.rank, Stored::Record(record), &self.placement),
            None => segment.replace(place.rank, Stored::Whole(entry), &self.placement),
        };
    }

    /// Removes an entry found by [`Keyspace::find`].
    pub(crate) fn remove(&mut self, place: Place) -> Entry {
        let segment = self.directory.get_mut(place.segment);
        let entry = segment.entry(place.rank);
        self.totals.subtract(entry);
        let unpacked = matches!(entry.value, ValueRef::Packed(_)).then(|| entry.to_entry());
        let removed = segment.remove(place.rank, &self.placement).or(unpacked);
        self.key_count -= 1;
        if segment.len() < SEGMENT_KEYS_MIN {
            self.merge(place.segment);
        }
        removed.expect("an entry is whole or a record")
    }

    /// Removes all keys and returns their segments, so the caller can free them gradually.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = DetachedSegment> + use<> {
        self.take().directory.into_segments().map(DetachedSegment)
    }

    /// Moves all keys into a new keyspace.
    pub(crate) fn take(&mut self) -> Keyspace {
        let empty = Keyspace::of_kind(self.placement.clone(), self.totals.counter);
        std::mem::replace(self, empty)
    }

    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    /// The sum of the hashes of all entries.
    pub(crate) fn sum(&self) -> u64 {
        self.totals.hash
    }

    /// The size of all entries, as `maxmemory` counts it.
    #[inline]
    pub(crate) fn count(&self) -> Count {
        self.totals.count
    }

    /// Returns `Ok` with the key's place, or `Err` with its insertion point.
    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Result<Place, Place> {
        self.locate(key).map(|(place, _)| place)
    }

    pub(crate) fn position(&self, key: &[u8]) -> Position {
        self.placement.position(key)
    }

    /// Returns an entry found by [`Keyspace::find`].
    #[inline]
    pub(crate) fn entry(&self, place: Place) -> EntryRef<'_> {
        self.directory.get(place.segment).entry(place.rank)
    }

    #[inline]
    pub(crate) fn lookup(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.locate(key).ok().map(|(_, entry)| entry)
    }

    /// All entries, in the order of positions.
    pub(crate) fn entries(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.directory
            .segments()
            .flat_map(|segment| segment.entries_from(0))
            .map(|(_, entry)| entry)
            .inspect(|entry| meter::charge_read(entry.key.len()))
    }

    /// All entries at or after a position, in the order of positions.
    pub(crate) fn entries_from(
        &self,
        from: Position,
    ) -> impl Iterator<Item = (Position, EntryRef<'_>)> {
        let first = self.directory.find(from);
        let rank = self.directory.get(first).lower_bound(from);
        let rest = self
            .directory
            .from(first)
            .skip(1)
            .flat_map(|segment| segment.entries_from(0));
        let entries = self.directory.get(first).entries_from(rank).chain(rest);
        entries.inspect(|(_, entry)| meter::charge_read(entry.key.len()))
    }

    /// Counts the keys in `from..end`. An `end` of `None` is unbounded.
    pub(crate) fn count_between(&self, from: Position, end: Option<Position>) -> usize {
        let first = self.directory.find(from);
        let last = end.map(|end| self.directory.find(end));
        let mut count = 0;
        let mut at = Some(first);
        while let Some(here) = at
            && last.is_none_or(|last| here < last)
        {
            count += self.directory.get(here).len();
            at = self.directory.behind(here);
        }
        if let (Some(end), Some(last)) = (end, last) {
            count += self.directory.get(last).lower_bound(end);
        }
        count.saturating_sub(self.directory.get(first).lower_bound(from))
    }

    /// Picks an entry uniformly at random.
    ///
    /// Uses rejection sampling: picks a segment and a rank up to the largest segment size, and
    /// retries if that rank is empty. Keys in small segments are therefore not favoured.
    pub(crate) fn random_entry(&self, mut random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        const ATTEMPTS_MAX: u32 = 256;
        if self.key_count == 0 {
            return None;
        }
        // With few segments, all may be nearly empty. Measuring them is cheap and avoids retries.
        let few = self.directory.len() <= 8;
        let first = self.directory.segments().take(8);
        let largest = first.map(Segment::len).max();
        let places = largest.filter(|_| few).unwrap_or(SEGMENT_KEYS_MAX) as u64;
        let mut last = self.directory.find(Position::FIRST);
        for _ in 0..ATTEMPTS_MAX {
            let Some(segment) = self.directory.draw(random(), random()) else {
                continue;
            };
            last = segment;
            let segment = self.directory.get(segment);
            let rank = (random() % places) as usize;
            if rank < segment.len() {
                return Some(segment.entry(rank));
            }
        }
        let segment = self.directory.get(last);
        let rank = (random() % segment.len() as u64) as usize;
        Some(segment.entry(rank))
    }

    /// Returns a copy-on-write view of the current keys.
    pub(crate) fn freeze(&self) -> FrozenKeyspace {
        FrozenKeyspace {
            key_count: self.key_count,
            shelves: self.directory.shelves().collect(),
        }
    }

    /// Merges the patches of the segment at `position` into its pages, once no frozen view shares
    /// them. Passes replaced data to `discard`. Returns the start of the next segment.
    pub(crate) fn settle_patches(
        &mut self,
        position: Position,
        discard: impl FnMut(Garbage),
    ) -> Option<Position> {
        let at = self.directory.find(position);
        if let Some(segment) = self.directory.get_unshared(at) {
            segment.settle().into_iter().for_each(discard);
        }
        let next = self.directory.behind(at)?;
        Some(self.directory.range(next).0)
    }

    /// Returns the bytes of the directory and segments, excluding the allocations of whole entries.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let segments = self.directory.segments().map(Segment::allocated_bytes);
        segments.sum::<usize>() + self.directory.allocated_bytes()
    }

    /// Returns the bytes that a key uses in its segment and in its own allocations.
    pub(crate) fn used_bytes(&self, key: &[u8]) -> Option<usize> {
        let place = self.find(key).ok()?;
        Some(self.directory.get(place.segment).used_bytes(place.rank))
    }

    /// Returns false for the system database. Its readers borrow values, so all its entries are whole.
    #[inline]
    fn packs(&self) -> bool {
        self.totals.counter.is_none()
    }

    /// Finds a key by its hint, or else by its position.
    fn locate(&self, key: &[u8]) -> Result<(Place, EntryRef<'_>), Place> {
        let label = Label::of(key);
        if let Some((at, rank)) = self.hints.get(label)
            && let Some(segment) = self.directory.get_checked(at)
            && rank < segment.len()
            && let entry = segment.entry(rank)
            && entry.key == key
        {
            return Ok((Place::new(segment.position(rank), at, rank), entry));
        }
        let position = self.placement.position(key);
        let at = self.directory.find(position);
        let segment = self.directory.get(at);
        let found = segment.find(position, key, self.directory.range(at));
        let rank = found.map_err(|rank| Place::new(position, at, rank))?;
        self.hints.set(label, at, rank);
        Ok((Place::new(position, at, rank), segment.entry(rank)))
    }

    fn split(&mut self, at: At) {
        let segment = self.directory.get_mut(at);
        let Some(rank) = segment.split_rank() else {
            return;
        };
        let start = segment.position(rank);
        let upper = segment.split_off(rank);
        self.directory.insert_behind(at, start, upper);
    }

    /// Merges a segment with its smaller neighbour, if both fit into one or nothing has to move.
    fn merge(&mut self, at: At) {
        let directory = &mut self.directory;
        let length = |at: &At| directory.get(*at).len();
        let neighbours = [directory.before(at), directory.behind(at)];
        let smaller = neighbours.into_iter().flatten().min_by_key(length);
        let Some(neighbour) = smaller else {
            return;
        };
        let fits = length(&at) + length(&neighbour) <= MERGED_KEYS_MAX || length(&at) == 0;
        if !fits {
            return;
        }
        let (lower, upper) = (at.min(neighbour), at.max(neighbour));
        let start = directory.range(lower).0;
        let moved = directory.remove(upper);
        // Look the segment up again: shelves may have merged too.
        let lower = directory.find(start);
        directory.get_mut(lower).append(moved);
    }
}

defrag_fields!(Keyspace: directory);

#[cfg(test)]
impl Keyspace {
    /// The number of segments that a frozen view shares.
    pub(crate) fn shared_segments(&self) -> usize {
        self.directory.shared_segments()
    }
}

/// A segment of a flushed database.
#[derive(Debug)]
pub(crate) struct DetachedSegment(Arc<Segment>);

impl DetachedSegment {
    /// Frees the segment and passes its values to `take`. Data shared with a frozen view stays
    /// alive.
    pub(crate) fn free(self, take: impl FnMut(StoredValue)) {
        if let Some(segment) = Arc::into_inner(self.0) {
            segment.into_values(take);
        }
    }
}

/// A frozen view of a keyspace, consumed shelf by shelf.
#[derive(Clone, Debug)]
pub(crate) struct FrozenKeyspace {
    key_count: usize,
    shelves: VecDeque<Arc<Shelf>>,
}

impl FrozenKeyspace {
    /// Returns the number of keys at the time of freezing.
    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    /// Iterates over the remaining entries by position.
    pub(crate) fn entries(&self) -> impl Iterator<Item = EntryRef<'_>> {
        let segments = self.shelves.iter().flat_map(|shelf| shelf.segments());
        let entries = segments.flat_map(|segment| segment.entries_from(0));
        entries.map(|(_, entry)| entry)
    }

    /// Removes the next shelf from the view and returns its segments.
    pub(crate) fn take_shelf(&mut self) -> Option<VecDeque<FrozenSegment>> {
        let shelf = self.shelves.pop_front()?;
        let segments = shelf.segments().iter().cloned();
        Some(segments.map(FrozenSegment).collect())
    }
}

/// A frozen view of a segment. While it exists, the keyspace copies the segment before a change.
#[derive(Clone, Debug)]
pub(crate) struct FrozenSegment(Arc<Segment>);

impl FrozenSegment {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn entry(&self, rank: usize) -> EntryRef<'_> {
        self.0.entry(rank)
    }

    /// Returns true if all entries are records, which bounds the segment's memory.
    pub(crate) fn has_only_records(&self) -> bool {
        self.0.has_only_records()
    }

    /// See [`DetachedSegment::free`].
    pub(crate) fn free(self, take: impl FnMut(StoredValue)) {
        DetachedSegment(self.0).free(take);
    }
}

#[cfg(test)]
mod tests;
