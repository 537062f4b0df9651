//! Reads the writes in a data directory's log, for the tools that tell an operator what happened.

use std::cmp::Ordering;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use group::storage::snapshot_end;
use raft::{Entry, EntryId, EntryKind};
use replica::inspect::{DecodedBatch, DecodedWrite, DecoderLoader, LogDecoder};
use snapshot::{Choice, Directory};
use vfs::{StdVfs, Vfs};
use wal::data_dir::{SNAPSHOTS_NAME, WAL_NAME, read_identity};
use wal::format::DiskKind;
use wal::{DumpLine, DumpRecord, OfflineError, Problem, Report};

use crate::GROUP;

/// A point in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    Index(u64),
    /// A time of the log, in milliseconds since 1970.
    TimeMs(u64),
}

/// The index and the time of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub index: u64,
    pub time_ms: u64,
}

impl From<&DumpRecord> for Place {
    fn from(entry: &DumpRecord) -> Place {
        let (index, time_ms) = (entry.index, entry.stamp);
        Place { index, time_ms }
    }
}

impl From<archive::Position> for Place {
    fn from(entry: archive::Position) -> Place {
        let (index, time_ms) = (entry.index().0, entry.time_ms);
        Place { index, time_ms }
    }
}

impl Point {
    /// Returns `Less` if the point lies before the entry.
    pub fn compare(self, entry: Place) -> Ordering {
        match self {
            Point::Index(index) => index.cmp(&entry.index),
            Point::TimeMs(time_ms) => time_ms.cmp(&entry.time_ms),
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Point::Index(index) => write!(formatter, "entry {index}"),
            Point::TimeMs(time_ms) => formatter.write_str(&time_text(time_ms)),
        }
    }
}

/// Calls `visit` for each item in the log of a data directory or its `wal` directory. A batch comes
/// with its writes, unless the log has dropped it again.
///
/// # Errors
/// If there is no log, or it cannot be read. Damage is an item, not an error.
pub fn read_log(
    dir: &Path,
    visit: &mut dyn FnMut(&DumpLine, Option<&DecodedBatch<'_>>),
) -> Result<(), OfflineError> {
    let choice = newest_snapshot(dir);
    let mut decoder = choice.state.unwrap_or_default();
    wal::dump(&StdVfs::new(), dir, &mut |line| {
        let entry = match &line {
            DumpLine::Record(record) => entry(record),
            _ => None,
        };
        let batch = entry.as_ref().and_then(|entry| decoder.decode(entry));
        visit(&line, batch.as_ref());
    })
}

/// Checks the log of a data directory as a start does: damage that the snapshot covers is no problem.
///
/// # Errors
/// If there is no log, or it cannot be read.
pub fn verify_log(dir: &Path) -> Result<Report, OfflineError> {
    let report = wal::verify(&StdVfs::new(), dir)?;
    if matches!(report.problem, Some(Problem::Damaged(_)))
        && let Some(last) = newest_snapshot(dir).last()
    {
        return wal::verify_with(&StdVfs::new(), dir, Some(snapshot_end(GROUP, last)));
    }
    Ok(report)
}

/// Returns the newest snapshot whose checksums are right, if one can be read.
fn newest_snapshot(dir: &Path) -> Choice<LogDecoder> {
    let vfs: Arc<dyn Vfs> = Arc::new(StdVfs::new());
    let dir = match dir.join(WAL_NAME).is_dir() {
        true => dir.to_owned(),
        false => dir.join(".."),
    };
    let choose = || {
        let scope = (read_identity(vfs.as_ref(), &dir).ok()??.cluster, GROUP.0);
        let snapshots = Directory::existing(vfs.clone(), &dir.join(SNAPSHOTS_NAME)).ok()??;
        let choice = snapshots.choose::<DecoderLoader>(scope, &mut |_, _| true);
        choice.ok()
    };
    choose().unwrap_or_default()
}

fn entry(record: &DumpRecord) -> Option<Entry> {
    let is_entry = record.kind == DiskKind::Entry && !record.is_dropped;
    let kind = EntryKind::try_from(record.tag).ok().filter(|_| is_entry)?;
    Some(Entry {
        id: EntryId::new(record.term, record.index),
        kind,
        time_ms: record.stamp,
        payload: record.body.clone(),
    })
}

/// Describes a write on one line: its position, time, sender and commands.
pub fn write_line(entry: Place, batch: &DecodedBatch<'_>, write: &DecodedWrite<'_>) -> String {
    format!("{}: {}", write_heading(entry, batch, write), write.record)
}

/// Describes a write's position, time and sender.
pub fn write_heading(entry: Place, batch: &DecodedBatch<'_>, write: &DecodedWrite<'_>) -> String {
    let (index, time) = (entry.index, time_text(entry.time_ms));
    let remark = batch.remark.map(|remark| format!(" ({remark})"));
    let (sender, remark) = (sender(batch, write), remark.unwrap_or_default());
    format!("entry {index} at {time}{remark}, {sender}")
}

/// Describes a write's sender and commands.
pub fn write_text(batch: &DecodedBatch<'_>, write: &DecodedWrite<'_>) -> String {
    format!("{}: {}", sender(batch, write), write.record)
}

fn sender(batch: &DecodedBatch<'_>, write: &DecodedWrite<'_>) -> String {
    match &write.user {
        Some(user) => format!("user {user}"),
        None => format!("node {}", batch.gateway.0),
    }
}

/// Formats a time of the log as in RFC 3339, in UTC.
pub fn time_text(time_ms: u64) -> String {
    management::status::utc_text(time_ms)
}
