//! The listening sockets and their certificates.

pub(crate) mod listener;
pub(crate) mod tls;
