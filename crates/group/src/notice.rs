//! The notices between replicas, which tell a node's condition and need no reliable delivery.
//!
//! **To add one**, give [`Notice`] a variant, and handle it in [`Group::on_notice`](crate::Group::on_notice). The
//! shell's codec gives it its bytes. Send it only to members that support its feature level.

use borsh::{BorshDeserialize, BorshSerialize};
use raft::{LogIndex, NodeId, Signal};

use crate::config::Placement;
use crate::entry::fork::Fork;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Signal(Signal),
    /// The sender's placement, and the members to which it has no link.
    Placement(Placement, Vec<NodeId>),
    /// A member asks the leader for relief.
    Demand(Demand),
    /// A member tells all others the bytes of its memory.
    MemorySize(u64),
    /// A member tells the others of borrowed keys for which reads wait.
    AwaitedKeys(Vec<Vec<u8>>),
    /// In a cluster with regions, each node repeats this to its peers.
    Lineage(Lineage),
    /// A voter repeats this while it writes a snapshot.
    Snapshotting,
    /// A member tells all others what it can take.
    Capacity(Capacity),
    /// A standby that takes no entries tells the leader the bytes of data that it could hold.
    Overfull(u64),
    /// The leader answers that its snapshots from this entry on are small enough.
    Fits(LogIndex),
    /// A voter repeats the bytes per second at which its last snapshot advanced, if that snapshot has crowded its memory.
    ViewPace(u64),
    /// A member with a nearly full data disk repeats its free bytes.
    FreeDisk(u64),
    /// A member repeats the password for which a token in the log stands.
    SourcePassword(SourcePassword),
}

/// The password of the servers that the cluster follows.
#[derive(Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SourcePassword {
    /// The value of `masterauth` in the log.
    pub token: Vec<u8>,
    pub password: Vec<u8>,
}

impl std::fmt::Debug for SourcePassword {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.token.escape_ascii())
    }
}

/// The data that a member's disks can still take, and its need for a pause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Capacity {
    /// The free space of the spill disk; 0 if it takes no writes.
    pub(crate) spill_free_bytes: u64,
    /// The growth for which the data disk has room.
    pub(crate) data_room_bytes: u64,
    /// True if a passing shortage of memory or space is about to refuse writes.
    pub(crate) stops_producers: bool,
}

/// A node's region, and the branch of the log that it knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Lineage {
    /// The setting `region`, or empty.
    pub region: String,
    /// The last era with a committed entry, and the last with any entry.
    pub(crate) committed_era: u32,
    pub(crate) latest_era: u32,
    pub(crate) forks: Vec<Fork>,
}

/// A member's request to the leader about the size of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The bytes by which a cache may grow, or must shrink.
    pub growth_bytes: i64,
    pub holds_producers: bool,
}

impl Demand {
    /// The growth that a member allows if it does not measure its memory.
    pub const GROWTH_BYTES_MAX: i64 = 1 << 59;

    pub(crate) const NONE: Demand = Demand {
        growth_bytes: Demand::GROWTH_BYTES_MAX,
        holds_producers: false,
    };

    pub fn new(growth_bytes: i128, holds_producers: bool) -> Demand {
        let most = i128::from(Demand::GROWTH_BYTES_MAX);
        Demand {
            growth_bytes: growth_bytes.clamp(-most, most) as i64,
            holds_producers,
        }
    }
}
