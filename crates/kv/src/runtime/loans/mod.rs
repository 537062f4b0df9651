//! The keys that this shard has lent or borrowed: see [`shards::loans`].
//!
//! A home keeps a record for each lent key, and the first shard one for each borrowed key. The borrowed keys
//! themselves are in its database 0, so commands need no code for them.
//!
//! | module | job |
//! |---|---|
//! | `bundle` | the encoding of the things that a pair exchanges |
//! | `outbox` | the pieces that wait for their confirmation, and recalls |
//! | `misses` | finds the keys of an operation that are elsewhere |
//! | `listed` | lets an operation use the keys that match a pattern |
//! | `draws` | repeats a script's random choices after a miss |
//! | `fences` | keeps a pipeline in order after a miss |
//! | `sizes` | the borrower's credit, and the bytes that `maxmemory` omits |
//! | `prefixes` | counts the uses of borrowed keys, for monitoring |

mod bundle;
mod draws;
mod fences;
mod listed;
mod misses;
mod outbox;
mod prefixes;
mod sizes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use shards::loans::{LARGE_KEY_COUNT, Pair};
use shards::{SLOT_COUNT, ShardId, SlotRange, SlotSet};

use super::state::{State, VERSION_OPERATION_BITS};
use crate::data::{Entry, EntryRef, Key, key_slot};
use crate::system::{System, tables};

use self::draws::Attempts;
use self::fences::Fences;
use self::listed::Listed;
use self::outbox::Outbox;
use self::prefixes::Prefixes;
use self::sizes::Sizes;

pub(crate) use self::bundle::{Arrival, Head, Item, Packer, Unpacker};
pub use self::draws::Draws;
pub(crate) use self::draws::{Attempt, DRAWS_LEVEL};
pub use self::listed::Listing;
pub use self::misses::Misses;
pub(crate) use self::outbox::{COUNT_GRACE_MS, LONG_GRACE_MS};
pub use self::prefixes::key_prefix;

/// The record of one lent or borrowed key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Loan {
    pub(crate) home: ShardId,
    /// Tells this loan from other loans of the key.
    pub(crate) number: u64,
    /// The version with which the key has left or reached this shard, or 0 if it was absent.
    pub(crate) version: u64,
    /// The numbers that WATCH gets at the home: for the key as it was lent, and for an absent key.
    pub(crate) watched: u64,
    pub(crate) absent: u64,
    /// The size with which the key was lent.
    pub(crate) bytes: u64,
    /// The number of keys of the operation that has asked for it.
    pub(crate) needed_count: u32,
}

impl Loan {
    fn is_of_large(&self) -> bool {
        u64::from(self.needed_count) > LARGE_KEY_COUNT
    }
}

/// A copy of the records of loans in the system database, and this node's knowledge of their use.
#[derive(Debug, Default)]
pub(crate) struct Loans {
    /// The loans of each slot that has any, each with the log time of its last use.
    slots: BTreeMap<u16, BTreeMap<Key, (Loan, Cell<u64>)>>,
    key_count: u64,
    sizes: Sizes,
    /// The loans for large operations.
    large_count: u64,
    pub(crate) has_begun: bool,
    pairs: BTreeMap<ShardId, Pair>,
    /// A copy of [`Pair::is_in_doubt`].
    is_in_doubt: bool,
    outboxes: BTreeMap<ShardId, Outbox>,
    fences: Fences,
    listed: Listed,
    pub(crate) attempts: Attempts,
    /// Rises with each change, also from one loaded state to a later one.
    stamp: u64,
    /// The stamp at which each slot's loans have changed last. It is empty while there is no pair.
    changed: Vec<u64>,
    /// True if a relay has sent the command that was checked last.
    pub(crate) is_relayed: Cell<bool>,
    /// True if the script that has ended last has missed a key.
    pub(crate) has_script_missed: Cell<bool>,
    pub(crate) counts: Counts,
}

/// The counters of this node. They are not replicated.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) begun: u64,
    pub(crate) return_entries: u64,
    pub(crate) prefixes: RefCell<Prefixes>,
}

