//! The rows of the command table for sorted sets.

use super::{algebra, blocking, commands, pop, range, walk};
use crate::runtime::row::flag::{BLOCKING, DENYOOM, FAST, MOVABLEKEYS, READONLY, WRITE};
use crate::runtime::row::{access, category, command, counted_keys, key, keys};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};

const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::SortedSet, since)
        .categories(&[category::SORTEDSET])
        .level(2)
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1200, "zadd", -4, "1.2.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds members to a sorted set, or changes their scores.",
            "O(log N) for each member",
            "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Request, commands::zadd),
    row(1201, "zincrby", 4, "1.2.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds to the score of a member.",
            "O(log N)",
            "key increment member",
        )
        .writes_key_bounded(key::MODIFY, Propagation::Request, commands::zincrby),
    row(1202, "zrem", -3, "1.2.0")
        .flags(&[FAST])
        .docs(
            "Removes members from a sorted set.",
            "O(log N) for each member",
            "key member [member ...]",
        )
        .writes_key_bounded(key::REDUCE, Propagation::Request, commands::zrem),
    row(1203, "zcard", 2, "1.2.0")
        .flags(&[FAST])
        .docs("Counts the members of a sorted set.", "O(1)", "key")
        .inspects_key(commands::zcard),
    row(1204, "zscore", 3, "1.2.0")
        .flags(&[FAST])
        .docs("Replies the score of a member.", "O(log N)", "key member")
        .reads_key(commands::zscore),
    row(1205, "zmscore", -3, "6.2.0")
        .flags(&[FAST])
        .docs(
            "Replies the scores of members.",
            "O(log N) for each member",
            "key member [member ...]",
        )
        .reads_key(commands::zmscore),
    row(1206, "zrank", -3, "2.0.0")
        .flags(&[FAST])
        .docs(
            "Replies the rank of a member, the least score first.",
            "O(log N)",
            "key member [WITHSCORE]",
        )
        .reads_key(commands::zrank),
    row(1207, "zrevrank", -3, "2.0.0")
        .flags(&[FAST])
        .docs(
            "Replies the rank of a member, the greatest score first.",
            "O(log N)",
            "key member [WITHSCORE]",
        )
        .reads_key(commands::zrevrank),
    row(1208, "zcount", 4, "2.0.0")
        .flags(&[FAST])
        .docs(
            "Counts the members in a range of scores.",
            "O(log N)",
            "key min max",
        )
        .reads_key(range::zcount),
    row(1209, "zlexcount", 4, "2.8.9")
        .flags(&[FAST])
        .docs(
            "Counts the members in a range of names.",
            "O(log N)",
            "key min max",
        )
        .reads_key(range::zlexcount),
    row(1210, "zrange", -4, "1.2.0")
        .docs(
            "Replies the members in a range.",
            "O(log N) and the members replied",
            "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
        )
        .reads_key(range::zrange),
    row(1211, "zrangestore", -5, "6.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[
            keys(1, 0, 1, access::OVERWRITE),
            keys(2, 0, 1, access::READ),
        ])
        .docs(
            "Stores the members in a range.",
            "O(log N) and the members stored",
            "dst src min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
        )
        .writes(range::zrangestore),
    row(1212, "zrevrange", -4, "1.2.0")
        .docs(
            "Replies the members in a range of ranks, in reverse order.",
            "O(log N) and the members replied",
            "key start stop [WITHSCORES]",
        )
        .deprecated("6.2.0", "`ZRANGE` with the `REV` argument")
        .reads_key(range::zrevrange),
    row(1213, "zrangebyscore", -4, "1.0.5")
        .docs(
            "Replies the members in a range of scores.",
            "O(log N) and the members replied",
            "key min max [WITHSCORES] [LIMIT offset count]",
        )
        .deprecated("6.2.0", "`ZRANGE` with the `BYSCORE` argument")
        .reads_key(range::zrangebyscore),
    row(1214, "zrevrangebyscore", -4, "2.2.0")
        .docs(
            "Replies the members in a range of scores, in reverse order.",
            "O(log N) and the members replied",
            "key max min [WITHSCORES] [LIMIT offset count]",
        )
        .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")
        .reads_key(range::zrevrangebyscore),
    row(1215, "zrangebylex", -4, "2.8.9")
        .docs(
            "Replies the members in a range of names.",
            "O(log N) and the members replied",
            "key min max [LIMIT offset count]",
        )
        .deprecated("6.2.0", "`ZRANGE` with the `BYLEX` argument")
        .reads_key(range::zrangebylex),
    row(1216, "zrevrangebylex", -4, "2.8.9")
        .docs(
            "Replies the members in a range of names, in reverse order.",
            "O(log N) and the members replied",
            "key max min [LIMIT offset count]",
        )
        .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")
        .reads_key(range::zrevrangebylex),
    row(1217, "zremrangebyrank", 4, "2.0.0")
        .docs(
            "Removes the members in a range of ranks.",
            "O(log N) for each member removed",
            "key start stop",
        )
        .bound(Bound::Values)
        .writes_key(key::REDUCE, Propagation::Request, range::zremrangebyrank),
    row(1218, "zremrangebyscore", 4, "1.2.0")
        .docs(
            "Removes the members in a range of scores.",
            "O(log N) for each member removed",
            "key min max",
        )
        .bound(Bound::Values)
        .writes_key(key::REDUCE, Propagation::Request, range::zremrangebyscore),
    row(1219, "zremrangebylex", 4, "2.8.9")
        .docs(
            "Removes the members in a range of names.",
            "O(log N) for each member removed",
            "key min max",
        )
        .bound(Bound::Values)
        .writes_key(key::REDUCE, Propagation::Stated, range::zremrangebylex),
    row(1220, "zpopmin", -2, "5.0.0")
        .flags(&[FAST])
        .docs(
            "Takes out the members with the least scores.",
            "O(log N) for each member",
            "key [count]",
        )
        .bound(Bound::Count)
        .writes_key(key::TAKE, Propagation::Request, pop::zpopmin),
    row(1221, "zpopmax", -2, "5.0.0")
        .flags(&[FAST])
        .docs(
            "Takes out the members with the greatest scores.",
            "O(log N) for each member",
            "key [count]",
        )
        .bound(Bound::Count)
        .writes_key(key::TAKE, Propagation::Request, pop::zpopmax),
    row(1222, "zmpop", -4, "7.0.0")
        .flags(&[WRITE, MOVABLEKEYS])
        .keys(&[counted_keys(1, 1, access::TAKE)])
        .docs(
            "Takes members out of the first sorted set that is there.",
            "O(log N) for each member",
            "numkeys key [key ...] MIN|MAX [COUNT count]",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Request)
        .writes(pop::zmpop),
    row(1223, "zscan", -3, "2.8.0")
        .tips(&["nondeterministic_output"])
        .docs(
            "Walks the members of a sorted set.",
            "O(log N) for each call",
            "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
        )
        .reads_key(walk::zscan),
    row(1224, "zrandmember", -2, "6.2.0")
        .tips(&["nondeterministic_output"])
        .docs(
            "Replies random members of a sorted set.",
            "O(log N) for each member",
            "key [count [WITHSCORES]]",
        )
        .reads_key(walk::zrandmember),
