//! The status finds a delay in the right part of a request's time. A busy machine only lengthens the parts.

use std::time::Duration;

use harness::{Cluster, Disk, Link, Node, Plan, Shards, encode, output, quorate, text, wait_until};

const DELAY: Duration = Duration::from_millis(100);

fn status(node: &Node, flags: &[&str]) -> String {
    let address = format!("127.0.0.1:{}", node.port);
    output(
        quorate()
            .args(["status", "--cluster", &address])
            .args(flags),
    )
    .stdout
}

fn slow_log(node: &Node) -> String {
    let mut client = node.connect();
    client
        .send(&encode(&["SLOWLOG", "GET", "-1"]))
        .expect("sent");
    String::from_utf8_lossy(&client.receive_with_bytes().expect("a reply").1).into_owned()
}

/// Repeats some work until a part takes over half of the time of each of these requests.
fn await_parts(node: &Node, parts: &[(&str, &str)], mut work: impl FnMut()) {
    wait_until(&format!("the status shows {parts:?}"), || {
        work();
        let json: serde_json::Value =
            serde_json::from_str(&status(node, &["--json"])).expect("JSON");
        let us = |path, part| {
            json.pointer(&format!("{path}/{part}_microseconds"))?
                .as_u64()
        };
        parts
            .iter()
            .all(|(path, part)| us(path, *part).map(|it| it * 2) > us(path, "mean"))
    });
}

/// Lets every node write, until that part shows at each of them.
fn await_writes(cluster: &Cluster, part: &str) {
    let paths = [0, 1, 2].map(|at| format!("/nodes/{at}/request_time/write"));
    await_parts(
        cluster.node(1),
        &paths.each_ref().map(|it| (it.as_str(), part)),
        || {
            cluster.ask_all(&["SET", "victim", "1"]);
        },
    );
    for id in cluster.ids() {
        assert!(!slow_log(cluster.node(id)).contains("victim"));
    }
}

#[test]
fn slow_disks_of_the_followers_show_as_sync() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&Plan::of(3).on_bed());
    for id in cluster.others(cluster.leader()) {
        cluster.node(id).machine().set_disk(Disk::Slow(DELAY));
    }
    await_writes(&cluster, "sync");
    assert!(status(cluster.node(1), &[]).contains("Time of a request"));
}

#[test]
fn slow_links_show_as_network() {
    let cluster = Cluster::start(&Plan::of(3).proxied());
    cluster.network().set_all(Link::CLEAR.delayed(DELAY / 2));
    await_writes(&cluster, "network");
    await_parts(
        cluster.node(1),
        &[("/request_time/read", "network")],
        || {
            cluster.ask_all(&["GET", "victim"]);
        },
    );
}

#[test]
fn a_slow_script_shows_as_execution_and_its_victim_as_queue() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut client = cluster.node(1).connect();
    let parts = [
        ("/request_time/long", "execution"),
        ("/request_time/write", "queue"),
    ];
    await_parts(cluster.node(1), &parts, || {
        let script = encode(&["EVAL", "for i = 1, 3000000 do end return 'done'", "0"]);
        client
            .send(&[script, encode(&["SET", "victim", "1"])].concat())
            .expect("sent");
        assert_eq!(
            [(); 2].map(|()| text(&client.receive().expect("a reply"))),
            ["done", "OK"]
        );
    });
}

#[test]
fn the_relay_shows_slow_links_and_each_shard_logs_its_slow_scripts() {
    let shards = Shards::of(2, &Plan::of(1).proxied());
    let (node, keys) = (shards.node((1, 1)), ["a", "b", "c", "d"]);
    shards.network().set_all(Link::CLEAR.delayed(DELAY));
    await_parts(node, &[("/request_time/relayed", "network")], || {
        for key in keys {
            node.ask(&["SET", key, "victim"]);
        }
    });
    for key in keys {
        node.ask(&["EVAL", "for i = 1, 10000000 do end -- cause", "1", key]);
    }
    for group in 1..=2 {
        let log = slow_log(shards.node((group, 1)));
        assert!(log.contains("cause") && !log.contains("victim"), "{log}");
    }
}
