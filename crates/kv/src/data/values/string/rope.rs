//! Long strings, stored as chunks of equal size that clones share.
//!
//! Commands overwrite or extend a string but never insert into it, so a division finds the chunk of
//! an offset. Chunks are grouped into shelves. A change to a shared rope copies one chunk, one
//! shelf and the list of shelves: 12 KiB for the longest string.
//!
//! A chunk is allocated when it gets its first byte other than zero. So a sparse bitmap stays small,
//! whether SETBIT, BITOP, RESTORE or a snapshot has made it.

use std::ops::Range;
use std::sync::Arc;

use crate::data::defrag::defrag_fields;
use crate::data::tree::Nodes;
use crate::data::{Garbage, Pool, pool};

/// The size of an `Arc`'s reference counts.
const COUNTS_BYTES: usize = 16;

/// A chunk and its reference counts fill one block of the allocator.
pub(super) const CHUNK_BYTES: usize = (8 << 10) - COUNTS_BYTES;

/// Tests use small shelves, so that short ropes have several.
const CHUNKS_PER_SHELF: usize = if cfg!(test) { 4 } else { 256 };

static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// `None` stands for [`ZEROS`].
type Chunk = Option<Arc<[u8; CHUNK_BYTES]>>;
type Shelf = Arc<Vec<Chunk>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Rope {
    /// Invariant: all shelves but the last are full, and the bytes after `length` are zeros.
    shelves: Vec<Shelf>,
    length: usize,
}

impl Rope {
    pub(crate) fn new(bytes: &[u8]) -> Rope {
        let mut rope = Rope::default();
        rope.write(0, bytes);
        rope
    }

    /// Pads the rope with zeros to at least `length`.
    pub(super) fn grow(&mut self, length: usize) {
        let mut count = self.chunk_count();
        self.length = self.length.max(length);
        while count < self.chunk_count() {
            let index = count / CHUNKS_PER_SHELF;
            if index == self.shelves.len() {
                self.shelves.push(Shelf::default());
            }
            count = self.chunk_count().min((index + 1) * CHUNKS_PER_SHELF);
            Arc::make_mut(&mut self.shelves[index]).resize(count - index * CHUNKS_PER_SHELF, None);
        }
    }

    /// Overwrites the bytes at `offset`, growing the rope if necessary.
    pub(crate) fn write(&mut self, offset: usize, mut bytes: &[u8]) {
        let end = offset + bytes.len();
        self.grow(end);
        for (index, span) in spans(offset..end) {
            let (head, rest) = bytes.split_at(span.len());
            bytes = rest;
            let (shelf, place) = (
                &mut self.shelves[index / CHUNKS_PER_SHELF],
                index % CHUNKS_PER_SHELF,
            );
            if shelf[place].is_none() && ZEROS.starts_with(head) {
                continue;
            }
            let chunk = &mut Arc::make_mut(shelf)[place];
            if head.len() < CHUNK_BYTES {
                let chunk = chunk.get_or_insert_with(|| new_chunk(&ZEROS));
                Arc::make_mut(chunk)[span].copy_from_slice(head);
            } else if *head == ZEROS {
                *chunk = None;
            } else if let Some(unshared) = chunk.as_mut().and_then(Arc::get_mut) {
                unshared.copy_from_slice(head);
            } else {
                *chunk = Some(new_chunk(head));
            }
        }
    }

