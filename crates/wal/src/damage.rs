//! Kinds of damage in the log.

/// The evidence that the log is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Why {
    #[error("the segment belongs to another cluster or node")]
    Foreign,
    #[error("the segment number in the header differs from the file's name")]
    Misplaced,
    #[error("the file does not have the length given in its header")]
    Length,
    #[error("the segment's header is damaged")]
    HeaderLost,
    #[error("the segment's file is missing")]
    Missing,
    #[error("there are bytes after the last record")]
    BytesBehindEnd,
    #[error("the next segment does not continue from here")]
    NextContradicts,
    #[error("a record that was durable is gone")]
    RecordLost,
    #[error("the header of a record does not match its checksum")]
    RecordHeader,
    #[error("the body of a record does not match its checksum")]
    RecordBody,
    #[error("a record does not follow the one before it")]
    RecordChain,
    #[error("a record is intact but invalid at this position")]
    RecordContent,
}

/// A place in the log that is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("segment {segment} is damaged at offset {offset}: {why}")]
pub struct Damage {
    pub segment: u64,
    pub offset: u64,
    pub why: Why,
}
