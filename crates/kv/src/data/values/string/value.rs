//! The string type.
//!
//! A string has one of five representations. Only OBJECT ENCODING reveals which, using Redis's
//! names (`int`, `embstr`, `raw`).
//!
//! Clones share their contents, which makes COPY and snapshots cheap. A string changed by APPEND or
//! SETRANGE has spare capacity, so appends take amortised constant time. If a snapshot or copy
//! shares the buffer, the next change copies it once. A string above 64 KiB is a [`Rope`], so a
//! change copies only a few kilobytes of it.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rdb::{Element, Kind, Writer};
use resp::Encoder;

use super::encoding::{self, StringDecoder};
use super::rope::{CHUNK_BYTES, Rope};
use crate::data::cache::prefetch_shared;
use crate::data::defrag::{Defrag, Mover};
use crate::data::pool::SHARED_BYTES_MIN;
use crate::data::values::piece::Output;
use crate::data::values::{Buffer, DataType, Packing, capacity};
use crate::data::{Garbage, Pool, Skew, rolling};
use crate::syntax::{integer_text_len, parse_integer};
use crate::work::{Task, meter};

/// The longest string that is kept in place, without an allocation.
const INLINE_BYTES_MAX: usize = 22;

/// The longest string that is kept in one allocation.
pub(super) const FLAT_BYTES_MAX: usize = 64 << 10;

/// The longest string that Redis reports as `embstr`.
const EMBSTR_BYTES_MAX: usize = 44;

/// The reference count that Redis reports for its preallocated integers.
const SHARED_REFERENCE_COUNT: i64 = i32::MAX as i64;

/// The number of integers, from 0, that Redis preallocates.
const SHARED_INTEGER_COUNT: i64 = 10_000;

/// The longest string that the rolling hash covers completely. For longer ones it covers the length
/// and both ends, so a small change to a huge string stays cheap.
const HASHED_WHOLE_BYTES_MAX: usize = 512;

/// The bytes of each end of a longer string that its rolling hash covers.
const HASHED_END_BYTES: usize = HASHED_WHOLE_BYTES_MAX / 2;

/// A string value. The canonical text of an integer is stored as an integer.
#[derive(Clone, Debug)]
pub(crate) struct StringValue(Repr);

#[derive(Clone, Debug)]
enum Repr {
    Integer(i64),
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Shared(Arc<[u8]>),
    Growing(Arc<Vec<u8>>),
    Rope(Arc<Rope>),
}

impl StringValue {
    /// The string `0`.
    pub(crate) const ZERO: StringValue = StringValue(Repr::Integer(0));

    /// The string without bytes.
    pub(crate) const EMPTY: StringValue = StringValue(Repr::Inline {
        length: 0,
        bytes: [0; INLINE_BYTES_MAX],
    });

