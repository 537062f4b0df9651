//! Recovers the newest valid snapshot and the log from the data directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;

use group::storage::{self, RecoveredLog};
use raft::{ClusterId, NodeId};
use snapshot::Directory;
use tracing::{error, info, warn};
use vfs::{LossyVfs, StdVfs, SyncMode, Vfs};
use wal::{KnownPeers, OpenError, Recovery, Wal};

use super::repair::await_snapshot;
use super::{Bound, Run};
use crate::GROUP;
use crate::config::{Config, TestVfs};
use crate::disk::{GuardedVfs, Log};
use crate::error::ServeError;
use crate::peer::codec::Scope;
use crate::snapshots::{self, SnapshotStartError};
use crate::status::Published;
use crate::status::progress::{self, LoadProgress};

/// The recovered state of a node.
pub(super) struct Storage {
    pub(super) snapshots: snapshots::Start,
    pub(super) log: Log,
    pub(super) recovered: RecoveredLog,
    /// The first members of the cluster, as log or snapshot name them.
    pub(super) founders: Option<Vec<(NodeId, String)>>,
    /// True if there was neither a log nor a snapshot.
    pub(super) is_new: bool,
    /// True if the snapshot covers damage to the log, or was fetched because of damage.
    pub(super) is_healed: bool,
}

pub(super) fn choose_vfs(choice: TestVfs) -> Arc<dyn Vfs> {
    let real: Arc<dyn Vfs> = Arc::new(StdVfs::new());
    match choice {
        TestVfs::Std => real,
        TestVfs::Lossy => Arc::new(LossyVfs::new(real, SyncMode::Real)),
        TestVfs::LossyNosync => Arc::new(LossyVfs::new(real, SyncMode::Nothing)),
    }
}

/// Loads the newest valid snapshot and recovers the log. Fails if they are inconsistent.
pub(super) fn open_storage(
    config: &Config,
    vfs: &GuardedVfs,
    run: &mut Run,
    bound: &Bound,
    published: &Published,
) -> Result<Storage, ServeError> {
    let scope = Scope {
        cluster: ClusterId(run.identity.cluster),
        group: GROUP,
    };
    // This comes first, because it may free space that the log needs.
    let directory = snapshots::open(Arc::new(vfs.clone()), &run.data_dir.snapshots_path())?;
    let dir = run.data_dir.wal_path();
    let options = wal::Options {
        segment_bytes: config.wal_segment_size.0,
        keep_tags: storage::KEPT_TAGS,
        ..wal::Options::default()
    };
    let open_log = || run.data_dir.open_wal(options.clone());
    let (mut snapshots, mut opened) =
        load_beside_log(directory, scope, run.spill.spill(), published, open_log)?;
    if opened.is_err() && snapshots.last().is_some() {
        info!("the log is damaged; reading it again to see if the snapshot holds all that is lost");
        opened = open_with_snapshot(run, &options, &snapshots);
    }
    let mut joined = join(opened, &snapshots);
    let has_peers = config.serves_peers() && !KnownPeers::are_absent(vfs, &config.data_dir);
    let loss = joined
        .as_ref()
        .err()
        .filter(|_| has_peers)
        .and_then(lost_entries);
    if let Some(loss) = &loss {
        let (cluster, node) = (run.identity.cluster, run.identity.node);
        let needed = wal::needed_snapshot(vfs, &dir, wal::Identity { cluster, node }, GROUP.0)?;
        error!("{loss}; this node needs a member's snapshot; check the disk");
        // Two states may not fit into memory.
        snapshots.choice.state = None;
        let (state, found) =
            await_snapshot(config, run, bound, published, needed, &snapshots.directory)?;
        snapshots.replace(state, found);
        joined = join(open_with_snapshot(run, &options, &snapshots), &snapshots);
    }
    let (wal, recovery) = joined?;
    let log = recovery.groups.get(&GROUP.0);
    let recovered = RecoveredLog::of(log).map_err(|source| ServeError::Storage {
        dir: dir.clone(),
        source,
    })?;
    let founders = storage::founders(log, snapshots.choice.state.as_ref());
    let is_new = recovery.is_new && snapshots.choice.state.is_none();
    let log = Log {
        wal,
        vfs: vfs.clone(),
        dir,
        group: GROUP,
        scrub_bytes_per_second: config.scrub_bytes_per_second.0,
    };
    Ok(Storage {
        snapshots,
        log,
        recovered,
        founders,
        is_new,
        is_healed: recovery.healed.is_some() || loss.is_some(),
    })
}

