//! Encodes and decodes segments: consecutive committed entries, with state hashes. See `FORMAT.md`.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use raft::{Entry, EntryId, EntryKind, LogIndex};
use thiserror::Error;

use crate::name::{Kind, Name, Origin, Position, TimelineId};

const MAGIC: &[u8; 8] = b"QUORALOG";
const VERSION: u32 = 1;

/// The bytes of an entry apart from its payload.
const ENTRY_HEADER_BYTES: usize = 25;

/// LZ4 cannot shrink data by more than this factor.
const RATIO_MAX: usize = 255;

/// A piece of the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub timeline: TimelineId,
    /// The entry before the first. A reader compares it with the end of what it has.
    pub previous: Position,
    /// Invariant: there is at least one, and their indexes continue `previous`.
    pub entries: Vec<Entry>,
    /// The uploader's state hashes after some of these entries, in order.
    pub checks: Vec<Check>,
}

/// The hash of the state after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Check {
    pub index: LogIndex,
    /// The version of the hash. Different versions are not comparable.
    pub scheme: u32,
    pub hash: u64,
}

/// The reason why an object is no usable segment. The texts continue the object's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SegmentError {
    #[error("is damaged: its checksum is wrong")]
    Checksum,
    #[error("has format {0}, and this release reads format {VERSION}: use a newer release")]
    NewerFormat(u32),
    #[error("has an entry of the unknown kind {0}: use a newer release")]
    NewerEntry(u8),
    #[error("is not a segment of a log")]
    Malformed,
    #[error("holds other entries than its name says")]
    Misnamed,
}

impl From<TryGetError> for SegmentError {
    fn from(_: TryGetError) -> SegmentError {
        SegmentError::Malformed
    }
}

impl Segment {
    /// Returns the last entry's position.
    pub fn last(&self) -> Position {
        self.entries.last().map_or(self.previous, Position::of)
    }

    /// Returns the object and its name. This compresses the entries, so it belongs on a thread.
    pub fn encode(&self) -> (Name, Bytes) {
        assert!(!self.entries.is_empty(), "a segment has entries");
        let body = self.body();
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32_le(VERSION);
        let (origin, Position { id, time_ms }) = (self.timeline.origin, self.previous);
        let owner = [origin.cluster, origin.history, origin.shard];
        let place = [self.timeline.number, id.index.0, id.term.0, time_ms];
        let sizes = [self.checks.len() as u64, body.len() as u64];
        for number in owner.into_iter().chain(place).chain(sizes) {
            bytes.put_u64_le(number);
        }
        for check in &self.checks {
            bytes.put_u64_le(check.index.0);
            bytes.put_u32_le(check.scheme);
            bytes.put_u64_le(check.hash);
        }
        bytes.extend_from_slice(&lz4_flex::block::compress(&body));
        let checksum = crc32c::crc32c(&bytes);
        bytes.put_u32_le(checksum);
        (self.name(checksum), bytes.into())
    }

    /// Decodes an object, and checks it against its name.
    pub fn decode(name: &Name, object: &[u8]) -> Result<Segment, SegmentError> {
        let (mut bytes, checksum) = object.split_last_chunk().ok_or(SegmentError::Checksum)?;
        let checksum = u32::from_le_bytes(*checksum);
        if crc32c::crc32c(bytes) != checksum {
            return Err(SegmentError::Checksum);
        }
        bytes = bytes.strip_prefix(MAGIC).ok_or(SegmentError::Malformed)?;
        match bytes.try_get_u32_le()? {
            VERSION => {}
            version => return Err(SegmentError::NewerFormat(version)),
        }
        let [cluster, history, shard, number] = numbers(&mut bytes)?;
        let [index, term, time_ms, check_count, body_bytes] = numbers(&mut bytes)?;
        let mut checks = Vec::new();
        for _ in 0..check_count {
            checks.push(Check {
                index: LogIndex(bytes.try_get_u64_le()?),
                scheme: bytes.try_get_u32_le()?,
                hash: bytes.try_get_u64_le()?,
            });
        }
        if index >= LogIndex::CLAIM_MAX.0 {
            return Err(SegmentError::Malformed);
        }
        let origin = Origin {
            cluster,
            history,
            shard,
        };
        let segment = Segment {
            timeline: TimelineId { origin, number },
            previous: Position {
                id: EntryId::new(term, index),
                time_ms,
            },
            entries: entries(decompress(bytes, body_bytes)?, index + 1)?,
            checks,
        };
        match segment.name(checksum) == *name {
            true => Ok(segment),
            false => Err(SegmentError::Misnamed),
        }
    }

    fn name(&self, checksum: u32) -> Name {
        let first = self.previous.index().next();
        Name {
            timeline: self.timeline,
            kind: Kind::Segment { first },
            last: self.last(),
            checksum,
        }
    }

    fn body(&self) -> Vec<u8> {
        let sizes = self.entries.iter().map(|entry| entry.payload.len());
        let mut body = Vec::with_capacity(sizes.map(|size| size + ENTRY_HEADER_BYTES).sum());
        for (index, entry) in (self.previous.index().0 + 1..).zip(&self.entries) {
            assert_eq!(entry.id.index.0, index, "a segment has no hole");
            body.put_u64_le(entry.id.term.0);
            body.put_u64_le(entry.time_ms);
            body.put_u8(entry.kind as u8);
            body.put_u64_le(entry.payload.len() as u64);
            body.extend_from_slice(&entry.payload);
        }
        body
    }
}

fn numbers<const N: usize>(bytes: &mut impl Buf) -> Result<[u64; N], SegmentError> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = bytes.try_get_u64_le()?;
    }
    Ok(numbers)
}

fn decompress(compressed: &[u8], body_bytes: u64) -> Result<Bytes, SegmentError> {
    let length = usize::try_from(body_bytes).ok();
    let length = length.filter(|length| length / RATIO_MAX <= compressed.len());
    let body = length.and_then(|length| lz4_flex::block::decompress(compressed, length).ok());
    let body = body.filter(|body| !body.is_empty() && body.len() as u64 == body_bytes);
    body.map(Bytes::from).ok_or(SegmentError::Malformed)
}

/// Decodes the entries. Their payloads share the body.
fn entries(mut body: Bytes, first: u64) -> Result<Vec<Entry>, SegmentError> {
    let mut entries = Vec::new();
    while body.has_remaining() {
        let [term, time_ms] = numbers(&mut body)?;
        let kind = body.try_get_u8()?;
        let length = usize::try_from(body.try_get_u64_le()?).ok();
        let length = length.filter(|length| *length <= body.len());
        entries.push(Entry {
            id: EntryId::new(term, first + entries.len() as u64),
            kind: EntryKind::try_from(kind).map_err(|_| SegmentError::NewerEntry(kind))?,
            time_ms,
            payload: body.split_to(length.ok_or(SegmentError::Malformed)?),
        });
    }
    Ok(entries)
}
