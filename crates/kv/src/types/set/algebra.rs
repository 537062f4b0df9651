//! Commands on several sets.
//!
//! All large sets have their members in one order. So these commands walk through them side by
//! side, and write the result from its start to its end.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use resp::Encoder;

use crate::data::{DataType, Expiry, KeyEvent, SetValue};
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{errors, or_return, parse_integer};
use crate::work::{Task, steps};

/// The sets at some keys, absent ones as `None`.
type Sets<'a> = Vec<Option<&'a SetValue>>;

/// Adds the result of an operation to an empty set.
type Combine = fn(&mut Task, &Sets<'_>, &mut Combined);

/// The variables of an operation.
#[derive(Default)]
struct Combined {
    result: SetValue,
    /// The union of the sets that a difference subtracts, if they are many.
    subtracted: SetValue,
}

/// Looks up the sets at `keys`. A key counts once, except that the first may occur once more: a
/// difference must see that.
fn find_sets<'a>(
    keys: &[&[u8]],
    mut lookup: impl FnMut(&[u8]) -> Result<Option<&'a SetValue>, Replied>,
) -> Result<Sets<'a>, Replied> {
    let (mut sets, mut named) = (Vec::new(), BTreeSet::new());
    for (place, key) in keys.iter().enumerate() {
        let set = lookup(key)?;
        if place == 0 || keys.len() == 2 || named.insert(key) {
            sets.push(set);
        }
    }
    Ok(sets)
}

/// Calls `visit` with parts of the members that all sets have, until it returns true. They come in
/// the order of the smallest set.
fn visit_common(
    task: &mut Task,
    sets: &Sets<'_>,
    mut visit: impl FnMut(&mut dyn Iterator<Item = Cow<'_, [u8]>>) -> bool,
) {
    let smallest = sets.iter().min_by_key(|set| set.map_or(0, SetValue::len));
    let Some(Some(smallest)) = smallest else {
        return;
    };
    let mut testers: Vec<_> = sets.iter().flatten().map(|set| set.tester()).collect();
    task.repeat_until(0..smallest.len(), member_steps(sets), |part| {
        visit(&mut members(smallest, part).filter(|it| testers.iter_mut().all(|has| has(it))))
    });
}

fn members(set: &SetValue, part: Range<usize>) -> impl Iterator<Item = Cow<'_, [u8]>> {
    set.iter_from(part.start).take(part.len())
}

/// The cost of looking a member up in all sets and adding it to the result.
fn member_steps(sets: &Sets<'_>) -> u64 {
    steps::LOOKUP * sets.len() as u64 + steps::CHANGE
}

fn intersection(task: &mut Task, sets: &Sets<'_>, combined: &mut Combined) {
    visit_common(task, sets, |common| {
        combined.result.extend(common);
        false
    });
}

fn union(task: &mut Task, sets: &Sets<'_>, combined: &mut Combined) {
    insert_all(task, sets, &mut combined.result);
}

fn insert_all(task: &mut Task, sets: &[Option<&SetValue>], result: &mut SetValue) {
    for set in sets.iter().flatten() {
        task.repeat(0..set.len(), steps::CHANGE, |part| {
            result.extend(members(set, part));
        });
    }
}

/// The members of the first set that no other has.
fn difference(task: &mut Task, sets: &Sets<'_>, combined: &mut Combined) {
    let Some((Some(first), others)) = sets.split_first() else {
        return;
    };
    let mut others: Sets<'_> = others.iter().copied().filter(Option::is_some).collect();
    if is_union_cheaper(first.len(), others.iter().flatten().map(|set| set.len())) {
        insert_all(task, &others, &mut combined.subtracted);
        others = vec![Some(&combined.subtracted)];
    }
    let mut testers: Vec<_> = others.iter().flatten().map(|set| set.tester()).collect();
    task.repeat(0..first.len(), member_steps(&others), |part| {
        let kept = members(first, part).filter(|it| !testers.iter_mut().any(|has| has(it)));
        combined.result.extend(kept);
    });
}

