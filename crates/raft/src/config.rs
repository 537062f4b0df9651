//! The settings and the recovered state from which a replica starts.

use bytes::Bytes;

use crate::membership::ConfState;
use crate::snapshot::SnapshotMeta;
use crate::types::{ClusterId, EntryId, GroupId, HardState, LogIndex, NodeId, Term};

/// The settings of one replica. Times are counted in calls of [`Raft::tick`](crate::Raft::tick).
#[derive(Clone, Debug, Hash)]
pub struct Config {
    /// Messages from other clusters are refused.
    pub cluster: ClusterId,
    /// Messages from other groups are refused.
    pub group: GroupId,
    /// This node.
    pub id: NodeId,
    /// The group's initial members, including this node. Empty on a node that joins later: it does
    /// not campaign until its log makes it a voter.
    pub conf: ConfState,
    /// The shortest election timeout. It also limits how long a leader stays without hearing from a
    /// quorum, and how long a leadership transfer takes.
    pub election_timeout_ticks_min: u32,
    /// The longest election timeout. Each timeout is drawn at random between the two bounds.
    pub election_timeout_ticks_max: u32,
    pub heartbeat_ticks: u32,
    /// Size limit of one [`AppendEntries`](crate::AppendEntries). One entry always fits.
    pub append_bytes_max: usize,
    /// Limit on unacknowledged appends to one follower.
    pub inflight_messages_max: usize,
    /// Limit on unacknowledged bytes to one follower. One append is always allowed.
    pub inflight_bytes_max: usize,
    /// Limit on proposed bytes that are uncommitted or not yet durable on the leader. The proposal
    /// that reaches the limit may exceed it; later ones are refused.
    pub uncommitted_bytes_max: usize,
    /// Size limit of the entry cache. Entries that are not durable yet stay cached even above it.
    pub log_cache_bytes_max: usize,
    /// Limit on the bytes handed to the state machine at once. One entry always fits.
    pub apply_bytes_max: usize,
    /// The number of entries by which a learner may lag and still be promoted.
    pub promotion_lag_max: u64,
    /// The source of all randomness. Use different seeds on different nodes, so that elections do
    /// not collide. Use a new seed at each start, because it also makes read request ids unique
    /// across restarts.
    pub seed: u64,
    /// The payload of the first entry, if this node is the first leader.
    pub bootstrap: Bytes,
}

impl Config {
    /// Returns default settings. With a tick of 50 ms, they give a heartbeat every 50 ms and an
    /// election timeout of 500 to 1,000 ms.
    pub fn new(id: NodeId, voters: impl IntoIterator<Item = NodeId>) -> Config {
        Config {
            cluster: ClusterId(0),
            group: GroupId(0),
            id,
            conf: ConfState::of_voters(voters),
            election_timeout_ticks_min: 10,
            election_timeout_ticks_max: 20,
            heartbeat_ticks: 1,
            append_bytes_max: 1 << 20,
            inflight_messages_max: 256,
            inflight_bytes_max: 32 << 20,
            uncommitted_bytes_max: 256 << 20,
            log_cache_bytes_max: 64 << 20,
            apply_bytes_max: 4 << 20,
            promotion_lag_max: 10_000,
            seed: id.0,
            bootstrap: Bytes::new(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        if self.conf.members().iter().any(|node| node.0 == 0) || self.id.0 == 0 {
            return Err(ConfigError::ZeroNode);
        }
        if !self.conf.is_empty() {
            if self.conf.voters.is_empty() {
                return Err(ConfigError::NoVoters);
            }
            if !self.conf.contains(self.id) {
                return Err(ConfigError::NotAMember { id: self.id });
            }
        }
        let (min, max) = (
            self.election_timeout_ticks_min,
            self.election_timeout_ticks_max,
        );
        if self.heartbeat_ticks == 0 || min <= self.heartbeat_ticks || max < min {
            return Err(ConfigError::Timeouts {
                heartbeat: self.heartbeat_ticks,
                min,
                max,
            });
        }
        if self.inflight_messages_max == 0 {
            return Err(ConfigError::NoWindow);
        }
        Ok(())
    }
}

/// The state read from disk at startup. The default value describes an empty disk.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The last durable hard state.
    pub hard_state: HardState,
    /// The newest intact snapshot, from which the state machine is loaded.
    pub snapshot: Option<SnapshotMeta>,
    /// The last entry that was compacted out of the log, or zero. See
    /// [`Persist::base`](crate::Persist::base).
    pub base: EntryId,
    /// The first index of each term after `base`.
    pub term_runs: Vec<(LogIndex, Term)>,
    /// The last entry, or `base` if the log is empty.
    pub last: EntryId,
    /// The time of the last entry.
    pub last_time_ms: u64,
    /// The configurations in the entries of the log
    /// ([`EntryKind::Membership`](crate::EntryKind::Membership)), in order. Those that the snapshot
    /// covers may be left out.
    pub confs: Vec<(LogIndex, ConfState)>,
    /// The applied index of a state machine that persists its own state. Zero for one that is
    /// rebuilt from snapshot and log. The snapshot's last entry always counts as applied.
    pub applied: LogIndex,
}

/// An error in the settings or the recovered state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// Node 0 means "none" and cannot be a member.
    #[error("node id 0 is reserved")]
    ZeroNode,
    #[error("{id} is not a member of the group")]
    NotAMember { id: NodeId },
    #[error("the group has no voters")]
    NoVoters,
    #[error(
        "need 0 < heartbeat ({heartbeat}) < shortest election timeout ({min}) <= longest ({max})"
    )]
    Timeouts { heartbeat: u32, min: u32, max: u32 },
    #[error("the in-flight window allows no message")]
    NoWindow,
    /// The term runs do not describe a log from the base to the last entry.
    #[error("the recovered terms do not describe a log from {base} to {last}")]
    TermRuns { base: EntryId, last: EntryId },
    /// A recovered configuration lies outside the log or is out of order.
    #[error(
        "a configuration was recovered at {index}, out of order or after the last entry {last}"
    )]
    Configurations { index: LogIndex, last: LogIndex },
    /// Entries are missing between the snapshot and the log.
    #[error(
        "the log begins after {base}, but the newest good snapshot ends at {snapshot}: the \
         snapshot that the log continues is missing or damaged"
    )]
    Gap {
        base: EntryId,
        /// The snapshot's last entry, or zero if there is no snapshot.
        snapshot: EntryId,
    },
    /// The snapshot contradicts an entry that the log knows to be committed.
    #[error("the snapshot ends with {snapshot}, but the log has committed {commit}")]
    SnapshotConflict { snapshot: EntryId, commit: LogIndex },
    /// Entries that were known to be durable are gone.
    #[error(
        "recovered positions contradict each other: base {base}, applied {applied}, \
         commit {commit}, last {last}"
    )]
    Positions {
        base: LogIndex,
        applied: LogIndex,
        commit: LogIndex,
        last: LogIndex,
    },
}
