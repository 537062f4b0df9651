//! Sends a snapshot file to a peer. Each transfer has its own thread, and each peer at most one
//! transfer.
//!
//! The file is streamed in chunks at a limited rate, using constant memory and no reactor time.
//! [`TransferSource`] chooses the file.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::{EntryId, NodeId};
use snapshot::{FileId, Source, TransferSource};
use tracing::{debug, info, warn};

use super::channel::{Channel, Stop, TransferError, reading_patience};
use super::pace::Pace;
use super::position;
use crate::peer::SnapshotTarget;
use crate::peer::transfer::{CHUNK_BYTES, CHUNKS_UNANSWERED_MAX, Offer, Transfer};

/// The number of connections in a row that may fail without progress. The leader retries the
/// transfer later.
const ATTEMPTS: u32 = 3;

/// The pause before a broken connection is dialled again.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The longest sleep between checks for cancellation.
const REST_MAX: Duration = Duration::from_millis(50);

/// One transfer.
pub(super) struct Sending<'a> {
    pub(super) to: NodeId,
    /// The file to send, and others that can take its place.
    pub(super) source: &'a mut TransferSource,
    /// Called when an older file is sent instead of the newest.
    pub(super) on_older: &'a dyn Fn(EntryId),
    pub(super) bytes_per_second: u64,
    pub(super) stop: &'a Stop,
    /// All bytes of snapshots that this node has sent.
    pub(super) sent_bytes: &'a AtomicU64,
}

impl Sending<'_> {
    /// Sends until the peer has installed a snapshot or declined it. Returns that snapshot's last
    /// entry.
    pub(super) fn run(&mut self, target: &SnapshotTarget) -> Result<EntryId, TransferError> {
        let (mut attempts, mut furthest) = (ATTEMPTS, 0);
        loop {
            let mut reached = 0;
            let error = match self.attempt(target, &mut reached) {
                Ok(last) => return Ok(last),
                Err(error) => error,
            };
            if reached > furthest {
                (attempts, furthest) = (ATTEMPTS, reached);
            }
            attempts -= 1;
            if attempts == 0 || !error.is_of_connection() || self.stop.is_raised() {
                return Err(error);
            }
            debug!(peer = self.to.0, %error, reached, "a snapshot's connection broke");
            thread::sleep(RETRY_PAUSE);
        }
    }

    /// One connection. `reached` is set to how much of the file the peer has confirmed.
    fn attempt(
        &mut self,
        target: &SnapshotTarget,
        reached: &mut u64,
    ) -> Result<EntryId, TransferError> {
        let mut channel = Channel::dial(target, self.stop.clone())?;
        let last = self.run_transfer(&mut channel, reached)?;
        channel.close();
        Ok(last)
    }

    /// Runs the transfer protocol on one connection.
    pub(super) fn run_transfer(
        &mut self,
        channel: &mut Channel,
        reached: &mut u64,
    ) -> Result<EntryId, TransferError> {
        let mut offer = offer_of(self.source.begin());
        channel.send(&Transfer::Offer(offer))?;
        let mut may_hold = true;
        let offset = loop {
            match channel.receive()? {
                // The peer is verifying its partial file.
                Transfer::Working { .. } => {}
                Transfer::Holds {
                    last,
                    bytes,
                    checksum,
                } if may_hold => {
                    may_hold = false;
                    self.resume_with(last, bytes, checksum);
                    offer = offer_of(self.source.file().id());
                    channel.send(&Transfer::Offer(offer))?;
                }
                Transfer::Resume { offset } if offset <= offer.bytes => break offset,
                Transfer::Unwanted { text } => {
                    info!(peer = self.to.0, %text, "the peer needs no snapshot");
                    return Ok(offer.last);
                }
                Transfer::Failed { text } => return Err(TransferError::GivenUp(text)),
                _ => return Err(TransferError::OutOfTurn("an answer to an offer")),
            }
        };
        if offset > 0 {
            info!(
                peer = self.to.0,
                index = offer.last.index.0,
                offset,
                "resuming a snapshot transfer"
            );
        }
        *reached = offset;
        self.stream(channel, self.source.file(), reached)?;
        channel.set_patience(reading_patience(offer.bytes));
        loop {
            match channel.receive()? {
                Transfer::Working { .. } => {}
                Transfer::Installed => return Ok(offer.last),
                Transfer::Failed { text } => return Err(TransferError::GivenUp(text)),
                _ => return Err(TransferError::OutOfTurn("an answer to a whole file")),
            }
        }
    }

    /// Switches to the peer's partial file, if possible.
    fn resume_with(&mut self, last: EntryId, bytes: u64, checksum: u32) {
        let part = FileId {
            index: last.index.0,
            term: last.term.0,
            bytes,
            checksum,
            ..self.source.file().id()
        };
        let stop = self.stop;
        match self.source.resume_with(part, &mut |_, _| !stop.is_raised()) {
            Ok(true) => (self.on_older)(last),
            Ok(false) => {}
            Err(error) => {
                warn!(peer = self.to.0, %error, "the newest snapshot is sent instead");
            }
        }
    }

    /// Sends the file from `reached` to its end.
    fn stream(
        &self,
        channel: &mut Channel,
        source: &Source,
        reached: &mut u64,
    ) -> Result<(), TransferError> {
        let total = source.id().bytes;
        let mut pace = Pace::new(self.bytes_per_second, Instant::now());
        let (mut sent, mut unanswered) = (*reached, 0);
        while *reached < total {
            if sent < total && unanswered < CHUNKS_UNANSWERED_MAX {
                let chunk = source
                    .read(sent, CHUNK_BYTES)
                    .map_err(|error| TransferError::File(error.to_string()))?;
                let count = chunk.len() as u64;
                channel.send(&Transfer::Chunk {
                    offset: sent,
                    bytes: Bytes::from(chunk),
                })?;
                sent += count;
                unanswered += 1;
                self.sent_bytes.fetch_add(count, Ordering::Relaxed);
                self.rest(pace.moved(count, Instant::now()))?;
                continue;
            }
            match channel.receive()? {
                Transfer::Received { offset } if *reached < offset && offset <= sent => {
                    *reached = offset;
                    unanswered -= 1;
                }
                Transfer::Failed { text } => return Err(TransferError::GivenUp(text)),
                _ => return Err(TransferError::OutOfTurn("an answer to a chunk")),
            }
        }
        Ok(())
    }

    /// Sleeps for `rest`, unless the transfer is cancelled.
    fn rest(&self, mut rest: Duration) -> Result<(), TransferError> {
        while rest > Duration::ZERO {
            if self.stop.is_raised() {
                return Err(TransferError::Stopped);
            }
            let step = rest.min(REST_MAX);
            thread::sleep(step);
            rest -= step;
        }
        Ok(())
    }
}

fn offer_of(file: FileId) -> Offer {
    Offer {
        last: position(file.term, file.index),
        bytes: file.bytes,
        checksum: file.checksum,
        hears_working: true,
        hears_holds: true,
    }
}
