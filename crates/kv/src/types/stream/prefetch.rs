//! Finds the bales that a command opens in a long stream, for the [gate](crate::runtime::gate).

use std::ops::Range;

use super::references::References;
use super::trim::{BLOCK_ENTRIES_MAX, Kept, Options};
use super::{claims, delete, info, ranges, release};
use crate::data::values::stream::StreamId;
use crate::data::{Stream, Value};
use crate::runtime::gate::Needs;
use crate::syntax::StreamRequest;

/// The most pending entries whose bales one command requests.
const PENDING_MAX: usize = 1_024;

pub(super) fn xrange(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    range(needs, [args[2], args[3]], &args[4..], false)
}

pub(super) fn xrevrange(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    range(needs, [args[3], args[2]], &args[4..], true)
}

pub(super) fn xread(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let request = StreamRequest::parse(args).ok()?;
    let after = StreamId::parse(args.get(needs.key_at + request.keys.len())?, 0).ok()?;
    next_entries(needs, after, request.count)
}

pub(super) fn xreadgroup(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let (request, member) = StreamRequest::parse_of_group(args).ok()?;
    let groups = stream(needs)?.groups();
    let group = groups.get(member.group)?;
    match StreamId::parse(args.get(needs.key_at + request.keys.len())?, 0).map(StreamId::next) {
        Ok(Some(first)) => {
            let consumer = groups.consumer(group.number, member.consumer)?;
            let owned = groups.owned(groups.owned_places(group.number, consumer.number, first));
            ids(needs, owned.take(request.count.min(PENDING_MAX)))
        }
        _ => {
            next_entries(needs, group.last_id, request.count);
            member.idle_ms_min?;
            pending(needs, group.number, StreamId::MIN)
        }
    }
}

pub(super) fn xadd(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    trim(needs, &args[2..], true)
}

pub(super) fn xtrim(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    trim(needs, &args[2..], false)
}

pub(super) fn xdel(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    named_ids(needs, &args[2..])
}

pub(super) fn xdelex(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    named_ids(needs, delete::Request::parse(&args[2..]).ok()?.ids)
}

pub(super) fn xackdel(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    named_ids(needs, delete::Request::parse(&args[3..]).ok()?.ids)
}

pub(super) fn xnack(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let request = release::Request::parse(args[3], &args[4..]).ok()?;
    named_ids(needs, request.ids)
}

pub(super) fn xidmprecord(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    named_ids(needs, &args[4..])
}

pub(super) fn xclaim(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    ids(needs, claims::claimed_ids(args))
}

pub(super) fn xautoclaim(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    let group = stream(needs)?.groups().get(args[2])?.number;
    pending(needs, group, StreamId::parse_start(args[5]).ok()?)
}

/// XINFO STREAM FULL shows the first entries.
pub(super) fn xinfo_stream(needs: &mut Needs<'_>, args: &[&[u8]]) -> Option<()> {
    next_entries(needs, StreamId::MIN, info::parse_full(args).ok()??)
}

fn range(
    needs: &mut Needs<'_>,
    ends: [&[u8]; 2],
    options: &[&[u8]],
    is_reverse: bool,
) -> Option<()> {
    let (first, last, count) = ranges::parse(ends, options).ok()?;
    let places = places(needs, first, last)?;
    let count = count.min(places.len());
    let start = match is_reverse {
        true => places.end - count,
        false => places.start,
    };
    (needs.backlog).fetch(start..start + count, is_reverse, needs.fetch);
    Some(())
}

fn trim(needs: &mut Needs<'_>, options: &[&[u8]], is_add: bool) -> Option<()> {
    // A followed Redis sends forms that no client may use.
    let parse = |repeats_redis| Options::parse(options, is_add, repeats_redis);
    let options = parse(false).or_else(|_| parse(true)).ok()?;
    let trim = options.trim.as_ref()?;
    let mut count = match trim.kept {
        Kept::Last(length) => needs.backlog.len().saturating_sub(length),
        Kept::From(first) => places(needs, first, StreamId::MAX)?.start,
    };
    let mut read_count = 1;
    if trim.is_approximate {
        (count, read_count) = (count.min(trim.limit), BLOCK_ENTRIES_MAX);
    }
    if let Some((_, references)) = options.visiting_trim() {
        if references == References::Awaited {
            // The trim ends at the slowest group, however long the backlog is.
            let groups = stream(needs)?.groups().iter_from(0);
            let slowest = groups.map(|(_, group)| group.last_id).min();
            count = count.min(places(needs, StreamId::MIN, slowest.unwrap_or(StreamId::MAX))?.end);
        }
        read_count = count;
    }
    // XADD moves the cut by one, and replicas learn the first entry after it.
    let read = count.saturating_sub(read_count)..count + 2;
    needs.backlog.fetch(read, false, needs.fetch);
    Some(())
}

fn next_entries(needs: &mut Needs<'_>, after: StreamId, count: usize) -> Option<()> {
    let start = places(needs, after.next()?, StreamId::MAX)?.start;
    (needs.backlog).fetch_next(start..start.saturating_add(count), false, needs.fetch);
    Some(())
}

fn pending(needs: &mut Needs<'_>, group: u64, first: StreamId) -> Option<()> {
    let groups = stream(needs)?.groups();
    let pending = groups.pending(groups.pending_places(group, first, StreamId::MAX));
    ids(needs, pending.take(PENDING_MAX).map(|(_, id, _)| id))
}

fn places(needs: &mut Needs<'_>, first: StreamId, last: StreamId) -> Option<Range<usize>> {
    let stream = stream(needs)?;
    // A read of many streams searches all of them before its first loop.
    for bale in [first, last].into_iter().flat_map(|id| stream.bale_of(id)) {
        needs.fetch.add_always(bale);
    }
    (needs.fetch.is_ready()).then(|| stream.for_reader().places(first, last))
}

fn named_ids(needs: &mut Needs<'_>, texts: &[&[u8]]) -> Option<()> {
    ids(needs, texts.iter().flat_map(|it| StreamId::parse(it, 0)))
}

fn ids(needs: &mut Needs<'_>, ids: impl Iterator<Item = StreamId>) -> Option<()> {
    let stream = stream(needs)?;
    let mut bales = ids.filter_map(|id| stream.bale_of(id));
    bales.all(|bale| needs.fetch.add(bale)).then_some(())
}

fn stream<'a>(needs: &Needs<'a>) -> Option<&'a Stream> {
    match needs.value {
        Value::Stream(stream) => Some(stream),
        _ => None,
    }
}
