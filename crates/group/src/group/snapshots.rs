//! Takes and installs snapshots of the state machine, and compacts the log.
//!
//! The state is frozen between two entries, without copying keys. A thread of the shell writes it while
//! the group continues. Each node decides by itself when it needs a snapshot.
//!
//! Safety depends on this order: the file becomes durable under its final name, then the log's base, and
//! then segments are removed. A follower that installs a snapshot acknowledges it only when the log's base
//! is durable. So the log either continues the snapshot or lags behind it, and a starting node detects the lag.

use bytes::Bytes;
use raft::{EntryId, LogIndex, NodeId, SnapshotMeta};

use crate::notice::Notice;
use crate::state::snapshot::{LoadedSnapshot, Retired, Snapshot};

use super::Group;
use super::install::Keys;

impl Group {
    /// Requests a snapshot, and returns its name. Returns `None` if one is under way.
    pub fn request_snapshot(&mut self) -> Option<u64> {
        self.compaction.request()
    }

    /// Compacts the log behind a snapshot that is now durable. Returns false if none was under way.
    pub fn snapshot_written(&mut self, meta: SnapshotMeta, bytes: u64) -> bool {
        let is_expected = self.compaction.succeed(meta.last, bytes, self.now);
        if is_expected {
            tracing::info!(index = meta.last.index.0, bytes, "took a snapshot");
            self.cut_log(meta);
        }
        is_expected
    }

    /// Reports that the snapshot could not be written. Another is tried later.
    pub fn snapshot_failed(&mut self, reason: &str) {
        tracing::warn!(
            reason,
            "a snapshot failed, the log is kept until one succeeds"
        );
        self.compaction.fail(reason.to_owned(), self.now);
    }

    /// Reports that the newest snapshot was damaged and set aside. The next one is taken even if
    /// the state is unchanged.
    pub fn snapshot_lost(&mut self) {
        self.compaction.forget_last();
    }

    /// Reports the start of a snapshot transfer. The log after `last` is kept until it ends, within
    /// a limit.
    pub fn snapshot_sending(&mut self, to: NodeId, last: EntryId) {
        self.sending.insert(to, last.index);
    }

    /// Reports the end of a transfer of the snapshot up to `last`. The follower confirms its new log
    /// base later, by accepting entries.
    pub fn snapshot_sent(&mut self, to: NodeId, last: EntryId, is_installed: bool) {
        self.sending.remove(&to);
        self.raft.snapshot_sent(to, last, is_installed);
    }

    /// Lets Raft's log continue another node's snapshot, if that is newer than the commit index. After
    /// true, the caller must call [`Group::install`].
    pub fn accept_snapshot(&mut self, snapshot: &LoadedSnapshot) -> bool {
        if let Err(error) = self
            .config
            .feature_levels
            .check(snapshot.machine.feature_level())
        {
            self.fatal = Some(error.to_string());
        }
        self.fatal.is_none() && self.raft.install_snapshot(snapshot.meta.clone())
    }

    /// Replaces the state with an accepted snapshot, and returns the old state.
    pub fn install(&mut self, snapshot: LoadedSnapshot) -> Retired {
        let LoadedSnapshot {
            meta,
            machine,
            bytes,
        } = snapshot;
        let (from, to) = (self.consensus.applied.0, meta.last.index.0);
        tracing::info!(from, to, bytes, "caught up by a snapshot");
        let mut machine = machine.with_commands(self.machine.store.commands());
        machine.store.continue_from(&self.machine.store);
        let retired = std::mem::replace(&mut self.machine, machine);
        self.keys = Keys::Present;
        self.failover.loads_snapshot = false;
        self.consistency.forget(self.config.node);
        self.note_loaded(&meta, bytes);
        self.forget_changes(meta.last.index);
        Retired(retired)
    }

    /// Records that the state was loaded from a snapshot.
    pub(crate) fn note_loaded(&mut self, meta: &SnapshotMeta, bytes: u64) {
        self.consensus.applied = meta.last.index;
        self.consensus.first = self.raft.status().first;
        self.compaction.note_loaded(meta, bytes);
    }

    /// Takes a snapshot if one is due. Called at the end of a turn, between two entries.
    pub fn cut_snapshot(&mut self) -> Option<Snapshot> {
        let snapshot = self.cut_due_snapshot()?;
        self.memories.snapshot_view = Some(snapshot.frozen.lease());
        Some(snapshot)
    }

