//! A home lends keys, and takes them back.

use shards::loans::{self, LEVEL, Lives, Pair};
use shards::{Route, ShardId, SlotRange, SlotSet, Step};

use crate::data::{Entry, Key, entry_bytes, key_slot};
use crate::runtime::Effects;
use crate::runtime::loans::{Arrival, Head, Item, LONG_GRACE_MS, Loan, Misses};
use crate::store::Store;

/// A home lends no more keys than this, beside those of one operation. Large operations have as many again, so that
/// the others do not wait for them.
const LENT_KEYS_MAX: u64 = 32_768;

/// A shard adds nothing to an outbox of this size.
pub(super) const UNCONFIRMED_BYTES_MAX: usize = 32 << 20;

/// The size of the largest key that is lent. Its journey takes about as long as a request may wait.
const KEY_BYTES_MAX: u64 = 256 << 20;

const FLUSH_WAITS: &str = "TRYAGAIN some keys of this shard are lent to the first shard, nothing was deleted; \
    they return now, so repeat the command";

impl Store {
    /// Lends the keys that this shard serves. Returns the error if any other is not lent afterwards.
    pub(super) fn lend(
        &mut self,
        keys: Vec<Vec<u8>>,
        needed_count: u64,
        effects: &mut dyn Effects,
    ) -> Option<String> {
        let (mut misses, mut own) = (Misses::default(), Vec::new());
        for key in &keys {
            match self.shards().route(key_slot(key)) {
                Route::Here if self.shards().is_first() || self.state.loans.get(key).is_some() => {}
                Route::Here => own.push(Key::new(key)),
                Route::Arriving(owner) | Route::Elsewhere(owner) => misses.add(key, Some(owner)),
                Route::Nowhere => return Some(self.down_error()),
            }
        }
        if let Some(error) = own.iter().find_map(|key| self.refuse_loan(key)) {
            return Some(error);
        }
        // An expired recall must not come into force again with the next loan.
        if !own.is_empty() && self.state.recalled_slots().is_none() {
            (self.state).change_pair(ShardId::FIRST, |pair, _| {
                pair.recall.slots = SlotSet::default()
            });
        }
        own.sort_unstable();
        own.dedup();
        if !own.is_empty() {
            let database = self.state.database(0);
            let sizes = own
                .iter()
                .map(|it| self.state.loan_bytes(it, database.raw(it)));
            let verdict = self.state.check_credit(ShardId::FIRST, sizes.sum());
            match verdict {
                Ok(true) if self.may_lend(&own, needed_count) => {}
                Ok(_) => return Some(misses.encode()),
                Err(error) => return Some(error),
            }
        }
        self.drop_waits_for(&own, effects);
        let needed_count = u32::try_from(needed_count).unwrap_or(u32::MAX);
        (own.iter()).for_each(|key| self.lend_key(key, needed_count, effects));
        (!misses.is_empty()).then(|| misses.encode())
    }

    fn refuse_loan(&self, key: &[u8]) -> Option<String> {
        let is_merged = (self.state.merged_feed(key)).is_some_and(|it| it.place.database == 0);
        let reason = match self.state.database(0).raw(key).map_or(0, entry_bytes) {
            _ if is_merged || self.state.feeds().is_stream(0, key) => "the stream of a change feed",
            bytes if bytes > KEY_BYTES_MAX => "a key of over 256 MiB",
            _ => return None,
        };
        Some(format!(
            "CROSSSLOT {reason} cannot be used together with the keys of another shard, nothing was read or \
             written; use it alone, or give the keys the same hash tag"
        ))
    }

    fn may_lend(&mut self, keys: &[Key], needed_count: u64) -> bool {
        let is_recalled = |slots: &SlotSet| keys.iter().any(|key| slots.contains(key_slot(key)));
        self.state.seek_agreement()
            && !self.state.recalled_slots().is_some_and(is_recalled)
            && self.state.loans.count_like(needed_count)
                < LENT_KEYS_MAX.saturating_add(needed_count)
            && self.state.loans.unconfirmed_bytes(ShardId::FIRST) < UNCONFIRMED_BYTES_MAX
    }

