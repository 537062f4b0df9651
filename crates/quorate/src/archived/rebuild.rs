//! Rebuilds the state at a point from a snapshot and the log after it.

use std::fmt;

use archive::{Object, Plan, Point, Position, Timeline, TimelineId};
use group::{CheckCounts, LoadedSnapshot, Replay, ReplayError, ReplayStep};
use server::inspect::time_text;

use super::{Archive, PointArguments, Unreadable, position_text};
use crate::{
    failure::Failure,
    progress::{Progress, grouped},
};

/// The state at the end of a replay.
pub(crate) struct Replayed {
    pub(crate) state: LoadedSnapshot,
    /// The last entry in the state.
    pub(crate) position: Position,
    pub(crate) checks: CheckCounts,
}

/// A replay that has not reached its point.
#[derive(Debug)]
pub(crate) struct Stopped {
    /// The last entry that was applied.
    pub(crate) reached: Position,
    pub(crate) checks: CheckCounts,
    pub(crate) cause: Cause,
}

#[derive(Debug)]
pub(crate) enum Cause {
    Unreadable(Unreadable),
    Replay(ReplayError),
}

impl fmt::Display for Stopped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Cause::Unreadable(error) => error.fmt(formatter),
            Cause::Replay(error) => error.fmt(formatter),
        }
    }
}

impl Archive {
    /// Returns the state that the flags choose, if the archive reaches it.
    pub(crate) fn state_at(
        &self,
        arguments: &PointArguments,
    ) -> Result<(TimelineId, Replayed), Failure> {
        self.state_in(arguments.timeline(), self.reached(arguments)?)
    }

    /// Returns the state at a point of a timeline. `None` stands for the only timeline with that point.
    /// A time after the archive's end gives the state at that end.
    pub(crate) fn state_in(
        &self,
        timeline: Option<u64>,
        mut point: Point,
    ) -> Result<(TimelineId, Replayed), Failure> {
        let mut plan = self.plan(point, timeline)?;
        let timeline = plan.span.timeline;
        if plan.ends_early || point == Point::Latest {
            self.warn_of_hole(&plan);
        }
        loop {
            let (snapshot, segments) = self.load_newest_intact(&plan)?;
            let stopped = match self.replay(snapshot, &segments, point) {
                Ok(replayed) => return Ok((timeline, replayed)),
                Err(stopped) => stopped,
            };
            match stopped.cause {
                // A position is exact, so no other state stands in for it.
                Cause::Replay(ReplayError::NoVerdict { index })
                    if !matches!(point, Point::Before(_)) =>
                {
                    eprintln!("quorate: warning: {stopped}; using the state before that entry");
                    point = Point::Before(index);
                    plan = self.plan(point, Some(timeline.number))?;
                }
                _ => return Err(self.explain(&stopped)),
            }
        }
    }

    /// Applies the segments to a snapshot, and shows the progress. A segment that lies beyond the point
    /// may be unreadable.
    pub(crate) fn replay(
        &self,
        snapshot: LoadedSnapshot,
        segments: &[Object],
        point: Point,
    ) -> Result<Replayed, Stopped> {
        let start = Position {
            id: snapshot.meta.last,
            time_ms: snapshot.meta.time_ms,
        };
        let mut replay = replica::replay(snapshot, point).map_err(|error| Stopped {
            reached: start,
            checks: CheckCounts::default(),
            cause: Cause::Replay(error),
        })?;
        let result = self.feed(&mut replay, segments, point);
        let (position, checks) = (replay.position(), replay.checks());
        match result {
            Ok(()) => Ok(Replayed {
                state: replay.finish(),
                position,
                checks,
            }),
            Err(cause) => Err(Stopped {
                reached: position,
                checks,
                cause,
            }),
        }
    }

