//! The keyspace: all keys of one database, in one order.
//!
//! Every key has a [`Position`]: its slot, then a keyed hash. The keys are kept in the order of their
//! positions, in *segments* of at most about a thousand keys, each a contiguous range. A directory
//! of their first positions finds the segment of a key (module `directory`). A segment that fills up is
//! cut at its middle key, not at the middle of its range, so it does not matter how positions are
//! spread: a million keys with one hash tag, all in one slot, make the same thousand segments as a
//! million keys without.
//!
//! That one order serves everything that walks keys. SCAN's cursor is a position, so it needs no
//! state on any node and survives every change of the segments: a key that stays keeps its position
//! and is met. The keys of a slot are one range. And because everything is shared by reference count
//! and left as it is while it is shared, a copy of the directory's top is a frozen view of the whole
//! keyspace, whose price is paid by the changes that follow, a little by each.

mod builder;
mod directory;
mod entry;
mod key;
mod pages;
mod position;
mod segment;

use std::collections::VecDeque;
use std::sync::Arc;

use buggify::Point;

use crate::memory::entry_bytes;
use crate::tree::Garbage;
use crate::types::Value;

pub(crate) use builder::{Builder, PushError};
use directory::{At, Directory, Shelf};
pub(crate) use entry::Entry;
pub use key::Key;
pub(crate) use position::{Placement, Position};
pub use position::{SLOT_COUNT, key_slot};
use segment::{SEGMENT_KEYS_MAX, Segment};

/// A segment with fewer keys is merged with a neighbour, when they fit together.
const SEGMENT_KEYS_MIN: usize = SEGMENT_KEYS_MAX / 8;

/// The largest result of a merge: far enough from a split that the two do not alternate.
const MERGED_KEYS_MAX: usize = SEGMENT_KEYS_MAX / 4 * 3;

/// The keys of one database, ordered by position.
#[derive(Clone, Debug)]
pub(crate) struct Keyspace {
    /// The segments. Invariant: none is empty, unless it is the only one.
    directory: Directory,
    /// The number of keys.
    key_count: usize,
    /// The sum of the hashes of all entries but the one at `open`.
    sum: u64,
    /// The bytes that the same entries count towards `maxmemory`.
    data_bytes: u64,
    /// The entry that was handed out last to be changed. It is added to `sum` when it cannot change any
    /// more: before anything else is changed.
    open: Option<Place>,
    placement: Placement,
}

/// Where a key is, or where it has to be inserted. Valid until the next insertion or removal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    position: Position,
    segment: At,
    rank: usize,
}

impl Keyspace {
    pub(crate) fn new(placement: Placement) -> Self {
        Keyspace {
            directory: Directory::of_one(),
            key_count: 0,
            sum: 0,
            data_bytes: 0,
            open: None,
            placement,
        }
    }

    /// Inserts an entry at the place where [`Keyspace::find`] did not find its key.
    pub(crate) fn insert(&mut self, place: Place, entry: Entry) {
        let Place {
            position,
            segment,
            rank,
        } = place;
        self.settle();
        self.sum = self.sum.wrapping_add(entry.rolling_hash());
        self.data_bytes += entry_bytes(&entry);
        let changed = self.directory.get_mut(segment);
        changed.insert(rank, position, entry);
        self.key_count += 1;
        let is_full = changed.len() > SEGMENT_KEYS_MAX;
        if is_full || buggify::point(Point::KeySegmentCutEarly) {
            self.split(segment);
        }
    }

    /// Removes the entry at a place where [`Keyspace::find`] found its key.
    pub(crate) fn remove(&mut self, place: Place) -> Entry {
        self.settle();
        let range = self.directory.range(place.segment);
        let segment = self.directory.get_mut(place.segment);
        let entry = segment.remove(place.rank, &self.placement, range);
        let is_small = segment.len() < SEGMENT_KEYS_MIN;
        self.key_count -= 1;
        self.sum = self.sum.wrapping_sub(entry.rolling_hash());
        self.data_bytes -= entry_bytes(&entry);
        if is_small {
            self.merge(place.segment);
        }
        entry
    }

    /// The entry at a place where [`Keyspace::find`] found its key, to be changed.
    pub(crate) fn entry_mut(&mut self, place: Place) -> &mut Entry {
        self.settle();
        let entry = self.directory.get_mut(place.segment).entry_mut(place.rank);
        self.sum = self.sum.wrapping_sub(entry.rolling_hash());
        self.data_bytes -= entry_bytes(entry);
        self.open = Some(place);
        entry
    }

