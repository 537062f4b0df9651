//! Checks requests for membership changes, and proposes them.

use raft::{EntryId, MembershipChange, NodeId};

use crate::entry::features::FeatureLevels;
use crate::entry::roster::{Intent, Roster, RosterEntry};
use crate::group::Group;
use crate::group::refusal::{ChangeRefusal, ID_LEAP_MAX};
use crate::message::PeerMessage;

use super::intents::{intent_to_vote, next_change, set_intent};

/// The numbers of voters and of live voters, which tell how many may still fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Spare {
    voters: usize,
    alive: usize,
}

impl Spare {
    fn majority(self) -> usize {
        self.voters / 2 + 1
    }

    fn count(self) -> isize {
        self.alive as isize - self.majority() as isize
    }
}

impl Group {
    /// Checks a request and begins to carry it out. The error is the client's reply.
    pub fn change_members(&mut self, request: &MemberChange) -> Result<Begun, String> {
        self.begin_request(request).map_err(|it| it.to_string())
    }

    fn begin_request(&mut self, request: &MemberChange) -> Result<Begun, ChangeRefusal> {
        self.must_lead()?;
        match *request {
            MemberChange::Transfer(to) => Ok(match self.begin_transfer(to)? {
                None => Begun::Already(Answer::Done),
                Some(goal) => Begun::Proposed(goal, Answer::Done),
            }),
            _ => self.begin_change(request),
        }
    }

    /// Like [`MemberChange::Transfer`], but a follower passes the request on to its leader.
    pub fn ask_for_transfer(&mut self, to: NodeId) -> Result<Begun, String> {
        let Some(leader) = self.raft.leader().filter(|id| *id != self.config.node) else {
            return self.change_members(&MemberChange::Transfer(to));
        };
        self.send(leader, PeerMessage::AskTransfer(to));
        Ok(Begun::Proposed(Goal::Leads(to), Answer::Done))
    }

    /// Takes a [`PeerMessage::AskTransfer`]. Its sender sees the outcome by itself. It cannot know that a member lags,
    /// so this leader then chooses another.
    pub fn on_ask_transfer(&mut self, from: NodeId, to: NodeId) {
        let to = (self.is_alive(to) && self.copies_promptly(to)).then_some(to);
        if let Err(error) = self.raft.transfer_leadership(to) {
            tracing::warn!("node {} has asked for a failover in vain: {error}", from.0);
        }
    }

    fn begin_transfer(&mut self, to: NodeId) -> Result<Option<Goal>, ChangeRefusal> {
        if to == self.config.node {
            return Ok(None);
        }
        let conf = self.raft.conf();
        if !conf.contains(to) {
            let next_id = self.roster().next_id;
            return Err(unknown_id(self, to, next_id));
        }
        if self.is_standby(to) {
            return Err(ChangeRefusal::SuccessorIsStandby(to.0));
        }
        if !conf.is_voter(to) {
            return Err(ChangeRefusal::SuccessorIsLearner(to.0));
        }
        if (self.members.get(&to)).is_some_and(|it| it.connected && it.stopping.is_some()) {
            return Err(ChangeRefusal::SuccessorStops(to.0));
        }
        if !self.is_alive(to) {
            return Err(ChangeRefusal::SuccessorIsSilent(to.0));
        }
        self.raft.transfer_leadership(Some(to))?;
        Ok(Some(Goal::Leads(to)))
    }

    fn begin_change(&mut self, request: &MemberChange) -> Result<Begun, ChangeRefusal> {
        if let MemberChange::Add { levels, .. } = request
            && let Some(Err(error)) = levels.map(|levels| self.check_levels(levels))
        {
            return Err(error.into());
        }
        if let MemberChange::Add { token, is_join, .. } = request
            && *is_join
            && let Some(id) = self.machine.roster.with_token(*token)
            && self.raft.conf_committed().1.contains(id)
        {
            return Ok(Begun::Already(Answer::Joined(id)));
        }
        self.must_be_settled()?;
        match request {
            MemberChange::Add { .. } => self.begin_add(request),
            MemberChange::Remove { id, force } => self.begin_remove(*id, *force),
            MemberChange::Demote { id, force } => self.begin_demote(*id, *force),
            MemberChange::Promote(id) => self.begin_promote(*id),
            MemberChange::Transfer(_) => Err(ChangeRefusal::Syntax),
        }
    }

