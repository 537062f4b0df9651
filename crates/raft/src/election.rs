//! Elections (paper, sections 5.2 and 5.4.1), with pre-votes (thesis, section 9.6), and the early
//! election that follows a reset connection.

use std::collections::BTreeMap;

use crate::membership::ConfState;
use crate::message::{
    AppendEntriesResponse, AppendOutcome, Envelope, HeartbeatResponse, Message, RequestPreVote,
    RequestPreVoteResponse, RequestVote, RequestVoteResponse,
};
use crate::quorum::{self, VoteOutcome};
use crate::raft::{Follower, Raft, State};
use crate::types::{EntryId, NodeId, Round, Session};

/// Each voter's answer: true if granted.
pub(crate) type Votes = BTreeMap<NodeId, bool>;

/// The delay between the voters' early elections, which avoids split votes. One tick is too short,
/// because another node's tick may be about to end.
const EARLY_ELECTION_STAGGER_TICKS: u32 = 2;

/// The longest election timeouts for which a learner leaves an election to the voters.
const LEARNER_WAIT_TIMEOUTS: u32 = 3;

impl Raft {
    /// Starts an election without waiting for the timeout. Does nothing on a leader, a learner, a
    /// non-member or a stopping node.
    pub fn campaign(&mut self) {
        self.start_election();
        self.check();
    }

    /// Advances the election timer, and starts an election when one is due.
    pub(crate) fn tick_election(&mut self) {
        self.election_elapsed = self.election_elapsed.saturating_add(1);
        self.allow_for_disks();
        let is_alone = self.confs.latest().is_only_voter(self.config.id);
        let is_early = match &mut self.state {
            State::Follower(Follower {
                early_election: Some(ticks),
                ..
            }) => {
                *ticks = ticks.saturating_sub(1);
                *ticks == 0
            }
            State::Follower(_) => is_alone,
            _ => false,
        };
        if is_early || self.election_elapsed >= self.election_timeout {
            if self.standbys.contains(&self.config.id) && self.leader().is_some() {
                // No other leader may ever come, and requests must not wait for this one.
                self.become_follower(self.term, None);
            }
            self.start_election();
        }
    }

    /// Returns true if this node is a voter in the committed configuration or a later one.
    ///
    /// A voter that is being removed may hold the only copy of that change. It must be able to lead
    /// until the change commits, although its own vote does not count (thesis, section 4.2.2 and
    /// figure 4.6).
    pub(crate) fn may_campaign(&self) -> bool {
        let id = self.config.id;
        let mut confs = self.confs.since(self.log.commit());
        confs.any(|conf| conf.is_voter(id)) && !self.is_between_eras()
    }

    /// Returns true if this learner may be the only node that can win, now that it has refused a voter.
    ///
    /// The voter's log has a promotion of this node, which a later leader has replaced. So the voter needs this node's
    /// vote, and cannot get it. The learner then leads until its log has reached a quorum, and resigns.
    fn blocks_election(&self, voter: NodeId, last: EntryId) -> bool {
        let (conf, timeout) = (self.confs.latest(), self.config.election_timeout_ticks_max);
        conf.learners.contains(&self.config.id)
            && conf.is_voter(voter)
            && last.term < self.log.last().term
            && self.election_elapsed >= timeout.saturating_mul(LEARNER_WAIT_TIMEOUTS)
            && !self.is_between_eras()
    }

    fn start_election(&mut self) {
        if self.may_campaign() {
            self.ask_for_pre_votes();
        }
    }

    /// Asks for pre-votes, so that a node that cannot win does not disturb the leader.
    fn ask_for_pre_votes(&mut self) {
        let promise_is_durable = self.writes.durable_promise() == self.promise();
        // If the last vote is not durable yet, the disk is slow. Further terms would only queue up
        // behind that write.
        if !self.may_lead() || self.is_leader() || !promise_is_durable {
            return;
        }
        self.change_state(State::PreCandidate(Votes::new()));
        self.ask_voters(RequestPreVote {
            term: self.term.next(),
            last: self.log.last(),
        });
        self.on_pre_vote(self.config.id, true);
    }

