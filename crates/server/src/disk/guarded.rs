//! The node's view of its disk, guarded against a passing lack of space or descriptors.
//!
//! A write that finds no space is repeated with space from the ballast. The log waits when it cannot open a file for
//! lack of descriptors or kernel memory. Both are safe to repeat, because the failed call changed nothing.
//!
//! A sync that finds no space may have lost the unsynced bytes, so it is never just repeated. During a start, this
//! module keeps those bytes and writes them again. Later it only frees ballast, and the caller writes them again.
//!
//! A start that has used up the ballast waits for space in the call that failed. Starting over would raise the
//! incarnation each time, until peers accept an outdated directory.

use std::ffi::OsString;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::io::Errno;
use snapshot::format::WRITING_SUFFIX;
use tracing::{info, warn};
use vfs::{File, Lock, Vfs};
use wal::data_dir::{SNAPSHOTS_NAME, WAL_NAME};
use wal::oldest::OLDEST_NEW_NAME;

use super::SPACE_POLL;
use super::ballast::{Ballast, PIECE_BYTES, PIECES};
use crate::space::Space;

/// Pieces of ballast that log records leave for a snapshot, which lets the log be cut.
const KEPT_BY_LOG: usize = 5;

/// Pieces that snapshots leave for the small files that a start and a handshake write.
const KEPT_BY_SNAPSHOTS: usize = 2;

/// The longest segment that may use the ballast: enough for votes and the first entry of a term.
const SHORT_SEGMENT_BYTES: u64 = 16 << 10;

/// The usual size of a large write.
const WRITE_BYTES: u64 = 1 << 20;

const OPEN_PAUSE: Duration = Duration::from_millis(20);

const OPEN_SHORTAGES: &[Errno] = &[Errno::MFILE, Errno::NFILE, Errno::NOMEM];

/// A sync of a directory opens it first. Only these errors cannot come from the sync itself.
const SYNC_DIR_SHORTAGES: &[Errno] = &[Errno::MFILE, Errno::NFILE];

/// A disk with a ballast.
#[derive(Clone)]
pub(crate) struct GuardedVfs(Arc<Guard>);

struct Guard {
    inner: Arc<dyn Vfs>,
    ballast: Ballast,
    /// Learns from the writes that find no space.
    space: Arc<Space>,
    log_dir: PathBuf,
    snapshots_dir: PathBuf,
    /// True until the node serves. Meanwhile, calls wait for space.
    is_starting: AtomicBool,
    /// Called with true when the start begins to wait for space, and with false when it continues.
    report_wait: Box<dyn Fn(bool) + Send + Sync>,
    /// False while the node starts or stops. Any write may then use all the ballast.
    is_serving: AtomicBool,
    /// True if this node's next snapshot is small enough for the ballast.
    does_snapshot_fit: AtomicBool,
}

struct GuardedFile {
    inner: Box<dyn File>,
    guard: Arc<Guard>,
    pieces_kept: usize,
    /// The offset and bytes of the start's writes since the last sync. `None` if they are not all known.
    unsynced: Option<Vec<(u64, Vec<u8>)>>,
}

impl GuardedVfs {
    /// Wraps a disk without touching it.
    pub(crate) fn new(
        inner: Arc<dyn Vfs>,
        data_dir: &Path,
        report_wait: impl Fn(bool) + Send + Sync + 'static,
    ) -> GuardedVfs {
        GuardedVfs(Arc::new(Guard {
            ballast: Ballast::new(Arc::clone(&inner), data_dir),
            space: Space::of(data_dir),
            inner,
            log_dir: data_dir.join(WAL_NAME),
            snapshots_dir: data_dir.join(SNAPSHOTS_NAME),
            is_starting: AtomicBool::new(true),
            report_wait: Box::new(report_wait),
            is_serving: AtomicBool::new(false),
            does_snapshot_fit: AtomicBool::new(false),
        }))
    }

    pub(crate) fn space(&self) -> &Arc<Space> {
        &self.0.space
    }

