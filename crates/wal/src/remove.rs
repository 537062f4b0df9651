//! Deletes segments that no group needs.
//!
//! # Order
//!
//! A segment is obsolete once [`crate::RecordKind::Base`] records have moved every group's log past
//! it. Deletion has three steps:
//!
//! 1. Sync the base records.
//! 2. Durably name the oldest needed segment, in `OLDEST` or in the next segment's header. Recovery
//!    then accepts that older ones are missing.
//! 3. Truncate each older file in pieces, unlink it, and sync the directory.
//!
//! The pieces matter on a file system mounted with `discard`. Freeing a whole segment there blocks
//! writes for 60 ms or more.
//!
//! A crash between any two steps is safe. The next start recognizes leftover files by their numbers
//! and continues.
//!
//! # The oldest segment
//!
//! Recovery begins at the oldest segment, so its carries must be durable and name the base. This
//! rules out a segment that is just being started, and one in format version 1.
//!
//! Deletion never starts a new segment early. The base can advance in many small steps, as during
//! replay, and each would leave a nearly empty segment.

use std::collections::VecDeque;
use std::io;

use crate::WalError;
use crate::format::{VERSION_WITH_BASES, segment_name};
use crate::log::Wal;
use crate::oldest;
use crate::segment::writer::Writer;

/// Bytes freed in one step, but at most an eighth of a segment.
const FREED_BYTES_MAX: u64 = 1 << 20;

/// A segment whose records are complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed {
    pub(crate) segment: u64,
    pub(crate) version: u32,
    pub(crate) segment_bytes: u64,
    /// The offset after the last record.
    pub(crate) end: u64,
    pub(crate) chain: u32,
}

/// The segments before the one that is being written.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    /// The oldest segment that a durable header, or `OLDEST`, says is needed.
    pub(crate) oldest: u64,
    /// The segments from `oldest` on, in order.
    pub(crate) closed: VecDeque<Closed>,
    /// The number and length of each remaining file before `oldest`.
    pub(crate) obsolete: VecDeque<(u64, u64)>,
}

impl Segments {
    /// Closes the writer's segment, once the next header durably names `oldest`.
    pub(crate) fn close(&mut self, writer: &Writer, oldest: u64) {
        self.closed.push_back(Closed {
            segment: writer.segment,
            version: writer.version,
            segment_bytes: writer.segment_bytes,
            end: writer.end,
            chain: writer.chain,
        });
        self.advance(oldest);
    }

    /// Marks the segments before `oldest` as obsolete. That number must be durable.
    fn advance(&mut self, oldest: u64) {
        self.oldest = oldest;
        while let Some(first) = self.closed.front().filter(|first| first.segment < oldest) {
            self.obsolete
                .push_back((first.segment, first.segment_bytes));
            self.closed.pop_front();
        }
    }

    fn bytes(&self) -> u64 {
        let closed = self.closed.iter().map(|closed| closed.segment_bytes);
        let obsolete = self.obsolete.iter().map(|(_, bytes)| *bytes);
        closed.chain(obsolete).sum()
    }
}

impl Wal {
    /// Does one step of deleting obsolete segments: writes `OLDEST`, or frees a piece of a file.
    /// Call this when idle. Returns false if there is nothing to do.
    ///
    /// See [`RecordKind::Base`](crate::RecordKind::Base) for when a segment is obsolete. If the
    /// disk is too full even for `OLDEST`, deletion waits. Other failures latch.
    pub fn remove_obsolete(&mut self) -> Result<bool, WalError> {
        self.check_latch()?;
        let result = self.remove_step();
        self.is_latched |= result.is_err();
        result
    }

    /// Returns the size of all segment files, including obsolete and prepared ones.
    pub fn disk_bytes(&self) -> u64 {
        self.segments.bytes() + self.writer.segment_bytes + self.reserve.bytes()
    }

    fn remove_step(&mut self) -> Result<bool, WalError> {
        if let Some(&(segment, bytes)) = self.segments.obsolete.front() {
            let piece = FREED_BYTES_MAX.min(self.options.segment_bytes / 8);
            if bytes > piece && self.shorten(segment, bytes - piece)? {
                self.segments.obsolete[0].1 = bytes - piece;
            } else if self.unlink(segment)? {
                self.segments.obsolete.pop_front();
            } else {
                return Ok(false);
            }
            return Ok(true);
        }
        let oldest = self.oldest_for_next();
        if oldest == self.segments.oldest {
            return Ok(false);
        }
        // Make the base records and the current segment's carries durable first.
        self.sync()?;
        let is_written = self.write_oldest(oldest)?;
        if is_written {
            self.segments.advance(oldest);
        }
        Ok(is_written)
    }

    /// Durably names the oldest needed segment. Returns false if there is no space for that.
    pub(crate) fn write_oldest(&self, oldest: u64) -> Result<bool, WalError> {
        match oldest::write(self.vfs.as_ref(), &self.dir, self.identity, oldest) {
            Ok(()) => Ok(true),
            Err(error) if vfs::is_no_space(&error) => Ok(false),
            Err(source) => {
                let segment = self.segments.oldest;
                Err(WalError::Remove { segment, source })
            }
        }
    }

    /// Frees the end of a segment's file. Returns false if the file is missing, or if cutting it needs space.
    fn shorten(&mut self, segment: u64, bytes: u64) -> Result<bool, WalError> {
        let path = self.dir.join(segment_name(segment));
        match self
            .vfs
            .open(&path)
            .and_then(|mut file| file.truncate(bytes))
        {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) if vfs::is_no_space(&error) => Ok(false),
            Err(source) => Err(WalError::Remove { segment, source }),
        }
    }

    /// Removes a segment's file, durably. Returns false if even that needs space.
    fn unlink(&mut self, segment: u64) -> Result<bool, WalError> {
        self.readback.forget(segment);
        let failed = |source| WalError::Remove { segment, source };
        match self.vfs.remove(&self.dir.join(segment_name(segment))) {
            Err(error) if vfs::is_no_space(&error) => return Ok(false),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
        match self.vfs.sync_dir(&self.dir) {
            // Nothing relies on this sync: a start removes an obsolete file that has come back.
            Err(error) if vfs::is_no_space(&error) => Ok(false),
            synced => synced.map(|()| true).map_err(failed),
        }
    }

    /// Returns the oldest segment that is needed once all appended records are durable.
    pub(crate) fn oldest_for_next(&self) -> u64 {
        let current = self.writer.segment;
        let needed = self
            .groups
            .values()
            .filter_map(|index| index.oldest_segment())
            .fold(current, u64::min);
        let version = match self
            .segments
            .closed
            .iter()
            .find(|closed| closed.segment == needed)
        {
            Some(closed) => closed.version,
            None => self.writer.version,
        };
        if version < VERSION_WITH_BASES {
            return self.segments.oldest;
        }
        needed.max(self.segments.oldest)
    }
}
