//! A compressed block, and its contents while it is open.

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering::{AcqRel, Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use xxhash_rust::xxh3::xxh3_64;

use super::pages::{FileRange, PAGE_BYTES};
use super::{READ_STEPS, Spill, count_uncharged, lock};

/// The bytes that one step compresses. Opening is twice as fast.
const PACKED_BYTES_PER_STEP: usize = 16;

/// The form in which a bale's owner reads it.
pub(crate) type Contents = Box<dyn Any + Send + Sync>;

/// See the [module](super).
pub(crate) struct Bale {
    spill: Arc<Spill>,
    /// The size before compression.
    bytes: u32,
    /// The size of the compressed block's pages.
    page_bytes: u32,
    /// The further memory that the contents may take.
    extra_bytes: usize,
    /// The checksum of the compressed block.
    checksum: u64,
    decode: fn(Vec<u8>) -> Contents,
    /// The place changes at most once. The slot exists while a reader or the cache holds it.
    state: Mutex<(Place, Weak<Slot>)>,
    /// True while a read of this bale is queued. That read serves whichever slot the bale has by then. A small cache
    /// drops slots in every turn, so a request for each new slot would pile up behind a slow disk.
    is_queued: AtomicBool,
}

enum Place {
    Memory(Arc<Vec<u8>>),
    File(FileRange),
}

/// A cache entry for a bale's contents, unrelated to the hash slots of keys.
/// Whoever holds a ready slot can open its bale without the disk.
pub(crate) struct Slot {
    source: Mutex<Source>,
    /// True once the source needs no disk. If a caller has seen it false, the read wakes the reactor.
    is_ready: AtomicBool,
    is_watched: AtomicBool,
    /// Contents never change, so no panic can leave them broken.
    contents: OnceLock<AssertUnwindSafe<Contents>>,
    pub(super) bytes: usize,
    open_bytes: Arc<AtomicU64>,
    is_awaited: AtomicBool,
    is_entered: AtomicBool,
}

/// The way of a slot's contents, in order. Those who request and open a bale allocate its memory, because the
/// allocator would keep megabytes for each reading thread.
enum Source {
    File(FileRange),
    /// The thread that reads the block takes this buffer.
    Requested(FileRange, Option<Vec<u8>>),
    Block(Arc<Vec<u8>>),
    Opened,
}

impl Bale {
    /// The most bytes of a bale. Even if compression enlarges them, they fit into a file.
    pub(crate) const BYTES_MAX: usize = super::FILE_BYTES / 2;

    /// Compresses bytes. `decode` gets them back whenever the bale is opened.
    pub(crate) fn new(
        spill: &Arc<Spill>,
        bytes: &[u8],
        extra_bytes: usize,
        decode: fn(Vec<u8>) -> Contents,
    ) -> Arc<Bale> {
        count_uncharged((bytes.len() / PACKED_BYTES_PER_STEP) as u64);
        let block = lz4_flex::block::compress(bytes);
        let bale = Arc::new(Bale {
            spill: Arc::clone(spill),
            bytes: bytes.len() as u32,
            page_bytes: (block.len() as u32).next_multiple_of(PAGE_BYTES),
            extra_bytes,
            checksum: xxh3_64(&block),
            decode,
            state: Mutex::new((Place::Memory(Arc::new(block[..].to_vec())), Weak::new())),
            is_queued: AtomicBool::new(false),
        });
        spill.add(&bale, block.len());
        bale
    }

    /// Returns the contents. This waits for the disk unless the bale's slot is ready.
    pub(crate) fn open(&self) -> Arc<Slot> {
        let slot = self.slot(true);
        self.fill(&slot);
        slot
    }

    /// Has another thread read the bale, if that is needed. Without the cache, the caller must hold the slot.
    pub(crate) fn request(self: &Arc<Self>, uses_cache: bool) -> Arc<Slot> {
        let slot = self.slot(uses_cache);
        if slot.prepare_read() && !self.is_queued.swap(true, AcqRel) {
            lock(&self.spill.requests).push_back(Arc::downgrade(self));
            self.spill.disk().wake_reader();
        }
        slot
    }

    /// Returns true if the bale can be opened without the disk. This requests nothing.
    pub(crate) fn is_ready(&self) -> bool {
        let (place, slot) = &*lock(&self.state);
        matches!(place, Place::Memory(_)) || slot.upgrade().is_some_and(|it| it.is_ready())
    }

    /// Returns the size of the contents.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes as usize + self.extra_bytes
    }

    /// Returns the size on the disk or that before compression, whichever is larger. Dead values cost space in the
    /// first, and time and memory in the second.
    pub(crate) fn footprint_bytes(&self) -> u64 {
        self.bytes.max(self.page_bytes).into()
    }

    /// Reads the bale for those who still hold its slot.
    pub(super) fn read_requested(&self) {
        // The swap also makes visible every slot that was requested while the read was queued.
        self.is_queued.swap(false, AcqRel);
        let Some(slot) = lock(&self.state).1.upgrade() else {
            return;
        };
        let (range, buffer) = match &mut *lock(&slot.source) {
            Source::Requested(range, buffer) => (*range, buffer.take()),
            _ => return,
        };
        if let Some(buffer) = buffer {
            self.read(&slot, range, buffer);
        }
    }

    /// Returns the compressed block, if it is in memory.
    pub(super) fn block(&self) -> Option<Arc<Vec<u8>>> {
        match &lock(&self.state).0 {
            Place::Memory(block) => Some(Arc::clone(block)),
            Place::File(_) => None,
        }
    }

    /// Frees the block's memory, because a file has it now.
    pub(super) fn move_to(&self, range: FileRange) {
        lock(&self.state).0 = Place::File(range);
        (self.spill.unwritten_bytes).fetch_sub(range.length.into(), Relaxed);
        (self.spill.written_bytes).fetch_add(range.length.into(), Relaxed);
    }

    /// Counts the first wait for a slot of this bale. Returns false for a later one.
    pub(super) fn count_wait(&self, slot: &Slot) -> bool {
        let is_first = !slot.is_awaited.swap(true, Relaxed);
        self.spill.wait_count.fetch_add(is_first.into(), Relaxed);
        is_first
    }

    fn slot(&self, uses_cache: bool) -> Arc<Slot> {
        let mut state = lock(&self.state);
        if let Some(slot) = state.1.upgrade() {
            return slot;
        }
        self.spill
            .open_bytes
            .fetch_add(self.bytes() as u64, Relaxed);
        let slot = Arc::new(Slot {
            source: Mutex::new(match &state.0 {
                Place::Memory(block) => Source::Block(Arc::clone(block)),
                Place::File(range) => Source::File(*range),
            }),
            is_ready: AtomicBool::new(matches!(state.0, Place::Memory(_))),
            is_watched: AtomicBool::new(false),
            contents: OnceLock::new(),
            bytes: self.bytes(),
            open_bytes: Arc::clone(&self.spill.open_bytes),
            is_awaited: AtomicBool::new(false),
            is_entered: AtomicBool::new(false),
        });
        state.1 = Arc::downgrade(&slot);
        drop(state);
        if uses_cache {
            self.spill.keep(&slot);
        }
        slot
    }

    /// Two threads may both do this work. Otherwise the reactor could wait for one of low priority.
    fn fill(&self, slot: &Slot) {
        if slot.contents.get().is_some() {
            return;
        }
        let found = match &mut *lock(&slot.source) {
            Source::File(range) | Source::Requested(range, _) => Err(*range),
            Source::Block(block) => Ok(Arc::clone(block)),
            Source::Opened => return,
        };
        let block = found.unwrap_or_else(|range| self.read(slot, range, Vec::new()));
        count_uncharged((self.bytes as usize / PACKED_BYTES_PER_STEP / 2) as u64);
        let bytes = lz4_flex::block::decompress(&block, self.bytes as usize);
        let contents = (self.decode)(bytes.expect("the block is as it was compressed"));
        let _ = slot.contents.set(AssertUnwindSafe(contents));
        *lock(&slot.source) = Source::Opened;
    }

    fn read(&self, slot: &Slot, range: FileRange, buffer: Vec<u8>) -> Arc<Vec<u8>> {
        count_uncharged(READ_STEPS);
        self.spill.read_count.fetch_add(1, Relaxed);
        let disk = self.spill.disk();
        let block = match disk.read(range, buffer) {
            Ok(block) if xxh3_64(&block) == self.checksum => Arc::new(block),
            Ok(_) => disk.stop(range, "its checksum is wrong"),
            Err(reason) => disk.stop(range, &reason),
        };
        if let source @ (Source::File(_) | Source::Requested(..)) = &mut *lock(&slot.source) {
            *source = Source::Block(Arc::clone(&block));
        }
        slot.is_ready.store(true, SeqCst);
        if slot.is_watched.load(SeqCst) {
            disk.wake_reactor();
        }
        block
    }
}

