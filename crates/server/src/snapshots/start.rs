//! Loads the snapshot at startup and checks that the log continues from it. [`snapshot::Choice`]
//! makes the decisions, and this module reports them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use group::LoadedSnapshot;
use kv::Spill;
use raft::EntryId;
use snapshot::{Choice, Directory, Found, LogMismatch, Position, SnapshotError, Watch};
use thiserror::Error;
use tracing::{error, info, warn};
use vfs::Vfs;
use wal::GroupLog;

use super::load::ParallelLoader;
use crate::peer::codec::Scope;

/// The snapshot state found at startup.
pub(crate) struct Start {
    pub(crate) directory: Directory,
    pub(crate) choice: Choice<LoadedSnapshot>,
}

/// A snapshot problem that prevents the start. No data was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SnapshotStartError {
    /// The directory is unusable, or holds a foreign or too new file.
    #[error("{0}")]
    File(#[from] SnapshotError),
    /// Reading a file failed.
    #[error(
        "cannot read a snapshot: {0}; nothing was changed, try again; if the file remains \
         unreadable, replace this node by `quorate serve --join HOST:PORT --replace ID` with another \
         --data-dir"
    )]
    CannotRead(SnapshotError),
    /// Entries between snapshot and log are missing.
    #[error(
        "{}: the log begins after entry {base}, and {held}: the entries between are missing; \
         restore a copy of the snapshot if there is one, else replace this node by \
         `quorate serve --join HOST:PORT --replace ID` with a new --data-dir", dir.display()
    )]
    Gap {
        dir: PathBuf,
        /// The index just before the log's first entry.
        base: u64,
        /// A description of the available snapshots.
        held: String,
    },
    /// The snapshot and the log disagree on the term at `index`.
    #[error(
        "{}: the snapshot ends with entry {index} of term {snapshot_term}, and the log begins after \
         entry {index} of term {log_term}: one of them is not this node's; restore both from the \
         same copy", dir.display()
    )]
    OtherHistory {
        dir: PathBuf,
        index: u64,
        snapshot_term: u64,
        log_term: u64,
    },
}

/// Opens the snapshot directory, or creates it. Removes unfinished files.
pub(crate) fn open(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Directory, SnapshotStartError> {
    let directory = Directory::open(vfs, path)?;
    for path in directory.remove_temporary()? {
        info!(path = %path.display(), "removed a snapshot that a crash left unfinished");
    }
    Ok(directory)
}

/// Loads the newest usable snapshot.
pub(crate) fn load(
    directory: Directory,
    scope: Scope,
    spill: &Arc<Spill>,
    watch: &mut Watch<'_>,
) -> Result<Start, SnapshotStartError> {
    let started = Instant::now();
    let begin = |meta: &_| ParallelLoader::begin_with(meta, spill);
    let choice = directory.choose_with(begin, (scope.cluster.0, scope.group.0), watch, |_| true);
    let choice = choice.map_err(|error| match error {
        SnapshotError::Io { .. } => SnapshotStartError::CannotRead(error),
        error => SnapshotStartError::File(error),
    })?;
    for file in &choice.passed_over {
        warn!("{}; an older snapshot is tried", file.error);
    }
    if let Some(found) = &choice.found {
        info!(
            index = found.meta.index,
            bytes = found.bytes,
            took_ms = started.elapsed().as_millis() as u64,
            path = %found.path.display(),
            "snapshot loaded"
        );
    }
    Ok(Start { directory, choice })
}

impl Start {
    /// The last entry of the loaded snapshot.
    pub(crate) fn last(&self) -> Option<EntryId> {
        let last = self.choice.last();
        last.map(|last| super::position(last.term, last.index))
    }

    /// Makes a fetched snapshot the chosen one. It may have replaced a damaged file of its name.
    pub(crate) fn replace(&mut self, state: LoadedSnapshot, found: Found) {
        self.choice
            .passed_over
            .retain(|file| file.path != found.path);
        (self.choice.state, self.choice.found) = (Some(state), Some(found));
    }

    /// Fails if the log does not continue from the snapshot. Otherwise sets damaged files aside.
    pub(crate) fn settle(&self, log: Option<&GroupLog>) -> Result<(), SnapshotStartError> {
        let (term, index) = log.map_or((0, 0), |log| log.base);
        let base = Position { term, index };
        let judged = self.choice.judge(base);
        judged.map_err(|misfit| self.error(misfit, base))?;
        let log_last = log.map_or(0, |log| log.last.1);
        let settled = self.choice.settle(&self.directory, log_last)?;
        for path in settled.removed {
            info!(path = %path.display(), "removed an obsolete partial snapshot");
        }
        for (file, path) in self.choice.passed_over.iter().zip(settled.set_aside) {
            error!(
                kept_as = %path.display(),
                "{}; this node starts without it, from its log and any other snapshot",
                file.error
            );
        }
        Ok(())
    }

    fn error(&self, misfit: LogMismatch, base: Position) -> SnapshotStartError {
        let dir = self.directory.path().to_owned();
        match misfit {
            LogMismatch::OtherHistory { snapshot_term } => SnapshotStartError::OtherHistory {
                dir,
                index: base.index,
                snapshot_term,
                log_term: base.term,
            },
            LogMismatch::Gap => {
                let held = match self.last() {
                    None => "there is no snapshot".to_owned(),
                    Some(last) => format!("the newest good snapshot ends at {}", last.index.0),
                };
                let held = match self.choice.passed_over.first() {
                    None => held,
                    Some(file) => format!("{held} (a newer one is damaged: {})", file.error),
                };
                SnapshotStartError::Gap {
                    dir,
                    base: base.index,
                    held,
                }
            }
        }
    }
}
