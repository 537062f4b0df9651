//! Compares the states of replicas, and stops one that diverges.
//!
//! Replicas that applied the same entries must have the same state. A hardware fault or a bug can
//! break this while the log stays correct, so Raft would not notice (compare etcd issues 13766 and
//! 14139).
//!
//! - At fixed multiples of the log index, each replica hashes its state and sends the hash to all
//!   members.
//! - Each replica keeps the newest [`CHECKS_MAX`] hashes per member, and compares those of the same
//!   index. A member that lags further is compared once it catches up.
//! - A replica stops if a majority of voters agrees on another hash. It must not serve, lead or
//!   send snapshots. The others raise an alarm.
//! - If no majority agrees, all raise the alarm and none stops.
//! - A replica answers a differing hash with its own, which the sender may have missed.
//!
//! Only hashes with the same [`StateHash::scheme`] are compared, so that an upgrade does not stop
//! nodes.

use std::collections::{BTreeMap, BTreeSet};

use raft::{ConfState, LogIndex, NodeId};

/// The version of the hash. Raise it whenever the same state would hash differently.
pub(crate) const SCHEME: u32 = 2;

/// The number of hashes kept per member.
const CHECKS_MAX: usize = 64;

/// The hash of a replica's state at one log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The last entry applied to the state.
    pub index: LogIndex,
    /// The version of the hash. Different versions are not comparable.
    pub scheme: u32,
    pub hash: u64,
    /// True if this answers another hash, and so needs no answer.
    pub is_answer: bool,
}

/// The result of a comparison that found a difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// These nodes differ from this one and include a majority of the voters.
    WeDiffer(BTreeSet<NodeId>),
    /// This node agrees with a majority, and these nodes differ.
    TheyDiffer(BTreeSet<NodeId>),
    /// These nodes differ from this one, and no majority is known to agree.
    Undecided(BTreeSet<NodeId>),
}

/// Recent hashes and the results of comparing them.
#[derive(Debug, Default)]
pub struct Consistency {
    /// The newest [`CHECKS_MAX`] hashes of each member, including this node.
    hashes: BTreeMap<NodeId, BTreeMap<LogIndex, u64>>,
    /// Differing members, with the first index at which they differed. A member is removed when it
    /// agrees again.
    differing: BTreeMap<NodeId, LogIndex>,
    /// The newest index at which a majority was found to agree with us.
    agreed: LogIndex,
    /// The number of differences found.
    mismatches: u64,
}

impl Consistency {
    /// Records the hash of a member, which may be this node.
    pub(crate) fn note(&mut self, node: NodeId, index: LogIndex, hash: u64) {
        self.hashes.entry(node).or_default().insert(index, hash);
    }

    /// Drops old hashes and former members.
    pub(crate) fn trim(&mut self, conf: &ConfState, own: NodeId) {
        let is_member = |node: &NodeId| *node == own || conf.contains(*node);
        self.hashes.retain(|node, _| is_member(node));
        self.differing.retain(|node, _| is_member(node));
        for hashes in self.hashes.values_mut() {
            while hashes.len() > CHECKS_MAX {
                hashes.pop_first();
            }
        }
    }

    /// Forgets this node's own hashes: its state was replaced.
    pub(crate) fn forget(&mut self, own: NodeId) {
        self.hashes.remove(&own);
    }

    /// This node's hash at an index.
    pub(crate) fn own(&self, own: NodeId, index: LogIndex) -> Option<u64> {
        self.hashes.get(&own)?.get(&index).copied()
    }

    /// Compares the hashes at `index`. Returns `None` if no known hash differs from ours.
    pub(crate) fn compare(
        &mut self,
        own: NodeId,
        conf: &ConfState,
        index: LogIndex,
    ) -> Option<Verdict> {
        let ours = self.own(own, index)?;
        let known: BTreeMap<NodeId, u64> = self
            .hashes
            .iter()
            .filter_map(|(node, hashes)| Some((*node, *hashes.get(&index)?)))
            .collect();
        let is_held_by_majority = |hash: u64| {
            let holds = |node: &&NodeId| known.get(node) == Some(&hash);
            let halves = [&conf.voters, &conf.voters_outgoing];
            halves
                .iter()
                .all(|half| half.is_empty() || half.iter().filter(holds).count() > half.len() / 2)
                && !conf.voters.is_empty()
        };
        let (same, others): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
            known.keys().partition(|node| known[node] == ours);
        for node in &same {
            if self.differing.get(node).is_some_and(|since| *since < index) {
                self.differing.remove(node);
            }
        }
        let is_ours_right = is_held_by_majority(ours);
        if is_ours_right {
            self.agreed = self.agreed.max(index);
        }
        let other_hashes: BTreeSet<u64> = others.iter().map(|node| known[node]).collect();
        let right = other_hashes
            .into_iter()
            .find(|hash| is_held_by_majority(*hash));
        if let Some(right) = right {
            let holders = others.into_iter().filter(|node| known[node] == right);
            return Some(Verdict::WeDiffer(holders.collect()));
        }
        let is_news = |node: &NodeId| !self.differing.contains_key(node);
        let news: BTreeSet<NodeId> = others.iter().copied().filter(is_news).collect();
        for node in others {
            self.differing.entry(node).or_insert(index);
        }
        if news.is_empty() {
            return None;
        }
        self.mismatches += 1;
        Some(match is_ours_right {
            true => Verdict::TheyDiffer(news),
            false => Verdict::Undecided(news),
        })
    }

