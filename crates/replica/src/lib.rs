//! A node without I/O: one [`gateway`] and one [`group`], joined by the *turn*.
//!
//! An I/O layer, the *shell*, passes client bytes, peer messages, disk completions and ticks to a
//! [`Replica`]. [`Replica::drain`] ends a turn, and returns the shell's work in an [`Output`]. These three
//! crates use no sockets, files, threads or clocks, so the simulator runs the same code as the server.
//!
//! # The idea
//!
//! One log; every replica applies it; the node that holds the client answers. So every node serves
//! every command, the leader answers only its own clients, and a leader change is a pause.
//!
//! # What goes where
//!
//! Anything about a client belongs to [`gateway`], and anything replicated to [`group`]. This crate holds
//! only code that needs both. A shell calls the two directly for everything else.
//!
//! | module | job |
//! |---|---|
//! | `replica/startup` | starts a replica from its recovered data and its settings |
//! | `replica/turn` | passes batches and reads to the group, and committed entries back |
//! | `replica/stage` | pauses and resumes a long command |
//! | `replica/early_reads` | finds the reads that may pass a paused command |
//! | `replica/leased_reads` | finds the reads that this node's lease may answer |
//! | `replica/upkeep` | shares a turn's spare time among eviction, spilling and compaction |
//! | `replica/pressure` | samples the node's memory, and takes the steps against a shortage |
//! | `replica/regions` | takes the steps of QUORATE REGION |
//! | `replica/attached` | passes copies and changes to Redis replicas |
//! | `replica/{defrag,snapshots,sources,stop}` | the shell's other calls |
//! | `output`, `apply_position` | the shell's work, and its view of the entry that is being applied |
//! | `failover` | the operator's side of a failover: survey, seal and fork |
//! | `reopening` | the order in which the operator then enrols the closed shards |
//! | [`inspect`] | decodes batches for tools and checkers |
//!
//! # Exactly once
//!
//! A batch is named by (gateway, incarnation, sequence). The gateway keeps it until it has applied
//! it, and resends it whenever it may be lost. The state machine keeps the last sequence of each
//! gateway and applies only the next one. The incarnation is the node's start count, which is
//! stored durably in its data directory.

pub mod inspect;

mod apply_position;
mod failover;
mod output;
mod reopening;
mod replica;

use group::{LoadedSnapshot, Replay, ReplayError};

pub use apply_position::ApplyPosition;
pub use failover::{
    Failover, FailoverError, Region, check_switchover, fail_over, parse_report, rehearse_failover,
    take_back,
};
pub use output::Output;
pub use reopening::{Enrolment, ShardReport};
pub use replica::Replica;
pub use replica::startup::Startup;

/// Begins to replay an archived log on a snapshot, with the commands that a node has.
pub fn replay(snapshot: LoadedSnapshot, point: archive::Point) -> Result<Replay, ReplayError> {
    Replay::new(snapshot, point, &gateway::COMMANDS)
}
