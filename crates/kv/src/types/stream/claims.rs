//! Pending entries that change hands: XCLAIM, XAUTOCLAIM.

use resp::Encoder;

use super::ahead::read_ids_ahead;
use super::changes;
use super::xgroup::CONSUMER_CREATED;
use crate::data::values::stream::{
    Consumer, Delivery, Group, REDIS_8_LEVEL, StreamId, reply_entry,
};
use crate::data::{Clock, KeyEvent, Stream};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::{Task, steps};

/// The number of pending entries that XAUTOCLAIM examines for each one that it may claim.
const LOOKED_AT_PER_CLAIM: u64 = 10;
/// The greatest COUNT of XAUTOCLAIM.
const COUNT_MAX: i64 = i64::MAX / 16;

/// The reply if a key or a group is not there.
pub(super) fn no_group(key: &[u8], group: &[u8]) -> Vec<u8> {
    let parts: [&[u8]; 5] = [
        b"NOGROUP No such key '",
        key,
        b"' or consumer group '",
        group,
        b"'",
    ];
    parts.concat()
}

/// Notes that a consumer has sent a command, and creates it if need be. Returns its number, and true if it is new.
pub(super) fn touch(stream: &mut Stream, group: u64, name: &[u8], now_ms: u64) -> (u64, bool) {
    let groups = stream.groups_mut();
    let before = groups.consumer(group, name);
    let consumer = match before {
        Some(before) => Consumer {
            seen_ms: now_ms,
            ..before
        },
        None => Consumer {
            number: groups.new_number(),
            seen_ms: now_ms,
            active_ms: None,
        },
    };
    groups.set_consumer(group, name, consumer);
    (consumer.number, before.is_none())
}

/// Does [`touch`] to the stream of a key, and reports a new consumer. Returns its number.
pub(super) fn touch_consumer(
    context: &mut WriteContext<'_>,
    key: &[u8],
    (group, number): (&[u8], u64),
    name: &[u8],
) -> u64 {
    let now_ms = context.now_ms();
    let touched = context.try_update(key, |stream: &mut Stream| {
        (touch(stream, number, name, now_ms), Some(KeyEvent::Hidden))
    });
    let (consumer, is_new) = touched.unwrap_or_default();
    if is_new {
        context.notify(CONSUMER_CREATED, key);
        context.propagate(|it| changes::new_consumer(it, key, group, name));
    }
    consumer
}

/// Counts one more delivery. The count of `XNACK FATAL` stays as it is.
pub(super) fn next_count(count: u64, feature_level: u32) -> u64 {
    match feature_level >= REDIS_8_LEVEL && count == i64::MAX as u64 {
        true => count,
        false => count.saturating_add(1),
    }
}

/// Looks up a stream's group. Replies with an error if either is missing.
pub(super) fn find(
    context: &WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) -> Result<Group, Replied> {
    let stream = context.lookup::<Stream>(args[1], out)?;
    let group = stream.and_then(|stream| stream.groups().get(args[2]));
    group.ok_or_else(|| {
        out.error(no_group(args[1], args[2]));
        Replied
    })
}

/// The options of XCLAIM and XAUTOCLAIM.
#[derive(Clone, Copy, Debug)]
struct Claim {
    /// Entries that were delivered later are left to their consumers.
    idle_ms_min: u64,
    /// The time of delivery that the entries get.
    time_ms: u64,
    /// The number of deliveries that they get. `None` counts on.
    count: Option<u64>,
    /// FORCE: makes entries pending that are not.
    is_forced: bool,
    /// JUSTID: replies ids alone, and does not count a delivery.
    ids_only: bool,
    last_id: StreamId,
    feature_level: u32,
}

/// The outcome of claiming an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Claimed,
    /// It is not in the stream any more, and is not pending now.
    Gone,
    /// It is not pending, or was delivered too late.
    Left,
}

