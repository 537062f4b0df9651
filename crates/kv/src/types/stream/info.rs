//! XINFO: reports on streams, groups and consumers.

use std::ops::Range;

use resp::Encoder;

use super::idempotence::default_limits;
use super::ranges::reply_in_parts;
use super::trim::BLOCK_ENTRIES_MAX;
use super::xgroup::{no_group, syntax_error};
use crate::data::values::stream::{
    Consumer, Group, Groups, Progress, REDIS_8_LEVEL, StreamId, reply_entry,
};
use crate::data::{Skew, Stream};
use crate::runtime::{ReadContext, Replied};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::{Task, steps};

/// The number of entries and of pending ones that FULL shows.
const COUNT_DEFAULT: usize = 10;

/// Looks up a stream. Replies with an error if it is missing.
fn find<'c>(
    context: &'c ReadContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) -> Result<&'c Stream, Replied> {
    context.lookup::<Stream>(args[2], out)?.ok_or_else(|| {
        out.error(errors::NO_SUCH_KEY);
        Replied
    })
}

/// `XINFO STREAM key [FULL [COUNT count]]`
pub(super) fn stream(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let stream = or_return!(find(context, args, out));
    let (full, level) = (
        or_reply!(out, parse_full(args)),
        context.state().feature_level(),
    );
    let is_new = level >= REDIS_8_LEVEL;
    let (mut task, mut counted) = context.task::<Counted>();
    task.once(|| {
        reply_head(
            stream,
            9 + usize::from(full.is_none()) + 6 * usize::from(is_new),
            out,
        )
    });
    if is_new {
        reply_producers(context, &mut task, stream, &mut counted, out);
    }
    match full {
        None => task.once(|| reply_summary(stream, out)),
        Some(count) => reply_full(
            &mut task,
            stream,
            count,
            (level, context.state().skew()),
            out,
        ),
    }
    task.finish(context.work(), counted);
}

/// The progress of counting a stream's producers.
#[derive(Default)]
struct Counted {
    /// The place of the next producer's receipts.
    place: usize,
    count: usize,
}

/// Writes the six pairs about `XADD IDMP`.
fn reply_producers(
    context: &ReadContext<'_>,
    task: &mut Task,
    stream: &Stream,
    counted: &mut Counted,
    out: &mut Encoder<'_>,
) {
    let (producers, now_ms) = (stream.producers(), context.clock().wall_ms());
    if let Some(producers) = producers {
        task.repeat_until(0..usize::MAX, 3 * steps::LOOKUP, |part| {
            for _ in part {
                let Some((is_live, next)) = producers.producer_at(counted.place, now_ms) else {
                    return true;
                };
                counted.place = next;
                counted.count += usize::from(is_live);
            }
            false
        });
    }
    task.once(|| {
        let limits = producers.map_or(default_limits(context.state()), |it| it.limits);
        for (name, number) in [
            ("idmp-duration", limits.duration_seconds),
            ("idmp-maxsize", limits.count_max),
            ("pids-tracked", counted.count as u64),
            (
                "iids-tracked",
                producers.map_or(0, |it| it.live_count(now_ms) as u64),
            ),
            ("iids-added", producers.map_or(0, |it| it.added)),
            ("iids-duplicates", producers.map_or(0, |it| it.duplicates)),
        ] {
            out.bulk(name.as_bytes());
            out.integer(number as i64);
        }
    });
}

/// The number of entries that FULL shows; `None` without FULL.
pub(super) fn parse_full(args: &[&[u8]]) -> Result<Option<usize>, Vec<u8>> {
    let is_named = |place: usize, name: &[u8]| args[place].eq_ignore_ascii_case(name);
    match args.len() {
        3 => Ok(None),
        4 if is_named(3, b"full") => Ok(Some(COUNT_DEFAULT)),
        6 if is_named(3, b"full") && is_named(4, b"count") => {
            let count = parse_integer(args[5]).ok_or(errors::NOT_AN_INTEGER)?;
            Ok(Some(match usize::try_from(count) {
                Ok(0) => usize::MAX,
                Ok(count) => count,
                Err(_) => COUNT_DEFAULT,
            }))
        }
        _ => Err(syntax_error(args)),
    }
}

/// Starts a map of `pairs` pairs, and writes those that both forms share.
fn reply_head(stream: &Stream, pairs: usize, out: &mut Encoder<'_>) {
    let counters = stream.counters();
    // The tree of Redis has a node for each block of entries. Its own nodes follow from their ids.
    let blocks = stream.len().div_ceil(BLOCK_ENTRIES_MAX) as i64;
    out.map(pairs);
    out.bulk(b"length");
    out.integer(stream.len() as i64);
    out.bulk(b"radix-tree-keys");
    out.integer(blocks);
    out.bulk(b"radix-tree-nodes");
    out.integer(blocks + 1);
    out.bulk(b"last-generated-id");
    counters.last_id.reply(out);
    out.bulk(b"max-deleted-entry-id");
    counters.last_deleted.reply(out);
    out.bulk(b"entries-added");
    out.integer(counters.entries_added as i64);
    out.bulk(b"recorded-first-entry-id");
    stream.first_id().unwrap_or_default().reply(out);
}

fn reply_summary(stream: &Stream, out: &mut Encoder<'_>) {
    out.bulk(b"groups");
    out.integer(stream.groups().len() as i64);
    let mut entries = stream.range(0..stream.len());
    let first = entries.next();
    let last = entries.next_back().or(first);
    for (name, entry) in [("first-entry", first), ("last-entry", last)] {
        out.bulk(name.as_bytes());
        match entry {
            Some((id, fields)) => reply_entry(id, fields, out),
            None => out.null(),
        }
    }
}