    /// Campaigns in a new term. The candidate's own vote counts once it is durable
    /// (`count_own_vote`).
    fn start_campaign(&mut self, transfer: bool) {
        self.term = self.term.next();
        self.vote = Some(self.config.id);
        self.change_state(State::Candidate(Votes::new()));
        self.back_off();
        self.ask_voters(RequestVote {
            term: self.term,
            last: self.log.last(),
            transfer,
        });
    }

    fn ask_voters(&mut self, request: impl Into<Message> + Copy) {
        for voter in self.confs.latest().all_voters() {
            if voter != self.config.id {
                self.outbox.send(voter, request);
            }
        }
    }

    /// Returns true if this node believes that a leader is alive. It then ignores vote requests and
    /// their terms (thesis, section 4.2.3).
    pub(crate) fn follows_live_leader(&self) -> bool {
        match &self.state {
            State::Leader(_) => true,
            State::Follower(Follower {
                leader: Some(_),
                leader_reset,
                ..
            }) => !leader_reset && self.election_elapsed < self.config.election_timeout_ticks_min,
            _ => false,
        }
    }

    pub(crate) fn on_request_pre_vote(&mut self, envelope: Envelope, message: RequestPreVote) {
        let from = envelope.from;
        let refusal = RequestPreVoteResponse {
            term: self.term,
            granted: false,
        };
        if message.term <= self.term {
            // Tell the sender the current term, or it could block all elections (etcd issue 8243).
            self.outbox.send(from, refusal);
            return;
        }
        if self.follows_live_leader() {
            if let State::Follower(follower) = &mut self.state {
                follower.ignored_pre_vote = Some(envelope);
            }
            return;
        }
        if self.is_up_to_date(message.last) {
            let grant = RequestPreVoteResponse {
                term: message.term,
                granted: true,
            };
            self.outbox.send(from, grant);
            let outranks = (message.last, self.config.id) > (self.log.last(), from);
            if matches!(self.state, State::PreCandidate(_)) && outranks {
                // Two campaigns at once would split the votes, so the same rule picks one on both nodes.
                self.become_follower(self.term, None);
            }
            if let State::Follower(Follower {
                early_election: Some(ticks),
                ..
            }) = &mut self.state
            {
                *ticks = EARLY_ELECTION_STAGGER_TICKS.max(*ticks);
            }
            return;
        }
        self.outbox.send(from, refusal);
        if self.blocks_election(from, message.last) {
            self.ask_for_pre_votes();
        } else if let State::Follower(Follower {
            leader_reset: true, ..
        }) = self.state
        {
            // The leader is dead, and this node's log is more up to date than the sender's.
            self.start_election();
        }
    }

    pub(crate) fn on_pre_vote_granted(&mut self, from: NodeId, message: RequestPreVoteResponse) {
        if message.term == self.term.next() {
            self.on_pre_vote(from, true);
        }
    }

    /// Counts a refusal from a voter in the same term.
    pub(crate) fn on_pre_vote_refused(&mut self, from: NodeId) {
        self.on_pre_vote(from, false);
    }

    fn on_pre_vote(&mut self, from: NodeId, granted: bool) {
        let State::PreCandidate(votes) = &mut self.state else {
            return;
        };
        note_vote(votes, from, granted, self.confs.latest(), self.config.id);
        match quorum::vote_outcome(self.confs.latest(), votes) {
            VoteOutcome::Won => self.start_campaign(false),
            VoteOutcome::Lost => self.become_follower(self.term, None),
            VoteOutcome::Pending => {}
        }
    }

    /// Grants one vote per term, to the first candidate whose log is at least as up to date as
    /// ours.
    pub(crate) fn on_request_vote(&mut self, from: NodeId, message: RequestVote) {
        let is_free = match self.vote {
            Some(vote) => vote == from,
            None => self.leader().is_none(),
        };
        let granted = is_free && self.is_up_to_date(message.last);
        if granted {
            let is_new = self.vote.replace(from).is_none();
            match self.state {
                State::Follower(_) => self.reset_election_timer(),
                _ => self.become_follower(self.term, None),
            }
            if is_new {
                self.back_off();
            }
        }
        self.outbox.send(
            from,
            RequestVoteResponse {
                term: self.term,
                granted,
            },
        );
    }

