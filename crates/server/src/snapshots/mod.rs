//! The threads that write, send and receive snapshots.
//!
//! Crate `replica` decides what a snapshot holds and when it is due. Crate `snapshot` defines the
//! file format. This module keeps the slow work off the reactor:
//!
//! - The **writer** ([`mod@write`]) writes snapshots at a limited rate and removes old ones. When idle
//!   it checks files for damage ([`scrub`]).
//! - The **receiver** ([`receive`]) stores, verifies and loads a leader's snapshot.
//! - One **sender** ([`send`]) runs for each peer that needs a snapshot.
//! - One **supplier** ([`supply`]) runs for each damaged peer that [fetches](mod@fetch) one at its start.
//! - The **backup reader** ([`backup`]) reads chunks for clients.
//! - The archive's threads read a file as a [`stream`].
//!
//! Each transfer has its own connection ([`mod@channel`]), so it never delays entries or heartbeats.
//! The reactor checks the greeting, then hands the socket to a thread that uses blocking I/O. The
//! reactor thus neither waits for the disk nor buffers chunks.
//!
//! A thread reports by queueing a completion and waking the reactor.
//!
//! # Order
//! A crash must never leave a log that begins after the newest snapshot. So the file first becomes
//! durable under its final name. Then the log's base becomes durable, and then segments are removed.
//!
//! A follower frees its keys, loads a received file under a temporary name, and makes it durable
//! under its final name. It then replaces the state machine and Raft's log together. Raft acknowledges
//! the snapshot only after the log's base is durable. So the log continues the snapshot or lags behind
//! it, and a starting node with a lagging log uses the snapshot.

mod backup;
mod channel;
mod deliver;
pub(crate) mod disposal;
mod fetch;
mod load;
mod pace;
mod receive;
mod scrub;
mod send;
mod start;
mod stream;
mod supply;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use gateway::{BackupAnswer, BackupRequest, ClientId};
use group::{LoadedSnapshot, Retired, Snapshot};
use kv::{OldKeys, Spill};
use mio::Waker;
use raft::{EntryId, LogIndex, NodeId, SnapshotMeta, Term};
use snapshot::{CheckedFiles, Directory, Found};
use tracing::error;

use self::channel::Stop;
use self::deliver::Delivery;
use self::receive::{Arrival, Receiving};
use self::scrub::Scrub;
use self::write::{Job, Urgency, Writing};
use crate::peer::codec::Scope;
use crate::peer::{Detached, SnapshotTarget};
use crate::space::{Needs, Space};

pub(crate) use self::fetch::{FetchError, FetchStage, Supplier, fetch};
pub use self::load::ParallelLoader;
pub(crate) use self::pace::Memory;
pub use self::start::SnapshotStartError;
pub(crate) use self::start::{Start, load, open};
pub(crate) use self::stream::SnapshotFile;

/// A snapshot becomes urgent when the log reaches this multiple of the size that triggers one.
const URGENT_PARTS: u64 = 2;

/// The interval for measuring disk usage while a file grows.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) struct SnapshotSettings {
    pub(crate) scope: Scope,
    pub(crate) compresses: bool,
    /// The rate limit for writing, counted before compression.
    pub(crate) bytes_per_second: u64,
    /// The log size that triggers a snapshot, as a percentage of the last snapshot's size.
    pub(crate) log_percent: u64,
    /// The lower bound on that log size.
    pub(crate) log_bytes_min: u64,
    /// The upper bound on that log size.
    pub(crate) log_bytes_max: u64,
    /// Additional disk space that the log uses: its retained tail, and partial or prepared
    /// segments.
    pub(crate) log_bytes_spare: u64,
    /// The rate limit for sending, per peer.
    pub(crate) send_bytes_per_second: u64,
    /// The rate limit for scrubbing. Zero disables it.
    pub(crate) scrub_bytes_per_second: u64,
}

