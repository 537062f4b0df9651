//! The timers of campaigns, and the answers during a large frame.
//!
//! Each scenario asserts that the damage occurs if and only if its mistake is switched on.

use std::collections::VecDeque;

use buggify::{Canary, canary};
use raft::{Config, Envelope, NodeId, Raft, ReadToken, Recovered, Role, Term, TimeoutNow, WriteId};

use crate::canaries::scenarios::group::Group;

/// The longest election timeout of [`Config::new`].
const TIMEOUT_TICKS: u32 = 20;

/// Node 1 stores its vote at once, and the only other voter takes three timeouts.
pub(super) fn slow_voter_elects_nobody() {
    let term = elected_term([0, 3 * TIMEOUT_TICKS]);
    assert_eq!(term.is_none(), canary(Canary::CampaignsNeverBackOff));
}

/// Both disks are equally slow, so the candidate knows how long the other vote takes.
pub(super) fn first_campaign_on_slow_disks_fails() {
    let has_failed = elected_term([2 * TIMEOUT_TICKS; 2]) != Some(Term(1));
    assert_eq!(has_failed, canary(Canary::CampaignsNeverBackOff));
}

/// Node 2 was cut off, and has asked for pre-votes in vain.
pub(super) fn first_campaign_after_a_cut_waits_long() {
    let mut group = Group::led(&[]);
    (0..10 * TIMEOUT_TICKS).for_each(|_| group.with(2, Raft::tick));
    for voter in [3, 4] {
        let grant = raft::RequestPreVoteResponse {
            term: Term(2),
            granted: true,
        };
        group.say(voter, 2, grant);
    }
    assert_eq!(
        outwaits_timeout(&mut group),
        canary(Canary::PreVotesBackOff)
    );
}

/// Node 2 has voted in several campaigns, which all succeeded.
pub(super) fn campaign_after_good_elections_waits_long() {
    let mut group = Group::led(&[]);
    for (term, (old, new)) in (1..).zip([(1, 3), (3, 4), (4, 1)]) {
        group.say(old, new, TimeoutNow { term: Term(term) });
        group.exchange(&[1, 2, 3, 4]);
    }
    group.say(1, 2, TimeoutNow { term: Term(4) });
    assert_eq!(
        outwaits_timeout(&mut group),
        canary(Canary::BackOffNeverEnds)
    );
}

/// The followers answer during a large frame, and then elect node 2. Those answers reach node 1 after a read has begun.
pub(super) fn repeated_answers_confirm_a_stale_read() {
    let mut group = Group::led(&[]);
    for id in [2, 3, 4] {
        group.with(id, Raft::tick);
        group.with(id, |raft| raft.peer_sending(NodeId(1), 1 << 20));
    }
    let delayed = std::mem::take(&mut group.network);
    assert_eq!(delayed.len(), 3);
    group.say(1, 2, TimeoutNow { term: Term(1) });
    group.exchange(&[2, 3, 4]);
    assert!(group.nodes[&NodeId(2)].is_leader());
    let asked = group.with(1, |raft| raft.read_index(ReadToken(1)));
    asked.expect("node 1 believes that it leads");
    for answer in delayed {
        group.say(answer.from.0, 1, answer.message);
    }
    assert_eq!(!group.reads.is_empty(), canary(Canary::RepeatConfirmsRound));
}

/// Returns true if the unanswered campaign of node 2 outlasts the longest election timeout.
fn outwaits_timeout(group: &mut Group) -> bool {
    assert_eq!(group.nodes[&NodeId(2)].role(), Role::Candidate);
    (0..TIMEOUT_TICKS).for_each(|_| group.with(2, Raft::tick));
    group.nodes[&NodeId(2)].role() == Role::Candidate
}

/// Runs two of three voters, whose syncs take these times. Only node 1 campaigns. Returns the term that it wins.
fn elected_term(sync_ticks: [u32; 2]) -> Option<Term> {
    let mut nodes = [1, 2].map(|id| {
        let config = Config::new(NodeId(id), (1..=3).map(NodeId));
        Raft::new(config, Recovered::default()).expect("an empty disk")
    });
    nodes[1].begin_stop();
    let mut disks: [VecDeque<(u32, WriteId, Vec<Envelope>)>; 2] = Default::default();
    let mut network: Vec<Envelope> = Vec::new();
    for now in 0..50 * TIMEOUT_TICKS {
        for ((raft, disk), sync_ticks) in nodes.iter_mut().zip(&mut disks).zip(sync_ticks) {
            let id = raft.config().id;
            for envelope in network.extract_if(.., |it| it.to == id) {
                raft.step(envelope).expect("an honest message");
            }
            raft.tick();
            while let Some(ready) = raft.ready() {
                network.extend(ready.messages);
                let due = |sync| now + u32::from(sync) * sync_ticks;
                disk.extend(
                    ready
                        .persist
                        .map(|it| (due(it.sync), it.write, it.messages)),
                );
            }
            let done_count = disk.iter().take_while(|it| it.0 <= now).count();
            for (_, write, messages) in disk.drain(..done_count) {
                raft.persisted(write);
                network.extend(messages);
            }
            if raft.is_leader() {
                return Some(raft.term());
            }
        }
    }
    None
}

/// A former leader keeps sending small messages, which may arrive in parts too.
#[test]
fn only_the_parts_of_large_messages_are_contact() {
    for (bytes, is_contact) in [(2_000, false), (1 << 20, true)] {
        let mut group = Group::led(&[]);
        for _ in 0..TIMEOUT_TICKS {
            for (id, peer) in [(1, 2), (1, 3), (2, 1)] {
                group.with(id, |raft| raft.peer_sending(NodeId(peer), bytes));
                group.with(id, Raft::tick);
            }
        }
        let has_leader = [1, 2].map(|id| group.nodes[&NodeId(id)].leader().is_some());
        assert_eq!(has_leader, [is_contact; 2]);
    }
}

#[test]
fn the_correct_code_has_the_right_patience() {
    slow_voter_elects_nobody();
    first_campaign_on_slow_disks_fails();
    first_campaign_after_a_cut_waits_long();
    campaign_after_good_elections_waits_long();
    repeated_answers_confirm_a_stale_read();
}
