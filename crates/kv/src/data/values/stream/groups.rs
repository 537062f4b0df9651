//! The consumer groups of a stream.
//!
//! Groups, consumers and pending entries of all groups are in five trees. So a change costs as much with ten groups as
//! with ten thousand, and a group is removed by cutting the trees. Groups and consumers have numbers, by which the
//! others name them. A number is never given again.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::ops::Range;

use super::id::StreamId;
use super::layouts::{Named, Numbered, Pending};
use crate::data::defrag::defrag_fields;
use crate::data::tree::{Builder, Ids, Tree};
use crate::data::values::MalformedPiece;
use crate::data::{Garbage, Pool, rolling};

/// The groups of a stream, with all that belongs to them.
#[derive(Clone, Default, Debug)]
pub(crate) struct Groups {
    /// The number that was given last, to a group or to a consumer.
    pub(super) last_number: u64,
    /// By name.
    groups: Tree<Named<4>>,
    /// By group and name.
    consumers: Tree<Named<3>>,
    /// The names of consumers, by group and consumer.
    names: Tree<Ids>,
    /// By group and entry.
    pending: Tree<Pending>,
    /// The keys of `pending` once more, by group, consumer and entry.
    owned: Tree<Numbered<4, 0>>,
}

/// A consumer group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Group {
    pub(crate) number: u64,
    /// The id of the last entry that was delivered.
    pub(crate) last_id: StreamId,
    /// The number of entries ever added up to `last_id`, if known.
    pub(crate) entries_read: Option<u64>,
}

/// A consumer of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Consumer {
    pub(crate) number: u64,
    /// The time of its last command.
    pub(crate) seen_ms: u64,
    /// The time at which it last got an entry.
    pub(crate) active_ms: Option<u64>,
}

/// An entry that was delivered and is not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Delivery {
    /// The number of the consumer, or [`RELEASED`].
    pub(crate) consumer: u64,
    /// The time of the last delivery. A released entry has a number here that grows with each release.
    pub(crate) time_ms: u64,
    /// The number of its deliveries.
    pub(crate) count: u64,
}

/// The consumer of the entries that XNACK has released. Real numbers begin at 1.
const RELEASED: u64 = 0;

/// Stands for `None`.
const NOTHING: u64 = u64::MAX;

impl Group {
    fn words(self) -> [u64; 4] {
        let entries_read = self.entries_read.unwrap_or(NOTHING);
        let id = self.last_id;
        [self.number, id.time_ms(), id.sequence(), entries_read]
    }

    pub(super) fn of_words([number, time_ms, sequence, entries_read]: [u64; 4]) -> Self {
        Group {
            number,
            last_id: StreamId::new(time_ms, sequence),
            entries_read: Some(entries_read).filter(|count| *count != NOTHING),
        }
    }
}

impl Consumer {
    fn words(self) -> [u64; 3] {
        let active_ms = self.active_ms.unwrap_or(NOTHING);
        [self.number, self.seen_ms, active_ms]
    }

    pub(super) fn of_words([number, seen_ms, active_ms]: [u64; 3]) -> Self {
        Consumer {
            number,
            seen_ms,
            active_ms: Some(active_ms).filter(|time| *time != NOTHING),
        }
    }
}

impl Delivery {
    /// Returns true if the entry has no consumer, so that any may claim it at once.
    pub(crate) fn is_released(self) -> bool {
        self.consumer == RELEASED
    }

    /// Returns the time of the last delivery, or 0 for a released entry.
    pub(crate) fn delivered_ms(self) -> u64 {
        if self.is_released() { 0 } else { self.time_ms }
    }

    /// Returns a number that puts released entries first, and then the longest idle.
    pub(super) fn claim_order(self) -> u64 {
        u64::from(!self.is_released()) << 63 | self.time_ms.min(u64::MAX >> 1)
    }

    fn words(self) -> [u64; 3] {
        [self.consumer, self.time_ms, self.count]
    }

