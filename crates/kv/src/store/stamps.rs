//! Tells whether the keys of an earlier read are still as it has seen them. Nothing here is replicated.

use shards::Standing;

use super::Store;
use crate::data::Bookmark;

/// The moment of a read of database 0, in one store.
#[derive(Debug)]
pub struct ReadStamp {
    bookmark: Bookmark,
    time_ms: u64,
    slots: (Standing, u64, u16),
}

impl Store {
    /// Stamps the state that a read sees now.
    pub fn stamp_read(&self) -> ReadStamp {
        ReadStamp {
            bookmark: self.state.database(0).recent().bookmark(),
            time_ms: self.time_ms(),
            slots: self.slots_stamp(),
        }
    }

    /// Returns true if this shard has served some keys unchanged ever since a stamp, be they present or absent.
    /// It takes the [hash](crate::key_hash) of each, and may sort them. It returns false whenever it cannot tell.
    pub fn is_unchanged(&self, hashes: &mut [u32], since: &ReadStamp) -> bool {
        let (database, time_ms) = (self.state.database(0), self.time_ms());
        // An expiry is noted when its key is removed, and one entry may not remove all.
        let may_have_expired = time_ms > since.time_ms && database.first_expired(time_ms).is_some();
        !may_have_expired
            && self.slots_stamp() == since.slots
            && database.recent().lacks(hashes, &since.bookmark)
    }

    /// Returns a value that changes whenever the served slots do. Each arrival raises the epoch.
    fn slots_stamp(&self) -> (Standing, u64, u16) {
        let shards = self.shards();
        (shards.standing(), shards.epoch(), shards.slots().count())
    }
}
