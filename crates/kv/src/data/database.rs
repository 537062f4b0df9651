//! One numbered database: its keys and an index of their expiry times.

use std::cell::Cell;
use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use super::defrag::{Defrag, Mover};
use super::events::KeyEvent;
use super::expiries::{Due, Expiries, Schedule};
use super::garbage::GarbageQueue;
use super::keyspace::{
    Entry, EntryRef, Keeps, Key, Keyspace, NewEntry, Place, Position, SparseKeys, Sweep,
};
use super::noted::NotedKeys;
use super::recent::RecentKeys;
use super::tree::Garbage;
use super::values::{DataType, HashValue, JsonValue, NewValue, StoredValue, ValueRef};
use crate::spill::Spill;

/// The effect on a key's expiry when its value is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expiry {
    /// Removes the expiry.
    Clear,
    /// Keeps the existing expiry.
    Keep,
    /// The key expires at this time, in milliseconds since the epoch.
    At(u64),
}

/// The outcome of [`Database::update`].
#[derive(Debug)]
pub(crate) struct Updated<R> {
    pub(crate) result: R,
    /// The event of the key, if it changed.
    pub(crate) event: Option<KeyEvent>,
    /// The key did not exist before.
    pub(crate) is_created: bool,
    /// The value became empty, so the key was removed.
    pub(crate) is_removed: bool,
}

/// The outcome of [`Database::remove_first_expired`].
#[derive(Debug)]
pub(crate) struct ExpiredFirst {
    pub(crate) key: Key,
    /// The number of keys, or of parts of a value, that were removed.
    pub(crate) count: usize,
    pub(crate) events: &'static [KeyEvent],
    /// The entry, if the key is gone. The caller discards its value.
    pub(crate) removed: Option<Entry>,
}

/// The keys of one database.
///
/// Mutating methods take the log time of the entry being applied. They treat an expired key as
/// absent and remove it. Only [`Database::raw`] and [`Database::keys`] show expired keys that are
/// not yet removed.
#[derive(Debug)]
pub(crate) struct Database {
    keys: Keyspace,
    /// Keys with an expiry or an expiring field, ordered by the earliest time. Invariant: exactly
    /// the keys of `keys` whose entry has a [`Due`].
    expiries: Expiries,
    /// The number of expired keys removed. Not replicated.
    expired_count: Cell<u64>,
    /// Expired entries that commands have removed since [`Database::take_expired`]. Not replicated.
    expired: Vec<Entry>,
    /// Removed data that is not yet freed. Not replicated.
    garbage: GarbageQueue,
    /// Not replicated.
    recent: RecentKeys,
    /// Not replicated.
    noted: NotedKeys,
    /// Takes the middles of backlogs as they grow, if `spill` is on.
    spill: Option<Arc<Spill>>,
}

impl Database {
    /// A database of these keys. `expiries` are those of all keys that expire.
    pub(crate) fn from_parts(keys: Keyspace, expiries: Expiries) -> Self {
        Database {
            keys,
            expiries,
            expired_count: Cell::new(0),
            expired: Vec::new(),
            garbage: GarbageQueue::default(),
            recent: RecentKeys::default(),
            noted: NotedKeys::default(),
            spill: None,
        }
    }

