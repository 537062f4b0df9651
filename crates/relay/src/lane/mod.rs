//! A *lane* makes this node a gateway of one shard: it sends numbered batches, and owns their waits.
//!
//! A batch is kept until its report has come, and is sent again through any node of the shard. The log applies
//! each number once, and every replica makes the reports. So the death of a far node is a pause. Each copy has a
//! [deadline](group::PeerClock), so no part enters the log after it has failed.
//!
//! `batch` gathers the requests, `link` chooses the far node, `news` takes its messages, and `waits` follows the
//! blocked clients.

mod batch;
mod link;
mod news;
mod waits;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use group::entry::batch::BatchHeader;
use group::entry::relayed::{Head, Style};
use kv::{PopId, WaitId, WaitNote};
use raft::NodeId;
use shards::ShardId;

use crate::channel::{Control, Place};
use crate::gateways::{DOUBT_US, Gateways};
use crate::reports::UNCONFIRMED_BYTES_MAX;

use self::batch::Batch;
use self::link::Link;
use self::waits::Wait;
use crate::wire::{Offer, Terms, ToIntake};

/// The most bytes of batches that are sent and not answered.
const SENT_BYTES_MAX: usize = 4 << 20;

/// Each copy of a batch has at least this fraction of the timeout to reach the log.
const COPY_TIME_PART: u64 = 4;

/// The pause after which an idle lane confirms large reports.
const CONFIRM_US: u64 = 100_000;

/// The interval at which a lane with waits shows through a follower that it lives.
const ALIVE_US: u64 = 1_000_000;

/// A stopping node waits this long for progress with its last notes.
const PARTING_US: u64 = 1_000_000;

/// Names a part among all that its client has had: by the number of its job, and its index there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartId {
    pub(crate) job: u64,
    pub(crate) part: usize,
}

/// The client and the purpose of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ticket<K> {
    /// It runs a part.
    Part(K, PartId),
    /// It asks a home for keys that a part needs.
    Loan(K, PartId),
    /// It lists the keys that match a pattern of a part.
    Listing(K, PartId),
    /// It is a step in the return of a pipeline's keys, from the first of these shards to the second.
    Return(K, (ShardId, ShardId)),
    /// It opens, lists or closes a branch of the client's session.
    Branch(K, BranchTicket),
    /// Nothing waits for its answer. It may ask for keys that later scripts will probably need.
    Note(K),
}

impl<K> Ticket<K> {
    pub(crate) fn client(self) -> K {
        match self {
            Ticket::Part(client, _)
            | Ticket::Loan(client, _)
            | Ticket::Listing(client, _)
            | Ticket::Return(client, _)
            | Ticket::Branch(client, _)
            | Ticket::Note(client) => client,
        }
    }
}

/// Names a branch in the answer to a note. The id is 0 until the branch is open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BranchTicket {
    pub(crate) session: u64,
    pub(crate) identity: u64,
    pub(crate) id: u64,
    pub(crate) closes: bool,
}

/// The needs of a record that decide which batch it joins.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demands {
    pub(crate) style: Style,
    pub(crate) may_pop: bool,
    /// Present for all parts of a sidecar's client. Those have batches of their own, which may enter the log only before
    /// the earliest of these times.
    pub(crate) limit_us: Option<u64>,
}

/// The end of a part.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The reply, and the entry that has made it.
    Reply(Bytes, u64),
    /// The part has not run, and may be sent again.
    Bounced,
    Failed(Failure),
}

impl Answer {
    /// Returns true if the shard has not answered within the timeout.
    pub(crate) fn is_late(&self) -> bool {
        matches!(
            self,
            Answer::Failed(Failure::Unsent { .. } | Failure::Unconfirmed { .. })
        )
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// No node of the shard took the part within this time.
    Unsent { waited_ms: u64 },
    /// The part was sent, and no report came within this time.
    Unconfirmed { waited_ms: u64 },
    /// The part may have run, and no node has its report.
    Lost,
    /// The part may have run, and no further copy of it is sent, because a sidecar's deadline has passed.
    Overdue,
    /// The shard has refused the part with this error.
    Refused(String),
}

/// A step in the life of popped elements. The node must return those that reach no socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PopEvent<K> {
    /// The batches up to this one may pop. The node's receipt must say so before they leave.
    Expected {
        sequence: u64,
    },
    /// The log applies the first batch of this incarnation, or any of an earlier one.
    Batch(BatchHeader),
    /// An earlier incarnation has popped these elements.
    Inherited(PopId, Vec<u8>),
    /// The client gets these elements with its next reply. `None` is a client that has left.
    Popped(Option<K>, PopId, Vec<u8>),
    Returned(PopId),
    /// Earlier incarnations have delivered or returned all pops before this one. The lane may have learned of such a
    /// pop from a node that lags, while the others have freed the report of its return.
    Settled(PopId),
    /// Events up to this index are lost. The lane still has the notes that return these pops.
    Skipped {
        index: u64,
        returning: Vec<PopId>,
    },
}

