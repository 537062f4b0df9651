//! Reads the parts in which release 9a34a21 sends a write of many keys through the log.
//!
//! The write takes effect at the entry of its last part, exactly as if that entry held all of it.
//! This release sends no parts, but logs of feature level 4 contain them.
//!
//! A part is the only record of its batch. It is a command with id [`PART`] and three arguments:
//! the `u32` offset of the part, the `u32` length of the whole record, and the part's bytes.

use bytes::Bytes;
use kv::{CommandId, Store};

use crate::entry::batch::{BatchHeader, HEADER_LENGTH};
use crate::entry::command::Reader;

/// The id of a command that carries a part of a write.
pub const PART: CommandId = CommandId(0xFFFC);

/// The largest write that travels in parts.
const TOTAL_BYTES_MAX: usize = 64 << 20;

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
        let is_valid = offset + bytes.len() <= total && total <= TOTAL_BYTES_MAX;
        is_valid.then_some(Part {
            offset,
            total,
            bytes,
        })
    }

    pub fn is_last(&self) -> bool {
        self.offset + self.bytes.len() == self.total
    }

    /// Stores the part. After the last part, returns a batch with the whole write. Returns `None`
    /// also if earlier parts have expired.
    pub(crate) fn join(&self, store: &mut Store, header: &BatchHeader) -> Option<Bytes> {
        let gateway = header.gateway.0;
        if !store.append_part(gateway, self.offset, self.bytes) || !self.is_last() {
            return None;
        }
        let mut batch = vec![0; HEADER_LENGTH];
        header.write(&mut batch);
        store.copy_parts(gateway, 0, &mut batch);
        store.remove_parts(gateway);
        Some(batch.into())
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
        let record = b"\xFC\xFF\0\x03\0\0\0\x04\0\0\0\x01\0\0\0\x04\0\0\0\x03\0\0\0\x02\0\0\0ab";
        let payload = [&[0; HEADER_LENGTH][..], record].concat();
        assert_eq!(Part::of(&payload), Some(part));
        assert!((0..payload.len()).all(|length| Part::of(&payload[..length]).is_none()));
    }

    #[test]
    fn a_write_needs_all_its_parts_in_time() {
        let mut store = Store::new();
        let mut join = |time_ms, gateway, offset: usize| {
            let header = BatchHeader {
                gateway: raft::NodeId(gateway),
                incarnation: 1,
                sequence: 1,
            };
            let part = Part {
                offset,
                total: 3,
                bytes: &b"abc"[offset..=offset],
            };
            store.begin_entry(store.applied() + 1, time_ms);
            let batch = part.join(&mut store, &header)?;
            Some(batch[HEADER_LENGTH..].to_vec())
        };
        for (gateway, offset) in [(1, 0), (2, 0), (1, 2), (1, 1), (2, 1)] {
            assert_eq!(join(1, gateway, offset), None);
        }
        assert_eq!(join(kv::PARTS_KEPT_MS, 1, 2), Some(b"abc".to_vec()));
        assert_eq!(join(kv::PARTS_KEPT_MS, 1, 2), None);
        assert_eq!(join(kv::PARTS_KEPT_MS + 1, 2, 2), None);
    }
}
