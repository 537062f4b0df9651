//! Writes above 16 MiB, or with more than a million arguments, at real nodes.
//!
//! `QUORATE_TEST_LONG=1` raises the sizes to 128 MiB.

use std::io::Write as _;
use std::{env, thread};

use harness::{
    Cluster, Connection, Node, Plan, Redis, Shards, encode, free_ports, output, poll, quorate,
    text, wait_until,
};
use resp::Value;

const MIB: usize = 1 << 20;

/// Returns the size of a large write.
fn large_bytes() -> usize {
    env::var_os("QUORATE_TEST_LONG").map_or(20 * MIB, |_| 128 * MIB)
}

/// Returns nodes with the default `max-entry-size`, the segments of `quorate dev`, and time for a debug build.
fn plan(nodes: usize) -> Plan {
    (Plan::of(nodes).set("wal-segment-size", "17MiB"))
        .set("election-timeout", "5s")
        .set("request-timeout", "100s")
}

fn limit(node: &Node) -> String {
    let reply = node.ask(&["CONFIG", "GET", "max-entry-size"]);
    reply.as_slice().map_or_else(String::new, |it| text(&it[1]))
}

/// Connects once the node's feature level allows large writes.
fn connect(node: &Node) -> Connection {
    poll("the limit rises", || {
        (limit(node) == (160 * MIB).to_string()).then_some(())
    });
    let mut connection = node.connect();
    connection.set_patience(std::time::Duration::from_secs(200));
    connection
}

/// Sends all requests before it reads any of their `count` replies, as most libraries do.
fn exchange(connection: &mut Connection, requests: &[u8], count: usize) -> Vec<Value> {
    connection.send(requests).expect("the node reads it all");
    Vec::from_iter((0..count).map(|_| connection.receive().expect("a reply")))
}

fn set(connection: &mut Connection, key: &str, bytes: usize) -> String {
    text(
        &connection
            .ask(&["SET", key, &"v".repeat(bytes)])
            .expect("a reply"),
    )
}

fn assert_holds(node: &Node, key: &str, bytes: usize) {
    let value = node.connect().ask(&["GET", key]).expect("a reply");
    assert!(text(&value) == "v".repeat(bytes), "{key} differs");
}

/// Returns a request whose arguments after `head` are the numbers below `count`.
fn numbered(head: &[&str], count: usize) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", head.len() + count).into_bytes();
    let mut push = |it: &str| write!(bytes, "${}\r\n{it}\r\n", it.len()).expect("in memory");
    head.iter().for_each(|it| push(it));
    (0..count).for_each(|it| push(&it.to_string()));
    bytes
}

/// Returns a transaction of `count` commands that each set a key to `bytes`.
fn transaction(count: usize, bytes: usize) -> Vec<u8> {
    let (mut requests, value) = (encode(&["MULTI"]), "v".repeat(bytes));
    (0..count).for_each(|it| requests.extend(encode(&["SET", &format!("key:{it}"), &value])));
    requests.extend(encode(&["EXEC"]));
    requests
}

#[test]
fn a_value_reaches_a_leader_and_a_follower_with_the_lowest_limit_and_survives_their_restart() {
    let mut cluster = Cluster::start(&plan(3).set("election-timeout", "2s"));
    for id in [2, 3] {
        let node = cluster.node_mut(id);
        node.kill();
        node.set("max-entry-size", "16KiB");
        node.set("max-batch-size", "16KiB");
        node.set("wal-segment-size", "128KiB");
        node.set("leader-priority", &id.to_string());
        node.start();
    }
    poll("node 3 leads", || (cluster.leader() == 3).then_some(()));
    assert_eq!(set(&mut connect(cluster.node(1)), "k", large_bytes()), "OK");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.start_all();
    (cluster.nodes.iter()).for_each(|node| assert_holds(node, "k", large_bytes()));
}

