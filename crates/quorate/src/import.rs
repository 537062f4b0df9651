//! `quorate import`: copies keys from an RDB file or a running Redis.
//!
//! A file is read twice: first to verify it, then to import it. A damaged file therefore changes
//! nothing.

mod live;
mod record;
mod tally;
mod target;
mod upload;
pub(crate) mod url;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufRead, BufReader, Seek},
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use rdb::{
    Completeness, Element,
    reader::{Item, Key, RdbError, Reader},
};
use server::config::Address;

use self::{
    live::Masters,
    target::{Existing, Target, run_id},
    upload::Upload,
    url::RedisUrl,
};
use crate::{
    cluster::Cluster,
    failure::Failure,
    login::LoginArguments,
    progress::{Progress, grouped, per_second},
};

/// The number of items between checks for a progress update.
const ITEMS_BETWEEN_LOOKS: u64 = 256;
/// Bytes that are asked of a file at once.
const BUFFER_BYTES: usize = 256 * 1024;

/// Arguments of `quorate import`.
#[derive(Debug, Args)]
#[command(
    after_help = "Keys keep their expiry and their database. Functions and values of modules are counted and \
    skipped. A database that holds keys needs --replace or --keep. A large value is sent in pieces. Its key appears \
    when the last piece has arrived.\n\n\
    The whole file is checked before the first key is sent. For a Redis Cluster, --from reads all masters. The copy \
    may miss writes that Redis receives during the import, so stop the writers first if you need an exact copy.\n\n\
    Repeat an interrupted import with --replace or --keep. The exit code is 0 on success, also with skipped keys. \
    It is 1 if a key or the import failed, and 2 if nothing was sent."
)]
pub(crate) struct ImportArguments {
    /// RDB file, of Redis up to 8.10 or Valkey up to 10.
    #[arg(value_name = "DUMP.RDB", required_unless_present = "from")]
    file: Option<PathBuf>,
    /// A running Redis: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DB]`. Without /DB, all databases
    /// are imported. The password can also come from QUORATE_FROM_PASSWORD.
    #[arg(long, value_name = "URL", conflicts_with = "file")]
    from: Option<RedisUrl>,
    /// Nodes of the cluster to import into.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        default_value = "127.0.0.1:6379"
    )]
    to: Vec<Address>,
    #[command(flatten)]
    login: LoginArguments,
    /// Overwrite keys that exist.
    #[arg(long, conflicts_with = "keep")]
    replace: bool,
    /// Leave keys that exist as they are.
    #[arg(long)]
    keep: bool,
    /// Maximum number of keys per second.
    #[arg(long, value_name = "KEYS", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Time to wait for an unreachable cluster or source before the import fails.
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    patience: u64,
    #[command(flatten)]
    format: crate::outcome::Format,
}

