//! Replays the commands of append-only files in this process, on a store of its own.
//!
//! The cluster cannot run them itself. A retry would repeat an INCR, a FLUSHALL would remove keys
//! that were there before, and an old expiry would delete a key that a later command renews.
//!
//! # Time
//! Redis expires nothing while it loads, because the file has a DEL for each key that expired. So
//! this store's clock stands still at [`CLOCK_MS`], long before any real expiry. Times that commands
//! compute from that clock, such as a relative expiry, lie before [`REAL_TIMES_FROM_MS`]. They move
//! to the present when the keys are sent.

use std::{
    collections::{BTreeMap, HashSet},
    hash::{BuildHasher, RandomState},
    io::BufRead,
    time::SystemTime,
};

use kv::{
    CommandSpec, DATABASE_COUNT, Effects, Group, Handler, Read, ReadEnv, ReadOutcome, Sequel,
    Store, WriteOutcome,
    export::{Contents, Survey},
    following::{check_definition, index_request},
};
use rdb::{
    Completeness, Decoder, Element, Kind, Malformed, SearchIndex, payload,
    reader::{Key, RdbError, Reader},
};
use resp::{Encoder, Protocol, ReplyLimits, ReplyParser, Value};

use crate::{
    client::Scan,
    failure::Failure,
    import::{
        indexes,
        record::{self, Gathered},
        selection::Selection,
        tally::Tally,
        target::Target,
        upload::Upload,
        valkey_bloom,
    },
};

/// The time of the store, in 1976.
const CLOCK_MS: u64 = 200_000_000_000;
/// A time in 1998. No Redis has run before it.
const REAL_TIMES_FROM_MS: u64 = 900_000_000_000;
/// Bytes of a value that are loaded at once.
const PIECE_BYTES: usize = 1 << 20;
/// A budget that no command reaches.
const UNLIMITED: &[u8] = b"1000000000000000";

pub(super) const MEMBER_TIMES: &str = "the expiry times of a set's members";
pub(super) const TOO_LONG: &str = "an element has more than 512 MiB";

/// The keys that the commands may read or change. Only these are held in memory.
#[derive(Default)]
pub(super) struct Touched {
    /// Hashes of names, from any database. A collision only holds one key more.
    names: HashSet<u64>,
    hasher: RandomState,
    /// Some command reaches keys that it does not name.
    has_all_keys: bool,
    has_libraries: bool,
}

impl Touched {
    pub(super) fn note(&mut self, args: &[&[u8]]) {
        let request = index_request(args);
        let args = request.as_deref().unwrap_or(args);
        let Some(spec) = gateway::COMMANDS.lookup_request(args) else {
            return;
        };
        match (spec.container, spec.name) {
            ("function", _) => self.has_libraries = true,
            ("script", _) | ("", "select") => {}
            ("", "ft.drop") => self.has_all_keys = true,
            // Only DD deletes keys.
            ("", "ft.dropindex") => self.has_all_keys |= args.len() > 2,
            _ if spec.group == Group::Search => {}
            ("", "fcall") => (self.has_all_keys, self.has_libraries) = (true, true),
            ("", "eval" | "evalsha" | "sort") => self.has_all_keys = true,
            _ if self.has_all_keys || !matches!(spec.handler, Handler::Write(_)) => {}
            _ => match kv::command_keys(spec, args) {
                Ok(places) => {
                    let names = places.iter().map(|at| self.hasher.hash_one(args[*at]));
                    self.names.extend(names);
                }
                // FLUSHDB and SWAPDB, for example.
                Err(_) => self.has_all_keys = true,
            },
        }
    }

    /// Returns true if a key of the base goes through the replay.
    pub(super) fn includes(&self, key: &Key) -> bool {
        let is_named = || self.names.contains(&self.hasher.hash_one(&key.name[..]));
        let has_known_type = !matches!(key.kind, Kind::Module | Kind::Array | Kind::PathHash);
        has_known_type
            && key.database < u32::from(DATABASE_COUNT)
            && (self.has_all_keys || is_named())
    }

