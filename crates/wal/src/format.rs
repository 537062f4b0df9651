//! The layout of a segment file. A test checks it against FORMAT.md.
//!
//! This module does no I/O, and no input makes it panic.

use crate::Identity;

/// The first bytes of every segment that is in use.
pub const SEGMENT_MAGIC: [u8; 8] = *b"QUORAWAL";
/// The version of the format that this code writes, and the newest that it reads. Version 1 had no
/// [`DiskKind::Base`], and its carries did not name the base.
pub const FORMAT_VERSION: u32 = 2;
/// The first version with bases.
pub const VERSION_WITH_BASES: u32 = 2;
/// A segment's header has its own sector and is written once, so a torn record cannot damage it.
pub const SEGMENT_HEADER_BYTES: usize = vfs::SECTOR_BYTES;
/// Bytes of a record before its body.
pub const RECORD_HEADER_BYTES: usize = 56;
/// Records begin at multiples of this, which speeds up the search for intact ones after damage.
pub const RECORD_ALIGN_BYTES: usize = 8;
/// Ends a record's header and pads its body. Unwritten bytes are zero, so a missing mark reveals a
/// torn write.
pub const END_MARK: u8 = 0xd7;
/// Ends a segment's header, for the same reason.
pub const SEGMENT_END_MARK: [u8; 4] = [END_MARK; 4];
/// Segments are named by their number, in this many digits, so that names sort as numbers do.
pub const SEGMENT_NAME_DIGITS: usize = 20;
/// The suffix of a segment's name.
pub const SEGMENT_SUFFIX: &str = ".wal";
/// The suffix while a segment is being prepared; left-overs are removed at the next start.
pub const PREPARING_SUFFIX: &str = ".preparing";
/// Offsets are stored in 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 31;
/// The smallest segment size, useful only in tests.
pub const SEGMENT_BYTES_MIN: u64 = 4096;

/// The kinds of record on disk. Zero is unused, because unwritten bytes are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum DiskKind {
    /// An entry of a group's log.
    Entry = 1,
    /// Entries of a group are dropped from `index` on.
    Truncate = 2,
    /// A group's state.
    State = 3,
    /// A group's state at the start of a segment: the `term`, `index` and `stamp` of its last
    /// entry, and a [`CarryBody`]. Every segment but the first begins with one per group, so that
    /// older segments can be deleted.
    Carry = 4,
    /// The group's log now begins after the entry with this `term`, `index` and `stamp`. See
    /// [`BASE_EMPTIES`] for the tag.
    Base = 5,
}

/// The tag of a [`DiskKind::Base`] whose entry the group did not hold, which empties its log. With
/// tag 0, later entries stay.
pub const BASE_EMPTIES: u8 = 1;
/// Bytes of a carry's body before the state.
pub const CARRY_BASE_BYTES: usize = 24;

/// The group's base, at the start of the body of a [`DiskKind::Carry`]. It is zero without
/// [`CARRY_HAS_BASE`]. The state follows if [`CARRY_HAS_STATE`] is set. In version 1, the body
/// holds only the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CarryBody {
    pub term: u64,
    pub index: u64,
    pub stamp: u64,
}

impl CarryBody {
    pub fn encode(&self) -> [u8; CARRY_BASE_BYTES] {
        let mut bytes = [0; CARRY_BASE_BYTES];
        bytes[..8].copy_from_slice(&self.term.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.index.to_le_bytes());
        bytes[16..].copy_from_slice(&self.stamp.to_le_bytes());
        bytes
    }

    /// Splits a body into the base and the state.
    pub fn decode(body: &[u8]) -> Option<(CarryBody, &[u8])> {
        let (base, state) = body.split_at_checked(CARRY_BASE_BYTES)?;
        let base = CarryBody {
            term: u64_at(base, 0),
            index: u64_at(base, 8),
            stamp: u64_at(base, 16),
        };
        Some((base, state))
    }
}

/// The bit of [`DiskKind::Carry`]'s tag for a group that has a state.
pub const CARRY_HAS_STATE: u8 = 1;
/// The tag bit of a [`DiskKind::Carry`] whose group has ever had an entry or a base. Not in version
/// 1.
pub const CARRY_HAS_BASE: u8 = 2;

impl DiskKind {
    pub fn from_number(number: u8) -> Option<DiskKind> {
        match number {
            1 => Some(DiskKind::Entry),
            2 => Some(DiskKind::Truncate),
            3 => Some(DiskKind::State),
            4 => Some(DiskKind::Carry),
            5 => Some(DiskKind::Base),
            _ => None,
        }
    }
}

/// The name of a segment's file.
pub fn segment_name(segment: u64) -> String {
    format!(
        "{segment:0width$}{SEGMENT_SUFFIX}",
        width = SEGMENT_NAME_DIGITS
    )
}

/// The name of a segment's file while it is being prepared.
pub fn preparing_name(segment: u64) -> String {
    format!(
        "{segment:0width$}{PREPARING_SUFFIX}",
        width = SEGMENT_NAME_DIGITS
    )
}

/// Parses a name made by [`segment_name`].
pub fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SEGMENT_SUFFIX)?;
    let is_exact =
        digits.len() == SEGMENT_NAME_DIGITS && digits.bytes().all(|b| b.is_ascii_digit());
    if is_exact { digits.parse().ok() } else { None }
}

