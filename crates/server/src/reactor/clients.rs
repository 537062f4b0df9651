//! Moves bytes between client sockets and the replica.
//!
//! Each connection is read and written at most once per turn. Reads share one buffer, so commands
//! cause no allocation here. Connections with more input wait in a queue, so one busy pipeline
//! cannot starve the others.

use std::collections::VecDeque;
use std::io;
use std::io::Write as _;
use std::sync::Arc;

use mio::Registry;
use mio::event::Event;
use mio::net::TcpStream;
use replica::{Backlog, ClientId, ClientInfo, ClientPort, Now, OutputLimits, Replica};
use tracing::{debug, info, warn};

use crate::data_dir::receipt::Receipts;
use crate::net::tls_failures::TlsFailures;
use crate::net::tokens::Source;
use crate::net::transport::Transport;
use crate::os::descriptors;
use crate::ports::listener::{Origin, set_client_options};

/// Redis's reply to a client beyond `maxclients`.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// The time for a half-closed client to read its remaining replies, as with
/// `printf 'SET k v\r\n' | nc -N`.
const LINGER_US: u64 = 60_000_000;
const CLOSE_TIMEOUT_US: u64 = 2_000_000;

/// All client connections, by the slot of their id.
#[derive(Debug)]
pub(crate) struct Clients {
    connections: Vec<Option<Connection>>,
    /// Slots whose sockets may have something to read.
    readable: VecDeque<usize>,
    /// Slots with a deadline: lingering, closing, or above the soft limit.
    watched: Vec<usize>,
    tls: Option<Arc<rustls::ServerConfig>>,
    tls_failures: TlsFailures,
    pub(crate) receipts: Receipts,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

#[derive(Debug)]
struct Connection {
    id: ClientId,
    transport: Transport,
    is_readable: bool,
    is_writable: bool,
    /// The client has closed its sending side, or the socket is broken.
    is_read_closed: bool,
    /// True if listed in `readable`.
    is_queued: bool,
    /// True if listed in `watched`.
    is_watched: bool,
    /// If set, the connection closes once its output is written, or at this time.
    close_by_us: Option<u64>,
    /// The time at which the output exceeded the soft limit.
    soft_since_us: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Stays,
    Ends,
}

impl Clients {
    pub(crate) fn new(tls: Option<Arc<rustls::ServerConfig>>, receipts: Receipts) -> Clients {
        Clients {
            connections: Vec::new(),
            readable: VecDeque::new(),
            watched: Vec::new(),
            tls,
            tls_failures: TlsFailures::default(),
            receipts,
            received_bytes: 0,
            sent_bytes: 0,
        }
    }

    /// Sets the certificate for new connections.
    pub(crate) fn set_tls(&mut self, tls: Option<Arc<rustls::ServerConfig>>) {
        self.tls = tls;
    }

    /// Registers a new connection if the replica accepts it.
    pub(crate) fn accept(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        socket: TcpStream,
        origin: &Origin,
        port: ClientPort,
    ) {
        if let Err(error) = self.try_accept(registry, replica, now, socket, origin, port) {
            debug!(client = %origin, %error, "a client was gone before it was accepted");
        }
    }

    /// Records a poll event.
    pub(crate) fn set_ready(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        slot: usize,
        event: &Event,
    ) {
        let Some(Some(connection)) = self.connections.get_mut(slot) else {
            return;
        };
        // Detect a fully closed connection here, because a client under backpressure is not read.
        if event.is_error() || (event.is_read_closed() && event.is_write_closed()) {
            self.end(registry, replica, slot);
            return;
        }
        connection.is_read_closed |= event.is_read_closed();
        connection.is_readable |= event.is_readable() || event.is_read_closed();
        if connection.is_readable && !connection.is_queued {
            connection.is_queued = true;
            self.readable.push_back(slot);
        }
        if event.is_writable() && !connection.is_writable {
            connection.is_writable = true;
            let id = connection.id;
            self.write(registry, replica, now, id);
        }
    }

    /// Reads each queued connection once.
    pub(crate) fn read_all(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        scratch: &mut [u8],
    ) {
        for _ in 0..self.readable.len() {
            let Some(slot) = self.readable.pop_front() else {
                return;
            };
            if self.read(replica, now, slot, scratch) == Fate::Ends {
                self.end(registry, replica, slot);
            }
        }
    }

    /// Returns true if another turn is needed without waiting for a poll event.
    pub(crate) fn has_work(&self) -> bool {
        !self.readable.is_empty()
    }

