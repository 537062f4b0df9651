//! One node, seen from its ports and its data directory.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use crate::common::{Node, bulk, config, http_get, ok, options, options_on, wait_until};
use resp::Value;
use server::{ServeError, Server};
use vfs::{Fault, MemVfs, OperationKind};

#[test]
fn what_was_written_is_read_and_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &[]);
    let node = Node::start(&config, options());
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "k", "v"]), ok());
    assert_eq!(client.call(&["GET", "k"]), bulk("v"));
    node.stop().expect("an orderly stop");

    let node = Node::start(&config, options());
    assert_eq!(node.client().call(&["GET", "k"]), bulk("v"));
}

#[test]
fn a_configured_memory_limit_is_kept_in_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_refused = |reply: &Value| {
        reply
            .as_error()
            .is_some_and(|text| text.starts_with(b"OOM"))
    };
    let node = Node::start(&config(dir.path(), &[("maxmemory", "1KiB")]), options());
    node.client()
        .call_until(&["SETRANGE", "k", "2000", "v"], is_refused);
    node.stop().expect("an orderly stop");

    let node = Node::start(&config(dir.path(), &[]), options());
    assert!(is_refused(&node.client().call(&["SET", "other", "v"])));
}

#[test]
fn a_pipeline_is_answered_in_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[]), options());
    let mut client = node.client();
    for number in 0..5000 {
        client.send(&["SET", &format!("key:{}", number % 7), &number.to_string()]);
        client.send(&["GET", &format!("key:{}", number % 7)]);
    }
    for number in 0..5000 {
        assert_eq!(client.receive(), ok());
        assert_eq!(client.receive(), bulk(&number.to_string()));
    }
}

#[test]
fn large_values_pass_in_both_directions() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[]), options());
    let value = "x".repeat(900_000);
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "big", &value]), ok());
    for _ in 0..20 {
        client.send(&["GET", "big"]);
    }
    for _ in 0..20 {
        assert_eq!(client.receive(), bulk(&value));
    }
}

#[test]
fn a_client_that_ends_its_half_still_gets_its_reply() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[]), options());
    // The first command may wait for the first leader; the one below is about the connection.
    assert_eq!(node.client().call(&["SET", "k", "v"]), ok());
    let mut client = node.client();
    client.send(&["SET", "k", "w"]);
    client
        .stream
        .shutdown(Shutdown::Write)
        .expect("half closed");
    assert_eq!(client.receive(), ok());
    assert_eq!(client.try_receive(), None);
}

#[test]
fn clients_beyond_the_limit_get_the_error_of_redis() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[("max-clients", "2")]), options());
    let mut held = [node.client(), node.client()];
    for client in &mut held {
        assert_eq!(client.call(&["PING"]), Value::Simple("PONG".into()));
    }
    let mut text = String::new();
    let mut third = node.client();
    third.stream.read_to_string(&mut text).expect("an answer");
    assert_eq!(text, "-ERR max number of clients reached\r\n");
    drop(held);
    wait_until("a slot is free again", || {
        let mut client = node.client();
        client.send(&["PING"]);
        client.try_receive() == Some(Value::Simple("PONG".into()))
    });
}

#[test]
fn a_client_that_has_too_much_read_at_one_place_of_the_log_is_disconnected() {
    let dir = tempfile::tempdir().expect("a directory");
    let limits = [
        ("client-output-limit", "256KiB"),
        ("client-output-soft-limit", "128KiB"),
    ];
    let node = Node::start(&config(dir.path(), &limits), options());
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "big", &"x".repeat(200_000)]), ok());
    // Send until a failed write shows that the node has closed the connection. Reads after a write
    // execute at its log position, so their replies cannot be delayed.
    let mut request = Vec::new();
    resp::encode_request(&mut request, &["SET", "small", "x"]);
    for _ in 0..20 {
        resp::encode_request(&mut request, &["GET", "big"]);
    }
    client
        .stream
        .set_write_timeout(Some(Duration::from_millis(100)))
        .expect("a timeout");
    wait_until("the client is disconnected", || {
        match client.stream.write_all(&request) {
            Ok(()) => false,
            Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
        }
    });
    assert_eq!(
        node.client().call(&["STRLEN", "big"]),
        Value::Integer(200_000)
    );
}

#[test]
fn a_port_in_use_is_refused_before_the_data_directory_exists() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("bound").to_string();
    let data = dir.path().join("data");
    for setting in ["bind", "admin-bind"] {
        let config = config(&data, &[(setting, &address)]);
        let error = Server::start(&config, options()).expect_err("the port is in use");
        assert!(matches!(error, ServeError::Bind { .. }), "{error}");
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains(&address), "{error}");
        assert!(!data.exists(), "nothing was touched");
    }
}

