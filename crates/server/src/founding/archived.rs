//! Keeps a node from beginning a cluster again whose later writes the archive has.
//!
//! If all disks are lost, no other node remembers the cluster, and only the archive does. A node that
//! joins or enters a running cluster ignores the archive. So does a new shard without `restore-from`: it serves
//! nothing until it is added, and its settings may equal those of another shard.
//!
//! With `restore-from`, the restore takes the place of the empty cluster, and only restored clusters count.
//! So the source may be the node's own archive, and the setting does nothing once a restore has happened.
//! Without an archive, nothing could show that. The node then needs the file [`RESTORE_ONCE`], which is lost with its disk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use archive::{Kind, Object, Origin};
use bucket::{Bucket, ErrorKind};
use tracing::{info, warn};

use super::{Start, mounts};
use crate::admin::Admin;
use crate::archive::{objects_of, restored_clusters};
use crate::config::Config;
use crate::config::value::EmptyStart;
use crate::disk::DiskMetrics;
use crate::error::ServeError;
use crate::os::signals::{ExitOnStop, survive_sighup};
use crate::os::supervisor::{self, Loading};
use crate::ports::tls::CertificateMetrics;
use crate::server::{bind_admin, start_admin};
use crate::status::Published;

/// A file in the data directory that allows one restore without an archive.
pub const RESTORE_ONCE: &str = "RESTORE-ONCE";

/// The time for which a first start waits for a store that hangs or fails.
const PATIENCE: Duration = Duration::from_secs(10);

/// The time between two attempts to read the store.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

/// The data that the archive has of the clusters that a node would begin again.
pub(super) enum Archived {
    /// There is no archive, or it does not matter to this node.
    Ignored,
    Nothing,
    /// A cluster may have run, but has not finished its first snapshot.
    NoSnapshot,
    /// This origin has a snapshot.
    Data(Origin),
    /// The store has failed, for this reason.
    Unknown(String),
}

/// Keeps a node's supervisors content during long work before its start. Until it is dropped, the admin
/// port answers, systemd waits, and SIGTERM ends the process.
pub struct Waiting {
    phase: &'static str,
    published: Arc<Published>,
    _admin: Option<Admin>,
    _loading: Loading,
    _exit_on_stop: ExitOnStop,
}

impl Archived {
    /// Looks for the clusters with the settings of a node without data.
    pub(super) fn of_settings(
        config: &Config,
        bucket: Option<Bucket>,
    ) -> Result<Archived, ServeError> {
        let restores = config.restore_from.is_some();
        let may_start_empty =
            config.archive_empty_start == EmptyStart::Allow || config.shard_of.is_some();
        let matters =
            (restores || !may_start_empty) && config.members().contains_key(&config.node_id);
        let config = config.clone();
        Archived::look(bucket.filter(|_| matters), move |bucket| {
            let mut clusters = restored_clusters(bucket, &config)?;
            clusters.extend((!restores).then(|| config.cluster_id()));
            Archived::of_clusters(bucket, clusters, config.restore_shard)
        })
    }

    /// Looks for one cluster.
    pub(super) fn of_cluster(cluster: u64, bucket: Option<Bucket>) -> Result<Archived, ServeError> {
        Archived::look(bucket, move |bucket| {
            Archived::of_clusters(bucket, BTreeSet::from([cluster]), None)
        })
    }

