//! The rules of one client's connection: when it is read, and when it ends.
//!
//! A node and its client never wait for each other. The replica holds requests back while their client reads no
//! replies, but many clients write a whole pipeline first. So the node *reads ahead*, as far as the replica has
//! room. It does that behind a blocking command too, to see its client leave.
//!
//! The end of the input does not tell whether the client has gone, or still reads as `nc -N` does. Both get their
//! requests run, but only a reader may get a popped element. So the node first *probes* with single bytes of
//! the output, which a closed socket answers with a reset.

use std::collections::VecDeque;
use std::io;

use gateway::{Backlog, ClientId};
use group::Now;
use replica::Replica;
use tracing::{debug, info, warn};

use super::Traffic;
use super::socket::{Input, Socket};
use super::threads::{IoThreads, Remote};
use super::unread::Unread;
use crate::data_dir::receipt::Receipts;
use crate::ports::listener::Origin;

/// The longest time without progress for a client that has quit or half-closed.
const LINGER_US: u64 = 60_000_000;
/// The same while its last request is a search. The node cannot tell a client that only half-closes from one that has left.
const SEARCH_LINGER_US: u64 = 1_000_000;
/// The same for a client whose connection is broken, or full in both directions.
const STUCK_US: u64 = 10_000_000;
/// The time for the last output of a client that the node disconnects.
const CLOSE_TIMEOUT_US: u64 = 2_000_000;

/// A client that half-closes this long after a blocking request or a search has given up. Its machine may answer no probe.
const GIVEN_UP_US: u64 = 250_000;

/// The number of probes and their interval. Each proxy on the way can swallow two, and any pop's reply has more bytes.
const PROBE_COUNT: u8 = 8;
const PROBE_US: u64 = 60_000;

/// The interval of writes to a full socket. The system reports room only after megabytes, which hides a slow reader.
const WRITE_RETRY_US: u64 = 1_000_000;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: ClientId,
    pub(super) owner: Owner,
    /// The client's address, for the log.
    address: Box<str>,
    phase: Phase,
    /// These bytes precede the socket's.
    pub(super) unread: Unread,
    /// The last time at which the replica took requests, the socket took replies, or the phase changed.
    pub(super) progress_us: u64,
    /// The time at which the output exceeded the soft limit.
    pub(super) soft_since_us: Option<u64>,
    /// The number of probes so far, and the time until which the last one holds the output back.
    probe_count: u8,
    probe_until_us: u64,
    /// The time from which a tick tries to write.
    retry_us: u64,
    /// True while a frozen file system holds the output back.
    awaits_receipt: bool,
    /// True if the client had recent traffic or unsent replies when the replica closed the connection.
    pub(super) was_busy: bool,
    /// True if listed in `readable`.
    pub(super) is_queued: bool,
    /// True if listed in `watched`.
    is_watched: bool,
}

/// The thread that reads and writes a socket. A socket returns to the reactor for good once
/// [`gateway::Gateway::client_needs_direct_writes`] says so, or its connection breaks.
#[derive(Debug)]
pub(super) enum Owner {
    Reactor(Socket),
    Thread(Remote),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    /// The input has ended. The connection ends when its requests are answered, or one of them blocks.
    HalfClosed,
    /// Further input is dropped. The connection ends once its output is written, or at the given time.
    Closing {
        by_us: Option<u64>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Stays,
    Ends,
}

impl Connection {
    pub(super) fn new(id: ClientId, owner: Owner, origin: &Origin, now: Now) -> Connection {
        Connection {
            id,
            owner,
            address: origin.to_string().into(),
            phase: Phase::Open,
            unread: Unread::default(),
            progress_us: now.mono_us,
            soft_since_us: None,
            probe_count: 0,
            probe_until_us: 0,
            retry_us: 0,
            awaits_receipt: false,
            was_busy: false,
            is_queued: false,
            is_watched: false,
        }
    }

    /// Lists the connection for a read, if it may have input.
    #[inline]
    pub(super) fn queue(&mut self, readable: &mut VecDeque<usize>) {
        let is_readable = self.socket().is_some_and(Socket::is_readable);
        if (is_readable || !self.unread.is_empty()) && !self.is_queued {
            self.is_queued = true;
            readable.push_back(self.id.slot());
        }
    }

