//! The Raft consensus algorithm for one replica of one group, without I/O.
//!
//! This crate uses no clock, socket, file or thread. Time arrives as ticks, messages and disk
//! completions as method calls, and randomness as a seed. All work for the caller comes out in a
//! [`Ready`]. The same inputs always produce the same outputs, so tests can run a whole group in
//! one thread and replay a failure from its seed.
//!
//! Comments cite the *paper* ("In Search of an Understandable Consensus Algorithm", Ongaro and
//! Ousterhout, 2014) and the *thesis* ("Consensus: Bridging Theory and Practice", Ongaro, 2014).
//! The crate's README maps their sections to functions and tests. Read the modules in this order:
//! `types`, `message`, `raft`, `election`, `append`, `replication`, `drain`.
//!
//! # The contract
//!
//! The caller alternates between two steps.
//!
//! First, give the replica an input: [`Raft::tick`], [`Raft::step`], [`Raft::propose`],
//! [`Raft::read_index`] or [`Raft::transfer_leadership`]. Completions are inputs too:
//! [`Raft::persisted`], [`Raft::entries_read`], [`Raft::applied`], [`Raft::snapshot_taken`],
//! [`Raft::install_snapshot`] and [`Raft::snapshot_sent`]. An input only changes state. Give
//! several in a row to batch them: a thousand proposals then become one write and one append.
//!
//! Second, *drain* the replica: call [`Raft::ready`] until it returns `None`. For each result:
//!
//! - Send [`Ready::messages`] at once.
//! - Write [`Ready::persist`] to disk. Writes must complete in order. When one is durable, call
//!   [`Raft::persisted`] and send [`Persist::messages`].
//! - Apply [`Ready::apply`] in order, then call [`Raft::applied`].
//! - Serve [`Ready::reads`] once their index is applied.
//! - Send a snapshot to each follower in [`Ready::send_snapshots`], and report the outcome with
//!   [`Raft::snapshot_sent`].
//!
//! The network may lose, duplicate, reorder and delay messages. The disk may be arbitrarily slow,
//! but it must keep whatever it reported as durable.
//!
//! ```
//! use bytes::Bytes;
//! use raft::{Config, EntryKind, NodeId, Raft, Recovered};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // A group of one, on an empty disk. It elects itself at the first tick.
//! let mut raft = Raft::new(Config::new(NodeId(1), [NodeId(1)]), Recovered::default())?;
//! let mut applied = Vec::new();
//! let mut drain = |raft: &mut Raft| {
//!     while let Some(ready) = raft.ready() {
//!         if let Some(persist) = ready.persist {
//!             // A real shell writes and syncs here.
//!             raft.persisted(persist.write);
//!         }
//!         if let Some(last) = ready.apply.last() {
//!             raft.applied(last.id.index);
//!         }
//!         applied.extend(ready.apply);
//!     }
//! };
//! raft.tick();
//! drain(&mut raft);
//! assert!(raft.is_leader());
//! raft.propose(EntryKind::Batch, Bytes::from_static(b"x = 1"), 0)?;
//! drain(&mut raft);
//! assert_eq!(applied.last().map(|entry| &*entry.payload), Some(b"x = 1".as_slice()));
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! The five properties of the paper's figure 3 hold: Election Safety, Leader Append-Only, Log
//! Matching, Leader Completeness and State Machine Safety. In addition:
//!
//! - *Messages report only durable state.* Votes, terms and acknowledgements wait for the disk. The
//!   leader counts towards a quorum only for entries on its own disk.
//! - *A completion covers only its own write and earlier ones.* Each write has an id. An entry that
//!   is truncated during its write is never mistaken for its replacement.
//! - *Reads are linearizable.* A quorum must confirm the leader's term after the read arrives, and
//!   the leader must have committed an entry in that term.
//! - *No message causes a panic.* An impossible message returns a [`StepError`] and changes
//!   nothing. Assertions catch only bugs in this crate or its caller, and stay on in release
//!   builds.
//! - *Memory is bounded.* There are limits on entries in flight, uncommitted entries, the cache,
//!   and the entries handed out at once.
//!
//! # Beyond the basic algorithm
//!
//! *Pre-votes and CheckQuorum* (thesis, sections 9.6 and 6.2). A partitioned node does not disturb
//! the others when it returns, and a partitioned leader steps down.
//!
//! *Early elections.* A silent leader may only be slow, so followers wait for the election timeout.
//! A connection reset, however, suggests that the leader's process is dead. A follower that sees
//! one asks for pre-votes at once ([`Raft::peer_reset`]), and followers that saw one too may grant
//! them. A follower that still hears the leader grants nothing, and one that hears it again forgets
//! the reset. A crash thus costs a few round trips instead of a timeout. A live leader is replaced
//! only if a majority loses contact within one heartbeat interval. Safety is unaffected, because
//! the voting rules stay the same.
//!
//! *Slow links and disks.* A message that is still arriving counts as contact
//! ([`Raft::peer_sending`]), and campaigns wait longer when votes are slow. See `patience`.
//!
//! *Asynchronous storage* (thesis, section 10.2.1). The leader sends entries before it has written
//! them, and a replica accepts inputs while its disk works.
//!
//! *A log that is mostly on disk.* Memory holds the terms of all entries and a cache of recent
//! entries. The replica requests older ones through [`Ready::read_entries`], for a lagging follower
//! or to apply them after a restart.
//!
//! *Snapshots* (paper, section 7). See `snapshot`.
//!
//! *Membership changes* (paper, section 6; thesis, chapter 4). [`Raft::propose_membership`] changes
//! learners, one voter, or several voters through a joint configuration. The latest configuration
//! in the log is in force ([`Raft::conf`]). See `membership`, `conf_change`, `conf_history` and
//! `reconfigure`, in that order.
//!
//! # For distant members
//!
//! Three options save round trips. All are off by default, and the last two need [`Signal`]s.
//!
//! - [`Raft::overlap_reads`] lets a read begin its round while others are open.
//! - [`Raft::announce_sync_to`] lets a follower among three voters commit by itself. See
//!   `follower_commit`.
//! - [`Raft::drive_leases`] lets every member read without asking. Only this option assumes anything
//!   about clocks. See `lease`.

