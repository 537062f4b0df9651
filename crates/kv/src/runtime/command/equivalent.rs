//! The part of a row that names the commands of Redis with the same effect.
//!
//! A list of rules that was written for Redis cannot name our own commands. So such a command also needs the
//! rights to its equivalents, unless a rule grants it by name.

use super::spec::{AclCategories, CommandSpec};

/// The equivalent is stored in the top byte of the categories, where Redis has none. [`CommandSpec`] cannot
/// gain a field, because other crates may construct it.
const SHIFT: u32 = 24;
const _: () = assert!(AclCategories::all().bits() >> SHIFT == 0);

/// Declares the enum, and the list that turns a number back into names.
macro_rules! equivalents {
    ($($(#[$doc:meta])* $variant:ident => $names:expr,)*) => {
        /// An effect that Redis has under other names. The numbers are never stored or sent.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Equivalent { $($(#[$doc])* $variant,)* }

        const NAMES: &[&[&str]] = &[&[], $(&$names,)*];
    };
}

// Replicas check writes by these lists, so a list changes only with a new feature level.
equivalents! {
    ConfigSet => ["config|set"],
    ReplicaOf => ["replicaof", "slaveof"],
    /// Hands out all keys.
    Sync => ["sync", "psync"],
    Restore => ["restore"],
    Delex => ["delex"],
    Role => ["role"],
    SlowlogGet => ["slowlog|get"],
    SlowlogLen => ["slowlog|len"],
    SlowlogReset => ["slowlog|reset"],
    /// Adds a node, which then gets all keys.
    AddNode => ["cluster|meet", "replicaof", "slaveof", "sync", "psync"],
    /// Removes a node, or changes its vote.
    ChangeNode => ["cluster|forget", "replicaof", "slaveof"],
    /// Adds or removes a shard, which moves keys to other nodes.
    MoveSlots => ["cluster|meet", "cluster|forget", "cluster|setslot", "sync", "psync"],
    Failover => ["failover", "cluster|failover", "replicaof", "slaveof"],
}

impl CommandSpec {
    /// Declares the commands of Redis that do the same as this one.
    pub const fn like(mut self, equivalent: Equivalent) -> Self {
        let others = self.acl.bits() & ((1 << SHIFT) - 1);
        self.acl = AclCategories::from_bits_retain(others | (equivalent as u32 + 1) << SHIFT);
        self
    }

    /// Returns the full names of the commands of Redis that do the same as this one.
    #[inline]
    pub fn equivalents(&self) -> &'static [&'static str] {
        let names = NAMES.get((self.acl.bits() >> SHIFT) as usize);
        names.copied().unwrap_or_default()
    }
}
