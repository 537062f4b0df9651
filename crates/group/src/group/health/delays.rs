//! Measures how long the log takes to advance. Work that never ends counts too, which a histogram would miss.

use raft::LogIndex;

/// A sync of this length is slow.
const SLOW_SYNC_US: u64 = 200_000;

/// A disk is slow once it has spent this long on slow syncs, with no quick one between them.
const SLOW_DISK_US: u64 = 2_000_000;

/// An idle disk counts as slow for this long after its last sync.
const REMEMBERED_US: u64 = 10_000_000;

/// The time that something takes to reach an index of the log, measured again and again.
#[derive(Debug, Default)]
pub(super) struct Delay {
    /// The start of the open measurement.
    since_us: Option<u64>,
    target: LogIndex,
    last_us: u64,
}

impl Delay {
    pub(super) fn begin(&mut self, target: LogIndex, now_us: u64) {
        (self.target, self.since_us) = (target, Some(now_us));
    }

    /// Ends the open measurement, and returns its result.
    pub(super) fn end(&mut self, now_us: u64) -> u64 {
        self.last_us = self.open_us(now_us);
        self.since_us = None;
        self.last_us
    }

    /// Measures how long `reached` takes to get to where `last` was.
    pub(super) fn follow(&mut self, reached: LogIndex, last: LogIndex, now_us: u64) {
        if reached >= self.target.min(last) {
            self.end(now_us);
            self.begin(last, now_us);
        }
    }

    pub(super) fn target(&self) -> LogIndex {
        self.target
    }

    /// Returns the last result, or the age of the open measurement if that is more.
    pub(super) fn us(&self, now_us: u64) -> u64 {
        self.last_us.max(self.open_us(now_us))
    }

    fn open_us(&self, now_us: u64) -> u64 {
        self.since_us.map_or(0, |it| now_us.saturating_sub(it))
    }
}

/// The syncs of this node's log, as seen at each tick.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    /// The age of the sync that is under way.
    stalled_us: u64,
    durable: LogIndex,
    /// The length and the end of the last sync.
    last_us: u64,
    ended_us: u64,
    /// The total length of the slow syncs since the last quick one.
    slow_total_us: u64,
}

impl Syncs {
    pub(super) fn sample(&mut self, stalled_us: u64, durable: LogIndex, now_us: u64) {
        if stalled_us < self.stalled_us || durable > self.durable {
            (self.last_us, self.ended_us) = (self.stalled_us, now_us);
            // One long sync may have been a hang that is over now.
            self.slow_total_us = match self.last_us >= SLOW_SYNC_US {
                true => self.slow_total_us + self.last_us.min(SLOW_DISK_US - SLOW_SYNC_US),
                false => 0,
            };
        }
        (self.stalled_us, self.durable) = (stalled_us, durable);
    }

    /// Returns the time by which the present sync exceeds twice the last one.
    pub(super) fn unusual_us(&self) -> u64 {
        self.stalled_us.saturating_sub(2 * self.last_us)
    }

    pub(super) fn stalled_us(&self) -> u64 {
        self.stalled_us
    }

    /// Returns the length of a sync, if the disk is slow.
    pub(super) fn slow_us(&self, now_us: u64) -> Option<u64> {
        let is_recent = self.stalled_us >= SLOW_SYNC_US || now_us < self.ended_us + REMEMBERED_US;
        let is_slow = is_recent && self.slow_total_us + self.stalled_us >= SLOW_DISK_US;
        is_slow.then(|| self.last_us.max(self.stalled_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays syncs of these lengths, and returns the verdict after `idle_ms`.
    fn slow_ms(lengths_ms: &[u64], idle_ms: u64) -> Option<u64> {
        let (mut syncs, mut now_us) = (Syncs::default(), 0);
        for (index, length_ms) in (0..).zip(lengths_ms) {
            now_us += length_ms * 1_000;
            syncs.sample(length_ms * 1_000, LogIndex(index), now_us);
            syncs.sample(0, LogIndex(index + 1), now_us);
        }
        syncs.slow_us(now_us + idle_ms * 1_000).map(|it| it / 1_000)
    }

    #[test]
    fn a_disk_is_slow_only_while_its_syncs_stay_so() {
        assert_eq!(slow_ms(&[700, 700, 700], 0), Some(700));
        assert_eq!(slow_ms(&[700, 700, 0, 700], 0), None);
        assert_eq!(slow_ms(&[700, 700, 700, 0], 0), None);
        assert_eq!(slow_ms(&[700, 700, 700], 10_000), None);
        assert_eq!(slow_ms(&[60_000], 0), None);
    }

    #[test]
    fn a_follower_that_stays_behind_keeps_its_delay() {
        let mut delay = Delay::default();
        for now_us in 8..100 {
            delay.follow(LogIndex(now_us - 8), LogIndex(now_us), now_us);
            assert_eq!(delay.us(now_us), (now_us - 8).min(8));
        }
    }
}
