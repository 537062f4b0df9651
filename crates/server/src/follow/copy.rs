//! Turns the RDB file of a full copy into steps, while it arrives.
//!
//! No client reads during a copy, so a large value is built in pieces under its own name. An
//! interrupted copy has no position, and the next link starts it again.

use gateway::SourceWrites;
use kv::following::{Link, Phase, STEP, StreamPosition};
use rdb::reader::{Item, Key, MEMBER_EXPIRY, MODULE_DATA, RdbError, Reader};
use rdb::{Completeness, Element, Kind, Pieces, SearchIndex};
use tracing::warn;

use super::commands::{self, shown};
use super::connection::{Connection, not_redis};
use super::indexes::ModuleRules;
use super::steps::{Chunk, End, Steps};

/// The length of the random mark that ends a file of unknown length.
const MARK_BYTES: usize = 40;

/// A full copy that is under way.
struct Loader<'a> {
    steps: &'a Steps,
    chunk: Chunk,
    keys: u64,
    /// The bytes of the file up to the current key.
    bytes: u64,
}

impl From<RdbError> for End {
    fn from(error: RdbError) -> End {
        End::Stopped(format!("the source's RDB file, {error}"))
    }
}

/// Replaces the source's keys with the file that follows FULLRESYNC. Returns the position after it.
pub(super) fn load(
    connection: &mut Connection<'_>,
    steps: &Steps,
    position: StreamPosition,
    modules: ModuleRules,
) -> Result<StreamPosition, End> {
    // A file from the source's disk has a length. A diskless one ends with the announced mark.
    let head = connection.line()?;
    let (mark, length) = match (head.strip_prefix("$EOF:"), head.strip_prefix('$')) {
        (Some(mark), _) => (Some(mark), None),
        (None, Some(length)) => (None, Some(length.parse().map_err(|_| not_redis())?)),
        (None, None) => return Err(End::Down(format!("the source sent no copy: {head}"))),
    };
    let loaded = load_file(connection, steps, length, modules);
    let (database, bytes) = loaded.map_err(|end| connection.take_failure().unwrap_or(end))?;
    let is_whole = match mark {
        Some(mark) => connection.take(MARK_BYTES)? == mark.as_bytes(),
        None => length == Some(bytes),
    };
    match is_whole {
        true => Ok(StreamPosition {
            database,
            ..position
        }),
        false => Err(End::Stopped(
            "unknown bytes follow the source's RDB file".to_owned(),
        )),
    }
}

/// Returns the database that the stream has selected, and the length of the file.
fn load_file(
    connection: &mut Connection<'_>,
    steps: &Steps,
    length: Option<u64>,
    modules: ModuleRules,
) -> Result<(u32, u64), End> {
    // The old keys stay until the first item shows a file that this release can read.
    let mut reader = Reader::new(connection, length)?;
    let mut indexes = Vec::new();
    let mut next = next_item(&mut reader, modules, &mut indexes)?;
    let mut clear = SourceWrites::default();
    clear.push(&STEP, 0, &[b"", b"CLEAR", b""]);
    steps.report(Phase::Clearing, Link::Up)?;
    while steps.phase() == Phase::Clearing {
        steps.send(clear.clone(), Phase::Clearing, Link::Up)?;
    }
    let mut loader = Loader {
        steps,
        chunk: Chunk::default(),
        keys: 0,
        bytes: 0,
    };
    let (mut last_key, mut has_skipped_times) = (None, false);
    while let Some(item) = next {
        loader.bytes = reader.position();
        match item {
            Item::Key(key) => loader.key(&mut reader, last_key.insert(key))?,
            Item::Skipped(MEMBER_EXPIRY) => match &last_key {
                Some(key) if key.kind == Kind::Hash => {
                    loader.expire_field(key, reader.member_expiry())?
                }
                Some(key) if !has_skipped_times => {
                    let what = format!("members that expire, as in the key {}", shown(&key.name));
                    modules.skip(&what, "Quorate would keep for ever")?;
                    has_skipped_times = true;
                }
                _ => {}
            },
            Item::Library(code) => loader.write(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &code])?,
            Item::Skipped(what) => return Err(End::Stopped(format!("the source holds a {what}"))),
        }
        next = next_item(&mut reader, modules, &mut indexes)?;
    }
    for what in reader.ignored() {
        warn!("the copy leaves behind {what}");
    }
    // Each node then builds an index once, from all keys.
    for index in &indexes {
        let database = index.database.into();
        loader.write(database, &index.request())?;
        for alias in &index.aliases {
            loader.write(database, &[b"FT.ALIASUPDATE", alias, &index.name])?;
        }
    }
    steps.commit(&mut loader.chunk)?;
    let database = reader.property("repl-stream-db");
    let database = database.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    Ok((database.unwrap_or(0), reader.position()))
}

