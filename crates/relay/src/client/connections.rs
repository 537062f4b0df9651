//! A client's inner connections: opening, sending, credit and closing.

use std::collections::VecDeque;

use bytes::BytesMut;
use resp::ReplyScanner;
use shards::ShardId;

use crate::channel::{CREDIT_BYTES, Control, Place};
use crate::job::{Attempt, Join, Kind, Path};
use crate::lane::PartId;

use super::pipeline::At;
use super::{Client, Shared};

/// While a client's finished replies exceed this, only those of its oldest job may come.
const WAITING_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The beginning of the replies to the first part in flight.
    pub(super) bytes: BytesMut,
    pub(super) scanner: Option<ReplyScanner>,
    /// The bytes that have come since the last credit.
    pub(super) uncredited: u64,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) shard: ShardId,
    pub(super) channel: u64,
    /// The parts in flight, the oldest first.
    pub(super) sent: VecDeque<PartId>,
    /// The time at which the last part was sent.
    pub(super) sent_us: u64,
    pub(super) inbox: Inbox,
    pub(super) has_context: bool,
    /// True if its session holds watches, as that of a pinned connection does.
    pub(super) is_watching: bool,
    /// True if its gateway has answered `UNCERTAIN`. Only that gateway can keep later writes behind that one.
    pub(super) is_pinned: bool,
    /// True if its session tracks keys for the client's cache.
    pub(super) is_tracked: bool,
}

impl Connection {
    /// Returns true if the client's next request for this shard must use this connection.
    pub(super) fn is_bound(&self) -> bool {
        !self.sent.is_empty() || self.is_watching || self.is_pinned
    }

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

impl<K: Copy + Ord> Client<K> {
    /// Sends a part on the connection with this index. With `takes_watches`, the session hands their versions over.
    pub(super) fn transmit(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (index, takes_watches): (usize, bool),
        at: At,
        adapted: Option<Vec<u8>>,
    ) {
        self.open(shared, place, index);
        let connection = &mut self.connections[index];
        let Some(outbound) = shared.gateways.get(connection.channel) else {
            return;
        };
        let (job, part) = (&self.jobs[at.0], at.1);
        let (kind, is_reversed) = (job.kind, job.is_reversed);
        if let Join::Joint(read) = &job.join
            && let Some(control) = read.control(part, job.parts.len())
        {
            outbound.channel.push(connection.id, &control);
        }
        let (channel, sent) = (&mut outbound.channel, &job.parts[part]);
        if let (Some(wanted), Join::Cover(cover)) = (&sent.wanted, &job.join) {
            (cover.controls(wanted)).for_each(|control| channel.push(connection.id, &control));
        } else if let Some(wanted) = &sent.wanted {
            channel.push(connection.id, &Control::Share((**wanted).clone()));
        } else if takes_watches {
            channel.push(connection.id, &Control::Watches);
        } else if matches!(kind, Kind::Copies)
            && let Some(index) = self.written.index(connection.shard, place.state.roster())
        {
            channel.push(connection.id, &Control::Written(index));
        }
        // A note follows the first reply, or is a part of it. A confirmation has no request, and only its note.
        let has_note = sent.wanted.is_some() || takes_watches || sent.request.is_empty();
        let reversed = self.tracking.as_ref().filter(|_| is_reversed && !has_note);
        if let Some(tracking) = reversed {
            channel.push_data(connection.id, tracking.reversal());
        }
        channel.push_data(connection.id, adapted.as_ref().unwrap_or(&sent.request));
        connection.sent.push_back(self.jobs.id(at));
        connection.sent_us = place.now_us;
        if matches!(kind, Kind::Blocking(..)) && job.is_write {
            // A session does not report that a pop waits.
            shared.lanes.out.blocked.push(self.key);
        }
        let attempt = Attempt {
            is_adapted: adapted.is_some(),
            has_reversal: reversed.is_some(),
            has_watches: takes_watches,
        };
        self.jobs.send(at, Path::Session(connection.shard), attempt);
    }

    /// Gives a connection's session the client's context, unless it has that already.
    #[inline]
    pub(super) fn open(&mut self, shared: &mut Shared<K>, place: &Place<'_>, index: usize) {
        let track = self
            .tracking
            .is_some()
            .then(|| self.begin_tracking(place, index));
        let (track, connection) = (track.flatten(), &mut self.connections[index]);
        if (!connection.has_context || track.is_some())
            && let Some(outbound) = shared.gateways.get(connection.channel)
        {
            if !std::mem::replace(&mut connection.has_context, true) {
                (outbound.channel).push(connection.id, &Control::Open(self.context.clone()));
                outbound.channel.push(connection.id, &Control::UseMarks);
            }
            if let Some(track) = track {
                outbound.channel.push(connection.id, &track);
                outbound.has_tracking = true;
            }
        }
    }

    /// Returns the connection to a shard. An idle one changes to the best node.
    pub(super) fn connect(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        shard: ShardId,
    ) -> Option<usize> {
        let known = self.connections.iter().position(|it| it.shard == shard);
        if known.is_some_and(|index| self.connections[index].is_bound()) {
            return known;
        }
        let channel = shared.gateways.choose(place, shard)?;
        if known.is_some_and(|index| self.connections[index].channel == channel) {
            return known;
        }
        self.close_where(shared, |it| it.shard == shard);
        shared.gateways.get(channel)?.connection_count += 1;
        let id = shared.gateways.new_connection(self.row);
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
            is_tracked: false,
        });
        Some(self.connections.len() - 1)
    }

    /// Returns the index of a connection, unless that is closed.
    #[inline]
    pub(crate) fn find_connection(&self, channel: u64, id: u64) -> Option<usize> {
        (self.connections.iter()).position(|it| (it.id, it.channel) == (id, channel))
    }

    /// Returns the id of a connection on a channel.
    pub(crate) fn connection_on(&self, channel: u64) -> Option<u64> {
        Some(self.connections.iter().find(|it| it.channel == channel)?.id)
    }

    /// Returns the shard of a connection that waits only for reads, which any node there could answer.
    pub(crate) fn shard_of_reads(&self, id: u64) -> Option<ShardId> {
        let connection = self.connections.iter().find(|it| it.id == id)?;
        let reads = |id: &PartId| !self.jobs[self.jobs.at(*id).0].is_write;
        let is_free =
            !connection.is_watching && !connection.is_pinned && connection.partial_bytes() == 0;
        (is_free && !connection.sent.is_empty() && connection.sent.iter().all(reads))
            .then_some(connection.shard)
    }

    /// Lets more replies come, unless the client is behind with reading.
    pub(crate) fn give_credit(&mut self, shared: &mut Shared<K>) {
        for connection in self.connections.iter_mut().filter(|it| it.needs_credit()) {
            let is_awaited = connection
                .sent
                .front()
                .is_none_or(|it| self.jobs.at(*it).0 == 0);
            // A round sends nothing to a shard before that has answered all parts.
            let may_come = is_awaited
                || self.jobs.counts().reply_bytes < WAITING_BYTES_MAX
                || self.jobs.is_stalled();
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
            self.changes.is_everything |= connection.is_tracked;
            if let Some(outbound) = shared.gateways.get(connection.channel) {
                outbound.connection_count -= 1;
                outbound.channel.push(connection.id, &Control::Close);
            }
        }
    }
}
