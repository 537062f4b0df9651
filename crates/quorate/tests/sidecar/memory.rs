//! A sidecar with its default settings on a small machine, which kills it by the kernel's count.
//!
//! `QUORATE_TEST_LONG=1` gives it ten times the subscribers, the sizes and the loaders.

use std::io::{self, Read as _};
use std::process::Command;
use std::{env, thread};

use harness::{Cluster, Connection, Machine, Need, Plan, encode, text};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::{Sidecar, local};

/// The limit of the manual's pod.
const MEMORY_BYTES: u64 = 256 << 20;

/// Runs `work` for each connection on a thread of its own. `begin` runs once all threads are there.
fn in_parallel(
    clients: &mut [Connection],
    work: impl Fn(&mut Connection) + Sync,
    begin: impl FnOnce(),
) {
    thread::scope(|scope| {
        for client in clients {
            let builder = thread::Builder::new().stack_size(256 << 10);
            (builder.spawn_scoped(scope, || work(client))).expect("a thread");
        }
        begin();
    });
}

fn connect(sidecar: &Sidecar, count: usize, first: &[&str]) -> Vec<Connection> {
    let mut clients = Vec::from_iter((0..count).map(|_| sidecar.connect()));
    (clients.iter_mut()).for_each(|it| it.send(&encode(first)).expect("sent"));
    for client in &mut clients {
        client.set_patience(10 * harness::PATIENCE);
        let reply = client.receive().expect("a reply");
        assert!(reply.as_error().is_none(), "{}", text(&reply));
    }
    clients
}

fn broadcast(cluster: &Cluster, sidecar: &Sidecar, count: usize, bytes: usize) {
    let channel = format!("{count} times {bytes}");
    let message = "m".repeat(bytes);
    let length = encode(&["message", &channel, &message]).len() as u64;
    let receive = |client: &mut Connection| {
        let received = io::copy(&mut client.sender().take(length), &mut io::sink());
        assert_eq!(received.ok(), Some(length), "{channel}");
    };
    let publish = || {
        _ = cluster
            .node(1)
            .connect()
            .call(&["PUBLISH", &channel, &message])
    };
    in_parallel(
        &mut connect(sidecar, count, &["SUBSCRIBE", &channel]),
        receive,
        publish,
    );
}

#[test]
fn broadcasts_and_bulk_loads_beyond_its_memory_only_make_clients_wait() {
    if harness::lacks(Need::Bed) {
        return;
    }
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("our own limit");
    let factor = env::var_os("QUORATE_TEST_LONG").map_or(1, |_| 10);
    let cluster = Cluster::start(
        &Plan::of(1)
            .for_large_writes()
            .set("request-timeout", "100s"),
    );
    let machine = Machine::for_benchmarks();
    machine.limit_memory(MEMORY_BYTES);
    let [launcher, words @ ..] = machine.launcher(cluster.directory());
    let mut command = Command::new(launcher);
    command.args(words).arg(harness::program());
    let sidecar =
        Sidecar::spawn(command.args(["sidecar", "--cluster", &local(cluster.node(1).port)]));
    sidecar.await_readiness("HTTP/1.1 200");

    broadcast(&cluster, &sidecar, 600 * factor, 600_000);
    broadcast(&cluster, &sidecar, 60 * factor, 6_000_000);
    let rows = encode(&["SET", "row", &"v".repeat(10_000)]).repeat(100);
    let load = |client: &mut Connection| {
        client.send(&rows).expect("the sidecar reads it all");
        (0..100).for_each(|_| assert!(client.receive().expect("a reply").is_ok()));
    };
    in_parallel(&mut connect(&sidecar, 100 * factor, &["PING"]), load, || ());

    assert_eq!(machine.memory_kills(), 0);
    assert_eq!(sidecar.metric("clients_evicted_total"), Some(0));
    assert_eq!(sidecar.metric("clients_given_up_total"), Some(0));
}
