//! Orders a listing into timelines, and finds the ranges that can be restored.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::name::{Kind, Name, Position, TimelineId};

/// An object of a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object {
    pub name: Name,
    pub bytes: u64,
}

/// The objects of an archive, by timeline. Collect it from a listing in any order.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    timelines: BTreeMap<TimelineId, Timeline>,
}

/// The objects of one timeline.
#[derive(Clone, Debug)]
pub struct Timeline {
    id: TimelineId,
    /// In the order of the log.
    snapshots: Vec<Object>,
    /// Ordered by their first entries, and the longest first. They may overlap.
    segments: Vec<Object>,
}

/// A range of the log in which the state after every entry can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub timeline: TimelineId,
    /// The last entry of the snapshot with which the range begins.
    pub from: Position,
    pub to: Position,
}

impl Span {
    pub(crate) fn era(&self) -> u32 {
        self.to.id.term.era()
    }
}

impl Catalog {
    pub fn timelines(&self) -> impl Iterator<Item = &Timeline> {
        self.timelines.values()
    }

    pub fn timeline(&self, id: TimelineId) -> Option<&Timeline> {
        self.timelines.get(&id)
    }

    /// Returns the spans of all timelines, ordered by their ends.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = self.timelines().flat_map(Timeline::spans).collect();
        spans.sort_by_key(|span| (span.to.time_ms, span.to.index(), Reverse(span.from.index())));
        spans
    }
}

impl FromIterator<Object> for Catalog {
    fn from_iter<I: IntoIterator<Item = Object>>(listing: I) -> Catalog {
        let mut timelines = BTreeMap::new();
        for object in listing {
            let id = object.name.timeline;
            let timeline = timelines.entry(id).or_insert_with(|| Timeline {
                id,
                snapshots: Vec::new(),
                segments: Vec::new(),
            });
            match object.name.kind {
                Kind::Snapshot => timeline.snapshots.push(object),
                Kind::Segment { .. } => timeline.segments.push(object),
            }
        }
        for timeline in timelines.values_mut() {
            let (snapshots, segments) = (&mut timeline.snapshots, &mut timeline.segments);
            snapshots.sort_by_key(|Object { name, .. }| (name.last.index(), name.checksum));
            segments.sort_by_key(|Object { name, .. }| {
                (name.first(), Reverse(name.last.index()), name.checksum)
            });
        }
        Catalog { timelines }
    }
}

impl Timeline {
    pub fn id(&self) -> TimelineId {
        self.id
    }

    pub fn era(&self) -> u32 {
        self.objects()
            .next()
            .map_or(0, |it| it.name.last.id.term.era())
    }

    /// Returns the snapshots, oldest first.
    pub fn snapshots(&self) -> &[Object] {
        &self.snapshots
    }

    /// Returns the segments, ordered by their first entries. They may overlap.
    pub fn segments(&self) -> &[Object] {
        &self.segments
    }

    /// Returns the snapshots, and then the segments.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.snapshots.iter().chain(&self.segments)
    }

    /// Returns the ranges that can be restored, oldest first. There are several only if segments are
    /// missing, and none before the first snapshot has arrived.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for from in self.snapshots.iter().map(|snapshot| snapshot.name.last) {
            if spans.last().is_none_or(|it| it.to.index() < from.index()) {
                let last = self.log_after(from).last();
                spans.push(Span {
                    timeline: self.id,
                    from,
                    to: last.map_or(from, |segment| segment.name.last),
                });
            }
        }
        spans
    }

    /// Returns segments that continue `position` without a hole, as far as possible. Each one adds
    /// entries, but may begin with some that the reader already has.
    pub fn log_after(&self, position: Position) -> impl Iterator<Item = &Object> {
        let mut reached = position.index();
        let steps = self.segments.iter().map_while(move |segment| {
            let last = segment.name.last.index();
            let is_joined = segment.name.first().previous() <= reached;
            let is_useful = last > reached;
            reached = reached.max(last);
            is_joined.then_some(is_useful.then_some(segment))
        });
        steps.flatten()
    }
}
