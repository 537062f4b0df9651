//! The connection that this node dials to a peer and sends its messages on.
//!
//! The phases are waiting, resolving, connecting, greeting and up. Any failure returns to waiting.
//! The delay starts at 10 ms, so a restarted peer is found quickly, and doubles up to 250 ms.
//! Jitter keeps nodes that restart together from dialling in step.

use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::net::SocketAddr;

use mio::Registry;
use mio::net::TcpStream;
use raft::NodeId;
use replica::founding::LISTEN_US;
use replica::{Disconnect, PeerMessage};
use tracing::debug;
use wal::KnownPeers;

use crate::net::tls_failures::TlsFailures;
use crate::net::tokens::Source;
use crate::net::transport::{Transport, host_of};

use super::PeerContext;
use super::codec::{self, Greeting, Incoming};
use super::compression::{BatchCompressor, LinkPolicy};
use super::frame::FRAME_BYTES_MAX;
use super::handshake::{Denial, Hello, Refused, judge_welcome};
use super::history::remember;
use super::stream::{Fill, Stream, invalid_data, is_reset, next_greeting};

const ADDRESSES_MAX: usize = 4;

const BACKOFF_FIRST_US: u64 = 10_000;
const BACKOFF_MAX_US: u64 = 250_000;

/// The minimum delay after a refusal.
const BACKOFF_REFUSED_US: u64 = 125_000;

const CONNECT_TIMEOUT_US: u64 = 500_000;

const GREETING_TIMEOUT_US: u64 = 1_000_000;

// Members must reach a node that lost its data before its listening period ends.
const _: () = assert!(BACKOFF_MAX_US * 3 / 2 + CONNECT_TIMEOUT_US < LISTEN_US);

/// Bounds the memory that a stalled peer can use. Further messages are dropped, which Raft
/// tolerates. Raft's flow control keeps normal traffic far below this limit.
pub(super) const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The dialled connection of one peer.
#[derive(Debug)]
pub(super) struct Outbound {
    pub(super) node: NodeId,
    /// Addresses to try in turn. The first comes from the member list. The others come from the
    /// peer or from this node's configuration.
    addresses: Vec<String>,
    /// The index of the address in use.
    current: usize,
    index: usize,
    phase: Phase,
    stream: Option<Stream>,
    /// The socket addresses of the current address. A failed attempt moves to the next.
    resolved: Vec<SocketAddr>,
    next_resolved: usize,
    backoff_us: u64,
    last_heard_us: u64,
    last_ping_us: u64,
    compression: LinkPolicy,
    tls_failures: TlsFailures,
    pub(super) statistics: OutboundStatistics,
}

/// Figures for /metrics.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct OutboundStatistics {
    pub(super) messages_sent: u64,
    pub(super) messages_dropped: u64,
    pub(super) round_trip_us: u64,
    pub(super) bytes_sent_before: u64,
    /// Bytes that compression has saved.
    pub(super) saved_bytes: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    Waiting {
        dial_at_us: u64,
    },
    Resolving,
    Connecting {
        until_us: u64,
    },
    Greeting {
        until_us: u64,
    },
    /// Messages may be sent.
    Up,
    /// The peer was removed and is never dialled again.
    Ended,
}

/// An event of an outbound connection.
#[derive(Debug)]
pub(super) enum Outcome {
    Quiet,
    /// The name of the peer has to be resolved.
    Resolve,
    /// The handshake is done.
    Up(Box<Hello>),
    /// This node refuses the peer.
    Refused(Refused),
    /// The peer refuses this node.
    RefusedByPeer(Refused),
    /// The peer remembers a run that this node has forgotten.
    Outdated(Refused),
    /// The connection, or the attempt at one, failed.
    Down(Disconnect, String),
}

