//! The edits of a stream.
//!
//! A pending entry needs its consumer, and a consumer its group. So these are removed from the bottom up, and
//! then set from the top down. That is enough if a number means the same group or consumer in both streams,
//! which the first passes check. It may not if the key was deleted and made again.

use super::groups::{Consumer, Delivery, Group, Groups};
use super::id::StreamId;
use super::producers::{Limits, Producers, Receipt};
use super::value::{Counters, Stream};
use crate::data::Garbage;
use crate::data::tree::{KeyDiff, Tree};
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const COUNTERS: u8 = 0;
const NAMES: u8 = 1;
const TRIM: u8 = 2;
const REMOVE_ENTRY: u8 = 3;
const SET_ENTRY: u8 = 4;
const PRODUCERS: u8 = 5;
const REMOVE_RECEIPT: u8 = 6;
const SET_RECEIPT: u8 = 7;
const REMOVE_PENDING: u8 = 8;
const REMOVE_CONSUMER: u8 = 9;
const REMOVE_GROUP: u8 = 10;
const SET_GROUP: u8 = 11;
const SET_CONSUMER: u8 = 12;
const SET_PENDING: u8 = 13;

/// The most groups of an editable stream. No index finds a group by its number, so some edits read them all.
const GROUPS_MAX: usize = 1_000;

/// A bound on the numbers of groups and consumers, far from any overflow.
const NUMBER_MAX: u64 = u64::MAX / 2;

#[derive(Clone, Copy)]
enum Pass {
    CheckGroups,
    CheckConsumers,
    Head,
    Entries,
    Receipts,
    Remove(Level),
    Set(Level),
}

#[derive(Clone, Copy)]
enum Level {
    Groups,
    Consumers,
    Pending,
}

const PASSES: [Pass; 11] = [
    Pass::CheckGroups,
    Pass::CheckConsumers,
    Pass::Head,
    Pass::Entries,
    Pass::Receipts,
    Pass::Remove(Level::Pending),
    Pass::Remove(Level::Consumers),
    Pass::Remove(Level::Groups),
    Pass::Set(Level::Groups),
    Pass::Set(Level::Consumers),
    Pass::Set(Level::Pending),
];

impl Editable for Stream {
    fn is_editable(&self) -> bool {
        self.groups().len() <= GROUPS_MAX
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let (keys, groups) = (&mut cursor.keys, [old.groups(), self.groups()]);
        let mut is_related = true;
        let mut check = |before: Option<u64>, after: Option<u64>| {
            is_related &= before == after || after.is_none_or(|it| it > groups[0].last_number);
        };
        let read_bytes = match PASSES.get(cursor.pass) {
            Some(Pass::CheckGroups) => {
                keys.step(groups[0].by_name(), groups[1].by_name(), |old, new| {
                    check(old.map(|it| it.1[0]), new.map(|it| it.1[0]));
                })
            }
            Some(Pass::CheckConsumers) => {
                let [old, new] = groups.map(Groups::consumer_tree);
                keys.step(old, new, |old, new| {
                    check(old.map(|it| it.1[0]), new.map(|it| it.1[0]));
                })
            }
            Some(Pass::Head) if !continues(old, self) => return Compared::Unrelated,
            Some(Pass::Head) => {
                push_head(old, self, edits);
                None
            }
            Some(Pass::Entries) => compare_entries(old, self, keys, edits),
            Some(Pass::Receipts) => compare_receipts(old, self, keys, edits),
            Some(Pass::Remove(level)) => find_removed(*level, groups, keys, edits),
            Some(Pass::Set(level)) => find_set(*level, groups, keys, edits),
            None => return Compared::All,
        };
        match is_related {
            true => cursor.advance(read_bytes),
            false => Compared::Unrelated,
        }
    }

