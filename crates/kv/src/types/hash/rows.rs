//! The rows of the command table for hashes.

use super::{commands, counters, expire, get_set_expire, random};
use crate::runtime::facts::{Growth, USUAL};
use crate::runtime::row::flag::{DENYOOM, FAST, WRITE};
use crate::runtime::row::{access, category, command, key, keys, noted};
use crate::runtime::{Bound, CommandSpec, Group, Propagation};

/// A command on the hash at the first argument.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Hash, since)
        .categories(&[category::HASH])
        .level(2)
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1000, "hset", -4, "2.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Sets fields of a hash.",
            "O(log N) for each field",
            "key field value [field value ...]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Request, commands::hset),
    row(1001, "hsetnx", 4, "2.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Sets a field of a hash unless it exists.",
            "O(log N)",
            "key field value",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Stated, commands::hsetnx),
    row(1002, "hmset", -4, "2.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Sets fields of a hash.",
            "O(log N) for each field",
            "key field value [field value ...]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Request, commands::hmset)
        .deprecated("4.0.0", "`HSET` with multiple field-value pairs"),
    row(1003, "hget", 3, "2.0.0")
        .flags(&[FAST])
        .docs("Replies a field of a hash.", "O(log N)", "key field")
        .reads_key(commands::hget),
    row(1004, "hmget", -3, "2.0.0")
        .flags(&[FAST])
        .docs(
            "Replies fields of a hash.",
            "O(log N) for each field",
            "key field [field ...]",
        )
        .reads_key(commands::hmget),
    row(1005, "hgetall", 2, "2.0.0")
        .docs("Replies all fields and values of a hash.", "O(N)", "key")
        .reads_key(commands::hgetall)
        .tips(&["nondeterministic_output_order"]),
    row(1006, "hdel", -3, "2.0.0")
        .flags(&[FAST])
        .docs(
            "Deletes fields of a hash.",
            "O(log N) for each field",
            "key field [field ...]",
        )
        .writes_key_bounded(key::REDUCE, Propagation::Stated, commands::hdel),
    row(1007, "hlen", 2, "2.0.0")
        .flags(&[FAST])
        .docs("Counts the fields of a hash.", "O(1)", "key")
        .inspects_key(commands::hlen),
    row(1008, "hstrlen", 3, "3.2.0")
        .flags(&[FAST])
        .docs(
            "Replies the length of a field's value.",
            "O(log N)",
            "key field",
        )
        .inspects_key(commands::hstrlen),
    row(1009, "hexists", 3, "2.0.0")
        .flags(&[FAST])
        .docs("Tells whether a hash has a field.", "O(log N)", "key field")
        .inspects_key(commands::hexists),
    row(1010, "hkeys", 2, "2.0.0")
        .docs("Replies all fields of a hash.", "O(N)", "key")
        .reads_key(commands::hkeys)
        .tips(&["nondeterministic_output_order"]),
    row(1011, "hvals", 2, "2.0.0")
        .docs("Replies all values of a hash.", "O(N)", "key")
        .reads_key(commands::hvals)
        .tips(&["nondeterministic_output_order"]),
    row(1012, "hincrby", 4, "2.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds to an integer in a field.",
            "O(log N)",
            "key field increment",
        )
        .writes_key_bounded(key::MODIFY, Propagation::Stated, counters::hincrby),
    row(1013, "hincrbyfloat", 4, "2.6.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds to a number in a field.",
            "O(log N)",
            "key field increment",
        )
        .bound(Bound::Values)
        .writes_key(key::MODIFY, Propagation::Stated, counters::hincrbyfloat),
    row(1014, "hrandfield", -2, "6.2.0")
        .docs(
            "Replies random fields of a hash.",
            "O(log N) for each field",
            "key [count [WITHVALUES]]",
        )
        .reads_key(random::hrandfield)
        .tips(&["nondeterministic_output"]),
    row(1015, "hscan", -3, "2.8.0")
        .docs(
            "Walks the fields of a hash.",
            "O(log N) for each call",
            "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
        )
        .reads_key(commands::hscan)
        .tips(&["nondeterministic_output"]),
    row(1016, "hgetdel", -5, "8.0.0")
        .flags(&[FAST])
        .docs(
            "Replies fields of a hash and deletes them.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .writes_key_bounded(key::TAKE, Propagation::Stated, commands::hgetdel),
    row(1017, "hexpire", -6, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Makes fields of a hash expire in seconds from now.",
            "O(log N) for each field",
            "key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        )
        .facts(&USUAL.grows(Growth::FieldExpiry))
        .writes_key_bounded(key::ALTER, Propagation::Stated, expire::hexpire),
    row(1018, "hpexpire", -6, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Makes fields of a hash expire in milliseconds from now.",
            "O(log N) for each field",
            "key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        )
        .facts(&USUAL.grows(Growth::FieldExpiry))
        .writes_key_bounded(key::ALTER, Propagation::Stated, expire::hpexpire),
    row(1019, "hexpireat", -6, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Makes fields of a hash expire at a Unix time in seconds.",
            "O(log N) for each field",
            "key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        )
        .facts(&USUAL.grows(Growth::FieldExpiry))
        .writes_key_bounded(key::ALTER, Propagation::Stated, expire::hexpireat),
    row(1020, "hpexpireat", -6, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Makes fields of a hash expire at a Unix time in milliseconds.",
            "O(log N) for each field",
            "key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        )
        .facts(&USUAL.grows(Growth::FieldExpiry))
        .writes_key_bounded(key::ALTER, Propagation::Stated, expire::hpexpireat),
    row(1021, "httl", -5, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Replies in how many seconds fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .reads_key(expire::httl)
        .tips(&["nondeterministic_output"]),
    row(1022, "hpttl", -5, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Replies in how many milliseconds fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .reads_key(expire::hpttl)
        .tips(&["nondeterministic_output"]),
    row(1023, "hexpiretime", -5, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Replies the Unix times in seconds at which fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .reads_key(expire::hexpiretime),
    row(1024, "hpexpiretime", -5, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Replies the Unix times in milliseconds at which fields of a hash expire.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .reads_key(expire::hpexpiretime),
    row(1025, "hpersist", -5, "7.4.0")
        .flags(&[FAST])
        .docs(
            "Keeps fields of a hash from expiring.",
            "O(log N) for each field",
            "key FIELDS numfields field [field ...]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Stated, expire::hpersist),
    row(1026, "hgetex", -5, "8.0.0")
        .flags(&[WRITE, FAST])
        .keys(&[noted(keys(1, 0, 1, access::MODIFY), "RW and UPDATE because it changes the TTL")])
        .docs(
            "Replies fields of a hash, and may change when they expire.",
            "O(log N) for each field",
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS numfields field [field ...]",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .facts(&USUAL.grows(Growth::FieldExpiryOption))
        .writes(get_set_expire::hgetex),
    row(1027, "hsetex", -6, "8.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Sets fields of a hash, and may make them expire.",
            "O(log N) for each field",
            "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]",
        )
        .newer_arguments(get_set_expire::hsetex_level)
        .writes_key_bounded(key::ALTER, Propagation::Stated, get_set_expire::hsetex),
];
