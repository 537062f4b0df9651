//! Hashes: fields with values. A field can expire like a key.

mod edits;
mod encoding;
mod expiry;
mod times;
mod value;

pub(crate) use self::expiry::LiveHash;
pub(crate) use self::times::TIME_MAX;
pub(crate) use self::value::HashValue;
