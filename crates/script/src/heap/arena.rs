//! A list that grows without moving its elements.
//!
//! A vector of millions of objects would be copied in one piece when it doubles, and half of it
//! would be memory that no limit counts.

use std::ops::{Index, IndexMut};

use crate::rarely;

const CHUNK_LENGTH: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Arena<T> {
    /// The first chunk. Most runs need no other, so it is reached directly.
    first: Vec<T>,
    /// Invariant: all chunks but the last are full, and none of these is empty.
    others: Vec<Vec<T>>,
}

impl<T> Arena<T> {
    pub(crate) fn new() -> Arena<T> {
        Arena {
            first: Vec::new(),
            others: Vec::new(),
        }
    }

    /// Appends an element and returns its index.
    #[inline(always)]
    pub(crate) fn push(&mut self, element: T) -> u32 {
        let at = self.len();
        if at >= CHUNK_LENGTH && at.is_multiple_of(CHUNK_LENGTH) {
            self.others.push(Vec::with_capacity(CHUNK_LENGTH));
        }
        self.others
            .last_mut()
            .unwrap_or(&mut self.first)
            .push(element);
        at as u32
    }

    #[inline]
    pub(crate) fn truncate(&mut self, length: usize) {
        if !self.others.is_empty() {
            self.others
                .truncate(length.saturating_sub(1) / CHUNK_LENGTH);
        }
        let before_last = self.others.len() * CHUNK_LENGTH;
        let last = self.others.last_mut().unwrap_or(&mut self.first);
        if last.len() > length - before_last {
            last.truncate(length - before_last);
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.others.len() * CHUNK_LENGTH + self.others.last().unwrap_or(&self.first).len()
    }
}

impl<T> Index<u32> for Arena<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: u32) -> &T {
        let at = at as usize;
        match at < self.first.len() {
            true => &self.first[at],
            false => {
                rarely();
                &self.others[at / CHUNK_LENGTH - 1][at % CHUNK_LENGTH]
            }
        }
    }
}

impl<T> IndexMut<u32> for Arena<T> {
    #[inline]
    fn index_mut(&mut self, at: u32) -> &mut T {
        let at = at as usize;
        match at < self.first.len() {
            true => &mut self.first[at],
            false => {
                rarely();
                &mut self.others[at / CHUNK_LENGTH - 1][at % CHUNK_LENGTH]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_keep_their_indexes_around_the_ends_of_chunks() {
        let mut arena = Arena::new();
        let ends = [0, 1, 2].map(|chunks| chunks * CHUNK_LENGTH);
        for length in ends
            .into_iter()
            .flat_map(|end| [end, end + 1, end + CHUNK_LENGTH - 1])
        {
            for at in arena.len() as u32..4 * CHUNK_LENGTH as u32 {
                assert_eq!(arena.push(at), at);
            }
            assert!((0..arena.len() as u32).all(|at| arena[at] == at));
            arena.truncate(length);
            assert_eq!(arena.len(), length);
        }
    }
}
