//! Converts between replica messages and wire frames.
//!
//! Encoding cannot fail. Decoding any input yields a message with valid field values or a
//! [`DecodeError`]. Crate `raft` checks the protocol rules, such as terms and consecutive indexes.

use bytes::Bytes;
use group::entry::features::FeatureLevels;
use group::founding::{Answer, KnownCluster, KnownMember};
use group::{
    AskCopies, ClockRequest, ClockResponse, Copies, Forward, ForwardRefused, PeerMessage, Refusal,
    StateHash, Stopping,
};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use raft::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, ClusterId, Entry, EntryId, EntryKind,
    GroupId, Heartbeat, HeartbeatResponse, LogIndex, Message, NodeId, ReadIndex, ReadIndexResponse,
    RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse, Round, Session, Term,
    TimeoutNow,
};
use thiserror::Error;
use wal::PeerRun;

use super::compression::{self, BatchCompressor};
use super::frame::{begin_frame, finish_frame};
use super::handshake::{Hello, MAGIC, Purpose, RefusalReason, Refused, TEXT_BYTES_MAX};
use super::notices;
use super::wire::{self, Body, GreetingBody};

/// The maximum number of entries in a message. An empty entry takes 2 bytes on the wire but about
/// 130 in memory, so an unchecked frame could expand to gigabytes. A correct sender counts
/// [`Entry::OVERHEAD_BYTES`] per entry and sends at most 64 MiB of that overhead.
pub const ENTRIES_MAX: usize = (64 << 20) / Entry::OVERHEAD_BYTES;

/// The cluster and group of a connection's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scope {
    pub cluster: ClusterId,
    pub group: GroupId,
}

/// A decoded frame after the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Incoming {
    Message(PeerMessage),
    /// A notice that is damaged, or comes from a newer release. The receiver drops it.
    UnknownNotice,
    /// A liveness probe from the dialler.
    Ping(u64),
    /// The acceptor's reply, with the ping's number.
    Pong(u64),
    /// The dialler refuses the acceptor and ends the connection.
    Refused(Refused),
}

/// A decoded handshake frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Greeting {
    /// From the dialler.
    Hello(Hello),
    /// From the acceptor.
    Welcome(Hello),
    /// From the acceptor.
    Refused(Refused),
    /// The acceptor's answer to a question.
    Answer(Answer),
}