impl Drop for Bale {
    fn drop(&mut self) {
        (self.spill.footprint_bytes).fetch_sub(self.footprint_bytes(), Relaxed);
        match &lock(&self.state).0 {
            Place::Memory(block) => {
                (self.spill.unwritten_bytes).fetch_sub(block.len() as u64, Relaxed);
            }
            Place::File(range) => {
                let has_emptied_file = lock(&self.spill.pages).free(*range);
                if has_emptied_file {
                    self.spill.disk().wake_writer();
                }
            }
        }
    }
}

impl fmt::Debug for Bale {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Bale({} bytes)", self.bytes)
    }
}

impl Slot {
    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready.load(SeqCst) || {
            self.is_watched.store(true, SeqCst);
            self.is_ready.load(SeqCst)
        }
    }

    /// Returns true for the first consumer that reaches this slot. That one reads ahead.
    pub(crate) fn enter(&self) -> bool {
        !self.is_entered.swap(true, Relaxed)
    }

    /// Returns the contents of a slot from [`Bale::open`].
    pub(crate) fn contents<T: Any>(&self) -> &T {
        let contents = self.contents.get().and_then(|it| it.0.downcast_ref());
        contents.expect("the bale's owner has opened it")
    }

    /// Returns false if the block is there, or requested already.
    fn prepare_read(&self) -> bool {
        let mut source = lock(&self.source);
        let Source::File(range) = *source else {
            return false;
        };
        *source = Source::Requested(range, Some(Vec::with_capacity(range.buffer_bytes())));
        true
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open_bytes.fetch_sub(self.bytes as u64, Relaxed);
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Slot({} bytes)", self.bytes)
    }
}
