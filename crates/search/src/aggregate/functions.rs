//! The functions that expressions can call.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use super::time::{self, Time};
use super::value::{Value, charge_copy, parse_number, quoted};
use crate::{Budget, Error};

/// The radius in meters that Redis uses.
const EARTH_RADIUS: f64 = 6_372_797.560_856;

#[derive(Debug)]
pub(super) struct Function {
    name: &'static str,
    body: Body,
}

#[derive(Debug)]
enum Body {
    /// Takes one number. Any other value gives NaN.
    Numeric(fn(f64) -> f64),
    /// Takes the seconds since 1970. Any other value gives null.
    Calendar(fn(Time) -> i64),
    /// Takes a number of arguments.
    General(RangeInclusive<usize>, General),
}

type General = fn(&Call<'_>, &mut Budget) -> Result<Value, Error>;

static FUNCTIONS: [Function; 29] = [
    numeric("abs", f64::abs),
    numeric("ceil", f64::ceil),
    numeric("exp", libm::exp),
    numeric("floor", f64::floor),
    numeric("log", libm::log),
    numeric("log2", libm::log2),
    numeric("sqrt", f64::sqrt),
    calendar("minute", |it| it.seconds - it.seconds % 60),
    calendar("hour", |it| it.seconds - it.seconds % 3_600),
    calendar("day", |it| it.seconds - it.seconds % time::DAY_SECONDS),
    calendar("month", Time::start_of_month),
    calendar("dayofweek", Time::day_of_week),
    calendar("dayofmonth", |it| it.day),
    calendar("dayofyear", Time::day_of_year),
    calendar("monthofyear", |it| it.month - 1),
    calendar("year", |it| it.year),
    general("timefmt", 1..=2, format_time),
    general("parsetime", 2..=2, parse_time),
    general("lower", 1..=1, |call, budget| {
        change_case(call, <[u8]>::make_ascii_lowercase, budget)
    }),
    general("upper", 1..=1, |call, budget| {
        change_case(call, <[u8]>::make_ascii_uppercase, budget)
    }),
    general("strlen", 1..=1, |call, _| {
        Ok(Value::Number(call.text(0)?.len() as f64))
    }),
    general("startswith", 2..=2, |call, _| {
        Ok(Value::boolean(call.text(0)?.starts_with(call.text(1)?)))
    }),
    general("contains", 2..=2, count_occurrences),
    general("substr", 3..=3, substring),
    general("format", 1..=usize::MAX, format),
    general("split", 1..=3, split),
    general("to_number", 1..=1, |call, _| {
        call.number(0).map(Value::Number)
    }),
    general("to_str", 1..=1, |call, budget| {
        Value::text(&call.arguments[0].to_text(), budget)
    }),
    general("geodistance", 2..=4, distance),
];

const fn numeric(name: &'static str, body: fn(f64) -> f64) -> Function {
    let body = Body::Numeric(body);
    Function { name, body }
}

const fn calendar(name: &'static str, body: fn(Time) -> i64) -> Function {
    let body = Body::Calendar(body);
    Function { name, body }
}

const fn general(name: &'static str, counts: RangeInclusive<usize>, body: General) -> Function {
    let body = Body::General(counts, body);
    Function { name, body }
}

impl Function {
    /// Finds the function for a call with `count` arguments.
    pub(super) fn named(name: &[u8], count: usize) -> Result<&'static Function, Error> {
        if name.eq_ignore_ascii_case(b"matched_terms") {
            return Err(Error::Unsupported("the function matched_terms".into()));
        }
        let found = FUNCTIONS
            .iter()
            .find(|it| name.eq_ignore_ascii_case(it.name.as_bytes()));
        let unknown = || Error::invalid(format!("Unknown function name '{}'", quoted(name)));
        let function = found.ok_or_else(unknown)?;
        let counts = match &function.body {
            Body::General(counts, _) => counts.clone(),
            Body::Numeric(_) | Body::Calendar(_) => 1..=1,
        };
        match counts.contains(&count) {
            true => Ok(function),
            false => Err(miscounted(function.name, counts, count)),
        }
    }

    /// The caller has checked the number of arguments, and has charged one pass over each.
    pub(super) fn call(
        &self,
        arguments: &[Cow<'_, Value>],
        budget: &mut Budget,
    ) -> Result<Value, Error> {
        budget.charge(4)?;
        let name = self.name;
        Ok(match &self.body {
            Body::Numeric(body) => Value::Number(arguments[0].to_number().map_or(f64::NAN, body)),
            Body::Calendar(body) => {
                let time = arguments[0]
                    .to_number()
                    .filter(|it| *it >= 0.0)
                    .and_then(Time::at);
                time.map_or(Value::Null, |it| Value::Number(body(it) as f64))
            }
            Body::General(_, body) => body(&Call { name, arguments }, budget)?,
        })
    }
}

/// Returns the error for a call with a wrong number of arguments.
pub(super) fn miscounted(name: &str, counts: RangeInclusive<usize>, count: usize) -> Error {
    let expected = match counts.into_inner() {
        (min, usize::MAX) => format!("at least {min}"),
        (min, max) if min == max => min.to_string(),
        (min, max) => format!("between {min} and {max}"),
    };
    Error::invalid(format!(
        "Function '{name}' expects {expected} arguments, but got {count}"
    ))
}

struct Call<'a> {
    name: &'static str,
    arguments: &'a [Cow<'a, Value>],
}

