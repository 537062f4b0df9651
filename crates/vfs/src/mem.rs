//! A disk in memory that can crash, tear, lie and fail, all from one seed.

mod disk;
mod faults;
mod inode;

use std::ffi::OsString;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::mem::disk::Disk;
pub use crate::mem::faults::{Fault, OperationKind};
use crate::{File, Lock, Vfs, concatenated};

/// The effect of a crash on unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// Only the process dies. Unsynced data stays readable, but a later power loss can still
    /// destroy it.
    Process,
    /// The power fails, and all unsynced data is lost.
    LoseUnsynced,
    /// The power fails during writeback. Each file keeps a random subset of its unsynced sectors,
    /// and each directory a random prefix of its unsynced changes.
    Torn,
}

/// A simulated disk. Clones are handles to the same disk.
///
/// Each file has a visible and a durable content. A crash keeps or loses each unsynced sector
/// independently. It keeps a prefix of each directory's unsynced changes, as ext4, XFS and Btrfs
/// do. The same seed and calls always produce the same disk.
///
/// # Crashing at every operation
///
/// Each create, write, sync, rename, removal and allocation is one operation. Run a script once and
/// read [`MemVfs::operations`]. Then repeat it for each number with [`MemVfs::halt_at_operation`].
/// The power fails during that operation, so it and all later ones return errors. [`MemVfs::crash`]
/// decides which data survives and restores the power. Earlier handles stay invalid.
#[derive(Clone)]
pub struct MemVfs {
    disk: Arc<Mutex<Disk>>,
    before_sync: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl MemVfs {
    /// An empty disk. `seed` decides what a [`Crash::Torn`] keeps.
    pub fn new(seed: u64) -> MemVfs {
        MemVfs {
            disk: Arc::new(Mutex::new(Disk::new(seed))),
            before_sync: None,
        }
    }

    /// Returns a handle whose files call `hook` before each sync. A hook that blocks makes the sync hang.
    #[must_use]
    pub fn with_sync_hook(mut self, hook: impl Fn() + Send + Sync + 'static) -> MemVfs {
        self.before_sync = Some(Arc::new(hook));
        self
    }

    /// Simulates a crash and restart. It releases locks, invalidates handles and clears planned
    /// faults. Capacity and sync mode stay.
    pub fn crash(&self, crash: Crash) {
        self.disk().crash(crash);
    }

    /// Returns the number of modifying operations started so far.
    pub fn operations(&self) -> u64 {
        self.disk().faults.operations()
    }

    /// Plans the power to fail in the operation that makes [`MemVfs::operations`] equal `number`.
    pub fn halt_at_operation(&self, number: u64) {
        self.disk().faults.halt_at = Some(number);
    }

    /// The operation in which a planned halt struck, if it has.
    pub fn halted_in(&self) -> Option<(OperationKind, PathBuf)> {
        self.disk().faults.halted_in.clone()
    }

    /// Plans a fault for the `nth` operation of `kind` from now; 1 is the next one.
    pub fn inject(&self, kind: OperationKind, nth: u64, fault: Fault) {
        self.disk().faults.plan(kind, nth, fault);
    }

    /// Forgets planned faults and a planned halt that has not struck.
    pub fn clear_faults(&self) {
        let mut disk = self.disk();
        if disk.faults.halted_in.is_none() {
            disk.faults.reset();
        }
    }

    /// Copies the disk, including unsynced data but not open handles.
    pub fn copy(&self) -> MemVfs {
        MemVfs {
            disk: Arc::new(Mutex::new(self.disk().copy())),
            before_sync: None,
        }
    }

    /// Returns the total size of all files.
    pub fn used_bytes(&self) -> u64 {
        self.disk().used_bytes()
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.disk().capacity = bytes;
    }

    /// Makes file syncs succeed without effect, to show that a test detects a missing sync.
    pub fn set_sync_does_nothing(&self, nothing: bool) {
        self.disk().sync_does_nothing = nothing;
    }

    /// A file's bytes as a reader sees them.
    pub fn contents(&self, path: &Path) -> io::Result<Vec<u8>> {
        let disk = self.disk();
        let inode = disk.lookup(path)?;
        Ok(disk.inode(inode)?.live().to_vec())
    }

    /// Durably overwrites part of a file, to simulate damage. Creates or extends the file if
    /// needed.
    pub fn overwrite(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk().overwrite(path, offset, bytes)
    }

    /// Inverts one bit of a file, durably.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        let byte = *usize::try_from(offset)
            .ok()
            .and_then(|offset| self.contents(path).ok()?.get(offset).copied())
            .as_ref()
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        self.overwrite(path, offset, &[byte ^ (1 << (bit % 8))])
    }

