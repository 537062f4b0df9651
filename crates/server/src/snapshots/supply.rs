//! The thread that gives a snapshot to a peer that has found damage at its start.
//!
//! A snapshot holds only committed entries, so any member can do this, even without a quorum. A
//! member whose file does not suffice writes another, and the peer asks again.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread;

use raft::{EntryId, NodeId, Raft};
use snapshot::{CheckedFiles, Directory, NoTransfer, TransferSource};
use tracing::{debug, error, info, warn};
use wal::NeededSnapshot;

use super::channel::{Channel, Stop, TransferError};
use super::receive::{ProgressReporter, file_error};
use super::send::Sending;
use super::{Completion, Outbox, Snapshots, position};
use crate::peer::Detached;
use crate::peer::transfer::Transfer;

/// The state of a supplying thread.
struct Supply {
    to: NodeId,
    /// The last entry applied when the peer asked. Its term is 0 if later entries follow.
    applied: EntryId,
    directory: Directory,
    checked: CheckedFiles,
    bytes_per_second: u64,
    stop: Stop,
    sent_bytes: Arc<AtomicU64>,
    outbox: Arc<Outbox>,
}

impl Snapshots {
    /// Starts answering a peer's request. Closes the connection if its last request is still open.
    pub(crate) fn supply(&mut self, to: NodeId, connection: Detached, raft: &Raft) {
        self.supplying.retain(|_, thread| !thread.is_finished());
        if self.supplying.contains_key(&to) {
            return;
        }
        let supply = Supply {
            to,
            applied: match raft.applied_index() {
                index if index == raft.last_index() => raft.last(),
                index => position(raft::Term::first_of(raft.committed().term.era()).0, index.0),
            },
            directory: self.directory.clone(),
            checked: self.checked.clone(),
            bytes_per_second: self.settings.send_bytes_per_second,
            stop: self.stop.child(),
            sent_bytes: Arc::clone(&self.sent_bytes),
            outbox: Arc::clone(&self.outbox),
        };
        let scope = self.settings.scope;
        let serve = move || match Channel::adopt(connection, scope, supply.stop.clone()) {
            Ok(channel) => supply.serve(channel),
            Err(error) => warn!(peer = to.0, %error, "cannot use a snapshot connection"),
        };
        match thread::Builder::new()
            .name(format!("snapshot-for-{}", to.0))
            .spawn(serve)
        {
            Ok(thread) => _ = self.supplying.insert(to, thread),
            Err(error) => error!(%error, "cannot start a thread to send a snapshot"),
        }
    }
}

impl Supply {
    fn serve(&self, mut channel: Channel) {
        let peer = self.to.0;
        match self.send(&mut channel) {
            Ok(last) => {
                info!(
                    peer,
                    index = last.index.0,
                    "the damaged peer has the snapshot"
                );
                channel.close();
            }
            Err(error) => {
                debug!(peer, %error, "a damaged peer got no snapshot");
                channel.fail(error.to_string());
            }
        }
    }

    fn send(&self, channel: &mut Channel) -> Result<EntryId, TransferError> {
        let Transfer::Holds { last, .. } = channel.receive()? else {
            return Err(TransferError::OutOfTurn("something other than a request"));
        };
        let mut source = self.choose(channel, NeededSnapshot::new(last.term.0, last.index.0))?;
        info!(
            peer = self.to.0,
            index = source.begin().index,
            "sending a snapshot to a damaged peer"
        );
        let mut sending = Sending {
            to: self.to,
            source: &mut source,
            on_older: &|_| {},
            bytes_per_second: self.bytes_per_second,
            stop: &self.stop,
            sent_bytes: &self.sent_bytes,
        };
        let sent = sending.run_transfer(channel, &mut 0);
        sent.inspect_err(|_| source.failed())
    }

    /// Opens a file that suffices, or has one written for the peer's next request.
    fn choose(
        &self,
        channel: &mut Channel,
        needed: NeededSnapshot,
    ) -> Result<TransferSource, TransferError> {
        let EntryId { term, index } = self.applied;
        let files = self.directory.list().map_err(|error| file_error(&error))?;
        let completion = match files.first() {
            Some(&(index, term, _)) if needed.is_met_by(term, index) => {
                let mut telling = ProgressReporter::new(channel, &self.stop);
                let watch = &mut |done, total| telling.hear(done, total);
                match TransferSource::choose(&self.directory, &self.checked, index, watch) {
                    Ok(source) => return Ok(source),
                    Err(NoTransfer::Failed(error)) => return Err(file_error(&error)),
                    Err(NoTransfer::Lost(None)) => Completion::Wanted,
                    Err(NoTransfer::Lost(Some(error))) => {
                        error!("{error}; writing a new snapshot from memory");
                        Completion::Lost {
                            is_damage: error.is_damage(),
                        }
                    }
                }
            }
            _ if needed.is_met_by(term.0, index.0) => Completion::Wanted,
            _ => {
                let text = format!("it has applied the log only up to entry {}", index.0);
                return Err(TransferError::File(text));
            }
        };
        self.outbox.complete(completion);
        Err(TransferError::File("it is writing a snapshot".into()))
    }
}
