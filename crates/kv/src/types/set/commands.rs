//! Commands on one set.

use resp::Encoder;

use crate::data::{KeyEvent, SetValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{existing, or_reply};
use crate::types::collection::{Scan, reply_page};

/// `SADD key member [member ...]`
pub(crate) fn sadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    context.update_each(args, KeyEvent::Set("sadd"), out, SetValue::insert);
}

/// `SREM key member [member ...]`
pub(crate) fn srem(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    context.update_each(args, KeyEvent::Set("srem"), out, SetValue::remove);
}

/// `SMOVE source destination member`
pub(crate) fn smove(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (source, destination, member) = (args[1], args[2], args[3]);
    let is_there = match context.lookup::<SetValue>(source, out) {
        Ok(Some(set)) => set.contains(member),
        Ok(None) => return out.integer(0),
        Err(_) => return,
    };
    if context.lookup::<SetValue>(destination, out).is_err() {
        return;
    }
    if is_there && source != destination {
        let removed = context.update(source, out, |set: &mut SetValue| {
            set.remove(member);
            ((), Some(KeyEvent::Set("srem")))
        });
        let added = context.update(destination, out, |set: &mut SetValue| {
            let is_new = set.insert(member);
            ((), is_new.then_some(KeyEvent::Set("sadd")))
        });
        if removed.is_err() || added.is_err() {
            return;
        }
    }
    out.integer(i64::from(is_there));
}

/// `SCARD key`
pub(crate) fn scard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(set) = context.lookup::<SetValue>(args[1], out) {
        out.integer(set.map_or(0, SetValue::len) as i64);
    }
}

/// `SISMEMBER key member`
pub(crate) fn sismember(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(set) = context.lookup::<SetValue>(args[1], out) {
        out.integer(i64::from(set.is_some_and(|set| set.contains(args[2]))));
    }
}

/// `SMISMEMBER key member [member ...]`
pub(crate) fn smismember(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(set) = context.lookup::<SetValue>(args[1], out) {
        context.reply_each(&args[2..], out, |member, out| {
            out.integer(i64::from(set.is_some_and(|set| set.contains(member))));
        });
    }
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
pub(crate) fn sscan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let cursor = or_reply!(out, context.parse_cursor(args[2]));
    // Redis does not look at the options if there is no such key.
    let set = existing!(
        context.lookup::<SetValue>(args[1], out),
        reply_page(out, 0, 0)
    );
    let is_redis_8 = context.state().answers_as_redis_8();
    let scan = or_reply!(out, Scan::parse(&args[3..], None, is_redis_8));
    let Some(tree) = set.tree() else {
        // A small set is one page.
        let shown: Vec<_> = set.iter().filter(|member| scan.matches(member)).collect();
        reply_page(out, 0, shown.len());
        return shown.iter().for_each(|member| out.bulk(member));
    };
    let Ok(cursor) = u32::try_from(cursor) else {
        return reply_page(out, 0, 0);
    };
    let first = tree.rank((cursor, b"")).unwrap_or_else(|rank| rank);
    let ranks = first..tree.len();
    let members = |part| tree.range(part).map(|(hash, member)| (hash, member, ()));
    scan.reply_large(
        context,
        ranks,
        members,
        1,
        |member, (), out| out.bulk(member),
        out,
    );
}
