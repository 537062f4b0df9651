//! The record that each step of the [control](super::control) of memory returns.

use kv::{MemoryRoom, Relief};
use raft::{LogIndex, NodeId};

use crate::message::PeerMessage;

use super::ladder::Pressure;
use super::views::{Revocation, ViewWait};

/// The outcome of one input.
#[derive(Debug, Default)]
pub(super) struct Orders {
    pub(super) conduct: Conduct,
    /// Exists after a sample.
    pub(super) chores: Option<Chores>,
    /// Exists after a review.
    pub(super) limits: Option<Limits>,
    pub(super) messages: Vec<(NodeId, PeerMessage)>,
    /// True if this node must begin a snapshot.
    pub(super) wants_snapshot: bool,
    /// An overfull standby that must get a snapshot, and the least index at which that may end.
    pub(super) fitting_standby: Option<(NodeId, LogIndex)>,
}

/// The node's pressure and the writers' pace. They hold until the next step.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conduct {
    pub(super) pressure: Pressure,
    /// True if writes that can add data must wait for a later tick.
    pub(super) holds_producers: bool,
    /// A limit for the bytes of this node's unapplied writes. The count misses their memory.
    pub(super) window_bytes: Option<usize>,
    /// True if producers of a cache must wait whenever the room needs renewal.
    pub(super) can_outgrow_room: bool,
    pub(super) pauses_apply: bool,
    /// Exists while apply waits for views, also within an entry.
    pub(super) view_wait: Option<ViewWait>,
    /// True if the node has stepped aside: see [`capacity`](super::capacity).
    pub(super) is_aside: bool,
    /// True if no value should return from the disk.
    pub(super) is_short: bool,
    /// True if entries that wait for apply must stay on the disk.
    pub(super) spares_cache: bool,
}

/// The work that a sample calls for on this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chores {
    /// True if idle cursors and half of the cache of spilled data must go.
    pub(super) drops_disposable: bool,
    /// The bytes by which the indexes may grow. With 0, those that still grow are unloaded.
    pub(super) index_room_bytes: u64,
    /// The memory that the data may take before it spills. It is negative if that much must spill.
    pub(super) spare_bytes: i64,
    /// The bytes that writes may copy before the next sample.
    pub(super) allowance_bytes: u64,
    /// True if the old values that the views have passed must be freed at once.
    pub(super) frees_passed_values: bool,
    pub(super) revocation: Option<Revocation>,
    /// True if the indexes must give up the old documents of the write that waits for this sample.
    pub(super) unloads_changed_indexes: bool,
}

/// The limits that must replace those in the log. `None` keeps a limit as it is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    pub(super) room: Option<MemoryRoom>,
    pub(super) relief: Option<Relief>,
    /// `Some(None)` removes the spill room.
    pub(super) spill_room: Option<Option<u64>>,
}
