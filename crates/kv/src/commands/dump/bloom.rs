//! Builds Bloom filters from payloads.
//!
//! A large filter arrives as pieces of its bits. The key holds them as a string, until the last piece
//! brings the header. So no client can ask a filter that lacks some of its items.

use rdb::bloom::Header;
use rdb::{Completeness, Decoder, Element, Malformed, crc64, newer, payload};
use resp::Encoder;

use super::{BAD_FORMAT, CHECKSUM_PASSES, open_payload};
use crate::data::values::bloom::BYTES_MAX;
use crate::data::{BloomValue, Expiry, KeyEvent, StringValue, Value};
use crate::runtime::WriteContext;
use crate::syntax::{errors, or_reply};
use crate::types::bloom::TOO_LARGE;
use crate::work::meter;

/// The bytes that a step decodes. They may be compressed.
const DECODED_BYTES_PER_STEP: usize = 16;

/// Returns true for a filter or a piece of one. Lower levels refuse it as the payload of any module.
pub(super) fn is_filter(context: &WriteContext<'_>, payload: &[u8]) -> bool {
    context.feature_level() >= levels::BLOOM && rdb::bloom::is_filter(payload)
}

/// Builds the value of RESTORE. Returns `None` if the command pauses.
pub(super) fn build(
    context: &WriteContext<'_>,
    payload: &[u8],
) -> Result<Option<Value>, &'static str> {
    match read(context, StringValue::EMPTY, payload)? {
        Some(Value::String(_)) => Err(BAD_FORMAT),
        filter => Ok(filter),
    }
}

/// Executes QUORATE UPLOAD. It counts bytes of bits, and a finished filter confirms any count.
pub(super) fn upload(
    context: &mut WriteContext<'_>,
    (key, count, payload): (&[u8], i64, &[u8]),
    expiry: Expiry,
    out: &mut Encoder<'_>,
) {
    let length = match context.get(key) {
        None => 0,
        Some(Value::String(bits)) => bits.length(),
        Some(Value::Bloom(_)) => return out.integer(count),
        Some(_) => return out.error(errors::WRONG_TYPE),
    };
    if length as i64 != count {
        return out.integer(length as i64);
    }
    if let Some(length) = or_reply!(out, add_piece(context, key, payload, expiry)) {
        out.integer(length as i64);
    }
}

/// Adds a piece to a key. Returns the bytes of bits that the key then has, or `None` at a pause.
pub(super) fn add_piece(
    context: &mut WriteContext<'_>,
    key: &[u8],
    payload: &[u8],
    expiry: Expiry,
) -> Result<Option<usize>, &'static str> {
    let start = match context.get(key) {
        None => StringValue::EMPTY,
        Some(Value::String(bits)) => bits.clone(),
        Some(_) => return Err(errors::WRONG_TYPE),
    };
    let before = start.length();
    let Some(value) = read(context, start, payload)? else {
        return Ok(None);
    };
    let length = match &value {
        Value::Bloom(filter) => filter.bits().length(),
        bits => bits.length(),
    };
    context.set(KeyEvent::Generic("restore"), key, value, expiry);
    context.propagate(|changes| match changes.lookup::<StringValue>(key) {
        Some(bits) if before > 0 => {
            changes.command(&[b"APPEND", key, &bits.copy(before..length)]);
            changes.expiry(key);
        }
        _ => changes.value(key),
    });
    Ok(Some(length))
}

/// Appends the bits of a payload. Returns a filter if the payload has a header, and else the string.
/// Returns `None` if the command pauses.
fn read(
    context: &WriteContext<'_>,
    mut bits: StringValue,
    payload: &[u8],
) -> Result<Option<Value>, &'static str> {
    let (mut task, mut sum) = context.task::<u64>();
    task.repeat_bytes(0..payload::summed(payload).len(), CHECKSUM_PASSES, |part| {
        sum = crc64(sum, &payload[part]);
        false
    });
    let Some(sum) = task.finish(context.work(), sum) else {
        return Ok(None);
    };
    let opened = open_payload(payload, sum, context.feature_level())?;
    let (&number, mut contents) = opened.contents.split_first().ok_or(BAD_FORMAT)?;
    meter::charge(contents.len() / DECODED_BYTES_PER_STEP);
    let (mut header, mut error) = (None, BAD_FORMAT);
    let mut add = |element: Element<'_>| -> Result<(), Malformed> {
        match element {
            Element::BloomBits(part) if (bits.length() + part.len()) as u64 > BYTES_MAX => {
                error = TOO_LARGE;
                return Err(Malformed::Elements("the filter is too large"));
            }
            Element::BloomBits(part) => {
                meter::charge(part.len() / DECODED_BYTES_PER_STEP);
                bits.write(bits.length(), part);
            }
            Element::BloomHeader(bytes) => header = Some(Header::decode(bytes)),
            _ => {}
        }
        Ok(())
    };
    let read = Decoder::new(opened.dialect).value(number, &mut contents, &mut add);
    match (read, header) {
        (Ok(Completeness::Whole), _) if newer::has_unread_part(payload, contents) => {
            Err(BAD_FORMAT)
        }
        (Ok(Completeness::Whole), None) => Ok(Some(bits.into())),
        (Ok(Completeness::Whole), Some(Some(header))) => {
            let filter = BloomValue::new(header, bits).ok_or(BAD_FORMAT)?;
            Ok(Some(filter.into()))
        }
        (Ok(Completeness::TooLong), _) => Err(TOO_LARGE),
        _ => Err(error),
    }
}
