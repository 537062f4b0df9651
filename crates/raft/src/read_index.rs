//! Linearizable reads that do not write to the log (thesis, section 6.4).
//!
//! A read's *read index* is the leader's commit index when the read arrives. A node may serve the
//! read once it has applied that index, provided that the leader had not been replaced. The leader
//! confirms this with a *round* of messages. Three rules make it safe:
//!
//! 1. *The leader numbers the rounds.* A late or duplicate response can then confirm only reads
//!    that arrived before its round. If callers chose the ids, the response to a first attempt
//!    could confirm a retry, and cause a stale read.
//! 2. *The round starts after the read arrives.* A read that arrives in round `r` waits until a
//!    quorum answers round `r + 1` or later. Every append and heartbeat carries the current round,
//!    so a busy leader sends no extra messages.
//! 3. *The leader first commits an entry of its own term.* Until then it does not know the commit
//!    index (section 6.4, step 1).
//!
//! Reads that arrive during a round share the next one, which may [overlap](Raft::overlap_reads) it. A round asks only as many followers as a
//! quorum needs, and picks those that were fastest before. If they have not answered by the next
//! tick, another round asks everybody.
//!
//! A follower requests one index for a batch of reads, and repeats the request if it gets no
//! answer. A response also covers all earlier requests. The request itself proves that the follower
//! was in the leader's term after the reads arrived. In a group of three, that makes a majority, so
//! the leader needs no round.
//!
//! A read index can fall when a follower [declines](crate::follower_commit) an announcement. So a follower
//! asks again at each tick while it cannot serve a confirmed read, and uses the lower answer.

use std::collections::{BTreeMap, VecDeque};

use crate::error::{ReadError, StepError};
use crate::membership::ConfState;
use crate::message::{ReadIndex, ReadIndexResponse};
use crate::quorum;
use crate::raft::{Follower, Leader, Raft, State};
use crate::signal::LeaseRequest;
use crate::types::{LogIndex, NodeId, ReadToken, Round};

/// Limit on forwarded requests that wait at the leader. A correct follower batches its reads and
/// needs only a few.
const REMOTE_READS_WAITING_MAX: usize = 4096;

/// The most open rounds of a leader, or open requests of a follower, if they overlap.
const OVERLAPPING_ROUNDS_MAX: u64 = 16;

/// Reads on the leader that wait for confirmation, in the order of their arrival.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ReadQueue {
    /// Invariant: rounds never fall from front to back.
    groups: VecDeque<ReadGroup>,
    remote_groups: usize,
}

/// Reads that arrived between the same rounds.
#[derive(Clone, Debug, Hash)]
struct ReadGroup {
    /// Confirmed when a quorum has answered this round.
    round: Round,
    /// The commit index when the reads arrived; unknown until the leader has committed an entry of
    /// its own term.
    index: Option<LogIndex>,
    origin: ReadOrigin,
}

#[derive(Clone, Debug, Hash)]
enum ReadOrigin {
    Local(Vec<ReadToken>),
    Remote { follower: NodeId, request: u64 },
    Lease(NodeId, LeaseRequest),
}

impl ReadQueue {
    fn push_local(&mut self, token: ReadToken, round: Round, commit: Option<LogIndex>) {
        if let Some(ReadGroup {
            round: last_round,
            index,
            origin: ReadOrigin::Local(tokens),
        }) = self.groups.back_mut()
            && *last_round == round
        {
            *index = commit;
            tokens.push(token);
            return;
        }
        let origin = ReadOrigin::Local(vec![token]);
        self.groups.push_back(ReadGroup {
            round,
            index: commit,
            origin,
        });
    }

    /// Assigns the term's first commit index to the reads that arrived before it.
    pub(crate) fn first_commit(&mut self, commit: LogIndex) {
        for group in &mut self.groups {
            group.index.get_or_insert(commit);
        }
    }

    /// Returns true if a read waits for a round that has not begun.
    fn needs_round_after(&self, round: Round) -> bool {
        self.groups.back().is_some_and(|group| group.round > round)
    }

    /// The next group that a quorum has confirmed.
    fn pop_confirmed(&mut self, confirmed: Round) -> Option<(LogIndex, ReadOrigin)> {
        let group = self.groups.front()?;
        let index = group.index.filter(|_| group.round <= confirmed)?;
        let origin = self.groups.pop_front()?.origin;
        if !matches!(origin, ReadOrigin::Local(_)) {
            self.remote_groups -= 1;
        }
        Some((index, origin))
    }

