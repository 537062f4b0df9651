//! The snapshot encoding of sorted sets: 8-byte scores and length-prefixed members, in order.

use std::sync::Arc;

use super::value::{Repr, SMALL_BYTES_MAX, SMALL_MEMBERS_MAX, Trees, ZSetValue};
use crate::data::Pool;
use crate::data::tree::{Builder, Scores};
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;
use crate::data::values::{MalformedPiece, piece};

/// The forms of a sorted set.
pub(super) const FORM_SMALL: u8 = 0;
pub(super) const FORM_LARGE: u8 = 1;

/// Appends members from the place `mark` on.
pub(super) fn encode(
    zset: &ZSetValue,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let members = zset.range(mark as usize..zset.len());
    piece::put_elements(members, mark, bytes_max, out, |(member, score), out| {
        out.extend_from_slice(&score.to_le_bytes());
        piece::put_bytes(member, out);
    })
}

/// Rebuilds a sorted set from snapshot pieces.
#[derive(Debug)]
pub(crate) enum ZSetDecoder {
    Small(ZSetValue),
    Large(Builder<Scores>),
}

impl Decoder for ZSetDecoder {
    type Value = ZSetValue;

    fn new(form: u8) -> Option<Self> {
        match form {
            FORM_SMALL => Some(ZSetDecoder::Small(ZSetValue::default())),
            FORM_LARGE => Some(ZSetDecoder::Large(Builder::new())),
            _ => None,
        }
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        while !piece.is_empty() {
            let (score, rest) = piece.split_first_chunk().ok_or(MalformedPiece)?;
            let score = f64::from_le_bytes(*score);
            piece = rest;
            let member = piece::take_bytes(&mut piece)?;
            let is_good = match self {
                ZSetDecoder::Small(zset) => {
                    let is_small =
                        member.len() <= SMALL_BYTES_MAX && zset.len() < SMALL_MEMBERS_MAX;
                    is_small && !score.is_nan() && zset.insert(member, score).is_none()
                }
                ZSetDecoder::Large(builder) => {
                    !score.is_nan() && builder.push((score + 0.0, member)).is_ok()
                }
            };
            if !is_good {
                return Err(MalformedPiece);
            }
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        if let ZSetDecoder::Large(builder) = self {
            builder.share(pool);
        }
    }

    fn finish(mut self, last: &[u8], pool: &mut Pool) -> Result<ZSetValue, MalformedPiece> {
        self.piece(last)?;
        let zset = match self {
            ZSetDecoder::Small(zset) => zset,
            ZSetDecoder::Large(builder) => {
                let trees = Trees::of_scores(builder.finish_shared(pool), pool)
                    .map_err(|_| MalformedPiece)?;
                ZSetValue(Repr::Large(Arc::new(trees)))
            }
        };
        match zset.len() {
            0 => Err(MalformedPiece),
            _ => Ok(zset),
        }
    }
}
