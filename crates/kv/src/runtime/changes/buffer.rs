//! Holds recorded commands in RESP, and adds SELECT, MULTI and EXEC.

use resp::{Encoder, Protocol, encode_request};
use thiserror::Error;

use super::large::LargeChange;
use crate::data::values::json::Json;

/// The default limit on recorded changes that are not taken yet.
pub const CHANGES_BYTES_MAX: usize = 256 << 20;

/// At least the bytes that RESP adds to a word, or to a list of words.
const FRAME_BYTES: usize = 16;

/// The capacity that the buffer of a unit keeps for the next one.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// The recorded changes have outgrown their limit, and are dropped. Every replica needs a full copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the changes for replicas of Redis have outgrown their buffer")]
pub struct ChangesLost;

/// A part of the recorded changes.
#[derive(Debug)]
pub enum ChangePart {
    /// Whole commands, in RESP.
    Commands(Vec<u8>),
    Large(Box<LargeChange>),
}

/// The commands of finished units, and those of the running unit.
#[derive(Debug)]
pub(super) struct Buffer {
    /// The changes of finished units, up to the last large value.
    parts: Vec<ChangePart>,
    parts_bytes: usize,
    /// The later commands of finished units.
    released: Vec<u8>,
    /// The database that a replica has selected after `released`.
    selected: Option<u8>,
    /// A finished unit did not fit. Later units are dropped too, until the caller learns of it.
    is_lost: bool,
    /// A command of `released` needs a module.
    has_module: bool,
    /// The commands that were taken last need a module.
    has_taken_module: bool,
    /// The commands of the running unit, without its first SELECT.
    pending: Vec<u8>,
    /// The large values of the running unit, each with its offset in `pending`.
    large: Vec<(usize, LargeChange)>,
    unit: Progress,
    /// The length of `pending` and the unit's progress when its journal began.
    mark: (usize, Progress),
    /// The first hash whose fields have expiries that were left out. Only its first bytes are kept.
    omitted_times: Option<Vec<u8>>,
    /// The limit on the changes of finished units and of the running one together.
    bytes_max: usize,
}

/// The facts about the commands of the running unit.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    command_count: usize,
    large_count: usize,
    large_bytes: usize,
    first_database: u8,
    last_database: u8,
    /// A command did not fit. That does no harm if the unit is undone.
    is_lost: bool,
    /// A command needs the module for JSON or for Bloom filters.
    has_module: bool,
}

impl Buffer {
    pub(super) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    pub(super) fn omit_times(&mut self, key: &[u8]) {
        let name = || key.iter().copied().take(100).collect();
        self.omitted_times.get_or_insert_with(name);
    }

    pub(super) fn omitted_times(&self) -> Option<&[u8]> {
        self.omitted_times.as_deref()
    }

    pub(super) fn has_taken_module(&self) -> bool {
        self.has_taken_module
    }

    /// Adds a command to the running unit.
    pub(super) fn push(&mut self, database: u8, words: &[&[u8]]) {
        if self.begin_command(database, words, &[]) {
            encode_request(&mut self.pending, words);
        }
    }

    /// Adds a command that ends with the texts of some values. It prints them into the buffer.
    pub(super) fn push_json(&mut self, database: u8, head: &[&[u8]], values: &[Json]) {
        // Measuring reads the values, so a lost unit skips it.
        if !self.admit(0) {
            return;
        }
        let lengths = Vec::from_iter(values.iter().map(Json::text_length));
        if !self.begin_command(database, head, &lengths) {
            return;
        }
        let mut out = Encoder::new(&mut self.pending, Protocol::Resp2);
        out.array(head.len() + values.len());
        head.iter().for_each(|word| out.bulk(word));
        for (value, length) in values.iter().zip(lengths) {
            out.begin_bulk(length);
            value.write_text(&mut |part| out.raw(part));
            out.end_bulk();
        }
    }

    /// Returns true if `bytes` more fit. Otherwise the unit is lost.
    pub(super) fn admit(&mut self, bytes: usize) -> bool {
        let used = self.byte_count();
        self.unit.is_lost |= self.is_lost || used.saturating_add(bytes) > self.bytes_max;
        !self.unit.is_lost
    }

    /// Adds the commands of a large value, in the database of the last command.
    pub(super) fn push_large(&mut self, large: LargeChange) {
        let bytes = large.byte_count() + size_of::<LargeChange>();
        if self.admit(bytes) {
            self.unit.large_count += 1;
            self.unit.has_module |= large.needs_module();
            self.unit.large_bytes += bytes;
            self.large.push((self.pending.len(), large));
        }
    }

