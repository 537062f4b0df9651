//! Messages between nodes, named as in the paper.
//!
//! Every message has a `term`. Unless noted otherwise, it is the sender's current term, and a
//! receiver with a lower term adopts it (paper, section 5.1).

use std::fmt;

use crate::conf_change::ConfChange;
use crate::error::StepError;
use crate::types::{
    ClusterId, Entry, EntryId, EntryKind, GroupId, LogIndex, NodeId, Round, Session, Term,
};

/// An addressed message. It names its cluster and group, so that other clusters can refuse it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    pub cluster: ClusterId,
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
    pub message: Message,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    RequestPreVote(RequestPreVote),
    RequestPreVoteResponse(RequestPreVoteResponse),
    RequestVote(RequestVote),
    RequestVoteResponse(RequestVoteResponse),
    AppendEntries(AppendEntries),
    AppendEntriesResponse(AppendEntriesResponse),
    Heartbeat(Heartbeat),
    HeartbeatResponse(HeartbeatResponse),
    ReadIndex(ReadIndex),
    ReadIndexResponse(ReadIndexResponse),
    TimeoutNow(TimeoutNow),
}

impl Message {
    pub fn term(&self) -> Term {
        match self {
            Message::RequestPreVote(message) => message.term,
            Message::RequestPreVoteResponse(message) => message.term,
            Message::RequestVote(message) => message.term,
            Message::RequestVoteResponse(message) => message.term,
            Message::AppendEntries(message) => message.term,
            Message::AppendEntriesResponse(message) => message.term,
            Message::Heartbeat(message) => message.term,
            Message::HeartbeatResponse(message) => message.term,
            Message::ReadIndex(message) => message.term,
            Message::ReadIndexResponse(message) => message.term,
            Message::TimeoutNow(message) => message.term,
        }
    }

    fn kind(&self) -> &'static str {
        match self {
            Message::RequestPreVote(_) => "RequestPreVote",
            Message::RequestPreVoteResponse(_) => "RequestPreVoteResponse",
            Message::RequestVote(_) => "RequestVote",
            Message::RequestVoteResponse(_) => "RequestVoteResponse",
            Message::AppendEntries(_) => "AppendEntries",
            Message::AppendEntriesResponse(_) => "AppendEntriesResponse",
            Message::Heartbeat(_) => "Heartbeat",
            Message::HeartbeatResponse(_) => "HeartbeatResponse",
            Message::ReadIndex(_) => "ReadIndex",
            Message::ReadIndexResponse(_) => "ReadIndexResponse",
            Message::TimeoutNow(_) => "TimeoutNow",
        }
    }

    /// Returns the highest term and index in the message. Entries are excluded, because
    /// [`AppendEntries::validate`] checks them.
    pub(crate) fn highest_claim(&self) -> EntryId {
        let term = self.term();
        match self {
            Message::RequestPreVote(RequestPreVote { last, .. })
            | Message::RequestVote(RequestVote { last, .. }) => EntryId {
                term: term.max(last.term),
                index: last.index,
            },
            Message::AppendEntries(AppendEntries { prev, commit, .. }) => EntryId {
                term: term.max(prev.term),
                index: prev.index.max(*commit),
            },
            Message::AppendEntriesResponse(AppendEntriesResponse { outcome, .. }) => {
                match outcome {
                    AppendOutcome::Accepted { match_index } => EntryId {
                        term,
                        index: *match_index,
                    },
                    AppendOutcome::Rejected { prev, hint } => EntryId {
                        term: term.max(hint.term),
                        index: hint.index.max(*prev),
                    },
                }
            }
            Message::Heartbeat(Heartbeat { commit, .. }) => EntryId {
                term,
                index: *commit,
            },
            Message::ReadIndexResponse(ReadIndexResponse { index, .. }) => EntryId {
                term,
                index: *index,
            },
            Message::RequestPreVoteResponse(_)
            | Message::RequestVoteResponse(_)
            | Message::HeartbeatResponse(_)
            | Message::ReadIndex(_)
            | Message::TimeoutNow(_) => EntryId {
                term,
                index: LogIndex(0),
            },
        }
    }

    /// Returns the session that a response to the leader echoes.
    pub(crate) fn answered_session(&self) -> Option<Session> {
        match self {
            Message::AppendEntriesResponse(response) => Some(response.session),
            Message::HeartbeatResponse(response) => Some(response.session),
            _ => None,
        }
    }

    /// The session of a leader's message, or of the answer to one.
    fn session(&self) -> Session {
        match self {
            Message::AppendEntries(append) => append.session,
            Message::Heartbeat(heartbeat) => heartbeat.session,
            _ => self.answered_session().unwrap_or_default(),
        }
    }

    /// Returns true for messages that only a leader sends.
    pub fn is_from_leader(&self) -> bool {
        matches!(
            self,
            Message::AppendEntries(_)
                | Message::Heartbeat(_)
                | Message::ReadIndexResponse(_)
                | Message::TimeoutNow(_)
        )
    }
}

