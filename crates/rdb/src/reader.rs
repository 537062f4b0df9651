//! RDB files, as Redis and Valkey write them: a strict reader that streams.
//!
//! A file has a header (`REDIS` and four version digits, or `VALKEY` and three), items, and a
//! checksum. An item's first byte marks it as a key of some type or as metadata, such as a database
//! number or an expiry. A [`Decoder`] reads the values. Source: `rdb.c` and `rdb.h` of Redis and
//! Valkey; tried with files of versions 2 to 13. A newer file is read up to its first unknown type or
//! opcode.
//!
//! A dump is often the only copy, so the reader checks everything, including the sum at the end.
//! Every error has an offset.
//!
//! The reader consumes no byte after the checksum. So the caller can read on where commands follow
//! the file, as in a replication stream or an append-only file.

mod error;
mod input;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::BufRead,
};

pub use self::error::{Damage, RdbError};
use self::input::Input;
use crate::{
    Completeness, Decoder, Dialect, Element, Input as _, Kind, SearchIndex, Text, bloom, json,
    module,
    newer::{self, UnknownType},
};

/// The first version that has a checksum.
const VERSION_WITH_CHECKSUM: u32 = 5;
/// Types count up from 0 and opcodes down from 255, so an unknown byte from here on is an opcode.
const OPCODE_MIN: u8 = 128;
/// No Redis has been configured with more databases than fit this.
const DATABASE_MAX: u64 = i32::MAX as u64;
/// The length of the random marker after a file taken from a replication stream, as
/// `redis-cli --rdb -` writes it.
const REPLICATION_MARK_BYTES: u64 = 40;
/// The most properties that are kept. Old files have one for each cached script.
const PROPERTY_COUNT_MAX: usize = 32;
/// The longest property that is kept, with its name.
const PROPERTY_BYTES_MAX: usize = 256;

/// The [`Item::Skipped`] for data that a module keeps outside of keys. See [`Reader::module_data`].
pub const MODULE_DATA: &str = "module data";

/// The [`Item::Skipped`] for a time that KeyDB's EXPIREMEMBER has given to a field or member of the
/// last key. See [`Reader::member_expiry`].
pub const MEMBER_EXPIRY: &str = "member's expiry";

/// The [`Item::Skipped`] for data that modules attach to the next key.
pub const KEY_METADATA: &str = "module metadata";

/// The auxiliary fields that describe the file or its server, and hold no data. Redis, Valkey, KeyDB
/// and Dragonfly write them.
const DESCRIPTIONS: &[&str] = &[
    "aof-base",
    "aof-preamble",
    "ctime",
    "df-ver",
    "mvcc-tstamp",
    "redis-bits",
    "redis-ver",
    "repl-id",
    "repl-masters",
    "repl-offset",
    "repl-stream-db",
    "shard-count",
    "shard-id",
    "slot-info",
    "table-mem",
    "used-mem",
    "valkey-ver",
];

/// The bytes of an unknown field's name that are shown.
const NAME_BYTES_SHOWN: usize = 64;

/// An item of an RDB file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// A key. Its value comes next, and must be read: [`Reader::value`].
    Key(Key),
    /// The source of a function library, as FUNCTION LOAD takes it.
    Library(Vec<u8>),
    /// An item that is skipped.
    Skipped(&'static str),
}

/// A key, without its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// Numbered database.
    pub database: u32,
    /// Name.
    pub name: Vec<u8>,
    /// When it expires, in milliseconds since 1970, if it does.
    pub expires_at_ms: Option<i64>,
    /// Type of its value.
    pub kind: Kind,
    /// The number by which the file names type and encoding.
    encoding: u8,
    /// The id that begins a module's value. It is read with the key, because it tells the type.
    module_id: Option<u64>,
}

