//! Replicated state of clients that wait in BLPOP and other blocking commands.
//!
//! A waiting command takes effect at most once, at one position of the log. The clients of a key
//! are served in the order in which they began to wait, on whichever node.
//!
//! # The life of a wait
//! 1. A handler finds nothing to take and calls `WriteContext::wait`. The store keeps the command as a *wait*,
//!    named by its place in the log ([`WaitId`]).
//! 2. A command changes a key that has a queue. After that command, transaction or script, the waits of the
//!    changed keys are tried, the oldest first: [`Store::write`] executes the command of each again,
//!    with a budget of its own. A wait that finds nothing ends the attempts in its [`Lane`].
//!    XREADGROUP with CLAIM also waits for entries to become idle, so it names a time for its next attempt.
//! 3. The elements that the command takes form a *parcel*. It stays in the state until the client's node
//!    claims it ([`WaitNote::Take`]). If the client or the node is gone before that, the elements go back.
//!    XREADGROUP leaves its entries pending, and is answered at once.
//! 4. A wait also ends by its timeout, by CLIENT UNBLOCK, or when its client or node is gone.
//!
//! # Storage
//! Each wait is a record of [`tables::WAITS`], so snapshots contain it. The [`WaitIndex`] and the
//! queues of the keys are rebuilt from those records when a snapshot is loaded.

mod dropped;
mod note;
mod read;
mod serve;
mod taking;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use super::Store;
use crate::commands::by_id;
use crate::data::Key;
use crate::runtime::routing::Reach;
use crate::runtime::{CommandId, Group, Lane, State};
use crate::syntax::member_of;
use crate::system::{Record, System, Table, WaitId, tables};

pub use self::note::{POP_DEFERRED, REPLY_TOO_LARGE, UnblockReply, WaitNote};
pub use self::taking::PopForecast;

/// The waits by time and by node.
#[derive(Debug, Default)]
pub(super) struct WaitIndex {
    /// The log times at which waits end.
    deadlines: BTreeSet<(u64, WaitId)>,
    /// The log times at which waits are tried again.
    retries: BTreeSet<(u64, WaitId)>,
    /// The waits and parcels of each node's clients.
    gateways: BTreeMap<u64, BTreeSet<WaitId>>,
    /// The dropped waits of each node.
    dropped: BTreeMap<u64, BTreeSet<WaitId>>,
    /// The waits and parcels that use each key of database 0, also as a destination. Only a shard needs them.
    users: BTreeMap<Key, BTreeSet<WaitId>>,
    /// The wait whose command has paused.
    attempt: Option<Box<serve::Attempt>>,
}

impl Store {
    /// Indexes the waits of a loaded state.
    pub(super) fn index_waits(&mut self) {
        for (wait, bytes) in records(&tables::WAITS, self.state.system()) {
            if let Some(record) = Record::decode(&bytes) {
                self.index_wait(wait, &record);
            }
        }
        for (wait, bytes) in records(&tables::DROPPED_WAITS, self.state.system()) {
            if let Some(record) = Record::decode(&bytes) {
                self.waits
                    .dropped
                    .entry(record.gateway)
                    .or_default()
                    .insert(wait);
            }
        }
    }

    /// Indexes the keys of all waits, when the cluster becomes a shard.
    pub(super) fn index_keys_of_waits(&mut self) {
        for (wait, bytes) in records(&tables::WAITS, self.state.system()) {
            if let Some(record) = Record::decode(&bytes) {
                self.index_keys(wait, &record);
            }
        }
    }

    /// Returns true if a wait or a parcel of a shard uses a key of database 0.
    pub(super) fn is_awaited(&self, key: &[u8]) -> bool {
        self.waits.users.contains_key(key)
    }

    /// Returns those that use any of some keys, the oldest first.
    pub(super) fn waits_using(&self, keys: &[Key]) -> Vec<WaitId> {
        let waits = keys.iter().filter_map(|key| self.waits.users.get(key));
        Vec::from_iter(BTreeSet::from_iter(waits.flatten().copied()))
    }

    fn index_keys(&mut self, wait: WaitId, record: &Record<'_>) {
        for key in reach_of(&self.state, record).keys() {
            (self.waits.users.entry(Key::new(key)).or_default()).insert(wait);
        }
    }

