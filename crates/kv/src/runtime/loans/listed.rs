//! KEYS and SCAN within a script or transaction run on the first shard, after their relay has *listed* the pattern in all
//! shards and borrowed the matching keys. Its record names those, because a key may have left again, or not have arrived.
//!
//! DBSIZE and RANDOMKEY list `*` in the same way, and a large SORT lists its patterns.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use shards::loans::Access;
use shards::{SLOT_COUNT, SlotSet, Standing};

use super::fences::is_in_chain;
use super::misses::find_miss;
use super::{Loans, Misses};
use crate::runtime::State;
use crate::runtime::routing::{Reach, Refusal, sort_options};
use crate::syntax::{glob, split_pattern};

/// The note behind a shard's reply to a relay's KEYS.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Listing {
    pub pattern: Vec<u8>,
    /// The slots that the reply covers, together with `lent`.
    pub slots: SlotSet,
    /// The lent keys that match. They may be absent.
    pub lent: Vec<Vec<u8>>,
}

/// The last record that had a chain: its listed patterns, and the keys of their lists that this shard lacks.
#[derive(Debug, Default)]
pub(super) struct Listed {
    patterns: BTreeSet<Vec<u8>>,
    misses: Misses,
}

impl Loans {
    pub(crate) fn listing(&self, shards: &shards::State, pattern: &[u8]) -> Listing {
        let is_serving = shards.standing() == Standing::Open && !self.is_in_doubt;
        let loans = self.lent.all();
        let lent = loans.filter(|(key, ..)| glob::matches(pattern, key));
        Listing {
            pattern: pattern.to_vec(),
            slots: match is_serving {
                true => shards.slots().clone(),
                false => SlotSet::default(),
            },
            lent: lent.map(|(key, ..)| key.to_vec()).collect(),
        }
    }
}

/// Returns true if a KEYS in the log is a relay's listing. A client's own has a chain or a transaction.
pub(in crate::runtime) fn is_listing(state: &State) -> bool {
    state.waits.relayed.is_some() && !is_in_chain(state) && !state.is_in_transaction()
}

/// Takes the listed patterns of the next record and their keys, in Borsh. Its draws may follow them.
#[inline]
pub(super) fn set_listed(state: &mut State, encoded: &[u8]) {
    if encoded.is_empty() && state.loans.listed.patterns.is_empty() {
        return;
    }
    let (mut rest, has_draws) = (encoded, state.feature_level() >= levels::DRAWS);
    let lists = <(Vec<Vec<u8>>, Vec<Vec<u8>>)>::deserialize(&mut rest).ok();
    let (patterns, keys) = lists
        .filter(|_| has_draws || rest.is_empty())
        .unwrap_or_default();
    if has_draws {
        state.loans.attempts.given = borsh::from_slice(rest).unwrap_or_default();
    }
    let mut misses = Misses::default();
    (keys.iter()).for_each(|key| find_miss(state, (key, Access::default()), true, &mut misses));
    let patterns = patterns.into_iter().collect();
    state.loans.listed = Listed { patterns, misses };
}

/// Refuses DBSIZE and RANDOMKEY below their level.
pub(crate) fn check_counts(level: u32, reach: &Reach<'_>) -> Result<(), Refusal> {
    match reach.counts_keys && level < levels::LISTINGS {
        true => Err(Refusal::WholeKeyspace),
        false => Ok(()),
    }
}

/// Adds the misses of a SORT that needs all keys which its patterns can name.
pub(super) fn find_sort_listing_misses(
    state: &State,
    args: &[&[u8]],
    misses: &mut Misses,
) -> Result<(), Refusal> {
    if state.feature_level() < levels::LISTINGS {
        return Err(Refusal::SortPattern);
    }
    let patterns = sort_options(args).filter(|(is_pattern, _)| *is_pattern);
    for pattern in patterns.filter_map(|(_, text)| split_pattern(text)) {
        let parts = [escaped(pattern.before), escaped(pattern.behind)];
        let pattern = parts.join(&b'*');
        find_pattern_miss(state, &pattern, misses);
        // A listing lends no values.
        for (key, ..) in state.loans.borrowed.all() {
            if glob::matches(&pattern, key) {
                find_miss(state, (key, Access::READ), false, misses);
            }
        }
    }
    Ok(())
}

/// Adds a miss unless the current operation may take this shard's keys that match a pattern for all.
pub(super) fn find_pattern_miss(state: &State, pattern: &[u8], misses: &mut Misses) {
    let (listed, is_first) = (&state.loans.listed, state.shards.is_first());
    if is_first && state.shards.slots().count() == SLOT_COUNT {
        return;
    }
    if !(is_first && is_in_chain(state) && listed.patterns.contains(pattern)) {
        misses.add_pattern(pattern);
    } else if misses.is_empty() {
        // A script can ask for each page of a SCAN. After another miss, the next attempt finds these.
        misses.clone_from(&listed.misses);
    }
}

/// Returns the pattern of KEYS that matches only this text.
fn escaped(text: &[u8]) -> Vec<u8> {
    let escape = |byte: &u8| b"*?[\\".contains(byte).then_some(b'\\');
    text.iter()
        .flat_map(|byte| escape(byte).into_iter().chain([*byte]))
        .collect()
}
