//! SPOP and SRANDMEMBER.

use std::ops::Range;

use resp::Encoder;

use crate::data::{KeyEvent, SetValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::types::collection::{Pickable, Picker, Picks};
use crate::work::{Task, mirror, steps};

const SPOP: KeyEvent = KeyEvent::Set("spop");

/// `SPOP key [count]`. Every replica takes the same members.
pub(crate) fn spop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let count = match args[2..] {
        [] => None,
        [count] => match parse_integer(count).filter(|count| *count >= 0) {
            Some(count) => Some(count),
            None => return out.error("ERR value is out of range, must be positive"),
        },
        _ => return out.error(errors::SYNTAX),
    };
    let set = match context.lookup::<SetValue>(args[1], out) {
        Ok(Some(set)) => set,
        Ok(None) if count.is_some() => return out.set(0),
        Ok(None) => return out.null(),
        Err(_) => return,
    };
    let (mut task, (mut picks, mut length, mut removed)) =
        context.task::<(Picks, usize, Vec<Vec<u8>>)>();
    let is_recording = context.is_recording();
    task.once(|| length = set.len());
    let picker = Picker::new(context.state(), context.seed(0), args[1], set);
    picks.pick(&mut task, picker, count.unwrap_or(1), length);
    if count.is_some() {
        task.once(|| out.set(picks.places.len()));
    }
    reply_members(&mut task, set, &picks.places, out);
    let all = 0..picks.places.len();
    // The last members go first, so the places of the others stay valid.
    let remove = |set: &mut SetValue, part: Range<usize>| {
        for place in picks.places[mirror(part, &all)].iter().rev() {
            let member = set.at(*place).unwrap_or_default().into_owned();
            set.remove(&member);
            removed.extend(is_recording.then_some(member));
        }
        true
    };
    let updated = context.update_in_parts(&mut task, args[1], all.clone(), SPOP, out, remove);
    updated.expect("the key holds a set");
    if let Some((_, _, removed)) = task.finish(context.work(), (picks, length, removed)) {
        context.propagate(|changes| changes.command_with(&[b"SREM", args[1]], removed));
    }
}

fn reply_members(task: &mut Task, set: &SetValue, places: &[usize], out: &mut Encoder<'_>) {
    task.repeat(0..places.len(), steps::LOOKUP, |part| {
        for place in &places[part] {
            out.bulk(&set.at(*place).unwrap_or_default());
        }
    });
}

/// `SRANDMEMBER key [count]`
pub(crate) fn srandmember(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let count = match args[2..] {
        [] => None,
        [count] => match parse_integer(count) {
            Some(i64::MIN) => return out.error(errors::NOT_A_COUNT),
            Some(count) => Some(count),
            None => return out.error(errors::NOT_AN_INTEGER),
        },
        _ => return out.error(errors::SYNTAX),
    };
    let set = or_return!(context.lookup::<SetValue>(args[1], out));
    let Some(count) = count else {
        let member = set.and_then(|set| {
            let picker = Picker::new(context.state(), context.seed(), args[1], set);
            set.at(picker.pick_one(set.len()))
        });
        return out.bulk_or_null(member.as_deref());
    };
    let Some(set) = set.filter(|_| count != 0) else {
        return out.array(0);
    };
    or_reply!(out, Picks::check_count(count));
    let (mut task, mut picks) = context.task::<Picks>();
    let picker = Picker::new(context.state(), context.seed(), args[1], set);
    picks.pick(&mut task, picker, count, set.len());
    let places = &picks.places;
    task.once(|| out.array(places.len()));
    reply_members(&mut task, set, places, out);
    task.finish(context.work(), picks);
}

impl Pickable for SetValue {
    fn member_at(&self, place: usize) -> Option<Vec<u8>> {
        Some(self.at(place)?.into_owned())
    }

    fn place_of(&self, member: &[u8]) -> Option<usize> {
        self.rank(member)
    }
}
