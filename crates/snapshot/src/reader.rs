//! Reads and verifies snapshot files.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use vfs::{File, Vfs};

use crate::error::failed;
use crate::format::{
    BLOCK_BYTES_MAX, END_BODY_BYTES, End, FORMAT_VERSION, HEAD_BYTES_MAX, HEADER_BYTES, Header,
    RECORD_HEADER_BYTES, RecordHeader, RecordKind,
};
use crate::{DamageKind, FileId, Found, Meta, SnapshotError};

/// The size of the read buffer.
const READ_BYTES: usize = 256 << 10;

/// Reads one snapshot file, checking everything on the way.
pub struct Reader {
    input: Input,
    header: Header,
    chain: u32,
    block_count: u64,
    block_bytes: u64,
    is_at_end: bool,
}

/// A description of a verified file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub meta: Meta,
    pub blocks: u64,
    pub bytes: u64,
    /// The last chain value, which covers the whole file.
    pub checksum: u32,
}

impl Report {
    pub fn id(&self) -> FileId {
        FileId {
            cluster: self.meta.cluster,
            group: self.meta.group,
            index: self.meta.index,
            term: self.meta.term,
            bytes: self.bytes,
            checksum: self.checksum,
        }
    }

    pub(crate) fn at(self, path: PathBuf) -> Found {
        Found {
            meta: self.meta,
            path,
            bytes: self.bytes,
            checksum: self.checksum,
        }
    }
}

/// A progress callback, since a large file takes minutes to read. After each block it receives the
/// bytes read and the total. It returns false to cancel.
pub type Watch<'a> = dyn FnMut(u64, u64) -> bool + 'a;

/// Reads a file from its first byte to its last and checks all of it.
pub fn verify(vfs: &dyn Vfs, path: &Path) -> Result<Report, SnapshotError> {
    verify_watched(vfs, path, &mut |_, _| true)
}

/// Like [`verify`], but reports progress. Returns [`SnapshotError::Stopped`] if `watch` cancels.
pub fn verify_watched(
    vfs: &dyn Vfs,
    path: &Path,
    watch: &mut Watch<'_>,
) -> Result<Report, SnapshotError> {
    let (meta, reader) = Reader::open(vfs, path)?;
    reader.verify(meta, watch)
}

/// Identifies a file from its header and end record. The blocks are not checked; the receiver does
/// that.
pub fn identify(vfs: &dyn Vfs, path: &Path) -> Result<FileId, SnapshotError> {
    let (meta, reader) = Reader::open(vfs, path)?;
    let mut input = reader.input;
    let bytes = input.file_bytes;
    let mut end = [0; RECORD_HEADER_BYTES + END_BODY_BYTES];
    let offset = bytes.saturating_sub(end.len() as u64);
    let read = input.origin.read(offset, &mut end);
    read.map_err(failed("reading", path))?;
    let (header, body) = end.split_at(RECORD_HEADER_BYTES);
    let header = header.first_chunk().and_then(RecordHeader::decode);
    let is_end = End::decode(body).is_some_and(|end| end.file_bytes == bytes);
    match header {
        Some((header, checksum)) if is_end && header.kind == RecordKind::End => Ok(FileId {
            cluster: meta.cluster,
            group: meta.group,
            index: meta.index,
            term: meta.term,
            bytes,
            checksum,
        }),
        _ => Err(input.damaged(offset, DamageKind::CutShort)),
    }
}

impl Reader {
    /// Opens a file and reads its header and head.
    pub fn open(vfs: &dyn Vfs, path: &Path) -> Result<(Meta, Reader), SnapshotError> {
        Reader::of_file(vfs.open_read(path), path)
    }

    /// Like [`Reader::open`], but reads from the device and not from the page cache.
    pub fn open_uncached(vfs: &dyn Vfs, path: &Path) -> Result<(Meta, Reader), SnapshotError> {
        Reader::of_file(vfs.open_uncached(path), path)
    }

    fn of_file(
        opened: io::Result<Box<dyn File>>,
        path: &Path,
    ) -> Result<(Meta, Reader), SnapshotError> {
        let file = opened.map_err(failed("opening", path))?;
        let file_bytes = file.len().map_err(failed("reading", path))?;
        Reader::begin(Input::new(Origin::File(file), file_bytes, path))
    }

