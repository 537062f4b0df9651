//! This node's lanes, one for each shard that its clients write to.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::command::push_command;
use group::entry::relayed::RELAY_BIT;
use kv::{SHARD_LOAN, SessionNote, Store, WAIT_NOTE, WaitId, WaitNote};
use shards::{ShardId, Status};

use crate::channel::Place;
use crate::gateways::Gateways;
use crate::lane::{Demands, Lane, Outcomes, Ticket};
use crate::wire::Offer;

/// The most branches that one note renews. It is half of the lowest `max-entry-size`.
const RENEWED_PER_NOTE: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Lanes<K> {
    /// This node's id and incarnation.
    node: (u64, u64),
    pub(crate) open: BTreeMap<ShardId, Lane<K>>,
    pub(crate) out: Outcomes<K>,
    /// The notes that return elements of shards that are gone. The first shard passes them to the new owners.
    orphans: Vec<WaitNote>,
    /// The branches that are due for renewal, by the identity of their shard.
    pub(crate) renewals: BTreeMap<u64, BTreeSet<u64>>,
}

impl<K: Copy + Ord> Lanes<K> {
    pub(crate) fn new(node: u64, incarnation: u64) -> Self {
        Lanes {
            node: (node, incarnation),
            open: BTreeMap::new(),
            out: Outcomes::default(),
            orphans: Vec::new(),
            renewals: BTreeMap::new(),
        }
    }

    /// Opens the lane to a shard if needed. Returns false if no node of the shard has offered one yet.
    #[inline]
    pub(crate) fn try_open(
        &mut self,
        place: &Place<'_>,
        far: &mut Gateways,
        shard: ShardId,
    ) -> bool {
        !far.outdated.contains(&shard)
            && (self.open.contains_key(&shard) || self.open_new(place, far, shard))
    }

    fn open_new(&mut self, place: &Place<'_>, far: &mut Gateways, shard: ShardId) -> bool {
        let (node, incarnation) = self.node;
        let outbound = far.choose(place, shard).and_then(|id| far.get(id));
        match outbound.and_then(|it| it.offer) {
            Some(Offer::Lane(terms)) if is_listed(place, shard, terms.identity) => {
                let gateway = gateway_id(place.state.identity(), node, terms.identity);
                (self.open).insert(shard, Lane::new(shard, terms, gateway, incarnation));
                true
            }
            _ => false,
        }
    }

    /// Opens a lane for a fence. The shard may have been removed, as long as its nodes still run.
    pub(crate) fn try_open_for_fence(
        &mut self,
        place: &Place<'_>,
        far: &mut Gateways,
        shard: ShardId,
    ) -> bool {
        if !self.try_open(place, far, shard) {
            let outbound = far.choose(place, shard).and_then(|id| far.get(id));
            if let Some(Offer::Lane(terms)) = outbound.and_then(|it| it.offer)
                && was_removed(place, terms.identity)
            {
                // An earlier lane has used the numbers of the usual name.
                let (node, incarnation) = self.node;
                let gateway =
                    gateway_id(place.state.identity() ^ place.now_us, node, terms.identity);
                (self.open.entry(shard))
                    .or_insert_with(|| Lane::new(shard, terms, gateway, incarnation));
            }
        }
        let lane = self.open.get_mut(&shard);
        lane.map(|it| it.fenced_us = place.now_us).is_some()
    }

    /// Adds an encoded entry of [loans](shards::loans) to the lane of a shard, which must be open.
    pub(crate) fn push_loan_entry(
        &mut self,
        shard: ShardId,
        ticket: Ticket<K>,
        entry: &[u8],
        now_us: u64,
    ) {
        let lane = self.open.get_mut(&shard).expect("the lane is open");
        let records = lane.add(ticket, Demands::default(), entry.len() + 32, now_us);
        push_command(records, SHARD_LOAN.id, 0, [&[][..], entry].into_iter());
    }

    /// Adds a note about a session to the lane of a shard, which must be open.
    pub(crate) fn push_session_note(
        &mut self,
        shard: ShardId,
        ticket: Ticket<K>,
        note: &SessionNote,
        now_us: u64,
    ) {
        let (lane, args) = (
            self.open.get_mut(&shard).expect("the lane is open"),
            note.to_args(),
        );
        let records = lane.add(ticket, Demands::default(), args[1].len() + 32, now_us);
        push_command(records, WAIT_NOTE, 0, args.iter().map(Vec::as_slice));
    }

