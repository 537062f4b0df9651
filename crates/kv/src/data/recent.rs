//! The hashes of the keys that have changed lately. They confirm a read over several shards.
//!
//! The record belongs to one node. It runs only for [`CHANGES_MAX`] changes after the last [`Bookmark`].

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

/// The number of changes after which a bookmark is too old.
const CHANGES_MAX: u64 = 1 << 16;

/// Returns the number by which a relay names a key to [`Store::is_unchanged`](crate::Store::is_unchanged).
/// Nodes exchange these numbers, so the function must not change. A collision only repeats a read.
#[inline]
pub fn key_hash(key: &[u8]) -> u32 {
    xxh3_64(key) as u32
}

#[derive(Debug, Default)]
pub(crate) struct RecentKeys {
    /// A ring, which is empty until the first change is recorded.
    hashes: Vec<u32>,
    count: u64,
    /// The count at which the newest bookmark is too old.
    end: Cell<u64>,
    /// Tells this record from that of a state which a snapshot has replaced.
    identity: OnceCell<Arc<()>>,
}

/// A place in one record of [`RecentKeys`].
#[derive(Debug)]
pub(crate) struct Bookmark {
    identity: Arc<()>,
    count: u64,
}

impl RecentKeys {
    #[inline]
    pub(crate) fn note(&mut self, key: &[u8]) {
        if self.count < self.end.get() {
            self.record(key);
        }
    }

    /// Notes that any key may have changed.
    pub(crate) fn note_all(&mut self) {
        self.count += CHANGES_MAX;
    }

    pub(crate) fn bookmark(&self) -> Bookmark {
        self.end.set(self.count + CHANGES_MAX);
        Bookmark {
            identity: Arc::clone(self.identity.get_or_init(Arc::default)),
            count: self.count,
        }
    }

    /// Returns true if no key with one of these hashes has changed since a bookmark. It may sort them.
    pub(crate) fn lacks(&self, hashes: &mut [u32], since: &Bookmark) -> bool {
        let is_own = (self.identity.get()).is_some_and(|it| Arc::ptr_eq(it, &since.identity));
        if !is_own || self.count - since.count >= CHANGES_MAX {
            return false;
        }
        if self.count > since.count {
            hashes.sort_unstable();
        }
        let mut changed = (since.count..self.count).map(|it| self.hashes[place(it)]);
        changed.all(|hash| hashes.binary_search(&hash).is_err())
    }

    #[inline(never)]
    fn record(&mut self, key: &[u8]) {
        if self.hashes.is_empty() {
            self.hashes = vec![0; CHANGES_MAX as usize];
        }
        self.hashes[place(self.count)] = key_hash(key);
        self.count += 1;
    }
}

fn place(count: u64) -> usize {
    (count % CHANGES_MAX) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacks(recent: &RecentKeys, key: &[u8], since: &Bookmark) -> bool {
        recent.lacks(&mut [u32::MAX, key_hash(key), 0], since)
    }

    #[test]
    fn a_bookmark_sees_each_later_change_or_is_too_old() {
        let mut recent = RecentKeys::default();
        recent.note(b"a");
        assert!(recent.hashes.is_empty());
        let old = recent.bookmark();
        (2..CHANGES_MAX).for_each(|_| recent.note(b"b"));
        let new = recent.bookmark();
        recent.note(b"c");
        assert!(lacks(&recent, b"a", &old) && !lacks(&recent, b"b", &old));
        recent.note(b"d");
        recent.note(b"e");
        assert!(!lacks(&recent, b"a", &old) && lacks(&recent, b"b", &new));
        assert!(
            [b"c", b"d", b"e"]
                .iter()
                .all(|key| !lacks(&recent, *key, &new))
        );
        recent.note_all();
        assert!(!lacks(&recent, b"a", &new));
        assert!(lacks(&recent, b"c", &recent.bookmark()));
    }

    #[test]
    fn a_bookmark_of_another_record_confirms_nothing() {
        let (one, other) = (RecentKeys::default(), RecentKeys::default());
        let bookmarks = [one.bookmark(), other.bookmark()];
        assert_eq!(bookmarks.map(|it| lacks(&one, b"a", &it)), [true, false]);
    }

    #[test]
    fn the_hash_of_a_key_stays_the_same() {
        assert_eq!(key_hash(b""), 0x38d3_94c2);
    }
}
