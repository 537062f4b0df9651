//! The keys of a part whose slot does not tell its shard: it uses several slots, or a lent key.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::batch::Watch;
use kv::key_slot;
use kv::routing::{Draws, Misses, Reach};
use shards::loans::LARGE_KEY_COUNT;
use shards::{ShardId, SlotRange, SlotSet};

use crate::lent::{BORROWER, LentKeys};
use crate::routes::Routes;

/// A large operation pauses this long for each of its keys after it has asked for loans. An attempt costs time for
/// each key too, so it would otherwise delay the keys that it waits for.
const PAUSE_US_PER_KEY: u64 = 4;

#[derive(Debug)]
pub(crate) struct Span {
    /// The known keys in database 0, each with true if the first shard should have it.
    keys: BTreeMap<Vec<u8>, bool>,
    needs_first: bool,
    /// The patterns of its KEYS and SCAN, each with the slots whose matching keys it does not know yet.
    patterns: BTreeMap<Vec<u8>, SlotSet>,
    /// The random choices that its scripts must repeat.
    draws: Draws,
    /// True if the part may use more than one slot.
    pub(crate) crosses: bool,
    /// The shard that it has turned to last. A script without keys begins there.
    pub(crate) shard: ShardId,
    /// True once shards have told it about its keys. It then trusts them, and not the relay's memory.
    is_informed: bool,
    /// The homes that were asked, and have refused none of those requests.
    asked: BTreeSet<ShardId>,
    /// The end of the pause of a large operation.
    pub(crate) paused_until_us: u64,
    /// Its misses since the last one that has named a new key.
    pub(crate) miss_count: u32,
    /// The keys that later scripts will probably need. They go with its next request for loans.
    pub(crate) successors: Vec<Vec<u8>>,
    /// True if it has last asked for loans that it can do without, and true once a home has refused such a loan.
    pub(crate) is_loan_optional: bool,
    pub(crate) stays_home: bool,
    /// The error with which a home has refused a key for good.
    pub(crate) refusal: Option<Vec<u8>>,
}

impl Span {
    /// Collects the keys of some commands, each with its database, and of their watches.
    pub(crate) fn new<'a>(
        commands: impl Iterator<Item = (u8, Vec<&'a [u8]>)>,
        watches: &'a [Watch],
        shard: ShardId,
    ) -> Box<Span> {
        let mut reach = Reach::default();
        watches.iter().for_each(|it| reach.add_key(it.db, &it.key));
        for (database, args) in commands {
            // The shard words a refusal.
            _ = kv::lookup_request(&args).map(|spec| reach.add(spec, database, &args));
        }
        Box::new(Span {
            keys: reach
                .keys()
                .iter()
                .map(|key| (key.to_vec(), false))
                .collect(),
            needs_first: reach.needs_first(),
            patterns: (reach.patterns().iter())
                .map(|it| (it.to_vec(), SlotRange::ALL.into()))
                .collect(),
            draws: Draws::default(),
            crosses: reach.crosses(),
            shard,
            is_informed: false,
            asked: BTreeSet::new(),
            paused_until_us: 0,
            miss_count: 0,
            successors: Vec::new(),
            is_loan_optional: false,
            stays_home: false,
            refusal: None,
        })
    }

    /// Takes the relay's guesses, unless the span knows better.
    pub(crate) fn guess(&mut self, lent: &LentKeys, now_us: u64) {
        for (key, is_lent) in self.keys.iter_mut().take_while(|_| !self.is_informed) {
            *is_lent = lent.contains(key, now_us);
        }
    }

    /// Takes the loans that the relay has learned of since the span was told otherwise.
    pub(crate) fn add_guesses(&mut self, lent: &LentKeys, now_us: u64) {
        for (key, is_lent) in self.keys.iter_mut().take_while(|_| self.is_informed) {
            *is_lent = *is_lent || lent.contains(key, now_us);
        }
    }

    pub(crate) fn has_loans(&self) -> bool {
        self.keys.values().any(|is_lent| *is_lent)
    }

    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn is_large(&self) -> bool {
        self.keys.len() as u64 > LARGE_KEY_COUNT
    }

    pub(crate) fn pause_if_large(&mut self, now_us: u64) {
        if self.is_large() {
            self.paused_until_us = now_us + self.keys.len() as u64 * PAUSE_US_PER_KEY;
        }
    }

