//! Proxies that can delay, narrow and cut the links between nodes.
//!
//! Each node sits behind its own proxy, and the member list names the proxies. A proxy identifies
//! the dialler, so each direction between two nodes has its own [`Link`].
//!
//! A *silent* link holds bytes and closes back, and delivers them when it heals. A *cut* link drops
//! bytes. When it heals, connections that lost bytes are reset, because TCP never leaves gaps in a
//! stream.

mod carrier;
mod dialler;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use self::carrier::accept_all;

/// A (sender, receiver) pair. It covers all connections between the two nodes.
type Way = (usize, usize);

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
    processes: Mutex<BTreeMap<usize, u32>>,
    links: Mutex<BTreeMap<Way, Link>>,
    /// The moment at which each narrow link has sent the bytes that it has taken.
    busy_until: Mutex<BTreeMap<Way, Instant>>,
    carried_bytes: Mutex<BTreeMap<Way, u64>>,
    /// Bytes from the first to the second are dropped.
    cut: Mutex<BTreeSet<Way>>,
    /// Live connections, to be closed from outside.
    connections: Mutex<Vec<Arc<Pair>>>,
}

struct Pair {
    dialler: TcpStream,
    acceptor: TcpStream,
    way: Way,
    has_lost: AtomicBool,
}

/// The quality of one direction between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    delay: Duration,
    bytes_per_second: Option<u64>,
    is_silent: bool,
}

impl Link {
    pub const CLEAR: Link = Link {
        delay: Duration::ZERO,
        bytes_per_second: None,
        is_silent: false,
    };

    /// A lost route. The receiver sees nothing, not even the death of the sender.
    pub const SILENT: Link = Link {
        is_silent: true,
        ..Link::CLEAR
    };

    /// Sets the time for one way, which is half a round trip.
    pub const fn delayed(mut self, delay: Duration) -> Link {
        self.delay = delay;
        self
    }

    /// Sets the bandwidth that all connections of this direction share.
    pub const fn narrowed(mut self, bytes_per_second: u64) -> Link {
        assert!(bytes_per_second > 0, "use Link::SILENT");
        self.bytes_per_second = Some(bytes_per_second);
        self
    }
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
    pub fn of_shards() -> Network {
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
    pub fn add(&self, target: u16) -> u16 {
        let port = super::free_ports(1)[0];
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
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

    /// Names a node's process. This identifies diallers that use TLS or another protocol.
    pub fn set_process(&self, node: usize, process: u32) {
        guard(&self.state.processes).insert(node, process);
    }

    /// Changes one direction, also for its open connections.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        guard(&self.state.links).insert((from, to), link);
    }

    /// Changes both directions between two sets of nodes, all at one moment.
    pub fn set_between(&self, some: &[usize], others: &[usize], link: Link) {
        let mut links = guard(&self.state.links);
        for &one in some {
            for &other in others.iter().filter(|other| **other != one) {
                links.extend([((one, other), link), ((other, one), link)]);
            }
        }
    }

    pub fn set_all(&self, link: Link) {
        let all: Vec<usize> = (1..=self.ports().len()).collect();
        self.set_between(&all, &all, link);
    }

    /// Returns the bytes that one direction has delivered so far.
    pub fn carried_bytes(&self, from: usize, to: usize) -> u64 {
        *guard(&self.state.carried_bytes)
            .get(&(from, to))
            .unwrap_or(&0)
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

    /// Makes all links clear. Connections that have lost bytes are closed.
    pub fn heal(&self) {
        guard(&self.state.cut).clear();
        guard(&self.state.links).clear();
        for pair in guard(&self.state.connections)
            .iter()
            .filter(|pair| pair.has_lost.load(Ordering::Relaxed))
        {
            pair.close();
        }
    }

    /// Closes every connection from and to a node, as a switch that restarts would.
    pub fn reset(&self, node: usize) {
        for pair in guard(&self.state.connections).iter() {
            if pair.way.0 == node || pair.way.1 == node {
                pair.close();
            }
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.state.is_closed.store(true, Ordering::Relaxed);
        for pair in guard(&self.state.connections).iter() {
            pair.close();
        }
        for (acceptor, port) in guard(&self.acceptors).drain(..).zip(self.ports()) {
            // Wakes the acceptor, unless it has ended.
            let _ = TcpStream::connect(("127.0.0.1", port));
            // A panic in a proxy has already been printed and has failed the test.
            let _ = acceptor.join();
        }
    }
}

impl State {
    fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::Relaxed)
    }

    fn link(&self, way: Way) -> Link {
        *guard(&self.links).get(&way).unwrap_or(&Link::CLEAR)
    }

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

fn guard<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
