//! Audits of the archive: restores to random points, and the demands after the faults have ended.

use archive::{Catalog, Object, Point, State, Status};
use raft::LogIndex;

use crate::judges::archive::{Range, Restore};
use crate::judges::{Fact, Violation};
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::archive::AUDIT_SITE;
use crate::world::queue::Event;

const AUDIT_PERIOD_US: u64 = 500_000;

/// One audit in this many restores a point.
const AUDITS_PER_RESTORE: u64 = 12;

/// The restores to random points at the end of a run.
const FINAL_RESTORES: usize = 3;

/// The most extensions of the deadline while the archive catches up. Each requires progress.
const CATCH_UP_ROUNDS: usize = 100;

/// The longest `keep` for which an idle cluster is watched until its last snapshot is too old.
const WATCHED_KEEP_MS_MAX: u64 = 3_000;

impl World {
    /// Schedules the next audit, if the run has an archive.
    pub(in crate::world) fn audit_later(&mut self) {
        if self.archive.is_some() {
            self.queue.push(self.now_us + AUDIT_PERIOD_US, Event::Audit);
        }
    }

    /// Checks what the nodes report. Sometimes restores a point.
    pub(in crate::world) fn audit(&mut self) {
        if self.branches.is_some() {
            return;
        }
        self.audit_later();
        self.audit_statuses();
        match self.audit_choice(AUDITS_PER_RESTORE) {
            1 => self.restore_any_point(),
            // More hashes give the restores more points to compare.
            2..=4 => self.show_newest_state(),
            _ => {}
        }
    }

    /// Demands that the archive catches up, drops what has expired, reports its gap, and then rests.
    pub(in crate::world) fn demand_archive(&mut self, election_us: u64, core: &[usize]) {
        let Some(config) = self.archive.as_ref().map(|it| it.options.config) else {
            return;
        };
        self.phase("the archive catches up");
        self.land_late_requests();
        // The longest delay of a retry, and some listings.
        let keep_ms = config.keep_ms.unwrap_or(0);
        let patience_us = election_us + (15 * config.lag_ms + keep_ms) * 1_000 + 10_000_000;
        let end = self.shadow.ledger().last();
        for _ in 0..CATCH_UP_ROUNDS {
            let before = self.report.archive.segments;
            self.wait_for(patience_us, |it| it.missing_archive(core, end).is_none());
            if self.report.archive.segments == before {
                break;
            }
        }
        self.demand(0, |world| world.missing_archive(core, end));
        self.audit_finally();
        // Without retention, an hour may pass until a listing finds the objects that came late.
        if config.keep_ms.is_some() {
            let horizon_ms = self.archive.as_ref().map_or(0, |it| it.judge.horizon_ms());
            self.demand(patience_us, |world| world.missing_deletion(horizon_ms));
            self.demand(patience_us, |world| world.missing_gap(core));
        }
        let idle_ms = 2 * config.lag_ms + keep_ms.min(WATCHED_KEEP_MS_MAX);
        self.demand_idle_archive(idle_ms * 1_000, core);
        self.demand_equality(election_us, core);
    }

    /// After a failover, demands that a restore reaches the leader's state, whatever the old region has uploaded.
    pub(in crate::world) fn demand_archive_of_last_era(&mut self) {
        let Some(config) = self.archive.as_ref().map(|it| it.options.config) else {
            return;
        };
        self.land_late_requests();
        let patience_us = self.election_patience_us() + 30 * config.lag_ms * 1_000;
        self.demand(patience_us, |world| {
            world
                .restore_of_leader()
                .is_none()
                .then(|| "the archive lacks the last era".to_owned())
        });
        self.restore_leader();
    }

    /// Compares the latest point with the leader's state, if the archive has caught up.
    pub(in crate::world) fn restore_leader(&mut self) {
        if let Some(restore) = self.restore_of_leader() {
            self.restore(restore);
        }
    }

