//! Server commands that read or change data.

use crate::commands::server_data;
use crate::runtime::facts::{AuditKind, AuditedWords, Opens, UNAUDITED, USUAL, audited};
use crate::runtime::row::flag::{ADMIN, FAST, LOADING, NOSCRIPT, READONLY, STALE, WRITE};
use crate::runtime::row::{access, category, command, container, keys, subcommand};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};

/// Numbers 400 to 499.
pub(crate) static ROWS: &[CommandSpec] = &[
    command(415, "dbsize", 1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[READONLY, FAST])
        .categories(&[category::KEYSPACE])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .docs("Counts the keys of the database.", "O(1)", "")
        .shards(ShardRule::KeyCount)
        .reads(server_data::dbsize),
    command(416, "flushdb", -1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[WRITE])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "Deletes all keys of the database.",
            "O(N), N being the number of keys in the database",
            "[ASYNC | SYNC]",
        )
        .bound(Bound::Arguments)
        .shards(ShardRule::FlushDatabase)
        .facts(&audited(AuditKind::Flush).showing(AuditedWords::Database))
        .writes(server_data::flushdb),
    command(417, "flushall", -1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[WRITE])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "Deletes all keys of all databases.",
            "O(N), N being the number of keys",
            "[ASYNC | SYNC]",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Request)
        .shards(ShardRule::FlushAll)
        .facts(&audited(AuditKind::Flush))
        .writes(server_data::flushall),
    container(421, "memory", "Inspects the use of memory.")
        .in_group(Group::Server, "4.0.0")
        .subcommands(&[subcommand(427, "memory", "usage", -3)
            .in_group(Group::Server, "4.0.0")
            .flags(&[READONLY])
            .keys(&[keys(2, 0, 1, access::INSPECT)])
            .docs(
                "Returns how many bytes a key and its value take.",
                "O(N), N being the number of elements sampled",
                "key [SAMPLES count]",
            )
            .facts(&USUAL.opens(Opens::Never))
            .reads(server_data::memory_usage)]),
    command(447, "debug", -2)
        .in_group(Group::Server, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
        .docs(
            "Provides tools for testing the server.",
            "Depends on the subcommand",
            "subcommand [argument ...]",
        )
        .subcommands(&[
            subcommand(448, "debug", "digest", 2)
                .in_group(Group::Server, "1.0.0")
                .flags(&[ADMIN, NOSCRIPT])
                .docs(
                    "Returns a fingerprint of the whole data set, equal on nodes that hold \
                     the same.",
                    "O(N), N being the size of the data set",
                    "",
                )
                .shards(ShardRule::Direct)
                .facts(&UNAUDITED)
                .reads(server_data::debug_digest),
            subcommand(449, "debug", "digest-value", -2)
                .in_group(Group::Server, "5.0.0")
                .flags(&[ADMIN, NOSCRIPT])
                .keys(&[keys(2, -1, 1, access::INSPECT)])
                .docs(
                    "Returns a fingerprint of the value at each key.",
                    "O(N), N being the size of the values",
                    "key [key ...]",
                )
                .facts(&UNAUDITED)
                .reads(server_data::debug_digest_value),
            subcommand(451, "debug", "object", 3)
                .in_group(Group::Server, "1.0.0")
                .flags(&[ADMIN, NOSCRIPT])
                .keys(&[keys(2, 0, 1, access::INSPECT)])
                .docs("Describes the representation of a value.", "O(1)", "key")
                .facts(&UNAUDITED)
                .reads(server_data::debug_object),
        ]),
    command(471, "swapdb", 3)
        .in_group(Group::Server, "4.0.0")
        .flags(&[WRITE, FAST])
        .categories(&[category::DANGEROUS, category::KEYSPACE])
        .docs(
            "Exchanges the contents of two databases.",
            "O(1)",
            "index1 index2",
        )
        .shards(ShardRule::SwapDatabases)
        .facts(&audited(AuditKind::Flush))
        .writes(server_data::swapdb),
];
