//! Continues unfinished membership changes on the leader, one at a time.

use raft::{ConfState, MembershipChange, NodeId};

use crate::entry::roster::{Intent, Roster, RosterEntry, is_address};
use crate::group::Group;

/// A member has this many election timeouts to learn of its removal, and to say that it has clients.
const LEAVE_TIMEOUTS: u64 = 2;

impl Group {
    /// As the leader, proposes the next step of a pending change.
    pub(crate) fn advance_intents(&mut self) {
        if !self.raft.is_leader() || !self.changes.rosters.is_settled() {
            self.changes.leaving_since_us = None;
            return;
        }
        let intents = self.machine.roster.members.iter();
        let intents: Vec<(NodeId, Intent)> = intents
            .filter(|(_, enrolled)| enrolled.intent != Intent::Stay)
            .map(|(id, enrolled)| (*id, enrolled.intent))
            .collect();
        if self.is_changing() {
            return;
        }
        if intents.is_empty() {
            self.write_addresses();
            return;
        }
        for (id, intent) in intents {
            if matches!(intent, Intent::Vote | Intent::Replace(_))
                && !(self.holds_membership(id) && self.may_promote(id))
            {
                continue;
            }
            if intent == Intent::Leave && self.awaits_drain(id) {
                continue;
            }
            let conf = self.raft.conf().clone();
            let mut roster = self.own_roster();
            let Some(change) = next_change(&conf, &mut roster, id, intent) else {
                continue;
            };
            tracing::debug!(node = id.0, ?change, "continuing a membership change");
            if self.propose_change(change, &roster).is_ok() {
                return;
            }
        }
    }

    /// Returns true if another member may have clients, and would send them away before its removal.
    pub(super) fn can_drain(&self, id: NodeId) -> bool {
        id != self.config.node
            && self.serves(id)
            && self.members.get(&id).is_some_and(|it| it.is_alive)
    }

    /// Returns true if a leaving member still sends its clients away.
    fn awaits_drain(&mut self, id: NodeId) -> bool {
        let now_us = self.now.mono_us;
        let since_us = *self.changes.leaving_since_us.get_or_insert(now_us);
        let patience_us = LEAVE_TIMEOUTS * self.config.election_timeout_ms * 1_000;
        self.can_drain(id)
            && match self.members.get(&id).and_then(|it| it.stopping) {
                Some(stopping) => stopping.has_waiting_clients,
                None => now_us < since_us + patience_us,
            }
    }

    /// As the leader, records the new addresses that members report in their handshakes.
    fn write_addresses(&mut self) {
        if !self.changes.may_have_moved || !self.raft.knows_all_members() {
            return;
        }
        let mut roster = self.own_roster();
        for (id, member) in &self.members {
            if member.connected && is_address(&member.announced_addr) {
                roster.members.entry(*id).or_default().peer_addr = member.announced_addr.clone();
            }
        }
        let is_moved = |(id, enrolled): (&NodeId, &RosterEntry)| {
            let known = self.roster().address(*id).unwrap_or_default();
            self.raft.conf().contains(*id) && known != enrolled.peer_addr
        };
        if !roster.members.iter().any(is_moved) {
            self.changes.may_have_moved = false;
        } else if self.propose_change(MembershipChange::Keep, &roster).is_ok() {
            tracing::info!("recording the new addresses of members");
        }
    }

    /// Returns true if a learner has the log up to the last change of members, and so all data from before it
    /// joined. Raft's own limit counts entries, and a few of them can take a slow link minutes.
    fn holds_membership(&self, id: NodeId) -> bool {
        let (index, _) = self.raft.conf_committed();
        self.members
            .get(&id)
            .is_some_and(|it| it.matched >= index.0.max(1))
    }

    /// Returns true if a learner holds any of the log. A new learner counts as alive at first and
    /// may lag only slightly. This check prevents its promotion before it has started.
    pub(in crate::group) fn was_heard(&self, id: NodeId) -> bool {
        let member = self.members.get(&id);
        member.is_some_and(|member| member.matched > 0)
    }
}

pub(super) fn set_intent(roster: &mut Roster, id: NodeId, intent: Intent) {
    roster.members.entry(id).or_default().intent = intent;
}

/// Returns the intent of a promoted node. A replacement takes the old voter's seat, or else the dead
/// voter would stay.
pub(super) fn intent_to_vote(roster: &Roster, id: NodeId) -> Intent {
    match roster.intent(id) {
        place @ Intent::Replace(_) => place,
        _ => Intent::Vote,
    }
}

/// Returns the next change towards an intent, if any, and updates `roster` to match.
pub(super) fn next_change(
    conf: &ConfState,
    roster: &mut Roster,
    id: NodeId,
    intent: Intent,
) -> Option<MembershipChange> {
    if !conf.contains(id) {
        return None;
    }
    let votes = conf.is_voter(id);
    match intent {
        Intent::Leave if votes => Some(MembershipChange::Demote(id)),
        Intent::Leave => {
            roster.members.remove(&id);
            Some(MembershipChange::RemoveLearner(id))
        }
        Intent::Vote | Intent::Replace(_) if votes => None,
        Intent::Replace(old) if conf.is_voter(old) => {
            set_intent(roster, id, Intent::Stay);
            set_intent(roster, old, Intent::Leave);
            Some(MembershipChange::Replace { old, new: id })
        }
        Intent::Vote | Intent::Replace(_) => {
            set_intent(roster, id, Intent::Stay);
            if let Intent::Replace(old) = intent
                && conf.contains(old)
            {
                set_intent(roster, old, Intent::Leave);
            }
            Some(MembershipChange::Promote(id))
        }
        Intent::Stay => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_that_is_promoted_takes_the_place_that_it_stands_for() {
        let mut conf = ConfState::of_voters([NodeId(1), NodeId(2), NodeId(3)]);
        conf.learners.insert(NodeId(4));
        let mut roster = Roster::default();
        set_intent(&mut roster, NodeId(4), Intent::Replace(NodeId(3)));
        let intent = intent_to_vote(&roster, NodeId(4));
        let change = next_change(&conf, &mut roster, NodeId(4), intent);
        let (old, new) = (NodeId(3), NodeId(4));
        assert_eq!(change, Some(MembershipChange::Replace { old, new }));
        assert_eq!(roster.intent(old), Intent::Leave);
        assert_eq!(roster.intent(new), Intent::Stay);
        let intent = intent_to_vote(&roster, new);
        let change = next_change(&conf, &mut roster, new, intent);
        assert_eq!(change, Some(MembershipChange::Promote(new)));
    }
}