    /// Chooses the start of a node that would found a cluster. [`Start::Serve`] stands for an empty one.
    pub(super) fn choose_start(self, config: &Config) -> Result<Start, ServeError> {
        let (action, restores) = (config.archive_empty_start, config.restore_from.is_some());
        let dir = config.data_dir.display();
        let is_alone = config.cluster.len() <= 1 && config.shard_of.is_none();
        match self {
            Archived::Data(_) if action == EmptyStart::Allow => {
                warn!(
                    "this node starts empty, because the restore of restore-from has happened already"
                );
                Ok(Start::Serve)
            }
            Archived::Data(_) if action == EmptyStart::Restore && is_alone => Ok(Start::Restore),
            Archived::Data(origin) => Err(ServeError::NotFounded(advice(config, origin))),
            Archived::Unknown(reason) if restores => Err(ServeError::ArchiveUnread(format!(
                "{dir} holds no data, and the node does not restore before its own archive has shown that no \
                 restore has happened yet: {reason}; to restore anyway, set archive to a new address"
            ))),
            Archived::Unknown(reason) => Err(ServeError::ArchiveUnread(format!(
                "{dir} holds no data, and the node does not start before it has read the archive: \
                 {reason}; to start empty, set archive-empty-start = allow"
            ))),
            _ if restores && could_repeat_restore(config) => Err(ServeError::NotFounded(format!(
                "{dir} holds no data, and without an archive the node cannot tell if restore-from was used \
                 before, so nothing was restored: set archive, or run `quorate restore` with this node's settings"
            ))),
            _ if restores => Ok(Start::RestorePoint),
            _ => Ok(Start::Serve),
        }
    }

    /// Repeats a search until it succeeds, fails for good, or [`PATIENCE`] has passed. Each attempt
    /// has its own thread, because one request may hang while the store answers others.
    fn look(
        bucket: Option<Bucket>,
        search: impl Fn(&Bucket) -> Result<Archived, bucket::Error> + Send + Sync + 'static,
    ) -> Result<Archived, ServeError> {
        let Some(bucket) = bucket else {
            return Ok(Archived::Ignored);
        };
        let search =
            Arc::new(
                move || match bucket.address().directory().and_then(mounts::absence) {
                    Some(reason) => Ok(Archived::Unknown(reason)),
                    None => search(&bucket),
                },
            );
        let (sender, answers) = channel();
        let deadline = Instant::now() + PATIENCE;
        let time_left = || deadline.saturating_duration_since(Instant::now());
        let mut reason = format!(
            "the store has not answered for {} s; check the store and the network",
            PATIENCE.as_secs()
        );
        while !time_left().is_zero() {
            let (search, sender) = (Arc::clone(&search), sender.clone());
            thread::Builder::new()
                .name("archive".into())
                .spawn(move || sender.send(search()).is_ok())
                .map_err(ServeError::system("start a thread for the archive"))?;
            let next_attempt = deadline.min(Instant::now() + ATTEMPT_INTERVAL);
            let wait = || next_attempt.saturating_duration_since(Instant::now());
            while let Ok(answer) = answers.recv_timeout(wait()) {
                match answer {
                    Ok(archived) => return Ok(archived),
                    Err(error) if may_pass(&error) => reason = error.to_string(),
                    Err(error) => return Ok(Archived::Unknown(error.to_string())),
                }
            }
        }
        Ok(Archived::Unknown(reason))
    }

    /// Reads only the start of each listing, because a timeline begins with a snapshot.
    fn of_clusters(
        bucket: &Bucket,
        clusters: BTreeSet<u64>,
        shard: Option<u32>,
    ) -> Result<Archived, bucket::Error> {
        let mut found = Archived::Nothing;
        for cluster in clusters {
            found = Archived::NoSnapshot;
            for object in objects_of(bucket, BTreeSet::from([cluster])) {
                let Object { name, .. } = object?;
                // Shards of one node each can have equal settings.
                if shard.is_some_and(|it| u64::from(it) != name.timeline.origin.shard) {
                    break;
                }
                if name.kind == Kind::Snapshot {
                    return Ok(Archived::Data(name.timeline.origin));
                }
            }
        }
        Ok(found)
    }
}

