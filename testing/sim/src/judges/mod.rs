//! The judges of a run, and the facts that they see.
//!
//! The world shows every [`Fact`] to every judge as it happens. A judge keeps what it needs to
//! remember and returns a [`Violation`] when its property is broken. It never looks into the world and
//! never asks a replica for more than the fact carries, so each can be tested on made-up facts.
//!
//! The judges trust no replica. They track the committed entries, and keep a [`Shadow`] of every
//! node: the log handed to its disk, the configurations in that log, and its durable part. They count
//! quorums with their own code, so that a mistake in Raft's count cannot hide itself.

pub mod archive;
pub mod branches;
pub mod duties;
mod fact;
pub mod invariants;
pub mod members;
pub mod one_history;
pub mod outcomes;
mod panel;
pub mod promises;
pub mod shadow;
pub mod shards;
pub mod sidecars;
pub mod witness;

#[cfg(test)]
mod made_up;

pub(crate) use checkers::model;
#[cfg(test)]
pub(crate) use checkers::samples;
pub use checkers::{Violation, deliveries, evidence, linearizable, list_append, queues};

use self::fact::violation;
pub use self::{
    fact::{Fact, Judge, View},
    panel::Judges,
    shadow::Shadow,
};