    pub(super) fn of_words([consumer, time_ms, count]: [u64; 3]) -> Self {
        Delivery {
            consumer,
            time_ms,
            count,
        }
    }
}

/// The number of a consumer in `names`.
fn full_number(group: u64, consumer: u64) -> u128 {
    u128::from(group) << 64 | u128::from(consumer)
}

impl Groups {
    /// Gives a number to a new group or consumer.
    pub(crate) fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Adds a group, or replaces the group of that name.
    pub(crate) fn set(&mut self, name: &[u8], group: Group) {
        self.groups.insert(((0, name), group.words()));
    }

    /// Adds a consumer, or replaces the consumer of that name.
    pub(crate) fn set_consumer(&mut self, group: u64, name: &[u8], consumer: Consumer) {
        let key = (group, name);
        if self.consumers.insert((key, consumer.words())) {
            let number = full_number(group, consumer.number);
            self.names.insert((number, name));
        }
    }

    /// Notes that a consumer got an entry.
    pub(crate) fn set_active(&mut self, group: u64, name: &[u8], now_ms: u64) {
        if let Some(mut consumer) = self.consumer(group, name) {
            consumer.active_ms = Some(now_ms);
            self.set_consumer(group, name, consumer);
        }
    }

    /// Makes an entry pending, or changes its consumer and its count of deliveries.
    pub(crate) fn set_delivery(&mut self, group: u64, id: StreamId, delivery: Delivery) {
        let consumer = delivery.consumer;
        let element = (pending_key(group, id), delivery.words());
        self.pending.exchange(element, |before| {
            let before = before.map(|(_, words)| Delivery::of_words(words).consumer);
            if before != Some(consumer) {
                if let Some(before) = before {
                    self.owned.remove(owned_key(group, before, id));
                }
                self.owned.insert((owned_key(group, consumer, id), []));
            }
        });
    }

    /// Makes an entry pending without a consumer, after those that were released before.
    pub(crate) fn release(&mut self, group: u64, id: StreamId, count: u64) {
        let delivery = Delivery {
            consumer: RELEASED,
            time_ms: self.new_number(),
            count,
        };
        self.set_delivery(group, id, delivery);
    }

    /// Gives all released entries to a consumer with an empty name, as delivered at time 0.
    pub(super) fn assign_released(&mut self) {
        let numbers = Vec::from_iter(self.iter_from(0).map(|(_, group)| group.number));
        for group in numbers {
            for (id, Delivery { count, .. }) in self.released(group) {
                let consumer = self.consumer(group, b"").unwrap_or_else(|| Consumer {
                    number: self.new_number(),
                    seen_ms: 0,
                    active_ms: None,
                });
                self.set_consumer(group, b"", consumer);
                let delivery = Delivery {
                    consumer: consumer.number,
                    time_ms: 0,
                    count,
                };
                self.set_delivery(group, id, delivery);
            }
        }
    }

    /// Removes an entry from those that are pending. Returns true if it existed.
    pub(crate) fn acknowledge(&mut self, group: u64, id: StreamId) -> bool {
        let key = pending_key(group, id);
        let Some(delivery) = self.pending.take(key, |it| Delivery::of_words(it.1)) else {
            return false;
        };
        self.owned.remove(owned_key(group, delivery.consumer, id));
        true
    }

    /// Removes a group.
    pub(crate) fn remove(&mut self, name: &[u8]) -> Garbage {
        let Some(Group { number, .. }) = self.get(name) else {
            return Garbage::default();
        };
        self.groups.remove((0, name));
        let places = self.consumer_places(number);
        let mut garbage = self.names.remove_range(places.clone());
        garbage.append(self.consumers.remove_range(places));
        let places = self.pending_places(number, StreamId::MIN, StreamId::MAX);
        garbage.append(self.pending.remove_range(places.clone()));
        garbage.append(self.owned.remove_range(places));
        garbage
    }

