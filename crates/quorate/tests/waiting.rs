//! Workers that wait for jobs, while nodes are killed.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::{Cluster, Connection, encode, poll, text};
use resp::Value;

/// Clients that wait at the node that dies.
const WAITING: usize = 1_000;

/// Jobs of the test under load.
const JOBS: usize = 3_000;

/// Kills during that test.
const KILLS: usize = 4;

/// Workers on each node.
const WORKERS: usize = 8;

fn blocked_clients(cluster: &Cluster, node: usize) -> usize {
    let info = cluster.node(node).info();
    let clients = info.and_then(|info| info.fields.get("blocked_clients")?.parse().ok());
    clients.unwrap_or(0)
}

/// Opens `count` connections that block on `command`.
fn wait(cluster: &Cluster, node: usize, count: usize, command: &[&str]) -> Vec<Connection> {
    let before = blocked_clients(cluster, node);
    let connections = (0..count).map(|number| {
        let mut connection = cluster.node(node).connect();
        connection
            .send(&encode(command))
            .expect("the node is running");
        poll("a client waits", || {
            (number % 100 != 0 || blocked_clients(cluster, node) > before + number).then_some(())
        });
        connection
    });
    let connections = connections.collect();
    poll("all clients wait", || {
        (blocked_clients(cluster, node) == before + count).then_some(())
    });
    connections
}

fn job_of(reply: &Value) -> String {
    let items = reply.as_slice().expect("a key and an element");
    text(&items[1])
}

#[test]
fn a_killed_node_with_a_thousand_waiting_workers_swallows_no_job() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    for victim in [cluster.others(leader)[0], leader] {
        let lost = wait(&cluster, victim, WAITING, &["BLPOP", "jobs", "0"]);
        let survivor = cluster.others(victim)[0];
        let mut patient = wait(&cluster, survivor, 1, &["BLPOP", "jobs", "0"]);
        let mut timed = wait(&cluster, survivor, 1, &["BLPOP", "none", "3"]);
        cluster.node_mut(victim).kill();
        let mut producer = cluster.node(survivor).connect();
        for number in 0..100 {
            producer.call(&["RPUSH", "jobs", &number.to_string()]);
        }
        let first = patient[0].receive().expect("its node is running");
        assert_eq!(
            job_of(&first),
            "0",
            "the oldest surviving client gets the first job"
        );
        let left = poll("the other jobs are back in the list", || {
            let left = producer.call(&["LRANGE", "jobs", "0", "-1"]);
            (left.as_slice()?.len() == 99).then_some(left)
        });
        let left = left.as_slice().expect("a list").iter().map(text);
        assert!(left.eq((1..100).map(|number| number.to_string())));
        assert!(timed[0].receive().expect("its node is running").is_null());
        producer.call(&["DEL", "jobs"]);
        drop(lost);
        cluster.node_mut(victim).start();
        cluster.await_ready(&[victim]);
        cluster.leader();
    }
}

/// Takes jobs until `stop` is set or the node dies. Returns the jobs.
fn work(port: u16, stop: &AtomicBool) -> Vec<String> {
    let mut done = Vec::new();
    let mut connection = Connection::open(port).expect("the node is running");
    while !stop.load(Ordering::Relaxed) {
        match connection.ask(&["BRPOP", "jobs", "0.2"]) {
            Ok(reply) if reply.is_null() => {}
            Ok(reply) => done.push(job_of(&reply)),
            Err(_) => break,
        }
    }
    done
}

#[test]
fn each_job_is_done_once_while_nodes_are_killed() {
    let mut cluster = Cluster::of_three();
    let stop = AtomicBool::new(false);
    let mut done = Vec::new();
    thread::scope(|scope| {
        let stop = &stop;
        let mut workers = Vec::new();
        let mut number = 0;
        for round in 0..KILLS {
            let leader = cluster.leader();
            let victim = match round % 2 {
                0 => leader,
                _ => cluster.others(leader)[0],
            };
            for id in cluster.ids() {
                let port = cluster.node(id).port;
                workers.extend((0..WORKERS).map(|_| scope.spawn(move || work(port, stop))));
            }
            let survivor = cluster.others(victim)[0];
            let mut producer = cluster.node(survivor).connect();
            for turn in 0..JOBS / KILLS {
                if turn == JOBS / KILLS / 2 {
                    cluster.node_mut(victim).kill();
                }
                producer.call(&["LPUSH", "jobs", &number.to_string()]);
                number += 1;
            }
            cluster.node_mut(victim).start();
            cluster.await_ready(&[victim]);
            // The restarted node's first write ends the waits of its former clients. Its second follows the returns.
            let mut client = cluster.node(victim).connect();
            client.call(&["INCR", "writes"]);
            client.call(&["INCR", "writes"]);
        }
        // Jobs set aside for live workers are delivered before the workers stop.
        poll("all jobs are done", || {
            let left = cluster.node(1).ask(&["LLEN", "jobs"]);
            (left == Value::Integer(0)).then_some(())
        });
        stop.store(true, Ordering::Relaxed);
        for worker in workers {
            done.extend(worker.join().expect("a worker"));
        }
    });
    let distinct: BTreeSet<&String> = done.iter().collect();
    assert_eq!(distinct.len(), done.len(), "no job is done twice");
    // A kill can fall between one receipt and its reply.
    let missing = JOBS - done.len();
    assert!(missing <= KILLS, "{missing} jobs are lost");
    println!("{missing} of {JOBS} jobs were in replies of killed nodes");
}

#[test]
fn a_restarted_node_returns_the_jobs_that_it_popped_and_never_sent() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = cluster.others(leader)[0];
    let mut admin = cluster.node(leader).connect();
    admin.call(&["CONFIG", "SET", "busy-reply-threshold", "100"]);
    admin.call(&["CONFIG", "SET", "script-steps-max", "1000000000000"]);
    admin.call(&["RPUSH", "jobs", "sent", "unsent"]);
    let mut worker = cluster.node(victim).connect();
    assert_eq!(job_of(&worker.call(&["BLPOP", "jobs", "0"])), "sent");
    let _waiting = wait(&cluster, victim, 1, &["BLPOP", "other", "0"]);

    // The script keeps the node from applying the pop and the claim that follow it in the log.
    let pipeline = [
        encode(&["RPUSH", "other", "claimed"]),
        encode(&["EVAL", "while true do end", "0"]),
        encode(&["BLPOP", "jobs", "0"]),
    ];
    worker
        .send(&pipeline.concat())
        .expect("the node is running");
    worker.receive().expect("the reply to the push");
    poll("the script runs", || {
        let reply = admin.ask(&["LLEN", "jobs"]).ok()?;
        reply.as_error()?.starts_with(b"BUSY").then_some(())
    });
    cluster.node_mut(victim).kill();
    admin.call(&["SCRIPT", "KILL"]);
    poll("the pop takes effect", || {
        (admin.ask(&["LLEN", "jobs"]).ok()? == Value::Integer(0)).then_some(())
    });

    for _ in 0..2 {
        cluster.node_mut(victim).start();
        cluster.await_ready(&[victim]);
        // The returns follow the node's first write, and precede its second.
        let mut client = cluster.node(victim).connect();
        client.call(&["INCR", "writes"]);
        client.call(&["INCR", "writes"]);
        for (key, job) in [("jobs", "unsent"), ("other", "claimed")] {
            let left = client.call(&["LRANGE", key, "0", "-1"]);
            let left = left.as_slice().expect("a list").iter().map(text);
            assert_eq!(Vec::from_iter(left), [job]);
        }
        cluster.node_mut(victim).kill();
    }
}
