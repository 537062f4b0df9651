//! Errors, with one type for each operation. A refused input changes nothing.

use crate::membership::ConfDecodeError;
use crate::types::{ClusterId, EntryId, EntryKind, GroupId, LogIndex, NodeId, Term};

/// The reason why a message was refused. The sender or the network is at fault, and the receiver
/// continues unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    #[error("message of cluster {found:?} in cluster {expected:?}")]
    OtherCluster {
        found: ClusterId,
        expected: ClusterId,
    },
    #[error("message of group {found:?} in group {expected:?}")]
    OtherGroup { found: GroupId, expected: GroupId },
    #[error("message for {to} arrived at {id}")]
    NotForUs { to: NodeId, id: NodeId },
    /// The sender is node 0 or this node. Messages from non-members are accepted.
    #[error("message from {from}, which is not a peer")]
    NotAPeer { from: NodeId },
    /// The term or index is too high to come from a correct peer.
    #[error("message with an implausibly high term or index: {term}, {index}")]
    Absurd {
        /// The highest term in the message.
        term: Term,
        /// The highest index in the message.
        index: LogIndex,
    },
    /// Two nodes claim to lead the same term.
    #[error("{from} claims to lead {term}, which {leader} leads")]
    TwoLeaders {
        term: Term,
        /// The known leader, which may be this node.
        leader: NodeId,
        from: NodeId,
    },
    /// The entries of an append do not follow its `prev`, in position or in term.
    #[error("malformed append: entry {found} after {previous} in a message of {term}")]
    MalformedAppend {
        term: Term,
        previous: EntryId,
        found: EntryId,
    },
    /// An append or a read index contradicts an entry that is committed here.
    #[error("the leader has {found} where {committed} is committed")]
    ConflictBelowCommit { found: EntryId, committed: EntryId },
    /// A heartbeat commits entries that this node does not have. This node or the leader has lost
    /// its disk but kept its id.
    #[error("heartbeat commits {commit}, but the log ends at {last}")]
    CommitBeyondLog { commit: LogIndex, last: LogIndex },
    /// A follower acknowledges entries that were never sent.
    #[error("{from} acknowledges {match_index}, but the log ends at {last}")]
    MatchBeyondLog {
        from: NodeId,
        match_index: LogIndex,
        last: LogIndex,
    },
    /// A membership entry is damaged, or a newer release wrote it.
    #[error("the membership entry {entry} cannot be read: {reason}")]
    BadMembership {
        entry: EntryId,
        reason: ConfDecodeError,
    },
    /// Too many forwarded reads are waiting. The peer will ask again.
    #[error("{from} has too many reads waiting")]
    TooManyReads { from: NodeId },
}

/// The reason why a proposal was refused. Nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    #[error("not the leader")]
    NotLeader { leader: Option<NodeId> },
    /// Too many bytes are waiting to be committed or written. Retry later.
    #[error("{uncommitted_bytes} bytes are waiting to be committed already")]
    UncommittedFull {
        /// Bytes proposed and not committed, or not durable here.
        uncommitted_bytes: usize,
    },
    #[error("leadership is being transferred to {to}")]
    Transferring { to: NodeId },
    /// Callers cannot propose entries of this kind.
    #[error("{kind:?} entries cannot be proposed")]
    Kind { kind: EntryKind },
}

/// The reason why no read index is available.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// Retry when the soft state names a leader.
    #[error("no leader is known")]
    NoLeader,
}

/// The reason why a leadership transfer was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    #[error("not the leader")]
    NotLeader { leader: Option<NodeId> },
    /// The target is not a voter, is being demoted, or is this node.
    #[error("{to} is not another voter")]
    NotAnotherVoter { to: NodeId },
    #[error("{to} is stopping")]
    Stopping { to: NodeId },
    /// All other voters are silent or stopping.
    #[error("no other voter is reachable")]
    NobodyReachable,
    /// A transfer is under way; it ends within an election timeout.
    #[error("leadership is being transferred to {to} already")]
    InProgress { to: NodeId },
}

/// The reason why a membership change was refused. Nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    #[error("not the leader")]
    NotLeader { leader: Option<NodeId> },
    /// Leadership is being handed over. Ask the next leader.
    #[error("leadership is being transferred to {to}")]
    Transferring { to: NodeId },
    /// The leader's own disk completes no writes. Try again when it does.
    #[error("the leader's disk has completed nothing for {ticks} ticks; try again when it does")]
    DiskHangs { ticks: u32 },
    /// The leader is new and has not committed an entry of its own term, so it cannot know whether
    /// an earlier change is under way. Try again in a moment.
    #[error("the leader of {term} has not committed anything of its own term yet; try again")]
    NewLeader { term: Term },
    /// The previous change is uncommitted, or its joint configuration is still in force.
    #[error("the change of members at {index} is still under way; try again when it is done")]
    InProgress { index: LogIndex },
    /// The joint configuration must be left first.
    #[error("the last change of members is still under way; try again when it is done")]
    Joint,
    #[error("the group already has these members")]
    NoChange,
    #[error("{id} is a member already")]
    AlreadyAMember { id: NodeId },
    /// Only a learner can be promoted or removed.
    #[error("{id} is not a learner")]
    NotALearner { id: NodeId },
    /// Only a voter can be demoted.
    #[error("{id} is not a voter")]
    NotAVoter { id: NodeId },
    /// A voter must be demoted before it is removed. Otherwise it could disappear while the others
    /// still need it (cockroach issue 42251).
    #[error("{id} is a voter: demote it before it is removed")]
    VoterWouldVanish { id: NodeId },
    #[error("no voters would be left")]
    NoVoters,
    #[error("impossible members: {what}")]
    Contradiction { what: &'static str },
    /// The learner lags so far that promoting it would delay commits.
    #[error(
        "{id} is {behind} entries behind, more than the {most} allowed; wait until it has them"
    )]
    Behind { id: NodeId, behind: u64, most: u64 },
    /// The learner has never answered this leader, so it may not be running. A newly added node
    /// could otherwise pass the checks for silence and lag.
    #[error("{id} was not heard from yet; start it, and wait until it has caught up")]
    NeverHeard { id: NodeId },
    /// The node to be promoted does not answer.
    #[error("{id} has not been heard from for {ticks} ticks; start it, or repair its connection")]
    Silent { id: NodeId, ticks: u32 },
    /// The reachable voters would not form a quorum, so neither the change nor any later entry
    /// could commit.
    #[error("the change would lose the quorum: its voter {silent} does not answer")]
    QuorumWouldBeLost {
        /// One of the unreachable voters.
        silent: NodeId,
    },
}
