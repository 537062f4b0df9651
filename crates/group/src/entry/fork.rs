//! The record of a failover, as the roster stores it.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use raft::{EntryId, NodeId};

/// The point at which one region has continued the log without the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Fork {
    /// The era that begins here.
    pub era: u32,
    /// The term, the index and the time of the last entry before that era.
    pub term: u64,
    pub index: u64,
    pub time_ms: u64,
    /// The last entry that was known to be committed. Every branch has it.
    pub commit: u64,
    /// The members of the continuing region.
    pub kept: BTreeSet<u64>,
    /// Members from this id on have joined in the new era.
    pub next_id: u64,
    /// True if the region had all votes already, so that nothing was lost.
    pub is_retry: bool,
}

impl Fork {
    /// Returns true if a node had its id before this fork, and is not of the continuing region.
    pub fn leaves_behind(&self, id: NodeId) -> bool {
        id.0 < self.next_id && !self.kept.contains(&id.0)
    }
}

/// Returns the fork at which a history leaves the era of an entry.
pub(crate) fn after(forks: &[Fork], entry: EntryId) -> Option<&Fork> {
    forks.iter().find(|it| it.era > entry.term.era())
}

/// Returns true if the history with these forks certainly lacks an entry.
pub(crate) fn abandons(forks: &[Fork], entry: EntryId) -> bool {
    after(forks, entry).is_some_and(|it| entry.index.0 > it.index || entry.term.0 > it.term)
}
