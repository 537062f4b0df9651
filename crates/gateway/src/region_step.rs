//! The requests about regions that the gateway passes to its group.

use raft::EntryId;

/// A parsed QUORATE REGION.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionStep {
    State,
    Switchover(String),
    /// The peer addresses at which members run now.
    Meet(Vec<(u64, String)>),
    Seal(u32),
    /// The era, and the last entry that a sealed node has committed.
    Fork(u32, EntryId),
    Rejoin(Rejoin),
}

/// The place that the cluster has given to the successor of a superseded node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejoin {
    pub node: u64,
    pub token: u64,
    /// The other members, with their peer addresses.
    pub members: Vec<(u64, String)>,
}