/// An invalid frame body. Always the peer's fault.
#[derive(Debug, Error, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// Not protobuf, or not of this schema.
    #[error("not a message of the peer protocol: {0}")]
    Protobuf(#[from] prost::DecodeError),
    /// This release does not know the message kind.
    #[error("a message of an unknown kind")]
    UnknownKind,
    /// A message of another cluster or group.
    #[error("a message for cluster {cluster:016x}, group {group}")]
    Stray { cluster: u64, group: u64 },
    /// A required field is missing or invalid.
    #[error("{what} of {value} is invalid")]
    Value { what: &'static str, value: u64 },
    /// More entries than a peer may send at once.
    #[error("more than {ENTRIES_MAX} entries in a message")]
    ManyEntries,
    /// A compressed batch cannot be restored within the size limit.
    #[error("a compressed batch is malformed or too large")]
    Compression,
    /// A text longer than a peer may send.
    #[error("a text of {0} bytes in a handshake")]
    LongText(usize),
}

/// Appends the frame of `message` to `out`.
pub fn encode_message(scope: Scope, message: &PeerMessage, out: &mut Vec<u8>) {
    encode_body(scope, message_body(message), out);
}

/// Appends the frame of `message` with its batches compressed. Returns the bytes saved.
pub(super) fn encode_compressed(
    scope: Scope,
    message: &PeerMessage,
    compressor: &mut BatchCompressor,
    out: &mut Vec<u8>,
) -> u64 {
    let mut body = message_body(message);
    let saved_bytes = compressor.compress(&mut body);
    encode_body(scope, body, out);
    saved_bytes
}

pub fn encode_ping(scope: Scope, number: u64, out: &mut Vec<u8>) {
    encode_body(scope, Body::Ping(number), out);
}

pub fn encode_pong(scope: Scope, number: u64, out: &mut Vec<u8>) {
    encode_body(scope, Body::Pong(number), out);
}

/// Appends the dialler's refusal of the acceptor.
pub fn encode_refusal(scope: Scope, refused: &Refused, out: &mut Vec<u8>) {
    encode_body(scope, Body::Refused(refused_to_wire(refused)), out);
}

/// Appends a handshake frame, preceded by [`MAGIC`] if it is the sender's first.
pub fn encode_greeting(greeting: &Greeting, is_first: bool, out: &mut Vec<u8>) {
    let body = match greeting {
        Greeting::Hello(hello) => GreetingBody::Hello(hello_to_wire(hello)),
        Greeting::Welcome(hello) => GreetingBody::Welcome(hello_to_wire(hello)),
        Greeting::Refused(refused) => GreetingBody::Refused(refused_to_wire(refused)),
        Greeting::Answer(answer) => GreetingBody::Answer(answer_to_wire(answer)),
    };
    if is_first {
        out.extend_from_slice(&MAGIC);
    }
    encode_frame(
        &wire::Greeting {
            body: Some(body),
            last_index: None,
        },
        out,
    );
}

/// Appends a dialler's greeting, with the end of its log.
pub(super) fn encode_hello(hello: &Hello, last: Option<LogIndex>, out: &mut Vec<u8>) {
    let (body, last_index) = (
        Some(GreetingBody::Hello(hello_to_wire(hello))),
        last.map(|it| it.0),
    );
    out.extend_from_slice(&MAGIC);
    encode_frame(&wire::Greeting { body, last_index }, out);
}

/// Reads a dialler's greeting, and the end of its log.
pub(super) fn decode_hello(body: Bytes) -> Result<(Hello, Option<LogIndex>), DecodeError> {
    let greeting = wire::Greeting::decode(body)?;
    match greeting.body {
        Some(GreetingBody::Hello(hello)) => {
            Ok((hello_from_wire(hello)?, greeting.last_index.map(LogIndex)))
        }
        _ => Err(DecodeError::UnknownKind),
    }
}

/// Reads the body of a frame after the handshake.
pub fn decode_message(scope: Scope, body: Bytes) -> Result<Incoming, DecodeError> {
    check_entry_count(&body)?;
    let frame = wire::Frame::decode(body)?;
    // Handle refusals first, because a different scope may be their cause.
    if let Some(Body::Refused(refused)) = frame.body {
        return Ok(Incoming::Refused(refused_from_wire(refused)));
    }
    if frame.cluster != scope.cluster.0 || frame.group != scope.group.0 {
        return Err(DecodeError::Stray {
            cluster: frame.cluster,
            group: frame.group,
        });
    }
    let mut body = frame.body.ok_or(DecodeError::UnknownKind)?;
    compression::decompress(&mut body)?;
    let message = match body {
        Body::Ping(number) => return Ok(Incoming::Ping(number)),
        Body::Pong(number) => return Ok(Incoming::Pong(number)),
        Body::Forward(forward) => PeerMessage::Forward(Forward {
            term: Term(forward.term),
            batch: forward.batch,
            deadline_us: forward.deadline_us,
        }),
        Body::ForwardRefused(refused) => {
            PeerMessage::ForwardRefused(forward_refused_from_wire(refused)?)
        }
        Body::StateHash(told) => PeerMessage::StateHash(StateHash {
            index: LogIndex(told.index),
            scheme: told.scheme,
            hash: told.hash,
            is_answer: told.is_answer,
        }),
        Body::DiskState(it) => PeerMessage::DiskState(group::DiskState {
            is_full: it.is_full,
            is_behind: it.is_behind,
        }),
        Body::Stopping(it) => PeerMessage::Stopping(Stopping {
            has_waiting_clients: it.has_waiting_clients,
        }),
        Body::MemoryRoom(number) => match notices::decode_number(number) {
            Some(notice) => PeerMessage::Notice(notice),
            None => PeerMessage::MemoryRoom(number),
        },
        Body::ReadReport(report) => PeerMessage::ReadReport(report),
        Body::ArchiveReport(bytes) if notices::is_notice(&bytes) => match notices::decode(&bytes) {
            Some(notice) => PeerMessage::Notice(notice),
            None => return Ok(Incoming::UnknownNotice),
        },
        Body::ArchiveReport(report) => PeerMessage::ArchiveReport(report),
        Body::AskTransfer(to) => PeerMessage::AskTransfer(NodeId(to)),
        Body::KillScript(script) => PeerMessage::KillScript(script),
        Body::AskCopies(it) => PeerMessage::AskCopies(AskCopies {
            until: LogIndex(it.until),
        }),
        Body::AskSubscribers(it) => PeerMessage::AskSubscribers(group::AskSubscribers {
            id: it.id,
            command: it.command,
        }),
        Body::Subscribers(it) => PeerMessage::Subscribers(group::Subscribers {
            id: it.id,
            counts: it.counts,
        }),
        Body::Copies(it) => {
            let nodes = it.nodes.into_iter().map(NodeId);
            let held = it.held.into_iter().map(LogIndex);
            PeerMessage::Copies(Copies {
                held: nodes.zip(held).collect(),
            })
        }
        Body::ClockRequest(request) => PeerMessage::ClockRequest(ClockRequest {
            asked_us: request.asked_us,
        }),
        Body::ClockResponse(response) => PeerMessage::ClockResponse(ClockResponse {
            asked_us: response.asked_us,
            wall_ms: response.wall_ms,
            log_ms: response.log_ms,
        }),
        Body::AppendEntries(append) => PeerMessage::Raft(append_from_wire(append)?.into()),
        other => PeerMessage::Raft(raft_from_wire(other)?),
    };
    Ok(Incoming::Message(message))
}

/// Checks the number of entries before decoding. An entry takes far more space in memory than on
/// the wire.
fn check_entry_count(mut body: &[u8]) -> Result<(), DecodeError> {
    let mut count = 0;
    while let Some(field) = next_field(&mut body)? {
        if field.tag != wire::APPEND_ENTRIES_TAG {
            continue;
        }
        let mut append = field.bytes;
        while let Some(field) = next_field(&mut append)? {
            count += usize::from(field.tag == wire::ENTRY_TAG);
            if count > ENTRIES_MAX {
                return Err(DecodeError::ManyEntries);
            }
        }
    }
    Ok(())
}

/// A field of an encoded message.
struct Field<'a> {
    tag: u32,
    /// The contents of a length-delimited field. Empty for other types.
    bytes: &'a [u8],
}

