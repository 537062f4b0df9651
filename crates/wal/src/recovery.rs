//! Reads a log at startup. This module collects the facts, and `decision` judges them.

mod files;
mod heal;
mod repair;
mod take_in;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use vfs::Vfs;

use crate::decision::{Next, Stop, StopSeen, StopVerdict, judge_stop};
use crate::format::{FORMAT_VERSION, SegmentHeader, segment_seed};
use crate::index::GroupIndex;
use crate::oldest::{self, OLDEST_NAME};
use crate::recovery::files::{SegmentFile, judge_files, list_files, oldest_needed};
pub(crate) use crate::recovery::heal::{Healing, Place};
pub use crate::recovery::heal::{NeededSnapshot, SnapshotEnd, needed_snapshot};
pub(crate) use crate::recovery::repair::repair;
use crate::remove::Closed;
use crate::segment::reader::{Reader, Step};
use crate::{Damage, Identity, OpenError, Record, Why};

/// The resolution of [`GroupLog::places`].
const PLACES_PER_SEGMENT: u64 = 16;

/// The content of a log when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The groups that have anything in the log.
    pub groups: BTreeMap<u64, GroupLog>,
    /// The torn write that was cut off, if there was one.
    pub torn_bytes_cut: Option<TornTail>,
    /// Unused segments whose bytes changed after they were prepared. No data is lost, but the disk
    /// may be failing.
    pub rotten_spares: Vec<u64>,
    /// The first damage, if [`crate::Options::snapshot`] covers all of it.
    pub healed: Option<Damage>,
    /// Segments in use.
    pub segments: u64,
    /// Records read.
    pub records: u64,
    /// True if the log was just created.
    pub is_new: bool,
}

/// The recovered log of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLog {
    /// The body of the latest [`crate::RecordKind::State`].
    pub state: Option<Bytes>,
    /// The term and index of the entry before `first`. Both are 0 if the log begins at index 1. The
    /// term is 0 if no [`crate::RecordKind::Base`] named it.
    pub base: (u64, u64),
    /// The first index held, or the next index if the log is empty.
    pub first: u64,
    /// The term and index of the last entry, or `base` if the log is empty.
    pub last: (u64, u64),
    /// The first index of each run of entries of one term, and that term.
    pub term_runs: Vec<(u64, u64)>,
    /// The stamp of the last entry.
    pub last_stamp: u64,
    /// Bytes of the bodies of the entries held.
    pub bytes: u64,
    /// Sampled entries in order, each as its index and its distance in bytes from the end of the
    /// log. The samples include each segment's first entry, and are at most a sixteenth of a
    /// segment plus one record apart.
    pub places: Vec<(u64, u64)>,
    /// The held entries with a tag in [`crate::Options::keep_tags`], in order.
    pub tagged: Vec<Record>,
}

/// A torn write that was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a torn write of {bytes} bytes at offset {offset} of segment {segment}")]
pub struct TornTail {
    pub segment: u64,
    /// The offset of the first torn record.
    pub offset: u64,
    /// Bytes from there to the last one that was written.
    pub bytes: u64,
}

/// A segment in use, as it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentRead {
    pub(crate) header: SegmentHeader,
    pub(crate) records: u64,
    /// The offset after the last intact record.
    pub(crate) end: u64,
    pub(crate) chain: u32,
    pub(crate) durable: u64,
}

/// The result of reading a log's directory, before any repair.
#[derive(Default)]
pub(crate) struct Examination {
    pub(crate) groups: BTreeMap<u64, GroupIndex>,
    /// The segments in use that were read, in order; the last may be damaged.
    pub(crate) segments: Vec<SegmentRead>,
    pub(crate) torn: Option<TornTail>,
    pub(crate) spares: Vec<(u64, u64)>,
    /// The discarded segments that changed after they were prepared.
    pub(crate) rotten_spares: Vec<u64>,
    /// Files without data that must be deleted.
    pub(crate) discards: Vec<PathBuf>,
    /// The oldest segment that is needed.
    pub(crate) oldest: u64,
    /// All segment files seen, in order.
    pub(crate) files: Vec<u64>,
    /// The number and length of each file before `oldest`.
    pub(crate) obsolete: Vec<(u64, u64)>,
    /// The carries of the segment that was read last.
    pub(crate) carried: Carries,
    /// The progress behind damage, if the log has any.
    pub(crate) healing: Option<Healing>,
    snapshot: Option<SnapshotEnd>,
    /// The tags of the entries to collect in `tagged`.
    keep_tags: &'static [u8],
    tagged: BTreeMap<u64, Vec<Record>>,
}

