//! The formula for the size of the data.
//!
//! It is part of the log's meaning, so a change needs a new feature level. The allocations of a
//! value stay below twice its count: `tests/resident.rs` checks that.

use super::keyspace::Entry;
use super::values::{StringValue, Value};

/// The lowest feature level at which [`Count::overhead_bytes`] counts.
const OVERHEAD_LEVEL: u32 = 5;

/// Bytes counted for a key's place in the keyspace.
pub(crate) const KEY_BYTES: usize = 80;

/// Bytes counted for a key's place in the index of expiries.
const EXPIRY_BYTES: usize = 48;

/// Bytes counted for the head of a collection.
pub(crate) const COLLECTION_BYTES: usize = 32;

/// Counts a record of the system database, whose size depends on its table.
pub(crate) type RecordCounter = fn(&Entry, &StringValue) -> Count;

/// The size of some entries.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Count {
    /// The bytes that count at every feature level.
    pub(crate) bytes: u64,
    /// The heads of nested collections, and the indexes of the system database.
    pub(crate) overhead_bytes: u64,
    /// The part of `bytes` that may grow in a full store: scripts and consumer groups.
    pub(crate) reserve_bytes: u64,
    /// The part of `bytes` and `overhead_bytes` that belongs to keys with a time to live.
    pub(crate) volatile_bytes: u64,
}

impl Count {
    /// Adds an entry, in constant time unless it belongs to the system database.
    #[inline]
    pub(crate) fn add(&mut self, entry: &Entry, counter: Option<RecordCounter>) {
        self.change(entry, counter, |sum, bytes| *sum += bytes);
    }

    #[inline]
    pub(crate) fn subtract(&mut self, entry: &Entry, counter: Option<RecordCounter>) {
        self.change(entry, counter, |sum, bytes| *sum -= bytes);
    }

    /// Returns the bytes that count at a feature level.
    pub(crate) fn at_level(self, feature_level: u32) -> u64 {
        match feature_level {
            ..OVERHEAD_LEVEL => self.bytes,
            _ => self.bytes + self.overhead_bytes,
        }
    }

    #[inline]
    fn change(
        &mut self,
        entry: &Entry,
        counter: Option<RecordCounter>,
        apply: impl Fn(&mut u64, u64),
    ) {
        let count = match (&entry.value, counter) {
            (Value::String(_), None) => {
                let bytes = entry_bytes(entry);
                if entry.expire_at.is_some() {
                    apply(&mut self.volatile_bytes, bytes);
                }
                return apply(&mut self.bytes, bytes);
            }
            (Value::String(record), Some(count)) => count(entry, record),
            _ => Count::of_collection(entry),
        };
        apply(&mut self.bytes, count.bytes);
        apply(&mut self.overhead_bytes, count.overhead_bytes);
        apply(&mut self.reserve_bytes, count.reserve_bytes);
        apply(&mut self.volatile_bytes, count.volatile_bytes);
    }

    fn of_collection(entry: &Entry) -> Count {
        let (key, bytes) = (&*entry.key, entry_bytes(entry));
        let (overhead_bytes, reserve_bytes) = match &entry.value {
            Value::Hash(hash) if hash.has_times() => (128 + EXPIRY_BYTES + key.len(), 0),
            Value::SortedSet(zset) if zset.is_large() => (64, 0),
            Value::Stream(stream) => {
                let groups = stream.group_bytes();
                let heads = 32 * stream.name_list_count() + groups.map_or(0, |_| 384);
                (heads, groups.unwrap_or(0) as u64)
            }
            _ => (0, 0),
        };
        Count {
            bytes,
            overhead_bytes: overhead_bytes as u64,
            reserve_bytes,
            volatile_bytes: entry.expire_at.map_or(0, |_| bytes + overhead_bytes as u64),
        }
    }
}

/// Returns the bytes that an entry counts at every feature level, in constant time.
pub(crate) fn entry_bytes(entry: &Entry) -> u64 {
    let expiry = entry
        .expire_at
        .map_or(0, |_| EXPIRY_BYTES + entry.key.len());
    (KEY_BYTES + entry.key.len() + expiry + entry.value.data_bytes()) as u64
}