    /// Returns the shard and the wait of a blocked client.
    pub(crate) fn wait_of(&self, client: K) -> Option<(ShardId, WaitId)> {
        let mut lanes = self.open.iter();
        lanes.find_map(|(shard, lane)| Some((*shard, lane.wait_of(client)?)))
    }

    /// Sends a note that returns elements which the shard with this identity has handed out.
    pub(crate) fn give_back(&mut self, place: &Place<'_>, identity: u64, note: WaitNote) {
        let is_it = |(shard, lane): &(&ShardId, &mut Lane<K>)| {
            lane.identity() == identity && is_listed(place, **shard, identity)
        };
        match self.open.iter_mut().find(is_it) {
            Some((_, lane)) => lane.push_note(note),
            None if was_removed(place, identity) => self.orphans.push(note),
            // The data of a replaced shard is older than the pop, or lost.
            None => {}
        }
    }

    pub(crate) fn has_input(&self) -> bool {
        self.open.values().any(Lane::has_input)
    }

    /// Returns true if a stopping node should stay for its last notes.
    pub(crate) fn has_hopeful_notes(&self, now_us: u64) -> bool {
        self.open.values().any(|it| it.has_hopeful_notes(now_us))
    }

    pub(crate) fn poll(&mut self, place: &Place<'_>, far: &mut Gateways) {
        for lane in self.open.values_mut() {
            lane.poll(place, far, &mut self.out);
        }
    }

    /// Does the work that only time brings, and ends the lanes of shards that are gone.
    pub(crate) fn tick(&mut self, place: &Place<'_>, far: &mut Gateways) {
        let is_over = |shard: &ShardId, lane: &Lane<K>| {
            let is_removed = was_removed(place, lane.identity());
            !is_listed(place, *shard, lane.identity()) && (!is_removed || lane.may_end(place))
        };
        let over = self
            .open
            .iter()
            .filter(|(shard, lane)| is_over(shard, lane));
        for shard in Vec::from_iter(over.map(|(shard, _)| *shard)) {
            let lane = self.open.remove(&shard).expect("it was found");
            let is_removed = was_removed(place, lane.identity());
            let returns = lane.end(far, &mut self.out);
            self.orphans
                .extend(returns.into_iter().filter(|_| is_removed));
        }
        if !self.orphans.is_empty()
            && self.try_open(place, far, ShardId::FIRST)
            && let Some(lane) = self.open.get_mut(&ShardId::FIRST)
        {
            for note in self.orphans.drain(..) {
                // The pop's position means nothing in another log. Only a pop's branch knows whether a sidecar has it.
                if let WaitNote::Return(_, elements) = note
                    && Store::number_of_pop(&elements).is_none()
                {
                    lane.push_note(WaitNote::Return(None, elements));
                }
            }
        }
        self.send_renewals(place, far);
        for lane in self.open.values_mut() {
            lane.tick(place, far, &mut self.out);
        }
    }

    fn send_renewals(&mut self, place: &Place<'_>, far: &mut Gateways) {
        for (identity, branches) in std::mem::take(&mut self.renewals) {
            let Some(shard) = shard_of_identity(place, identity) else {
                continue;
            };
            let is_open = self.try_open(place, far, shard);
            match self.open.get_mut(&shard).filter(|_| is_open) {
                Some(lane) => {
                    for part in Vec::from_iter(branches).chunks(RENEWED_PER_NOTE) {
                        lane.renew_branches(part.to_vec(), place.now_us);
                    }
                }
                None => _ = self.renewals.insert(identity, branches),
            }
        }
    }
}

/// Returns true if a shard is part of the cluster, in the life with this identity.
fn is_listed(place: &Place<'_>, shard: ShardId, identity: u64) -> bool {
    let listed = place.state.roster().get(shard);
    listed.is_some_and(|it| it.identity == identity && it.status != Status::Removed)
}

/// Returns the shard that is part of the cluster with this identity.
pub(crate) fn shard_of_identity(place: &Place<'_>, identity: u64) -> Option<ShardId> {
    let mut shards = place.state.roster().shards();
    shards.find_map(|(number, it)| (it.identity == identity).then_some(number))
}

fn was_removed(place: &Place<'_>, identity: u64) -> bool {
    let mut removed = place.state.roster().removed();
    removed.any(|(_, shard)| shard.identity == identity)
}

/// Names a node in the log of a shard. A new life of either shard gets a new name, because its numbers start again.
fn gateway_id(own_identity: u64, node: u64, far_identity: u64) -> u64 {
    let mix = |sum: u64, part: u64| raft::Random::new(sum ^ part).next_u64();
    [own_identity, node, far_identity].into_iter().fold(0, mix) | RELAY_BIT
}
