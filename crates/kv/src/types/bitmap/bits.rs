//! Bits of a byte string: to count, to find, to read and to write.

use multiversion::multiversion;

use crate::data::StringValue;

/// Bytes that one integer of 64 bits touches at most.
const WINDOW_BYTES: usize = 9;

/// Bytes that a search compares at once.
const BLOCK_BYTES: usize = 32;

/// Counts the bits that are set from `first` to `last`, both in the string and included.
pub(super) fn count(bytes: &[u8], first: u64, last: u64) -> u64 {
    let (start, end) = (byte_of(first), byte_of(last));
    let before = bytes[start] & !from_bit(first);
    let behind = bytes[end] & !up_to_bit(last);
    let outside = before.count_ones() + behind.count_ones();
    count_all(&bytes[start..=end]) - u64::from(outside)
}

#[multiversion(targets("x86_64+avx512vpopcntdq", "x86_64+avx2+popcnt", "x86_64+popcnt"))]
fn count_all(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut count = 0;
    for word in words {
        count += u64::from(u64::from_ne_bytes(*word).count_ones());
    }
    for byte in rest {
        count += u64::from(byte.count_ones());
    }
    count
}

/// Finds the first bit of this value from `first` to `last`, both in the string and included.
pub(super) fn find(bytes: &[u8], value: bool, first: u64, last: u64) -> Option<u64> {
    let (start, end) = (byte_of(first), byte_of(last));
    // Invert the bytes when searching for a 0, so that the search is always for a 1.
    let turn = if value { 0 } else { 0xFF };
    let wanted = |at: usize| {
        let from = if at == start { from_bit(first) } else { 0xFF };
        let up_to = if at == end { up_to_bit(last) } else { 0xFF };
        (bytes[at] ^ turn) & from & up_to
    };
    let found = |at: usize, byte: u8| at as u64 * 8 + u64::from(byte.leading_zeros());
    if wanted(start) != 0 {
        return Some(found(start, wanted(start)));
    }
    let inner = bytes.get(start + 1..end).unwrap_or_default();
    let blocks = inner.as_chunks::<BLOCK_BYTES>().0.iter();
    let passed = blocks.take_while(|it| **it == [turn; BLOCK_BYTES]).count() * BLOCK_BYTES;
    let at = match inner[passed..].iter().position(|byte| *byte != turn) {
        Some(skipped) => start + 1 + passed + skipped,
        None => end,
    };
    Some(wanted(at))
        .filter(|byte| *byte != 0)
        .map(|byte| found(at, byte))
}

/// Reads an unsigned integer of up to 64 bits. Bits after the end of the string are zeros.
pub(super) fn load(string: &StringValue, offset: u64, width: u32) -> u64 {
    let start = byte_of(offset).min(string.length());
    let end = string.length().min(start + WINDOW_BYTES);
    string.with_range(start..end, |bytes| read(bytes, offset % 8, width))
}

/// Writes the lowest `width` bits of a value. The string must be long enough.
pub(super) fn store(string: &mut StringValue, offset: u64, width: u32, value: u64) {
    let (start, end) = (byte_of(offset), byte_of(offset + u64::from(width) - 1) + 1);
    let window = &mut [0; WINDOW_BYTES][..end - start];
    string.with_range(start..end, |bytes| window.copy_from_slice(bytes));
    write(window, offset % 8, width, value);
    string.write(start, window);
}

/// Reads an unsigned integer of up to 64 bits. Missing bytes count as zeros.
fn read(bytes: &[u8], offset: u64, width: u32) -> u64 {
    let window = window(bytes, byte_of(offset));
    let value = window >> shift(offset, width);
    (value & mask(width)) as u64
}

/// Writes the lowest `width` bits of a value at a place that is in the string.
fn write(bytes: &mut [u8], offset: u64, width: u32, value: u64) {
    let start = byte_of(offset);
    let shift = shift(offset, width);
    let kept = window(bytes, start) & !(mask(width) << shift);
    let window = kept | (u128::from(value) & mask(width)) << shift;
    let window = &window.to_be_bytes()[16 - WINDOW_BYTES..];
    for (byte, new) in bytes[start..].iter_mut().zip(window) {
        *byte = *new;
    }
}

/// The bytes from `start` on as one number, the first byte highest.
fn window(bytes: &[u8], start: usize) -> u128 {
    let mut window = [0; 16];
    let bytes = bytes.get(start..).unwrap_or_default();
    for (place, byte) in window[16 - WINDOW_BYTES..].iter_mut().zip(bytes) {
        *place = *byte;
    }
    u128::from_be_bytes(window)
}

/// Returns the number of bits between an integer's end and the end of its window.
fn shift(offset: u64, width: u32) -> u32 {
    WINDOW_BYTES as u32 * 8 - (offset % 8) as u32 - width
}

fn mask(width: u32) -> u128 {
    (1 << width) - 1
}

/// The byte that holds a bit. Within the limits of strings, so it fits any address space.
pub(super) fn byte_of(bit: u64) -> usize {
    (bit / 8) as usize
}

/// The bits of a byte from this one on.
fn from_bit(bit: u64) -> u8 {
    0xFF >> (bit % 8)
}

/// The bits of a byte up to this one.
fn up_to_bit(bit: u64) -> u8 {
    0xFF << (7 - bit % 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Strings in which every kind of place occurs: within a byte, at its ends, across a word.
    fn strings() -> Vec<Vec<u8>> {
        let mixed = (0..20_u32).map(|at| ((at * 2_654_435) >> 13) as u8);
        vec![
            vec![0],
            vec![0xFF],
            vec![0; 20],
            vec![0xFF; 20],
            vec![0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0, 0x08],
            mixed.collect(),
        ]
    }

    fn bit(bytes: &[u8], at: u64) -> bool {
        bytes[byte_of(at)] >> (7 - at % 8) & 1 == 1
    }

    #[test]
    fn bits_are_counted_and_found_in_any_range() {
        for bytes in strings() {
            let end = bytes.len() as u64 * 8;
            for first in 0..end {
                for last in first..end {
                    let set = (first..=last).filter(|at| bit(&bytes, *at)).count();
                    assert_eq!(count(&bytes, first, last), set as u64);
                    for value in [false, true] {
                        let expected = (first..=last).find(|at| bit(&bytes, *at) == value);
                        assert_eq!(find(&bytes, value, first, last), expected);
                    }
                }
            }
        }
    }

    #[test]
    fn integers_are_read_and_written_at_any_place_and_touch_nothing_else() {
        for bytes in strings() {
            for width in 1..=64 {
                for offset in 0..(bytes.len() as u64 * 8 + 1).saturating_sub(width) {
                    let in_string = |at: u64| u64::from(bit(&bytes, at));
                    let expected =
                        (offset..offset + width).fold(0, |value, at| value << 1 | in_string(at));
                    let width = width as u32;
                    assert_eq!(read(&bytes, offset, width), expected);
                    let mut changed = bytes.clone();
                    write(&mut changed, offset, width, !expected);
                    assert_eq!(
                        read(&changed, offset, width),
                        !expected & mask(width) as u64
                    );
                    write(&mut changed, offset, width, expected);
                    assert_eq!(changed, bytes);
                }
            }
        }
    }

    #[test]
    fn behind_a_string_are_zeros() {
        assert_eq!(read(&[0xFF], 4, 8), 0xF0);
        assert_eq!(read(&[0xFF], 8, 64), 0);
        assert_eq!(read(&[], u64::MAX, 1), 0);
    }
}
