//! The disk thread. It does all I/O on the log, so the reactor never waits for a disk.
//!
//! # Group commit
//! The reactor keeps submitting writes during a sync. The thread then handles them together, with
//! one append, one sync and one completion. Batches grow with load, and a lone write is not
//! delayed.
//!
//! # Waking up
//! A wake-up costs a system call and a context switch, so each side is woken only if it has
//! announced that it sleeps. The sleeper sets its flag and then checks the queue. The other side
//! fills the queue and then checks the flag. `SeqCst` or the queue's lock orders these steps, so no
//! wake-up is lost.
//!
//! # Failure
//! A failed write or sync is fatal. The contents of the disk are unknown, and a retry can report
//! success for lost data (Rebello et al., USENIX ATC 2020). The process logs one line and exits
//! without sending anything more.
//!
//! # A full disk
//! A full disk is not a failure, because nothing was written. The thread holds the write until
//! there is space. Meanwhile the replica refuses new writes and serves reads.
//!
//! A held write blocks later ones, including votes. The thread therefore reports low space before
//! it runs out, and at startup before anything else. The replica then submits only small records,
//! for which the log reserves room. On a copy-on-write file system, even a write to an allocated
//! segment can lack space. The thread then reports a full disk and waits inside that write.
//!
//! # Damage
//! When idle, the thread rereads the log at a limited rate. If it finds corruption the node stops,
//! while its peers still have good copies.

mod ballast;
mod guarded;
mod spare;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mio::Waker;
use raft::{Entry, GroupId, ReadEntries, ReadRequestId, WriteId};
use replica::{Write, storage};
use thiserror::Error;
use tracing::{error, info, warn};
use wal::format::record_bytes;
use wal::{Record, RecordKind, Space, Wal, WalError};

pub(crate) use crate::disk::guarded::GuardedVfs;
use crate::disk::spare::{SpareTime, Step};
use crate::metrics::DiskMetrics;

/// The interval between space checks while the disk is low.
const SPACE_POLL: Duration = Duration::from_millis(250);

/// Syncs slower than this are logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// A report from the disk thread.
#[derive(Debug)]
pub(crate) enum Completion {
    /// This write and all before it are durable.
    Persisted(WriteId),
    EntriesRead(ReadRequestId, Vec<Entry>),
    /// The disk became low on space, or recovered.
    Space {
        is_low: bool,
    },
    /// Bytes of entries that the log still takes while the disk is short of space.
    Room(u64),
    /// The log is unusable. Sent only with [`OnFailure::Report`].
    Failed(DiskError),
}

/// A fatal error of the disk thread.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DiskError {
    #[error("{}: {source}", dir.display())]
    Wal { dir: PathBuf, source: WalError },
    /// A log record is not a valid entry.
    #[error("{}: {source}", dir.display())]
    Record {
        dir: PathBuf,
        source: storage::StorageError,
    },
}

impl DiskError {
    /// Returns true if the log is corrupt, in which case a restart would fail too.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            DiskError::Wal {
                source: WalError::Damaged(_),
                ..
            }
        )
    }
}

/// The reaction to an unusable log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// Exits at once, without sending buffered replies. Production uses this.
    Exit,
    /// Tell the reactor, which ends its loop. For tests that run several nodes in one process.
    Report,
}

/// An open log and its settings.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) wal: Wal,
    pub(crate) vfs: GuardedVfs,
    /// Used in messages.
    pub(crate) dir: PathBuf,
    /// The group whose entries are read back.
    pub(crate) group: GroupId,
    /// Zero disables scrubbing.
    pub(crate) scrub_bytes_per_second: u64,
}

/// The reactor's handle to the disk thread.
#[derive(Debug)]
pub(crate) struct Disk {
    shared: Arc<Shared>,
    vfs: GuardedVfs,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    inbox: Mutex<Inbox>,
    /// Signalled when the inbox is filled while the thread sleeps.
    filled: Condvar,
    completions: Mutex<Vec<Completion>>,
    /// True while the reactor is in its poll or about to enter it.
    is_reactor_asleep: AtomicBool,
    /// The space state last reported to the reactor.
    is_low: AtomicBool,
    /// The log's size on disk, for INFO.
    log_bytes: AtomicU64,
    /// The number of log syncs.
    syncs: Arc<AtomicU64>,
    waker: Arc<Waker>,
}

#[derive(Debug, Default)]
struct Inbox {
    writes: Vec<Write>,
    reads: Vec<ReadEntries>,
    is_thread_asleep: bool,
    is_closed: bool,
}