/// Takes the next field off an encoded message.
fn next_field<'a>(message: &mut &'a [u8]) -> Result<Option<Field<'a>>, DecodeError> {
    if message.is_empty() {
        return Ok(None);
    }
    let (tag, wire_type) = decode_key(message)?;
    if wire_type != WireType::LengthDelimited {
        skip_field(wire_type, tag, message, DecodeContext::default())?;
        return Ok(Some(Field { tag, bytes: &[] }));
    }
    let len = decode_varint(message)?;
    let (bytes, rest) = usize::try_from(len)
        .ok()
        .and_then(|len| message.split_at_checked(len))
        .ok_or(DecodeError::Value {
            what: "a length",
            value: len,
        })?;
    *message = rest;
    Ok(Some(Field { tag, bytes }))
}

/// Reads the body of a handshake frame.
pub fn decode_greeting(body: Bytes) -> Result<Greeting, DecodeError> {
    let greeting = wire::Greeting::decode(body)?;
    match greeting.body.ok_or(DecodeError::UnknownKind)? {
        GreetingBody::Hello(hello) => Ok(Greeting::Hello(hello_from_wire(hello)?)),
        GreetingBody::Welcome(hello) => Ok(Greeting::Welcome(hello_from_wire(hello)?)),
        GreetingBody::Refused(refused) => Ok(Greeting::Refused(refused_from_wire(refused))),
        GreetingBody::Answer(answer) => Ok(Greeting::Answer(answer_from_wire(answer)?)),
    }
}

fn encode_body(scope: Scope, body: Body, out: &mut Vec<u8>) {
    let frame = wire::Frame {
        cluster: scope.cluster.0,
        group: scope.group.0,
        body: Some(body),
    };
    encode_frame(&frame, out);
}