    /// Takes all keys out. They are returned in pieces, for the caller to free when it likes.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = DetachedSegment> + use<> {
        let emptied = std::mem::replace(self, Keyspace::new(self.placement.clone()));
        emptied.directory.into_segments().map(DetachedSegment)
    }

    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    /// The sum of the hashes of all entries.
    pub(crate) fn sum(&self) -> u64 {
        let open = self
            .open
            .map_or(0, |place| self.entry(place).rolling_hash());
        self.sum.wrapping_add(open)
    }

    /// The bytes that all entries count towards `maxmemory`.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.data_bytes + self.open.map_or(0, |place| entry_bytes(self.entry(place)))
    }

    /// The place of a key: `Ok` when the key is there.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Place, Place> {
        let position = self.placement.position(key);
        let segment = self.directory.find(position);
        let range = self.directory.range(segment);
        let found = self.directory.get(segment).find(position, key, range);
        match found {
            Ok(rank) => Ok(Place {
                position,
                segment,
                rank,
            }),
            Err(rank) => Err(Place {
                position,
                segment,
                rank,
            }),
        }
    }

    /// The entry at a place where [`Keyspace::find`] found its key.
    pub(crate) fn entry(&self, place: Place) -> &Entry {
        self.directory.get(place.segment).entry(place.rank)
    }

    /// The entry of a key.
    pub(crate) fn lookup(&self, key: &[u8]) -> Option<&Entry> {
        self.find(key).ok().map(|place| self.entry(place))
    }

    /// All entries, in the order of positions.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.directory
            .segments()
            .flat_map(|segment| segment.entries_from(0))
            .map(|(_, entry)| entry)
    }

    /// All entries at or after a position, in the order of positions.
    pub(crate) fn entries_from(&self, from: Position) -> impl Iterator<Item = (Position, &Entry)> {
        let first = self.directory.find(from);
        let rank = self.directory.get(first).lower_bound(from);
        let rest = self
            .directory
            .from(first)
            .skip(1)
            .flat_map(|segment| segment.entries_from(0));
        self.directory.get(first).entries_from(rank).chain(rest)
    }

    /// The number of keys at or after `from` and before `end`, where `None` is the end of all.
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

    /// A uniformly chosen entry. `random` is called for each random number that is needed.
    ///
    /// Takes a segment, then a place among as many as a full one has, and starts over when nothing
    /// is there: that way a key of a small segment is no more likely than any other.
    pub(crate) fn random_entry(&self, mut random: impl FnMut() -> u64) -> Option<&Entry> {
        const ATTEMPTS_MAX: u32 = 256;
        if self.key_count == 0 {
            return None;
        }
        // A few segments can all be far from full, and are cheap to measure.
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

    /// All segments, shared as they are now. What is changed later is copied first.
    pub(crate) fn freeze(&self) -> FrozenKeyspace {
        FrozenKeyspace {
            key_count: self.key_count,
            shelves: self.directory.shelves().collect(),
        }
    }

    /// Tidies up the segment that has a position, after a frozen view is gone: what stands beside a page that
    /// was shared goes into it. `discard` gets what is to be freed. Returns the first position of the next
    /// segment.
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

    /// The bytes of the directory and of the arrays of all segments, without what keys and values
    /// allocate themselves.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let segments = self.directory.segments().map(Segment::allocated_bytes);
        segments.sum::<usize>() + self.directory.allocated_bytes()
    }

    /// Adds what the entry that was handed out has become.
    fn settle(&mut self) {
        if let Some(place) = self.open.take() {
            let entry = self.directory.get(place.segment).entry(place.rank);
            self.sum = self.sum.wrapping_add(entry.rolling_hash());
            self.data_bytes += entry_bytes(entry);
        }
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

    /// Merges a segment with the smaller of its neighbours, if the two fit into one or if there is
    /// nothing to move.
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
        // Where it is may have changed: shelves merge, too.
        let lower = directory.find(start);
        directory.get_mut(lower).append(moved);
    }
}

#[cfg(test)]
impl Keyspace {
    /// The number of segments that a frozen view shares.
    pub(crate) fn shared_segments(&self) -> usize {
        self.directory.shared_segments()
    }
}

/// A piece of a database that was emptied.
#[derive(Debug)]
pub(crate) struct DetachedSegment(Arc<Segment>);

impl DetachedSegment {
    /// Frees all but the values, which `take` gets. What a frozen view shares is left to that.
    pub(crate) fn free(self, take: impl FnMut(Value)) {
        if let Some(segment) = Arc::into_inner(self.0) {
            segment.into_values(take);
        }
    }
}

/// A keyspace as it was when it was frozen: the segments of its shelves, to be used up in order.
#[derive(Clone, Debug)]
pub(crate) struct FrozenKeyspace {
    key_count: usize,
    shelves: VecDeque<Arc<Shelf>>,
}

impl FrozenKeyspace {
    /// The number of keys when it was frozen.
    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    /// The entries that are left, in the order of positions.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        let segments = self.shelves.iter().flat_map(|shelf| shelf.segments());
        let entries = segments.flat_map(|segment| segment.entries_from(0));
        entries.map(|(_, entry)| entry)
    }

    /// The segments of the next shelf; it is this view's no more.
    pub(crate) fn take_shelf(&mut self) -> Option<VecDeque<FrozenSegment>> {
        let shelf = self.shelves.pop_front()?;
        let segments = shelf.segments().iter().cloned();
        Some(segments.map(FrozenSegment).collect())
    }
}

/// A segment as it was when it was frozen. As long as this lives, a change of the keyspace's own copy
/// copies it first.
#[derive(Clone, Debug)]
pub(crate) struct FrozenSegment(Arc<Segment>);

impl FrozenSegment {
    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The entry at a rank of the order of positions.
    pub(crate) fn entry(&self, rank: usize) -> &Entry {
        self.0.entry(rank)
    }
}

#[cfg(test)]
mod tests;
