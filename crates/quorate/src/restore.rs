//! `quorate restore`: creates a node of a new cluster from a backup.
//!
//! All nodes are restored from the same file, so they start with the same state. The new cluster's
//! id is a hash of its settings and the backup, so it refuses nodes of the old cluster. It also
//! refuses nodes that start empty or from another backup. Two such nodes could otherwise form a
//! majority and serve the wrong data.

use std::{
    collections::BTreeMap, fs, io::Write, path::Path, path::PathBuf, process::ExitCode, sync::Arc,
};

use clap::Args;
use raft::NodeId;
use rustix::fs::{Access, access};
use serde_json::json;
use server::{config::Config, write_charter};
use snapshot::{Directory, Meta, Reader, Report, Writer, verify};
use vfs::{StdVfs, Vfs};
use wal::{Charter, DataDir};

use crate::{
    backup::{about, about_usage, verify_named},
    failure::Failure,
    outcome::{Format, cluster_id},
    progress::{Progress, bytes_text, grouped},
    serve::ServeArguments,
};

/// The snapshot directory within a data directory.
const SNAPSHOTS_NAME: &str = "snapshots";

/// Arguments of `quorate restore`: the backup, and the settings with which the node will start.
#[derive(Debug, Args)]
#[command(mut_arg("check", |arg| {
    arg.help("Check the settings, the backup and the data directory, and write nothing")
}))]
pub(crate) struct RestoreArguments {
    /// The backup.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Omit the backup's users and passwords. Use this on all nodes or on none.
    #[arg(long)]
    without_users: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    serve: ServeArguments,
}

/// Makes the data directory of one node of a new cluster.
pub(crate) fn run(arguments: &RestoreArguments) -> Result<ExitCode, Failure> {
    let config = arguments.serve.load_from_environment()?;
    if arguments.serve.only_prints() {
        std::io::stdout().write_all(config.to_toml().as_bytes())?;
        return Ok(ExitCode::SUCCESS);
    }
    for warning in config.warnings() {
        eprintln!("quorate: warning: {warning}");
    }
    let file = &arguments.file;
    let vfs: Arc<dyn Vfs> = Arc::new(StdVfs::new());
    check_directory(&config.data_dir)?;
    let report = verify_named(file)?;
    let members: BTreeMap<NodeId, String> = config
        .members()
        .into_iter()
        .map(|(id, address)| (NodeId(id), address.to_string()))
        .collect();
    let stripped = arguments
        .without_users
        .then(|| without_users(vfs.as_ref(), file))
        .transpose()?;
    let head = stripped
        .as_ref()
        .map_or(&report.meta.head, |state| &state.head);
    let head = replica::adopt(head, &members).map_err(|error| about(file, error))?;
    let meta = Meta {
        // Nodes with and without the users differ in their state, and must refuse each other.
        cluster: cluster_of(&config, &report) ^ u64::from(arguments.without_users),
        head,
        ..report.meta
    };
    if !arguments.serve.only_checks()
        && let Err(failure) = make_directory(&vfs, file, stripped, &config, &meta)
    {
        // Any leftover file is incomplete and cannot be mistaken for a state.
        let _ = fs::remove_dir(config.data_dir.join(SNAPSHOTS_NAME));
        let _ = fs::remove_dir(&config.data_dir);
        return Err(failure);
    }
    describe(&config, &meta, &members, arguments)
}

/// Loads a backup and removes its users.
fn without_users(vfs: &dyn Vfs, file: &Path) -> Result<replica::Snapshot, Failure> {
    let unloadable = |error: replica::SnapshotError| about(file, error);
    let (meta, _) = Reader::open(vfs, file).map_err(Failure::running)?;
    let mut loader = replica::SnapshotLoader::new(&meta.head).map_err(unloadable)?;
    each_block(vfs, file, |block| loader.block(block).map_err(unloadable))?;
    Ok(loader.finish().map_err(unloadable)?.without_users())
}

/// Passes the blocks of a backup to `take`, and shows the progress.
fn each_block(
    vfs: &dyn Vfs,
    file: &Path,
    mut take: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (_, mut reader) = Reader::open(vfs, file).map_err(Failure::running)?;
    let mut progress = Progress::new();
    while let Some(block) = reader.next_block().map_err(Failure::running)? {
        take(&block)?;
        let (done, total) = (reader.offset(), reader.file_bytes());
        progress.show(|| format!("{} of {}", bytes_text(done), bytes_text(total)));
    }
    Ok(())
}

