//! INCREX, of Redis 8.8: a counter with bounds and a time to live.

use std::cmp::Ordering;

use resp::{Encoder, Protocol};

use super::set_options::{ExpiryOption, TimeUnit};
use crate::data::{Expiry, KeyEvent, StringValue};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{Extended, errors, parse_integer};

/// The arguments of INCREX.
#[derive(Debug)]
struct Increment<'a> {
    /// `BYINT` or `BYFLOAT`, and the number.
    by: (Kind, &'a [u8]),
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// A result outside the bounds becomes the bound. Otherwise nothing happens.
    saturates: bool,
    expiry: ExpiryOption<'a>,
    /// The key keeps an expiry that it has.
    keeps_expiry: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Integer,
    Float,
}

/// The requested change of a counter.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Integer(Bounded<i64>),
    Float(Bounded<Extended>),
}

impl Operation {
    fn count(self, before: Option<&StringValue>, saturates: bool) -> Result<Counted, &'static str> {
        match self {
            Operation::Integer(bounded) => bounded.count(before, saturates),
            Operation::Float(bounded) => bounded.count(before, saturates),
        }
    }

    fn event(self) -> KeyEvent {
        KeyEvent::String(match self {
            Operation::Integer(_) => "incrby",
            Operation::Float(_) => "incrbyfloat",
        })
    }
}

/// The outcome for the value at a key.
#[derive(Debug)]
struct Counted {
    /// `None` if nothing happens.
    value: Option<StringValue>,
    /// The new value and the increment, as text.
    reply: [String; 2],
}

impl<'a> Increment<'a> {
    /// Parses the options. Each may occur once, in any order.
    fn parse(mut args: &[&'a [u8]]) -> Option<Increment<'a>> {
        let (mut by, mut lower, mut upper) = (None, None, None);
        let (mut saturates, mut keeps_expiry) = (false, false);
        let mut expiry = ExpiryOption::Unspecified;
        while let Some((&option, rest)) = args.split_first() {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            args = rest;
            let is_repeated = if is("saturate") {
                std::mem::replace(&mut saturates, true)
            } else if is("enx") {
                std::mem::replace(&mut keeps_expiry, true)
            } else if is("persist") {
                let before = std::mem::replace(&mut expiry, ExpiryOption::Persist);
                before != ExpiryOption::Unspecified
            } else {
                let (&value, rest) = args.split_first()?;
                args = rest;
                if is("byint") {
                    by.replace((Kind::Integer, value)).is_some()
                } else if is("byfloat") {
                    by.replace((Kind::Float, value)).is_some()
                } else if is("lbound") {
                    lower.replace(value).is_some()
                } else if is("ubound") {
                    upper.replace(value).is_some()
                } else {
                    let unit = TimeUnit::of_option(option)?;
                    let before = std::mem::replace(&mut expiry, ExpiryOption::At(unit, value));
                    before != ExpiryOption::Unspecified
                }
            };
            if is_repeated || keeps_expiry && expiry == ExpiryOption::Persist {
                return None;
            }
        }
        Some(Increment {
            by: by.unwrap_or((Kind::Integer, b"1")),
            lower,
            upper,
            saturates,
            expiry,
            keeps_expiry,
        })
    }

    fn integers(&self) -> Result<Bounded<i64>, &'static str> {
        let number = |text: Option<&[u8]>, default: i64, error| {
            text.map_or(Ok(default), |text| parse_integer(text).ok_or(error))
        };
        let increment = "ERR Increment is not an integer or out of range";
        let lower = "ERR LBOUND is not an integer or out of range";
        let upper = "ERR UBOUND is not an integer or out of range";
        let bounded = Bounded {
            increment: number(Some(self.by.1), 0, increment)?,
            lower: number(self.lower, i64::MIN, lower)?,
            upper: number(self.upper, i64::MAX, upper)?,
        };
        bounded.check(bounded.lower.cmp(&bounded.upper))
    }

    fn floats(&self) -> Result<Bounded<Extended>, &'static str> {
        let number = |text: Option<&[u8]>, default, error| {
            text.map_or(Ok(default), |text| Extended::parse(text).ok_or(error))
        };
        let increment = "ERR Increment is not a valid float";
        let bounded = Bounded {
            increment: number(Some(self.by.1), Extended::MAX, increment)?,
            lower: number(
                self.lower,
                Extended::MAX.negated(),
                "ERR LBOUND is not a valid float",
            )?,
            upper: number(self.upper, Extended::MAX, "ERR UBOUND is not a valid float")?,
        };
        if bounded.increment.is_infinite() {
            return Err("ERR BYFLOAT increment cannot be Infinity");
        }
        bounded.check(bounded.lower.compare(bounded.upper))
    }
}

/// An increment with the bounds of its result.
#[derive(Clone, Copy, Debug)]
struct Bounded<T> {
    increment: T,
    lower: T,
    upper: T,
}

impl<T> Bounded<T> {
    fn check(self, order: Ordering) -> Result<Self, &'static str> {
        match order {
            Ordering::Greater => Err("ERR LBOUND can't be greater than UBOUND"),
            _ => Ok(self),
        }
    }
}

