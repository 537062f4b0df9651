//! The first pass of an export.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use rdb::{SearchIndex, Target};

use super::{Contents, CutError, InFlight, LoanRecords, Setup};
use crate::data::{EntryRef, JsonValue, Skew, Stream, Value, ValueRef};
use crate::runtime::Revoked;
use crate::store::snapshot::{BlockKeys, Frozen};
use crate::syntax::glob;
use crate::system::scripts::source_in;
use crate::system::{DATABASE_COUNT, Parcel, Record, SYSTEM_DATABASE, TRANSIT_DATABASE, tables};

/// The facts about a state that a file needs before its keys.
#[derive(Debug)]
pub struct Survey {
    contents: Contents,
    time_ms: u64,
    /// The file holds only keys that match one of these, if there are any.
    patterns: Vec<Vec<u8>>,
    /// The number of keys that each pattern matches.
    match_counts: Vec<u64>,
    counts: [Counts; DATABASE_COUNT as usize],
    /// The source of each library, by name.
    libraries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The arguments of each search index from its name on, and the index of each alias, by the record's name.
    indexes: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    aliases: BTreeMap<Vec<u8>, Vec<u8>>,
    setup: Setup,
    /// Each parcel and its database, by its part and the encoded id of its wait, or its number among the notices.
    parcels: BTreeMap<(usize, Vec<u8>), (u8, Parcel)>,
    /// The argument of each [`Survey::begin_part`], until the part's own state replaces a `None`.
    parts: Vec<Option<bool>>,
    /// The shard's state of a part that began with `None`.
    lone_shard: Option<shards::State>,
    /// The skew of each part that has one, by the number of parts up to it.
    skews: BTreeMap<usize, Skew>,
    /// The loans of each part, until [`Survey::end_parts`] finds the keys in flight.
    loans: Vec<LoanRecords>,
    in_flight: InFlight,
    missing_loan_count: usize,
    field_expiries: Option<Affected>,
    active_times: Option<Affected>,
    json_documents: Option<Affected>,
    bloom_filters: Option<Affected>,
    producers: Option<Affected>,
}

/// The sizes of a database.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) keys: u64,
    pub(super) expiries: u64,
}

/// The keys that have something that not every target holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Affected {
    pub key_count: u64,
    /// The database and the name of the first of them.
    pub example: (u8, Vec<u8>),
}

impl Survey {
    /// Begins the survey of a state whose log time is `time_ms`.
    pub fn new(contents: Contents, time_ms: u64) -> Self {
        Survey {
            contents,
            time_ms,
            patterns: Vec::new(),
            match_counts: Vec::new(),
            counts: Default::default(),
            libraries: BTreeMap::new(),
            indexes: BTreeMap::new(),
            aliases: BTreeMap::new(),
            setup: Setup::default(),
            parcels: BTreeMap::new(),
            parts: Vec::new(),
            lone_shard: None,
            skews: BTreeMap::new(),
            loans: Vec::new(),
            in_flight: InFlight::default(),
            missing_loan_count: 0,
            field_expiries: None,
            active_times: None,
            json_documents: None,
            bloom_filters: None,
            producers: None,
        }
    }

    /// Surveys a whole state.
    pub fn of(contents: Contents, frozen: &Frozen) -> Result<Self, Revoked> {
        let mut survey = Survey::new(contents, frozen.time_ms());
        survey.add_frozen(frozen)?;
        Ok(survey)
    }

    /// Leaves out the keys that match none of these patterns, unless there is no pattern. Call it
    /// before any key is added.
    pub fn matching(self, patterns: Vec<Vec<u8>>) -> Self {
        Survey {
            match_counts: vec![0; patterns.len()],
            patterns,
            ..self
        }
    }

    /// Returns each pattern, with the number of keys that it matches in all databases.
    pub fn match_counts(&self) -> impl Iterator<Item = (&[u8], u64)> {
        let patterns = self.patterns.iter().map(Vec::as_slice);
        patterns.zip(self.match_counts.iter().copied())
    }

