//! Gathers writes into batches and sends them to the leader until they are applied.
//!
//! A batch gets its sequence number when it is first sent, and is kept until this node applies it.
//! It is resent whenever it may be lost: after a leader change, a reconnect, a refusal or a gap.
//! The state machine applies each number once, so duplicates are harmless.
//!
//! A new leader may have inherited a copy. A batch is therefore resent only after this node has
//! applied an entry of that leader's term. Otherwise each leader that fails to commit would add
//! another copy, leaving its successor even more to replicate.
//!
//! No copy with commands enters a log after its clients were answered. Each forwarded copy has a
//! [deadline](PeerClock), and the clients wait for it. A copy that is later than that holds only the notes.
//!
//! Clients are answered in batch order. Even a refused batch waits until earlier ones are answered.

pub(crate) mod plan;
pub(crate) mod reads;

use std::collections::VecDeque;

use buggify::Point;
use bytes::Bytes;
use group::entry::batch::{
    BatchHeader, HEADER_LENGTH, has_only_notes, without_abandoned_pops, without_commands,
};
use group::entry::command::{encoded_length, push_command};
use group::{Config, Forward, ForwardRefused, PeerClock, PeerMessage, Refusal};
use kv::{CommandId, WAIT_NOTE, WaitNote};
use raft::{NodeId, Term};

use crate::client::{ClientId, NOBODY};
use crate::errors::Failure;

use self::plan::Plan;

/// Writes being gathered and batches not yet applied.
#[derive(Debug)]
pub struct Outbox {
    node: NodeId,
    incarnation: u64,
    /// The number for the next batch that is sent for the first time.
    next_sequence: u64,
    gathering: Gathering,
    /// Batches that are closed and not applied, oldest first.
    /// Invariant: the numbered ones come first, without a gap.
    unapplied: VecDeque<Unapplied>,
    /// The total size of the unapplied batches.
    unapplied_bytes: usize,
    /// Bytes of all batches that were ever closed.
    closed_bytes: u64,
    /// The number of the last batch that was applied here, or that a snapshot contained.
    last_applied: u64,
    /// The number of unapplied batches that `target` has been sent.
    handed: usize,
    /// The leader that receives batches, and its term.
    target: Option<(NodeId, Term)>,
    /// The time at which a batch was last applied or sent again.
    progress_us: u64,
    /// The resend timeout. It doubles after each timeout, up to [`PATIENCE_GROWTH_MAX`] times its
    /// minimum.
    patience_us: u64,
    patience_least_us: u64,
    /// The next tick resends from this sequence, which was refused or skipped.
    rewind: Option<u64>,
    /// Blocks resending until this node has applied the log that `target` inherited.
    awaits_inherited: bool,
    /// True if `target` has said that it is not the leader. Nothing more is sent to it.
    target_resigned: bool,
    /// `target` said that its disk is full, and none of our batches has been applied since.
    target_disk_full: bool,
    /// The number of refused batches whose clients are not answered yet.
    refused_count: usize,
    /// The plan of the batch that is being applied, if the log has got it too late and without its commands.
    late: Option<(Plan, Failure)>,
    /// True if a client has left whose blocking command may be in a batch.
    pub(crate) has_abandoned_pop: bool,
}

/// See [`Outbox::patience_us`].
const PATIENCE_GROWTH_MAX: u64 = 8;

/// The least resend timeout for each byte that was sent, so resends take at most 1 Mbit/s. A long
/// timeout costs little, because a broken connection or a new leader causes a resend at once.
const PATIENCE_US_PER_BYTE: u64 = 8;

/// The limit on bytes sent but not applied. It bounds the burst after a leader change, and keeps a
/// backlog from delaying heartbeats on the same connection.
const HANDED_BYTES_MAX: u64 = 4 << 20;

/// The time that a batch has left after it has waited for something other than a majority.
const GRACE_US: u64 = 1_000_000;

