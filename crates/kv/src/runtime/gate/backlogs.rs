//! Finds the bales that a command opens in a list or a stream. Invalid arguments need none.

use crate::data::tree::Backlog;
use crate::data::values::list::End;
use crate::data::values::stream::StreamId;
use crate::data::{Stream, Value};
use crate::runtime::{CommandSpec, Group};
use crate::spill::Fetch;
use crate::syntax::{StreamRequest, index_range, parse_integer, parse_mpop};

/// The most pending entries whose bales one command requests.
const PENDING_MAX: usize = 1_024;

/// The entries that an approximate trim reads before its end, and the most that it removes without LIMIT.
const TRIM_BLOCK: usize = 100;
const TRIM_LIMIT: usize = 10_000;

pub(super) fn request(
    value: &Value,
    (spec, key_at, args): (&CommandSpec, usize, &[&[u8]]),
    fetch: &mut Fetch,
) {
    let Some(backlog) = value.backlog() else {
        return;
    };
    if !matches!(spec.group, Group::List | Group::Stream)
        || matches!(spec.name, "llen" | "xlen" | "xack")
    {
        return;
    }
    // The ends are loose, unless consumers have outrun the disk.
    backlog.fetch_at(0, fetch);
    backlog.fetch_at(backlog.len() - 1, fetch);
    match value {
        Value::Stream(stream) => StreamNeeds {
            stream,
            backlog,
            fetch,
        }
        .add(spec.name, key_at, args),
        _ => of_list(backlog, spec.name, args, fetch),
    };
}

fn of_list(
    list: &(dyn Backlog + 'static),
    name: &str,
    args: &[&[u8]],
    fetch: &mut Fetch,
) -> Option<()> {
    let number = |at: usize| parse_integer(args.get(at)?);
    let range = |start, stop| Some(index_range(number(start)?, number(stop)?, list.len()));
    let mut pop = |end, count: usize| {
        let count = count.min(list.len());
        let (cut, popped) = match end {
            End::Left => (count.saturating_sub(1), 0..count),
            End::Right => (list.len() - count, list.len() - count..list.len()),
        };
        list.fetch_at(cut, fetch);
        list.fetch_next(popped, end == End::Right, fetch);
    };
    match name {
        "lpop" => pop(End::Left, count_of(args.get(2)?)?),
        "rpop" => pop(End::Right, count_of(args.get(2)?)?),
        "lmpop" | "blmpop" => {
            let rest = &args[1 + usize::from(name == "blmpop")..];
            let (_, end, count) = parse_mpop(rest, End::parse).ok()?;
            pop(end, count);
        }
        "lindex" | "lset" => list.fetch(range(2, 2)?, false, fetch),
        "lrange" => list.fetch(range(2, 3)?, false, fetch),
        "ltrim" => {
            let kept = range(2, 3)?;
            list.fetch_at(kept.start.saturating_sub(1), fetch);
            list.fetch_at(kept.end, fetch);
        }
        _ => {}
    }
    Some(())
}

/// Its methods return `None` if they can tell no more until the fetch is ready.
struct StreamNeeds<'a> {
    stream: &'a Stream,
    backlog: &'a (dyn Backlog + 'static),
    fetch: &'a mut Fetch,
}

