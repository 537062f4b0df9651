//! Digests of strings: DIGEST, DELEX, and the conditions that DELEX shares with SET.
//!
//! A digest is the 64-bit XXH3 of a string, as 16 hexadecimal digits. A client compares it instead of a long value.

use resp::Encoder;
use xxhash_rust::xxh3::Xxh3Default;

use super::set_options::Condition;
use crate::data::{KeyEvent, StringValue, Variant};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, existing, or_reply};
use crate::work::{Task, Work};

const DIGIT_COUNT: usize = 16;

/// `DIGEST key`
pub(super) fn digest(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let string = existing!(context.lookup::<StringValue>(args[1], out), out.null());
    if let Some(digits) = digest_of(string, context.task(), context.work()) {
        out.bulk(digits.as_bytes());
    }
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`
///
/// As in Redis, the key is examined before the condition.
pub(super) fn delex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, name, operand) = match *args {
        [_, key] => return out.integer(context.remove(KeyEvent::DEL, key).into()),
        [_, key, name, operand] => (key, name, operand),
        _ => return out.error(errors::wrong_number_of_arguments("delex")),
    };
    let Some(value) = context.get(key) else {
        return out.integer(0);
    };
    let Some(string) = StringValue::of(value) else {
        return out.error("ERR Key should be of string type if conditions are specified");
    };
    let Some(condition) = Condition::comparison(name, operand) else {
        return out.error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    };
    let Some(deletes) = or_reply!(out, holds(context, condition, string)) else {
        return;
    };
    if deletes {
        context.remove(KeyEvent::DEL, key);
    }
    out.integer(deletes.into());
}

/// Tests a condition on an existing string. Returns `None` if the command pauses.
pub(super) fn holds(
    context: &WriteContext<'_>,
    condition: Condition<'_>,
    string: &StringValue,
) -> Result<Option<bool>, &'static str> {
    let has_digest = |wanted: &[u8]| {
        if wanted.len() != DIGIT_COUNT {
            return Err("ERR must be exactly 16 hexadecimal characters");
        }
        let digits = digest_of(string, context.task(), context.work());
        Ok(digits.map(|digits| wanted.eq_ignore_ascii_case(digits.as_bytes())))
    };
    Ok(match condition {
        Condition::None | Condition::Present => Some(true),
        Condition::Absent => Some(false),
        Condition::Equal(text) => Some(string.is(text)),
        Condition::NotEqual(text) => Some(!string.is(text)),
        Condition::DigestEqual(wanted) => has_digest(wanted)?,
        Condition::DigestNotEqual(wanted) => has_digest(wanted)?.map(|is_equal| !is_equal),
    })
}

/// Computes a digest as the command's only task. Returns `None` if the command pauses.
fn digest_of(
    string: &StringValue,
    (mut task, mut hasher): (Task, Xxh3Default),
    work: &Work,
) -> Option<String> {
    task.repeat_bytes(0..string.length(), 1, |part| {
        string.for_each_slice(part, |_, slice| hasher.update(slice));
        false
    });
    let digest = task.finish(work, hasher)?.digest();
    Some(format!("{digest:0DIGIT_COUNT$x}"))
}
