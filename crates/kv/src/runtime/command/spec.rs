//! A row of the command table.
//!
//! A row holds a command's arity, keys, flags, ACL categories, help text and handler.
//! [`CommandTable`](crate::CommandTable) indexes the rows.

use std::any::Any;
use std::borrow::Cow;
use std::fmt;

use bitflags::bitflags;
use resp::Encoder;

use super::facts::{Facts, Growth};
use super::shard_rule::ShardRule;
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{KeySpec, names_of_bits, waits_for_entries};

/// A command's number in the log and between nodes.
///
/// Newer releases replay older logs, so a number is never changed or reused, even if its command is
/// withdrawn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommandId(pub u16);

impl CommandId {
    /// All numbers in a command table are below this limit.
    pub const LIMIT: u16 = 2_000;
}

impl fmt::Display for CommandId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.0)
    }
}

bitflags! {
    /// The flags that Redis lists in COMMAND INFO.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct CommandFlags: u32 {
        /// Changes the data set: goes through the log.
        const WRITE = 1 << 0;
        /// Reads keys and changes nothing.
        const READONLY = 1 << 1;
        /// Makes the data set larger: refused when memory or disk is short.
        const DENYOOM = 1 << 2;
        /// Administers the server.
        const ADMIN = 1 << 3;
        /// Belongs to publish/subscribe.
        const PUBSUB = 1 << 4;
        /// May not be called from a script.
        const NOSCRIPT = 1 << 5;
        /// May block the client.
        const BLOCKING = 1 << 6;
        /// Is served while the data set is being loaded.
        const LOADING = 1 << 7;
        /// Is served by a replica with old data.
        const STALE = 1 << 8;
        /// Is not shown to MONITOR.
        const SKIP_MONITOR = 1 << 9;
        /// Is not put into the slow log.
        const SKIP_SLOWLOG = 1 << 10;
        /// Is accepted for a slot that is being imported.
        const ASKING = 1 << 11;
        /// Takes constant or logarithmic time.
        const FAST = 1 << 12;
        /// Is served before authentication.
        const NO_AUTH = 1 << 13;
        /// Is not a write by itself but can cause one.
        const MAY_REPLICATE = 1 << 14;
        /// Has keys, and may be called without any.
        const NO_MANDATORY_KEYS = 1 << 15;
        /// Is refused while the data set is replaced.
        const NO_ASYNC_LOADING = 1 << 16;
        /// May not be queued in a transaction.
        const NO_MULTI = 1 << 17;
        /// Has keys whose places depend on other arguments.
        const MOVABLEKEYS = 1 << 18;
        /// Is served while a script has run for too long.
        const ALLOW_BUSY = 1 << 19;
    }
}

impl CommandFlags {
    /// The names that COMMAND INFO replies, in the order in which Redis lists them.
    pub fn redis_names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: &str = "write readonly denyoom admin pubsub noscript blocking loading stale \
            skip_monitor skip_slowlog asking fast no_auth may_replicate no_mandatory_keys \
            no_async_loading no_multi movablekeys allow_busy";
        names_of_bits(self.bits(), NAMES.split(' '))
    }
}

bitflags! {
    /// The ACL categories of Redis (`ACL CAT`), in the order of that reply.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct AclCategories: u32 {
        const KEYSPACE = 1 << 0;
        const READ = 1 << 1;
        const WRITE = 1 << 2;
        const SET = 1 << 3;
        const SORTEDSET = 1 << 4;
        const LIST = 1 << 5;
        const HASH = 1 << 6;
        const STRING = 1 << 7;
        const BITMAP = 1 << 8;
        const HYPERLOGLOG = 1 << 9;
        const GEO = 1 << 10;
        const STREAM = 1 << 11;
        const PUBSUB = 1 << 12;
        const ADMIN = 1 << 13;
        const FAST = 1 << 14;
        const SLOW = 1 << 15;
        const BLOCKING = 1 << 16;
        const DANGEROUS = 1 << 17;
        const CONNECTION = 1 << 18;
        const TRANSACTION = 1 << 19;
        const SCRIPTING = 1 << 20;
        const JSON = 1 << 21;
        const SEARCH = 1 << 22;
        const BLOOM = 1 << 23;
    }
}

impl AclCategories {
    /// The names of `ACL CAT`, without the `@`, by bit.
    pub const NAMES: [&'static str; 24] = [
        "keyspace",
        "read",
        "write",
        "set",
        "sortedset",
        "list",
        "hash",
        "string",
        "bitmap",
        "hyperloglog",
        "geo",
        "stream",
        "pubsub",
        "admin",
        "fast",
        "slow",
        "blocking",
        "dangerous",
        "connection",
        "transaction",
        "scripting",
        "json",
        "search",
        "bloom",
    ];

