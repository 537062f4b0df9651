//! Nodes that run out of disk space or descriptors, and clients that send too much.

use std::hash::{BuildHasher, RandomState};
use std::net::TcpStream;

use harness::{Cluster, Connection, Node, Plan, SmallDisk, output, poll, quorate, text};
use resp::Value;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

const VALUE_BYTES: usize = 50_000;

/// A cluster whose nodes each have a small disk. The nodes end before the disks do.
struct OnSmallDisks {
    cluster: Cluster,
    disks: Vec<SmallDisk>,
    _directory: tempfile::TempDir,
}

fn small_segments(nodes: usize) -> Plan {
    Plan::of(nodes)
        .set("wal-segment-size", "1MiB")
        .set("max-entry-size", "64KiB")
        .set("max-batch-size", "64KiB")
}

fn on_small_disks(
    nodes: usize,
    mount: fn(&std::path::Path) -> Option<SmallDisk>,
) -> Option<OnSmallDisks> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disks = (0..nodes).map(|number| mount(&directory.path().join(number.to_string())));
    let disks = disks.collect::<Option<Vec<_>>>()?;
    let mut cluster = Cluster::start(&small_segments(nodes));
    for (node, disk) in cluster.nodes.iter_mut().zip(&disks) {
        node.set_data_dir(&disk.path.join("data"));
    }
    restart_all(&mut cluster);
    Some(OnSmallDisks {
        cluster,
        disks,
        _directory: directory,
    })
}

fn tmpfs(path: &std::path::Path) -> Option<SmallDisk> {
    SmallDisk::mount(path, "24m")
}

fn restart_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.await_ready(&cluster.ids());
}

/// Returns a random value, which takes its full size in a snapshot.
fn incompressible() -> String {
    let random = RandomState::new();
    let words = (0..VALUE_BYTES / 8).map(|at| random.hash_one(at) & 0x7f7f_7f7f_7f7f_7f7f);
    String::from_utf8(words.flat_map(u64::to_le_bytes).collect()).expect("ASCII")
}

/// Appends to a value. Returns false if a full disk refuses it.
fn grow(connection: &mut Connection, key: &str) -> bool {
    let reply = connection
        .ask(&["APPEND", key, &incompressible()])
        .expect("an answer");
    let is_refused = reply.as_error().is_some();
    assert!(
        !is_refused || text(&reply).starts_with("DISKFULL "),
        "{}",
        text(&reply)
    );
    !is_refused
}

/// Writes more than a snapshot on a full disk can hold, so that no node frees space by itself.
fn write_base(connection: &mut Connection) {
    for number in 0..80 {
        assert!(grow(connection, &format!("base:{number}")));
    }
}

fn full_disks_are_survived_and_left_by_flushall(mut small: OnSmallDisks) {
    let cluster = &mut small.cluster;
    let mut connection = cluster.node(1).connect();
    write_base(&mut connection);
    small
        .disks
        .iter()
        .for_each(SmallDisk::fill_to_the_last_byte);
    let written = (0..1000)
        .take_while(|_| grow(&mut connection, "more"))
        .count();
    assert!(written < 1000, "the disks are full");

    cluster.nodes.iter_mut().for_each(Node::kill);
    small
        .disks
        .iter()
        .for_each(SmallDisk::fill_to_the_last_byte);
    restart_all(cluster);
    assert_eq!(
        cluster.ask_all(&["STRLEN", "more"]),
        Value::Integer((written * VALUE_BYTES) as i64)
    );
    for node in &cluster.nodes {
        assert!(!grow(&mut node.connect(), "more"));
        assert_eq!(
            node.ask(&["DEL", &format!("base:{}", node.id)]),
            Value::Integer(1)
        );
    }

    for request in [
        &["ACL", "SETUSER", "loader", "off"][..],
        &["CONFIG", "SET", "maxmemory", "1gb"],
    ] {
        assert_eq!(text(&cluster.node(1).ask(request)), "OK");
    }

    cluster.node(1).connect().call(&["FLUSHALL"]);
    for node in &cluster.nodes {
        poll("the node has freed its disk", || {
            (node.info()?.fields["aof_last_write_status"] == "ok").then_some(())
        });
    }
    poll("writes are accepted", || {
        grow(&mut cluster.node(1).connect(), "after").then_some(())
    });
    assert_eq!(cluster.ask_all(&["DBSIZE"]), Value::Integer(1));
}