/// Reads a file once.
pub struct Reader<R> {
    input: Input<R>,
    dialect: Dialect,
    version: u32,
    database: u32,
    /// The expiry of the next key.
    expires_at_ms: Option<i64>,
    decoder: Decoder,
    properties: BTreeMap<Vec<u8>, Vec<u8>>,
    has_checksum: bool,
    module_data: module::OwnData,
    /// The member that KeyDB's next time belongs to.
    expiring_member: Option<Vec<u8>>,
    member_expiry: (Vec<u8>, u64),
    ignored: BTreeSet<String>,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header. `length` is the most bytes that the file can have, if that is known.
    pub fn new(source: R, length: Option<u64>) -> Result<Self, RdbError> {
        let mut input = Input::new(source, length.unwrap_or(u64::MAX));
        let not_rdb = || RdbError::new(0, Damage::NotRdb);
        let header: [u8; 9] = input.array().map_err(|error| match error.damage {
            Damage::Unreadable(_) => error,
            _ => not_rdb(),
        })?;
        if header.starts_with(b"VCS") {
            return Err(RdbError::new(0, Damage::CompressedWhole));
        }
        let (dialect, digits) = match header.strip_prefix(b"VALKEY") {
            Some(digits) => (Dialect::Valkey, digits),
            None => {
                let digits = header.strip_prefix(b"REDIS").ok_or_else(not_rdb)?;
                (Dialect::Redis, digits)
            }
        };
        if !digits.iter().all(u8::is_ascii_digit) {
            return Err(not_rdb());
        }
        let version = digits
            .iter()
            .fold(0, |number, digit| number * 10 + u32::from(digit - b'0'));
        if version == 0 || newer::dialect(version) != Some(dialect) {
            let at = (header.len() - digits.len()) as u64;
            return Err(RdbError::new(at, Damage::Version(version)));
        }
        Ok(Self {
            input,
            dialect,
            version,
            database: 0,
            expires_at_ms: None,
            decoder: Decoder::new(dialect),
            properties: BTreeMap::new(),
            has_checksum: false,
            module_data: module::OwnData::default(),
            expiring_member: None,
            member_expiry: (Vec::new(), 0),
            ignored: BTreeSet::new(),
        })
    }

    /// The file's version.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the number of bytes read.
    pub fn position(&self) -> u64 {
        self.input.position()
    }

    /// Returns true if the file had a checksum, once it is fully read. Redis omits it with
    /// `rdbchecksum no`.
    pub fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// Returns an auxiliary field, such as `repl-stream-db` or `aof-base`. Redis writes these before
    /// the first item.
    pub fn property(&self, name: &str) -> Option<&[u8]> {
        self.properties.get(name.as_bytes()).map(Vec::as_slice)
    }

    /// Describes the last [`MODULE_DATA`], for example as `the search index "products"`.
    pub fn module_data(&self) -> &str {
        &self.module_data.description
    }

    /// Returns the search indexes of the last [`MODULE_DATA`]. Returns `None` if it holds something else, or
    /// comes from an unknown release of RediSearch or valkey-search.
    pub fn search_indexes(&self) -> Option<&[SearchIndex]> {
        self.module_data.indexes.as_deref()
    }

    /// Returns the member and the time of the last [`MEMBER_EXPIRY`], in milliseconds since 1970.
    pub fn member_expiry(&self) -> (&[u8], u64) {
        (&self.member_expiry.0, self.member_expiry.1)
    }

    /// Describes the auxiliary fields so far that gave no item, although they may hold something
    /// that the user misses. The list is bounded.
    pub fn ignored(&self) -> impl Iterator<Item = &str> {
        self.ignored.iter().map(String::as_str)
    }

