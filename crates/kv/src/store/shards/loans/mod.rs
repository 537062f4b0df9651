//! Applies the entries of [loans](shards::loans).
//!
//! | module | job |
//! |---|---|
//! | `home` | lends keys, and takes them back |
//! | `borrower` | the first shard's side, and its choice of idle keys |
//! | `view` | the loans as the agent, the relay and monitoring see them |

mod borrower;
mod home;
mod view;

use std::collections::{BTreeMap, VecDeque};

use resp::Encoder;
use shards::loans::{self, Credit, Entry as LoanEntry, LEVEL, Lives, Shipment};
use shards::{ShardId, Standing};

use super::Chore;
use crate::data::{Entry, Key};
use crate::runtime::loans::{Arrival, Item, Packer, Unpacker};
use crate::runtime::{Effects, WriteOutcome};
use crate::store::Store;
use crate::work::steps;

pub use self::view::LoanFigures;

/// The bytes of a value that are encoded or decoded in one step of the budget.
const BYTES_PER_STEP: u64 = 8;

/// The bundles of the current entry.
#[derive(Debug, Default)]
pub(super) struct Bundles {
    /// The bundles that have arrived, each with its sender. They are unpacked before any other is packed.
    arrived: VecDeque<(ShardId, Unpacker)>,
    leaving: BTreeMap<ShardId, Packer>,
    /// True if keys have arrived, so that the feeds must follow.
    has_arrivals: bool,
}

impl Store {
    /// Applies a [`SHARD_LOAN`](crate::SHARD_LOAN). Every replica skips a malformed one.
    pub(in crate::store) fn apply_loan_entry(
        &mut self,
        args: &[&[u8]],
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) -> WriteOutcome {
        let entry = args.last().and_then(|bytes| LoanEntry::decode(bytes));
        let is_able = self.feature_level() >= LEVEL && self.shards().is_sharded();
        let credit = args.last().and_then(|bytes| Credit::decode(bytes));
        if let Some(credit) = credit.filter(|_| is_able && self.feature_level() >= Credit::LEVEL) {
            self.state.count_operations(1);
            self.state.set_credit(credit);
            out.ok();
            return WriteOutcome::Done;
        }
        let Some(entry) = entry.filter(|_| is_able) else {
            out.error("ERR this shard lends no keys, nothing was read or written");
            return WriteOutcome::Done;
        };
        self.state.count_operations(1);
        let is_first = self.shards().is_first();
        let is_home = !is_first && self.shards().standing() == Standing::Open;
        // A key that has shrunk takes more exempt bytes away than it has, so that must count as growth too.
        if self.feature_level() >= Credit::LEVEL {
            self.plan_eviction();
        }
        let mut error = None;
        match entry {
            LoanEntry::Lend { keys, needed_count } => {
                error = self.lend(keys, needed_count, effects)
            }
            LoanEntry::Recall(slots) if is_home => self.state.recall_for_count(&slots),
            LoanEntry::Return(keys) if is_first => {
                self.state.loans.counts.return_entries += 1;
                self.send_home(keys.iter().map(|key| Key::new(key)).collect(), effects);
            }
            LoanEntry::Take(shipment) if shipment.is_for(self.shards()) => {
                self.take_shipment(&shipment)
            }
            LoanEntry::Confirm(peer, receipt) if self.time_ms() >= receipt.time_ms => {
                self.state.drop_pieces(peer, receipt.number);
            }
            LoanEntry::Trust if is_home && self.state.loans.is_in_doubt() => self.drop_marks(None),
            LoanEntry::Begin => self.state.begin_loans(),
            _ => {}
        }
        match error {
            Some(error) => out.error(error),
            None => out.ok(),
        }
        if self.feature_level() < Credit::LEVEL {
            self.plan_eviction();
        }
        self.transit.chores = vec![Chore::Bundles];
        self.continue_shard_step(effects)
    }

