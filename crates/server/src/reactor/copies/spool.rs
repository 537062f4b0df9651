//! A queue of bytes in a temporary file, for the part of a copy that its reader has not taken yet.
//!
//! The file has no name, so it goes when it is closed or the process dies. It passes the page cache
//! in small steps, because a cgroup counts that cache as the node's memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::thread;

use crate::snapshots::disposal::Disposal;
use crate::space::{ReaderSpace, Space};

/// The bytes between two syncs, and between two returns of space.
pub(super) const STEP_BYTES: u64 = 2 << 20;

#[derive(Debug)]
pub(super) struct Spool {
    file: File,
    space: Arc<Space>,
    counted: ReaderSpace,
    /// The offsets up to which the file is written, on the disk, read, and dropped from the cache.
    written: u64,
    synced: u64,
    read: u64,
    dropped: u64,
    /// The bytes that have returned to the file system.
    freed_bytes: u64,
}

impl Spool {
    pub(super) fn create(space: &Arc<Space>) -> io::Result<Spool> {
        Ok(Spool {
            file: space.create_unnamed()?,
            space: Arc::clone(space),
            counted: ReaderSpace::new(space),
            written: 0,
            synced: 0,
            read: 0,
            dropped: 0,
            freed_bytes: 0,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read == self.written
    }

    /// Appends bytes. After an error, the queue is useless.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        for part in bytes.chunks(STEP_BYTES as usize) {
            let write = || self.file.write_all_at(part, self.written);
            self.space.write(STEP_BYTES, write)?;
            self.written += part.len() as u64;
            self.counted.set(self.written - self.freed_bytes);
            if self.written >= self.synced + STEP_BYTES {
                // The kernel drops only pages that are on the disk, and only whole ones.
                let synced = self.file.sync_data();
                synced.inspect_err(|error| self.space.note_failure(error, STEP_BYTES))?;
                platform::forget_cached(&self.file, self.synced.saturating_sub(STEP_BYTES), 0)?;
                self.synced = self.written;
            }
        }
        Ok(())
    }

    /// Takes the oldest bytes.
    pub(super) fn pop(&mut self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (self.written - self.read).min(bytes_max as u64) as usize];
        self.file.read_exact_at(&mut bytes, self.read)?;
        self.read += bytes.len() as u64;
        while self.read >= self.dropped + STEP_BYTES {
            // Space that stays returns with the file.
            match platform::punch_hole(&self.file, self.dropped, STEP_BYTES) {
                Ok(()) => self.freed_bytes += STEP_BYTES,
                Err(_) => platform::forget_cached(&self.file, self.dropped, STEP_BYTES)?,
            }
            self.dropped += STEP_BYTES;
            self.counted.set(self.written - self.freed_bytes);
        }
        Ok(bytes)
    }

    /// Frees the file in steps, which spares the log's syncs a long wait. A short disk gets all at once.
    pub(super) fn dispose(mut self) {
        let mut disposal = Disposal::of(self.file);
        while disposal.bytes() > self.freed_bytes + STEP_BYTES
            && !self.space.is_short()
            && let Some(pause) = disposal.wait()
        {
            thread::sleep(pause);
            disposal.step();
            (self.counted).set(disposal.bytes().saturating_sub(self.freed_bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_return_in_order_and_their_space_counts_until_the_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let space = Space::of(dir.path());
        let mut spool = Spool::create(&space).expect("a file");
        let bytes = Vec::from_iter(0..251).repeat(40_000);
        let mut popped = Vec::new();
        for part in bytes.chunks(3_000_001) {
            spool.push(part).expect("room");
            popped.extend(spool.pop(1_000_003).expect("readable"));
            assert!(space.reader_bytes() >= spool.written - spool.read);
        }
        while !spool.is_empty() {
            popped.extend(spool.pop(1_000_003).expect("readable"));
        }
        assert!(popped == bytes);
        spool.push(&bytes).expect("room");
        spool.dispose();
        assert_eq!(space.reader_bytes(), 0);
    }
}