pub(crate) fn run(arguments: &ImportArguments) -> Result<ExitCode, Failure> {
    let existing = match (arguments.replace, arguments.keep) {
        (true, _) => Existing::Replace,
        (_, true) => Existing::Keep,
        _ => Existing::Refuse,
    };
    let patience = Duration::from_secs(arguments.patience);
    let cluster = Cluster::new(arguments.to.clone(), arguments.login.login()?);
    let mut target = Target::new(cluster, existing, patience, arguments.rate);
    let started = match (&arguments.file, &arguments.from) {
        // The error omits the URL, because it may hold a password.
        (Some(path), _) if path.to_string_lossy().contains("://") && !path.exists() => {
            return Err(Failure::usage(
                "a URL is not an RDB file: put --from before it",
            ));
        }
        (Some(path), _) => from_file(path, &mut target)?,
        (None, Some(url)) => from_redis(url, patience, &mut target)?,
        (None, None) => return Err(Failure::usage("name an RDB file, or give --from URL")),
    };
    let summary = target.tally.summary(started.elapsed()).to_string();
    arguments
        .format
        .print(summary.trim_end(), target.tally.to_json())?;
    Ok(match target.tally.failed() {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

/// The result of the first pass over a file.
#[derive(Debug, Default)]
struct Survey {
    items: u64,
    /// Databases with keys.
    databases: BTreeSet<u32>,
}

fn from_file(path: &Path, target: &mut Target) -> Result<Instant, Failure> {
    let shown = path.display();
    let unreadable = |error| Failure::usage(format!("cannot read {shown}: {error}"));
    let mut file = File::open(path).map_err(unreadable)?;
    let about = file.metadata().map_err(unreadable)?;
    if !about.is_file() {
        return Err(Failure::usage(format!("{shown} is not a file")));
    }
    let length = about.len();
    let wrong = |error| Failure::usage(format!("{shown}, {error}; nothing was imported"));
    let survey = survey(&file, length).map_err(wrong)?;
    target.prepare(&survey.databases)?;
    file.rewind().map_err(unreadable)?;

    let started = Instant::now();
    let mut progress = Progress::new();
    let changed = |error| {
        Failure::running(format!(
            "{shown} changed while it was read, {error}; the imported keys remain"
        ))
    };
    let mut reader = reader(&file, length).map_err(changed)?;
    while let Some(item) = reader.next_item().map_err(changed)? {
        match item {
            Item::Key(key) => {
                import_key(&mut reader, key, target).map_err(|error| match error {
                    Stopped::Read(error) => changed(error),
                    Stopped::Sent(failure) => failure,
                })?
            }
            Item::Library(_) => target.tally.skip_type("function library"),
            Item::Skipped(kind) => target.tally.skip_type(kind),
        }
        progress.show(|| line(target, survey.items, started));
    }
    target.flush()?;
    Ok(started)
}

fn reader(file: &File, length: u64) -> Result<Reader<impl BufRead>, RdbError> {
    Reader::new(BufReader::with_capacity(BUFFER_BYTES, file), Some(length))
}

/// A failure that ends the import.
enum Stopped {
    Read(RdbError),
    Sent(Failure),
}

impl From<RdbError> for Stopped {
    fn from(error: RdbError) -> Self {
        Self::Read(error)
    }
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Self {
        Self::Sent(failure)
    }
}

/// Reads a key's value and sends it to the cluster.
fn import_key(
    reader: &mut Reader<impl BufRead>,
    key: Key,
    target: &mut Target,
) -> Result<(), Stopped> {
    let mut module = None;
    let name = key.name.clone();
    let mut upload = Upload::new(target, key.kind, key.database, name, key.expires_at_ms);
    let completeness = reader.value::<Stopped>(&key, &mut |element| {
        match element {
            Element::Module(name) => module = Some(name.to_owned()),
            element => upload.push(element)?,
        }
        Ok(())
    })?;
    match completeness {
        Completeness::Whole => upload.finish()?,
        Completeness::WithoutTimes => {
            upload.finish()?;
            let note = "set members were imported without their expiry times";
            target.tally.note(note);
        }
        Completeness::TooLong => upload.give_up("an element has more than 512 MiB")?,
        Completeness::Nothing => {
            let kind = module.as_deref().unwrap_or(key.kind.name());
            target.tally.skip_type(kind);
        }
    }
    Ok(())
}

/// Reads a file to its end.
fn survey(file: &File, length: u64) -> Result<Survey, RdbError> {
    let mut progress = Progress::new();
    let mut reader = reader(file, length)?;
    let mut survey = Survey::default();
    while let Some(item) = reader.next_item()? {
        survey.items += 1;
        if let Item::Key(key) = item {
            survey.databases.insert(key.database);
            // Verify the value and discard it.
            let _ = reader.value::<RdbError>(&key, &mut |_| Ok(()))?;
        }
        if survey.items.is_multiple_of(ITEMS_BETWEEN_LOOKS) {
            let percent = reader.position() * 100 / length.max(1);
            progress.show(|| format!("checking the file: {percent}%"));
        }
    }
    reader.expect_no_more()?;
    progress.clear();
    if !reader.has_checksum() {
        let version = reader.version();
        eprintln!(
            "note: the file (RDB version {version}) has no checksum, so damage may go unnoticed"
        );
    }
    Ok(survey)
}

fn from_redis(url: &RedisUrl, patience: Duration, target: &mut Target) -> Result<Instant, Failure> {
    let mut masters = Masters::open(url, patience)?;
    let target_id = target.run_id()?;
    let mut databases: BTreeMap<u32, u64> = BTreeMap::new();
    for source in &mut masters.sources {
        let source_id = run_id(source.connection()).map_err(Failure::running)?;
        if source_id.is_some() && source_id == target_id {
            return Err(Failure::usage(
                "the source is the cluster itself: name another with --to",
            ));
        }
        for (database, keys) in source.databases()? {
            *databases.entry(database).or_default() += keys;
        }
    }
    let keys: u64 = databases.values().sum();
    target.prepare(&databases.keys().copied().collect())?;
    let started = Instant::now();
    let mut progress = Progress::new();
    for source in &mut masters.sources {
        for database in databases.keys() {
            source.copy(*database, target, |target| {
                progress.show(|| line(target, keys, started));
            })?;
        }
    }
    target.flush()?;
    masters.check()?;
    Ok(started)
}

/// Formats the progress: `importing: 412,000 of 1,000,000 keys (41%), 98,000 a second, 6 s left`.
fn line(target: &Target, all: u64, started: Instant) -> String {
    let (done, time) = (target.tally.all(), started.elapsed());
    let rate = per_second(done, time);
    let percent = (done * 100 / all.max(1)).min(100);
    let left = all.saturating_sub(done) / rate.max(1);
    format!(
        "importing: {} of {} keys ({percent}%), {} a second, {left} s left",
        grouped(done),
        grouped(all),
        grouped(rate)
    )
}
