//! The encoding of one block, both directions.

use std::borrow::Cow;
use std::num::NonZeroU64;

use super::loader::LoadError;
use crate::data::{
    Compressor, Entry, EntryRef, INPUT_BYTES_MAX, Key, MalformedPiece, Pool, Value, ValueDecoder,
    decompress,
};
use crate::system::TRANSIT_DATABASE;

/// A block is closed once it reaches this size. It can exceed it by one piece, or in encoding 1 by
/// one entry.
pub const BLOCK_BYTES_TARGET: usize = 64 << 10;

pub(super) const HEADER_BYTES: usize = 8;

/// The offset of the header's compression byte.
const COMPRESSION_AT: usize = 2;
const COMPRESSION_NONE: u8 = 0;
const COMPRESSION_LZ4: u8 = 1;

/// The flag of a block that begins with the rest of an entry.
const BLOCK_CONTINUES: u8 = 1;

/// The flag of an entry that expires.
const ENTRY_EXPIRES: u8 = 1;

/// The bit in a piece's length that announces another piece.
const MORE_FOLLOWS: u32 = 1 << 31;

/// The kind of strings that are integers. Encoding 1 gives no length to their eight bytes.
const KIND_INTEGER: u8 = 1;

/// The version of the block encoding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Encoding {
    /// Each entry is in one block, strings only.
    One = 1,
    /// An entry may continue in the next block.
    Two = 2,
    /// The data may exceed the memory.
    Three = 3,
    /// The block has a part of the record of deletions, instead of entries.
    Four = 4,
}

impl Encoding {
    /// The newest encoding that this release reads.
    pub(super) const NEWEST: Encoding = Encoding::Four;

    /// The encoding that all members of a cluster at this feature level can read.
    pub(crate) fn of_level(feature_level: u32, spills: bool) -> Self {
        match feature_level {
            ..2 => Encoding::One,
            levels::SPILL.. if spills => Encoding::Three,
            _ => Encoding::Two,
        }
    }
}

/// A block that is being written.
#[derive(Debug)]
pub(super) struct BlockWriter {
    encoding: Encoding,
    bytes: Vec<u8>,
    /// The number of entries that begin in this block.
    entry_count: u32,
}

impl BlockWriter {
    /// Starts a block. `continues` is true if it begins with the rest of the previous block's entry.
    pub(super) fn new(encoding: Encoding, database: u8, continues: bool) -> Self {
        let mut bytes = Vec::with_capacity(BLOCK_BYTES_TARGET + (BLOCK_BYTES_TARGET / 16));
        let flags = if continues { BLOCK_CONTINUES } else { 0 };
        bytes.extend([encoding as u8, database, COMPRESSION_NONE, flags]);
        bytes.extend(0_u32.to_le_bytes());
        BlockWriter {
            encoding,
            bytes,
            entry_count: 0,
        }
    }

    /// Adds an entry, or the rest of it from `mark` on. Returns the mark of what is left for the next block.
    pub(super) fn push(&mut self, entry: EntryRef<'_>, mark: Option<u64>) -> Option<u64> {
        if let (Some(cold), None) = (entry.value.cold(), mark)
            && cold.with_piece(|piece| self.push_whole(entry, cold.kind(), piece))
        {
            return None;
        }
        let value = entry.value.unpack();
        if mark.is_none() {
            self.begin_entry(entry, value.kind());
        }
        let mut mark = mark.unwrap_or(0);
        loop {
            let bytes_max = match self.encoding {
                Encoding::One => usize::MAX,
                _ => BLOCK_BYTES_TARGET.saturating_sub(self.bytes.len()).max(1),
            };
            mark = self.push_piece(&value, mark, bytes_max)?;
            if self.is_full() {
                return Some(mark);
            }
        }
    }

    /// Adds an entry whose value is encoded already. Returns false if [`BlockWriter::push`] might cut it.
    fn push_whole(&mut self, entry: EntryRef<'_>, kind: u8, piece: &[u8]) -> bool {
        const HEADS_BYTES_MAX: usize = 32;
        let fits =
            self.bytes.len() + HEADS_BYTES_MAX + entry.key.len() + piece.len() < BLOCK_BYTES_TARGET;
        if fits {
            self.begin_entry(entry, kind);
            self.bytes.extend((piece.len() as u32).to_le_bytes());
            self.bytes.extend_from_slice(piece);
        }
        fits
    }

