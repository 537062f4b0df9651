//! A node that finds damage at its start gets a snapshot from a member, or from `quorate wal repair`.

use std::fs;
use std::path::Path;

use harness::{Cluster, Node, Plan, Shards, free_ports, output, poll, quorate, text, wait_until};

use crate::one_history::http_get;

const KEYS: usize = 20;
const REPAIRED: &str = "received a snapshot that covers the damage";

fn value(key: usize) -> String {
    format!("the value of key {key}.")
}

fn write(node: &Node) {
    let mut connection = node.connect();
    for key in 0..KEYS {
        connection.call(&["SET", &key.to_string(), &value(key)]);
    }
}

/// Starts a cluster, and waits until every node has all keys on its disk.
fn filled(plan: &Plan) -> Cluster {
    let cluster = Cluster::start(plan);
    write(cluster.node(1));
    assert_whole(&cluster);
    cluster
        .nodes
        .iter()
        .for_each(|node| await_in_log(node, KEYS - 1));
    cluster
}

fn await_in_log(node: &Node, key: usize) {
    wait_until("the key is in the log", || dump(node).contains(&value(key)));
}

fn dump(node: &Node) -> String {
    output(quorate().args(["wal", "dump"]).arg(node.data_dir())).stdout
}

fn assert_whole(cluster: &Cluster) {
    cluster.await_ready(&cluster.ids());
    for key in 0..KEYS {
        assert_eq!(
            text(&cluster.ask_all(&["GET", &key.to_string()])),
            value(key)
        );
    }
}

fn damage_entry(node: &mut Node, key: usize) {
    node.kill();
    assert!(node.flip_bit_in_log(value(key).as_bytes()));
}

/// Lets a node cut its log behind a snapshot, stops it, and damages that snapshot.
fn damage_snapshot(node: &mut Node) {
    cut_log(node);
    node.kill();
    flip_bit_in_snapshots(node);
}

fn cut_log(node: &Node) {
    node.connect().call(&["SAVE"]);
    wait_until("the log is cut", || {
        dump(node).contains("a snapshot replaces the log")
    });
}

fn flip_bit_in_snapshots(node: &Node) {
    for file in fs::read_dir(node.data_dir().join("snapshots")).expect("a directory") {
        let path = file.expect("a file").path();
        let mut bytes = fs::read(&path).expect("a snapshot");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(path, bytes).expect("written back");
    }
}

#[track_caller]
fn assert_repair(node: &Node, from: &Path, code: i32, says: &str) {
    let ran = output(
        quorate()
            .args(["wal", "repair"])
            .arg(node.data_dir())
            .arg("--from")
            .arg(from),
    );
    assert!(
        ran.code == code && format!("{ran:?}").contains(says),
        "{ran:?}"
    );
}

#[test]
fn one_member_without_a_quorum_repairs_a_log_and_a_snapshot() {
    let mut cluster = filled(&Plan::of(3).set("log-tail-size", "0KiB"));
    damage_snapshot(cluster.node_mut(3));
    damage_entry(cluster.node_mut(2), 5);
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    for is_first in [true, false] {
        for id in [2, 3] {
            cluster.node_mut(id).start();
        }
        assert_whole(&cluster);
        if is_first {
            wait_until("the status names the damage", || {
                let status = output(quorate().args(["status", "--cluster", &address]));
                status.stdout.contains("node 2 has found damaged files")
            });
        }
        cluster.node(2).connect().call(&["SET", "later", "1"]);
        for id in [2, 3] {
            assert_eq!(cluster.node(id).log().matches(REPAIRED).count(), 1);
            cluster.node_mut(id).kill();
        }
    }
}

#[test]
fn a_waiting_node_says_why_and_gives_no_vote_to_a_node_that_lags() {
    let mut cluster = Cluster::of_three();
    cluster.node_mut(3).kill();
    cluster.leader_among(&[1, 2]);
    write(cluster.node(1));
    cluster.node_mut(1).kill();
    damage_entry(cluster.node_mut(2), 5);
    let admin = free_ports(1)[0];
    cluster
        .node_mut(2)
        .set("admin-bind", &format!("127.0.0.1:{admin}"));
    cluster.node_mut(2).start();
    cluster.node_mut(3).start();
    let said = poll("the node says why it waits", || {
        http_get(admin, "/readyz").filter(|it| it.contains("has applied the log only up to"))
    });
    for part in [
        "503",
        "waiting for a member's snapshot",
        "quorate wal repair",
    ] {
        assert!(said.contains(part), "{said}");
    }
    assert!(!cluster.node(2).is_ready());
    assert_eq!(cluster.node(3).info().expect("it runs").leader, None);
    wait_until("it is logged", || {
        cluster.node(2).log().contains("waiting for a member's")
    });

    cluster.node(2).terminate();
    assert_eq!(
        poll("it stops", || cluster.node_mut(2).exit()).code,
        Some(0)
    );
    cluster.node_mut(2).start();
    cluster.node_mut(1).start();
    assert_whole(&cluster);
}

