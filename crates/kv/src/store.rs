//! The data set: sixteen databases at one position of the log.

mod execute;
mod unit;

use std::cell::{Cell, RefCell, RefMut};
use std::hash::Hasher;
use std::sync::Arc;

use buggify::Point;
use siphasher::sip::SipHasher13;

use crate::database::Database;
use crate::digest::Digest;
use crate::events::KeyEvent;
use crate::functions::Catalogue;
use crate::job::{PausedRead, Work};
use crate::keyspace::{Entry, Key, Keyspace, Placement, Position};
use crate::memory::MemoryLimit;
use crate::meter;
use crate::rolling;
use crate::scripts::{self, Scripts};
use crate::settings::SettingValues;
use crate::snapshot::Frozen;
use crate::table::{CommandTable, DATA_COMMANDS};
use crate::trace::Trace;
use crate::users::{Acting, Users};
use crate::waits::Waits;

use self::unit::Unit;

/// The number of databases, Redis's default.
pub const DATABASE_COUNT: u8 = 16;

/// A hidden database for cluster-wide data such as scripts. Clients cannot select it, but snapshots
/// and hashes include it. It is empty below feature level 2.
pub(crate) const SYSTEM_DATABASE: u8 = DATABASE_COUNT;

/// The maximum number of expired keys and hash fields that one entry removes. This bounds the
/// pause. The rest stay invisible until later entries remove them.
pub const EXPIRE_PER_ENTRY_MAX: usize = 1_000;

/// The highest feature level that this release supports. One level covers both commands and other
/// kinds of entries.
pub const FEATURE_LEVEL: u32 = 5;

/// The maximum number of collection nodes, about 1 KB each, that one [`Store::tidy`] frees.
const FREED_NODES_MAX: usize = 2_000;

/// The maximum number of segments whose patches one [`Store::tidy`] merges.
const SETTLED_SEGMENTS_MAX: usize = 4;

/// The bits of a version that count commands within an entry.
pub(crate) const VERSION_OPERATION_BITS: u32 = 20;

/// The data set of one replica. It changes only by applying log entries.
///
/// Call [`Store::begin_entry`] for every log entry of any kind, in order. Then call
/// [`Store::write`] for each of its commands. Call [`Store::read`] between entries.
///
/// Replicas that have applied the same entries have equal replies, expiries and
/// [`Store::state_hash`].
#[derive(Debug)]
pub struct Store {
    /// The numbered databases, followed by the system database.
    databases: Vec<Database>,
    /// The log time: the largest time of an applied entry.
    time_ms: u64,
    /// The index of the last entry begun.
    applied: u64,
    /// Expiry events from the start of the current entry, with database and key. Not replicated.
    expired: Vec<(KeyEvent, u8, Key)>,
    /// The number of commands executed in the current entry.
    operation: u64,
    /// See [`Store::set_feature_level`].
    feature_level: u32,
    /// See [`Store::with_commands`].
    commands: &'static CommandTable,
    /// Cloned by each frozen view, so the reference count shows whether any exists.
    views: Arc<()>,
    /// The first database and position that may still have patches left by a frozen view.
    unsettled: Option<(u8, Position)>,
    counters: Counters,
    /// The script engine. Not replicated.
    scripts: RefCell<Scripts>,
    /// The function libraries and their engines. Not replicated.
    functions: RefCell<Catalogue>,
    /// The budget and the journal of the write that is being applied.
    pub(crate) unit: Unit,
    /// A command that has been begun and not finished. Not part of the state: a snapshot waits for its end.
    work: Work,
    paused_read: RefCell<Option<Box<PausedRead>>>,
    /// The time that the last read-only script saw at this node. Not replicated.
    pub(crate) served_time_us: Cell<u64>,
    /// An index of the waiting clients, which are stored in the system database.
    pub(crate) waits: Waits,
    /// The parsed users from the system database.
    pub(crate) users: Users,
    pub(crate) acting: Acting,
    /// A copy of the cluster's settings, which are entries of that database too.
    pub(crate) settings: SettingValues,
    /// The bookkeeping of `maxmemory` within an entry.
    pub(crate) memory: MemoryLimit,
    /// The inner steps of the current command, if somebody watches. Not state.
    pub(crate) trace: RefCell<Option<Trace>>,
    secret: [u8; 16],
}