pub(super) fn encode_frame(message: &impl prost::Message, out: &mut Vec<u8>) {
    let start = begin_frame(out);
    out.reserve(message.encoded_len());
    message
        .encode(out)
        .expect("a vector has room for whatever was reserved");
    finish_frame(out, start);
}

pub(super) fn message_body(message: &PeerMessage) -> Body {
    match message {
        PeerMessage::Raft(message) => raft_body(message),
        PeerMessage::Forward(forward) => Body::Forward(wire::Forward {
            term: forward.term.0,
            batch: forward.batch.clone(),
            is_compressed: false,
            deadline_us: forward.deadline_us,
        }),
        PeerMessage::ForwardRefused(refused) => Body::ForwardRefused(wire::ForwardRefused {
            term: refused.term.0,
            incarnation: refused.incarnation,
            sequence: refused.sequence,
            reason: refusal_code(refused.reason),
            leader: refused.leader.map_or(0, |leader| leader.0),
        }),
        PeerMessage::StateHash(told) => Body::StateHash(wire::StateHash {
            index: told.index.0,
            scheme: told.scheme,
            hash: told.hash,
            is_answer: told.is_answer,
        }),
        PeerMessage::DiskState(it) => Body::DiskState(wire::DiskState {
            is_full: it.is_full,
            is_behind: it.is_behind,
        }),
        PeerMessage::Stopping(stopping) => Body::Stopping(wire::Stopping {
            has_waiting_clients: stopping.has_waiting_clients,
        }),
        PeerMessage::MemoryRoom(bytes) => Body::MemoryRoom(*bytes),
        PeerMessage::ReadReport(report) => Body::ReadReport(report.clone()),
        PeerMessage::ArchiveReport(report) => Body::ArchiveReport(report.clone()),
        PeerMessage::Notice(notice) => notices::encode(notice),
        PeerMessage::AskTransfer(to) => Body::AskTransfer(to.0),
        PeerMessage::KillScript(script) => Body::KillScript(*script),
        PeerMessage::AskCopies(asked) => Body::AskCopies(wire::AskCopies {
            until: asked.until.0,
        }),
        PeerMessage::AskSubscribers(it) => Body::AskSubscribers(wire::AskSubscribers {
            id: it.id,
            command: it.command.clone(),
        }),
        PeerMessage::Subscribers(it) => Body::Subscribers(wire::Subscribers {
            id: it.id,
            counts: it.counts.clone(),
        }),
        PeerMessage::Copies(copies) => Body::Copies(wire::Copies {
            nodes: copies.held.iter().map(|(node, _)| node.0).collect(),
            held: copies.held.iter().map(|(_, held)| held.0).collect(),
        }),
        PeerMessage::ClockRequest(request) => Body::ClockRequest(wire::ClockRequest {
            asked_us: request.asked_us,
        }),
        PeerMessage::ClockResponse(response) => Body::ClockResponse(wire::ClockResponse {
            asked_us: response.asked_us,
            wall_ms: response.wall_ms,
            log_ms: response.log_ms,
        }),
    }
}

fn raft_body(message: &Message) -> Body {
    let vote = |term: Term, last: EntryId, transfer| wire::RequestVote {
        term: term.0,
        last: id_to_wire(last),
        transfer,
    };
    let voted = |term: Term, granted| wire::VoteResponse {
        term: term.0,
        granted,
    };
    let heartbeat =
        |term: Term, commit: LogIndex, round: Round, session: Session| wire::Heartbeat {
            term: term.0,
            commit: commit.0,
            round: round.0,
            session: session.0,
        };
    let read = |term: Term, request, index: LogIndex| wire::ReadIndex {
        term: term.0,
        request,
        index: index.0,
    };
    match message {
        Message::RequestPreVote(it) => Body::RequestPreVote(vote(it.term, it.last, false)),
        Message::RequestPreVoteResponse(it) => {
            Body::RequestPreVoteResponse(voted(it.term, it.granted))
        }
        Message::RequestVote(it) => Body::RequestVote(vote(it.term, it.last, it.transfer)),
        Message::RequestVoteResponse(it) => Body::RequestVoteResponse(voted(it.term, it.granted)),
        Message::AppendEntries(it) => Body::AppendEntries(append_to_wire(it)),
        Message::AppendEntriesResponse(it) => {
            Body::AppendEntriesResponse(append_response_to_wire(it))
        }
        Message::Heartbeat(it) => {
            Body::Heartbeat(heartbeat(it.term, it.commit, it.round, it.session))
        }
        Message::HeartbeatResponse(it) => {
            Body::HeartbeatResponse(heartbeat(it.term, LogIndex(0), it.round, it.session))
        }
        Message::ReadIndex(it) => Body::ReadIndex(read(it.term, it.request, LogIndex(0))),
        Message::ReadIndexResponse(it) => {
            Body::ReadIndexResponse(read(it.term, it.request, it.index))
        }
        Message::TimeoutNow(it) => Body::TimeoutNow(wire::TimeoutNow { term: it.term.0 }),
    }
}

