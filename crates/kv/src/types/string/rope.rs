//! Long strings, stored as chunks of equal size that clones share.
//!
//! Commands overwrite or extend a string but never insert into it, so a division finds the chunk of
//! an offset. Chunks are grouped into shelves. A change to a shared rope copies one chunk, one
//! shelf and the list of shelves: 12 KiB for the longest string.

use std::ops::Range;
use std::sync::Arc;

use crate::tree::{Garbage, Nodes};

/// The size of an `Arc`'s reference counts.
const COUNTS_BYTES: usize = 16;

/// A chunk and its reference counts fill one block of the allocator.
const CHUNK_BYTES: usize = (8 << 10) - COUNTS_BYTES;

/// Tests use small shelves, so that short ropes have several.
const CHUNKS_PER_SHELF: usize = if cfg!(test) { 4 } else { 256 };

type Chunk = Arc<[u8; CHUNK_BYTES]>;
type Shelf = Arc<Vec<Chunk>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Rope {
    /// Invariant: all shelves but the last are full, and the bytes after `length` are zeros.
    shelves: Vec<Shelf>,
    length: usize,
}

impl Rope {
    pub(super) fn new(bytes: &[u8]) -> Rope {
        let mut rope = Rope::default();
        let (chunks, rest) = bytes.as_chunks::<CHUNK_BYTES>();
        chunks.iter().for_each(|chunk| rope.push(Arc::new(*chunk)));
        rope.length = bytes.len() - rest.len();
        rope.write(rope.length, rest);
        rope
    }

    /// Pads the rope with zeros to at least `length`. The new chunks share one allocation until
    /// they are written, so a bit at a high offset is cheap.
    pub(super) fn grow(&mut self, length: usize) {
        let before = self.chunk_count();
        self.length = self.length.max(length);
        let added = self.chunk_count() - before;
        if added > 0 {
            std::iter::repeat_n(Arc::new([0; CHUNK_BYTES]), added)
                .for_each(|zeros| self.push(zeros));
        }
    }

    /// Overwrites the bytes at `offset`, growing the rope if necessary.
    pub(super) fn write(&mut self, offset: usize, mut bytes: &[u8]) {
        let end = offset + bytes.len();
        self.grow(end);
        for (index, span) in spans(offset..end) {
            let shelf = Arc::make_mut(&mut self.shelves[index / CHUNKS_PER_SHELF]);
            let chunk = Arc::make_mut(&mut shelf[index % CHUNKS_PER_SHELF]);
            let (head, rest) = bytes.split_at(span.len());
            chunk[span].copy_from_slice(head);
            bytes = rest;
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
            &self.shelves[index / CHUNKS_PER_SHELF][index % CHUNKS_PER_SHELF][span]
        })
    }

    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Returns the bytes allocated, counting shared chunks in full.
    pub(super) fn heap_bytes(&self) -> usize {
        let chunk_bytes = size_of::<Chunk>() + COUNTS_BYTES + CHUNK_BYTES;
        let shelf_bytes = size_of::<Shelf>() + COUNTS_BYTES + size_of::<Vec<Chunk>>();
        self.chunk_count() * chunk_bytes + self.shelves.len() * shelf_bytes
    }

    fn chunk_count(&self) -> usize {
        self.length.div_ceil(CHUNK_BYTES)
    }

    fn push(&mut self, chunk: Chunk) {
        match self.shelves.last_mut() {
            Some(shelf) if shelf.len() < CHUNKS_PER_SHELF => Arc::make_mut(shelf).push(chunk),
            _ => self.shelves.push(Arc::new(vec![chunk])),
        }
    }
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

#[cfg(test)]
mod tests {
    use std::hash::Hasher;

    use proptest::prelude::*;
    use siphasher::sip::SipHasher13;

    use super::*;
    use crate::types::string::encoding::StringDecoder;
    use crate::types::{DataType, Decoder, StringValue};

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
        let (mut mark, mut piece) = (0, Vec::new());
        while let Some(next) = string.encode(mark, 30_000, &mut piece) {
            decoder
                .piece(&std::mem::take(&mut piece))
                .expect("a valid piece");
            mark = next;
        }
        decoder.finish(&piece).expect("a valid piece")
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