impl Call<'_> {
    fn text(&self, position: usize) -> Result<&[u8], Error> {
        match &*self.arguments[position] {
            Value::Text(text) => Ok(text),
            _ => Err(self.invalid(position, "a string")),
        }
    }

    fn text_or(&self, position: usize, default: &'static [u8]) -> Result<&[u8], Error> {
        match position < self.arguments.len() {
            true => self.text(position),
            false => Ok(default),
        }
    }

    fn number(&self, position: usize) -> Result<f64, Error> {
        self.arguments[position]
            .to_number()
            .ok_or_else(|| self.invalid(position, "a number"))
    }

    fn invalid(&self, position: usize, wanted: &str) -> Error {
        let name = self.name;
        Error::invalid(format!(
            "Invalid type for argument {position} in function '{name}'. Expected {wanted}"
        ))
    }
}

fn format_time(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let pattern = call.text_or(1, b"%FT%TZ")?;
    let Some(time) = call.arguments[0].to_number().and_then(Time::at) else {
        return Ok(Value::Null);
    };
    budget.charge(pattern.len() * time::GROWTH_MAX)?;
    budget.charge_bytes(pattern.len() * time::GROWTH_MAX)?;
    let mut text = Vec::new();
    time.write(pattern, &mut text);
    Ok(Value::Text(text))
}

fn parse_time(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let (text, pattern) = (call.text(0)?, call.text(1)?);
    budget.charge(pattern.len() * 4)?;
    Ok(time::parse(text, pattern).map_or(Value::Null, |it| Value::Number(it as f64)))
}

fn change_case(
    call: &Call<'_>,
    change: fn(&mut [u8]),
    budget: &mut Budget,
) -> Result<Value, Error> {
    let Ok(text) = call.text(0) else {
        return Ok(Value::Null);
    };
    charge_copy(text.len(), budget)?;
    let mut text = text.to_vec();
    change(&mut text);
    Ok(Value::Text(text))
}

/// Counts the places at which the second text begins in the first. They may overlap.
fn count_occurrences(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let (text, part) = (call.text(0)?, call.text(1)?);
    budget.charge((text.len() + part.len()) / 8)?;
    let (finder, mut start, mut count) = (memchr::memmem::Finder::new(part), 0, 0.0);
    while let Some(offset) = text.get(start..).and_then(|it| finder.find(it)) {
        budget.charge(1 + part.len() / 8)?;
        (start, count) = (start + offset + 1, count + 1.0);
    }
    Ok(Value::Number(count))
}

