//! The keys of a part whose slot does not tell its shard: it uses several slots, or a lent key.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::batch::Watch;
use kv::routing::{Draws, Misses, Reach};
use kv::{key_hash, key_slot};
use shards::loans::{Access, Anchor, LARGE_KEY_COUNT};
use shards::{ShardId, SlotRange, SlotSet, State, Status};

use crate::lent::LentKeys;
use crate::routes::Routes;

/// A large operation pauses this long for each of its keys after it has asked for loans. An attempt costs time for
/// each key too, so it would otherwise delay the keys that it waits for.
const PAUSE_US_PER_KEY: u64 = 4;

/// The anchor of an operation that needs databases 1 to 15.
const FIRST_ANCHOR: Anchor = Anchor {
    shard: ShardId::FIRST,
    weight: Anchor::FIXED,
};

/// One key of a span, and the place in which it should be.
#[derive(Debug, Default)]
struct Use {
    access: Access,
    /// `None` if it is at home.
    borrower: Option<ShardId>,
    /// True if that loan only saves the rounds of a pipeline.
    is_of_pipeline: bool,
    /// True if this relay has just used it with other slots at its home.
    is_used_at_home: bool,
    /// True if its loan does not allow the access.
    is_narrow: bool,
    /// True if only a listing has named it. It then needs no access until the operation uses such a key.
    is_listed: bool,
    /// The shard that was asked to pass it on, until a shard names the key again.
    asked: Option<ShardId>,
}

#[derive(Debug)]
pub(crate) struct Span {
    /// The known keys in database 0.
    keys: BTreeMap<Vec<u8>, Use>,
    /// The access that a key gets if only a shard has found it.
    pub(crate) found_access: Access,
    /// The shard with the heaviest key, once one has refused to pass that on.
    heaviest: Option<Anchor>,
    /// The anchor that it has replaced, until that is asked too.
    unweighed: Option<ShardId>,
    /// The last anchor to which it has followed lent keys. It may arrive before them, or lose them while it waits.
    met: Option<ShardId>,
    /// The time at which it has first asked for keys as the oldest job.
    pub(crate) asking_since_us: Option<u64>,
    /// The time before which it claims no further turn.
    pub(crate) claimed_until_us: u64,
    /// True once a shard has answered the part.
    pub(crate) has_run: bool,
    /// True once it has turned from a silent borrower to the homes.
    has_tried_homes: bool,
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
    /// The sources that were asked, and have refused none of those requests.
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
    /// The number of its requests for the loans of a stretch.
    pub(crate) stretch_count: u8,
    /// The error with which a home has refused a key for good.
    pub(crate) refusal: Option<Vec<u8>>,
}

impl Span {
    /// Collects the keys of some commands, each with its database, and of their watches.
    pub(crate) fn new<'a>(
        commands: impl Iterator<Item = (u8, Vec<&'a [u8]>)>,
        watches: &'a [Watch],
        (shard, is_write): (ShardId, bool),
    ) -> Box<Span> {
        let mut reach = Reach::default();
        watches.iter().for_each(|it| reach.add_key(it.db, &it.key));
        for (database, args) in commands {
            // The shard words a refusal.
            _ = kv::lookup_request(&args).map(|spec| reach.add(spec, database, &args));
        }
        let mut keys = BTreeMap::<_, Use>::new();
        for (key, access) in reach.uses() {
            let it = keys.entry(key.to_vec()).or_default();
            it.access = it.access.with(access);
        }
        // A stub delays the reads of other clients, so only a key that is about to be replaced becomes one.
        (keys.values_mut()).for_each(|it| it.access.needs_value |= !it.access.changes);
        Box::new(Span {
            keys,
            found_access: if is_write {
                Access::WRITE
            } else {
                Access::READ
            },
            heaviest: None,
            unweighed: None,
            met: None,
            asking_since_us: None,
            claimed_until_us: 0,
            has_run: false,
            has_tried_homes: false,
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
            stretch_count: 0,
            refusal: None,
        })
    }

    /// Takes the relay's guesses, unless the span knows better.
    pub(crate) fn guess(&mut self, lent: &LentKeys, now_us: u64) {
        for (key, it) in self.keys.iter_mut().take_while(|_| !self.is_informed) {
            it.guess_loan(key, lent, now_us);
            it.is_used_at_home = lent.is_used_at_home(key, now_us);
        }
    }

