//! Member data beyond Raft's configuration: addresses, pending changes, used ids, the length of leases, and regions.
//!
//! A [`Roster`] is the context of a membership entry. Like the configuration, it takes effect when
//! the entry is appended, and is undone if the entry is truncated. A candidate may need a voter's
//! address before that entry commits.
//!
//! # Ids
//! `next_id` only increases, so no id is used twice. A node that was removed or lost its disk
//! cannot return as a voter that has forgotten its votes (openraft issue 2002, swarmkit issue
//! 1815).
//!
//! # Intents
//! Some changes take several entries: a new node must catch up before it votes, and a voter is
//! demoted before its removal. The roster stores the remaining step as an *intent*, so that any leader
//! can continue it.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use raft::{LogIndex, NodeId};

use crate::entry::command::{MalformedCommand, Reader};
use crate::entry::fork::Fork;

/// The version of the encoding. Readers refuse a later one.
const VERSION: u8 = 3;

/// The version of a roster without regions, which need feature level 8.
const VERSION_WITHOUT_REGIONS: u8 = 2;

/// The version of a roster without leases, which every release reads. Leases need feature level 7.
const VERSION_WITHOUT_LEASES: u8 = 1;

/// The longest address of a member, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 256;

/// The members' addresses and pending changes, and the next free id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The configuration's members. It may include former ones, because the entry that leaves a
    /// joint configuration has no roster.
    pub(crate) members: BTreeMap<NodeId, RosterEntry>,
    /// The least id that was never given to a node. It never falls.
    pub(crate) next_id: u64,
    /// The length of read leases, or 0.
    pub(crate) lease_ms: u32,
    pub(crate) regions: Regions,
}

/// The members' regions, and the failovers between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Regions {
    /// The region of each member that has one.
    pub(crate) names: BTreeMap<u64, String>,
    /// The latest forks, oldest first.
    pub(crate) forks: Vec<Fork>,
    /// Only in the entry with which a superseded node ends its own log: that node, and its last entry that the new
    /// era has too.
    pub(crate) superseded: Option<(u64, u64)>,
}

impl Regions {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Regions::default()
    }
}

/// One member's entry in the roster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RosterEntry {
    /// The peer address, as `host:port`.
    pub(crate) peer_addr: String,
    /// The token of the member's join request, so that a retry gets the same id. 0 for a founder or
    /// a member added by an operator.
    pub(crate) token: u64,
    pub(crate) intent: Intent,
}

/// A pending change of a member, which the leader carries out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Intent {
    /// No change.
    #[default]
    Stay,
    /// Promote the member once it has caught up.
    Vote,
    /// Give the member this node's vote once it has caught up.
    Replace(NodeId),
    /// Remove the member.
    Leave,
}

/// A roster that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum RosterError {
    /// It was written by a later version.
    #[error(
        "a change of members has version {0}, but this program supports only {VERSION}: run a \
         newer quorate"
    )]
    Newer(u8),
    #[error("a change of members is malformed: {0}")]
    Malformed(#[from] MalformedCommand),
}

impl Roster {
    /// Returns the time of the last fork at which writes may have been lost.
    pub(crate) fn fork_ms(&self) -> Option<u64> {
        let fork = self.regions.forks.iter().rfind(|it| !it.is_retry);
        fork.map(|it| it.time_ms)
    }

    /// Returns true if entries may have been lost at a fork after this index.
    pub(crate) fn has_fork_after(&self, index: u64) -> bool {
        (self.regions.forks.iter()).any(|it| !it.is_retry && it.index >= index)
    }

    /// The roster of a cluster's first members.
    pub(crate) fn of_first(members: impl IntoIterator<Item = (NodeId, String)>) -> Roster {
        let entry = |peer_addr| RosterEntry {
            peer_addr,
            ..RosterEntry::default()
        };
        let members = BTreeMap::from_iter(members.into_iter().map(|(id, it)| (id, entry(it))));
        let next_id = members.keys().next_back().map_or(1, |id| id.0 + 1);
        Roster {
            members,
            next_id,
            ..Roster::default()
        }
    }

    pub(crate) fn address(&self, id: NodeId) -> Option<&str> {
        let enrolled = self.members.get(&id)?;
        Some(enrolled.peer_addr.as_str())
    }

    /// Returns the member at this address. During a replacement, returns the newer one.
    pub(crate) fn at_address(&self, peer_addr: &str) -> Option<NodeId> {
        let mut members = self.members.iter().rev();
        members
            .find(|(_, enrolled)| enrolled.peer_addr == peer_addr)
            .map(|(id, _)| *id)
    }

    /// Returns the member that joined with this token.
    pub(crate) fn with_token(&self, token: u64) -> Option<NodeId> {
        let mut members = self.members.iter();
        members
            .find(|(_, enrolled)| token != 0 && enrolled.token == token)
            .map(|(id, _)| *id)
    }

    /// Returns the member that will replace `old`.
    pub(crate) fn replacement_of(&self, old: NodeId) -> Option<NodeId> {
        let mut members = self.members.iter();
        members
            .find(|(_, enrolled)| enrolled.intent == Intent::Replace(old))
            .map(|(id, _)| *id)
    }

