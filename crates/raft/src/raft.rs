//! The replica's state, inputs and role changes.
//!
//! The behaviour within each role is in `election`, `append` (follower), `replication` (leader),
//! `read_index` and `transfer`. `drain` produces the outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use buggify::Point;
use bytes::Bytes;

use crate::conf_history::ConfHistory;
use crate::config::{Config, ConfigError, Recovered};
use crate::election::Votes;
use crate::error::StepError;
use crate::follower_commit::Announced;
use crate::invariants;
use crate::lease::{Grantor, Lease};
use crate::log::Log;
use crate::message::{Envelope, Message};
use crate::outbox::Outbox;
use crate::progress::Progress;
use crate::quorum;
use crate::random::Random;
use crate::read_back::ReadBack;
use crate::read_index::{ForwardedReads, ReadQueue};
use crate::ready::SoftState;
use crate::replication::Uncommitted;
use crate::snapshot::{SendSnapshot, SnapshotMeta};
use crate::transfer::Transfer;
use crate::types::{
    Entry, EntryId, EntryKind, LogIndex, NodeId, ReadToken, Role, Round, Session, Term, WriteId,
};
use crate::writes::{Promise, Writes};

/// One replica of one group. See the crate's documentation for the contract.
#[derive(Clone, Debug, Hash)]
pub struct Raft {
    pub(crate) config: Config,
    /// The latest term that this node has seen (`currentTerm` in the paper). It never decreases.
    pub(crate) term: Term,
    /// This node's vote in `term` (`votedFor` in the paper). Only a new term clears it.
    pub(crate) vote: Option<NodeId>,
    pub(crate) state: State,
    pub(crate) log: Log,
    /// The configurations in the log. The latest is in force.
    pub(crate) confs: ConfHistory,
    pub(crate) writes: Writes,
    /// Ticks since the leader was heard from, a vote was granted, or a campaign began.
    pub(crate) election_elapsed: u32,
    /// An election starts when `election_elapsed` reaches this value. Each reset draws a new one.
    pub(crate) election_timeout: u32,
    /// The campaigns in which this node has voted since it last knew a leader.
    pub(crate) campaign_count: u32,
    /// See [`Raft::begin_stop`].
    pub(crate) is_stopping: bool,
    /// The last leader whose request to take over was declined, and its term.
    pub(crate) declined: Option<(NodeId, Term)>,
    pub(crate) random: Random,
    pub(crate) outbox: Outbox,
    pub(crate) read_back: ReadBack,
    /// Confirmed reads. A drain takes them once their index is committed.
    pub(crate) reads_ready: Vec<(ReadToken, LogIndex)>,
    pub(crate) reads_failed: Vec<ReadToken>,
    /// The id of the next read index request. It starts at a random value, so that responses from
    /// before a restart do not match. That value is below 2^63, so the id never wraps.
    pub(crate) next_read_request: u64,
    /// A random name of this process. Its next one must not take the announcements for this one.
    pub(crate) process: NonZeroU64,
    /// See [`Raft::overlap_reads`].
    pub(crate) open_rounds_max: u64,
    pub(crate) lease: Lease,
    /// See [`Raft::set_standbys`].
    pub(crate) standbys: BTreeSet<NodeId>,
    /// The newest durable snapshot of this node.
    pub(crate) snapshot: SnapshotMeta,
    /// Snapshot requests for the next drain.
    pub(crate) snapshots_to_send: Vec<SendSnapshot>,
    /// The soft state last handed out.
    pub(crate) soft_state_told: SoftState,
    /// The timestamp for new entries.
    pub(crate) wall_ms: u64,
}

