//! Sends the entries of one outbox to the feed's collector, and drops those that it has confirmed.

use std::collections::VecDeque;
use std::ops::Range;

use crate::agent::host::Host;
use crate::agent::resend::Resend;
use crate::feeds::{self, Entry, FeedId, Item, Note, Place, Receipt};
use crate::roster::ShardId;

use super::{Duty, REPEAT_US};

/// The most unconfirmed shipments, and the number of full ones that their bytes may fill.
pub(super) const WINDOW: usize = 64;
const WINDOW_FULL: usize = 4;

/// The least interval between two entries of the log that drop confirmed entries.
const TRIM_US: u64 = 50_000;

/// The interval of empty shipments. They show a restored collector the entries that it has lost.
const IDLE_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct Outlet {
    /// The last number that the collector has confirmed in this term.
    confirmed: u64,
    /// The last number and the size of each unconfirmed shipment.
    in_flight: VecDeque<(u64, usize)>,
    /// True if the next shipment waits until the collector has confirmed another.
    is_cautious: bool,
    /// True if the last shipment has ended within a unit.
    is_in_unit: bool,
    /// The time of the last confirmation, or of the first shipment after a rest.
    progress_us: u64,
    resend: Resend,
    trim_us: u64,
    /// The oldest number at the last [`Entry::Drain`], and the time of that.
    drained: Option<(u64, u64)>,
}

impl Outlet {
    pub(super) fn confirm(&mut self, number: u64, now_us: u64) {
        if number > self.confirmed {
            (self.confirmed, self.progress_us, self.is_cautious) = (number, now_us, false);
            self.in_flight.retain(|(last, _)| *last > number);
            self.resend.note_progress();
        }
    }

    pub(super) fn poll(&mut self, duty: &mut Duty<'_, '_, impl Host>, feed: FeedId, place: &Place) {
        let (state, now_us) = (duty.turn.state, duty.turn.now_us);
        let numbers = duty.stored.numbers(feed);
        if numbers.contains(&self.confirmed) && now_us >= self.trim_us {
            self.trim_us = now_us + TRIM_US;
            let (life, number) = (state.life(), self.confirmed);
            duty.propose(&Entry::Confirm(Receipt { feed, life, number }));
        }
        match place.owner(state) {
            _ if place.is_served(state) => self.drain(duty, feed, &numbers),
            Some(to) => self.send(duty, (feed, to), &numbers),
            None => {}
        }
    }

    /// Empties the collector's own outbox.
    fn drain(&mut self, duty: &mut Duty<'_, '_, impl Host>, feed: FeedId, numbers: &Range<u64>) {
        let (state, stored, now_us) = (duty.turn.state, duty.stored, duty.turn.now_us);
        let is_recent = |(oldest, at_us)| oldest == numbers.start && now_us < at_us + REPEAT_US;
        if numbers.is_empty() || self.drained.is_some_and(is_recent) {
            return;
        }
        let progress = stored.progress();
        let head = feeds::shipment(state, stored, (feed, numbers.start), (0, 0));
        let both = progress.collectors.get(&feed).zip(head);
        if progress.may_append(state, feed, numbers.start)
            || both.is_some_and(|(collector, head)| collector.gains_from(state, &head))
        {
            self.drained = Some((numbers.start, now_us));
            duty.propose(&Entry::Drain(feed));
        }
    }

    fn send(
        &mut self,
        duty: &mut Duty<'_, '_, impl Host>,
        (feed, to): (FeedId, ShardId),
        numbers: &Range<u64>,
    ) {
        let (state, now_us) = (duty.turn.state, duty.turn.now_us);
        let (bytes, heard) = (self.bytes_in_flight(), duty.peers.get(state, to));
        let wait = (self.progress_us, REPEAT_US);
        if !self.in_flight.is_empty() && self.resend.take_due(bytes, heard, wait, now_us) {
            self.in_flight.clear();
            self.is_cautious = true;
        }
        while self.has_room(duty.sizes.0) {
            let sent = self.in_flight.back().map_or(self.confirmed, |it| it.0);
            let first = sent.saturating_add(1).clamp(numbers.start, numbers.end);
            let is_resting = self.in_flight.is_empty();
            let is_idle = is_resting && first > 1 && now_us >= self.progress_us + IDLE_US;
            let shipment = (first < numbers.end || is_idle)
                .then(|| feeds::shipment(state, duty.stored, (feed, first), duty.sizes));
            let Some(shipment) = shipment.flatten() else {
                return;
            };
            // A unit in several shipments holds the other shards up, so they get a turn before it.
            if !is_resting && !self.is_in_unit && !shipment.ends_unit() {
                self.is_cautious = true;
                return;
            }
            if is_resting {
                self.progress_us = now_us;
            }
            if !shipment.items.is_empty() {
                let bytes = shipment.items.iter().map(Item::bytes).sum();
                self.in_flight.push_back((shipment.end() - 1, bytes));
                self.is_in_unit = !shipment.ends_unit();
            }
            duty.send(to, Note::Shipment(shipment));
        }
    }

    fn bytes_in_flight(&self) -> usize {
        self.in_flight.iter().map(|(_, bytes)| bytes).sum()
    }

    fn has_room(&self, shipment_bytes: usize) -> bool {
        let bytes = self.bytes_in_flight();
        let is_open = self.in_flight.len() < WINDOW && bytes < WINDOW_FULL * shipment_bytes;
        self.in_flight.is_empty() || (is_open && !self.is_cautious)
    }
}
