//! The directory, which maps a position to its segment.
//!
//! It is a two-level tree. A *shelf* holds about a hundred neighbouring segments, and the directory
//! holds the shelves. Both levels use binary search over start positions.
//!
//! Freezing ten million keys copies only a few hundred shelf references. The rest is copied on
//! write: a shelf's references, a segment's two lists, and single entries (see `pages`). Splitting
//! a segment is cheap too, because it shifts only one shelf.

use std::sync::Arc;

use super::position::Position;
use super::segment::Segment;
use crate::data::defrag::{Defrag, Mover, defrag_fields};

/// A shelf is cut in two when it would exceed this many segments.
pub(super) const SHELF_SEGMENTS_MAX: usize = 128;

/// A shelf with fewer segments is merged with a neighbour, when they fit together.
const SHELF_SEGMENTS_MIN: usize = SHELF_SEGMENTS_MAX / 8;

/// The size of a newly built shelf, and the limit for a merged one. It leaves room before the next
/// split.
const SHELF_SEGMENTS_FILLED: usize = SHELF_SEGMENTS_MAX / 4 * 3;

/// The location of a segment. It sorts in segment order, and is valid until a segment is added or
/// removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct At {
    pub(super) shelf: usize,
    pub(super) slot: usize,
}

/// All segments, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    /// The first position of the range of each shelf, ascending.
    starts: Vec<u64>,
    /// The shelves, parallel to `starts`. Invariant: none is empty.
    shelves: Vec<Arc<Shelf>>,
    segment_count: usize,
}

/// Neighbouring segments.
#[derive(Clone, Debug, Default)]
pub(super) struct Shelf {
    /// The first position of the range of each segment, ascending.
    starts: Vec<u64>,
    /// The segments, parallel to `starts`.
    segments: Vec<Arc<Segment>>,
}

impl Directory {
    /// One empty segment for all positions.
    pub(super) fn of_one() -> Directory {
        let mut directory = Directory::default();
        directory.push(Position::FIRST, Segment::default());
        directory
    }

    pub(super) fn len(&self) -> usize {
        self.segment_count
    }

    /// The segment whose range has a position.
    pub(super) fn find(&self, position: Position) -> At {
        let shelf = last_at_or_before(&self.starts, position);
        At {
            shelf,
            slot: last_at_or_before(&self.shelves[shelf].starts, position),
        }
    }

    pub(super) fn get(&self, at: At) -> &Segment {
        &self.shelves[at.shelf].segments[at.slot]
    }

    /// Like [`Directory::get`], for a location that may be outdated.
    pub(super) fn get_checked(&self, at: At) -> Option<&Segment> {
        Some(self.shelves.get(at.shelf)?.segments.get(at.slot)?)
    }

    /// Returns the segment for modification, copying it first if a frozen view shares it.
    pub(super) fn get_mut(&mut self, at: At) -> &mut Segment {
        let shelf = Arc::make_mut(&mut self.shelves[at.shelf]);
        Arc::make_mut(&mut shelf.segments[at.slot])
    }

    /// Returns the segment for modification, or `None` if a frozen view shares it.
    pub(super) fn get_unshared(&mut self, at: At) -> Option<&mut Segment> {
        let shelf = Arc::get_mut(&mut self.shelves[at.shelf])?;
        Arc::get_mut(&mut shelf.segments[at.slot])
    }

    /// The first position of a segment and that of the next.
    pub(super) fn range(&self, at: At) -> (Position, Position) {
        let starts = &self.shelves[at.shelf].starts;
        let end = starts
            .get(at.slot + 1)
            .or_else(|| self.starts.get(at.shelf + 1));
        let end = end.copied().unwrap_or(u64::MAX);
        (Position(starts[at.slot]), Position(end))
    }

    /// The segment before this one.
    pub(super) fn before(&self, at: At) -> Option<At> {
        if let Some(slot) = at.slot.checked_sub(1) {
            return Some(At { slot, ..at });
        }
        let shelf = at.shelf.checked_sub(1)?;
        let slot = self.shelves[shelf].segments.len() - 1;
        Some(At { shelf, slot })
    }

