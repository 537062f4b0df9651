//! Edits, which turn one large value into another. A move of slots sends them.
//!
//! An edit is `u8 tag | u8 shape | numbers | strings`. The high half of the shape counts the numbers, and the
//! low half the strings. Each type defines its tags in its own `edits.rs`.
//!
//! Every edit leaves a value that is empty or that a snapshot can hold. So a value can also be built from
//! nothing, in place and in any number of steps.

use super::data_type::FORM_BITS;
use super::{
    BloomValue, DataType, HashValue, List, MalformedPiece, SetValue, Stream, StringValue, Value,
    ValueRef, Variant, ZSetValue, piece,
};
use crate::data::Garbage;
use crate::data::tree::{KeyDiff, PlaceDiff};

const NUMBERS_MAX: usize = 6;
const STRINGS_MAX: usize = 2;

/// A type whose large values have edits.
pub(super) trait Editable: DataType {
    /// Returns an empty value that grows into the form of a large one.
    fn blank() -> Self {
        Self::default()
    }

    /// Returns true if edits can build this value from a blank one.
    fn is_editable(&self) -> bool;

    /// Does one step of the comparison with `old`, which is blank or editable.
    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared;

    /// Applies an untrusted edit. A malformed one changes nothing.
    fn apply(&mut self, edit: Edit<'_>, garbage: &mut Garbage) -> Result<(), MalformedPiece>;
}

/// The tag, the numbers and the strings of an edit.
pub(super) type Edit<'a> = (u8, &'a [u64], &'a [&'a [u8]]);

/// The progress of a comparison.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The number of passes that are done. The other fields belong to the current one.
    pub(super) pass: usize,
    pub(super) keys: KeyDiff,
    pub(super) places: PlaceDiff,
    pub(super) offset: usize,
}

impl Cursor {
    /// Takes the result of a pass's step, and begins the next pass after `None`.
    pub(super) fn advance(&mut self, read_bytes: Option<usize>) -> Compared {
        if read_bytes.is_none() {
            *self = Cursor {
                pass: self.pass + 1,
                ..Cursor::default()
            };
        }
        Compared::Part(read_bytes.unwrap_or(0))
    }
}

/// The result of one step of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compared {
    /// The step has read this many bytes, and more steps follow.
    Part(usize),
    All,
    /// No edits lead from the old value to the new one, and the comparison has written none.
    Unrelated,
}

/// Encoded edits.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    bytes: Vec<u8>,
    count: usize,
}

impl Edits {
    /// Edits beyond this size are not copied.
    const LONG_BYTES: usize = 1 << 20;

    pub(super) fn push(&mut self, tag: u8, numbers: &[u64], strings: &[&[u8]]) {
        debug_assert!(numbers.len() <= NUMBERS_MAX && strings.len() <= STRINGS_MAX);
        let shape = (numbers.len() << 4) | strings.len();
        self.bytes.extend([tag, shape as u8]);
        for number in numbers {
            piece::put_number(*number, &mut self.bytes);
        }
        let string_bytes: usize = strings.iter().map(|it| it.len()).sum();
        if string_bytes > Self::LONG_BYTES {
            // The spare room takes the neighbouring edits, so the long one is never copied again.
            self.bytes.reserve_exact(string_bytes + string_bytes / 4);
        }
        for string in strings {
            piece::put_bytes(string, &mut self.bytes);
        }
        self.count += 1;
    }

    /// Appends the edits to `out`. Long ones keep their allocation, and the earlier bytes move into it.
    pub(crate) fn append_to(self, out: &mut Vec<u8>) {
        let length = self.bytes.len();
        if length <= Self::LONG_BYTES.max(out.len()) {
            return out.extend_from_slice(&self.bytes);
        }
        let earlier = std::mem::replace(out, self.bytes);
        out.resize(earlier.len() + length, 0);
        out.copy_within(..length, earlier.len());
        out[..earlier.len()].copy_from_slice(&earlier);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }
}

/// Evaluates an expression on the contents of a value with edits, or else `$other`.
macro_rules! if_editable {
    ($value:expr, $it:ident => $call:expr, $other:expr) => {
        match $value {
            Value::String($it) => $call,
            Value::Hash($it) => $call,
            Value::Set($it) => $call,
            Value::List($it) => $call,
            Value::SortedSet($it) => $call,
            Value::Stream($it) => $call,
            Value::Bloom($it) => $call,
            Value::Json(_) => $other,
        }
    };
}

/// These methods forward to [`Editable`].
impl Value {
    /// Returns the blank value of the type in a [`Value::kind`].
    pub(crate) fn blank(kind: u8) -> Option<Value> {
        Some(match kind >> FORM_BITS {
            StringValue::NUMBER => StringValue::blank().into(),
            HashValue::NUMBER => HashValue::blank().into(),
            SetValue::NUMBER => SetValue::blank().into(),
            List::NUMBER => List::blank().into(),
            ZSetValue::NUMBER => ZSetValue::blank().into(),
            Stream::NUMBER => Stream::blank().into(),
            BloomValue::NUMBER => BloomValue::blank().into(),
            _ => return None,
        })
    }

    /// Applies edits up to the first malformed one. Returns their number.
    pub(crate) fn apply_edits(&mut self, mut bytes: &[u8], garbage: &mut Garbage) -> u64 {
        let mut count = 0;
        while self.apply_first(&mut bytes, garbage).is_ok() {
            count += 1;
        }
        count
    }

    pub(crate) fn is_editable(&self) -> bool {
        if_editable!(self, it => it.is_editable(), false)
    }

    pub(crate) fn compare(&self, old: &Value, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let [new, old] = [self, old].map(|it| ValueRef::Whole(it).unpack());
        let compared = if_editable!(
            &*new,
            it => Variant::of(&old).map(|old| it.compare(old, cursor, edits)),
            None
        );
        compared.unwrap_or(Compared::Unrelated)
    }

    fn apply_first(
        &mut self,
        bytes: &mut &[u8],
        garbage: &mut Garbage,
    ) -> Result<(), MalformedPiece> {
        let (&[tag, shape], rest) = bytes.split_first_chunk().ok_or(MalformedPiece)?;
        *bytes = rest;
        let (mut numbers, mut strings) = ([0; NUMBERS_MAX], [&[][..]; STRINGS_MAX]);
        let numbers = numbers.get_mut(..usize::from(shape >> 4));
        let strings = strings.get_mut(..usize::from(shape & 0xf));
        let (numbers, strings) = numbers.zip(strings).ok_or(MalformedPiece)?;
        for number in &mut *numbers {
            *number = piece::take_number(bytes)?;
        }
        for string in &mut *strings {
            *string = piece::take_bytes(bytes)?;
        }
        let edit: Edit<'_> = (tag, numbers, strings);
        if_editable!(self, it => it.apply(edit, garbage), Err(MalformedPiece))
    }
}
