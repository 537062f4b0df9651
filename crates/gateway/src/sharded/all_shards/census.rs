//! Counts the keys and scripts of all shards, for INFO.
//!
//! Each shard names the slots that it has counted. A move can leave a slot out, or count it twice. The node
//! then asks all shards again.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use group::Group;
use kv::Store;
use shards::{Overview, SLOT_COUNT, ShardId, ShardView, SlotSet, Standing, State};

use crate::round::Round;

use super::wire::{Body, Post, Question};

/// The interval of repeated questions. Those go to all nodes of a shard, and the first only to its leader.
const ASK_AGAIN_US: u64 = 20_000;

/// The wait for shards that send no reports. Clients send INFO when they connect, also while a shard is down.
const SILENT_US_MAX: u64 = 100_000;

/// The most scripts that a shard names. With more, the cluster's count may be too low.
const SCRIPTS_MAX: usize = 16_384;

/// The keys of each database, and those of them that expire.
type Databases = [(u64, u64); kv::DATABASE_COUNT as usize];

/// The counts of one shard, or of several.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Counts {
    pub(crate) databases: Databases,
    pub(crate) script_count: u64,
    /// The first digits of the scripts' digests. A script that several shards have counts once.
    scripts: BTreeSet<[u8; 16]>,
    slots: SlotSet,
}

impl Counts {
    pub(crate) fn of_databases(store: &Store) -> Databases {
        let counts = |at| (store.key_count(at) as u64, store.expires_count(at) as u64);
        std::array::from_fn(|at| counts(at as u8))
    }

    fn of(store: &Store) -> Counts {
        let digests = store.script_digests().take(SCRIPTS_MAX);
        let is_open = store.shards().standing() == Standing::Open;
        Counts {
            databases: Counts::of_databases(store),
            script_count: store.script_count() as u64,
            scripts: digests.filter_map(|it| it.first_chunk().copied()).collect(),
            slots: match is_open {
                true => store.shards().slots().clone(),
                false => SlotSet::default(),
            },
        }
    }

    fn add(&mut self, other: &Counts) {
        for (sum, (keys, expiries)) in self.databases.iter_mut().zip(other.databases) {
            *sum = (sum.0.saturating_add(keys), sum.1.saturating_add(expiries));
        }
        self.scripts.extend(&other.scripts);
        let most = self.script_count.max(other.script_count);
        self.script_count = most.max(self.scripts.len() as u64);
        self.slots.extend(other.slots.ranges().iter().copied());
    }
}

/// The answers that one INFO has so far.
#[derive(Debug)]
pub(crate) struct Census {
    pub(super) id: u64,
    answers: BTreeMap<ShardId, Counts>,
    began_us: u64,
    round: Round<ShardId, ASK_AGAIN_US, SILENT_US_MAX>,
}

impl Census {
    /// The longest wait for the counts.
    pub(crate) const TIMEOUT_US: u64 = 500_000;

    pub(crate) fn new(id: u64, state: &State, now_us: u64) -> Census {
        let mut round = Round::default();
        round.add(other_shards(state), now_us);
        Census {
            id,
            answers: BTreeMap::new(),
            began_us: now_us,
            round,
        }
    }

    /// Returns the counts of the cluster, or the reason why there are none. Returns `None` to wait longer.
    pub(crate) fn total(
        &mut self,
        store: &Store,
        overview: Option<&Overview>,
        now_us: u64,
    ) -> Option<Result<Counts, String>> {
        let (state, waited_us) = (store.shards(), now_us - self.began_us);
        let heard = |number: ShardId| -> Option<&ShardView> {
            let mut views = overview?.shards.iter();
            views.find(|it| it.number == number && it.is_heard())
        };
        let missing = Vec::from_iter(self.round.missing().copied());
        let is_heard = missing.iter().any(|it| heard(*it).is_some());
        let is_awaited = is_heard || (!missing.is_empty() && self.round.late(now_us).is_none());
        if is_awaited && waited_us < Census::TIMEOUT_US {
            return None;
        }
        let (mut total, mut slot_count) = (Counts::default(), 0);
        let own = state.is_member().then(|| Counts::of(store));
        for counts in self.answers.values().chain(&own) {
            total.add(counts);
            slot_count += usize::from(counts.slots.count());
        }
        let has_each_slot = total.slots.count() == SLOT_COUNT && slot_count == SLOT_COUNT.into();
        match missing.first() {
            None if has_each_slot => Some(Ok(total)),
            None => {
                self.answers.clear();
                self.round.add(other_shards(state), now_us + ASK_AGAIN_US);
                let reason = || Err("some slots are between two shards".to_owned());
                (waited_us >= Census::TIMEOUT_US).then(reason)
            }
            // A shard that joins or leaves has no keys. Only the first has some without slots.
            Some(&number) if has_each_slot && number != ShardId::FIRST => Some(Ok(total)),
            Some(number) => Some(Err(format!("shard {number} has not answered"))),
        }
    }

    pub(super) fn take(&mut self, shard: ShardId, counts: Counts) {
        self.round.remove(&shard);
        self.answers.insert(shard, counts);
    }

    /// Asks the shards that have not answered, if that is due.
    pub(super) fn poll(&mut self, state: &State, post: &mut Post) {
        self.round.ask(post.now_us, |number, is_repeated| {
            let Some(shard) = state.roster().get(*number) else {
                return;
            };
            let members = shard.contact.members.iter();
            for member in members.filter(|it| is_repeated || it.id == shard.contact.leader) {
                post.ask(&member.peer_address, self.id, Question::Count);
            }
        });
    }
}

fn other_shards(state: &State) -> impl Iterator<Item = ShardId> {
    let numbers = state.roster().shards().map(|(number, _)| number);
    numbers.filter(|it| Some(*it) != state.number())
}

/// Answers another node's census, unless this node is behind.
pub(super) fn answer(group: &Group, post: &mut Post, address: &str, id: u64) {
    if group.is_current() && group.keeps_up() && group.store().shards().is_member() {
        let counts = Box::new(Counts::of(group.store()));
        post.send(address, id, Body::Counts(counts));
    }
}
