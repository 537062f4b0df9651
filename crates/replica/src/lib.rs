//! Everything that happens to a command, sans-IO: one replica of one group, with its clients.
//!
//! # What it is
//!
//! A [`Replica`] combines Raft, the keyspace and this node's *gateway*, which holds the client
//! sessions. An I/O layer, the *shell*, passes in client bytes, peer messages, disk completions and
//! ticks. [`Replica::drain`] returns the shell's work in an [`Output`]. This crate uses no sockets,
//! files, threads or clocks, so the simulator runs the same code as the server.
//!
//! # The idea
//!
//! One log; every replica applies it; the node that holds the client answers. The gateway packs
//! writes into batches and gets them into the log, by itself or through the leader. When it applies
//! a batch of its own it makes the replies and sends them. Reads wait for a read index and run on
//! the gateway's own keyspace. So every node serves every command, the leader answers only its own
//! clients, and a leader change is a pause.
//!
//! # The path of a command, by module
//!
//! | module | what happens there |
//! |---|---|
//! | `gateway`, `group` | the two parts of a replica: its clients, and Raft with the state machine |
//! | `session` | a connection: its state, its raw input, its output |
//! | `dispatch` | requests are parsed, checked, and cut into runs |
//! | `encoding`, `batch`, `plan` | writes are encoded into batches, and pending replies into plans |
//! | `outbox` | batches are numbered and handed to the leader until they are applied |
//! | `reads` | runs of reads wait for a confirmed index |
//! | `machine` | a batch takes effect once, however often it appears in the log |
//! | `apply` | batches are applied, by the same code on every node |
//! | `execute` | plans are run: reads are executed, and replies are made |
//! | `transaction` | MULTI, EXEC, WATCH |
//! | `commands` | commands about the connection, the node or the cluster |
//! | `membership` | the members' addresses and pending changes |
//! | `founding` | a node without data founds a cluster, joins one, or stops |
//! | `admission` | the handshake accepts or refuses a peer |
//! | `features` | the cluster's feature level |
//! | `storage` | Raft's entries as records of the log on disk |
//! | `compaction` | snapshots are scheduled, and the log is compacted |
//! | `snapshot`, `head` | the state is encoded for a file, and loaded from one |
//! | `copies` | WAIT counts the disks that hold a write |
//! | `consistency` | replicas compare state hashes, and one that differs stops |
//! | `backup` | a snapshot is sent to a client, or adapted for a new cluster |
//! | `inspect`, `witness` | views of batches and replies for checkers and tools |
//!
//! # Exactly once
//!
//! A batch is named by (gateway, incarnation, sequence). The gateway keeps it until it has applied
//! it, and resends it whenever it may be lost. The state machine keeps the last sequence of each
//! gateway and applies only the next one. The incarnation is the node's start count, which is
//! stored durably in its data directory.
//!
//! # What a client is told
//!
//! An error says whether the command took effect. `NOQUORUM`: it did not; it was never handed to a
//! leader. `UNCERTAIN`: it may have; it was handed over, and the deadline passed. `DISKFULL`: it did
//! not; the leader refused the only copy.

pub mod admission;
pub mod founding;
pub mod inspect;
pub mod storage;

mod apply;
mod apply_position;
mod backup;
mod batch;
mod bootstrap;
mod cluster_settings;
mod commands;
mod compaction;
mod config;
mod consistency;
mod copies;
mod deferred;
mod dispatch;
mod effects;
mod encoding;
mod errors;
mod execute;
mod features;
#[cfg(test)]
mod format_tests;
mod gateway;
mod group;
mod head;
mod kinds;
mod log_clock;
mod log_places;
mod logins;
mod machine;
mod membership;
mod message;
mod metrics;
mod monitor;
mod node;
mod outbox;
mod output;
mod output_limits;
mod parts;
mod plan;
mod pubsub;
mod random;
mod read_waits;
mod reads;
mod replica;
mod session;
mod settings;
mod slowlog;
mod snapshot;
mod stats;
mod subscriber_counts;
mod tracking;
mod transaction;
mod users;
mod waits;
mod watchers;
mod witness;

pub use apply_position::ApplyPosition;
pub use backup::{
    BACKUP_PIECE_BYTES_MAX, BackupAnswer, BackupRequest, BackupStep, HeadSummary, adopt, summary,
};
pub use cluster_settings::ClusterSetting;
pub use commands::COMMANDS;
pub use config::{
    ClientId, ClientInfo, Config, Disconnect, HostStats, Membership, NodeInfo, Now, PeerInfo,
};
pub use consistency::StateHash;
pub use features::{FeatureLevelError, FeatureLevels};
pub use group::{MemorySample, StartError};
pub use kv::is_panic_caught;
pub use kv::users::UsersFile;
pub use kv::{DecodedBlock, compression};
pub use log_clock::{ClockRequest, ClockResponse};
pub use message::{
    AskCopies, AskSubscribers, Copies, DiskState, Forward, ForwardRefused, PeerMessage, Refusal,
    Stopping, Subscribers,
};
pub use metrics::Metrics;
pub use output::{Output, Shutdown, Write};
pub use output_limits::{Backlog, OutputLimits};
pub use replica::Replica;
pub use snapshot::{LoadedSnapshot, Retired, Snapshot, SnapshotError, SnapshotLoader};
pub use stats::{ACL_REASONS, Latencies, Traffic};
pub use storage::StorageError;
pub use users::sources::UserNews;
pub use waits::RECEIPT_BYTES_MAX;
pub use witness::{AFTER_ENTRY, Applied, Witness};
