//! Dials a peer port without blocking, for members and for the links between shards.
//!
//! The owner judges the answer to the greeting, and calls [`Dialler::back_off`] after a failure. The
//! delay starts at 10 ms, so a restarted peer is found quickly, and doubles up to 250 ms. Jitter
//! keeps nodes that restart together from dialling in step.

use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::net::SocketAddr;

use crate::net::resolver::{Answer, Query, RESOLVER};
use crate::net::tokens::Source;
use crate::net::transport::{self, Transport, host_of};
use crate::os::descriptors;

use super::PeerContext;
use super::codec;
use super::handshake::Hello;
use super::stream::Stream;

const BACKOFF_FIRST_US: u64 = 10_000;
pub(super) const BACKOFF_MAX_US: u64 = 250_000;

/// The minimum delay after a refusal, because its cause rarely goes away within milliseconds.
const BACKOFF_REFUSED_US: u64 = 125_000;

const GREETING_TIMEOUT_US: u64 = 1_000_000;

/// One dialled connection, and the attempts to make it.
#[derive(Debug)]
pub(super) struct Dialler {
    /// The peer address, `host:port`.
    address: String,
    source: Source,
    connect_timeout_us: u64,
    phase: Phase,
    pub(super) stream: Option<Stream>,
    /// The socket addresses of the host. Each attempt takes the next.
    resolved: Vec<SocketAddr>,
    next_resolved: usize,
    /// The socket address of the latest attempt.
    dialled: Option<SocketAddr>,
    /// The request for the host's current addresses, until it is answered. Attempts meanwhile use remembered ones.
    query: Option<Query>,
    backoff_us: u64,
    /// The bytes that earlier connections have sent.
    sent_bytes_before: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Waiting {
        dial_at_us: u64,
    },
    Resolving {
        until_us: u64,
    },
    Connecting {
        until_us: u64,
    },
    Greeting {
        until_us: u64,
    },
    /// Messages may be sent.
    Up,
    /// The peer is never dialled again.
    Ended,
}

impl Dialler {
    pub(super) fn new(address: String, source: Source, connect_timeout_us: u64) -> Dialler {
        Dialler {
            address,
            source,
            connect_timeout_us,
            phase: Phase::Waiting { dial_at_us: 0 },
            stream: None,
            resolved: Vec::new(),
            next_resolved: 0,
            dialled: None,
            query: None,
            backoff_us: BACKOFF_FIRST_US,
            sent_bytes_before: 0,
        }
    }