impl Bounded<i64> {
    fn count(self, before: Option<&StringValue>, saturates: bool) -> Result<Counted, &'static str> {
        let before = before.map_or(Some(0), StringValue::parse_integer);
        let before = before.ok_or(errors::NOT_AN_INTEGER)?;
        let sum = i128::from(before) + i128::from(self.increment);
        let after = sum.clamp(self.lower.into(), self.upper.into());
        if after != sum && !saturates {
            let reply = [before.to_string(), "0".into()];
            return Ok(Counted { value: None, reply });
        }
        // It is within two integers.
        let after = after as i64;
        let added = after.checked_sub(before);
        let added = added.ok_or("ERR applied increment would overflow")?;
        Ok(Counted {
            value: Some(StringValue::from_integer(after)),
            reply: [after.to_string(), added.to_string()],
        })
    }
}

impl Bounded<Extended> {
    fn count(self, before: Option<&StringValue>, saturates: bool) -> Result<Counted, &'static str> {
        let parse = |string: &StringValue| string.with_head(Extended::parse);
        let before = before.map_or(Extended::parse(b"0"), parse);
        let before = before.ok_or("ERR value is not a valid float")?;
        let sum = before.add(self.increment).filter(|_| !before.is_infinite());
        let sum = sum.ok_or("ERR value cannot be Infinity")?;
        let after = match () {
            () if sum.compare(self.lower) == Ordering::Less => self.lower,
            () if sum.compare(self.upper) == Ordering::Greater => self.upper,
            () => sum,
        };
        if (after != sum || sum.is_infinite()) && !saturates {
            let reply = [before.to_string(), "0".into()];
            return Ok(Counted { value: None, reply });
        }
        let added = after.add(before.negated());
        let added = added.filter(|added| !added.is_infinite());
        let added = added.ok_or("ERR applied increment would be Infinity")?;
        let text = after.to_string();
        Ok(Counted {
            value: Some(StringValue::from_text(text.as_bytes())),
            reply: [text, added.to_string()],
        })
    }
}

/// `INCREX key [BYFLOAT increment | BYINT increment] [LBOUND lowerbound] [UBOUND upperbound] [SATURATE] [EX seconds |
/// PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]`
pub(crate) fn increx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_redis_8 = context.state().answers_as_redis_8();
    let refuse = |error: &str, out: &mut Encoder<'_>| {
        let earlier = is_redis_8.then(|| increment_error(&args[2..]));
        out.error(earlier.flatten().unwrap_or(error));
    };
    let Some(increment) = Increment::parse(&args[2..]) else {
        return refuse(errors::SYNTAX, out);
    };
    match count(context, args[1], &increment, out) {
        Ok([value, added]) => {
            out.array(2);
            for text in [value, added] {
                match (increment.by.0, out.protocol()) {
                    (Kind::Integer, _) => out.raw(format!(":{text}\r\n").as_bytes()),
                    (Kind::Float, Protocol::Resp2) => out.bulk(text.as_bytes()),
                    (Kind::Float, Protocol::Resp3) => out.raw(format!(",{text}\r\n").as_bytes()),
                }
            }
        }
        Err(Some(error)) => refuse(&error, out),
        Err(None) => {}
    }
}

/// Returns the error of an invalid increment. Redis reports it before any in the options after it.
fn increment_error(args: &[&[u8]]) -> Option<&'static str> {
    /// The words of all options together.
    const WORDS_MAX: usize = 10;
    let mut lengths = (0..=args.len().min(WORDS_MAX)).rev();
    let valid = lengths.find_map(|length| Increment::parse(&args[..length]))?;
    let unbounded = Increment {
        lower: None,
        upper: None,
        ..valid
    };
    match unbounded.by.0 {
        Kind::Integer => unbounded.integers().err(),
        Kind::Float => unbounded.floats().err(),
    }
}

fn told(error: &str) -> Option<String> {
    Some(error.to_owned())
}

/// Changes the value of a key and its expiry. Returns the texts of the reply, or the error, `None` if it is replied.
fn count(
    context: &mut WriteContext<'_>,
    key: &[u8],
    increment: &Increment<'_>,
    out: &mut Encoder<'_>,
) -> Result<[String; 2], Option<String>> {
    let operation = match increment.by.0 {
        Kind::Integer => Operation::Integer(increment.integers().map_err(told)?),
        Kind::Float => Operation::Float(increment.floats().map_err(told)?),
    };
    let expire_at = match increment.expiry {
        ExpiryOption::At(unit, time) => Some(
            unit.resolve(time, context.clock(), "increx")
                .map_err(Some)?,
        ),
        _ if increment.keeps_expiry => return Err(told("ERR ENX flag requires an expiration")),
        _ => None,
    };
    let before = context.lookup::<StringValue>(key, out);
    let before = before.map_err(|Replied| None)?;
    let counted = operation.count(before, increment.saturates).map_err(told)?;
    let Some(value) = counted.value else {
        return Ok(counted.reply);
    };
    let entry = context.entry(key);
    let has_expiry = entry.is_some_and(|entry| entry.expire_at().is_some());
    let (expiry, event) = match expire_at {
        Some(_) if increment.keeps_expiry && has_expiry => (Expiry::Keep, None),
        Some(time) if time <= context.expired_by_ms() => {
            context.remove(KeyEvent::DEL, key);
            return Ok(counted.reply);
        }
        Some(time) => (Expiry::At(time), Some(KeyEvent::EXPIRE)),
        None if increment.expiry == ExpiryOption::Persist => {
            (Expiry::Clear, has_expiry.then_some(KeyEvent::PERSIST))
        }
        None => (Expiry::Keep, None),
    };
    context.set(operation.event(), key, value, expiry);
    if let Some(event) = event {
        context.notify(event, key);
    }
    Ok(counted.reply)
}
