//! Connections between clients and the nodes that are their gateways.
//!
//! Bytes arrive in order, after a delay. Bytes in flight are lost if the gateway's process dies.

use gateway::{ClientId, ClientInfo, ClientPort, Witness};
use replica::Output;

use crate::clients::Action;
use crate::report::TraceKind;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::queue::{Event, Replies};
use crate::world::shards::Outside;

/// The interval at which a dial looks at a paused node again, because a kill can end the pause early.
const REDIAL_US: u64 = 500_000;

/// A client's connection, or its absence.
#[derive(Debug, Default)]
pub(super) struct Connection {
    /// Rises each time the client connects or disconnects.
    pub(super) epoch: u32,
    pub(super) node: usize,
    /// The run of the node's process that accepted it.
    life: u32,
    pub(super) session: Option<ClientId>,
    /// When the last bytes arrive, each way: later ones do not overtake them.
    to_gateway_us: u64,
    to_client_us: u64,
    /// Bytes that the gateway is not ready to read.
    backlog: Vec<u8>,
    /// Witnesses of the replies that wait in the session's output.
    witnesses: Vec<Witness>,
    /// The client does not read before this time.
    pub(super) reads_from_us: u64,
    /// The connection closes once its output is written.
    is_closing: bool,
}

impl World {
    pub(super) fn carry_out_action(&mut self, action: Action) {
        match action {
            Action::Connect { client, node } => {
                if self.connections.len() <= client {
                    self.connections
                        .resize_with(client + 1, Connection::default);
                }
                self.leave(client);
                let connection = &mut self.connections[client];
                connection.node = node.0 as usize - 1;
                let epoch = connection.epoch;
                let at_us = self.arrives_at_gateway_us(client);
                self.queue
                    .push(at_us, Event::ClientConnect { client, epoch });
            }
            Action::Send { client, bytes } => {
                let epoch = self.connections[client].epoch;
                let at_us = self.arrives_at_gateway_us(client);
                let bytes = bytes.into_boxed_slice();
                self.queue.push(
                    at_us,
                    Event::ClientBytes {
                        client,
                        epoch,
                        bytes,
                    },
                );
            }
            Action::Disconnect { client } => self.leave(client),
            Action::Wake { client, at_us } => {
                self.queue
                    .push(at_us.max(self.now_us), Event::ClientWake { client });
            }
        }
    }

    /// A client shuts down its writing side. Unlike after a reset, the bytes on their way arrive in both directions.
    pub(super) fn finish_sending(&mut self, client: usize) {
        let (epoch, at_us) = (
            self.connections[client].epoch,
            self.arrives_at_gateway_us(client),
        );
        self.queue
            .push(at_us, Event::ClientFinished { client, epoch });
    }

    pub(super) fn client_finishes(&mut self, client: usize, epoch: u32) {
        let connection = &self.connections[client];
        let node = connection.node;
        let Some(session) = connection.session.filter(|_| connection.epoch == epoch) else {
            return;
        };
        if let Some(at_us) = self.paused_until(client) {
            return self
                .queue
                .push(at_us, Event::ClientFinished { client, epoch });
        }
        self.feed(client, session);
        self.end_session(client);
        self.input(node, |_, _| {});
    }

    /// A client drops its connection; the gateway hears of it later.
    fn leave(&mut self, client: usize) {
        let at_us = self.arrives_at_gateway_us(client);
        let connection = &mut self.connections[client];
        if let Some(session) = connection.session {
            let (node, life) = (connection.node, connection.life);
            self.queue.push(
                at_us,
                Event::ClientLeft {
                    node,
                    life,
                    session,
                },
            );
        }
        self.connections[client] = Connection {
            epoch: self.connections[client].epoch + 1,
            ..Connection::default()
        };
    }

    fn client_delay_us(&mut self, client: usize) -> u64 {
        let site = Site::new(SiteKind::ClientDelay, client);
        let mean_us = self.swarm.client_latency_us;
        mean_us + self.tape.below(site, mean_us)
    }

    fn arrives_at_gateway_us(&mut self, client: usize) -> u64 {
        let at_us = self.now_us + self.client_delay_us(client);
        let last_us = &mut self.connections[client].to_gateway_us;
        *last_us = at_us.max(*last_us);
        *last_us
    }

    fn arrives_at_client_us(&mut self, client: usize) -> u64 {
        let at_us = self.now_us + self.client_delay_us(client);
        let last_us = &mut self.connections[client].to_client_us;
        *last_us = at_us.max(*last_us);
        *last_us
    }

