//! A connection that a peer has dialled. This node receives messages on it, and sends only its
//! greeting and pongs.

use std::io;
use std::net::SocketAddr;

use group::PeerMessage;
use group::founding::Answer;
use mio::Registry;
use raft::{LogIndex, NodeId};
use tracing::debug;

use super::PeerContext;
use super::codec::{self, DecodeError, Greeting, Incoming};
use super::frame::FRAME_BYTES_MAX;
use super::handshake::{HANDSHAKE_BYTES_MAX, Hello, LivePeer, Purpose, Refused};
use super::history::History;
use super::stream::{Detached, Fill, Stream, greeting_body, invalid_data};
use super::transfer::TRANSFER_FRAME_BYTES_MAX;

/// The timeout for the dialler's greeting.
const GREETING_TIMEOUT_US: u64 = 5_000_000;

/// A connection accepted at the peer port.
#[derive(Debug)]
pub(super) struct Inbound {
    stream: Stream,
    pub(super) address: SocketAddr,
    phase: Phase,
    /// The dialler's greeting, while it waits for this node's own dial.
    pub(super) waiting: Option<Box<Hello>>,
    pub(super) last_heard_us: u64,
    /// The number in the last pong, and its time.
    pong: (u64, u64),
    /// The status report that came with the last ping.
    pub(super) report: super::reports::PeerReport,
    /// The last entry on the dialler's disk, by its greeting.
    pub(super) last_index: Option<LogIndex>,
    /// The last committed entry on that disk, by its last ping.
    pub(super) kept_index: LogIndex,
    pub(super) messages_received: u64,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for the dialler's greeting.
    Greeting { until_us: u64 },
    /// The dialler was welcomed, but not admitted yet. Its messages wait in the socket.
    Claimed { until_us: u64 },
    /// The dialler was admitted.
    Up {
        node: NodeId,
        process: u64,
        /// True if the peer also speaks a newer protocol. Unknown messages are then skipped.
        is_newer: bool,
    },
    /// The connection carries a snapshot and will leave the reactor: see [`Inbound::detach`].
    Snapshot,
    /// The connection closes once the refusal or answer has been sent.
    Ending,
}

/// The result of one turn on an inbound connection.
#[derive(Debug)]
pub(super) enum Outcome {
    Quiet,
    /// The dialler asks to be admitted.
    Hello(Box<Hello>),
    /// The dialler has refused this node.
    Refused(Refused),
}

impl Inbound {
    pub(super) fn new(stream: Stream, address: SocketAddr, now_us: u64) -> Inbound {
        Inbound {
            stream,
            address,
            phase: Phase::Greeting {
                until_us: now_us + GREETING_TIMEOUT_US,
            },
            waiting: None,
            last_heard_us: now_us,
            pong: (0, now_us),
            report: super::reports::parsed(Vec::new()),
            last_index: None,
            kept_index: LogIndex(0),
            messages_received: 0,
        }
    }

