//! Takes this replica's snapshots and installs those of others.
//!
//! The state is frozen between two entries, without copying keys. A thread of the shell writes it
//! while the replica continues. Once it is durable, the log is compacted.

use raft::{EntryId, NodeId, SnapshotMeta};

use crate::config::{ClientId, Now};
use crate::execute;
use crate::snapshot::{LoadedSnapshot, Retired};

use super::Replica;
use super::turn::NUMBERS_USED;

impl Replica {
    /// Asks for a snapshot of the present state, for a backup or because an older one turned out to
    /// be damaged. It comes in the next [`crate::Output::snapshot`], unless one is under way already.
    pub fn request_snapshot(&mut self, now: Now) {
        self.set_now(now);
        self.group.compaction.request();
    }

    /// Reports that a snapshot is durable under its final name. The log is cut behind it.
    /// `bytes` is its size before compression.
    pub fn snapshot_written(&mut self, now: Now, meta: SnapshotMeta, bytes: u64) {
        self.set_now(now);
        if !self.group.compaction.succeed(meta.last, bytes, now) {
            return;
        }
        tracing::info!(index = meta.last.index.0, bytes, "took a snapshot");
        self.group.cut_log(meta);
        self.gateway.stats.snapshots_taken += 1;
    }

    /// Reports the size of the log at the start: see [`wal::GroupLog::places`]. Without this call,
    /// only new writes count towards the next snapshot.
    pub fn log_recovered(&mut self, places: &[(u64, u64)]) {
        let last = self.group.raft.status().last.index;
        self.group.compaction.note_recovered(places, last);
    }

    /// The snapshot could not be written. Another is tried later.
    pub fn snapshot_failed(&mut self, now: Now, reason: &str) {
        self.set_now(now);
        tracing::warn!(
            reason,
            "a snapshot failed, the log is kept until one succeeds"
        );
        self.group.compaction.fail(reason.to_owned(), now);
    }

    /// Reports that the newest snapshot was damaged and set aside. The next one is taken even if
    /// the state is unchanged.
    pub fn snapshot_lost(&mut self, now: Now) {
        self.set_now(now);
        self.group.compaction.forget_last();
    }

    /// Reports the start of a snapshot transfer. The log after `last` is kept until it ends, within
    /// a limit.
    pub fn snapshot_sending(&mut self, now: Now, to: NodeId, last: EntryId) {
        self.set_now(now);
        self.group.sending.insert(to, last.index);
    }

    /// Reports the end of a transfer of the snapshot up to `last`. The follower confirms its new log
    /// base later, by accepting entries.
    pub fn snapshot_sent(&mut self, now: Now, to: NodeId, last: EntryId, is_installed: bool) {
        self.set_now(now);
        self.group.sending.remove(&to);
        self.group.raft.snapshot_sent(to, last, is_installed);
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
        let level = snapshot.machine.feature_level();
        if let Err(error) = self.gateway.config.feature_levels.check(level) {
            self.group.fatal = Some(error.to_string());
        }
        if self.group.fatal.is_some() || !self.group.raft.install_snapshot(snapshot.meta.clone()) {
            return Retired(snapshot.machine);
        }
        let LoadedSnapshot {
            meta,
            mut machine,
            bytes,
        } = snapshot;
        tracing::info!(
            from = self.group.consensus.applied.0,
            to = meta.last.index.0,
            bytes,
            "caught up by a snapshot"
        );
        let skipped = meta.last.index.0 - self.group.consensus.applied.0;
        self.gateway.stats.entries_by_snapshot += skipped;
        self.gateway.stats.snapshots_installed += 1;
        let stats = self.group.machine.store.stats();
        machine.store.continue_stats(stats);
        self.give_up_unfinished();
        let retired = std::mem::replace(&mut self.group.machine, machine);
        self.group.consistency.forget(self.gateway.config.node);
        self.group.note_loaded(&meta, bytes);
        self.apply_position.finish(meta.last.index);
        self.check_own_numbers();
        self.group.forget_changes(meta.last.index);
        self.fail_changes();
        self.fail_contained();
        let own = self.gateway.config.node;
        let last = self.group.machine.last_batch(own);
        let incarnation = self.gateway.config.incarnation;
        let is_current = last.is_some_and(|last| last.incarnation == incarnation);
        self.gateway.waits.set_current(is_current);
        self.node().users_changed();
        self.node().recover_waits(&retired.store);
        self.gateway.read_waits.note_changes();
        self.node().answer_reads();
        self.gateway.watchers.tracking.invalidate_all();
        self.gateway.send_invalidations();
        self.disconnect_subscribers();
        self.note_consensus();
        Retired(retired)
    }

    /// Stops the replica if the state has batches under its numbers that it did not send.
    pub(super) fn check_own_numbers(&mut self) {
        let (node, incarnation) = (self.gateway.config.node, self.gateway.config.incarnation);
        let next = self.gateway.outbox.next_sequence();
        let is_used = self.group.machine.last_batch(node).is_some_and(|last| {
            last.incarnation > incarnation
                || (last.incarnation == incarnation && last.sequence >= next)
        });
        if is_used {
            self.group.fatal = Some(NUMBERS_USED.to_owned());
        }
    }

    /// Fails this gateway's batches that a snapshot contains, because their replies are unknown.
    fn fail_contained(&mut self) {
        let (node, incarnation) = (self.gateway.config.node, self.gateway.config.incarnation);
        let last = self.group.machine.last_batch(node);
        let contained = last
            .filter(|last| last.incarnation == incarnation)
            .map_or(0, |last| last.sequence);
        let before = self.gateway.outbox.last_applied();
        self.gateway.stats.batches_by_snapshot += contained.saturating_sub(before);
        let mut failed = Vec::new();
        self.gateway
            .outbox
            .contained(contained, self.gateway.now.mono_us, &mut failed);
        for (plan, failure) in failed {
            execute::fail(&mut self.gateway, &self.group, &plan, failure);
        }
        self.answer_refused();
    }

    /// Disconnects subscribers, because they have missed the messages that a snapshot skips.
    fn disconnect_subscribers(&mut self) {
        let subscribers: Vec<ClientId> = self
            .gateway
            .sessions
            .iter()
            .filter(|(_, session)| session.subscription_count() + session.shard_channels.len() > 0)
            .map(|(client, _)| client)
            .collect();
        for client in subscribers {
            self.gateway.close(client);
        }
    }
}
