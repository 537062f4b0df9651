//! The client that all tools share.

mod cluster;
mod connection;

pub(crate) use self::cluster::{CONNECT_TIMEOUT, Cluster, addresses_of};
pub(crate) use self::connection::{ClientError, Connection};
