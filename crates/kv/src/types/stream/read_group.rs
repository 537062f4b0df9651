//! XREADGROUP: reading as a consumer of a group.

use std::ops::Range;

use resp::Encoder;

use super::ahead::{read_ids_ahead, read_places_ahead};
use super::changes;
use super::claims::{next_count, no_group, reply_by_id, touch};
use super::idle::Idle;
use super::ranges::reply_in_parts;
use super::read::{begin_stream, begin_streams};
use super::xgroup::CONSUMER_CREATED;
use crate::data::values::stream::{
    Delivery, Group, Progress, REDIS_8_LEVEL, StreamId, reply_entry_with,
};
use crate::data::{KeyEvent, Stream, Variant as _};
use crate::runtime::{ChangeWriter, Replied, WriteContext};
use crate::syntax::{Member, StreamRequest, or_reply, unbalanced};
use crate::work::{Task, steps};

/// The entries that a consumer asks for.
#[derive(Clone, Copy)]
enum Asked {
    /// `>`: those that no consumer has got.
    New,
    /// The consumer's pending entries after this id.
    PendingBehind(StreamId),
}

/// The entries that a consumer gets.
enum Found {
    /// New ones, by their places.
    New(Range<usize>),
    /// Pending ones. Some may be gone.
    Pending(Vec<StreamId>),
}

impl Found {
    fn len(&self) -> usize {
        match self {
            Found::New(places) => places.len(),
            Found::Pending(ids) => ids.len(),
        }
    }

    /// Sends replicas the deliveries after the first `skipped` ones.
    fn propagate(
        &self,
        it: &mut ChangeWriter<'_>,
        key: &[u8],
        member: &Member<'_>,
        skipped: usize,
    ) {
        match self {
            Found::New(places) if places.len() > skipped => {
                if let Some(stream) = it.stream(key)
                    && member.acknowledges
                {
                    let entries = stream.range(places.start + skipped..places.end);
                    changes::deliveries(it, key, member.group, entries.map(|(id, _)| id));
                }
                changes::group_position(it, key, member.group);
            }
            Found::New(_) => {}
            Found::Pending(ids) => {
                // The delivery of a deleted entry never changes.
                let stream = it.stream(key);
                let exists = |id: &StreamId| stream.is_some_and(|it| it.contains(*id));
                let ids = ids[skipped..].iter().copied().filter(exists);
                changes::deliveries(it, key, member.group, ids);
            }
        }
    }
}

/// The entries that a consumer gets of one stream.
#[derive(Default)]
struct Share {
    /// The entries of CLAIM, which come first.
    idle: Idle,
    found: Option<Found>,
}

impl Share {
    /// Returns true if the reply names the stream.
    fn is_shown(&self) -> bool {
        self.found.is_some() || self.idle.len() > 0
    }

    fn reply(
        &self,
        task: &mut Task,
        stream: &Stream,
        member: &Member<'_>,
        now_ms: u64,
        out: &mut Encoder<'_>,
    ) {
        let places = match &self.found {
            Some(Found::Pending(ids)) => return reply_by_id(task, stream, ids, out),
            Some(Found::New(places)) => places.clone(),
            None => 0..0,
        };
        if member.idle_ms_min.is_none() {
            return reply_in_parts(task, stream, places, usize::MAX, false, out);
        }
        task.once(|| out.array(self.idle.len() + places.len()));
        self.idle.reply(task, stream, now_ms, out);
        // A new entry has no idle time and no earlier delivery.
        stream.walk(task, places, false, |(id, fields)| {
            reply_entry_with(id, fields, &[0, 0], out)
        });
    }
}

/// `XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]`
pub(super) fn xreadgroup(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (level, now_ms) = (context.feature_level(), context.now_ms());
    let parsed = StreamRequest::parse_of_group(args).map_err(|it| unbalanced(it, true, level));
    let (request, member) = or_reply!(out, parsed);
    if context.is_serving()
        && level < REDIS_8_LEVEL
        && let Some(error) = loss(context, &request, &member)
    {
        return out.error(error);
    }
    if let Ok(Some(shares)) = read(context, &request, &member, out)
        && !shares.iter().any(Share::is_shown)
    {
        let ids_at = args.len() - request.ids.len();
        let keys = ids_at - request.keys.len()..ids_at;
        let retry_ms = member.idle_ms_min.and_then(|idle_ms| {
            let times = shares.iter().map(|it| it.idle.retry_ms(idle_ms, now_ms));
            times.min()
        });
        let waits = request.block_ms.is_some_and(|block_ms| {
            let until_ms = match block_ms {
                0 => 0,
                block_ms => now_ms.saturating_add(block_ms),
            };
            context.wait_for_group(keys, until_ms, retry_ms)
        });
        if !waits {
            out.null_array();
        }
    }
}

