//! Errors of snapshot files. Each variant names the party at fault.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::{Damage, DamageKind, Unloadable};

/// A failure to write, read or list snapshot files.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// Disk or peer: the file is damaged.
    #[error("{}: {damage}; restore it from a copy, or use another snapshot", path.display())]
    Damaged { path: PathBuf, damage: Damage },
    /// Disk or peer: the checksums are right, but the content is not a valid state.
    #[error("{}: {reason}", path.display())]
    NoState { path: PathBuf, reason: String },
    /// Caller: the file is intact, but a newer release encoded its state.
    #[error("{}: {reason}; if a newer release wrote it, start that one", path.display())]
    NewerState { path: PathBuf, reason: String },
    /// Caller: the file has a newer format.
    #[error(
        "{}: the snapshot has format version {version}, and this program knows versions up to {known}: \
         use the newer version of the program", path.display()
    )]
    NewerVersion {
        path: PathBuf,
        version: u32,
        known: u32,
    },
    /// Caller: the file belongs to another cluster or group.
    #[error(
        "{}: the snapshot belongs to cluster {found_cluster:016x} group {found_group}, and this is cluster \
         {cluster:016x} group {group}; check --data-dir", path.display()
    )]
    OtherCluster {
        path: PathBuf,
        cluster: u64,
        group: u64,
        found_cluster: u64,
        found_group: u64,
    },
    /// Caller: a block or head exceeds the format's limit.
    #[error("a {what} of {bytes} bytes is too long for a snapshot: {bytes_max} at most")]
    TooLong {
        /// Head or block.
        what: &'static str,
        bytes: usize,
        bytes_max: usize,
    },
    /// Caller: its watch cancelled the read. The file may be intact.
    #[error("stopped")]
    Stopped,
    /// Disk: an operation failed. A failed write abandons the file.
    #[error("{}: {operation} failed: {source}{}", path.display(), advice(source))]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl SnapshotError {
    /// Returns true if the disk is full or the quota is exhausted.
    pub fn is_no_space(&self) -> bool {
        matches!(self, SnapshotError::Io { source, .. } if vfs::is_no_space(source))
    }

    pub fn is_not_found(&self) -> bool {
        let is_missing = |source: &io::Error| source.kind() == io::ErrorKind::NotFound;
        matches!(self, SnapshotError::Io { source, .. } if is_missing(source))
    }

    /// Returns true if the file itself is bad, so that an older one may be tried. A newer format, a
    /// foreign cluster and a read error do not count, because the file may be intact.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            SnapshotError::Damaged { .. } | SnapshotError::NoState { .. }
        )
    }

    pub(crate) fn unloadable(path: &Path, unloadable: Unloadable) -> SnapshotError {
        let Unloadable { reason, is_newer } = unloadable;
        let path = path.to_path_buf();
        match is_newer {
            true => SnapshotError::NewerState { path, reason },
            false => SnapshotError::NoState { path, reason },
        }
    }

    pub(crate) fn damaged(path: &Path, offset: u64, kind: DamageKind) -> SnapshotError {
        SnapshotError::Damaged {
            path: path.to_path_buf(),
            damage: Damage { offset, kind },
        }
    }
}

fn advice(source: &io::Error) -> &'static str {
    if vfs::is_no_space(source) {
        "; free space on its disk"
    } else {
        ""
    }
}

/// Returns a closure for `map_err` that adds the operation and the path.
pub(crate) fn failed(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> SnapshotError + use<> {
    let path = path.to_path_buf();
    move |source| SnapshotError::Io {
        operation,
        path,
        source,
    }
}
