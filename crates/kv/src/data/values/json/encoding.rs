//! The snapshot encoding of documents: their values in the order of the text, in as many pieces as
//! needed. A mark counts values.
//!
//! A member begins with its ordinal and its name. A value is a tag, followed by its number, its
//! string, or the count of its children.

use super::DEPTH_MAX;
use super::node::{Array, Json};
use super::object::{Member, ObjectBuilder};
use super::sequence::Element;
use super::sharing::KnownParts;
use super::text::Text;
use super::value::JsonValue;
use super::walk::{Event, Walk};
use crate::data::Pool;
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;
use crate::data::values::{MalformedPiece, piece};

const NULL: u64 = 0;
const FALSE: u64 = 1;
const TRUE: u64 = 2;
/// An integer from zero on.
const NATURAL: u64 = 3;
/// A negative integer, with its bits inverted.
const NEGATIVE: u64 = 4;
/// Eight bytes, the lowest first.
const FLOAT: u64 = 5;
const STRING: u64 = 6;
const ARRAY: u64 = 7;
const OBJECT: u64 = 8;

/// No sequence of commands reaches this ordinal, and none can take a lower one to an overflow.
const ORDINAL_MAX: u64 = 1 << 62;

/// Appends the values from `mark` on, until they have `bytes_max` bytes.
pub(super) fn encode(
    root: &Json,
    mut mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let (mut walk, start) = (Walk::skipping(root, mark as usize), out.len());
    loop {
        walk.step_value(|event, _| {
            let Event::Value(child) = event else { return };
            if let Some(name) = child.name {
                piece::put_number(child.ordinal, out);
                piece::put_bytes(name.as_bytes(), out);
            }
            put_value(child.value, out);
        });
        mark += 1;
        if walk.is_done() || out.len() - start >= bytes_max {
            return (!walk.is_done()).then_some(mark);
        }
    }
}

/// Appends a value without its children.
pub(super) fn put_value(value: &Json, out: &mut impl Output) {
    let mut put = |numbers: &[u64]| numbers.iter().for_each(|it| piece::put_number(*it, out));
    match value {
        Json::Null => put(&[NULL]),
        Json::Bool(false) => put(&[FALSE]),
        Json::Bool(true) => put(&[TRUE]),
        Json::Integer(number @ 0..) => put(&[NATURAL, *number as u64]),
        Json::Integer(number) => put(&[NEGATIVE, !*number as u64]),
        Json::Unsigned(number) => put(&[NATURAL, *number]),
        Json::Float(number) => {
            put(&[FLOAT]);
            out.extend_from_slice(&number.to_le_bytes());
        }
        Json::String(text) => {
            put(&[STRING]);
            piece::put_bytes(text.as_bytes(), out);
        }
        Json::Array(array) => put(&[ARRAY, array.len() as u64]),
        Json::Object(object) => put(&[OBJECT, object.len() as u64]),
    }
}

/// Rebuilds a document from snapshot pieces.
#[derive(Debug, Default)]
pub(crate) struct JsonDecoder {
    /// The incomplete arrays and objects, each with the number of children that it still needs, and
    /// the number of those that are shared.
    open: Vec<(Open, u64, usize)>,
    root: Option<Json>,
}

#[derive(Debug)]
enum Open {
    Array(Vec<Json>),
    /// The ordinal and the name are those of the value which is being decoded.
    Object(ObjectBuilder, u64, Text),
}

impl JsonDecoder {
    fn take_value(&mut self, piece: &mut &[u8]) -> Result<(), MalformedPiece> {
        if let Some((Open::Object(_, ordinal, name), ..)) = self.open.last_mut() {
            (*ordinal, *name) = (piece::take_number(piece)?, take_text(piece)?);
        }
        let value = match piece::take_number(piece)? {
            NULL => Json::Null,
            FALSE => Json::Bool(false),
            TRUE => Json::Bool(true),
            NATURAL => {
                let number = piece::take_number(piece)?;
                i64::try_from(number).map_or(Json::Unsigned(number), Json::Integer)
            }
            NEGATIVE => {
                let inverted = i64::try_from(piece::take_number(piece)?);
                Json::Integer(!inverted.map_err(|_| MalformedPiece)?)
            }
            FLOAT => {
                let (bytes, rest) = piece.split_first_chunk().ok_or(MalformedPiece)?;
                *piece = rest;
                let number = Some(f64::from_le_bytes(*bytes)).filter(|it| it.is_finite());
                Json::Float(number.ok_or(MalformedPiece)?)
            }
            STRING => Json::String(take_text(piece)?),
            tag @ (ARRAY | OBJECT) if self.open.len() < DEPTH_MAX => {
                let open = match tag {
                    ARRAY => Open::Array(Vec::new()),
                    _ => Open::Object(ObjectBuilder::default(), 0, Text::new("")),
                };
                self.open.push((open, piece::take_number(piece)?, 0));
                return Ok(());
            }
            _ => return Err(MalformedPiece),
        };
        self.add(value)
    }

