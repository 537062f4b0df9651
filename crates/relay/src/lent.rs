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
    places: Vec<Guess>,
    /// The latest [`Guess::until_us`] of a lent key in each slot.
    slots: Vec<u64>,
    /// The time that the last write with lent keys has taken in its shard.
    pub(crate) delay_us: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Guess {
    hash: u64,
    /// The time until which it counts.
    until_us: u64,
    borrower: Option<ShardId>,
    is_of_pipeline: bool,
}

impl LentKeys {
    /// Notes a loan. It `is_of_pipeline` if it only saves rounds.
    pub(crate) fn insert(
        &mut self,
        key: &[u8],
        (borrower, is_of_pipeline): (ShardId, bool),
        now_us: u64,
    ) {
        let (hash, until_us) = (xxh3_64(key), self.until_us(now_us));
        *self.place_mut(hash) = Guess {
            hash,
            until_us,
            borrower: Some(borrower),
            is_of_pipeline,
        };
        self.slots[usize::from(key_slot(key))] = until_us;
    }

    /// Notes a use of a key at its home. That replaces no loan, which may be newer, and is dearer to forget.
    pub(crate) fn insert_at_home(&mut self, key: &[u8], now_us: u64) {
        let (hash, until_us) = (xxh3_64(key), self.until_us(now_us));
        let place = self.place_mut(hash);
        if place.borrower.is_none() || place.until_us <= now_us {
            *place = Guess {
                hash,
                until_us,
                ..Guess::default()
            };
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        let hash = xxh3_64(key);
        let place = self.places.get_mut(hash as usize % PLACE_COUNT);
        if let Some(place) = place.filter(|it| it.hash == hash && it.borrower.is_some()) {
            place.until_us = 0;
        }
    }

    /// Returns true if the last known loan of a key was that of a pipeline.
    pub(crate) fn is_of_pipeline(&self, key: &[u8]) -> bool {
        self.place(key).is_some_and(|it| it.is_of_pipeline)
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
        let place = self.place(key)?;
        (now_us < place.until_us).then_some(place.borrower)
    }

    fn place(&self, key: &[u8]) -> Option<&Guess> {
        let hash = xxh3_64(key);
        (self.places.get(hash as usize % PLACE_COUNT)).filter(|it| it.hash == hash)
    }

    fn place_mut(&mut self, hash: u64) -> &mut Guess {
        if self.places.is_empty() {
            self.places = vec![Guess::default(); PLACE_COUNT];
            self.slots = vec![0; SLOT_COUNT.into()];
        }
        &mut self.places[hash as usize % PLACE_COUNT]
    }

    fn until_us(&self, now_us: u64) -> u64 {
        now_us + KEPT_US + KEPT_DELAYS * self.delay_us
    }
}
