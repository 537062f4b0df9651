//! The parts that client and peer connections share.

pub(crate) mod blocking;
pub(crate) mod handshakes;
pub(crate) mod known_nodes;
pub(crate) mod resolver;
pub(crate) mod tls_failures;
pub(crate) mod tokens;
pub(crate) mod transport;