/// The current role and its state, which is dropped when the role ends.
#[derive(Clone, Debug, Hash)]
#[expect(clippy::large_enum_variant, reason = "a node has only one")]
pub(crate) enum State {
    Follower(Follower),
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Follower {
    /// The leader of this term. Once set, it does not change.
    pub(crate) leader: Option<NodeId>,
    /// The connection to the leader was reset after its last message, so its process is presumed
    /// dead.
    pub(crate) leader_reset: bool,
    /// Ticks until the early election after a reset.
    pub(crate) early_election: Option<u32>,
    /// A pre-vote request that was ignored because the leader seemed alive. It is answered if the
    /// leader's connection is reset next.
    pub(crate) ignored_pre_vote: Option<Envelope>,
    /// The latest session seen in the leader's appends.
    pub(crate) session: Session,
    /// The latest round of the leader that was echoed.
    pub(crate) round_echoed: Round,
    /// Ticks since a heartbeat was answered.
    pub(crate) response_elapsed: u32,
    /// The highest index for which an acceptance was queued to wait for the disk.
    pub(crate) acceptance_said: LogIndex,
    pub(crate) announced: Announced,
    /// The end of the appends since the last receipt.
    pub(crate) unreported: Option<LogIndex>,
    pub(crate) reads: ForwardedReads,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    /// The index of this term's first entry. The leader knows the group's commit index only once
    /// this entry commits.
    pub(crate) term_start: LogIndex,
    /// All other members, including recently removed ones.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    /// The current round of messages.
    pub(crate) round: Round,
    /// The rounds after this one are *open*: they began in this tick, and have no quorum yet.
    pub(crate) closed_round: Round,
    /// The nearest followers did not answer in time, so the next round asks everybody.
    pub(crate) is_round_late: bool,
    /// The first and the last round that asked everybody, until a quorum has answered the first.
    pub(crate) asked_everybody: Option<(Round, Round)>,
    /// Ticks since the last heartbeat.
    pub(crate) heartbeat_elapsed: u32,
    pub(crate) uncommitted: Uncommitted,
    pub(crate) transfer: Option<Transfer>,
    /// This leader is no longer a voter and has begun to transfer its leadership.
    pub(crate) is_resigning: bool,
    /// The last announced entry that is not declined. A follower may have committed it.
    pub(crate) announced: LogIndex,
    pub(crate) grantor: Grantor,
    pub(crate) reads: ReadQueue,
}

impl Raft {
    /// Starts a replica as a follower without a known leader. Fails if the settings or the
    /// recovered state are inconsistent.
    pub fn new(config: Config, recovered: Recovered) -> Result<Raft, ConfigError> {
        config.validate()?;
        let log = Log::new(&recovered, config.log_cache_bytes_max)?;
        let confs = ConfHistory::recover(&config.conf, &recovered, &log)?;
        // A torn write may have kept an entry but lost its new term. No vote in that term was sent
        // then, so it is safe to forget the vote.
        let stored = Promise {
            term: recovered.hard_state.term,
            vote: recovered.hard_state.vote,
        };
        let mut promise = stored;
        if log.last().term > promise.term {
            promise = Promise {
                term: log.last().term,
                vote: None,
            };
        }
        let mut random = Random::for_node(config.seed, config.id);
        let next_read_request = random.next_u64() / 2;
        let soft_state = SoftState {
            role: Role::Follower,
            leader: None,
            term: promise.term,
        };
        let mut raft = Raft {
            term: promise.term,
            vote: promise.vote,
            state: State::Follower(Follower::default()),
            log,
            confs,
            // The later term may stand only in a snapshot, which a repair can replace. So it is written again.
            writes: Writes::new(stored, recovered.hard_state.commit),
            election_elapsed: 0,
            election_timeout: 0,
            campaign_count: 0,
            is_stopping: false,
            declined: None,
            random,
            outbox: Outbox::new(config.cluster, config.group, config.id),
            read_back: ReadBack::default(),
            reads_ready: Vec::new(),
            reads_failed: Vec::new(),
            next_read_request,
            process: NonZeroU64::MIN.saturating_add(next_read_request),
            open_rounds_max: 1,
            lease: Lease::default(),
            standbys: BTreeSet::new(),
            snapshot: recovered.snapshot.unwrap_or_default(),
            snapshots_to_send: Vec::new(),
            soft_state_told: soft_state,
            wall_ms: 0,
            config,
        };
        raft.reset_election_timer();
        raft.check();
        Ok(raft)
    }

