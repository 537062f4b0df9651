//! The threads that write, read and watch the spill files. None starts before it is needed.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, Thread, ThreadId};
use std::time::{Duration, Instant};

use kv::{FileRange, Spill, SpillDisk, SpillHealth, SpillState};
use mio::Waker;
use rustix::io::Errno;
use tracing::{error, info, warn};

use super::files::Files;
use crate::os::{EXIT_FAILURE, allocator, host, stderr};

/// The most reads at a time.
const READERS_MAX: usize = 32;

const STACK_BYTES: usize = 128 << 10;

/// The time between two checks of the space and of hung calls, and between two attempts at a write.
const POLL: Duration = Duration::from_millis(500);

/// The time for which a load waits for free memory to return, before it gives up.
const PURGE_PATIENCE: Duration = Duration::from_secs(1);

/// The time after which a read tries again to get a descriptor.
const DESCRIPTOR_POLL: Duration = Duration::from_millis(10);

/// The usual time of a read from which the disk is slow, and the time of any call from which it hangs.
const SLOW_US: u64 = 20_000;
const HUNG_US: u64 = 2_000_000;

/// A larger read is timed as several.
const USUAL_READ_BYTES_MAX: u32 = 256 << 10;

/// The times for which the status names slow reads, and the damage that has ended the previous process.
const SLOW_SHOWN: Duration = Duration::from_secs(10);
const DAMAGE_SHOWN: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) files: Files,
    /// `memory-reserve`, if it is set.
    pub(super) reserve_bytes: Option<u64>,
    /// The time of one call that ends the process. `None` in a tool, for which no client waits.
    pub(super) patience: Option<Duration>,
    pub(super) was_damaged: bool,
}

#[derive(Debug)]
pub(super) struct Threads {
    pub(super) settings: Settings,
    this: Weak<Threads>,
    spill: OnceLock<Weak<Spill>>,
    pub(super) reactor: OnceLock<(ThreadId, Arc<Waker>)>,
    started: Instant,
    is_closed: AtomicBool,
    writer: OnceLock<Thread>,
    reader_count: AtomicUsize,
    /// The reads that no thread has taken, and the threads that wait for one.
    queue: Mutex<(usize, usize)>,
    has_reads: Condvar,
    calls: Mutex<Calls>,
}

/// The running calls, and the outcome of the earlier ones.
#[derive(Debug, Default)]
struct Calls {
    /// The start of each read, by its number.
    reads: BTreeMap<u64, Instant>,
    read_count: u64,
    last_read: Option<Instant>,
    write: Option<Instant>,
    /// Its state tells only how the last write has ended.
    health: SpillHealth,
}

impl Threads {
    pub(super) fn new(settings: Settings) -> (Arc<Threads>, Arc<Spill>) {
        let threads = Arc::new_cyclic(|this| Threads {
            settings,
            this: this.clone(),
            spill: OnceLock::new(),
            reactor: OnceLock::new(),
            started: Instant::now(),
            is_closed: AtomicBool::new(false),
            writer: OnceLock::new(),
            reader_count: AtomicUsize::new(0),
            queue: Mutex::default(),
            has_reads: Condvar::new(),
            calls: Mutex::default(),
        });
        let spill = Spill::new(threads.clone());
        threads.spill.get_or_init(|| Arc::downgrade(&spill));
        (threads, spill)
    }

    /// Lets the threads end, and does not wait for them, because the disk may hang.
    pub(super) fn close(&self) {
        let _queue = lock(&self.queue);
        self.is_closed.store(true, Relaxed);
        self.has_reads.notify_all();
    }

    fn spill(&self) -> Option<Arc<Spill>> {
        self.spill
            .get()
            .filter(|_| !self.is_closed.load(Relaxed))?
            .upgrade()
    }

    fn spawn(&self, name: &str, run: fn(&Threads)) -> io::Result<Thread> {
        let this = self.this.upgrade().expect("the caller holds it");
        let builder = thread::Builder::new()
            .name(name.into())
            .stack_size(STACK_BYTES);
        Ok(builder.spawn(move || run(&this))?.thread().clone())
    }

    /// Returns the writer. The first call starts one thread of each kind.
    fn writer(&self) -> &Thread {
        self.writer.get_or_init(|| {
            let started = (self.spawn("spill-watch", Threads::watch))
                .and_then(|_| self.spawn("spill-read", Threads::serve_reads))
                .and_then(|_| self.spawn("spill-write", Threads::serve_writes));
            started.unwrap_or_else(|error| {
                self.exit(&format!(
                    "cannot start a thread for the spill files: {error}; raise the limit of tasks"
                ))
            })
        })
    }

