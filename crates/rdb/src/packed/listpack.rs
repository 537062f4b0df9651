//! Listpacks: lists of strings and integers, since Redis 5.
//!
//! The layout is `u32 total bytes | u16 count | elements | 255`, little-endian. A count of 65,535
//! means unknown. Each element starts with an encoding byte and ends with its length, so that the
//! list can be walked backwards.

use super::{Packed, Step, Take, integer_of_24_bits, until_damaged};

/// The terminator after the last element.
const END: u8 = 255;
/// The count of a list that does not say how many elements it has.
const COUNT_UNKNOWN: u16 = u16::MAX;

/// The elements of a listpack; `None` where it is damaged.
pub(super) struct Elements<'a> {
    rest: Option<&'a [u8]>,
    count: u16,
    seen: u64,
}

impl<'a> Elements<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        let (mut rest, mut count) = (bytes, 0);
        let header = (|| Some((rest.take_array()?, rest.take_array()?)))();
        match header {
            Some((length, stored)) if u32::from_le_bytes(length) as usize == bytes.len() => {
                count = u16::from_le_bytes(stored);
            }
            // A missing terminator counts as damage.
            _ => rest = &[],
        }
        Elements {
            rest: Some(rest),
            count,
            seen: 0,
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Option<Packed<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        let is_last = self.count == COUNT_UNKNOWN || u64::from(self.count) == self.seen;
        self.seen += 1;
        until_damaged(&mut self.rest, |rest| match **rest {
            [END] if is_last => Step::End,
            _ => element(rest).map_or(Step::Damaged, Step::Element),
        })
    }
}

fn element<'a>(rest: &mut &'a [u8]) -> Option<Packed<'a>> {
    let start = rest.len();
    let first = rest.take_byte()?;
    let low = usize::from(first);
    let element = match first {
        0..0x80 => Packed::Integer(i64::from(first)),
        0x80..0xc0 => Packed::Bytes(rest.take_bytes(low & 0x3f)?),
        0xc0..0xe0 => {
            let bits = i16::from(first & 0x1f) << 8 | i16::from(rest.take_byte()?);
            // The highest of 13 bits is the sign.
            Packed::Integer(i64::from(bits << 3 >> 3))
        }
        0xe0..0xf0 => {
            let length = (low & 0xf) << 8 | usize::from(rest.take_byte()?);
            Packed::Bytes(rest.take_bytes(length)?)
        }
        0xf0 => {
            let length = u32::from_le_bytes(rest.take_array()?) as usize;
            Packed::Bytes(rest.take_bytes(length)?)
        }
        0xf1 => Packed::Integer(i64::from(i16::from_le_bytes(rest.take_array()?))),
        0xf2 => Packed::Integer(integer_of_24_bits(rest.take_array()?)),
        0xf3 => Packed::Integer(i64::from(i32::from_le_bytes(rest.take_array()?))),
        0xf4 => Packed::Integer(i64::from_le_bytes(rest.take_array()?)),
        _ => return None,
    };
    let mut expected = Vec::new();
    push_back_length(start - rest.len(), &mut expected);
    (rest.take_bytes(expected.len())? == expected).then_some(element)
}

/// Appends an element's length, seven bits per byte, for reading backwards.
fn push_back_length(length: usize, out: &mut Vec<u8>) {
    // The greatest lengths of some widths take a byte more than they need.
    let bytes = match length {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    };
    for group in (0..bytes).rev() {
        let bits = (length >> (7 * group)) as u8 & 0x7f;
        let is_first = group + 1 == bytes;
        out.push(if is_first { bits } else { bits | 0x80 });
    }
}

/// Builds a listpack.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    elements: Vec<u8>,
    count: u64,
}

