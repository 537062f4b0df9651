//! Serves reads by this node's lease, which proves that its log has every committed entry.
//!
//! If the whole log is known to be committed, its end is the read index. Otherwise a follower cannot tell which of
//! its last entries are committed elsewhere. A read of keys that none of them can change has the same reply either
//! way, and runs at once. Any other read asks the leader, which is quicker than waiting for the commit.
//!
//! A read index can leave the same doubt: a follower may have committed entries by itself, and then failed. While no
//! other follower can store them, the same rule serves the reads of other keys.

use gateway::COMMANDS;
use group::entry::batch::{BatchReader, Record};
use group::entry::relayed;
use kv::{Footprint, PendingWrites, Store};
use raft::{Entry, EntryKind, LogIndex};

use super::Replica;
use super::stage::Stage;

/// The most bytes of unapplied entries that a turn scans. More would take longer than a read index.
const SCANNED_BYTES_MAX: usize = 256 << 10;

impl Replica {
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

    /// Serves the confirmed reads that wait for the commit of entries that cannot change them.
    pub(super) fn run_held_reads(&mut self) {
        let (mut tokens, indexes): (Vec<_>, Vec<_>) = self.group.raft().held_reads().unzip();
        if let Some(&last) = indexes.iter().max()
            && let Some((mut footprint, time_ms)) = self.footprint_up_to(last)
        {
            tokens.sort_unstable();
            (self.node()).run_held_reads(&tokens, (last, time_ms), &mut footprint);
        }
    }

    fn run_independent_reads(&mut self) {
        let last = self.group.raft().last_index();
        if let Some((mut footprint, time_ms)) = self.footprint_up_to(last) {
            self.node().run_leased_reads(last, time_ms, &mut footprint);
        }
    }

    /// Returns the footprint of the unapplied entries up to `last`, and the time of that entry.
    fn footprint_up_to(&self, last: LogIndex) -> Option<(Footprint, u64)> {
        let group = &self.group;
        if !matches!(self.stage, Stage::Ready) || !group.may_read() || group.fatal().is_some() {
            return None;
        }
        let applied = group.consensus().applied;
        let entries = (group.raft()).entries_between(applied, last, SCANNED_BYTES_MAX)?;
        let time_ms = entries.last()?.time_ms;
        Some((footprint(group.store(), &entries, time_ms)?, time_ms))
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
