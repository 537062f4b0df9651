//! A minimal client of a sharded cluster.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    time::Instant,
};

use resp::Value;

use crate::{Connection, PATIENCE, text};

/// Follows `MOVED`, and repeats no command that may have taken effect.
pub struct SlotClient {
    /// The ports to start from. The first one is in use.
    seeds: Vec<u16>,
    /// The port that last served each first argument, which is the key of most commands.
    routes: BTreeMap<String, u16>,
    connections: BTreeMap<u16, Connection>,
}

impl SlotClient {
    /// A client that knows these ports of 127.0.0.1.
    pub fn new(seeds: Vec<u16>) -> SlotClient {
        SlotClient {
            seeds,
            routes: BTreeMap::new(),
            connections: BTreeMap::new(),
        }
    }

    /// Sends a command to the shard that serves it. After an error, its outcome is unknown.
    pub fn ask(&mut self, command: &[&str]) -> io::Result<Value> {
        let key = command.get(1).copied().unwrap_or_default();
        let mut next = self.routes.remove(key);
        let started = Instant::now();
        while started.elapsed() < PATIENCE {
            let port = next.take().unwrap_or(self.seeds[0]);
            let connection = match self.connections.entry(port) {
                Entry::Occupied(entry) => Ok(entry.into_mut()),
                Entry::Vacant(entry) => Connection::open(port).map(|it| entry.insert(it)),
            };
            let Ok(connection) = connection else {
                self.seeds.rotate_left(1);
                std::thread::sleep(crate::wait::POLL_INTERVAL);
                continue;
            };
            let reply = connection.ask(command).inspect_err(|_| {
                self.connections.remove(&port);
            })?;
            next = moved_to(&reply);
            if next.is_none() {
                self.routes.insert(key.to_owned(), port);
                return Ok(reply);
            }
        }
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "no node serves the slot",
        ))
    }

    /// Sends a command and receives its reply, which must not be an error.
    #[track_caller]
    pub fn call(&mut self, command: &[&str]) -> Value {
        let reply = self.ask(command);
        let reply = reply.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        assert!(reply.as_error().is_none(), "{command:?}: {}", text(&reply));
        reply
    }
}

fn moved_to(reply: &Value) -> Option<u16> {
    let error = std::str::from_utf8(reply.as_error()?).ok()?;
    error
        .strip_prefix("MOVED ")?
        .rsplit_once(':')?
        .1
        .parse()
        .ok()
}
