//! The clients of this node that have used the relay, and the events that concern them.

use std::collections::{BTreeMap, BTreeSet};

use kv::ScriptDigest;
use kv::routing::Need;

use crate::channel::{self, Context, Control, Frame, Packet, Place};
use crate::client::{Client, Shared};
use crate::gateways::{Ended, Gateways};
use crate::job::{Job, Operation};
use crate::routes::Routes;
use crate::scripts::Scripts;

/// The interval of the work that only time brings.
const TICK_US: u64 = 5_000;

/// The sessions of the relay's clients. `K` names one.
pub trait Clients<K> {
    /// Adds the reply to a client's oldest request.
    fn deliver(&mut self, client: K, reply: &[u8]);

    /// Notes that some requests are answered, so that later ones may start.
    fn resume(&mut self, client: K, is_idle: bool);

    /// Returns true if a client must read its replies before it gets more.
    fn is_behind(&self, client: K) -> bool;

    /// Returns the bytes of replies that a client has been given, and has not read.
    fn unread_bytes(&self, _client: K) -> usize {
        0
    }

    /// Reports the bytes of requests and replies that the relay holds for a client.
    fn note_held(&mut self, _client: K, _bytes: usize) {}

    /// Returns the size above which the replies that wait for one client are given up.
    fn reply_bytes_max(&self) -> usize;

    /// Disconnects a client once its output is written.
    fn close(&mut self, client: K);
}

/// A request with the facts of its session.
pub struct Request<'a> {
    pub operation: Operation<'a>,
    /// `None` for a command that is split.
    pub need: Option<Need>,
    /// True if the session has watched keys from earlier requests.
    pub has_watches: bool,
    /// `None` if the client has a request in flight, and so the same context.
    pub context: Option<Context>,
    /// Finds a script in this node's own shard.
    pub source_of: &'a dyn Fn(&ScriptDigest) -> Option<Vec<u8>>,
}

impl Request<'_> {
    /// Returns true if no later request of the client may start before this one is answered.
    pub fn runs_alone(&self) -> bool {
        Job::runs_alone(&self.operation, self.need)
    }
}

/// See the [crate] documentation. Call [`Relay::poll`] after each group of inputs, and at each tick.
#[derive(Debug)]
pub struct Relay<K> {
    clients: BTreeMap<K, Client<K>>,
    shared: Shared<K>,
    /// The clients that have had news since the last poll, and those that wait for time or for credit.
    touched: BTreeSet<K>,
    waiting: BTreeSet<K>,
    /// The number of clients with requests in flight.
    busy_count: usize,
    tick_us: u64,
    packets: Vec<(String, Packet)>,
}

impl<K: Copy + Ord> Relay<K> {
    /// `random` must differ between processes.
    pub fn new(random: u64) -> Self {
        Relay {
            clients: BTreeMap::new(),
            shared: Shared {
                gateways: Gateways::new(random),
                routes: Routes::default(),
                scripts: Scripts::default(),
                connections: BTreeMap::new(),
                last_connection: 0,
            },
            touched: BTreeSet::new(),
            waiting: BTreeSet::new(),
            busy_count: 0,
            tick_us: 0,
            packets: Vec::new(),
        }
    }

    /// Returns true if any client has a request in flight.
    pub fn is_busy(&self) -> bool {
        self.busy_count > 0
    }

    /// Returns true if [`Relay::poll`] has work without further input.
    pub fn has_work(&self) -> bool {
        !self.touched.is_empty()
    }

    /// Returns the bytes in the channels' buffers. [`Clients::note_held`] reports those of each client.
    pub fn held_bytes(&self) -> usize {
        self.shared.gateways.held_bytes()
    }

    /// Returns true if a client has an inner connection, on which it may have written.
    pub fn is_connected(&self, client: K) -> bool {
        let client = self.clients.get(&client);
        client.is_some_and(|client| !client.connected_shards().is_empty())
    }

    /// Starts a request. Returns false if it must wait for [`Clients::resume`].
    pub fn start(&mut self, place: &Place<'_>, key: K, request: Request<'_>) -> bool {
        let shared = &mut self.shared;
        shared.routes.follow(place.state);
        let client = self.clients.entry(key).or_insert_with(|| Client::new(key));
        if !client.may_start(&shared.routes, request.runs_alone()) {
            return false;
        }
        if client.is_idle() {
            let context = request.context.unwrap_or_default();
            client.follow_session(shared, context, request.has_watches);
            self.busy_count += 1;
            // The request may end at once.
            self.touched.insert(key);
        }
        let operation = (&request.operation, request.need);
        client.start(
            (shared, place),
            operation,
            request.has_watches,
            request.source_of,
        );
        true
    }

