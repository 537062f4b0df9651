//! The client that all tools share: the connection, failover, and one parser for each common reply.

mod cluster;
mod connection;
mod console;
mod info;
mod reply;
mod scan;

pub(crate) use procedures::console::{CONNECT_TIMEOUT, ClientError};
pub(crate) use procedures::topology;

pub(crate) use self::cluster::Cluster;
pub(crate) use self::connection::Connection;
pub(crate) use self::info::Info;
pub(crate) use self::reply::{has_code, moved_to, text};
pub(crate) use self::scan::Scan;
