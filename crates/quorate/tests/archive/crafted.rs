//! Builds archives from a node's log and backups, so that a test chooses every object.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use archive::{Check, Kind, Name, Origin, Position, Segment, TimelineId};
use harness::{Cluster, Node, Output, Plan, output, quorate, wait_until};
use raft::{Entry, EntryId, EntryKind, LogIndex};
use tempfile::TempDir;
use vfs::StdVfs;
use wal::{DumpLine, format::DiskKind};

/// The commands of the recording. Each write gets an entry. `BACKUP` takes a snapshot. `NOOP` waits for
/// the empty entry that follows a change of users, which counts as a write here.
const SCRIPT: [&str; 19] = [
    "ACL SETUSER ann on >secret ~* +@all",
    "NOOP",
    "BACKUP",
    "AUTH ann secret",
    "SET a 1",
    "SET b 2",
    "ACL SETUSER bob on >secret ~* +@all",
    "NOOP",
    "SET d 4",
    "AUTH bob secret",
    "FLUSHALL",
    "SET e 5",
    "BACKUP",
    "SET f 6",
    "SET g 7",
    "SET h 8",
    "SET i 9",
    "SET j 10",
    "SET k 11",
];

/// The number of writes after the first snapshot. Tests name them by their numbers, from 1.
pub(super) const WRITE_COUNT: usize = 13;

static RECORDING: LazyLock<Recording> = LazyLock::new(Recording::make);

struct Recording {
    /// The last entry of the first snapshot, and all later ones.
    entries: Vec<Entry>,
    snapshots: Vec<(snapshot::Report, Vec<u8>)>,
}

impl Recording {
    fn make() -> Recording {
        // An entry with the free memory could land anywhere between those of the script.
        let cluster = Cluster::start(&Plan::of(1).set("memory-reserve", "0"));
        let (node, vfs) = (cluster.node(1), StdVfs::new());
        let (mut client, mut snapshots) = (node.connect(), Vec::new());
        for (number, command) in SCRIPT.iter().enumerate() {
            if *command == "NOOP" {
                let is_noop = |entry: Entry| {
                    let applied = node.info().map(|info| info.applied);
                    entry.kind == EntryKind::Noop && applied == Some(entry.id.index.0)
                };
                wait_until("the empty entry is applied", || {
                    log(node).pop().is_some_and(is_noop)
                });
                continue;
            }
            if *command != "BACKUP" {
                client.call(&Vec::from_iter(command.split(' ')));
                continue;
            }
            let file = cluster.directory().join(format!("{number}.backup"));
            let address = format!("127.0.0.1:{}", node.port);
            let result = output(quorate().args(["backup", "--cluster", &address]).arg(&file));
            assert_eq!(result.code, 0, "{result:?}");
            let report = snapshot::verify(&vfs, &file).expect("a snapshot");
            snapshots.push((report, fs::read(&file).expect("a file")));
        }
        let mut entries = log(node);
        entries.retain(|entry| entry.id.index.0 >= snapshots[0].0.meta.index);
        assert_eq!(entries.len(), 1 + WRITE_COUNT);
        Recording { entries, snapshots }
    }
}

fn log(node: &Node) -> Vec<Entry> {
    let mut entries = Vec::new();
    let read = wal::dump(&StdVfs::new(), node.data_dir(), &mut |line| match line {
        DumpLine::Record(it) if it.kind == DiskKind::Entry => entries.push(Entry {
            id: EntryId::new(it.term, it.index),
            kind: EntryKind::try_from(it.tag).expect("a known kind"),
            time_ms: it.stamp,
            payload: it.body,
        }),
        _ => {}
    });
    read.expect("a log");
    entries
}

/// An archive that a test fills with objects.
pub(super) struct Crafted {
    pub(super) directory: PathBuf,
    /// The timeline of the next objects.
    pub(super) timeline: TimelineId,
    /// The log of the next segments. Write 0 is the last entry of the first snapshot.
    pub(super) log: Vec<Entry>,
    /// The hashes of the next segments.
    pub(super) checks: Vec<Check>,
    _parent: Option<TempDir>,
}

impl Crafted {
    pub(super) fn new() -> Crafted {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let archive = Crafted::at(&parent.path().join("my archive"));
        Crafted {
            _parent: Some(parent),
            ..archive
        }
    }

    pub(super) fn at(directory: &Path) -> Crafted {
        let origin = Origin {
            cluster: RECORDING.snapshots[0].0.meta.cluster,
            history: 1,
            shard: 1,
        };
        Crafted {
            directory: directory.to_owned(),
            timeline: TimelineId { origin, number: 1 },
            log: RECORDING.entries.clone(),
            checks: Vec::new(),
            _parent: None,
        }
    }

    /// Adds snapshot 0, which precedes write 1, or snapshot 1, which follows write 7.
    pub(super) fn snapshot(&self, number: usize) -> PathBuf {
        let (report, bytes) = &RECORDING.snapshots[number];
        let last = Position {
            id: EntryId::new(report.meta.term, report.meta.index),
            time_ms: report.meta.time_ms,
        };
        let name = Name {
            timeline: self.timeline,
            kind: Kind::Snapshot,
            last,
            checksum: report.checksum,
        };
        self.put(&name, bytes)
    }

    /// Adds a segment with the writes from `first` to `last`.
    pub(super) fn segment(&self, first: usize, last: usize) -> PathBuf {
        let indexes = self.index(first)..=self.index(last);
        let checks = self.checks.iter().filter(|it| indexes.contains(&it.index));
        let segment = Segment {
            timeline: self.timeline,
            previous: Position::of(&self.log[first - 1]),
            entries: self.log[first..=last].to_vec(),
            checks: checks.copied().collect(),
        };
        let (name, bytes) = segment.encode();
        self.put(&name, &bytes)
    }

    /// Adds both snapshots, and a segment for each write. Returns the segments, after the first snapshot.
    pub(super) fn fill(&self) -> Vec<PathBuf> {
        self.snapshot(1);
        let segments = (1..=WRITE_COUNT).map(|write| self.segment(write, write));
        [self.snapshot(0)].into_iter().chain(segments).collect()
    }

    pub(super) fn index(&self, write: usize) -> LogIndex {
        self.log[write].id.index
    }

    /// Runs a subcommand of `quorate archive`.
    pub(super) fn tool(&self, name: &str, flags: &[&str]) -> Output {
        let mut command = quorate();
        output(
            command
                .args(["archive", name])
                .arg(&self.directory)
                .args(flags),
        )
    }

    fn put(&self, name: &Name, bytes: &[u8]) -> PathBuf {
        let file = self.directory.join(name.to_string());
        fs::create_dir_all(file.parent().expect("a folder")).expect("created");
        fs::write(&file, bytes).expect("written");
        file
    }
}
