//! Errors for malformed values.

use crate::lzf::LzfError;

/// The reason why a value cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The input is truncated.
    #[error("the file ends too early: {wanted} bytes should follow and {left} do")]
    Ends { wanted: u64, left: u64 },
    /// A byte that is not a valid length prefix.
    #[error("damaged: {byte:#04x} is not a valid length prefix")]
    Length { byte: u8 },
    /// A string was found instead of a number.
    #[error("damaged: a string where a number should be")]
    NotANumber,
    /// The element count exceeds the remaining bytes.
    #[error("damaged: {count} elements in the {left} bytes that are left")]
    Count { count: u64, left: u64 },
    /// A compressed string cannot be unpacked.
    #[error("damaged: {0}")]
    Compression(#[from] LzfError),
    /// A packed string is damaged.
    #[error("damaged: no {0} is built like this")]
    Packed(&'static str),
    /// The elements are invalid for this type.
    #[error("damaged: {0}")]
    Elements(&'static str),
    /// A type of value that no known version has.
    #[error("damaged, or made by a newer Redis: no type of value has the number {0}")]
    UnknownType(u8),
    /// A part of a module's value that has an unknown kind.
    #[error("damaged: no part of a module's data has the number {0}")]
    UnknownModulePart(u64),
    /// Something that only release candidates have written.
    #[error("{0}, which only a release candidate of Redis has written, cannot be read")]
    PreRelease(&'static str),
}