    /// Sets the value of a key. Returns true if the key is new.
    pub(crate) fn set(
        &mut self,
        key: &[u8],
        mut value: NewValue<'_>,
        expiry: Expiry,
        version: u64,
        time_ms: u64,
    ) -> bool {
        self.garbage.make_room(|| value.data_bytes());
        if let NewValue::Value(value) = &mut value {
            value.rebale(self.spill.as_ref());
        }
        let mut entry = NewEntry {
            key,
            value,
            version,
            expire_at: match expiry {
                Expiry::At(time) => NonZeroU64::new(time),
                Expiry::Clear | Expiry::Keep => None,
            },
        };
        let place = match self.keys.find(key) {
            Ok(place) => place,
            Err(place) => {
                self.insert(place, entry);
                return true;
            }
        };
        let old = self.keys.entry(place);
        let (before, is_expired) = (Due::of(old), old.is_expired(time_ms));
        if is_expired {
            *self.expired_count.get_mut() += 1;
            self.expired.push(old.to_stored());
        } else if expiry == Expiry::Keep {
            entry.expire_at = old.expire_at;
        }
        self.expiries.update(key, before, Due::of_new(&entry));
        self.recent.note(key);
        (self.noted).note(key, || is_document(old.value) || is_new_document(&entry));
        self.keys.replace(place, entry, &mut self.garbage);
        is_expired
    }

    /// Calls `change` on the key's value: see [`WriteContext::update`](crate::WriteContext).
    /// Returns `None` if the value has another type.
    pub(crate) fn update<T: DataType, R>(
        &mut self,
        key: &[u8],
        version: u64,
        time_ms: u64,
        change: impl FnOnce(&mut T) -> (R, Option<KeyEvent>),
    ) -> Option<Updated<R>> {
        let Some(place) = self.find_live(key, time_ms) else {
            let mut value = T::default();
            let (result, event) = change(&mut value);
            let event = event.filter(|_| !value.is_absent());
            if event.is_some() {
                let value = NewValue::Value(StoredValue::Resident(value.into()));
                self.set(key, value, Expiry::Clear, version, time_ms);
            }
            return Some(Updated {
                result,
                event,
                is_created: event.is_some(),
                is_removed: false,
            });
        };
        let mut grown_bytes = 0;
        self.keys.entry(place).value.is::<T>().then_some(())?;
        let (result, event, is_removed) = self.change(place, |entry| {
            let value = T::of_mut(entry.value.warm()).expect("the type was checked");
            let before = cfg!(debug_assertions).then(|| value.rolling_hash());
            let bytes_before = value.data_bytes();
            let (result, event) = change(value);
            grown_bytes = value.data_bytes().saturating_sub(bytes_before);
            if event.is_none() {
                assert!(
                    before.is_none_or(|before| before == value.rolling_hash()),
                    "a change without an event"
                );
                return (result, event, false);
            }
            if event != Some(KeyEvent::Hidden) {
                entry.version = version;
            }
            (
                result,
                event,
                value.is_absent() || value.is_expired(time_ms),
            )
        });
        self.garbage.make_room(|| grown_bytes);
        if is_removed {
            self.remove_at(place);
        }
        Some(Updated {
            result,
            event,
            is_created: false,
            is_removed,
        })
    }

    /// Sets or clears the expiry of a key. Returns true if the key exists.
    pub(crate) fn set_expire_at(
        &mut self,
        key: &[u8],
        expire_at: Option<u64>,
        version: u64,
        time_ms: u64,
    ) -> bool {
        let Some(place) = self.find_live(key, time_ms) else {
            return false;
        };
        self.change(place, |entry| {
            entry.version = version;
            entry.expire_at = expire_at.and_then(NonZeroU64::new);
        });
        true
    }

    /// Removes a key. Returns true if it existed.
    pub(crate) fn remove(&mut self, key: &[u8], time_ms: u64) -> bool {
        let place = self.find_live(key, time_ms);
        if let Some(place) = place {
            self.remove_at(place);
        }
        place.is_some()
    }

    /// Removes a key and returns its entry.
    pub(crate) fn take(&mut self, key: &[u8], time_ms: u64) -> Option<Entry> {
        let place = self.find_live(key, time_ms)?;
        Some(self.take_at(place))
    }

