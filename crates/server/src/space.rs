//! The space that a directory's disk has left, and the part of it that slow readers may use.
//!
//! `statvfs` misses many quotas, such as those of users, and most that an NFS server enforces. A
//! write that finds no space although the disk reports some reveals such a *hidden limit*: the size
//! of the directory at that moment. From then on, only the space below that limit counts as free.
//!
//! By then, a backlog may be too large for the snapshot that would free the log. So where a quota
//! may hide, a node that spills also *probes* ahead of its data: it reserves space for a moment. We
//! do not probe other disks, because freeing a large file can stall all syncs.
//!
//! A slow reader uses the disk through a file without a name: the rest of its RDB file, or a
//! snapshot that a newer one has replaced. Those files give way when the log and the next snapshot
//! need their space, so the replica counts that space as free.

use std::fs::File;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{Relaxed, SeqCst},
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use tracing::{info, warn};
use vfs::{StdVfs, Vfs};

/// A disk that is really full may still report this much.
const SLACK_BYTES: u64 = 1 << 20;

/// A hidden limit is forgotten after this long without a refused write, because somebody may have
/// raised it. A failed snapshot is repeated well within that time.
const LIMIT_LIFETIME: Duration = Duration::from_secs(120);

/// A probe shows that the directory can hold this many times the data, and these bytes more. That is
/// above the space at which the replica stops the data from growing.
const PROBED_PER_DATA_BYTE: u64 = 4;
const PROBED_BYTES_MIN: u64 = 256 << 20;

/// A probe finds a limit to within this part.
const PROBE_PARTS: u64 = 32;

/// The name that an unnamed file has for a moment, where a file system needs one.
const PASSING_NAME: &str = "UNNAMED.new";

/// The space of one directory. Its threads share it.
#[derive(Debug)]
pub(crate) struct Space {
    directory: PathBuf,
    /// No thread touches the disk while it holds this lock.
    limit: Mutex<Option<HiddenLimit>>,
    /// The sum of all [`ReaderSpace`]s.
    reader_bytes: AtomicU64,
    /// The last [`Needs::planned_bytes`].
    planned_bytes: AtomicU64,
    is_short: AtomicBool,
    /// The size of the directory that a probe must show to fit, or 0.
    wanted_bytes: AtomicU64,
    /// Held while a probe takes space. The count is odd meanwhile.
    probe: Mutex<()>,
    probe_count: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct HiddenLimit {
    bytes: u64,
    /// The size of the refused write. The true limit may be higher by that much.
    doubt_bytes: u64,
    refused_at: Instant,
}

/// The free space that the log and the next snapshot need.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Needs {
    /// Their need until the next snapshot has ended. A reader's file grows only beyond it.
    pub(crate) planned_bytes: u64,
    /// Their need if that snapshot began now. Below it, the readers' files give way.
    pub(crate) urgent_bytes: u64,
}

/// The space of one reader's file. It counts until this is dropped.
#[derive(Debug)]
pub(crate) struct ReaderSpace {
    space: Arc<Space>,
    bytes: u64,
}

impl Space {
    /// Touches no disk.
    pub(crate) fn of(directory: &Path) -> Arc<Space> {
        Arc::new(Space {
            directory: directory.to_owned(),
            limit: Mutex::new(None),
            reader_bytes: AtomicU64::new(0),
            planned_bytes: AtomicU64::new(u64::MAX),
            is_short: AtomicBool::new(false),
            wanted_bytes: AtomicU64::new(0),
            probe: Mutex::new(()),
            probe_count: AtomicU64::new(0),
        })
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Measures the bytes by which the directory can grow. It may wait for the disk.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let reported_bytes = StdVfs.free_bytes(&self.directory)?;
        Ok(reported_bytes.min(self.bytes_below_limit(Instant::now())))
    }

