//! A record: a small entry as consecutive bytes.
//!
//! | bytes | contents |
//! |---:|---|
//! | 2 | the value's length (9 bits), its [`Packing`] (3 bits), and a bit for an expiry |
//! | 1 | the key's length |
//! | 8 | the version |
//! | | the key, and then the value |
//! | 8 or 0 | the expiry |
//!
//! Records exist only in memory, so their layout may change freely.

use std::num::NonZeroU64;

use super::entry::EntryRef;
use crate::data::count::{SMALL_BYTES_MAX, SMALL_KEY_BYTES_MAX};
use crate::data::values::{Packed, Packing, ValueRef};

const HEAD_BYTES: usize = 11;
const EXPIRY_BYTES: usize = 8;

const LENGTH_BITS: u32 = 9;
const EXPIRES: usize = 1 << 12;

const _: () = assert!(SMALL_BYTES_MAX < 1 << LENGTH_BITS && SMALL_KEY_BYTES_MAX <= 0xff);

/// The parts of a record. Invariant: the key has at most [`SMALL_KEY_BYTES_MAX`] bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: Packed<'a>,
    pub(super) version: u64,
    pub(super) expire_at: Option<NonZeroU64>,
}

impl<'a> Record<'a> {
    /// Reads the record at the start of `bytes`.
    #[inline(always)]
    pub(super) fn read(bytes: &'a [u8]) -> Self {
        let parts = bytes.split_first_chunk::<HEAD_BYTES>();
        let (&[low, high, key_length, version @ ..], rest) = parts.expect("a record has a head");
        let bits = usize::from(u16::from_le_bytes([low, high]));
        let (key, rest) = rest.split_at(key_length.into());
        let (value, rest) = rest.split_at(bits % (1 << LENGTH_BITS));
        let expiry = rest.first_chunk().filter(|_| bits & EXPIRES != 0);
        Record {
            key,
            value: Packed {
                packing: Packing::ALL[(bits >> LENGTH_BITS) % Packing::ALL.len()],
                bytes: value,
            },
            version: u64::from_le_bytes(version),
            expire_at: expiry.and_then(|time| NonZeroU64::new(u64::from_le_bytes(*time))),
        }
    }

    /// Returns the [size](Record::size) of the record at the start of `bytes`.
    #[inline(always)]
    pub(super) fn size_at(bytes: &[u8]) -> usize {
        let &[low, high, key_length] = bytes.first_chunk().expect("a record has a head");
        let bits = usize::from(u16::from_le_bytes([low, high]));
        let expiry_bytes = usize::from(bits & EXPIRES != 0) * EXPIRY_BYTES;
        HEAD_BYTES + usize::from(key_length) + bits % (1 << LENGTH_BITS) + expiry_bytes
    }

    /// Writes the record into `bytes`, which have its [size](Record::size).
    #[inline]
    pub(super) fn write(self, bytes: &mut [u8]) {
        let bits = self.value.bytes.len()
            | (self.value.packing as usize) << LENGTH_BITS
            | self.expire_at.map_or(0, |_| EXPIRES);
        let (head, rest) = bytes.split_at_mut(HEAD_BYTES);
        head[..2].copy_from_slice(&(bits as u16).to_le_bytes());
        head[2] = self.key.len() as u8;
        head[3..].copy_from_slice(&self.version.to_le_bytes());
        let (key, rest) = rest.split_at_mut(self.key.len());
        key.copy_from_slice(self.key);
        let (value, rest) = rest.split_at_mut(self.value.bytes.len());
        value.copy_from_slice(self.value.bytes);
        if let Some(time) = self.expire_at {
            rest[..EXPIRY_BYTES].copy_from_slice(&time.get().to_le_bytes());
        }
    }

    #[inline]
    pub(super) fn size(self) -> usize {
        let expiry_bytes = self.expire_at.map_or(0, |_| EXPIRY_BYTES);
        HEAD_BYTES + self.key.len() + self.value.bytes.len() + expiry_bytes
    }

    #[inline]
    pub(super) fn view(self) -> EntryRef<'a> {
        EntryRef {
            key: self.key,
            value: ValueRef::Packed(self.value),
            version: self.version,
            expire_at: self.expire_at,
        }
    }
}
