//! Drives this node's [`Uploader`], and holds the log that the archive lacks.
//!
//! The uploader is not part of the replicated state. It reads the log through the same requests as Raft.

use archive::{Check, Done, Origin, Position, Request, RequestId, Role, Status, Uploader, View};
use raft::{Entry, LogIndex, NodeId, ReadEntries, ReadRequestId};

use crate::config::{Config, Now};
use crate::consistency::SCHEME;
use crate::message::PeerMessage;

use super::Group;

/// The longest interval between two entries of a shard that archives.
const SHARD_TIME_MS: u64 = 1_000;

/// The same for a cluster without shards. Each entry of an idle cluster costs an upload.
const IDLE_TIME_MS: u64 = 60_000;

/// The state of a node that has an archive.
#[derive(Debug)]
pub(super) struct Archiving {
    uploader: Uploader,
    log_bytes_max: u64,
    /// True if the last compaction has kept entries only for the archive. After a start, it may have.
    is_holding: bool,
}

impl Archiving {
    /// Returns `None` if the archive is off.
    pub(super) fn new(config: &Config, now: Now) -> Option<Box<Archiving>> {
        let archive = config.archive?;
        Some(Box::new(Archiving {
            uploader: Uploader::new(archive, config.node, config.seed, now.mono_us / 1000),
            log_bytes_max: archive.log_bytes_max,
            is_holding: true,
        }))
    }
}

impl Group {
    /// Moves the archive's work to the shell's lists.
    #[inline]
    pub fn take_archive_requests(
        &mut self,
        requests: &mut Vec<Request>,
        reads: &mut Vec<ReadEntries>,
    ) {
        if let Some(archiving) = &mut self.archiving {
            archiving.uploader.take_requests(requests, reads);
        }
    }

    /// Answers a request of `Output::archive`. An error is one line for the status.
    pub fn archive_done(&mut self, id: RequestId, result: Result<Done, String>) {
        let view = self.archive_view();
        if let Some(archiving) = &mut self.archiving {
            archiving.uploader.done(&view, id, result);
            self.poll_archive();
        }
    }

    /// Handles a report about the archive. A deposed leader's is outdated.
    pub fn on_archive_report(&mut self, from: NodeId, report: &[u8]) {
        if let Some(archiving) = &mut self.archiving
            && self.raft.leader() == Some(from)
        {
            let now_ms = self.now.mono_us / 1000;
            archiving.uploader.on_report(now_ms, from, report);
        }
    }

    /// Returns `None` if the archive is off.
    pub fn archive_status(&self) -> Option<Status> {
        let uploader = &self.archiving.as_ref()?.uploader;
        let held_bytes = self.compaction.bytes_after(uploader.end());
        Some(uploader.status(&self.archive_view(), held_bytes))
    }

    /// Returns true if this stopping node still uploads the end of the log.
    pub fn is_flushing_archive(&self) -> bool {
        let archiving = self.archiving.as_ref();
        archiving.is_some_and(|it| it.uploader.is_flushing(&self.archive_view()))
    }

    /// Returns the last entry that the archive is known to have, or `None` if the archive is off.
    pub(super) fn archive_end(&self) -> Option<LogIndex> {
        Some(self.archiving.as_ref()?.uploader.end())
    }

    pub(super) fn begin_archive_stop(&mut self) {
        if let Some(archiving) = &mut self.archiving {
            archiving.uploader.begin_stop(self.now.mono_us / 1000);
            self.poll_archive();
        }
    }

    pub(super) fn archive_entries_read(&mut self, request: ReadRequestId, mut entries: Vec<Entry>) {
        // A shell that reads ahead may return entries that were truncated since.
        if !(entries.last()).is_some_and(|last| self.raft.contains(last.id)) {
            entries.clear();
        }
        let has_entries = !entries.is_empty();
        if let Some(archiving) = &mut self.archiving {
            archiving.uploader.entries_read(request, entries);
        }
        if has_entries {
            self.poll_archive();
        }
    }