impl Waiting {
    /// `phase` tells a readiness probe what the node does.
    ///
    /// # Errors
    /// Fails if the admin port is taken.
    pub fn begin(config: &Config, phase: &'static str) -> Result<Waiting, ServeError> {
        let (disk, certificates) = (DiskMetrics::new(), CertificateMetrics::default());
        let published = Published::new(phase);
        survive_sighup().map_err(ServeError::system("handle signals"))?;
        Ok(Waiting {
            _admin: start_admin(
                config,
                &bind_admin(config)?,
                &published,
                &disk,
                &certificates,
            )?,
            _loading: Loading::begin(),
            _exit_on_stop: ExitOnStop::install().map_err(ServeError::system("handle signals"))?,
            phase,
            published,
        })
    }

    /// Returns a function that shows the work's progress in the log, on the admin port and to systemd.
    pub fn reporter(&self) -> impl Fn(&str) + Send + use<> {
        let (phase, published) = (self.phase, Arc::clone(&self.published));
        move |progress| {
            let line = format!("{phase}: {progress}");
            info!("{line}");
            supervisor::progress(&line);
            *published.start_phase() = line;
        }
    }
}

impl std::fmt::Debug for Waiting {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Waiting")
    }
}

/// Returns true if a failure can end without a change of settings. The service that gives a role its
/// credentials has outages too, and a failing proxy or disk can answer anything.
fn may_pass(error: &bucket::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Unreachable | ErrorKind::NoCredentials | ErrorKind::Other
    )
}

/// Returns true if nothing would keep `restore-from` from bringing an old state back after each loss of the disks.
fn could_repeat_restore(config: &Config) -> bool {
    config.archive.is_none()
        && config.archive_empty_start != EmptyStart::Allow
        && !config.data_dir.join(RESTORE_ONCE).exists()
}

/// Returns the refusal of a restored directory whose archive cannot be read.
pub(super) fn unchecked_restore(config: &Config, reason: &str) -> ServeError {
    ServeError::ArchiveUnread(format!(
        "{} is a new restore, and the node does not start before the archive has shown that this cluster has no \
         later writes: {reason}; to start anyway, set archive-empty-start = allow",
        config.data_dir.display()
    ))
}

/// Returns the refusal of a restored directory whose cluster has already run elsewhere.
pub(super) fn repeated_restore(config: &Config, origin: Origin) -> ServeError {
    let address = config.archive.as_ref().map(ToString::to_string);
    ServeError::NotFounded(format!(
        "{} is a new restore of cluster {:016x}, but that cluster has run before and the archive has its later \
         writes, so the node does not start: for those, run `quorate restore --from {}` into a new data directory; \
         to begin again at this state, set archive to a new address",
        config.data_dir.display(),
        origin.cluster,
        address.unwrap_or_default()
    ))
}

fn advice(config: &Config, origin: Origin) -> String {
    let address = config.archive.as_ref().map(ToString::to_string);
    let (address, dir) = (address.unwrap_or_default(), config.data_dir.display());
    if config.restore_from.is_some() {
        let timeline = match config.restore_from == config.archive {
            true => ", and set restore-timeline to that cluster's in `quorate archive list`",
            false => "",
        };
        let empty = match config.shard_of {
            Some(_) => "; to start as an empty shard, set archive-empty-start = allow",
            None => "",
        };
        return format!(
            "{dir} holds no data, but a restore has happened already, and the archive has the later writes of its \
             cluster {:016x}, so the node does not start: mount the data, or set archive to a new address, which \
             restores again; for the newest state, also set restore-from = {address} and remove the point{timeline}{empty}",
            origin.cluster
        );
    }
    let restore = match config.cluster.len() > 1 {
        true => "for each first member, with its settings",
        false => "with this node's settings, or set archive-empty-start = restore",
    };
    format!(
        "{dir} holds no data, but the archive has data of cluster {:016x} with the same settings, so the \
         node does not start: mount the data, or run `quorate restore --from {address}` {restore}; to \
         start empty, set archive-empty-start = allow; a separate cluster needs its own cluster-name",
        origin.cluster
    )
}
