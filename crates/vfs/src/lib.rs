//! The file system interface through which Quorate accesses its data.
//!
//! Testing durability requires a disk that can lose power. Storage code therefore uses the [`Vfs`]
//! and [`File`] traits instead of `std::fs`. There are three implementations:
//!
//! - [`StdVfs`] uses real files.
//! - [`MemVfs`] simulates a disk in memory. It can crash at any operation, tear writes, lose
//!   directory entries, fail, fill up and flip bits, all from one seed.
//! - [`LossyVfs`] uses real files but keeps unsynced writes in the process. `kill -9` then loses
//!   them as a power cut would.
//!
//! # Guarantees
//!
//! The traits promise only the part of POSIX on which crash-safe software can rely:
//!
//! - A write is *visible* at once, but *durable* only after a successful [`File::sync_data`] of
//!   that file. Until then, any subset of its sectors may survive a crash ([`SECTOR_BYTES`]).
//! - Creating, renaming or removing a file is durable only after [`Vfs::sync_dir`]. A rename is
//!   atomic: after a crash, the file has either the old or the new name.
//! - After a failed sync, all writes since the last successful one are in doubt. Another sync
//!   proves nothing, because Linux marks the failed pages clean (Rebello et al., "Can Applications
//!   Recover from fsync Failures?", USENIX ATC 2020). [`MemVfs`] does the same.
//! - Writes may be short, as with `pwrite(2)`. [`File::write_all_at`] loops. A write over a whole
//!   file of at most one sector is never short, because the kernel copies it into a single page.
//!
//! Callers hold `Arc<dyn Vfs>` and `Box<dyn File>`, so a process chooses its disk at startup. The
//! indirect call is negligible beside a system call.
//!
//! # Not included
//!
//! The traits have no policy for retries, buffering or file names. All access is positional, so
//! readers and writers share no seek position. Directories cannot be moved or removed.

mod lossy;
mod mem;
mod std_vfs;

use std::ffi::OsString;
use std::io;
use std::io::IoSlice;
use std::path::{Path, PathBuf};

pub use crate::lossy::{LossyVfs, SyncMode};
pub use crate::mem::{Crash, Fault, MemVfs, OperationKind};
pub use crate::std_vfs::StdVfs;

/// The unit that a disk writes atomically. Disks with larger physical sectors also guarantee this
/// size.
pub const SECTOR_BYTES: usize = 512;

/// A disk: a tree of directories and files.
///
/// `Send + Sync`, because the disk thread and offline tools share one through an `Arc`.
pub trait Vfs: Send + Sync {
    /// Creates a file for reading and writing. Fails with [`io::ErrorKind::AlreadyExists`] if the
    /// name is taken. To replace a file, rename a new one over it.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading; writing through the result fails. Offline tools use it, so
    /// that they can inspect a read-only copy of a data directory.
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Like [`Vfs::open_read`], but on Linux the reads come from the device and not from the page cache.
    fn open_uncached(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open_read(path)
    }

    /// Atomically renames a file within its directory, replacing any file at `to`. Durable after
    /// [`Vfs::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file's name. Durable after [`Vfs::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Returns the names in a directory, sorted so that the result is deterministic.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Creates a directory and its missing parents. [`create_dir_durable`] also syncs them.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable, as they are now.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Takes an exclusive lock on the file of this name, creating it if it is missing.
    ///
    /// Fails with [`io::ErrorKind::WouldBlock`] if another process, or another part of this one,
    /// holds it. The lock ends when the result is dropped or the process dies, however it dies.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;

    /// Bytes that this process could still allocate on the file system of `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
}

/// An open file. All access is positional.
pub trait File: Send {
    /// Reads into `buffer` from `offset` and returns how many bytes were read; 0 at or past the end.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes at `offset` and returns how many bytes were written, possibly fewer than given.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize>;

