//! A table of marks by the hashes of keys. It takes 18 to 23 bytes a key, and holds no names.
//!
//! The table is lossy: a full bucket drops its coldest mark, whose key the policy would evict soon
//! anyway. That is rare, and it also clears out the marks of keys that no longer exist.

use super::mark::{Mark, NEW_COUNTER, Rank, Stamp};
use crate::data::rolling;

/// Each shard is resized alone, which keeps the pause short.
const SHARD_COUNT: usize = 256;

const BUCKET_SLOTS: usize = 16;

/// A shard may grow when its buckets hold this many keys on average.
const BUCKET_KEYS: usize = BUCKET_SLOTS / 2;

/// Forty bits of the hash of a key and its database.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct KeyHash {
    pub(crate) shard: u8,
    /// Picks the bucket, and identifies the key in it. Never 0.
    pub(crate) tag: u32,
}

impl KeyHash {
    /// Reports and the map of hot keys hold this hash, so a change needs a new feature level.
    pub(crate) fn of(seed: u64, database: u8, key: &[u8]) -> KeyHash {
        let hash = rolling::of_bytes(seed ^ u64::from(database) << 56, key);
        KeyHash::new(hash as u8, (hash >> u32::BITS) as u32)
    }

    pub(crate) fn new(shard: u8, tag: u32) -> KeyHash {
        let tag = tag.max(1);
        KeyHash { shard, tag }
    }
}

/// The facts about the store that the table needs when a bucket is full.
pub(super) trait Owner {
    /// Returns the number of keys, which limits the table's size.
    fn key_count(&self) -> usize;

    fn rank(&self, mark: Mark) -> Rank;
}

#[derive(Debug)]
pub(super) struct MarkTable {
    /// Invariant: there are [`SHARD_COUNT`] shards, and each has a bucket.
    shards: Vec<Box<[Bucket]>>,
    /// The shard that [`MarkTable::shrink`] has checked last.
    checked: u8,
    /// The number of calls of [`MarkTable::set`] since the table was empty.
    set_count: usize,
}

#[derive(Clone, Copy, Default, Debug)]
struct Bucket {
    /// 0 marks a free slot.
    tags: [u32; BUCKET_SLOTS],
    times: [Stamp; BUCKET_SLOTS],
    counters: [u8; BUCKET_SLOTS],
}

impl MarkTable {
    pub(super) fn new() -> MarkTable {
        MarkTable {
            shards: vec![Box::new([Bucket::default()]); SHARD_COUNT],
            checked: 0,
            set_count: 0,
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.shards.iter().map(|it| size_of_val(&**it)).sum()
    }

    pub(super) fn set(&mut self, hash: KeyHash, mark: Mark, owner: &impl Owner) {
        self.set_count += 1;
        let shard = &mut self.shards[usize::from(hash.shard)];
        let bucket = &mut shard[bucket_index(hash.tag, shard.len())];
        if let Some(slot) = bucket.find(hash.tag).or_else(|| bucket.find(0)) {
            return bucket.write(slot, hash.tag, mark);
        }
        let needed = needed_buckets(owner.key_count());
        if shard.len() < needed {
            resize(shard, needed, owner);
        }
        shard[bucket_index(hash.tag, shard.len())].insert(hash.tag, mark, owner);
    }

    pub(super) fn remove(&mut self, hash: KeyHash) {
        let shard = &mut self.shards[usize::from(hash.shard)];
        let bucket = &mut shard[bucket_index(hash.tag, shard.len())];
        if let Some(slot) = bucket.find(hash.tag) {
            bucket.tags[slot] = 0;
        }
    }

    /// Drops all marks, unless they are few. No budget pays for this, so earlier writes must.
    pub(super) fn clear(&mut self) {
        if self.set_count > SHARD_COUNT {
            *self = MarkTable::new();
        }
    }

    /// Checks the next shard, and shrinks it if it is far too large.
    pub(super) fn shrink(&mut self, owner: &impl Owner) {
        self.checked = self.checked.wrapping_add(1);
        let shard = &mut self.shards[usize::from(self.checked)];
        let needed = needed_buckets(owner.key_count());
        if shard.len() > 2 * needed {
            resize(shard, needed, owner);
        }
    }

    pub(super) fn get(&self, hash: KeyHash) -> Option<Mark> {
        let shard = &self.shards[usize::from(hash.shard)];
        let bucket = &shard[bucket_index(hash.tag, shard.len())];
        bucket.find(hash.tag).map(|slot| bucket.mark(slot))
    }

    /// Returns the number of a shard's buckets, and its marks with their tags. It omits the buckets in which no key was
    /// used twice, because those are all cold.
    pub(super) fn reused_in(&self, shard: u8) -> (usize, impl Iterator<Item = (u32, Mark)>) {
        let buckets = &self.shards[usize::from(shard)];
        let reused = buckets
            .iter()
            .filter(|it| it.counters.into_iter().fold(0, u8::max) > NEW_COUNTER);
        (buckets.len(), reused.flat_map(Bucket::marks))
    }
}

impl Bucket {
    /// Adds a mark. A full bucket drops its coldest mark for it.
    fn insert(&mut self, tag: u32, mark: Mark, owner: &impl Owner) {
        let coldest = || (0..BUCKET_SLOTS).min_by_key(|slot| owner.rank(self.mark(*slot)));
        if let Some(slot) = self.find(0).or_else(coldest) {
            self.write(slot, tag, mark);
        }
    }

    fn write(&mut self, slot: usize, tag: u32, mark: Mark) {
        (self.tags[slot], self.times[slot], self.counters[slot]) = (tag, mark.time, mark.counter);
    }

    fn marks(&self) -> impl Iterator<Item = (u32, Mark)> {
        let taken = (0..BUCKET_SLOTS).filter(|slot| self.tags[*slot] != 0);
        taken.map(|slot| (self.tags[slot], self.mark(slot)))
    }

    fn find(&self, tag: u32) -> Option<usize> {
        self.tags.iter().position(|it| *it == tag)
    }

    fn mark(&self, slot: usize) -> Mark {
        let (time, counter) = (self.times[slot], self.counters[slot]);
        Mark { time, counter }
    }
}

fn bucket_index(tag: u32, bucket_count: usize) -> usize {
    ((u64::from(tag) * bucket_count as u64) >> u32::BITS) as usize
}

fn needed_buckets(key_count: usize) -> usize {
    key_count / (SHARD_COUNT * BUCKET_KEYS) + 1
}

/// Gives a shard a quarter more buckets than it needs.
fn resize(shard: &mut Box<[Bucket]>, needed: usize, owner: &impl Owner) {
    let count = needed + needed / 4;
    let old = std::mem::replace(shard, vec![Bucket::default(); count].into());
    for (tag, mark) in old.iter().flat_map(Bucket::marks) {
        shard[bucket_index(tag, count)].insert(tag, mark, owner);
    }
}
