//! The options of HEXPIRE, HGETEX and HSETEX as Redis 8.8 reads them: before or after the fields.
//!
//! Below feature level 5, the fields must come last.

use super::expire::{Condition, parse_time};
use super::get_set_expire::{Expiry, unit_of};
use crate::data::Clock;
use crate::syntax::{errors, parse_integer};

type Words<'a> = &'a [&'a [u8]];

pub(super) const FIELDS_TWICE: &str = "ERR FIELDS keyword specified multiple times";
pub(super) const NO_FIELDS: &str = "ERR missing FIELDS argument";
pub(super) const COUNT_BELOW_ONE: &str = "ERR Parameter `numFields` should be greater than 0";
const INVALID_COUNT: &str = "ERR invalid number of fields";

/// Reads the condition and the fields of HEXPIRE and its relatives.
pub(super) fn parse_expire(mut args: Words<'_>) -> Result<(Option<Condition>, Words<'_>), Vec<u8>> {
    let (mut condition, mut fields, mut is_contradiction) = (None, None, false);
    while let [option, rest @ ..] = args {
        args = rest;
        if let Some(next) = Condition::parse(option) {
            is_contradiction |= condition.replace(next).is_some_and(|before| before != next);
        } else if !option.eq_ignore_ascii_case(b"fields") {
            return Err(unknown(option));
        } else if fields.is_some() {
            return Err(FIELDS_TWICE.into());
        } else if rest.len() < 2 {
            return Err("ERR FIELDS requires at least numfields and one field argument".into());
        } else {
            let count = parse_count(rest[0]).ok_or(COUNT_BELOW_ONE)?;
            args = &rest[1..];
            fields = Some(take(&mut args, count)?);
        }
    }
    let fields = fields.ok_or(NO_FIELDS)?;
    match is_contradiction {
        true => Err("ERR Multiple condition flags specified".into()),
        false => Ok((condition, fields)),
    }
}

/// Reads the expiry and the fields of HGETEX.
pub(super) fn parse_get(mut args: Words<'_>, clock: Clock) -> Result<(Expiry, Words<'_>), Vec<u8>> {
    let (mut expiry, mut fields) = (Expiry::Default, None);
    while let [option, rest @ ..] = args {
        args = rest;
        let unit = unit_of(option, clock);
        if option.eq_ignore_ascii_case(b"fields") {
            if fields.is_some() {
                return Err(FIELDS_TWICE.into());
            }
            fields = Some(take_fields("hgetex", &mut args, 1)?);
        } else if unit.is_none() && !option.eq_ignore_ascii_case(b"persist") {
            return Err(unknown(option));
        } else if expiry != Expiry::Default {
            let options = "EX, PX, EXAT, PXAT or PERSIST";
            return Err(format!("ERR Only one of {options} arguments can be specified").into());
        } else if let Some((unit, origin)) = unit {
            let time = args.split_off_first().ok_or("ERR missing expire time")?;
            expiry = Expiry::At(parse_time("hgetex", time, unit, origin)?);
        } else {
            expiry = Expiry::End;
        }
    }
    Ok((expiry, fields.ok_or(NO_FIELDS)?))
}

/// Removes `numfields` and that many fields of `width` words each from the front of `args`.
pub(super) fn take_fields<'a>(
    command: &str,
    args: &mut Words<'a>,
    width: usize,
) -> Result<Words<'a>, String> {
    let count = args.split_off_first();
    let count = count.ok_or_else(|| errors::wrong_number_of_arguments(command))?;
    let count = parse_count(count).ok_or(INVALID_COUNT)?;
    Ok(take(args, count * width)?)
}

fn parse_count(text: &[u8]) -> Option<usize> {
    let count = parse_integer(text).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    count.map(|count| count as usize)
}

fn take<'a>(args: &mut Words<'a>, count: usize) -> Result<Words<'a>, &'static str> {
    args.split_off(..count)
        .ok_or("ERR wrong number of arguments")
}

fn unknown(option: &[u8]) -> Vec<u8> {
    [b"ERR unknown argument: ", option].concat()
}
