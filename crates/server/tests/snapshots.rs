//! Log compaction, restarts from snapshots, and snapshot transfers, over real sockets and files.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::{Client, Cluster, Node, bulk, config, http_get, ok, options, wait_until};
use resp::Value;
use server::{ServeError, Server};

/// Settings under which a few megabytes of log make several snapshots.
const SMALL: [(&str, &str); 7] = [
    ("wal-segment-size", "256KiB"),
    ("max-entry-size", "64KiB"),
    ("max-batch-size", "32KiB"),
    ("snapshot-log-size-min", "512KiB"),
    ("snapshot-log-percent", "10"),
    ("log-tail-size", "128KiB"),
    ("admin-bind", "127.0.0.1:0"),
];

/// The bound on `wal/` under [`SMALL`] after a compaction: the snapshot threshold, the retained
/// tail, and partial or prepared segments. `tests/real/soak` measures the peak between compactions.
const WAL_BYTES_MAX: u64 = 2 << 20;

#[test]
fn the_log_stays_within_its_bound_and_a_restart_has_everything() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &SMALL);
    let node = Node::start(&config, options());
    let mut client = node.client();
    // 40 000 writes of about 1 KiB: twenty times the bound.
    for round in 0..40 {
        fill(&mut client, round, 1000);
        wait_until("the log is compacted", || {
            bytes_in(&dir.path().join("wal")) <= WAL_BYTES_MAX
        });
    }
    wait_until("several snapshots", || {
        metric(&node, "snapshots_written") >= 3
    });
    let expected = digest(&mut client);
    drop(client);
    node.stop().expect("it stops in order");

    assert!(!files(&dir.path().join("snapshots")).is_empty());
    let node = Node::start(&config, options());
    let mut client = node.client();
    assert_eq!(digest(&mut client), expected);
    assert_eq!(client.call(&["GET", "key:999"]), bulk(&value(39, 999)));
    assert_eq!(client.call(&["DBSIZE"]), Value::Integer(1000));
    assert_eq!(client.call(&["SET", "after", "start"]), ok());
}

#[test]
fn a_snapshot_on_request_is_what_the_next_start_begins_with() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &[("admin-bind", "127.0.0.1:0")]);
    let node = Node::start(&config, options());
    let mut client = node.client();
    fill(&mut client, 0, 100);
    assert_eq!(client.call(&["SAVE"]), ok());
    assert_eq!(files(&dir.path().join("snapshots")).len(), 1);
    // The disk usage of snapshots is reported next to that of the log.
    let held = bytes_in(&dir.path().join("snapshots"));
    assert!(held > 0);
    wait_until("the metrics report the size", || {
        metric(&node, "snapshot_disk_bytes") == held
    });
    wait_until("INFO reports the size", || {
        info_field(&mut client, "snapshot_disk_bytes") == Some(held)
    });
    assert!(info_field(&mut client, "log_disk_bytes") > Some(0));
    assert_eq!(client.call(&["SET", "behind", "it"]), ok());
    let expected = digest(&mut client);
    drop(client);
    node.stop().expect("it stops in order");
    let node = Node::start(&config, options());
    assert_eq!(digest(&mut node.client()), expected);
    assert_eq!(node.client().call(&["GET", "behind"]), bulk("it"));
}

#[test]
fn a_follower_that_was_away_while_the_others_cut_their_logs_is_sent_a_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(dir.path(), &SMALL);
    let mut client = cluster.node(0).client();
    fill(&mut client, 0, 100);
    let away = 2;
    cluster.stop(away);
    let mut client = cluster.node(0).client();
    for round in 1..12 {
        fill(&mut client, round, 1000);
    }
    for index in [0, 1] {
        let node = cluster.node(index);
        wait_until("a snapshot", || metric(node, "snapshots_written") >= 1);
    }
    cluster.restart(away);
    let node = cluster.node(away);
    wait_until("it has received a snapshot", || {
        metric(node, "snapshots_received") >= 1
    });
    let mut late = node.client();
    assert_eq!(late.call(&["GET", "key:999"]), bulk(&value(11, 999)));
    assert_eq!(late.call(&["SET", "from", "the late one"]), ok());
    let expected = digest(&mut client);
    assert_eq!(digest(&mut late), expected);

    // The node restarts from the installed snapshot.
    cluster.stop(away);
    cluster.restart(away);
    let mut late = cluster.node(away).client();
    assert_eq!(late.call(&["GET", "from"]), bulk("the late one"));
    assert_eq!(digest(&mut late), expected);
}

