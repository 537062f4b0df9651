//! The writes on arrays.

use resp::Encoder;

use super::draft::Action;
use super::edit::{Change, Order, Progress, Round};
use super::job::{self, NOT_AN_ARRAY, or_stop};
use super::reply::{Part, Style};
use crate::data::values::json::{Array, ChildKey, Json, Stop};
use crate::runtime::WriteContext;
use crate::runtime::json_path::{Path, clamp_index};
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

fn array_of(value: &Json) -> Result<&Array, Stop> {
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
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    let change = Change {
        order: Order::Found,
        ..on_arrays("json.arrappend", args[1], &path, &args[3..])
    };
    change.run(context, out, |round| insert(&round, Ok));
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub(super) fn arrinsert(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    let index = or_stop!(out, job::integer(args[3]));
    let change = on_arrays("json.arrinsert", args[1], &path, &args[4..]);
    change.run(context, out, |round| {
        insert(&round, |length| {
            match index.unsigned_abs() > length as u64 {
                true => Err("ERR index out of bounds".into()),
                false => Ok(clamp_index(index, length)),
            }
        })
    });
}

/// Inserts the value of this round. `first_index` gets the length before the first round.
fn insert(
    round: &Round<'_>,
    first_index: impl FnOnce(usize) -> Result<usize, Stop>,
) -> Result<(Action, Progress), Stop> {
    round.target.charge_change();
    let length = array_of(round.target)?.len();
    let index = first_index(length - round.number)? + round.number;
    let progress = match round.values.len() - round.number {
        1 => Progress::Done(Part::length(length + 1)),
        _ => Progress::Continue,
    };
    Ok((
        Action::Insert(index, round.values[round.number].clone()),
        progress,
    ))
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
    let path = or_stop!(out, Path::parse_or_root(context.state(), rest.first()));
    if path.is_legacy && style != Style::Text {
        return out.error("Legacy paths are supported only with FORMAT STRINGS");
    }
    let index = rest.get(1).and_then(|it| parse_integer(it)).unwrap_or(-1);
    on_arrays("json.arrpop", args[1], &path, &[]).run(context, out, |round| {
        let array = array_of(round.target)?;
        let index = clamp_index(index, array.len()).min(array.len().saturating_sub(1));
        let Some(popped) = array.at(index).cloned() else {
            round.target.charge_change();
            return Ok((Action::Keep, Progress::Unchanged));
        };
        let action = Action::RemoveChild(ChildKey::Index(index));
        Ok((action, Progress::Done(style.part(popped))))
    });
}

/// `JSON.ARRTRIM key path start stop`
pub(super) fn arrtrim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    let start = or_stop!(out, job::integer(args[3]));
    let stop = or_stop!(out, job::integer(args[4]));
    on_arrays("json.arrtrim", args[1], &path, &[]).run(context, out, |round| {
        // Both ends change.
        (0..2).for_each(|_| round.target.charge_change());
        let length = array_of(round.target)?.len();
        let end = length.min(clamp_index(stop, length) + 1);
        let kept = clamp_index(start, length).min(end)..end;
        let progress = Progress::Done(Part::length(kept.len()));
        Ok((Action::Trim(kept), progress))
    });
}
