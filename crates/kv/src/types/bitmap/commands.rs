//! Single bits, and strings as a whole: SETBIT, GETBIT, BITCOUNT, BITPOS.

use std::ops;

use resp::Encoder;

use super::bits::{self, byte_of};
use crate::data::{KeyEvent, StringValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, existing, or_reply, parse_integer};
use crate::types::string::STRING_BYTES_MAX;

const OFFSET: &str = "ERR bit offset is not an integer or out of range";
const BIT: &str = "ERR bit is not an integer or out of range";

/// BITOP and BITPOS work on this many bytes at a time, which fit the processor's cache.
const BATCH_BYTES: usize = 32 << 10;

/// The event of a change to some bits.
pub(super) const SETBIT: KeyEvent = KeyEvent::String("setbit");

/// Parses a bit offset within the longest allowed string. With a `width`, `#N` means the Nth
/// integer of that width, and wraps as in Redis.
pub(super) fn parse_offset(text: &[u8], width: Option<u32>) -> Result<u64, &'static str> {
    let offset = match (text, width) {
        ([b'#', number @ ..], Some(width)) => {
            parse_integer(number).map(|number| number.wrapping_mul(i64::from(width)))
        }
        _ => parse_integer(text),
    };
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    offset
        .filter(|offset| offset / 8 < STRING_BYTES_MAX)
        .ok_or(OFFSET)
}

/// `SETBIT key offset value`
pub(crate) fn setbit(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let offset = or_reply!(out, parse_offset(args[2], None));
    let Some(new @ (0 | 1)) = parse_integer(args[3]) else {
        return out.error(BIT);
    };
    let new = new as u64;
    let old = context.update(args[1], out, |string: &mut StringValue| {
        let is_longer = string.grow(byte_of(offset) + 1);
        let old = bits::load(string, offset, 1);
        if old != new {
            bits::store(string, offset, 1, new);
        }
        (old, (is_longer || old != new).then_some(SETBIT))
    });
    if let Ok(old) = old {
        out.integer(old as i64);
    }
}

/// Returns the length to which SETBIT pads a string.
pub(super) fn setbit_length(args: &[&[u8]]) -> u64 {
    parse_offset(args[2], None).map_or(0, |offset| offset / 8 + 1)
}

/// `GETBIT key offset`
pub(crate) fn getbit(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let offset = or_reply!(out, parse_offset(args[2], None));
    if let Ok(string) = context.lookup::<StringValue>(args[1], out) {
        let read = |string: &StringValue| bits::load(string, offset, 1);
        out.integer(string.map_or(0, read) as i64);
    }
}

/// `BITCOUNT key [start end [BYTE | BIT]]`
///
/// Redis 7.0 does not look at the arguments if there is no such key, nor at the unit if both ends
/// count from the end and the range ends before it begins. Redis 8 checks them first.
pub(crate) fn bitcount(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if context.state().answers_as_redis_8() {
        or_reply!(out, check_counted(&args[2..]));
    }
    let string = existing!(context.lookup::<StringValue>(args[1], out), out.integer(0));
    let range = match args[2..] {
        [] => Range::WHOLE,
        [start, end] | [start, end, _] => {
            let (Some(start), Some(end)) = (parse_integer(start), parse_integer(end)) else {
                return out.error(errors::NOT_AN_INTEGER);
            };
            if start < 0 && end < 0 && start > end {
                return out.integer(0);
            }
            match args
                .get(4)
                .map_or(Some(Unit::Byte), |unit| Unit::parse(unit))
            {
                Some(unit) => Range { start, end, unit },
                None => return out.error(errors::SYNTAX),
            }
        }
        _ => return out.error(errors::SYNTAX),
    };
    let Some((first, last)) = range.bits_of(string) else {
        return out.integer(0);
    };
    let (mut task, mut count) = context.task::<u64>();
    task.repeat_bytes(byte_of(first)..byte_of(last) + 1, 1, |part| {
        string.for_each_slice(part, |offset, slice| {
            let (first, last) = clip(first, last, offset, slice);
            count += bits::count(slice, first, last);
        });
        false
    });
    if let Some(count) = task.finish(context.work(), count) {
        out.integer(count as i64);
    }
}

/// Checks the range of BITCOUNT.
fn check_counted(args: &[&[u8]]) -> Result<(), &'static str> {
    match args {
        [] => Ok(()),
        [start, end] | [start, end, _]
            if parse_integer(start).and(parse_integer(end)).is_none() =>
        {
            Err(errors::NOT_AN_INTEGER)
        }
        [_, _] => Ok(()),
        [_, _, unit] if Unit::parse(unit).is_some() => Ok(()),
        _ => Err(errors::SYNTAX),
    }
}

