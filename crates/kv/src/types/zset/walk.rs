//! ZSCAN and ZRANDMEMBER.

use resp::Encoder;

use super::range::{begin_members, reply_member};
use crate::data::{Random, ZSetValue};
use crate::runtime::ReadContext;
use crate::syntax::{errors, or_reply, parse_cursor, parse_integer};
use crate::types::collection::{Picks, Scan, reply_page};

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`
pub(crate) fn zscan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let cursor = or_reply!(out, parse_cursor(args[2]).ok_or("ERR invalid cursor"));
    let zset = match context.lookup::<ZSetValue>(args[1], out) {
        Ok(Some(zset)) => zset,
        // Redis does not look at the options if there is no such key.
        Ok(None) => return reply_page(out, 0, 0),
        Err(_) => return,
    };
    let scan = or_reply!(out, Scan::parse(&args[3..], false));
    let reply = |member: &[u8], score: f64, out: &mut Encoder<'_>| {
        out.bulk(member);
        // ZSCAN replies with scores as text in both protocols.
        out.bulk(resp::format_double(score).as_bytes());
    };
    let Some(tree) = zset.by_member() else {
        // A small collection is one page.
        let page: Vec<_> = zset.iter().filter(|it| scan.matches(it.0)).collect();
        reply_page(out, 0, 2 * page.len());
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
    scan.reply_large(context, first..tree.len(), members, 2, reply, out);
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(crate) fn zrandmember(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let mut random = Random(context.seed());
    let [count, options @ ..] = &args[2..] else {
        let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) else {
            return;
        };
        let member = zset.and_then(|zset| zset.at(random.below(zset.len())));
        return match member {
            Some((member, _)) => out.bulk(member),
            None => out.null(),
        };
    };
    let count = or_reply!(out, parse_integer(count).ok_or(errors::NOT_AN_INTEGER));
    if count == i64::MIN {
        return out.error(errors::NOT_A_COUNT);
    }
    let with_scores = match options {
        [] => false,
        [option] if option.eq_ignore_ascii_case(b"withscores") => true,
        _ => return out.error(errors::SYNTAX),
    };
    // Redis reads the options first, and the reply has two elements for each member.
    if with_scores && count < -i64::MAX / 2 {
        return out.error("ERR value is out of range");
    }
    let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) else {
        return;
    };
    let Some(zset) = zset.filter(|_| count != 0) else {
        return out.array(0);
    };
    or_reply!(out, Picks::check_count(count));
    let (mut task, mut picks) = context.task::<Picks>();
    picks.draw(&mut task, context.seed(), count, zset.len());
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
