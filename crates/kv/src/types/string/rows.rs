//! The rows of the command table for strings.

use super::{commands, counters, digest, increx, lcs, ranges};
use crate::runtime::facts::{Growth, Opens, USUAL};
use crate::runtime::row::flag::{DENYOOM, FAST, MOVABLEKEYS, READONLY, WRITE};
use crate::runtime::row::{Equivalent, access, category, command, counted_keys, key, keys, noted};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};

/// Begins the row of a command on strings.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::String, since)
        .categories(&[category::STRING])
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(100, "get", 2, "1.0.0")
        .flags(&[FAST])
        .docs("Replies the string at a key.", "O(1)", "key")
        .reads_key(commands::get),
    row(101, "set", -3, "1.0.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[noted(
            keys(1, 0, 1, access::SET),
            "RW and ACCESS due to the optional `GET` argument",
        )])
        .docs(
            "Sets a key to a string, whatever it held, under conditions and with an \
             expiry if asked.",
            "O(1)",
            "key value [NX | XX | IFEQ comparison-value | IFNE comparison-value | IFDEQ digest | \
             IFDNE digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
             PXAT unix-time-milliseconds | KEEPTTL]",
        )
        .newer_arguments(commands::set_level)
        .bound(Bound::Arguments)
        .facts(&USUAL.grows(Growth::Lock))
        .writes(commands::set),
    row(102, "setnx", 3, "1.0.0")
        .flags(&[WRITE, DENYOOM, FAST])
        .keys(&[keys(1, 0, 1, access::CREATE)])
        .docs(
            "Sets a key to a string unless the key exists.",
            "O(1)",
            "key value",
        )
        .bound(Bound::Arguments)
        .writes(commands::setnx),
    row(103, "setex", 4, "2.0.0")
        .flags(&[DENYOOM])
        .docs(
            "Sets a key to a string that expires after some seconds.",
            "O(1)",
            "key seconds value",
        )
        .writes_key_bounded(key::OVERWRITE, Propagation::Results, commands::setex),
    row(104, "psetex", 4, "2.6.0")
        .flags(&[DENYOOM])
        .docs(
            "Sets a key to a string that expires after some milliseconds.",
            "O(1)",
            "key milliseconds value",
        )
        .writes_key_bounded(key::OVERWRITE, Propagation::Results, commands::psetex),
    row(105, "getset", 3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .deprecated("6.2.0", "SET with the GET argument")
        .docs(
            "Sets a key to a string and replies the string it held before.",
            "O(1)",
            "key value",
        )
        .writes_key_bounded(key::MODIFY, Propagation::Results, commands::getset),
    row(106, "getdel", 2, "6.2.0")
        .flags(&[FAST])
        .docs(
            "Replies the string at a key and deletes the key.",
            "O(1)",
            "key",
        )
        .writes_key_bounded(key::TAKE, Propagation::Results, commands::getdel),
    row(107, "getex", -2, "6.2.0")
        .flags(&[WRITE, FAST])
        .keys(&[noted(
            keys(1, 0, 1, access::MODIFY),
            "RW and UPDATE because it changes the TTL",
        )])
        .docs(
            "Replies the string at a key and changes its expiry.",
            "O(1)",
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | PERSIST]",
        )
        .bound(Bound::Values)
        .facts(&USUAL.grows(Growth::ExpiryOption))
        .writes(commands::getex),
    row(108, "mget", -2, "1.0.0")
        .flags(&[READONLY, FAST])
        .keys(&[keys(1, -1, 1, access::READ)])
        .tips(&["request_policy:multi_shard"])
        .docs(
            "Replies the strings at several keys.",
            "O(N), N being the number of keys",
            "key [key ...]",
        )
        .shards(ShardRule::SplitValues)
        .reads(commands::mget),
    row(109, "mset", -3, "1.0.1")
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, -1, 2, access::OVERWRITE)])
        .tips(&[
            "request_policy:multi_shard",
            "response_policy:all_succeeded",
        ])
        .docs(
            "Sets several keys to strings, all at once.",
            "O(N), N being the number of keys",
            "key value [key value ...]",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .shards(ShardRule::SplitSum)
        .writes(commands::mset),
    row(110, "msetnx", -3, "1.0.1")
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, -1, 2, access::CREATE)])
        .docs(
            "Sets several keys to strings, unless any of them exists.",
            "O(N), N being the number of keys",
            "key value [key value ...]",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .writes(commands::msetnx),
    row(111, "append", 3, "2.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds bytes to the end of the string at a key, creating it if need be.",
            "O(M), M being the length of what is added",
            "key value",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, ranges::append),
    row(112, "strlen", 2, "2.2.0")
        .flags(&[FAST])
        .docs("Replies the length of the string at a key.", "O(1)", "key")
        .inspects_key(commands::strlen),
    row(113, "getrange", 4, "2.4.0")
        .docs(
            "Replies a part of the string at a key.",
            "O(M), M being the length of the reply",
            "key start end",
        )
        .reads_key(ranges::getrange),
    row(114, "substr", 4, "1.0.0")
        .deprecated("2.0.0", "GETRANGE")
        .docs(
            "Replies a part of the string at a key.",
            "O(M), M being the length of the reply",
            "key start end",
        )
        .reads_key(ranges::substr),
    row(115, "setrange", 4, "2.2.0")
        .flags(&[DENYOOM])
        .docs(
            "Overwrites a part of the string at a key, padding with zero bytes up \
             to it.",
            "O(M), M being the length of what is written",
            "key offset value",
        )
        .bound(Bound::Length(ranges::setrange_length))
        .writes_key(key::ALTER, Propagation::Request, ranges::setrange),
    row(116, "incr", 2, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs("Adds one to the integer at a key.", "O(1)", "key")
        .writes_key_bounded(key::MODIFY, Propagation::Request, counters::incr),
    row(117, "decr", 2, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs("Takes one from the integer at a key.", "O(1)", "key")
        .writes_key_bounded(key::MODIFY, Propagation::Request, counters::decr),
    row(118, "incrby", 3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds a number to the integer at a key.",
            "O(1)",
            "key increment",
        )
        .writes_key_bounded(key::MODIFY, Propagation::Request, counters::incrby),
    row(119, "decrby", 3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Takes a number from the integer at a key.",
            "O(1)",
            "key decrement",
        )
        .writes_key_bounded(key::MODIFY, Propagation::Request, counters::decrby),
    row(120, "incrbyfloat", 3, "2.6.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds a decimal fraction to the number at a key.",
            "O(1)",
            "key increment",
        )
        .bound(Bound::Values)
        .writes_key(key::MODIFY, Propagation::Results, counters::incrbyfloat),
    row(121, "lcs", -3, "7.0.0")
        .flags(&[READONLY])
        .keys(&[keys(1, 1, 1, access::READ)])
        .docs(
            "Finds the longest common subsequence of the strings at two keys.",
            "O(N*M), N and M being the lengths of the strings",
            "key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]",
        )
        .reads(lcs::lcs),
    row(122, "delifeq", 3, "9.0.0")
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, 0, 1, access::REMOVE)])
        .docs(
            "Deletes a key if it holds exactly this string: the safe release of a \
             lock (Valkey 9.0).",
            "O(1)",
            "key value",
        )
        .bound(Bound::Arguments)
        .like(Equivalent::Delex)
        .facts(&USUAL.opens(Opens::Always))
        .writes(commands::delifeq),
    row(123, "msetex", -4, "8.4.0")
        .level(2)
        .flags(&[WRITE, DENYOOM, MOVABLEKEYS])
        .keys(&[counted_keys(1, 2, access::OVERWRITE)])
        .tips(&[
            "request_policy:multi_shard",
            "response_policy:all_succeeded",
        ])
        .docs(
            "Sets several keys to strings, all at once, under one condition and with one \
             expiry if asked.",
            "O(N), N being the number of keys",
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | \
             EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        )
        .bound(Bound::Arguments)
        .writes(commands::msetex),
    row(124, "increx", -2, "8.8.0")
        .level(2)
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds to the number at a key within bounds, and may make the key expire.",
            "O(1)",
            "key [BYFLOAT increment | BYINT increment] [LBOUND lowerbound] [UBOUND upperbound] \
             [SATURATE] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | PERSIST] [ENX]",
        )
        .bound(Bound::Values)
        .writes_key(key::MODIFY, Propagation::Results, increx::increx),
];

/// The rows of the commands on digests.
pub(crate) static DIGEST_ROWS: &[CommandSpec] = &[
    row(1870, "delex", -2, "8.4.0")
        .level(5)
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, 0, 1, access::REMOVE_IF)])
        .docs(
            "Deletes a key if its string or its digest meets a condition.",
            "O(1), or O(N) for a digest, N being the length of the string",
            "key [IFEQ comparison-value | IFNE comparison-value | IFDEQ digest | IFDNE digest]",
        )
        .bound(Bound::Values)
        .writes(digest::delex),
    row(1871, "digest", 2, "8.4.0")
        .level(5)
        .flags(&[FAST])
        .docs(
            "Replies the XXH3 digest of the string at a key.",
            "O(N), N being the length of the string",
            "key",
        )
        .reads_key(digest::digest),
];
