//! A node whose file system is frozen keeps answering, and keeps the promises of its receipts.

use harness::{Cluster, Disk, Node, Plan, Shards, encode, text, wait_until};

fn field(node: &Node, name: &str) -> String {
    let info = text(&node.ask(&["INFO", "everything"]));
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().to_owned()
}

/// Freezes a node, and waits until its measurement of the free space or another call hangs.
fn freeze(node: &Node) {
    node.machine().set_disk(Disk::Frozen);
    wait_until("a call hangs", || node.machine().waiting_calls() > 0);
}

/// Pops at a frozen node, and watches the list at another.
fn pop_while_frozen(node: &Node, other: &Node, key: &str) {
    other.ask(&["RPUSH", key, "job"]);
    freeze(node);
    let mut worker = node.connect();
    worker.send(&encode(&["BLPOP", key, "0"])).expect("sent");
    wait_until("the node names the cause", || {
        node.log().contains("cannot store the receipt")
    });
    assert_eq!(text(&node.ask(&["PING"])), "PONG");
    other.ask(&["SET", &format!("{{{key}}}later"), "1"]);
    assert_eq!(
        other.ask(&["LLEN", key]),
        resp::Value::Integer(1),
        "the pop left before its receipt"
    );
    node.machine().set_disk(Disk::Healthy);
    assert!(
        worker
            .receive_with_bytes()
            .expect("a reply")
            .1
            .ends_with(b"\njob\r\n")
    );
}

fn plan() -> Plan {
    Plan::of(3).on_bed().set("request-timeout", "60s")
}

#[test]
fn a_pop_waits_for_its_receipt_and_the_node_answers() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&plan());
    let leader = cluster.leader();
    pop_while_frozen(
        cluster.node(cluster.others(leader)[0]),
        cluster.node(leader),
        "jobs",
    );
}

#[test]
fn a_relayed_pop_waits_for_its_receipt() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let shards = Shards::of(2, &Plan::of(1).on_bed().set("request-timeout", "60s"));
    let (node, other) = (shards.node((1, 1)), shards.node((2, 1)));
    let mut direct = harness::Connection::open(other.direct_port()).expect("a direct port");
    let mut keys = (0..100).map(|it| format!("jobs{it}"));
    let key = keys.find(|key| direct.ask(&["LLEN", key]).ok() == Some(resp::Value::Integer(0)));
    pop_while_frozen(node, other, &key.expect("a key of that shard"));
}

#[test]
fn a_popped_element_waits_for_its_receipt() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&plan());
    let id = cluster.others(cluster.leader())[0];
    let (node, others) = (cluster.node(id), cluster.others(id));
    let set_other_disks = |disk| {
        others
            .iter()
            .for_each(|it| cluster.node(*it).machine().set_disk(disk))
    };
    node.ask(&["RPUSH", "jobs", "job"]);
    let last_index = field(node, "raft_last_index");
    set_other_disks(Disk::Hung);
    let mut worker = node.connect();
    worker.send(&encode(&["BLPOP", "jobs", "0"])).expect("sent");
    wait_until("the pop is in the log", || {
        field(node, "raft_last_index") != last_index
    });
    freeze(node);
    set_other_disks(Disk::Healthy);
    wait_until("the reply waits", || {
        node.log().contains("cannot store the receipt")
    });
    assert_eq!(text(&node.ask(&["PING"])), "PONG");
    node.machine().set_disk(Disk::Healthy);
    assert!(
        worker
            .receive_with_bytes()
            .expect("a reply")
            .1
            .ends_with(b"\njob\r\n")
    );
}

#[test]
fn a_restarted_peer_is_admitted_only_after_the_thaw() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let mut cluster = Cluster::start(&plan());
    let [frozen, restarted] = cluster.others(cluster.leader())[..] else {
        panic!("two followers");
    };
    let has_met = |node: &Node| {
        node.log()
            .lines()
            .any(|it| it.contains("peer connected") && it.contains("incarnation=2"))
    };
    freeze(cluster.node(frozen));
    cluster.node_mut(restarted).kill();
    cluster.node_mut(restarted).start();
    cluster.await_ready(&[restarted]);
    let node = cluster.node(frozen);
    assert_eq!(text(&node.ask(&["PING"])), "PONG");
    assert!(!has_met(node));
    node.machine().set_disk(Disk::Healthy);
    wait_until("they meet", || has_met(node));
}
