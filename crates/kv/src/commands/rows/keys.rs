//! Keys of every type: existence, names, iteration, expiry.

use crate::commands::{dump, expire, keys, scan, server_data, sort};
use crate::runtime::facts::{Growth, Opens, USUAL};
use crate::runtime::row::flag::{ASKING, DENYOOM, FAST, MOVABLEKEYS, READONLY, WRITE};
use crate::runtime::row::{
    Equivalent, access, category, command, container, help_row, key, keys, noted, subcommand,
    unknown_keys,
};
use crate::runtime::{AclCategories, Bound, CommandSpec, Group, Propagation, ShardRule};
use crate::syntax::KeySpec;

/// Begins the row of a command on keys of any type.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Generic, since)
        .categories(&[category::KEYSPACE])
}

/// Begins the row of a subcommand of OBJECT.
const fn object_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    const KEY: &[KeySpec] = &[keys(2, 0, 1, access::INSPECT)];
    subcommand(id, "object", name, arity)
        .keys(KEY)
        .in_group(Group::Generic, since)
        .flags(&[READONLY])
        .categories(&[category::KEYSPACE])
        .tips(&["nondeterministic_output"])
}

/// The rows of this family, numbers 200 to 299.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(200, "del", -2, "1.0.0")
        .flags(&[WRITE])
        .keys(&[keys(1, -1, 1, access::REMOVE)])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "Deletes keys.",
            "O(N), N being the number of keys and of the elements they hold",
            "key [key ...]",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .shards(ShardRule::SplitSum)
        .writes(keys::del),
    row(201, "unlink", -2, "4.0.0")
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, -1, 1, access::REMOVE)])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "Deletes keys; their memory may be given back later.",
            "O(N), N being the number of keys",
            "key [key ...]",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .shards(ShardRule::SplitSum)
        .writes(keys::unlink),
    row(202, "exists", -2, "1.0.0")
        .flags(&[READONLY, FAST])
        .keys(&[keys(1, -1, 1, access::INSPECT)])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "Counts how many of the keys exist.",
            "O(N), N being the number of keys",
            "key [key ...]",
        )
        .shards(ShardRule::SplitSum)
        .facts(&USUAL.opens(Opens::Never))
        .reads(keys::exists),
    row(203, "type", 2, "1.0.0")
        .flags(&[FAST])
        .docs("Returns the type of the value at a key.", "O(1)", "key")
        .facts(&USUAL.opens(Opens::Never))
        .inspects_key(keys::type_),
    row(204, "rename", 3, "1.0.0")
        .flags(&[WRITE])
        .keys(&[
            keys(1, 0, 1, access::TAKE),
            keys(2, 0, 1, access::OVERWRITE),
        ])
        .docs(
            "Renames a key, overwriting the destination.",
            "O(1)",
            "key newkey",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .facts(&USUAL.grows(Growth::Name))
        .writes(keys::rename),
    row(205, "renamenx", 3, "1.0.0")
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::CREATE)])
        .docs(
            "Gives a key another name unless that name is taken.",
            "O(1)",
            "key newkey",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .facts(&USUAL.grows(Growth::Name))
        .writes(keys::renamenx),
    row(206, "copy", -3, "6.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[
            keys(1, 0, 1, access::READ),
            keys(2, 0, 1, access::OVERWRITE),
        ])
        .docs(
            "Copies the value and the expiry of a key to another key.",
            "O(1), values being shared until one is changed",
            "source destination [DB destination-db] [REPLACE]",
        )
        .propagates(Propagation::Request)
        .shards(ShardRule::CopyToDatabase)
        .writes(keys::copy),
    row(207, "move", 3, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Moves a key to another database unless it exists there.",
            "O(1)",
            "key db",
        )
        .shards(ShardRule::MoveToDatabase)
        .writes_key_bounded(key::MODIFY, Propagation::Request, keys::move_),
    row(208, "touch", -2, "3.2.1")
        .flags(&[READONLY, FAST])
        .keys(&[keys(1, -1, 1, access::INSPECT)])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "Marks keys as used now and counts those that exist.",
            "O(N), N being the number of keys",
            "key [key ...]",
        )
        .shards(ShardRule::SplitSum)
        .facts(&USUAL.opens(Opens::Never))
        .reads(keys::touch),
    command(209, "keys", 2)
        .in_group(Group::Generic, "1.0.0")
        .flags(&[READONLY])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .docs(
            "Lists the keys that match a pattern.",
            "O(N), N being the number of keys in the database",
            "pattern",
        )
        .shards(ShardRule::KeyList)
        .reads(scan::keys),
    row(210, "scan", -2, "2.8.0")
        .flags(&[READONLY])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .docs(
            "Iterates over the keys, a few at a call; the cursor is valid on every \
             node.",
            "O(1) a call, O(N) for all N keys",
            "cursor [MATCH pattern] [COUNT count] [TYPE type]",
        )
        .shards(ShardRule::KeyScan)
        .reads(scan::scan),
    row(211, "randomkey", 1, "1.0.0")
        .flags(&[READONLY])
        .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
        .docs("Returns a key picked at random.", "O(1)", "")
        .shards(ShardRule::RandomKey)
        .reads(keys::randomkey),
    row(212, "expire", -3, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Makes a key expire after some seconds.",
            "O(1)",
            "key seconds [NX | XX | GT | LT]",
        )
        .facts(&USUAL.opens(Opens::Never).grows(Growth::Expiry))
        .writes_key_bounded(key::ALTER, Propagation::Results, expire::expire),
    row(213, "pexpire", -3, "2.6.0")
        .flags(&[FAST])
        .docs(
            "Makes a key expire after some milliseconds.",
            "O(1)",
            "key milliseconds [NX | XX | GT | LT]",
        )
        .facts(&USUAL.opens(Opens::Never).grows(Growth::Expiry))
        .writes_key_bounded(key::ALTER, Propagation::Results, expire::pexpire),
    row(214, "expireat", -3, "1.2.0")
        .flags(&[FAST])
        .docs(
            "Makes a key expire at a Unix time in seconds.",
            "O(1)",
            "key unix-time-seconds [NX | XX | GT | LT]",
        )
        .facts(&USUAL.opens(Opens::Never).grows(Growth::Expiry))
        .writes_key_bounded(key::ALTER, Propagation::Results, expire::expireat),
    row(215, "pexpireat", -3, "2.6.0")
        .flags(&[FAST])
        .docs(
            "Makes a key expire at a Unix time in milliseconds.",
            "O(1)",
            "key unix-time-milliseconds [NX | XX | GT | LT]",
        )
        .facts(&USUAL.opens(Opens::Never).grows(Growth::Expiry))
        .writes_key_bounded(key::ALTER, Propagation::Results, expire::pexpireat),
    row(216, "ttl", 2, "1.0.0")
        .flags(&[FAST])
        .tips(&["nondeterministic_output"])
        .docs("Returns how many seconds a key has left.", "O(1)", "key")
        .facts(&USUAL.opens(Opens::Never))
        .reads_key(expire::ttl),
    row(217, "pttl", 2, "2.6.0")
        .flags(&[FAST])
        .tips(&["nondeterministic_output"])
        .docs(
            "Returns how many milliseconds a key has left.",
            "O(1)",
            "key",
        )
        .facts(&USUAL.opens(Opens::Never))
        .reads_key(expire::pttl),
    row(218, "expiretime", 2, "7.0.0")
        .flags(&[FAST])
        .docs(
            "Returns the Unix time in seconds at which a key expires.",
            "O(1)",
            "key",
        )
        .facts(&USUAL.opens(Opens::Never))
        .reads_key(expire::expiretime),
    row(219, "pexpiretime", 2, "7.0.0")
        .flags(&[FAST])
        .docs(
            "Returns the Unix time in milliseconds at which a key expires.",
            "O(1)",
            "key",
        )
        .facts(&USUAL.opens(Opens::Never))
        .reads_key(expire::pexpiretime),
    row(220, "persist", 2, "2.2.0")
        .flags(&[FAST])
        .docs("Takes the expiry off a key.", "O(1)", "key")
        .facts(&USUAL.opens(Opens::Never))
        .writes_key_bounded(key::ALTER, Propagation::Results, expire::persist),
    container(221, "object", "Inspects the representation of a value.")
        .in_group(Group::Generic, "2.2.3")
        .subcommands(&[
            object_row(222, "encoding", 3, "2.2.3")
                .docs(
                    "Returns the name of the internal representation of a value.",
                    "O(1)",
                    "key",
                )
                .reads(server_data::object_encoding),
            object_row(223, "freq", 3, "4.0.0")
                .docs(
                    "Returns how often a key is used, under an LFU eviction policy.",
                    "O(1)",
                    "key",
                )
                .facts(&USUAL.opens(Opens::Never))
                .reads(server_data::object_freq),
            help_row(224, "object", Group::Generic, "6.2.0").categories(&[category::KEYSPACE]),
            object_row(225, "idletime", 3, "2.2.3")
                .docs(
                    "Returns the seconds since a key was last used.",
                    "O(1)",
                    "key",
                )
                .facts(&USUAL.opens(Opens::Never))
                .reads(server_data::object_idletime),
            object_row(226, "refcount", 3, "2.2.3")
                .docs(
                    "Returns the number of references to a value.",
                    "O(1)",
                    "key",
                )
                .reads(server_data::object_refcount),
        ]),
    row(230, "dump", 2, "2.6.0")
        .level(2)
        .tips(&["nondeterministic_output"])
        .docs(
            "Returns a value in the form that RESTORE takes.",
            "O(N), N being the size of the value",
            "key",
        )
        .reads_key(dump::dump),
    command(231, "restore", -4)
        .level(2)
        .in_group(Group::Generic, "2.6.0")
        .flags(&[DENYOOM])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .docs(
            "Creates a key from a DUMP payload of Quorate or Redis.",
            "O(N), N being the size of the value, and O(N*log(N)) for sorted sets",
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        )
        .writes_key(key::OVERWRITE, Propagation::Results, dump::restore),
    command(232, "sort", -2)
        .level(2)
        .in_group(Group::Generic, "1.0.0")
        .flags(&[WRITE, DENYOOM, MOVABLEKEYS])
        .categories(&SORTED)
        .keys(&[
            keys(1, 0, 1, access::READ),
            SORT_PATTERNS,
            noted(
                unknown_keys(access::OVERWRITE),
                "For the optional STORE keyword. It is marked 'unknown' because the keyword can appear \
                 anywhere in the argument array",
            ),
        ])
        .docs(
            "Sorts the elements of a list, a set or a sorted set, and may keep the result as a list.",
            "O(N*log(N)+M), N being the number of elements and M that of elements replied",
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] \
             [ALPHA] [STORE destination]",
        )
        .shards(ShardRule::Sort)
        .writes(sort::sort),
    command(233, "sort_ro", -2)
        .level(2)
        .in_group(Group::Generic, "7.0.0")
        .flags(&[READONLY, MOVABLEKEYS])
        .categories(&SORTED)
        .keys(&[keys(1, 0, 1, access::READ), SORT_PATTERNS])
        .docs(
            "Sorts the elements of a list, a set or a sorted set.",
            "O(N*log(N)+M), N being the number of elements and M that of elements replied",
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] \
             [ALPHA]",
        )
        .shards(ShardRule::Sort)
        .reads(sort::sort_read_only),
    command(234, "restore-asking", -4)
        .level(6)
        .like(Equivalent::Restore)
        .in_group(Group::Server, "3.0.0")
        .flags(&[DENYOOM, ASKING])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .docs(
            "Does the same as RESTORE. MIGRATE of a Redis Cluster sends it.",
            "O(N), N being the size of the value, and O(N*log(N)) for sorted sets",
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        )
        .writes_key(key::OVERWRITE, Propagation::Results, dump::restore),
];

/// The categories of SORT.
const SORTED: [AclCategories; 4] = [
    category::SET,
    category::SORTEDSET,
    category::LIST,
    category::DANGEROUS,
];

/// The keys that BY and GET of SORT name.
const SORT_PATTERNS: KeySpec = noted(
    unknown_keys(access::READ),
    "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the \
     content of the key we sort",
);
