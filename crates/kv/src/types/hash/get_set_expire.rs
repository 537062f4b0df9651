//! HGETEX and HSETEX: values and times to live of fields in one command.

use std::ops::Range;

use resp::Encoder;

use super::any_order;
use super::commands::{HDEL, HSET, named_fields, reply, update_fields};
use super::expire::{HEXPIRE, HPERSIST, Unit, expire_field, parse_time};
use crate::data::{Clock, HashValue, Origin};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::steps;

/// The change that a command makes to its fields' expiries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expiry {
    /// HGETEX leaves them, HSETEX ends them.
    Default,
    /// `PERSIST` of HGETEX.
    End,
    /// `KEEPTTL` of HSETEX.
    Keep,
    At(u64),
}

/// The unit of EX, PX, EXAT and PXAT, and the point in time that they are counted from.
pub(super) fn unit_of(option: &[u8], clock: Clock) -> Option<(Unit, Origin)> {
    match option.to_ascii_lowercase().as_slice() {
        b"ex" => Some((Unit::Seconds, clock.now())),
        b"px" => Some((Unit::Milliseconds, clock.now())),
        b"exat" => Some((Unit::Seconds, clock.epoch())),
        b"pxat" => Some((Unit::Milliseconds, clock.epoch())),
        _ => None,
    }
}

/// `HGETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]
/// FIELDS numfields field [field ...]`
pub(crate) fn hgetex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    or_return!(context.lookup::<HashValue>(args[1], out));
    let now_ms = context.expired_by_ms();
    let options = match context.state().answers_as_redis_8() {
        true => any_order::parse_get(&args[2..], context.clock()),
        false => parse_get_in_order(&args[2..], context.clock()).map_err(Vec::from),
    };
    let (expiry, fields) = or_reply!(out, options);
    let event = match expiry {
        Expiry::At(time) if time > now_ms => HEXPIRE,
        Expiry::At(_) => HDEL,
        _ => HPERSIST,
    };
    update_fields(context, args[1], fields, event, out, |hash, field, out| {
        let live = hash.at(now_ms);
        let (value, is_timed) = (live.get(field), live.expiry(field).is_some());
        reply(value, out);
        match expiry {
            _ if value.is_none() => return false,
            Expiry::At(time) => expire_field(hash, field, time, now_ms),
            Expiry::End if is_timed => hash.set_expiry(field, None),
            Expiry::End | Expiry::Default | Expiry::Keep => return false,
        }
        true
    });
}

/// Reads at most one option of HGETEX, and then its fields.
fn parse_get_in_order<'a>(
    args: &'a [&'a [u8]],
    clock: Clock,
) -> Result<(Expiry, &'a [&'a [u8]]), String> {
    let (expiry, first) = match unit_of(args[0], clock) {
        Some((unit, origin)) => (Expiry::At(parse_time("hgetex", args[1], unit, origin)?), 2),
        None if args[0].eq_ignore_ascii_case(b"persist") => (Expiry::End, 1),
        None => (Expiry::Default, 0),
    };
    Ok((expiry, named_fields(&args[first..])?))
}

/// The arguments of HSETEX.
#[derive(Debug)]
struct Setting<'a> {
    /// The key must exist, or must not.
    key_must_exist: Option<bool>,
    /// All fields must exist, or none may.
    must_exist: Option<bool>,
    expiry: Expiry,
    /// Fields and values in turns.
    pairs: &'a [&'a [u8]],
}