    /// Like [`File::write_at`], gathering from several buffers in one system call.
    fn write_vectored_at(&mut self, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Makes every completed write of this file durable, with the metadata needed to read it back
    /// (`fdatasync(2)`).
    fn sync_data(&mut self) -> io::Result<()>;

    /// Makes the file at least `len` bytes long and reserves the space for them, so that writing
    /// inside cannot run out of it. New bytes read as zeros.
    fn allocate(&mut self, len: u64) -> io::Result<()>;

    /// Shortens the file to `len` bytes if it is longer, and frees the space. Durable after the
    /// next sync at the latest.
    fn truncate(&mut self, len: u64) -> io::Result<()>;

    /// Returns the space of a range to the file system, which some cannot do. The range then reads as zeros.
    fn punch_hole(&mut self, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Advises the kernel to drop a range from its cache, so that the next read reaches the disk.
    /// Unsynced pages stay, and some systems ignore the advice.
    fn forget_cached(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Writes all of `bytes` at `offset`, however many system calls it takes.
    fn write_all_at(&mut self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let written = checked_progress(self.write_at(offset, bytes))?;
            offset += written as u64;
            bytes = &bytes[written..];
        }
        Ok(())
    }

    /// Writes all of `buffers` at `offset`, one after the other. The slices are consumed.
    fn write_all_vectored_at(
        &mut self,
        mut offset: u64,
        mut buffers: &mut [IoSlice<'_>],
    ) -> io::Result<()> {
        IoSlice::advance_slices(&mut buffers, 0);
        while !buffers.is_empty() {
            let written = checked_progress(self.write_vectored_at(offset, buffers))?;
            offset += written as u64;
            IoSlice::advance_slices(&mut buffers, written);
        }
        Ok(())
    }

    /// Reads from `offset` until `buffer` is full or the file ends, and returns the number of bytes
    /// read.
    fn read_full_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(offset + filled as u64, &mut buffer[filled..]) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

/// A held lock; dropping it releases it.
pub trait Lock: Send {}

/// Maps a write of zero bytes to an error, and an interrupted write to `Ok(0)`.
fn checked_progress(result: io::Result<usize>) -> io::Result<usize> {
    match result {
        Ok(0) => Err(io::ErrorKind::WriteZero.into()),
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
        other => other,
    }
}

fn concatenated(buffers: &[IoSlice<'_>]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(buffers.iter().map(|buffer| buffer.len()).sum());
    for buffer in buffers {
        bytes.extend_from_slice(buffer);
    }
    bytes
}

/// Returns true if the disk is full or the quota is exhausted. If a write fails this way, earlier
/// writes are safe. If a sync does, all unsynced bytes must be written again.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Durably creates `dir` and its missing parents.
///
/// The deepest existing directory is made durable too, because a killed process may have created it
/// without a sync. Its ancestors are already durable, because creation proceeds from the top.
pub fn create_dir_durable(vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
    let mut missing: Vec<&Path> = Vec::new();
    for path in dir.ancestors() {
        if path.as_os_str().is_empty() {
            break;
        }
        if vfs.exists(path)? {
            sync_found_name(vfs, path)?;
            break;
        }
        missing.push(path);
    }
    for path in missing.into_iter().rev() {
        vfs.create_dir_all(path)?;
        vfs.sync_dir(&parent_of(path))?;
    }
    Ok(())
}

/// Makes an existing directory's name durable. Ignores a parent that is inaccessible, read-only or
/// cannot be synced, because this program cannot have created the name there.
fn sync_found_name(vfs: &dyn Vfs, path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    if path.file_name().is_none() {
        return Ok(());
    }
    match vfs.sync_dir(&parent_of(path)) {
        Err(error)
            if matches!(
                error.kind(),
                InvalidInput | PermissionDenied | ReadOnlyFilesystem
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}

/// The directory that holds `path`'s name; `.` for a bare relative name.
pub fn parent_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        Some(_) => PathBuf::from("."),
        None => path.to_path_buf(),
    }
}