    pub(crate) fn waiting(&self) -> usize {
        self.groups.len()
    }

    /// Counts the groups of reads, without the requests for leases.
    pub(crate) fn read_count(&self) -> usize {
        let is_read = |it: &&ReadGroup| !matches!(it.origin, ReadOrigin::Lease(..));
        self.groups.iter().filter(is_read).count()
    }

    pub(crate) fn into_local_tokens(self) -> impl Iterator<Item = ReadToken> {
        self.groups
            .into_iter()
            .flat_map(|group| match group.origin {
                ReadOrigin::Local(tokens) => tokens,
                ReadOrigin::Remote { .. } | ReadOrigin::Lease(..) => Vec::new(),
            })
    }
}

/// Reads of a follower that wait for the leader's answer.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ForwardedReads {
    /// Reads that came since the last request was sent.
    gathering: Vec<ReadToken>,
    /// Reads by the id of their request.
    asked: BTreeMap<u64, Vec<ReadToken>>,
    /// Ticks since a request was sent or answered.
    ticks: u32,
    /// The last request or its answer seems to be lost, or the answer may be lower by now.
    ask_again: bool,
}

impl ForwardedReads {
    /// Advances the timer. `is_held_up` is true if a confirmed read waits for a commit.
    pub(crate) fn tick(&mut self, patience_ticks: u32, is_held_up: bool) {
        self.ticks = self.ticks.saturating_add(1);
        self.ask_again = match self.asked.is_empty() {
            true => is_held_up,
            false => self.ticks > patience_ticks,
        };
    }

    /// Returns true if `open_max` requests are unanswered, and the last is from this tick. New reads
    /// then wait for the next request.
    fn is_under_way(&self, open_max: u64) -> bool {
        self.asked.len() as u64 >= open_max && self.ticks == 0
    }

    /// Normalizes the timer for a fingerprint.
    pub(crate) fn forget_time(&mut self) {
        self.ticks = 0;
    }

    /// Takes the reads of `request` and of all earlier requests. Returns `None` for an unknown
    /// request, because a stale response proves nothing.
    fn answered(&mut self, request: u64) -> Option<Vec<ReadToken>> {
        if !self.asked.contains_key(&request) {
            return None;
        }
        self.ticks = 0;
        self.ask_again = false;
        let later = self.asked.split_off(&(request + 1));
        let answered = std::mem::replace(&mut self.asked, later);
        Some(answered.into_values().flatten().collect())
    }

    pub(crate) fn waiting(&self) -> usize {
        self.asked.len() + usize::from(!self.gathering.is_empty())
    }

    pub(crate) fn into_tokens(self) -> impl Iterator<Item = ReadToken> {
        self.asked.into_values().flatten().chain(self.gathering)
    }
}

impl Raft {
    /// Requests a read index. Fails if no leader is known.
    ///
    /// The result appears in [`Ready::reads`](crate::Ready::reads), or in
    /// [`Ready::reads_failed`](crate::Ready::reads_failed) if the leader is lost. Without a quorum
    /// there may be no result, so the caller needs a deadline.
    pub fn read_index(&mut self, token: ReadToken) -> Result<(), ReadError> {
        let result = match &mut self.state {
            State::Leader(leader) => {
                let commit = leader.known_commit(self.log.commit());
                let round = leader.round_after_arrival();
                leader.reads.push_local(token, round, commit);
                Ok(())
            }
            State::Follower(Follower {
                leader: Some(_),
                reads,
                ..
            }) => {
                reads.gathering.push(token);
                Ok(())
            }
            _ => Err(ReadError::NoLeader),
        };
        self.release_reads();
        self.check();
        result
    }

    /// Returns the confirmed reads that wait for the commit of an entry in this node's log, with its index. Such a
    /// read may run at once if the unapplied entries up to that index cannot change its result.
    pub fn held_reads(&self) -> impl Iterator<Item = (ReadToken, LogIndex)> {
        let is_held =
            |it: &(_, LogIndex)| it.1 > self.log.commit() && self.log.term(it.1) == Some(self.term);
        self.reads_ready.iter().copied().filter(is_held)
    }

