//! Finds the saved data that `restore` and `import` read: a backup, or an archive.

use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use bucket::{Address, Bucket, Retries};
use snapshot::{Meta, Reader};
use vfs::StdVfs;

use crate::{
    archived::{Archive, PointArguments, position_text},
    backup::{address_in, stored},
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
        let address = address_in(place)?.unwrap_or_else(|| place.to_owned().into());
        let backup = match address.directory() {
            // A missing file gets its error when it is opened.
            Some(file) if !file.exists() => {
                return Ok(Some(Saved::Backup(Backup::File(file.into()))));
            }
            Some(file) if !file.is_dir() => Backup::File(file.to_owned()),
            _ => {
                let archive = Archive::open(&address)?;
                if !archive.catalog().spans().is_empty() {
                    if !point.is_given() {
                        mention_newer_backup(&archive);
                    }
                    return Ok(Some(Saved::Archive(archive)));
                }
                let Some(stored) = stored::open(&address)? else {
                    return Ok(None);
                };
                eprintln!("note: using the backup {}", stored.address);
                Backup::Object(stored.address)
            }
        };
        match point.is_given() {
            true => Err(Failure::usage(format!(
                "{address} is no archive, and a backup holds only one moment: leave out --time, \
                 --before and --timeline"
            ))),
            false => Ok(Some(Saved::Backup(backup))),
        }
    }

    /// Returns the failure for a place at which [`Saved::find`] has found nothing.
    pub(crate) fn absent(place: &Path) -> Failure {
        let place = place.display();
        Failure::usage(format!(
            "{place} holds no archived snapshot and no backup; check the address"
        ))
    }
}

/// Warns if backups have continued after the archive's end. The archive is usable without them, so their
/// errors are ignored.
fn mention_newer_backup(archive: &Archive) {
    let newest = stored::list(archive.address())
        .ok()
        .and_then(|mut it| it.pop());
    if let Some(backup) = newest.map(|it| Backup::Object(it.address))
        && let Some(span) = archive.catalog().spans().pop()
        && let Ok((meta, _)) = backup.open()
        && meta.time_ms > span.to.time_ms
    {
        eprintln!(
            "quorate: warning: the archive ends at {}, and the backup {backup} is newer; name that \
             backup to use it instead",
            position_text(span.to)
        );
    }
}

/// Returns true if a file begins as a backup does.
pub(crate) fn is_backup(file: &Path) -> bool {
    let mut magic = [0; snapshot::format::MAGIC.len()];
    // Opening a named pipe would wait for its writer.
    file.is_file()
        && File::open(file).is_ok_and(|mut it| it.read_exact(&mut magic).is_ok())
        && magic == snapshot::format::MAGIC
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