    pub(crate) fn intent(&self, id: NodeId) -> Intent {
        let enrolled = self.members.get(&id);
        enrolled.map_or(Intent::Stay, |enrolled| enrolled.intent)
    }

    /// `u8 version | u64 next id | u32 count | (u64 id, u64 token, u8 intent, u64 replaced node,
    /// u32 length, peer address)* | u32 lease | u32 length, regions`, little-endian. Version 2 added the
    /// lease, and version 3 the regions in Borsh.
    pub(crate) fn encode(&self) -> Bytes {
        let version = match (self.lease_ms, self.regions.is_empty()) {
            (0, true) => VERSION_WITHOUT_LEASES,
            (_, true) => VERSION_WITHOUT_REGIONS,
            (_, false) => VERSION,
        };
        let mut out = vec![version];
        out.extend_from_slice(&self.next_id.to_le_bytes());
        out.extend_from_slice(&(self.members.len() as u32).to_le_bytes());
        for (id, enrolled) in &self.members {
            let (intent, replaced) = match enrolled.intent {
                Intent::Stay => (0, 0),
                Intent::Vote => (1, 0),
                Intent::Replace(replaced) => (2, replaced.0),
                Intent::Leave => (3, 0),
            };
            out.extend_from_slice(&id.0.to_le_bytes());
            out.extend_from_slice(&enrolled.token.to_le_bytes());
            out.push(intent);
            out.extend_from_slice(&replaced.to_le_bytes());
            out.extend_from_slice(&(enrolled.peer_addr.len() as u32).to_le_bytes());
            out.extend_from_slice(enrolled.peer_addr.as_bytes());
        }
        if version > VERSION_WITHOUT_LEASES {
            out.extend_from_slice(&self.lease_ms.to_le_bytes());
        }
        if version > VERSION_WITHOUT_REGIONS {
            let regions = borsh::to_vec(&self.regions).expect("a vector takes all bytes");
            out.extend_from_slice(&(regions.len() as u32).to_le_bytes());
            out.extend(regions);
        }
        Bytes::from(out)
    }

    /// Decodes bytes written by [`encode`](Self::encode).
    pub(crate) fn decode(bytes: &[u8]) -> Result<Roster, RosterError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if !(VERSION_WITHOUT_LEASES..=VERSION).contains(&version) {
            return Err(RosterError::Newer(version));
        }
        let next_id = reader.u64()?;
        let count = reader.u32()?;
        let mut members = BTreeMap::new();
        for _ in 0..count {
            let id = NodeId(reader.u64()?);
            let token = reader.u64()?;
            let at = reader.position();
            let intent = match (reader.u8()?, reader.u64()?) {
                (0, _) => Intent::Stay,
                (1, _) => Intent::Vote,
                (2, replaced) => Intent::Replace(NodeId(replaced)),
                (3, _) => Intent::Leave,
                _ => return Err(MalformedCommand { at }.into()),
            };
            let peer_addr = String::from_utf8_lossy(reader.prefixed()?).into_owned();
            let enrolled = RosterEntry {
                peer_addr,
                token,
                intent,
            };
            members.insert(id, enrolled);
        }
        let lease_ms = match version {
            VERSION_WITHOUT_LEASES => 0,
            _ => reader.u32()?,
        };
        let at = reader.position();
        let regions = match version {
            ..=VERSION_WITHOUT_REGIONS => Regions::default(),
            _ => borsh::from_slice(reader.prefixed()?).map_err(|_| MalformedCommand { at })?,
        };
        reader.finish()?;
        Ok(Roster {
            members,
            next_id,
            lease_ms,
            regions,
        })
    }
}

/// The rosters in the log that are not applied. The last one applied is a part of the replicated state.
///
/// Invariant: indexes ascend.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rosters {
    later: Vec<(LogIndex, Roster)>,
}

