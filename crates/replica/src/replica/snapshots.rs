//! The shell's calls about snapshots. The group takes and installs them, and the gateway follows.

use group::{LoadedSnapshot, Now, Retired};
use kv::OldKeys;
use raft::{EntryId, SnapshotMeta};

use super::Replica;

impl Replica {
    /// Reports that a snapshot is durable under its final name. The log is cut behind it.
    /// `bytes` is its size before compression.
    pub fn snapshot_written(&mut self, now: Now, meta: SnapshotMeta, bytes: u64) {
        self.set_now(now);
        if self.group.snapshot_written(meta, bytes) {
            self.gateway.count_snapshot();
        }
    }

    /// Prepares to load a received snapshot that ends with `last`. Returns `None` if the log has reached
    /// that entry meanwhile, or if a failover forbids the snapshot. The sender may then treat the snapshot as installed.
    ///
    /// Otherwise, drop the result on another thread, load the snapshot, and call [`install`](Self::install)
    /// or [`group::Group::install_failed`]. Until an installation, the replica applies nothing, and
    /// reads wait. It keeps its keys if a paused command uses them.
    pub fn begin_install(&mut self, now: Now, last: EntryId) -> Option<OldKeys> {
        self.set_now(now);
        if !self.group.needs_snapshot(last) || !self.group.admit_snapshot(last) {
            return None;
        }
        if self.is_busy() {
            return Some(OldKeys::default());
        }
        let keys = self.group.take_keys();
        if self.group.is_emptied() {
            // Their copies would keep the keys in memory.
            self.gateway.drop_attached();
        }
        Some(keys)
    }

    /// Returns true if the state is that of the applied index: no entry is half applied, and no keys
    /// were freed for a snapshot.
    pub fn has_whole_state(&self) -> bool {
        !self.is_within_entry() && !self.group.is_emptied()
    }

    /// Replaces the state with another node's durable snapshot, unless that is not newer than the
    /// commit index.
    ///
    /// Clients stay connected. Their commands inside the snapshot get UNCERTAIN, because the
    /// results are unknown, and later ones are resent. Subscribers have missed messages and are
    /// disconnected.
    ///
    /// Returns the unused state. Drop it on another thread, because freeing takes time.
    pub fn install(&mut self, now: Now, snapshot: LoadedSnapshot) -> Retired {
        self.set_now(now);
        if !self.group.accept_snapshot(&snapshot) {
            self.group.install_failed();
            return snapshot.into();
        }
        let last = snapshot.meta.last.index;
        // A paused entry was counted when it began.
        let skipped = last.0 - self.group.consensus().applied.0 - u64::from(self.is_within_entry());
        self.give_up_paused();
        let retired = self.group.install(snapshot);
        self.apply_position.finish(last);
        self.group
            .check_own_numbers(self.gateway.outbox.next_sequence());
        self.node().snapshot_installed(skipped, retired.store());
        self.follow_leader();
        retired
    }
}