/// Writes share a batch only if their deadlines differ by at most this time, because the earliest holds for all.
const DEADLINE_SPREAD_US: u64 = 1_500_000;

/// The batch that commands are being added to.
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    /// Room for the header, then the records.
    payload: Vec<u8>,
    /// The steps that answer the clients at apply.
    pub(crate) plan: Plan,
    /// The notes about waiting clients among the records.
    notes: Vec<WaitNote>,
    /// See [`Unapplied::limit_us`].
    pub(crate) limit_us: Option<u64>,
    /// The room that the account keeps for the replies to its pops.
    pub(crate) promised_bytes: usize,
}

#[derive(Debug)]
struct Unapplied {
    /// Zero until the batch is first sent.
    sequence: u64,
    /// Bytes of all batches that were closed before it.
    offset: u64,
    payload: Payload,
    /// The payload without abandoned pops. It waits for a leader that can have no other copy, so that all copies
    /// with commands in the log are equal.
    reduced: Option<Vec<u8>>,
    /// The term in which it was last sent.
    handed_term: Option<Term>,
    /// `None` once its clients were answered.
    plan: Option<Plan>,
    /// Its notes about waiting clients. They stay when its commands fail, because a note may carry elements.
    notes: Vec<WaitNote>,
    bytes: usize,
    promised_bytes: usize,
    deadline_us: u64,
    /// The deadline of a sidecar or a relay. The commands enter no log later, but their clients may wait longer.
    limit_us: Option<u64>,
    /// The time until which a leader may append a forwarded copy with the commands.
    valid_us: u64,
    created_us: u64,
    /// The number of times it was sent. A refusal is certain only if that is 1.
    hands: u32,
    /// The reply to a batch that was refused for good. The clients' commands have been removed from the payload.
    refused: Option<Failure>,
}

#[derive(Debug)]
enum Payload {
    /// Not numbered: the header is not written.
    Open(Vec<u8>),
    /// Numbered and ready for the log.
    Sealed(Bytes),
}

impl Gathering {
    fn begin(&mut self) {
        if self.payload.is_empty() {
            self.payload.resize(HEADER_LENGTH, 0);
        }
    }

    /// Returns the buffer to append a record to.
    pub(crate) fn records(&mut self) -> &mut Vec<u8> {
        self.begin();
        &mut self.payload
    }

    /// Returns the size of the batch.
    pub(crate) fn bytes(&self) -> usize {
        self.payload.len()
    }

    fn is_empty(&self) -> bool {
        self.payload.is_empty() && self.plan.is_empty()
    }
}

impl Outbox {
    pub(crate) fn new(node: NodeId, incarnation: u64, patience_us: u64) -> Self {
        Outbox {
            node,
            incarnation,
            next_sequence: 1,
            gathering: Gathering::default(),
            unapplied: VecDeque::new(),
            unapplied_bytes: 0,
            closed_bytes: 0,
            last_applied: 0,
            handed: 0,
            target: None,
            progress_us: 0,
            patience_us,
            patience_least_us: patience_us,
            rewind: None,
            awaits_inherited: false,
            target_resigned: false,
            target_disk_full: false,
            refused_count: 0,
            late: None,
            has_abandoned_pop: false,
        }
    }

    pub(crate) fn gathering(&mut self) -> &mut Gathering {
        &mut self.gathering
    }