#[test]
fn a_data_directory_of_another_is_refused_with_code_2() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = config(dir.path(), &[]);
    let node = Node::start(&first, options());
    let in_use = Server::start(&first, options()).expect_err("locked");
    assert!(
        in_use.to_string().contains("in use by another process"),
        "{in_use}"
    );
    node.stop().expect("an orderly stop");

    for (settings, words) in [
        ([("node-id", "2")], "node 1"),
        ([("cluster-name", "other")], "belongs to cluster"),
    ] {
        let config = config(dir.path(), &settings);
        let error = Server::start(&config, options()).expect_err("someone else's");
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("cluster") || error.to_string().contains(words));
        assert_eq!(error.to_string().lines().count(), 1, "one line: {error}");
    }
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    let disk = MemVfs::new(1);
    let config = config(
        "/data".as_ref(),
        &[
            ("wal-segment-size", "1MiB"),
            ("max-entry-size", "256KiB"),
            ("max-batch-size", "64KiB"),
        ],
    );
    let node = Node::start(&config, options_on(&disk));
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "before", "1"]), ok());
    disk.set_capacity(Some(4 << 20));
    let value = "x".repeat(60_000);
    let refused = client.call_until(&["SET", "filler", &value], |reply| *reply != ok());
    let Value::Error(text) = &refused else {
        panic!("not an error: {refused:?}");
    };
    assert!(
        String::from_utf8_lossy(text.as_ref()).starts_with("DISKFULL"),
        "{refused:?}"
    );
    assert_eq!(client.call(&["GET", "before"]), bulk("1"));

    disk.set_capacity(None);
    client.call_until(&["SET", "after", "2"], |reply| *reply == ok());
    node.stop().expect("an orderly stop");
    let node = Node::start(&config, options_on(&disk));
    assert_eq!(
        node.client().call(&["MGET", "before", "after"]),
        Value::Array(vec![bulk("1"), bulk("2")])
    );
}

#[test]
fn a_failed_sync_ends_the_node_without_an_answer() {
    let disk = MemVfs::new(1);
    let config = config("/data".as_ref(), &[]);
    let mut node = Node::start(&config, options_on(&disk));
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "k", "v"]), ok());
    disk.inject(OperationKind::Sync, 1, Fault::Io);
    client.send(&["SET", "k", "w"]);
    let error = node.join().expect_err("the disk failed");
    assert!(matches!(error, ServeError::Disk(_)), "{error}");
    assert_eq!(error.exit_code(), 1);
    assert_eq!(client.try_receive(), None, "nothing was acknowledged");
}

#[test]
fn a_node_serves_while_a_sync_hangs() {
    let gate = Arc::new(RwLock::new(()));
    let disk = MemVfs::new(1).with_sync_hook({
        let gate = Arc::clone(&gate);
        move || drop(gate.read())
    });
    let config = config("/data".as_ref(), &[("request-timeout", "1100ms")]);
    let node = Node::start(&config, options_on(&disk));
    let mut client = node.client();
    client.call_until(&["SET", "k", "0"], |reply| *reply == ok());

    let closed_gate = gate.write().expect("not poisoned");
    let reply = client.call(&["INCR", "k"]);
    let is_uncertain = reply
        .as_error()
        .is_some_and(|text| text.starts_with(b"UNCERTAIN"));
    assert!(is_uncertain, "{reply:?}");
    let mut other = node.client();
    assert_eq!(other.call(&["GET", "k"]), bulk("0"));

    other.send(&["INCR", "k"]);
    drop(closed_gate);
    assert_eq!(other.receive(), Value::Integer(2));
}

#[test]
fn the_admin_port_tells_health_readiness_and_figures() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &[("admin-bind", "127.0.0.1:0")]);
    let node = Node::start(&config, options());
    let admin = node.admin_addr.expect("an admin port");
    assert_eq!(http_get(admin, "/healthz"), (200, "ok\n".into()));
    assert_eq!(http_get(admin, "/nonsense").0, 404);
    wait_until("the node is ready", || http_get(admin, "/readyz").0 == 200);
    assert_eq!(node.client().call(&["SET", "k", "v"]), ok());
    wait_until("the metrics are updated", || {
        let (status, text) = http_get(admin, "/metrics");
        assert_eq!(status, 200);
        text.contains("quorate_keys 1\n")
    });
    let (_, text) = http_get(admin, "/metrics");
    for line in [
        "quorate_raft_role{role=\"leader\"} 1\n",
        "quorate_ready 1\n",
        "# TYPE quorate_wal_sync_duration_seconds histogram\n",
        "# TYPE quorate_commands_total counter\n",
        "# EOF\n",
    ] {
        assert!(text.contains(line), "{line:?} is not in\n{text}");
    }
}

