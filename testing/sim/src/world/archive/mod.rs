//! The archive of a run: its options, and the calls that show it to the judge.
//!
//! All choices come from sites of their own, so a run without an archive does not depend on this module.
//!
//! | file | what |
//! |---|---|
//! | `store` | the object store, and its faults |
//! | `audits` | restores during the run, and the demands at its end |

mod audits;
mod store;

use archive::Config;
use buggify::Point;
use group::Write;

use crate::judges::Violation;
use crate::judges::archive::{ArchiveJudge, Contents};
use crate::profile::Profile;
use crate::report::FaultClass;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::World;

use self::store::Store;

/// The numbers of the archive's sites. Those below are for its options.
const AUDIT_SITE: usize = 32;
const FIRST_NODE_SITE: usize = 64;

/// A compaction reaches the disk in the turn after its cause, at most this much later.
const TURN_US_MAX: u64 = 10_000;

/// The options of a run's archive.
#[derive(Clone, Copy, Debug)]
pub(super) struct ArchiveOptions {
    pub(super) config: Config,
    /// The mean time of a request's way to the store, and of the answer's way back.
    latency_us: u64,
    /// The most objects in a page of a listing, and in a step of a deletion.
    page_objects: usize,
}

/// The archive's part of the world.
pub(super) struct Archive {
    options: ArchiveOptions,
    contents: Contents,
    store: Store,
    judge: ArchiveJudge,
    /// Indexed by node.
    nodes: Vec<Watched>,
}

#[derive(Clone, Copy, Default)]
struct Watched {
    /// The life of the node's process, and the number of timelines that it has begun.
    timelines: (u32, u64),
    /// The last time at which the node's disk was seen full.
    full_us: Option<u64>,
}

impl ArchiveOptions {
    /// Decides whether a run has an archive. If so, draws its options, and the `rates` of its faults.
    pub(super) fn draw(
        profile: Profile,
        rates: &mut [u64],
        tape: &mut Tape,
    ) -> Option<ArchiveOptions> {
        let mut pick = |index: usize, choices: &[u64]| {
            let site = Site::new(SiteKind::Archive, index);
            choices[tape.below(site, choices.len() as u64) as usize]
        };
        match profile {
            Profile::All | Profile::Shards => {}
            Profile::Default | Profile::Ruin if pick(0, &[0, 0, 0, 1]) == 1 => {}
            Profile::Switchover | Profile::Failover if pick(0, &[0, 1]) == 1 => {}
            _ => return None,
        }
        let classes = FaultClass::ALL.iter().filter(|class| class.is_of_store());
        for (index, &class) in classes.enumerate() {
            let rounds = pick(16 + index, &[0, 0, 20, 60, 200]);
            rates[class as usize] = 1_000_000_u64.checked_div(rounds).unwrap_or(0);
        }
        Some(ArchiveOptions {
            config: Config {
                lag_ms: pick(1, &[1_000, 300, 2_000]),
                keep_ms: Some(pick(2, &[0, 3_000, 8_000, 20_000])).filter(|&ms| ms > 0),
                log_bytes_max: pick(3, &[1 << 20, 2_000, 8_000, 40_000]),
                segment_bytes: pick(4, &[64 << 10, 1_000, 8_000]) as usize,
                snapshot_log_bytes_min: pick(5, &[64 << 20, 2_000, 20_000]),
            },
            latency_us: pick(6, &[10_000, 1_000, 50_000]),
            page_objects: pick(7, &[1_000, 8, 30]) as usize,
        })
    }
}

impl Archive {
    pub(super) fn new(options: ArchiveOptions, places: usize) -> Archive {
        Archive {
            options,
            contents: Contents::default(),
            store: Store::default(),
            judge: ArchiveJudge::new(options.config),
            nodes: vec![Watched::default(); places],
        }
    }
}

impl World {
    /// Shows the judge a write to a node's log.
    pub(super) fn archive_handed(&mut self, node: usize, write: &Write) {
        let place = &self.nodes[node];
        let (Some(archive), Some(process)) = (&mut self.archive, &place.process) else {
            return;
        };
        if place.wrong_directory.is_some() || self.branches.is_some() {
            return;
        }
        let full_us = archive.nodes[node].full_us;
        let may_drop = process.disk_is_low
            || process.replica.group().log_repair().damage_count > 0
            || full_us.is_some_and(|full_us| self.now_us <= full_us + TURN_US_MAX)
            || self.swarm.points.contains(&Point::LogTailCut);
        let result = (archive.judge).handed(place.id, write, may_drop, &self.shadow);
        self.judged(result);
    }

    /// Notes that a node's disk has become full, or has room again.
    pub(super) fn archive_disk_changed(&mut self, node: usize) {
        if let Some(archive) = &mut self.archive {
            archive.nodes[node].full_us = Some(self.now_us);
        }
    }

    /// Shows the judge a node that has just written a snapshot.
    pub(super) fn archive_compacted(&mut self, node: usize) {
        let place = &self.nodes[node];
        if let (Some(archive), Some(process)) = (&self.archive, &place.process)
            && place.wrong_directory.is_none()
            && self.branches.is_none()
        {
            let segment_bytes = self.swarm.segment_bytes;
            let result = (archive.judge).compacted(&process.replica, segment_bytes, &self.shadow);
            self.judged(result);
        }
    }

    /// Shows the judge a node's log clock, and the timeline that it has begun.
    pub(super) fn watch_uploader(&mut self, node: usize) {
        let place = &self.nodes[node];
        let (Some(archive), Some(process)) = (&mut self.archive, &place.process) else {
            return;
        };
        let (replica, raft) = (&process.replica, process.replica.raft());
        // A node can begin a timeline and step down within one turn.
        let has_led = matches!(place.shown_role, Some((raft::Role::Leader, _)));
        if !(raft.is_leader() || has_led)
            || place.wrong_directory.is_some()
            || self.branches.is_some()
        {
            return;
        }
        archive
            .judge
            .note_time(replica.group().log_clock().time_ms().unwrap_or(0));
        let count =
            (replica.group().archive_status()).map_or(0, |status| status.counters.timelines);
        let seen = std::mem::replace(&mut archive.nodes[node].timelines, (place.life, count));
        if count > 0 && seen != (place.life, count) {
            // The log may have been cut in this turn, up to the new timeline.
            let base = match replica.group().log_repair().cause {
                None => self.shadow.node(place.id).base.index,
                // A repair cuts first, and the timeline follows from that.
                Some(_) => raft.base().index,
            };
            let snapshot = raft.snapshot().last.index;
            let result = archive.judge.timeline_begun(place.id, base, snapshot);
            self.report.archive.gaps += u64::from(self.judged(result) == Some(true));
        }
    }

    /// Fails the run on a violation.
    pub(super) fn judged<T>(&mut self, result: Result<T, Violation>) -> Option<T> {
        result.map_err(|violation| self.fail(violation)).ok()
    }
}