    /// The names of the categories in this set, without the `@`.
    pub fn redis_names(self) -> impl Iterator<Item = &'static str> {
        names_of_bits(self.bits(), Self::NAMES)
    }

    /// The category of a name without the `@`, in any case.
    pub fn by_redis_name(name: &[u8]) -> Option<AclCategories> {
        let bit = Self::NAMES
            .iter()
            .position(|known| name.eq_ignore_ascii_case(known.as_bytes()))?;
        Some(AclCategories::from_bits_retain(1 << bit))
    }
}

/// The family of a command, as COMMAND DOCS names it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Group {
    /// Keys of any type.
    Generic,
    String,
    List,
    Set,
    SortedSet,
    Hash,
    PubSub,
    /// MULTI, EXEC, WATCH.
    Transactions,
    /// The connection itself.
    Connection,
    Server,
    /// Scripts and functions.
    Scripting,
    HyperLogLog,
    Cluster,
    Geo,
    Stream,
    Bitmap,
    Json,
    Search,
    Bloom,
}

impl Group {
    /// The name in COMMAND DOCS.
    pub fn redis_name(self) -> &'static str {
        match self {
            Group::Generic => "generic",
            Group::String => "string",
            Group::List => "list",
            Group::Set => "set",
            Group::SortedSet => "sorted-set",
            Group::Hash => "hash",
            Group::PubSub => "pubsub",
            Group::Transactions => "transactions",
            Group::Connection => "connection",
            Group::Server => "server",
            Group::Scripting => "scripting",
            Group::HyperLogLog => "hyperloglog",
            Group::Cluster => "cluster",
            Group::Geo => "geo",
            Group::Stream => "stream",
            Group::Bitmap => "bitmap",
            Group::Json => "json",
            Group::Search => "search",
            Group::Bloom => "bf",
        }
    }
}

/// The function of a command that only reads the data set.
pub type ReadHandler = fn(&ReadContext<'_>, &[&[u8]], &mut Encoder<'_>);

/// The function of a command that goes through the log.
pub type WriteHandler = fn(&mut WriteContext<'_>, &[&[u8]], &mut Encoder<'_>);

/// Returns the feature level that a request's arguments need. It gets the same arguments as a
/// [`Handler`].
pub type ArgumentsLevel = fn(&[&[u8]]) -> u32;

/// The code that executes a command.
///
/// The arguments begin with the command and subcommand names, as typed. The caller has checked the
/// arity.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// Executed on the data set at a point of the log that a read index confirmed.
    Read(ReadHandler),
    /// Executed on every replica when its entry is applied.
    Write(WriteHandler),
    /// Executed by the session layer: it concerns the connection, the node or the cluster. Also the
    /// handler of a container, whose subcommands carry their own.
    Session,
}

/// A promise about the work of a write, by which a small write runs without a journal.
///
/// The promise only makes a write faster. Without one, the write has a journal and its budget stops it.
#[derive(Clone, Copy, Debug)]
pub enum Bound {
    /// No promise.
    Unknown,
    /// Work and growth are in proportion to the arguments, and to the elements that it removes or replaces.
    Arguments,
    /// Work and growth are in proportion to the arguments and to the values of the named keys.
    Values,
    /// [`Bound::Arguments`] for `NAME key`, and [`Bound::Values`] with a count after it.
    Count,
    /// [`Bound::Arguments`], but it may pad a string to the length that the function returns.
    Length(fn(&[&[u8]]) -> u64),
    /// [`Bound::Arguments`] if the function returns true, and else [`Bound::Unknown`].
    ArgumentsIf(fn(&[&[u8]]) -> bool),
    /// It runs a script, which meters its own commands.
    Script,
    /// The write changes settings or users. It has no budget, so that an operator can always raise
    /// a limit.
    Exempt,
}

/// The form in which a write reaches replicas that run Redis. A write that changes nothing sends nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Propagation {
    /// The result of each change: a key's whole value, its expiry or its removal. This is right for
    /// any command, but too costly for a small change of a large value.
    #[default]
    Results,
    /// The request itself. Redis 7.0 must know all its arguments, and reach the same data without
    /// the time, a random choice or a wait.
    Request,
    /// The commands that the handler states with `WriteContext::propagate`.
    Stated,
}

