//! Sorts the expiries of a snapshot in the memory that their index will take.
//!
//! A list of all keys would need several times that, so a full node could not start. This is a merge sort instead. Its
//! sorted runs are packed into blocks of a leaf's size, and the merge frees one block for each leaf that it fills.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};

use super::Schedule;
use crate::data::Key;
use crate::data::tree::Builder;

/// The memory of the unsorted keys that make one run.
const RUN_BYTES: usize = if cfg!(test) { 4 << 10 } else { 512 << 10 };

const BLOCK_BYTES: usize = 2 << 10;

/// A key's length takes one byte. This value says that a `u64` with the length follows.
const LONG: u8 = u8::MAX;

/// Builds a [`Schedule`] from different keys in any order.
#[derive(Debug, Default)]
pub(super) struct Sorter {
    unsorted: Vec<(u64, Key)>,
    unsorted_bytes: usize,
    runs: Vec<Run>,
}

impl Sorter {
    pub(super) fn push(&mut self, time_ms: u64, key: Key) {
        self.unsorted_bytes += size_of::<(u64, Key)>() + key.heap_bytes();
        self.unsorted.push((time_ms, key));
        if self.unsorted_bytes >= RUN_BYTES {
            self.close_run();
        }
    }

    pub(super) fn append(&mut self, other: Sorter) {
        self.runs.extend(other.runs);
        for (time_ms, key) in other.unsorted {
            self.push(time_ms, key);
        }
    }

    pub(super) fn finish(mut self) -> Schedule {
        self.close_run();
        let mut heads = BinaryHeap::new();
        for (index, run) in self.runs.iter_mut().enumerate() {
            let mut key = Vec::new();
            if let Some(time_ms) = run.pop(&mut key) {
                heads.push(Reverse((time_ms, key, index)));
            }
        }
        let mut builder = Builder::new();
        while let Some(mut head) = heads.peek_mut() {
            let Reverse((time_ms, key, index)) = &mut *head;
            let pushed = builder.push((*time_ms, &key[..]));
            pushed.expect("no key is there twice");
            match self.runs[*index].pop(key) {
                Some(next_ms) => *time_ms = next_ms,
                None => _ = PeekMut::pop(head),
            }
        }
        Schedule(builder.finish())
    }

    pub(super) fn close_run(&mut self) {
        if self.unsorted.is_empty() {
            return;
        }
        self.unsorted.sort_unstable();
        let mut run = Run::default();
        for (time_ms, key) in self.unsorted.drain(..) {
            run.push(time_ms, &key);
        }
        self.runs.push(run);
        self.unsorted_bytes = 0;
    }
}

/// A queue of keys, each behind its time and its length.
#[derive(Debug, Default)]
struct Run {
    blocks: VecDeque<Vec<u8>>,
    /// The bytes of the first block that were popped.
    offset: usize,
}

impl Run {
    fn push(&mut self, time_ms: u64, key: &[u8]) {
        let length = u8::try_from(key.len()).unwrap_or(LONG);
        let long_length = (key.len() as u64).to_le_bytes();
        let long_length = if length == LONG {
            &long_length[..]
        } else {
            &[]
        };
        let parts = [&time_ms.to_le_bytes()[..], &[length], long_length, key];
        let size: usize = parts.iter().map(|it| it.len()).sum();
        if (self.blocks.back()).is_none_or(|it| it.len() + size > it.capacity()) {
            let capacity = size * (BLOCK_BYTES / size).max(1);
            self.blocks.push_back(Vec::with_capacity(capacity));
        }
        let block = self.blocks.back_mut().expect("a block has room");
        parts.iter().for_each(|it| block.extend_from_slice(it));
    }

    /// Moves the first key into `key`, and returns its time.
    fn pop(&mut self, key: &mut Vec<u8>) -> Option<u64> {
        let block = self.blocks.front()?;
        let (time_ms, rest) = split_number(&block[self.offset..]);
        let (length, rest) = match rest[0] {
            LONG => split_number(&rest[1..]),
            length => (length.into(), &rest[1..]),
        };
        let (bytes, rest) = rest.split_at(length as usize);
        bytes.clone_into(key);
        self.offset = block.len() - rest.len();
        if rest.is_empty() {
            self.blocks.pop_front();
            self.offset = 0;
        }
        Some(time_ms)
    }
}

fn split_number(bytes: &[u8]) -> (u64, &[u8]) {
    let (number, rest) = bytes.split_first_chunk().expect("a record is whole");
    (u64::from_le_bytes(*number), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_length_come_out_by_time_and_name() {
        for count in [0, 1, 3_000] {
            let lengths = (0..count).map(|number| number * 7_919 % count);
            let mut keys = Vec::from_iter(lengths.map(|it| (it as u64 % 7, vec![it as u8; it])));
            let mut sorter = Sorter::default();
            keys.iter()
                .for_each(|it| sorter.push(it.0, Key::new(&it.1)));
            keys.sort();
            let sorted = keys.iter().map(|it| (it.0, &it.1[..]));
            assert!(sorter.finish().iter().eq(sorted));
        }
    }
}
