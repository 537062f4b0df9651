//! The tree layouts of a stream. Numbers take seven bits a byte, so small ones are short.

use std::cmp::Ordering;

use super::groups::Delivery;
use crate::data::tree::{ByKey, Layout, Write};

/// Byte strings with ids of 128 bits, ordered by id: the entries.
#[derive(Debug)]
pub(super) enum Entries {}

/// Elements whose key is a number and a name, such as the consumers of all groups.
#[derive(Debug)]
pub(super) enum Named<const VALUE: usize> {}

/// Elements whose key is some numbers, such as the pending entries of all consumers.
#[derive(Debug)]
pub(super) enum Numbered<const KEY: usize, const VALUE: usize> {}

/// The pending entries of all groups, weighted by their [`Delivery::claim_order`].
#[derive(Debug)]
pub(super) enum Pending {}

impl Layout for Entries {
    type Order = ByKey;
    type Element<'a> = (u128, &'a [u8]);
    type Key<'a> = u128;
    type Mark = (u64, u64);

    const HAS_BALES: bool = true;

    fn write((id, fields): (u128, &[u8]), record: &mut impl Write) {
        put_words([(id >> 64) as u64, id as u64], record);
        record.put(fields);
    }

    fn read(record: &[u8]) -> (u128, &[u8]) {
        let ([high, low], fields) = split_words(record);
        (u128::from(high) << 64 | u128::from(low), fields)
    }

    fn key((id, _): Self::Element<'_>) -> Self::Key<'_> {
        id
    }

    fn mark(id: u128) -> (u64, u64) {
        ((id >> 64) as u64, id as u64)
    }

    fn compare(record: &[u8], id: u128) -> Ordering {
        compare_words(record, [(id >> 64) as u64, id as u64])
    }
}

impl<const VALUE: usize> Layout for Named<VALUE> {
    type Order = ByKey;
    type Element<'a> = ((u64, &'a [u8]), [u64; VALUE]);
    type Key<'a> = (u64, &'a [u8]);
    type Mark = (u64, u64);

    fn write(((number, name), value): Self::Element<'_>, record: &mut impl Write) {
        put_words([number], record);
        put_words(value, record);
        record.put(name);
    }

    fn read(record: &[u8]) -> Self::Element<'_> {
        let ([number], rest) = split_words(record);
        let (value, name) = split_words(rest);
        ((number, name), value)
    }

    fn key((key, _): Self::Element<'_>) -> Self::Key<'_> {
        key
    }

    /// The number, and the beginning of the name.
    fn mark((number, name): (u64, &[u8])) -> (u64, u64) {
        let mut beginning = [0; 8];
        let length = name.len().min(8);
        beginning[..length].copy_from_slice(&name[..length]);
        (number, u64::from_be_bytes(beginning))
    }

    fn compare(record: &[u8], key: (u64, &[u8])) -> Ordering {
        Self::read(record).0.cmp(&key)
    }
}

impl<const KEY: usize, const VALUE: usize> Layout for Numbered<KEY, VALUE> {
    type Order = ByKey;
    type Element<'a> = ([u64; KEY], [u64; VALUE]);
    type Key<'a> = [u64; KEY];
    type Mark = Words<KEY>;

    fn write((key, value): Self::Element<'_>, record: &mut impl Write) {
        put_words(key, record);
        put_words(value, record);
    }

    fn read(record: &[u8]) -> Self::Element<'_> {
        let (key, rest) = split_words(record);
        (key, split_words(rest).0)
    }

    fn key((key, _): Self::Element<'_>) -> Self::Key<'_> {
        key
    }

    fn mark(key: [u64; KEY]) -> Words<KEY> {
        Words(key)
    }

    fn compare(record: &[u8], key: [u64; KEY]) -> Ordering {
        compare_words(record, key)
    }
}

impl Layout for Pending {
    type Order = ByKey;
    type Element<'a> = ([u64; 3], [u64; 3]);
    type Key<'a> = [u64; 3];
    type Mark = Words<3>;

    const WEIGHT: Option<fn(&[u8]) -> u64> =
        Some(|record| Delivery::of_words(Pending::read(record).1).claim_order());

    fn write(element: Self::Element<'_>, record: &mut impl Write) {
        Numbered::<3, 3>::write(element, record);
    }

    fn read(record: &[u8]) -> Self::Element<'_> {
        Numbered::<3, 3>::read(record)
    }

    fn key((key, _): Self::Element<'_>) -> Self::Key<'_> {
        key
    }

    fn mark(key: [u64; 3]) -> Words<3> {
        Words(key)
    }

    fn compare(record: &[u8], key: [u64; 3]) -> Ordering {
        compare_words(record, key)
    }
}

/// A key of a [`Numbered`] element.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Words<const COUNT: usize>([u64; COUNT]);

impl<const COUNT: usize> Default for Words<COUNT> {
    fn default() -> Self {
        Words([0; COUNT])
    }
}

#[inline]
fn put_words<const COUNT: usize>(words: [u64; COUNT], record: &mut impl Write) {
    for mut word in words {
        while word >= 0x80 {
            record.put(&[word as u8 | 0x80]);
            word >>= 7;
        }
        record.put(&[word as u8]);
    }
}

/// Takes a word that [`put_words`] wrote, so it needs no check for overflow.
#[inline(always)]
fn take_word(record: &mut &[u8]) -> u64 {
    let (mut word, mut shift) = (0, 0);
    loop {
        let (&byte, rest) = record.split_first().expect("a whole word");
        *record = rest;
        word |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return word;
        }
        shift += 7;
    }
}

#[inline]
fn split_words<const COUNT: usize>(mut record: &[u8]) -> ([u64; COUNT], &[u8]) {
    let mut words = [0; COUNT];
    words.fill_with(|| take_word(&mut record));
    (words, record)
}

/// Compares the words at the beginning of a record with others.
#[inline]
fn compare_words<const COUNT: usize>(mut record: &[u8], key: [u64; COUNT]) -> Ordering {
    let orders = key.iter().map(|word| take_word(&mut record).cmp(word));
    let mut different = orders.filter(|order| order.is_ne());
    different.next().unwrap_or(Ordering::Equal)
}