    fn apply(&mut self, edit: Edit<'_>, garbage: &mut Garbage) -> Result<(), MalformedPiece> {
        let (last_id, last_number) = (self.counters().last_id, self.groups().last_number);
        match edit {
            (COUNTERS, &[time_ms, sequence, added, deleted_ms, deleted, number], []) => {
                let counters = Counters {
                    last_id: StreamId::new(time_ms, sequence),
                    entries_added: added,
                    last_deleted: StreamId::new(deleted_ms, deleted),
                };
                require(
                    counters.last_id >= last_id && (last_number..NUMBER_MAX).contains(&number),
                )?;
                self.set_counters(counters);
                if number > 0 {
                    self.groups_mut().last_number = number;
                }
            }
            (NAMES, [], [list]) => self.names_mut().push(list)?,
            (TRIM, &[count], []) if count <= self.len() as u64 => {
                garbage.append(self.remove_first(count as usize));
            }
            (REMOVE_ENTRY, &[time_ms, sequence], []) => {
                self.trim_entry(StreamId::new(time_ms, sequence));
            }
            (SET_ENTRY, &[time_ms, sequence], [fields]) => {
                let id = StreamId::new(time_ms, sequence);
                require(id <= last_id)?;
                self.names().check(fields)?;
                self.set_packed(id, fields);
            }
            (PRODUCERS, &[duration_seconds, count_max, added, duplicates], []) => {
                let limits = Limits {
                    duration_seconds,
                    count_max,
                };
                require(limits.are_valid())?;
                let producers = self.producers_mut(limits);
                (producers.limits, producers.added) = (limits, added);
                producers.duplicates = duplicates;
            }
            (REMOVE_RECEIPT, [], [producer, own_id]) if self.producers().is_some() => {
                self.producers_mut(Limits::default())
                    .forget(producer, own_id);
            }
            (SET_RECEIPT, &[time_ms, sequence], &[producer, own_id]) => {
                require(self.producers().is_some())?;
                self.producers_mut(Limits::default()).insert(Receipt {
                    producer,
                    own_id,
                    id: StreamId::new(time_ms, sequence),
                });
            }
            _ if last_number > 0 => apply_to_groups(self.groups_mut(), edit, garbage)?,
            _ => return Err(MalformedPiece),
        }
        Ok(())
    }
}

/// Returns true if nothing has gone back that edits can only advance.
fn continues(old: &Stream, new: &Stream) -> bool {
    let names = new.names().iter_from(0).take(old.names().len());
    names.eq(old.names().iter_from(0))
        && old.counters().last_id <= new.counters().last_id
        && old.groups().last_number <= new.groups().last_number
        && (old.producers().is_none() || new.producers().is_some())
}

/// Writes everything outside of the trees, and the trim.
fn push_head(old: &Stream, new: &Stream, edits: &mut Edits) {
    let last_number = [new.groups().last_number];
    let counters = [&new.counters().words()[..], &last_number].concat();
    edits.push(COUNTERS, &counters, &[]);
    for list in new.names().iter_from(old.names().len()) {
        edits.push(NAMES, &[], &[list]);
    }
    if let Some(producers) = new.producers() {
        edits.push(PRODUCERS, &producers.words(), &[]);
    }
    edits.push(TRIM, &[trimmed_count(old, new) as u64], &[]);
}

/// Counts the old entries before the first new one.
fn trimmed_count(old: &Stream, new: &Stream) -> usize {
    let rank = |id: StreamId| old.entries().rank(id.0).unwrap_or_else(|rank| rank);
    new.first_id().map_or(old.len(), rank)
}

fn compare_entries(
    old: &Stream,
    new: &Stream,
    keys: &mut KeyDiff,
    edits: &mut Edits,
) -> Option<usize> {
    let numbers = |id: u128| [StreamId(id).time_ms(), StreamId(id).sequence()];
    keys.skip_old(|| trimmed_count(old, new));
    keys.step(old.entries(), new.entries(), |old, new| match (old, new) {
        (_, Some((id, fields))) => edits.push(SET_ENTRY, &numbers(id), &[fields]),
        (Some((id, _)), None) => edits.push(REMOVE_ENTRY, &numbers(id), &[]),
        (None, None) => {}
    })
}

fn compare_receipts(
    old: &Stream,
    new: &Stream,
    keys: &mut KeyDiff,
    edits: &mut Edits,
) -> Option<usize> {
    let none = Tree::new();
    let [old, new] = [old, new].map(|it| it.producers().map_or(&none, Producers::by_name));
    keys.step(old, new, |old, new| {
        let Some(((length, names), id)) = new.or(old) else {
            return;
        };
        let (producer, own_id) = names.split_at(length as usize);
        match new {
            Some(_) => edits.push(SET_RECEIPT, &id, &[producer, own_id]),
            None => edits.push(REMOVE_RECEIPT, &[], &[producer, own_id]),
        }
    })
}

