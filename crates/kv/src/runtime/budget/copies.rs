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

/// The memory that a key in the journal takes beside its copy.
const KEY_BYTES: u64 = 160;

/// The copies of one command, transaction or script.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    bytes: u64,
    /// The bytes that the running command copies of each value that it changes.
    command_bytes: u64,
    /// The number of finished commands. A command that pauses changes its value several times, and counts once.
    command_count: Cell<u64>,
}

/// The part of the estimate that concerns one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyCopies {
    /// The part of the value that no command has copied yet.
    shared_bytes: u64,
    last_command: u64,
}

impl Copies {
    /// Begins or continues a command.
    pub(crate) fn begin_command(&mut self, spec: &CommandSpec, argument_count: usize) {
        let element_count = argument_count.saturating_sub(2).max(1) as u64;
        let is_fast = spec.flags.contains(CommandFlags::FAST);
        self.command_bytes = match spec.group {
            // These work at the ends of a value, which the first change copies.
            Group::String | Group::List if is_fast => 0,
            Group::Stream if is_fast && spec.flags.contains(CommandFlags::DENYOOM) => 0,
            Group::String | Group::Bitmap | Group::HyperLogLog => element_count * 2 * LEAF_BYTES,
            // An item sets bits all over the filter.
            Group::Bloom => element_count * FLAT_BYTES_MAX,
            _ => element_count * LEAF_BYTES,
        };
    }

    /// Counts a change within a value. `value` returns its size, and true for a string.
    pub(crate) fn note(
        &mut self,
        key: &mut Option<KeyCopies>,
        value: impl FnOnce() -> (u64, bool),
    ) {
        let last_command = self.command_count.get();
        let (shared_bytes, wanted_bytes) = match *key {
            Some(it) if it.last_command == last_command => return,
            Some(it) => (it.shared_bytes, self.command_bytes),
            None => {
                let (bytes, is_string) = value();
                self.bytes += KEY_BYTES * u64::from(bytes > 0);
                match is_string && bytes <= FLAT_BYTES_MAX {
                    true => (bytes, bytes),
                    false => (bytes, self.command_bytes.max(2 * LEAF_BYTES)),
                }
            }
        };
        let copied_bytes = wanted_bytes.min(shared_bytes);
        self.bytes += copied_bytes;
        *key = Some(KeyCopies {
            shared_bytes: shared_bytes - copied_bytes,
            last_command,
        });
    }

    /// Ends a command. Returns the part of the room that the copies take so far.
    ///
    /// The room assumes that a counted byte takes two of memory. A copy takes little more than one.
    pub(super) fn end_command(&self) -> u64 {
        self.command_count.update(|count| count + 1);
        self.bytes / 3 * 2
    }
}