struct DiskThread {
    shared: Arc<Shared>,
    wal: Wal,
    dir: PathBuf,
    /// The segment that was written to last.
    segment: u64,
    group: GroupId,
    on_failure: OnFailure,
    metrics: DiskMetrics,
    /// Writes that are not yet on disk. They outlast a turn only while the disk is full.
    writes: VecDeque<Write>,
    reads: Vec<ReadEntries>,
    /// A reused buffer.
    records: Vec<Record>,
    spare: SpareTime,
}

/// The thread's next task.
#[derive(PartialEq, Eq)]
enum Work {
    /// Handle new or held requests.
    Requests,
    /// Do background work.
    Spare,
    /// Exit: all requests are done and no more will come.
    End,
}

/// The outcome of an attempt to write.
enum Progress {
    Done,
    /// Some writes are held until there is space.
    Held,
}

impl Disk {
    /// Starts the thread, which owns the log from then on.
    pub(crate) fn start(
        log: Log,
        waker: Arc<Waker>,
        on_failure: OnFailure,
        metrics: DiskMetrics,
    ) -> io::Result<Disk> {
        let shared = Arc::new(Shared {
            inbox: Mutex::new(Inbox::default()),
            filled: Condvar::new(),
            completions: Mutex::new(Vec::new()),
            is_reactor_asleep: AtomicBool::new(false),
            is_low: AtomicBool::new(false),
            log_bytes: AtomicU64::new(0),
            syncs: Arc::default(),
            waker,
        });
        let mut disk_thread = DiskThread {
            shared: Arc::clone(&shared),
            wal: log.wal,
            dir: log.dir,
            segment: 0,
            group: log.group,
            on_failure,
            metrics,
            writes: VecDeque::new(),
            reads: Vec::new(),
            records: Vec::new(),
            spare: SpareTime::new(log.scrub_bytes_per_second, Instant::now()),
        };
        log.vfs.begin_serving();
        let (waiter, dir) = (Arc::clone(&shared), disk_thread.dir.clone());
        disk_thread
            .wal
            .wait_for_space_with(move || waiter.wait_for_space(&dir));
        // Report space first, so the replica accepts no write that would not fit.
        let is_low = disk_thread.wal.space() == Space::Low;
        disk_thread.say_space(is_low);
        let thread = thread::Builder::new()
            .name("disk".into())
            .spawn(move || disk_thread.run())?;
        Ok(Disk {
            shared,
            vfs: log.vfs,
            thread: Some(thread),
        })
    }

    /// Submits writes, in order, and read requests. Both vectors are emptied and keep their
    /// capacity.
    pub(crate) fn submit(&mut self, writes: &mut Vec<Write>, reads: &mut Vec<ReadEntries>) {
        if writes.is_empty() && reads.is_empty() {
            return;
        }
        let mut inbox = lock(&self.shared.inbox);
        inbox.writes.append(writes);
        inbox.reads.append(reads);
        let is_asleep = inbox.is_thread_asleep;
        drop(inbox);
        if is_asleep {
            self.shared.filled.notify_one();
        }
    }

    /// Moves new completions into `completions`.
    pub(crate) fn completions(&mut self, completions: &mut Vec<Completion>) {
        completions.append(&mut lock(&self.shared.completions));
    }

    /// Announces that the reactor will sleep. Returns false if a completion is waiting.
    pub(crate) fn before_sleep(&mut self) -> bool {
        self.shared.is_reactor_asleep.store(true, Ordering::SeqCst);
        lock(&self.shared.completions).is_empty()
    }

    pub(crate) fn after_sleep(&mut self) {
        self.shared.is_reactor_asleep.store(false, Ordering::SeqCst);
    }

    /// Returns the log's size on disk.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.shared.log_bytes.load(Ordering::Relaxed)
    }

    /// Announces a snapshot of a state of this size, which may need the reserved space.
    pub(crate) fn expect_snapshot(&self, state_bytes: u64) {
        self.vfs.expect_snapshot(state_bytes);
    }

    /// Returns the sync counter, which lets other users of the disk yield to the log.
    pub(crate) fn syncs(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.syncs)
    }

    /// Ends the thread after everything handed over is durable.
    pub(crate) fn close(mut self) {
        self.close_and_join();
    }

    fn close_and_join(&mut self) {
        lock(&self.shared.inbox).is_closed = true;
        self.vfs.end_serving();
        self.shared.filled.notify_one();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            error!("the disk thread ended with an internal error");
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.close_and_join();
        }
    }
}

