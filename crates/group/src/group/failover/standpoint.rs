//! Decides what a peer's [`Lineage`] means for a node. The decision can discard acknowledged writes.

use raft::{EntryId, LogIndex, NodeId, Term};

use crate::entry::fork::{self, Fork};
use crate::entry::roster::Regions;
use crate::notice::Lineage;

/// The forks that a roster keeps.
pub(super) const FORKS_MAX: usize = 16;

/// A node's place in the history of its cluster.
#[derive(Clone, Copy)]
pub(super) struct Standpoint<'a> {
    pub(super) node: NodeId,
    /// The regions of the roster in force.
    pub(super) regions: &'a Regions,
    /// The era of the node's term. A seal puts it ahead of the log.
    pub(super) era: u32,
    /// The last entry that the log has dropped, the last committed one, and the last of all.
    pub(super) base: LogIndex,
    pub(super) committed: EntryId,
    pub(super) last: EntryId,
    /// The last era whose leader has contradicted a committed entry.
    pub(super) diverged_era: u32,
    /// True while a snapshot is about to replace the log.
    pub(super) loads_snapshot: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Ignore,
    /// Enter the era, and take the entries of the history with these forks.
    Follow {
        era: u32,
        forks: Vec<Fork>,
    },
    /// End the log for good. That history has only its entries up to `kept_index`.
    Stop {
        era: u32,
        forks: Vec<Fork>,
        kept_index: u64,
    },
}

