//! Kinds of damage in the log.

use std::fmt;

/// The evidence that the log is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Why {
    /// The segment's header names another cluster or node.
    Foreign,
    /// The segment's header and file name give different numbers.
    Misplaced,
    /// The file's length has changed since its creation.
    Length,
    /// The segment has no intact header although it was in use.
    HeaderLost,
    /// A file is missing from the sequence of segments.
    Missing,
    /// Nonzero bytes follow the last record.
    BytesBehindEnd,
    /// The next segment continues from another place or another history.
    NextContradicts,
    /// A durable record has turned into zeros.
    RecordLost,
    /// A record's header does not match its checksum.
    RecordHeader,
    /// A record's body does not match its checksum.
    RecordBody,
    /// A record does not follow the one before it.
    RecordChain,
    /// A record passes its checksums, but its content is impossible.
    RecordContent,
}

impl fmt::Display for Why {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Why::Foreign => "the segment belongs to another cluster or node",
            Why::Misplaced => "the segment number in the header differs from the file's name",
            Why::Length => "the file does not have the length given in its header",
            Why::HeaderLost => "the segment's header is damaged",
            Why::Missing => "the segment's file is missing",
            Why::BytesBehindEnd => "there are bytes after the last record",
            Why::NextContradicts => "the next segment does not continue from here",
            Why::RecordLost => "a record that was durable is gone",
            Why::RecordHeader => "the header of a record does not match its checksum",
            Why::RecordBody => "the body of a record does not match its checksum",
            Why::RecordChain => "a record does not follow the one before it",
            Why::RecordContent => "a record is intact but invalid at this position",
        })
    }
}

/// A place in the log that is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    pub segment: u64,
    pub offset: u64,
    pub why: Why,
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "segment {} is damaged at offset {}: {}",
            self.segment, self.offset, self.why
        )
    }
}
