//! The thread that receives, verifies and loads snapshots, one at a time.
//!
//! A new connection replaces the current one, because either the peer has reconnected or there is a
//! new leader. The partial file stays, so that its transfer can resume.
//!
//! The load begins when the whole file is on disk and the old keys are freed. The reactor gets the
//! new state only once the file is verified, loaded and durable under its final name. So a crash
//! leaves either the old or the new state. The `snapshot` crate has the rules for offers and files.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use group::SnapshotLoader;
use kv::Spill;
use raft::{LogIndex, NodeId};
use snapshot::{Answer, Directory, FileId, ReceiveError, Received, Receiver, SnapshotError};
use tracing::{info, warn};

use super::channel::{Channel, Stop, TransferError, reading_patience};
use super::{Completion, MEASURE_INTERVAL, Outbox, ParallelLoader, position};
use crate::peer::Detached;
use crate::peer::codec::Scope;
use crate::peer::transfer::{Offer, Transfer};

/// The interval for checking cancellation while waiting for the reactor.
const ANSWER_POLL: Duration = Duration::from_millis(100);

/// The interval between progress messages to the sender.
pub(super) const WORKING_INTERVAL: Duration = Duration::from_secs(1);

/// A connection on which a peer brings a snapshot.
pub(super) struct Arrival {
    pub(super) from: NodeId,
    pub(super) connection: Detached,
    /// The applied index when the connection arrived. Only a later snapshot is wanted.
    pub(super) applied: LogIndex,
    /// Raised when a newer connection takes its place.
    pub(super) stop: Stop,
}

/// The state of the receiving thread.
pub(super) struct Receiving {
    pub(super) directory: Directory,
    pub(super) spill: Arc<Spill>,
    pub(super) scope: Scope,
    pub(super) outbox: Arc<Outbox>,
    /// All bytes of snapshots that this node has received.
    pub(super) received_bytes: Arc<AtomicU64>,
    /// [`WORKING_INTERVAL`], except in tests.
    pub(super) working_interval: Duration,
}

/// Reports progress on a file, so that the sender does not time out, and checks for cancellation.
pub(super) struct ProgressReporter<'a> {
    channel: &'a mut Channel,
    stop: &'a Stop,
    interval: Duration,
    told: Instant,
    failure: Option<TransferError>,
}

impl<'a> ProgressReporter<'a> {
    pub(super) fn new(channel: &'a mut Channel, stop: &'a Stop) -> ProgressReporter<'a> {
        ProgressReporter {
            channel,
            stop,
            interval: WORKING_INTERVAL,
            told: Instant::now(),
            failure: None,
        }
    }

    /// Reports progress if it is due. Returns false to cancel.
    pub(super) fn hear(&mut self, done: u64, total: u64) -> bool {
        if self.failure.is_none() && self.told.elapsed() >= self.interval {
            self.told = Instant::now();
            let told = self.channel.send(&Transfer::Working { done, total });
            self.failure = told.err();
        }
        self.failure.is_none() && !self.stop.is_raised()
    }

    /// Returns the reason if the work was cancelled.
    fn given_up(self) -> Option<TransferError> {
        let stopped = || self.stop.is_raised().then_some(TransferError::Stopped);
        self.failure.or_else(stopped)
    }
}

impl Receiving {
    /// Serves one connection to its end.
    pub(super) fn serve(&self, arrival: Arrival) {
        let (from, stop) = (arrival.from, arrival.stop.clone());
        let started = Instant::now();
        let mut channel = match Channel::adopt(arrival.connection, self.scope, arrival.stop) {
            Ok(channel) => channel,
            Err(error) => {
                warn!(peer = from.0, %error, "cannot use a snapshot connection");
                return;
            }
        };
        let taken = self.take(&mut channel, from, arrival.applied, &stop);
        self.outbox.measure(&self.directory);
        match taken {
            Ok(Some(offer)) => {
                info!(
                    peer = from.0,
                    index = offer.last.index.0,
                    bytes = offer.bytes,
                    took_ms = started.elapsed().as_millis() as u64,
                    "snapshot received"
                );
                channel.close();
            }
            Ok(None) => channel.close(),
            Err(TransferError::Stopped) => {
                channel
                    .fail("a newer connection replaced this one, or the node is stopping".into());
            }
            Err(error) => {
                warn!(peer = from.0, %error, "a snapshot was not received; the leader sends it again");
                channel.fail(error.to_string());
            }
        }
    }

