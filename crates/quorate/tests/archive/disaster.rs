//! The two cases for which the archive exists: a wrong write, and the loss of all nodes.

use std::collections::BTreeSet;
use std::fs;

use harness::{Cluster, Node, poll};

use super::writers::{Contents, Writers, journal};
use super::{Store, json, status};

#[test]
fn a_flushall_is_undone_and_a_lost_cluster_returns_from_the_bucket() {
    let Some(store) = Store::start() else { return };
    let mut cluster = Cluster::start(&store.default_plan(3));
    store.await_archived(&cluster);
    // Node 3 serves only the FLUSHALL, so that no other write shares its entry.
    let ports = [1, 2].map(|id| cluster.node(id).port);
    let writers = Writers::start("early", &ports);
    for _ in 0..3 {
        kill_leader(&mut cluster, &writers);
    }
    let before = Contents::before(cluster.node(3), &["FLUSHALL"]);
    kill_leader(&mut cluster, &writers);
    store.await_archived(&cluster);

    let found = store.json("find", &["--command", "flushall"]);
    assert_eq!(
        (&found["user"], &found["node"]),
        (&"default".into(), &3.into())
    );
    let restored = store.restore(&["--before", &found["index"].to_string()]);
    Contents::of(&restored.expect("restored").node).assert_equal(&before);
    let early = writers.stop();
    store.await_archived(&cluster);
    assert_found_once(&store, early.iter().map(|(_, token)| token));

    let writers = Writers::start("late", &ports);
    kill_leader(&mut cluster, &writers);
    let reported_ms = await_reported(&cluster, writers.await_progress());
    cluster.nodes.iter_mut().for_each(Node::kill_begin);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let acknowledged = writers.stop();
    for node in &cluster.nodes {
        fs::remove_dir_all(node.data_dir()).expect("deleted");
    }
    let verified = store.json("verify", &[]);
    assert!(verified["hashes_compared"].as_u64() > Some(0), "{verified}");
    for node in &cluster.nodes {
        let result = store.restore_into(node, &[]);
        assert_eq!(result.code, 0, "{result:?}");
    }
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.await_ready(&cluster.ids());

    let kept: BTreeSet<_> = journal(cluster.node(1)).into_iter().collect();
    let (end, _) = kept.last().expect("some writes");
    for write @ (id @ (time_ms, _), _) in &acknowledged {
        let is_promised = *time_ms < reported_ms || id <= end;
        assert_eq!(
            kept.contains(write),
            is_promised,
            "{write:?}, up to {end:?}"
        );
    }
    // The new cluster archives beside the old one.
    store.await_archived(&cluster);
    let clusters = &store.json("list", &[])["clusters"];
    assert_eq!(clusters.as_array().map(Vec::len), Some(2), "{clusters}");
    assert_eq!(clusters[0]["gaps"], serde_json::json!([]), "{clusters}");
}

/// Kills the leader between writes, and starts it again when another one serves.
fn kill_leader(cluster: &mut Cluster, writers: &Writers) {
    writers.await_progress();
    let leader = cluster.leader();
    cluster.node_mut(leader).kill();
    cluster.leader();
    writers.await_progress();
    cluster.node_mut(leader).start();
    cluster.await_ready(&cluster.ids());
}

/// Waits until the status says that a time after `time_ms` can be restored. Returns that time.
fn await_reported(cluster: &Cluster, time_ms: u64) -> u64 {
    poll("the status reports the writes as archived", || {
        let status = json(&status(cluster, &["--json"]));
        let newest = status["archive"]["restorable"].as_array()?.last()?;
        newest["to_ms"].as_u64().filter(|to_ms| *to_ms > time_ms)
    })
}

/// Checks that `find` shows each acknowledged write once, although leaders have died.
fn assert_found_once<'a>(store: &Store, tokens: impl Iterator<Item = &'a String>) {
    let found = store.tool("find", &["--key", "journal"]);
    let mut seen = BTreeSet::new();
    for line in found.stdout.lines() {
        let (_, rest) = line.split_once("* token ").expect("a write to the journal");
        let (token, _) = rest.split_once(';').expect("a transaction");
        assert!(seen.insert(token), "{token} is shown twice");
    }
    for token in tokens {
        assert!(
            seen.contains(token.as_str()),
            "no {token}: {}",
            found.stderr
        );
    }
}