    fn serve_writes(&self) {
        while let Some(spill) = self.spill() {
            let (free_bytes, has_written) = (
                self.settings.files.free_bytes().unwrap_or(0),
                spill.write_next(),
            );
            let mut calls = lock(&self.calls);
            calls.health.free_bytes = free_bytes;
            if !spill.has_excess() {
                calls.health.state = SpillState::Ok;
            }
            let has_failed = !calls.health.state.takes_writes();
            drop((calls, spill));
            if has_failed {
                thread::sleep(POLL);
            } else if !has_written {
                thread::park_timeout(POLL);
            }
        }
    }

    fn serve_reads(&self) {
        loop {
            let mut queue = lock(&self.queue);
            queue.1 += 1;
            let waited =
                (self.has_reads).wait_while(queue, |it| it.0 == 0 && !self.is_closed.load(Relaxed));
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
            *queue = (queue.0.saturating_sub(1), queue.1 - 1);
            drop(queue);
            let Some(spill) = self.spill() else { return };
            spill.read_next();
        }
    }

    /// Ends a node whose disk hangs. A paused write cannot be taken back, so its clients would wait for ever.
    fn watch(&self) {
        while let Some(patience) = self
            .settings
            .patience
            .filter(|_| !self.is_closed.load(Relaxed))
        {
            // Counting the checks, and not the time, spares a process that was stopped as a whole.
            let oldest = lock(&self.calls).oldest();
            let hangs = (0..patience.as_millis().div_ceil(POLL.as_millis())).all(|_| {
                thread::sleep(POLL);
                oldest.is_some() && lock(&self.calls).oldest() == oldest
            });
            if hangs && !self.is_closed.load(Relaxed) {
                let (path, seconds) = (self.settings.files.directory.display(), patience.as_secs());
                self.exit(&format!("the disk of {path} has not answered for {seconds} s; check it, or set another spill-dir"));
            }
        }
    }

    fn exit(&self, reason: &str) -> ! {
        match self.settings.patience {
            Some(_) => error!("{reason}; this node stops, and loses no data"),
            None => {
                eprintln!("error: {reason}; the command has not finished");
                let _ = std::fs::remove_dir_all(&self.settings.files.directory);
            }
        }
        stderr::flush_and_exit(EXIT_FAILURE)
    }
}

impl SpillDisk for Threads {
    fn write(&self, blocks: &[(FileRange, &[u8])], grows: bool) -> bool {
        self.writer();
        lock(&self.calls).write = Some(Instant::now());
        let written = self.settings.files.write(blocks, grows);
        let state = match &written {
            Ok(()) => SpillState::Ok,
            Err(error) if vfs::is_no_space(error) => SpillState::Full,
            Err(_) => SpillState::Failing,
        };
        let mut calls = lock(&self.calls);
        calls.write = None;
        let is_news = std::mem::replace(&mut calls.health.state, state) != state;
        drop(calls);
        let path = self.settings.files.directory.display();
        match &written {
            _ if !is_news => {}
            Ok(()) => info!("{path} takes data again"),
            Err(error) if self.settings.patience.is_some() => {
                warn!("cannot write to {path}, so data stays in memory: {error}")
            }
            Err(error) => eprintln!(
                "warning: cannot write to {path}, so data stays in memory: {error}; set TMPDIR to a disk with room"
            ),
        }
        written.is_ok()
    }

    fn read(&self, range: FileRange, mut buffer: Vec<u8>) -> Result<Vec<u8>, String> {
        let is_stall = self
            .reactor
            .get()
            .is_some_and(|it| it.0 == thread::current().id());
        let number = lock(&self.calls).begin_read(is_stall);
        let read = loop {
            match self.settings.files.read(range, &mut buffer) {
                Err(error)
                    if matches!(
                        Errno::from_io_error(&error),
                        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
                    ) =>
                {
                    thread::sleep(DESCRIPTOR_POLL)
                }
                read => break read,
            }
        };
        lock(&self.calls).end_read(number, range);
        read.map(|()| buffer).map_err(|error| error.to_string())
    }

    fn punch_holes(&self, ranges: &[FileRange]) {
        lock(&self.calls).write = Some(Instant::now());
        // Pages that stay are used again, or removed with their file.
        let _ = self.settings.files.punch_holes(ranges);
        lock(&self.calls).write = None;
    }

