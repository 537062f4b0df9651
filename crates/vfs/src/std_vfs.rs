//! The real files of this machine.

use std::ffi::OsString;
use std::fs;
use std::io::{self, IoSlice};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;

use platform::UncachedReads;

use crate::{File, Lock, Vfs};

/// New files and directories are for their owner only.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// Zeros are written in pieces of this size where a file system cannot allocate.
const ZERO_CHUNK_BYTES: usize = 1 << 20;

/// The real files of this machine.
///
/// Data is synced by `fdatasync(2)` (`F_FULLFSYNC` on macOS, through the standard library), names by
/// `fsync(2)` of their directory, locks are `flock(2)`.
#[derive(Clone, Copy, Debug, Default)]
pub struct StdVfs;

impl StdVfs {
    /// A handle to the machine's file systems. It has no state.
    pub fn new() -> StdVfs {
        StdVfs
    }
}

impl Vfs for StdVfs {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(StdFile::boxed(file))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::File::options().read(true).write(true).open(path)?;
        Ok(StdFile::boxed(file))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(StdFile::boxed(fs::File::open(path)?))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::File::open(path)?;
        let uncached = Some(UncachedReads::of(&file));
        Ok(Box::new(StdFile { file, uncached }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let mut names = fs::read_dir(dir)?
            .map(|entry| Ok(entry?.file_name()))
            .collect::<io::Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = fs::File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(StdLock { _file: file })),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        let free_bytes = stat.f_bavail.saturating_mul(stat.f_frsize);
        Ok(free_bytes.min(platform::quota_free_bytes(dir).unwrap_or(u64::MAX)))
    }
}

struct StdFile {
    file: fs::File,
    uncached: Option<UncachedReads>,
}

impl StdFile {
    fn boxed(file: fs::File) -> Box<dyn File> {
        Box::new(StdFile {
            file,
            uncached: None,
        })
    }

    /// Emulates [`File::allocate`] by writing zeros. A failure can leave a longer file, which the
    /// caller removes.
    fn write_zeros_to(&mut self, len: u64) -> io::Result<()> {
        let zeros = vec![0; ZERO_CHUNK_BYTES];
        let mut offset = self.file.metadata()?.len();
        while offset < len {
            let chunk = ZERO_CHUNK_BYTES.min(usize::try_from(len - offset).unwrap_or(usize::MAX));
            self.file.write_all_at(&zeros[..chunk], offset)?;
            offset += chunk as u64;
        }
        Ok(())
    }
}

impl File for StdFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.uncached {
            Some(reads) => reads.read_at(&self.file, offset, buffer),
            None => self.file.read_at(buffer, offset),
        }
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, offset)
    }

    fn write_vectored_at(&mut self, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        platform::write_vectored_at(&self.file, offset, buffers)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        match platform::allocate(&self.file, len)? {
            true => Ok(()),
            false => self.write_zeros_to(len),
        }
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        match self.file.metadata()?.len() > len {
            true => self.file.set_len(len),
            false => Ok(()),
        }
    }

    fn punch_hole(&mut self, offset: u64, len: u64) -> io::Result<()> {
        platform::punch_hole(&self.file, offset, len)
    }

    fn forget_cached(&self, offset: u64, len: u64) -> io::Result<()> {
        platform::forget_cached(&self.file, offset, len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// The lock lives as long as its file is open.
struct StdLock {
    _file: fs::File,
}

impl Lock for StdLock {}