impl Claim {
    fn new(idle_ms_min: i64, context: &WriteContext<'_>) -> Self {
        Claim {
            idle_ms_min: u64::try_from(idle_ms_min).unwrap_or(0),
            time_ms: context.now_ms(),
            feature_level: context.feature_level(),
            count: None,
            is_forced: false,
            ids_only: false,
            last_id: StreamId::MIN,
        }
    }

    /// Reads the options of XCLAIM.
    fn parse_options(&mut self, options: &[&[u8]], clock: Clock) -> Result<(), Vec<u8>> {
        let Clock { now_ms, skew } = clock;
        let mut options = options.iter();
        while let Some(&option) = options.next() {
            let is_named = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is_named(b"force") {
                self.is_forced = true;
                continue;
            }
            if is_named(b"justid") {
                self.ids_only = true;
                continue;
            }
            let unknown = || [b"ERR Unrecognized XCLAIM option '", option, b"'"].concat();
            let value = *options.as_slice().first().ok_or_else(unknown)?;
            let integer = |name: &str| {
                let error = || format!("ERR Invalid {name} option argument for XCLAIM");
                parse_integer(value).ok_or_else(|| error().into_bytes())
            };
            // A time that makes no sense is now: clients may count with clocks of their own.
            let valid = |time_ms: Option<u64>| time_ms.unwrap_or(now_ms).min(now_ms);
            match () {
                () if is_named(b"idle") => {
                    let idle_ms = integer("IDLE")?;
                    let time_ms = (now_ms as i64).wrapping_sub(idle_ms);
                    self.time_ms = valid(u64::try_from(time_ms).ok());
                }
                () if is_named(b"time") => {
                    let wall_ms = u64::try_from(integer("TIME")?).ok();
                    self.time_ms = valid(wall_ms.map(|it| skew.to_log(it)));
                }
                () if is_named(b"retrycount") => {
                    self.count = u64::try_from(integer("RETRYCOUNT")?).ok();
                }
                () if is_named(b"lastid") => self.last_id = StreamId::parse(value, 0)?,
                () => return Err(unknown()),
            }
            options.next();
        }
        Ok(())
    }

    /// Gives an entry to a consumer, if it may have it.
    fn apply(
        &self,
        stream: &mut Stream,
        group: u64,
        consumer: u64,
        id: StreamId,
        now_ms: u64,
    ) -> Outcome {
        let before = stream.groups().delivery(group, id);
        if !stream.contains(id) {
            return match before.is_some() && stream.groups_mut().acknowledge(group, id) {
                true => Outcome::Gone,
                false => Outcome::Left,
            };
        }
        let count = match before {
            Some(before) if before.is_released() => before.count,
            Some(before) if now_ms.saturating_sub(before.time_ms) < self.idle_ms_min => {
                return Outcome::Left;
            }
            Some(before) => before.count,
            // Redis counts the delivery that FORCE makes up.
            None if self.is_forced => 1,
            None => return Outcome::Left,
        };
        let delivery = Delivery {
            consumer,
            time_ms: self.time_ms,
            count: match self.count {
                Some(count) => count,
                None if self.ids_only => count,
                None => next_count(count, self.feature_level),
            },
        };
        stream.groups_mut().set_delivery(group, id, delivery);
        Outcome::Claimed
    }

    /// Replies with the claimed entries.
    fn reply(
        &self,
        task: &mut Task,
        context: &WriteContext<'_>,
        key: &[u8],
        ids: &[StreamId],
        out: &mut Encoder<'_>,
    ) {
        if self.ids_only {
            reply_ids(task, ids, out);
        } else if let Ok(Some(stream)) = context.lookup::<Stream>(key, out) {
            reply_by_id(task, stream, ids, out);
        }
    }
}

fn reply_ids(task: &mut Task, ids: &[StreamId], out: &mut Encoder<'_>) {
    task.once(|| out.array(ids.len()));
    task.walk(
        0..ids.len(),
        false,
        |part| ids[part].iter(),
        |id| id.reply(out),
    );
}

