//! The backups at an address: their names, and how to find them.
//!
//! A name says when a backup was taken, and of which cluster. So `--keep` needs only a listing.

use std::{fmt, fs, path::Path};

use bucket::{Address, Bucket, Retries};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use snapshot::Meta;
use vfs::StdVfs;

use crate::failure::Failure;

/// The folder of backups below an address. An archive can share the address.
pub(super) const FOLDER: &str = "backups";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// The name of a backup: `TIME-CLUSTER-HISTORY-INDEX.backup`. Values compare in the order of the
/// log, whatever the clocks said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) index: u64,
    /// The time when the backup was taken, in whole seconds.
    pub(super) time: Timestamp,
    /// The cluster id, and the number that tells apart clusters with equal settings.
    pub(super) owner: (u64, u64),
}

impl Name {
    /// Names a snapshot. `None` if this release cannot read its head.
    pub(super) fn of(meta: &Meta, time: Timestamp) -> Option<Name> {
        Some(Name {
            index: meta.index,
            time: Timestamp::from_second(time.as_second()).ok()?,
            owner: (meta.cluster, replica::summary(&meta.head).ok()?.history),
        })
    }

    /// Returns `None` for a name that this program does not write.
    pub(super) fn parse(text: &str) -> Option<Name> {
        let fields: Vec<&str> = text.strip_suffix(".backup")?.split('-').collect();
        let [time, cluster, history, index] = fields[..] else {
            return None;
        };
        let time = DateTime::strptime(TIME_FORMAT, time).ok()?;
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let name = Name {
            index: index.parse().ok()?,
            time: TimeZone::UTC.to_timestamp(time).ok()?,
            owner: (hex(cluster)?, hex(history)?),
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, (cluster, history)) = (self.time.strftime(TIME_FORMAT), self.owner);
        let index = self.index;
        write!(
            formatter,
            "{time}-{cluster:016x}-{history:016x}-{index}.backup"
        )
    }
}

/// A backup in a listing.
pub(crate) struct Listed {
    pub(crate) address: Address,
    pub(crate) bytes: u64,
    name: Name,
}

/// A backup that is open for reading.
pub(crate) struct Stored {
    pub(crate) address: Address,
    pub(crate) reader: bucket::Reader,
}

/// Opens the newest backup that [`list`] finds, or else the object at `address` itself. Returns
/// `None` if there is neither.
pub(crate) fn open(address: &Address) -> Result<Option<Stored>, Failure> {
    let is_object = match address.directory() {
        Some(path) => !path.is_dir(),
        None => (address.split_last()).is_some_and(|(_, name)| Name::parse(&name).is_some()),
    };
    let newest = match is_object {
        true => None,
        false => newest(address)?,
    };
    let address = newest.unwrap_or_else(|| address.clone());
    let Some((folder, name)) = address.split_last() else {
        return Ok(None);
    };
    match open_bucket(&folder)?.reader(&name) {
        Ok(reader) => Ok(Some(Stored { address, reader })),
        Err(error) if error.kind() == bucket::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::running(error)),
    }
}

fn newest(address: &Address) -> Result<Option<Address>, Failure> {
    let backups = list(address)?;
    let Some(newest) = backups.iter().max_by_key(|backup| backup.name) else {
        return Ok(None);
    };
    if backups.iter().any(|it| it.name.owner != newest.name.owner) {
        return Err(Failure::usage(format!(
            "{address} holds backups of several clusters; give the full address of one, which \
             `quorate archive list {address}` shows"
        )));
    }
    Ok(Some(newest.address.clone()))
}

/// Lists the backups in the folder [`FOLDER`] below `address`, oldest first. Adds those directly at
/// `address`, if that is a directory or such a folder itself.
pub(crate) fn list(address: &Address) -> Result<Vec<Listed>, Failure> {
    let mut backups = named_in(&address.join(FOLDER))?;
    if let Some(directory) = address.directory() {
        backups.extend(named_in(address)?);
        backups.extend(snapshots_in(directory));
    } else if address.split_last().is_some_and(|(_, last)| last == FOLDER) {
        backups.extend(named_in(address)?);
    }
    backups.sort_by_key(|backup| (backup.name.time, backup.name));
    Ok(backups)
}

fn named_in(folder: &Address) -> Result<Vec<Listed>, Failure> {
    let listed = |(name, bytes): (Name, u64)| Listed {
        address: folder.join(&name.to_string()),
        bytes,
        name,
    };
    Ok(names_in(folder)?.into_iter().map(listed).collect())
}

/// Returns the names and sizes of the backups directly in `folder`.
pub(super) fn names_in(folder: &Address) -> Result<Vec<(Name, u64)>, Failure> {
    // A bucket would also list all folders below a directory, which may be a whole disk.
    if let Some(directory) = folder.directory() {
        let named = |(name, bytes): (String, u64)| Some((Name::parse(&name)?, bytes));
        return Ok(files_in(directory)?.filter_map(named).collect());
    }
    let mut names = Vec::new();
    for object in open_bucket(folder)?.list("") {
        let object = object.map_err(Failure::running)?;
        names.extend(Name::parse(&object.path).map(|name| (name, object.size)));
    }
    Ok(names)
}

/// Finds the files that `quorate backup DIR` writes without `--keep`, and reads their heads.
fn snapshots_in(directory: &Path) -> impl Iterator<Item = Listed> {
    let files = files_in(directory).into_iter().flatten();
    files.filter_map(move |(file, bytes)| {
        let path = directory.join(file);
        (path.extension()? == snapshot::format::FINISHED_SUFFIX).then_some(())?;
        let (meta, _) = snapshot::Reader::open(&StdVfs::new(), &path).ok()?;
        let time = Timestamp::from_millisecond(meta.time_ms.try_into().ok()?).ok()?;
        Some(Listed {
            name: Name::of(&meta, time)?,
            address: path.into(),
            bytes,
        })
    })
}

/// Returns the names and sizes of a directory's files. An absent directory has none.
fn files_in(directory: &Path) -> Result<impl Iterator<Item = (String, u64)> + use<>, Failure> {
    let entries = directory.is_dir().then(|| fs::read_dir(directory));
    let entries = entries.transpose();
    let entries = entries.map_err(|error| super::about(directory, error))?;
    Ok(entries.into_iter().flatten().flatten().filter_map(|entry| {
        let file = fs::metadata(entry.path()).ok().filter(|it| it.is_file())?;
        Some((entry.file_name().into_string().ok()?, file.len()))
    }))
}

pub(super) fn open_bucket(address: &Address) -> Result<Bucket, Failure> {
    Bucket::open(address, Retries::Many).map_err(Failure::usage)
}