    pub(super) fn includes_libraries(&self) -> bool {
        self.has_libraries
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_all_keys && !self.has_libraries && self.names.is_empty()
    }
}

/// The keys and libraries that the commands have touched.
pub(super) struct Replay {
    store: Store,
    /// The data in memory after the last measurement, or less if it has shrunk since.
    measured_bytes: u64,
    /// The database of the last SELECT.
    database: u32,
    /// The distance from the store's clock to the present.
    shift_ms: u64,
    /// The keys that are sent. The commands need the others too.
    selection: Selection,
    base_key_count: u64,
    /// True once a filter of valkey-bloom has appeared.
    pub(super) has_valkey_filters: bool,
}

struct NoListeners;

impl Effects for NoListeners {
    fn publish(&mut self, _sharded: bool, _channel: &[u8], _message: &[u8]) -> i64 {
        0
    }
}

/// A failure while a value is sent.
struct Unsent(Failure);

impl From<Malformed> for Unsent {
    fn from(error: Malformed) -> Self {
        Unsent(unreadable(error))
    }
}

impl Replay {
    pub(super) fn new(selection: Selection) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut replay = Replay {
            store: Store::with_spill(crate::spill::temporary())
                .with_commands(&gateway::COMMANDS)
                .replaying_redis(),
            measured_bytes: 0,
            database: 0,
            shift_ms: (now.as_millis() as u64).saturating_sub(CLOCK_MS),
            selection,
            base_key_count: 0,
            has_valkey_filters: false,
        };
        // Redis has run these commands, whatever they cost. Only a script can be endless.
        let script_steps = kv::SCRIPT_STEPS_MAX.default.to_string();
        for (setting, value) in [
            (&kv::COMMAND_STEPS_MAX, UNLIMITED),
            (&kv::COMMAND_BYTES_MAX, UNLIMITED),
            (&kv::SCRIPT_STEPS_MAX, script_steps.as_bytes()),
        ] {
            let set = replay.call(0, &[b"QUORATE", b"SET", setting.name.as_bytes(), value]);
            set.expect("a valid setting");
        }
        replay
    }

    /// Names the release of the Redis that has written the files. It chooses the rules for JSON.
    pub(super) fn set_release(&mut self, release: &str) {
        self.store.set_replayed_release(release);
    }

    /// Reads a key of the base into the store.
    pub(super) fn load_key(
        &mut self,
        reader: &mut Reader<impl BufRead>,
        key: &Key,
        times: super::FieldTimes<'_>,
        tally: &mut Tally,
    ) -> Result<(), RdbError> {
        self.base_key_count += u64::from(self.selection.includes(key.database, &key.name));
        let mut value = Gathered::new(key.kind);
        let mut count = Ok(0);
        let completeness = reader.value::<RdbError>(key, &mut |element| {
            // A full piece waits for the next element, so that the last piece is never empty.
            if value.piece_bytes() >= PIECE_BYTES {
                let piece = value.next_piece();
                count = count.clone().and_then(|it| self.add_piece(key, it, &piece));
            }
            value.push(times.apply(element));
            Ok(())
        })?;
        let loaded = match completeness {
            Completeness::TooLong => Err(TOO_LONG.to_owned()),
            Completeness::Nothing => Err("its layout is damaged or too old".to_owned()),
            _ => count.and_then(|count| self.finish_key(key, count, value.finish())),
        };
        if completeness == Completeness::WithoutTimes {
            tally.omit(MEMBER_TIMES.to_owned());
        }
        if let Err(reason) = loaded {
            tally.fail(&key.name, reason);
            let _ = self.call(key.database, &[b"DEL", &key.name]);
        }
        Ok(())
    }

    pub(super) fn load_library(&mut self, source: &[u8], tally: &mut Tally) {
        if let Err(reason) = self.call(0, &[b"FUNCTION", b"LOAD", source]) {
            tally.omit(format!("a function library: {reason}"));
        }
    }

    /// Defines an index of the base, so that the commands can change it.
    pub(super) fn load_index(&mut self, index: &SearchIndex, tally: &mut Tally) {
        let request = index.request();
        let loaded = check_definition(&request).and_then(|_| {
            self.call(index.database.into(), &request)?;
            let add = |alias: &Vec<u8>| {
                self.call(index.database.into(), &[b"FT.ALIASADD", alias, &index.name])
                    .map(drop)
            };
            index.aliases.iter().try_for_each(add)
        });
        let what = SearchIndex::title(&index.name);
        match loaded {
            _ if !self.selection.takes_whole_databases() => {}
            Err(reason) => tally.omit(format!("{what}: {reason}")),
            Ok(()) if index.has_synonyms => tally.omit(indexes::lost_synonyms(&what)),
            Ok(()) => {}
        }
    }

    /// Each file begins in database 0.
    pub(super) fn begin_file(&mut self) {
        self.database = 0;
    }

    /// Runs a command of a file. Redis logs only commands that succeeded, so any error means that
    /// the result differs from Redis's. The error names the command and the reason.
    pub(super) fn apply(&mut self, args: &[&[u8]]) -> Result<(), String> {
        let request = index_request(args);
        let args = request.as_deref().unwrap_or(args);
        if let (Err(reason), [command, name, ..]) = (check_definition(args), args) {
            let (command, what) = (command.escape_ascii(), SearchIndex::title(name));
            return Err(format!("{command} of {what}: {reason}"));
        }
        let is_named = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
        self.has_valkey_filters |= rdb::bloom::is_valkey_creation(args);
        let is_on_filter = args[0]
            .get(..3)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"bf."));
        let applied = match args {
            // The command would create a filter that denies the earlier items.
            _ if is_on_filter && self.has_valkey_filters => Err(valkey_bloom::REASON.to_owned()),
            [_, number] if is_named("select") => parse(number)
                .map(|number| self.database = number)
                .ok_or_else(|| "the database is no number".to_owned()),
            _ if is_named("xclaim") => self.claim(args),
            _ => self.call(self.database, args).map(drop),
        };
        applied.map_err(|reason| {
            let name = args[0].escape_ascii().take(64).map(char::from);
            format!("{}: {reason}", String::from_iter(name).to_uppercase())
        })
    }

    /// Sends the selected keys to the cluster. `show` is called after each.
    pub(super) fn send_keys(
        &mut self,
        target: &mut Target,
        mut show: impl FnMut(&Target),
    ) -> Result<(), Failure> {
        self.each_key(|replay, database, key| {
            replay.send_key(database, key, target)?;
            show(target);
            Ok(())
        })
    }

    /// Returns the sources of the function libraries.
    pub(super) fn libraries(&mut self) -> Result<Vec<Vec<u8>>, Failure> {
        let dump = self.call(0, &[b"FUNCTION", b"DUMP"]).map_err(unreadable)?;
        let payload = dump.as_bytes().and_then(payload::open);
        let payload = payload.ok_or_else(|| unreadable("FUNCTION DUMP has no payload"))?;
        rdb::functions::read(&payload).map_err(unreadable)
    }

    pub(super) fn search_indexes(&self) -> Vec<SearchIndex> {
        match self.store.index_count() {
            0 => Vec::new(),
            _ => Survey::of(Contents::ALL, &self.store.freeze())
                .expect("nobody revokes the views of an import")
                .search_indexes(),
        }
    }

    /// Returns the databases that hold selected keys, each with their number.
    pub(super) fn key_counts(&mut self) -> Result<BTreeMap<u32, u64>, Failure> {
        let mut counts = BTreeMap::new();
        self.each_key(|_, database, _| {
            *counts.entry(database).or_default() += 1;
            Ok(())
        })?;
        Ok(counts)
    }

    /// Returns the number of selected keys that came from the base.
    pub(super) fn base_key_count(&self) -> u64 {
        self.base_key_count
    }

    /// Calls `visit` with the database and name of each selected key.
    fn each_key(
        &mut self,
        mut visit: impl FnMut(&mut Self, u32, &[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for database in (0..DATABASE_COUNT).map(u32::from) {
            let mut scan = Scan::new(None, 1_000);
            while let Some(request) = scan.request() {
                let keys = scan.advance(self.call(database, &request).map_err(unreadable)?);
                for key in keys.map_err(|_| unreadable("SCAN has no page"))? {
                    if self.selection.includes(database, &key) {
                        visit(self, database, &key)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds a piece to a value of `count` elements, and returns the new count.
    fn add_piece(&mut self, key: &Key, count: i64, piece: &[u8]) -> Result<i64, String> {
        let count = count.to_string();
        let words: [&[u8]; 5] = [b"QUORATE", b"UPLOAD", &key.name, count.as_bytes(), piece];
        let reply = self.call(key.database, &words)?;
        Ok(reply.as_integer().unwrap_or_default())
    }

    fn finish_key(
        &mut self,
        key: &Key,
        count: i64,
        rest: Option<record::Value>,
    ) -> Result<(), String> {
        match rest {
            None => return Ok(()),
            Some(record::Value::Dumped(piece)) => drop(self.add_piece(key, count, &piece)?),
            Some(record::Value::String(text)) => {
                self.call(key.database, &[b"SET", &key.name, &text])?;
            }
        }
        match key.expires_at_ms.map(|at| at.to_string()) {
            Some(at) => self.call(key.database, &[b"PEXPIREAT", &key.name, at.as_bytes()])?,
            None => self.call(key.database, &[b"PERSIST", &key.name])?,
        };
        Ok(())
    }

    /// Runs XCLAIM with its time of delivery on the store's clock, because a later time would count
    /// as now.
    fn claim(&mut self, args: &[&[u8]]) -> Result<(), String> {
        const FIRST_OPTION: usize = 6;
        let mut args: Vec<Vec<u8>> = args.iter().map(|arg| arg.to_vec()).collect();
        for place in FIRST_OPTION + 1..args.len() {
            if args[place - 1].eq_ignore_ascii_case(b"time")
                && let Some(time_ms) = parse::<u64>(&args[place])
            {
                args[place] = time_ms.saturating_sub(self.shift_ms).to_string().into();
            }
        }
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        self.call(self.database, &args).map(drop)
    }

    fn send_key(&mut self, database: u32, key: &[u8], target: &mut Target) -> Result<(), Failure> {
        let mut ask = |name: &[u8]| self.call(database, &[name, key]).map_err(unreadable);
        let (expiry, dump) = (ask(b"PEXPIRETIME")?, ask(b"DUMP")?);
        let expiry = expiry.as_integer().and_then(|at| u64::try_from(at).ok());
        let expires_at_ms = expiry.map(|at| self.real_time(at) as i64);
        let no_value = || unreadable("DUMP has no value");
        let payload = dump.as_bytes().and_then(payload::open);
        let payload = payload.ok_or_else(no_value)?;
        let (&number, mut contents) = payload.contents.split_first().ok_or_else(no_value)?;
        let mut decoder = Decoder::new(payload.dialect);
        let kind = payload.kind().ok_or_else(no_value)?;
        let mut upload = Upload::new(target, kind, database, key.to_vec(), expires_at_ms);
        let read = decoder.value(number, &mut contents, &mut |element| {
            upload.push(self.with_real_times(element)).map_err(Unsent)
        });
        match read.map_err(|Unsent(failure)| failure)? {
            Completeness::Whole => upload.finish(),
            _ => upload.give_up(TOO_LONG),
        }
    }

    fn with_real_times<'e>(&self, mut element: Element<'e>) -> Element<'e> {
        let times = match &mut element {
            Element::Field { expires_at_ms, .. } => [expires_at_ms.as_mut(), None],
            Element::Consumer {
                seen_ms, active_ms, ..
            } => [Some(seen_ms), active_ms.as_mut()],
            Element::Pending { delivered_ms, .. } => [Some(delivered_ms), None],
            _ => [None, None],
        };
        for time_ms in times.into_iter().flatten() {
            *time_ms = self.real_time(*time_ms);
        }
        element
    }

    fn real_time(&self, time_ms: u64) -> u64 {
        match time_ms < REAL_TIMES_FROM_MS {
            true => time_ms + self.shift_ms,
            false => time_ms,
        }
    }

    /// Runs a command. The error is the text of an error reply.
    fn call(&mut self, database: u32, args: &[&[u8]]) -> Result<Value, String> {
        let spec = gateway::COMMANDS.lookup_request(args);
        let spec = spec.ok_or("Quorate does not have this command")?;
        if let Some(reason) = spec.refusal {
            return Err(reason.to_owned());
        } else if !spec.accepts_argument_count(args.len()) {
            return Err("it has a wrong number of arguments".to_owned());
        }
        let database = match u8::try_from(database) {
            Ok(database) if database < DATABASE_COUNT => database,
            // Libraries belong to no database.
            _ if spec.container == "function" || spec.name == "flushall" => 0,
            _ => return Err(format!("there is no database {database} in the cluster")),
        };
        let reply = self.execute(spec, database, args)?;
        let mut parser = ReplyParser::with_limits(ReplyLimits {
            bulk_bytes_max: reply.len(),
            ..ReplyLimits::DEFAULT
        });
        match parser.parse(&reply) {
            Ok(Some((Value::Error(text), _))) => Err(String::from_utf8_lossy(&text).into_owned()),
            Ok(Some((value, _))) => Ok(value),
            _ => Err("it has no reply".to_owned()),
        }
    }

    fn execute(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<Vec<u8>, String> {
        self.make_room();
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
        let store = &mut self.store;
        let stop = match spec.handler {
            Handler::Write(_) => {
                store.begin_entry(store.applied() + 1, CLOCK_MS);
                loop {
                    match store.write(spec, database, args, &mut NoListeners, out) {
                        WriteOutcome::Paused if store.uses_bales() => read_bales(store),
                        WriteOutcome::Stopped(rejection) => break Some(rejection),
                        _ => break None,
                    }
                }
            }
            Handler::Read(_) => {
                let env = ReadEnv {
                    wall_ms: CLOCK_MS,
                    seed: 0,
                };
                loop {
                    let result = store.answer(&Read::new(spec, database, args, env), &mut 0, out);
                    match (result.outcome, result.sequel.map(|it| *it)) {
                        (ReadOutcome::Paused, _) if store.uses_bales() => read_bales(store),
                        (_, Some(Sequel::Error(rejection))) => break Some(rejection),
                        _ => break None,
                    }
                }
            }
            _ => return Err("it is no command on data".to_owned()),
        };
        stop.map_or(Ok(reply), |rejection| Err(rejection.to_string()))
    }

    /// Moves data to the disk if it has grown, and the memory is short.
    fn make_room(&mut self) {
        const STEP_BYTES: u64 = 1 << 20;
        let resident_bytes = |store: &Store| match store.uses_bales() {
            true => store.data_bytes().saturating_sub(store.spilled_bytes()),
            false => store.data_bytes(),
        };
        let bytes = resident_bytes(&self.store);
        self.measured_bytes = self.measured_bytes.min(bytes);
        if bytes > self.measured_bytes + STEP_BYTES {
            self.store.spill_if_short();
            self.measured_bytes = resident_bytes(&self.store);
        }
    }
}

/// Lets a command go on that has paused for data on the disk.
fn read_bales(store: &mut Store) {
    while store.spill().read_next() {}
    store.begin_turn(u64::MAX);
}

fn parse<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

fn unreadable(reason: impl std::fmt::Display) -> Failure {
    Failure::running(format!(
        "cannot read the replayed data: {reason}; the imported keys remain"
    ))
}