    /// Shares the chunks and shelves whose last byte is in a range of offsets. The range may go
    /// beyond the rope, to include the last chunk and shelf.
    pub(super) fn share(&mut self, range: Range<usize>, pool: &mut Pool) {
        if !pool.is_open() {
            return;
        }
        let (start, end) = (range.start / CHUNK_BYTES, range.end / CHUNK_BYTES);
        let shelves = self.shelves.iter_mut().enumerate();
        for (index, shelf) in shelves.skip(start / CHUNKS_PER_SHELF) {
            // A part with another owner is in the pool already.
            let Some(chunks) = Arc::get_mut(shelf) else {
                continue;
            };
            let first = index * CHUNKS_PER_SHELF;
            let complete = chunks.iter_mut().take(end.saturating_sub(first));
            for chunk in complete.skip(start.saturating_sub(first)).flatten() {
                if Arc::strong_count(chunk) == 1 {
                    pool.share(pool::hash_of(&**chunk), chunk, |known, new| known == new);
                }
            }
            if first + CHUNKS_PER_SHELF <= end {
                let hash = pool::hash_of_parts(addresses(chunks));
                pool.share(hash, shelf, |known, new| {
                    addresses(known).eq(addresses(new))
                });
            }
        }
    }

    pub(super) fn into_garbage(self) -> Garbage {
        // A single shelf is freed quickly.
        match self.shelves.len() {
            ..=1 => Garbage::default(),
            _ => Garbage::of(self.shelves),
        }
    }

    /// Returns the bytes of a range within the rope, as consecutive slices.
    pub(super) fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        spans(range).map(|(index, span)| {
            let chunk = &self.shelves[index / CHUNKS_PER_SHELF][index % CHUNKS_PER_SHELF];
            &chunk.as_deref().unwrap_or(&ZEROS)[span]
        })
    }

    /// Returns the first offset from `start` on that is not within a chunk of zeros, or the length.
    pub(super) fn skip_zeros(&self, start: usize) -> usize {
        let stored = (start / CHUNK_BYTES..self.chunk_count()).find(|index| {
            self.shelves[index / CHUNKS_PER_SHELF][index % CHUNKS_PER_SHELF].is_some()
        });
        stored.map_or(self.length, |index| start.max(index * CHUNK_BYTES))
    }

    /// Returns the bytes of the chunks that are not zeros.
    pub(super) fn stored_bytes(&self) -> usize {
        let shelves = self.shelves.iter();
        shelves
            .map(|it| it.iter().flatten().count() * CHUNK_BYTES)
            .sum()
    }

    /// Copies a range within the rope.
    pub(crate) fn copy(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        self.slices(range)
            .for_each(|slice| bytes.extend_from_slice(slice));
        bytes
    }

    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// Returns the bytes allocated, counting shared chunks and zeros in full.
    pub(super) fn heap_bytes(&self) -> usize {
        let chunk_bytes = size_of::<Chunk>() + COUNTS_BYTES + CHUNK_BYTES;
        let shelf_bytes = size_of::<Shelf>() + COUNTS_BYTES + size_of::<Vec<Chunk>>();
        self.chunk_count() * chunk_bytes + self.shelves.len() * shelf_bytes
    }

    fn chunk_count(&self) -> usize {
        self.length.div_ceil(CHUNK_BYTES)
    }
}

/// Copies the bytes of a whole chunk. `Arc::new` would copy them twice, through the stack.
fn new_chunk(bytes: &[u8]) -> Arc<[u8; CHUNK_BYTES]> {
    let chunk = Arc::<[u8]>::from(bytes).try_into();
    chunk.unwrap_or_else(|_| panic!("{} bytes are no chunk", bytes.len()))
}

/// Identifies the chunks of a shelf. Shared chunks are equal exactly if their addresses are.
fn addresses(chunks: &[Chunk]) -> impl Iterator<Item = u64> {
    let address = |chunk: &Arc<[u8; CHUNK_BYTES]>| Arc::as_ptr(chunk).addr() as u64;
    chunks.iter().map(move |it| it.as_ref().map_or(0, address))
}

impl Nodes for Vec<Shelf> {
    fn free(&mut self, nodes_max: &mut usize) -> bool {
        while *nodes_max > 0
            && let Some(shelf) = self.pop()
        {
            let freed = Arc::into_inner(shelf).map_or(1, |chunks| chunks.len());
            *nodes_max = nodes_max.saturating_sub(freed);
        }
        !self.is_empty()
    }
}

