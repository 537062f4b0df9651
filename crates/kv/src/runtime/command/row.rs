//! A compile-time builder for rows of the command table.

use std::any::Any;

use super::facts::{Facts, USUAL};
use super::shard_rule::ShardRule;
use super::spec::{
    AclCategories, ArgumentsLevel, Bound, CommandFlags, CommandId, CommandSpec, Deprecation, Group,
    Handler, Propagation, ReadHandler, WriteHandler,
};
use crate::syntax::{BeginSearch, FindKeys, KeyFlags, KeySpec, legacy_range};

pub use super::equivalent::Equivalent;

/// Marks a HELP subcommand. The session layer generates its reply from the container's rows.
#[derive(Debug)]
pub struct GeneratedHelp;

/// Begins the row of a command.
pub const fn command(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    subcommand(id, "", name, arity)
}

/// Begins the row of a subcommand. The arity counts the container's name, too.
pub const fn subcommand(
    id: u16,
    container: &'static str,
    name: &'static str,
    arity: i32,
) -> CommandSpec {
    CommandSpec {
        name,
        container,
        id: CommandId(id),
        arity,
        flags: CommandFlags::empty(),
        key_specs: &[],
        first_key: 0,
        last_key: 0,
        key_step: 0,
        group: Group::Generic,
        since: "",
        deprecation: None,
        complexity: "",
        summary: "",
        acl: AclCategories::SLOW,
        tips: &[],
        subcommands: &[],
        arguments: "",
        handler: Handler::Session,
        bound: Bound::Unknown,
        propagation: Propagation::Results,
        session: None,
        facts: &USUAL,
        shard_rule: ShardRule::Keys,
        equivalents: &[],
        feature_level: 1,
        counted_from: 1,
        arguments_level: None,
        refusal: None,
    }
}

/// Begins the row of a command that only holds subcommands.
pub(crate) const fn container(id: u16, name: &'static str, summary: &'static str) -> CommandSpec {
    command(id, name, -2).docs(summary, "Depends on the subcommand", "")
}

/// Returns the row of a container's HELP.
pub const fn help_row(
    id: u16,
    container: &'static str,
    group: Group,
    since: &'static str,
) -> CommandSpec {
    subcommand(id, container, "help", 2)
        .in_group(group, since)
        .flags(&[flag::LOADING, flag::STALE])
        .docs("Describes the subcommands.", "O(1)", "")
        .shards(ShardRule::Local)
        .session(&GeneratedHelp)
}

/// Keys that begin at `first`; `last` is counted from there, or from the end when negative.
pub const fn keys(first: i32, last: i32, step: i32, flags: KeyFlags) -> KeySpec {
    KeySpec {
        flags,
        notes: None,
        begin: BeginSearch::Index(first),
        find: FindKeys::Range {
            last_key: last,
            key_step: step,
        },
    }
}

/// The same keys with a note for people.
pub const fn noted(mut key_spec: KeySpec, notes: &'static str) -> KeySpec {
    key_spec.notes = Some(notes);
    key_spec
}

/// Keys that no specification can find.
pub const fn unknown_keys(flags: KeyFlags) -> KeySpec {
    KeySpec {
        begin: BeginSearch::Unknown,
        ..keys(0, 0, 1, flags)
    }
}

/// Keys that follow their count, which is at index `count_at`.
pub const fn counted_keys(count_at: i32, step: i32, flags: KeyFlags) -> KeySpec {
    KeySpec {
        find: FindKeys::Count {
            count_at: 0,
            first_key: 1,
            key_step: step,
        },
        ..keys(count_at, 0, step, flags)
    }
}

/// Keys that follow the word `keyword`, which is looked for from `start_from` on.
pub const fn keys_after(
    keyword: &'static str,
    start_from: i32,
    last: i32,
    step: i32,
    flags: KeyFlags,
) -> KeySpec {
    KeySpec {
        begin: BeginSearch::Keyword {
            keyword,
            start_from,
        },
        ..keys(0, last, step, flags)
    }
}

/// The flags under short names, so that a row stays readable.
pub mod flag {
    use crate::CommandFlags;

