//! The model of one feed: its filter, all entries that it ever had, and its bounds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use kv::KeyEvent;

use crate::clients::feeds::parse_id;
use crate::history::Position;
use crate::judges::model::integer;
use crate::judges::model::size::Size;
use crate::judges::witness::keyspace::{Flush, Image, Name, Value};

/// More than a feed takes without entries: its key, its options and its stream.
const FEED_BYTES_MAX: usize = 1 << 10;

/// More than a group with one consumer takes.
const GROUP_BYTES_MAX: usize = 512;

/// More than an entry takes without its key and its value.
const ENTRY_BYTES_MAX: usize = 192;

/// A change of the data.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Key(KeyEvent, Name, States),
    Flush(Flush),
}

/// The states of a key around one of its events, as far as the model knows them.
#[derive(Clone, Debug, Default)]
pub(super) struct States {
    /// Known for the key's first event in its unit, if an earlier unit has changed the key.
    pub(super) before: Option<Rc<Image>>,
    /// True for an eviction, and if the unit's entries may have taken half of its budget.
    pub(super) may_omit_before: bool,
    /// Known for the key's last event in its unit.
    pub(super) after: Option<Rc<Image>>,
}

/// An entry that a feed must have.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) change: Change,
    pub(super) time_ms: u64,
    /// The index of the log entry that made the change.
    pub(super) position: u64,
    /// True for this feed's last entry of a unit.
    pub(super) is_end: bool,
}

#[derive(Debug, Default)]
pub(super) struct Feed {
    name: Vec<u8>,
    patterns: Vec<Vec<u8>>,
    /// The letters of EVENTS.
    classes: Option<Vec<u8>>,
    length_max: Option<u64>,
    age_max_ms: Option<u64>,
    pub(super) values_bytes: Option<u64>,
    /// All entries. The first has the number 1.
    entries: Vec<Entry>,
    /// The number of entries that the bounds have removed.
    trimmed: usize,
    /// The numbers of the entries that the feed holds, from each log entry and record on.
    held: BTreeMap<(u64, u32), Range<u64>>,
    /// The number up to which each group has acknowledged all entries.
    groups: BTreeMap<Vec<u8>, u64>,
}

impl Feed {
    /// Returns `None` if the model does not know an option.
    pub(super) fn new(name: &[u8], options: &[&[u8]]) -> Option<Feed> {
        let mut feed = Feed {
            name: name.to_vec(),
            ..Feed::default()
        };
        for &[option, value] in options.as_chunks().0 {
            let number = || u64::try_from(integer(value)?).ok();
            match option {
                b"MATCH" => feed.patterns.push(value.to_vec()),
                b"EVENTS" => feed.classes = Some(value.to_vec()),
                b"MAXLEN" => feed.length_max = Some(number()?),
                b"MAXAGE" => feed.age_max_ms = Some(number()? * 1_000),
                b"VALUES" => feed.values_bytes = Some(number()?),
                _ => return None,
            }
        }
        Some(feed)
    }

    /// Appends the changes of one unit that pass the filter.
    pub(super) fn append(&mut self, position: u64, time_ms: u64, changes: &[Change]) {
        let selected: Vec<&Change> = changes.iter().filter(|it| self.selects(it)).collect();
        for (count, &change) in (1..).zip(&selected) {
            self.entries.push(Entry {
                change: change.clone(),
                time_ms,
                position,
                is_end: count == selected.len(),
            });
            self.trim(time_ms);
        }
    }

    /// Returns an upper bound for the size of a change's entry.
    pub(super) fn entry_bytes_most(&self, change: &Change) -> u64 {
        match change {
            _ if !self.selects(change) => 0,
            Change::Key(_, (_, key), _) => {
                (ENTRY_BYTES_MAX + key.len()) as u64 + self.values_bytes()
            }
            Change::Flush(_) => ENTRY_BYTES_MAX as u64,
        }
    }

    /// Notes that a group exists, and has acknowledged all entries up to an id.
    pub(super) fn acknowledge(&mut self, group: &[u8], id: &[u8]) {
        let known = self.groups.entry(group.to_vec()).or_default();
        *known = parse_id(id).map_or(*known, |(_, number)| number.max(*known));
    }