/// A report from a snapshot thread.
#[derive(Debug)]
pub(crate) enum Completion {
    /// A snapshot is durable under its final name.
    Written {
        meta: Box<SnapshotMeta>,
        found: Box<Found>,
        uncompressed_bytes: u64,
        took: Duration,
    },
    /// Writing failed, and the partial file was removed.
    WriteFailed { reason: String },
    /// A transfer resumes with an older file.
    Sending { to: NodeId, last: EntryId },
    /// A transfer has ended.
    Sent {
        to: NodeId,
        last: EntryId,
        is_installed: bool,
    },
    /// A sender found the file unreadable, or damaged and set it aside. The transfer needs a new
    /// snapshot.
    Damaged { to: NodeId },
    /// The file is unreadable, or was damaged and set aside. A new one must be written while the
    /// state is still in memory.
    Lost { is_damage: bool },
    /// A damaged peer needs a newer snapshot than this node has.
    Wanted,
    /// The reply to a client's backup request.
    Backup {
        client: ClientId,
        answer: Result<BackupAnswer, String>,
    },
    /// A whole file has arrived, and waits to be loaded.
    Arrived {
        last: EntryId,
        /// Gets true when the old keys are freed, or false if the file is not needed.
        answer: SyncSender<bool>,
    },
    /// The file that has arrived was not loaded.
    InstallFailed,
    /// A snapshot has been received, is durable under its final name, and loaded.
    Received {
        loaded: Box<LoadedSnapshot>,
        file_bytes: u64,
        /// Signalled when the node has installed the state.
        answer: SyncSender<()>,
    },
}

/// Figures, for /metrics.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SnapshotStatistics {
    pub(crate) written: u64,
    pub(crate) write_failures: u64,
    pub(crate) last_bytes: u64,
    /// The size of the newest snapshot before compression.
    pub(crate) uncompressed_bytes: u64,
    pub(crate) last_millis: u64,
    pub(crate) last_index: u64,
    pub(crate) is_writing: bool,
    pub(crate) disk_bytes: u64,
    /// The space that removed snapshots have yet to return.
    pub(crate) disposal_bytes: u64,
    pub(crate) sent: u64,
    pub(crate) send_failures: u64,
    pub(crate) sent_bytes: u64,
    pub(crate) sending: u64,
    pub(crate) received: u64,
    pub(crate) received_bytes: u64,
    pub(crate) scrubbed_bytes: u64,
    pub(crate) damage_found: u64,
}

/// Carries completions from the threads to the reactor.
#[derive(Debug)]
struct Outbox {
    completions: Mutex<Vec<Completion>>,
    waker: Arc<Waker>,
    /// The last measured size of the snapshot directory.
    disk_bytes: AtomicU64,
    disposal_bytes: AtomicU64,
}

impl Outbox {
    fn new(waker: Arc<Waker>) -> Outbox {
        Outbox {
            completions: Mutex::default(),
            waker,
            disk_bytes: AtomicU64::new(0),
            disposal_bytes: AtomicU64::new(0),
        }
    }

    /// Measures the directory. Keeps the previous value if that fails, as it may during a rename.
    fn measure(&self, directory: &Directory) {
        if let Ok(bytes) = directory.disk_bytes() {
            self.disk_bytes.store(bytes, Ordering::Relaxed);
        }
    }

    fn complete(&self, completion: Completion) {
        lock(&self.completions).push(completion);
        if let Err(error) = self.waker.wake() {
            error!(%error, "cannot wake the reactor");
        }
    }
}

/// The reactor's handle to the snapshot threads.
pub(crate) struct Snapshots {
    settings: SnapshotSettings,
    directory: Directory,
    /// Takes the data of a received snapshot that exceeds the memory.
    spill: Arc<Spill>,
    outbox: Arc<Outbox>,
    stop: Stop,
    urgency: Arc<Urgency>,
    /// True while a load waits for the snapshot that is being written.
    is_awaited: bool,
    /// The process's memory when that snapshot began.
    resident_bytes_before: u64,
    is_disk_low: Arc<AtomicBool>,
    /// Dropped to end the thread that writes.
    jobs: Option<Sender<Job>>,
    writer: Option<JoinHandle<()>>,
    /// Dropped to end the thread that receives.
    arrivals: Option<Sender<Arrival>>,
    receiver: Option<JoinHandle<()>>,
    /// Dropped to end the thread that reads for clients.
    backups: Option<Sender<BackupRequest>>,
    backup_reader: Option<JoinHandle<()>>,
    /// Cancels the current or queued incoming transfer.
    receiving: Stop,
    /// Active outgoing transfers. Each is removed with its [`Completion`], because the replica may
    /// request the next one before the thread exits.
    sending: BTreeMap<NodeId, JoinHandle<()>>,
    /// Sender threads that have reported completion and are exiting.
    ending: Vec<JoinHandle<()>>,
    /// The last thread that answered each damaged peer.
    supplying: BTreeMap<NodeId, JoinHandle<()>>,
    checked: CheckedFiles,
    newest: Option<EntryId>,
    sent_bytes: Arc<AtomicU64>,
    received_bytes: Arc<AtomicU64>,
    scrubbed_bytes: Arc<AtomicU64>,
    statistics: SnapshotStatistics,
}

