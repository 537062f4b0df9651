//! Errors that prevent a node from starting or running. Each is one line that says what happened
//! and what to do.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use wal::{DataDirError, OpenError};

use crate::disk::DiskError;
use crate::os::EXIT_FAILURE;
use crate::peer::handshake::Refused;
use crate::snapshots::SnapshotStartError;

/// The exit code of a node that cannot start with its configuration. It has changed nothing.
const EXIT_USAGE: i32 = 2;

/// The exit code of a node that was removed from its cluster and should not be restarted.
const EXIT_REMOVED: i32 = 3;

/// A reason for [`serve`](crate::serve) to fail.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ServeError {
    #[error(
        "cannot listen on {address} ({setting}): {source}{}",
        bind_advice(source)
    )]
    Bind {
        /// The setting that names the address.
        setting: &'static str,
        address: String,
        source: io::Error,
    },
    /// A certificate, key or authority cannot be used.
    #[error("{setting}: {}: {reason}", path.display())]
    Tls {
        /// The setting that names the file.
        setting: &'static str,
        path: PathBuf,
        reason: String,
    },
    /// The variables that configure the archive's store are wrong.
    #[error("archive: {0}")]
    Archive(bucket::Error),
    /// The data directory belongs to another cluster or node, or is in use, too new, damaged or
    /// unreadable.
    #[error("{0}")]
    DataDir(#[from] DataDirError),
    /// This process lacks permission to use its data directory.
    #[error(
        "cannot use the data directory: {} belongs to user {owner}, and this process of user {user} is denied \
         access; run `{remedy}`", path.display()
    )]
    NotPermitted {
        path: PathBuf,
        /// The id of its owner.
        owner: u32,
        /// The id of this process's user.
        user: u32,
        /// The command that fixes the permissions.
        remedy: String,
    },
    /// The snapshots are unusable or do not connect to the log.
    #[error("{0}")]
    Snapshot(#[from] SnapshotStartError),
    #[error("{0}")]
    Log(#[from] OpenError),
    /// The log contains a record that this release cannot decode.
    #[error("{}: {source}; if a newer release wrote it, start that one", dir.display())]
    Storage {
        dir: PathBuf,
        source: group::storage::StorageError,
    },
    /// The replica refuses its configuration.
    #[error("the configuration is inconsistent: {0}")]
    Replica(group::StartError),
    /// This release does not support the cluster's feature level.
    #[error("{0}")]
    FeatureLevel(String),
    /// A basic operating system call failed.
    #[error("cannot {what}: {source}")]
    System {
        what: &'static str,
        source: io::Error,
    },
    /// The disk failed while the node ran.
    #[error("{0}{advice}", advice = after_failure(.0))]
    Disk(DiskError),
    /// The data directory is an old one or a copy, or has another history than the leader's.
    #[error("{0}")]
    Outdated(Refused),
    /// The log lists peers, but the configuration has no peer address to listen on.
    #[error(
        "node {node} now has peers, but no address on which they can reach it: set peer-bind to \
         the address it was added with"
    )]
    NoPeerPort { node: u64 },
    /// The node has no data, and the archive or another node's answer forbids it to found or enter a cluster.
    #[error("{0}")]
    NotFounded(String),
    /// The node has no data and should restore it, but the archive cannot be read.
    #[error("{0}")]
    ArchiveUnread(String),
    /// An earlier join ended before the node received an id.
    #[error(
        "{}: began to join a cluster and was not given an id yet: start with --join again", path.display()
    )]
    NotJoined { path: PathBuf },
    /// The cluster has removed this node.
    #[error("{0}")]
    Removed(String),
    /// The node must start again, and then sets its data aside.
    #[error("this node rejoins as node {}: start it again", .0.node)]
    Rejoins(gateway::Rejoin),
    /// The data is damaged, and the members' snapshots belong to another branch of the log.
    #[error("{0}")]
    Forked(String),
    /// The replica cannot continue safely.
    #[error("{0}")]
    Replicated(String),
}

