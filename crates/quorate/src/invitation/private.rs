//! Writes files that hold secrets.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, fchown},
    path::Path,
};

use crate::failure::Failure;

/// The owner, the group and the mode of a new file. `None` stands for those of this process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access {
    pub(crate) user: Option<u32>,
    pub(crate) group: Option<u32>,
    pub(crate) mode: u32,
}

impl Access {
    /// Only this user may read the file.
    pub(crate) const OWNER: Access = Access {
        user: None,
        group: None,
        mode: 0o600,
    };

    /// Returns the access of an existing file, for its successor.
    pub(crate) fn of(path: &Path) -> Access {
        fs::metadata(path).map_or(Access::OWNER, |it| Access {
            user: Some(it.uid()),
            group: Some(it.gid()),
            mode: it.mode() & 0o777,
        })
    }
}

/// Creates a folder for this user only, unless it exists.
pub(crate) fn create_dir(dir: &Path) -> Result<(), Failure> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| unwritable(dir, &error))
}

/// Replaces a file durably and in one step, so that nobody reads half of it.
pub(crate) fn replace(path: &Path, text: impl AsRef<[u8]>, access: Access) -> Result<(), Failure> {
    let dir = path.parent().filter(|it| !it.as_os_str().is_empty());
    let dir = dir.unwrap_or(Path::new("."));
    let write = || -> io::Result<()> {
        // A killed run may have left its secrets under this prefix.
        let prefix = format!(".{}.new", path.file_name().unwrap_or_default().display());
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                _ = fs::remove_file(entry.path());
            }
        }
        let mut new = tempfile::Builder::new().prefix(&prefix).tempfile_in(dir)?;
        new.write_all(text.as_ref())?;
        let file = new.as_file();
        fchown(file, access.user, access.group)?;
        file.set_permissions(Permissions::from_mode(access.mode))?;
        file.sync_all()?;
        new.persist(path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(|error| unwritable(path, &error))
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::running(format!(
        "cannot write {}: {error}; fix that, and repeat the command",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repetition_removes_the_copy_of_a_killed_run() {
        let dir = tempfile::tempdir().expect("a folder");
        fs::write(dir.path().join(".password.newAbCdEf"), "secret").expect("a file");
        replace(&dir.path().join("password"), "secret", Access::OWNER).expect("written");
        let entries = fs::read_dir(dir.path()).expect("a folder").flatten();
        assert_eq!(
            Vec::from_iter(entries.map(|it| it.file_name())),
            ["password"]
        );
    }
}