/// The reason why a consumer that waits will get nothing any more, in the words of Redis 7.0.
fn loss(
    context: &WriteContext<'_>,
    request: &StreamRequest<'_>,
    member: &Member<'_>,
) -> Option<&'static str> {
    request.keys.iter().find_map(|key| {
        let Some(stream) = context.get(key).and_then(Stream::of) else {
            return Some("UNBLOCKED the stream key no longer exists");
        };
        let group = stream.groups().get(member.group);
        let error = "NOGROUP the consumer group this client was blocked on no longer exists";
        group.is_none().then_some(error)
    })
}

/// Delivers entries, and replies if there are any. Returns `None` if the command pauses.
fn read(
    context: &mut WriteContext<'_>,
    request: &StreamRequest<'_>,
    member: &Member<'_>,
    out: &mut Encoder<'_>,
) -> Result<Option<Vec<Share>>, Replied> {
    let asked = check(context, request, member, out)?;
    let (mut task, mut shares) = context.task::<Vec<Share>>();
    shares.resize_with(asked.len(), Share::default);
    for ((key, asked), Share { idle, found }) in request.keys.iter().zip(asked).zip(&mut shares) {
        if let (Asked::New, Some(idle_ms_min)) = (asked, member.idle_ms_min) {
            idle.claim(
                context,
                &mut task,
                (key, member),
                (idle_ms_min, request.count),
            );
        }
        let count = match asked {
            Asked::New if member.acknowledges => context.state().deliveries_max(),
            _ => usize::MAX,
        };
        let count = count.min(request.count - idle.len());
        match asked {
            Asked::PendingBehind(id) => {
                read_ids_ahead(context, &mut task, (key, count), |stream, at| {
                    nth_owned(stream, member, id, at)
                })
            }
            Asked::New => read_places_ahead(context, &mut task, (key, count), |stream, _| {
                let first = stream.groups().get(member.group)?.last_id.next()?;
                Some(stream.for_reader().places(first, StreamId::MAX).start)
            }),
        }
        task.repeat_until(0..count, steps::CHANGE, |part| {
            deliver(context, key, part.len(), member, asked, found);
            found.as_ref().map_or(0, Found::len) < part.end
        });
    }
    let stream_count = shares.iter().filter(|it| it.is_shown()).count();
    if stream_count > 0 {
        task.once(|| begin_streams(stream_count, out));
    }
    for (key, share) in request.keys.iter().zip(&shares) {
        if share.is_shown()
            && let Some(stream) = context.get(key).and_then(Stream::of)
        {
            task.once(|| begin_stream(key, out));
            share.reply(&mut task, stream, member, context.now_ms(), out);
        }
    }
    Ok(task.finish(context.work(), shares))
}

/// Returns one of a consumer's pending entries after an id.
fn nth_owned(
    stream: &Stream,
    member: &Member<'_>,
    behind: StreamId,
    at: usize,
) -> Option<StreamId> {
    let groups = stream.groups();
    let group = groups.get(member.group)?.number;
    let consumer = groups.consumer(group, member.consumer)?.number;
    let place = groups
        .owned_places(group, consumer, behind.next()?)
        .nth(at)?;
    groups.owned(place..place + 1).next()
}

