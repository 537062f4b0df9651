//! A link that this node dials and sends its messages on.
//!
//! It dials only while messages wait. They wait for one attempt, which tries each socket address of
//! the host. After a failure, the delay before the next attempt doubles from 10 ms to 250 ms.

use std::io;
use std::net::SocketAddr;

use mio::net::TcpStream;
use tracing::{debug, info, warn};

use crate::net::tls_failures;
use crate::net::tokens::Source;
use crate::net::transport::{Transport, host_of};
use crate::os::descriptors;
use crate::peer::codec::{self, Greeting};
use crate::peer::frame::{FRAME_HEADER_BYTES, LARGE_BYTES, frame_header};
use crate::peer::handshake::{Purpose, judge_protocol};
use crate::peer::stream::{Fill, Stream, invalid_data, next_greeting};
use crate::peer::{PeerContext, PeerEvent};

use super::lookups::Lookups;
use super::{IDLE_US, greeting};

const BACKOFF_FIRST_US: u64 = 10_000;
const BACKOFF_MAX_US: u64 = 250_000;

/// The timeout for connecting, and again for the handshake.
const DIAL_TIMEOUT_US: u64 = 1_000_000;

/// The log names a link once it has failed for this long. A restart of the other node takes less.
const COMPLAIN_US: u64 = 3_000_000;

#[derive(Debug)]
pub(super) struct Dialled {
    address: String,
    index: usize,
    phase: Phase,
    stream: Option<Stream>,
    /// The socket addresses that this attempt has not tried yet, the next one last.
    candidates: Vec<SocketAddr>,
    /// The messages that wait for the handshake, and the size of their frames.
    waiting: Vec<Vec<u8>>,
    waiting_bytes: usize,
    backoff_us: u64,
    /// The time of the last message or receipt.
    used_us: u64,
    /// The time of the first failure since the link was last up.
    failing_since_us: Option<u64>,
    has_complained: bool,
    /// A failure that the replica has not heard of. It is true if the connection was refused.
    unreported: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Down {
        dial_at_us: u64,
    },
    Resolving,
    Connecting {
        until_us: u64,
    },
    Greeting {
        until_us: u64,
    },
    /// `owed_since_us` is the time since which the other node has owed a receipt.
    Up {
        owed_since_us: Option<u64>,
    },
}

impl Dialled {
    pub(super) fn new(address: String, index: usize) -> Dialled {
        Dialled {
            address,
            index,
            phase: Phase::Down { dial_at_us: 0 },
            stream: None,
            candidates: Vec::new(),
            waiting: Vec::new(),
            waiting_bytes: 0,
            backoff_us: BACKOFF_FIRST_US,
            used_us: 0,
            failing_since_us: None,
            has_complained: false,
            unreported: None,
        }
    }

    /// Queues a message. [`Dialled::advance`] sends it.
    pub(super) fn send(&mut self, message: Vec<u8>, now_us: u64) {
        self.used_us = now_us;
        let (Phase::Up { owed_since_us }, Some(stream)) = (&mut self.phase, &mut self.stream)
        else {
            self.waiting_bytes += FRAME_HEADER_BYTES + message.len();
            return self.waiting.push(message);
        };
        owed_since_us.get_or_insert(now_us);
        let header = frame_header(&message);
        if message.len() >= LARGE_BYTES {
            stream.push_shared(&header, message.into());
        } else {
            stream.out().extend_from_slice(&header);
            stream.out().extend_from_slice(&message);
        }
    }

    /// Dials, writes or times out, whichever is due.
    pub(super) fn advance(&mut self, context: &PeerContext, lookups: &mut Lookups, now_us: u64) {
        let result = match self.phase {
            Phase::Down { dial_at_us } if dial_at_us <= now_us && !self.waiting.is_empty() => {
                self.dial(context, lookups, now_us)
            }
            Phase::Connecting { until_us } | Phase::Greeting { until_us } if until_us <= now_us => {
                Err(io::Error::other("no answer"))
            }
            Phase::Up {
                owed_since_us: Some(since_us),
            } => match now_us > since_us + context.idle_timeout_us {
                true => Err(io::Error::other("the connection has fallen silent")),
                false => self.stream.as_mut().map_or(Ok(()), Stream::flush),
            },
            _ => Ok(()),
        };
        if let Err(error) = result {
            self.fail(context, now_us, error);
        }
    }

    /// Takes the answer of the resolver.
    pub(super) fn resolved(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        answer: io::Result<Vec<SocketAddr>>,
    ) {
        let result = answer.and_then(|addresses| {
            self.candidates = addresses.into_iter().rev().collect();
            self.connect(context, now_us)
        });
        if let Err(error) = result {
            self.fail(context, now_us, error);
        }
    }

    /// Handles a poll event. Returns true if there may be more input.
    pub(super) fn drive(&mut self, context: &PeerContext, now_us: u64, scratch: &mut [u8]) -> bool {
        self.exchange(context, now_us, scratch)
            .unwrap_or_else(|error| {
                self.fail(context, now_us, error);
                false
            })
    }

    /// Returns the last failure once, as an event.
    pub(super) fn take_failure(&mut self) -> Option<PeerEvent> {
        let is_gone = self.unreported.take()?;
        Some(PeerEvent::LinkBroken(self.address.clone(), is_gone))
    }

    pub(super) fn stream(&mut self) -> Option<&mut Stream> {
        self.stream.as_mut()
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.waiting_bytes + self.stream.as_ref().map_or(0, Stream::queued_bytes)
    }

