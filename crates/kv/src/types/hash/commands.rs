//! Commands that set, get and remove fields.

use std::ops::Range;

use resp::Encoder;

use crate::data::values::hash::LiveHash;
use crate::data::{HashValue, KeyEvent};
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{errors, existing, or_reply, or_return, parse_integer};
use crate::types::collection::{Scan, reply_page};
use crate::work::steps;

pub(super) const HSET: KeyEvent = KeyEvent::Hash("hset");
pub(super) const HDEL: KeyEvent = KeyEvent::Hash("hdel");

pub(super) const NOT_A_FIELD_COUNT: &str = "ERR Number of fields must be a positive integer";

/// Sets pairs of fields and values. Returns how many fields are new; `None` after an error reply or a pause.
fn set_all(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) -> Option<usize> {
    if !args.len().is_multiple_of(2) {
        let name = String::from_utf8_lossy(args[0]).to_ascii_lowercase();
        out.error(errors::wrong_number_of_arguments(&name));
        return None;
    }
    let now_ms = context.expired_by_ms();
    let (pairs, _) = args[2..].as_chunks::<2>();
    let (mut task, mut added) = context.task::<usize>();
    let set = |hash: &mut HashValue, part: Range<usize>| {
        for [field, value] in &pairs[part] {
            added += usize::from(hash.set(field, value, now_ms));
        }
        true
    };
    context
        .update_in_parts(&mut task, args[1], 0..pairs.len(), HSET, out, set)
        .ok()?;
    task.finish(context.work(), added)
}

/// `HSET key field value [field value ...]`
pub(crate) fn hset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Some(added) = set_all(context, args, out) {
        out.integer(added as i64);
    }
}

/// `HMSET key field value [field value ...]`
pub(crate) fn hmset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if set_all(context, args, out).is_some() {
        out.ok();
    }
}

/// `HSETNX key field value`
pub(crate) fn hsetnx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let now_ms = context.expired_by_ms();
    let updated = context.update(args[1], out, |hash: &mut HashValue| {
        let is_new = hash.at(now_ms).get(args[2]).is_none();
        if is_new {
            hash.set(args[2], args[3], now_ms);
        }
        (is_new, is_new.then_some(HSET))
    });
    context.propagate(|changes| changes.field_values(args[1], &args[2..3]));
    if let Ok(is_new) = updated {
        out.integer(i64::from(is_new));
    }
}

/// `HDEL key field [field ...]`
pub(crate) fn hdel(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let now_ms = context.expired_by_ms();
    context.update_each(args, HDEL, out, |hash: &mut HashValue, field| {
        hash.remove(field, now_ms)
    });
    context.propagate(|changes| changes.field_times(args[1], &args[2..]));
}

/// `HGETDEL key FIELDS numfields field [field ...]`, of Redis 8.
pub(crate) fn hgetdel(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fields = named_fields(&args[2..]);
    if fields.is_err() && context.state().answers_as_redis_8() {
        // A wrong type is reported first.
        or_return!(context.lookup::<HashValue>(args[1], out));
    }
    let fields = or_reply!(out, fields);
    let now_ms = context.expired_by_ms();
    update_fields(context, args[1], fields, HDEL, out, |hash, field, out| {
        reply(hash.at(now_ms).get(field), out);
        hash.remove(field, now_ms)
    });
}

/// Replies with an array by calling `change` for each field. `change` writes one reply, and returns
/// true if it changed the hash. It must not add fields. May pause.
pub(super) fn update_fields(
    context: &mut WriteContext<'_>,
    key: &[u8],
    fields: &[&[u8]],
    event: KeyEvent,
    out: &mut Encoder<'_>,
    change: impl Fn(&mut HashValue, &[u8], &mut Encoder<'_>) -> bool,
) {
    let (mut task, (mut done, mut is_changed)) = context.task::<(usize, bool)>();
    let mut unused = Encoder::discard(out.protocol());
    let change_part = |hash: &mut HashValue, part: Range<usize>| {
        if done == 0 {
            out.array(fields.len());
        }
        done = part.end;
        for field in &fields[part] {
            is_changed |= change(hash, field, out);
        }
        is_changed
    };
    if context
        .update_in_parts(
            &mut task,
            key,
            0..fields.len(),
            event,
            &mut unused,
            change_part,
        )
        .is_err()
    {
        return out.error(errors::WRONG_TYPE);
    }
    // The update ends early if it empties the hash.
    task.repeat(done..fields.len(), steps::REPLY, |part| {
        for field in &fields[part] {
            change(&mut HashValue::default(), field, out);
        }
    });
    task.finish(context.work(), (done, is_changed));
    context.propagate(|changes| changes.field_times(key, fields));
}

/// Reads `FIELDS numfields field [field ...]`.
pub(super) fn named_fields<'a>(args: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], &'static str> {
    if !args[0].eq_ignore_ascii_case(b"fields") {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position");
    }
    let count = args.get(1).and_then(|count| parse_integer(count));
    let count = count.filter(|count| *count > 0);
    match count.ok_or(NOT_A_FIELD_COUNT)? {
        count if count as usize == args.len() - 2 => Ok(&args[2..]),
        _ => Err("ERR The `numfields` parameter must match the number of arguments"),
    }
}

pub(super) fn reply(value: Option<&[u8]>, out: &mut Encoder<'_>) {
    out.bulk_or_null(value);
}

/// The hash at a key, without fields that have expired.
pub(super) fn look_up<'a>(
    context: &'a ReadContext<'_>,
    key: &[u8],
    out: &mut Encoder<'_>,
) -> Result<Option<LiveHash<'a>>, Replied> {
    let hash = context.lookup::<HashValue>(key, out)?;
    Ok(hash.map(|hash| hash.at(context.now_ms())))
}