    /// Removes the first `count` pending entries of a consumer, which must have that many.
    pub(crate) fn remove_owned(&mut self, group: u64, consumer: u64, count: usize) {
        let start = self.owned_places(group, consumer, StreamId::MIN).start;
        for ([_, _, time_ms, sequence], _) in self.owned.range(start..start + count) {
            self.pending.remove([group, time_ms, sequence]);
        }
        // Freeing these takes less time than the loop above.
        drop(self.owned.remove_range(start..start + count));
    }

    /// Removes a consumer that has no pending entries.
    pub(crate) fn remove_consumer(&mut self, group: u64, consumer: u64, name: &[u8]) {
        self.consumers.remove((group, name));
        self.names.remove(full_number(group, consumer));
    }

    pub(super) fn share(&mut self, pool: &mut Pool) {
        self.groups.share(pool);
        self.consumers.share(pool);
        self.names.share(pool);
        self.pending.share(pool);
        self.owned.share(pool);
    }

    pub(super) fn into_garbage(self) -> Garbage {
        let mut garbage = self.groups.into_garbage();
        garbage.append(self.consumers.into_garbage());
        garbage.append(self.names.into_garbage());
        garbage.append(self.pending.into_garbage());
        garbage.append(self.owned.into_garbage());
        garbage
    }

    /// Returns the tree of the groups. The first word of a group or a consumer is its number.
    pub(super) fn by_name(&self) -> &Tree<Named<4>> {
        &self.groups
    }

    pub(super) fn consumer_tree(&self) -> &Tree<Named<3>> {
        &self.consumers
    }

    pub(super) fn pending_tree(&self) -> &Tree<Pending> {
        &self.pending
    }

    /// The group of a name.
    pub(crate) fn get(&self, name: &[u8]) -> Option<Group> {
        let found = self.groups.get((0, name));
        found.map(|(_, words)| Group::of_words(words))
    }

    /// The number of groups.
    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// All groups in the order of their names, from a place on.
    pub(crate) fn iter_from(&self, first: usize) -> impl Iterator<Item = (&[u8], Group)> {
        let groups = self.groups.range(first..self.len());
        groups.map(|((_, name), words)| (name, Group::of_words(words)))
    }

    /// The consumer of a name.
    pub(crate) fn consumer(&self, group: u64, name: &[u8]) -> Option<Consumer> {
        let found = self.consumers.get((group, name));
        found.map(|(_, words)| Consumer::of_words(words))
    }

    /// The name of a consumer.
    pub(crate) fn name_of(&self, group: u64, consumer: u64) -> Option<&[u8]> {
        let found = self.names.get(full_number(group, consumer));
        found.map(|(_, name)| name)
    }

    /// The places of the consumers of a group, in the order of their names.
    pub(crate) fn consumer_places(&self, group: u64) -> Range<usize> {
        let place = |group| {
            self.consumers
                .rank((group, b""))
                .unwrap_or_else(|place| place)
        };
        place(group)..place(group + 1)
    }

    /// The number of all consumers.
    pub(super) fn consumer_count(&self) -> usize {
        self.consumers.len()
    }

    /// The consumers at some places, each with the number of its group and its name.
    pub(crate) fn consumers(
        &self,
        places: Range<usize>,
    ) -> impl ExactSizeIterator<Item = (u64, &[u8], Consumer)> {
        let consumers = self.consumers.range(places);
        consumers.map(|((group, name), words)| (group, name, Consumer::of_words(words)))
    }

    pub(crate) fn delivery(&self, group: u64, id: StreamId) -> Option<Delivery> {
        let found = self.pending.get(pending_key(group, id));
        found.map(|(_, words)| Delivery::of_words(words))
    }

    /// The places of the pending entries of a group from one id to another, both included.
    pub(crate) fn pending_places(
        &self,
        group: u64,
        first: StreamId,
        last: StreamId,
    ) -> Range<usize> {
        let rank = |id| self.pending.rank(pending_key(group, id));
        let start = rank(first).unwrap_or_else(|place| place);
        let end = rank(last).map_or_else(|place| place, |place| place + 1);
        start..end.max(start)
    }

