//! Messages between replicas.

use bytes::Bytes;
use raft::{LogIndex, NodeId, Term};

use crate::consistency::StateHash;
use crate::log_clock::{ClockRequest, ClockResponse};
use crate::notice::Notice;

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// A message of the Raft algorithm.
    Raft(raft::Message),
    /// A gateway sends a batch to the presumed leader.
    Forward(Forward),
    /// The answer if that node did not append it.
    ForwardRefused(ForwardRefused),
    /// A replica reports the hash of its state.
    StateHash(StateHash),
    /// A replica asks for the clocks of another.
    ClockRequest(ClockRequest),
    /// The answer.
    ClockResponse(ClockResponse),
    /// The sender's disk is full, or the sender is not ready, or that has ended.
    DiskState(DiskState),
    /// A member tells the leader the bytes by which its data may still grow. 0 means that it is full.
    MemoryRoom(u64),
    /// A [report](kv::State::take_read_report) of the keys that the sender's clients have read.
    ReadReport(Bytes),
    /// A client of the sender asks about subscribers or other clients.
    AskSubscribers(AskSubscribers),
    /// The answer.
    Subscribers(Subscribers),
    /// The sender stops soon.
    Stopping(Stopping),
    /// Asks the leader to kill the script with this [id](kv::KillableScript::id).
    KillScript(u64),
    /// Clients of a follower wait for copies of their writes.
    AskCopies(AskCopies),
    /// The leader's answer.
    Copies(Copies),
    /// The leader's [report](archive::Uploader::on_report) about the archive.
    ArchiveReport(Bytes),
    /// Asks the leader to hand the leadership to this member.
    AskTransfer(NodeId),
    Notice(Notice),
}

impl From<Notice> for PeerMessage {
    fn from(notice: Notice) -> PeerMessage {
        PeerMessage::Notice(notice)
    }
}

/// A follower subscribes to the members' durable indexes, up to `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskCopies {
    /// The last entry that its clients wait for.
    pub until: LogIndex,
}

/// The members' durable indexes, as the leader knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copies {
    /// Each responsive member, including the leader, with its last durable index. The index is
    /// capped at [`AskCopies::until`].
    pub held: Vec<(NodeId, LogIndex)>,
}

/// The state of a member's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskState {
    /// The log cannot allocate its next segment.
    pub is_full: bool,
    /// The member is not ready. With `is_full`, it lacks committed entries and has no room for them. Releases before
    /// 0.5.0 read this field only then.
    pub is_behind: bool,
}

/// A PUBSUB request, passed on to another node. A node that supports feature level 5 also takes
/// CLIENT LIST and CLIENT KILL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskSubscribers {
    /// A number that the answer repeats.
    pub id: u64,
    /// The request, encoded like a command in a batch.
    pub command: Bytes,
}

/// One node's answer to an [`AskSubscribers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribers {
    /// The request's id.
    pub id: u64,
    /// `None` if the answer is too large to send. Numbers are little-endian.
    ///
    /// - PUBSUB: for each name, its number of subscribers and its length as `u32`, and then the name.
    /// - CLIENT LIST: the lines.
    /// - CLIENT KILL: the id of each fitting client, as `u64`.
    pub counts: Option<Bytes>,
}

/// A node stops soon: leadership is not handed to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopping {
    /// True if the sender's clients still wait for replies. Other stopping nodes stay until they
    /// have them.
    pub has_waiting_clients: bool,
}

/// A batch on its way from its gateway to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The term in which the gateway believes that the receiver leads.
    pub term: Term,
    /// The encoded batch.
    pub batch: Bytes,
    /// The receiver appends its commands only before this time on [its own clock](crate::PeerClock).
    pub deadline_us: Option<u64>,
}

/// The definite refusal of one [`Forward`]. The gateway may send the batch to another leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardRefused {
    /// The term of the gateway's [`Forward`].
    pub term: Term,
    /// The incarnation of the gateway that sent the batch.
    pub incarnation: u64,
    pub sequence: u64,
    pub reason: Refusal,
    /// The leader that the refusing node knows, if any.
    pub leader: Option<NodeId>,
}

/// The reason why a forwarded batch was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The receiver does not lead.
    NotLeader,
    /// Too much is waiting to be committed; try again.
    Busy,
    /// The leader's disk is full.
    DiskFull,
    /// A leader of the last release finds the batch too large, until it has applied the floor. It counts as `Busy`.
    Malformed,
}