    /// `None` if the snapshot is not wanted.
    fn take(
        &self,
        channel: &mut Channel,
        from: NodeId,
        applied: LogIndex,
        stop: &Stop,
    ) -> Result<Option<Offer>, TransferError> {
        let mut offer = offered(channel)?;
        let mut answer = self.answer(&offer, applied, offer.hears_holds)?;
        if let Answer::HasPart(file) = answer {
            channel.send(&Transfer::Holds {
                last: position(file.term, file.index),
                bytes: file.bytes,
                checksum: file.checksum,
            })?;
            // The sender may have to read that file before it offers one again.
            channel.set_patience(reading_patience(file.bytes));
            offer = offered(channel)?;
            answer = self.answer(&offer, applied, false)?;
        }
        if answer == Answer::Unwanted {
            let text = format!("entry {} is already applied here", offer.last.index.0);
            channel.send(&Transfer::Unwanted { text })?;
            return Ok(None);
        }
        let received = self.file(channel, from, offer, stop)?;
        let received = received.check_head::<SnapshotLoader>();
        self.install(channel, received.map_err(receive_error)?, offer, stop)
            .inspect_err(|_| self.outbox.complete(Completion::InstallFailed))?;
        channel.send(&Transfer::Installed)?;
        Ok(Some(offer))
    }

    fn answer(
        &self,
        offer: &Offer,
        applied: LogIndex,
        may_name_part: bool,
    ) -> Result<Answer, TransferError> {
        let file = file_id(self.scope, offer);
        let answer = self.directory.answer_offer(file, applied.0, may_name_part);
        answer.map_err(|error| file_error(&error))
    }

    /// Receives the file, up to its last byte.
    fn file(
        &self,
        channel: &mut Channel,
        from: NodeId,
        offer: Offer,
        stop: &Stop,
    ) -> Result<Received, TransferError> {
        let id = file_id(self.scope, &offer);
        let (receiver, offset) = self.begin(channel, id, offer.hears_working, stop)?;
        info!(
            peer = from.0,
            index = id.index,
            bytes = id.bytes,
            offset,
            "a snapshot is being received"
        );
        let mut measured = Instant::now();
        receive_rest(channel, receiver, |count| {
            self.received_bytes.fetch_add(count, Ordering::Relaxed);
            if measured.elapsed() >= MEASURE_INTERVAL {
                measured = Instant::now();
                self.outbox.measure(&self.directory);
            }
        })
    }

    /// Opens the file and verifies any part already received.
    pub(super) fn begin(
        &self,
        channel: &mut Channel,
        id: FileId,
        hears_working: bool,
        stop: &Stop,
    ) -> Result<(Receiver, u64), TransferError> {
        let mut telling = self.telling(channel, stop);
        let begun =
            Receiver::begin_watched(
                &self.directory,
                id,
                &mut |done, total| match hears_working {
                    true => telling.hear(done, total),
                    false => !stop.is_raised(),
                },
            );
        begun.map_err(|error| telling.given_up().unwrap_or_else(|| file_error(&error)))
    }

    fn telling<'a>(&self, channel: &'a mut Channel, stop: &'a Stop) -> ProgressReporter<'a> {
        ProgressReporter {
            interval: self.working_interval,
            ..ProgressReporter::new(channel, stop)
        }
    }

