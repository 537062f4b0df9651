//! The replicated state machine: the keyspace, the command table and the command handlers.
//!
//! A [`Store`] holds sixteen numbered databases, as Redis does. It changes only when a log entry is
//! applied: call [`Store::begin_entry`], then [`Store::write`] for each command. [`Store::read`]
//! serves reads between entries.
//!
//! A [`CommandSpec`] is a row of the command table. It is the only source of a command's name,
//! number on disk, arity, keys, flags, help text, [`ShardRule`] and [`Handler`].
//!
//! # Layout
//! A folder imports only the folders below it.
//!
//! | folder | holds | add here |
//! |---|---|---|
//! | `store` | [`Store`]: applies entries, serves waiting clients, makes snapshots and RDB files | |
//! | `commands` | commands on any key, scripts, settings; the table of all commands | a general command |
//! | `types` | the commands of each type, one folder each | a command of one type |
//! | `runtime` | the contexts of handlers, rows, budget, undo, memory limit, users | |
//! | `system` | typed tables over database 16 | replicated state that is no key |
//! | `data` | databases, the keyspace, [`tree`]s, and `values` | a data type |
//! | `syntax` | numbers, patterns and other arguments; shared error replies | |
//! | `work` | the meter, and loops that pause | |
//! | `spill` | compressed blocks of data outside of memory, with their cache and files | |
//!
//! # Determinism
//! Replicas that apply the same entries must produce identical states and replies. A write
//! therefore depends only on the state, its arguments and the *log time*, which the leader stamps
//! on every entry. This crate uses no clock, ambient randomness or hash-map order. The hash that
//! orders keys uses a secret from the cluster's first entry, so it is equal on all replicas.
//!
//! Replicas may have different processors and compilers. So nothing depends on the bits of a NaN, and
//! `clippy.toml` forbids the functions whose results differ.
//!
//! Some loops over bytes are compiled for several processors, with `#[multiversion]`. They use only
//! integers, so all versions agree. They define no closures, because the compiler may fail to inline
//! those into an iterator's methods, which makes the loop ten times slower.
//!
//! # Limits
//! Every command, transaction and script has a budget of steps and bytes. The data structures charge
//! it. A write that exceeds it is undone, and a command that outlasts its turn pauses.
//!
//! # Expiry
//! A key is expired when its expiry is at or before the log time. Every command treats it as
//! absent. Each entry begins by removing up to [`EXPIRE_PER_ENTRY_MAX`] expired keys, ordered by
//! (expiry, database, key). A write also removes any expired key that it touches.
//!
//! A read may find a key that has expired by the node's clock but not by log time. It then returns
//! [`ReadOutcome::DueByClock`], and the caller advances the log time first. This ensures that once
//! one client has seen a key expire, no other client sees that key again.
//!
//! Hash fields expire in the same way and count towards the same limit.
//!
//! # Changes
//! A node can record each write as plain commands in [`State::changes`], for replicas that run
//! Redis. A row's [`Propagation`] chooses the form of these commands.
//!
//! # Feeds
//! A *change feed* is a stream to which the store appends each change of a key, at the end of the
//! command, transaction or script that made it. Unlike recorded changes, feeds are state.
//!
//! # Scope
//! Crate `gateway` declares and executes the commands about connections, nodes and the cluster. It
//! adds their rows with [`CommandTable::extended`]. This crate does no I/O.

#[cfg(not(panic = "unwind"))]
compile_error!(
    "the budget stops a command by unwinding, so `panic = \"abort\"` would end every replica at the \
     same log entry: build with `panic = \"unwind\"`"
);

mod commands;
mod data;
mod runtime;
mod spill;
mod store;
mod syntax;
mod system;
mod types;
mod work;