    /// Members whose state differs, with the first index at which it was seen.
    pub fn differing(&self) -> &BTreeMap<NodeId, LogIndex> {
        &self.differing
    }

    /// The newest index at which a majority was found to have this node's state.
    pub fn agreed(&self) -> LogIndex {
        self.agreed
    }

    /// Returns the number of distinct differences found.
    pub fn mismatches(&self) -> u64 {
        self.mismatches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(1);
    const INDEX: LogIndex = LogIndex(100);

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns node 1's verdict if node N has the Nth hash. 0 means unknown.
    fn verdict(conf: &ConfState, hashes: &[u64]) -> Option<Verdict> {
        let mut consistency = Consistency::default();
        for (number, hash) in hashes.iter().enumerate().filter(|(_, hash)| **hash != 0) {
            consistency.note(NodeId(number as u64 + 1), INDEX, *hash);
        }
        consistency.compare(OWN, conf, INDEX)
    }

    #[test]
    fn who_differs_from_a_majority_is_told_from_who_does_not() {
        let conf = |count| ConfState::of_voters((1..=count).map(NodeId));
        let we = |ids: &[u64]| Some(Verdict::WeDiffer(nodes(ids)));
        let they = |ids: &[u64]| Some(Verdict::TheyDiffer(nodes(ids)));
        let undecided = |ids: &[u64]| Some(Verdict::Undecided(nodes(ids)));
        for (count, hashes, expected) in [
            (3, vec![7, 7, 7], None),
            (3, vec![7], None),
            (3, vec![7, 7], None),
            (3, vec![0, 7, 8], None),
            (3, vec![7, 8], undecided(&[2])),
            (3, vec![7, 8, 8], we(&[2, 3])),
            (3, vec![7, 7, 8], they(&[3])),
            (3, vec![7, 8, 9], undecided(&[2, 3])),
            (2, vec![7, 8], undecided(&[2])),
            (1, vec![7], None),
            (5, vec![7, 8, 8, 8], we(&[2, 3, 4])),
            (5, vec![7, 8, 8], undecided(&[2, 3])),
            (5, vec![7, 8, 8, 8, 7], we(&[2, 3, 4])),
            (5, vec![7, 8, 9, 7, 7], they(&[2, 3])),
            (4, vec![7, 7, 8, 8], undecided(&[3, 4])),
            // Node 4 is not a voter. It can differ, but is part of no majority.
            (3, vec![7, 7, 0, 8], they(&[4])),
            (3, vec![7, 8, 0, 8], undecided(&[2, 4])),
        ] {
            assert_eq!(verdict(&conf(count), &hashes), expected, "{hashes:?}");
        }
    }

    #[test]
    fn a_learner_that_differs_from_the_voters_stops() {
        let mut conf = ConfState::of_voters([2, 3, 4].map(NodeId));
        conf.learners.insert(OWN);
        let expected = Some(Verdict::WeDiffer(nodes(&[2, 3])));
        assert_eq!(verdict(&conf, &[7, 8, 8]), expected);
    }

    #[test]
    fn both_halves_of_a_joint_configuration_must_agree() {
        let mut conf = ConfState::of_voters([2, 3, 4].map(NodeId));
        conf.voters_outgoing = nodes(&[1, 5, 6]);
        let undecided = Some(Verdict::Undecided(nodes(&[2, 3])));
        assert_eq!(verdict(&conf, &[7, 8, 8]), undecided);
        let we = Some(Verdict::WeDiffer(nodes(&[2, 3, 5, 6])));
        assert_eq!(verdict(&conf, &[7, 8, 8, 0, 8, 8]), we);
    }

    #[test]
    fn an_alarm_is_raised_once_and_ends_when_the_node_agrees_again() {
        let conf = ConfState::of_voters([1, 2, 3].map(NodeId));
        let mut consistency = Consistency::default();
        for (index, other) in [(10, 8), (20, 8), (30, 7)] {
            let index = LogIndex(index);
            consistency.note(OWN, index, 7);
            consistency.note(NodeId(2), index, 7);
            consistency.note(NodeId(3), index, other);
            let verdict = consistency.compare(OWN, &conf, index);
            assert_eq!(verdict.is_some(), index.0 == 10);
            assert_eq!(consistency.differing().is_empty(), index.0 == 30);
        }
        assert_eq!(
            (consistency.agreed(), consistency.mismatches()),
            (LogIndex(30), 1)
        );
    }

    #[test]
    fn memory_is_bounded() {
        let conf = ConfState::of_voters([1, 2].map(NodeId));
        let mut consistency = Consistency::default();
        for index in 1..=1000 {
            for node in [1, 2, 9] {
                consistency.note(NodeId(node), LogIndex(index), index);
                consistency.trim(&conf, OWN);
            }
        }
        let kept: Vec<usize> = consistency.hashes.values().map(BTreeMap::len).collect();
        assert_eq!(kept, [CHECKS_MAX, CHECKS_MAX]);
        assert_eq!(consistency.own(OWN, LogIndex(1000)), Some(1000));
        assert_eq!(consistency.own(OWN, LogIndex(1)), None);
    }
}
