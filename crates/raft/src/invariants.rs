//! Invariants that hold between inputs.
//!
//! A violation is a bug in this crate, so the process stops before the damage spreads. A refused
//! message cannot cause one.

use crate::quorum;
use crate::raft::{Leader, Raft, State};
use crate::types::{LogIndex, NodeId};

/// Checks all that can be checked without walking the log.
pub(crate) fn check(raft: &Raft) {
    raft.log.check();
    raft.writes.check();
    let (base, snapshot) = (raft.log.base(), raft.snapshot.last);
    assert!(
        base.index <= snapshot.index && snapshot.index <= raft.log.applied(),
        "positions are out of order: the log begins after {base}, the snapshot ends with \
         {snapshot}, applied {}",
        raft.log.applied()
    );
    let last = raft.log.last();
    assert!(
        last.term <= raft.term,
        "the log ends with {last}, but the term is {}",
        raft.term
    );
    let written = raft.writes.written_promise();
    assert!(
        written.term <= raft.term,
        "{written:?} was written in term {}",
        raft.term
    );
    match &raft.state {
        State::Follower(follower) => {
            assert!(
                follower.leader != Some(raft.config.id),
                "the node follows itself in term {}",
                raft.term
            );
        }
        State::PreCandidate(votes) => {
            assert!(
                !votes.is_empty(),
                "the pre-candidate lacks its own pre-vote"
            );
        }
        State::Candidate(_) => {
            assert!(
                raft.vote == Some(raft.config.id),
                "the candidate voted for {:?}",
                raft.vote
            );
        }
        State::Leader(leader) => check_leader(raft, leader),
    }
}

fn check_leader(raft: &Raft, leader: &Leader) {
    let (id, last) = (raft.config.id, raft.log.last());
    assert!(
        raft.vote == Some(id),
        "the leader voted for {:?}",
        raft.vote
    );
    assert!(
        raft.writes.durable_promise() == raft.promise(),
        "the leader of term {} has the durable promise {:?}",
        raft.term,
        raft.writes.durable_promise()
    );
    assert_eq!(
        last.term, raft.term,
        "the leader has no entry of its own term"
    );
    assert!(
        leader.term_start <= last.index,
        "the term starts after the end of the log"
    );
    assert!(
        !leader.progress.contains_key(&id),
        "the leader lists itself as a follower"
    );
    for progress in leader.progress.values() {
        progress.check(last.index);
        assert!(
            progress.round <= leader.round,
            "a round was answered before it began"
        );
    }
    if let Some(transfer) = &leader.transfer {
        assert!(
            transfer.to != id,
            "the leader transfers leadership to itself"
        );
    }
    let lacks = |node: &NodeId| *node != id && !leader.progress.contains_key(node);
    let unknown = raft.confs.latest().members().into_iter().find(lacks);
    assert!(unknown.is_none(), "the leader does not track {unknown:?}");
    check_commit(raft, leader);
}

/// Checks that an entry committed in this term is durable on a quorum (QuorumLogInv in the Raft
/// proof). The quorum belongs to the configuration at the commit index, or to a later one.
fn check_commit(raft: &Raft, leader: &Leader) {
    let (id, commit) = (raft.config.id, raft.log.commit());
    if commit < leader.term_start {
        return;
    }
    let held = |conf| {
        quorum::reached(conf, |voter| {
            let matched = leader
                .progress
                .get(&voter)
                .map_or(LogIndex(0), |peer| peer.match_index);
            if voter == id {
                raft.log.durable()
            } else {
                matched
            }
        })
    };
    let most = raft.confs.since(commit).map(held).max();
    assert!(
        most >= Some(commit),
        "{commit} is committed, but a quorum holds only {most:?}"
    );
}
