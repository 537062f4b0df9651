//! The payload of DUMP and RESTORE: a type byte, the value, a 2-byte format version and an 8-byte
//! checksum.

use crate::crc64::crc64;
use crate::encoding::{Dialect, Encoding, Kind};
use crate::{bloom, json};

/// The length of the version and the checksum.
const FOOTER_BYTES: usize = 10;

/// A payload with a valid checksum.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    pub dialect: Dialect,
    /// The number of the type, and the value.
    pub contents: &'a [u8],
}

impl Payload<'_> {
    /// Returns the type of the value, if it is known.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        match json::is_document(self.contents) {
            true => Some(Kind::Json),
            false if bloom::is_filter(self.contents) => Some(Kind::Bloom),
            false => Encoding::new(*self.contents.first()?, self.dialect).map(Encoding::kind),
        }
    }
}

/// Returns `None` if the version or the checksum is wrong.
#[must_use]
pub fn open(payload: &[u8]) -> Option<Payload<'_>> {
    open_with_sum(payload, crc64(0, summed(payload)))
}

/// Returns the bytes that a payload's checksum covers.
#[must_use]
pub fn summed(payload: &[u8]) -> &[u8] {
    &payload[..payload.len().saturating_sub(size_of::<u64>())]
}

/// Like [`open`], for a caller that has computed the checksum of [`summed`].
#[must_use]
pub fn open_with_sum(payload: &[u8], computed: u64) -> Option<Payload<'_>> {
    let (contents, version, sum) = split(payload)?;
    let dialect = Dialect::of_version(version)?;
    (sum == computed).then_some(Payload { dialect, contents })
}

/// Returns a payload's contents, version and checksum.
pub(crate) fn split(payload: &[u8]) -> Option<(&[u8], u32, u64)> {
    let (contents, [low, high, sum @ ..]) = payload.split_last_chunk::<FOOTER_BYTES>()?;
    let version = u16::from_le_bytes([*low, *high]);
    Some((contents, version.into(), u64::from_le_bytes(*sum)))
}

/// Appends the version and the checksum.
pub(crate) fn seal(version: u16, payload: &mut Vec<u8>) {
    payload.extend(version.to_le_bytes());
    payload.extend(crc64(0, payload).to_le_bytes());
}
