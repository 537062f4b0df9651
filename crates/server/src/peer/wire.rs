//! The protobuf schema of the peer protocol. Module `codec` interprets it.
//!
//! Different releases must agree on this file. Never reuse a field number or change a type. Give a
//! new field a new number and define what its absence means. Raise the protocol version only if
//! that is not enough.

use bytes::Bytes;
use prost::{Message, Oneof};

/// The number of [`Body::AppendEntries`] in a [`Frame`].
pub(crate) const APPEND_ENTRIES_TAG: u32 = 20;

/// The number of `entries` in [`AppendEntries`].
pub(crate) const ENTRY_TAG: u32 = 5;

/// The frames of the handshake.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Greeting {
    #[prost(oneof = "GreetingBody", tags = "1, 2, 3, 4")]
    pub(crate) body: Option<GreetingBody>,
    /// The last entry on the disk of a dialling member. Absent before feature level 8.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) last_index: Option<u64>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum GreetingBody {
    /// The dialler's first frame.
    #[prost(message, tag = "1")]
    Hello(Hello),
    /// The acceptor's answer.
    #[prost(message, tag = "2")]
    Welcome(Hello),
    /// The acceptor's refusal; the connection ends after it.
    #[prost(message, tag = "3")]
    Refused(Refused),
    /// The acceptor's answer to a question; the connection ends after it.
    #[prost(message, tag = "4")]
    Answer(Answer),
}

/// See [`super::handshake::Hello`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Hello {
    #[prost(uint32, tag = "1")]
    pub(crate) protocol_version: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) protocol_version_min: u32,
    #[prost(fixed64, tag = "3")]
    pub(crate) cluster: u64,
    #[prost(string, tag = "4")]
    pub(crate) cluster_name: String,
    #[prost(uint64, tag = "5")]
    pub(crate) node: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) target: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) incarnation: u64,
    #[prost(fixed64, tag = "8")]
    pub(crate) process: u64,
    #[prost(string, tag = "9")]
    pub(crate) client_addr: String,
    #[prost(string, tag = "10")]
    pub(crate) version: String,
    /// Zero stands for unknown.
    #[prost(fixed64, tag = "11")]
    pub(crate) directory: u64,
    /// Zero or absent for a message connection.
    #[prost(uint32, tag = "12")]
    pub(crate) purpose: u32,
    /// Empty if unknown.
    #[prost(string, tag = "13")]
    pub(crate) peer_addr: String,
    /// The supported feature levels.
    #[prost(uint32, tag = "14")]
    pub(crate) feature_level_min: u32,
    #[prost(uint32, tag = "15")]
    pub(crate) feature_level_max: u32,
    /// From protocol 4 on, like `remembered`. Zero stands for unknown.
    #[prost(fixed64, tag = "16")]
    pub(crate) history: u64,
    /// The newest run of the target that the sender has met.
    #[prost(message, optional, tag = "17")]
    pub(crate) remembered: Option<Run>,
    /// From protocol 6 on. Zero stands for none.
    #[prost(uint32, tag = "18")]
    pub(crate) sentinel_port: u32,
    /// From protocol 6 on. Empty stands for none.
    #[prost(string, tag = "19")]
    pub(crate) direct_addr: String,
}

/// A run of the node that is addressed. See [`wal::PeerRun`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Run {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) process: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) directory: u64,
}

/// See [`group::founding::Answer`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    #[prost(string, tag = "2")]
    pub(crate) cluster_name: String,
    /// Absent: the node holds no data.
    #[prost(message, optional, tag = "3")]
    pub(crate) cluster: Option<KnownCluster>,
}

/// See [`group::founding::KnownCluster`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KnownCluster {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<KnownMember>,
    #[prost(uint64, tag = "3")]
    pub(crate) ids_used_below: u64,
    #[prost(string, tag = "4")]
    pub(crate) client_addr: String,
}

/// See [`group::founding::KnownMember`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KnownMember {
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    #[prost(string, tag = "2")]
    pub(crate) peer_addr: String,
    #[prost(bool, tag = "3")]
    pub(crate) was_met: bool,
}

/// See [`super::handshake::Refused`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Refused {
    #[prost(uint32, tag = "1")]
    pub(crate) reason: u32,
    #[prost(string, tag = "2")]
    pub(crate) text: String,
}

/// A frame after the handshake. Each names its cluster and group, so stray messages are detected
/// and groups can share a connection.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Frame {
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) group: u64,
    #[prost(
        oneof = "Body",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 32, 33, 34, 35, 36, 37, 38, 39, 44, 45, 47, 48, 49, 50, 58, 59, 85, 86, 87"
    )]
    pub(crate) body: Option<Body>,
}