    fn byte_count(&self) -> usize {
        self.parts_bytes + self.released.len() + self.pending.len() + self.unit.large_bytes
    }

    pub(super) fn mark(&mut self) {
        self.mark = (self.pending.len(), self.unit);
    }

    /// Drops the commands since [`Buffer::mark`].
    pub(super) fn roll_back(&mut self) {
        self.pending.truncate(self.mark.0);
        self.unit = self.mark.1;
        self.large.truncate(self.unit.large_count);
    }

    /// Ends the running unit. Several commands become a transaction, so that no reader sees a part.
    pub(super) fn release(&mut self) {
        let unit = std::mem::take(&mut self.unit);
        if unit.is_lost {
            (self.is_lost, self.released, self.selected) = (true, Vec::new(), None);
            (self.parts, self.parts_bytes, self.large) = (Vec::new(), 0, Vec::new());
        } else if unit.command_count > 0 {
            if self.selected != Some(unit.first_database) {
                select(unit.first_database, &mut self.released);
            }
            self.selected = Some(unit.last_database);
            self.has_module |= unit.has_module;
            if unit.command_count + unit.large_count > 1 {
                encode_request(&mut self.released, &["MULTI"]);
                encode_request(&mut self.pending, &["EXEC"]);
            }
            let mut start = 0;
            for (end, large) in std::mem::take(&mut self.large) {
                self.released.extend_from_slice(&self.pending[start..end]);
                self.parts_bytes += self.released.len();
                let before = ChangePart::Commands(std::mem::take(&mut self.released));
                self.parts
                    .extend([before, ChangePart::Large(Box::new(large))]);
                start = end;
            }
            self.parts_bytes += unit.large_bytes;
            self.released.extend_from_slice(&self.pending[start..]);
        }
        self.pending.clear();
        self.pending.shrink_to(KEPT_BYTES_MAX);
    }

    /// Returns the commands of all finished units.
    pub(super) fn take(&mut self) -> Result<Vec<ChangePart>, ChangesLost> {
        self.has_taken_module = std::mem::take(&mut self.has_module);
        if !self.released.is_empty() {
            let last = std::mem::take(&mut self.released);
            self.parts.push(ChangePart::Commands(last));
        }
        self.parts_bytes = 0;
        match std::mem::take(&mut self.is_lost) {
            true => Err(ChangesLost),
            false => Ok(std::mem::take(&mut self.parts)),
        }
    }

    /// Makes the next unit begin with SELECT.
    pub(super) fn forget_selection(&mut self) {
        self.selected = None;
    }

    pub(super) fn clear(&mut self) {
        *self = Buffer {
            bytes_max: self.bytes_max,
            ..Buffer::default()
        };
    }

    /// Counts a command of `words`, and of more words with these lengths. Returns true if it fits.
    fn begin_command(&mut self, database: u8, words: &[&[u8]], lengths: &[usize]) -> bool {
        let lengths = (words.iter().map(|word| word.len())).chain(lengths.iter().copied());
        if !self.admit(lengths.map(|length| length + FRAME_BYTES).sum()) {
            return false;
        }
        if self.unit.command_count == 0 {
            self.unit.first_database = database;
        } else if self.unit.last_database != database {
            select(database, &mut self.pending);
        }
        self.unit.last_database = database;
        self.unit.command_count += 1;
        self.unit.has_module |= needs_module(words);
        true
    }
}

impl Default for Buffer {
    fn default() -> Self {
        Buffer {
            parts: Vec::new(),
            parts_bytes: 0,
            released: Vec::new(),
            selected: None,
            is_lost: false,
            has_module: false,
            has_taken_module: false,
            pending: Vec::new(),
            large: Vec::new(),
            unit: Progress::default(),
            mark: Default::default(),
            omitted_times: None,
            bytes_max: CHANGES_BYTES_MAX,
        }
    }
}

fn needs_module(words: &[&[u8]]) -> bool {
    match words {
        [name, _, _, payload, ..] if name.eq_ignore_ascii_case(b"restore") => {
            rdb::json::is_document(payload) || rdb::bloom::is_filter(payload)
        }
        [name, ..] => [&b"json."[..], b"bf."].iter().any(|prefix| {
            let start = name.get(..prefix.len());
            start.is_some_and(|it| it.eq_ignore_ascii_case(prefix))
        }),
        [] => false,
    }
}

fn select(database: u8, out: &mut Vec<u8>) {
    encode_request(out, &["SELECT", itoa::Buffer::new().format(database)]);
}