    /// Lets the uploader work, and releases the log that it no longer needs.
    pub(super) fn poll_archive(&mut self) {
        if self.archiving.is_none() || self.fatal.is_some() {
            return;
        }
        let view = self.archive_view();
        let Some(archiving) = &mut self.archiving else {
            return;
        };
        archiving.uploader.set_era(self.raft.committed().term.era());
        let needs = archiving.uploader.poll(&view);
        // An idle node may never take another snapshot, which would release the log too.
        let can_release = view.snapshot.is_some_and(|snapshot| {
            self.consensus.disk_full || archiving.uploader.end() >= snapshot.index()
        });
        if archiving.is_holding && can_release {
            self.cut_log(self.raft.snapshot().clone());
        }
        if needs.entry {
            self.propose_noop();
        }
        if needs.snapshot {
            self.request_snapshot();
        }
        if let Some(report) = needs.report {
            for (&id, member) in &self.members {
                if id != self.config.node && member.connected {
                    let message = PeerMessage::ArchiveReport(report.clone());
                    self.messages.push((id, message));
                }
            }
        }
    }

    /// Lowers the index up to which a compaction cuts, so that the entries that the archive lacks stay.
    pub(super) fn hold_for_archive(&mut self, cut_to: LogIndex, snapshot: LogIndex) -> LogIndex {
        let Some(archiving) = &mut self.archiving else {
            return cut_to;
        };
        let end = archiving.uploader.end();
        let held_to = match self.consensus.disk_full {
            true => cut_to,
            // The archive's last entry stays too. After a restart, it identifies the timeline.
            false => LogIndex(end.0.saturating_sub(1))
                .max(self.compaction.mark_before(archiving.log_bytes_max)),
        };
        archiving.is_holding = held_to < cut_to && end < snapshot;
        held_to.min(cut_to)
    }

    /// Returns true if an idle group must log the time. A restore takes only a time up to which the archive
    /// shows that it is complete.
    pub(super) fn archive_needs_time(&self, time_ms: u64) -> bool {
        let store = &self.machine.store;
        let interval_ms = || match store.shards().cluster() {
            0 => IDLE_TIME_MS,
            _ => SHARD_TIME_MS,
        };
        self.archiving.is_some() && time_ms >= store.time_ms() + interval_ms()
    }

    /// Returns the number under which this group archives. An unsharded cluster is shard 1. An empty new
    /// shard has none yet.
    fn archived_shard(&self) -> Option<u64> {
        let (store, shards) = (&self.machine.store, self.machine.store.shards());
        let is_meant_as_shard = || {
            self.config.shard_of.is_some()
                && (0..kv::DATABASE_COUNT).all(|database| store.key_count(database) == 0)
        };
        match shards.number() {
            Some(number) => Some(number.0.into()),
            None if shards.is_sharded() || is_meant_as_shard() => None,
            None => Some(self.config.group.0),
        }
    }

    fn archive_view(&self) -> View {
        let (raft, store, applied) = (&self.raft, &self.machine.store, self.consensus.applied);
        let shard = self.archived_shard();
        let is_whole = store.applied() == applied.0 && !self.is_emptied();
        View {
            now_ms: self.now.mono_us / 1000,
            log_time_ms: self.log_clock.time_ms(),
            origin: Origin {
                cluster: self.config.cluster.0,
                history: self.machine.history(),
                shard: shard.unwrap_or_default(),
            },
            role: match raft.leader() {
                Some(leader) if leader != self.config.node => Role::Follower,
                Some(_) if raft.has_applied_current_term() && shard.is_some() => Role::Leader,
                _ => Role::Undecided,
            },
            base: raft.base().index,
            applied,
            applied_time_ms: store.time_ms(),
            check: is_whole.then(|| Check {
                index: applied,
                scheme: SCHEME,
                hash: self.machine.rolling_hash(),
            }),
            durable: raft.durable(),
            last: raft.last_index(),
            written_bytes: self.compaction.written_bytes(),
            snapshot: self.compaction.last().map(|_| Position {
                id: raft.snapshot().last,
                time_ms: raft.snapshot().time_ms,
            }),
            can_take_snapshot: !self.compaction.is_running() && !self.consensus.disk_full,
        }
    }
}
