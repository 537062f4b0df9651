//! Members taken from an end: ZPOPMIN, ZPOPMAX, ZMPOP.

use std::ops::Range;

use resp::{Encoder, Protocol};

use super::range::Removal;
use crate::data::values::zset::End;
use crate::data::{KeyEvent, ZSetValue};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, existing, or_reply, parse_integer, parse_mpop};
use crate::work::Task;

impl End {
    /// The end that a client names.
    pub(crate) fn parse(text: &[u8]) -> Option<End> {
        match () {
            () if text.eq_ignore_ascii_case(b"min") => Some(End::Min),
            () if text.eq_ignore_ascii_case(b"max") => Some(End::Max),
            () => None,
        }
    }

    /// The event of members that were removed here.
    pub(crate) fn popped(self) -> KeyEvent {
        KeyEvent::SortedSet(match self {
            End::Min => "zpopmin",
            End::Max => "zpopmax",
        })
    }

    /// The places of the `count` members at this end, or of all.
    pub(super) fn places(self, zset: &ZSetValue, count: usize) -> Range<usize> {
        let count = count.min(zset.len());
        match self {
            End::Min => 0..count,
            End::Max => zset.len() - count..zset.len(),
        }
    }
}

/// `ZPOPMIN key [count]`
pub(crate) fn zpopmin(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Min, out);
}

/// `ZPOPMAX key [count]`
pub(crate) fn zpopmax(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    pop(context, args, End::Max, out);
}

fn pop(context: &mut WriteContext<'_>, args: &[&[u8]], end: End, out: &mut Encoder<'_>) {
    let count = match args[2..] {
        [] => return pop_one(context, args[1], end, out),
        [count] => parse_integer(count).and_then(|count| usize::try_from(count).ok()),
        _ => return out.error(errors::SYNTAX),
    };
    let Some(count) = count else {
        return out.error("ERR value is out of range, must be positive");
    };
    let zset = existing!(context.lookup::<ZSetValue>(args[1], out), out.array(0));
    let (mut task, mut removal) = context.task::<Removal>();
    task.once(|| removal = Removal::new(zset, end.places(zset, count)));
    let has_pairs = out.protocol() == Protocol::Resp3;
    reply_members(&mut task, zset, &removal, end, has_pairs, out);
    removal.run(context, &mut task, args[1], end.popped());
    task.finish(context.work(), removal);
}

/// Takes out one member. It is no array of pairs in any protocol.
fn pop_one(context: &mut WriteContext<'_>, key: &[u8], end: End, out: &mut Encoder<'_>) {
    let updated = context.update(key, out, |zset: &mut ZSetValue| {
        let popped = zset.pop(end);
        let event = popped.is_some().then_some(end.popped());
        (popped, event)
    });
    match updated {
        Ok(Some((member, score))) => {
            out.array(2);
            out.bulk(&member);
            out.double(score);
        }
        Ok(None) => out.array(0),
        Err(Replied) => {}
    }
}

/// `ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]`
pub(crate) fn zmpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (keys, end, count) = or_reply!(out, parse_mpop(&args[1..], End::parse));
    for key in keys {
        let zset = match context.lookup::<ZSetValue>(key, out) {
            Ok(Some(zset)) => zset,
            Ok(None) => continue,
            Err(Replied) => return,
        };
        let (mut task, mut removal) = context.task::<Removal>();
        task.once(|| removal = Removal::new(zset, end.places(zset, count)));
        task.once(|| {
            out.array(2);
            out.bulk(key);
        });
        reply_members(&mut task, zset, &removal, end, true, out);
        removal.run(context, &mut task, key, end.popped());
        task.finish(context.work(), removal);
        return;
    }
    out.null_array();
}

fn reply_members(
    task: &mut Task,
    zset: &ZSetValue,
    removal: &Removal,
    end: End,
    has_pairs: bool,
    out: &mut Encoder<'_>,
) {
    task.once(|| out.array(if has_pairs { 1 } else { 2 } * removal.places.len()));
    task.walk(
        removal.places.clone(),
        end == End::Max,
        |part| zset.range(part),
        |(member, score)| {
            if has_pairs {
                out.array(2);
            }
            out.bulk(member);
            out.double(score);
        },
    );
}
