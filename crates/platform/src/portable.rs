//! The form for any Unix.

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use memmap2::MmapMut;
use rustix::time::{ClockId, clock_gettime};

use crate::{BOOT_ID_BYTES, Memory, Usage};

/// Reads a clock that never jumps.
pub fn monotonic() -> Duration {
    read_clock(ClockId::Monotonic)
}

/// Reports all processor time as user time.
pub fn usage() -> Usage {
    Usage {
        cpu_user_us: read_clock(ClockId::ProcessCPUTime).as_micros() as u64,
        ..Usage::default()
    }
}

/// Reports that the memory is unknown.
pub fn memory() -> Memory {
    Memory::default()
}

/// Reports that the resident memory is unknown.
pub fn anonymous_bytes() -> Option<u64> {
    None
}

/// Returns 0, because the machine's memory is unknown.
pub fn machine_bytes() -> u64 {
    0
}

/// Returns 0, because the usable memory is unknown.
pub fn usable_bytes() -> u64 {
    0
}

/// Reports that there is no cgroup.
pub fn cgroup_bytes() -> Option<u64> {
    None
}

/// Counts the open file descriptors.
pub fn descriptor_count() -> Option<usize> {
    Some(fs::read_dir("/dev/fd").ok()?.count())
}

/// Fails with [`io::ErrorKind::Unsupported`].
pub fn boot_id() -> io::Result<[u8; BOOT_ID_BYTES]> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing, because POSIX would lower the priority of the whole process.
pub fn lower_thread_priority() -> io::Result<()> {
    Ok(())
}

/// Does nothing, so only TCP's own, longer limit applies.
pub fn limit_unacknowledged(_socket: BorrowedFd<'_>, _limit: Option<Duration>) -> io::Result<()> {
    Ok(())
}

/// Returns false, because POSIX has no such error.
pub fn is_off_network(_: &io::Error) -> bool {
    false
}

/// Returns true if a process holds the file's lock. A process that asks for the lock during this call is refused.
pub fn is_locked(path: &Path) -> bool {
    File::open(path)
        .is_ok_and(|it| matches!(it.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

/// Returns false, because a store might raise SIGBUS.
pub fn make_writable(_: &MmapMut) -> bool {
    false
}

/// Returns false, so the caller writes zeros.
pub fn allocate(_: &File, _len: u64) -> io::Result<bool> {
    Ok(false)
}

/// Writes from the first buffer that has bytes.
pub fn write_vectored_at(file: &File, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
    let first = buffers.iter().find(|buffer| !buffer.is_empty());
    first.map_or(Ok(0), |buffer| file.write_at(buffer, offset))
}

/// Cannot tell, and so returns false.
pub fn is_opened_once(_: &File) -> bool {
    false
}

/// Fails, because POSIX cannot free the middle of a file.
pub fn punch_hole(_: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails, because POSIX gives each new file a name.
pub fn create_unnamed(_directory: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns `None`, because POSIX cannot read a quota.
pub fn quota_free_bytes(_directory: &Path) -> Option<u64> {
    None
}

/// Cannot tell, and so returns false.
pub fn may_hide_quota(_directory: &Path) -> bool {
    false
}

/// Leaves the page cache as it is.
pub fn forget_cached(_: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Leaves the allocator of libc as it is.
pub fn share_libc_arena() {}

/// Reads a file through the page cache.
#[derive(Debug)]
pub struct UncachedReads(());

impl UncachedReads {
    pub fn of(_: &File) -> UncachedReads {
        UncachedReads(())
    }

    pub fn read_at(&self, file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        file.read_at(buffer, offset)
    }
}

/// Never exists, because this form knows no huge pages.
#[derive(Debug)]
pub enum HugePages {}

impl HugePages {
    pub fn new() -> Option<HugePages> {
        None
    }

    pub fn update(&mut self, _resident_bytes: u64, _live_bytes: u64, _is_short: bool) {
        match *self {}
    }
}

fn read_clock(clock: ClockId) -> Duration {
    let now = clock_gettime(clock);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}