    /// Follows a step of the shard, which had the standing `before`.
    pub(super) fn align_loans(&mut self, before: Standing, effects: &mut dyn Effects) {
        if self.feature_level() < LEVEL {
            return;
        }
        // A new shard needs the level of the first, so a cluster that is sharded at this level has no older one.
        if before == Standing::Unsharded && self.shards().is_sharded() {
            self.state.begin_loans();
        }
        if loans::has_reopened(before, self.shards()) {
            (self.state).change_pair(ShardId::FIRST, |pair, _| pair.is_in_doubt = true);
        }
        let pairs = self.state.loans.pairs().iter();
        let outdated = pairs.filter(|(peer, pair)| !pair.is_agreed(self.shards(), **peer));
        for peer in Vec::from_iter(outdated.map(|(peer, _)| *peer)) {
            if !self.shards().is_first() {
                if self.shards().standing() == Standing::Open {
                    self.state.seek_agreement();
                }
                continue;
            }
            self.send_all_home(peer, &[shards::SlotRange::ALL], effects);
            if Lives::of(self.shards(), peer).is_none() {
                self.transit.bundles.leaving.remove(&peer);
                self.state.drop_pair(peer);
            }
        }
    }

    /// Unpacks and packs the bundles of this entry until the turn is used up. Returns true if none is left.
    pub(super) fn continue_bundles(&mut self, effects: &mut dyn Effects) -> bool {
        let mut steps_left = self.state.work().task_steps();
        while steps_left > 0 {
            let Some(bytes) = self.unpack_next(effects).or_else(|| self.pack_next()) else {
                if std::mem::take(&mut self.transit.bundles.has_arrivals) {
                    self.align_feeds(false, effects);
                }
                return true;
            };
            let spent = steps::CHANGE + bytes as u64 / BYTES_PER_STEP;
            self.state.work().finish_write(spent);
            steps_left = steps_left.saturating_sub(spent);
        }
        false
    }

    fn take_shipment(&mut self, shipment: &Shipment) {
        let (peer, time_ms) = (shipment.from, self.time_ms());
        for piece in &shipment.pieces {
            if (self.state).change_pair(peer, |pair, _| pair.take(shipment, piece, time_ms))
                && let Some(bundle) = self.state.join_piece(peer, piece)
            {
                let arrived = &mut self.transit.bundles.arrived;
                arrived.push_back((peer, Unpacker::new(bundle)));
            }
        }
    }

    /// Applies one item that has arrived. Returns its size, or `None` if there is none.
    fn unpack_next(&mut self, effects: &mut dyn Effects) -> Option<usize> {
        let bundles = &mut self.transit.bundles;
        let (peer, unpacker) = bundles.arrived.front_mut()?;
        let (peer, before, arrival) = (*peer, unpacker.bytes_left(), unpacker.step());
        let left = unpacker.bytes_left();
        if left == 0 || arrival.is_err() {
            bundles.arrived.pop_front();
        }
        bundles.has_arrivals = true;
        match arrival {
            Ok(Arrival::Unfinished) => {}
            Ok(Arrival::Other(Item::Feeds(handover))) => self.state.take_over_feeds(&handover),
            Ok(arrival) if peer == ShardId::FIRST => self.take_at_home(arrival),
            Ok(arrival) => self.take_as_borrower(peer, arrival, effects),
            Err(_) => tracing::error!("dropped the malformed rest of a bundle of shard {peer}"),
        }
        Some(before - left)
    }

    /// Encodes one item that leaves. Returns its size, or `None` if there is none.
    fn pack_next(&mut self) -> Option<usize> {
        let mut first = self.transit.bundles.leaving.first_entry()?;
        let (peer, packer) = (*first.key(), first.get_mut());
        if !packer.has_begun && packer.bytes.is_empty() {
            let handover = self.state.hand_feed_marks_over();
            if !handover.is_empty() {
                packer.push_first(Item::Feeds(handover));
            }
        }
        let before = packer.bytes.len();
        if let Some(value) = packer.step() {
            self.state.database_mut(0).discard_value(value);
        }
        let bytes = packer.bytes.len() - before;
        self.state.store_pieces(peer, packer);
        if packer.is_done() {
            first.remove();
        }
        Some(bytes)
    }

    fn packer(&mut self, peer: ShardId) -> &mut Packer {
        self.transit.bundles.leaving.entry(peer).or_default()
    }

    /// Drops the waits for keys that are about to leave, and puts their elements back.
    fn drop_waits_for(&mut self, keys: &[Key], effects: &mut dyn Effects) {
        for record in self.drop_waits(self.waits_using(keys), effects) {
            self.put_back(&record, effects);
        }
    }

    /// Removes a key that another shard serves from now on. An expired one leaves too, and expires there.
    fn take_away(&mut self, key: &[u8], effects: &mut dyn Effects) -> Option<Entry> {
        effects.key_left(key);
        let entry = self.state.database_mut(0).take(key, 0);
        entry.inspect(|_| self.state.record_loan(key))
    }
}
