//! A queue of bytes that grows without moving them.
//!
//! A vector of megabytes copies itself when it grows, and the kernel must supply the new pages. That
//! takes milliseconds, in which the node serves nobody.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::{Buf, Bytes};

const BLOCK_BYTES: usize = 64 << 10;

/// A block with less room is closed, so that a usual addition does not make it grow.
const ROOM_BYTES_MIN: usize = 4 << 10;

/// Bytes in blocks. A short spool is a single vector.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    closed: VecDeque<Bytes>,
    /// The total size of the closed blocks.
    closed_bytes: usize,
    open: Vec<u8>,
}

impl Spool {
    /// Returns the last block, to which the caller may append.
    #[inline]
    pub(crate) fn end(&mut self) -> &mut Vec<u8> {
        if self.open.len() > BLOCK_BYTES - ROOM_BYTES_MIN {
            self.close();
            self.open.reserve(BLOCK_BYTES);
        }
        &mut self.open
    }

    /// Appends the blocks of another spool, without copying them.
    pub(crate) fn append(&mut self, mut other: Spool) {
        self.close();
        self.closed.append(&mut other.closed);
        self.closed_bytes += other.closed_bytes;
        self.open = other.open;
    }

    /// Removes and returns up to `count` bytes from the front.
    pub(crate) fn take(&mut self, count: usize) -> Vec<u8> {
        self.close();
        let mut taken = Vec::with_capacity(count.min(self.closed_bytes));
        while taken.len() < count
            && let Some(block) = self.closed.front_mut()
        {
            let length = block.len().min(count - taken.len());
            taken.extend_from_slice(&block[..length]);
            block.advance(length);
            if block.is_empty() {
                self.closed.pop_front();
            }
        }
        self.closed_bytes -= taken.len();
        taken
    }

    pub(crate) fn len(&self) -> usize {
        self.closed_bytes + self.open.len()
    }

    pub(crate) fn copy_to(&self, out: &mut Vec<u8>) {
        out.reserve(self.len());
        for block in &self.closed {
            out.extend_from_slice(block);
        }
        out.extend_from_slice(&self.open);
    }

    /// Returns all bytes in one piece. That copies them if there are several blocks.
    pub(crate) fn joined(&self) -> Cow<'_, [u8]> {
        if self.closed.is_empty() {
            return Cow::Borrowed(&self.open);
        }
        let mut joined = Vec::new();
        self.copy_to(&mut joined);
        Cow::Owned(joined)
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.closed_bytes += self.open.len();
            self.closed.push_back(std::mem::take(&mut self.open).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn below(random: &mut Random, end: usize) -> usize {
        random.next_u64() as usize % end
    }

    fn add(random: &mut Random, spool: &mut Spool, model: &mut Vec<u8>) {
        let bytes = vec![random.next_u64() as u8; below(random, BLOCK_BYTES)];
        spool.end().extend_from_slice(&bytes);
        model.extend(bytes);
    }

    #[test]
    fn a_spool_behaves_like_a_vector() {
        let mut random = Random::new(1);
        let (mut spool, mut model) = (Spool::default(), Vec::new());
        for _ in 0..300 {
            match below(&mut random, 3) {
                0 => add(&mut random, &mut spool, &mut model),
                1 => {
                    let mut other = Spool::default();
                    (0..below(&mut random, 4))
                        .for_each(|_| add(&mut random, &mut other, &mut model));
                    spool.append(other);
                }
                _ => {
                    let count = below(&mut random, 3 * BLOCK_BYTES);
                    let rest = model.split_off(count.min(model.len()));
                    assert!(spool.take(count) == std::mem::replace(&mut model, rest));
                }
            }
            assert_eq!(spool.len(), model.len());
            assert!(*spool.joined() == model);
        }
    }

    #[test]
    fn small_additions_move_no_bytes_after_the_first_block() {
        let mut spool = Spool::default();
        for _ in 0..10_000 {
            spool.end().extend_from_slice(&[7; 100]);
            assert!(spool.closed.is_empty() || spool.open.capacity() == BLOCK_BYTES);
        }
    }
}
