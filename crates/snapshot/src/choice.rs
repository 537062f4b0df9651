//! Chooses the snapshot from which a node starts, and the files to set aside or delete. The server,
//! `quorate recover` and the simulator share these rules.
//!
//! # At startup
//! The node uses the newest file that loads. It skips files that are damaged or hold no valid
//! state. Startup fails on a file from a newer release, a file from another cluster, or a read
//! error, because such a file may be intact.
//!
//! | the chosen snapshot | the node starts from |
//! |---|---|
//! | ends at an entry of the log | the snapshot and the log after it |
//! | ends after the log or conflicts with it (an interrupted installation) | the snapshot; Raft resets the log |
//! | ends before the log begins | nothing, because entries are missing |
//! | none, and the log begins at entry 1 | the log |
//! | none, and the log begins later | nothing, because entries are missing |
//!
//! Skipped files are set aside only once the node is sure to start, so a refused start changes
//! nothing.
//!
//! # While the node runs
//! The node keeps the snapshot that it last wrote or installed, and deletes older ones once that is
//! durable. A second snapshot would be useful only with all the log since. Instead, the node
//! rechecks its one file regularly and rewrites it from memory if needed.

use std::path::PathBuf;

use crate::load::load_with;
use crate::{DamageKind, Directory, Found, Load, Meta, SnapshotError, Unloadable, Watch};

/// An entry of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The term, or 0 for a log base whose term is unknown.
    pub term: u64,
    pub index: u64,
}

/// The result of searching a directory for a usable snapshot. The search changes nothing.
#[derive(Debug)]
pub struct Choice<S> {
    /// The newest file that could be loaded.
    pub found: Option<Found>,
    pub state: Option<S>,
    /// Newer files that are unusable, newest first.
    pub passed_over: Vec<SkippedFile>,
}

/// An unusable file that was skipped.
#[derive(Debug)]
pub struct SkippedFile {
    pub path: PathBuf,
    pub error: SnapshotError,
}

/// The changes made by [`Choice::settle`].
#[derive(Debug)]
pub struct Settled {
    /// The new names of the files that were passed over, in the same order.
    pub set_aside: Vec<PathBuf>,
    /// Partly received files that were deleted.
    pub removed: Vec<PathBuf>,
}

/// A mismatch between the snapshot and the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogMismatch {
    /// The entries between them are missing.
    Gap,
    /// They have different terms for the same index.
    OtherHistory { snapshot_term: u64 },
}

impl Directory {
    /// Loads the newest usable snapshot. `scope` is the expected cluster and group.
    ///
    /// Skips damaged files, and fails on any other error. Changes nothing on disk.
    pub fn choose<L: Load>(
        &self,
        scope: (u64, u64),
        watch: &mut Watch<'_>,
    ) -> Result<Choice<L::State>, SnapshotError> {
        self.choose_among::<L>(scope, watch, |_| true)
    }

    /// Works like [`Directory::choose`], but only with the files that end at a wanted entry.
    pub fn choose_among<L: Load>(
        &self,
        scope: (u64, u64),
        watch: &mut Watch<'_>,
        is_wanted: impl Fn(Position) -> bool,
    ) -> Result<Choice<L::State>, SnapshotError> {
        self.choose_with(L::begin, scope, watch, is_wanted)
    }

    /// Like [`Directory::choose_among`], but `begin` creates the loader of each file.
    pub fn choose_with<L: Load>(
        &self,
        begin: impl Fn(&Meta) -> Result<L, Unloadable>,
        scope: (u64, u64),
        watch: &mut Watch<'_>,
        is_wanted: impl Fn(Position) -> bool,
    ) -> Result<Choice<L::State>, SnapshotError> {
        let mut choice = Choice::default();
        for (index, term, path) in self.list()? {
            if !is_wanted(Position { term, index }) {
                continue;
            }
            let loaded = load_with(&begin, self.vfs().as_ref(), &path, scope, watch);
            let loaded = loaded.and_then(|(state, report)| {
                match (report.meta.index, report.meta.term) == (index, term) {
                    true => Ok((state, report)),
                    false => Err(SnapshotError::damaged(&path, 0, DamageKind::Name)),
                }
            });
            match loaded {
                Ok((state, report)) => {
                    choice.found = Some(report.at(path));
                    choice.state = Some(state);
                    break;
                }
                Err(error) if error.is_damage() => {
                    choice.passed_over.push(SkippedFile { path, error });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(choice)
    }

    /// Deletes the files before `by`, and returns their paths. Call this once the node has durably
    /// written or installed the snapshot at `by`. Newer files stay.
    pub fn remove_replaced(&self, by: Position) -> Result<Vec<PathBuf>, SnapshotError> {
        self.remove_older_than(by.index)
    }
}

impl<S> Default for Choice<S> {
    fn default() -> Self {
        Choice {
            found: None,
            state: None,
            passed_over: Vec::new(),
        }
    }
}

impl<S> Choice<S> {
    /// Returns the last entry of the chosen snapshot.
    pub fn last(&self) -> Option<Position> {
        self.found.as_ref().map(|found| Position {
            term: found.meta.term,
            index: found.meta.index,
        })
    }

    /// Checks that the log, which begins after `base`, continues the snapshot without a gap.
    pub fn judge(&self, base: Position) -> Result<(), LogMismatch> {
        judge(self.last(), base)
    }

    /// Sets skipped files aside, and deletes partial files that the snapshot or the log already
    /// covers. `log_last` is the log's last index.
    ///
    /// Call this after [`Choice::judge`] succeeds. If the disk fails, the next start finishes the
    /// work.
    pub fn settle(&self, directory: &Directory, log_last: u64) -> Result<Settled, SnapshotError> {
        let files = self.passed_over.iter();
        let set_aside = files.map(|file| directory.set_aside(&file.path));
        let set_aside = set_aside.collect::<Result<_, _>>()?;
        let held = self.last().map_or(0, |last| last.index).max(log_last);
        Ok(Settled {
            set_aside,
            removed: directory.remove_partial_to(held)?,
        })
    }
}

fn judge(snapshot: Option<Position>, base: Position) -> Result<(), LogMismatch> {
    let last = snapshot.unwrap_or_default();
    if last.index < base.index {
        return Err(LogMismatch::Gap);
    }
    if last.index == base.index && base.term != 0 && last.term != base.term {
        return Err(LogMismatch::OtherHistory {
            snapshot_term: last.term,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Position = Position { term: 0, index: 0 };

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    #[test]
    fn every_row_of_the_table_is_judged_as_it_says() {
        // No snapshot, and a complete log.
        assert_eq!(judge(None, NONE), Ok(()));
        // A snapshot inside the log, at its base, and after its end.
        assert_eq!(judge(Some(at(2, 50)), at(1, 10)), Ok(()));
        assert_eq!(judge(Some(at(2, 50)), at(2, 50)), Ok(()));
        assert_eq!(judge(Some(at(2, 50)), NONE), Ok(()));
        // A log that begins too late, with and without a snapshot.
        assert_eq!(judge(Some(at(2, 50)), at(2, 51)), Err(LogMismatch::Gap));
        assert_eq!(judge(None, at(1, 1)), Err(LogMismatch::Gap));
    }

    #[test]
    fn a_snapshot_of_another_history_is_not_taken_for_the_base_of_the_log() {
        let misfit = LogMismatch::OtherHistory { snapshot_term: 3 };
        assert_eq!(judge(Some(at(3, 50)), at(2, 50)), Err(misfit));
        assert_eq!(judge(Some(at(3, 50)), at(0, 50)), Ok(()));
    }
}
