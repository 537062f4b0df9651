//! The part of a row that names the commands of Redis with the same effect.
//!
//! A list of rules that was written for Redis cannot name our own commands. So such a command also needs the
//! rights to its equivalents, unless a rule grants it by name.

/// An effect that Redis has under other names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Equivalent {
    ConfigSet,
    ReplicaOf,
    /// Hands out all keys.
    Sync,
    Restore,
    Delex,
    Role,
    SlowlogGet,
    SlowlogLen,
    SlowlogReset,
    /// Adds a node, which then gets all keys.
    AddNode,
    /// Removes a node, or changes its vote.
    ChangeNode,
    /// Adds or removes a shard, which moves keys to other nodes.
    MoveSlots,
    Failover,
}

impl Equivalent {
    /// Replicas check writes by these lists, so a list changes only with a new feature level.
    pub(super) const fn names(self) -> &'static [&'static str] {
        match self {
            Self::ConfigSet => &["config|set"],
            Self::ReplicaOf => &["replicaof", "slaveof"],
            Self::Sync => &["sync", "psync"],
            Self::Restore => &["restore"],
            Self::Delex => &["delex"],
            Self::Role => &["role"],
            Self::SlowlogGet => &["slowlog|get"],
            Self::SlowlogLen => &["slowlog|len"],
            Self::SlowlogReset => &["slowlog|reset"],
            Self::AddNode => &["cluster|meet", "replicaof", "slaveof", "sync", "psync"],
            Self::ChangeNode => &["cluster|forget", "replicaof", "slaveof"],
            Self::MoveSlots => &[
                "cluster|meet",
                "cluster|forget",
                "cluster|setslot",
                "sync",
                "psync",
            ],
            Self::Failover => &["failover", "cluster|failover", "replicaof", "slaveof"],
        }
    }
}
