//! Ranges of a sorted set: by rank, by score, by name.

use std::ops::Range;

use crate::data::ZSetValue;
use crate::syntax::{errors, index_range, parse_bound, parse_integer};

/// The kind of a range's bounds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RangeKind {
    Rank,
    Score,
    Name,
}

/// A range as a client gives it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Bounds<'a> {
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    Names(Bound<Name<'a>>, Bound<Name<'a>>),
}

/// One end of a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound<T> {
    value: T,
    is_included: bool,
}

/// A member, or a bound before or after all members.
#[derive(Clone, Copy, Debug)]
pub(super) enum Name<'a> {
    First,
    Last,
    Member(&'a [u8]),
}

impl<'a> Bounds<'a> {
    /// Reads the lower and the upper end of a range.
    pub(super) fn parse(
        kind: RangeKind,
        min: &'a [u8],
        max: &'a [u8],
    ) -> Result<Bounds<'a>, &'static str> {
        match kind {
            RangeKind::Rank => match (parse_integer(min), parse_integer(max)) {
                (Some(start), Some(stop)) => Ok(Bounds::Ranks(start, stop)),
                _ => Err(errors::NOT_AN_INTEGER),
            },
            RangeKind::Score => match (parse_score(min), parse_score(max)) {
                (Some(min), Some(max)) => Ok(Bounds::Scores(min, max)),
                _ => Err("ERR min or max is not a float"),
            },
            RangeKind::Name => match (parse_name(min), parse_name(max)) {
                (Some(min), Some(max)) => Ok(Bounds::Names(min, max)),
                _ => Err("ERR min or max not valid string range item"),
            },
        }
    }

    /// The places of the members in the range.
    pub(super) fn places(&self, zset: &ZSetValue) -> Range<usize> {
        let (start, end) = match *self {
            Bounds::Ranks(start, stop) => return index_range(start, stop, zset.len()),
            Bounds::Scores(min, max) => (
                place_of_score(zset, min.value, !min.is_included),
                place_of_score(zset, max.value, max.is_included),
            ),
            Bounds::Names(min, max) => (
                place_of_name(zset, min.value, !min.is_included),
                place_of_name(zset, max.value, max.is_included),
            ),
        };
        start..end.max(start)
    }
}

fn parse_score(text: &[u8]) -> Option<Bound<f64>> {
    let excluded = text.strip_prefix(b"(");
    Some(Bound {
        value: parse_bound(excluded.unwrap_or(text))?,
        is_included: excluded.is_none(),
    })
}

fn parse_name(text: &[u8]) -> Option<Bound<Name<'_>>> {
    let value = match text {
        // Redis compares C strings here.
        [b'-'] | [b'-', 0, ..] => Name::First,
        [b'+'] | [b'+', 0, ..] => Name::Last,
        [b'[' | b'(', member @ ..] => Name::Member(member),
        _ => return None,
    };
    Some(Bound {
        value,
        is_included: text[0] != b'(',
    })
}

/// The number of members with a lesser score, or, if `is_behind`, with a score that is not greater.
fn place_of_score(zset: &ZSetValue, score: f64, is_behind: bool) -> usize {
    if is_behind && score == f64::INFINITY {
        return zset.len();
    }
    let score = if is_behind { score.next_up() } else { score };
    zset.place(score, b"").unwrap_or_else(|place| place)
}

/// The number of members before a name, with the member of this name if `is_behind`. All members should have one score,
/// as Redis demands it.
fn place_of_name(zset: &ZSetValue, name: Name<'_>, is_behind: bool) -> usize {
    let Name::Member(member) = name else {
        return if matches!(name, Name::First) {
            0
        } else {
            zset.len()
        };
    };
    let Some((_, score)) = zset.at(0) else {
        return 0;
    };
    if zset
        .at(zset.len() - 1)
        .is_some_and(|(_, last)| last != score)
    {
        return search_names(zset, |other| {
            other < member || (is_behind && other == member)
        });
    }
    match zset.place(score, member) {
        Ok(place) => place + usize::from(is_behind),
        Err(place) => place,
    }
}

/// A binary search that ignores scores. It agrees with Redis if the names rise together with the scores.
fn search_names(zset: &ZSetValue, is_before: impl Fn(&[u8]) -> bool) -> usize {
    let (mut low, mut high) = (0, zset.len());
    while low < high {
        let middle = low.midpoint(high);
        match zset.at(middle).is_some_and(|(name, _)| is_before(name)) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}