    fn begin_entry(&mut self, entry: EntryRef<'_>, kind: u8) {
        let expire_at = entry.expire_at();
        let flags = expire_at.map_or(0, |_| ENTRY_EXPIRES);
        self.bytes.extend([kind, flags]);
        self.bytes.extend(entry.version.to_le_bytes());
        if let Some(expire_at) = expire_at {
            self.bytes.extend(expire_at.to_le_bytes());
        }
        // Keys have at most 512 MiB, the longest that a request can carry.
        self.bytes.extend((entry.key.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(entry.key);
        self.entry_count += 1;
    }

    /// Appends a length-prefixed piece. Returns the mark of the next piece, if any.
    fn push_piece(&mut self, value: &Value, mark: u64, bytes_max: usize) -> Option<u64> {
        if self.encoding == Encoding::One && value.kind() == KIND_INTEGER {
            return value.encode(mark, bytes_max, &mut self.bytes);
        }
        let length_at = self.bytes.len();
        self.bytes.extend([0; 4]);
        let next = value.encode(mark, bytes_max, &mut self.bytes);
        let more = if next.is_some() { MORE_FOLLOWS } else { 0 };
        // No element of a value is longer than 512 MiB, and a piece exceeds `bytes_max` by one at most.
        let length = (self.bytes.len() - length_at - 4) as u32;
        self.bytes[length_at..length_at + 4].copy_from_slice(&(length | more).to_le_bytes());
        next
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= BLOCK_BYTES_TARGET
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.len() == HEADER_BYTES
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.bytes[4..8].copy_from_slice(&self.entry_count.to_le_bytes());
        self.bytes
    }
}

/// Makes the block for a part of the record of deletions.
pub(super) fn block_of_deletions(part: &[u8]) -> Vec<u8> {
    [&header_of_deletions(COMPRESSION_NONE), part].concat()
}

fn header_of_deletions(compression: u8) -> [u8; HEADER_BYTES] {
    let version = Encoding::Four as u8;
    [version, TRANSIT_DATABASE, compression, 0, 0, 0, 0, 0]
}

/// Compresses the entries of a finished block, if they shrink.
pub(super) fn compress(block: &mut Vec<u8>, compressor: &mut Compressor) {
    if let Some(compressed) = compressor.compress(&block[HEADER_BYTES..]) {
        block[COMPRESSION_AT] = COMPRESSION_LZ4;
        block.truncate(HEADER_BYTES);
        block.extend_from_slice(&compressed);
    }
}

/// A block whose keys and values are in memory, but not yet in a store.
///
/// Decoding needs no other block, so threads can share it.
#[derive(Debug)]
pub struct DecodedBlock {
    pub(super) database: u8,
    pub(super) spills: bool,
    pub(super) continuation: Option<Continuation>,
    /// The entries that begin and end in this block.
    pub(super) entries: Vec<Entry>,
    /// The entry that begins in this block and continues in the next.
    pub(super) open: Option<OpenEntry>,
    /// An encoded part of the record of deletions. The block then has nothing else.
    pub(super) deletions: Option<Vec<u8>>,
    uncompressed_bytes: usize,
}

impl DecodedBlock {
    /// Decompresses and decodes a block.
    pub fn new(block: &[u8]) -> Result<Self, LoadError> {
        let (header, body) = block
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or(LoadError::Malformed)?;
        let [version, database, compression, flags, count @ ..] = *header;
        let known = Encoding::NEWEST as u8;
        if version > known {
            return Err(LoadError::NewerVersion { version, known });
        }
        let is_first_encoding = version == Encoding::One as u8;
        if version == 0 || (is_first_encoding && (compression, flags) != (COMPRESSION_NONE, 0)) {
            return Err(LoadError::Malformed);
        }
        let body: Cow<'_, [u8]> = match compression {
            COMPRESSION_NONE => body.into(),
            COMPRESSION_LZ4 => decompress(body, INPUT_BYTES_MAX)
                .ok_or(LoadError::Malformed)?
                .into(),
            _ => return Err(LoadError::UnknownCompression { compression }),
        };
        let has_deletions = version == Encoding::Four as u8;
        if has_deletions && *header != header_of_deletions(compression) {
            return Err(LoadError::Malformed);
        }
        let mut reader = BlockReader {
            is_first_encoding,
            rest: if has_deletions { &[] } else { &body },
            entries_left: u32::from_le_bytes(count),
            open: None,
        };
        let continuation = match flags {
            0 => None,
            BLOCK_CONTINUES => Some(reader.take_continuation()?),
            _ => return Err(LoadError::Malformed),
        };
        // The pool is the loader's, which shares these entries later.
        let (mut entries, mut closed) = (Vec::new(), Pool::default());
        while reader.entries_left > 0 {
            let entry = reader.begin_entry()?;
            entries.extend(reader.finish_entry(entry, &mut closed)?);
        }
        if !reader.rest.is_empty() {
            return Err(LoadError::Malformed);
        }
        Ok(DecodedBlock {
            database,
            spills: version == Encoding::Three as u8,
            continuation,
            entries,
            open: reader.open,
            deletions: has_deletions.then(|| body.to_vec()),
            uncompressed_bytes: HEADER_BYTES + body.len(),
        })
    }

    /// Returns the size that a block announces for itself before compression. It is not checked.
    pub fn announced_bytes(block: &[u8]) -> usize {
        let length = block.get(HEADER_BYTES..).and_then(<[u8]>::first_chunk);
        match length {
            Some(length) if block[COMPRESSION_AT] == COMPRESSION_LZ4 => {
                HEADER_BYTES + INPUT_BYTES_MAX.min(u32::from_le_bytes(*length) as usize)
            }
            _ => block.len(),
        }
    }

    /// Returns the size of the block before compression.
    pub fn uncompressed_bytes(&self) -> usize {
        self.uncompressed_bytes
    }
}

/// The encoded pieces that continue the previous block's last entry.
#[derive(Debug)]
pub(super) struct Continuation {
    pieces: Vec<u8>,
    /// False if the entry goes on in the next block.
    pub(super) is_last: bool,
}

/// An entry whose value continues in the next block.
#[derive(Debug)]
pub(super) struct OpenEntry {
    key: Key,
    version: u64,
    expire_at: Option<NonZeroU64>,
    kind: u8,
    value: ValueDecoder,
}

impl OpenEntry {
    /// Adds the pieces from the start of the next block. Returns the entry if they complete it, and
    /// otherwise stores it in `open`.
    pub(super) fn resume(
        self,
        continuation: &Continuation,
        open: &mut Option<OpenEntry>,
        pool: &mut Pool,
    ) -> Result<Option<Entry>, LoadError> {
        let mut reader = BlockReader {
            is_first_encoding: false,
            rest: &continuation.pieces,
            entries_left: 0,
            open: None,
        };
        let entry = reader.finish_entry(self, pool)?;
        *open = reader.open;
        Ok(entry)
    }
}

/// Reads the entries of an uncompressed block.
struct BlockReader<'a> {
    is_first_encoding: bool,
    rest: &'a [u8],
    entries_left: u32,
    /// The last entry, if it continues in the next block.
    open: Option<OpenEntry>,
}

