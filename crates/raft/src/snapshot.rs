//! Snapshots and log compaction (paper, section 7; thesis, chapter 5).
//!
//! A snapshot stores the state after one log entry, so that the log up to that entry can be
//! dropped. This crate sees only its [`SnapshotMeta`]. It decides which entries to drop, which
//! followers need a snapshot, and whether to install a received one. The caller writes, sends,
//! verifies and loads the files.
//!
//! # Order on disk
//!
//! 1. The snapshot becomes durable. The caller then calls [`Raft::snapshot_taken`] or
//!    [`Raft::install_snapshot`].
//! 2. The log's new [`Persist::base`](crate::Persist::base) becomes durable.
//! 3. The files with older entries may be deleted.
//!
//! No crash can thus leave a gap between snapshot and log (compare redisraft issue 43, openraft
//! issues 559 and 561). A crash during an installation leaves the snapshot ahead of the log, and
//! `Log::align_with_snapshot` completes the installation.
//!
//! # Lagging followers
//!
//! A follower needs a snapshot if it rejects a probe at the base of the leader's log. The leader
//! then sends it only heartbeats, and lists it in
//! [`Ready::send_snapshots`](crate::Ready::send_snapshots). Appends resume after
//! [`Raft::snapshot_sent`], or earlier if the follower acknowledges the installation. The sender thus
//! resumes before the follower's new log base is durable. That is safe, because only the follower's
//! acknowledgement counts towards a commit.
//!
//! # Figure 13 of the paper
//!
//! | Figure 13 | Here |
//! |---|---|
//! | term, leader, offset, data, done | left to the caller; a transfer may finish under another leader |
//! | lastIncludedIndex, lastIncludedTerm | [`SnapshotMeta::last`] |
//! | 1. refuse an old term | [`Raft::install_snapshot`] refuses an old index instead, because committed state is valid in every term |
//! | 2 to 5. collect the chunks, keep the newest file | left to the caller |
//! | 6. if the log has the last included entry, retain what follows it | `Log::install` returns true |
//! | 7. discard the entire log | `Log::install` returns false |
//! | 8. reset the state machine, load the configuration | [`Raft::install_snapshot`] loads the configuration; the caller resets the state machine |
//! | the response | an [`AppendEntriesResponse`] that accepts the last included entry |

use buggify::Point;

use crate::membership::ConfState;
use crate::message::{AppendEntriesResponse, AppendOutcome};
use crate::raft::{Raft, State};
use crate::types::{EntryId, LogIndex, NodeId, Round};

/// The position and configuration of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot includes. It is committed.
    pub last: EntryId,
    /// The state's time in Unix milliseconds. No included entry has a later time.
    pub time_ms: u64,
    /// The configuration in force at `last`. A later one might never commit (openraft issue 1808).
    pub conf: ConfState,
}

/// A request to send a snapshot to a follower that needs compacted entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SendSnapshot {
    pub to: NodeId,
    /// The snapshot must reach at least this index, so that the log can continue it.
    pub least: LogIndex,
}

impl Raft {
    /// Describes a snapshot of the state at [`Raft::applied_index`]. `time_ms` is the state's time.
    pub fn snapshot_meta(&self, time_ms: u64) -> SnapshotMeta {
        let applied = self.log.applied();
        SnapshotMeta {
            last: self.log.id(applied).unwrap_or(self.log.base()),
            time_ms,
            conf: self.confs.at(applied).1.clone(),
        }
    }

    /// Returns the newest snapshot reported as durable, or the default value if there is none.
    pub fn snapshot(&self) -> &SnapshotMeta {
        &self.snapshot
    }

    /// Reports a durable local snapshot, and compacts the log up to `cut_to`.
    ///
    /// Choose an earlier `cut_to` to keep entries for lagging followers. The cut never passes the
    /// newest snapshot or the durable index. An older snapshot does not replace a newer one.
    ///
    /// # Panics
    /// Panics if the snapshot is ahead of the applied index or conflicts with the log.
    pub fn snapshot_taken(&mut self, snapshot: SnapshotMeta, cut_to: LogIndex) {
        let SnapshotMeta { last, .. } = snapshot;
        assert!(
            last.index <= self.log.applied(),
            "a snapshot of {last}, but only {} is applied",
            self.log.applied()
        );
        if let Some(term) = self.log.term(last.index) {
            assert!(
                term == last.term,
                "the snapshot ends at {last}, but the log has {term} there"
            );
        }
        if last.index > self.snapshot.last.index {
            self.snapshot = snapshot;
        }
        let cut_to = match buggify::point(Point::LogTailCut) {
            false => cut_to,
            true => self.snapshot.last.index,
        };
        let cut = cut_to.min(self.snapshot.last.index).min(self.log.durable());
        self.compact_to(cut);
        self.check();
    }

