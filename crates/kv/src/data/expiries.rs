//! The keys of a database, ordered by the time at which they expire.

use std::collections::BTreeSet;

use super::keyspace::{Entry, Key};

/// The first time at which a key, or a part of its value, expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Due {
    at_ms: u64,
    /// The key itself has a time to live.
    is_volatile: bool,
}

impl Due {
    /// Combines the expiry of a key with the first expiry within its value.
    pub(crate) fn new(of_key: Option<u64>, of_value: Option<u64>) -> Option<Due> {
        Some(Due {
            at_ms: of_key.into_iter().chain(of_value).min()?,
            is_volatile: of_key.is_some(),
        })
    }

    pub(crate) fn of(entry: &Entry) -> Option<Due> {
        Due::new(entry.expire_at(), entry.value.next_expiry(0))
    }
}

/// An index of keys by [`Due`]. It has two parts because eviction may take keys only from the first.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    /// Keys with a time to live.
    pub(super) volatile: BTreeSet<(u64, Key)>,
    /// Hashes that have no time to live, but have fields that expire.
    pub(super) persistent: BTreeSet<(u64, Key)>,
}

impl Expiries {
    /// Builds the index from keys in any order. Collecting sorts them, so no key needs a search.
    pub(crate) fn new(mut keys: Vec<(Due, Key)>) -> Self {
        let item = |(due, key): (Due, Key)| (due.at_ms, key);
        let persistent = keys.extract_if(.., |(due, _)| !due.is_volatile);
        Expiries {
            persistent: persistent.map(item).collect(),
            volatile: keys.into_iter().map(item).collect(),
        }
    }

    /// Moves a key within the index, or into it, or out of it.
    #[inline]
    pub(crate) fn update(&mut self, key: &[u8], before: Option<Due>, after: Option<Due>) {
        if before == after {
            return;
        }
        if let Some(due) = before {
            let item = (due.at_ms, Key::new(key));
            assert!(
                self.part(due).remove(&item),
                "{item:?} was not indexed by expiry"
            );
        }
        if let Some(due) = after {
            self.part(due).insert((due.at_ms, Key::new(key)));
        }
    }

    /// Returns the key that is due first, with its time.
    pub(crate) fn first(&self) -> Option<&(u64, Key)> {
        self.volatile
            .first()
            .into_iter()
            .chain(self.persistent.first())
            .min()
    }

    pub(crate) fn len(&self) -> usize {
        self.volatile.len() + self.persistent.len()
    }

    fn part(&mut self, due: Due) -> &mut BTreeSet<(u64, Key)> {
        match due.is_volatile {
            true => &mut self.volatile,
            false => &mut self.persistent,
        }
    }
}
