//! Keeps data outside of memory.
//!
//! A [`Bale`] is an immutable, compressed block. It begins in memory, and moves to a file when memory runs short.
//! The files are no durable data: each start deletes them, and the snapshot and the log have everything.
//!
//! # Invariants
//! 1. The place of data is not state. No reply, charge or hash depends on it.
//! 2. A bale's checksum stays in memory, so no unchecked byte leaves a file.
//! 3. A bale's pages are free only when its last owner drops it.
//!
//! Any thread can open any bale at any time, and then waits for the disk. On the reactor that is a *stall*.
//! So a command first asks for its bales with a [`Fetch`], and pauses until other threads have read them.

mod bale;
mod disk;
mod fetch;
mod pages;

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

pub(crate) use self::bale::{Bale, Contents, Slot};
pub use self::disk::{SpillDisk, SpillHealth, SpillState};
pub use self::fetch::Fetch;
use self::pages::Pages;
pub use self::pages::{FILE_BYTES, FileRange};

/// The bytes at each end of a backlog that stay out of bales.
pub(crate) const END_BYTES: usize = 256 << 10;

/// The steps that stand for one read of a fast disk.
pub(crate) const READ_STEPS: u64 = 3_000;

/// The bytes that such a disk reads in one step.
pub(crate) const READ_BYTES_PER_STEP: usize = 4;

/// The size of the cache, as a multiple of [`END_BYTES`].
const CACHED_ENDS: usize = 32;

/// The bytes after which one write takes no further bale.
const WRITE_BYTES_MAX: usize = 4 << 20;

thread_local! {
    static UNCHARGED_STEPS: Cell<u64> = const { Cell::new(0) };
}

/// The bales of one node, with their cache and their files.
#[derive(Debug)]
pub struct Spill {
    /// `None` if all bales stay in memory.
    disk: Option<Arc<dyn SpillDisk>>,
    /// [`END_BYTES`], unless a test has less. The other sizes follow it.
    pub(crate) end_bytes: usize,
    /// The bales in memory, oldest first.
    unwritten: Mutex<Vec<Weak<Bale>>>,
    unwritten_bytes: AtomicU64,
    unwritten_bytes_max: AtomicU64,
    /// Held during a write, so that no file is removed while it gets a bale.
    writer: Mutex<()>,
    pages: Mutex<Pages>,
    /// The bales that wait for a reading thread.
    requests: Mutex<VecDeque<Weak<Bale>>>,
    cache: Mutex<Cache>,
    /// The size of the contents of all open bales, in the cache or not.
    open_bytes: Arc<AtomicU64>,
    /// The sum of [`Bale::footprint_bytes`].
    footprint_bytes: AtomicU64,
    read_count: AtomicU64,
    wait_count: AtomicU64,
    written_bytes: AtomicU64,
}

/// The contents of the latest opened bales, oldest first. Bales never change, so nothing here can be outdated.
#[derive(Debug, Default)]
struct Cache {
    slots: VecDeque<Arc<Slot>>,
    bytes: usize,
    bytes_max: usize,
}

impl Cache {
    fn trim(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.slots.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
    }
}

/// The sizes and counters of a [`Spill`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillFigures {
    /// The bales in memory, and the contents of the open ones.
    pub memory_bytes: u64,
    /// The pages of files that bales use.
    pub disk_bytes: u64,
    pub read_count: u64,
    /// The times that a command has paused for a read.
    pub wait_count: u64,
    pub written_bytes: u64,
}

impl Spill {
    pub fn new(disk: Arc<dyn SpillDisk>) -> Arc<Spill> {
        Spill::with_ends(Some(disk), END_BYTES)
    }

    /// Returns a spill without a disk, whose bales stay in memory.
    pub fn in_memory() -> Arc<Spill> {
        Spill::with_ends(None, END_BYTES)
    }