/// A [`Frame`] with a ping, and with the sender's status report in a field that `Frame` skips.
/// Older releases read it as a plain ping.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReportingPing {
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) group: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) report: Bytes,
    /// The last committed entry on the sender's disk, or zero.
    #[prost(uint64, tag = "4")]
    pub(crate) kept_index: u64,
    #[prost(fixed64, required, tag = "48")]
    pub(crate) ping: u64,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "16")]
    RequestPreVote(RequestVote),
    #[prost(message, tag = "17")]
    RequestPreVoteResponse(VoteResponse),
    #[prost(message, tag = "18")]
    RequestVote(RequestVote),
    #[prost(message, tag = "19")]
    RequestVoteResponse(VoteResponse),
    #[prost(message, tag = "20")]
    AppendEntries(AppendEntries),
    #[prost(message, tag = "21")]
    AppendEntriesResponse(AppendEntriesResponse),
    #[prost(message, tag = "22")]
    Heartbeat(Heartbeat),
    #[prost(message, tag = "23")]
    HeartbeatResponse(Heartbeat),
    #[prost(message, tag = "24")]
    ReadIndex(ReadIndex),
    #[prost(message, tag = "25")]
    ReadIndexResponse(ReadIndex),
    #[prost(message, tag = "26")]
    TimeoutNow(TimeoutNow),
    #[prost(message, tag = "32")]
    Forward(Forward),
    #[prost(message, tag = "33")]
    ForwardRefused(ForwardRefused),
    #[prost(message, tag = "34")]
    StateHash(StateHash),
    #[prost(message, tag = "35")]
    Stopping(Stopping),
    #[prost(message, tag = "47")]
    DiskState(DiskState),
    #[prost(message, tag = "36")]
    AskCopies(AskCopies),
    #[prost(uint64, tag = "58")]
    KillScript(u64),
    /// From protocol 6 on.
    #[prost(uint64, tag = "59")]
    MemoryRoom(u64),
    /// From protocol 6 on.
    #[prost(bytes = "bytes", tag = "85")]
    ReadReport(Bytes),
    /// From protocol 6 on.
    #[prost(bytes = "bytes", tag = "86")]
    ArchiveReport(Bytes),
    /// Sent only to a node that supports feature level 6.
    #[prost(uint64, tag = "87")]
    AskTransfer(u64),
    #[prost(message, tag = "37")]
    Copies(Copies),
    #[prost(message, tag = "38")]
    ClockRequest(ClockRequest),
    #[prost(message, tag = "39")]
    ClockResponse(ClockResponse),
    #[prost(message, tag = "44")]
    AskSubscribers(AskSubscribers),
    #[prost(message, tag = "45")]
    Subscribers(Subscribers),
    /// The dialler's liveness probe. The pong returns the number.
    #[prost(fixed64, tag = "48")]
    Ping(u64),
    #[prost(fixed64, tag = "49")]
    Pong(u64),
    /// The dialler refuses the acceptor.
    #[prost(message, tag = "50")]
    Refused(Refused),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct EntryId {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

/// Also used for pre-votes, which leave `transfer` unset.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct RequestVote {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) last: EntryId,
    #[prost(bool, tag = "3")]
    pub(crate) transfer: bool,
}

/// The response to a vote or pre-vote.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(bool, tag = "2")]
    pub(crate) granted: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendEntries {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) prev: EntryId,
    #[prost(uint64, tag = "3")]
    pub(crate) commit: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) round: u64,
    #[prost(message, repeated, tag = "5")]
    pub(crate) entries: Vec<Entry>,
    #[prost(uint64, tag = "6")]
    pub(crate) session: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) kind: u32,
    #[prost(uint64, tag = "4")]
    pub(crate) time_ms: u64,
    /// Shares the receive buffer: prost splits it off, nothing is copied.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) payload: Bytes,
    /// True if `payload` is compressed. Sent only to peers that speak protocol 5.
    #[prost(bool, tag = "6")]
    pub(crate) is_compressed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AppendEntriesResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) round: u64,
    #[prost(oneof = "AppendOutcome", tags = "3, 4")]
    pub(crate) outcome: Option<AppendOutcome>,
    #[prost(uint64, tag = "5")]
    pub(crate) session: u64,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
pub(crate) enum AppendOutcome {
    /// The match index.
    #[prost(uint64, tag = "3")]
    Accepted(u64),
    #[prost(message, tag = "4")]
    Rejected(Rejected),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Rejected {
    #[prost(uint64, tag = "1")]
    pub(crate) prev: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) hint: EntryId,
}

/// Also used for the response, which leaves `commit` unset.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Heartbeat {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) commit: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) round: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) session: u64,
}

/// Also used for the response, which sets `index`.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ReadIndex {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) request: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct TimeoutNow {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Forward {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) batch: Bytes,
    /// True if `batch` is compressed. Sent only to peers that speak protocol 5.
    #[prost(bool, tag = "3")]
    pub(crate) is_compressed: bool,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) deadline_us: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ForwardRefused {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) reason: u32,
    /// Zero stands for none.
    #[prost(uint64, tag = "5")]
    pub(crate) leader: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StateHash {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) scheme: u32,
    #[prost(fixed64, tag = "3")]
    pub(crate) hash: u64,
    #[prost(bool, tag = "4")]
    pub(crate) is_answer: bool,
}

/// From protocol 4 on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct DiskState {
    #[prost(bool, tag = "1")]
    pub(crate) is_full: bool,
    #[prost(bool, tag = "2")]
    pub(crate) is_behind: bool,
}

/// From protocol 4 on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Stopping {
    #[prost(bool, tag = "1")]
    pub(crate) has_waiting_clients: bool,
}

/// From protocol 4 on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AskCopies {
    #[prost(uint64, tag = "1")]
    pub(crate) until: u64,
}

/// From protocol 4 on.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Copies {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) nodes: Vec<u64>,
    /// The last durable index of each of `nodes`.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) held: Vec<u64>,
}

/// From protocol 4 on.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AskSubscribers {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) command: Bytes,
}

/// From protocol 4 on.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Subscribers {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) counts: Option<Bytes>,
}

/// From protocol 4 on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ClockRequest {
    #[prost(uint64, tag = "1")]
    pub(crate) asked_us: u64,
}

/// From protocol 4 on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ClockResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) asked_us: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) wall_ms: u64,
    /// Absent: the sender does not know it.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) log_ms: Option<u64>,
}
