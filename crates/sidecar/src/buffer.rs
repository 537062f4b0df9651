//! A queue of bytes.

use std::ops::Deref;

/// The largest allocation that an empty buffer keeps.
const RETAINED_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    /// The bytes before this offset are consumed.
    start: usize,
}

impl Buffer {
    /// Returns the vector, for appending.
    #[inline]
    pub(crate) fn end(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start >= self.bytes.len() {
            self.start = 0;
            self.bytes.clear();
            if self.bytes.capacity() > RETAINED_BYTES_MAX {
                self.bytes = Vec::new();
            }
        } else if self.start > RETAINED_BYTES_MAX && self.start > self.len() {
            self.bytes.drain(..std::mem::take(&mut self.start));
            self.bytes.shrink_to(4 * self.bytes.len());
        }
    }

    /// Returns the bytes that it occupies. Capacity that was never written takes no memory.
    pub(crate) fn memory(&self) -> usize {
        self.bytes.len()
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}
