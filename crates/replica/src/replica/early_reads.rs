//! Serves reads while a long command is paused, if no unapplied entry can change their replies.
//!
//! The replica scans the paused entry and the committed entries after it, up to some index *n*. A key
//! that none of them can change already has the value that it will have at *n*. So a read of such
//! keys, with a read index of at most *n*, is answered as if *n* were applied. Entry *n* is
//! committed, so every later request is ordered after the read.
//!
//! A key can also change without being named. Each such case makes the read wait:
//!
//! - The scan stops at a script, a flush, or a change of users, settings or members.
//! - No read is early while clients wait for keys or eviction is on.
//! - The stream of a change feed counts as changed by every entry.
//! - A read is put back if it finds a key that expires by the time of entry *n*.

use gateway::{COMMANDS, Node};
use group::entry::batch::{BatchReader, Record};
use group::entry::relayed;
use kv::Footprint;
use raft::{Entry, EntryKind, LogIndex};

use super::Replica;
use super::stage::Stage;

/// The possible effects of the committed entries that are not fully applied.
#[derive(Debug)]
pub(super) struct Lookahead {
    /// The last entry that the store had begun when the scan started.
    start: LogIndex,
    /// The last entry that the footprint covers.
    end: LogIndex,
    /// The latest time of a covered entry.
    time_ms: u64,
    footprint: Footprint,
    /// True if the entry after `end` has unknown effects.
    is_stopped: bool,
}

impl Replica {
    /// Answers the confirmed reads that do not depend on the paused command or the entries after it.
    pub(super) fn run_early_reads(&mut self) {
        if !self.is_busy() {
            self.lookahead = None;
        }
        if !self.wants_early_reads() {
            return;
        }
        let current = match &self.stage {
            Stage::Entry { entry, .. } => Some(entry),
            _ => None,
        };
        let start = LogIndex(self.group.store().applied());
        self.lookahead.take_if(|lookahead| lookahead.start != start);
        let lookahead = self.lookahead.get_or_insert_with(|| Lookahead {
            start,
            end: self.group.consensus().applied,
            time_ms: 0,
            footprint: self.group.store().footprint(),
            is_stopped: false,
        });
        lookahead.scan(current.into_iter().chain(&self.unapplied));
        if lookahead.end >= start {
            Node::new(&mut self.gateway, &self.group).run_early_reads(
                lookahead.end,
                lookahead.time_ms,
                &mut lookahead.footprint,
            );
        }
    }

    /// Returns true if reads wait during a pause, and some might be answered early.
    pub(super) fn wants_early_reads(&mut self) -> bool {
        self.is_busy()
            && self.group.may_read()
            && self.group.fatal().is_none()
            && self.node().wants_early_reads()
    }
}

impl Lookahead {
    /// Extends the footprint by the entries that follow `end`.
    fn scan<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        for entry in entries {
            if self.is_stopped {
                return;
            }
            if entry.id.index != self.end.next() {
                continue;
            }
            self.is_stopped = match entry.kind {
                // A payload is a skew, which changes the absolute times of all keys.
                EntryKind::Noop => !entry.payload.is_empty(),
                EntryKind::Batch => self.add_batch(&entry.payload).is_none(),
                _ => true,
            };
            if !self.is_stopped {
                self.end = entry.id.index;
                self.time_ms = self.time_ms.max(entry.time_ms);
            }
        }
    }

    /// Adds the writes of a batch. Returns `None` if one of them has unknown effects.
    fn add_batch(&mut self, payload: &[u8]) -> Option<()> {
        let (_, mut batch) = BatchReader::open(relayed::unwrapped(payload)).ok()?;
        while let Some(record) = batch.next_record().ok()? {
            // The writes of a transaction follow its head as ordinary commands.
            if let Record::Command(command) = record
                && !self
                    .footprint
                    .add(COMMANDS.by_id(command.id)?, &command.args)
            {
                return None;
            }
        }
        Some(())
    }
}
