//! Client-side caching across shards. Each inner session of a client tracks the keys that it reads.
//!
//! Its invalidations travel beside its replies. So the client's node must hold them until the reads in flight are
//! answered. A connection that ends takes its tracked keys along, and empties the client's cache.

use borsh::{BorshDeserialize, BorshSerialize};

/// The options of a client's CLIENT TRACKING.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Tracking {
    pub keys: TrackedKeys,
    /// The client's id, if it has NOLOOP. The batches with its writes name it too.
    pub quiet_id: Option<u64>,
}

/// The keys for which a client wants invalidations.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum TrackedKeys {
    /// All keys that it reads.
    Reads,
    /// The keys that it reads after CLIENT CACHING YES.
    OptIn,
    /// The keys that it reads, except after CLIENT CACHING NO.
    OptOut,
    /// All keys with one of these prefixes.
    Broadcast(Vec<Vec<u8>>),
}

/// The keys that a client must drop from its cache.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Changes {
    pub keys: Vec<Vec<u8>>,
    /// True if it must drop all.
    pub is_everything: bool,
}

impl Tracking {
    /// Returns the request that reverses the mode's default for the next one.
    pub(crate) fn reversal(&self) -> &'static [u8] {
        match self.keys {
            TrackedKeys::OptOut => b"*3\r\n$6\r\nCLIENT\r\n$7\r\nCACHING\r\n$2\r\nNO\r\n",
            _ => b"*3\r\n$6\r\nCLIENT\r\n$7\r\nCACHING\r\n$3\r\nYES\r\n",
        }
    }
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.is_everything
    }

    pub fn append(&mut self, mut other: Changes) {
        self.keys.append(&mut other.keys);
        self.is_everything |= other.is_everything;
    }
}
