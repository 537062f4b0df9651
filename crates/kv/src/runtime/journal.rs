//! Records what a write has changed, so that it can be undone, and holds its effects until its end.
//!
//! Before a key changes for the first time, the journal keeps its entry: a clone shares the value.
//! A flushed database is kept whole. So the journal never holds more than one old version of anything.
//! Events and messages wait in the journal, because no client may see a write that is undone.
//!
//! A change copies the nodes that the old form shares, so either form ends as garbage. The write pays for
//! that: it ends only when it has freed garbage in proportion to its copies.

use std::collections::{BTreeMap, VecDeque};

use super::budget::{Copies, KeyCopies};
use super::context::Effects;
use crate::data::values::ColdValue;
use crate::data::{Database, Entry, EntryRef, Key, KeyEvent, StringValue};
use crate::system::SYSTEM_DATABASE;
use crate::work::meter;

/// The nodes of old values that one step of a commit frees at once: about a millisecond of work. A write copies the
/// nodes that it changes. If it adds no data, nothing else would free the old ones before the next tick.
const FREED_NODES_MAX: usize = 10_000;

/// A commit frees nothing while less garbage waits, so a single deletion stays quick.
const WAITING_PARTS_MAX: usize = 2;

/// The nodes that a write frees for each leaf that it has copied. A new score copies three leaves with their parents,
/// and freeing a parent visits each of its 31 children.
const NODES_PER_COPIED_LEAF: usize = 512;

/// One change copies this many leaves. It does not pay, so that a single deletion stays quick.
const UNPAID_LEAVES: usize = 2;

/// Freeing this many nodes takes about as long as delivering an effect.
const NODES_PER_ITEM: usize = 8;

const DATABASES: usize = SYSTEM_DATABASE as usize + 1;

/// The bytes counted for a key's old entry, apart from its name.
const KEY_BYTES: u64 = 160;

/// The bytes counted for a held event or message, apart from its text.
const EFFECT_BYTES: u64 = 96;

/// The most bytes of one record that count against the room. So one long name or message still fits.
const RECORD_BYTES_MAX: u64 = 4 << 10;

/// The changes of one command, transaction or script.
#[derive(Debug)]
pub(crate) struct Journal {
    /// The flushes that an undo takes out of the store's list.
    pub(super) flush_count: usize,
    /// For each database, the number that it had at the start. SWAPDB changes it.
    origins: [u8; DATABASES],
    /// The old contents, by that first number.
    old: Vec<OldDatabase>,
    held: VecDeque<Held>,
    /// It stays true while an undo empties `old`.
    has_system_changes: bool,
    /// The number of changes so far, including repeated changes of a key.
    change_count: u64,
    /// The memory that the journal holds, apart from the old values of single keys.
    bytes: u64,
    /// The part of `bytes` that counts against the room: the records of keys and effects.
    record_bytes: u64,
    /// The size of the keys that flushes have kept. It counts small keys as the first feature level does, so it can exceed `bytes`.
    kept_bytes: u64,
    /// The size of the old values of single keys. They share all that the write has not changed.
    old_value_bytes: u64,
    /// The part of that size in values that spill whole. They share no bale with their successors.
    rewritten_bytes: u64,
    pub(super) copies: Copies,
    /// The nodes of garbage that the write has freed for its copies.
    paid_nodes: usize,
}

#[derive(Debug, Default)]
struct OldDatabase {
    /// The entries at the start, where `None` is an absent key. A value that has changed in place has its copies too.
    keys: BTreeMap<Key, (Option<Entry>, Option<KeyCopies>)>,
    /// The database at its first flush. Later changes need no record.
    flushed: Option<Box<Database>>,
}

/// An effect that clients must not see before the write is certain.
#[derive(Debug)]
enum Held {
    Event(KeyEvent, u8, Key),
    Message(bool, Box<[u8]>, Box<[u8]>),
}

impl Journal {
    pub(crate) fn new() -> Self {
        Journal {
            flush_count: 0,
            origins: std::array::from_fn(|number| number as u8),
            old: Vec::new(),
            held: VecDeque::new(),
            has_system_changes: false,
            change_count: 0,
            bytes: 0,
            record_bytes: 0,
            kept_bytes: 0,
            old_value_bytes: 0,
            rewritten_bytes: 0,
            copies: Copies::default(),
            paid_nodes: 0,
        }
    }

