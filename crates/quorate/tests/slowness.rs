//! Narrow links and slow disks cause no election, and a value crosses each link about once.

use std::time::Duration;

use harness::{Cluster, Disk, Link, Node, Plan, Shards, poll, text, wait_until};

use crate::tls::Pki;

/// A value takes three seconds on a narrow link, which outlasts the timeouts of elections and of pings.
const VALUE_BYTES: u64 = 6_000_000;

fn narrow() -> Link {
    Link::CLEAR
        .delayed(Duration::from_millis(35))
        .narrowed(VALUE_BYTES / 3)
}

fn plan() -> Plan {
    Plan::of(3)
        .proxied()
        .for_large_writes()
        .set("peer-compression", "no")
}

fn set_large(node: &Node, key: &str) {
    let value = "v".repeat(VALUE_BYTES as usize);
    assert_eq!(text(&node.ask(&["SET", key, &value])), "OK");
}

fn term(node: &Node) -> u64 {
    poll("INFO", || node.info()).term
}

fn await_equal(cluster: &Cluster) {
    let leader = cluster.node(cluster.leader());
    let commit = poll("INFO", || leader.info()).commit;
    wait_until("all nodes have the log", || {
        (cluster.nodes.iter()).all(|it| it.info().is_some_and(|it| it.applied >= commit))
    });
}

/// Counts the values that fit into some bytes, to the nearest whole one.
fn copies(bytes: u64) -> u64 {
    (bytes + VALUE_BYTES / 2) / VALUE_BYTES
}

/// One follower is down, so that the leader depends on the link that the values fill.
fn send_large_values(plan: &Plan) {
    let mut cluster = Cluster::start(plan);
    await_equal(&cluster);
    let leader = cluster.leader();
    let (follower, late) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let before = term(cluster.node(leader));
    cluster.node_mut(late).kill();
    cluster.network().set_all(narrow());
    set_large(cluster.node(leader), "direct");
    set_large(cluster.node(follower), "forwarded");
    cluster.node_mut(late).start();
    await_equal(&cluster);
    assert_eq!(term(cluster.node(leader)), before);
    // The proxies know a dialler that uses TLS as node 0.
    let received = |to| {
        (0..=3)
            .map(|from| cluster.network().carried_bytes(from, to))
            .sum()
    };
    let carried = [follower, leader, late].map(received).map(copies);
    assert_eq!(carried, [2, 1, 2]);
    assert!(
        !cluster
            .nodes
            .iter()
            .any(|it| it.log().contains("no reply to pings"))
    );
}

#[test]
fn large_values_and_their_backlog_cross_narrow_links_once() {
    send_large_values(&plan());
}

#[test]
fn large_values_cross_narrow_links_once_with_tls() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let pki = Pki::new(directory.path(), "node");
    let plan = plan()
        .set("peer-tls-cert", &pki.cert.to_string_lossy())
        .set("peer-tls-key", &pki.key.to_string_lossy())
        .set("peer-tls-ca", &pki.ca.to_string_lossy());
    send_large_values(&plan);
}

#[test]
fn large_values_cross_narrow_links_between_shards_once() {
    let shards = Shards::of(2, &plan());
    shards.await_rest();
    let terms = || [1, 2].map(|group| term(shards.node((group, 1))));
    let carried = |from, to| {
        let pairs = (1..=3).flat_map(|one| (1..=3).map(move |other| ((from, one), (to, other))));
        let pairs = pairs.map(|(one, other)| (shards.proxy(one), shards.proxy(other)));
        copies(
            pairs
                .map(|(one, other)| shards.network().carried_bytes(one, other))
                .sum(),
        )
    };
    let (before, near) = (terms(), shards.node((1, 1)));
    shards.network().set_all(narrow());
    // Its slot, 15495, belongs to the second shard.
    set_large(near, "a");
    assert_eq!((carried(1, 2), carried(2, 2)), (1, 2), "a lane");
    assert_eq!(text(&near.ask(&["GET", "a"])).len() as u64, VALUE_BYTES);
    assert_eq!(carried(2, 1), 1, "a reply");
    shards.remove(2);
    wait_until("the key has moved", || near.own_key_count() == 1);
    await_equal(shards.group(1));
    assert_eq!((carried(2, 1), carried(1, 1)), (2, 2), "a move");
    assert_eq!(terms(), before);
}

#[test]
fn slow_disks_keep_their_leader_and_elect_the_next() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let mut cluster = Cluster::start(&Plan::of(3).on_bed().set("request-timeout", "20s"));
    await_equal(&cluster);
    let leader = cluster.leader();
    let (before, others) = (term(cluster.node(leader)), cluster.others(leader));
    for node in &cluster.nodes {
        node.machine()
            .set_disk(Disk::Slow(Duration::from_millis(2_100)));
    }
    for id in [leader, others[0]] {
        assert_eq!(text(&cluster.node(id).ask(&["SET", "key", "value"])), "OK");
    }
    assert_eq!(
        (cluster.leader(), term(cluster.node(leader))),
        (leader, before)
    );
    cluster.node_mut(leader).kill();
    let next = cluster.leader_among(&others);
    assert_eq!(text(&cluster.node(next).ask(&["GET", "key"])), "value");
}

#[test]
fn a_transfer_allows_for_slow_disks() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&Plan::of(3).on_bed().set("request-timeout", "20s"));
    await_equal(&cluster);
    let leader = cluster.leader();
    for node in &cluster.nodes {
        node.machine()
            .set_disk(Disk::Slow(Duration::from_millis(1_000)));
    }
    for _ in 0..2 {
        assert_eq!(
            text(&cluster.node(leader).ask(&["SET", "key", "value"])),
            "OK"
        );
    }
    let target = cluster.others(leader)[0];
    let reply = cluster
        .node(leader)
        .ask(&["QUORATE", "TRANSFER", &target.to_string()]);
    assert_eq!((text(&reply).as_str(), cluster.leader()), ("OK", target));
}
