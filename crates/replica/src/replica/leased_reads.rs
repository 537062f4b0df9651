//! Serves reads by this node's lease, which proves that its log has every committed entry.
//!
//! If the whole log is known to be committed, its end is the read index. Otherwise a follower cannot tell which of
//! its last entries are committed elsewhere. A read of keys that none of them can change has the same reply either
//! way, and runs at once. Any other read asks the leader, which is quicker than waiting for the commit.

use gateway::COMMANDS;
use group::entry::batch::{BatchReader, Record};
use group::entry::relayed;
use kv::{Footprint, PendingWrites, Store};
use raft::{Entry, EntryKind};

use super::Replica;
use super::stage::Stage;

/// The most bytes of unapplied entries that a turn scans. More would take longer than a read index.
const SCANNED_BYTES_MAX: usize = 256 << 10;

impl Replica {
    /// See [`Gateway::leased_read_counts`](gateway::Gateway::leased_read_counts).
    pub fn leased_read_counts(&self) -> (u64, u64) {
        self.gateway.leased_read_counts()
    }

    /// Serves the reads of this turn that the lease covers, after the committed entries are applied. Requests a read
    /// index for the others, and returns true if there were any.
    pub(super) fn run_leased_reads(&mut self) -> bool {
        if !self.gateway.has_new_reads() {
            return false;
        }
        match self.group.leased_index() {
            Some(index) if index <= self.group.raft().commit() => self.gateway.lease_reads(index),
            Some(_) => self.run_independent_reads(),
            None => {}
        }
        if !self.gateway.has_new_reads() {
            return false;
        }
        self.gateway.count_unleased_reads();
        self.ask_read_indexes(true);
        true
    }

    fn run_independent_reads(&mut self) {
        let group = &self.group;
        if !matches!(self.stage, Stage::Ready) || group.is_emptied() || group.fatal().is_some() {
            return;
        }
        let (raft, applied) = (group.raft(), group.consensus().applied);
        let (last, time_ms) = (raft.last_index(), raft.last_time_ms());
        let entries = raft.entries_after(applied, SCANNED_BYTES_MAX);
        if let Some(mut footprint) = entries.and_then(|it| footprint(group.store(), &it, time_ms)) {
            self.node().run_leased_reads(last, time_ms, &mut footprint);
        }
    }
}

/// Returns the keys that the entries after the store's state can change, or `None` for any key.
fn footprint(store: &Store, entries: &[Entry], time_ms: u64) -> Option<Footprint> {
    let mut writes = store.pending_writes();
    for entry in entries {
        match entry.kind {
            // A payload is a skew, which changes the absolute times of all keys.
            EntryKind::Noop if entry.payload.is_empty() => {}
            EntryKind::Batch => add_batch(&mut writes, &entry.payload)?,
            _ => return None,
        }
    }
    writes.footprint(time_ms)
}

fn add_batch(writes: &mut PendingWrites<'_>, payload: &[u8]) -> Option<()> {
    let (outer, _) = BatchReader::open(payload).ok()?;
    let (inner, mut batch) = BatchReader::open(relayed::unwrapped(payload)).ok()?;
    // A gateway's first batch puts back the elements that were set aside for its earlier process.
    if outer.sequence == 1 || inner.sequence == 1 {
        return None;
    }
    while let Some(record) = batch.next_record().ok()? {
        // The writes of a transaction follow its head as ordinary commands.
        if let Record::Command(command) = record {
            writes.add(COMMANDS.by_id(command.id)?, &command.args)?;
        }
    }
    Some(())
}
