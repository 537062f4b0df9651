//! Finds the parts of the log that an archive lacks, and describes ranges of the log.

use archive::{Catalog, Object, Origin, Position, SEGMENTS_IN_FLIGHT_MAX, Span, Timeline};
use raft::LogIndex;
use serde_json::{Value, json};
use server::inspect::time_text;

use crate::archived::position_text;
use crate::progress::grouped;

/// Describes a timeline that has only segments.
pub(super) const NO_SNAPSHOT: &str =
    "restores nothing, because its snapshot has not arrived or was deleted";

/// A range between two spans of a cluster. The states at its ends can be restored, and none between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) from: Position,
    pub(super) to: Position,
}

/// Entries that lie between the objects of one timeline, and in none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hole {
    /// The entry before the first missing one.
    pub(super) previous: Position,
    pub(super) last: LogIndex,
    /// True if only a few segments follow, which may have overtaken an upload.
    pub(super) is_in_tail: bool,
}

/// Returns the clusters of an archive, ordered by their latest writes.
pub(super) fn origins(catalog: &Catalog) -> Vec<Origin> {
    let mut origins = Vec::new();
    for timeline in timelines(catalog) {
        origins.retain(|origin| *origin != timeline.id().origin);
        origins.push(timeline.id().origin);
    }
    origins
}

/// Returns the timelines, ordered by their ends.
pub(super) fn timelines(catalog: &Catalog) -> Vec<&Timeline> {
    let mut timelines: Vec<&Timeline> = catalog.timelines().collect();
    timelines.sort_by_cached_key(|timeline| {
        let ends = timeline.objects().map(|object| object.name.last);
        ends.map(|end| (end.time_ms, end.index())).max()
    });
    timelines
}

/// Returns the spans of a cluster in the order of the log. Each comes with the gap before it.
pub(super) fn spans_and_gaps(catalog: &Catalog, origin: Origin) -> Vec<(Option<Gap>, Span)> {
    let mut spans = catalog.spans();
    spans.retain(|span| span.timeline.origin == origin);
    spans.sort_by_key(|span| span.from.index());
    let mut reached: Option<Position> = None;
    let with_gap = |span: Span| {
        let from = reached.filter(|end| end.index() < span.from.index());
        if reached.is_none_or(|end| end.index() < span.to.index()) {
            reached = Some(span.to);
        }
        let to = span.from;
        (from.map(|from| Gap { from, to }), span)
    };
    spans.into_iter().map(with_gap).collect()
}

/// Returns the holes after a timeline's first snapshot. Retention deletes the log before it.
pub(super) fn holes(timeline: &Timeline) -> Vec<Hole> {
    let snapshots = timeline.snapshots();
    let (Some(oldest), Some(newest)) = (snapshots.first(), snapshots.last()) else {
        return Vec::new();
    };
    let (mut holes, mut previous) = (Vec::new(), oldest.name.last);
    for (number, Object { name, .. }) in timeline.segments().iter().enumerate() {
        let last = name.first().previous();
        if last > previous.index() {
            let is_in_tail = timeline.segments().len() - number < SEGMENTS_IN_FLIGHT_MAX
                && newest.name.last.index() <= previous.index();
            holes.push(Hole {
                previous,
                last,
                is_in_tail,
            });
        }
        if name.last.index() > previous.index() {
            previous = name.last;
        }
    }
    holes
}

impl Hole {
    pub(super) fn text(&self) -> String {
        let (first, time) = (self.previous.index().next(), self.previous.time_ms);
        let (last, time) = (self.last, time_text(time));
        let state = match self.is_in_tail {
            true => "is absent; its upload may be under way, or was cut off",
            false => "is missing",
        };
        format!("the log of the entries {first} to {last}, after {time}, {state}")
    }
}

pub(super) fn range_text(from: Position, to: Position) -> String {
    format!("{} to {}", position_text(from), position_text(to))
}

pub(super) fn range_json(from: Position, to: Position) -> Value {
    let json = |end: Position| {
        let time_ms = end.time_ms;
        json!({"index": end.index().0, "time": time_text(time_ms), "time_ms": time_ms})
    };
    json!({"from": json(from), "to": json(to)})
}

pub(super) fn counted(count: u64, one: &str, several: &str) -> String {
    format!(
        "{} {}",
        grouped(count),
        if count == 1 { one } else { several }
    )
}
