//! Restores new clusters to points in an archive, also a damaged one.

mod import;
mod right_state;

use std::{
    fs,
    path::{Path, PathBuf},
};

use archive::{Catalog, Kind, Name, Object, Position, Span};
use bucket::{Address, Bucket, Retries};
use harness::{Cluster, Node, Output, Plan, free_ports, output, poll, quorate, text};
use raft::EntryId;
use resp::Value;
use server::inspect::time_text;
use tempfile::TempDir;

/// A node that archives into a directory.
struct Archived {
    cluster: Cluster,
    place: TempDir,
}

impl Archived {
    /// Starts the node, and waits for its first snapshot, so that all writes are in the log.
    fn start() -> Archived {
        let place = tempfile::tempdir().expect("a temporary directory");
        let plan = Plan::of(1).set("archive", path(&place.path().join("archive")));
        let cluster = Cluster::start(&plan.set("archive-lag", "100ms"));
        let archived = Archived { cluster, place };
        archived.caught_up();
        archived
    }

    fn node(&self) -> &Node {
        self.cluster.node(1)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Sends commands that are separated by semicolons, and returns the archive's end after them.
    fn write(&self, lines: &str) -> Position {
        let mut connection = self.node().connect();
        for line in lines.split(';') {
            connection.call(&line.split_whitespace().collect::<Vec<_>>());
        }
        self.caught_up().to
    }

    fn caught_up(&self) -> Span {
        let applied = self.node().info().expect("it runs").applied;
        poll("the archive has every write", || {
            let span = self.catalog().spans().pop();
            span.filter(|span| span.to.index().0 >= applied)
        })
    }

    fn bucket(&self) -> Bucket {
        let address = Address::from(self.path("archive"));
        Bucket::open_with(&address, Retries::Few, []).expect("a directory")
    }

    fn catalog(&self) -> Catalog {
        let objects = self.bucket().list("").map(|it| it.expect("a listing"));
        let objects = objects.filter_map(|it| Some((Name::parse(&it.path)?, it.size)));
        objects
            .map(|(name, bytes)| Object { name, bytes })
            .collect()
    }

    fn backup(&self, to: &Path) {
        let cluster = format!("127.0.0.1:{}", self.node().port);
        good(output(quorate().args([
            "backup",
            path(to),
            "--cluster",
            &cluster,
        ])));
    }

    /// Adds a snapshot of the present state to the archive, as the node does once a day.
    fn add_snapshot(&self) -> Name {
        let file = self.path("added.backup");
        self.backup(&file);
        let report = snapshot::verify(&vfs::StdVfs::new(), &file).expect("a backup");
        let name = Name {
            timeline: self.caught_up().timeline,
            kind: Kind::Snapshot,
            last: Position {
                id: EntryId::new(report.meta.term, report.meta.index),
                time_ms: report.meta.time_ms,
            },
            checksum: report.checksum,
        };
        fs::rename(file, self.file_of(&name)).expect("moved");
        name
    }

    fn file_of(&self, name: &Name) -> PathBuf {
        self.path("archive").join(name.to_string())
    }

    /// Restores from the archive into a directory of this name.
    fn restore(&self, name: &str, arguments: &[&str]) -> Output {
        let (from, data_dir) = (self.path("archive"), self.path(name));
        let places = ["--from", path(&from), "--data-dir", path(&data_dir)];
        output(quorate().arg("restore").args(places).args(arguments))
    }

    /// Returns the JSON of a restore that writes nothing.
    fn check(&self, arguments: &[&str]) -> serde_json::Value {
        let said = self.restore("unwritten", &[arguments, &["--check", "--json"]].concat());
        assert!(!self.path("unwritten").exists());
        serde_json::from_str(&good(said).stdout).expect("JSON")
    }

    /// Starts the node in the directory `node-1`.
    fn start_restored(&self) -> Node {
        let mut node = Node::new(1, free_ports(1)[0], self.place.path(), Vec::new());
        node.start();
        poll("the node serves", || node.is_ready().then_some(()));
        node
    }
}

fn path(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

/// Returns the arguments of `--before` and `--time` that keep this entry as the last.
fn just_after(last: Position) -> (String, String) {
    (last.index().next().to_string(), time_text(last.time_ms + 1))
}

fn damage(file: &Path) {
    let mut bytes = fs::read(file).expect("an object");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).expect("written");
}

#[track_caller]
fn good(output: Output) -> Output {
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    output
}

/// Asserts an exit code, and that the last line of the errors has all these texts.
#[track_caller]
fn assert_refused(output: &Output, code: i32, texts: &[&str]) {
    assert_eq!(output.code, code, "{}{}", output.stdout, output.stderr);
    let line = output.stderr.lines().last().unwrap_or_default();
    for text in texts {
        assert!(line.contains(text), "no {text:?} in:\n{}", output.stderr);
    }
}

#[test]
fn nodes_that_reach_one_entry_in_different_ways_form_one_cluster() {
    let old = Archived::start();
    old.write("SET a 1; RPUSH list x y; SELECT 3; HSET hash f v; SET late v EX 100000");
    let newer = old.add_snapshot();
    let last = old.write("INCR a; XADD events * k v; EVAL return(redis.call('incr','n')) 0");
    let digest = old.node().ask(&["DEBUG", "DIGEST"]);
    old.write("FLUSHALL; SET after 1");
    let (before, time) = just_after(last);

    let ports = free_ports(6);
    let members = (1..=3).map(|id| format!("{id}=127.0.0.1:{}", ports[2 + id]));
    let members = Vec::from_iter(members).join(",");
    let mut nodes = Vec::new();
    for (id, point) in (1..).zip([["--time", &time], ["--before", &before], ["--time", &time]]) {
        if id == 3 {
            damage(&old.file_of(&newer));
        }
        let number = id.to_string();
        let flags = ["--node-id", &number, "--cluster", &members];
        let said = good(old.restore(&format!("node-{id}"), &[&point[..], &flags].concat()));
        let advice = format!("with --before {before} --timeline {}", newer.timeline);
        assert!(said.stdout.contains(&advice), "{}", said.stdout);
        let has_fallen_back = said.stderr.contains(&format!("{newer}: "));
        assert_eq!(has_fallen_back, id == 3, "{}", said.stderr);
        let peer_bind = format!("127.0.0.1:{}", ports[2 + id]);
        let settings = [
            ("node-id", number),
            ("cluster", members.clone()),
            ("peer-bind", peer_bind),
        ];
        nodes.push(Node::new(
            id,
            ports[id - 1],
            old.place.path(),
            settings.into(),
        ));
    }
    let name = snapshot::format::finished_name(last.index().0, last.id.term.0);
    let file = |node: &Node| fs::read(node.data_dir().join("snapshots").join(&name)).expect("one");
    assert!(nodes.iter().all(|node| file(node) == file(&nodes[0])));

    nodes.iter_mut().for_each(Node::start);
    poll("the nodes serve", || {
        nodes.iter().all(Node::is_ready).then_some(())
    });
    for node in &nodes {
        assert_eq!(node.ask(&["DEBUG", "DIGEST"]), digest);
    }
    assert_eq!(nodes[2].ask(&["INCR", "a"]), Value::Integer(3));
}

#[test]
fn each_point_has_its_own_cluster_id_and_a_point_outside_is_refused() {
    let old = Archived::start();
    // The leader follows a change of users with an empty entry, so that change must not come last.
    let first = old.write("ACL SETUSER anna on nopass; SET k first");
    let last = old.write("SET k last");
    let ((before, _), (end, end_time)) = (just_after(first), just_after(last));
    let (earlier, latest) = (old.check(&["--before", &before]), old.check(&[]));
    assert_eq!(earlier["index"], first.index().0);
    assert_eq!(latest["before"], last.index().0 + 1);
    assert_eq!(latest["written"], false);
    assert!(latest["hashes_compared"].as_u64() > Some(0), "{latest}");
    assert_ne!(earlier["cluster"], latest["cluster"]);
    assert_eq!(old.check(&["--before", &end])["cluster"], latest["cluster"]);
    assert_ne!(
        old.check(&["--without-users"])["cluster"],
        latest["cluster"]
    );

    let said = good(old.restore("node-1", &["--check"])).stdout;
    assert!(
        said.contains(&format!("--before {end} --timeline ")),
        "{said}"
    );

    let beyond = (last.index().0 + 2).to_string();
    let range = format!("(entry {})", last.index());
    for (arguments, reason) in [
        (["--time", "2100-01-01"], "in the future"),
        (["--time", "4711"], "write --before 4711"),
        (["--time", "2020-01-01"], &range),
        (["--time", "1577836800"], "the state at 2020-01-01T00:00:00"),
        (["--before", "1577836800"], "before entry 1577836800"),
        (["--before", &beyond], &range),
        (["--before", "0"], &range),
        (
            ["--timeline", "1"],
            "no snapshot of timeline 0000000000000001",
        ),
    ] {
        assert_refused(&old.restore("node-1", &arguments), 2, &[reason]);
    }

    let early = old.restore("node-1", &["--time", &end_time]);
    assert_refused(
        &early,
        2,
        &["before the requested time", &format!("--before {end}")],
    );
    good(old.restore("node-1", &["--before", &end, "--without-users"]));
    let node = old.start_restored();
    assert_eq!(text(&node.ask(&["GET", "k"])), "last");
    assert!(node.ask(&["ACL", "GETUSER", "anna"]).is_null());
}

#[test]
fn a_damaged_or_missing_segment_is_named_with_the_last_point_before_it() {
    let mut old = Archived::start();
    let kept = old.write("SET k kept");
    let lost = old.write("SET k lost");
    old.write("SET k later");
    // A running node would upload a missing segment again.
    old.cluster.node_mut(1).kill();
    let catalog = old.catalog();
    let timeline = catalog.timelines().next().expect("one");
    let segment = timeline.segments().iter().find(|it| it.name.last == lost);
    let name = segment.expect("it ends there").name;
    damage(&old.file_of(&name));

    let (before, _) = just_after(kept);
    let texts = [
        &format!("{name} is damaged")[..],
        &format!("--before {before}"),
    ];
    assert_refused(&old.restore("node-1", &[]), 1, &texts);
    assert!(!old.path("node-1").exists());
    good(old.restore("node-1", &["--before", &before]));
    assert_eq!(text(&old.start_restored().ask(&["GET", "k"])), "kept");

    fs::remove_file(old.file_of(&name)).expect("removed");
    let said = good(old.restore("other", &["--check"]));
    let hole = format!("lacks the entries {before} to {}", lost.index());
    assert!(said.stderr.contains(&hole), "{}", said.stderr);

    let first = timeline.snapshots()[0].name;
    damage(&old.file_of(&first));
    let texts = [&first.to_string()[..], "no older snapshot"];
    assert_refused(&old.restore("other", &["--before", &before]), 1, &texts);
}

#[test]
fn among_two_clusters_in_a_bucket_the_user_chooses() {
    let Some(s3) = harness::S3::start() else {
        return;
    };
    let address = s3.address("shared");
    let bucket = Bucket::open_with(
        &address.parse().expect("one"),
        Retries::Many,
        s3.variables(),
    );
    let bucket = bucket.expect("a bucket");
    let clusters = ["one", "other"].map(|value| {
        let old = Archived::start();
        old.write(&format!("SET k {value}"));
        for object in old.catalog().timelines().flat_map(|it| it.objects()) {
            let bytes = fs::read(old.file_of(&object.name)).expect("an object");
            bucket.put(&object.name.to_string(), bytes).expect("put");
        }
        old
    });
    let timelines = clusters
        .each_ref()
        .map(|it| it.caught_up().timeline.to_string());
    let restore = |arguments: &[&str]| {
        let mut command = quorate();
        command
            .envs(s3.variables())
            .args(["restore", "--from", &address]);
        output(
            command
                .arg("--data-dir")
                .arg(clusters[0].path("node-1"))
                .args(arguments),
        )
    };
    assert_refused(
        &restore(&[]),
        2,
        &["--timeline", &timelines[0], &timelines[1]],
    );
    good(restore(&["--timeline", &timelines[0]]));
    let node = clusters[0].start_restored();
    assert_eq!(text(&node.ask(&["GET", "k"])), "one");

    // A backup at an address gives the other cluster's key.
    let (backups, [from, to]) = (
        s3.address("plain"),
        [clusters[1].node(), &node].map(|it| format!("127.0.0.1:{}", it.port)),
    );
    let run = |arguments: &[&str]| good(output(quorate().envs(s3.variables()).args(arguments)));
    run(&["backup", &backups, "--cluster", &from]);
    run(&["import", &backups, "--cluster", &to, "--replace"]);
    assert_eq!(text(&node.ask(&["GET", "k"])), "other");
    let data_dir = clusters[1].path("node-1");
    run(&["restore", &backups, "--data-dir", path(&data_dir)]);
    let node = clusters[1].start_restored();
    assert_eq!(text(&node.ask(&["GET", "k"])), "other");
}

#[test]
fn an_address_without_an_archive_gives_its_newest_backup() {
    let old = Archived::start();
    let backups = old.path("backups");
    fs::create_dir(&backups).expect("a directory");
    let restore = |from: &Path, arguments: &[&str]| {
        let mut command = quorate();
        command.args(["restore", "--from", path(from), "--data-dir"]);
        output(command.arg(old.path("node-1")).args(arguments))
    };
    assert_refused(
        &restore(&backups, &[]),
        2,
        &["no archived snapshot and no backup"],
    );
    for value in ["older", "newer"] {
        old.write(&format!("SET k {value}"));
        old.backup(&backups);
    }
    let refused = restore(&backups, &["--time", "1 second ago"]);
    assert_refused(&refused, 2, &["a backup holds only one moment"]);

    let files = fs::read_dir(&backups).expect("a directory").flatten();
    let newest = files.map(|it| it.path()).max().expect("two files");
    let checked = [&backups, &newest].map(|from| good(restore(from, &["--check", "--json"])));
    assert_eq!(checked[0].stdout, checked[1].stdout);
    good(restore(&backups, &[]));
    assert_eq!(text(&old.start_restored().ask(&["GET", "k"])), "newer");
}

#[test]
fn an_archive_beside_a_newer_backup_has_no_latest_state() {
    let mut old = Archived::start();
    let archived = old.write("SET k archived");
    let node = old.cluster.node_mut(1);
    node.kill();
    node.unset("archive");
    node.unset("archive-lag");
    node.start();
    old.cluster.await_ready(&[1]);
    old.node().ask(&["SET", "k", "backed up"]);
    old.backup(Path::new(&format!("file://{}", path(&old.path("archive")))));
    let end = format!("(entry {}), and the backup ", archived.index());
    assert_refused(&old.restore("node-1", &[]), 2, &[&end]);
    good(old.restore("node-1", &["--before", &just_after(archived).0]));
    assert_eq!(text(&old.start_restored().ask(&["GET", "k"])), "archived");
}
