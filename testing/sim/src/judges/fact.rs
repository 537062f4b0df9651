//! The facts of a simulated run, and the trait of the judges that see them.

use group::{PeerMessage, Write};
use raft::{EntryId, LogIndex, NodeId, Role, Term};
use replica::Replica;
use wal::Record;

use crate::history::History;
use crate::judges::{Shadow, Violation};

/// A small copy of a node's Raft state, taken after each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// Its vote in that term.
    pub vote: Option<NodeId>,
    /// The leader that it follows.
    pub leader: Option<NodeId>,
    /// Its commit index.
    pub commit: LogIndex,
    /// The last entry that it has applied.
    pub applied: LogIndex,
    /// The last entry that it holds to be durable.
    pub durable: LogIndex,
    /// The last entry of its log.
    pub last: EntryId,
}

impl View {
    /// Returns a replica's current view.
    pub fn of(replica: &Replica) -> View {
        let raft = replica.raft();
        View {
            role: raft.role(),
            term: raft.term(),
            vote: raft.vote(),
            leader: raft.leader(),
            commit: raft.commit(),
            applied: raft.applied_index(),
            durable: raft.durable(),
            last: raft.last(),
        }
    }
}

/// Something that happened. Nodes are numbered from 1, as their ids.
#[derive(Debug)]
pub enum Fact<'a> {
    /// The run begins.
    Begin {
        /// The maximum number of nodes.
        nodes: usize,
        /// The number of initial nodes. They have the lowest ids, and are all voters.
        first: usize,
    },
    /// A process started on what its disk held.
    Started {
        /// The node.
        node: NodeId,
        /// How often it has been started.
        incarnation: u64,
        /// The whole log that recovery found on the disk, from the first entry on: what the wal
        /// crate read back, not what Raft made of it. Hard state records are in it as well, and
        /// the base before all entries.
        recovered: &'a [Record],
        /// The last entry of the snapshot that it started from.
        snapshot: Option<EntryId>,
        /// The new replica's view.
        view: View,
    },
    /// A node's disk was harmed: bits were flipped, writes that it confirmed were lost or misdirected, it
    /// was wiped or put back to an older image. From then on, nobody is blamed for what this disk
    /// is found to hold.
    Damaged {
        /// The node.
        node: NodeId,
    },
    /// A process has just started on a damaged log, because its snapshot covers the damage.
    Healed {
        /// The node.
        node: NodeId,
    },
    /// A process refused to start on what its disk held. Not for disks that just cannot be read now.
    Refused {
        /// The node.
        node: NodeId,
        /// The reason that it gave.
        reason: &'a str,
    },
    /// A process stops permanently, because its node was removed: its own log says so, or another
    /// member.
    Retired {
        /// The node.
        node: NodeId,
    },
    /// A process ended. Its unsynced writes may be lost.
    Ended {
        /// The node.
        node: NodeId,
    },
    /// All clocks as they are now: before a write with entries, when one jumps, and when a node has found out the
    /// log's time.
    Clocks {
        /// The right time, in microseconds since the Unix epoch.
        real_us: u64,
        /// The time of each node's wall clock, by node.
        walls_us: &'a [u64],
        /// The maximum drift of a node's clocks from real time, in parts per million.
        drift_ppm: u64,
        /// The greatest extra message delay so far. A node may misjudge other clocks by this much.
        slow_us: u64,
    },
    /// A write was handed to the disk.
    Handed {
        /// The node.
        node: NodeId,
        /// The write.
        write: &'a Write,
    },
    /// The disk told the replica that this write and all before it are durable.
    Persisted {
        /// The node.
        node: NodeId,
        /// The write.
        write: raft::WriteId,
    },
    /// A snapshot is durable under its final name.
    SnapshotDurable {
        /// The node.
        node: NodeId,
        /// The snapshot's last entry.
        last: EntryId,
        /// True if it came from another node.
        is_received: bool,
    },
    /// Older snapshots are about to be removed.
    SnapshotsRemoved {
        /// The node.
        node: NodeId,
        /// Snapshots that end before this index are removed.
        below: LogIndex,
    },
    /// The newest snapshot of a node turned out to be damaged or gone: another of the same position may
    /// be written.
    SnapshotLost {
        /// The node.
        node: NodeId,
    },
    /// The state of a node after an entry: when a snapshot of it is cut, or was loaded.
    State {
        /// The node.
        node: NodeId,
        /// The entry.
        index: LogIndex,
        /// See `Machine::state_hash`.
        hash: u64,
    },
    /// A vote or pre-vote message reached a running node. Only runs with membership changes report
    /// this.
    Received {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The message.
        message: &'a raft::Message,
    },
    /// A message left a node.
    Sent {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The message.
        message: &'a PeerMessage,
    },
    /// A node was given one input, and drained. Comes after the other facts of the step.
    Stepped {
        /// The node.
        node: NodeId,
        /// Its view after the step.
        view: View,
        /// The replica, for judges that look deeper at times.
        replica: &'a Replica,
    },
    /// A node tells its shell which founding its data descends from.
    History {
        /// The node.
        node: NodeId,
        /// The number that was drawn at the founding: see [`group::Membership::history`].
        history: u64,
    },
    /// A node that runs on the wrong data directory answered a client. No other fact is shown of such a node.
    ServedFromWrongDirectory {
        /// The node.
        node: NodeId,
        /// The member of the cluster that it could reach for the longest time.
        member: NodeId,
        /// The time for which it could reach that member.
        reachable_us: u64,
    },
    /// A node has accepted the handshake of a peer that it had met before.
    Readmitted {
        node: NodeId,
        peer: NodeId,
        /// The id of the peer's data directory at the last meeting; 0 if unknown.
        known_directory: u64,
        /// The id of its data directory now.
        directory: u64,
    },
    /// A client's operation was answered. The history has it.
    Answered {
        /// Its place in the history.
        op: usize,
        /// The history so far.
        history: &'a History,
    },
}

impl Fact<'_> {
    /// Returns the node that the fact concerns.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Fact::Begin { .. } | Fact::Clocks { .. } | Fact::Answered { .. } => None,
            Fact::Sent { from: node, .. }
            | Fact::Received { to: node, .. }
            | Fact::Started { node, .. }
            | Fact::Damaged { node }
            | Fact::Healed { node }
            | Fact::Refused { node, .. }
            | Fact::Retired { node }
            | Fact::Ended { node }
            | Fact::Handed { node, .. }
            | Fact::Persisted { node, .. }
            | Fact::SnapshotDurable { node, .. }
            | Fact::SnapshotsRemoved { node, .. }
            | Fact::SnapshotLost { node }
            | Fact::State { node, .. }
            | Fact::Stepped { node, .. }
            | Fact::History { node, .. }
            | Fact::Readmitted { node, .. }
            | Fact::ServedFromWrongDirectory { node, .. } => Some(node),
        }
    }
}

/// A checker of one property.
pub trait Judge {
    /// The property's name.
    fn property(&self) -> &'static str;

    /// Sees a fact. `shadow` has taken it in already.
    ///
    /// # Errors
    /// If the property is broken.
    fn see(&mut self, fact: &Fact<'_>, shadow: &Shadow) -> Result<(), Violation>;
}

/// Returns a violation of the judge's property. The detail is built only on this path.
pub(super) fn violation(
    judge: &dyn Judge,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    Err(Violation {
        property: judge.property(),
        detail: detail(),
    })
}
