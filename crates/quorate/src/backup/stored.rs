//! The backups at an address: their names, and how to find them.
//!
//! A name says when a backup was taken, and of which cluster. So `--keep` needs only a listing.

use std::{collections::BTreeMap, fmt, fs, path::Path};

use bucket::{Address, Bucket};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use shards::ShardId;
use snapshot::{Meta, Report};
use vfs::StdVfs;

use super::set::{MANIFEST, Part, Set};
use crate::failure::Failure;

/// The folder of backups below an address. An archive can share the address.
pub(super) const FOLDER: &str = "backups";
/// The extension of the folder that holds a [`Set`].
pub(super) const SET_SUFFIX: &str = "shards";
const FILE_SUFFIX: &str = "backup";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// The name of a backup: `TIME-CLUSTER-HISTORY-INDEX.backup`. Values compare in the order of the
/// log, whatever the clocks said. The folder of a [`Set`] has the numbers of its first shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) index: u64,
    /// The time when the backup was taken, in whole seconds.
    pub(super) time: Timestamp,
    /// The cluster id, and the number that tells apart clusters with equal settings.
    pub(super) owner: (u64, u64),
    pub(super) is_set: bool,
}

impl Name {
    /// Names a snapshot. `None` if this release cannot read its head.
    pub(super) fn of(meta: &Meta, time: Timestamp) -> Option<Name> {
        Some(Name {
            index: meta.index,
            time: Timestamp::from_second(time.as_second()).ok()?,
            owner: (meta.cluster, group::summary(&meta.head).ok()?.history),
            is_set: false,
        })
    }

    pub(super) fn of_set(owner: (u64, u64), index: u64, time: Timestamp) -> Name {
        Name {
            index,
            time: Timestamp::from_second(time.as_second()).unwrap_or(time),
            owner,
            is_set: true,
        }
    }

    /// Returns `None` for a name that this program does not write.
    pub(super) fn parse(text: &str) -> Option<Name> {
        let (fields, suffix) = text.rsplit_once('.')?;
        let fields: Vec<&str> = fields.split('-').collect();
        let [time, cluster, history, index] = fields[..] else {
            return None;
        };
        let time = DateTime::strptime(TIME_FORMAT, time).ok()?;
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let name = Name {
            index: index.parse().ok()?,
            time: TimeZone::UTC.to_timestamp(time).ok()?,
            owner: (hex(cluster)?, hex(history)?),
            is_set: suffix == SET_SUFFIX,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, (cluster, history)) = (self.time.strftime(TIME_FORMAT), self.owner);
        let index = self.index;
        let suffix = if self.is_set { SET_SUFFIX } else { FILE_SUFFIX };
        write!(
            formatter,
            "{time}-{cluster:016x}-{history:016x}-{index}.{suffix}"
        )
    }
}

/// A backup in a listing.
pub(crate) struct Listed {
    pub(crate) address: Address,
    pub(crate) bytes: u64,
    name: Name,
}

/// A snapshot that is open for reading.
pub(crate) struct Stored {
    pub(crate) address: Address,
    reader: bucket::Reader,
}

impl Stored {
    /// Checks every byte, and shows the progress.
    pub(super) fn verify(self) -> Result<Report, Failure> {
        let (file, bytes) = (super::path_of(&self.address), self.reader.size());
        let opened = snapshot::Reader::of_stream(self.reader, bytes, &file);
        let (meta, reader) = opened.map_err(Failure::running)?;
        let report = reader.verify(meta, &mut super::watcher());
        report.map_err(Failure::running)
    }
}

/// A backup of either kind.
pub(crate) enum Found {
    Snapshot(Stored),
    Set(Set),
}

/// Opens the newest backup that [`list`] finds, or else the backup at `address` itself. Returns
/// `None` if there is neither.
pub(crate) fn open(address: &Address) -> Result<Option<Found>, Failure> {
    let name = (address.split_last()).and_then(|(_, name)| Name::parse(&name));
    let is_listed = match address.directory() {
        Some(path) => !path.is_dir(),
        None => name.is_some(),
    };
    let newest = match is_listed {
        true => None,
        false => newest(address)?,
    };
    let address = newest.unwrap_or_else(|| address.clone());
    let may_be_set = match address.directory() {
        Some(path) => path.is_dir(),
        None => name.is_none_or(|name| name.is_set),
    };
    if may_be_set && let Some(set) = Set::open(&address)? {
        return Ok(Some(Found::Set(set)));
    }
    Ok(open_object(address)?.map(Found::Snapshot))
}

