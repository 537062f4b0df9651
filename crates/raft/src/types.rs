//! Basic types: ids, terms, log positions, entries and the hard state.
//!
//! Numbers are newtypes, so that a term cannot be passed as an index. Their fields are public
//! because the network and disk codecs live in other crates.

use std::fmt;

use bytes::Bytes;

/// The cluster a message or a disk record belongs to. Nodes of different clusters never talk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

/// The Raft group within a cluster. One node may be a replica of many groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

/// A member of the cluster. 0 is reserved for "none" in encodings.
///
/// Ids are never reused. A node that lost its disk has forgotten its votes and entries, so it needs
/// a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "n{}", self.0)
    }
}

/// A term: Raft's logical clock (paper, section 5.1). It has at most one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);

impl Term {
    /// Returns the next term. Panics on overflow, which [`Term::LEAP_MAX`] keeps out of practical
    /// reach.
    pub fn next(self) -> Term {
        Term(self.0.checked_add(1).expect("terms are exhausted"))
    }

    /// The most by which one message may raise the term.
    ///
    /// With an absolute limit, a faulty peer could jump to it and leave no term for the next
    /// election. With this relative limit, that takes billions of messages.
    pub const LEAP_MAX: u64 = 1 << 32;
}

impl fmt::Display for Term {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "t{}", self.0)
    }
}

/// A position in the log. The first entry is at 1; 0 is the empty prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// Returns the next position. Panics on overflow.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0.checked_add(1).expect("log positions are exhausted"))
    }

    /// The position before this one, or the empty prefix.
    pub fn previous(self) -> LogIndex {
        LogIndex(self.0.saturating_sub(1))
    }

    /// The highest position a peer may claim, far above any that can be reached.
    pub const CLAIM_MAX: LogIndex = LogIndex(u64::MAX / 2);
}

impl fmt::Display for LogIndex {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.0)
    }
}

/// The identity of an entry. Two logs that contain the same id are identical up to that entry (Log
/// Matching, paper section 5.3).
///
/// Ids are ordered by term, then index. This is the "more up to date" order of elections (section
/// 5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    pub term: Term,
    pub index: LogIndex,
}

impl EntryId {
    /// The id of the empty prefix.
    pub const ZERO: EntryId = EntryId {
        term: Term(0),
        index: LogIndex(0),
    };

    pub fn new(term: u64, index: u64) -> EntryId {
        EntryId {
            term: Term(term),
            index: LogIndex(index),
        }
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.index, self.term)
    }
}

/// The kind of an entry. The numbers are part of the disk and peer formats and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// An entry with only a timestamp. A leader begins its term with one (section 5.4.2; thesis,
    /// section 6.4). Callers propose one to advance the log's time.
    Noop = 0,
    /// The entry at index 1, which holds the group's initial data.
    Bootstrap = 1,
    /// A batch of commands.
    Batch = 2,
    /// A change of members: the payload is a [`ConfChange`](crate::ConfChange).
    Membership = 3,
    /// Switches the state machine to newer rules. Raft treats it like a batch.
    FeatureLevel = 4,
    /// Decides the fate of a long script in an earlier entry. Raft treats it like a batch.
    ScriptVerdict = 5,
}

/// An entry kind that is damaged or comes from a newer release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown entry kind {0}")]
pub struct UnknownEntryKind(pub u8);

impl TryFrom<u8> for EntryKind {
    type Error = UnknownEntryKind;

    fn try_from(number: u8) -> Result<EntryKind, UnknownEntryKind> {
        match number {
            0 => Ok(EntryKind::Noop),
            1 => Ok(EntryKind::Bootstrap),
            2 => Ok(EntryKind::Batch),
            3 => Ok(EntryKind::Membership),
            4 => Ok(EntryKind::FeatureLevel),
            5 => Ok(EntryKind::ScriptVerdict),
            other => Err(UnknownEntryKind(other)),
        }
    }
}

impl From<EntryKind> for u8 {
    fn from(kind: EntryKind) -> u8 {
        kind as u8
    }
}

/// One entry of the log. Clones share the payload.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub id: EntryId,
    pub kind: EntryKind,
    /// The leader's timestamp. It never decreases along the log.
    pub time_ms: u64,
    /// Opaque to Raft.
    pub payload: Bytes,
}

impl Entry {
    /// Bytes that each entry counts in addition to its payload.
    pub const OVERHEAD_BYTES: usize = 64;

    /// Returns the size that counts towards the limits on messages, window, cache and apply.
    pub fn size_bytes(&self) -> usize {
        self.payload.len() + Entry::OVERHEAD_BYTES
    }
}

/// The persistent state apart from the log (paper, figure 2). The commit index is only a hint that
/// speeds up a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HardState {
    /// The latest term this node has seen. It never falls.
    pub term: Term,
    /// The vote in `term`. Once cast, it changes only with the term.
    pub vote: Option<NodeId>,
    /// A position known to be committed, and durable here when this was written.
    pub commit: LogIndex,
}

