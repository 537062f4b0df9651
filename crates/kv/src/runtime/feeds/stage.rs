//! Notes the changes of the running unit, and charges for the entries that they will become.

use shards::SlotRange;

use super::pressure::{omits_evicted_value, omits_value};
use super::{FeedSet, Feeds, members};
use crate::data::{Entry, EntryRef, Key, KeyEvent, Skew, StringValue, Value};
use crate::runtime::{Estimate, State};
use crate::system::{COMMAND_BYTES_MAX, COMMAND_STEPS_MAX, SYSTEM_DATABASE, SourceFeed};
use crate::work::{Meter, STORED_BYTES_PER_STEP, meter};

/// The steps and the bytes of one entry, apart from its key and its value.
pub(super) const ENTRY_STEPS: usize = 25;
const ENTRY_BYTES: usize = 128;

/// The bytes of a collection that one step turns into a payload.
const DUMPED_BYTES_PER_STEP: usize = 2;

/// The steps of staging that count as one more key among an entry's expiries or evictions.
const STEPS_PER_KEY: u64 = 4_096;

/// More than the events of a command for each of its arguments: an expiry, a change and a removal.
const EVENTS_PER_ARGUMENT: u64 = 3;

/// The size of a unit's entries beyond which they omit old values.
const WITH_OLD_VALUES_BYTES_MAX: u64 = 8 << 20;

/// A change that is not in its feeds yet.
#[derive(Debug)]
pub(super) struct Staged {
    pub(super) feeds: FeedSet,
    pub(super) event: &'static str,
    /// `None` stands for all databases.
    pub(super) database: Option<u8>,
    pub(super) key: Key,
    pub(super) after: After,
}

/// The result of a change.
#[derive(Debug)]
pub(super) enum After {
    /// The change has no key, or none of its feeds has values.
    Unknown,
    /// The database has changed places with this one.
    Swapped(u8),
    /// These slots have arrived. Their earlier changes are in a feed of another shard, if that has one.
    Arrived(Box<(SlotRange, Option<SourceFeed>)>),
    Absent,
    Present(Content),
    /// The key is absent, and had this content.
    Removed(Content),
}

/// A key right after its change, or right before its removal.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) type_name: &'static str,
    /// 0 if the key never expires.
    pub(super) expiry_ms: u64,
    /// The size that is compared with each feed's limit.
    bytes: usize,
    /// `None` if it is too large for all of the change's feeds, or for the store.
    value: Option<Copied>,
}

#[derive(Debug)]
pub(super) enum Copied {
    /// Shares its bytes with the key.
    String(StringValue),
    Payload(Vec<u8>),
}

/// A change of whole databases. It belongs in every feed that shows one of them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DatabaseChange {
    FlushedAll,
    Flushed(u8),
    Swapped(u8, u8),
}

impl Content {
    /// Copies a value of up to `bytes_max` bytes. An omitted one costs nothing.
    fn of(entry: EntryRef<'_>, bytes_max: u64, is_omitted: bool, skew: Skew) -> Content {
        let mut bytes = entry.value.data_bytes();
        let value = match (!is_omitted).then(|| entry.value.unpack().into_owned()) {
            None => None,
            Some(Value::String(string)) => Some(Copied::String(string)),
            Some(collection) => {
                meter::charge(bytes / DUMPED_BYTES_PER_STEP);
                let payload = meter::free(|| collection.payload(skew));
                bytes = bytes.max(payload.len());
                (bytes as u64 <= bytes_max).then_some(Copied::Payload(payload))
            }
        };
        Content {
            type_name: entry.true_type_name(),
            expiry_ms: skew.to_wall(entry.expire_at().unwrap_or(0)),
            bytes,
            value,
        }
    }

    /// Returns the value, unless it exceeds a feed's limit.
    pub(super) fn value(&self, bytes_max: u64) -> Option<&Copied> {
        let fits = self.bytes as u64 <= bytes_max;
        self.value.as_ref().filter(|_| fits)
    }
}

