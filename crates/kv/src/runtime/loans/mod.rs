//! The keys that this shard has lent or borrowed: see [`shards::loans`].
//!
//! A home keeps a record for each lent key, and a borrower one for each borrowed key. The borrowed keys
//! themselves are in its database 0, so commands need no code for them.
//!
//! | module | job |
//! |---|---|
//! | `record` | one loan, and the index of loans |
//! | `copies` | a home's copy of a lent key, and the stub of a value that stays there |
//! | `contests` | the weight and the turns of a key for which operations compete |
//! | `agreement` | the lives for which two shards agree on their loans |
//! | `reopening` | the records by which a restored home finds the newest value of a key |
//! | `returned` | reads the returns in a log, for tools |
//! | `bundle` | the encoding of the things that a pair exchanges |
//! | `outbox` | the pieces that wait for their confirmation, and recalls |
//! | `misses` | finds the keys of an operation that are elsewhere |
//! | `listed` | lets an operation use the keys that match a pattern |
//! | `draws` | repeats a script's random choices after a miss |
//! | `fences` | keeps a pipeline in order after a miss |
//! | `sizes` | the borrower's credit, and the bytes that `maxmemory` omits |
//! | `growth` | limits what the writes of pipelines add to a borrower |
//! | `prefixes` | counts the uses of borrowed keys, for monitoring |

mod agreement;
mod bundle;
mod contests;
mod copies;
mod draws;
mod fences;
mod growth;
mod listed;
mod misses;
mod outbox;
mod prefixes;
mod record;
mod reopening;
mod returned;
mod sizes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use shards::loans::{Anchor, Credit, Pair};
use shards::{SLOT_COUNT, ShardId, SlotSet};

use super::state::{State, VERSION_OPERATION_BITS};
use crate::data::{Entry, EntryRef, key_slot};
use crate::system::{System, tables};

use self::contests::Contests;
use self::draws::Attempts;
use self::fences::Fences;
use self::listed::Listed;
use self::outbox::Outbox;
use self::prefixes::Prefixes;
use self::record::LoanMap;
use self::sizes::Sizes;

pub(crate) use self::agreement::{Role, agree, is_agreed, is_reconciling, seek_agreement};
pub(crate) use self::bundle::{Arrival, Head, Item, Packer, Passage, Unpacker};
pub(crate) use self::contests::{claim_turn, drop_hold, hold, passes_turns, set_hold};
pub(super) use self::copies::readable_copy;
pub(crate) use self::copies::{STUB_VERSION, drop_copy, has_stub, keep_copy};
pub(crate) use self::draws::Attempt;
pub use self::draws::Draws;
pub(crate) use self::fences::{begin_chain, fence};
pub(super) use self::growth::check_growth;
pub(crate) use self::growth::{
    growth_cap_error, has_growth_cap, outgrows_borrower, set_growth_cap,
};
pub use self::listed::Listing;
pub(crate) use self::listed::check_counts;
pub(super) use self::listed::is_listing;
pub use self::misses::Misses;
pub(super) use self::misses::check_call;
pub(crate) use self::misses::{find_misses, find_misses_of, miss_error};
pub(crate) use self::outbox::{
    COUNT_GRACE_MS, LONG_GRACE_MS, drop_aside, drop_pieces, end_recall, join_piece, piece, recall,
    recall_for_count, set_aside, shorten_recall, store_pieces, tell,
};
pub use self::prefixes::key_prefix;
pub(crate) use self::record::{Loan, STUB_BYTES, Terms};
pub(crate) use self::reopening::{
    begin_doubt, end_doubt, note_closing, remembers_loan, take_closing_time,
};
pub use self::returned::{ReturnReader, ReturnedKey};
pub(super) use self::sizes::exempt_bytes;
pub(crate) use self::sizes::{CREDIT_BYTES_MIN, OPTIONAL_BYTES_MAX, loan_bytes, set_credit};