#[test]
fn a_result_is_stored_and_published_in_one_transaction_as_celery_does() {
    let plan = (plan(1).set("client-output-limit", "1MiB")).set("client-output-soft-limit", "1MiB");
    let cluster = Cluster::start(&plan);
    let (mut worker, mut waiter) = (connect(cluster.node(1)), cluster.node(1).connect());
    waiter.call(&["SUBSCRIBE", "result"]);
    let result = "v".repeat((large_bytes() / 2).max(20_000_000));
    let requests = [
        encode(&["MULTI"]),
        encode(&["SETEX", "result", "86400", &result]),
        encode(&["PUBLISH", "result", &result]),
        encode(&["EXEC"]),
    ];
    let replies = exchange(&mut worker, &requests.concat(), 4);
    assert_eq!(replies[3].as_slice().expect("it ran")[1], Value::Integer(1));
    let message = waiter.receive().expect("the subscriber stays");
    assert!(text(&message.as_slice().expect("a message")[2]) == result);
    assert_holds(cluster.node(1), "result", result.len());

    // Only one message is excused, so a subscriber that does not read still leaves.
    worker.call(&["PUBLISH", "result", &result]);
    worker.call(&["PUBLISH", "result", &result]);
    poll("the subscriber is disconnected", || {
        (worker.call(&["PUBLISH", "result", "x"]) == Value::Integer(0)).then_some(())
    });
}

#[test]
fn a_pipeline_in_a_transaction_and_a_script_s_argument_may_be_large() {
    let cluster = Cluster::start(&plan(1));
    let mut client = connect(cluster.node(1));
    let bytes = if large_bytes() > 100 * MIB {
        100
    } else {
        1_000
    };
    let count = large_bytes() / (bytes + 32);
    let replies = exchange(&mut client, &transaction(count, bytes), count + 2);
    assert_eq!(replies[count + 1].as_slice().map(<[_]>::len), Some(count));
    let script = "return redis.call('SET', KEYS[1], ARGV[1])";
    let reply = client.call(&["EVAL", script, "1", "k", &"v".repeat(large_bytes())]);
    assert_eq!(text(&reply), "OK");
    assert_holds(cluster.node(1), "k", large_bytes());
}

#[test]
fn a_command_takes_millions_of_arguments() {
    let cluster = Cluster::start(&plan(1));
    let mut client = connect(cluster.node(1));
    // At the full size, the keys' places in the journal exceed the usual budget.
    let count = env::var_os("QUORATE_TEST_LONG").map_or(1_100_000, |_| 4_000_000);
    let mut rows = vec![(&["RPUSH", "list"][..], count), (&["DEL"], 0)];
    if count > 2_000_000 {
        rows.extend([
            (&["SADD", "set"][..], count),
            (&["HSET", "hash"], count / 2),
        ]);
        let reply = exchange(&mut client, &numbered(&["MSET"], count), 1);
        assert_eq!(text(&reply[0]), "OK");
        rows.insert(0, (&["UNLINK"], count / 2));
    }
    for (head, expected) in rows {
        let reply = exchange(&mut client, &numbered(head, count), 1);
        assert_eq!(reply, [Value::Integer(expected as i64)], "{head:?}");
    }
}

#[test]
fn past_the_limit_the_client_gets_its_error_and_keeps_its_connection() {
    for threads in ["1", "3"] {
        let cluster = Cluster::start(&Plan::of(1).set("io-threads", threads));
        let mut client = cluster.node(1).connect();
        let value = encode(&["SET", "k", &"v".repeat(40 * MIB)]);
        let within = [&encode(&["MULTI"]), &encode(&["SET", "a", "1"]), &value];
        let mut requests = within.map(Vec::as_slice).concat();
        requests.extend([encode(&["SET", "b", "1"]), encode(&["EXEC"])].concat());
        // Empty arguments are the quickest to send.
        let many = [
            &b"*5000001\r\n$3\r\nDEL\r\n"[..],
            &b"$0\r\n\r\n".repeat(5_000_000),
        ]
        .concat();
        for (requests, count) in [
            (value, 1),
            (many, 1),
            (requests, 5),
            (transaction(4_000, 1_000), 4_002),
        ] {
            let replies = Vec::from_iter(exchange(&mut client, &requests, count).iter().map(text));
            let errors = replies
                .iter()
                .filter(|it| it.contains("more than max-entry-size"));
            let [error] = Vec::from_iter(errors)[..] else {
                panic!("not one error among {count} replies");
            };
            assert!(
                error.contains("nothing was written; send less at a time"),
                "{error}"
            );
            assert!(count == 1 || replies[count - 1].contains("EXECABORT"));
            assert_eq!(client.call(&["DBSIZE"]), Value::Integer(0));
        }
    }
}