/// Derives the new cluster's id from the settings and the backup.
fn cluster_of(config: &Config, report: &Report) -> u64 {
    let Report { meta, checksum, .. } = report;
    let numbers = [meta.cluster, meta.term, meta.index, u64::from(*checksum)];
    let bytes = numbers.iter().flat_map(|number| number.to_le_bytes());
    // FNV-1a, going on from the hash of the settings.
    bytes.fold(config.cluster_id(), |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Refuses a directory that holds anything, or that this user cannot create.
fn check_directory(dir: &Path) -> Result<(), Failure> {
    let nearest = dir.ancestors().find(|path| path.is_dir());
    access(nearest.unwrap_or(Path::new(".")), Access::WRITE_OK)
        .map_err(|error| about_usage(dir, format!("cannot be written: {error}")))?;
    match fs::read_dir(dir).map(Iterator::count) {
        Ok(0) => Ok(()),
        Ok(_) => Err(about_usage(
            dir,
            "is not empty; a restore needs a new directory: choose another --data-dir",
        )),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(about_usage(dir, error)),
    }
}

/// Writes the snapshot before the identity, so that a directory with an identity is complete.
fn make_directory(
    vfs: &Arc<dyn Vfs>,
    file: &Path,
    stripped: Option<replica::Snapshot>,
    config: &Config,
    meta: &Meta,
) -> Result<(), Failure> {
    let dir = &config.data_dir;
    let directory = Directory::open(Arc::clone(vfs), &dir.join(SNAPSHOTS_NAME));
    let directory = directory.map_err(Failure::running)?;
    let mut writer = Writer::create(&directory, meta).map_err(Failure::running)?;
    match stripped {
        Some(state) => state
            .frozen
            .compressed_blocks()
            .try_for_each(|block| writer.block(&block).map_err(Failure::running))?,
        None => each_block(vfs.as_ref(), file, |block| {
            writer.block(block).map_err(Failure::running)
        })?,
    }
    let found = writer.finish().map_err(Failure::running)?;
    verify(vfs.as_ref(), &found.path).map_err(Failure::running)?;
    let charter = Charter {
        cluster: meta.cluster,
        former_cluster: config.cluster_id(),
        node: config.node_id,
        cluster_name: config.cluster_name.clone(),
        members: config
            .members()
            .into_iter()
            .map(|(id, address)| (id, address.to_string()))
            .collect(),
        ..Charter::default()
    };
    write_charter(dir, &charter).map_err(Failure::running)?;
    DataDir::open(Arc::clone(vfs), dir, meta.cluster, config.node_id)
        .map(|_| ())
        .map_err(Failure::running)
}

/// Describes the result and the next step.
fn describe(
    config: &Config,
    meta: &Meta,
    members: &BTreeMap<NodeId, String>,
    arguments: &RestoreArguments,
) -> Result<ExitCode, Failure> {
    let summary = replica::summary(&meta.head).map_err(Failure::running)?;
    let mut text = format!(
        "{}: {} keys at entry {}, for node {} of the new cluster {:016x}",
        config.data_dir.display(),
        grouped(summary.keys),
        meta.index,
        config.node_id,
        meta.cluster,
    );
    let others = members.keys().filter(|id| id.0 != config.node_id);
    let others: Vec<String> = others.map(|id| id.0.to_string()).collect();
    let is_written = !arguments.serve.only_checks();
    if !is_written {
        text.insert_str(0, "nothing was written; a restore would create ");
    } else {
        if !others.is_empty() {
            text.push_str(&format!(
                "; restore the same file for node {} before any of them is started",
                others.join(" and node ")
            ));
        }
        text.push_str("; then start it with `quorate serve` with the same settings");
    }
    let json = json!({
        "data_dir": config.data_dir.to_string_lossy(),
        "cluster": cluster_id(meta.cluster),
        "node": config.node_id,
        "keys": summary.keys,
        "index": meta.index,
        "written": is_written,
    });
    arguments.format.print(text, json)
}
