//! All I/O on the log.
//!
//! The reactor puts requests into an inbox, and the disk thread serves them in order. A sync can
//! take seconds, and the node must meanwhile send heartbeats and serve reads.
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
//! A leader's write commits nothing until a follower answers. So it does not wake the reactor, which
//! finds the completion when that answer arrives.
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
//! When idle, the thread rereads the log at a limited rate. If that or any other read finds damage,
//! the log gives up its segments, and the replica covers them with a snapshot. An idle or stopping
//! thread also seals the log, so that a start can tell damage to the last write from a torn write.

mod ballast;
mod bulk_reader;
mod guarded;
mod metrics;
mod read_ahead;
mod spare;
#[cfg(test)]
mod tests;
mod waits;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use group::{Write, storage};
use mio::Waker;
use raft::{Entry, GroupId, ReadEntries, ReadRequestId, WriteId};
use thiserror::Error;
use tracing::{error, info, warn};
use wal::{Wal, WalError};

pub(crate) use self::metrics::DiskMetrics;
pub(crate) use self::spare::scrub_period;
pub(crate) use crate::disk::guarded::GuardedVfs;
use crate::disk::writer::Writer;

/// The interval between space checks while the disk is low.
const SPACE_POLL: Duration = Duration::from_millis(250);

/// The time for which a stop waits for a seal, which no write depends on.
const SEAL_PATIENCE: Duration = Duration::from_secs(1);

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
    /// A repair of the log has begun, advanced or ended.
    Repair(wal::RepairState),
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
    /// Returns true if the log is corrupt. A restart then fails too, unless a snapshot covers the damage.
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
    /// False if a [`Completion::Persisted`] can wait until something else ends that poll.
    awaits_writes: AtomicBool,
    /// The space state last reported to the reactor.
    is_low: AtomicBool,
    /// True while the thread may be sealing the log.
    is_sealing: AtomicBool,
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
    /// Reads for the archive, which [`bulk_reader`] serves.
    bulk_reads: Vec<ReadEntries>,
    waits: waits::Waits,
    is_thread_asleep: bool,
    /// A new scrub rate, in bytes per second.
    scrub_rate: Option<u64>,
    is_closed: bool,
}

impl Disk {
    /// Starts the disk thread.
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
            awaits_writes: AtomicBool::new(true),
            is_low: AtomicBool::new(false),
            is_sealing: AtomicBool::new(false),
            log_bytes: AtomicU64::new(0),
            syncs: Arc::default(),
            waker,
        });
        let vfs = log.vfs.clone();
        vfs.begin_serving();
        let writer = Writer::new(log, Arc::clone(&shared), on_failure, metrics);
        let thread = thread::Builder::new()
            .name("disk".into())
            .spawn(move || writer.run())?;
        Ok(Disk {
            shared,
            vfs,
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
        inbox.waits.begin(writes);
        inbox.writes.append(writes);
        for read in reads.drain(..) {
            match archive::is_archive_read(read.request) {
                true => inbox.bulk_reads.push(read),
                false => inbox.reads.push(read),
            }
        }
        let is_asleep = inbox.is_thread_asleep;
        drop(inbox);
        if is_asleep {
            self.shared.filled.notify_one();
        }
    }

    /// Changes the scrub rate. Zero disables scrubbing.
    pub(crate) fn set_scrub_rate(&mut self, bytes_per_second: u64) {
        lock(&self.shared.inbox).scrub_rate = Some(bytes_per_second);
        self.shared.filled.notify_one();
    }

    /// Moves new completions into `completions`.
    pub(crate) fn completions(&mut self, completions: &mut Vec<Completion>) {
        completions.append(&mut lock(&self.shared.completions));
    }

    /// Announces that the reactor will sleep. Returns false if a completion is waiting.
    /// A finished write ends the sleep only with `awaits_writes`.
    pub(crate) fn before_sleep(&mut self, awaits_writes: bool) -> bool {
        (self.shared.awaits_writes).store(awaits_writes, Ordering::SeqCst);
        self.shared.is_reactor_asleep.store(true, Ordering::SeqCst);
        lock(&self.shared.completions).is_empty()
    }

    pub(crate) fn after_sleep(&mut self) {
        self.shared.is_reactor_asleep.store(false, Ordering::SeqCst);
    }

    /// Returns the number of writes that became durable, and the microseconds that they waited for that.
    pub(crate) fn waits(&self) -> (u64, u64) {
        let waits = &lock(&self.shared.inbox).waits;
        (waits.count, waits.total_us)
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
        let Some(thread) = self.thread.take() else {
            return;
        };
        let mut sealing_since = Instant::now();
        while !thread.is_finished() {
            if !self.shared.is_sealing.load(Ordering::Relaxed) {
                sealing_since = Instant::now();
            } else if sealing_since.elapsed() >= SEAL_PATIENCE {
                return warn!(
                    "the disk is slow, so this node stops without waiting for it; no acknowledged write is lost"
                );
            }
            thread::sleep(Duration::from_millis(1));
        }
        if thread.join().is_err() {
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

impl Inbox {
    fn needs_thread(&self) -> bool {
        !self.writes.is_empty()
            || !self.reads.is_empty()
            || !self.bulk_reads.is_empty()
            || self.scrub_rate.is_some()
            || self.is_closed
    }
}

impl Shared {
    /// Blocks the disk thread until it is needed, or until the timeout.
    fn sleep(&self, timeout: Duration) {
        let mut inbox = lock(&self.inbox);
        inbox.is_thread_asleep = true;
        let (mut inbox, _) = self
            .filled
            .wait_timeout_while(inbox, timeout, |inbox| !inbox.needs_thread())
            .unwrap_or_else(PoisonError::into_inner);
        inbox.is_thread_asleep = false;
    }

    /// Tells the reactor and the operator about the disk's space. Returns false if it is unchanged.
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
        let is_write = matches!(completion, Completion::Persisted(_));
        if let Completion::Persisted(write) = completion {
            lock(&self.inbox).waits.end(write);
        }
        lock(&self.completions).push(completion);
        if is_write && !self.awaits_writes.load(Ordering::SeqCst) {
            return;
        }
        if self.is_reactor_asleep.swap(false, Ordering::SeqCst)
            && let Err(error) = self.waker.wake()
        {
            error!(%error, "the reactor cannot be woken");
        }
    }
}

/// Ignores poisoning. A panic ends a production process, and in tests the data stays consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
