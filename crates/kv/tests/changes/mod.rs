//! The changes that a store records for replicas that run Redis.

mod examples;
mod feeds;
mod generator;
mod large;
pub(crate) mod nodes;
pub(crate) mod picture;
mod replay;

use crate::budget::syntax;
