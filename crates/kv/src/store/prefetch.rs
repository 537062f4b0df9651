//! Prefetches the keys of the commands that will run next.

use smallvec::SmallVec;

use super::Store;
use crate::data::keyspace::{GROUP_KEYS, Probe, prefetch};
use crate::runtime::{CommandSpec, State, gate};

/// The most keys of one command. More would displace the hints of the first ones.
const COMMAND_KEYS_MAX: usize = 512;

/// The size of the requested bales at which no further command adds its own.
const BALE_BYTES_MAX: usize = 1 << 20;

/// A smaller data set stays in the cache anyway. Tests prefetch in small ones too.
const STORE_KEYS_MIN: usize = if buggify::ENABLED { 4 } else { 4_096 };

/// Gathers keys, and loads them into the processor's cache. It changes and charges nothing, so
/// replicas need not agree on it.
#[derive(Debug)]
#[must_use]
pub struct Prefetch<'a> {
    state: &'a State,
    probes: SmallVec<Probe<'a>, GROUP_KEYS>,
    /// Set if the first command waits for the disk. The others then request their bales, so that the reads overlap.
    bale_bytes: Option<usize>,
    /// The keys and the commands without keys that were added.
    count: usize,
}

impl Store {
    /// Begins to prefetch. Returns `None` if that would not pay.
    pub fn prefetch(&self) -> Option<Prefetch<'_>> {
        let databases = self.state.numbered().iter();
        let key_count: usize = databases.map(|it| it.keys().key_count()).sum();
        let bale_bytes = self.awaits_bales().then_some(0);
        (bale_bytes.is_some() || (key_count >= STORE_KEYS_MIN && !self.is_paused())).then(|| {
            Prefetch {
                bale_bytes,
                state: &self.state,
                probes: SmallVec::new(),
                count: 0,
            }
        })
    }
}

impl Prefetch<'_> {
    /// Adds the keys of a command. Its database and arguments need not be valid.
    pub fn add(&mut self, spec: Option<&CommandSpec>, database: u8, args: &[&[u8]]) {
        let before = self.count;
        if let (Some(spec), Some(bytes @ ..BALE_BYTES_MAX)) = (spec, self.bale_bytes) {
            self.bale_bytes =
                Some(bytes + gate::request(self.state, (spec, database, args)).bytes());
        }
        if let (Some(spec), Some(database)) =
            (spec, self.state.numbered().get(usize::from(database)))
        {
            for key_spec in spec.key_specs {
                let places = key_spec.places(args).into_iter().flatten();
                for key in places.take(COMMAND_KEYS_MAX).filter_map(|at| args.get(at)) {
                    if self.probes.len() == GROUP_KEYS {
                        prefetch(&mut self.probes);
                        self.probes.clear();
                    }
                    if let Some(probe) = database.keys().probe(key) {
                        self.probes.push(probe);
                    }
                    self.count += 1;
                }
            }
        }
        self.count = self.count.max(before + 1);
    }

    /// Returns true until enough commands are added.
    #[inline]
    pub fn wants_more(&self) -> bool {
        self.count < GROUP_KEYS
    }

    /// Loads the remaining keys.
    pub fn finish(&mut self) {
        // A single lookup has nothing to overlap with.
        if self.probes.len() > 1 {
            prefetch(&mut self.probes);
        }
    }
}
