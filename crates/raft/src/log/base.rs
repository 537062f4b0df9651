//! The log's base: the last entry that a snapshot has replaced (paper, section 7).
//!
//! The base moves in two ways. *Compaction* drops entries that a durable local snapshot covers.
//! *Installation* adopts another node's snapshot. If the log contains that snapshot's last entry,
//! the later entries stay. Otherwise the log is too short or conflicts with the snapshot, and all
//! of it is dropped.
//!
//! The disk applies the same rule when it receives [`Persist::base`](crate::Persist::base).
//! `handed_out` and `truncate_from` track the disk's log, so that both sides reach the same result.

use super::{Log, TermRun};
use crate::types::{EntryId, LogIndex};

impl Log {
    /// Drops the entries up to `cut`, which must be applied and durable. The caller ensures that a
    /// durable snapshot covers them.
    pub(crate) fn compact_to(&mut self, cut: LogIndex) {
        if cut <= self.base.index {
            return;
        }
        assert!(
            cut <= self.applied && cut <= self.durable,
            "cannot cut the log to {cut}: applied {}, durable {}",
            self.applied,
            self.durable
        );
        let base = self.id(cut).expect("applied entries are in the log");
        self.move_base(base);
    }

    /// Installs a snapshot that ends with `last`. Returns true if the log contains `last`, in which
    /// case the later entries stay.
    pub(crate) fn install(&mut self, last: EntryId, time_ms: u64) -> bool {
        let holds_last = self.contains(last);
        if holds_last {
            self.last_time_ms = self.last_time_ms.max(time_ms);
            self.move_base(last);
        } else {
            self.reset(last, time_ms);
        }
        if self.handed_out < last.index || !holds_last {
            // The disk normally resets its log. But it may still hold `last`, followed by entries
            // that were dropped here. The pending truncation removes those.
            self.handed_out = last.index;
            self.truncate_from = self.truncate_from.map(|_| last.index.next());
        }
        self.commit = self.commit.max(last.index);
        self.applying = self.applying.max(last.index);
        self.applied = self.applied.max(last.index);
        holds_last
    }

    /// Empties the log and sets a new base.
    pub(super) fn reset(&mut self, base: EntryId, time_ms: u64) {
        self.runs.clear();
        self.cache.clear();
        self.cache_bytes = 0;
        self.last = base;
        self.last_time_ms = time_ms;
        // Uncommitted entries on disk may conflict with the snapshot.
        self.durable = self.durable.min(self.commit);
        self.base = base;
        self.base_unwritten = true;
    }

    /// Drops the entries up to `base`, which must be in the log.
    fn move_base(&mut self, base: EntryId) {
        let first = base.index.next();
        let begun = self.runs.partition_point(|run| run.first <= first);
        if base.index == self.last.index {
            self.runs.clear();
        } else if let Some(covering) = begun.checked_sub(1) {
            self.runs.drain(..covering);
            if let Some(TermRun { first: begin, .. }) = self.runs.first_mut() {
                *begin = first;
            }
        }
        while self
            .cache
            .front()
            .is_some_and(|entry| entry.id.index <= base.index)
        {
            if let Some(entry) = self.cache.pop_front() {
                self.cache_bytes -= entry.size_bytes();
            }
        }
        self.base = base;
        self.base_unwritten = true;
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::config::Recovered;
    use crate::types::{Entry, EntryKind, Term};

    const TERMS: [u64; 8] = [1, 1, 2, 2, 2, 4, 5, 5];

    fn entry(term: u64, index: u64) -> Entry {
        Entry {
            id: EntryId::new(term, index),
            kind: EntryKind::Batch,
            time_ms: index,
            payload: Bytes::new(),
        }
    }

    /// Returns a log of `TERMS` that is durable and applied up to `handed_out`.
    fn log(handed_out: u64) -> Log {
        let mut log = Log::new(&Recovered::default(), usize::MAX).expect("an empty log");
        for (index, term) in (1..).zip(TERMS) {
            log.append(entry(term, index));
            if index == handed_out {
                log.take_unwritten();
                log.durable_to(LogIndex(index));
            }
        }
        log.commit_to(LogIndex(handed_out));
        log.applying_to(LogIndex(handed_out));
        log.applied_to(LogIndex(handed_out));
        log
    }

    #[test]
    fn wherever_it_is_cut_the_rest_is_as_it_was() {
        for cut in 0..=8 {
            let mut log = log(8);
            log.compact_to(LogIndex(cut));
            log.check_thoroughly();
            for (index, term) in (1..).zip(TERMS) {
                let expected = (index >= cut).then_some(Term(term));
                assert_eq!(log.term(LogIndex(index)), expected, "{index}, cut at {cut}");
            }
            let first = log.cache_first().map(|index| index.0);
            assert_eq!(first, (cut < 8).then_some(cut + 1), "the cache is cut, too");
            assert_eq!(log.take_unwritten_base().is_some(), cut > 0);
            log.append(entry(5, 9));
            log.append(entry(6, 10));
            log.check_thoroughly();
            assert_eq!(log.last(), EntryId::new(6, 10));
            log.truncate_from(LogIndex(9));
            log.check_thoroughly();
            assert_eq!(log.last(), EntryId::new(5, 8));
        }
    }

    #[test]
    fn where_logs_may_meet_is_never_below_the_base() {
        let mut log = log(8);
        log.compact_to(LogIndex(4));
        for (index, term, expected) in [(8, 4, 6), (8, 2, 5), (8, 1, 4), (2, 9, 4), (0, 0, 4)] {
            let found = log.last_at_most(LogIndex(index), Term(term));
            assert_eq!(found.index.0, expected, "{index} {term}");
        }
    }

    #[test]
    fn an_installation_keeps_the_tail_if_the_log_holds_the_last_entry() {
        for last in 3..=8 {
            let mut log = log(2);
            let id = log.id(LogIndex(last)).expect("in the log");
            assert!(log.install(id, 0));
            log.check_thoroughly();
            assert_eq!((log.base(), log.last()), (id, EntryId::new(5, 8)));
            assert_eq!(
                (log.commit(), log.applied()),
                (LogIndex(last), LogIndex(last))
            );
            let (_, entries) = log.take_unwritten();
            assert_eq!(entries.len() as u64, 8 - last, "the disk gets the tail");
        }
    }

    #[test]
    fn an_installation_drops_a_log_that_is_too_short_or_another() {
        for last in [EntryId::new(9, 5), EntryId::new(1, 8), EntryId::new(5, 9)] {
            let mut log = log(2);
            assert!(!log.install(last, 77));
            log.check_thoroughly();
            assert_eq!((log.base(), log.last()), (last, last));
            assert_eq!((log.durable(), log.last_time_ms()), (LogIndex(2), 77));
            assert_eq!(log.take_unwritten(), (None, vec![]));
            assert_eq!(log.take_unwritten_base(), Some(last));
            assert_eq!(log.take_unwritten_base(), None, "told once");
        }
    }

    #[test]
    fn the_disk_drops_what_was_dropped_here_before_it_was_told() {
        // The disk holds entries 1 to 8 and has not seen the truncation from 4. It contains the
        // snapshot's last entry, so it would keep the entries after it.
        let mut log = log(2);
        log.take_unwritten();
        log.truncate_from(LogIndex(4));
        assert!(!log.install(EntryId::new(2, 5), 0));
        assert_eq!(log.take_unwritten_base(), Some(EntryId::new(2, 5)));
        assert_eq!(log.take_unwritten(), (Some(LogIndex(6)), vec![]));
    }
}
