//! The judges of a run, and the facts that they see.
//!
//! The world shows every [`Fact`] to every judge as it happens. A judge keeps what it needs to
//! remember and returns a [`Violation`] when its property is broken. It never looks into the world and
//! never asks a replica for more than the fact carries, so each can be tested on made-up facts.
//!
//! The judges trust no replica. They track the committed entries, and keep a [`Shadow`] of every
//! node: the log handed to its disk, the configurations in that log, and its durable part. They count
//! quorums with their own code, so that a mistake in Raft's count cannot hide itself.

#[cfg(feature = "world")]
pub mod archive;
#[cfg(feature = "world")]
pub mod branches;
pub mod deliveries;
#[cfg(feature = "world")]
pub mod duties;
pub mod evidence;
#[cfg(feature = "world")]
mod fact;
#[cfg(feature = "world")]
pub mod invariants;
pub mod linearizable;
pub mod list_append;
#[cfg(feature = "world")]
pub mod members;
pub(crate) mod model;
#[cfg(feature = "world")]
pub mod one_history;
#[cfg(feature = "world")]
pub mod outcomes;
#[cfg(feature = "world")]
mod panel;
pub mod queues;
#[cfg(test)]
pub(crate) mod samples;
#[cfg(feature = "world")]
pub mod shadow;
#[cfg(feature = "world")]
pub mod shards;
#[cfg(feature = "world")]
pub mod witness;

#[cfg(test)]
mod made_up;

use std::fmt;

#[cfg(feature = "world")]
use self::fact::violation;
#[cfg(feature = "world")]
pub use self::{
    fact::{Fact, Judge, View},
    panel::Judges,
    shadow::Shadow,
};

/// A property is broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property: the name of the judge that saw it.
    pub property: &'static str,
    /// A line or two that describe the violation, with its values.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.property, self.detail)
    }
}