    /// Notes a key that is about to change. Returns its entry if this is its first change.
    pub(crate) fn note<'a>(
        &mut self,
        number: u8,
        database: &'a Database,
        key: &[u8],
    ) -> Option<EntryRef<'a>> {
        let old = self.change(number);
        if old.flushed.is_some() || old.keys.contains_key(key) {
            return None;
        }
        let entry = database.raw(key);
        old.keys
            .insert(Key::new(key), (entry.map(EntryRef::to_stored), None));
        self.count_record(KEY_BYTES + 2 * key.len() as u64);
        let value_bytes = entry.map_or(0, |entry| entry.value.data_bytes());
        self.old_value_bytes += value_bytes as u64;
        if ColdValue::BYTES.contains(&value_bytes) {
            self.rewritten_bytes += value_bytes as u64;
        }
        entry
    }

    /// Counts the copy that a change within the value of a [noted](Journal::note) key makes. Stops
    /// the running command before that change if its copies would not fit.
    pub(crate) fn note_update(&mut self, number: u8, database: &Database, key: &[u8]) {
        let old = &mut self.old[usize::from(self.origins[usize::from(number)])];
        if let Some((_, copies)) = old.keys.get_mut(key) {
            let bytes = self.copies.note(copies, || {
                let value = database.raw(key).map(|it| it.value);
                value.map_or((0, false), |it| {
                    (it.data_bytes() as u64, it.is::<StringValue>())
                })
            });
            // A value that the write has made itself shares nothing with the journal.
            meter::require_bytes(Copies::room_bytes(bytes.min(self.old_value_bytes)) as usize);
        }
    }

    /// Empties a database. `bytes` is the size of its contents, and the caller puts `kept_bytes` back.
    pub(crate) fn flush(
        &mut self,
        number: u8,
        database: &mut Database,
        bytes: u64,
        kept_bytes: u64,
    ) {
        let old = self.change(number);
        if old.flushed.is_some() {
            return database.clear();
        }
        old.flushed = Some(Box::new(database.take_contents()));
        self.bytes += bytes;
        self.kept_bytes += kept_bytes;
    }

    pub(crate) fn swapped(&mut self, first: u8, second: u8) {
        self.change_count += 1;
        self.origins.swap(usize::from(first), usize::from(second));
    }

    pub(crate) fn hold_event(&mut self, event: KeyEvent, database: u8, key: &[u8]) {
        self.count_record(EFFECT_BYTES + key.len() as u64);
        self.held
            .push_back(Held::Event(event, database, Key::new(key)));
    }

    pub(crate) fn hold_message(&mut self, sharded: bool, channel: &[u8], message: &[u8]) {
        self.count_record(EFFECT_BYTES + (channel.len() + message.len()) as u64);
        self.held
            .push_back(Held::Message(sharded, channel.into(), message.into()));
    }

    fn count_record(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.record_bytes += bytes.min(RECORD_BYTES_MAX);
    }

    /// Delivers up to `count` effects or frees as many old entries. Returns true when none remain.
    pub(crate) fn commit(
        &mut self,
        databases: &mut [Database],
        effects: &mut dyn Effects,
        count: usize,
    ) -> bool {
        let mut nodes_left = FREED_NODES_MAX;
        for done in 0..count {
            match self.held.pop_front() {
                Some(Held::Event(event, database, key)) => effects.key_event(event, database, &key),
                Some(Held::Message(sharded, channel, message)) => {
                    effects.publish(sharded, &channel, &message);
                }
                None => {
                    let Some(old) = self.old.last_mut() else {
                        return self.pay_for_copies(databases, count - done);
                    };
                    // The garbage of any database is freed alike.
                    if let Some(flushed) = old.flushed.take() {
                        databases[0].discard_database(*flushed);
                    }
                    match old.keys.pop_first() {
                        Some((_, (Some(entry), _))) => {
                            let mut garbage = entry.value.into_garbage();
                            if databases[0].garbage_count() >= WAITING_PARTS_MAX {
                                garbage.free(&mut nodes_left);
                            }
                            databases[0].discard(garbage);
                        }
                        Some((_, (None, _))) => {}
                        None => drop(self.old.pop()),
                    }
                }
            }
        }
        false
    }

    /// Drops up to `count` effects or puts back as many old entries. Returns true when none remain.
    pub(crate) fn undo(&mut self, databases: &mut [Database], count: usize) -> bool {
        for number in 0..DATABASES {
            while usize::from(self.origins[number]) != number {
                let origin = usize::from(self.origins[number]);
                databases.swap(number, origin);
                databases[number].noted().note_all();
                databases[origin].noted().note_all();
                self.origins.swap(number, origin);
            }
        }
        for done in 0..count {
            if self.held.pop_back().is_some() {
                continue;
            }
            let Some(number) = self.old.len().checked_sub(1) else {
                return self.pay_for_copies(databases, count - done);
            };
            let (old, database) = (&mut self.old[number], &mut databases[number]);
            if let Some(flushed) = old.flushed.take() {
                database.put_contents(*flushed);
            }
            match old.keys.pop_first() {
                Some((key, (entry, _))) => database.restore(&key, entry),
                None => drop(self.old.pop()),
            }
        }
        false
    }

    pub(crate) fn change_count(&self) -> u64 {
        self.change_count
    }

    /// Returns the size of the journal together with that of the store. A kept key is in both, and counts once.
    pub(crate) fn bytes_with(&self, data_bytes: u64) -> u64 {
        (data_bytes + self.bytes).saturating_sub(self.kept_bytes)
    }

    /// Returns the size of the journal's own records of keys and effects.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    pub(crate) fn old_value_bytes(&self) -> u64 {
        self.old_value_bytes
    }

    pub(crate) fn rewritten_bytes(&self) -> u64 {
        self.rewritten_bytes
    }

    /// Returns true if users, settings, scripts, functions or indexes may have changed.
    pub(crate) fn has_system_changes(&self) -> bool {
        self.has_system_changes
    }

    /// Frees garbage for the time of `count` items. Returns true once the write has paid, or no garbage is left.
    fn pay_for_copies(&mut self, databases: &mut [Database], count: usize) -> bool {
        let leaf_count = (self.copies.leaf_count() as usize).saturating_sub(UNPAID_LEAVES);
        let owed_nodes = leaf_count * NODES_PER_COPIED_LEAF - self.paid_nodes;
        let nodes = owed_nodes.min(count.saturating_mul(NODES_PER_ITEM));
        self.paid_nodes += nodes;
        let mut nodes_left = nodes;
        let is_left =
            nodes > 0 && (databases.iter_mut()).any(|it| it.free_garbage(&mut nodes_left));
        nodes == owed_nodes || !is_left
    }

    /// Counts a change of a database, and returns its old contents.
    fn change(&mut self, number: u8) -> &mut OldDatabase {
        self.change_count += 1;
        let origin = usize::from(self.origins[usize::from(number)]);
        self.has_system_changes |= number == SYSTEM_DATABASE;
        if self.old.len() <= origin {
            self.old.resize_with(origin + 1, OldDatabase::default);
        }
        &mut self.old[origin]
    }
}