    /// Advances a replay until it is done. The log ends for it at the first unreadable segment.
    fn feed(&self, replay: &mut Replay, objects: &[Object], point: Point) -> Result<(), Cause> {
        let start = replay.position();
        let mut ends = objects.iter().map(|object| object.name.last);
        let end = ends.find(|last| !point.includes(*last));
        let end = end.or(objects.last().map(|object| object.name.last));
        let (mut segments, mut progress) = (self.segments(objects), Progress::new());
        let mut unreadable = None;
        loop {
            match replay.advance() {
                Ok(ReplayStep::Working) => {}
                Ok(ReplayStep::NeedsSegment) => match segments.next() {
                    Some(Ok(segment)) => replay.push(segment).map_err(Cause::Replay)?,
                    ended => {
                        unreadable = ended.and_then(Result::err).map(Cause::Unreadable);
                        replay.end_log();
                    }
                },
                Ok(ReplayStep::Done) => {
                    return unreadable
                        .filter(|_| !replay.is_at_point())
                        .map_or(Ok(()), Err);
                }
                Err(error @ ReplayError::NoVerdict { .. }) => {
                    return Err(unreadable.unwrap_or(Cause::Replay(error)));
                }
                Err(error) => return Err(Cause::Replay(error)),
            }
            progress.show(|| progress_line(start, replay.position(), end.unwrap_or(start)));
        }
    }

    /// Loads the plan's snapshot, or an older one of its span if that is damaged. Returns the state and
    /// the log after it.
    fn load_newest_intact(&self, plan: &Plan) -> Result<(LoadedSnapshot, Vec<Object>), Failure> {
        let timeline = self.catalog.timeline(plan.span.timeline);
        let timeline = timeline.expect("the plan comes from the catalog");
        let usable = plan.span.from.index()..=plan.snapshot.name.last.index();
        let snapshots = timeline.snapshots().iter();
        let mut older: Vec<&Object> = snapshots
            .filter(|it| usable.contains(&it.name.last.index()) && **it != plan.snapshot)
            .collect();
        let mut snapshot = &plan.snapshot;
        loop {
            let error = match self.load(snapshot) {
                Ok(state) => {
                    let log = timeline.log_after(snapshot.name.last);
                    return Ok((state, log.copied().collect()));
                }
                Err(error) if error.is_damage => error,
                Err(error) => return Err(Failure::running(error)),
            };
            snapshot = older.pop().ok_or_else(|| {
                Failure::running(format!(
                    "{error}; no older snapshot leads to this point: `quorate archive list {}` \
                     shows the others",
                    self.address()
                ))
            })?;
            let index = snapshot.name.last.index();
            eprintln!("quorate: warning: {error}; using the snapshot of entry {index} instead");
        }
    }

    /// Warns if segments follow the end of a plan.
    fn warn_of_hole(&self, plan: &Plan) {
        let (timeline, end) = (self.catalog.timeline(plan.span.timeline), plan.span.to);
        let mut objects = timeline.into_iter().flat_map(Timeline::segments);
        let shown = position_text(self.shown_span(&plan.span).to);
        if let Some(later) = objects.find(|it| it.name.last.index() > end.index()) {
            eprintln!(
                "quorate: warning: the archive lacks the entries {} to {}, so its later log is of \
                 no use; using the state of {shown}",
                end.index().next(),
                later.name.first().previous()
            );
        }
    }

    /// Adds to the cause what the user can do.
    fn explain(&self, stopped: &Stopped) -> Failure {
        let address = self.address();
        let last = format!(
            "the log can be replayed up to {}, with --before {}",
            position_text(stopped.reached),
            stopped.reached.index().next()
        );
        Failure::running(match &stopped.cause {
            Cause::Unreadable(error) if error.is_damage => format!("{error}; {last}"),
            Cause::Unreadable(error) => error.to_string(),
            Cause::Replay(error @ ReplayError::Differs { .. }) => format!(
                "{address}: {error}; this program or a machine's memory has failed: try the \
                 release that wrote the archive, or an earlier point"
            ),
            Cause::Replay(error @ ReplayError::Unsupported { .. }) => format!("{address}: {error}"),
            Cause::Replay(error) => format!("{address}: {error}; {last}"),
        })
    }
}

/// Formats the progress: `replaying the log: 41%, 412,000 entries, at 2025-06-01T12:30:05.000Z`.
fn progress_line(start: Position, now: Position, end: Position) -> String {
    let since_start = |it: Position| it.index().0.saturating_sub(start.index().0);
    let (done, all) = (since_start(now), since_start(end).max(1));
    format!(
        "replaying the log: {}%, {} entries, at {}",
        done.saturating_mul(100) / all,
        grouped(done),
        time_text(now.time_ms)
    )
}
