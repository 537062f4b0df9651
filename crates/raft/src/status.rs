//! Read-only views of a replica, for operators and tests.

use crate::membership::ConfState;
use crate::progress::{Progress, ProgressState};
use crate::raft::{Raft, State};
use crate::types::{EntryId, LogIndex, NodeId, Role, Term};

/// A copy of a replica's observable state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub id: NodeId,
    pub role: Role,
    pub term: Term,
    /// The known leader, which may be this node.
    pub leader: Option<NodeId>,
    pub vote: Option<NodeId>,
    pub commit: LogIndex,
    pub applied: LogIndex,
    /// The last entry that is durable on this node.
    pub durable: LogIndex,
    /// The last entry of the newest durable snapshot; zero if there is none.
    pub snapshot: EntryId,
    /// The first entry of the log.
    pub first: LogIndex,
    /// The last entry of the log.
    pub last: EntryId,
    /// The configuration in force: the latest in the log, committed or not.
    pub conf: ConfState,
    /// The index of `conf`, or 0 for the initial configuration.
    pub conf_index: LogIndex,
    /// On the leader, the progress of every other member.
    pub peers: Vec<PeerStatus>,
    /// On the leader, the target of a leadership transfer.
    pub transferring: Option<NodeId>,
    /// On the leader, bytes proposed and not committed, or not durable here.
    pub uncommitted_bytes: usize,
    /// On the leader, bytes of the newest of these proposals.
    pub uncommitted_newest_bytes: usize,
    /// On the leader, the number of these proposals.
    pub uncommitted_proposals: usize,
    /// Ticks since this node's disk last completed a write, while writes are under way.
    pub disk_stalled_ticks: u32,
    /// Bytes of entries in memory.
    pub log_cache_bytes: usize,
    /// Groups of reads that wait for their read index.
    pub reads_waiting: usize,
}

/// The leader's view of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub id: NodeId,
    /// False for a learner or a removed member.
    pub voter: bool,
    /// The last entry that the member is known to hold durably.
    pub match_index: LogIndex,
    pub next_index: LogIndex,
    /// True if the leader streams entries to the member.
    pub replicating: bool,
    /// True if the member needs entries that were compacted.
    pub needs_snapshot: bool,
    pub inflight_messages: usize,
    pub inflight_bytes: usize,
    /// Ticks since the member's last message.
    pub quiet_ticks: u32,
    /// True if the member was removed and is still being told so.
    pub leaving: bool,
}

impl PeerStatus {
    pub(crate) fn new(id: NodeId, voter: bool, progress: &Progress) -> PeerStatus {
        let (inflight_messages, inflight_bytes) = match &progress.state {
            ProgressState::Probe { .. } | ProgressState::Snapshot(_) => (0, 0),
            ProgressState::Replicate(inflight) => (inflight.messages(), inflight.bytes()),
        };
        PeerStatus {
            id,
            voter,
            match_index: progress.match_index,
            next_index: progress.next_index,
            replicating: progress.is_replicating(),
            needs_snapshot: progress.is_snapshot(),
            inflight_messages,
            inflight_bytes,
            quiet_ticks: progress.quiet_ticks,
            leaving: progress.leaving.is_some(),
        }
    }
}

impl Raft {
    pub fn status(&self) -> Status {
        let leader = match &self.state {
            State::Leader(leader) => Some(leader),
            _ => None,
        };
        let peers = leader.map_or_else(Vec::new, |leader| {
            let status = |(&id, progress): (&NodeId, &Progress)| {
                PeerStatus::new(id, self.confs.latest().is_voter(id), progress)
            };
            leader.progress.iter().map(status).collect()
        });
        let reads_waiting = match &self.state {
            State::Leader(leader) => leader.reads.read_count(),
            State::Follower(follower) => follower.reads.waiting(),
            _ => 0,
        };
        Status {
            id: self.config.id,
            role: self.role(),
            term: self.term,
            leader: self.leader(),
            vote: self.vote,
            commit: self.log.commit(),
            applied: self.log.applied(),
            durable: self.log.durable(),
            snapshot: self.snapshot.last,
            first: self.log.base().index.next(),
            last: self.log.last(),
            conf: self.confs.latest().clone(),
            conf_index: self.confs.latest_index(),
            peers,
            transferring: leader
                .and_then(|leader| leader.transfer.as_ref())
                .map(|transfer| transfer.to),
            uncommitted_bytes: leader.map_or(0, |leader| leader.uncommitted.bytes()),
            uncommitted_newest_bytes: leader.map_or(0, |leader| leader.uncommitted.newest_bytes()),
            uncommitted_proposals: leader.map_or(0, |leader| leader.uncommitted.count()),
            disk_stalled_ticks: self.writes.stalled_ticks(),
            log_cache_bytes: self.log.cache_bytes(),
            reads_waiting,
        }
    }

    pub fn role(&self) -> Role {
        match self.state {
            State::Follower(_) => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// Returns the age of this leader's leadership transfer, if one is in progress. The simulator checks that each ends.
    pub fn transfer_ticks(&self) -> Option<u32> {
        match &self.state {
            State::Leader(leader) => leader.transfer.as_ref().map(|transfer| transfer.ticks),
            _ => None,
        }
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.state, State::Leader(_))
    }

    /// Returns the known leader, which may be this node.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.state {
            State::Follower(follower) => follower.leader,
            State::PreCandidate(_) | State::Candidate(_) => None,
            State::Leader(_) => Some(self.config.id),
        }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns this node's vote in the current term.
    pub fn vote(&self) -> Option<NodeId> {
        self.vote
    }

    /// The last entry that is durable on this node.
    pub fn durable(&self) -> LogIndex {
        self.log.durable()
    }

    pub fn applied_index(&self) -> LogIndex {
        self.log.applied()
    }

    /// Returns the last compacted entry. The log begins after it.
    pub fn base(&self) -> EntryId {
        self.log.base()
    }

    /// The last entry of the log.
    pub fn last(&self) -> EntryId {
        self.log.last()
    }

    /// Returns true if an entry of the current term is applied, and so all that the leader inherited.
    pub fn has_applied_current_term(&self) -> bool {
        self.log.term(self.log.applied()) == Some(self.term)
    }

    /// The last entry known to be committed.
    pub fn commit(&self) -> LogIndex {
        self.log.commit()
    }

    /// Returns true if the log has this entry, or begins just after it.
    pub fn contains(&self, id: EntryId) -> bool {
        self.log.contains(id)
    }

    pub fn last_index(&self) -> LogIndex {
        self.log.last().index
    }
}
