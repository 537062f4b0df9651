//! `quorate recover`: creates a new cluster from one surviving node.
//!
//! It picks the most up-to-date log, comparing last entries by term and then index (Raft paper,
//! section 5.4.1). The longest log may belong to a deposed leader and lack acknowledged entries.

use std::{io::IsTerminal, path::PathBuf, process::ExitCode};

use clap::Args;
use raft::{EntryId, LogIndex};
use serde_json::json;
use server::SurvivingData;

use crate::{
    failure::Failure,
    outcome::{Format, cluster_id},
};

/// Arguments of `quorate recover`.
#[derive(Debug, Args)]
#[command(
    after_help = "Use this only if a majority of the voters is permanently lost. The old directory is only read."
)]
pub(crate) struct RecoverArguments {
    /// Create a new cluster from one node's data. Acknowledged writes that only other nodes had are
    /// lost.
    #[arg(long, required = true)]
    force_new_cluster: bool,
    /// Data directory of a stopped node. Repeat this for every surviving node. The most up-to-date
    /// log is used, compared by last term and then by last index.
    #[arg(long, value_name = "DIR", required = true)]
    data_dir: Vec<PathBuf>,
    /// Directory for the new cluster's data. It must not exist yet.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Name of the cluster, if it is not `quorate`.
    #[arg(long, value_name = "NAME", default_value = "quorate")]
    cluster_name: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    format: Format,
}

/// Chooses a node, says what may be lost, asks, and makes the new cluster.
pub(crate) fn run(arguments: &RecoverArguments) -> Result<ExitCode, Failure> {
    let survivor = look_at_all(arguments)?;
    let lasts: Vec<EntryId> = survivor.iter().map(SurvivingData::last).collect();
    let survivor = &survivor[choice(&lasts)];
    match lasts.len() {
        1 => eprintln!(
            "If other nodes still have data, add a --data-dir for each. The most up-to-date log is then used."
        ),
        _ => eprintln!(
            "Using node {}: its log is the most up to date, by last term and then by last index.",
            survivor.node()
        ),
    }
    eprintln!(
        "Lost: every acknowledged write that only other nodes have.\n\
         {}\n\
         The new cluster refuses nodes of the old one: stop them, and let them join with \
         new directories.",
        doubtful(survivor.last().index, survivor.committed()),
    );
    if !arguments.yes && !is_confirmed()? {
        return Err(Failure::usage("nothing was done"));
    }
    let cluster = survivor.found_cluster(&arguments.to);
    let cluster = cluster.map_err(Failure::running)?;
    let text = format!(
        "cluster {cluster:016x} with only node {} was created in {}; start it with --data-dir {}, and let others \
         --join it",
        survivor.node(),
        arguments.to.display(),
        arguments.to.display()
    );
    let json = json!({
        "data_dir": arguments.to.to_string_lossy(),
        "cluster": cluster_id(cluster),
        "node": survivor.node(),
        "index": survivor.last().index.0,
    });
    arguments.format.print(text, json)
}

/// Opens each data directory and prints its log position.
fn look_at_all(arguments: &RecoverArguments) -> Result<Vec<SurvivingData>, Failure> {
    let mut all: Vec<SurvivingData> = Vec::new();
    for path in &arguments.data_dir {
        let survivor = SurvivingData::of(path, &arguments.cluster_name).map_err(Failure::usage)?;
        if let Some(first) = all.first()
            && first.cluster() != survivor.cluster()
        {
            return Err(Failure::usage(format!(
                "{}: belongs to cluster {:016x}, and {} to cluster {:016x}: all directories must \
                 belong to one cluster",
                path.display(),
                survivor.cluster(),
                arguments.data_dir[0].display(),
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
            data_dir: vec![longer, foreign, later],
            to: to.clone(),
            cluster_name: "quorate".into(),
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
        run(&arguments).expect("made");
        let made = SurvivingData::of(&to, "quorate").expect("a node");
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