/// A copy of the records of loans in the system database, and this node's knowledge of their use.
#[derive(Debug, Default)]
pub struct Loans {
    pub(crate) lent: LoanMap,
    pub(crate) borrowed: LoanMap,
    key_count: u64,
    sizes: Sizes,
    /// True after [`Directive::Begin`](shards::loans::Directive::Begin).
    pub(crate) may_any_borrow: bool,
    pub(crate) has_begun: bool,
    pairs: BTreeMap<ShardId, Pair>,
    credits: BTreeMap<ShardId, Credit>,
    /// True if [`Pair::is_in_doubt`] holds for any pair.
    is_in_doubt: bool,
    outboxes: BTreeMap<ShardId, Outbox>,
    fences: Fences,
    contests: Contests,
    /// The size of the data above which the last relayed batch may not take the keys of pipelines. Not part of the state.
    growth_cap_bytes: Option<u64>,
    /// No borrowed key that a heavy one has drawn is [held](Terms::held_until_ms) beyond this log time.
    pub(crate) weighted_until_ms: u64,
    listed: Listed,
    pub(crate) attempts: Attempts,
    /// Rises with each change, also from one loaded state to a later one.
    stamp: u64,
    /// The stamp at which each slot's loans have changed last. It is empty while there is no pair.
    changed: Vec<u64>,
    /// True if a relay has sent the command that was checked last.
    pub(crate) is_relayed: Cell<bool>,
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
        let own = super::shard::load(system).number();
        for (name, entry) in tables::LOAN_PAIRS.entries(system) {
            let both = borsh::from_slice(name).ok().zip(decode(entry));
            both.into_iter()
                .for_each(|(peer, it)| loans.keep(peer, Some(it)));
        }
        for (key, entry) in tables::LOANS.entries(system) {
            if let Some(loan) = tables::LOANS.decode(entry).and_then(|it| Loan::decode(&it)) {
                loans.insert(own, key, loan, time_ms);
            }
        }
        for (_, entry) in tables::LOAN_CREDITS.entries(system) {
            let credit = tables::LOAN_CREDITS
                .decode(entry)
                .and_then(|it| Credit::decode(&it));
            loans.credits.extend(credit.map(|it| (it.borrower, it)));
        }
        loans.has_begun = tables::LOANS_BEGUN.entry(system, &()).is_some();
        loans.may_any_borrow = tables::LOANS_ANYWHERE.entry(system, &()).is_some();
        loans.outboxes = Outbox::all_of(system);
        loans.fences = Fences::of(system);
        loans.contests = Contests::of(system);
        loans
    }

    /// Returns true if a key of this slot may be lent or borrowed.
    #[inline]
    pub fn touches(&self, slot: u16) -> bool {
        self.is_in_use()
            && (self.is_in_doubt || self.lent.touches(slot) || self.borrowed.touches(slot))
    }

    /// Returns true if any key may be lent or borrowed.
    #[inline]
    pub fn is_in_use(&self) -> bool {
        self.key_count > 0 || self.is_in_doubt
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    /// Returns true if this shard may have lent a key of these slots.
    pub fn lends_any(&self, slots: &SlotSet) -> bool {
        self.is_in_doubt || self.lent.touches_any(slots)
    }

    pub fn is_borrowed(&self, key: &[u8]) -> bool {
        self.borrowed.get(key).is_some()
    }

    /// Counts a borrowed key as used at a log time, so that this node does not send it home as idle.
    pub fn renew(&self, key: &[u8], time_ms: u64) {
        self.borrowed.renew(key, time_ms);
    }

    /// Returns the first of some slots that has lacked a key since the loans' stamp was `stamp`.
    pub fn first_lent_slot(&self, slots: &SlotSet, stamp: u64) -> Option<u16> {
        if self.pairs().is_empty() {
            return None;
        }
        (slots.slots()).find(|slot| !self.is_untouched_since(*slot, stamp))
    }

    /// Returns the [prefixes](crate::routing::key_prefix) whose keys this shard has borrowed and used most in
    /// the last seconds, each with its share in percent.
    pub fn busiest_prefixes(&self, wall_ms: u64) -> Vec<(Vec<u8>, u64)> {
        let prefixes = self.counts.prefixes.borrow().clone();
        prefixes.into_busiest(wall_ms)
    }

    /// Returns true if a slot has had no loan since [`Loans::stamp`] was `stamp`.
    fn is_untouched_since(&self, slot: u16, stamp: u64) -> bool {
        let changed = self.changed.get(usize::from(slot));
        !self.touches(slot) && changed.is_none_or(|it| *it <= stamp)
    }

    /// Returns the number of lent and borrowed keys.
    pub(crate) fn key_count(&self) -> u64 {
        self.key_count
    }

    /// Returns a number that rises with each change of the loans.
    #[inline]
    pub fn stamp(&self) -> u64 {
        self.stamp
    }

    pub(crate) fn pairs(&self) -> &BTreeMap<ShardId, Pair> {
        &self.pairs
    }

    /// Returns true if a key of database 0, or its stub, belongs into this shard's database now.
    pub(crate) fn has_place_for(&self, shards: &shards::State, key: &[u8]) -> bool {
        self.borrowed.get(key).is_some()
            || (self.lent.get(key).is_none() && shards.slots().contains(key_slot(key)))
    }

    fn raise_stamp(&mut self, applied: u64) -> u64 {
        self.stamp = (self.stamp + 1).max(applied << VERSION_OPERATION_BITS);
        self.stamp
    }

    fn keep(&mut self, peer: ShardId, pair: Option<Pair>) {
        match pair {
            Some(pair) => _ = self.pairs.insert(peer, pair),
            None => _ = self.pairs.remove(&peer),
        }
        let is_in_doubt = self.pairs.values().any(|it| it.is_in_doubt);
        // Any slot may have changed before the state was loaded, or while it was in doubt.
        if self.changed.is_empty() || self.is_in_doubt != is_in_doubt {
            self.changed = vec![self.stamp; SLOT_COUNT.into()];
        }
        self.is_in_doubt = is_in_doubt;
    }

    fn insert(&mut self, own: Option<ShardId>, key: &[u8], loan: Loan, time_ms: u64) {
        let (role, map) = match Some(loan.home) == own {
            true => (Role::Home, &mut self.lent),
            false => (Role::Borrower, &mut self.borrowed),
        };
        map.insert(key, loan, time_ms);
        if let (Role::Borrower, Some(terms)) = (role, loan.terms)
            && terms.anchor.weight > Anchor::IN_USE
        {
            self.weighted_until_ms = self.weighted_until_ms.max(terms.held_until_ms);
        }
        self.key_count += 1;
        (self.sizes).change(role, (key, &loan), |sum, it| *sum += it);
    }

    fn remove(&mut self, key: &[u8]) -> Option<Loan> {
        let lent = self.lent.remove(key).map(|it| (Role::Home, it));
        let (role, loan) = lent.or_else(|| Some((Role::Borrower, self.borrowed.remove(key)?)))?;
        self.key_count -= 1;
        (self.sizes).change(role, (key, &loan), |sum, it| *sum -= it);
        Some(loan)
    }
}

