//! Ranges of entries: XRANGE, XREVRANGE, XLEN.

use std::ops::Range;

use resp::Encoder;

use super::read::rewound;
use crate::data::Stream;
use crate::data::values::stream::{StreamId, reply_entry};
use crate::runtime::ReadContext;
use crate::syntax::{errors, existing, or_reply, parse_count};
use crate::work::Task;

/// `XLEN key`
pub(super) fn xlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(stream) = context.lookup::<Stream>(args[1], out) {
        out.integer(stream.map_or(0, Stream::len) as i64);
    }
}

/// `XRANGE key start end [COUNT count]`
pub(super) fn xrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    range(context, args, [args[2], args[3]], false, out);
}

/// `XREVRANGE key end start [COUNT count]`
pub(super) fn xrevrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    range(context, args, [args[3], args[2]], true, out);
}

fn range(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    ends: [&[u8]; 2],
    is_reversed: bool,
    out: &mut Encoder<'_>,
) {
    let (first, last, count) = or_reply!(out, parse(ends, &args[4..]));
    let stream = existing!(context.lookup::<Stream>(args[1], out), out.array(0));
    // A reader goes on with `(id`, with the next possible id, or with its last id.
    let is_exclusive = ends[0].starts_with(b"(");
    let rewind = |id| rewound(context, args[1], stream, id);
    let after = first.previous().filter(|_| first < last).and_then(rewind);
    let after = after.filter(|_| is_exclusive || rewind(first).is_some());
    let places = stream.places(after.unwrap_or(first), last);
    if count == 0 {
        return out.null_array();
    }
    let (mut task, ()) = context.task();
    reply_in_parts(&mut task, stream, places, count, is_reversed, out);
    task.finish(context.work(), ());
}

/// Replies at most `count` of the entries at some places, from either end, as a loop of a task.
pub(super) fn reply_in_parts(
    task: &mut Task,
    stream: &Stream,
    places: Range<usize>,
    count: usize,
    is_reversed: bool,
    out: &mut Encoder<'_>,
) {
    let count = count.min(places.len());
    let start = if is_reversed {
        places.end - count
    } else {
        places.start
    };
    task.once(|| out.array(count));
    stream.walk(task, start..start + count, is_reversed, |(id, fields)| {
        reply_entry(id, fields, out)
    });
}

/// The first id, the last one, and the greatest number of entries.
pub(super) fn parse(
    [start, end]: [&[u8]; 2],
    options: &[&[u8]],
) -> Result<(StreamId, StreamId, usize), &'static str> {
    let (first, last) = (StreamId::parse_start(start)?, StreamId::parse_end(end)?);
    let mut count = usize::MAX;
    for option in options.chunks(2) {
        count = match option {
            [name, number] if name.eq_ignore_ascii_case(b"count") => parse_count(number)?,
            _ => return Err(errors::SYNTAX),
        };
    }
    Ok((first, last, count))
}