impl Store {
    /// An empty data set, before the first entry.
    pub fn new() -> Self {
        Store {
            databases: databases([0; 16]),
            time_ms: 0,
            applied: 0,
            expired: Vec::new(),
            operation: 0,
            feature_level: FEATURE_LEVEL,
            commands: &DATA_COMMANDS,
            views: Arc::default(),
            unsettled: None,
            counters: Counters::default(),
            scripts: RefCell::default(),
            functions: RefCell::default(),
            unit: Unit::default(),
            work: Work::default(),
            paused_read: RefCell::default(),
            served_time_us: Cell::new(0),
            waits: Waits::default(),
            users: Users::default(),
            acting: Acting::default(),
            settings: SettingValues::default(),
            memory: MemoryLimit::default(),
            trace: RefCell::default(),
            secret: [0; 16],
        }
    }

    /// Sets the commands that scripts and ACL rules can name. A new or loaded store knows only
    /// [`DATA_COMMANDS`]. All replicas must use the same table.
    #[must_use]
    pub fn with_commands(mut self, commands: &'static CommandTable) -> Self {
        self.commands = commands;
        self.users = Users::of(commands, self.database(SYSTEM_DATABASE));
        self
    }

    pub fn commands(&self) -> &'static CommandTable {
        self.commands
    }

    /// Sets the cluster's secret from its first entry. The secret keys the hash that orders keys,
    /// so clients cannot force collisions.
    ///
    /// # Panics
    /// Panics if the store already has keys.
    pub fn bootstrap(&mut self, secret: [u8; 16]) {
        let key_count = self.total_key_count();
        assert!(key_count == 0, "bootstrapped with {key_count} keys present");
        self.databases = databases(secret);
        self.secret = secret;
    }

    /// Sets the cluster's feature level from this log position on. A new store starts at the
    /// highest supported level.
    pub fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
    }

    /// Starts applying an entry. Advances the log time and removes up to [`EXPIRE_PER_ENTRY_MAX`]
    /// expired keys, ordered by (expiry, database, key).
    ///
    /// # Panics
    /// Panics if `index` is not greater than the last applied index.
    pub fn begin_entry(&mut self, index: u64, time_ms: u64) {
        assert!(
            index > self.applied,
            "entry {index} begun after entry {}",
            self.applied
        );
        self.applied = index;
        self.operation = 0;
        self.time_ms = self.time_ms.max(time_ms);
        self.expire_due();
        let evicted = self.evict_before_entry();
        self.expired.extend(evicted);
        if !buggify::point(Point::FreeingPutOff) {
            self.tidy();
        }
    }

    /// Returns the events of the keys that [`Store::begin_entry`] expired or evicted, with databases and keys.
    pub fn take_expired(&mut self) -> Vec<(KeyEvent, u8, Key)> {
        std::mem::take(&mut self.expired)
    }

    /// Returns a copy-on-write view of all keys for a snapshot. Costs one reference per 100,000
    /// keys.
    pub fn freeze(&self) -> Frozen {
        let databases = self.databases.iter();
        let frozen = databases.map(|database| database.keys().freeze());
        let level = self.feature_level;
        let view = Arc::clone(&self.views);
        Frozen::new(self.applied, self.time_ms, level, frozen.collect(), view)
    }

    pub(crate) fn from_parts(
        databases: Vec<Database>,
        secret: [u8; 16],
        applied: u64,
        time_ms: u64,
    ) -> Self {
        Store {
            users: Users::of(&DATA_COMMANDS, &databases[usize::from(SYSTEM_DATABASE)]),
            acting: Acting::default(),
            settings: SettingValues::of(&databases[usize::from(SYSTEM_DATABASE)]),
            memory: MemoryLimit::of(&databases[usize::from(SYSTEM_DATABASE)]),
            trace: RefCell::default(),
            waits: Waits::of(&databases[usize::from(SYSTEM_DATABASE)]),
            databases,
            time_ms,
            applied,
            expired: Vec::new(),
            operation: 0,
            feature_level: FEATURE_LEVEL,
            commands: &DATA_COMMANDS,
            views: Arc::default(),
            unsettled: None,
            counters: Counters::default(),
            scripts: RefCell::default(),
            functions: RefCell::default(),
            unit: Unit::default(),
            work: Work::default(),
            paused_read: RefCell::default(),
            served_time_us: Cell::new(0),
            secret,
        }
    }

    /// Does a fraction of a millisecond of deferred work: frees large values, flushed databases and
    /// replaced entries. Returns true if work remains.
    ///
    /// Every entry does this too, so callers need it only to use idle time.
    pub fn tidy(&mut self) -> bool {
        let is_settled = self.settle_patches();
        let mut nodes_max = FREED_NODES_MAX;
        let mut databases = self.databases.iter_mut();
        let has_garbage = databases.any(|database| database.free_garbage(&mut nodes_max));
        self.work.free_garbage(&mut nodes_max) || has_garbage || !is_settled
    }

    /// Merges some patches, starting at [`Store::unsettled`]. Returns true if none remain.
    fn settle_patches(&mut self) -> bool {
        if Arc::strong_count(&self.views) > 1 {
            self.unsettled = Some((0, Position::FIRST));
            return true;
        }
        for _ in 0..SETTLED_SEGMENTS_MAX {
            let Some((number, position)) = self.unsettled else {
                return true;
            };
            let next = self.databases[usize::from(number)].settle_patches(position);
            self.unsettled = match next {
                Some(next) => Some((number, next)),
                None if number < SYSTEM_DATABASE => Some((number + 1, Position::FIRST)),
                None => None,
            };
        }
        self.unsettled.is_none()
    }

    /// Returns the log position of the key's last change, or 0 if it is absent. WATCH compares
    /// versions. A key that is deleted and created again gets a new one.
    pub fn version(&self, database: u8, key: &[u8]) -> u64 {
        let database = self.databases.get(usize::from(database));
        let entry = database.and_then(|database| database.live(key, self.time_ms));
        entry.map_or(0, |entry| {
            let next_expiry = entry.value.next_expiry(0);
            let has_expired = next_expiry.is_some_and(|expiry| expiry <= self.time_ms);
            // An expired field counts as a change even before it is removed.
            entry.version | u64::from(has_expired) << (u64::BITS - 1)
        })
    }

    /// Returns the earliest expiry of any key or field. When the leader's clock reaches it, an
    /// entry must advance the log time.
    pub fn next_expiry(&self) -> Option<u64> {
        self.databases
            .iter()
            .filter_map(Database::next_expiry)
            .min()
    }

    /// Counts keys as DBSIZE does, including expired keys that are not yet removed.
    pub fn key_count(&self, database: u8) -> usize {
        self.databases
            .get(usize::from(database))
            .map_or(0, |database| database.keys().key_count())
    }

    /// Counts the keys of all databases, including the system database, as a snapshot does.
    pub fn total_key_count(&self) -> usize {
        let databases = self.databases.iter();
        let count: usize = databases.map(|database| database.keys().key_count()).sum();
        count - self.memory.key_count()
    }

    /// The number of keys in a database that have an expiry.
    pub fn expires_count(&self, database: u8) -> usize {
        self.databases
            .get(usize::from(database))
            .map_or(0, Database::expires_count)
    }

    /// The number of keys of a slot, in all databases: CLUSTER COUNTKEYSINSLOT.
    pub fn count_keys_in_slot(&self, slot: u16) -> usize {
        let Some(first) = Position::of_slot(slot) else {
            return 0;
        };
        let end = Position::of_slot(slot + 1);
        self.numbered()
            .iter()
            .map(|database| database.keys().count_between(first, end))
            .sum()
    }

    /// Returns up to `count_max` keys of a slot, in database order, for CLUSTER GETKEYSINSLOT.
    pub fn keys_in_slot(&self, slot: u16, count_max: usize) -> Vec<Key> {
        let Some(first) = Position::of_slot(slot) else {
            return Vec::new();
        };
        let end = Position::of_slot(slot + 1);
        let in_slot = |position: Position| end.is_none_or(|end| position < end);
        let keys = self.numbered().iter().flat_map(|database| {
            let entries = database.keys().entries_from(first);
            entries.take_while(move |(position, _)| in_slot(*position))
        });
        keys.take(count_max)
            .map(|(_, entry)| entry.key.clone())
            .collect()
    }

    /// The numbers of libraries and of functions: FUNCTION STATS.
    pub fn function_counts(&self) -> (usize, usize) {
        self.functions().counts()
    }

    /// Returns the name of the paused function, if any, and the request that called it.
    pub fn running_function(&self) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
        let is_function = self.paused_command()?.is_function;
        is_function.then(|| self.functions().running())?
    }

    pub fn script_count(&self) -> usize {
        scripts::count(self.database(SYSTEM_DATABASE))
    }

    /// Returns the counters of the keyspace.
    pub fn stats(&self) -> Stats {
        Stats {
            keyspace_hits: self.counters.hits.get(),
            keyspace_misses: self.counters.misses.get(),
            expired_keys: self.databases.iter().map(Database::expired_count).sum(),
            evicted_keys: self.memory.evicted_count.get(),
        }
    }

    /// Carries over the counters of the store that this one replaces when a snapshot is installed.
    pub fn continue_stats(&mut self, stats: Stats) {
        let Counters { hits, misses } = &self.counters;
        hits.set(hits.get() + stats.keyspace_hits);
        misses.set(misses.get() + stats.keyspace_misses);
        *self.memory.evicted_count.get_mut() += stats.evicted_keys;
        if let Some(database) = self.databases.first_mut() {
            database.add_expired_count(stats.expired_keys);
        }
    }

    /// Sets the counters of [`Store::stats`] to zero: CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        self.counters.hits.set(0);
        self.counters.misses.set(0);
        self.memory.evicted_count.set(0);
        self.databases
            .iter()
            .for_each(Database::reset_expired_count);
    }

    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// The log time: the largest time of an applied entry.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// The index of the last entry begun.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Hashes all replicated state, independently of the secret. Visits every key, so use it only
    /// in tests and checks.
    pub fn state_hash(&self) -> u64 {
        let databases = (0..).zip(&self.databases);
        let entries = databases.flat_map(|(number, database)| {
            let entries = database.keys().entries();
            entries.map(move |entry| (number, entry))
        });
        state_hash(self.applied, self.time_ms, entries)
    }

    /// Returns an incrementally maintained hash of the replicated state in constant time. For
    /// values over 512 bytes it covers the length and both ends. Not comparable with
    /// [`Store::state_hash`].
    pub fn rolling_hash(&self) -> u64 {
        // Skip an empty system database, to match the first release, which has none.
        let is_system_empty = self.database(SYSTEM_DATABASE).keys().key_count() == 0;
        let databases = match is_system_empty {
            true => self.numbered(),
            false => &self.databases,
        };
        let databases = databases.iter().map(|database| {
            let keys = database.keys();
            (keys.sum(), keys.key_count())
        });
        let mut hasher = SipHasher13::new();
        hasher.write_u64(self.applied);
        hasher.write_u64(self.time_ms);
        hasher.write_u64(rolling::of_all(databases));
        hasher.finish()
    }

    /// Returns the bytes of the keyspace's arrays, excluding allocations of keys and values.
    pub fn keyspace_bytes(&self) -> usize {
        self.databases
            .iter()
            .map(|database| database.keys().allocated_bytes())
            .sum()
    }

    /// Removes all keys of some databases. A small data set is freed at once.
    pub(crate) fn flush(&mut self, databases: impl IntoIterator<Item = u8>) {
        for number in databases {
            self.waits.note_changes(number);
            let database = &mut self.databases[usize::from(number)];
            // The first keys are freed at once.
            let key_count = database.keys().key_count();
            meter::charge(key_count.min(2_000) / 2 + key_count / 128);
            let bytes = database.keys().count().at_level(self.feature_level);
            match &mut self.unit.journal {
                Some(journal) => journal.flush(number, database, bytes),
                None => database.clear(),
            }
        }
        meter::free(|| self.tidy());
    }

    pub(crate) fn swap_databases(&mut self, first: u8, second: u8) {
        if let Some(journal) = &mut self.unit.journal {
            journal.swapped(first, second);
        }
        self.databases.swap(usize::from(first), usize::from(second));
        self.waits.note_changes(first);
        self.waits.note_changes(second);
    }

    /// Notes a key that is about to change, if the write can be undone.
    #[inline]
    pub(crate) fn note_change(&mut self, number: u8, key: &[u8]) {
        if let Some(journal) = &mut self.unit.journal
            && let Some(entry) = journal.note(number, &self.databases[usize::from(number)], key)
            && let Some(budget) = &self.unit.budget
        {
            budget.credit(number, entry);
        }
    }

    /// Returns true if the running script has changed anything.
    pub(crate) fn has_changes(&self) -> bool {
        let counts = self.unit.journal.as_ref().zip(self.unit.script_start);
        counts.is_some_and(|(journal, start)| journal.change_count() > start)
    }

    pub(crate) fn is_in_script(&self) -> bool {
        self.unit.script_start.is_some()
    }

    pub(crate) fn functions(&self) -> RefMut<'_, Catalogue> {
        let mut catalogue = self.functions.borrow_mut();
        meter::free(|| catalogue.read(self.database(SYSTEM_DATABASE)));
        catalogue
    }

    /// Takes the script engine. Returns a new one if it is already taken.
    pub(crate) fn take_scripts(&self) -> Scripts {
        self.scripts.take()
    }

    pub(crate) fn work(&self) -> &Work {
        &self.work
    }

    pub(crate) fn put_scripts(&self, mut scripts: Scripts) {
        scripts.release();
        self.scripts.replace(scripts);
    }

    /// A random number that is the same on every replica, for a version and a draw.
    pub(crate) fn seed(&self, version: u64, draw: u64) -> u64 {
        let mut hasher = SipHasher13::new_with_key(&self.secret);
        hasher.write_u64(version);
        hasher.write_u64(draw);
        hasher.finish()
    }

    /// Returns the databases that clients can select.
    fn numbered(&self) -> &[Database] {
        &self.databases[..usize::from(DATABASE_COUNT)]
    }

    pub(crate) fn database_mut(&mut self, number: u8) -> &mut Database {
        &mut self.databases[usize::from(number)]
    }

    pub(crate) fn database(&self, number: u8) -> &Database {
        &self.databases[usize::from(number)]
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Starts the entry's next operation and returns its version.
    pub(crate) fn next_version(&mut self) -> u64 {
        self.operation += 1;
        self.current_version()
    }

    /// Returns the version for keys that the current command changes. It saturates after about a
    /// million commands in one entry. Only an EXEC in that same entry could notice.
    pub(crate) fn current_version(&self) -> u64 {
        let operation_max = (1 << VERSION_OPERATION_BITS) - 1;
        self.applied << VERSION_OPERATION_BITS | self.operation.min(operation_max)
    }

    fn expire_due(&mut self) {
        self.expired.clear();
        let version = self.current_version();
        let mut left = EXPIRE_PER_ENTRY_MAX;
        while left > 0 {
            let due =
                |(_, database): &(u8, &mut Database)| database.next_expiry().unwrap_or(u64::MAX);
            // On a tie, the lower database number wins.
            let databases = (0..).zip(&mut self.databases);
            let Some((number, database)) = databases.min_by_key(due) else {
                return;
            };
            let Some(removed) = database.remove_first_expired(version, self.time_ms, left) else {
                return;
            };
            self.waits.note_change(number, &removed.key);
            left = left.saturating_sub(removed.count);
            let events = removed.events.iter();
            let events = events.map(|event| (*event, number, removed.key.clone()));
            self.expired.extend(events);
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

/// The counters of a [`Store`], since the start of the process or the last reset.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Stats {
    /// Reads that found their key.
    pub keyspace_hits: u64,
    /// Reads that did not find their key.
    pub keyspace_misses: u64,
    /// Keys removed because they expired.
    pub expired_keys: u64,
    /// Keys removed to stay within `maxmemory`.
    pub evicted_keys: u64,
}

/// The counters behind [`Stats`]. Not replicated, because reads change them on one node only.
#[derive(Default, Debug)]
pub(crate) struct Counters {
    hits: Cell<u64>,
    misses: Cell<u64>,
}

impl Counters {
    pub(crate) fn count_lookup(&self, hit: bool) {
        let counter = if hit { &self.hits } else { &self.misses };
        counter.set(counter.get() + 1);
    }
}

/// The hash of a data set: see [`Store::state_hash`].
pub(crate) fn state_hash<'a>(
    applied: u64,
    time_ms: u64,
    entries: impl Iterator<Item = (u8, &'a Entry)>,
) -> u64 {
    let mut all = Digest::default();
    for (number, entry) in entries {
        all.add(&Digest::of_versioned_entry(number, entry));
    }
    let mut hasher = SipHasher13::new();
    hasher.write_u64(applied);
    hasher.write_u64(time_ms);
    hasher.write_u64(all.fold());
    hasher.finish()
}

fn databases(secret: [u8; 16]) -> Vec<Database> {
    let placement = Placement::new(secret);
    (0..=SYSTEM_DATABASE)
        .map(|number| Keyspace::of_kind(placement.clone(), number == SYSTEM_DATABASE))
        .map(|keys| Database::from_parts(keys, Vec::new()))
        .collect()
}