/// `HGET key field`
pub(crate) fn hget(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(hash) = look_up(context, args[1], out) {
        reply(hash.and_then(|hash| hash.get(args[2])), out);
    }
}

/// `HMGET key field [field ...]`
pub(crate) fn hmget(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(hash) = look_up(context, args[1], out) {
        context.reply_each(&args[2..], out, |field, out| {
            reply(hash.and_then(|hash| hash.get(field)), out);
        });
    }
}

/// `HEXISTS key field`
pub(crate) fn hexists(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(hash) = look_up(context, args[1], out) {
        let is_there = hash.is_some_and(|hash| hash.get(args[2]).is_some());
        out.integer(i64::from(is_there));
    }
}

/// `HLEN key`
pub(crate) fn hlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(hash) = look_up(context, args[1], out) {
        out.integer(hash.map_or(0, LiveHash::len) as i64);
    }
}

/// `HSTRLEN key field`
pub(crate) fn hstrlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(hash) = look_up(context, args[1], out) {
        let value = hash.and_then(|hash| hash.get(args[2]));
        out.integer(value.map_or(0, <[u8]>::len) as i64);
    }
}

/// `HGETALL key`
pub(crate) fn hgetall(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply_all(context, args[1], Shown::Both, out);
}

/// `HKEYS key`
pub(crate) fn hkeys(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply_all(context, args[1], Shown::Fields, out);
}

/// `HVALS key`
pub(crate) fn hvals(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply_all(context, args[1], Shown::Values, out);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    Fields,
    Values,
    Both,
}

fn reply_all(context: &ReadContext<'_>, key: &[u8], shown: Shown, out: &mut Encoder<'_>) {
    let hash = or_return!(look_up(context, key, out));
    let length = hash.map_or(0, LiveHash::len);
    let (mut task, ()) = context.task();
    task.once(|| match shown {
        Shown::Both => out.map(length),
        Shown::Fields | Shown::Values => out.array(length),
    });
    if let Some(hash) = hash {
        hash.walk(&mut task, |field, value| {
            if shown != Shown::Values {
                out.bulk(field);
            }
            if shown != Shown::Fields {
                out.bulk(value);
            }
        });
    }
    task.finish(context.work(), ());
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub(crate) fn hscan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let cursor = or_reply!(out, context.parse_cursor(args[2]));
    // Redis does not look at the options if there is no such key.
    let hash = existing!(look_up(context, args[1], out), reply_page(out, 0, 0));
    let is_redis_8 = context.state().answers_as_redis_8();
    let scan = or_reply!(out, Scan::parse(&args[3..], Some("novalues"), is_redis_8));
    let Ok(cursor) = u32::try_from(cursor) else {
        return reply_page(out, 0, 0);
    };
    let width = if scan.no_values { 1 } else { 2 };
    let reply = |field: &[u8], value: &[u8], out: &mut Encoder<'_>| {
        out.bulk(field);
        if !scan.no_values {
            out.bulk(value);
        }
    };
    let Some(tree) = hash.tree() else {
        // A small collection is one page.
        let page: Vec<_> = hash.iter().filter(|it| scan.matches(it.0)).collect();
        reply_page(out, 0, width * page.len());
        return page.into_iter().for_each(|it| reply(it.0, it.1, out));
    };
    let first = tree.rank((cursor, b"")).unwrap_or_else(|rank| rank);
    let fields = |part| {
        let live = tree
            .range(part)
            .filter(move |((_, field), _)| hash.shows(field));
        live.map(|((hash, field), value)| (hash, field, value))
    };
    scan.reply_large(context, first..tree.len(), fields, width, reply, out);
}