/// The output of all lanes. A shard is named by its identity where it may have been replaced.
#[derive(Debug)]
pub(crate) struct Outcomes<K> {
    pub(crate) answers: Vec<(ShardId, Ticket<K>, Answer)>,
    pub(crate) pops: Vec<(u64, PopEvent<K>)>,
    /// The oldest of those pops that is neither delivered nor returned, for each shard that has one.
    pub(crate) unsettled: BTreeMap<u64, PopId>,
    /// The clients whose waits have begun, also in inner connections.
    pub(crate) blocked: Vec<K>,
    pub(crate) sent_count: u64,
    pub(crate) resent_count: u64,
    /// The number of times that a lane has left a node that failed.
    pub(crate) failover_count: u64,
}

impl<K> Default for Outcomes<K> {
    fn default() -> Self {
        Outcomes {
            answers: Vec::new(),
            pops: Vec::new(),
            unsettled: BTreeMap::new(),
            blocked: Vec::new(),
            sent_count: 0,
            resent_count: 0,
            failover_count: 0,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Lane<K> {
    shard: ShardId,
    /// The shard's terms. The epoch is that of all open batches with commands.
    terms: Terms,
    gateway: u64,
    incarnation: u64,
    /// The open batch of each style.
    gathering: Vec<Batch<K>>,
    /// The notes for the next batch.
    notes: Vec<WaitNote>,
    /// The closed batches without a report, the oldest first. Invariant: the numbered ones come first, without a gap.
    batches: VecDeque<Batch<K>>,
    next_sequence: u64,
    /// The lane has all reports up to this index. It sends no batch before it knows one.
    received: Option<u64>,
    /// The size of the reports that no batch has confirmed.
    unconfirmed_bytes: usize,
    /// True once the log has a batch of this incarnation. Earlier events concern clients that are gone.
    is_current: bool,
    waits: BTreeMap<WaitId, Wait<K>>,
    wait_of: BTreeMap<K, WaitId>,
    /// The waits that have an end, the earliest first.
    deadlines: BTreeSet<(u64, WaitId)>,
    /// The clients that have left since the last poll, and may have a blocking command in a batch.
    leavers: BTreeSet<K>,
    link: Link,
    /// The times of the last closed batch, of the last news, and of the last sign that a long command runs.
    closed_us: u64,
    progress_us: u64,
    working_us: u64,
    /// The last time at which a fence has needed the lane.
    pub(crate) fenced_us: u64,
}

impl<K: Copy + Ord> Lane<K> {
    pub(crate) fn new(shard: ShardId, terms: Terms, gateway: u64, incarnation: u64) -> Self {
        Lane {
            shard,
            terms,
            gateway,
            incarnation,
            gathering: Vec::new(),
            notes: Vec::new(),
            batches: VecDeque::new(),
            next_sequence: 1,
            received: None,
            unconfirmed_bytes: 0,
            is_current: false,
            waits: BTreeMap::new(),
            wait_of: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            leavers: BTreeSet::new(),
            link: Link::default(),
            closed_us: 0,
            progress_us: 0,
            working_us: 0,
            fenced_us: 0,
        }
    }

    pub(crate) fn identity(&self) -> u64 {
        self.terms.identity
    }

    /// Returns true if requests or notes wait for the next poll.
    pub(crate) fn has_input(&self) -> bool {
        !self.gathering.is_empty() || !self.notes.is_empty()
    }

    /// Returns true if notes or pops are on their way, and may still arrive soon. A pop may need a note.
    pub(crate) fn has_hopeful_notes(&self, now_us: u64) -> bool {
        (self.pending_notes().next().is_some() || self.batches.iter().any(|it| it.may_pop))
            && (self.has_input() || now_us < self.closed_us.max(self.progress_us) + PARTING_US)
    }

    pub(crate) fn batch_count(&self) -> usize {
        self.batches.len()
    }

    /// Adds a part of about `bytes`. Returns the buffer for its one record.
    #[inline]
    pub(crate) fn add(
        &mut self,
        ticket: Ticket<K>,
        Demands {
            style,
            may_pop,
            limit_us,
        }: Demands,
        bytes: usize,
        now_us: u64,
    ) -> &mut Vec<u8> {
        let fits = |it: &Batch<K>| it.style == style && it.limit_us.is_some() == limit_us.is_some();
        let mut open = self.gathering.iter().position(fits);
        let bytes_max = self.terms.batch_bytes_max as usize;
        if let Some(full) = open.take_if(|at| self.gathering[*at].bytes() + bytes > bytes_max) {
            let batch = self.gathering.remove(full);
            self.close(batch);
        }
        let at = open.unwrap_or_else(|| {
            self.gathering.push(Batch::of_commands(style, now_us));
            self.gathering.len() - 1
        });
        let batch = &mut self.gathering[at];
        batch.limit_us = limit_us.map(|it| it.min(batch.limit_us.unwrap_or(it)));
        batch.add(ticket, may_pop, bytes)
    }

    pub(crate) fn push_note(&mut self, note: WaitNote) {
        self.notes.push(note);
    }

    /// Renews branches. Like all notes, these are sent until the log has them.
    pub(crate) fn renew_branches(&mut self, branches: Vec<u64>, now_us: u64) {
        self.close(Batch::of_renewal(branches, now_us));
    }

    /// Closes the open batches, and sends those that the far node lacks.
    pub(crate) fn poll(&mut self, place: &Place<'_>, far: &mut Gateways, out: &mut Outcomes<K>) {
        if self.has_input() {
            let notes = std::mem::take(&mut self.notes);
            let gathered = std::mem::take(&mut self.gathering);
            let notes = Batch::of_notes(notes, place.now_us);
            (notes.into_iter().chain(gathered)).for_each(|batch| self.close(batch));
        }
        if !self.leavers.is_empty() {
            let leavers = std::mem::take(&mut self.leavers);
            let popping = self.batches.iter_mut().filter(|it| it.may_pop);
            popping.for_each(|batch| batch.withdraw_pops(|it| leavers.contains(&it)));
        }
        if !self.batches.is_empty() {
            self.expire_batches(place, out);
            self.attach(place, far);
            self.send(place, far, out);
        }
    }

    /// Does the work that only time brings.
    pub(crate) fn tick(&mut self, place: &Place<'_>, far: &mut Gateways, out: &mut Outcomes<K>) {
        self.expire_batches(place, out);
        self.expire_waits(place, out);
        self.steer(place, far, out);
        let idle_us = place.now_us.saturating_sub(self.closed_us);
        let must_confirm = self.unconfirmed_bytes >= UNCONFIRMED_BYTES_MAX && idle_us >= CONFIRM_US;
        let must_show_life = !self.waits.is_empty() && !self.link.leads && idle_us >= ALIVE_US;
        if self.batches.is_empty() && (must_confirm || must_show_life) {
            self.close(Batch::empty(place.now_us));
        }
    }

    /// Returns true if the lane expects no report, or if its shard has been silent for the timeout of a request.
    pub(crate) fn may_end(&self, place: &Place<'_>) -> bool {
        if self.fenced_us > 0 && place.now_us < self.fenced_us + place.timeout_us {
            return false;
        }
        let sent = self.batches.iter().filter(|it| it.sent_count > 0);
        let sent_us = sent.map(|it| it.created_us).max();
        let heard_us = self.link.heard_us.max(self.progress_us);
        (sent_us.is_none() && self.waits.is_empty())
            || place.now_us >= heard_us.max(sent_us.unwrap_or(0)) + place.timeout_us
    }

    /// Ends the lane of a shard that is gone. Returns the notes that put elements back, and were never sent.
    pub(crate) fn end(mut self, far: &mut Gateways, out: &mut Outcomes<K>) -> Vec<WaitNote> {
        self.link.detach(far);
        self.end_waits(out);
        let mut notes = Vec::new();
        for mut batch in self.batches.drain(..).chain(self.gathering.drain(..)) {
            let answer = match batch.sent_count {
                0 => Answer::Bounced,
                _ => Answer::Failed(Failure::Lost),
            };
            batch.answer_all(self.shard, &answer, out);
            if batch.sent_count == 0 {
                notes.append(&mut batch.notes);
            }
        }
        notes.append(&mut self.notes);
        notes.retain(|note| matches!(note, WaitNote::Return(..)));
        notes
    }

    fn close(&mut self, mut batch: Batch<K>) {
        batch.epoch = batch.has_parts().then_some(self.terms.epoch);
        self.closed_us = self.closed_us.max(batch.created_us);
        self.batches.push_back(batch);
    }

    /// Numbers batches only while the far node knows a leader. Until then, their failure is certain.
    fn send(&mut self, place: &Place<'_>, far: &mut Gateways, out: &mut Outcomes<K>) {
        let (Some(intake), Some(received)) = (&mut self.link.intake, self.received) else {
            return;
        };
        let reply_bytes_max = far.reply_bytes_max as u64;
        let Some(outbound) = far.get(intake.channel) else {
            return;
        };
        let is_led = matches!(outbound.offer, Some(Offer::Lane(terms))
            if terms.identity == self.terms.identity && terms.leader.is_some());
        if !is_led || intake.sent_count == self.batches.len() {
            return;
        }
        let is_overdue =
            |it: &Batch<K>| it.has_parts() && it.limit_us.is_some_and(|it| place.now_us >= it);
        if self.batches.range(intake.sent_count..).any(is_overdue) {
            // The later ones may have requests that must follow.
            let limited = self.batches.range_mut(intake.sent_count..);
            for batch in limited.filter(|it| it.limit_us.is_some()) {
                batch.answer_all(self.shard, &Answer::Failed(Failure::Overdue), out);
            }
        }
        if reply_bytes_max.abs_diff(intake.reply_bytes_max) > reply_bytes_max / 16 {
            intake.reply_bytes_max = reply_bytes_max;
            (outbound.channel).push(intake.connection, &Control::ReplyLimit(reply_bytes_max));
        }
        let end = PopId::end_of_entry(received);
        let unsettled = out.unsettled.get(&self.terms.identity);
        let settled = unsettled.map_or(end, |pop| end.min(*pop));
        let sent = self.batches.range(..intake.sent_count);
        let mut sent_bytes: usize = sent.map(Batch::bytes).sum();
        while let Some(batch) = self.batches.get_mut(intake.sent_count)
            && sent_bytes < SENT_BYTES_MAX
        {
            if batch.sequence == 0 {
                let (bytes, bytes_max) = (batch.bytes() as u64, outbound.batch_bytes_max);
                if bytes > bytes_max {
                    let error = format!(
                        "OOM the request needs {bytes} bytes, and the free memory of its shard allows \
                         {bytes_max} now, nothing was written; send less at a time, or add memory"
                    );
                    batch.answer_all(self.shard, &Answer::Failed(Failure::Refused(error)), out);
                }
                let sequence = self.next_sequence;
                self.next_sequence += 1;
                batch.number(&BatchHeader {
                    gateway: NodeId(self.gateway),
                    incarnation: self.incarnation,
                    sequence,
                });
                if batch.may_pop {
                    let event = PopEvent::Expected { sequence };
                    out.pops.push((self.terms.identity, event));
                }
                self.unconfirmed_bytes = 0;
            }
            if let Some(clock) = outbound.clock
                && batch.has_parts()
            {
                let end_us =
                    batch.created_us.max(self.working_us) + place.timeout_us + batch.travel_us();
                // A late copy makes the log skip all later ones. In a long queue, the oldest would always be late.
                if place.now_us < end_us {
                    batch.valid_us = end_us.max(place.now_us + place.timeout_us / COPY_TIME_PART);
                }
                let valid_us = batch.valid_us.min(batch.limit_us.unwrap_or(u64::MAX));
                let deadline = Control::Deadline(clock.translate(valid_us));
                outbound.channel.push(intake.connection, &deadline);
            }
            let head = Head {
                epoch: batch.epoch,
                received,
                settled,
                style: batch.style,
            };
            let message = ToIntake::Batch {
                record: head.record(batch.payload()),
                may_refuse: batch.sent_count == 0 && batch.has_parts(),
            };
            (outbound.channel).push(intake.connection, &Control::ToIntake(message));
            out.sent_count += 1;
            out.resent_count += u64::from(batch.sent_count > 0);
            batch.sent_count += 1;
            intake.sent_count += 1;
            sent_bytes += batch.bytes();
        }
    }

    /// Fails the parts whose time is over. A numbered batch stays without them, so that the numbers have no gap.
    fn expire_batches(&mut self, place: &Place<'_>, out: &mut Outcomes<K>) {
        let mut has_expired = false;
        let is_heard = place.now_us <= self.link.heard_us + DOUBT_US;
        for batch in self.batches.iter_mut().filter(|it| it.has_parts()) {
            let is_on_its_way = is_heard && batch.sent_count > 0;
            let extra_us = u64::from(is_on_its_way) * batch.travel_us();
            let end_us = batch.created_us.max(self.working_us) + place.timeout_us + extra_us;
            if place.now_us < end_us.max(batch.valid_us) {
                break;
            }
            let waited_ms = (place.now_us - batch.created_us) / 1_000;
            let failure = match batch.sent_count {
                0 => Failure::Unsent { waited_ms },
                _ => Failure::Unconfirmed { waited_ms },
            };
            batch.answer_all(self.shard, &Answer::Failed(failure), out);
            has_expired = true;
        }
        if has_expired {
            self.batches.retain(Batch::is_needed);
        }
    }

    /// Returns the notes that the log has not applied, as far as the lane knows.
    fn pending_notes(&self) -> impl Iterator<Item = &WaitNote> {
        let closed = self.batches.iter().flat_map(|batch| &batch.notes);
        closed.chain(&self.notes)
    }
}