    fn begin_add(&mut self, request: &MemberChange) -> Result<Begun, ChangeRefusal> {
        let MemberChange::Add {
            peer_addr,
            id,
            token,
            replaces,
            is_learner,
            is_join,
            levels: _,
        } = request
        else {
            return Err(ChangeRefusal::Syntax);
        };
        if !self.config.serves_peers {
            return Err(ChangeRefusal::NoPeerPort);
        }
        let mut roster = self.own_roster();
        // A replacement may reuse the address of the node that it replaces.
        if let Some(id) = roster.at_address(peer_addr)
            && Some(id) != *replaces
        {
            return self.add_known(id, *is_join, *token);
        }
        let intent = match (replaces, is_learner) {
            (Some(old), _) => self.plan_replacement(*old, &mut roster)?,
            (None, true) => Intent::Stay,
            (None, false) => Intent::Vote,
        };
        let id = new_id(*id, roster.next_id)?;
        let enrolled = RosterEntry {
            peer_addr: peer_addr.clone(),
            token: *token,
            intent,
        };
        roster.members.insert(id, enrolled);
        roster.next_id = id.0 + 1;
        let answer = match is_join {
            true => Answer::Joined(id),
            false => Answer::Id(id),
        };
        let entry = self.propose_change(MembershipChange::AddLearner(id), &roster)?;
        Ok(Begun::Proposed(Goal::Applied(entry), answer))
    }

    /// Returns the intent of a node that replaces `old`. An old voter leaves once the new node has
    /// caught up. An old learner leaves at once, and the new node inherits its intent.
    fn plan_replacement(&self, old: NodeId, roster: &mut Roster) -> Result<Intent, ChangeRefusal> {
        self.must_be_member(old, roster)?;
        if self.is_alive(old) {
            return Err(ChangeRefusal::ReplacedIsAlive(old.0));
        }
        if let Some(new) = roster.replacement_of(old) {
            return Err(ChangeRefusal::ReplacedTwice {
                old: old.0,
                new: new.0,
            });
        }
        let intent = roster.intent(old);
        if intent == Intent::Leave {
            return Err(ChangeRefusal::ReplacedLeaves(old.0));
        }
        if self.raft.conf().is_voter(old) {
            return Ok(Intent::Replace(old));
        }
        set_intent(roster, old, Intent::Leave);
        // The new node's region may have the votes by the time that it has caught up. A standby gives this wish up.
        let has_role_by_region = self.is_standby(old) && !self.region(old).is_empty();
        Ok(match intent {
            Intent::Stay if has_role_by_region => Intent::Vote,
            _ => intent,
        })
    }

    /// Handles a request to add a node at a member's address. If that member was only announced,
    /// this is the expected node, and its token is recorded for future leaders.
    fn add_known(&mut self, id: NodeId, is_join: bool, token: u64) -> Result<Begun, ChangeRefusal> {
        let was_met = self
            .members
            .get(&id)
            .is_some_and(|member| member.connected || member.matched > 0)
            || self.machine.was_ever_active(id);
        let is_expected = self.roster().members.get(&id).is_some_and(|enrolled| {
            enrolled.token == 0 && !was_met && !self.raft.conf().is_voter(id)
        });
        if is_join && is_expected {
            let mut roster = self.own_roster();
            roster.members.entry(id).or_default().token = token;
            let entry = self.propose_change(MembershipChange::Keep, &roster)?;
            return Ok(Begun::Proposed(Goal::Applied(entry), Answer::Joined(id)));
        }
        Err(ChangeRefusal::AddressTaken(id.0))
    }

