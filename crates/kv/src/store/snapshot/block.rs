//! The encoding of one block, both directions.

use std::borrow::Cow;
use std::num::NonZeroU64;

use super::loader::LoadError;
use crate::data::values::piece::{Excerpt, Output as _};
use crate::data::{
    Compressor, Entry, EntryRef, INPUT_BYTES_MAX, Key, MalformedPiece, Pool, Value, ValueDecoder,
    decompress,
};
use crate::system::TRANSIT_DATABASE;

/// A block is closed once it reaches this size. It can exceed it by one piece, or in encoding 1 by
/// one entry.
pub const BLOCK_BYTES_TARGET: usize = 64 << 10;

/// A longer piece is cut into fragments of this size, from [`levels::LONG_ELEMENTS`] on.
const FRAGMENT_BYTES: usize = 1 << 20;

/// A fragment makes a reader reserve at most this multiple of its bytes, whatever length it announces.
const RESERVED_FACTOR: usize = 1 << 10;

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
    /// The block has a fragment of a long piece, and nothing else.
    Five = 5,
}

impl Encoding {
    /// The newest encoding that this release reads.
    pub(super) const NEWEST: Encoding = Encoding::Five;

    /// The encoding that all members of a cluster at this feature level can read.
    pub(crate) fn of_level(feature_level: u32, spills: bool) -> Self {
        match feature_level {
            ..2 => Encoding::One,
            levels::SPILL.. if spills => Encoding::Three,
            _ => Encoding::Two,
        }
    }
}

/// The position at which an entry continues in the next block.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Mark {
    /// The type's own mark of the next piece.
    pub(super) piece: u64,
    /// Exists if that piece goes into fragments.
    pub(super) cut: Option<Cut>,
}

/// The progress of a long piece. It is encoded again for each fragment, so no block holds its element whole.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cut {
    /// The limit with which the piece is encoded.
    bytes_max: usize,
    pub(super) length: usize,
    /// The bytes in earlier fragments.
    offset: usize,
}

/// A block that is being written.
#[derive(Debug)]
pub(super) struct BlockWriter {
    encoding: Encoding,
    /// True if long pieces go into fragments.
    cuts: bool,
    /// True if the block has a fragment, or the next one does.
    is_closed: bool,
    bytes: Vec<u8>,
    /// The number of entries that begin in this block.
    entry_count: u32,
}

impl BlockWriter {
    /// Starts a block. `continues` is true if it begins with the rest of the previous block's entry.
    pub(super) fn new((encoding, cuts): (Encoding, bool), database: u8, continues: bool) -> Self {
        let mut bytes = Vec::with_capacity(BLOCK_BYTES_TARGET + (BLOCK_BYTES_TARGET / 16));
        let flags = if continues { BLOCK_CONTINUES } else { 0 };
        bytes.extend([encoding as u8, database, COMPRESSION_NONE, flags]);
        bytes.extend(0_u32.to_le_bytes());
        BlockWriter {
            encoding,
            cuts,
            is_closed: false,
            bytes,
            entry_count: 0,
        }
    }

