//! The three schedules in which single-member changes lost committed entries, until Ongaro corrected
//! the thesis in 2015. They are played with and without the mistake.
//!
//! In each, node 1 leads term 1 and appends a change that few hear of. Node 2 is elected without it, and
//! changes the members as well. Then node 1 wins again, by a majority that has no node in common with the
//! one that committed node 2's change. The rule that prevents it: no change before an entry of the
//! leader's own term is committed.

use raft::{
    EntryId, Heartbeat, LogIndex, MembershipChange, MembershipError, NodeId, Round, Session, Term,
};

use crate::canaries::scenarios::group::Group;

struct Schedule {
    learners: &'static [u64],
    /// The change of node 1, and the nodes that receive it.
    first: MembershipChange,
    heard_by: &'static [u64],
    /// The change of node 2, and the nodes that commit it.
    second: MembershipChange,
    committed_by: &'static [u64],
    /// The nodes that elect node 1 again.
    again: &'static [u64],
}

fn schedules() -> [Schedule; 3] {
    let promote = |id| MembershipChange::Promote(NodeId(id));
    let demote = |id| MembershipChange::Demote(NodeId(id));
    [
        Schedule {
            learners: &[5],
            first: promote(5),
            heard_by: &[1, 5],
            second: demote(1),
            committed_by: &[2, 3],
            again: &[1, 4, 5],
        },
        Schedule {
            learners: &[5, 6],
            first: promote(5),
            heard_by: &[1, 5],
            second: promote(6),
            committed_by: &[2, 3, 6],
            again: &[1, 4, 5],
        },
        Schedule {
            learners: &[],
            first: demote(4),
            heard_by: &[1],
            second: demote(1),
            committed_by: &[2, 4],
            again: &[1, 3],
        },
    ]
}

impl Schedule {
    /// Plays the schedule up to the change of node 2, and returns its result.
    fn play(&self, group: &mut Group) -> Result<EntryId, MembershipError> {
        group
            .change(1, self.first.clone())
            .expect("nothing is under way");
        group.exchange(self.heard_by);
        group.elect(2, 1, &[2, 3, 4]);
        assert!(group.nodes[&NodeId(2)].is_leader());
        // The leader promotes only a learner that has answered.
        if let MembershipChange::Promote(NodeId(learner)) = self.second {
            group.with(2, |raft| (0..2).for_each(|_| raft.tick()));
            group.exchange(&[2, learner]);
        }
        group.change(2, self.second.clone())
    }

    /// Plays the rest.
    fn finish(&self, group: &mut Group) {
        group.with(2, |raft| (0..2).for_each(|_| raft.tick()));
        group.exchange(self.committed_by);
        let heartbeat = Heartbeat {
            term: Term(2),
            commit: LogIndex(0),
            round: Round(0),
            session: Session(0),
        };
        group.say(2, 1, heartbeat);
        group.elect(1, 2, self.again);
        if group.nodes[&NodeId(1)].is_leader() {
            group.with(1, |raft| (0..2).for_each(|_| raft.tick()));
            group.exchange(self.again);
        }
    }
}

pub(super) fn committed_entry_is_lost() {
    for (number, schedule) in schedules().iter().enumerate() {
        let mut group = Group::led(schedule.learners);
        schedule
            .play(&mut group)
            .unwrap_or_else(|error| panic!("schedule {number}: {error}"));
        schedule.finish(&mut group);
        assert!(group.is_split, "schedule {number}: {:?}", group.committed);
    }
}

#[test]
fn with_the_rule_the_change_waits_and_nothing_is_lost() {
    for (number, schedule) in schedules().iter().enumerate() {
        let mut group = Group::led(schedule.learners);
        let refused = schedule.play(&mut group);
        let expected = MembershipError::NewLeader { term: Term(2) };
        assert_eq!(refused, Err(expected), "schedule {number}");
        // A majority of the old members commits the new term's entry. Node 1 needs one of them.
        group.with(2, |raft| (0..2).for_each(|_| raft.tick()));
        group.exchange(&[2, 3, 4]);
        group
            .change(2, schedule.second.clone())
            .expect("now it is allowed");
        schedule.finish(&mut group);
        assert!(!group.is_split, "schedule {number}: {:?}", group.committed);
        assert!(!group.nodes[&NodeId(1)].is_leader(), "schedule {number}");
    }
}
