//! The thread that sends a snapshot to one peer and reports the outcome. [`TransferSource`] chooses
//! the file.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use raft::{EntryId, LogIndex};
use snapshot::{CheckedFiles, Directory, NoTransfer, SnapshotError, TransferSource};
use tracing::{error, info, warn};

use super::channel::{Stop, TransferError};
use super::send::Sending;
use super::{Completion, sent};
use crate::peer::SnapshotTarget;

/// The state of a sending thread.
pub(super) struct Delivery {
    pub(super) directory: Directory,
    pub(super) target: SnapshotTarget,
    /// The base of this node's log, which the snapshot must reach.
    pub(super) least: LogIndex,
    /// Called when an older file is sent instead of the newest, so that the log after it is kept.
    pub(super) on_older: Box<dyn Fn(EntryId) + Send>,
    pub(super) bytes_per_second: u64,
    pub(super) stop: Stop,
    /// All bytes of snapshots that this node has sent.
    pub(super) sent_bytes: Arc<AtomicU64>,
    pub(super) checked: CheckedFiles,
}

impl Delivery {
    /// Sends the newest file, or resumes a partial one, and returns the outcome.
    pub(super) fn run(&self) -> Completion {
        let to = self.target.node;
        let mut source = match self.choose() {
            Ok(source) => source,
            Err(NoTransfer::Lost(reason)) => {
                if let Some(error) = reason {
                    error!("{error}; writing a new snapshot from memory");
                }
                return Completion::Damaged { to };
            }
            Err(NoTransfer::Failed(SnapshotError::Stopped)) => return sent(to, None),
            Err(NoTransfer::Failed(error)) => {
                warn!(peer = to.0, %error, "no snapshot can be sent");
                return sent(to, None);
            }
        };
        let newest = source.begin();
        info!(
            peer = to.0,
            index = newest.index,
            bytes = newest.bytes,
            "sending a snapshot"
        );
        let mut sending = Sending {
            to,
            source: &mut source,
            on_older: &self.on_older,
            bytes_per_second: self.bytes_per_second,
            stop: &self.stop,
            sent_bytes: &self.sent_bytes,
        };
        match sending.run(&self.target) {
            Ok(last) => {
                info!(
                    peer = to.0,
                    index = last.index.0,
                    "the peer has the snapshot"
                );
                sent(to, Some(last))
            }
            Err(TransferError::Stopped) => sent(to, None),
            Err(TransferError::File(reason)) => {
                source.failed();
                error!("{reason}; writing a new snapshot from memory");
                Completion::Damaged { to }
            }
            Err(error) => {
                source.failed();
                warn!(peer = to.0, %error, "a snapshot was not sent; it is tried again later");
                sent(to, None)
            }
        }
    }

    /// The file to send, checked.
    pub(super) fn choose(&self) -> Result<TransferSource, NoTransfer> {
        let watch = &mut |_, _| !self.stop.is_raised();
        TransferSource::choose(&self.directory, &self.checked, self.least.0, watch)
    }
}
