//! The sender's side of an acknowledged queue to another shard. Moves, loans and feeds all use it.

use std::collections::VecDeque;

use super::peers::Heard;
use super::resend::Resend;

/// The number of full messages that the unconfirmed bytes may fill.
pub(super) const FULL_COUNT_MAX: usize = 4;

/// The time in which a byte crosses a slow link and reaches the other log.
const US_PER_BYTE: u64 = 1;

/// The time for the bytes doubles with each loss, so that copies cannot fill a link.
const DOUBLINGS_MAX: u32 = 3;

/// The messages that the receiver has not confirmed. Each has consecutive items, whose numbers are above 0.
#[derive(Debug, Default)]
pub(super) struct Window {
    confirmed: u64,
    /// The last number and the size of each message.
    in_flight: VecDeque<(u64, usize)>,
    /// Runs from the last confirmation or loss, or from the first message after a rest.
    pub(super) timer: Resend,
    doublings: u32,
}

impl Window {
    /// Notes a message that ends with the number `last`.
    pub(super) fn push(&mut self, last: u64, bytes: usize, now_us: u64) {
        if self.is_empty() {
            self.timer.restart((), now_us);
        }
        self.in_flight.push_back((last, bytes));
    }

    /// Takes the receipt of all items up to a number. Returns true if that is news.
    pub(super) fn confirm(&mut self, number: u64, now_us: u64) -> bool {
        let is_news = number > self.confirmed;
        if is_news {
            (self.confirmed, self.doublings) = (number, 0);
            self.in_flight.retain(|(last, _)| *last > number);
            self.timer.restart((), now_us);
        }
        is_news
    }

    /// Forgets the messages and returns true if they count as lost. Small ones do so after `least_us`.
    pub(super) fn take_lost(
        &mut self,
        receiver: Option<&Heard>,
        least_us: u64,
        now_us: u64,
    ) -> bool {
        let has_new_leader = receiver.is_some_and(|it| it.leads_since_us > self.timer.since_us());
        let extra_us = match has_new_leader {
            true => 0,
            false => self.travel_us() << self.doublings,
        };
        let is_lost = !self.is_empty() && self.timer.take_due((), least_us + extra_us, now_us);
        if is_lost {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + u32::from(extra_us > 0));
            self.in_flight.clear();
        }
        is_lost
    }

    pub(super) fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Returns the number after which the next message begins.
    pub(super) fn sent(&self) -> u64 {
        self.in_flight.back().map_or(self.confirmed, |it| it.0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns true if another message may follow. A full one has `message_bytes`.
    pub(super) fn has_room(&self, count_max: usize, message_bytes: usize) -> bool {
        self.in_flight.len() < count_max && self.bytes() < FULL_COUNT_MAX * message_bytes.max(1)
    }

    /// Returns the time that the first copy of the messages may take.
    pub(super) fn travel_us(&self) -> u64 {
        self.bytes() as u64 * US_PER_BYTE
    }

    fn bytes(&self) -> usize {
        self.in_flight.iter().map(|(_, bytes)| bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_grows_with_the_size_and_with_each_loss() {
        let wait_ms = |window: &mut Window, bytes| {
            window.push(window.sent() + 1, bytes, 0);
            (0..10_000).find(|ms| window.take_lost(None, 200_000, ms * 1_000))
        };
        let mut window = Window::default();
        let waits = [(); 5].map(|()| wait_ms(&mut window, 1_000_000));
        assert_eq!(waits, [1_200, 2_200, 4_200, 8_200, 8_200].map(Some));
        assert_eq!((wait_ms(&mut window, 100), window.sent()), (Some(201), 0));
        assert!(window.confirm(1, 0) && !window.confirm(1, 0));
        assert_eq!(wait_ms(&mut window, 1_000_000), Some(1_200));
    }
}
