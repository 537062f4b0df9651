//! Finds the workers whose prefixes cover a key, without a pass over all workers.

use std::collections::{BTreeMap, BTreeSet};

/// The prefixes of one database.
#[derive(Debug, Default)]
pub(super) struct Routes {
    workers: BTreeMap<Vec<u8>, Vec<u64>>,
    /// The distinct lengths of the prefixes.
    lengths: BTreeSet<usize>,
}

impl Routes {
    pub(super) fn add(&mut self, prefixes: &[Vec<u8>], worker: u64) {
        for prefix in prefixes {
            self.lengths.insert(prefix.len());
            self.workers.entry(prefix.clone()).or_default().push(worker);
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = u64> {
        self.workers.values().flatten().copied()
    }

    /// Returns a worker once for each of its prefixes that begins the key.
    pub(super) fn of(&self, key: &[u8]) -> impl Iterator<Item = u64> {
        let lengths = self.lengths.range(..=key.len());
        (lengths.filter_map(|it| self.workers.get(&key[..*it])))
            .flatten()
            .copied()
    }
}