    /// Notes that a client has read all its replies, so that more may come.
    pub fn client_has_read(&mut self, key: K) {
        if self.waiting.remove(&key) {
            self.touched.insert(key);
        }
    }

    /// Forgets a client that has left. Its writes in flight may still take effect.
    pub fn remove(&mut self, key: K) {
        if let Some(mut client) = self.clients.remove(&key) {
            self.busy_count -= usize::from(!client.is_idle());
            client.close_all(&mut self.shared);
        }
    }

    /// Takes an endpoint's packet.
    pub fn receive(&mut self, place: &Place<'_>, packet: Packet) {
        let id = packet.id;
        let frames = match self
            .shared
            .gateways
            .receive(place, packet, &mut self.packets)
        {
            Ok(frames) => frames,
            Err(ended) => return self.end_channel(ended, place.now_us),
        };
        for (connection, frame) in channel::frames(&frames) {
            if frame == Frame::Control(Control::Bye) {
                self.shared.gateways.end(id, place.now_us);
                return self.end_channel(Ended { id, is_clean: true }, place.now_us);
            }
            let key = self.shared.connections.get(&connection).map(|it| it.0);
            let Some((key, client)) = key.and_then(|it| Some((it, self.clients.get_mut(&it)?)))
            else {
                continue;
            };
            self.touched.insert(key);
            let shared = &mut self.shared;
            match frame {
                Frame::Data(bytes) => client.receive(shared, place, connection, bytes),
                Frame::Control(Control::Closed { is_clean }) => {
                    client.lose(shared, place.now_us, connection, is_clean);
                }
                Frame::Control(Control::Ask) => {
                    if let Some(outbound) = shared.gateways.get(id) {
                        outbound.channel.push(connection, &Control::Here);
                    }
                }
                Frame::Control(_) => {}
            }
        }
    }

    /// Notes that the link to a peer address has broken. `is_gone` is true if no process listens there.
    pub fn link_broken(&mut self, address: &str, is_gone: bool, now_us: u64) {
        if let Some(ended) = self.shared.gateways.link_broken(address, is_gone, now_us) {
            self.end_channel(ended, now_us);
        }
    }

    /// Delivers replies, and repeats bounced requests. Returns the packets to send, each with a peer address.
    pub fn poll(
        &mut self,
        place: &Place<'_>,
        sessions: &mut impl Clients<K>,
    ) -> Vec<(String, Packet)> {
        self.shared.routes.follow(place.state);
        if place.now_us >= self.tick_us {
            self.tick_us = place.now_us + TICK_US;
            for ended in self.shared.gateways.expire(place, &mut self.packets) {
                self.end_channel(ended, place.now_us);
            }
            self.touched.append(&mut self.waiting);
        }
        for key in std::mem::take(&mut self.touched) {
            self.advance(place, key, sessions);
        }
        self.shared.gateways.transmit(place, &mut self.packets);
        std::mem::take(&mut self.packets)
    }

    fn advance(&mut self, place: &Place<'_>, key: K, sessions: &mut impl Clients<K>) {
        let Some(client) = self.clients.get_mut(&key) else {
            return;
        };
        let mut has_delivered = false;
        client.advance(&mut self.shared, place, |reply| {
            sessions.deliver(key, reply);
            has_delivered = true;
        });
        sessions.note_held(key, client.held_bytes());
        if has_delivered {
            self.busy_count -= usize::from(client.is_idle());
            sessions.resume(key, client.is_idle());
        }
        let is_too_large = client.undelivered_bytes() > sessions.reply_bytes_max();
        if is_too_large {
            tracing::warn!(
                "a client asks other shards for more than fits into memory, and is disconnected"
            );
        }
        if is_too_large || (client.is_doomed() && client.is_idle()) {
            sessions.close(key);
            return self.remove(key);
        }
        if client.is_joining() {
            self.touched.insert(key);
        }
        if !sessions.is_behind(key) && !client.must_read(sessions.unread_bytes(key)) {
            client.give_credit(&mut self.shared);
        }
        if client.needs_tick() {
            self.waiting.insert(key);
        }
    }

    fn end_channel(&mut self, ended: Ended, now_us: u64) {
        let connections = self.shared.connections.iter();
        let lost = connections.filter(|(_, (_, channel))| *channel == ended.id);
        let lost: Vec<(u64, K)> = lost.map(|(id, (key, _))| (*id, *key)).collect();
        for (id, key) in lost {
            if let Some(client) = self.clients.get_mut(&key) {
                client.lose(&mut self.shared, now_us, id, ended.is_clean);
                self.touched.insert(key);
            }
        }
    }
}