    /// Returns the next segment.
    pub(super) fn behind(&self, at: At) -> Option<At> {
        if at.slot + 1 < self.shelves[at.shelf].segments.len() {
            let slot = at.slot + 1;
            return Some(At { slot, ..at });
        }
        let shelf = at.shelf + 1;
        (shelf < self.shelves.len()).then_some(At { shelf, slot: 0 })
    }

    /// All segments, from one on.
    pub(super) fn from(&self, at: At) -> impl Iterator<Item = &Segment> {
        let first = &self.shelves[at.shelf].segments[at.slot..];
        let rest = self.shelves[at.shelf + 1..].iter();
        let rest = rest.flat_map(|shelf| &shelf.segments);
        first.iter().chain(rest).map(Arc::as_ref)
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &Segment> {
        let shelves = self.shelves.iter();
        shelves.flat_map(|shelf| &shelf.segments).map(Arc::as_ref)
    }

    /// All segments, for modification.
    pub(super) fn segments_mut(&mut self) -> impl Iterator<Item = &mut Segment> {
        let shelves = self.shelves.iter_mut().map(Arc::make_mut);
        (shelves.flat_map(|shelf| &mut shelf.segments)).map(Arc::make_mut)
    }

    /// All segments, taken out.
    pub(super) fn into_segments(self) -> impl Iterator<Item = Arc<Segment>> {
        self.shelves.into_iter().flat_map(|shelf| {
            let shelf = Arc::unwrap_or_clone(shelf);
            shelf.segments
        })
    }

    /// All shelves, shared as they are now.
    pub(super) fn shelves(&self) -> impl Iterator<Item = Arc<Shelf>> {
        self.shelves.iter().cloned()
    }

    /// Picks a segment uniformly from two random numbers. Returns `None` for an unused slot, and
    /// the caller draws again. That usually happens less than half the time.
    pub(super) fn draw(&self, shelf: u64, slot: u64) -> Option<At> {
        let shelf = (shelf % self.shelves.len() as u64) as usize;
        let count = self.shelves[shelf].segments.len();
        let places = match self.shelves.len() {
            1 => count,
            _ => SHELF_SEGMENTS_MAX,
        };
        let slot = (slot % places as u64) as usize;
        (slot < count).then_some(At { shelf, slot })
    }

    /// Appends a segment.
    pub(super) fn push(&mut self, start: Position, segment: Segment) {
        let is_full = |shelf: &Arc<Shelf>| shelf.segments.len() >= SHELF_SEGMENTS_FILLED;
        if self.shelves.last().is_none_or(is_full) {
            self.starts.push(start.0);
            self.shelves.push(Arc::default());
        }
        if let Some(last) = self.shelves.last_mut() {
            let last = Arc::make_mut(last);
            last.starts.push(start.0);
            last.segments.push(Arc::new(segment));
            self.segment_count += 1;
        }
    }

    /// Inserts a segment after `at`, for the positions from `start` on.
    pub(super) fn insert_behind(&mut self, at: At, start: Position, segment: Segment) {
        let shelf = Arc::make_mut(&mut self.shelves[at.shelf]);
        shelf.starts.insert(at.slot + 1, start.0);
        shelf.segments.insert(at.slot + 1, Arc::new(segment));
        self.segment_count += 1;
        let count = shelf.segments.len();
        if count > SHELF_SEGMENTS_MAX {
            let upper = shelf.split_off(count / 2);
            self.starts.insert(at.shelf + 1, upper.starts[0]);
            self.shelves.insert(at.shelf + 1, Arc::new(upper));
        }
    }

    /// Removes a segment that is not the first. The one before covers its range from then on.
    pub(super) fn remove(&mut self, at: At) -> Segment {
        let shelf = Arc::make_mut(&mut self.shelves[at.shelf]);
        shelf.starts.remove(at.slot);
        let segment = shelf.segments.remove(at.slot);
        self.segment_count -= 1;
        match shelf.starts.first() {
            Some(first) => self.starts[at.shelf] = *first,
            None => {
                self.starts.remove(at.shelf);
                self.shelves.remove(at.shelf);
            }
        }
        if at.shelf < self.shelves.len() {
            self.merge(at.shelf);
        }
        Arc::unwrap_or_clone(segment)
    }

    /// Merges a shelf that has few segments with a neighbour, if the two fit into one.
    fn merge(&mut self, index: usize) {
        if self.shelves[index].segments.len() >= SHELF_SEGMENTS_MIN {
            return;
        }
        let fits = |lower: usize| {
            let pair = self.shelves.get(lower..lower + 2);
            pair.is_some_and(|pair| {
                let merged: usize = pair.iter().map(|shelf| shelf.segments.len()).sum();
                merged <= SHELF_SEGMENTS_FILLED
            })
        };
        let lower = match index.checked_sub(1) {
            Some(before) if fits(before) => before,
            _ if fits(index) => index,
            _ => return,
        };
        self.starts.remove(lower + 1);
        let upper = Arc::unwrap_or_clone(self.shelves.remove(lower + 1));
        let shelf = Arc::make_mut(&mut self.shelves[lower]);
        shelf.starts.extend(upper.starts);
        shelf.segments.extend(upper.segments);
    }

    /// The bytes of all arrays but those of the segments themselves.
    pub(super) fn allocated_bytes(&self) -> usize {
        let header_bytes = 2 * size_of::<usize>();
        let of_shelf = |shelf: &Arc<Shelf>| {
            let arrays = shelf.starts.capacity() + shelf.segments.capacity();
            size_of::<Shelf>() + header_bytes + arrays * size_of::<u64>()
        };
        let shelves: usize = self.shelves.iter().map(of_shelf).sum();
        let arrays = self.starts.capacity() + self.shelves.capacity();
        let segments = self.segment_count * (size_of::<Segment>() + header_bytes);
        shelves + segments + arrays * size_of::<u64>()
    }
}

impl Shelf {
    pub(super) fn segments(&self) -> &[Arc<Segment>] {
        &self.segments
    }

