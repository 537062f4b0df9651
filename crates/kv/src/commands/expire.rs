//! The EXPIRE and TTL families, and PERSIST.

use resp::Encoder;

use crate::data::{EntryRef, KeyEvent, Origin};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_reply, parse_integer};

const INCOMPATIBLE_WITH_NX: &str =
    "ERR NX and XX, GT or LT options at the same time are not compatible";
const INCOMPATIBLE_ORDERS: &str = "ERR GT and LT options at the same time are not compatible";

/// The unit of an expiry in an argument or a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Seconds,
    Milliseconds,
}

/// `EXPIRE key seconds [NX | XX | GT | LT]`
pub(crate) fn expire(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    expire_generic("expire", context, args, origin, Unit::Seconds, out);
}

/// `PEXPIRE key milliseconds [NX | XX | GT | LT]`
pub(crate) fn pexpire(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    expire_generic("pexpire", context, args, origin, Unit::Milliseconds, out);
}

/// `EXPIREAT key unix-time-seconds [NX | XX | GT | LT]`
pub(crate) fn expireat(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    expire_generic("expireat", context, args, origin, Unit::Seconds, out);
}

/// `PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]`
pub(crate) fn pexpireat(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    expire_generic("pexpireat", context, args, origin, Unit::Milliseconds, out);
}

/// `PERSIST key`
pub(crate) fn persist(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let expires = context
        .entry(args[1])
        .is_some_and(|entry| entry.expire_at().is_some());
    if expires {
        context.set_expire_at(args[1], None);
    }
    out.integer(i64::from(expires));
}

/// `TTL key`
pub(crate) fn ttl(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    time_generic(context, args, origin, Unit::Seconds, out);
}

/// `PTTL key`
pub(crate) fn pttl(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().now();
    time_generic(context, args, origin, Unit::Milliseconds, out);
}

/// `EXPIRETIME key`
pub(crate) fn expiretime(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    time_generic(context, args, origin, Unit::Seconds, out);
}

/// `PEXPIRETIME key`
pub(crate) fn pexpiretime(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let origin = context.clock().epoch();
    time_generic(context, args, origin, Unit::Milliseconds, out);
}

/// Sets an expiry, given in `unit` after `origin`. A time in the past deletes the key and counts
/// as success.
fn expire_generic(
    command: &str,
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    origin: Origin,
    unit: Unit,
    out: &mut Encoder<'_>,
) {
    let key = args[1];
    let condition = or_reply!(out, Condition::parse(&args[3..]));
    let time = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    let Some(expire_at) = absolute_ms(time, unit, origin) else {
        return out.error(errors::invalid_expire_time(command));
    };
    let Some(entry) = context.entry(key) else {
        return out.integer(0);
    };
    if !condition.holds(entry, expire_at) {
        return out.integer(0);
    }
    match u64::try_from(expire_at)
        .ok()
        .filter(|expire_at| *expire_at > context.expired_by_ms())
    {
        Some(expire_at) => {
            context.set_expire_at(key, Some(expire_at));
        }
        None => {
            context.remove(KeyEvent::DEL, key);
        }
    }
    out.integer(1);
}

/// The log time of an argument; `None` when it does not fit.
fn absolute_ms(time: i64, unit: Unit, origin: Origin) -> Option<i64> {
    let time_ms = match unit {
        Unit::Seconds => time.checked_mul(1_000)?,
        Unit::Milliseconds => time,
    };
    origin.signed_log_ms(time_ms)
}

/// Replies with a key's expiry relative to `origin`, -1 if it has none, or -2 if the key is
/// missing. Seconds are rounded to the nearest, as in Redis.
fn time_generic(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    origin: Origin,
    unit: Unit,
    out: &mut Encoder<'_>,
) {
    let Some(entry) = context.peek(args[1]) else {
        return out.integer(-2);
    };
    let Some(expire_at) = entry.expire_at() else {
        return out.integer(-1);
    };
    let time_ms = origin.count_ms(expire_at);
    let time = match unit {
        Unit::Seconds => time_ms.saturating_add(500) / 1_000,
        Unit::Milliseconds => time_ms,
    };
    out.integer(i64::try_from(time).unwrap_or(i64::MAX));
}

/// The NX, XX, GT and LT options.
#[derive(Clone, Copy, Default)]
struct Condition {
    without_expiry: bool,
    with_expiry: bool,
    greater: bool,
    less: bool,
}

impl Condition {
    fn parse(options: &[&[u8]]) -> Result<Self, Vec<u8>> {
        let mut condition = Condition::default();
        for option in options {
            match option.to_ascii_lowercase().as_slice() {
                b"nx" => condition.without_expiry = true,
                b"xx" => condition.with_expiry = true,
                b"gt" => condition.greater = true,
                b"lt" => condition.less = true,
                _ => return Err([b"ERR Unsupported option ", *option].concat()),
            }
        }
        let Condition {
            without_expiry,
            with_expiry,
            greater,
            less,
        } = condition;
        if without_expiry && (with_expiry || greater || less) {
            return Err(INCOMPATIBLE_WITH_NX.into());
        }
        if greater && less {
            return Err(INCOMPATIBLE_ORDERS.into());
        }
        Ok(condition)
    }

    /// Returns true if the options allow the new expiry. No expiry counts as infinitely late.
    fn holds(self, entry: EntryRef<'_>, expire_at: i64) -> bool {
        let current = entry
            .expire_at()
            .map(|current| i64::try_from(current).unwrap_or(i64::MAX));
        let refused = (self.without_expiry && current.is_some())
            || (self.with_expiry && current.is_none())
            || (self.greater && current.is_none_or(|current| expire_at <= current))
            || (self.less && current.is_some_and(|current| expire_at >= current));
        !refused
    }
}
