//! ZSCAN and ZRANDMEMBER.

use resp::Encoder;

use super::range::{begin_members, reply_member};
use crate::data::ZSetValue;
use crate::runtime::ReadContext;
use crate::syntax::{existing, or_reply, or_return, parse_pick_count};
use crate::types::collection::{Pickable, Picker, Picks, Scan, reply_page};

/// `ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]`
pub(crate) fn zscan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let cursor = or_reply!(out, context.parse_cursor(args[2]));
    // Redis does not look at the options if there is no such key.
    let zset = existing!(
        context.lookup::<ZSetValue>(args[1], out),
        reply_page(out, 0, 0)
    );
    let no_scores =
        (context.state().feature_level() >= levels::NEWER_OPTIONS).then_some("noscores");
    let is_redis_8 = context.state().answers_as_redis_8();
    let scan = or_reply!(out, Scan::parse(&args[3..], no_scores, is_redis_8));
    let width = if scan.no_values { 1 } else { 2 };
    let reply = |member: &[u8], score: f64, out: &mut Encoder<'_>| {
        out.bulk(member);
        if !scan.no_values {
            // ZSCAN replies with scores as text in both protocols.
            out.bulk_double(score);
        }
    };
    let Some(tree) = zset.by_member() else {
        // A small collection is one page.
        let page: Vec<_> = zset.iter().filter(|it| scan.matches(it.0)).collect();
        reply_page(out, 0, width * page.len());
        return page.into_iter().for_each(|it| reply(it.0, it.1, out));
    };
    let Ok(cursor) = u32::try_from(cursor) else {
        return reply_page(out, 0, 0);
    };
    let first = tree.rank((cursor, b"")).unwrap_or_else(|rank| rank);
    let members = |part| {
        tree.range(part)
            .map(|((hash, member), score)| (hash, member, score))
    };
    scan.reply_large(context, first..tree.len(), members, width, reply, out);
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(crate) fn zrandmember(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let [count, options @ ..] = &args[2..] else {
        let zset = or_return!(context.lookup::<ZSetValue>(args[1], out));
        let member = zset.and_then(|zset| {
            let picker = Picker::new(context.state(), context.seed(), args[1], zset);
            zset.at(picker.pick_one(zset.len()))
        });
        return out.bulk_or_null(member.map(|(member, _)| member));
    };
    let is_redis_8 = context.state().answers_as_redis_8();
    let parsed = parse_pick_count(count, options, b"withscores", is_redis_8);
    let (count, with_scores) = or_reply!(out, parsed);
    let zset = or_return!(context.lookup::<ZSetValue>(args[1], out));
    let Some(zset) = zset.filter(|_| count != 0) else {
        return out.array(0);
    };
    or_reply!(out, Picks::check_count(count));
    let (mut task, mut picks) = context.task::<Picks>();
    let picker = Picker::new(context.state(), context.seed(), args[1], zset);
    picks.pick(&mut task, picker, count, zset.len());
    let places = &picks.places;
    task.once(|| begin_members(places.len(), with_scores, out));
    // Redis begins at the end if it replies all.
    task.walk(
        0..places.len(),
        true,
        |part| places[part].iter().filter_map(|place| zset.at(*place)),
        |member| reply_member(member, with_scores, out),
    );
    task.finish(context.work(), picks);
}

impl Pickable for ZSetValue {
    fn member_at(&self, place: usize) -> Option<Vec<u8>> {
        Some(self.at(place)?.0.to_vec())
    }

    fn place_of(&self, member: &[u8]) -> Option<usize> {
        Some(self.rank(member)?.0)
    }
}