impl Standpoint<'_> {
    /// An uncommitted fork concerns only the nodes that are sealed for it, and stops nobody.
    /// `contains` tells if the log has an entry.
    pub(super) fn decide(&self, lineage: Lineage, contains: impl Fn(EntryId) -> bool) -> Decision {
        assert!(
            self.committed.index <= self.last.index && self.last.term.era() <= self.era,
            "{} is committed and {} is the last entry, in era {}",
            self.committed,
            self.last,
            self.era
        );
        let is_committed = lineage.committed_era >= self.era;
        let era = self.era.max(lineage.committed_era);
        let is_news = (is_committed || lineage.latest_era == era) && era > self.last.term.era();
        if !is_news || self.is_superseded() || self.loads_snapshot {
            return Decision::Ignore;
        }
        let mut forks = lineage.forks;
        forks.retain(|it| it.era <= era);
        let has_diverged = self.diverged_era == era || fork::abandons(&forks, self.committed);
        if !has_diverged && !forks.iter().any(|it| it.leaves_behind(self.node)) {
            return Decision::Follow { era, forks };
        }
        // The last entry of a stopped log makes the kept nodes its voters.
        let names_voters = |it: &Fork| !it.kept.is_empty() && !it.kept.contains(&0);
        if !is_committed || !forks.last().is_some_and(names_voters) {
            return Decision::Ignore;
        }
        Decision::Stop {
            era,
            kept_index: self.last_shared(&forks, contains),
            forks,
        }
    }

    pub(super) fn is_superseded(&self) -> bool {
        let Regions {
            superseded, forks, ..
        } = self.regions;
        superseded.is_some_and(|(id, _)| id == self.node.0)
            || forks.iter().any(|it| it.leaves_behind(self.node))
    }

    /// Returns the last entry that a leader has written. A fork's own entry has no leader.
    pub(super) fn last_led(&self) -> EntryId {
        let before = |entry: EntryId, fork: &Fork| match entry.term == Term::first_of(fork.era) {
            true => EntryId::new(fork.term, fork.index),
            false => entry,
        };
        self.regions.forks.iter().rfold(self.last, before)
    }

    /// Returns the last entry that this log certainly shares with the history of these forks.
    fn last_shared(&self, forks: &[Fork], contains: impl Fn(EntryId) -> bool) -> u64 {
        let shared = fork::after(forks, self.committed).map_or(0, |fork| {
            // One leader has written all entries of a term, so the nearest entry shows that the logs agree.
            let index = LogIndex(fork.index).clamp(self.base, self.last.index);
            match contains(EntryId::new(fork.term, index.0)) {
                true => fork.index,
                false => fork.commit,
            }
        });
        let own_forks =
            (self.regions.forks.iter()).filter(|it| !forks.contains(it) && forks.len() < FORKS_MAX);
        own_forks.map(|it| it.commit).fold(shared, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 is in the east, and node 4 in the west. Node 30 has joined after the first failover.
    #[derive(Clone)]
    struct Node {
        id: u64,
        era: u32,
        /// The term of each entry.
        log: Vec<u64>,
        commit: u64,
        regions: Regions,
        diverged_era: u32,
        loads_snapshot: bool,
    }

    const ERA_1: u64 = 1 << 32;
    const ERA_3: u64 = 3 << 32;

    fn node(id: u64, era: u32, log: &[u64], commit: u64) -> Node {
        Node {
            id,
            era,
            log: log.to_vec(),
            commit,
            regions: Regions::default(),
            diverged_era: 0,
            loads_snapshot: false,
        }
    }

    /// The west has kept the log 1, 1, 2, 2, of which two entries were known to be committed.
    fn west(era: u32) -> Fork {
        Fork {
            era,
            term: 2,
            index: 4,
            commit: 2,
            kept: [4, 5, 6].into(),
            next_id: 23,
            ..Fork::default()
        }
    }

    /// The east has kept its own log, of six entries.
    fn east() -> Fork {
        Fork {
            index: 6,
            commit: 5,
            kept: [1, 2, 3].into(),
            ..west(2)
        }
    }

    fn lineage(committed_era: u32, forks: &[Fork]) -> Lineage {
        Lineage {
            region: String::new(),
            committed_era,
            latest_era: forks.last().map_or(0, |it| it.era),
            forks: forks.to_vec(),
        }
    }

    impl Node {
        fn with(mut self, change: impl Fn(&mut Node)) -> Node {
            change(&mut self);
            self
        }

        fn entry(&self, index: u64) -> EntryId {
            let term = index.checked_sub(1).map_or(0, |it| self.log[it as usize]);
            EntryId::new(term, index)
        }

        fn standpoint(&self) -> Standpoint<'_> {
            Standpoint {
                node: NodeId(self.id),
                regions: &self.regions,
                era: self.era,
                base: LogIndex(0),
                committed: self.entry(self.commit),
                last: self.entry(self.log.len() as u64),
                diverged_era: self.diverged_era,
                loads_snapshot: self.loads_snapshot,
            }
        }

        fn decide(&self, lineage: &Lineage) -> Decision {
            (self.standpoint()).decide(lineage.clone(), |it| self.entry(it.index.0) == it)
        }
    }

    #[test]
    fn each_standpoint_has_its_decision() {
        let (begun, done) = (&lineage(0, &[west(1)]), &lineage(1, &[west(1)]));
        let retried = &lineage(1, &[west(1), west(3)]);
        let mut nobody = done.clone();
        nobody.forks[0].kept.clear();
        let (short, exact, long) = (&[1, 1, 2][..], &[1, 1, 2, 2][..], &[1, 1, 2, 2, 2, 2][..]);
        let forked_east =
            node(1, 2, &[1, 1, 2, 2, 2, 2, 2 << 32], 5).with(|it| it.regions.forks = vec![east()]);
        let forked_west =
            node(4, 1, &[1, 1, 2, 2, ERA_1], 2).with(|it| it.regions.forks = vec![west(1)]);
        #[rustfmt::skip]
        let table = [
            ("no failover", node(4, 0, exact, 4), &lineage(0, &[]), "ignore"),
            ("a voter, before the commit", node(1, 0, long, 6), begun, "ignore"),
            ("an unsealed standby, before the commit", node(4, 0, exact, 4), begun, "ignore"),
            ("a sealed standby, before the commit", node(4, 1, short, 3), begun, "follow 1"),
            ("a sealed standby that is ahead, before the commit", node(4, 1, long, 5), begun, "ignore"),
            ("a standby that is sealed for a later era", node(4, 3, short, 3), done, "ignore"),
            ("a late standby", node(4, 0, short, 3), done, "follow 1"),
            ("a late standby with an uncommitted surplus", node(4, 0, long, 4), done, "follow 1"),
            ("a late standby with a committed surplus", node(4, 0, long, 5), done, "stop 1 after 4"),
            ("a late standby with a commit of a later term", node(4, 0, &[1, 1, 3], 3), done, "stop 1 after 2"),
            ("a contradicted standby", node(4, 1, &[1, 1, 1], 3).with(|it| it.diverged_era = 1), done, "stop 1 after 2"),
            ("a standby that loads a snapshot", node(4, 0, short, 3).with(|it| it.loads_snapshot = true), done, "ignore"),
            ("a node that has joined since", node(30, 0, &[], 0), done, "follow 1"),
            ("a node of that era", forked_west.clone(), done, "ignore"),
            ("a voter that is ahead", node(1, 0, long, 6), done, "stop 1 after 4"),
            ("a voter that is behind", node(1, 0, short, 3), done, "stop 1 after 4"),
            ("a voter with a stale end", node(1, 0, &[1, 1, 1, 1, 1], 2), done, "stop 1 after 2"),
            ("a voter, while a retry is uncommitted", node(1, 0, long, 6), retried, "stop 1 after 4"),
            ("a superseded voter", node(1, 0, long, 6).with(|it| it.regions.superseded = Some((1, 4))), done, "ignore"),
            ("a fork without voters", node(1, 0, long, 6), &nobody, "ignore"),
            ("the later of two failovers", forked_east, done, "ignore"),
            ("the earlier of two failovers", forked_west, &lineage(2, &[east()]), "stop 2 after 2"),
        ];
        for (case, node, lineage, expected) in table {
            let decision = match node.decide(lineage) {
                Decision::Ignore => "ignore".to_owned(),
                Decision::Follow { era, .. } => format!("follow {era}"),
                Decision::Stop {
                    era, kept_index, ..
                } => format!("stop {era} after {kept_index}"),
            };
            assert_eq!(decision, expected, "{case}");
        }
    }

    #[test]
    fn only_a_committed_fork_stops_a_node_and_no_follower_loses_a_commit() {
        let log = [1, 1, 2, 2, 2, 3];
        for (id, era, committed_era) in (0..16).map(|it| ([1, 4][it % 2], it / 2 % 4, it / 8)) {
            for (length, commit) in (0..=6).flat_map(|last| (0..=last).map(move |it| (last, it))) {
                let node = node(id, era as u32, &log[..length], commit as u64);
                match node.decide(&lineage(committed_era as u32, &[west(1)])) {
                    Decision::Ignore => assert!(committed_era == 0 || era > 1),
                    Decision::Follow { era: next, .. } => {
                        assert!(id == 4 && commit <= 4 && next == 1);
                        assert!(committed_era == 1 || era == 1);
                    }
                    Decision::Stop { kept_index, .. } => {
                        assert!(committed_era == 1 && (id == 1 || commit > 4));
                        assert!(kept_index <= 4);
                    }
                }
            }
        }
    }

    #[test]
    fn the_entries_of_forks_have_no_leader() {
        let retry = |term| Fork { term, ..west(3) };
        for (last, forks, led_era) in [
            (2, vec![], 0),
            (ERA_1, vec![west(1)], 0),
            (ERA_1 + 1, vec![west(1)], 1),
            (ERA_3, vec![west(1), retry(ERA_1)], 0),
            (ERA_3, vec![west(1), retry(ERA_1 + 1)], 1),
        ] {
            let node = node(4, 3, &[last], 0).with(|it| it.regions.forks = forks.clone());
            assert_eq!(node.standpoint().last_led().term.era(), led_era, "{last}");
        }
    }
}
