//! `quorate recover`: creates a new cluster from one surviving node, or from its state before a write.
//!
//! It picks the most up-to-date log, comparing last entries by term and then index (Raft paper,
//! section 5.4.1). The longest log may belong to a deposed leader and lack acknowledged entries.

use std::{io::IsTerminal, path::PathBuf, process::ExitCode};

use clap::Args;
use raft::{EntryId, LogIndex};
use replica::inspect::Remark;
use serde_json::json;
use server::inspect::{self, Point};
use server::{Kept, SurvivingData};
use wal::DumpLine;

use crate::{
    enrolment,
    failure::Failure,
    local,
    outcome::{Format, cluster_id},
    point::{self, TypedPoint},
    progress::{Progress, grouped},
};

/// The number of lost writes that are listed.
const WRITES_SHOWN: u64 = 10;

/// Arguments of `quorate recover`.
#[derive(Debug, Args)]
#[command(
    after_help = format!(
        "Use this only if a majority of the voters is permanently lost, or to undo a write. The old \
         directories are only read.\n\n{}",
        point::HELP
    )
)]
pub(crate) struct RecoverArguments {
    /// Create a new cluster from one node's data. Acknowledged writes that only other nodes had are
    /// lost.
    #[arg(long, required_unless_present = "before")]
    force_new_cluster: bool,
    /// Create the cluster from the state just before this position or time. All later writes are
    /// lost. `quorate wal dump` finds the position of a write.
    #[arg(long, value_name = "POINT", value_parser = TypedPoint::parse)]
    before: Option<TypedPoint>,
    /// Data directory of a stopped node. Repeat this for every surviving node. The most up-to-date
    /// log is used, compared by last term and then by last index.
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    data_dir: Vec<PathBuf>,
    /// Directory for the new cluster's data. It must not exist yet.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Name of the cluster [default: that of --config, else quorate]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<String>,
    /// Take the cluster's name and the data directory from a node's settings, unless flags give them.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    format: Format,
}

/// Chooses a node, says what may be lost, asks, and makes the new cluster.
pub(crate) fn run(arguments: &RecoverArguments) -> Result<ExitCode, Failure> {
    let mut all = look_at_all(arguments)?;
    let lasts: Vec<EntryId> = all.iter().map(SurvivingData::last).collect();
    all.swap(0, choice(&lasts));
    let newest = &all[0];
    let before = arguments.before.as_ref();
    let before = before.map(|typed| typed.announce("--before", newest.last().index.0));
    let (survivor, kept) = match before {
        Some(point) => reach(&all, point)?,
        None => (newest, newest.all()),
    };
    survivor
        .check_target(&arguments.to)
        .map_err(Failure::running)?;
    match (before, all.len()) {
        (Some(point), _) => {
            eprintln!(
                "Using the state of node {} before {point}.",
                survivor.node()
            );
            show_lost(survivor, newest, kept.last().next())?;
        }
        (None, 1) => eprintln!(
            "If other nodes still have data, add a --data-dir for each. The most up-to-date log is then used."
        ),
        (None, _) => eprintln!(
            "Using node {}: its log is the most up to date, by last term and then by last index.",
            survivor.node()
        ),
    }
    eprintln!(
        "Lost: every acknowledged write that only other nodes have.\n\
         {}\n\
         The new cluster refuses nodes of the old one: stop them, and let them join with \
         new directories.",
        doubtful(kept.last(), survivor.committed().max(newest.committed())),
    );
    if !arguments.yes && !is_confirmed()? {
        return Err(Failure::usage("nothing was done"));
    }
    let shard = survivor.shard_in(&kept).map_err(Failure::running)?;
    let mut progress = Progress::new();
    let cluster = survivor.found_cluster_with(&kept, &arguments.to, &mut |step, done, total| {
        progress.show(|| format!("{step}: {}%", done * 100 / total.max(1)));
    });
    progress.clear();
    let cluster = cluster.map_err(Failure::running)?;
    let mut text = format!(
        "cluster {cluster:016x} with only node {} was created in {}; start it with --data-dir {}, and let others \
         --join it",
        survivor.node(),
        arguments.to.display(),
        arguments.to.display()
    );
    let mut json = json!({
        "data_dir": arguments.to.to_string_lossy(),
        "cluster": cluster_id(cluster),
        "node": survivor.node(),
        "index": kept.last().0,
    });
    if let Some(advice) = enrolment::advice(&shard, "PEER-ADDRESS") {
        text.push_str(&format!("\n{advice}"));
        json["shard"] = shard.number().map(|number| number.0).into();
    }
    arguments.format.print(text, json)
}

