//! The snapshot encoding of hashes: length-prefixed fields and values, in the hash's order. If any
//! field expires, each value is followed by its expiry or 0.

use super::times::{TIME_MAX, Times};
use super::value::{HashValue, SMALL_BYTES_MAX, SMALL_FIELDS_MAX};
use crate::data::Pool;
use crate::data::tree::{Builder, Fields, MemberScores};
use crate::data::values::data_type::Decoder;
use crate::data::values::member::member_hash;
use crate::data::values::piece::Output;
use crate::data::values::{MalformedPiece, piece};

/// The forms of a hash.
pub(super) const FORM_SMALL: u8 = 0;
pub(super) const FORM_LARGE: u8 = 1;
pub(super) const FORM_SMALL_EXPIRING: u8 = 2;
pub(super) const FORM_LARGE_EXPIRING: u8 = 3;

/// Appends fields from the place `mark` on.
pub(super) fn encode(
    hash: &HashValue,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let fields = hash.range_untimed(mark as usize..hash.untimed_len());
    let times = hash.expiring().map(|expiring| &expiring.times);
    piece::put_elements(fields, mark, bytes_max, out, |(field, value), out| {
        piece::put_bytes(field, out);
        piece::put_bytes(value, out);
        if let Some(times) = times {
            piece::put_number(times.of(field).unwrap_or(0), out);
        }
    })
}

/// Rebuilds a hash from snapshot pieces.
#[derive(Debug)]
pub(crate) struct HashDecoder {
    fields: FieldsDecoder,
    /// The fields that expire, if some do.
    times: Option<Box<TimesDecoder>>,
}

#[derive(Debug)]
enum TimesDecoder {
    Small(Times),
    /// The fields of a large hash come in the order of their hashes.
    Large(Builder<MemberScores>),
}

impl TimesDecoder {
    fn add(&mut self, field: &[u8], time: u64) -> Result<(), MalformedPiece> {
        match self {
            TimesDecoder::Small(times) => times.set(field, time),
            TimesDecoder::Large(builder) => {
                let pushed = builder.push(((member_hash(field), field), time as f64));
                pushed.map_err(|_| MalformedPiece)?;
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
enum FieldsDecoder {
    Small(HashValue),
    Large(Builder<Fields>),
}

impl FieldsDecoder {
    fn add(&mut self, field: &[u8], value: &[u8]) -> Result<(), MalformedPiece> {
        let is_good = match self {
            FieldsDecoder::Small(hash) => {
                field.len().max(value.len()) <= SMALL_BYTES_MAX
                    && hash.untimed_len() < SMALL_FIELDS_MAX
                    && hash.set_untimed(field, value)
            }
            FieldsDecoder::Large(builder) => {
                let pushed = builder.push(((member_hash(field), field), value));
                pushed.is_ok()
            }
        };
        is_good.then_some(()).ok_or(MalformedPiece)
    }
}

impl Decoder for HashDecoder {
    type Value = HashValue;

    fn new(form: u8) -> Option<Self> {
        let small = || FieldsDecoder::Small(HashValue::default());
        let large = || FieldsDecoder::Large(Builder::new());
        let (fields, times) = match form {
            FORM_SMALL => (small(), None),
            FORM_LARGE => (large(), None),
            FORM_SMALL_EXPIRING => (small(), Some(TimesDecoder::Small(Times::default()))),
            FORM_LARGE_EXPIRING => (large(), Some(TimesDecoder::Large(Builder::new()))),
            _ => return None,
        };
        let times = times.map(Box::new);
        Some(HashDecoder { fields, times })
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        while !piece.is_empty() {
            let (field, value) = (
                piece::take_bytes(&mut piece)?,
                piece::take_bytes(&mut piece)?,
            );
            self.fields.add(field, value)?;
            if let Some(times) = &mut self.times {
                match piece::take_number(&mut piece)? {
                    0 => {}
                    time @ 1..=TIME_MAX => times.add(field, time)?,
                    _ => return Err(MalformedPiece),
                }
            }
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        if let FieldsDecoder::Large(builder) = &mut self.fields {
            builder.share(pool);
        }
        if let Some(TimesDecoder::Large(builder)) = self.times.as_deref_mut() {
            builder.share(pool);
        }
    }

    fn finish(mut self, last: &[u8], pool: &mut Pool) -> Result<HashValue, MalformedPiece> {
        self.piece(last)?;
        let mut hash = match self.fields {
            FieldsDecoder::Small(hash) => hash,
            FieldsDecoder::Large(builder) => HashValue::of_tree(builder.finish_shared(pool)),
        };
        let times = self.times.map(|times| match *times {
            TimesDecoder::Small(times) => times,
            TimesDecoder::Large(builder) => Times::of_hashed(builder.finish_shared(pool), pool),
        });
        match times {
            _ if hash.untimed_len() == 0 => return Err(MalformedPiece),
            None => {}
            Some(times) if times.len() == 0 => return Err(MalformedPiece),
            Some(times) => hash.add_times(times),
        }
        Ok(hash)
    }
}
