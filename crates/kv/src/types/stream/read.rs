//! XREAD, and the arguments that it shares with XREADGROUP.

use resp::{Encoder, Protocol};

use super::Stream;
use super::id::StreamId;
use super::ranges::{parse_count, reply_in_parts};
use crate::context::ReadContext;
use crate::errors;
use crate::number::parse_integer;
use crate::types::{Replied, Variant};
use crate::waits::ReadWait;

const UNBALANCED: &str =
    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
const NO_GROUP_HERE: &str =
    "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.";
const NO_NOACK_HERE: &str =
    "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.";

/// The arguments of XREAD or XREADGROUP.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    /// The greatest number of entries of each stream.
    pub(super) count: usize,
    /// How long the client waits if there is nothing to deliver; 0 is for ever.
    pub(crate) block_ms: Option<u64>,
    pub(super) keys: &'a [&'a [u8]],
    /// One for each key.
    pub(super) ids: &'a [&'a [u8]],
}

/// The consumer that calls XREADGROUP.
#[derive(Debug)]
pub(super) struct Member<'a> {
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    /// True if delivered entries stay pending until they are acknowledged.
    pub(super) acknowledges: bool,
}

impl<'a> Request<'a> {
    /// Reads the arguments of XREAD.
    pub(crate) fn parse(args: &'a [&'a [u8]]) -> Result<Self, &'static str> {
        Request::parse_any(args, false).map(|(request, ..)| request)
    }

    /// Reads the arguments of XREADGROUP.
    pub(super) fn parse_of_group(args: &'a [&'a [u8]]) -> Result<(Self, Member<'a>), &'static str> {
        let (request, member) = Request::parse_any(args, true)?;
        let member = member.ok_or("ERR Missing GROUP option for XREADGROUP")?;
        Ok((request, member))
    }

    fn parse_any(
        args: &'a [&'a [u8]],
        is_of_group: bool,
    ) -> Result<(Self, Option<Member<'a>>), &'static str> {
        let mut request = Request {
            count: usize::MAX,
            block_ms: None,
            keys: &[],
            ids: &[],
        };
        let (mut names, mut acknowledges) = (None, true);
        let mut at = 1;
        while let Some(option) = args.get(at) {
            at += 1;
            let rest = &args[at..];
            let is_named = |name: &[u8]| !rest.is_empty() && option.eq_ignore_ascii_case(name);
            if is_named(b"block") {
                request.block_ms = Some(parse_timeout(rest[0])?);
                at += 1;
            } else if is_named(b"count") {
                let count = parse_count(rest[0])?;
                request.count = if count == 0 { usize::MAX } else { count };
                at += 1;
            } else if is_named(b"streams") {
                if rest.len() % 2 == 1 {
                    return Err(UNBALANCED);
                }
                (request.keys, request.ids) = rest.split_at(rest.len() / 2);
                let member = names.map(|(group, consumer)| Member {
                    group,
                    consumer,
                    acknowledges,
                });
                return Ok((request, member));
            } else if is_named(b"group") && rest.len() >= 2 {
                if !is_of_group {
                    return Err(NO_GROUP_HERE);
                }
                names = Some((rest[0], rest[1]));
                at += 2;
            } else if option.eq_ignore_ascii_case(b"noack") {
                if !is_of_group {
                    return Err(NO_NOACK_HERE);
                }
                acknowledges = false;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Err(errors::SYNTAX)
    }
}

fn parse_timeout(text: &[u8]) -> Result<u64, &'static str> {
    let timeout = parse_integer(text).ok_or("ERR timeout is not an integer or out of range")?;
    u64::try_from(timeout).map_err(|_| "ERR timeout is negative")
}

/// Returns true if the request may wait for entries.
pub(crate) fn waits(args: &[&[u8]]) -> bool {
    let is_of_group = args[0].eq_ignore_ascii_case(b"xreadgroup");
    Request::parse_any(args, is_of_group).is_ok_and(|(request, _)| request.block_ms.is_some())
}

/// `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]`
///
/// This handles the case in which the client does not wait.
pub(super) fn xread(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    context.set_wait(None);
    let request = match Request::parse(args) {
        Ok(request) => request,
        Err(error) => return out.error(error),
    };
    if let Ok(after) = positions(context, &request, out)
        && !read(context, &request, &after, out)
    {
        out.null_array();
        context.set_wait(wait_of(context, &request, &after, args));
    }
}

/// Returns the consumer group of an XREADGROUP.
pub(crate) fn group_of<'a>(args: &'a [&'a [u8]]) -> Option<&'a [u8]> {
    Some(Request::parse_of_group(args).ok()?.1.group)
}

/// Repeats the XREAD of a waiting client. Returns false if it keeps waiting. A key that has changed
/// its type is no error here.
pub(crate) fn read_again(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) -> bool {
    Request::parse(args).is_ok_and(|request| {
        let after: Vec<StreamId> = request
            .ids
            .iter()
            .flat_map(|id| StreamId::parse(id, 0))
            .collect();
        read(context, &request, &after, out)
    })
}

/// Builds the wait for a request that found no new entries.
fn wait_of(
    context: &ReadContext<'_>,
    request: &Request<'_>,
    after: &[StreamId],
    args: &[&[u8]],
) -> Option<ReadWait> {
    let timeout_ms = request.block_ms?;
    let ids_at = args.len() - after.len();
    let ids = after
        .iter()
        .map(|id| format!("{}-{}", id.time_ms(), id.sequence()).into_bytes());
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
    request: &Request<'_>,
    out: &mut Encoder<'_>,
) -> Result<Vec<StreamId>, Replied> {
    let mut after = Vec::with_capacity(request.ids.len());
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = context.lookup::<Stream>(key, out)?;
        let id = match *id {
            b"$" => Ok(stream.map_or(StreamId::MIN, |stream| stream.counters().last_id)),
            b">" => Err(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            ),
            id => StreamId::parse(id, 0),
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

/// Writes each stream's entries after its id in `after`. If there are none, writes nothing and
/// returns false.
pub(crate) fn read(
    context: &ReadContext<'_>,
    request: &Request<'_>,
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
