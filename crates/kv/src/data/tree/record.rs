//! Records: consecutive length-prefixed byte strings.
//!
//! A length takes one byte below 128, two below 16,384, and otherwise five. Only layouts write
//! records, so their framing is trusted.

use super::layout::{Layout, Write};

/// Lengths below this take one byte.
const SHORT_END: usize = 0x80;

/// Other lengths below this take two bytes.
const MEDIUM_END: usize = 0x4000;

/// The first byte of a length of two bytes has this bit.
const MEDIUM: u8 = 0x80;

/// The first byte of a length of five bytes.
const LONG: u8 = 0xc0;

/// The number of bytes that a record and its length take.
#[inline]
pub(super) fn size(length: usize) -> usize {
    let length_bytes = match length {
        ..SHORT_END => 1,
        SHORT_END..MEDIUM_END => 2,
        _ => 5,
    };
    length_bytes + length
}

/// Writes the length of a record.
#[inline]
pub(super) fn put_length(length: usize, out: &mut impl Write) {
    match length {
        ..SHORT_END => out.put(&[length as u8]),
        SHORT_END..MEDIUM_END => out.put(&[MEDIUM | (length >> 8) as u8, length as u8]),
        _ => {
            let length = u32::try_from(length).expect("no element has 4 GiB");
            out.put(&[LONG]);
            out.put(&length.to_le_bytes());
        }
    }
}

/// Splits off the first record, or returns `None` at the end.
#[inline(always)]
pub(super) fn split_first(records: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&first, rest) = records.split_first()?;
    if first < MEDIUM {
        return Some(rest.split_at(first.into()));
    }
    if first < LONG {
        let length = usize::from(first & !MEDIUM) << 8 | usize::from(rest[0]);
        return Some(rest[1..].split_at(length));
    }
    Some(split_long(rest))
}

/// Iterates over records.
#[inline]
pub(super) fn each(mut records: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    std::iter::from_fn(move || {
        let (record, rest) = split_first(records)?;
        records = rest;
        Some(record)
    })
}

/// Collects the first `count` records, which can only be read forwards, for a reverse iteration.
pub(super) fn collect_into<'a>(records: &'a [u8], count: usize, list: &mut Vec<&'a [u8]>) {
    list.reserve(count);
    list.extend(each(records).take(count));
}

#[cold]
fn split_long(rest: &[u8]) -> (&[u8], &[u8]) {
    let (length, rest) = rest.split_first_chunk().expect("a length has five bytes");
    rest.split_at(u32::from_le_bytes(*length) as usize)
}

/// Skips up to `count_max` short records that are as long as the first. Returns their number and
/// their size. Lists often hold ids of one length, and a fixed stride is faster than a walk.
#[inline]
pub(super) fn skip_equal_lengths(records: &[u8], count_max: usize) -> (usize, usize) {
    let Some(length @ ..MEDIUM) = records.first().copied() else {
        return (0, 0);
    };
    let (mut count, mut offset) = (0, 0);
    while count < count_max && records[offset] == length {
        count += 1;
        offset += 1 + usize::from(length);
    }
    (count, offset)
}

/// Writes a byte string that is a part of a record and not the last one.
#[inline]
pub(super) fn put_with_length(bytes: &[u8], out: &mut impl Write) {
    put_length(bytes.len(), out);
    out.put(bytes);
}

/// Splits off bytes written by [`put_with_length`].
#[inline(always)]
pub(super) fn split_with_length(record: &[u8]) -> (&[u8], &[u8]) {
    split_first(record).expect("a record is what its layout wrote")
}

/// The length of the record that an element is written as.
#[inline]
pub(super) fn length<L: Layout>(element: L::Element<'_>) -> usize {
    let mut length = Length(0);
    L::write(element, &mut length);
    length.0
}

/// Writes an element with the length of its record, which is [`length`]. Returns the record.
#[inline]
pub(super) fn put<'a, L: Layout>(
    element: L::Element<'_>,
    length: usize,
    place: &'a mut [u8],
) -> &'a [u8] {
    let mut rest = Place(&mut *place);
    put_length(length, &mut rest);
    L::write(element, &mut rest);
    assert!(rest.0.is_empty(), "a layout writes an element always alike");
    &place[place.len() - length..]
}

/// Counts bytes.
struct Length(usize);

impl Write for Length {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}

/// Fills a slice from its beginning.
struct Place<'a>(&'a mut [u8]);

impl Write for Place<'_> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        let place = std::mem::take(&mut self.0);
        let (filled, rest) = place.split_at_mut(bytes.len());
        filled.copy_from_slice(bytes);
        self.0 = rest;
    }
}
