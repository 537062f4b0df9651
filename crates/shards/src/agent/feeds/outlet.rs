//! Sends the entries of one outbox to the feed's collector, and drops those that it has confirmed.

use std::ops::Range;

use crate::agent::host::Host;
use crate::agent::resend::Resend;
use crate::agent::window::Window;
use crate::feeds::{self, Entry, FeedId, Item, Note, Place, Receipt};
use crate::roster::ShardId;

use super::{Duty, REPEAT_US};

/// The most unconfirmed shipments.
pub(super) const WINDOW: usize = 64;

/// The least interval between two entries of the log that drop confirmed entries.
const TRIM_US: u64 = 50_000;

/// The interval of empty shipments. They show a restored collector the entries that it has lost.
const IDLE_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct Outlet {
    window: Window,
    /// True if the next shipment waits until the collector has confirmed another.
    is_cautious: bool,
    /// True if the last shipment has ended within a unit.
    is_in_unit: bool,
    trim: Resend,
    /// Its subject is the oldest number.
    drain: Resend<u64>,
}

impl Outlet {
    pub(super) fn confirm(&mut self, number: u64, now_us: u64) {
        self.is_cautious &= !self.window.confirm(number, now_us);
    }

    pub(super) fn poll(&mut self, duty: &mut Duty<'_, '_, impl Host>, feed: FeedId, place: &Place) {
        let (state, now_us) = (duty.turn.state, duty.turn.now_us);
        let numbers = duty.stored.numbers(feed);
        let (life, number) = (state.life(), self.window.confirmed());
        if numbers.contains(&number) && self.trim.take_due((), TRIM_US, now_us) {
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
        if numbers.is_empty() || !self.drain.is_due(numbers.start, REPEAT_US, now_us) {
            return;
        }
        let progress = stored.progress();
        let head = feeds::shipment(state, stored, (feed, numbers.start), (0, 0));
        let both = progress.collectors.get(&feed).zip(head);
        if progress.may_append(state, feed, numbers.start)
            || both.is_some_and(|(collector, head)| collector.gains_from(state, &head))
        {
            self.drain.restart(numbers.start, now_us);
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
        let window = &mut self.window;
        self.is_cautious |= window.take_lost(duty.peers.get(state, to), REPEAT_US, now_us);
        while window.is_empty() || (!self.is_cautious && window.has_room(WINDOW, duty.sizes.0)) {
            let first = (window.sent().saturating_add(1)).clamp(numbers.start, numbers.end);
            let is_idle =
                window.is_empty() && first > 1 && window.timer.take_due((), IDLE_US, now_us);
            let shipment = (first < numbers.end || is_idle)
                .then(|| feeds::shipment(state, duty.stored, (feed, first), duty.sizes));
            let Some(shipment) = shipment.flatten() else {
                return;
            };
            // A unit in several shipments holds the other shards up, so they get a turn before it.
            if !window.is_empty() && !self.is_in_unit && !shipment.ends_unit() {
                self.is_cautious = true;
                return;
            }
            if !shipment.items.is_empty() {
                let bytes = shipment.items.iter().map(Item::bytes).sum();
                window.push(shipment.end() - 1, bytes, now_us);
                self.is_in_unit = !shipment.ends_unit();
            }
            duty.send(to, Note::Shipment(shipment));
        }
    }
}