impl Loans {
    /// Reads the records of a state at a log index and time.
    pub(super) fn of(system: System<'_>, (applied, time_ms): (u64, u64)) -> Loans {
        let mut loans = Loans {
            stamp: applied << VERSION_OPERATION_BITS,
            ..Loans::default()
        };
        if tables::SHARD.entry(system, b"own").is_none() {
            return loans;
        }
        for (name, entry) in tables::LOAN_PAIRS.entries(system) {
            let both = borsh::from_slice(name).ok().zip(decode(entry));
            both.into_iter().for_each(|(peer, it)| loans.keep(peer, it));
        }
        for (key, entry) in tables::LOANS.entries(system) {
            decode(entry)
                .into_iter()
                .for_each(|loan| loans.insert(key, loan, time_ms));
        }
        loans.has_begun = tables::LOANS_BEGUN.entry(system, &()).is_some();
        loans.outboxes = Outbox::all_of(system);
        loans.fences = Fences::of(system);
        loans
    }

    /// Returns true if a key of this slot may be lent or borrowed.
    #[inline]
    pub(crate) fn touches(&self, slot: u16) -> bool {
        self.is_in_use() && (self.is_in_doubt || self.slots.contains_key(&slot))
    }

    #[inline]
    pub(crate) fn is_in_use(&self) -> bool {
        self.key_count > 0 || self.is_in_doubt
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(crate) fn touches_any(&self, slots: &SlotSet) -> bool {
        let touches = |range: &SlotRange| self.slots.range(range.slots()).next().is_some();
        self.is_in_doubt || slots.ranges().iter().any(touches)
    }

    /// Returns true if a slot has had no loan since [`Loans::stamp`] was `stamp`.
    pub(crate) fn is_untouched_since(&self, slot: u16, stamp: u64) -> bool {
        let changed = self.changed.get(usize::from(slot));
        !self.touches(slot) && changed.is_none_or(|it| *it <= stamp)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Loan> {
        let slot = self.is_in_use().then(|| key_slot(key))?;
        Some(&self.slots.get(&slot)?.get(key)?.0)
    }

    /// Returns the loans of some slots in a fixed order, each with the log time of its last use.
    pub(crate) fn within<'a>(
        &'a self,
        slots: &'a [SlotRange],
    ) -> impl Iterator<Item = (&'a Key, &'a Loan, u64)> {
        let slots = slots.iter().flat_map(|it| self.slots.range(it.slots()));
        let loans = slots.flat_map(|(_, loans)| loans);
        loans.map(|(key, (loan, used_ms))| (key, loan, used_ms.get()))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&Key, &Loan, u64)> {
        self.within(&[SlotRange::ALL])
    }

    /// Returns the number of loans, and the size with which their keys were lent.
    pub(crate) fn size(&self) -> (u64, u64) {
        (self.key_count, self.sizes.total())
    }

    /// Counts the loans for large operations if this one is large, and otherwise all others.
    pub(crate) fn count_like(&self, needed_count: u64) -> u64 {
        match needed_count > LARGE_KEY_COUNT {
            true => self.large_count,
            false => self.key_count - self.large_count,
        }
    }

    pub(crate) fn stamp(&self) -> u64 {
        self.stamp
    }

    pub(crate) fn pairs(&self) -> &BTreeMap<ShardId, Pair> {
        &self.pairs
    }

    fn keep(&mut self, peer: ShardId, pair: Pair) {
        // Any slot may have changed before the state was loaded, or while it was in doubt.
        if self.changed.is_empty() || self.is_in_doubt != pair.is_in_doubt {
            self.changed = vec![self.stamp; SLOT_COUNT.into()];
        }
        self.is_in_doubt = pair.is_in_doubt;
        self.pairs.insert(peer, pair);
    }

    fn insert(&mut self, key: &[u8], loan: Loan, time_ms: u64) {
        self.key_count += 1;
        self.sizes.change(&loan, |sum, bytes| *sum += bytes);
        self.large_count += u64::from(loan.is_of_large());
        let loans = self.slots.entry(key_slot(key)).or_default();
        loans.insert(Key::new(key), (loan, Cell::new(time_ms)));
    }

    fn remove(&mut self, key: &[u8]) -> Option<Loan> {
        let slot = key_slot(key);
        let loans = self.slots.get_mut(&slot)?;
        let (loan, _) = loans.remove(key)?;
        if loans.is_empty() {
            self.slots.remove(&slot);
        }
        self.key_count -= 1;
        self.sizes.change(&loan, |sum, bytes| *sum -= bytes);
        self.large_count -= u64::from(loan.is_of_large());
        Some(loan)
    }
}

impl State {
    /// Returns true if a key of database 0 belongs into this shard's database now.
    pub(crate) fn holds(&self, key: &[u8]) -> bool {
        match self.loans.get(key) {
            Some(_) => self.shards.is_first(),
            None => self.shards.slots().contains(key_slot(key)),
        }
    }

