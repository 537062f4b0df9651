//! Strings in snapshots: an integer is one piece of eight bytes, text any number of pieces.

use super::value::StringValue;
use crate::data::Pool;
use crate::data::values::MalformedPiece;
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;

/// The forms of a string.
pub(super) const FORM_INTEGER: u8 = 1;
pub(super) const FORM_TEXT: u8 = 2;
pub(super) const FORM_GROWING: u8 = 3;

/// Appends the text from `mark` on, at most `bytes_max` bytes of it.
pub(super) fn encode(
    string: &StringValue,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    if let Some(integer) = string.as_integer() {
        out.extend_from_slice(&integer.to_le_bytes());
        return None;
    }
    let start = mark as usize;
    let end = string.length().min(start.saturating_add(bytes_max));
    string.for_each_slice(start..end, |_, slice| out.extend_from_slice(slice));
    (end < string.length()).then_some(end as u64)
}

/// Rebuilds a string from snapshot pieces.
#[derive(Debug)]
pub(crate) struct StringDecoder {
    form: u8,
    /// The pieces before the last.
    string: StringValue,
    /// The length of the string when it was last shared.
    shared_length: usize,
}

impl Decoder for StringDecoder {
    type Value = StringValue;

    fn new(form: u8) -> Option<Self> {
        let string = StringValue::default();
        matches!(form, FORM_INTEGER | FORM_TEXT | FORM_GROWING).then_some(StringDecoder {
            form,
            string,
            shared_length: 0,
        })
    }

    fn piece(&mut self, piece: &[u8]) -> Result<(), MalformedPiece> {
        self.string.write(self.string.length(), piece);
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        if pool.is_open() && self.string.share_chunks(self.shared_length, pool) {
            self.shared_length = self.string.length();
        }
    }

    fn finish(mut self, last: &[u8], _pool: &mut Pool) -> Result<StringValue, MalformedPiece> {
        match self.form {
            FORM_INTEGER => match <[u8; 8]>::try_from(last) {
                Ok(bytes) if self.string.length() == 0 => {
                    Ok(StringValue::from_integer(i64::from_le_bytes(bytes)))
                }
                _ => Err(MalformedPiece),
            },
            FORM_TEXT if self.string.length() == 0 => Ok(StringValue::from_text(last)),
            form => {
                self.string.write(self.string.length(), last);
                Ok(match form {
                    FORM_TEXT => self.string.into_text(),
                    _ => self.string,
                })
            }
        }
    }
}