/// Sends the requests on as many connections at once, to all nodes. Returns the last reply of each.
fn storm(cluster: &Cluster, requests: &[(&[u8], usize)]) -> Vec<String> {
    thread::scope(|scope| {
        let nodes = cluster.nodes.iter().cycle();
        let clients = Vec::from_iter(requests.iter().zip(nodes).map(|(&(bytes, count), node)| {
            let mut client = connect(node);
            scope.spawn(move || {
                let replies = exchange(&mut client, bytes, count);
                let error = replies.iter().find(|it| it.as_error().is_some());
                error.map_or("OK".to_owned(), text)
            })
        }));
        Vec::from_iter(
            clients
                .into_iter()
                .map(|it| it.join().expect("no broken pipe")),
        )
    })
}

fn assert_all_live_and_start_again(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.start_all();
    assert_eq!(text(&cluster.node(1).ask(&["FLUSHALL"])), "OK");
    for node in &cluster.nodes {
        assert_eq!(node.ask(&["DBSIZE"]), Value::Integer(0));
        assert_eq!(node.machine().memory_kills(), 0, "node {}", node.id);
    }
}

#[test]
fn a_small_follower_limits_large_writes_at_all_nodes_even_while_it_is_down() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let plan = plan(3).set("election-timeout", "2s");
    let mut cluster = Cluster::start(&plan.with_memory(4 << 30));
    let leader = cluster.leader();
    let small = cluster.others(leader)[0];
    cluster.node_mut(small).kill();
    cluster.node(small).machine().limit_memory(192 << 20);
    cluster.node_mut(small).start();
    let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 100 * MIB);
    poll("the leader knows of the small node", || {
        let mut client = connect(cluster.node(leader));
        client.set_patience(std::time::Duration::from_millis(200));
        client.send(head.as_bytes()).expect("sent");
        client.receive().ok()
    });
    cluster.node_mut(small).kill();
    let error = set(&mut connect(cluster.node(leader)), "k", 100 * MIB);
    assert!(error.contains("OOM the request needs"), "{error}");
    assert_all_live_and_start_again(&mut cluster);
}

#[test]
fn small_nodes_outlive_many_large_writes_at_once() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let is_long = env::var_os("QUORATE_TEST_LONG").is_some();
    let sizes: &[(u64, usize)] = match is_long {
        true => &[(192, 17), (320, 17), (320, 34), (512, 60), (1_024, 128)],
        false => &[(320, 24)],
    };
    for &(memory_mib, mib) in sizes {
        let plan = plan(3).set("election-timeout", "2s");
        let mut cluster = Cluster::start(&plan.with_memory(memory_mib << 20));
        let value = |key, mib| encode(&["SET", key, &"v".repeat(mib * MIB)]);
        let (first, second, huge) = (value("a", mib), value("b", mib), value("c", 150));
        let (queue, many) = (
            transaction(mib * 16, 64 << 10),
            numbered(&["DEL"], 3_000_000),
        );
        let mut requests = vec![
            (&first[..], 1),
            (&second[..], 1),
            (&first[..], 1),
            (&huge[..], 1),
        ];
        requests.extend([(&queue[..], mib * 16 + 2), (&many[..], 1), (&second[..], 1)]);
        for _ in 0..if is_long { 4 } else { 1 } {
            let replies = storm(&cluster, &requests.repeat(if is_long { 3 } else { 1 }));
            let is_expected = |it: &String| it == "OK" || it.contains("OOM ");
            assert!(replies.iter().all(is_expected), "{replies:?}");
        }
        assert_all_live_and_start_again(&mut cluster);
    }
}

