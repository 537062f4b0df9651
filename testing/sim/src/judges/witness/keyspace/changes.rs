//! Records the model's changes unit by unit, for the judge of feeds.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::judges::model::typed::Collection;
use crate::judges::witness::keyspace::{Item, Keyspace};

/// A key with its database.
pub(in crate::judges::witness) type Name = (u8, Vec<u8>);

/// A value, in the form in which a mirror compares it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::judges::witness) enum Value {
    #[default]
    Absent,
    /// The model does not know the value, or whether the key exists.
    Unknown,
    String(Vec<u8>),
    /// A string whose bytes are the server's choice.
    Sketch,
    /// The name of a type, and the texts of the elements. Only lists and streams are not sorted.
    Elements(&'static str, Vec<Vec<Vec<u8>>>),
}

/// The state of a key.
#[derive(Clone, Debug, Default)]
pub(in crate::judges::witness) struct Image {
    pub(in crate::judges::witness) value: Value,
    /// 0 if the key does not expire.
    pub(in crate::judges::witness) expires_ms: u64,
    /// An upper bound for the size of the value.
    pub(in crate::judges::witness) bytes_most: u64,
}

/// A command that changes whole databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::judges::witness) enum Flush {
    Database(u8),
    Swap(u8, u8),
}

/// A command, a transaction, a script, a served client, a returned pop, an expiry or an eviction.
#[derive(Debug, Default)]
pub(in crate::judges::witness) struct Unit {
    /// The number of its changes, without the deletion of emptied keys. `None` for a record's own
    /// commands, which may report a change where the model sees none.
    pub(in crate::judges::witness) change_count: Option<usize>,
    /// The keys that it wrote: their state at its end, and true if they changed after its last flush.
    pub(in crate::judges::witness) keys: BTreeMap<Name, (Rc<Image>, bool)>,
    pub(in crate::judges::witness) flushes: Vec<Flush>,
}

/// The changes that the judge has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Changes {
    units: Vec<Unit>,
    /// The keys that the open unit has written, with their earlier state.
    before: BTreeMap<Name, Image>,
    change_count: usize,
    flushes: Vec<Flush>,
}

impl Keyspace {
    /// Begins to record changes. A run without feeds never does.
    pub(in crate::judges::witness) fn record_changes(&mut self) {
        self.changes.get_or_insert_default();
    }

    /// Ends the unit of a record's own commands.
    pub(in crate::judges::witness) fn end_commands(&mut self) {
        self.end_unit(false);
    }

    /// Ends the unit that serves a waiting client or returns its elements.
    pub(in crate::judges::witness) fn end_wait(&mut self) {
        self.end_unit(true);
    }

    /// Returns the units that have ended since the last call.
    pub(in crate::judges::witness) fn take_units(&mut self) -> Vec<Unit> {
        let changes = self.changes.as_mut();
        changes.map_or(Vec::new(), |it| std::mem::take(&mut it.units))
    }

    pub(in crate::judges::witness) fn image(&self, db: u8, key: &[u8]) -> Image {
        self.get(db, key).map(Item::image).unwrap_or_default()
    }

    /// Notes a write of a key that had the state `before`.
    pub(super) fn note_write(&mut self, db: u8, key: &[u8], before: Image) {
        let after = self.image(db, key);
        if let Some(changes) = &mut self.changes {
            changes.change_count += usize::from(after.differs_from(&before));
            changes.before.entry((db, key.to_vec())).or_insert(before);
        }
    }

    /// Flushes or swaps databases.
    pub(super) fn flush(&mut self, flush: Flush) {
        match flush {
            Flush::Database(db) => self.databases[usize::from(db)].clear(),
            Flush::Swap(one, other) => self.databases.swap(one.into(), other.into()),
        }
        if let Some(mut changes) = self.changes.take() {
            changes.flushes.push(flush);
            for ((db, key), before) in &mut changes.before {
                *before = self.image(*db, key);
            }
            self.changes = Some(changes);
        }
    }

    /// Notes the keys that expire by `time_ms`, in the order of their times.
    pub(super) fn note_expiries(&mut self, time_ms: u64) {
        if self.changes.is_none() {
            return;
        }
        let mut due = Vec::new();
        for (db, items) in (0..).zip(&self.databases) {
            let is_due = |item: &Item| item.exists_at(self.time_ms) && !item.exists_at(time_ms);
            let items = items.iter().filter(|(_, item)| is_due(item));
            due.extend(items.map(|(key, item)| (item.expires_ms, db, key.clone())));
        }
        due.sort_unstable();
        for (_, db, key) in due {
            self.note_removal(db, &key);
        }
    }

    /// Notes an expiry or an eviction.
    pub(super) fn note_removal(&mut self, db: u8, key: &[u8]) {
        if let Some(changes) = &mut self.changes {
            changes.units.push(Unit {
                change_count: Some(1),
                keys: BTreeMap::from([((db, key.to_vec()), (Rc::default(), true))]),
                flushes: Vec::new(),
            });
        }
    }

    fn end_unit(&mut self, is_counted: bool) {
        let Some(mut changes) = self.changes.take() else {
            return;
        };
        let outcome = |((db, key), before): (Name, Image)| {
            let after = self.image(db, &key);
            let has_changed = after.differs_from(&before);
            ((db, key), (Rc::new(after), has_changed))
        };
        let (count, written) = (changes.change_count, std::mem::take(&mut changes.before));
        let unit = Unit {
            change_count: is_counted.then_some(count),
            keys: written.into_iter().map(outcome).collect(),
            flushes: std::mem::take(&mut changes.flushes),
        };
        if !unit.keys.is_empty() || !unit.flushes.is_empty() {
            changes.units.push(unit);
        }
        changes.change_count = 0;
        self.changes = Some(changes);
    }
}

impl Image {
    /// Returns true if the key has certainly changed.
    fn differs_from(&self, other: &Image) -> bool {
        let is_known = self.value != Value::Unknown && other.value != Value::Unknown;
        is_known && (self.value != other.value || self.expires_ms != other.expires_ms)
    }
}

impl Item {
    fn image(&self) -> Image {
        let one = |text: &Vec<u8>| vec![text.clone()];
        let value = match &self.contents.collection {
            None => Value::String(self.contents.value.clone().unwrap_or_default()),
            Some(Collection::UnknownSet) => Value::Unknown,
            Some(Collection::Sketch(_)) => Value::Sketch,
            Some(Collection::List(list)) => Value::Elements("list", list.iter().map(one).collect()),
            Some(Collection::Set(set)) => Value::Elements("set", set.iter().map(one).collect()),
            Some(Collection::Hash(hash)) => {
                let pairs = hash.iter().map(|(name, it)| vec![name.clone(), it.clone()]);
                Value::Elements("hash", pairs.collect())
            }
            Some(Collection::SortedSet(scores)) => {
                let scores = scores.iter();
                let pairs = scores.map(|(member, it)| vec![member.clone(), it.to_string().into()]);
                Value::Elements("zset", pairs.collect())
            }
            Some(Collection::Stream(stream)) => Value::Elements("stream", stream.entries()),
            Some(Collection::Json(document)) => {
                let texts = document.iter().map(|it| vec![it.text().into_bytes()]);
                Value::Elements("ReJSON-RL", texts.collect())
            }
        };
        Image {
            value,
            expires_ms: self.expires_ms.unwrap_or(0),
            bytes_most: self.contents.size().most,
        }
    }
}