    /// Drops the log up to `cut`, and cancels disk reads of those entries.
    fn compact_to(&mut self, cut: LogIndex) {
        self.log.compact_to(cut);
        self.confs.cut_to(self.log.base().index);
        let called_off = self.read_back.cancel_up_to(self.log.base().index);
        if let State::Leader(leader) = &mut self.state {
            for node in called_off {
                if let Some(progress) = leader.progress.get_mut(&node) {
                    progress.reading = None;
                }
            }
        }
    }

    /// Installs another node's snapshot, which must be verified and durable here.
    ///
    /// If this returns true, the caller must switch the state machine to the snapshot before it
    /// applies anything else. The log now begins after the snapshot; later entries stay only if
    /// they follow from it.
    ///
    /// Returns false on a leader, if the term or index is absurd, or if the snapshot is not ahead
    /// of the commit index. Snapshots can arrive out of order (etcd issue 18055).
    pub fn install_snapshot(&mut self, snapshot: SnapshotMeta) -> bool {
        let SnapshotMeta { last, time_ms, .. } = snapshot;
        let commit = self.log.commit();
        // A leader's log holds everything that is committed.
        if last.index <= commit || self.is_leader() {
            return false;
        }
        if self.is_implausible(last) {
            return false;
        }
        if last.term > self.term {
            // The snapshot proves that this term had a leader.
            self.become_follower(last.term, None);
        }
        let conf = snapshot.conf.clone();
        if self.log.install(last, time_ms) {
            self.confs.replace_to(last.index, conf);
        } else {
            self.confs.reset(last.index, conf);
            // Pending writes belong to the discarded log.
            self.writes.truncated(commit);
        }
        self.read_back.cancel_up_to(last.index);
        // The snapshot may cover a membership entry.
        self.end_lease();
        self.snapshot = snapshot;
        self.acknowledge_snapshot(last.index);
        self.check();
        true
    }

    /// Acknowledges the snapshot, so that the leader resumes appends. The message waits until the
    /// log's new base is durable.
    fn acknowledge_snapshot(&mut self, match_index: LogIndex) {
        let State::Follower(follower) = &mut self.state else {
            return;
        };
        if let Some(leader) = follower.leader {
            follower.acceptance_said = follower.acceptance_said.max(match_index);
            let response = AppendEntriesResponse {
                term: self.term,
                round: Round(0),
                session: follower.session,
                outcome: AppendOutcome::Accepted { match_index },
            };
            self.outbox.send_acceptance(leader, response);
        }
    }

    /// Asks the caller to send a standby a snapshot that reaches `least`, although the log may still have the entries
    /// that it lacks. Returns false while any standby gets a snapshot, so that the others stay able to fail over.
    pub fn send_snapshot_to_standby(&mut self, to: NodeId, least: LogIndex) -> bool {
        let State::Leader(leader) = &mut self.state else {
            return false;
        };
        let mut standbys = (self.standbys.iter()).filter_map(|id| leader.progress.get(id));
        if standbys.any(|it| it.is_snapshot()) || !self.standbys.contains(&to) {
            return false;
        }
        let Some(progress) = leader.progress.get_mut(&to) else {
            return false;
        };
        progress.needs_snapshot();
        progress.take_snapshot_due();
        let least = least.max(self.log.base().index);
        self.snapshots_to_send.push(SendSnapshot { to, least });
        self.check();
        true
    }

    /// Reports the end of a snapshot transfer. If the follower installed it or did not need it,
    /// appends resume after `last`. A failed transfer is retried after a delay.
    pub fn snapshot_sent(&mut self, to: NodeId, last: EntryId, is_installed: bool) {
        let end = self.log.last().index;
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&to)
        {
            let patience = self.config.election_timeout_ticks_min;
            progress.snapshot_sent(last.index.min(end), is_installed, patience);
        }
        self.check();
    }
}
