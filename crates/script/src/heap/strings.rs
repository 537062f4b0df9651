//! Interned strings: equal strings have equal ids.

use std::cell::Cell;
use std::ops::Range;

use smallvec::SmallVec;

use super::arena::Arena;
use crate::value::StringId;

/// Strings up to this length need no allocation of their own.
pub(super) const INLINE_BYTES: usize = 16;

/// Marks the end of a chain.
const NONE: u32 = u32::MAX;

const BUCKETS_MIN: usize = 256;

/// After a run with more new strings than this, the buckets are rebuilt, which also shrinks them.
const UNLINKED_MAX: usize = 16 << 10;

#[derive(Debug)]
struct Entry {
    bytes: SmallVec<u8, INLINE_BYTES>,
    /// See [`digest`].
    digest: u32,
    /// The next string of the same bucket.
    next: u32,
    /// Lua's [`hash`], valid if `is_hashed`. Most strings never become a key of a table.
    hash: Cell<u32>,
    is_hashed: Cell<bool>,
    /// True if the string is in [`Strings::used`].
    is_used: bool,
    /// True if the running collection has reached the string.
    is_marked: bool,
}

/// All strings of an engine.
#[derive(Debug)]
pub(crate) struct Strings {
    entries: Arena<Entry>,
    /// The number of entries that outlive runs.
    permanent: usize,
    /// The first string of each chain.
    buckets: Vec<u32>,
    /// Entries that a sweep has freed. They are in no chain.
    free: Vec<u32>,
    /// The strings that count for this run: all that it has interned, also permanent ones. Those
    /// depend on the scripts compiled so far, which differ between replicas.
    used: Vec<u32>,
}

/// The bytes of a string that is being interned.
pub(crate) enum Source<'a> {
    Bytes(&'a [u8]),
    Part(StringId, Range<usize>),
    Owned(Vec<u8>),
}

/// The result of [`Strings::find`].
#[derive(Clone, Copy)]
pub(super) enum Found {
    Used(StringId),
    /// The string is permanent, and does not count for this run yet.
    Unused(StringId),
    Absent {
        digest: u32,
    },
}

impl Strings {
    pub(crate) fn new() -> Strings {
        Strings {
            entries: Arena::new(),
            permanent: 0,
            buckets: vec![NONE; BUCKETS_MIN],
            free: Vec::new(),
            used: Vec::new(),
        }
    }

    /// Makes a string count for this run. `found` is the result of [`Strings::find`] for it.
    #[inline(always)]
    pub(super) fn add(&mut self, source: Source<'_>, found: Found) -> StringId {
        let id = match found {
            Found::Used(id) => return id,
            Found::Unused(id) => id.index(),
            Found::Absent { digest } => {
                let bytes = match source {
                    Source::Owned(mut bytes) => {
                        bytes.shrink_to_fit();
                        SmallVec::from_vec(bytes)
                    }
                    other => SmallVec::from(self.view(&other)),
                };
                self.insert(bytes, digest)
            }
        };
        self.entries[id].is_used = true;
        self.used.push(id);
        StringId::new(id)
    }

    #[inline(always)]
    fn insert(&mut self, bytes: SmallVec<u8, INLINE_BYTES>, digest: u32) -> u32 {
        let bucket = self.bucket(digest);
        let entry = Entry {
            bytes,
            digest,
            next: self.buckets[bucket],
            hash: Cell::new(0),
            is_hashed: Cell::new(false),
            is_used: false,
            is_marked: false,
        };
        let id = match self.free.pop() {
            Some(id) => {
                self.entries[id] = entry;
                id
            }
            None => self.entries.push(entry),
        };
        self.buckets[bucket] = id;
        if self.entries.len() > self.buckets.len() {
            self.link_all();
        }
        id
    }

    /// Makes all strings permanent. No sweep may have happened since the last reset.
    pub(super) fn keep_all(&mut self) {
        self.permanent = self.entries.len();
        self.reset();
    }

    /// Begins a new run, and drops the strings of the last one.
    pub(super) fn reset(&mut self) {
        let relinks = self.entries.len() - self.permanent > UNLINKED_MAX;
        while let Some(id) = self.used.pop() {
            if (id as usize) < self.permanent {
                let entry = &mut self.entries[id];
                (entry.is_used, entry.is_marked) = (false, false);
            } else if !relinks {
                self.unlink(id);
            }
        }
        self.entries.truncate(self.permanent);
        self.free.clear();
        if relinks {
            (self.free, self.used) = (Vec::new(), Vec::new());
            self.link_all();
        }
    }

    /// Tells the next sweep that a string is reachable.
    pub(super) fn mark(&mut self, id: StringId) {
        let entry = &mut self.entries[id.index()];
        entry.is_marked = entry.is_used;
    }

    /// Drops the used string at `place` unless it is marked, and returns its length if so. Callers
    /// sweep from the last place to the first.
    pub(super) fn sweep(&mut self, place: usize) -> Option<usize> {
        let id = self.used[place];
        let entry = &mut self.entries[id];
        if std::mem::take(&mut entry.is_marked) {
            return None;
        }
        let length = entry.bytes.len();
        entry.is_used = false;
        self.used.swap_remove(place);
        if id as usize >= self.permanent {
            entry.bytes = SmallVec::new();
            self.unlink(id);
            self.free.push(id);
        }
        Some(length)
    }

