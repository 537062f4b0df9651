//! Fields that are numbers.

use resp::Encoder;

use crate::data::{HashValue, KeyEvent};
use crate::runtime::WriteContext;
use crate::syntax::{Extended, errors, or_reply, parse_integer};

/// `HINCRBY key field increment`
pub(crate) fn hincrby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let increment = or_reply!(out, parse_integer(args[3]).ok_or(errors::NOT_AN_INTEGER));
    let now_ms = context.expired_by_ms();
    let updated = context.update(args[1], out, |hash: &mut HashValue| {
        let before = hash.at(now_ms).get(args[2]);
        let Some(before) = before.map_or(Some(0), parse_integer) else {
            return (Err("ERR hash value is not an integer"), None);
        };
        let Some(after) = before.checked_add(increment) else {
            return (Err("ERR increment or decrement would overflow"), None);
        };
        let mut text = itoa::Buffer::new();
        hash.set_and_keep_time(args[2], text.format(after).as_bytes(), now_ms);
        (Ok(after), Some(KeyEvent::Hash("hincrby")))
    });
    context.propagate(|changes| changes.field_values(args[1], &args[2..3]));
    match updated {
        Ok(Ok(after)) => out.integer(after),
        Ok(Err(error)) => out.error(error),
        Err(_) => {}
    }
}

/// `HINCRBYFLOAT key field increment`
pub(crate) fn hincrbyfloat(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(increment) = Extended::parse(args[3]) else {
        return out.error("ERR value is not a valid float");
    };
    if increment.is_infinite() {
        return out.error("ERR value is NaN or Infinity");
    }
    let now_ms = context.expired_by_ms();
    let updated = context.update(args[1], out, |hash: &mut HashValue| {
        let before = hash.at(now_ms).get(args[2]);
        let Some(before) = Extended::parse(before.unwrap_or(b"0")) else {
            return (Err("ERR hash value is not a float"), None);
        };
        let Some(after) = before.add(increment).filter(|sum| !sum.is_infinite()) else {
            return (Err("ERR increment would produce NaN or Infinity"), None);
        };
        let text = after.to_string();
        hash.set_and_keep_time(args[2], text.as_bytes(), now_ms);
        (Ok(text), Some(KeyEvent::Hash("hincrbyfloat")))
    });
    context.propagate(|changes| changes.field_values(args[1], &args[2..3]));
    match updated {
        Ok(Ok(text)) => out.bulk(text.as_bytes()),
        Ok(Err(error)) => out.error(error),
        Err(_) => {}
    }
}