    /// Stores `bytes` in the smallest representation.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        match parse_integer(bytes) {
            Some(integer) => StringValue(Repr::Integer(integer)),
            None => StringValue::from_text(bytes),
        }
    }

    /// Stores `bytes` as text even if they form an integer, as Redis does for INCRBYFLOAT.
    pub(crate) fn from_text(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE_BYTES_MAX {
            return StringValue(match bytes.len() {
                ..=FLAT_BYTES_MAX => Repr::Shared(bytes.into()),
                _ => Repr::Rope(Arc::new(Rope::new(bytes))),
            });
        }
        let mut inline = [0; INLINE_BYTES_MAX];
        inline[..bytes.len()].copy_from_slice(bytes);
        StringValue(Repr::Inline {
            length: bytes.len() as u8,
            bytes: inline,
        })
    }

    pub(crate) fn from_integer(integer: i64) -> Self {
        StringValue(Repr::Integer(integer))
    }

    /// A string that is about to be changed in place.
    pub(crate) fn growing(bytes: Vec<u8>) -> Self {
        StringValue(Repr::Growing(Arc::new(bytes)))
    }

    /// Appends the text to `buffer`, and returns the packing that keeps the representation.
    pub(in crate::data::values) fn pack(&self, buffer: &mut Buffer) -> Packing {
        self.with_flat(|bytes| buffer.extend_from_slice_copy(bytes));
        match self.form() {
            encoding::FORM_INTEGER => Packing::Integer,
            encoding::FORM_GROWING => Packing::Growing,
            _ => Packing::Text,
        }
    }

    /// Returns the integer if the string is stored as one.
    pub(crate) fn as_integer(&self) -> Option<i64> {
        match self.0 {
            Repr::Integer(integer) => Some(integer),
            _ => None,
        }
    }

    /// Parses the string as an integer, in any representation.
    pub(crate) fn parse_integer(&self) -> Option<i64> {
        match &self.0 {
            Repr::Integer(integer) => Some(*integer),
            Repr::Rope(_) => None,
            _ => self.with_flat(parse_integer),
        }
    }

    /// Calls `use_bytes` with the text of the string. A rope is copied for this.
    pub(crate) fn with_bytes<T>(&self, use_bytes: impl FnOnce(&[u8]) -> T) -> T {
        self.charge_whole();
        self.with_flat(use_bytes)
    }

    /// Charges for the bytes of the string in one piece. A long string may be a rope on one replica
    /// and a vector on another, so the charge depends only on the length.
    #[inline]
    fn charge_whole(&self) {
        if !matches!(self.0, Repr::Integer(_) | Repr::Inline { .. }) {
            meter::charge(match self.length() {
                length @ ..=FLAT_BYTES_MAX => length / (4 * meter::READ_BYTES_PER_STEP),
                length => length / meter::STORED_BYTES_PER_STEP,
            });
        }
    }

    /// Like [`StringValue::with_bytes`], without a charge.
    #[inline]
    fn with_flat<T>(&self, use_bytes: impl FnOnce(&[u8]) -> T) -> T {
        match &self.0 {
            Repr::Integer(integer) => use_bytes(itoa::Buffer::new().format(*integer).as_bytes()),
            Repr::Inline { length, bytes } => use_bytes(&bytes[..usize::from(*length)]),
            Repr::Shared(bytes) => use_bytes(bytes),
            Repr::Growing(bytes) => use_bytes(bytes),
            Repr::Rope(rope) => use_bytes(&rope.copy(0..rope.length())),
        }
    }

    /// Calls `use_bytes` with the first 64 KiB, which suffice to reject a number or a header.
    pub(crate) fn with_head<T>(&self, use_bytes: impl FnOnce(&[u8]) -> T) -> T {
        match self.length() {
            ..=FLAT_BYTES_MAX => self.with_flat(use_bytes),
            _ => self.with_range(0..FLAT_BYTES_MAX, use_bytes),
        }
    }

    /// Calls `use_bytes` with a range within the string. Copies the range if it spans chunks.
    pub(crate) fn with_range<T>(
        &self,
        range: Range<usize>,
        use_bytes: impl FnOnce(&[u8]) -> T,
    ) -> T {
        meter::charge_read(range.len());
        let Repr::Rope(rope) = &self.0 else {
            return self.with_flat(|bytes| use_bytes(&bytes[range]));
        };
        match rope.slices(range.clone()).next() {
            Some(slice) if slice.len() == range.len() => use_bytes(slice),
            _ => use_bytes(&rope.copy(range)),
        }
    }

    /// Calls `visit` with the offset and the bytes of consecutive slices of a range within the string.
    pub(crate) fn for_each_slice(&self, range: Range<usize>, mut visit: impl FnMut(usize, &[u8])) {
        meter::charge_read(range.len());
        let mut offset = range.start;
        let Repr::Rope(rope) = &self.0 else {
            return self.with_flat(|bytes| visit(offset, &bytes[range]));
        };
        for slice in rope.slices(range) {
            visit(offset, slice);
            offset += slice.len();
        }
    }

    /// Returns the first offset from `start` on whose byte takes memory, or the length.
    pub(crate) fn skip_zeros(&self, start: usize) -> usize {
        match &self.0 {
            Repr::Rope(rope) => rope.skip_zeros(start),
            _ => start,
        }
    }

    /// Returns the approximate length without the runs of zeros that take no memory.
    pub(crate) fn stored_bytes(&self) -> usize {
        match &self.0 {
            Repr::Rope(rope) => rope.stored_bytes(),
            _ => self.length(),
        }
    }

    /// Copies a range within the string.
    pub(crate) fn copy(&self, range: Range<usize>) -> Vec<u8> {
        meter::charge_stored(range.len());
        let mut bytes = Vec::with_capacity(range.len());
        self.for_each_slice(range, |_, slice| bytes.extend_from_slice(slice));
        bytes
    }

    /// Replies with the whole string.
    #[inline]
    pub(crate) fn reply(&self, out: &mut Encoder<'_>) {
        match &self.0 {
            Repr::Integer(_) | Repr::Inline { .. } => self.with_flat(|bytes| out.bulk(bytes)),
            Repr::Shared(bytes) => {
                meter::charge(bytes.len() / meter::READ_BYTES_PER_STEP);
                out.bulk(bytes);
            }
            _ => self.reply_range(0..self.length(), out),
        }
    }

    /// Replies with a range within the string.
    pub(crate) fn reply_range(&self, range: Range<usize>, out: &mut Encoder<'_>) {
        meter::charge(range.len() / meter::READ_BYTES_PER_STEP);
        out.begin_bulk(range.len());
        if !out.is_discarding() {
            meter::free(|| self.for_each_slice(range, |_, slice| out.raw(slice)));
        }
        out.end_bulk();
    }

    /// Pads the string with zeros to at least `length`, and makes the encoding `raw`. Returns true
    /// if the string was shorter.
    pub(crate) fn grow(&mut self, length: usize) -> bool {
        let before = self.length();
        let length = length.max(before);
        meter::charge((length - before) / (4 * meter::READ_BYTES_PER_STEP));
        meter::charge_bytes(match length {
            ..=FLAT_BYTES_MAX => length - before,
            _ => (length - before) / CHUNK_BYTES * size_of::<usize>(),
        });
        match &mut self.0 {
            Repr::Rope(_) if length == before => {}
            Repr::Rope(rope) => Arc::make_mut(rope).grow(length),
            _ if length > FLAT_BYTES_MAX => {
                let mut rope = self.with_flat(Rope::new);
                rope.grow(length);
                self.0 = Repr::Rope(Arc::new(rope));
            }
            Repr::Growing(_) if length == before => {}
            _ => {
                let bytes = self.buffer();
                capacity::reserve(bytes, length);
                bytes.resize(length, 0);
            }
        }
        length > before
    }

    /// Overwrites the bytes at `offset`, after growing the string as [`StringValue::grow`] does.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        meter::charge(1 + bytes.len() / meter::STORED_BYTES_PER_STEP);
        let before = self.length();
        if before.max(end) > FLAT_BYTES_MAX {
            // Any chunk may be one of zeros or a shared one, which takes memory only now.
            meter::charge_bytes(bytes.len() + if offset == before { 0 } else { CHUNK_BYTES });
        }
        self.grow(end);
        match &mut self.0 {
            Repr::Rope(rope) => Arc::make_mut(rope).write(offset, bytes),
            _ => self.buffer()[offset..end].copy_from_slice(bytes),
        }
    }

    /// Shares the chunks of a long string that end after `start` and are complete. Returns false
    /// if the string has no chunks.
    pub(super) fn share_chunks(&mut self, start: usize, pool: &mut Pool) -> bool {
        let Repr::Rope(rope) = &mut self.0 else {
            return false;
        };
        let end = rope.length();
        Arc::make_mut(rope).share(start..end, pool);
        true
    }

    /// Returns the string in the representation that [`StringValue::from_text`] chooses.
    pub(super) fn into_text(self) -> StringValue {
        match &self.0 {
            Repr::Growing(bytes) => StringValue::from_text(bytes),
            _ => self,
        }
    }

    /// Returns a mutable buffer and makes the encoding `raw`. Copies the bytes if they are shared
    /// or have no buffer yet. Use [`StringValue::write`] for strings that may be long.
    pub(crate) fn make_mut(&mut self) -> &mut Vec<u8> {
        self.charge_whole();
        self.buffer()
    }

    /// Like [`StringValue::make_mut`], without a charge.
    fn buffer(&mut self) -> &mut Vec<u8> {
        if !matches!(self.0, Repr::Growing(_)) {
            let bytes = match &self.0 {
                Repr::Rope(rope) => rope.copy(0..rope.length()),
                _ => self.with_flat(<[u8]>::to_vec),
            };
            self.0 = Repr::Growing(Arc::new(bytes));
        }
        match &mut self.0 {
            Repr::Growing(bytes) => Arc::make_mut(bytes),
            _ => unreachable!("the representation was set to Growing above"),
        }
    }

    /// Overwrites the string in place if its allocation is unshared and has the same length.
    /// Otherwise returns false and changes nothing.
    pub(crate) fn overwrite(&mut self, bytes: &[u8]) -> bool {
        // Both kinds are longer than any integer, so the new bytes cannot be one.
        let overwritten = match &mut self.0 {
            Repr::Shared(kept) if kept.len() == bytes.len() => {
                Arc::get_mut(kept).map(|kept| kept.copy_from_slice(bytes))
            }
            Repr::Rope(rope) if rope.length() == bytes.len() => {
                Arc::get_mut(rope).map(|rope| rope.write(0, bytes))
            }
            _ => None,
        };
        overwritten.is_some()
    }

    /// Moves a short string into the allocation of `outdated`, if it fits exactly and neither is shared.
    pub(crate) fn take_memory_of(&mut self, outdated: &mut StringValue) {
        /// Copying a longer string would delay clients.
        const MOVED_BYTES_MAX: usize = 4096;
        if let Repr::Shared(bytes) = &self.0
            && bytes.len() <= MOVED_BYTES_MAX
            && Arc::strong_count(bytes) == 1
            && outdated.overwrite(bytes)
        {
            std::mem::swap(self, outdated);
        }
    }

    /// The length of the text in bytes.
    pub(crate) fn length(&self) -> usize {
        match &self.0 {
            Repr::Integer(integer) => integer_text_len(*integer),
            Repr::Inline { length, .. } => usize::from(*length),
            Repr::Shared(bytes) => bytes.len(),
            Repr::Rope(rope) => rope.length(),
            Repr::Growing(bytes) => bytes.len(),
        }
    }

    /// Compares the length with a limit above that of any integer, whose length takes time to find.
    #[inline]
    pub(crate) fn is_longer_than(&self, bytes: usize) -> bool {
        self.as_integer().is_none() && self.length() > bytes
    }

    /// Returns true if the string is exactly this text.
    pub(crate) fn is(&self, text: &[u8]) -> bool {
        let mut is_equal = self.length() == text.len();
        if is_equal {
            self.for_each_slice(0..text.len(), |offset, slice| {
                is_equal = is_equal && text[offset..].starts_with(slice);
            });
        }
        is_equal
    }
}

