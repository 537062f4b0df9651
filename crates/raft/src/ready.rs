//! The algorithm's outputs.

use crate::message::Envelope;
use crate::snapshot::SendSnapshot;
use crate::types::{
    Entry, EntryId, HardState, LogIndex, NodeId, ReadRequestId, ReadToken, Role, Term, WriteId,
};

/// Work for the caller. The parts are independent, except that `persist.messages` wait for
/// `persist`.
#[derive(Debug, Default)]
pub struct Ready {
    /// Messages to send at once.
    pub messages: Vec<Envelope>,
    /// The next write. Writes must complete in the order in which they were handed out.
    pub persist: Option<Persist>,
    /// Committed entries to apply in order. Each appears once. No more follow until the caller
    /// reports these with [`Raft::applied`](crate::Raft::applied).
    pub apply: Vec<Entry>,
    /// Reads that may be served from state that has applied at least this index.
    pub reads: Vec<(ReadToken, LogIndex)>,
    /// Reads that lost their leader before they were confirmed. The caller may retry them.
    pub reads_failed: Vec<ReadToken>,
    /// Entries to read from disk and pass to [`Raft::entries_read`](crate::Raft::entries_read).
    /// Pass an empty list if a later [`Persist::base`] has removed the first entry.
    pub read_entries: Vec<ReadEntries>,
    /// Followers that need a snapshot. A follower appears again only after
    /// [`Raft::snapshot_sent`](crate::Raft::snapshot_sent) or a lost connection.
    pub send_snapshots: Vec<SendSnapshot>,
    /// The role, leader and term, when one of them has changed.
    pub soft_state: Option<SoftState>,
}

/// One write to disk.
///
/// Write the hard state, the base, the truncation and the entries, in that order. Once all are
/// durable, call [`Raft::persisted`](crate::Raft::persisted) and send the messages.
#[derive(Debug)]
pub struct Persist {
    pub write: WriteId,
    /// The new hard state, if it has changed.
    pub hard_state: Option<HardState>,
    /// The new base: a durable snapshot covers the log up to this entry. If the disk's log contains
    /// an entry with this index and term, keep the later entries. Otherwise empty the log, and
    /// continue after the base.
    pub base: Option<EntryId>,
    /// Drop the entries from this index on before appending `entries`.
    pub truncate_from: Option<LogIndex>,
    /// Entries to add at the end of the log.
    pub entries: Vec<Entry>,
    /// True if the write needs a sync. Otherwise it carries only a commit index or waiting
    /// messages, and is complete once all earlier writes are.
    pub sync: bool,
    /// Messages to send when this write, and all before it, is durable.
    pub messages: Vec<Envelope>,
}

/// A range of entries to read back: durable ones that have left the memory cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadEntries {
    pub request: ReadRequestId,
    pub first: LogIndex,
    /// The last entry to read, inclusive.
    pub last: LogIndex,
    /// The size limit, measured by [`Entry::size_bytes`]. Always return at least one entry.
    pub bytes_max: usize,
}

/// State that the caller can observe but need not persist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SoftState {
    pub role: Role,
    /// The known leader, which may be this node.
    pub leader: Option<NodeId>,
    pub term: Term,
}
