//! A node's write-ahead log. It never silently loses synced data, and never returns data that was
//! not written.
//!
//! # Structure
//!
//! All groups of a node share one [`Wal`], so one `fdatasync` serves them all. It stores opaque
//! [`Record`]s: entries, truncations, bases and a small state per group. It requires consecutive
//! indexes, but knows no other rule of Raft.
//!
//! The files are preallocated segments. Each record has CRC32C checksums for its header and body,
//! and repeats the checksum of the previous record. The header checksum includes the cluster, node,
//! segment and offset, so a stale or misplaced record fails it. FORMAT.md describes the layout.
//!
//! # Usage
//!
//! One thread owns the log. For group commit, it collects all waiting records, calls
//! [`Wal::append`] and [`Wal::sync`] once, and only then reports success. When idle, it calls
//! [`Wal::prepare_next`].
//!
//! ```
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use bytes::Bytes;
//! use wal::{Identity, Options, Record, Wal};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let disk = vfs::MemVfs::new(1);
//! let identity = Identity { cluster: 0xc1, node: 1 };
//! let options = Options { segment_bytes: 64 << 10, ..Options::default() };
//! let (mut log, recovery) =
//!     Wal::open(Arc::new(disk.clone()), Path::new("/data/wal"), identity, options.clone())?;
//! assert!(recovery.is_new);
//!
//! let entry = Record::entry(7, 1, 1, 0, 1_700_000_000_000, Bytes::from_static(b"first"));
//! log.append(std::slice::from_ref(&entry))?;
//! log.sync()?;
//!
//! disk.crash(vfs::Crash::LoseUnsynced);
//! let (log, recovery) = Wal::open(Arc::new(disk), Path::new("/data/wal"), identity, options)?;
//! assert_eq!(recovery.groups[&7].last, (1, 1));
//! assert_eq!(log.read(7, 1, 1, 1 << 20)?, [entry]);
//! # Ok(())
//! # }
//! ```
//!
//! # Failures
//!
//! - *A write or sync fails.* The log *latches*: every later call fails, and the process must exit.
//!   A retry could report success for pages that the kernel has dropped. For the same reason,
//!   recovery rewrites the part of the log that is not proven durable. The one exception is a lack
//!   of space: with [`Wal::wait_for_space_with`], the log waits and writes all unsynced bytes again.
//! - *The power fails.* Unsynced data may survive in part. Recovery cuts it off and reports
//!   [`Recovery::torn_bytes_cut`].
//! - *Synced data is damaged.* [`OpenError::Damaged`] gives the segment, offset and reason, and the
//!   node does not start. [`decision`] explains how damage differs from a torn write. With
//!   [`Options::snapshot`], the log opens if nothing after that snapshot is lost.
//! - *An open log turns out to be damaged.* [`Wal::begin_repair`] gives up its segments, and
//!   [`Wal::poll_repair`] names the entries that a snapshot must cover.
//! - *The disk is full.* If the next segment cannot be preallocated, [`Wal::space`] returns
//!   [`Space::Low`], and the caller should refuse new work. A call that does not fit returns
//!   [`WalError::Full`] and writes nothing. The last space is reserved for small records such as
//!   votes and bases.
//!
//! # Not included
//!
//! The log does not manage snapshots: a [`RecordKind::Base`] tells it which segments
//! [`Wal::remove_obsolete`] may delete. It has no compression, encryption or threads. It has no
//! redundancy: lost data must come from a [snapshot](needed_snapshot) or [another log](fill_entries).

pub mod charter;
pub mod data_dir;
pub mod decision;
pub mod format;
pub mod known_peers;
pub mod oldest;

mod damage;
mod dump;
mod error;
mod fill;
mod index;
mod live_repair;
mod located;
mod log;
mod order;
mod spots;

mod read_only;
mod readback;
mod record;
mod recovery;
mod remove;
mod reserve;
mod rotate;
mod scrub;
mod seal;
mod segment;
mod space_wait;
mod verify;

pub use crate::charter::Charter;
pub use crate::damage::{Damage, Why};
pub use crate::data_dir::{DataDir, DataDirError, LockedToRead};
pub use crate::dump::{DumpLine, DumpRecord, dump};
pub use crate::error::{OpenError, RESTORE_ADVICE, WalError};
pub use crate::fill::fill_entries;
pub use crate::known_peers::{KnownPeers, PeerRun};
pub use crate::live_repair::RepairState;
pub use crate::located::Located;
pub use crate::log::{Options, Preparation, SMALL_ENTRY_BYTES, Space, Wal};
pub use crate::read_only::ReadOnlyLog;
pub use crate::record::{Identity, Record, RecordKind};
pub use crate::recovery::{
    GroupLog, NeededSnapshot, Recovery, SnapshotEnd, TornTail, needed_snapshot,
};
pub use crate::scrub::ScrubStep;
pub use crate::verify::{
    OfflineError, Problem, Report, SegmentReport, SegmentState, verify, verify_with,
};
