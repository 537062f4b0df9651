//! Commands that wait for a sorted set: BZPOPMIN, BZPOPMAX, BZMPOP.

use std::ops::Range;

use resp::Encoder;

use super::range::Removal;
use crate::data::values::zset::End;
use crate::data::{KeyEvent, Variant as _, ZSetValue};
use crate::runtime::WriteContext;
use crate::syntax::{or_reply, or_return, parse_mpop, parse_timeout};
use crate::system::{Parcel, PoppedMembers};

/// `BZPOPMIN key [key ...] timeout`
pub(super) fn bzpopmin(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Min, out);
}

/// `BZPOPMAX key [key ...] timeout`
pub(super) fn bzpopmax(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Max, out);
}

fn pop(context: &mut WriteContext<'_>, args: &[&[u8]], end: End, out: &mut Encoder<'_>) {
    let last = args.len() - 1;
    let until_ms = or_reply!(out, parse_timeout(args[last], context.now_ms()));
    take(context, args, 1..last, (end, None), until_ms, out);
}

/// `BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count]`
pub(super) fn bzmpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (keys, end, count) = or_reply!(out, parse_mpop(&args[2..], End::parse));
    let keys = 3..3 + keys.len();
    let until_ms = or_reply!(out, parse_timeout(args[1], context.now_ms()));
    take(context, args, keys, (end, Some(count)), until_ms, out);
}

/// Takes members from the first of some keys that is a sorted set, or waits. One is taken if there is no count.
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
        // Another type is an error for a new request, but a waiting client ignores it.
        let zset = match context.is_serving() {
            true => context.get(key).and_then(ZSetValue::of),
            false => or_return!(context.lookup::<ZSetValue>(key, out)),
        };
        let Some(zset) = zset else { continue };
        let (mut task, (mut removal, mut members)) =
            context.task::<(Removal, Vec<(Vec<u8>, f64)>)>();
        task.once(|| removal = Removal::new(zset, end.places(zset, count.unwrap_or(1))));
        let take = |(member, score): (&[u8], f64)| {
            Parcel::charge_element(level, member.len(), members.iter().map(|it| it.0.len()));
            members.push((member.to_vec(), score));
        };
        task.walk(
            removal.places.clone(),
            end == End::Max,
            |part| zset.range(part),
            take,
        );
        removal.run(context, &mut task, key, end.popped());
        let Some((_, members)) = task.finish(context.work(), (removal, members)) else {
            return;
        };
        context.propagate(|changes| {
            let name = match end {
                End::Min => b"ZPOPMIN",
                End::Max => b"ZPOPMAX",
            };
            changes.command(&[name, key, members.len().to_string().as_bytes()]);
        });
        let popped = PoppedMembers {
            key: key.to_vec(),
            end,
            has_pairs: count.is_some(),
            members,
        };
        return context.hand_out(Parcel::SortedSet(popped), out);
    }
    if !context.wait(keys, until_ms) {
        out.null_array();
    }
}

/// Puts the members back, except those that were added again meanwhile: their newer score stays.
pub(crate) fn return_members(popped: &PoppedMembers, context: &mut WriteContext<'_>) {
    // The key may have another type by now. No client receives that error.
    let mut out = Encoder::discard(resp::Protocol::Resp2);
    let _ = context.update(&popped.key, &mut out, |zset: &mut ZSetValue| {
        let mut is_changed = false;
        for (member, score) in &popped.members {
            if zset.score(member).is_none() {
                zset.insert(member, *score);
                is_changed = true;
            }
        }
        ((), is_changed.then_some(KeyEvent::SortedSet("zadd")))
    });
    context.propagate(|changes| {
        let members = popped.members.iter().map(|(member, _)| &member[..]);
        changes.scores(&popped.key, members);
    });
}