/// Stages the change of a key for the feeds that select it. Call it right after the change, with the entry that
/// it has removed.
#[inline(never)]
pub(in crate::runtime) fn stage_change(
    state: &mut State,
    event: KeyEvent,
    database: u8,
    key: &[u8],
    removed: Option<EntryRef<'_>>,
) {
    if database == SYSTEM_DATABASE || !is_change(event) || state.feeds.named(key).is_some() {
        return;
    }
    let (mut feeds, mut value_bytes_max) = (FeedSet::MIN, 0);
    for (place, feed) in state.feeds.list.iter().enumerate() {
        if feed.definition.shows(database) && feed.definition.selects(event, key) {
            feeds |= 1 << place;
            value_bytes_max = value_bytes_max.max(feed.definition.value_bytes_max);
        }
    }
    let content = |entry: EntryRef<'_>, may_copy: bool| {
        let bytes = entry.value.data_bytes() as u64;
        let is_omitted = !may_copy
            || entry.is_stub()
            || bytes > value_bytes_max
            || omits_value(state, bytes * u64::from(feeds.count_ones()));
        Content::of(entry, value_bytes_max, is_omitted, state.skew())
    };
    let after = match (event, removed) {
        _ if feeds == 0 => return,
        _ if value_bytes_max == 0 => After::Unknown,
        (_, Some(entry)) if state.feature_level() >= levels::FEED_OLD_VALUES => {
            let bytes = entry.value.data_bytes() as u64 * u64::from(feeds.count_ones());
            let is_omitted = state.feeds.staged_bytes + bytes > old_value_bytes_max(state)
                || (event == KeyEvent::Evicted && omits_evicted_value(state));
            After::Removed(content(entry, !is_omitted))
        }
        // The write that has found the expired key may have replaced it already.
        (KeyEvent::Expired, _) => After::Absent,
        _ => match state.database(database).raw(key) {
            Some(entry) => After::Present(content(entry, true)),
            None => After::Absent,
        },
    };
    state.feeds.stage(Staged {
        feeds,
        event: event.name(),
        database: Some(database),
        key: Key::new(key),
        after,
    });
}

/// Old values take at most half of the budget, at a step for each byte. So they keep no key from its deletion.
fn old_value_bytes_max(state: &State) -> u64 {
    let budget = state
        .setting(&COMMAND_STEPS_MAX)
        .min(state.setting(&COMMAND_BYTES_MAX));
    WITH_OLD_VALUES_BYTES_MAX.min(budget / 2)
}

/// Stages an expiry or an eviction, which has no budget, and discards the removed value. Returns the cost as a
/// number of further keys, by which the caller lowers the entry's allowance.
pub(in crate::runtime) fn stage_removal(
    state: &mut State,
    events: &[KeyEvent],
    database: u8,
    key: &[u8],
    removed: Option<Entry>,
) -> usize {
    let mut steps = 0;
    if !state.feeds.is_empty() {
        steps = meter::free(|| {
            for event in events {
                let removed = removed.as_ref().filter(|_| events.last() == Some(event));
                stage_change(state, *event, database, key, removed.map(Entry::view));
            }
            Meter::current().steps_since(Meter::UNLIMITED)
        });
        state.work.finish_write(steps);
    }
    if let Some(entry) = removed {
        state.database_mut(database).discard_value(entry.value);
    }
    (steps / STEPS_PER_KEY) as usize
}

impl Staged {
    /// Returns the bytes of its entry in a feed with this limit on values.
    pub(super) fn entry_bytes(&self, value_bytes_max: u64) -> usize {
        let value_bytes = match &self.after {
            After::Present(content) | After::Removed(content)
                if content.value(value_bytes_max).is_some() =>
            {
                content.bytes
            }
            _ => 0,
        };
        ENTRY_BYTES + self.key.len() + value_bytes
    }
}

