//! Rechecks the snapshot on disk while the snapshot thread is idle. This finds damage while the
//! state can still be rewritten from memory.
//!
//! A damaged file is set aside. An unreadable file may be intact and keeps its name, but two
//! failures in a row also trigger a new snapshot.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use snapshot::{Directory, Reader, SnapshotError};
use tracing::{error, warn};

use super::pace::Pace;
use crate::disk::scrub_period;

/// The interval at which a node that has lost its snapshot requests a new one.
const LOST_PERIOD: Duration = Duration::from_secs(60);

/// The scrub's position and schedule.
pub(super) struct Scrub {
    directory: Directory,
    bytes_per_second: u64,
    pace: Pace,
    /// The file that is being read.
    reader: Option<(PathBuf, Reader)>,
    /// Files of this pass that come after it.
    left: Vec<PathBuf>,
    /// The time of the next step.
    due: Instant,
    pass_began: Instant,
    /// The time since which the files have been the same, and intact.
    unchanged_since: Option<Instant>,
    /// The file that the previous pass could not read.
    unread: Option<PathBuf>,
    /// The time of the last report that the snapshot is lost, until there is a new one.
    lost: Option<Instant>,
}

/// The result of a step.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Scrubbed {
    /// Bytes that were read and are good.
    pub(super) bytes: u64,
    /// A file was found damaged.
    pub(super) is_damage: bool,
    /// A new snapshot must be written.
    pub(super) is_lost: bool,
}

impl Scrub {
    /// A rate of 0 disables scrubbing.
    pub(super) fn new(directory: Directory, bytes_per_second: u64, now: Instant) -> Scrub {
        Scrub {
            directory,
            bytes_per_second,
            pace: Pace::new(bytes_per_second, now),
            reader: None,
            left: Vec::new(),
            due: now,
            pass_began: now,
            unchanged_since: None,
            unread: None,
            lost: None,
        }
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: u64, now: Instant) {
        self.bytes_per_second = bytes_per_second;
        self.pace = Pace::new(bytes_per_second, now);
        self.due = now;
    }

    /// Returns the time until the next step, or `None` if scrubbing is off.
    pub(super) fn wait(&self, now: Instant) -> Option<Duration> {
        let is_on = self.bytes_per_second > 0;
        is_on.then(|| self.due.saturating_duration_since(now))
    }

    /// Closes the current file. Call this before deleting snapshots, because an open file keeps its
    /// space.
    pub(super) fn forget(&mut self) {
        self.reader = None;
        self.left.clear();
        self.unchanged_since = None;
        self.due = self.due.min(self.pass_began + scrub_period(Duration::ZERO));
    }

    /// Verifies the next block, and logs any problem.
    pub(super) fn step(&mut self, now: Instant) -> Scrubbed {
        let read = match self.reader.take() {
            Some((path, reader)) => self.read_on(path, reader, now),
            None => self.open_next(now),
        };
        read.unwrap_or_else(|(path, error)| self.judge(path, &error))
    }

    fn read_on(
        &mut self,
        path: PathBuf,
        mut reader: Reader,
        now: Instant,
    ) -> Result<Scrubbed, FileFailure> {
        let before = reader.offset();
        match reader.next_block() {
            Err(error) => Err((path, error)),
            Ok(block) => {
                let bytes = reader.offset() - before;
                self.due = now + self.pace.moved(bytes, now);
                match block {
                    Some(_) => self.reader = Some((path, reader)),
                    None => self.unread = self.unread.take().filter(|unread| *unread != path),
                }
                let read = Scrubbed {
                    bytes,
                    ..Scrubbed::default()
                };
                Ok(read)
            }
        }
    }

    fn open_next(&mut self, now: Instant) -> Result<Scrubbed, FileFailure> {
        let Some(path) = self.left.pop() else {
            return self.begin_pass(now);
        };
        match Reader::open_uncached(self.directory.vfs().as_ref(), &path) {
            Ok((_, reader)) => {
                self.reader = Some((path, reader));
                Ok(Scrubbed::default())
            }
            Err(error) => Err((path, error)),
        }
    }

    fn begin_pass(&mut self, now: Instant) -> Result<Scrubbed, FileFailure> {
        let since = *self.unchanged_since.get_or_insert(now);
        self.due = self.pass_began + scrub_period(self.pass_began.saturating_duration_since(since));
        if self.due > now {
            return Ok(Scrubbed::default());
        }
        self.pass_began = now;
        self.due = now;
        let path = self.directory.path().to_path_buf();
        let files = self.directory.list().map_err(|error| (path, error))?;
        self.left = files.into_iter().map(|(_, _, path)| path).collect();
        if !self.left.is_empty() {
            self.lost = None;
            return Ok(Scrubbed::default());
        }
        (self.due, self.unchanged_since) = (now + scrub_period(Duration::ZERO), None);
        // The last attempt to write one may have failed, for example on a full disk.
        let is_lost = self.lost.is_some_and(|lost| now >= lost + LOST_PERIOD);
        if is_lost {
            self.lost = Some(now);
        }
        Ok(Scrubbed {
            is_lost,
            ..Scrubbed::default()
        })
    }

    fn judge(&mut self, path: PathBuf, error: &SnapshotError) -> Scrubbed {
        self.unchanged_since = None;
        if error.is_damage() {
            return self.set_aside(path, error);
        }
        let is_gone = matches!(
            error,
            SnapshotError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound
        );
        if is_gone {
            return Scrubbed::default();
        }
        let is_again = self.unread.as_ref() == Some(&path);
        match is_again {
            false => warn!("{error}; this snapshot is read again later"),
            true => error!("{error}; writing a new snapshot from memory"),
        }
        self.unread = (!is_again).then_some(path);
        Scrubbed {
            is_lost: is_again,
            ..Scrubbed::default()
        }
    }

    fn set_aside(&mut self, path: PathBuf, error: &SnapshotError) -> Scrubbed {
        match self.directory.set_aside(&path) {
            Ok(kept_as) => error!(
                kept_as = %kept_as.display(),
                "{error}; writing a new snapshot from memory; check the disk"
            ),
            Err(failure) => error!("{error}; it cannot be set aside: {failure}"),
        }
        self.lost = Some(self.pass_began);
        Scrubbed {
            bytes: 0,
            is_damage: true,
            is_lost: true,
        }
    }
}

type FileFailure = (PathBuf, SnapshotError);
