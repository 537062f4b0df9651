//! Ziplists, the predecessor of listpacks.
//!
//! The layout is `u32 total bytes | u32 offset of the last element | u16 count | elements | 255`,
//! little-endian. A count of 65,535 means unknown. Each element starts with the previous one's
//! length: one byte, or 254 and four more.

use super::{Packed, Step, Take, integer_of_24_bits, until_damaged};

const END: u8 = 255;
const COUNT_UNKNOWN: u16 = u16::MAX;

/// The elements of a ziplist; `None` where it is damaged.
pub(super) struct Elements<'a> {
    rest: Option<&'a [u8]>,
    count: u16,
    seen: u64,
    /// The bytes of the element before.
    length_before: usize,
}

impl<'a> Elements<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        let (mut rest, mut count) = (bytes, 0);
        let header = (|| {
            let length = u32::from_le_bytes(rest.take_array()?);
            let _last = rest.take_bytes(4)?;
            Some((length, rest.take_array()?))
        })();
        match header {
            Some((length, stored)) if length as usize == bytes.len() => {
                count = u16::from_le_bytes(stored);
            }
            // A missing terminator counts as damage.
            _ => rest = &[],
        }
        Elements {
            rest: Some(rest),
            count,
            seen: 0,
            length_before: 0,
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Option<Packed<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        let is_last = self.count == COUNT_UNKNOWN || u64::from(self.count) == self.seen;
        self.seen += 1;
        let length_before = &mut self.length_before;
        until_damaged(&mut self.rest, |rest| {
            if **rest == [END] && is_last {
                return Step::End;
            }
            let left = rest.len();
            let element = element(rest, *length_before);
            *length_before = left - rest.len();
            element.map_or(Step::Damaged, Step::Element)
        })
    }
}

fn element<'a>(rest: &mut &'a [u8], length_before: usize) -> Option<Packed<'a>> {
    let before = match rest.take_byte()? {
        END => return None,
        254 => u32::from_le_bytes(rest.take_array()?) as usize,
        length => usize::from(length),
    };
    if before != length_before {
        return None;
    }
    let first = rest.take_byte()?;
    Some(match first {
        0..0x40 => Packed::Bytes(rest.take_bytes(usize::from(first))?),
        0x40..0x80 => {
            let length = usize::from(first & 0x3f) << 8 | usize::from(rest.take_byte()?);
            Packed::Bytes(rest.take_bytes(length)?)
        }
        0x80 => {
            let length = u32::from_be_bytes(rest.take_array()?) as usize;
            Packed::Bytes(rest.take_bytes(length)?)
        }
        0xc0 => Packed::Integer(i64::from(i16::from_le_bytes(rest.take_array()?))),
        0xd0 => Packed::Integer(i64::from(i32::from_le_bytes(rest.take_array()?))),
        0xe0 => Packed::Integer(i64::from_le_bytes(rest.take_array()?)),
        0xf0 => Packed::Integer(integer_of_24_bits(rest.take_array()?)),
        0xfe => Packed::Integer(i64::from(i8::from_le_bytes(rest.take_array()?))),
        // 0 to 12 are in the first byte.
        0xf1..=0xfd => Packed::Integer(i64::from(first & 0xf) - 1),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A ziplist of elements without the lengths in front of them.
    fn ziplist(elements: &[&[u8]]) -> Vec<u8> {
        let mut body = Vec::new();
        let mut before = 0;
        for element in elements {
            let start = body.len();
            match before {
                0..254 => body.push(before as u8),
                _ => {
                    body.push(254);
                    body.extend((before as u32).to_le_bytes());
                }
            }
            body.extend_from_slice(element);
            before = body.len() - start;
        }
        let mut bytes = (body.len() as u32 + 11).to_le_bytes().to_vec();
        bytes.extend([0; 4]);
        bytes.extend((elements.len() as u16).to_le_bytes());
        bytes.extend(body);
        bytes.push(END);
        bytes
    }

    #[test]
    fn elements_of_every_kind_and_damage() {
        let long = [&[0x41, 0x2c][..], &[b'a'; 300]].concat();
        let bytes = ziplist(&[
            &[2, b'h', b'i'],
            &long,
            &[0x80, 0, 0, 0, 1, b'b'],
            &[0xc0, 0, 0x80],
            &[0xd0, 0xff, 0xff, 0xff, 0xff],
            &[0xe0, 0, 0, 0, 0, 0, 0, 0, 0x80],
            &[0xf0, 1, 0, 0x80],
            &[0xfe, 0x80],
            &[0xf1],
            &[0xfd],
        ]);
        let read: Vec<_> = Elements::new(&bytes).collect();
        let texts = [&b"hi"[..], &[b'a'; 300], b"b"].map(Packed::Bytes);
        let integers = [-32768, -1, i64::MIN, -8_388_607, -128, 0, 12].map(Packed::Integer);
        let expected: Vec<_> = texts.into_iter().chain(integers).map(Some).collect();
        assert_eq!(read, expected);
        for length in 0..bytes.len() {
            let last = Elements::new(&bytes[..length]).last();
            assert_eq!(last, Some(None), "{length} bytes");
        }
    }
}
