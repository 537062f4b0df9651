//! Rechecks the durable log in the background, to find damage while other nodes still have the
//! data.
//!
//! Each step verifies one bounded piece. A pass runs from the oldest needed segment to the durable
//! end of the log, then starts over. A large record's checksum accumulates over several pieces.
//!
//! The reads bypass the page cache. Segments that a repair has given up are skipped.

use vfs::File;

use crate::format::{
    DiskKind, END_MARK, RECORD_HEADER_BYTES, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader,
    record_bytes, segment_name, segment_seed,
};
use crate::log::Wal;
use crate::segment::reader::is_zeros;
use crate::{Damage, WalError, Why};

/// The largest read of one step.
const PIECE_BYTES_MAX: u64 = 256 << 10;
/// The smallest read of one step, which ensures progress.
const PIECE_BYTES_MIN: u64 = 4096;

/// The result of one call of [`Wal::scrub_next`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubStep {
    /// The segment that was read last.
    pub segment: u64,
    /// Everything in it before this offset is checked.
    pub offset: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// True if the step reached the end of the log. The next one starts a new pass.
    pub is_pass_complete: bool,
}

/// The position of the scrub.
pub(crate) struct Cursor {
    segment: u64,
    /// The file, from the first read on.
    file: Option<Box<dyn File>>,
    seed: u32,
    /// The next byte to check.
    offset: u64,
    /// The chain value at the end of the last record that was checked.
    chain: u32,
    /// The record that contains `offset`.
    open: Option<OpenRecord>,
}

/// A partly checked record.
struct OpenRecord {
    start: u64,
    header: RecordHeader,
    /// The chain value after the record.
    chain: u32,
    /// The checksum of its body so far.
    body_checksum: u32,
}

/// The expected layout of a segment.
struct Expected {
    /// The offset at which the records to check end.
    records_end: u64,
    /// The chain value there, if it is known.
    chain: Option<u32>,
    /// The bytes from `records_end` to this offset must be zero.
    zeros_end: u64,
    /// The end offset and chain value of the previous segment, if known.
    previous: Option<(u64, u32)>,
}

impl Wal {
    /// Verifies the next piece of the durable log. `bytes_max` is clamped to between 4 and 256 KiB.
    /// The position is kept while segments come and go.
    ///
    /// [`WalError::Damaged`] and [`WalError::Read`] do not latch. Pass them to [`Wal::begin_repair`], or
    /// the next call checks the same position again.
    pub fn scrub_next(&mut self, bytes_max: u64) -> Result<ScrubStep, WalError> {
        self.check_latch()?;
        if !self.is_in_use(self.writer.segment) {
            return Ok(ScrubStep {
                segment: self.writer.segment,
                offset: 0,
                bytes: 0,
                is_pass_complete: true,
            });
        }
        let mut cursor = match self.scrub.take() {
            Some(cursor) if self.is_in_use(cursor.segment) => cursor,
            _ => self.first_cursor(),
        };
        let result = self.scrub_piece(&mut cursor, bytes_max);
        if matches!(&result, Ok(step) if step.is_pass_complete) {
            // A log of one segment then needs no further file descriptor.
            let first = self.first_cursor();
            // An open file would hide that somebody has deleted it.
            let path = self.dir.join(segment_name(first.segment));
            let is_there = || self.vfs.exists(&path).unwrap_or(false);
            let file = cursor
                .file
                .filter(|_| first.segment == cursor.segment && is_there());
            cursor = Cursor { file, ..first };
        }
        self.scrub = Some(cursor);
        result
    }

