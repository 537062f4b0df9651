//! The clients' side of a node, sans-IO: sessions, and their requests until they are answered.
//!
//! A [`Gateway`] packs the writes of its clients into batches for the log. When its own node applies
//! such a batch, the gateway is the [`group::Sink`] and makes the replies. Reads wait for a read index,
//! and run on the node's own data. Nothing here is replicated. A [`Node`] is the gateway with a shared
//! reference to its group, so no code in this crate can change that group.
//!
//! # What goes where
//!
//! A module uses only those below it in this table.
//!
//! | module | job |
//! |---|---|
//! | `turn/`, `metrics` | the steps that the replica calls, and the figures that it reads |
//! | `dispatch/` | parses and checks requests, and groups them into runs |
//! | `reply/` | runs plans: executes reads, and makes the replies to applied writes |
//! | `commands/` | session commands, which concern the connection, the node or the cluster |
//! | `logins/` | logs clients in, and out again when the users change |
//! | `auditing`, `audit` | the events of the audit log |
//! | `accounts` | says where the node's memory is |
//! | `node` | the gateway's state |
//! | `defrag` | the schedule by which the node compacts its memory |
//! | `eviction` | reports of reads, and the leader's victims, under an LRU, LFU or LRM policy |
//! | `blocked/` | clients that wait for keys, streams, copies or a deferred command |
//! | `attached/` | Redis replicas of this node: their copies, and the stream of changes |
//! | `all_shards/` | asks all shards for the counts of INFO and for one copy of their keys, and carries their bulletins |
//! | `watch/` | subscribers, monitors, client-side caches, and the events of a Sentinel |
//! | `users/` | confirmations of logins, and the users of this node's files |
//! | `stats/` | counters, latencies and the slow log |
//! | `session/` | a connection: its state, its input and its output |
//! | `outbox/` | writes and reads on their way to the group, with the plans of their replies |
//! | `sharding`, `relaying`, `relayed_replies` | the agent that deals with the other shards; the relay for plain clients; the replies to a relayed batch |
//! | `resumption/` | the words of sidecars, and the replies and messages that are kept for them |
//! | `drain` | sending clients to other nodes before a stop or a removal |
//! | `dismissal` | the times at which a node that cannot serve closes its clients |
//! | `upgrade` | the limit of the feature level, and the settings that wait for a level |
//! | `migration` | the requests of MIGRATE for the shell |
//! | [`report`] | records of a node's state, and their text in INFO |
//! | `round` | repeats a question to other shards or nodes until they answer |
//! | `client`, `errors`, `settings` | plain values |
//!
//! **To add a session command**, put its row and its handler into a file of `commands/`. A command that
//! is answered later also names its event in `session/blocked.rs`. Data commands belong to [`kv`].
//!
//! # What a client is told
//!
//! An error says whether the command took effect. `NOQUORUM`: it did not; it was never handed to a
//! leader. `UNCERTAIN`: it may have; it was handed over, and enters no log from now on. `DISKFULL`: it did
//! not; the leader refused the only copy.

pub mod report;
pub mod resumption;

mod accounts;
mod all_shards;
mod attached;
mod audit;
mod auditing;
mod blocked;
mod client;
mod commands;
mod defrag;
mod dismissal;
mod dispatch;
mod drain;
mod errors;
mod eviction;
mod lines;
mod logins;
mod metrics;
mod migration;
mod node;
mod outbox;
mod region_step;
mod relayed_replies;
mod relaying;
mod reply;
mod restored;
mod round;
mod session;
mod setting_checks;
mod settings;
mod sharding;
mod share;
mod source_password;
mod spilling;
mod stats;
mod turn;
mod upgrade;
mod users;
mod watch;

pub use accounts::MemoryReport;
pub use all_shards::MarkRequest;
pub use attached::{FullCopy, Recording};
pub use audit::{AuditEvent, AuditKind, Outcome as AuditOutcome};
pub use blocked::RECEIPT_BYTES_MAX;
pub use client::{
    AFTER_ENTRY, BACKUP_PIECE_BYTES_MAX, BackupAnswer, BackupRequest, BackupStep, ClientId,
    ClientInfo, ClientPort, ClientState, HostStats, Shutdown, Witness,
};
pub use commands::{
    AttachedReport, ClientsReport, FeedReport, FlushReport, PauseReport, SourceReport,
};
pub use commands::{COMMANDS, NodeParameter};
pub use commands::{
    IndexesReport, MemberReport, PrefixReport, RaftReport, ScriptReport, ServerReport, StatusReport,
};
pub use commands::{NodeState, RegionReport, StandbyReport};
pub use drain::{DrainTimes, Held};
pub use errors::Failure;
pub use metrics::AllMetrics;
pub use metrics::{Figure, Metrics};
pub use migration::{MigrateAnswer, MigrateError, MigrateRequest};
pub use node::{Gateway, GroupRequest, Node, TurnOutput};
pub use outbox::plan::Plan;
pub use region_step::{RegionStep, Rejoin};
pub use reply::{Answerer, Keeper};
pub use reply::{PausedPlan, Reporter, Runner};
pub use restored::kept_bytes_max;
pub use session::Orders;
pub use session::blocked::Deferred;
pub use session::output_limits::{Backlog, OutputLimits};
pub use settings::ClusterSetting;
pub use spilling::SpillReport;
pub use stats::timing::{RequestTimes, Timing};
pub use stats::{ACL_REASONS, Latencies, Traffic};
pub use turn::steps::{SentStep, SourceWrites, Step, StepOutcome};
pub use users::sources::UserNews;
