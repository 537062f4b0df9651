//! Gives TLS handshakes a bounded share of each turn, so that a storm of connections delays no heartbeat.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The bounds of the time in which a turn begins steps of handshakes. It always takes one.
const SHARE_MIN: Duration = Duration::from_micros(250);
const SHARE_MAX: Duration = Duration::from_millis(5);

/// Between those bounds, a backlog gets this part of the time that other work takes, so a busy node still admits clients.
const OTHER_WORK_PARTS: u32 = 4;

/// The slots of the sockets whose handshakes have input.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    slots: VecDeque<usize>,
    /// The end of this turn's share, once it has begun.
    until: Option<Instant>,
    /// The end of the last share, if that has left a backlog.
    paused: Option<Instant>,
}

impl Handshakes {
    pub(crate) fn push(&mut self, slot: usize) {
        self.slots.push_back(slot);
    }

    /// Returns the next slot to read. Each turn calls this until it gets `None`.
    #[inline]
    pub(crate) fn next_due(&mut self) -> Option<usize> {
        if self.slots.is_empty() {
            self.until = None;
            return None;
        }
        self.next_at(Instant::now())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    fn next_at(&mut self, now: Instant) -> Option<usize> {
        let other_work = self.paused.take().map_or(Duration::ZERO, |it| now - it);
        let share = (other_work / OTHER_WORK_PARTS).clamp(SHARE_MIN, SHARE_MAX);
        if now < *self.until.get_or_insert(now + share) {
            return self.slots.pop_front();
        }
        (self.until, self.paused) = (None, Some(now));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_gets_a_fifth_of_each_turn_within_bounds() {
        let (mut handshakes, mut now) = (Handshakes::default(), Instant::now());
        (0..100).for_each(|slot| handshakes.push(slot));
        for (other_work_ms, expected) in [(0, 1), (0, 1), (8, 2), (1_000, 5), (0, 1)] {
            now += Duration::from_millis(other_work_ms);
            let steps = std::iter::from_fn(|| {
                handshakes
                    .next_at(now)
                    .inspect(|_| now += Duration::from_millis(1))
            });
            assert_eq!(steps.count(), expected);
        }
    }
}
