//! Writes the keys and function libraries as an RDB file, for Redis and Valkey.
//!
//! An export reads the data twice. A [`Survey`] first finds what the file needs before its keys: the
//! version of the format, the libraries and the counts. An [`Export`] then writes the keys. Both take
//! a [`Frozen`] state, or the blocks of a snapshot one at a time. Neither holds more than one value,
//! apart from those that travel between shards.
//!
//! # Shards
//! A file may join several *parts*, one for each shard. Keys in the transit database belong to it only if
//! they have departed, and no other shard has opened their range. The keys that are [in flight](InFlight)
//! follow the last part.
//!
//! # Elements that are set aside
//! An element leaves its list when a blocking pop is served, but its client may never receive it. A
//! file that stands alone puts such elements back, as a restored backup does. A file for a replica
//! leaves them out, because the changes that follow return them if necessary.

mod in_flight;
mod lent_values;
mod payload;
mod setup;
mod survey;
mod value;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use rdb::{FileWriter, KeyHead, Sink, Target};

use super::snapshot::{BlockKeys, Frozen};
use crate::data::{EntryRef, List, Skew, Value, ZSetValue};
use crate::runtime::Revoked;
use crate::system::Parcel;

pub use self::in_flight::{CutError, InFlight, LoanRecords};
pub use self::lent_values::LentValues;
pub use self::payload::Payload;
pub use self::setup::{SavedFeed, Setup};
use self::survey::Counts;
pub use self::survey::{Affected, Survey};

/// The parts of the state that a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    pub has_keys: bool,
    pub has_libraries: bool,
    /// True if no changes follow the file. It then has the elements that are set aside, and no expired
    /// keys. A replica gets expired keys, because only the changes decide their end.
    pub stands_alone: bool,
}

impl Contents {
    pub const ALL: Contents = Contents {
        has_keys: true,
        has_libraries: true,
        stands_alone: true,
    };
}

/// A file that is being written. Give it the same keys as its [`Survey`]. Its methods break once the
/// sink has refused a piece.
pub struct Export<'a> {
    file: FileWriter<'a>,
    survey: &'a Survey,
    /// The parcels that are not written yet, by database and key, the newest first.
    parcels: BTreeMap<u8, BTreeMap<&'a [u8], Vec<&'a Parcel>>>,
    /// The database of the last key.
    database: Option<u8>,
    key_count: u64,
    /// The number of parts that have begun.
    part_count: usize,
    /// The skew of the present part.
    skew: Skew,
    is_for_import: bool,
}

impl<'a> Export<'a> {
    /// Begins a file, and writes the libraries.
    ///
    /// # Panics
    /// Panics if the file would lack lent keys, because [`Survey::end_parts`] was not called.
    pub fn new(survey: &'a Survey, target: Target, sink: Sink<'a>) -> Self {
        assert!(!survey.has_unread_pieces(), "the survey has not ended");
        let skew = survey.skew(0);
        let mut file = FileWriter::new(target, skew.to_wall(survey.time_ms()), sink);
        survey.libraries().for_each(|source| file.library(source));
        let mut parcels: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
        for (database, key, parcel) in survey.parcels() {
            let keys = parcels.entry(database).or_default();
            keys.entry(key).or_default().push(parcel);
        }
        Export {
            file,
            survey,
            parcels,
            database: None,
            key_count: 0,
            part_count: 0,
            skew,
            is_for_import: false,
        }
    }

    /// Begins a file that loses nothing of any value. Only Quorate's own reader can load it.
    pub fn for_import(survey: &'a Survey, sink: Sink<'a>) -> Self {
        Export {
            is_for_import: true,
            ..Export::new(survey, Target::Redis74, sink)
        }
    }

    /// Begins the next part of the [`Survey`].
    pub fn begin_part(&mut self) {
        self.part_count += 1;
        self.skew = self.survey.skew(self.part_count);
    }

    /// Writes the keys of a state, and releases each part of it as soon as that is written.
    pub fn add_frozen(&mut self, frozen: Frozen) -> Result<ControlFlow<()>, Revoked> {
        match self.survey.contents().has_keys {
            true => frozen.consume(|database, entry| self.add(database, entry)),
            false => Ok(ControlFlow::Continue(())),
        }
    }

    /// Writes the keys of a snapshot's block.
    pub fn add_block(&mut self, keys: &BlockKeys) -> ControlFlow<()> {
        keys.entries()
            .try_for_each(|(database, entry)| self.add(database, entry))
    }

    /// Ends the file. Returns the number of its keys.
    pub fn finish(mut self) -> ControlFlow<(), u64> {
        for entry in self.survey.in_flight().entries() {
            self.add_key(0, entry)?;
        }
        // These keys have no other elements.
        for (database, keys) in std::mem::take(&mut self.parcels) {
            for (name, parcels) in keys {
                let mut value = match parcels[0] {
                    Parcel::SortedSet(_) => ZSetValue::default().into(),
                    Parcel::List(_) | Parcel::Moved(_) => List::default().into(),
                };
                put_back(&parcels, &mut value);
                let key = KeyHead {
                    name,
                    expires_at_ms: None,
                };
                self.write(database, key, &value);
            }
        }
        self.file.finish()?;
        ControlFlow::Continue(self.key_count)
    }

    fn add(&mut self, database: u8, entry: EntryRef<'_>) -> ControlFlow<()> {
        match self.survey.database_in_file(self.part_count, database) {
            // A restored home may have an older copy.
            0 if self.survey.in_flight().covers(entry.key) => ControlFlow::Continue(()),
            database => self.add_key(database, entry),
        }
    }

    fn add_key(&mut self, database: u8, entry: EntryRef<'_>) -> ControlFlow<()> {
        if !self.survey.is_exported(database, entry) {
            return ControlFlow::Continue(());
        }
        let key = KeyHead {
            name: entry.key,
            expires_at_ms: entry.expire_at().map(|it| self.skew.to_wall(it)),
        };
        let keys = self.parcels.get_mut(&database);
        match keys.and_then(|keys| keys.remove(key.name)) {
            None => self.write(database, key, &entry.value.unpack()),
            Some(parcels) => {
                // The clone shares all elements that do not change.
                let mut value = entry.value.unpack().into_owned();
                put_back(&parcels, &mut value);
                self.write(database, key, &value);
            }
        }
        self.file.status()
    }

    fn write(&mut self, database: u8, key: KeyHead<'_>, value: &Value) {
        if self.database.replace(database) != Some(database) {
            let Counts { keys, expiries } = self.survey.counts(database);
            self.file.database(database, keys, expiries);
        }
        let time_ms = self.survey.time_ms();
        match self.is_for_import {
            true => value::write_whole(&mut self.file, key, value, time_ms, self.skew),
            false => value::write(&mut self.file, key, value, time_ms, self.skew),
        }
        self.key_count += 1;
    }
}

/// Returns elements to a value, as the store would. It drops those of another type.
fn put_back(parcels: &[&Parcel], value: &mut Value) {
    for parcel in parcels {
        match (parcel, &mut *value) {
            (Parcel::List(popped), Value::List(list)) => {
                let elements = popped.elements.iter().rev();
                elements.for_each(|element| list.push(popped.end, element));
            }
            (Parcel::SortedSet(popped), Value::SortedSet(zset)) => {
                for (member, score) in &popped.members {
                    if zset.score(member).is_none() {
                        zset.insert(member, *score);
                    }
                }
            }
            _ => {}
        }
    }
}
