//! Strings as a whole: GET, SET and their variants.

use resp::Encoder;

use super::digest::holds;
use super::ranges::{UNPAUSED_BYTES_MAX, reply_range};
use super::set_options::{Condition, ExpiryOption, SetOptions, TimeUnit, parse_getex_options};
use crate::data::{EntryRef, Expiry, KeyEvent, StringValue, Value, ValueRef, Variant};
use crate::runtime::{ReadContext, Replied, WriteContext, gate, typed};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::steps;

/// `GET key`
pub(crate) fn get(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(EntryRef { value, .. }) = context.entry(args[1]) else {
        return out.null();
    };
    match value {
        ValueRef::Whole(Value::String(string)) if string.is_longer_than(UNPAUSED_BYTES_MAX) => {
            reply_range(context, string, 0..string.length(), out);
        }
        _ if value.reply_string(out) => {}
        _ => out.error(errors::WRONG_TYPE),
    }
}

/// `MGET key [key ...]`: a key of another type counts as absent.
pub(crate) fn mget(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (mut task, ()) = context.task();
    task.once(|| out.array(args.len() - 1));
    gate::read_values_ahead(&mut task, context.database(), &args[1..]);
    task.repeat(1..args.len(), steps::LOOKUP, |part| {
        for key in &args[part] {
            if !(context.entry(key)).is_some_and(|entry| entry.value.reply_string(out)) {
                out.null();
            }
        }
    });
    task.finish(context.work(), ());
}

