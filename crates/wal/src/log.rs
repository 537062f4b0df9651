//! The open log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use buggify::Point;
use bytes::Bytes;
use vfs::Vfs;

use crate::format::{
    BASE_EMPTIES, CARRY_BASE_BYTES, DiskKind, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
    SEGMENT_HEADER_BYTES, VERSION_WITH_BASES, record_bytes,
};
use crate::index::{GroupIndex, Id};
use crate::live_repair::LiveRepair;
use crate::order::OrderCheck;
use crate::readback::Readback;
use crate::recovery::{self, Examination, Healing, Place, SnapshotEnd, failed};
use crate::remove::Segments;
use crate::reserve::{PrepareError, Reserve};
use crate::rotate::create_first;
use crate::scrub::Cursor;
use crate::seal::Seal;
use crate::segment::writer::{Batch, Content, Writer};
use crate::space_wait::SpaceWait;
use crate::{Identity, OpenError, Record, RecordKind, Recovery, WalError};

/// Entries up to this size may use the last space on a full disk. A new leader must append one
/// before it can serve reads.
pub const SMALL_ENTRY_BYTES: usize = 512;

/// Bytes that large entries must leave free, enough for a few hundred votes. At most an eighth of a
/// segment is reserved.
const LAST_ROOM_BYTES_MAX: u64 = 64 << 10;

/// Bytes reserved on a nearly full disk for writing `OLDEST`, so that old segments can still be
/// removed.
const REMOVAL_BYTES: u64 = 16 << 10;

/// The settings of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The size of new segments: a multiple of 4096, at least [`SEGMENT_BYTES_MIN`] and at most
    /// [`SEGMENT_BYTES_MAX`]. A larger record gets a longer segment.
    pub segment_bytes: u64,
    /// The number of segments to prepare in advance. [`Wal::space`] is ample when they exist.
    pub reserve_segments: usize,
    /// If false, [`Wal::sync`] does nothing. Only the test that demonstrates the need for syncs
    /// uses this.
    pub sync: bool,
    /// Makes a missing log an error. A node that lost its log must not continue under its id,
    /// because it has forgotten votes and entries.
    pub must_exist: bool,
    /// The tags of entries that recovery returns in [`GroupLog::tagged`](crate::GroupLog::tagged).
    /// Use this for the few entries needed at startup, such as membership changes.
    pub keep_tags: &'static [u8],
    /// Lets the log open despite damage, if its intact records prove that this snapshot holds all
    /// that is lost. The log then begins after the damage.
    pub snapshot: Option<SnapshotEnd>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            segment_bytes: 64 << 20,
            reserve_segments: 1,
            sync: true,
            must_exist: false,
            keep_tags: &[],
            snapshot: None,
        }
    }
}

/// The state of the disk space reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// The reserve is allocated.
    Ample,
    /// The reserve cannot be allocated, so the caller should refuse new work. Votes and bases still
    /// fit.
    Low,
}

/// The work that remains after [`Wal::prepare_next`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preparation {
    Done,
    More,
    /// Work remains, but the disk is full.
    NoSpace,
}

/// The log of a node, shared by all its groups. One thread owns it, and its calls block on I/O.
pub struct Wal {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) dir: PathBuf,
    pub(crate) identity: Identity,
    pub(crate) options: Options,
    pub(crate) writer: Writer,
    /// The segments before the one being written.
    pub(crate) segments: Segments,
    pub(crate) reserve: Reserve,
    pub(crate) groups: BTreeMap<u64, GroupIndex>,
    pub(crate) batch: Batch,
    pub(crate) readback: Readback,
    pub(crate) scrub: Option<Cursor>,
    pub(crate) seal: Seal,
    pub(crate) live_repair: LiveRepair,
    /// The end of the damage that the log was opened with. Nothing before it is read again.
    pub(crate) intact_from: Option<Place>,
    pub(crate) space_wait: SpaceWait,
    /// Set by the first failed write or sync, and never cleared.
    pub(crate) is_latched: bool,
}

