//! Layouts: how elements are written into records.

use std::cmp::Ordering;

use super::record;
use super::sum::{ByKey, ByPlace, Order};

/// The encoding and the order of a collection's elements.
///
/// An element is written as one *record*, some bytes whose length the collection keeps. The layouts of this
/// module serve all types of Redis; another one takes some twenty lines.
pub trait Layout: 'static {
    /// [`ByPlace`] or [`ByKey`].
    type Order: Order;

    /// An element, borrowed from its record.
    type Element<'a>: Copy;

    /// The key that orders the elements. `()` in collections that are ordered by place.
    type Key<'a>: Copy;

    /// A short form of the key, of which inner nodes keep copies. If a key is less than another, its mark is
    /// less than or equal to the other's.
    type Mark: Copy + Ord + Default + Send + Sync;

    /// Reads a record's *weight*, if the layout has a second order. Each subtree knows its least weight.
    const WEIGHT: Option<fn(&[u8]) -> u64> = None;

    /// True if a long tree may keep its middle compressed. The marks must then be whole keys.
    const HAS_BALES: bool = false;

    /// Writes an element. Called twice: for the length, then for the bytes.
    fn write(element: Self::Element<'_>, record: &mut impl Write);

    /// Decodes a record from [`Layout::write`].
    fn read(record: &[u8]) -> Self::Element<'_>;

    /// The key of an element.
    fn key(element: Self::Element<'_>) -> Self::Key<'_>;

    /// The mark of a key.
    fn mark(key: Self::Key<'_>) -> Self::Mark;

    /// Compares the key in a record with another.
    fn compare(record: &[u8], key: Self::Key<'_>) -> Ordering;
}

/// Takes the bytes of a record, piece by piece.
pub trait Write {
    /// Appends some bytes to the record.
    fn put(&mut self, bytes: &[u8]);
}

/// Byte strings, by place: lists, and small sets in the order of insertion.
#[derive(Debug)]
pub enum Items {}

impl Layout for Items {
    type Order = ByPlace;
    type Element<'a> = &'a [u8];
    type Key<'a> = ();
    type Mark = ();

    const HAS_BALES: bool = true;

    fn write(element: &[u8], record: &mut impl Write) {
        record.put(element);
    }

    fn read(record: &[u8]) -> &[u8] {
        record
    }

    fn key(_element: Self::Element<'_>) -> Self::Key<'_> {}

    fn mark(_key: ()) {}

    fn compare(_record: &[u8], _key: ()) -> Ordering {
        Ordering::Equal
    }
}

/// Pairs of byte strings, by place: small hashes in the order of insertion.
#[derive(Debug)]
pub enum Pairs {}

impl Layout for Pairs {
    type Order = ByPlace;
    type Element<'a> = (&'a [u8], &'a [u8]);
    type Key<'a> = ();
    type Mark = ();

    fn write((first, second): (&[u8], &[u8]), record: &mut impl Write) {
        record::put_with_length(first, record);
        record.put(second);
    }

    fn read(record: &[u8]) -> (&[u8], &[u8]) {
        record::split_with_length(record)
    }

    fn key(_element: Self::Element<'_>) -> Self::Key<'_> {}

    fn mark(_key: ()) {}

    fn compare(_record: &[u8], _key: ()) -> Ordering {
        Ordering::Equal
    }
}

/// Byte strings, ordered by (a hash of the string, the string): large sets.
#[derive(Debug)]
pub enum Members {}

impl Layout for Members {
    type Order = ByKey;
    type Element<'a> = (u32, &'a [u8]);
    type Key<'a> = (u32, &'a [u8]);
    type Mark = u32;

    fn write((hash, member): (u32, &[u8]), record: &mut impl Write) {
        record.put(&hash.to_le_bytes());
        record.put(member);
    }

    fn read(record: &[u8]) -> (u32, &[u8]) {
        let (hash, member) = head(record);
        (u32::from_le_bytes(*hash), member)
    }

    fn key(element: Self::Element<'_>) -> Self::Key<'_> {
        element
    }

    fn mark((hash, _): (u32, &[u8])) -> u32 {
        hash
    }

    fn compare(record: &[u8], key: (u32, &[u8])) -> Ordering {
        Members::read(record).cmp(&key)
    }
}

/// Fields and their values, ordered by (a hash of the field, the field): large hashes.
#[derive(Debug)]
pub enum Fields {}

impl Layout for Fields {
    type Order = ByKey;
    type Element<'a> = ((u32, &'a [u8]), &'a [u8]);
    type Key<'a> = (u32, &'a [u8]);
    type Mark = u32;

    fn write(((hash, field), value): Self::Element<'_>, record: &mut impl Write) {
        record.put(&hash.to_le_bytes());
        record::put_with_length(field, record);
        record.put(value);
    }

    fn read(record: &[u8]) -> Self::Element<'_> {
        let (hash, rest) = head(record);
        let (field, value) = record::split_with_length(rest);
        ((u32::from_le_bytes(*hash), field), value)
    }

    fn key((key, _): Self::Element<'_>) -> Self::Key<'_> {
        key
    }

    fn mark((hash, _): (u32, &[u8])) -> u32 {
        hash
    }

    fn compare(record: &[u8], (hash, field): (u32, &[u8])) -> Ordering {
        let (found, rest) = head(record);
        let by_hash = u32::from_le_bytes(*found).cmp(&hash);
        by_hash.then_with(|| record::split_with_length(rest).0.cmp(field))
    }
}

/// Members and their scores, ordered by (a hash of the member, the member): one of the two trees of a large
/// sorted set.
#[derive(Debug)]
pub enum MemberScores {}

impl Layout for MemberScores {
    type Order = ByKey;
    type Element<'a> = ((u32, &'a [u8]), f64);
    type Key<'a> = (u32, &'a [u8]);
    type Mark = u32;

    fn write(((hash, member), score): Self::Element<'_>, record: &mut impl Write) {
        record.put(&hash.to_le_bytes());
        record.put(&score.to_le_bytes());
        record.put(member);
    }

    fn read(record: &[u8]) -> Self::Element<'_> {
        let (hash, rest) = head(record);
        let (score, member) = head(rest);
        (
            (u32::from_le_bytes(*hash), member),
            f64::from_le_bytes(*score),
        )
    }

    fn key((key, _): Self::Element<'_>) -> Self::Key<'_> {
        key
    }

    fn mark((hash, _): (u32, &[u8])) -> u32 {
        hash
    }

    fn compare(record: &[u8], key: (u32, &[u8])) -> Ordering {
        MemberScores::read(record).0.cmp(&key)
    }
}

