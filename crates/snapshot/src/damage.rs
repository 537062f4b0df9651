//! Kinds of damage in a snapshot file.

/// The position and kind of damage in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind}, at offset {offset}")]
pub struct Damage {
    /// The offset of the header, head or record that is damaged.
    pub offset: u64,
    pub kind: DamageKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DamageKind {
    #[error("the file is not a snapshot, or its header is damaged")]
    Header,
    #[error("the head is damaged")]
    Head,
    #[error("the header of a block is damaged")]
    Record,
    #[error("a block does not follow the one before")]
    Chain,
    #[error("a block is damaged")]
    Body,
    #[error("the file ends in the middle")]
    CutShort,
    #[error("the end record's totals do not match the blocks")]
    Totals,
    #[error("bytes follow the end")]
    Trailing,
    #[error("the name and the header give different positions")]
    Name,
    #[error("the file differs from the announced one")]
    Other,
}
