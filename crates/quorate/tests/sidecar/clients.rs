//! The clients' side: sockets, limits and the stop.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;

use harness::{Cluster, Connection, PATIENCE, Plan, Signal, encode, text, wait_until};

use super::{Sidecar, await_blocked, local};

const TOO_MANY: &str = "ERR max number of clients reached";

fn one_node() -> Cluster {
    Cluster::start(&Plan::of(1))
}

#[test]
fn a_unix_socket_replaces_a_stale_one_and_goes_with_the_sidecar() {
    let cluster = one_node();
    let path = cluster.directory().join("sidecar.sock");
    drop(UnixListener::bind(&path).expect("bound"));
    let name = path.to_str().expect("UTF-8");
    let mut sidecar = Sidecar::before(&cluster, &["--bind", name, "--unixsocketperm", "600"]);
    let mode = path.metadata().expect("a socket").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    // The replies exceed the socket's buffer, and the client has finished before it reads them.
    let value = "x".repeat(100_000);
    let requests = [
        encode(&["SET", "k", &value]),
        encode(&["GET", "k"]).repeat(20),
    ];
    let mut client = UnixStream::connect(&path).expect("connected");
    client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    client.write_all(&requests.concat()).expect("sent");
    client.shutdown(Shutdown::Write).expect("shut down");
    let mut replies = String::new();
    client.read_to_string(&mut replies).expect("an orderly end");
    assert!(replies == format!("+OK\r\n{}", format!("$100000\r\n{value}\r\n").repeat(20)));

    sidecar.signal(Signal::TERM);
    assert_eq!(sidecar.process.wait(), 0);
    assert!(!path.exists());
}

#[test]
fn a_client_that_never_reads_is_held_back_and_then_disconnected() {
    let cluster = one_node();
    let mut sidecar = Sidecar::before(&cluster, &["--maxmemory", "8MiB"]);
    let (mut other, mut deaf) = (sidecar.connect(), sidecar.connect());
    other.call(&["SET", "k", &"x".repeat(10_000)]);
    let requests = encode(&["GET", "k"]).repeat(10_000);
    let mut sent_bytes = 0;
    while sidecar.metric("clients_evicted_total") == Some(0) && deaf.send(&requests).is_ok() {
        assert!(sidecar.metric("buffered_bytes") <= Some(8 << 20));
        assert_eq!(other.call(&["STRLEN", "k"]).as_integer(), Some(10_000));
        sent_bytes += requests.len();
        assert!(sent_bytes < 1 << 30, "the sidecar takes everything");
    }
    sidecar.process.wait_for("raise --maxmemory");
    sidecar.await_metric("clients", 1);
    assert_eq!(text(&other.call(&["PING"])), "PONG");
}