    /// Returns the restore of the latest point, if that point is the leader's last applied entry.
    pub(in crate::world) fn restore_of_leader(&self) -> Option<Restore> {
        let leader = &self.nodes[self.office()?.1].process.as_ref()?.replica;
        let catalog: Catalog = self.archive.as_ref()?.contents.objects().collect();
        let last = catalog.plan(Point::Latest, None).ok()?.span.to.id;
        let is_applied = leader.has_whole_state() && leader.raft().applied_index() == last.index;
        (is_applied && last == leader.raft().committed()).then(|| Restore {
            point: Point::Latest,
            timeline: None,
            index: last.index,
            hash: Some(leader.group().machine().state_hash()),
        })
    }

    /// Checks what the nodes report, and restores several points. The archive must have caught up.
    pub(in crate::world) fn audit_finally(&mut self) {
        self.audit_statuses();
        self.restore_latest();
        for _ in 0..FINAL_RESTORES {
            self.restore_any_point();
        }
    }

    /// A cluster without new entries uploads no segment. It may upload a snapshot because of its long log,
    /// and another one because that is old.
    fn demand_idle_archive(&mut self, idle_us: u64, core: &[usize]) {
        let end = self.shadow.ledger().last();
        if self.missing_archive(core, end).is_some() {
            return;
        }
        let before = self.report.archive;
        self.wait_for(idle_us, |world| world.shadow.ledger().last() > end);
        if self.shadow.ledger().last() > end {
            return;
        }
        self.report.archive.idle += 1;
        let segments = self.report.archive.segments - before.segments;
        let snapshots = self.report.archive.snapshots - before.snapshots;
        if segments > 0 || snapshots > 2 {
            self.fail(Violation {
                property: "archive_idle",
                detail: format!(
                    "without a new entry, {segments} segments and {snapshots} snapshots are uploaded"
                ),
            });
        }
    }

    /// Describes what is missing until all nodes know that the archive reaches `end`.
    pub(in crate::world) fn missing_archive(
        &self,
        core: &[usize],
        end: LogIndex,
    ) -> Option<String> {
        let is_done = |status: &Status| {
            let reaches = (status.spans.last()).is_some_and(|span| span.to.index() >= end);
            reaches && status.state == State::Running
        };
        if let Some((node, status)) = self.statuses(core).find(|(_, status)| !is_done(status)) {
            let node = node + 1;
            return Some(format!("the archive lacks {end}: n{node} has {status:?}"));
        }
        let is_idle = self.shadow.ledger().last() == end;
        let is_uploading = self.archive.as_ref()?.store.is_uploading();
        (is_idle && is_uploading).then(|| "the uploads do not end".to_owned())
    }

    fn missing_deletion(&self, horizon_ms: u64) -> Option<String> {
        let archive = self.archive.as_ref()?;
        let name = archive.judge.leftover(&archive.contents, horizon_ms)?;
        Some(format!(
            "{name} is not deleted; the horizon is {horizon_ms}"
        ))
    }

    fn missing_gap(&self, core: &[usize]) -> Option<String> {
        let gap = (self.archive.as_ref()?.judge).gap(&self.ranges(), &self.shadow)?;
        let (node, status) = self.statuses(core).find(|(_, status)| {
            (status.gap).is_none_or(|it| it.from_ms > gap.from_ms || it.to_ms < gap.to_ms)
        })?;
        Some(format!("n{} does not report {gap:?}: {status:?}", node + 1))
    }

    fn audit_statuses(&mut self) {
        let Some(archive) = &self.archive else {
            return;
        };
        let (ranges, all): (_, Vec<usize>) = (self.ranges(), (0..self.nodes.len()).collect());
        let result = self.statuses(&all).try_for_each(|(node, status)| {
            (archive.judge).reported(self.nodes[node].id, &status, &ranges, &self.shadow)
        });
        self.judged(result);
    }

