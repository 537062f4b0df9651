//! Tracks pending disk writes and the state that they make durable.
//!
//! The disk reports that a write and all earlier ones are durable. Each write records where the log
//! ended when it was handed out. A truncation lowers these positions, so an old write cannot vouch
//! for the entries that replaced its own. This avoids the ABA problem described at etcd's
//! `newStorageAppendRespMsg`.

use std::collections::VecDeque;

use crate::types::{HardState, LogIndex, NodeId, Term, WriteId};

/// A write under way.
#[derive(Clone, Debug, Hash)]
struct Write {
    id: WriteId,
    /// The log is durable up to this index once the write completes.
    log_end: LogIndex,
    /// The term and vote that are durable once the write completes.
    promise: Promise,
}

/// The term and vote, which a node must not forget after it has told others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Promise {
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
}

impl Promise {
    pub(crate) fn with_commit(self, commit: LogIndex) -> HardState {
        HardState {
            term: self.term,
            vote: self.vote,
            commit,
        }
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Writes {
    /// Pending writes, oldest first. Invariant: ids increase, and log ends never decrease.
    under_way: VecDeque<Write>,
    last_id: WriteId,
    durable_promise: Promise,
    /// The term and vote in the latest hard state handed to the disk.
    written_promise: Promise,
    written_commit: LogIndex,
    /// Ticks since the disk last completed anything, while writes are under way.
    stalled_ticks: u32,
    /// The stalled ticks in which another voter's disk was ahead.
    overtaken_ticks: u32,
    /// The longest recent stall that has ended. Each completion halves it.
    recent_ticks: u32,
}

impl Writes {
    pub(crate) fn new(promise: Promise, commit: LogIndex) -> Writes {
        Writes {
            under_way: VecDeque::new(),
            last_id: WriteId(0),
            durable_promise: promise,
            written_promise: promise,
            written_commit: commit,
            stalled_ticks: 0,
            overtaken_ticks: 0,
            recent_ticks: 0,
        }
    }

    /// Registers a write that extends the log to `log_end`.
    pub(crate) fn start(&mut self, log_end: LogIndex) -> WriteId {
        self.last_id = WriteId(self.last_id.0 + 1);
        let promise = self.written_promise;
        self.under_way.push_back(Write {
            id: self.last_id,
            log_end,
            promise,
        });
        self.last_id
    }

    /// Records the hard state that the next write carries.
    pub(crate) fn write_hard_state(&mut self, promise: Promise, commit: LogIndex) {
        self.written_promise = promise;
        self.written_commit = commit;
    }

    /// Completes `id` and all earlier writes. Returns the durable index, or `None` if they were
    /// already complete.
    pub(crate) fn complete(&mut self, id: WriteId) -> Option<LogIndex> {
        assert!(
            id <= self.last_id,
            "{id:?} is complete, but {:?} was the last write issued",
            self.last_id
        );
        let mut log_end = None;
        while self.under_way.front().is_some_and(|write| write.id <= id) {
            if let Some(write) = self.under_way.pop_front() {
                log_end = Some(write.log_end);
                self.durable_promise = write.promise;
            }
        }
        if log_end.is_some() {
            self.recent_ticks = self.stalled_ticks.max(self.recent_ticks / 2);
            (self.stalled_ticks, self.overtaken_ticks) = (0, 0);
        }
        log_end
    }

    /// Caps pending writes at `kept` after a truncation.
    pub(crate) fn truncated(&mut self, kept: LogIndex) {
        for write in self
            .under_way
            .iter_mut()
            .rev()
            .take_while(|write| write.log_end > kept)
        {
            write.log_end = kept;
        }
    }

    pub(crate) fn tick(&mut self, is_overtaken: bool) {
        if !self.under_way.is_empty() {
            self.stalled_ticks = self.stalled_ticks.saturating_add(1);
            self.overtaken_ticks = self.overtaken_ticks.saturating_add(is_overtaken.into());
        }
    }

    /// Normalizes write ids and the timers for a fingerprint.
    pub(crate) fn rename(&mut self) {
        let count = self.under_way.len() as u64;
        for (id, write) in (1..).zip(&mut self.under_way) {
            write.id = WriteId(id);
        }
        self.last_id = WriteId(count);
        (self.stalled_ticks, self.overtaken_ticks, self.recent_ticks) = (0, 0, 0);
    }

    pub(crate) fn stalled_ticks(&self) -> u32 {
        self.stalled_ticks
    }

    pub(crate) fn overtaken_ticks(&self) -> u32 {
        self.overtaken_ticks
    }

    pub(crate) fn recent_ticks(&self) -> u32 {
        self.recent_ticks
    }

    pub(crate) fn durable_promise(&self) -> Promise {
        self.durable_promise
    }

    pub(crate) fn written_promise(&self) -> Promise {
        self.written_promise
    }

    pub(crate) fn written_commit(&self) -> LogIndex {
        self.written_commit
    }

    pub(crate) fn check(&self) {
        assert!(
            self.durable_promise.term <= self.written_promise.term,
            "{:?} is durable but only {:?} was written",
            self.durable_promise,
            self.written_promise
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completion_covers_all_writes_before_it_once() {
        let mut writes = Writes::new(Promise::default(), LogIndex(0));
        let [first, second, third] = [3, 5, 5].map(|end| writes.start(LogIndex(end)));
        assert_eq!(writes.complete(second), Some(LogIndex(5)));
        assert_eq!(writes.complete(first), None);
        assert_eq!(writes.complete(third), Some(LogIndex(5)));
    }

    #[test]
    fn completion_of_a_truncated_write_covers_only_what_was_kept() {
        let mut writes = Writes::new(Promise::default(), LogIndex(0));
        let old = writes.start(LogIndex(5));
        writes.truncated(LogIndex(2));
        let new = writes.start(LogIndex(5));
        assert_eq!(writes.complete(old), Some(LogIndex(2)));
        assert_eq!(writes.complete(new), Some(LogIndex(5)));
    }

    #[test]
    fn promise_is_durable_with_its_own_write() {
        let mut writes = Writes::new(Promise::default(), LogIndex(0));
        let before = writes.start(LogIndex(1));
        let promise = Promise {
            term: Term(2),
            vote: Some(NodeId(1)),
        };
        writes.write_hard_state(promise, LogIndex(0));
        let with = writes.start(LogIndex(1));
        writes.complete(before);
        assert_eq!(writes.durable_promise(), Promise::default());
        writes.complete(with);
        assert_eq!(writes.durable_promise(), promise);
    }
}