    /// Takes the loans that the relay has learned of since the span was told otherwise.
    pub(crate) fn add_guesses(&mut self, lent: &LentKeys, now_us: u64) {
        for (key, it) in self.keys.iter_mut().take_while(|_| self.is_informed) {
            if it.borrower.is_none() {
                it.guess_loan(key, lent, now_us);
            }
        }
    }

    pub(crate) fn has_loans(&self) -> bool {
        self.keys.values().any(|it| it.borrower.is_some())
    }

    /// Returns the keys that are lent for a pipeline, each with its borrower. They count as being at home from now on.
    pub(crate) fn take_pipeline_loans(&mut self, lent: &mut LentKeys) -> Vec<(Vec<u8>, ShardId)> {
        let loans = self.keys.iter().filter(|(_, it)| it.has_pipeline_loan());
        let loans = Vec::from_iter(loans.filter_map(|(key, it)| Some((key.clone(), it.borrower?))));
        if !loans.is_empty() {
            self.forget(lent, |_, it| it.has_pipeline_loan());
        }
        loans
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.keys.keys()
    }

    /// Returns true if it has keys, and nothing is known to hold them in their shard.
    pub(crate) fn may_move(&self) -> bool {
        !(self.keys.is_empty() || self.needs_first || self.stays_home)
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
            let listed = || Use {
                is_listed: true,
                ..Use::default()
            };
            keys.for_each(|key| _ = self.keys.entry(key).or_insert_with(listed));
        }
    }

    /// Returns the shard that should have all the data, if there is one.
    pub(crate) fn only_shard(&self, routes: &Routes) -> Option<ShardId> {
        let places = self
            .keys
            .iter()
            .map(|(key, it)| (!it.is_narrow).then(|| it.shard(key, routes)));
        let mut places = places.chain(self.needs_first.then_some(Some(ShardId::FIRST)));
        let first = places.next().unwrap_or(Some(self.shard));
        first.filter(|_| places.all(|it| it == first))
    }

    /// Chooses the shard in which the keys should meet. `preferred` is the choice of earlier jobs.
    ///
    /// It is the shard of the heaviest key, as far as the span knows: see [`Anchor`]. If no key is in use, a hash picks
    /// one of the homes, which spreads such operations evenly.
    pub(crate) fn anchor(
        &self,
        routes: &Routes,
        state: &State,
        preferred: Option<ShardId>,
    ) -> Anchor {
        if self.needs_first {
            return FIRST_ANCHOR;
        }
        let stays = |shard: &ShardId| state.roster().status(*shard) == Some(Status::Active);
        let home = |key: &[u8]| routes.owner(key_slot(key));
        // The keys of one slot stay with a pipeline only if its loans suffice.
        let is_alone = !self.crosses && self.keys.values().any(Use::has_pipeline_loan);
        let used = || {
            let keys = self.keys.iter();
            let used = keys.filter(|(_, it)| it.borrower.is_some() || it.is_used_at_home);
            let places = used.map(|(key, it)| it.shard(key, routes));
            let shard = places
                .chain(self.met)
                .chain(preferred)
                .filter(stays)
                .min()?;
            let weight = Anchor::IN_USE;
            Some(Anchor { shard, weight })
        };
        let known = self.heaviest.or_else(|| used().filter(|_| !is_alone));
        known.unwrap_or_else(|| {
            let key = (self.keys.keys()).min_by_key(|key| (!stays(&home(key)), key_hash(key)));
            let shard = key.map_or(self.shard, |key| home(key));
            Anchor { shard, weight: 0 }
        })
    }

    /// Turns to the shard that should have all its data.
    pub(crate) fn turn_to(&mut self, shard: ShardId) {
        self.shard = shard;
        if self.crosses && self.has_loans() {
            self.met = Some(shard);
        }
    }

    /// Returns true if a shard has refused keys for their weight.
    pub(crate) fn is_contested(&self) -> bool {
        self.heaviest.is_some()
    }

    /// Returns true if all its shards have been weighed, and a large key holds it in one of them.
    pub(crate) fn has_heavy_anchor(&self) -> bool {
        let is_heavy = |it: Anchor| it.weight > Anchor::LIGHT_BYTES_MAX;
        self.unweighed.is_none() && self.heaviest.is_some_and(is_heavy)
    }

    /// Returns true if it has last asked for the loans of a stretch.
    pub(crate) fn is_of_stretch(&self) -> bool {
        self.is_loan_optional && self.stretch_count > 0
    }

    /// Returns the shards that must pass keys on to an anchor.
    pub(crate) fn sources(&self, routes: &Routes, anchor: ShardId) -> BTreeSet<ShardId> {
        let keys = self.keys.iter();
        let sources =
            BTreeSet::from_iter(keys.filter_map(|(key, it)| it.source(key, routes, anchor)));
        // The earlier anchor has not told its weight yet. If it is the heaviest, the others must send nothing here.
        let unweighed = self.unweighed.filter(|it| sources.contains(it));
        unweighed.map_or(sources, |it| [it].into())
    }

    /// Returns the keys for which a source must be asked, and counts them as being at the anchor.
    pub(crate) fn ask(
        &mut self,
        routes: &Routes,
        source: ShardId,
        anchor: ShardId,
    ) -> Vec<(Vec<u8>, Access)> {
        self.is_informed = true;
        self.asked.insert(source);
        self.unweighed.take_if(|it| *it == source);
        let is_of_stretch = self.is_of_stretch();
        let keys = self.keys.iter_mut();
        let asked = keys.filter(|(key, it)| it.source(key, routes, anchor) == Some(source));
        let asked = asked.map(|(key, it)| {
            let borrower = (routes.owner(key_slot(key)) != anchor).then_some(anchor);
            it.is_of_pipeline = is_of_stretch || (it.is_of_pipeline && it.borrower == borrower);
            (it.borrower, it.is_narrow, it.asked) = (borrower, false, Some(source));
            (key.clone(), it.access)
        });
        asked.collect()
    }

    /// Tells the relay's memory of the lent keys, which are about to be used.
    pub(crate) fn remember(&self, lent: &mut LentKeys, now_us: u64) {
        for (key, it) in &self.keys {
            it.borrower
                .inspect(|borrower| lent.insert(key, (*borrower, it.is_of_pipeline), now_us));
        }
    }

    /// Tells the relay's memory of the keys that it has used at their home.
    pub(crate) fn remember_homes(&self, lent: &mut LentKeys, now_us: u64) {
        let own = self.keys.iter().filter(|(_, it)| it.borrower.is_none());
        own.for_each(|(key, _)| lent.insert_at_home(key, now_us));
    }

    /// Counts the keys of silent borrowers as being at home, once. A home may answer a read from its copy.
    pub(crate) fn try_homes(&mut self, lent: &mut LentKeys, is_silent: impl Fn(ShardId) -> bool) {
        let is_down = |it: &Use| it.borrower.is_some_and(&is_silent);
        if !self.has_tried_homes && self.keys.values().any(is_down) {
            self.has_tried_homes = true;
            self.met.take_if(|it| is_silent(*it));
            self.forget(lent, |_, it| is_down(it));
        }
    }

    /// Counts the keys of a slot as not lent to a shard that has none of them.
    pub(crate) fn forget_slot(&mut self, lent: &mut LentKeys, shard: ShardId, slot: u16) {
        let is_there = |key: &[u8], it: &Use| key_slot(key) == slot && it.asked.is_none();
        if self.keys.iter().any(|(key, it)| is_there(key, it)) {
            self.heaviest.take_if(|it| it.shard == shard);
        }
        self.forget(lent, |key, it| {
            it.borrower == Some(shard) && key_slot(key) == slot
        });
    }

    /// Counts the keys that a source was asked for as being at home. It may refuse many requests in a row.
    pub(crate) fn forget_source(&mut self, lent: &mut LentKeys, source: ShardId) {
        if self.asked.remove(&source) {
            // The anchor may be the reason, and may have none of the keys any more.
            self.met = None;
            self.forget(lent, |_, it| it.asked == Some(source));
        }
    }

    /// Forgets all that the span knows of shards that have left.
    pub(crate) fn forget_removed(&mut self, lent: &mut LentKeys, state: &State) {
        let has_left = |shard| state.roster().status(shard) == Some(Status::Removed);
        self.heaviest.take_if(|it| has_left(it.shard));
        if state.roster().removed().next().is_some()
            && self
                .keys
                .values()
                .any(|it| it.borrower.is_some_and(has_left))
        {
            self.forget(lent, |_, it| it.borrower.is_some_and(has_left));
        }
    }

    /// Forgets the weights, because the part has waited since it has heard them.
    pub(crate) fn forget_weights(&mut self) {
        (self.heaviest, self.unweighed) = (None, None);
    }

    /// Takes a source's answer to a request for keys.
    pub(crate) fn learn_refusal(
        &mut self,
        shard: ShardId,
        misses: &Misses,
        lent: &mut LentKeys,
        now_us: u64,
    ) {
        let (anchor, known) = (
            Anchor {
                shard: misses.promised_to.unwrap_or(shard),
                weight: misses.weight,
            },
            self.heaviest,
        );
        if anchor.weight > 0
            && known.is_none_or(|it| anchor.outweighs(it) || anchor.weight == Anchor::FIXED)
        {
            self.unweighed = self.unweighed.or(known.is_none().then_some(self.shard));
            self.heaviest = Some(anchor);
        }
        match misses.keys.is_empty() {
            true => self.forget_source(lent, shard),
            false => self.learn_places(shard, misses, lent, now_us),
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
        self.crosses |= has_new_key || (misses.needs_first && !self.keys.is_empty());
        self.needs_first |= misses.needs_first;
        for pattern in std::mem::take(&mut misses.patterns) {
            (self.needs_first, self.crosses) = (true, true);
            (self.patterns.entry(pattern)).or_insert(SlotRange::ALL.into());
        }
        // The key that has made this shard the anchor may be gone.
        let mut known = misses.keys.keys().filter_map(|key| self.keys.get(key));
        if known.any(|it| it.asked.is_none()) {
            self.heaviest.take_if(|it| it.shard == shard);
        }
        self.widen_listed(&misses);
        self.learn_places(shard, &misses, lent, now_us);
    }

    /// Gives all listed keys the access that one of them has lacked. A script may stop at the first such key.
    fn widen_listed(&mut self, misses: &Misses) {
        let is_listed = |key: &&Vec<u8>| self.keys.get(*key).is_some_and(|it| it.is_listed);
        let listed = misses.keys.keys().filter(is_listed);
        let Some(lacking) = listed.map(|key| misses.loan(key).1).reduce(Access::with) else {
            return;
        };
        for it in self.keys.values_mut().filter(|it| it.is_listed) {
            it.is_narrow |= it.borrower.is_some() && !it.access.covers(lacking);
            it.access = it.access.with(lacking);
        }
    }

    fn learn_places(&mut self, shard: ShardId, misses: &Misses, lent: &mut LentKeys, now_us: u64) {
        self.is_informed = true;
        for (key, owner) in &misses.keys {
            let it = self.keys.entry(key.clone()).or_insert_with(|| Use {
                borrower: lent.borrower(key, now_us),
                is_of_pipeline: lent.is_of_pipeline(key),
                is_used_at_home: lent.is_used_at_home(key, now_us),
                ..Use::of(self.found_access)
            });
            let (borrower, lacking) = misses.loan(key);
            // Only its home and its borrower know whether a key is lent.
            let has_denied = it.borrower == Some(shard) || it.asked == Some(shard);
            it.borrower = match owner {
                None => Some(borrower),
                Some(_) => it.borrower.filter(|_| !has_denied),
            };
            (it.is_narrow, it.access) = (lacking != Access::default(), it.access.with(lacking));
            it.asked = None;
            if owner.is_none() {
                it.is_of_pipeline = misses.is_of_pipeline(key);
            }
            match it.borrower {
                Some(borrower) => lent.insert(key, (borrower, it.is_of_pipeline), now_us),
                None => lent.remove(key),
            }
        }
    }

    fn forget(&mut self, lent: &mut LentKeys, selects: impl Fn(&[u8], &Use) -> bool) {
        self.is_informed = true;
        for (key, it) in self.keys.iter_mut().filter(|(key, it)| selects(key, it)) {
            (it.borrower, it.is_narrow, it.asked) = (None, false, None);
            lent.remove(key);
        }
    }
}

impl Use {
    fn of(access: Access) -> Use {
        Use {
            access,
            ..Use::default()
        }
    }

    fn guess_loan(&mut self, key: &[u8], lent: &LentKeys, now_us: u64) {
        self.borrower = lent.borrower(key, now_us);
        self.is_of_pipeline = self.borrower.is_some() && lent.is_of_pipeline(key);
    }

    fn has_pipeline_loan(&self) -> bool {
        self.is_of_pipeline && self.borrower.is_some()
    }

    fn shard(&self, key: &[u8], routes: &Routes) -> ShardId {
        self.borrower.unwrap_or_else(|| routes.owner(key_slot(key)))
    }

    /// Returns the shard that must act before an anchor can use the key. Only its home widens a loan.
    fn source(&self, key: &[u8], routes: &Routes, anchor: ShardId) -> Option<ShardId> {
        match self.shard(key, routes) {
            shard if shard != anchor => Some(shard),
            _ => self.is_narrow.then(|| routes.owner(key_slot(key))),
        }
    }
}
