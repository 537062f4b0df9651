//! The file `APPLYING`, which tells a restarted node that it keeps dying in the same log entry.
//!
//! The replica only publishes its position in memory. A thread samples that, and marks an entry in
//! the file once it has seen it twice. An entry that exhausts the memory lasts that long. A panic
//! or a failed allocation may come sooner, but ends in SIGABRT, whose handler marks the entry too.
//!
//! Apply does not store into a mapped file, as `receipt` does. Without a system call before it, such
//! a store blocks on a hung disk, and ends the process on a full copy-on-write file system.
//!
//! The file is never synced, and only causes a message. `crates/wal/FORMAT.md` has the format.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use replica::ApplyPosition;
use signal_hook::consts::{SIGABRT, SIGINT, SIGTERM};
use signal_hook::{SigId, low_level};
use tracing::{error, warn};
use wal::DumpLine;

use crate::inspect::{self, time_text};

pub(crate) const NAME: &str = "APPLYING";
const MAGIC: &[u8; 8] = b"QUORATAP";
const FILE_BYTES: usize = 36;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// After this many samples without an entry, the sampler slows down, unless a suspect entry lies ahead.
const IDLE_SAMPLES: u64 = 100;
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// The number of deaths in one entry from which the node reports it. One may be a coincidence.
const DEATHS_REPORTED: u64 = 2;

/// The most writes of the entry that the report lists.
const WRITES_SHOWN: usize = 10;

/// Keeps the file current. Dropping it counts as an orderly stop.
#[derive(Debug)]
pub(crate) struct CrashMarker {
    shared: Arc<Shared>,
    sampler: Option<JoinHandle<()>>,
    handlers: Vec<SigId>,
}

/// The content of the file. An index of 0 means no entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Marks {
    /// The entry that the writer of the file is applying.
    applying: u64,
    /// The entry in which earlier runs died, until a run gets past it.
    suspect: u64,
    deaths: u64,
}

/// The state of the sampler and the signal handlers. Its methods neither lock nor allocate.
#[derive(Debug)]
struct Shared {
    file: File,
    position: ApplyPosition,
    at_start: Marks,
    /// The `applying` of the last write.
    marked: AtomicU64,
    /// True once the node is asked to stop. A stop may end in the middle of an entry.
    is_stopping: AtomicBool,
    is_aborting: AtomicBool,
    is_dropped: AtomicBool,
}

impl CrashMarker {
    /// Opens the file in a locked data directory, and reports an entry after `applied` that has ended
    /// the node repeatedly. Returns `None` if the file cannot be kept.
    pub(crate) fn start(
        data_dir: &Path,
        position: ApplyPosition,
        applied: u64,
        has_signals: bool,
    ) -> Option<CrashMarker> {
        let path = data_dir.join(NAME);
        let started = Shared::open(&path, position).and_then(|shared| {
            let Marks {
                suspect, deaths, ..
            } = shared.at_start;
            if deaths >= DEATHS_REPORTED && suspect > applied {
                report(data_dir, suspect, deaths);
            }
            shared.write(shared.at_start)?;
            CrashMarker::watch(Arc::new(shared), has_signals)
        });
        let warn = |error: &io::Error| {
            warn!(
                path = %path.display(), %error,
                "this run cannot record which log entry ends it, if one does"
            );
        };
        started.inspect_err(warn).ok()
    }

    fn watch(shared: Arc<Shared>, has_signals: bool) -> io::Result<CrashMarker> {
        let sampled = Arc::clone(&shared);
        let sampler = thread::Builder::new().name("crash-marker".into());
        let mut marker = CrashMarker {
            sampler: Some(sampler.spawn(move || sampled.sample_until_dropped())?),
            handlers: Vec::new(),
            shared,
        };
        for signal in [SIGTERM, SIGINT, SIGABRT]
            .into_iter()
            .filter(|_| has_signals)
        {
            let shared = Arc::clone(&marker.shared);
            let handler = move || match signal {
                SIGABRT => {
                    shared.abort();
                    let _ = low_level::emulate_default_handler(SIGABRT);
                }
                // A second signal ends the process without another chance to write.
                _ => shared.stop(),
            };
            // SAFETY: The handler uses only atomics, `pwrite` and the emulation of the default
            // action. All are async-signal-safe, and none panics.
            let registered = unsafe { low_level::register(signal, handler) };
            marker.handlers.push(registered?);
        }
        Ok(marker)
    }
}

impl Drop for CrashMarker {
    fn drop(&mut self) {
        self.shared.stop();
        self.shared.is_dropped.store(true, Ordering::SeqCst);
        if let Some(sampler) = self.sampler.take() {
            sampler.thread().unpark();
            let _ = sampler.join();
        }
        for handler in self.handlers.drain(..) {
            low_level::unregister(handler);
        }
    }
}

impl Shared {
    fn open(path: &Path, position: ApplyPosition) -> io::Result<Shared> {
        let mut options = File::options();
        options.read(true).write(true).mode(0o600);
        let file = options.create(true).truncate(false).open(path)?;
        let mut bytes = [0; FILE_BYTES];
        let read = file.read_exact_at(&mut bytes, 0).ok();
        let found = read.and_then(|()| Marks::decode(&bytes));
        Ok(Shared {
            file,
            position,
            at_start: found.unwrap_or_default().after_restart(),
            marked: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
            is_aborting: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        })
    }

