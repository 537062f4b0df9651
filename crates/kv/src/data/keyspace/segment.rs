//! A segment: the keys of one contiguous range of positions.
//!
//! `places` is sorted by position and points into the unordered `entries`. An insertion shifts only
//! places, which take ten bytes each. A change therefore touches at most two entries, which keeps
//! copy-on-write cheap.
//!
//! Hashed positions are spread evenly, so a lookup estimates the rank by interpolation and searches
//! a window around it. If hash tags skew the positions, the window grows, and the search is still
//! logarithmic.

use super::entry::Entry;
use super::pages::Pages;
use super::position::{Placement, Position};
use crate::data::cache::prefetch;
use crate::data::{Garbage, Value};

/// A segment is split when it would exceed this many keys.
pub(super) const SEGMENT_KEYS_MAX: usize = 1_024;

/// The hard limit set by the width of [`Place::slot`]. A segment exceeds [`SEGMENT_KEYS_MAX`] only
/// if its keys share one position, because it cannot be split between them.
pub(super) const SEGMENT_KEYS_LIMIT: usize = 1 << 16;

/// The places that a search first examines on each side of its estimate: about one cache line.
pub(super) const REACH_MIN: usize = 7;

/// Maps a position to an entry. Packed so that one cache miss loads both fields.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(2))]
struct Place {
    position: u64,
    /// An index into `entries`.
    slot: u16,
}

impl Entry {
    /// Returns the bytes used in the segment plus the allocations of key and value.
    pub(crate) fn used_bytes(&self) -> usize {
        let in_segment = size_of::<Entry>() + size_of::<Place>();
        in_segment + self.key.heap_bytes() + self.value.heap_bytes()
    }
}

/// The keys of one contiguous range of positions.
#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    /// Sorted by position, then by key. Invariant: the slots are a permutation of the indexes of
    /// `entries`.
    places: Vec<Place>,
    /// Unordered.
    entries: Pages,
}

