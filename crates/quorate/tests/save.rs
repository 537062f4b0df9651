//! `quorate save`, with real processes.

use harness::{Cluster, Node, Output, Plan, Shards, output, quorate, text, wait_until};
use serde_json::{Value, json};

fn run(port: u16, flags: &str) -> Output {
    let mut command = quorate();
    command.args(["save", "-p", &port.to_string()]);
    output(command.args(flags.split_whitespace()))
}

fn number(node: &Node, field: &str) -> u64 {
    let info = text(&node.ask(&["INFO", "raft", "persistence"]));
    let prefix = format!("{field}:");
    let value = info.lines().find_map(|it| it.strip_prefix(&prefix));
    value.and_then(|it| it.parse().ok()).expect(field)
}

#[test]
fn it_outwaits_a_running_snapshot_that_lacks_later_writes() {
    let cluster = Cluster::start(&Plan::of(1).set("snapshot-bytes-per-second", "1MiB"));
    let node = cluster.node(1);
    // The first snapshot takes three seconds.
    for key in 0..30 {
        node.ask(&["SET", &key.to_string(), &format!("{key:10}").repeat(10_000)]);
    }
    node.ask(&["BGSAVE"]);
    node.ask(&["FLUSHALL"]);
    let flushed = number(node, "raft_applied_index");
    let refusal = node.ask(&["SAVE"]);
    let expected = b"ERR Background save already in progress";
    assert_eq!(refusal.as_error(), Some(&expected[..]));

    let saved = run(node.port, "--json");
    assert_eq!(saved.code, 0, "{saved:?}");
    let [index, bytes] = ["snapshot_index", "snapshot_bytes"].map(|it| number(node, it));
    assert!(index >= flushed && bytes < 100_000, "{saved:?}");
    assert_eq!(
        serde_json::from_str::<Value>(&saved.stdout).expect("JSON"),
        json!({"node": 1, "index": index, "bytes": bytes})
    );
}

#[test]
fn it_gives_up_on_a_node_that_falls_silent() {
    let cluster = Cluster::start(&Plan::of(1).set("snapshot-bytes-per-second", "1MiB"));
    let node = cluster.node(1);
    for key in 0..100 {
        node.ask(&["SET", &key.to_string(), &format!("{key:10}").repeat(10_000)]);
    }
    let port = node.port;
    let tool = std::thread::spawn(move || run(port, ""));
    wait_until("the snapshot to begin", || {
        number(node, "rdb_bgsave_in_progress") == 1
    });
    node.freeze();
    let failed = tool.join().expect("the tool's output");
    assert!(
        failed.code == 1 && failed.stderr.contains("no answer from"),
        "{failed:?}"
    );
}

#[test]
fn it_saves_only_its_own_node_of_a_sharded_cluster() {
    let shards = Shards::of(2, &Plan::of(1));
    let (node, other) = (shards.node((2, 1)), shards.node((1, 1)));
    let untouched = number(other, "snapshot_index");
    for port in [node.port, node.direct_port()] {
        for key in ["a", "b", "c", "d"] {
            node.ask(&["INCR", key]);
        }
        let applied = number(node, "raft_applied_index");
        assert!(number(node, "snapshot_index") < applied);
        let saved = run(port, "");
        assert_eq!(saved.code, 0, "{saved:?}");
        assert!(number(node, "snapshot_index") >= applied, "{saved:?}");
    }
    assert_eq!(number(other, "snapshot_index"), untouched);

    let both = format!("{},{}", shards.client_address(1), shards.client_address(2));
    let refused = output(quorate().args(["save", "--cluster", &both]));
    assert!(
        refused.code == 2 && refused.stderr.contains("works on one node"),
        "{refused:?}"
    );
}

#[test]
fn it_needs_no_quorum_and_only_the_rights_that_it_names() {
    let mut cluster = Cluster::start(&Plan::of(2));
    let (node, port) = (cluster.node(1), cluster.node(1).port);
    node.ask(&["ACL", "SETUSER", "saver", "on", ">pw", "+info", "+save"]);
    node.ask(&["ACL", "SETUSER", "reader", "on", ">pw", "+info"]);
    cluster.node_mut(2).kill();

    let refused = run(port, "--user reader --pass pw");
    assert!(
        refused.code == 1 && refused.stderr.contains("ACL SETUSER NAME +info +save\n"),
        "{refused:?}"
    );
    let saved = run(port, "--user saver --pass pw");
    assert_eq!(saved.code, 0, "{saved:?}");
    assert!(number(cluster.node(1), "snapshot_index") > 0);
}