fn raft_from_wire(body: Body) -> Result<Message, DecodeError> {
    Ok(match body {
        Body::RequestPreVote(it) => Message::RequestPreVote(RequestPreVote {
            term: Term(it.term),
            last: id_from_wire(it.last),
        }),
        Body::RequestPreVoteResponse(it) => {
            Message::RequestPreVoteResponse(RequestPreVoteResponse {
                term: Term(it.term),
                granted: it.granted,
            })
        }
        Body::RequestVote(it) => Message::RequestVote(RequestVote {
            term: Term(it.term),
            last: id_from_wire(it.last),
            transfer: it.transfer,
        }),
        Body::RequestVoteResponse(it) => Message::RequestVoteResponse(RequestVoteResponse {
            term: Term(it.term),
            granted: it.granted,
        }),
        Body::AppendEntriesResponse(it) => append_response_from_wire(it)?.into(),
        Body::Heartbeat(it) => Message::Heartbeat(Heartbeat {
            term: Term(it.term),
            commit: LogIndex(it.commit),
            round: Round(it.round),
            session: Session(it.session),
        }),
        Body::HeartbeatResponse(it) => Message::HeartbeatResponse(HeartbeatResponse {
            term: Term(it.term),
            round: Round(it.round),
            session: Session(it.session),
        }),
        Body::ReadIndex(it) => Message::ReadIndex(ReadIndex {
            term: Term(it.term),
            request: it.request,
        }),
        Body::ReadIndexResponse(it) => Message::ReadIndexResponse(ReadIndexResponse {
            term: Term(it.term),
            request: it.request,
            index: LogIndex(it.index),
        }),
        Body::TimeoutNow(it) => Message::TimeoutNow(TimeoutNow {
            term: Term(it.term),
        }),
        Body::AppendEntries(_)
        | Body::Forward(_)
        | Body::ForwardRefused(_)
        | Body::StateHash(_)
        | Body::DiskState(_)
        | Body::Stopping(_)
        | Body::KillScript(_)
        | Body::AskTransfer(_)
        | Body::MemoryRoom(_)
        | Body::ReadReport(_)
        | Body::ArchiveReport(_)
        | Body::AskCopies(_)
        | Body::AskSubscribers(_)
        | Body::Subscribers(_)
        | Body::Copies(_)
        | Body::ClockRequest(_)
        | Body::ClockResponse(_)
        | Body::Ping(_)
        | Body::Pong(_)
        | Body::Refused(_) => return Err(DecodeError::UnknownKind),
    })
}

fn append_to_wire(append: &AppendEntries) -> wire::AppendEntries {
    let entries = append.entries.iter().map(|entry| wire::Entry {
        term: entry.id.term.0,
        index: entry.id.index.0,
        kind: u32::from(u8::from(entry.kind)),
        time_ms: entry.time_ms,
        payload: entry.payload.clone(),
        is_compressed: false,
    });
    wire::AppendEntries {
        term: append.term.0,
        prev: id_to_wire(append.prev),
        commit: append.commit.0,
        round: append.round.0,
        session: append.session.0,
        entries: entries.collect(),
    }
}

