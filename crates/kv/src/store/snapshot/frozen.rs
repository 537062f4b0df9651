//! An immutable view of the data set, and its blocks.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::block::{BlockWriter, Encoding, compress};
use crate::data::tree::AHEAD_BYTES;
use crate::data::{Compressor, EntryRef, FrozenKeyspace, FrozenSegment, ValueRef, state_hash};
use crate::spill::{Fetch, Slot};

/// The bytes of cold values that are read ahead. The values of a bale lie anywhere in their segment, so
/// a shorter window would read the bale again for each of them.
const COLD_AHEAD_BYTES: usize = 2 * AHEAD_BYTES;

/// The most entries in that window.
const ENTRIES_AHEAD_MAX: usize = 4_096;

/// An immutable view of all keys at one log position. See [`Store::freeze`](crate::Store::freeze).
///
/// It can move to another thread. While it lives, the store must copy shared data before changing
/// it, so consume it soon. [`Frozen::blocks`] releases each segment once it is encoded.
#[derive(Clone, Debug)]
pub struct Frozen {
    applied: u64,
    time_ms: u64,
    feature_level: u32,
    /// The value of `spill`.
    spills: bool,
    has_bales: bool,
    databases: VecDeque<FrozenKeyspace>,
    /// Tells the store that there is a view.
    view: Arc<()>,
}

impl Frozen {
    pub(crate) fn new(
        applied: u64,
        time_ms: u64,
        (feature_level, spills, has_bales): (u32, bool, bool),
        databases: VecDeque<FrozenKeyspace>,
        view: Arc<()>,
    ) -> Self {
        Frozen {
            applied,
            time_ms,
            feature_level,
            spills,
            has_bales,
            databases,
            view,
        }
    }

    /// The index of the log entry whose state this is.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The log time of that state, in milliseconds since the epoch.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// The number of keys in all databases.
    pub fn key_count(&self) -> usize {
        let databases = self.databases.iter();
        databases.map(FrozenKeyspace::key_count).sum()
    }

    /// Computes the [`Store::state_hash`](crate::Store::state_hash) of this view, reading all keys.
    pub fn state_hash(&self) -> u64 {
        state_hash(self.applied, self.time_ms, self.entries())
    }