    /// Processes the earliest expiry if it is due. Removes the key, or up to `count_max` parts of
    /// its value. A key that remains gets `version`.
    pub(crate) fn remove_first_expired(
        &mut self,
        version: u64,
        time_ms: u64,
        count_max: usize,
    ) -> Option<ExpiredFirst> {
        let key = self.first_expired(time_ms)?;
        let place = self.keys.find(key);
        let place = place
            .unwrap_or_else(|_| panic!("{key:?} is in the expiry index but not in the keyspace"));
        let entry = self.keys.entry(place);
        if entry.is_expired(time_ms) {
            let is_due = entry.expire_at().is_some_and(|at| at <= time_ms);
            *self.expired_count.get_mut() += 1;
            let entry = self.take_at(place);
            return Some(ExpiredFirst {
                key: entry.key.clone(),
                removed: Some(entry),
                count: 1,
                events: match is_due {
                    true => &[KeyEvent::Expired],
                    false => &[KeyEvent::HEXPIRED, KeyEvent::DEL],
                },
            });
        }
        let (key, count) = self.change(place, |entry| {
            entry.version = version;
            let count = entry.value.warm().remove_expired(time_ms, count_max);
            (entry.key.clone(), count)
        });
        Some(ExpiredFirst {
            key,
            count,
            events: &[KeyEvent::HEXPIRED],
            removed: None,
        })
    }

    /// Returns true if [`Database::take_expired`] has any keys.
    pub(crate) fn has_expired(&self) -> bool {
        !self.expired.is_empty()
    }