#[test]
fn large_elements_pass_the_relay_a_loan_and_the_move_of_their_slots() {
    let shards = Shards::of(2, &plan(1));
    let node = shards.node((1, 1));
    let mut client = connect(node);
    let value = "v".repeat(large_bytes());
    // The two keys belong to different shards.
    for key in ["a", "b"] {
        assert_eq!(client.call(&["RPUSH", key, &value]), Value::Integer(1));
    }
    let half = &value[..value.len() / 2];
    assert_eq!(
        text(&client.call(&["MSET", "{a}1", half, "{b}1", half])),
        "OK"
    );
    shards.remove(2);
    shards.await_rest();
    for key in ["a", "b"] {
        assert!(text(&client.call(&["LINDEX", key, "0"])) == value);
        assert_holds(node, &format!("{{{key}}}1"), half.len());
    }
}

#[test]
fn a_small_shard_never_receives_a_write_that_it_cannot_hold() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let mut shards = Shards::start(&plan(1).with_memory(4 << 30));
    let plan = plan(1).set("shard-of", &shards.peer_address(1));
    let small = shards.new_group(&plan.with_memory(192 << 20));
    shards.group_mut(small).start_all();
    shards.add(small);
    shards.await_rest();
    let mut client = connect(shards.node((1, 1)));
    let mut replies = ["a", "b"].map(|key| set(&mut client, key, 120 * MIB));
    replies.sort_by_key(String::len);
    assert_eq!(replies[0], "OK");
    assert!(
        replies[1].contains("the free memory of its shard"),
        "{replies:?}"
    );
    assert_eq!(shards.node((small, 1)).machine().memory_kills(), 0);
}

#[test]
fn a_large_element_passes_an_import_both_ways_of_replication_a_feed_and_the_archive() {
    let (Some(source), Some(replica)) = (Redis::start(&[]), Redis::start(&[])) else {
        return;
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let archive = format!("file://{}/archive", directory.path().display());
    let mut cluster = Cluster::start(&plan(1).set("archive", &archive));
    let (mut client, mut redis) = (connect(cluster.node(1)), source.connect());
    let (port, value) = (cluster.node(1).port.to_string(), "v".repeat(large_bytes()));
    let holds = |it: &mut Connection, key| {
        let reply = it.ask(&["LINDEX", key, "0"]);
        reply.is_ok_and(|it| text(&it) == value)
    };

    redis.call(&["RPUSH", "imported", &value]);
    let (from, to) = (
        format!("redis://127.0.0.1:{}", source.port),
        format!("127.0.0.1:{port}"),
    );
    let imported = output(quorate().args(["import", "--from", &from, "--to", &to]));
    assert!(
        imported.code == 0 && holds(&mut client, "imported"),
        "{imported:?}"
    );

    client.call(&["REPLICAOF", "127.0.0.1", &source.port.to_string()]);
    wait_until("the link is up", || {
        text(&client.call(&["INFO", "replication"])).contains("master_link_status:up")
    });
    redis.call(&["RPUSH", "followed", &value]);
    wait_until("the node has followed", || holds(&mut client, "followed"));
    client.call(&["REPLICAOF", "NO", "ONE"]);

    let mut copy = replica.connect();
    copy.call(&["REPLICAOF", "127.0.0.1", &port]);
    wait_until("Redis has its copy", || holds(&mut copy, "followed"));
    client.call(&["QUORATE", "FEED", "CREATE", "feed", "MATCH", "written"]);
    client.call(&["RPUSH", "written", &value]);
    assert_eq!(client.call(&["XLEN", "feed"]), Value::Integer(1));
    wait_until("Redis has followed", || holds(&mut copy, "written"));

    // A node that stops completes its archive.
    cluster.node(1).terminate();
    poll("the node stops", || cluster.node_mut(1).exit());
    let mut node = Node::new(1, free_ports(1)[0], directory.path(), Vec::new());
    let restore = ["restore", "--from", &archive, "--data-dir"];
    let restored = output(quorate().args(restore).arg(node.data_dir()));
    assert_eq!(restored.code, 0, "{restored:?}");
    node.start();
    wait_until("the restored node serves", || node.is_ready());
    assert!(holds(&mut node.connect(), "written"));
}