/// Checks that all groups exist, and parses the ids.
fn check(
    context: &WriteContext<'_>,
    request: &StreamRequest<'_>,
    member: &Member<'_>,
    out: &mut Encoder<'_>,
) -> Result<Vec<Asked>, Replied> {
    let mut asked = Vec::with_capacity(request.ids.len());
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = context.lookup::<Stream>(key, out)?;
        let group = stream.and_then(|stream| stream.groups().get(member.group));
        let id = match *id {
            _ if group.is_none() => {
                let mut error = no_group(key, member.group);
                error.extend_from_slice(b" in XREADGROUP with GROUP option");
                Err(error)
            }
            b"$" => Err(meaningless('$')),
            b"+" => Err(meaningless('+')),
            b">" => Ok(StreamId::MAX),
            id => StreamId::parse(id, 0).map_err(Vec::from),
        };
        match id {
            Ok(StreamId::MAX) => asked.push(Asked::New),
            Ok(id) => asked.push(Asked::PendingBehind(id)),
            Err(error) => {
                out.error(error);
                return Err(Replied);
            }
        }
    }
    Ok(asked)
}

fn meaningless(id: char) -> Vec<u8> {
    format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    )
    .into_bytes()
}

/// Delivers up to `count` more entries of one stream, and adds them to `found`.
fn deliver(
    context: &mut WriteContext<'_>,
    key: &[u8],
    count: usize,
    member: &Member<'_>,
    asked: Asked,
    found: &mut Option<Found>,
) {
    let (now_ms, count_before) = (context.now_ms(), found.as_ref().map_or(0, Found::len));
    let level = context.feature_level();
    let is_new = context.try_update(key, |stream: &mut Stream| {
        let Some(group) = stream.groups().get(member.group) else {
            return (false, None);
        };
        let (consumer, is_new) = touch(stream, group.number, member.consumer, now_ms);
        match asked {
            Asked::New => {
                if let Some(more) =
                    deliver_new(stream, group, consumer, count, member, now_ms, level)
                {
                    let start = more.start - count_before;
                    *found = Some(Found::New(start..more.end));
                }
            }
            Asked::PendingBehind(id) => {
                if let Found::Pending(ids) = found.get_or_insert(Found::Pending(Vec::new())) {
                    let last = ids.last().copied().unwrap_or(id);
                    ids.extend(deliver_again(
                        stream,
                        group.number,
                        consumer,
                        last,
                        count,
                        now_ms,
                        level,
                    ));
                }
            }
        }
        (is_new, Some(KeyEvent::Hidden))
    });
    if is_new == Some(true) {
        context.notify(CONSUMER_CREATED, key);
        context.propagate(|it| changes::new_consumer(it, key, member.group, member.consumer));
    }
    if let Some(found) = found {
        context.propagate(|it| found.propagate(it, key, member, count_before));
    }
}

/// Delivers new entries. Returns their places.
fn deliver_new(
    stream: &mut Stream,
    mut group: Group,
    consumer: u64,
    count: usize,
    member: &Member<'_>,
    now_ms: u64,
    feature_level: u32,
) -> Option<Range<usize>> {
    let places = stream.places(group.last_id.next()?, StreamId::MAX);
    if places.is_empty() {
        return None;
    }
    let places = places.start..places.start + places.len().min(count);
    let progress = Progress::of(stream, feature_level);
    let ids: Vec<StreamId> = stream.range(places.clone()).map(|(id, _)| id).collect();
    let groups = stream.groups_mut();
    for id in ids {
        group = progress.advance(group, id);
        if member.acknowledges {
            let delivery = Delivery {
                consumer,
                time_ms: now_ms,
                count: 1,
            };
            groups.set_delivery(group.number, id, delivery);
        }
    }
    groups.set(member.group, group);
    if member.acknowledges {
        groups.set_active(group.number, member.consumer, now_ms);
    }
    Some(places)
}

/// Delivers pending entries once more.
fn deliver_again(
    stream: &mut Stream,
    group: u64,
    consumer: u64,
    behind: StreamId,
    count: usize,
    now_ms: u64,
    feature_level: u32,
) -> Vec<StreamId> {
    let groups = stream.groups();
    let Some(first) = behind.next() else {
        return Vec::new();
    };
    let places = groups.owned_places(group, consumer, first);
    let ids: Vec<StreamId> = groups.owned(places).take(count).collect();
    for id in &ids {
        if stream.contains(*id)
            && let Some(before) = stream.groups().delivery(group, *id)
        {
            let delivery = Delivery {
                time_ms: now_ms,
                count: next_count(before.count, feature_level),
                ..before
            };
            stream.groups_mut().set_delivery(group, *id, delivery);
        }
    }
    ids
}
