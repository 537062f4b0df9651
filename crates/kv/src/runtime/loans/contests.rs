//! The short-lived records about keys that operations take from each other. An uncontested key has none.
//!
//! A loan carries its key's weight, but a key passes its home on the way to the next anchor, and may stay there. So the
//! home records a *hold* when an anchor asks for a key that another shard has. It then sends lighter operations to that
//! anchor, so none takes the key back.
//!
//! A light key follows any heavy anchor, so weights cannot order those. An operation that keeps losing such a key claims
//! a [`Turn`]. The home then lends the key in the order of the claims, and each anchor keeps it for its turn.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use shards::ShardId;
use shards::loans::{Anchor, Turn};
use xxhash_rust::xxh3::xxh3_64;

use super::{decode, encode};
use crate::runtime::State;
use crate::system::tables::{self, Slot};
use crate::system::{System, Table};

/// The time for which a record counts. All operations that use its key steadily ask for it sooner.
const KEPT_MS: u64 = 5_000;

/// Above this number of records of a kind, a new one replaces the oldest.
const COUNT_MAX: usize = 4_096;

/// The number of old records that a new one removes. So they go faster than they come.
const REMOVED_COUNT: usize = 2;

/// The log time of each record of each kind, with the hash of its key.
#[derive(Debug, Default)]
pub(super) struct Contests([BTreeSet<(u64, u64)>; 2]);

/// A kind of record. It is stored with its log time, under the hash of its key.
trait Kind: BorshSerialize + BorshDeserialize {
    const TABLE: Table<Slot, [u8], [u8]>;
    /// Its place in [`Contests`].
    const INDEX: usize;
}

impl Kind for Anchor {
    const TABLE: Table<Slot, [u8], [u8]> = tables::LOAN_HOLDS;
    const INDEX: usize = 0;
}

/// The claims on a key.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
struct Turns {
    /// The oldest comes first. Invariant: each shard has one at most.
    queue: Vec<Turn>,
    /// The end of the first turn, once that has begun.
    until_ms: Option<u64>,
}

impl Kind for Turns {
    const TABLE: Table<Slot, [u8], [u8]> = tables::LOAN_TURNS;
    const INDEX: usize = 1;
}

impl Contests {
    pub(super) fn of(system: System<'_>) -> Contests {
        Contests([times::<Anchor>(system), times::<Turns>(system)])
    }
}

/// Records the shard that has asked for an own key, and the key's weight there.
pub(crate) fn set_hold(state: &mut State, key: &[u8], hold: Anchor) {
    store(state, key, &hold);
}

pub(crate) fn drop_hold(state: &mut State, key: &[u8]) {
    remove::<Anchor>(state, key);
}

pub(crate) fn hold(state: &State, key: &[u8]) -> Option<Anchor> {
    find(state, key)
}

/// Queues a claim, unless its shard has one.
pub(crate) fn claim_turn(state: &mut State, key: &[u8], turn: Turn) {
    let mut turns: Turns = find(state, key).unwrap_or_default();
    if turns.queue.iter().all(|it| it.shard != turn.shard) {
        turns.queue.push(turn);
        store(state, key, &turns);
    }
}

/// Returns true if a key that is here may leave for an anchor now. That ends the anchor's claim in this shard.
pub(crate) fn passes_turns(state: &mut State, key: &[u8], anchor: ShardId) -> bool {
    let (Some(mut turns), time_ms) = (find::<Turns>(state, key), state.time_ms()) else {
        return true;
    };
    if turns.until_ms.take_if(|it| *it <= time_ms).is_some() {
        turns.queue.remove(0);
    }
    let rival = turns.queue.first().filter(|it| it.shard != anchor).copied();
    match rival {
        Some(_) if turns.until_ms.is_some() => return false,
        Some(turn) => turns.until_ms = Some(time_ms + u64::from(turn.length_ms)),
        None => {
            turns.queue.retain(|it| it.shard != anchor);
            turns.until_ms = None;
        }
    }
    match turns.queue.is_empty() {
        true => remove::<Turns>(state, key),
        false => store(state, key, &turns),
    }
    rival.is_none()
}

fn times<T: Kind>(system: System<'_>) -> BTreeSet<(u64, u64)> {
    let table = T::TABLE;
    let times = table.entries(system).filter_map(|(name, record)| {
        let (_, time_ms): (T, u64) = decode(record)?;
        Some((time_ms, borsh::from_slice(name).ok()?))
    });
    times.collect()
}

fn store<T: Kind>(state: &mut State, key: &[u8], record: &T) {
    let (hash, time_ms) = (xxh3_64(key), state.time_ms());
    remove::<T>(state, key);
    for _ in 0..REMOVED_COUNT {
        let times = &mut state.loans.contests.0[T::INDEX];
        if let Some(&(oldest_ms, oldest)) = times.first()
            && (oldest_ms + KEPT_MS <= time_ms || times.len() >= COUNT_MAX)
        {
            times.pop_first();
            state.set_record(&T::TABLE, &encode(&oldest), None);
        }
    }
    state.loans.contests.0[T::INDEX].insert((time_ms, hash));
    let record = encode(&(record, time_ms));
    state.set_record(&T::TABLE, &encode(&hash), Some(&record));
}

fn remove<T: Kind>(state: &mut State, key: &[u8]) {
    let hash = xxh3_64(key);
    if let Some((_, time_ms)) = stored::<T>(state.system(), hash) {
        state.loans.contests.0[T::INDEX].remove(&(time_ms, hash));
        state.set_record(&T::TABLE, &encode(&hash), None);
    }
}

fn find<T: Kind>(state: &State, key: &[u8]) -> Option<T> {
    let counts = |time_ms: u64| state.time_ms() < time_ms + KEPT_MS;
    (state.loans.contests.0[T::INDEX].last()).filter(|it| counts(it.0))?;
    let (record, time_ms) = stored(state.system(), xxh3_64(key))?;
    counts(time_ms).then_some(record)
}

fn stored<T: Kind>(system: System<'_>, hash: u64) -> Option<(T, u64)> {
    decode(T::TABLE.entry(system, &encode(&hash))?)
}
