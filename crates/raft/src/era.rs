//! Eras, in which standbys continue the log without its voters.
//!
//! An *era* is the upper half of a term. A membership that is forced onto the log begins a new one, so two branches of
//! the log never share an entry id. Raft's guarantees hold within each era. The caller must force at most one
//! membership in an era, and must drop the messages of other eras.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::membership::ConfState;
use crate::raft::Raft;
use crate::types::{EntryId, NodeId, Term};

impl Term {
    #[inline]
    pub fn era(self) -> u32 {
        (self.0 >> u32::BITS) as u32
    }

    /// Returns the first term of an era. It has no leader.
    pub fn first_of(era: u32) -> Term {
        Term(u64::from(era) << u32::BITS)
    }
}

impl Raft {
    /// Names the learners of the latest configuration that must never delay a commit. They get no lease.
    pub fn set_standbys(&mut self, standbys: BTreeSet<NodeId>) {
        self.standbys = standbys;
    }

    #[inline]
    pub fn standbys(&self) -> &BTreeSet<NodeId> {
        &self.standbys
    }

    /// Leaves the present era for a later one. Does nothing if the node has reached it already.
    pub fn enter_era(&mut self, era: u32) {
        if era > self.term.era() {
            self.become_follower(Term::first_of(era), None);
            self.check();
        }
    }

    /// Appends a configuration without a leader.
    ///
    /// # Panics
    /// Panics if the log already has an entry of this era.
    pub fn force_membership(&mut self, conf: ConfState, context: Bytes) {
        assert!(
            self.is_between_eras(),
            "{} has begun its era",
            self.log.last()
        );
        self.become_follower(self.term, None);
        self.append_conf(conf, context);
        self.check();
    }

    /// Returns true if the log has no entry of the present era.
    #[inline]
    pub fn is_between_eras(&self) -> bool {
        self.log.last().term.era() < self.term.era()
    }

    /// Returns true if the term and the whole log are durable.
    pub fn is_synced(&self) -> bool {
        self.writes.durable_promise() == self.promise()
            && self.log.durable() == self.log.last().index
    }

    /// Returns the last entry that is known to be committed.
    pub fn committed(&self) -> EntryId {
        self.log.id(self.log.commit()).unwrap_or(self.log.base())
    }
}