    /// Returns a spill for tests with little data. At 0, it bales all that it can, and caches nothing.
    pub fn with_ends(disk: Option<Arc<dyn SpillDisk>>, end_bytes: usize) -> Arc<Spill> {
        Arc::new(Spill {
            disk,
            end_bytes,
            unwritten: Mutex::default(),
            unwritten_bytes: AtomicU64::new(0),
            unwritten_bytes_max: AtomicU64::new(u64::MAX),
            writer: Mutex::default(),
            pages: Mutex::default(),
            requests: Mutex::default(),
            cache: Mutex::new(Cache {
                bytes_max: CACHED_ENDS * end_bytes,
                ..Cache::default()
            }),
            open_bytes: Arc::default(),
            footprint_bytes: AtomicU64::new(0),
            read_count: AtomicU64::new(0),
            wait_count: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
        })
    }

    /// Does one read that [`SpillDisk::wake_reader`] has announced. Returns false if there was none.
    pub fn read_next(&self) -> bool {
        let Some(request) = lock(&self.requests).pop_front() else {
            return false;
        };
        if let Some(bale) = request.upgrade() {
            bale.read_requested();
        }
        true
    }

    /// Returns unused space to the file system, and writes some bales if too many are in memory. Returns true if
    /// more of that work may be due.
    pub fn write_next(&self) -> bool {
        self.write_some(self.has_excess())
    }

    /// Writes all bales on this thread, unless the disk fails.
    pub(crate) fn write_all(&self) {
        while self.write_some(true) {}
    }

    fn write_some(&self, is_due: bool) -> bool {
        let Some(disk) = &self.disk else { return false };
        let _writer = lock(&self.writer);
        let empty_files = lock(&self.pages).take_empty_files();
        empty_files.into_iter().for_each(|file| disk.remove(file));
        let holes = lock(&self.pages).take_new_holes(self.slack_bytes());
        if !holes.is_empty() {
            disk.punch_holes(&holes);
        }
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while is_due && bytes < WRITE_BYTES_MAX {
            // A queue needs its newest bales last.
            let Some(newest) = lock(&self.unwritten).pop() else {
                break;
            };
            if let Some(bale) = newest.upgrade()
                && let Some(block) = bale.block()
            {
                bytes += block.len();
                taken.push((lock(&self.pages).allocate(block.len()), block, bale));
            }
        }
        let blocks = Vec::from_iter(
            taken
                .iter()
                .map(|(pages, block, _)| (pages.range, &block[..])),
        );
        let grows = taken.iter().any(|(pages, ..)| pages.is_hole);
        let is_written = !blocks.is_empty() && disk.write(&blocks, grows);
        for (pages, _, bale) in taken.iter().rev() {
            if is_written {
                bale.move_to(pages.range);
            } else {
                lock(&self.pages).give_back(*pages);
                lock(&self.unwritten).push(Arc::downgrade(bale));
            }
        }
        is_written || !holes.is_empty()
    }

    /// Returns the waste that is not worth any work.
    pub(crate) fn slack_bytes(&self) -> u64 {
        16 * self.end_bytes as u64 + 2 * u64::from(pages::PAGE_BYTES)
    }

    /// Lets the bales in memory grow by these bytes, or has that many written. Returns the bytes that remain to be freed.
    pub(crate) fn allow(&self, spare_bytes: i64) -> u64 {
        let allowed = spare_bytes.saturating_add_unsigned(self.unwritten_bytes.load(Relaxed));
        (self.unwritten_bytes_max).store(allowed.max(0).unsigned_abs(), Relaxed);
        self.wake_writer_if_due();
        allowed.min(0).unsigned_abs()
    }

    /// Returns true if enough bales for a write must leave memory.
    pub fn has_excess(&self) -> bool {
        let excess = (self.unwritten_bytes.load(Relaxed))
            .saturating_sub(self.unwritten_bytes_max.load(Relaxed));
        excess > 4 * self.end_bytes as u64
    }