#[test]
fn three_full_disks_allow_a_restart_reads_and_deletions() {
    if let Some(small) = on_small_disks(3, tmpfs) {
        full_disks_are_survived_and_left_by_flushall(small);
    }
}

#[test]
fn a_full_btrfs_allows_a_restart_reads_and_deletions() {
    if let Some(small) = on_small_disks(1, SmallDisk::mount_btrfs) {
        full_disks_are_survived_and_left_by_flushall(small);
    }
}

/// Kills all nodes, and lets another program take their reserves and all other space.
fn take_all_space(small: &mut OnSmallDisks) {
    for (node, disk) in small.cluster.nodes.iter_mut().zip(&small.disks) {
        node.kill();
        let pieces = std::fs::read_dir(node.data_dir().join("reserve"));
        for piece in pieces.into_iter().flatten() {
            std::fs::remove_file(piece.expect("listed").path()).expect("removed");
        }
        disk.fill_to_the_last_byte();
    }
}

#[test]
fn restarts_need_neither_free_space_nor_the_reserve() {
    let Some(mut small) = on_small_disks(2, tmpfs) else {
        return;
    };
    small.cluster.node(1).connect().call(&["SET", "k", "v"]);
    for _ in 0..2 {
        take_all_space(&mut small);
        restart_all(&mut small.cluster);
        assert_eq!(text(&small.cluster.ask_all(&["GET", "k"])), "v");
    }
}

#[test]
fn a_start_on_a_full_btrfs_without_a_reserve_does_not_end() {
    let Some(mut small) = on_small_disks(1, SmallDisk::mount_btrfs) else {
        return;
    };
    small.cluster.node(1).connect().call(&["SET", "k", "v"]);
    take_all_space(&mut small);
    let node = small.cluster.node_mut(1);
    node.start();
    // Btrfs frees some space late, and that may be enough.
    poll("the start waits or succeeds", || {
        (node.log().contains("the start waits") || node.is_ready()).then_some(())
    });
    small.disks[0].free();
    small.cluster.await_ready(&[1]);
    assert_eq!(text(&small.cluster.ask_all(&["GET", "k"])), "v");
}

#[test]
fn a_leader_with_a_full_disk_hands_over_and_later_says_that_it_is_behind() {
    let Some(small) = on_small_disks(3, tmpfs) else {
        return;
    };
    let cluster = &small.cluster;
    write_base(&mut cluster.node(1).connect());
    let full = cluster.leader();
    small.disks[full - 1].fill_to_the_last_byte();
    let mut connection = cluster.node(cluster.others(full)[0]).connect();
    for _ in 0..60 {
        poll("a write is accepted", || {
            grow(&mut connection, "more").then_some(())
        });
    }
    assert_ne!(cluster.leader(), full);
    poll("the full node refuses reads", || {
        text(&cluster.node(full).ask(&["GET", "k"]))
            .starts_with("DISKFULL ")
            .then_some(())
    });
    let (seed, directory) = (
        format!("127.0.0.1:{}", cluster.node(full).port),
        cluster.directory(),
    );
    for [tool, rest] in [["backup", "copy"], ["cli", "incr visits"]] {
        let mut command = quorate();
        command
            .current_dir(directory)
            .args([tool, "--cluster", &seed]);
        let run = output(command.args(rest.split(' ')));
        assert!(run.code == 0 && run.stderr.contains("DISKFULL"), "{run:?}");
    }
    small.disks[full - 1].free();
    cluster.await_ready(&[full]);
    assert_eq!(
        cluster.ask_all(&["STRLEN", "more"]),
        Value::Integer(60 * VALUE_BYTES as i64)
    );
}

fn limit_descriptors(node: &Node, count: u64) {
    let limit = Rlimit {
        current: Some(count),
        maximum: Some(256),
    };
    let process = Pid::from_raw(node.process_id() as i32).expect("a child");
    prlimit(Some(process), Resource::Nofile, limit).expect("a limit of our own child");
}

