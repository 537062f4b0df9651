//! Lists the records of a log, for `quorate wal dump`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use bytes::Bytes;
use vfs::Vfs;

use crate::decision::{Behind, Stop};
use crate::format::{BASE_EMPTIES, DiskKind, SegmentHeader, segment_number, segment_seed};
use crate::oldest::{self, OLDEST_NAME};
use crate::segment::reader::{Reader, Step};
use crate::verify::{OfflineError, log_dir, read_segment_header};

/// As much of a body as a line shows.
const SHOWN_BYTES: usize = 32;

/// The length of [`DumpRecord::preview`].
const PREVIEW_BYTES: usize = 96;

/// One thing found in a log. `Display` is the line that the tool prints.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DumpLine {
    /// A segment begins.
    Segment(SegmentHeader),
    /// A segment file without an intact header: prepared and not used, or damaged.
    Headless {
        segment: u64,
    },
    Record(DumpRecord),
    /// The content of `OLDEST`.
    Oldest {
        /// The oldest segment that is needed.
        segment: u64,
    },
    /// The records of a segment end, or stop being intact.
    Stop {
        segment: u64,
        offset: u64,
        stop: Stop,
        behind: Behind,
    },
}

/// An intact record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpRecord {
    pub segment: u64,
    pub offset: u64,
    pub kind: DiskKind,
    pub group: u64,
    pub term: u64,
    pub index: u64,
    pub tag: u8,
    pub stamp: u64,
    /// The offset up to which the segment was durable when the record was written.
    pub durable: u32,
    pub body_bytes: u32,
    /// The first bytes of the body.
    pub preview: Bytes,
    pub body: Bytes,
    /// True for an entry that a later record drops as uncommitted. Its index may be used again.
    pub is_dropped: bool,
    /// True if the record follows the previous one printed. False after damage.
    pub is_chained: bool,
}

/// Calls `line` for each item in a log, in order. After damage, it continues with the next intact
/// record.
///
/// `path` is a data directory or its `wal` directory. The log is read twice, one record at a time.
pub fn dump(
    vfs: &dyn Vfs,
    path: &Path,
    line: &mut dyn FnMut(DumpLine),
) -> Result<(), OfflineError> {
    // The first dropped index, by group and place. Within a group, later places have higher indexes.
    let mut cuts: BTreeMap<(u64, u64, u64), u64> = BTreeMap::new();
    walk(vfs, path, &mut |item| {
        if let DumpLine::Record(record) = item
            && let Some(index) = record.first_dropped()
        {
            cuts.retain(|(group, ..), earlier| *group != record.group || *earlier < index);
            cuts.insert((record.group, record.segment, record.offset), index);
        }
    })?;
    walk(vfs, path, &mut |mut item| {
        if let DumpLine::Record(record) = &mut item
            && record.kind == DiskKind::Entry
        {
            let place = (record.group, record.segment, record.offset);
            let next = cuts.range(place..=(record.group, u64::MAX, 0)).next();
            record.is_dropped = next.is_some_and(|(_, index)| *index <= record.index);
        }
        line(item);
    })
}

pub(crate) fn walk(
    vfs: &dyn Vfs,
    path: &Path,
    line: &mut dyn FnMut(DumpLine),
) -> Result<(), OfflineError> {
    let dir = log_dir(vfs, path)?;
    let io = |operation, path: &Path| {
        let path = path.to_path_buf();
        move |source| OfflineError::Io {
            operation,
            path,
            source,
        }
    };
    let mut identity = None;
    for name in vfs.list(&dir).map_err(io("list", &dir))? {
        let Some(segment) = name.to_str().and_then(segment_number) else {
            continue;
        };
        let path = dir.join(&name);
        match read_segment_header(vfs, &path).map_err(io("read", &path))? {
            None => line(DumpLine::Headless { segment }),
            Some((header, chain)) => {
                line(DumpLine::Segment(header));
                identity = Some(header.identity);
                dump_segment(vfs, &path, segment, &header, chain, line)
                    .map_err(io("read", &path))?;
            }
        }
    }
    if let Some(identity) = identity {
        let path = dir.join(OLDEST_NAME);
        let oldest = oldest::read(vfs, &dir, identity).map_err(io("read", &path))?;
        if let Some(segment) = oldest {
            line(DumpLine::Oldest { segment });
        }
    }
    Ok(())
}

