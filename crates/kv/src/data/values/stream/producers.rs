//! The ids that `XADD IDMP` remembers, so that a producer can repeat a request.
//!
//! A *receipt* links a producer's own id to the id of its entry. It expires a fixed time after the
//! time in that entry id. An expired receipt is invisible at once, and later XADDs remove it.
//!
//! Three trees hold each receipt, so a change copies only a few nodes under a snapshot.

use std::hash::Hasher;
use std::ops::{Range, RangeInclusive};

use super::id::StreamId;
use super::layouts::Named;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::defrag_fields;
use crate::data::tree::Tree;
use crate::data::{Garbage, Pool, rolling};

/// The most receipts that one XADD removes for each reason. It exceeds the one that XADD adds, so
/// an excess shrinks.
const REMOVED_MAX: usize = 2;

/// The receipts of all producers of a stream.
#[derive(Clone, Default, Debug)]
pub(crate) struct Producers {
    pub(crate) limits: Limits,
    /// The number of receipts that were ever added.
    pub(crate) added: u64,
    /// The number of requests that met their receipt.
    pub(crate) duplicates: u64,
    /// The entry id, by producer and own id.
    by_name: Tree<Named<2>>,
    /// By producer, entry id and own id.
    by_producer: Tree<Named<0>>,
    /// The length of the producer's name, by entry id, producer and own id.
    by_age: Tree<Named<1>>,
}

/// The bounds of a stream's receipts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    pub(crate) duration_seconds: u64,
    /// The most receipts of one producer.
    pub(crate) count_max: u64,
}

/// The proof that a producer's request has added an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Receipt<'a> {
    pub(crate) producer: &'a [u8],
    pub(crate) own_id: &'a [u8],
    pub(crate) id: StreamId,
}

impl Limits {
    pub(crate) const DURATION_SECONDS: RangeInclusive<u64> = 1..=86_400;
    pub(crate) const COUNT_MAX: RangeInclusive<u64> = 1..=10_000;

    pub(super) fn are_valid(self) -> bool {
        Limits::DURATION_SECONDS.contains(&self.duration_seconds)
            && Limits::COUNT_MAX.contains(&self.count_max)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            duration_seconds: rdb::ProducerState::DEFAULT.duration_seconds,
            count_max: rdb::ProducerState::DEFAULT.count_max,
        }
    }
}

impl Receipt<'_> {
    /// Returns the receipt's keys in `by_name`, `by_producer` and `by_age`.
    fn keys(&self) -> [(u64, Vec<u8>); 3] {
        let (producer, own_id) = (self.producer, self.own_id);
        let (length, id) = (producer.len() as u64, self.id.0.to_be_bytes());
        let sequence = self.id.sequence().to_be_bytes();
        [
            (length, [producer, own_id].concat()),
            (length, [producer, &id, own_id].concat()),
            (self.id.time_ms(), [&sequence, producer, own_id].concat()),
        ]
    }
}

impl Producers {
    /// Adds a receipt, and removes its producer's oldest ones above the limit.
    pub(crate) fn add(&mut self, receipt: Receipt<'_>) {
        self.insert(receipt);
        self.added = self.added.saturating_add(1);
        let places = self.places_of(receipt.producer);
        let excess = places.len().saturating_sub(self.limits.count_max as usize);
        for _ in 0..excess.min(REMOVED_MAX) {
            let oldest = self.iter_from(places.start).next().map(|it| it.keys());
            self.remove(oldest);
        }
    }

    /// Adds a receipt whatever the limits are. Returns false if it replaces another.
    pub(super) fn insert(&mut self, receipt: Receipt<'_>) -> bool {
        let before = self.stored(receipt.producer, receipt.own_id);
        self.remove(before.map(|id| Receipt { id, ..receipt }.keys()));
        let [by_name, by_producer, by_age] = receipt.keys();
        let id = [receipt.id.time_ms(), receipt.id.sequence()];
        self.by_name.insert((borrowed(&by_name), id));
        self.by_producer.insert((borrowed(&by_producer), []));
        self.by_age.insert((borrowed(&by_age), [by_name.0]));
        before.is_none()
    }

    /// Removes the receipt of a request, if there is one.
    pub(super) fn forget(&mut self, producer: &[u8], own_id: &[u8]) {
        let receipt = self.stored(producer, own_id).map(|id| Receipt {
            producer,
            own_id,
            id,
        });
        self.remove(receipt.map(|it| it.keys()));
    }

    /// Removes a few receipts that have expired.
    pub(crate) fn remove_expired(&mut self, now_ms: u64) {
        for _ in 0..REMOVED_MAX {
            let Some(((time_ms, key), [length])) = self.by_age.at(0) else {
                return;
            };
            if time_ms >= self.kept_from_ms(now_ms) {
                return;
            }
            let (sequence, names) = key.split_first_chunk().expect("a key of `Receipt::keys`");
            let (producer, own_id) = names.split_at(length as usize);
            let oldest = Receipt {
                producer,
                own_id,
                id: StreamId::new(time_ms, u64::from_be_bytes(*sequence)),
            };
            self.remove(Some(oldest.keys()));
        }
    }

    /// Removes all receipts.
    pub(crate) fn clear(&mut self) -> Garbage {
        let mut garbage = std::mem::take(&mut self.by_name).into_garbage();
        garbage.append(std::mem::take(&mut self.by_producer).into_garbage());
        garbage.append(std::mem::take(&mut self.by_age).into_garbage());
        garbage
    }

