//! The parts of a state that no RDB file holds: feeds, users and settings. An import restores or names them.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::EntryRef;
use crate::system::{FeedDefinition, MergedFeed, Setting, tables};

/// The feeds, users and settings of a cluster.
#[derive(Debug, Default)]
pub struct Setup {
    /// The feeds, by the key of their stream.
    pub feeds: BTreeMap<Vec<u8>, SavedFeed>,
    pub user_names: BTreeSet<Vec<u8>>,
    /// The settings that were set, as CONFIG GET shows them.
    pub settings: BTreeMap<&'static str, String>,
}

/// The definition of a change feed.
#[derive(Debug)]
pub struct SavedFeed {
    /// The database of its stream.
    pub database: u8,
    /// The options of `QUORATE FEED CREATE`.
    pub options: Vec<Vec<u8>>,
    /// True if the options do not describe it, because it shows only one shard or its creator's databases.
    pub is_limited: bool,
}

impl Setup {
    /// Adds a record of the system database. Of the records that all shards share, the first counts.
    pub(super) fn add(&mut self, entry: EntryRef<'_>) {
        if let Some(name) = tables::USERS.key_of(entry) {
            self.user_names.insert(name.to_vec());
        } else if let Some((name, value)) = tables::SETTINGS.record(entry)
            && let Some(setting) = Setting::named(name)
            && !setting.is_retired(crate::FEATURE_LEVEL)
        {
            self.settings
                .entry(setting.name)
                .or_insert_with(|| setting.text(value));
        } else if let Some((stream, definition)) = tables::FEEDS.record(entry) {
            self.add_feed(stream, &definition);
        } else if let Some((_, bytes)) = tables::MERGED_FEEDS.record(entry) {
            for feed in MergedFeed::decode_all(&bytes) {
                self.add_feed(&feed.place.name, &feed.definition);
            }
        }
    }

    fn add_feed(&mut self, stream: &[u8], definition: &FeedDefinition) {
        self.feeds
            .entry(stream.to_vec())
            .or_insert_with(|| SavedFeed {
                database: definition.database,
                options: definition.options(),
                is_limited: definition.is_tagged
                    || definition.databases.is_some_and(|it| it != u16::MAX),
            });
    }
}
