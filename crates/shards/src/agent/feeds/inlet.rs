//! Writes the shipments of one shard to the collector's log when their turn has come, and confirms them.

use std::collections::VecDeque;

use crate::agent::host::Host;
use crate::feeds::{Collector, Entry, FeedId, Note, Shipment};
use crate::roster::ShardId;

use super::outlet::WINDOW;
use super::{Duty, REPEAT_US};

#[derive(Debug, Default)]
pub(super) struct Inlet {
    /// The life of the sender.
    life: u64,
    /// Consecutive shipments that wait for other shards' entries.
    held: VecDeque<Shipment>,
    /// The number after the last proposed shipment, and the time of that proposal.
    proposed: Option<(u64, u64)>,
    /// The number in the last receipt. `None` if the sender may have missed it.
    told: Option<u64>,
}

impl Inlet {
    pub(super) fn push(&mut self, shipment: Shipment) {
        if self.life != shipment.life {
            *self = Inlet::default();
            self.life = shipment.life;
        }
        // The sender has started again, or a shipment was lost.
        if self
            .held
            .back()
            .is_some_and(|it| it.end() != shipment.first)
        {
            self.held.clear();
        }
        if self.held.len() < WINDOW {
            self.held.push_back(shipment);
        }
    }

    pub(super) fn poll(
        &mut self,
        duty: &mut Duty<'_, '_, impl Host>,
        (feed, from): (FeedId, ShardId),
        collector: &Collector,
    ) {
        let (state, now_us) = (duty.turn.state, duty.turn.now_us);
        let receipt = collector.receipt(feed, from, self.life);
        self.proposed.take_if(|it| now_us >= it.1 + REPEAT_US);
        while let Some(shipment) = self.held.pop_front() {
            let is_new = shipment.end().saturating_sub(1) > receipt.number;
            let follows = self.proposed.is_some_and(|it| it.0 == shipment.first)
                && collector.allows(state, from, &shipment.after);
            if collector.gains_from(state, &shipment) || (is_new && follows) {
                self.proposed = Some((shipment.end(), now_us));
                duty.propose(&Entry::Collect(shipment));
            } else if is_new {
                self.held.push_front(shipment);
                break;
            } else {
                self.told = None;
            }
        }
        if self.told.replace(receipt.number) != self.told {
            duty.send(from, Note::Receipt(receipt));
        }
    }

    pub(super) fn life(&self) -> u64 {
        self.life
    }
}
