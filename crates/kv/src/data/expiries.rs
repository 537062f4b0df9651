//! The keys of a database, ordered by the time at which they expire.

mod sorter;

use std::cmp::Ordering;
use std::num::NonZeroU64;

use self::sorter::Sorter;
use super::defrag::defrag_fields;
use super::keyspace::{EntryRef, Key, NewEntry};
use super::tree::{ByKey, Garbage, Layout, Tree, Write};
use super::values::NewValue;
use crate::work::meter;

/// The first time at which a key, or a part of its value, expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Due {
    at_ms: u64,
    /// The key itself has a time to live.
    is_volatile: bool,
}

impl Due {
    #[inline]
    pub(crate) fn of(entry: EntryRef<'_>) -> Option<Due> {
        Due::new(entry.expire_at(), entry.value.next_expiry(0))
    }

    #[inline]
    pub(super) fn of_new(entry: &NewEntry<'_>) -> Option<Due> {
        let of_value = match &entry.value {
            NewValue::Bytes(_) => None,
            NewValue::Value(value) => value.view().next_expiry(0),
        };
        Due::new(entry.expire_at.map(NonZeroU64::get), of_value)
    }

    /// Combines the expiry of a key with the first expiry within its value.
    #[inline]
    fn new(of_key: Option<u64>, of_value: Option<u64>) -> Option<Due> {
        Some(Due {
            at_ms: of_key.into_iter().chain(of_value).min()?,
            is_volatile: of_key.is_some(),
        })
    }
}

/// An index of keys by [`Due`]. It has two parts because eviction may take keys only from the first.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    /// Keys with a time to live.
    pub(super) volatile: Schedule,
    /// Hashes that have no time to live, but have fields that expire.
    persistent: Schedule,
}

impl Expiries {
    /// Moves a key within the index, or into it, or out of it.
    #[inline]
    pub(crate) fn update(&mut self, key: &[u8], before: Option<Due>, after: Option<Due>) {
        if before != after {
            meter::free(|| self.move_key(key, before, after));
        }
    }

    fn move_key(&mut self, key: &[u8], before: Option<Due>, after: Option<Due>) {
        if let Some(due) = before {
            let is_removed = self.part(due).remove((due.at_ms, key));
            assert!(is_removed, "{key:?} was not indexed by {due:?}");
        }
        if let Some(due) = after {
            self.part(due).insert((due.at_ms, key));
        }
    }

    /// Returns the key that is due first, with its time.
    pub(crate) fn first(&self) -> Option<(u64, &[u8])> {
        let firsts = self.volatile.first().into_iter();
        firsts.chain(self.persistent.first()).min()
    }

    pub(crate) fn len(&self) -> usize {
        self.volatile.len() + self.persistent.len()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.volatile.0.heap_bytes() + self.persistent.0.heap_bytes()
    }

    pub(super) fn into_garbage(self) -> Garbage {
        let mut garbage = self.volatile.0.into_garbage();
        garbage.append(self.persistent.0.into_garbage());
        garbage
    }

    fn part(&mut self, due: Due) -> &mut Tree<Times> {
        match due.is_volatile {
            true => &mut self.volatile.0,
            false => &mut self.persistent.0,
        }
    }
}

/// Builds [`Expiries`] from different keys in any order.
#[derive(Debug, Default)]
pub(crate) struct ExpiriesBuilder {
    volatile: Sorter,
    persistent: Sorter,
}

impl ExpiriesBuilder {
    pub(crate) fn push(&mut self, due: Due, key: Key) {
        match due.is_volatile {
            true => self.volatile.push(due.at_ms, key),
            false => self.persistent.push(due.at_ms, key),
        }
    }

    /// Sorts the keys so far, which spares [`ExpiriesBuilder::finish`] that work.
    pub(crate) fn sort(&mut self) {
        self.volatile.close_run();
        self.persistent.close_run();
    }

    pub(crate) fn append(&mut self, other: ExpiriesBuilder) {
        self.volatile.append(other.volatile);
        self.persistent.append(other.persistent);
    }

    pub(crate) fn finish(self) -> Expiries {
        meter::free(|| Expiries {
            volatile: self.volatile.finish(),
            persistent: self.persistent.finish(),
        })
    }
}

/// Keys with their times, ordered by time and then by key. No method charges the budget.
#[derive(Debug, Default)]
pub(crate) struct Schedule(Tree<Times>);

impl Schedule {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn first(&self) -> Option<(u64, &[u8])> {
        self.0.first()
    }

    pub(crate) fn last(&self) -> Option<(u64, &[u8])> {
        self.at(self.len().checked_sub(1)?)
    }

    pub(crate) fn at(&self, index: usize) -> Option<(u64, &[u8])> {
        meter::free(|| self.0.at(index))
    }

    /// Returns the first key that is due at `time_ms` or later.
    pub(crate) fn first_from(&self, time_ms: u64) -> Option<(u64, &[u8])> {
        meter::free(|| {
            let (Ok(rank) | Err(rank)) = self.0.rank((time_ms, b""));
            self.0.at(rank)
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut keys = meter::free(|| self.0.iter());
        std::iter::from_fn(move || meter::free(|| keys.next()))
    }
}

/// The layout of a [`Schedule`]: a time, and then a key.
#[derive(Debug)]
enum Times {}

impl Layout for Times {
    type Order = ByKey;
    type Element<'a> = (u64, &'a [u8]);
    type Key<'a> = (u64, &'a [u8]);
    type Mark = u64;

    fn write((time_ms, key): (u64, &[u8]), record: &mut impl Write) {
        record.put(&time_ms.to_le_bytes());
        record.put(key);
    }

    fn read(record: &[u8]) -> (u64, &[u8]) {
        let (time_ms, key) = record.split_first_chunk().expect("a record has a time");
        (u64::from_le_bytes(*time_ms), key)
    }

    fn key(element: Self::Element<'_>) -> Self::Key<'_> {
        element
    }

    fn mark((time_ms, _): (u64, &[u8])) -> u64 {
        time_ms
    }

    fn compare(record: &[u8], key: (u64, &[u8])) -> Ordering {
        Times::read(record).cmp(&key)
    }
}

defrag_fields!(Expiries: volatile, persistent);
defrag_fields!(Schedule: 0);