    fn put_record(&mut self, wait: WaitId, record: &Record<'_>) {
        self.state
            .set_record(&tables::WAITS, &wait, Some(&record.encode()));
        self.index_wait(wait, record);
    }

    fn index_wait(&mut self, wait: WaitId, record: &Record<'_>) {
        self.index_keys(wait, record);
        self.waits
            .gateways
            .entry(record.gateway)
            .or_default()
            .insert(wait);
        if record.parcel.is_none() {
            if record.until_ms > 0 {
                self.waits.deadlines.insert((record.until_ms, wait));
            }
            self.waits
                .retries
                .extend(record.retry_ms.map(|time| (time, wait)));
            self.state.waits.enqueue(wait, record, &lane_of(record));
        }
    }

    /// Removes a wait and returns its record.
    fn take_record(&mut self, wait: WaitId) -> Option<Vec<u8>> {
        let bytes = record_bytes(&self.state, wait)?;
        self.remove_record(wait, &Record::decode(&bytes)?);
        Some(bytes)
    }

    fn remove_record(&mut self, wait: WaitId, record: &Record<'_>) {
        self.state.set_record(&tables::WAITS, &wait, None);
        unlist(&mut self.waits.gateways, &record.gateway, wait);
        for key in reach_of(&self.state, record).keys() {
            unlist(&mut self.waits.users, *key, wait);
        }
        self.dequeue(wait, record);
    }

    /// Removes a wait from its queues and cancels its timeout.
    fn dequeue(&mut self, wait: WaitId, record: &Record<'_>) {
        self.waits.deadlines.remove(&(record.until_ms, wait));
        if let Some(time) = record.retry_ms {
            self.waits.retries.remove(&(time, wait));
        }
        self.state.waits.dequeue(wait, record, &lane_of(record));
    }
}

/// Returns the keys of a wait, or none in an unsharded cluster.
fn reach_of<'a>(state: &State, record: &Record<'a>) -> Reach<'a> {
    let (mut reach, spec) = (Reach::default(), by_id(CommandId(record.command_id)));
    let spec = spec.filter(|it| it.accepts_argument_count(record.args.len()));
    if let Some(spec) = spec
        && state.shards().is_sharded()
    {
        // No blocking command is refused.
        _ = reach.add(spec, record.database, &record.args);
    }
    reach
}

fn record_bytes(state: &State, wait: WaitId) -> Option<Vec<u8>> {
    tables::WAITS.get(state.system(), &wait)
}

fn with_record<R>(state: &State, wait: WaitId, look: impl FnOnce(&Record<'_>) -> R) -> Option<R> {
    let entry = tables::WAITS.entry(state.system(), &wait)?;
    entry
        .value
        .system_record()?
        .with_bytes(|bytes| Record::decode(bytes).as_ref().map(look))
}

fn records<S>(table: &Table<S, WaitId, [u8]>, system: System<'_>) -> Vec<(WaitId, Vec<u8>)> {
    let records = table.entries(system).filter_map(|(key, entry)| {
        let wait = WaitId(u64::from_be_bytes(key.try_into().ok()?));
        Some((wait, table.decode(entry)?))
    });
    records.collect()
}

/// Removes a wait from the list of a node or a key. Returns true if it was there.
fn unlist<K: Ord + Borrow<Q>, Q: Ord + ?Sized>(
    lists: &mut BTreeMap<K, BTreeSet<WaitId>>,
    name: &Q,
    wait: WaitId,
) -> bool {
    let is_removed = lists.get_mut(name).is_some_and(|it| it.remove(&wait));
    if is_removed && lists[name].is_empty() {
        lists.remove(name);
    }
    is_removed
}

fn lane_of(record: &Record<'_>) -> Lane {
    let family = by_id(CommandId(record.command_id)).map(|spec| spec.group);
    let member = (family == Some(Group::Stream))
        .then(|| member_of(&record.args))
        .flatten();
    Lane {
        family,
        group: Key::new(member.as_ref().map(|it| it.group).unwrap_or_default()),
        idle_ms_min: member.and_then(|it| it.idle_ms_min),
        hears_of_loss: record.hears_of_loss,
    }
}