    /// Returns true if the link can go. The resolver's answer names its index, so it awaits that.
    pub(super) fn is_idle(&self, now_us: u64) -> bool {
        self.phase != Phase::Resolving && now_us >= self.used_us + IDLE_US
    }

    fn dial(
        &mut self,
        context: &PeerContext,
        lookups: &mut Lookups,
        now_us: u64,
    ) -> io::Result<()> {
        if let Ok(address) = self.address.parse() {
            self.candidates = vec![address];
            return self.connect(context, now_us);
        }
        if lookups.ask(self.index, &self.address)? {
            self.phase = Phase::Resolving;
        }
        Ok(())
    }

    /// Begins to connect to the next socket address.
    fn connect(&mut self, context: &PeerContext, now_us: u64) -> io::Result<()> {
        let address = self.candidates.pop();
        let address = address.ok_or_else(|| io::Error::other("the host has no address"))?;
        let socket = TcpStream::connect(address)?;
        if !descriptors::admits_client(&socket) {
            return Err(io::Error::other("this node has too many open files"));
        }
        socket.set_nodelay(true)?;
        let tls = context.tls.as_ref().map(|tls| &tls.client);
        let mut transport = Transport::dial(socket, tls, host_of(&self.address))?;
        transport.register(context.registry(), Source::DialledLink(self.index).token())?;
        self.stream = Some(Stream::new(transport));
        let until_us = now_us + DIAL_TIMEOUT_US;
        self.phase = Phase::Connecting { until_us };
        Ok(())
    }

    fn exchange(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        scratch: &mut [u8],
    ) -> io::Result<bool> {
        let Some(stream) = &mut self.stream else {
            return Ok(false);
        };
        if let Phase::Connecting { .. } = self.phase {
            let socket = stream.transport.socket();
            socket.take_error()?.map_or(Ok(()), Err)?;
            if !stream.is_writable() || socket.peer_addr().is_err() {
                return Ok(false);
            }
            codec::encode_greeting(&Greeting::Hello(greeting(context)), true, stream.out());
            let until_us = now_us + DIAL_TIMEOUT_US;
            self.phase = Phase::Greeting { until_us };
        }
        let fill = stream.fill(scratch)?;
        if let Phase::Up { owed_since_us } = &mut self.phase {
            while stream.reader.next_body().map_err(invalid_data)?.is_some() {
                self.used_us = now_us;
                *owed_since_us = (stream.queued_bytes() > 0).then_some(now_us);
            }
        } else if let Some(answer) = next_greeting(&mut stream.reader)? {
            check_answer(context, answer)?;
            self.begin(now_us);
        }
        if fill == Fill::End {
            return Err(io::Error::other(match self.phase {
                Phase::Up { .. } => "it has closed the connection",
                _ => {
                    "it takes no links: it is starting, or is no peer port of a release with shards"
                }
            }));
        }
        self.stream.as_mut().map_or(Ok(()), Stream::flush)?;
        Ok(fill == Fill::More)
    }

    /// Queues the waiting messages after the handshake.
    fn begin(&mut self, now_us: u64) {
        if std::mem::take(&mut self.has_complained) {
            info!(
                address = self.address,
                "the link to this address works again"
            );
        }
        self.phase = Phase::Up {
            owed_since_us: None,
        };
        self.candidates.clear();
        (self.backoff_us, self.failing_since_us) = (BACKOFF_FIRST_US, None);
        self.waiting_bytes = 0;
        for message in std::mem::take(&mut self.waiting) {
            self.send(message, now_us);
        }
    }

    /// Closes the connection. Tries the host's next socket address, or else drops the messages.
    fn fail(&mut self, context: &PeerContext, now_us: u64, mut error: io::Error) {
        self.stream = None;
        // An error of TLS says more than a later refusal at another socket address.
        let of_tls = tls_failures::reason(&error);
        while of_tls.is_none() && !self.candidates.is_empty() {
            match self.connect(context, now_us) {
                Ok(()) => return,
                Err(next) => error = next,
            }
        }
        self.unreported = Some(error.kind() == io::ErrorKind::ConnectionRefused);
        let was_up = matches!(self.phase, Phase::Up { .. });
        let since_us = match was_up {
            true => now_us,
            false => *self.failing_since_us.get_or_insert(now_us),
        };
        let is_lasting = of_tls.is_some() || now_us >= since_us + COMPLAIN_US;
        let (address, reason) = (&self.address, of_tls.unwrap_or_else(|| error.to_string()));
        if is_lasting && !self.has_complained {
            self.has_complained = true;
            warn!(address, %reason, "no link to a shard's node");
        } else {
            debug!(address, %reason, "a link has failed");
        }
        (self.waiting, self.waiting_bytes) = (Vec::new(), 0);
        let dial_at_us = now_us + self.backoff_us;
        self.phase = Phase::Down { dial_at_us };
        self.backoff_us = (self.backoff_us * 2).min(BACKOFF_MAX_US);
    }
}

fn check_answer(context: &PeerContext, answer: Greeting) -> io::Result<()> {
    match answer {
        Greeting::Welcome(hello) if hello.purpose == Purpose::Link => {
            judge_protocol(&greeting(context), &hello).map_err(|refused| invalid_data(refused.text))
        }
        Greeting::Refused(refused) => Err(invalid_data(refused.text)),
        _ => Err(invalid_data("an unexpected greeting")),
    }
}