    #[inline]
    pub(crate) fn get(&self, id: StringId) -> &[u8] {
        &self.entries[id.index()].bytes
    }

    #[inline]
    pub(crate) fn length(&self, id: StringId) -> usize {
        self.get(id).len()
    }

    #[inline]
    pub(crate) fn hash(&self, id: StringId) -> u32 {
        let entry = &self.entries[id.index()];
        if !entry.is_hashed.get() {
            entry.compute_hash();
        }
        entry.hash.get()
    }

    #[inline(always)]
    pub(super) fn view<'a>(&'a self, source: &'a Source<'_>) -> &'a [u8] {
        match source {
            Source::Bytes(bytes) => bytes,
            Source::Part(id, range) => &self.get(*id)[range.clone()],
            Source::Owned(bytes) => bytes,
        }
    }

    #[inline]
    pub(super) fn find(&self, bytes: &[u8]) -> Found {
        let digest = digest(bytes);
        let mut at = self.buckets[self.bucket(digest)];
        while at != NONE {
            let entry = &self.entries[at];
            if entry.digest == digest && entry.bytes[..] == *bytes {
                return match entry.is_used {
                    true => Found::Used(StringId::new(at)),
                    false => Found::Unused(StringId::new(at)),
                };
            }
            at = entry.next;
        }
        Found::Absent { digest }
    }

    pub(super) fn used_count(&self) -> usize {
        self.used.len()
    }

    fn bucket(&self, digest: u32) -> usize {
        digest as usize & (self.buckets.len() - 1)
    }

    fn unlink(&mut self, id: u32) {
        let Entry { digest, next, .. } = self.entries[id];
        let bucket = self.bucket(digest);
        let mut link = &mut self.buckets[bucket];
        while *link != id {
            let at = *link;
            link = &mut self.entries[at].next;
        }
        *link = next;
    }

    /// Rebuilds the buckets. No entry may be free.
    fn link_all(&mut self) {
        self.buckets = Vec::new();
        self.buckets = vec![NONE; self.entries.len().next_power_of_two().max(BUCKETS_MIN)];
        for id in 0..self.entries.len() as u32 {
            let bucket = self.bucket(self.entries[id].digest);
            self.entries[id].next = std::mem::replace(&mut self.buckets[bucket], id);
        }
    }
}

impl Entry {
    #[cold]
    fn compute_hash(&self) {
        self.hash.set(hash(&self.bytes));
        self.is_hashed.set(true);
    }
}

/// Hashes a string for interning. Chains depend on earlier runs, so their length cannot be charged.
/// Lua's hash would make long chains of short binary strings.
#[inline]
fn digest(bytes: &[u8]) -> u32 {
    let mix = |state: u64, word: u64| {
        let product = u128::from(state ^ word) * 0x9e37_79b9_7f4a_7c15;
        product as u64 ^ (product >> 64) as u64
    };
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let rest = match (bytes.last_chunk(), rest.first_chunk(), rest.last_chunk()) {
        (Some(last), ..) => u64::from_le_bytes(*last),
        (_, Some(first), Some(last)) => {
            u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last))
        }
        _ => rest
            .iter()
            .fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let state = words.fold(0x243f_6a88_85a3_08d3, mix);
    mix(mix(state, rest), bytes.len() as u64) as u32
}

/// The string hash of Lua 5.1, over all bytes as in Redis 7. It decides the order in which `pairs`
/// walks string keys, and scripts show that order, for instance by `cjson.encode`.
fn hash(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(bytes.len() as u32, |hash, &byte| {
        hash ^ (hash << 5)
            .wrapping_add(hash >> 2)
            .wrapping_add(u32::from(byte))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the id, and true on the string's first use in this run.
    fn intern(strings: &mut Strings, bytes: &[u8]) -> (StringId, bool) {
        let found = strings.find(bytes);
        let is_new = !matches!(found, Found::Used(_));
        (strings.add(Source::Bytes(bytes), found), is_new)
    }

    #[test]
    fn equal_bytes_are_one_string_until_they_are_dropped() {
        let mut strings = Strings::new();
        let (kept, _) = intern(&mut strings, b"kept");
        strings.keep_all();
        for count in [2_000, 2 * UNLINKED_MAX, 2_000] {
            assert_eq!(intern(&mut strings, b"kept"), (kept, true));
            for round in 0..2 {
                for number in 0..count {
                    let text = format!("a text with the number {number}");
                    let (id, is_new) = intern(&mut strings, text.as_bytes());
                    assert_eq!(is_new, round == 0 || number % 3 != 0, "{text}");
                    assert_eq!(intern(&mut strings, text.as_bytes()), (id, false));
                    assert_eq!(strings.get(id), text.as_bytes());
                    if number % 3 == 0 {
                        strings.mark(id);
                    }
                }
                for place in (0..strings.used_count()).rev() {
                    strings.sweep(place);
                }
                assert_eq!(intern(&mut strings, b"kept"), (kept, true));
            }
            strings.reset();
            assert_eq!(strings.entries.len(), 1);
        }
    }
}
