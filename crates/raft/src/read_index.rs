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
//! Reads that arrive during a round share the next one. A round asks only as many followers as a
//! quorum needs, and picks those that were fastest before. If they have not answered by the next
//! tick, another round asks everybody.
//!
//! A follower requests one index for a batch of reads, and repeats the request if it gets no
//! answer. A response also covers all earlier requests. The request itself proves that the follower
//! was in the leader's term after the reads arrived. In a group of three, that makes a majority, so
//! the leader needs no round.

use std::collections::{BTreeMap, VecDeque};

use crate::error::{ReadError, StepError};
use crate::membership::ConfState;
use crate::message::{ReadIndex, ReadIndexResponse};
use crate::quorum;
use crate::raft::{Follower, Leader, Raft, State};
use crate::types::{LogIndex, NodeId, ReadToken, Round};

/// Limit on forwarded requests that wait at the leader. A correct follower batches its reads and
/// needs only a few.
const REMOTE_READS_WAITING_MAX: usize = 4096;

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
        if matches!(origin, ReadOrigin::Remote { .. }) {
            self.remote_groups -= 1;
        }
        Some((index, origin))
    }

    pub(crate) fn waiting(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn into_local_tokens(self) -> impl Iterator<Item = ReadToken> {
        self.groups
            .into_iter()
            .flat_map(|group| match group.origin {
                ReadOrigin::Local(tokens) => tokens,
                ReadOrigin::Remote { .. } => Vec::new(),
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
    /// The last request, or the answer to it, seems to be lost.
    ask_again: bool,
}

impl ForwardedReads {
    pub(crate) fn tick(&mut self, patience_ticks: u32) {
        self.ticks = self.ticks.saturating_add(1);
        self.ask_again = !self.asked.is_empty() && self.ticks > patience_ticks;
    }

    /// Returns true if a request from this tick is unanswered. New reads then wait for the next
    /// request.
    fn is_under_way(&self) -> bool {
        !self.asked.is_empty() && self.ticks == 0
    }

    /// Normalizes the timer for a fingerprint.
    pub(crate) fn forget_time(&mut self) {
        self.ticks = 0;
    }

    /// Takes the reads of `request` and of all earlier requests. Returns none for an unknown
    /// request, because a stale response proves nothing.
    fn answered(&mut self, request: u64) -> Vec<ReadToken> {
        if !self.asked.contains_key(&request) {
            return Vec::new();
        }
        self.ticks = 0;
        self.ask_again = false;
        let later = self.asked.split_off(&(request + 1));
        std::mem::replace(&mut self.asked, later)
            .into_values()
            .flatten()
            .collect()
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

    /// Handles a follower's request for a read index.
    pub(crate) fn on_read_index(
        &mut self,
        from: NodeId,
        message: ReadIndex,
    ) -> Result<(), StepError> {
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
        if let Some(index) = index.filter(|_| is_confirmed) {
            let (term, request) = (self.term, message.request);
            let response = ReadIndexResponse {
                term,
                request,
                index,
            };
            self.outbox.send(from, response);
            return Ok(());
        }
        leader.reads.remote_groups += 1;
        let round = leader.round_after_arrival();
        leader.reads.groups.push_back(ReadGroup {
            round,
            index,
            origin: ReadOrigin::Remote {
                follower: from,
                request: message.request,
            },
        });
        self.release_reads();
        Ok(())
    }

    pub(crate) fn on_read_index_response(&mut self, from: NodeId, message: ReadIndexResponse) {
        if let State::Follower(follower) = &mut self.state
            && follower.leader == Some(from)
        {
            let tokens = follower.reads.answered(message.request);
            self.reads_ready
                .extend(tokens.into_iter().map(|token| (token, message.index)));
        }
    }

    /// Releases the reads that a quorum has confirmed to this leader.
    pub(crate) fn release_reads(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        if leader.reads.waiting() == 0 && !leader.is_round_open {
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
        while let Some((index, origin)) = leader.reads.pop_confirmed(confirmed) {
            match origin {
                ReadOrigin::Local(tokens) => {
                    self.reads_ready
                        .extend(tokens.into_iter().map(|token| (token, index)));
                }
                ReadOrigin::Remote { follower, request } => {
                    let term = self.term;
                    self.outbox.send(
                        follower,
                        ReadIndexResponse {
                            term,
                            request,
                            index,
                        },
                    );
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
        let is_to_ask = !reads.gathering.is_empty() && !reads.is_under_way();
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
    /// Begins a round if reads need one. An open round delays it, unless appends are leaving that
    /// can carry it for free. Returns the followers that need a heartbeat if they get no append.
    pub(crate) fn begin_round(
        &mut self,
        id: NodeId,
        conf: &ConfState,
        appends_leave: bool,
    ) -> Option<Audience> {
        let is_wanted = match self.is_round_late {
            false => self.reads.needs_round_after(self.round),
            true => self.reads.waiting() > 0,
        };
        if !is_wanted || (self.is_round_open && !appends_leave) {
            return None;
        }
        self.round.0 += 1;
        self.is_round_open = true;
        let is_near = |voter| self.progress.get(&voter).is_some_and(|peer| peer.is_near);
        let is_late = std::mem::take(&mut self.is_round_late);
        if !is_late && quorum::reached(conf, |voter| voter == id || is_near(voter)) {
            return Some(Audience::Nearest);
        }
        self.asked_everybody = Some(self.round);
        Some(Audience::Everybody)
    }

    /// Stops waiting for the open round. If it asked only the nearest followers, the next asks
    /// everybody.
    pub(crate) fn give_up_round(&mut self) {
        let is_open = std::mem::take(&mut self.is_round_open);
        self.is_round_late |= is_open && self.asked_everybody != Some(self.round);
    }

    /// Records that a quorum has answered all rounds up to `confirmed`.
    fn round_confirmed(&mut self, confirmed: Round) {
        self.is_round_open &= confirmed < self.round;
        if self.asked_everybody.is_some_and(|round| round <= confirmed) {
            self.asked_everybody = None;
            for progress in self.progress.values_mut() {
                progress.is_near = progress.round >= confirmed;
            }
        }
    }

    /// Returns the first round that can confirm a read that arrives now.
    fn round_after_arrival(&self) -> Round {
        Round(self.round.0 + 1)
    }

    /// Returns `commit` if an entry of this term is committed. Before that, it may be outdated.
    fn known_commit(&self, commit: LogIndex) -> Option<LogIndex> {
        (commit >= self.term_start).then_some(commit)
    }
}
