//! Kinds of damage in a snapshot file.

use std::fmt;

/// The position and kind of damage in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The offset of the header, head or record that is damaged.
    pub offset: u64,
    pub kind: DamageKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DamageKind {
    /// The header is damaged, or the file is not a snapshot.
    Header,
    /// The head fails its checksum.
    Head,
    /// A record header is invalid.
    Record,
    /// An intact record does not follow the previous one.
    Chain,
    /// A record body fails its checksum.
    Body,
    /// The file ends too early.
    CutShort,
    /// The totals in the end record are wrong.
    Totals,
    /// Bytes follow the end record.
    Trailing,
    /// The file's name and header give different positions.
    Name,
    /// The file differs from the one that the sender announced.
    Other,
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            DamageKind::Header => "the file is not a snapshot, or its header is damaged",
            DamageKind::Head => "the head is damaged",
            DamageKind::Record => "the header of a block is damaged",
            DamageKind::Chain => "a block does not follow the one before",
            DamageKind::Body => "a block is damaged",
            DamageKind::CutShort => "the file ends in the middle",
            DamageKind::Totals => "the end record's totals do not match the blocks",
            DamageKind::Trailing => "bytes follow the end",
            DamageKind::Name => "the name and the header give different positions",
            DamageKind::Other => "the file differs from the announced one",
        };
        write!(formatter, "{what}, at offset {}", self.offset)
    }
}
