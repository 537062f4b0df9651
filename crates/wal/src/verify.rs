//! Checking a log without opening it: `quorate wal verify`.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use vfs::Vfs;

use crate::data_dir::{self, DataDirError};
use crate::error::RESTORE_ADVICE;
use crate::format::{SEGMENT_HEADER_BYTES, SegmentHeader, segment_number};
use crate::recovery::{Examination, ExamineError, examine};
use crate::{Damage, GroupLog, Identity, KnownPeers, SnapshotEnd, TornTail};

/// The reason why a log cannot be inspected.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OfflineError {
    /// Caller: there is no log there.
    #[error("{}: no segments of a log here or in its subdirectory `wal`", path.display())]
    NoLog { path: PathBuf },
    /// Disk: an operation failed.
    #[error("{}: {operation} failed: {source}", path.display())]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// The result of verifying a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The log's directory.
    pub dir: PathBuf,
    /// The log's owner, if any file names it.
    pub identity: Option<Identity>,
    /// The segment files, in order.
    pub segments: Vec<SegmentReport>,
    /// The groups, as far as they were read.
    pub groups: Vec<(u64, GroupLog)>,
    /// A torn write at the end, which the next start will cut off.
    pub torn: Option<TornTail>,
    /// Damage that the given snapshot covers, so that a node starts.
    pub healed: Option<Damage>,
    /// True if the data directory shows that its node has never met another.
    pub is_only_copy: bool,
    /// The first problem found.
    pub problem: Option<Problem>,
}

/// One segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentReport {
    pub segment: u64,
    pub state: SegmentState,
}

/// The state of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentState {
    /// It was read.
    Read {
        /// The number of intact records.
        records: u64,
        /// The offset after the last intact record.
        end: u64,
        /// The length of the file.
        segment_bytes: u64,
    },
    /// It was prepared and not used yet.
    Spare,
    /// The segment is unused, but has changed since it was prepared.
    RottenSpare,
    /// The segment is waiting to be deleted.
    Obsolete,
    /// An earlier problem stopped the check before this segment.
    NotRead,
}

/// A problem that prevents a node from starting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The log is damaged.
    #[error(
        "{0}; start the node, which asks the others for a snapshot; if it refuses, replace the node \
         by `quorate serve --join HOST:PORT --replace ID` with another --data-dir; if all are \
         damaged, try `quorate wal repair`"
    )]
    Damaged(Damage),
    #[error("segment {segment} has format version {version}, which this program does not know")]
    NewerFormat { segment: u64, version: u32 },
    /// IDENTITY, beside the log, is damaged or missing.
    #[error("{0}")]
    Identity(String),
}

impl Report {
    /// Returns true if a node would start on this log.
    pub fn is_intact(&self) -> bool {
        self.problem.is_none()
    }
}

/// Checks every byte of a log as startup does, without changing it.
///
/// `path` is a data directory or its `wal` directory. On a running node, a write in progress looks
/// torn. The check needs about 4 bytes of memory per entry.
pub fn verify(vfs: &dyn Vfs, path: &Path) -> Result<Report, OfflineError> {
    verify_with(vfs, path, None)
}

/// Checks a log like [`verify`], but accepts the damage that a snapshot covers.
pub fn verify_with(
    vfs: &dyn Vfs,
    path: &Path,
    snapshot: Option<SnapshotEnd>,
) -> Result<Report, OfflineError> {
    let dir = log_dir(vfs, path)?;
    let (identity, identity_problem) = identity_of(vfs, &dir)?;
    let mut examination = Examination::new(&[], snapshot);
    let examined = match identity {
        Some(identity) => examine(vfs, &dir, identity, None, &mut examination),
        // No header is intact, so no segment is in use and the identity does not matter.
        None => examine(
            vfs,
            &dir,
            Identity {
                cluster: 0,
                node: 0,
            },
            None,
            &mut examination,
        ),
    };
    let problem = match examined {
        Ok(()) => identity_problem,
        Err(ExamineError::Damaged(damage)) => Some(Problem::Damaged(damage)),
        Err(ExamineError::Newer { segment, version }) => {
            Some(Problem::NewerFormat { segment, version })
        }
        Err(ExamineError::Io {
            operation,
            path,
            source,
        }) => {
            return Err(OfflineError::Io {
                operation,
                path,
                source,
            });
        }
    };
    let segments = examination.files.iter().map(|segment| SegmentReport {
        segment: *segment,
        state: state_of(&examination, *segment),
    });
    let data_dir = vfs::parent_of(&dir);
    let has_identity = matches!(data_dir::read_identity(vfs, &data_dir), Ok(Some(_)));
    Ok(Report {
        healed: examination.healing.as_ref().map(|healing| healing.damage),
        is_only_copy: has_identity && KnownPeers::are_absent(vfs, &data_dir),
        segments: segments.collect(),
        groups: examination.recovery().groups.into_iter().collect(),
        torn: examination.torn,
        dir,
        identity,
        problem,
    })
}

fn state_of(examination: &Examination, segment: u64) -> SegmentState {
    let read = examination
        .segments
        .iter()
        .find(|read| read.header.segment == segment);
    let is_spare = examination
        .spares
        .iter()
        .any(|(spare, _)| *spare == segment);
    let is_obsolete = examination
        .obsolete
        .iter()
        .any(|(obsolete, _)| *obsolete == segment);
    match read {
        Some(read) => SegmentState::Read {
            records: read.records,
            end: read.end,
            segment_bytes: read.header.segment_bytes,
        },
        None if is_spare => SegmentState::Spare,
        None if is_obsolete => SegmentState::Obsolete,
        None if examination.rotten_spares.contains(&segment) => SegmentState::RottenSpare,
        None => SegmentState::NotRead,
    }
}