    pub const WRITE: CommandFlags = CommandFlags::WRITE;
    pub const READONLY: CommandFlags = CommandFlags::READONLY;
    pub const DENYOOM: CommandFlags = CommandFlags::DENYOOM;
    pub const BLOCKING: CommandFlags = CommandFlags::BLOCKING;
    pub const ADMIN: CommandFlags = CommandFlags::ADMIN;
    pub const PUBSUB: CommandFlags = CommandFlags::PUBSUB;
    pub const NOSCRIPT: CommandFlags = CommandFlags::NOSCRIPT;
    pub const LOADING: CommandFlags = CommandFlags::LOADING;
    pub const STALE: CommandFlags = CommandFlags::STALE;
    pub const SKIP_SLOWLOG: CommandFlags = CommandFlags::SKIP_SLOWLOG;
    pub const FAST: CommandFlags = CommandFlags::FAST;
    pub const ASKING: CommandFlags = CommandFlags::ASKING;
    pub const NO_AUTH: CommandFlags = CommandFlags::NO_AUTH;
    pub const NO_ASYNC_LOADING: CommandFlags = CommandFlags::NO_ASYNC_LOADING;
    pub const NO_MULTI: CommandFlags = CommandFlags::NO_MULTI;
    pub const SKIP_MONITOR: CommandFlags = CommandFlags::SKIP_MONITOR;
    pub const NO_MANDATORY_KEYS: CommandFlags = CommandFlags::NO_MANDATORY_KEYS;
    pub const MOVABLEKEYS: CommandFlags = CommandFlags::MOVABLEKEYS;
    pub const ALLOW_BUSY: CommandFlags = CommandFlags::ALLOW_BUSY;
}

/// The ACL categories that no flag implies.
pub mod category {
    use crate::AclCategories;

    pub const KEYSPACE: AclCategories = AclCategories::KEYSPACE;
    pub const STRING: AclCategories = AclCategories::STRING;
    pub const BITMAP: AclCategories = AclCategories::BITMAP;
    pub const HYPERLOGLOG: AclCategories = AclCategories::HYPERLOGLOG;
    pub const SET: AclCategories = AclCategories::SET;
    pub const GEO: AclCategories = AclCategories::GEO;
    pub const SORTEDSET: AclCategories = AclCategories::SORTEDSET;
    pub const HASH: AclCategories = AclCategories::HASH;
    pub const LIST: AclCategories = AclCategories::LIST;
    pub const STREAM: AclCategories = AclCategories::STREAM;
    pub const JSON: AclCategories = AclCategories::JSON;
    pub const SEARCH: AclCategories = AclCategories::SEARCH;
    pub const BLOOM: AclCategories = AclCategories::BLOOM;
    pub const CONNECTION: AclCategories = AclCategories::CONNECTION;
    pub const TRANSACTION: AclCategories = AclCategories::TRANSACTION;
    pub const SCRIPTING: AclCategories = AclCategories::SCRIPTING;
    pub const DANGEROUS: AclCategories = AclCategories::DANGEROUS;
    pub const ADMIN: AclCategories = AclCategories::ADMIN;
}

/// The combinations of key flags that occur.
pub mod access {
    use crate::KeyFlags;

