//! Snapshot files, which store the state at one log position.
//!
//! A file has a [`Meta`], a sequence of opaque blocks, and an end record that counts them. Chained
//! checksums cover every byte, so a missing, repeated or foreign block is detected. FORMAT.md
//! describes the layout.
//!
//! # Guarantees
//! - A file gets its final name only when it is complete and durable ([`Writer`], [`Receiver`]). A
//!   crash leaves the old files, and possibly the new one.
//! - Bytes are used only after their checksum passes. Lengths are checked against the file size
//!   before memory is allocated. An error names the file and the offset.
//! - A damaged file is kept under another name until a newer one is damaged
//!   ([`Directory::set_aside`]).
//! - A received file is verified and loaded before it gets its final name, and deleted if that
//!   fails. An interrupted transfer resumes after the last intact block.
//! - Equal states produce identical files on every node, so a transfer can resume from another
//!   sender.
//!
//! # Not included
//! The caller defines the content of head and blocks, decides when to write, and provides
//! connections. This crate has no threads and no clock. To limit the rate, pause between calls.

pub mod format;

mod choice;
mod damage;
mod directory;
mod error;
mod load;
mod reader;
mod receiver;
mod source;
mod transfer;
mod writer;

use bytes::Bytes;

pub use choice::{Choice, LogMismatch, Position, Settled, SkippedFile};
pub use damage::{Damage, DamageKind};
pub use directory::{Directory, Found};
pub use error::SnapshotError;
pub use load::{Load, Unloadable, load};
pub use reader::{Reader, Report, Watch, identify, verify, verify_watched};
pub use receiver::{ReceiveError, Received, Receiver};
pub use source::Source;
pub use transfer::{Answer, CheckedFiles, NoTransfer, TransferSource};
pub use writer::Writer;

/// The owner and log position of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meta {
    pub cluster: u64,
    pub group: u64,
    /// The term of the last log entry that the state contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The log time of the state, in milliseconds since the epoch.
    pub time_ms: u64,
    /// The part of the state that is not in blocks. It is opaque to this crate.
    pub head: Bytes,
}

/// Identifies a file and its content in a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FileId {
    pub cluster: u64,
    pub group: u64,
    /// The index of the last log entry that the state contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The length of the file.
    pub bytes: u64,
    /// The last chain value of the file, which covers everything before it.
    pub checksum: u32,
}
