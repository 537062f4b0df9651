//! Lets a follower commit the entries that it waits for, which saves it a round trip.
//!
//! Among three voters, the leader's disk and one follower's form a quorum. So the leader *announces*
//! its sync, and the follower commits once its own has ended. Three rules make that safe:
//!
//! 1. The leader announces only durable entries, and only to a voter that forms a quorum with it.
//! 2. The follower commits only a durable entry of the leader's term.
//! 3. Every read index is at least the highest announced index. The follower may have acknowledged
//!    that entry to a client, although the leader has not committed it.
//!
//! Such a commit waits for no holder of a lease, so a leader with leases announces nothing.

use crate::quorum;
use crate::raft::{Leader, Raft, State};
use crate::signal::Body;
use crate::types::{LogIndex, NodeId};

impl Raft {
    /// Tells the leader that `follower` waits for the commit of the last entry, and takes
    /// [signals](crate::Signal).
    pub fn announce_sync_to(&mut self, follower: NodeId) {
        if self.may_announce_to(follower)
            && let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&follower)
        {
            progress.awaited = self.log.last().index;
        }
    }

    /// Announces a sync to the followers that wait for it.
    pub(crate) fn announce_sync(&mut self) {
        let (commit, durable) = (self.log.commit(), self.log.durable());
        let State::Leader(leader) = &self.state else {
            return;
        };
        let waiting = (leader.progress.iter()).filter(|(_, it)| it.awaited > commit);
        for (node, awaited) in Vec::from_iter(waiting.map(|(node, it)| (*node, it.awaited))) {
            let (index, may_announce) = (awaited.min(durable), self.may_announce_to(node));
            let State::Leader(leader) = &mut self.state else {
                return;
            };
            if may_announce && index > commit {
                leader.announced = leader.announced.max(index);
                self.outbox.signal(node, self.term, Body::Synced(index));
            }
            if let Some(progress) = leader.progress.get_mut(&node)
                && index == awaited
            {
                progress.awaited = LogIndex(0);
            }
        }
    }

    fn may_announce_to(&self, follower: NodeId) -> bool {
        let State::Leader(leader) = &self.state else {
            return false;
        };
        let is_of_pair = |voter| voter == self.config.id || voter == follower;
        // Until its first commit, a leader may be bound by the leases of earlier terms.
        self.log.commit() >= leader.term_start
            && !self.has_leases()
            && quorum::reached(self.confs.latest(), is_of_pair)
    }

    pub(crate) fn on_synced(&mut self, index: LogIndex) {
        if let State::Follower(follower) = &mut self.state {
            follower.synced = follower.synced.max(index);
            self.commit_synced();
        }
    }

    /// Commits the entries that the disks of this follower and of its leader both have.
    pub(crate) fn commit_synced(&mut self) {
        if let State::Follower(follower) = &self.state
            && let index = follower.synced.min(self.log.durable())
            && index > self.log.commit()
            && self.log.term(index) == Some(self.term)
        {
            self.log.commit_to(index);
        }
    }
}

impl Leader {
    /// Returns true if a follower waits for the announcement of an uncommitted entry.
    pub(crate) fn owes_announcement(&self, commit: LogIndex) -> bool {
        self.progress.values().any(|it| it.awaited > commit)
    }
}