/// Returns the seed that ties record checksums to one cluster, node and segment.
pub fn segment_seed(identity: Identity, segment: u64) -> u32 {
    let mut bytes = [0; 24];
    bytes[..8].copy_from_slice(&identity.cluster.to_le_bytes());
    bytes[8..16].copy_from_slice(&identity.node.to_le_bytes());
    bytes[16..].copy_from_slice(&segment.to_le_bytes());
    crc32c::crc32c(&bytes)
}

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    pub version: u32,
    pub identity: Identity,
    /// The segment's number. Numbers start at 1 and are never reused.
    pub segment: u64,
    /// The length of the file.
    pub segment_bytes: u64,
    /// The oldest segment that the log needed when this one began; older ones may be absent.
    pub oldest: u64,
    /// The offset at which the previous segment's records end, or 0 in the first segment.
    pub previous_end: u64,
    /// The chain value at that place; 0 in the first segment.
    pub previous_chain: u32,
}

impl SegmentHeader {
    /// The header's bytes, and its checksum, which is the segment's first chain value.
    pub fn encode(&self) -> ([u8; SEGMENT_HEADER_BYTES], u32) {
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        bytes[..8].copy_from_slice(&SEGMENT_MAGIC);
        bytes[8..12].copy_from_slice(&self.version.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.identity.cluster.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.identity.node.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.segment.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.segment_bytes.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.oldest.to_le_bytes());
        bytes[56..64].copy_from_slice(&self.previous_end.to_le_bytes());
        bytes[64..68].copy_from_slice(&self.previous_chain.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..504]);
        bytes[504..508].copy_from_slice(&checksum.to_le_bytes());
        bytes[508..].copy_from_slice(&SEGMENT_END_MARK);
        (bytes, checksum)
    }

    /// Returns the header and its checksum, or `None` if it is damaged. The caller checks the
    /// version; the layout is the same in all versions.
    pub fn decode(bytes: &[u8; SEGMENT_HEADER_BYTES]) -> Option<(SegmentHeader, u32)> {
        let checksum = u32_at(bytes, 504);
        let is_intact = bytes[..8] == SEGMENT_MAGIC
            && bytes[508..] == SEGMENT_END_MARK
            && crc32c::crc32c(&bytes[..504]) == checksum;
        if !is_intact {
            return None;
        }
        let header = SegmentHeader {
            version: u32_at(bytes, 8),
            identity: Identity {
                cluster: u64_at(bytes, 16),
                node: u64_at(bytes, 24),
            },
            segment: u64_at(bytes, 32),
            segment_bytes: u64_at(bytes, 40),
            oldest: u64_at(bytes, 48),
            previous_end: u64_at(bytes, 56),
            previous_chain: u32_at(bytes, 64),
        };
        Some((header, checksum))
    }
}

/// The header of a record, without its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The previous chain value: the checksum of the preceding record or segment header.
    pub previous: u32,
    pub body_bytes: u32,
    /// CRC32C of the body.
    pub body_checksum: u32,
    pub group: u64,
    pub term: u64,
    pub index: u64,
    pub stamp: u64,
    /// The durable mark: the offset up to which the segment was synced when this record was
    /// written.
    pub durable: u32,
    /// The number of the kind; see [`DiskKind`].
    pub kind: u8,
    pub tag: u8,
}

impl RecordHeader {
    /// Encodes the header for `offset` in the segment with this `seed`, and returns the next chain
    /// value. That checksum indirectly covers the body and all earlier records.
    pub fn encode(&self, seed: u32, offset: u64) -> ([u8; RECORD_HEADER_BYTES], u32) {
        let mut bytes = [0; RECORD_HEADER_BYTES];
        bytes[4..8].copy_from_slice(&self.previous.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.body_bytes.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.body_checksum.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.group.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.term.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.index.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.stamp.to_le_bytes());
        bytes[48..52].copy_from_slice(&self.durable.to_le_bytes());
        bytes[52] = self.kind;
        bytes[53] = self.tag;
        bytes[55] = END_MARK;
        let checksum = header_checksum(&bytes, seed, offset);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Returns the header and its checksum, if it is intact and was written for this segment and
    /// offset. The caller checks the kind.
    pub fn decode(
        bytes: &[u8; RECORD_HEADER_BYTES],
        seed: u32,
        offset: u64,
    ) -> Option<(RecordHeader, u32)> {
        let checksum = u32_at(bytes, 0);
        let is_intact = bytes[55] == END_MARK
            && bytes[54] == 0
            && header_checksum(bytes, seed, offset) == checksum;
        if !is_intact {
            return None;
        }
        let header = RecordHeader {
            previous: u32_at(bytes, 4),
            body_bytes: u32_at(bytes, 8),
            body_checksum: u32_at(bytes, 12),
            group: u64_at(bytes, 16),
            term: u64_at(bytes, 24),
            index: u64_at(bytes, 32),
            stamp: u64_at(bytes, 40),
            durable: u32_at(bytes, 48),
            kind: bytes[52],
            tag: bytes[53],
        };
        Some((header, checksum))
    }
}

fn header_checksum(bytes: &[u8; RECORD_HEADER_BYTES], seed: u32, offset: u64) -> u32 {
    let placed = crc32c::crc32c_append(seed, &offset.to_le_bytes());
    crc32c::crc32c_append(placed, &bytes[4..])
}

/// Returns the number of [`END_MARK`] bytes, 1 to 8, that align the end of a record.
pub fn padding_bytes(body_bytes: u64) -> u64 {
    let align = RECORD_ALIGN_BYTES as u64;
    align - (RECORD_HEADER_BYTES as u64 + body_bytes) % align
}

/// Bytes that a record with a body of this length takes.
pub fn record_bytes(body_bytes: u64) -> u64 {
    RECORD_HEADER_BYTES as u64 + body_bytes + padding_bytes(body_bytes)
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(field)
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(field)
}