impl Feeds {
    /// Returns the estimate of a write together with its entries.
    #[inline(never)]
    pub(in crate::runtime) fn add_to(&self, estimate: &Estimate) -> Estimate {
        let (mut steps_each, mut bytes_each, mut steps_per_byte) = (0, 0, 0);
        for definition in self.list.iter().map(|feed| &feed.definition) {
            let bytes = ENTRY_BYTES as u64 + definition.value_bytes_max;
            // A step for each byte covers both making a payload and storing it.
            steps_each += ENTRY_STEPS as u64 + bytes;
            bytes_each += bytes;
            steps_per_byte += 1 + definition.matching_steps();
        }
        let [per_argument, per_byte] = [
            (steps_each, bytes_each),
            (steps_per_byte, self.list.len() as u64),
        ]
        .map(|(steps, bytes)| (steps * EVENTS_PER_ARGUMENT, bytes * EVENTS_PER_ARGUMENT));
        estimate.enlarged(per_argument, per_byte)
    }

    /// Returns true if a feed would show the value of a key of database 0 at its deletion.
    pub(crate) fn show_value(&self, entry: EntryRef<'_>) -> bool {
        let bytes = (entry.value.data_bytes() as u64).max(1);
        let mut feeds = self.list.iter().map(|it| &it.definition);
        feeds.any(|it| bytes <= it.value_bytes_max && it.shows(0))
    }

    /// Stages an entry for each own feed that names a range, and the feed of that name at the range's source.
    pub(crate) fn stage_arrival(&mut self, range: SlotRange, mut sources: Vec<SourceFeed>) {
        for place in 0..self.list.len() {
            let feed = &self.list[place];
            if feed.merged.is_some() {
                continue;
            }
            let name = feed.definition.name_of(&feed.name);
            let source = sources.iter().position(|it| it.name() == name);
            let source = source.map(|at| sources.remove(at));
            self.stage(Staged {
                feeds: 1 << place,
                event: "arrived",
                database: Some(0),
                key: Key::new(b""),
                after: After::Arrived(Box::new((range, source))),
            });
        }
    }

    pub(in crate::runtime) fn stage_database_change(&mut self, change: DatabaseChange) {
        let (event, database, after) = match change {
            _ if self.is_empty() => return,
            DatabaseChange::FlushedAll => ("flushall", None, After::Unknown),
            DatabaseChange::Flushed(number) => ("flushdb", Some(number), After::Unknown),
            DatabaseChange::Swapped(first, second) if first == second => return,
            DatabaseChange::Swapped(first, second) => {
                ("swapdb", Some(first), After::Swapped(second))
            }
        };
        let mut feeds = FeedSet::MIN;
        for (place, feed) in self.list.iter().enumerate() {
            let is_shown = database.is_none_or(|it| feed.definition.shows(it))
                || matches!(after, After::Swapped(other) if feed.definition.shows(other));
            feeds |= FeedSet::from(is_shown) << place;
        }
        if feeds == 0 {
            return;
        }
        self.stage(Staged {
            feeds,
            event,
            database,
            key: Key::new(b""),
            after,
        });
    }

    fn stage(&mut self, change: Staged) {
        // A charge may stop the unit. Its undo then resets the counts.
        for feed in members(&mut self.list, change.feeds) {
            let bytes = change.entry_bytes(feed.definition.value_bytes_max);
            meter::charge(ENTRY_STEPS + bytes / STORED_BYTES_PER_STEP);
            meter::charge_bytes(bytes);
            feed.staged_count += 1;
            self.staged_bytes += bytes as u64;
        }
        self.staged.push_back(change);
    }
}

/// Returns false for an event that only announces another one, or concerns a stream's consumers.
fn is_change(event: KeyEvent) -> bool {
    !matches!(
        event,
        KeyEvent::New | KeyEvent::Stream("xgroup-createconsumer" | "xgroup-delconsumer")
    )
}
