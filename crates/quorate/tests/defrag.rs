//! A real node returns the memory of deleted keys.

use std::fs;

use harness::{Cluster, Node, Plan, poll, text};
use resp::Value;

/// Writes a thousand keys of 4 kB. Their values differ, so a snapshot does not share them.
const FILL: &str = "for n = ARGV[1], ARGV[1] + 999 do redis.call('set', n, n .. ARGV[2]) end";

/// Keeps every tenth key, and so some of each page.
const THIN: &str = "for n = 0, 19999 do if n % 10 > 0 then redis.call('del', n) end end";

fn number_after(text: &str, name: &str) -> u64 {
    let mut words = text.split_once(name).expect(name).1.split_whitespace();
    words.next().and_then(|it| it.parse().ok()).expect(name)
}

fn status(node: &Node, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.process_id()));
    number_after(&status.expect("the node runs"), name)
}

/// Writes 80 MB, deletes most, calls `then`, and waits for the return of the memory.
fn assert_shrinks(node: &Node, then: impl FnOnce()) {
    let value = "x".repeat(4_000);
    for first in (0..20_000).step_by(1_000) {
        node.ask(&["EVAL", FILL, "0", &first.to_string(), &value]);
    }
    let full_kib = status(node, "RssAnon:");
    node.ask(&["EVAL", THIN, "0"]);
    then();
    poll("the process shrinks", || {
        (status(node, "RssAnon:") + 60_000 < full_kib).then_some(())
    });
    poll("compaction ends", || {
        let info = text(&node.ask(&["INFO"]));
        assert!(number_after(&info, "active_defrag_hits:") > 0);
        (number_after(&info, "active_defrag_running:") == 0).then_some(())
    });
    assert_eq!(node.ask(&["DBSIZE"]).as_integer(), Some(2_000));
    assert_eq!(text(&node.ask(&["GET", "7770"])), format!("7770{value}"));
}

#[test]
fn a_node_with_much_waste_refuses_new_huge_pages() {
    let mut cluster = Cluster::start(&Plan::of(1));
    let id = cluster.leader();
    let node = cluster.node_mut(id);
    node.kill();
    node.set_variables(&[("MIMALLOC_ALLOW_THP".into(), "1".into())]);
    node.start();
    cluster.await_ready(&[id]);
    let node = cluster.node(id);
    let set = |value| {
        assert_eq!(
            text(&node.ask(&["CONFIG", "SET", "activedefrag", value])),
            "OK"
        )
    };
    set("no");
    assert_shrinks(node, || {
        poll("huge pages are off", || {
            (status(node, "THP_enabled:") == 0).then_some(())
        });
        set("yes");
    });
}

#[test]
fn a_node_compacts_by_default() {
    let cluster = Cluster::start(&Plan::of(1));
    assert_shrinks(cluster.node(cluster.leader()), || {});
}

#[test]
fn memory_purge_compacts_without_activedefrag() {
    let cluster = Cluster::start(&Plan::of(1));
    let node = cluster.node(cluster.leader());
    node.ask(&["CONFIG", "SET", "activedefrag", "no"]);
    assert_shrinks(node, || {
        assert_eq!(text(&node.ask(&["MEMORY", "PURGE"])), "OK")
    });
}

#[test]
fn documents_move_although_their_index_shares_them() {
    let cluster = Cluster::start(&Plan::of(1));
    let node = cluster.node(cluster.leader());
    node.ask(&["FT.CREATE", "i", "SCHEMA", "n", "NUMERIC"]);
    let fill = FILL.replace("'set', n,", "'hset', n, 'n', n, 'body',");
    let assert_count = |count: usize| {
        let reply = node.ask(&["FT.SEARCH", "i", "@n:[0 inf]", "LIMIT", "0", "0"]);
        assert_eq!(reply, Value::Array(vec![Value::Integer(count as i64)]));
    };
    for first in (0..20_000).step_by(1_000) {
        node.ask(&["EVAL", &fill, "0", &first.to_string(), &"x".repeat(4_000)]);
        assert_count(first + 1_000);
    }
    let full_kib = status(node, "RssAnon:");
    node.ask(&["EVAL", THIN, "0"]);
    poll("the process shrinks", || {
        (status(node, "RssAnon:") + 60_000 < full_kib).then_some(())
    });
    assert_count(2_000);
}