    /// Lets each drain begin a round of reads, although earlier ones are open. That halves the wait of a
    /// read beside others, and costs messages. It pays if a round trip takes longer than a few drains.
    pub fn overlap_reads(&mut self, overlaps: bool) {
        self.open_rounds_max = if overlaps { OVERLAPPING_ROUNDS_MAX } else { 1 };
    }

    /// Handles a follower's request for a read index.
    pub(crate) fn on_read_index(
        &mut self,
        from: NodeId,
        message: ReadIndex,
    ) -> Result<(), StepError> {
        let origin = ReadOrigin::Remote {
            follower: from,
            request: message.request,
        };
        self.confirm_for(from, origin)
    }

    /// Handles a member's request for a lease, which needs the same confirmation.
    pub(crate) fn on_lease_request(&mut self, from: NodeId, request: LeaseRequest) {
        // The member asks again soon.
        let _ = self.confirm_for(from, ReadOrigin::Lease(from, request));
    }

    fn confirm_for(&mut self, from: NodeId, origin: ReadOrigin) -> Result<(), StepError> {
        let State::Leader(leader) = &mut self.state else {
            return Ok(());
        };
        if leader.reads.remote_groups >= REMOTE_READS_WAITING_MAX {
            return Err(StepError::TooManyReads { from });
        }
        let index = leader.known_commit(self.log.commit());
        let id = self.config.id;
        let is_confirmed =
            quorum::reached(self.confs.latest(), |voter| voter == id || voter == from);
        if let Some(index) = index
            && is_confirmed
        {
            self.answer(origin, index);
            return Ok(());
        }
        leader.reads.remote_groups += 1;
        let round = leader.round_after_arrival();
        leader.reads.groups.push_back(ReadGroup {
            round,
            index,
            origin,
        });
        self.release_reads();
        Ok(())
    }

    pub(crate) fn on_read_index_response(&mut self, from: NodeId, message: ReadIndexResponse) {
        if let State::Follower(follower) = &mut self.state
            && follower.leader == Some(from)
            && let Some(tokens) = follower.reads.answered(message.request)
        {
            // These reads also arrived before the request.
            for (_, index) in &mut self.reads_ready {
                *index = message.index.min(*index);
            }
            self.reads_ready
                .extend(tokens.into_iter().map(|token| (token, message.index)));
        }
    }

    /// As the leader, gives no waiting read a higher index than a new read would get.
    pub(crate) fn lower_read_indexes(&mut self) {
        if let State::Leader(leader) = &mut self.state
            && let Some(known) = leader.known_commit(self.log.commit())
        {
            let unconfirmed = leader.reads.groups.iter_mut().flat_map(|it| &mut it.index);
            for index in unconfirmed.chain(self.reads_ready.iter_mut().map(|it| &mut it.1)) {
                *index = known.min(*index);
            }
        }
    }

    /// Takes the confirmed reads whose index is committed here.
    pub(crate) fn take_committed_reads(&mut self) -> Vec<(ReadToken, LogIndex)> {
        let commit = self.log.commit();
        match self.reads_ready.iter().position(|it| it.1 > commit) {
            None => std::mem::take(&mut self.reads_ready),
            Some(count) => self.reads_ready.drain(..count).collect(),
        }
    }

    /// Fails the other confirmed reads. An announced entry can be lost with its leader, and the next
    /// leader's log may stay shorter.
    pub(crate) fn fail_uncommitted_reads(&mut self) {
        let commit = self.log.commit();
        let failed = self.reads_ready.extract_if(.., |it| it.1 > commit);
        self.reads_failed.extend(failed.map(|it| it.0));
    }

    /// Releases the reads that a quorum has confirmed to this leader.
    pub(crate) fn release_reads(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        if leader.reads.waiting() == 0 && leader.open_round_count() == 0 {
            return;
        }
        let id = self.config.id;
        let confirmed = quorum::reached(self.confs.latest(), |voter| {
            let round = leader
                .progress
                .get(&voter)
                .map_or(Round(0), |progress| progress.round);
            if voter == id { Round(u64::MAX) } else { round }
        });
        leader.round_confirmed(confirmed);
        while let State::Leader(leader) = &mut self.state
            && let Some((index, origin)) = leader.reads.pop_confirmed(confirmed)
        {
            self.answer(origin, index);
        }
    }

