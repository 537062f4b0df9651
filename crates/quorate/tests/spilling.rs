//! Real nodes whose data is on their spill disks, also when those disks fail.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use harness::{Cluster, Need, Node, Plan, Reads, encode, lacks, poll, quorate, wait_until};
use resp::Value;

/// The rows of most tests. Each has a list's element, a stream's entry and a string.
const ROWS: Range<usize> = 0..100;

/// Returns nodes that spill all they can, because their memory is less than three reserves.
fn eager(count: usize) -> Plan {
    let plan = Plan::of(count)
        .with_memory(1 << 30)
        .set("memory-reserve", "340mb");
    plan.set("spill", "yes")
}

/// Returns 64 KiB that do not compress.
fn payload(row: usize) -> String {
    static NOISE: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let states = std::iter::successors(Some(1_u64), |it| {
            Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
        });
        states
            .take(64 << 10)
            .map(|it| char::from(b'0' + (it >> 58) as u8))
            .collect()
    });
    format!("{row} {}", *NOISE)
}

fn text(reply: &Value) -> String {
    match reply {
        Value::Integer(number) => number.to_string(),
        reply => harness::text(reply),
    }
}

fn fill(node: &Node, rows: Range<usize>) {
    wait_until("spilling is on", || field(node, "state") != "off");
    let mut connection = node.connect();
    for row in rows {
        let (number, payload) = ((row + 1).to_string(), payload(row));
        assert_eq!(text(&connection.call(&["RPUSH", "list", &payload])), number);
        connection.call(&["XADD", "stream", &number, "job", &payload]);
        connection.call(&["SET", &format!("key:{row}"), &payload]);
    }
}

fn assert_whole(node: &Node, rows: impl Iterator<Item = usize>) {
    let mut connection = node.connect();
    let entry = "return redis.call('xrange', 'stream', ARGV[1] + 1, ARGV[1] + 1)[1][2][2]";
    for row in rows {
        let (index, key) = (row.to_string(), format!("key:{row}"));
        for read in [
            &["LINDEX", "list", &index][..],
            &["GET", &key],
            &["EVAL", entry, "0", &index],
        ] {
            assert!(text(&connection.call(read)) == payload(row), "{read:?}");
        }
    }
}

fn field(node: &Node, name: &str) -> String {
    let (info, start) = (
        text(&node.ask(&["INFO", "memory"])),
        format!("spill_{name}:"),
    );
    let value = info.lines().find_map(|line| line.strip_prefix(&start));
    value.expect("INFO has the field").to_owned()
}

fn await_spilled(node: &Node) {
    wait_until("most data is on disk", || {
        field(node, "disk_bytes").parse::<u64>().unwrap() > 10 << 20
    });
}

fn first_file(node: &Node) -> PathBuf {
    node.data_dir().join("spill/0.spill")
}

