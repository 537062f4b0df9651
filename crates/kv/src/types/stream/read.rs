//! XREAD, and the replies that it shares with XREADGROUP.

use resp::{Encoder, Protocol};

use super::ranges::reply_in_parts;
use crate::data::values::stream::StreamId;
use crate::data::{Stream, Variant};
use crate::runtime::{ReadContext, ReadWait, Remainder, Replied, feeds};
use crate::syntax::{StreamRequest, or_reply, unbalanced};

/// `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]`
///
/// This handles the case in which the client does not wait.
pub(super) fn xread(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let level = context.state().feature_level();
    let request = StreamRequest::parse(args).map_err(|error| unbalanced(error, false, level));
    let request = or_reply!(out, request);
    if let Ok(after) = positions(context, &request, out)
        && !read(context, &request, &after, out)
    {
        out.null_array();
        if let Some(wait) = wait_of(context, &request, &after, args) {
            context.leave(Remainder::Wait(wait));
        }
    }
}

/// Repeats the XREAD of a waiting client. Returns false if it keeps waiting. A key that has changed
/// its type is no error here.
pub(crate) fn read_again(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) -> bool {
    StreamRequest::parse(args).is_ok_and(|request| {
        let after = request
            .keys
            .iter()
            .zip(request.ids)
            .flat_map(|(key, id)| match *id {
                b"+" => Ok(before_last(context.get(key).and_then(Stream::of))),
                id => StreamId::parse(id, 0).map(|id| {
                    let (state, place) = (context.state(), (context.database_number(), *key));
                    let stream = state.fork_ms.and_then(|_| Stream::of(context.get(key)?));
                    stream
                        .and_then(|it| feeds::rewound(state, place, it, id))
                        .unwrap_or(id)
                }),
            });
        let after = Vec::from_iter(after);
        read(context, &request, &after, out)
    })
}

/// Returns the id after which a client reads only the last entry.
fn before_last(stream: Option<&Stream>) -> StreamId {
    let last = stream.and_then(Stream::last_entry_id);
    last.and_then(StreamId::previous).unwrap_or_default()
}

/// Builds the wait for a request that found no new entries.
fn wait_of(
    context: &ReadContext<'_>,
    request: &StreamRequest<'_>,
    after: &[StreamId],
    args: &[&[u8]],
) -> Option<ReadWait> {
    let timeout_ms = request.block_ms?;
    let ids_at = args.len() - after.len();
    let ids = request
        .ids
        .iter()
        .zip(after)
        .map(|(asked, id)| match *asked {
            b"+" => asked.to_vec(),
            _ => id.to_string().into_bytes(),
        });
    let args = args[..ids_at].iter().map(|arg| arg.to_vec());
    Some(ReadWait {
        database: context.database_number(),
        args: args.chain(ids).collect(),
        key_places: ids_at - after.len()..ids_at,
        timeout_ms,
    })
}

/// Resolves the ids after which a client reads. `$` means the current last id, so a waiting client
/// resolves it only once.
pub(crate) fn positions(
    context: &ReadContext<'_>,
    request: &StreamRequest<'_>,
    out: &mut Encoder<'_>,
) -> Result<Vec<StreamId>, Replied> {
    let mut after = Vec::with_capacity(request.ids.len());
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = context.lookup::<Stream>(key, out)?;
        let id = match *id {
            b"$" => Ok(stream.map_or(StreamId::MIN, |stream| stream.counters().last_id)),
            b"+" => Ok(before_last(stream)),
            b">" => Err(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            ),
            id => StreamId::parse(id, 0).map(|id| {
                stream
                    .and_then(|it| rewound(context, key, it, id))
                    .unwrap_or(id)
            }),
        };
        match id {
            Ok(id) => after.push(id),
            Err(error) => {
                out.error(error);
                return Err(Replied);
            }
        }
    }
    Ok(after)
}

/// See [`feeds::rewound`]. A script may run on every replica, so it waits for the feature level.
#[inline]
pub(super) fn rewound(
    context: &ReadContext<'_>,
    key: &[u8],
    stream: &Stream,
    id: StreamId,
) -> Option<StreamId> {
    let state = context.state();
    let may_rewind = context.local.is_some() || state.feature_level() >= levels::FEED_FORKS;
    may_rewind.then(|| feeds::rewound(state, (context.database_number(), key), stream, id))?
}

/// Writes each stream's entries after its id in `after`. If there are none, writes nothing and
/// returns false.
pub(crate) fn read(
    context: &ReadContext<'_>,
    request: &StreamRequest<'_>,
    after: &[StreamId],
    out: &mut Encoder<'_>,
) -> bool {
    let mut found = Vec::new();
    for (key, after) in request.keys.iter().zip(after) {
        // A key may have got a value of another type since the client began to wait.
        let value = context.get(key);
        if let Some(stream) = value.and_then(Stream::of)
            && let Some(first) = after.next()
        {
            let places = stream.places(first, StreamId::MAX);
            if !places.is_empty() {
                found.push((*key, stream, places));
            }
        }
    }
    if found.is_empty() {
        return false;
    }
    let (mut task, ()) = context.task();
    task.once(|| begin_streams(found.len(), out));
    for (key, stream, places) in found {
        task.once(|| begin_stream(key, out));
        reply_in_parts(&mut task, stream, places, request.count, false, out);
    }
    task.finish(context.work(), ());
    true
}

/// Begins a reply of entries by stream.
pub(super) fn begin_streams(count: usize, out: &mut Encoder<'_>) {
    match out.protocol() {
        Protocol::Resp2 => out.array(count),
        Protocol::Resp3 => out.map(count),
    }
}

/// Begins the entries of one stream.
pub(super) fn begin_stream(key: &[u8], out: &mut Encoder<'_>) {
    if out.protocol() == Protocol::Resp2 {
        out.array(2);
    }
    out.bulk(key);
}