impl Shared {
    /// Tells the reactor and the operator about the disk's space. Returns false if they know already.
    fn set_low(&self, is_low: bool, dir: &Path) -> bool {
        if self.is_low.swap(is_low, Ordering::Relaxed) == is_low {
            return false;
        }
        let dir = dir.display();
        if is_low {
            error!(dir = %dir, "the disk is full: free space on it; writes need a majority of nodes with space");
        } else {
            info!(dir = %dir, "the disk has space again: writes are accepted");
        }
        self.complete(Completion::Space { is_low });
        true
    }

    /// Pauses a write that found no space. Returns false if the node stops.
    fn wait_for_space(&self, dir: &Path) -> bool {
        self.complete(Completion::Room(0));
        self.set_low(true, dir);
        thread::sleep(SPACE_POLL);
        !lock(&self.inbox).is_closed
    }

    fn complete(&self, completion: Completion) {
        lock(&self.completions).push(completion);
        if self.is_reactor_asleep.swap(false, Ordering::SeqCst)
            && let Err(error) = self.waker.wake()
        {
            error!(%error, "the reactor cannot be woken");
        }
    }
}

impl DiskThread {
    fn run(mut self) {
        if let Err(failure) = self.serve() {
            self.fail(failure);
        }
    }

    fn serve(&mut self) -> Result<(), DiskError> {
        loop {
            match self.take_work() {
                Work::Requests => {
                    let progress = self.write_all()?;
                    self.read_all()?;
                    // While space is low, remove old segments as soon as possible.
                    if self.is_low() {
                        self.spare.must_remove();
                    }
                    self.late_steps()?;
                    let is_low =
                        matches!(progress, Progress::Held) || self.wal.space() == Space::Low;
                    if self.wal.is_latched() {
                        return Err(self.wal_error(WalError::Latched));
                    }
                    self.say_space(is_low);
                }
                Work::Spare => self.spare_step()?,
                Work::End => break,
            }
        }
        // Writes still held for lack of space were never acknowledged, so they may be dropped.
        self.wal.sync().map_err(|source| self.wal_error(source))
    }