    /// Bytes of batches that are not applied.
    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.unapplied_bytes + self.gathering.bytes()
    }

    /// Returns the room that is promised to the batches whose clients still wait.
    pub(crate) fn promised_bytes(&self) -> usize {
        let awaited = self.unapplied.iter().filter(|it| it.plan.is_some());
        awaited.map(|it| it.promised_bytes).sum::<usize>() + self.gathering.promised_bytes
    }

    /// Returns the position after the last closed batch.
    pub(crate) fn end(&self) -> u64 {
        self.closed_bytes
    }

    /// Returns true if the batches before a position are applied or dropped.
    pub(crate) fn has_ended(&self, position: u64) -> bool {
        (self.unapplied.front()).is_none_or(|batch| batch.offset >= position)
    }

    /// Returns the number of unapplied batches.
    pub(crate) fn unapplied_count(&self) -> usize {
        self.unapplied.len()
    }

    /// Returns true if the leader has refused a batch for lack of space. That batch is being
    /// resent, and applying it clears the flag.
    pub(crate) fn target_disk_full(&self) -> bool {
        self.target_disk_full
    }

    /// Returns true if some client still waits for a batch.
    pub(crate) fn has_waiting_clients(&self) -> bool {
        !self.gathering.is_empty() || self.unapplied.iter().any(|batch| batch.plan.is_some())
    }

    /// Returns the notes about waiting clients that are not applied.
    pub(crate) fn notes(&self) -> impl Iterator<Item = &WaitNote> {
        let closed = self.unapplied.iter().flat_map(|batch| &batch.notes);
        closed.chain(&self.gathering.notes)
    }

    /// Adds a note about a waiting client. Elements that exceed one entry are spread over several.
    pub(crate) fn push_note(&mut self, note: WaitNote, config: &Config, now_us: u64) {
        let args = note.to_args();
        let args = args.iter().map(Vec::as_slice);
        let bytes = encoded_length(args.clone());
        if bytes > config.entry_bytes_max
            && let Some(halves) = note.split()
        {
            for half in halves {
                self.push_note(half, config, now_us);
            }
            return;
        }
        let timeout_us = config.request_timeout_ms * 1000;
        if self.gathering.bytes() + bytes > config.batch_bytes_max {
            self.close_batch(now_us, timeout_us);
        }
        self.push_own(WAIT_NOTE, args);
        self.gathering.notes.push(note);
    }

    /// Adds a write of the node itself, for which no client waits.
    pub(crate) fn push_own<'a>(
        &mut self,
        id: CommandId,
        args: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        self.gathering.plan.write(NOBODY);
        push_command(self.gathering.records(), id, 0, args);
    }

    /// Prepares for a write that must enter the log before `limit_us`, if it has such a limit.
    #[inline]
    pub(crate) fn limit_next(&mut self, limit_us: Option<u64>, now_us: u64, timeout_us: u64) {
        let present_us = self.gathering.limit_us;
        if limit_us == present_us {
            return;
        }
        let end_us = |limit_us: Option<u64>| limit_us.unwrap_or(u64::MAX).min(now_us + timeout_us);
        if end_us(limit_us).abs_diff(end_us(present_us)) > DEADLINE_SPREAD_US {
            self.close_batch(now_us, timeout_us);
        }
        self.gathering.limit_us = limit_us.into_iter().chain(self.gathering.limit_us).min();
    }

    /// Closes the batch being gathered, if there is anything in it.
    pub(crate) fn close_batch(&mut self, now_us: u64, timeout_us: u64) {
        if self.gathering.is_empty() {
            return self.gathering.limit_us = None;
        }
        self.gathering.begin();
        let gathered = std::mem::take(&mut self.gathering);
        let bytes = gathered.payload.len() + gathered.plan.memory();
        self.unapplied_bytes += bytes;
        if self.unapplied.is_empty() {
            self.progress_us = now_us;
            self.patience_us = self.patience_least_us;
        }
        self.unapplied.push_back(Unapplied {
            sequence: 0,
            offset: self.closed_bytes,
            payload: Payload::Open(gathered.payload),
            reduced: None,
            handed_term: None,
            plan: Some(gathered.plan),
            notes: gathered.notes,
            bytes,
            promised_bytes: gathered.promised_bytes,
            deadline_us: now_us + timeout_us,
            limit_us: gathered.limit_us,
            valid_us: 0,
            created_us: now_us,
            hands: 0,
            refused: None,
        });
        self.closed_bytes += bytes as u64;
    }

    /// Takes the blocking commands of clients that have left out of the closed batches.
    #[inline]
    pub(crate) fn withdraw_pops(&mut self, is_gone: impl Fn(ClientId) -> bool) {
        if std::mem::take(&mut self.has_abandoned_pop) {
            (self.unapplied.iter_mut()).for_each(|batch| batch.withdraw_pops(&is_gone));
        }
    }

    /// Records the leader. After a change, all unapplied batches are resent.
    pub(crate) fn set_leader(&mut self, leader: Option<NodeId>, term: Term) {
        let target = leader.map(|leader| (leader, term));
        if target != self.target {
            self.target = target;
            self.awaits_inherited = true;
            self.target_resigned = false;
            self.target_disk_full = false;
            self.handed = 0;
        }
    }

    /// Notes that all entries of earlier leaders are applied here. Returns true if batches waited for that.
    pub(crate) fn inherited_applied(&mut self) -> bool {
        std::mem::take(&mut self.awaits_inherited) && self.handed < self.unapplied.len()
    }

    /// Notes that batches sent to this peer may be lost.
    pub(crate) fn connection_restored(&mut self, peer: NodeId) {
        if self.target.is_some_and(|(leader, _)| leader == peer) {
            self.handed = 0;
        }
    }

    /// Proposes unsent batches if this node leads, or forwards them otherwise. A leader proposes
    /// nothing until it knows the log time, `time_ms`, and a follower forwards nothing until it knows
    /// the leader's `clock`. Returns the number of batches resent.
    pub(crate) fn hand_over(
        &mut self,
        mut propose: impl FnMut(Bytes, u64) -> bool,
        now_us: u64,
        (time_ms, clock): (Option<u64>, Option<PeerClock>),
        messages: &mut Vec<(NodeId, PeerMessage)>,
    ) -> u64 {
        let Some((leader, term)) = self.target.filter(|_| !self.target_resigned) else {
            return 0;
        };
        let (time_ms, clock) = match (time_ms, clock) {
            (Some(time_ms), _) if leader == self.node => (time_ms, None),
            (_, Some(clock)) if leader != self.node => (0, Some(clock)),
            _ => return 0,
        };
        if self.handed == 0 {
            self.progress_us = now_us;
        }
        let mut again = 0;
        let first_offset = self.unapplied.front().map_or(0, |batch| batch.offset);
        while let Some(batch) = self.unapplied.get_mut(self.handed) {
            let is_late = self.handed > 0 && buggify::point(Point::OneBatchPerTurn);
            let may_be_inherited = batch.hands > 0 && self.awaits_inherited;
            if is_late || may_be_inherited || batch.offset - first_offset >= HANDED_BYTES_MAX {
                break;
            }
            if batch.sequence == 0 {
                batch.sequence = self.next_sequence;
            }
            let header = BatchHeader {
                gateway: self.node,
                incarnation: self.incarnation,
                sequence: batch.sequence,
            };
            if let Some(reduced) = batch.reduced.take_if(|_| batch.handed_term != Some(term)) {
                batch.payload = Payload::Open(reduced);
            }
            let (mut payload, deadline_us) =
                (batch.payload.seal(&header), batch.append_deadline_us());
            if deadline_us.is_some_and(|it| now_us >= it) {
                payload = without_commands(&payload).map_or(payload, Bytes::from);
            }
            if let Some(clock) = clock {
                batch.valid_us = batch.valid_us.max(deadline_us.unwrap_or(0));
                let forward = Forward {
                    term,
                    batch: payload,
                    deadline_us: deadline_us.map(|it| clock.translate(it)),
                };
                messages.push((leader, PeerMessage::Forward(forward)));
            } else if !propose(payload, time_ms) {
                batch.unnumber_if_never_handed();
                break;
            }
            again += u64::from(batch.hands > 0);
            batch.hands += 1;
            batch.handed_term = Some(term);
            self.next_sequence = self.next_sequence.max(batch.sequence + 1);
            self.handed += 1;
        }
        again
    }

    /// Records that a batch of this gateway and incarnation is being applied. It is normally the
    /// oldest unapplied one. Returns its plan if its clients still wait, and `copy` has their commands.
    pub(crate) fn applied(&mut self, sequence: u64, copy: &[u8], now_us: u64) -> Option<Plan> {
        self.last_applied = self.last_applied.max(sequence);
        if self.unapplied.front()?.sequence != sequence {
            return None;
        }
        let mut batch = self.unapplied.pop_front()?;
        self.unapplied_bytes -= batch.bytes;
        self.handed = self.handed.saturating_sub(1);
        self.progress_us = now_us;
        self.patience_us = self.patience_least_us;
        self.target_disk_full = false;
        if copy.len() == batch.payload.bytes().len() || !has_only_notes(copy) {
            return batch.plan;
        }
        let waited_ms = (now_us - batch.created_us) / 1000;
        batch.drop_commands();
        // A client's own request can be a note.
        let failure = match copy.len() == batch.bytes {
            true => Failure::NeverHanded { waited_ms },
            false => Failure::Uncertain { waited_ms },
        };
        self.late = batch.plan.map(|plan| (plan, failure));
        None
    }

    /// Handles an installed snapshot that contains this gateway's batches up to `sequence`. Their
    /// replies are unknown here, so their clients get an error that says so. Later batches are
    /// resent, because the snapshot may have replaced the log that held them.
    pub(crate) fn contained(
        &mut self,
        sequence: u64,
        now_us: u64,
        failed: &mut Vec<(Plan, Failure)>,
    ) {
        let is_contained = |batch: &Unapplied| (1..=sequence).contains(&batch.sequence);
        while self.unapplied.front().is_some_and(is_contained) {
            let Some(batch) = self.unapplied.pop_front() else {
                break;
            };
            self.unapplied_bytes -= batch.bytes;
            self.patience_us = self.patience_least_us;
            self.target_disk_full = false;
            let Some(plan) = batch.plan else { continue };
            self.refused_count -= usize::from(batch.refused.is_some());
            failed.push((plan, batch.refused.unwrap_or(Failure::ContainedInSnapshot)));
        }
        self.last_applied = self.last_applied.max(sequence);
        self.progress_us = now_us;
        self.handed = 0;
    }

    /// The number of the last batch that was applied here, or that a snapshot contained.
    pub(crate) fn last_applied(&self) -> u64 {
        self.last_applied
    }

    /// Returns true if a write may still be on its way that was gathered when this was the next number.
    pub(crate) fn is_under_way(&self, sequence: u64) -> bool {
        self.last_applied() < sequence && self.unapplied_bytes() > 0
    }

    /// Returns the number of the next batch.
    pub fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Returns true if a batch of this number waits to be applied.
    pub fn is_unapplied(&self, sequence: u64) -> bool {
        self.unapplied
            .iter()
            .any(|batch| batch.sequence == sequence)
    }

    /// Schedules a resend after a batch was skipped because its predecessor is not in the log.
    pub fn gap(&mut self) {
        self.rewind = Some(0);
    }

    /// Handles the leader's refusal of a batch.
    pub(crate) fn refused(&mut self, from: NodeId, refusal: &ForwardRefused) {
        let in_force = self.target == Some((from, refusal.term));
        if refusal.incarnation != self.incarnation || !in_force {
            return;
        }
        let sequence = refusal.sequence;
        let Some(batch) = self
            .unapplied
            .iter_mut()
            .find(|batch| batch.sequence == sequence && batch.hands > 0)
        else {
            return;
        };
        if refusal.reason == Refusal::NotLeader {
            // A node never regains leadership within the same term.
            self.target_resigned = true;
            return;
        }
        self.rewind = Some(self.rewind.map_or(sequence, |first| first.min(sequence)));
        let is_full = refusal.reason == Refusal::DiskFull;
        self.target_disk_full |= is_full;
        // Another copy of a batch that was handed over twice may be in a log.
        if !is_full || batch.refused.is_some() || batch.hands > 1 {
            return;
        }
        batch.refused = Some(Failure::DiskFull);
        // Keep the batch without its commands, so that the sequence has no gap.
        self.unapplied_bytes -= batch.drop_commands();
        self.refused_count += usize::from(batch.plan.is_some());
    }

    /// Takes the plan of a definitely refused batch, once all earlier batches are answered.
    pub(crate) fn take_refused(&mut self) -> Option<(Plan, Failure)> {
        if self.late.is_some() || self.refused_count == 0 {
            return self.late.take();
        }
        let batch = self
            .unapplied
            .iter_mut()
            .find(|batch| batch.plan.is_some())?;
        let failure = batch.refused?;
        self.refused_count -= 1;
        batch.plan.take().map(|plan| (plan, failure))
    }

    /// Lets each batch wait for at most this time from its creation.
    pub(crate) fn shorten_deadlines(&mut self, patience_us: u64) {
        for batch in &mut self.unapplied {
            batch.deadline_us = batch.deadline_us.min(batch.created_us + patience_us);
        }
    }

    /// Keeps the deadlines from passing while the batches wait for something other than a majority.
    pub(crate) fn postpone_deadlines(&mut self, now_us: u64) {
        for batch in (self.unapplied.iter_mut()).filter(|it| it.deadline_us > now_us) {
            batch.deadline_us = batch.deadline_us.max(now_us + GRACE_US);
        }
    }

    /// Checks deadlines and resends lost batches. Appends failed plans to `failed`.
    pub(crate) fn tick(&mut self, now_us: u64, failed: &mut Vec<(Plan, Failure)>) {
        self.expire(now_us, failed);
        self.resend_lost(now_us);
    }

    /// Arranges for batches that may be lost to be handed over again.
    pub(crate) fn resend_lost(&mut self, now_us: u64) {
        if self.target.is_none_or(|(leader, _)| leader == self.node) {
            // A leader cannot lose entries from its own log.
            self.rewind = None;
            return;
        }
        let handed = self.unapplied.iter().take(self.handed);
        let travel_us = handed.map(|it| it.bytes as u64).sum::<u64>() * PATIENCE_US_PER_BYTE;
        let waited_us = now_us.saturating_sub(self.progress_us);
        let is_stuck = self.handed > 0 && waited_us > self.patience_us.max(travel_us);
        if is_stuck || (self.handed > 0 && buggify::point(Point::ResendEarly)) {
            let most_us = self.patience_least_us.saturating_mul(PATIENCE_GROWTH_MAX);
            self.patience_us = self.patience_us.saturating_mul(2).min(most_us);
            self.rewind = Some(0);
            self.progress_us = now_us;
        }
        if let Some(sequence) = self.rewind.take() {
            let oldest = self.unapplied.front().map_or(0, |batch| batch.sequence);
            let first = sequence.saturating_sub(oldest) as usize;
            self.handed = self.handed.min(first);
        }
    }

    /// Fails batches whose deadline has passed, and removes their commands. Sent batches stay, to avoid a gap in
    /// the sequence. Unsent batches are dropped, unless they have notes.
    fn expire(&mut self, now_us: u64, failed: &mut Vec<(Plan, Failure)>) {
        let (mut dropped, mut is_held_up) = (0, false);
        for batch in self.unapplied.iter_mut().filter(|it| it.plan.is_some()) {
            let is_on_its_way = self.target.is_some() && batch.hands > 0;
            let end_us = batch.deadline_us + u64::from(is_on_its_way) * batch.travel_us();
            if end_us.max(batch.valid_us) > now_us {
                is_held_up = batch.deadline_us <= now_us;
                break;
            }
            let waited_ms = (now_us - batch.created_us) / 1000;
            let failure = match (batch.refused, batch.hands) {
                (Some(failure), _) => failure,
                (None, 0) => Failure::NeverHanded { waited_ms },
                (None, _) => Failure::Uncertain { waited_ms },
            };
            self.refused_count -= usize::from(batch.refused.is_some());
            failed.extend(batch.plan.take().map(|plan| (plan, failure)));
            self.unapplied_bytes -= batch.drop_commands();
            dropped += usize::from(!batch.is_needed());
        }
        if is_held_up {
            self.postpone_deadlines(now_us);
        }
        if dropped > 0 {
            self.unapplied.retain(Unapplied::is_needed);
            self.unapplied_bytes = self.unapplied.iter().map(|it| it.bytes).sum();
        }
    }

    pub(crate) fn check_invariants(&self) {
        let numbers = Vec::from_iter(self.unapplied.iter().map(|it| it.sequence));
        let follows = |last: &u64, next: &u64| *next == 0 || (*last > 0 && *next == last + 1);
        assert!(
            numbers.is_sorted_by(follows),
            "the batches have a gap: {numbers:?}"
        );
        let bytes: usize = self.unapplied.iter().map(|it| it.bytes).sum();
        assert_eq!(self.unapplied_bytes, bytes, "the batches are miscounted");
    }
}

