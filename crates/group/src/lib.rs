//! The replicated side of a node, sans-IO: one member of one Raft group, with its state machine.
//!
//! A [`Group`] takes batches of writes, commits them with Raft, and applies them. It knows no client
//! and no session: it reports effects to an [`Observer`], and replies to a [`Sink`]. A gateway
//! implements both, and reads the group through a shared reference. The crate uses no sockets, files,
//! threads or clocks.
//!
//! # What goes where
//!
//! A module uses only those below it in this table.
//!
//! | module | job |
//! |---|---|
//! | `replay` | applies an archived log to a snapshot, for a restore |
//! | `apply/` | applies committed entries, by the same code on every node |
//! | `group/` | Raft and its duties: members, regions, leases, placement, disks, memory, clocks, feature levels, snapshots, marks, verdicts, the archive |
//! | [`founding`] | a node without data founds a cluster, joins one, or stops |
//! | [`admission`] | the handshake accepts or refuses a peer |
//! | [`storage`] | Raft's entries as records of the log on disk |
//! | `state/` | the state machine, which applies a batch exactly once, and its snapshots |
//! | `notice` | the messages that tell a node's condition |
//! | `message` | the older messages between nodes |
//! | `compaction/` | decides when to take a snapshot, and how far to cut the log |
//! | `consistency` | compares the members' state hashes |
//! | `log_clock/` | the log's time, by which keys expire |
//! | `peer_clock` | deadlines in the clock of another process |
//! | `expiry` | paces the removal of expired keys |
//! | `config` | the settings, and the facts that come with each input |
//! | [`entry`] | the payload of each kind of entry |
//!
//! **To add a message**, see `notice`. [`raft::EntryKind`] is released and closed, so a new kind of entry is a command
//! without a name in a batch, such as [`kv::SHARD_FEED`]. Both need a new feature level.

pub mod admission;
pub mod entry;
pub mod founding;
pub mod storage;

mod apply;
mod cluster_setting;
mod compaction;
mod config;
mod consistency;
mod expiry;
mod group;
mod log_clock;
mod message;
mod notice;
mod peer_clock;
mod replay;
mod state;

pub use apply::{
    Applied, Cursor, Observer, Sink, Start, misrouted_for, transaction_need, watches_hold,
};
pub use cluster_setting::ClusterSetting;
pub use compaction::{Compaction, LastSnapshot};
pub use config::{
    Config, Disconnect, DrainTimes, Held, Membership, NodeInfo, Now, PeerInfo, Placement,
    SentinelConfig,
};
pub use consistency::{Consistency, StateHash};
pub use entry::fork::Fork;
pub use group::{
    Answer, Begun, Consensus, Goal, Group, KEYS_LOST, MarkProgress, MarkStep, Member, MemberChange,
    MemorySample, Pressure, Progress, StartError, Write,
};
pub use group::{
    ChangeRefusal, Condition, DiskSample, LARGE_WRITE_BYTES, Obstacle, RegionRole, Requests, Rules,
    StandbyLag, Takeover, VoterSizes,
};
pub use log_clock::{ClockRequest, ClockResponse, LogClock};
pub use message::{
    AskCopies, AskSubscribers, Copies, DiskState, Forward, ForwardRefused, PeerMessage, Refusal,
    Stopping, Subscribers,
};
pub use notice::{Capacity, Demand, Lineage, Notice, SourcePassword};
pub use peer_clock::PeerClock;
pub use replay::{CheckCounts, Replay, ReplayError, ReplayStep};
pub use state::restore::{HeadSummary, adopt, summary};
pub use state::snapshot::GAVE_WAY;
pub use state::snapshot::{
    LoadedSnapshot, Retired, Snapshot, SnapshotError, SnapshotLoader, key_loader,
};
pub use state::{Admission, LastBatch, Machine};
