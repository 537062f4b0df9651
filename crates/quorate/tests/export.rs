//! The way back to Redis: RDB files from a node, a cluster and a backup, and a Redis as a replica.

use std::{fs, path::Path, process::Command};

use harness::{Cluster, Connection, Output, Plan, Redis, output, quorate, text, wait_until};
use resp::Value;

const LIBRARY: &str = "#!lua name=lib\nredis.register_function{function_name='one', \
    callback=function() return 1 end, flags={'no-writes'}}";

/// Questions about the parts that DEBUG DIGEST leaves out.
const QUESTIONS: [&str; 7] = [
    "PEXPIRETIME expiring",
    "XINFO GROUPS events",
    "XPENDING events readers",
    "XINFO GROUPS empty",
    "XREVRANGE events + -",
    "XRANGE far - +",
    "FCALL_RO one 0",
];

fn call(connection: &mut Connection, line: &str) -> Value {
    connection.call(&line.split(' ').collect::<Vec<_>>())
}

/// Writes small and large values of every type, with the same result on any server.
fn fill(connection: &mut Connection) {
    let many = |part: &dyn Fn(usize) -> String| (0..3_000).map(part).collect::<Vec<_>>().join(" ");
    let long = "0123456789".repeat(60_000);
    let lines = [
        "MSET text hello number -70000 padded 007 12 key".to_owned(),
        "SET expiring v PXAT 4102444800123".into(),
        format!("SET long {long}"),
        "SETRANGE sparse 1000000 x".into(),
        "PFADD sketch a b c".into(),
        format!("RPUSH list 1 a {long} {}", many(&|n| format!("item{n}"))),
        "SADD numbers 1 -5 70000".into(),
        format!("SADD set {}", many(&|n| format!("member{n}"))),
        "HSET pair f 1".into(),
        format!("HSET hash {}", many(&|n| format!("field{n} {n}"))),
        "ZADD ends -inf low inf high 0.1 tenth".into(),
        format!("ZADD ranks {}", many(&|n| format!("{}.5 m{n}", n % 7))),
        "XADD far 1-18446744073709551615 a 1".into(),
        "XADD far 2-0 a 2".into(),
        format!("XADD far 18446744073709551615-0 a {long}"),
        "XGROUP CREATE empty idle $ MKSTREAM".into(),
    ];
    lines.iter().for_each(|line| drop(call(connection, line)));
    let adding = "for n = 1, 250 do redis.call('XADD', 'events', n, 'a', n, 'b' .. math.floor(n / 30), 'x') end";
    connection.call(&["EVAL", adding, "0"]);
    connection.call(&["FUNCTION", "LOAD", LIBRARY]);
    for line in [
        "XGROUP CREATE events readers 0",
        "XGROUP CREATE events late $",
        "XGROUP CREATECONSUMER events readers waiting",
        "XREADGROUP GROUP readers ann COUNT 3 STREAMS events >",
        "XREADGROUP GROUP readers bob COUNT 120 STREAMS events >",
        "XCLAIM events readers ann 0 50-0 RETRYCOUNT 7",
        "XDEL events 2-0",
        "SELECT 15",
        "SET last database",
        "SELECT 0",
    ] {
        call(connection, line);
    }
}

/// Checks that two servers that run Redis hold the same.
fn assert_same(found: &Redis, expected: &Redis) {
    let (mut found, mut expected) = (found.connect(), expected.connect());
    for line in QUESTIONS.into_iter().chain(["DEBUG DIGEST"]) {
        assert_eq!(call(&mut found, line), call(&mut expected, line), "{line}");
    }
}

/// Replaces the data of a Redis with a file.
fn load(redis: &Redis, file: &Path) {
    fs::copy(file, redis.file()).expect("a copy of the file");
    let mut connection = redis.connect();
    call(&mut connection, "FUNCTION FLUSH");
    call(&mut connection, "DEBUG RELOAD NOSAVE");
}

/// Runs the program in the cluster's directory.
fn run(cluster: &Cluster, line: &str) -> Output {
    let line = line.replace("NODE", &format!("127.0.0.1:{}", cluster.node(1).port));
    let mut command = quorate();
    output(
        command
            .current_dir(cluster.directory())
            .args(line.split(' ')),
    )
}

fn succeed(cluster: &Cluster, line: &str) -> Output {
    let result = run(cluster, line);
    assert_eq!(result.code, 0, "{line}: {}", result.stderr);
    result
}

