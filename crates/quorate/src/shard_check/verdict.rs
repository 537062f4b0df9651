//! The fates of a command in a sharded cluster, each with its remedy.

use kv::routing::Refusal;

/// The fate of an operation, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Refused(Refusal),
    /// SWAPDB names database 0. No loan helps it.
    SwapsDatabaseZero,
    /// A transaction has a command that [needs all shards](kv::ShardRule::needs_all_shards).
    AllShards,
    /// A transaction has keys and a subscription.
    Subscribes,
    /// A Redis replica is attached.
    Replica,
    /// It borrows keys, and runs in one of their shards.
    Crossing(Crossing),
    /// It belongs to a long pipeline, which borrows keys to keep its order.
    Ordered,
    /// It reads several shards without a loan.
    Gathered,
    /// The relay runs it once for each slot, so it is not atomic.
    Split,
}

/// The reason why an operation borrows keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Crossing {
    Slots,
    UndeclaredKey,
    TwoDatabases,
    SortPattern,
    /// A script or transaction has KEYS, SCAN, DBSIZE or RANDOMKEY.
    KeyPattern,
    /// It uses several slots, and `split-commands` would split it.
    Divisible,
}

impl Verdict {
    pub(super) fn is_refused(self) -> bool {
        !matches!(
            self,
            Verdict::Crossing(_) | Verdict::Ordered | Verdict::Gathered | Verdict::Split
        )
    }

    /// Returns the name for programs, the heading and the advice.
    pub(super) fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Verdict::Refused(Refusal::CrossSlot) => (
                "cross-slot",
                "Refused, because the keys are in several slots",
                "Give these keys one hash tag, as in {jobs}:wait and {jobs}:active. If the commands need \
                 not be atomic, send them without MULTI. Or move the application to one of the \
                 databases 1 to 15, which stay whole on the first shard.",
            ),
            Verdict::Refused(Refusal::UndeclaredKey) => (
                "undeclared-key",
                "Refused, because a script uses a key outside the slot of its declared keys",
                "Declare at least one key, and give all keys of the script its hash tag. Or move the \
                 application to one of the databases 1 to 15.",
            ),
            Verdict::Refused(Refusal::TwoDatabases) => (
                "two-databases",
                "Refused, because one operation uses database 0 and another",
                "Keep these keys in one database, or copy them with DUMP and RESTORE.",
            ),
            Verdict::Refused(Refusal::WholeKeyspace) => (
                "whole-keyspace",
                "Refused, because a script or transaction covers all keys of database 0",
                "Send that command by itself, or use one of the databases 1 to 15.",
            ),
            Verdict::Refused(Refusal::SortPattern) => (
                "sort-pattern",
                "Refused, because a pattern of SORT can name keys in other slots",
                "Put the hash tag of the sorted key before the * of each BY and GET pattern.",
            ),
            Verdict::Refused(Refusal::Following) => (
                "following",
                "Refused, because a sharded cluster cannot follow a Redis",
                "Finish the switch from Redis first.",
            ),
            Verdict::SwapsDatabaseZero => (
                "two-databases",
                "Refused, because SWAPDB names database 0",
                "Swap two of the databases 1 to 15 instead.",
            ),
            Verdict::AllShards => (
                "all-shards",
                "Refused, because a transaction runs in one shard, and this command concerns all",
                "Send that command outside of MULTI.",
            ),
            Verdict::Subscribes => (
                "subscription",
                "Refused, because a transaction with keys subscribes",
                "Subscribe before MULTI, or on another connection.",
            ),
            Verdict::Replica => (
                "replica",
                "Refused, because a Redis replica would get only one shard",
                "Stop the replica, or plan one for the direct port of each shard.",
            ),
            Verdict::Crossing(crossing) => crossing.words(),
            Verdict::Ordered => (
                "ordered-pipeline",
                "Slower, because a long pipeline keeps the order of its writes to different slots",
                "If no client relies on that order, as in a bulk load or a fan-out, run CONFIG SET pipeline-order slots. \
                 Otherwise these pipelines borrow their keys, and take a round for each key of over 8 KiB.",
            ),
            Verdict::Gathered => (
                "gathered",
                "Read from several shards at once",
                "Nothing. These reads are atomic, and borrow their keys only if those keep changing.",
            ),
            Verdict::Split => (
                "split",
                "Served, but not atomically, because the keys are in several slots",
                "Nothing, unless these commands must be atomic. Then give their keys one hash tag.",
            ),
        }
    }
}

impl Crossing {
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Crossing::Slots => (
                "cross-slot",
                "Crossing, because the keys are in several slots",
                "If these are frequent, give their keys one hash tag, as in {jobs}:wait and {jobs}:active. \
                 Or move the application to one of the databases 1 to 15, which stay whole on the first shard.",
            ),
            Crossing::UndeclaredKey => (
                "undeclared-key",
                "Crossing, because a script uses a key outside the slot of its declared keys",
                "If these are frequent, give all keys of the script one hash tag, and declare at least one. \
                 Or move the application to one of the databases 1 to 15.",
            ),
            Crossing::TwoDatabases => (
                "two-databases",
                "Crossing, because one operation uses database 0 and another",
                "If these are frequent, keep their keys in one database.",
            ),
            Crossing::SortPattern => (
                "sort-pattern",
                "Crossing, because a pattern of SORT can name keys in other slots",
                "If these are frequent, put the hash tag of the sorted key before the * of each BY and GET pattern.",
            ),
            Crossing::KeyPattern => (
                "whole-keyspace",
                "Crossing, because a script or transaction lists or counts keys, which borrows all that match",
                "If these are frequent or match many keys, send that command by itself.",
            ),
            Crossing::Divisible => (
                "splittable",
                "Crossing, although each part needs only one slot",
                "If these are frequent and need not be atomic, as in a cache, set split-commands. Otherwise \
                 give their keys one hash tag, or move the application to one of the databases 1 to 15.",
            ),
        }
    }
}