/// Removes the elements that are gone, that have another number now, or whose consumer is gone.
fn find_removed(
    level: Level,
    [old, new]: [&Groups; 2],
    keys: &mut KeyDiff,
    edits: &mut Edits,
) -> Option<usize> {
    match level {
        Level::Pending => keys.step(old.pending_tree(), new.pending_tree(), |before, after| {
            if let Some((key, [consumer, ..])) = before
                && (after.is_none() || new.name_of(key[0], consumer).is_none())
            {
                edits.push(REMOVE_PENDING, &key, &[]);
            }
        }),
        Level::Consumers => keys.step(old.consumer_tree(), new.consumer_tree(), |before, after| {
            if let Some(((group, name), [number, ..])) = before
                && after.is_none_or(|it| it.1[0] != number)
            {
                edits.push(REMOVE_CONSUMER, &[group], &[name]);
            }
        }),
        Level::Groups => keys.step(old.by_name(), new.by_name(), |before, after| {
            if let Some(((_, name), [number, ..])) = before
                && after.is_none_or(|it| it.1[0] != number)
            {
                edits.push(REMOVE_GROUP, &[], &[name]);
            }
        }),
    }
}

/// Sets the elements that are new or have changed.
fn find_set(
    level: Level,
    [old, new]: [&Groups; 2],
    keys: &mut KeyDiff,
    edits: &mut Edits,
) -> Option<usize> {
    match level {
        Level::Groups => keys.step(old.by_name(), new.by_name(), |_, after| {
            if let Some(((_, name), words)) = after {
                edits.push(SET_GROUP, &words, &[name]);
            }
        }),
        Level::Consumers => keys.step(old.consumer_tree(), new.consumer_tree(), |_, after| {
            if let Some(((group, name), [number, seen_ms, active_ms])) = after {
                edits.push(SET_CONSUMER, &[group, number, seen_ms, active_ms], &[name]);
            }
        }),
        Level::Pending => keys.step(old.pending_tree(), new.pending_tree(), |_, after| {
            if let Some((key, words)) = after {
                edits.push(SET_PENDING, [key, words].as_flattened(), &[]);
            }
        }),
    }
}

/// Refuses every edit after which the snapshot of the groups would not load.
fn apply_to_groups(
    groups: &mut Groups,
    edit: Edit<'_>,
    garbage: &mut Garbage,
) -> Result<(), MalformedPiece> {
    let numbers = 1..=groups.last_number;
    match edit {
        (REMOVE_PENDING, &[group, time_ms, sequence], []) => {
            groups.acknowledge(group, StreamId::new(time_ms, sequence));
        }
        (REMOVE_CONSUMER, &[group], [name]) => {
            let number = groups.consumer(group, name).ok_or(MalformedPiece)?.number;
            require(groups.owned_places(group, number, StreamId::MIN).is_empty())?;
            groups.remove_consumer(group, number, name);
        }
        (REMOVE_GROUP, [], [name]) => garbage.append(groups.remove(name)),
        (SET_GROUP, &[number, time_ms, sequence, read], [name]) => {
            require(match groups.get(name) {
                Some(known) => known.number == number,
                None => {
                    let has_room = groups.len() < GROUPS_MAX;
                    has_room && numbers.contains(&number) && !has_group(groups, number)
                }
            })?;
            groups.set(name, Group::of_words([number, time_ms, sequence, read]));
        }
        (SET_CONSUMER, &[group, number, seen_ms, active_ms], [name]) => {
            require(match groups.consumer(group, name) {
                Some(known) => known.number == number,
                None => {
                    let is_free = groups.name_of(group, number).is_none();
                    is_free && numbers.contains(&number) && has_group(groups, group)
                }
            })?;
            let consumer = Consumer::of_words([number, seen_ms, active_ms]);
            groups.set_consumer(group, name, consumer);
        }
        (SET_PENDING, &[group, id_ms, sequence, consumer, time_ms, count], []) => {
            let delivery = Delivery {
                consumer,
                time_ms,
                count,
            };
            require(match delivery.is_released() {
                true => has_group(groups, group),
                false => groups.name_of(group, consumer).is_some(),
            })?;
            groups.set_delivery(group, StreamId::new(id_ms, sequence), delivery);
        }
        _ => return Err(MalformedPiece),
    }
    Ok(())
}

fn has_group(groups: &Groups, number: u64) -> bool {
    groups.iter_from(0).any(|(_, group)| group.number == number)
}

fn require(is_valid: bool) -> Result<(), MalformedPiece> {
    is_valid.then_some(()).ok_or(MalformedPiece)
}