impl Segment {
    pub(super) fn len(&self) -> usize {
        self.places.len()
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
            match self.entry(rank).key.as_bytes().cmp(key) {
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

    fn slot(&self, rank: usize) -> usize {
        usize::from(self.places[rank].slot)
    }

    pub(super) fn entry(&self, rank: usize) -> &Entry {
        self.entries.get(self.slot(rank))
    }

    pub(super) fn entry_mut(&mut self, rank: usize) -> &mut Entry {
        self.entries.get_mut(self.slot(rank))
    }

    /// Prefetches the places around a rank, with their neighbours.
    #[inline]
    pub(super) fn prefetch_places(&self, rank: usize, reach: usize) {
        prefetch(&self.places[rank.saturating_sub(reach + 1)..self.len().min(rank + reach + 1)]);
    }

    #[inline]
    pub(super) fn prefetch_page(&self, rank: usize) {
        self.entries.prefetch_page(self.slot(rank));
    }

    #[inline]
    pub(super) fn prefetch_entry(&self, rank: usize) {
        self.entries.prefetch_entry(self.slot(rank));
    }

    /// The entries in the order of positions, from a rank on.
    pub(super) fn entries_from(&self, rank: usize) -> impl Iterator<Item = (Position, &Entry)> {
        let ranks = rank.min(self.len())..self.len();
        ranks.map(|rank| (self.position(rank), self.entry(rank)))
    }

    /// Inserts an entry at the rank that [`Segment::find`] returned.
    pub(super) fn insert(&mut self, rank: usize, position: Position, entry: Entry) {
        let slot = u16::try_from(self.entries.len());
        assert!(
            slot.is_ok(),
            "{SEGMENT_KEYS_LIMIT} keys share the position {position:?}"
        );
        self.reserve_one();
        let place = Place {
            position: position.0,
            slot: slot.unwrap_or(u16::MAX),
        };
        self.places.insert(rank, place);
        self.entries.push(entry);
    }

    pub(super) fn remove(
        &mut self,
        rank: usize,
        placement: &Placement,
        range: (Position, Position),
    ) -> Entry {
        let slot = self.places.remove(rank).slot;
        let last = self.entries.len() - 1;
        if usize::from(slot) != last {
            let moved = self.entries.get(last).key.clone();
            let moved_rank = self.find(placement.position(&moved), &moved, range);
            let moved_rank =
                moved_rank.unwrap_or_else(|_| panic!("{moved:?} is not in its segment"));
            self.places[moved_rank].slot = slot;
        }
        let removed = self.entries.swap_remove(usize::from(slot));
        if self.places.capacity() > 32 && self.len() < self.places.capacity() / 2 {
            self.places.shrink_to(self.len() + self.len() / 8);
        }
        removed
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
        self.entries.adopt_garbage(all.settle());
        for (index, (position, entry)) in all.into_sorted().enumerate() {
            let half = if index < rank { &mut *self } else { &mut upper };
            half.push(position, entry);
        }
        upper
    }

    /// Appends the keys of the segment that follows.
    pub(super) fn append(&mut self, mut next: Segment) {
        self.entries.adopt_garbage(next.settle());
        for (position, entry) in next.into_sorted() {
            self.push(position, entry);
        }
    }

    /// The bytes of this segment's own arrays.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.places.capacity() * size_of::<Place>() + self.entries.allocated_bytes()
    }

    pub(super) fn last(&self) -> Option<(Position, &Entry)> {
        let rank = self.len().checked_sub(1)?;
        Some((self.position(rank), self.entry(rank)))
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.places.shrink_to_fit();
    }

    /// Creates an empty segment with capacity for `key_count` keys plus a margin.
    fn with_room_for(key_count: usize) -> Segment {
        Segment::with_capacity(key_count + key_count / 8)
    }

    pub(super) fn with_capacity(capacity: usize) -> Segment {
        Segment {
            places: Vec::with_capacity(capacity),
            entries: Pages::with_capacity(capacity),
        }
    }

    /// The entries with their positions, in order.
    fn into_sorted(self) -> impl Iterator<Item = (Position, Entry)> {
        let mut entries = self.entries;
        let places = self.places.into_iter();
        places.map(move |place| (Position(place.position), entries.take(place.slot.into())))
    }

    /// See [`Pages::settle`].
    pub(super) fn settle(&mut self) -> Vec<Garbage> {
        self.entries.settle()
    }

    /// Frees the segment and passes its values to `take`. See [`Pages::into_values`].
    pub(super) fn into_values(self, take: impl FnMut(Value)) {
        self.entries.into_values(take);
    }

    /// Appends an entry that sorts after all others.
    pub(super) fn push(&mut self, position: Position, entry: Entry) {
        self.insert(self.len(), position, entry);
    }

    /// Makes room for one more key. Grows by an eighth, because doubling would waste too much
    /// memory.
    fn reserve_one(&mut self) {
        let length = self.places.len();
        if length == self.places.capacity() {
            self.places.reserve_exact((length / 8).max(4));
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

/// The number of places before a position.
fn before(places: &[Place], position: Position) -> usize {
    places.partition_point(|place| place.position < position.0)
}

#[cfg(test)]
impl Segment {
    /// See [`Pages::changed_beside`].
    pub(super) fn changed_beside(&self, other: &Segment) -> (usize, usize) {
        self.entries.changed_beside(&other.entries)
    }

    /// Checks the invariants documented on the fields.
    pub(super) fn check(&self) {
        assert_eq!(self.places.len(), self.entries.len());
        assert!(self.places.is_sorted_by_key(|place| place.position));
        let mut slots: Vec<usize> = (0..self.len()).map(|rank| self.slot(rank)).collect();
        slots.sort_unstable();
        assert!(slots.into_iter().eq(0..self.entries.len()));
        self.entries.check();
    }
}