/// A negative offset counts from the end. A negative length leaves that many bytes out at the end.
fn substring(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let place = |number: f64, length: usize| match number <= -1.0 {
        true => length.saturating_sub(-number as usize),
        false => length.min(number as usize),
    };
    let text = call.text(0)?;
    let rest = &text[place(call.number(1)?, text.len())..];
    Value::text(&rest[..place(call.number(2)?, rest.len())], budget)
}

fn format(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let (mut pattern, mut values, mut text) =
        (call.text(0)?, call.arguments[1..].iter(), Vec::new());
    budget.charge(pattern.len() / 4)?;
    budget.charge_bytes(pattern.len())?;
    while let Some(offset) = memchr::memchr(b'%', pattern) {
        text.extend_from_slice(&pattern[..offset]);
        match pattern.get(offset + 1) {
            Some(b'%') => text.push(b'%'),
            Some(b's') => {
                let value = values
                    .next()
                    .ok_or(Error::invalid("Not enough arguments for format"))?;
                let part = if value.is_absent() {
                    b"(null)".into()
                } else {
                    value.to_text()
                };
                budget.charge(8)?;
                charge_copy(2 * part.len(), budget)?;
                text.extend_from_slice(&part);
            }
            Some(_) => return Err(Error::invalid("Unknown format specifier passed")),
            None => return Err(Error::invalid("Bad format string!")),
        }
        pattern = &pattern[offset + 2..];
    }
    text.extend_from_slice(pattern);
    Ok(Value::Text(text))
}

/// Cuts a text at each byte of the second argument, and trims the bytes of the third. Empty parts are dropped.
fn split(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    let set = |bytes: &[u8]| {
        let mut set = [false; 256];
        bytes.iter().for_each(|it| set[usize::from(*it)] = true);
        move |byte: &u8| set[usize::from(*byte)]
    };
    let (is_separator, is_trimmed) = (set(call.text_or(1, b",")?), set(call.text_or(2, b" ")?));
    let (text, mut parts) = (call.text(0)?, Vec::new());
    budget.charge(text.len() / 4)?;
    for part in text.split(is_separator) {
        let is_kept = |it: &u8| !is_trimmed(it);
        if let (Some(first), Some(last)) = (
            part.iter().position(is_kept),
            part.iter().rposition(is_kept),
        ) {
            parts.push(Value::text(&part[first..=last], budget)?);
        }
    }
    Ok(Value::List(parts))
}

/// Returns the meters between two places, to the centimeter. A place is `"longitude,latitude"` or two numbers.
fn distance(call: &Call<'_>, budget: &mut Budget) -> Result<Value, Error> {
    budget.charge(8)?;
    let mut degrees = Vec::new();
    for argument in call.arguments {
        let text: &[u8] = if let Value::Text(text) = &**argument {
            text
        } else {
            b""
        };
        match memchr::memchr2(b',', b' ', text) {
            Some(comma) => degrees.extend([&text[..comma], &text[comma + 1..]].map(parse_number)),
            None => degrees.push(argument.to_number()),
        }
    }
    let [Some(from_x), Some(from_y), Some(to_x), Some(to_y)] = degrees[..] else {
        return Err(Error::invalid("Invalid geo string"));
    };
    let [across, up] = [to_x - from_x, to_y - from_y].map(|it| libm::sin(it.to_radians() / 2.0));
    let narrowing = libm::cos(from_y.to_radians()) * libm::cos(to_y.to_radians());
    let angle = 2.0 * libm::asin((up * up + narrowing * across * across).min(1.0).sqrt());
    Ok(Value::Number(
        (angle * EARTH_RADIUS * 100.0).round() / 100.0,
    ))
}