/// Replies with the entries that have these ids. A deleted entry has null in place of its fields.
pub(super) fn reply_by_id(
    task: &mut Task,
    stream: &Stream,
    ids: &[StreamId],
    out: &mut Encoder<'_>,
) {
    task.once(|| out.array(ids.len()));
    if stream.backlog().is_some() {
        task.read_each_ahead(ids.len(), |at| stream.bale_of(ids[at]).cloned());
    }
    task.repeat(0..ids.len(), steps::LOOKUP, |part| {
        for id in &ids[part] {
            match stream.get(*id) {
                Some(fields) => reply_entry(*id, fields, out),
                None => {
                    out.array(2);
                    id.reply(out);
                    out.null_array();
                }
            }
        }
    });
}

/// Calls `claim` with the stream and the number of the command's consumer, which is created if
/// necessary. `claim` returns true if the consumer received an entry.
fn update_as_consumer(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    group: u64,
    claim: impl FnOnce(&mut Stream, u64) -> bool,
) {
    let now_ms = context.now_ms();
    let is_new = context.try_update(args[1], |stream: &mut Stream| {
        let (consumer, is_new) = touch(stream, group, args[3], now_ms);
        if claim(stream, consumer) {
            stream.groups_mut().set_active(group, args[3], now_ms);
        }
        (is_new, Some(KeyEvent::Hidden))
    });
    if is_new == Some(true) {
        context.notify(CONSUMER_CREATED, args[1]);
        context.propagate(|it| changes::new_consumer(it, args[1], args[2], args[3]));
    }
}

/// `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]`
pub(super) fn xclaim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let mut group = or_return!(find(context, args, out));
    let Some(idle_ms_min) = parse_integer(args[4]) else {
        return out.error("ERR Invalid min-idle-time argument for XCLAIM");
    };
    let now_ms = context.now_ms();
    let (mut task, (mut ids, mut claimed, mut gone)) =
        context.task::<(Vec<StreamId>, Vec<StreamId>, Vec<StreamId>)>();
    task.once(|| ids.extend(claimed_ids(args)));
    let mut claim = Claim::new(idle_ms_min, context);
    or_reply!(
        out,
        claim.parse_options(&args[5 + ids.len()..], context.clock())
    );
    // The consumer is created even if there are no ids.
    read_ids_ahead(context, &mut task, (args[1], ids.len().max(1)), |_, at| {
        ids.get(at).copied()
    });
    task.repeat(0..ids.len().max(1), 3 * steps::CHANGE, |part| {
        update_as_consumer(context, args, group.number, |stream, consumer| {
            if claim.last_id > group.last_id {
                group.last_id = claim.last_id;
                stream.groups_mut().set(args[2], group);
            }
            for &id in ids.get(part).unwrap_or_default() {
                match claim.apply(stream, group.number, consumer, id, now_ms) {
                    Outcome::Claimed => claimed.push(id),
                    Outcome::Gone => gone.push(id),
                    Outcome::Left => {}
                }
            }
            !claimed.is_empty()
        });
    });
    claim.reply(&mut task, context, args[1], &claimed, out);
    let Some((_, claimed, gone)) = task.finish(context.work(), (ids, claimed, gone)) else {
        return;
    };
    if claim.time_ms < now_ms && !claimed.is_empty() && claim.feature_level >= REDIS_8_LEVEL {
        // The entries are idle sooner than a waiting XREADGROUP CLAIM expects.
        context.wake(args[1]);
    }
    context.propagate(|it| {
        changes::deliveries(it, args[1], args[2], claimed.into_iter().chain(gone));
        if claim.last_id > StreamId::MIN {
            changes::group_position(it, args[1], args[2]);
        }
    });
}

