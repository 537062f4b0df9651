//! The entries of a shard's log that concern sharding, and their effects on its keys.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::map::SlotMap;
use crate::roster::{Contact, Roster, Shard, ShardId, Status};
use crate::slots::{SlotRange, SlotSet};

/// A change of the [`State`](super::State). A repeated or outdated step has no effect.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Step {
    /// Makes an unsharded cluster the first shard, with all slots.
    Found { identity: u64, contact: Contact },
    /// Gives an identity to an empty new shard, or to one that was closed. It can then be enrolled.
    Identify { identity: u64, contact: Contact },
    /// Records this shard's nodes.
    Contact(Contact),
    /// Adds a shard, or begins a new life of the shard that it `replaces`.
    Enrol {
        identity: u64,
        contact: Contact,
        replaces: Option<ShardId>,
        accepts_loss: bool,
    },
    /// Takes a shard one stage towards its removal.
    Advance {
        shard: ShardId,
        life: u64,
        status: Status,
    },
    /// Ends the wait of all pending shards, and gives each shard its slots.
    Grant {
        roster_hash: u64,
        epoch: u64,
        slots: Vec<(ShardId, SlotSet)>,
    },
    /// Merges another shard's roster and map.
    Merge(Catalog),
    /// Records the slots and the nodes that other shards have reported.
    Learn(Vec<News>),
    /// Begins a move to another shard.
    Begin {
        id: u64,
        to: ShardId,
        range: SlotRange,
    },
    /// Gives the range away, for good.
    Depart { id: u64 },
    /// Ends a move whose range has not departed.
    Abort { id: u64 },
    /// Ends a move whose range the target has opened at `opened_ms`.
    Finish { id: u64, opened_ms: u64 },
    /// Continues a move to this shard.
    Piece(Piece),
    /// Ends a move to this shard that its source has aborted.
    Drop { from: ShardId, id: u64 },
    /// Addresses the oldest notice to the owner of its slot.
    Post { number: u64 },
    /// Takes another shard's notice, or refuses it for good.
    Deliver(Posting),
    /// Records the answer to the posted notice.
    Settle { number: u64, is_taken: bool },
    /// Ends the log of a recovered shard: see [`State::close`](super::State::close).
    Close,
    /// Like [`Step::Advance`], for a shard whose removal was taken back `stay_count` times. It also takes a
    /// leaving shard back to [`Status::Active`].
    Restage {
        shard: ShardId,
        life: u64,
        stay_count: u32,
        status: Status,
    },
    /// Drops the restored notices that an earlier life has delivered. The highest notice that any shard
    /// has answered had this number.
    Resume { number: u64, is_taken: bool },
    /// Records that a removed shard knows of its removal, or has stopped.
    Dismiss(ShardId),
}

impl Step {
    /// Returns the step that gives a listed shard its next status.
    pub(crate) fn restage(shard: ShardId, listed: &Shard, status: Status) -> Step {
        let (life, stay_count) = (listed.life, listed.stay_count);
        match stay_count == 0 && status != Status::Active {
            true => Step::Advance {
                shard,
                life,
                status,
            },
            false => Step::Restage {
                shard,
                life,
                stay_count,
                status,
            },
        }
    }

    /// Returns the lowest feature level whose nodes can read the step.
    pub fn level(&self) -> u32 {
        let has_stayed = |roster: &Roster| {
            let mut shards = roster.shards().chain(roster.removed());
            shards.any(|(_, it)| it.stay_count > 0)
        };
        match self {
            Step::Restage { .. } | Step::Resume { .. } | Step::Dismiss(_) => {
                levels::LASTING_NOTICES
            }
            Step::Merge(catalog) if has_stayed(&catalog.roster) => levels::LASTING_NOTICES,
            _ => levels::SHARDS,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        crate::encode(self)
    }

    /// Returns the change feeds that come with the [`Effect::Open`] of this step.
    pub fn feeds(&self) -> &[u8] {
        match self {
            Step::Piece(Piece {
                content: Content::Open { feeds, .. },
                ..
            }) => feeds,
            _ => &[],
        }
    }

    /// Returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Step> {
        borsh::from_slice(bytes).ok()
    }
}

/// A shard's knowledge of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Catalog {
    pub(crate) origin: u64,
    pub(crate) cluster: u64,
    pub(crate) roster: Roster,
    pub(crate) map: SlotMap,
}

/// The lasting part of another shard's report.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct News {
    pub(crate) shard: ShardId,
    pub(crate) life: u64,
    pub(crate) epoch: u64,
    pub(crate) slots: SlotSet,
    pub(crate) contact: Option<Contact>,
}

/// One attempt to copy a range. A later attempt starts from nothing, and ends the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Attempt {
    pub from: ShardId,
    pub(crate) life: u64,
    /// The number of the move among those of its source.
    pub id: u64,
    /// The term of the source's leader, and the number of the attempt in that term.
    pub(crate) rank: (u64, u64),
}

/// A part of an [`Attempt`]. The target applies the pieces once and in order.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Piece {
    pub attempt: Attempt,
    pub number: u64,
    pub content: Content,
}

/// The kinds of pieces, in the order of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Content {
    Start(SlotRange),
    /// Changes of keys, as the [`Host`](crate::Host) encodes them.
    Keys(Vec<u8>),
    /// The range is about to depart.
    Due,
    /// The range has departed at `departed_ms` from a shard with this epoch, and all its keys are sent.
    Open {
        digest: Digest,
        epoch: u64,
        departed_ms: u64,
        /// The source's change feeds: see [`Host::feeds`](crate::Host::feeds).
        feeds: Vec<u8>,
    },
}

/// The count and a hash of some keys, without their versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Digest {
    pub key_count: u64,
    pub hash: u64,
}

/// A notice on its way to the owner of its slot.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Posting {
    pub(crate) from: ShardId,
    pub(crate) life: u64,
    pub(crate) number: u64,
    pub(crate) slot: u16,
    pub(crate) bytes: Vec<u8>,
}

/// The facts of the state machine on which a step depends. They are equal on all replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// The log time.
    pub time_ms: u64,
    /// True if a client's database has a key.
    pub has_keys: bool,
    /// The digest of the transit database.
    pub transit: Digest,
}

/// The work that a step leaves to the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Effect {
    None,
    /// The cluster is sharded from now on. End the waits over several slots.
    Found,
    /// Empty the transit database.
    Discard,
    /// Apply these changes to the transit database.
    Patch(Vec<u8>),
    /// End the waits on the range, and move its keys from database 0 to the transit database.
    Depart(SlotRange),
    /// Move the keys of the transit database to database 0. The range is theirs.
    Open(SlotRange),
    /// Drop the keys of `lost` from database 0. Move those of `reclaimed` there from the transit database,
    /// and drop its other keys.
    Grant {
        lost: SlotSet,
        reclaimed: SlotSet,
    },
    /// Apply a notice, as it was given to [`State::keep_for_owner`](super::State::keep_for_owner).
    Notice(Vec<u8>),
    /// The shard serves nothing from now on. End all waits.
    Retire,
}