    fn remove(&self, file: u32) {
        if !self.is_closed.load(Relaxed) {
            self.settings.files.remove(file);
        }
    }

    fn wake_reader(&self) {
        let mut queue = lock(&self.queue);
        queue.0 += 1;
        let lacks_thread = queue.0 > queue.1;
        drop(queue);
        self.has_reads.notify_one();
        if lacks_thread && self.reader_count.fetch_add(1, Relaxed) + 1 < READERS_MAX {
            // The first reader exists since the first write.
            let _ = self.spawn("spill-read", Threads::serve_reads);
        }
    }

    fn wake_reactor(&self) {
        // Without this, the reactor goes on at its next tick.
        let _ = self.reactor.get().map(|(_, waker)| waker.wake());
    }

    fn wake_writer(&self) {
        self.writer().unpark();
    }

    fn stop(&self, range: FileRange, reason: &str) -> ! {
        // A thread that outlives its node or tool finds the files gone, and nobody waits for it.
        while self.is_closed.load(Relaxed) {
            thread::park();
        }
        self.settings.files.note_damage();
        let (path, offset) = (self.settings.files.path(range.file), range.offset);
        self.exit(&format!("cannot read the block at byte {offset} of {}: {reason}; check that disk, and start again", path.display()))
    }

    fn health(&self) -> SpillHealth {
        self.writer();
        let calls = lock(&self.calls);
        let age_us =
            |start: Option<&Instant>| start.map_or(0, |it| it.elapsed().as_micros() as u64);
        let (read_wait_us, write_wait_us) = (
            age_us(calls.reads.values().next()),
            age_us(calls.write.as_ref()),
        );
        let is_slow = calls.health.read_us >= SLOW_US
            && calls.last_read.is_some_and(|it| it.elapsed() < SLOW_SHOWN);
        let state = match calls.health.state {
            SpillState::Ok if read_wait_us.max(write_wait_us) >= HUNG_US => SpillState::Hung,
            SpillState::Ok
                if self.settings.was_damaged && self.started.elapsed() < DAMAGE_SHOWN =>
            {
                SpillState::Damaged
            }
            SpillState::Ok if is_slow => SpillState::Slow,
            state => state,
        };
        SpillHealth {
            state,
            read_wait_us,
            write_wait_us,
            ..calls.health
        }
    }

    fn is_memory_short(&self) -> bool {
        let is_short = host::memory_sample(self.settings.reserve_bytes).calls_for_spilling();
        if is_short {
            allocator::purge();
        }
        is_short
    }

    fn is_memory_critical(&self) -> bool {
        host::memory_sample(self.settings.reserve_bytes).is_critical()
    }

    fn stop_if_out_of_memory(&self) {
        let mut sample = host::memory_sample(self.settings.reserve_bytes);
        // A load can outrun the return of the memory that the old data had.
        let began = Instant::now();
        while sample.is_used_up() && began.elapsed() < PURGE_PATIENCE {
            allocator::purge();
            thread::sleep(PURGE_PATIENCE / 50);
            sample = host::memory_sample(self.settings.reserve_bytes);
        }
        if sample.is_used_up() {
            let (mib, path) = (
                sample.resident_bytes >> 20,
                self.settings.files.directory.display(),
            );
            self.exit(&format!("the data does not fit into the memory: this process has {mib} MiB, and can move no more to {path}; add memory, or space on that disk"));
        }
    }
}

impl Calls {
    fn begin_read(&mut self, is_stall: bool) -> u64 {
        self.health.stall_count += u64::from(is_stall);
        self.read_count += 1;
        self.reads.insert(self.read_count, Instant::now());
        self.read_count
    }

    fn end_read(&mut self, number: u64, range: FileRange) {
        const WEIGHT: u64 = 16;
        let took_us = self
            .reads
            .remove(&number)
            .map_or(0, |it| it.elapsed().as_micros() as u64);
        let took_us = took_us / u64::from(range.length.div_ceil(USUAL_READ_BYTES_MAX));
        // One late read makes no slow disk.
        let took_us = took_us.min(4 * self.health.read_us.max(SLOW_US));
        self.health.read_us = (self.health.read_us * (WEIGHT - 1) + took_us) / WEIGHT;
        self.last_read = Some(Instant::now());
    }

    fn oldest(&self) -> Option<Instant> {
        self.reads.values().take(1).copied().chain(self.write).min()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
