//! Errors of the log. Each variant names the party at fault.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::{Damage, RecordKind};

/// The remedy for lost data in a cluster of one.
pub const RESTORE_ADVICE: &str = "no other node has this data: restore a backup into a new \
    --data-dir with `quorate restore`";

/// The reason why a log cannot be opened.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Caller: the options are invalid.
    #[error("segment-bytes is {segment_bytes}, and must be a multiple of 4096 up to 2 GiB")]
    Options { segment_bytes: u64 },
    /// Disk: something that was durable is damaged.
    #[error(
        "{}: {damage}; this node must not run on it: inspect it with `quorate wal verify`, then \
         replace the node by `quorate serve --join HOST:PORT --replace ID` with a new --data-dir: \
         the other nodes have its data; if all are damaged, try `quorate wal repair`", dir.display()
    )]
    Damaged { dir: PathBuf, damage: Damage },
    /// Caller: a newer release wrote the log.
    #[error(
        "{}: segment {segment} has format version {version}, but this program supports versions \
         up to {known}: start the newer version again", dir.display()
    )]
    NewerFormat {
        dir: PathBuf,
        segment: u64,
        version: u32,
        known: u32,
    },
    /// Disk: the data directory says that there is a log, and there is none.
    #[error(
        "{}: the log is gone; a node that lost its disk must not come back under its old id: \
         replace it by `quorate serve --join HOST:PORT --replace ID` with a new --data-dir", dir.display()
    )]
    LogMissing { dir: PathBuf },
    /// Disk: it is full, and not even the first segment fits.
    #[error("{}: no space for a segment of {segment_bytes} bytes; free space on its disk and start again", dir.display())]
    Full { dir: PathBuf, segment_bytes: u64 },
    /// Disk: an operation failed.
    #[error("{}: {operation} failed: {source}", path.display())]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// A failed operation on an open log. After an error that *latches*, all later calls fail.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WalError {
    /// Disk: an earlier write or sync failed, so the disk's content is unknown. The process must
    /// restart and recover.
    #[error("the log failed before; this process must end and recover")]
    Latched,
    /// Disk: a write failed. Latches.
    #[error("write to segment {segment} at offset {offset} failed: {source}")]
    Write {
        segment: u64,
        offset: u64,
        source: io::Error,
    },
    /// Disk: a sync failed. Latches.
    #[error("sync of segment {segment} failed: {source}")]
    Sync { segment: u64, source: io::Error },
    /// Disk: preparing a segment failed for a reason other than space. Latches.
    #[error("segment {segment} cannot be prepared: {source}")]
    Prepare { segment: u64, source: io::Error },
    /// Disk: a segment that is not needed any more could not be removed. Latches.
    #[error("segment {segment} cannot be removed: {source}")]
    Remove { segment: u64, source: io::Error },
    /// Disk: it is full. Nothing was written, and the call can be retried when there is space.
    #[error("the disk is full: no space for another segment")]
    Full,
    /// Caller: the record can never be written. Nothing of the call was.
    #[error("records of {bytes} bytes exceed the longest segment, which has room for {bytes_max}")]
    TooLarge { bytes: u64, bytes_max: u64 },
    /// Caller: the record does not follow its group's last one. Nothing was written.
    #[error("group {group}: a record {kind:?} of index {index} cannot follow; expected {expected}")]
    OutOfOrder {
        group: u64,
        kind: RecordKind,
        index: u64,
        /// The highest index that would be accepted.
        expected: u64,
    },
    /// Caller: the entry precedes the start of the log.
    #[error("group {group}: entry {index} is not in the log, which begins at {first}")]
    NotHeld { group: u64, index: u64, first: u64 },
    /// Disk: a read failed.
    #[error("read of segment {segment} at offset {offset} failed: {source}")]
    Read {
        segment: u64,
        offset: u64,
        source: io::Error,
    },
    /// Disk: an entry has been damaged since it was written or recovered.
    #[error("{0}; check the disk")]
    Damaged(Damage),
}