/// `STRLEN key`
pub(crate) fn strlen(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(string) = context.lookup::<StringValue>(args[1], out) {
        out.integer(string.map_or(0, StringValue::length) as i64);
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX seconds | ... | KEEPTTL]`
///
/// `NX` together with `GET` is allowed since Redis 7.0. An absent key is equal to nothing.
pub(crate) fn set(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, value) = (args[1], args[2]);
    let options = or_reply!(out, SetOptions::parse(&args[3..]).ok_or(errors::SYNTAX));
    // A plain SET ignores the old value, and a lookup would double its cost.
    let looks = options.replies_old || !matches!(options.condition, Condition::None);
    if looks && options.condition.level() > context.feature_level().max(1) {
        return out.error(errors::SYNTAX);
    }
    let expiry = or_reply!(out, options.expiry.resolve(context.clock(), "set"));
    let sets = match looks {
        false => true,
        true => match examine_old(context, key, options, out) {
            Some(sets) => sets,
            None => return,
        },
    };
    if sets {
        context.set(KeyEvent::SET, key, value, expiry);
        if matches!(expiry, Expiry::At(_)) {
            context.notify_expiry(key);
        }
    }
    if !options.replies_old {
        if sets { out.ok() } else { out.null() }
    }
}

/// Tests the condition of a SET, and replies with the old value if it is asked for. Returns `None`
/// after an error, or if the command pauses.
fn examine_old(
    context: &WriteContext<'_>,
    key: &[u8],
    options: SetOptions<'_>,
    out: &mut Encoder<'_>,
) -> Option<bool> {
    match (options.condition, options.replies_old) {
        (Condition::Absent, false) => return Some(!context.exists(key)),
        (Condition::Present, false) => return Some(context.exists(key)),
        _ => {}
    }
    let old = context.get(key);
    let sets = match typed::<StringValue>(old, out).ok()? {
        None => options.condition.holds_for_absent_key(),
        Some(string) => holds(context, options.condition, string)
            .map_err(|error| out.error(error))
            .ok()??,
    };
    if options.replies_old {
        reply_string(old, out);
    }
    Some(sets)
}

/// Returns the feature level that a SET needs.
pub(crate) fn set_level(args: &[&[u8]]) -> u32 {
    SetOptions::parse(&args[3..]).map_or(1, |options| options.condition.level())
}

/// `SETNX key value`
pub(crate) fn setnx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let sets = !context.exists(args[1]);
    if sets {
        context.set(KeyEvent::SET, args[1], args[2], Expiry::Clear);
    }
    out.integer(i64::from(sets));
}

/// `SETEX key seconds value`
pub(crate) fn setex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    set_expiring(context, args, TimeUnit::Seconds, "setex", out);
}

/// `PSETEX key milliseconds value`
pub(crate) fn psetex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    set_expiring(context, args, TimeUnit::Milliseconds, "psetex", out);
}

fn set_expiring(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    unit: TimeUnit,
    command: &str,
    out: &mut Encoder<'_>,
) {
    match unit.resolve(args[2], context.clock(), command) {
        Ok(time) => {
            context.set(KeyEvent::SET, args[1], args[3], Expiry::At(time));
            context.notify_expiry(args[1]);
            out.ok();
        }
        Err(error) => out.error(error),
    }
}

/// `GETSET key value`: the expiry goes, as with SET.
pub(crate) fn getset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if reply_string(context.get(args[1]), out) {
        context.set(KeyEvent::SET, args[1], args[2], Expiry::Clear);
    }
}

/// `GETDEL key`
pub(crate) fn getdel(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if reply_string(context.get(args[1]), out) {
        context.remove(KeyEvent::DEL, args[1]);
    }
}

/// `GETEX key [EX seconds | PX milliseconds | EXAT ... | PXAT ... | PERSIST]`
///
/// As in Redis, the options are read before the key is looked at and the time after, and a Unix
/// time that has passed deletes the key.
pub(crate) fn getex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let key = args[1];
    let expiry = or_reply!(out, parse_getex_options(&args[2..]).ok_or(errors::SYNTAX));
    let value = context.get(key);
    if value.and_then(StringValue::of).is_none() {
        reply_string(value, out);
        return;
    }
    let time = match expiry {
        ExpiryOption::At(unit, text) => match unit.resolve(text, context.clock(), "getex") {
            Ok(time) => Some(time),
            Err(error) => return out.error(error),
        },
        ExpiryOption::Unspecified | ExpiryOption::Keep | ExpiryOption::Persist => None,
    };
    reply_string(value, out);
    match time {
        Some(time) if time <= context.expired_by_ms() => {
            context.remove(KeyEvent::DEL, key);
        }
        Some(time) => {
            context.set_expire_at(key, Some(time));
        }
        None if expiry == ExpiryOption::Persist => {
            let expires = context
                .entry(key)
                .is_some_and(|it| it.expire_at().is_some());
            // The release before gives the key a new version in any case.
            if expires || context.feature_level() < levels::IDLE_PERSIST {
                context.set_expire_at(key, None);
            }
        }
        None => {}
    }
}

/// `MSET key value [key value ...]`
pub(crate) fn mset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len().is_multiple_of(2) {
        return out.error(errors::wrong_number_of_arguments("mset"));
    }
    if set_all(context, &args[1..], None, Expiry::Clear).is_some() {
        out.ok();
    }
}

/// `MSETNX key value [key value ...]`: all of them or none.
pub(crate) fn msetnx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len().is_multiple_of(2) {
        return out.error(errors::wrong_number_of_arguments("msetnx"));
    }
    if let Some(is_set) = set_all(context, &args[1..], Some(false), Expiry::Clear) {
        out.integer(i64::from(is_set));
    }
}

/// `MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | ... | KEEPTTL]`: all of them or none,
/// under one condition and with one expiry (Redis 8.4).
pub(crate) fn msetex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let count = parse_integer(args[1]).and_then(|count| i32::try_from(count).ok());
    let Some(count) = count
        .and_then(|count| usize::try_from(count).ok())
        .filter(|&count| count > 0)
    else {
        return out.error("ERR invalid numkeys value");
    };
    if (args.len() - 2) / 2 < count {
        return out.error("ERR wrong number of key-value pairs");
    }
    let (pairs, options) = args[2..].split_at(count * 2);
    let Some(options) = SetOptions::parse(options).filter(|options| !options.replies_old) else {
        return out.error(errors::SYNTAX);
    };
    let wanted = match options.condition {
        Condition::None => None,
        Condition::Absent => Some(false),
        Condition::Present => Some(true),
        _ => return out.error(errors::SYNTAX),
    };
    let expiry = or_reply!(out, options.expiry.resolve(context.clock(), "msetex"));
    if let Some(is_set) = set_all(context, pairs, wanted, expiry) {
        out.integer(i64::from(is_set));
    }
}

/// Sets all keys, or none if the existence of one differs from `must_exist`. Returns true if it has set them,
/// and `None` if the command pauses.
fn set_all(
    context: &mut WriteContext<'_>,
    pairs: &[&[u8]],
    must_exist: Option<bool>,
    expiry: Expiry,
) -> Option<bool> {
    let (pairs, _) = pairs.as_chunks::<2>();
    let (mut task, mut is_refused) = context.task::<bool>();
    if let Some(must_exist) = must_exist {
        task.repeat_until(0..pairs.len(), steps::LOOKUP, |part| {
            is_refused = pairs[part]
                .iter()
                .any(|[key, _]| context.exists(key) != must_exist);
            is_refused
        });
    }
    if !is_refused {
        task.repeat(0..pairs.len(), steps::CHANGE, |part| {
            for &[key, value] in &pairs[part] {
                context.set(KeyEvent::SET, key, value, expiry);
                if matches!(expiry, Expiry::At(_)) {
                    context.notify_expiry(key);
                }
            }
        });
    }
    task.finish(context.work(), is_refused)
        .map(|is_refused| !is_refused)
}

/// `DELIFEQ key value`: deletes the key if it holds exactly this string. Valkey 9.0 has it for the
/// release of locks, which took a script before.
pub(crate) fn delifeq(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, comparison) = (args[1], args[2]);
    let string = or_return!(context.lookup::<StringValue>(key, out));
    let equal = string.is_some_and(|string| string.is(comparison));
    if equal {
        context.remove(KeyEvent::DEL, key);
    }
    out.integer(i64::from(equal));
}

/// Replies the string of a key, null when the key is absent, or the error for another type. Returns
/// whether the reply is no error.
fn reply_string(value: Option<&Value>, out: &mut Encoder<'_>) -> bool {
    match typed::<StringValue>(value, out) {
        Ok(None) => out.null(),
        Ok(Some(string)) => string.reply(out),
        Err(Replied) => return false,
    }
    true
}
