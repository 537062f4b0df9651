//! The snapshots of a node.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vfs::Vfs;

use crate::error::failed;
use crate::format::{
    DAMAGED_SUFFIX, WRITING_SUFFIX, finished_name, finished_position, receiving_file,
};
use crate::writer::publish;
use crate::{FileId, Meta, SnapshotError};

/// A handle to a directory that holds only snapshot files.
#[derive(Clone)]
pub struct Directory {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
}

/// A finished file whose bytes were checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub meta: Meta,
    pub path: PathBuf,
    pub bytes: u64,
    /// The last chain value, which covers the whole file.
    pub checksum: u32,
}

impl Found {
    /// Returns the id by which a sender announces the file.
    pub fn id(&self) -> FileId {
        FileId {
            cluster: self.meta.cluster,
            group: self.meta.group,
            index: self.meta.index,
            term: self.meta.term,
            bytes: self.bytes,
            checksum: self.checksum,
        }
    }
}

impl Directory {
    /// Opens the directory, creating it if needed.
    pub fn open(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Directory, SnapshotError> {
        vfs::create_dir_durable(vfs.as_ref(), path).map_err(failed("creating", path))?;
        // A killed process may have renamed a snapshot without syncing the directory. Make that
        // name durable before anything relies on it.
        vfs.sync_dir(path).map_err(failed("syncing", path))?;
        let path = path.to_path_buf();
        Ok(Directory { vfs, path })
    }

    /// Opens the directory if it exists, without changing anything.
    pub fn existing(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Option<Directory>, SnapshotError> {
        let exists = vfs.exists(path).map_err(failed("looking", path))?;
        let path = path.to_path_buf();
        Ok(exists.then_some(Directory { vfs, path }))
    }

    /// Returns the index, term and path of each finished file, newest first. Only names are read.
    pub fn list(&self) -> Result<Vec<(u64, u64, PathBuf)>, SnapshotError> {
        let names = self.names()?;
        let positions = names.iter().filter_map(|name| {
            let (index, term) = finished_position(name)?;
            Some((index, term, self.path.join(name)))
        });
        let mut files: Vec<_> = positions.collect();
        files.sort_unstable_by(|left, right| right.cmp(left));
        Ok(files)
    }

    /// Renames a damaged file, which keeps it for inspection, and returns its new path. Older
    /// damaged files are deleted, so that a failing disk does not fill up.
    pub fn set_aside(&self, path: &Path) -> Result<PathBuf, SnapshotError> {
        let mut name = path.as_os_str().to_os_string();
        name.push(format!(".{DAMAGED_SUFFIX}"));
        let set_aside = PathBuf::from(name);
        publish(self.vfs.as_ref(), path, &set_aside)?;
        let names = self.names()?.into_iter().map(|name| self.path.join(name));
        let older = names.filter(|other| {
            let is_damaged = other.extension().is_some_and(|it| it == DAMAGED_SUFFIX);
            // Names sort in log order.
            is_damaged && *other < set_aside
        });
        self.remove(older.collect())?;
        Ok(set_aside)
    }

    /// Deletes finished files before `index`, oldest first, and partial files that the newest
    /// snapshot covers. Returns their paths.
    pub(crate) fn remove_older_than(&self, index: u64) -> Result<Vec<PathBuf>, SnapshotError> {
        let files = self.list()?;
        let newest = files.first().map_or(0, |(newest, _, _)| *newest);
        let older = files.into_iter().rev();
        let older = older.filter(|(older, _, _)| *older < index);
        let mut removed = self.remove(older.map(|(_, _, path)| path).collect())?;
        removed.extend(self.remove_partial_to(newest)?);
        Ok(removed)
    }

    /// Deletes all finished files but the newest, and returns their paths. A crash may have left
    /// older ones behind.
    pub fn make_room(&self) -> Result<Vec<PathBuf>, SnapshotError> {
        match self.list()?.first() {
            Some((newest, _, _)) => self.remove_older_than(*newest),
            None => Ok(Vec::new()),
        }
    }

    /// Deletes files whose writing a crash interrupted. Partly received files stay, because their
    /// transfer can resume.
    pub fn remove_temporary(&self) -> Result<Vec<PathBuf>, SnapshotError> {
        let names = self.names()?.into_iter().filter(|name| {
            let extension = Path::new(name).extension();
            extension.is_some_and(|extension| extension == WRITING_SUFFIX)
        });
        let paths = names.map(|name| self.path.join(name)).collect();
        self.remove(paths)
    }

    /// Deletes partly received files that end at or before `index`.
    pub fn remove_partial_to(&self, index: u64) -> Result<Vec<PathBuf>, SnapshotError> {
        let names = self.names()?.into_iter().filter(|name| {
            let file = receiving_file(name);
            file.is_some_and(|(end, ..)| end <= index)
        });
        let paths = names.map(|name| self.path.join(name)).collect();
        self.remove(paths)
    }

    /// Returns the id of the newest partly received file. Its transfer resumes if it is offered
    /// again.
    pub fn partial(&self, cluster: u64, group: u64) -> Result<Option<FileId>, SnapshotError> {
        let names = self.names()?.into_iter();
        let newest = names.filter_map(|name| receiving_file(&name)).max();
        Ok(newest.map(|(index, term, bytes, checksum)| FileId {
            cluster,
            group,
            index,
            term,
            bytes,
            checksum,
        }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path for the finished snapshot at this position.
    pub fn finished_path(&self, index: u64, term: u64) -> PathBuf {
        self.path.join(finished_name(index, term))
    }

    /// Returns the total size of all files in the directory.
    pub fn disk_bytes(&self) -> Result<u64, SnapshotError> {
        let mut bytes = 0;
        for name in self.names()? {
            let path = self.path.join(name);
            let file = self
                .vfs
                .open_read(&path)
                .map_err(failed("opening", &path))?;
            bytes += file.len().map_err(failed("reading", &path))?;
        }
        Ok(bytes)
    }

    pub fn vfs(&self) -> &Arc<dyn Vfs> {
        &self.vfs
    }

    pub(crate) fn names(&self) -> Result<Vec<String>, SnapshotError> {
        let names = self.vfs.list(&self.path);
        let names = names.map_err(failed("listing", &self.path))?;
        let names = names.into_iter().filter_map(|name| name.into_string().ok());
        Ok(names.collect())
    }

    pub(crate) fn remove(&self, paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, SnapshotError> {
        for path in &paths {
            match self.vfs.remove(path) {
                // Another thread may have deleted it first.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(failed("removing", path))?,
            }
        }
        if !paths.is_empty() {
            let synced = self.vfs.sync_dir(&self.path);
            synced.map_err(failed("syncing", &self.path))?;
        }
        Ok(paths)
    }
}