    fn sample_until_dropped(&self) {
        let (mut seen, mut written) = (None, self.at_start);
        let (mut applied, mut idle_count) = (self.position.applied(), 0);
        while !self.is_aborting.load(Ordering::SeqCst) {
            let is_last = self.is_dropped.load(Ordering::SeqCst);
            let now = self.position.applying();
            let is_slow = now == std::mem::replace(&mut seen, now);
            let is_marked = is_slow && !self.is_stopping.load(Ordering::SeqCst);
            let marks = self.marks(now.filter(|_| is_marked).map_or(0, |index| index.0));
            if marks != written && self.write(marks).is_ok() {
                written = marks;
            }
            if is_last {
                return;
            }
            let before = std::mem::replace(&mut applied, self.position.applied());
            let is_idle = now.is_none() && applied == before && applied.0 >= self.at_start.suspect;
            idle_count = if is_idle { idle_count + 1 } else { 0 };
            thread::park_timeout(match idle_count < IDLE_SAMPLES {
                true => SAMPLE_INTERVAL,
                false => IDLE_INTERVAL,
            });
        }
    }

    /// The first signal leaves the write to the sampler, because its handler may run on the reactor.
    fn stop(&self) {
        if self.is_stopping.swap(true, Ordering::SeqCst) && self.marked.load(Ordering::SeqCst) != 0
        {
            let _ = self.write(self.marks(0));
        }
    }

    fn abort(&self) {
        self.is_aborting.store(true, Ordering::SeqCst);
        if let Some(index) = self.position.applying() {
            let _ = self.write(self.marks(index.0));
        }
    }

    fn marks(&self, applying: u64) -> Marks {
        let earlier = match self.position.applied().0 < self.at_start.suspect {
            true => self.at_start,
            false => Marks::default(),
        };
        Marks {
            applying,
            ..earlier
        }
    }

    fn write(&self, marks: Marks) -> io::Result<()> {
        self.marked.store(marks.applying, Ordering::SeqCst);
        self.file.write_all_at(&marks.encode(), 0)
    }
}

impl Marks {
    /// Counts the death of the run that wrote these marks, if it was in an entry.
    fn after_restart(self) -> Marks {
        let (suspect, deaths) = match self.applying {
            0 => (self.suspect, self.deaths),
            index if index == self.suspect => (index, self.deaths.saturating_add(1)),
            index => (index, 1),
        };
        Marks {
            applying: 0,
            suspect,
            deaths,
        }
    }

    fn encode(self) -> [u8; FILE_BYTES] {
        let mut bytes = [0; FILE_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..16].copy_from_slice(&self.applying.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.suspect.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.deaths.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..32]);
        bytes[32..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; FILE_BYTES]) -> Option<Marks> {
        let number = |at: usize| bytes[at..].first_chunk().map(|it| u64::from_le_bytes(*it));
        let marks = Marks {
            applying: number(8)?,
            suspect: number(16)?,
            deaths: number(24)?,
        };
        (marks.encode() == *bytes).then_some(marks)
    }
}

/// Logs the entry that has ended the node, and the way out.
fn report(data_dir: &Path, index: u64, deaths: u64) {
    let mut content = None;
    let _ = inspect::read_log(data_dir, &mut |line, batch| {
        if let (DumpLine::Record(entry), Some(batch)) = (line, batch)
            && entry.index == index
        {
            let writes = batch.writes.iter().take(WRITES_SHOWN);
            let mut texts = Vec::from_iter(writes.map(|write| inspect::write_text(batch, write)));
            let more = batch.writes.len() - texts.len();
            texts.extend((more > 0).then(|| format!("{more} more writes")));
            content = Some(format!(
                " of {} ({})",
                time_text(entry.stamp),
                texts.join(" | ")
            ));
        }
    });
    error!(
        "this node has died {deaths} times while it applied entry {index}{}; it tries again; if the \
         other nodes die too, stop all and run `quorate recover --before {index} --data-dir {} --to \
         NEW-DIR`, which drops that entry and all later ones",
        content.unwrap_or_default(),
        data_dir.display()
    );
}

#[cfg(test)]
mod tests {
    use raft::LogIndex;

    use super::*;

    /// Runs a node until it aborts in an entry, or after it. Returns the marks of the next start.
    fn run(path: &Path, index: u64, is_finished: bool) -> (u64, u64) {
        let shared = Shared::open(path, ApplyPosition::default()).expect("a file");
        shared.write(shared.at_start).expect("written");
        shared.position.begin(LogIndex(index));
        if is_finished {
            shared.position.finish(LogIndex(index));
            shared.is_dropped.store(true, Ordering::SeqCst);
            shared.sample_until_dropped();
        }
        shared.abort();
        let next = Shared::open(path, ApplyPosition::default()).expect("a file");
        (next.at_start.suspect, next.at_start.deaths)
    }

    #[test]
    fn only_deaths_in_one_entry_add_up() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(NAME);
        assert_eq!(run(&path, 9, false), (9, 1));
        assert_eq!(run(&path, 7, false), (7, 1));
        assert_eq!(run(&path, 7, false), (7, 2));
        assert_eq!(run(&path, 6, true), (7, 2), "not reached");
        assert_eq!(run(&path, 7, false), (7, 3));
        assert_eq!(run(&path, 7, true), (0, 0), "passed");
    }

    #[test]
    fn damaged_marks_are_ignored() {
        let marks = Marks {
            applying: 1,
            suspect: 2,
            deaths: 3,
        };
        assert_eq!(Marks::decode(&marks.encode()), Some(marks));
        for offset in 0..FILE_BYTES {
            let mut bytes = marks.encode();
            bytes[offset] ^= 0x10;
            assert_eq!(Marks::decode(&bytes), None, "offset {offset}");
        }
    }
}
