//! Facts about flushes and feeds for the status. They name no key, and no entry depends on them.

use crate::data::Stream;
use crate::data::values::stream::{Progress, StreamId};
use crate::runtime::{Feed, Flush};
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

impl Store {
    /// Returns the latest flushes that this store has applied, oldest first. It returns none during a long
    /// command, which may still be undone.
    pub fn flushes(&self) -> impl Iterator<Item = Flush> {
        let is_final = !self.is_paused();
        self.state.flushes.iter().copied().filter(move |_| is_final)
    }

    /// Measures the feeds whose streams are in this store.
    pub fn feed_figures(&self) -> Vec<FeedFigures> {
        let feeds = (1..).zip(self.state.feeds().all());
        let feeds = feeds.filter(|(_, feed)| feed.has_stream());
        // A paused command must not pay for this.
        meter::free(|| Vec::from_iter(feeds.map(|(number, feed)| self.measure_feed(number, feed))))
    }

    fn measure_feed(&self, number: u64, feed: &Feed) -> FeedFigures {
        let (database, empty) = (feed.definition().database, Stream::default());
        let entry = self.state.database(database).raw(feed.name());
        let stream = entry
            .and_then(|it| it.value.whole::<Stream>())
            .unwrap_or(&empty);
        let (groups, progress) = (stream.groups(), Progress::of(stream, self.feature_level()));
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
}
