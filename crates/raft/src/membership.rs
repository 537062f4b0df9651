//! A group's configuration and its encoding.

use std::collections::BTreeSet;
use std::fmt;

use crate::types::NodeId;

/// The members of a group (paper, section 6; thesis, section 4.3).
///
/// A joint configuration has two sets of voters, and every decision needs a majority of each. A
/// joining node has an empty configuration until it learns the members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConfState {
    /// Members whose votes and disks count. In a joint configuration, the incoming half.
    pub voters: BTreeSet<NodeId>,
    /// Members that receive the log but are part of no quorum.
    pub learners: BTreeSet<NodeId>,
    /// In a joint configuration, the outgoing half; otherwise empty.
    pub voters_outgoing: BTreeSet<NodeId>,
    /// Outgoing voters that become learners when the joint configuration is left.
    pub learners_next: BTreeSet<NodeId>,
    /// True if the leader leaves the joint configuration automatically. Every joint configuration
    /// sets this, because a manual second step can be forgotten.
    pub auto_leave: bool,
}

/// The reason why a configuration could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfDecodeError {
    /// The input is too short or too long.
    #[error("the configuration has the wrong length: {found} bytes")]
    Length { found: usize },
    #[error("the configuration has version {found}, but this program supports only {known}")]
    Version { found: u8, known: u8 },
    /// The sets contradict each other.
    #[error("invalid configuration: {what}")]
    Contradiction { what: &'static str },
}

impl ConfState {
    /// A plain configuration of voters.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> ConfState {
        ConfState {
            voters: voters.into_iter().collect(),
            ..ConfState::default()
        }
    }

    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.members().is_empty()
    }

    /// Returns the configuration that results from leaving this joint one. A plain configuration
    /// stays the same.
    #[must_use]
    pub fn left(&self) -> ConfState {
        ConfState {
            voters: self.voters.clone(),
            learners: self.learners.union(&self.learners_next).copied().collect(),
            ..ConfState::default()
        }
    }

    /// Returns true if the node is a voter in either half.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.voters_outgoing.contains(&node)
    }

    /// Returns true if the node is a voter or a learner.
    pub fn contains(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node) || self.learners_next.contains(&node)
    }

    /// All members, in order of their ids, each once.
    pub fn members(&self) -> BTreeSet<NodeId> {
        let outgoing = self.voters_outgoing.iter().chain(&self.learners_next);
        self.voters
            .iter()
            .chain(&self.learners)
            .chain(outgoing)
            .copied()
            .collect()
    }

    /// All voters of either half, in order of their ids, each once.
    pub fn all_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.union(&self.voters_outgoing).copied()
    }

    pub fn is_only_voter(&self, node: NodeId) -> bool {
        self.all_voters().eq([node])
    }

    /// The version that [`ConfState::encode`] writes.
    pub const VERSION: u8 = 1;

    /// Encodes the configuration for disks and peers, in little-endian order.
    ///
    /// A version byte and a flags byte (bit 0: `auto_leave`) come first. The four sets follow in
    /// field order, each as a `u16` count and ascending `u64` ids.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![ConfState::VERSION, u8::from(self.auto_leave)];
        for set in self.sets() {
            let count = u16::try_from(set.len()).expect("fewer than 65,536 members");
            bytes.extend(count.to_le_bytes());
            bytes.extend(set.iter().flat_map(|node| node.0.to_le_bytes()));
        }
        bytes
    }

    /// Decodes and validates bytes written by [`ConfState::encode`].
    pub fn decode(bytes: &[u8]) -> Result<ConfState, ConfDecodeError> {
        let length = ConfDecodeError::Length { found: bytes.len() };
        let mut rest = Fields(bytes);
        let [found, flags] = rest.take::<2>().ok_or(length)?;
        if found != ConfState::VERSION {
            let known = ConfState::VERSION;
            return Err(ConfDecodeError::Version { found, known });
        }
        if flags > 1 {
            let what = "unknown flags";
            return Err(ConfDecodeError::Contradiction { what });
        }
        let mut set = || -> Result<BTreeSet<NodeId>, ConfDecodeError> {
            let count = u16::from_le_bytes(rest.take().ok_or(length)?);
            let mut nodes = BTreeSet::new();
            for _ in 0..count {
                let node = NodeId(u64::from_le_bytes(rest.take().ok_or(length)?));
                if nodes.last().is_some_and(|&last| last >= node) {
                    let what = "ids out of order";
                    return Err(ConfDecodeError::Contradiction { what });
                }
                nodes.insert(node);
            }
            Ok(nodes)
        };
        let conf = ConfState {
            voters: set()?,
            learners: set()?,
            voters_outgoing: set()?,
            learners_next: set()?,
            auto_leave: flags == 1,
        };
        if !rest.0.is_empty() {
            return Err(length);
        }
        match conf.contradiction() {
            Some(what) => Err(ConfDecodeError::Contradiction { what }),
            None => Ok(conf),
        }
    }

    fn sets(&self) -> [&BTreeSet<NodeId>; 4] {
        [
            &self.voters,
            &self.learners,
            &self.voters_outgoing,
            &self.learners_next,
        ]
    }

    /// Returns the reason why this configuration is invalid, if it is.
    pub(crate) fn contradiction(&self) -> Option<&'static str> {
        let is_voter = |node: &NodeId| self.is_voter(*node);
        let first = |set: &BTreeSet<NodeId>| set.first().is_some_and(|node| node.0 == 0);
        if self.sets().into_iter().any(first) {
            return Some("node id 0 is reserved");
        }
        if self.voters.is_empty() && !self.is_empty() {
            return Some("no voters");
        }
        if self.learners.iter().any(is_voter) {
            return Some("a learner is also a voter");
        }
        let is_outgoing = self.learners_next.is_subset(&self.voters_outgoing);
        if !is_outgoing || !self.learners_next.is_disjoint(&self.voters) {
            return Some("a future learner is not an outgoing voter");
        }
        if self.auto_leave != self.is_joint() {
            return Some("auto-leave must be set exactly when the configuration is joint");
        }
        None
    }
}

impl fmt::Display for ConfState {
    /// Formats as `voters {n1 n2} learners {n3}`, or if joint as
    /// `voters {n1 n4} and {n1 n2} learners {n3} then learners {n2}`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "voters {}", Ids(&self.voters))?;
        if self.is_joint() {
            write!(formatter, " and {}", Ids(&self.voters_outgoing))?;
        }
        if !self.learners.is_empty() {
            write!(formatter, " learners {}", Ids(&self.learners))?;
        }
        if !self.learners_next.is_empty() {
            write!(formatter, " then learners {}", Ids(&self.learners_next))?;
        }
        Ok(())
    }
}

struct Ids<'a>(&'a BTreeSet<NodeId>);

impl fmt::Display for Ids<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("{")?;
        for (position, node) in self.0.iter().enumerate() {
            let space = if position == 0 { "" } else { " " };
            write!(formatter, "{space}{node}")?;
        }
        formatter.write_str("}")
    }
}

/// A cursor that reads fixed-size fields.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Fields<'_> {
    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }
}
