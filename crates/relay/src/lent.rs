//! The keys that are probably lent, and those that were just used with other slots at their homes. A wrong guess costs one round.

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

/// Both tables stay empty until the first operation on several slots.
#[derive(Debug, Default)]
pub(crate) struct LentKeys {
    /// The hash of a key, the time until which it counts, and its borrower if it has one.
    places: Vec<(u64, u64, Option<ShardId>)>,
    /// The latest such time of a lent key in each slot.
    slots: Vec<u64>,
    /// The time that the last write with lent keys has taken in its shard.
    pub(crate) delay_us: u64,
}

impl LentKeys {
    pub(crate) fn insert(&mut self, key: &[u8], borrower: ShardId, now_us: u64) {
        let (hash, until_us) = (xxh3_64(key), self.until_us(now_us));
        *self.place_mut(hash) = (hash, until_us, Some(borrower));
        self.slots[usize::from(key_slot(key))] = until_us;
    }

    /// Notes a use of a key at its home. That replaces no loan, which may be newer, and is dearer to forget.
    pub(crate) fn insert_at_home(&mut self, key: &[u8], now_us: u64) {
        let (hash, until_us) = (xxh3_64(key), self.until_us(now_us));
        let place = self.place_mut(hash);
        if place.2.is_none() || place.1 <= now_us {
            *place = (hash, until_us, None);
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        let hash = xxh3_64(key);
        let place = self.places.get_mut(hash as usize % PLACE_COUNT);
        if let Some(place) = place.filter(|it| it.0 == hash && it.2.is_some()) {
            place.1 = 0;
        }
    }

    pub(crate) fn borrower(&self, key: &[u8], now_us: u64) -> Option<ShardId> {
        self.find(key, now_us)?
    }

    pub(crate) fn is_used_at_home(&self, key: &[u8], now_us: u64) -> bool {
        self.find(key, now_us) == Some(None)
    }

    /// Returns false if the table has no key of this slot.
    #[inline]
    pub(crate) fn may_have_slot(&self, slot: u16, now_us: u64) -> bool {
        (self.slots.get(usize::from(slot))).is_some_and(|until_us| now_us < *until_us)
    }

    fn find(&self, key: &[u8], now_us: u64) -> Option<Option<ShardId>> {
        let hash = xxh3_64(key);
        let place = self.places.get(hash as usize % PLACE_COUNT)?;
        (place.0 == hash && now_us < place.1).then_some(place.2)
    }

    fn place_mut(&mut self, hash: u64) -> &mut (u64, u64, Option<ShardId>) {
        if self.places.is_empty() {
            self.places = vec![(0, 0, None); PLACE_COUNT];
            self.slots = vec![0; SLOT_COUNT.into()];
        }
        &mut self.places[hash as usize % PLACE_COUNT]
    }

    fn until_us(&self, now_us: u64) -> u64 {
        now_us + KEPT_US + KEPT_DELAYS * self.delay_us
    }
}