impl std::fmt::Debug for Snapshots {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Snapshots")
            .field("settings", &self.settings)
            .field("newest", &self.newest)
            .field("sending", &self.sending.keys())
            .finish_non_exhaustive()
    }
}

impl Snapshots {
    /// Starts the thread that writes. `loaded` is the last entry and the uncompressed size of the
    /// snapshot that the node has started from.
    pub(crate) fn start(
        settings: SnapshotSettings,
        directory: Directory,
        spill: Arc<Spill>,
        loaded: Option<(EntryId, u64)>,
        log_syncs: Arc<AtomicU64>,
        waker: Arc<Waker>,
    ) -> io::Result<Snapshots> {
        let outbox = Arc::new(Outbox::new(waker));
        outbox.measure(&directory);
        let (stop, urgency) = (Stop::default(), Arc::<Urgency>::default());
        let scrubbed_bytes = Arc::<AtomicU64>::default();
        let mut writing = Writing {
            disposal: disposal::Disposal::default(),
            directory: directory.clone(),
            scope: settings.scope,
            compresses: settings.compresses,
            bytes_per_second: settings.bytes_per_second,
            outbox: Arc::clone(&outbox),
            stop: stop.clone(),
            urgency: Arc::clone(&urgency),
            log_syncs,
            scrubbed_bytes: Arc::clone(&scrubbed_bytes),
        };
        let (jobs, todo): (Sender<Job>, Receiver<Job>) = channel();
        let writer = thread::Builder::new()
            .name("snapshots".into())
            .spawn(move || {
                let directory = writing.directory.clone();
                let rate = settings.scrub_bytes_per_second;
                writing.serve(todo, Scrub::new(directory, rate, Instant::now()));
            })?;
        let (newest, uncompressed_bytes) = loaded.unzip();
        let path = newest.map(|last| directory.finished_path(last.index.0, last.term.0));
        let statistics = SnapshotStatistics {
            last_bytes: path
                .and_then(|it| it.metadata().ok())
                .map_or(0, |it| it.len()),
            uncompressed_bytes: uncompressed_bytes.unwrap_or(0),
            last_index: newest.map_or(0, |last| last.index.0),
            ..SnapshotStatistics::default()
        };
        Ok(Snapshots {
            settings,
            directory,
            spill,
            outbox,
            stop: stop.clone(),
            urgency,
            is_awaited: false,
            resident_bytes_before: 0,
            is_disk_low: Arc::default(),
            jobs: Some(jobs),
            writer: Some(writer),
            arrivals: None,
            receiver: None,
            backups: None,
            backup_reader: None,
            receiving: stop.child(),
            sending: BTreeMap::new(),
            ending: Vec::new(),
            supplying: BTreeMap::new(),
            checked: CheckedFiles::default(),
            newest,
            sent_bytes: Arc::default(),
            received_bytes: Arc::default(),
            scrubbed_bytes,
            statistics,
        })
    }

    /// Hands a snapshot over to be written. `resident_bytes` is the process's present memory.
    pub(crate) fn write(&mut self, snapshot: Snapshot, resident_bytes: u64) {
        self.statistics.is_writing = true;
        (self.is_awaited, self.resident_bytes_before) = (false, resident_bytes);
        self.ask(Job::Write(Box::new(snapshot)));
    }

