//! Parts of strings: APPEND, GETRANGE, SETRANGE.

use std::ops::Range;

use resp::Encoder;

use crate::data::{Expiry, KeyEvent, StringValue};
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_integer};

/// The longest string there may be: Redis' `proto-max-bulk-len`, 512 MiB.
pub(crate) const STRING_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The longest reply that is made in one piece. A pause costs a copy of it.
pub(super) const UNPAUSED_BYTES_MAX: usize = 8 << 20;

const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
const OFFSET_OUT_OF_RANGE: &str = "ERR offset is out of range";

/// `APPEND key value`
pub(crate) fn append(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, addition) = (args[1], args[2]);
    let event = KeyEvent::String("append");
    let before = match context.lookup(key, out) {
        Ok(Some(string)) => StringValue::length(string),
        Ok(None) => {
            context.set(event, key, addition, Expiry::Clear);
            return out.integer(addition.len() as i64);
        }
        Err(Replied) => return,
    };
    if exceeds_limit(before as u64, addition) {
        return out.error(TOO_LONG);
    }
    let appended = context.update(key, out, |string: &mut StringValue| {
        string.write(before, addition);
        (StringValue::length(string), Some(event))
    });
    if let Ok(length) = appended {
        out.integer(length as i64);
    }
}

/// `SETRANGE key offset value`: an empty value changes nothing, not even an absent key.
pub(crate) fn setrange(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, patch) = (args[1], args[3]);
    let offset = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    let Ok(offset) = u64::try_from(offset) else {
        return out.error(OFFSET_OUT_OF_RANGE);
    };
    let before = or_return!(context.lookup::<StringValue>(key, out));
    if patch.is_empty() {
        return out.integer(before.map_or(0, StringValue::length) as i64);
    }
    if exceeds_limit(offset, patch) {
        return out.error(TOO_LONG);
    }
    // Within the limit, so it fits any address space.
    let start = offset as usize;
    let patched = context.update(key, out, |string: &mut StringValue| {
        string.write(start, patch);
        (
            StringValue::length(string),
            Some(KeyEvent::String("setrange")),
        )
    });
    if let Ok(length) = patched {
        out.integer(length as i64);
    }
}

/// Returns the offset up to which SETRANGE pads a string.
pub(super) fn setrange_length(args: &[&[u8]]) -> u64 {
    let offset = parse_integer(args[2]).and_then(|offset| u64::try_from(offset).ok());
    offset.map_or(0, |offset| offset.min(STRING_BYTES_MAX))
}

/// Replies with a range within a string. A long one can pause.
pub(super) fn reply_range(
    context: &ReadContext<'_>,
    string: &StringValue,
    range: Range<usize>,
    out: &mut Encoder<'_>,
) {
    if range.len() <= UNPAUSED_BYTES_MAX {
        return string.reply_range(range, out);
    }
    let (mut task, ()) = context.task();
    task.once(|| out.begin_bulk(range.len()));
    task.repeat_bytes(range, 1, |part| {
        string.for_each_slice(part, |_, slice| out.raw(slice));
        false
    });
    if task.finish(context.work(), ()).is_some() {
        out.end_bulk();
    }
}

/// `GETRANGE key start end`: both ends belong to the range, negative ones count from the end.
pub(crate) fn getrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (Some(start), Some(end)) = (parse_integer(args[2]), parse_integer(args[3])) else {
        return out.error(errors::NOT_AN_INTEGER);
    };
    match context.lookup::<StringValue>(args[1], out) {
        Ok(Some(string)) => reply_range(context, string, clip(string.length(), start, end), out),
        Ok(None) => out.bulk(b""),
        Err(Replied) => {}
    }
}

/// `SUBSTR key start end`: the old name of GETRANGE.
pub(crate) fn substr(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    getrange(context, args, out);
}

fn clip(length: usize, start: i64, end: i64) -> Range<usize> {
    let length = length as i64;
    if start < 0 && end < 0 && start > end {
        return 0..0;
    }
    let from_end = |place: i64| {
        if place < 0 {
            (place + length).max(0)
        } else {
            place
        }
    };
    let start = from_end(start);
    let end = from_end(end).min(length - 1);
    if start > end {
        0..0
    } else {
        start as usize..end as usize + 1
    }
}

fn exceeds_limit(before: u64, addition: &[u8]) -> bool {
    before.saturating_add(addition.len() as u64) > STRING_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(bytes: &[u8], start: i64, end: i64) -> &[u8] {
        &bytes[clip(bytes.len(), start, end)]
    }

    #[test]
    fn ranges_are_clipped_as_redis_clips_them() {
        let table: &[(i64, i64, &[u8])] = &[
            (0, 3, b"This"),
            (-3, -1, b"ing"),
            (0, -1, b"This is a string"),
            (10, 100, b"string"),
            (100, 200, b""),
            (5, 3, b""),
            (-1, -5, b""),
            (-100, 3, b"This"),
            (-100, -200, b""),
            (-200, -100, b"T"),
            (i64::MIN, i64::MAX, b"This is a string"),
            (0, i64::MIN, b"T"),
        ];
        for &(start, end, expected) in table {
            assert_eq!(
                range(b"This is a string", start, end),
                expected,
                "{start} {end}"
            );
        }
        assert_eq!(range(b"", 0, -1), b"");
        assert_eq!(range(b"", 0, 0), b"");
    }

    #[test]
    fn the_limit_itself_is_allowed() {
        assert!(!exceeds_limit(STRING_BYTES_MAX - 1, b"x"));
        assert!(!exceeds_limit(STRING_BYTES_MAX, b""));
        assert!(exceeds_limit(STRING_BYTES_MAX, b"x"));
        assert!(exceeds_limit(u64::MAX, b"x"));
    }
}