/// Asks whether the sender could win an election (thesis, section 9.6). It changes neither the
/// receiver's term nor its vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestPreVote {
    /// The sender's term plus one. The receiver does not adopt it.
    pub term: Term,
    /// The last entry of the sender's log.
    pub last: EntryId,
}

/// The answer to [`RequestPreVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestPreVoteResponse {
    /// The requested term if granted. Otherwise the voter's term, so that an outdated sender learns
    /// it (etcd issue 8243).
    pub term: Term,
    pub granted: bool,
}

/// A candidate's request for a vote (paper, section 5.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVote {
    pub term: Term,
    /// The last entry of the candidate's log.
    pub last: EntryId,
    /// True if the leader requested this election. Voters then answer even though the leader is
    /// alive (thesis, section 4.2.3).
    pub transfer: bool,
}

/// The answer to [`RequestVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVoteResponse {
    pub term: Term,
    pub granted: bool,
}

/// Replicates entries (paper, section 5.3). Without entries, it probes the follower's log or
/// announces a new commit index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AppendEntries {
    pub term: Term,
    /// The entry before `entries`.
    pub prev: EntryId,
    /// The leader's commit index. The receiver caps it at this message's last entry.
    pub commit: LogIndex,
    pub round: Round,
    pub session: Session,
    /// Entries at consecutive positions after `prev`.
    pub entries: Vec<Entry>,
}

impl AppendEntries {
    /// Checks that the entries follow `prev` without gaps, and that their terms neither decrease
    /// nor exceed the message's term. Membership entries must decode, because they take effect as
    /// soon as they are appended.
    pub(crate) fn validate(&self) -> Result<(), StepError> {
        let mut previous = self.prev;
        if previous.term > self.term {
            return Err(StepError::MalformedAppend {
                term: self.term,
                previous,
                found: previous,
            });
        }
        for entry in &self.entries {
            let found = entry.id;
            let follows = found.index == previous.index.next()
                && found.term >= previous.term
                && found.term <= self.term
                && found.term > Term(0);
            if !follows {
                return Err(StepError::MalformedAppend {
                    term: self.term,
                    previous,
                    found,
                });
            }
            if entry.kind == EntryKind::Membership
                && let Err(reason) = ConfChange::decode(&entry.payload)
            {
                return Err(StepError::BadMembership {
                    entry: found,
                    reason,
                });
            }
            previous = found;
        }
        Ok(())
    }
}

/// The answer to [`AppendEntries`]. An acceptance is sent only after its entries are durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendEntriesResponse {
    pub term: Term,
    /// Echoes the request's round.
    pub round: Round,
    /// Echoes the request's session.
    pub session: Session,
    pub outcome: AppendOutcome,
}

/// The result of the follower's consistency check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The follower's durable log matches the leader's up to `match_index`.
    Accepted { match_index: LogIndex },
    /// The follower's log has another entry, or none, at `prev`.
    Rejected {
        /// The index of the rejected `prev`, which identifies the request.
        prev: LogIndex,
        /// The follower's last entry at or before `prev` whose term does not exceed that of `prev`.
        /// It lets the leader skip a whole term per rejection (paper, end of section 5.3).
        hint: EntryId,
    },
}

