//! Moves cold values from sparse bales into full ones. This changes no version, count or hash.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::sweep::BATCH_BYTES;
use super::{Key, Keyspace, Place, Position};
use crate::data::values::{ColdValue, StoredValue};
use crate::spill::{Fetch, Spill};

/// A search ends with a segment once it has passed this many keys, or has found bales of this size. Neighbours
/// share bales, so an end within a segment would read some twice.
const PASSED_KEYS_ENOUGH: usize = 8_192;
const FOUND_BYTES_ENOUGH: usize = 256 << 10;

/// The size of the bales at which a search ends anywhere.
const FOUND_BYTES_MAX: usize = 2 << 20;

/// Keys whose values are in sparse bales, and the reads of those bales.
#[derive(Debug)]
pub(crate) struct SparseKeys {
    keys: Vec<Key>,
    fetch: Fetch,
}

impl SparseKeys {
    pub(crate) fn is_ready(&self) -> bool {
        self.fetch.is_ready()
    }
}

impl Keyspace {
    /// Requests the next sparse bales. Also returns the next position, or `None` at the end of the keys.
    pub(crate) fn find_sparse(&mut self, mut from: Position) -> (SparseKeys, Option<Position>) {
        let (mut keys, mut fetch) = (Vec::new(), Fetch::for_scan());
        let (mut requested, mut passed_count) = (BTreeSet::new(), 0);
        let next = 'search: loop {
            if self.count().baled_bytes == 0 {
                break None;
            } else if passed_count >= PASSED_KEYS_ENOUGH || fetch.bytes() >= FOUND_BYTES_ENOUGH {
                break Some(from);
            }
            let at = self.directory.find(from);
            // A frozen view would keep the old bales of the entries that it shares.
            if let Some(segment) = self.directory.get_unshared(at) {
                for rank in segment.lower_bound(from)..segment.len() {
                    if fetch.bytes() >= FOUND_BYTES_MAX && segment.position(rank) > from {
                        break 'search Some(segment.position(rank));
                    }
                    if let Some(entry) = segment.unshared(rank)
                        && let StoredValue::Cold(cold) = &entry.value
                        && cold.is_in_sparse_bale()
                    {
                        keys.push(entry.key.clone());
                        if requested.insert(Arc::as_ptr(cold.bale())) {
                            fetch.add(cold.bale());
                        }
                    }
                }
                passed_count += segment.len();
            }
            passed_count += 1;
            match self.directory.behind(at) {
                Some(behind) => from = self.directory.range(behind).0,
                None => break None,
            }
        };
        (SparseKeys { keys, fetch }, next)
    }

    /// Puts the present values of those keys into new bales, unless that would wait for the disk.
    pub(crate) fn repack(&mut self, sparse: SparseKeys, spill: &Arc<Spill>) {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        for key in &sparse.keys {
            if let Ok(place) = self.find(key)
                && let Some(cold) = self.entry(place).value.cold().cloned()
                && cold.bale().is_ready()
            {
                if batch_bytes + cold.live_bytes() > BATCH_BYTES {
                    self.repack_batch(std::mem::take(&mut batch), spill);
                    batch_bytes = 0;
                }
                batch_bytes += cold.live_bytes();
                batch.push((place, cold));
            }
        }
        self.repack_batch(batch, spill);
    }

    fn repack_batch(&mut self, batch: Vec<(Place, ColdValue)>, spill: &Arc<Spill>) {
        if !batch.is_empty() {
            let repacked = ColdValue::repack(batch.iter().map(|(_, cold)| cold), spill);
            for ((place, _), cold) in batch.into_iter().zip(repacked) {
                self.change(place, |entry| entry.value = StoredValue::Cold(cold));
            }
        }
    }
}