#[test]
fn redis_loads_the_files_of_a_node_a_cluster_and_a_backup() {
    if harness::lacks(harness::Need::Program("redis-cli")) {
        return;
    }
    let strict = ["--sanitize-dump-payload", "yes"];
    let (Some(redis), Some(expected)) = (Redis::start(&strict), Redis::start(&[])) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    fill(&mut cluster.node(1).connect());
    fill(&mut expected.connect());
    let (directory, port) = (cluster.directory(), cluster.node(1).port.to_string());
    for (option, file) in [("--rdb", "node.rdb"), ("--functions-rdb", "functions.rdb")] {
        let mut command = Command::new("redis-cli");
        let command = command.args(["-h", "127.0.0.1", "-p", &port, option]);
        let result = output(command.arg(directory.join(file)));
        assert_eq!(result.code, 0, "{}", result.stderr);
    }
    let exported = succeed(&cluster, "export cluster.rdb --cluster NODE");
    assert!(
        exported.stdout.contains("19 keys and 1 function libraries"),
        "{}",
        exported.stdout
    );
    assert!(
        exported
            .stderr
            .contains("the consumers of \"events\" in database 0")
    );
    succeed(&cluster, "backup saved --cluster NODE");
    succeed(&cluster, "export backup.rdb --backup saved");

    for file in ["node.rdb", "cluster.rdb", "backup.rdb"] {
        load(&redis, &directory.join(file));
        assert_same(&redis, &expected);
    }
    load(&redis, &directory.join("functions.rdb"));
    let answers = ["DBSIZE", "FCALL_RO one 0"].map(|line| call(&mut redis.connect(), line));
    assert_eq!(answers, [Value::Integer(0), Value::Integer(1)]);
}

#[test]
fn an_export_keeps_the_expiries_of_fields_or_names_them() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut connection = cluster.node(1).connect();
    call(&mut connection, "HSET session a 1 b 2 c 3");
    call(
        &mut connection,
        "HPEXPIREAT session 4102444800000 FIELDS 1 a",
    );
    call(
        &mut connection,
        "HPEXPIREAT session 4102444800999 FIELDS 1 c",
    );
    succeed(&cluster, "backup saved --cluster NODE");

    let refused = run(&cluster, "export old.rdb --backup saved --target redis-7.2");
    assert_eq!(refused.code, 1);
    assert!(
        refused
            .stderr
            .contains("\"session\" in database 0 have expiries")
    );
    assert!(!cluster.directory().join("old.rdb").exists());

    let kept = [4_102_444_800_000, -1, 4_102_444_800_999];
    for (file, options, magic, expiries) in [
        ("a.rdb", "--json", "REDIS0012", kept),
        ("b.rdb", "--target valkey-9", "VALKEY080", kept),
        (
            "c.rdb",
            "--target redis-7.2 --drop-field-expiries",
            "REDIS0011",
            [-1; 3],
        ),
    ] {
        let result = succeed(&cluster, &format!("export {file} --backup saved {options}"));
        assert_eq!(
            result.stderr.contains("lose their expiries"),
            expiries != kept
        );
        let bytes = fs::read(cluster.directory().join(file)).expect("the file");
        assert!(bytes.starts_with(magic.as_bytes()), "{file}");
        call(&mut connection, "FLUSHALL");
        succeed(&cluster, &format!("import {file} --to NODE"));
        let found = call(&mut connection, "HPEXPIRETIME session FIELDS 3 a b c");
        assert_eq!(found, Value::Array(expiries.map(Value::Integer).into()));
    }

    assert_eq!(run(&cluster, "export a.rdb --backup saved").code, 2);
    assert_eq!(run(&cluster, "export d.rdb --backup a.rdb").code, 1);
    assert!(!cluster.directory().join("d.rdb").exists());
}

#[test]
fn a_redis_follows_a_follower_and_has_every_write_after_the_drain() {
    let (Some(redis), Some(expected)) = (Redis::start(&[]), Redis::start(&[])) else {
        return;
    };
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    let master = cluster.others(leader)[0];
    let (mut writer, mut replica) = (cluster.node(leader).connect(), redis.connect());
    fill(&mut writer);
    fill(&mut expected.connect());
    cluster
        .node(master)
        .ask(&["CONFIG", "SET", "rdb-target", "redis-7.0"]);
    let follow = format!("REPLICAOF 127.0.0.1 {}", cluster.node(master).port);
    call(&mut replica, &follow);
    let mut count = 0;
    // These writes fall before, into and after the copy.
    wait_until("the replica is online", || {
        call(&mut writer, "INCR counter");
        count += 1;
        text(&cluster.node(master).ask(&["INFO", "replication"])).contains("state=online")
    });
    call(&mut writer, "INCR counter");
    call(
        &mut expected.connect(),
        &format!("SET counter {}", count + 1),
    );

    call(&mut writer, "HSETEX session EX 1000 FIELDS 1 f v");
    call(&mut expected.connect(), "HSET session f v");
    wait_until("the node names the expiry that Redis 7.0 lacks", || {
        cluster.node(master).log().contains("fields of \"session\"")
    });

    let mut order = cluster.others(master);
    order.push(master);
    for &id in &order {
        cluster
            .node(id)
            .ask(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    }
    let drained = order
        .iter()
        .map(|&id| cluster.node(id).ask(&["QUORATE", "DRAIN", "0"]));
    assert_eq!(drained.collect::<Vec<_>>(), [0, 0, 1].map(Value::Integer));
    call(&mut replica, "REPLICAOF NO ONE");
    assert_same(&redis, &expected);
}
