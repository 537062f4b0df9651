//! The segment that records are added to.

use std::io::{self, IoSlice};
use std::ops::Range;

use bytes::Bytes;
use vfs::File;

use crate::format::{
    DiskKind, END_MARK, RecordHeader, SEGMENT_HEADER_BYTES, padding_bytes, record_bytes,
};
use crate::space_wait::SpaceWait;

/// Bodies of at least this size are written without a copy. For smaller ones, a copy is cheaper
/// than another element in the I/O vector.
const GATHER_BODY_BYTES: usize = 32 << 10;

/// Zeros are written ahead in pieces of this size, and synced piece by piece, so that a batch that
/// arrives meanwhile waits for one piece at most.
pub(crate) const ZERO_PIECE_BYTES: u64 = 128 << 10;

/// The unit of the kernel's cache. It reads a missing page from the disk before it changes a part.
const PAGE_BYTES: u64 = 4096;

static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// The segment that records are added to.
pub(crate) struct Writer {
    pub(crate) file: Box<dyn File>,
    pub(crate) segment: u64,
    /// The format version in the segment's header.
    pub(crate) version: u32,
    pub(crate) segment_bytes: u64,
    pub(crate) seed: u32,
    /// The offset of the next record.
    pub(crate) end: u64,
    /// The chain value there.
    pub(crate) chain: u32,
    /// Everything before this offset is durable: the mark that the next records carry.
    /// Invariant: `durable <= end`.
    pub(crate) durable: u64,
    /// Zeros were written up to this offset, ahead of the records.
    pub(crate) zeroed: u64,
    /// The bytes from `durable` to `end`, kept for [`Writer::resync`].
    pub(crate) unsynced: Batch,
}

impl Writer {
    /// Bytes that still fit.
    pub(crate) fn room(&self) -> u64 {
        self.segment_bytes - self.end
    }

    /// Writes a gathered batch with one system call, if the disk takes it whole. After a success,
    /// `batch` must be restarted.
    pub(crate) fn write(&mut self, batch: &mut Batch) -> io::Result<()> {
        assert!(
            batch.len <= self.room(),
            "{} bytes into room for {}",
            batch.len,
            self.room()
        );
        let mut slices = batch.slices();
        let filler = filler_bytes(self.end, batch.len, self.segment_bytes);
        if filler > 0 {
            slices.push(IoSlice::new(&ZEROS[..filler]));
        }
        self.file.write_all_vectored_at(self.end, &mut slices)?;
        let is_first_unsynced = self.durable == self.end;
        self.end += batch.len;
        self.chain = batch.chain;
        match is_first_unsynced {
            true => std::mem::swap(&mut self.unsynced, batch),
            false => self.unsynced.take_from(batch),
        }
        Ok(())
    }

    /// Makes everything written durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.mark_durable();
        Ok(())
    }

    /// Recovers from a sync that failed for lack of space: waits, writes the unsynced records again
    /// and syncs them. Any other error is returned.
    pub(crate) fn resync(&mut self, error: io::Error, wait: &mut SpaceWait) -> io::Result<()> {
        wait.redo(error, || {
            let mut slices = self.unsynced.slices();
            self.file.write_all_vectored_at(self.durable, &mut slices)?;
            self.sync()
        })
    }

    /// Counts all records as durable, and releases their bodies.
    pub(crate) fn mark_durable(&mut self) {
        self.durable = self.end;
        self.unsynced.pieces.clear();
    }

    /// Returns true if part of the segment has not been filled with zeros yet.
    pub(crate) fn can_zero_ahead(&self) -> bool {
        self.zero_from() < self.segment_bytes
    }

    /// Returns true if the records will soon pass the zeros.
    pub(crate) fn is_short_of_zeros(&self) -> bool {
        self.can_zero_ahead() && self.zeroed < self.end + ZERO_PIECE_BYTES / 2
    }

    /// Writes and syncs one piece of zeros ahead of the records.
    ///
    /// The first write to preallocated space changes file metadata, which makes the next sync write
    /// the journal too. This moves that cost out of the commit path.
    pub(crate) fn zero_ahead(&mut self, wait: &mut SpaceWait) -> io::Result<()> {
        let from = self.zero_from();
        let len = ZERO_PIECE_BYTES.min(self.segment_bytes - from);
        match write_zeros(self.file.as_mut(), from, len) {
            // The zeros only save time, so a full copy-on-write file system does without them.
            Err(error) if vfs::is_no_space(&error) => {
                self.zeroed = self.segment_bytes;
                return Ok(());
            }
            written => written?,
        }
        if let Err(error) = self.file.sync_data() {
            // The failure also affects the records that were not synced yet.
            self.zeroed = self.segment_bytes;
            return self.resync(error, wait);
        }
        self.zeroed = from + len;
        Ok(())
    }

    fn zero_from(&self) -> u64 {
        self.zeroed
            .max(self.end)
            .next_multiple_of(SEGMENT_HEADER_BYTES as u64)
    }
}

