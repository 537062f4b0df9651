//! The settings of a node and the status of a cluster.
//!
//! No command runs this code, so the profile `quick` optimizes it little, and compiles it beside `server`.
//!
//! This crate offers no names. `server::config` and `server::status` export the released ones, so a new
//! public member of those types must be hidden.

pub mod config;
pub mod status;
