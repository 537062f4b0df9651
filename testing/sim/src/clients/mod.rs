//! The simulated clients. They speak RESP like any program, and record their requests and replies.
//!
//! A client has one connection to one node. It acts at random times: an *act* sends one request, or
//! a pipeline, in one piece. If a reply does not come in time, or the connection breaks, its open
//! operations get an unknown outcome, and the client goes to another node.
//!
//! # Keys
//!
//! The first letter of a key tells what is done to it, so that checkers can treat each kind by its
//! own rules:
//!
//! | prefix | commands |
//! | --- | --- |
//! | `r` | registers: `SET`, `SET .. XX`, `SET .. GET`, `SETNX`, `GETSET`, `MSET`, `DEL`, `GET` |
//! | `n` | counters: `INCR` and `INCRBY`, or `DECR` and `DECRBY`, and `GET`; an `INCRBY` of a word that is no number |
//! | `a` | lists of tokens: `APPEND key token,`, `GET` |
//! | `w` | compare and set: `WATCH`, `SET`, `GET` (see [`crate::history`]) |
//! | `t` | keys that expire: `SET .. PX`, `PEXPIRE`, `PTTL`, `PERSIST`, `GET` |
//! | `p` | channels: `PUBLISH` |
//! | `l` | lists that only grow: `RPUSH key token`, `LRANGE` |
//! | `L`, `H`, `S`, `Z`, `X` | lists, hashes, sets, sorted sets, streams |
//! | `U`, `B`, `P`, `G` | sets for `SPOP`, bitmaps, HyperLogLogs, positions |
//! | `k`, `b` | strings and bitmaps for writes that come near a budget: `MSET`, `SETBIT`, `DEL` |
//! | `q`, `y`, `g` | queues for blocking commands: lists, sorted sets, streams with a group |
//! | `feed`, `m` | change feeds, and the keys that their followers write and flush; not in the history |
//! | `d:`, `e:` | the documents of searchers, who have a history of their own |
//!
//! The same key in another database is another key: in the history, `r1` of database 9 is `r1@9`.
//! Every value written is a *token* that no other write carries (some have a tail of `x` behind
//! a dot); so are messages. Keys of the kind `a` go out of use when they are long, and new ones take
//! their place: reading a list costs its length.
//!
//! Transactions and scripts mix `r` and `n`, or the capital letters, or queues, or are of `a` or `l` alone.
//! Those on `k` and `b` first change other keys, or publish. Transactions that are
//! discarded, or refused because a command in them is, are operations that certainly failed.

mod client;
mod commands;
mod connection;
pub(crate) mod dice;
pub(crate) mod feeds;
mod optimistic;
pub(crate) mod script;
pub(crate) mod searches;
pub(crate) mod workload;

#[cfg(test)]
mod tests;

use gateway::Witness;
use raft::NodeId;

use crate::clients::client::{Client, Role};
use crate::clients::connection::{Expect, Pending};
use crate::clients::workload::Workload;
use crate::history::{History, Operation, Outcome, Position};
use crate::judges::Violation;
use crate::profile::Profile;
use crate::report::{FaultClass, FaultCounts};
use crate::tape::{Site, SiteKind, Tape};

pub use self::feeds::Reading;

/// The property that [`Clients::violation`] is about: every request has its reply, in order.
pub const PROPERTY: &str = "replies";

/// A client's request to the world. The world carries out each client's actions in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to a node. Answered by [`Clients::connected`] or [`Clients::disconnected`].
    Connect {
        /// The client.
        client: usize,
        /// The node.
        node: NodeId,
    },
    /// Send bytes on the connection.
    Send {
        /// The client.
        client: usize,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Close the connection, or give up connecting. No further event of this connection may reach
    /// the client.
    Disconnect {
        /// The client.
        client: usize,
    },
    /// Call [`Clients::wake`] at a time.
    Wake {
        /// The client.
        client: usize,
        /// The time of the call.
        at_us: u64,
    },
}