/// The carries of one segment.
#[derive(Default)]
pub(crate) struct Carries {
    /// The groups that have a carry.
    pub(crate) groups: BTreeSet<u64>,
    /// True if every group of the earlier segments has a carry.
    pub(crate) is_complete: bool,
}

/// The reason why an examination ended early.
pub(crate) enum ExamineError {
    Damaged(Damage),
    Newer {
        segment: u64,
        version: u32,
    },
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl ExamineError {
    pub(crate) fn into_open_error(self, dir: &Path) -> OpenError {
        let dir = dir.to_path_buf();
        match self {
            ExamineError::Damaged(damage) => OpenError::Damaged { dir, damage },
            ExamineError::Newer { segment, version } => OpenError::NewerFormat {
                dir,
                segment,
                version,
                known: FORMAT_VERSION,
            },
            ExamineError::Io {
                operation,
                path,
                source,
            } => OpenError::Io {
                operation,
                path,
                source,
            },
        }
    }
}

fn damaged(segment: u64, offset: u64, why: Why) -> ExamineError {
    ExamineError::Damaged(Damage {
        segment,
        offset,
        why,
    })
}

/// Reads and judges a log. Prepared segments are usable only with the length `spare_bytes`. After
/// an error, `examination` holds the results so far.
pub(crate) fn examine(
    vfs: &dyn Vfs,
    dir: &Path,
    identity: Identity,
    spare_bytes: Option<u64>,
    examination: &mut Examination,
) -> Result<(), ExamineError> {
    let examined = examine_once(vfs, dir, identity, spare_bytes, examination);
    if let Err(ExamineError::Damaged(damage)) = examined
        && let Some(healed) = heal::examine(vfs, dir, identity, spare_bytes, examination, damage)?
    {
        *examination = healed;
        return Ok(());
    }
    examined
}

fn examine_once(
    vfs: &dyn Vfs,
    dir: &Path,
    identity: Identity,
    spare_bytes: Option<u64>,
    examination: &mut Examination,
) -> Result<(), ExamineError> {
    let files = list_files(vfs, dir, examination)?;
    let said = oldest::read(vfs, dir, identity).map_err(|source| ExamineError::Io {
        operation: "read",
        path: dir.join(OLDEST_NAME),
        source,
    })?;
    let healing = examination.healing.as_ref();
    examination.oldest = oldest_needed(&files, said).max(healing.map_or(0, |it| it.oldest));
    let in_use = judge_files(&files, identity, spare_bytes, examination)?;
    if let (Some(segment), []) = (said, in_use.as_slice()) {
        return Err(damaged(segment, 0, Why::Missing));
    }
    for (position, file) in in_use.iter().enumerate() {
        let next = in_use
            .get(position + 1)
            .and_then(|next| next.header.as_ref().ok());
        read_segment(
            file,
            next.map(|(header, _)| header),
            position == 0,
            examination,
        )?;
    }
    let is_lacking =
        examination.healing.is_none() && examination.groups.values().any(GroupIndex::lacks_entries);
    match in_use.first() {
        Some(first) if is_lacking => Err(damaged(first.number - 1, 0, Why::Missing)),
        _ => Ok(()),
    }
}

/// Reads one segment's records into the examination, and judges where they stop.
fn read_segment(
    file: &SegmentFile,
    next: Option<&SegmentHeader>,
    is_first: bool,
    examination: &mut Examination,
) -> Result<(), ExamineError> {
    let Ok((header, chain)) = file.header else {
        return Err(damaged(file.number, 0, Why::HeaderLost));
    };
    let seed = segment_seed(header.identity, header.segment);
    let mut reader = Reader::new(file.file.as_ref(), seed, chain, header.segment_bytes);
    let io = |source| ExamineError::Io {
        operation: "read",
        path: file.path.clone(),
        source,
    };
    let groups_before = examination.groups.len();
    examination.carried = Carries::default();
    let mut records = 0;
    let verdict = loop {
        let stop = match reader.look().map_err(io)? {
            Step::Stop(stop) => stop,
            Step::Record(found) => {
                let body = match examination.wants_body(&found) {
                    true => reader.body(&found).map_err(io)?,
                    false => Bytes::new(),
                };
                if examination.take_in(&header, is_first, &found, body) {
                    reader.advance(&found);
                    records += 1;
                    continue;
                }
                Stop::Content
            }
        };
        let verdict = judge(&mut reader, stop, next).map_err(io)?;
        let is_damaged = matches!(verdict, StopVerdict::Damaged(_));
        if !(is_damaged
            && examination
                .skip_damage(&mut reader, &header, stop)
                .map_err(io)?)
        {
            break verdict;
        }
    };
    let carried = &mut examination.carried;
    carried.is_complete = carried.groups.len() >= groups_before;
    let end = reader.offset();
    examination.segments.push(SegmentRead {
        header,
        records,
        end,
        chain: reader.chain(),
        durable: reader.durable(),
    });
    match verdict {
        StopVerdict::Clean => Ok(()),
        StopVerdict::Damaged(why) => Err(damaged(header.segment, end, why)),
        StopVerdict::CutTornTail => {
            let bytes = reader.content_end().map_err(io)? - end;
            debug_assert_ne!(bytes, 0, "something is torn");
            examination.torn = Some(TornTail {
                segment: header.segment,
                offset: end,
                bytes,
            });
            Ok(())
        }
    }
}

/// Collects the facts about the place where a segment's intact records stop, and judges them.
fn judge(
    reader: &mut Reader<'_>,
    stop: Stop,
    next: Option<&SegmentHeader>,
) -> io::Result<StopVerdict> {
    let here = (reader.offset(), reader.chain());
    let next = match next {
        None => Next::None,
        Some(next) if (next.previous_end, next.previous_chain) == here => Next::Continues,
        Some(_) => Next::Contradicts,
    };
    Ok(judge_stop(StopSeen {
        stop,
        is_torn_shape: reader.is_torn_shape(stop)?,
        behind: reader.behind()?,
        next,
    }))
}

/// Returns a closure for `map_err` that adds the operation and the path.
pub(crate) fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.to_path_buf();
    move |source| OpenError::Io {
        operation,
        path,
        source,
    }
}