    /// Frees the old keys in the background, and then lets the receiver load its file. A snapshot that
    /// is being written shares those keys, so it ends first.
    pub(crate) fn free_keys(&mut self, keys: OldKeys, answer: SyncSender<bool>) {
        self.is_awaited = true;
        self.ask(Job::Free(keys, answer));
    }

    /// Frees the replaced state and removes older files in the background, after a received
    /// snapshot was installed.
    pub(crate) fn installed(&mut self, retired: Retired, last: EntryId) {
        self.ask(Job::Replaced(Box::new(retired), last));
    }

    /// Sets the bytes per second at which later snapshots are written and sent.
    pub(crate) fn set_rates(&mut self, write: u64, send: u64, scrub: u64) {
        self.settings.send_bytes_per_second = send;
        if let Some(jobs) = &self.jobs {
            // The thread ends only after `jobs` is dropped.
            let _ = jobs.send(Job::SetRates(write, scrub));
        }
    }

    /// Lifts the write rate limit while disk space is low, the log exceeds its bound, the snapshot's
    /// copies take much memory, or a load or a repair waits.
    pub(crate) fn judge_urgency(
        &mut self,
        is_disk_low: bool,
        log_disk_bytes: u64,
        memory: Memory,
        repairs: bool,
    ) {
        let bound =
            self.log_bytes_due().saturating_mul(URGENT_PARTS) + self.settings.log_bytes_spare;
        let is_writing = self.statistics.is_writing;
        let is_needed = is_writing && (self.is_awaited || memory.is_short);
        let has_copies = is_writing && memory.has_many_copies(self.resident_bytes_before);
        let is_urgent = is_disk_low || log_disk_bytes > bound || is_needed || has_copies || repairs;
        self.urgency.lifts_rate.store(is_urgent, Ordering::Relaxed);
        self.urgency
            .lifts_priority
            .store(is_needed, Ordering::Relaxed);
        self.is_disk_low.store(is_disk_low, Ordering::Relaxed);
    }

    /// Returns the free space that the log and a snapshot of `data_bytes` need.
    pub(crate) fn needs(&self, data_bytes: u64, log_disk_bytes: u64) -> Needs {
        let statistics = self.statistics();
        let (last_bytes, plain_bytes) = (statistics.last_bytes, statistics.uncompressed_bytes);
        // Data that is new since the last snapshot may not compress.
        let file_bytes = data_bytes.min(last_bytes + data_bytes.saturating_sub(plain_bytes));
        let written_bytes = statistics.disk_bytes.saturating_sub(last_bytes);
        let (due, spare) = (self.log_bytes_due(), self.settings.log_bytes_spare);
        let log_growth = (due + spare).saturating_sub(log_disk_bytes).max(due / 4);
        // The log also grows while the snapshot is written.
        let during_snapshot = |bytes: u64| bytes + bytes / 4 + spare;
        Needs {
            planned_bytes: during_snapshot(data_bytes) + log_growth,
            urgent_bytes: during_snapshot(file_bytes).saturating_sub(written_bytes),
        }
    }

    /// Returns the growth of the log after which a snapshot is due.
    fn log_bytes_due(&self) -> u64 {
        let last_bytes = self.statistics.uncompressed_bytes;
        let share = last_bytes.saturating_mul(self.settings.log_percent) / 100;
        share.clamp(self.settings.log_bytes_min, self.settings.log_bytes_max)
    }

    /// Names the file that ends at `last`, without touching the disk.
    pub(crate) fn file(&self, last: EntryId) -> SnapshotFile {
        SnapshotFile {
            directory: self.directory.clone(),
            path: self.directory.finished_path(last.index.0, last.term.0),
            bytes_per_second: self.settings.send_bytes_per_second,
            idle_max: stream::IDLE_MAX,
            is_disk_low: Arc::clone(&self.is_disk_low),
            outbox: Arc::clone(&self.outbox),
            stop: self.stop.child(),
        }
    }

    /// The last entry of the newest file.
    pub(crate) fn newest(&self) -> Option<EntryId> {
        self.newest
    }

