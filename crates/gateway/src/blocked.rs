//! The clients that wait: for keys, streams, searches, copies of their writes, or the end of a deferred command.
//!
//! A connection holds the reason as a [`Blocked`]. [`BlockedClients`] finds the connections by their events, and
//! keeps all deadlines in one queue.

mod copies;
mod cut;
pub(crate) mod held;
mod keys;
mod lanes;
mod pops;
mod queries;
mod receipt;
mod streams;

use std::collections::BTreeSet;

use group::{Config, Group, Now, PeerMessage};
use kv::Rejection;
use raft::LogIndex;

use crate::attached::AttachedReplicas;
use crate::client::{AFTER_ENTRY, ClientId, ClientPort, NOBODY, Witness};
use crate::connection::account::Message;
use crate::connection::blocked::{Awaited, Blocked, Deadline};
use crate::connection::{Connections, ReplyEnd};
use crate::outbox::Outbox;
use crate::stats::Stats;

use self::copies::CopyCounts;
use self::held::HeldLine;
use self::keys::KeyWaits;
use self::lanes::LanePops;
use self::queries::QueryWaits;
use self::streams::StreamWaits;

pub use self::receipt::RECEIPT_BYTES_MAX;

/// The indexes of the blocked connections.
#[derive(Debug)]
pub(crate) struct BlockedClients {
    pub(crate) keys: KeyWaits,
    pub(crate) lanes: LanePops,
    pub(crate) held: HeldLine,
    /// The buffer for the encoded receipt.
    receipt: Vec<u8>,
    pub(crate) streams: StreamWaits,
    pub(crate) copies: CopyCounts,
    pub(crate) queries: QueryWaits,
    /// The deferred commands whose event is checked in each turn.
    polled: BTreeSet<ClientId>,
    deadlines: BTreeSet<(Deadline, ClientId)>,
}

impl BlockedClients {
    pub(crate) fn new(config: &Config) -> Self {
        BlockedClients {
            keys: KeyWaits::new(config),
            lanes: LanePops::new(config.incarnation),
            held: HeldLine::default(),
            receipt: Vec::new(),
            streams: StreamWaits::default(),
            copies: CopyCounts::default(),
            queries: QueryWaits::new(),
            polled: BTreeSet::new(),
            deadlines: BTreeSet::new(),
        }
    }

    /// Blocks a client, if it is still connected.
    pub(crate) fn block(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        blocked: Blocked,
        deadline: Option<Deadline>,
    ) {
        // A WAIT that was refused when it ran again has left its wait behind.
        self.release(connections, client);
        let Some(connection) = connections.find_mut(client) else {
            return;
        };
        match &blocked {
            Blocked::Streams { wait, .. } => self.streams.insert(client, wait),
            Blocked::Queries(reply) => {
                (self.queries).extend(reply.open_tickets().map(|it| (it, client)))
            }
            Blocked::Keys(_)
            | Blocked::Copies(_)
            | Blocked::Deferred(
                _,
                Awaited::Deadline | Awaited::Backup | Awaited::Agent | Awaited::Shards,
            ) => {}
            Blocked::Deferred(..) => {
                self.polled.insert(client);
            }
        }
        self.deadlines
            .extend(deadline.map(|deadline| (deadline, client)));
        (connection.wait.blocked, connection.wait.deadline) = (Some(blocked), deadline);
        connection.holdings.outdate();
        connections.schedule_audit(client);
    }

    /// Ends a client's wait without a reply, and returns it.
    pub(crate) fn release(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
    ) -> Option<Blocked> {
        let connection = connections.find_mut(client)?;
        let blocked = connection.wait.blocked.take()?;
        if let Some(deadline) = connection.wait.deadline.take() {
            self.deadlines.remove(&(deadline, client));
        }
        match &blocked {
            Blocked::Keys(_) => {}
            Blocked::Streams { wait, .. } => self.streams.remove(client, wait),
            Blocked::Copies(_) => self.copies.remove(client),
            Blocked::Queries(reply) => {
                (reply.open_tickets()).for_each(|it| _ = self.queries.remove(&it));
                connections.set_open_reply_bytes(client, 0);
            }
            Blocked::Deferred(..) => {
                self.polled.remove(&client);
            }
        }
        Some(blocked)
    }

