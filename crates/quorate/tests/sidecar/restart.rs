//! The listeners that a service manager keeps during a restart.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;

use harness::{Cluster, PATIENCE, Plan, Running, Signal, free_ports, quorate, signal};

use super::local;

/// Starts a sidecar as systemd does when it has stored a socket.
fn start_with(socket: OwnedFd, cluster: &str, bind: &str) -> Running {
    let script = r#"LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=listener exec "$@" 3<&0 </dev/null"#;
    let mut command = Command::new("sh");
    command.args(["-c", script, "sh"]).stdin(socket);
    command.arg(quorate().get_program());
    let mut sidecar =
        Running::start(command.args(["sidecar", "--cluster", cluster, "--bind", bind]));
    sidecar.wait_for("the sidecar listens");
    sidecar
}

/// Connects while no sidecar runs, twice, and expects the next sidecar to answer.
fn check_restarts<S: Read + Write>(
    socket: &OwnedFd,
    cluster: &str,
    bind: &str,
    connect: impl Fn() -> S,
) {
    for _ in 0..2 {
        let mut client = connect();
        client.write_all(b"ECHO a\r\n").expect("sent");
        let mut sidecar = start_with(socket.try_clone().expect("a copy"), cluster, bind);
        let mut reply = [0; 7];
        client.read_exact(&mut reply).expect("a reply");
        assert_eq!(&reply, b"$1\r\na\r\n");
        drop(client);
        signal(sidecar.child.id(), Signal::TERM);
        assert_eq!(sidecar.wait(), 0);
    }
}

#[test]
fn a_connection_between_two_sidecars_waits_for_the_second() {
    let cluster = Cluster::start(&Plan::of(1));
    let (node, address) = (local(cluster.node(1).port), local(free_ports(1)[0]));
    let socket = TcpListener::bind(&address).expect("bound").into();
    check_restarts(&socket, &node, &address, || {
        let client = TcpStream::connect(&address).expect("connected");
        client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        client
    });
    let path = cluster.directory().join("sidecar.sock");
    let socket = UnixListener::bind(&path).expect("bound").into();
    check_restarts(&socket, &node, path.to_str().expect("UTF-8"), || {
        let client = UnixStream::connect(&path).expect("connected");
        client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        client
    });
}

#[test]
fn a_stored_socket_that_bind_no_longer_names_stops_listening() {
    let [old, new, node] = [0, 1, 2].map({
        let ports = free_ports(3);
        move |it| local(ports[it])
    });
    let stored = TcpListener::bind(&old).expect("bound");
    let _sidecar = start_with(stored.try_clone().expect("a copy").into(), &node, &new);
    TcpStream::connect(&old).expect_err("refused");
    TcpStream::connect(&new).expect("connected");
}