impl Examination {
    /// The segments before the last one in use.
    fn closed(&self) -> VecDeque<Closed> {
        let before_last = self.segments.len().saturating_sub(1);
        let closed = self.segments[..before_last].iter().map(|read| Closed {
            segment: read.header.segment,
            version: read.header.version,
            segment_bytes: read.header.segment_bytes,
            end: read.end,
            chain: read.chain,
        });
        closed.collect()
    }

    fn places(&self, index: &GroupIndex) -> Vec<(u64, u64)> {
        let mut places = Vec::new();
        let mut behind = 0;
        let mut ends = BTreeMap::new();
        for (position, read) in self.segments.iter().rev().enumerate() {
            let is_last = position == 0;
            let bytes = if is_last {
                read.end
            } else {
                read.header.segment_bytes
            };
            behind += bytes;
            ends.insert(read.header.segment, (behind, bytes / PLACES_PER_SEGMENT));
        }
        let mut before: Option<(u64, u64)> = None;
        for (entry, segment, offset) in index.places() {
            let is_apart = |(other, at): (u64, u64), apart| other != segment || offset - at > apart;
            if let Some(&(behind, apart)) = ends.get(&segment)
                && before.is_none_or(|before| is_apart(before, apart))
            {
                places.push((entry, behind - offset));
                before = Some((segment, offset));
            }
        }
        places
    }

    /// The examination's outcome as callers see it.
    pub(crate) fn recovery(&self) -> Recovery {
        let emptied = self.healing.as_ref().and_then(|it| it.emptied.as_ref());
        let groups = self.groups.iter().map(|(group, index)| {
            let index = emptied.unwrap_or(index);
            let last = index.last();
            let log = GroupLog {
                state: index.state().cloned(),
                base: (index.base().id.term, index.base().id.index),
                first: index.first(),
                last: (last.term, last.index),
                term_runs: index.term_runs().to_vec(),
                last_stamp: index.last_stamp(),
                bytes: index.bytes(),
                places: self.places(index),
                tagged: self.tagged.get(group).cloned().unwrap_or_default(),
            };
            (*group, log)
        });
        Recovery {
            groups: groups.collect(),
            torn_bytes_cut: self.torn,
            rotten_spares: self.rotten_spares.clone(),
            healed: self.healing.as_ref().map(|healing| healing.damage),
            segments: self.segments.len() as u64,
            records: self.segments.iter().map(|segment| segment.records).sum(),
            is_new: self.segments.is_empty(),
        }
    }
}