    /// Begins the keys of a shard. Only the first part gives libraries. See [`shards::Share`] for the
    /// argument. With `None` the other shards are unknown, so departed keys count.
    pub fn begin_part(&mut self, has_departed_keys: Option<bool>) {
        self.parts.push(has_departed_keys);
        self.loans.push(LoanRecords::default());
    }

    /// Gives the arguments of [`Survey::begin_part`] that were unknown. The counts may then be too high.
    pub fn set_departed_keys(&mut self, parts: impl IntoIterator<Item = bool>) {
        (self.parts, self.lone_shard) = (parts.into_iter().map(Some).collect(), None);
    }

    /// Adds the keys that travel between the parts. Call it after the last part.
    ///
    /// # Errors
    /// Fails if the parts are of different moments, and so lack a lent key or have it twice.
    pub fn end_parts(&mut self) -> Result<(), CutError> {
        let loans = std::mem::take(&mut self.loans);
        if !self.contents.has_keys {
            return Ok(());
        }
        if let [lone] = &loans[..] {
            self.missing_loan_count = lone.lent_count();
        }
        let in_flight = InFlight::among(&loans)?;
        in_flight.entries().for_each(|entry| self.add(0, entry));
        for (number, record) in (0_u64..).zip(&in_flight.parcels) {
            self.add_parcel(&[&b"lent"[..], &number.to_be_bytes()].concat(), record);
        }
        self.in_flight = in_flight;
        Ok(())
    }

    /// Adds the keys of a state.
    pub fn add_frozen(&mut self, frozen: &Frozen) -> Result<(), Revoked> {
        let visited = frozen.clone().consume(|database, entry| {
            self.add(database, entry);
            ControlFlow::Continue(())
        });
        visited.map(drop)
    }

    /// Adds the keys of a snapshot's block.
    pub fn add_block(&mut self, keys: &BlockKeys) {
        for (database, entry) in keys.entries() {
            self.add(database, entry);
        }
    }

    /// Returns the target that most releases load, among those that keep every expiry.
    pub fn widest_target(&self) -> Target {
        match self.field_expiries {
            None => Target::Redis70,
            Some(_) => Target::Redis74,
        }
    }

    /// Returns the hashes whose fields would lose their expiry in a target.
    pub fn lost_field_expiries(&self, target: Target) -> Option<&Affected> {
        let affected = self.field_expiries.as_ref();
        affected.filter(|_| !target.has_field_expiries())
    }

    /// Returns the streams whose consumers would lose the time of their last delivery in a target.
    pub fn lost_active_times(&self, target: Target) -> Option<&Affected> {
        let affected = self.active_times.as_ref();
        affected.filter(|_| !target.has_active_times())
    }

    /// Returns the JSON documents, which a server without a JSON module cannot load.
    pub fn json_documents(&self) -> Option<&Affected> {
        self.json_documents.as_ref()
    }

    /// Returns the Bloom filters, which a server without RedisBloom cannot load.
    pub fn bloom_filters(&self) -> Option<&Affected> {
        self.bloom_filters.as_ref()
    }

    /// Returns the streams that have state of `XADD IDMP`. No target holds it.
    pub fn lost_producers(&self) -> Option<&Affected> {
        self.producers.as_ref()
    }

    /// Returns the databases of the file, each with its number of keys. A key whose only elements are
    /// set aside is not counted.
    pub fn key_counts(&self) -> BTreeMap<u8, u64> {
        let of_parcels = self.parcels().map(|(database, ..)| (database, 0));
        let counts = (0..).zip(self.counts.iter().map(|counts| counts.keys));
        let counts = counts.filter(|(_, keys)| *keys > 0);
        of_parcels.chain(counts).collect()
    }

    /// Returns the state, without roster and map, of a shard whose part began with `None`.
    pub fn lone_shard(&self) -> Option<&shards::State> {
        self.lone_shard.as_ref()
    }

    /// Returns the number of keys that the file lacks, because its only part has lent them. Some may be absent.
    pub fn missing_loan_count(&self) -> usize {
        self.missing_loan_count
    }

