//! The leader's side of replication (paper, section 5.3) and commitment (section 5.4.2).
//!
//! Inputs change only the log and the followers' progress. `replicate` then decides once per drain
//! what to send. Many proposals thus share one append, which also carries the commit index and the
//! read round.

use std::collections::VecDeque;

use buggify::Point;
use bytes::Bytes;

use crate::config::Config;
use crate::error::{ProposeError, StepError};
use crate::log::Log;
use crate::message::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Heartbeat, HeartbeatResponse,
};
use crate::outbox::Outbox;
use crate::progress::{Progress, ProgressState};
use crate::quorum;
use crate::raft::{Leader, Raft, State};
use crate::read_back::{Purpose, ReadBack};
use crate::read_index::Audience;
use crate::snapshot::SendSnapshot;
use crate::types::{Entry, EntryId, EntryKind, LogIndex, NodeId, ReadRequestId, Round, Term};

/// The most bytes of entries in a probe. It is repeated at each heartbeat until it is answered.
const PROBE_BYTES_MAX: usize = 4 << 10;

/// The sizes of proposals that are uncommitted or not yet on the leader's disk. Followers can
/// commit entries before a slow leader writes them, but those entries still occupy its memory.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Uncommitted {
    proposals: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Uncommitted {
    fn add(&mut self, index: LogIndex, bytes: usize) {
        self.proposals.push_back((index, bytes));
        self.bytes += bytes;
    }

    /// Releases the proposals up to `settled`, which are committed and locally durable.
    fn settle(&mut self, settled: LogIndex) {
        while let Some(&(index, bytes)) = self.proposals.front()
            && index <= settled
        {
            self.proposals.pop_front();
            self.bytes -= bytes;
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn count(&self) -> usize {
        self.proposals.len()
    }

    pub(crate) fn newest_bytes(&self) -> usize {
        self.proposals.back().map_or(0, |&(_, bytes)| bytes)
    }
}

impl Raft {
    /// Appends an entry to the leader's log. On error, nothing is appended.
    ///
    /// The entry's time is `wall_ms`, but never earlier than the previous entry's. It is committed
    /// when an entry with the returned id is handed out to be applied. It is lost if another entry
    /// takes that index.
    pub fn propose(
        &mut self,
        kind: EntryKind,
        payload: Bytes,
        wall_ms: u64,
    ) -> Result<EntryId, ProposeError> {
        let known_leader = self.leader();
        let State::Leader(leader) = &mut self.state else {
            return Err(ProposeError::NotLeader {
                leader: known_leader,
            });
        };
        if matches!(kind, EntryKind::Bootstrap | EntryKind::Membership) {
            return Err(ProposeError::Kind { kind });
        }
        if let Some(transfer) = &leader.transfer {
            return Err(ProposeError::Transferring { to: transfer.to });
        }
        let bytes = payload.len() + Entry::OVERHEAD_BYTES;
        let uncommitted_bytes = leader.uncommitted.bytes();
        // Ignore the size of this proposal. Otherwise a stream of small proposals could starve a
        // large one.
        let is_full =
            uncommitted_bytes > 0 && uncommitted_bytes >= self.config.uncommitted_bytes_max;
        if is_full {
            return Err(ProposeError::UncommittedFull { uncommitted_bytes });
        }
        leader.uncommitted.add(self.log.last().index.next(), bytes);
        self.wall_ms = wall_ms;
        let id = self.append_own(kind, payload);
        self.check();
        Ok(id)
    }

    /// Sends each follower as much as its progress allows.
    pub(crate) fn replicate(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let base = self.log.base().index;
        let appends_leave = self.log.has_unwritten();
        let has_room = leader.open_round_count() < self.open_rounds_max || appends_leave;
        let asked = leader.begin_round(self.config.id, self.confs.latest(), has_room);
        let Leader {
            progress, round, ..
        } = &mut **leader;
        let mut sender = Sender {
            term: self.term,
            round: *round,
            log: &self.log,
            config: &self.config,
            outbox: &mut self.outbox,
            read_back: &mut self.read_back,
        };
        for (&node, progress) in progress {
            let appended = sender.append(node, progress);
            if progress.take_snapshot_due() {
                let least = base;
                self.snapshots_to_send
                    .push(SendSnapshot { to: node, least });
            }
            let is_asked = match asked {
                None => false,
                Some(Audience::Nearest) => progress.is_near,
                Some(Audience::Everybody) => true,
            };
            if is_asked && !appended {
                sender.heartbeat(node, progress);
            }
        }
        self.hand_over();
        if asked.is_some() {
            self.release_reads();
        }
    }

    /// Sends the periodic heartbeat to all followers.
    pub(crate) fn send_heartbeats(&mut self) {
        self.recall_announcements();
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        leader.heartbeat_elapsed = 0;
        let mut sender = Sender {
            term: self.term,
            round: leader.round,
            log: &self.log,
            config: &self.config,
            outbox: &mut self.outbox,
            read_back: &mut self.read_back,
        };
        for (&node, progress) in &mut leader.progress {
            progress.heartbeat();
            sender.heartbeat(node, progress);
        }
    }

    pub(crate) fn refuse_match_beyond_log(
        &self,
        from: NodeId,
        response: &AppendEntriesResponse,
    ) -> Result<(), StepError> {
        let last = self.log.last().index;
        match response.outcome {
            AppendOutcome::Accepted { match_index }
                if response.term == self.term && match_index > last =>
            {
                Err(StepError::MatchBeyondLog {
                    from,
                    match_index,
                    last,
                })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn on_append_response(&mut self, from: NodeId, response: AppendEntriesResponse) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        if !progress.is_of_session(response.session) {
            return;
        }
        progress.answered(response.round, leader.round);
        match response.outcome {
            AppendOutcome::Accepted { match_index } => {
                if progress.accepted(match_index, self.log.base().index) {
                    self.advance_commit();
                }
            }
            AppendOutcome::Rejected { prev, hint } if progress.is_current_rejection(prev) => {
                let base = self.log.base();
                let is_too_far_behind = prev <= base.index
                    || (base != EntryId::ZERO && buggify::point(Point::SnapshotSentUnneeded));
                if is_too_far_behind {
                    progress.needs_snapshot();
                } else {
                    // The follower's terms up to the hint are at most the hint's term. Skip our
                    // entries with higher terms, since they cannot match.
                    let meeting = self.log.last_at_most(hint.index.min(prev), hint.term);
                    progress.probe_from(meeting.index.min(prev.previous()));
                }
            }
            AppendOutcome::Rejected { .. } => {}
        }
        self.release_reads();
    }

    pub(crate) fn on_heartbeat_response(&mut self, from: NodeId, response: HeartbeatResponse) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        if !progress.is_of_session(response.session) {
            return;
        }
        progress.answered(response.round, leader.round);
        progress.heartbeat_answered();
        self.release_reads();
    }

    /// Commits the entries that are durable on a quorum, and that all holders of leases have.
    ///
    /// Only entries of the current term are committed by counting replicas. Earlier entries commit
    /// with them (section 5.4.2 and figure 8).
    pub(crate) fn advance_commit(&mut self) {
        let limit = self.lease_limit();
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let id = self.config.id;
        let durable = self.log.durable();
        // A leader that removes itself does not count towards the quorum (thesis, section 4.2.2).
        let held = quorum::reached(self.confs.latest(), |voter| {
            let matched = leader
                .progress
                .get(&voter)
                .map_or(LogIndex(0), |progress| progress.match_index);
            if voter == id { durable } else { matched }
        });
        let held = limit.map_or(held, |limit| limit.min(held));
        let commit = self.log.commit();
        let is_own_term = self.log.term(held) == Some(self.term);
        let is_news = held > commit && is_own_term;
        if is_news {
            self.log.commit_to(held);
            if commit < leader.term_start {
                leader.reads.first_commit(held);
            }
        }
        leader.uncommitted.settle(self.log.commit().min(durable));
        if is_news {
            self.release_reads();
        }
    }

    /// Returns false if the report of a finished write can wait for the next message or tick.
    ///
    /// A leader's own disk usually finishes first, and commits nothing until a follower answers.
    pub fn awaits_disk(&self) -> bool {
        let State::Leader(leader) = &self.state else {
            return true;
        };
        let (last, commit) = (self.log.last().index, self.log.commit());
        let stored = |voter| match leader.progress.get(&voter) {
            _ if voter == self.config.id => last,
            progress => progress.map_or(LogIndex(0), |progress| progress.match_index),
        };
        commit == last
            || quorum::reached(self.confs.latest(), stored) > commit
            || leader.owes_announcement(commit)
    }

    /// Sends a follower the entries that were read from disk for it.
    pub(crate) fn send_read_back(&mut self, node: NodeId, entries: Option<Vec<Entry>>) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&node) else {
            return;
        };
        progress.reading = None;
        let Some(entries) = entries else {
            progress.read_failed = true;
            return;
        };
        let first = entries.first().map(|entry| entry.id.index);
        if first == Some(progress.next_index) && progress.is_replicating() {
            let mut sender = Sender {
                term: self.term,
                round: leader.round,
                log: &self.log,
                config: &self.config,
                outbox: &mut self.outbox,
                read_back: &mut self.read_back,
            };
            sender.send(node, progress, entries);
        }
    }
}

impl State {
    /// Returns true if the leader still needs this disk read for `node`.
    pub(crate) fn is_reading_for(&self, node: NodeId, request: ReadRequestId) -> bool {
        let State::Leader(leader) = self else {
            return false;
        };
        leader
            .progress
            .get(&node)
            .is_some_and(|progress| progress.reading == Some(request))
    }
}

/// The parts of a leader that are needed to send to followers.
struct Sender<'a> {
    term: Term,
    round: Round,
    log: &'a Log,
    config: &'a Config,
    outbox: &'a mut Outbox,
    read_back: &'a mut ReadBack,
}