    pub(super) fn share(&mut self, pool: &mut Pool) {
        self.by_name.share(pool);
        self.by_producer.share(pool);
        self.by_age.share(pool);
    }

    /// Returns the entry that a request has added, unless its receipt has expired.
    pub(crate) fn find(&self, producer: &[u8], own_id: &[u8], now_ms: u64) -> Option<StreamId> {
        let id = self.stored(producer, own_id);
        id.filter(|id| id.time_ms() >= self.kept_from_ms(now_ms))
    }

    /// Returns the number of receipts, with the expired ones that are not removed yet.
    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns the number of receipts that have not expired.
    pub(crate) fn live_count(&self, now_ms: u64) -> usize {
        let first = self.by_age.rank((self.kept_from_ms(now_ms), b""));
        self.len() - first.unwrap_or_else(|place| place)
    }

    /// Looks at the producer of the receipt at a place. Returns true if it has a receipt that has not
    /// expired, and the place of the next producer.
    pub(crate) fn producer_at(&self, place: usize, now_ms: u64) -> Option<(bool, usize)> {
        let end = self.places_of(self.iter_from(place).next()?.producer).end;
        let newest = self.iter_from(end - 1).next()?;
        Some((newest.id.time_ms() >= self.kept_from_ms(now_ms), end))
    }

    /// Returns each producer's name and the places of its receipts.
    pub(crate) fn names(&self) -> impl Iterator<Item = (&[u8], Range<usize>)> {
        let at = move |place| {
            let name = self.iter_from(place).next()?.producer;
            Some((name, self.places_of(name)))
        };
        std::iter::successors(at(0), move |(_, places)| at(places.end))
    }

    /// Returns the receipts from a place on: those of one producer together, the oldest first.
    pub(crate) fn iter_from(&self, first: usize) -> impl Iterator<Item = Receipt<'_>> {
        let keys = self.by_producer.range(first..self.len());
        keys.map(|((length, key), _)| {
            let (producer, rest) = key.split_at(length as usize);
            let (id, own_id) = rest.split_first_chunk().expect("a key of `Receipt::keys`");
            Receipt {
                producer,
                own_id,
                id: StreamId(u128::from_be_bytes(*id)),
            }
        })
    }

    /// Returns the entry ids, by the length of the producer's name, that name and the own id.
    pub(super) fn by_name(&self) -> &Tree<Named<2>> {
        &self.by_name
    }

    /// Returns the limits and the counters.
    pub(super) fn words(&self) -> [u64; 4] {
        let limits = self.limits;
        [
            limits.duration_seconds,
            limits.count_max,
            self.added,
            self.duplicates,
        ]
    }

    pub(super) fn data_bytes(&self) -> usize {
        size_of::<[u64; 4]>()
            + 3 * COLLECTION_BYTES
            + self.by_name.packed_bytes()
            + self.by_producer.packed_bytes()
            + self.by_age.packed_bytes()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<([usize; 2], Producers)>()
            + self.by_name.heap_bytes()
            + self.by_producer.heap_bytes()
            + self.by_age.heap_bytes()
    }

    pub(super) fn hash(&self) -> u64 {
        let words = self.words().map(u64::to_le_bytes);
        rolling::of_bytes(self.by_name.hash(), words.as_flattened())
    }

    pub(super) fn digest(&self, hasher: &mut impl Hasher) {
        self.words().iter().for_each(|word| hasher.write_u64(*word));
        for ((length, key), _) in self.by_producer.iter() {
            hasher.write_u64(length);
            hasher.write_u64(key.len() as u64);
            hasher.write(key);
        }
    }

    fn stored(&self, producer: &[u8], own_id: &[u8]) -> Option<StreamId> {
        let key = [producer, own_id].concat();
        let (_, [time_ms, sequence]) = self.by_name.get((producer.len() as u64, &key))?;
        Some(StreamId::new(time_ms, sequence))
    }

    /// Removes the receipt with these [`Receipt::keys`].
    fn remove(&mut self, keys: Option<[(u64, Vec<u8>); 3]>) {
        if let Some([by_name, by_producer, by_age]) = &keys {
            self.by_name.remove(borrowed(by_name));
            self.by_producer.remove(borrowed(by_producer));
            self.by_age.remove(borrowed(by_age));
        }
    }

    /// Returns the places of a producer's receipts.
    fn places_of(&self, producer: &[u8]) -> Range<usize> {
        let length = producer.len() as u64;
        let place = |key: (u64, &[u8])| self.by_producer.rank(key).unwrap_or_else(|place| place);
        // The least text above all that begin with the name.
        let end = match producer.iter().rposition(|byte| *byte < u8::MAX) {
            Some(at) => place((length, &[&producer[..at], &[producer[at] + 1]].concat())),
            None => place((length + 1, b"")),
        };
        place((length, producer))..end
    }

    /// Returns the least time of an entry id whose receipt has not expired.
    fn kept_from_ms(&self, now_ms: u64) -> u64 {
        (now_ms + 1).saturating_sub(self.limits.duration_seconds * 1_000)
    }
}

impl PartialEq for Producers {
    fn eq(&self, other: &Self) -> bool {
        self.words() == other.words() && self.iter_from(0).eq(other.iter_from(0))
    }
}

fn borrowed((number, bytes): &(u64, Vec<u8>)) -> (u64, &[u8]) {
    (*number, bytes)
}

defrag_fields!(Producers: by_name, by_producer, by_age);
