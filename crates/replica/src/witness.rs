//! Tells the simulator at which log position each reply was produced.
//!
//! A checker can then replay the log once instead of searching for a linearization. This is active
//! only with [`buggify::ENABLED`].

use kv::KeyEvent;
use raft::LogIndex;

use crate::config::ClientId;

/// The log position of one reply.
///
/// Every executed read, write and EXEC has a witness, including an EXEC that WATCH aborted. Refused
/// commands, session commands and suppressed replies have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    pub client: ClientId,
    /// The reply's byte offset in the connection's output.
    pub offset: u64,
    /// The entry at which it was executed: for a read outside a batch the last entry applied.
    pub index: LogIndex,
    /// For a write or a transaction with writes: its number among the records of the entry, from
    /// 0. For a read that was run inside a batch: how many records of the entry were run before
    /// it. For any other read, and for a command that waited until this entry: [`AFTER_ENTRY`].
    pub order: u32,
}

/// The [`Witness::order`] of a read that saw all of its entry.
pub const AFTER_ENTRY: u32 = u32::MAX;

/// A step of applying the log. Every replica reports the same steps, so a checker learns the outcome
/// of a write whose reply was lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// An entry begins.
    Entry(LogIndex),
    /// A record begins, with this [`kv::Store::data_bytes`].
    Record { data_bytes: u64 },
    /// A limit has stopped the record. This many writes of its transaction have not begun.
    Stopped { skipped: u32 },
    /// An event of a key in a database is delivered.
    Event(KeyEvent, u8, Box<[u8]>),
}

/// Reports a step to the simulator.
#[inline]
pub(crate) fn report(steps: &mut Vec<Applied>, step: impl FnOnce() -> Applied) {
    if buggify::ENABLED {
        steps.push(step());
    }
}
