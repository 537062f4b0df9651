//! A node under a real limit of memory. `ulimit -d` needs no privileges, unlike a cgroup.

use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::thread;

use harness::{Cluster, Node, Plan, encode, output, poll, program, quorate, text};
use resp::Value;

const LIMIT_KIB: usize = 400 << 10;

/// Restarts a node under the limit.
fn restart_limited(cluster: &mut Cluster, id: usize) {
    let path = cluster.directory().join("limited");
    let script = format!(
        "#!/bin/sh\nulimit -d {LIMIT_KIB} && exec '{}' \"$@\"\n",
        program().display()
    );
    fs::write(&path, script).expect("a writable directory");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("our own file");
    let node = cluster.node_mut(id);
    node.kill();
    node.set_program(&path);
    node.start();
    cluster.await_ready(&cluster.ids());
}

/// Returns a field of a node's INFO.
fn field(node: &Node, name: &str) -> Option<u64> {
    let info = text(&node.ask(&["INFO", "memory", "status"]));
    let mut lines = info.lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value?.parse().ok()
}

/// Sends a pipeline of writes that take 60 KB each. Together they exceed the limit.
fn fill(gateway: &Node, numbers: Range<usize>) {
    let mut connection = gateway.connect();
    let write = |number: usize| encode(&["SETRANGE", &number.to_string(), "60000", "x"]);
    let (mut sender, writes) = (connection.sender(), numbers.clone().flat_map(write));
    thread::scope(|scope| {
        scope.spawn(move || sender.write_all(&Vec::from_iter(writes)).expect("sent"));
        for _ in numbers {
            let reply = connection.receive().expect("a reply");
            assert!(
                reply.as_integer().is_some() || text(&reply) == kv::OUT_OF_ROOM,
                "{reply:?}"
            );
        }
    });
}

#[test]
fn the_cluster_refuses_the_data_that_its_smallest_node_cannot_hold() {
    let mut cluster = Cluster::of_three();
    let small = cluster.others(cluster.leader())[0];
    restart_limited(&mut cluster, small);
    let (limited, gateway) = (cluster.node(small), cluster.node(cluster.others(small)[0]));
    poll("the room follows the small node", || {
        field(gateway, "memory_room").filter(|bytes| *bytes < (LIMIT_KIB << 10) as u64)
    });
    let mut first = 0;
    poll("the small node is full", || {
        fill(gateway, first..first + 10_000);
        first += 10_000;
        field(limited, "node_memory_full").filter(|is_full| *is_full == 1)
    });
    for id in cluster.ids() {
        let node = cluster.node(id);
        poll("growth is refused", || {
            (text(&node.ask(&["APPEND", "k", "v"])) == kv::OUT_OF_ROOM).then_some(())
        });
        assert_eq!(node.ask(&["STRLEN", "0"]), Value::Integer(60_001));
    }
    let address = format!("127.0.0.1:{}", gateway.port);
    let status = output(quorate().args(["status", "--cluster", &address]));
    let alarm = format!("the memory of node {small} is nearly full");
    assert!(status.stdout.contains(&alarm), "{status:?}");
    // Gaps between the remaining values do not return to the system.
    let keys = Vec::from_iter((0..first).step_by(2).map(|number| number.to_string()));
    let request = Vec::from_iter(["DEL"].into_iter().chain(keys.iter().map(String::as_str)));
    assert!(gateway.ask(&request).as_integer() > Some(500));
    poll("writes resume", || {
        (text(&gateway.ask(&["SET", "k", "v"])) == "OK").then_some(())
    });
}

#[test]
fn the_threads_of_a_node_reserve_no_arenas_of_libc() {
    let cluster = Cluster::start(&Plan::of(1));
    let info = text(&cluster.node(1).ask(&["INFO", "server"]));
    let pid = info
        .lines()
        .find_map(|it| it.strip_prefix("process_id:"))
        .expect("a process");
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).expect("its mappings");
    for line in maps.lines().filter(|it| it.contains(" ---p ")) {
        let mut words = line.split(['-', ' ']);
        let [start, end] = [(); 2]
            .map(|()| u64::from_str_radix(words.next().expect("an address"), 16).expect("hex"));
        assert!(!(60 << 20..=64 << 20).contains(&(end - start)), "{line}");
    }
}

#[test]
fn a_small_node_loads_the_copies_and_zeros_that_it_held() {
    let mut cluster = Cluster::start(
        &Plan::of(1)
            .for_large_writes()
            .set("snapshot-bytes-per-second", "4GiB"),
    );
    let node = cluster.node(1);
    let write = |request: &[&str]| {
        poll("the room is renewed", || node.ask(request).as_integer());
    };
    write(&["SETBIT", "bits", "4294967295", "1"]);
    write(&["RPUSH", "list", &"x".repeat(3 << 20)]);
    for number in 0..150 {
        write(&["COPY", "list", &number.to_string()]);
    }
    assert_eq!(text(&node.ask(&["SAVE"])), "OK");
    restart_limited(&mut cluster, 1);
    assert_eq!(cluster.node(1).ask(&["DBSIZE"]), Value::Integer(152));
    // Writes could fill more than the node has.
    let node = cluster.node(1);
    poll("growth is refused", || {
        (text(&node.ask(&["SET", "k", "v"])) == kv::OUT_OF_ROOM).then_some(())
    });
    assert_eq!(text(&node.ask(&["FLUSHALL"])), "OK");
    poll("writes resume", || {
        (text(&node.ask(&["SET", "k", "v"])) == "OK").then_some(())
    });
}