    /// Records that all shards have the feature level of loans.
    pub(crate) fn begin_loans(&mut self) {
        self.loans.has_begun = true;
        self.set_record(&tables::LOANS_BEGUN, &(), Some(&[][..]));
        self.finish_upgrade();
    }

    /// Records a loan, or its end. Returns the key's earlier loan.
    pub(crate) fn set_loan(&mut self, key: &[u8], loan: Option<Loan>) -> Option<Loan> {
        self.database_mut(0).note_change(key);
        let earlier = self.loans.remove(key);
        if let Some(loan) = loan {
            self.loans.insert(key, loan, self.time_ms());
            self.loans.counts.begun += 1;
            if self.shards.is_first() {
                self.loans
                    .counts
                    .prefixes
                    .borrow_mut()
                    .add(key, self.time_ms());
            }
        }
        self.set_record(&tables::LOANS, key, loan.map(|it| encode(&it)).as_deref());
        let stamp = self.raise_stamp();
        if let Some(changed) = self.loans.changed.get_mut(usize::from(key_slot(key))) {
            *changed = stamp;
        }
        earlier
    }

    /// Changes the pair with another shard, and stores it.
    pub(crate) fn change_pair<R>(
        &mut self,
        peer: ShardId,
        change: impl FnOnce(&mut Pair, &shards::State) -> R,
    ) -> R {
        let known = self.loans.pairs.get(&peer);
        let mut pair = known.cloned().unwrap_or_default();
        let result = change(&mut pair, &self.shards);
        if known != Some(&pair) {
            self.set_record(&tables::LOAN_PAIRS, &encode(&peer), Some(&encode(&pair)));
            self.raise_stamp();
            self.loans.keep(peer, pair);
        }
        result
    }

    /// Forgets a shard that has left.
    pub(crate) fn drop_pair(&mut self, peer: ShardId) {
        self.drop_pieces(peer, u64::MAX);
        self.set_record(&tables::LOAN_ARRIVING, &encode(&peer), None);
        self.set_record(&tables::LOAN_PAIRS, &encode(&peer), None);
        self.loans.pairs.remove(&peer);
    }

    /// Returns the entries that the first shard keeps through a flush of a database, because they are not its own.
    pub(super) fn borrowed_entries(&self, database: u8) -> Vec<Entry> {
        let loans = self.loans.all().filter(|_| database == 0);
        let entries = loans.filter_map(|(key, ..)| self.database(0).raw(key));
        entries.map(EntryRef::to_entry).collect()
    }

    fn raise_stamp(&mut self) -> u64 {
        self.loans.stamp = (self.loans.stamp + 1).max(self.applied() << VERSION_OPERATION_BITS);
        self.loans.stamp
    }
}

fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(value).expect("a vector takes all bytes")
}

fn decode<T: BorshDeserialize>(record: EntryRef<'_>) -> Option<T> {
    borsh::from_slice(&tables::ANY.decode(record)?).ok()
}