#[test]
fn the_memory_warning_returns_when_a_node_can_evict_no_more() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = config(dir.path(), &[("admin-bind", "127.0.0.1:0")]);
    let node = Node::start(&config, options());
    let admin = node.admin_addr.expect("an admin port");
    let mut client = node.client();
    let mut call = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        client.call_until(&words, |reply| reply.as_error().is_none());
    };
    let await_warning = |is_wanted: bool| {
        wait_until("the warning follows the policy", || {
            let (_, status) = http_get(admin, "/status.json");
            status.contains("the data takes") == is_wanted
        });
    };
    call("CONFIG SET maxmemory 100000 maxmemory-policy volatile-ttl");
    call("SETRANGE kept 88000 v");
    call(&format!("SETEX evicted 1000 {}", "v".repeat(20_000)));
    wait_until("a key is evicted", || {
        let (_, metrics) = http_get(admin, "/metrics");
        metrics.contains("quorate_evicted_keys_total 1\n")
    });
    await_warning(true);
    call("SETEX candidate 1000 v");
    await_warning(false);
    call("CONFIG SET maxmemory-policy noeviction");
    await_warning(true);
    call("CONFIG SET maxmemory-policy allkeys-random");
    await_warning(false);
}

#[test]
fn a_node_alone_of_three_is_not_ready_and_says_why() {
    let dir = tempfile::tempdir().expect("a directory");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let cluster = format!("1=127.0.0.1:{port},2=127.0.0.1:1,3=127.0.0.1:2");
    let settings = [
        ("cluster", cluster.as_str()),
        ("admin-bind", "127.0.0.1:0"),
        ("request-timeout", "500ms"),
    ];
    let options = server::Options {
        peer_listeners: Some(vec![listener]),
        ..options()
    };
    let node = Node::start(&config(dir.path(), &settings), options);
    let admin = node.admin_addr.expect("an admin port");
    wait_until("the node reports the reason", || {
        let (status, reason) = http_get(admin, "/readyz");
        assert_eq!(status, 503);
        reason.starts_with("no leader: 1 of 3")
    });
    let reply = node.client().call(&["SET", "k", "v"]);
    let Value::Error(text) = &reply else {
        panic!("not an error: {reply:?}");
    };
    assert!(
        String::from_utf8_lossy(text.as_ref()).starts_with("NOQUORUM"),
        "{reply:?}"
    );
}

#[test]
fn a_shutdown_command_stops_the_node_in_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = Node::start(&config(dir.path(), &[]), options());
    let mut client = node.client();
    assert_eq!(client.call(&["SET", "k", "v"]), ok());
    client.send(&["SHUTDOWN"]);
    node.join().expect("an orderly stop");
    assert_eq!(client.try_receive(), None);
}

#[test]
fn output_limits_come_from_the_parameters_and_from_config_set() {
    let dir = tempfile::tempdir().expect("a directory");
    let given = "timeout=300,client-output-buffer-limit=pubsub 1mb 0 0";
    let node = Node::start(&config(dir.path(), &[("parameters", given)]), options());
    let (mut admin, name) = (node.client(), "client-output-buffer-limit");
    let mut shows = |name, value| {
        let shown = admin.call(&["CONFIG", "GET", name]);
        assert_eq!(shown, Value::Array(vec![bulk(name), bulk(value)]));
    };
    shows("timeout", "300");
    let limits = "normal 0 16777216 60 slave 268435456 67108864 60 pubsub 1048576 0 0";
    shows(name, limits);
    for wrong in ["normal 1 1", "master 0 0 0", "normal 0 0 0 pubsub x 0 0"] {
        let reply = node.client().call(&["CONFIG", "SET", name, wrong]);
        assert!(reply.as_error().is_some(), "{wrong}");
    }
    shows(name, limits);

    // The reply is larger than the buffers of a socket, and the soft limit is off.
    assert_eq!(admin.call(&["CONFIG", "SET", name, "normal 1mb 0 0"]), ok());
    admin.call(&["SETRANGE", "big", "15000000", "x"]);
    let mut reader = node.client();
    assert_eq!(reader.call(&["CLIENT", "SETNAME", "reader"]), ok());
    reader.send(&["GET", "big"]);
    wait_until("the reader is disconnected", || {
        let list = admin.call(&["CLIENT", "LIST"]);
        !String::from_utf8_lossy(list.as_bytes().expect("a list")).contains("name=reader")
    });
}

#[test]
fn used_memory_reaches_maxmemory_exactly_when_the_cluster_is_full() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[]), options());
    let mut client = node.client();
    assert_eq!(client.call(&["CONFIG", "SET", "maxmemory", "100000"]), ok());
    for round in 0..12 {
        let info = client.call(&["INFO", "memory"]);
        let info = String::from_utf8_lossy(info.as_bytes().expect("a text")).into_owned();
        let used = info.lines().find_map(|it| it.strip_prefix("used_memory:"));
        let used: u64 = used.expect("the field").parse().expect("a number");
        assert!(round > 0 || used < 1_000, "{used} bytes without keys");
        let reply = client.call(&["SET", &round.to_string(), &"x".repeat(10_000)]);
        assert_eq!(reply.as_error().is_some(), used > 100_000, "{used} bytes");
    }
}
