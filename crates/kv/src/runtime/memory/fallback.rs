//! Chooses a victim when the [queue](super::queue) is empty.
//!
//! Every replica draws the same samples, and judges them by replicated facts alone: the
//! [heat](super::heat) of a key, and then the order of writes. So a burst displaces its own older keys,
//! and not those that clients use. The numbers in this file are part of the log's meaning.
//!
//! The first samples follow a *hand*, which circles through the keyspace. Random positions would not
//! do: in a shard, most of them lie in foreign slots and lead to the same few keys. A longer search
//! also tries random positions, because the hand may be within a hash tag whose keys are all hot.

use super::heat::Heat;
use super::random_entry;
use super::usage::KeyHash;
use crate::data::{Database, EntryRef, Key, Keyspace, Position, Random};
use crate::runtime::State;
use crate::system::{Order, Policy};
use crate::work::meter;

/// The samples of one *run*.
const RUN_KEYS: usize = 16;

/// The most runs for one victim.
const RUNS_MAX: usize = 16;

/// If fewer than one key in this many has a time to live, samples come from the index of expiries.
const RARE_RATIO: usize = 4;

/// The place of a sample in the order of eviction. The lowest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The last command has written the key. A client expects to find it.
    is_just_written: bool,
    heat: Heat,
    version: u64,
}

impl Rank {
    /// Returns the runs after which this rank is good enough. A hotter key gets a longer search.
    /// A mild key does not: LFU would then evict each new key before a client can read it again.
    fn runs_needed(self, order: Order) -> usize {
        match (self.is_just_written, self.heat) {
            (false, Heat::Cold | Heat::Mild) => 1,
            (false, Heat::Warm) if order == Order::Recency => 2,
            _ => RUNS_MAX,
        }
    }
}

impl State {
    /// Returns the coldest of some samples, or `None` if the policy may evict none of them.
    pub(super) fn coldest_sample(
        &mut self,
        policy: Policy,
        random: &mut Random,
    ) -> Option<(u8, Key)> {
        let mut hand = Position(self.memory.logged.hand().unwrap_or(0));
        let (seed, mut coldest) = (self.usage_seed(), None::<(Rank, u8, EntryRef<'_>)>);
        for run in 0..RUNS_MAX {
            let number = self.random_database(random)?;
            let mut consider = |entry| {
                let rank = self.rank_sample(policy, seed, number, entry);
                if let Some(rank) = rank.filter(|it| coldest.is_none_or(|(best, ..)| *it < best)) {
                    coldest = Some((rank, number, entry));
                }
            };
            let (database, candidates) = (self.database(number), self.candidate_count(number));
            let (keys, key_count) = (database.keys(), database.keys().key_count());
            let length = RUN_KEYS * (key_count / candidates).min(RARE_RATIO);
            if policy.is_volatile && candidates * RARE_RATIO < key_count {
                expiring_run(database, random).for_each(consider);
            } else if run % 2 == 0 {
                for (position, entry) in circle(keys, hand).take(length) {
                    consider(entry);
                    hand = Position(position.0.wrapping_add(1));
                }
            } else {
                let first = keys.position(random_entry(keys, random)?.key);
                (circle(keys, first).take(length)).for_each(|(_, entry)| consider(entry));
            }
            if coldest.is_some_and(|(rank, ..)| run + 1 >= rank.runs_needed(policy.order)) {
                break;
            }
        }
        let victim = coldest.map(|(_, number, entry)| (number, Key::new(entry.key)));
        self.store_hand(Some(hand.0));
        victim
    }

    /// Removes the hand if the policy has no use for it.
    pub(crate) fn drop_unused_hand(&mut self) {
        if self.memory.logged.hand().is_some() && !self.lists_victims() {
            meter::free(|| self.store_hand(None));
        }
    }

    /// Returns `None` for a key that the policy may not evict.
    fn rank_sample(
        &self,
        policy: Policy,
        seed: u64,
        number: u8,
        entry: EntryRef<'_>,
    ) -> Option<Rank> {
        // Under LRU, a key that is newer than the list goes after all keys that are no longer in use.
        let is_recent = policy.order == Order::Recency && self.memory.queue.predates(entry);
        let least = if is_recent { Heat::Warm } else { Heat::Cold };
        self.may_evict(policy, number, entry).then(|| Rank {
            is_just_written: entry.version == self.current_version(),
            heat: least.max(self.memory.heat.heat(KeyHash::of(seed, number, entry.key))),
            version: entry.version,
        })
    }
}

/// Returns the keys from a position to the end, and then all from the start.
fn circle(keys: &Keyspace, from: Position) -> impl Iterator<Item = (Position, EntryRef<'_>)> {
    let starts = [from, Position::FIRST].into_iter();
    starts.flat_map(|start| keys.entries_from(start))
}

/// Returns random keys with a time to live. Neighbours would not do here, because keys that expire
/// together are often used alike.
fn expiring_run<'a>(
    database: &'a Database,
    random: &mut Random,
) -> impl Iterator<Item = EntryRef<'a>> {
    let volatile = database.volatile();
    let indexes = [(); RUN_KEYS].map(|()| random.below(volatile.len()));
    let names = indexes.into_iter().filter_map(|index| volatile.at(index));
    names.filter_map(|(_, key)| database.keys().lookup(key))
}
