//! The changed keys between two queries of an index.

use std::collections::BTreeMap;

use super::tally::{Charge, Tally};
use crate::data::{Entry, Key, entry_bytes};

/// The memory of one key in the map, whose nodes are little more than half full.
const KEY_BYTES: usize = size_of::<(Key, Option<Entry>, Charge)>() * 7 / 4;

/// The most keys that move at once. That takes a few milliseconds.
const MERGED_COUNT_MAX: usize = 16_384;

/// The latest entry of some keys. `None` removes a key.
#[derive(Debug, Default)]
pub(super) struct Changes {
    entries: BTreeMap<Key, (Option<Entry>, Charge)>,
    /// The last key that was taken. Keys go round in order, so that new ones cannot keep an old one waiting.
    taken: Option<Key>,
}

impl Changes {
    /// Adds a change, and charges the old document that the index keeps alive until then. Its size is unknown here. So
    /// the new entry stands in for it, or else `usual_bytes`, which follows the recent entries.
    pub(super) fn insert(
        &mut self,
        key: Key,
        entry: Option<Entry>,
        usual_bytes: &mut u64,
        tally: &Tally,
    ) {
        let old_bytes = match &entry {
            Some(entry) => note_size(entry, usual_bytes),
            None if self.entries.contains_key(&key) => 0,
            None => *usual_bytes,
        };
        let charge = tally.charge((KEY_BYTES + key.len()) as u64 + old_bytes);
        self.entries.insert(key, (entry, charge));
    }

    /// Takes over later changes, which frees the entries that they replace. Returns false if they are too many.
    pub(super) fn merge(&mut self, later: &mut Changes, tally: &Tally) -> bool {
        if later.entries.len() > MERGED_COUNT_MAX {
            return false;
        }
        for (key, (entry, charge)) in std::mem::take(&mut later.entries) {
            match entry {
                None if self.entries.contains_key(&key) => self.insert(key, None, &mut 0, tally),
                _ => _ = self.entries.insert(key, (entry, charge)),
            }
        }
        true
    }

    pub(super) fn pop(&mut self) -> Option<(Key, Option<Entry>)> {
        let behind = (self.taken.as_ref())
            .and_then(|it| self.entries.range::<Key, _>(it..).find(|next| next.0 != it));
        let key = behind.or_else(|| self.entries.first_key_value())?.0.clone();
        let (key, (entry, _)) = self.entries.remove_entry::<Key>(self.taken.insert(key))?;
        Some((key, entry))
    }
}

/// Returns the size of an entry, and moves `usual_bytes` towards it. One huge entry moves it little.
pub(super) fn note_size(entry: &Entry, usual_bytes: &mut u64) -> u64 {
    let bytes = entry_bytes(entry.view());
    *usual_bytes = (*usual_bytes * 7 + bytes.min(*usual_bytes * 4 + 1_024)) / 8;
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_changes_keep_no_old_one_waiting() {
        let (mut changes, tally) = (Changes::default(), Tally::default());
        changes.insert(Key::new(b"z"), None, &mut 0, &tally);
        for expected in [b"a", b"z", b"a"] {
            changes.insert(Key::new(b"a"), None, &mut 0, &tally);
            assert_eq!(changes.pop().map(|it| it.0), Some(Key::new(expected)));
        }
        assert_eq!(tally.bytes(), 0);
    }
}