/// The directory with the segments: the one named, or `wal` below it.
pub(crate) fn log_dir(vfs: &dyn Vfs, path: &Path) -> Result<PathBuf, OfflineError> {
    for dir in [path.join("wal"), path.to_path_buf()] {
        let names = match vfs.exists(&dir).and_then(|exists| {
            if exists {
                vfs.list(&dir)
            } else {
                Ok(Vec::new())
            }
        }) {
            Ok(names) => names,
            Err(source) if source.kind() == io::ErrorKind::NotADirectory => continue,
            Err(source) => {
                return Err(OfflineError::Io {
                    operation: "list",
                    path: dir,
                    source,
                });
            }
        };
        if names
            .iter()
            .filter_map(|name| name.to_str())
            .any(|name| segment_number(name).is_some())
        {
            return Ok(dir);
        }
    }
    Err(OfflineError::NoLog {
        path: path.to_path_buf(),
    })
}

/// Returns the log's owner according to IDENTITY, or else to most segment headers.
fn identity_of(
    vfs: &dyn Vfs,
    dir: &Path,
) -> Result<(Option<Identity>, Option<Problem>), OfflineError> {
    let beside = match data_dir::read_identity(vfs, &vfs::parent_of(dir)) {
        Ok(Some(file)) => {
            return Ok((
                Some(Identity {
                    cluster: file.cluster,
                    node: file.node,
                }),
                None,
            ));
        }
        Ok(None) | Err(DataDirError::IdentityMissing { .. }) => None,
        Err(error) => Some(Problem::Identity(error.to_string())),
    };
    let names = vfs.list(dir).map_err(|source| OfflineError::Io {
        operation: "list",
        path: dir.to_path_buf(),
        source,
    })?;
    let mut votes: Vec<(Identity, usize)> = Vec::new();
    for name in names
        .iter()
        .filter(|name| name.to_str().and_then(segment_number).is_some())
    {
        let path = dir.join(name);
        let header = read_segment_header(vfs, &path).map_err(|source| OfflineError::Io {
            operation: "read",
            path,
            source,
        })?;
        let Some((header, _)) = header else { continue };
        match votes
            .iter_mut()
            .find(|(identity, _)| *identity == header.identity)
        {
            Some((_, count)) => *count += 1,
            None => votes.push((header.identity, 1)),
        }
    }
    let identity = votes
        .iter()
        .rev()
        .max_by_key(|(_, count)| *count)
        .map(|(identity, _)| *identity);
    Ok((identity, beside))
}

/// The intact header of a segment file, if it has one.
pub(crate) fn read_segment_header(
    vfs: &dyn Vfs,
    path: &Path,
) -> io::Result<Option<(SegmentHeader, u32)>> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    let read = vfs.open_read(path)?.read_full_at(0, &mut bytes)?;
    Ok(if read < bytes.len() {
        None
    } else {
        SegmentHeader::decode(&bytes)
    })
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "log {}", self.dir.display())?;
        match self.identity {
            Some(Identity { cluster, node }) => {
                writeln!(formatter, " of cluster {cluster:016x}, node {node}")?;
            }
            None => writeln!(formatter, " of an unknown node")?,
        }
        for segment in &self.segments {
            writeln!(formatter, "{segment}")?;
        }
        for (group, log) in &self.groups {
            let (term, last) = log.last;
            let state = log.state.as_ref().map_or(0, |state| state.len());
            writeln!(
                formatter,
                "group {group}: entries {} to {last}, last term {term}, {} bytes; state {state} bytes",
                log.first, log.bytes
            )?;
            if let (term, index @ 1..) = log.base {
                writeln!(
                    formatter,
                    "group {group}: begins after entry {index} of term {term}: it needs a \
                     snapshot of that entry or a later one"
                )?;
            }
        }
        if let Some(torn) = self.torn {
            writeln!(formatter, "{torn}; the next start cuts it off")?;
        }
        if let Some(damage) = self.healed {
            writeln!(
                formatter,
                "{damage}; a snapshot holds all that is lost; check the disk"
            )?;
        }
        match &self.problem {
            None if self.healed.is_some() => write!(formatter, "usable"),
            None => write!(formatter, "intact"),
            Some(Problem::Damaged(damage)) if self.is_only_copy => {
                write!(formatter, "NOT INTACT: {damage}; {RESTORE_ADVICE}")
            }
            Some(problem) => write!(formatter, "NOT INTACT: {problem}"),
        }
    }
}

impl fmt::Display for SegmentReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "segment {}: ", self.segment)?;
        match self.state {
            SegmentState::Read {
                records,
                end,
                segment_bytes,
            } => {
                write!(
                    formatter,
                    "{records} records, {end} of {segment_bytes} bytes"
                )
            }
            SegmentState::Spare => write!(formatter, "prepared, not in use"),
            SegmentState::RottenSpare => write!(
                formatter,
                "prepared, not in use, and not all zeros: it holds no records, and the next start \
                 recreates it"
            ),
            SegmentState::Obsolete => write!(formatter, "not needed any more"),
            SegmentState::NotRead => write!(formatter, "not read"),
        }
    }
}
