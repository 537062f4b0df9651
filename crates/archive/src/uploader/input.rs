//! The uploader's settings, and the state of the node that it sees.

use raft::LogIndex;

use crate::name::{Origin, Position};
use crate::segment::Check;

const STALL_MS_MIN: u64 = 5_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The settings of the archive. Only the shell knows its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// The most by which a working archive should be behind. The delays of retries derive from it.
    pub lag_ms: u64,
    /// The time for which states stay restorable. `None` keeps them for ever.
    pub keep_ms: Option<u64>,
    /// The most log that a compaction keeps for the archive.
    pub log_bytes_max: u64,
    /// The most bytes of entries in a segment. A larger entry gets a segment of its own.
    pub segment_bytes: usize,
    /// The size of the log alone causes no further snapshot before this many bytes of segments.
    pub snapshot_log_bytes_min: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            lag_ms: 5_000,
            keep_ms: Some(7 * DAY_MS),
            log_bytes_max: 1 << 30,
            segment_bytes: 4 << 20,
            snapshot_log_bytes_min: 64 << 20,
        }
    }
}

impl Config {
    /// Returns the time for which an entry waits for others. The rest of the lag is for its upload.
    pub(super) fn gather_ms(&self) -> u64 {
        self.lag_ms / 5 * 2
    }

    /// Returns the longest delay of work that no entry waits for.
    pub(super) fn patience_ms(&self) -> u64 {
        self.lag_ms.saturating_mul(12).min(HOUR_MS)
    }

    /// Returns the time for which a leader without a tip waits for a listing, before it takes the shortcut.
    pub(super) fn shortcut_delay_ms(&self) -> u64 {
        self.lag_ms / 10
    }

    /// Returns the time after which a small request without an answer counts as a failure.
    pub(super) fn stall_ms(&self) -> u64 {
        self.lag_ms.saturating_mul(2).max(STALL_MS_MIN)
    }

    pub(super) fn listing_interval_ms(&self) -> u64 {
        let interval_ms = self.keep_ms.map_or(HOUR_MS, |keep_ms| keep_ms / 10);
        interval_ms.max(self.gather_ms()).min(HOUR_MS)
    }

    /// Returns the age at which a snapshot gets a successor, so that the log after it can expire.
    pub(super) fn snapshot_age_ms_max(&self) -> u64 {
        self.keep_ms.unwrap_or(DAY_MS).min(DAY_MS)
    }
}

/// A node's role, as far as the archive cares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The node leads, and has applied all entries that earlier leaders committed.
    Leader,
    /// Another node leads.
    Follower,
    #[default]
    Undecided,
}

/// The state of the node at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct View {
    /// Milliseconds since an arbitrary start. Never goes back.
    pub now_ms: u64,
    /// The present time by the log's clock, if the node knows it.
    pub log_time_ms: Option<u64>,
    pub origin: Origin,
    pub role: Role,
    /// The entry before the first in the log.
    pub base: LogIndex,
    pub applied: LogIndex,
    /// The time of the last entry that the node has begun to apply.
    pub applied_time_ms: u64,
    /// The hash of the state after `applied`. `None` in the middle of an entry.
    pub check: Option<Check>,
    pub durable: LogIndex,
    pub last: LogIndex,
    /// Counts the bytes that the node writes to its log.
    pub written_bytes: u64,
    /// The end of the node's newest snapshot.
    pub snapshot: Option<Position>,
    /// False while a snapshot is under way, or the disk is full.
    pub can_take_snapshot: bool,
}

impl View {
    /// Returns the latest time of the log that the node is sure of.
    pub(super) fn time_ms(&self) -> u64 {
        self.log_time_ms.unwrap_or(self.applied_time_ms)
    }
}
