//! The records by which a home that was restored, or has failed over, finds the newest value of a lent key.
//!
//! Its borrowers may be ahead of it or behind it. A loan's number tells which: the home has either made that piece, and
//! knows whether the loan has ended, or it has forgotten the loan, whose key is then newer than its own.

use shards::ShardId;

use super::{change_pair, encode};
use crate::runtime::State;
use crate::system::tables;

/// Makes a home that has reopened doubt a borrower.
pub(crate) fn begin_doubt(state: &mut State, borrower: ShardId) {
    change_pair(state, borrower, |pair, _| pair.is_in_doubt = true);
}

pub(crate) fn end_doubt(state: &mut State, borrower: ShardId) {
    change_pair(state, borrower, |pair, _| pair.is_in_doubt = false);
    if remembered(state, borrower).is_some() {
        state.set_record(&tables::LOAN_REMEMBERED, &encode(&borrower), None);
    }
}

/// Returns true if a home in doubt has made the loan with this number. Its mark is then as good as ever.
pub(crate) fn remembers_loan(state: &State, borrower: ShardId, number: u64) -> bool {
    remembered(state, borrower).is_some_and(|made| number <= made)
}

fn remembered(state: &State, borrower: ShardId) -> Option<u64> {
    let record = tables::LOAN_REMEMBERED.get(state.system(), &encode(&borrower))?;
    borsh::from_slice(&record).ok()
}

/// Records the last piece for each peer in a shard that is being closed, and the time of its borrowed keys.
///
/// Later pieces follow a gap, in which there may be loans. Its own returns are among them, and precede its reopening.
pub(crate) fn note_closing(state: &mut State) {
    if state.feature_level() < levels::LASTING_LOANS {
        return;
    }
    let trusted = state.loans.pairs.iter().filter(|(_, it)| !it.is_in_doubt);
    for (peer, made) in Vec::from_iter(trusted.map(|(peer, it)| (*peer, it.last_number))) {
        if remembered(state, peer).is_none() {
            let (name, made) = (encode(&peer), encode(&made));
            state.set_record(&tables::LOAN_REMEMBERED, &name, Some(&made));
        }
    }
    if state.loans.borrowed.all().next().is_some()
        && tables::LOANS_CLOSED.entry(state.system(), &()).is_none()
    {
        let time_ms = encode(&state.time_ms());
        state.set_record(&tables::LOANS_CLOSED, &(), Some(&time_ms));
    }
}

/// Returns that time. Forgets it once all those keys are on their way home.
pub(crate) fn take_closing_time(state: &mut State) -> Option<u64> {
    let record = tables::LOANS_CLOSED.get(state.system(), &())?;
    if state.loans.borrowed.all().next().is_none() {
        state.set_record(&tables::LOANS_CLOSED, &(), None);
    }
    borsh::from_slice(&record).ok()
}