impl Wal {
    /// Opens or creates the log in `dir`, and describes its content.
    ///
    /// All reported records are durable on return, even if their writer died before syncing. A
    /// damaged, foreign or newer log is refused and left unchanged.
    pub fn open(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        identity: Identity,
        options: Options,
    ) -> Result<(Wal, Recovery), OpenError> {
        let bytes = options.segment_bytes;
        if !bytes.is_multiple_of(4096) || !(SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&bytes)
        {
            return Err(OpenError::Options {
                segment_bytes: bytes,
            });
        }
        let mut examination = Examination::new(options.keep_tags, options.snapshot);
        if vfs.exists(dir).map_err(failed("look up", dir))? {
            recovery::examine(vfs.as_ref(), dir, identity, Some(bytes), &mut examination)
                .map_err(|error| error.into_open_error(dir))?;
        }
        if examination.segments.is_empty() && options.must_exist {
            return Err(OpenError::LogMissing {
                dir: dir.to_path_buf(),
            });
        }
        vfs::create_dir_durable(vfs.as_ref(), dir).map_err(failed("create", dir))?;
        let opened = recovery::repair(&vfs, dir, &examination)?;
        let mut reserve = Reserve::new(vfs.clone(), dir, bytes, opened.spares, opened.next);
        let writer = match opened.writer {
            Some(writer) => writer,
            None => create_first(&mut reserve, dir, identity, bytes)?,
        };
        let recovery = examination.recovery();
        let mut wal = Wal {
            readback: Readback::new(vfs.clone(), dir, identity),
            vfs,
            dir: dir.to_path_buf(),
            identity,
            options,
            writer,
            segments: opened.segments,
            reserve,
            groups: examination.groups,
            batch: Batch::default(),
            scrub: None,
            seal: Seal::default(),
            live_repair: LiveRepair::default(),
            intact_from: None,
            space_wait: SpaceWait::never(),
            is_latched: false,
        };
        wal.complete_carries(&examination.carried)?;
        if let Some(healing) = examination.healing {
            wal.record_healing(healing).map_err(|error| match error {
                WalError::Full => OpenError::Full {
                    dir: dir.to_path_buf(),
                    segment_bytes: bytes,
                },
                other => failed("heal", dir)(std::io::Error::other(other)),
            })?;
        }
        Ok((wal, recovery))
    }

    /// Records that the damaged part is not needed, so that its segments are removed as usual.
    fn record_healing(&mut self, healing: Healing) -> Result<(), WalError> {
        self.intact_from = healing.intact_from;
        self.append(healing.base.as_slice())?;
        self.sync()?;
        if healing.oldest > 0 {
            self.write_oldest(self.segments.oldest)?;
        }
        Ok(())
    }

    /// Sets the function that waits when a write or a sync finds no space inside its segment, as on
    /// a copy-on-write file system. The bytes are written again while `wait` returns true.
    /// Otherwise the call fails and latches the log.
    pub fn wait_for_space_with(&mut self, wait: impl FnMut() -> bool + Send + 'static) {
        self.space_wait = SpaceWait(Box::new(wait));
    }

    /// Appends records in order. They are readable at once, and durable after the next
    /// [`Wal::sync`].
    ///
    /// A call makes one write per segment, and syncs a full segment before it begins the next.
    /// [`WalError::Full`], [`WalError::TooLarge`] and [`WalError::OutOfOrder`] write nothing and
    /// leave the log usable. A failed write latches.
    ///
    /// A record that exceeds a normal segment gets a longer one, which holds all records of the call.
    /// If a normal segment no longer fits on the disk, a shorter one is used. Large entries get
    /// `Full` while some space remains. That space is for votes, bases and entries up to
    /// [`SMALL_ENTRY_BYTES`], which keep the node working and let it free space.
    pub fn append(&mut self, records: &[Record]) -> Result<(), WalError> {
        self.check_latch()?;
        self.check_order(records)?;
        let mut needed = self.segments_needed(records)?;
        let mut is_full_early =
            buggify::point(Point::SegmentFullEarly) || self.is_too_old_for(records);
        if is_full_early {
            // One for the early rotation, and one because the carries take up room.
            needed.segments += 2;
        }
        match self.ensure(&needed) {
            Ok(()) => is_full_early |= needed.is_long,
            Err(PrepareError::NoSpace) if needed.is_long => return Err(WalError::Full),
            Err(PrepareError::NoSpace) => {
                self.make_short_for(&needed)?;
                is_full_early = true;
            }
            Err(error) => {
                self.is_latched = true;
                return Err(prepare_failed(error));
            }
        }
        let result = match is_full_early {
            false => self.write(records),
            true => self.rotate().and_then(|()| self.write(records)),
        };
        self.is_latched |= result.is_err();
        result
    }