    /// Lists the connection for the next tick.
    pub(super) fn watch(&mut self, watched: &mut Vec<ClientId>) {
        if !std::mem::replace(&mut self.is_watched, true) {
            watched.push(self.id);
        }
    }

    /// Reads the next bytes for the replica.
    #[inline]
    pub(super) fn read(
        &mut self,
        replica: &mut Replica,
        buffer: &mut [u8],
        traffic: &mut Traffic,
    ) -> Input {
        if self.unread.is_empty() {
            return self.read_socket(buffer, traffic);
        }
        let count = self.unread.take(buffer);
        replica
            .gateway
            .set_client_read_ahead(self.id, self.unread.len());
        Input::Bytes(count)
    }

    /// Reads bytes that the replica does not take now, unless it will take them without any client's help.
    pub(super) fn read_ahead(
        &mut self,
        replica: &mut Replica,
        threads: &mut IoThreads,
        buffer: &mut [u8],
        traffic: &mut Traffic,
    ) -> Input {
        let state = replica.gateway.client_state(self.id);
        let length = match self.phase {
            Phase::Closing { .. } => {
                self.unread = Unread::default();
                replica.gateway.set_client_read_ahead(self.id, 0);
                buffer.len()
            }
            Phase::Open if self.is_full() || state.may_block => {
                buffer.len().min(state.read_ahead_room_bytes)
            }
            Phase::Open | Phase::HalfClosed => 0,
        };
        if length == 0 {
            return Input::Nothing;
        }
        self.reopen_window(threads, replica, 0);
        self.read_socket(&mut buffer[..length], traffic)
    }

    /// Keeps bytes that the replica does not take now.
    pub(super) fn keep(&mut self, replica: &mut Replica, input: &[u8]) {
        self.unread.push(input);
        replica
            .gateway
            .set_client_read_ahead(self.id, self.unread.len());
    }

    /// Lets the socket's thread read on, as if all but the last `kept_bytes` were taken.
    #[inline]
    pub(super) fn reopen_window(
        &mut self,
        threads: &mut IoThreads,
        replica: &Replica,
        kept_bytes: usize,
    ) {
        if let Owner::Thread(remote) = &mut self.owner {
            threads.reopen_window(replica, self.id, remote, kept_bytes);
        }
    }

    /// Writes to the reactor's own socket until the output is empty or the socket is full. Returns the count.
    pub(super) fn write(
        &mut self,
        replica: &mut Replica,
        receipts: &mut Receipts,
        now: Now,
    ) -> io::Result<usize> {
        let (Owner::Reactor(socket), id) = (&mut self.owner, self.id) else {
            return Ok(0);
        };
        if socket.is_read_closed() && replica.gateway.client_state(id).has_unsent_pops {
            if socket.is_broken() {
                return Err(io::ErrorKind::BrokenPipe.into());
            } else if now.mono_us < self.probe_until_us {
                return Ok(0);
            } else if self.probe_count < PROBE_COUNT {
                let count = socket.write(
                    replica
                        .gateway
                        .client_output(id)
                        .get(..1)
                        .unwrap_or_default(),
                )?;
                replica.gateway.client_written(id, count);
                self.probe_count += count as u8;
                self.probe_until_us = now.mono_us + PROBE_US;
                self.retry_us = self.probe_until_us;
                return Ok(count);
            }
        }
        let mut sent_bytes = 0;
        while socket.is_writable() {
            let needs_receipt = replica.gateway.output_needs_receipt(id);
            self.awaits_receipt = needs_receipt && !receipts.may_store();
            if self.awaits_receipt {
                self.retry_us = 0;
                break;
            }
            if needs_receipt && let Some(receipt) = replica.gateway.receipt_for_output(id) {
                receipts.store(receipt)?;
            }
            let count = socket.write(replica.gateway.client_output(id))?;
            if count > 0 {
                replica.gateway.client_written(id, count);
                sent_bytes += count;
            }
            if count == 0 || replica.gateway.client_output_bytes(id) == 0 {
                break;
            }
        }
        Ok(sent_bytes)
    }

