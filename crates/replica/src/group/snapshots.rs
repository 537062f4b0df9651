//! Takes snapshots of the state machine, and compacts the log.

use bytes::Bytes;
use raft::{LogIndex, SnapshotMeta};

use crate::output::Output;
use crate::snapshot::Snapshot;

use super::Group;

impl Group {
    /// Records that the state was loaded from a snapshot.
    pub(crate) fn note_loaded(&mut self, meta: &SnapshotMeta, bytes: u64) {
        self.consensus.applied = meta.last.index;
        self.consensus.first = self.raft.status().first;
        self.compaction.note_loaded(meta, bytes);
    }

    /// Takes a snapshot if one is due. Called at the end of a turn, between two entries.
    pub(crate) fn cut_snapshot(&mut self, output: &mut Output) {
        let now = self.now;
        if self.fatal.is_some() || !self.compaction.is_due(&self.config, now) {
            return;
        }
        let applied = self.consensus.applied;
        if let Some(last) = self.compaction.last()
            && last.last.index == applied
        {
            self.compaction.end_unchanged(now);
            self.cut_log(self.raft.snapshot().clone());
            return;
        }
        let store = &self.machine.store;
        let mut meta = self.raft.snapshot_meta(store.time_ms());
        if meta.conf.is_empty() {
            // This node has joined, but has not applied a configuration yet.
            meta.conf = self.machine.founders();
        }
        let Some(head) = self.machine.head(meta.clone()) else {
            let reason = "no leader has been elected yet, there is no state".to_owned();
            self.compaction.fail(reason, now);
            return;
        };
        self.compaction.begin(meta.last, now);
        output.snapshot = Some(Snapshot {
            head: Bytes::from(head.encode()),
            frozen: store.freeze(),
            meta,
        });
    }

    /// Compacts the log up to the newest snapshot.
    pub(crate) fn cut_log(&mut self, meta: SnapshotMeta) {
        let needed = self.needed_by_followers();
        // A full disk cannot afford the tail that spares absent followers a snapshot.
        let tail_bytes = match self.consensus.disk_full {
            true => 0,
            false => self.config.log_tail_bytes,
        };
        let cut_to = self.compaction.cut_to(&self.config, tail_bytes, needed);
        self.raft.snapshot_taken(meta, cut_to);
        self.consensus.first = self.raft.status().first;
    }

    /// Returns the index after which followers still need the log. Only those that respond or are
    /// receiving a snapshot count.
    fn needed_by_followers(&self) -> Option<LogIndex> {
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
