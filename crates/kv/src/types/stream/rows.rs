//! The rows of the command table for streams.

use super::{
    claims, commands, delete, idempotence, info, pending, prefetch, ranges, read, read_group,
    release, trim, xgroup,
};
use crate::data::values::stream::REDIS_8_LEVEL;
use crate::runtime::facts::{Growth, Reach, USUAL};
use crate::runtime::row::flag::{BLOCKING, DENYOOM, FAST, MOVABLEKEYS, READONLY, WRITE};
use crate::runtime::row::{
    access, category, command, container, help_row, key, keys, keys_after, noted, subcommand,
};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};
use crate::syntax::{FindKeys, KeyFlags, KeySpec, read_level};

/// Begins the row of a command on streams.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Stream, since)
        .categories(&[category::STREAM])
        .level(2)
}

/// Begins the row of a subcommand of XGROUP.
const fn xgroup_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "xgroup", name, arity)
        .in_group(Group::Stream, since)
        .categories(&[category::STREAM])
        .level(2)
}

/// Begins the row of a subcommand of XINFO.
const fn xinfo_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    const KEY: &[KeySpec] = &[keys(2, 0, 1, access::READ)];
    subcommand(id, "xinfo", name, arity)
        .keys(KEY)
        .in_group(Group::Stream, since)
        .flags(&[READONLY])
        .categories(&[category::STREAM])
        .level(2)
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1300, "xadd", -5, "5.0.0")
        .flags(&[WRITE, DENYOOM, FAST])
        .tips(&["nondeterministic_output"])
        .keys(&[noted(
            keys(1, 0, 1, access::ALTER),
            "UPDATE instead of INSERT because of the optional trimming feature",
        )])
        .docs(
            "Adds an entry to a stream, creating it if need be.",
            "O(log N), and O(1) for each block of entries that is trimmed",
            "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
        )
        .newer_arguments(trim::level)
        .bound(Bound::ArgumentsIf(trim::is_bounded))
        .propagates(Propagation::Stated)
        .facts(&USUAL.prefetches(prefetch::xadd).reaches(Reach::Ends))
        .writes(commands::xadd),
    row(1301, "xlen", 2, "5.0.0")
        .flags(&[FAST])
        .docs("Replies the number of entries in a stream.", "O(1)", "key")
        .facts(&USUAL.reaches(Reach::Nothing))
        .inspects_key(ranges::xlen),
    row(1302, "xrange", -4, "5.0.0")
        .docs(
            "Replies the entries with ids in a range.",
            "O(log N + M), M being the number of entries replied",
            "key start end [COUNT count]",
        )
        .facts(&USUAL.prefetches(prefetch::xrange))
        .reads_key(ranges::xrange),
    row(1303, "xrevrange", -4, "5.0.0")
        .docs(
            "Replies the entries with ids in a range, the last one first.",
            "O(log N + M), M being the number of entries replied",
            "key end start [COUNT count]",
        )
        .facts(&USUAL.prefetches(prefetch::xrevrange))
        .reads_key(ranges::xrevrange),
    row(1304, "xdel", -3, "5.0.0")
        .flags(&[FAST])
        .docs(
            "Removes entries from a stream.",
            "O(M log N), M being the number of ids",
            "key id [id ...]",
        )
        .facts(&USUAL.prefetches(prefetch::xdel))
        .writes_key_bounded(key::CUT, Propagation::Request, commands::xdel),
    row(1305, "xtrim", -4, "5.0.0")
        .tips(&["nondeterministic_output"])
        .docs(
            "Removes the oldest entries of a stream.",
            "O(log N), and with DELREF or ACKED O(G log N) for each entry visited, G being the number of groups",
            "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]",
        )
        .newer_arguments(trim::level)
        .bound(Bound::ArgumentsIf(trim::is_bounded))
        .facts(&USUAL.prefetches(prefetch::xtrim).reaches(Reach::Ends))
        .writes_key(key::CUT, Propagation::Stated, commands::xtrim),
    row(1306, "xsetid", -3, "5.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Sets the last id of a stream. For tools that copy streams.",
            "O(log N)",
            "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
        )
        .writes_key(key::ALTER, Propagation::Stated, commands::xsetid),
    row(1307, "xread", -4, "5.0.0")
        .flags(&[READONLY, BLOCKING, MOVABLEKEYS])
        .keys(&[streams(1)])
        .docs(
            "Replies the entries behind given ids, of one or more streams.",
            "O(K log N + M), K being the number of streams and M that of entries replied",
            "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
        )
        .newer_arguments(read_level)
        .shards(ShardRule::StreamRead)
        .facts(&USUAL.prefetches(prefetch::xread))
        .reads(read::xread),
    container(1308, "xgroup", "Manages consumer groups.")
        .level(2)
        .in_group(Group::Stream, "5.0.0")
        .subcommands(&[
            xgroup_row(1309, "create", -5, "5.0.0")
                .flags(&[WRITE, DENYOOM])
                .keys(&[keys(2, 0, 1, access::EXTEND)])
                .docs(
                    "Creates a consumer group.",
                    "O(log N)",
                    "key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]",
                )
                .propagates(Propagation::Stated)
                .writes(xgroup::create),
            xgroup_row(1310, "createconsumer", 5, "6.2.0")
                .flags(&[WRITE, DENYOOM])
                .keys(&[keys(2, 0, 1, access::EXTEND)])
                .docs(
                    "Creates a consumer in a group.",
                    "O(log N)",
                    "key group consumer",
                )
                .propagates(Propagation::Request)
                .writes(xgroup::create_consumer),
            xgroup_row(1311, "delconsumer", 5, "5.0.0")
                .flags(&[WRITE])
                .keys(&[keys(2, 0, 1, access::CUT)])
                .docs(
                    "Removes a consumer, and forgets what is pending for it.",
                    "O(M log N), M being the number of its pending entries",
                    "key group consumer",
                )
                .propagates(Propagation::Request)
                .writes(xgroup::delete_consumer),
            xgroup_row(1312, "destroy", 4, "5.0.0")
                .flags(&[WRITE])
                .keys(&[keys(2, 0, 1, access::CUT)])
                .docs("Removes a consumer group.", "O(log N)", "key group")
                .propagates(Propagation::Request)
                .writes(xgroup::destroy),
            help_row(1313, "xgroup", Group::Stream, "5.0.0").level(2).categories(&[category::STREAM]),
            xgroup_row(1314, "setid", -5, "5.0.0")
                .flags(&[WRITE])
                .keys(&[keys(2, 0, 1, access::ALTER)])
                .docs(
                    "Sets the id behind which a group reads on.",
                    "O(log N)",
                    "key group <id | $> [ENTRIESREAD entries-read]",
                )
                .propagates(Propagation::Stated)
                .writes(xgroup::setid),
        ]),
    row(1315, "xreadgroup", -7, "5.0.0")
        .flags(&[WRITE, BLOCKING, MOVABLEKEYS])
        .keys(&[streams(4)])
        .docs(
            "Delivers entries that no other consumer of the group has got, or replies those that are pending.",
            "O(M log N), M being the number of entries replied, or with CLAIM that of pending ones",
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]",
        )
        .newer_arguments(read_level)
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .shards(ShardRule::GroupRead)
        .facts(&USUAL.prefetches(prefetch::xreadgroup).grows(Growth::Delivery))
        .writes(read_group::xreadgroup),
    row(1316, "xack", -4, "5.0.0")
        .flags(&[FAST])
        .docs(
            "Acknowledges entries, so that they are not pending any more.",
            "O(M log N), M being the number of ids",
            "key group id [id ...]",
        )
        .facts(&USUAL.reaches(Reach::Nothing))
        .writes_key_bounded(key::ALTER, Propagation::Request, pending::xack),
    row(1317, "xpending", -3, "5.0.0")
        .tips(&["nondeterministic_output"])
        .docs(
            "Replies what is pending in a group: a summary, or the entries of a range.",
            "O(M log N), M being the number of consumers, or of entries looked at",
            "key group [[IDLE min-idle-time] start end count [consumer]]",
        )
        .reads_key(pending::xpending),
    row(1318, "xclaim", -6, "5.0.0")
        .flags(&[FAST])
        .tips(&["nondeterministic_output"])
        .docs(
            "Gives pending entries to another consumer.",
            "O(M log N), M being the number of ids",
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
        )
        .facts(&USUAL.prefetches(prefetch::xclaim).grows(Growth::Claim))
        .writes_key(key::ALTER, Propagation::Stated, claims::xclaim),
    row(1319, "xautoclaim", -6, "6.2.0")
        .flags(&[FAST])
        .tips(&["nondeterministic_output"])
        .docs(
            "Gives those pending entries to another consumer that are pending for long.",
            "O(M log N), M being the number of entries looked at, ten times COUNT at most",
            "key group consumer min-idle-time start [COUNT count] [JUSTID]",
        )
        .facts(&USUAL.prefetches(prefetch::xautoclaim).grows(Growth::Claim))
        .writes_key(key::CUT, Propagation::Stated, claims::xautoclaim),
    container(1320, "xinfo", "Describes streams and their consumer groups.")
        .level(2)
        .in_group(Group::Stream, "5.0.0")
        .subcommands(&[
            xinfo_row(1321, "consumers", 4, "5.0.0")
                .tips(&["nondeterministic_output"])
                .docs(
                    "Describes the consumers of a group.",
                    "O(M log N), M being the number of consumers",
                    "key group",
                )
                .reads(info::consumers),
            xinfo_row(1322, "groups", 3, "5.0.0")
                .docs(
                    "Describes the consumer groups of a stream.",
                    "O(M log N), M being the number of groups",
                    "key",
                )
                .reads(info::groups),
            help_row(1323, "xinfo", Group::Stream, "5.0.0").level(2).categories(&[category::STREAM]),
            xinfo_row(1324, "stream", -3, "5.0.0")
                .docs(
                    "Describes a stream, with FULL also its entries and groups.",
                    "O(log N), with FULL O(M log N), M being the number of entries, groups and consumers replied",
                    "key [FULL [COUNT count]]",
                )
                .facts(&USUAL.prefetches(prefetch::xinfo_stream))
                .reads(info::stream),
        ]),
];

