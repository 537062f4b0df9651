//! The bytes of an RDB file, with their position and their sum.

use std::io::Read;

use rdb::{Malformed, crc64};

use super::error::{Damage, RdbError};

/// Bytes that are asked of the file at once.
const BUFFER_BYTES: usize = 256 * 1024;

/// A file that is read once, from its beginning to its end.
pub(crate) struct Input<R> {
    source: R,
    /// Bytes of the whole file: no length in it may promise more.
    length: u64,
    buffer: Vec<u8>,
    /// The file offset of the buffer's first byte.
    buffer_offset: u64,
    /// Bytes of the buffer consumed. Invariant: `summed <= taken <= buffer.len()`.
    taken: usize,
    /// Bytes of the buffer included in the checksum.
    summed: usize,
    sum: u64,
}

impl<R: Read> Input<R> {
    /// Reads a source that has `length` bytes.
    pub(crate) fn new(source: R, length: u64) -> Self {
        Self {
            source,
            length,
            buffer: Vec::new(),
            buffer_offset: 0,
            taken: 0,
            summed: 0,
            sum: 0,
        }
    }

    /// Returns the offset of the next byte.
    pub(crate) fn position(&self) -> u64 {
        self.buffer_offset + self.taken as u64
    }

    /// CRC-64 of all bytes that are taken.
    pub(crate) fn sum(&mut self) -> u64 {
        self.sum = crc64(self.sum, &self.buffer[self.summed..self.taken]);
        self.summed = self.taken;
        self.sum
    }

    fn fill(&mut self) -> Result<(), RdbError> {
        self.sum();
        self.buffer_offset += self.buffer.len() as u64;
        (self.taken, self.summed) = (0, 0);
        let wanted = self.length.saturating_sub(self.buffer_offset);
        let wanted = wanted.min(BUFFER_BYTES as u64) as usize;
        self.buffer.resize(wanted, 0);
        let read = self.source.read_exact(&mut self.buffer);
        read.map_err(|error| RdbError::new(self.position(), Damage::Unreadable(error.to_string())))
    }
}

impl<R: Read> rdb::Input for Input<R> {
    type Error = RdbError;

    fn left(&self) -> u64 {
        self.length.saturating_sub(self.position())
    }

    fn take(&mut self, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), RdbError> {
        let left = self.left();
        if count > left {
            let wanted = count;
            return Err(self.error(Malformed::Ends { wanted, left }));
        }
        let mut missing = count;
        while missing > 0 {
            if self.taken == self.buffer.len() {
                self.fill()?;
            }
            let here = (self.buffer.len() - self.taken) as u64;
            let piece = here.min(missing);
            let end = self.taken + piece as usize;
            each(&self.buffer[self.taken..end]);
            self.taken = end;
            missing -= piece;
        }
        Ok(())
    }

    fn error(&self, malformed: Malformed) -> RdbError {
        RdbError::new(self.position(), Damage::Value(malformed))
    }
}
