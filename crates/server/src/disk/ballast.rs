//! Files that hold disk space, so that a node on a full disk can still do what it must.
//!
//! The space is split over several files, because Btrfs frees an extent only as a whole and a disk may be out of
//! inodes. The bytes are random, because ZFS stores no zeros. Nothing reads the files, so they are never synced.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use vfs::Vfs;

use super::lock;

const DIRECTORY_NAME: &str = "reserve";

/// Number of files.
pub(super) const PIECES: usize = 8;

/// Length of each file.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// The reserved space of one data directory.
pub(super) struct Ballast {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    /// Keeps a refill from taking space that was just freed for a write.
    in_use: Mutex<()>,
}

impl Ballast {
    pub(super) fn new(vfs: Arc<dyn Vfs>, data_dir: &Path) -> Ballast {
        Ballast {
            vfs,
            dir: data_dir.join(DIRECTORY_NAME),
            in_use: Mutex::new(()),
        }
    }

    /// Writes the files that are missing or short.
    pub(super) fn refill(&self) -> io::Result<()> {
        let _in_use = lock(&self.in_use);
        self.vfs.create_dir_all(&self.dir)?;
        (0..PIECES).try_for_each(|piece| self.write_piece(&self.path(piece)))
    }

    /// Runs `operation`. While it finds no space, removes a file and runs it again, but leaves `pieces_kept` files.
    pub(super) fn spend_on<T>(
        &self,
        pieces_kept: usize,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = operation();
        for piece in (pieces_kept..PIECES).rev() {
            if !result.as_ref().is_err_and(vfs::is_no_space) {
                break;
            }
            let _in_use = lock(&self.in_use);
            if self.vfs.remove(&self.path(piece)).is_ok() {
                // Some file systems reuse space only after its release is durable.
                result = self.vfs.sync_dir(&self.dir).and_then(|()| operation());
            }
        }
        result
    }

    fn write_piece(&self, path: &Path) -> io::Result<()> {
        if self.vfs.exists(path)? {
            if self.vfs.open_read(path)?.len()? == PIECE_BYTES as u64 {
                return Ok(());
            }
            self.vfs.remove(path)?;
        }
        if self.vfs.free_bytes(&self.dir)? < PIECE_BYTES as u64 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut bytes = vec![0; PIECE_BYTES];
        getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
        self.vfs.create(path)?.write_all_at(0, &bytes)
    }

    fn path(&self, piece: usize) -> PathBuf {
        self.dir.join(piece.to_string())
    }
}
