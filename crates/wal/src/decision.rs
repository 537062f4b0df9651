//! The decision tables of recovery.
//!
//! [`judge_file`] classifies a segment file by its header and length. [`judge_stop`] classifies the
//! position where a segment's intact records end. Both are pure functions, tested over all inputs.
//!
//! # Torn or damaged
//!
//! A crash may keep any subset of the unsynced sectors. Recovery must cut off such a torn write, or
//! the node could not start after a power loss. It must never cut off damage to synced data, or
//! acknowledged entries would silently vanish (Alagappan et al., "Protocol-Aware Recovery", FAST
//! 2018). Two kinds of evidence tell them apart:
//!
//! - *Proof of durability.* Every record stores the offset up to which its segment was synced when
//!   it was written. A bad record before that offset is damaged. The next segment's header proves
//!   that the whole segment was synced.
//! - *Shape.* Segments start as zeros, records never end in a zero, and sectors are written
//!   atomically. A torn record therefore lacks a whole sector or its end. A bad record that lacks
//!   neither was changed after it was written.
//!
//! One case remains undecidable. Until a later record proves the very last sync, damage there that
//! looks like unwritten sectors counts as a torn write. So an idle log soon writes such a record.

use crate::damage::Why;

/// The content of a segment's first sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderSeen {
    /// A header in a known format that matches this node and the file's name.
    Own,
    /// A header of a newer format.
    Newer,
    /// A header that names another cluster or node.
    Foreign,
    /// A header of this node whose number differs from the file's name.
    Misplaced,
    Zeros,
    /// An invalid header whose end is missing, as after a torn write.
    Partial,
    /// Any other invalid header.
    Garbage,
    /// The file is shorter than a header.
    Short,
}

/// Facts about a segment file, collected before its records are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSeen {
    pub header: HeaderSeen,
    /// The file has the length in its header or, without an intact header, the length of a new
    /// segment.
    pub length_is_right: bool,
    /// Everything after the header sector is zero.
    pub rest_is_zeros: bool,
    /// The file has at most [`STRAY_BYTES_MAX`] nonzero bytes and no end mark, so it never held a
    /// complete header or record.
    pub is_nearly_zeros: bool,
    /// A later file has an intact header.
    pub is_followed: bool,
    /// The file precedes the oldest needed segment.
    pub is_obsolete: bool,
}

/// The most nonzero bytes in a segment that still counts as unused. Every complete header or record
/// has more.
pub const STRAY_BYTES_MAX: usize = 8;

/// The classification of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileVerdict {
    /// The file may hold records.
    InUse,
    /// The file is prepared and unused.
    Spare,
    /// An interrupted removal left the file behind. Its content does not matter.
    Obsolete,
    /// The file is unused but unusable, so it is deleted and prepared again.
    Discard,
    /// Like `Discard`, because bytes have changed since the file was prepared.
    DiscardRotten,
    /// A newer release wrote the file.
    Newer,
    Damaged(Why),
}

/// Classifies a segment file.
pub fn judge_file(seen: FileSeen) -> FileVerdict {
    if seen.is_obsolete {
        return FileVerdict::Obsolete;
    }
    match seen.header {
        HeaderSeen::Newer => FileVerdict::Newer,
        HeaderSeen::Foreign => FileVerdict::Damaged(Why::Foreign),
        HeaderSeen::Misplaced => FileVerdict::Damaged(Why::Misplaced),
        HeaderSeen::Own if seen.length_is_right => FileVerdict::InUse,
        HeaderSeen::Own | HeaderSeen::Short => FileVerdict::Damaged(Why::Length),
        HeaderSeen::Zeros | HeaderSeen::Partial | HeaderSeen::Garbage if seen.is_followed => {
            FileVerdict::Damaged(Why::HeaderLost)
        }
        HeaderSeen::Zeros if seen.rest_is_zeros && seen.length_is_right => FileVerdict::Spare,
        HeaderSeen::Zeros if seen.rest_is_zeros => FileVerdict::Discard,
        HeaderSeen::Zeros | HeaderSeen::Partial | HeaderSeen::Garbage if seen.is_nearly_zeros => {
            FileVerdict::DiscardRotten
        }
        HeaderSeen::Partial if seen.rest_is_zeros => FileVerdict::Discard,
        HeaderSeen::Zeros | HeaderSeen::Partial | HeaderSeen::Garbage => {
            FileVerdict::Damaged(Why::HeaderLost)
        }
    }
}

/// The bytes found where the next record would begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The segment ends: no record fits any more.
    End,
    /// Zeros where a header would be.
    Zeros,
    /// Bytes that are not a valid record header for this position.
    Header,
    /// An intact header with a bad body or bad end marks.
    Body,
    /// An intact record that does not follow the previous one.
    Chain,
    /// An intact record with an unknown kind, a wrong index, or a length beyond the segment.
    Content,
}

/// The bytes between the stop and the end of the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behind {
    Zeros,
    /// Nonzero bytes, but no record header.
    Bytes,
    /// Record headers, none of which proves that the stop was durable.
    Records,
    /// A record header which proves that the stop was durable.
    Proof,
}

/// The relation of the next segment's header to the stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// This is the last segment in use.
    None,
    /// It continues from exactly this offset and chain value.
    Continues,
    /// It continues from elsewhere.
    Contradicts,
}

/// Facts about the *stop*: the position where a segment's intact records end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopSeen {
    pub stop: Stop,
    /// The bytes look like a partly written record. Always true for zeros.
    pub is_torn_shape: bool,
    pub behind: Behind,
    pub next: Next,
}

/// The classification of a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopVerdict {
    /// All records were read.
    Clean,
    /// A write was torn by a crash before it was durable: it is cut off.
    CutTornTail,
    /// Something durable is damaged.
    Damaged(Why),
}

/// Decides whether a segment ends cleanly, in a torn write, or in damage.
pub fn judge_stop(seen: StopSeen) -> StopVerdict {
    let is_at_rest = matches!(seen.stop, Stop::End | Stop::Zeros) && seen.behind == Behind::Zeros;
    match seen.next {
        Next::Continues if is_at_rest => return StopVerdict::Clean,
        Next::Continues => return StopVerdict::Damaged(Why::BytesBehindEnd),
        Next::Contradicts if is_at_rest => return StopVerdict::Damaged(Why::NextContradicts),
        Next::Contradicts | Next::None => {}
    }
    let may_be_torn = seen.next == Next::None && seen.behind != Behind::Proof && seen.is_torn_shape;
    match seen.stop {
        Stop::End | Stop::Zeros if is_at_rest => StopVerdict::Clean,
        Stop::End => StopVerdict::Damaged(Why::BytesBehindEnd),
        Stop::Zeros | Stop::Header | Stop::Body if may_be_torn => StopVerdict::CutTornTail,
        Stop::Zeros => StopVerdict::Damaged(Why::RecordLost),
        Stop::Header => StopVerdict::Damaged(Why::RecordHeader),
        Stop::Body => StopVerdict::Damaged(Why::RecordBody),
        Stop::Chain => StopVerdict::Damaged(Why::RecordChain),
        Stop::Content => StopVerdict::Damaged(Why::RecordContent),
    }
}
