//! The socket of a client or a link, with the state that edge-triggered events have reported.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::rc::Rc;
use std::time::Duration;

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Registry, Token};
use sidecar::{Sidecar, Socket};
use socket2::SockRef;

use super::dialler::Route;
use crate::net::tokens::Source;
use crate::net::transport::Transport;
use crate::ports::listener::{Origin, set_client_options};

/// The probes notice a dead node. These notice one dead link, as after a firewall has forgotten it.
const KEEPALIVE_SECONDS: u64 = 6;
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(10);

/// The most bytes that TLS gets at once. It keeps those that the socket refuses, and no budget counts them.
const TLS_BYTES_MAX: usize = 32 << 10;

/// The first bytes of a TLS handshake.
const CLIENT_HELLO: &[u8] = &[22, 3];

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) socket: Socket,
    transport: Transport,
    /// The address of a link's node. A client has none.
    route: Option<Rc<Route>>,
    /// True until the logic knows that a link is connected.
    is_opening: bool,
    has_received: bool,
    is_readable: bool,
    is_writable: bool,
    /// True if the other side has closed its sending side. Reads then go on until the end.
    is_read_closed: bool,
    /// True once the end of the input is reported.
    has_ended: bool,
    /// True while the logic wants no input.
    is_held: bool,
    /// True if the poll reports room for output. A Unix socket would report it after every reply.
    is_watched_for_room: bool,
    /// True if the writing side must be shut down after the last TLS record.
    must_finish: bool,
    /// The error of a write. The input that has arrived still counts, and further output is discarded.
    fault: Option<io::ErrorKind>,
    /// True while it is in the loop's list for reading, and in that for writing.
    pub(super) awaits_read: bool,
    pub(super) awaits_write: bool,
    pub(super) written_us: u64,
}

/// The reason why the shell closes a stream by itself.
#[derive(Debug)]
pub(super) enum Failure {
    Io(io::Error),
    /// A client has begun a TLS handshake.
    Handshake,
}

impl Stream {
    /// Wraps a client's socket, which is registered for input only.
    pub(super) fn new(socket: Socket, transport: Transport) -> Stream {
        Stream {
            socket,
            transport,
            route: None,
            is_opening: false,
            has_received: false,
            is_readable: false,
            is_writable: true,
            is_read_closed: false,
            has_ended: false,
            is_held: false,
            is_watched_for_room: false,
            must_finish: false,
            fault: None,
            awaits_read: false,
            awaits_write: false,
            written_us: 0,
        }
    }

    /// Wraps a connected socket that is registered for both directions.
    pub(super) fn link(
        socket: Socket,
        transport: Transport,
        route: Rc<Route>,
        is_readable: bool,
    ) -> Stream {
        Stream {
            route: Some(route),
            is_opening: true,
            is_readable,
            // No further event comes if the node has closed already.
            is_read_closed: is_readable,
            is_watched_for_room: true,
            ..Stream::new(socket, transport)
        }
    }

    /// Records a poll event. Returns true if a write is due.
    #[inline]
    pub(super) fn set_ready(&mut self, event: &Event) -> bool {
        self.is_read_closed |= event.is_read_closed() || event.is_error();
        self.is_readable |= event.is_readable() || self.is_read_closed;
        let has_room = event.is_writable() || event.is_write_closed() || event.is_error();
        has_room && !std::mem::replace(&mut self.is_writable, true)
    }

