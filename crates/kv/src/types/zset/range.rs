//! The ZRANGE family.

use std::ops::Range;

use resp::{Encoder, Protocol};

use super::bounds::{Bounds, RangeKind};
use crate::data::values::zset::ZSetBuilder;
use crate::data::{Expiry, Garbage, KeyEvent, ZSetValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, existing, or_reply, or_return, parse_integer};
use crate::work::Task;

/// The request of a command that replies or stores a range.
struct Request<'a> {
    bounds: Bounds<'a>,
    is_reverse: bool,
    with_scores: bool,
    /// The members to leave out at the beginning.
    offset: usize,
    limit: usize,
}

impl<'a> Request<'a> {
    /// Parses the arguments after the key. Older commands fix the kind and direction, and
    /// ZRANGESTORE has no WITHSCORES.
    fn parse(
        args: &[&'a [u8]],
        fixed: Option<(RangeKind, bool)>,
        is_store: bool,
    ) -> Result<Request<'a>, &'static str> {
        let (mut kind, mut is_reverse) = (fixed.map(|it| it.0), fixed.is_some_and(|it| it.1));
        let (mut with_scores, mut offset, mut limit) = (false, 0, -1);
        let mut options = &args[2..];
        while let [option, rest @ ..] = options {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            options = rest;
            match rest {
                _ if is("withscores") && !is_store => with_scores = true,
                [first, second, rest @ ..] if is("limit") => {
                    offset = parse_integer(first).ok_or(errors::NOT_AN_INTEGER)?;
                    limit = parse_integer(second).ok_or(errors::NOT_AN_INTEGER)?;
                    options = rest;
                }
                _ if is("rev") && fixed.is_none() => is_reverse = true,
                _ if is("bylex") && kind.is_none() => kind = Some(RangeKind::Name),
                _ if is("byscore") && kind.is_none() => kind = Some(RangeKind::Score),
                _ => return Err(errors::SYNTAX),
            }
        }
        let kind = kind.unwrap_or(RangeKind::Rank);
        if kind == RangeKind::Rank && limit != -1 {
            return Err(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            );
        }
        if kind == RangeKind::Name && with_scores {
            return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
        }
        let (min, max) = match kind {
            RangeKind::Score | RangeKind::Name if is_reverse => (args[1], args[0]),
            _ => (args[0], args[1]),
        };
        Ok(Request {
            bounds: Bounds::parse(kind, min, max)?,
            is_reverse,
            with_scores,
            // A negative offset selects nothing, and a negative limit means no limit.
            offset: usize::try_from(offset).unwrap_or(usize::MAX),
            limit: usize::try_from(limit).unwrap_or(usize::MAX),
        })
    }

    /// The members that are asked for, in ascending order.
    fn places(&self, zset: &ZSetValue) -> Range<usize> {
        let is_by_rank = matches!(self.bounds, Bounds::Ranks(..));
        let places = self.bounds.places(zset);
        let offset = if is_by_rank {
            0
        } else {
            self.offset.min(places.len())
        };
        let count = self.limit.min(places.len() - offset);
        match (self.is_reverse, is_by_rank) {
            (false, _) => places.start + offset..places.start + offset + count,
            (true, false) => places.end - offset - count..places.end - offset,
            (true, true) => zset.len() - places.end..zset.len() - places.start,
        }
    }
}

fn reply(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    fixed: Option<(RangeKind, bool)>,
    out: &mut Encoder<'_>,
) {
    let request = or_reply!(out, Request::parse(&args[2..], fixed, false));
    let zset = existing!(context.lookup::<ZSetValue>(args[1], out), out.array(0));
    let places = request.places(zset);
    let (mut task, ()) = context.task();
    task.once(|| begin_members(places.len(), request.with_scores, out));
    task.walk(
        places,
        request.is_reverse,
        |part| zset.range(part),
        |member| reply_member(member, request.with_scores, out),
    );
    task.finish(context.work(), ());
}

/// Begins a reply of members. With scores, RESP3 has a pair for each and RESP2 a flat array.
pub(super) fn begin_members(count: usize, with_scores: bool, out: &mut Encoder<'_>) {
    let is_flat = with_scores && out.protocol() == Protocol::Resp2;
    out.array(if is_flat { 2 * count } else { count });
}

pub(super) fn reply_member(
    (member, score): (&[u8], f64),
    with_scores: bool,
    out: &mut Encoder<'_>,
) {
    if with_scores && out.protocol() == Protocol::Resp3 {
        out.array(2);
    }
    out.bulk(member);
    if with_scores {
        out.double(score);
    }
}

/// `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
pub(crate) fn zrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, None, out);
}