/// Finds a node that still has the state before a point. The first node has the most up-to-date log.
fn reach(all: &[SurvivingData], point: Point) -> Result<(&SurvivingData, Kept), Failure> {
    let refusal = match all[0].before(point) {
        Ok(kept) => return Ok((&all[0], kept)),
        Err(refusal) => refusal,
    };
    for other in &all[1..] {
        match other.before(point) {
            Ok(kept) if other.agrees_with(&all[0], kept.last()) => return Ok((other, kept)),
            Ok(_) => eprintln!(
                "{}: its entries before {point} may never have been committed",
                other.path().display()
            ),
            Err(refusal) => eprintln!("{refusal}"),
        }
    }
    Err(Failure::usage(refusal))
}

/// Prints the first of the clients' writes that are left out, and their number.
fn show_lost(
    survivor: &SurvivingData,
    newest: &SurvivingData,
    first: LogIndex,
) -> Result<(), Failure> {
    let (mut count, mut lines, mut last_ms) = (0, Vec::new(), 0);
    let mut progress = Progress::new();
    // The most up-to-date log may no longer hold the first lost entries.
    let split = match survivor.path() == newest.path() {
        true => first.0,
        false => first.0.max(survivor.committed().0 + 1),
    };
    let logs = [(survivor, first.0..split), (newest, split..u64::MAX)];
    for (node, indexes) in logs.into_iter().filter(|(_, it)| !it.is_empty()) {
        let read = inspect::read_log(node.path(), &mut |line, batch| {
            let (DumpLine::Record(entry), Some(batch)) = (line, batch) else {
                return;
            };
            progress.show(|| format!("reading entry {}", entry.index));
            let is_lost = indexes.contains(&entry.index) && batch.remark != Some(Remark::Skipped);
            for write in batch
                .writes
                .iter()
                .filter(|it| is_lost && it.user.is_some())
            {
                (count, last_ms) = (count + 1, entry.stamp);
                if count <= WRITES_SHOWN {
                    lines.push(inspect::write_line(entry.into(), batch, write));
                }
            }
        });
        read.map_err(Failure::running)?;
    }
    progress.clear();
    let (last, plural) = (newest.last().index, if count == 1 { "" } else { "s" });
    eprintln!(
        "Lost: the entries {first} to {last}, with {} write{plural}.",
        grouped(count)
    );
    for line in lines {
        eprintln!("  {line}");
    }
    if count > WRITES_SHOWN {
        eprintln!(
            "  and more, until {}; `quorate wal dump {} --since {first}` lists them all",
            inspect::time_text(last_ms),
            newest.path().display()
        );
    }
    Ok(())
}

/// Opens each data directory and prints its log position.
fn look_at_all(arguments: &RecoverArguments) -> Result<Vec<SurvivingData>, Failure> {
    let config = arguments
        .config
        .as_deref()
        .map(|file| local::config(Some(file)))
        .transpose()?;
    let configured_name = config.as_ref().map_or("quorate", |it| &it.cluster_name);
    let name = arguments.cluster_name.as_deref().unwrap_or(configured_name);
    let configured_path = config
        .as_ref()
        .filter(|_| arguments.data_dir.is_empty())
        .map(|it| &it.data_dir);
    let mut all: Vec<SurvivingData> = Vec::new();
    for path in arguments.data_dir.iter().chain(configured_path) {
        let survivor =
            SurvivingData::of(path, name, crate::spill::temporary()).map_err(Failure::usage)?;
        if let Some(first) = all.first()
            && first.cluster() != survivor.cluster()
        {
            return Err(Failure::usage(format!(
                "{}: belongs to cluster {:016x}, and {} to cluster {:016x}: all directories must \
                 belong to one cluster",
                path.display(),
                survivor.cluster(),
                first.path().display(),
                first.cluster()
            )));
        }
        let last = survivor.last();
        eprintln!(
            "{}: node {} of cluster {:016x} has entries up to {} (term {}), committed up to {}.",
            path.display(),
            survivor.node(),
            survivor.cluster(),
            last.index,
            last.term,
            survivor.committed()
        );
        all.push(survivor);
    }
    Ok(all)
}

/// Returns the position of the first greatest entry id. That log holds every entry known to be
/// committed on any of the nodes.
fn choice(lasts: &[EntryId]) -> usize {
    let mut chosen = 0;
    for (at, last) in lasts.iter().enumerate() {
        if *last > lasts[chosen] {
            chosen = at;
        }
    }
    chosen
}

