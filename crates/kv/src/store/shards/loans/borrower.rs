//! The first shard takes lent keys, and sends them home.
//!
//! Only the leader's choice of idle keys depends on their use. So a use writes nothing.

use shards::loans::Pair;
use shards::{ShardId, SlotRange};

use crate::data::{Entry, Key, entry_bytes};
use crate::runtime::Effects;
use crate::runtime::loans::{Arrival, Head, Item, Loan};
use crate::store::Store;

/// A key goes home after this time without a use. Each [`BYTES_PER_LEASE`] of its size add as much again.
const LEASE_MS: u64 = 1_000;
const BYTES_PER_LEASE: u64 = 100 << 10;
const LEASE_MS_MAX: u64 = 600_000;

/// Above these sizes, the first shard is *crowded*. Leases then shrink by a factor, and to a maximum.
const CROWDED_KEY_COUNT: u64 = 16_384;
const CROWDED_BYTES: u64 = 64 << 20;
const CROWDED_FACTOR: u64 = 16;
const CROWDED_LEASE_MS_MAX: u64 = 2_000;

/// A lease is a millisecond longer for each so many keys of its operation, also in a crowded shard. Otherwise the
/// first keys of a large operation would leave before its last ones arrive.
const KEYS_PER_MS: u64 = 20;

/// A key that was lent with this size is *drained* once it has shrunk by this factor. It goes home even while it is in
/// use, because the credit and the balancer count its old size.
const DRAINED_BYTES_MIN: u64 = 1 << 20;
const DRAINED_FACTOR: u64 = 64;

/// The most keys that one entry sends home, and the size after which it takes no more.
const RETURNED_KEYS_MAX: usize = 4_096;
const RETURNED_BYTES_MAX: u64 = 4 << 20;

impl Store {
    /// Applies an item of a home.
    pub(super) fn take_as_borrower(
        &mut self,
        home: ShardId,
        arrival: Arrival,
        effects: &mut dyn Effects,
    ) {
        match arrival {
            Arrival::Key(head, entry) => self.borrow(home, head, entry),
            Arrival::Other(Item::Recall(slots)) => {
                self.send_all_home(home, slots.ranges(), effects)
            }
            Arrival::Other(Item::Parcel(record)) => self.return_parcel(&record, effects),
            Arrival::Other(Item::Ask(lives)) => {
                self.send_all_home(home, &[SlotRange::ALL], effects);
                self.packer(home).push(Item::Done(lives));
                self.state.change_pair(home, |pair, _| pair.agreed = lives);
            }
            Arrival::Other(_) | Arrival::Unfinished => {}
        }
    }

    fn borrow(&mut self, home: ShardId, mut head: Head, entry: Option<Entry>) {
        let is_agreed = |pair: &Pair| pair.is_agreed(self.shards(), home);
        if !self.state.loans.pairs().get(&home).is_some_and(is_agreed) {
            head.is_unchanged = true;
            return self.packer(home).push_key(head, entry);
        }
        let (key, version) = (&head.key[..], self.state.current_version());
        let loan = Loan {
            home,
            number: head.number,
            version: entry.as_ref().map_or(0, |_| version),
            watched: head.watched,
            absent: head.absent,
            bytes: self.state.loan_bytes(key, entry.as_ref().map(Entry::view)),
            needed_count: head.needed_count,
        };
        let entry = entry.map(|entry| Entry { version, ..entry });
        self.state.database_mut(0).restore(key, entry);
        self.state.note_write(0, key, loan.version != 0);
        self.state.record_loan(key);
        self.state.set_loan(key, Some(loan));
    }

    /// Returns the keys that a home has lent from some slots.
    pub(super) fn send_all_home(
        &mut self,
        home: ShardId,
        slots: &[SlotRange],
        effects: &mut dyn Effects,
    ) {
        let loans = self.state.loans.within(slots);
        let keys = loans.filter(|(_, loan, _)| loan.home == home);
        self.send_home(keys.map(|(key, ..)| key.clone()).collect(), effects);
    }

    pub(super) fn send_home(&mut self, mut keys: Vec<Key>, effects: &mut dyn Effects) {
        keys.retain(|key| self.state.loans.get(key).is_some());
        self.drop_waits_for(&keys, effects);
        for key in &keys {
            if let Some(loan) = self.state.set_loan(key, None) {
                let head = Head::of(key, &loan, self.version(0, key) == loan.version);
                let entry = self.take_away(key, effects);
                self.state.forget_use(0, key);
                self.packer(loan.home).push_key(head, entry);
            }
        }
    }

    pub(super) fn is_crowded(&self) -> bool {
        let (key_count, bytes) = self.state.loans.size();
        key_count > CROWDED_KEY_COUNT || bytes > CROWDED_BYTES
    }

    /// See [`shards::loans::Stored::idle_keys`]. A wait keeps its keys.
    pub(super) fn find_idle_keys(
        &self,
        homes: &[ShardId],
        time_ms: u64,
        name_bytes_max: usize,
    ) -> Vec<Vec<u8>> {
        let is_crowded = self.is_crowded();
        let (mut keys, mut name_bytes, mut bytes) = (Vec::new(), 0, 0);
        let loans = self.state.loans.all();
        for (key, loan, used_ms) in loans.filter(|it| homes.contains(&it.1.home)) {
            let gathering_ms = u64::from(loan.needed_count) / KEYS_PER_MS;
            let idle_ms = match buggify::point(buggify::Point::LoanEndsEarly) {
                true => LEASE_MS_MAX,
                false => time_ms.saturating_sub(used_ms + gathering_ms),
            };
            let key_bytes = || self.state.database(0).raw(key).map_or(0, entry_bytes);
            let is_idle = idle_ms >= lease_ms(0, is_crowded)
                && !self.is_awaited(key)
                && idle_ms >= lease_ms(key_bytes(), is_crowded);
            let is_drained =
                loan.bytes >= DRAINED_BYTES_MIN && key_bytes() < loan.bytes / DRAINED_FACTOR;
            if !(is_idle || is_drained) {
                continue;
            }
            (name_bytes, bytes) = (name_bytes + key.len() + 4, bytes + key_bytes());
            if name_bytes > name_bytes_max && !keys.is_empty() {
                break;
            }
            keys.push(key.to_vec());
            if keys.len() == RETURNED_KEYS_MAX || bytes > RETURNED_BYTES_MAX {
                break;
            }
        }
        keys
    }
}

fn lease_ms(bytes: u64, is_crowded: bool) -> u64 {
    let lease_ms = LEASE_MS + bytes.saturating_mul(LEASE_MS) / BYTES_PER_LEASE;
    match is_crowded {
        true => (lease_ms / CROWDED_FACTOR).min(CROWDED_LEASE_MS_MAX),
        false => lease_ms.min(LEASE_MS_MAX),
    }
}
