//! Functions of earlier releases, in terms of their successors.

use super::Store;
use crate::commands::DATA_COMMANDS;
use crate::runtime::{Bound, CommandSpec};

impl Store {
    #[deprecated(note = "use `tidy`")]
    pub fn free_discarded(&mut self, _segments_max: usize) -> bool {
        self.tidy()
    }

    #[deprecated(note = "use `is_full`")]
    pub fn check_full(&mut self) -> bool {
        self.is_full()
    }

    #[deprecated(note = "compare two results of `applied_steps`")]
    pub fn reset_undone_steps(&mut self) {
        self.steps_at_reset = self.applied_steps();
    }

    /// Returns the steps since the last reset that a replay would repeat, undone or not.
    #[deprecated(note = "use `applied_steps`")]
    pub fn undone_steps(&self) -> u64 {
        self.applied_steps().saturating_sub(self.steps_at_reset)
    }

    /// Returns true if a transaction's remaining commands must wait. Short transactions never pause.
    #[deprecated(note = "use `is_turn_over`")]
    pub fn pauses_transaction(&self, commands_left: u32) -> bool {
        commands_left > 0 && commands_left.is_multiple_of(128) && self.is_turn_over()
    }

    /// Returns true for any script, because it can compute the name of SELECT.
    #[deprecated(note = "test for `Bound::Script`")]
    pub fn may_select(&self, spec: &CommandSpec, _args: &[&[u8]]) -> bool {
        matches!(spec.bound, Bound::Script)
    }

    /// Changes of Bloom filters count too, because a replica without modules cannot apply them either.
    #[deprecated(note = "use `has_taken_module_changes`")]
    pub fn has_taken_json_changes(&self) -> bool {
        self.has_taken_module_changes()
    }
}

/// Returns the [`DATA_COMMANDS`] in the order of their names.
#[deprecated(note = "use `CommandTable::all`")]
pub fn all() -> impl ExactSizeIterator<Item = &'static CommandSpec> {
    DATA_COMMANDS.all()
}

/// Finds one of the [`DATA_COMMANDS`] by a name such as `object|encoding`.
#[deprecated(note = "use `CommandTable::lookup_full_name`")]
pub fn lookup_full_name(full_name: &[u8]) -> Option<&'static CommandSpec> {
    DATA_COMMANDS.lookup_full_name(full_name)
}

#[deprecated(note = "use `CommandSpec::subcommand`")]
pub fn lookup_subcommand(container: &CommandSpec, name: &[u8]) -> Option<&'static CommandSpec> {
    container.subcommand(name)
}
