//! The two steps of a turn that concern the I/O threads: taking their reports, and posting their orders.

use gateway::ClientId;
use group::Now;
use mio::Registry;
use replica::Replica;

use super::connection::Owner;
use super::io_thread::{Report, WINDOW_BYTES};
use super::socket::Socket;
use super::{Clients, find, open};
use crate::net::tokens::Source;

impl Clients {
    /// Ends the turn: writes the output that reports have made due, and posts each thread's orders.
    pub(crate) fn post(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        while let Some(id) = self.due.pop() {
            self.write(registry, replica, now, id);
        }
        for thread in 0..self.threads.count() {
            while let Some(id) = self.threads.next_queued(thread) {
                if let Some(connection) = find(&mut self.connections, id)
                    && let Owner::Thread(remote) = &mut connection.owner
                {
                    self.threads.offer_queued(replica, id, remote);
                }
            }
        }
        self.threads.post();
    }

    pub(super) fn take_reports(&mut self, registry: &Registry, replica: &mut Replica, now: Now) {
        for thread in 0..self.threads.count() {
            let mut reports = std::mem::take(&mut self.reports);
            self.threads.take_reports(thread, &mut reports);
            let mut bytes = reports.bytes.as_slice();
            for (id, report) in reports.items.drain(..) {
                match report {
                    Report::Received(count) => {
                        let input;
                        (input, bytes) = bytes.split_at(count);
                        self.received(replica, now, id, input);
                    }
                    Report::Opened(opening) => open(
                        &mut self.tls_failures,
                        self.user_field,
                        replica,
                        now,
                        id,
                        opening,
                    ),
                    Report::End => self.reached_end(registry, replica, now, id),
                    Report::Written {
                        offered_bytes,
                        written_bytes,
                        is_full,
                    } => {
                        self.threads.write_ended(thread, offered_bytes);
                        self.written(registry, replica, now, id, written_bytes, is_full);
                    }
                    Report::Writable => self.became_writable(id),
                    Report::Closed(failure) => {
                        failure.inspect(|it| self.note_failure(replica, id, it, now));
                        self.end(registry, replica, id);
                    }
                    Report::Returned(socket) => self.adopt(registry, replica, id, socket),
                }
            }
            reports.clear();
            self.reports = reports;
        }
    }

    /// Passes a client's bytes to the replica in place, or keeps them until it may have them.
    fn received(&mut self, replica: &mut Replica, now: Now, id: ClientId, input: &[u8]) {
        self.traffic.received_bytes += input.len() as u64;
        self.traffic.threaded_reads += 1;
        let Some(connection) = find(&mut self.connections, id) else {
            return;
        };
        if let Owner::Thread(remote) = &mut connection.owner {
            remote.received_bytes += input.len();
        }
        if connection.unread.is_empty() && connection.input_bytes_max(replica) >= WINDOW_BYTES {
            connection.progress_us = now.mono_us;
            replica.client_received(now, id, input);
            connection.reopen_window(&mut self.threads, replica, 0);
        } else {
            connection.keep(replica, input);
            self.resume(id);
        }
    }

    fn written(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        now: Now,
        id: ClientId,
        count: usize,
        is_full: bool,
    ) {
        self.traffic.sent_bytes += count as u64;
        self.traffic.threaded_writes += 1;
        let Some(connection) = find(&mut self.connections, id) else {
            return;
        };
        if let Owner::Thread(remote) = &mut connection.owner {
            remote.written(count, is_full);
        }
        if count > 0 {
            replica.gateway.client_written(id, count);
        }
        if is_full || replica.gateway.client_output_bytes(id) == 0 {
            self.judge(registry, replica, now, id, count > 0);
        } else {
            // The limits concern only the bytes that the socket refuses.
            (connection.soft_since_us, connection.progress_us) = (None, now.mono_us);
            self.due.push(id);
        }
    }

    fn became_writable(&mut self, id: ClientId) {
        if let Some(connection) = find(&mut self.connections, id)
            && let Owner::Thread(remote) = &mut connection.owner
            && remote.set_writable()
        {
            self.due.push(id);
        }
    }

    /// Makes the reactor the owner of a socket that a thread has returned.
    fn adopt(
        &mut self,
        registry: &Registry,
        replica: &mut Replica,
        id: ClientId,
        mut socket: Socket,
    ) {
        let Some(connection) = find(&mut self.connections, id) else {
            return socket.close(None);
        };
        let registered = socket.register(registry, Source::Client(id.slot()).token());
        let former = std::mem::replace(&mut connection.owner, Owner::Reactor(socket));
        if let Owner::Thread(remote) = former {
            self.threads.forget(&remote);
        }
        if registered.is_err() {
            return self.end(registry, replica, id);
        }
        self.resume(id);
        self.due.push(id);
    }
}
