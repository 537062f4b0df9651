//! Failures of nodes, and of the sidecar's own process, under clients that never repeat a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};

use harness::{
    Cluster, Connection, Plan, Shards, Signal, encode, free_ports, poll, text, wait_until,
};
use resp::Value;

use super::{Sidecar, await_blocked, local};

/// A writer that counts, publishes and pushes, with a subscriber and a worker that expect each number once.
struct Application {
    threads: Vec<JoinHandle<()>>,
    counts: [Arc<AtomicI64>; 2],
    must_stop: Arc<AtomicBool>,
}

impl Application {
    fn start(sidecar: &Sidecar) -> Application {
        let [mut writer, mut subscriber, worker] = [(); 3].map(|()| sidecar.connect());
        subscriber.call(&["SUBSCRIBE", "news"]);
        let (counts, must_stop) = ([Arc::default(), Arc::default()], Arc::default());
        let is_stopped: Arc<AtomicBool> = Arc::clone(&must_stop);
        let write = move || {
            for number in 1.. {
                assert_eq!(writer.call(&["INCR", "n"]).as_integer(), Some(number));
                let is_last = is_stopped.load(Relaxed);
                let word = if is_last { 0 } else { number }.to_string();
                writer.call(&["PUBLISH", "news", &word]);
                writer.call(&["RPUSH", "jobs", &word]);
                if is_last {
                    return;
                }
            }
        };
        let threads = vec![
            thread::spawn(write),
            expect_numbers(subscriber, &counts[0], |it| {
                it.receive().expect("a message")
            }),
            expect_numbers(worker, &counts[1], |it| it.call(&["BLPOP", "jobs", "0"])),
        ];
        let application = Application {
            threads,
            counts,
            must_stop,
        };
        application.await_progress();
        application
    }

    fn await_progress(&self) {
        for (name, count) in ["subscriber", "worker"].into_iter().zip(&self.counts) {
            let goal = count.load(Relaxed) + 3;
            wait_until(&format!("the {name} gets number {goal}"), || {
                assert!(!self.threads.iter().any(JoinHandle::is_finished));
                count.load(Relaxed) >= goal
            });
        }
    }

    fn stop(self) {
        self.await_progress();
        self.must_stop.store(true, Relaxed);
        for thread in self.threads {
            thread.join().expect("no client has failed");
        }
    }
}

/// Expects replies that end with 1, 2, 3 and so on, until one ends with 0.
fn expect_numbers(
    mut client: Connection,
    count: &Arc<AtomicI64>,
    next: fn(&mut Connection) -> Value,
) -> JoinHandle<()> {
    let count = Arc::clone(count);
    thread::spawn(move || {
        loop {
            let number = last_of(&next(&mut client));
            if number == "0" {
                return;
            }
            assert_eq!(number, (count.fetch_add(1, Relaxed) + 1).to_string());
        }
    })
}

fn last_of(reply: &Value) -> String {
    match reply {
        Value::Array(items) => text(items.last().expect("an element")),
        other => text(other),
    }
}

#[test]
fn kills_a_freeze_and_a_planned_stop_are_only_pauses() {
    let mut cluster = Cluster::of_three();
    let sidecar = Sidecar::before(&cluster, &[]);
    let application = Application::start(&sidecar);
    for fault in ["kill", "stop", "freeze", "kill"] {
        let leader = cluster.leader();
        sidecar.await_node("chosen", cluster.node(leader).port);
        application.await_progress();
        match fault {
            "kill" => cluster.node_mut(leader).kill(),
            "freeze" => cluster.node(leader).freeze(),
            _ => {
                cluster.node(leader).terminate();
                let exit = poll("the node exits", || cluster.node_mut(leader).exit());
                assert_eq!(exit.code, Some(0), "{}", exit.stderr);
            }
        }
        application.await_progress();
        if fault == "freeze" {
            cluster.node(leader).thaw();
        }
        cluster.start_all();
        sidecar.await_node("usable", cluster.node(leader).port);
    }
    application.stop();
    assert!(sidecar.metric("sessions_resumed_total") >= Some(4));
    assert_eq!(sidecar.metric("clients_given_up_total"), Some(0));
    assert_eq!(sidecar.metric("degraded"), Some(0));
}

