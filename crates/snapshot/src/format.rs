//! The layout of a snapshot file. `tests/format.rs` checks it against FORMAT.md.

use crate::{FileId, Meta};

/// The first bytes of a file.
pub const MAGIC: [u8; 8] = *b"QUORASNP";
/// The version of the format that this code writes, and the newest that it reads.
pub const FORMAT_VERSION: u32 = 1;
pub const HEADER_BYTES: usize = 64;
pub const RECORD_HEADER_BYTES: usize = 32;
pub const END_BODY_BYTES: usize = 24;
pub const HEAD_BYTES_MAX: usize = 256 << 20;
pub const BLOCK_BYTES_MAX: usize = 1 << 30;

/// The extension of a finished file.
pub const FINISHED_SUFFIX: &str = "snapshot";
/// The extension of a file that is being written.
pub const WRITING_SUFFIX: &str = "writing";
/// The extension of a file that is being received.
pub const RECEIVING_SUFFIX: &str = "receiving";
/// The extension of a file that was set aside.
pub const DAMAGED_SUFFIX: &str = "damaged";

/// Returns the name of a finished file. Names sort in log order.
pub fn finished_name(index: u64, term: u64) -> String {
    format!("{index:020}-{term:020}.{FINISHED_SUFFIX}")
}

/// Parses the index and term from the name of a finished file.
pub fn finished_position(name: &str) -> Option<(u64, u64)> {
    let stem = name.strip_suffix(FINISHED_SUFFIX)?.strip_suffix('.')?;
    let (index, term) = stem.split_once('-')?;
    let position = (parse_padded(index)?, parse_padded(term)?);
    Some(position)
}

/// The name of a file that is being written.
pub fn writing_name(index: u64, term: u64) -> String {
    format!("{index:020}-{term:020}.{WRITING_SUFFIX}")
}

/// Returns the name of a file that is being received. It identifies the file, so that the transfer
/// can resume after a restart.
pub fn receiving_name(id: &FileId) -> String {
    format!(
        "{:020}-{:020}-{:020}-{:08x}.{RECEIVING_SUFFIX}",
        id.index, id.term, id.bytes, id.checksum
    )
}

/// Parses the index, term, length and checksum from a name made by [`receiving_name`].
pub fn receiving_file(name: &str) -> Option<(u64, u64, u64, u32)> {
    let stem = name.strip_suffix(RECEIVING_SUFFIX)?.strip_suffix('.')?;
    let mut parts = stem.split('-');
    let mut number = || parse_padded(parts.next()?);
    let (index, term, bytes) = (number()?, number()?, number()?);
    let checksum = parts.next().filter(|digits| digits.len() == 8)?;
    let checksum = u32::from_str_radix(checksum, 16).ok()?;
    parts
        .next()
        .is_none()
        .then_some((index, term, bytes, checksum))
}

fn parse_padded(digits: &str) -> Option<u64> {
    let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten()
}

/// The fixed-size start of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub version: u32,
    pub head_bytes: u32,
    pub cluster: u64,
    pub group: u64,
    /// The term of the last log entry that the state contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The log time of the state.
    pub time_ms: u64,
    pub head_checksum: u32,
}

impl Header {
    /// The header of a file. The head must not exceed [`HEAD_BYTES_MAX`].
    pub fn of(meta: &Meta) -> Header {
        Header {
            version: FORMAT_VERSION,
            head_bytes: meta.head.len() as u32,
            cluster: meta.cluster,
            group: meta.group,
            term: meta.term,
            index: meta.index,
            time_ms: meta.time_ms,
            head_checksum: crc32c::crc32c(&meta.head),
        }
    }

    /// Returns the encoded header and its checksum, which is the first chain value.
    pub fn encode(&self) -> ([u8; HEADER_BYTES], u32) {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&self.version.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.head_bytes.to_le_bytes());
        let numbers = [
            self.cluster,
            self.group,
            self.term,
            self.index,
            self.time_ms,
        ];
        for (field, number) in bytes[16..56].as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
            field.copy_from_slice(&number.to_le_bytes());
        }
        bytes[56..60].copy_from_slice(&self.head_checksum.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..60]);
        bytes[60..].copy_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Returns the header and the first chain value, or `None` if the bytes are damaged.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Option<(Header, u32)> {
        let checksum = u32_at(bytes, 60);
        if bytes[..8] != MAGIC || checksum != crc32c::crc32c(&bytes[..60]) {
            return None;
        }
        let header = Header {
            version: u32_at(bytes, 8),
            head_bytes: u32_at(bytes, 12),
            cluster: u64_at(bytes, 16),
            group: u64_at(bytes, 24),
            term: u64_at(bytes, 32),
            index: u64_at(bytes, 40),
            time_ms: u64_at(bytes, 48),
            head_checksum: u32_at(bytes, 56),
        };
        Some((header, checksum))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum RecordKind {
    /// A block of the state.
    Block = 1,
    /// The end of the file.
    End = 2,
}

/// The header before each record's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The previous chain value: the checksum of the preceding record header or file header.
    pub previous: u32,
    pub body_bytes: u32,
    pub body_checksum: u32,
    /// The number of the record; the first is 1.
    pub number: u64,
    pub kind: RecordKind,
}

impl RecordHeader {
    /// Returns the encoded header and its checksum, which is the next chain value.
    pub fn encode(&self) -> ([u8; RECORD_HEADER_BYTES], u32) {
        let mut bytes = [0; RECORD_HEADER_BYTES];
        bytes[4..8].copy_from_slice(&self.previous.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.body_bytes.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.body_checksum.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.number.to_le_bytes());
        bytes[24..28].copy_from_slice(&(self.kind as u32).to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Returns the header and the next chain value, or `None` if the bytes are damaged.
    pub fn decode(bytes: &[u8; RECORD_HEADER_BYTES]) -> Option<(RecordHeader, u32)> {
        let checksum = u32_at(bytes, 0);
        if checksum != crc32c::crc32c(&bytes[4..]) || u32_at(bytes, 28) != 0 {
            return None;
        }
        let kind = match u32_at(bytes, 24) {
            1 => RecordKind::Block,
            2 => RecordKind::End,
            _ => return None,
        };
        let header = RecordHeader {
            previous: u32_at(bytes, 4),
            body_bytes: u32_at(bytes, 8),
            body_checksum: u32_at(bytes, 12),
            number: u64_at(bytes, 16),
            kind,
        };
        Some((header, checksum))
    }
}

/// The body of the end record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub blocks: u64,
    /// The bytes of all blocks together.
    pub block_bytes: u64,
    /// The length of the file, this record included.
    pub file_bytes: u64,
}

impl End {
    pub fn encode(&self) -> [u8; END_BODY_BYTES] {
        let mut bytes = [0; END_BODY_BYTES];
        bytes[..8].copy_from_slice(&self.blocks.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.block_bytes.to_le_bytes());
        bytes[16..].copy_from_slice(&self.file_bytes.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<End> {
        let bytes: &[u8; END_BODY_BYTES] = bytes.try_into().ok()?;
        Some(End {
            blocks: u64_at(bytes, 0),
            block_bytes: u64_at(bytes, 8),
            file_bytes: u64_at(bytes, 16),
        })
    }
}

/// Panics if the field lies outside `bytes`. Callers pass arrays of known length.
fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    let field = bytes[offset..].first_chunk().expect("the field is inside");
    u32::from_le_bytes(*field)
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    let field = bytes[offset..].first_chunk().expect("the field is inside");
    u64::from_le_bytes(*field)
}