/// Maintains the leader's authority (paper, section 5.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    pub term: Term,
    /// The commit index, capped at the receiver's match index because a heartbeat has no
    /// consistency check.
    pub commit: LogIndex,
    pub round: Round,
    pub session: Session,
}

/// The answer to [`Heartbeat`]. It also confirms a round early, while an [`AppendEntriesResponse`]
/// waits for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatResponse {
    pub term: Term,
    /// Echoes the request's round.
    pub round: Round,
    /// Echoes the request's session.
    pub session: Session,
}

/// A follower asks for a read index (thesis, section 6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndex {
    pub term: Term,
    /// An id that the follower chooses and the response echoes.
    pub request: u64,
}

/// The leader's answer to [`ReadIndex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndexResponse {
    pub term: Term,
    pub request: u64,
    /// Once this index is applied, the follower may serve every read that arrived before it sent
    /// the request.
    pub index: LogIndex,
}

/// Tells the target of a leadership transfer to start an election at once (thesis, section 3.10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeoutNow {
    pub term: Term,
}

macro_rules! into_message {
    ($($kind:ident),*) => {
        $(impl From<$kind> for Message {
            fn from(message: $kind) -> Message {
                Message::$kind(message)
            }
        })*
    };
}

into_message!(
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    AppendEntries,
    AppendEntriesResponse,
    Heartbeat,
    HeartbeatResponse,
    ReadIndex,
    ReadIndexResponse,
    TimeoutNow
);

impl fmt::Display for Envelope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}->{} {}", self.from, self.to, self.message)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind(), self.term())?;
        if self.session() != Session(0) {
            write!(formatter, " session={}", self.session().0)?;
        }
        match self {
            Message::RequestPreVote(RequestPreVote { last, .. }) => {
                write!(formatter, " last={last}")
            }
            Message::RequestVote(RequestVote { last, transfer, .. }) => {
                let transfer = if *transfer { " transfer" } else { "" };
                write!(formatter, " last={last}{transfer}")
            }
            Message::RequestPreVoteResponse(RequestPreVoteResponse { granted, .. })
            | Message::RequestVoteResponse(RequestVoteResponse { granted, .. }) => {
                formatter.write_str(if *granted { " granted" } else { " refused" })
            }
            Message::AppendEntries(append) => {
                let AppendEntries { prev, commit, .. } = append;
                let round = append.round.0;
                write!(formatter, " prev={prev} commit={commit} round={round}")?;
                write_entries(formatter, &append.entries)
            }
            Message::AppendEntriesResponse(AppendEntriesResponse { round, outcome, .. }) => {
                write!(formatter, " round={}", round.0)?;
                match outcome {
                    AppendOutcome::Accepted { match_index } => {
                        write!(formatter, " match={match_index}")
                    }
                    AppendOutcome::Rejected { prev, hint } => {
                        write!(formatter, " rejected prev={prev} hint={hint}")
                    }
                }
            }
            Message::Heartbeat(Heartbeat { commit, round, .. }) => {
                write!(formatter, " commit={commit} round={}", round.0)
            }
            Message::HeartbeatResponse(HeartbeatResponse { round, .. }) => {
                write!(formatter, " round={}", round.0)
            }
            Message::ReadIndex(ReadIndex { request, .. }) => {
                write!(formatter, " request={request}")
            }
            Message::ReadIndexResponse(ReadIndexResponse { request, index, .. }) => {
                write!(formatter, " request={request} index={index}")
            }
            Message::TimeoutNow(_) => Ok(()),
        }
    }
}

/// Writes the ids of the first and the last entry.
fn write_entries(formatter: &mut fmt::Formatter<'_>, entries: &[Entry]) -> fmt::Result {
    match entries {
        [] => Ok(()),
        [only] => write!(formatter, " entries=[{}]", only.id),
        [first, .., last] => write!(formatter, " entries=[{}..{}]", first.id, last.id),
    }
}
