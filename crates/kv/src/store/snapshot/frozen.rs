//! An immutable view of the data set, and its blocks.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::block::{BlockWriter, Encoding, Mark, block_of_deletions, compress};
use crate::data::longest::FrozenLongest;
use crate::data::tree::AHEAD_BYTES;
use crate::data::{
    Compressor, Entry, EntryRef, FrozenKeyspace, FrozenSegment, ValueRef, state_hash,
};
use crate::runtime::{Rest, Revoked, View, ViewLease};
use crate::spill::{Fetch, Slot};

/// The bytes of cold values that are read ahead. The values of a bale lie anywhere in their segment, so
/// a shorter window would read the bale again for each of them.
const COLD_AHEAD_BYTES: usize = 2 * AHEAD_BYTES;

/// The most entries in that window.
const ENTRIES_AHEAD_MAX: usize = 4_096;

/// A visitor takes entries out of its view until they have this many bytes.
const PORTION_BYTES: usize = 64 << 10;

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
    key_count: usize,
    view: View,
    /// The encoded record of deletions.
    deletions: Arc<[Vec<u8>]>,
    longest: FrozenLongest,
}

impl Frozen {
    pub(crate) fn new(
        applied: u64,
        time_ms: u64,
        (feature_level, spills, has_bales): (u32, bool, bool),
        view: View,
        deletions: Arc<[Vec<u8>]>,
        longest: FrozenLongest,
    ) -> Self {
        let key_count = view.with(|it| it.databases.iter().map(FrozenKeyspace::key_count).sum());
        Frozen {
            applied,
            time_ms,
            feature_level,
            spills,
            has_bales,
            key_count: key_count.unwrap_or(0),
            view,
            deletions,
            longest,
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
        self.key_count
    }

    /// Returns the record that says whether the store has revoked this view.
    pub fn lease(&self) -> ViewLease {
        self.view.lease().clone()
    }

    /// Computes the [`Store::state_hash`](crate::Store::state_hash) of this view, reading all keys.
    pub fn state_hash(&self) -> Result<u64, Revoked> {
        self.view.with(|rest| {
            let databases = (0..).zip(&rest.databases);
            let entries =
                databases.flat_map(|(number, it)| it.entries().map(move |it| (number, it)));
            state_hash(self.applied, self.time_ms, entries)
        })
    }

    /// Visits the entries until `visit` breaks, and releases each segment after its last entry.
    ///
    /// `visit` may wait for long, so it holds only a [`Portion`] of the view.
    pub(crate) fn consume(
        self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Revoked> {
        while let Some((number, portion)) = self.view.with(Portion::take)? {
            let mut bytes = 0;
            let mut visit = |entry: EntryRef<'_>| {
                bytes += entry.key.len() + entry.value.data_bytes();
                visit(number, entry)
            };
            let flow = match portion {
                Portion::Records(it) => (0..it.len()).try_for_each(|rank| visit(it.entry(rank))),
                Portion::Entries(it) => it.iter().try_for_each(|entry| visit(entry.view())),
            };
            if flow.is_break() {
                return Ok(flow);
            }
            self.view.lease().note_passed(bytes);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns uncompressed blocks of about [`BLOCK_BYTES_TARGET`](crate::BLOCK_BYTES_TARGET), for
    /// [`SnapshotLoader::block`](crate::SnapshotLoader::block) in the same order. At least one.
    pub fn blocks(self) -> Blocks {
        let cuts = self.feature_level >= levels::LONG_ELEMENTS;
        let encoding = (Encoding::of_level(self.feature_level, self.spills), cuts);
        let encoder = BlockEncoder {
            block: Some(BlockWriter::new(encoding, 0, false)),
            encoding,
            compressor: None,
            saved_bytes: 0,
            mark: None,
            longest_bytes: 0,
            keys_left: self.key_count(),
            has_bales: self.has_bales,
            window: Window::default(),
            backlog_ahead: Fetch::default(),
        };
        let deletions = match self.feature_level >= levels::DELETIONS {
            true => self.deletions.to_vec().into(),
            false => VecDeque::new(),
        };
        Blocks {
            view: self.view,
            encoder,
            deletions,
            longest: self.longest,
        }
    }

    /// Like [`Frozen::blocks`], but compresses the blocks that shrink, if the feature level allows it.
    pub fn compressed_blocks(self) -> Blocks {
        let compressor = (self.feature_level >= levels::COMPRESSION).then(Compressor::default);
        let mut blocks = self.blocks();
        blocks.encoder.compressor = compressor;
        blocks
    }
}

/// The next entries of one database. They take little memory, unless the last is large.
enum Portion {
    Records(FrozenSegment),
    Entries(Vec<Entry>),
}

impl Portion {
    /// Returns the next portion with its database, or `None` at the end.
    fn take(rest: &mut Rest) -> Option<(u8, Portion)> {
        rest.peek()?;
        let (number, segment) = (rest.database, &rest.segments[0]);
        if segment.has_only_records() {
            return Some((number, Portion::Records(rest.take_segment()?)));
        }
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while rest.rank < segment.len() && bytes < PORTION_BYTES {
            let entry = segment.entry(rest.rank);
            bytes += entry.key.len() + entry.value.data_bytes();
            entries.push(entry.to_stored());
            rest.rank += 1;
        }
        Some((number, Portion::Entries(entries)))
    }
}

/// The blocks of a [`Frozen`]. Each segment is released when its last key is in a block.
///
/// A view that is revoked before its last key never ends: each further item is the error.
#[derive(Debug)]
pub struct Blocks {
    view: View,
    encoder: BlockEncoder,
    /// The contents of the blocks that follow the keys.
    deletions: VecDeque<Vec<u8>>,
    longest: FrozenLongest,
}

impl Blocks {
    /// Returns the number of keys that are not encoded yet.
    pub fn keys_left(&self) -> usize {
        self.encoder.keys_left
    }

    /// Returns the bytes that compression has saved so far.
    pub fn saved_bytes(&self) -> u64 {
        self.encoder.saved_bytes
    }

    /// See [`Frozen::lease`].
    pub fn lease(&self) -> ViewLease {
        self.view.lease().clone()
    }

    /// Returns true after the last block.
    pub fn is_complete(&self) -> bool {
        self.encoder.block.is_none() && self.deletions.is_empty()
    }
}

#[derive(Debug)]
struct BlockEncoder {
    /// The block being filled, or `None` after the last.
    block: Option<BlockWriter>,
    /// The encoding of entries, and true if long pieces go into fragments.
    encoding: (Encoding, bool),
    compressor: Option<Compressor>,
    saved_bytes: u64,
    /// The position within the next entry, if it is partly encoded.
    mark: Option<Mark>,
    /// The size of the longest block or piece so far.
    longest_bytes: usize,
    keys_left: usize,
    has_bales: bool,
    window: Window,
    /// The next bales of a list or stream.
    backlog_ahead: Fetch,
}

impl BlockEncoder {
    fn read_ahead(&mut self, rest: &mut Rest) {
        rest.segment();
        let mut skipped = rest.rank + self.window.entries.len();
        self.window.extend(rest.segments.iter().flat_map(|segment| {
            let first = skipped.min(segment.len());
            skipped -= first;
            (first..segment.len()).map(|rank| segment.entry(rank))
        }));
        let mut fetch = Fetch::for_scan();
        if let Some(segment) = rest.segments.front().filter(|it| rest.rank < it.len())
            && let ValueRef::Whole(value) = segment.entry(rest.rank).value
            && let Some(backlog) = value.backlog()
        {
            backlog.fetch_pieces(self.mark.map_or(0, |it| it.piece), AHEAD_BYTES, &mut fetch);
        }
        self.backlog_ahead = fetch;
    }

    fn encode_next(&mut self, rest: &mut Rest) -> Option<Vec<u8>> {
        let mut block = self.block.take()?;
        if self.has_bales {
            self.read_ahead(rest);
        }
        while !rest.databases.is_empty() {
            let (mut rank, mut mark) = (rest.rank, self.mark);
            while let Some(segment) = rest.segment() {
                let first = rank;
                while rank < segment.len() && !block.is_full() {
                    mark = block.push(segment.entry(rank), mark);
                    rank += usize::from(mark.is_none());
                }
                let is_written = rank == segment.len();
                self.keys_left -= rank - first;
                self.window.pass(rank - first);
                if !is_written {
                    (rest.rank, self.mark) = (rank, mark);
                    let next = BlockWriter::new(self.encoding, rest.database, mark.is_some());
                    self.block = Some(next);
                    return Some(block.finish());
                }
                rank = 0;
                rest.segments.pop_front();
            }
            self.mark = None;
            rest.next_database();
            let next = rest.databases.front();
            if next.is_some_and(|database| database.key_count() > 0) {
                let next = BlockWriter::new(self.encoding, rest.database, false);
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
    type Item = Result<Vec<u8>, Revoked>;

    fn next(&mut self) -> Option<Self::Item> {
        let encoder = &mut self.encoder;
        let mut block = match encoder.block {
            Some(_) => match self.view.with(|rest| encoder.encode_next(rest)) {
                Ok(block) => block?,
                Err(revoked) => return Some(Err(revoked)),
            },
            None => block_of_deletions(&self.deletions.pop_front()?),
        };
        self.view.lease().note_passed(block.len());
        let cut_bytes = encoder.mark.and_then(|it| it.cut).map_or(0, |it| it.length);
        encoder.longest_bytes = encoder.longest_bytes.max(block.len()).max(cut_bytes);
        if encoder.block.is_none() {
            self.longest.settle(encoder.longest_bytes);
        }
        if let Some(compressor) = &mut encoder.compressor {
            let before = block.len();
            compress(&mut block, compressor);
            encoder.saved_bytes += (before - block.len()) as u64;
        }
        Some(Ok(block))
    }
}
