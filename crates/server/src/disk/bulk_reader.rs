//! Reads entries for the archive on a thread of its own.
//!
//! The archive reads several MiB at a time, and after an outage these come from a cold disk. The disk
//! thread only looks up their places, so no write or sync waits for them.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use group::storage;
use raft::{Entry, GroupId, ReadEntries};
use wal::{Located, Wal};

use super::{Completion, Shared, lock};

/// The disk thread's handle to the reader. The reader starts with the first read, and ends when this
/// is dropped.
#[derive(Debug, Default)]
pub(super) struct BulkReader {
    reads: Option<Sender<(ReadEntries, Located)>>,
}

impl BulkReader {
    /// Hands a read over. Returns false if the disk thread must serve it itself.
    pub(super) fn start(
        &mut self,
        shared: &Arc<Shared>,
        wal: &Wal,
        group: GroupId,
        read: ReadEntries,
    ) -> bool {
        let Ok(located) = wal.locate(group.0, read.first.0, read.last.0, read.bytes_max) else {
            return false;
        };
        if self.reads.is_none() {
            self.reads = spawn(Arc::clone(shared)).ok();
        }
        let reads = self.reads.as_ref();
        reads.is_some_and(|reads| reads.send((read, located)).is_ok())
    }
}

fn spawn(shared: Arc<Shared>) -> io::Result<Sender<(ReadEntries, Located)>> {
    let (reads, queue) = channel::<(ReadEntries, Located)>();
    let serve = move || {
        for (read, located) in queue {
            if let Some(entries) = entries(&located) {
                shared.complete(Completion::EntriesRead(read.request, entries));
            } else {
                // Only the disk thread can tell damage from a segment that it has deleted meanwhile.
                lock(&shared.inbox).reads.push(read);
                shared.filled.notify_one();
            }
        }
    };
    thread::Builder::new()
        .name("archive-read".into())
        .spawn(serve)?;
    Ok(reads)
}

fn entries(located: &Located) -> Option<Vec<Entry>> {
    let records = located.read().ok()?.into_iter();
    records.map(|record| storage::entry(record).ok()).collect()
}
