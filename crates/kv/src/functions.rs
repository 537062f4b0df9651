//! Libraries of functions: FUNCTION, FCALL and FCALL_RO.
//!
//! A library is a key of the [system database](crate::store::SYSTEM_DATABASE), as scripts are. So
//! it runs on every node, and it is part of snapshots and of the state's hash. FUNCTION LOAD runs
//! its program once, within [`LOAD_STEPS_MAX`], and records the functions that the program
//! registers.
//!
//! The [`Catalogue`] is an index of those keys. Neither it nor the engines are replicated state. A
//! recreated engine gives the same results, because every call starts from the same heap.

mod catalogue;
mod commands;
mod library;
mod payload;

pub(crate) use catalogue::Catalogue;
pub(crate) use commands::{call, call_read_only, delete, flush, list, load};
pub(crate) use payload::{dump, restore};

/// Steps that the program of a library may take. Redis gives it half a second; nothing else is applied meanwhile.
const LOAD_STEPS_MAX: u64 = 3_000_000;

/// The same below feature level 5, where a step leaves out much of the work.
const COARSE_LOAD_STEPS_MAX: u64 = 1_000_000;

/// Bytes that the program of a library may allocate.
const LOAD_MEMORY_MAX: usize = 16 << 20;

/// The total heap size of the cached engines.
const ENGINE_BYTES_MAX: usize = 64 << 20;
