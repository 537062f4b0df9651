//! A thread that writes snapshots, frees replaced state and scrubs files.
//!
//! It writes a frozen copy-on-write view, so the reactor never waits for it. A rate limit bounds
//! its use of disk and CPU. While the log is being written, it leaves the disk idle nine tenths of
//! the time.
//!
//! No thread can raise its priority again without privileges. So this one keeps the ordinary priority, and gives its work
//! to threads with a low one. It finishes a snapshot itself if memory waits for that.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use group::{Retired, Snapshot};
use kv::OldKeys;
use raft::EntryId;
use snapshot::{Directory, Found, Meta, Position, SnapshotError, Writer};
use tracing::{error, info, warn};

use super::channel::Stop;
use super::disposal::Disposal;
use super::pace::{Neighbour, Pace};
use super::scrub::Scrub;
use super::{Completion, MEASURE_INTERVAL, Outbox};
use crate::peer::codec::Scope;

/// The longest sleep between checks of the stop flag.
const REST_MAX: Duration = Duration::from_millis(50);

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) enum Job {
    Write(Box<Snapshot>),
    /// Sets the bytes per second for writing and for scrubbing.
    SetRates(u64, u64),
    /// Frees the keys that a received snapshot will replace, and then lets the receiver load it.
    Free(OldKeys, SyncSender<bool>),
    /// Frees the state that a received snapshot replaced, which is slow, and removes files older
    /// than this entry.
    Replaced(Box<Retired>, EntryId),
}

/// The restraints that a snapshot drops because it must end soon.
#[derive(Debug, Default)]
pub(super) struct Urgency {
    pub(super) lifts_rate: AtomicBool,
    pub(super) lifts_priority: AtomicBool,
}

/// The state of the writer thread.
pub(super) struct Writing {
    pub(super) directory: Directory,
    pub(super) disposal: Disposal,
    pub(super) scope: Scope,
    pub(super) compresses: bool,
    pub(super) bytes_per_second: u64,
    pub(super) outbox: Arc<Outbox>,
    pub(super) stop: Stop,
    pub(super) urgency: Arc<Urgency>,
    /// Counts the syncs of the log, which is on the same disk.
    pub(super) log_syncs: Arc<AtomicU64>,
    /// Bytes that scrubbing has verified.
    pub(super) scrubbed_bytes: Arc<AtomicU64>,
}

impl Writing {
    /// Runs jobs until the channel closes. Frees and scrubs files while idle.
    pub(super) fn serve(&mut self, mut todo: Receiver<Job>, mut scrub: Scrub) {
        while let Some(job) = in_background(|| self.scrub_until_job(&mut todo, &mut scrub)) {
            scrub.forget();
            self.carry_out(job, &mut scrub);
        }
    }