    /// Returns true if so many bales are open that further reads must take turns.
    pub(crate) fn is_crowded(&self) -> bool {
        self.open_bytes.load(Relaxed) > 64 * END_BYTES as u64
    }

    /// Returns the [footprint](Bale::footprint_bytes) of all bales.
    pub(crate) fn footprint_bytes(&self) -> u64 {
        self.footprint_bytes.load(Relaxed)
    }

    pub(crate) fn is_memory_short(&self) -> bool {
        self.disk.as_ref().is_some_and(|it| it.is_memory_short())
    }

    pub fn is_memory_critical(&self) -> bool {
        self.disk.as_ref().is_some_and(|it| it.is_memory_critical())
    }

    pub(crate) fn stop_if_out_of_memory(&self) {
        if let Some(disk) = &self.disk {
            disk.stop_if_out_of_memory();
        }
    }

    /// Halves the cache while memory is scarce, so that it gives way before any key does.
    pub fn size_cache(&self, is_scarce: bool) {
        let mut cache = lock(&self.cache);
        cache.bytes_max = (CACHED_ENDS * self.end_bytes) >> u8::from(is_scarce);
        cache.trim();
    }

    pub(crate) fn empty_cache(&self) {
        let mut cache = lock(&self.cache);
        (cache.slots, cache.bytes) = (VecDeque::new(), 0);
    }

    /// Returns the condition of the disk. A missing disk is full.
    pub fn health(&self) -> SpillHealth {
        let missing = SpillHealth {
            state: SpillState::Full,
            ..SpillHealth::default()
        };
        self.disk.as_ref().map_or(missing, |disk| disk.health())
    }

    pub fn figures(&self) -> SpillFigures {
        SpillFigures {
            memory_bytes: self.unwritten_bytes.load(Relaxed) + self.open_bytes.load(Relaxed),
            disk_bytes: lock(&self.pages).used_bytes(),
            read_count: self.read_count.load(Relaxed),
            wait_count: self.wait_count.load(Relaxed),
            written_bytes: self.written_bytes.load(Relaxed),
        }
    }

    fn add(&self, bale: &Arc<Bale>, bytes: usize) {
        self.unwritten_bytes.fetch_add(bytes as u64, Relaxed);
        self.footprint_bytes
            .fetch_add(bale.footprint_bytes(), Relaxed);
        let mut unwritten = lock(&self.unwritten);
        if unwritten.len() == unwritten.capacity() {
            unwritten.retain(|it| it.strong_count() > 0);
            let count = unwritten.len();
            unwritten.reserve(count);
        }
        unwritten.push(Arc::downgrade(bale));
        drop(unwritten);
        self.wake_writer_if_due();
    }

    fn wake_writer_if_due(&self) {
        if let Some(disk) = self.disk.as_ref()
            && self.has_excess()
        {
            disk.wake_writer();
        }
    }

    fn keep(&self, slot: &Arc<Slot>) {
        let mut cache = lock(&self.cache);
        if slot.bytes > cache.bytes_max {
            return;
        }
        cache.bytes += slot.bytes;
        cache.slots.push_back(Arc::clone(slot));
        cache.trim();
    }

    fn disk(&self) -> &dyn SpillDisk {
        self.disk.as_deref().expect("a disk has taken the bale")
    }
}

/// Returns true if bales of this [footprint](Bale::footprint_bytes) exceed their live data by half.
/// With the gaps between them, the files then stay below twice that data.
pub(crate) fn is_sparse(footprint_bytes: u64, live_bytes: u64) -> bool {
    2 * footprint_bytes > 3 * live_bytes
}

/// Returns this thread's work on bales since the last call. Replicas differ in it, so it counts for the turn, and for no budget.
#[inline]
pub(crate) fn take_uncharged_steps() -> u64 {
    UNCHARGED_STEPS.take()
}

fn count_uncharged(steps: u64) {
    UNCHARGED_STEPS.set(UNCHARGED_STEPS.get() + steps);
}

/// No code leaves these locks halfway through a change.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
