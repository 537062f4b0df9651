//! Creates a new cluster from one node's data, after a majority is lost for good or to undo a write.
//!
//! The node's snapshot and log are copied into a new data directory, followed by an entry that
//! makes it the only member. A new cluster id keeps out any old nodes that return. The old
//! directory is only read, so trying is safe.

mod before;
mod shard;

use std::io;
use std::ops::{ControlFlow, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use group::{SnapshotLoader, storage};
use kv::Spill;
use raft::{EntryId, EntryKind, HardState, LogIndex, NodeId, Term};
use snapshot::{Choice, Directory, Found, LogMismatch, Position, Reader, SnapshotError, Writer};
use thiserror::Error;
use vfs::{StdVfs, Vfs};
use wal::data_dir::{DataDir, IdentityFile, LockedToRead};
use wal::{
    Charter, DataDirError, GroupLog, OpenError, Options, ReadOnlyLog, Record, Wal, WalError,
};

use crate::GROUP;
use crate::inspect::Point;

/// Bytes of entries that are copied at a time.
const COPY_BYTES: usize = 1 << 20;

/// The reason why recovery failed. The old directory is unchanged.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecoverError {
    #[error("{}: holds no node's data", path.display())]
    Empty { path: PathBuf },
    #[error("{}: exists already: choose a new directory for the new cluster's data", path.display())]
    Exists { path: PathBuf },
    /// Entries are missing between the snapshot and the log.
    #[error("{}: the log begins after entry {base}, and no good snapshot holds the earlier entries; `quorate wal repair` copies one from another node", path.display())]
    Gap { path: PathBuf, base: u64 },
    /// The snapshot and the log conflict.
    #[error(
        "{}: the newest snapshot ends with entry {index}, but the log has another term there: one \
         of them is not this node's", path.display()
    )]
    OtherHistory { path: PathBuf, index: u64 },
    /// The state before the point is no longer on this disk.
    #[error(
        "{}: cannot go back to before {point}: the earliest point is {earliest}; try the other \
         nodes' data directories, or restore a backup", path.display()
    )]
    TooEarly {
        path: PathBuf,
        point: Point,
        earliest: String,
    },
    /// The log ends before the point.
    #[error(
        "{}: there is nothing to undo from {point} on, because the log ends with {last}; \
         `quorate wal dump` finds a write's position", path.display()
    )]
    TooLate {
        path: PathBuf,
        point: Point,
        last: String,
    },
    /// The data directory cannot be used.
    #[error("{0}")]
    DataDir(#[from] DataDirError),
    /// The log cannot be opened.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The log cannot be read or written.
    #[error("{0}")]
    Wal(#[from] WalError),
    /// A snapshot cannot be read or written.
    #[error("{0}")]
    Snapshot(#[from] SnapshotError),
    /// The records are not a valid Raft log.
    #[error("{0}")]
    Storage(#[from] storage::StorageError),
    /// A system call failed.
    #[error("cannot {what}: {source}")]
    System {
        what: &'static str,
        source: io::Error,
    },
}

impl RecoverError {
    fn of(misfit: LogMismatch, path: &Path, base: u64) -> RecoverError {
        let path = path.to_path_buf();
        match misfit {
            LogMismatch::Gap => RecoverError::Gap { path, base },
            LogMismatch::OtherHistory { .. } => RecoverError::OtherHistory { path, index: base },
        }
    }
}

/// The data of one node of a lost cluster.
pub struct SurvivingData {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    identity: IdentityFile,
    cluster_name: String,
    /// The cluster id that the old cluster's settings produce.
    former_cluster: u64,
    wal: ReadOnlyLog,
    log: GroupLog,
    snapshots: Option<Directory>,
    /// Takes the data that exceeds the memory while a snapshot is checked.
    spill: Arc<Spill>,
    /// The newest good snapshot.
    snapshot: Option<Found>,
    hard_state: HardState,
    /// Locked as long as this lives.
    _data_dir: LockedToRead,
}

/// The part of a node's data that a new cluster gets.
#[derive(Clone, Debug)]
pub struct Kept {
    snapshot: Option<Found>,
    last: LogIndex,
    /// Later entries that decide how the kept scripts end.
    verdicts: Vec<Record>,
}

impl Kept {
    /// Returns the last entry that is kept.
    pub fn last(&self) -> LogIndex {
        self.last
    }
}

/// Receives the name of a step, its progress and its total.
type Report<'a> = dyn FnMut(&str, u64, u64) + 'a;

/// Receives some consecutive entries.
type Visit<'a> = dyn FnMut(&[Record]) -> Result<ControlFlow<()>, RecoverError> + 'a;

impl std::fmt::Debug for SurvivingData {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { path, identity, .. } = self;
        let mut debug = formatter.debug_struct("SurvivingData");
        debug
            .field("path", path)
            .field("identity", identity)
            .finish_non_exhaustive()
    }
}

impl SurvivingData {
    /// Locks and reads a data directory. Fails if it is empty, in use or damaged.
    ///
    /// Data that exceeds the memory goes to `spill`.
    pub fn of(
        path: &Path,
        cluster_name: &str,
        spill: Arc<Spill>,
    ) -> Result<SurvivingData, RecoverError> {
        let vfs: Arc<dyn Vfs> = Arc::new(StdVfs::new());
        let empty = || RecoverError::Empty {
            path: path.to_path_buf(),
        };
        let data_dir = DataDir::lock_to_read(vfs.as_ref(), path)?.ok_or_else(empty)?;
        let identity = data_dir.identity();
        let charter = Charter::read(vfs.as_ref(), path)?;
        let owner = wal::Identity {
            cluster: identity.cluster,
            node: identity.node,
        };
        let snapshots = Directory::existing(Arc::clone(&vfs), &data_dir.snapshots_path())?;
        let scope = (identity.cluster, GROUP.0);
        let begin = |meta: &_| SnapshotLoader::begin_with(meta, &spill);
        let choice = match &snapshots {
            Some(directory) => directory.choose_with(begin, scope, &mut |_, _| true, |_| true)?,
            None => Choice::default(),
        };
        let (wal, recovery) = ReadOnlyLog::open_with(
            Arc::clone(&vfs),
            &data_dir.wal_path(),
            owner,
            storage::KEPT_TAGS,
            choice.last().map(|last| storage::snapshot_end(GROUP, last)),
        )?;
        let log = recovery.groups.get(&GROUP.0).cloned().unwrap_or_default();
        let recovered = storage::recovered(Some(&log))?;
        if choice.found.is_none() && log.last.1 == 0 {
            return Err(empty());
        }
        let (term, index) = log.base;
        let judged = choice.judge(Position { term, index });
        judged.map_err(|misfit| RecoverError::of(misfit, path, index))?;
        let former = charter.as_ref().map_or(0, |charter| charter.former_cluster);
        Ok(SurvivingData {
            vfs,
            path: path.to_path_buf(),
            identity,
            cluster_name: charter.map_or_else(|| cluster_name.to_owned(), |it| it.cluster_name),
            former_cluster: if former == 0 {
                identity.cluster
            } else {
                former
            },
            wal,
            log,
            snapshots,
            spill,
            snapshot: choice.found,
            hard_state: recovered.hard_state,
            _data_dir: data_dir,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn node(&self) -> u64 {
        self.identity.node
    }

    pub fn cluster(&self) -> u64 {
        self.identity.cluster
    }

    /// Returns this node's last entry. The node with the greatest has every entry that any survivor
    /// knows to be committed (section 5.4.1).
    pub fn last(&self) -> EntryId {
        let (term, index) = match self.tail_end() {
            0 => self.start(),
            _ => self.log.last,
        };
        EntryId::new(term, index)
    }

    /// The last entry that this node knew to be committed.
    pub fn committed(&self) -> LogIndex {
        self.hard_state.commit.max(LogIndex(self.start().1))
    }

    /// Returns the term and index of the snapshot's last entry.
    fn start(&self) -> (u64, u64) {
        let meta = self.snapshot.as_ref().map(|found| &found.meta);
        meta.map_or((0, 0), |meta| (meta.term, meta.index))
    }

    /// Returns the log's last index, or 0 if the log does not continue the snapshot.
    fn tail_end(&self) -> u64 {
        let (term, index) = self.start();
        let is_inside = self.log.base == (term, index) || self.term_at(index) == Some(term);
        match index == 0 || (is_inside && self.log.last.1 >= index) {
            true => self.log.last.1,
            false => 0,
        }
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let runs = self.log.term_runs.iter();
        let run = runs.take_while(|(first, _)| *first <= index).last();
        run.filter(|_| index <= self.log.last.1)
            .map(|(_, term)| *term)
    }

    /// Selects all of the node's data.
    pub fn all(&self) -> Kept {
        Kept {
            snapshot: self.snapshot.clone(),
            last: self.last().index,
            verdicts: Vec::new(),
        }
    }

    /// Calls [`SurvivingData::found_cluster_with`] for all of the node's data.
    pub fn found_cluster(&self, to: &Path) -> Result<u64, RecoverError> {
        self.found_cluster_with(&self.all(), to, &mut |_, _, _| {})
    }

    /// Returns the directory in which `to` is prepared. Fails if `to` exists, or if that directory
    /// is not the leftover of an earlier attempt.
    pub fn check_target(&self, to: &Path) -> Result<PathBuf, RecoverError> {
        let mut name = to.file_name().unwrap_or_default().to_owned();
        name.push(".unfinished");
        let partial = to.with_file_name(name);
        let holds_source = match (self.path.canonicalize(), partial.canonicalize()) {
            (Ok(source), Ok(partial)) => source.starts_with(partial),
            _ => false,
        };
        if to.exists() {
            let path = to.to_path_buf();
            return Err(RecoverError::Exists { path });
        }
        // Only a node creates the lock file.
        match holds_source || partial.join("LOCK").exists() {
            true => Err(RecoverError::Exists { path: partial }),
            false => Ok(partial),
        }
    }

    /// Writes the data directory of the new cluster, and returns the cluster's id. The directory
    /// gets its name only when it is complete. Leftovers of an earlier attempt are removed.
    ///
    /// # Errors
    /// Fails if `to` exists, or on an I/O error.
    pub fn found_cluster_with(
        &self,
        kept: &Kept,
        to: &Path,
        report: &mut Report<'_>,
    ) -> Result<u64, RecoverError> {
        let system = |what| move |source| RecoverError::System { what, source };
        let partial = self.check_target(to)?;
        if partial.exists() {
            std::fs::remove_dir_all(&partial).map_err(system("remove an unfinished directory"))?;
        }
        let mut drawn = [0; 8];
        getrandom::fill(&mut drawn).map_err(|error| RecoverError::System {
            what: "draw a new cluster id",
            source: io::Error::other(error.to_string()),
        })?;
        let cluster = u64::from_le_bytes(drawn).max(1);
        vfs::create_dir_durable(self.vfs.as_ref(), &partial).map_err(system("make a directory"))?;
        self.copy_snapshot(kept, &partial.join("snapshots"), cluster, report)?;
        self.copy_log(kept, &partial.join("wal"), cluster, report)?;
        let charter = Charter {
            token: 0,
            cluster,
            former_cluster: self.former_cluster,
            node: self.identity.node,
            cluster_name: self.cluster_name.clone(),
            members: Vec::new(),
            ..Charter::default()
        };
        charter.write(self.vfs.as_ref(), &partial)?;
        let identity = IdentityFile {
            cluster,
            log_exists: true,
            directory: 0,
            ..self.identity
        };
        wal::data_dir::write_new_identity(self.vfs.as_ref(), &partial, &identity)?;
        let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
        let rename = self.vfs.rename(&partial, to);
        let synced = rename.and_then(|()| self.vfs.sync_dir(parent.unwrap_or(Path::new("."))));
        synced.map_err(system("rename the new directory"))?;
        Ok(cluster)
    }

    fn copy_snapshot(
        &self,
        kept: &Kept,
        to: &Path,
        cluster: u64,
        report: &mut Report<'_>,
    ) -> Result<(), RecoverError> {
        let directory = Directory::open(Arc::clone(&self.vfs), to)?;
        let Some(found) = &kept.snapshot else {
            return Ok(());
        };
        let (meta, mut reader) = Reader::open(self.vfs.as_ref(), &found.path)?;
        let mut writer = Writer::create(&directory, &snapshot::Meta { cluster, ..meta })?;
        while let Some(block) = reader.next_block()? {
            writer.block(&block)?;
            report("copying the snapshot", reader.offset(), found.bytes);
        }
        writer.finish()?;
        Ok(())
    }

    fn copy_log(
        &self,
        kept: &Kept,
        to: &Path,
        cluster: u64,
        report: &mut Report<'_>,
    ) -> Result<(), RecoverError> {
        let identity = wal::Identity {
            cluster,
            node: self.identity.node,
        };
        let (mut log, _) = Wal::open(Arc::clone(&self.vfs), to, identity, Options::default())?;
        let meta = kept.snapshot.as_ref().map(|found| &found.meta);
        let (term, index) = meta.map_or((0, 0), |meta| (meta.term, meta.index));
        if index > 0 {
            write(&mut log, &[Record::base(GROUP.0, term, index, 0)])?;
        }
        let mut first = None;
        self.read_entries(index + 1..=kept.last.0, &mut |records| {
            if records[0].index == 1 {
                first = Some(records[0].clone());
            }
            report(
                "copying the log",
                records[0].index - index,
                kept.last.0 - index,
            );
            write(&mut log, records).map(ControlFlow::Continue)
        })?;
        let term = self
            .hard_state
            .term
            .0
            .max(self.log.last.0)
            .max(self.start().0)
            + 1;
        let state = HardState {
            term: Term(term),
            vote: None,
            commit: kept.last,
        };
        // The newest snapshot and the whole log know every id that was ever given to a node.
        let head = self.snapshot.as_ref().map(|found| &found.meta.head[..]);
        let node = NodeId(self.identity.node);
        let membership = storage::sole_membership(node, &self.log, head, first.as_ref());
        let verdicts = kept.verdicts.iter().map(|it| (it.tag, it.body.clone()));
        let is_shard = self.shard_in(kept)?.is_sharded();
        let closing_count = u64::from(is_shard) * (1 + u64::from(kept.last < self.last().index));
        let closing = (1..=closing_count)
            .map(|sequence| (EntryKind::Batch as u8, shard::closing_batch(term, sequence)));
        let entries = (verdicts.chain(closing)).chain([(storage::MEMBERSHIP_TAG, membership)]);
        let mut records = vec![Record::state(GROUP.0, state.encode().to_vec().into())];
        for (index, (tag, body)) in (kept.last.0 + 1..).zip(entries) {
            records.push(Record::entry(
                GROUP.0,
                term,
                index,
                tag,
                self.log.last_stamp,
                body,
            ));
        }
        write(&mut log, &records)
    }

    /// Passes entries of the log to `visit`, at least one at a time, until it breaks.
    fn read_entries(
        &self,
        indexes: RangeInclusive<u64>,
        visit: &mut Visit<'_>,
    ) -> Result<(), RecoverError> {
        let (mut next, end) = indexes.into_inner();
        while next <= end {
            let records = self.wal.read(GROUP.0, next, end, COPY_BYTES)?;
            let Some(last) = records.last() else {
                return Err(RecoverError::Gap {
                    path: self.path.clone(),
                    base: next,
                });
            };
            next = last.index + 1;
            if visit(&records)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn write(log: &mut Wal, records: &[Record]) -> Result<(), RecoverError> {
    log.append(records)?;
    log.sync()?;
    log.prepare_next()?;
    Ok(())
}
