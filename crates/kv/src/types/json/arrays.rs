//! The writes on arrays.

use resp::Encoder;

use super::edit::{Change, Order, Progress};
use super::job::{self, NOT_AN_ARRAY, or_stop};
use super::path::{Path, clamp_index};
use super::reply::{Part, Style};
use crate::data::values::json::{Array, Json, Stop};
use crate::runtime::WriteContext;
use crate::syntax::{errors, parse_integer};

/// Describes a command on the arrays at a path.
fn on_arrays<'a>(
    event: &'static str,
    key: &'a [u8],
    path: &'a Path,
    texts: &'a [&'a [u8]],
) -> Change<'a> {
    Change {
        event,
        key,
        path,
        texts,
        accepts: |value| matches!(value, Json::Array(_)),
        order: Order::InnerFirst,
        legacy_error: NOT_AN_ARRAY,
    }
}

/// Returns the array that is about to change, and charges for that.
fn changing(value: &mut Json) -> Result<&mut Array, Stop> {
    value.charge_change();
    match value {
        Json::Array(array) => Ok(array),
        _ => Err(NOT_AN_ARRAY.into()),
    }
}

/// `JSON.ARRAPPEND key path value [value ...]`
pub(super) fn arrappend(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() < 4 {
        return out.error(errors::wrong_number_of_arguments("json.arrappend"));
    }
    let path = or_stop!(out, Path::parse(args[2]));
    let change = Change {
        order: Order::Found,
        ..on_arrays("json.arrappend", args[1], &path, &args[3..])
    };
    change.run(context, out, |value, values, round| {
        let array = changing(value)?;
        Ok(insert(array, array.len(), &values[round..]))
    });
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub(super) fn arrinsert(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(args[2]));
    let index = or_stop!(out, job::integer(args[3]));
    let change = on_arrays("json.arrinsert", args[1], &path, &args[4..]);
    change.run(context, out, |value, values, round| {
        let array = changing(value)?;
        let first_length = array.len() - round;
        if index.unsigned_abs() > first_length as u64 {
            return Err("ERR index out of bounds".into());
        }
        let index = clamp_index(index, first_length) + round;
        Ok(insert(array, index, &values[round..]))
    });
}

/// Inserts the first of the remaining values.
fn insert(array: &mut Array, index: usize, values: &[Json]) -> Progress {
    array.insert(index, values[0].clone());
    match values.len() {
        1 => Progress::Done(Part::length(array.len())),
        _ => Progress::Continue,
    }
}

/// `JSON.ARRPOP key [FORMAT format] [path [index]]`. Other replicas do not know the client's protocol,
/// so FORMAT works in RESP2 too.
pub(super) fn arrpop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (style, rest) = match &args[2..] {
        [option, name, rest @ ..] if option.eq_ignore_ascii_case(b"format") => {
            (or_stop!(out, Style::parse(name, b"STRINGS")), rest)
        }
        rest => (Style::Text, rest),
    };
    let path = or_stop!(out, Path::parse_or_root(rest.first()));
    if path.is_legacy && style != Style::Text {
        return out.error("Legacy paths are supported only with FORMAT STRINGS");
    }
    let index = rest.get(1).and_then(|it| parse_integer(it)).unwrap_or(-1);
    on_arrays("json.arrpop", args[1], &path, &[]).run(context, out, |value, _, _| {
        let array = changing(value)?;
        let index = clamp_index(index, array.len()).min(array.len().saturating_sub(1));
        let Some(popped) = array.at(index).cloned() else {
            return Ok(Progress::Unchanged);
        };
        array.remove(index..index + 1);
        Ok(Progress::Done(style.part(popped)))
    });
}

/// `JSON.ARRTRIM key path start stop`
pub(super) fn arrtrim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(args[2]));
    let start = or_stop!(out, job::integer(args[3]));
    let stop = or_stop!(out, job::integer(args[4]));
    on_arrays("json.arrtrim", args[1], &path, &[]).run(context, out, |value, _, _| {
        // Both ends change.
        value.charge_change();
        let array = changing(value)?;
        let length = array.len();
        let end = length.min(clamp_index(stop, length) + 1);
        array.remove(end..length);
        array.remove(0..clamp_index(start, length).min(end));
        Ok(Progress::Done(Part::length(array.len())))
    });
}
