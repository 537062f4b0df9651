//! Keeps the records and streams of [merged feeds](shards::feeds) in line with this shard's state.

use shards::SlotRange;
use shards::feeds::{
    Collector, Definitions, FeedId, Place, Progress, Role, Stored as _, handover, handover_of_loans,
};

use super::outbox::{append_to_outbox, gap_fields, outbox_name};
use super::{Feed, Feeds};
use crate::data::{Expiry, Key, KeyEvent, Stream, Value};
use crate::runtime::loans::{self, COUNT_GRACE_MS};
use crate::runtime::{State, WriteContext};
use crate::system::{FeedDefinition, MergedFeed, SYSTEM_DATABASE, System, tables};

/// A copy of the records of merged feeds in the system database.
#[derive(Debug, Default)]
pub(super) struct Merged {
    pub(super) defined: Vec<MergedFeed>,
    pub(super) progress: Progress,
    /// Rises when the agent may have new work. It is not replicated.
    pub(super) activity: u64,
}

impl Merged {
    pub(super) fn of(system: System<'_>) -> Merged {
        let progress = tables::FEED_PROGRESS.get(system, &());
        let progress = progress.map_or_else(Progress::default, |it| Progress::decode(&it));
        Merged {
            defined: MergedFeed::decode_all(&newest_definitions(system, &progress).bytes),
            progress,
            activity: 0,
        }
    }

    /// Returns the feeds for which this shard records changes.
    pub(super) fn recording(&self) -> impl Iterator<Item = Feed> {
        self.defined.iter().filter_map(|feed| {
            let role = self.progress.outboxes.get(&feed.id)?.role;
            (role != Role::Void).then(|| Feed {
                name: Key::new(&feed.place.name),
                definition: feed.definition.clone(),
                merged: Some((feed.id, role)),
                staged_count: 0,
            })
        })
    }
}

impl Feeds {
    pub fn has_merged(&self, name: &[u8]) -> bool {
        self.merged_feed(name).is_some()
    }

    /// Returns true if a feed of this name has only this shard's changes.
    pub fn has_own(&self, name: &[u8]) -> bool {
        self.find(name).is_some()
    }

    /// Returns true if any feed of database 0 has only this shard's changes.
    pub fn has_any_own(&self) -> bool {
        self.own().any(|it| it.definition().shows(0))
    }

    pub(crate) fn merged_feed(&self, name: &[u8]) -> Option<&MergedFeed> {
        self.merged_feeds().iter().find(|it| it.place.name == name)
    }

    pub(crate) fn merged_feeds(&self) -> &[MergedFeed] {
        &self.merged.defined
    }

    /// Returns a number that changes when the agent may have new work for those feeds.
    #[inline]
    pub fn activity(&self) -> u64 {
        self.merged.activity
    }
}

/// Encodes the marks, the collectors and the definitions that go with the departed range.
pub(crate) fn hand_over(state: &State) -> Vec<u8> {
    let definitions = newest_definitions(state.system(), state.progress());
    handover(state.shards(), state, definitions)
}

/// Encodes the marks and the definitions that go with lent or returned keys.
pub(crate) fn hand_marks_over(state: &State) -> Vec<u8> {
    if state.progress().outboxes.is_empty() {
        return Vec::new();
    }
    let definitions = newest_definitions(state.system(), state.progress());
    handover_of_loans(state.shards(), state, definitions)
}

/// Takes the result of either, when its keys arrive.
pub(crate) fn take_over(state: &mut State, handover: &[u8]) {
    if state.feature_level() >= levels::MERGED_FEEDS && !handover.is_empty() {
        let mut progress = state.progress().clone();
        progress.take_over(state.shards(), state, handover);
        store_progress(state, progress);
    }
}

pub(super) fn store_progress(state: &mut State, progress: Progress) {
    if progress != state.feeds.merged.progress {
        let bytes = (progress != Progress::default()).then(|| progress.encode());
        state.set_record(&tables::FEED_PROGRESS, &(), bytes.as_deref());
        state.feeds.merged.progress = progress;
        state.feeds.merged.activity += 1;
    }
}

/// Changes the definitions, on the first shard. `change` also gets the id for a new feed.
fn change_definitions(state: &mut State, change: impl FnOnce(&mut Vec<MergedFeed>, FeedId)) {
    state.raise_common_version(0);
    let mut defined = MergedFeed::decode_all(&own_definitions(state.system()).bytes);
    change(&mut defined, state.common_version());
    let bytes = (!defined.is_empty()).then(|| MergedFeed::encode_all(&defined));
    state.set_record(&tables::MERGED_FEEDS, &(), bytes.as_deref());
}

fn drop_outbox(state: &mut State, feed: FeedId) {
    let time_ms = state.time_ms();
    state
        .database_mut(SYSTEM_DATABASE)
        .remove(&outbox_name(feed), time_ms);
}

