//! The formula for the size of the data.
//!
//! It is part of the log's meaning, so a change needs a new feature level. The allocations of a
//! value stay below twice its count: `tests/resident.rs` checks that.

use crate::keyspace::Entry;
use crate::meter;
use crate::types::{StringValue, Value};
use crate::waits;

/// The lowest feature level at which [`Count::overhead_bytes`] counts.
const OVERHEAD_LEVEL: u32 = 5;

/// Bytes counted for a key's place in the keyspace.
pub(super) const KEY_BYTES: usize = 80;

/// Bytes counted for a key's place in the index of expiries.
const EXPIRY_BYTES: usize = 48;

/// Bytes counted for the head of a collection.
pub(crate) const COLLECTION_BYTES: usize = 32;

/// The prefix of the keys in which the limit keeps its own state. They do not count.
const BOOKKEEPING_PREFIX: &[u8] = b"memory:";

/// The size of some entries.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Count {
    /// The bytes that count at every feature level.
    bytes: u64,
    /// The heads of nested collections, and the indexes of the system database.
    overhead_bytes: u64,
    /// The part of `bytes` that may grow in a full store: scripts and consumer groups.
    pub(super) reserve_bytes: u64,
}

impl Count {
    /// Adds an entry, in constant time unless it belongs to the system database.
    #[inline]
    pub(crate) fn add(&mut self, entry: &Entry, is_system: bool) {
        self.change(entry, is_system, |sum, bytes| *sum += bytes);
    }

    #[inline]
    pub(crate) fn subtract(&mut self, entry: &Entry, is_system: bool) {
        self.change(entry, is_system, |sum, bytes| *sum -= bytes);
    }

    /// Returns the bytes that count at a feature level.
    pub(crate) fn at_level(self, feature_level: u32) -> u64 {
        match feature_level {
            ..OVERHEAD_LEVEL => self.bytes,
            _ => self.bytes + self.overhead_bytes,
        }
    }

    #[inline]
    fn change(&mut self, entry: &Entry, is_system: bool, apply: impl Fn(&mut u64, u64)) {
        if !is_system && matches!(entry.value, Value::String(_)) {
            return apply(&mut self.bytes, entry_bytes(entry));
        }
        let count = Count::of(entry);
        apply(&mut self.bytes, count.bytes);
        apply(&mut self.overhead_bytes, count.overhead_bytes);
        apply(&mut self.reserve_bytes, count.reserve_bytes);
    }

    /// Counts a collection, or a string of the system database.
    fn of(entry: &Entry) -> Count {
        let (key, bytes) = (&*entry.key, entry_bytes(entry));
        let (overhead_bytes, reserve_bytes) = match &entry.value {
            Value::String(_) if is_bookkeeping(key) => return Count::default(),
            Value::String(_) if key.starts_with(b"script:") => (0, bytes),
            Value::String(record) => (meter::free(|| index_bytes(key, record)), 0),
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

/// Returns true if a key of the system database holds the limit's own state.
pub(crate) fn is_bookkeeping(key: &[u8]) -> bool {
    key.starts_with(BOOKKEEPING_PREFIX)
}

/// Estimates the parsed form that a store keeps beside a record of the system database.
fn index_bytes(key: &[u8], record: &StringValue) -> usize {
    if key.starts_with(b"wait:") {
        let bytes_of = |key: &&[u8]| 256 + key.len();
        record.with_bytes(|record| waits::with_keys(record, |it| it.iter().map(bytes_of).sum()))
    } else if key.starts_with(b"user:") {
        // An id of eight bytes comes first. Then each selector is a line, and each rule a word.
        let bytes_of = |byte: &u8| match byte {
            b'\n' => 256,
            b' ' => 48,
            _ => 1,
        };
        let rules: usize = record.with_bytes(|record| record.iter().skip(8).map(bytes_of).sum());
        2 * key.len() + rules
    } else if key.starts_with(b"library:") {
        // The number of functions comes first. The index holds the library's name for each.
        let count = record.with_head(|head| head.first_chunk().copied().map(u32::from_le_bytes));
        count.unwrap_or(0) as usize * (192 + key.len()) + key.len() + record.length()
    } else {
        0
    }
}
