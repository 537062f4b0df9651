//! Proxies that can cut the links between nodes.
//!
//! Each node sits behind its own proxy, and the member list names the proxies. A proxy identifies
//! the dialler from its greeting, so it can cut one direction between two nodes. A cut link drops
//! bytes. When it heals, connections that lost bytes are reset, because TCP never leaves gaps in a
//! stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{ErrorKind, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

/// The interval at which a waiting thread checks if it should stop.
const TICK: Duration = Duration::from_millis(20);

/// A (sender, receiver) pair. It covers both connections between the two nodes.
type Link = (usize, usize);

/// The links of a cluster.
pub struct Network {
    state: Arc<State>,
    acceptors: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct State {
    is_closed: AtomicBool,
    has_shards: bool,
    ports: Mutex<Vec<u16>>,
    /// Bytes from the first to the second are dropped.
    cut: Mutex<BTreeSet<Link>>,
    /// Live connections, to be closed from outside.
    connections: Mutex<BTreeMap<u64, Pair>>,
}

struct Pair {
    dialler: TcpStream,
    acceptor: TcpStream,
    link: Option<Link>,
    has_lost: bool,
}

impl Network {
    /// A proxy in front of each port; node N is behind `targets[N - 1]`.
    pub fn before(targets: &[u16]) -> Network {
        let network = Network::with(State::default());
        for target in targets {
            network.add(*target);
        }
        network
    }

    /// A network for several clusters. Their ids repeat, so a node has the number of its proxy.
    pub(crate) fn of_shards() -> Network {
        Network::with(State {
            has_shards: true,
            ..State::default()
        })
    }

    fn with(state: State) -> Network {
        Network {
            state: Arc::new(state),
            acceptors: Mutex::default(),
        }
    }

    /// Adds the proxy of the next node, and returns its port.
    pub(crate) fn add(&self, target: u16) -> u16 {
        let port = super::free_ports(1)[0];
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
        listener
            .set_nonblocking(true)
            .expect("a socket that does not block");
        let mut ports = guard(&self.state.ports);
        ports.push(port);
        let (node, state) = (ports.len(), Arc::clone(&self.state));
        let acceptor = thread::spawn(move || accept_all(&listener, node, target, &state));
        guard(&self.acceptors).push(acceptor);
        port
    }

    /// The ports of the proxies.
    pub fn ports(&self) -> Vec<u16> {
        guard(&self.state.ports).clone()
    }

    /// Returns the number of the proxy at a peer address.
    pub(crate) fn node_at(&self, address: &str) -> usize {
        self.state.node_at(address).expect("a proxy's address")
    }

    /// Drops all bytes from and to a node.
    pub fn isolate(&self, node: usize) {
        let mut cut = guard(&self.state.cut);
        for other in (1..=self.ports().len()).filter(|other| *other != node) {
            cut.extend([(node, other), (other, node)]);
        }
    }

    /// Drops bytes from one node to another, and lets those of the other direction pass.
    pub fn cut(&self, from: usize, to: usize) {
        guard(&self.state.cut).insert((from, to));
    }

    /// Lets everything pass again. Connections that have lost bytes are closed.
    pub fn heal(&self) {
        guard(&self.state.cut).clear();
        for pair in guard(&self.state.connections)
            .values()
            .filter(|pair| pair.has_lost)
        {
            pair.close();
        }
    }

