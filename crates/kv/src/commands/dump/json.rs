//! Builds JSON documents from payloads.
//!
//! A large document arrives as pieces of its text. The key holds that text as a string, until the
//! last piece turns it into the document.

use rdb::{Completeness, Decoder, Element, Malformed, crc64, newer, payload};
use resp::Encoder;

use super::{BAD_FORMAT, CHECKSUM_PASSES, WRONG_FOOTER, open_payload};
use crate::data::values::json::{Json, Parser, Stop, TOO_LARGE};
use crate::data::{Expiry, JsonValue, KeyEvent, StringValue, Value};
use crate::runtime::WriteContext;
use crate::syntax::{errors, or_reply};
use crate::types::string::STRING_BYTES_MAX;
use crate::work::meter;

/// The bytes of text that a step makes from a binary payload.
const DECODED_BYTES_PER_STEP: usize = 8;

/// Returns true if a payload claims to be a document or its last piece.
pub(super) fn is_document(context: &WriteContext<'_>, payload: &[u8]) -> bool {
    context.feature_level() >= levels::JSON && rdb::json::is_document(payload)
}

/// Returns true if a payload claims to be any piece of a document.
pub(super) fn is_piece(context: &WriteContext<'_>, payload: &[u8]) -> bool {
    context.feature_level() >= levels::JSON
        && (rdb::json::is_document(payload) || rdb::json::is_unfinished(payload))
}

/// Executes QUORATE UPLOAD. It counts bytes of text, and a finished document confirms any count.
pub(super) fn upload(
    context: &mut WriteContext<'_>,
    (key, count, payload): (&[u8], i64, &[u8]),
    expiry: Expiry,
    out: &mut Encoder<'_>,
) {
    let length = match context.get(key) {
        None => 0,
        Some(Value::String(text)) => text.length(),
        Some(Value::Json(_)) => return out.integer(count),
        Some(_) => return out.error(errors::WRONG_TYPE),
    };
    if length as i64 != count {
        return out.integer(length as i64);
    }
    if let Some(length) = or_reply!(out, add_piece(context, key, payload, expiry)) {
        out.integer(length as i64);
    }
}

/// Adds a piece to a key. Returns the bytes of text that the key has held, or `None` at a pause.
pub(super) fn add_piece(
    context: &mut WriteContext<'_>,
    key: &[u8],
    payload: &[u8],
    expiry: Expiry,
) -> Result<Option<usize>, &'static str> {
    let event = KeyEvent::Generic("restore");
    let start = match context.get(key) {
        None => None,
        Some(Value::String(text)) => Some(text),
        Some(_) => return Err(errors::WRONG_TYPE),
    };
    let length = start.map_or(0, StringValue::length);
    if rdb::json::is_document(payload) {
        let Some(document) = build(context, start, payload)? else {
            return Ok(None);
        };
        context.set(event, key, document, expiry);
        context.propagate(|changes| changes.value(key));
        return Ok(Some(length));
    }
    meter::charge(payload.len() / 16);
    let payload = payload::open(payload).ok_or(WRONG_FOOTER)?;
    let added = rdb::json::unfinished_text(payload.contents).ok_or(BAD_FORMAT)?;
    if (length + added.len()) as u64 > STRING_BYTES_MAX {
        return Err(TOO_LARGE);
    }
    let text = match context.take(KeyEvent::Hidden, key).map(|it| it.value) {
        Some(Value::String(mut text)) => {
            text.write(length, added);
            text
        }
        _ => StringValue::from_bytes(added),
    };
    context.set(event, key, Value::String(text), expiry);
    context.propagate(|changes| {
        if length == 0 {
            return changes.value(key);
        }
        changes.command(&[b"APPEND", key, added]);
        changes.expiry(key);
    });
    Ok(Some(length + added.len()))
}

/// The progress of [`build`].
#[derive(Default)]
struct Building {
    sum: u64,
    text: Vec<u8>,
    parser: Parser,
    root: Option<Result<Json, &'static str>>,
}

/// Parses `start`, followed by the text of a payload. Returns `None` if the command pauses.
pub(super) fn build(
    context: &WriteContext<'_>,
    start: Option<&StringValue>,
    payload: &[u8],
) -> Result<Option<Value>, &'static str> {
    let (mut task, mut state) = context.task::<Building>();
    task.repeat_bytes(0..payload::summed(payload).len(), CHECKSUM_PASSES, |part| {
        state.sum = crc64(state.sum, &payload[part]);
        false
    });
    if let Some(start) = start {
        task.repeat_bytes(0..start.length(), 1, |part| {
            meter::charge_bytes(part.len());
            start.for_each_slice(part, |_, slice| state.text.extend_from_slice(slice));
            false
        });
    }
    let level = context.feature_level();
    task.once(|| {
        state.root = decode(payload, state.sum, level, &mut state.text)
            .err()
            .map(Err)
    });
    task.drive(|quantum| {
        if state.root.is_none() {
            state.root = match state.parser.run(&state.text, quantum) {
                Ok(root) => Some(Ok(root)),
                Err(Stop::Paused) => None,
                Err(Stop::Error(error)) if error == TOO_LARGE => Some(Err(TOO_LARGE)),
                Err(Stop::Error(_)) => Some(Err(BAD_FORMAT)),
            };
        }
        state.root.as_ref().map(drop)
    });
    let root = task.finish(context.work(), state).and_then(|it| it.root);
    Ok(root.transpose()?.map(|root| JsonValue::new(root).into()))
}

/// Appends the text of a payload whose checksum is `sum`.
fn decode(bytes: &[u8], sum: u64, level: u32, text: &mut Vec<u8>) -> Result<(), &'static str> {
    let payload = open_payload(bytes, sum, level)?;
    let (&number, mut contents) = payload.contents.split_first().ok_or(BAD_FORMAT)?;
    meter::charge(contents.len() / DECODED_BYTES_PER_STEP);
    let mut add = |element: Element<'_>| -> Result<(), Malformed> {
        if let Element::Json { text: part, .. } = element {
            meter::charge(part.len() / DECODED_BYTES_PER_STEP);
            meter::charge_bytes(part.len());
            text.extend_from_slice(part);
        }
        Ok(())
    };
    match Decoder::new(payload.dialect).value(number, &mut contents, &mut add) {
        Ok(Completeness::Whole) if !newer::has_unread_part(bytes, contents) => Ok(()),
        _ => Err(BAD_FORMAT),
    }
}