    /// Returns true if this tick should write without an event.
    pub(super) fn retries_write(&mut self, replica: &Replica, now: Now) -> bool {
        if now.mono_us < self.retry_us || replica.gateway.client_output_bytes(self.id) == 0 {
            return false;
        }
        self.retry_us = now.mono_us + WRITE_RETRY_US;
        match &mut self.owner {
            // A write counts the pops as sent, even if the socket takes nothing.
            Owner::Reactor(_) if replica.gateway.client_state(self.id).has_unsent_pops => {}
            Owner::Reactor(socket) => socket.set_writable(),
            Owner::Thread(remote) => return remote.set_writable(),
        }
        true
    }

    /// Notes the end of the input, which was still open at `open_us`. A later delay may be the node's own.
    pub(super) fn half_close(&mut self, replica: &Replica, now: Now, open_us: u64) -> Fate {
        let mut has_given_up = false;
        if self.phase == Phase::Open {
            let state = replica.gateway.client_state(self.id);
            has_given_up = open_us >= self.progress_us + GIVEN_UP_US
                && (state.may_block || state.waits_for_search)
                && self.is_flushed(replica);
            (self.phase, self.progress_us) = (Phase::HalfClosed, now.mono_us);
        }
        match has_given_up || self.is_finished(replica) {
            true => Fate::Ends,
            false => Fate::Stays,
        }
    }

    /// Notes that the replica closes the connection.
    pub(super) fn begin_close(&mut self, replica: &Replica, now: Now) {
        self.was_busy = replica.gateway.client_is_busy(self.id) || !self.is_flushed(replica);
        let has_quit = replica.gateway.client_state(self.id).has_quit;
        let by_us = (!has_quit).then_some(now.mono_us + CLOSE_TIMEOUT_US);
        (self.phase, self.progress_us) = (Phase::Closing { by_us }, now.mono_us);
    }

    /// Decides whether the connection goes on, after its socket has taken all that it can.
    pub(super) fn judge_output(&mut self, replica: &Replica, now: Now, has_sent: bool) -> Fate {
        if has_sent {
            self.progress_us = now.mono_us;
        }
        if self.is_ending() && self.is_finished(replica) {
            return Fate::Ends;
        }
        let bytes = replica.gateway.client_output_bytes(self.id);
        let is_subscriber = replica.gateway.client_is_subscriber(self.id);
        let limits = replica.gateway.client_output_limits(is_subscriber);
        match limits.judge(bytes, has_sent, is_subscriber) {
            Backlog::Small => self.soft_since_us = None,
            Backlog::Shrinking => self.soft_since_us = Some(now.mono_us),
            Backlog::Large => self.soft_since_us = self.soft_since_us.or(Some(now.mono_us)),
            Backlog::TooLarge if replica.gateway.is_client_output_excused(self.id) => {
                self.soft_since_us.get_or_insert(now.mono_us);
            }
            Backlog::TooLarge => {
                let client = &*self.address;
                warn!(
                    client,
                    bytes, "a client does not read its replies and is disconnected"
                );
                return Fate::Ends;
            }
        }
        Fate::Stays
    }

    /// Checks the deadlines, and lists the connection again if it has any.
    pub(super) fn tick(
        &mut self,
        replica: &mut Replica,
        now: Now,
        watched: &mut Vec<ClientId>,
    ) -> Fate {
        let is_held_back = !replica.gateway.client_wants_input(self.id);
        if self.is_finished(replica) || self.is_overdue(replica, now, is_held_back) {
            return Fate::Ends;
        }
        self.is_watched = false;
        if is_held_back || self.needs_ticks() {
            self.watch(watched);
        }
        Fate::Stays
    }

    /// Returns the most that the replica takes in this turn. After 0, it resumes the client itself.
    #[inline]
    pub(super) fn input_bytes_max(&self, replica: &mut Replica) -> usize {
        match replica.gateway.client_wants_input(self.id) {
            true => replica.gateway.client_input_bytes_max(self.id),
            false => 0,
        }
    }

    /// Returns true if the connection has a deadline, or a write to retry.
    #[inline]
    pub(super) fn needs_ticks(&self) -> bool {
        self.is_ending() || self.is_full() || self.soft_since_us.is_some() || self.awaits_receipt
    }

