//! An XREAD without BLOCK reads each stream separately. This module finds its keys, and joins the replies of its parts.

use std::collections::BTreeSet;

use resp::{Encoder, Protocol, ReplyScanner, parse_i64};

use crate::replies;

use super::Part;

/// The length of the greatest id.
const ID_BYTES_MAX: usize = 41;

/// Returns the place of the first key, if the request can run in parts.
///
/// It cannot with a malformed id, because the first error in the order of the keys is the reply. Nor can it with a
/// repeated key, because a part's reply tells its streams apart only by name.
pub(super) fn first_key(args: &[&[u8]]) -> Option<usize> {
    let mut rest = args.get(1..)?;
    while let [option, count, others @ ..] = rest
        && option.eq_ignore_ascii_case(b"count")
        && parse_i64(count).is_some()
    {
        rest = others;
    }
    let (option, streams) = rest.split_first()?;
    let (keys, ids) = streams.split_at(streams.len() / 2);
    let is_divisible = option.eq_ignore_ascii_case(b"streams")
        && !keys.is_empty()
        && ids.iter().all(|id| is_id(id))
        && BTreeSet::from_iter(keys).len() == ids.len();
    is_divisible.then_some(args.len() - streams.len())
}

fn is_id(id: &[u8]) -> bool {
    let is_number = |text: &[u8]| {
        text.iter().all(u8::is_ascii_digit)
            && str::from_utf8(text).is_ok_and(|it| it.parse::<u64>().is_ok())
    };
    matches!(id, b"$" | b"+")
        || (id.len() <= ID_BYTES_MAX && id.splitn(2, |byte| *byte == b'-').all(is_number))
}

/// Puts the streams that have entries into the order of the request. `order` has each key, after the index of its part.
pub(super) fn join(parts: &[Part], order: &[(usize, Vec<u8>)], protocol: Protocol) -> Vec<u8> {
    let mut rests = Vec::from_iter(parts.iter().map(|part| replies::body(part.reply())));
    let found = Vec::from_iter(order.iter().filter_map(|(part, key)| {
        let rest = &mut rests[*part];
        // RESP2 has an array for each stream, and RESP3 an entry of a map.
        let (pair, value_count) = match protocol {
            Protocol::Resp2 => (replies::body(rest), 1),
            Protocol::Resp3 => (*rest, 2),
        };
        let name = replies::split(pair).next()?;
        if replies::contents(name) != key {
            return None;
        }
        let length = ReplyScanner::over(value_count).end(rest)?;
        rest.split_off(..length)
    }));
    let mut reply = Vec::new();
    let out = &mut Encoder::new(&mut reply, protocol);
    match (found.len(), protocol) {
        (0, _) => out.null_array(),
        (count, Protocol::Resp2) => out.array(count),
        (count, Protocol::Resp3) => out.map(count),
    }
    found.into_iter().for_each(|stream| out.raw(stream));
    reply
}
