//! The rows of the command table for sets.

use super::{algebra, commands, random};
use crate::runtime::facts::{Growth, USUAL};
use crate::runtime::row::flag::{DENYOOM, FAST, MOVABLEKEYS, READONLY, WRITE};
use crate::runtime::row::{access, category, command, counted_keys, key, keys};
use crate::runtime::{Bound, CommandSpec, Group, Propagation};
use crate::syntax::KeySpec;

const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Set, since)
        .categories(&[category::SET])
        .level(2)
}

/// A destination, and then its sources.
const STORED: &[KeySpec] = &[
    keys(1, 0, 1, access::OVERWRITE),
    keys(2, -1, 1, access::READ),
];
const ANY_ORDER: &[&str] = &["nondeterministic_output_order"];
const RANDOM: &[&str] = &["nondeterministic_output"];

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1100, "sadd", -3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds members to a set.",
            "O(log N) for each member",
            "key member [member ...]",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, commands::sadd),
    row(1101, "srem", -3, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Removes members from a set.",
            "O(log N) for each member",
            "key member [member ...]",
        )
        .writes_key_bounded(key::REDUCE, Propagation::Request, commands::srem),
    row(1102, "smove", 4, "1.0.0")
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::EXTEND)])
        .docs(
            "Moves a member to another set.",
            "O(log N)",
            "source destination member",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .facts(&USUAL.grows(Growth::Destination))
        .writes(commands::smove),
    row(1103, "scard", 2, "1.0.0")
        .flags(&[FAST])
        .docs("Counts the members of a set.", "O(1)", "key")
        .inspects_key(commands::scard),
    row(1104, "sismember", 3, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Tells whether a set has a member.",
            "O(log N)",
            "key member",
        )
        .inspects_key(commands::sismember),
    row(1105, "smismember", -3, "6.2.0")
        .flags(&[FAST])
        .docs(
            "Tells which members a set has.",
            "O(log N) for each member",
            "key member [member ...]",
        )
        .reads_key(commands::smismember),
    row(1106, "smembers", 2, "1.0.0")
        .tips(ANY_ORDER)
        .docs("Replies all members of a set.", "O(N)", "key")
        .reads_key(algebra::smembers),
    row(1107, "sscan", -3, "2.8.0")
        .tips(RANDOM)
        .docs(
            "Walks the members of a set.",
            "O(log N) for each call",
            "key cursor [MATCH pattern] [COUNT count]",
        )
        .reads_key(commands::sscan),
    row(1108, "spop", -2, "1.0.0")
        .flags(&[FAST])
        .tips(RANDOM)
        .docs(
            "Takes random members out of a set.",
            "O(log N) for each member",
            "key [count]",
        )
        .bound(Bound::Count)
        .writes_key(key::TAKE, Propagation::Stated, random::spop),
    row(1109, "srandmember", -2, "1.0.0")
        .tips(RANDOM)
        .docs(
            "Replies random members of a set.",
            "O(log N) for each member",
            "key [count]",
        )
        .reads_key(random::srandmember),
    row(1110, "sinter", -2, "1.0.0")
        .flags(&[READONLY])
        .keys(&[keys(1, -1, 1, access::READ)])
        .tips(ANY_ORDER)
        .docs(
            "Replies the members that all sets have.",
            "O(N) of the smallest set, for each set",
            "key [key ...]",
        )
        .reads(algebra::sinter),
    row(1111, "sinterstore", -3, "1.0.0")
        .flags(&[WRITE, DENYOOM])
        .keys(STORED)
        .docs(
            "Stores the members that all sets have.",
            "O(N) of the smallest set, for each set",
            "destination key [key ...]",
        )
        .propagates(Propagation::Request)
        .writes(algebra::sinterstore),
    row(1112, "sintercard", -3, "7.0.0")
        .flags(&[READONLY, MOVABLEKEYS])
        .keys(&[counted_keys(1, 1, access::READ)])
        .docs(
            "Counts the members that all sets have.",
            "O(N) of the smallest set, for each set",
            "numkeys key [key ...] [LIMIT limit]",
        )
        .reads(algebra::sintercard),
    row(1113, "sunion", -2, "1.0.0")
        .flags(&[READONLY])
        .keys(&[keys(1, -1, 1, access::READ)])
        .tips(ANY_ORDER)
        .docs(
            "Replies the members of all sets.",
            "O(N) of all sets",
            "key [key ...]",
        )
        .reads(algebra::sunion),
    row(1114, "sunionstore", -3, "1.0.0")
        .flags(&[WRITE, DENYOOM])
        .keys(STORED)
        .docs(
            "Stores the members of all sets.",
            "O(N) of all sets",
            "destination key [key ...]",
        )
        .propagates(Propagation::Request)
        .writes(algebra::sunionstore),
    row(1115, "sdiff", -2, "1.0.0")
        .flags(&[READONLY])
        .keys(&[keys(1, -1, 1, access::READ)])
        .tips(ANY_ORDER)
        .docs(
            "Replies the members that only the first set has.",
            "O(N) of all sets",
            "key [key ...]",
        )
        .reads(algebra::sdiff),
    row(1116, "sdiffstore", -3, "1.0.0")
        .flags(&[WRITE, DENYOOM])
        .keys(STORED)
        .docs(
            "Stores the members that only the first set has.",
            "O(N) of all sets",
            "destination key [key ...]",
        )
        .propagates(Propagation::Request)
        .writes(algebra::sdiffstore),
];