    fn scrub_piece(&self, cursor: &mut Cursor, bytes_max: u64) -> Result<ScrubStep, WalError> {
        let mut expected = self.expected_in(cursor.segment);
        while cursor.offset >= expected.zeros_end && cursor.segment != self.writer.segment {
            *cursor = self.cursor_at(cursor.segment + 1);
            expected = self.expected_in(cursor.segment);
        }
        let len = (expected.zeros_end - cursor.offset)
            .min(bytes_max.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX));
        let bytes = self.scrub_read(cursor, len)?;
        let segment = cursor.segment;
        let damaged = |(offset, why)| {
            WalError::Damaged(Damage {
                segment,
                offset,
                why,
            })
        };
        let mut rest = bytes.as_slice();
        if cursor.offset == 0 {
            let (header, records) = rest.split_at(SEGMENT_HEADER_BYTES.min(rest.len()));
            let chain = self.check_header(segment, header, &expected);
            cursor.chain = chain.map_err(|why| damaged((0, why)))?;
            cursor.offset = SEGMENT_HEADER_BYTES as u64;
            rest = records;
        }
        cursor.check_records(rest, &expected).map_err(damaged)?;
        let is_last = cursor.segment == self.writer.segment;
        Ok(ScrubStep {
            segment: cursor.segment,
            offset: cursor.offset,
            bytes: bytes.len() as u64,
            is_pass_complete: is_last && cursor.offset >= expected.zeros_end,
        })
    }

    fn is_in_use(&self, segment: u64) -> bool {
        (self.oldest_in_use()..=self.writer.segment).contains(&segment)
    }

    fn oldest_in_use(&self) -> u64 {
        let closed = self.segments.closed.front();
        let oldest = closed.map_or(self.writer.segment, |closed| closed.segment);
        oldest.max(self.live_repair.first_kept())
    }

    fn first_cursor(&self) -> Cursor {
        match self.intact_from.filter(|from| self.is_in_use(from.segment)) {
            Some(from) => Cursor {
                offset: from.offset,
                chain: from.chain,
                ..self.cursor_at(from.segment)
            },
            None => self.cursor_at(self.oldest_in_use()),
        }
    }

    fn cursor_at(&self, segment: u64) -> Cursor {
        Cursor {
            segment,
            file: None,
            seed: segment_seed(self.identity, segment),
            offset: 0,
            chain: 0,
            open: None,
        }
    }

    fn expected_in(&self, segment: u64) -> Expected {
        let closed = |segment: u64| {
            let all = self.segments.closed.iter();
            all.rev().find(|closed| closed.segment == segment)
        };
        let previous = closed(segment - 1).map(|closed| (closed.end, closed.chain));
        match closed(segment) {
            Some(closed) => Expected {
                records_end: closed.end,
                chain: Some(closed.chain),
                zeros_end: closed.segment_bytes,
                previous,
            },
            None => Expected {
                records_end: self.writer.durable,
                chain: None,
                zeros_end: self.writer.durable,
                previous,
            },
        }
    }

    fn scrub_read(&self, cursor: &mut Cursor, len: u64) -> Result<Vec<u8>, WalError> {
        let (segment, offset) = (cursor.segment, cursor.offset);
        let failed = |source| WalError::Read {
            segment,
            offset,
            source,
        };
        let mut bytes = vec![0; len as usize];
        if cursor.file.is_none() {
            let path = self.dir.join(segment_name(segment));
            cursor.file = Some(self.vfs.open_uncached(&path).map_err(failed)?);
        }
        let file = cursor.file.as_deref().expect("it was just opened");
        let read = file.read_full_at(offset, &mut bytes).map_err(failed)?;
        if read < bytes.len() {
            let why = Why::Length;
            return Err(WalError::Damaged(Damage {
                segment,
                offset: offset + read as u64,
                why,
            }));
        }
        Ok(bytes)
    }

    /// Verifies a segment's header and returns the first chain value.
    fn check_header(&self, segment: u64, bytes: &[u8], expected: &Expected) -> Result<u32, Why> {
        let bytes = bytes.try_into().map_err(|_| Why::Length)?;
        let (header, chain) = SegmentHeader::decode(bytes).ok_or(Why::HeaderLost)?;
        if header.identity != self.identity {
            return Err(Why::Foreign);
        }
        if header.segment != segment {
            return Err(Why::Misplaced);
        }
        match expected.previous {
            Some(previous) if previous != (header.previous_end, header.previous_chain) => {
                Err(Why::NextContradicts)
            }
            _ => Ok(chain),
        }
    }
}

impl Cursor {
    /// Verifies `bytes`, which begin at the cursor, and advances it.
    fn check_records(&mut self, mut bytes: &[u8], expected: &Expected) -> Result<(), (u64, Why)> {
        while self.offset < expected.records_end {
            let passed = match self.open.take() {
                Some(open) => self.check_body(open, bytes)?,
                None if bytes.len() < RECORD_HEADER_BYTES => return Ok(()),
                None => self.check_header(bytes, expected.records_end)?,
            };
            if passed == 0 {
                return Ok(());
            }
            bytes = &bytes[passed..];
        }
        if expected.chain.is_some_and(|chain| chain != self.chain) {
            return Err((self.offset, Why::RecordChain));
        }
        if !is_zeros(bytes) {
            return Err((self.offset, Why::BytesBehindEnd));
        }
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// Checks the header of the record that begins at the offset.
    fn check_header(&mut self, bytes: &[u8], records_end: u64) -> Result<usize, (u64, Why)> {
        let start = self.offset;
        let damaged = |why| (start, why);
        let bytes: &[u8; RECORD_HEADER_BYTES] =
            bytes.first_chunk().ok_or(damaged(Why::RecordHeader))?;
        if is_zeros(bytes) {
            return Err(damaged(Why::RecordLost));
        }
        let (header, chain) =
            RecordHeader::decode(bytes, self.seed, start).ok_or(damaged(Why::RecordHeader))?;
        if header.previous != self.chain {
            return Err(damaged(Why::RecordChain));
        }
        let end = start + record_bytes(u64::from(header.body_bytes));
        if DiskKind::from_number(header.kind).is_none() || end > records_end {
            return Err(damaged(Why::RecordContent));
        }
        self.offset += RECORD_HEADER_BYTES as u64;
        self.open = Some(OpenRecord {
            start,
            header,
            chain,
            body_checksum: 0,
        });
        Ok(RECORD_HEADER_BYTES)
    }

    /// Verifies the available part of a record's body and end marks.
    fn check_body(&mut self, mut open: OpenRecord, bytes: &[u8]) -> Result<usize, (u64, Why)> {
        let body_bytes = u64::from(open.header.body_bytes);
        let body_end = open.start + RECORD_HEADER_BYTES as u64 + body_bytes;
        let end = open.start + record_bytes(body_bytes);
        let here = bytes.len().min((end - self.offset) as usize);
        let in_body = body_end.saturating_sub(self.offset).min(here as u64) as usize;
        let (body, marks) = bytes[..here].split_at(in_body);
        open.body_checksum = crc32c::crc32c_append(open.body_checksum, body);
        self.offset += here as u64;
        let is_whole = self.offset == end;
        let is_intact = marks.iter().all(|byte| *byte == END_MARK)
            && (!is_whole || open.body_checksum == open.header.body_checksum);
        if !is_intact {
            // A further call checks this record again from its start.
            self.offset = open.start;
            return Err((open.start, Why::RecordBody));
        }
        if is_whole {
            self.chain = open.chain;
        } else {
            self.open = Some(open);
        }
        Ok(here)
    }
}