    /// Starts sending the newest file, or resumes a partly sent one that reaches `least`. Returns
    /// false if a transfer to this peer is already running. A completion follows in either case.
    pub(crate) fn send(&mut self, target: SnapshotTarget, least: LogIndex) -> bool {
        let to = target.node;
        self.ending.retain(|thread| !thread.is_finished());
        if self.sending.contains_key(&to) {
            return false;
        }
        let outbox = Arc::clone(&self.outbox);
        let delivery = Delivery {
            directory: self.directory.clone(),
            target,
            least,
            on_older: Box::new(move |last| outbox.complete(Completion::Sending { to, last })),
            bytes_per_second: self.settings.send_bytes_per_second,
            stop: self.stop.child(),
            sent_bytes: Arc::clone(&self.sent_bytes),
            checked: self.checked.clone(),
        };
        let outbox = Arc::clone(&self.outbox);
        let spawned = thread::Builder::new()
            .name(format!("snapshot-to-{}", to.0))
            .spawn(move || {
                let completion = delivery.run();
                outbox.measure(&delivery.directory);
                outbox.complete(completion);
            });
        match spawned {
            Ok(thread) => {
                self.sending.insert(to, thread);
            }
            Err(error) => {
                error!(%error, "cannot start a thread to send a snapshot");
                self.outbox.complete(sent(to, None));
            }
        }
        true
    }

    /// Starts receiving a snapshot on `connection`. `applied` is this node's applied index.
    pub(crate) fn receive(&mut self, from: NodeId, connection: Detached, applied: LogIndex) {
        self.receiving.raise();
        self.receiving = self.stop.child();
        let arrival = Arrival {
            from,
            connection,
            applied,
            stop: self.receiving.clone(),
        };
        let arrivals = match &self.arrivals {
            Some(arrivals) => arrivals,
            None => match self.start_receiver() {
                Ok(arrivals) => self.arrivals.insert(arrivals),
                Err(error) => {
                    error!(%error, "cannot start a thread to receive a snapshot");
                    return;
                }
            },
        };
        if arrivals.send(arrival).is_err() {
            error!("the thread that receives snapshots has ended with an internal error");
        }
    }

    /// Passes a client's request to the backup reader.
    pub(crate) fn backup(&mut self, request: BackupRequest, space: &Arc<Space>) {
        let requests = match &self.backups {
            Some(requests) => requests,
            None => match self.start_backup_reader(space) {
                Ok(requests) => self.backups.insert(requests),
                Err(error) => {
                    let reason = format!("cannot start a thread to read a snapshot: {error}");
                    return self.outbox.complete(Completion::Backup {
                        client: request.client,
                        answer: Err(reason),
                    });
                }
            },
        };
        if requests.send(request).is_err() {
            error!("the thread that reads snapshots has ended with an internal error");
        }
    }

    /// Moves new completions into `completions`.
    pub(crate) fn completions(&mut self, completions: &mut Vec<Completion>) {
        let first = completions.len();
        completions.append(&mut lock(&self.outbox.completions));
        for completion in &completions[first..] {
            self.note(completion);
        }
    }

    pub(crate) fn statistics(&self) -> SnapshotStatistics {
        SnapshotStatistics {
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            scrubbed_bytes: self.scrubbed_bytes.load(Ordering::Relaxed),
            sending: self.sending.len() as u64,
            disk_bytes: self.outbox.disk_bytes.load(Ordering::Relaxed),
            disposal_bytes: self.outbox.disposal_bytes.load(Ordering::Relaxed),
            ..self.statistics
        }
    }

    /// Stops all threads. Abandons unfinished writes and sends, but keeps a partly received file.
    pub(crate) fn close(mut self) {
        self.close_and_join();
    }

    fn close_and_join(&mut self) {
        self.stop.raise_all();
        self.jobs = None;
        self.arrivals = None;
        self.backups = None;
        // Dropping the completions releases any thread that waits for an answer.
        lock(&self.outbox.completions).clear();
        let senders = std::mem::take(&mut self.sending).into_values();
        let senders = senders.chain(std::mem::take(&mut self.ending));
        let senders = senders.chain(std::mem::take(&mut self.supplying).into_values());
        let readers = self
            .receiver
            .take()
            .into_iter()
            .chain(self.backup_reader.take());
        let threads = self.writer.take().into_iter().chain(readers);
        for thread in threads.chain(senders) {
            if thread.join().is_err() {
                error!("a thread for snapshots ended with an internal error");
            }
        }
    }

