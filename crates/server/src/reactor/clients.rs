//! Moves bytes between client sockets and the replica.
//!
//! Each connection is read and written at most once per turn. Reads share one buffer, so commands
//! cause no allocation here. Connections with more input wait in a queue, so one busy pipeline
//! cannot starve the others.
//!
//! The rules of a connection are here, and always run on the reactor. Only its [`Socket`] has an
//! [`Owner`]: the reactor, or one of the [`IoThreads`].

mod exchange;
mod io_thread;
mod mailbox;
mod socket;
mod threads;

use std::collections::VecDeque;
use std::io;
use std::io::Write as _;
use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use mio::Registry;
use mio::event::Event;
use mio::net::TcpStream;
use replica::{Backlog, ClientId, ClientInfo, ClientPort, Now, OutputLimits, Replica};
use tracing::{debug, info, warn};

use self::io_thread::Report;
use self::mailbox::Batch;
use self::socket::{Change, Input, ReadFailure, Socket};
pub(crate) use self::threads::IoThreads;
use self::threads::Remote;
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
    /// Slots that may have input.
    readable: VecDeque<usize>,
    /// Slots with a deadline: lingering, closing, or above the soft limit.
    watched: Vec<usize>,
    threads: IoThreads,
    /// An empty batch, to exchange for a thread's reports.
    reports: Batch<(ClientId, Report)>,
    /// Clients that a thread's report has made ready for a write at the end of this turn.
    due: Vec<ClientId>,
    tls: Option<Arc<rustls::ServerConfig>>,
    tls_failures: TlsFailures,
    pub(crate) receipts: Receipts,
    pub(crate) traffic: Traffic,
}

/// Counts since the start.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    pub(crate) threaded_reads: u64,
    pub(crate) threaded_writes: u64,
}

#[derive(Debug)]
struct Connection {
    id: ClientId,
    owner: Owner,
    /// Bytes that a thread has read before the replica wanted them. They precede the socket's.
    unread: BytesMut,
    /// True if the client has closed its sending side, and lingers for its replies.
    is_half_closed: bool,
    /// True if listed in `readable`.
    is_queued: bool,
    /// True if listed in `watched`.
    is_watched: bool,
    /// If set, the connection closes once its output is written, or at this time.
    close_by_us: Option<u64>,
    /// The time at which the output exceeded the soft limit.
    soft_since_us: Option<u64>,
}

/// The thread that reads and writes a socket. A socket returns to the reactor for good once
/// [`Replica::client_needs_direct_writes`] says so.
#[derive(Debug)]
enum Owner {
    Reactor(Socket),
    Thread(Remote),
}

#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Stays,
    Ends,
}