    /// Resumes reading from a client after backpressure.
    pub(crate) fn resume(&mut self, id: ClientId) {
        if let Some(connection) = self.find(id)
            && connection.is_readable
            && !connection.is_queued
        {
            connection.is_queued = true;
            self.readable.push_back(id.slot());
        }
    }

    /// Writes as much of the client's output as the socket accepts.
    pub(crate) fn write(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
    ) {
        let found = self.connections.get_mut(id.slot()).and_then(Option::as_mut);
        let Some(connection) = found.filter(|connection| connection.id == id) else {
            return;
        };
        let mut sent = 0;
        let result = connection.write(replica, &mut self.receipts, &mut sent);
        let waiting = replica.client_output_bytes(id);
        let is_done = waiting == 0 && !connection.transport.wants_write();
        let fate = match result {
            Err(_) => Fate::Ends,
            Ok(()) if is_done && connection.close_by_us.is_some() => {
                // A half-closed client may still get more replies. A client closed by the replica
                // gets none.
                match connection.is_read_closed && !replica.client_is_idle(id) {
                    true => Fate::Stays,
                    false => Fate::Ends,
                }
            }
            Ok(()) => {
                let is_subscriber = replica.client_is_subscriber(id);
                let limits = replica.client_output_limits(is_subscriber);
                connection.judge_output(waiting, sent, is_subscriber, limits, now)
            }
        };
        let needs_watching = connection.soft_since_us.is_some() && !connection.is_watched;
        connection.is_watched |= needs_watching;
        self.sent_bytes += sent;
        if fate == Fate::Ends {
            self.end(registry, replica, id.slot());
        } else if needs_watching {
            self.watched.push(id.slot());
        }
    }

    /// Ends a connection once its output is written.
    pub(crate) fn close(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
    ) {
        let Some(connection) = self.find(id) else {
            return;
        };
        connection.is_read_closed = false;
        connection.close_by_us = Some(now.mono_us + CLOSE_TIMEOUT_US);
        let needs_watching = !connection.is_watched;
        connection.is_watched = true;
        if needs_watching {
            self.watched.push(id.slot());
        }
        self.write(registry, replica, now, id);
    }

    /// Closes watched connections whose deadline has passed.
    pub(crate) fn tick(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        let mut watched = std::mem::take(&mut self.watched);
        watched.retain(|&slot| {
            let Some(Some(connection)) = self.connections.get_mut(slot) else {
                return false;
            };
            let is_finished = connection.is_read_closed && replica.client_is_idle(connection.id);
            let limits = replica.client_output_limits(replica.client_is_subscriber(connection.id));
            if is_finished || connection.is_overdue(limits, now) {
                debug!(client = ?connection.id, "a connection is over, or has run out of time");
                self.end(registry, replica, slot);
                return false;
            }
            let has_deadline =
                connection.close_by_us.is_some() || connection.soft_since_us.is_some();
            connection.is_watched = has_deadline;
            has_deadline
        });
        self.watched.append(&mut watched);
    }

    /// Closes all connections after one last attempt to write their output.
    pub(crate) fn close_all(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        for slot in 0..self.connections.len() {
            let Some(connection) = &self.connections[slot] else {
                continue;
            };
            let id = connection.id;
            self.write(registry, replica, now, id);
            self.end(registry, replica, slot);
        }
    }

    fn try_accept(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        mut socket: TcpStream,
        origin: &Origin,
        port: ClientPort,
    ) -> io::Result<()> {
        set_client_options(&socket, origin)?;
        let tls = match origin {
            Origin::Network(_) => self.tls.as_ref(),
            Origin::Local(_) => None,
        };
        let info = ClientInfo {
            peer_addr: origin.to_string(),
            local_addr: match origin {
                Origin::Network(_) => socket.local_addr()?.to_string(),
                Origin::Local(_) => origin.to_string(),
            },
            tls: tls.is_some(),
            port,
        };
        let admitted =
            descriptors::admits_client(&socket).then(|| replica.client_connected(now, info));
        let Some(id) = admitted.flatten() else {
            if tls.is_none() {
                // Best effort: do not keep the socket open for this message.
                let _ = socket.write(TOO_MANY_CLIENTS);
            }
            return Ok(());
        };
        let registered = Transport::accept(socket, tls).and_then(|mut transport| {
            transport.register(registry, Source::Client(id.slot()).token())?;
            Ok(transport)
        });
        let transport = registered.inspect_err(|_| replica.client_disconnected(id))?;
        let slot = id.slot();
        if self.connections.len() <= slot {
            self.connections.resize_with(slot + 1, || None);
        }
        self.connections[slot] = Some(Connection {
            id,
            transport,
            is_readable: false,
            // A new socket has buffer space, so there is no need to wait for a poll event.
            is_writable: true,
            is_read_closed: false,
            is_queued: false,
            is_watched: false,
            close_by_us: None,
            soft_since_us: None,
        });
        Ok(())
    }

