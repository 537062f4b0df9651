//! Links between shards, over real sockets.
//!
//! Every node answers a shard's question at the address that the question names. So a test can make
//! a node dial, and can play both ends.

use std::net::{SocketAddr, TcpListener, TcpStream};

use resp::Value;
use server::Options;
use server::peer::codec::Greeting;
use server::peer::frame::{begin_frame, finish_frame};
use server::peer::handshake::{Hello, Purpose, RefusalReason};
use tempfile::TempDir;

use crate::common::{Node, bulk, config, http_get, ok, options, wait_until};
use crate::handshake::{Wire, hello_of_two};
use crate::tls::{Pki, text};

/// The size of a message's sender: cluster, number, life and identity.
const SENDER_BYTES: usize = 28;

/// A cluster of one node, with a peer port and a direct port.
pub(crate) struct Single {
    pub(crate) node: Node,
    peer_addr: SocketAddr,
    /// Its peer address as others dial it.
    pub(crate) address: String,
    _dir: TempDir,
}

impl Single {
    pub(crate) fn start(host: &str, settings: &[(&str, &str)]) -> Single {
        let (dir, (listener, peer_addr)) = (tempfile::tempdir().expect("a directory"), listen());
        let address = format!("{host}:{}", peer_addr.port());
        let own = [
            ("peer-bind", address.as_str()),
            ("direct-bind", "127.0.0.1:0"),
            ("election-timeout", "150ms"),
        ];
        let config = config(dir.path(), &[&own, settings].concat());
        let options = Options {
            peer_listeners: Some(vec![listener]),
            ..options()
        };
        Single {
            node: Node::start(&config, options),
            peer_addr,
            address,
            _dir: dir,
        }
    }

    fn greet(&self, hello: Hello) -> (Wire, Greeting) {
        let mut wire = Wire::new(TcpStream::connect(self.peer_addr).expect("the port is open"));
        wire.greet(&Greeting::Hello(hello));
        let answer = wire.greeting();
        (wire, answer)
    }