    /// Returns the next item, or `None` after a correct checksum. Then the source stands at the
    /// first byte after the file.
    pub fn next_item(&mut self) -> Result<Option<Item>, RdbError> {
        loop {
            let at = self.input.position();
            match self.input.byte()? {
                255 => return self.end().map(|()| None),
                254 => self.database = self.database_number()?,
                // Seconds, then milliseconds since 1970.
                253 => {
                    let seconds = i32::from_le_bytes(self.input.array()?);
                    self.expires_at_ms = Some(i64::from(seconds) * 1000);
                }
                252 => self.expires_at_ms = Some(i64::from_le_bytes(self.input.array()?)),
                // The numbers of keys and of expiring keys in the database.
                251 => self.input.skip_numbers(2)?,
                250 => {
                    if let Some(item) = self.read_property()? {
                        return Ok(Some(item));
                    }
                }
                // How often, and how long ago, the next key was used.
                249 => self.input.skip(1)?,
                248 => self.input.skip_numbers(1)?,
                247 => {
                    // The module, the word "when" and its value, and the parts.
                    let id = self.input.number()?;
                    self.input.skip_numbers(2)?;
                    if let Some(data) = module::read_own_data(id, &mut self.input)? {
                        self.module_data = data;
                        return Ok(Some(Item::Skipped(MODULE_DATA)));
                    }
                }
                246 => return Err(RdbError::new(at, Damage::PreRelease("a function"))),
                245 => return self.library().map(Some),
                // A slot's number, its keys, and how many of them expire.
                244 => self.input.skip_numbers(3)?,
                243 if self.dialect == Dialect::Valkey => {
                    // The name of a migration and the ranges of slots that it brings.
                    self.input.skip_text()?;
                    for _ in 0..self.input.count()? {
                        self.input.skip_numbers(2)?;
                    }
                    return Err(RdbError::new(at, Damage::SlotMigration));
                }
                // Module metadata for the next key.
                243 => {
                    for _ in 0..self.input.count()? {
                        self.input.skip(4)?;
                        module::skip_parts(&mut self.input)?;
                    }
                    return Ok(Some(Item::Skipped(KEY_METADATA)));
                }
                242 if self.dialect == Dialect::Redis => self.decoder.template(&mut self.input)?,
                encoding => return self.key(at, encoding).map(Some),
            }
        }
    }