    /// Runs a write of about `bytes`, and learns from its failure. Repeats it if a probe had its space.
    pub(crate) fn write<T>(
        &self,
        bytes: u64,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            let count = self.probe_count.load(SeqCst);
            let result = write();
            if let Err(error) = &result
                && vfs::is_no_space(error)
            {
                drop(lock(&self.probe));
                if self.probe_count.load(SeqCst) != count {
                    continue;
                }
                self.note_failure(error, bytes);
            }
            return result;
        }
    }

    /// Learns from a failed write of `wanted_bytes`. Call it before the write's file is removed.
    #[cold]
    pub(crate) fn note_failure(&self, error: &io::Error, wanted_bytes: u64) {
        let doubt_bytes = wanted_bytes.saturating_add(SLACK_BYTES);
        let is_hidden = vfs::is_no_space(error)
            && self.probe_count.load(SeqCst).is_multiple_of(2)
            && (StdVfs.free_bytes(&self.directory)).is_ok_and(|free| free > doubt_bytes);
        if is_hidden {
            self.set_limit(self.used_bytes(), doubt_bytes);
        }
    }

    /// Lets probes go ahead of data that spills.
    pub(crate) fn expect_data(&self, data_bytes: Option<u64>) {
        let wanted_bytes = data_bytes.map_or(0, |it| it * PROBED_PER_DATA_BYTE + PROBED_BYTES_MIN);
        self.wanted_bytes.store(wanted_bytes, Relaxed);
    }

    /// Looks for a hidden limit if the data has outgrown `probed_bytes`, or if a known limit is getting
    /// old. Returns the new `probed_bytes`. It may wait for the disk.
    pub(crate) fn probe(&self, probed_bytes: u64) -> u64 {
        let wanted_bytes = self.wanted_bytes.load(Relaxed);
        let is_old = (self.limit()).is_some_and(|it| it.refused_at.elapsed() > LIMIT_LIFETIME / 2);
        if wanted_bytes == 0 || (wanted_bytes <= probed_bytes && !is_old) {
            return probed_bytes;
        }
        if platform::may_hide_quota(&self.directory) {
            // Without a probe, a refused write still reveals the limit.
            let _ = self.find_limit(2 * wanted_bytes);
        }
        2 * wanted_bytes
    }

    /// Creates a file that goes when it is closed or the process dies.
    pub(crate) fn create_unnamed(&self) -> io::Result<File> {
        platform::create_unnamed(&self.directory).or_else(|_| create_and_unlink(&self.directory))
    }

    /// Sets the hidden limit, if the directory cannot grow to `goal_bytes`.
    fn find_limit(&self, goal_bytes: u64) -> io::Result<()> {
        // Other programs keep half of the space that the disk reports.
        let bytes_max = StdVfs.free_bytes(&self.directory)? / 2;
        let mut too_much = goal_bytes.saturating_sub(self.used_bytes()).min(bytes_max);
        if too_much <= SLACK_BYTES {
            return Ok(());
        }
        if self.can_reserve(too_much)? {
            *self.limit() = None;
            return Ok(());
        }
        let mut fitting = 0;
        while too_much - fitting > SLACK_BYTES.max(too_much / PROBE_PARTS) {
            let middle = fitting.midpoint(too_much);
            match self.can_reserve(middle)? {
                true => fitting = middle,
                false => too_much = middle,
            }
        }
        self.set_limit(
            self.used_bytes() + fitting,
            too_much - fitting + SLACK_BYTES,
        );
        Ok(())
    }

    /// Reserves space, and returns it at once. Returns false if there is not that much.
    fn can_reserve(&self, bytes: u64) -> io::Result<bool> {
        let file = self.create_unnamed()?;
        let _probe = lock(&self.probe);
        self.probe_count.fetch_add(1, SeqCst);
        let allocated = platform::allocate(&file, bytes);
        // Some file systems free a closed file only later.
        let _ = file.set_len(0);
        drop(file);
        self.probe_count.fetch_add(1, SeqCst);
        match allocated {
            Ok(true) => Ok(true),
            Ok(false) => Err(io::ErrorKind::Unsupported.into()),
            Err(error) if vfs::is_no_space(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn set_limit(&self, bytes: u64, doubt_bytes: u64) {
        let limit = HiddenLimit {
            bytes,
            doubt_bytes,
            refused_at: Instant::now(),
        };
        if self.limit().replace(limit).is_none() {
            warn!(
                path = %self.directory.display(), limit_bytes = bytes,
                "this directory has less space than its disk reports, as under a quota; the node \
                 plans with that limit"
            );
        }
    }

    /// Takes the reactor's newest figures. `is_log_stuck` is true while the log finds no space.
    pub(crate) fn set_needs(&self, needs: Needs, free_bytes: u64, is_log_stuck: bool) {
        self.planned_bytes.store(needs.planned_bytes, Relaxed);
        (self.is_short).store(is_log_stuck || free_bytes < needs.urgent_bytes, Relaxed);
    }

    /// Returns true if the readers' files must give way.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// Measures the bytes by which the readers' files may grow. It may wait for the disk.
    pub(crate) fn room_for_readers(&self) -> io::Result<u64> {
        let room_bytes = (self.free_bytes()?).saturating_sub(self.planned_bytes.load(Relaxed));
        Ok(if self.is_short() { 0 } else { room_bytes })
    }

    pub(crate) fn reader_bytes(&self) -> u64 {
        self.reader_bytes.load(Relaxed)
    }

    /// Returns the space that a hidden limit leaves, and forgets a limit that no longer holds.
    pub(crate) fn bytes_below_limit(&self, now: Instant) -> u64 {
        if self.limit().is_none() {
            return u64::MAX;
        }
        let used_bytes = self.used_bytes();
        let mut limit = self.limit();
        let forgotten = limit.take_if(|it| {
            now >= it.refused_at + LIMIT_LIFETIME
                || used_bytes > it.bytes.saturating_add(it.doubt_bytes) + it.bytes / 8
        });
        if forgotten.is_some() {
            let path = self.directory.display();
            info!(%path, "the node trusts the free space that this disk reports again");
        }
        limit.map_or(u64::MAX, |it| it.bytes.saturating_sub(used_bytes))
    }

    fn used_bytes(&self) -> u64 {
        tree_bytes(&self.directory) + self.reader_bytes()
    }

    fn limit(&self) -> MutexGuard<'_, Option<HiddenLimit>> {
        lock(&self.limit)
    }
}

impl ReaderSpace {
    pub(crate) fn new(space: &Arc<Space>) -> ReaderSpace {
        ReaderSpace {
            space: Arc::clone(space),
            bytes: 0,
        }
    }

    pub(crate) fn set(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        (self.space.reader_bytes).fetch_add(bytes.wrapping_sub(before), Relaxed);
    }
}

impl Drop for ReaderSpace {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A crash can leave an empty file here, which the next call uses again.
fn create_and_unlink(directory: &Path) -> io::Result<File> {
    static NAME_IN_USE: Mutex<()> = Mutex::new(());
    let _in_use = lock(&NAME_IN_USE);
    let (path, mut options) = (directory.join(PASSING_NAME), File::options());
    options.read(true).write(true).create(true).truncate(true);
    let file = options.mode(0o600).open(&path)?;
    fs::remove_file(path).map(|()| file)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the space of all files below a directory. A file that vanishes meanwhile counts as none.
fn tree_bytes(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => tree_bytes(&entry.path()),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Writes bytes that no file system compresses.
    fn write(path: &Path, mib: u64) {
        let mut bytes = vec![0; (mib * MIB) as usize];
        getrandom::fill(&mut bytes).expect("random bytes");
        fs::write(path, bytes).expect("room");
    }

    fn free_mib(space: &Space) -> u64 {
        (space.free_bytes().expect("a directory") + MIB / 2) / MIB
    }

    #[test]
    fn a_refused_write_limits_the_directory_to_its_size() {
        for kind in [io::ErrorKind::QuotaExceeded, io::ErrorKind::StorageFull] {
            let dir = tempfile::tempdir().expect("a directory");
            let (space, snapshot) = (Space::of(dir.path()), dir.path().join("snapshots/1"));
            fs::create_dir(dir.path().join("snapshots")).expect("room");
            write(&snapshot, 3);
            let mut reader = ReaderSpace::new(&space);
            reader.set(2 * MIB);
            space.note_failure(&kind.into(), 100);
            assert_eq!(free_mib(&space), 0);
            fs::remove_file(&snapshot).expect("removed");
            drop(reader);
            assert_eq!(free_mib(&space), 5);

            // Somebody has raised the quota.
            write(&snapshot, 8);
            assert!(free_mib(&space) > 8);
        }
    }

    #[test]
    fn a_limit_is_forgotten_if_no_write_meets_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let space = Space::of(dir.path());
        space.note_failure(&io::ErrorKind::QuotaExceeded.into(), 100);
        let now = Instant::now();
        assert_eq!(space.bytes_below_limit(now + LIMIT_LIFETIME / 2), 0);
        assert_eq!(space.bytes_below_limit(now + LIMIT_LIFETIME), u64::MAX);
    }

    #[test]
    fn a_write_that_has_met_a_probe_is_repeated_and_reveals_no_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let (space, mut count) = (Space::of(dir.path()), 0);
        let write = || {
            count += 1;
            if count > 1 {
                return Ok(());
            }
            let _ = space.can_reserve(MIB);
            Err(io::ErrorKind::QuotaExceeded.into())
        };
        space.write(100, write).expect("the second attempt");
        assert!(space.limit().is_none());
        let refused = space.write(100, || Err::<(), _>(io::ErrorKind::QuotaExceeded.into()));
        assert!(refused.is_err() && space.limit().is_some());
    }

    #[test]
    fn a_temporary_file_has_no_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let _file = Space::of(dir.path()).create_unnamed().expect("a file");
        let _portable = create_and_unlink(dir.path()).expect("a file");
        assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 0);
    }

    #[test]
    fn other_errors_and_a_lack_that_the_disk_reports_reveal_no_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let space = Space::of(dir.path());
        space.note_failure(&io::ErrorKind::PermissionDenied.into(), 100);
        space.note_failure(&io::ErrorKind::StorageFull.into(), u64::MAX / 2);
        assert!(space.limit().is_none());
    }
}