pub use commands::cursor;
pub use commands::{
    DATA_COMMANDS, MIGRATE_DELETE, MIGRATE_READ, SHARD_STEP, by_id, early_refusal, lookup,
    lookup_request,
};
pub use commands::{SHARD_COMMON, SHARD_FEED, SHARD_LOAN, changes_common_state};
pub use data::Skew;
pub use data::{Allocator, DefragPass};
pub use data::{Key, KeyEvent, SLOT_COUNT, key_hash, key_slot};
pub use data::{compression, tree};
pub use runtime::indexes::{
    Extent, INDEX_BACKLOG_BYTES, IndexStatus, IndexTotals, QueryTicket, SearchJob, SearchJobKind,
    Share, Workers,
};
pub use runtime::loans::{ReturnReader, ReturnedKey};
pub use runtime::spill_room_args;
pub use runtime::{
    AclCategories, ArgumentsLevel, Bound, CHANGES_BYTES_MAX, ChangesLost, CommandFlags, CommandId,
    CommandSpec, CommandTable, Deprecation, EVICT_PER_ENTRY_MAX, EXPIRE_PER_ENTRY_MAX, Effects,
    Estimate, FEATURE_LEVEL, FEED_REFUSAL, Footprint, Group, Handler, KeysError, Kill,
    KillableScript, OUT_OF_MEMORY, OUT_OF_ROOM, PausedCommand, Pop, PopId, Propagation,
    ReadContext, ReadEnv, ReadHandler, ReadOutcome, ReadWait, Rejection, ShardRule, Trace, Verdict,
    VictimChooser, WAIT_NOTE, WaitEvent, WaitingClient, WriteContext, WriteHandler, WriteOutcome,
    command_keys, command_keys_and_flags,
};
pub use runtime::{ChangePart, Flush, LargeChange};
pub use runtime::{Revoked, ViewLease};
pub use runtime::{State, StoppedScript};
pub use runtime::{error_text, routing, users};
pub use spill::{
    FILE_BYTES as SPILL_FILE_BYTES, Fetch, FileRange, Spill, SpillDisk, SpillFigures, SpillHealth,
    SpillState,
};
pub use store::{
    Allocations, BLOCK_BYTES_TARGET, Blocks, CoverNote, DataCounts, DatabaseStats, DecodedBlock,
    FeedFigures, Frozen, LoadError, LoanFigures, LoanView, OldKeys, PARTS_KEPT_MS, POP_DEFERRED,
    PendingWrites, PopForecast, Prefetch, REPLY_TOO_LARGE, RangeCopy, Read, ReadResult, ReadStamp,
    Sequel, SnapshotLoader, Stats, Store, Suspended, UnblockReply, WaitNote,
};
pub use store::{SESSION_LIFE_MS, SESSIONS_PER_USER_MAX, Section, SectionBuilder};
pub use syntax::{BeginSearch, FindKeys, KeyFlags, KeySpec};
pub use syntax::{glob, number};
pub use system::scripts::{Digest as ScriptDigest, digest_of, digest_of_source};
pub use system::{Branch, ClientSession, RequestId, SessionNote};
pub use system::{
    CACHE_DATABASES, CACHE_MAXMEMORY, CACHE_POLICY, COMMAND_BYTES_MAX, COMMAND_STEPS_MAX,
    CONFIGURED_PREFIX, CONFIRM_BLOCKING_POPS, DATABASE_COUNT, HeatChange, LFU_DECAY_TIME,
    LFU_LOG_FACTOR, MAXMEMORY, MAXMEMORY_POLICY, MemoryRoom, NOTIFY_KEYSPACE_EVENTS, NodeLines,
    Notifications, PIPELINE_ORDER, READ_LEASE, READ_LEASE_MS_MAX, REDIS_MODE, Relief,
    SCRIPT_STEPS_MAX, SEARCH_TIMEOUT, SETTINGS, SPLIT_COMMANDS, Setting, VictimChange, Victims,
    WaitId, exposure, is_panic_caught,
};
pub use system::{CLOCK_LAG_MAX, LineChange, Lines, PLAIN_MODE, SPILL};
pub use system::{COUNTED_NAME_BYTES_MAX, SubscriberCount, Topic};
pub use system::{STREAM_IDMP_DURATION, STREAM_IDMP_MAXSIZE};

/// Writes the data as an RDB file. See [`export::Export`].
pub mod export {
    pub use crate::store::{Affected, BlockKeys, Contents, Export, KeyReader, Payload, Survey};
    pub use crate::store::{CutError, InFlight, LentValues, LoanRecords};
    pub use crate::store::{SavedFeed, Setup};
    pub use rdb::{Sink, Target};
}

/// Following a Redis or Valkey: `REPLICAOF`.
///
/// The servers that the cluster follows are its [`Source`](following::Source)s. The leader keeps a
/// *link* to each, and writes what it receives into the log in *steps*. A step is a transaction. Its
/// first command, a [`STEP`](following::STEP), replaces the source's position by compare-and-set.
/// The others are the source's own. So no command is doubled or skipped, even if two links run.
///
/// - A command that fails undoes its step, with the position.
/// - The source decides expiry and eviction. An expired key stays, and only readers miss it.
/// - Clients cannot change keys, functions or search indexes. During a full copy they cannot read either.
pub mod following {
    pub use crate::commands::{
        LOGIN_SETTINGS, REPORT, STEP, advance_args, check_definition, index_request, is_login,
        json_version_args,
    };
    pub use crate::runtime::READ_ONLY;
    pub use crate::system::FOLLOW_ALLOW_SKIPPED;
    pub use crate::system::{Link, Phase, Progress, Slots, Source, StreamPosition};
}

/// The facts that a row states for the guards.
pub mod facts {
    pub use crate::runtime::facts::{
        Audit, AuditKind, AuditedWords, Facts, ServedEarly, UNAUDITED, USUAL, audited, audited_by,
    };
}

/// A compile-time builder for rows of the command table.
pub mod row {
    pub use crate::commands::data_row;
    pub use crate::runtime::row::*;
}