    /// Reads the value of the key that came last, and calls `each` with its elements.
    pub fn value<E: From<RdbError>>(
        &mut self,
        key: &Key,
        each: &mut dyn FnMut(Element<'_>) -> Result<(), E>,
    ) -> Result<Completeness, E> {
        match key.module_id {
            Some(id) => self.decoder.module_value(id, &mut self.input, each),
            None => self.decoder.value(key.encoding, &mut self.input, each),
        }
    }

    /// Checks that nothing follows the file in a source of known length, except the mark of a
    /// replication stream. Call it after the last item.
    pub fn expect_no_more(&mut self) -> Result<(), RdbError> {
        let (at, left) = (self.input.position(), self.input.left());
        let is_all = match left {
            0 => true,
            REPLICATION_MARK_BYTES => {
                let mark: [u8; REPLICATION_MARK_BYTES as usize] = self.input.array()?;
                mark.iter().all(u8::is_ascii_hexdigit)
            }
            _ => false,
        };
        match is_all {
            true => Ok(()),
            false => Err(RdbError::new(at, Damage::Trailing(left))),
        }
    }

    /// Reads an auxiliary field. Returns an item if the field is known to hold data.
    fn read_property(&mut self) -> Result<Option<Item>, RdbError> {
        let (mut name, mut value) = (Text::default(), Text::default());
        let (name, value) = (name.read(&mut self.input)?, value.read(&mut self.input)?);
        if self.properties.len() < PROPERTY_COUNT_MAX
            && name.len() + value.len() <= PROPERTY_BYTES_MAX
        {
            self.properties.insert(name.to_vec(), value.to_vec());
        }
        let time_ms = || std::str::from_utf8(value).ok()?.parse::<i64>().ok();
        let ignored = match name {
            b"keydb-subexpire-key" => {
                self.expiring_member = Some(value.to_vec());
                return Ok(None);
            }
            b"keydb-subexpire-when" => match self.expiring_member.take().zip(time_ms()) {
                Some((member, time_ms)) => {
                    self.member_expiry = (member, time_ms.max(1).cast_unsigned());
                    return Ok(Some(Item::Skipped(MEMBER_EXPIRY)));
                }
                None => return Ok(Some(Item::Skipped("damaged expiry of KeyDB"))),
            },
            b"search-index" => return Ok(Some(self.unread_data("a search index of Dragonfly"))),
            b"search-synonyms" => return Ok(Some(self.unread_data("synonyms of Dragonfly"))),
            b"lua" => "the cached Lua scripts, which clients load again after NOSCRIPT".to_owned(),
            _ if DESCRIPTIONS.iter().any(|it| it.as_bytes() == name) => return Ok(None),
            _ if self.ignored.len() >= PROPERTY_COUNT_MAX => {
                "further unknown auxiliary fields of the RDB file".to_owned()
            }
            _ => format!(
                "the unknown auxiliary field \"{}\" of the RDB file",
                name[..name.len().min(NAME_BYTES_SHOWN)].escape_ascii()
            ),
        };
        self.ignored.insert(ignored);
        Ok(None)
    }

    /// Returns the item for data outside of keys that nothing here can read.
    fn unread_data(&mut self, description: &str) -> Item {
        self.module_data = module::OwnData {
            description: description.to_owned(),
            indexes: None,
        };
        Item::Skipped(MODULE_DATA)
    }

    fn library(&mut self) -> Result<Item, RdbError> {
        let mut source = Text::default();
        source.read(&mut self.input)?;
        Ok(match source.is_too_long() {
            true => Item::Skipped("function library of more than 512 MiB"),
            false => Item::Library(source.bytes().to_vec()),
        })
    }

    fn database_number(&mut self) -> Result<u32, RdbError> {
        let at = self.input.position();
        let number = self.input.number()?;
        if number > DATABASE_MAX {
            return Err(RdbError::new(at, Damage::Database(number)));
        }
        Ok(number as u32)
    }

    fn key(&mut self, at: u64, encoding: u8) -> Result<Item, RdbError> {
        let Some(kind) = self.decoder.kind(encoding) else {
            // The offset of the type byte is more useful than that of the value.
            return Err(RdbError::new(at, self.unknown_item(encoding)));
        };
        let mut name = Text::default();
        name.read(&mut self.input)?;
        let module_id = (kind == Kind::Module).then(|| self.input.number());
        let module_id = module_id.transpose()?;
        let kind = match module_id {
            Some(id) if json::is_known(id) => Kind::Json,
            Some(id) if bloom::is_known(id) => Kind::Bloom,
            _ => kind,
        };
        let key = Key {
            database: self.database,
            name: name.bytes().to_vec(),
            expires_at_ms: self.expires_at_ms.take(),
            kind,
            encoding,
            module_id,
        };
        if name.is_too_long() {
            let _ = self.value::<RdbError>(&key, &mut |_| Ok(()))?;
            return Ok(Item::Skipped("key of more than 512 MiB"));
        }
        Ok(Item::Key(key))
    }

    /// Explains an item that begins with an unknown byte.
    fn unknown_item(&mut self, number: u8) -> Damage {
        let version = self.version;
        match number {
            6 => Damage::PreRelease("a module's value"),
            _ if !newer::is_newer(version) => Damage::UnknownType(number),
            OPCODE_MIN.. => Damage::NewerOpcode { number, version },
            _ => match Text::default().read(&mut self.input) {
                Ok(key) => Damage::NewerType(UnknownType { number, version }, key.to_vec()),
                Err(_) => Damage::UnknownType(number),
            },
        }
    }

    /// Compares the sum.
    fn end(&mut self) -> Result<(), RdbError> {
        if self.version >= VERSION_WITH_CHECKSUM {
            self.input.consume()?;
            let actual = self.input.sum();
            let at = self.input.position();
            let stored = u64::from_le_bytes(self.input.array()?);
            if stored != 0 && stored != actual {
                return Err(RdbError::new(at, Damage::Checksum { stored, actual }));
            }
            self.has_checksum = stored != 0;
        }
        self.input.consume()
    }
}

#[cfg(test)]
mod tests;