impl Builder {
    /// Creates a builder whose listpack needs no second allocation up to this size.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let elements = Vec::with_capacity(bytes);
        Builder { elements, count: 0 }
    }

    pub(crate) fn push(&mut self, element: Packed<'_>) {
        let start = self.elements.len();
        push_element(element, &mut self.elements);
        let length = self.elements.len() - start;
        push_back_length(length, &mut self.elements);
        self.count += 1;
    }

    /// The number of bytes of the elements.
    pub(crate) fn byte_count(&self) -> usize {
        self.elements.len()
    }

    /// Returns a listpack with another builder's elements followed by this one's.
    pub(crate) fn finish_behind(self, first: Builder) -> Vec<u8> {
        let length = first.elements.len() + self.elements.len() + 7;
        let length = u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
        let count = u16::try_from(first.count + self.count).unwrap_or(COUNT_UNKNOWN);
        let head = [&length[..], &count.to_le_bytes(), &first.elements].concat();
        // The elements stay in their allocation, because one of them may be long.
        let (element_bytes, mut out) = (self.elements.len(), self.elements);
        out.resize(head.len() + element_bytes, 0);
        out.copy_within(..element_bytes, head.len());
        out[..head.len()].copy_from_slice(&head);
        out.push(END);
        out
    }
}

fn push_element(element: Packed<'_>, out: &mut Vec<u8>) {
    match element {
        Packed::Integer(integer @ 0..0x80) => out.push(integer as u8),
        Packed::Integer(integer) => match i16::try_from(integer) {
            Ok(short) => {
                out.push(0xf1);
                out.extend(short.to_le_bytes());
            }
            Err(_) => {
                out.push(0xf4);
                out.extend(integer.to_le_bytes());
            }
        },
        Packed::Bytes(bytes) => {
            match bytes.len() {
                length @ 0..0x40 => out.push(0x80 | length as u8),
                length @ 0x40..0x1000 => out.extend([0xe0 | (length >> 8) as u8, length as u8]),
                length => {
                    out.push(0xf0);
                    out.extend((length as u32).to_le_bytes());
                }
            }
            out.extend_from_slice(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listpack<'a>(elements: impl IntoIterator<Item = Packed<'a>>) -> Vec<u8> {
        let mut builder = Builder::default();
        elements.into_iter().for_each(|it| builder.push(it));
        builder.finish_behind(Builder::default())
    }

    fn read(bytes: &[u8]) -> Vec<Option<Packed<'_>>> {
        Elements::new(bytes).collect()
    }

    #[test]
    fn what_is_written_is_read() {
        let texts: Vec<Vec<u8>> = [
            0, 1, 63, 64, 125, 126, 4095, 4096, 16_378, 16_379, 3_000_000,
        ]
        .map(|length| vec![b'x'; length])
        .to_vec();
        let texts = texts.iter().map(|text| Packed::Bytes(text));
        let integers = [0, 1, 127, 128, -1, i64::MAX, i64::MIN].map(Packed::Integer);
        let elements: Vec<Packed<'_>> = texts.chain(integers).collect();
        let written = listpack(elements.iter().copied());
        let expected: Vec<_> = elements.into_iter().map(Some).collect();
        assert_eq!(read(&written), expected);
    }

    #[test]
    fn integers_of_every_width() {
        let elements: [&[u8]; 6] = [
            &[0xdf, 0xff, 2],
            &[0xcf, 0xff, 2],
            &[0xf1, 0, 0x80, 3],
            &[0xf2, 0xff, 0xff, 0xff, 4],
            &[0xf2, 0xff, 0xff, 0x7f, 4],
            &[0xf3, 0, 0, 0, 0x80, 5],
        ];
        let body = elements.concat();
        let mut bytes = (body.len() as u32 + 7).to_le_bytes().to_vec();
        bytes.extend([6, 0]);
        bytes.extend(body);
        bytes.push(END);
        let expected = [-1, 4095, -32768, -1, 8_388_607, -2_147_483_648];
        assert_eq!(read(&bytes), expected.map(|it| Some(Packed::Integer(it))));
    }

    #[test]
    fn damage_ends_it() {
        let bytes = listpack([7, 300].map(Packed::Integer));
        for length in 0..bytes.len() {
            assert_eq!(read(&bytes[..length]).last(), Some(&None), "{length} bytes");
        }
        for (at, what) in [(4, "count"), (7, "back length"), (8, "first byte")] {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(read(&damaged).last(), Some(&None), "{what}");
        }
    }
}
