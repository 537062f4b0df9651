//! Byte positions of entries in the log on disk.
//!
//! The log also holds hard states, bases, truncations and truncated entries, and repeated elections
//! can fill it with these. Compaction therefore measures all records, not only live entries.

use std::collections::VecDeque;

use raft::LogIndex;
use wal::format::record_bytes;
use wal::{Record, RecordKind};

/// A *place* is a byte position, counted from the first record on disk at startup.
#[derive(Debug, Default)]
pub(crate) struct LogPlaces {
    /// The place of the next record.
    end: u64,
    /// The last entry of the log.
    last: LogIndex,
    /// Sampled entries with the place after each, in ascending order.
    marks: VecDeque<(LogIndex, u64)>,
    /// The place of the last mark that a cut has dropped.
    dropped: u64,
}

impl LogPlaces {
    /// Initializes the marks from [`wal::GroupLog::places`] and the last recovered index.
    pub(crate) fn recovered(&mut self, places: &[(u64, u64)], last: LogIndex) {
        self.end = places.first().map_or(0, |&(_, behind)| behind);
        self.last = last;
        let mark = |&(index, behind): &(u64, u64)| (LogIndex(index - 1), self.end - behind);
        self.marks = places.iter().map(mark).collect();
    }

    /// Resets to an empty log after `last`.
    pub(crate) fn reset_after(&mut self, last: LogIndex) {
        self.last = last;
        self.marks.clear();
        self.marks.push_back((last, self.end));
    }

    /// Accounts for written records, and adds a mark about every `apart` bytes.
    pub(crate) fn written(&mut self, records: &[Record], apart: u64) {
        for record in records {
            self.end += record_bytes(record.body.len() as u64);
            match record.kind {
                RecordKind::Entry => {
                    self.forget_from(record.index);
                    self.last = LogIndex(record.index);
                    let marked = self.marks.back().map_or(0, |&(_, place)| place);
                    if self.end - marked > apart {
                        self.marks.push_back((self.last, self.end));
                    }
                }
                RecordKind::Truncate => {
                    self.forget_from(record.index);
                    self.last = LogIndex(record.index.saturating_sub(1));
                }
                RecordKind::State | RecordKind::Base => {}
            }
        }
    }

    /// Drops the marks up to `to`.
    pub(crate) fn cut(&mut self, to: LogIndex) {
        while let Some(&(index, place)) = self.marks.front()
            && index <= to
        {
            self.marks.pop_front();
            self.dropped = place;
        }
    }

    /// Returns a place that no entry of the remaining log precedes.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the place of the first mark, which is near the start of the log.
    pub(crate) fn first(&self) -> u64 {
        self.marks.front().map_or(self.end, |&(_, place)| place)
    }

    /// The end of the log.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the place after an entry, rounded down to the nearest mark.
    pub(crate) fn behind(&self, index: LogIndex) -> u64 {
        if index >= self.last {
            return self.end;
        }
        let after = self.marks.partition_point(|&(marked, _)| marked <= index);
        after.checked_sub(1).map_or(0, |mark| self.marks[mark].1)
    }

    /// Returns the last marked entry up to `index` that ends at or before `place`.
    pub(crate) fn entry_before(&self, place: u64, index: LogIndex) -> Option<LogIndex> {
        let fits = |&&(marked, at): &&(LogIndex, u64)| at <= place && marked <= index;
        let mark = self.marks.iter().take_while(fits).last();
        mark.map(|&(index, _)| index)
    }

    fn forget_from(&mut self, index: u64) {
        while self
            .marks
            .back()
            .is_some_and(|&(marked, _)| marked.0 >= index)
        {
            self.marks.pop_back();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// A record of 100 bytes and more.
    fn entry(index: u64) -> Record {
        Record::entry(1, 1, index, 0, 0, Bytes::from(vec![7; 40]))
    }

    #[test]
    fn all_records_count() {
        let mut places = LogPlaces::default();
        places.written(
            &[
                entry(1),
                Record::state(1, Bytes::new()),
                Record::base(1, 1, 1, 0),
            ],
            0,
        );
        assert_eq!(places.end(), record_bytes(40) + 2 * record_bytes(0));
        assert_eq!(places.behind(LogIndex(1)), places.end());
        places.written(&[entry(2)], 0);
        assert_eq!(places.behind(LogIndex(1)), record_bytes(40));
    }

    #[test]
    fn entries_that_were_truncated_count_and_have_no_place() {
        let mut places = LogPlaces::default();
        places.written(&[entry(1), entry(2), Record::truncate(1, 2), entry(2)], 0);
        assert_eq!(places.behind(LogIndex(1)), record_bytes(40));
        assert_eq!(places.end(), 3 * record_bytes(40) + record_bytes(0));
        assert_eq!(
            places.entry_before(u64::MAX, LogIndex(9)),
            Some(LogIndex(2))
        );
        let before_last = places.end() - 1;
        assert_eq!(
            places.entry_before(before_last, LogIndex(9)),
            Some(LogIndex(1))
        );
    }

    #[test]
    fn a_start_goes_on_where_the_disk_stands() {
        let mut places = LogPlaces::default();
        places.recovered(&[(11, 1000), (15, 600), (18, 100)], LogIndex(20));
        assert_eq!(places.end(), 1000);
        let behind = [10, 14, 17, 19, 20].map(|index| places.behind(LogIndex(index)));
        assert_eq!(behind, [0, 400, 900, 900, 1000]);
        assert_eq!(places.entry_before(500, LogIndex(99)), Some(LogIndex(14)));
        places.cut(LogIndex(14));
        assert_eq!(places.entry_before(500, LogIndex(99)), None);
    }
}