    /// Like [`Reader::open`], for a stream of `file_bytes` bytes. `name` appears in errors.
    pub fn of_stream(
        stream: impl Read + Send + 'static,
        file_bytes: u64,
        name: &Path,
    ) -> Result<(Meta, Reader), SnapshotError> {
        let origin = Origin::Stream(Box::new(stream.take(file_bytes)));
        Reader::begin(Input::new(origin, file_bytes, name))
    }

    fn begin(mut input: Input) -> Result<(Meta, Reader), SnapshotError> {
        let header: [u8; HEADER_BYTES] = input.take_array()?;
        let Some((header, chain)) = Header::decode(&header) else {
            return Err(input.damaged(0, DamageKind::Header));
        };
        if header.version > FORMAT_VERSION {
            return Err(SnapshotError::NewerVersion {
                path: input.path,
                version: header.version,
                known: FORMAT_VERSION,
            });
        }
        let head_bytes = header.head_bytes as usize;
        if header.version != FORMAT_VERSION || head_bytes > HEAD_BYTES_MAX {
            return Err(input.damaged(0, DamageKind::Header));
        }
        let head_offset = input.offset;
        let head = input.take(head_bytes)?;
        if crc32c::crc32c(&head) != header.head_checksum {
            return Err(input.damaged(head_offset, DamageKind::Head));
        }
        let meta = Meta {
            cluster: header.cluster,
            group: header.group,
            term: header.term,
            index: header.index,
            time_ms: header.time_ms,
            head: Bytes::from(head),
        };
        let reader = Reader {
            input,
            header,
            chain,
            block_count: 0,
            block_bytes: 0,
            is_at_end: false,
        };
        Ok((meta, reader))
    }

    /// Returns the next block, or `None` after a valid end record.
    pub fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        if self.is_at_end {
            return Ok(None);
        }
        let offset = self.input.offset;
        let header: [u8; RECORD_HEADER_BYTES] = self.input.take_array()?;
        let Some((header, chain)) = RecordHeader::decode(&header) else {
            return Err(self.input.damaged(offset, DamageKind::Record));
        };
        if header.previous != self.chain || header.number != self.block_count + 1 {
            return Err(self.input.damaged(offset, DamageKind::Chain));
        }
        let body_bytes = header.body_bytes as usize;
        let bytes_max = match header.kind {
            RecordKind::Block => BLOCK_BYTES_MAX,
            RecordKind::End => END_BODY_BYTES,
        };
        if body_bytes > bytes_max {
            return Err(self.input.damaged(offset, DamageKind::Record));
        }
        let body = self.input.take(body_bytes)?;
        if crc32c::crc32c(&body) != header.body_checksum {
            return Err(self.input.damaged(offset, DamageKind::Body));
        }
        self.chain = chain;
        match header.kind {
            RecordKind::Block => {
                self.block_count += 1;
                self.block_bytes += body.len() as u64;
                Ok(Some(body))
            }
            RecordKind::End => self.end(offset, &body).map(|()| None),
        }
    }

    /// Reads the remaining blocks and checks them. Returns [`SnapshotError::Stopped`] if `watch` cancels.
    pub fn verify(mut self, meta: Meta, watch: &mut Watch<'_>) -> Result<Report, SnapshotError> {
        while self.next_block()?.is_some() {
            if !watch(self.offset(), self.file_bytes()) {
                return Err(SnapshotError::Stopped);
            }
        }
        Ok(self.report(meta))
    }

    /// Advises the kernel to drop the bytes between `from` and the read position from its cache. It
    /// may keep them, so a check of the disk needs [`Reader::open_uncached`].
    pub fn forget_cached(&self, from: u64) -> Result<(), SnapshotError> {
        let len = self.input.offset.saturating_sub(from);
        let Origin::File(file) = &self.input.origin else {
            return Ok(());
        };
        let forgotten = file.forget_cached(from, len);
        forgotten.map_err(failed("reading", &self.input.path))
    }

    /// Returns the number of bytes read so far.
    pub fn offset(&self) -> u64 {
        self.input.offset
    }

    pub fn file_bytes(&self) -> u64 {
        self.input.file_bytes
    }

    /// Returns the latest chain value. After the end record, this is the file's checksum.
    pub fn checksum(&self) -> u32 {
        self.chain
    }

    pub fn block_count(&self) -> u64 {
        self.block_count
    }

    /// Describes the file. Call this after the end record has been read.
    pub(crate) fn report(self, meta: Meta) -> Report {
        Report {
            meta,
            blocks: self.block_count,
            bytes: self.offset(),
            checksum: self.chain,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.input.path
    }

    pub(crate) fn header(&self) -> &Header {
        &self.header
    }

    fn end(&mut self, offset: u64, body: &[u8]) -> Result<(), SnapshotError> {
        let expected = End {
            blocks: self.block_count,
            block_bytes: self.block_bytes,
            file_bytes: self.input.offset,
        };
        if End::decode(body) != Some(expected) {
            return Err(self.input.damaged(offset, DamageKind::Totals));
        }
        if self.input.offset != self.input.file_bytes {
            return Err(self.input.damaged(self.input.offset, DamageKind::Trailing));
        }
        self.is_at_end = true;
        Ok(())
    }
}