impl DataType for StringValue {
    const NAME: &'static str = "string";
    const NUMBER: u8 = 0;

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Repr::Integer(_) => "int",
            Repr::Growing(_) => "raw",
            _ if self.length() <= EMBSTR_BYTES_MAX => "embstr",
            _ => "raw",
        }
    }

    fn is_absent(&self) -> bool {
        false
    }

    fn length(&self) -> usize {
        StringValue::length(self)
    }

    fn steps(&self) -> usize {
        1 + StringValue::length(self) / 64
    }

    fn data_bytes(&self) -> usize {
        StringValue::length(self)
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Repr::Shared(bytes) => prefetch_shared(bytes),
            Repr::Growing(bytes) => prefetch_shared(bytes),
            Repr::Integer(_) | Repr::Inline { .. } | Repr::Rope(_) => {}
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Integer(_) | Repr::Inline { .. } => 0,
            Repr::Shared(bytes) => size_of::<[usize; 2]>() + bytes.len(),
            Repr::Rope(rope) => size_of::<([usize; 2], Rope)>() + rope.heap_bytes(),
            Repr::Growing(bytes) => size_of::<([usize; 2], Vec<u8>)>() + bytes.capacity(),
        }
    }

    fn reference_count(&self) -> i64 {
        match self.as_integer() {
            Some(0..SHARED_INTEGER_COUNT) => SHARED_REFERENCE_COUNT,
            _ => 1,
        }
    }

    fn rolling_hash(&self) -> u64 {
        // An integer is short, and finding its length would take time.
        if self.as_integer().is_some() || self.length() <= HASHED_WHOLE_BYTES_MAX {
            return self.with_flat(|bytes| rolling::of_bytes(rolling::SEEDS[0], bytes));
        }
        let hash_end = |seed, start| {
            let range = start..start + HASHED_END_BYTES;
            meter::free(|| self.with_range(range, |bytes| rolling::of_bytes(seed, bytes)))
        };
        let length = self.length();
        hash_end(
            hash_end(rolling::SEEDS[1], 0) ^ length as u64,
            length - HASHED_END_BYTES,
        )
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        hasher.write_u64(self.length() as u64);
        self.for_each_slice(0..self.length(), |_, slice| hasher.write(slice));
    }

    fn share(&mut self, pool: &mut Pool) {
        match &mut self.0 {
            Repr::Shared(bytes) => pool.share_string(bytes),
            Repr::Growing(bytes) if bytes.len() < SHARED_BYTES_MIN => {
                Arc::make_mut(bytes);
            }
            Repr::Rope(rope) => Arc::make_mut(rope).share(0..usize::MAX, pool),
            // Loading makes no long string of the kind `Growing`.
            Repr::Integer(_) | Repr::Inline { .. } | Repr::Growing(_) => {}
        }
    }

    fn into_garbage(self) -> Garbage {
        match self.0 {
            Repr::Rope(rope) => {
                Arc::into_inner(rope).map_or_else(Garbage::default, Rope::into_garbage)
            }
            _ => Garbage::default(),
        }
    }

    type Decoder = StringDecoder;

    fn form(&self) -> u8 {
        match &self.0 {
            Repr::Integer(_) => encoding::FORM_INTEGER,
            // Long strings are always `raw`, and loading may change their representation.
            Repr::Growing(bytes) if bytes.len() <= EMBSTR_BYTES_MAX => encoding::FORM_GROWING,
            _ => encoding::FORM_TEXT,
        }
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self, mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        1
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        let Repr::Rope(rope) = &self.0 else {
            return task.once(|| {
                *writer = Writer::new(Kind::String);
                self.with_bytes(|bytes| writer.push(Element::String(bytes)));
            });
        };
        task.once(|| *writer = Writer::long_string(rope.length()));
        task.repeat_bytes(0..rope.length(), 1, |part| {
            rope.slices(part)
                .for_each(|slice| writer.extend_string(slice));
            false
        });
    }

    fn restore(&mut self, element: Element<'_>) -> bool {
        let Element::String(bytes) = element else {
            return false;
        };
        *self = StringValue::from_bytes(bytes);
        true
    }
}

