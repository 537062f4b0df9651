//! Reads the next stretch of the log while the reactor applies the previous one.
//!
//! A truncation can make that stretch stale. This is harmless: Raft compares the term and index of
//! each entry that it gets with its log, and asks again.

use raft::{GroupId, ReadEntries};
use wal::{Record, Wal, WalError};

/// Detects a sequential reader, such as a starting node, and stays one read ahead of it.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The index after the last entry that was returned.
    next: u64,
    /// True if the last read continued the one before it.
    is_sequential: bool,
    /// The entries from `next` on, if they were read ahead.
    records: Vec<Record>,
}

impl ReadAhead {
    /// Answers a request, from memory if possible.
    pub(super) fn read(
        &mut self,
        wal: &mut Wal,
        group: GroupId,
        read: &ReadEntries,
    ) -> Result<Vec<Record>, WalError> {
        let mut records = std::mem::take(&mut self.records);
        self.is_sequential = read.first.0 == self.next;
        let is_within = records.last().is_some_and(|last| last.index <= read.last.0);
        if !(self.is_sequential && is_within && fits(&records, read)) {
            records = wal.read_or_repair(group.0, read.first.0, read.last.0, read.bytes_max)?;
        }
        self.next = read.first.0 + records.len() as u64;
        // Entries above the size limit are not worth holding in memory.
        self.is_sequential &= !records.is_empty() && fits(&records, read);
        Ok(records)
    }

    /// Reads ahead within the range of `read`, after its answer was sent.
    pub(super) fn prepare(&mut self, wal: &Wal, group: GroupId, read: &ReadEntries) {
        if self.is_sequential && self.next <= read.last.0 {
            // After an error, the request for these entries reads them again and reports it.
            let records = wal
                .read(group.0, self.next, read.last.0, read.bytes_max)
                .ok();
            self.records = records
                .filter(|records| fits(records, read))
                .unwrap_or_default();
        }
    }
}

fn fits(records: &[Record], read: &ReadEntries) -> bool {
    records
        .iter()
        .map(|record| record.body.len())
        .sum::<usize>()
        <= read.bytes_max
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft::{LogIndex, ReadRequestId};
    use wal::{Identity, Options};

    use super::*;

    #[test]
    fn only_sequential_reads_are_prepared_and_all_get_their_entries() {
        let identity = Identity {
            cluster: 1,
            node: 1,
        };
        let options = Options {
            segment_bytes: 128 << 10,
            ..Options::default()
        };
        let opened = Wal::open(
            Arc::new(vfs::MemVfs::new(1)),
            "/wal".as_ref(),
            identity,
            options,
        );
        let (mut wal, _) = opened.expect("a log");
        for index in 1..=20 {
            let entry = Record::entry(1, 1, index, 0, 0, vec![7; 1000].into());
            wal.append(&[entry]).expect("appended");
        }
        let mut ahead = ReadAhead::default();
        for (first, last, bytes_max, prepared) in [
            (1, 20, 2500, 0),
            (3, 20, 2500, 2),
            (5, 20, 2500, 2),
            (7, 7, 2500, 0),
            (8, 20, 2500, 2),
            (10, 20, 1500, 1),
            (2, 20, 2500, 0),
            (4, 20, 500, 0),
        ] {
            let read = ReadEntries {
                request: ReadRequestId(1),
                first: LogIndex(first),
                last: LogIndex(last),
                bytes_max,
            };
            let records = ahead.read(&mut wal, GroupId(1), &read).expect("entries");
            assert_eq!(
                records,
                wal.read(1, first, last, bytes_max).expect("entries")
            );
            ahead.prepare(&wal, GroupId(1), &read);
            assert_eq!(ahead.records.len(), prepared, "after {read:?}");
        }
    }
}