/// The place from which the bytes come.
enum Origin {
    File(Box<dyn File>),
    Stream(Box<dyn Read + Send>),
}

impl Origin {
    /// Reads at least a byte, unless the input ends. A stream must stand at `offset`.
    fn read(&mut self, offset: u64, target: &mut [u8]) -> io::Result<usize> {
        match self {
            Origin::File(file) => file.read_full_at(offset, target),
            Origin::Stream(stream) => loop {
                match stream.read(target) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    read => return read,
                }
            },
        }
    }
}

/// A file that is read from front to back, in large pieces.
struct Input {
    origin: Origin,
    path: PathBuf,
    /// The length of the file when it was opened.
    file_bytes: u64,
    /// The offset of the next byte to be taken.
    offset: u64,
    buffer: Vec<u8>,
    /// Bytes of `buffer` already consumed.
    taken: usize,
}

impl Input {
    fn new(origin: Origin, file_bytes: u64, path: &Path) -> Input {
        Input {
            origin,
            path: path.to_path_buf(),
            file_bytes,
            offset: 0,
            buffer: Vec::new(),
            taken: 0,
        }
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads `count` bytes. Fails before allocating if the file is too short.
    fn take(&mut self, count: usize) -> Result<Vec<u8>, SnapshotError> {
        if count as u64 > self.file_bytes - self.offset {
            return Err(self.damaged(self.file_bytes, DamageKind::CutShort));
        }
        let mut bytes = vec![0; count];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, target: &mut [u8]) -> Result<(), SnapshotError> {
        let mut filled = 0;
        while filled < target.len() {
            let count = match &self.buffer[self.taken..] {
                // Large reads bypass the buffer.
                [] if target.len() - filled >= READ_BYTES => {
                    self.read_to(&mut target[filled..], self.offset)?
                }
                [] => {
                    self.refill()?;
                    0
                }
                available => {
                    let count = available.len().min(target.len() - filled);
                    target[filled..filled + count].copy_from_slice(&available[..count]);
                    self.taken += count;
                    count
                }
            };
            filled += count;
            self.offset += count as u64;
        }
        Ok(())
    }

    /// Reads the next piece into the buffer.
    fn refill(&mut self) -> Result<(), SnapshotError> {
        let left = self.file_bytes - self.offset;
        let count = usize::try_from(left).unwrap_or(usize::MAX).min(READ_BYTES);
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.resize(count, 0);
        let read = self.read_to(&mut buffer, self.offset)?;
        buffer.truncate(read);
        self.buffer = buffer;
        self.taken = 0;
        Ok(())
    }

    /// Reads at least a byte.
    fn read_to(&mut self, target: &mut [u8], offset: u64) -> Result<usize, SnapshotError> {
        let read = self.origin.read(offset, target);
        match read.map_err(failed("reading", &self.path))? {
            0 => Err(self.damaged(offset, DamageKind::CutShort)),
            read => Ok(read),
        }
    }

    fn damaged(&self, offset: u64, kind: DamageKind) -> SnapshotError {
        SnapshotError::damaged(&self.path, offset, kind)
    }
}