/// Counts the zeros that complete the last page of a write, if the write begins that page.
///
/// The file has zeros there already, but they were written long ago and may have left the cache.
/// A write of the whole page needs no read.
fn filler_bytes(offset: u64, len: u64, segment_bytes: u64) -> usize {
    let end = offset + len;
    match end > offset.next_multiple_of(PAGE_BYTES) {
        true => (end.next_multiple_of(PAGE_BYTES).min(segment_bytes) - end) as usize,
        false => 0,
    }
}

/// Writes zeros over a range of a file.
pub(crate) fn write_zeros(file: &mut dyn File, mut from: u64, len: u64) -> io::Result<()> {
    let end = from + len;
    while from < end {
        let piece = (end - from).min(ZEROS.len() as u64);
        let mut slices: Vec<IoSlice<'_>> = Vec::new();
        let mut gathered = 0;
        while gathered < end - from && slices.len() < 8 {
            let next = piece.min(end - from - gathered);
            slices.push(IoSlice::new(&ZEROS[..next as usize]));
            gathered += next;
        }
        file.write_all_vectored_at(from, &mut slices)?;
        from += gathered;
    }
    Ok(())
}

/// The bytes of some records, gathered for one write. The buffers are kept from batch to batch.
#[derive(Default)]
pub(crate) struct Batch {
    buffer: Vec<u8>,
    pieces: Vec<Piece>,
    len: u64,
    seed: u32,
    start: u64,
    durable: u32,
    chain: u32,
}

enum Piece {
    /// A range of the buffer.
    Copied(Range<usize>),
    /// A body, written from where it is.
    Shared(Bytes),
}

/// The fields of a record that the caller supplies.
pub(crate) struct Content<'a> {
    pub(crate) kind: DiskKind,
    pub(crate) group: u64,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) tag: u8,
    pub(crate) stamp: u64,
    pub(crate) body: &'a Bytes,
}

impl Batch {
    /// Empties the batch, and positions it at the end of `writer`.
    pub(crate) fn restart(&mut self, writer: &Writer) {
        self.buffer.clear();
        self.pieces.clear();
        self.len = 0;
        self.seed = writer.seed;
        self.start = writer.end;
        self.chain = writer.chain;
        self.durable = u32::try_from(writer.durable).expect("segments are below 4 GiB");
    }

    /// Bytes gathered.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Adds a record and returns its place and its header.
    pub(crate) fn push(&mut self, content: &Content<'_>) -> (u64, RecordHeader) {
        let offset = self.start + self.len;
        let body = content.body;
        let header = RecordHeader {
            previous: self.chain,
            body_bytes: u32::try_from(body.len()).expect("the record fits in a segment"),
            body_checksum: crc32c::crc32c(body),
            group: content.group,
            term: content.term,
            index: content.index,
            stamp: content.stamp,
            durable: self.durable,
            kind: content.kind as u8,
            tag: content.tag,
        };
        let (bytes, checksum) = header.encode(self.seed, offset);
        self.copy(&bytes);
        if body.len() < GATHER_BODY_BYTES {
            self.copy(body);
        } else {
            self.pieces.push(Piece::Shared(body.clone()));
        }
        let padding = padding_bytes(body.len() as u64) as usize;
        self.copy(&[END_MARK; 8][..padding]);
        self.len += record_bytes(body.len() as u64);
        self.chain = checksum;
        (offset, header)
    }

    /// Moves the bytes of the following batch to the end of this one.
    fn take_from(&mut self, next: &mut Batch) {
        for piece in next.pieces.drain(..) {
            match piece {
                Piece::Copied(range) => self.copy(&next.buffer[range]),
                shared => self.pieces.push(shared),
            }
        }
        self.len += next.len;
    }

    fn copy(&mut self, bytes: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(bytes);
        match self.pieces.last_mut() {
            Some(Piece::Copied(range)) => range.end = self.buffer.len(),
            _ => self.pieces.push(Piece::Copied(start..self.buffer.len())),
        }
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        let bytes = self.pieces.iter().map(|piece| match piece {
            Piece::Copied(range) => &self.buffer[range.clone()],
            Piece::Shared(body) => body.as_ref(),
        });
        bytes.map(IoSlice::new).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_completes_only_a_page_that_it_begins() {
        assert_eq!(filler_bytes(512, 64, 8192), 0);
        assert_eq!(filler_bytes(4032, 64, 8192), 0);
        assert_eq!(filler_bytes(4096, 64, 8192), 4032);
        assert_eq!(filler_bytes(4088, 64, 8192), 4040);
        assert_eq!(filler_bytes(512, 7680, 16384), 0);
        assert_eq!(filler_bytes(4096, 64, 4608), 448, "the file does not grow");
    }
}