fn reply_full(
    task: &mut Task,
    stream: &Stream,
    count: usize,
    (level, skew): (u32, Skew),
    out: &mut Encoder<'_>,
) {
    let (groups, progress) = (stream.groups(), Progress::of(stream, level));
    task.once(|| out.bulk(b"entries"));
    reply_in_parts(task, stream, 0..stream.len(), count, false, out);
    task.once(|| {
        out.bulk(b"groups");
        out.array(groups.len());
    });
    for (name, group) in groups.iter_from(0) {
        let places = groups.pending_places(group.number, StreamId::MIN, StreamId::MAX);
        let shown = places.start..places.start + places.len().min(count);
        task.once(|| {
            out.map(7 + usize::from(level >= REDIS_8_LEVEL));
            out.bulk(b"name");
            out.bulk(name);
            reply_progress(&group, &progress, out);
            out.bulk(b"pel-count");
            out.integer(places.len() as i64);
            if level >= REDIS_8_LEVEL {
                out.bulk(b"nacked-count");
                out.integer(groups.released_count(group.number) as i64);
            }
            out.bulk(b"pending");
            out.array(shown.len());
        });
        task.repeat(shown, steps::LOOKUP, |part| {
            for (group, id, delivery) in groups.pending(part) {
                let name = groups.name_of(group, delivery.consumer);
                out.array(4);
                id.reply(out);
                out.bulk(name.unwrap_or_default());
                out.integer(skew.to_wall(delivery.delivered_ms()) as i64);
                out.integer(delivery.count as i64);
            }
        });
        let consumers = groups.consumers(groups.consumer_places(group.number));
        task.once(|| {
            out.bulk(b"consumers");
            out.array(consumers.len());
        });
        for (group, name, consumer) in consumers {
            if task.has_paused() {
                return;
            }
            reply_consumer(task, groups, group, name, &consumer, (count, skew), out);
        }
    }
}

fn reply_consumer(
    task: &mut Task,
    groups: &Groups,
    group: u64,
    name: &[u8],
    consumer: &Consumer,
    (count, skew): (usize, Skew),
    out: &mut Encoder<'_>,
) {
    let places = groups.owned_places(group, consumer.number, StreamId::MIN);
    let shown = places.start..places.start + places.len().min(count);
    task.once(|| {
        out.map(5);
        out.bulk(b"name");
        out.bulk(name);
        out.bulk(b"seen-time");
        out.integer(skew.to_wall(consumer.seen_ms) as i64);
        out.bulk(b"active-time");
        out.integer(consumer.active_ms.map_or(-1, |it| skew.to_wall(it) as i64));
        out.bulk(b"pel-count");
        out.integer(places.len() as i64);
        out.bulk(b"pending");
        out.array(shown.len());
    });
    task.repeat(shown, steps::LOOKUP, |part| {
        for id in groups.owned(part) {
            let delivery = groups.delivery(group, id);
            let (time_ms, count) = delivery.map_or((0, 0), |it| (it.time_ms, it.count));
            out.array(3);
            id.reply(out);
            out.integer(skew.to_wall(time_ms) as i64);
            out.integer(count as i64);
        }
    });
}

/// Replies how far a group has read.
fn reply_progress(group: &Group, progress: &Progress, out: &mut Encoder<'_>) {
    out.bulk(b"last-delivered-id");
    group.last_id.reply(out);
    let entries_read = group.entries_read.map(|count| count as i64);
    for (name, number) in [("entries-read", entries_read), ("lag", progress.lag(group))] {
        out.bulk(name.as_bytes());
        match number {
            Some(number) => out.integer(number),
            None => out.null(),
        }
    }
}

/// `XINFO GROUPS key`
pub(super) fn groups(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let stream = or_return!(find(context, args, out));
    let (groups, progress) = (
        stream.groups(),
        Progress::of(stream, context.state().feature_level()),
    );
    let (mut task, ()) = context.task();
    task.once(|| out.array(groups.len()));
    let of_part = |part: Range<usize>| groups.iter_from(part.start).take(part.len());
    task.each(
        0..groups.len(),
        8 * steps::CHANGE,
        of_part,
        |(name, group)| {
            let pending = groups.pending_places(group.number, StreamId::MIN, StreamId::MAX);
            out.map(6);
            out.bulk(b"name");
            out.bulk(name);
            out.bulk(b"consumers");
            out.integer(groups.consumer_places(group.number).len() as i64);
            out.bulk(b"pending");
            out.integer(pending.len() as i64);
            reply_progress(&group, &progress, out);
        },
    );
    task.finish(context.work(), ());
}

/// `XINFO CONSUMERS key group`
pub(super) fn consumers(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let stream = or_return!(find(context, args, out));
    let groups = stream.groups();
    let Some(group) = groups.get(args[3]) else {
        return out.error(no_group(args[2], args[3]));
    };
    let now_ms = context.now_ms();
    let since = |time_ms: u64| now_ms.saturating_sub(time_ms) as i64;
    let (places, of_part) = (groups.consumer_places(group.number), |part| {
        groups.consumers(part)
    });
    let (mut task, ()) = context.task();
    task.once(|| out.array(places.len()));
    task.each(
        places,
        4 * steps::CHANGE,
        of_part,
        |(group, name, consumer)| {
            let pending = groups.owned_places(group, consumer.number, StreamId::MIN);
            out.map(4);
            out.bulk(b"name");
            out.bulk(name);
            out.bulk(b"pending");
            out.integer(pending.len() as i64);
            out.bulk(b"idle");
            out.integer(since(consumer.seen_ms));
            out.bulk(b"inactive");
            out.integer(consumer.active_ms.map_or(-1, since));
        },
    );
    task.finish(context.work(), ());
}