    /// Adds a complete value to its parent.
    fn add(&mut self, value: Json) -> Result<(), MalformedPiece> {
        let is_valid = match self.open.last_mut() {
            None => self.root.replace(value).is_none(),
            Some((Open::Array(elements), missing, _)) => {
                *missing -= 1;
                elements.push(value);
                true
            }
            Some((Open::Object(members, ordinal, name), missing, _)) => {
                *missing -= 1;
                let (ordinal, name) = (*ordinal, name.clone());
                let member = Member {
                    ordinal,
                    name,
                    value,
                };
                ordinal < ORDINAL_MAX && members.push_member(member)
            }
        };
        is_valid.then_some(()).ok_or(MalformedPiece)
    }
}

fn take_text(piece: &mut &[u8]) -> Result<Text, MalformedPiece> {
    let text = str::from_utf8(piece::take_bytes(piece)?);
    text.map(Text::new).map_err(|_| MalformedPiece)
}

impl Decoder for JsonDecoder {
    type Value = JsonValue;

    fn new(form: u8) -> Option<Self> {
        (form == 0).then(JsonDecoder::default)
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        while !piece.is_empty() {
            self.take_value(&mut piece)?;
            while let Some((open, ..)) = self.open.pop_if(|(_, missing, _)| *missing == 0) {
                self.add(match open {
                    Open::Array(elements) => Json::Array(Array::new(elements)),
                    Open::Object(members, ..) => Json::Object(members.finish()),
                })?;
            }
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        let Some(known) = &mut pool.json else { return };
        for (open, _, shared_count) in &mut self.open {
            *shared_count += match open {
                Open::Array(elements) => share_all(&mut elements[*shared_count..], known),
                Open::Object(object, ..) => share_all(&mut object.members[*shared_count..], known),
            };
        }
    }

    fn finish(mut self, last: &[u8], _pool: &mut Pool) -> Result<JsonValue, MalformedPiece> {
        self.piece(last)?;
        let root = self.root.filter(|_| self.open.is_empty());
        root.map(JsonValue::new).ok_or(MalformedPiece)
    }
}

/// Returns the number of children.
fn share_all(children: &mut [impl Element], known: &mut KnownParts) -> usize {
    children.iter_mut().for_each(|child| child.share(known));
    children.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(pieces: &[Vec<u8>]) -> Result<JsonValue, MalformedPiece> {
        let mut decoder = JsonDecoder::default();
        pieces.iter().try_for_each(|piece| decoder.piece(piece))?;
        decoder.finish(&[], &mut Pool::default())
    }

    #[test]
    fn a_document_is_put_together_from_pieces_of_any_size() {
        let element = r#"{"a":[[],{},-1,18446744073709551615,0.5],"a name that is long":"é"}"#;
        let text = format!("[null,true,false,[{}]]", [element; 70].join(","));
        let value = JsonValue::parse(text.as_bytes()).expect("JSON");
        for bytes_max in [1, 100, usize::MAX] {
            let (mut pieces, mut mark) = (Vec::new(), Some(0));
            while let Some(next) = mark {
                let mut piece = Vec::new();
                mark = encode(value.root(), next, bytes_max, &mut piece);
                pieces.push(piece);
            }
            assert_eq!(
                decoded(&pieces).map(|it| it.text()),
                Ok(text.clone().into())
            );
        }
    }

    #[test]
    fn damage_is_refused() {
        let too_deep = [[7, 1].repeat(DEPTH_MAX + 1), vec![0]].concat();
        let cases: [(&str, &[u8]); 9] = [
            ("no value", &[]),
            ("two roots", &[0, 0]),
            ("an unknown tag", &[9]),
            ("a missing child", &[7, 2, 0]),
            ("no UTF-8", &[6, 1, 0xff]),
            ("infinity", &[5, 0, 0, 0, 0, 0, 0, 0xf0, 0x7f]),
            ("a repeated name", &[8, 2, 0, 1, b'a', 0, 1, 1, b'a', 0]),
            ("a repeated ordinal", &[8, 2, 0, 1, b'a', 0, 0, 1, b'b', 0]),
            ("too deep", &too_deep),
        ];
        for (name, piece) in cases {
            assert_eq!(decoded(&[piece.to_vec()]), Err(MalformedPiece), "{name}");
        }
    }
}
