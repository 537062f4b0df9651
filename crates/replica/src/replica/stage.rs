//! Pauses and resumes commands that take more than a turn, such as long scripts.
//!
//! The store grants a command a number of steps in each turn. In between, the replica sends heartbeats,
//! takes requests and writes entries to its disk, so a long command causes no election. It applies nothing
//! else. Snapshots wait, and so do all reads that could see half of the command's effects.

use buggify::Point;
use gateway::{Failure, PausedPlan, Plan};
use group::Cursor;
use kv::Verdict;
use raft::Entry;

use super::Replica;

/// The steps that long commands take in a turn: some two milliseconds.
const STEPS_PER_TURN: u64 = 50_000;

/// The steps of a turn that the simulator shortens, so that short commands pause too.
const STEPS_PER_SHORT_TURN: u64 = 20;

/// Bounds the search for a verdict that may not exist. A script that waits for one reads on until it comes.
const READ_AHEAD_BYTES_MAX: usize = 16 << 20;

/// The state of applying the log. Entries begin only in [`Stage::Ready`].
#[derive(Debug)]
pub(super) enum Stage {
    /// Nothing is paused.
    Ready,
    /// A batch is paused. It has its plan if clients of this node wait for it.
    Entry {
        entry: Entry,
        cursor: Cursor,
        own: Option<(Plan, PausedPlan)>,
    },
    /// Reads at a confirmed point of the log are paused.
    Reads(Plan, PausedPlan),
    /// A paused entry has ended in this turn. The next one begins in the next turn, so that a
    /// series of them cannot starve reads and snapshots.
    Resting,
}

impl Replica {
    /// Returns true if a command is paused.
    pub fn is_busy(&self) -> bool {
        matches!(self.stage, Stage::Entry { .. } | Stage::Reads(..))
    }

    /// Returns true if an entry is half applied. The state then matches no index of the log.
    pub fn is_within_entry(&self) -> bool {
        matches!(self.stage, Stage::Entry { .. })
    }

    /// Returns true if paused work waits for this node's spill disk or its memory. Unlike a long command, that holds up no other replica.
    pub(super) fn awaits_spill_disk(&self) -> bool {
        self.group.store().awaits_bales() || self.holds_entry()
    }

    /// Returns true if the rest of an entry must wait until spilling or a view has freed memory.
    fn holds_entry(&self) -> bool {
        let store = self.group.store();
        self.group.pauses_apply()
            && self.is_within_entry()
            && (self.group.waits_for_views() || (store.may_sweep() && store.can_spill_more()))
    }

    /// Begins a turn: resumes the paused command, then applies the entries after it.
    pub(super) fn resume(&mut self) {
        // A simulated run with this point shortens most turns, so that reads meet paused commands.
        let point = Point::LongCommandPaused;
        self.group
            .begin_turn(match buggify::is_active(point) && !buggify::point(point) {
                false => STEPS_PER_TURN,
                true => STEPS_PER_SHORT_TURN,
            });
        if (matches!(self.stage, Stage::Ready) && self.unapplied.is_empty()) || self.holds_entry() {
            return;
        }
        match std::mem::replace(&mut self.stage, Stage::Ready) {
            Stage::Ready | Stage::Resting => {}
            Stage::Entry { entry, cursor, own } => {
                let own = own.map(|(plan, paused)| (plan, Some(paused)));
                self.apply_batch(&entry, Some(cursor), own);
                self.end_entry(entry.id.index);
                if !self.is_busy() {
                    self.stage = Stage::Resting;
                }
            }
            Stage::Reads(plan, paused) => self.serve(plan, Some(paused)),
        }
        self.apply_entries();
    }

    /// Runs or resumes reads whose read index is applied.
    pub(super) fn serve(&mut self, plan: Plan, paused: Option<PausedPlan>) {
        if let Some(paused) = self.node().run_reads(&plan, paused) {
            self.stage = Stage::Reads(plan, paused);
        }
    }

    /// Fails overdue requests and resends lost batches. Writes do not time out while a command is paused.
    /// Reads get BUSY when a script exceeds `busy-reply-threshold`.
    pub(super) fn check_deadlines(&mut self) {
        if let Some(error) = self.group.refusal() {
            for (plan, failure) in self.gateway.take_refused_reads(error) {
                self.node().fail(&plan, None, failure);
            }
        }
        let consensus = self.group.consensus();
        self.lags_for_views = self.group.waits_for_needed_views()
            || (self.lags_for_views && consensus.applied < consensus.commit);
        if self.lags_for_views || !matches!(self.stage, Stage::Ready) {
            self.gateway.postpone_writes();
        }
        let failed = match self.stage {
            // A view that advances ends, and the requests then succeed.
            Stage::Ready if self.lags_for_views => {
                return self.gateway.resend_lost();
            }
            Stage::Ready => self
                .gateway
                .take_overdue(|token| self.group.read_index(token)),
            Stage::Entry { .. } | Stage::Reads(..) => self.gateway.take_busy_reads(),
            // Requests have waited for the entry, not for a quorum.
            Stage::Resting => return self.gateway.resend_lost(),
        };
        for (plan, failure) in failed {
            self.node().fail(&plan, None, failure);
        }
    }

    /// Reads ahead in the log for early reads, or for the verdict on a script. Asks for a verdict if one is needed.
    pub(super) fn read_ahead(&mut self) {
        let script = self.group.store().state().paused_script.killable();
        let reads_ahead = self.group.awaits_verdict()
            || ((script.is_some() || self.wants_early_reads())
                && self.unapplied.iter().map(Entry::size_bytes).sum::<usize>()
                    < READ_AHEAD_BYTES_MAX);
        self.group.set_read_ahead(reads_ahead);
        match script {
            Some(script) if self.node().wants_kill() => self.group.ask_for_kill(script.id),
            Some(script) if script.is_waiting => {
                self.group.propose_verdict(script.id, Verdict::Proceed)
            }
            _ => {}
        }
    }

    /// Drops the paused work, because a snapshot replaces the state.
    pub(super) fn give_up_paused(&mut self) {
        self.unapplied.clear();
        if let Stage::Entry {
            own: Some((plan, paused)),
            ..
        }
        | Stage::Reads(plan, paused) = std::mem::replace(&mut self.stage, Stage::Ready)
        {
            self.node()
                .fail(&plan, Some(paused), Failure::ContainedInSnapshot);
        }
    }
}