#[test]
fn damage_to_the_last_write_before_a_rest_or_a_stop_is_no_torn_write() {
    let mut cluster = Cluster::of_three();
    for (marker, stops) in [("rested", false), ("stopped", true)] {
        cluster.node_mut(3).kill();
        cluster.leader_among(&[1, 2]);
        // Its zeros give any damage to this value the shape of a torn write.
        let value = marker.to_owned() + &"\0".repeat(1500);
        cluster.node(1).connect().call(&["SET", "bitmap", &value]);
        cluster.node_mut(1).kill();
        if stops {
            cluster.node(2).terminate();
            poll("it stops", || cluster.node_mut(2).exit());
        } else {
            wait_until("the log is sealed", || is_sealed(cluster.node(2), marker));
            cluster.node_mut(2).kill();
        }
        assert!(is_sealed(cluster.node(2), marker));
        assert!(cluster.node(2).flip_bit_in_log(marker.as_bytes()));
        cluster.start_all();
        cluster.await_ready(&cluster.ids());
        assert_eq!(text(&cluster.ask_all(&["GET", "bitmap"])), value);
        assert!(!cluster.node(2).log().contains("cut short by a crash"));
    }
}

/// Returns true if a carry follows the entry with this text.
fn is_sealed(node: &Node, marker: &str) -> bool {
    let path = node.data_dir().join("wal");
    let bytes = fs::read(path.join(wal::format::segment_name(1))).expect("a segment");
    let start = (bytes.windows(marker.len())).position(|it| it == marker.as_bytes());
    // The last four bytes of a header are its kind, its tag, a zero and its end mark.
    let mut ends = bytes[start.expect("the entry")..][..16 << 10].windows(4);
    ends.any(|it| it == [4, 3, 0, 0xd7])
}

#[test]
fn a_node_asks_a_member_that_only_its_lost_entries_name() {
    let peer = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut cluster = Cluster::start(&Plan::of(1).set("peer-bind", &peer));
    let joined = cluster.join(1, &[]);
    cluster.await_ready(&[1, joined]);
    write(cluster.node(joined));
    damage_entry(cluster.node_mut(1), 5);
    cluster.node_mut(1).start();
    assert_whole(&cluster);
}

#[test]
fn a_stop_does_not_wait_for_a_seal_on_a_disk_that_hangs() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let mut cluster = Cluster::start(&Plan::of(1).on_bed());
    let spare = (cluster.node(1).data_dir().join("wal")).join(wal::format::segment_name(2));
    wait_until("the log has prepared its space", || spare.exists());
    write(cluster.node(1));
    cluster.node(1).machine().set_disk(harness::Disk::Hung);
    wait_until("a sync hangs", || {
        cluster.node(1).machine().waiting_calls() > 0
            || is_sealed(cluster.node(1), &value(KEYS - 1))
    });
    cluster.node(1).terminate();
    poll("it stops", || cluster.node_mut(1).exit());
}

#[test]
fn a_removed_node_does_not_wait() {
    let mut cluster = filled(&Plan::of(3));
    damage_entry(cluster.node_mut(3), 5);
    let new = cluster.join(cluster.leader_among(&[1, 2]), &[("replace", "3")]);
    cluster.await_ready(&[new]);
    wait_until("node 3 is removed", || {
        let status = text(&cluster.node(1).ask(&["INFO", "status"]));
        status.contains("member_4") && !status.contains("member_3")
    });
    cluster.node_mut(3).start();
    assert_eq!(
        poll("it stops", || cluster.node_mut(3).exit()).code,
        Some(3)
    );
    assert!(!cluster.node(3).log().contains(REPAIRED));
}

#[test]
fn a_node_of_a_shard_gets_the_snapshot_of_its_own_shard() {
    let mut shards = Shards::of(2, &Plan::of(2));
    write(shards.node((1, 1)));
    let node = shards.node_mut((2, 2));
    let count = node.own_key_count();
    node.kill();
    assert!(count > 1 && node.flip_bit_in_log(b"the value of key"));
    node.start();
    shards.group(2).await_ready(&[1, 2]);
    let node = shards.node((2, 2));
    for key in 0..KEYS {
        assert_eq!(text(&node.ask(&["GET", &key.to_string()])), value(key));
    }
    assert_eq!(node.own_key_count(), count);
    assert!(node.log().contains(REPAIRED));

    shards.node_mut((1, 1)).kill();
    shards.node_mut((2, 2)).kill();
    assert_repair(
        shards.node((2, 2)),
        shards.node((1, 1)).data_dir(),
        2,
        "another cluster or shard",
    );
}