    /// Like [`Raft::tick`], for a node that must start no election. It only retries and frees the work of its disk.
    pub fn tick_storage(&mut self) {
        self.writes.tick(self.is_overtaken());
        self.read_back.tick();
        self.shrink_cache();
    }

    /// Advances time by one tick.
    pub fn tick(&mut self) {
        self.tick_storage();
        match &mut self.state {
            State::Leader(_) => self.tick_leader(),
            State::Follower(follower) => {
                let is_held_up =
                    (self.reads_ready.last()).is_some_and(|it| it.1 > self.log.commit());
                follower.reads.tick(self.config.heartbeat_ticks, is_held_up);
                follower.response_elapsed = follower.response_elapsed.saturating_add(1);
                self.tick_election();
            }
            State::PreCandidate(_) | State::Candidate(_) => self.tick_election(),
        }
        self.check();
    }

    /// Handles a message from a peer. Stale or unexpected messages are ignored.
    ///
    /// Returns an error, and changes nothing, if the message is misaddressed or no correct peer
    /// could have sent it.
    pub fn step(&mut self, envelope: Envelope) -> Result<(), StepError> {
        self.admit(&envelope)?;
        let result = self.step_admitted(envelope);
        self.check();
        result
    }

    /// Reports that `write` and all earlier writes are durable.
    pub fn persisted(&mut self, write: WriteId) {
        if let Some(index) = self.writes.complete(write) {
            self.log.durable_to(index);
            self.count_own_vote();
            self.advance_commit();
            self.announce_sync();
            self.commit_synced();
        }
        self.check();
    }

    /// Reports that the state machine has applied all entries up to `index`.
    ///
    /// # Panics
    /// Panics if that entry was never handed out.
    pub fn applied(&mut self, index: LogIndex) {
        self.log.applied_to(index);
        self.check();
    }

    /// Sets the timestamp for entries that Raft itself appends. Call this before other inputs.
    pub fn set_wall_ms(&mut self, wall_ms: u64) {
        self.wall_ms = wall_ms;
    }

    /// The time of the last entry of the log.
    pub fn last_time_ms(&self) -> u64 {
        self.log.last_time_ms()
    }

    /// Reports that the connection to `peer` was reset or refused, which suggests that its process
    /// died. Do not call this for a timeout.
    ///
    /// If the peer is the leader, this starts an early election; see the crate documentation.
    pub fn peer_reset(&mut self, peer: NodeId) {
        match &mut self.state {
            State::Leader(leader) => {
                if let Some(progress) = leader.progress.get_mut(&peer) {
                    progress.disconnected();
                    leader.give_up_round();
                }
            }
            State::Follower(follower)
                if follower.leader == Some(peer) && !follower.leader_reset =>
            {
                follower.leader_reset = true;
                self.start_early_election(peer);
            }
            _ => {}
        }
        self.check();
    }

    /// Reports a new connection to `peer`. A leader treats earlier appends as lost and probes at
    /// once.
    ///
    /// A follower keeps suspecting its leader until a message arrives, because the peer may have
    /// restarted and no longer lead.
    pub fn peer_connected(&mut self, peer: NodeId) {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.probe_from(progress.match_index);
            (progress.is_stopping, progress.rank) = (false, 0);
        }
        self.check();
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Asserts every invariant, at a cost that grows with the cache. Tests and simulators call this
    /// after each input. Debug builds always run the cheap checks.
    pub fn check_invariants(&self) {
        invariants::check(self);
        self.log.check_thoroughly();
    }

    pub(crate) fn check(&self) {
        if cfg!(debug_assertions) {
            invariants::check(self);
        }
    }

