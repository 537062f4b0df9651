//! `quorate archive verify`: checks that an archive restores what its listing promises.
//!
//! The first pass reads every object, also those that no restore would choose. The second replays the
//! intact ones, from each snapshot to the next. So it holds one state at a time.

use std::collections::BTreeSet;
use std::process::ExitCode;

use archive::{Catalog, Name, Object, Point, Position, Span, Timeline, TimelineId};
use group::ReplayError;
use serde_json::{Value, json};

use super::ranges::{self, NO_SNAPSHOT, counted, range_json};
use crate::archived::{Archive, Cause, Stopped, Unreadable, span_text};
use crate::failure::Failure;
use crate::outcome::{Format, cluster_id};
use crate::progress::{Progress, bytes_text, grouped};

/// The results of a verification.
#[derive(Default)]
struct Report {
    problems: Vec<Problem>,
    /// Findings that an interrupted upload or retention explains.
    remarks: Vec<String>,
    /// The ranges that a replay has reached.
    spans: Vec<Span>,
    object_count: u64,
    bytes: u64,
    hashes_compared: u64,
    /// Hashes of a version that this release does not compute.
    hashes_skipped: u64,
    snapshots_compared: u64,
}

struct Problem {
    timeline: TimelineId,
    /// The object, if it cannot be read.
    object: Option<Name>,
    text: String,
}

pub(super) fn run(archive: &Archive, format: Format) -> Result<ExitCode, Failure> {
    let mut report = Report::default();
    let intact = report.read_objects(archive)?;
    for timeline in ranges::timelines(&intact) {
        report.replay_timeline(archive, timeline)?;
    }
    let has_holes = (archive.catalog().timelines()).any(|it| !ranges::holes(it).is_empty());
    if has_holes || !report.problems.is_empty() {
        let later = Archive::open(archive.address())?;
        report.reconcile(archive.catalog(), later.catalog());
    }
    for timeline in ranges::timelines(archive.catalog()) {
        if timeline.snapshots().is_empty() {
            let remark = format!("timeline {}: {NO_SNAPSHOT}", timeline.id());
            report.remarks.push(remark);
        }
    }
    let is_intact = report.problems.is_empty() && !archive.catalog().spans().is_empty();
    let text = report.text(archive, is_intact);
    match format.print(text, report.json(archive, is_intact)) {
        Ok(_) | Err(Failure::OutputClosed) if !is_intact => Ok(ExitCode::FAILURE),
        outcome => outcome,
    }
}

impl Report {
    /// Checks the checksums and the name of every object. Returns the intact ones.
    fn read_objects(&mut self, archive: &Archive) -> Result<Catalog, Failure> {
        let all = archive.catalog().timelines().flat_map(Timeline::objects);
        let total = bytes_text(all.map(|object| object.bytes).sum());
        let (mut intact, mut progress) = (Vec::new(), Progress::new());
        for timeline in ranges::timelines(archive.catalog()) {
            let snapshots = timeline.snapshots().iter();
            let snapshots = snapshots.map(|it| archive.verify_snapshot(it).map(drop));
            let segments = archive.segments(timeline.segments()).map(|it| it.map(drop));
            for (object, read) in timeline.objects().zip(snapshots.chain(segments)) {
                match read {
                    Ok(()) => intact.push(*object),
                    Err(unreadable) => self.note_unreadable(object.name, unreadable)?,
                }
                self.object_count += 1;
                self.bytes += object.bytes;
                progress.show(|| format!("checked {} of {total}", bytes_text(self.bytes)));
            }
        }
        Ok(intact.into_iter().collect())
    }

    /// Replays from each snapshot to the next, and compares the result with that one.
    fn replay_timeline(&mut self, archive: &Archive, timeline: &Timeline) -> Result<(), Failure> {
        // The end of the last replay, and the state's hash there.
        let mut replayed: Option<(Position, u64)> = None;
        let snapshots = timeline.snapshots();
        for (number, snapshot) in snapshots.iter().enumerate() {
            let from = snapshot.name.last;
            let state = match archive.load(snapshot) {
                Ok(state) => state,
                Err(unreadable) => {
                    self.note_unreadable(snapshot.name, unreadable)?;
                    continue;
                }
            };
            if let Some(end) = replayed.filter(|(end, _)| end.index() == from.index()) {
                self.snapshots_compared += 1;
                if end != (from, state.rolling_hash()) {
                    let name = snapshot.name;
                    let text = format!("{name} differs from the state that the log leads to");
                    self.note(timeline.id(), text);
                }
            }
            let next = snapshots.get(number + 1).map(|it| it.name.last.index());
            let point = next.map_or(Point::Latest, |index| Point::Before(index.next()));
            let log: Vec<Object> = timeline.log_after(from).copied().collect();
            let (to, checks, hash) = match archive.replay(state, &log, point) {
                Ok(end) => (end.position, end.checks, Some(end.state.rolling_hash())),
                Err(stopped) => {
                    let is_sound = self.note_stop(timeline.id(), &log, &stopped)?;
                    let to = if is_sound { stopped.reached } else { from };
                    (to, stopped.checks, None)
                }
            };
            replayed = hash.map(|hash| (to, hash));
            self.hashes_compared += checks.compared;
            self.hashes_skipped += checks.skipped;
            self.note_span(timeline.id(), from, to);
        }
        Ok(())
    }