    /// Looks at the key, and not at the data in it.
    pub const INSPECT: KeyFlags = KeyFlags::RO;
    /// Shows data to the client.
    pub const READ: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
    /// Changes data, and shows some of it.
    pub const MODIFY: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);
    /// SET: anything from overwriting to comparing, depending on the options.
    pub const SET: KeyFlags = MODIFY.union(KeyFlags::VARIABLE_FLAGS);
    /// Changes data, and shows none of it.
    pub const ALTER: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);
    /// Adds data to what is there.
    pub const EXTEND: KeyFlags = KeyFlags::RW.union(KeyFlags::INSERT);
    /// Shows data, and may change how it is kept.
    pub const ESTIMATE: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS);
    /// Adds data to what is there, after looking at it.
    pub const MERGE: KeyFlags = ESTIMATE.union(KeyFlags::INSERT);
    /// Replaces whatever is there.
    pub const OVERWRITE: KeyFlags = KeyFlags::OW.union(KeyFlags::UPDATE);
    /// Creates the key, and leaves one that exists alone.
    pub const CREATE: KeyFlags = KeyFlags::OW.union(KeyFlags::INSERT);
    /// Deletes a part of the data, and shows none of it.
    pub const CUT: KeyFlags = KeyFlags::RW.union(KeyFlags::DELETE);
    /// Deletes the key without returning its data.
    pub const REMOVE: KeyFlags = KeyFlags::RM.union(KeyFlags::DELETE);
    /// DELEX: deletes the key, perhaps after a comparison.
    pub const REMOVE_IF: KeyFlags = CUT.union(KeyFlags::VARIABLE_FLAGS);
    /// Takes some data away, and shows none of it.
    pub const REDUCE: KeyFlags = KeyFlags::RW.union(KeyFlags::DELETE);
    /// Shows the data, and deletes the key.
    pub const TAKE: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);
    /// Like [`TAKE`], of some of the keys.
    pub const TAKE_SOME: KeyFlags = TAKE.union(KeyFlags::INCOMPLETE);
    /// Is a shard channel, routed like a key.
    pub const CHANNEL: KeyFlags = KeyFlags::NOT_KEY;
}

/// The one key at the first argument, for each kind of [`access`].
pub(crate) mod key {
    use super::{KeySpec, access, keys};

    pub(crate) const INSPECT: &[KeySpec] = &[keys(1, 0, 1, access::INSPECT)];
    pub(crate) const READ: &[KeySpec] = &[keys(1, 0, 1, access::READ)];
    pub(crate) const ALTER: &[KeySpec] = &[keys(1, 0, 1, access::ALTER)];
    pub(crate) const CUT: &[KeySpec] = &[keys(1, 0, 1, access::CUT)];
    pub(crate) const EXTEND: &[KeySpec] = &[keys(1, 0, 1, access::EXTEND)];
    pub(crate) const MODIFY: &[KeySpec] = &[keys(1, 0, 1, access::MODIFY)];
    pub(crate) const OVERWRITE: &[KeySpec] = &[keys(1, 0, 1, access::OVERWRITE)];
    pub(crate) const REDUCE: &[KeySpec] = &[keys(1, 0, 1, access::REDUCE)];
    pub(crate) const TAKE: &[KeySpec] = &[keys(1, 0, 1, access::TAKE)];
}

impl CommandSpec {
    pub const fn in_group(mut self, group: Group, since: &'static str) -> Self {
        self.group = group;
        self.since = since;
        self
    }

    /// Sets the flags, and with them the ACL categories that they imply, as Redis'
    /// `setImplicitACLCategories` does.
    pub const fn flags(mut self, flags: &[CommandFlags]) -> Self {
        let mut at = 0;
        while at < flags.len() {
            self.flags = self.flags.union(flags[at]);
            at += 1;
        }
        if self.flags.contains(CommandFlags::WRITE) {
            self.acl = self.acl.union(AclCategories::WRITE);
        }
        if self.flags.contains(flag::READONLY) && !self.acl.contains(category::SCRIPTING) {
            self.acl = self.acl.union(AclCategories::READ);
        }
        if self.flags.contains(CommandFlags::ADMIN) {
            self.acl = self
                .acl
                .union(AclCategories::ADMIN)
                .union(AclCategories::DANGEROUS);
        }
        if self.flags.contains(CommandFlags::PUBSUB) {
            self.acl = self.acl.union(AclCategories::PUBSUB);
        }
        if self.flags.contains(CommandFlags::FAST) {
            self.acl = self
                .acl
                .union(AclCategories::FAST)
                .difference(AclCategories::SLOW);
        }
        if self.flags.contains(CommandFlags::BLOCKING) {
            self.acl = self.acl.union(AclCategories::BLOCKING);
        }
        self
    }

    /// Adds the ACL categories that the flags do not imply.
    pub const fn categories(mut self, categories: &[AclCategories]) -> Self {
        let mut at = 0;
        while at < categories.len() {
            self.acl = self.acl.union(categories[at]);
            at += 1;
        }
        // Read-only scripts are not in the `@read` category.
        if self.acl.contains(AclCategories::SCRIPTING) {
            self.acl = self.acl.difference(AclCategories::READ);
        }
        self
    }

