//! The formula for the size of the data.
//!
//! It is part of the log's meaning, so a change needs a new feature level. The allocations of a
//! value stay below twice its count: `tests/resident.rs` checks that.

use super::keyspace::EntryRef;
use super::tree::BACKLOG_BYTES_MIN;
use super::values::{ColdValue, Value, ValueRef};

/// Bytes counted for a key's place in the keyspace.
const KEY_BYTES: usize = 80;

/// The same for a small key, from [`levels::RECORDS`] on.
const SMALL_KEY_BYTES: usize = 40;

/// The longest name of a small key.
pub(super) const SMALL_KEY_BYTES_MAX: usize = 255;

/// The most bytes that the value of a small key counts.
pub(super) const SMALL_BYTES_MAX: usize = 320;

/// Bytes counted for a key's place in the index of expiries.
const EXPIRY_BYTES: usize = 48;

/// Bytes counted for the head of a collection.
pub(crate) const COLLECTION_BYTES: usize = 32;

/// Counts a record of the system database, whose size depends on its table. Returns `None` if it counts as a key.
pub(crate) type RecordCounter = fn(EntryRef<'_>) -> Option<Count>;

/// The size of some entries.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Count {
    /// The bytes that count at the first feature level.
    pub(crate) bytes: u64,
    /// The heads of nested collections, and the indexes of the system database.
    pub(crate) overhead_bytes: u64,
    /// The part of `bytes` that may grow in a full store: scripts and consumer groups.
    pub(crate) rationed_bytes: u64,
    /// The part of `bytes` and `overhead_bytes` that belongs to keys with a time to live.
    pub(crate) volatile_bytes: u64,
    /// The part of `bytes` that belongs to the records of loans.
    pub(crate) loan_bytes: u64,
    /// The number of small keys.
    pub(crate) small_count: u64,
    /// The number of small keys with a time to live.
    pub(crate) small_volatile_count: u64,
    /// The part of `bytes` that any node can spill: see [`spillable_bytes`].
    pub(crate) spillable_bytes: u64,
    /// The part of `bytes` that belongs to keys that are not small. No entry depends on it.
    pub(crate) whole_bytes: u64,
    /// The part of those that this node has in bales, and the part that it could add to them. Replicas differ in both.
    pub(crate) baled_bytes: u64,
    pub(crate) loose_bytes: u64,
}

impl Count {
    /// Adds an entry, in constant time unless it belongs to the system database.
    #[inline]
    pub(crate) fn add(&mut self, entry: EntryRef<'_>, counter: Option<RecordCounter>) {
        self.change(entry, counter, |sum, bytes| *sum += bytes);
    }

    #[inline]
    pub(crate) fn subtract(&mut self, entry: EntryRef<'_>, counter: Option<RecordCounter>) {
        self.change(entry, counter, |sum, bytes| *sum -= bytes);
    }

    /// Adds the entries of another count.
    pub(crate) fn join(&mut self, other: Count) {
        self.combine(other, |sum, bytes| *sum += bytes);
    }

    /// Returns the bytes that count at a feature level.
    pub(crate) fn at_level(self, feature_level: u32) -> u64 {
        match feature_level {
            ..levels::OVERHEAD => self.bytes,
            _ => self.bytes + self.overhead_bytes - self.small_count * saved_bytes(feature_level),
        }
    }

    /// Returns the bytes that keys with a time to live count at a feature level.
    pub(crate) fn volatile_at_level(self, feature_level: u32) -> u64 {
        self.volatile_bytes - self.small_volatile_count * saved_bytes(feature_level)
    }

    #[inline]
    fn change(
        &mut self,
        entry: EntryRef<'_>,
        counter: Option<RecordCounter>,
        apply: impl Fn(&mut u64, u64),
    ) {
        let count = match (entry.value, counter.and_then(|count| count(entry))) {
            (_, Some(count)) => count,
            // Most large values are strings, and every SET passes here twice.
            (ValueRef::Whole(Value::String(string)), _)
                if string.is_longer_than(SMALL_BYTES_MAX) =>
            {
                let (bytes, length) = (entry_bytes(entry), string.length());
                if entry.expire_at.is_some() {
                    apply(&mut self.volatile_bytes, bytes);
                }
                if ColdValue::BYTES.contains(&length) {
                    apply(&mut self.loose_bytes, length as u64);
                    apply(&mut self.spillable_bytes, (length - SMALL_BYTES_MAX) as u64);
                }
                apply(&mut self.whole_bytes, bytes);
                return apply(&mut self.bytes, bytes);
            }
            (ValueRef::Whole(_) | ValueRef::Cold(_), _) if !entry.is_small() => {
                Count::of_whole(entry)
            }
            _ => {
                let bytes = entry_bytes(entry);
                if entry.expire_at.is_some() {
                    apply(&mut self.volatile_bytes, bytes);
                    apply(&mut self.small_volatile_count, 1);
                }
                apply(&mut self.small_count, 1);
                return apply(&mut self.bytes, bytes);
            }
        };
        let whole_bytes = count.bytes;
        self.combine(
            Count {
                whole_bytes,
                ..count
            },
            apply,
        );
    }