mod append;
mod conf_change;
mod conf_history;
mod config;
mod drain;
mod election;
mod era;
mod error;
mod fingerprint;
mod follower_commit;
mod invariants;
mod lease;
mod log;
mod membership;
mod message;
mod outbox;
mod patience;
mod progress;
mod quorum;
mod raft;
mod random;
mod read_back;
mod read_index;
mod ready;
mod reconfigure;
mod replication;
mod signal;
mod snapshot;
mod status;
mod transfer;
mod types;
mod writes;

pub use crate::conf_change::{ConfChange, MembershipChange};
pub use crate::config::{Config, ConfigError, Recovered};
pub use crate::error::{MembershipError, ProposeError, ReadError, StepError, TransferError};
pub use crate::membership::{ConfDecodeError, ConfState};
pub use crate::message::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Envelope, Heartbeat, HeartbeatResponse,
    Message, ReadIndex, ReadIndexResponse, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse, TimeoutNow,
};
pub use crate::raft::Raft;
pub use crate::random::Random;
pub use crate::ready::{Persist, ReadEntries, Ready, SoftState};
pub use crate::signal::Signal;
pub use crate::snapshot::{SendSnapshot, SnapshotMeta};
pub use crate::status::{PeerStatus, Status};
pub use crate::types::{
    ClusterId, Entry, EntryId, EntryKind, GroupId, HardState, HardStateError, LogIndex, NodeId,
    ReadRequestId, ReadToken, Role, Round, Session, Term, UnknownEntryKind, WriteId,
};
