//! Zipmaps: small hashes before Redis 2.6.
//!
//! The first byte is the field count, which is unreliable from 254 on. Fields and values alternate,
//! each with a length of one byte, or 254 and four more. A value also has a count of the unused
//! bytes after it. The byte 255 ends the map.

use super::{Packed, Step, Take, until_damaged};

const END: u8 = 255;

/// Fields and values, in turn; `None` where it is damaged.
pub(super) struct Elements<'a> {
    rest: Option<&'a [u8]>,
    is_value: bool,
}

impl<'a> Elements<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Elements {
            rest: Some(bytes.get(1..).unwrap_or_default()),
            is_value: false,
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Option<Packed<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        let is_value = self.is_value;
        self.is_value = !is_value;
        until_damaged(&mut self.rest, |rest| match **rest {
            [END] if !is_value => Step::End,
            _ => element(rest, is_value).map_or(Step::Damaged, Step::Element),
        })
    }
}

fn element<'a>(rest: &mut &'a [u8], is_value: bool) -> Option<Packed<'a>> {
    let length = match rest.take_byte()? {
        END => return None,
        254 => u32::from_le_bytes(rest.take_array()?) as usize,
        length => usize::from(length),
    };
    let free = if is_value { rest.take_byte()? } else { 0 };
    let bytes = rest.take_bytes(length)?;
    rest.take_bytes(usize::from(free))?;
    Some(Packed::Bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_with_free_bytes_and_damage() {
        let bytes = b"\x02\x01a\x02\x03xy...\xfe\x02\0\0\0bc\x00\x00\xff";
        let read: Vec<_> = Elements::new(bytes).collect();
        let texts = [&b"a"[..], b"xy", b"bc", b""];
        assert_eq!(read, texts.map(|text| Some(Packed::Bytes(text))));
        for length in 0..bytes.len() {
            let last = Elements::new(&bytes[..length]).last();
            assert_eq!(last, Some(None), "{length} bytes");
        }
    }
}
