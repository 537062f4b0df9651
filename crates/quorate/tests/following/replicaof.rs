//! `REPLICAOF`.

use harness::{Cluster, Connection, FakeServer, Plan, Redis, Reply, text, wait_until};
use resp::Value;

use super::{SOURCE, Writer, assert_equal, await_field, await_offset, contents, info, run};

#[test]
fn a_new_leader_continues_the_stream_without_a_full_copy() {
    let Some(redis) = Redis::start(&SOURCE) else {
        return;
    };
    let mut cluster = Cluster::of_three();
    let mut source = redis.connect();
    run(&mut cluster.node(1).connect(), "SET own 1");
    Writer::during(&redis, |writer| {
        writer.await_rounds(20);
        let line = format!("REPLICAOF 127.0.0.1 {}", redis.port);
        run(&mut cluster.node(2).connect(), &line);
        for _ in 0..2 {
            let leader = cluster.leader();
            await_offset(&mut source, &mut cluster.node(leader).connect());
            writer.await_rounds(20);
            cluster.node_mut(leader).kill();
            cluster.leader();
            cluster.node_mut(leader).start();
            cluster.await_ready(&[leader]);
        }
        writer.await_rounds(20);
    });
    // WAIT counts the cluster only when it has committed the write.
    let mut quorate = cluster.node(3).connect();
    run(&mut source, "SET last 1");
    assert_eq!(run(&mut source, "WAIT 1 25000"), Value::Integer(1));
    assert_eq!(text(&run(&mut quorate, "GET last")), "1");
    assert_eq!(info(&mut source, "sync_full"), "1");
    // Each election replaces the link.
    await_field(&mut source, "slave0", "port=0");
    assert_equal(
        &contents(&mut source, &[0, 3]),
        &contents(&mut quorate, &[0, 3]),
    );

    run(&mut quorate, "REPLICAOF NO ONE");
    run(&mut quorate, "SET own 2");
    await_field(&mut source, "connected_slaves", "0");
}

#[test]
fn a_copy_from_disk_brings_large_values_and_functions_once_the_login_is_right() {
    let settings = ["--repl-diskless-sync", "no", "--requirepass", "hush"];
    let Some(redis) = Redis::start(&settings) else {
        return;
    };
    let mut source = redis.connect();
    run(&mut source, "AUTH hush");
    run(&mut source, "ACL SETUSER ann on >quiet +psync +replconf");
    let library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    source.call(&["FUNCTION", "LOAD", library]);
    let fill = "for i = 1, 1000 do local text = string.rep(i, 30)
        redis.call('rpush', 'list', text) redis.call('append', 'string', text)
        redis.call('sadd', 'set', text) redis.call('zadd', 'zset', i, text)
        redis.call('hset', 'hash', i, text) redis.call('xadd', 'stream', '*', 'f', text) end";
    source.call(&["EVAL", fill, "0"]);
    run(&mut source, "XGROUP CREATE stream group 0");
    run(&mut source, "XREADGROUP GROUP group ann STREAMS stream >");
    run(&mut source, "EXPIRE list 1000");

    let plan = Plan::of(1).set("max-entry-size", "64KiB");
    let cluster = Cluster::start(&plan.set("max-batch-size", "16KiB"));
    let mut quorate = cluster.node(1).connect();
    run(&mut quorate, &format!("REPLICAOF 127.0.0.1 {}", redis.port));
    await_field(&mut quorate, "master_link_error", "wants a password");
    run(&mut quorate, "CONFIG SET masterauth quiet");
    await_field(&mut quorate, "master_link_error", "refused the login");
    run(&mut quorate, "CONFIG SET masteruser ann");
    await_offset(&mut source, &mut quorate);
    assert_equal(&contents(&mut source, &[0]), &contents(&mut quorate, &[0]));
    assert_eq!(run(&mut quorate, "FCALL one 0"), Value::Integer(1));

    // The link stops right before a write that it cannot apply.
    run(&mut source, "SET before 1");
    source.call(&["SET", "large", &"x".repeat(100_000)]);
    run(&mut source, "SET after 1");
    await_field(&mut quorate, "master_link_error", "max-entry-size");
    assert!(info(&mut quorate, "source0").contains("link=stopped"));
    assert_eq!(
        run(&mut quorate, "EXISTS before large after"),
        Value::Integer(1)
    );
    let log = cluster.node(1).log();
    assert!(
        log.contains("following has stopped") && !log.contains("quiet"),
        "{log}"
    );
}

