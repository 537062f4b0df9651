//! Options that several commands share.

use super::{errors, parse_integer};

/// Parses the keys, end and count of LMPOP and ZMPOP, from `numkeys` on.
pub(crate) fn parse_mpop<'a, 'b, End>(
    args: &'a [&'b [u8]],
    parse_end: fn(&[u8]) -> Option<End>,
) -> Result<(&'a [&'b [u8]], End, usize), &'static str> {
    let positive = |text: &[u8], error| {
        let number = parse_integer(text).and_then(|number| usize::try_from(number).ok());
        number.filter(|number| *number > 0).ok_or(error)
    };
    let key_count = positive(args[0], "ERR numkeys should be greater than 0")?;
    let (keys, rest) = args[1..]
        .split_at_checked(key_count)
        .ok_or(errors::SYNTAX)?;
    let (end, options) = rest.split_first().ok_or(errors::SYNTAX)?;
    let end = parse_end(end).ok_or(errors::SYNTAX)?;
    let count = match options {
        [] => 1,
        [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"count") => {
            let count = positive(count, "ERR count should be greater than 0")?;
            if !rest.is_empty() {
                return Err(errors::SYNTAX);
            }
            count
        }
        _ => return Err(errors::SYNTAX),
    };
    Ok((keys, end, count))
}

/// Parses the `count [option]` of HRANDFIELD and ZRANDMEMBER. Also returns true if the option is given.
pub(crate) fn parse_pick_count(
    count: &[u8],
    options: &[&[u8]],
    option: &[u8],
    is_redis_8: bool,
) -> Result<(i64, bool), &'static str> {
    let count = parse_integer(count).ok_or(errors::NOT_AN_INTEGER)?;
    let is_too_many = count < -i64::MAX / 2 || (is_redis_8 && count > i64::MAX / 2);
    match options {
        _ if count == i64::MIN => Err(errors::NOT_A_COUNT),
        [] => Ok((count, false)),
        // With the option, the reply has two elements for each pick.
        [word] if word.eq_ignore_ascii_case(option) => match is_too_many {
            true => Err("ERR value is out of range"),
            false => Ok((count, true)),
        },
        _ => Err(errors::SYNTAX),
    }
}

/// Returns true if the options are valid for a flush: none, ASYNC or SYNC.
pub(crate) fn is_flush_mode(options: &[&[u8]]) -> bool {
    match options {
        [] => true,
        [mode] => mode.eq_ignore_ascii_case(b"async") || mode.eq_ignore_ascii_case(b"sync"),
        _ => false,
    }
}