#[test]
fn a_damaged_snapshot_is_passed_over_where_the_log_reaches_back_and_refused_where_not() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &SMALL);
    let node = Node::start(&config, options());
    let mut client = node.client();
    fill(&mut client, 0, 20);
    // With so few entries, the retained tail is the whole log.
    assert_eq!(client.call(&["SAVE"]), ok());
    let expected = digest(&mut client);
    drop(client);
    node.stop().expect("it stops in order");
    let snapshots = dir.path().join("snapshots");
    flip_a_byte(&newest(&snapshots));
    let node = Node::start(&config, options());
    let mut client = node.client();
    assert_eq!(digest(&mut client), expected);
    assert!(
        files(&snapshots)
            .iter()
            .any(|name| name.ends_with(".damaged"))
    );

    // Write enough to compact the log.
    for round in 0..5 {
        fill(&mut client, round, 1000);
    }
    // An automatic snapshot may be in progress.
    client.call_until(&["SAVE"], |reply| *reply == ok());
    drop(client);
    node.stop().expect("it stops in order");
    for name in files(&snapshots) {
        if name.ends_with(".snapshot") {
            flip_a_byte(&snapshots.join(name));
        }
    }
    let before = files(&snapshots);
    let refused = Server::start(&config, options()).expect_err("entries are missing");
    let text = refused.to_string();
    assert!(matches!(refused, ServeError::Snapshot(_)), "{text}");
    assert_eq!(text.lines().count(), 1);
    assert!(
        text.contains("missing") && text.contains("--replace"),
        "{text}"
    );
    assert_eq!(files(&snapshots), before, "a refused start changes nothing");
}

/// The default settings divided by 128. With these proportions the log never reaches back to the
/// previous snapshot.
const BY_DEFAULT: [(&str, &str); 6] = [
    ("wal-segment-size", "512KiB"),
    ("max-entry-size", "64KiB"),
    ("max-batch-size", "32KiB"),
    ("snapshot-log-size-min", "512KiB"),
    ("log-tail-size", "256KiB"),
    ("admin-bind", "127.0.0.1:0"),
];

#[test]
fn a_snapshot_that_rots_while_the_node_runs_is_written_anew_and_the_next_start_has_everything() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &BY_DEFAULT);
    let node = Node::start(&config, options());
    let mut client = node.client();
    for round in 0..4 {
        fill(&mut client, round, 1000);
    }
    // An automatic snapshot may be in progress.
    client.call_until(&["SAVE"], |reply| *reply == ok());
    let expected = digest(&mut client);
    let snapshots = dir.path().join("snapshots");
    let sound = || {
        let names = files(&snapshots);
        let sound = names.into_iter().filter(|name| name.ends_with(".snapshot"));
        sound.collect::<Vec<_>>()
    };
    let kept = sound();
    assert_eq!(kept.len(), 1, "one file is kept: {kept:?}");
    let rotten = snapshots.join(&kept[0]);
    flip_a_byte(&rotten);
    // Metrics lag, so the count of written snapshots may predate the SAVE. Damage is reported after
    // the file is set aside, so any file seen then is new.
    wait_until("the damaged snapshot is found and replaced", || {
        metric(&node, "snapshot_damage_found") == 1 && !sound().is_empty()
    });
    assert!(
        files(&snapshots)
            .iter()
            .any(|name| name.ends_with(".damaged"))
    );
    assert_eq!(sound().len(), 1);
    drop(client);
    node.stop().expect("it stops in order");
    let node = Node::start(&config, options());
    assert_eq!(digest(&mut node.client()), expected);
}

#[test]
fn a_leader_that_finds_its_snapshot_damaged_writes_another_for_the_follower_that_needs_it() {
    let dir = tempfile::tempdir().expect("a directory");
    // Disable scrubbing, so that the sender finds the damage.
    let settings = [SMALL.as_slice(), &[("scrub-bytes-per-second", "0")]].concat();
    let mut cluster = Cluster::start(dir.path(), &settings);
    let mut client = cluster.node(0).client();
    fill(&mut client, 0, 100);
    let away = 2;
    cluster.stop(away);
    let mut client = cluster.node(0).client();
    for round in 1..6 {
        fill(&mut client, round, 1000);
    }
    for index in [0, 1] {
        let mut client = cluster.node(index).client();
        client.call_until(&["SAVE"], |reply| *reply == ok());
        flip_a_byte(&newest(
            &dir.path().join((index + 1).to_string()).join("snapshots"),
        ));
    }
    cluster.restart(away);
    let mut late = cluster.node(away).client();
    assert_eq!(late.call(&["GET", "key:999"]), bulk(&value(5, 999)));
    let damaged = (1..=3).filter(|id| {
        let names = files(&dir.path().join(id.to_string()).join("snapshots"));
        names.iter().any(|name| name.ends_with(".damaged"))
    });
    assert_eq!(damaged.count(), 1, "the sender's file was set aside");
}

