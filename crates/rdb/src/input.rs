//! Byte sources, and the encodings of numbers and strings.

use crate::malformed::Malformed;

/// A sequential source of bytes.
pub trait Input {
    /// The error of a failed read.
    type Error;

    /// Returns how many bytes are left.
    fn left(&self) -> u64;

    /// Takes the next `count` bytes and calls `each` with them, in one or several pieces. Fails before the first
    /// if fewer are left.
    fn take(&mut self, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error>;

    /// An error at the next byte.
    fn error(&self, malformed: Malformed) -> Self::Error;

    /// Skips `count` bytes.
    fn skip(&mut self, count: u64) -> Result<(), Self::Error> {
        self.take(count, &mut |_| ())
    }

    /// Reads `N` bytes.
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Self::Error> {
        let mut array = [0; N];
        let mut at = 0;
        self.take(N as u64, &mut |piece| {
            array[at..at + piece.len()].copy_from_slice(piece);
            at += piece.len();
        })?;
        Ok(array)
    }

    fn byte(&mut self) -> Result<u8, Self::Error> {
        Ok(self.array::<1>()?[0])
    }

    /// Replaces the contents of `out` with the next `count` bytes.
    fn bytes(&mut self, count: u64, out: &mut Vec<u8>) -> Result<(), Self::Error> {
        out.clear();
        self.take(count, &mut |piece| out.extend_from_slice(piece))
    }

    /// Reads a length. The first byte's top two bits select 6 bits, 14 bits, 32 or 64 bits
    /// (big-endian), or a special string encoding.
    fn length(&mut self) -> Result<Length, Self::Error> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(match (first >> 6, low) {
            (0, _) => Length::Plain(u64::from(low)),
            (1, _) => Length::Plain(u64::from(low) << 8 | u64::from(self.byte()?)),
            (2, 0) => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            (2, 1) => Length::Plain(u64::from_be_bytes(self.array()?)),
            (3, 0) => Length::Integer(i64::from(i8::from_le_bytes(self.array()?))),
            (3, 1) => Length::Integer(i64::from(i16::from_le_bytes(self.array()?))),
            (3, 2) => Length::Integer(i64::from(i32::from_le_bytes(self.array()?))),
            (3, 3) => Length::Compressed,
            _ => return Err(self.error(Malformed::Length { byte: first })),
        })
    }

    /// A length or another number that is not negative.
    fn number(&mut self) -> Result<u64, Self::Error> {
        match self.length()? {
            Length::Plain(number) => Ok(number),
            Length::Integer(_) | Length::Compressed => Err(self.error(Malformed::NotANumber)),
        }
    }

    /// Reads an element count. It cannot exceed the remaining bytes, because each element takes at
    /// least one.
    fn count(&mut self) -> Result<u64, Self::Error> {
        let count = self.number()?;
        let left = self.left();
        match count <= left {
            true => Ok(count),
            false => Err(self.error(Malformed::Count { count, left })),
        }
    }

    /// Skips `count` numbers.
    fn skip_numbers(&mut self, count: u64) -> Result<(), Self::Error> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// Skips a string.
    fn skip_text(&mut self) -> Result<(), Self::Error> {
        match self.length()? {
            Length::Plain(count) => self.skip(count),
            Length::Integer(_) => Ok(()),
            Length::Compressed => {
                let packed = self.number()?;
                self.number()?;
                self.skip(packed)
            }
        }
    }
}

/// A length, or a special string encoding in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// A number, or the length of a string that follows.
    Plain(u64),
    /// A string: the text of an integer.
    Integer(i64),
    /// A string that is compressed.
    Compressed,
}

impl Input for &[u8] {
    type Error = Malformed;

    fn left(&self) -> u64 {
        self.len() as u64
    }

    fn take(&mut self, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Malformed> {
        let wanted = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((taken, rest)) = self.split_at_checked(wanted) else {
            let left = self.len() as u64;
            return Err(Malformed::Ends {
                wanted: count,
                left,
            });
        };
        *self = rest;
        each(taken);
        Ok(())
    }

    fn error(&self, malformed: Malformed) -> Malformed {
        malformed
    }
}
