//! `quorate export`: writes the data of a cluster or a backup as an RDB file.
//!
//! A cluster first gives a backup, so both sources take one path. The backup is read twice, block by
//! block: the first pass selects the version of the format, and the second writes the keys.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, builder::PossibleValuesParser};
use kv::export::{Contents, Export, Survey, Target};
use serde_json::json;
use vfs::{StdVfs, Vfs, parent_of};

use crate::{
    backup::{
        self, Partial, about, check_name, failed,
        set::Set,
        stored::{self, Found},
    },
    failure::Failure,
    outcome::Format,
    progress::{Progress, bytes_text, grouped},
    saved::{Backup, Snapshots, mention_lone_shard},
    target::ClusterArguments,
};

/// Arguments of `quorate export`.
#[derive(Debug, Args)]
#[command(
    after_help = "The file holds the keys and function libraries at one moment, including every \
    write acknowledged before the export began. It holds no users, settings, search indexes or cached scripts.\n\n\
    An export from a cluster needs room for a backup beside FILE while it runs."
)]
pub(crate) struct ExportArguments {
    /// RDB file to write.
    #[arg(value_name = "FILE")]
    to: PathBuf,
    /// Read this backup instead of a running cluster. That of a sharded cluster is a directory.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Oldest release that must load the file [default: redis-7.0, or redis-7.4 if hash fields expire].
    #[arg(long, value_parser = PossibleValuesParser::new(Target::ALL.map(Target::name)))]
    target: Option<String>,
    /// Write hash fields without their expiries if the target cannot hold them.
    #[arg(long, requires = "target")]
    drop_field_expiries: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// Writes the file, and describes it.
pub(crate) fn run(arguments: &ExportArguments) -> Result<ExitCode, Failure> {
    let file = &arguments.to;
    check_name(file)?;
    let fetched;
    let source = match &arguments.backup {
        Some(source) => open(source)?,
        None => {
            fetched = Fetched::take(&arguments.cluster, with_suffix(file, ".source.partial"))?;
            fetched.snapshots()?
        }
    };
    let meta = source.meta()?;
    let mut survey = Survey::new(Contents::ALL, meta.time_ms);
    source.survey(&mut survey, &mut watcher("reading"))?;
    mention_lone_shard(&survey);
    let (target, losses) = choose_target(arguments, &survey)?;
    let (keys, bytes) = write(&source, &survey, target, file)?;
    for loss in &losses {
        eprintln!("quorate: warning: {loss}");
    }
    let documents = survey.json_documents();
    if let Some(documents) = documents {
        eprintln!(
            "quorate: warning: the file has JSON in {documents}, so only a server with a JSON \
             module, such as RedisJSON 2 or later, can load it"
        );
    }
    let filters = survey.bloom_filters();
    if let Some(filters) = filters {
        eprintln!(
            "quorate: warning: the file has a Bloom filter in {filters}, so only a server with \
             RedisBloom 2.2 or later can load it"
        );
    }
    let module = match (documents, filters) {
        (None, None) => "",
        (Some(_), None) => ", with a JSON module",
        (None, Some(_)) => ", with RedisBloom",
        (Some(_), Some(_)) => ", with a JSON module and RedisBloom",
    };
    let libraries = survey.libraries().len();
    let text = format!(
        "{}: {} keys and {libraries} function libraries at entry {}, {}, for {}{module}",
        file.display(),
        grouped(keys),
        meta.index,
        bytes_text(bytes),
        target.readers(),
    );
    let json = json!({
        "file": file.to_string_lossy(),
        "target": target.name(),
        "keys": keys,
        "json_keys": documents.map_or(0, |documents| documents.key_count),
        "bloom_keys": filters.map_or(0, |filters| filters.key_count),
        "libraries": libraries,
        "index": meta.index,
        "time_ms": meta.time_ms,
        "bytes": bytes,
        "losses": losses,
    });
    arguments.format.print(text, json)
}

/// Opens a file, or the backup that a directory is or holds.
fn open(source: &Path) -> Result<Snapshots, Failure> {
    if !source.is_dir() {
        return Ok(Snapshots::of_backup(Backup::File(source.to_owned())));
    }
    match stored::open(&source.to_owned().into())? {
        Some(Found::Set(set)) => Snapshots::of_set(&set, None),
        Some(Found::Snapshot(stored)) => Ok(Snapshots::of_backup(Backup::Object(stored.address))),
        None => Err(about(source, "holds no backup; check the name")),
    }
}

/// The backup of a running cluster. It is removed on drop.
struct Fetched {
    file: Partial,
    set: Option<Set>,
}

impl Fetched {
    fn take(cluster: &ClusterArguments, path: PathBuf) -> Result<Fetched, Failure> {
        // Remove the leftover of an interrupted export.
        let _ = std::fs::remove_file(&path);
        let file = Partial(path);
        let set = backup::take(cluster, &file.0)?;
        Ok(Fetched { file, set })
    }

