//! The one form of a waiting client: the event that its command waits for, and its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use group::{Answer, AskSubscribers, Goal};
use kv::{CommandId, CommandSpec, PausedCommand, QueryTicket, ReadWait, WaitId};
use raft::{LogIndex, NodeId};
use shards::ShardId;

use crate::client::ClientId;
use crate::round::Round;

/// The reason why a client has no reply yet. No later request of the client starts meanwhile.
#[derive(Debug)]
pub(crate) enum Blocked {
    /// BLPOP and the like. The wait is part of the replicated state.
    Keys(WaitId),
    /// XREAD BLOCK. The wait removes nothing, so it is local to this node.
    Streams { wait: ReadWait, is_silent: bool },
    /// WAIT and WAITAOF. The request stays in the input, and runs when the wait is over.
    Copies(CopyWait),
    /// A session command that is answered later.
    Deferred(Box<Deferred>, Awaited),
    /// A search, or a transaction with searches.
    Queries(Box<OpenReply>),
}

/// A reply that lacks the answers of its searches.
#[derive(Debug)]
pub(crate) struct OpenReply {
    pub(crate) bytes: Vec<u8>,
    /// In the order of their offsets, which is that of their tickets' numbers.
    pub(crate) holes: Vec<Hole>,
    pub(crate) filled_count: usize,
    pub(crate) filled_bytes: usize,
    /// The entry of its run, if that has gone through the log.
    pub(crate) logged: Option<LogIndex>,
    /// The index and the order of its [`Witness`](crate::Witness).
    pub(crate) witness: Option<(LogIndex, u32)>,
}

/// The place of a search's answer in a reply.
#[derive(Debug)]
pub(crate) struct Hole {
    pub(crate) offset: usize,
    pub(crate) command: CommandId,
    /// The shortened request, for SLOWLOG, and the time at which its index got it.
    pub(crate) args: Vec<Bytes>,
    pub(crate) since_us: u64,
    pub(crate) ticket: QueryTicket,
    pub(crate) answer: Option<Vec<u8>>,
}

impl OpenReply {
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes.len() + self.filled_bytes + size_of_val(&self.holes[..])
    }

    pub(crate) fn open_tickets(&self) -> impl Iterator<Item = QueryTicket> {
        let open = self.holes.iter().filter(|it| it.answer.is_none());
        open.map(|it| it.ticket)
    }
}

/// A relayed request that goes on at the client's node, unless the relay has an error for it.
///
/// A search thread joins the shards' shares of a query. After a flush, or FT.DROPINDEX with DD, the first shard drops
/// the indexes. Their keys go first, so that the client can repeat a request that fails halfway.
#[derive(Debug)]
pub(crate) struct Sequel {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: Vec<Vec<u8>>,
}

/// The event that a deferred command waits for.
#[derive(Debug)]
pub(crate) enum Awaited {
    /// DEBUG SLEEP waits only for its deadline.
    Deadline,
    /// QUORATE BACKUP waits for the shell.
    Backup,
    /// QUORATE SHARD waits for the agent.
    Agent,
    /// A change of users, functions, settings or indexes waits for all shards.
    Shards,
    /// QUORATE BACKUP waits for the last step of the mark with this name.
    Mark(LogIndex),
    /// MIGRATE waits for its current step.
    Migration(Migration),
    /// SAVE waits for the snapshot with this name.
    Snapshot(u64),
    /// A change of members waits for its goal.
    Change(Goal, Answer),
    /// SENTINEL FAILOVER waits for its goal, or for any leader but this one.
    Failover(Goal, Option<NodeId>),
    /// SCRIPT KILL waits for the verdict on this script.
    Kill(PausedCommand),
    /// PUBSUB, and CLIENT LIST, KILL, PAUSE and UNPAUSE wait for other nodes.
    Nodes(Inquiry),
    /// INFO waits for the counts of all shards.
    Counts,
    /// QUORATE DRAIN waits for writes, and then for Redis replicas.
    Drain(Drain),
}

/// The steps of QUORATE DRAIN.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Drain {
    /// This node's batches must be applied, up to the one with this number at most.
    Writes(u64),
    /// The replicas must acknowledge this offset.
    Replicas(u64),
}

/// The time at which a wait ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deadline {
    /// A time of this node's monotonic clock, in microseconds.
    Local(u64),
    /// A time of the log, in milliseconds.
    Log(u64),
}

