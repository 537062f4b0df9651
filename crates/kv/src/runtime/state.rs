//! The databases at one position of the log, with everything that handlers need beside them.

use std::cell::{Cell, RefCell, RefMut};
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use super::absence::Absence;
use super::allowance::Allowance;
use super::changes::Changes;
use super::command::CommandTable;
use super::feeds::{self, Feeds, Listed};
use super::following::Following;
use super::gate::{self, BaleGate};
use super::indexes::Indexes;
use super::loans::{self, Loans};
use super::local::Recorder;
use super::memory::MemoryLimit;
use super::scripts::PausedScript;
use super::trace::Trace;
use super::unit::Unit;
use super::users::{Acting, HiddenDatabases, Users};
use super::views::Views;
use super::waits::Waits;
use crate::data::{
    Allocator, Database, DefragPass, Expiries, Garbage, Key, KeyEvent, Keyspace, Mover, Placement,
    Position, Skew, entry_bytes,
};
use crate::spill::Spill;
use crate::system::{
    Catalogue, DATABASE_COUNT, SPILL, SYSTEM_DATABASE, Scripts, Setting, SettingValues,
    Subscribers, System, TRANSIT_DATABASE, counter_of, tables,
};
use crate::work::{Work, meter};

/// The maximum number of collection nodes, about 1 KB each, that one [`State::tidy`] frees.
const FREED_NODES_MAX: usize = 2_000;

/// The maximum number of segments whose patches one [`State::tidy`] merges.
const SETTLED_SEGMENTS_MAX: usize = 4;

/// The segments of revoked views that one step releases.
const RELEASED_SEGMENTS_MAX: usize = 16;

/// The bits of a version that count commands within an entry.
pub(crate) const VERSION_OPERATION_BITS: u32 = 20;

/// The maximum number of expired keys and hash fields that one entry removes. This bounds the
/// pause. The rest stay invisible until later entries remove them.
pub const EXPIRE_PER_ENTRY_MAX: usize = 1_000;

/// The highest feature level that this release supports. One level covers both commands and other
/// kinds of entries.
pub const FEATURE_LEVEL: u32 = levels::NEWEST;

/// A flush that a store has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Flush {
    /// The index of its entry.
    pub index: u64,
    /// The log time of that entry.
    pub time_ms: u64,
    /// `None` for all databases.
    pub database: Option<u8>,
    /// The keys that it removed.
    pub key_count: u64,
}

/// The part of a [`Store`](crate::Store) that handlers reach through their contexts.
/// Other crates reach its public parts through [`Store::state`](crate::Store::state).
///
/// The databases, the deletions, the time and the index are replicated. All other fields are caches of the system
/// tables, describe the current command, or belong to this node alone. Put new data of the last kind
/// into `Local`, where no write can read it.
#[derive(Debug)]
pub struct State {
    /// The numbered databases, followed by the system database and the transit database.
    pub(super) databases: Vec<Database>,
    pub(crate) absence: Absence,
    secret: [u8; 16],
    /// The log time: the largest time of an applied entry.
    time_ms: u64,
    /// The time by which keys have expired for a write: the log time, or 0 for a write of a source.
    pub(super) expired_by_ms: u64,
    /// A copy of the skew in the system database.
    skew: Skew,
    /// The index of the last entry begun.
    applied: u64,
    /// The number of commands executed in the current entry.
    operation: u64,
    feature_level: u32,
    commands: &'static CommandTable,
    pub views: Views,
    pub allowance: Allowance,
    /// The place of the pass that merges the patches which frozen views have left.
    unsettled: Option<(u8, Position)>,
    /// True if a view has existed since that pass began, so that another must follow.
    needs_settling: bool,
    /// True while the node waits for that pass.
    is_settling_hurried: bool,
    pub(super) recorder: Recorder,
    settings: SettingValues,
    scripts: RefCell<Scripts>,
    functions: RefCell<Catalogue>,
    /// Intermediate results of reads that are not freed yet.
    scratch: RefCell<Garbage>,
    pub(super) work: Work,
    pub(crate) bale_gate: Option<Box<BaleGate>>,
    /// Only passed on to the databases, so that no write can read it.
    spill: Arc<Spill>,
    /// True if this node spills whatever `spill` says. No write may read it.
    overflows: bool,
    pub(super) unit: Unit,
    pub(super) memory: MemoryLimit,
    pub following: Following,
    pub feeds: Feeds,
    /// The time of the last entry that the last failover has kept. It is a copy from the group's state.
    pub(crate) fork_ms: Option<u64>,
    pub(super) shards: shards::State,
    pub loans: Loans,
    pub(crate) indexes: Indexes,
    pub(super) users: Users,
    pub(super) acting: Acting,
    /// The time that the last read-only script saw at this node.
    pub(super) served_time_us: Cell<u64>,
    pub paused_script: PausedScript,
    pub(crate) waits: Waits,
    /// Recording changes no state, reply, charge or pause. A new or loaded store does not record.
    pub changes: Changes,
    pub subscribers: Subscribers,
    /// The inner steps of the current command, if a client watches.
    pub(crate) trace: RefCell<Option<Trace>>,
}

