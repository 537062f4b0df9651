//! A node names the entry in which it keeps dying.

use std::fs;

use harness::{Cluster, Node, Signal, encode, poll, signal, wait_until};

use super::{find, plan, start_endless_script};

const REPORT: &str = "this node has died";

/// Waits until the node has marked an entry in its file.
fn await_mark(node: &Node, index: u64) {
    wait_until("the entry is marked", || {
        let bytes = fs::read(node.data_dir().join("APPLYING")).unwrap_or_default();
        bytes.get(8..16) == Some(&index.to_le_bytes())
    });
}

/// Starts a node, and waits until it is in the entry again. Returns its log since the start.
fn restart_into(node: &mut Node, index: u64) -> String {
    let before = node.log().len();
    node.start();
    wait_until("the node has started", || {
        node.log()[before..].contains("started")
    });
    await_mark(node, index);
    node.log().split_off(before)
}

#[test]
fn two_deaths_in_one_entry_are_reported_and_stops_are_not() {
    let mut cluster = Cluster::start(&plan(1).set("shutdown-timeout", "100ms"));
    let node = cluster.node_mut(1);
    let _client = start_endless_script(node);
    let (index, time) = find(node.data_dir(), &["--command", "eval"]);
    await_mark(node, index);

    let stops: [fn(&Node); 3] = [
        // A node that replays the script does not know its users yet, and would refuse this.
        |node| drop(node.connect().ask(&["SHUTDOWN", "NOSAVE"])),
        Node::terminate,
        // The second signal ends the process at once.
        |node| {
            node.terminate();
            signal(node.process_id(), Signal::INT);
        },
    ];
    for stop in stops {
        stop(node);
        poll("the node stops", || node.exit());
        restart_into(node, index);
    }
    node.kill();
    restart_into(node, index);
    assert!(!node.log().contains(REPORT));

    node.kill();
    let log = restart_into(node, index);
    let line = log.lines().find(|line| line.contains(REPORT));
    let line = line.unwrap_or_else(|| panic!("{log}"));
    for part in [
        &format!("died 2 times while it applied entry {index} of {time}"),
        // The node's own report of its memory can share the entry.
        "user ann: EVAL \"while true do end\" 0",
        &format!(
            "`quorate recover --before {index} --data-dir {} ",
            node.data_dir().display()
        ),
    ] {
        assert!(line.contains(part), "no {part:?} in {line}");
    }

    // The entry ends, so nothing is left to report.
    node.connect().call(&["SCRIPT", "KILL"]);
    wait_until("the node serves", || node.is_ready());
    node.terminate();
    let before = poll("the node stops", || node.exit()).stderr.len();
    node.start();
    wait_until("the node serves", || node.is_ready());
    assert!(!node.log()[before..].contains(REPORT));
}

#[test]
fn kills_of_a_busy_node_are_not_reported() {
    let mut cluster = Cluster::start(&plan(1));
    let node = cluster.node_mut(1);
    let script = "for i = 1, 1000 do redis.call('incr', 'n') end";
    for _ in 0..4 {
        let mut client = node.connect();
        let requests = encode(&["EVAL", script, "0"]).repeat(50);
        client.send(&requests).expect("sent");
        client.receive().expect("a reply");
        client.send(&requests).expect("sent");
        node.kill();
        node.start();
        wait_until("the node serves", || node.is_ready());
        // A thread samples the node's progress. A kill before its next look would count for the replayed entry.
        wait_until("the replay is noted", || {
            let bytes = fs::read(node.data_dir().join("APPLYING")).unwrap_or_default();
            bytes.get(8..24) == Some(&[0; 16])
        });
    }
    assert!(!node.log().contains(REPORT));
}
