//! Parts of the pieces in which collections are written to snapshots.
//!
//! A number takes seven bits of each byte, the lowest first; the highest bit says that more follow.

use std::ops::Range;

use super::data_type::MalformedPiece;

/// Takes the bytes of a piece.
pub(crate) trait Output {
    fn push(&mut self, byte: u8);

    fn extend_from_slice(&mut self, bytes: &[u8]);

    /// Returns a count that grows by one with each byte.
    fn len(&self) -> usize;
}

impl Output for Vec<u8> {
    #[inline]
    fn push(&mut self, byte: u8) {
        Vec::push(self, byte);
    }

    #[inline]
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        Vec::extend_from_slice(self, bytes);
    }

    #[inline]
    fn len(&self) -> usize {
        Vec::len(self)
    }
}

/// An output that keeps only a range of a piece, and counts the other bytes without copying them.
pub(crate) struct Excerpt<'a> {
    out: &'a mut Vec<u8>,
    kept: Range<usize>,
    length: usize,
}

impl<'a> Excerpt<'a> {
    pub(crate) fn new(out: &'a mut Vec<u8>, kept: Range<usize>) -> Self {
        let length = 0;
        Excerpt { out, kept, length }
    }
}

impl Output for Excerpt<'_> {
    #[inline]
    fn push(&mut self, byte: u8) {
        if self.length >= self.kept.start && self.length < self.kept.end {
            self.out.push(byte);
        }
        self.length += 1;
    }

    #[inline]
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        let from = self.kept.start.saturating_sub(self.length).min(bytes.len());
        let to = self.kept.end.saturating_sub(self.length).min(bytes.len());
        self.out.extend_from_slice(&bytes[from..to]);
        self.length += bytes.len();
    }

    #[inline]
    fn len(&self) -> usize {
        self.length
    }
}

/// Appends a number.
#[inline]
pub(crate) fn put_number(mut number: u64, out: &mut impl Output) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends length-prefixed bytes.
pub(crate) fn put_bytes(bytes: &[u8], out: &mut impl Output) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Appends elements until they have `bytes_max` bytes. `mark` is the index of the first. Returns
/// the index of the next, if any are left.
pub(crate) fn put_elements<T, O: Output>(
    elements: impl Iterator<Item = T>,
    mark: u64,
    bytes_max: usize,
    out: &mut O,
    put: impl Fn(T, &mut O),
) -> Option<u64> {
    let (start, mut next) = (out.len(), mark);
    let mut elements = elements.peekable();
    for element in elements.by_ref() {
        put(element, out);
        next += 1;
        if out.len() - start >= bytes_max {
            break;
        }
    }
    elements.peek().is_some().then_some(next)
}

/// Takes a number from the front of a piece.
#[inline]
pub(crate) fn take_number(piece: &mut &[u8]) -> Result<u64, MalformedPiece> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let (first, rest) = piece.split_first().ok_or(MalformedPiece)?;
        *piece = rest;
        let bits = u64::from(first & 0x7f);
        if bits << shift >> shift != bits {
            return Err(MalformedPiece);
        }
        number |= bits << shift;
        if first & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(MalformedPiece)
}

/// Takes length-prefixed bytes from the front of a piece.
#[inline]
pub(crate) fn take_bytes<'a>(piece: &mut &'a [u8]) -> Result<&'a [u8], MalformedPiece> {
    let length = usize::try_from(take_number(piece)?).map_err(|_| MalformedPiece)?;
    let (bytes, rest) = piece.split_at_checked(length).ok_or(MalformedPiece)?;
    *piece = rest;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_bytes_are_read_back() {
        let mut written = Vec::new();
        let numbers = [0, 1, 127, 128, 16_383, 16_384, u64::MAX / 2, u64::MAX];
        numbers
            .iter()
            .for_each(|number| put_number(*number, &mut written));
        put_bytes(&[7; 300], &mut written);
        let mut rest = &written[..];
        for number in numbers {
            assert_eq!(take_number(&mut rest), Ok(number));
        }
        assert_eq!(take_bytes(&mut rest), Ok(&[7; 300][..]));
        assert_eq!(take_bytes(&mut rest), Err(MalformedPiece));
        for wrong in [&[0x80][..], &[5, 1], &[0xff; 10], &[0xff; 11]] {
            assert_eq!(take_bytes(&mut &*wrong), Err(MalformedPiece), "{wrong:?}");
        }
    }
}