impl State {
    /// Creates the state at log index `applied` and log time `time_ms`, and fills its caches.
    pub(crate) fn new(
        databases: Vec<Database>,
        secret: [u8; 16],
        commands: &'static CommandTable,
        (applied, time_ms): (u64, u64),
        spill: Arc<Spill>,
    ) -> Self {
        let system = System::of(&databases);
        let mut indexes = Indexes::default();
        indexes.catalogue.reload(system);
        let mut state = State {
            indexes,
            subscribers: Subscribers::of(system),
            users: Users::of(commands, system),
            settings: SettingValues::of(system),
            memory: MemoryLimit::of(system),
            following: Following::of(system),
            feeds: Feeds::of(system),
            fork_ms: None,
            shards: super::shard::load(system),
            loans: Loans::of(system, (applied, time_ms)),
            skew: tables::SKEW.get(system, &()).unwrap_or_default(),
            databases,
            absence: Absence::default(),
            secret,
            time_ms,
            expired_by_ms: time_ms,
            applied,
            operation: 0,
            feature_level: FEATURE_LEVEL,
            commands,
            views: Views::default(),
            allowance: Allowance::default(),
            unsettled: None,
            needs_settling: false,
            is_settling_hurried: false,
            recorder: Recorder::default(),
            scripts: RefCell::default(),
            functions: RefCell::default(),
            work: Work::default(),
            bale_gate: None,
            spill,
            overflows: false,
            scratch: RefCell::default(),
            unit: Unit::default(),
            acting: Acting::default(),
            served_time_us: Cell::new(0),
            paused_script: PausedScript::default(),
            waits: Waits::default(),
            changes: Changes::default(),
            trace: RefCell::default(),
        };
        state.follow_policy();
        state.follow_spill();
        state
    }

    /// Sets the secret that orders keys. This drops all keys.
    pub(crate) fn set_secret(&mut self, secret: [u8; 16]) {
        (self.databases, self.secret) = (empty_databases(secret), secret);
        self.follow_spill();
    }

    pub(crate) fn set_commands(&mut self, commands: &'static CommandTable) {
        self.commands = commands;
        self.users = Users::of(commands, self.system());
    }

