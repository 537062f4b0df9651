//! The lives for which two shards agree on their loans. Each direction has its own agreement.

use shards::ShardId;
use shards::loans::Lives;

use super::outbox::tell;
use super::{Item, change_pair, encode};
use crate::runtime::State;
use crate::system::tables;

/// This shard's part in the loans of one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Home,
    Borrower,
}

pub(crate) fn agree(state: &mut State, peer: ShardId, role: Role, lives: Lives) {
    match is_role_of_pair(state.shards(), role) {
        true => change_pair(state, peer, |pair, _| pair.agreed = lives),
        false => state.set_record(&tables::LOAN_LIVES, &encode(&peer), Some(&encode(&lives))),
    }
}

/// Returns true if this home and a borrower agree on the loans. Otherwise asks for that, once.
pub(crate) fn seek_agreement(state: &mut State, borrower: ShardId) -> bool {
    let Some(lives) = Lives::of(&state.shards, borrower) else {
        return false;
    };
    let asked = change_pair(state, borrower, |it, _| {
        std::mem::replace(&mut it.asked, lives)
    });
    let is_agreed = is_agreed(state, borrower, Role::Home);
    if !is_agreed && asked != lives {
        tell(state, borrower, Item::Ask(lives));
    }
    is_agreed
}

pub(crate) fn is_agreed(state: &State, peer: ShardId, role: Role) -> bool {
    let agreed = match is_role_of_pair(&state.shards, role) {
        true => state.loans.pairs.get(&peer).map(|it| it.agreed),
        false => (tables::LOAN_LIVES.get(state.system(), &encode(&peer)))
            .and_then(|it| borsh::from_slice(&it).ok()),
    };
    Lives::of(&state.shards, peer) == Some(agreed.unwrap_or_default())
}

/// Returns true while this home awaits a peer's [`Item::Done`], or the peer's [`Item::Ask`] may be on its way.
///
/// A home without loans asks only when it next lends, so one direction may never agree. But a peer that must ask
/// does so before it answers.
pub(crate) fn is_reconciling(state: &State, peer: ShardId) -> bool {
    let asked = state.loans.pairs.get(&peer).map(|it| it.asked);
    !is_agreed(state, peer, Role::Home)
        && (asked == Lives::of(&state.shards, peer) || !is_agreed(state, peer, Role::Borrower))
}

/// Returns true for the only role that this shard has at level 6. The record of a pair has its agreement.
fn is_role_of_pair(shards: &shards::State, role: Role) -> bool {
    (role == Role::Borrower) == shards.is_first()
}
