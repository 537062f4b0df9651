//! The shell's calls about snapshots. The group takes and installs them, and the gateway follows.

use group::{LoadedSnapshot, Now, Retired};
use kv::OldKeys;
use raft::{EntryId, NodeId, SnapshotMeta};

use super::Replica;

impl Replica {
    /// Asks for a snapshot of the present state, for a backup or because an older one turned out to
    /// be damaged. It comes in the next [`crate::Output::snapshot`], unless one is under way already.
    pub fn request_snapshot(&mut self, now: Now) {
        self.set_now(now);
        self.group.request_snapshot();
    }

    /// Reports that a snapshot is durable under its final name. The log is cut behind it.
    /// `bytes` is its size before compression.
    pub fn snapshot_written(&mut self, now: Now, meta: SnapshotMeta, bytes: u64) {
        self.set_now(now);
        if self.group.snapshot_written(meta, bytes) {
            self.gateway.count_snapshot();
        }
    }

    /// Reports the size of the log at the start: see [`wal::GroupLog::places`]. Without this call,
    /// only new writes count towards the next snapshot.
    pub fn log_recovered(&mut self, places: &[(u64, u64)]) {
        self.group.log_recovered(places);
    }

    /// Reports that the snapshot could not be written. Another is tried later.
    pub fn snapshot_failed(&mut self, now: Now, reason: &str) {
        self.set_now(now);
        self.group.snapshot_failed(reason);
    }

    /// Reports that the newest snapshot was damaged and set aside. The next one is taken even if
    /// the state is unchanged.
    pub fn snapshot_lost(&mut self, now: Now) {
        self.set_now(now);
        self.group.snapshot_lost();
    }

    /// Passes on a result of [`wal::Wal::poll_repair`]. The replica covers the damage with a snapshot.
    pub fn log_repair_changed(&mut self, now: Now, state: wal::RepairState) {
        self.set_now(now);
        self.group.log_repair_changed(state);
    }

    /// Returns the state that was last passed to [`log_repair_changed`](Self::log_repair_changed).
    pub fn log_repair(&self) -> &wal::RepairState {
        self.group.log_repair()
    }

    /// Reports the start of a snapshot transfer. The log after `last` is kept until it ends, within
    /// a limit.
    pub fn snapshot_sending(&mut self, now: Now, to: NodeId, last: EntryId) {
        self.set_now(now);
        self.group.snapshot_sending(to, last);
    }

    /// Reports the end of a transfer of the snapshot up to `last`. The follower confirms its new log
    /// base later, by accepting entries.
    pub fn snapshot_sent(&mut self, now: Now, to: NodeId, last: EntryId, is_installed: bool) {
        self.set_now(now);
        self.group.snapshot_sent(to, last, is_installed);
    }

    /// Prepares to load a received snapshot that ends with `last`. Returns `None` if the log has reached
    /// that entry meanwhile, or if a failover forbids the snapshot. The sender may then treat the snapshot as installed.
    ///
    /// Otherwise, drop the result on another thread, load the snapshot, and call [`install`](Self::install)
    /// or [`install_failed`](Self::install_failed). Until an installation, the replica applies nothing, and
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

    /// Reports that the snapshot of [`begin_install`](Self::begin_install) was not loaded. The replica
    /// waits for the next one. If the leader sends entries instead, it stops with [`crate::KEYS_LOST`].
    pub fn install_failed(&mut self, now: Now) {
        self.set_now(now);
        self.group.install_failed();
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