impl ServeError {
    /// Returns the exit code, which distinguishes a refused start, a failure while running, and
    /// removal.
    pub fn exit_code(&self) -> i32 {
        match self {
            ServeError::DataDir(DataDirError::Removed { .. }) => EXIT_REMOVED,
            ServeError::Bind { .. }
            | ServeError::Tls { .. }
            | ServeError::Archive(_)
            | ServeError::DataDir(_)
            | ServeError::NotPermitted { .. }
            | ServeError::NotFounded(_)
            | ServeError::ArchiveUnread(_)
            | ServeError::NotJoined { .. }
            | ServeError::NoPeerPort { .. }
            | ServeError::Snapshot(_)
            | ServeError::Log(_)
            | ServeError::Storage { .. }
            | ServeError::Replica(_)
            | ServeError::FeatureLevel(_)
            | ServeError::Forked(_)
            | ServeError::Outdated(_) => EXIT_USAGE,
            ServeError::Removed(_) => EXIT_REMOVED,
            ServeError::System { .. }
            | ServeError::Disk(_)
            | ServeError::Replicated(_)
            | ServeError::Rejoins(_) => EXIT_FAILURE,
        }
    }

    /// Returns true if the same start may succeed later: an address, a certificate, the archive or the
    /// space for a new data directory is not there yet.
    pub fn may_pass(&self) -> bool {
        match self {
            ServeError::Bind { source, .. } => source.kind() == io::ErrorKind::AddrNotAvailable,
            ServeError::Tls { path, .. } => matches!(path.try_exists(), Ok(false)),
            ServeError::DataDir(DataDirError::Io { source, .. }) => vfs::is_no_space(source),
            ServeError::Log(OpenError::Full { .. }) | ServeError::ArchiveUnread(_) => true,
            _ => false,
        }
    }

    /// Returns the line for the operator. The usual remedy for lost data needs other nodes, so a
    /// node without any gets another.
    pub fn line(&self, data_dir: &Path) -> String {
        match self.loss() {
            None => self.to_string(),
            Some(loss) if wal::KnownPeers::are_absent(&vfs::StdVfs, data_dir) => {
                format!("{loss}; {}", wal::RESTORE_ADVICE)
            }
            // The cluster may have shrunk since this node met others.
            Some(_) => format!("{self}; if no other node is left, restore a backup"),
        }
    }

    /// Describes the lost data, if that is the error.
    pub(crate) fn loss(&self) -> Option<String> {
        let (path, loss) = match self {
            ServeError::Log(OpenError::Damaged { dir, damage }) => (dir, damage.to_string()),
            ServeError::Log(OpenError::LogMissing { dir }) => (dir, "the log is gone".into()),
            ServeError::DataDir(DataDirError::Damaged { path }) => (path, "is damaged".into()),
            ServeError::DataDir(DataDirError::IdentityMissing { path }) => {
                (path, "is missing although there is a log beside it".into())
            }
            ServeError::Snapshot(SnapshotStartError::Gap { dir, base, held }) => (
                dir,
                format!(
                    "the log begins after entry {base}, and {held}: the entries between are missing"
                ),
            ),
            ServeError::Snapshot(SnapshotStartError::CannotRead(error)) => {
                return Some(format!(
                    "cannot read a snapshot: {error}; try again before you give it up"
                ));
            }
            _ => return None,
        };
        Some(format!("{}: {loss}", path.display()))
    }

    pub(crate) fn system(what: &'static str) -> impl FnOnce(io::Error) -> ServeError {
        move |source| ServeError::System { what, source }
    }
}

impl From<group::StartError> for ServeError {
    fn from(error: group::StartError) -> Self {
        match error {
            group::StartError::FeatureLevel(error) => ServeError::FeatureLevel(error.to_string()),
            other => ServeError::Replica(other),
        }
    }
}

/// Returns advice for a disk failure. Errors about damage include their own.
fn after_failure(error: &DiskError) -> &'static str {
    if error.is_damage() {
        return "";
    }
    "; this node has stopped and can be started again once its disk is trusted"
}

fn bind_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; another process has this port: stop it or choose another",
        io::ErrorKind::AddrNotAvailable => "; this machine does not have that address",
        io::ErrorKind::PermissionDenied => "; ports below 1024 need privileges",
        _ => "",
    }
}