    fn snapshots(&self) -> Result<Snapshots, Failure> {
        match &self.set {
            Some(set) => Snapshots::of_set(set, None),
            None => open(&self.file.0),
        }
    }
}

impl Drop for Fetched {
    fn drop(&mut self) {
        self.set.iter().for_each(Set::discard);
    }
}

/// Returns the target, and a sentence for each thing that it cannot hold.
fn choose_target(
    arguments: &ExportArguments,
    survey: &Survey,
) -> Result<(Target, Vec<String>), Failure> {
    let named = arguments.target.as_deref().and_then(Target::named);
    let target = named.unwrap_or(survey.widest_target());
    let (name, mut losses) = (target.name(), Vec::new());
    if let Some(hashes) = survey.lost_field_expiries(target) {
        if !arguments.drop_field_expiries {
            return Err(Failure::running(format!(
                "the fields of {hashes} have expiries, which {name} cannot hold, so no file was \
                 written; use --target redis-7.4 or valkey-9, or add --drop-field-expiries"
            )));
        }
        losses.push(format!(
            "the fields of {hashes} lose their expiries, which {name} cannot hold"
        ));
    }
    if let Some(streams) = survey.lost_active_times(target) {
        losses.push(format!(
            "the consumers of {streams} lose their inactive times, which {name} cannot hold; \
             --target redis-7.2 keeps them"
        ));
    }
    if let Some(streams) = survey.lost_producers() {
        losses.push(format!(
            "the ids and limits of XADD IDMP are left out of {streams}, because {name} cannot \
             hold them"
        ));
    }
    if let Some(indexes) = survey.lost_search_indexes() {
        losses.push(format!(
            "the file lacks {indexes}; repeat FT.CREATE at the server that loads it"
        ));
    }
    Ok((target, losses))
}

/// Writes the file, which gets its name once it is durable. Returns its keys and bytes.
fn write(
    source: &Snapshots,
    survey: &Survey,
    target: Target,
    file: &Path,
) -> Result<(u64, u64), Failure> {
    let (vfs, partial) = (StdVfs::new(), Partial(with_suffix(file, ".partial")));
    // Remove the leftover of an interrupted export.
    if partial.0.exists() {
        vfs.remove(&partial.0).map_err(failed(&partial.0))?;
    }
    let mut output = vfs.create(&partial.0).map_err(failed(&partial.0))?;
    let (mut bytes, mut written) = (0, Ok(()));
    let mut sink = |piece: &[u8]| {
        written = output.write_all_at(bytes, piece);
        bytes += piece.len() as u64;
        match written {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };
    let mut export = Export::new(survey, target, &mut sink);
    source.export(&mut export, &mut watcher("writing"))?;
    let keys = export.finish().continue_value().unwrap_or(0);
    let synced = written.and_then(|()| output.sync_data());
    synced.map_err(failed(&partial.0))?;
    vfs.rename(&partial.0, file).map_err(failed(file))?;
    vfs.sync_dir(&parent_of(file)).map_err(failed(file))?;
    Ok((keys, bytes))
}

/// Returns a function that shows the progress of a pass.
fn watcher(activity: &'static str) -> impl FnMut(u64, u64) -> bool {
    let mut progress = Progress::new();
    move |offset, bytes| {
        progress.show(|| format!("{activity} the keys: {}%", offset * 100 / bytes.max(1)));
        true
    }
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_os_string();
    name.push(suffix);
    name.into()
}