    /// Restores a random state within `keep`, by its position or by a time.
    fn restore_any_point(&mut self) {
        let oldest = (self.archive.as_ref()).map_or(0, |it| it.judge.oldest_needed(&self.shadow));
        let mut ranges = self.ranges();
        ranges.retain(|range| range.to >= oldest);
        let Some(&range) = ranges.get(self.audit_choice(ranges.len() as u64) as usize) else {
            return;
        };
        let from = range.from.max(oldest);
        let least = LogIndex(from + self.audit_choice(range.to - from + 1));
        let known = self.judges.state_between(least, LogIndex(range.to));
        let index = known.map_or(least, |(index, _)| index);
        let time_ms = |index| self.shadow.ledger().entry(index).map(|it| it.held.time_ms);
        // A time names this state if it lies after its last entry, and not after the next one.
        let times = time_ms(index).zip(time_ms(index.next()));
        let times = times.filter(|(last, next)| last < next && index.0 < range.to);
        let point = match (self.audit_choice(3), times) {
            (1, Some((last_ms, _))) => Point::TimeMs(last_ms + 1),
            (2, Some((_, next_ms))) => Point::TimeMs(next_ms),
            _ => Point::Before(index.next()),
        };
        self.restore(Restore {
            point,
            timeline: Some(range.timeline.number),
            index,
            hash: known.map(|(_, hash)| hash),
        });
    }

    /// Restores the archive's last state. Only a neighbour makes it necessary to name the timeline.
    fn restore_latest(&mut self) {
        self.show_newest_state();
        let newest = self.ranges().into_iter().max_by_key(|range| range.to);
        let (Some(archive), Some(range)) = (&self.archive, newest) else {
            return;
        };
        let is_foreign = |it: Object| it.name.timeline.origin != range.timeline.origin;
        let is_shared = archive.contents.objects().any(is_foreign);
        let index = LogIndex(range.to);
        self.restore(Restore {
            point: Point::Latest,
            timeline: is_shared.then_some(range.timeline.number),
            index,
            hash: (self.judges.state_between(index, index)).map(|(_, hash)| hash),
        });
    }

    fn restore(&mut self, restore: Restore) {
        if let Some(archive) = self.archive.as_ref().filter(|_| self.failure.is_none()) {
            let result = restore.check(&archive.contents, &self.shadow);
            self.report.archive.replayed += self.judged(result).unwrap_or(0);
            self.report.archive.restores += u64::from(restore.hash.is_some());
        }
    }

    /// Shows the judges the state of the node that has applied most.
    fn show_newest_state(&mut self) {
        let places = self.nodes.iter().filter(|it| it.wrong_directory.is_none());
        let processes = places.filter_map(|it| Some((it.id, it.process.as_ref()?)));
        let replicas = processes
            .filter(|(_, process)| !process.turn_scheduled)
            .map(|(node, process)| (node, &process.replica));
        let newest = replicas
            .filter(|(_, replica)| replica.has_whole_state())
            .max_by_key(|(_, replica)| replica.raft().applied_index());
        if let Some((node, replica)) = newest {
            let (index, hash) = (
                replica.raft().applied_index(),
                replica.group().machine().state_hash(),
            );
            self.see(&Fact::State { node, index, hash });
        }
    }

    /// Returns the statuses of those of these nodes that run on their own data directories.
    fn statuses(&self, nodes: &[usize]) -> impl Iterator<Item = (usize, Status)> {
        nodes.iter().filter_map(|&node| {
            let place = &self.nodes[node];
            let process = (place.process.as_ref()).filter(|_| place.wrong_directory.is_none())?;
            Some((node, process.replica.group().archive_status()?))
        })
    }

    fn ranges(&self) -> Vec<Range> {
        let archive = self.archive.as_ref();
        archive.map_or_else(Vec::new, |it| it.contents.ranges(it.judge.origin()))
    }

    fn audit_choice(&mut self, bound: u64) -> u64 {
        let site = Site::new(SiteKind::Archive, AUDIT_SITE);
        self.tape.below(site, bound)
    }
}