    /// Notes why a replay has stopped. Returns true if the states up to there are right.
    fn note_stop(
        &mut self,
        timeline: TimelineId,
        log: &[Object],
        stopped: &Stopped,
    ) -> Result<bool, Failure> {
        match &stopped.cause {
            // The log ends while a script runs.
            Cause::Replay(ReplayError::NoVerdict { .. }) => {}
            Cause::Replay(ReplayError::Unsupported { .. }) => {
                let line = format!("cannot verify timeline {timeline}: {stopped}");
                return Err(Failure::running(line));
            }
            Cause::Replay(error) => {
                self.note(timeline, format!("timeline {timeline}: {error}"));
                return Ok(!matches!(error, ReplayError::Differs { .. }));
            }
            Cause::Unreadable(unreadable) if !unreadable.is_damage => {
                return Err(Failure::running(unreadable));
            }
            // The first pass could read the segment, so it is probably deleted.
            Cause::Unreadable(unreadable) => {
                let mut names = log.iter().map(|segment| segment.name);
                self.problems.push(Problem {
                    timeline,
                    object: names.find(|it| it.last.index() > stopped.reached.index()),
                    text: unreadable.to_string(),
                });
            }
        }
        Ok(true)
    }

    /// Notes a damaged or absent object. A store that fails ends the verification.
    fn note_unreadable(&mut self, name: Name, unreadable: Unreadable) -> Result<(), Failure> {
        if !unreadable.is_damage {
            return Err(Failure::running(unreadable));
        }
        self.problems.push(Problem {
            timeline: name.timeline,
            object: Some(name),
            text: unreadable.line,
        });
        Ok(())
    }

    fn note(&mut self, timeline: TimelineId, text: String) {
        self.problems.push(Problem {
            timeline,
            object: None,
            text,
        });
    }

    fn note_span(&mut self, timeline: TimelineId, from: Position, to: Position) {
        match self.spans.last_mut() {
            Some(span) if span.timeline == timeline && span.to == from => span.to = to,
            _ => self.spans.push(Span { timeline, from, to }),
        }
    }

    /// Judges absent objects by a later listing, because the cluster uploads and deletes meanwhile.
    fn reconcile(&mut self, first: &Catalog, later: &Catalog) {
        let listed = later.timelines().flat_map(Timeline::objects);
        let listed: BTreeSet<String> = listed.map(|object| object.name.to_string()).collect();
        let is_retired = |name: &Name| !listed.contains(&name.to_string()) && is_old(name, later);
        (self.problems).retain(|problem| !problem.object.as_ref().is_some_and(is_retired));
        for timeline in ranges::timelines(first) {
            let id = timeline.id();
            let lasting = later.timeline(id).map(ranges::holes).unwrap_or_default();
            let seen = ranges::holes(timeline);
            for hole in lasting {
                let text = format!("timeline {id}: {}", hole.text());
                match seen.iter().any(|it| it.last == hole.last) {
                    true if hole.is_in_tail => self.remarks.push(text),
                    true => self.note(id, text),
                    false => {}
                }
            }
        }
    }

    fn text(&self, archive: &Archive, is_intact: bool) -> String {
        let problems = self.problems.iter().map(|problem| problem.text.clone());
        let mut lines: Vec<String> = problems.chain(self.remarks.iter().cloned()).collect();
        let spans = self.spans.iter();
        lines.extend(
            spans.map(|span| format!("can restore {}", span_text(&archive.shown_span(span)))),
        );
        let verdict = match (is_intact, self.spans.is_empty()) {
            (true, _) => "good",
            (false, true) => "nothing can be restored",
            (false, false) => "damaged",
        };
        let mut summary = format!(
            "{}: {verdict}: read {} ({}); compared the replay with {} and {}",
            archive.address(),
            counted(self.object_count, "object", "objects"),
            bytes_text(self.bytes),
            counted(self.hashes_compared, "state hash", "state hashes"),
            counted(self.snapshots_compared, "snapshot", "snapshots"),
        );
        if self.hashes_skipped > 0 {
            let count = grouped(self.hashes_skipped);
            summary.push_str(&format!("; skipped {count} of another release's hashes"));
        }
        lines.push(summary);
        lines.join("\n")
    }

    fn json(&self, archive: &Archive, is_intact: bool) -> Value {
        let problems = self.problems.iter().map(|problem| {
            json!({
                "timeline": problem.timeline.to_string(),
                "object": problem.object.map(|name| name.to_string()),
                "text": problem.text,
            })
        });
        let ranges = self.spans.iter().map(|span| {
            let shown = archive.shown_span(span);
            let mut range = range_json(shown.from, shown.to);
            range["cluster"] = json!(cluster_id(span.timeline.origin.cluster));
            range["timeline"] = json!(span.timeline.to_string());
            range
        });
        json!({
            "intact": is_intact,
            "problems": problems.collect::<Value>(),
            "remarks": self.remarks,
            "ranges": ranges.collect::<Value>(),
            "objects": self.object_count,
            "bytes": self.bytes,
            "hashes_compared": self.hashes_compared,
            "hashes_skipped": self.hashes_skipped,
            "snapshots_compared": self.snapshots_compared,
        })
    }
}

/// Returns true if retention may have deleted the object: a snapshot of its cluster replaces it, and
/// no snapshot of its timeline needs it.
fn is_old(name: &Name, catalog: &Catalog) -> bool {
    let own = catalog.timelines();
    let own = own.filter(|timeline| timeline.id().origin == name.timeline.origin);
    let snapshots = own.flat_map(Timeline::snapshots).map(|object| object.name);
    let (older, newer): (Vec<Name>, Vec<Name>) =
        snapshots.partition(|snapshot| snapshot.last.index() < name.last.index());
    !newer.is_empty() && older.iter().all(|it| it.timeline != name.timeline)
}
