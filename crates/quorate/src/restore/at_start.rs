//! `archive-empty-start = restore`: a cluster of one restores itself before it serves.
//!
//! Nobody watches this restore, so it makes no choice that a person could dispute. It refuses shards,
//! clusters that ran side by side, and a log with a hole.
//!
//! The file [`MARKER_NAME`] says that the snapshots in the directory belong to an unfinished restore.
//! So the start after a kill may remove them, and never removes any others.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use archive::{PlanError, Point, SEGMENTS_IN_FLIGHT_MAX, Span};
use server::{Waiting, config::Config};
use vfs::StdVfs;

use super::{SNAPSHOTS_NAME, adopted, make_directory, state::State};
use crate::{
    archived::{Archive, position_text},
    backup::{about, about_usage},
    failure::Failure,
    progress::grouped,
};

/// Exists, and is locked, while a starting node writes its data directory.
const MARKER_NAME: &str = "RESTORING";

const IS_SHARD: &str = "it belongs to a sharded cluster";

/// Creates the data directory from the archive's latest state.
pub(crate) fn run(config: &Config) -> Result<(), Failure> {
    let (dir, address) = (&config.data_dir, config.archive.as_ref());
    let address = address.expect("only a node with an archive restores");
    let waiting = Waiting::begin(config, "restoring the data from the archive");
    let _waiting = waiting.map_err(|error| Failure::of_node(&error, config))?;
    if fs::read_dir(dir.join(SNAPSHOTS_NAME)).is_ok_and(|mut files| files.next().is_some()) {
        let problem = "holds snapshots but no identity, so nothing was restored; move them away";
        return Err(about_usage(dir, problem));
    }
    eprintln!(
        "quorate: {} holds no data; restoring it from {address}",
        dir.display()
    );
    let refuse = |reason: &str| {
        Failure::usage(format!(
            "the node does not restore the archive by itself, because {reason}; nothing was started: \
             run `quorate restore --from {address}` with this node's settings"
        ))
    };
    let archive = Archive::of_node(address, config)?;
    let span = choose(&archive).map_err(|reason| refuse(&reason))?;
    let state = State::of_archive(&archive, Some(span.timeline.number), Point::Latest, false)?;
    if state.shard.is_sharded() {
        return Err(refuse(IS_SHARD));
    }
    let meta =
        adopted(config, &state).map_err(|error| Failure::running(format!("{address}: {error}")))?;
    let summary = replica::summary(&meta.head).map_err(Failure::running)?;
    let _marker = mark(dir).map_err(|error| about(dir, error))?;
    make_directory(state.blocks, config, &meta)?;
    fs::remove_file(dir.join(MARKER_NAME)).map_err(|error| about(dir, error))?;
    eprintln!(
        "quorate: restored {} keys as of {} (entry {}) from cluster {:016x}; later writes are lost",
        grouped(summary.keys),
        server::inspect::time_text(meta.time_ms),
        meta.index,
        span.timeline.origin.cluster
    );
    Ok(())
}

/// Removes the files of a killed restore from a directory that has no identity.
pub(crate) fn remove_unfinished(dir: &Path) -> Result<(), Failure> {
    if !dir.join(MARKER_NAME).exists() {
        return Ok(());
    }
    let remove = || {
        let _marker = mark(dir)?;
        if dir.join(SNAPSHOTS_NAME).exists() {
            fs::remove_dir_all(dir.join(SNAPSHOTS_NAME))?;
        }
        File::open(dir)?.sync_all()?;
        fs::remove_file(dir.join(MARKER_NAME))
    };
    remove().map_err(|error| about(dir, format!("cannot remove an unfinished restore: {error}")))
}

/// Returns the range that ends with the cluster's last archived write, or the reason for doubt.
fn choose(archive: &Archive) -> Result<Span, String> {
    if archive.has_shards() {
        return Err(IS_SHARD.to_owned());
    }
    let span = archive
        .catalog()
        .last_successor()
        .map_err(|error| match error {
            PlanError::Ambiguous(spans) => format!(
                "several clusters with these settings ran at the same time ({})",
                archive.spans_text(&spans)
            ),
            _ => "its snapshots are gone".to_owned(),
        })?;
    let timeline = archive.catalog().timeline(span.timeline);
    let segments = timeline.into_iter().flat_map(|it| it.segments());
    // A killed leader leaves fewer segments after a hole.
    match segments
        .filter(|it| it.name.last.index() > span.to.index())
        .count()
    {
        ..SEGMENTS_IN_FLIGHT_MAX => Ok(span),
        _ => Err(format!(
            "its log has a hole after {}",
            position_text(span.to)
        )),
    }
}

/// Creates the marker durably, and locks it.
fn mark(dir: &Path) -> io::Result<File> {
    vfs::create_dir_durable(&StdVfs::new(), dir)?;
    let marker = File::create(dir.join(MARKER_NAME))?;
    marker.try_lock().map_err(|error| match error {
        fs::TryLockError::WouldBlock => io::Error::other("another process is restoring here"),
        fs::TryLockError::Error(error) => error,
    })?;
    File::open(dir)?.sync_all()?;
    Ok(marker)
}
