//! A node without I/O: one [`gateway`] and one [`group`], joined by the *turn*.
//!
//! An I/O layer, the *shell*, passes client bytes, peer messages, disk completions and ticks to a
//! [`Replica`]. [`Replica::drain`] ends a turn, and returns the shell's work in an [`Output`]. These three
//! crates use no sockets, files, threads or clocks, so the simulator runs the same code as the server.
//!
//! # The idea
//!
//! One log; every replica applies it; the node that holds the client answers. So every node serves
//! every command, the leader answers only its own clients, and a leader change is a pause.
//!
//! # What goes where
//!
//! Anything about a client belongs to [`gateway`], and anything replicated to [`group`]. This crate holds
//! only code that needs both, and exports the names that a shell needs.
//!
//! | module | job |
//! |---|---|
//! | `replica/startup` | starts a replica from its recovered data and its settings |
//! | `replica/turn` | passes batches and reads to the group, and committed entries back |
//! | `replica/stage` | pauses and resumes a long command |
//! | `replica/early_reads` | finds the reads that may pass a paused command |
//! | `replica/leased_reads` | finds the reads that this node's lease may answer |
//! | `replica/upkeep` | shares a turn's spare time among eviction, spilling and compaction |
//! | `replica/pressure` | samples the node's memory, and takes the steps against a shortage |
//! | `replica/regions` | takes the steps of QUORATE REGION |
//! | `replica/attached` | passes copies and changes to Redis replicas |
//! | `replica/{archiving,clients,defrag,shards,snapshots,sources,stop}` | the shell's other calls |
//! | `output`, `apply_position` | the shell's work, and its view of the entry that is being applied |
//! | `failover` | the operator's side of a failover: survey, seal and fork |
//! | `reopening` | the order in which the operator then enrols the closed shards |
//! | [`inspect`] | decodes batches for tools and checkers |
//!
//! # Exactly once
//!
//! A batch is named by (gateway, incarnation, sequence). The gateway keeps it until it has applied
//! it, and resends it whenever it may be lost. The state machine keeps the last sequence of each
//! gateway and applies only the next one. The incarnation is the node's start count, which is
//! stored durably in its data directory.

pub mod inspect;

mod apply_position;
mod failover;
mod output;
mod reopening;
mod replica;

pub use gateway::{
    ACL_REASONS, AFTER_ENTRY, BACKUP_PIECE_BYTES_MAX, Backlog, BackupAnswer, BackupRequest,
    BackupStep, COMMANDS, ClientId, ClientInfo, ClientPort, ClientState, ClusterSetting, FullCopy,
    HostStats, Latencies, Metrics, NodeParameter, OutputLimits, RECEIPT_BYTES_MAX, Shutdown,
    Traffic, UserNews, Witness,
};
pub use gateway::{
    AttachedReport, ClientsReport, FeedReport, FlushReport, PauseReport, SourceReport,
};
pub use gateway::{
    MemberReport, MemoryReport, PrefixReport, RaftReport, ScriptReport, ServerReport, StatusReport,
};
pub use gateway::{MigrateAnswer, MigrateError, MigrateRequest};
pub use gateway::{RequestTimes, Timing};
pub use gateway::{SentStep, SourceWrites, Step, StepOutcome};
pub use gateway::{record, report, values};
pub use group::entry::features::{FeatureLevelError, FeatureLevels};
pub use group::storage::StorageError;
pub use group::{
    Applied, AskCopies, AskSubscribers, ClockRequest, ClockResponse, Config, Copies, Disconnect,
    DiskState, Forward, ForwardRefused, HeadSummary, KEYS_LOST, LoadedSnapshot, Membership,
    MemorySample, NodeInfo, Notice, Now, PeerInfo, PeerMessage, Placement, Pressure, Refusal,
    Retired, SentinelConfig, Snapshot, SnapshotError, SnapshotLoader, StartError, StateHash,
    Stopping, Subscribers, Write, admission, adopt, founding, storage, summary,
};
pub use group::{CheckCounts, Replay, ReplayError, ReplayStep};
pub use kv::export::Payload;
pub use kv::users::UsersFile;
pub use kv::{
    Allocator, DATABASE_COUNT, DecodedBlock, OldKeys, SHARD_STEP, SearchJob, SearchJobKind,
    compression, following, is_panic_caught,
};
pub use kv::{
    FileRange, SPILL_FILE_BYTES, Section, SectionBuilder, Spill, SpillDisk, SpillHealth, SpillState,
};

pub use apply_position::ApplyPosition;
pub use failover::{
    Failover, FailoverError, Region, check_switchover, fail_over, parse_report, rehearse_failover,
    take_back,
};
pub use gateway::kept_bytes_max;
pub use gateway::{
    AuditEvent, AuditKind, AuditOutcome, DrainTimes, Held, RegionReport, Rejoin, SpillReport,
    StandbyReport,
};
pub use group::{ChangeRefusal, Condition, DiskSample, Fork, GAVE_WAY, RegionRole, Requests};
pub use kv::{Skew, StoppedScript};
pub use output::Output;
pub use reopening::{Enrolment, ShardReport};
pub use replica::Replica;
pub use replica::startup::Startup;

/// Begins to replay an archived log on a snapshot, with the commands that a node has.
pub fn replay(snapshot: LoadedSnapshot, point: archive::Point) -> Result<Replay, ReplayError> {
    Replay::new(snapshot, point, &COMMANDS)
}
