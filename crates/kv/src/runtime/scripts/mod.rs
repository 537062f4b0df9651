//! Runs Lua scripts and functions, on the engine of crate `script`.
//!
//! A script is a write like any other: every replica runs it at its place in the log, with the same
//! result. So nothing that it sees may depend on the replica. Its commands read at the log's time,
//! and its random choices come from the entry. PUBLISH counts the subscribers that the nodes have
//! reported to the log.
//!
//! A script and its commands share one [budget](super::budget). The engine counts its own steps and
//! bytes, so a script that exceeds the budget stops at the same instruction on every replica.
//!
//! A long script pauses at the end of its node's turn, so heartbeats go on. A command that it calls
//! pauses too: the engine repeats the call in the next turn, and counts no steps for that.

mod clock;
mod host;
mod kill;
mod old_cost;
mod permitted;
mod reports;
mod run;
mod stops;

pub(super) use self::clock::follow_skew;
pub use self::kill::{KillableScript, Verdict};
pub use self::run::{Kill, PausedCommand};
pub(crate) use self::run::{Limits, PausedScript, Run, Runner};
pub use self::stops::StoppedScript;
pub(super) use self::stops::{EndedCall, Stops};