    fn begin_remove(&mut self, id: NodeId, force: bool) -> Result<Begun, ChangeRefusal> {
        let mut roster = self.own_roster();
        self.must_be_member(id, &roster)?;
        let change = if self.raft.conf().is_voter(id) {
            self.check_fault_tolerance(id, force)?;
            MembershipChange::Demote(id)
        } else if self.can_drain(id) {
            MembershipChange::Keep
        } else {
            roster.members.remove(&id);
            let entry = self.propose_change(MembershipChange::RemoveLearner(id), &roster)?;
            return Ok(Begun::Proposed(Goal::Applied(entry), Answer::Done));
        };
        set_intent(&mut roster, id, Intent::Leave);
        let first = self.propose_change(change, &roster)?;
        // The next leader removes this one, which does not hear of it.
        let goal = match id == self.config.node {
            true => Goal::Applied(first),
            false => Goal::Removed { first, node: id },
        };
        Ok(Begun::Proposed(goal, Answer::Done))
    }

    fn begin_demote(&mut self, id: NodeId, force: bool) -> Result<Begun, ChangeRefusal> {
        let mut roster = self.own_roster();
        self.must_be_member(id, &roster)?;
        if !self.raft.conf().is_voter(id) {
            return Err(ChangeRefusal::DemotedIsLearner(id.0));
        }
        self.check_fault_tolerance(id, force)?;
        set_intent(&mut roster, id, Intent::Stay);
        let entry = self.propose_change(MembershipChange::Demote(id), &roster)?;
        Ok(Begun::Proposed(Goal::Applied(entry), Answer::Done))
    }

    fn begin_promote(&mut self, id: NodeId) -> Result<Begun, ChangeRefusal> {
        let mut roster = self.own_roster();
        self.must_be_member(id, &roster)?;
        if self.raft.conf().is_voter(id) {
            return Ok(Begun::Already(Answer::Done));
        }
        if roster.intent(id) == Intent::Leave {
            return Err(ChangeRefusal::PromotedLeaves(id.0));
        }
        if self.is_standby(id) {
            return Err(ChangeRefusal::PromotedIsStandby(id.0));
        }
        if !self.was_heard(id) {
            return Err(ChangeRefusal::PromotedIsUnheard(id.0));
        }
        let intent = intent_to_vote(&roster, id);
        let Some(change) = next_change(self.raft.conf(), &mut roster, id, intent) else {
            return Ok(Begun::Already(Answer::Done));
        };
        let entry = self.propose_change(change, &roster)?;
        Ok(Begun::Proposed(Goal::Applied(entry), Answer::Done))
    }

    pub(in crate::group) fn must_lead(&self) -> Result<(), ChangeRefusal> {
        match self.raft.is_leader() {
            true => Ok(()),
            false => Err(ChangeRefusal::NotLeader(self.not_leader_error())),
        }
    }

    pub(in crate::group) fn must_be_settled(&self) -> Result<(), ChangeRefusal> {
        self.is_settled()
            .then_some(())
            .ok_or(ChangeRefusal::Unsettled)
    }

    fn must_be_member(&self, id: NodeId, roster: &Roster) -> Result<(), ChangeRefusal> {
        match self.raft.conf().contains(id) {
            true => Ok(()),
            false => Err(unknown_id(self, id, roster.next_id)),
        }
    }

    /// Refuses to take a node's vote if that would leave no room for a failure.
    fn check_fault_tolerance(&self, id: NodeId, force: bool) -> Result<(), ChangeRefusal> {
        let voters = &self.raft.conf().voters;
        if voters.len() == 1 {
            return Err(ChangeRefusal::OnlyVoter(id.0));
        }
        let spare = |without: Option<NodeId>| {
            let left = voters.iter().filter(|voter| Some(**voter) != without);
            let (mut voters, mut alive) = (0, 0);
            for voter in left {
                voters += 1;
                alive += usize::from(self.is_alive(*voter) && self.takes_part(*voter));
            }
            Spare { voters, alive }
        };
        let (before, after) = (spare(None), spare(Some(id)));
        if after.count() < 0 {
            return Err(ChangeRefusal::LosesQuorum {
                alive: after.alive,
                voters: after.voters,
                needed: after.majority(),
            });
        }
        if after.count() < before.count() && after.count() == 0 && !force {
            return Err(ChangeRefusal::NeedsForce { alive: after.alive });
        }
        Ok(())
    }

