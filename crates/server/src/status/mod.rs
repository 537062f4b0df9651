//! The state of a cluster, for people: one model behind `quorate status`, the status page and
//! `/status.json`.
//!
//! Each node describes itself in a [`NodeInfo`]. [`Status`] judges and prints a list of [`Row`]s with those.
//! The crate `management` has that model. This module feeds it in the reactor, and hands the result to the admin port.

pub(crate) mod known_members;
mod probes;
pub(crate) mod progress;
mod published;

pub use management::status::{
    Absence, LongScript, MemberInfo, NodeInfo, Row, Status, aligned, grouped, uneven_text,
};
pub use management::status::{CertificatesInUse, DatabaseSizes, PortCertificate};
pub(crate) use management::status::{ShardInfo, ShardTable, page};

pub(crate) use self::probes::Observer;
pub(crate) use self::published::{Published, Snapshot};