    /// Reads once, so that no socket starves the others, and reports the result to the logic.
    #[inline]
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        sidecar: &mut Sidecar,
        now_us: u64,
    ) -> Result<(), Failure> {
        if !self.has_input() {
            return Ok(());
        }
        let room = match self.is_opening {
            true => buffer.len(),
            false => buffer.len().min(sidecar.input_room(now_us, self.socket)),
        };
        if room == 0 {
            self.set_held(true);
            return Ok(());
        }
        let buffer = &mut buffer[..room];
        let mut is_handshake = false;
        let result = self.transport.read_once(buffer, |bytes| {
            if !std::mem::replace(&mut self.has_received, true) {
                match &self.route {
                    Some(route) => route.works.set(true),
                    None => is_handshake = bytes.starts_with(CLIENT_HELLO),
                }
                if std::mem::take(&mut self.is_opening) {
                    sidecar.connected(now_us, self.socket);
                }
            }
            if !is_handshake {
                sidecar.received(now_us, self.socket, bytes);
            }
        });
        match (result, self.fault) {
            _ if is_handshake => return Err(Failure::Handshake),
            (Ok(0), Some(kind)) => return Err(Failure::Io(kind.into())),
            (Ok(0), None) => {
                self.has_ended = true;
                sidecar.finished(now_us, self.socket);
            }
            // A short read has emptied the socket, and the next bytes bring an event.
            (Ok(count), _) => self.is_readable = count == buffer.len() || self.is_read_closed,
            (Err(error), None) if error.kind() == io::ErrorKind::WouldBlock => {
                (self.is_readable, self.is_read_closed) = (false, false);
            }
            (Err(error), _) => return Err(Failure::Io(error)),
        }
        self.report_opening(sidecar, now_us);
        Ok(())
    }

    /// Tells the logic once that a link has ended its handshake.
    #[inline]
    pub(super) fn report_opening(&mut self, sidecar: &mut Sidecar, now_us: u64) {
        if self.is_opening && !self.transport.is_handshaking() {
            self.is_opening = false;
            sidecar.connected(now_us, self.socket);
        }
    }

    /// Writes once. Returns true if the socket would take more output that waits.
    #[inline]
    pub(super) fn write(
        &mut self,
        sidecar: &mut Sidecar,
        registry: &Registry,
        now_us: u64,
    ) -> Result<bool, Failure> {
        let output = sidecar.output(self.socket);
        let result = match (self.fault, self.is_writable, output) {
            (Some(_), ..) => Ok(output.len()),
            (None, false, _) => return Ok(false),
            (None, true, []) => self.transport.flush().map(|()| 0),
            (None, true, _) if self.transport.is_plain() => self.transport.write(output),
            (None, true, _) => (self.transport).write(&output[..output.len().min(TLS_BYTES_MAX)]),
        };
        let count = match result {
            Ok(count) => {
                let is_short = count < output.len() && self.transport.is_plain();
                self.is_writable = !is_short && !self.transport.wants_write();
                count
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.is_writable = false;
                0
            }
            Err(error) if self.has_ended => return Err(Failure::Io(error)),
            Err(error) => {
                self.fault = Some(error.kind());
                (self.is_readable, self.is_read_closed) = (true, true);
                output.len()
            }
        };
        let has_more = count < output.len();
        if count > 0 {
            self.written_us = now_us;
            sidecar.written(now_us, self.socket, count);
        }
        if self.is_writable && !has_more && std::mem::take(&mut self.must_finish) {
            self.transport.close();
        }
        if !self.is_writable && !std::mem::replace(&mut self.is_watched_for_room, true) {
            let watched = (self.transport.deregister(registry))
                .and_then(|()| self.transport.register(registry, self.token()));
            watched.map_err(Failure::Io)?;
        }
        Ok(has_more && self.is_writable)
    }

    /// Lets the next write shut down the writing side.
    pub(super) fn finish(&mut self) {
        self.must_finish = true;
    }

    /// Lets the next write try a client's socket, although it has reported no room.
    #[inline]
    pub(super) fn retry_client(&mut self) {
        self.is_writable |= self.route.is_none();
    }

    pub(super) fn avoid_route(&self) {
        self.route.iter().for_each(|it| it.works.set(false));
    }

    pub(super) fn set_held(&mut self, is_held: bool) {
        // A node stops reading while its replies are unread. That link is not dead.
        if std::mem::replace(&mut self.is_held, is_held) != is_held && self.route.is_some() {
            let limit = (!is_held).then_some(UNACKNOWLEDGED_MAX);
            // A broken socket fails its next read too.
            let _ = platform::limit_unacknowledged(self.transport.socket().as_fd(), limit);
        }
    }

    /// Returns the socket of a client that may still send, and so reset away its last replies.
    pub(super) fn into_lingering(self) -> Option<TcpStream> {
        match (self.transport, self.route) {
            (Transport::Plain(socket), None) if !self.has_ended && self.fault.is_none() => {
                Some(socket)
            }
            (_, Some(route)) if self.is_opening => {
                route.works.set(false);
                None
            }
            _ => None,
        }
    }

    #[inline]
    pub(super) fn has_input(&self) -> bool {
        self.is_readable && !self.is_held && !self.has_ended
    }

    /// Returns true if TLS records wait for a socket that may take them.
    #[inline]
    pub(super) fn has_records(&self) -> bool {
        self.is_writable && self.fault.is_none() && self.transport.wants_write()
    }

    fn token(&self) -> Token {
        Source::Client(self.socket.slot()).token()
    }
}

pub(super) fn set_link_options(socket: &TcpStream, node: SocketAddr) -> io::Result<()> {
    set_client_options(socket, &Origin::Network(node), KEEPALIVE_SECONDS)?;
    // A link that the logic has dropped ends with a reset. Its unsent requests then never arrive, and
    // its port does not stay in TIME_WAIT, where short-lived clients would use up all ports.
    SockRef::from(socket).set_linger(Some(Duration::ZERO))?;
    platform::limit_unacknowledged(socket.as_fd(), Some(UNACKNOWLEDGED_MAX))
}