fn dump_segment(
    vfs: &dyn Vfs,
    path: &Path,
    segment: u64,
    header: &SegmentHeader,
    chain: u32,
    line: &mut dyn FnMut(DumpLine),
) -> std::io::Result<()> {
    let file = vfs.open_read(path)?;
    let seed = segment_seed(header.identity, header.segment);
    let segment_bytes = header.segment_bytes.min(file.len()?);
    let mut reader = Reader::new(file.as_ref(), seed, chain, segment_bytes);
    let mut is_chained = true;
    loop {
        match reader.look()? {
            Step::Record(found) => {
                let record = found.header;
                let body = reader.body(&found)?;
                line(DumpLine::Record(DumpRecord {
                    segment,
                    offset: found.offset,
                    kind: found.kind,
                    group: record.group,
                    term: record.term,
                    index: record.index,
                    tag: record.tag,
                    stamp: record.stamp,
                    durable: record.durable,
                    body_bytes: record.body_bytes,
                    preview: body.slice(..body.len().min(PREVIEW_BYTES)),
                    body,
                    is_dropped: false,
                    is_chained,
                }));
                is_chained = true;
                reader.advance(&found);
            }
            Step::Stop(stop) => {
                let offset = reader.offset();
                // The zeros after the last record are checked faster than they are searched.
                let behind = match reader.behind()? {
                    Behind::Zeros => Behind::Zeros,
                    _ => reader.skip_to_intact()?,
                };
                line(DumpLine::Stop {
                    segment,
                    offset,
                    stop,
                    behind,
                });
                is_chained = false;
                if behind != Behind::Records {
                    return Ok(());
                }
            }
        }
    }
}

impl DumpLine {
    /// Returns true if records stop being intact here, and more of them follow.
    pub fn is_damage(&self) -> bool {
        matches!(self, DumpLine::Stop { behind, .. } if *behind == Behind::Records)
    }
}

impl DumpRecord {
    /// Returns the index from which this record drops the earlier entries.
    fn first_dropped(&self) -> Option<u64> {
        match self.kind {
            DiskKind::Truncate => Some(self.index),
            DiskKind::Base if self.tag == BASE_EMPTIES => self.index.checked_add(1),
            _ => None,
        }
    }
}

impl fmt::Display for DumpLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DumpLine::Segment(header) => write!(
                formatter,
                "segment {} format {} cluster {:016x} node {} bytes {} oldest {} after {}@{:08x}",
                header.segment,
                header.version,
                header.identity.cluster,
                header.identity.node,
                header.segment_bytes,
                header.oldest,
                header.previous_end,
                header.previous_chain
            ),
            DumpLine::Headless { segment } => write!(formatter, "segment {segment} has no header"),
            DumpLine::Oldest { segment } => write!(
                formatter,
                "{OLDEST_NAME}: segments before {segment} are not needed"
            ),
            DumpLine::Record(record) => write!(formatter, "{record}"),
            DumpLine::Stop {
                segment,
                offset,
                stop,
                behind,
            } => match (stop, behind) {
                (Stop::End | Stop::Zeros, Behind::Zeros) => {
                    write!(formatter, "segment {segment} ends at {offset}")
                }
                _ => write!(
                    formatter,
                    "segment {segment} STOPS at {offset}: {stop:?} stands there, {behind:?} behind"
                ),
            },
        }
    }
}

impl fmt::Display for DumpRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            DiskKind::Entry => "entry",
            DiskKind::Truncate => "truncate",
            DiskKind::State => "state",
            DiskKind::Carry => "carry",
            DiskKind::Base => "base",
        };
        write!(
            formatter,
            "{}:{} {kind} group {} ({}, {}) tag {} stamp {} durable {} body {}",
            self.segment,
            self.offset,
            self.group,
            self.term,
            self.index,
            self.tag,
            self.stamp,
            self.durable,
            self.body_bytes
        )?;
        let shown = &self.preview[..self.preview.len().min(SHOWN_BYTES)];
        if !shown.is_empty() {
            write!(formatter, " \"{}\"", shown.escape_ascii())?;
        }
        if shown.len() < self.body_bytes as usize {
            formatter.write_str("...")?;
        }
        if self.is_chained {
            Ok(())
        } else {
            formatter.write_str(" (behind damage)")
        }
    }
}