/// `ZREVRANGE key start stop [WITHSCORES]`
pub(crate) fn zrevrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, Some((RangeKind::Rank, true)), out);
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`
pub(crate) fn zrangebyscore(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, Some((RangeKind::Score, false)), out);
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`
pub(crate) fn zrevrangebyscore(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, Some((RangeKind::Score, true)), out);
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`
pub(crate) fn zrangebylex(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, Some((RangeKind::Name, false)), out);
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`
pub(crate) fn zrevrangebylex(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply(context, args, Some((RangeKind::Name, true)), out);
}

/// `ZRANGESTORE destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]`
pub(crate) fn zrangestore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let request = or_reply!(out, Request::parse(&args[3..], None, true));
    let zset = or_return!(context.lookup::<ZSetValue>(args[2], out));
    let (mut task, mut result) = context.task::<ZSetBuilder>();
    if let Some(zset) = zset {
        task.walk(
            request.places(zset),
            false,
            |part| zset.range(part),
            |(member, score)| result.push(member, score),
        );
    }
    result.build(&mut task);
    if let Some(result) = task.finish(context.work(), result) {
        store(context, args[1], result.finish(), "zrangestore", out);
    }
}

/// Puts a sorted set in the place of a key, and replies its length. An empty one deletes the key.
pub(crate) fn store(
    context: &mut WriteContext<'_>,
    key: &[u8],
    zset: ZSetValue,
    event: &'static str,
    out: &mut Encoder<'_>,
) {
    let length = zset.len();
    if length == 0 {
        context.remove(KeyEvent::DEL, key);
    } else {
        context.set(KeyEvent::SortedSet(event), key, zset, Expiry::Clear);
    }
    out.integer(length as i64);
}

/// `ZCOUNT key min max`
pub(crate) fn zcount(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    count(context, args, RangeKind::Score, out);
}

/// `ZLEXCOUNT key min max`
pub(crate) fn zlexcount(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    count(context, args, RangeKind::Name, out);
}

fn count(context: &ReadContext<'_>, args: &[&[u8]], kind: RangeKind, out: &mut Encoder<'_>) {
    let bounds = or_reply!(out, Bounds::parse(kind, args[2], args[3]));
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        out.integer(zset.map_or(0, |zset| bounds.places(zset).len()) as i64);
    }
}

/// `ZREMRANGEBYRANK key start stop`
pub(crate) fn zremrangebyrank(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    remove(context, args, RangeKind::Rank, "zremrangebyrank", out);
}

/// `ZREMRANGEBYSCORE key min max`
pub(crate) fn zremrangebyscore(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    remove(context, args, RangeKind::Score, "zremrangebyscore", out);
}

/// `ZREMRANGEBYLEX key min max`
pub(crate) fn zremrangebylex(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    remove(context, args, RangeKind::Name, "zremrangebylex", out);
}

fn remove(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    kind: RangeKind,
    event: &'static str,
    out: &mut Encoder<'_>,
) {
    let bounds = or_reply!(out, Bounds::parse(kind, args[2], args[3]));
    let zset = existing!(context.lookup::<ZSetValue>(args[1], out), out.integer(0));
    let (mut task, mut removal) = context.task::<Removal>();
    task.once(|| removal = Removal::new(zset, bounds.places(zset)));
    removal.run(context, &mut task, args[1], KeyEvent::SortedSet(event));
    if let Some(removal) = task.finish(context.work(), removal) {
        // A range of names among unequal scores differs between implementations.
        context.propagate(|changes| {
            let ranks = [removal.places.start, removal.places.end - 1];
            changes.command_with(
                &[b"ZREMRANGEBYRANK", args[1]],
                ranks.map(|it| it.to_string()),
            );
        });
        out.integer(removal.places.len() as i64);
    }
}

/// The members that a command removes, by their places before the first is removed.
#[derive(Default)]
pub(super) struct Removal {
    pub(super) places: Range<usize>,
    is_whole_set: bool,
}

impl Removal {
    pub(super) fn new(zset: &ZSetValue, places: Range<usize>) -> Removal {
        Removal {
            is_whole_set: places.len() == zset.len(),
            places,
        }
    }

    /// Removes the members from the sorted set at `key`, as a loop of a task.
    pub(super) fn run(
        &self,
        context: &mut WriteContext<'_>,
        task: &mut Task,
        key: &[u8],
        event: KeyEvent,
    ) {
        let start = self.places.start;
        let mut garbage = Garbage::default();
        let remove = |zset: &mut ZSetValue, part: Range<usize>| {
            // A whole set goes in constant time, which ends the loop.
            let count = if self.is_whole_set {
                zset.len()
            } else {
                part.len()
            };
            garbage.append(zset.remove_range(start..start + count));
            true
        };
        let out = &mut Encoder::discard(Protocol::Resp2);
        let updated = context.update_in_parts(task, key, self.places.clone(), event, out, remove);
        updated.expect("the key holds a sorted set");
        context.discard(garbage);
    }
}
