//! Facts about memory, flushes, feeds and stopped scripts for the status. No entry depends on them.

use crate::data::Stream;
use crate::data::values::stream::{Progress, StreamId};
use crate::runtime::{Feed, Flush, State, StoppedScript};
use crate::store::Store;
use crate::work::meter;

/// The most consumer groups of one feed that are measured.
const GROUPS_MAX: usize = 64;

/// The state of a feed's stream. It lacks the feed's name, which is a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedFigures {
    /// The feed's place in the order of names, from 1.
    pub number: u64,
    pub database: u8,
    pub entry_count: u64,
    pub group_count: u64,
    /// The most entries that a group has not read. `None` if that is known of no group.
    pub lag: Option<u64>,
    /// The entries that groups have read and not acknowledged.
    pub pending_count: u64,
}

/// The number of keys from which the mean time to live is estimated.
const TTL_SAMPLES_MAX: usize = 16;

/// An estimate of a store's allocations, apart from search. It differs between replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Allocations {
    /// Keys, values, expiries, and the notes for eviction. Copies and zeros count in full.
    pub data_bytes: u64,
    pub script_bytes: u64,
    pub function_bytes: u64,
    /// The number of removed values and groups of keys that are not freed yet.
    pub garbage_count: u64,
}

impl Store {
    /// Estimates the allocations from a few hundred keys of each database.
    pub fn allocations(&self) -> Allocations {
        let databases = || self.state.databases().iter();
        let key_bytes: u64 = meter::free(|| databases().map(|it| it.estimated_bytes()).sum());
        let (script_bytes, function_bytes) = self.state.engine_bytes();
        Allocations {
            data_bytes: key_bytes
                + self.spill.figures().memory_bytes
                + self.state.usage_bytes() as u64,
            script_bytes: script_bytes as u64,
            function_bytes: function_bytes as u64,
            garbage_count: databases().map(|it| it.garbage_count() as u64).sum(),
        }
    }

    /// Estimates the mean time to live of a database's expiring keys at `now_ms`; 0 without any.
    pub fn mean_ttl_ms(&self, database: u8, now_ms: u64) -> u64 {
        let keys = self.state.database(database).volatile();
        let count = keys.len().min(TTL_SAMPLES_MAX);
        let samples = (0..count).filter_map(|at| keys.at((2 * at + 1) * keys.len() / (2 * count)));
        let sum: u128 = samples
            .map(|it| u128::from(it.0.saturating_sub(now_ms)))
            .sum();
        (sum / count.max(1) as u128) as u64
    }

    /// Returns the percentage of the expiring keys that are due at `now_ms`, and not removed yet.
    pub fn overdue_percentage(&self, now_ms: u64) -> f64 {
        let (mut due_count, mut count) = (0, 0);
        for keys in self.state.databases().iter().map(|it| it.volatile()) {
            // The keys are in the order of their expiries.
            let (mut low, mut high) = (0, keys.len());
            while low < high {
                let middle = low.midpoint(high);
                match meter::free(|| keys.at(middle)).is_some_and(|it| it.0 < now_ms) {
                    true => low = middle + 1,
                    false => high = middle,
                }
            }
            (due_count, count) = (due_count + low, count + keys.len());
        }
        100.0 * due_count as f64 / count.max(1) as f64
    }

    /// Returns the latest flushes that this store has applied, oldest first. It returns none during a long
    /// command, which may still be undone.
    pub fn flushes(&self) -> impl Iterator<Item = Flush> {
        let is_final = !self.is_paused();
        let flushes = &self.local.counters(&self.state).flushes;
        flushes.iter().copied().filter(move |_| is_final)
    }

    /// Returns the scripts that a limit has stopped shortly before the log's time `now_ms`, latest first.
    pub fn stopped_scripts(&self, now_ms: u64) -> Vec<StoppedScript> {
        let stops = self.local.counters(&self.state).stops.borrow();
        stops.recent(now_ms).cloned().collect()
    }

    /// Measures the feeds whose streams are in this store.
    pub fn feed_figures(&self) -> Vec<FeedFigures> {
        let feeds = (1..).zip(self.state.feeds.all());
        let feeds = feeds.filter(|(_, feed)| feed.has_stream());
        // A paused command must not pay for this.
        meter::free(|| {
            Vec::from_iter(feeds.map(|(number, feed)| measure_feed(&self.state, number, feed)))
        })
    }
}

fn measure_feed(state: &State, number: u64, feed: &Feed) -> FeedFigures {
    let (database, empty) = (feed.definition().database, Stream::default());
    let entry = state.database(database).raw(feed.name());
    let stream = entry.and_then(|it| it.value.stream()).unwrap_or(&empty);
    let (groups, progress) = (stream.groups(), Progress::of(stream, state.feature_level()));
    let measured = || groups.iter_from(0).take(GROUPS_MAX).map(|(_, group)| group);
    let lags = measured().filter_map(|group| progress.lag(&group));
    let pending =
        measured().map(|it| groups.pending_places(it.number, StreamId::MIN, StreamId::MAX));
    FeedFigures {
        number,
        database,
        entry_count: stream.len() as u64,
        group_count: groups.len() as u64,
        lag: lags.max().map(|lag| lag.max(0).cast_unsigned()),
        pending_count: pending.map(|places| places.len() as u64).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Expiry;

    #[test]
    fn the_overdue_keys_of_all_databases_are_counted() {
        let mut store = Store::new();
        store.begin_entry(1, 1);
        for number in 0..200 {
            let (key, expiry) = (number.to_string(), Expiry::At(10 + number));
            let database = store.state.database_mut((number % 3) as u8);
            database.set(key.as_bytes(), b"v".as_slice().into(), expiry, 1, 1);
        }
        let percentages = [10, 11, 60, 999].map(|now_ms| store.overdue_percentage(now_ms));
        assert_eq!(percentages, [0.0, 0.5, 25.0, 100.0]);
    }
}