    pub(super) fn note_moment(&mut self, index: u64, order: u32) {
        let held = self.trimmed as u64 + 1..self.entries.len() as u64 + 1;
        if self.held.last_key_value().map(|(_, last)| last) != Some(&held) {
            self.held.insert((index, order), held);
        }
    }

    pub(super) fn is_named(&self, name: &[u8]) -> bool {
        self.name == name
    }

    pub(super) fn values_bytes(&self) -> u64 {
        self.values_bytes.unwrap_or(0)
    }

    /// Returns the numbers of the entries that a read finds. `None` before the feed was created.
    pub(super) fn held_at(&self, Position { index, order }: Position) -> Option<Range<u64>> {
        let (_, held) = self.held.range(..=(index, order)).next_back()?;
        Some(held.clone())
    }

    pub(super) fn entry(&self, number: u64) -> Option<&Entry> {
        self.entries
            .get(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    /// Returns bounds for its size, as `maxmemory` counts it.
    pub(super) fn size(&self) -> Size {
        let values_bytes = self.values_bytes() as usize;
        let entry = |entry: &Entry| {
            let Change::Key(_, (_, key), states) = &entry.change else {
                return Size::default();
            };
            Size::exactly(key.len())
                + match states.after.as_ref().map(|image| &image.value) {
                    Some(Value::String(text)) if text.len() <= values_bytes => {
                        Size::exactly(text.len())
                    }
                    Some(Value::String(_)) => Size::default(),
                    _ => Size::at_most(0, values_bytes),
                }
        };
        let held = &self.entries[self.trimmed..];
        let unacknowledged = |&number: &u64| self.entries.len().saturating_sub(number as usize);
        let pending = self.groups.values().map(unacknowledged).sum();
        let heads = FEED_BYTES_MAX + self.groups.len() * GROUP_BYTES_MAX;
        Size::at_most(pending, heads + held.len() * ENTRY_BYTES_MAX) + held.iter().map(entry).sum()
    }

    fn selects(&self, change: &Change) -> bool {
        let Change::Key(event, (_, key), _) = change else {
            return true;
        };
        let class = match event {
            KeyEvent::String(_) => b'$',
            KeyEvent::List(_) => b'l',
            KeyEvent::Set(_) => b's',
            KeyEvent::Hash(_) => b'h',
            KeyEvent::SortedSet(_) => b'z',
            KeyEvent::Stream(_) => b't',
            KeyEvent::Module(_) => b'd',
            KeyEvent::Expired => b'x',
            KeyEvent::Evicted => b'e',
            _ => b'g',
        };
        self.classes.as_ref().is_none_or(|it| it.contains(&class))
            && (self.patterns.is_empty() || self.patterns.iter().any(|it| matches(it, key)))
    }

    /// Applies the bounds. Each may be exceeded by a tenth, and then removes all that lies beyond it.
    fn trim(&mut self, now_ms: u64) {
        let held = &self.entries[self.trimmed..];
        let (length, age_ms) = (held.len() as u64, now_ms - held[0].time_ms);
        let by_length = match self.length_max {
            Some(most) if length > most + (most / 10).min(100) => (length - most) as usize,
            _ => 0,
        };
        let by_age = match self.age_max_ms {
            Some(most_ms) if age_ms > most_ms + (most_ms / 10).min(1_000) => {
                held.partition_point(|entry| now_ms - entry.time_ms > most_ms)
            }
            _ => 0,
        };
        self.trimmed += by_length.max(by_age);
    }
}

/// Returns true if a pattern of letters, `?` and `*` matches a key.
fn matches(pattern: &[u8], key: &[u8]) -> bool {
    match (pattern, key) {
        ([], _) => key.is_empty(),
        ([b'*', rest @ ..], _) => (0..=key.len()).any(|at| matches(rest, &key[at..])),
        ([wanted, rest @ ..], [found, tail @ ..]) => {
            (wanted == found || *wanted == b'?') && matches(rest, tail)
        }
        (_, []) => false,
    }
}