fn append_from_wire(append: wire::AppendEntries) -> Result<AppendEntries, DecodeError> {
    let entries = append.entries.into_iter().map(|entry| {
        let kind = u8::try_from(entry.kind)
            .ok()
            .and_then(|number| EntryKind::try_from(number).ok());
        Ok(Entry {
            id: EntryId::new(entry.term, entry.index),
            kind: kind.ok_or(DecodeError::Value {
                what: "an entry kind",
                value: u64::from(entry.kind),
            })?,
            time_ms: entry.time_ms,
            payload: entry.payload,
        })
    });
    Ok(AppendEntries {
        term: Term(append.term),
        prev: id_from_wire(append.prev),
        commit: LogIndex(append.commit),
        round: Round(append.round),
        session: Session(append.session),
        entries: entries.collect::<Result<_, DecodeError>>()?,
    })
}

fn append_response_to_wire(response: &AppendEntriesResponse) -> wire::AppendEntriesResponse {
    let outcome = match response.outcome {
        AppendOutcome::Accepted { match_index } => wire::AppendOutcome::Accepted(match_index.0),
        AppendOutcome::Rejected { prev, hint } => wire::AppendOutcome::Rejected(wire::Rejected {
            prev: prev.0,
            hint: id_to_wire(hint),
        }),
    };
    wire::AppendEntriesResponse {
        term: response.term.0,
        round: response.round.0,
        session: response.session.0,
        outcome: Some(outcome),
    }
}

fn append_response_from_wire(
    response: wire::AppendEntriesResponse,
) -> Result<AppendEntriesResponse, DecodeError> {
    let missing = DecodeError::Value {
        what: "an append outcome",
        value: 0,
    };
    let outcome = match response.outcome.ok_or(missing)? {
        wire::AppendOutcome::Accepted(match_index) => AppendOutcome::Accepted {
            match_index: LogIndex(match_index),
        },
        wire::AppendOutcome::Rejected(rejected) => AppendOutcome::Rejected {
            prev: LogIndex(rejected.prev),
            hint: id_from_wire(rejected.hint),
        },
    };
    Ok(AppendEntriesResponse {
        term: Term(response.term),
        round: Round(response.round),
        session: Session(response.session),
        outcome,
    })
}

fn forward_refused_from_wire(refused: wire::ForwardRefused) -> Result<ForwardRefused, DecodeError> {
    Ok(ForwardRefused {
        term: Term(refused.term),
        incarnation: refused.incarnation,
        sequence: refused.sequence,
        reason: refusal_from_code(refused.reason)?,
        leader: Some(NodeId(refused.leader)).filter(|leader| leader.0 != 0),
    })
}

/// The numbers of [`Refusal`] on the wire.
fn refusal_code(reason: Refusal) -> u32 {
    match reason {
        Refusal::NotLeader => 1,
        Refusal::Busy => 2,
        Refusal::DiskFull => 3,
        Refusal::Malformed => 4,
    }
}

fn refusal_from_code(code: u32) -> Result<Refusal, DecodeError> {
    match code {
        1 => Ok(Refusal::NotLeader),
        2 => Ok(Refusal::Busy),
        3 => Ok(Refusal::DiskFull),
        4 => Ok(Refusal::Malformed),
        other => Err(DecodeError::Value {
            what: "a refusal",
            value: u64::from(other),
        }),
    }
}

fn id_to_wire(id: EntryId) -> wire::EntryId {
    wire::EntryId {
        term: id.term.0,
        index: id.index.0,
    }
}

fn id_from_wire(id: wire::EntryId) -> EntryId {
    EntryId::new(id.term, id.index)
}

fn refused_to_wire(refused: &Refused) -> wire::Refused {
    wire::Refused {
        reason: refused.reason as u32,
        text: refused.text.clone(),
    }
}

fn refused_from_wire(refused: wire::Refused) -> Refused {
    Refused {
        reason: RefusalReason::from_code(refused.reason),
        text: printable(refused.text),
    }
}

