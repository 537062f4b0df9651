//! The keys that are probably lent, and their borrowers. A wrong guess costs one round.

use kv::key_slot;
use shards::{SLOT_COUNT, ShardId};
use xxhash_rust::xxh3::xxh3_64;

/// The time for which a key is remembered after its last use. It is a little shorter than a loan.
const KEPT_US: u64 = 900_000;

/// A loan lasts longer on a slow log, by some times its delay. A relay that forgot it would choose another anchor, and
/// take the keys from those who still use them.
const KEPT_DELAYS: u64 = 4;

/// The size of the table. A key replaces any other with the same place.
const PLACE_COUNT: usize = 1 << 16;

/// Both tables stay empty until the first loan.
#[derive(Debug, Default)]
pub(crate) struct LentKeys {
    /// The hash of a key, the time until which it counts, and its borrower.
    places: Vec<(u64, u64, ShardId)>,
    /// The latest such time in each slot.
    slots: Vec<u64>,
    /// The time that the last write with lent keys has taken in its shard.
    pub(crate) delay_us: u64,
}

impl LentKeys {
    pub(crate) fn insert(&mut self, key: &[u8], borrower: ShardId, now_us: u64) {
        if self.places.is_empty() {
            (self.places, self.slots) = (
                vec![(0, 0, borrower); PLACE_COUNT],
                vec![0; SLOT_COUNT.into()],
            );
        }
        let hash = xxh3_64(key);
        let until_us = now_us + KEPT_US + KEPT_DELAYS * self.delay_us;
        self.places[hash as usize % PLACE_COUNT] = (hash, until_us, borrower);
        self.slots[usize::from(key_slot(key))] = until_us;
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        let hash = xxh3_64(key);
        let place = self.places.get_mut(hash as usize % PLACE_COUNT);
        if let Some(place) = place.filter(|it| it.0 == hash) {
            place.1 = 0;
        }
    }

    pub(crate) fn borrower(&self, key: &[u8], now_us: u64) -> Option<ShardId> {
        let hash = xxh3_64(key);
        let place = self.places.get(hash as usize % PLACE_COUNT);
        place
            .filter(|it| it.0 == hash && now_us < it.1)
            .map(|it| it.2)
    }

    /// Returns false if the table has no key of this slot.
    #[inline]
    pub(crate) fn may_have_slot(&self, slot: u16, now_us: u64) -> bool {
        (self.slots.get(usize::from(slot))).is_some_and(|until_us| now_us < *until_us)
    }
}
