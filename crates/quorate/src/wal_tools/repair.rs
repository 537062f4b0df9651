//! `quorate wal repair`: gives a stopped node the entries or the snapshot that it lacks.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use serde_json::json;
use server::GROUP;
use snapshot::{Directory, Found, Position, ReceiveError, Receiver, SnapshotError, Source};
use vfs::StdVfs;
use wal::{DataDir, LockedToRead, NeededSnapshot, OpenError};

use crate::{failure::Failure, outcome::Format};

const COPY_BYTES: usize = 1 << 20;

pub(super) fn run(dir: &Path, from: &Path, format: Format) -> Result<ExitCode, Failure> {
    let (own, other) = lock_both(dir, from)?;
    let entries = wal::fill_entries(&StdVfs, dir, from).map_err(interrupted)?;
    let (cluster, node) = (own.identity().cluster, own.identity().node);
    let owner = wal::Identity { cluster, node };
    let covered = match wal::needed_snapshot(&StdVfs, &own.wal_path(), owner, GROUP.0) {
        Ok(needed) => cover(&own, &other, needed).map_err(interrupted)?,
        Err(OpenError::Damaged { damage, .. }) => Cover::Lacking(format!(
            "{damage}, and the node's vote or last entry is unknown; repair another node, and then \
             replace this one or run `quorate recover` there"
        )),
        Err(error) => return Err(interrupted(error)),
    };
    let (snapshot, verdict) = match &covered {
        Cover::Own => (None, "the node can start".to_owned()),
        Cover::Copied(index) => (
            Some(index),
            format!("copied the snapshot of entry {index}; the node can start"),
        ),
        Cover::Lacking(reason) => (None, format!("NOT REPAIRED: {reason}")),
    };
    let is_usable = !matches!(covered, Cover::Lacking(_));
    let text = format!("{}: entries copied: {entries}; {verdict}", dir.display());
    let json = json!({"usable": is_usable, "entries": entries, "snapshot": snapshot, "text": text});
    _ = format.print(&text, json)?;
    Ok(ExitCode::from(u8::from(!is_usable)))
}

/// The source of the entries that a log lacks.
enum Cover {
    /// The node needs no snapshot, or has it.
    Own,
    /// The other node's snapshot, which ends at this index.
    Copied(u64),
    Lacking(String),
}

/// Locks two directories of one cluster against their nodes.
fn lock_both(dir: &Path, from: &Path) -> Result<(LockedToRead, LockedToRead), Failure> {
    let refuse = |path: &Path, why: &str| {
        Failure::usage(format!("{}: {why}; nothing was changed", path.display()))
    };
    let lock = |path| {
        let locked = DataDir::lock_to_read(&StdVfs, path).map_err(Failure::usage)?;
        locked.ok_or_else(|| refuse(path, "holds no node's data"))
    };
    let own = lock(dir)?;
    if dir.canonicalize().ok() == from.canonicalize().ok() {
        return Err(refuse(from, "--from must name another node's directory"));
    }
    let other = lock(from)?;
    let is_disowned = own
        .disowns(Arc::new(StdVfs), &other)
        .map_err(Failure::usage)?;
    if own.identity().cluster != other.identity().cluster || is_disowned {
        return Err(refuse(from, "belongs to another cluster or shard"));
    }
    let owner = own
        .wal_path()
        .metadata()
        .map_err(|_| refuse(dir, "has no log"))?
        .uid();
    if rustix::process::geteuid().is_root() && owner != 0 {
        let why = format!("run this as its user {owner}, who could not read root's files");
        return Err(refuse(dir, &why));
    }
    Ok((own, other))
}

/// Copies the other node's snapshot if it suffices and the node's own does not.
fn cover(
    own: &LockedToRead,
    other: &LockedToRead,
    needed: NeededSnapshot,
) -> Result<Cover, ReceiveError> {
    if needed.index == 0 || sufficient(own, needed)?.is_some() {
        return Ok(Cover::Own);
    }
    let Some(found) = sufficient(other, needed)? else {
        return Ok(Cover::Lacking(format!(
            "it still lacks entries up to {}; repeat this with a third node's directory, or repair \
             another node and start all; if no node can be repaired, restore a backup",
            needed.index
        )));
    };
    if needed.is_across_fork(found.meta.term) {
        return Ok(Cover::Lacking(
            "a failover lies between its log and the other node's snapshot; list its lost writes with \
             `quorate wal dump`, and replace the node"
                .to_owned(),
        ));
    }
    let source = Source::open(&StdVfs, &found)?;
    let directory = Directory::open(Arc::new(StdVfs), &own.snapshots_path())?;
    let (mut receiver, begin) = Receiver::begin(&directory, found.id())?;
    for offset in (begin..found.bytes).step_by(COPY_BYTES) {
        receiver.chunk(offset, &source.read(offset, COPY_BYTES)?)?;
    }
    receiver
        .complete()?
        .load_with(crate::spill::loader, &mut |_, _| true)?;
    Ok(Cover::Copied(found.meta.index))
}

/// Returns a node's newest good snapshot that meets `needed`.
fn sufficient(node: &LockedToRead, needed: NeededSnapshot) -> Result<Option<Found>, SnapshotError> {
    let Some(directory) = Directory::existing(Arc::new(StdVfs), &node.snapshots_path())? else {
        return Ok(None);
    };
    let scope = (node.identity().cluster, GROUP.0);
    let is_wanted = |last: Position| needed.is_met_by(last.term, last.index);
    let choice = directory.choose_with(crate::spill::loader, scope, &mut |_, _| true, is_wanted)?;
    Ok(choice.found)
}

fn interrupted(error: impl std::fmt::Display) -> Failure {
    Failure::running(format!(
        "{error}; the repair is incomplete, has lost nothing, and can be repeated"
    ))
}
