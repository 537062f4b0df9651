//! Pending entries: XPENDING, XACK.

use std::ops::Range;

use resp::Encoder;

use super::claims::no_group;
use crate::data::values::stream::{Delivery, Group, Groups, StreamId};
use crate::data::{KeyEvent, Stream};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_return, parse_count, parse_integer};
use crate::work::steps;

/// `XACK key group id [id ...]`
pub(super) fn xack(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let stream = or_return!(context.lookup::<Stream>(args[1], out));
    let group = stream.and_then(|stream| stream.groups().get(args[2]));
    let Some(Group { number: group, .. }) = group else {
        return out.integer(0);
    };
    let (mut task, (mut ids, mut count)) = context.task::<(Vec<StreamId>, i64)>();
    if let Err(error) = task.try_each(&args[3..], steps::VISIT, |id| {
        StreamId::parse(id, 0).map(|id| ids.push(id))
    }) {
        return out.error(error);
    }
    let acknowledge = |stream: &mut Stream, part: Range<usize>| {
        for &id in &ids[part] {
            count += i64::from(stream.groups_mut().acknowledge(group, id));
        }
        count > 0
    };
    let updated = context.update_in_parts(
        &mut task,
        args[1],
        0..ids.len(),
        KeyEvent::Hidden,
        out,
        acknowledge,
    );
    if updated.is_ok() && task.finish(context.work(), (ids, count)).is_some() {
        out.integer(count);
    }
}

/// The longer form of XPENDING.
struct Asked<'a> {
    idle_ms_min: u64,
    first: StreamId,
    last: StreamId,
    count: usize,
    consumer: Option<&'a [u8]>,
}

impl<'a> Asked<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, &'static str> {
        let (mut idle_ms_min, mut rest) = (0, &args[3..]);
        if rest[0].eq_ignore_ascii_case(b"idle") {
            let idle_ms = parse_integer(rest[1]).ok_or(errors::NOT_AN_INTEGER)?;
            idle_ms_min = u64::try_from(idle_ms).unwrap_or(0);
            rest = &rest[2..];
            if rest.len() < 3 {
                return Err(errors::SYNTAX);
            }
        }
        let count = parse_count(rest[2])?;
        Ok(Asked {
            idle_ms_min,
            first: StreamId::parse_start(rest[0])?,
            last: StreamId::parse_end(rest[1])?,
            count,
            consumer: rest.get(3).copied(),
        })
    }
}

/// `XPENDING key group [[IDLE min-idle-time] start end count [consumer]]`
pub(super) fn xpending(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let asked = match args.len() {
        3 => None,
        6..=9 => match Asked::parse(args) {
            Ok(asked) => Some(asked),
            Err(error) => return out.error(error),
        },
        _ => return out.error(errors::SYNTAX),
    };
    let stream = or_return!(context.lookup::<Stream>(args[1], out));
    let groups = stream.map(Stream::groups);
    let found = groups.and_then(|groups| Some((groups, groups.get(args[2])?.number)));
    match (found, asked) {
        (None, _) => out.error(no_group(args[1], args[2])),
        (Some((groups, group)), None) => reply_summary(groups, group, out),
        (Some((groups, group)), Some(asked)) => {
            reply_pending(context, groups, group, &asked, out);
        }
    }
}

/// Replies the number of pending entries, the first id, the last one, and how many each consumer has.
fn reply_summary(groups: &Groups, group: u64, out: &mut Encoder<'_>) {
    let places = groups.pending_places(group, StreamId::MIN, StreamId::MAX);
    let id_at = |place| groups.pending(place..place + 1).next().map(|(_, id, _)| id);
    out.array(4);
    out.integer(places.len() as i64);
    if places.is_empty() {
        out.null();
        out.null();
        return out.null_array();
    }
    for place in [places.start, places.end - 1] {
        id_at(place).unwrap_or_default().reply(out);
    }
    let consumers = groups.consumers(groups.consumer_places(group));
    let counts = consumers.map(|(_, name, consumer)| {
        let owned = groups.owned_places(group, consumer.number, StreamId::MIN);
        (name, owned.len())
    });
    let counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
    out.array(counts.len());
    for (name, count) in counts {
        out.array(2);
        out.bulk(name);
        out.bulk_i64(count as i64);
    }
}

/// Replies pending entries: the id, the consumer, the time since the delivery, and the number of deliveries.
fn reply_pending(
    context: &ReadContext<'_>,
    groups: &Groups,
    group: u64,
    asked: &Asked<'_>,
    out: &mut Encoder<'_>,
) {
    let idle_ms = |delivery: &Delivery| context.now_ms().saturating_sub(delivery.time_ms);
    let is_asked = |(_, delivery): &(StreamId, Delivery)| {
        delivery.is_released() || idle_ms(delivery) >= asked.idle_ms_min
    };
    let places = match asked.consumer.map(|name| groups.consumer(group, name)) {
        None => groups.pending_places(group, asked.first, asked.last),
        Some(None) => return out.array(0),
        Some(Some(consumer)) => {
            let owned_from = |id| groups.owned_places(group, consumer.number, id);
            let places = owned_from(asked.first);
            places.start
                ..asked
                    .last
                    .next()
                    .map_or(places.end, |id| owned_from(id).start)
        }
    };
    let (mut task, mut found) = context.task::<Vec<(StreamId, Delivery)>>();
    task.repeat_until(places, steps::LOOKUP, |part| {
        let wanted = asked.count - found.len();
        if asked.consumer.is_some() {
            let pending = groups
                .owned(part)
                .filter_map(|id| Some((id, groups.delivery(group, id)?)));
            found.extend(pending.filter(is_asked).take(wanted));
        } else {
            let pending = groups.pending(part).map(|(_, id, it)| (id, it));
            found.extend(pending.filter(is_asked).take(wanted));
        }
        found.len() == asked.count
    });
    task.once(|| out.array(found.len()));
    task.repeat(0..found.len(), steps::LOOKUP, |part| {
        for &(id, delivery) in &found[part] {
            let name = groups.name_of(group, delivery.consumer);
            out.array(4);
            id.reply(out);
            out.bulk(name.unwrap_or_default());
            out.integer(match delivery.is_released() {
                true => -1,
                false => idle_ms(&delivery) as i64,
            });
            out.integer(delivery.count as i64);
        }
    });
    task.finish(context.work(), found);
}