    /// Closes every connection from and to a node, as a switch that restarts would.
    pub fn reset(&self, node: usize) {
        for pair in guard(&self.state.connections).values() {
            if pair
                .link
                .is_some_and(|(from, to)| from == node || to == node)
            {
                pair.close();
            }
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.state.is_closed.store(true, Ordering::Relaxed);
        for pair in guard(&self.state.connections).values() {
            pair.close();
        }
        for acceptor in guard(&self.acceptors).drain(..) {
            // A panic in a proxy has already been printed and has failed the test.
            let _ = acceptor.join();
        }
    }
}

impl State {
    fn node_at(&self, address: &str) -> Option<usize> {
        let port: u16 = address.rsplit_once(':')?.1.parse().ok()?;
        Some(guard(&self.ports).iter().position(|it| *it == port)? + 1)
    }
}

impl Pair {
    fn close(&self) {
        // They may be closed already.
        let _ = self.dialler.shutdown(Shutdown::Both);
        let _ = self.acceptor.shutdown(Shutdown::Both);
    }
}

fn accept_all(listener: &TcpListener, node: usize, target: u16, state: &Arc<State>) {
    let mut number = node as u64;
    while !state.is_closed.load(Ordering::Relaxed) {
        match listener.accept() {
            Ok((dialler, _)) => {
                number += 1000;
                // If the node refuses the connection, close the dialler's too, so it learns that
                // the process is gone.
                if let Ok(acceptor) = TcpStream::connect(("127.0.0.1", target)) {
                    relay(dialler, acceptor, number, node, state);
                }
            }
            Err(_) => thread::sleep(TICK / 4),
        }
    }
}

fn relay(dialler: TcpStream, acceptor: TcpStream, number: u64, node: usize, state: &Arc<State>) {
    for stream in [&dialler, &acceptor] {
        stream.set_nonblocking(false).expect("a socket that blocks");
        stream.set_nodelay(true).expect("a socket without delay");
        stream
            .set_read_timeout(Some(TICK))
            .expect("a timeout above zero");
    }
    let clone = |stream: &TcpStream| stream.try_clone().expect("a second handle to a socket");
    let pair = Pair {
        dialler: clone(&dialler),
        acceptor: clone(&acceptor),
        link: None,
        has_lost: false,
    };
    guard(&state.connections).insert(number, pair);
    let (forth, back) = (Arc::clone(state), Arc::clone(state));
    let (dialler_out, acceptor_out) = (clone(&dialler), clone(&acceptor));
    thread::spawn(move || forward(dialler, acceptor_out, number, node, true, &forth));
    thread::spawn(move || forward(acceptor, dialler_out, number, node, false, &back));
}

/// Carries bytes one way until either side closes.
fn forward(
    mut from: TcpStream,
    mut to: TcpStream,
    number: u64,
    node: usize,
    is_forth: bool,
    state: &State,
) {
    let mut greeting = Vec::new();
    let mut chunk = vec![0; 64 << 10];
    while !state.is_closed.load(Ordering::Relaxed) {
        let count = match from.read(&mut chunk) {
            Ok(0) => break,
            Ok(count) => count,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                continue;
            }
            Err(_) => break,
        };
        let mut connections = guard(&state.connections);
        let Some(pair) = connections.get_mut(&number) else {
            break;
        };
        let mut passing = &chunk[..count];
        if is_forth && pair.link.is_none() {
            // Buffer the bytes until the dialler is identified.
            greeting.extend_from_slice(passing);
            match dialler_of(&greeting, state) {
                Some(dialler) => pair.link = Some((dialler, node)),
                None => continue,
            }
            passing = &greeting;
        }
        let is_cut = pair.link.is_some_and(|(dialler, acceptor)| {
            let way = if is_forth {
                (dialler, acceptor)
            } else {
                (acceptor, dialler)
            };
            guard(&state.cut).contains(&way)
        });
        pair.has_lost |= is_cut;
        let must_close = pair.has_lost && !is_cut;
        drop(connections);
        if must_close || !is_cut && to.write_all(passing).is_err() {
            break;
        }
    }
    if let Some(pair) = guard(&state.connections).remove(&number) {
        pair.close();
    }
}

/// Returns the node that sent a greeting, or `None` if the greeting is incomplete.
///
/// The layout is: magic (8 bytes), length (4, little-endian), checksum (4), protobuf message.
/// Field 1 of the message is the greeting. Its field 5 is the id, and field 13 the peer address.
fn dialler_of(greeting: &[u8], state: &State) -> Option<usize> {
    let length = u32::from_le_bytes(greeting.get(8..12)?.try_into().ok()?) as usize;
    let body = greeting.get(16..16 + length)?;
    let hello = field(body, 1).expect("a greeting");
    let Field::Bytes(hello) = hello else {
        panic!("a greeting is a message")
    };
    if let Some(Field::Bytes(address)) = field(hello, 13).filter(|_| state.has_shards) {
        // No cut names node 0, which stands for a node without a proxy.
        return state.node_at(&String::from_utf8_lossy(address)).or(Some(0));
    }
    match field(hello, 5).expect("a greeting names its sender") {
        Field::Number(id) => Some(id as usize),
        Field::Bytes(_) => panic!("a node id is a number"),
    }
}

enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// One field of a protobuf message.
fn field(mut message: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !message.is_empty() {
        let key = varint(&mut message);
        let (number, wire_type) = (key >> 3, key & 7);
        let value = match wire_type {
            0 => Field::Number(varint(&mut message)),
            1 => Field::Bytes(message.split_off(..8).expect("eight bytes")),
            2 => {
                let length = varint(&mut message) as usize;
                Field::Bytes(
                    message
                        .split_off(..length)
                        .expect("as many bytes as announced"),
                )
            }
            other => panic!("wire type {other} in a greeting"),
        };
        if number == wanted {
            return Some(value);
        }
    }
    None
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().expect("a complete varint");
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    value
}

fn guard<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
