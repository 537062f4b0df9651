//! Orders of Raft messages that random runs seldom produce.
//!
//! Each scenario asserts that the damage occurs if and only if its mistake is switched on.

use buggify::{Canary, canary};
use raft::{
    LogIndex, MembershipChange, NodeId, Raft, ReadToken, RequestVoteResponse, Term, TimeoutNow,
};

use crate::canaries::scenarios::group::Group;

const VOTERS: &[u64] = &[1, 2, 3, 4];

/// Node 1 campaigns for term 3, and receives duplicates of its votes from term 1.
pub(super) fn old_votes_elect_a_leader() {
    let mut group = Group::led(&[]);
    group.elect(2, 1, VOTERS);
    pass_time(&mut group, VOTERS);
    group.say(2, 1, TimeoutNow { term: Term(2) });
    assert_eq!(group.nodes[&NodeId(1)].term(), Term(3));
    for voter in [3, 4] {
        let vote = RequestVoteResponse {
            term: Term(1),
            granted: true,
        };
        group.say(voter, 1, vote);
    }
    assert_eq!(leads(&group, 1), canary(Canary::VoteOfOldTermCounts));
}

/// Node 4 has the highest term and the shortest log when the leader fails. The others need its
/// vote, and can learn its term only from a refused pre-vote.
pub(super) fn no_leader_is_elected() {
    let mut group = Group::led(&[]);
    change(
        &mut group,
        MembershipChange::AddLearner(NodeId(5)),
        &[1, 2, 3],
    );
    group.elect(4, 1, &[4]);
    pass_time(&mut group, &[2, 3, 4]);
    let is_stuck = !leads(&group, 2) && !leads(&group, 3);
    assert_eq!(is_stuck, canary(Canary::LowerTermPreVoteIgnored));
}

/// The leader fails while node 5 replaces node 4. Node 4 alone has the newest log, and needs its
/// own vote for a majority of the old voters.
pub(super) fn outgoing_voter_cannot_win() {
    let mut group = Group::led(&[5]);
    let replace = MembershipChange::Replace {
        old: NodeId(4),
        new: NodeId(5),
    };
    change(&mut group, replace, &[1, 4]);
    assert!(group.nodes[&NodeId(4)].conf().is_joint());
    pass_time(&mut group, &[2, 3, 4, 5]);
    let is_stuck = !(2..=5).any(|id| leads(&group, id));
    assert_eq!(is_stuck, canary(Canary::CandidateOfOldHalfNoSelfVote));
}

pub(super) fn silent_learner_becomes_a_voter() {
    let mut group = Group::led(&[5]);
    pass_time(&mut group, VOTERS);
    let result = group.change(1, MembershipChange::Promote(NodeId(5)));
    assert_eq!(result.is_ok(), canary(Canary::DeadLearnerPromoted));
}

/// An acceptance from node 5 arrives after the node was removed and added again.
pub(super) fn new_member_inherits_a_match_index() {
    let learner = NodeId(5);
    let mut group = Group::led(&[5]);
    group
        .change(1, MembershipChange::RemoveLearner(learner))
        .expect("no other change");
    let append = group.network.iter().find(|envelope| envelope.to == learner);
    let append = append.expect("an append for the learner").message.clone();
    group.exchange(VOTERS);
    change(&mut group, MembershipChange::AddLearner(learner), VOTERS);
    group.say(1, 5, append);
    let acceptance = group.network.pop_back().expect("an acceptance");
    group.say(5, 1, acceptance.message);
    let peers = group.nodes[&NodeId(1)].status().peers;
    let is_counted = peers
        .iter()
        .any(|peer| peer.id == learner && peer.match_index > LogIndex(0));
    assert_eq!(is_counted, canary(Canary::LateAnswerOfOldSession));
}

/// The answers to a round of heartbeats are delayed. Node 2 takes over and commits an entry. Node 1
/// has not heard of that when a second read begins, and then the old answers arrive.
pub(super) fn deposed_leader_serves_a_stale_read() {
    let (first, second) = (ReadToken(1), ReadToken(2));
    let mut group = Group::led(&[]);
    read(&mut group, first);
    for heartbeat in std::mem::take(&mut group.network) {
        group.say(1, heartbeat.to.0, heartbeat.message);
    }
    let delayed = std::mem::take(&mut group.network);
    group.elect(2, 1, &[2, 3, 4]);
    pass_time(&mut group, &[2, 3, 4]);
    assert!(leads(&group, 1) && leads(&group, 2));
    let (&committed, _) = group.committed.last_key_value().expect("an entry");
    read(&mut group, second);
    // The tick gives up the first round and begins another, which reaches nobody.
    group.with(1, Raft::tick);
    for answer in delayed {
        group.say(answer.from.0, 1, answer.message);
    }
    let index_of = |token| group.reads.iter().find(|read| read.0 == token);
    // The first read began before the takeover, so its old index is right.
    assert!(index_of(first).is_some(), "the answers must still count");
    let is_stale = index_of(second).is_some_and(|&(_, index)| index < committed);
    assert_eq!(is_stale, canary(Canary::LateAnswerConfirmsRound));
}

/// Begins a read on node 1.
fn read(group: &mut Group, token: ReadToken) {
    let result = group.with(1, |raft| raft.read_index(token));
    result.expect("node 1 believes that it leads");
}

/// Makes node 1 propose a change that reaches only these nodes.
fn change(group: &mut Group, change: MembershipChange, among: &[u64]) {
    group.change(1, change).expect("no other change");
    group.exchange(among);
}

/// Runs only these nodes for twenty election timeouts.
fn pass_time(group: &mut Group, among: &[u64]) {
    let timeout_ticks = group.nodes[&NodeId(1)].config().election_timeout_ticks_max;
    for _ in 0..20 * timeout_ticks {
        for &id in among {
            group.with(id, Raft::tick);
            group.exchange(among);
        }
    }
}

fn leads(group: &Group, id: u64) -> bool {
    group.nodes[&NodeId(id)].is_leader()
}

#[test]
fn the_correct_code_survives_each_order() {
    old_votes_elect_a_leader();
    no_leader_is_elected();
    outgoing_voter_cannot_win();
    silent_learner_becomes_a_voter();
    new_member_inherits_a_match_index();
    deposed_leader_serves_a_stale_read();
}