/// Returns the ids of an XCLAIM. Its options begin at the first word that is no id.
pub(super) fn claimed_ids(args: &[&[u8]]) -> impl Iterator<Item = StreamId> {
    args[5..].iter().map_while(|id| StreamId::parse(id, 0).ok())
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub(super) fn xautoclaim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let now_ms = context.now_ms();
    let (claim, first, count) = or_reply!(out, parse_autoclaim(args, context));
    let Group { number: group, .. } = or_return!(find(context, args, out));
    let (mut task, mut walked) = context.task::<Walked>();
    let examined_max = usize::try_from(count * LOOKED_AT_PER_CLAIM).unwrap_or(usize::MAX);
    read_ids_ahead(context, &mut task, (args[1], examined_max), |stream, at| {
        let mut places = stream.groups().pending_places(group, first, StreamId::MAX);
        let place = places.nth(at - walked.gone.len())?;
        Some(stream.groups().pending(place..place + 1).next()?.1)
    });
    task.repeat_until(0..examined_max, steps::CHANGE, |part| {
        update_as_consumer(context, args, group, |stream, consumer| {
            if part.start == 0 {
                walked.next = next_pending(stream, group, first);
            }
            for _ in part {
                let Some(id) = walked.candidate(count) else {
                    break;
                };
                match claim.apply(stream, group, consumer, id, now_ms) {
                    Outcome::Claimed => walked.claimed.push(id),
                    Outcome::Gone => walked.gone.push(id),
                    Outcome::Left => {}
                }
                walked.next = id.next().and_then(|from| next_pending(stream, group, from));
            }
            !walked.claimed.is_empty()
        });
        walked.candidate(count).is_none()
    });
    task.once(|| {
        out.array(3);
        walked.next.unwrap_or_default().reply(out);
    });
    claim.reply(&mut task, context, args[1], &walked.claimed, out);
    reply_ids(&mut task, &walked.gone, out);
    if let Some(Walked { claimed, gone, .. }) = task.finish(context.work(), walked) {
        let ids = claimed.into_iter().chain(gone);
        context.propagate(|it| changes::deliveries(it, args[1], args[2], ids));
    }
}

/// The arguments of XAUTOCLAIM: how to claim, the first id, and the greatest number of entries.
fn parse_autoclaim(
    args: &[&[u8]],
    context: &WriteContext<'_>,
) -> Result<(Claim, StreamId, u64), &'static str> {
    let idle_ms_min =
        parse_integer(args[4]).ok_or("ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let mut claim = Claim::new(idle_ms_min, context);
    let first = StreamId::parse_start(args[5])?;
    let (mut count, mut options) = (100, args[6..].iter());
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"justid") {
            claim.ids_only = true;
            continue;
        }
        let number = options
            .next()
            .filter(|_| option.eq_ignore_ascii_case(b"count"));
        let number = parse_integer(number.ok_or(errors::SYNTAX)?);
        let number = number.filter(|number| (1..=COUNT_MAX).contains(number));
        count = number.ok_or("ERR COUNT must be > 0")? as u64;
    }
    Ok((claim, first, count))
}

/// The result of an XAUTOCLAIM scan.
#[derive(Default)]
struct Walked {
    claimed: Vec<StreamId>,
    /// Entries that are not in the stream any more.
    gone: Vec<StreamId>,
    /// The pending entry at which the next call continues.
    next: Option<StreamId>,
}

impl Walked {
    /// Returns the next entry to examine, unless `count` entries have been found.
    fn candidate(&self, count: u64) -> Option<StreamId> {
        self.next
            .filter(|_| count > (self.claimed.len() + self.gone.len()) as u64)
    }
}

/// Returns a group's first pending id at or after `from`.
fn next_pending(stream: &Stream, group: u64, from: StreamId) -> Option<StreamId> {
    let groups = stream.groups();
    let places = groups.pending_places(group, from, StreamId::MAX);
    groups.pending(places).next().map(|(_, id, _)| id)
}
