//! The client that all tools share: the connection, failover, and one parser for each common reply.

mod cluster;
mod connection;
mod info;
mod reply;
mod scan;
pub(crate) mod topology;

pub(crate) use self::cluster::{CONNECT_TIMEOUT, Cluster};
pub(crate) use self::connection::{ClientError, Connection};
pub(crate) use self::info::Info;
pub(crate) use self::reply::{has_code, moved_to, text};
pub(crate) use self::scan::Scan;