    pub(crate) fn on_vote(&mut self, from: NodeId, granted: bool) {
        let State::Candidate(votes) = &mut self.state else {
            return;
        };
        note_vote(votes, from, granted, self.confs.latest(), self.config.id);
        let own_vote_counts = votes.contains_key(&self.config.id);
        match quorum::vote_outcome(self.confs.latest(), votes) {
            // The others may form a quorum before our own vote is durable. Wait for it, because a
            // leader sends messages in its term at once.
            VoteOutcome::Won if own_vote_counts => self.become_leader(),
            VoteOutcome::Lost => self.become_follower(self.term, None),
            VoteOutcome::Won | VoteOutcome::Pending => {}
        }
    }

    /// Counts a candidate's own vote once it is durable.
    pub(crate) fn count_own_vote(&mut self) {
        if matches!(self.state, State::Candidate(_))
            && self.writes.durable_promise() == self.promise()
        {
            self.on_vote(self.config.id, true);
        }
    }

    /// Returns true if a log that ends with `last` is at least as up to date as ours (paper,
    /// section 5.4.1).
    fn is_up_to_date(&self, last: EntryId) -> bool {
        last >= self.log.last()
    }

    /// Handles the leader's request to take over.
    ///
    /// A stopping node declines the first request but accepts the second. A leader that asks twice
    /// does not know that this node is stopping, as in releases before feature level 2. It would
    /// refuse proposals for as long as it keeps asking.
    pub(crate) fn on_timeout_now(&mut self, leader: NodeId) {
        if !self.may_campaign() {
            return;
        }
        let request = Some((leader, self.term));
        if self.may_lead() || self.declined == request {
            self.start_campaign(true);
        } else {
            self.declined = request;
        }
    }

    /// Schedules an election after the leader's process has died. Voters take turns in order of
    /// their ids, so that one election usually suffices.
    pub(crate) fn start_early_election(&mut self, leader: NodeId) {
        let id = self.config.id;
        let turn = self
            .confs
            .latest()
            .all_voters()
            .filter(|&node| node < id && node != leader);
        let turn = u32::try_from(turn.count()).unwrap_or(u32::MAX);
        let State::Follower(follower) = &mut self.state else {
            return;
        };
        follower.early_election = Some(turn.saturating_mul(EARLY_ELECTION_STAGGER_TICKS));
        if let Some(envelope) = follower.ignored_pre_vote.take()
            && let Message::RequestPreVote(message) = envelope.message
        {
            self.on_request_pre_vote(envelope, message);
        } else if turn == 0 {
            self.start_election();
        }
    }

    /// Answers a candidate or leader of an earlier term, so that it learns the current one.
    ///
    /// Followers of a live leader ignore vote requests. Without this answer, a node whose term is
    /// ahead of the leader's could never rejoin (etcd pull request 5468).
    pub(crate) fn answer_lower_term(&mut self, from: NodeId, message: &Message) {
        let term = self.term;
        match message {
            Message::RequestVote(_) => {
                self.outbox.send(
                    from,
                    RequestVoteResponse {
                        term,
                        granted: false,
                    },
                );
            }
            Message::AppendEntries(append) => {
                let outcome = AppendOutcome::Rejected {
                    prev: append.prev.index,
                    hint: EntryId::ZERO,
                };
                self.outbox.send(
                    from,
                    AppendEntriesResponse {
                        term,
                        round: Round(0),
                        session: Session(0),
                        outcome,
                    },
                );
            }
            Message::Heartbeat(_) => {
                self.outbox.send(
                    from,
                    HeartbeatResponse {
                        term,
                        round: Round(0),
                        session: Session(0),
                    },
                );
            }
            _ => {}
        }
    }
}

/// Records a vote.
///
/// The candidate's configuration decides whose vote counts, because a voter may not know of its
/// promotion yet (etcd pull request 10998). The candidate's own vote is always recorded, because it
/// must be durable before the candidate leads.
///
/// A refusal never overrides a grant. A refused pre-vote does not identify its request, so it may
/// answer an older one.
fn note_vote(votes: &mut Votes, from: NodeId, granted: bool, conf: &ConfState, id: NodeId) {
    if conf.is_voter(from) || from == id {
        *votes.entry(from).or_default() |= granted;
    }
}
