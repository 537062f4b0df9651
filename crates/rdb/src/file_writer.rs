//! Writes a whole RDB file in pieces, so that a value of any size needs little memory.
//!
//! The format puts each count before its elements. So the caller passes the counts, and a sink never
//! has to go back.

mod stream;

use std::ops::ControlFlow;

use crate::crc64::crc64;
use crate::json;
use crate::module::{self, part};
use crate::target::Target;
use crate::writer::{self, push_length, push_text};

pub use self::stream::{ConsumerHead, GroupHead, PendingEntry};

/// The size at which a piece goes to the sink. No piece is much larger.
const PIECE_BYTES: usize = 256 << 10;

/// Texts above this length are copied in parts.
const SHORT_TEXT_BYTES_MAX: usize = 1 << 10;

/// The bytes that begin the parts of a file.
mod opcode {
    pub(super) const LIBRARY: u8 = 245;
    pub(super) const AUXILIARY: u8 = 250;
    pub(super) const SIZES: u8 = 251;
    pub(super) const EXPIRY_MS: u8 = 252;
    pub(super) const DATABASE: u8 = 254;
    pub(super) const END: u8 = 255;
}

/// The bytes that name the encodings of values.
mod encoding {
    pub(super) const STRING: u8 = 0;
    pub(super) const LIST: u8 = 1;
    pub(super) const SET: u8 = 2;
    pub(super) const HASH: u8 = 4;
    pub(super) const SORTED_SET: u8 = 5;
    pub(super) const STREAM: u8 = 19;
    pub(super) const STREAM_WITH_ACTIVE_TIMES: u8 = 21;
    pub(super) const VALKEY_HASH_WITH_TIMES: u8 = 22;
    pub(super) const REDIS_HASH_WITH_TIMES: u8 = 24;
    pub(super) const WHOLE_STREAM: u8 = 27;
}

/// Takes the pieces of a file in order. After a break it gets no more.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>;

/// The name of a key and its expiry.
#[derive(Clone, Copy, Debug)]
pub struct KeyHead<'a> {
    pub name: &'a [u8],
    pub expires_at_ms: Option<u64>,
}

/// Writes libraries, then each database and its keys, and then [`FileWriter::finish`].
///
/// Each count must equal the number of elements that come with it.
pub struct FileWriter<'a> {
    target: Target,
    sink: Sink<'a>,
    is_stopped: bool,
    /// The encoding of the last value.
    encoding: u8,
    /// The next piece.
    out: Vec<u8>,
    /// The checksum of the earlier pieces.
    sum: u64,
    /// The version of the format that a DUMP payload needs. `None` for a file.
    payload_version: Option<u16>,
}

impl<'a> FileWriter<'a> {
    /// Begins a file that holds the state at `time_ms`.
    pub fn new(target: Target, time_ms: u64, sink: Sink<'a>) -> Self {
        let mut out = target.magic().to_vec();
        out.push(opcode::AUXILIARY);
        push_text(b"ctime", &mut out);
        push_text((time_ms / 1_000).to_string().as_bytes(), &mut out);
        FileWriter {
            target,
            sink,
            is_stopped: false,
            encoding: encoding::STRING,
            out,
            sum: 0,
            payload_version: None,
        }
    }

    /// Begins a DUMP payload instead of a file. It takes one value, and leaves out its key.
    pub fn payload(sink: Sink<'a>) -> Self {
        FileWriter {
            target: Target::Redis74,
            sink,
            is_stopped: false,
            encoding: encoding::STRING,
            out: Vec::new(),
            sum: 0,
            payload_version: Some(writer::VERSION),
        }
    }

    /// Writes the source of a function library.
    pub fn library(&mut self, source: &[u8]) {
        self.out.push(opcode::LIBRARY);
        self.text(source);
    }

    /// Selects the database of the following keys. The counts only help a reader to size its tables.
    pub fn database(&mut self, number: u8, key_count: u64, expiry_count: u64) {
        self.out.push(opcode::DATABASE);
        self.number(number.into());
        self.out.push(opcode::SIZES);
        self.number(key_count);
        self.number(expiry_count);
    }

    /// Begins a string of `length` bytes, which [`FileWriter::extend`] must supply.
    pub fn string(&mut self, key: KeyHead<'_>, length: usize) {
        self.key(key, encoding::STRING, length);
    }

    /// Appends bytes as they are.
    pub fn extend(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(PIECE_BYTES / 4) {
            self.out.extend_from_slice(part);
            self.send_full_piece();
        }
    }

