//! Allocation, locks and the page cache of files.

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use memmap2::MmapMut;
use rustix::fs::{
    Advice, FallocateFlags, IFlags, Mode, OFlags, fadvise, fallocate, fstatfs, ioctl_getflags,
    ioctl_setflags, major, minor, open,
};
use rustix::io::{Errno, pwritev, retry_on_intr};

/// The most buffers in one call (`IOV_MAX`).
const VECTOR_MAX: usize = 1024;

pub(super) const BTRFS_MAGIC: u32 = 0x9123_683e;

/// Reserves the space of a file up to `len`. Returns false if the file system cannot do that.
pub fn allocate(file: &File, len: u64) -> io::Result<bool> {
    overwrite_in_place(file);
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, len)) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Creates a file without a name on the disk of a directory. Some file systems, such as NFS, cannot.
pub fn create_unnamed(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(open(directory, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Returns the space of a range to the file system. The range then reads as zeros, and the length stays.
pub fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(retry_on_intr(|| fallocate(file, flags, offset, len))?)
}

/// Turns copy-on-write off for an empty file on Btrfs, where each overwrite would need new space.
fn overwrite_in_place(file: &File) {
    if fstatfs(file).is_ok_and(|stat| stat.f_type as u32 == BTRFS_MAGIC)
        && let Ok(flags) = ioctl_getflags(file)
    {
        // Without the flag a write may find no space, which callers handle.
        let _ = ioctl_setflags(file, flags | IFlags::NOCOW);
    }
}

/// Writes from several buffers in one call.
pub fn write_vectored_at(file: &File, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(pwritev(
        file,
        &buffers[..buffers.len().min(VECTOR_MAX)],
        offset,
    )?)
}

/// Returns true if no process has opened this file a second time. Only then does the kernel grant a write lease.
pub fn is_opened_once(file: &File) -> bool {
    use std::ffi::c_int;
    use std::os::fd::AsRawFd as _;

    const F_SETSIG: c_int = 10;
    const F_SETLEASE: c_int = 1024;
    const F_WRLCK: c_int = 1;
    const F_UNLCK: c_int = 2;
    // A broken lease sends a signal. The default one would end the process, and this one is ignored.
    const SIGURG: c_int = 23;
    unsafe extern "C" {
        fn fcntl(descriptor: c_int, command: c_int, ...) -> c_int;
    }
    let calls = [
        (F_SETSIG, SIGURG),
        (F_SETLEASE, F_WRLCK),
        (F_SETLEASE, F_UNLCK),
    ];
    // SAFETY: The descriptor is open, and each of these commands takes one integer.
    calls
        .into_iter()
        .all(|(command, value)| unsafe { fcntl(file.as_raw_fd(), command, value) } == 0)
}

/// Drops a range from the page cache. A length of 0 reaches to the end of the file.
pub fn forget_cached(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(fadvise(
        file,
        offset,
        NonZeroU64::new(len),
        Advice::DontNeed,
    )?)
}

/// Takes the page fault of a store in advance. Returns false where a store would raise SIGBUS, as on a full
/// copy-on-write file system, and before Linux 5.14.
pub fn make_writable(map: &MmapMut) -> bool {
    map.advise(memmap2::Advice::PopulateWrite).is_ok()
}

/// Returns true if a process holds the file's lock. Reads the kernel's list of locks, because taking the lock even
/// briefly could make a starting node fail.
pub fn is_locked(path: &Path) -> bool {
    let Ok(file) = fs::metadata(path) else {
        return false;
    };
    let inode = format!(":{}", file.ino());
    let device = format!("{:02x}:{:02x}", major(file.dev()), minor(file.dev()));
    let program = |process: &str| fs::read(format!("/proc/{process}/comm")).ok();
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    locks.lines().any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, "FLOCK", _, _, process, locked, ..] = fields[..] else {
            return false;
        };
        // Btrfs gives `stat` another device number, so the holder's name counts too.
        let listed = locked.strip_suffix(&inode);
        listed.is_some_and(|listed| listed == device || program(process) == program("self"))
    })
}
