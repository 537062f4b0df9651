//! Takes a snapshot of a *mark*: a point of the log at which the leader holds all batches back.
//!
//! A tool marks several groups, and releases them once all have answered. Each release commits an entry of
//! the same term, which proves that no other leader has taken writes meanwhile. So there was a moment at
//! which every group had exactly the writes of its mark, and the snapshots are one consistent cut.
//!
//! A mark is not replicated. A change of leader or its deadline voids it, and the tool tries again.

use bytes::Bytes;
use raft::{EntryId, EntryKind, LogIndex};

use crate::state::snapshot::Snapshot;

use super::Group;

/// The longest time for which a mark may hold batches back.
const HOLD_US_MAX: u64 = 2_000_000;

/// The time for which a released mark waits for [`MarkStep::Write`]. No other snapshot begins meanwhile.
const KEEP_US: u64 = 5_000_000;

/// A request about a mark, in the order of a backup. The index of its entry names a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkStep {
    /// Holds new batches back, and freezes the state after the earlier ones.
    Set { hold_ms: u64 },
    /// Lets batches pass again, and confirms that none has passed so far.
    Release(LogIndex),
    /// Writes the frozen state as this node's next snapshot.
    Write(LogIndex),
}

/// The state of the last step of a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkProgress {
    Waiting,
    /// The state is frozen, and batches are held back.
    Set,
    /// The frozen state, which ends with this entry, had all batches until the release.
    Confirmed(LogIndex),
    /// The snapshot with this name has begun.
    Snapshot(u64),
    Void,
}

#[derive(Debug)]
pub(super) struct Mark {
    entry: EntryId,
    stage: Stage,
    deadline_us: u64,
    /// The state, from the moment at which `entry` is applied until it is written.
    snapshot: Option<Snapshot>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Holding,
    /// The mark is confirmed when this later entry is applied.
    Released(LogIndex),
    /// The state waits for the end of an earlier snapshot.
    Wanted,
    Writing(u64),
}

impl Group {
    /// Begins a step, and returns the mark's name. Returns `None` if the mark is void, or cannot be set now.
    pub fn step_mark(&mut self, step: MarkStep) -> Option<LogIndex> {
        let now_us = self.now.mono_us;
        let (name, stage, deadline_us) = match (step, self.valid_mark()) {
            (MarkStep::Set { hold_ms }, _) => return self.set_mark(hold_ms),
            (MarkStep::Release(name), Some(mark))
                if mark.entry.index == name && mark.stage == Stage::Holding =>
            {
                let is_frozen = mark.snapshot.is_some();
                let Some(proof) = is_frozen.then(|| self.append_noop()).flatten() else {
                    self.mark = None;
                    return None;
                };
                (name, Stage::Released(proof.index), now_us + KEEP_US)
            }
            (MarkStep::Write(name), Some(_))
                if matches!(self.mark_progress(name), MarkProgress::Confirmed(_)) =>
            {
                (name, Stage::Wanted, u64::MAX)
            }
            _ => return None,
        };
        let mark = self.mark.as_mut()?;
        (mark.stage, mark.deadline_us) = (stage, deadline_us);
        Some(name)
    }

    /// Ends a mark without a snapshot file. Returns its state if it was confirmed.
    pub fn take_mark(&mut self, name: LogIndex) -> Option<kv::Frozen> {
        let is_confirmed = matches!(self.mark_progress(name), MarkProgress::Confirmed(_));
        let mark = self.mark.take_if(|it| it.entry.index == name)?;
        is_confirmed.then_some(mark.snapshot?.frozen)
    }

    pub fn mark_progress(&self, name: LogIndex) -> MarkProgress {
        let Some(mark) = self.valid_mark().filter(|it| it.entry.index == name) else {
            return MarkProgress::Void;
        };
        match (mark.stage, &mark.snapshot) {
            (Stage::Holding, Some(_)) => MarkProgress::Set,
            (Stage::Released(proof), Some(snapshot)) if self.consensus.applied >= proof => {
                MarkProgress::Confirmed(snapshot.meta.last.index)
            }
            (Stage::Holding | Stage::Released(_) | Stage::Wanted, _) => MarkProgress::Waiting,
            (Stage::Writing(snapshot), _) => MarkProgress::Snapshot(snapshot),
        }
    }

    /// Returns true if this leader may append no batch.
    #[inline]
    pub(super) fn holds_batches(&self) -> bool {
        let is_holding = |mark: &Mark| mark.stage == Stage::Holding;
        !self.has_reached_floor()
            || (self.mark.is_some() && self.valid_mark().is_some_and(is_holding))
    }

    /// Returns true if the next snapshot must be that of the mark, because a later one would replace it.
    #[inline]
    pub(super) fn has_unwritten_mark(&self) -> bool {
        (self.mark.as_ref()).is_some_and(|mark| !matches!(mark.stage, Stage::Writing(_)))
    }

    /// Freezes the state of the mark, or returns it for writing. Call it between two entries.
    #[cold]
    pub(super) fn advance_mark(&mut self) -> Option<Snapshot> {
        let Some(mark) = self.valid_mark() else {
            self.mark = None;
            return None;
        };
        let is_reached = mark.snapshot.is_none() && self.consensus.applied >= mark.entry.index;
        match mark.stage {
            Stage::Holding if is_reached => {
                self.mark.as_mut()?.snapshot = self.freeze();
                None
            }
            Stage::Wanted => {
                let mark = self.mark.as_mut()?;
                let last = mark.snapshot.as_ref()?.meta.last;
                mark.stage = Stage::Writing(self.compaction.begin_earlier(last, self.now)?);
                mark.snapshot.take()
            }
            Stage::Holding | Stage::Released(_) | Stage::Writing(_) => None,
        }
    }

    fn set_mark(&mut self, hold_ms: u64) -> Option<LogIndex> {
        // A released mark may belong to an attempt that another group has voided.
        let is_taken = self.valid_mark().is_some_and(|mark| match mark.stage {
            Stage::Holding | Stage::Wanted => true,
            Stage::Released(_) => false,
            Stage::Writing(snapshot) => !self.compaction.has_ended(snapshot),
        });
        if is_taken {
            return None;
        }
        let entry = self.append_noop()?;
        self.mark = Some(Box::new(Mark {
            entry,
            stage: Stage::Holding,
            deadline_us: self.now.mono_us + hold_ms.saturating_mul(1_000).min(HOLD_US_MAX),
            snapshot: None,
        }));
        Some(entry.index)
    }

    fn valid_mark(&self) -> Option<&Mark> {
        self.mark.as_deref().filter(|mark| {
            let leads = self.raft.is_leader() && self.raft.term() == mark.entry.term;
            matches!(mark.stage, Stage::Writing(_))
                || (leads && self.now.mono_us < mark.deadline_us)
        })
    }

    fn append_noop(&mut self) -> Option<EntryId> {
        let time_ms = self.stamp_ms()?;
        (self.raft.propose(EntryKind::Noop, Bytes::new(), time_ms)).ok()
    }
}