#[test]
fn a_compressed_snapshot_counts_with_its_full_size_and_loads_on_several_threads() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &[("admin-bind", "127.0.0.1:0")]);
    let node = Node::start(&config, options());
    let mut client = node.client();
    fill(&mut client, 0, 1000);
    // Each value spans two jobs of the loader, and there are more jobs than it holds at once.
    for key in (0..20).map(|number| format!("long:{number}")) {
        client.call(&["SETRANGE", &key, "1100000", &key]);
    }
    assert_eq!(client.call(&["SAVE"]), ok());
    assert!(bytes_in(&dir.path().join("snapshots")) < 1_000_000);
    assert!(info_field(&mut client, "snapshot_bytes") > Some(22_000_000));
    let expected = client.call(&["DEBUG", "DIGEST"]);
    drop(client);
    node.stop().expect("it stops in order");

    let node = Node::start(&config, options());
    assert_eq!(node.client().call(&["DEBUG", "DIGEST"]), expected);
    wait_until("the loaded size is reported", || {
        metric(&node, "snapshot_uncompressed_bytes") > 22_000_000
    });
    assert!(info_field(&mut node.client(), "snapshot_bytes") > Some(22_000_000));
}

#[test]
fn batches_on_loopback_are_compressed_only_on_request() {
    for setting in ["auto", "yes"] {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = [("admin-bind", "127.0.0.1:0"), ("peer-compression", setting)];
        let cluster = Cluster::start(dir.path(), &settings);
        // Each node either appends or forwards the writes of its client.
        for index in 0..3 {
            let node = cluster.node(index);
            fill(&mut node.client(), index, 1000);
            let read = cluster
                .node((index + 1) % 3)
                .client()
                .call(&["GET", "key:999"]);
            assert_eq!(read, bulk(&value(index, 999)));
            let (mut before, mut after) = (0, 0);
            wait_until("the traffic is reported", || {
                let (_, text) = http_get(node.admin_addr.expect("configured"), "/metrics");
                let sum = |name: &str| -> u64 {
                    let lines = text.lines().filter(|line| line.starts_with(name));
                    lines
                        .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
                        .sum()
                };
                before = sum("quorate_peer_sent_uncompressed_bytes_total");
                after = sum("quorate_peer_sent_bytes_total");
                before > 700_000
            });
            match setting {
                "yes" => assert!(after + 300_000 < before, "{after} of {before}"),
                _ => assert_eq!(after, before),
            }
        }
    }
}

/// Writes `count` keys of about 1 KiB, as one pipeline.
fn fill(client: &mut Client<std::net::TcpStream>, round: usize, count: usize) {
    for number in 0..count {
        client.send(&["SET", &format!("key:{number}"), &value(round, number)]);
    }
    for _ in 0..count {
        assert_eq!(client.receive(), ok());
    }
}

fn value(round: usize, number: usize) -> String {
    format!("{round}:{number}:").repeat(1000 / 8)
}

/// Returns the contents of the keys from [`fill`] and the number of keys.
fn digest(client: &mut Client<std::net::TcpStream>) -> (Value, Value) {
    let keys: Vec<String> = (0..1000).map(|number| format!("key:{number}")).collect();
    let mut request = vec!["MGET"];
    request.extend(keys.iter().map(String::as_str));
    (client.call(&["DBSIZE"]), client.call(&request))
}

fn metric(node: &Node, name: &str) -> u64 {
    let address = node.admin_addr.expect("configured");
    let (_, text) = http_get(address, "/metrics");
    let line = |line: &str| {
        let rest = line.strip_prefix("quorate_")?.strip_prefix(name)?;
        let rest = rest.strip_prefix("_total").unwrap_or(rest);
        rest.strip_prefix(' ')?.trim().parse().ok()
    };
    text.lines().find_map(line).unwrap_or(0)
}

fn info_field(client: &mut Client<std::net::TcpStream>, name: &str) -> Option<u64> {
    let Value::Bulk(info) = client.call(&["INFO", "persistence"]) else {
        panic!("INFO is a text");
    };
    let info = String::from_utf8_lossy(&info).into_owned();
    let mut fields = info.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(field, _)| *field == name)?.1.parse().ok()
}

fn files(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut names: Vec<String> = entries
        .map(|entry| {
            entry
                .expect("a file")
                .file_name()
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    names.sort();
    names
}

fn newest(dir: &Path) -> PathBuf {
    dir.join(files(dir).last().expect("a snapshot"))
}

fn bytes_in(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).expect("a directory");
    // A file may be removed after it is listed.
    entries
        .filter_map(|entry| entry.ok()?.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}

fn flip_a_byte(path: &Path) {
    let mut bytes = fs::read(path).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(path, bytes).expect("written");
}
