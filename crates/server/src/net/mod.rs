//! The parts that the connections of nodes, sidecars and tools share. Only this module connects a
//! socket or builds a client of TLS.

pub(crate) mod blocking;
pub(crate) mod handshakes;
pub(crate) mod known_nodes;
pub(crate) mod resolver;
pub(crate) mod tls;
pub(crate) mod tls_failures;
pub(crate) mod tokens;
pub(crate) mod transport;
