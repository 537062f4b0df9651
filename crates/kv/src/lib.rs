//! The replicated state machine: the keyspace, the command table and the command handlers.
//!
//! A [`Store`] holds sixteen numbered databases, as Redis does. It changes only when a log entry is
//! applied: call [`Store::begin_entry`], then [`Store::write`] for each command. [`Store::read`]
//! serves reads between entries.
//!
//! A [`CommandSpec`] is a row of the command table. It is the only source of a command's name,
//! number on disk, arity, keys, flags, help text and [`Handler`].
//!
//! # Determinism
//! Replicas that apply the same entries must produce identical states and replies. A write
//! therefore depends only on the state, its arguments and the *log time*, which the leader stamps
//! on every entry. This crate uses no clock, ambient randomness or hash-map order. The hash that
//! orders keys uses a secret from the cluster's first entry, so it is equal on all replicas.
//!
//! # Limits
//! Every command, transaction and script has a budget of steps and bytes (module `budget`). The data
//! structures charge it (`meter`). A write that exceeds it is undone (`journal`), and a command that
//! outlasts its turn pauses (`task`).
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
//! # The keyspace
//! Keys are ordered by slot and keyed hash, in segments of about a thousand (see module
//! `keyspace`). SCAN, the slot commands and snapshots ([`Store::freeze`], [`SnapshotLoader`]) use
//! that order.
//!
//! # Scope
//! Crate `replica` declares and executes the commands about connections, nodes and the cluster. It
//! adds their rows with [`CommandTable::extended`]. This crate does no I/O.

mod budget;
mod command;
mod commands;
pub mod compression;
mod context;
mod database;
mod digest;
mod errors;
mod events;
mod expiries;
mod footprint;
mod functions;
mod garbage;
mod job;
mod journal;
mod keyspace;
mod memory;
mod meter;
mod notifications;
mod parts;
mod pool;
mod request_keys;
mod rolling;
mod scripts;
mod settings;
mod snapshot;
mod store;
mod task;
mod trace;
mod types;
mod waits;

pub mod error_text;
mod key_spec;
mod table;

mod big_natural;
mod double;
mod extended;
pub mod glob;
pub mod number;
pub mod tree;
pub mod users;

pub use budget::Estimate;
pub use command::{
    AclCategories, ArgumentsLevel, Bound, CommandFlags, CommandId, CommandSpec, Deprecation, Group,
    Handler, ReadHandler, WriteHandler,
};
pub use context::{Effects, ReadContext, ReadEnv, ReadOutcome, WriteContext, WriteOutcome};
pub use events::KeyEvent;
pub use footprint::Footprint;
pub use job::{PausedCommand, Suspended};
pub use key_spec::{BeginSearch, FindKeys, KeyFlags, KeySpec};
pub use keyspace::{Key, SLOT_COUNT, key_slot};
pub use memory::{EVICT_PER_ENTRY_MAX, MEMORY_ROOM_LEVEL, MemoryRoom, OUT_OF_MEMORY, OUT_OF_ROOM};
pub use notifications::Notifications;
pub use parts::PARTS_KEPT_MS;
pub use request_keys::{KeysError, command_keys, command_keys_and_flags};
pub use scripts::{Kill, KillableScript, Verdict, is_panic_caught};
pub use settings::{
    COMMAND_BYTES_MAX, COMMAND_STEPS_MAX, CONFIGURED_PREFIX, CONFIRM_BLOCKING_POPS, MAXMEMORY,
    MAXMEMORY_POLICY, NOTIFY_KEYSPACE_EVENTS, REDIS_MODE, SCRIPT_STEPS_MAX, SETTINGS, Setting,
};
pub use snapshot::{BLOCK_BYTES_TARGET, Blocks, DecodedBlock, Frozen, LoadError, SnapshotLoader};
pub use store::{DATABASE_COUNT, EXPIRE_PER_ENTRY_MAX, FEATURE_LEVEL, Stats, Store};
pub use table::{CommandTable, DATA_COMMANDS, by_id, lookup, lookup_request, row};
pub use trace::Trace;
pub use waits::{
    Pop, PopId, ReadWait, UnblockReply, WAIT_NOTE, WaitEvent, WaitId, WaitNote, WaitingClient,
};
