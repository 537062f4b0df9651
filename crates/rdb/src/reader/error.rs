//! Errors in RDB files.

use crate::{Malformed, newer::UnknownType};

/// A file that cannot be read on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("at byte {offset}: {damage}")]
pub struct RdbError {
    /// The offset of the error in the file.
    pub offset: u64,
    pub damage: Damage,
}

impl RdbError {
    /// An error at an offset.
    pub(super) fn new(offset: u64, damage: Damage) -> Self {
        Self { offset, damage }
    }
}

/// A kind of damage in an RDB file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// It does not begin as an RDB file does.
    #[error("not an RDB file: it does not begin with REDIS and four digits")]
    NotRdb,
    /// It is compressed as a whole.
    #[error(
        "the whole file is compressed: set Valkey's rdb-compression to yes or no, and save again"
    )]
    CompressedWhole,
    /// The version does not fit the server that the header names.
    #[error("RDB version {0} is unknown: Redis counts from 1 to 79, and Valkey from 80 on")]
    Version(u32),
    /// The system cannot read it.
    #[error("cannot read the file: {0}")]
    Unreadable(String),
    /// A value is malformed.
    #[error(transparent)]
    Value(Malformed),
    /// A type of value that no known version has.
    #[error("damaged, or made by a newer server: no type of value has the number {0}")]
    UnknownType(u8),
    /// Slots were being moved to the server that wrote the file.
    #[error(
        "slots were being moved to this server, so the file lacks some keys: save it again after the move"
    )]
    SlotMigration,
    /// Something that only release candidates have written.
    #[error("cannot read {0} in the format of a release candidate of Redis")]
    PreRelease(&'static str),
    /// The number of a database is too large to be one.
    #[error("damaged: there is no database {0}")]
    Database(u64),
    /// The bytes are not those that were written.
    #[error("damaged: the checksum of the file is {stored:016x}, but its bytes give {actual:016x}")]
    Checksum {
        /// The checksum stored in the file.
        stored: u64,
        /// The checksum computed from its bytes.
        actual: u64,
    },
    /// Something follows the end.
    #[error("damaged: {0} bytes follow the end of the RDB file")]
    Trailing(u64),
    /// A newer file has an unknown type, at this key.
    #[error("{}", .0.explain(.1))]
    NewerType(UnknownType, Vec<u8>),
    /// A newer file has an unknown item that is not a key.
    #[error(
        "the opcode {number} of RDB version {version} is unknown: upgrade Quorate, or copy the keys with \
         `quorate import --from`, without --follow"
    )]
    NewerOpcode { number: u8, version: u32 },
}
