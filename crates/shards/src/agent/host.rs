//! The agent's view of its node.

use crate::common::Stored;
use crate::message::Figures;
use crate::roster::Contact;
use crate::slots::SlotRange;
use crate::space::Space;
use crate::state::{Digest, State};

/// A node between two entries of its log.
pub trait Host {
    /// The source's memory of the keys that it has sent in one attempt.
    type Copy: Default;

    fn state(&self) -> &State;

    fn local(&self) -> Local;

    fn common(&self) -> &impl Stored;

    /// Returns the peer address of this node.
    fn address(&self) -> &str;

    /// Returns the members of this node's group as they are now. The version is ignored.
    fn contact(&self) -> Contact;

    /// Returns the time that an entry has lately needed until it was applied.
    fn log_delay_ms(&self) -> u64;

    /// Returns true if this group was recovered from the whole log of a node, and not from an earlier moment.
    fn has_whole_log(&self) -> bool;

    /// Returns the index of the last applied entry.
    fn applied(&self) -> u64;

    /// Returns false while a failover to the group's standbys could lose the entry at an index.
    fn survives_failover(&self, index: u64) -> bool;

    /// Returns true if a node of this enrolled shard has left its recorded address, and this node reaches none that
    /// has stayed. The group may then be a copy.
    fn is_displaced(&self) -> bool;

    /// Returns the term and the index of the last committed entry.
    fn committed(&self) -> (u64, u64);

    /// Returns true if the log certainly lacks the entry with this term and index.
    fn lacks_entry(&self, entry: (u64, u64)) -> bool;

    /// Returns the part of [`Space::memory_room_bytes`] that is room on a spill disk.
    fn disk_room_bytes(&self) -> u64;

    /// Returns the sizes that decide whether another shard's keys fit here.
    fn space(&self) -> Space;

    /// Measures a slot of database 0. It may stop counting once the slot exceeds `bytes_max`.
    fn measure(&self, slot: u16, bytes_max: u64) -> SlotSize;

    /// Encodes the shard's change feeds with their last ids, for the target of a departed range.
    fn feeds(&self) -> Vec<u8>;

    /// Returns true if an outbox of a [merged feed](crate::feeds) has entries, or a borrowed key is not yet back at
    /// its home. The shard cannot leave then.
    fn has_unsent_changes(&self) -> bool;

    /// Returns true if a key of a range may be [lent](crate::loans). The range cannot depart then.
    fn has_lent(&self, range: SlotRange) -> bool;

    /// Continues a *round* over the keys of the outgoing range, or begins the next.
    ///
    /// A round encodes every difference between those keys and `copy`, and records it there. The keys are in
    /// the transit database once the range has departed. One call does a bounded amount of work.
    fn next_chunk(&self, copy: &mut Self::Copy, range: SlotRange, bytes_max: usize) -> Chunk;
}

/// The facts about a node that are not replicated.
#[derive(Clone, Copy, Debug, Default)]
pub struct Local {
    /// The node's term, if it leads and has applied all entries of earlier terms.
    pub leads_in: Option<u64>,
    /// True if the node knows a leader, has applied all entries of earlier terms, and is listed at its address.
    pub is_current: bool,
    pub figures: Figures,
    /// The part of its bytes that belongs to no slot, and so cannot move.
    pub fixed_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotSize {
    pub key_count: u64,
    pub bytes: u64,
    /// True if the slot must stay while the shard does, because it holds the stream of a change feed.
    pub is_pinned: bool,
}

/// A part of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// The bytes for an [`Effect::Patch`](crate::Effect::Patch). They are empty if nothing has differed.
    pub bytes: Vec<u8>,
    /// At the end of a round, the digest that the target's transit database has after all patches.
    pub end: Option<Digest>,
}

/// The sizes of moves. The simulator makes them small.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The size of a range, unless it is one slot. A new leader sends at most this much again.
    pub range_bytes: u64,
    /// The keys of a range, unless it is one slot. One entry moves them all between two databases, and all
    /// writes of the shard wait for it: about 4 µs for each key under full load.
    pub range_keys: u64,
    pub piece_bytes: usize,
    /// A round up to this size is the last before the range departs.
    pub last_round_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            range_bytes: 16 << 20,
            range_keys: 4_096,
            piece_bytes: 256 << 10,
            last_round_bytes: 1 << 20,
        }
    }
}