    fn lend_key(&mut self, key: &[u8], needed_count: u32, effects: &mut dyn Effects) {
        let (shards, entry) = (self.shards(), self.state.database(0).raw(key));
        let pair = self.state.loans.pairs().get(&ShardId::FIRST);
        let loan = Loan {
            home: shards.number().unwrap_or(ShardId::FIRST),
            number: pair.unwrap_or(&Pair::default()).next_number(shards),
            version: entry.map_or(0, |it| it.version),
            watched: self.watched_version(0, key),
            absent: self.absent_version(),
            bytes: self.state.loan_bytes(key, entry),
            needed_count,
        };
        self.state.note_write(0, key, false);
        self.state.set_loan(key, Some(loan));
        let entry = self.take_away(key, effects);
        self.packer(ShardId::FIRST)
            .push_key(Head::of(key, &loan, false), entry);
    }

    /// Applies an item of the first shard.
    pub(super) fn take_at_home(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Key(head, entry) => self.take_back(&head, entry),
            Arrival::Other(Item::Done(lives))
                if Lives::of(self.shards(), ShardId::FIRST) == Some(lives) =>
            {
                self.drop_marks(Some(lives));
            }
            Arrival::Other(_) | Arrival::Unfinished => {}
        }
    }

    fn take_back(&mut self, head: &Head, entry: Option<Entry>) {
        let (key, slot, time_ms) = (&head.key[..], key_slot(&head.key), self.time_ms());
        let loan = self.state.loans.get(key).copied();
        let loan = loan.filter(|it| it.number == head.number);
        let is_in_doubt = self.state.loans.is_in_doubt();
        if !loans::takes_return(self.shards(), slot, is_in_doubt, loan.is_some()) {
            // A restored first shard has returned a key whose loan had ended.
            return;
        }
        let kept = loan.filter(|it| head.is_unchanged && it.version != 0);
        let version = kept.map_or(self.state.current_version(), |it| it.version);
        let entry = entry.map(|entry| Entry { version, ..entry });
        match entry {
            Some(_) => self.state.note_return(key),
            None => self.state.forget_use(0, key),
        }
        self.state.database_mut(0).restore(key, entry);
        self.state.record_loan(key);
        if (self.state.recalled_slots()).is_some_and(|slots| slots.contains(slot)) {
            (self.state).change_pair(ShardId::FIRST, |pair, _| pair.recall.since_ms = time_ms);
        }
        self.state.set_loan(key, None);
    }

    /// Ends the loans that the first shard does not have. With `lives`, it has said so.
    pub(super) fn drop_marks(&mut self, lives: Option<Lives>) {
        let keys = Vec::from_iter(self.state.loans.all().map(|(key, ..)| key.clone()));
        for key in &keys {
            self.state.set_loan(key, None);
        }
        // A restore brings the values of lent keys with it.
        let lost = keys
            .iter()
            .filter(|it| self.state.database(0).raw(it).is_none());
        if let count @ 1.. = lost.count() {
            tracing::warn!("up to {count} lent keys were lost with the first shard");
        }
        self.state.change_pair(ShardId::FIRST, |pair, _| {
            (pair.agreed, pair.is_in_doubt) = (lives.unwrap_or(pair.agreed), false);
        });
    }

    /// Returns true if a step must wait because it gives lent keys away. It recalls them.
    pub(in crate::store::shards) fn holds_departure(&mut self, step: &Step) -> bool {
        let outgoing = self.shards().outgoing();
        let outgoing = outgoing.filter(|it| *step == Step::Depart { id: it.id });
        let slots = outgoing.map(|it| SlotSet::from(it.range));
        let slots = slots.filter(|it| self.has_lent(it));
        slots.is_some_and(|slots| {
            self.state.recall(&slots, LONG_GRACE_MS);
            true
        })
    }

    /// Returns true if a step must wait because it brings a range to a home in doubt. Its source repeats it.
    pub(in crate::store::shards) fn holds_arrival(&self, step: &Step) -> bool {
        matches!(step, Step::Piece(_)) && self.state.loans.is_in_doubt()
    }

    /// Returns the reply to a flush of database 0 that must wait for lent keys. It recalls them.
    pub(in crate::store) fn hold_flush(&mut self, is_relayed: bool) -> Option<String> {
        let slots = SlotSet::from(SlotRange::ALL);
        if self.feature_level() < LEVEL || !self.has_lent(&slots) {
            self.state.end_recall();
            return None;
        }
        self.state.recall(&slots, LONG_GRACE_MS);
        Some(match is_relayed {
            true => Misses::default().encode(),
            false => FLUSH_WAITS.to_owned(),
        })
    }
}

impl Head {
    pub(super) fn of(key: &[u8], loan: &Loan, is_unchanged: bool) -> Head {
        Head {
            key: key.to_vec(),
            number: loan.number,
            watched: loan.watched,
            absent: loan.absent,
            needed_count: loan.needed_count,
            is_unchanged,
        }
    }
}