    /// Takes all submitted requests. Sleeps while there is nothing to do.
    fn take_work(&mut self) -> Work {
        let mut inbox = lock(&self.shared.inbox);
        loop {
            if !inbox.writes.is_empty() || !inbox.reads.is_empty() {
                self.writes.extend(inbox.writes.drain(..));
                self.reads.append(&mut inbox.reads);
                return Work::Requests;
            }
            if inbox.is_closed {
                return Work::End;
            }
            let spare_in = self.spare.wait(Instant::now());
            if spare_in == Some(Duration::ZERO) {
                return Work::Spare;
            }
            inbox.is_thread_asleep = true;
            let poll_in = self.is_low().then_some(SPACE_POLL);
            let Some(wake_in) = spare_in.into_iter().chain(poll_in).min() else {
                let waited = self.shared.filled.wait(inbox);
                inbox = waited.unwrap_or_else(PoisonError::into_inner);
                inbox.is_thread_asleep = false;
                continue;
            };
            let waited = self.shared.filled.wait_timeout(inbox, wake_in);
            let (woken, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            inbox = woken;
            if timeout.timed_out() && self.is_low() {
                inbox.is_thread_asleep = false;
                return Work::Requests;
            }
            inbox.is_thread_asleep = false;
        }
    }

    /// Appends all writes together if they fit. Otherwise appends them one by one until space runs
    /// out.
    fn write_all(&mut self) -> Result<Progress, DiskError> {
        let Some(last) = self.writes.back().map(|write| write.id) else {
            return Ok(Progress::Done);
        };
        let is_sync_wanted = self.writes.iter().any(|write| write.sync);
        self.records.clear();
        for write in &self.writes {
            self.records.extend(write.records.iter().cloned());
        }
        match self.wal.append(&self.records) {
            Ok(()) => {
                self.writes.clear();
                self.metrics.observe_batch(&self.records);
                if has_base(&self.records) {
                    self.spare.may_remove();
                }
                let bytes = self.records.iter().map(|record| record.body.len() as u64);
                self.spare.written(bytes.map(record_bytes).sum());
                self.records.clear();
                self.sync_and_report(is_sync_wanted, last)?;
                Ok(Progress::Done)
            }
            Err(WalError::Full) => self.write_singly(),
            Err(source) => Err(self.wal_error(source)),
        }
    }

    fn write_singly(&mut self) -> Result<Progress, DiskError> {
        self.records.clear();
        while let Some(write) = self.writes.front() {
            match self.wal.append(&write.records) {
                Ok(()) => {
                    let (id, sync) = (write.id, write.sync);
                    if has_base(&write.records) {
                        self.spare.may_remove();
                    }
                    self.writes.pop_front();
                    self.sync_and_report(sync, id)?;
                }
                Err(WalError::Full) => return Ok(Progress::Held),
                Err(source) => return Err(self.wal_error(source)),
            }
        }
        Ok(Progress::Done)
    }

    fn sync_and_report(&mut self, is_sync_wanted: bool, last: WriteId) -> Result<(), DiskError> {
        if is_sync_wanted {
            let started = Instant::now();
            self.wal.sync().map_err(|source| self.wal_error(source))?;
            let took = started.elapsed();
            self.shared.syncs.fetch_add(1, Ordering::Relaxed);
            self.metrics.observe_sync(took);
            if took >= SLOW_SYNC {
                warn!(
                    millis = took.as_millis() as u64,
                    "the disk is slow: one sync took long"
                );
            }
        }
        let (segment, _) = self.wal.position();
        if segment != self.segment {
            self.segment = segment;
            self.spare.may_remove();
            self.publish_size();
        }
        self.complete(Completion::Persisted(last));
        Ok(())
    }

    fn read_all(&mut self) -> Result<(), DiskError> {
        let mut reads = std::mem::take(&mut self.reads);
        for read in reads.drain(..) {
            let (first, last) = (read.first.0, read.last.0);
            let found = self.wal.read(self.group.0, first, last, read.bytes_max);
            let records = match found {
                // A snapshot replaced the entries after they were requested. This is not an error.
                Err(WalError::NotHeld { .. }) => Vec::new(),
                found => found.map_err(|source| self.wal_error(source))?,
            };
            let entries = records
                .into_iter()
                .map(storage::entry)
                .collect::<Result<_, _>>();
            let entries = entries.map_err(|source| DiskError::Record {
                dir: self.dir.clone(),
                source,
            })?;
            self.complete(Completion::EntriesRead(read.request, entries));
        }
        self.reads = reads;
        Ok(())
    }

    /// Does one step of background work while idle.
    fn spare_step(&mut self) -> Result<(), DiskError> {
        let step = self
            .spare
            .step(&mut self.wal, &self.metrics, Instant::now());
        if step.map_err(|source| self.wal_error(source))? == Step::NoSpace {
            self.say_space(true);
        }
        self.publish_size();
        Ok(())
    }

    /// Does overdue background work between two turns.
    fn late_steps(&mut self) -> Result<(), DiskError> {
        let now = Instant::now();
        if self.spare.is_late(now) {
            self.spare
                .late_steps(&mut self.wal, &self.metrics, now)
                .map_err(|source| self.wal_error(source))?;
            self.publish_size();
        }
        Ok(())
    }

    fn publish_size(&self) {
        let bytes = self.wal.disk_bytes();
        self.shared.log_bytes.store(bytes, Ordering::Relaxed);
        self.metrics.observe_size(bytes);
    }

    /// Reports the disk's space state to the reactor.
    fn say_space(&mut self, is_low: bool) {
        if is_low {
            // A held write blocks all later ones.
            let room = match self.writes.is_empty() {
                true => self.wal.room_for_entries(),
                false => 0,
            };
            self.complete(Completion::Room(room));
        }
        if self.shared.set_low(is_low, &self.dir) {
            self.spare.may_remove();
        }
    }

    fn is_low(&self) -> bool {
        self.shared.is_low.load(Ordering::Relaxed)
    }

    fn complete(&self, completion: Completion) {
        self.shared.complete(completion);
    }

    fn wal_error(&self, source: WalError) -> DiskError {
        DiskError::Wal {
            dir: self.dir.clone(),
            source,
        }
    }

    fn fail(&self, failure: DiskError) {
        error!("{failure}; this node stops: nothing more can be promised");
        match self.on_failure {
            OnFailure::Exit => std::process::exit(crate::error::EXIT_FAILURE),
            OnFailure::Report => self.complete(Completion::Failed(failure)),
        }
    }
}

/// Returns true if a record moves the start of the log.
fn has_base(records: &[Record]) -> bool {
    records.iter().any(|record| record.kind == RecordKind::Base)
}

/// Ignores poisoning. A panic ends a production process, and in tests the data stays consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
