//! Describes the head of a backup, and adapts it for a new cluster.
//!
//! A restored state keeps its keys, log position and time, but gets new members and gateways.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::{ConfState, NodeId};

use crate::entry::features::FeatureLevels;
use crate::entry::roster::Roster;
use crate::state::head::Head;
use crate::state::snapshot::SnapshotError;

/// A summary of a snapshot's head, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeadSummary {
    /// The index of the last log entry that the state contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The log time of the state, in milliseconds since the epoch.
    pub time_ms: u64,
    /// The number of keys.
    pub keys: u64,
    /// Tells apart clusters that were founded with the same settings.
    pub history: u64,
    /// The members, and where their peers reach them.
    pub members: BTreeMap<NodeId, String>,
}

/// Summarizes a snapshot's head. Fails if it is malformed or too new.
pub fn summary(head: &[u8]) -> Result<HeadSummary, SnapshotError> {
    let head = decode(head)?;
    let members = head.meta.conf.members().into_iter().map(|id| {
        let address = head.roster.address(id).unwrap_or_default();
        (id, address.to_owned())
    });
    Ok(HeadSummary {
        index: head.meta.last.index.0,
        term: head.meta.last.term.0,
        time_ms: head.meta.time_ms,
        keys: head.keys,
        history: head.bootstrap.history(),
        members: members.collect(),
    })
}

/// Rewrites a head for a new cluster in which `members` are the voters. Fails if it is malformed or
/// too new.
///
/// The secret stays, because it determines the keys' positions. Batch numbers are dropped, because
/// the new nodes may reuse the old ids.
pub fn adopt(head: &[u8], members: &BTreeMap<NodeId, String>) -> Result<Bytes, SnapshotError> {
    let mut head = decode(head)?;
    let known = FeatureLevels::OF_THIS_RELEASE.check(head.feature_level);
    known.map_err(|error| SnapshotError::new(format!("it cannot be restored here: {error}")))?;
    head.bootstrap.feature_level = head.feature_level;
    head.meta.conf = ConfState::of_voters(members.keys().copied());
    head.bootstrap.members = members.clone().into_iter().collect();
    head.roster = Roster::of_first(members.clone());
    head.gateways = BTreeMap::new();
    Ok(Bytes::from(head.encode()))
}

fn decode(head: &[u8]) -> Result<Head, SnapshotError> {
    Head::decode(head).map_err(|error| SnapshotError::new(error.to_string()))
}

#[cfg(test)]
mod tests {
    use raft::{EntryId, SnapshotMeta};

    use super::*;
    use crate::entry::bootstrap::Bootstrap;
    use crate::state::LastBatch;

    fn members(ids: impl IntoIterator<Item = u64>) -> BTreeMap<NodeId, String> {
        let members = ids.into_iter();
        members
            .map(|id| (NodeId(id), format!("new:{id}")))
            .collect()
    }

    #[test]
    fn a_state_that_is_adopted_has_new_members_and_nothing_else() {
        let last = LastBatch {
            incarnation: 9,
            sequence: 4,
        };
        let mut conf = ConfState::of_voters([NodeId(1), NodeId(2)]);
        conf.voters_outgoing.insert(NodeId(3));
        conf.auto_leave = true;
        let old = Head {
            meta: SnapshotMeta {
                last: EntryId::new(3, 77),
                time_ms: 1_000,
                conf,
            },
            bootstrap: Bootstrap {
                feature_level: 1,
                secret: [7; 16],
                members: vec![(NodeId(1), "old:1".into())],
            },
            gateways: BTreeMap::from([(NodeId(1), last)]),
            roster: Roster::of_first([(NodeId(1), "old:1".into())]),
            keys: 5,
            feature_level: 1,
        };
        let adopted = adopt(&old.encode(), &members(4..=6)).expect("a head of ours");
        let summary = summary(&adopted).expect("a head of ours");
        assert_eq!(summary.members, members(4..=6));
        assert_eq!((summary.index, summary.term), (77, 3));
        assert_eq!((summary.time_ms, summary.keys), (1_000, 5));
        let new = Head::decode(&adopted).expect("a head of ours");
        assert_eq!(new.bootstrap.secret, old.bootstrap.secret);
        assert_eq!(new.gateways, BTreeMap::new());
        assert!(!new.meta.conf.is_joint());
        assert!(adopt(&adopted[1..], &members(1..=1)).is_err());
        let newer = Head {
            feature_level: FeatureLevels::OF_THIS_RELEASE.newest + 1,
            ..old
        };
        let refused = adopt(&newer.encode(), &members(1..=1)).expect_err("not known here");
        assert!(
            refused.to_string().ends_with("install a newer Quorate"),
            "{refused}"
        );
    }
}