/// One row of the command table.
#[derive(Debug)]
pub struct CommandSpec {
    /// The name in lower case, without the container's name for a subcommand.
    pub name: &'static str,
    /// The name of the container when this is a subcommand, else empty.
    pub container: &'static str,
    pub id: CommandId,
    /// The number of arguments, including the name. A negative value gives the minimum.
    pub arity: i32,
    pub flags: CommandFlags,
    /// The positions of the keys, and the command's access to them.
    pub key_specs: &'static [KeySpec],
    /// The position of the first key, or 0. This and the next two fields are derived from
    /// `key_specs` for older clients.
    pub first_key: i32,
    /// The place of the last key; negative counts from the end.
    pub last_key: i32,
    /// The distance between keys.
    pub key_step: i32,
    pub group: Group,
    /// The Redis version that brought the command.
    pub since: &'static str,
    /// Set if Redis has deprecated the command.
    pub deprecation: Option<Deprecation>,
    /// The time complexity, for COMMAND DOCS.
    pub complexity: &'static str,
    /// A summary in one line.
    pub summary: &'static str,
    pub acl: AclCategories,
    /// Hints for proxies and cluster clients, as COMMAND INFO lists them.
    pub tips: &'static [&'static str],
    /// The subcommands of a container.
    pub subcommands: &'static [CommandSpec],
    /// The syntax after the name, such as `key value [NX | XX]`.
    pub arguments: &'static str,
    /// The code that executes the command.
    pub handler: Handler,
    pub bound: Bound,
    pub propagation: Propagation,
    /// The schedule and handler of a session command. Only the session layer knows their type.
    pub session: Option<&'static (dyn Any + Send + Sync)>,
    pub facts: &'static Facts,
    pub shard_rule: ShardRule,
    /// The full names of the commands of Redis that do the same as this one.
    pub equivalents: &'static [&'static str],
    /// The least feature level of a cluster that serves the command.
    pub feature_level: u32,
    /// The feature level from which the command counts as part of its entry. Below it, the previous
    /// release skips the command in the log, so it must change nothing.
    pub counted_from: u32,
    /// Finds newer arguments of an older command: returns the feature level that a request needs because
    /// of its arguments.
    pub arguments_level: Option<ArgumentsLevel>,
    /// The reason why this Redis command is unsupported, and the alternative. See
    /// [`error_text::refused`](crate::error_text::refused).
    pub refusal: Option<&'static str>,
}

/// The replacement of a deprecated command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deprecation {
    /// The Redis version that deprecated the command.
    pub since: &'static str,
    /// The command to use instead.
    pub instead: &'static str,
}

impl CommandSpec {
    /// Returns true if a search thread may answer the command, after its read.
    #[inline]
    pub fn is_query(&self) -> bool {
        self.group == Group::Search && matches!(self.handler, Handler::Read(_))
    }

    /// Finds a subcommand by name, ignoring case.
    pub const fn subcommand(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        let mut rest = self.subcommands;
        while let [spec, others @ ..] = rest {
            if spec.is_named(name) {
                return Some(spec);
            }
            rest = others;
        }
        None
    }

    /// Compares the name, ignoring the case of `name`.
    pub(crate) const fn is_named(&self, name: &[u8]) -> bool {
        let own = self.name.as_bytes();
        if own.len() != name.len() {
            return false;
        }
        let mut at = 0;
        while at < own.len() && own[at] == name[at].to_ascii_lowercase() {
            at += 1;
        }
        at == own.len()
    }

    /// Returns the name used in errors, ACL rules and COMMAND INFO: `get`, `config|set`.
    pub fn full_name(&self) -> Cow<'static, str> {
        match self.container {
            "" => Cow::Borrowed(self.name),
            container => Cow::Owned(format!("{container}|{}", self.name)),
        }
    }

    /// Checks the arity. `argument_count` includes the command and subcommand names.
    pub fn accepts_argument_count(&self, argument_count: usize) -> bool {
        let count = i64::try_from(argument_count).unwrap_or(i64::MAX);
        let arity = i64::from(self.arity);
        if arity >= 0 {
            count == arity
        } else {
            count >= -arity
        }
    }

    /// The least feature level of a cluster that serves this request.
    pub fn level_of(&self, args: &[&[u8]]) -> u32 {
        let of_arguments = self.arguments_level.map_or(0, |level_of| level_of(args));
        self.feature_level.max(of_arguments)
    }

    /// Returns true if a full store refuses the command at a feature level.
    pub fn needs_memory(&self, feature_level: u32) -> bool {
        match self.flags.contains(CommandFlags::DENYOOM) {
            true => feature_level < levels::MOVES || !self.is_move(),
            // These commands had the flag in release 0.2.0.
            false => feature_level < levels::NEWER_OPTIONS && self.growth() == Growth::FieldExpiry,
        }
    }

    /// Returns true if the command moves one element from its first list to its second.
    pub(crate) fn is_move(&self) -> bool {
        self.group == Group::List && self.growth() == Growth::Move
    }

    /// Returns true if this request waits for data when there is none.
    pub fn waits(&self, args: &[&[u8]]) -> bool {
        self.flags.contains(CommandFlags::BLOCKING) && waits_for_entries(args)
    }

    /// Returns true if the command goes through the log.
    pub fn is_write(&self) -> bool {
        matches!(self.handler, Handler::Write(_))
    }

    /// Returns true if the command goes through the log, and does not administer the cluster.
    pub fn is_data_write(&self) -> bool {
        let administers = self.flags.contains(CommandFlags::ADMIN) && self.key_specs.is_empty();
        self.is_write() && !administers
    }
}