row(1225, "zunion", -3, "6.2.0").flags(&[READONLY, MOVABLEKEYS]).keys(&[counted_keys(1, 1, access::READ)]).docs("Replies the members of all sorted sets.","O(N log N) of all sorted sets","numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]").reads(algebra::zunion),
row(1226, "zunionstore", -4, "2.0.0").flags(&[WRITE, DENYOOM, MOVABLEKEYS]).keys(&[keys(1, 0, 1, access::OVERWRITE), counted_keys(2, 1, access::READ)]).docs("Stores the members of all sorted sets.","O(N log N) of all sorted sets","destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]").newer_arguments(algebra::store_level).writes(algebra::zunionstore),
row(1227, "zinter", -3, "6.2.0").flags(&[READONLY, MOVABLEKEYS]).keys(&[counted_keys(1, 1, access::READ)]).docs("Replies the members that all sorted sets have.","O(N) of the smallest sorted set, for each","numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]").reads(algebra::zinter),
row(1228, "zinterstore", -4, "2.0.0").flags(&[WRITE, DENYOOM, MOVABLEKEYS]).keys(&[keys(1, 0, 1, access::OVERWRITE), counted_keys(2, 1, access::READ)]).docs("Stores the members that all sorted sets have.","O(N) of the smallest sorted set, for each","destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]").newer_arguments(algebra::store_level).writes(algebra::zinterstore),
row(1229, "zintercard", -3, "7.0.0").flags(&[READONLY, MOVABLEKEYS]).keys(&[counted_keys(1, 1, access::READ)]).docs("Counts the members that all sorted sets have.","O(N) of the smallest sorted set, for each","numkeys key [key ...] [LIMIT limit]").reads(algebra::zintercard),
row(1230, "zdiff", -3, "6.2.0").flags(&[READONLY, MOVABLEKEYS]).keys(&[counted_keys(1, 1, access::READ)]).docs("Replies the members that only the first sorted set has.","O(N) of the first sorted set, for each","numkeys key [key ...] [WITHSCORES]").reads(algebra::zdiff),
row(1231, "zdiffstore", -4, "6.2.0").flags(&[WRITE, DENYOOM, MOVABLEKEYS]).keys(&[keys(1, 0, 1, access::OVERWRITE), counted_keys(2, 1, access::READ)]).docs("Stores the members that only the first sorted set has.","O(N) of the first sorted set, for each","destination numkeys key [key ...]").propagates(Propagation::Request).writes(algebra::zdiffstore),
    row(1240, "bzpopmin", -3, "5.0.0")
        .flags(&[WRITE, FAST, BLOCKING])
        .keys(&[keys(1, -2, 1, access::TAKE)])
        .docs(
            "Takes the member with the least score out of the first sorted set that is there, or waits for one.",
            "O(log N), and O(K) for a command that waits for K keys",
            "key [key ...] timeout",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Stated)
        .writes(blocking::bzpopmin),
    row(1241, "bzpopmax", -3, "5.0.0")
        .flags(&[WRITE, FAST, BLOCKING])
        .keys(&[keys(1, -2, 1, access::TAKE)])
        .docs(
            "Takes the member with the greatest score out of the first sorted set that is there, or waits for one.",
            "O(log N), and O(K) for a command that waits for K keys",
            "key [key ...] timeout",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Stated)
        .writes(blocking::bzpopmax),
    row(1242, "bzmpop", -5, "7.0.0")
        .flags(&[WRITE, BLOCKING, MOVABLEKEYS])
        .keys(&[counted_keys(2, 1, access::TAKE)])
        .docs(
            "Takes members out of the first sorted set that is there, or waits for one.",
            "O(log N) for each member",
            "timeout numkeys key [key ...] MIN|MAX [COUNT count]",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .shards(ShardRule::TimeoutFirst)
        .writes(blocking::bzmpop),
];
