//! The snapshot encoding of sets: length-prefixed members, in the set's order.

use std::sync::Arc;

use super::value::{INTEGERS_MAX, Repr, SMALL_BYTES_MAX, SMALL_MEMBERS_MAX, SetValue, Shared};
use crate::data::Pool;
use crate::data::tree::{Builder, Members, Strip};
use crate::data::values::data_type::Decoder;
use crate::data::values::member::member_hash;
use crate::data::values::piece::Output;
use crate::data::values::{DataType, MalformedPiece, piece};
use crate::syntax::parse_integer;

/// The forms of a set.
pub(super) const FORM_SMALL: u8 = 0;
pub(super) const FORM_INTEGERS: u8 = 1;
pub(super) const FORM_LARGE: u8 = 2;

/// Appends members from the place `mark` on.
pub(super) fn encode(
    set: &SetValue,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let members = set.iter_from(mark as usize);
    piece::put_elements(members, mark, bytes_max, out, |member, out| {
        piece::put_bytes(&member, out);
    })
}

/// Rebuilds a set from snapshot pieces.
#[derive(Debug)]
pub(crate) enum SetDecoder {
    Small(Strip<crate::data::tree::Items>),
    Integers(SetValue),
    Large(Builder<Members>),
}

impl Decoder for SetDecoder {
    type Value = SetValue;

    fn new(form: u8) -> Option<Self> {
        match form {
            FORM_SMALL => Some(SetDecoder::Small(Strip::new())),
            FORM_INTEGERS => Some(SetDecoder::Integers(SetValue::default())),
            FORM_LARGE => Some(SetDecoder::Large(Builder::new())),
            _ => None,
        }
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        while !piece.is_empty() {
            let member = piece::take_bytes(&mut piece)?;
            let is_good = match self {
                SetDecoder::Small(strip) => {
                    let is_new = strip.len() < SMALL_MEMBERS_MAX
                        && member.len() <= SMALL_BYTES_MAX
                        && strip.iter().all(|it| it != member);
                    if is_new {
                        strip.push(member);
                    }
                    is_new
                }
                SetDecoder::Integers(set) => {
                    let is_integer = parse_integer(member).is_some();
                    is_integer && set.len() < INTEGERS_MAX && set.insert(member)
                }
                SetDecoder::Large(builder) => builder.push((member_hash(member), member)).is_ok(),
            };
            if !is_good {
                return Err(MalformedPiece);
            }
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        if let SetDecoder::Large(builder) = self {
            builder.share(pool);
        }
    }

    fn finish(mut self, last: &[u8], pool: &mut Pool) -> Result<SetValue, MalformedPiece> {
        self.piece(last)?;
        let set = match self {
            SetDecoder::Small(strip) => SetValue(Repr::Small(strip)),
            SetDecoder::Integers(set) => set,
            SetDecoder::Large(builder) => SetValue(Repr::Shared(Arc::new(Shared::Large(
                builder.finish_shared(pool),
            )))),
        };
        match set.is_absent() {
            true => Err(MalformedPiece),
            false => Ok(set),
        }
    }
}
