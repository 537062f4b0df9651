//! Read-only access to a log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use vfs::Vfs;

use crate::format::{segment_name, segment_seed};
use crate::index::GroupIndex;
use crate::readback::Readback;
use crate::recovery::{self, Examination, ExamineError, failed};
use crate::segment::writer::{Batch, Writer};
use crate::{Identity, OpenError, Record, Recovery, SnapshotEnd, WalError};

/// A log opened without repairs. Torn writes and leftover files are skipped but not removed.
pub struct ReadOnlyLog {
    groups: BTreeMap<u64, GroupIndex>,
    readback: Readback,
    /// The last segment, open for reading only.
    last: Writer,
}

impl ReadOnlyLog {
    /// Opens the log in `dir`, which must have no writer. See [`crate::Options`] for `keep_tags`.
    ///
    /// Fails like [`crate::Wal::open`], or with [`OpenError::LogMissing`].
    pub fn open(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        identity: Identity,
        keep_tags: &'static [u8],
    ) -> Result<(ReadOnlyLog, Recovery), OpenError> {
        ReadOnlyLog::open_with(vfs, dir, identity, keep_tags, None)
    }

    /// Opens the log despite the damage that a snapshot covers: see [`crate::Options::snapshot`].
    pub fn open_with(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        identity: Identity,
        keep_tags: &'static [u8],
        snapshot: Option<SnapshotEnd>,
    ) -> Result<(ReadOnlyLog, Recovery), OpenError> {
        let mut examination = Examination::new(keep_tags, snapshot);
        if vfs.exists(dir).map_err(failed("look up", dir))? {
            let examined = recovery::examine(vfs.as_ref(), dir, identity, None, &mut examination);
            examined.map_err(|error: ExamineError| error.into_open_error(dir))?;
        }
        let Some(read) = examination.segments.last() else {
            return Err(OpenError::LogMissing {
                dir: dir.to_path_buf(),
            });
        };
        let header = read.header;
        let path = dir.join(segment_name(header.segment));
        let last = Writer {
            file: vfs.open_read(&path).map_err(failed("open", &path))?,
            segment: header.segment,
            version: header.version,
            segment_bytes: header.segment_bytes,
            seed: segment_seed(header.identity, header.segment),
            end: read.end,
            chain: read.chain,
            durable: read.end,
            zeroed: header.segment_bytes,
            unsynced: Batch::default(),
        };
        let recovery = examination.recovery();
        if let Some(emptied) = examination.healing.and_then(|it| it.emptied)
            && let Some(snapshot) = snapshot
        {
            examination.groups.insert(snapshot.group, emptied);
        }
        let log = ReadOnlyLog {
            groups: examination.groups,
            readback: Readback::new(vfs, dir, identity),
            last,
        };
        Ok((log, recovery))
    }

    /// Reads entries like [`crate::Wal::read`].
    pub fn read(
        &self,
        group: u64,
        first: u64,
        last: u64,
        bytes_max: usize,
    ) -> Result<Vec<Record>, WalError> {
        let Some(index) = self.groups.get(&group) else {
            return Ok(Vec::new());
        };
        let wanted = index.wanted(group, first, last, bytes_max)?;
        self.readback.read(&self.last, group, index, &wanted)
    }
}
