//! The entries of [loans](crate::loans) that let any shard borrow.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;

/// The first byte of an encoded directive. No [`Entry`](crate::loans::Entry) and no credit begins with it.
const TAG: u8 = 0x81;

/// An entry of a shard's log. A repeated or outdated one is harmless.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Directive {
    /// A relay asks a shard to pass keys on. A home lends them, and another borrower returns them.
    Gather(Request),
    /// Records that no serving shard lacks [`levels::DIRECTIVES`].
    Begin,
    /// Ends a restored home's wait for a shard that is too old to have borrowed anything. Only old logs have it.
    Trust(ShardId),
    /// A [`Directive::Gather`] for a wait that keeps losing its keys. They gain the anchor's whole weight.
    Insist(Request),
    /// Returns all keys of a shard, and keeps the present pieces for it until [`Directive::DropAside`]. They count
    /// towards no limit, and later pieces may be dropped before them.
    SetAside(ShardId),
    /// Drops the pieces that were set aside up to this number.
    DropAside(ShardId, u64),
    /// A relay asks a borrower to return those of these keys that only a pipeline has borrowed.
    Release(Vec<Vec<u8>>),
    /// Changes nothing. The reply has the numbers of the last pieces that were made for a shard, and taken from it.
    Reach(ShardId),
    /// A relay claims a turn with some keys for an anchor. It tells the anchor and their homes.
    Claim(Turn, Vec<Vec<u8>>),
}

impl Directive {
    /// Returns `None` if the bytes are no directive.
    pub fn decode(bytes: &[u8]) -> Option<Directive> {
        borsh::from_slice(bytes.strip_prefix(&[TAG])?).ok()
    }

    pub fn encode(&self) -> Vec<u8> {
        crate::encode(&(TAG, self))
    }
}

/// A time for which a key goes to no other anchor. It begins when another one first asks for the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Turn {
    pub shard: ShardId,
    pub length_ms: u32,
}

/// Some keys that an operation needs in one shard.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Request {
    pub anchor: Anchor,
    pub keys: Vec<(Vec<u8>, Access)>,
    /// The number of all keys of the operation, or 0 if the loans would only save time.
    pub needed_count: u64,
}

/// The shard in which an operation runs, and the weight that holds it there.
///
/// **An operation runs where its heaviest key is.** A key moves only to an anchor that [outweighs](Anchor::outweighs)
/// it, and its weight is the highest of these:
///
/// | key | weight |
/// |---|---|
/// | It is in use: a client waits for it, or has just used it with other slots. | 1 |
/// | It would ship over [`Anchor::LIGHT_BYTES_MAX`]. | those bytes |
/// | It has moved. | its earlier weight plus the bytes of that journey, but at most the anchor's weight |
///
/// So each move raises a key in the order of anchors, and none rises above the heaviest key that it is used with. Under
/// a steady workload, the moves therefore end. Names decide only among keys without any weight.
///
/// A small key that is used with several large ones travels between them. It draws one only when its journeys have cost
/// as many bytes as that one has. If their operations compete for it, the shards take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Anchor {
    pub shard: ShardId,
    /// The weight of the heaviest known key in that shard, or [`Anchor::FIXED`].
    pub weight: u64,
}

impl Anchor {
    /// The size up to which a key has no weight of its own.
    pub const LIGHT_BYTES_MAX: u64 = 64 << 10;

    /// The weight of data that cannot move: databases 1 to 15, and the stream of a change feed.
    pub const FIXED: u64 = u64::MAX;

    /// The least weight of a key that is in use.
    pub const IN_USE: u64 = 1;

    /// Returns true if this anchor has the greater weight, or the same weight and the lower shard.
    pub fn outweighs(self, other: Anchor) -> bool {
        (self.weight, other.shard) > (other.weight, self.shard)
    }
}

/// The things that an operation may do with a key, or that a loan allows. Any loan shows if the key exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Access {
    /// Without this, the value stays at home.
    pub needs_value: bool,
    /// Without this, the loss of the borrower loses nothing.
    pub changes: bool,
}

impl Access {
    pub const READ: Access = Access::new(true, false);
    /// A deletion or an overwrite.
    pub const REPLACE: Access = Access::new(false, true);
    pub const WRITE: Access = Access::new(true, true);

    const fn new(needs_value: bool, changes: bool) -> Access {
        Access {
            needs_value,
            changes,
        }
    }

    #[must_use]
    pub fn with(self, other: Access) -> Access {
        Access::new(
            self.needs_value || other.needs_value,
            self.changes || other.changes,
        )
    }

    pub fn covers(self, other: Access) -> bool {
        self.with(other) == self
    }
}
