//! RDB files, as Redis and Valkey write them: a strict reader that streams.
//!
//! A file has a header (`REDIS` and four version digits, or `VALKEY` and three), items, and a
//! checksum. An item's first byte marks it as a key of some type or as metadata, such as a database
//! number or an expiry. The `rdb` crate decodes values. Source: `rdb.c` and `rdb.h` of Redis and
//! Valkey; tried with files of versions 2 to 13.
//!
//! A dump that is imported is often the only copy, so everything is checked: a length never reserves more memory than
//! the file has bytes, the sum at the end is compared, and every error has an offset.

mod error;
mod input;

use std::io::Read;

use rdb::{Completeness, Decoder, Dialect, Element, Input as _, Kind, Text};

pub(crate) use self::error::{Damage, RdbError};
use self::input::Input;

/// The first version that has a checksum.
const VERSION_WITH_CHECKSUM: u32 = 5;
/// No Redis has been configured with more databases than fit this.
const DATABASE_MAX: u64 = i32::MAX as u64;
/// The length of the random marker after a file taken from a replication stream, as
/// `redis-cli --rdb -` writes it.
const REPLICATION_MARK_BYTES: u64 = 40;

/// An item of an RDB file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Item {
    /// A key. Its value comes next, and must be read: [`Reader::value`].
    Key(Key),
    /// An item that is skipped.
    Skipped(&'static str),
}

/// A key, without its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Key {
    /// Numbered database.
    pub(crate) database: u32,
    /// Name.
    pub(crate) name: Vec<u8>,
    /// When it expires, in milliseconds since 1970, if it does.
    pub(crate) expires_at_ms: Option<i64>,
    /// Type of its value.
    pub(crate) kind: Kind,
    /// The number by which the file names type and encoding.
    encoding: u8,
}

/// Reads a file once.
pub(crate) struct Reader<R> {
    input: Input<R>,
    dialect: Dialect,
    version: u32,
    database: u32,
    decoder: Decoder,
    has_checksum: bool,
}

impl<R: Read> Reader<R> {
    /// Reads the header of a source that has `length` bytes.
    pub(crate) fn new(source: R, length: u64) -> Result<Self, RdbError> {
        let mut input = Input::new(source, length);
        let not_rdb = || RdbError::new(0, Damage::NotRdb);
        let header: [u8; 9] = input.array().map_err(|_| not_rdb())?;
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
        if version == 0 || Dialect::of_version(version) != Some(dialect) {
            let at = (header.len() - digits.len()) as u64;
            return Err(RdbError::new(at, Damage::Version(version)));
        }
        Ok(Self {
            input,
            dialect,
            version,
            database: 0,
            decoder: Decoder::new(dialect),
            has_checksum: false,
        })
    }

    /// The file's version.
    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// Returns the number of bytes read.
    pub(crate) fn position(&self) -> u64 {
        self.input.position()
    }

    /// Returns true if the file had a checksum, once it is fully read. Redis omits it with
    /// `rdbchecksum no`.
    pub(crate) fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// The next item; `None` at the end, after the checksum was found right.
    pub(crate) fn next_item(&mut self) -> Result<Option<Item>, RdbError> {
        let mut expires_at_ms = None;
        loop {
            let at = self.input.position();
            match self.input.byte()? {
                255 => return self.end().map(|()| None),
                254 => self.database = self.database_number()?,
                // Seconds, then milliseconds since 1970.
                253 => {
                    let seconds = i32::from_le_bytes(self.input.array()?);
                    expires_at_ms = Some(i64::from(seconds) * 1000);
                }
                252 => expires_at_ms = Some(i64::from_le_bytes(self.input.array()?)),
                // The numbers of keys and of expiring keys in the database.
                251 => self.input.skip_numbers(2)?,
                250 => {
                    self.input.skip_text()?;
                    self.input.skip_text()?;
                }
                // How often, and how long ago, the next key was used.
                249 => self.input.skip(1)?,
                248 => self.input.skip_numbers(1)?,
                247 => {
                    // The module, the word "when" and its value, and the parts.
                    self.input.skip_numbers(3)?;
                    rdb::skip_module_parts(&mut self.input)?;
                    return Ok(Some(Item::Skipped("module data")));
                }
                246 => return Err(RdbError::new(at, Damage::PreRelease("a function"))),
                245 => {
                    self.input.skip_text()?;
                    return Ok(Some(Item::Skipped("function library")));
                }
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
                        rdb::skip_module_parts(&mut self.input)?;
                    }
                }
                242 if self.dialect == Dialect::Redis => self.decoder.template(&mut self.input)?,
                encoding => return self.key(at, encoding, expires_at_ms).map(Some),
            }
        }
    }

    /// Reads the value of the key that came last, and calls `each` with its elements.
    pub(crate) fn value<E: From<RdbError>>(
        &mut self,
        key: &Key,
        each: &mut dyn FnMut(Element<'_>) -> Result<(), E>,
    ) -> Result<Completeness, E> {
        self.decoder.value(key.encoding, &mut self.input, each)
    }

    fn database_number(&mut self) -> Result<u32, RdbError> {
        let at = self.input.position();
        let number = self.input.number()?;
        if number > DATABASE_MAX {
            return Err(RdbError::new(at, Damage::Database(number)));
        }
        Ok(number as u32)
    }

    fn key(&mut self, at: u64, encoding: u8, expires_at_ms: Option<i64>) -> Result<Item, RdbError> {
        let Some(kind) = self.decoder.kind(encoding) else {
            // The offset of the type byte is more useful than that of the value.
            return Err(RdbError::new(
                at,
                match encoding {
                    6 => Damage::PreRelease("a module's value"),
                    _ => Damage::UnknownType(encoding),
                },
            ));
        };
        let mut name = Text::default();
        name.read(&mut self.input)?;
        let key = Key {
            database: self.database,
            name: name.bytes().to_vec(),
            expires_at_ms,
            kind,
            encoding,
        };
        if name.is_too_long() {
            let _ = self.value::<RdbError>(&key, &mut |_| Ok(()))?;
            return Ok(Item::Skipped("key of more than 512 MiB"));
        }
        Ok(Item::Key(key))
    }

    /// Compares the sum and looks whether this is all.
    fn end(&mut self) -> Result<(), RdbError> {
        if self.version >= VERSION_WITH_CHECKSUM {
            let actual = self.input.sum();
            let at = self.input.position();
            let stored = u64::from_le_bytes(self.input.array()?);
            if stored != 0 && stored != actual {
                return Err(RdbError::new(at, Damage::Checksum { stored, actual }));
            }
            self.has_checksum = stored != 0;
        }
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
}

#[cfg(test)]
mod tests;
