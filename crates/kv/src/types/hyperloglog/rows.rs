//! The rows of the command table for HyperLogLogs.

use super::{commands, debug};
use crate::runtime::facts::UNAUDITED;
use crate::runtime::row::flag::{ADMIN, DENYOOM, FAST, READONLY, WRITE};
use crate::runtime::row::{access, category, key, keys, noted};
use crate::runtime::{CommandSpec, Group, Propagation};

/// Begins the row of a command on HyperLogLogs, which came with level 2.
const fn command(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    crate::runtime::row::command(id, name, arity)
        .level(2)
        .in_group(Group::HyperLogLog, "2.8.9")
        .categories(&[category::HYPERLOGLOG])
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    command(1500, "pfadd", -2)
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds elements to a HyperLogLog.",
            "O(1) for each element",
            "key [element [element ...]]",
        )
        .writes_key(key::EXTEND, Propagation::Request, commands::pfadd),
    command(1501, "pfcount", -2)
        .flags(&[READONLY])
        .keys(&[noted(
            keys(1, -1, 1, access::ESTIMATE),
            "RW because it may change the internal representation of the key, and propagate to replicas",
        )])
        .docs(
            "Estimates how many different elements were added to one or more HyperLogLogs.",
            "O(N), N being the number of keys, each of which costs some ten microseconds",
            "key [key ...]",
        )
        .reads(commands::pfcount),
    command(1502, "pfmerge", -2)
        .flags(&[WRITE, DENYOOM])
        .keys(&[
            keys(1, 0, 1, access::MERGE),
            keys(2, -1, 1, access::READ),
        ])
        .docs(
            "Adds the elements of several HyperLogLogs to another one.",
            "O(N), N being the number of keys, each of which costs some ten microseconds",
            "destkey [sourcekey [sourcekey ...]]",
        )
        .writes(commands::pfmerge),
    command(1503, "pfdebug", 3)
        .flags(&[WRITE, DENYOOM, ADMIN])
        .keys(&[keys(2, 0, 1, access::ESTIMATE)])
        .docs(
            "Shows how a HyperLogLog is kept, or makes it dense.",
            "O(N), N being the length of the string",
            "<GETREG | DECODE | ENCODING | TODENSE> key",
        )
        .facts(&UNAUDITED)
        .writes(debug::pfdebug),
    command(1504, "pfselftest", 1)
        .flags(&[ADMIN])
        .docs(
            "Tests the estimates of HyperLogLogs.",
            "O(1), some milliseconds",
            "",
        )
        .facts(&UNAUDITED)
        .reads(debug::pfselftest),
];