    /// Returns the time at which a paused gateway resumes, or `None` if it is awake or down.
    fn paused_until(&self, client: usize) -> Option<u64> {
        let until_us = self.nodes[self.connections[client].node].paused_until_us;
        (until_us > self.now_us).then_some(until_us)
    }

    pub(super) fn client_connects(&mut self, client: usize, epoch: u32) {
        if self.connections[client].epoch != epoch {
            return;
        }
        if let Some(until_us) = self.paused_until(client) {
            let at_us = until_us.min(self.now_us + REDIAL_US);
            self.queue
                .push(at_us, Event::ClientConnect { client, epoch });
            return;
        }
        let node = self.connections[client].node;
        let now = self.nodes[node].read_clock(self.now_us);
        let info = ClientInfo {
            peer_addr: format!("127.0.0.1:{}", 20_000 + client),
            port: match self.swarm.shard {
                Some(_) if client.is_multiple_of(2) => ClientPort::Direct,
                _ => ClientPort::Data,
            },
            ..ClientInfo::default()
        };
        let life = self.nodes[node].life;
        let session = self.nodes[node]
            .process
            .as_mut()
            .filter(|process| process.serves_from_us <= self.now_us)
            .and_then(|process| process.replica.client_connected(now, info));
        let at_us = self.arrives_at_client_us(client);
        let Some(session) = session else {
            self.queue.push(at_us, Event::ClientGone { client, epoch });
            return;
        };
        self.nodes[node].note_session(session, client);
        let connection = &mut self.connections[client];
        connection.session = Some(session);
        connection.life = life;
        self.queue.push(at_us, Event::ClientUp { client, epoch });
    }

    pub(super) fn client_is_up(&mut self, client: usize, epoch: u32) {
        match self.swarm.shard {
            _ if self.connections[client].epoch != epoch => {}
            Some(_) => self.outside.push(Outside::Connected { client }),
            None => self.with_clients(|clients, scene| clients.connected(client, scene)),
        }
    }

    pub(super) fn client_sends(&mut self, client: usize, epoch: u32, bytes: &[u8]) {
        let connection = &mut self.connections[client];
        let Some(session) = connection.session.filter(|_| connection.epoch == epoch) else {
            return;
        };
        connection.backlog.extend_from_slice(bytes);
        self.feed(client, session);
    }

    /// Passes a client's bytes to the replica, if the replica accepts input.
    fn feed(&mut self, client: usize, session: ClientId) {
        let node = self.connections[client].node;
        let is_awake = self.nodes[node].is_awake(self.now_us);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        if !is_awake {
            // The bytes are fed when the pause ends.
            return;
        }
        if self.connections[client].backlog.is_empty()
            || !process.replica.gateway.client_wants_input(session)
        {
            return;
        }
        let bytes = std::mem::take(&mut self.connections[client].backlog);
        self.input(node, |replica, now| {
            replica.client_received(now, session, &bytes);
        });
    }

    /// Feeds all clients of a node that wakes up.
    pub(super) fn feed_all(&mut self, node: usize) {
        for client in 0..self.connections.len() {
            let connection = &self.connections[client];
            if connection.node == node
                && let Some(session) = connection.session
            {
                self.feed(client, session);
            }
        }
    }

    pub(super) fn client_left(&mut self, node: usize, life: u32, session: ClientId) {
        if self.process(node, life).is_some() {
            self.nodes[node].forget_session(session);
            self.input(node, |replica, _| {
                replica.gateway.client_disconnected(session)
            });
        }
    }

    /// Returns the client of a session, or `None` if the client has left and the node does not know
    /// yet.
    fn client_at(&self, node: usize, session: ClientId) -> Option<usize> {
        let client = self.nodes[node].client_of(session)?;
        let connection = &self.connections[client];
        (connection.node == node && connection.session == Some(session)).then_some(client)
    }

    /// Carries out the client outputs of a node's turn.
    pub(super) fn carry_out_for_clients(&mut self, node: usize, output: &mut Output) {
        for mut witness in output.witnesses.drain(..) {
            if let Some(branches) = &mut self.branches {
                branches.note_position(self.nodes[node].id, witness.client, witness.index);
            }
            witness.index = self.judged_index(node, witness.index);
            if let Some(client) = self.client_at(node, witness.client) {
                self.connections[client].witnesses.push(witness);
            }
        }
        for session in output.flush.drain(..) {
            if let Some(client) = self.client_at(node, session) {
                self.flush(client, session);
            } else if self.operator.has(node, session) {
                self.operator_hears(node, session);
            }
        }
        for session in output.close.drain(..) {
            if let Some(client) = self.client_at(node, session) {
                self.connections[client].is_closing = true;
                self.flush(client, session);
            }
        }
        for session in output.resumed.drain(..) {
            if let Some(client) = self.client_at(node, session) {
                self.feed(client, session);
            }
        }
    }