    #[inline]
    fn combine(&mut self, other: Count, apply: impl Fn(&mut u64, u64)) {
        apply(&mut self.bytes, other.bytes);
        apply(&mut self.overhead_bytes, other.overhead_bytes);
        apply(&mut self.rationed_bytes, other.rationed_bytes);
        apply(&mut self.volatile_bytes, other.volatile_bytes);
        apply(&mut self.loan_bytes, other.loan_bytes);
        apply(&mut self.small_count, other.small_count);
        apply(&mut self.small_volatile_count, other.small_volatile_count);
        apply(&mut self.spillable_bytes, other.spillable_bytes);
        apply(&mut self.whole_bytes, other.whole_bytes);
        apply(&mut self.baled_bytes, other.baled_bytes);
        apply(&mut self.loose_bytes, other.loose_bytes);
    }

    fn of_whole(entry: EntryRef<'_>) -> Count {
        let (key, bytes) = (entry.key, entry_bytes(entry));
        let (overhead_bytes, rationed_bytes) = match entry.value {
            ValueRef::Whole(Value::Hash(hash)) if hash.has_times() => {
                (128 + EXPIRY_BYTES + key.len(), 0)
            }
            ValueRef::Whole(Value::SortedSet(zset)) if zset.is_large() => (64, 0),
            ValueRef::Whole(Value::Stream(stream)) => {
                let groups = stream.group_bytes();
                let heads = 32 * stream.name_list_count() + groups.map_or(0, |_| 384);
                (heads, groups.unwrap_or(0) as u64)
            }
            _ => (0, 0),
        };
        let (baled_bytes, loose_bytes) = entry.value.baled_and_loose_bytes();
        Count {
            bytes,
            spillable_bytes: spillable_bytes(entry.value),
            baled_bytes: baled_bytes as u64,
            loose_bytes: loose_bytes as u64,
            overhead_bytes: overhead_bytes as u64,
            rationed_bytes,
            volatile_bytes: entry.expire_at.map_or(0, |_| bytes + overhead_bytes as u64),
            ..Count::default()
        }
    }
}

/// Returns the bytes that an entry counts at the first feature level, in constant time.
#[inline]
pub(crate) fn entry_bytes(entry: EntryRef<'_>) -> u64 {
    let expiry = entry
        .expire_at
        .map_or(0, |_| EXPIRY_BYTES + entry.key.len());
    (KEY_BYTES + entry.key.len() + expiry + entry.value.data_bytes()) as u64
}

/// Returns the counted bytes of a value that any node can spill, whether this one has or not.
///
/// They exclude the size to which a value can shrink before it must stay in memory. So no deletion enlarges the rest.
#[inline]
pub(crate) fn spillable_bytes(value: ValueRef<'_>) -> u64 {
    let (bytes, kept_bytes) = match value {
        ValueRef::Whole(Value::List(_)) => (value.data_bytes(), BACKLOG_BYTES_MIN),
        ValueRef::Whole(Value::Stream(it)) => (it.baled_and_entry_bytes().1, BACKLOG_BYTES_MIN),
        _ if value.is_eligible() => (value.data_bytes(), SMALL_BYTES_MAX),
        _ => (0, 0),
    };
    bytes.saturating_sub(kept_bytes) as u64
}

/// Returns [`entry_bytes`] of a client's key at a feature level.
pub(crate) fn entry_bytes_at_level(entry: EntryRef<'_>, feature_level: u32) -> u64 {
    entry_bytes(entry) - u64::from(entry.is_small()) * saved_bytes(feature_level)
}

/// Returns the fewest bytes that a key counts at a feature level.
#[inline]
pub(crate) fn key_bytes_min(feature_level: u32) -> usize {
    match feature_level {
        ..levels::RECORDS => KEY_BYTES,
        _ => SMALL_KEY_BYTES,
    }
}

/// Returns the bytes by which a small key counts less than [`entry_bytes`] at a feature level.
#[inline]
fn saved_bytes(feature_level: u32) -> u64 {
    (KEY_BYTES - key_bytes_min(feature_level)) as u64
}
