//! Converts between the log's time and the time of the wall clocks.
//!
//! The state stores all times as log times, which never jump. Clients, files and other servers use
//! wall times. The two are equal unless the clocks of a majority were set. The log then stores their
//! difference, the [`Skew`], and every absolute time is converted as it enters or leaves the state.
//!
//! A skew shrinks at a fixed rate, because the leader steers the log's time back to the clocks. So
//! one record also tells at which log time the clocks will show any later time.

use rdb::Element;

use super::values::hash::TIME_MAX;

/// A skew shrinks by one millisecond in this many. The rate is part of the log's meaning.
const SHRINKING_PART: u64 = 120;

/// Bounds both numbers of a skew, so that no conversion overflows. It is about two million years.
const TIME_MS_MAX: u64 = 1 << 56;

/// The difference between the wall clocks and the log's time. The default is no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skew {
    /// The log time at which the difference was measured. Earlier times have the same difference.
    since_ms: u64,
    /// The lead of the wall clocks at that time.
    lead_ms: i64,
}

impl Skew {
    /// Returns the skew of clocks that show `wall_ms` at the log time `log_ms`.
    pub fn between(log_ms: u64, wall_ms: u64) -> Skew {
        let (since_ms, wall_ms) = (log_ms.min(TIME_MS_MAX), wall_ms.min(TIME_MS_MAX));
        match wall_ms.cast_signed() - since_ms.cast_signed() {
            0 => Skew::default(),
            lead_ms => Skew { since_ms, lead_ms },
        }
    }

    /// Reverses [`Skew::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Skew> {
        let (&[log_ms, wall_ms], []) = bytes.as_chunks() else {
            return None;
        };
        let [log_ms, wall_ms] = [log_ms, wall_ms].map(u64::from_le_bytes);
        Some(Skew::between(log_ms, wall_ms))
    }

    /// Returns the log time and the wall time of the measurement, little-endian.
    pub fn encode(self) -> Vec<u8> {
        let wall_ms = self.since_ms.saturating_add_signed(self.lead_ms);
        [self.since_ms, wall_ms].map(u64::to_le_bytes).concat()
    }

    /// Returns the log time from which both times are equal again, or 0 if they never differ.
    #[inline]
    pub fn end_ms(self) -> u64 {
        self.since_ms + self.lead_ms.unsigned_abs() * SHRINKING_PART
    }

    /// Returns the time that the wall clocks show at a log time.
    #[inline]
    pub fn to_wall(self, log_ms: u64) -> u64 {
        let left_ms = self.end_ms().saturating_sub(log_ms);
        self.shift(log_ms, left_ms / SHRINKING_PART, self.lead_ms > 0)
    }

    /// Returns the last log time at which the wall clocks show at most `wall_ms`.
    #[inline]
    pub fn to_log(self, wall_ms: u64) -> u64 {
        let left_ms = self.end_ms().saturating_sub(wall_ms);
        let by_ms = match self.lead_ms > 0 {
            true => left_ms.saturating_sub(1) / (SHRINKING_PART - 1),
            false => left_ms / (SHRINKING_PART + 1),
        };
        self.shift(wall_ms, by_ms, self.lead_ms < 0)
    }

    /// Converts the times in an element of a payload to log times.
    pub(crate) fn element_to_log(self, mut element: Element<'_>) -> Element<'_> {
        match &mut element {
            Element::Field { expires_at_ms, .. } => {
                *expires_at_ms = expires_at_ms.map(|it| self.to_log(it).min(TIME_MAX.max(it)));
            }
            Element::Consumer {
                seen_ms, active_ms, ..
            } => {
                *seen_ms = self.to_log(*seen_ms);
                *active_ms = active_ms.map(|it| self.to_log(it));
            }
            Element::Pending { delivered_ms, .. } => *delivered_ms = self.to_log(*delivered_ms),
            _ => {}
        }
        element
    }

    /// Moves a time by at most the whole difference. Only 0 gives 0, which many formats use for "no time".
    #[inline]
    fn shift(self, time_ms: u64, by_ms: u64, is_forward: bool) -> u64 {
        let by_ms = by_ms.min(self.lead_ms.unsigned_abs());
        match (time_ms, is_forward) {
            (0, _) => 0,
            (_, true) => time_ms + by_ms,
            (_, false) => time_ms.saturating_sub(by_ms).max(1),
        }
    }
}

/// The moment at which a command runs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// The log's time.
    pub(crate) now_ms: u64,
    pub(crate) skew: Skew,
}

impl Clock {
    /// Returns the time of the wall clocks.
    pub(crate) fn wall_ms(self) -> u64 {
        self.skew.to_wall(self.now_ms)
    }

    /// Returns the origin of a time to live.
    pub(crate) fn now(self) -> Origin {
        Origin {
            base_ms: self.now_ms,
            skew: Skew::default(),
        }
    }

    /// Returns the origin of a Unix time.
    pub(crate) fn epoch(self) -> Origin {
        Origin {
            base_ms: 0,
            skew: self.skew,
        }
    }
}

/// The point from which a time in an argument or a reply is counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    base_ms: u64,
    skew: Skew,
}

impl Origin {
    /// Returns the log time of an argument, or `None` if it lies after `time_ms_max`.
    pub(crate) fn log_ms(self, count_ms: u64, time_ms_max: u64) -> Option<u64> {
        let time_ms = count_ms.checked_add(self.base_ms)?;
        (time_ms <= time_ms_max).then(|| self.skew.to_log(time_ms).min(time_ms_max))
    }

    /// Like [`Origin::log_ms`], for an argument that may be negative.
    pub(crate) fn signed_log_ms(self, count_ms: i64) -> Option<i64> {
        let time_ms = count_ms.checked_add_unsigned(self.base_ms)?;
        Some(u64::try_from(time_ms).map_or(time_ms, |it| self.skew.to_log(it).cast_signed()))
    }

    /// Returns the milliseconds from the origin to a log time.
    pub(crate) fn count_ms(self, log_ms: u64) -> u64 {
        self.skew.to_wall(log_ms).saturating_sub(self.base_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wall_time_becomes_the_last_log_time_that_shows_no_more() {
        for wall_ms in [993, 999, 1_000, 1_001, 1_007] {
            let skew = Skew::between(1_000, wall_ms);
            assert_eq!(Skew::decode(&skew.encode()), Some(skew));
            assert_eq!(skew.to_wall(1_000), wall_ms);
            assert_eq!(skew.to_wall(500), wall_ms - 500);
            assert_eq!(skew.to_wall(1_840), 1_840);
            for time_ms in 100..2_000 {
                let log_ms = skew.to_log(time_ms);
                assert!((time_ms - 1..=time_ms).contains(&skew.to_wall(log_ms)));
                assert!(skew.to_wall(log_ms + 1) > time_ms, "{skew:?}, {time_ms}");
            }
        }
    }

    #[test]
    fn extreme_times_neither_overflow_nor_become_zero() {
        let times = [0, 1, 1 << 41, i64::MAX as u64, u64::MAX];
        for (log_ms, wall_ms) in times.iter().flat_map(|log| times.map(|wall| (*log, wall))) {
            let skew = Skew::between(log_ms, wall_ms);
            for time_ms in times {
                for converted_ms in [skew.to_wall(time_ms), skew.to_log(time_ms)] {
                    assert_eq!(converted_ms == 0, time_ms == 0);
                    assert_eq!(converted_ms > i64::MAX as u64, time_ms == u64::MAX);
                }
            }
        }
        assert_eq!(Skew::decode(&[0; 15]), None);
        assert_eq!(Skew::decode(&[0; 17]), None);
    }
}