    /// Returns all entries, each with its database.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u8, EntryRef<'_>)> {
        let databases = (0..).zip(&self.databases);
        databases.flat_map(|(number, database)| {
            let entries = database.entries();
            entries.map(move |entry| (number, entry))
        })
    }

    /// Visits the entries until `visit` breaks, and releases each segment after its last entry.
    pub(crate) fn consume(
        mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        for (number, database) in (0..).zip(&mut self.databases) {
            for segment in std::iter::from_fn(|| database.take_shelf()).flatten() {
                (0..segment.len()).try_for_each(|rank| visit(number, segment.entry(rank)))?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Returns uncompressed blocks of about [`BLOCK_BYTES_TARGET`](crate::BLOCK_BYTES_TARGET), for
    /// [`SnapshotLoader::block`](crate::SnapshotLoader::block) in the same order. At least one.
    pub fn blocks(self) -> Blocks {
        let encoding = Encoding::of_level(self.feature_level, self.spills);
        Blocks {
            block: Some(BlockWriter::new(encoding, 0, false)),
            encoding,
            compressor: None,
            saved_bytes: 0,
            database: 0,
            rank: 0,
            mark: None,
            keys_left: self.key_count(),
            has_bales: self.has_bales,
            window: Window::default(),
            backlog_ahead: Fetch::default(),
            segments: VecDeque::new(),
            databases: self.databases,
            _view: self.view,
        }
    }

    /// Like [`Frozen::blocks`], but compresses the blocks that shrink, if the feature level allows it.
    pub fn compressed_blocks(self) -> Blocks {
        let compressor = (self.feature_level >= levels::COMPRESSION).then(Compressor::default);
        Blocks {
            compressor,
            ..self.blocks()
        }
    }
}

/// The blocks of a [`Frozen`]. Each segment is released when its last key is in a block.
#[derive(Debug)]
pub struct Blocks {
    /// The block being filled, or `None` after the last.
    block: Option<BlockWriter>,
    encoding: Encoding,
    compressor: Option<Compressor>,
    saved_bytes: u64,
    /// The number of the first of `databases`.
    database: u8,
    /// The remaining segments of the current shelf.
    segments: VecDeque<FrozenSegment>,
    /// The rank of the next entry in the first of them.
    rank: usize,
    /// The position within that entry, if it is partly encoded.
    mark: Option<u64>,
    keys_left: usize,
    has_bales: bool,
    window: Window,
    /// The next bales of a list or stream.
    backlog_ahead: Fetch,
    databases: VecDeque<FrozenKeyspace>,
    _view: Arc<()>,
}

impl Blocks {
    /// Returns the number of keys that are not encoded yet.
    pub fn keys_left(&self) -> usize {
        self.keys_left
    }

    /// Returns the bytes that compression has saved so far.
    pub fn saved_bytes(&self) -> u64 {
        self.saved_bytes
    }

    /// Returns the next segment of the current database.
    fn segment(&mut self) -> Option<&FrozenSegment> {
        if self.segments.is_empty() {
            self.segments = self.databases.front_mut()?.take_shelf()?;
        }
        self.segments.front()
    }

    fn read_ahead(&mut self) {
        self.segment();
        let mut skipped = self.rank + self.window.entries.len();
        self.window.extend(self.segments.iter().flat_map(|segment| {
            let first = skipped.min(segment.len());
            skipped -= first;
            (first..segment.len()).map(|rank| segment.entry(rank))
        }));
        let mut fetch = Fetch::for_scan();
        if let Some(segment) = self.segments.front().filter(|it| self.rank < it.len())
            && let ValueRef::Whole(value) = segment.entry(self.rank).value
            && let Some(backlog) = value.backlog()
        {
            backlog.fetch_pieces(self.mark.unwrap_or(0), AHEAD_BYTES, &mut fetch);
        }
        self.backlog_ahead = fetch;
    }

    fn encode_next(&mut self) -> Option<Vec<u8>> {
        let mut block = self.block.take()?;
        if self.has_bales {
            self.read_ahead();
        }
        while !self.databases.is_empty() {
            let (mut rank, mut mark) = (self.rank, self.mark);
            while let Some(segment) = self.segment() {
                let first = rank;
                while rank < segment.len() && !block.is_full() {
                    mark = block.push(segment.entry(rank), mark);
                    rank += usize::from(mark.is_none());
                }
                let is_written = rank == segment.len();
                self.keys_left -= rank - first;
                self.window.pass(rank - first);
                if !is_written {
                    (self.rank, self.mark) = (rank, mark);
                    let next = BlockWriter::new(self.encoding, self.database, mark.is_some());
                    self.block = Some(next);
                    return Some(block.finish());
                }
                rank = 0;
                self.segments.pop_front();
            }
            (self.rank, self.mark) = (0, None);
            self.databases.pop_front();
            self.database += 1;
            let next = self.databases.front();
            if next.is_some_and(|database| database.key_count() > 0) {
                let next = BlockWriter::new(self.encoding, self.database, false);
                let filled = std::mem::replace(&mut block, next);
                if !filled.is_empty() {
                    self.block = Some(block);
                    return Some(filled.finish());
                }
            }
        }
        Some(block.finish())
    }
}

/// The next entries of a snapshot. It keeps a bale open until the last of its values there is written.
#[derive(Debug, Default)]
struct Window {
    /// For each entry that is cold, the slot of its bale and its share of the bale's bytes.
    entries: VecDeque<Option<(Arc<Slot>, usize)>>,
    bytes: usize,
}

impl Window {
    /// Requests the bales of the entries that follow the window, until it is full.
    fn extend<'a>(&mut self, mut entries: impl Iterator<Item = EntryRef<'a>>) {
        while self.bytes < COLD_AHEAD_BYTES
            && self.entries.len() < ENTRIES_AHEAD_MAX
            && let Some(entry) = entries.next()
        {
            let cold = entry.value.cold();
            let held = cold.map(|it| (it.bale().request(false), it.share_bytes()));
            self.bytes += held.as_ref().map_or(0, |(_, bytes)| *bytes);
            self.entries.push_back(held);
        }
    }

    /// Releases the entries that are written.
    fn pass(&mut self, count: usize) {
        let passed = self.entries.drain(..count.min(self.entries.len()));
        self.bytes -= passed.flatten().map(|(_, bytes)| bytes).sum::<usize>();
    }
}

impl Iterator for Blocks {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut block = self.encode_next()?;
        if let Some(compressor) = &mut self.compressor {
            let before = block.len();
            compress(&mut block, compressor);
            self.saved_bytes += (before - block.len()) as u64;
        }
        Some(block)
    }
}
