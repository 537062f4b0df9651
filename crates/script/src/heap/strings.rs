//! Interned strings: equal strings have equal ids.

use crate::value::StringId;

/// Strings of at least this length get their own allocation.
const LARGE: usize = 4096;

/// Marks the end of a chain.
const NONE: u32 = u32::MAX;

const BUCKETS_MIN: usize = 256;

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// An offset in `small`, or an index in `large`.
    at: u32,
    length: u32,
    hash: u32,
    /// The next string of the same bucket.
    next: u32,
    /// The last run that has used the content.
    run: u32,
}

/// All strings of an engine.
///
/// [`Strings::truncate`] drops all strings of a run, and [`Strings::sweep`] the unreachable ones.
#[derive(Clone, Debug)]
pub(crate) struct Strings {
    small: Vec<u8>,
    large: Vec<Box<[u8]>>,
    entries: Vec<Entry>,
    /// The newest string of each bucket. Invariant: ids fall along a chain, unless `is_swept`.
    buckets: Vec<u32>,
    /// Entries that a sweep has freed. They are in no chain.
    free: Vec<u32>,
    /// True if this run has had a sweep.
    is_swept: bool,
    /// The number of the current run.
    run: u32,
}

/// A state that the strings can be truncated to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StringsMark {
    small: usize,
    large: usize,
    entries: usize,
}

impl Strings {
    pub(crate) fn new() -> Strings {
        Strings {
            small: Vec::new(),
            large: Vec::new(),
            entries: Vec::new(),
            buckets: vec![NONE; BUCKETS_MIN],
            free: Vec::new(),
            is_swept: false,
            run: 0,
        }
    }

    pub(crate) fn get(&self, id: StringId) -> &[u8] {
        let entry = self.entries[id.0 as usize];
        let (at, length) = (entry.at as usize, entry.length as usize);
        match length {
            LARGE.. => &self.large[at],
            _ => &self.small[at..at + length],
        }
    }

    pub(crate) fn length(&self, id: StringId) -> usize {
        self.entries[id.0 as usize].length as usize
    }

    pub(crate) fn hash(&self, id: StringId) -> u32 {
        self.entries[id.0 as usize].hash
    }

    /// Interns a string. The flag is true on its first use in this run, even if it existed before.
    /// Existing strings depend on the scripts compiled so far, which differ between replicas.
    pub(crate) fn intern(&mut self, bytes: &[u8]) -> (StringId, bool) {
        let hash = hash(bytes);
        let bucket = hash as usize & (self.buckets.len() - 1);
        let mut at = self.buckets[bucket];
        while at != NONE {
            let entry = self.entries[at as usize];
            if entry.hash == hash && self.get(StringId(at)) == bytes {
                let last_run = std::mem::replace(&mut self.entries[at as usize].run, self.run);
                return (StringId(at), last_run != self.run);
            }
            at = entry.next;
        }
        let place = match bytes.len() {
            LARGE.. => {
                self.large.push(bytes.into());
                self.large.len() - 1
            }
            _ => {
                self.small.extend_from_slice(bytes);
                self.small.len() - bytes.len()
            }
        };
        let entry = Entry {
            at: place as u32,
            length: bytes.len() as u32,
            hash,
            next: self.buckets[bucket],
            run: self.run,
        };
        let id = match self.free.pop() {
            Some(id) => {
                self.entries[id as usize] = entry;
                id
            }
            None => {
                self.entries.push(entry);
                self.entries.len() as u32 - 1
            }
        };
        self.buckets[bucket] = id;
        if self.entries.len() > self.buckets.len() {
            self.link(|_| true);
        }
        (StringId(id), true)
    }

    pub(crate) fn mark(&self) -> StringsMark {
        StringsMark {
            small: self.small.len(),
            large: self.large.len(),
            entries: self.entries.len(),
        }
    }

    /// Begins a new run, and drops all strings that were made after `mark`.
    pub(crate) fn truncate(&mut self, mark: StringsMark) {
        self.run = self.run.wrapping_add(1);
        if std::mem::take(&mut self.is_swept) {
            self.free = Vec::new();
            self.entries.truncate(mark.entries);
            self.entries.shrink_to_fit();
            self.link(|_| true);
        }
        let mask = self.buckets.len() - 1;
        while self.entries.len() > mark.entries {
            // The newest string is the first of its bucket.
            if let Some(entry) = self.entries.pop() {
                self.buckets[entry.hash as usize & mask] = entry.next;
            }
        }
        self.small.truncate(mark.small);
        self.large.truncate(mark.large);
        if self.small.capacity() > 4 * mark.small.max(1 << 16) {
            self.small.shrink_to(2 * mark.small);
        }
    }

    /// The number of ids, free ones included.
    pub(super) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Frees the unreachable strings after `mark`. Returns the number and the bytes of the strings
    /// that the run has stopped using. Those before the mark count too, as in [`Strings::intern`].
    pub(super) fn sweep(&mut self, mark: StringsMark, reachable: &[bool]) -> (usize, usize) {
        let small = self.small.split_off(mark.small);
        let mut large = self.large.split_off(mark.large);
        let (mut count, mut bytes) = (0, 0);
        self.free.clear();
        for (id, entry) in self.entries.iter_mut().enumerate() {
            let (at, length) = (entry.at as usize, entry.length as usize);
            if !reachable[id] && entry.run == self.run {
                entry.run = self.run.wrapping_sub(1);
                count += 1;
                bytes += length;
            }
            if id < mark.entries {
                continue;
            }
            if !reachable[id] {
                self.free.push(id as u32);
            } else if length >= LARGE {
                entry.at = self.large.len() as u32;
                self.large.push(std::mem::take(&mut large[at - mark.large]));
            } else {
                entry.at = self.small.len() as u32;
                self.small
                    .extend_from_slice(&small[at - mark.small..][..length]);
            }
        }
        self.is_swept = true;
        self.link(|id| id < mark.entries || reachable[id]);
        (count, bytes)
    }

    /// Rebuilds the buckets from the entries in use.
    fn link(&mut self, is_used: impl Fn(usize) -> bool) {
        self.buckets = vec![NONE; self.entries.len().next_power_of_two().max(BUCKETS_MIN)];
        let mask = self.buckets.len() - 1;
        for (id, entry) in self
            .entries
            .iter_mut()
            .enumerate()
            .filter(|(id, _)| is_used(*id))
        {
            let bucket = &mut self.buckets[entry.hash as usize & mask];
            entry.next = *bucket;
            *bucket = id as u32;
        }
    }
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

    #[test]
    fn equal_bytes_are_one_string_until_they_are_dropped() {
        let mut strings = Strings::new();
        let (kept, is_new) = strings.intern(b"kept");
        assert!(is_new);
        let mark = strings.mark();
        let long = vec![b'x'; 3 * LARGE];
        for round in 0..3 {
            for number in 0..2_000 {
                let text = format!("text {number}");
                let (id, is_new) = strings.intern(text.as_bytes());
                assert!(is_new, "{text} in round {round}");
                assert_eq!(strings.intern(text.as_bytes()), (id, false));
                assert_eq!(strings.get(id), text.as_bytes());
            }
            let (id, _) = strings.intern(&long);
            assert_eq!(strings.get(id), &long[..]);
            assert_eq!(strings.intern(b"kept"), (kept, round > 0));
            assert_eq!(strings.intern(b"kept"), (kept, false));
            strings.truncate(mark);
        }
        assert_eq!(strings.entries.len(), 1);
    }
}
