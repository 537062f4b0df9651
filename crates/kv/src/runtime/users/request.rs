//! The keys, channels and databases that a request touches.
//!
//! Key specifications find most keys. Those that search for a keyword are misled when the keyword is repeated, or is
//! the name of a key or group. So the options of such commands are walked here as their handlers walk them.

use std::ops::Range;

use crate::runtime::{CommandSpec, ShardRule, command_keys_and_flags};
use crate::syntax::KeyFlags;

/// The options of a command that take values, with the number of values.
type Options = &'static [(&'static str, usize)];

const SORT: Options = &[("by", 1), ("get", 1), ("store", 1), ("limit", 2)];
const GEORADIUS: Options = &[("count", 1), ("store", 1), ("storedist", 1)];
const MIGRATE: Options = &[("auth", 1), ("auth2", 2), ("keys", 1)];
const XREADGROUP: Options = &[
    ("group", 2),
    ("count", 1),
    ("block", 1),
    ("claim", 1),
    ("streams", 1),
];

/// The places of a request's keys, and how each is used. A malformed request has none: its handler refuses it.
pub(in crate::runtime) fn keys(spec: &CommandSpec, args: &[&[u8]]) -> Vec<(usize, KeyFlags)> {
    let with_destination = |first, known| {
        let stores = options(args, first, known).filter(|(name, _)| name.starts_with("store"));
        let destination = stores.last().map(|(_, place)| (place, KeyFlags::UPDATE));
        std::iter::once((1, KeyFlags::ACCESS))
            .chain(destination)
            .collect()
    };
    match spec.name {
        _ if !spec.accepts_argument_count(args.len()) => Vec::new(),
        "sort" => with_destination(2, SORT),
        "georadius" => with_destination(6, GEORADIUS),
        "georadiusbymember" => with_destination(5, GEORADIUS),
        "migrate" => {
            let list = options(args, 6, MIGRATE).find(|(name, _)| *name == "keys");
            let places = list.map_or(3..4, |(_, first)| first..args.len());
            places
                .map(|place| (place, KeyFlags::ACCESS | KeyFlags::DELETE))
                .collect()
        }
        "xreadgroup" => {
            let streams = options(args, 1, XREADGROUP).find(|(name, _)| *name == "streams");
            let first = streams.map_or(args.len(), |(_, place)| place);
            let places = first..first.midpoint(args.len());
            places.map(|place| (place, KeyFlags::ACCESS)).collect()
        }
        _ => command_keys_and_flags(spec, args).unwrap_or_default(),
    }
}

/// The places of the channels that a request publishes or subscribes to.
pub(super) fn channels(spec: &CommandSpec, args: &[&[u8]]) -> Range<usize> {
    match spec.name {
        "publish" | "spublish" => 1..args.len().min(2),
        "subscribe" | "ssubscribe" | "psubscribe" => 1..args.len(),
        _ => 0..0,
    }
}

/// Returns the arguments that name a database, except that of SELECT.
pub(super) fn databases<'a>(spec: &CommandSpec, args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    match (spec.shard_rule, args) {
        (ShardRule::SwapDatabases, [_, both @ ..]) => both.to_vec(),
        (ShardRule::MoveToDatabase, [_, _, target]) => vec![*target],
        (ShardRule::CopyToDatabase, _) => {
            let places = options(args, 3, &[("db", 1)]);
            places.map(|(_, place)| args[place]).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns true for the form STATUS of a command whose other forms change the cluster.
pub(super) fn only_shows_status(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    spec.shard_rule == ShardRule::Status
        && matches!(args, [_, _, form] if form.eq_ignore_ascii_case(b"status"))
}

/// The first option of SORT that reads keys which no argument names.
pub(super) fn sort_lookup(spec: &CommandSpec, args: &[&[u8]]) -> Option<&'static str> {
    if !matches!(spec.name, "sort" | "sort_ro") {
        return None;
    }
    options(args, 2, SORT).find_map(|(name, place)| match name {
        "by" if args[place].contains(&b'*') => Some("BY"),
        "get" => Some("GET"),
        _ => None,
    })
}

/// Yields the known options from `args[first]` on, each with the place of its first value.
fn options(
    args: &[&[u8]],
    first: usize,
    known: Options,
) -> impl Iterator<Item = (&'static str, usize)> {
    let mut next = first;
    (first..args.len().saturating_sub(1)).filter_map(move |place| {
        let is_here =
            |name: &str| place >= next && args[place].eq_ignore_ascii_case(name.as_bytes());
        let (name, value_count) = known.iter().find(|(name, _)| is_here(name))?;
        next = place + 1 + value_count;
        Some((*name, place + 1))
    })
}