    /// Returns the expired entries that commands have removed since the last call. The caller discards their values.
    pub(crate) fn take_expired(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.expired)
    }

    /// Restores an earlier entry of a key.
    pub(crate) fn restore(&mut self, key: &[u8], entry: Option<Entry>) {
        // The stopped command may have left the event of an expired key behind.
        for entry in self.expired.drain(..) {
            self.garbage.add_value(entry.value);
        }
        if let Ok(place) = self.keys.find(key) {
            self.remove_at(place);
        }
        if let Some(mut entry) = entry
            && let Err(place) = self.keys.find(key)
        {
            entry.value.rebale(self.spill.as_ref());
            let entry = NewEntry {
                key,
                value: entry.value.into(),
                version: entry.version,
                expire_at: entry.expire_at,
            };
            self.insert(place, entry);
        }
    }

    pub(crate) fn clear(&mut self) {
        if self.keys.key_count() > 0 {
            self.recent.note_all();
            self.noted.note_all();
            let expiries = std::mem::take(&mut self.expiries);
            self.garbage.add_database(self.keys.take_all(), expiries);
        }
    }

    /// Moves all keys into a new database.
    pub(crate) fn take_contents(&mut self) -> Database {
        self.recent.note_all();
        self.noted.note_all();
        Database {
            expiries: std::mem::take(&mut self.expiries),
            ..Database::from_parts(self.keys.take(), Expiries::default())
        }
    }

    /// Undoes [`Database::take_contents`], and drops the keys that were added since.
    pub(crate) fn put_contents(&mut self, contents: Database) {
        self.clear();
        self.noted.note_all();
        (self.keys, self.expiries) = (contents.keys, contents.expiries);
    }

    /// Fails the confirmation of earlier reads of a key, also of an absent one.
    pub(crate) fn note_change(&mut self, key: &[u8]) {
        self.recent.note(key);
    }

    /// Queues data to be freed later.
    pub(crate) fn discard(&mut self, garbage: Garbage) {
        self.garbage.add(garbage);
    }

    /// Queues a value to be freed later.
    pub(crate) fn discard_value(&mut self, value: StoredValue) {
        self.garbage.add_value(value);
    }

    /// Queues the contents of another database to be freed later.
    pub(crate) fn discard_database(&mut self, mut database: Database) {
        database.clear();
        self.garbage.append(database.garbage);
    }

    /// See [`Keyspace::settle_patches`].
    pub(crate) fn settle_patches(&mut self, position: Position) -> Option<Position> {
        let garbage = &mut self.garbage;
        self.keys
            .settle_patches(position, |discarded| garbage.add(discarded))
    }

    pub(crate) fn set_spill(&mut self, spill: Option<Arc<Spill>>) {
        self.spill = spill;
    }

    /// See [`Keyspace::sweep`]. Documents stay in memory if an index may share them.
    pub(crate) fn sweep(
        &mut self,
        from: Position,
        sweep: &mut Sweep<'_>,
        keeps: &mut Keeps<'_>,
    ) -> Option<Position> {
        self.keys.sweep(from, sweep, &mut |key, value| {
            (is_document(ValueRef::Whole(value)) && self.noted.covers(key)) || keeps(key, value)
        })
    }

    /// See [`Keyspace::find_sparse`].
    pub(crate) fn find_sparse(&mut self, from: Position) -> (SparseKeys, Option<Position>) {
        self.keys.find_sparse(from)
    }

    /// See [`Keyspace::repack`].
    pub(crate) fn repack(&mut self, sparse: SparseKeys, spill: &Arc<Spill>) {
        self.keys.repack(sparse, spill);
    }

    /// Brings a key's cold value back into memory, unless that would wait for the disk. After `spill no`,
    /// does the same for the first bale of a backlog.
    pub(crate) fn warm_if_read(&mut self, key: &[u8]) {
        let Ok(place) = self.keys.find(key) else {
            return;
        };
        let value = self.keys.entry(place).value;
        if let Some(slot) = value.cold().map(|it| it.bale().request(false))
            && slot.is_ready()
        {
            // An index then drops its own copy.
            self.noted.note(key, || is_document(value));
            self.keys.change(place, |entry| _ = entry.value.warm());
        } else if self.spill.is_none() {
            self.keys.change(place, |entry| entry.value.rebale(None));
        }
    }

    /// Frees some removed data: see [`GarbageQueue::free`].
    pub(crate) fn free_garbage(&mut self, nodes_max: &mut usize) -> bool {
        self.garbage.free(nodes_max)
    }

    pub(crate) fn add_expired_count(&mut self, count: u64) {
        *self.expired_count.get_mut() += count;
    }

    pub(crate) fn reset_expired_count(&self) {
        self.expired_count.set(0);
    }

    /// The entry of a key that is not expired.
    #[inline]
    pub(crate) fn live(&self, key: &[u8], time_ms: u64) -> Option<EntryRef<'_>> {
        self.raw(key).filter(|entry| !entry.is_expired(time_ms))
    }

    /// The entry of a key, expired or not.
    #[inline]
    pub(crate) fn raw(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.keys.lookup(key)
    }

    /// Returns the keyspace, including expired keys.
    pub(crate) fn keys(&self) -> &Keyspace {
        &self.keys
    }

    /// Estimates the allocations of the keys and of their index of expiries.
    pub(crate) fn estimated_bytes(&self) -> u64 {
        self.keys.estimated_bytes() + self.expiries.heap_bytes() as u64
    }

    /// Counts the removed values and segments that are not freed yet.
    pub(crate) fn garbage_count(&self) -> usize {
        self.garbage.part_count()
    }

    pub(crate) fn recent(&self) -> &RecentKeys {
        &self.recent
    }

    pub(crate) fn noted(&self) -> &NotedKeys {
        &self.noted
    }

    /// The keys that have a time to live, in the order of expiry.
    pub(crate) fn volatile(&self) -> &Schedule {
        &self.expiries.volatile
    }

    /// Returns the key with the earliest expiry, if that is due.
    pub(crate) fn first_expired(&self, time_ms: u64) -> Option<&[u8]> {
        let (_, key) = self.expiries.first().filter(|(at, _)| *at <= time_ms)?;
        Some(key)
    }

    pub(crate) fn next_expiry(&self) -> Option<u64> {
        self.expiries.first().map(|(expire_at, _)| expire_at)
    }

    /// Counts the keys that have an expiry or an expiring field.
    pub(crate) fn expires_count(&self) -> usize {
        self.expiries.len()
    }

    /// The number of keys that were removed because they expired, since the last reset.
    pub(crate) fn expired_count(&self) -> u64 {
        self.expired_count.get()
    }

    /// Finds a key. Removes it and returns `None` if it has expired.
    fn find_live(&mut self, key: &[u8], time_ms: u64) -> Option<Place> {
        let place = self.keys.find(key).ok()?;
        if self.keys.entry(place).is_expired(time_ms) {
            let entry = self.take_at(place);
            *self.expired_count.get_mut() += 1;
            self.expired.push(entry);
            return None;
        }
        Some(place)
    }

    fn insert(&mut self, place: Place, entry: NewEntry<'_>) {
        self.expiries.update(entry.key, None, Due::of_new(&entry));
        self.recent.note(entry.key);
        self.noted.note(entry.key, || is_new_document(&entry));
        self.keys.insert(place, entry);
    }

    /// Calls `change` on an entry, and updates the index of expiries.
    #[inline]
    fn change<R>(&mut self, place: Place, change: impl FnOnce(&mut Entry) -> R) -> R {
        let changed = self.keys.change(place, |entry| {
            self.recent.note(&entry.key);
            (self.noted).note(&entry.key, || is_document(entry.view().value));
            let before = Due::of(entry.view());
            // The budget may stop the change halfway. The undo must then find the key in order.
            let changed = catch_unwind(AssertUnwindSafe(|| change(entry)));
            entry.value.rebale(self.spill.as_ref());
            (self.expiries).update(&entry.key, before, Due::of(entry.view()));
            changed
        });
        changed.unwrap_or_else(|stop| resume_unwind(stop))
    }

    fn remove_at(&mut self, place: Place) {
        let entry = self.take_at(place);
        self.garbage.add_value(entry.value);
    }

    fn take_at(&mut self, place: Place) -> Entry {
        let entry = self.keys.remove(place);
        self.recent.note(&entry.key);
        (self.noted).note(&entry.key, || is_document(entry.view().value));
        self.expiries
            .update(&entry.key, Due::of(entry.view()), None);
        entry
    }
}