    /// Refuses misaddressed and malformed messages.
    fn admit(&self, envelope: &Envelope) -> Result<(), StepError> {
        let Config {
            cluster, group, id, ..
        } = &self.config;
        let Envelope {
            from, to, message, ..
        } = envelope;
        if envelope.cluster != *cluster {
            let (found, expected) = (envelope.cluster, *cluster);
            return Err(StepError::OtherCluster { found, expected });
        }
        if envelope.group != *group {
            return Err(StepError::OtherGroup {
                found: envelope.group,
                expected: *group,
            });
        }
        if to != id {
            return Err(StepError::NotForUs { to: *to, id: *id });
        }
        // Accept non-members too: a joining or lagging node may not know the current members.
        // Membership matters only when a quorum is counted.
        if from == id || from.0 == 0 {
            return Err(StepError::NotAPeer { from: *from });
        }
        let highest = message.highest_claim();
        if self.is_implausible(highest) {
            return Err(StepError::Absurd {
                term: highest.term,
                index: highest.index,
            });
        }
        if let Message::AppendEntries(append) = message {
            append.validate()?;
        }
        Ok(())
    }

    /// Returns true if a term or index is too high to come from a correct peer. Adopting it could
    /// exhaust the range of numbers.
    pub(crate) fn is_implausible(&self, claim: EntryId) -> bool {
        let term_max = Term(self.term.0.saturating_add(Term::LEAP_MAX));
        claim.term > term_max || claim.index > LogIndex::CLAIM_MAX
    }

    /// Applies the rules for terms (paper, section 5.1), then dispatches the message.
    fn step_admitted(&mut self, envelope: Envelope) -> Result<(), StepError> {
        let from = envelope.from;
        let term = envelope.message.term();
        match envelope.message {
            // Pre-votes carry a future term, which must not be adopted.
            Message::RequestPreVote(message) => {
                self.on_request_pre_vote(envelope, message);
                return Ok(());
            }
            Message::RequestPreVoteResponse(message) if message.granted => {
                self.on_pre_vote_granted(from, message);
                return Ok(());
            }
            Message::RequestVote(message)
                if term > self.term && !message.transfer && self.follows_live_leader() =>
            {
                return Ok(());
            }
            _ => {}
        }
        if term < self.term {
            self.answer_lower_term(from, &envelope.message);
            return Ok(());
        }
        self.refuse_impossible(from, &envelope.message)?;
        if term > self.term {
            if term == self.term.next() {
                self.name_unbound_members(from);
            }
            self.become_follower(term, None);
        }
        self.dispatch(from, envelope.message)
    }

    /// Handles a message of the current term.
    fn dispatch(&mut self, from: NodeId, message: Message) -> Result<(), StepError> {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&from)
            && message
                .answered_session()
                .is_none_or(|session| progress.is_of_session(session))
        {
            progress.quiet_ticks = 0;
            if leader.release_inherited(from) && self.has_leases() {
                self.advance_commit();
            }
        }
        match message {
            Message::RequestPreVote(_) => {}
            Message::RequestPreVoteResponse(_) => self.on_pre_vote_refused(from),
            Message::RequestVote(message) => self.on_request_vote(from, message),
            Message::RequestVoteResponse(message) => self.on_vote(from, message.granted),
            Message::AppendEntries(message) => {
                self.hear_leader(from);
                self.on_append_entries(from, message);
            }
            Message::AppendEntriesResponse(message) => self.on_append_response(from, message),
            Message::Heartbeat(message) => {
                self.hear_leader(from);
                self.on_heartbeat(from, message);
            }
            Message::HeartbeatResponse(message) => self.on_heartbeat_response(from, message),
            Message::ReadIndex(message) => return self.on_read_index(from, message),
            Message::ReadIndexResponse(message) => self.on_read_index_response(from, message),
            Message::TimeoutNow(_) => {
                self.hear_leader(from);
                self.on_timeout_now(from);
            }
        }
        Ok(())
    }

