//! A queue of bytes.

use std::ops::Deref;

/// The largest allocation that an empty buffer keeps.
const RETAINED_BYTES_MAX: usize = 16 << 10;

/// The most unwritten capacity that counts as memory. The end of a large block has no pages yet.
const UNWRITTEN_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    /// The bytes before this offset are consumed.
    start: usize,
    /// The length that `bytes` has had before it last moved its contents to the front.
    written: usize,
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
                *self = Buffer::default();
            }
        } else if self.start > RETAINED_BYTES_MAX && self.start > self.len() {
            self.written = self.written.max(self.bytes.len());
            self.bytes.drain(..std::mem::take(&mut self.start));
            self.bytes.shrink_to(4 * self.bytes.len());
        }
    }

    /// Frees the spare room, unless that would copy much.
    pub(crate) fn shrink(&mut self) {
        if self.len() <= RETAINED_BYTES_MAX && self.len() < self.bytes.capacity() {
            *self = Buffer {
                bytes: self.to_vec(),
                ..Buffer::default()
            };
        }
    }

    /// Returns the bytes that it has allocated.
    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let written = self.written.max(self.bytes.len());
        self.bytes.capacity().min(written + UNWRITTEN_BYTES_MAX)
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}
