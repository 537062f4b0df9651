//! The plain values on which the [control](super::control) of memory decides.

use kv::{MemoryRoom, Relief, SpillState};
use raft::{LogIndex, NodeId, Term};

use crate::notice::Notice;

use super::data_disk::{Contents, DiskSample};
use super::gauge::MemorySample;
use super::views::ViewReadings;

/// The occasion of one step.
#[derive(Debug)]
pub(super) enum Input<'a> {
    /// This node has measured itself.
    Sample(&'a Readings),
    /// A member reports the bytes by which its data may grow.
    Room(NodeId, u64),
    /// A member reports something else.
    Notice(NodeId, Notice),
    /// A peer has connected.
    Connection,
    /// A tick begins, and needs the producers' pace.
    Tick,
    /// The leader can write limits to the log.
    Review,
}

/// The time, the members' roles and the replicated state. Each input comes with them.
#[derive(Clone, Debug)]
pub(super) struct Situation {
    pub(super) now_us: u64,
    pub(super) request_timeout_ms: u64,
    pub(super) node: NodeId,
    /// All members, this node included.
    pub(super) members: Vec<Role>,
    pub(super) voters: Vec<NodeId>,
    /// The term and its leader as of the last turn.
    pub(super) term: Term,
    pub(super) leader: Option<NodeId>,
    /// The term that this node leads at this moment.
    pub(super) led_term: Option<Term>,
    /// True if this node has applied an entry of the current term.
    pub(super) has_applied_term: bool,
    pub(super) applied: LogIndex,
    pub(super) commit: LogIndex,
    /// The last entry in this node's newest snapshot.
    pub(super) snapshot_index: Option<LogIndex>,
    /// True if this node misses committed entries because its data disk is full.
    pub(super) lags_on_full_disk: bool,
    pub(super) data_bytes: u64,
    /// The part of the data that the policy may evict. `None` without a policy.
    pub(super) evictable_bytes: Option<u64>,
    /// 0 means no limit.
    pub(super) maxmemory: u64,
    pub(super) spills: bool,
    /// The limits that the log has put in force.
    pub(super) room: Option<MemoryRoom>,
    pub(super) relief: Relief,
    pub(super) spill_room: Option<u64>,
}

/// A member as this node sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Role {
    pub(super) id: NodeId,
    pub(super) is_standby: bool,
    /// True if clients may use the member, so that its gateway needs a share of the room.
    pub(super) is_listed: bool,
    pub(super) is_connected: bool,
    /// True if the leader has heard from the member recently. Always true on other nodes.
    pub(super) is_alive: bool,
    /// On the leader, the last index in the member's log, and the time that entries take to get there.
    pub(super) matched: u64,
    pub(super) copy_delay_us: u64,
}

/// This node's memory and disks at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Readings {
    pub(super) sample: MemorySample,
    /// The most memory that the data can be holding, if the allocator tells that.
    pub(super) held_bytes: Option<u64>,
    pub(super) is_compacting: bool,
    pub(super) views: ViewReadings,
    /// The least memory that the data takes once its zeros and copies are written.
    pub(super) filled_bytes_min: u64,
    /// The size of the longest element of a collection.
    pub(super) longest_element_bytes: u64,
    /// The memory of the indexes, including the changes that wait for them.
    pub(super) index_bytes: u64,
    /// The memory that unloaded indexes wait for.
    pub(super) wanted_bytes: u64,
    /// The changes that wait for indexes.
    pub(super) queued_bytes: u64,
    /// The values in memory that can spill.
    pub(super) loose_bytes: u64,
    /// The data in bales, and the part of it that takes no memory.
    pub(super) baled_bytes: u64,
    pub(super) spilled_bytes: u64,
    pub(super) can_spill_more: bool,
    /// Exists while the store spills.
    pub(super) spill_disk: Option<SpillDisk>,
    pub(super) data_disk: Option<DiskSample>,
    pub(super) contents: Contents,
    /// True if the node has freed its keys for a snapshot.
    pub(super) is_emptied: bool,
    /// True until the node has caught up after a load.
    pub(super) is_replaying: bool,
    /// True for a standby outside a failover.
    pub(super) is_settled_standby: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SpillDisk {
    pub(super) state: SpillState,
    pub(super) free_bytes: u64,
}

impl Situation {
    pub(super) fn role(&self, id: NodeId) -> Option<&Role> {
        self.members.iter().find(|it| it.id == id)
    }

    /// Returns true for a member whose memory and disks limit the cluster.
    pub(super) fn is_limiting(&self, id: NodeId) -> bool {
        self.role(id).is_some_and(|it| !it.is_standby)
    }

    pub(super) fn is_connected(&self, id: NodeId) -> bool {
        self.role(id).is_some_and(|it| it.is_connected)
    }

    pub(super) fn connected_peers(&self) -> impl Iterator<Item = &Role> {
        (self.members.iter()).filter(|it| it.id != self.node && it.is_connected)
    }

    pub(super) fn leads(&self) -> bool {
        self.led_term.is_some()
    }

    /// Returns true if this node leads, and has applied all that earlier leaders committed.
    pub(super) fn leads_with_current_data(&self) -> bool {
        self.leads() && self.has_applied_term
    }

    pub(super) fn since_us(&self, earlier_us: u64) -> u64 {
        self.now_us.saturating_sub(earlier_us)
    }

    /// Returns the number of gateways that share the room.
    pub(super) fn gateway_count(&self) -> u64 {
        let gateways = self.members.iter().filter(|it| it.is_listed);
        gateways.count().max(1) as u64
    }

    /// Returns true for a cache in memory that would use up its room before it evicts.
    pub(super) fn can_outgrow_room(&self) -> bool {
        let maxmemory = Some(self.maxmemory).filter(|bytes| *bytes > 0);
        let limit = maxmemory.into_iter().chain(self.relief.limit_bytes).min();
        let ends_first = |room: MemoryRoom| {
            let end_bytes = room.data_bytes.saturating_add(room.bytes);
            room.bytes > 0 && limit.is_none_or(|bytes| bytes >= end_bytes)
        };
        self.evictable_bytes.is_some() && !self.spills && self.room.is_some_and(ends_first)
    }

    /// Returns true if producers must wait for a new room. Spilling or eviction renews it, so no
    /// write need be refused.
    pub(super) fn awaits_room(&self) -> bool {
        (self.spills || self.can_outgrow_room())
            && (self.room).is_some_and(|it| needs_renewal(it, self.data_bytes))
    }
}

/// Returns true if little more is left of a room than the half that the gateways' unapplied writes
/// can use.
pub(super) fn needs_renewal(room: MemoryRoom, data_bytes: u64) -> bool {
    room.left(data_bytes) < room.bytes / 8 * 5
}