#[test]
fn idle_connections_leave_the_log_its_descriptors() {
    let ports = harness::free_ports(2);
    let plan = small_segments(1)
        .set("peer-bind", &format!("127.0.0.1:{}", ports[0]))
        .set("admin-bind", &format!("127.0.0.1:{}", ports[1]));
    let cluster = Cluster::start(&plan);
    let node = cluster.node(1);
    let mut connection = node.connect();
    connection.call(&["PING"]);
    limit_descriptors(node, 100);
    let idle = [node.port, ports[0], ports[1]].repeat(100).into_iter();
    let idle: Vec<_> = idle
        .map(|port| TcpStream::connect(("127.0.0.1", port)).expect("the backlog has room"))
        .collect();
    write_base(&mut connection);
    assert!(!node.log().contains("cannot open a file"));
    poll("maxclients follows the limit", || {
        let reply = connection
            .ask(&["CONFIG", "SET", "maxclients", "5000"])
            .expect("an answer");
        text(&reply)
            .contains("not able to handle the specified number of clients")
            .then_some(())
    });
    drop(idle);
    cluster.await_ready(&[1]);
}

#[test]
fn a_log_without_descriptors_waits_for_them() {
    let cluster = Cluster::start(&small_segments(1).set("request-timeout", "30s"));
    let node = cluster.node(1);
    let mut connection = node.connect();
    connection.call(&["PING"]);
    limit_descriptors(node, 3);
    std::thread::scope(|scope| {
        scope.spawn(|| write_base(&mut connection));
        poll("the log says what it lacks", || {
            node.log().contains("cannot open a file").then_some(())
        });
        limit_descriptors(node, 256);
    });
    assert_eq!(connection.call(&["DBSIZE"]), Value::Integer(80));
    assert!(!node.log().contains("the disk is full"));
}

#[test]
fn a_value_above_the_usual_limit_reaches_all_nodes() {
    const BYTES: usize = 65 << 20;
    let plan = Plan::of(2)
        .set("max-entry-size", "66MiB")
        .set("election-timeout", "3s")
        .set("request-timeout", "30s");
    let cluster = Cluster::start(&plan);
    let follower = cluster.node(cluster.others(cluster.leader())[0]);
    poll("the feature level is raised", || {
        follower.ask(&["SADD", "level", "2"]).as_integer()
    });
    let reply = follower
        .connect()
        .ask(&["SET", "large", &"x".repeat(BYTES)]);
    assert_eq!(text(&reply.expect("an answer")), "OK");
    assert_eq!(
        cluster.ask_all(&["STRLEN", "large"]),
        Value::Integer(BYTES as i64)
    );
}

#[test]
fn a_request_is_refused_by_its_announced_length() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut connection = cluster.node(1).connect();
    let head = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$400000000\r\n";
    connection.send(head).expect("sent");
    let reply = text(&connection.receive().expect("an answer before the value"));
    assert!(reply.contains("more than max-entry-size"), "{reply}");
}

/// Returns a number from the kernel's description of a node.
fn process_status(node: &Node, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process_id()));
    let status = status.expect("our own child");
    let (_, rest) = status.split_once(name).expect("a field");
    let word = rest.split_whitespace().next();
    word.and_then(|word| word.parse().ok()).expect("a number")
}

#[test]
fn an_idle_node_returns_the_memory_of_a_large_reply() {
    let cluster = Cluster::start(&Plan::of(1));
    let node = cluster.node(1);
    node.ask(&["SETRANGE", "k", "64000000", "x"]);
    assert_eq!(text(&node.ask(&["GET", "k"])).len(), 64_000_001);
    poll("the memory is returned", || {
        (process_status(node, "VmRSS:") + 50_000 < process_status(node, "VmHWM:")).then_some(())
    });
}

#[test]
fn a_memory_limit_refuses_writes_on_every_node_and_allows_deletions() {
    let cluster = Cluster::start(&Plan::of(2));
    let mut connection = cluster.node(1).connect();
    assert!(grow(&mut connection, "k"));
    poll("the feature level allows a limit", || {
        let reply = connection.ask(&["CONFIG", "SET", "maxmemory", "20kb"]);
        reply.expect("an answer").is_ok().then_some(())
    });
    for node in &cluster.nodes {
        let reply = text(&node.ask(&["SET", "more", "v"]));
        assert!(reply.starts_with("OOM "), "{reply}");
    }
    assert_eq!(connection.call(&["DEL", "k"]), Value::Integer(1));
    connection.call(&["SET", "more", "v"]);
}
