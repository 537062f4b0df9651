//! The payloads of log entries, one module for each [`raft::EntryKind`]. Their bytes are stored, so
//! they never change.

pub mod batch;
pub(crate) mod bootstrap;
pub mod command;
pub mod features;
pub(crate) mod fork;
pub mod parts;
pub mod relayed;
pub mod roster;
pub(crate) mod verdict;
