//! Writes a restored state into a data directory, so that a killed restore can be repeated.
//!
//! The file [`MARKER_NAME`] says that the snapshots in the directory belong to an unfinished restore.
//! So the next attempt may remove them, and never removes any others.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustix::fs::{Access, access};
use server::{config::Config, write_charter};
use snapshot::{Directory, Meta, Writer, verify};
use vfs::{StdVfs, Vfs};
use wal::{Charter, DataDir, data_dir::SNAPSHOTS_NAME};

use super::state::Blocks;
use crate::{
    backup::{about, about_usage},
    failure::Failure,
};

/// Exists, and is locked, while a restore writes the data directory.
const MARKER_NAME: &str = "RESTORING";

/// A data directory that this process is restoring. Dropping it removes the marker, and the directory if that is empty.
pub(super) struct Unfinished<'a> {
    config: &'a Config,
    _marker: File,
}

impl<'a> Unfinished<'a> {
    /// Marks a directory without an identity, and removes the snapshots of an earlier attempt.
    pub(super) fn begin(config: &'a Config) -> Result<Unfinished<'a>, Failure> {
        let (dir, snapshots) = (&config.data_dir, config.data_dir.join(SNAPSHOTS_NAME));
        let has_snapshots = || fs::read_dir(&snapshots).is_ok_and(|mut it| it.next().is_some());
        let was_marked = is_marked(dir);
        if !was_marked && has_snapshots() {
            let problem =
                "holds snapshots but no identity, so nothing was restored; move them away";
            return Err(about_usage(dir, problem));
        }
        let _marker = mark(dir).map_err(|error| about(dir, error))?;
        // Another attempt may have finished meanwhile.
        if was_marked && has_snapshots() && !server::has_data(config).map_err(Failure::running)? {
            let removed = fs::remove_dir_all(&snapshots).and_then(|()| File::open(dir)?.sync_all());
            removed.map_err(|error| {
                about(dir, format!("cannot remove an unfinished restore: {error}"))
            })?;
        }
        Ok(Unfinished { config, _marker })
    }

    /// Writes the snapshot before the identity, so that a directory with an identity is complete. A failure
    /// removes both.
    pub(super) fn finish(&self, blocks: Blocks, meta: &Meta) -> Result<(), Failure> {
        let (vfs, dir): (Arc<dyn Vfs>, _) = (Arc::new(StdVfs::new()), &self.config.data_dir);
        let directory = Directory::open(Arc::clone(&vfs), &dir.join(SNAPSHOTS_NAME));
        let directory = directory.map_err(Failure::running)?;
        let mut writer = Writer::create(&directory, meta).map_err(Failure::running)?;
        blocks.write_to(&mut writer)?;
        let file = writer.finish().map_err(Failure::running)?.path;
        let verified = verify(vfs.as_ref(), &file).map_err(Failure::running);
        let written = verified.and_then(|_| write_identity(vfs, self.config, meta.cluster));
        written.inspect_err(|_| drop(fs::remove_file(&file)))
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let dir = &self.config.data_dir;
        let is_clean = matches!(server::has_data(self.config), Ok(true))
            || fs::remove_dir(dir.join(SNAPSHOTS_NAME)).is_ok()
            || !dir.join(SNAPSHOTS_NAME).exists();
        if is_clean {
            let _ = fs::remove_file(dir.join(MARKER_NAME));
            let _ = fs::remove_dir(dir);
        }
    }
}

/// Returns true if a restore has begun in this directory, and has not ended in order.
pub(super) fn is_marked(dir: &Path) -> bool {
    dir.join(MARKER_NAME).exists()
}

/// Refuses a directory that holds more than an unfinished restore, or that this user cannot create.
pub(super) fn check(config: &Config) -> Result<(), Failure> {
    let dir = &config.data_dir;
    let nearest = dir.ancestors().find(|path| path.is_dir());
    access(nearest.unwrap_or(Path::new(".")), Access::WRITE_OK)
        .map_err(|error| about_usage(dir, format!("cannot be written: {error}")))?;
    match fs::read_dir(dir).map(Iterator::count) {
        Ok(0) => Ok(()),
        Ok(_) if is_marked(dir) && matches!(server::has_data(config), Ok(false)) => Ok(()),
        Ok(_) => Err(about_usage(
            dir,
            "is not empty; a restore needs a new directory: choose another --data-dir",
        )),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(about_usage(dir, error)),
    }
}

/// Writes the files that make the directory a node's. A failure removes them.
fn write_identity(vfs: Arc<dyn Vfs>, config: &Config, cluster: u64) -> Result<(), Failure> {
    let dir = &config.data_dir;
    if server::has_data(config).map_err(Failure::running)? {
        let problem = "a node was started here meanwhile; stop it, and restore to a new directory";
        return Err(about(dir, problem));
    }
    let charter = Charter {
        cluster,
        former_cluster: config.cluster_id(),
        node: config.node_id,
        cluster_name: config.cluster_name.clone(),
        members: config
            .members()
            .into_iter()
            .map(|(id, address)| (id, address.to_string()))
            .collect(),
        ..Charter::default()
    };
    let entries = || {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
    };
    let earlier: Vec<PathBuf> = entries().collect();
    let opened = write_charter(dir, &charter)
        .and_then(|()| DataDir::open(vfs, dir, cluster, config.node_id));
    opened.map(drop).map_err(|error| {
        for path in entries().filter(|path| !earlier.contains(path)) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir(&path));
        }
        Failure::running(error)
    })
}

/// Creates the marker durably, and locks it.
fn mark(dir: &Path) -> io::Result<File> {
    vfs::create_dir_durable(&StdVfs::new(), dir)?;
    let marker = File::create(dir.join(MARKER_NAME))?;
    marker.try_lock().map_err(|error| match error {
        fs::TryLockError::WouldBlock => io::Error::other("another process is restoring here"),
        fs::TryLockError::Error(error) => error,
    })?;
    File::open(dir)?.sync_all()?;
    Ok(marker)
}