fn status(node: &Node) -> String {
    let address = format!("127.0.0.1:{}", node.port);
    let output = quorate()
        .args(["status", "--cluster", &address])
        .output()
        .unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_node_holds_more_than_its_memory_and_starts_with_it() {
    if lacks(Need::Bed) {
        return;
    }
    let plan = Plan::of(1)
        .with_memory(160 << 20)
        .set("memory-reserve", "24mb");
    let mut cluster = Cluster::start(
        &plan
            .set("spill", "yes")
            .set("request-timeout", "60s")
            .for_large_writes(),
    );
    fill(cluster.node(1), ROWS);
    // One small entry brings back more values than fit.
    let mut connection = cluster.node(1).connect();
    connection.set_patience(4 * harness::PATIENCE);
    let set = "return redis.call('set', KEYS[1], ARGV[1]:rep(800))";
    for row in 100..300 {
        let reply = connection.call(&[
            "EVAL",
            set,
            "1",
            &format!("key:{row}"),
            &payload(row)[..999],
        ]);
        assert_eq!(text(&reply), "OK");
    }
    await_spilled(cluster.node(1));
    let script = "for row = 0, 299 do redis.call('setrange', 'key:' .. row, 0, row) end return 1";
    assert_eq!(text(&connection.call(&["EVAL", script, "0"])), "1");
    let refusal = text(&cluster.node(1).ask(&["CONFIG", "SET", "spill", "no"]));
    assert!(refusal.contains("MiB of memory for the data"), "{refusal}");
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    assert_whole(cluster.node(1), ROWS.step_by(9));
    assert_eq!(cluster.node(1).machine().memory_kills(), 0);
    cluster.node(1).ask(&["FLUSHALL"]);
    wait_until("the files are gone", || {
        !first_file(cluster.node(1)).exists()
    });
}

#[test]
fn a_smaller_node_loads_a_snapshot_from_before_the_switch_or_says_why_not() {
    if lacks(Need::Bed) {
        return;
    }
    let plan = Plan::of(1)
        .with_memory(1 << 30)
        .set("memory-reserve", "24mb");
    let mut cluster = Cluster::start(&plan.set("request-timeout", "60s").for_large_writes());
    let push = "for n = 1, 100 do redis.call('rpush', 'list', ARGV[1]:rep(4) .. n) end return 1";
    let mut connection = cluster.node(1).connect();
    connection.set_patience(4 * harness::PATIENCE);
    for row in 0..6 {
        assert_eq!(
            text(&connection.call(&["EVAL", push, "0", &payload(row)])),
            "1"
        );
    }
    wait_until("the snapshot is written", || {
        text(&connection.call(&["SAVE"])) == "OK"
    });
    assert_eq!(
        text(&connection.call(&["CONFIG", "SET", "spill", "yes"])),
        "OK"
    );
    let restart = |cluster: &mut Cluster| {
        cluster.node_mut(1).kill();
        cluster.node(1).machine().limit_memory(128 << 20);
        cluster.node_mut(1).start();
    };

    // A link to nothing keeps the node from creating its spill directory.
    let link = cluster.node(1).data_dir().join("spill");
    cluster.node_mut(1).kill();
    if link.exists() {
        fs::remove_dir_all(&link).unwrap();
    }
    std::os::unix::fs::symlink("missing", &link).unwrap();
    restart(&mut cluster);
    let exit = poll("the node has stopped", || cluster.node_mut(1).exit());
    assert!(
        exit.stderr.contains("does not fit into the memory"),
        "{}",
        exit.stderr
    );

    fs::remove_file(link).unwrap();
    restart(&mut cluster);
    cluster.await_ready(&[1]);
    let job = text(&cluster.node(1).ask(&["LINDEX", "list", "300"]));
    assert!(job == payload(3).repeat(4) + "1");
    assert_eq!(cluster.node(1).machine().memory_kills(), 0);
}

#[test]
fn a_damaged_file_ends_its_node_which_then_starts_whole() {
    if lacks(Need::Bed) {
        return;
    }
    let mut cluster = Cluster::start(&eager(1));
    fill(cluster.node(1), ROWS);
    await_spilled(cluster.node(1));
    let path = first_file(cluster.node(1));
    let mut bytes = fs::read(&path).unwrap();
    bytes.iter_mut().step_by(4_000).for_each(|byte| *byte ^= 1);
    fs::write(&path, bytes).unwrap();
    // A snapshot may find the damage first.
    let reply = harness::Connection::open(cluster.node(1).port)
        .and_then(|mut it| it.ask(&["LRANGE", "list", "0", "-1"]));
    assert!(reply.is_err());
    let exit = poll("the node has stopped", || cluster.node_mut(1).exit());
    assert!(
        exit.stderr.contains("0.spill") && exit.stderr.contains("loses no data"),
        "{}",
        exit.stderr
    );

    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    assert_whole(cluster.node(1), ROWS);
    assert_eq!(field(cluster.node(1), "stalls"), "0");
    let status = status(cluster.node(1));
    assert!(
        status.contains("the spill disk of node 1 has lost a block") && status.contains("ON DISK"),
        "{status}"
    );
}

#[test]
fn a_leader_whose_reads_hang_answers_others_and_hands_over() {
    if lacks(Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&eager(3));
    fill(cluster.node(1), ROWS);
    let id = cluster.leader();
    let (leader, other) = (cluster.node(id), cluster.node(cluster.others(id)[0]));
    await_spilled(leader);
    leader.machine().set_reads(".spill", Reads::Hung);
    let mut reader = leader.connect();
    reader
        .send(
            &[
                encode(&["LRANGE", "list", "20", "60"]),
                encode(&["LLEN", "list"]),
            ]
            .concat(),
        )
        .unwrap();
    wait_until("the read waits", || field(leader, "waits") != "0");
    assert_eq!(text(&leader.ask(&["XLEN", "stream"])), "100");
    wait_until("another node leads", || {
        !text(&other.ask(&["INFO", "raft"])).contains(&format!("raft_leader_id:{id}"))
    });
    wait_until("the status names the disk", || {
        status(other).contains(&format!("spill disk of node {id} does not answer"))
    });
    leader.machine().set_reads(".spill", Reads::Healthy);
    assert!(
        matches!(reader.receive().unwrap(), Value::Array(all) if all.iter().map(text).eq((20..=60).map(payload)))
    );
    assert_eq!(text(&reader.receive().unwrap()), "100");
}

#[test]
fn a_leader_that_slow_reads_leave_behind_hands_over() {
    if lacks(Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&eager(3));
    fill(cluster.node(1), ROWS);
    let id = cluster.leader();
    let (leader, other) = (cluster.node(id), cluster.node(cluster.others(id)[0]));
    await_spilled(leader);
    leader
        .machine()
        .set_reads(".spill", Reads::Slow(Duration::from_millis(500)));
    let script = "for row = 10, 90 do redis.call('lset', 'list', row, 'x') end return 1";
    assert_eq!(text(&other.ask(&["EVAL", script, "0"])), "1");
    wait_until("another node leads", || {
        !text(&other.ask(&["INFO", "raft"])).contains(&format!("raft_leader_id:{id}"))
    });
    leader.machine().set_reads(".spill", Reads::Healthy);
    assert_eq!(text(&leader.ask(&["LINDEX", "list", "90"])), "x");
}

#[test]
fn a_script_that_waits_for_the_disk_makes_no_node_busy() {
    if lacks(Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&eager(1));
    let node = cluster.node(1);
    fill(node, ROWS);
    await_spilled(node);
    assert_eq!(
        text(&node.ask(&["CONFIG", "SET", "busy-reply-threshold", "1000"])),
        "OK"
    );
    node.machine().set_reads(".spill", Reads::Hung);
    let script = "for row = 20, 60 do redis.call('lset', 'list', row, 'x') end return 1";
    let mut writer = node.connect();
    writer.send(&encode(&["EVAL", script, "0"])).unwrap();
    wait_until("the disk has hung beyond the threshold", || {
        field(node, "state") == "hung"
    });
    assert_eq!(text(&node.ask(&["PING"])), "PONG");
    node.machine().set_reads(".spill", Reads::Healthy);
    assert_eq!(text(&writer.receive().unwrap()), "1");
}

#[test]
fn data_stays_in_memory_while_the_disk_fails_and_returns_after_spill_no() {
    if lacks(Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&eager(1));
    let node = cluster.node(1);
    fs::create_dir_all(first_file(node)).unwrap();
    fill(node, ROWS);
    wait_until("the status names the disk", || {
        status(node).contains("spill disk of node 1 takes no writes")
    });
    assert_whole(node, ROWS.step_by(9));
    fs::remove_dir(first_file(node)).unwrap();
    await_spilled(node);
    assert_eq!(text(&node.ask(&["CONFIG", "SET", "spill", "no"])), "OK");
    wait_until("all is in memory", || {
        field(node, "state") == "off" && !first_file(node).exists()
    });
    assert_whole(node, ROWS.step_by(9));
}
