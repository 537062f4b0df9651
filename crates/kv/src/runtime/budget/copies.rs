//! Estimates the memory that a write copies, because its journal keeps the old values.
//!
//! The real amount depends on the layout of a value, which differs between replicas. The estimate
//! depends only on the commands and on the sizes of their values, so all replicas stop a write alike.

use std::cell::Cell;

use crate::runtime::{CommandFlags, CommandSpec, Group};

/// A change of an element copies a leaf of about this size. A change within a long string copies four times as much.
const LEAF_BYTES: u64 = 2 << 10;

/// A string up to this size is copied whole.
const FLAT_BYTES_MAX: u64 = 64 << 10;

/// The copies of one command, transaction or script.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    bytes: u64,
    /// The bytes that the running command copies for each element that it changes.
    element_bytes: u64,
    /// The number of those elements, as far as it is known.
    element_count: u64,
    /// The number of finished commands. A command that pauses changes its value several times.
    command_count: Cell<u64>,
}

/// The part of the estimate that concerns one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyCopies {
    /// The part of the value that no command has copied yet.
    shared_bytes: u64,
    /// The last command that has changed the value, and the bytes that it has copied.
    last_command: u64,
    last_bytes: u64,
}

impl Copies {
    /// Begins or continues a command.
    pub(crate) fn begin_command(&mut self, spec: &CommandSpec, argument_count: usize) {
        let is_fast = spec.flags.contains(CommandFlags::FAST);
        self.element_count = argument_count.saturating_sub(2).max(1) as u64;
        self.element_bytes = match spec.group {
            // These work at the ends of a value, which the first change copies.
            Group::String | Group::List if is_fast => 0,
            Group::Stream if is_fast && spec.flags.contains(CommandFlags::DENYOOM) => 0,
            Group::String | Group::Bitmap | Group::HyperLogLog => 2 * LEAF_BYTES,
            // An item sets bits all over the filter.
            Group::Bloom => FLAT_BYTES_MAX,
            _ => LEAF_BYTES,
        };
    }

    /// Notes that the running command changes at least this many elements. LREM and SPOP change more than they name.
    pub(crate) fn expect_elements(&mut self, count: usize) {
        self.element_count = self.element_count.max(count as u64);
    }

    /// Counts a change within a value. `value` returns its size, and true for a string.
    ///
    /// Returns the bytes that the running command has copied of that value, or 0 if this change adds none.
    pub(crate) fn note(
        &mut self,
        key: &mut Option<KeyCopies>,
        value: impl FnOnce() -> (u64, bool),
    ) -> u64 {
        let command = self.command_count.get();
        let command_bytes = self.element_count * self.element_bytes;
        let (shared_bytes, noted_bytes, wanted_bytes) = match *key {
            Some(it) if it.last_command == command => {
                (it.shared_bytes, it.last_bytes, command_bytes)
            }
            Some(it) => (it.shared_bytes, 0, command_bytes),
            None => {
                let (bytes, is_string) = value();
                match is_string && bytes <= FLAT_BYTES_MAX {
                    true => (bytes, 0, bytes),
                    false => (bytes, 0, command_bytes.max(2 * LEAF_BYTES)),
                }
            }
        };
        let added_bytes = wanted_bytes.saturating_sub(noted_bytes).min(shared_bytes);
        let last_bytes = noted_bytes + added_bytes;
        self.bytes += added_bytes;
        *key = Some(KeyCopies {
            shared_bytes: shared_bytes - added_bytes,
            last_command: command,
            last_bytes,
        });
        last_bytes * u64::from(added_bytes > 0)
    }

    /// Returns the number of leaves that the unit has copied.
    pub(crate) fn leaf_count(&self) -> u64 {
        self.bytes / LEAF_BYTES
    }

    /// Ends a command. Returns the part of the room that the copies take so far.
    pub(super) fn end_command(&self) -> u64 {
        self.command_count.update(|count| count + 1);
        Copies::room_bytes(self.bytes)
    }

    /// Returns the part of the room that copies of this size take. The room assumes that a counted
    /// byte takes two of memory, and a copy takes little more than one.
    pub(crate) fn room_bytes(copied_bytes: u64) -> u64 {
        copied_bytes / 3 * 2
    }
}