/// The reason why a [`HardState`] could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HardStateError {
    #[error("a hard state has {expected} bytes, not {found}")]
    Length { found: usize, expected: usize },
    #[error("the hard state has version {found}, but this program supports only {known}")]
    Version { found: u8, known: u8 },
}

impl HardState {
    /// The version that [`HardState::encode`] writes.
    pub const VERSION: u8 = 1;
    /// The encoded length: version, term, vote (0 for none) and commit index.
    pub const ENCODED_BYTES: usize = 25;

    /// Encodes the state for the disk, in little-endian order.
    pub fn encode(&self) -> [u8; HardState::ENCODED_BYTES] {
        let mut bytes = [0; HardState::ENCODED_BYTES];
        bytes[0] = HardState::VERSION;
        bytes[1..9].copy_from_slice(&self.term.0.to_le_bytes());
        bytes[9..17].copy_from_slice(&self.vote.map_or(0, |node| node.0).to_le_bytes());
        bytes[17..25].copy_from_slice(&self.commit.0.to_le_bytes());
        bytes
    }

    /// Decodes bytes written by [`HardState::encode`].
    pub fn decode(bytes: &[u8]) -> Result<HardState, HardStateError> {
        let length = HardStateError::Length {
            found: bytes.len(),
            expected: HardState::ENCODED_BYTES,
        };
        let (&version, fields) = bytes.split_first().ok_or(length)?;
        if version != HardState::VERSION {
            return Err(HardStateError::Version {
                found: version,
                known: HardState::VERSION,
            });
        }
        let (numbers, rest) = fields.as_chunks::<8>();
        let &[term, vote, commit] = numbers else {
            return Err(length);
        };
        if !rest.is_empty() {
            return Err(length);
        }
        Ok(HardState {
            term: Term(u64::from_le_bytes(term)),
            vote: Some(NodeId(u64::from_le_bytes(vote))).filter(|node| node.0 != 0),
            commit: LogIndex(u64::from_le_bytes(commit)),
        })
    }
}

/// Identifies a disk write, counting from 1 in each process. Unique ids keep apart the completions
/// of writes to the same log positions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// Identifies a read that waits for its read index. The caller chooses it, and keeps it unique
/// while in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadToken(pub u64);

/// Identifies a request to read entries from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadRequestId(pub u64);

/// Numbers a leader's rounds of messages within its term. Responses echo the round, so the leader
/// knows how recent each confirmation is (see `read_index`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u64);

/// Identifies one period of a peer's membership within a leader's term.
///
/// It is 0 for a member since the start of the term, otherwise the index of the entry that added
/// it. Responses echo the session, so the leader can ignore those from before a removal (raft-rs
/// issue 571).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session(pub u64);

/// A node's role (paper, figure 4; the pre-candidate is from thesis section 9.6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// Answers others, starts an election when it hears no leader.
    #[default]
    Follower,
    /// Asks whether it could win an election, before it disturbs anybody with a new term.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Appends, replicates, commits.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_state_comes_back_as_it_was_written() {
        for vote in [None, Some(NodeId(7))] {
            let state = HardState {
                term: Term(9),
                vote,
                commit: LogIndex(1 << 40),
            };
            assert_eq!(HardState::decode(&state.encode()), Ok(state));
        }
    }

    #[test]
    fn hard_state_bytes_are_fixed() {
        let state = HardState {
            term: Term(2),
            vote: Some(NodeId(3)),
            commit: LogIndex(0x0104),
        };
        let mut expected = vec![1, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0];
        expected.extend([4, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(state.encode().as_slice(), expected);
    }

    #[test]
    fn hard_state_refuses_other_bytes() {
        let bytes = HardState::default().encode();
        for length in [0, 1, 24] {
            assert!(
                HardState::decode(&bytes[..length]).is_err(),
                "{length} bytes"
            );
        }
        assert!(HardState::decode(&[bytes.as_slice(), &[0]].concat()).is_err());
        assert_eq!(
            HardState::decode(&[9; 25]),
            Err(HardStateError::Version { found: 9, known: 1 })
        );
    }

    #[test]
    fn entry_ids_order_as_elections_compare_them() {
        assert!(EntryId::new(2, 1) > EntryId::new(1, 9));
        assert!(EntryId::new(2, 2) > EntryId::new(2, 1));
    }

    #[test]
    fn entry_kinds_keep_their_numbers() {
        let kinds = [
            EntryKind::Noop,
            EntryKind::Bootstrap,
            EntryKind::Batch,
            EntryKind::Membership,
            EntryKind::FeatureLevel,
            EntryKind::ScriptVerdict,
        ];
        for (number, kind) in (0u8..).zip(kinds) {
            assert_eq!(
                (EntryKind::try_from(number), u8::from(kind)),
                (Ok(kind), number)
            );
        }
        assert_eq!(EntryKind::try_from(6), Err(UnknownEntryKind(6)));
    }
}
