//! Reduces a listing to what the uploader needs, and compares that with the uploader's tip.

use std::collections::BTreeSet;

use raft::{LogIndex, Random};

use crate::catalog::{Catalog, Span, Timeline};
use crate::name::{Kind, Name, Origin, Position, TimelineId};

/// The most spans in a status.
pub(super) const SPANS_MAX: usize = 16;

/// A request for a listing.
#[derive(Clone, Copy, Debug)]
pub struct Listing {
    pub origin: Origin,
    /// The uploader's timeline, and the earliest time that must stay restorable.
    retention: Option<(TimelineId, u64)>,
    /// The end of the node's log, if only the archive's tail is wanted.
    pub(super) tail_near: Option<LogIndex>,
}

/// The result of a listing. It describes the archive without the objects that have expired.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The tips of the timelines that can be continued, oldest first.
    pub(super) tips: Vec<Tip>,
    /// The newest spans, oldest first.
    pub(super) spans: Vec<Span>,
    pub(super) expired: Vec<Name>,
}

/// The newest span of a timeline, which the uploader extends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tip {
    /// Without a snapshot, the span has only segments and restores nothing.
    pub(super) span: Span,
    /// The newest snapshot in the span.
    pub(super) snapshot: Option<StoredSnapshot>,
    /// The approximate size of the segments after that snapshot.
    pub(super) log_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredSnapshot {
    pub(super) last: Position,
    pub(super) bytes: u64,
}

impl Listing {
    pub(super) fn new(origin: Origin, retention: Option<(TimelineId, u64)>) -> Listing {
        Listing {
            origin,
            retention,
            tail_near: None,
        }
    }

    /// Returns true if the objects of [`Listing::tail`] are enough for the survey.
    pub fn is_of_tail(&self) -> bool {
        self.tail_near.is_some()
    }

    /// Evaluates the listed objects. The work grows with their number, so it belongs on a thread.
    pub fn survey(&self, catalog: &Catalog) -> Survey {
        let expired = match self.retention {
            Some((current, horizon_ms)) => catalog.expired(current, horizon_ms),
            None => Vec::new(),
        };
        let key = |name: &Name| {
            let is_snapshot = name.kind == Kind::Snapshot;
            (name.timeline.number, is_snapshot, name.last.index())
        };
        let gone: BTreeSet<_> = expired.iter().map(key).collect();
        let own = (catalog.timelines()).filter(|it| it.id().origin == self.origin);
        let objects = own.flat_map(Timeline::objects).copied();
        let kept: Catalog = objects
            .filter(|it| !gone.contains(&key(&it.name)))
            .collect();
        let tip_of = if self.is_of_tail() {
            Tip::of_tail
        } else {
            Tip::of
        };
        let mut tips: Vec<Tip> = kept.timelines().filter_map(tip_of).collect();
        tips.sort_by_key(|tip| (tip.span.to.time_ms, tip.end()));
        let mut spans = kept.spans();
        spans.drain(..spans.len().saturating_sub(SPANS_MAX));
        Survey {
            tips,
            spans,
            expired,
        }
    }
}

impl Tip {
    /// Returns the tip of a new timeline, whose first snapshot is not stored yet.
    pub(super) fn begin(origin: Origin, seed: u64, snapshot: Position) -> Tip {
        let mix = |number| Random::new(number).next_u64();
        let inputs = [snapshot.index().0, snapshot.time_ms];
        let number = inputs
            .into_iter()
            .fold(mix(seed), |it, input| mix(it ^ input));
        Tip {
            span: Span {
                timeline: TimelineId { origin, number },
                from: snapshot,
                to: snapshot,
            },
            snapshot: None,
            log_bytes: 0,
        }
    }

    /// Returns `None` if the timeline has no snapshot, or if two copies of a cluster have written to it.
    fn of(timeline: &Timeline) -> Option<Tip> {
        let span = timeline.spans().pop().filter(|_| is_one_log(timeline))?;
        let snapshot = timeline.snapshots().last()?;
        let (last, bytes) = (snapshot.name.last, snapshot.bytes);
        Some(Tip {
            span,
            snapshot: Some(StoredSnapshot { last, bytes }),
            log_bytes: timeline.log_after(last).map(|segment| segment.bytes).sum(),
        })
    }

    /// Returns the end of a timeline's last objects, or the first hole among them. The earlier objects
    /// are unknown, so the tip has no snapshot.
    fn of_tail(timeline: &Timeline) -> Option<Tip> {
        let first = timeline.snapshots().last().or(timeline.segments().first());
        let from = first.filter(|_| is_one_log(timeline))?.name.last;
        let last = timeline.log_after(from).last();
        Some(Tip {
            span: Span {
                timeline: timeline.id(),
                from,
                to: last.map_or(from, |segment| segment.name.last),
            },
            snapshot: None,
            log_bytes: 0,
        })
    }

    pub(super) fn add_segment(&mut self, last: Position, bytes: u64) {
        self.span.to = last;
        self.log_bytes = self.log_bytes.saturating_add(bytes);
    }

    pub(super) fn add_snapshot(&mut self, last: Position, bytes: u64) {
        if last.index() > self.end() {
            (self.span.from, self.span.to) = (last, last);
        } else if self.snapshot.is_none() {
            self.span.from = last;
        }
        (self.snapshot, self.log_bytes) = (Some(StoredSnapshot { last, bytes }), 0);
    }

    /// Learns from a listing that was requested when the tip was `before`. Returns false if the listing
    /// lacks stored objects, or has entries that this node does not have.
    pub(super) fn compare(&mut self, before: &Tip, survey: &Survey, applied: LogIndex) -> bool {
        let mut tips = survey.tips.iter();
        let listed = tips.find(|tip| tip.span.timeline == self.span.timeline);
        let Some(listed) = listed.filter(|listed| {
            (before.end()..=applied).contains(&listed.end())
                && listed.span.from.index() <= self.end()
        }) else {
            return before.snapshot.is_none();
        };
        // A snapshot has moved the tip past a hole since, so the listing shows an earlier span.
        if listed.end() < self.span.from.index() {
            return true;
        }
        self.span.from = listed.span.from;
        if self.snapshot == before.snapshot {
            let added_bytes = self.log_bytes.saturating_sub(before.log_bytes);
            self.snapshot = listed.snapshot;
            self.log_bytes = listed.log_bytes.saturating_add(added_bytes);
        }
        true
    }

    pub(super) fn end(&self) -> LogIndex {
        self.span.to.index()
    }

    pub(super) fn restorable(&self) -> Option<Span> {
        self.snapshot.map(|_| self.span)
    }
}

/// Returns true if the objects' last entries could lie in one log, where terms and times never go back.
fn is_one_log(timeline: &Timeline) -> bool {
    let mut ends: Vec<Position> = timeline.objects().map(|it| it.name.last).collect();
    ends.sort_by_key(Position::index);
    ends.is_sorted_by(|a, b| {
        a == b || (a.index() < b.index() && a.id.term <= b.id.term && a.time_ms <= b.time_ms)
    })
}