/// A request that was passed on to other nodes, with their answers so far.
#[derive(Clone, Debug)]
pub(crate) struct Inquiry {
    /// The request, with the id that the answers repeat.
    pub(crate) ask: AskSubscribers,
    /// True if it goes to other shards too.
    pub(crate) spans_shards: bool,
    /// This node's answer.
    pub(crate) own: Bytes,
    /// An answer is `None` if it was too large to send.
    pub(crate) answers: BTreeMap<Peer, Option<Bytes>>,
    pub(crate) unanswered: Round<Peer, { Inquiry::REPEAT_US }, { Inquiry::ANSWER_US_MAX }>,
    /// The nodes that the request concerns, but that are down or too old to be asked.
    pub(crate) unreached: BTreeSet<Peer>,
}

impl Inquiry {
    /// The interval of questions to a node of another shard, and the time after which any node is left out.
    const REPEAT_US: u64 = 300_000;
    pub(crate) const ANSWER_US_MAX: u64 = 1_000_000;

    /// Returns the nodes that the request concerns, and whose answers are lacking.
    pub(crate) fn absent(&self) -> BTreeSet<Peer> {
        let too_large = self.answers.iter().filter(|it| it.1.is_none());
        let silent = self.unanswered.missing().chain(too_large.map(|it| it.0));
        silent.chain(&self.unreached).copied().collect()
    }

    /// Names those nodes, if there are any.
    pub(crate) fn absent_in_words(&self) -> Option<String> {
        let names = Vec::from_iter(self.absent().iter().map(Peer::to_string));
        (!names.is_empty()).then(|| names.join(" and "))
    }

    /// Returns another shard that was asked, and of which no node has answered.
    pub(crate) fn silent_shard(&self) -> Option<ShardId> {
        let answering = BTreeSet::from_iter(self.answers.keys().filter_map(Peer::far_shard));
        let mut asked = self.unanswered.missing().filter_map(Peer::far_shard);
        asked.find(|shard| !answering.contains(shard))
    }
}

/// A node that an [`Inquiry`] asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Peer {
    /// A node of this shard, or of a cluster without shards.
    Member(NodeId),
    Far(ShardId, NodeId),
}

impl Peer {
    fn far_shard(&self) -> Option<ShardId> {
        match *self {
            Peer::Member(_) => None,
            Peer::Far(shard, _) => Some(shard),
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Peer::Member(node) => write!(formatter, "node {}", node.0),
            Peer::Far(shard, node) => write!(formatter, "node {} of shard {shard}", node.0),
        }
    }
}

/// The progress of a MIGRATE.
#[derive(Debug, Default)]
pub(crate) struct Migration {
    pub(crate) step: MigrationStep,
    /// The keys that are left for this step.
    pub(crate) keys: Vec<MigratedKey>,
    /// The reply to a failure of the transfer.
    pub(crate) error: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum MigrationStep {
    #[default]
    Reading,
    Sending,
    /// The deletion is next. It waits during CLIENT PAUSE.
    Sent,
    Deleting,
}

/// A key of a MIGRATE, with the numbers that [`kv::MIGRATE_READ`] has returned.
#[derive(Debug, Default)]
pub(crate) struct MigratedKey {
    pub(crate) name: Bytes,
    pub(crate) version: i64,
    pub(crate) hash: i64,
    pub(crate) expiry_ms: i64,
}

/// A WAIT or WAITAOF that comes first in its client's input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyWait {
    /// Copies wanted on this node's disk: 0 or 1.
    pub(crate) local: i64,
    /// Copies wanted on disks of other nodes.
    pub(crate) replicas: i64,
    /// True for WAITAOF, which counts no Redis replica.
    pub(crate) needs_disks: bool,
    pub(crate) since_us: u64,
    /// True if the leader has reported the durable indexes since the wait began.
    pub(crate) is_told: bool,
    /// The event that ends the wait early.
    pub(crate) end: Option<WaitEnd>,
}

/// An event that ends a wait early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitEnd {
    /// The client is answered as if it had timed out.
    Timeout,
    /// The client gets an error.
    Error,
}

/// A command that waits for its answer.
#[derive(Debug)]
pub struct Deferred {
    pub(crate) client: ClientId,
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) since_us: u64,
}

impl Deferred {
    pub(crate) fn args(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }

    /// Returns the time since the command arrived.
    pub(crate) fn waited_ms(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.since_us) / 1000
    }
}
