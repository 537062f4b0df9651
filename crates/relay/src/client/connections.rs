//! A client's inner connections: opening, sending, credit and closing.

use std::collections::VecDeque;

use bytes::BytesMut;
use resp::Encoder;
use shards::{ShardId, Status};

use crate::channel::{CREDIT_BYTES, Control, Place};
use crate::job::{Kind, Stage, Target, rewrite};
use crate::replies::Walk;
use crate::routes::Routes;

use super::{Client, Shared};

/// While a client's finished replies exceed this, only those of its oldest job may come.
const WAITING_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The beginning of the replies to the first part in flight.
    pub(super) bytes: BytesMut,
    pub(super) walk: Option<Walk>,
    /// The bytes that have come since the last credit.
    pub(super) uncredited: u64,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) shard: ShardId,
    channel: u64,
    /// The job's number and the index of each part in flight, the oldest first.
    pub(super) sent: VecDeque<(u64, usize)>,
    /// The time at which the last part was sent.
    pub(super) sent_us: u64,
    pub(super) inbox: Inbox,
    has_context: bool,
    pub(super) is_watching: bool,
    /// True if its gateway has answered `UNCERTAIN`. Only that gateway can keep later writes behind that one.
    pub(super) is_pinned: bool,
}

impl Connection {
    pub(super) fn partial_bytes(&self) -> usize {
        self.inbox.bytes.len()
    }

    pub(super) fn needs_credit(&self) -> bool {
        self.inbox.uncredited >= CREDIT_BYTES / 4
    }

    pub(super) fn outdate(&mut self) {
        self.has_context = false;
    }
}

impl<K: Copy> Client<K> {
    pub(super) fn shard_of(&self, routes: &Routes, (job, part): (usize, usize)) -> ShardId {
        match self.jobs[job].parts[part].target {
            Target::Slot(slot) => routes.owner(slot),
            Target::Shard(shard) => shard,
        }
    }

    /// Sends a part. It bounces if its shard has no known node.
    pub(super) fn send(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        (job, part): (usize, usize),
        is_repeated: bool,
    ) {
        let (kind, shard) = (
            self.jobs[job].kind,
            self.shard_of(&shared.routes, (job, part)),
        );
        let is_for_shard = matches!(self.jobs[job].parts[part].target, Target::Shard(_));
        if is_for_shard && place.state.roster().status(shard) == Some(Status::Removed) {
            // The shard has left since the job began, so it adds nothing to the reply.
            return self.finish((job, part), Vec::new());
        }
        let index = match kind {
            Kind::Transaction { has_watches: true } => match self.watching_connection() {
                Some(index) => Some(index),
                None => {
                    let mut null = Vec::new();
                    Encoder::new(&mut null, self.protocol()).null_array();
                    return self.finish((job, part), null);
                }
            },
            _ => self.connect(shared, place, shard),
        };
        let connection = index.map(|index| &mut self.connections[index]);
        let found = connection.and_then(|it| Some((shared.gateways.get(it.channel)?, it)));
        let Some((outbound, connection)) = found else {
            self.bounced_count += 1;
            return;
        };
        let is_write = self.jobs[job].is_write;
        let (channel, sent) = (&mut outbound.channel, &mut self.jobs[job].parts[part]);
        if !std::mem::replace(&mut connection.has_context, true) {
            channel.push(connection.id, &Control::Open(self.context.clone()));
            channel.push(connection.id, &Control::UseMarks);
        }
        if let Some(wanted) = &sent.wanted {
            channel.push(connection.id, &Control::Cover((**wanted).clone()));
        }
        let adapted = match kind {
            Kind::Blocking(since_us, rule) if is_repeated => {
                rewrite::with_less_time(&sent.request, rule, (place.now_us - since_us) / 1_000)
            }
            Kind::Script {
                digest,
                has_source: false,
            } => {
                let source = shared.scripts.source_for(&digest, shard);
                source.map(|source| rewrite::with_source(&sent.request, source, is_write))
            }
            _ => None,
        };
        channel.push_data(connection.id, adapted.as_ref().unwrap_or(&sent.request));
        sent.is_adapted = adapted.is_some();
        connection
            .sent
            .push_back((self.first_job + job as u64, part));
        (sent.stage, connection.sent_us) = (Stage::Sent, place.now_us);
        self.sent_count += 1;
    }

    /// Returns the connection that has all of the client's watches.
    fn watching_connection(&self) -> Option<usize> {
        let mut watching =
            (0..self.connections.len()).filter(|at| self.connections[*at].is_watching);
        let first = watching.next().filter(|_| !self.has_lost_watch);
        first.filter(|_| watching.next().is_none())
    }

    /// Returns the connection to a shard. An idle one changes to the best node.
    fn connect(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        shard: ShardId,
    ) -> Option<usize> {
        let known = self.connections.iter().position(|it| it.shard == shard);
        let is_bound = |it: &Connection| !it.sent.is_empty() || it.is_watching || it.is_pinned;
        if known.is_some_and(|index| is_bound(&self.connections[index])) {
            return known;
        }
        let channel = shared.gateways.choose(place, shard)?;
        if known.is_some_and(|index| self.connections[index].channel == channel) {
            return known;
        }
        self.close_where(shared, |it| it.shard == shard);
        shared.gateways.get(channel)?.connection_count += 1;
        shared.last_connection += 1;
        let id = shared.last_connection;
        shared.connections.insert(id, (self.key, channel));
        self.connections.push(Connection {
            id,
            shard,
            channel,
            sent: VecDeque::new(),
            sent_us: place.now_us,
            inbox: Inbox::default(),
            has_context: false,
            is_watching: false,
            is_pinned: false,
        });
        Some(self.connections.len() - 1)
    }

    /// Lets more replies come, unless the client is behind with reading.
    pub(crate) fn give_credit(&mut self, shared: &mut Shared<K>) {
        for connection in self.connections.iter_mut().filter(|it| it.needs_credit()) {
            let is_awaited = connection
                .sent
                .front()
                .is_none_or(|it| it.0 == self.first_job);
            // Bounced parts are sent again only when all others are answered.
            let may_come =
                is_awaited || self.bounced_count > 0 || self.reply_bytes < WAITING_BYTES_MAX;
            if may_come && let Some(outbound) = shared.gateways.get(connection.channel) {
                let bytes = std::mem::take(&mut connection.inbox.uncredited);
                outbound
                    .channel
                    .push(connection.id, &Control::Credit(bytes));
            }
        }
    }

    pub(crate) fn close_all(&mut self, shared: &mut Shared<K>) {
        self.close_where(shared, |_| true);
    }

    /// Closes connections. The caller deals with their parts in flight.
    pub(super) fn close_where(
        &mut self,
        shared: &mut Shared<K>,
        selects: impl Fn(&Connection) -> bool,
    ) {
        for connection in self.connections.extract_if(.., |it| selects(it)) {
            self.is_doomed |= connection.is_pinned;
            shared.connections.remove(&connection.id);
            if let Some(outbound) = shared.gateways.get(connection.channel) {
                outbound.connection_count -= 1;
                outbound.channel.push(connection.id, &Control::Close);
            }
        }
    }
}
