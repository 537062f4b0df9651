//! The connections of the admin port.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::common::{Node, PATIENCE, config, http_get, options};

fn start(dir: &tempfile::TempDir) -> Node {
    Node::start(
        &config(dir.path(), &[("admin-bind", "127.0.0.1:0")]),
        options(),
    )
}

#[test]
fn a_reply_ends_a_connection_that_its_client_would_keep() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(&dir);
    let mut proxy = TcpStream::connect(node.admin_addr.expect("a port")).expect("open");
    proxy.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let request = b"GET /healthz HTTP/1.1\r\nHost: test\r\n\r\n";
    proxy.write_all(request).expect("it reads");
    let mut reply = String::new();
    proxy.read_to_string(&mut reply).expect("a reply");
    assert!(reply.contains("connection: close"), "{reply}");
}

#[test]
fn silent_connections_give_way_to_a_probe() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(&dir);
    let address = node.admin_addr.expect("a port");
    let silent = Vec::from_iter((0..64).map(|_| TcpStream::connect(address).expect("open")));
    assert_eq!(http_get(address, "/healthz").0, 200);
    // The probe has not waited for the timeout that ends them all.
    let (mut oldest, mut newest) = (&silent[0], &silent[63]);
    assert_eq!(oldest.read(&mut [0]).ok(), Some(0));
    let request = b"GET /healthz HTTP/1.1\r\nHost: test\r\n\r\n";
    newest.write_all(request).expect("it is open");
    let mut reply = String::new();
    newest.read_to_string(&mut reply).expect("a reply");
    assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
}
