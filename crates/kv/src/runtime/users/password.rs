//! Digests of passwords and files.

use std::fmt;

use data_encoding::HEXLOWER;
use sha2::Digest as _;
use subtle::ConstantTimeEq;

/// A SHA-256 digest. It is compared in constant time, and displayed in hexadecimal digits as ACL LIST shows it.
#[derive(Clone, Copy, Debug, Eq)]
pub struct Sha256([u8; Sha256::BYTES]);

impl Sha256 {
    pub(super) const BYTES: usize = 32;

    /// Takes the place of the password in a login by certificate. No known text has this digest.
    pub const CERTIFICATE: Sha256 = Sha256([0; Sha256::BYTES]);

    /// Hashes a text.
    pub fn of(text: &[u8]) -> Sha256 {
        Sha256(sha2::Sha256::digest(text).into())
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Sha256> {
        bytes.try_into().ok().map(Sha256)
    }

    /// Reads exactly 64 digits in lower case.
    pub(super) fn from_hex(text: &[u8]) -> Option<Sha256> {
        Sha256::from_bytes(&HEXLOWER.decode(text).ok()?)
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq for Sha256 {
    fn eq(&self, other: &Self) -> bool {
        // Each comparison passes an optimization barrier, so four words are quicker than all bytes.
        let words = |it: &Self| -> [u64; 4] {
            std::array::from_fn(|at| u64::from_le_bytes(it.0.as_chunks().0[at]))
        };
        words(self).ct_eq(&words(other)).into()
    }
}

impl fmt::Display for Sha256 {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, formatter)
    }
}