impl<'a> BlockReader<'a> {
    /// Takes the pieces that belong to the previous block's last entry, without decoding them.
    fn take_continuation(&mut self) -> Result<Continuation, LoadError> {
        let start = self.rest;
        loop {
            let length = self.take_u32()?;
            self.take_bytes(length & !MORE_FOLLOWS)?;
            let is_last = length & MORE_FOLLOWS == 0;
            if is_last || self.rest.is_empty() {
                let pieces = start[..start.len() - self.rest.len()].to_vec();
                return Ok(Continuation { pieces, is_last });
            }
        }
    }

    fn begin_entry(&mut self) -> Result<OpenEntry, LoadError> {
        self.entries_left -= 1;
        let [kind, flags] = self.take_array()?;
        let version = self.take_u64()?;
        let expire_at = match flags {
            0 => None,
            ENTRY_EXPIRES => Some(NonZeroU64::new(self.take_u64()?).ok_or(LoadError::Malformed)?),
            _ => return Err(LoadError::Malformed),
        };
        let length = self.take_u32()?;
        let key = Key::new(self.take_bytes(length)?);
        let value = ValueDecoder::new(kind).ok_or(LoadError::UnknownType { kind })?;
        Ok(OpenEntry {
            key,
            version,
            expire_at,
            kind,
            value,
        })
    }

    /// Reads the pieces that are left of an entry. `None` if there are more in the next block.
    fn finish_entry(
        &mut self,
        mut entry: OpenEntry,
        pool: &mut Pool,
    ) -> Result<Option<Entry>, LoadError> {
        let malformed = |_: MalformedPiece| LoadError::Malformed;
        let is_bare = self.is_first_encoding && entry.kind == KIND_INTEGER;
        loop {
            let length = if is_bare { 8 } else { self.take_u32()? };
            let follows = !self.is_first_encoding && length & MORE_FOLLOWS != 0;
            let more = if follows { MORE_FOLLOWS } else { 0 };
            let piece = self.take_bytes(length ^ more)?;
            if !follows {
                return Ok(Some(Entry {
                    key: entry.key,
                    value: entry.value.finish(piece, pool).map_err(malformed)?.into(),
                    version: entry.version,
                    expire_at: entry.expire_at,
                }));
            }
            entry.value.piece(piece).map_err(malformed)?;
            entry.value.share(pool);
            if self.rest.is_empty() && self.entries_left == 0 {
                self.open = Some(entry);
                return Ok(None);
            }
        }
    }

    fn take_bytes(&mut self, length: u32) -> Result<&'a [u8], LoadError> {
        let split = self.rest.split_at_checked(length as usize);
        let (bytes, rest) = split.ok_or(LoadError::Malformed)?;
        self.rest = rest;
        Ok(bytes)
    }

    fn take_u32(&mut self) -> Result<u32, LoadError> {
        self.take_array().map(u32::from_le_bytes)
    }

    fn take_u64(&mut self) -> Result<u64, LoadError> {
        self.take_array().map(u64::from_le_bytes)
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], LoadError> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(LoadError::Malformed)?;
        self.rest = rest;
        Ok(*bytes)
    }
}