    /// Makes all appended records durable.
    ///
    /// A failure latches. The kernel may have dropped the unwritten pages, so a retry could falsely
    /// succeed. For a lack of space, see [`Wal::wait_for_space_with`].
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_latch()?;
        if self.writer.durable == self.writer.end {
            return Ok(());
        }
        if !self.options.sync {
            self.writer.mark_durable();
            return Ok(());
        }
        let result = self.writer.sync();
        let result = result.or_else(|error| self.writer.resync(error, &mut self.space_wait));
        result.map_err(|source| {
            self.is_latched = true;
            WalError::Sync {
                segment: self.writer.segment,
                source,
            }
        })
    }

    /// Does one step of preallocating segments and filling them with zeros. Call this when idle
    /// until it is done. A busy caller keeps up with one call per 128 KiB appended.
    ///
    /// A step writes and syncs at most 128 KiB, or creates or renames one file, so it takes about
    /// a millisecond. It affects only speed: [`Wal::append`] creates segments itself if needed.
    pub fn prepare_next(&mut self) -> Result<Preparation, WalError> {
        self.check_latch()?;
        if buggify::point(Point::PreparationSkipped) {
            return Ok(Preparation::Done);
        }
        if self.writer.can_zero_ahead() {
            let segment = self.writer.segment;
            self.writer
                .zero_ahead(&mut self.space_wait)
                .map_err(|source| {
                    self.is_latched = true;
                    WalError::Prepare { segment, source }
                })?;
            return Ok(Preparation::More);
        }
        let step = if self.reserve.is_filling() {
            self.reserve.fill()
        } else if self.reserve.ready() < self.options.reserve_segments {
            self.reserve.begin()
        } else {
            return Ok(Preparation::Done);
        };
        match step {
            Ok(()) => Ok(Preparation::More),
            Err(PrepareError::NoSpace) => Ok(Preparation::NoSpace),
            Err(PrepareError::Io { segment, source }) => {
                self.is_latched = true;
                Err(WalError::Prepare { segment, source })
            }
        }
    }

    /// Returns true if the next records need [`Wal::prepare_next`] to find prepared space.
    pub fn is_short_of_zeros(&self) -> bool {
        self.writer.is_short_of_zeros()
    }

    /// Tries to allocate the reserve, and reports the result. This takes about a millisecond if the
    /// file system supports preallocation. Poll it while the result is `Low`.
    pub fn space(&mut self) -> Space {
        while self.reserve.allocated() < self.options.reserve_segments {
            let step = if self.is_latched {
                return Space::Low;
            } else if self.reserve.is_filling() {
                self.reserve.complete()
            } else {
                self.reserve.begin()
            };
            match step {
                Ok(()) => {}
                Err(PrepareError::NoSpace) => return Space::Low,
                Err(PrepareError::Io { .. }) => {
                    self.is_latched = true;
                    return Space::Low;
                }
            }
        }
        Space::Ample
    }

    /// Reads and verifies the entries `first..=last` of a group, as far as their bodies fit in
    /// `bytes_max`. Returns at least one if `first` exists.
    ///
    /// Stops at the end of the log. Returns [`WalError::NotHeld`] if `first` precedes its start.
    pub fn read(
        &self,
        group: u64,
        first: u64,
        last: u64,
        bytes_max: usize,
    ) -> Result<Vec<Record>, WalError> {
        self.check_latch()?;
        let Some(index) = self.groups.get(&group) else {
            return Ok(Vec::new());
        };
        let bytes_max = match buggify::point(Point::ReadOneRecord) {
            false => bytes_max,
            true => 0,
        };
        let wanted = index.wanted(group, first, last, bytes_max)?;
        self.readback.read(&self.writer, group, index, &wanted)
    }

    /// The number of the segment that is being written, and the offset where the next record goes.
    pub fn position(&self) -> (u64, u64) {
        (self.writer.segment, self.writer.end)
    }

    /// Returns the bytes of entries that fit into the current segment and still leave room for votes.
    pub fn room_for_entries(&self) -> u64 {
        self.writer.room().saturating_sub(self.last_room_bytes())
    }

    fn last_room_bytes(&self) -> u64 {
        LAST_ROOM_BYTES_MAX.min(self.options.segment_bytes / 8)
    }

    /// Returns true if a write or sync has failed.
    pub fn is_latched(&self) -> bool {
        self.is_latched
    }

    /// Returns true if the current segment's format cannot hold these records. They go into a new
    /// segment, so that an older program reports a newer version instead of damage.
    fn is_too_old_for(&self, records: &[Record]) -> bool {
        self.writer.version < VERSION_WITH_BASES
            && records.iter().any(|record| record.kind == RecordKind::Base)
    }

    pub(crate) fn check_latch(&self) -> Result<(), WalError> {
        if self.is_latched {
            Err(WalError::Latched)
        } else {
            Ok(())
        }
    }

    fn check_order(&self, records: &[Record]) -> Result<(), WalError> {
        let mut order = OrderCheck::default();
        for record in records {
            let kind = disk_kind(record.kind);
            let id = Id {
                term: record.term,
                index: record.index,
            };
            order
                .next(&self.groups, kind, record.group, id)
                .map_err(|wrong| {
                    let (group, kind, index) = (record.group, record.kind, record.index);
                    WalError::OutOfOrder {
                        group,
                        kind,
                        index,
                        expected: wrong.expected,
                    }
                })?;
        }
        Ok(())
    }

    /// Computes the space that `records` need beyond the current segment, assuming the largest
    /// possible carries.
    fn segments_needed(&self, records: &[Record]) -> Result<Needed, WalError> {
        let mut room = self.writer.room();
        let total: u64 = records
            .iter()
            .map(|record| record_bytes(record.body.len() as u64))
            .sum();
        let leaves_room = records.iter().any(is_large_entry);
        let left_free = match leaves_room {
            true => self.last_room_bytes(),
            false => 0,
        };
        let carried = if total <= room {
            0
        } else {
            self.carried_bytes_max(records)
        };
        let segment_bytes = self.options.segment_bytes;
        let bytes_max = segment_bytes.saturating_sub(SEGMENT_HEADER_BYTES as u64 + carried);
        let (mut segments, mut is_long) = (0, false);
        for record in records {
            let bytes = record_bytes(record.body.len() as u64);
            if bytes > room {
                if bytes > bytes_max {
                    is_long = true;
                    break;
                }
                segments += 1;
                room = bytes_max;
            }
            room -= bytes;
        }
        let alone =
            SEGMENT_HEADER_BYTES as u64 + self.carried_bytes_max(records) + total + left_free;
        if is_long && alone > SEGMENT_BYTES_MAX {
            return Err(WalError::TooLarge {
                bytes: total,
                bytes_max: SEGMENT_BYTES_MAX - (alone - total),
            });
        }
        Ok(Needed {
            segments,
            is_long,
            leaves_room,
            is_room_left: room >= left_free,
            alone: alone.next_multiple_of(SEGMENT_BYTES_MIN),
        })
    }

    /// Prepares the needed segments, and one more if they would leave no room for small records.
    fn ensure(&mut self, needed: &Needed) -> Result<(), PrepareError> {
        if needed.is_long {
            // The reserve gives way only to a segment that fits, so a retry does not churn it.
            let free = self.vfs.free_bytes(&self.dir).unwrap_or(u64::MAX);
            if free.saturating_add(self.reserve.bytes()) < needed.alone + REMOVAL_BYTES {
                return Err(PrepareError::NoSpace);
            }
            self.reserve.discard()?;
            return self.reserve.make_exact(needed.alone);
        }
        let is_next_there = self.reserve.allocated() > needed.segments;
        let behind = usize::from(!needed.is_room_left && !is_next_there);
        self.reserve.ensure(needed.segments + behind)
    }

    /// Prepares a segment that is just long enough, when a normal one does not fit on the disk.
    fn make_short_for(&mut self, needed: &Needed) -> Result<(), WalError> {
        let is_shorter = needed.alone < self.options.segment_bytes;
        if !is_shorter || self.reserve.allocated() > 0 {
            return Err(WalError::Full);
        }
        // Keep the space that deleting segments needs.
        let is_last_room_taken = needed.leaves_room && {
            let free = self.vfs.free_bytes(&self.dir).unwrap_or(u64::MAX);
            free < needed.alone + REMOVAL_BYTES
        };
        if is_last_room_taken {
            return Err(WalError::Full);
        }
        self.reserve.make_exact(needed.alone).map_err(|error| {
            self.is_latched |= matches!(error, PrepareError::Io { .. });
            prepare_failed(error)
        })
    }

    pub(crate) fn carried_bytes_max(&self, records: &[Record]) -> u64 {
        let state_bytes = |index: &GroupIndex| index.state().map_or(0, Bytes::len) as u64;
        let mut groups: BTreeMap<u64, u64> = self
            .groups
            .iter()
            .map(|(group, index)| (*group, state_bytes(index)))
            .collect();
        for record in records {
            let bytes = groups.entry(record.group).or_default();
            if record.kind == RecordKind::State {
                *bytes = (*bytes).max(record.body.len() as u64);
            }
        }
        groups
            .values()
            .map(|bytes| record_bytes(CARRY_BASE_BYTES as u64 + *bytes))
            .sum()
    }

    fn write(&mut self, mut records: &[Record]) -> Result<(), WalError> {
        while !records.is_empty() {
            self.batch.restart(&self.writer);
            let room = self.writer.room();
            let fitting = records
                .iter()
                .scan(0, |bytes, record| {
                    *bytes += record_bytes(record.body.len() as u64);
                    Some(*bytes)
                })
                .take_while(|bytes| *bytes <= room)
                .count();
            let (fitting, rest) = records.split_at(fitting);
            for record in fitting {
                self.gather(record);
            }
            self.write_batch()?;
            records = rest;
            if !records.is_empty() {
                self.rotate()?;
            }
        }
        Ok(())
    }

    /// Adds a record to the batch and the index. The index needs no rollback, because a failed
    /// write latches the log.
    fn gather(&mut self, record: &Record) {
        let group = self.groups.entry(record.group).or_default();
        let mut content = content(record);
        if record.kind == RecordKind::Base {
            let id = Id {
                term: record.term,
                index: record.index,
            };
            let is_held = group.holds(id).unwrap_or(false);
            content.tag = if is_held { 0 } else { BASE_EMPTIES };
        }
        let (offset, header) = self.batch.push(&content);
        let body = match record.kind {
            RecordKind::State => record.body.clone(),
            RecordKind::Entry | RecordKind::Truncate | RecordKind::Base => Bytes::new(),
        };
        group.apply(self.writer.segment, offset, &header, body);
    }

    pub(crate) fn write_batch(&mut self) -> Result<(), WalError> {
        if self.batch.len() == 0 {
            return Ok(());
        }
        let (segment, offset) = self.position();
        self.space_wait
            .write(|| self.writer.write(&mut self.batch))
            .map_err(|source| WalError::Write {
                segment,
                offset,
                source,
            })
    }
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Wal")
            .field("dir", &self.dir)
            .field("identity", &self.identity)
            .field("position", &self.position())
            .field("is_latched", &self.is_latched)
            .finish_non_exhaustive()
    }
}