/// Returns true if a difference should join the sets of these lengths, instead of looking each of
/// `first_length` members up in all of them.
pub(crate) fn is_union_cheaper(first_length: usize, lengths: impl Iterator<Item = usize>) -> bool {
    let (count, total) = lengths.fold((0_usize, 0), |(count, total), length| {
        (count + 1, total + length)
    });
    4 * total < first_length.saturating_mul(count.saturating_sub(1))
}

fn reply(task: &mut Task, set: &SetValue, out: &mut Encoder<'_>) {
    task.once(|| out.set(set.len()));
    task.repeat(0..set.len(), steps::REPLY, |part| {
        for member in members(set, part) {
            out.bulk(&member);
        }
    });
}

fn read(context: &ReadContext<'_>, keys: &[&[u8]], out: &mut Encoder<'_>, combine: Combine) {
    let sets = or_return!(find_sets(keys, |key| context.lookup(key, out)));
    let (mut task, mut combined) = context.task::<Combined>();
    combine(&mut task, &sets, &mut combined);
    reply(&mut task, &combined.result, out);
    if let Some(combined) = task.finish(context.work(), combined) {
        context.state().discard(combined.result.into_garbage());
        context.state().discard(combined.subtracted.into_garbage());
    }
}

fn store(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    event: &'static str,
    out: &mut Encoder<'_>,
    combine: Combine,
) {
    let sets = or_return!(find_sets(&args[2..], |key| context.lookup(key, out)));
    let (mut task, mut combined) = context.task::<Combined>();
    combine(&mut task, &sets, &mut combined);
    let Some(Combined { result, subtracted }) = task.finish(context.work(), combined) else {
        return;
    };
    context.discard(subtracted.into_garbage());
    let length = result.len();
    if length == 0 {
        context.remove(KeyEvent::DEL, args[1]);
    } else {
        context.set(KeyEvent::Set(event), args[1], result, Expiry::Clear);
    }
    out.integer(length as i64);
}

/// `SMEMBERS key`
pub(crate) fn smembers(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    match context.lookup::<SetValue>(args[1], out) {
        Ok(Some(set)) => {
            let (mut task, ()) = context.task();
            reply(&mut task, set, out);
            task.finish(context.work(), ());
        }
        Ok(None) => out.set(0),
        Err(_) => {}
    }
}

/// `SINTER key [key ...]`
pub(crate) fn sinter(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, &args[1..], out, intersection);
}

/// `SUNION key [key ...]`
pub(crate) fn sunion(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, &args[1..], out, union);
}

/// `SDIFF key [key ...]`
pub(crate) fn sdiff(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, &args[1..], out, difference);
}

/// `SINTERSTORE destination key [key ...]`
pub(crate) fn sinterstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    store(context, args, "sinterstore", out, intersection);
}

/// `SUNIONSTORE destination key [key ...]`
pub(crate) fn sunionstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    store(context, args, "sunionstore", out, union);
}

/// `SDIFFSTORE destination key [key ...]`
pub(crate) fn sdiffstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    store(context, args, "sdiffstore", out, difference);
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(crate) fn sintercard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let count = parse_integer(args[1]).and_then(|count| usize::try_from(count).ok());
    let Some(count) = count.filter(|count| *count > 0) else {
        return out.error("ERR numkeys should be greater than 0");
    };
    if count > args.len() - 2 {
        return out.error("ERR Number of keys can't be greater than number of args");
    }
    let (keys, mut options) = args[2..].split_at(count);
    let mut limit = usize::MAX;
    while let [option, rest @ ..] = options {
        let [value, rest @ ..] = rest else {
            return out.error(errors::SYNTAX);
        };
        if !option.eq_ignore_ascii_case(b"limit") {
            return out.error(errors::SYNTAX);
        }
        limit = match parse_integer(value).map(usize::try_from) {
            Some(Ok(0)) => usize::MAX,
            Some(Ok(limit)) => limit,
            _ => return out.error("ERR LIMIT can't be negative"),
        };
        options = rest;
    }
    let sets = or_return!(find_sets(keys, |key| context.lookup(key, out)));
    let (mut task, mut found) = context.task::<usize>();
    visit_common(&mut task, &sets, |common| {
        found += common.take(limit - found).count();
        found == limit
    });
    if let Some(found) = task.finish(context.work(), found) {
        out.integer(found as i64);
    }
}