/// Returns the next item, and adds the search indexes before it to `indexes`. Other data of a module stops the
/// link, unless it may be skipped.
fn next_item(
    reader: &mut Reader<&mut Connection<'_>>,
    modules: ModuleRules,
    indexes: &mut Vec<SearchIndex>,
) -> Result<Option<Item>, End> {
    loop {
        let item = reader.next_item()?;
        if item != Some(Item::Skipped(MODULE_DATA)) {
            return Ok(item);
        }
        let Some(found) = reader.search_indexes() else {
            modules.skip(reader.module_data(), "Quorate cannot read")?;
            continue;
        };
        for index in found {
            indexes.extend(modules.takes_index(index)?.then(|| index.clone()));
        }
    }
}

impl Loader<'_> {
    fn key(&mut self, reader: &mut Reader<&mut Connection<'_>>, key: &Key) -> Result<(), End> {
        let database = commands::database(key.database)?;
        let (mut pieces, mut kind) = (Pieces::new(key.kind), key.kind.name().to_owned());
        self.keys += 1;
        let completeness = reader.value::<End>(key, &mut |element| match element {
            Element::Module(name) => {
                name.clone_into(&mut kind);
                Ok(())
            }
            Element::String(bytes) if key.kind == Kind::String => self.string(key, bytes),
            element => {
                pieces.push(element);
                match pieces.byte_count() >= self.steps.step_bytes() {
                    true => self.piece(database, key, &mut pieces),
                    false => Ok(()),
                }
            }
        })?;
        let lack = match completeness {
            Completeness::Whole => None,
            Completeness::TooLong => Some("an element of more than 512 MiB".to_owned()),
            Completeness::WithoutTimes => Some("set members that expire".to_owned()),
            Completeness::Nothing => Some(format!("the type {kind}")),
        };
        if let Some(lack) = lack {
            let name = shown(&key.name);
            return Err(End::Stopped(format!(
                "the key {name} has {lack}, which Quorate lacks"
            )));
        }
        if !pieces.is_empty() {
            self.piece(database, key, &mut pieces)?;
        }
        match key.expires_at_ms.map(|time| time.max(1).to_string()) {
            Some(time) => self.write(key.database, &[b"PEXPIREAT", &key.name, time.as_bytes()]),
            None => Ok(()),
        }
    }

    fn expire_field(&mut self, key: &Key, (field, time_ms): (&[u8], u64)) -> Result<(), End> {
        let time = time_ms.to_string();
        let args = [
            b"HPEXPIREAT",
            &key.name[..],
            time.as_bytes(),
            b"FIELDS",
            b"1",
            field,
        ];
        self.write(key.database, &args)
    }

    fn string(&mut self, key: &Key, bytes: &[u8]) -> Result<(), End> {
        let mut parts = bytes.chunks(self.steps.step_bytes());
        self.write(
            key.database,
            &[b"SET", &key.name, parts.next().unwrap_or_default()],
        )?;
        parts.try_for_each(|part| self.write(key.database, &[b"APPEND", &key.name, part]))
    }

    fn piece(&mut self, database: u8, key: &Key, pieces: &mut Pieces) -> Result<(), End> {
        let mut writes = SourceWrites::default();
        writes.push(
            &STEP,
            database,
            &[b"", b"EXTEND", &key.name, &pieces.next_piece()],
        );
        self.add(writes)
    }

    fn write(&mut self, database: u32, args: &[&[u8]]) -> Result<(), End> {
        let mut writes = SourceWrites::default();
        commands::push(&mut writes, database, args)?;
        self.add(writes)
    }

    fn add(&mut self, writes: SourceWrites) -> Result<(), End> {
        let (keys, bytes) = (self.keys, self.bytes);
        self.chunk.push(writes, Phase::Copying { keys, bytes });
        match self.steps.is_full(&self.chunk) {
            true => self.steps.commit(&mut self.chunk),
            false => Ok(()),
        }
    }
}
