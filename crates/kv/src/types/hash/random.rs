//! HRANDFIELD.

use resp::{Encoder, Protocol};

use super::commands::look_up;
use crate::data::values::hash::LiveHash;
use crate::runtime::ReadContext;
use crate::syntax::{or_reply, or_return, parse_pick_count};
use crate::types::collection::{Pickable, Picker, Picks};
use crate::work::steps;

/// `HRANDFIELD key [count [WITHVALUES]]`
pub(crate) fn hrandfield(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let [count, options @ ..] = &args[2..] else {
        let hash = or_return!(look_up(context, args[1], out));
        let field = hash.and_then(|hash| {
            let picker = Picker::new(context.state(), context.seed(), args[1], &hash);
            let place = picker.pick_one(hash.len());
            hash.range(place..place + 1).next()
        });
        return out.bulk_or_null(field.map(|(field, _)| field));
    };
    let is_redis_8 = context.state().answers_as_redis_8();
    let parsed = parse_pick_count(count, options, b"withvalues", is_redis_8);
    let (count, with_values) = or_reply!(out, parsed);
    let hash = or_return!(look_up(context, args[1], out));
    let Some(hash) = hash.filter(|_| count != 0) else {
        return out.array(0);
    };
    or_reply!(out, Picks::check_count(count));
    let (mut task, mut picks) = context.task::<Picks>();
    let picker = Picker::new(context.state(), context.seed(), args[1], &hash);
    picks.pick(&mut task, picker, count, hash.len());
    let places = &picks.places;

    let has_pairs = with_values && out.protocol() == Protocol::Resp3;
    let per_field = if with_values && !has_pairs { 2 } else { 1 };
    task.once(|| out.array(per_field * places.len()));
    task.repeat(0..places.len(), steps::LOOKUP, |part| {
        for &place in &places[part] {
            let Some((field, value)) = hash.range(place..place + 1).next() else {
                continue;
            };
            if has_pairs {
                out.array(2);
            }
            out.bulk(field);
            if with_values {
                out.bulk(value);
            }
        }
    });
    task.finish(context.work(), picks);
}

impl Pickable for LiveHash<'_> {
    fn member_at(&self, place: usize) -> Option<Vec<u8>> {
        Some(self.range(place..place + 1).next()?.0.to_vec())
    }

    fn place_of(&self, member: &[u8]) -> Option<usize> {
        self.rank(member)
    }
}