    /// Returns true if either side has begun to close the connection.
    #[inline]
    pub(super) fn is_ending(&self) -> bool {
        self.phase != Phase::Open || self.socket().is_some_and(Socket::is_read_closed)
    }

    #[inline]
    fn read_socket(&mut self, buffer: &mut [u8], traffic: &mut Traffic) -> Input {
        let input = match &mut self.owner {
            Owner::Reactor(socket) if socket.is_readable() => socket.read(buffer),
            _ => Input::Nothing,
        };
        if let Input::Bytes(count) = input {
            traffic.received_bytes += count as u64;
        }
        input
    }

    /// Returns true if nothing remains to be done for a client that leaves.
    fn is_finished(&self, replica: &Replica) -> bool {
        let state = replica.gateway.client_state(self.id);
        if self.is_broken() && (state.may_block || state.waits_for_search) {
            return true;
        }
        // As in Redis, such a client leaves by closing its sending side.
        let is_blocked = state.waits_for_key || state.is_paused;
        let is_answered = match self.phase {
            // The end of the input may stand behind requests that have no room.
            Phase::Open => is_blocked && self.is_ending(),
            Phase::HalfClosed => {
                is_blocked || (self.unread.is_empty() && replica.gateway.client_is_idle(self.id))
            }
            Phase::Closing { .. } => true,
        };
        is_answered && self.is_flushed(replica)
    }

    /// Returns true if a deadline has passed, and logs which.
    fn is_overdue(&self, replica: &Replica, now: Now, is_held_back: bool) -> bool {
        let (client, silent_us) = (&*self.address, now.mono_us - self.progress_us);
        let limits = replica
            .gateway
            .client_output_limits(replica.gateway.client_is_subscriber(self.id));
        let is_slow = |since_us| limits.is_too_slow(now.mono_us - since_us);
        let state = replica.gateway.client_state(self.id);
        let lacks_room = is_held_back && state.read_ahead_room_bytes == 0;
        // A worker that is not read could leave unseen, and take a job with it.
        let is_stuck = state.waits_for_key || (self.is_full() && silent_us >= STUCK_US);
        match self.phase {
            _ if self.soft_since_us.is_some_and(is_slow) => {
                info!(
                    client,
                    "a client reads its replies too slowly and is disconnected"
                );
            }
            Phase::Closing { by_us: Some(by_us) } => return by_us <= now.mono_us,
            _ if self.is_broken() && silent_us >= STUCK_US => debug!(
                client,
                "the last requests of a broken connection are dropped"
            ),
            Phase::Open if lacks_room && is_stuck => warn!(
                client,
                bytes = self.unread.len(),
                "a client sends more requests than fit before it reads, and is disconnected; those that wait did \
                 not run: shorten its pipelines, or raise maxmemory-clients"
            ),
            Phase::HalfClosed if state.waits_for_search && silent_us >= SEARCH_LINGER_US => debug!(
                client,
                "the search of a client that has closed its connection is stopped"
            ),
            Phase::HalfClosed | Phase::Closing { .. } if silent_us >= LINGER_US => {
                info!(
                    client,
                    "a client that has quit or half-closed took no reply for a minute, and is disconnected"
                );
            }
            _ => return false,
        }
        true
    }

    /// Returns true if the socket has all of the client's output.
    fn is_flushed(&self, replica: &Replica) -> bool {
        replica.gateway.client_output_bytes(self.id) == 0
            && match &self.owner {
                Owner::Reactor(socket) => !socket.has_unsent_records(),
                Owner::Thread(remote) => remote.is_flushed(),
            }
    }

    /// Returns true if the socket takes no output until the client reads.
    fn is_full(&self) -> bool {
        match &self.owner {
            Owner::Reactor(socket) => !socket.is_writable(),
            Owner::Thread(remote) => remote.is_full(),
        }
    }

    fn is_broken(&self) -> bool {
        self.socket().is_some_and(Socket::is_broken)
    }

    /// Returns the socket, unless a thread owns it.
    #[inline]
    pub(super) fn socket(&self) -> Option<&Socket> {
        match &self.owner {
            Owner::Reactor(socket) => Some(socket),
            Owner::Thread(_) => None,
        }
    }
}