    /// Answers a request that a quorum has confirmed to this leader.
    fn answer(&mut self, origin: ReadOrigin, index: LogIndex) {
        match origin {
            ReadOrigin::Local(tokens) => {
                self.reads_ready
                    .extend(tokens.into_iter().map(|token| (token, index)));
            }
            ReadOrigin::Remote { follower, request } => {
                let term = self.term;
                let response = ReadIndexResponse {
                    term,
                    request,
                    index,
                };
                self.outbox.send(follower, response);
            }
            ReadOrigin::Lease(member, request) => {
                if let State::Leader(leader) = &mut self.state {
                    leader.grantor.confirmed.push((member, request));
                }
            }
        }
    }

    /// Requests one read index from the leader for all of this follower's new reads.
    pub(crate) fn forward_reads(&mut self) {
        let State::Follower(Follower {
            leader: Some(leader),
            reads,
            ..
        }) = &mut self.state
        else {
            return;
        };
        let is_to_ask = !reads.gathering.is_empty() && !reads.is_under_way(self.open_rounds_max);
        if !is_to_ask && !reads.ask_again {
            return;
        }
        let gathered = std::mem::take(&mut reads.gathering);
        let request = match reads.asked.last_key_value() {
            // A retry can reuse the id, because every copy was sent after the reads arrived.
            Some((&latest, _)) if gathered.is_empty() => latest,
            _ => {
                let request = self.next_read_request;
                self.next_read_request += 1;
                reads.asked.insert(request, gathered);
                request
            }
        };
        reads.ticks = 0;
        reads.ask_again = false;
        self.outbox.send(
            *leader,
            ReadIndex {
                term: self.term,
                request,
            },
        );
    }
}

/// The followers that a round asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// The fastest followers of the last round that asked everybody. With the leader they form a
    /// quorum.
    Nearest,
    Everybody,
}

impl Leader {
    /// Begins a round if reads need one. It `has_room` if few rounds are open, or if appends are leaving
    /// that can carry it for free. Returns the followers that need a heartbeat if they get no append.
    pub(crate) fn begin_round(
        &mut self,
        id: NodeId,
        conf: &ConfState,
        has_room: bool,
    ) -> Option<Audience> {
        let is_wanted = match self.is_round_late {
            false => self.reads.needs_round_after(self.round),
            true => self.reads.waiting() > 0,
        };
        if !is_wanted || !has_room {
            return None;
        }
        self.round.0 += 1;
        let is_near = |voter| self.progress.get(&voter).is_some_and(|peer| peer.is_near);
        let is_late = std::mem::take(&mut self.is_round_late);
        if !is_late && quorum::reached(conf, |voter| voter == id || is_near(voter)) {
            return Some(Audience::Nearest);
        }
        let first = self.asked_everybody.map_or(self.round, |it| it.0);
        self.asked_everybody = Some((first, self.round));
        Some(Audience::Everybody)
    }

    /// Stops waiting for the open rounds. If the last asked only the nearest followers, the next asks
    /// everybody.
    pub(crate) fn give_up_round(&mut self) {
        let is_open = std::mem::replace(&mut self.closed_round, self.round) < self.round;
        self.is_round_late |= is_open && self.asked_everybody.is_none_or(|it| it.1 < self.round);
    }

    pub(crate) fn open_round_count(&self) -> u64 {
        self.round.0 - self.closed_round.0
    }

    /// Records that a quorum has answered all rounds up to `confirmed`.
    fn round_confirmed(&mut self, confirmed: Round) {
        self.closed_round = self.closed_round.max(confirmed.min(self.round));
        if self.asked_everybody.is_some_and(|it| it.0 <= confirmed) {
            let last = self.asked_everybody.map(|it| (it.1, it.1));
            self.asked_everybody = last.filter(|it| it.0 > confirmed);
            for progress in self.progress.values_mut() {
                progress.is_near = progress.round >= confirmed;
            }
        }
    }

    /// Returns the first round that can confirm a read that arrives now.
    fn round_after_arrival(&self) -> Round {
        Round(self.round.0 + 1)
    }

    /// Returns the last entry that may be committed anywhere, if an entry of this term is committed.
    /// Before that, `commit` may be outdated.
    fn known_commit(&self, commit: LogIndex) -> Option<LogIndex> {
        (commit >= self.term_start).then_some(commit.max(self.announced))
    }
}