#[test]
fn a_sidecar_follows_the_cluster_when_its_only_configured_node_is_replaced() {
    let mut cluster = Cluster::of_three();
    let dead = cluster.leader();
    let mut sidecar = Sidecar::start(&local(cluster.node(dead).port), &[]);
    let others = cluster.others(dead);
    (others.iter()).for_each(|it| sidecar.await_node("usable", cluster.node(*it).port));
    let application = Application::start(&sidecar);
    cluster.node_mut(dead).kill();
    application.await_progress();
    let gone = format!("cannot use the node at {}", local(cluster.node(dead).port));
    sidecar.process.wait_for(&gone);
    let new = cluster.join(others[0], &[("replace", &dead.to_string())]);
    let transfer = [
        "transfer",
        &new.to_string(),
        "--cluster",
        &local(sidecar.port),
    ]
    .map(String::from);
    wait_until("the new node leads", || {
        harness::output(harness::quorate().args(&transfer)).code == 0
    });
    sidecar.await_node("chosen", cluster.node(new).port);
    application.stop();
}

#[test]
fn a_sidecar_starts_without_nodes_and_says_what_it_cannot_reach() {
    let mut cluster = Cluster::start(&Plan::of(1));
    cluster.node_mut(1).kill();
    // One of this name's addresses may be ::1, on which the node does not listen.
    let node = format!("localhost:{}", cluster.node(1).port);
    let mut sidecar = Sidecar::start(&node, &[]);
    (sidecar.process).wait_for(&format!("cannot use the node at {node}: "));
    sidecar.await_readiness(&format!("no node serves ({node}: "));
    let admin = local(sidecar.admin_port);
    let health = |flags: &[&str]| {
        let mut command = harness::quorate();
        command.env("QUORATE_ADMIN_BIND", local(free_ports(1)[0]));
        command.env("QUORATE_SIDECAR_ADMIN_BIND", &admin);
        harness::output(command.arg("health").args(flags)).code
    };
    assert_eq!((health(&[]), health(&["--live"])), (1, 0));
    cluster.start_all();
    sidecar.await_readiness("HTTP/1.1 200");
    assert_eq!(health(&[]), 0);
    assert_eq!(text(&sidecar.connect().call(&["SET", "k", "v"])), "OK");
}

#[test]
fn a_thawed_sidecar_keeps_its_node_and_its_links() {
    let cluster = Cluster::start(&Plan::of(1));
    let sidecar = Sidecar::before(&cluster, &[]);
    let mut worker = sidecar.connect();
    // The timeout outlasts the second after which a node counts as silent.
    (worker.send(&encode(&["BLPOP", "jobs", "1.2"]))).expect("sent");
    await_blocked(cluster.node(1), 1);
    sidecar.signal(Signal::STOP);
    await_blocked(cluster.node(1), 0);
    sidecar.signal(Signal::CONT);
    assert!(worker.receive().expect("a reply").as_error().is_none());
    worker.call(&["SET", "k", "v"]);
    sidecar.await_metric("requests_total", 2);
    assert_eq!(sidecar.metric("links_lost_total"), Some(0));
    assert_eq!(sidecar.metric("node_changes_total"), Some(1));
}

/// Kills the leader of a cluster without sessions, under an idle client and a subscriber.
fn check_degraded(cluster: &mut Cluster, reason: &str) {
    let mut sidecar = Sidecar::before(cluster, &[]);
    let warning = sidecar.process.wait_for(reason);
    assert!(warning.contains("UNCERTAIN"), "{warning}");
    sidecar.await_metric("degraded", 1);
    let page = crate::one_history::http_get(sidecar.admin_port, "/metrics").expect("metrics");
    let is_reason =
        |it: &str| it.starts_with("quorate_sidecar_degraded_reason") && it.contains(reason);
    assert!(page.lines().any(is_reason), "{page}");
    let leader = cluster.leader();
    sidecar.await_node("chosen", cluster.node(leader).port);
    let (mut client, mut subscriber) = (sidecar.connect(), sidecar.connect());
    client.call(&["CLIENT", "SETNAME", "mine"]);
    client.call(&["INCR", "n"]);
    subscriber.call(&["SUBSCRIBE", "news"]);
    cluster.node_mut(leader).kill();
    let end = subscriber.receive().expect_err("no gap goes unnoticed");
    assert_eq!(end.kind(), std::io::ErrorKind::UnexpectedEof);
    sidecar.await_metric("links_lost_total", 1);
    if cluster.nodes.len() == 1 {
        cluster.start_all();
    }
    assert_eq!(client.call(&["INCR", "n"]).as_integer(), Some(2));
    assert_eq!(text(&client.call(&["CLIENT", "GETNAME"])), "mine");
    sidecar.await_metric("writes_without_session_total", 2);
}

#[test]
fn with_shards_of_an_unfinished_upgrade_the_sidecar_says_what_it_cannot_promise() {
    let mut shards = Shards::of(2, &Plan::of(1).set("feature-level-max", "10"));
    check_degraded(shards.group_mut(1), "the cluster has shards");
}
