//! The loans of a store, as its agent, its relay and monitoring see them.

use shards::loans::{Credit, Pair, Piece, Stored};
use shards::{ShardId, SlotSet};

use super::home::UNCONFIRMED_BYTES_MAX;
use crate::store::Store;

/// The loans of one shard. A home counts its lent keys, and the first shard its borrowed ones.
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
    /// True if this is the first shard, and it shortens its loans because it has so many.
    pub is_crowded: bool,
}

impl Store {
    pub fn loan_figures(&self) -> LoanFigures {
        let loans = &self.state.loans;
        let (key_count, bytes) = loans.size();
        let unconfirmed = loans.pairs().keys().map(|it| loans.unconfirmed_bytes(*it));
        LoanFigures {
            key_count,
            bytes,
            unconfirmed_bytes: unconfirmed.sum::<usize>() as u64,
            begun_count: loans.counts.begun,
            is_crowded: self.shards().is_first() && self.is_crowded(),
        }
    }

    /// Carries over the counts of the store that this one replaces when a snapshot is installed.
    pub fn continue_loan_counts(&mut self, old: &Store) {
        let (counts, old) = (&mut self.state.loans.counts, &old.state.loans.counts);
        (counts.begun, counts.prefixes) = (old.begun, old.prefixes.clone());
    }

    /// Returns the [prefixes](crate::routing::key_prefix) whose keys the first shard has borrowed and used most in
    /// the last seconds, each with its share in percent.
    pub fn busiest_loan_prefixes(&self, wall_ms: u64) -> Vec<(Vec<u8>, u64)> {
        let prefixes = self.state.loans.counts.prefixes.borrow().clone();
        prefixes.into_busiest(wall_ms)
    }

    /// Returns the keys of database 0 that this home has lent, or that the first shard has borrowed.
    pub fn loaned_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.state.loans.all().map(|(key, ..)| &key[..])
    }

    /// Returns a number that rises with each change of the loans.
    #[inline]
    pub fn loan_stamp(&self) -> u64 {
        self.state.loans.stamp()
    }

    /// Returns true if this shard's relays may ask for loans, because all shards can follow them.
    pub fn may_borrow(&self) -> bool {
        self.state.loans.has_begun
    }

    /// Returns true if any key may be lent or borrowed.
    #[inline]
    pub fn has_loans(&self) -> bool {
        self.state.loans.is_in_use()
    }

    /// Returns true if a key of this slot may be lent or borrowed.
    #[inline]
    pub fn has_loans_in(&self, slot: u16) -> bool {
        self.state.loans.touches(slot)
    }

    /// Returns true if this shard is a home, and may lack a key of these slots.
    pub fn has_lent(&self, slots: &SlotSet) -> bool {
        !self.shards().is_first() && self.state.loans.touches_any(slots)
    }

    /// Returns the first of some slots that has lacked a key since [`Store::loan_stamp`] was `stamp`.
    pub fn first_lent_slot(&self, slots: &SlotSet, stamp: u64) -> Option<u16> {
        let loans = &self.state.loans;
        if self.shards().is_first() || loans.pairs().is_empty() {
            return None;
        }
        (slots.slots()).find(|slot| !loans.is_untouched_since(*slot, stamp))
    }
}

impl Stored for Store {
    fn has_begun(&self) -> bool {
        self.may_borrow()
    }

    fn peers(&self) -> Vec<ShardId> {
        self.state.loans.pairs().keys().copied().collect()
    }

    fn pair(&self, peer: ShardId) -> Option<&Pair> {
        self.state.loans.pairs().get(&peer)
    }

    fn pieces(&self, peer: ShardId, after: u64) -> Box<dyn Iterator<Item = Piece> + '_> {
        let numbers = self.state.loans.numbers(peer, after);
        Box::new(numbers.map_while(move |number| self.state.piece(peer, number)))
    }

    fn oldest(&self, peer: ShardId) -> Option<u64> {
        self.state.loans.numbers(peer, 0).next()
    }

    fn is_congested(&self, peer: ShardId) -> bool {
        self.state.loans.unconfirmed_bytes(peer) >= UNCONFIRMED_BYTES_MAX
    }

    fn idle_keys(&self, homes: &[ShardId], time_ms: u64, bytes_max: usize) -> Vec<Vec<u8>> {
        self.find_idle_keys(homes, time_ms, bytes_max)
    }

    fn return_count(&self) -> u64 {
        self.state.loans.counts.return_entries
    }

    fn credit(&self, borrower: ShardId) -> Credit {
        self.state.credit(borrower)
    }

    fn borrowed_bytes(&self) -> u64 {
        self.state.borrowed_bytes()
    }
}
