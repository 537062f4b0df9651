//! The shards of a cluster, and the addresses of their nodes.
//!
//! Every field of an entry only grows, so rosters merge in any order and any shard can pass one on.
//! A shard other than the first can therefore enrol the first one's replacement. Only a status can fall,
//! when a removal is taken back. A count then rises, and outranks the status.

mod bytes;

use std::collections::BTreeMap;
use std::fmt;

use borsh::{BorshDeserialize, BorshSerialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::slots::SlotSet;

/// The number of a shard. The number of a removed shard never returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub struct ShardId(pub u32);

impl ShardId {
    /// The shard that holds databases 1 to 15, and runs the balancer.
    pub const FIRST: ShardId = ShardId(1);
}

impl fmt::Display for ShardId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The stages of one life of a shard, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub enum Status {
    /// The shard replaces a lost one, and waits for its grant. No move begins meanwhile.
    Pending,
    Active,
    /// The balancer empties the shard.
    Leaving,
    /// The shard is empty, but others may still send clients or notices to it.
    Drained,
    Removed,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::Pending => "pending",
            Status::Active => "active",
            Status::Leaving => "leaving",
            Status::Drained => "drained",
            Status::Removed => "removed",
        }
    }
}

/// A node of a shard. An address is `host:port`, or empty if it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Member {
    pub id: u64,
    pub peer_address: String,
    pub client_address: String,
    pub direct_address: String,
    /// True if the leader has no connection to it. Cluster clients then avoid it.
    pub is_down: bool,
}

/// The nodes of a shard, as its own log last recorded them.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Contact {
    /// Rises with each change.
    pub version: u64,
    /// A hash of the group's name. A group that is founded again on empty disks has the same.
    pub name: u64,
    /// Drawn when the group was founded.
    pub history: u64,
    /// The id of the last known leader.
    pub leader: u64,
    pub members: Vec<Member>,
}

impl Contact {
    /// Returns the last known leader, or else any member.
    pub fn leader(&self) -> Option<&Member> {
        let leader = self.members.iter().find(|it| it.id == self.leader);
        leader.or(self.members.first())
    }

    /// Returns the member to which cluster clients are sent: the leader, or else any with a direct address.
    pub fn direct_leader(&self) -> Option<&Member> {
        let mut members = self.leader().into_iter().chain(&self.members);
        members.find(|it| !it.direct_address.is_empty())
    }
}

/// The slots that a shard held when the last lost shard was replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Grant {
    pub(crate) epoch: u64,
    pub(crate) slots: SlotSet,
}

/// An entry of the [`Roster`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// Rises each time that the shard is replaced.
    pub life: u64,
    /// The random number that the shard drew for this life. It is 0 while a restored cluster waits for the shard.
    pub identity: u64,
    pub status: Status,
    /// The number of removals that were taken back in this life.
    pub(crate) stay_count: u32,
    /// True if the operator lets the shard take slots whose data nobody has.
    pub(crate) accepts_loss: bool,
    pub(crate) grant: Grant,
    pub contact: Contact,
}

impl Shard {
    pub(crate) fn new(life: u64, identity: u64, status: Status, contact: Contact) -> Self {
        Shard {
            life,
            identity,
            status,
            stay_count: 0,
            accepts_loss: false,
            grant: Grant::default(),
            contact,
        }
    }

    fn merge(&mut self, other: &Shard) {
        let (own, others) = ((self.life, self.identity), (other.life, other.identity));
        if others > own {
            *self = other.clone();
        } else if others == own {
            (self.stay_count, self.status) =
                (self.stay_count, self.status).max((other.stay_count, other.status));
            self.accepts_loss |= other.accepts_loss;
            if other.grant.epoch > self.grant.epoch {
                self.grant = other.grant.clone();
            }
            if other.contact.version > self.contact.version {
                self.contact = other.contact.clone();
            }
        }
    }
}

/// All shards that the cluster has ever had.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Roster {
    shards: BTreeMap<ShardId, Shard>,
}

impl Roster {
    pub fn get(&self, number: ShardId) -> Option<&Shard> {
        self.shards.get(&number)
    }

    /// Returns the shards that are not removed, in ascending order.
    pub fn shards(&self) -> impl Iterator<Item = (ShardId, &Shard)> {
        let shards = self.shards.iter().map(|(number, shard)| (*number, shard));
        shards.filter(|(_, shard)| shard.status != Status::Removed)
    }

    /// Returns true if no shard waits for its grant.
    pub fn is_settled(&self) -> bool {
        self.shards().all(|(_, it)| it.status != Status::Pending)
    }

    /// Returns the shards that were removed, in ascending order.
    pub fn removed(&self) -> impl Iterator<Item = (ShardId, &Shard)> {
        let shards = self.shards.iter().map(|(number, shard)| (*number, shard));
        shards.filter(|(_, shard)| shard.status == Status::Removed)
    }

    pub(crate) fn number_of(&self, identity: u64) -> Option<ShardId> {
        let mut shards = self.shards.iter();
        let found = shards.find(|(_, shard)| identity != 0 && shard.identity == identity);
        found.map(|(number, _)| *number)
    }

    /// Returns true if this life of a shard is neither replaced nor removed.
    pub(crate) fn is_current(&self, number: ShardId, life: u64) -> bool {
        self.get(number)
            .is_some_and(|shard| shard.life == life && shard.status != Status::Removed)
    }

    pub fn status(&self, number: ShardId) -> Option<Status> {
        self.get(number).map(|shard| shard.status)
    }

    pub(crate) fn next_number(&self) -> ShardId {
        let last = self.shards.last_key_value().map_or(0, |(last, _)| last.0);
        ShardId(last.saturating_add(1))
    }

    pub(crate) fn get_mut(&mut self, number: ShardId) -> Option<&mut Shard> {
        self.shards.get_mut(&number)
    }

    pub(crate) fn insert(&mut self, number: ShardId, shard: Shard) {
        self.shards.insert(number, shard);
    }

    pub(crate) fn merge(&mut self, other: &Roster) {
        for (number, shard) in &other.shards {
            let known = self.shards.entry(*number).or_insert_with(|| shard.clone());
            known.merge(shard);
        }
    }

    /// Hashes everything but the contacts, which each shard reports itself.
    pub(crate) fn hash(&self) -> u64 {
        let entries = self.shards.iter().map(|(number, shard)| {
            let stage = (shard.stage(), shard.accepts_loss, shard.grant.epoch);
            (number, shard.life, shard.identity, stage)
        });
        xxh3_64(&crate::encode(&entries.collect::<Vec<_>>()))
    }
}