impl Sender<'_> {
    /// Sends the appends that `progress` allows. Returns true if there were any.
    fn append(&mut self, node: NodeId, progress: &mut Progress) -> bool {
        if !progress.is_silent() && !progress.is_snapshot() {
            self.skip_to_base(progress);
        }
        match progress.state {
            ProgressState::Probe { waiting: true } => false,
            ProgressState::Probe { waiting: false } => self.probe(node, progress),
            ProgressState::Replicate(_) => self.stream(node, progress),
            ProgressState::Snapshot(_) => false,
        }
    }

    /// Probes at the base if the next entry was compacted. The follower needs a snapshot only if it
    /// rejects that probe.
    fn skip_to_base(&mut self, progress: &mut Progress) {
        let base = self.log.base().index;
        if progress.next_index <= base {
            progress.probe_from(base);
        }
    }

    /// Sends one append to find where the logs match. It includes cached entries if they are
    /// small, because the guess is usually right.
    fn probe(&mut self, node: NodeId, progress: &mut Progress) -> bool {
        let bytes_max = self.append_bytes_max();
        let last = self.log.last().index;
        let mut entries = self
            .log
            .cached(progress.next_index, last, bytes_max)
            .unwrap_or_default();
        let bytes: usize = entries.iter().map(Entry::size_bytes).sum();
        progress.is_on_trial = bytes > PROBE_BYTES_MAX;
        if progress.is_on_trial {
            entries.clear();
        }
        self.send(node, progress, entries)
    }

    /// Fills the window. If no entries remain, announces a new commit index.
    fn stream(&mut self, node: NodeId, progress: &mut Progress) -> bool {
        let inflight_bytes_max = self.config.inflight_bytes_max;
        let is_narrow = buggify::point(Point::WindowOfOne) || progress.is_on_trial;
        let inflight_messages_max = match is_narrow {
            false => self.config.inflight_messages_max,
            true => 1,
        };
        let last = self.log.last().index;
        let mut sent = progress.check_due && self.send(node, progress, Vec::new());
        while let ProgressState::Replicate(inflight) = &progress.state {
            if inflight.is_full(inflight_messages_max, inflight_bytes_max) {
                break;
            }
            if progress.next_index > last {
                let is_news = self.log.commit() > progress.commit_sent
                    && !buggify::point(Point::CommitNewsLate);
                sent |= is_news && self.send(node, progress, Vec::new());
                break;
            }
            let Some(entries) = self
                .log
                .cached(progress.next_index, last, self.append_bytes_max())
            else {
                self.read_entries(node, progress);
                break;
            };
            sent |= self.send(node, progress, entries);
        }
        sent
    }

    fn append_bytes_max(&self) -> usize {
        match buggify::point(Point::AppendOneEntry) {
            false => self.config.append_bytes_max,
            true => 0,
        }
    }

    /// Sends one append. Returns false if its `prev` has been compacted.
    fn send(&mut self, node: NodeId, progress: &mut Progress, entries: Vec<Entry>) -> bool {
        let Some(prev) = self.log.id(progress.next_index.previous()) else {
            return false;
        };
        let commit = self.log.commit();
        let bytes = entries.iter().map(Entry::size_bytes).sum();
        let last = entries.last().map_or(prev, |entry| entry.id).index;
        progress.sent(last, bytes, commit);
        let (term, round, session) = (self.term, self.round, progress.session);
        self.outbox.send(
            node,
            AppendEntries {
                term,
                prev,
                commit,
                round,
                session,
                entries,
            },
        );
        true
    }

    /// Requests uncached entries from disk for a lagging follower.
    fn read_entries(&mut self, node: NodeId, progress: &mut Progress) {
        if progress.reading.is_some() || progress.read_failed {
            return;
        }
        let first = progress.next_index;
        let last = self
            .log
            .cache_first()
            .map_or(self.log.last().index, LogIndex::previous);
        if first > self.log.base().index {
            let bytes_max = self.config.append_bytes_max;
            let purpose = Purpose::Replicate(node);
            progress.reading = Some(self.read_back.request(purpose, first, last, bytes_max));
        }
    }

    fn heartbeat(&mut self, node: NodeId, progress: &mut Progress) {
        let commit = self.log.commit().min(progress.match_index);
        progress.commit_sent = progress.commit_sent.max(commit);
        self.outbox.send(
            node,
            Heartbeat {
                term: self.term,
                commit,
                round: self.round,
                session: progress.session,
            },
        );
    }
}