/// Returns true if popped elements may return to a key of database 0 here.
pub(crate) fn takes_elements(state: &State, key: &[u8]) -> bool {
    holds(state, key) && !state.loans.must_stay_unchanged(state.feature_level(), key)
}

/// Returns true if a key of database 0 belongs into this shard's database now, with its value.
pub(super) fn holds(state: &State, key: &[u8]) -> bool {
    state.loans.has_place_for(state.shards(), key) && !has_stub(state, key)
}

/// Records that all shards have the feature level of loans.
pub(crate) fn begin(state: &mut State) {
    state.loans.has_begun = true;
    state.set_record(&tables::LOANS_BEGUN, &(), Some(&[][..]));
    state.finish_upgrade();
}

/// Records that all shards have the feature level at which any of them borrows.
pub(crate) fn let_any_borrow(state: &mut State) {
    state.loans.may_any_borrow = true;
    state.set_record(&tables::LOANS_ANYWHERE, &(), Some(&[][..]));
}

/// Records a loan, its new terms, or its end. Returns the key's earlier loan.
pub(crate) fn set_loan(state: &mut State, key: &[u8], loan: Option<Loan>) -> Option<Loan> {
    state.database_mut(0).note_change(key);
    let (earlier, own, time_ms) = (
        state.loans.remove(key),
        state.shards.number(),
        state.time_ms(),
    );
    if let Some(loan) = loan {
        state.loans.insert(own, key, loan, time_ms);
        state.loans.counts.begun += u64::from(earlier.is_none());
        if Some(loan.home) != own {
            state.loans.counts.prefixes.get_mut().add(key, time_ms);
        }
    }
    state.set_record(&tables::LOANS, key, loan.map(|it| it.encode()).as_deref());
    let stamp = state.loans.raise_stamp(state.applied());
    if let Some(changed) = state.loans.changed.get_mut(usize::from(key_slot(key))) {
        *changed = stamp;
    }
    earlier
}

/// Changes the pair with another shard, and stores it.
pub(crate) fn change_pair<R>(
    state: &mut State,
    peer: ShardId,
    change: impl FnOnce(&mut Pair, &shards::State) -> R,
) -> R {
    let known = state.loans.pairs.get(&peer);
    let mut pair = known.cloned().unwrap_or_default();
    let result = change(&mut pair, &state.shards);
    if known != Some(&pair) {
        state.set_record(&tables::LOAN_PAIRS, &encode(&peer), Some(&encode(&pair)));
        state.loans.raise_stamp(state.applied());
        state.loans.keep(peer, Some(pair));
    }
    result
}

/// Forgets a shard that has left.
pub(crate) fn drop_pair(state: &mut State, peer: ShardId) {
    drop_aside(state, peer, state.loans.kept(peer).aside);
    drop_pieces(state, peer, u64::MAX);
    end_doubt(state, peer);
    state.set_record(&tables::LOAN_ARRIVING, &encode(&peer), None);
    state.set_record(&tables::LOAN_PAIRS, &encode(&peer), None);
    state.set_record(&tables::LOAN_LIVES, &encode(&peer), None);
    state.set_record(&tables::LOAN_CREDITS, &encode(&peer), None);
    state.loans.credits.remove(&peer);
    state.loans.keep(peer, None);
}

/// Returns the entries that a borrower keeps through a flush of a database, because they are not its own.
pub(super) fn borrowed_entries(state: &State, database: u8) -> Vec<Entry> {
    let loans = state.loans.borrowed.all().filter(|_| database == 0);
    let entries = loans.filter_map(|(key, ..)| state.database(0).raw(key));
    entries.map(EntryRef::to_entry).collect()
}

fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(value).expect("a vector takes all bytes")
}

fn decode<T: BorshDeserialize>(record: EntryRef<'_>) -> Option<T> {
    borsh::from_slice(&tables::ANY.decode(record)?).ok()
}
