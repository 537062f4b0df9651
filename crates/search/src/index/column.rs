//! The numbers or places of one field, as keys that can be found by document and by range.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::figures::{grow, shrink, tree_bytes};

/// Stands for a document without a key. No number or place has this key.
const NONE: u64 = u64::MAX;

const SIGN: u64 = 1 << 63;

#[derive(Debug, Default)]
pub(super) struct Column {
    /// The first key of each document.
    firsts: Vec<u64>,
    /// The other keys of the documents that have several.
    others: BTreeSet<(u32, u64)>,
    /// The halves of each key, and its document. Three small numbers need no padding.
    ordered: BTreeSet<(u32, u32, u32)>,
}

impl Column {
    pub(super) fn insert(&mut self, number: u32, keys: &[u64]) {
        let Some((first, others)) = keys.split_first() else {
            return;
        };
        grow(&mut self.firsts, number as usize + 1, || NONE);
        self.firsts[number as usize] = *first;
        self.others.extend(others.iter().map(|it| (number, *it)));
        (self.ordered).extend(keys.iter().map(|it| entry(*it, number)));
    }

    pub(super) fn remove(&mut self, number: u32, keys: &[u64]) {
        for key in keys {
            self.firsts[number as usize] = NONE;
            self.others.remove(&(number, *key));
            self.ordered.remove(&entry(*key, number));
        }
    }

    /// Frees the room for numbers that no document has any more.
    pub(super) fn truncate(&mut self, slot_count: usize) {
        self.firsts.truncate(slot_count);
        shrink(&mut self.firsts);
    }

    pub(super) fn first(&self, number: u32) -> Option<u64> {
        let first = self.firsts.get(number as usize);
        first.copied().filter(|it| *it != NONE)
    }

    /// Returns the keys of a document behind the first.
    pub(super) fn others(&self, number: u32) -> impl Iterator<Item = u64> {
        let others = self.others.range((number, 0)..=(number, u64::MAX));
        others.map(|it| it.1)
    }

    /// Returns the keys in a range that is not empty, each with its document.
    pub(super) fn range(&self, keys: &RangeInclusive<u64>) -> impl Iterator<Item = (u64, u32)> {
        let entries = (self.ordered).range(entry(*keys.start(), 0)..=entry(*keys.end(), u32::MAX));
        entries.map(|&(high, low, number)| (u64::from(high) << 32 | u64::from(low), number))
    }

    pub(super) fn len(&self) -> usize {
        self.ordered.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.firsts.capacity() * size_of::<u64>()
            + tree_bytes::<(u32, u64)>(self.others.len())
            + tree_bytes::<(u32, u32, u32)>(self.ordered.len())
    }
}

fn entry(key: u64, number: u32) -> (u32, u32, u32) {
    ((key >> 32) as u32, key as u32, number)
}

/// Returns a key that sorts like the number, which is not NaN.
pub(super) fn number_key(number: f64) -> u64 {
    // The sum turns -0 into 0.
    let bits = (number + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(super) fn key_number(key: u64) -> f64 {
    f64::from_bits(if key & SIGN == 0 { !key } else { key ^ SIGN })
}
