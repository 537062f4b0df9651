//! The strings and names of a document.

use std::cmp::Ordering;
use std::sync::Arc;

use super::sharing::KnownParts;
use crate::data::defrag::{Defrag, Mover};
use crate::data::longest;
use crate::data::pool::hash_of;
use crate::data::rolling::padded_words;

const SHORT_BYTES_MAX: usize = 14;

/// The bytes counted for the allocations of a long text, apart from its own.
const LONG_BYTES: usize = 40;

/// Valid UTF-8. A short text needs no allocation, and a long one is shared and knows its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// The length, and the bytes with zeros behind them.
    Short(u8, [u8; SHORT_BYTES_MAX]),
    Long(Arc<Long>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Long {
    hash: u64,
    text: Box<str>,
}

impl Text {
    pub(crate) fn new(text: &str) -> Text {
        if text.len() <= SHORT_BYTES_MAX {
            return Text::short(text.as_bytes());
        }
        Text::long(text.into())
    }

    /// Returns this text followed by another.
    pub(crate) fn joined(&self, next: &Text) -> Text {
        let text = [self.as_str(), next.as_str()].concat();
        match text.len() {
            ..=SHORT_BYTES_MAX => Text::short(text.as_bytes()),
            _ => Text::long(text.into()),
        }
    }

    /// Returns `None` unless the bytes are UTF-8.
    #[inline]
    pub(super) fn of_bytes(bytes: &[u8]) -> Option<Text> {
        if bytes.len() <= SHORT_BYTES_MAX && bytes.is_ascii() {
            return Some(Text::short(bytes));
        }
        str::from_utf8(bytes).ok().map(Text::new)
    }

    #[inline]
    fn short(bytes: &[u8]) -> Text {
        let (low, high) = padded_words(bytes);
        let [padded @ .., _, _] = (u128::from(high) << 64 | u128::from(low)).to_le_bytes();
        Text(Form::Short(bytes.len() as u8, padded))
    }

    fn long(text: Box<str>) -> Text {
        longest::note(text.len());
        let hash = hash_of(text.as_bytes());
        Text(Form::Long(Arc::new(Long { hash, text })))
    }

    pub(super) fn share(&mut self, known: &mut KnownParts) {
        if let Form::Long(long) = &mut self.0 {
            known.texts.share(long, |it| it.hash);
        }
    }

    #[inline]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Form::Short(length, bytes) => &bytes[..usize::from(*length)],
            Form::Long(long) => long.text.as_bytes(),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        match &self.0 {
            Form::Short(..) => str::from_utf8(self.as_bytes()).expect("it was a string"),
            Form::Long(long) => &long.text,
        }
    }

    /// Returns the length in bytes.
    pub(crate) fn len(&self) -> usize {
        self.as_bytes().len()
    }

    #[inline]
    pub(super) fn hash(&self) -> u64 {
        match &self.0 {
            Form::Short(..) => hash_of(self.as_bytes()),
            Form::Long(long) => long.hash,
        }
    }

    /// Returns the bytes counted for its allocations.
    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Short(..) => 0,
            Form::Long(long) => LONG_BYTES + long.text.len(),
        }
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Text) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl PartialOrd for Text {
    fn partial_cmp(&self, other: &Text) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Defrag for Text {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if let Form::Long(long) = &mut self.0 {
            long.defrag(mover);
        }
    }
}

impl Defrag for Long {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if mover.takes_slice(self.text.as_bytes()) {
            self.text = Box::from(&*self.text);
        }
    }
}
