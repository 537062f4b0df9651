//! Carries change feeds along with the slots that they cover.
//!
//! A [merged feed](shards::feeds) hands its marks over with each range. A shard can also have its own feeds,
//! with streams in its home slot. The piece that opens a range lists the feeds
//! of its source. The target creates those that it lacks, in the same entry, so no change of the range is
//! missed. Each of its feeds then gets an entry that names the end of the range's earlier changes.

use shards::SlotRange;
use shards::feeds::Stored;

use crate::commands::adopt_feeds;
use crate::runtime::{Effects, Propagation, VERSION_OPERATION_BITS, WriteContext, feeds};
use crate::store::Store;
use crate::system::{SourceFeed, TRANSIT_DATABASE, tables};
use crate::work::meter;

impl Store {
    /// Counts the entries in the outboxes of all feeds.
    pub fn feed_outbox_count(&self) -> u64 {
        let feeds = self.state.feeds.merged_feeds().iter();
        let numbers = feeds.map(|feed| self.state.numbers(feed.id));
        numbers.map(|it| it.end - it.start).sum()
    }

    /// Tells the readers of all feeds that a restore has brought this state back.
    pub fn note_restore(&mut self) {
        if !self.state.feeds.is_empty() && self.feature_level() >= levels::RESTORED_FEEDS {
            // A replay and a snapshot have counted the entry's writes differently.
            self.state.count_operations(1 << VERSION_OPERATION_BITS);
            let time_ms = self.time_ms();
            (self.state).set_record(&tables::RESTORED_MS, &(), Some(&time_ms));
            self.set_fork_time(None);
            self.feed_gap();
        }
    }

    /// See [`shards::Host::feeds`].
    pub fn encode_feeds(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for feed in self.state.feeds.own() {
            // The stream departs with the last slot of a leaving shard.
            let mut databases = [feed.definition().database, TRANSIT_DATABASE].into_iter();
            let entry = databases.find_map(|it| self.state.database(it).raw(feed.name()));
            if let Some(stream) = entry.and_then(|it| it.value.stream()) {
                let source = SourceFeed {
                    stream: feed.name().to_vec(),
                    last_id: stream.counters().last_id.to_string().into_bytes(),
                    definition: feed.definition().clone(),
                };
                source.encode(&mut bytes);
            }
        }
        SourceFeed::encode_handover(&feeds::hand_over(&self.state), &mut bytes);
        bytes
    }

    /// Follows any step. With `is_founded`, the cluster has just become the first shard.
    pub(super) fn align_feeds(&mut self, is_founded: bool, effects: &mut dyn Effects) {
        let version = self.state.current_version();
        meter::free(|| {
            self.state.begin_changes(Propagation::Results);
            let mut context = WriteContext::new(&mut self.state, 0, version, effects);
            if is_founded {
                context.merge_feeds();
            }
            context.align_feeds();
            self.state.end_changes();
        });
    }

    /// Follows the arrival of a range's keys in database 0. `feeds` are those of its source.
    pub(super) fn continue_feeds(
        &mut self,
        range: SlotRange,
        feeds: &[u8],
        effects: &mut dyn Effects,
    ) {
        let (sources, version) = (SourceFeed::decode_all(feeds), self.state.current_version());
        meter::free(|| {
            feeds::take_over(&mut self.state, SourceFeed::handover_in(feeds));
            self.state.begin_changes(Propagation::Results);
            adopt_feeds(
                &mut WriteContext::new(&mut self.state, 0, version, effects),
                &sources,
            );
            self.state.feeds.stage_arrival(range, sources);
            self.state.end_changes();
            feeds::append(&mut self.state, effects, false);
        });
    }
}
