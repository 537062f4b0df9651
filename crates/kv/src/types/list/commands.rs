//! List commands by position, such as LPUSH, LPOP, LINDEX and LRANGE.

use std::ops::Range;

use resp::Encoder;

use crate::data::values::list::End;
use crate::data::{KeyEvent, List};
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{errors, existing, index_range, or_reply, or_return, parse_integer};
use crate::work::Task;

const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
const INDEX_OUT_OF_RANGE: &str = "ERR index out of range";

/// `LPUSH key element [element ...]`
pub(super) fn lpush(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    push(context, args, End::Left, out);
}

/// `RPUSH key element [element ...]`
pub(super) fn rpush(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    push(context, args, End::Right, out);
}

/// `LPUSHX key element [element ...]`
pub(super) fn lpushx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    push_if_there(context, args, End::Left, out);
}

/// `RPUSHX key element [element ...]`
pub(super) fn rpushx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    push_if_there(context, args, End::Right, out);
}

fn push_if_there(context: &mut WriteContext<'_>, args: &[&[u8]], end: End, out: &mut Encoder<'_>) {
    match context.lookup::<List>(args[1], out) {
        Ok(Some(_)) => push(context, args, end, out),
        Ok(None) => out.integer(0),
        Err(Replied) => {}
    }
}

fn push(context: &mut WriteContext<'_>, args: &[&[u8]], end: End, out: &mut Encoder<'_>) {
    let (mut task, ()) = context.task();
    let mut length = 0;
    let push = |list: &mut List, part: Range<usize>| {
        args[part]
            .iter()
            .for_each(|element| list.push(end, element));
        length = list.len();
        true
    };
    let updated =
        context.update_in_parts(&mut task, args[1], 2..args.len(), end.pushed(), out, push);
    if updated.is_ok() && task.finish(context.work(), ()).is_some() {
        out.integer(length as i64);
    }
}

/// `LPOP key [count]`
pub(super) fn lpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Left, "lpop", out);
}

/// `RPOP key [count]`
pub(super) fn rpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Right, "rpop", out);
}

fn pop(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    end: End,
    command: &str,
    out: &mut Encoder<'_>,
) {
    let count = match args.get(2).map(|count| parse_pop_count(count)) {
        _ if args.len() > 3 => return out.error(errors::wrong_number_of_arguments(command)),
        None => None,
        Some(Some(count)) => Some(count),
        Some(None) => return out.error(NOT_POSITIVE),
    };
    match (context.lookup::<List>(args[1], out), count) {
        (Err(Replied), _) => {}
        (Ok(None), None) => out.null(),
        (Ok(None), Some(_)) => out.null_array(),
        (Ok(Some(_)), None) => {
            let popped = context.try_update(args[1], |list: &mut List| {
                list.pop(end, |element| out.bulk(element));
                ((), Some(end.popped()))
            });
            debug_assert!(popped.is_some(), "the key holds a list");
        }
        (Ok(Some(list)), Some(count)) => {
            let range = at_end(list, end, count);
            let (mut task, ()) = context.task();
            reply_popped(&mut task, list, end, range.clone(), out);
            if task.finish(context.work(), ()).is_some() {
                remove(context, args[1], range, end.popped(), out);
            }
        }
    }
}

pub(super) fn parse_pop_count(text: &[u8]) -> Option<usize> {
    parse_integer(text)?.try_into().ok()
}

/// The indexes of at most `count` elements at an end.
pub(super) fn at_end(list: &List, end: End, count: usize) -> Range<usize> {
    let length = list.len();
    match end {
        End::Left => 0..count.min(length),
        End::Right => length.saturating_sub(count)..length,
    }
}

/// Replies elements in the order in which they are taken from an end.
pub(super) fn reply_popped(
    task: &mut Task,
    list: &List,
    end: End,
    range: Range<usize>,
    out: &mut Encoder<'_>,
) {
    task.once(|| out.array(range.len()));
    list.walk(task, range, end == End::Right, |element| out.bulk(element));
}

/// Removes elements from an existing list. An empty range changes nothing.
pub(super) fn remove(
    context: &mut WriteContext<'_>,
    key: &[u8],
    range: Range<usize>,
    event: KeyEvent,
    out: &mut Encoder<'_>,
) {
    if range.is_empty() {
        return;
    }
    let garbage = context.update(key, out, |list: &mut List| {
        (list.remove(range), Some(event))
    });
    if let Ok(garbage) = garbage {
        context.discard(garbage);
    }
}

/// `LLEN key`
pub(super) fn llen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(list) = context.lookup::<List>(args[1], out) {
        out.integer(list.map_or(0, List::len) as i64);
    }
}

/// `LINDEX key index`: a negative index counts from the right.
pub(super) fn lindex(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let list = existing!(context.lookup::<List>(args[1], out), out.null());
    let index = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    out.bulk_or_null(index_of(index, list).and_then(|index| list.at(index)));
}

/// `LSET key index element`
pub(super) fn lset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let list = existing!(
        context.lookup::<List>(args[1], out),
        out.error(errors::NO_SUCH_KEY)
    );
    let index = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    let index = or_reply!(out, index_of(index, list).ok_or(INDEX_OUT_OF_RANGE));
    let replaced = context.update(args[1], out, |list: &mut List| {
        list.replace(index, args[3]);
        ((), Some(KeyEvent::List("lset")))
    });
    if replaced.is_ok() {
        out.ok();
    }
}

/// The place that a client means by an index, if it is in the list.
fn index_of(index: i64, list: &List) -> Option<usize> {
    let length = list.len() as i64;
    let index = if index < 0 { length + index } else { index };
    (0..length).contains(&index).then_some(index as usize)
}

/// `LRANGE key start stop`
pub(super) fn lrange(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some((start, stop)) = parse_integer(args[2]).zip(parse_integer(args[3])) else {
        return out.error(errors::NOT_AN_INTEGER);
    };
    match context.lookup::<List>(args[1], out) {
        Ok(Some(list)) => {
            let range = index_range(start, stop, list.len());
            let (mut task, ()) = context.task();
            reply_popped(&mut task, list, End::Left, range, out);
            task.finish(context.work(), ());
        }
        Ok(None) => out.array(0),
        Err(Replied) => {}
    }
}

/// `LTRIM key start stop`
pub(super) fn ltrim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some((start, stop)) = parse_integer(args[2]).zip(parse_integer(args[3])) else {
        return out.error(errors::NOT_AN_INTEGER);
    };
    let list = or_return!(context.lookup::<List>(args[1], out));
    let length = list.map_or(0, List::len);
    let kept = index_range(start, stop, length);
    if kept.len() < length {
        let garbage = context.update(args[1], out, |list: &mut List| {
            let garbage = [list.remove(kept.end..length), list.remove(0..kept.start)];
            (garbage, Some(KeyEvent::List("ltrim")))
        });
        for garbage in garbage.into_iter().flatten() {
            context.discard(garbage);
        }
    }
    out.ok();
}
