//! Loads the memory of several lookups into the processor's cache together.
//!
//! A lookup in a large keyspace waits for memory up to six times, because each address depends on
//! the previous load. The lookups of different keys are independent. So each loop here takes one
//! step for all keys, and requests the memory of the next step. The commands then find their keys
//! by [`hints`](super::hints), in the cache.

use smallvec::SmallVec;

use super::Keyspace;
use super::directory::At;
use super::hints::{Hints, Label};
use super::position::Position;
use super::segment::{REACH_MIN, Segment};
use crate::data::cache;

/// The keys that are prefetched together. A processor can wait for about this many loads.
pub(crate) const GROUP_KEYS: usize = 32;

/// A lookup in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe<'a> {
    hints: &'a Hints,
    label: Label,
    at: At,
    segment: &'a Segment,
    range: (Position, Position),
    position: Position,
    /// The best estimate of the key's rank so far.
    rank: usize,
}

impl Keyspace {
    /// Begins a lookup for [`prefetch`]. Returns `None` for a key that was found recently.
    #[inline]
    pub(crate) fn probe(&self, key: &[u8]) -> Option<Probe<'_>> {
        let label = Label::of(key);
        if self.hints.get(label).is_some() {
            return None;
        }
        let position = self.placement.position(key);
        let at = self.directory.find(position);
        let segment = self.directory.get(at);
        cache::prefetch(segment);
        Some(Probe {
            hints: &self.hints,
            label,
            at,
            segment,
            range: self.directory.range(at),
            position,
            rank: 0,
        })
    }
}

/// Loads the places, the entries and the beginnings of the values.
pub(crate) fn prefetch(probes: &mut [Probe<'_>]) {
    for probe in &mut *probes {
        probe.rank = (probe.segment).interpolate(probe.position, probe.range, None);
        probe.segment.prefetch_places(probe.rank, 0);
    }
    for probe in &mut *probes {
        probe.rank = (probe.segment).interpolate(probe.position, probe.range, Some(probe.rank));
        probe.segment.prefetch_places(probe.rank, REACH_MIN);
    }
    let mut found = SmallVec::<_, GROUP_KEYS>::new();
    for probe in &*probes {
        let rank = probe.segment.lower_bound_near(probe.position, probe.rank);
        // A key at the right position is almost certainly the right key.
        if probe.segment.has(rank, probe.position) {
            probe.segment.prefetch_page(rank);
            probe.hints.set(probe.label, probe.at, rank);
            found.push((probe.segment, rank));
        }
    }
    for (segment, rank) in &found {
        segment.prefetch_entry(*rank);
    }
    for (segment, rank) in &found {
        segment.entry(*rank).value.prefetch();
    }
}