    /// Dials when the delay is over, and fails when an attempt has timed out.
    pub(super) fn tick(&mut self, context: &PeerContext, now_us: u64) -> io::Result<()> {
        match self.phase {
            Phase::Waiting { dial_at_us } if dial_at_us <= now_us => self.dial(context, now_us),
            Phase::Resolving { until_us } => self.resolve(context, now_us, until_us),
            Phase::Connecting { until_us } | Phase::Greeting { until_us } => {
                if self.has_moved(context) {
                    return self.connect(context, now_us);
                }
                match until_us <= now_us {
                    true => Err(io::Error::other("no answer")),
                    false => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    /// Returns true once a lookup shows that the remembered address in use is no longer the host's.
    pub(super) fn has_moved(&mut self, context: &PeerContext) -> bool {
        let poll = |query| RESOLVER.poll(query, Some(&context.lookup_ended));
        let Some(Answer::Current(addresses)) = self.query.as_ref().map(poll) else {
            return false;
        };
        self.query = None;
        let has_moved = self.dialled.is_none_or(|it| !addresses.contains(&it));
        if has_moved {
            (self.resolved, self.next_resolved) = (addresses, 0);
        }
        has_moved
    }

    /// Closes the connection, and begins to connect to the next socket address.
    pub(super) fn connect(&mut self, context: &PeerContext, now_us: u64) -> io::Result<()> {
        self.close(context);
        let address = self.resolved.get(self.next_resolved);
        let address = *address.ok_or_else(|| io::Error::other("the host has no address"))?;
        (self.dialled, self.next_resolved) = (Some(address), self.next_resolved + 1);
        let socket = transport::connect(address, context.registry(), self.source.token())?;
        // Only members may use the descriptors that are reserved.
        if !self.is_for_member() && !descriptors::admits_client(&socket) {
            return Err(io::Error::other("this node has too many open files"));
        }
        socket.set_nodelay(true)?;
        let tls = context.tls.as_ref().and_then(|tls| tls.client.as_ref());
        let transport = Transport::dial(socket, tls, host_of(&self.address))?;
        self.stream = Some(Stream::new(transport));
        let until_us = now_us + self.connect_timeout_us;
        self.phase = Phase::Connecting { until_us };
        Ok(())
    }

    /// Queues our greeting once TCP has connected. Returns the stream from then on.
    pub(super) fn connected(
        &mut self,
        now_us: u64,
        last: Option<raft::LogIndex>,
        hello: impl FnOnce() -> Hello,
    ) -> io::Result<Option<&mut Stream>> {
        if let (Phase::Connecting { .. }, Some(stream)) = (self.phase, &mut self.stream) {
            let socket = stream.transport.socket();
            socket.take_error()?.map_or(Ok(()), Err)?;
            if !stream.is_writable() || socket.peer_addr().is_err() {
                return Ok(None);
            }
            codec::encode_hello(&hello(), last, stream.out());
            let until_us = now_us + GREETING_TIMEOUT_US;
            self.phase = Phase::Greeting { until_us };
        }
        Ok(self.stream.as_mut())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.stream.as_mut().map_or(Ok(()), Stream::flush)
    }

    /// Ends the handshake. After a failure, the known socket addresses are tried before a lookup.
    pub(super) fn set_up(&mut self) {
        (self.phase, self.backoff_us, self.next_resolved) = (Phase::Up, BACKOFF_FIRST_US, 0);
    }

    /// Closes the connection, and dials again after the delay.
    pub(super) fn back_off(&mut self, context: &PeerContext, now_us: u64) {
        self.close(context);
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(context.seed ^ now_us ^ self.source.token().0 as u64);
        let jitter = 0.5 + hasher.finish() as f64 / u64::MAX as f64;
        let dial_at_us = now_us + (self.backoff_us as f64 * jitter) as u64;
        self.backoff_us = (self.backoff_us * 2).min(BACKOFF_MAX_US);
        self.phase = Phase::Waiting { dial_at_us };
    }

    /// Lengthens the next delay.
    pub(super) fn note_refusal(&mut self) {
        self.backoff_us = self.backoff_us.max(BACKOFF_REFUSED_US);
    }

    /// Resets the delay, so the next tick dials.
    pub(super) fn dial_soon(&mut self) {
        RESOLVER.retry_soon(&self.address);
        self.backoff_us = BACKOFF_FIRST_US;
        if let Phase::Waiting { dial_at_us } = &mut self.phase {
            *dial_at_us = 0;
        }
    }

    /// Closes the connection permanently.
    pub(super) fn end(&mut self, context: &PeerContext) {
        self.close(context);
        self.phase = Phase::Ended;
    }

    /// Sets the address of the next attempt.
    pub(super) fn set_address(&mut self, address: &str) {
        address.clone_into(&mut self.address);
        self.query.take_if(|query| query.address() != address);
        self.forget_resolved();
    }

    /// Makes the next attempt look the host up again.
    pub(super) fn forget_resolved(&mut self) {
        self.resolved.clear();
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Phase::Up
    }

    /// Returns true if the host has a socket address that has not failed yet.
    pub(super) fn has_untried(&self) -> bool {
        self.next_resolved < self.resolved.len()
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.stream.as_ref().map_or(0, Stream::queued_bytes)
    }

    /// Returns the bytes that all connections have sent.
    pub(super) fn sent_bytes(&self) -> u64 {
        self.sent_bytes_before + self.stream.as_ref().map_or(0, |stream| stream.sent_bytes)
    }

    fn is_for_member(&self) -> bool {
        matches!(self.source, Source::Outbound(_))
    }

    fn dial(&mut self, context: &PeerContext, now_us: u64) -> io::Result<()> {
        if self.has_untried() {
            return self.connect(context, now_us);
        }
        // Once every address of a name has failed, it is looked up again: it may have moved. A member
        // may have other names, which must get their turn.
        let until_us = match self.is_for_member() {
            true => now_us + 2 * self.connect_timeout_us,
            false => u64::MAX,
        };
        self.phase = Phase::Resolving { until_us };
        self.resolve(context, now_us, until_us)
    }

    /// Connects once the resolver has addresses.
    fn resolve(&mut self, context: &PeerContext, now_us: u64, until_us: u64) -> io::Result<()> {
        let is_trusted = self.is_for_member();
        let query = (self.query).get_or_insert_with(|| Query::new(&self.address, is_trusted));
        let unknown = |reason| io::Error::other(format!("cannot resolve the host: {reason}"));
        self.resolved = match RESOLVER.poll(query, Some(&context.lookup_ended)) {
            Answer::Pending if now_us < until_us => return Ok(()),
            Answer::Pending => return Err(unknown("no answer".to_owned())),
            Answer::Failed(reason) => return Err(unknown(reason)),
            Answer::Remembered(addresses) => addresses,
            Answer::Current(addresses) => {
                self.query = None;
                addresses
            }
        };
        self.next_resolved = 0;
        self.connect(context, now_us)
    }

    fn close(&mut self, context: &PeerContext) {
        if let Some(mut stream) = self.stream.take() {
            self.sent_bytes_before += stream.sent_bytes;
            stream.transport.close();
            let _ = stream.transport.deregister(context.registry());
        }
    }
}
