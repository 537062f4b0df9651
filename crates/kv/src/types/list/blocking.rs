//! Commands that wait for a list: BLPOP, BRPOP, BLMPOP, BLMOVE, BRPOPLPUSH.

use std::ops::Range;

use resp::Encoder;

use super::commands::{at_end, remove};
use super::moved::move_and_hand_out;
use super::moves::move_element;
use crate::data::values::list::End;
use crate::data::{List, Variant as _};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_mpop, parse_timeout};
use crate::system::{Parcel, Popped};

/// `BLPOP key [key ...] timeout`
pub(super) fn blpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Left, out);
}

/// `BRPOP key [key ...] timeout`
pub(super) fn brpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Right, out);
}

fn pop(context: &mut WriteContext<'_>, args: &[&[u8]], end: End, out: &mut Encoder<'_>) {
    let last = args.len() - 1;
    let until_ms = or_reply!(out, parse_timeout(args[last], context.now_ms()));
    take(context, args, 1..last, (end, None), until_ms, out);
}

/// `BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]`
pub(super) fn blmpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (keys, end, count) = or_reply!(out, parse_mpop(&args[2..], End::parse));
    let keys = 3..3 + keys.len();
    let until_ms = or_reply!(out, parse_timeout(args[1], context.now_ms()));
    take(context, args, keys, (end, Some(count)), until_ms, out);
}

/// Takes elements from the first of some keys that is a list, or waits. One element is taken if there is no count.
fn take(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    keys: Range<usize>,
    (end, count): (End, Option<usize>),
    until_ms: u64,
    out: &mut Encoder<'_>,
) {
    let level = context.feature_level();
    for &key in &args[keys.clone()] {
        let list = or_return!(lookup(context, key, out));
        let Some(list) = list else { continue };
        let range = at_end(list, end, count.unwrap_or(1));
        let (mut task, mut elements) = context.task::<Vec<Vec<u8>>>();
        let take = |element: &[u8]| {
            Parcel::charge_element(level, element.len(), elements.iter().map(Vec::len));
            elements.push(element.to_vec());
        };
        list.walk(&mut task, range.clone(), end == End::Right, take);
        let Some(elements) = task.finish(context.work(), elements) else {
            return;
        };
        let popped = Popped {
            key: key.to_vec(),
            end,
            is_array: count.is_some(),
            elements,
        };
        remove(context, key, range, end.popped(), out);
        context.propagate(|changes| {
            let count = popped.elements.len().to_string();
            changes.command(&[end.pop_command(), key, count.as_bytes()]);
        });
        return context.hand_out(Parcel::List(popped), out);
    }
    if !context.wait(keys, until_ms) {
        out.null_array();
    }
}

/// Looks up a list. Another type is an error for a new request, but a waiting client ignores it.
fn lookup<'a>(
    context: &'a WriteContext<'_>,
    key: &[u8],
    out: &mut Encoder<'_>,
) -> Result<Option<&'a List>, Replied> {
    match context.is_serving() {
        true => Ok(context.get(key).and_then(List::of)),
        false => context.lookup::<List>(key, out),
    }
}

/// `BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout`
pub(super) fn blmove(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    match End::parse(args[3]).zip(End::parse(args[4])) {
        Some(ends) => move_or_wait(context, args, ends, args[5], out),
        None => out.error(errors::SYNTAX),
    }
}

/// `BRPOPLPUSH source destination timeout`
pub(super) fn brpoplpush(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    move_or_wait(context, args, (End::Right, End::Left), args[3], out);
}

fn move_or_wait(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    (from, to): (End, End),
    timeout: &[u8],
    out: &mut Encoder<'_>,
) {
    let until_ms = or_reply!(out, parse_timeout(timeout, context.now_ms()));
    match lookup(context, args[1], out).map(|list| list.is_some()) {
        Ok(true) if context.is_serving() => {
            move_and_hand_out(context, (args[1], from), (args[2], to), out)
        }
        Ok(true) => move_element(context, (args[1], from), (args[2], to), out),
        Ok(false) => {
            if !context.wait(1..2, until_ms) {
                out.null();
            }
        }
        Err(Replied) => {}
    }
}

/// Puts the elements back at their end.
pub(crate) fn return_elements(popped: &Popped, context: &mut WriteContext<'_>) {
    // The key may have another type by now. No client receives that error.
    let mut out = Encoder::discard(resp::Protocol::Resp2);
    let _ = context.update(&popped.key, &mut out, |list: &mut List| {
        let elements = popped.elements.iter().rev();
        elements.for_each(|element| list.push(popped.end, element));
        ((), Some(popped.end.pushed()))
    });
    context.propagate(|changes| {
        let head = [popped.end.push_command(), &popped.key];
        changes.command_with(&head, popped.elements.iter().rev());
    });
}
