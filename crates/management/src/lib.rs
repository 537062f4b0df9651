//! The settings of a node and the status of a cluster.
//!
//! No command runs this code, so the profile `quick` optimizes it little, and compiles it beside `server`.

pub mod config;
pub mod status;
