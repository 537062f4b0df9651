//! Intsets: sets of integers.
//!
//! The layout is `u32 width (2, 4 or 8) | u32 count | ascending integers`, little-endian.

use super::{Packed, Take};

/// The integers of an intset; `None` where it is damaged.
pub(super) struct Elements<'a> {
    width: usize,
    /// `None` after the last element or in a malformed intset.
    rest: Option<&'a [u8]>,
    last: Option<i64>,
    is_damaged: bool,
}

impl<'a> Elements<'a> {
    pub(super) fn new(mut bytes: &'a [u8]) -> Self {
        let header = (|| Some([bytes.take_array()?, bytes.take_array()?]))();
        let [width, count] = header.unwrap_or_default().map(u32::from_le_bytes);
        let is_whole =
            matches!(width, 2 | 4 | 8) && u64::from(width) * u64::from(count) == bytes.len() as u64;
        Elements {
            width: width as usize,
            rest: is_whole.then_some(bytes),
            last: None,
            is_damaged: !is_whole,
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Option<Packed<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        if std::mem::take(&mut self.is_damaged) {
            return Some(None);
        }
        let rest = self.rest.as_mut()?;
        let integer = match self.width {
            2 => i64::from(i16::from_le_bytes(rest.take_array()?)),
            4 => i64::from(i32::from_le_bytes(rest.take_array()?)),
            _ => i64::from_le_bytes(rest.take_array()?),
        };
        if self.last.replace(integer) >= Some(integer) {
            self.rest = None;
            return Some(None);
        }
        Some(Some(Packed::Integer(integer)))
    }
}