impl Clients {
    pub(crate) fn new(
        tls: Option<Arc<rustls::ServerConfig>>,
        receipts: Receipts,
        threads: IoThreads,
    ) -> Clients {
        Clients {
            connections: Vec::new(),
            readable: VecDeque::new(),
            watched: Vec::new(),
            threads,
            reports: Batch::default(),
            due: Vec::new(),
            tls,
            tls_failures: TlsFailures::default(),
            receipts,
            traffic: Traffic::default(),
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

    /// Records an event of the reactor's poll.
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
        let Owner::Reactor(socket) = &mut connection.owner else {
            return;
        };
        let (id, change) = (connection.id, socket.set_ready(event));
        connection.queue(&mut self.readable);
        match change {
            Change::None => {}
            Change::Writable => self.write(registry, replica, now, id),
            Change::Closed => self.end(registry, replica, id),
        }
    }

    /// Takes the threads' reports, and reads each queued connection once.
    pub(crate) fn read_all(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        scratch: &mut [u8],
    ) {
        self.threads.after_sleep();
        self.take_reports(registry, replica, now);
        for _ in 0..self.readable.len() {
            if let Some(slot) = self.readable.pop_front() {
                self.read(registry, replica, now, slot, scratch);
            }
        }
    }

    /// Returns true if another turn is needed without waiting for a poll event. Otherwise the
    /// threads wake the reactor for their next reports, until [`Self::read_all`].
    pub(crate) fn has_work(&self) -> bool {
        !self.readable.is_empty() || !self.threads.before_sleep()
    }

    /// Resumes reading from a client after backpressure.
    pub(crate) fn resume(&mut self, id: ClientId) {
        if let Some(connection) = find(&mut self.connections, id) {
            connection.queue(&mut self.readable);
        }
    }

    /// Writes as much of the client's output as the socket accepts, or offers it to the socket's thread.
    pub(crate) fn write(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
    ) {
        let Some(connection) = find(&mut self.connections, id) else {
            return;
        };
        let is_closing = connection.close_by_us.is_some();
        let sent_bytes = match &mut connection.owner {
            Owner::Reactor(socket) => match write_output(socket, replica, &mut self.receipts, id) {
                Ok(count) => count,
                Err(_) => return self.end(registry, replica, id),
            },
            Owner::Thread(remote) => match self.threads.offer(replica, id, remote, is_closing) {
                true => return,
                false => 0,
            },
        };
        self.traffic.sent_bytes += sent_bytes as u64;
        self.judge(registry, replica, now, id, sent_bytes > 0);
    }

    /// Ends a connection once its output is written.
    pub(crate) fn close(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
    ) {
        let Some(connection) = find(&mut self.connections, id) else {
            return;
        };
        connection.is_half_closed = false;
        connection.close_by_us = Some(now.mono_us + CLOSE_TIMEOUT_US);
        connection.watch(&mut self.watched);
        self.write(registry, replica, now, id);
    }

    /// Closes watched connections whose deadline has passed.
    pub(crate) fn tick(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        let mut watched = std::mem::take(&mut self.watched);
        watched.retain(|&slot| {
            let Some(Some(connection)) = self.connections.get_mut(slot) else {
                return false;
            };
            let id = connection.id;
            let is_finished = connection.is_half_closed && replica.client_is_idle(id);
            let limits = replica.client_output_limits(replica.client_is_subscriber(id));
            if is_finished || connection.is_overdue(limits, now) {
                debug!(client = ?id, "a connection is over, or has run out of time");
                self.end(registry, replica, id);
                return false;
            }
            let has_deadline =
                connection.close_by_us.is_some() || connection.soft_since_us.is_some();
            connection.is_watched = has_deadline;
            has_deadline
        });
        self.watched.append(&mut watched);
    }

    /// Ends the threads, and closes all connections after one last attempt to write their output.
    pub(crate) fn close_all(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        self.threads.stop();
        self.take_reports(registry, replica, now);
        for slot in 0..self.connections.len() {
            let Some(connection) = &self.connections[slot] else {
                continue;
            };
            let id = connection.id;
            self.write(registry, replica, now, id);
            self.end(registry, replica, id);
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
        let slot = id.slot();
        let owner = Transport::accept(socket, tls).and_then(|transport| {
            match self.threads.assign(id, Socket::new(transport)) {
                Ok(remote) => Ok(Owner::Thread(remote)),
                Err(mut socket) => {
                    socket.register(registry, Source::Client(slot).token())?;
                    Ok(Owner::Reactor(socket))
                }
            }
        });
        let owner = owner.inspect_err(|_| replica.client_disconnected(id))?;
        if self.connections.len() <= slot {
            self.connections.resize_with(slot + 1, || None);
        }
        self.connections[slot] = Some(Connection {
            id,
            owner,
            unread: BytesMut::new(),
            is_half_closed: false,
            is_queued: false,
            is_watched: false,
            close_by_us: None,
            soft_since_us: None,
        });
        Ok(())
    }

    fn read(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        slot: usize,
        scratch: &mut [u8],
    ) {
        let Some(Some(connection)) = self.connections.get_mut(slot) else {
            return;
        };
        let id = connection.id;
        connection.is_queued = false;
        let length = scratch.len().min(connection.input_bytes_max(replica));
        if length == 0 {
            return;
        }
        match connection.read(&mut scratch[..length], &mut self.traffic) {
            Input::Bytes(count) => {
                connection.queue(&mut self.readable);
                replica.client_received(now, id, &scratch[..count]);
                connection.input_taken(&mut self.threads, replica, count);
            }
            Input::Nothing => {}
            Input::End if replica.client_is_idle(id) => self.end(registry, replica, id),
            Input::End => {
                connection.is_half_closed = true;
                connection.close_by_us = Some(now.mono_us + LINGER_US);
                connection.watch(&mut self.watched);
            }
            Input::Broken(failure) => {
                self.note_failure(id, &failure, now);
                self.end(registry, replica, id);
            }
        }
    }

    fn note_failure(&mut self, id: ClientId, failure: &ReadFailure, now: Now) {
        let ReadFailure { error, address } = failure;
        debug!(client = ?id, %error, "a client's connection broke");
        if let Some(address) = address {
            self.tls_failures
                .note("a client", *address, error, now.mono_us);
        }
    }

    /// Decides whether a connection goes on, after its socket has taken all that it can.
    fn judge(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
        has_sent: bool,
    ) {
        let Some(connection) = find(&mut self.connections, id) else {
            return;
        };
        let waiting = replica.client_output_bytes(id);
        let is_done = waiting == 0 && connection.is_flushed();
        let fate = if is_done && connection.close_by_us.is_some() {
            // A half-closed client may still get more replies. A client closed by the replica
            // gets none.
            match connection.is_half_closed && !replica.client_is_idle(id) {
                true => Fate::Stays,
                false => Fate::Ends,
            }
        } else {
            let is_subscriber = replica.client_is_subscriber(id);
            let limits = replica.client_output_limits(is_subscriber);
            connection.judge_output(waiting, has_sent, is_subscriber, limits, now)
        };
        if fate == Fate::Ends {
            self.end(registry, replica, id);
        } else if connection.soft_since_us.is_some() {
            connection.watch(&mut self.watched);
        }
    }

    fn end(&mut self, registry: &Registry, replica: &mut Replica, id: ClientId) {
        let entry = self.connections.get_mut(id.slot());
        let Some(connection) = entry.and_then(|it| it.take_if(|it| it.id == id)) else {
            return;
        };
        replica.client_disconnected(id);
        match connection.owner {
            Owner::Reactor(socket) => socket.close(Some(registry)),
            Owner::Thread(remote) => self.threads.close(id, &remote),
        }
    }
}

fn find(connections: &mut [Option<Connection>], id: ClientId) -> Option<&mut Connection> {
    let connection = connections.get_mut(id.slot())?.as_mut()?;
    (connection.id == id).then_some(connection)
}

/// Writes until the output is empty or the socket is full, and returns the count.
fn write_output(
    socket: &mut Socket,
    replica: &mut Replica,
    receipts: &mut Receipts,
    id: ClientId,
) -> io::Result<usize> {
    let mut sent_bytes = 0;
    while socket.is_writable() {
        if let Some(receipt) = replica.receipt_for_output(id) {
            receipts.store(receipt)?;
        }
        let count = socket.write(replica.client_output(id))?;
        if count > 0 {
            replica.client_written(id, count);
            sent_bytes += count;
        }
        if count == 0 || replica.client_output_bytes(id) == 0 {
            break;
        }
    }
    Ok(sent_bytes)
}

impl Connection {
    /// Lists the connection for a read, if it may have input.
    fn queue(&mut self, readable: &mut VecDeque<usize>) {
        let is_readable = match &self.owner {
            Owner::Reactor(socket) => socket.is_readable(),
            Owner::Thread(remote) => remote.is_at_end,
        };
        if (is_readable || !self.unread.is_empty()) && !self.is_queued {
            self.is_queued = true;
            readable.push_back(self.id.slot());
        }
    }

    fn watch(&mut self, watched: &mut Vec<usize>) {
        if !std::mem::replace(&mut self.is_watched, true) {
            watched.push(self.id.slot());
        }
    }

    /// Returns the most that the replica takes in this turn. After 0, it resumes the client itself.
    fn input_bytes_max(&self, replica: &mut Replica) -> usize {
        match self.close_by_us.is_none() && replica.client_wants_input(self.id) {
            true => replica.client_input_bytes_max(self.id),
            false => 0,
        }
    }

    fn read(&mut self, buffer: &mut [u8], traffic: &mut Traffic) -> Input {
        if !self.unread.is_empty() {
            let count = buffer.len().min(self.unread.len());
            self.unread.copy_to_slice(&mut buffer[..count]);
            if self.unread.is_empty() {
                self.unread = BytesMut::new();
            }
            return Input::Bytes(count);
        }
        match &mut self.owner {
            Owner::Reactor(socket) => {
                let input = socket.read(buffer);
                if let Input::Bytes(count) = input {
                    traffic.received_bytes += count as u64;
                }
                input
            }
            Owner::Thread(remote) => match std::mem::take(&mut remote.is_at_end) {
                true => Input::End,
                false => Input::Nothing,
            },
        }
    }

    fn input_taken(&mut self, threads: &mut IoThreads, replica: &Replica, count: usize) {
        if let Owner::Thread(remote) = &mut self.owner {
            threads.input_taken(replica, self.id, remote, count);
        }
    }

    /// Returns true if the socket has all bytes that count as written.
    fn is_flushed(&self) -> bool {
        match &self.owner {
            Owner::Reactor(socket) => !socket.has_unsent_records(),
            Owner::Thread(remote) => remote.is_flushed(),
        }
    }

    fn judge_output(
        &mut self,
        waiting: usize,
        has_sent: bool,
        is_subscriber: bool,
        limits: OutputLimits,
        now: Now,
    ) -> Fate {
        match limits.judge(waiting, has_sent, is_subscriber) {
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