/// Describes the kept entries that may never have been acknowledged.
fn doubtful(last: LogIndex, committed: LogIndex) -> String {
    if committed >= last {
        return format!("Kept: entries up to {last}; all are committed.");
    }
    let first = committed.next();
    format!("Kept, though perhaps never acknowledged: entries {first} to {last}.")
}

fn is_confirmed() -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "cannot ask for confirmation without a terminal: add --yes to proceed",
        ));
    }
    eprint!("Type yes to continue: ");
    let mut line = String::new();
    let read = std::io::stdin().read_line(&mut line);
    read.map_err(|error| Failure::running(format!("cannot read the answer: {error}")))?;
    Ok(line.trim() == "yes")
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path, sync::Arc};

    use vfs::{StdVfs, Vfs};
    use wal::{
        Record, Wal,
        data_dir::{IdentityFile, write_new_identity},
    };

    use super::*;

    #[test]
    fn the_highest_term_has_the_most_and_only_then_the_highest_index() {
        let ids = |ids: &[(u64, u64)]| -> Vec<EntryId> {
            let ids = ids.iter();
            ids.map(|(term, index)| EntryId::new(*term, *index))
                .collect()
        };
        // A leader that was deposed in term 5 has more entries, and not those of terms 6 and 7.
        assert_eq!(choice(&ids(&[(5, 2000), (7, 1500)])), 1);
        assert_eq!(choice(&ids(&[(7, 1500), (7, 1501), (5, 9000)])), 1);
        assert_eq!(choice(&ids(&[(7, 1500), (7, 1500)])), 0);
        assert_eq!(choice(&ids(&[(1, 1)])), 0);
    }

    /// The data directory of a node whose log has entries of these terms.
    fn directory(parent: &Path, cluster: u64, node: u64, terms: &[u64]) -> PathBuf {
        let vfs: Arc<dyn Vfs> = Arc::new(StdVfs::new());
        let path = parent.join(format!("{cluster}-{node}"));
        fs::create_dir(&path).expect("a directory");
        let identity = IdentityFile {
            cluster,
            node,
            incarnation: 1,
            log_exists: true,
            is_outdated: false,
            is_removed: false,
            directory: 7,
        };
        write_new_identity(vfs.as_ref(), &path, &identity).expect("written");
        let owner = wal::Identity { cluster, node };
        let log = Wal::open(vfs, &path.join("wal"), owner, wal::Options::default());
        let (mut log, _) = log.expect("a log");
        let noop = raft::EntryKind::Noop as u8;
        let records: Vec<Record> = (1..)
            .zip(terms)
            .map(|(index, term)| Record::entry(1, *term, index, noop, 0, Vec::new().into()))
            .collect();
        log.append(&records).expect("appended");
        log.sync().expect("synced");
        path
    }

    #[test]
    fn of_several_directories_the_command_takes_the_one_that_has_the_most() {
        let place = tempfile::tempdir().expect("a directory");
        let longer = directory(place.path(), 9, 1, &[1, 5, 5, 5, 5]);
        let later = directory(place.path(), 9, 2, &[1, 7]);
        let foreign = directory(place.path(), 8, 3, &[9]);
        let to = place.path().join("new");
        let mut arguments = RecoverArguments {
            force_new_cluster: true,
            before: None,
            data_dir: vec![longer, foreign, later],
            to: to.clone(),
            cluster_name: None,
            config: None,
            yes: true,
            format: Format::default(),
        };
        let refused = run(&arguments).expect_err("two clusters");
        let Failure::Usage(line) = refused else {
            panic!("{refused:?}");
        };
        assert!(line.contains("belongs to cluster"), "{line}");
        assert!(!to.exists());
        arguments.data_dir.remove(1);
        _ = run(&arguments).expect("made");
        let made = SurvivingData::of(&to, "quorate", kv::Spill::in_memory()).expect("a node");
        assert_eq!(made.node(), 2);
        assert_eq!(made.last().index, LogIndex(3), "and who belongs");
    }

    #[test]
    fn what_is_committed_is_not_called_doubtful() {
        let said = |last, committed| doubtful(LogIndex(last), LogIndex(committed));
        assert!(said(9, 7).contains("never acknowledged: entries 8 to 9"));
        assert!(said(9, 8).contains("never acknowledged: entries 9 to 9"));
        assert!(!said(9, 9).contains("never acknowledged"), "{}", said(9, 9));
    }
}
