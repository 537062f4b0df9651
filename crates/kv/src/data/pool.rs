//! Restores the sharing of memory while a snapshot loads.
//!
//! COPY shares the parts of a value, but a snapshot holds each copy in full. A node could therefore
//! hold data that it cannot load. So the loader looks up each large part by its hash, and uses an
//! equal part that it has loaded before.
//!
//! Looking up small parts would slow down every start. COPY duplicates them instead. JSON cannot
//! do so, and has [its own tables](KnownParts).
//!
//! Most parts have no copy, and a table of all would take up to a seventh of their memory. So a large table takes only a
//! sample of new parts, and grows further by the bytes that it saves. The first copy of a part can then stay unshared.
//! A node has room for that, because it counts copies in full.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use hashbrown::HashTable;

use super::rolling;
use super::values::Value;
use super::values::json::KnownParts;
use crate::spill::Spill;

/// The smallest string or strip that values share.
pub(crate) const SHARED_BYTES_MIN: usize = 512;

/// The table of bytes takes this many parts, and then one of each [`SAMPLE_STEP`].
const FIRST_PARTS: usize = if cfg!(test) { 10_000 } else { 100_000 };
const SAMPLE_STEP: usize = 16;

/// The most memory of a place in that table, at the moment when it grows.
const PLACE_BYTES_MAX: usize = 86;

/// The parts that were loaded so far. The default pool is closed: it keeps and finds nothing.
#[derive(Default)]
pub(crate) struct Pool {
    /// Keeps clients from choosing the places in the tables. `None` if the pool is closed.
    seed: Option<u64>,
    /// Strings and strips.
    bytes: Table<[u8]>,
    /// The lookups in that table that have found nothing, and the bytes that the others have saved.
    miss_count: usize,
    saved_bytes: usize,
    /// Chunks, shelves, inner nodes and sets of integers.
    others: Table<dyn Any + Send + Sync>,
    /// `None` if the pool is closed.
    pub(crate) json: Option<KnownParts>,
    /// Takes the middles of backlogs. Invariant: the pool is then closed, because it would keep their parts in memory.
    pub(crate) spill: Option<Arc<Spill>>,
}

/// Parts with their keys. Only the first part with a key is kept, so collisions cost no time.
type Table<T> = HashTable<(u64, Arc<T>)>;

impl Pool {
    pub(crate) fn open(secret: [u8; 16]) -> Self {
        let seed = rolling::of_bytes(rolling::SEEDS[0], &secret);
        Pool {
            seed: Some(seed),
            json: Some(KnownParts::new(seed)),
            ..Pool::default()
        }
    }

    /// Shares a string if it is long, and otherwise makes sure that it has one owner.
    pub(crate) fn share_string(&mut self, string: &mut Arc<[u8]>) {
        const END_BYTES: usize = 32;
        let length = string.len();
        if length < SHARED_BYTES_MIN {
            return unshare(string);
        }
        // The ends tell most strings apart, so most are not read in full.
        let ends = [&string[..END_BYTES], &string[length - END_BYTES..]].map(hash_of);
        let hash = hash_of_parts(ends.into_iter().chain([length as u64]));
        if !self.share_bytes(hash, string, length) {
            self.share_bytes(hash_of(string), string, length);
        }
    }

    /// Replaces `part` with a known one that has the same first `length` bytes, or may keep it. Returns
    /// false if a different part has this hash.
    pub(crate) fn share_bytes(&mut self, hash: u64, part: &mut Arc<[u8]>, length: usize) -> bool {
        let Some(key) = self.key(hash) else {
            return true;
        };
        let Some((_, known)) = self.bytes.find(key, |(other, _)| *other == key) else {
            self.miss_count += 1;
            let earned_count = self.miss_count / SAMPLE_STEP + self.saved_bytes / PLACE_BYTES_MAX;
            if self.bytes.len() < FIRST_PARTS + earned_count {
                first_with(&mut self.bytes, key, || Arc::clone(part));
            }
            return true;
        };
        if !Arc::ptr_eq(known, part) && known.starts_with(&part[..length]) {
            *part = Arc::clone(known);
            self.saved_bytes += length;
        }
        Arc::ptr_eq(known, part)
    }

    /// Replaces `part` with an equal known one, or keeps it.
    pub(crate) fn share<T: Any + Send + Sync>(
        &mut self,
        hash: u64,
        part: &mut Arc<T>,
        is_equal: impl FnOnce(&T, &T) -> bool,
    ) {
        let Some(key) = self.key(hash) else {
            return;
        };
        let known = first_with(&mut self.others, key, || Arc::clone(part) as _);
        if let Ok(known) = Arc::clone(known).downcast::<T>()
            && !Arc::ptr_eq(&known, part)
            && is_equal(&known, part)
        {
            *part = known;
        }
    }

    /// Returns true if [`Pool::share_bytes`] has kept a part with this hash.
    pub(crate) fn has_bytes(&self, hash: u64) -> bool {
        self.key(hash).is_some_and(|key| has(&self.bytes, key))
    }

    /// Returns true if [`Pool::share`] has seen this hash.
    pub(crate) fn has(&self, hash: u64) -> bool {
        self.key(hash).is_some_and(|key| has(&self.others, key))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.seed.is_some()
    }

    fn key(&self, hash: u64) -> Option<u64> {
        Some(rolling::mix(hash ^ self.seed?, rolling::SEEDS[1]))
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} parts", self.bytes.len() + self.others.len())
    }
}

impl Value {
    /// Returns a copy for another key. It shares only the parts that loading shares again.
    pub(crate) fn copy(&self) -> Value {
        let mut copy = self.clone();
        copy.share(&mut Pool::default());
        copy
    }
}

/// Copies bytes that have another owner.
pub(crate) fn unshare(bytes: &mut Arc<[u8]>) {
    if !bytes.is_empty() && Arc::strong_count(bytes) > 1 {
        *bytes = Arc::from(&**bytes);
    }
}

/// Hashes all bytes of a part.
#[inline]
pub(crate) fn hash_of(bytes: &[u8]) -> u64 {
    rolling::of_bytes(rolling::SEEDS[2], bytes)
}

/// Hashes a part that consists of other parts.
pub(crate) fn hash_of_parts(hashes: impl Iterator<Item = u64>) -> u64 {
    hashes.fold(rolling::SEEDS[3], |all, hash| {
        rolling::mix(all ^ hash, rolling::SEEDS[0])
    })
}

fn first_with<T: ?Sized>(table: &mut Table<T>, key: u64, new: impl FnOnce() -> Arc<T>) -> &Arc<T> {
    let entry = table.entry(key, |(other, _)| *other == key, |(key, _)| *key);
    &entry.or_insert_with(|| (key, new())).into_mut().1
}

fn has<T: ?Sized>(table: &Table<T>, key: u64) -> bool {
    table.find(key, |(other, _)| *other == key).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_table_keeps_a_sample_until_it_finds_copies() {
        let mut pool = Pool::open([7; 16]);
        let mut load = |numbers: std::ops::Range<usize>| {
            let before = pool.saved_bytes;
            for number in numbers {
                pool.share_string(&mut number.to_le_bytes().repeat(250).into());
            }
            (pool.bytes.len(), (pool.saved_bytes - before) / 2_000)
        };
        assert_eq!(load(0..32_000), (FIRST_PARTS + 2_000, 0));
        let shared_counts = [(); 3].map(|()| load(32_000..33_600).1);
        assert!(
            matches!(shared_counts, [0, 100, 1_580..=1_600]),
            "{shared_counts:?}"
        );
    }
}
