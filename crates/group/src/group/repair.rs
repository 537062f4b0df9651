//! Repairs a damaged log from the state in memory.
//!
//! The log names the last entry of the segments that it gives up. The group covers that entry with a
//! snapshot, and then compacts. The log's end, the term and the vote never change, so Raft needs no
//! rule for this, and the node serves throughout.
//!
//! Followers and the archive get a little time to fetch the entries that are still readable. After
//! that, they need a snapshot.

use std::collections::VecDeque;

use raft::LogIndex;
use wal::RepairState;

use super::Group;

/// A node that finds damage more often within [`WINDOW_US`] completes that repair, and then stops.
const REPAIRS_MAX: usize = 3;
const WINDOW_US: u64 = 3_600_000_000;

/// The time for which a repair keeps entries that others need. The archive's lag is added.
const PATIENCE_US: u64 = 5_000_000;

/// A node that applies nothing for this long covers as much of the log as it can.
const STALL_US: u64 = 500_000;

/// This node's repairs.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// The log's last report.
    log: RepairState,
    /// The times at which damage was found, back to [`WINDOW_US`] before the latest.
    found_us: VecDeque<u64>,
    /// The applied index, and the time at which a repair first saw it.
    applied: (LogIndex, u64),
    stop: Option<String>,
}

impl Group {
    /// Takes a result of [`wal::Wal::poll_repair`]. The replica covers the damage with a snapshot.
    pub fn log_repair_changed(&mut self, log: RepairState) {
        if log.damage_count > self.repairs.log.damage_count {
            self.note_damage(log.cause.as_deref().unwrap_or_default());
        }
        let (is_done, count) = (log.cause.is_none(), self.repairs.found_us.len());
        if is_done {
            tracing::info!("repaired the log: the damaged segments are deleted");
        }
        if log.unreadable > self.consensus.applied.0 {
            self.repairs.stop = Some(format!(
                "the log is damaged at entry {}, which this node has not applied, so its memory \
                 cannot repair it: check the disk and start this node again",
                log.unreadable
            ));
        }
        // Damage may come faster than repairs end.
        if count > REPAIRS_MAX && (is_done || count > 2 * REPAIRS_MAX) {
            self.repairs.stop = Some(format!(
                "the log is damaged for the {count}th time within an hour: replace the disk"
            ));
        }
        self.repairs.log = log;
        self.advance_repair();
    }

    /// Returns the log's last report about its repairs.
    pub fn log_repair(&self) -> &RepairState {
        &self.repairs.log
    }

    /// Returns the reason why damage stops this node at the end of the turn. Its state is still right.
    #[inline]
    pub fn repair_stop(&self) -> Option<&str> {
        self.repairs.stop.as_deref()
    }

    /// Returns true if only this node's memory may have some applied entries. It should not stop then.
    pub fn repair_needs_snapshot(&self) -> bool {
        self.covered() < self.consensus.applied.min(LogIndex(self.repairs.log.last))
    }

    /// Requests the snapshot that a repair needs, and compacts the log behind it.
    pub(super) fn advance_repair(&mut self) {
        let (last, now_us) = (LogIndex(self.repairs.log.last), self.now.mono_us);
        if last <= self.raft.base().index || self.fatal.is_some() {
            return;
        }
        let applied = self.consensus.applied;
        if self.repairs.applied.0 != applied {
            self.repairs.applied = (applied, now_us);
        }
        // The rest may commit only after a follower has received this snapshot.
        let is_stalled = now_us >= self.repairs.applied.1 + STALL_US;
        if self.repair_needs_snapshot() && (applied >= last || is_stalled) {
            self.compaction.request_after_delay(self.now);
        }
        let wanted = match self.is_awaited(last) {
            true => LogIndex(self.repairs.log.unreadable),
            false => last,
        };
        let cut_to = wanted.min(self.covered()).min(self.raft.durable());
        if cut_to > self.raft.base().index {
            self.cut_log_to(self.raft.snapshot().clone(), cut_to);
        }
    }

    fn note_damage(&mut self, cause: &str) {
        tracing::error!(
            cause,
            "the log is damaged; repairing it from memory; check the disk"
        );
        let (found_us, now_us) = (&mut self.repairs.found_us, self.now.mono_us);
        found_us.retain(|&then_us| now_us < then_us + WINDOW_US);
        found_us.push_back(now_us);
        // After a restart, the archive's last entry identifies the timeline. So it should stay in the log.
        if self.archiving.is_some() && !self.consensus.disk_full {
            self.propose_noop();
        }
    }

    /// Returns true while a follower or the archive has time left to fetch the entries up to `last`.
    fn is_awaited(&self, last: LogIndex) -> bool {
        let lag_us = self.config.archive.map_or(0, |it| it.lag_ms * 1000);
        let found_us = self.repairs.found_us.back().copied().unwrap_or(0);
        let has_time = self.now.mono_us < found_us + PATIENCE_US + lag_us;
        let fetched = [self.needed_by_followers(), self.archive_end()];
        has_time && fetched.into_iter().flatten().any(|index| index < last)
    }

    /// Returns the last entry of the newest snapshot, or 0 if that is lost.
    fn covered(&self) -> LogIndex {
        let snapshot = self.compaction.last();
        snapshot.map_or(LogIndex(0), |snapshot| snapshot.last.index)
    }
}