    pub(crate) fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
    }

    /// Moves on to an entry. The log time never goes back.
    pub(crate) fn advance(&mut self, index: u64, time_ms: u64) {
        assert!(
            index > self.applied,
            "entry {index} begun after entry {}",
            self.applied
        );
        self.applied = index;
        self.operation = 0;
        self.time_ms = self.time_ms.max(time_ms);
        self.expired_by_ms = self.time_ms;
    }

    /// Returns the difference between the wall clocks and the log time.
    #[inline]
    pub fn skew(&self) -> Skew {
        self.skew
    }

    /// Applies an entry that replaces the skew. Call it between commands.
    pub fn set_skew(&mut self, skew: Skew) {
        self.skew = skew;
        let record = (skew != Skew::default()).then_some(&skew);
        self.set_record(&tables::SKEW, &(), record);
        super::scripts::follow_skew(self);
    }

    /// Counts operations of the current entry, or takes one back. They number its versions.
    #[inline]
    pub(crate) fn count_operations(&mut self, count: i64) {
        self.operation = self.operation.wrapping_add_signed(count);
    }

    /// Removes up to `count_max` expired keys and fields, and reports their events.
    pub(crate) fn expire_due(&mut self, count_max: usize, expired: &mut Vec<(KeyEvent, u8, Key)>) {
        let version = self.current_version();
        let (mut left, first) = (count_max, self.first_expiring_database());
        let _fetch = gate::request_expiring(self, count_max);
        while left > 0 {
            let due = |(_, database): &(u8, &Database)| database.next_expiry().unwrap_or(u64::MAX);
            // On a tie, the lower database number wins.
            let databases = (0..TRANSIT_DATABASE).zip(&self.databases).skip(first);
            let Some((number, _)) = databases.min_by_key(due) else {
                return;
            };
            self.record(number, |changes| changes.first_expired(left));
            let database = &mut self.databases[usize::from(number)];
            let Some(first) = database.remove_first_expired(version, self.time_ms, left) else {
                return;
            };
            self.waits.note_change(number, &first.key);
            if let Some(entry) = &first.removed {
                self.note_deletion(number, &entry.key, entry.version);
            }
            let feed_cost =
                feeds::stage_removal(self, first.events, number, &first.key, first.removed);
            left = left.saturating_sub(first.count + feed_cost);
            let events = first.events.iter();
            let events = events.map(|event| (*event, number, first.key.clone()));
            expired.extend(events);
            feeds::append(self, &mut Listed(expired), false);
            self.release_changes();
        }
    }

    /// Returns the first database whose expired keys entries remove. A source deletes its own.
    pub(crate) fn first_expiring_database(&self) -> usize {
        match self.follows() {
            true => SYSTEM_DATABASE.into(),
            false => 0,
        }
    }

    /// See [`Store::tidy`](crate::Store::tidy).
    pub(crate) fn tidy(&mut self) -> bool {
        let is_settled = self.settle_patches();
        let mut nodes_max = FREED_NODES_MAX;
        let mut databases = self.databases.iter_mut();
        let has_garbage = databases.any(|database| database.free_garbage(&mut nodes_max));
        let has_more = self.scratch.get_mut().free(&mut nodes_max) || has_garbage || !is_settled;
        self.is_settling_hurried &= has_more;
        has_more
    }

    /// Continues to move data out of the allocator's sparse pages, for `work` units of about 20 ns.
    /// Returns true if the pass has more to do. Call it between commands. It changes no state.
    pub fn defrag(
        &mut self,
        allocator: &dyn Allocator,
        pass: &mut DefragPass,
        work: usize,
    ) -> bool {
        pass.has_met_snapshot |= self.keeps_old_values();
        let mut mover = Mover::new(allocator, pass, work);
        mover.each(&mut self.databases);
        mover.has_stopped()
    }

    /// Merges some patches, starting at [`State::unsettled`]. Returns true if none remain.
    fn settle_patches(&mut self) -> bool {
        if self.has_views() {
            self.needs_settling = true;
            if self.free_revoked() {
                return false;
            }
        } else if std::mem::take(&mut self.needs_settling) {
            self.unsettled = Some((0, Position::FIRST));
        }
        for _ in 0..SETTLED_SEGMENTS_MAX {
            let Some((number, position)) = self.unsettled else {
                return true;
            };
            let next = self.databases[usize::from(number)].settle_patches(position);
            self.unsettled = match next {
                Some(next) => Some((number, next)),
                None if number < TRANSIT_DATABASE => Some((number + 1, Position::FIRST)),
                None => None,
            };
        }
        self.unsettled.is_none()
    }

    /// Releases some segments of revoked views. Returns true if there were any.
    fn free_revoked(&mut self) -> bool {
        let revoked = self.views.revoked();
        let Some(rest) = revoked.last_mut() else {
            return false;
        };
        for _ in 0..RELEASED_SEGMENTS_MAX {
            let Some(segment) = rest.take_segment() else {
                revoked.pop();
                break;
            };
            let garbage = self.scratch.get_mut();
            segment.free(|value| garbage.append(value.into_garbage()));
        }
        true
    }

    /// Removes all keys of some databases, except the streams of feeds and borrowed keys. A small data set is
    /// freed at once.
    pub(crate) fn flush(&mut self, databases: impl IntoIterator<Item = u8>) {
        feeds::record_results(self);
        let mut flush = Flush {
            index: self.applied,
            time_ms: self.time_ms,
            database: None,
            key_count: 0,
        };
        for (place, number) in databases.into_iter().enumerate() {
            self.waits.note_changes(number);
            self.note_flush(number);
            let (streams, borrowed) = (
                feeds::streams(self, number),
                loans::borrowed_entries(self, number),
            );
            let kept = || streams.iter().chain(&borrowed);
            let database = &mut self.databases[usize::from(number)];
            // The first keys are freed at once.
            let key_count = database.keys().key_count();
            flush.database = (place == 0).then_some(number);
            flush.key_count += key_count.saturating_sub(kept().count()) as u64;
            meter::charge(key_count.min(2_000) / 2 + key_count / 128);
            let bytes = database.keys().count().at_level(self.feature_level);
            let kept_bytes: u64 = kept().map(|it| entry_bytes(it.view())).sum();
            match self.unit.journal() {
                Some(journal) => journal.flush(number, database, bytes, kept_bytes),
                None => database.clear(),
            }
            feeds::end_flush(self, number, streams);
            for entry in borrowed {
                let key = entry.key.clone();
                self.database_mut(number).restore(&key, Some(entry));
                self.record_loan(&key);
            }
        }
        if let Some(journal) = self.unit.journal() {
            journal.flush_count += 1;
        }
        self.recorder.add_flush(flush);
        self.forget_flushed();
        meter::free(|| self.tidy());
    }

    pub(crate) fn swap_databases(&mut self, first: u8, second: u8) {
        if let Some(journal) = self.unit.journal() {
            journal.swapped(first, second);
        }
        self.note_swap(first, second);
        self.databases.swap(usize::from(first), usize::from(second));
        self.database(first).noted().note_all();
        self.database(second).noted().note_all();
        self.waits.note_changes(first);
        self.waits.note_changes(second);
        self.record_result(first, |changes| {
            changes.command_with(&[b"SWAPDB"], [first, second].map(|it| it.to_string()));
        });
        feeds::unswap(self, first, second);
    }

    pub(crate) fn reload_settings(&mut self) {
        self.settings = SettingValues::of(self.system());
        self.follow_policy();
        self.follow_spill();
        self.drop_unused_victims();
        self.drop_unused_heat();
        self.drop_unused_hand();
    }

    pub fn set_overflow(&mut self, is_on: bool) {
        self.overflows = is_on;
        self.follow_spill();
    }

    #[inline]
    pub fn overflows(&self) -> bool {
        self.overflows
    }

    /// Lets the databases make bales if this node spills. The gate stays as long as any exist.
    fn follow_spill(&mut self) {
        let spill = (self.overflows || self.setting(&SPILL) != 0).then_some(&self.spill);
        for (number, database) in (0..).zip(&mut self.databases) {
            database.set_spill(spill.filter(|_| number != SYSTEM_DATABASE).cloned());
            if spill.is_some() || database.keys().count().baled_bytes > 0 {
                self.bale_gate.get_or_insert_default();
            }
        }
    }

    /// Returns true while a snapshot or an export shares data with this store.
    pub fn has_views(&self) -> bool {
        self.views.exist()
    }

    /// Returns true while a view exists, and until its patches are merged.
    pub(crate) fn keeps_old_values(&self) -> bool {
        self.has_views() || self.needs_settling || self.unsettled.is_some()
    }

    /// Begins to free the old values that the views have passed. That otherwise waits for the end of the last view.
    pub fn hurry_settling(&mut self) {
        self.unsettled.get_or_insert((0, Position::FIRST));
        self.is_settling_hurried = true;
    }

    /// Returns true if [`Store::tidy`](crate::Store::tidy) should have the next turn, because it frees memory that is short.
    #[inline]
    pub fn is_settling_hurried(&self) -> bool {
        self.is_settling_hurried
    }

    /// Refills the caches of the system tables that a command can change.
    pub(super) fn reload_caches(&mut self) {
        self.users = Users::of(self.commands, self.system());
        self.reload_settings();
        self.reload_sources();
        self.indexes.catalogue.reload(System::of(&self.databases));
        *self.functions.get_mut() = Catalogue::default();
    }

    /// Keeps an intermediate result of a read until [`State::tidy`] has freed it.
    pub(crate) fn discard(&self, garbage: Garbage) {
        self.scratch.borrow_mut().append(garbage);
    }

    /// Returns true if a script or a native command has paused.
    #[inline]
    pub(crate) fn is_paused(&self) -> bool {
        self.paused_script.exists() || self.work.has_task()
    }

    #[inline]
    pub(crate) fn setting(&self, setting: &Setting) -> u64 {
        match setting.is_retired(self.feature_level) {
            true => setting.default,
            false => setting.in_force(self.settings.get(setting), self.feature_level),
        }
    }

    /// Takes the script engine. Returns a new one if it is already taken.
    pub(crate) fn take_scripts(&self) -> Scripts {
        self.scripts.take()
    }

    /// Returns the bytes of the compiled and running scripts, and those of the idle libraries.
    pub(crate) fn engine_bytes(&self) -> (usize, usize) {
        let scripts = self.scripts.borrow().bytes() + self.paused_script.bytes();
        (scripts, self.functions.borrow().engine_bytes())
    }

    pub(crate) fn put_scripts(&self, mut scripts: Scripts) {
        scripts.release();
        self.scripts.replace(scripts);
    }

    pub(crate) fn functions(&self) -> RefMut<'_, Catalogue> {
        let mut catalogue = self.functions.borrow_mut();
        meter::free(|| catalogue.read(self.system()));
        catalogue
    }

    pub fn count_keys_in_slot(&self, slot: u16, hidden: HiddenDatabases) -> usize {
        let Some(first) = Position::of_slot(slot) else {
            return 0;
        };
        let end = Position::of_slot(slot + 1);
        self.slotted(hidden)
            .map(|database| database.keys().count_between(first, end))
            .sum()
    }

    pub fn keys_in_slot(&self, slot: u16, count_max: usize, hidden: HiddenDatabases) -> Vec<Key> {
        let Some(first) = Position::of_slot(slot) else {
            return Vec::new();
        };
        let end = Position::of_slot(slot + 1);
        let in_slot = |position: Position| end.is_none_or(|end| position < end);
        let keys = self.slotted(hidden).flat_map(|database| {
            let entries = database.keys().entries_from(first);
            entries.take_while(move |(position, _)| in_slot(*position))
        });
        keys.take(count_max)
            .map(|(_, entry)| Key::new(entry.key))
            .collect()
    }

    /// Returns the databases whose keys belong to slots, except the hidden ones.
    fn slotted(&self, hidden: HiddenDatabases) -> impl Iterator<Item = &Database> {
        let databases = match self.shards().is_sharded() {
            true => &self.databases[..1],
            false => self.numbered(),
        };
        let numbered = databases.iter().zip(0..);
        numbered.filter_map(move |(it, number)| (!hidden.contains(number)).then_some(it))
    }

    #[inline]
    pub(crate) fn commands(&self) -> &'static CommandTable {
        self.commands
    }

    pub(crate) fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// Returns true if commands answer as in Redis 8.8, where that differs from 7.0. A script can
    /// store any reply, so even the correction of a read or of an error needs a feature level.
    pub(crate) fn answers_as_redis_8(&self) -> bool {
        self.feature_level >= levels::NEWER_OPTIONS
    }

    pub(crate) fn time_ms(&self) -> u64 {
        self.time_ms
    }

    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    pub fn work(&self) -> &Work {
        &self.work
    }

    /// A random number that is the same on every replica, for a version and a draw.
    pub(crate) fn seed(&self, version: u64, draw: u64) -> u64 {
        let mut hasher = SipHasher13::new_with_key(&self.secret);
        hasher.write_u64(version);
        hasher.write_u64(draw);
        hasher.finish()
    }

    /// Returns the databases that clients can select.
    pub(crate) fn numbered(&self) -> &[Database] {
        &self.databases[..usize::from(DATABASE_COUNT)]
    }

    pub(crate) fn database_mut(&mut self, number: u8) -> &mut Database {
        &mut self.databases[usize::from(number)]
    }

    pub(crate) fn database(&self, number: u8) -> &Database {
        &self.databases[usize::from(number)]
    }

    /// Returns the version for keys that the current command changes. It saturates after about a
    /// million commands in one entry. Only an EXEC in that same entry could notice.
    pub(crate) fn current_version(&self) -> u64 {
        let operation_max = (1 << VERSION_OPERATION_BITS) - 1;
        self.applied << VERSION_OPERATION_BITS | self.operation.min(operation_max)
    }

    /// See [`Store::version`](crate::Store::version).
    pub(crate) fn version(&self, database: u8, key: &[u8]) -> u64 {
        let database = self.databases.get(usize::from(database));
        let entry = database.and_then(|database| database.live(key, self.time_ms));
        entry.map_or(0, |entry| {
            let next_expiry = entry.value.next_expiry(0);
            let has_expired = next_expiry.is_some_and(|expiry| expiry <= self.time_ms);
            // An expired field counts as a change even before it is removed.
            entry.version | u64::from(has_expired) << (u64::BITS - 1)
        })
    }

    /// Returns all databases, with the system database and the transit database last.
    pub(crate) fn databases(&self) -> &[Database] {
        &self.databases
    }

    pub(crate) fn system(&self) -> System<'_> {
        System::of(&self.databases)
    }
}

pub(crate) fn empty_databases(secret: [u8; 16]) -> Vec<Database> {
    let placement = Placement::new(secret);
    (0..=TRANSIT_DATABASE)
        .map(|number| Keyspace::of_kind(placement.clone(), counter_of(number)))
        .map(|keys| Database::from_parts(keys, Expiries::default()))
        .collect()
}