    /// Sends a client its pending replies.
    fn flush(&mut self, client: usize, session: ClientId) {
        let connection = &self.connections[client];
        let (node, epoch) = (connection.node, connection.epoch);
        let reads_from_us = connection.reads_from_us;
        if connection.session != Some(session) {
            return;
        }
        if reads_from_us > self.now_us {
            self.queue
                .push(reads_from_us, Event::ClientReads { client, epoch });
            return;
        }
        self.nodes[node].store_receipt(Some(session));
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let mut bytes = Vec::new();
        while let piece @ [_, ..] = process.replica.gateway.client_output(session) {
            bytes.extend_from_slice(piece);
            process.replica.gateway.client_written(session, piece.len());
        }
        if !bytes.is_empty() {
            if self.nodes[node].wrong_directory.is_some() {
                self.served_from_wrong_directory(node, &bytes);
                return self.end_session(client);
            }
            let witnesses = std::mem::take(&mut self.connections[client].witnesses);
            self.excuses.note_written(self.nodes[node].id, &witnesses);
            self.note(client as u64, bytes.len() as u64);
            self.note_bytes(&bytes);
            let at_us = self.arrives_at_client_us(client);
            let reply = Box::new(Replies { bytes, witnesses });
            self.queue.push(
                at_us,
                Event::ClientReply {
                    client,
                    epoch,
                    reply,
                },
            );
        }
        if self.connections[client].is_closing {
            self.end_session(client);
        }
    }

    /// The gateway closes a connection.
    fn end_session(&mut self, client: usize) {
        let connection = &mut self.connections[client];
        let (node, epoch) = (connection.node, connection.epoch);
        let Some(session) = connection.session.take() else {
            return;
        };
        self.nodes[node].forget_session(session);
        if let Some(process) = &mut self.nodes[node].process {
            process.replica.gateway.client_disconnected(session);
        }
        let at_us = self.arrives_at_client_us(client);
        self.queue.push(at_us, Event::ClientGone { client, epoch });
    }

    pub(super) fn client_hears(&mut self, client: usize, epoch: u32, reply: Replies) {
        let is_read = self.connections[client].epoch == epoch;
        if self.swarm.shard.is_some() {
            let bytes = reply.bytes;
            return self.outside.push(match is_read {
                true => Outside::Replies { client, bytes },
                false => Outside::Unread { bytes },
            });
        }
        if !is_read {
            return;
        }
        self.with_clients(|clients, scene| {
            clients.received(client, &reply.bytes, &reply.witnesses, scene);
        });
        if let Some(violation) = self.clients.violation() {
            self.fail(violation);
        }
    }

    pub(super) fn client_reads(&mut self, client: usize, epoch: u32) {
        let connection = &self.connections[client];
        let node = connection.node;
        let Some(session) = connection.session.filter(|_| connection.epoch == epoch) else {
            return;
        };
        self.flush(client, session);
        // Flushing the replies makes room for more requests.
        self.input(node, |_, _| {});
    }

    pub(super) fn client_is_gone(&mut self, client: usize, epoch: u32) {
        if self.connections[client].epoch != epoch {
            return;
        }
        self.connections[client].epoch += 1;
        self.connections[client].session = None;
        self.connections[client].backlog.clear();
        self.show_client(client, "cut off");
        match self.swarm.shard {
            Some(_) => self.outside.push(Outside::Disconnected { client }),
            None => self.with_clients(|clients, scene| clients.disconnected(client, scene)),
        }
    }

    /// The process of a node has ended: its clients find their connections reset.
    pub(super) fn drop_clients_of(&mut self, node: usize) {
        self.nodes[node].sessions.clear();
        for client in 0..self.connections.len() {
            let connection = &mut self.connections[client];
            if connection.node != node || connection.session.take().is_none() {
                continue;
            }
            connection.backlog.clear();
            connection.witnesses.clear();
            let epoch = connection.epoch;
            let at_us = self.arrives_at_client_us(client);
            self.queue.push(at_us, Event::ClientGone { client, epoch });
        }
    }

    fn show_client(&mut self, client: usize, text: &str) {
        let node = self.nodes[self.connections[client].node].id;
        self.show(|| TraceKind::Client {
            client,
            node,
            text: text.to_owned(),
        });
    }
}