impl Outbound {
    pub(super) fn new(node: NodeId, address: String, index: usize) -> Outbound {
        Outbound {
            node,
            addresses: vec![address],
            current: 0,
            index,
            phase: Phase::Waiting { dial_at_us: 0 },
            stream: None,
            resolved: Vec::new(),
            next_resolved: 0,
            backoff_us: BACKOFF_FIRST_US,
            last_heard_us: 0,
            last_ping_us: 0,
            compression: LinkPolicy::Never,
            tls_failures: TlsFailures::default(),
            statistics: OutboundStatistics::default(),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Phase::Up
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.stream.as_ref().map_or(0, Stream::queued_bytes)
    }

    /// All bytes ever sent to the peer.
    pub(super) fn bytes_sent(&self) -> u64 {
        let current = self.stream.as_ref().map_or(0, |stream| stream.sent_bytes);
        self.statistics.bytes_sent_before + current
    }

    pub(super) fn address(&self) -> &str {
        &self.addresses[self.current]
    }

    /// Sets the address from the member list. Returns false if it is new, which requires a new
    /// connection.
    pub(super) fn confirm_address(&mut self, address: &str) -> bool {
        let known = self.addresses.iter().position(|known| known == address);
        if let Some(at) = known {
            let current = self.address().to_owned();
            self.addresses.swap(0, at);
            let current = self.addresses.iter().position(|it| *it == current);
            self.current = current.unwrap_or_default();
        }
        known.is_some()
    }

    /// Notes another address at which the peer may be.
    pub(super) fn add_address(&mut self, address: &str) {
        let is_known = self.addresses.iter().any(|known| known == address);
        if address.is_empty() || is_known {
            return;
        }
        if self.addresses.len() == ADDRESSES_MAX {
            // Drop the oldest address that is neither in use nor from the member list.
            let oldest = if self.current == 1 { 2 } else { 1 };
            self.addresses.remove(oldest);
            self.current -= usize::from(self.current > oldest);
        }
        self.addresses.push(address.to_owned());
    }

    /// Records an address that the peer has announced. If the peer is disconnected, dials it next.
    pub(super) fn moved_to(&mut self, address: &str) {
        self.add_address(address);
        let place = self.addresses.iter().position(|known| known == address);
        if let (Some(place), Phase::Waiting { .. }) = (place, &self.phase)
            && place != self.current
        {
            self.current = place;
            self.resolved.clear();
            self.next_resolved = 0;
        }
    }

    /// Records a poll event.
    pub(super) fn set_ready(&mut self, readable: bool, writable: bool, read_closed: bool) {
        if let Some(stream) = &mut self.stream {
            stream.set_ready(readable, writable, read_closed);
        }
    }

    /// Dials, times out or pings when due.
    pub(super) fn tick(&mut self, context: &PeerContext, now_us: u64) -> Outcome {
        match self.phase {
            Phase::Waiting { dial_at_us } if dial_at_us <= now_us => self.dial(context, now_us),
            Phase::Connecting { until_us } | Phase::Greeting { until_us } if until_us <= now_us => {
                let reason = format!("no answer from {}", self.address());
                self.fail(context, now_us, Disconnect::Lost, reason)
            }
            Phase::Up if now_us.saturating_sub(self.last_heard_us) > context.idle_timeout_us => {
                let reason = format!("no reply to pings from {}", self.address());
                self.fail(context, now_us, Disconnect::Lost, reason)
            }
            Phase::Up if now_us.saturating_sub(self.last_ping_us) >= context.ping_interval_us => {
                self.last_ping_us = now_us;
                if let Some(stream) = &mut self.stream {
                    super::reports::encode_ping(context, now_us, stream.out());
                }
                Outcome::Quiet
            }
            _ => Outcome::Quiet,
        }
    }

    /// Handles the resolver's answer.
    pub(super) fn resolved(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        answer: io::Result<Vec<SocketAddr>>,
    ) -> Outcome {
        if self.phase != Phase::Resolving {
            return Outcome::Quiet;
        }
        match answer {
            Ok(addresses) if !addresses.is_empty() => {
                self.resolved = addresses;
                self.next_resolved = 0;
                self.connect(context, now_us)
            }
            Ok(_) => {
                let reason = format!("{} has no address", self.address());
                self.fail(context, now_us, Disconnect::Lost, reason)
            }
            Err(error) => {
                let reason = format!("cannot resolve {}: {error}", self.address());
                self.fail(context, now_us, Disconnect::Lost, reason)
            }
        }
    }

    /// Queues a message. Returns false if the peer is disconnected or its queue is full.
    pub(super) fn send(
        &mut self,
        context: &PeerContext,
        compressor: &mut BatchCompressor,
        message: &PeerMessage,
    ) -> bool {
        let stream = self.stream.as_mut().filter(|_| self.phase == Phase::Up);
        let Some(stream) = stream.filter(|stream| stream.queued_bytes() <= QUEUE_BYTES_MAX) else {
            self.statistics.messages_dropped += 1;
            return false;
        };
        if let Some((head, payload)) = super::large::split_frame(context.scope, message) {
            stream.push_shared(&head, payload);
        } else if self.compression.compresses() {
            self.statistics.saved_bytes +=
                codec::encode_compressed(context.scope, message, compressor, stream.out());
        } else {
            codec::encode_message(context.scope, message, stream.out());
        }
        self.statistics.messages_sent += 1;
        true
    }

    /// Reads and writes as much as the socket allows.
    pub(super) fn drive(
        &mut self,
        context: &PeerContext,
        known: &mut KnownPeers,
        now_us: u64,
        scratch: &mut [u8],
    ) -> Outcome {
        if matches!(self.phase, Phase::Connecting { .. }) {
            match self.finish_connect(context, known, now_us) {
                Ok(true) => {}
                Ok(false) => return Outcome::Quiet,
                Err(error) => return self.fail_io(context, now_us, &error),
            }
        }
        match self.receive(context, known, now_us, scratch) {
            Ok(Outcome::Quiet) => self.flush(context, now_us),
            Ok(outcome) => outcome,
            Err(error) => self.fail_io(context, now_us, &error),
        }
    }

    pub(super) fn flush(&mut self, context: &PeerContext, now_us: u64) -> Outcome {
        let Some(stream) = &mut self.stream else {
            return Outcome::Quiet;
        };
        match stream.flush() {
            Ok(()) => Outcome::Quiet,
            Err(error) => self.fail_io(context, now_us, &error),
        }
    }

    /// Returns true if input can be read without waiting for a poll event.
    pub(super) fn has_input(&self) -> bool {
        let is_connected = matches!(self.phase, Phase::Greeting { .. } | Phase::Up);
        is_connected && self.stream.as_ref().is_some_and(Stream::is_readable)
    }

    /// Resets the backoff, so the next tick dials.
    pub(super) fn dial_soon(&mut self) {
        self.backoff_us = BACKOFF_FIRST_US;
        if let Phase::Waiting { dial_at_us } = &mut self.phase {
            *dial_at_us = 0;
        }
    }

    /// Closes the connection and redials after the usual delay.
    pub(super) fn drop_connection(&mut self, context: &PeerContext, now_us: u64) {
        self.close(context.registry());
        self.next_address();
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(context.seed ^ now_us ^ self.node.0);
        let jitter = 0.5 + hasher.finish() as f64 / u64::MAX as f64;
        let delay_us = (self.backoff_us as f64 * jitter) as u64;
        self.backoff_us = (self.backoff_us * 2).min(BACKOFF_MAX_US);
        self.phase = Phase::Waiting {
            dial_at_us: now_us + delay_us,
        };
    }

    /// Closes the connection permanently.
    pub(super) fn end(&mut self, context: &PeerContext) {
        self.close(context.registry());
        self.phase = Phase::Ended;
    }

    pub(super) fn is_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Moves to the peer's next address once all socket addresses of the current one have failed.
    fn next_address(&mut self) {
        if self.next_resolved >= self.resolved.len() && self.addresses.len() > 1 {
            self.current = (self.current + 1) % self.addresses.len();
            self.resolved.clear();
            self.next_resolved = 0;
        }
    }

    fn dial(&mut self, context: &PeerContext, now_us: u64) -> Outcome {
        if let Ok(address) = self.address().parse::<SocketAddr>() {
            self.resolved = vec![address];
            self.next_resolved = 0;
        }
        // Once every address of a name has failed, it is looked up again: it may have moved.
        if self.next_resolved >= self.resolved.len() {
            self.phase = Phase::Resolving;
            return Outcome::Resolve;
        }
        self.connect(context, now_us)
    }

    fn connect(&mut self, context: &PeerContext, now_us: u64) -> Outcome {
        let address = self.resolved[self.next_resolved];
        self.next_resolved += 1;
        match self.open(context, address) {
            Ok(stream) => {
                self.stream = Some(stream);
                self.phase = Phase::Connecting {
                    until_us: now_us + CONNECT_TIMEOUT_US,
                };
                Outcome::Quiet
            }
            Err(error) => self.fail_io(context, now_us, &error),
        }
    }

    fn open(&self, context: &PeerContext, address: SocketAddr) -> io::Result<Stream> {
        let socket = TcpStream::connect(address)?;
        let tls = context.tls.as_ref().map(|tls| &tls.client);
        let mut transport = Transport::dial(socket, tls, host_of(self.address()))?;
        transport.register(context.registry(), Source::Outbound(self.index).token())?;
        Ok(Stream::new(transport))
    }

    /// Checks if the TCP connection is established, and if so queues our greeting.
    fn finish_connect(
        &mut self,
        context: &PeerContext,
        known: &KnownPeers,
        now_us: u64,
    ) -> io::Result<bool> {
        let Some(stream) = &mut self.stream else {
            return Ok(false);
        };
        let socket = stream.transport.socket();
        if let Some(error) = socket.take_error()? {
            return Err(error);
        }
        if !stream.is_writable() || socket.peer_addr().is_err() {
            return Ok(false);
        }
        socket.set_nodelay(true)?;
        let hello = Hello {
            target: self.node,
            remembered: known.run(self.node.0),
            ..context.hello.clone()
        };
        codec::encode_greeting(&Greeting::Hello(hello), true, stream.out());
        self.phase = Phase::Greeting {
            until_us: now_us + GREETING_TIMEOUT_US,
        };
        Ok(true)
    }

    fn receive(
        &mut self,
        context: &PeerContext,
        known: &mut KnownPeers,
        now_us: u64,
        scratch: &mut [u8],
    ) -> io::Result<Outcome> {
        let Some(stream) = &mut self.stream else {
            return Ok(Outcome::Quiet);
        };
        let fill = stream.fill(scratch)?;
        if self.phase != Phase::Up {
            if let Some(outcome) = self.receive_greeting(context, known, now_us)? {
                return Ok(outcome);
            }
        } else {
            self.receive_pongs(context, now_us)?;
        }
        match fill {
            Fill::End => Err(io::ErrorKind::UnexpectedEof.into()),
            Fill::Drained | Fill::More => Ok(Outcome::Quiet),
        }
    }

    fn receive_greeting(
        &mut self,
        context: &PeerContext,
        known: &mut KnownPeers,
        now_us: u64,
    ) -> io::Result<Option<Outcome>> {
        let Some(stream) = &mut self.stream else {
            return Ok(None);
        };
        let Some(greeting) = next_greeting(&mut stream.reader)? else {
            return Ok(None);
        };
        match greeting {
            Greeting::Welcome(hello) => {
                let (ours, run) = (&context.hello, known.run(hello.node.0));
                let verdict = judge_welcome(ours, &context.members, run, self.node, &hello)
                    .and_then(|run| remember(known, ours, run));
                if let Err(denial) = verdict {
                    codec::encode_refusal(context.scope, &denial.answer(ours), stream.out());
                    // Best effort: the refusal is lost if the socket is full.
                    let _ = stream.flush();
                    self.pause(context, now_us);
                    return Ok(Some(match denial {
                        Denial::Refuse(refused) => Outcome::Refused(refused),
                        Denial::Stop(refused) => Outcome::Outdated(refused),
                    }));
                }
                stream.reader.set_body_bytes_max(FRAME_BYTES_MAX);
                let socket = stream.transport.socket();
                let (own, peer) = (socket.local_addr()?.ip(), socket.peer_addr()?.ip());
                self.compression =
                    LinkPolicy::new(context.compression, hello.protocol_version, own, peer);
                self.phase = Phase::Up;
                self.backoff_us = BACKOFF_FIRST_US;
                self.next_resolved = 0;
                self.last_heard_us = now_us;
                self.last_ping_us = now_us;
                Ok(Some(Outcome::Up(Box::new(hello))))
            }
            Greeting::Refused(refused) => {
                self.pause(context, now_us);
                Ok(Some(Outcome::RefusedByPeer(refused)))
            }
            Greeting::Hello(_) | Greeting::Answer(_) => Err(invalid_data("an unexpected greeting")),
        }
    }

    /// Ends the connection after a refusal.
    fn pause(&mut self, context: &PeerContext, now_us: u64) {
        // The cause of a refusal rarely goes away within milliseconds, so back off longer.
        self.backoff_us = BACKOFF_REFUSED_US.max(self.backoff_us);
        self.drop_connection(context, now_us);
    }

    fn receive_pongs(&mut self, context: &PeerContext, now_us: u64) -> io::Result<()> {
        let Some(stream) = &mut self.stream else {
            return Ok(());
        };
        while let Some(body) = stream.reader.next_body().map_err(invalid_data)? {
            self.last_heard_us = now_us;
            match codec::decode_message(context.scope, body).map_err(invalid_data)? {
                Incoming::Pong(sent_us) => {
                    self.statistics.round_trip_us = now_us.saturating_sub(sent_us);
                    self.compression
                        .note_round_trip(self.statistics.round_trip_us);
                }
                Incoming::Ping(_) | Incoming::Message(_) | Incoming::Refused(_) => {
                    return Err(invalid_data(
                        "a message against the direction of its connection",
                    ));
                }
            }
        }
        Ok(())
    }

    fn fail_io(&mut self, context: &PeerContext, now_us: u64, error: &io::Error) -> Outcome {
        let address = self
            .stream
            .as_ref()
            .map(|it| it.transport.socket().peer_addr());
        if let Some(Ok(address)) = address {
            self.tls_failures
                .note("a node", address.ip(), error, now_us);
        }
        let disconnect = if is_reset(error) {
            Disconnect::Reset
        } else {
            Disconnect::Lost
        };
        let reason = match error.kind() {
            io::ErrorKind::UnexpectedEof => format!("{} closed the connection", self.address()),
            _ => format!("{}: {error}", self.address()),
        };
        self.fail(context, now_us, disconnect, reason)
    }

    fn fail(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        disconnect: Disconnect,
        reason: String,
    ) -> Outcome {
        debug!(peer = self.node.0, %reason, "connection attempt ended");
        self.drop_connection(context, now_us);
        Outcome::Down(disconnect, reason)
    }

    fn close(&mut self, registry: &Registry) {
        if let Some(mut stream) = self.stream.take() {
            self.statistics.bytes_sent_before += stream.sent_bytes;
            stream.transport.close();
            let _ = stream.transport.deregister(registry);
        }
    }
}
