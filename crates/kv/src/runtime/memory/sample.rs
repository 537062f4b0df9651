//! Draws the keys among which the leader chooses victims. The draw may differ between replicas.

use crate::data::{Database, EntryRef, Keyspace, Position, Random};
use crate::runtime::State;
use crate::system::{DATABASE_COUNT, Policy, Victim};

/// The neighbours that one random draw yields. They are cheap to reach, and unrelated but for a hash tag.
const RUN_KEYS: usize = 16;

/// If fewer than one key in this many has a time to live, samples come from the index of expiries.
const RARE_RATIO: usize = 4;

/// The keys of that index that are passed for each sample, at most.
const STRIDE_MAX: usize = 16;

/// A key that the policy may evict.
pub(super) struct Sample<'a> {
    pub(super) victim: Victim,
    pub(super) entry: EntryRef<'a>,
}

/// Returns about `count` samples from all databases, or all candidates if there are fewer. A key may
/// appear twice.
pub(super) fn sample<'a>(
    state: &'a State,
    policy: Policy,
    count: usize,
    random: &mut Random,
) -> Vec<Sample<'a>> {
    let counts = (0..DATABASE_COUNT).map(|number| (number, state.candidate_count(number)));
    let total: usize = counts.clone().map(|(_, candidates)| candidates).sum();
    let mut samples = Vec::new();
    for (number, candidates) in counts.filter(|(_, candidates)| *candidates > 0) {
        let database = state.database(number);
        let key_count = database.keys().key_count();
        let share = (count * candidates).div_ceil(total);
        let entries = match has_rare_candidates(state, number) {
            true => from_expiries(database, share),
            false => from_keys(database.keys(), share * key_count / candidates, random),
        };
        let entries = entries.into_iter();
        let entries = entries.filter(|(_, entry)| state.may_evict(policy, number, *entry));
        samples.extend(entries.map(|(position, entry)| Sample {
            victim: Victim::new(number, position),
            entry,
        }));
    }
    samples
}

/// Returns true if each draw from a database yields the same keys, because it uses the index of expiries.
pub(super) fn has_rare_candidates(state: &State, number: u8) -> bool {
    let count = state.candidate_count(number);
    count > 0 && count * RARE_RATIO < state.database(number).keys().key_count()
}

fn from_keys<'a>(
    keys: &'a Keyspace,
    count: usize,
    random: &mut Random,
) -> Vec<(Position, EntryRef<'a>)> {
    if count >= keys.key_count() {
        return keys.entries_from(Position::FIRST).collect();
    }
    let runs = 0..count.div_ceil(RUN_KEYS);
    let firsts = runs.filter_map(|_| keys.random_entry(|| random.next_u64()));
    let run = |first: EntryRef<'_>| keys.entries_from(keys.position(first.key)).take(RUN_KEYS);
    firsts.flat_map(run).collect()
}

/// Takes keys at equal distances in the order of expiry. In a long index, it covers only the start.
fn from_expiries(database: &Database, count: usize) -> Vec<(Position, EntryRef<'_>)> {
    let (keys, volatile) = (database.keys(), database.volatile());
    let stride = (volatile.len() / count.max(1)).clamp(1, STRIDE_MAX);
    let names = volatile.iter().step_by(stride).take(count);
    names
        .filter_map(|(_, key)| Some((keys.position(key), keys.lookup(key)?)))
        .collect()
}
