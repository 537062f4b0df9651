//! The rows of the command table for hashes.

use super::{commands, counters, expire, get_set_expire, random};
use crate::runtime::row::flag::{DENYOOM, FAST, READONLY, WRITE};
use crate::runtime::row::{access, category, command, keys};
use crate::runtime::{Bound, CommandSpec, Group, ReadHandler, WriteHandler};

/// A command on the hash at the first argument.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Hash, since)
        .categories(&[category::HASH])
        .level(2)
}

/// A row of a command that reads.
macro_rules! reads {
    ($id:expr, $name:expr, $arity:expr, $since:expr, [$($flag:expr),*], $handler:expr, $docs:expr) => {
        row($id, $name, $arity, $since)
            .flags(&[READONLY, $($flag),*])
            .keys(&[keys(1, 0, 1, access::READ)])
            .docs($docs.0, $docs.1, $docs.2)
            .reads($handler as ReadHandler)
    };
}

/// Returns the row of a write command with these key flags.
macro_rules! writes {
    ($id:expr, $name:expr, $arity:expr, $since:expr, [$($flag:expr),*], $access:expr, $bound:ident, $handler:expr, $docs:expr) => {
        row($id, $name, $arity, $since)
            .flags(&[WRITE, $($flag),*])
            .keys(&[keys(1, 0, 1, $access)])
            .docs($docs.0, $docs.1, $docs.2)
            .bound(Bound::$bound)
            .writes($handler as WriteHandler)
    };
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    writes!(
        1000,
        "hset",
        -4,
        "2.0.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        commands::hset,
        (
            "Sets fields of a hash.",
            "O(log N) for each field",
            "key field value [field value ...]"
        )
    ),
    writes!(
        1001,
        "hsetnx",
        4,
        "2.0.0",
        [DENYOOM, FAST],
        access::EXTEND,
        Arguments,
        commands::hsetnx,
        (
            "Sets a field of a hash unless it exists.",
            "O(log N)",
            "key field value"
        )
    ),
    writes!(
        1002,
        "hmset",
        -4,
        "2.0.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        commands::hmset,
        (
            "Sets fields of a hash.",
            "O(log N) for each field",
            "key field value [field value ...]"
        )
    )
    .deprecated("4.0.0", "`HSET` with multiple field-value pairs"),
    reads!(
        1003,
        "hget",
        3,
        "2.0.0",
        [FAST],
        commands::hget,
        ("Replies a field of a hash.", "O(log N)", "key field")
    ),
    reads!(
        1004,
        "hmget",
        -3,
        "2.0.0",
        [FAST],
        commands::hmget,
        (
            "Replies fields of a hash.",
            "O(log N) for each field",
            "key field [field ...]"
        )
    ),
    reads!(
        1005,
        "hgetall",
        2,
        "2.0.0",
        [],
        commands::hgetall,
        ("Replies all fields and values of a hash.", "O(N)", "key")
    )
    .tips(&["nondeterministic_output_order"]),
    writes!(
        1006,
        "hdel",
        -3,
        "2.0.0",
        [FAST],
        access::REDUCE,
        Arguments,
        commands::hdel,
        (
            "Deletes fields of a hash.",
            "O(log N) for each field",
            "key field [field ...]"
        )
    ),
    reads!(
        1007,
        "hlen",
        2,
        "2.0.0",
        [FAST],
        commands::hlen,
        ("Counts the fields of a hash.", "O(1)", "key")
    )
    .keys(&[keys(1, 0, 1, access::INSPECT)]),
    reads!(
        1008,
        "hstrlen",
        3,
        "3.2.0",
        [FAST],
        commands::hstrlen,
        (
            "Replies the length of a field's value.",
            "O(log N)",
            "key field"
        )
    )
    .keys(&[keys(1, 0, 1, access::INSPECT)]),
    reads!(
        1009,
        "hexists",
        3,
        "2.0.0",
        [FAST],
        commands::hexists,
        ("Tells whether a hash has a field.", "O(log N)", "key field")
    )
    .keys(&[keys(1, 0, 1, access::INSPECT)]),
    reads!(
        1010,
        "hkeys",
        2,
        "2.0.0",
        [],
        commands::hkeys,
        ("Replies all fields of a hash.", "O(N)", "key")
    )
    .tips(&["nondeterministic_output_order"]),
    reads!(
        1011,
        "hvals",
        2,
        "2.0.0",
        [],
        commands::hvals,
        ("Replies all values of a hash.", "O(N)", "key")
    )
    .tips(&["nondeterministic_output_order"]),
    writes!(
        1012,
        "hincrby",
        4,
        "2.0.0",
        [DENYOOM, FAST],
        access::MODIFY,
        Arguments,
        counters::hincrby,
        (
            "Adds to an integer in a field.",
            "O(log N)",
            "key field increment"
        )
    ),
    writes!(
        1013,
        "hincrbyfloat",
        4,
        "2.6.0",
        [DENYOOM, FAST],
        access::MODIFY,
        Values,
        counters::hincrbyfloat,
        (
            "Adds to a number in a field.",
            "O(log N)",
            "key field increment"
        )
    ),
    reads!(
        1014,
        "hrandfield",
        -2,
        "6.2.0",
        [],
        random::hrandfield,
        (
            "Replies random fields of a hash.",
            "O(log N) for each field",
            "key [count [WITHVALUES]]"
        )
    )
    .tips(&["nondeterministic_output"]),
    reads!(
        1015,
        "hscan",
        -3,
        "2.8.0",
        [],
        commands::hscan,
        (
            "Walks the fields of a hash.",
            "O(log N) for each call",
            "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
        )
    )
    .tips(&["nondeterministic_output"]),
    writes!(
        1016,
        "hgetdel",
        -5,
        "8.0.0",
        [FAST],
        access::TAKE,
        Arguments,
        commands::hgetdel,
        (
            "Replies fields of a hash and deletes them.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1017,
        "hexpire",
        -6,
        "7.4.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        expire::hexpire,
        (
            "Makes fields of a hash expire in seconds from now.",
            "O(log N) for each field",
            "key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1018,
        "hpexpire",
        -6,
        "7.4.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        expire::hpexpire,
        (
            "Makes fields of a hash expire in milliseconds from now.",
            "O(log N) for each field",
            "key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1019,
        "hexpireat",
        -6,
        "7.4.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        expire::hexpireat,
        (
            "Makes fields of a hash expire at a Unix time in seconds.",
            "O(log N) for each field",
            "key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1020,
        "hpexpireat",
        -6,
        "7.4.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        expire::hpexpireat,
        (
            "Makes fields of a hash expire at a Unix time in milliseconds.",
            "O(log N) for each field",
            "key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        )
    ),
    reads!(
        1021,
        "httl",
        -5,
        "7.4.0",
        [FAST],
        expire::httl,
        (
            "Replies in how many seconds fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    )
    .tips(&["nondeterministic_output"]),
    reads!(
        1022,
        "hpttl",
        -5,
        "7.4.0",
        [FAST],
        expire::hpttl,
        (
            "Replies in how many milliseconds fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    )
    .tips(&["nondeterministic_output"]),
    reads!(
        1023,
        "hexpiretime",
        -5,
        "7.4.0",
        [FAST],
        expire::hexpiretime,
        (
            "Replies the Unix times in seconds at which fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    ),
    reads!(
        1024,
        "hpexpiretime",
        -5,
        "7.4.0",
        [FAST],
        expire::hpexpiretime,
        (
            "Replies the Unix times in milliseconds at which fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1025,
        "hpersist",
        -5,
        "7.4.0",
        [FAST],
        access::ALTER,
        Arguments,
        expire::hpersist,
        (
            "Keeps fields of a hash from expiring.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1026,
        "hgetex",
        -5,
        "8.0.0",
        [FAST],
        access::MODIFY,
        Values,
        get_set_expire::hgetex,
        (
            "Replies fields of a hash, and may change when they expire.",
            "O(log N) for each field",
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS numfields field [field ...]"
        )
    ),
    writes!(
        1027,
        "hsetex",
        -6,
        "8.0.0",
        [DENYOOM, FAST],
        access::ALTER,
        Arguments,
        get_set_expire::hsetex,
        (
            "Sets fields of a hash, and may make them expire.",
            "O(log N) for each field",
            "key [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]"
        )
    ),
];
