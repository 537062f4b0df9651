//! The drain of real nodes: their ports, their sockets and their signals.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use harness::{
    Cluster, Connection, Plan, encode, free_ports, output, poll, quorate, text, wait_until,
};

use crate::one_history::http_get;

/// Returns nodes whose notice outlasts the test.
fn patient(count: usize) -> Cluster {
    let plan = Plan::of(count).set("shutdown-timeout", "20m");
    Cluster::start(&plan.set("drain-time", "10m"))
}

fn await_drain(cluster: &Cluster, node: usize) {
    wait_until("the node drains", || {
        cluster.node(node).log().contains("draining")
    });
}

/// Connects to a node that has seen all others serve.
fn application(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.node(node).connect();
    let voters = format!("OK {} usable", cluster.ids().len());
    wait_until("the node is ready, and knows the others", || {
        let quorum = client.ask(&["SENTINEL", "CKQUORUM", "mymaster"]);
        text(&quorum.expect("a reply")).starts_with(&voters)
            && cluster.node(node).log().contains("ready")
    });
    client.call(&["SET", "n", "0"]);
    client
}

#[test]
fn a_stopping_node_is_unready_and_serves_until_its_client_leaves() {
    let mut cluster = patient(3);
    let admin = free_ports(1)[0];
    cluster.node_mut(1).kill();
    cluster
        .node_mut(1)
        .set("admin-bind", &format!("127.0.0.1:{admin}"));
    cluster.node_mut(1).start();
    let readiness = || http_get(admin, "/readyz").unwrap_or_default();
    wait_until("the node is ready", || {
        readiness().starts_with("HTTP/1.1 200")
    });
    let mut client = application(&cluster, 1);
    cluster.node(1).terminate();
    wait_until("the node is unready", || {
        readiness().starts_with("HTTP/1.1 503")
    });
    assert_eq!(client.call(&["INCR", "n"]).as_integer(), Some(1));
    assert_eq!(cluster.node(1).ask(&["INCR", "n"]).as_integer(), Some(2));
    drop(client);
    let exit = poll("the node exits", || cluster.node_mut(1).exit());
    assert_eq!(exit.code, Some(0), "{}", exit.stderr);
}

#[test]
fn a_node_without_a_majority_closes_its_clients_and_says_why() {
    let mut cluster = Cluster::start(&Plan::of(3));
    let mut client = application(&cluster, 1);
    (2..=3).for_each(|id| cluster.node_mut(id).kill());
    wait_until("the node closes its client", || {
        client.ask(&["PING"]).is_err()
    });
    let log = cluster.node(1).log();
    assert!(log.contains("closes its clients"), "{log}");
    assert!(text(&cluster.node(1).ask(&["INFO", "raft"])).contains("raft_role"));
}

#[test]
fn a_second_signal_and_shutdown_now_end_a_drain() {
    let mut cluster = patient(3);
    for (node, uses_signal) in [(1, true), (2, false)] {
        let _client = application(&cluster, node);
        cluster.node(node).terminate();
        await_drain(&cluster, node);
        match uses_signal {
            true => cluster.node(node).terminate(),
            false => assert!(
                cluster
                    .node(node)
                    .connect()
                    .ask(&["SHUTDOWN", "NOW"])
                    .is_err()
            ),
        }
        poll("the node exits", || cluster.node_mut(node).exit());
        cluster.node_mut(node).start();
        cluster.await_ready(&[node]);
    }
}

#[test]
fn a_pipeline_gets_a_reply_for_each_write_that_has_run_and_no_reset() {
    for threads in ["1", "3"] {
        let plan = Plan::of(3)
            .set("io-threads", threads)
            .set("shutdown-timeout", "1m");
        let mut cluster = Cluster::start(&plan.set("drain-time", "500ms"));
        let mut client = application(&cluster, 1);
        cluster.node(1).terminate();
        // Sixteen requests are always in flight.
        let request = encode(&["INCR", "n"]);
        client.send(&request.repeat(16)).expect("sent");
        let mut count = 0;
        let end = loop {
            match client.receive() {
                Ok(reply) => {
                    count += 1;
                    assert_eq!(reply.as_integer(), Some(count));
                    client.send(&request).expect("the node takes late requests");
                }
                Err(error) => break error.kind(),
            }
        };
        assert_eq!(end, ErrorKind::UnexpectedEof);
        assert!(Connection::open(cluster.node(1).port).is_err());
        poll("the node exits", || cluster.node_mut(1).exit());
        assert_eq!(text(&cluster.node(2).ask(&["GET", "n"])), count.to_string());
    }
}

/// On a slow link, the node's exit would destroy the replies that are still in its socket.
#[test]
fn a_drain_lasts_to_its_limit_while_a_busy_client_has_not_closed_its_side() {
    let plan = Plan::of(3).set("shutdown-timeout", "1m");
    let mut cluster = Cluster::start(&plan.set("drain-time", "500ms"));
    let mut client = application(&cluster, 1);
    let began = Instant::now();
    cluster.node(1).terminate();
    while client.ask(&["INCR", "n"]).is_ok() {}
    poll("the node exits", || cluster.node_mut(1).exit());
    // The notice and the closing take 500 ms each, and the last replies get a second.
    assert!(began.elapsed() >= Duration::from_secs(2));
}

#[test]
fn remove_node_waits_for_the_clients_of_that_node_and_outlasts_the_leader() {
    let mut cluster = patient(4);
    let leader = cluster.leader();
    let node = cluster.others(leader)[0];
    let mut client = application(&cluster, node);
    let seed = format!("127.0.0.1:{}", cluster.node(leader).port);
    let removal = std::thread::spawn(move || {
        output(quorate().args(["remove-node", &node.to_string(), "--cluster", &seed]))
    });
    await_drain(&cluster, node);
    cluster.node(leader).terminate();
    assert_eq!(client.call(&["INCR", "n"]).as_integer(), Some(1));
    drop(client);
    let result = removal.join().expect("no panic");
    assert!(result.stdout.contains("is removed"), "{result:?}");
    let exit = poll("the node exits", || cluster.node_mut(node).exit());
    assert_eq!(exit.code, Some(3), "{}", exit.stderr);
}
