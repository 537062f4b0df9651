//! Remembers the keys that are in use, so that their values stay in memory or return to it.

use crate::data::{Key, rolling};

/// One in this many repeated reads warms a cold value. Otherwise random reads would cause as many writes.
const READS_PER_WARMING: u32 = 4;

/// The most keys that wait to be warmed.
const REREAD_KEYS_MAX: usize = 1_024;

/// The fewest bytes of a filter.
const FILTER_BYTES_MIN: usize = 8 << 10;

#[derive(Debug)]
pub(crate) struct Uses {
    /// The keys that were used during the current sweep, and those of the one before.
    filters: [Filter; 2],
    /// Cold keys that are read again and again, with their databases.
    reread: Vec<(u8, Key)>,
    reread_count: u32,
}

/// A Bloom filter with one hash. Each has another seed, so no key looks used for ever.
#[derive(Debug)]
struct Filter {
    seed: u64,
    /// Invariant: their number is a power of two.
    bytes: Vec<u8>,
}

impl Uses {
    pub(super) fn note(&mut self, database: u8, key: &[u8], is_cold_read: bool) {
        if is_cold_read && self.is_recent(key) && self.reread.len() < REREAD_KEYS_MAX {
            self.reread_count = self.reread_count.wrapping_add(1);
            if self.reread_count.is_multiple_of(READS_PER_WARMING) {
                self.reread.push((database, Key::new(key)));
            }
        }
        let (at, bit) = self.filters[0].place(key);
        self.filters[0].bytes[at] |= bit;
    }

    /// Forgets the older uses, at the end of a sweep.
    pub(crate) fn age(&mut self, key_count: usize) {
        self.filters[1] = Filter::new(self.filters[0].seed + 1, key_count);
        self.filters.swap(0, 1);
    }

    pub(crate) fn take_reread(&mut self) -> Vec<(u8, Key)> {
        std::mem::take(&mut self.reread)
    }

    pub(crate) fn is_recent(&self, key: &[u8]) -> bool {
        self.filters.iter().any(|filter| {
            let (at, bit) = filter.place(key);
            filter.bytes[at] & bit != 0
        })
    }
}

impl Default for Uses {
    fn default() -> Uses {
        Uses {
            filters: [1, 0].map(|seed| Filter::new(seed, 0)),
            reread: Vec::new(),
            reread_count: 0,
        }
    }
}

impl Filter {
    fn new(seed: u64, key_count: usize) -> Filter {
        let bytes = vec![0; key_count.max(FILTER_BYTES_MIN).next_power_of_two()];
        Filter { seed, bytes }
    }

    fn place(&self, key: &[u8]) -> (usize, u8) {
        let hash = rolling::of_bytes(rolling::mix(!self.seed, rolling::SEEDS[0]), key);
        (
            (hash >> 3) as usize & (self.bytes.len() - 1),
            1 << (hash % 8),
        )
    }
}
