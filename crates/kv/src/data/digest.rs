//! A digest of the data, to compare replicas, and for DEBUG DIGEST.

use std::fmt;
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use super::keyspace::EntryRef;
use super::values::Value;
use crate::work::meter;

/// The number of 64-bit lanes needed for the 40 hexadecimal digits that Redis prints.
const LANE_COUNT: usize = 3;

/// A digest of a set of keys. It is a sum, so it does not depend on the keys' order, which varies
/// between clusters. It is not cryptographic.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Digest([u64; LANE_COUNT]);

impl Digest {
    /// Hashes a value's type and content, independently of its representation.
    pub(crate) fn of_value(value: &Value) -> Self {
        charge(value);
        Digest::of(|hasher| value.digest(hasher))
    }

    /// The digest of what clients see of an entry.
    pub(crate) fn of_entry(database: u8, entry: EntryRef<'_>) -> Self {
        let value = entry.value.unpack();
        charge(&value);
        Digest::of(|hasher| hash_visible(database, entry, &value, hasher))
    }

    /// The digest of an entry with its version.
    pub(crate) fn of_versioned_entry(database: u8, entry: EntryRef<'_>) -> Self {
        let value = entry.value.unpack();
        Digest::of(|hasher| {
            hasher.write_u64(entry.version);
            hash_visible(database, entry, &value, hasher);
        })
    }

    /// Adds the digest of a disjoint set.
    pub(crate) fn add(&mut self, other: &Digest) {
        for (lane, other) in self.0.iter_mut().zip(other.0) {
            *lane = lane.wrapping_add(other);
        }
    }

    /// Folds all lanes into one number.
    pub(crate) fn fold(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        self.0.iter().for_each(|lane| hasher.write_u64(*lane));
        hasher.finish()
    }

    fn of(feed: impl Fn(&mut SipHasher13)) -> Self {
        let mut number = 0;
        Digest([(); LANE_COUNT].map(|()| {
            number += 1;
            let mut hasher = SipHasher13::new_with_keys(number, 0);
            feed(&mut hasher);
            hasher.finish()
        }))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second, third] = self.0;
        write!(formatter, "{first:016x}{second:016x}{:08x}", third >> 32)
    }
}

/// Charges for hashing a value in all lanes, which is slower than reading it.
fn charge(value: &Value) {
    meter::charge(LANE_COUNT * (value.element_count() + value.data_bytes() / 32));
}

fn hash_visible(database: u8, entry: EntryRef<'_>, value: &Value, hasher: &mut SipHasher13) {
    hasher.write_u8(database);
    hasher.write_u64(entry.key.len() as u64);
    hasher.write(entry.key);
    hasher.write_u64(entry.expire_at().unwrap_or(0));
    value.digest(hasher);
}

/// Hashes a data set: see [`Store::state_hash`](crate::Store::state_hash).
pub(crate) fn state_hash<'a>(
    applied: u64,
    time_ms: u64,
    entries: impl Iterator<Item = (u8, EntryRef<'a>)>,
) -> u64 {
    let mut all = Digest::default();
    for (number, entry) in entries {
        all.add(&Digest::of_versioned_entry(number, entry));
    }
    let mut hasher = SipHasher13::new();
    hasher.write_u64(applied);
    hasher.write_u64(time_ms);
    hasher.write_u64(all.fold());
    hasher.finish()
}