/// Returns true if a search index can have a value.
fn is_document(value: ValueRef<'_>) -> bool {
    value.is::<HashValue>() || value.is::<JsonValue>()
}

fn is_new_document(entry: &NewEntry<'_>) -> bool {
    matches!(&entry.value, NewValue::Value(value) if is_document(value.view()))
}

impl Defrag for Database {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.noted = std::mem::take(&mut self.noted);
        mover.parts(&mut [&mut self.keys, &mut self.expiries]);
        self.noted = std::mem::take(&mut mover.noted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::keyspace::Placement;
    use crate::data::values::StringValue;

    #[test]
    fn an_update_without_an_event_changes_no_version_and_makes_no_key() {
        let keys = Keyspace::of_kind(Placement::new([0; 16]), None);
        let mut database = Database::from_parts(keys, Expiries::default());
        let looks = |string: &mut StringValue| (string.length(), None);
        let updated = database.update(b"key", 5, 1, looks).expect("no other type");
        assert_eq!((updated.result, database.keys().key_count()), (0, 0));
        database.set(b"key", b"text".as_slice().into(), Expiry::At(10), 6, 1);
        let updated = database.update(b"key", 7, 1, looks).expect("no other type");
        let entry = database.raw(b"key").expect("it is there");
        assert_eq!((updated.result, entry.version), (4, 6));
        let grows = |string: &mut StringValue| {
            string.make_mut().push(b's');
            ((), Some(KeyEvent::String("append")))
        };
        database.update(b"key", 8, 1, grows);
        let entry = database.raw(b"key").expect("it is there");
        assert_eq!((entry.version, entry.expire_at()), (8, Some(10)));
        assert_eq!(
            *entry.value.unpack(),
            StringValue::from_bytes(b"texts").into()
        );
    }
}
