//! The observer's inputs from the shell.

use gateway::report::Deferred;
use gateway::{Metrics, Traffic};

use super::{CertificateReport, NodeInfo};

/// The node's figures at one moment. `ShellReport` describes those that it repeats.
#[derive(Debug)]
pub struct Readings<'a> {
    pub replica: &'a Metrics,
    pub traffic: &'a Traffic,
    pub peers: Vec<PeerLink>,
    pub resident_bytes: u64,
    pub disk_free_bytes: Option<u64>,
    pub damage_count: u64,
    pub certificates: Option<CertificateReport>,
    pub is_stopping: bool,
    pub has_bad_certificates: bool,
    pub has_bad_users: bool,
    pub has_bad_settings: bool,
    pub has_audit_failed: bool,
    pub archive_fault: Option<String>,
    pub refused_peer: Option<String>,
}

/// The state of the connection to one member.
#[derive(Debug)]
pub struct PeerLink {
    pub node: u64,
    pub is_connected: bool,
    pub round_trip_us: u64,
}

/// The node's connections to its peers and to other shards.
pub trait Network {
    /// Sets the report that this node's next pings carry.
    fn set_report(&mut self, report: Deferred<String>);

    /// Returns a connected peer's latest report if it has sent one, and the time of its last frame.
    fn report_of(&self, id: u64) -> Option<(Option<&NodeInfo>, u64)>;

    /// Returns true if this node fails to reach that peer address of another shard.
    fn is_link_down(&self, address: &str, now_us: u64) -> bool;
}
