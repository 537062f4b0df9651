//! Segments prepared ahead, so that a full disk is met early and not in the middle of a write.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vfs::{File, Vfs};

use crate::format::{preparing_name, segment_name};
use crate::segment::writer::{ZERO_PIECE_BYTES, write_zeros};

/// An allocated segment that has no header yet.
pub(crate) struct Spare {
    pub(crate) file: Box<dyn File>,
    pub(crate) segment: u64,
    pub(crate) segment_bytes: u64,
    /// Zeros were written up to this offset.
    pub(crate) zeroed: u64,
}

/// The spares in order, and the one that is being prepared.
pub(crate) struct Reserve {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    segment_bytes: u64,
    ready: VecDeque<Spare>,
    filling: Option<Spare>,
    /// The number of the next segment to prepare.
    next: u64,
}

/// A failure to prepare a segment.
pub(crate) enum PrepareError {
    /// The disk is full. The incomplete file was deleted.
    NoSpace,
    Io {
        segment: u64,
        source: io::Error,
    },
}

impl Reserve {
    pub(crate) fn new(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        segment_bytes: u64,
        ready: VecDeque<Spare>,
        next: u64,
    ) -> Reserve {
        Reserve {
            vfs,
            dir: dir.to_path_buf(),
            segment_bytes,
            ready,
            filling: None,
            next,
        }
    }

    /// Returns the number of allocated segments, including the one being filled.
    pub(crate) fn allocated(&self) -> usize {
        self.ready.len() + usize::from(self.filling.is_some())
    }

    /// Bytes of the segments that are ready or being prepared.
    pub(crate) fn bytes(&self) -> u64 {
        let spares = self.ready.iter().chain(&self.filling);
        spares.map(|spare| spare.segment_bytes).sum()
    }

    pub(crate) fn ready(&self) -> usize {
        self.ready.len()
    }

    /// Returns true while a segment is being prepared.
    pub(crate) fn is_filling(&self) -> bool {
        self.filling.is_some()
    }

    /// Creates the next segment's file and allocates its space. This is the step that a full disk
    /// refuses; it takes a millisecond where the file system can allocate.
    pub(crate) fn begin(&mut self) -> Result<(), PrepareError> {
        self.begin_of(self.segment_bytes)
    }

    /// Deletes all spares, from the highest number down, so that no crash leaves a gap.
    pub(crate) fn discard(&mut self) -> Result<(), PrepareError> {
        if let Some(Spare { segment, .. }) = self.filling.take() {
            self.remove(segment, &preparing_name(segment))?;
        }
        while let Some(Spare { segment, .. }) = self.ready.pop_back() {
            self.remove(segment, &segment_name(segment))?;
            self.next = segment;
        }
        Ok(())
    }

    fn remove(&self, segment: u64, name: &str) -> Result<(), PrepareError> {
        let removed = self.vfs.remove(&self.dir.join(name));
        (removed.and_then(|()| self.vfs.sync_dir(&self.dir)))
            .map_err(|source| PrepareError::Io { segment, source })
    }

    /// Prepares a segment of an unusual length for immediate use.
    pub(crate) fn make_exact(&mut self, segment_bytes: u64) -> Result<(), PrepareError> {
        self.begin_of(segment_bytes)?;
        self.complete()
    }

    fn begin_of(&mut self, segment_bytes: u64) -> Result<(), PrepareError> {
        debug_assert!(self.filling.is_none(), "one segment is prepared at a time");
        let segment = self.next;
        let path = self.dir.join(preparing_name(segment));
        let created = match self.vfs.create(&path) {
            // An earlier attempt had no space even to remove its file.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.vfs.remove(&path).and_then(|()| self.vfs.create(&path))
            }
            created => created,
        };
        let allocated = created.and_then(|mut file| {
            file.allocate(segment_bytes)?;
            Ok(file)
        });
        match allocated {
            Ok(file) => {
                self.filling = Some(Spare {
                    file,
                    segment,
                    segment_bytes,
                    zeroed: 0,
                });
                Ok(())
            }
            Err(error) => Err(self.give_up(segment, error)),
        }
    }

    /// Writes and syncs the next piece of zeros, and completes the segment after the last. Syncing
    /// each piece keeps zeros from delaying a sync of the log.
    pub(crate) fn fill(&mut self) -> Result<(), PrepareError> {
        let Some(spare) = &mut self.filling else {
            return Ok(());
        };
        let len = ZERO_PIECE_BYTES.min(spare.segment_bytes - spare.zeroed);
        let written = write_zeros(spare.file.as_mut(), spare.zeroed, len)
            .and_then(|()| spare.file.sync_data());
        if let Err(error) = written {
            let segment = spare.segment;
            return Err(self.give_up(segment, error));
        }
        spare.zeroed += len;
        if spare.zeroed == spare.segment_bytes {
            self.complete()
        } else {
            Ok(())
        }
    }

    /// Makes the new segment's length and name durable, without writing more zeros.
    pub(crate) fn complete(&mut self) -> Result<(), PrepareError> {
        let Some(mut spare) = self.filling.take() else {
            return Ok(());
        };
        let segment = spare.segment;
        let from = self.dir.join(preparing_name(segment));
        let to = self.dir.join(segment_name(segment));
        let completed = spare
            .file
            .sync_data()
            .and_then(|()| self.vfs.rename(&from, &to))
            .and_then(|()| self.vfs.sync_dir(&self.dir));
        match completed {
            Ok(()) => {
                self.ready.push_back(spare);
                self.next += 1;
                Ok(())
            }
            Err(error) => Err(self.give_up(segment, error)),
        }
    }

    /// Makes at least `count` segments ready, without filling them with zeros.
    pub(crate) fn ensure(&mut self, count: usize) -> Result<(), PrepareError> {
        while self.ready.len() < count {
            if self.filling.is_none() {
                self.begin()?;
            }
            self.complete()?;
        }
        Ok(())
    }

    /// Hands out the next segment.
    pub(crate) fn take(&mut self) -> Option<Spare> {
        self.ready.pop_front()
    }

    /// Abandons the segment. On a full disk, deletes its file to release the space.
    fn give_up(&mut self, segment: u64, source: io::Error) -> PrepareError {
        self.filling = None;
        if !vfs::is_no_space(&source) {
            return PrepareError::Io { segment, source };
        }
        let remove = |name| self.vfs.remove(&self.dir.join(name));
        let removed = match remove(preparing_name(segment)) {
            // The file has its final name if only the sync of the directory failed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => remove(segment_name(segment)),
            removed => removed,
        };
        // A file that stays is harmless: the next attempt replaces it.
        match removed.and_then(|()| self.vfs.sync_dir(&self.dir)) {
            Err(source)
                if source.kind() != io::ErrorKind::NotFound && !vfs::is_no_space(&source) =>
            {
                PrepareError::Io { segment, source }
            }
            _ => PrepareError::NoSpace,
        }
    }
}
