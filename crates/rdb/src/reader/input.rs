//! The bytes of an RDB file, with their position and their sum.

use std::io::{BufRead, ErrorKind};

use super::error::{Damage, RdbError};
use crate::{Malformed, crc64};

/// A file that is read once, from its beginning to its end.
///
/// Most reads take a few bytes. They stay in the source's buffer until it is used up, so that the
/// checksum runs over long slices.
pub(super) struct Input<R> {
    source: R,
    /// The most bytes that the file can have: no length in it may promise more.
    length: u64,
    /// Bytes that the source has consumed.
    consumed: u64,
    /// Bytes that were read from the source's buffer, but are not consumed yet.
    taken: usize,
    /// CRC-64 of the consumed bytes.
    sum: u64,
}

impl<R: BufRead> Input<R> {
    pub(super) fn new(source: R, length: u64) -> Self {
        Self {
            source,
            length,
            consumed: 0,
            taken: 0,
            sum: 0,
        }
    }

    /// Adds the bytes that were read to the sum, and consumes them.
    pub(super) fn consume(&mut self) -> Result<(), RdbError> {
        // An empty buffer would wait for bytes after the file.
        if self.taken > 0 {
            let (sum, taken) = (self.sum, self.taken);
            self.sum = self.with_buffer(|buffer| crc64(sum, &buffer[..taken]))?;
            self.source.consume(taken);
            self.consumed += taken as u64;
            self.taken = 0;
        }
        Ok(())
    }

    /// Returns the offset of the next byte.
    pub(super) fn position(&self) -> u64 {
        self.consumed + self.taken as u64
    }

    /// Returns the CRC-64 of the bytes up to the last [`Input::consume`].
    pub(super) fn sum(&self) -> u64 {
        self.sum
    }

    fn with_buffer<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Result<T, RdbError> {
        let at = self.position();
        loop {
            match self.source.fill_buf() {
                Ok(buffer) => return Ok(read(buffer)),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(RdbError::new(at, Damage::Unreadable(error.to_string()))),
            }
        }
    }
}

impl<R: BufRead> crate::Input for Input<R> {
    type Error = RdbError;

    fn left(&self) -> u64 {
        self.length.saturating_sub(self.position())
    }

    fn take(&mut self, wanted: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), RdbError> {
        let left = self.left();
        if wanted > left {
            return Err(self.error(Malformed::Ends { wanted, left }));
        }
        let mut missing = wanted;
        while missing > 0 {
            let start = self.taken;
            let (count, is_used_up) = self.with_buffer(|buffer| {
                let rest = &buffer[start..];
                let count = (rest.len() as u64).min(missing) as usize;
                each(&rest[..count]);
                (count, count == rest.len())
            })?;
            if count == 0 {
                let left = wanted - missing;
                return Err(self.error(Malformed::Ends { wanted, left }));
            }
            self.taken += count;
            missing -= count as u64;
            if is_used_up {
                self.consume()?;
            }
        }
        Ok(())
    }

    fn error(&self, malformed: Malformed) -> RdbError {
        RdbError::new(self.position(), Damage::Value(malformed))
    }
}