    /// Returns the admitted peer.
    pub(super) fn node(&self) -> Option<NodeId> {
        match self.phase {
            Phase::Up { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns the deadline of its handshake, if that has not ended yet.
    pub(super) fn greeting_due_us(&self) -> Option<u64> {
        match self.phase {
            Phase::Greeting { until_us } | Phase::Claimed { until_us } => Some(until_us),
            Phase::Up { .. } | Phase::Snapshot | Phase::Ending => None,
        }
    }

    /// Returns the peer's process, to detect two processes with one node id.
    pub(super) fn live(&self) -> Option<LivePeer> {
        match self.phase {
            Phase::Up { process, .. } => Some(LivePeer { process }),
            _ => None,
        }
    }

    pub(super) fn is_claimed(&self) -> bool {
        matches!(self.phase, Phase::Claimed { .. })
    }

    /// Returns the greeting of a dialler that was welcomed, but not admitted yet.
    pub(super) fn claim(&self) -> Option<&Hello> {
        self.waiting.as_deref().filter(|_| self.is_claimed())
    }

    /// Records a poll event.
    pub(super) fn set_ready(&mut self, readable: bool, writable: bool, read_closed: bool) {
        self.stream.set_ready(readable, writable, read_closed);
    }

    /// Returns true if input can be read without waiting for a poll event.
    pub(super) fn has_input(&self) -> bool {
        self.stream.is_readable() && !self.is_claimed()
    }

    /// Returns true if output is queued and the socket is writable.
    pub(super) fn has_output(&self) -> bool {
        self.stream.is_writable()
            && (self.stream.queued_bytes() > 0 || self.stream.transport.wants_write())
    }

    /// Returns true if the greeting or idle timeout has passed.
    pub(super) fn is_overdue(&self, context: &PeerContext, now_us: u64) -> bool {
        match self.phase {
            Phase::Greeting { until_us } | Phase::Claimed { until_us } => until_us <= now_us,
            Phase::Up { .. } => now_us.saturating_sub(self.last_heard_us) > context.idle_timeout_us,
            Phase::Snapshot | Phase::Ending => true,
        }
    }

    pub(super) fn bytes_received(&self) -> u64 {
        self.stream.received_bytes
    }

    pub(super) fn unfinished_bytes(&self) -> Option<usize> {
        self.stream.reader.unfinished_bytes()
    }

    /// Reads one turn's input, passes messages to `deliver` and writes pending output. An error
    /// ends the connection. `UnexpectedEof` means that the peer closed it.
    pub(super) fn drive(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        scratch: &mut [u8],
        deliver: &mut impl FnMut(NodeId, PeerMessage),
    ) -> io::Result<Outcome> {
        if self.is_claimed() {
            return self.stream.flush().map(|()| Outcome::Quiet);
        }
        let bytes_before = self.stream.received_bytes;
        let fill = self.stream.fill(scratch)?;
        let mut outcome = Outcome::Quiet;
        match self.phase {
            Phase::Greeting { .. } => match greeting_body(&mut self.stream.reader)? {
                Some(body) if self.waiting.is_none() => {
                    let (hello, last_index) = codec::decode_hello(body).map_err(invalid_data)?;
                    (outcome, self.last_index) = (Outcome::Hello(Box::new(hello)), last_index);
                }
                Some(_) => return Err(invalid_data("an unexpected greeting")),
                None => {}
            },
            Phase::Up { node, is_newer, .. } => {
                outcome = self.receive(context, now_us, (node, is_newer), deliver)?;
                if self.stream.received_bytes > bytes_before {
                    self.note_bytes(context, now_us);
                }
            }
            Phase::Claimed { .. } | Phase::Snapshot | Phase::Ending => {}
        }
        if fill == Fill::End {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.stream.flush()?;
        Ok(outcome)
    }

    /// Sends this node's greeting.
    pub(super) fn welcome(
        &mut self,
        context: &PeerContext,
        known: &History,
        now_us: u64,
        hello: &Hello,
    ) {
        // The dialler gives up after the same time, because it gets no pong.
        let until_us = now_us + context.idle_timeout_us;
        self.phase = Phase::Claimed { until_us };
        self.send(&Greeting::Welcome(Hello {
            target: hello.node,
            purpose: hello.purpose,
            remembered: known.run(hello.node.0),
            ..context.hello.clone()
        }));
    }

    /// Opens the connection of a welcomed dialler for its purpose.
    pub(super) fn admit(&mut self, context: &PeerContext, now_us: u64, hello: &Hello) {
        self.last_heard_us = now_us;
        let (bytes_max, phase) = match hello.purpose {
            Purpose::Messages => (
                FRAME_BYTES_MAX,
                Phase::Up {
                    node: hello.node,
                    process: hello.process,
                    is_newer: hello.protocol_version > context.hello.protocol_version,
                },
            ),
            Purpose::Snapshot => (TRANSFER_FRAME_BYTES_MAX, Phase::Snapshot),
            Purpose::Question | Purpose::Link => (HANDSHAKE_BYTES_MAX, Phase::Ending),
        };
        self.stream.reader.set_body_bytes_max(bytes_max);
        self.phase = phase;
    }

    pub(super) fn refuse(&mut self, refused: Refused) {
        self.phase = Phase::Ending;
        self.send(&Greeting::Refused(refused));
    }

    /// Answers the question of a node without data.
    pub(super) fn answer(&mut self, answer: Answer) {
        self.phase = Phase::Ending;
        self.send(&Greeting::Answer(answer));
    }

    /// Removes an admitted snapshot connection from the reactor.
    pub(super) fn detach(self, registry: &Registry) -> io::Result<Detached> {
        self.stream.detach(registry)
    }

    /// Gives up a connection whose greeting asks for a link.
    pub(super) fn into_link(self) -> (Stream, SocketAddr) {
        (self.stream, self.address)
    }

    pub(super) fn close(mut self, registry: &Registry) {
        self.stream.transport.close();
        let _ = self.stream.transport.deregister(registry);
    }

    fn send(&mut self, greeting: &Greeting) {
        codec::encode_greeting(greeting, true, self.stream.out());
        // The next read sees any error again and ends the connection.
        let _ = self.stream.flush();
    }

    /// Counts bytes as contact, and repeats the last pong if the next ping is late.
    fn note_bytes(&mut self, context: &PeerContext, now_us: u64) {
        self.last_heard_us = now_us;
        let (number, at_us) = self.pong;
        if now_us > at_us + context.ping_interval_us * 3 / 2 {
            self.send_pong(context, number, now_us);
        }
    }

    fn send_pong(&mut self, context: &PeerContext, number: u64, now_us: u64) {
        self.pong = (number, now_us);
        codec::encode_pong(context.scope, number, self.stream.out());
    }

    fn receive(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        (node, is_newer): (NodeId, bool),
        deliver: &mut impl FnMut(NodeId, PeerMessage),
    ) -> io::Result<Outcome> {
        while let Some(body) = self.stream.reader.next_body().map_err(invalid_data)? {
            match codec::decode_message(context.scope, body.clone()) {
                Ok(Incoming::Message(message)) => {
                    self.messages_received += 1;
                    deliver(node, message);
                }
                Ok(Incoming::UnknownNotice) => self.messages_received += 1,
                Ok(Incoming::Ping(number)) => {
                    (self.report, self.kept_index) = super::reports::of_ping(body);
                    self.send_pong(context, number, now_us);
                }
                Ok(Incoming::Pong(_)) => {
                    return Err(invalid_data(
                        "a pong against the direction of its connection",
                    ));
                }
                Ok(Incoming::Refused(refused)) => return Ok(Outcome::Refused(refused)),
                // This happens in a rolling upgrade. Drop only this message: closing the connection
                // would lose the others too.
                Err(DecodeError::UnknownKind) if is_newer => {
                    debug!(
                        peer = node.0,
                        "a message of a kind that this release does not know"
                    );
                }
                Err(error) => return Err(invalid_data(error)),
            }
        }
        Ok(Outcome::Quiet)
    }
}
