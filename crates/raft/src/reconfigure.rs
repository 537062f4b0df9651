//! The leader's side of a membership change (thesis, chapter 4; paper, section 6).
//!
//! ```text
//!              propose                  commit
//!   {1 2 3} ------------> one voter:  -------> done
//!              |
//!              +--------> several:    -------> leave, by the  -------> done
//!                         joint                leader itself
//! ```
//!
//! 1. `propose_membership` checks the change. No other change may be in progress, new voters must
//!    be reachable and caught up, and the new configuration must have a reachable quorum.
//! 2. `append_conf` puts it in force at once. The leader replicates to the new members and counts
//!    all quorums by the new configuration. This is safe because old and new majorities overlap. A
//!    leader that is no longer a voter does not count itself.
//! 3. `drive_membership` finishes it. It leaves a committed joint configuration, forgets removed
//!    members, and makes a demoted leader resign.
//!
//! If the leader dies before the change commits, the next leader either has the entry and
//! continues, or lacks it and the change is lost.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::conf_change::{ConfChange, MembershipChange};
use crate::error::MembershipError;
use crate::membership::ConfState;
use crate::progress::{Leaving, Progress};
use crate::quorum;
use crate::raft::{Leader, Raft, State};
use crate::types::{Entry, EntryId, EntryKind, LogIndex, NodeId, Session};

impl Raft {
    /// The configuration in force: the latest in the log, committed or not.
    pub fn conf(&self) -> &ConfState {
        self.confs.latest()
    }

    /// Returns the latest committed configuration and its index. The index is 0 for the initial
    /// configuration, and the log's base for one from a snapshot.
    pub fn conf_committed(&self) -> (LogIndex, &ConfState) {
        self.confs.at(self.log.commit())
    }

    /// Returns true if this node leads and has applied an entry of its own term. Then it has applied every
    /// change of members that an earlier leader has committed.
    pub fn knows_all_members(&self) -> bool {
        match &self.state {
            State::Leader(leader) => self.log.applied() >= leader.term_start,
            _ => false,
        }
    }

    /// Appends a membership change, which is in force at once. `context` is stored in the entry's
    /// [`ConfChange`].
    ///
    /// The change is committed when an entry with the returned id is handed out to be applied. It
    /// is lost if another entry takes that index. If several voters change, the leader later
    /// appends a second entry to leave the joint configuration.
    ///
    /// Fails, and appends nothing, if the change is invalid, dangerous or not possible yet.
    pub fn propose_membership(
        &mut self,
        change: MembershipChange,
        context: Bytes,
    ) -> Result<EntryId, MembershipError> {
        let known_leader = self.leader();
        let State::Leader(leader) = &self.state else {
            return Err(MembershipError::NotLeader {
                leader: known_leader,
            });
        };
        if let Some(transfer) = &leader.transfer {
            return Err(MembershipError::Transferring { to: transfer.to });
        }
        // Only a sole voter still leads with a hung disk. With a second voter it would step down,
        // and the other could not continue alone.
        if self.disk_hangs() {
            let ticks = self.writes.stalled_ticks();
            return Err(MembershipError::DiskHangs { ticks });
        }
        self.refuse_second_change()?;
        let conf = change.apply_to(self.confs.latest())?;
        self.refuse_unready(leader, &conf)?;
        let id = self.append_conf(conf, context);
        self.check();
        Ok(id)
    }

    /// Allows one change at a time, and none before an entry of this term is applied.
    ///
    /// This entry must be committed, because an earlier leader may have left an uncommitted change.
    /// Two changes by two leaders could have disjoint majorities (Ongaro's 2015 correction to the
    /// thesis).
    ///
    /// It must also be applied, because the caller bases a change on its state, such as the ids
    /// already used. After a restart, that state may lag far behind the commit index.
    fn refuse_second_change(&self) -> Result<(), MembershipError> {
        let commit = self.log.commit();
        if !self.knows_all_members() {
            return Err(MembershipError::NewLeader { term: self.term });
        }
        let index = self.confs.latest_index();
        if index > commit || self.confs.latest().is_joint() {
            return Err(MembershipError::InProgress { index });
        }
        Ok(())
    }