/// The rows of the commands that came with Redis 8.
pub(crate) static REDIS_8_ROWS: &[CommandSpec] = &[
    row(1850, "xdelex", -5, "8.2.0")
        .level(REDIS_8_LEVEL)
        .flags(&[FAST])
        .docs(
            "Removes entries from a stream, with regard to its consumer groups.",
            "O(M log N), M being the number of ids, with DELREF or ACKED times that of groups",
            "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
        )
        .bound(Bound::ArgumentsIf(delete::is_bounded))
        .facts(&USUAL.prefetches(prefetch::xdelex))
        .writes_key(key::CUT, Propagation::Stated, delete::xdelex),
    row(1851, "xackdel", -6, "8.2.0")
        .level(REDIS_8_LEVEL)
        .flags(&[WRITE, FAST])
        .keys(&[keys(1, 0, 1, access::ALTER.union(KeyFlags::DELETE))])
        .docs(
            "Acknowledges entries, and removes them from the stream.",
            "O(M log N), M being the number of ids, with DELREF or ACKED times that of groups",
            "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
        )
        .bound(Bound::ArgumentsIf(delete::is_bounded))
        .propagates(Propagation::Stated)
        .facts(&USUAL.prefetches(prefetch::xackdel))
        .writes(delete::xackdel),
    row(1852, "xnack", -7, "8.8.0")
        .level(REDIS_8_LEVEL)
        .flags(&[FAST])
        .docs(
            "Gives pending entries back to their group, so that any consumer can claim them at once.",
            "O(M log N), M being the number of ids",
            "key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]",
        )
        .facts(&USUAL.prefetches(prefetch::xnack).grows(Growth::Release))
        .writes_key(key::ALTER, Propagation::Stated, release::xnack),
    row(1853, "xcfgset", -2, "8.6.0")
        .level(REDIS_8_LEVEL)
        .flags(&[FAST])
        .docs(
            "Sets how long a stream remembers the ids of XADD IDMP, and how many of each producer.",
            "O(1)",
            "key [IDMP-DURATION idmp-duration] [IDMP-MAXSIZE idmp-maxsize]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Stated, idempotence::xcfgset),
    row(1854, "xidmprecord", 5, "8.6.2")
        .level(REDIS_8_LEVEL)
        .flags(&[DENYOOM, FAST])
        .docs(
            "Remembers an id of XADD IDMP for an existing entry. For tools that copy streams.",
            "O(log N)",
            "key pid iid stream-id",
        )
        .facts(&USUAL.prefetches(prefetch::xidmprecord))
        .writes_key(key::ALTER, Propagation::Stated, idempotence::xidmprecord),
];

/// The keys after STREAMS, which are followed by one id each.
const fn streams(start_from: i32) -> KeySpec {
    KeySpec {
        find: FindKeys::Half,
        ..keys_after("STREAMS", start_from, 0, 1, access::READ)
    }
}