    fn read(&mut self, replica: &mut Replica, now: Now, slot: usize, scratch: &mut [u8]) -> Fate {
        let Some(Some(connection)) = self.connections.get_mut(slot) else {
            return Fate::Stays;
        };
        connection.is_queued = false;
        if connection.close_by_us.is_some() || !replica.client_wants_input(connection.id) {
            return Fate::Stays;
        }
        let length = scratch
            .len()
            .min(replica.client_input_bytes_max(connection.id));
        let scratch = &mut scratch[..length];
        match connection.transport.read(scratch) {
            Ok(0) => {
                connection.is_readable = false;
                connection.is_read_closed = true;
                if replica.client_is_idle(connection.id) {
                    return Fate::Ends;
                }
                connection.close_by_us = Some(now.mono_us + LINGER_US);
                if !connection.is_watched {
                    connection.is_watched = true;
                    self.watched.push(slot);
                }
                Fate::Stays
            }
            Ok(count) => {
                self.received_bytes += count as u64;
                let is_short = count < scratch.len() && !connection.is_read_closed;
                if is_short && connection.transport.short_read_is_empty() {
                    connection.is_readable = false;
                } else {
                    connection.is_queued = true;
                    self.readable.push_back(slot);
                }
                replica.client_received(now, connection.id, &scratch[..count]);
                Fate::Stays
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                connection.is_readable = false;
                Fate::Stays
            }
            Err(error) => {
                debug!(client = ?connection.id, %error, "a client's connection broke");
                if let Ok(address) = connection.transport.socket().peer_addr() {
                    self.tls_failures
                        .note("a client", address.ip(), &error, now.mono_us);
                }
                Fate::Ends
            }
        }
    }

    fn end(&mut self, registry: &Registry, replica: &mut Replica, slot: usize) {
        let connection = self.connections.get_mut(slot).and_then(Option::take);
        let Some(mut connection) = connection else {
            return;
        };
        replica.client_disconnected(connection.id);
        connection.transport.close();
        let _ = connection.transport.deregister(registry);
    }

    fn find(&mut self, id: ClientId) -> Option<&mut Connection> {
        let connection = self.connections.get_mut(id.slot())?.as_mut()?;
        (connection.id == id).then_some(connection)
    }
}

impl Connection {
    /// Writes until the output is empty or the socket is full. Without TLS that takes one system
    /// call for each piece, because a short write means a full socket.
    fn write(
        &mut self,
        replica: &mut Replica,
        receipts: &mut Receipts,
        sent: &mut u64,
    ) -> io::Result<()> {
        while self.is_writable {
            if let Some(receipt) = replica.receipt_for_output(self.id) {
                receipts.store(receipt)?;
            }
            let output = replica.client_output(self.id);
            let result = match output {
                [] => self.transport.flush().map(|()| 0),
                bytes => self.transport.write(bytes),
            };
            let offered = output.len();
            match result {
                Ok(count) => {
                    *sent += count as u64;
                    if count > 0 {
                        replica.client_written(self.id, count);
                    }
                    if offered == 0 {
                        return Ok(());
                    }
                    if self.transport.short_read_is_empty() {
                        self.is_writable = count == offered;
                        if replica.client_output_bytes(self.id) == 0 {
                            return Ok(());
                        }
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_writable = false;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn judge_output(
        &mut self,
        waiting: usize,
        sent: u64,
        is_subscriber: bool,
        limits: OutputLimits,
        now: Now,
    ) -> Fate {
        match limits.judge(waiting, sent > 0, is_subscriber) {
            Backlog::Small => self.soft_since_us = None,
            Backlog::Shrinking => self.soft_since_us = Some(now.mono_us),
            Backlog::Large => self.soft_since_us = self.soft_since_us.or(Some(now.mono_us)),
            Backlog::TooLarge => {
                warn!(
                    client = ?self.id, bytes = waiting,
                    "a client does not read its replies and is disconnected"
                );
                return Fate::Ends;
            }
        }
        Fate::Stays
    }

    fn is_overdue(&self, limits: OutputLimits, now: Now) -> bool {
        if self.close_by_us.is_some_and(|at| at <= now.mono_us) {
            return true;
        }
        let since = self.soft_since_us;
        let is_slow = since.is_some_and(|since| limits.is_too_slow(now.mono_us - since));
        if is_slow {
            info!(client = ?self.id, "a client reads its replies too slowly and is disconnected");
        }
        is_slow
    }
}
