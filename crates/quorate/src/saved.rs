//! Finds the saved data that `restore` and `import` read: a backup, or an archive.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use bucket::{Address, Bucket, Retries};
use snapshot::{Meta, Reader};
use vfs::StdVfs;

use crate::{
    archived::{Archive, PointArguments},
    failure::Failure,
};

/// The data at an address.
pub(crate) enum Saved {
    Backup(Backup),
    Archive(Archive),
}

/// A backup, which can be read several times.
pub(crate) enum Backup {
    File(PathBuf),
    Object(Address),
}

impl Saved {
    /// Looks at a file, a directory or an address in S3. An archive comes before the backups beside it.
    /// Returns `None` if there is neither.
    pub(crate) fn find(place: &Path, point: &PointArguments) -> Result<Option<Saved>, Failure> {
        let address = match place.to_str() {
            Some(text) if !place.exists() => text.parse().map_err(Failure::usage)?,
            _ => Address::from(place.to_owned()),
        };
        let backup = match address.directory() {
            Some(file) if !file.is_dir() => Backup::File(file.to_owned()),
            _ => {
                let archive = Archive::open(&address)?;
                if !archive.catalog().spans().is_empty() {
                    return Ok(Some(Saved::Archive(archive)));
                }
                return Ok(None);
            }
        };
        match point.is_given() && address.directory().is_none_or(Path::exists) {
            true => Err(Failure::usage(format!(
                "{address} is no archive, and a backup holds only one moment: leave out --time, \
                 --before and --timeline"
            ))),
            false => Ok(Some(Saved::Backup(backup))),
        }
    }
}

impl Backup {
    /// Reads the head, and returns a reader of the blocks.
    pub(crate) fn open(&self) -> Result<(Meta, Reader), Failure> {
        let opened = match self {
            Backup::File(file) => Reader::open(&StdVfs::new(), file),
            Backup::Object(address) => {
                let (folder, name) = address.split_last().expect("an object has a name");
                let bucket = Bucket::open(&folder, Retries::Many).map_err(Failure::usage)?;
                let stream = bucket.reader(&name).map_err(Failure::running)?;
                let bytes = stream.size();
                Reader::of_stream(stream, bytes, Path::new(&address.to_string()))
            }
        };
        opened.map_err(Failure::running)
    }

    /// Builds a runtime failure that names the backup.
    pub(crate) fn failure(&self, problem: impl fmt::Display) -> Failure {
        Failure::running(format!("{self}: {problem}"))
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Backup::File(file) => file.display().fmt(formatter),
            Backup::Object(address) => address.fmt(formatter),
        }
    }
}