#[test]
#[cfg(target_os = "linux")]
fn large_requests_and_replies_keep_the_process_near_maxmemory() {
    let cluster = one_node();
    let sidecar = Sidecar::before(&cluster, &["--maxmemory", "48MiB"]);
    let peak_mib = || {
        let path = format!("/proc/{}/status", sidecar.process.child.id());
        let status = std::fs::read_to_string(path).expect("it runs");
        let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
        let kib = line.and_then(|it| it.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("a size") >> 10
    };
    let mut client = sidecar.connect();
    client.call(&["SET", "k", &"x".repeat(1 << 20)]);
    let before_mib = peak_mib();
    let get = |count| [vec!["MGET"], vec!["k"; count]].concat();
    for count in [22, 17, 22] {
        let reply = client.ask(&["EXISTS", &"x".repeat(15 << 20)]);
        assert_eq!(reply.expect("a reply").as_integer(), Some(0));
        client.call(&get(count));
    }
    let refusal = text(&client.ask(&get(45)).expect("a reply"));
    assert!(
        refusal.starts_with("OOM the sidecar closes"),
        "{refusal:.99}"
    );
    let grown_mib = peak_mib() - before_mib;
    assert!(grown_mib < 64, "{grown_mib} MiB");
}

#[test]
fn the_last_replies_reach_a_client_that_sends_after_quit() {
    let cluster = one_node();
    let sidecar = Sidecar::before(&cluster, &[]);
    let (mut client, value) = (sidecar.connect(), "x".repeat(100_000));
    client.call(&["SET", "k", &value]);
    let requests = [encode(&["GET", "k"]).repeat(5), encode(&["QUIT"])];
    client.send(&requests.concat()).expect("sent");
    sidecar.await_metric("requests_total", 7);
    sidecar.await_metric("clients", 0);
    for _ in 0..5 {
        client.send(&encode(&["PING"])).expect("no reset");
        assert!(text(&client.receive().expect("a reply")) == value);
    }
    assert_eq!(text(&client.receive().expect("a reply")), "OK");
    let end = client.receive().expect_err("the end");
    assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
}

#[test]
fn the_writes_of_a_client_that_leaves_without_reading_still_run() {
    let cluster = one_node();
    let sidecar = Sidecar::before(&cluster, &[]);
    let requests = encode(&["INCR", "n"]).repeat(500);
    sidecar.connect().send(&requests).expect("sent");
    wait_until("all writes have run", || {
        text(&cluster.node(1).ask(&["GET", "n"])) == "500"
    });
    sidecar.await_metric("clients", 0);
}

#[test]
fn a_client_with_tls_and_one_too_many_are_told_so() {
    let cluster = one_node();
    let mut sidecar = Sidecar::before(&cluster, &["--maxclients", "1"]);
    let mut first = sidecar.connect();
    first.send(&[22, 3, 1, 0, 200, 1]).expect("sent");
    first.receive().expect_err("it is closed");
    sidecar.process.wait_for("use redis:// for the sidecar");

    let mut second = sidecar.connect();
    second.call(&["PING"]);
    let refusal = sidecar.connect().ask(&["PING"]).expect("a reply");
    assert_eq!(text(&refusal), TOO_MANY);
    sidecar.await_metric("clients_refused_total", 1);
}

#[test]
fn a_low_limit_of_open_files_leaves_each_client_its_link() {
    let cluster = one_node();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 148 && exec \"$@\"", "sh"]);
    command.arg(harness::program()).arg("sidecar");
    let sidecar = Sidecar::spawn(command.args(["--cluster", &local(cluster.node(1).port)]));
    let mut clients = Vec::from_iter((0..200).map(|_| sidecar.connect()));
    let replies = clients.iter_mut().map(|it| {
        // The oldest of the refused sockets are closed already.
        let _ = it.send(&encode(&["PING"]));
        text(&it.receive().expect("a reply"))
    });
    let expected = [["PONG"; 10].as_slice(), &[TOO_MANY; 190]].concat();
    assert_eq!(Vec::from_iter(replies), expected);
    sidecar.await_readiness("HTTP/1.1 200");
}

#[test]
fn a_stop_answers_the_requests_in_flight_and_loses_no_job() {
    let cluster = one_node();
    let mut sidecar = Sidecar::before(&cluster, &["--shutdown-timeout", "10m"]);
    let [mut idle, mut worker, mut busy] = [(); 3].map(|()| sidecar.connect());
    idle.call(&["PING"]);
    (worker.send(&encode(&["BLPOP", "jobs", "0"]))).expect("sent");
    await_blocked(cluster.node(1), 1);
    busy.call(&["MULTI"]);
    sidecar.signal(Signal::TERM);
    for client in [&mut idle, &mut worker] {
        let end = client.receive().expect_err("it is closed");
        assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
    }
    sidecar.await_readiness("the sidecar is stopping");
    assert!(Connection::open(sidecar.port).is_err());
    busy.call(&["RPUSH", "jobs", "a"]);
    busy.call(&["EXEC"]);
    drop(busy);
    assert_eq!(sidecar.process.wait(), 0);
    assert_eq!(cluster.node(1).ask(&["LLEN", "jobs"]).as_integer(), Some(1));
}

#[test]
fn a_stop_ends_at_its_timeout_and_tells_the_service_manager() {
    let cluster = one_node();
    let path = cluster.directory().join("notify");
    let manager = std::os::unix::net::UnixDatagram::bind(&path).expect("bound");
    manager.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let expect = |start: &str| {
        let mut notice = [0; 256];
        manager.recv(&mut notice).expect("a notice");
        assert!(notice.starts_with(start.as_bytes()));
    };
    let mut command = harness::quorate();
    command.env("NOTIFY_SOCKET", &path).arg("sidecar");
    command.args(["--cluster", &local(cluster.node(1).port)]);
    let mut sidecar = Sidecar::spawn(command.args(["--shutdown-timeout", "100ms"]));
    expect("FDSTORE=1\nFDNAME=listener");
    expect("READY=1");
    let mut client = sidecar.connect();
    client.call(&["MULTI"]);
    sidecar.signal(Signal::HUP);
    sidecar.signal(Signal::TERM);
    expect("STOPPING=1");
    assert_eq!(sidecar.process.wait(), 0);
    sidecar.process.wait_for("stopped after shutdown-timeout");
}
