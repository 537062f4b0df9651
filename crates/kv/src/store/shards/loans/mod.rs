//! Applies the entries of [loans](shards::loans).
//!
//! | module | job |
//! |---|---|
//! | `gather` | decides which keys of a relay's request go to its anchor |
//! | `weights` | the weights by which it decides |
//! | `home` | lends keys, and takes them back |
//! | `borrower` | serves lent keys, and returns the idle ones |
//! | `view` | the loans as the agent, the relay and monitoring see them |

mod borrower;
mod gather;
mod home;
mod view;
mod weights;

use std::collections::{BTreeMap, VecDeque};

use resp::Encoder;
use shards::loans::{
    Access, Anchor, AnyEntry, Directive, Entry as LoanEntry, Lives, Request, Shipment, Stored as _,
};
use shards::{ShardId, Standing};

use super::Chore;
use crate::data::{Entry, Key};
use crate::runtime::loans::{self, Arrival, Item, Packer, Passage, Role, Unpacker};
use crate::runtime::{Effects, State, WriteOutcome, feeds};
use crate::store::Store;
use crate::work::steps;

use self::borrower::may_borrow_from;
use self::gather::Mode;
use self::home::{end_loans_to, outdate_copy, take_back, take_end_of_returns};
pub use self::view::{LoanFigures, LoanView};

/// The bytes of a value that are encoded or decoded in one step of the budget.
const BYTES_PER_STEP: u64 = 8;

