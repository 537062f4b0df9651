//! The memory limit of a shard to which slots move.

use shards::Space;

use crate::data::entry_bytes;
use crate::runtime::{Effects, State, loans};
use crate::system::MAXMEMORY;

impl State {
    /// Returns the sizes that decide whether another shard's keys fit here.
    pub(crate) fn space(&self) -> Space {
        let (level, policy) = (self.feature_level(), self.policy());
        let (mut key_bytes, mut evictable_bytes) = (0, 0);
        for (number, database) in (0..).zip(self.numbered()) {
            let (keys, count) = (database.keys(), database.keys().count());
            key_bytes += count.at_level(level);
            evictable_bytes += match policy {
                None => 0,
                Some(policy) if policy.is_volatile => count.volatile_at_level(level),
                Some(_) => {
                    let streams = self.feeds.names_in(number);
                    let places = streams.filter_map(|name| keys.find(name).ok());
                    let kept: u64 = places.map(|it| entry_bytes(keys.entry(it))).sum();
                    count.at_level(level).saturating_sub(kept)
                }
            };
        }
        Space {
            limit_bytes: Some(self.setting(&MAXMEMORY)).filter(|limit| *limit != 0),
            evicts: policy.is_some(),
            key_bytes,
            evictable_bytes,
            other_bytes: self.data_bytes().saturating_sub(key_bytes),
            memory_room_bytes: self.memory_room().unwrap_or(u64::MAX),
        }
    }

    /// Returns the part of the data that `maxmemory` limits.
    pub(crate) fn limited_bytes(&self) -> u64 {
        self.data_bytes().saturating_sub(loans::exempt_bytes(self))
    }

    /// Evicts one key if the data exceeds both `maxmemory` and `bytes_max`, without using up the entry's
    /// allowance. `number` counts the calls of one step. Returns false if no key was evicted.
    pub(crate) fn evict_for_arrivals(
        &mut self,
        bytes_max: u64,
        number: usize,
        effects: &mut dyn Effects,
    ) -> bool {
        // The allowance also seeds the random choice, which must differ between calls.
        let allowance = std::mem::replace(&mut self.memory.evictions_left, number + 1);
        let has_evicted = self.limited_bytes() > bytes_max && self.evict_one(effects).is_some();
        self.memory.evictions_left = allowance;
        has_evicted
    }
}