impl Default for StringValue {
    fn default() -> Self {
        StringValue::from_text(b"")
    }
}

impl PartialEq for StringValue {
    fn eq(&self, other: &Self) -> bool {
        self.with_bytes(|mine| other.is(mine))
    }
}

impl Eq for StringValue {}

impl Defrag for StringValue {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Repr::Shared(bytes) => bytes.defrag(mover),
            Repr::Growing(bytes) => bytes.defrag(mover),
            Repr::Rope(rope) => rope.defrag(mover),
            Repr::Integer(_) | Repr::Inline { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn representations_have_the_names_that_redis_gives_them() {
        let encoding = |bytes: &[u8]| StringValue::from_bytes(bytes).encoding();
        assert_eq!(encoding(b"12"), "int");
        assert_eq!(encoding(b"-9223372036854775808"), "int");
        assert_eq!(encoding(b"9223372036854775808"), "embstr");
        assert_eq!(encoding(b"012"), "embstr");
        assert_eq!(encoding(b""), "embstr");
        assert_eq!(encoding(&[b'a'; 44]), "embstr");
        assert_eq!(encoding(&[b'a'; 45]), "raw");
        assert_eq!(StringValue::from_text(b"12").encoding(), "embstr");
        assert_eq!(StringValue::from_integer(12).encoding(), "int");
        let mut changed = StringValue::from_bytes(b"12");
        changed.make_mut().push(b'3');
        assert_eq!(changed.encoding(), "raw");
        assert_eq!(changed.parse_integer(), Some(123));
    }

    #[test]
    fn every_representation_keeps_the_bytes() {
        for length in [0, 1, 21, 22, 23, 44, 45, 1000] {
            let bytes = vec![b'x'; length];
            let mut string = StringValue::from_bytes(&bytes);
            assert_eq!(string.length(), length);
            string.with_bytes(|kept| assert_eq!(kept, bytes));
            assert_eq!(*string.make_mut(), bytes);
            assert_eq!(string, StringValue::from_text(&bytes));
        }
        assert_eq!(StringValue::from_integer(-7), StringValue::from_text(b"-7"));
        assert_eq!(StringValue::from_integer(-7).length(), 2);
    }

    #[test]
    fn a_clone_shares_until_one_changes() {
        let mut string = StringValue::growing(vec![b'a'; 100]);
        let shared = string.clone();
        string.make_mut().push(b'b');
        assert_eq!(shared.length(), 100);
        assert_eq!(string.length(), 101);
    }

    #[test]
    fn bytes_are_overwritten_where_nobody_shares_them_and_the_length_stays() {
        let mut string = StringValue::from_bytes(&[b'a'; 100]);
        let shared = string.clone();
        assert!(!string.overwrite(&[b'b'; 100]));
        assert_eq!(string, shared);
        drop(shared);
        assert!(!string.overwrite(&[b'b'; 99]));
        assert!(string.overwrite(&[b'b'; 100]));
        assert_eq!(string, StringValue::from_bytes(&[b'b'; 100]));
        // A short string may become an integer, which has another representation.
        assert!(!StringValue::from_bytes(b"a").overwrite(b"1"));
    }

    #[test]
    fn overwriting_a_long_string_leaves_its_clones_alone() {
        let length = FLAT_BYTES_MAX + 100;
        let mut string = StringValue::from_bytes(&vec![1; length]);
        let clone = string.clone();
        assert!(!string.overwrite(&vec![2; length]));
        // The two now have their own ropes, which share all chunks but the first.
        string.write(0, b"x");
        for byte in [2, 0, 3] {
            assert!(string.overwrite(&vec![byte; length]));
            assert!(string.is(&vec![byte; length]));
            assert!(clone.is(&vec![1; length]));
        }
        assert!(!string.overwrite(&vec![4; length + 1]));
    }

    #[test]
    fn appending_to_a_string_nobody_shares_does_not_copy_it() {
        let mut string = StringValue::from_bytes(b"start");
        string.make_mut().reserve(1 << 20);
        let place = string.make_mut().as_ptr();
        for _ in 0..1 << 16 {
            string.make_mut().extend_from_slice(b"0123456789");
        }
        assert_eq!(string.make_mut().as_ptr(), place);
        assert_eq!(string.length(), 5 + 10 * (1 << 16));
    }

    #[test]
    fn a_value_is_no_larger_than_three_words() {
        assert_eq!(size_of::<StringValue>(), 24);
    }
}