    fn cut_due_snapshot(&mut self) -> Option<Snapshot> {
        let now = self.now;
        if self.has_unwritten_mark() && self.fatal.is_none() {
            return self.advance_mark();
        }
        if self.fatal.is_some()
            || !self.compaction.is_due(&self.config, now)
            || self.compaction.awaits_turn(&self.config, now)
        {
            return None;
        }
        let applied = self.consensus.applied;
        if let Some(last) = self.compaction.last()
            && last.last.index == applied
        {
            self.compaction.end_unchanged(now);
            self.cut_log(self.raft.snapshot().clone());
            return None;
        }
        let Some(snapshot) = self.freeze() else {
            let reason = "no leader has been elected yet, there is no state".to_owned();
            self.compaction.fail(reason, now);
            return None;
        };
        self.compaction.begin(snapshot.meta.last, now);
        Some(snapshot)
    }

    /// Finds this node's turn for snapshots, and tells the other voters while it writes one.
    pub(super) fn tick_snapshot_turns(&mut self) {
        let (own, voters, store) = (
            self.config.node,
            &self.raft.conf().voters,
            &self.machine.store,
        );
        // A small snapshot is written sooner than the others hear of it.
        let takes_turns = store.data_bytes() >= self.config.snapshot_log_bytes_min / 4;
        self.compaction.turns.rank = voters
            .iter()
            .position(|it| takes_turns && *it == own)
            .map(|it| it as u64);
        if self.compaction.is_running() && self.compaction.turns.should_announce(self.now.mono_us) {
            let others = self
                .members
                .iter()
                .filter(|(id, it)| **id != own && it.votes && it.connected);
            self.messages
                .extend(others.map(|(id, _)| (*id, Notice::Snapshotting.into())));
        }
    }

    /// Returns the applied state, or `None` before the bootstrap record.
    pub(super) fn freeze(&self) -> Option<Snapshot> {
        let store = &self.machine.store;
        let mut meta = self.raft.snapshot_meta(store.time_ms());
        if meta.conf.is_empty() {
            // This node has joined, but has not applied a configuration yet.
            meta.conf = self.machine.founders();
        }
        let head = self.machine.head(meta.clone())?;
        Some(Snapshot {
            head: Bytes::from(head.encode()),
            frozen: store.freeze(),
            meta,
        })
    }

    /// Compacts the log up to the newest snapshot.
    pub(super) fn cut_log(&mut self, meta: SnapshotMeta) {
        let needed = self.needed_by_followers();
        // A full disk cannot afford the tail that spares absent followers a snapshot.
        let tail_bytes = match self.consensus.disk_full {
            true => 0,
            false => self.config.log_tail_bytes,
        };
        let cut_to = self.compaction.cut_to(&self.config, tail_bytes, needed);
        let cut_to = self.hold_for_archive(cut_to, meta.last.index);
        // The log is the only list of the writes that a failover has lost.
        let cut_to = self.last_kept().map_or(cut_to, |it| it.min(cut_to));
        self.cut_log_to(meta, cut_to);
    }

    /// Compacts the log up to an entry that the snapshot covers, even if others need it.
    pub(super) fn cut_log_to(&mut self, meta: SnapshotMeta, cut_to: LogIndex) {
        self.raft.snapshot_taken(meta, cut_to);
        // Raft keeps the entries that are not durable yet, and the next cut needs their places.
        self.compaction.note_cut(self.raft.base().index);
        self.consensus.first = self.raft.status().first;
    }

    /// Returns the index after which followers still need the log. Only those that respond or are
    /// receiving a snapshot count.
    pub(super) fn needed_by_followers(&self) -> Option<LogIndex> {
        if !self.raft.is_leader() {
            return None;
        }
        let status = self.raft.status();
        let patience = self.raft.config().election_timeout_ticks_min;
        let needed = status.peers.iter().filter_map(|peer| {
            let sent = self.sending.get(&peer.id).copied();
            // A follower that lags behind the log's start needs a snapshot anyway.
            let is_on_its_way = peer.quiet_ticks < patience
                && peer.match_index.next() >= status.first
                && !(self.consensus.disk_full && self.is_peer_behind_on_full_disk(peer.id));
            sent.or(is_on_its_way.then_some(peer.match_index))
        });
        needed.min()
    }
}
