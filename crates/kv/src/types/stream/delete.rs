//! Removals that respect consumer groups: XDELEX, XACKDEL.

use resp::Encoder;

use super::ahead::read_ids_ahead;
use super::references::{References, Removed};
use crate::data::values::stream::StreamId;
use crate::data::{KeyEvent, Stream};
use crate::runtime::WriteContext;
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::steps;

/// The replies for one id.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const AWAITED: i64 = 2;

/// The options of both commands.
pub(super) struct Request<'a> {
    references: References,
    pub(super) ids: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    pub(super) fn parse(mut options: &'a [&'a [u8]]) -> Result<Self, &'static str> {
        let (mut references, mut ids) = (None, None);
        while let [option, rest @ ..] = options {
            options = match (References::named(option), rest) {
                (Some(named), _) if references.is_none() => {
                    references = Some(named);
                    rest
                }
                (_, [count, rest @ ..]) if option.eq_ignore_ascii_case(b"ids") => {
                    let count = parse_integer(count).filter(|count| *count > 0);
                    let count = count.ok_or("ERR Number of IDs must be a positive integer")?;
                    let (named, rest) = rest
                        .split_at_checked(count as usize)
                        .ok_or("ERR The `numids` parameter must match the number of arguments")?;
                    ids = Some(named);
                    rest
                }
                _ => return Err(errors::SYNTAX),
            };
        }
        Ok(Request {
            references: references.unwrap_or_default(),
            ids: ids.ok_or("ERR IDS option is required")?,
        })
    }
}

/// Returns true if a request does not look at all groups.
pub(super) fn is_bounded(args: &[&[u8]]) -> bool {
    let mut named = args.iter().filter_map(|arg| References::named(arg));
    named.all(|references| references == References::Kept)
}

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]`
pub(super) fn xdelex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    delete(context, args[1], None, &args[2..], out);
}

/// `XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]`
pub(super) fn xackdel(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    delete(context, args[1], Some(args[2]), &args[3..], out);
}

/// Removes entries. With a group, it takes only those that are pending there, and acknowledges them.
fn delete(
    context: &mut WriteContext<'_>,
    key: &[u8],
    name: Option<&[u8]>,
    options: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let stream = or_return!(context.lookup::<Stream>(key, out));
    let request = or_reply!(out, Request::parse(options));
    let group = name.and_then(|name| Some(stream?.groups().get(name)?.number));
    let is_missing = stream.is_none() || group.is_some() != name.is_some();
    let steps_each = stream.map_or(0, |it| request.references.steps_each(it));
    let (mut task, (mut ids, mut has_deleted)) = context.task::<(Vec<StreamId>, bool)>();
    if !is_missing {
        let parse = |id: &&[u8]| StreamId::parse(id, 0).map(|id| ids.push(id));
        or_reply!(out, task.try_each(request.ids, steps::VISIT, parse));
    }
    task.once(|| out.array(request.ids.len()));
    read_ids_ahead(context, &mut task, (key, request.ids.len()), |_, at| {
        ids.get(at).copied()
    });
    task.repeat(0..request.ids.len(), 2 * steps::CHANGE, |part| {
        if is_missing {
            return part.for_each(|_| out.integer(NOT_FOUND));
        }
        context.expect_steps(key, request.ids.len() as u64 * steps_each);
        let (mut removed, mut acknowledged) = (Removed::default(), Vec::new());
        context.try_update(key, |stream: &mut Stream| {
            for &id in &ids[part] {
                if let Some(group) = group {
                    if !stream.groups_mut().acknowledge(group, id) {
                        out.integer(NOT_FOUND);
                        continue;
                    }
                    acknowledged.push(id);
                }
                out.integer(match remove(stream, id, request.references, &mut removed) {
                    NOT_FOUND if group.is_some() => DELETED,
                    result => result,
                });
            }
            let is_changed = !removed.is_empty() || !acknowledged.is_empty();
            ((), is_changed.then_some(KeyEvent::Hidden))
        });
        has_deleted |= !removed.entries.is_empty();
        context.propagate(|it| {
            let ids = acknowledged.iter().map(StreamId::to_string);
            it.command_with(&[b"XACK", key, name.unwrap_or_default()], ids);
            removed.propagate(it, key);
        });
    });
    if let Some((_, true)) = task.finish(context.work(), (ids, has_deleted)) {
        context.try_update(key, |_: &mut Stream| ((), Some(KeyEvent::Stream("xdel"))));
    }
}

/// Removes an entry, if its groups allow it. Returns the reply of XDELEX.
fn remove(stream: &mut Stream, id: StreamId, references: References, removed: &mut Removed) -> i64 {
    if !references.settle(stream, id, removed) {
        return AWAITED;
    }
    if !stream.remove(id) {
        return NOT_FOUND;
    }
    removed.entries.push(id);
    DELETED
}
