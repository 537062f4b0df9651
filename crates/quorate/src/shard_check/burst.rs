//! Finds long pipelines in the lines of MONITOR.
//!
//! A node runs a pipeline in one turn, so its lines follow each other and have one time. A client that awaits each reply
//! cannot send as many within a millisecond.

use kv::routing::Need;
use kv::{CommandSpec, ShardRule};

/// With this many changes of slot, a pipeline borrows its keys even among two shards.
const CHANGES_MIN: u32 = 40;

/// The latest lines that have the same client and time.
#[derive(Default)]
pub(super) struct Burst {
    /// The start of those lines, with their time, database and client.
    head: Vec<u8>,
    /// The slot of the last command since the first write, and the number of commands that had to follow another slot's.
    slot: Option<u16>,
    change_count: u32,
}

impl Burst {
    /// Takes a command outside of a transaction. Returns true once for each pipeline that would borrow.
    pub(super) fn take(&mut self, head: &[u8], spec: &CommandSpec, need: Need) -> bool {
        if head != self.head {
            head.clone_into(&mut self.head);
            (self.slot, self.change_count) = (None, 0);
        }
        let slot = match need {
            Need::Slot(slot) => Some(slot),
            _ if spec.shard_rule == ShardRule::Broadcast => None,
            _ => return false,
        };
        // Reads before the first write share their rounds, and borrow nothing.
        let waits = self.slot.is_some() && self.slot != slot;
        if spec.is_write() || self.slot.is_some() {
            self.slot = slot;
        }
        self.change_count += u32::from(waits);
        waits && self.change_count == CHANGES_MIN
    }
}