    fn split_off(&mut self, slot: usize) -> Shelf {
        Shelf {
            starts: self.starts.split_off(slot),
            segments: self.segments.split_off(slot),
        }
    }
}

/// Returns the index of the last start at or before `position`. The first start always qualifies.
fn last_at_or_before(starts: &[u64], position: Position) -> usize {
    starts
        .partition_point(|start| *start <= position.0)
        .saturating_sub(1)
}

defrag_fields!(Directory: shelves);

impl Defrag for Shelf {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vector(&mut self.starts);
        self.segments.defrag(mover);
    }
}

#[cfg(test)]
impl Directory {
    /// Checks every invariant that the fields state.
    pub(super) fn check(&self) {
        assert_eq!(self.starts.len(), self.shelves.len());
        let starts = self.shelves.iter().flat_map(|shelf| &shelf.starts);
        let starts: Vec<u64> = starts.copied().collect();
        assert_eq!(starts.first(), Some(&0));
        assert!(starts.is_sorted_by(|left, right| left < right));
        assert_eq!(starts.len(), self.segment_count);
        for (start, shelf) in self.starts.iter().zip(&self.shelves) {
            assert_eq!(Some(start), shelf.starts.first());
            assert_eq!(shelf.starts.len(), shelf.segments.len());
            assert!(shelf.segments.len() <= SHELF_SEGMENTS_MAX);
        }
        let mut at = Some(At { shelf: 0, slot: 0 });
        for segment in self.segments() {
            let here = at.expect("as many as there are");
            assert!(std::ptr::eq(self.get(here), segment));
            assert_eq!(self.find(self.range(here).0), here);
            at = self.behind(here);
            let back = at.and_then(|next| self.before(next));
            assert!(at.is_none() || back == Some(here));
        }
        assert_eq!(at, None);
    }

    /// The number of segments that a frozen view shares.
    pub(super) fn shared_segments(&self) -> usize {
        let shared = |shelf: &Arc<Shelf>| {
            let is_shared = |segment: &&Arc<Segment>| {
                Arc::strong_count(shelf) > 1 || Arc::strong_count(segment) > 1
            };
            shelf.segments.iter().filter(is_shared).count()
        };
        self.shelves.iter().map(shared).sum()
    }
}
