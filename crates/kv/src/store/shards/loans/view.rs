//! The loans of a store, as its agent, its relay and monitoring see them.

use shards::loans::{Credit, Kept, Pair, Piece, Stored};
use shards::{ShardId, SlotRange, SlotSet};

use super::borrower::is_crowded;
use super::gather::UNCONFIRMED_BYTES_MAX;
use crate::data::key_slot;
use crate::runtime::loans;
use crate::store::Store;

/// The loans of one shard. It counts both its lent and its borrowed keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoanFigures {
    pub key_count: u64,
    /// The size with which those keys were lent.
    pub bytes: u64,
    /// The bytes that another shard has not confirmed yet.
    pub unconfirmed_bytes: u64,
    /// The loans whose beginning this process has applied.
    pub begun_count: u64,
    /// True if the shard returns keys sooner, because it has borrowed so many.
    pub is_crowded: bool,
}

/// One lent or borrowed key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoanView<'a> {
    pub key: &'a [u8],
    pub home: ShardId,
    pub borrower: ShardId,
    /// True if the borrower may change the key, or if the home has no copy.
    pub may_change: bool,
    /// True if this shard is the borrower, and has changed the key.
    pub is_changed: bool,
}

impl Store {
    pub fn loan_figures(&self) -> LoanFigures {
        let loans = &self.state.loans;
        let unconfirmed = loans.pairs().keys().map(|it| loans.unconfirmed_bytes(*it));
        LoanFigures {
            key_count: loans.key_count(),
            bytes: self.state.loans.lent_bytes() + self.state.loans.borrowed_bytes(),
            unconfirmed_bytes: unconfirmed.sum::<usize>() as u64,
            begun_count: loans.counts.begun,
            is_crowded: is_crowded(&self.state),
        }
    }

    /// Returns the keys of database 0 that this shard has lent or borrowed.
    pub fn loaned_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.loans().map(|it| it.key)
    }

    /// Returns their loans.
    pub fn loans(&self) -> impl Iterator<Item = LoanView<'_>> {
        let (loans, own) = (&self.state.loans, self.shards().number());
        let all = loans.lent.all().chain(loans.borrowed.all());
        all.map(move |(key, loan, _)| LoanView {
            key,
            home: loan.home,
            borrower: loan.borrower(),
            may_change: loan.access().changes,
            is_changed: Some(loan.home) != own && self.version(0, key) != loan.version,
        })
    }
}

impl Stored for Store {
    fn has_begun(&self) -> bool {
        self.state.loans.has_begun
    }

    fn peers(&self) -> Vec<ShardId> {
        let peers = self.state.loans.pairs().keys().copied();
        peers
            .filter(|it| Some(*it) != self.shards().number())
            .collect()
    }

    fn pair(&self, peer: ShardId) -> Option<&Pair> {
        self.state.loans.pairs().get(&peer)
    }

    fn pieces(&self, peer: ShardId, after: u64) -> Box<dyn Iterator<Item = Piece> + '_> {
        let numbers = self.state.loans.numbers(peer, after);
        Box::new(numbers.map_while(move |number| loans::piece(self.state.system(), peer, number)))
    }

    fn oldest(&self, peer: ShardId) -> Option<u64> {
        self.state.loans.numbers(peer, 0).next()
    }

    fn kept(&self, peer: ShardId) -> Kept {
        self.state.loans.kept(peer)
    }

    fn is_reconciling(&self, peer: ShardId) -> bool {
        self.feature_level() >= levels::TIMELESS_RECONCILING
            && loans::is_reconciling(&self.state, peer)
    }

    fn is_congested(&self, peer: ShardId) -> bool {
        self.kept(peer).bytes >= UNCONFIRMED_BYTES_MAX
    }

    fn idle_keys(&self, homes: &[ShardId], time_ms: u64, bytes_max: usize) -> Vec<Vec<u8>> {
        self.find_idle_keys(homes, time_ms, bytes_max)
    }

    fn return_count(&self) -> u64 {
        self.state.loans.counts.return_entries
    }

    fn credit(&self, borrower: ShardId) -> Credit {
        self.state.loans.credit(borrower)
    }

    fn borrowed_bytes(&self) -> u64 {
        self.state.loans.borrowed_bytes()
    }

    fn room_for_growth(&self) -> u64 {
        let mut space = self.space_for_slots();
        if let Some(limit) = &mut space.limit_bytes {
            *limit = self.state.data_limit();
        }
        space.lasting_room_bytes()
    }

    fn takes_moves(&self) -> bool {
        !self.state.has_spent_allowance()
    }

    fn may_any_borrow(&self) -> bool {
        self.state.loans.may_any_borrow
    }

    fn slots_at_risk(&self, borrower: ShardId) -> SlotSet {
        let loans = self.state.loans.lent.all();
        let loans = loans.filter(|(_, it, _)| it.borrower() == borrower);
        let keys = loans.filter(|(_, loan, _)| loan.access().changes);
        let slots = keys.map(|(key, ..)| key_slot(key));
        slots.map(|slot| SlotRange::new(slot, slot)).collect()
    }
}
