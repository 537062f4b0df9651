//! The lives for which two shards agree on their loans. Each direction has its own agreement.

use shards::ShardId;
use shards::loans::Lives;

use super::{Item, encode};
use crate::runtime::State;
use crate::system::tables;

/// This shard's part in the loans of one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Home,
    Borrower,
}

impl State {
    pub(crate) fn agree(&mut self, peer: ShardId, role: Role, lives: Lives) {
        match self.is_role_of_pair(role) {
            true => self.change_pair(peer, |pair, _| pair.agreed = lives),
            false => self.set_record(&tables::LOAN_LIVES, &encode(&peer), Some(&encode(&lives))),
        }
    }

    /// Returns true if this home and a borrower agree on the loans. Otherwise asks for that, once.
    pub(crate) fn seek_agreement(&mut self, borrower: ShardId) -> bool {
        let Some(lives) = Lives::of(&self.shards, borrower) else {
            return false;
        };
        let asked = self.change_pair(borrower, |it, _| std::mem::replace(&mut it.asked, lives));
        let is_agreed = self.is_agreed(borrower, Role::Home);
        if !is_agreed && asked != lives {
            self.tell(borrower, Item::Ask(lives));
        }
        is_agreed
    }

    pub(crate) fn is_agreed(&self, peer: ShardId, role: Role) -> bool {
        let agreed = match self.is_role_of_pair(role) {
            true => self.loans.pairs.get(&peer).map(|it| it.agreed),
            false => (tables::LOAN_LIVES.get(self.system(), &encode(&peer)))
                .and_then(|it| borsh::from_slice(&it).ok()),
        };
        Lives::of(&self.shards, peer) == Some(agreed.unwrap_or_default())
    }

    /// Returns true for the only role that this shard has at level 6. The record of a pair has its agreement.
    fn is_role_of_pair(&self, role: Role) -> bool {
        (role == Role::Borrower) == self.shards.is_first()
    }
}