/// The bundles of the current entry.
#[derive(Debug, Default)]
pub(super) struct Bundles {
    /// The bundles that have arrived, each with its sender and its log time. They are unpacked before any other is packed.
    arrived: VecDeque<(ShardId, u64, Unpacker)>,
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
        let (bytes, level) = (
            args.last().copied().unwrap_or_default(),
            self.feature_level(),
        );
        let entry = AnyEntry::decode(bytes).filter(|it| level >= it.level());
        let Some(entry) = entry.filter(|_| self.shards().is_sharded()) else {
            out.error("ERR this shard lends no keys, nothing was read or written");
            return WriteOutcome::Done;
        };
        self.state.count_operations(1);
        let moves_keys = !matches!(
            entry,
            AnyEntry::Credit(_) | AnyEntry::Directive(Directive::Reach(_) | Directive::Claim(..))
        );
        // A key that has shrunk takes more exempt bytes away than it has, so that must count as growth too.
        if level >= levels::CREDITS && moves_keys {
            self.plan_eviction();
            self.state.ration_returns();
        }
        let (mut error, mut chores) = (None, vec![Chore::Bundles]);
        match entry {
            AnyEntry::Credit(credit) => {
                loans::set_credit(&mut self.state, credit);
                out.ok();
                return WriteOutcome::Done;
            }
            AnyEntry::Directive(Directive::Reach(peer)) => {
                let pair = self.pair(peer).cloned().unwrap_or_default();
                out.array(2);
                out.integer(pair.last_number as i64);
                out.integer(pair.taken.number as i64);
                return WriteOutcome::Done;
            }
            AnyEntry::Directive(Directive::Claim(turn, keys)) => {
                (keys.iter()).for_each(|key| loans::claim_turn(&mut self.state, key, turn));
                out.ok();
                return WriteOutcome::Done;
            }
            AnyEntry::Directive(Directive::Release(keys)) => {
                let borrowed = &self.state.loans.borrowed;
                let keys = (keys.iter())
                    .filter(|key| borrowed.get(key).is_some_and(|it| it.is_of_pipeline()));
                self.send_home(keys.map(|key| Key::new(key)).collect(), effects);
            }
            AnyEntry::Entry(entry) => error = self.apply_entry_of_loans(entry, effects),
            AnyEntry::Directive(Directive::Gather(it)) => {
                error = self.gather(&it, Mode::Gather, effects)
            }
            AnyEntry::Directive(Directive::Insist(it)) => {
                error = self.gather(&it, Mode::Insist, effects)
            }
            AnyEntry::Directive(Directive::Begin) => loans::let_any_borrow(&mut self.state),
            AnyEntry::Directive(Directive::Trust(peer)) if doubts(&self.state, peer) => {
                // A release that is too old has ignored the question.
                loans::change_pair(&mut self.state, peer, |pair, _| {
                    pair.asked = Lives::default()
                });
                end_loans_to(&mut self.state, peer);
            }
            AnyEntry::Directive(Directive::SetAside(peer)) if self.kept(peer).aside == 0 => {
                self.send_all_home(peer, &[shards::SlotRange::ALL], effects);
                chores.insert(0, Chore::SetAside(peer));
            }
            AnyEntry::Directive(Directive::DropAside(peer, number)) => {
                loans::drop_aside(&mut self.state, peer, number);
            }
            AnyEntry::Directive(_) => {}
        }
        match error {
            Some(error) => out.error(error),
            None => out.ok(),
        }
        if level < levels::CREDITS {
            self.plan_eviction();
        }
        self.transit.chores = chores;
        self.continue_shard_step(effects)
    }

    /// Returns the error of the entry, if it has one.
    fn apply_entry_of_loans(
        &mut self,
        entry: LoanEntry,
        effects: &mut dyn Effects,
    ) -> Option<String> {
        let is_home =
            has_role(&self.state, Role::Home) && self.shards().standing() == Standing::Open;
        match entry {
            LoanEntry::Lend { keys, needed_count } => {
                let request = Request {
                    anchor: Anchor {
                        shard: ShardId::FIRST,
                        weight: Anchor::FIXED,
                    },
                    keys: keys.into_iter().map(|key| (key, Access::WRITE)).collect(),
                    needed_count,
                };
                return self.gather(&request, Mode::Lend, effects);
            }
            LoanEntry::Recall(slots) if is_home => loans::recall_for_count(&mut self.state, &slots),
            LoanEntry::Return(keys) if has_role(&self.state, Role::Borrower) => {
                self.state.loans.counts.return_entries += 1;
                self.send_home(keys.iter().map(|key| Key::new(key)).collect(), effects);
            }
            LoanEntry::Take(it) if it.is_taken_at(self.feature_level(), self.shards()) => {
                self.take_shipment(&it);
            }
            LoanEntry::Confirm(peer, receipt) if self.time_ms() >= receipt.time_ms => {
                loans::drop_pieces(&mut self.state, peer, receipt.number);
            }
            LoanEntry::Trust if is_home && doubts(&self.state, ShardId::FIRST) => {
                end_loans_to(&mut self.state, ShardId::FIRST);
            }
            LoanEntry::Begin => loans::begin(&mut self.state),
            _ => {}
        }
        None
    }

    /// Follows a step of the shard, which had the standing `before`.
    pub(super) fn align_loans(&mut self, before: Standing, effects: &mut dyn Effects) {
        let (level, shards) = (self.feature_level(), self.shards());
        if level < levels::LOANS {
            return;
        }
        let (own, is_open) = (shards.number(), shards.standing() == Standing::Open);
        let borrowers = shards.roster().shards().map(|(number, _)| number);
        let doubted = borrowers.filter(|it| {
            shards::loans::has_reopened(before, shards)
                && Some(*it) != own
                && (*it == ShardId::FIRST || level >= levels::DIRECTIVES)
        });
        for peer in Vec::from_iter(doubted) {
            loans::begin_doubt(&mut self.state, peer);
        }
        // A new shard needs the level of the first, so a cluster that is sharded at this level has no older one.
        if before == Standing::Unsharded && self.shards().is_sharded() {
            loans::begin(&mut self.state);
            if level >= levels::DIRECTIVES && self.shards().is_first() {
                loans::let_any_borrow(&mut self.state);
            }
        }
        for peer in self.peers() {
            let has_loans = |role| self.state.loans.sums(role, peer).key_count > 0;
            let must_agree =
                peer == ShardId::FIRST || doubts(&self.state, peer) || has_loans(Role::Home);
            if has_loans(Role::Borrower) && !may_borrow_from(&self.state, peer) {
                self.send_all_home(peer, &[shards::SlotRange::ALL], effects);
            }
            if peer != ShardId::FIRST && Lives::of(self.shards(), peer).is_none() {
                // A shard leaves only after all its returns, so the other keys have never reached it.
                end_loans_to(&mut self.state, peer);
                self.transit.bundles.leaving.remove(&peer);
                loans::drop_pair(&mut self.state, peer);
            } else if must_agree && is_open && !loans::is_agreed(&self.state, peer, Role::Home) {
                loans::seek_agreement(&mut self.state, peer);
            }
        }
        if let Some(time_ms) = loans::take_closing_time(&mut self.state) {
            let packers = self.transit.bundles.leaving.values_mut();
            packers.for_each(|it| it.time_ms = Some(time_ms));
        }
    }

    /// Unpacks and packs the bundles of this entry until the turn is used up. Returns true if none is left.
    pub(super) fn continue_bundles(&mut self, effects: &mut dyn Effects) -> bool {
        let mut steps_left = self.state.work().task_steps();
        while steps_left > 0 {
            if self.uses_bales()
                && let Some(packer) = self.transit.bundles.leaving.values().next()
                && !self.state.work().hold(packer.fetch(), true)
            {
                return false;
            }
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
        let is_reconciling = self.is_reconciling(peer);
        for piece in &shipment.pieces {
            if loans::change_pair(&mut self.state, peer, |pair, _| {
                piece.is_due(time_ms, is_reconciling) && pair.take(shipment, piece, time_ms)
            }) && let Some(bundle) = loans::join_piece(&mut self.state, peer, piece)
            {
                let arrived = &mut self.transit.bundles.arrived;
                arrived.push_back((peer, piece.time_ms, Unpacker::new(bundle)));
            }
        }
    }

    /// Applies one item that has arrived. Returns its size, or `None` if there is none.
    fn unpack_next(&mut self, effects: &mut dyn Effects) -> Option<usize> {
        let bundles = &mut self.transit.bundles;
        let &mut (peer, sent_ms, ref mut unpacker) = bundles.arrived.front_mut()?;
        let (before, arrival) = (unpacker.bytes_left(), unpacker.step());
        let left = unpacker.bytes_left();
        if left == 0 || arrival.is_err() {
            bundles.arrived.pop_front();
        }
        bundles.has_arrivals = true;
        match arrival {
            Ok(Arrival::Unfinished) => {}
            Ok(Arrival::Other(Item::Feeds(handover))) => {
                feeds::take_over(&mut self.state, &handover)
            }
            Ok(Arrival::Key(head, entry)) if head.is_return(peer) => {
                if head.passage != Passage::Kept {
                    outdate_copy(&self.state, &head.key, effects);
                }
                take_back(&mut self.state, (peer, sent_ms), &head, entry);
            }
            Ok(Arrival::Other(Item::Done(lives))) => {
                take_end_of_returns(&mut self.state, peer, lives)
            }
            Ok(arrival) if has_role(&self.state, Role::Borrower) => {
                self.take_as_borrower(peer, arrival, effects);
            }
            Ok(_) => {}
            Err(_) => tracing::error!("dropped the malformed rest of a bundle of shard {peer}"),
        }
        Some(before - left)
    }

    /// Encodes one item that leaves. Returns its size, or `None` if there is none.
    fn pack_next(&mut self) -> Option<usize> {
        let mut first = self.transit.bundles.leaving.first_entry()?;
        let (peer, packer) = (*first.key(), first.get_mut());
        if !packer.has_begun && packer.bytes.is_empty() {
            let handover = feeds::hand_marks_over(&self.state);
            if !handover.is_empty() {
                packer.push_first(Item::Feeds(handover));
            }
        }
        let before = packer.bytes.len();
        if let Some(value) = packer.step() {
            self.state.database_mut(0).discard_value(value);
        }
        let bytes = packer.bytes.len() - before;
        loans::store_pieces(&mut self.state, peer, packer);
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
}

/// Returns true if this shard can have a role at its feature level.
fn has_role(state: &State, role: Role) -> bool {
    state.feature_level() >= levels::DIRECTIVES
        || (role == Role::Borrower) == state.shards().is_first()
}

/// Returns true if this shard was restored, and does not know which of its keys another one has.
fn doubts(state: &State, peer: ShardId) -> bool {
    (state.loans.pairs().get(&peer)).is_some_and(|it| it.is_in_doubt)
}

/// Removes a key that another shard serves from now on. An expired one leaves too, and expires there.
fn take_away(state: &mut State, key: &[u8], effects: &mut dyn Effects) -> Option<Entry> {
    effects.key_left(key);
    let entry = state.database_mut(0).take(key, 0);
    entry.inspect(|_| state.record_loan(key))
}