    /// Cuts a file to `len` bytes, durably.
    pub fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        let mut disk = self.disk();
        let inode = disk.lookup(path)?;
        disk.inode_mut(inode)?.truncate_durably(len);
        Ok(())
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn handle(&self, inode: u64, epoch: u64, path: &Path, writable: bool) -> Box<dyn File> {
        Box::new(MemFile {
            vfs: self.clone(),
            inode,
            epoch,
            path: path.to_path_buf(),
            writable,
        })
    }

    fn open_as(&self, path: &Path, writable: bool) -> io::Result<Box<dyn File>> {
        let mut disk = self.disk();
        disk.check_power(disk.epoch)?;
        let inode = disk.lookup(path)?;
        disk.opened(inode);
        let epoch = disk.epoch;
        drop(disk);
        Ok(self.handle(inode, epoch, path, writable))
    }
}

impl std::fmt::Debug for MemVfs {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("MemVfs")
            .field("operations", &self.operations())
            .finish()
    }
}

impl Vfs for MemVfs {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut disk = self.disk();
        let inode = disk.create(path)?;
        disk.opened(inode);
        let epoch = disk.epoch;
        drop(disk);
        Ok(self.handle(inode, epoch, path, true))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open_as(path, true)
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open_as(path, false)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk().remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.disk().list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk().create_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk().sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let disk = self.disk();
        disk.check_power(disk.epoch)?;
        Ok(disk.exists(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut disk = self.disk();
        if !disk.exists(path) {
            disk.create(path)?;
        }
        disk.check_power(disk.epoch)?;
        if !disk.locks.insert(path.to_path_buf()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let epoch = disk.epoch;
        drop(disk);
        Ok(Box::new(MemLock {
            vfs: self.clone(),
            path: path.to_path_buf(),
            epoch,
        }))
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        let disk = self.disk();
        Ok(disk.capacity.map_or(u64::MAX, |capacity| {
            capacity.saturating_sub(disk.used_bytes())
        }))
    }
}

struct MemFile {
    vfs: MemVfs,
    inode: u64,
    epoch: u64,
    path: PathBuf,
    writable: bool,
}

impl MemFile {
    fn check_writable(&self) -> io::Result<()> {
        if self.writable {
            Ok(())
        } else {
            Err(io::ErrorKind::PermissionDenied.into())
        }
    }
}

impl File for MemFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        disk.read(self.inode, &self.path, offset, buffer)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.check_writable()?;
        let mut disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        disk.write(self.inode, &self.path, offset, bytes)
    }

    fn write_vectored_at(&mut self, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write_at(offset, &concatenated(buffers))
    }

    fn sync_data(&mut self) -> io::Result<()> {
        if let Some(hook) = &self.vfs.before_sync {
            hook();
        }
        let mut disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        disk.sync_data(self.inode, &self.path)
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        let mut disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        disk.allocate(self.inode, &self.path, len)
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        let mut disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        disk.truncate(self.inode, &self.path, len)
    }

    fn len(&self) -> io::Result<u64> {
        let disk = self.vfs.disk();
        disk.check_power(self.epoch)?;
        Ok(disk.inode(self.inode)?.live().len() as u64)
    }
}

impl Drop for MemFile {
    fn drop(&mut self) {
        let mut disk = self.vfs.disk();
        if disk.epoch == self.epoch {
            disk.closed(self.inode);
        }
    }
}

struct MemLock {
    vfs: MemVfs,
    path: PathBuf,
    epoch: u64,
}

impl Lock for MemLock {}

impl Drop for MemLock {
    fn drop(&mut self) {
        let mut disk = self.vfs.disk();
        if disk.epoch == self.epoch {
            disk.locks.remove(&self.path);
        }
    }
}