impl WriteContext<'_> {
    /// Creates a merged feed, or changes its options. Only the first shard does this.
    pub(crate) fn define_merged_feed(&mut self, name: &[u8], definition: FeedDefinition) {
        change_definitions(self.state_mut(), |defined, id| {
            match defined.iter_mut().find(|it| it.place.name == name) {
                Some(known) => known.definition = definition,
                None => defined.push(MergedFeed::new(id, name, definition)),
            }
        });
        self.align_feeds();
    }

    pub(crate) fn delete_merged_feed(&mut self, name: &[u8]) {
        change_definitions(self.state_mut(), |defined, _| {
            defined.retain(|it| it.place.name != name)
        });
        self.align_feeds();
    }

    /// Makes the feeds of a cluster merged ones when it becomes the first shard. Their streams go on.
    pub(crate) fn merge_feeds(&mut self) {
        let state = self.state_mut();
        if state.feature_level() < levels::MERGED_FEEDS {
            return;
        }
        let mut progress = state.progress().clone();
        for feed in std::mem::take(&mut state.feeds.list) {
            state.set_record(&tables::FEEDS, &feed.name[..], None);
            change_definitions(state, |defined, id| {
                let merged = MergedFeed::new(id, &feed.name, feed.definition);
                let collector = Collector::new(merged.place.clone());
                progress.collectors.insert(id, collector);
                defined.push(merged);
            });
        }
        store_progress(state, progress);
    }

    /// Follows a change of the definitions, of the shard's state, or of the feeds' progress.
    pub(crate) fn align_feeds(&mut self) {
        let state = self.state_mut();
        let mut progress = state.progress().clone();
        let Definitions { version, bytes } = newest_definitions(state.system(), &progress);
        if bytes.is_empty() && progress == Progress::default() {
            return;
        }
        (progress.early).take_if(|it| it.version <= state.common_version());
        let defined = MergedFeed::decode_all(&bytes);
        assert!(!state.feeds.has_staged(), "feeds change within a unit");
        // Without the list, no feed reports the creation or the removal of a stream.
        let mut list = std::mem::take(&mut state.feeds.list);
        list.retain(|feed| feed.merged.is_none());
        self.end_feeds(&defined, version, &mut progress);
        for feed in &defined {
            self.follow_replacements(feed, &mut progress);
            let role = self.take_role(feed, &mut progress);
            progress.outbox(self.state().shards(), feed.id).role = role;
        }
        let state = self.state_mut();
        store_progress(state, progress);
        state.feeds.merged.defined = defined;
        state.feeds.set_list(list);
    }

    /// Drops the remains of deleted feeds, and the collectors whose streams have left.
    fn end_feeds(&mut self, defined: &[MergedFeed], version: u64, progress: &mut Progress) {
        // A feed with a higher id is not deleted: its definition is still on its way.
        let is_deleted = |id: FeedId| id <= version && defined.iter().all(|it| it.id != id);
        progress.outboxes.retain(|id, _| {
            if is_deleted(*id) {
                drop_outbox(self.state_mut(), *id);
            }
            !is_deleted(*id)
        });
        progress.collectors.retain(|id, collector| {
            let (place, shards) = (&collector.place, self.state().shards());
            if !place.is_held(shards) {
                // The target needs the record, also to delete the stream.
                return place.has_departed(shards);
            }
            if is_deleted(*id) && self.is_stream_at(place) == Some(true) {
                self.in_database(place.database)
                    .remove(KeyEvent::DEL, &place.name);
            }
            !is_deleted(*id)
        });
    }

    /// Adds a gap after the replacement of a lost shard.
    fn follow_replacements(&mut self, feed: &MergedFeed, progress: &mut Progress) {
        let state = self.state_mut();
        let outbox = progress.outbox(state.shards(), feed.id);
        if outbox.follow_life(state.shards()) {
            drop_outbox(state, feed.id);
        }
        if outbox.follow_grant(state.shards()) {
            let position = state.applied().to_string();
            let fields = gap_fields(position.as_bytes(), b"1");
            append_to_outbox(state, feed.id, &feed.definition, &fields, false);
        }
    }

    /// Returns this shard's role. The owner of the feed's name creates the stream.
    fn take_role(&mut self, feed: &MergedFeed, progress: &mut Progress) -> Role {
        let place = &feed.place;
        if !place.is_served(self.state().shards()) {
            return Role::Sends;
        }
        if self.state().is_lent(place) {
            let slots = SlotRange::new(place.slot, place.slot).into();
            loans::recall(self.state_mut(), &slots, COUNT_GRACE_MS);
            return Role::Sends;
        }
        match self.is_stream_at(place) {
            Some(true) if progress.collectors.contains_key(&feed.id) => {}
            Some(_) => {
                progress.collectors.remove(&feed.id);
                return Role::Void;
            }
            None => {
                let (event, value) = (KeyEvent::Stream("feed-create"), Stream::default());
                let mut context = self.in_database(place.database);
                context.set(event, &place.name, Value::from(value), Expiry::Clear);
                let collector = Collector::new(place.clone());
                progress.collectors.insert(feed.id, collector);
            }
        }
        let numbers = self.state().numbers(feed.id);
        match numbers.is_empty() && progress.may_append(self.state().shards(), feed.id, numbers.end)
        {
            true => Role::Appends,
            false => Role::Queues,
        }
    }

    /// Returns `None` if the key is absent.
    fn is_stream_at(&self, place: &Place) -> Option<bool> {
        let database = self.state().database(place.database);
        let entry = database.live(&place.name, self.state().time_ms())?;
        Some(entry.value.is::<Stream>() && entry.expire_at().is_none())
    }
}

/// Returns the definitions in this shard's common state.
fn own_definitions(system: System<'_>) -> Definitions {
    let bytes = tables::MERGED_FEEDS.get(system, &());
    Definitions {
        version: tables::COMMON_VERSION.get(system, &()).unwrap_or(0),
        bytes: bytes.map_or_else(Vec::new, |it| it.to_vec()),
    }
}

/// Returns the definitions that hold here: the shard's own, or later ones that a range has brought.
fn newest_definitions(system: System<'_>, progress: &Progress) -> Definitions {
    let own = own_definitions(system);
    let early = progress
        .early
        .as_ref()
        .filter(|it| it.version > own.version);
    early.cloned().unwrap_or(own)
}
