//! Passes snapshot requests from the replica to the snapshot threads, and completions back.

use group::{DiskSample, Now};
use raft::{EntryId, LogIndex, NodeId, SendSnapshot};

use super::{Parts, Reactor};
use crate::snapshots::{Completion, Memory};

/// The least time between two snapshots that a full disk asks for.
const RECLAIM_INTERVAL_US: u64 = 1_000_000;

/// The same while the state does not change: somebody may have freed a little space.
const RECLAIM_IDLE_INTERVAL_US: u64 = 10_000_000;

/// The reactor's snapshot state.
#[derive(Debug, Default)]
pub(super) struct SnapshotState {
    /// The completions that must wait for a later turn.
    completions: Vec<Completion>,
    /// Followers that wait for the snapshot being written.
    waiting: Vec<SendSnapshot>,
    is_disk_low: bool,
    /// The applied index at the last snapshot that a full disk asked for.
    reclaimed_index: u64,
    reclaimed_us: u64,
}

impl Reactor {
    /// Passes the threads' completions to the replica.
    pub(super) fn complete_snapshots(&mut self, now: Now) {
        let mut completions = std::mem::take(&mut self.snapshot_state.completions);
        self.parts.snapshots.completions(&mut completions);
        // A paused command would keep the old keys beside the new, and a node that spills pauses often.
        let (replica, group) = (&self.parts.replica, self.parts.replica.group());
        let waits = |it: &Completion| {
            matches!(it, Completion::Arrived { .. })
                && replica.is_busy()
                && group.store().uses_bales()
                && !group.awaits_verdict()
        };
        let count = completions.iter().take_while(|it| !waits(it)).count();
        for completion in completions.drain(..count) {
            self.complete_snapshot(now, completion);
        }
        self.snapshot_state.completions = completions;
    }

    fn complete_snapshot(&mut self, now: Now, completion: Completion) {
        let Parts {
            replica, observer, ..
        } = &mut self.parts;
        match completion {
            Completion::Written {
                meta,
                uncompressed_bytes,
                ..
            } => {
                replica.snapshot_written(now, *meta, uncompressed_bytes);
                for send in std::mem::take(&mut self.snapshot_state.waiting) {
                    self.send_snapshot(now, send);
                }
            }
            Completion::WriteFailed { reason } => {
                replica.at(now).group_mut().snapshot_failed(&reason);
                for send in self.snapshot_state.waiting.drain(..) {
                    replica
                        .at(now)
                        .group_mut()
                        .snapshot_sent(send.to, EntryId::ZERO, false);
                }
            }
            Completion::Sending { to, last } => {
                replica.at(now).group_mut().snapshot_sending(to, last)
            }
            Completion::Sent {
                to,
                last,
                is_installed,
            } => replica
                .at(now)
                .group_mut()
                .snapshot_sent(to, last, is_installed),
            Completion::Damaged { to } => {
                replica.at(now).group_mut().snapshot_lost();
                self.wait_for_snapshot(now, to, LogIndex(0));
            }
            Completion::Lost { .. } => {
                replica.at(now).group_mut().snapshot_lost();
                replica.group_mut().request_snapshot();
            }
            Completion::Wanted => _ = replica.at(now).group_mut().request_snapshot(),
            Completion::Backup { client, answer } => {
                observer.note_backup(now, client, &answer);
                replica.at(now).gateway.answer_backup(client, answer);
            }
            Completion::Arrived { last, answer } => match replica.begin_install(now, last) {
                Some(keys) => self.parts.snapshots.free_keys(keys, answer),
                None => _ = answer.send(false),
            },
            Completion::InstallFailed => replica.at(now).group_mut().install_failed(),
            Completion::Received { loaded, answer, .. } => {
                let last = loaded.meta.last;
                let retired = replica.install(now, *loaded);
                self.parts.snapshots.installed(retired, last);
                // The receiver may have timed out.
                let _ = answer.send(());
            }
        }
    }

    /// Passes the replica's requests to the threads.
    pub(super) fn carry_out_snapshots(&mut self, now: Now) {
        if let Some(snapshot) = self.output.snapshot.take() {
            let state_bytes = self.parts.replica.metrics().data_bytes;
            self.parts.disk.expect_snapshot(state_bytes);
            self.parts.snapshots.write(snapshot, self.host.rss_bytes);
        }
        for send in std::mem::take(&mut self.output.send_snapshots) {
            self.send_snapshot(now, send);
        }
        for request in self.output.backups.drain(..) {
            self.parts.snapshots.backup(request, &self.parts.space);
        }
    }