/// Splits a range of offsets into chunk indexes, each with a range within that chunk.
fn spans(range: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    (range.start / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES)).map(move |index| {
        let base = index * CHUNK_BYTES;
        (
            index,
            range.start.saturating_sub(base)..CHUNK_BYTES.min(range.end - base),
        )
    })
}

defrag_fields!(Rope: shelves);

#[cfg(test)]
mod tests {
    use std::hash::Hasher;

    use proptest::prelude::*;
    use siphasher::sip::SipHasher13;

    use super::*;
    use crate::data::values::DataType;
    use crate::data::values::data_type::Decoder;
    use crate::data::values::string::encoding::StringDecoder;
    use crate::data::values::string::value::StringValue;

    #[test]
    fn a_write_to_a_shared_rope_copies_one_chunk() {
        let shared = Rope::new(&vec![1; 40 * CHUNK_BYTES + 5]);
        for offset in [0, 17 * CHUNK_BYTES + 3, shared.length()] {
            let mut rope = shared.clone();
            rope.write(offset, b"new");
            let all = 0..shared.length();
            let pairs = rope.slices(all.clone()).zip(shared.slices(all));
            assert_eq!(
                pairs
                    .filter(|(new, old)| new.as_ptr() != old.as_ptr())
                    .count(),
                1
            );
        }
    }

    #[test]
    fn a_rope_is_freed_in_steps() {
        let mut garbage = Rope::new(&vec![1; 2 * CHUNKS_PER_SHELF * CHUNK_BYTES]).into_garbage();
        assert!(garbage.free(&mut 1));
        assert!(!garbage.free(&mut 1));
    }

    /// Generates sizes, half of them at or next to a chunk boundary.
    fn size(chunks_max: usize) -> impl Strategy<Value = usize> {
        let near = (0..chunks_max, 0..3_usize)
            .prop_map(|(chunks, extra)| (chunks * CHUNK_BYTES + extra).saturating_sub(1));
        prop_oneof![near, 0..chunks_max * CHUNK_BYTES]
    }

    fn reloaded(string: &StringValue) -> StringValue {
        let mut decoder = StringDecoder::new(string.form()).expect("a known form");
        let (mut mark, mut piece, mut pool) = (0, Vec::new(), Pool::open([0; 16]));
        while let Some(next) = string.encode(mark, 30_000, &mut piece) {
            decoder
                .piece(&std::mem::take(&mut piece))
                .expect("a valid piece");
            decoder.share(&mut pool);
            mark = next;
        }
        decoder.finish(&piece, &mut pool).expect("a valid piece")
    }

    /// Returns everything that replicas compare.
    fn summary(string: &StringValue) -> (u64, u64, usize, u8, &'static str) {
        let mut hasher = SipHasher13::new();
        string.digest(&mut hasher);
        (
            hasher.finish(),
            string.rolling_hash(),
            string.data_bytes(),
            string.form(),
            string.encoding(),
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn a_string_and_its_clones_behave_like_vectors(
            length in size(12),
            writes in prop::collection::vec((size(20), size(3), size(20)), 1..6),
        ) {
            let pattern = Vec::from_iter(1..=251_u8).repeat(500);
            let mut model = pattern[..length].to_vec();
            let mut string = StringValue::from_bytes(&model);
            let mut clones = Vec::new();
            for (offset, count, start) in writes {
                string.write(offset, &pattern[..count]);
                model.resize(model.len().max(offset + count), 0);
                model[offset..offset + count].copy_from_slice(&pattern[..count]);
                let range = start.min(model.len())..(start + count).min(model.len());
                prop_assert!(string.with_range(range.clone(), |bytes| *bytes == model[range]));
                clones.push((string.clone(), model.clone()));
            }
            for (string, model) in clones {
                prop_assert!(string.is(&model));
                let flat = summary(&StringValue::growing(model));
                prop_assert_eq!(summary(&string), flat);
                prop_assert_eq!(summary(&reloaded(&string)), flat);
            }
        }
    }
}
