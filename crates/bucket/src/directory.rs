//! Objects as files below a directory.
//!
//! A file grows in the folder [`PARTIAL_FOLDER`], and gets its name only after its sync. Its writer
//! holds a lock on it. So the next writer can recognize and remove the files of a dead process.
//!
//! The files of `object_store` would not do: it leaves the partial files of a dead process behind.

use std::{
    collections::BTreeSet,
    fs::{self, DirEntry, File, ReadDir, TryLockError},
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::{Object, address::join, error::Problem};

const PARTIAL_FOLDER: &str = ".partial";
/// Folders that hold no objects. Only root can read the second one.
const UNLISTED_FOLDERS: [&str; 2] = [PARTIAL_FOLDER, "lost+found"];
/// An unlocked partial file is abandoned after this time without a write. A shared file system may
/// hide the locks of other machines.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// The same on a file system without locks.
const ABANDONED_WITHOUT_LOCKS_AFTER: Duration = Duration::from_secs(3600);
/// A large file is synced in steps, so that it does not delay the log's syncs on the same disk.
const UNSYNCED_BYTES_MAX: usize = 8 << 20;
/// Objects hold all data of a cluster, so only their owner may read them.
const FILE_MODE: u32 = 0o600;

#[derive(Clone)]
pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    pub(crate) fn new(root: PathBuf) -> Directory {
        Directory { root }
    }

    pub(crate) fn put(&self, path: &str, bytes: &[u8]) -> Result<(), Problem> {
        let mut file = self.create(path)?;
        file.append(bytes)?;
        file.finish()
    }

    pub(crate) fn create(&self, path: &str) -> Result<PartialFile, Problem> {
        let folder = self.root.join(PARTIAL_FOLDER);
        create_durably(&folder)?;
        remove_abandoned(&folder);
        let number = RandomState::new().hash_one(std::process::id());
        let partial = folder.join(format!("{number:016x}.partial"));
        let mut options = File::options();
        options.write(true).create_new(true).mode(FILE_MODE);
        let file = options.open(&partial)?;
        // Without the lock, the file's age still protects it.
        let _ = file.try_lock();
        Ok(PartialFile {
            file,
            partial,
            root: self.root.clone(),
            path: path.to_owned(),
            unsynced_bytes: 0,
        })
    }

    /// Returns the file and its size.
    pub(crate) fn open(&self, path: &str) -> Result<(File, u64), Problem> {
        let file = unless_absent(File::open(self.root.join(path)))?;
        let file = file.ok_or_else(Problem::not_found)?;
        let metadata = file.metadata()?;
        match metadata.is_file() {
            true => Ok((file, metadata.len())),
            false => Err(Problem::not_found()),
        }
    }

    pub(crate) fn list(&self, prefix: &str, is_wanted: fn(&str) -> bool) -> Walk {
        let (folder, _) = prefix.rsplit_once('/').unwrap_or_default();
        Walk {
            root: self.root.clone(),
            prefix: prefix.to_owned(),
            is_wanted,
            has_sizes: true,
            folders: vec![folder.to_owned()],
            current: None,
        }
    }

    /// Returns the paths in order. It reads only folders, which is far quicker than asking for sizes.
    pub(crate) fn paths_after(&self, prefix: &str, after: &str) -> Result<Vec<String>, Problem> {
        let mut walk = self.list(prefix, |_| true);
        walk.has_sizes = false;
        let paths = walk.map(|object| object.map(|it| it.path));
        let mut paths = paths.collect::<Result<Vec<String>, Problem>>()?;
        paths.retain(|path| path.as_str() > after);
        paths.sort_unstable();
        Ok(paths)
    }

    pub(crate) fn tidy(&self) {
        let folder = self.root.join(PARTIAL_FOLDER);
        remove_abandoned(&folder);
        let _ = fs::remove_dir(folder);
        let _ = fs::remove_dir(&self.root);
    }

    /// Deletes files, and the folders that become empty.
    pub(crate) fn delete(&self, paths: &[&str]) -> Result<(), Problem> {
        let mut folders = BTreeSet::new();
        for path in paths {
            unless_absent(fs::remove_file(self.root.join(path)))?;
            folders.extend(Path::new(path).ancestors().skip(1));
        }
        // In reverse order, a folder comes before its parent.
        for folder in folders.into_iter().rev() {
            let (is_root, folder) = (folder.as_os_str().is_empty(), self.root.join(folder));
            if is_root || fs::remove_dir(&folder).is_err() {
                unless_absent(sync_folder(&folder))?;
            }
        }
        Ok(())
    }
}