    /// Handles a change in disk space. On a low disk, a snapshot allows the log to be compacted.
    pub(super) fn disk_space(&mut self, now: Now, is_low: bool) {
        self.parts.replica.at(now).group_mut().set_disk_full(is_low);
        self.snapshot_state.is_disk_low = is_low;
        self.judge_urgency();
        if is_low {
            self.parts.replica.at(now).group_mut().request_snapshot();
        }
    }

    /// Asks for another snapshot on a full disk: after deletions it may fit.
    pub(super) fn reclaim_space(&mut self, now: Now, applied_index: u64) {
        let (snapshot_state, replica) = (&mut self.snapshot_state, &mut self.parts.replica);
        let interval_us = match applied_index == snapshot_state.reclaimed_index {
            true => RECLAIM_IDLE_INTERVAL_US,
            false => RECLAIM_INTERVAL_US,
        };
        if snapshot_state.is_disk_low
            && now.mono_us >= snapshot_state.reclaimed_us + interval_us
            && !replica.group().compaction().is_running()
        {
            snapshot_state.reclaimed_index = applied_index;
            snapshot_state.reclaimed_us = now.mono_us;
            replica.at(now).group_mut().request_snapshot();
        }
    }

    /// Tells the replica and the slow readers how the log and the snapshots use their disk.
    pub(super) fn sample_disk(&mut self) {
        let Some(free_bytes) = self.parts.observer.disk_free_bytes() else {
            return;
        };
        let snapshots = self.parts.snapshots.statistics();
        let free_bytes = free_bytes.saturating_add(snapshots.disposal_bytes);
        let data_bytes = self.parts.replica.group().store().data_bytes();
        let (space, log_bytes) = (&self.parts.space, self.parts.disk.log_bytes());
        let needs = self.parts.snapshots.needs(data_bytes, log_bytes);
        let spills = self.parts.replica.group().store().spills();
        space.expect_data(spills.then_some(data_bytes));
        space.set_needs(needs, free_bytes, self.snapshot_state.is_disk_low);
        self.parts.replica.group_mut().set_disk_sample(DiskSample {
            free_bytes: free_bytes.saturating_add(space.reader_bytes()),
            log_bytes,
            snapshot_bytes: snapshots.disk_bytes,
            last_file_bytes: snapshots.last_bytes,
            last_uncompressed_bytes: snapshots.uncompressed_bytes,
        });
    }

    /// Checks if the log or the memory grows too much while a snapshot is written.
    pub(super) fn judge_urgency(&mut self) {
        let Parts {
            snapshots,
            disk,
            replica,
            ..
        } = &mut self.parts;
        // No snapshot frees the log that waits for the archive, so a slow store must not hurry them.
        let held_bytes = replica
            .group()
            .archive_status()
            .map_or(0, |it| it.held_bytes);
        let log_bytes = disk.log_bytes().saturating_sub(held_bytes);
        let store = replica.group().store();
        let memory = Memory {
            resident_bytes: self.host.rss_bytes,
            data_bytes: store.data_bytes().saturating_sub(store.spilled_bytes()),
            is_short: replica.group().pressure() >= group::Pressure::Compact
                || replica.group().is_log_crowding_snapshot(),
        };
        let repairs = replica.group().repair_needs_snapshot();
        snapshots.judge_urgency(self.snapshot_state.is_disk_low, log_bytes, memory, repairs);
    }

    fn send_snapshot(&mut self, now: Now, send: SendSnapshot) {
        let Parts {
            replica,
            snapshots,
            peers,
            ..
        } = &mut self.parts;
        let newest = snapshots.newest().unwrap_or(EntryId::ZERO);
        if newest.index < send.least {
            self.wait_for_snapshot(now, send.to, send.least);
            return;
        }
        match peers.snapshot_target(send.to) {
            Some(target) => {
                if snapshots.send(target, send.least) {
                    replica
                        .at(now)
                        .group_mut()
                        .snapshot_sending(send.to, newest);
                }
            }
            None => replica
                .at(now)
                .group_mut()
                .snapshot_sent(send.to, EntryId::ZERO, false),
        }
    }

    fn wait_for_snapshot(&mut self, now: Now, to: NodeId, least: LogIndex) {
        self.snapshot_state
            .waiting
            .retain(|waiting| waiting.to != to);
        self.snapshot_state.waiting.push(SendSnapshot { to, least });
        self.parts.replica.at(now).group_mut().request_snapshot();
    }
}