/// The space that records need beyond the current segment.
struct Needed {
    /// Segments of the usual length.
    segments: usize,
    /// True if a record exceeds that length.
    is_long: bool,
    /// True if the records must leave room for votes, bases and small entries.
    leaves_room: bool,
    /// True if the last segment has that room.
    is_room_left: bool,
    /// The length of a segment that holds only these records and that room.
    alone: u64,
}

fn prepare_failed(error: PrepareError) -> WalError {
    match error {
        PrepareError::NoSpace => WalError::Full,
        PrepareError::Io { segment, source } => WalError::Prepare { segment, source },
    }
}

/// Returns true if a record must not use the reserved space.
fn is_large_entry(record: &Record) -> bool {
    record.kind == RecordKind::Entry && record.body.len() > SMALL_ENTRY_BYTES
}

fn disk_kind(kind: RecordKind) -> DiskKind {
    match kind {
        RecordKind::Entry => DiskKind::Entry,
        RecordKind::Truncate => DiskKind::Truncate,
        RecordKind::State => DiskKind::State,
        RecordKind::Base => DiskKind::Base,
    }
}

fn content(record: &Record) -> Content<'_> {
    Content {
        kind: disk_kind(record.kind),
        group: record.group,
        term: record.term,
        index: record.index,
        tag: record.tag,
        stamp: record.stamp,
        body: &record.body,
    }
}