    fn scrub_until_job(&mut self, todo: &mut Receiver<Job>, scrub: &mut Scrub) -> Option<Job> {
        loop {
            let job = match self.disposal.wait().or(scrub.wait(Instant::now())) {
                Some(wait) => todo.recv_timeout(wait),
                None => todo.recv().map_err(RecvTimeoutError::from),
            };
            match job {
                Ok(job) => return Some(job),
                Err(RecvTimeoutError::Timeout) if self.disposal.wait().is_some() => self.dispose(),
                Err(RecvTimeoutError::Timeout) => {
                    let step = scrub.step(Instant::now());
                    self.scrubbed_bytes.fetch_add(step.bytes, Ordering::Relaxed);
                    if step.is_damage {
                        self.outbox.measure(&self.directory);
                    }
                    if step.is_lost {
                        let is_damage = step.is_damage;
                        self.outbox.complete(Completion::Lost { is_damage });
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    fn dispose(&mut self) {
        self.disposal.step();
        (self.outbox.disposal_bytes).store(self.disposal.bytes(), Ordering::Relaxed);
    }

    fn carry_out(&mut self, job: Job, scrub: &mut Scrub) {
        match job {
            Job::Free(keys, answer) => {
                drop(keys);
                // A newer connection may have replaced the receiver's.
                let _ = answer.send(true);
            }
            Job::Replaced(state, by) => {
                let mut state = Some(state);
                in_background(|| drop(state.take()));
                self.remove_replaced(by);
            }
            Job::SetRates(write_rate, scrub_rate) => {
                self.bytes_per_second = write_rate;
                scrub.set_rate(scrub_rate, Instant::now());
            }
            Job::Write(snapshot) => self.write_and_tell(*snapshot),
        }
    }

    /// Removes the files that a newer snapshot has made obsolete.
    fn remove_replaced(&mut self, by: EntryId) {
        let by = Position {
            term: by.term.0,
            index: by.index.0,
        };
        let mut disposal = Disposal::default();
        let files = self.directory.list().unwrap_or_default();
        files
            .iter()
            .filter(|it| it.0 < by.index)
            .for_each(|it| disposal.add(&it.2));
        match self.directory.remove_replaced(by) {
            Ok(paths) => {
                self.disposal = disposal;
                for path in paths {
                    info!(path = %path.display(), "an old snapshot was removed");
                }
            }
            Err(error) => warn!(%error, "old snapshots were not removed"),
        }
        self.outbox.measure(&self.directory);
    }

    fn write_and_tell(&mut self, snapshot: Snapshot) {
        // The new file may need the space.
        while self.disposal.wait().is_some() && !self.stop.is_raised() {
            self.dispose();
        }

        let started = Instant::now();
        let meta = snapshot.meta.clone();
        let last = meta.last;
        info!(
            index = last.index.0,
            term = last.term.0,
            "writing a snapshot"
        );
        match self.write(snapshot) {
            Ok((found, uncompressed_bytes)) => {
                let took = started.elapsed();
                info!(
                    index = last.index.0,
                    bytes = found.bytes,
                    uncompressed_bytes,
                    took_ms = took.as_millis() as u64,
                    path = %found.path.display(),
                    "snapshot written"
                );
                self.remove_replaced(last);
                self.outbox.complete(Completion::Written {
                    meta: Box::new(meta),
                    found: Box::new(found),
                    uncompressed_bytes,
                    took,
                });
            }
            Err(Failure::Stopped) => {}
            Err(Failure::GaveWay) => self.outbox.complete(Completion::WriteFailed {
                reason: group::GAVE_WAY.to_owned(),
            }),
            Err(Failure::File(error)) => {
                error!(index = last.index.0, "no snapshot was written: {error}");
                self.outbox.complete(Completion::WriteFailed {
                    reason: error.to_string(),
                });
            }
        }
    }

    /// Writes the file. Returns it with its size before compression.
    fn write(&self, snapshot: Snapshot) -> Result<(Found, u64), Failure> {
        let last = snapshot.meta.last;
        let meta = Meta {
            cluster: self.scope.cluster.0,
            group: self.scope.group.0,
            term: last.term.0,
            index: last.index.0,
            time_ms: snapshot.meta.time_ms,
            head: snapshot.head,
        };
        let mut writer = Writer::create(&self.directory, &meta)?;
        let mut pace = Pace::new(self.bytes_per_second, Instant::now());
        let mut log = Neighbour::new(Arc::clone(&self.log_syncs));
        let (mut told, mut measured) = (Instant::now(), Instant::now());
        let mut blocks = match self.compresses {
            true => snapshot.frozen.compressed_blocks(),
            false => snapshot.frozen.blocks(),
        };
        let mut saved_bytes = 0;
        let mut write_while = |goes_on: &dyn Fn() -> bool| {
            while goes_on()
                && let Some(block) = blocks.next()
            {
                let block = block.map_err(|kv::Revoked| Failure::GaveWay)?;
                let began = Instant::now();
                writer.block(&block)?;
                let now = Instant::now();
                // The rate also limits processor time, which follows the size before compression.
                let bytes = block.len() as u64 + (blocks.saved_bytes() - saved_bytes);
                saved_bytes = blocks.saved_bytes();
                let rest = match log.is_active(now) {
                    true => pace.moved_beside(bytes, now - began, now),
                    false => pace.moved(bytes, now),
                };
                if self.stop.is_raised() {
                    return Err(Failure::Stopped);
                }
                self.rest(rest)?;
                if measured.elapsed() >= MEASURE_INTERVAL {
                    measured = Instant::now();
                    self.outbox.measure(&self.directory);
                }
                if told.elapsed() >= PROGRESS_INTERVAL {
                    told = Instant::now();
                    info!(bytes = writer.bytes(), "still writing a snapshot");
                }
            }
            Ok(())
        };
        in_background(|| write_while(&|| !self.urgency.lifts_priority.load(Ordering::Relaxed)))?;
        write_while(&|| true)?;
        drop(blocks);
        let found = writer.finish()?;
        let uncompressed_bytes = found.bytes + saved_bytes;
        Ok((found, uncompressed_bytes))
    }

    /// Sleeps for the rate limit, unless the snapshot is urgent.
    fn rest(&self, mut rest: Duration) -> Result<(), Failure> {
        while rest > Duration::ZERO && !self.urgency.lifts_rate.load(Ordering::Relaxed) {
            let step = rest.min(REST_MAX);
            thread::sleep(step);
            rest -= step;
            if self.stop.is_raised() {
                return Err(Failure::Stopped);
            }
        }
        Ok(())
    }
}

/// Runs some work on a thread of low priority, and waits for it. Runs it here if no thread can start.
fn in_background<T: Send>(mut work: impl FnMut() -> T + Send) -> T {
    let joined = thread::scope(|scope| {
        let builder = thread::Builder::new().name("snapshots".into());
        let spawned = builder.spawn_scoped(scope, || {
            crate::os::lower_priority();
            work()
        });
        spawned.map(|it| it.join())
    });
    match joined {
        Ok(result) => result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => work(),
    }
}

enum Failure {
    Stopped,
    /// The node has revoked the snapshot's view.
    GaveWay,
    File(SnapshotError),
}

impl From<SnapshotError> for Failure {
    fn from(error: SnapshotError) -> Failure {
        Failure::File(error)
    }
}