/// Converts a range of a string's bits to a range within its slice at `offset`.
fn clip(first: u64, last: u64, offset: usize, slice: &[u8]) -> (u64, u64) {
    let base = offset as u64 * 8;
    (
        first.saturating_sub(base),
        (last - base).min(slice.len() as u64 * 8 - 1),
    )
}

pub(super) fn batches(range: ops::Range<usize>) -> impl Iterator<Item = ops::Range<usize>> {
    let end = range.end;
    range
        .step_by(BATCH_BYTES)
        .map(move |start| start..end.min(start + BATCH_BYTES))
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`
///
/// Without an explicit end, the string counts as padded with zeros.
pub(crate) fn bitpos(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let value = match parse_integer(args[2]) {
        Some(value @ (0 | 1)) => value == 1,
        Some(_) => return out.error("ERR The bit argument must be 1 or 0."),
        None => return out.error(errors::NOT_AN_INTEGER),
    };
    let range = parse_search(&args[3..]);
    if context.state().answers_as_redis_8() {
        or_reply!(out, range);
    }
    let string = existing!(
        context.lookup::<StringValue>(args[1], out),
        out.integer(if value { -1 } else { 0 })
    );
    let range = or_reply!(out, range);
    let Some((first, last)) = range.bits_of(string) else {
        return out.integer(-1);
    };
    let (mut task, mut found) = context.task::<Option<u64>>();
    task.repeat_bytes(byte_of(first)..byte_of(last) + 1, 1, |part| {
        batches(part).any(|batch| {
            string.for_each_slice(batch, |offset, slice| {
                let (first, last) = clip(first, last, offset, slice);
                found = found
                    .or_else(|| Some(offset as u64 * 8 + bits::find(slice, value, first, last)?));
            });
            found.is_some()
        })
    });
    let Some(found) = task.finish(context.work(), found) else {
        return;
    };
    let has_end = args.len() > 4;
    out.integer(match found {
        Some(place) => place as i64,
        None if !value && !has_end => last as i64 + 1,
        None => -1,
    });
}

/// Reads the range of BITPOS, in the order in which Redis finds errors.
fn parse_search(args: &[&[u8]]) -> Result<Range, &'static str> {
    if args.len() > 3 {
        return Err(errors::SYNTAX);
    }
    let place = |at: usize, default: i64| match args.get(at) {
        Some(text) => parse_integer(text).ok_or(errors::NOT_AN_INTEGER),
        None => Ok(default),
    };
    let start = place(0, 0)?;
    let unit = match args.get(2) {
        Some(unit) => Unit::parse(unit).ok_or(errors::SYNTAX)?,
        None => Unit::Byte,
    };
    let end = place(1, -1)?;
    Ok(Range { start, end, unit })
}

/// A part of a string. Both ends belong to it, negative ones count from the end.
#[derive(Clone, Copy, Debug)]
struct Range {
    start: i64,
    end: i64,
    unit: Unit,
}

/// The unit of a [`Range`].
#[derive(Clone, Copy, Debug)]
enum Unit {
    Byte,
    Bit,
}

impl Range {
    const WHOLE: Range = Range {
        start: 0,
        end: -1,
        unit: Unit::Byte,
    };

    /// The first and the last bit of the range in a string; `None` if there are none.
    fn bits_of(self, string: &StringValue) -> Option<(u64, u64)> {
        let unit_bits = match self.unit {
            Unit::Byte => 8,
            Unit::Bit => 1,
        };
        let length = string.length() as i64 * 8 / unit_bits;
        let from_start = |place: i64| match place {
            ..0 => (place + length).max(0),
            _ => place,
        };
        let start = from_start(self.start);
        let end = from_start(self.end).min(length - 1);
        let bits = || (start * unit_bits, end * unit_bits + unit_bits - 1);
        (start <= end)
            .then(bits)
            .map(|(first, last)| (first as u64, last as u64))
    }
}

impl Unit {
    fn parse(text: &[u8]) -> Option<Unit> {
        match text {
            _ if text.eq_ignore_ascii_case(b"BYTE") => Some(Unit::Byte),
            _ if text.eq_ignore_ascii_case(b"BIT") => Some(Unit::Bit),
            _ => None,
        }
    }
}
