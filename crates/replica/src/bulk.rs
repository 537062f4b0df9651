//! Sends a *bulk write* through the log in parts: an MSET, DEL or transaction of thousands of keys.
//!
//! One large entry would delay all later ones on the network and on the disks. So the gateway
//! sends one part per log round ([`Uploads`]), and other writes go between the parts. Every replica
//! joins and indexes the parts as they come ([`Assemblies`]). The write takes effect at the entry of
//! its last part, exactly as if that entry held all of it. The store then runs it lazily if it can.
//!
//! A part is the only record of its batch. It is a command with id [`PART`] and three arguments:
//! the `u32` offset of the part, the `u32` length of the whole record, and the part's bytes.

mod assembly;
mod uploads;

use kv::CommandId;

use crate::batch::HEADER_LENGTH;
use crate::encoding::{Reader, push_command};

pub(crate) use assembly::{Assemblies, Joined};
pub(crate) use uploads::Uploads;

/// The id of a command that carries a part of a bulk write.
pub const PART: CommandId = CommandId(0xFFFC);

/// The feature level from which writes may travel in parts.
pub(crate) const FEATURE_LEVEL: u32 = 4;

/// A part of an encoded record and its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    pub offset: usize,
    /// The length of all parts together.
    pub total: usize,
    pub bytes: &'a [u8],
}

impl<'a> Part<'a> {
    /// Returns the part in a Batch entry's payload, if it holds one.
    pub fn of(payload: &'a [u8]) -> Option<Self> {
        let records = payload.get(HEADER_LENGTH..)?;
        if !records.starts_with(&PART.0.to_le_bytes()) {
            return None;
        }
        let [offset, total, bytes] = Reader::new(records).command().ok()?.args[..] else {
            return None;
        };
        let number = |bytes: &[u8]| Some(u32::from_le_bytes(bytes.try_into().ok()?) as usize);
        let (offset, total) = (number(offset)?, number(total)?);
        let is_valid = offset + bytes.len() <= total && total <= kv::BulkWrite::BYTES_MAX;
        is_valid.then_some(Part {
            offset,
            total,
            bytes,
        })
    }

    pub fn is_last(&self) -> bool {
        self.offset + self.bytes.len() == self.total
    }

    fn push(&self, records: &mut Vec<u8>) {
        let [offset, total] = [self.offset, self.total].map(|number| (number as u32).to_le_bytes());
        push_command(records, PART, 0, [&offset, &total, self.bytes].into_iter());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_has_the_bytes_of_feature_level_4() {
        let part = Part {
            offset: 1,
            total: 3,
            bytes: b"ab",
        };
        let mut payload = vec![0; HEADER_LENGTH];
        part.push(&mut payload);
        let expected = b"\xFC\xFF\0\x03\0\0\0\x04\0\0\0\x01\0\0\0\x04\0\0\0\x03\0\0\0\x02\0\0\0ab";
        assert_eq!(&payload[HEADER_LENGTH..], expected);
        assert_eq!(Part::of(&payload), Some(part));
        assert!((0..payload.len()).all(|length| Part::of(&payload[..length]).is_none()));
    }
}
