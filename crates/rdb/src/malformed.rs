//! Errors for malformed values.

use crate::lzf::LzfError;

/// Bytes that are no value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// They end too early.
    #[error("the file ends too early: {wanted} bytes should follow and {left} do")]
    Ends {
        /// Bytes that should follow.
        wanted: u64,
        /// Bytes that do.
        left: u64,
    },
    /// A byte that begins no length.
    #[error("damaged: {byte:#04x} begins no length")]
    Length {
        /// The byte.
        byte: u8,
    },
    /// A string stands where a number should.
    #[error("damaged: a string where a number should be")]
    NotANumber,
    /// More elements are promised than there are bytes.
    #[error("damaged: {count} elements in the {left} bytes that are left")]
    Count {
        /// Elements.
        count: u64,
        /// Bytes left.
        left: u64,
    },
    /// A compressed string cannot be unpacked.
    #[error("damaged: {0}")]
    Compression(#[from] LzfError),
    /// Several elements are packed into one string, which is damaged.
    #[error("damaged: no {0} is built like this")]
    Packed(&'static str),
    /// Elements that cannot be those of such a value.
    #[error("damaged: {0}")]
    Elements(&'static str),
    /// A type of value that no known version has.
    #[error("damaged, or made by a newer Redis: no type of value has the number {0}")]
    UnknownType(u8),
    /// A part of a module's value that is of no known kind.
    #[error("damaged: no part of a module's data has the number {0}")]
    UnknownModulePart(u64),
    /// Something that only release candidates have written.
    #[error("{0}, which only a release candidate of Redis has written, cannot be read")]
    PreRelease(&'static str),
}
