//! The data directory's permissions, and its small files beside the log and the snapshots.

pub(crate) mod crash_marker;
pub(crate) mod free_space;
pub(crate) mod growth;
pub(crate) mod identity;
pub(crate) mod last_backup;
pub(crate) mod ownership;
pub(crate) mod receipt;
pub(crate) mod rejoin;
pub(crate) mod upgrade;
mod write_probe;