    pub(crate) fn has_patterns(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// Returns true if even a read needs a record, because only that can carry its listing or its draws.
    pub(crate) fn needs_log(&self) -> bool {
        self.has_patterns() || self.draws.may_choose_keys()
    }

    /// Returns the patterns, their keys and the draws for the part's record, if it has any.
    pub(crate) fn encoded_listing(&self) -> Option<Vec<u8>> {
        let patterns = Vec::from_iter(self.patterns.keys());
        let keys = Vec::from_iter(self.keys.keys().take_while(|_| self.has_patterns()));
        match (self.has_patterns(), self.draws.is_empty()) {
            (false, true) => None,
            (true, true) => borsh::to_vec(&(patterns, keys)).ok(),
            (_, false) => borsh::to_vec(&(patterns, keys, &self.draws)).ok(),
        }
    }

    /// Returns a pattern, and the slots in which its keys must still be listed.
    pub(crate) fn unlisted(&self) -> Option<(Vec<u8>, SlotSet)> {
        let (pattern, slots) = self.patterns.iter().find(|it| !it.1.is_empty())?;
        Some((pattern.clone(), slots.clone()))
    }

    pub(crate) fn is_listed(&self, pattern: &[u8]) -> bool {
        self.patterns.get(pattern).is_none_or(SlotSet::is_empty)
    }

    /// Takes the keys of some slots that match a pattern.
    pub(crate) fn learn_listing(
        &mut self,
        pattern: &[u8],
        slots: &SlotSet,
        keys: impl Iterator<Item = Vec<u8>>,
    ) {
        if let Some(unlisted) = self.patterns.get_mut(pattern) {
            *unlisted = unlisted.without(slots);
            keys.for_each(|key| _ = self.keys.entry(key).or_insert(false));
        }
    }

    /// Returns the shard that should have all the data. Otherwise returns the homes that must lend keys first.
    pub(crate) fn place(&self, routes: &Routes) -> Result<ShardId, BTreeSet<ShardId>> {
        let shards = self.keys.iter().map(|(key, is_lent)| match is_lent {
            true => BORROWER,
            false => routes.owner(key_slot(key)),
        });
        let mut shards =
            BTreeSet::from_iter(shards.chain(self.needs_first.then_some(ShardId::FIRST)));
        if shards.len() <= 1 {
            return Ok(shards.pop_first().unwrap_or(self.shard));
        }
        shards.remove(&BORROWER);
        Err(shards)
    }

    /// Returns the keys for which a home must be asked, and counts them as lent.
    pub(crate) fn ask(&mut self, routes: &Routes, home: ShardId) -> Vec<Vec<u8>> {
        self.is_informed = true;
        self.asked.insert(home);
        let keys = self.keys.iter_mut();
        let asked = keys.filter(|(key, is_lent)| !**is_lent && routes.owner(key_slot(key)) == home);
        let asked = asked.map(|(key, is_lent)| {
            *is_lent = true;
            key.clone()
        });
        asked.collect()
    }

    /// Tells the relay's memory of the lent keys, which are about to be used.
    pub(crate) fn remember(&self, lent: &mut LentKeys, now_us: u64) {
        let keys = self.keys.iter().filter(|(_, is_lent)| **is_lent);
        keys.for_each(|(key, _)| lent.insert(key, now_us));
    }

    /// Counts the keys of some slots as not lent.
    pub(crate) fn forget(&mut self, lent: &mut LentKeys, selects: impl Fn(u16) -> bool) {
        self.is_informed = true;
        for (key, is_lent) in self.keys.iter_mut().filter(|it| selects(key_slot(it.0))) {
            *is_lent = false;
            lent.remove(key);
        }
    }

    /// Counts the keys of a home as not lent, because it has refused a request. It may refuse many in a row.
    pub(crate) fn forget_home(&mut self, lent: &mut LentKeys, routes: &Routes, home: ShardId) {
        if self.asked.remove(&home) {
            self.forget(lent, |slot| routes.owner(slot) == home);
        }
    }

    /// Takes the miss of a shard.
    pub(crate) fn learn(
        &mut self,
        shard: ShardId,
        mut misses: Misses,
        lent: &mut LentKeys,
        now_us: u64,
    ) {
        let has_new_key = misses.keys.keys().any(|key| !self.has_key(key));
        self.draws.learn(&mut misses, has_new_key);
        self.crosses |= misses.needs_first && !self.keys.is_empty();
        (self.is_informed, self.needs_first) = (true, self.needs_first || misses.needs_first);
        for pattern in misses.patterns {
            (self.needs_first, self.crosses) = (true, true);
            (self.patterns.entry(pattern)).or_insert(SlotRange::ALL.into());
        }
        for (key, owner) in misses.keys {
            let known = self.keys.get(&key).copied();
            // Only its home and the first shard know whether a key is lent.
            let is_lent = match owner {
                None => true,
                Some(_) if shard == BORROWER => false,
                Some(_) => known.unwrap_or_else(|| lent.contains(&key, now_us)),
            };
            match is_lent {
                true => lent.insert(&key, now_us),
                false => lent.remove(&key),
            }
            self.crosses |= known.is_none();
            self.keys.insert(key, is_lent);
        }
    }
}