#[test]
fn a_promoted_replica_takes_the_place_of_its_master() {
    let (Some(mut old), Some(new)) = (Redis::start(&SOURCE), Redis::start(&SOURCE)) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (mut master, mut successor) = (old.connect(), new.connect());
    let mut quorate = cluster.node(1).connect();
    run(&mut successor, &format!("REPLICAOF 127.0.0.1 {}", old.port));
    await_field(&mut successor, "master_link_status", "up");
    run(&mut master, "SELECT 5");
    run(&mut master, "INCR n");
    assert_eq!(run(&mut master, "WAIT 1 25000"), Value::Integer(1));

    // A replica passes its master's stream on, so only its file names the selected database.
    run(&mut quorate, &format!("REPLICAOF 127.0.0.1 {}", new.port));
    await_offset(&mut master, &mut quorate);
    run(&mut master, "INCR n");
    await_offset(&mut master, &mut quorate);
    old.kill();
    for line in ["REPLICAOF NO ONE", "SELECT 5", "INCR n"] {
        run(&mut successor, line);
    }
    run(&mut quorate, "SELECT 5");
    wait_until("the third write", || {
        text(&run(&mut quorate, "GET n")) == "3"
    });
    assert_eq!(info(&mut successor, "sync_full"), "1");
    let id = info(&mut successor, "master_replid");
    let sources = run(&mut quorate, "QUORATE SOURCES");
    let fields = sources.as_slice().and_then(|all| all[0].as_slice());
    assert!(fields.expect("a source").iter().any(|it| text(it) == id));

    // A cluster that followed itself would erase its data.
    run(
        &mut quorate,
        &format!("REPLICAOF 127.0.0.1 {}", cluster.node(1).port),
    );
    await_field(&mut quorate, "master_link_error", "a node of Quorate");
    assert_eq!(text(&run(&mut quorate, "GET n")), "3");
}

#[test]
fn an_interrupted_copy_starts_again_and_no_client_sees_a_part() {
    let slow = ["--rdb-key-save-delay", "500000", "--rdbcompression", "no"];
    let Some(redis) = Redis::start(&[&SOURCE[..], &slow].concat()) else {
        return;
    };
    let mut source = redis.connect();
    run(&mut source, "DEBUG POPULATE 100 key 100000");
    let mut cluster = Cluster::start(&Plan::of(1));
    let mut quorate = cluster.node(1).connect();
    run(&mut quorate, &format!("REPLICAOF 127.0.0.1 {}", redis.port));
    await_field(&mut quorate, "db0", "keys=");
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    let mut quorate = harness::poll("the node listens", || {
        Connection::open(cluster.node(1).port).ok()
    });
    await_field(&mut quorate, "loading", "1");
    assert!(text(&cluster.node(1).ask(&["DBSIZE"])).starts_with("LOADING"));

    for line in [
        "CONFIG SET rdb-key-save-delay 0",
        "FLUSHALL",
        "SET only 1",
        "CLIENT KILL TYPE replica",
    ] {
        run(&mut source, line);
    }
    await_offset(&mut source, &mut quorate);
    assert_equal(&contents(&mut source, &[0]), &contents(&mut quorate, &[0]));
}

#[test]
fn an_unreadable_index_stops_the_copy_before_it_erases_anything_unless_that_loss_is_allowed() {
    let source = FakeServer::start(|words| match words[0].as_str() {
        "PSYNC" => {
            let file = crate::import::complete::file_with_indexes(&["products"]);
            let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
            Reply::Bytes([head.into_bytes(), file].concat())
        }
        "REPLCONF" if words[1].eq_ignore_ascii_case("ack") => Reply::text(""),
        _ => Reply::text("+OK\r\n"),
    });
    let cluster = Cluster::start(&Plan::of(1));
    let quorate = &mut cluster.node(1).connect();
    run(quorate, "SET own 1");
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port);
    run(quorate, &follow);
    await_field(
        quorate,
        "master_link_error",
        "the search index \"products\"",
    );
    assert_eq!(text(&run(quorate, "GET own")), "1");
    run(quorate, "CONFIG SET follow-allow-skipped yes");
    run(quorate, &follow);
    await_field(quorate, "master_link_status", "up");
    assert_eq!(text(&run(quorate, "GET a")), "1");
    wait_until("the warning", || {
        cluster
            .node(1)
            .log()
            .contains("leaves behind the search index")
    });
}