    /// The number of all pending entries.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The pending entries at some places, each with the number of its group.
    pub(crate) fn pending(
        &self,
        places: Range<usize>,
    ) -> impl ExactSizeIterator<Item = (u64, StreamId, Delivery)> {
        let pending = self.pending.range(places);
        pending.map(|([group, time_ms, sequence], words)| {
            let id = StreamId::new(time_ms, sequence);
            (group, id, Delivery::of_words(words))
        })
    }

    /// Returns the least [`Delivery::claim_order`] of the pending entries at some places, and its first place.
    pub(crate) fn longest_idle(&self, places: Range<usize>) -> Option<(u64, usize)> {
        self.pending.lightest(places)
    }

    /// Returns the positions of a consumer's pending entries, from an id on.
    pub(crate) fn owned_places(&self, group: u64, consumer: u64, first: StreamId) -> Range<usize> {
        let rank = |id| self.owned.rank(owned_key(group, consumer, id));
        let start = rank(first).unwrap_or_else(|place| place);
        let end = rank(StreamId::MAX).map_or_else(|place| place, |place| place + 1);
        start..end
    }

    /// Returns the ids at positions from [`Groups::owned_places`].
    pub(crate) fn owned(&self, places: Range<usize>) -> impl ExactSizeIterator<Item = StreamId> {
        let owned = self.owned.range(places);
        owned.map(|([_, _, time_ms, sequence], _)| StreamId::new(time_ms, sequence))
    }

    pub(crate) fn released_count(&self, group: u64) -> usize {
        self.owned_places(group, RELEASED, StreamId::MIN).len()
    }

    /// Returns a group's released entries, in the order of their release.
    pub(crate) fn released(&self, group: u64) -> Vec<(StreamId, Delivery)> {
        let ids = self.owned(self.owned_places(group, RELEASED, StreamId::MIN));
        let mut released =
            Vec::from_iter(ids.filter_map(|id| Some((id, self.delivery(group, id)?))));
        released.sort_by_key(|(_, delivery)| delivery.time_ms);
        released
    }

    pub(super) fn has_released(&self) -> bool {
        let mut groups = self.iter_from(0);
        groups.any(|(_, group)| self.released_count(group.number) > 0)
    }

    /// Returns true if a group has not read or not acknowledged an entry.
    pub(crate) fn await_entry(&self, id: StreamId) -> bool {
        let mut groups = self.iter_from(0);
        groups.any(|(_, group)| group.last_id < id || self.delivery(group.number, id).is_some())
    }

    /// The bytes of all records.
    pub(super) fn packed_bytes(&self) -> usize {
        self.groups.packed_bytes()
            + self.consumers.packed_bytes()
            + self.names.packed_bytes()
            + self.pending.packed_bytes()
            + self.owned.packed_bytes()
    }

    /// The bytes allocated.
    pub(super) fn heap_bytes(&self) -> usize {
        self.groups.heap_bytes()
            + self.consumers.heap_bytes()
            + self.names.heap_bytes()
            + self.pending.heap_bytes()
            + self.owned.heap_bytes()
    }

    /// Feeds everything to a hash but the numbers, which do not show.
    pub(super) fn digest(&self, hasher: &mut impl Hasher) {
        let mut write_name = |name: &[u8], words: &[u64]| {
            hasher.write_u64(name.len() as u64);
            hasher.write(name);
            words.iter().for_each(|word| hasher.write_u64(*word));
        };
        for (name, group) in self.iter_from(0) {
            let places = self.consumer_places(group.number);
            let pending = self.pending_places(group.number, StreamId::MIN, StreamId::MAX);
            write_name(name, &group.words()[1..]);
            write_name(b"", &[places.len() as u64, pending.len() as u64]);
            for (_, name, consumer) in self.consumers(places) {
                write_name(name, &consumer.words()[1..]);
            }
            for (_, id, delivery) in self.pending(pending) {
                let name = self.name_of(group.number, delivery.consumer);
                let (time_ms, count) = (delivery.delivered_ms(), delivery.count);
                let words = [id.time_ms(), id.sequence(), time_ms, count];
                write_name(name.unwrap_or_default(), &words);
            }
        }
    }