    fn link(&self) -> Wire {
        let (wire, answer) = self.greet(link_hello());
        assert!(matches!(answer, Greeting::Welcome(_)), "{answer:?}");
        wire
    }
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.set_nonblocking(true).expect("a listener");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

/// The greeting of a node of another cluster.
fn link_hello() -> Hello {
    Hello {
        purpose: Purpose::Link,
        ..hello_of_two()
    }
}

fn frame(body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let start = begin_frame(&mut bytes);
    bytes.extend_from_slice(body);
    finish_frame(&mut bytes, start);
    bytes
}

/// Asks a node to introduce itself at `address`.
fn ask(link: &mut Wire, address: impl ToString, token: u64) {
    let address = address.to_string();
    let length = (address.len() as u32).to_le_bytes();
    let (sender, kind, for_agent) = ([0; SENDER_BYTES], [0], [0]);
    let fields: [&[u8]; 6] = [
        &sender,
        &length,
        address.as_bytes(),
        &kind,
        &token.to_le_bytes(),
        &for_agent,
    ];
    link.send(&frame(&fields.concat()));
}

/// Reads an introduction, and returns the token of its question.
fn token(link: &mut Wire) -> u64 {
    let message = link.frame().expect("a message");
    let (length, rest) = message[SENDER_BYTES..]
        .split_first_chunk()
        .expect("an address");
    let body = &rest[u32::from_le_bytes(*length) as usize..];
    u64::from_le_bytes(*body[1..].first_chunk().expect("a token"))
}

/// Welcomes the node's next link. Calls `meanwhile` while it waits.
fn accept(listener: &TcpListener, mut meanwhile: impl FnMut()) -> Wire {
    let (socket, _) = harness::poll("the node dials", || {
        meanwhile();
        listener.accept().ok()
    });
    let mut wire = Wire::new(socket);
    let Greeting::Hello(hello) = wire.greeting() else {
        panic!("a dialler sends a hello");
    };
    assert_eq!(
        (hello.purpose, hello.protocol_version_min),
        (Purpose::Link, 6)
    );
    assert_eq!((hello.process, hello.directory, hello.history), (0, 0, 0));
    wire.greet(&Greeting::Welcome(link_hello()));
    wire
}

#[test]
fn the_messages_that_cause_a_dial_arrive_in_order() {
    let single = Single::start("127.0.0.1", &[]);
    let (listener, address) = listen();
    let mut link = single.link();
    for number in 1..=100 {
        ask(&mut link, format!("localhost:{}", address.port()), number);
    }
    let mut back = accept(&listener, || {});
    assert!((1..=100).all(|number| token(&mut back) == number));
    assert_eq!(link.frame().expect("a receipt"), "");
}

#[test]
fn silent_addresses_delay_neither_other_links_nor_clients() {
    let single = Single::start("127.0.0.1", &[]);
    let silent: Vec<_> = (0..100).map(|_| listen()).collect();
    let (listener, address) = listen();
    let mut link = single.link();
    for (_, address) in &silent {
        ask(&mut link, address, 1);
    }
    ask(&mut link, "no address", 1);
    ask(&mut link, address, 2);
    assert_eq!(token(&mut accept(&listener, || {})), 2);
    assert_eq!(single.node.client().call(&["SET", "k", "v"]), ok());
    // An address that has not answered as a node gets nothing but the greeting.
    let (socket, _) = harness::poll("the node dials", || silent[0].0.accept().ok());
    let mut wire = Wire::new(socket);
    wire.greeting();
    assert!(wire.is_closed());
}

#[test]
fn a_closed_or_silent_link_is_dialled_again() {
    let single = Single::start("127.0.0.1", &[]);
    let (listener, address) = listen();
    let mut link = single.link();
    ask(&mut link, address, 1);
    assert_eq!(token(&mut accept(&listener, || {})), 1);

    let mut silent = accept(&listener, || ask(&mut link, address, 2));
    assert_eq!(token(&mut silent), 2);
    // The test sends no receipt, so the node gives the connection up.
    while silent.frame().is_some() {}
    let mut third = accept(&listener, || ask(&mut link, address, 3));
    assert_eq!(token(&mut third), 3);
}

#[test]
fn a_link_of_another_protocol_or_with_a_bad_frame_ends() {
    let single = Single::start("127.0.0.1", &[]);
    let (mut wire, answer) = single.greet(Hello {
        protocol_version: 5,
        protocol_version_min: 2,
        ..link_hello()
    });
    assert!(matches!(answer, Greeting::Refused(it) if it.reason == RefusalReason::ProtocolTooOld));
    assert!(wire.is_closed());

    let mut damaged = frame(b"message");
    damaged[10] ^= 1;
    // An unsharded node takes no large message. The header is enough to refuse it.
    let large = frame(&[0; 100_000])[..8].to_vec();
    for bytes in [damaged, large] {
        let mut link = single.link();
        link.send(&[frame(b"malformed, but in a whole frame"), bytes].concat());
        assert!(link.is_closed());
    }
    assert_eq!(single.node.client().call(&["SET", "k", "v"]), ok());
}

#[test]
fn a_node_can_dial_itself() {
    let single = Single::start("127.0.0.1", &[]);
    let mut client = single.node.client();
    assert_eq!(client.call(&["SET", "k", "v"]), ok());
    let reply = client.call(&["QUORATE", "SHARD", "ADD", &single.address]);
    assert!(
        harness::text(&reply).contains("belongs to a cluster of its own"),
        "{reply:?}"
    );
}

#[test]
fn the_metrics_count_the_traffic_and_the_failures_of_links() {
    let first = Single::start("127.0.0.1", &[("admin-bind", "127.0.0.1:0")]);
    let second = Single::start("127.0.0.1", &[("shard-of", &first.address)]);
    let mut client = first.node.client();
    assert_eq!(client.call(&["SET", "k", "v"]), ok());
    let added = client.call(&["QUORATE", "SHARD", "ADD", &second.address]);
    assert_eq!(added, Value::Integer(2));
    let await_values = |wanted: &[(&str, bool)]| {
        wait_until("the metrics follow", || {
            let (_, text) = http_get(first.node.admin_addr.expect("configured"), "/metrics");
            wanted.iter().all(|(name, is_positive)| {
                let value = |line: &str| {
                    let rest = line
                        .strip_prefix("quorate_shard_link")?
                        .strip_prefix(name)?;
                    rest.trim().parse::<u64>().ok()
                };
                text.lines().find_map(value).map(|it| it > 0) == Some(*is_positive)
            })
        });
    };
    await_values(&[
        ("s{state=\"up\"}", true),
        ("s{state=\"accepted\"}", true),
        ("s{state=\"failing\"}", false),
        ("_messages_sent_total", true),
        ("_sent_bytes_total", true),
        ("_messages_received_total", true),
        ("_received_bytes_total", true),
    ]);
    drop(second);
    await_values(&[
        ("s{state=\"up\"}", false),
        ("s{state=\"failing\"}", true),
        ("_failures_total", true),
        ("_messages_dropped_total", true),
    ]);
}

#[test]
fn slots_with_huge_elements_move_over_tls() {
    let dir = tempfile::tempdir().expect("a directory");
    let pki = Pki::new(dir.path(), "peer");
    let mut settings = vec![
        ("peer-tls-cert", text(&pki.cert)),
        ("peer-tls-key", text(&pki.key)),
        ("peer-tls-ca", text(&pki.ca)),
    ];
    let first = Single::start("localhost", &settings);
    settings.push(("shard-of", &first.address));
    let second = Single::start("localhost", &settings);
    let (keys, value) = (["a", "b", "c", "d", "e", "f"], "x".repeat(900_000));
    let mut client = first.node.client();
    for key in keys {
        assert_eq!(client.call(&["SET", key, &value]), ok());
    }
    let added = client.call(&["QUORATE", "SHARD", "ADD", &second.address]);
    assert_eq!(added, Value::Integer(2));
    let mut other = second.node.client();
    wait_until("the second shard serves a value", || {
        keys.iter()
            .any(|key| other.call(&["GET", key]) == bulk(&value))
    });

    let mut plain = Wire::new(TcpStream::connect(first.peer_addr).expect("the port is open"));
    plain.greet(&Greeting::Hello(link_hello()));
    let mut answer = Vec::new();
    let _reset = std::io::Read::read_to_end(&mut plain.stream, &mut answer);
    assert!(!answer.starts_with(b"QUORATE"), "a welcome without TLS");
}
