//! A Redis and a Quorate cluster, and connections to both at once.

use std::{collections::BTreeSet, io::Write, net::Shutdown};

use harness::{Cluster, Connection, PATIENCE, Plan, Redis, encode, text};
use resp::Value;

use super::compare::{Reply, show, show_command};
use super::generator::{Command, Random};
use super::sharded::{self, Turnover};

/// The two servers, new and empty.
pub struct Servers {
    redis: Redis,
    quorate: Quorate,
}

enum Quorate {
    Node(Box<Cluster>),
    Shards(Turnover),
    /// A port that the test itself serves.
    Port(u16),
}

impl Servers {
    /// Records a skip and returns `None` if Redis 8.8 is not installed.
    pub fn start() -> Option<Servers> {
        Redis::reference(&[]).map(Servers::beside)
    }

    /// Puts Valkey 9.1 in Redis's place. Records a skip and returns `None` if it is not installed.
    pub fn with_valkey() -> Option<Servers> {
        Redis::valkey(&[]).map(Servers::beside)
    }

    pub fn beside_shards(redis: Redis) -> Servers {
        let quorate = Quorate::Shards(Turnover::start());
        Servers { redis, quorate }
    }

    pub fn beside_port(redis: Redis, port: u16) -> Servers {
        let quorate = Quorate::Port(port);
        Servers { redis, quorate }
    }

    fn beside(redis: Redis) -> Servers {
        if sharded::is_requested() {
            return Servers::beside_shards(redis);
        }
        let quorate = Quorate::Node(Box::new(Cluster::start(&Plan::of(1))));
        Servers { redis, quorate }
    }

    /// Makes all further connections reach the same node.
    pub fn on_one_node(mut self) -> Servers {
        if let Quorate::Shards(shards) = &mut self.quorate {
            shards.use_one_node();
        }
        self
    }

    pub fn is_sharded(&self) -> bool {
        matches!(self.quorate, Quorate::Shards(_))
    }

    /// A connection to each.
    pub fn connect(&self) -> PairConnection {
        let redis = self.redis.connect();
        let quorate = match &self.quorate {
            Quorate::Node(cluster) => cluster.node(1).connect(),
            Quorate::Shards(shards) => shards.connect(),
            Quorate::Port(port) => Connection::open(*port).expect("a connection"),
        };
        PairConnection {
            is_sharded: self.is_sharded(),
            redis: Side {
                name: "redis",
                connection: redis,
            },
            quorate: Side {
                name: "quorate",
                connection: quorate,
            },
        }
    }

    /// The names of the reference's commands and subcommands, in lower case.
    pub fn command_names(&self) -> BTreeSet<String> {
        let list = self.redis.connect().call(&["COMMAND", "LIST"]);
        let names = list.as_slice().expect("names").iter();
        names.map(|name| text(name).to_lowercase()).collect()
    }

    /// Sends bytes, to Quorate in two pieces, and closes the sending side. Returns each server's whole output.
    pub fn raw(&self, input: &[u8], random: &mut Random) -> (Vec<u8>, Vec<u8>) {
        let pair = self.connect();
        let split = random.below(input.len() + 1);
        let ask = |mut side: Side, split: usize| {
            let mut sender = side.connection.sender();
            for piece in [&input[..split], &input[split..]] {
                // The server may have closed the connection after an error.
                let _ = sender.write_all(piece);
            }
            let _ = sender.shutdown(Shutdown::Write);
            let rest = side
                .connection
                .receive_rest(super::SILENCE)
                .expect("an end");
            let (mut bytes, is_closed) = rest;
            if !is_closed {
                bytes.extend(b" (and stays open)");
            }
            bytes
        };
        // Redis 8.8 can close without its error if a malformed request arrives in pieces.
        (ask(pair.redis, 0), ask(pair.quorate, split))
    }
}

/// One connection of a pair.
pub struct Side {
    name: &'static str,
    connection: Connection,
}

/// A connection to each server.
pub struct PairConnection {
    pub redis: Side,
    pub quorate: Side,
    pub is_sharded: bool,
}

impl PairConnection {
    pub fn send(&mut self, commands: &[Command]) {
        let bytes: Vec<u8> = commands
            .iter()
            .flat_map(|command| encode(command))
            .collect();
        self.redis.send(&bytes);
        self.quorate.send(&bytes);
    }

    /// One reply of each.
    pub fn receive(&mut self, command: &[Vec<u8>]) -> (Reply, Reply) {
        (self.redis.receive(command), self.quorate.receive(command))
    }

    /// A part of a reply, as if it had been sent alone.
    pub fn encoded(&self, value: &Value) -> Reply {
        let mut bytes = Vec::new();
        value.encode(&mut bytes, resp::Protocol::Resp3);
        (value.clone(), bytes)
    }

    pub fn exchange(&mut self, command: &Command) -> (Reply, Reply) {
        self.send(std::slice::from_ref(command));
        self.receive(command)
    }
}

impl Side {
    pub fn exchange(&mut self, command: &Command) -> Reply {
        self.send(&encode(command));
        self.receive(command)
    }

    fn send(&mut self, bytes: &[u8]) {
        let sent = self.connection.send(bytes);
        sent.unwrap_or_else(|error| panic!("{} takes no bytes: {error}", self.name));
    }

    fn receive(&mut self, command: &[Vec<u8>]) -> Reply {
        let reply = self.connection.receive_with_bytes();
        reply.unwrap_or_else(|error| {
            panic!(
                "{} does not answer {}: {error}",
                self.name,
                show_command(command)
            )
        })
    }

    /// All frames until the answer to a PING with this text.
    pub fn receive_until(&mut self, marker: &str) -> Vec<Reply> {
        let mut frames = Vec::new();
        loop {
            let frame = self.receive(&[b"PING".to_vec(), marker.into()]);
            if frame
                .1
                .windows(marker.len())
                .any(|window| window == marker.as_bytes())
            {
                return frames;
            }
            frames.push(frame);
        }
    }

    /// Follows a cursor to its end.
    pub fn scan(&mut self, first: &Command) -> BTreeSet<Vec<u8>> {
        let mut command = first.clone();
        let mut keys = BTreeSet::new();
        poll_bounded(|| {
            self.send(&encode(&command));
            let (reply, bytes) = self.receive(&command);
            let Some([Value::Bulk(cursor), Value::Array(found)]) = reply.as_slice() else {
                panic!("{}: SCAN answers {}", self.name, show(&bytes));
            };
            for key in found {
                keys.insert(key.as_bytes().expect("a key").to_vec());
            }
            command[1] = cursor.clone();
            cursor == b"0"
        });
        keys
    }
}

/// Repeats until done, with a timeout.
fn poll_bounded(mut is_done: impl FnMut() -> bool) {
    let started = std::time::Instant::now();
    while !is_done() {
        assert!(started.elapsed() < PATIENCE, "a scan that does not end");
    }
}
