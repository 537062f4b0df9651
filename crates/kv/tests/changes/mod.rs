//! The changes that a store records for replicas that run Redis.

mod examples;
mod feeds;
mod large;
pub(crate) mod nodes;
mod replay;
