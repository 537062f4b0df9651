//! Tells whether the keys of an earlier read are still as it has seen them. Nothing here is replicated.

use shards::Standing;

use super::Store;
use crate::data::Bookmark;
use crate::runtime::State;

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
            slots: slots_stamp(&self.state),
        }
    }

    /// Returns true if this shard has served some keys unchanged ever since a stamp, be they present or absent.
    /// It takes the [hash](crate::key_hash) of each, and may sort them. It returns false whenever it cannot tell.
    pub fn is_unchanged(&self, hashes: &mut [u32], since: &ReadStamp) -> bool {
        let (database, time_ms) = (self.state.database(0), self.time_ms());
        // An expiry is noted when its key is removed, and one entry may not remove all.
        let may_have_expired = time_ms > since.time_ms && database.first_expired(time_ms).is_some();
        !may_have_expired
            && slots_stamp(&self.state) == since.slots
            && database.recent().lacks(hashes, &since.bookmark)
    }
}

/// Returns a value that changes whenever the served slots do. Each arrival raises the epoch.
fn slots_stamp(state: &State) -> (Standing, u64, u16) {
    let shards = state.shards();
    (shards.standing(), shards.epoch(), shards.slots().count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::{Expiry, key_hash};
    use crate::runtime::EXPIRE_PER_ENTRY_MAX;

    #[test]
    fn an_expiry_counts_before_and_after_its_key_is_removed() {
        let mut store = Store::new();
        store.begin_entry(1, 1);
        let early = (0..EXPIRE_PER_ENTRY_MAX).map(|number| (number.to_string(), 10));
        for (key, at_ms) in early.chain([("late".to_owned(), 11)]) {
            let (database, value) = (store.state.database_mut(0), b"v".as_slice().into());
            database.set(key.as_bytes(), value, Expiry::At(at_ms), 1, 1);
        }
        let stamp = store.stamp_read();
        for (index, time_ms, key_count, verdicts) in [
            (2, 9, EXPIRE_PER_ENTRY_MAX + 1, [true, true]),
            (3, 11, 1, [false, false]),
            (4, 11, 0, [false, true]),
        ] {
            store.begin_entry(index, time_ms);
            let is_unchanged =
                |key: &str| store.is_unchanged(&mut [key_hash(key.as_bytes())], &stamp);
            assert_eq!(
                (store.key_count(0), ["late", "other"].map(is_unchanged)),
                (key_count, verdicts)
            );
        }
    }
}