/// The clients' inputs from the world, and their outputs to it.
pub struct Scene<'a> {
    /// The time.
    pub now_us: u64,
    /// The source of choices.
    pub tape: &'a mut Tape,
    /// The record of operations.
    pub history: &'a mut History,
    /// The fault counters.
    pub faults: &'a mut FaultCounts,
    /// The actions that the world must carry out.
    pub actions: &'a mut Vec<Action>,
    /// Operations that ended in this call.
    pub answered: &'a mut Vec<usize>,
}

/// All clients of a run.
#[derive(Debug)]
pub struct Clients {
    clients: Vec<Client>,
    shared: Shared,
}

/// State that all clients share.
#[derive(Debug)]
pub(crate) struct Shared {
    workload: Workload,
    /// The number of nodes.
    nodes: usize,
    /// No new operations.
    settled: bool,
    /// The number of sent or planned operations that have not ended.
    open: usize,
    /// The end of the current load burst.
    burst_until_us: u64,
    /// The first protocol violation in the replies.
    violation: Option<Violation>,
    /// The answered reads of change feeds.
    readings: Vec<Reading>,
    /// The operations of the searchers.
    searches: History,
}

impl Shared {
    /// Records the end of a request, if it is an operation.
    fn complete(
        &mut self,
        scene: &mut Scene<'_>,
        pending: Pending,
        outcome: Outcome,
        position: Option<Position>,
    ) {
        let Some(op) = pending.op else { return };
        self.open -= 1;
        if pending.expect == Expect::Search {
            return self.searches.complete(scene.now_us, op, outcome, position);
        }
        scene.history.complete(scene.now_us, op, outcome, position);
        self.workload.learn(&scene.history.operations[op]);
        scene.answered.push(op);
    }
}

impl Clients {
    /// Makes the values long enough to spill.
    pub(crate) fn fit_spilling(&mut self) {
        self.shared.workload.fit_spilling();
    }

    /// Returns true if some clients create change feeds.
    pub(crate) fn has_feeds(&self) -> bool {
        self.shared.workload.feeds.followers > 0
    }

    /// Draws the number of clients and their workload.
    pub fn new(profile: Profile, nodes: usize, tape: &mut Tape) -> Clients {
        Clients::with_workload(Workload::draw(profile, tape), nodes, tape)
    }

    fn with_workload(workload: Workload, nodes: usize, tape: &mut Tape) -> Clients {
        let first_follower = workload.clients + workload.consumers;
        let first_searcher = first_follower + workload.feeds.followers;
        let role = |client: usize| match client.checked_sub(first_follower) {
            Some(_) if client >= first_searcher => Role::Searcher,
            Some(number) => Role::Follower(workload.feeds.follower(number)),
            None if client < workload.clients => Role::Worker,
            None => Role::Consumer,
        };
        let clients = (0..first_searcher + workload.searchers.count)
            .map(|client| Client::new(client, role(client), nodes, tape, &workload))
            .collect();
        Clients {
            clients,
            shared: Shared {
                workload,
                nodes,
                settled: false,
                open: 0,
                burst_until_us: 0,
                violation: None,
                readings: Vec::new(),
                searches: History::default(),
            },
        }
    }

    /// Returns the number of clients. Those that [`Clients::final_reads`] added are the last.
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// Returns true if there are no clients, which never happens.
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// The run begins.
    pub fn begin(&mut self, scene: &mut Scene<'_>) {
        for client in &mut self.clients {
            client.connect(scene);
            client.schedule(scene);
        }
    }

    /// Wakes a client at the time it asked for. Early and repeated calls do nothing.
    pub fn wake(&mut self, client: usize, scene: &mut Scene<'_>) {
        let begins_burst = self.clients[client].wake(&mut self.shared, scene);
        self.clients[client].schedule(scene);
        if begins_burst {
            self.burst(client, scene);
        }
    }