impl StreamNeeds<'_> {
    fn add(&mut self, name: &str, key_at: usize, args: &[&[u8]]) -> Option<()> {
        match name {
            "xrange" => self.range([args[2], args[3]], args, false),
            "xrevrange" => self.range([args[3], args[2]], args, true),
            "xread" => {
                let request = StreamRequest::parse(args).ok()?;
                let after = StreamId::parse(args.get(key_at + request.keys.len())?, 0).ok()?;
                self.next_entries(after, request.count)
            }
            "xreadgroup" => self.for_group(key_at, args),
            "xadd" | "xtrim" => self.trim(&args[2..]),
            "xdel" | "xdelex" | "xackdel" | "xclaim" | "xnack" | "xidmprecord" => {
                self.ids(args[2..].iter().flat_map(|it| StreamId::parse(it, 0)))
            }
            "xautoclaim" => {
                let group = self.stream.groups().get(args[2])?.number;
                self.pending(group, StreamId::parse_start(args[5]).ok()?)
            }
            // XINFO STREAM FULL shows the first entries.
            "stream" if args.len() > 3 => {
                let count = option(&args[3..], "count").and_then(count_of).unwrap_or(10);
                self.next_entries(StreamId::MIN, if count == 0 { usize::MAX } else { count })
            }
            _ => None,
        }
    }

    fn range(&mut self, [start, end]: [&[u8]; 2], args: &[&[u8]], is_reverse: bool) -> Option<()> {
        let (first, last) = (
            StreamId::parse_start(start).ok()?,
            StreamId::parse_end(end).ok()?,
        );
        let places = self.places(first, last)?;
        let count = option(&args[4..], "count").and_then(count_of);
        let count = count.unwrap_or(usize::MAX).min(places.len());
        let start = if is_reverse {
            places.end - count
        } else {
            places.start
        };
        self.backlog
            .fetch(start..start + count, is_reverse, self.fetch);
        Some(())
    }

    fn for_group(&mut self, key_at: usize, args: &[&[u8]]) -> Option<()> {
        let (request, member) = StreamRequest::parse_of_group(args).ok()?;
        let groups = self.stream.groups();
        let group = groups.get(member.group)?;
        match StreamId::parse(args.get(key_at + request.keys.len())?, 0).map(StreamId::next) {
            Ok(Some(first)) => {
                let consumer = groups.consumer(group.number, member.consumer)?;
                let owned = groups.owned(groups.owned_places(group.number, consumer.number, first));
                self.ids(owned.take(request.count.min(PENDING_MAX)))
            }
            _ => {
                self.next_entries(group.last_id, request.count);
                member.idle_ms_min?;
                self.pending(group.number, StreamId::MIN)
            }
        }
    }

    fn trim(&mut self, options: &[&[u8]]) -> Option<()> {
        let at = options
            .iter()
            .position(|it| is(it, "maxlen") || is(it, "minid"))?;
        let sign = *options.get(at + 1)?;
        let bound = options.get(at + 1 + usize::from(matches!(sign, b"~" | b"=")))?;
        let mut count = match is(options[at], "maxlen") {
            true => self.backlog.len().saturating_sub(count_of(bound)?),
            false => {
                self.places(StreamId::parse(bound, 0).ok()?, StreamId::MAX)?
                    .start
            }
        };
        let mut read_count = 1;
        if sign == b"~" {
            let limit = option(options, "limit")
                .and_then(count_of)
                .unwrap_or(TRIM_LIMIT);
            (count, read_count) = (
                if limit == 0 { count } else { count.min(limit) },
                TRIM_BLOCK,
            );
        }
        let has = |name| options.iter().any(|it| is(it, name));
        if has("acked") {
            // The trim ends at the slowest group, however long the backlog is.
            let groups = self.stream.groups().iter_from(0);
            let slowest = groups.map(|(_, group)| group.last_id).min();
            count = count.min(
                self.places(StreamId::MIN, slowest.unwrap_or(StreamId::MAX))?
                    .end,
            );
        }
        if has("delref") || has("acked") {
            read_count = count;
        }
        // XADD moves the cut by one, and replicas learn the first entry after it.
        (self.backlog).fetch(
            count.saturating_sub(read_count)..count + 2,
            false,
            self.fetch,
        );
        Some(())
    }

    fn next_entries(&mut self, after: StreamId, count: usize) -> Option<()> {
        let start = self.places(after.next()?, StreamId::MAX)?.start;
        (self.backlog).fetch_next(start..start.saturating_add(count), false, self.fetch);
        Some(())
    }

    fn pending(&mut self, group: u64, first: StreamId) -> Option<()> {
        let groups = self.stream.groups();
        let pending = groups.pending(groups.pending_places(group, first, StreamId::MAX));
        self.ids(pending.take(PENDING_MAX).map(|(_, id, _)| id))
    }

    fn places(&mut self, first: StreamId, last: StreamId) -> Option<std::ops::Range<usize>> {
        // A read of many streams searches all of them before its first loop.
        for bale in [first, last]
            .into_iter()
            .flat_map(|id| self.stream.bale_of(id))
        {
            self.fetch.add_always(bale);
        }
        (self.fetch.is_ready()).then(|| self.stream.for_reader().places(first, last))
    }

    fn ids(&mut self, ids: impl Iterator<Item = StreamId>) -> Option<()> {
        let mut bales = ids.filter_map(|id| self.stream.bale_of(id));
        bales.all(|bale| self.fetch.add(bale)).then_some(())
    }
}

fn option<'a>(args: &[&'a [u8]], name: &str) -> Option<&'a [u8]> {
    args.windows(2)
        .rfind(|pair| is(pair[0], name))
        .map(|pair| pair[1])
}

fn count_of(text: &[u8]) -> Option<usize> {
    parse_integer(text)?.try_into().ok()
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}