/// Members ordered by (score, member): the other tree of a large sorted set. The scores -0 and 0 are equal
/// here, as in Redis. NaN is no score.
#[derive(Debug)]
pub enum Scores {}

impl Layout for Scores {
    type Order = ByKey;
    type Element<'a> = (f64, &'a [u8]);
    type Key<'a> = (f64, &'a [u8]);
    type Mark = u64;

    fn write((score, member): (f64, &[u8]), record: &mut impl Write) {
        record.put(&score.to_le_bytes());
        record.put(member);
    }

    fn read(record: &[u8]) -> (f64, &[u8]) {
        let (score, member) = head(record);
        (f64::from_le_bytes(*score), member)
    }

    fn key(element: Self::Element<'_>) -> Self::Key<'_> {
        element
    }

    /// An integer that orders as the scores do.
    fn mark((score, _): (f64, &[u8])) -> u64 {
        const SIGN: u64 = 1 << 63;
        // The addition turns -0 into 0.
        let bits = (score + 0.0).to_bits();
        if bits & SIGN == 0 { bits | SIGN } else { !bits }
    }

    fn compare(record: &[u8], key: (f64, &[u8])) -> Ordering {
        let found = Scores::read(record);
        let by_score = Scores::mark(found).cmp(&Scores::mark(key));
        by_score.then_with(|| found.1.cmp(key.1))
    }
}

/// Byte strings ordered by 128-bit ids, for streams.
#[derive(Debug)]
pub enum Ids {}

impl Layout for Ids {
    type Order = ByKey;
    type Element<'a> = (u128, &'a [u8]);
    type Key<'a> = u128;
    type Mark = (u64, u64);

    fn write((id, bytes): (u128, &[u8]), record: &mut impl Write) {
        record.put(&id.to_le_bytes());
        record.put(bytes);
    }

    fn read(record: &[u8]) -> (u128, &[u8]) {
        let (id, bytes) = head(record);
        (u128::from_le_bytes(*id), bytes)
    }

    fn key((id, _): Self::Element<'_>) -> Self::Key<'_> {
        id
    }

    fn mark(id: u128) -> (u64, u64) {
        ((id >> 64) as u64, id as u64)
    }

    fn compare(record: &[u8], id: u128) -> Ordering {
        Ids::read(record).0.cmp(&id)
    }
}

/// The fixed part at the beginning of a record, and the rest.
fn head<const LENGTH: usize>(record: &[u8]) -> (&[u8; LENGTH], &[u8]) {
    let parts = record.split_first_chunk();
    parts.expect("a record is what its layout wrote")
}