    pub fn list<'e>(
        &mut self,
        key: KeyHead<'_>,
        count: usize,
        items: impl Iterator<Item = &'e [u8]>,
    ) {
        self.key(key, encoding::LIST, count);
        items.for_each(|item| self.text(item));
    }

    /// Adds an item that [`FileWriter::list`] has counted and not written.
    pub fn item(&mut self, item: &[u8]) {
        self.text(item);
    }

    pub fn set(
        &mut self,
        key: KeyHead<'_>,
        count: usize,
        members: impl Iterator<Item = impl AsRef<[u8]>>,
    ) {
        self.key(key, encoding::SET, count);
        members.for_each(|member| self.text(member.as_ref()));
    }

    /// Writes a sorted set. Redis loads it fastest if the greatest member comes first.
    pub fn sorted_set<'e>(
        &mut self,
        key: KeyHead<'_>,
        count: usize,
        members: impl Iterator<Item = (&'e [u8], f64)>,
    ) {
        self.key(key, encoding::SORTED_SET, count);
        for (member, score) in members {
            self.text(member);
            self.out.extend(score.to_le_bytes());
        }
    }

    /// Writes a hash from its names, values and expiries. `first_expiry_ms` is the earliest of these.
    /// A target without [`Target::has_field_expiries`] gets fields that never expire.
    pub fn hash<'e>(
        &mut self,
        key: KeyHead<'_>,
        count: usize,
        first_expiry_ms: Option<u64>,
        fields: impl Iterator<Item = (&'e [u8], &'e [u8], Option<u64>)>,
    ) {
        match (self.target, first_expiry_ms) {
            (Target::Redis74, Some(first_ms)) => {
                self.name(key, encoding::REDIS_HASH_WITH_TIMES);
                self.out.extend(first_ms.to_le_bytes());
                self.number(count as u64);
                for (name, value, expiry_ms) in fields {
                    self.number(expiry_ms.map_or(0, |ms| ms.saturating_sub(first_ms) + 1));
                    self.text(name);
                    self.text(value);
                }
            }
            (Target::Valkey9, Some(_)) => {
                self.key(key, encoding::VALKEY_HASH_WITH_TIMES, count);
                for (name, value, expiry_ms) in fields {
                    self.text(name);
                    self.text(value);
                    self.optional_time(expiry_ms);
                }
            }
            _ => {
                self.key(key, encoding::HASH, count);
                for (name, value, _) in fields {
                    self.text(name);
                    self.text(value);
                }
            }
        }
    }

    /// Writes a JSON document from its text. Only a server with a JSON module loads the file then.
    pub fn json(&mut self, key: KeyHead<'_>, text: &[u8]) {
        self.json_in_parts(key, text.len(), |file| file.extend(text));
    }

    /// Writes a JSON document whose text has `length` bytes. `supply` must pass them to
    /// [`FileWriter::extend`].
    pub fn json_in_parts(
        &mut self,
        key: KeyHead<'_>,
        length: usize,
        supply: impl FnOnce(&mut Self),
    ) {
        self.name(key, module::ENCODING);
        self.extend(&json::head(true)[1..]);
        self.number(length as u64);
        supply(self);
        self.out.push(part::END);
    }

    /// Begins a module's value, whose id and parts [`FileWriter::extend`] must supply.
    pub fn module(&mut self, key: KeyHead<'_>) {
        self.name(key, module::ENCODING);
    }

    /// Ends the file with its checksum. Breaks if the sink has refused any piece.
    pub fn finish(mut self) -> ControlFlow<()> {
        match self.payload_version {
            Some(version) => self.out.extend(version.to_le_bytes()),
            None => self.out.push(opcode::END),
        }
        let sum = crc64(self.sum, &self.out);
        self.out.extend(sum.to_le_bytes());
        self.status()?;
        (self.sink)(&self.out)
    }

    /// Breaks if the sink has refused a piece. The writer then discards all further bytes.
    pub fn status(&self) -> ControlFlow<()> {
        match self.is_stopped {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    /// Writes a key and the count that begins its value.
    fn key(&mut self, key: KeyHead<'_>, encoding: u8, count: usize) {
        self.name(key, encoding);
        self.number(count as u64);
    }

    fn name(&mut self, key: KeyHead<'_>, encoding: u8) {
        self.encoding = encoding;
        if let Some(version) = &mut self.payload_version {
            *version = match encoding {
                encoding::REDIS_HASH_WITH_TIMES => writer::VERSION_WITH_TIMES,
                encoding::WHOLE_STREAM => writer::VERSION_WITH_RELEASED,
                _ => writer::VERSION,
            };
            return self.out.push(encoding);
        }
        if let Some(time_ms) = key.expires_at_ms {
            self.out.push(opcode::EXPIRY_MS);
            self.out.extend(time_ms.to_le_bytes());
        }
        self.out.push(encoding);
        self.text(key.name);
    }

    fn text(&mut self, text: &[u8]) {
        if text.len() <= SHORT_TEXT_BYTES_MAX {
            push_text(text, &mut self.out);
            self.send_full_piece();
        } else {
            self.bytes(text);
        }
    }

    /// Writes a length and that many bytes, never as an integer.
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.extend(bytes);
    }

    fn number(&mut self, number: u64) {
        push_length(number, &mut self.out);
    }

    /// Writes a time, or -1 for none.
    fn optional_time(&mut self, time_ms: Option<u64>) {
        self.out.extend(time_ms.unwrap_or(u64::MAX).to_le_bytes());
    }

    fn send_full_piece(&mut self) {
        if self.out.len() < PIECE_BYTES {
            return;
        }
        if !self.is_stopped {
            self.sum = crc64(self.sum, &self.out);
            self.is_stopped = (self.sink)(&self.out).is_break();
        }
        self.out.clear();
    }
}