    /// Refuses a message of this or a later term that contradicts the replica's state. This runs
    /// before any state changes.
    fn refuse_impossible(&self, from: NodeId, message: &Message) -> Result<(), StepError> {
        if message.is_from_leader()
            && message.term() == self.term
            && let Some(leader) = self.leader()
            && leader != from
        {
            return Err(StepError::TwoLeaders {
                term: self.term,
                leader,
                from,
            });
        }
        match message {
            Message::AppendEntries(append) => {
                let ids = append.entries.iter().map(|entry| entry.id);
                self.refuse_conflict_below_commit(std::iter::once(append.prev).chain(ids))
            }
            // A read index names an entry of the leader's own term. It may arrive before any append.
            Message::ReadIndexResponse(response) => {
                let (term, index) = (response.term, response.index);
                self.refuse_conflict_below_commit([EntryId { term, index }])
            }
            Message::Heartbeat(heartbeat) if heartbeat.commit > self.log.last().index => {
                let (commit, last) = (heartbeat.commit, self.log.last().index);
                Err(StepError::CommitBeyondLog { commit, last })
            }
            Message::AppendEntriesResponse(response) if self.is_leader() => {
                self.refuse_match_beyond_log(from, response)
            }
            _ => Ok(()),
        }
    }

    /// Records contact with the current leader and restarts the election timer.
    fn hear_leader(&mut self, from: NodeId) {
        if self.leader() != Some(from) {
            self.become_follower(self.term, Some(from));
        }
        self.election_elapsed = 0;
        if let State::Follower(follower) = &mut self.state {
            follower.leader_reset = false;
            follower.early_election = None;
            follower.ignored_pre_vote = None;
        }
    }

