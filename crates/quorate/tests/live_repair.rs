//! Running nodes find flipped bits in their logs, and repair them from memory.

use harness::{Cluster, Node, Plan, Shards, output, poll, quorate, text, wait_until};

pub(crate) fn await_repairs(node: &Node, count: usize) {
    wait_until("the log is repaired", || {
        node.log().matches("repaired the log").count() == count
    });
}

/// Writes a key whose value is its name, and damages that entry on this node.
pub(crate) fn write_and_damage(node: &Node, key: &str) {
    node.ask(&["SET", key, key]);
    wait_until("the entry is written", || {
        node.flip_bit_in_log(key.as_bytes())
    });
}

fn small_files(nodes: usize) -> Plan {
    Plan::of(nodes)
        .set("wal-segment-size", "128KiB")
        .set("max-entry-size", "16KiB")
        .set("max-batch-size", "16KiB")
}

#[test]
fn all_nodes_of_an_idle_cluster_repair_their_logs_and_say_so() {
    let mut cluster = Cluster::start(&small_files(3));
    let keys = ["first-key", "second-key", "third-key"];
    for (node, key) in cluster.nodes.iter().zip(keys) {
        write_and_damage(node, key);
    }
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    for id in cluster.ids() {
        await_repairs(cluster.node(id), 1);
        wait_until("the status names the repair", || {
            let status = output(quorate().args(["status", "--cluster", &address])).stdout;
            status.contains(&format!(
                "node {id} has found damaged files on its disk, and has repaired its log"
            ))
        });
    }
    for node in &mut cluster.nodes {
        node.kill();
        let report = output(quorate().args(["wal", "verify"]).arg(node.data_dir()));
        assert!(
            report.code == 0 && !report.stdout.contains("is damaged"),
            "{report:?}"
        );
    }
    cluster.start_all();
    cluster.await_ready(&cluster.ids());
    for key in keys {
        assert_eq!(text(&cluster.ask_all(&["GET", key])), key);
    }
}

#[test]
fn a_leader_that_reads_damage_for_its_only_follower_sends_a_snapshot() {
    let mut cluster = Cluster::start(&small_files(3).set("scrub-bytes-per-second", "0"));
    cluster.node_mut(3).kill();
    cluster.leader_among(&[1, 2]);
    cluster.node(1).ask(&["SET", "key", "missed-value"]);
    // A restart empties the cache of entries.
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready(&[1, 2]);
    assert_eq!(text(&cluster.node(1).ask(&["GET", "key"])), "missed-value");
    cluster.node_mut(2).kill();
    // The first entry of the next term cannot commit before the snapshot has arrived.
    wait_until("no node leads", || !cluster.node(1).is_ready());
    assert!(cluster.node(1).flip_bit_in_log(b"missed-value"));
    cluster.node_mut(3).start();
    await_repairs(cluster.node(1), 1);
    cluster.await_ready(&[1, 3]);
    assert_eq!(text(&cluster.node(3).ask(&["GET", "key"])), "missed-value");
    assert!(cluster.node(3).log().contains("caught up by a snapshot"));
}

#[test]
fn a_lone_node_stops_after_its_fourth_repair_and_has_lost_nothing() {
    let mut cluster = Cluster::start(&small_files(1));
    for count in 1..=4 {
        write_and_damage(cluster.node(1), &format!("damaged-{count}"));
        await_repairs(cluster.node(1), count);
    }
    let exit = poll("the node stops", || cluster.node_mut(1).exit());
    assert_eq!(exit.code, Some(1));
    assert!(
        exit.stderr.contains("4th time within an hour"),
        "{}",
        exit.stderr
    );
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    assert_eq!(cluster.node(1).ask(&["DBSIZE"]).as_integer(), Some(4));
}

#[test]
fn each_shard_repairs_its_own_log() {
    let mut shards = Shards::of(2, &Plan::of(1));
    let keys = Vec::from_iter((0..32).map(|number| format!("key-{number}")));
    for key in &keys {
        shards.node((1, 1)).ask(&["SET", key, "damaged-value"]);
    }
    for group in &mut shards.groups {
        assert!(group.node(1).flip_bit_in_log(b"damaged-value"));
        await_repairs(group.node(1), 1);
        group.node_mut(1).kill();
        group.node_mut(1).start();
        group.await_ready(&[1]);
    }
    for key in &keys {
        let value = shards.node((1, 1)).ask(&["GET", key]);
        assert_eq!(text(&value), "damaged-value");
    }
}

#[test]
fn a_deleted_segment_is_replaced() {
    let mut cluster = Cluster::start(&small_files(1));
    let node = cluster.node_mut(1);
    node.ask(&["SET", "key", "value"]);
    let files = node.data_dir().join("wal").read_dir().expect("a log");
    let paths = files.map(|it| it.expect("a name").path());
    let segments = paths.filter(|it| it.extension().is_some_and(|it| it == "wal"));
    std::fs::remove_file(segments.min().expect("a segment")).expect("removed");
    await_repairs(node, 1);
    node.kill();
    cluster.start_all();
    assert_eq!(text(&cluster.ask_all(&["GET", "key"])), "value");
}