#[test]
fn nodes_that_are_all_damaged_are_repaired_offline() {
    let mut cluster = filled(&Plan::of(3));
    assert_repair(cluster.node(1), cluster.node(2).data_dir(), 2, "in use");
    for (id, key) in [(1, 5), (2, 5), (3, 9)] {
        damage_entry(cluster.node_mut(id), key);
    }
    for (id, from, code, says) in [
        (1, 1, 2, "another node's directory"),
        (1, 2, 1, "entries copied: 0; NOT REPAIRED"),
        (1, 3, 0, "entries copied: 1; the node can start"),
        (1, 3, 0, "entries copied: 0; the node can start"),
        (3, 2, 0, "entries copied: 1; the node can start"),
    ] {
        assert_repair(cluster.node(id), cluster.node(from).data_dir(), code, says);
    }
    cluster.start_all();
    assert_whole(&cluster);
}

#[test]
fn an_offline_repair_copies_a_snapshot_where_entries_do_not_help() {
    let mut cluster = filled(&Plan::of(2).set("log-tail-size", "0KiB"));
    damage_snapshot(cluster.node_mut(1));
    cluster.node(2).connect().call(&["BGSAVE"]);
    wait_until("a snapshot", || {
        cluster.node(2).log().contains("took a snapshot")
    });
    cluster.node_mut(2).kill();
    assert_repair(
        cluster.node(1),
        cluster.node(2).data_dir(),
        0,
        "copied the snapshot",
    );
    cluster.start_all();
    assert_whole(&cluster);
    assert!(!cluster.node(1).log().contains(REPAIRED));
}

#[test]
fn no_repair_crosses_a_failover_and_the_advice_leads_out() {
    let peer = format!("127.0.0.1:{}", free_ports(1)[0]);
    let plan = Plan::of(1).set("peer-bind", &peer).set("region", "east");
    let mut cluster = Cluster::start(&plan.set("log-tail-size", "0KiB"));
    let tool = |node: &Node, line: &str| {
        let address = format!("127.0.0.1:{}", node.port);
        output(
            quorate()
                .args(line.split(' '))
                .args(["--cluster", &address]),
        )
    };
    let west = cluster.join(1, &[("region", "west")]);
    cluster.await_ready(&[west]);
    cut_log(cluster.node(1));
    assert_eq!(tool(cluster.node(1), "status --wait standby").code, 0);
    cluster.node_mut(west).kill();
    cluster.node(1).connect().call(&["SET", "stranded", "1"]);
    cluster.node_mut(1).kill();
    cluster.node_mut(west).start();
    wait_until("the failover", || {
        tool(cluster.node(west), "failover west --yes").code == 0
    });

    let assert_stops = |node: &mut Node, flag: &str, list: &[&str]| {
        flip_bit_in_snapshots(node);
        node.start();
        let exit = poll("the node stops", || node.exit());
        let line = exit.stderr.lines().last().expect("a line");
        assert_eq!(exit.code, Some(2), "{exit:?}");
        assert!(
            line.contains(flag) && line.contains("remove-node 1"),
            "{line}"
        );
        let lost = output(
            quorate()
                .args(["wal", "dump"])
                .args(list)
                .arg(node.data_dir()),
        );
        assert!(
            lost.code == 0 && lost.stdout.contains("SET stranded"),
            "{lost:?}"
        );
    };
    assert_stops(cluster.node_mut(1), "--since", &["--since", "1"]);

    // Without its damage, the node runs and hears that it is superseded.
    flip_bit_in_snapshots(cluster.node(1));
    cluster.node_mut(1).start();
    let dir = cluster.node(1).data_dir().to_owned();
    wait_until("the node is superseded", || {
        output(quorate().args(["wal", "dump", "--lost"]).arg(&dir)).code == 0
    });
    cluster.node_mut(1).kill();
    assert_stops(cluster.node_mut(1), "--lost", &["--lost"]);
    cluster.node_mut(west).kill();
    assert_repair(
        cluster.node(1),
        cluster.node(west).data_dir(),
        1,
        "failover",
    );

    cluster.node_mut(west).start();
    cluster.await_ready(&[west]);
    let removal = tool(cluster.node(west), "remove-node 1");
    assert_eq!(removal.code, 0, "{removal:?}");
    let joined = cluster.join(west, &[("region", "east")]);
    cluster.await_ready(&[joined]);
    assert_eq!(tool(cluster.node(west), "status --wait standby").code, 0);
}