fn hello_to_wire(hello: &Hello) -> wire::Hello {
    wire::Hello {
        protocol_version: hello.protocol_version,
        protocol_version_min: hello.protocol_version_min,
        cluster: hello.cluster.0,
        cluster_name: hello.cluster_name.clone(),
        node: hello.node.0,
        target: hello.target.0,
        incarnation: hello.incarnation,
        process: hello.process,
        directory: hello.directory,
        purpose: hello.purpose as u32,
        client_addr: hello.client_addr.clone(),
        sentinel_port: hello.sentinel_port.into(),
        direct_addr: hello.direct_addr.clone(),
        peer_addr: hello.peer_addr.clone(),
        version: hello.version.clone(),
        feature_level_min: hello.levels.least,
        feature_level_max: hello.levels.newest,
        history: hello.history,
        remembered: hello.remembered.map(|run| wire::Run {
            incarnation: run.incarnation,
            process: run.process,
            directory: run.directory,
        }),
    }
}

fn hello_from_wire(hello: wire::Hello) -> Result<Hello, DecodeError> {
    for text in [
        &hello.cluster_name,
        &hello.client_addr,
        &hello.direct_addr,
        &hello.peer_addr,
        &hello.version,
    ] {
        if text.len() > TEXT_BYTES_MAX {
            return Err(DecodeError::LongText(text.len()));
        }
    }
    if hello.node == 0 {
        return Err(DecodeError::Value {
            what: "a node id",
            value: 0,
        });
    }
    let purpose = Purpose::from_code(hello.purpose).ok_or(DecodeError::Value {
        what: "a connection's purpose",
        value: hello.purpose.into(),
    })?;
    Ok(Hello {
        protocol_version: hello.protocol_version,
        protocol_version_min: hello.protocol_version_min,
        cluster: ClusterId(hello.cluster),
        cluster_name: printable(hello.cluster_name),
        node: NodeId(hello.node),
        target: NodeId(hello.target),
        purpose,
        incarnation: hello.incarnation,
        process: hello.process,
        directory: hello.directory,
        client_addr: printable(hello.client_addr),
        sentinel_port: hello.sentinel_port.try_into().unwrap_or(0),
        direct_addr: printable(hello.direct_addr),
        peer_addr: printable(hello.peer_addr),
        version: printable(hello.version),
        levels: FeatureLevels {
            least: hello.feature_level_min,
            newest: hello.feature_level_max,
        },
        history: hello.history,
        remembered: hello.remembered.map(|run| PeerRun {
            node: hello.target,
            incarnation: run.incarnation,
            process: run.process,
            directory: run.directory,
        }),
    })
}

fn answer_to_wire(answer: &Answer) -> wire::Answer {
    let cluster = answer.cluster.as_ref().map(|cluster| wire::KnownCluster {
        id: cluster.id.0,
        members: cluster
            .members
            .iter()
            .map(|(id, member)| wire::KnownMember {
                node: id.0,
                peer_addr: member.peer_addr.clone(),
                was_met: member.was_met,
            })
            .collect(),
        ids_used_below: cluster.ids_used_below,
        client_addr: cluster.client_addr.clone(),
    });
    wire::Answer {
        node: answer.node.0,
        cluster_name: answer.cluster_name.clone(),
        cluster,
    }
}

fn answer_from_wire(answer: wire::Answer) -> Result<Answer, DecodeError> {
    let text = |text: String| match text.len() > TEXT_BYTES_MAX {
        true => Err(DecodeError::LongText(text.len())),
        false => Ok(printable(text)),
    };
    let cluster = answer.cluster.map(|cluster| {
        let members = cluster.members.into_iter().map(|member| {
            let known = KnownMember {
                peer_addr: text(member.peer_addr)?,
                was_met: member.was_met,
            };
            Ok((NodeId(member.node), known))
        });
        Ok::<_, DecodeError>(KnownCluster {
            id: ClusterId(cluster.id),
            members: members.collect::<Result<_, DecodeError>>()?,
            ids_used_below: cluster.ids_used_below,
            client_addr: text(cluster.client_addr)?,
        })
    });
    Ok(Answer {
        node: NodeId(answer.node),
        cluster_name: text(answer.cluster_name)?,
        cluster: cluster.transpose()?,
    })
}

/// Removes control characters from a peer's text, so it cannot forge lines in our log or in INFO.
pub(super) fn printable(mut text: String) -> String {
    if text.contains(char::is_control) {
        text.retain(|character| !character.is_control());
    }
    text
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
