//! A blocking peer connection for one snapshot transfer.
//!
//! Socket calls time out every [`POLL`], so that the thread can notice a stop request or a silent
//! peer.

use std::io::{self, Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft::NodeId;
use thiserror::Error;

use crate::net::blocking::BlockingStream;
use crate::net::resolver::RESOLVER;
use crate::net::transport::host_of;
use crate::peer::codec::{self, DecodeError, Greeting, Scope};
use crate::peer::frame::{FrameError, FrameReader};
use crate::peer::handshake::{HANDSHAKE_BYTES_MAX, Hello, MAGIC, Refused, judge_welcome};
use crate::peer::transfer::{TRANSFER_FRAME_BYTES_MAX, Transfer, decode_transfer, encode_transfer};
use crate::peer::{Detached, SnapshotTarget};

/// The timeout of one socket call.
const POLL: Duration = Duration::from_millis(100);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection that makes no progress for this long is closed.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The extra silence allowed while the peer reads a file, beyond the time that a slow disk needs.
const READING_PATIENCE: Duration = Duration::from_secs(30);

/// The bytes that a slow disk reads in a second.
const SLOW_DISK_BYTES_PER_SECOND: u64 = 20 << 20;

/// Bytes read at once.
const SCRATCH_BYTES: usize = 256 * 1024;

/// A shared cancellation flag, for one task or for the whole node.
#[derive(Debug, Clone, Default)]
pub(super) struct Stop {
    node: Arc<AtomicBool>,
    own: Arc<AtomicBool>,
}

impl Stop {
    /// Returns a flag for a new task, which also observes the node's flag.
    pub(super) fn child(&self) -> Stop {
        Stop {
            node: Arc::clone(&self.node),
            own: Arc::default(),
        }
    }

    /// Cancels all tasks of the node.
    pub(super) fn raise_all(&self) {
        self.node.store(true, Ordering::Relaxed);
    }

    /// Cancels this task.
    pub(super) fn raise(&self) {
        self.own.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_raised(&self) -> bool {
        self.node.load(Ordering::Relaxed) || self.own.load(Ordering::Relaxed)
    }
}

/// The reason why a transfer failed.
#[derive(Debug, Error)]
pub(super) enum TransferError {
    /// The connection failed.
    #[error("{0}")]
    Connection(#[from] io::Error),
    /// The connection is open but makes no progress.
    #[error("the peer was silent for {} s", .0.as_secs())]
    Silent(Duration),
    /// This side was told to stop.
    #[error("stopped")]
    Stopped,
    /// The peer sent an invalid frame.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The peer sent an invalid message.
    #[error("{0}")]
    Decode(#[from] DecodeError),
    /// The peer sent a message out of order.
    #[error("the peer sent {0} unexpectedly")]
    OutOfTurn(&'static str),
    /// One side refuses the other.
    #[error("{0}")]
    Refused(Refused),
    /// The peer took a request for a snapshot for an ordinary question.
    #[error("it has no data, or needs an upgrade to release 0.5.0")]
    Unable,
    /// The peer has restarted since its message connection was made.
    #[error("node {} has restarted meanwhile", .0.0)]
    OtherRun(NodeId),
    /// The other side gave up, and says why.
    #[error("the other node reports: {0}")]
    GivenUp(String),
    /// The local file could not be read or written.
    #[error("{0}")]
    File(String),
    /// The complete file could not be loaded.
    #[error("the complete file cannot be loaded and was removed: {0}")]
    Useless(String),
}

impl TransferError {
    /// Returns true if reconnecting may help.
    pub(super) fn is_of_connection(&self) -> bool {
        matches!(
            self,
            TransferError::Connection(_) | TransferError::Silent(_)
        )
    }
}

/// A connection, after or in its handshake.
pub(super) struct Channel {
    stream: BlockingStream,
    reader: FrameReader,
    scope: Scope,
    out: Vec<u8>,
    scratch: Vec<u8>,
    stop: Stop,
    patience: Duration,
}

impl Channel {
    /// Takes over a connection that the reactor has accepted and admitted.
    pub(super) fn adopt(
        detached: Detached,
        scope: Scope,
        stop: Stop,
    ) -> Result<Channel, TransferError> {
        let mut channel = Channel {
            stream: BlockingStream::new(detached.transport, POLL)?,
            reader: detached.reader,
            scope,
            out: detached.unsent,
            scratch: vec![0; SCRATCH_BYTES],
            stop,
            patience: SILENCE_MAX,
        };
        channel.flush()?;
        Ok(channel)
    }

    /// Dials a peer and greets it.
    pub(super) fn dial(target: &SnapshotTarget, stop: Stop) -> Result<Channel, TransferError> {
        let mut channel =
            Channel::connect(&target.address, target.tls.as_ref(), target.scope, stop)?;
        let (ours, run) = (&target.hello, Some(target.run));
        let welcome = channel.greet(ours)?;
        judge_welcome(ours, &target.members, run, target.node, &welcome)
            .map_err(|denial| TransferError::Refused(denial.answer(ours)))?;
        if welcome.run() != target.run {
            return Err(TransferError::OtherRun(target.node));
        }
        Ok(channel)
    }

    /// Dials a peer address. [`Channel::greet`] must follow.
    pub(super) fn connect(
        address: &str,
        tls: Option<&Arc<rustls::ClientConfig>>,
        scope: Scope,
        stop: Stop,
    ) -> Result<Channel, TransferError> {
        let (addresses, _) = RESOLVER.wait(address)?;
        if stop.is_raised() {
            return Err(TransferError::Stopped);
        }
        let stream = BlockingStream::dial(&addresses, tls, host_of(address), CONNECT_TIMEOUT)?;
        stream.set_read_timeout(POLL)?;
        stream.set_write_timeout(POLL)?;
        Ok(Channel {
            stream,
            reader: FrameReader::new(HANDSHAKE_BYTES_MAX),
            scope,
            out: Vec::new(),
            scratch: vec![0; SCRATCH_BYTES],
            stop,
            patience: SILENCE_MAX,
        })
    }

    /// Sends a message, and waits until the socket has taken it.
    pub(super) fn send(&mut self, message: &Transfer) -> Result<(), TransferError> {
        encode_transfer(self.scope, message, &mut self.out);
        self.flush()
    }

    /// Waits for the next message.
    pub(super) fn receive(&mut self) -> Result<Transfer, TransferError> {
        let body = self.body()?;
        Ok(decode_transfer(self.scope, body)?)
    }

    /// Sets the longest silence that the peer is allowed.
    pub(super) fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    /// Aborts the transfer, and sends the reason if possible.
    pub(super) fn fail(mut self, text: String) {
        // The connection is closing anyway, so ignore errors.
        let _ = self.send(&Transfer::Failed { text });
        self.close();
    }

    /// Ends the connection.
    pub(super) fn close(mut self) {
        self.stream.close();
    }

    /// Greets the peer, and returns its welcome for the caller to judge.
    pub(super) fn greet(&mut self, ours: &Hello) -> Result<Hello, TransferError> {
        let hello = Greeting::Hello(ours.clone());
        codec::encode_greeting(&hello, true, &mut self.out);
        self.flush()?;
        let magic = loop {
            match self.reader.take_prefix::<{ MAGIC.len() }>() {
                Some(magic) => break magic,
                None => self.fill()?,
            }
        };
        if magic != MAGIC {
            return Err(TransferError::OutOfTurn("something other than a greeting"));
        }
        let body = self.body()?;
        let welcome = match codec::decode_greeting(body)? {
            Greeting::Welcome(welcome) => welcome,
            Greeting::Refused(refused) => return Err(TransferError::Refused(refused)),
            Greeting::Answer(_) => return Err(TransferError::Unable),
            Greeting::Hello(_) => return Err(TransferError::OutOfTurn("a greeting")),
        };
        self.reader.set_body_bytes_max(TRANSFER_FRAME_BYTES_MAX);
        Ok(welcome)
    }

    fn body(&mut self) -> Result<bytes::Bytes, TransferError> {
        loop {
            if let Some(body) = self.reader.next_body()? {
                return Ok(body);
            }
            self.fill()?;
        }
    }

    /// Reads once, blocking until data arrives, the peer times out or the task is cancelled.
    fn fill(&mut self) -> Result<(), TransferError> {
        let since = Instant::now();
        loop {
            if self.stop.is_raised() {
                return Err(TransferError::Stopped);
            }
            match self.stream.read(&mut self.scratch) {
                Ok(0) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(count) => {
                    self.reader.extend(&self.scratch[..count]);
                    return Ok(());
                }
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
                Err(error) => return Err(error.into()),
            }
            if since.elapsed() > self.patience {
                return Err(TransferError::Silent(self.patience));
            }
        }
    }

    /// Writes all queued bytes, blocking if necessary.
    fn flush(&mut self) -> Result<(), TransferError> {
        let mut sent = 0;
        let mut since = Instant::now();
        loop {
            let step = match sent < self.out.len() {
                true => self.stream.write(&self.out[sent..]),
                false => self.stream.flush().map(|()| 0),
            };
            match step {
                Ok(0) if sent < self.out.len() => {
                    return Err(io::Error::from(io::ErrorKind::WriteZero).into());
                }
                Ok(0) => break,
                Ok(count) => {
                    sent += count;
                    since = Instant::now();
                }
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
                Err(error) => return Err(error.into()),
            }
            if self.stop.is_raised() {
                return Err(TransferError::Stopped);
            }
            if since.elapsed() > self.patience {
                return Err(TransferError::Silent(self.patience));
            }
        }
        self.out.clear();
        Ok(())
    }
}

/// Returns the silence allowed while the peer reads a file of this size.
pub(super) fn reading_patience(bytes: u64) -> Duration {
    READING_PATIENCE + Duration::from_secs(bytes / SLOW_DISK_BYTES_PER_SECOND)
}