    /// Writes the ballast, after the data directory was accepted.
    pub(super) fn begin_serving(&self) {
        if let Err(error) = self.0.ballast.refill() {
            warn!(%error, "the reserve for a full disk is incomplete");
        }
        self.0.is_starting.store(false, Ordering::Relaxed);
        self.0.is_serving.store(true, Ordering::Relaxed);
    }

    /// Notes the size of the state that the next snapshot holds. A snapshot that cannot fit gets no ballast, because
    /// other programs may take the space when it fails.
    pub(super) fn expect_snapshot(&self, state_bytes: u64) {
        let fits = state_bytes <= ((KEPT_BY_LOG - KEPT_BY_SNAPSHOTS) * PIECE_BYTES) as u64;
        self.0.does_snapshot_fit.store(fits, Ordering::Relaxed);
    }

    /// Ends all waiting, so that the disk thread can end.
    pub(super) fn end_serving(&self) {
        self.0.is_serving.store(false, Ordering::Relaxed);
    }

    /// Runs `open`. For a file of the log, repeats it until it fails with none of `shortages`.
    fn retry_on_shortage<T>(
        &self,
        path: &Path,
        shortages: &[Errno],
        mut open: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let must_wait = |error: &io::Error| {
            Errno::from_io_error(error).is_some_and(|errno| shortages.contains(&errno))
                && path.starts_with(&self.0.log_dir)
                && self.0.is_serving()
        };
        match open() {
            Err(error) if must_wait(&error) => warn!(
                path = %path.display(), %error,
                "the log cannot open a file, and writes wait: raise the limit of open files \
                 (LimitNOFILE, ulimit -n, fs.file-max) or free memory"
            ),
            result => return result,
        }
        loop {
            std::thread::sleep(OPEN_PAUSE);
            let result = open();
            if !result.as_ref().is_err_and(must_wait) {
                return result.inspect(|_| info!("the log can open files again"));
            }
        }
    }

    fn pieces_kept(&self, path: &Path) -> usize {
        if path.starts_with(&self.0.snapshots_dir) {
            let is_own = path.to_string_lossy().ends_with(WRITING_SUFFIX);
            match is_own && !self.0.does_snapshot_fit.load(Ordering::Relaxed) {
                true => PIECES,
                false => KEPT_BY_SNAPSHOTS,
            }
        } else if path.starts_with(&self.0.log_dir) && !path.ends_with(OLDEST_NEW_NAME) {
            KEPT_BY_LOG
        } else {
            0
        }
    }

    fn wrap(&self, path: &Path, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(GuardedFile {
            inner,
            guard: Arc::clone(&self.0),
            pieces_kept: self.pieces_kept(path),
            unsynced: Some(Vec::new()),
        })
    }
}

impl Guard {
    fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    fn is_starting(&self) -> bool {
        self.is_starting.load(Ordering::Relaxed)
    }

    fn with_ballast<T>(
        &self,
        pieces_kept: usize,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let pieces_kept = if self.is_serving() { pieces_kept } else { 0 };
        let noted = || self.space.write(WRITE_BYTES, &mut operation);
        self.ballast.spend_on(pieces_kept, noted)
    }

    /// Repeats `operation` with space from the ballast. A start then waits until there is space.
    fn with_space<T>(
        &self,
        pieces_kept: usize,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = self.with_ballast(pieces_kept, &mut operation);
        if result.as_ref().is_err_and(vfs::is_no_space) && self.is_starting() {
            (self.report_wait)(true);
            while result.as_ref().is_err_and(vfs::is_no_space) {
                std::thread::sleep(SPACE_POLL);
                result = operation();
            }
            (self.report_wait)(false);
        }
        result
    }

    /// Finds space for `operation` only during the start. Later, the caller handles a full disk.
    fn with_space_at_start<T>(
        &self,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        match self.is_starting() {
            true => self.with_space(0, operation),
            false => operation(),
        }
    }
}

impl std::fmt::Debug for GuardedVfs {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("GuardedVfs").finish_non_exhaustive()
    }
}