impl Unapplied {
    /// Returns the time before which a copy must enter the log, or `None` if the batch has lost its commands.
    fn append_deadline_us(&self) -> Option<u64> {
        let has_commands = self.plan.is_some() && self.refused.is_none();
        let own_us = self.deadline_us + self.travel_us();
        has_commands.then(|| own_us.min(self.limit_us.unwrap_or(u64::MAX)))
    }

    /// Returns the extra time of a batch on its way: one second for each MiB.
    fn travel_us(&self) -> u64 {
        (self.bytes as u64 >> 20) * 1_000_000
    }

    fn is_needed(&self) -> bool {
        self.plan.is_some() || self.hands > 0 || !self.notes.is_empty()
    }

    /// Keeps the blocking commands of some clients from each leader that has not got them.
    fn withdraw_pops(&mut self, is_gone: impl Fn(ClientId) -> bool) {
        let writers = self.plan.iter().flat_map(Plan::writers);
        let is_abandoned = Vec::from_iter(writers.map(|it| it != NOBODY && is_gone(it)));
        if let Some(payload) = without_abandoned_pops(self.payload.bytes(), &is_abandoned, false) {
            self.reduced = Some(payload);
        }
    }

    /// Leaves only the notes in the payload. Returns the bytes that this frees.
    fn drop_commands(&mut self) -> usize {
        let mut payload = vec![0; HEADER_LENGTH];
        for note in &self.notes {
            let args = note.to_args();
            push_command(&mut payload, WAIT_NOTE, 0, args.iter().map(Vec::as_slice));
        }
        let freed = self.bytes - payload.len();
        self.bytes = payload.len();
        (self.payload, self.reduced) = (Payload::Open(payload), None);
        freed
    }

    /// Releases the number of a batch that was refused before it was ever sent.
    fn unnumber_if_never_handed(&mut self) {
        if self.hands == 0 {
            self.sequence = 0;
        }
    }
}

impl Payload {
    fn bytes(&self) -> &[u8] {
        match self {
            Payload::Open(bytes) => bytes,
            Payload::Sealed(bytes) => bytes,
        }
    }

    /// Writes the header and returns the bytes, which are shared from then on.
    fn seal(&mut self, header: &BatchHeader) -> Bytes {
        match self {
            Payload::Sealed(bytes) => bytes.clone(),
            Payload::Open(open) => {
                header.write(open);
                let bytes = Bytes::from(std::mem::take(open));
                *self = Payload::Sealed(bytes.clone());
                bytes
            }
        }
    }
}

#[cfg(test)]
mod tests;
