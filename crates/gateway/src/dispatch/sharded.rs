//! Decides where a request of a [sharded](crate::sharded) cluster runs: here, at the relay, or at the first shard.
//!
//! `routing` judges each request first, and `relay` takes those of plain clients.

mod branches;
mod caching;
mod common;
mod feeds;
mod intake;
mod pipelines;
mod relay;
mod routing;
mod search;
mod sole;
mod whole;