impl<'a> Setting<'a> {
    fn parse(args: &'a [&'a [u8]], clock: Clock, level: u32) -> Result<Setting<'a>, Vec<u8>> {
        let (mut key_must_exist, mut must_exist, mut expiry) = (None, None, Expiry::Default);
        let (mut pairs, is_any_order) = (None, level >= levels::NEWER_OPTIONS);
        let mut rest = args;
        while let [option, behind @ ..] = rest {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            let unit = unit_of(option, clock);
            rest = behind;
            if is("fields") {
                pairs = Some(match (pairs, is_any_order) {
                    (Some(_), _) => return Err(any_order::FIELDS_TWICE.into()),
                    (None, true) => any_order::take_fields("hsetex", &mut rest, 2)?,
                    (None, false) => parse_pairs(std::mem::take(&mut rest))?,
                });
            } else if (is("nx") || is("xx")) && level >= levels::NEWER_OPTIONS {
                if key_must_exist.replace(is("xx")) == Some(is("nx")) {
                    return Err(errors::SYNTAX.into());
                }
            } else if is("fnx") || is("fxx") {
                if must_exist.is_some() {
                    return Err("ERR Only one of FXX or FNX arguments can be specified".into());
                }
                must_exist = Some(is("fxx"));
            } else if is("keepttl") || unit.is_some() {
                if expiry != Expiry::Default {
                    let options = "EX, PX, EXAT, PXAT or KEEPTTL";
                    let error = format!("ERR Only one of {options} arguments can be specified");
                    return Err(error.into());
                }
                expiry = Expiry::Keep;
                if let Some((unit, origin)) = unit {
                    let [time, behind @ ..] = behind else {
                        return Err("ERR missing expire time".into());
                    };
                    expiry = Expiry::At(parse_time("hsetex", time, unit, origin)?);
                    rest = behind;
                }
            } else {
                return Err([b"ERR unknown argument: ", *option].concat());
            }
        }
        let pairs = pairs.ok_or(match is_any_order {
            true => any_order::NO_FIELDS,
            false => "ERR Mandatory argument FIELDS is missing or not at the right position",
        })?;
        Ok(Setting {
            key_must_exist,
            must_exist,
            expiry,
            pairs,
        })
    }
}

/// Reads `numfields field value [field value ...]`.
fn parse_pairs<'a>(args: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], String> {
    let [count, pairs @ ..] = args else {
        return Err(errors::wrong_number_of_arguments("hsetex"));
    };
    let count = parse_integer(count).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    match count {
        _ if pairs.len() < 2 => Err(errors::wrong_number_of_arguments("hsetex")),
        None => Err("ERR invalid number of fields".into()),
        Some(count) if count as usize * 2 == pairs.len() => Ok(pairs),
        Some(_) => Err(errors::wrong_number_of_arguments("hsetex")),
    }
}

/// Returns the feature level that the options of an HSETEX need.
pub(super) fn hsetex_level(args: &[&[u8]]) -> u32 {
    match Setting::parse(&args[2..], Clock::default(), levels::NEWER_OPTIONS) {
        Ok(setting) if setting.key_must_exist.is_some() => levels::NEWER_OPTIONS,
        _ => 1,
    }
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds |
/// KEEPTTL] FIELDS numfields field value [field value ...]`
pub(crate) fn hsetex(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let now_ms = context.expired_by_ms();
    let setting = or_reply!(
        out,
        Setting::parse(&args[2..], context.clock(), context.feature_level())
    );
    let (pairs, _) = setting.pairs.as_chunks::<2>();
    let (mut task, ()) = context.task();
    let mut is_refused = Ok(false);
    if let Some(must_exist) = setting.key_must_exist {
        task.once(|| {
            let hash = context.lookup::<HashValue>(args[1], out);
            is_refused = hash.map(|hash| hash.is_some() != must_exist);
        });
    }
    if let (Some(must_exist), Ok(false)) = (setting.must_exist, is_refused) {
        task.repeat_until(0..pairs.len(), steps::LOOKUP, |part| {
            // Unlike a lookup, an update removes an expired key. All releases must agree on that.
            is_refused = context.update(args[1], out, |hash: &mut HashValue| {
                let live = hash.at(now_ms);
                (
                    pairs[part]
                        .iter()
                        .any(|[field, _]| live.get(field).is_some() != must_exist),
                    None,
                )
            });
            is_refused.unwrap_or(true)
        });
    }
    match is_refused {
        Ok(false) => {}
        Ok(true) => return out.integer(0),
        Err(Replied) => return,
    }
    let set = |hash: &mut HashValue, part: Range<usize>| {
        for [field, value] in &pairs[part] {
            if setting.expiry == Expiry::Keep {
                hash.set_and_keep_time(field, value, now_ms);
            } else {
                hash.set(field, value, now_ms);
            }
            if let Expiry::At(time) = setting.expiry {
                expire_field(hash, field, time, now_ms);
            }
        }
        true
    };
    let has_passed = matches!(setting.expiry, Expiry::At(time) if time <= now_ms);
    let event = if has_passed { HDEL } else { HSET };
    let updated = context.update_in_parts(&mut task, args[1], 0..pairs.len(), event, out, set);
    if updated.is_err() || task.finish(context.work(), ()).is_none() {
        return;
    }
    context.propagate(|changes| {
        let fields = Vec::from_iter(pairs.iter().map(|[field, _]| *field));
        changes.field_values(args[1], &fields);
    });
    if matches!(setting.expiry, Expiry::At(time) if time > now_ms) {
        context.notify(HEXPIRE, args[1]);
    }
    out.integer(1);
}
