//! The rows of the command table for lists.

use super::{blocking, commands, moves, prefetch, search};
use crate::runtime::facts::{Growth, Reach, USUAL};
use crate::runtime::row::flag::{BLOCKING, DENYOOM, FAST, MOVABLEKEYS, WRITE};
use crate::runtime::row::{access, category, command, counted_keys, key, keys};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};

/// Begins the row of a command on lists.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::List, since)
        .categories(&[category::LIST])
        .level(2)
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(900, "lpush", -3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds elements to the left end of a list, creating it if need be.",
            "O(M log N), M being the number of elements added",
            "key element [element ...]",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, commands::lpush),
    row(901, "rpush", -3, "1.0.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds elements to the right end of a list, creating it if need be.",
            "O(M log N), M being the number of elements added",
            "key element [element ...]",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, commands::rpush),
    row(902, "lpushx", -3, "2.2.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds elements to the left end of a list if the list exists.",
            "O(M log N), M being the number of elements added",
            "key element [element ...]",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, commands::lpushx),
    row(903, "rpushx", -3, "2.2.0")
        .flags(&[DENYOOM, FAST])
        .docs(
            "Adds elements to the right end of a list if the list exists.",
            "O(M log N), M being the number of elements added",
            "key element [element ...]",
        )
        .writes_key_bounded(key::EXTEND, Propagation::Request, commands::rpushx),
    row(904, "lpop", -2, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Removes and replies the first elements of a list.",
            "O(log N + M), M being the number of elements replied",
            "key [count]",
        )
        .bound(Bound::Count)
        .facts(&USUAL.prefetches(prefetch::lpop))
        .writes_key(key::TAKE, Propagation::Request, commands::lpop),
    row(905, "rpop", -2, "1.0.0")
        .flags(&[FAST])
        .docs(
            "Removes and replies the last elements of a list.",
            "O(log N + M), M being the number of elements replied",
            "key [count]",
        )
        .bound(Bound::Count)
        .facts(&USUAL.prefetches(prefetch::rpop))
        .writes_key(key::TAKE, Propagation::Request, commands::rpop),
    row(906, "llen", 2, "1.0.0")
        .flags(&[FAST])
        .docs("Replies the length of a list.", "O(1)", "key")
        .facts(&USUAL.reaches(Reach::Nothing))
        .inspects_key(commands::llen),
    row(907, "lindex", 3, "1.0.0")
        .docs("Replies the element at an index.", "O(log N)", "key index")
        .facts(&USUAL.prefetches(prefetch::element).reaches(Reach::Anywhere))
        .reads_key(commands::lindex),
    row(908, "lset", 4, "1.0.0")
        .flags(&[DENYOOM])
        .docs(
            "Replaces the element at an index.",
            "O(log N)",
            "key index element",
        )
        .facts(&USUAL.prefetches(prefetch::element).reaches(Reach::Anywhere))
        .writes_key_bounded(key::ALTER, Propagation::Request, commands::lset),
    row(909, "lrange", 4, "1.0.0")
        .docs(
            "Replies a range of elements.",
            "O(log N + M), M being the number of elements replied",
            "key start stop",
        )
        .facts(&USUAL.prefetches(prefetch::lrange).reaches(Reach::Anywhere))
        .reads_key(commands::lrange),
    row(910, "ltrim", 4, "1.0.0")
        .docs(
            "Removes all elements outside of a range.",
            "O(log N)",
            "key start stop",
        )
        .facts(&USUAL.prefetches(prefetch::ltrim))
        .writes_key_bounded(key::CUT, Propagation::Request, commands::ltrim),
    row(911, "lrem", 4, "1.0.0")
        .docs(
            "Removes elements that are equal to one.",
            "O(N)",
            "key count element",
        )
        .bound(Bound::Values)
        .writes_key(key::CUT, Propagation::Request, search::lrem),
    row(912, "linsert", 5, "2.2.0")
        .flags(&[DENYOOM])
        .docs(
            "Inserts an element before or after another.",
            "O(N), N being the number of elements before the other",
            "key <BEFORE | AFTER> pivot element",
        )
        .bound(Bound::Values)
        .writes_key(key::EXTEND, Propagation::Request, search::linsert),
    row(913, "lpos", -3, "6.0.6")
        .docs(
            "Replies the indexes of elements that are equal to one.",
            "O(N), N being the number of elements that are compared",
            "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
        )
        .reads_key(search::lpos),
    row(914, "lmove", 5, "6.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::EXTEND)])
        .docs(
            "Moves an element from an end of a list to an end of another, and replies it.",
            "O(log N)",
            "source destination <LEFT | RIGHT> <LEFT | RIGHT>",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Request)
        .facts(&USUAL.grows(Growth::Move))
        .writes(moves::lmove),
    row(915, "rpoplpush", 3, "1.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::EXTEND)])
        .deprecated("6.2.0", "LMOVE with the RIGHT and LEFT arguments")
        .docs(
            "Moves the last element of a list to the left end of another, and replies it.",
            "O(log N)",
            "source destination",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Request)
        .facts(&USUAL.grows(Growth::Move))
        .writes(moves::rpoplpush),
    row(916, "lmpop", -4, "7.0.0")
        .flags(&[WRITE, MOVABLEKEYS])
        .keys(&[counted_keys(1, 1, access::TAKE)])
        .docs(
            "Removes and replies elements of the first of several lists that exists.",
            "O(log N + M), M being the number of elements replied",
            "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Request)
        .facts(&USUAL.prefetches(prefetch::lmpop))
        .writes(moves::lmpop),
    row(917, "blpop", -3, "2.0.0")
        .flags(&[WRITE, BLOCKING])
        .keys(&[keys(1, -2, 1, access::TAKE)])
        .docs(
            "Removes and replies the first element of the first of several lists that exists, or waits for one.",
            "O(log N), and O(K) for a command that waits for K keys",
            "key [key ...] timeout",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Stated)
        .writes(blocking::blpop),
    row(918, "brpop", -3, "2.0.0")
        .flags(&[WRITE, BLOCKING])
        .keys(&[keys(1, -2, 1, access::TAKE)])
        .docs(
            "Removes and replies the last element of the first of several lists that exists, or waits for one.",
            "O(log N), and O(K) for a command that waits for K keys",
            "key [key ...] timeout",
        )
        .bound(Bound::Arguments)
        .propagates(Propagation::Stated)
        .writes(blocking::brpop),
    row(919, "blmove", 6, "6.2.0")
        .flags(&[WRITE, DENYOOM, BLOCKING])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::EXTEND)])
        .docs(
            "Moves an element from an end of a list to an end of another, and replies it. Waits for one if need be.",
            "O(log N)",
            "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .facts(&USUAL.grows(Growth::Move))
        .writes(blocking::blmove),
    row(920, "brpoplpush", 4, "2.2.0")
        .flags(&[WRITE, DENYOOM, BLOCKING])
        .keys(&[keys(1, 0, 1, access::TAKE), keys(2, 0, 1, access::EXTEND)])
        .deprecated("6.2.0", "BLMOVE with the RIGHT and LEFT arguments")
        .docs(
            "Moves the last element of a list to the left end of another, and replies it. Waits for one if need be.",
            "O(log N)",
            "source destination timeout",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .facts(&USUAL.grows(Growth::Move))
        .writes(blocking::brpoplpush),
    row(921, "blmpop", -5, "7.0.0")
        .flags(&[WRITE, BLOCKING, MOVABLEKEYS])
        .keys(&[counted_keys(2, 1, access::TAKE)])
        .docs(
            "Removes and replies elements of the first of several lists that exists, or waits for one.",
            "O(log N + M), M being the number of elements replied",
            "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
        )
        .bound(Bound::Values)
        .propagates(Propagation::Stated)
        .shards(ShardRule::TimeoutFirst)
        .facts(&USUAL.prefetches(prefetch::blmpop))
        .writes(blocking::blmpop),
];