    /// Returns the sources of the libraries.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.libraries.values().map(Vec::as_slice)
    }

    /// Returns the search indexes. No file holds them.
    pub fn search_indexes(&self) -> Vec<SearchIndex> {
        let mut indexes = BTreeMap::new();
        for (record, args) in &self.indexes {
            if let (Some((&database, name)), Some(args)) = (record.split_first(), args.get(1..)) {
                let index = SearchIndex {
                    database,
                    name: name.to_vec(),
                    args: args.to_vec(),
                    ..SearchIndex::default()
                };
                indexes.insert(record, index);
            }
        }
        for (alias, index) in &self.aliases {
            if let Some(index) = indexes.get_mut(index) {
                index.aliases.extend(alias.get(1..).map(Vec::from));
            }
        }
        indexes.into_values().collect()
    }

    /// Returns the feeds, users and settings. No file holds them.
    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    /// Names the search indexes in a message, if there are any.
    pub fn lost_search_indexes(&self) -> Option<String> {
        let first = SearchIndex::title(self.indexes.keys().next()?.get(1..)?);
        Some(match self.indexes.len() - 1 {
            0 => first,
            count => format!("{first} and {count} more"),
        })
    }

    /// Returns the parcels that must go back, each with its database and key. The newest comes first,
    /// which restores the order of the elements. A moved element is in its destination already.
    pub(super) fn parcels(&self) -> impl Iterator<Item = (u8, &[u8], &Parcel)> {
        let parcels = self.parcels.values().rev();
        let parcels = parcels.filter_map(|(database, parcel)| match parcel {
            Parcel::List(popped) => Some((*database, &popped.key[..], parcel)),
            Parcel::SortedSet(popped) => Some((*database, &popped.key[..], parcel)),
            Parcel::Moved(_) => None,
        });
        parcels.filter(|(_, key, _)| self.selects(key))
    }

    /// Returns true if an entry becomes a key of the file.
    pub(super) fn is_exported(&self, database: u8, entry: EntryRef<'_>) -> bool {
        let is_gone = match self.contents.stands_alone {
            true => entry.is_expired(self.time_ms),
            false => entry.value.is_expired(self.time_ms),
        };
        let is_key = database < DATABASE_COUNT && !entry.is_stub();
        self.contents.has_keys && is_key && !is_gone && self.selects(entry.key)
    }

    /// Returns the database that an entry has in the file, after `part_count` parts have begun.
    pub(super) fn database_in_file(&self, part_count: usize, database: u8) -> u8 {
        let part = || self.parts.get(part_count.checked_sub(1)?);
        match database == TRANSIT_DATABASE && part() == Some(&Some(true)) {
            true => 0,
            false => database,
        }
    }

    pub(super) fn counts(&self, database: u8) -> Counts {
        self.counts[usize::from(database)]
    }

    pub(super) fn in_flight(&self) -> &InFlight {
        &self.in_flight
    }

    pub(super) fn has_unread_pieces(&self) -> bool {
        self.loans.len() > 1 && self.loans.iter().any(LoanRecords::has_hidden_values)
    }

    pub(super) fn contents(&self) -> Contents {
        self.contents
    }

    pub(super) fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Returns the skew of the last of `part_count` parts.
    pub(super) fn skew(&self, part_count: usize) -> Skew {
        let number = part_count.max(usize::from(!self.parts.is_empty()));
        self.skews.get(&number).copied().unwrap_or_default()
    }

    fn selects(&self, key: &[u8]) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|it| glob::matches(it, key))
    }

    fn add(&mut self, database: u8, entry: EntryRef<'_>) {
        if database == SYSTEM_DATABASE {
            self.add_library(entry);
            self.add_index(entry);
            self.setup.add(entry);
            if let Some((wait, record)) = tables::WAITS.record(entry) {
                self.add_parcel(wait, &record);
            }
            self.add_shard(entry);
            if let Some((_, skew)) = tables::SKEW.record(entry) {
                self.skews.insert(self.parts.len(), skew);
            }
        }
        if let Some(loans) = self.loans.last_mut() {
            loans.add(database, entry);
        }
        let database = self.database_in_file(self.parts.len(), database);
        if !self.is_exported(database, entry) {
            return;
        }
        for (pattern, count) in self.patterns.iter().zip(&mut self.match_counts) {
            *count += u64::from(glob::matches(pattern, entry.key));
        }
        let counts = &mut self.counts[usize::from(database)];
        counts.keys += 1;
        counts.expiries += u64::from(entry.expire_at().is_some());
        let first = || Affected {
            key_count: 0,
            example: (database, entry.key.to_vec()),
        };
        if (entry.value.stream()).is_some_and(|it| it.producers().is_some()) {
            self.producers.get_or_insert_with(first).key_count += 1;
        }
        let affected = match entry.value {
            ValueRef::Whole(Value::Hash(_)) if entry.value.next_expiry(self.time_ms).is_some() => {
                &mut self.field_expiries
            }
            ValueRef::Whole(Value::Stream(stream)) if has_active_times(stream) => {
                &mut self.active_times
            }
            _ if entry.value.is::<JsonValue>() => &mut self.json_documents,
            ValueRef::Whole(Value::Bloom(_)) => &mut self.bloom_filters,
            _ => return,
        };
        affected.get_or_insert_with(first).key_count += 1;
    }

    fn add_library(&mut self, entry: EntryRef<'_>) {
        if self.contents.has_libraries
            && self.parts.len() <= 1
            && let Some((name, record)) = tables::LIBRARIES.record(entry)
            && let Some(source) = source_in(&record)
        {
            self.libraries.insert(name.to_vec(), source.to_vec());
        }
    }

    /// All shards have the same indexes. They come along with the libraries.
    fn add_index(&mut self, entry: EntryRef<'_>) {
        if !(self.contents.has_keys && self.contents.has_libraries) || self.parts.len() > 1 {
            return;
        }
        if let Some((name, record)) = tables::INDEXES.record(entry)
            && let Ok(args) = borsh::from_slice(&record)
        {
            self.indexes.insert(name.to_vec(), args);
        } else if let Some((alias, index)) = tables::INDEX_ALIASES.record(entry) {
            self.aliases.insert(alias.to_vec(), index);
        }
    }

    fn add_parcel(&mut self, wait: &[u8], record: &[u8]) {
        if self.contents.has_keys
            && self.contents.stands_alone
            && let Some(record) = Record::decode(record)
            && record.database < DATABASE_COUNT
            && let Some(parcel) = record.parcel
        {
            let id = (self.parts.len(), wait.to_vec());
            self.parcels.insert(id, (record.database, parcel));
        }
    }

    /// Reads the own record of a part's shard. The system database precedes the transit database.
    fn add_shard(&mut self, entry: EntryRef<'_>) {
        let own = shards::Record::Own;
        let record = tables::SHARD.record(entry);
        let record = record.filter(|(name, _)| *name == own.name().as_bytes());
        let Some((_, bytes)) = record.filter(|_| !self.parts.is_empty()) else {
            return;
        };
        let state = shards::State::load(|it| (it == own).then(|| bytes.to_vec()));
        // These elements have returned after their slot had left.
        for (number, record) in (0_u64..).zip(state.notices()) {
            self.add_parcel(&number.to_be_bytes(), record);
        }
        if let Some(part @ None) = self.parts.last_mut() {
            *part = Some(state.transfer().is_some_and(|it| it.departed().is_some()));
            self.lone_shard = Some(state);
        }
    }
}

impl std::fmt::Display for Affected {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const SHOWN_BYTES_MAX: usize = 100;
        let (database, name) = &self.example;
        let name = name[..name.len().min(SHOWN_BYTES_MAX)].escape_ascii();
        write!(formatter, "\"{name}\" in database {database}")?;
        match self.key_count - 1 {
            0 => Ok(()),
            1 => write!(formatter, " and 1 other key"),
            others => write!(formatter, " and {others} other keys"),
        }
    }
}

/// Returns true if a consumer's last delivery was not at the time of its last request. Redis assumes
/// that it was, if the file does not say.
fn has_active_times(stream: &Stream) -> bool {
    let groups = stream.groups();
    groups.iter_from(0).any(|(_, group)| {
        let mut consumers = groups.consumers(groups.consumer_places(group.number));
        consumers.any(|(_, _, consumer)| consumer.active_ms != Some(consumer.seen_ms))
    })
}
