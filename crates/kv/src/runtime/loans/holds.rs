//! The weight that a home keeps for a key which operations take from each other.
//!
//! A loan carries its key's weight, but a key passes its home on the way to the next anchor, and may stay there. So the
//! home records a *hold* when an anchor asks for a key that another shard has. It then sends lighter operations to that
//! anchor, so none takes the key back. An uncontested key needs no hold.

use std::collections::BTreeSet;

use shards::loans::Anchor;
use xxhash_rust::xxh3::xxh3_64;

use super::{decode, encode};
use crate::runtime::State;
use crate::system::{System, tables};

/// The time for which a hold counts. All operations that use its key steadily ask for it sooner.
const KEPT_MS: u64 = 5_000;

/// Above this number of holds, a new one replaces the oldest.
const COUNT_MAX: usize = 4_096;

/// The number of old holds that a new one removes. So they go faster than they come.
const REMOVED_COUNT: usize = 2;

/// The log time of each hold, with the hash of its key.
#[derive(Debug, Default)]
pub(super) struct Holds(BTreeSet<(u64, u64)>);

impl Holds {
    pub(super) fn of(system: System<'_>) -> Holds {
        let records = tables::LOAN_HOLDS.entries(system);
        let times = records.filter_map(|(name, record)| {
            let (_, time_ms): (Anchor, u64) = decode(record)?;
            Some((time_ms, borsh::from_slice(name).ok()?))
        });
        Holds(times.collect())
    }
}

/// Records the shard that has asked for an own key, and the key's weight there.
pub(crate) fn set_hold(state: &mut State, key: &[u8], hold: Anchor) {
    let (hash, time_ms) = (xxh3_64(key), state.time_ms());
    drop_hold(state, key);
    for _ in 0..REMOVED_COUNT {
        let holds = &mut state.loans.holds.0;
        if let Some(&(oldest_ms, oldest)) = holds.first()
            && (oldest_ms + KEPT_MS <= time_ms || holds.len() >= COUNT_MAX)
        {
            holds.pop_first();
            state.set_record(&tables::LOAN_HOLDS, &encode(&oldest), None);
        }
    }
    state.loans.holds.0.insert((time_ms, hash));
    let record = encode(&(hold, time_ms));
    state.set_record(&tables::LOAN_HOLDS, &encode(&hash), Some(&record));
}

pub(crate) fn drop_hold(state: &mut State, key: &[u8]) {
    let hash = xxh3_64(key);
    if let Some((_, time_ms)) = stored_hold(state.system(), hash) {
        state.loans.holds.0.remove(&(time_ms, hash));
        state.set_record(&tables::LOAN_HOLDS, &encode(&hash), None);
    }
}

pub(crate) fn hold(state: &State, key: &[u8]) -> Option<Anchor> {
    let counts = |time_ms: u64| state.time_ms() < time_ms + KEPT_MS;
    state.loans.holds.0.last().filter(|it| counts(it.0))?;
    let (hold, time_ms) = stored_hold(state.system(), xxh3_64(key))?;
    counts(time_ms).then_some(hold)
}

fn stored_hold(system: System<'_>, hash: u64) -> Option<(Anchor, u64)> {
    decode(tables::LOAN_HOLDS.entry(system, &encode(&hash))?)
}
