//! Commands for the expiry of fields, such as HEXPIRE, HTTL and HPERSIST.

use resp::Encoder;

use super::any_order;
use super::commands::{HDEL, NOT_A_FIELD_COUNT, look_up, named_fields, update_fields};
use crate::data::values::hash::TIME_MAX;
use crate::data::{HashValue, KeyEvent, Origin};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_integer};

pub(super) const HEXPIRE: KeyEvent = KeyEvent::Hash("hexpire");
pub(super) const HPERSIST: KeyEvent = KeyEvent::Hash("hpersist");

/// The replies for a field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

/// The unit of a time in an argument or a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
}

/// Reads a time that is counted from `origin`, and returns its log time. `command` is the name for errors.
pub(super) fn parse_time(
    command: &str,
    text: &[u8],
    unit: Unit,
    origin: Origin,
) -> Result<u64, String> {
    let time = parse_integer(text).ok_or(errors::NOT_AN_INTEGER)?;
    let time = u64::try_from(time).map_err(|_| "ERR invalid expire time, must be >= 0")?;
    let time_ms = match unit {
        Unit::Seconds => time.checked_mul(1_000),
        Unit::Milliseconds => Some(time),
    };
    let time_ms = time_ms.and_then(|time_ms| origin.log_ms(time_ms, TIME_MAX));
    time_ms.ok_or_else(|| errors::invalid_expire_time(command))
}

/// `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`
pub(crate) fn hexpire(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    expire("hexpire", context, args, (Unit::Seconds, origin), out);
}

/// `HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`
pub(crate) fn hpexpire(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    expire("hpexpire", context, args, (Unit::Milliseconds, origin), out);
}

/// `HEXPIREAT key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`
pub(crate) fn hexpireat(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    expire("hexpireat", context, args, (Unit::Seconds, origin), out);
}

/// `HPEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`
pub(crate) fn hpexpireat(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    expire(
        "hpexpireat",
        context,
        args,
        (Unit::Milliseconds, origin),
        out,
    );
}

/// `HTTL key FIELDS numfields field [field ...]`
pub(crate) fn httl(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    reply_times(context, args, (Unit::Seconds, origin), out);
}

/// `HPTTL key FIELDS numfields field [field ...]`
pub(crate) fn hpttl(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    reply_times(context, args, (Unit::Milliseconds, origin), out);
}

/// `HEXPIRETIME key FIELDS numfields field [field ...]`
pub(crate) fn hexpiretime(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    reply_times(context, args, (Unit::Seconds, origin), out);
}

/// `HPEXPIRETIME key FIELDS numfields field [field ...]`
pub(crate) fn hpexpiretime(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    reply_times(context, args, (Unit::Milliseconds, origin), out);
}

/// `HPERSIST key FIELDS numfields field [field ...]`
pub(crate) fn hpersist(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    or_return!(context.lookup::<HashValue>(args[1], out));
    let fields = or_reply!(out, named_fields(&args[2..]));
    let now_ms = context.expired_by_ms();
    update_fields(
        context,
        args[1],
        fields,
        HPERSIST,
        out,
        |hash, field, out| {
            let live = hash.at(now_ms);
            let result = match (live.get(field), live.expiry(field)) {
                (None, _) => NO_FIELD,
                (_, None) => NO_EXPIRY,
                _ => {
                    hash.set_expiry(field, None);
                    CHANGED
                }
            };
            out.integer(result);
            result == CHANGED
        },
    );
}

/// Sets when fields expire, by a time in a unit that is counted from a point in time.
fn expire(
    command: &str,
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    (unit, origin): (Unit, Origin),
    out: &mut Encoder<'_>,
) {
    or_return!(context.lookup::<HashValue>(args[1], out));
    let time = or_reply!(out, parse_time(command, args[2], unit, origin));
    let options = match context.state().answers_as_redis_8() {
        true => any_order::parse_expire(&args[3..]),
        false => parse_in_order(&args[3..]).map_err(Vec::from),
    };
    let (condition, fields) = or_reply!(out, options);
    let now_ms = context.expired_by_ms();
    let (event, success) = match time > now_ms {
        true => (HEXPIRE, CHANGED),
        false => (HDEL, DELETED),
    };
    update_fields(context, args[1], fields, event, out, |hash, field, out| {
        let live = hash.at(now_ms);
        let result = match live.get(field) {
            None => NO_FIELD,
            Some(_) if !Condition::holds(condition, live.expiry(field), time) => UNCHANGED,
            Some(_) => {
                expire_field(hash, field, time, now_ms);
                success
            }
        };
        out.integer(result);
        result == success
    });
}

/// Reads `[NX | XX | GT | LT] FIELDS numfields field [field ...]`.
fn parse_in_order<'a>(
    args: &'a [&'a [u8]],
) -> Result<(Option<Condition>, &'a [&'a [u8]]), &'static str> {
    let condition = Condition::parse(args[0]);
    match named_fields(&args[usize::from(condition.is_some())..]) {
        Err(NOT_A_FIELD_COUNT) => Err(any_order::COUNT_BELOW_ONE),
        fields => Ok((condition, fields?)),
    }
}

/// Sets the expiry of an existing field, or removes the field if the time has passed.
pub(super) fn expire_field(hash: &mut HashValue, field: &[u8], time: u64, now_ms: u64) {
    if time > now_ms {
        hash.set_expiry(field, Some(time));
    } else {
        hash.remove(field, now_ms);
    }
}

/// Replies when fields expire, in a unit and counted from a point in time. Seconds are rounded up.
fn reply_times(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    (unit, origin): (Unit, Origin),
    out: &mut Encoder<'_>,
) {
    let live = or_return!(look_up(context, args[1], out));
    let fields = or_reply!(out, named_fields(&args[2..]));
    context.reply_each(fields, out, |field, out| {
        let time = match live.filter(|live| live.get(field).is_some()) {
            None => NO_FIELD,
            Some(live) => live.expiry(field).map_or(NO_EXPIRY, |time| {
                let time_ms = origin.count_ms(time);
                match unit {
                    Unit::Seconds => time_ms.div_ceil(1_000) as i64,
                    Unit::Milliseconds => time_ms as i64,
                }
            }),
        };
        out.integer(time);
    });
}

/// A condition for the change of an expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Condition {
    WithoutExpiry,
    WithExpiry,
    Later,
    Earlier,
}

impl Condition {
    pub(super) fn parse(text: &[u8]) -> Option<Condition> {
        const NAMES: [(&[u8], Condition); 4] = [
            (b"NX", Condition::WithoutExpiry),
            (b"XX", Condition::WithExpiry),
            (b"GT", Condition::Later),
            (b"LT", Condition::Earlier),
        ];
        let found = NAMES
            .iter()
            .find(|(name, _)| text.eq_ignore_ascii_case(name))?;
        Some(found.1)
    }

    /// Returns true if the expiry may change to `time`. No expiry counts as infinitely late.
    fn holds(condition: Option<Condition>, current: Option<u64>, time: u64) -> bool {
        match condition {
            None => true,
            Some(Condition::WithoutExpiry) => current.is_none(),
            Some(Condition::WithExpiry) => current.is_some(),
            Some(Condition::Later) => current.is_some_and(|current| time > current),
            Some(Condition::Earlier) => current.is_none_or(|current| time < current),
        }
    }
}