impl Rosters {
    /// Returns the roster in force: the latest in the log, or else `applied`.
    pub(crate) fn latest<'a>(&'a self, applied: &'a Roster) -> &'a Roster {
        self.later.last().map_or(applied, |(_, roster)| roster)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Roster> {
        self.later.iter().map(|(_, roster)| roster)
    }

    /// Returns true if all rosters in the log are applied.
    pub(crate) fn is_settled(&self) -> bool {
        self.later.is_empty()
    }

    /// Adds the roster of the entry at `index`.
    pub(crate) fn append(&mut self, index: LogIndex, roster: Roster) {
        self.truncate_from(index);
        self.later.push((index, roster));
    }

    /// Drops the rosters from `index` on.
    pub(crate) fn truncate_from(&mut self, index: LogIndex) {
        self.later.retain(|(at, _)| *at < index);
    }

    /// Drops the rosters up to `index`, which are now applied.
    pub(crate) fn applied(&mut self, index: LogIndex) {
        self.later.retain(|(at, _)| *at > index);
    }

    pub(crate) fn check_invariants(&self) {
        let ascends = self.later.is_sorted_by(|left, right| left.0 < right.0);
        assert!(ascends, "the rosters are out of order: {:?}", self.later);
    }
}

/// Returns true if `text` is a `host:port` that peers could dial.
pub fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let is_wildcard = matches!(host, "" | "0.0.0.0" | "*" | "[::]");
    let has_space = text.bytes().any(|byte| byte <= b' ' || byte == 0x7f);
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    text.len() <= ADDRESS_BYTES_MAX
        && !is_wildcard
        && !has_space
        && (is_bracketed || !host.contains(':'))
        && port.parse::<u16>().is_ok_and(|port| port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster() -> Roster {
        let member = |peer_addr: &str, token, intent| RosterEntry {
            peer_addr: peer_addr.into(),
            token,
            intent,
        };
        Roster {
            members: BTreeMap::from([
                (NodeId(1), member("127.0.0.1:8001", 0, Intent::Stay)),
                (
                    NodeId(4),
                    member("node-4:8004", 9, Intent::Replace(NodeId(2))),
                ),
                (NodeId(5), member("[::1]:8005", u64::MAX, Intent::Vote)),
                (NodeId(7), member("", 1, Intent::Leave)),
            ]),
            next_id: 12,
            ..Roster::default()
        }
    }

    #[test]
    fn a_roster_reads_back_as_it_was_written() {
        assert_eq!(Roster::decode(&roster().encode()), Ok(roster()));
        let none = Roster::default();
        assert_eq!(Roster::decode(&none.encode()), Ok(none));
    }

    #[test]
    fn a_roster_that_is_cut_or_goes_on_is_malformed_and_a_newer_one_is_named() {
        let bytes = roster().encode();
        for length in 0..bytes.len() {
            let outcome = Roster::decode(&bytes[..length]);
            assert!(
                matches!(outcome, Err(RosterError::Malformed(_))),
                "{length}"
            );
        }
        let longer = [&bytes[..], &[0]].concat();
        assert!(Roster::decode(&longer).is_err());
        let newer = [&[4], &bytes[1..]].concat();
        assert_eq!(Roster::decode(&newer), Err(RosterError::Newer(4)));
    }

    #[test]
    fn only_a_roster_with_leases_has_the_second_version() {
        let (first, mut leased) = (roster().encode(), roster());
        leased.lease_ms = 200;
        let second = [&[2], &first[1..], &[200, 0, 0, 0]].concat();
        assert_eq!((first[0], &leased.encode()[..]), (1, &second[..]));
        assert_eq!(Roster::decode(&second), Ok(leased));
    }

    #[test]
    fn only_a_roster_with_regions_has_the_third_version() {
        let (first, mut placed) = (roster().encode(), roster());
        placed.regions.names.insert(4, "w".into());
        let regions = b"\x16\0\0\0\x01\0\0\0\x04\0\0\0\0\0\0\0\x01\0\0\0w\0\0\0\0\0";
        let third = [&[3], &first[1..], &[0; 4], regions].concat();
        assert_eq!(placed.encode(), third);
        assert_eq!(Roster::decode(&third), Ok(placed));
        assert!((0..third.len()).all(|length| Roster::decode(&third[..length]).is_err()));
    }

    #[test]
    fn the_first_members_use_up_the_ids_below_their_largest() {
        let first =
            Roster::of_first([(NodeId(3), "b:1".to_owned()), (NodeId(1), "a:1".to_owned())]);
        assert_eq!(first.next_id, 4);
        assert_eq!(first.at_address("b:1"), Some(NodeId(3)));
        assert_eq!(first.with_token(0), None);
        assert_eq!(roster().with_token(9), Some(NodeId(4)));
    }

    #[test]
    fn a_roster_counts_from_the_log_and_is_undone_with_it() {
        let numbered = |next_id| Roster {
            next_id,
            ..Roster::default()
        };
        let (mut rosters, applied) = (Rosters::default(), numbered(1));
        rosters.append(LogIndex(5), numbered(2));
        rosters.append(LogIndex(8), numbered(3));
        assert_eq!(rosters.latest(&applied), &numbered(3));
        rosters.truncate_from(LogIndex(8));
        assert_eq!(rosters.latest(&applied), &numbered(2));
        rosters.append(LogIndex(5), numbered(4));
        assert_eq!(
            rosters.latest(&applied),
            &numbered(4),
            "it replaces what stood there"
        );
        rosters.append(LogIndex(9), numbered(5));
        rosters.applied(LogIndex(5));
        assert!(!rosters.is_settled());
        assert_eq!(rosters.latest(&applied), &numbered(5));
        rosters.applied(LogIndex(9));
        assert!(rosters.is_settled());
        assert_eq!(rosters.latest(&applied), &applied);
    }

    #[test]
    fn addresses_name_a_host_and_a_port() {
        for good in ["10.0.0.4:8004", "node-4.example:1", "[::1]:8004"] {
            assert!(is_address(good), "{good}");
        }
        for bad in [
            "",
            "host",
            "host:",
            ":8004",
            "host:0",
            "host:70000",
            "0.0.0.0:1",
            "[::]:1",
            "::1:80",
            "a b:1",
            "a\n:1",
        ] {
            assert!(!is_address(bad), "{bad:?}");
        }
    }
}
