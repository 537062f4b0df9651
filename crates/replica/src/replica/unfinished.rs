//! Commands that take more than a turn, such as long scripts.
//!
//! The keyspace lets a command go on for a number of steps in each turn ([`kv::WriteOutcome::Paused`]). In between, this
//! replica sends heartbeats, takes requests, and writes entries to its disk. It applies nothing else. Snapshots
//! wait, and so do all reads that could see half of the command's effects.

use buggify::Point;
use raft::Entry;

use crate::apply::Cursor;
use crate::errors::Failure;
use crate::execute::{self, PausedPlan};
use crate::plan::Plan;

use super::Replica;

/// The steps that long commands take in a turn: some two milliseconds.
const STEPS_PER_TURN: u64 = 50_000;

/// The steps of a turn that the simulator shortens, so that short commands pause too.
const STEPS_PER_SHORT_TURN: u64 = 20;

/// The work that a replica resumes in its next turn.
#[derive(Debug)]
pub(super) enum Unfinished {
    /// An entry with a batch, and its plan if clients of this node wait for it.
    Batch(Entry, Cursor, Option<(Plan, PausedPlan)>),
    /// Reads at a confirmed point of the log.
    Reads(Plan, PausedPlan),
}

impl Replica {
    /// Returns true if a command is paused.
    pub fn is_busy(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Returns true if an entry is half applied. The state then matches no index of the log.
    pub fn is_within_entry(&self) -> bool {
        matches!(self.unfinished, Some(Unfinished::Batch(..)))
    }

    /// Begins a turn: resumes the paused command, then applies the entries after it.
    pub(super) fn go_on(&mut self) {
        // A simulated run with this point shortens most turns, so that reads meet paused commands.
        let point = Point::LongCommandPaused;
        let steps = match buggify::is_active(point) && !buggify::point(point) {
            false => STEPS_PER_TURN,
            true => STEPS_PER_SHORT_TURN,
        };
        self.group.machine.store.begin_turn(steps);
        let was_resting = std::mem::take(&mut self.is_resting);
        let entry = match self.unfinished.take() {
            None if was_resting => return self.apply_entries(),
            None => return,
            Some(Unfinished::Batch(entry, cursor, own)) => {
                let own = own.map(|(plan, paused)| (plan, Some(paused)));
                self.apply_records(&entry, Some(cursor), own);
                entry
            }
            Some(Unfinished::Reads(plan, paused)) => {
                self.serve(plan, Some(paused));
                // Entries may have been committed meanwhile.
                return self.apply_entries();
            }
        };
        self.end_entry(&entry);
        self.is_resting = self.unfinished.is_none();
        self.apply_entries();
    }

    /// Runs or resumes reads whose read index is applied.
    pub(super) fn serve(&mut self, plan: Plan, paused: Option<PausedPlan>) {
        let paused = execute::run_reads(
            &mut self.gateway,
            &self.group,
            &plan,
            paused,
            &mut self.deferred,
        );
        self.unfinished = paused.map(|paused| Unfinished::Reads(plan, paused));
    }

    /// Checks deadlines and resends lost batches. Writes do not time out while a command is paused.
    /// Reads get BUSY when a script exceeds busy-reply-threshold.
    pub(super) fn tick_requests(&mut self, failed: &mut Vec<(Plan, Failure)>) {
        let now_us = self.gateway.now.mono_us;
        if self.is_resting {
            // Requests have waited for the entry, not for a quorum.
            self.gateway.outbox.resend_lost(now_us);
        } else if !self.is_busy() {
            self.gateway.outbox.tick(now_us, failed);
            self.gateway
                .reads
                .tick(&mut self.group.raft, now_us, failed);
        } else if let Some(text) = self.gateway.busy_error() {
            self.gateway.reads.give_up(Failure::Busy(text), failed);
        }
    }

    /// Ends a turn: wakes the clients that a long command has held back, if it is done.
    pub(super) fn end_busy_turn(&mut self) {
        let was_held = self.gateway.holds_requests();
        self.gateway
            .note_busy(self.group.machine.store.paused_command());
        if was_held && !self.gateway.holds_requests() {
            for client in std::mem::take(&mut self.gateway.waiting) {
                self.gateway.wake(client);
            }
        }
    }

    /// Returns true if a client of this node waits for the paused command.
    pub(super) fn is_busy_for_client(&self) -> bool {
        matches!(
            self.unfinished,
            Some(Unfinished::Batch(_, _, Some(_)) | Unfinished::Reads(..))
        )
    }

    /// Drops the paused work, because a snapshot has replaced the state.
    pub(super) fn give_up_unfinished(&mut self) {
        self.unapplied.clear();
        if let Some(
            Unfinished::Batch(_, _, Some((plan, paused))) | Unfinished::Reads(plan, paused),
        ) = self.unfinished.take()
        {
            let failure = Failure::ContainedInSnapshot;
            execute::fail_rest(&mut self.gateway, &self.group, &plan, Some(paused), failure);
        }
    }
}
