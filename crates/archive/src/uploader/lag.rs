//! Measures the age of the oldest applied entry that the archive cannot restore.

use std::collections::VecDeque;

use raft::LogIndex;

use crate::name::Position;

use super::input::View;

/// The precision of the lag, until there are too many marks.
const MARK_INTERVAL_MS: u64 = 100;

const MARKS_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Lag {
    started_ms: u64,
    /// The last entry that is known to be restorable.
    secured: Option<Position>,
    /// The applied index at the last call.
    seen: LogIndex,
    /// Ascending. Each mark stands for the entries after its index, up to the next mark.
    marks: VecDeque<Mark>,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    after: LogIndex,
    time_ms: u64,
}

impl Lag {
    pub(super) fn new(started_ms: u64) -> Lag {
        Lag {
            started_ms,
            secured: None,
            seen: LogIndex(0),
            marks: VecDeque::new(),
        }
    }

    /// Notes newly applied entries, and the end of what can be restored.
    pub(super) fn note(&mut self, view: &View, restorable: Option<Position>) {
        self.secured = restorable.or(self.secured);
        let after = std::mem::replace(&mut self.seen, view.applied);
        let time_ms = view.applied_time_ms;
        let is_apart = |last: &Mark| time_ms >= last.time_ms + MARK_INTERVAL_MS;
        if view.applied > after && self.marks.back().is_none_or(is_apart) {
            self.marks.push_back(Mark { after, time_ms });
        }
        let secured = self.secured.unwrap_or_default().index();
        while self.marks.get(1).is_some_and(|next| next.after <= secured) {
            self.marks.pop_front();
        }
        if self.marks.len() > MARKS_MAX {
            self.marks = self.marks.iter().step_by(2).copied().collect();
        }
    }

    pub(super) fn is_caught_up(&self, view: &View) -> bool {
        self.secured.is_some_and(|end| end.index() >= view.applied)
    }

    /// Returns 0 only if all applied entries can be restored.
    pub(super) fn ms(&self, view: &View) -> u64 {
        if self.is_caught_up(view) {
            return 0;
        }
        let Some(secured) = self.secured else {
            return view.now_ms.saturating_sub(self.started_ms).max(1);
        };
        let oldest = self.marks.front().filter(|_| self.seen > secured.index());
        let oldest_ms = oldest.map_or(view.applied_time_ms, |mark| mark.time_ms);
        let oldest_ms = oldest_ms.max(secured.time_ms);
        view.time_ms().saturating_sub(oldest_ms).max(1)
    }
}
