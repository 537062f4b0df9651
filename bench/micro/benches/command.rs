//! Benchmarks a command's whole path through three replicas in one thread, without I/O. Disk writes
//! complete at once.
//!
//! The allocation counts cover all three replicas.

use std::collections::VecDeque;

use divan::Bencher;
use divan::counter::ItemsCount;
use micro::key;
use raft::{ClusterId, NodeId, Recovered};
use replica::{ClientId, ClientInfo, Config, Now, Output, PeerMessage, Replica};

#[global_allocator]
static ALLOCATIONS: divan::AllocProfiler = divan::AllocProfiler::system();

fn main() {
    divan::main();
}

/// Clients, and the commands that each sends at once.
const LOADS: [(usize, usize); 3] = [(1, 1), (50, 1), (50, 16)];
const NODES: u64 = 3;
const KEYS: usize = 100_000;

/// SET of 128 bytes.
#[divan::bench(args = LOADS)]
fn set(bencher: Bencher, load: (usize, usize)) {
    measure(bencher, load, |request, key| {
        request.extend_from_slice(b"*3\r\n$3\r\nSET\r\n$16\r\n");
        request.extend_from_slice(key);
        request.extend_from_slice(b"\r\n$128\r\n");
        request.extend_from_slice(&[b'v'; 128]);
        request.extend_from_slice(b"\r\n");
    });
}

/// GET of a key that is not there: what a linearizable read costs beside the value.
#[divan::bench(args = LOADS)]
fn get(bencher: Bencher, load: (usize, usize)) {
    measure(bencher, load, |request, key| {
        request.extend_from_slice(b"*2\r\n$3\r\nGET\r\n$16\r\n");
        request.extend_from_slice(key);
        request.extend_from_slice(b"\r\n");
    });
}

fn measure(
    bencher: Bencher,
    (clients, pipeline): (usize, usize),
    write: impl Fn(&mut Vec<u8>, &[u8; 16]),
) {
    let mut group = Group::new(clients);
    let mut number = 0;
    let mut request = Vec::new();
    let mut turn = |group: &mut Group| {
        for client in 0..clients {
            request.clear();
            for _ in 0..pipeline {
                // A step that is coprime to the key count visits all keys in scattered order.
                number = (number + 61_803) % KEYS;
                write(&mut request, &key(number));
            }
            group.receive(client, &request);
        }
        group.settle();
        group.take_replies(clients * pipeline);
    };
    for _ in 0..KEYS.div_ceil(clients * pipeline) {
        turn(&mut group);
    }
    bencher
        .counter(ItemsCount::new(clients * pipeline))
        .bench_local(|| turn(&mut group));
}

/// Three replicas, the first of which leads and has the clients.
struct Group {
    replicas: Vec<Replica>,
    output: Output,
    mail: VecDeque<(NodeId, NodeId, PeerMessage)>,
    clients: Vec<ClientId>,
    now: Now,
    replies: usize,
}

impl Group {
    fn new(clients: usize) -> Group {
        let now = Now {
            wall_ms: 1,
            mono_us: 1,
        };
        let start = |id| {
            Replica::new(config(NodeId(id)), Recovered::default(), None, now).expect("it can start")
        };
        let mut group = Group {
            replicas: (1..=NODES).map(start).collect(),
            output: Output::default(),
            mail: VecDeque::new(),
            clients: Vec::new(),
            now,
            replies: 0,
        };
        while !(group.replicas[0].raft().is_leader() && group.replicas[0].is_ready()) {
            group.now.mono_us += 10_000;
            // Only the first replica's clock runs, so it wins the election.
            group.replicas[0].tick(group.now);
            group.settle();
        }
        for _ in 0..clients {
            let client = group.replicas[0].client_connected(group.now, ClientInfo::default());
            group.clients.push(client.expect("there is room"));
        }
        group
    }

    fn receive(&mut self, client: usize, request: &[u8]) {
        let client = self.clients[client];
        self.replicas[0].client_received(self.now, client, request);
    }

    /// Runs all replicas until no messages remain.
    fn settle(&mut self) {
        loop {
            for index in 0..self.replicas.len() {
                while self.turn(index) {}
            }
            if self.mail.is_empty() {
                return;
            }
            while let Some((from, to, message)) = self.mail.pop_front() {
                self.replicas[to.0 as usize - 1].peer_message(self.now, from, message);
            }
        }
    }

    /// Runs one turn of a replica. Returns true if a completed write requires another.
    fn turn(&mut self, index: usize) -> bool {
        let (replica, output) = (&mut self.replicas[index], &mut self.output);
        replica.drain(self.now, output);
        let from = NodeId(index as u64 + 1);
        let messages = output.messages.drain(..);
        self.mail
            .extend(messages.map(|(to, message)| (from, to, message)));
        for client in output.flush.drain(..) {
            let bytes = replica.client_output(client);
            self.replies += bytes.iter().filter(|byte| **byte == b'\n').count();
            let count = bytes.len();
            replica.client_written(client, count);
        }
        let written = output.writes.pop();
        if let Some(last) = &written {
            replica.persisted(self.now, last.id);
        }
        written.is_some()
    }

    fn take_replies(&mut self, expected: usize) {
        assert_eq!(std::mem::take(&mut self.replies), expected, "a line each");
    }
}

fn config(node: NodeId) -> Config {
    let address = |id| (NodeId(id), format!("127.0.0.1:{}", 8000 + id));
    let members = (1..=NODES).map(address).collect();
    Config {
        election_timeout_ms: 500,
        heartbeat_ms: 100,
        // No snapshots.
        snapshot_log_bytes_min: u64::MAX,
        snapshot_log_bytes_max: u64::MAX,
        client_addr: format!("127.0.0.1:{}", 7000 + node.0),
        ..Config::new(ClusterId(1), node, members, [1; 16])
    }
}
