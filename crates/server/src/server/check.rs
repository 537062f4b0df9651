//! The checks with which every start begins. They change nothing, so `quorate serve --check` runs them too.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use bucket::Bucket;
use wal::{DataDir, DataDirError};

use super::{Bound, Options};
use crate::archive::{open_bucket, try_store};
use crate::audit::AuditLog;
use crate::config::Config;
use crate::data_dir::identity::Identity;
use crate::data_dir::ownership::{check_ownership, check_writable};
use crate::error::ServeError;
use crate::ports::tls::{self, NodeTls};
use crate::spill::SpillDirectory;

/// The time that the archive's store gets. A network mount that is away may never answer.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(15);

/// The faults that the checks have found, and the ports and the store that they have opened.
pub(super) struct Checked {
    faults: Vec<ServeError>,
    bound: Option<Bound>,
    bucket: Option<Bucket>,
}

impl Checked {
    /// Runs all checks, also after a fault.
    pub(super) fn run(config: &Config, options: &mut Options, binds_ports: bool) -> Checked {
        let mut faults = Vec::new();
        let tls = NodeTls::load(config).unwrap_or_else(|error| {
            faults = check_certificate_files(config);
            if faults.is_empty() {
                faults.push(error);
            }
            NodeTls::default()
        });
        let bound = binds_ports.then(|| Bound::new(config, options, tls));
        let bound = bound.and_then(|it| it.map_err(|error| faults.push(error)).ok());
        if options.vfs.is_none() {
            faults.extend(check_data_dir(config).err());
            // The running node holds the lock of its own spill directory.
            faults.extend(SpillDirectory::check(config, !is_running(config)).err());
            faults.extend(AuditLog::check(config).err());
        }
        let bucket = open_bucket(config).map_err(|error| faults.push(error));
        Checked {
            bucket: bucket.ok().flatten(),
            faults,
            bound,
        }
    }

    /// Returns the bound ports and the store, or the first fault.
    pub(super) fn pass(self) -> Result<(Bound, Option<Bucket>), ServeError> {
        match self.faults.into_iter().next() {
            Some(fault) => Err(fault),
            None => Ok((self.bound.expect("a start binds its ports"), self.bucket)),
        }
    }
}

/// Returns the faults of the certificates, the ports, the node's directories and files, and the archive's variables.
/// Skips the ports if this node [runs](is_running).
pub fn check(config: &Config) -> Vec<ServeError> {
    let mut faults = Checked::run(config, &mut Options::default(), !is_running(config)).faults;
    // A node starts with these faults, but clients or peers refuse it.
    if !faults.iter().any(|it| matches!(it, ServeError::Tls { .. })) {
        faults.extend(tls::verify_client_port_certificate(config).err());
        faults.extend(tls::verify_peer_certificate(config).err());
    }
    faults
}

/// Runs the checks before the work that precedes a start, and releases the ports again. Returns the store.
pub(crate) fn check_first(config: &Config) -> Result<Option<Bucket>, ServeError> {
    let mut checked = Checked::run(config, &mut Options::default(), true);
    // That work finishes an interrupted join.
    (checked.faults).retain(|it| !matches!(it, ServeError::NotJoined { .. }));
    checked.pass().map(|(_, bucket)| bucket)
}

/// Tries the requests that a leader sends to the archive's store.
///
/// # Errors
/// Fails if the store refuses one, or does not answer. [`ServeError::is_archive_mistake`] tells a
/// mistake from an outage.
pub fn check_archive(config: &Config) -> Result<(), ServeError> {
    // `check` reports the faults of the variables.
    let Ok(Some(bucket)) = open_bucket(config) else {
        return Ok(());
    };
    let silence = format!(
        "{} gives no answer within {ARCHIVE_PATIENCE:?}",
        bucket.address()
    );
    let (sender, result) = mpsc::channel();
    std::thread::spawn(move || drop(sender.send(try_store(&bucket, true))));
    result
        .recv_timeout(ARCHIVE_PATIENCE)
        .map_err(|_| ServeError::System {
            what: "reach the archive",
            source: io::Error::other(silence),
        })?
}

impl ServeError {
    /// Returns true if this fault of [`check_archive`] lasts until somebody corrects the address,
    /// the variables or the rights. A store that is away or full needs no change to the node.
    pub fn is_archive_mistake(&self) -> bool {
        use bucket::ErrorKind::{Denied, NoSuchBucket, Settings};
        use io::ErrorKind::{InvalidFilename, NotADirectory, PermissionDenied, ReadOnlyFilesystem};
        match self {
            ServeError::Archive(error) => matches!(error.kind(), Denied | NoSuchBucket | Settings),
            ServeError::System { source, .. } => matches!(
                source.kind(),
                InvalidFilename | NotADirectory | PermissionDenied | ReadOnlyFilesystem
            ),
            _ => false,
        }
    }
}

/// Returns the reasons why certificates and keys cannot be loaded.
pub fn check_certificate_files(config: &Config) -> Vec<ServeError> {
    let errors = [tls::client_port(config).err(), tls::peer_port(config).err()];
    errors.into_iter().flatten().collect()
}

/// Returns true if a process holds the data directory's lock.
pub fn is_running(config: &Config) -> bool {
    platform::is_locked(&config.data_dir.join("LOCK"))
}

fn check_data_dir(config: &Config) -> Result<(), ServeError> {
    let (path, vfs) = (&config.data_dir, &vfs::StdVfs);
    check_ownership(path)?;
    let identity = Identity::of(config, vfs)?;
    check_writable(path).map_err(|source| DataDirError::Io {
        path: path.clone(),
        source,
    })?;
    Ok(DataDir::check(vfs, path, identity.cluster, identity.node)?)
}