/// Creates a folder and its missing ancestors, and syncs the parent of each.
fn create_durably(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = folder.parent().filter(|it| !it.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_durably(parent)?;
    }
    match fs::create_dir(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Err(_) if folder.is_file() => Err(ErrorKind::NotADirectory.into()),
        _ => sync_folder(parent.unwrap_or(Path::new("."))),
    }
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Removes the partial files of dead writers. The next writer tries again after a failure.
fn remove_abandoned(folder: &Path) {
    let is_abandoned = |path: &Path| {
        let file = File::options().write(true).open(path).ok()?;
        let age = file.metadata().ok()?.modified().ok()?.elapsed().ok()?;
        let is_unused = || match file.try_lock() {
            Ok(()) => true,
            Err(TryLockError::WouldBlock) => false,
            Err(TryLockError::Error(_)) => age > ABANDONED_WITHOUT_LOCKS_AFTER,
        };
        Some(age > ABANDONED_AFTER && is_unused())
    };
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.extension().is_some_and(|it| it == "partial") && is_abandoned(&path) == Some(true) {
            let _ = fs::remove_file(path);
        }
    }
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A file without its final name. Dropping it removes it.
pub(crate) struct PartialFile {
    file: File,
    partial: PathBuf,
    root: PathBuf,
    /// The final name, below `root`.
    path: String,
    unsynced_bytes: usize,
}

impl PartialFile {
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        self.file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<(), Problem> {
        self.file.sync_all()?;
        let target = self.root.join(&self.path);
        let folder = target.parent().unwrap_or(&self.root);
        let rename = || create_durably(folder).and_then(|()| fs::rename(&self.partial, &target));
        // A concurrent deletion removes each folder of the path that it finds empty.
        let mut result = rename();
        for _ in self.path.split('/') {
            if matches!(&result, Err(error) if error.kind() == ErrorKind::NotFound) {
                result = rename();
            }
        }
        result?;
        // Another writer may have created one of the folders, and not synced it yet.
        for folder in Path::new(&self.path).ancestors().skip(1) {
            sync_folder(&self.root.join(folder))?;
        }
        Ok(())
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // A finished file no longer has this name.
        let _ = fs::remove_file(&self.partial);
    }
}

/// Lists the files below a folder. It follows links to files, but not to folders, which could loop.
pub(crate) struct Walk {
    root: PathBuf,
    prefix: String,
    /// Chooses the folders to enter, by their paths.
    is_wanted: fn(&str) -> bool,
    /// False if the size of a plain file may be given as 0.
    has_sizes: bool,
    /// Folders that are not read yet.
    folders: Vec<String>,
    current: Option<(String, ReadDir)>,
}

impl Walk {
    fn advance(&mut self) -> io::Result<Option<Object>> {
        loop {
            if let Some((folder, entries)) = &mut self.current
                && let Some(entry) = entries.next()
            {
                let folder = folder.clone();
                // A file may be deleted while it is listed.
                let visit = entry.and_then(|entry| self.visit(&folder, &entry));
                if let Some(Some(object)) = unless_absent(visit)? {
                    return Ok(Some(object));
                }
            } else if let Some(folder) = self.folders.pop() {
                let entries = unless_absent(fs::read_dir(self.root.join(&folder)))?;
                self.current = entries.map(|entries| (folder, entries));
            } else {
                return Ok(None);
            }
        }
    }

    /// Returns a file as an object, or notes a folder for later.
    fn visit(&mut self, folder: &str, entry: &DirEntry) -> io::Result<Option<Object>> {
        let Ok(name) = entry.file_name().into_string() else {
            return Ok(None);
        };
        let path = join(folder, &name);
        if !path.starts_with(&self.prefix) {
            return Ok(None);
        }
        let kind = entry.file_type()?;
        if kind.is_dir() {
            if !UNLISTED_FOLDERS.contains(&name.as_str()) && (self.is_wanted)(&path) {
                self.folders.push(path);
            }
            return Ok(None);
        }
        if kind.is_file() && !self.has_sizes {
            return Ok(Some(Object { path, size: 0 }));
        }
        let metadata = match fs::metadata(entry.path()) {
            // We write no links, so a broken one is foreign.
            Err(_) if kind.is_symlink() => return Ok(None),
            metadata => metadata?,
        };
        let size = metadata.len();
        Ok(metadata.is_file().then_some(Object { path, size }))
    }
}

impl Iterator for Walk {
    type Item = Result<Object, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().map_err(Problem::from).transpose()
    }
}