    /// Becomes a follower in the current or a later term.
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        assert!(
            term >= self.term,
            "the term would fall from {} to {term}",
            self.term
        );
        assert!(
            leader != Some(self.config.id),
            "a node cannot follow itself"
        );
        if term > self.term {
            self.term = term;
            self.vote = None;
        }
        self.change_state(State::Follower(Follower {
            leader,
            ..Follower::default()
        }));
    }

    /// Becomes the leader after winning an election (paper, section 5.2).
    pub(crate) fn become_leader(&mut self) {
        let id = self.config.id;
        assert!(
            matches!(self.state, State::Candidate(_)) && self.vote == Some(id),
            "{} that voted for {:?} cannot lead",
            self.role(),
            self.vote
        );
        let promise = self.writes.durable_promise();
        assert!(
            promise == self.promise(),
            "the leader's own vote is not durable: {promise:?}"
        );
        let term_start = self.log.last().index.next();
        let mut progress = self.initial_progress(term_start);
        if let Some(peer) = self.declined.and_then(|(node, _)| progress.get_mut(&node)) {
            // The old leader insisted on a transfer to a stopping node, so it must be stopping too.
            peer.is_stopping = true;
        }
        let mut unbound = self.lease.take_unbound(self.term);
        // The commit of the entry that made them standbys has ended their leases.
        if self.confs.latest_index() <= self.log.commit() {
            unbound.extend(&self.standbys);
        }
        let grantor = Grantor::new(progress.keys().copied().filter(|it| !unbound.contains(it)));
        self.change_state(State::Leader(Box::new(Leader {
            term_start,
            progress,
            round: Round(0),
            closed_round: Round(0),
            is_round_late: false,
            asked_everybody: None,
            heartbeat_elapsed: 0,
            uncommitted: Uncommitted::default(),
            transfer: None,
            is_resigning: false,
            announced: LogIndex(0),
            grantor,
            reads: ReadQueue::default(),
        })));
        // Committing an entry of its own term lets the leader commit earlier entries and learn the
        // commit index (sections 5.4.2 and 8).
        if self.log.last() == EntryId::ZERO {
            self.append_own(EntryKind::Bootstrap, self.config.bootstrap.clone());
        } else {
            self.append_own(EntryKind::Noop, Bytes::new());
        }
    }

    /// Switches roles. Pending reads of the old role fail, and its lease ends.
    pub(crate) fn change_state(&mut self, next: State) {
        let last = std::mem::replace(&mut self.state, next);
        match last {
            State::Leader(leader) => self.reads_failed.extend(leader.reads.into_local_tokens()),
            State::Follower(follower) => self.reads_failed.extend(follower.reads.into_tokens()),
            State::PreCandidate(_) | State::Candidate(_) => {}
        }
        self.fail_uncommitted_reads();
        self.end_lease();
        if self.leader().is_some() {
            self.campaign_count = 0;
        }
        self.reset_election_timer();
    }

    pub(crate) fn reset_election_timer(&mut self) {
        let Config {
            election_timeout_ticks_min,
            election_timeout_ticks_max,
            ..
        } = self.config;
        let longest = match buggify::point(Point::ElectionTimeoutAtMinimum) {
            false => election_timeout_ticks_max,
            true => election_timeout_ticks_min,
        };
        self.election_elapsed = 0;
        self.election_timeout = self.random.between(election_timeout_ticks_min, longest);
    }

    pub(crate) fn promise(&self) -> Promise {
        Promise {
            term: self.term,
            vote: self.vote,
        }
    }

    /// Appends an entry of this leader's term, with the leader's time.
    pub(crate) fn append_own(&mut self, kind: EntryKind, payload: Bytes) -> EntryId {
        let id = EntryId {
            term: self.term,
            index: self.log.last().index.next(),
        };
        let time_ms = self.wall_ms.max(self.log.last_time_ms());
        self.log.append(Entry {
            id,
            kind,
            time_ms,
            payload,
        });
        id
    }

    fn tick_leader(&mut self) {
        let election_timeout_ticks_min = self.config.election_timeout_ticks_min;
        let must_give_way = self.must_give_way();
        let transfer_patience = self.transfer_patience();
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        leader.tick_transfer(transfer_patience);
        leader.tick_leaving(self.log.commit());
        for progress in leader.progress.values_mut() {
            progress.tick();
        }
        let id = self.config.id;
        let heard = |voter: NodeId| {
            let progress = leader.progress.get(&voter);
            voter == id
                || progress.is_some_and(|peer| peer.quiet_ticks < election_timeout_ticks_min)
        };
        let hears_quorum =
            quorum::reached(self.confs.latest(), heard) || buggify::point(Point::LeaderKeepsOffice);
        let is_alone = self.confs.latest().is_only_voter(id);
        if !hears_quorum || (must_give_way && !is_alone) {
            // CheckQuorum (thesis, section 6.2): a leader that cannot make progress steps down.
            self.become_follower(self.term, None);
            return;
        }
        leader.give_up_round();
        leader.heartbeat_elapsed += 1;
        leader.round.0 += u64::from(buggify::point(Point::RoundUnasked));
        leader.closed_round = leader.round;
        if leader.heartbeat_elapsed >= self.config.heartbeat_ticks
            || buggify::point(Point::HeartbeatEarly)
        {
            self.send_heartbeats();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::HardState;

    #[test]
    fn an_entry_on_disk_proves_its_term_but_no_vote_in_it() {
        let recovered = Recovered {
            hard_state: HardState {
                term: Term(2),
                vote: Some(NodeId(2)),
                commit: LogIndex(0),
            },
            term_runs: vec![(LogIndex(1), Term(3))],
            last: EntryId::new(3, 1),
            ..Recovered::default()
        };
        let config = Config::new(NodeId(1), (1..=3).map(NodeId));
        let raft = Raft::new(config, recovered).expect("a sound disk");
        raft.check_invariants();
        assert_eq!((raft.term(), raft.status().vote), (Term(3), None));
        assert_eq!(raft.writes.durable_promise().term, Term(2));
    }
}
