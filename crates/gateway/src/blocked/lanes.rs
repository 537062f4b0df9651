//! The pops of the relay's lanes. Each shard's are followed like those of this node's own log: see [`super::pops`].

use std::collections::{BTreeMap, BTreeSet};

use relay::{Place, PopEvent, Relay};

use crate::client::ClientId;
use crate::connection::{Connections, ReplyEnd};
use crate::outbox::Outbox;

use super::pops::Pops;
use super::{BlockedClients, receipt};

#[derive(Debug, Default)]
pub(crate) struct LanePops {
    incarnation: u64,
    /// The pops of each shard, by its identity.
    shards: BTreeMap<u64, Pops>,
    /// The shards that have not been asked for the pops of earlier incarnations.
    unrecovered: BTreeSet<u64>,
}

impl LanePops {
    pub(super) fn new(incarnation: u64) -> LanePops {
        LanePops {
            incarnation,
            ..LanePops::default()
        }
    }

    /// Takes the relay's news, and gives it the elements that must go back.
    pub(crate) fn follow(
        &mut self,
        relay: &mut Relay<ClientId>,
        place: &Place<'_>,
        connections: &Connections,
    ) {
        for (identity, event) in relay.take_pops() {
            let pops = (self.shards.entry(identity)).or_insert_with(|| Pops::new(self.incarnation));
            match event {
                PopEvent::Expected { sequence } => pops.announce(sequence),
                PopEvent::Batch(header) => pops.begin_batch(&header),
                PopEvent::Inherited(pop, record) => pops.replay(pop, || record),
                PopEvent::Popped(client, pop, record) => {
                    match client.and_then(|it| Some((it, connections.find(it)?))) {
                        Some((client, connection)) => {
                            pops.hold(client, connection.reply_mode.silences_next(), pop, record);
                        }
                        None => pops.give_back(pop, record),
                    }
                }
                PopEvent::Returned(pop) => pops.returned(pop),
                PopEvent::Settled(pop) => pops.settle_before(pop),
                PopEvent::Skipped { index, returning } => pops.skip_to(index, returning),
            }
        }
        for (identity, pops) in &mut self.shards {
            if pops.has_notes() {
                (pops.take_notes()).for_each(|note| relay.give_back(place, *identity, note));
            }
            relay.set_unsettled(*identity, pops.oldest_unsettled());
        }
    }

    pub(crate) fn needs_recovery(&self) -> bool {
        !self.unrecovered.is_empty()
    }

    /// Asks the shards for the pops of earlier incarnations, and forgets the shards that are gone. The node's
    /// roster must be current.
    pub(crate) fn recover(&mut self, relay: &mut Relay<ClientId>, place: &Place<'_>) {
        let number_of = |identity: u64| {
            let mut shards = place.state.roster().shards();
            shards.find_map(|(number, it)| (it.identity == identity).then_some(number))
        };
        (self.unrecovered)
            .retain(|identity| number_of(*identity).is_some_and(|it| !relay.recover(place, it)));
        (self.shards).retain(|identity, pops| number_of(*identity).is_some() || pops.is_in_use());
    }

    /// Notes the reply to a client's last relayed request.
    pub(crate) fn answered(&mut self, client: ClientId, end: ReplyEnd) {
        (self.shards.values_mut()).for_each(|pops| pops.answered(client, end));
    }

    pub(super) fn written(&mut self, client: ClientId, position: u64) {
        (self.shards.values_mut()).for_each(|pops| pops.written(client, position));
    }

    /// Queues the return of a disconnected client's unsent pops.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        (self.shards.values_mut()).for_each(|pops| pops.remove_client(client));
    }
}

impl BlockedClients {
    /// Returns true if a client's output has popped elements of any shard.
    pub(crate) fn has_unsent_pops(&self, client: ClientId) -> bool {
        let mut lanes = self.lanes.shards.values();
        self.keys.pops.has_unsent(client) || lanes.any(|pops| pops.has_unsent(client))
    }

    /// Returns true if the receipt has changed since the shell took it.
    #[inline]
    pub(crate) fn has_new_receipt(&self) -> bool {
        self.keys.pops.is_changed() || self.lanes.shards.values().any(Pops::is_changed)
    }

    /// Takes the last receipt of this node's earlier incarnations.
    pub(crate) fn recover_receipt(&mut self, bytes: &[u8]) {
        for (identity, part) in receipt::split(bytes) {
            let lanes = &mut self.lanes;
            let Some(identity) = identity else {
                self.keys.pops.recover(part);
                continue;
            };
            let mut pops = Pops::new(lanes.incarnation);
            pops.recover(part);
            lanes.shards.insert(identity, pops);
            lanes.unrecovered.insert(identity);
        }
    }

    /// Lists the batches of this turn in the receipt. Returns it if it has changed.
    pub(crate) fn receipt_for_turn(&mut self, outbox: &Outbox) -> Option<&[u8]> {
        self.keys.pops.announce_expected(outbox);
        self.take_receipt()
    }

    /// Counts the pops in a client's output as sent, unless that output is dropped. Returns the receipt if it has changed.
    #[inline]
    pub(crate) fn receipt_for_output(
        &mut self,
        client: ClientId,
        is_dropped: impl FnOnce() -> bool,
    ) -> Option<&[u8]> {
        if (self.keys.pops.is_at_rest() && self.lanes.shards.is_empty()) || is_dropped() {
            return None;
        }
        self.keys.pops.count_as_sent(client);
        for pops in self.lanes.shards.values_mut() {
            pops.count_as_sent(client);
        }
        self.take_receipt()
    }

    fn take_receipt(&mut self) -> Option<&[u8]> {
        let lanes = self.lanes.shards.values_mut();
        let own = &mut self.keys.pops;
        if !lanes.fold(own.take_change(), |any, pops| pops.take_change() | any) {
            return None;
        }
        let lanes = self.lanes.shards.iter();
        let lanes = lanes.map(|(identity, pops)| (*identity, pops.receipt()));
        self.receipt.clear();
        receipt::join(own.receipt(), lanes, &mut self.receipt);
        Some(&self.receipt)
    }
}
