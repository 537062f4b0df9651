//! The limits that judge a write by its effect, and undo it.
//!
//! A small write usually runs without a journal, and nothing can undo it then. So each such limit
//! is a [`Guard`], which states its check together with the writes that need a journal for it.

use super::rewrites::Rewrites;
use super::unspillable::Unspillable;
use crate::runtime::budget::{Budget, Limit};
use crate::runtime::journal::Journal;
use crate::runtime::{CommandSpec, State};

/// All guards, in the order of their checks. That order decides the error, so it never changes.
pub(in crate::runtime) type Guards = (Rewrites, Unspillable);

/// A limit that can undo a write.
pub(in crate::runtime) trait Guard {
    /// Returns true if the limit may stop a unit of this many writes, which then needs a journal.
    fn may_stop(state: &State, write_count: u64) -> bool;

    /// Checks a unit after one of its commands.
    fn check(state: &State, step: &Step<'_>) -> Result<(), Limit>;
}

/// A command that has just run. It holds the journal, so no guard sees a write that lacks one.
pub(in crate::runtime) struct Step<'a> {
    pub(in crate::runtime) spec: &'a CommandSpec,
    /// True if the command is the whole unit.
    pub(in crate::runtime) is_single: bool,
    /// The size of the data after the command.
    pub(in crate::runtime) data_bytes: u64,
    pub(in crate::runtime) budget: &'a Budget,
    pub(in crate::runtime) journal: &'a Journal,
}

impl<First: Guard, Second: Guard> Guard for (First, Second) {
    #[inline]
    fn may_stop(state: &State, write_count: u64) -> bool {
        First::may_stop(state, write_count) || Second::may_stop(state, write_count)
    }

    #[inline]
    fn check(state: &State, step: &Step<'_>) -> Result<(), Limit> {
        First::check(state, step)?;
        Second::check(state, step)
    }
}