    /// Adds an entry, or the rest of it from `mark` on. Returns the mark of what is left for the next block.
    pub(super) fn push(&mut self, entry: EntryRef<'_>, mark: Option<Mark>) -> Option<Mark> {
        if let (Some(cold), None) = (entry.value.cold(), mark)
            && cold.with_piece(|piece| self.push_whole(entry, cold.kind(), piece))
        {
            return None;
        }
        let value = entry.value.unpack();
        if mark.is_none() {
            self.begin_entry(entry, value.kind());
        }
        let mut mark = mark.unwrap_or_default();
        if let Some(cut) = mark.cut {
            return self.push_fragment(&value, mark.piece, cut);
        }
        loop {
            let bytes_max = match self.encoding {
                Encoding::One => usize::MAX,
                _ => BLOCK_BYTES_TARGET.saturating_sub(self.bytes.len()).max(1),
            };
            mark = self.push_piece(&value, mark.piece, bytes_max)?;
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
    fn push_piece(&mut self, value: &Value, piece: u64, bytes_max: usize) -> Option<Mark> {
        if self.encoding == Encoding::One && value.kind() == KIND_INTEGER {
            return Mark::of(value.encode(piece, bytes_max, &mut self.bytes));
        }
        self.bytes.extend([0; 4]);
        let start = self.bytes.len();
        let next = if self.cuts && value.data_bytes() > FRAGMENT_BYTES {
            let mut excerpt = Excerpt::new(&mut self.bytes, 0..FRAGMENT_BYTES);
            let next = value.encode(piece, bytes_max, &mut excerpt);
            match excerpt.len() {
                ..=FRAGMENT_BYTES => Mark::of(next),
                length => {
                    // An empty piece keeps the entry open for the fragments.
                    self.bytes.truncate(start);
                    self.is_closed = true;
                    let cut = Some(Cut {
                        bytes_max,
                        length,
                        offset: 0,
                    });
                    Some(Mark { piece, cut })
                }
            }
        } else {
            Mark::of(value.encode(piece, bytes_max, &mut self.bytes))
        };
        self.put_length(start, self.bytes.len() - start, next.is_some());
        next
    }

    /// Makes this empty block the next fragment of a long piece.
    fn push_fragment(&mut self, value: &Value, piece: u64, cut: Cut) -> Option<Mark> {
        assert!(self.is_empty(), "a fragment has a block of its own");
        (self.bytes[0], self.is_closed) = (Encoding::Five as u8, true);
        self.bytes.extend([0; 4]);
        let (start, offset) = (self.bytes.len(), cut.offset + FRAGMENT_BYTES);
        self.bytes.reserve_exact(FRAGMENT_BYTES);
        let mut excerpt = Excerpt::new(&mut self.bytes, cut.offset..offset);
        let next = value.encode(piece, cut.bytes_max, &mut excerpt);
        assert_eq!(excerpt.len(), cut.length, "a piece is always encoded alike");
        self.put_length(start, cut.length, next.is_some());
        let cut = (offset < cut.length).then_some(Cut { offset, ..cut });
        cut.map_or(Mark::of(next), |_| Some(Mark { piece, cut }))
    }

    /// Fills in the length of the piece whose bytes begin at `start`.
    fn put_length(&mut self, start: usize, length: usize, has_next: bool) {
        let more = if has_next { MORE_FOLLOWS } else { 0 };
        // No element of a value is longer than 512 MiB, and a piece exceeds its limit by one at most.
        self.bytes[start - 4..start].copy_from_slice(&(length as u32 | more).to_le_bytes());
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_closed || self.bytes.len() >= BLOCK_BYTES_TARGET
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.len() == HEADER_BYTES
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.bytes[4..8].copy_from_slice(&self.entry_count.to_le_bytes());
        self.bytes
    }
}

impl Mark {
    fn of(piece: Option<u64>) -> Option<Mark> {
        piece.map(|piece| Mark { piece, cut: None })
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
        let is_fragment = version == Encoding::Five as u8;
        let continuation = match (flags, is_fragment) {
            (0, false) => None,
            (BLOCK_CONTINUES, true) => Some(reader.take_fragment()?),
            (BLOCK_CONTINUES, false) => Some(reader.take_continuation()?),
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
    /// Exists if those bytes are a fragment. It is the length field of the whole piece.
    whole_length: Option<u32>,
    /// False if the entry may go on in the next block.
    pub(super) is_last: bool,
}

impl Continuation {
    /// Returns the length of the piece that this is a fragment of, or else 0.
    pub(super) fn cut_bytes(&self) -> usize {
        (self.whole_length.unwrap_or(0) & !MORE_FOLLOWS) as usize
    }
}

/// An entry whose value continues in the next block.
#[derive(Debug)]
pub(super) struct OpenEntry {
    key: Key,
    version: u64,
    expire_at: Option<NonZeroU64>,
    kind: u8,
    value: ValueDecoder,
    /// The length field and the first fragments of an incomplete piece.
    fragments: Option<(u32, Vec<u8>)>,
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
        if let Some(length) = continuation.whole_length {
            return self.add_fragment(length, &continuation.pieces, open, pool);
        }
        if self.fragments.is_some() {
            return Err(LoadError::Malformed);
        }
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

    fn add_fragment(
        mut self,
        length: u32,
        fragment: &[u8],
        open: &mut Option<OpenEntry>,
        pool: &mut Pool,
    ) -> Result<Option<Entry>, LoadError> {
        let piece_bytes = (length & !MORE_FOLLOWS) as usize;
        let (first_length, mut piece) = self.fragments.take().unwrap_or_else(|| {
            let bytes = piece_bytes.min(fragment.len().saturating_mul(RESERVED_FACTOR));
            (length, Vec::with_capacity(bytes))
        });
        if first_length != length || piece.len() + fragment.len() > piece_bytes {
            return Err(LoadError::Malformed);
        }
        piece.extend_from_slice(fragment);
        if piece.len() < piece_bytes {
            self.fragments = Some((length, piece));
        } else if length & MORE_FOLLOWS == 0 {
            return self.finish(&piece, pool).map(Some);
        } else {
            self.add_piece(&piece, pool)?;
        }
        *open = Some(self);
        Ok(None)
    }

    /// Takes a piece that is not the last one.
    #[inline]
    fn add_piece(&mut self, piece: &[u8], pool: &mut Pool) -> Result<(), LoadError> {
        self.value.piece(piece).map_err(malformed)?;
        self.value.share(pool);
        Ok(())
    }

    #[inline]
    fn finish(self, last: &[u8], pool: &mut Pool) -> Result<Entry, LoadError> {
        Ok(Entry {
            key: self.key,
            value: self.value.finish(last, pool).map_err(malformed)?.into(),
            version: self.version,
            expire_at: self.expire_at,
        })
    }
}

fn malformed(_: MalformedPiece) -> LoadError {
    LoadError::Malformed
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
                return Ok(Continuation {
                    pieces,
                    whole_length: None,
                    is_last,
                });
            }
        }
    }

    /// Takes the whole block as a fragment.
    fn take_fragment(&mut self) -> Result<Continuation, LoadError> {
        let whole_length = Some(self.take_u32()?);
        Ok(Continuation {
            pieces: std::mem::take(&mut self.rest).to_vec(),
            whole_length,
            is_last: false,
        })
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
            fragments: None,
        })
    }

    /// Reads the pieces that are left of an entry. `None` if there are more in the next block.
    fn finish_entry(
        &mut self,
        mut entry: OpenEntry,
        pool: &mut Pool,
    ) -> Result<Option<Entry>, LoadError> {
        let is_bare = self.is_first_encoding && entry.kind == KIND_INTEGER;
        loop {
            let length = if is_bare { 8 } else { self.take_u32()? };
            let follows = !self.is_first_encoding && length & MORE_FOLLOWS != 0;
            let more = if follows { MORE_FOLLOWS } else { 0 };
            let piece = self.take_bytes(length ^ more)?;
            if !follows {
                return entry.finish(piece, pool).map(Some);
            }
            entry.add_piece(piece, pool)?;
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
