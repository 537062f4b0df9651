//! Chooses the snapshot and the segments from which a restore reaches a point.

use raft::LogIndex;

use crate::catalog::{Catalog, Object, Span};
use crate::name::Position;

/// The state that a restore should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The state after the last archived entry.
    Latest,
    /// The state just before this entry.
    Before(LogIndex),
    /// The state after all entries that are older than this time, in milliseconds since 1970.
    TimeMs(u64),
}

impl Point {
    /// Returns true if the entry belongs to the state at this point.
    pub fn includes(self, entry: Position) -> bool {
        match self {
            Point::Latest => true,
            Point::Before(index) => entry.index() < index,
            Point::TimeMs(time_ms) => entry.time_ms < time_ms,
        }
    }

    /// Returns true if no entry after `last` can belong to the state at this point.
    fn is_reached_by(self, last: Position) -> bool {
        match self {
            Point::Latest => false,
            Point::Before(index) => index.previous() <= last.index(),
            Point::TimeMs(time_ms) => time_ms <= last.time_ms,
        }
    }
}

/// The objects that a restore reads, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub span: Span,
    /// The newest snapshot before the point.
    pub snapshot: Object,
    /// The log from there to the end of the span. It goes beyond the point, because the verdict on a
    /// long script follows that script's entry. A segment may begin with entries that came before.
    pub segments: Vec<Object>,
    /// True if the archive ends before the requested time. The cluster was idle since, or its later
    /// writes were not archived.
    pub ends_early: bool,
}

/// The reason why an archive cannot reach a point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanError {
    /// The archive, or the chosen timeline, has no snapshot.
    Empty,
    /// The point could mean any of these spans. The caller must choose a timeline.
    Ambiguous(Vec<Span>),
    /// The point lies in none of these spans.
    Outside(Vec<Span>),
}

impl Catalog {
    /// Plans a restore, from the timeline with this number or from any.
    ///
    /// It never guesses among clusters: the newest one may be a test, or an empty replacement.
    pub fn plan(&self, point: Point, timeline: Option<u64>) -> Result<Plan, PlanError> {
        let mut spans = self.spans();
        spans.retain(|span| timeline.is_none_or(|number| span.timeline.number == number));
        let span = choose(spans, point)?;
        let timeline = self.timeline(span.timeline).ok_or(PlanError::Empty)?;
        let mut snapshots = timeline.snapshots().iter();
        let snapshot = snapshots.rfind(|snapshot| point.includes(snapshot.name.last));
        let snapshot = *snapshot.ok_or(PlanError::Empty)?;
        Ok(Plan {
            span,
            snapshot,
            segments: timeline.log_after(snapshot.name.last).copied().collect(),
            ends_early: point != Point::Latest && !point.is_reached_by(span.to),
        })
    }

    /// Returns the newest span, if its cluster has succeeded all others. Clusters that ran at the same
    /// time are ambiguous.
    pub fn last_successor(&self) -> Result<Span, PlanError> {
        let spans = self.spans();
        let newest = *spans.last().ok_or(PlanError::Empty)?;
        let is_own = |span: &&Span| span.timeline.origin == newest.timeline.origin;
        let starts = spans.iter().filter(is_own).map(|span| span.from.time_ms);
        let start_ms = starts.min().unwrap_or(newest.from.time_ms);
        match (spans.iter()).all(|span| is_own(&span) || span.to.time_ms <= start_ms) {
            true => Ok(*(spans.iter().filter(is_own).max_by_key(|it| it.era())).unwrap_or(&newest)),
            false => Err(PlanError::Ambiguous(spans)),
        }
    }
}

fn choose(spans: Vec<Span>, point: Point) -> Result<Span, PlanError> {
    let newest = *spans.last().ok_or(PlanError::Empty)?;
    if (spans.iter()).any(|span| span.timeline.origin != newest.timeline.origin) {
        return Err(PlanError::Ambiguous(spans));
    }
    // A failover abandons the older era, even if its region has gone on writing.
    let begun = spans.iter().filter(|it| point.includes(it.from));
    let era = begun.map(Span::era).max().unwrap_or(0);
    let newest = *spans.iter().max_by_key(|it| it.era()).unwrap_or(&newest);
    let covers = |span: &&Span| {
        span.era() == era && point.includes(span.from) && point.is_reached_by(span.to)
    };
    let covering: Vec<Span> = spans.iter().filter(covers).copied().collect();
    match (&covering[..], point) {
        ([span], _) => Ok(*span),
        ([], Point::Latest | Point::TimeMs(_)) if point.includes(newest.to) => Ok(newest),
        ([], _) => Err(PlanError::Outside(spans)),
        _ => Err(PlanError::Ambiguous(covering)),
    }
}
