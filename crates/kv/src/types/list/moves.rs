//! Elements from one of several lists: LMOVE, RPOPLPUSH, LMPOP.

use resp::Encoder;

use super::commands::{at_end, remove, reply_popped};
use crate::data::List;
use crate::data::values::list::End;
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_mpop};

/// `LMOVE source destination LEFT | RIGHT LEFT | RIGHT`
pub(super) fn lmove(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    match End::parse(args[3]).zip(End::parse(args[4])) {
        Some((from, to)) => move_element(context, (args[1], from), (args[2], to), out),
        None => out.error(errors::SYNTAX),
    }
}

/// `RPOPLPUSH source destination`
pub(super) fn rpoplpush(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    move_element(context, (args[1], End::Right), (args[2], End::Left), out);
}

/// Moves the element at an end of a list to an end of another, and replies it.
pub(super) fn move_element(
    context: &mut WriteContext<'_>,
    (source, from): (&[u8], End),
    (destination, to): (&[u8], End),
    out: &mut Encoder<'_>,
) {
    let element = match context.lookup::<List>(source, out) {
        Ok(Some(list)) => list.moved_at(at_end(list, from, 1).start),
        Ok(None) => return out.null(),
        Err(Replied) => return,
    };
    let pays_bytes = context.feature_level() < levels::LONG_ELEMENTS;
    if source == destination {
        // The key must not vanish in between, with its expiry.
        let moved = context.update(source, out, |list: &mut List| {
            let range = at_end(list, from, 1);
            let garbage = list.remove(range);
            list.push_moved(to, &element, pays_bytes);
            (garbage, Some(to.pushed()))
        });
        let garbage = or_return!(moved);
        context.discard(garbage);
        context.notify(from.popped(), source);
    } else {
        let pushed = context.update(destination, out, |list: &mut List| {
            list.push_moved(to, &element, pays_bytes);
            ((), Some(to.pushed()))
        });
        if pushed.is_err() {
            return;
        }
        let range = match context.lookup::<List>(source, out) {
            Ok(Some(list)) => at_end(list, from, 1),
            _ => unreachable!("the source was there, and is another key"),
        };
        remove(context, source, range, from.popped(), out);
    }
    context.propagate(|changes| {
        changes.command(&[b"LMOVE", source, destination, from.name(), to.name()]);
    });
    out.bulk(element.bytes());
}

/// `LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]`: from the first list that is there.
pub(super) fn lmpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (keys, end, count) = or_reply!(out, parse_mpop(&args[1..], End::parse));
    for key in keys {
        match context.lookup::<List>(key, out) {
            Ok(Some(list)) => {
                let range = at_end(list, end, count);
                let (mut task, ()) = context.task();
                task.once(|| {
                    out.array(2);
                    out.bulk(key);
                });
                reply_popped(&mut task, list, end, range.clone(), out);
                if task.finish(context.work(), ()).is_some() {
                    remove(context, key, range, end.popped(), out);
                }
                return;
            }
            Ok(None) => {}
            Err(Replied) => return,
        }
    }
    out.null_array();
}
