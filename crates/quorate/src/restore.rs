//! `quorate restore`: creates a node of a new cluster from a backup, or from a point in an archive.
//!
//! All nodes are restored to the same state. The new cluster's id is a hash of its settings and that
//! state, so it refuses nodes of the old cluster. It also refuses nodes that start empty or from another
//! state. Two such nodes could otherwise form a majority and serve the wrong data.
//!
//! A node can also run the same steps itself, [at its start](at_start).

pub(crate) mod at_start;
mod directory;
mod latest;
mod lent;
mod state;

use std::{collections::BTreeMap, io::Write, path::PathBuf, process::ExitCode};

use clap::Args;
use raft::NodeId;
use serde_json::json;
use server::{
    config::{Config, Origin},
    inspect::time_text,
};
use snapshot::Meta;

use self::directory::Unfinished;
use self::state::{FromArchive, State, Target};
use crate::{
    archived::PointArguments,
    backup::about,
    enrolment,
    failure::Failure,
    outcome::{Format, cluster_id},
    progress::grouped,
    serve_arguments::ServeArguments,
};

/// Arguments of `quorate restore`: the data, and the settings with which the node will start.
#[derive(Debug, Args)]
#[command(mut_arg("check", |arg| {
    arg.help("Check the settings, the backup or archive, and the data directory, and write nothing")
}))]
pub(crate) struct RestoreArguments {
    /// The backup.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// An archive: `s3://BUCKET/PREFIX` or a directory. If it holds only backups, the newest is restored
    /// [default: the setting restore-from, with its point].
    #[arg(long, value_name = "ADDRESS", conflicts_with = "file")]
    from: Option<PathBuf>,
    #[command(flatten)]
    point: PointArguments,
    /// Omit the users and passwords. Use this on all nodes or on none.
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
    let given = arguments.file.clone().or(arguments.from.clone());
    let (place, point) = match (given, at_start::source(&config)) {
        (Some(place), _) => (place, arguments.point.clone()),
        (None, Some(place)) if !arguments.point.is_given() && arguments.point.shard().is_none() => {
            (place, PointArguments::of_settings(&config)?)
        }
        _ => return Err(Failure::usage("name a backup, or give --from ADDRESS")),
    };
    directory::check(&config)?;
    let target = Target {
        config: &config,
        without_users: arguments.without_users,
    };
    let state = State::read(&place, &point, target)?;
    let mut meta = adopted(&config, &state).map_err(|error| about(&place, error))?;
    // Nodes with and without the users differ in their state, and must refuse each other.
    meta.cluster ^= u64::from(arguments.without_users);
    if !arguments.serve.only_checks() {
        // Reading the state may have taken hours.
        directory::check(&config)?;
        Unfinished::begin(&config)?.finish(state.blocks, &meta)?;
        note_unstored_flags(&config);
    }
    describe(
        &config,
        &meta,
        (state.from_archive, &state.shard, state.shard_keys),
        state.wall_ms,
        arguments,
    )
}

/// Names the flags that set a setting of the cluster. The restored state keeps the old cluster's values,
/// because it must be the same on all nodes, whatever their flags are.
fn note_unstored_flags(config: &Config) {
    for setting in kv::SETTINGS {
        if let Origin::Flag { key } = config.origin(setting.name) {
            eprintln!(
                "quorate: note: a restore does not store --{key}: give it to `quorate serve` too"
            );
        }
    }
}

/// Returns the state's description as the new cluster has it.
fn adopted(config: &Config, state: &State) -> Result<Meta, String> {
    let members: BTreeMap<NodeId, String> = config
        .members()
        .into_iter()
        .map(|(id, address)| (NodeId(id), address.to_string()))
        .collect();
    let head = group::adopt(&state.meta.head, &members).map_err(|error| error.to_string())?;
    Ok(Meta {
        cluster: cluster_of(config, &state.identity),
        head,
        ..state.meta
    })
}

/// Derives the new cluster's id from the settings and the state's identity.
fn cluster_of(config: &Config, identity: &[u64]) -> u64 {
    let bytes = identity.iter().flat_map(|number| number.to_le_bytes());
    // FNV-1a, going on from the hash of the settings.
    bytes.fold(config.cluster_id(), |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Describes the result and the next step.
fn describe(
    config: &Config,
    meta: &Meta,
    (from_archive, shard, shard_keys): (Option<FromArchive>, &shards::State, Option<u64>),
    wall_ms: u64,
    arguments: &RestoreArguments,
) -> Result<ExitCode, Failure> {
    let summary = group::summary(&meta.head).map_err(Failure::running)?;
    let keys = shard_keys.unwrap_or(summary.keys);
    let mut text = format!(
        "{}: {} keys at entry {}, for node {} of the new cluster {:016x}",
        config.data_dir.display(),
        grouped(keys),
        meta.index,
        config.node_id,
        meta.cluster,
    );
    let is_written = !arguments.serve.only_checks();
    let mut json = json!({
        "data_dir": config.data_dir.to_string_lossy(),
        "cluster": cluster_id(meta.cluster),
        "node": config.node_id,
        "keys": keys,
        "index": meta.index,
        "time_ms": wall_ms,
        "written": is_written,
    });
    let mut same = match shard.number() {
        Some(_) => "the same shard".to_owned(),
        None => "the same file".to_owned(),
    };
    if let Some(FromArchive { timeline, checks }) = from_archive {
        let before = meta.index + 1;
        same = format!("with --before {before} --timeline {timeline}");
        text.push_str(&format!("; the state is of {}", time_text(wall_ms)));
        text.push_str(&checks_text(checks));
        json["before"] = before.into();
        json["timeline"] = timeline.to_string().into();
        json["hashes_compared"] = checks.compared.into();
        json["hashes_skipped"] = checks.skipped.into();
    }
    let others = summary.members.keys().filter(|id| id.0 != config.node_id);
    let others: Vec<String> = others.map(|id| id.0.to_string()).collect();
    if !is_written {
        text.insert_str(0, "nothing was written; a restore would create ");
        if from_archive.is_some() {
            text.push_str(&format!("; to get this state, restore {same}"));
        }
    } else {
        if !others.is_empty() {
            text.push_str(&format!(
                "; restore {same} for node {} before any of them is started",
                others.join(" and node ")
            ));
        }
        text.push_str("; then start it with `quorate serve` with the same settings");
    }
    if let Some(advice) = enrolment::advice(shard, &config.peer_address().to_string()) {
        text.push_str(&format!("\n{advice}"));
        json["shard"] = shard.number().map(|number| number.0).into();
    }
    arguments.format.print(text, json)
}

/// Says how far the archive's state hashes have confirmed the replay.
fn checks_text(checks: group::CheckCounts) -> String {
    let (compared, skipped) = (grouped(checks.compared), grouped(checks.skipped));
    match (checks.compared, checks.skipped) {
        (0, 0) => String::new(),
        (_, 0) => format!(", and the replay matched {compared} of {compared} state hashes"),
        _ => format!(
            ", and the replay matched {compared} state hashes and skipped {skipped} of another release"
        ),
    }
}
