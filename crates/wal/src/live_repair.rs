//! Gives up the segments of an open log that has turned out to be damaged.
//!
//! 1. The log starts a segment. Its carries repeat each group's state and last entry from memory.
//! 2. The caller covers the earlier entries with a snapshot, and appends a base.
//! 3. [`Wal::remove_obsolete`] deletes the earlier segments, as it always does.
//!
//! No step drops a record that is still needed, so a crash loses nothing more than the damage did.
//! All earlier segments go, because damage seldom strikes only one place.
//!
//! On a full disk, step 1 waits for space, which the other two may free. A short segment would not do,
//! since the caller counts on the room in the current one.

use std::io;

use crate::log::Wal;
use crate::reserve::PrepareError;
use crate::{Record, WalError};

/// `EIO`, by which a device reports a bad sector, and a file system a wrong checksum.
const EIO: i32 = 5;

/// The state of an open log's repair, as one group sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairState {
    /// The number of times that new damage was found since the log was opened.
    pub damage_count: u64,
    /// The latest damage. It is `None` once all damaged segments are deleted.
    pub cause: Option<String>,
    /// The index that the group's base must reach, or 0 if it has.
    pub last: u64,
    /// The highest entry that could not be read during this repair, or 0.
    pub unreadable: u64,
}

#[derive(Debug, Default)]
pub(crate) struct LiveRepair {
    /// The log before this segment and offset is given up. The offset is 0 after step 1.
    end: (u64, u64),
    state: RepairState,
    reported: RepairState,
}

impl LiveRepair {
    /// Returns the first segment of which nothing is given up.
    pub(crate) fn first_kept(&self) -> u64 {
        let (segment, offset) = self.end;
        segment + u64::from(offset > 0)
    }
}

impl Wal {
    /// Like [`Wal::read`], but damage begins a repair. Returns only entries before the damage, so
    /// none if `first` is damaged, or if a base has dropped it.
    pub fn read_or_repair(
        &mut self,
        group: u64,
        first: u64,
        mut last: u64,
        bytes_max: usize,
    ) -> Result<Vec<Record>, WalError> {
        let mut is_last_attempt = first == self.live_repair.state.unreadable;
        if is_last_attempt {
            last = first;
        }
        loop {
            match self.read(group, first, last, bytes_max) {
                Ok(records) => return Ok(records),
                Err(WalError::NotHeld { .. }) => return Ok(Vec::new()),
                Err(error) => self.begin_repair(error)?,
            }
            if is_last_attempt {
                let state = &mut self.live_repair.state;
                state.unreadable = state.unreadable.max(first);
                return Ok(Vec::new());
            }
            last = first + last.saturating_sub(first) / 4;
            is_last_attempt = last == first;
        }
    }

    /// Begins a repair if the error of a read or a scrub shows damage. Returns any other error.
    pub fn begin_repair(&mut self, error: WalError) -> Result<(), WalError> {
        let (place, cause) = match &error {
            WalError::Damaged(damage) => ((damage.segment, damage.offset), damage.to_string()),
            WalError::Read {
                segment,
                offset,
                source,
            } if source.raw_os_error() == Some(EIO) || source.kind() == io::ErrorKind::NotFound => {
                ((*segment, *offset), error.to_string())
            }
            _ => return Err(error),
        };
        if place >= self.live_repair.end {
            self.live_repair.end = self.position();
            self.live_repair.state.damage_count += 1;
            self.live_repair.state.cause = Some(cause);
            self.scrub = None;
        }
        Ok(())
    }

    /// Advances a repair, and returns its state after a change. Call this after all other work
    /// on the log, always for the same group. [`Wal::remove_obsolete`] may then have work.
    pub fn poll_repair(&mut self, group: u64) -> Result<Option<RepairState>, WalError> {
        if self.live_repair.state.cause.is_none() {
            return Ok(None);
        }
        self.check_latch()?;
        let first_kept = self.live_repair.first_kept();
        if self.writer.segment < first_kept {
            let left = self.leave_segment();
            self.is_latched |= left.is_err();
            left?;
        }
        let repair = &mut self.live_repair;
        let has_left = self.writer.segment >= first_kept && repair.end != (first_kept, 0);
        if has_left {
            repair.end = (first_kept, 0);
        }
        let index = self.groups.get(&group);
        repair.state.last = index.and_then(|it| it.last_before(repair.end)).unwrap_or(0);
        let obsolete = self.segments.obsolete.front();
        let oldest_file = obsolete.map_or(self.segments.oldest, |&(segment, _)| segment);
        if oldest_file >= first_kept {
            (repair.state.cause, repair.state.unreadable) = (None, 0);
        }
        if repair.state == repair.reported && !has_left {
            return Ok(None);
        }
        repair.reported = repair.state.clone();
        Ok(Some(repair.state.clone()))
    }

    /// Starts the next segment and syncs its carries, unless the disk is full.
    pub(crate) fn leave_segment(&mut self) -> Result<(), WalError> {
        match self.reserve.ensure(1) {
            Ok(()) => self.rotate().and_then(|()| self.sync()),
            Err(PrepareError::NoSpace) => Ok(()),
            Err(PrepareError::Io { segment, source }) => Err(WalError::Prepare { segment, source }),
        }
    }
}