    /// Tells a client that its connection is established.
    pub fn connected(&mut self, client: usize, scene: &mut Scene<'_>) {
        let client = &mut self.clients[client];
        client.connected(&mut self.shared, scene);
        client.schedule(scene);
    }

    /// The connection was refused, or broke. Its open operations get an unknown outcome.
    pub fn disconnected(&mut self, client: usize, scene: &mut Scene<'_>) {
        let client = &mut self.clients[client];
        client.disconnected(&mut self.shared, scene);
        client.schedule(scene);
    }

    /// Delivers reply bytes in order, with the witnesses of their log positions. A witness comes no
    /// later than the last byte of its reply.
    pub fn received(
        &mut self,
        client: usize,
        bytes: &[u8],
        witnesses: &[Witness],
        scene: &mut Scene<'_>,
    ) {
        let made = witnesses.iter().map(|witness| {
            let position = Position {
                index: witness.index.0,
                order: witness.order,
            };
            (witness.offset, position)
        });
        self.take(client, bytes, made, scene);
    }

    /// Delivers reply bytes, with each witness as an offset and a position.
    fn take(
        &mut self,
        client: usize,
        bytes: &[u8],
        made: impl IntoIterator<Item = (u64, Position)>,
        scene: &mut Scene<'_>,
    ) {
        let client = &mut self.clients[client];
        client.received(bytes, made, &mut self.shared, scene);
        client.schedule(scene);
    }

    /// Stops new operations. Open ones end by their deadlines.
    pub fn settle(&mut self, scene: &mut Scene<'_>) {
        self.shared.settled = true;
        for client in &mut self.clients {
            client.settle();
            client.schedule(scene);
        }
    }

    /// Returns the number of open operations.
    pub fn open_operations(&self) -> usize {
        self.shared.open
    }

    /// A fresh client writes a key through a node, and then reads every key. Counts as open until
    /// all are read, or given up.
    pub fn final_reads(&mut self, node: NodeId, scene: &mut Scene<'_>) {
        let keys = self.shared.workload.touched();
        self.shared.open += keys.len();
        let index = self.clients.len();
        let role = Role::Reader { node, keys };
        let nodes = self.shared.nodes;
        let workload = &self.shared.workload;
        let mut client = Client::new(index, role, nodes, scene.tape, workload);
        client.connect(scene);
        client.schedule(scene);
        self.clients.push(client);
    }

    /// The first of the operations of [`Clients::final_reads`] that was not served.
    pub fn final_failure<'h>(&'h self, history: &'h History) -> Option<&'h Operation> {
        let is_final = |process: u32| self.clients[process as usize].is_reader();
        let searches = &self.shared.searches.operations;
        searches
            .iter()
            .chain(&history.operations)
            .rev()
            .find(|operation| {
                is_final(operation.process) && !matches!(operation.outcome, Outcome::Done(_))
            })
    }

    /// Returns the first protocol violation: invalid RESP, an unrequested reply, or a reply that
    /// does not fit its command.
    pub fn violation(&self) -> Option<Violation> {
        self.shared.violation.clone()
    }

    /// Returns the answered reads of change feeds.
    pub fn readings(&self) -> &[Reading] {
        &self.shared.readings
    }

    /// Returns the operations of the searchers.
    pub fn searches(&self) -> &History {
        &self.shared.searches
    }

    /// Load is multiplied for a while: all clients act sooner.
    fn burst(&mut self, by: usize, scene: &mut Scene<'_>) {
        scene.faults.add(FaultClass::Burst);
        let site = Site::new(SiteKind::ClientChoice, client::site::BURST + by);
        let length_us = scene.tape.between(site, 200_000, 1_500_000);
        self.shared.burst_until_us = scene.now_us + length_us;
        for client in &mut self.clients {
            client.hurry(scene.now_us);
            client.schedule(scene);
        }
    }
}