    /// Checks that new voters are reachable and caught up, and that `next` has a reachable quorum.
    fn refuse_unready(&self, leader: &Leader, next: &ConfState) -> Result<(), MembershipError> {
        let patience = self.config.election_timeout_ticks_min;
        let last = self.log.last().index;
        for id in next.voters.difference(&self.confs.latest().voters).copied() {
            let Some(peer) = leader.progress.get(&id) else {
                return Err(MembershipError::NotALearner { id });
            };
            // The log holds at least the leader's first entry, so a node that replicates has a
            // match index above 0.
            if peer.match_index == LogIndex(0) {
                return Err(MembershipError::NeverHeard { id });
            }
            if peer.quiet_ticks >= patience {
                let ticks = peer.quiet_ticks;
                return Err(MembershipError::Silent { id, ticks });
            }
            let behind = last.0.saturating_sub(peer.match_index.0);
            let most = self.config.promotion_lag_max;
            if behind > most {
                return Err(MembershipError::Behind { id, behind, most });
            }
        }
        let is_there = |voter: NodeId| {
            voter == self.config.id
                || leader
                    .progress
                    .get(&voter)
                    .is_some_and(|peer| peer.quiet_ticks < patience)
        };
        let silent = next.all_voters().find(|&voter| !is_there(voter));
        match silent {
            Some(silent) if !quorum::reached(next, is_there) => {
                Err(MembershipError::QuorumWouldBeLost { silent })
            }
            _ => Ok(()),
        }
    }

    /// Puts the configuration of a received membership entry in force.
    pub(crate) fn take_conf(&mut self, entry: &Entry) {
        if entry.kind == EntryKind::Membership {
            let change =
                ConfChange::decode(&entry.payload).expect("the entry was validated on arrival");
            self.confs.append(entry.id.index, change.conf);
            self.end_lease();
        }
    }

    /// Appends a configuration, which is in force at once.
    pub(crate) fn append_conf(&mut self, conf: ConfState, context: Bytes) -> EntryId {
        let payload = ConfChange {
            conf: conf.clone(),
            context,
        }
        .encode();
        let id = self.append_own(EntryKind::Membership, payload);
        self.confs.append(id.index, conf);
        self.end_lease();
        self.follow_conf();
        // A smaller quorum may already hold more entries.
        self.advance_commit();
        id
    }

    /// Returns a new leader's initial view of the other members, including those whose removal may
    /// be uncommitted.
    pub(crate) fn initial_progress(&self, next_index: LogIndex) -> BTreeMap<NodeId, Progress> {
        let index = self.confs.latest_index();
        let mut all = BTreeMap::new();
        for conf in self.confs.since(self.log.commit()) {
            for node in conf.members() {
                let mut progress = Progress::new(next_index, Session(0));
                let is_leaving = !self.confs.latest().contains(node);
                progress.leaving = is_leaving.then_some(Leaving { index, ticks: 0 });
                all.insert(node, progress);
            }
        }
        all.remove(&self.config.id);
        all
    }

    /// Starts replicating to new members, and marks removed ones as leaving.
    fn follow_conf(&mut self) {
        let (conf, index) = (self.confs.latest(), self.confs.latest_index());
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        leader.note_change(index);
        let mut joining = conf.members();
        joining.remove(&self.config.id);
        for (node, progress) in &mut leader.progress {
            if !joining.contains(node) {
                progress.leaving.get_or_insert(Leaving { index, ticks: 0 });
            } else if progress.leaving.is_none() {
                joining.remove(node);
            }
        }
        for node in joining {
            let progress = Progress::new(index.next(), Session(index.0));
            leader.progress.insert(node, progress);
        }
    }

    /// Advances a membership change. Every leader runs this at every drain, so neither an election
    /// nor a transfer can leave a change half done.
    pub(crate) fn drive_membership(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        leader.drop_departed(self.config.election_timeout_ticks_max);
        let commit = self.log.commit();
        if commit < leader.term_start || commit < self.confs.latest_index() {
            return;
        }
        let conf = self.confs.latest();
        if conf.is_joint() {
            if conf.auto_leave && leader.transfer.is_none() {
                self.append_conf(conf.left(), Bytes::new());
            }
        } else if !conf.is_voter(self.config.id) {
            self.resign();
        }
    }

    /// Gives up leadership once this node's demotion is committed (thesis, section 4.2.2). It first
    /// tries a transfer, which saves an election timeout. If that fails, it steps down.
    fn resign(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        if leader.transfer.is_some() {
            return;
        }
        let was_resigning = std::mem::replace(&mut leader.is_resigning, true);
        if was_resigning || self.transfer_leadership(None).is_err() {
            self.become_follower(self.term, None);
        }
    }
}

impl Leader {
    /// Advances the timers of members whose removal is committed.
    pub(crate) fn tick_leaving(&mut self, commit: LogIndex) {
        for progress in self.progress.values_mut() {
            if let Some(leaving) = &mut progress.leaving
                && leaving.index <= commit
            {
                leaving.ticks = leaving.ticks.saturating_add(1);
            }
        }
    }

    /// Forgets removed members after they have had `ticks` to learn of their removal.
    fn drop_departed(&mut self, ticks: u32) {
        let stays =
            |progress: &Progress| progress.leaving.is_none_or(|leaving| leaving.ticks < ticks);
        self.progress.retain(|_, progress| stays(progress));
    }
}