    /// Ends the wait of a client that leaves, also in the log.
    pub(crate) fn abandon(&mut self, connections: &mut Connections, client: ClientId) {
        self.held.remove(held::Held::Request(client));
        if let Some(Blocked::Keys(wait)) = self.release(connections, client) {
            self.held.remove(held::Held::Claim(wait));
            self.keys.leave(wait);
        }
    }

    /// Takes a client whose deadline has passed. It stays blocked until the caller answers it.
    pub(crate) fn take_overdue(&mut self, local_us: u64, log_ms: u64) -> Option<ClientId> {
        // `NOBODY` sorts after every client, and the log's times after all local ones.
        let end = |deadline| (deadline, NOBODY);
        let local = self.deadlines.range(..end(Deadline::Local(local_us)));
        let log = end(Deadline::Local(u64::MAX))..end(Deadline::Log(log_ms));
        let log = self.deadlines.range(log);
        let overdue = *local.chain(log).next()?;
        self.deadlines.remove(&overdue);
        Some(overdue.1)
    }

    /// Returns the clients whose deferred command must be checked.
    #[inline]
    pub(crate) fn polled(&self) -> &BTreeSet<ClientId> {
        &self.polled
    }
}

/// The parts of a node that ending a wait needs.
pub(crate) struct Blocking<'a> {
    pub(crate) blocked: &'a mut BlockedClients,
    pub(crate) connections: &'a mut Connections,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) reports: &'a mut relay::Reports,
    pub(crate) stats: &'a mut Stats,
    pub(crate) messages: &'a mut Vec<(raft::NodeId, PeerMessage)>,
    pub(crate) attached: &'a AttachedReplicas,
    pub(crate) config: &'a Config,
    pub(crate) now: Now,
    pub(crate) group: &'a Group,
}

impl Blocking<'_> {
    /// Answers a client that waits for keys or streams, which ends its run.
    fn answer(
        &mut self,
        client: ClientId,
        message: &mut Message,
        rejection: Option<&Rejection>,
        is_silent: bool,
    ) {
        let reply = message.bytes();
        let blocked = self.blocked.release(self.connections, client);
        let Some(connection) = self.connections.find_mut(client) else {
            return;
        };
        let has_moved = matches!(rejection, Some(Rejection::Moved { .. }));
        if has_moved && connection.info.port == ClientPort::Data && !is_silent {
            // The wait is older than the shards. The relay takes its request now.
            let resolved = match blocked {
                Some(Blocked::Streams { wait, .. }) => Some(wait.args),
                _ => None,
            };
            connection.repeat_blocking_request(resolved);
            return self.connections.wake(client);
        }
        let offset = connection.output.end();
        if connection.may_have_pops {
            (self.blocked).pop_answered(client, ReplyEnd::of(reply, offset + reply.len() as u64));
        }
        let index = LogIndex(self.group.store().applied());
        if reply.starts_with(b"-")
            && !(connection.uses_marks() && rejection.is_some_and(Rejection::is_elsewhere))
            && let Some(spec) = connection.last_command
        {
            self.stats.count_late_error(spec.id, reply);
        }
        connection.last_logged = index;
        connection.end_run();
        let has_input = !connection.input.pending().is_empty();
        if buggify::ENABLED && !is_silent {
            let order = AFTER_ENTRY;
            self.connections.add_witness(Witness {
                client,
                offset,
                index,
                order,
            });
        }
        match is_silent {
            true => self.connections.flush(client),
            false => self.connections.send(client, message),
        }
        if has_input {
            self.connections.wake(client);
        }
    }
}