pub(super) fn open_object(address: Address) -> Result<Option<Stored>, Failure> {
    let Some((folder, name)) = address.split_last() else {
        return Ok(None);
    };
    match open_bucket(&folder)?.reader(&name) {
        Ok(reader) => Ok(Some(Stored { address, reader })),
        Err(error) if error.kind() == bucket::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::running(error)),
    }
}

/// Returns the backup that was taken last, and the head of its snapshot of a shard, if that can be read.
pub(crate) fn last_head(address: &Address, shard: ShardId) -> Option<(Address, Meta)> {
    let address = list(address).ok()?.pop()?.address;
    let stored = match open(&address).ok()?? {
        Found::Snapshot(stored) => stored,
        Found::Set(set) => open_object(set.address_of(set.part(Some(shard)).ok()?)).ok()??,
    };
    let (file, bytes) = (super::path_of(&stored.address), stored.reader.size());
    let (meta, _) = snapshot::Reader::of_stream(stored.reader, bytes, &file).ok()?;
    Some((address, meta))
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
    let backups = objects_in(folder)?.into_iter();
    let complete = backups.filter(|(_, objects)| objects.is_complete);
    let listed = complete.map(|(name, objects)| Listed {
        address: folder.join(&name.to_string()),
        bytes: objects.bytes,
        name,
    });
    Ok(listed.collect())
}

/// The objects of one backup.
#[derive(Default)]
pub(super) struct Objects {
    /// Their paths below the listed folder.
    pub(super) paths: Vec<String>,
    /// The size of the snapshots.
    pub(super) bytes: u64,
    /// False for a set that has no manifest.
    pub(super) is_complete: bool,
}

/// Returns the backups directly in `folder`.
pub(super) fn objects_in(folder: &Address) -> Result<BTreeMap<Name, Objects>, Failure> {
    let mut backups: BTreeMap<Name, Objects> = BTreeMap::new();
    let mut add = |path: String, bytes: u64| {
        let (name, inner) = path.split_once('/').unwrap_or((&path, ""));
        let Some(name) = Name::parse(name).filter(|it| it.is_set != inner.is_empty()) else {
            return;
        };
        let objects = backups.entry(name).or_default();
        objects.is_complete |= inner.is_empty() || inner == MANIFEST;
        objects.bytes += if inner == MANIFEST { 0 } else { bytes };
        objects.paths.push(path);
    };
    // A bucket would also list all folders below a directory, which may be a whole disk.
    if let Some(directory) = folder.directory() {
        files_in(directory)?.for_each(|(name, bytes)| add(name, bytes));
        for set in sets_in(directory) {
            let files = files_in(&directory.join(&set))?;
            files.for_each(|(name, bytes)| add(format!("{set}/{name}"), bytes));
        }
        // The folder of a backup that was killed may hold only unfinished files.
        for name in sets_in(directory).filter_map(|set| Name::parse(&set)) {
            backups.entry(name).or_default();
        }
        return Ok(backups);
    }
    for object in open_bucket(folder)?.list("") {
        let object = object.map_err(Failure::running)?;
        add(object.path, object.size);
    }
    Ok(backups)
}

/// Finds the backups that `quorate backup DIR` writes without `--keep`, and reads their heads.
fn snapshots_in(directory: &Path) -> impl Iterator<Item = Listed> {
    let name_of = |snapshot: &Path| {
        let (meta, _) = snapshot::Reader::open(&StdVfs::new(), snapshot).ok()?;
        let time = Timestamp::from_millisecond(meta.time_ms.try_into().ok()?).ok()?;
        Name::of(&meta, time)
    };
    let files = files_in(directory).into_iter().flatten();
    let files = files.filter_map(move |(file, bytes)| {
        let path = directory.join(file);
        (path.extension()? == snapshot::format::FINISHED_SUFFIX).then_some(())?;
        Some(Listed {
            name: name_of(&path)?,
            address: path.into(),
            bytes,
        })
    });
    let sets = sets_in(directory).filter(|name| Name::parse(name).is_none());
    files.chain(sets.filter_map(move |set| {
        let path = directory.join(set);
        path.join(MANIFEST).exists().then_some(())?;
        Some(Listed {
            name: name_of(&path.join(Part::file_name(ShardId::FIRST)))?,
            bytes: files_in(&path).ok()?.map(|(_, bytes)| bytes).sum(),
            address: path.into(),
        })
    }))
}

/// Returns the names in a directory that have the extension of a set.
fn sets_in(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| {
        name.rsplit_once('.')
            .is_some_and(|(_, it)| it == SET_SUFFIX)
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
    crate::local::open_bucket(address)
}
