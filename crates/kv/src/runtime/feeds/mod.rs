//! Change feeds: streams to which the store appends an entry for each change of a key.
//!
//! | module | job |
//! |---|---|
//! | `stage` | notes each change while its unit runs, and charges the unit for it |
//! | `append` | appends those changes when the unit commits, and trims the streams |
//! | `pressure` | makes values and old entries give way in a full store |
//! | `merged` | the feeds that cover all shards: their definitions, and this shard's role |
//! | `outbox` | takes their entries from each shard to the one stream |
//! | `forks` | leads the readers from a lost region to the event `lost` |
//! | `guard` | keeps other writes, flushes and swaps away from the streams |
//!
//! Staging has three uses. An undone unit only drops its changes. The last entry of a unit is known
//! before it is written. And no journal holds an old version of a stream.
//!
//! The entries are state, so their fields, their DUMP payloads and the trimming are part of the log's
//! meaning. A change needs a new feature level.

mod append;
mod forks;
mod guard;
mod merged;
mod outbox;
mod pressure;
mod stage;

use std::collections::VecDeque;

use shards::feeds::{FeedId, Role};

use self::merged::Merged;
use self::stage::Staged;
use super::command::CommandId;
use super::state::State;
use crate::data::Key;
use crate::system::{FeedDefinition, System, tables};

pub(super) use self::append::Listed;
pub(crate) use self::append::{append, append_gap, feed_bytes_max};
pub(crate) use self::forks::rewound;
pub use self::guard::FEED_REFUSAL;
pub(super) use self::guard::{end_flush, record_results, refusal, streams, unswap};
pub(crate) use self::merged::{hand_marks_over, hand_over, take_over};
pub(super) use self::pressure::give_way;
pub(crate) use self::stage::DatabaseChange;
pub(super) use self::stage::{stage_change, stage_removal};

/// The number of `QUORATE FEED`.
pub(crate) const FEED_COMMAND: CommandId = CommandId(785);

/// The most merged feeds, and the most other feeds of a shard. Each has one bit of a [`FeedSet`].
pub(crate) const FEEDS_MAX: usize = FeedSet::BITS as usize / 2;

/// Some feeds, by their places in [`Feeds::list`].
type FeedSet = u32;

/// A copy of the feeds in the system database, and the changes of the running unit.
#[derive(Debug, Default)]
pub struct Feeds {
    /// In the order of their names. Invariant: it changes only while nothing is staged.
    list: Vec<Feed>,
    /// Empty between units.
    staged: VecDeque<Staged>,
    /// The bytes that the staged changes will add to the streams.
    staged_bytes: u64,
    merged: Merged,
}

#[derive(Clone, Debug)]
pub(crate) struct Feed {
    /// The key of its stream.
    name: Key,
    definition: FeedDefinition,
    /// `None` if the stream has only the changes of this group.
    merged: Option<(FeedId, Role)>,
    /// The number of staged changes that belong in this feed.
    staged_count: usize,
}

impl Feed {
    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(crate) fn definition(&self) -> &FeedDefinition {
        &self.definition
    }

    /// Returns false if the stream is on another shard.
    pub(crate) fn has_stream(&self) -> bool {
        !matches!(self.merged, Some((_, Role::Sends)))
    }
}

impl Feeds {
    pub(super) fn of(system: System<'_>) -> Feeds {
        let records = tables::FEEDS.entries(system).filter_map(|(name, entry)| {
            Some(Feed {
                name: Key::new(name),
                definition: tables::FEEDS.decode(entry)?,
                merged: None,
                staged_count: 0,
            })
        });
        let mut feeds = Feeds {
            merged: Merged::of(system),
            ..Feeds::default()
        };
        feeds.set_list(records.collect());
        feeds
    }

    /// Lists this group's own feeds together with the merged ones.
    fn set_list(&mut self, mut list: Vec<Feed>) {
        list.extend(self.merged.recording());
        list.sort_by(|left, right| left.name.cmp(&right.name));
        list.truncate(FeedSet::BITS as usize);
        self.list = list;
    }

    /// Drops the changes of a unit that was undone.
    pub(super) fn forget_staged(&mut self) {
        (self.staged, self.staged_bytes) = (VecDeque::new(), 0);
        self.list.iter_mut().for_each(|feed| feed.staged_count = 0);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn all(&self) -> &[Feed] {
        &self.list
    }

    /// Returns the feeds that are not merged.
    pub(crate) fn own(&self) -> impl Iterator<Item = &Feed> {
        self.list.iter().filter(|feed| feed.merged.is_none())
    }

    /// Returns the feed that has reserved a name. It does so in all databases.
    #[inline]
    pub(crate) fn named(&self, key: &[u8]) -> Option<&Feed> {
        self.list.iter().find(|feed| *feed.name == *key)
    }

    /// Returns the own feed that has this name, or whose stream has this key. The two differ only on a shard.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Feed> {
        let has_name = |feed: &&Feed| feed.definition.name_of(&feed.name) == name;
        let by_key = self.own().find(|feed| *feed.name == *name);
        by_key.or_else(|| self.own().find(has_name))
    }

    /// Returns the names of the streams in one database.
    pub(super) fn names_in(&self, database: u8) -> impl Iterator<Item = &Key> {
        let feeds = self.list.iter();
        feeds
            .filter(move |feed| feed.definition.database == database && feed.has_stream())
            .map(|feed| &feed.name)
    }

    /// Returns true if this key of this database is the stream of a feed.
    pub(crate) fn is_stream(&self, database: u8, key: &[u8]) -> bool {
        self.named(key)
            .is_some_and(|feed| feed.definition.database == database)
    }

    #[inline]
    pub(super) fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    pub(super) fn staged_bytes(&self) -> u64 {
        self.staged_bytes
    }
}

/// Reads the feeds from the system database again.
pub(crate) fn reload(state: &mut State) {
    assert!(!state.feeds.has_staged(), "feeds change within a unit");
    state.feeds = Feeds::of(state.system());
}

/// Returns the feeds of a set.
fn members(list: &mut [Feed], set: FeedSet) -> impl Iterator<Item = &mut Feed> {
    let feeds = list.iter_mut().enumerate();
    feeds.filter_map(move |(place, feed)| (set & 1 << place != 0).then_some(feed))
}