    /// A hash of everything.
    pub(super) fn hash(&self) -> u64 {
        let words = [
            self.groups.hash(),
            self.consumers.hash(),
            self.pending.hash(),
        ];
        let words = words.map(u64::to_le_bytes);
        rolling::of_bytes(self.last_number, words.as_flattened())
    }
}

impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.last_number == other.last_number
            && self.groups.iter().eq(other.groups.iter())
            && self.consumers.iter().eq(other.consumers.iter())
            && self.pending.iter().eq(other.pending.iter())
    }
}

fn pending_key(group: u64, id: StreamId) -> [u64; 3] {
    [group, id.time_ms(), id.sequence()]
}

fn owned_key(group: u64, consumer: u64, id: StreamId) -> [u64; 4] {
    [group, consumer, id.time_ms(), id.sequence()]
}

/// Rebuilds groups from a snapshot. Parts arrive in order, each after its owner.
#[derive(Debug, Default)]
pub(super) struct GroupsBuilder {
    groups: Groups,
    group_numbers: BTreeSet<u64>,
    pending: Builder<Pending>,
}

impl GroupsBuilder {
    pub(crate) fn new(last_number: u64) -> Self {
        let mut builder = GroupsBuilder::default();
        builder.groups.last_number = last_number;
        builder
    }

    pub(crate) fn group(&mut self, name: &[u8], group: Group) -> Result<(), MalformedPiece> {
        let is_new = self.groups.get(name).is_none() && self.group_numbers.insert(group.number);
        check(is_new && group.number <= self.groups.last_number)?;
        self.groups.set(name, group);
        Ok(())
    }

    pub(crate) fn consumer(
        &mut self,
        group: u64,
        name: &[u8],
        consumer: Consumer,
    ) -> Result<(), MalformedPiece> {
        let is_new = self.groups.consumer(group, name).is_none()
            && self.groups.name_of(group, consumer.number).is_none();
        let is_known = consumer.number <= self.groups.last_number;
        check(is_new && is_known && self.group_numbers.contains(&group))?;
        self.groups.set_consumer(group, name, consumer);
        Ok(())
    }

    pub(crate) fn delivery(
        &mut self,
        group: u64,
        id: StreamId,
        delivery: Delivery,
    ) -> Result<(), MalformedPiece> {
        check(match delivery.is_released() {
            true => self.group_numbers.contains(&group),
            false => self.groups.name_of(group, delivery.consumer).is_some(),
        })?;
        let pushed = self
            .pending
            .push((pending_key(group, id), delivery.words()));
        pushed.map_err(|_| MalformedPiece)
    }

    pub(super) fn share(&mut self, pool: &mut Pool) {
        self.pending.share(pool);
    }

    pub(crate) fn finish(self, pool: &mut Pool) -> Result<Groups, MalformedPiece> {
        let pending = self.pending.finish_shared(pool);
        let keys = pending
            .iter()
            .map(|([group, time_ms, sequence], [consumer, ..])| {
                [group, consumer, time_ms, sequence]
            });
        let mut keys = Vec::from_iter(keys);
        keys.sort_unstable();
        let mut owned = Builder::new();
        for key in keys {
            owned.push((key, [])).map_err(|_| MalformedPiece)?;
            owned.share(pool);
        }
        Ok(Groups {
            pending,
            owned: owned.finish_shared(pool),
            ..self.groups
        })
    }
}

fn check(is_valid: bool) -> Result<(), MalformedPiece> {
    is_valid.then_some(()).ok_or(MalformedPiece)
}

defrag_fields!(Groups: groups, consumers, names, pending, owned);