type OpenedLog = Result<(Wal, Recovery), OpenError>;

/// Opens the log despite the damage that the chosen snapshot covers.
fn open_with_snapshot(
    run: &mut Run,
    options: &wal::Options,
    snapshots: &snapshots::Start,
) -> OpenedLog {
    let last = snapshots.choice.last();
    run.data_dir.open_wal(wal::Options {
        snapshot: last.map(|last| storage::snapshot_end(GROUP, last)),
        ..options.clone()
    })
}

/// Returns the log if it continues from the chosen snapshot.
fn join(opened: OpenedLog, snapshots: &snapshots::Start) -> Result<(Wal, Recovery), ServeError> {
    let (wal, recovery) = opened?;
    log_recovery(&recovery);
    snapshots.settle(recovery.groups.get(&GROUP.0))?;
    Ok((wal, recovery))
}

/// Describes the error if a member's snapshot may resolve it.
fn lost_entries(error: &ServeError) -> Option<String> {
    match error {
        ServeError::Log(OpenError::Damaged { .. })
        | ServeError::Snapshot(SnapshotStartError::Gap { .. }) => error.loss(),
        _ => None,
    }
}

/// Loads the snapshot while another thread reads and checks the log. Damage to the log is returned
/// beside the snapshot, which may cover it.
fn load_beside_log(
    directory: Directory,
    scope: Scope,
    spill: &Arc<kv::Spill>,
    published: &Published,
    open_log: impl FnOnce() -> OpenedLog + Send,
) -> Result<(snapshots::Start, OpenedLog), ServeError> {
    let mut progress = LoadProgress::new(published);
    let has_log_failed = AtomicBool::new(false);
    let (running, ended) = channel::<()>();
    thread::scope(|threads| {
        let log = thread::Builder::new().name("log-recovery".into());
        let log = log.spawn_scoped(threads, || {
            let _running = running;
            match open_log() {
                opened @ (Ok(_) | Err(OpenError::Damaged { .. })) => Ok(opened),
                Err(error) => {
                    has_log_failed.store(true, Ordering::Relaxed);
                    Err(error)
                }
            }
        });
        let log = log.map_err(ServeError::system("start the thread that reads the log"))?;
        let snapshots = snapshots::load(directory, scope, spill, &mut |done, total| {
            progress.loading_snapshot(done, total);
            !has_log_failed.load(Ordering::Relaxed)
        });
        while ended.recv_timeout(progress::INTERVAL) == Err(RecvTimeoutError::Timeout) {
            progress.reading_log();
        }
        // The log's error comes first, because it cancels the loading.
        let log = log
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok((snapshots?, log))
    })
}

fn log_recovery(recovery: &Recovery) {
    if let Some(torn) = &recovery.torn_bytes_cut {
        warn!(
            segment = torn.segment,
            offset = torn.offset,
            bytes = torn.bytes,
            "a write that was cut short by a crash was removed; nothing acknowledged was in it"
        );
    }
    if let Some(damage) = &recovery.healed {
        error!(
            "the log's {damage}; the snapshot holds all that is lost, so this node goes on; check the disk"
        );
    }
    for segment in &recovery.rotten_spares {
        warn!(
            segment,
            "bytes of a prepared segment have changed on the disk; it held no data and will be \
             prepared again; check the disk"
        );
    }
    if recovery.is_new {
        info!("created a new log");
        return;
    }
    let group = recovery.groups.get(&GROUP.0);
    info!(
        records = recovery.records,
        segments = recovery.segments,
        first = group.map_or(0, |group| group.first),
        last = group.map_or(0, |group| group.last.1),
        term = group.map_or(0, |group| group.last.0),
        bytes = group.map_or(0, |group| group.bytes),
        "log recovered"
    );
}
