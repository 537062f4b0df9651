//! A real Redis with one connection to it.

use harness::{Connection, Redis, encode};

pub(crate) struct Server {
    connection: Connection,
    _redis: Redis,
}

impl Server {
    /// Returns `None` if Redis 8.8 is not installed.
    pub(crate) fn start() -> Option<Server> {
        let redis = Redis::reference(&[])?;
        Some(Server {
            connection: redis.connect(),
            _redis: redis,
        })
    }

    /// Sends a request and returns the raw reply.
    pub(crate) fn ask(&mut self, request: &[&[u8]]) -> Vec<u8> {
        self.connection.send(&encode(request)).expect("Redis reads");
        self.connection
            .receive_with_bytes()
            .expect("Redis answers")
            .1
    }
}