impl Vfs for GuardedVfs {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let kept = self.pieces_kept(path);
        let create = || self.0.with_space(kept, || self.0.inner.create(path));
        Ok(self.wrap(path, self.retry_on_shortage(path, OPEN_SHORTAGES, create)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = self.retry_on_shortage(path, OPEN_SHORTAGES, || self.0.inner.open(path))?;
        Ok(self.wrap(path, file))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.retry_on_shortage(path, OPEN_SHORTAGES, || self.0.inner.open_read(path))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.retry_on_shortage(path, OPEN_SHORTAGES, || self.0.inner.open_uncached(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let kept = self.pieces_kept(from);
        self.0.with_space(kept, || self.0.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.with_space_at_start(|| self.0.inner.remove(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.0.inner.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0
            .with_space_at_start(|| self.0.inner.create_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let sync = || self.0.with_space_at_start(|| self.0.inner.sync_dir(dir));
        self.retry_on_shortage(dir, SYNC_DIR_SHORTAGES, sync)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.inner.exists(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.0.with_space_at_start(|| self.0.inner.lock(path))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.0.inner.free_bytes(dir)
    }
}

impl GuardedFile {
    /// Keeps the first `count` bytes of `buffers` while the node starts. A start writes at most one segment.
    fn remember(&mut self, offset: u64, buffers: &[IoSlice<'_>], count: usize) {
        let Some(writes) = &mut self.unsynced else {
            return;
        };
        if !self.guard.is_starting() {
            self.unsynced = None;
            return;
        }
        let mut bytes = Vec::with_capacity(count);
        for buffer in buffers {
            bytes.extend_from_slice(&buffer[..buffer.len().min(count - bytes.len())]);
        }
        writes.push((offset, bytes));
    }
}

impl File for GuardedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        let write = || self.inner.write_at(offset, bytes);
        let count = self.guard.with_space(self.pieces_kept, write)?;
        self.remember(offset, &[IoSlice::new(bytes)], count);
        Ok(count)
    }

    fn write_vectored_at(&mut self, offset: u64, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        let write = || self.inner.write_vectored_at(offset, buffers);
        let count = self.guard.with_space(self.pieces_kept, write)?;
        self.remember(offset, buffers, count);
        Ok(count)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        let unsynced = self.unsynced.take().filter(|_| self.guard.is_starting());
        let mut is_repeated = false;
        let sync = || {
            if std::mem::replace(&mut is_repeated, true) {
                for (offset, bytes) in unsynced.as_ref().ok_or(io::ErrorKind::StorageFull)? {
                    self.inner.write_all_at(*offset, bytes)?;
                }
            }
            self.inner.sync_data()
        };
        match unsynced {
            Some(_) => self.guard.with_space(self.pieces_kept, sync)?,
            None => self.guard.with_ballast(self.pieces_kept, sync)?,
        }
        self.unsynced = Some(Vec::new());
        Ok(())
    }

    /// The ballast gets free space before a new segment does. So the disk counts as full until both fit.
    fn allocate(&mut self, len: u64) -> io::Result<()> {
        self.unsynced = None;
        if len <= SHORT_SEGMENT_BYTES {
            let allocate = || self.inner.allocate(len);
            return self.guard.with_space(self.pieces_kept, allocate);
        }
        self.guard.space.write(len, || {
            if self.guard.is_serving()
                && let Err(error) = self.guard.ballast.refill()
                && vfs::is_no_space(&error)
            {
                return Err(error);
            }
            self.inner.allocate(len)
        })
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.unsynced = None;
        self.inner.truncate(len)
    }

    fn forget_cached(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inner.forget_cached(offset, len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

#[cfg(test)]
mod tests {
    use vfs::{Crash, Fault, MemVfs, OperationKind};

    use super::*;

    fn full_disk() -> (MemVfs, GuardedVfs) {
        let disk = MemVfs::new(1);
        for dir in ["/data/wal", "/data/snapshots"] {
            disk.create_dir_all(dir.as_ref()).expect("room");
        }
        let guarded = GuardedVfs::new(Arc::new(disk.clone()), "/data".as_ref(), |_| ());
        guarded.begin_serving();
        disk.set_capacity(Some(disk.used_bytes()));
        (disk, guarded)
    }

    fn pieces(disk: &MemVfs) -> usize {
        disk.list("/data/reserve".as_ref()).expect("listed").len()
    }

    #[test]
    fn each_kind_of_file_leaves_ballast_for_the_more_urgent_kinds() {
        let (disk, guarded) = full_disk();
        guarded.expect_snapshot(0);
        for (path, kept) in [
            ("/data/wal/1.wal", KEPT_BY_LOG),
            ("/data/snapshots/1.writing", KEPT_BY_SNAPSHOTS),
            ("/data/IDENTITY.new", 0),
        ] {
            let mut file = guarded.create(path.as_ref()).expect("created");
            file.write_all_at(0, b"x").expect("space from the ballast");
            let too_much = vec![1; 2 * PIECES * PIECE_BYTES];
            file.write_all_at(0, &too_much).expect_err("no space");
            assert_eq!(pieces(&disk), kept, "{path}");
            disk.set_capacity(Some(disk.used_bytes()));
        }
        disk.set_capacity(None);
        let mut segment = guarded.create("/data/wal/2".as_ref()).expect("created");
        segment.allocate(1 << 20).expect("room");
        assert_eq!(pieces(&disk), PIECES);
    }

    #[test]
    fn a_snapshot_that_cannot_fit_leaves_the_ballast_alone() {
        let (disk, guarded) = full_disk();
        guarded.expect_snapshot(1 << 30);
        let file = guarded.create("/data/snapshots/1.writing".as_ref());
        file.and_then(|mut file| file.write_all_at(0, b"x"))
            .expect_err("no space");
        assert_eq!(pieces(&disk), PIECES);
    }

    #[test]
    fn a_sync_that_finds_no_space_is_not_repeated() {
        let (disk, guarded) = full_disk();
        let mut file = guarded.create("/data/wal/1".as_ref()).expect("created");
        file.write_all_at(0, b"x").expect("space from the ballast");
        disk.inject(OperationKind::Sync, 1, Fault::NoSpace);
        let error = file.sync_data().expect_err("the caller must write again");
        assert!(vfs::is_no_space(&error));
        assert_eq!(pieces(&disk), KEPT_BY_LOG);
    }

    #[test]
    fn a_start_without_ballast_waits_in_each_kind_of_call() {
        use OperationKind::*;
        for kind in [
            Create,
            Write,
            Sync,
            Rename,
            Remove,
            CreateDirectory,
            SyncDirectory,
        ] {
            let (disk, dir) = (MemVfs::new(1), Path::new("/data"));
            disk.create_dir_all(dir).expect("room");
            disk.create(&dir.join("IDENTITY.new")).expect("room");
            let (reports, reported) = std::sync::mpsc::channel();
            let report = move |is_waiting| reports.send(is_waiting).expect("received");
            let starting = GuardedVfs::new(Arc::new(disk.clone()), dir, report);
            disk.inject(kind, 1, Fault::NoSpace);
            wal::DataDir::open(Arc::new(starting), dir, 1, 1).expect("it waits");
            assert_eq!(
                Vec::from_iter(reported.try_iter()),
                [true, false],
                "{kind:?}"
            );
            disk.crash(Crash::LoseUnsynced);
            let identity = wal::data_dir::read_identity(&disk, dir).expect("intact");
            assert_eq!(identity.map(|it| it.incarnation), Some(1), "{kind:?}");
        }
    }

    #[test]
    fn a_start_writes_again_after_a_sync_without_space() {
        let (disk, _) = full_disk();
        let starting = GuardedVfs::new(Arc::new(disk.clone()), "/data".as_ref(), |_| ());
        let path = Path::new("/IDENTITY");
        let mut file = starting.create(path).expect("created");
        disk.inject(OperationKind::Write, 2, Fault::Short);
        file.write_all_at(0, b"node 1").expect("written");
        for nth in [1, 2] {
            disk.inject(OperationKind::Sync, nth, Fault::NoSpace);
        }
        file.sync_data().expect("space from the ballast");
        disk.sync_dir("/".as_ref()).expect("synced");
        disk.crash(Crash::LoseUnsynced);
        assert_eq!(disk.contents(path).expect("durable"), b"node 1");
    }
}
