//! A node without data restores itself before it serves, with its own directories and limits.
//!
//! `restore-from` names a state, as the arguments of `quorate restore` do. `archive-empty-start = restore` takes the
//! latest state of a cluster of one. Nobody has chosen that state, so the node makes no choice that a person could
//! dispute. It refuses shards, clusters that ran side by side, a log with a hole, and an archive beside a newer backup.

use std::path::PathBuf;

use archive::{PlanError, Point, Span};
use server::{
    ServeError, SpillDirectory, Waiting,
    config::{Config, value::EmptyStart},
};

use super::{
    adopted,
    directory::{self, Unfinished},
    state::{State, Target},
};
use crate::{
    archived::{Archive, PointArguments},
    backup::about_usage,
    enrolment,
    failure::Failure,
    progress::{self, grouped},
    saved::Saved,
    spill,
};

const IS_SHARD: &str = "it belongs to a sharded cluster";

/// Returns the place that `restore-from` names.
pub(super) fn source(config: &Config) -> Option<PathBuf> {
    let address = config.restore_from.as_ref()?;
    Some((address.directory()).map_or_else(|| address.to_string().into(), PathBuf::from))
}

/// Creates the data directory from the state that `restore-from` names.
pub(crate) fn restore_point(config: &Config) -> Result<(), Failure> {
    let place = source(config).expect("only a node with restore-from restores a point");
    let point = PointArguments::of_settings(config)?;
    restore(config, &place.to_string_lossy(), || {
        let state = State::read(&place, &point, Target::of(config)).map_err(in_settings);
        let is_shard = state.as_ref().map(|it| it.shard.is_sharded());
        // A new shard has no reason to read the source, so a fault of the source would mislead.
        match config.shard_of.is_some() && !is_shard.unwrap_or(config.restore_shard.is_some()) {
            true => Err(Failure::usage(format!(
                "shard-of ({}) makes a new shard, but restore-from ({}) names no state of a shard, so \
                 nothing was started: remove restore-from and the other restore settings",
                config.origin("shard-of"),
                config.origin("restore-from")
            ))),
            false => state,
        }
    })?;
    // A directory with data ignores the file, so a failure does no harm.
    let _ = std::fs::remove_file(config.data_dir.join(server::RESTORE_ONCE));
    Ok(())
}

/// Finds the state that `restore-from` names, and reads no more than a listing or a head.
pub(crate) fn check_source(config: &Config) -> Result<(), Failure> {
    let place = source(config).expect("only a node with restore-from restores a point");
    let point = PointArguments::of_settings(config)?;
    let find = || match Saved::find(&place, &point)? {
        Some(Saved::Archive(archive)) => archive.reached(&point).map(drop),
        Some(Saved::Backup(backup)) => backup.open().map(drop),
        Some(Saved::Set(set)) => set.part(point.shard()).map(drop),
        None => Err(Saved::absent(&place)),
    };
    find().map_err(in_settings)
}

/// Creates the data directory from the archive's latest state.
pub(crate) fn restore_latest(config: &Config) -> Result<(), Failure> {
    let address = config.archive.as_ref();
    let address = address.expect("only a node with an archive restores its latest state");
    let refuse = |reason: &str| {
        Failure::usage(format!(
            "the node does not restore the archive by itself, because {reason}; nothing was started: \
             run `quorate restore --from {address}` with this node's settings"
        ))
    };
    restore(config, &address.to_string(), || {
        let archive = Archive::of_node(address, config)?;
        let span = choose(&archive).map_err(|reason| refuse(&reason))?;
        let timeline = Some(span.timeline.number);
        (archive.check_end(Point::Latest, timeline)).map_err(|it| refuse(&it.into_line()))?;
        let state = State::of_archive(&archive, timeline, Point::Latest, Target::of(config))?;
        match state.shard.is_sharded() {
            true => Err(refuse(IS_SHARD)),
            false => Ok(state),
        }
    })
}

/// Refuses the directory of a killed restore if the node would found an empty cluster there by mistake.
pub(crate) fn check_unfinished(config: &Config) -> Result<(), Failure> {
    let has_plan = config.join.is_some()
        || config.restore_from.is_some()
        || config.archive_empty_start != EmptyStart::Stop;
    if has_plan
        || !directory::is_marked(&config.data_dir)
        || server::has_data(config).map_err(Failure::usage)?
    {
        return Ok(());
    }
    Err(about_usage(
        &config.data_dir,
        "holds an unfinished restore, so nothing was started: repeat the restore, or delete the directory to start empty",
    ))
}

/// Removes the files of a killed restore. If that had written its identity, only its marker goes.
pub(crate) fn remove_unfinished(config: &Config) -> Result<(), Failure> {
    match directory::is_marked(&config.data_dir) {
        true => Unfinished::begin(config).map(drop),
        false => Ok(()),
    }
}

/// Reads a state and writes it, while the admin port answers and shows the progress.
fn restore(
    config: &Config,
    place: &str,
    read: impl FnOnce() -> Result<State, Failure>,
) -> Result<(), Failure> {
    let of_node = |error: ServeError| Failure::of_node(&error, config);
    let waiting = Waiting::begin(config, "restoring the data").map_err(of_node)?;
    let directory = Unfinished::begin(config)?;
    let own_spill = SpillDirectory::open(config).map_err(of_node)?;
    let dir = config.data_dir.display();
    eprintln!("quorate: {dir} holds no data; restoring it from {place}");
    let work = || -> Result<(), Failure> {
        let state = read()?;
        let meta = adopted(config, &state);
        let meta = meta.map_err(|error| Failure::running(format!("{place}: {error}")))?;
        let summary = group::summary(&meta.head).map_err(Failure::running)?;
        directory.finish(state.blocks, &meta)?;
        eprintln!(
            "quorate: restored {} keys as of {} (entry {}) from cluster {:016x}; later writes are lost",
            grouped(state.shard_keys.unwrap_or(summary.keys)),
            server::inspect::time_text(state.wall_ms),
            meta.index,
            state.meta.cluster
        );
        if let Some(advice) = enrolment::advice(&state.shard, &config.reached_at().to_string()) {
            eprintln!("{advice}");
        }
        Ok(())
    };
    progress::reported(waiting.reporter(), || {
        spill::with_directory(own_spill, work)
    })
}

/// Names the settings in the place of the flags of `quorate restore`.
fn in_settings(failure: Failure) -> Failure {
    let rename = |line: String| {
        let flags = ["time", "before", "shard"].into_iter();
        let line = flags.fold(line, |line, flag| {
            line.replace(&format!(" --{flag}"), &format!(" --restore-{flag}"))
        });
        format!("restore-from: {line}")
    };
    match failure {
        Failure::Usage(line) => Failure::Usage(rename(line)),
        Failure::Running(line) => Failure::Running(rename(line)),
        other => other,
    }
}

/// Returns the range that ends with the cluster's last archived write, or the reason for doubt.
fn choose(archive: &Archive) -> Result<Span, String> {
    if archive.has_shards() {
        return Err(IS_SHARD.to_owned());
    }
    archive
        .catalog()
        .last_successor()
        .map_err(|error| match error {
            PlanError::Ambiguous(spans) => format!(
                "several clusters with these settings ran at the same time ({})",
                archive.spans_text(&spans)
            ),
            _ => "its snapshots are gone".to_owned(),
        })
}