    /// Has the old keys freed, loads the file, and waits for its installation. The file gets its name
    /// if it loads.
    fn install(
        &self,
        channel: &mut Channel,
        received: Received,
        offer: Offer,
        stop: &Stop,
    ) -> Result<(), TransferError> {
        // The keys may be gone, so the load goes on even if the sender has died.
        let mut telling = self.telling(channel, stop);
        let mut goes_on = |done, total| telling.hear(done, total) || !stop.is_raised();
        let last = offer.last;
        let arrived = |answer| Completion::Arrived { last, answer };
        if !self.ask(arrived, || goes_on(0, offer.bytes))? {
            received.discard();
            return Ok(());
        }
        let begin = |meta: &_| ParallelLoader::begin_with(meta, &self.spill);
        let loaded = match received.load_with(begin, &mut goes_on) {
            Ok((loaded, _)) => Box::new(loaded),
            Err(ReceiveError::File(SnapshotError::Stopped)) => return Err(TransferError::Stopped),
            Err(error) => return Err(receive_error(error)),
        };
        let received = |answer| Completion::Received {
            loaded,
            file_bytes: offer.bytes,
            answer,
        };
        self.ask(received, || goes_on(offer.bytes, offer.bytes))
    }

    /// Passes a completion to the reactor, and waits for its answer while `goes_on` returns true.
    fn ask<T>(
        &self,
        completion: impl FnOnce(SyncSender<T>) -> Completion,
        mut goes_on: impl FnMut() -> bool,
    ) -> Result<T, TransferError> {
        let (answer, answered) = sync_channel(1);
        self.outbox.complete(completion(answer));
        loop {
            match answered.recv_timeout(ANSWER_POLL) {
                Ok(answer) => return Ok(answer),
                Err(RecvTimeoutError::Timeout) if goes_on() => {}
                Err(_) => return Err(TransferError::Stopped),
            }
        }
    }
}

/// Waits for the sender's offer.
pub(super) fn offered(channel: &mut Channel) -> Result<Offer, TransferError> {
    loop {
        match channel.receive()? {
            Transfer::Working { .. } => {}
            Transfer::Offer(offer) => return Ok(offer),
            Transfer::Failed { text } => return Err(TransferError::GivenUp(text)),
            _ => return Err(TransferError::OutOfTurn("something other than an offer")),
        }
    }
}

pub(super) fn file_id(scope: Scope, offer: &Offer) -> FileId {
    FileId {
        cluster: scope.cluster.0,
        group: scope.group.0,
        index: offer.last.index.0,
        term: offer.last.term.0,
        bytes: offer.bytes,
        checksum: offer.checksum,
    }
}

/// Asks for the missing bytes of a file, and stores them. `on_chunk` gets the size of each chunk.
pub(super) fn receive_rest(
    channel: &mut Channel,
    mut receiver: Receiver,
    mut on_chunk: impl FnMut(u64),
) -> Result<Received, TransferError> {
    let mut offset = receiver.received_bytes();
    channel.send(&Transfer::Resume { offset })?;
    while offset < receiver.id().bytes {
        let (at, bytes) = match channel.receive()? {
            Transfer::Chunk { offset, bytes } if !bytes.is_empty() => (offset, bytes),
            Transfer::Failed { text } => return Err(TransferError::GivenUp(text)),
            _ => return Err(TransferError::OutOfTurn("something other than a chunk")),
        };
        receiver.chunk(at, &bytes).map_err(receive_error)?;
        on_chunk(bytes.len() as u64);
        offset = receiver.received_bytes();
        channel.send(&Transfer::Received { offset })?;
    }
    receiver.complete().map_err(receive_error)
}

pub(super) fn file_error(error: &snapshot::SnapshotError) -> TransferError {
    TransferError::File(error.to_string())
}

pub(super) fn receive_error(error: ReceiveError) -> TransferError {
    match error {
        ReceiveError::Useless(error) => TransferError::Useless(error.to_string()),
        error => TransferError::File(error.to_string()),
    }
}
