//! `quorate serve --check`: finds the reasons not to start, without starting.

use std::io;
use std::path::{Path, absolute};
use std::sync::mpsc;
use std::time::Duration;

use bucket::Bucket;
use rustix::fs::{Access, access};

use super::{Bound, Options};
use crate::archive::open_bucket;
use crate::config::Config;
use crate::data_dir::identity::Identity;
use crate::data_dir::ownership;
use crate::error::ServeError;
use crate::ports::tls::{self, NodeTls};

/// The time that the archive's store gets. A network mount that is away may never answer.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(15);

/// Returns the faults of the certificates, the ports, the data directory and the archive's variables.
/// Skips the ports if this node [runs](is_running).
pub fn check(config: &Config) -> Vec<ServeError> {
    let mut errors = check_certificate_files(config);
    if errors.is_empty() {
        errors.extend(tls::verify_client_port_certificate(config).err());
        errors.extend(tls::verify_peer_certificate(config).err());
    }
    if !is_running(config) {
        errors.extend(Bound::with_tls(config, &mut Options::default(), NodeTls::default()).err());
    }
    errors.extend(check_data_dir(config).err());
    errors.extend(open_bucket(config).err());
    errors.extend(check_audit_log(config).err());
    errors
}

/// Checks the folder of `audit-log`. A file that root's check created would lock the node out.
fn check_audit_log(config: &Config) -> Result<(), ServeError> {
    let folder = config
        .audit_log
        .as_deref()
        .filter(|it| !it.exists())
        .and_then(|it| it.parent());
    // The node creates its data directory first.
    let is_created = |folder: &Path| match (absolute(&config.data_dir), absolute(folder)) {
        (Ok(data_dir), Ok(folder)) => data_dir.starts_with(folder),
        _ => false,
    };
    let Some(folder) = folder.filter(|it| !it.as_os_str().is_empty() && !is_created(it)) else {
        return Ok(());
    };
    let with_path = |error| io::Error::other(format!("{}: {error}", folder.display()));
    folder
        .metadata()
        .and_then(|_| check_writable(folder))
        .map_err(with_path)
        .map_err(ServeError::system("open audit-log"))
}

/// Tries the requests that a leader sends to the archive's store.
///
/// # Errors
/// Fails if the store refuses one, or does not answer.
#[doc(hidden)]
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
    std::thread::spawn(move || drop(sender.send(try_store(&bucket))));
    result
        .recv_timeout(ARCHIVE_PATIENCE)
        .map_err(|_| ServeError::System {
            what: "reach the archive",
            source: io::Error::other(silence),
        })?
}

fn try_store(bucket: &Bucket) -> Result<(), ServeError> {
    // A folder that root's check created would lock the node out.
    if let Some(path) = bucket.address().directory() {
        let with_path = |error| io::Error::other(format!("{}: {error}", path.display()));
        return check_writable(path)
            .map_err(with_path)
            .map_err(ServeError::system("write into the archive"));
    }
    (bucket.page_after("check", "check/"))
        .and_then(|_| bucket.put("check/probe", "probe"))
        .and_then(|()| bucket.delete(&["check/probe"]))
        .map_err(ServeError::Archive)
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
    ownership::check_ownership(&config.data_dir)?;
    check_writable(&config.data_dir)
        .map_err(ServeError::system("write into the data directory"))?;
    Identity::of(config, &vfs::StdVfs).map(drop)
}

/// Checks that this user may write into a directory, or create it.
fn check_writable(path: &Path) -> io::Result<()> {
    let existing = path.ancestors().find(|path| path.exists());
    match existing.unwrap_or(Path::new(".")) {
        directory if directory.is_dir() => {
            Ok(access(directory, Access::WRITE_OK | Access::EXEC_OK)?)
        }
        _ => Err(io::ErrorKind::NotADirectory.into()),
    }
}