    pub const fn keys(mut self, key_specs: &'static [KeySpec]) -> Self {
        (self.first_key, self.last_key, self.key_step) = legacy_range(key_specs);
        self.key_specs = key_specs;
        self
    }

    pub const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    pub const fn deprecated(mut self, since: &'static str, instead: &'static str) -> Self {
        self.deprecation = Some(Deprecation { since, instead });
        self
    }

    pub const fn docs(
        mut self,
        summary: &'static str,
        complexity: &'static str,
        arguments: &'static str,
    ) -> Self {
        self.summary = summary;
        self.complexity = complexity;
        self.arguments = arguments;
        self
    }

    pub const fn reads(mut self, handler: ReadHandler) -> Self {
        self.handler = Handler::Read(handler);
        self
    }

    /// Makes a read-only command that shows the data of the key at its first argument.
    pub(crate) const fn reads_key(self, handler: ReadHandler) -> Self {
        self.flags(&[flag::READONLY]).keys(key::READ).reads(handler)
    }

    /// Like [`Self::reads_key`], for a command that shows none of the data.
    pub(crate) const fn inspects_key(self, handler: ReadHandler) -> Self {
        self.reads_key(handler).keys(key::INSPECT)
    }

    /// Makes a write of one [`key`].
    pub(crate) const fn writes_key(
        self,
        key: &'static [KeySpec],
        propagation: Propagation,
        handler: WriteHandler,
    ) -> Self {
        let row = self.flags(&[flag::WRITE]).keys(key);
        row.propagates(propagation).writes(handler)
    }

    /// Like [`Self::writes_key`], with the promise of most such writes: [`Bound::Arguments`].
    pub(crate) const fn writes_key_bounded(
        self,
        key: &'static [KeySpec],
        propagation: Propagation,
        handler: WriteHandler,
    ) -> Self {
        let row = self.bound(Bound::Arguments);
        row.writes_key(key, propagation, handler)
    }

    pub const fn writes(mut self, handler: WriteHandler) -> Self {
        self.handler = Handler::Write(handler);
        self
    }

    pub const fn bound(mut self, bound: Bound) -> Self {
        self.bound = bound;
        self
    }

    pub const fn propagates(mut self, propagation: Propagation) -> Self {
        self.propagation = propagation;
        self
    }

    /// Attaches the schedule and handler of a session command.
    pub const fn session(mut self, code: &'static (dyn Any + Send + Sync)) -> Self {
        self.session = Some(code);
        self
    }

    pub const fn facts(mut self, facts: &'static Facts) -> Self {
        self.facts = facts;
        self
    }

    /// Says how a sharded cluster treats the command.
    pub const fn shards(mut self, rule: ShardRule) -> Self {
        self.shard_rule = rule;
        self
    }

    /// Declares the commands of Redis that do the same as this one.
    pub const fn like(mut self, equivalent: Equivalent) -> Self {
        self.equivalents = equivalent.names();
        self
    }

    /// Sets the feature level that the command needs. A new command needs a level that the previous
    /// release does not support.
    pub const fn level(mut self, feature_level: u32) -> Self {
        self.feature_level = feature_level;
        self
    }

    /// Marks a command that the previous release serves without the log. Below `feature_level`,
    /// members may still run that release.
    pub const fn counted_from(mut self, feature_level: u32) -> Self {
        self.counted_from = feature_level;
        self
    }

    /// Declares new arguments of an existing command. `level_of` returns the feature level that a
    /// request needs, or 1 if the previous release handles it identically. That release must refuse
    /// all other requests without effect.
    pub const fn newer_arguments(mut self, level_of: ArgumentsLevel) -> Self {
        self.arguments_level = Some(level_of);
        self
    }

    /// Marks a Redis command as unsupported. `reason` says why, and what to do instead.
    pub const fn refused(mut self, reason: &'static str) -> Self {
        self.refusal = Some(reason);
        self
    }

    pub const fn subcommands(mut self, subcommands: &'static [CommandSpec]) -> Self {
        self.subcommands = subcommands;
        self
    }
}