    fn ask(&mut self, job: Job) {
        let is_taken = self
            .jobs
            .as_ref()
            .is_some_and(|jobs| jobs.send(job).is_ok());
        if !is_taken {
            error!("the thread that writes snapshots has ended with an internal error");
        }
    }

    fn start_backup_reader(&mut self, space: &Arc<Space>) -> io::Result<Sender<BackupRequest>> {
        let (requests, queue): (Sender<BackupRequest>, Receiver<BackupRequest>) = channel();
        let mut reader =
            backup::Reading::new(self.directory.clone(), Arc::clone(&self.outbox), space);
        let thread = thread::Builder::new()
            .name("backup".into())
            .spawn(move || reader.serve(&queue))?;
        self.backup_reader = Some(thread);
        Ok(requests)
    }

    fn start_receiver(&mut self) -> io::Result<Sender<Arrival>> {
        let (arrivals, queue): (Sender<Arrival>, Receiver<Arrival>) = channel();
        let receiving = Receiving {
            spill: Arc::clone(&self.spill),
            directory: self.directory.clone(),
            scope: self.settings.scope,
            outbox: Arc::clone(&self.outbox),
            received_bytes: Arc::clone(&self.received_bytes),
            working_interval: receive::WORKING_INTERVAL,
        };
        let thread = thread::Builder::new()
            .name("snapshot-from".into())
            .spawn(move || queue.iter().for_each(|arrival| receiving.serve(arrival)))?;
        self.receiver = Some(thread);
        Ok(arrivals)
    }

    fn note(&mut self, completion: &Completion) {
        let statistics = &mut self.statistics;
        match completion {
            Completion::Written {
                found,
                uncompressed_bytes,
                took,
                ..
            } => {
                statistics.written += 1;
                statistics.is_writing = false;
                statistics.last_bytes = found.bytes;
                statistics.uncompressed_bytes = *uncompressed_bytes;
                statistics.last_millis = took.as_millis() as u64;
                self.checked.add(found.id());
                self.set_newest(position(found.meta.term, found.meta.index));
            }
            Completion::WriteFailed { .. } => {
                statistics.write_failures += 1;
                statistics.is_writing = false;
            }
            Completion::Sent {
                to, is_installed, ..
            } => {
                match is_installed {
                    true => statistics.sent += 1,
                    false => statistics.send_failures += 1,
                }
                self.ending.extend(self.sending.remove(to));
            }
            Completion::Damaged { to } => {
                statistics.send_failures += 1;
                // Count each damaged file only once.
                statistics.damage_found += u64::from(self.newest.take().is_some());
                self.ending.extend(self.sending.remove(to));
            }
            Completion::Lost { is_damage } => {
                statistics.damage_found += u64::from(*is_damage);
                self.newest = None;
                self.checked.clear();
            }
            Completion::Backup { .. }
            | Completion::Wanted
            | Completion::Sending { .. }
            | Completion::Arrived { .. }
            | Completion::InstallFailed => {}
            Completion::Received {
                loaded, file_bytes, ..
            } => {
                statistics.received += 1;
                statistics.last_bytes = *file_bytes;
                statistics.uncompressed_bytes = loaded.bytes;
                self.set_newest(loaded.meta.last);
            }
        }
    }

    fn set_newest(&mut self, last: EntryId) {
        if self.newest.is_none_or(|newest| newest.index < last.index) {
            self.newest = Some(last);
            self.statistics.last_index = last.index.0;
        }
    }
}

impl Drop for Snapshots {
    fn drop(&mut self) {
        self.close_and_join();
    }
}

fn sent(to: NodeId, last: Option<EntryId>) -> Completion {
    Completion::Sent {
        to,
        last: last.unwrap_or(EntryId::ZERO),
        is_installed: last.is_some(),
    }
}

fn position(term: u64, index: u64) -> EntryId {
    EntryId {
        term: Term(term),
        index: LogIndex(index),
    }
}

/// Ignores poisoning. A panic ends a production process, and in tests the data stays consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
