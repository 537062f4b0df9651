//! The time of a key's last use, and Redis's logarithmic counter of its uses.

use std::cmp::Reverse;

use crate::runtime::memory::heat::Heat;
use crate::system::Order;

/// The unit of a mark's time. A node reports the reads of a key at most once in this time, unless
/// they raise its counter.
const TICK_MS: u64 = 100;

const TICKS_PER_MINUTE: u64 = 60_000 / TICK_MS;

/// The counter of a new key. It lets the key outlive those that have not been used for minutes.
pub(super) const NEW_COUNTER: u8 = 5;

/// The counter of a mark whose time a client has stated. Any use raises it.
const STATED_COUNTER: u8 = 0;

/// Under LRU, a key is in use for this time after a use. Redis's clock cannot tell shorter times apart.
const IN_USE_TICKS: i32 = (2_000 / TICK_MS) as i32;

/// A point of the log's time. It wraps around after 13 years.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Stamp(pub(super) u32);

impl Stamp {
    pub(crate) fn of_ms(time_ms: u64) -> Stamp {
        Stamp((time_ms / TICK_MS) as u32)
    }

    /// Returns the ticks from this time to `now`. They are negative for a later time.
    fn age(self, now: Stamp) -> i32 {
        now.0.wrapping_sub(self.0).cast_signed()
    }

    /// Returns the whole seconds from this time to `now`, or 0 for a later time.
    pub(super) fn seconds_until(self, now: Stamp) -> u64 {
        self.age(now).max(0) as u64 * TICK_MS / 1_000
    }
}

/// The use of one key, as far as this node knows it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Mark {
    pub(super) time: Stamp,
    /// The counter at `time`.
    pub(super) counter: u8,
}

impl Mark {
    pub(super) fn of_new_key(time: Stamp) -> Mark {
        let counter = NEW_COUNTER;
        Mark { time, counter }
    }

    /// Returns the mark for RESTORE's option IDLETIME.
    pub(super) fn of_idle_time(seconds: u64, now: Stamp) -> Mark {
        let ticks = seconds.saturating_mul(1_000 / TICK_MS).min(1 << 30);
        Mark {
            time: Stamp(now.0.wrapping_sub(ticks as u32)),
            counter: STATED_COUNTER,
        }
    }

    /// Returns true if the time comes from [`Mark::of_idle_time`], and not from a use.
    pub(super) fn is_stated(self) -> bool {
        self.counter == STATED_COUNTER
    }
}

/// The place of a key in the order of eviction: its counter, if the policy regards it, and then its
/// age. The lowest rank is the coldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank(u8, Reverse<i32>);

/// The settings of the counters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counting {
    /// The order of the policy.
    pub(super) order: Order,
    /// `lfu-log-factor`.
    pub(super) log_factor: u64,
    /// `lfu-decay-time`; 0 means that counters never decay.
    pub(super) decay_minutes: u64,
}

impl Counting {
    /// Returns a mark's counter at a later time. As in Redis, the minutes are those of the clock, so
    /// the counter of a key in constant use decays too.
    pub(super) fn counter(self, mark: Mark, now: Stamp) -> u8 {
        let ticks = u64::from(mark.time.0) % TICKS_PER_MINUTE + mark.time.age(now).max(0) as u64;
        let periods = (ticks / TICKS_PER_MINUTE).checked_div(self.decay_minutes);
        u64::from(mark.counter).saturating_sub(periods.unwrap_or(0)) as u8
    }

    pub(super) fn rank(self, mark: Mark, now: Stamp) -> Rank {
        let counter = match self.order {
            Order::Frequency => self.counter(mark, now),
            _ => 0,
        };
        Rank(counter, Reverse(mark.time.age(now)))
    }

    /// Returns the mark after one more use. The higher the counter, the less likely it rises.
    /// Under LRU, a counter above that of a new key only records that the key was used again.
    pub(super) fn used(self, mark: Mark, now: Stamp, random: u64) -> Mark {
        let counter = self.counter(mark, now);
        let odds = u64::from(counter.saturating_sub(NEW_COUNTER)).saturating_mul(self.log_factor);
        let rises = random.is_multiple_of(odds.saturating_add(1));
        let least = match self.order {
            Order::Frequency => 0,
            _ => NEW_COUNTER + 1,
        };
        Mark {
            time: later(mark.time, now),
            counter: counter.saturating_add(rises.into()).max(least),
        }
    }

    /// Joins the marks of two nodes. The order of reports does not matter, and a lost report is made
    /// up for by the next.
    pub(super) fn joined(self, one: Mark, other: Mark) -> Mark {
        let time = later(one.time, other.time);
        let counter = self.counter(one, time).max(self.counter(other, time));
        Mark { time, counter }
    }
}

/// Turns marks into heat, at one time and under one policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeatScale {
    pub(super) counting: Counting,
    pub(super) now: Stamp,
}

impl HeatScale {
    /// With the default factor, an LFU counter is 6 after one use, 7 after about 12, and 12 after 200.
    pub(in crate::runtime::memory) fn heat(self, mark: Mark) -> Heat {
        match self.counting.order {
            _ if mark.counter <= NEW_COUNTER => Heat::Cold,
            Order::Frequency => match self.counting.counter(mark, self.now) {
                ..=NEW_COUNTER => Heat::Cold,
                6 => Heat::Mild,
                7..12 => Heat::Warm,
                12.. => Heat::Hot,
            },
            _ => match mark.time.age(self.now) {
                ..=IN_USE_TICKS => Heat::Hot,
                age if age <= TICKS_PER_MINUTE as i32 => Heat::Warm,
                _ => Heat::Mild,
            },
        }
    }

    pub(crate) fn rank(self, mark: Mark) -> Rank {
        self.counting.rank(mark, self.now)
    }

    /// Returns true if the keys that a burst has written once must go before this one.
    pub(crate) fn is_in_use(self, mark: Mark) -> bool {
        match self.counting.order {
            Order::Frequency => self.heat(mark) != Heat::Cold,
            _ => self.heat(mark) == Heat::Hot,
        }
    }
}

fn later(one: Stamp, other: Stamp) -> Stamp {
    if one.age(other) > 0 { other } else { one }
}
