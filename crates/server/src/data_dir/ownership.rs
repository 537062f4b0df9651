//! Checks the permissions of the data directory before anything is written.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};
use tracing::warn;
use wal::data_dir::{SNAPSHOTS_NAME, WAL_NAME};

use crate::error::ServeError;

/// Refuses a data directory that this process can neither use nor create.
///
/// # Errors
/// The error names the first such path, its owner, and the command that fixes it.
pub fn check_ownership(data_dir: &Path) -> Result<(), ServeError> {
    let existing = data_dir.ancestors().find(|path| path.exists());
    let existing = existing.unwrap_or(Path::new(".")).to_owned();
    for path in std::iter::once(existing).chain(data_paths(data_dir)) {
        let Ok(metadata) = fs::metadata(&path) else {
            continue;
        };
        let needed = match metadata.is_dir() {
            true => Access::WRITE_OK | Access::EXEC_OK,
            false => Access::READ_OK,
        };
        if access(&path, needed) != Err(Errno::ACCESS) {
            continue;
        }
        let (user, group) = (geteuid().as_raw(), getegid().as_raw());
        let dir = data_dir.display();
        let remedy = if !data_dir.exists() {
            format!("install -d -o {user} -g {group} -m 700 {dir}")
        } else if metadata.uid() == user {
            format!("chmod -R u+rwX {dir}")
        } else {
            format!("chown -R {user}:{group} {dir}")
        };
        return Err(ServeError::NotPermitted {
            path,
            owner: metadata.uid(),
            user,
            remedy,
        });
    }
    Ok(())
}

/// Checks that this user may write into a directory, or create it.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    let existing = path.ancestors().find(|path| path.exists());
    match existing.unwrap_or(Path::new(".")) {
        directory if directory.is_dir() => {
            Ok(access(directory, Access::WRITE_OK | Access::EXEC_OK)?)
        }
        _ => Err(io::ErrorKind::NotADirectory.into()),
    }
}

/// Removes other users' permissions. Copied files and those of earlier releases may have them.
pub(crate) fn make_private(data_dir: &Path) {
    for path in data_paths(data_dir) {
        if let Ok(metadata) = fs::metadata(&path)
            && metadata.uid() == geteuid().as_raw()
            && metadata.mode() & 0o077 != 0
            && let Err(error) =
                fs::set_permissions(&path, fs::Permissions::from_mode(metadata.mode() & 0o7700))
        {
            warn!(path = %path.display(), %error, "other users can read the data");
            return;
        }
    }
}

/// Lists the node's own files and directories. Others, such as `lost+found`, are left out.
fn data_paths(data_dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for name in [
        "LOCK",
        "IDENTITY",
        "CHARTER",
        "PEERS",
        crate::data_dir::receipt::NAME,
        crate::data_dir::crash_marker::NAME,
        WAL_NAME,
        SNAPSHOTS_NAME,
    ] {
        let path = data_dir.join(name);
        let entries = fs::read_dir(&path).into_iter().flatten().flatten();
        paths.push(path);
        paths.extend(entries.map(|it| it.path()).filter(|it| it.is_file()));
    }
    paths
}
