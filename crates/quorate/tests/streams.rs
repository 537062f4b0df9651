//! The streams of Redis 8.8 in a running cluster, and on their way from and to Redis.

use harness::{Cluster, Connection, Plan, Redis, encode, text, wait_until};
use resp::Value;

/// Writes that Redis passes on in special forms. An id by the clock would make ids expire.
const WRITES: &str = "XADD s 9000000000000-0 f 0; XCFGSET s IDMP-MAXSIZE 7; \
    XADD s IDMP p a * f 1; XADD s IDMP p a * f 2; XADD s IDMP p b * f 3; XADD s IDMP q a * f 4; \
    XADD s * f 5; XIDMPRECORD s r a 9000000000000-4; XADD s * f 6; XGROUP CREATE s g 0; \
    XREADGROUP GROUP g c COUNT 5 STREAMS s >; XACKDEL s g ACKED IDS 1 9000000000000-1; \
    XNACK s g FATAL IDS 2 9000000000000-4 9000000000000-2; XDELEX s DELREF IDS 1 9000000000000-3; \
    XADD s IDMP p c MAXLEN ~ 4 DELREF LIMIT 100 * f 7";

fn run(connection: &mut Connection, lines: &str) -> Value {
    let call = |line: &str| connection.call(&Vec::from_iter(line.split_whitespace()));
    Vec::from_iter(lines.split(';').map(call))
        .pop()
        .expect("a line")
}

/// Returns the entries, the pending entries and the state of IDMP of the stream `s`.
fn state(connection: &mut Connection) -> [Value; 3] {
    let info = run(connection, "XINFO STREAM s");
    let pairs = info.as_slice().expect("pairs").chunks(2);
    let pairs = pairs.filter(|pair| !text(&pair[0]).starts_with("radix"));
    [
        Value::Array(pairs.flatten().cloned().collect()),
        run(connection, "XRANGE s - +"),
        run(connection, "XPENDING s g IDLE 999999999 - + 10"),
    ]
}

#[track_caller]
fn assert_same(source: &mut Connection, copy: &mut Connection) {
    assert_eq!(state(copy), state(source));
    assert_eq!(text(&run(copy, "XADD s IDMP p b * f 9")), "9000000000000-2");
    let claimed = run(copy, "XAUTOCLAIM s g d 999999999 0 JUSTID");
    assert_eq!(
        claimed
            .as_slice()
            .and_then(|it| it[1].as_slice())
            .map(<[Value]>::len),
        Some(2)
    );
}

#[test]
fn an_xadd_that_is_repeated_through_another_node_adds_nothing() {
    let mut cluster = Cluster::of_three();
    let (leader, line) = (cluster.leader(), "XADD s IDMP producer 17 * job mail");
    let mut first = cluster.node(leader).connect();
    run(&mut first, "CONFIG SET stream-idmp-duration 86400");
    let id = run(&mut first, line);
    cluster.node_mut(leader).kill();
    cluster.leader();
    for node in cluster.others(leader) {
        let mut connection = cluster.node(node).connect();
        assert_eq!(run(&mut connection, line), id);
        assert_eq!(run(&mut connection, "XLEN s"), Value::Integer(1));
    }
}

#[test]
fn a_waiting_consumer_claims_an_entry_in_an_idle_cluster() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut connection = cluster.node(1).connect();
    run(
        &mut connection,
        "XADD s 1 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >",
    );
    run(
        &mut connection,
        "XREADGROUP GROUP g d BLOCK 0 CLAIM 300 STREAMS s >",
    );
    let pending = run(&mut connection, "XPENDING s g - + 1 d");
    assert_eq!(pending.as_slice().map(<[Value]>::len), Some(1));
}

#[test]
fn the_new_state_of_streams_comes_from_redis_by_every_way() {
    let settings = [
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
        "--repl-diskless-sync-delay",
        "0",
    ];
    let Some(redis) = Redis::reference(&settings) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (mut source, mut quorate) = (redis.connect(), cluster.node(1).connect());
    // The commands of the replication stream, and then a full copy.
    for lines in [WRITES, "SET last 1"] {
        run(&mut quorate, &format!("REPLICAOF 127.0.0.1 {}", redis.port));
        wait_until("the link", || {
            text(&run(&mut quorate, "INFO replication")).contains("master_link_status:up")
        });
        run(&mut source, lines);
        assert_eq!(run(&mut source, "WAIT 1 25000"), Value::Integer(1));
        run(&mut quorate, "REPLICAOF NO ONE");
        assert_same(&mut source, &mut quorate);
    }
    redis.save();
    for path in [redis.directory().join("appendonlydir"), redis.file()] {
        run(&mut quorate, "FLUSHALL");
        crate::import::import_whole_file(&path, &cluster);
        assert_same(&mut source, &mut quorate);
    }
}

#[test]
fn redis_restores_the_dump_of_a_stream_with_ids_and_released_entries() {
    let Some(redis) = Redis::reference(&[]) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (mut source, mut copy) = (cluster.node(1).connect(), redis.connect());
    run(&mut source, WRITES);
    let dump = run(&mut source, "XGROUP CREATE s other 0; DUMP s");
    let restore: [&[u8]; 4] = [b"RESTORE", b"s", b"0", dump.as_bytes().expect("a payload")];
    copy.send(&encode(&restore)).expect("a connection");
    assert_eq!(text(&copy.receive().expect("a reply")), "OK");
    assert_same(&mut source, &mut copy);
}
