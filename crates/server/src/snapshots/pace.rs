//! Rate limiting for background I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The shortest rest. It is long enough to justify a system call, and short enough to keep bursts
/// small.
const AHEAD_MIN: Duration = Duration::from_millis(5);

/// The most unused time that later work may catch up on.
const CREDIT_MAX: Duration = Duration::from_millis(20);

/// Background work uses a busy disk for one part in this many, whatever the disk's speed.
const SHARE: u32 = 10;

/// A neighbour counts as active for this long after its last operation.
const ACTIVE: Duration = Duration::from_millis(100);

/// The memory that a process may take beside its data without any copies: buffers and the program.
const BUFFER_BYTES: u64 = 64 << 20;

/// The memory of the process, and the count of its data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) resident_bytes: u64,
    pub(crate) data_bytes: u64,
    /// True if the node has little memory left for copies.
    pub(crate) is_short: bool,
}

impl Memory {
    /// Returns true if the process exceeds its data by a quarter, and has grown since a snapshot began at
    /// `before_bytes`. Gaps that deleted keys have left are no reason to hurry.
    pub(super) fn has_many_copies(self, before_bytes: u64) -> bool {
        let (resident, data) = (self.resident_bytes, self.data_bytes);
        resident > data + data / 4 + BUFFER_BYTES && resident > before_bytes + data / 64
    }
}

/// A rate of bytes per second, and how far ahead of it the work is.
#[derive(Debug)]
pub(super) struct Pace {
    bytes_per_second: u64,
    /// The time by which the rate allows the bytes moved so far.
    due: Instant,
}

impl Pace {
    /// Starts pacing at `now`. A rate of 0 means no limit.
    pub(super) fn new(bytes_per_second: u64, now: Instant) -> Pace {
        Pace {
            bytes_per_second,
            due: now,
        }
    }

    /// Counts bytes that were moved, and returns how long to rest before the next.
    pub(super) fn moved(&mut self, bytes: u64, now: Instant) -> Duration {
        self.moved_beside(bytes, Duration::ZERO, now)
    }

    /// Like `moved`, but also limits the share of a busy disk. `took` is the disk time that these
    /// bytes used.
    pub(super) fn moved_beside(&mut self, bytes: u64, took: Duration, now: Instant) -> Duration {
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }
        if let Some(earliest) = now.checked_sub(CREDIT_MAX) {
            self.due = self.due.max(earliest);
        }
        let at_rate = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.due += at_rate.max(took * SHARE);
        let ahead = self.due.saturating_duration_since(now);
        match ahead >= AHEAD_MIN {
            true => ahead,
            false => Duration::ZERO,
        }
    }
}

/// Another user of the same disk, observed through its operation counter.
#[derive(Debug)]
pub(super) struct Neighbour {
    count: Arc<AtomicU64>,
    seen: u64,
    active_until: Option<Instant>,
}

impl Neighbour {
    pub(super) fn new(count: Arc<AtomicU64>) -> Neighbour {
        let seen = count.load(Ordering::Relaxed);
        Neighbour {
            count,
            seen,
            active_until: None,
        }
    }

    /// Returns true if the counter was recently seen to change.
    pub(super) fn is_active(&mut self, now: Instant) -> bool {
        let count = self.count.load(Ordering::Relaxed);
        if count != self.seen {
            (self.seen, self.active_until) = (count, Some(now + ACTIVE));
        }
        self.active_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_rate_is_kept_by_few_rests() {
        let start = Instant::now();
        let mut pace = Pace::new(100 * MIB, start);
        let (mut now, mut rests) = (start, 0);
        for _ in 0..1600 {
            let rest = pace.moved(MIB / 16, now);
            assert!(rest < Duration::from_millis(10), "{rest:?}");
            rests += u32::from(rest > Duration::ZERO);
            now += rest;
        }
        let took = now.duration_since(start);
        assert!((0.98..1.02).contains(&took.as_secs_f64()), "{took:?}");
        assert!(rests < 300, "{rests} rests");
    }

    #[test]
    fn time_that_was_lost_is_not_made_up_for_by_a_burst() {
        let start = Instant::now();
        let mut pace = Pace::new(MIB, start);
        let later = start + Duration::from_secs(60);
        assert!(pace.moved(MIB, later) > Duration::from_millis(900));
    }

    #[test]
    fn a_disk_that_somebody_waits_for_is_left_alone_for_most_of_the_time() {
        let start = Instant::now();
        let mut pace = Pace::new(1000 * MIB, start);
        let (mut now, mut worked) = (start, Duration::ZERO);
        for took_ms in (0..1000).map(|number| number % 7) {
            let took = Duration::from_millis(took_ms);
            now += took;
            worked += took;
            now += pace.moved_beside(MIB / 2, took, now);
        }
        let share = worked.as_secs_f64() / now.duration_since(start).as_secs_f64();
        assert!((0.08..0.11).contains(&share), "{share}");
    }

    #[test]
    fn a_neighbour_is_active_for_a_moment_after_each_thing_it_does() {
        let count = Arc::new(AtomicU64::new(5));
        let mut neighbour = Neighbour::new(Arc::clone(&count));
        let start = Instant::now();
        assert!(!neighbour.is_active(start));
        count.fetch_add(3, Ordering::Relaxed);
        assert!(neighbour.is_active(start));
        assert!(neighbour.is_active(start + ACTIVE / 2));
        assert!(!neighbour.is_active(start + ACTIVE));
        count.fetch_add(1, Ordering::Relaxed);
        assert!(neighbour.is_active(start + ACTIVE));
    }

    #[test]
    fn only_growth_far_beyond_the_data_counts_as_many_copies() {
        for (before, resident, data, expected) in [
            (1_000, 1_300, 1_000, false),
            (1_000, 1_330, 1_000, true),
            // The data itself has grown.
            (1_000, 2_000, 2_000, false),
            // Deleted keys have left gaps.
            (2_000, 2_010, 1_000, false),
            (2_000, 2_020, 1_000, true),
            (10, 60, 1, false),
        ] {
            let memory = Memory {
                resident_bytes: resident * MIB,
                data_bytes: data * MIB,
                is_short: false,
            };
            assert_eq!(memory.has_many_copies(before * MIB), expected, "{memory:?}");
        }
    }

    #[test]
    fn without_a_rate_there_are_no_rests() {
        let mut pace = Pace::new(0, Instant::now());
        assert_eq!(pace.moved(u64::MAX, Instant::now()), Duration::ZERO);
    }
}
