//! Tests that queues stay bounded when a disk hangs, a disk is slow or a link is dead.

use raft::{NodeId, Raft};

use crate::common::{Cluster, Disk};

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

/// Three nodes, led by the first.
fn group(configure: impl Fn(&mut raft::Config)) -> Cluster {
    let mut cluster = Cluster::new(3, configure);
    cluster.tracing = false;
    cluster.input(LEADER, "campaigns", Raft::campaign);
    cluster.settle();
    assert!(cluster.raft(LEADER).is_leader());
    cluster
}

fn heartbeat_intervals(cluster: &mut Cluster, count: u32) {
    for _ in 0..count {
        for id in [LEADER, FOLLOWER, NodeId(3)] {
            cluster.tick(id);
        }
        cluster.settle();
    }
}

/// Followers can commit entries before the leader writes them. Limiting only uncommitted bytes
/// would let those entries fill its memory.
#[test]
fn a_leader_whose_disk_falls_behind_the_followers_refuses_proposals() {
    let mut cluster = group(|config| config.uncommitted_bytes_max = 1000);
    if let Some(node) = cluster.nodes.get_mut(&LEADER) {
        node.disk = Disk::Slow;
    }
    for _ in 0..100 {
        cluster.propose(LEADER, "a proposal");
        cluster.settle();
    }
    let raft = cluster.raft(LEADER);
    assert!(
        raft.commit() == raft.last_index(),
        "the followers commit everything"
    );
    assert!(
        raft.last_index().0 < 20,
        "{} entries are in memory only",
        raft.last_index()
    );
    assert!(cluster.propose(LEADER, "one more").is_none());
    while cluster.node(LEADER).writes_under_way() > 0 {
        cluster.finish_write(LEADER);
    }
    assert!(
        cluster.propose(LEADER, "one more").is_some(),
        "the disk has caught up"
    );
}

#[test]
fn a_leader_awaits_its_disk_only_once_a_follower_has_answered() {
    let mut cluster = group(|_| {});
    for node in cluster.nodes.values_mut() {
        node.disk = Disk::Slow;
    }
    let finish = |cluster: &mut Cluster, id| {
        cluster.finish_write(id);
        cluster.settle();
    };
    cluster.propose(LEADER, "a proposal");
    cluster.settle();
    assert!(!cluster.raft(LEADER).awaits_disk());
    assert!(cluster.raft(FOLLOWER).awaits_disk());

    finish(&mut cluster, FOLLOWER);
    let leader = cluster.raft(LEADER);
    assert!(leader.commit() < leader.last_index() && leader.awaits_disk());

    // No further message will come, and the write still counts against the limit of proposals.
    finish(&mut cluster, NodeId(3));
    let leader = cluster.raft(LEADER);
    assert!(leader.commit() == leader.last_index() && leader.awaits_disk());
}

#[test]
fn a_single_voter_always_awaits_its_disk() {
    let mut cluster = Cluster::new(1, |_| {});
    cluster.input(LEADER, "campaigns", Raft::campaign);
    cluster.settle();
    for node in cluster.nodes.values_mut() {
        node.disk = Disk::Slow;
    }
    assert!(cluster.propose(LEADER, "a proposal").is_some());
    assert!(cluster.raft(LEADER).awaits_disk());
}

/// A large proposal is refused only when a small one would be too.
#[test]
fn a_large_proposal_is_not_starved_by_small_ones() {
    let mut cluster = group(|config| config.uncommitted_bytes_max = 1000);
    if let Some(node) = cluster.nodes.get_mut(&LEADER) {
        node.disk = Disk::Slow;
    }
    assert!(cluster.propose(LEADER, "small").is_some());
    assert!(cluster.propose(LEADER, &"large".repeat(500)).is_some());
    assert!(cluster.propose(LEADER, "small").is_none());
}

/// The leader keeps retrying, but the responses must not pile up behind the follower's disk.
#[test]
fn a_follower_whose_disk_hangs_owes_one_acceptance() {
    let mut cluster = group(|_| {});
    if let Some(node) = cluster.nodes.get_mut(&FOLLOWER) {
        node.disk = Disk::Slow;
    }
    cluster.propose(LEADER, "a proposal");
    heartbeat_intervals(&mut cluster, 100);
    assert!(cluster.raft(LEADER).is_leader());
    assert_eq!(cluster.node(FOLLOWER).writes_under_way(), 1);
    while cluster.node(FOLLOWER).writes_under_way() > 0 {
        cluster.finish_write(FOLLOWER);
    }
    cluster.settle();
    let status = cluster.raft(LEADER).status();
    assert!(
        status
            .peers
            .iter()
            .all(|peer| peer.match_index == status.last.index),
        "{status:?}"
    );
}

/// A follower that hears the leader but cannot reach it retries its read index forever.
#[test]
fn a_follower_that_cannot_reach_the_leader_keeps_one_request() {
    let mut cluster = group(|_| {});
    cluster.cut.push((FOLLOWER, LEADER));
    cluster.read(FOLLOWER, 1);
    heartbeat_intervals(&mut cluster, 100);
    assert_eq!(cluster.raft(FOLLOWER).leader(), Some(LEADER));
    assert_eq!(cluster.raft(FOLLOWER).status().reads_waiting, 1);
    cluster.cut.clear();
    heartbeat_intervals(&mut cluster, 5);
    assert_eq!(cluster.reads.len(), 1, "answered when the link is back");
}
