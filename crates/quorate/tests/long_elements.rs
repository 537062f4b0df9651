//! Small nodes accept a long element while they are empty, and must live with it once they are full.
//!
//! The matrix of crate `kv` runs every command on such an element. `QUORATE_TEST_LONG=1` tries each type here.

use std::env;

use harness::{
    Cluster, Connection, Need, Node, Plan, Shards, free_ports, output, poll, quorate, text,
    wait_until,
};
use resp::Value;

const MEMORY_BYTES: u64 = 512 << 20;
const ELEMENT_BYTES: usize = 36 << 20;

/// The write that stores the element in the place of `@`, a read whose reply has it, and a write that removes it.
const TYPES: [[&str; 3]; 6] = [
    ["RPUSH KEY @ a", "LINDEX KEY 0", "BLMPOP 0 1 KEY LEFT"],
    ["HSET KEY a 1 long @", "HGET KEY long", "HDEL KEY long"],
    ["SADD KEY @", "SRANDMEMBER KEY", "SPOP KEY"],
    ["ZADD KEY 1 @ 2 a", "ZRANGE KEY 0 0", "BZPOPMIN KEY 0"],
    ["XADD KEY 1 f @", "XRANGE KEY - +", "XTRIM KEY MAXLEN 0"],
    ["JSON.SET KEY $ @", "JSON.GET KEY", "JSON.DEL KEY"],
];

/// The key that moves to a second shard, one that may stay, and one that is removed before.
const KEYS: [&str; 3] = ["a", "b", "c"];

/// Adds 4 MB. It runs in database 1, which no other shard can take.
const FILL: &str = "local text = string.rep('x', 10000) \
    for _ = 1, 400 do local n = redis.call('incr', 'n') redis.call('set', n, text .. n) end";

#[test]
fn full_nodes_save_export_restart_catch_up_and_move_a_long_element() {
    if harness::lacks(Need::Bed) {
        return;
    }
    let count = env::var_os("QUORATE_TEST_LONG").map_or(1, |_| TYPES.len());
    let parts = (0..ELEMENT_BYTES / 1_000).map(|it| format!("{it:x<1000}"));
    let element = format!("\"{}\"", String::from_iter(parts));
    for [write, read, removal] in &TYPES[..count] {
        println!("{write}");
        check(write, read, removal, &element);
    }
}

fn check(write: &str, read: &str, removal: &str, element: &str) {
    let plan = (Plan::of(1).set("wal-segment-size", "17MiB"))
        .set("election-timeout", "5s")
        .set("request-timeout", "100s");
    let mut shards = Shards::start(&plan.clone().with_memory(MEMORY_BYTES));
    let cluster = shards.group_mut(1);
    let mut client = connect(cluster.node(1));
    insist(&mut client, &words(write, KEYS[0], element));
    insist(&mut client, &["COPY", KEYS[0], KEYS[1]]);
    insist(&mut client, &["COPY", KEYS[0], KEYS[2]]);
    fill(&mut client);
    assert_has(&insist(&mut client, &words(read, KEYS[0], "")), element);
    insist(&mut client, &words(removal, KEYS[2], ""));
    client.call(&["DEL", KEYS[2]]);
    fill(&mut client);
    client.call(&["SAVE"]);
    export(cluster);
    cluster.node_mut(1).kill();
    cluster.start_all();

    let direct = format!("127.0.0.1:{}", free_ports(1)[0]);
    let new = cluster.join(1, &[("direct-bind", &direct)]);
    wait_until("a new node has caught up", || cluster.node(new).is_ready());

    let plan = plan.set("shard-of", &shards.peer_address(1));
    let second = shards.new_group(&plan.with_memory(MEMORY_BYTES));
    shards.group_mut(second).start_all();
    shards.add(second);
    shards.await_rest();
    assert!(shards.node((second, 1)).own_key_count() > 0);
    assert_has(
        &connect(shards.node((second, 1))).call(&words(read, KEYS[0], "")),
        element,
    );

    // A reply through the relay needs more room, so a full node may refuse it.
    let mut client = connect(shards.node((1, 1)));
    fill(&mut client);
    attempt(&mut client, &words(removal, KEYS[1], ""));
    for node in [shards.node((1, 1)), shards.node((second, 1))] {
        assert_eq!(node.machine().memory_kills(), 0);
    }
}

/// Returns the reply, or `None` if the node lacks memory and the request has no effect.
fn attempt(client: &mut Connection, request: &[&str]) -> Option<Value> {
    let reply = client.ask(request).expect("a reply");
    match reply.as_error() {
        Some(error) if error.starts_with(b"OOM") => None,
        Some(_) => panic!("{}", text(&reply)),
        None => Some(reply),
    }
}

/// Repeats a request until the memory of the earlier ones has returned.
fn insist(client: &mut Connection, request: &[&str]) -> Value {
    poll(request[0], || attempt(client, request))
}

fn fill(client: &mut Connection) {
    client.call(&["SELECT", "1"]);
    let mut reply = client.call(&["PING"]);
    while reply.as_error().is_none() {
        reply = client.ask(&["EVAL", FILL, "0"]).expect("a reply");
    }
    assert!(text(&reply).starts_with("OOM"), "{}", text(&reply));
    client.call(&["SELECT", "0"]);
}

fn assert_has(reply: &Value, element: &str) {
    let mut bytes = Vec::new();
    reply.encode(&mut bytes, resp::Protocol::Resp2);
    assert!(String::from_utf8_lossy(&bytes).contains(element));
}

fn words<'a>(line: &'a str, key: &'a str, element: &'a str) -> Vec<&'a str> {
    let word = |word| match word {
        "KEY" => key,
        "@" => element,
        word => word,
    };
    line.split(' ').map(word).collect()
}

fn connect(node: &Node) -> Connection {
    let mut client = node.connect();
    client.set_patience(10 * harness::PATIENCE);
    client
}

fn export(cluster: &Cluster) {
    let (file, node) = (cluster.directory().join("all.rdb"), cluster.node(1));
    let address = format!("127.0.0.1:{}", node.port);
    let exported = output(
        quorate()
            .arg("export")
            .arg(file)
            .args(["--cluster", &address]),
    );
    assert_eq!(exported.code, 0, "{exported:?}");
}