    /// Returns true if a member is connected and recently heard from. Only meaningful on the
    /// leader.
    pub(in crate::group) fn is_alive(&self, id: NodeId) -> bool {
        let member = self.members.get(&id);
        let is_there = member.is_some_and(|member| member.connected && member.is_alive);
        is_there || id == self.config.node
    }
}

/// The immediate result of a valid request.
pub enum Begun {
    /// The cluster is already in the requested state.
    Already(Answer),
    /// The change is in progress.
    Proposed(Goal, Answer),
}

/// Returns the requested id, or the next free one. Skipped ids are lost forever, so a large jump is
/// refused as a typing error.
fn new_id(wanted: Option<NodeId>, next_id: u64) -> Result<NodeId, ChangeRefusal> {
    let next_id = next_id.max(1);
    let id = wanted.map_or(next_id, |id| id.0);
    if id < next_id {
        return Err(ChangeRefusal::IdUsed { id, next_id });
    }
    if id - next_id > ID_LEAP_MAX {
        return Err(ChangeRefusal::IdLeaps { id, next_id });
    }
    Ok(NodeId(id))
}

/// The event that completes a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// This entry is applied.
    Applied(EntryId),
    /// This entry is applied, and then a second entry removes the node.
    Removed { first: EntryId, node: NodeId },
    /// The second entry of [`Goal::Removed`] is committed.
    Gone(NodeId),
    /// The node leads.
    Leads(NodeId),
}

/// The reply to a successful change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// `OK`.
    Done,
    /// The id of the new node.
    Id(NodeId),
    /// The id, and the details of the cluster for a joining node.
    Joined(NodeId),
}

/// A requested change of the members or of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A new node.
    Add {
        peer_addr: String,
        /// The requested id, or `None` for the next free one.
        id: Option<NodeId>,
        /// The node's join token, or 0 if an operator adds it.
        token: u64,
        /// The member that it replaces.
        replaces: Option<NodeId>,
        /// True if the node should remain a learner.
        is_learner: bool,
        /// True if the node itself asks, and needs the cluster's details in the reply.
        is_join: bool,
        /// The feature levels that it knows, if it has said so.
        levels: Option<FeatureLevels>,
    },
    /// Removes a member.
    Remove {
        id: NodeId,
        /// Allows a change that leaves no room for a failure.
        force: bool,
    },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote {
        id: NodeId,
        /// See [`MemberChange::Remove`].
        force: bool,
    },
    /// Transfers leadership.
    Transfer(NodeId),
}

/// Returns the error for an unknown node id, listing the valid ones.
fn unknown_id(group: &Group, id: NodeId, next_id: u64) -> ChangeRefusal {
    let ids: Vec<String> = group.members.keys().map(|id| id.0.to_string()).collect();
    ChangeRefusal::NoMember {
        id: id.0,
        was_member: id.0 < next_id,
        members: ids.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_rise_and_do_not_leap() {
        assert_eq!(new_id(None, 0), Ok(NodeId(1)));
        assert_eq!(new_id(None, 4), Ok(NodeId(4)));
        assert_eq!(new_id(Some(NodeId(1004)), 4), Ok(NodeId(1004)));
        for (id, said) in [
            (3, "used before"),
            (1005, "choose one up to 1004"),
            (u64::MAX, "far above the next free one, 4"),
        ] {
            let refused = new_id(Some(NodeId(id)), 4)
                .expect_err("refused")
                .to_string();
            assert!(refused.contains(said), "{refused}");
        }
    }
}
