//! `quorate recover --before` makes a cluster from the state before a write.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use harness::{Cluster, Node, Output, encode, output, poll, quorate, text, wait_until};
use resp::Value;

use super::{find, plan};

fn recover(dirs: &[&Path], before: &str, to: &Path, flags: &[&str]) -> Output {
    let mut command = quorate();
    command
        .args(["recover", "--before", before, "--to"])
        .arg(to);
    for dir in dirs {
        command.arg("--data-dir").arg(dir);
    }
    output(command.args(flags))
}

#[track_caller]
fn assert_refused(output: &Output, reason: &str) {
    let last = output.stderr.lines().last().unwrap_or_default();
    assert!(output.code == 2 && last.contains(reason), "{output:?}");
}

fn serve(node: &mut Node, dir: &Path) {
    node.kill();
    node.set_data_dir(dir);
    node.start();
    wait_until("the new cluster serves", || node.is_ready());
}

/// Takes a snapshot, and drops the log before it. A leader keeps that log while it waits for a follower.
fn save_and_cut(node: &Node) {
    wait_until("the log is cut", || {
        node.ask(&["SAVE"]);
        let fields = node.info().expect("the node runs").fields;
        let index = |name: &str| fields[name].parse::<u64>().expect("an index");
        index("log_first_index") > index("snapshot_index")
    });
}

/// Returns every file below a directory.
fn image(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        match fs::read(entry.path()) {
            Ok(bytes) => drop(files.insert(entry.path(), bytes)),
            Err(_) => files.extend(image(&entry.path())),
        }
    }
    files
}

#[test]
fn a_mistaken_flushall_is_undone() {
    let mut cluster = Cluster::start(&plan(3).set("log-tail-size", "0"));
    let mut client = cluster.node(1).connect();
    client.call(&["SET", "in the snapshot", "1"]);
    save_and_cut(cluster.node(1));
    client.call(&["SET", "in the log", "2"]);
    client.call(&["FLUSHALL"]);
    client.call(&["SET", "later", "3"]);
    // Node 3 has the longest log, but its snapshot is too new.
    cluster.ask_all(&["GET", "later"]);
    cluster.node_mut(1).kill();
    cluster.leader_among(&[2, 3]);
    cluster.node(3).ask(&["SET", "last", "4"]);
    save_and_cut(cluster.node(3));
    cluster.node(3).ask(&["SET", "last", "5"]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let [first, third] = [1, 3].map(|id| cluster.node(id).data_dir().to_owned());
    let to = cluster.directory().join("new");
    let (index, time) = find(&first, &["--command", "flushall"]);
    let (index, untouched) = (index.to_string(), image(&first));

    for (dir, before, reason) in [
        (&third, &*index, "cannot go back to before entry "),
        (&third, &time, "the earliest point is --before "),
        (&first, "2", "its snapshot holds all entries up to 20"),
        (&first, "1 hour ago", "restore a backup"),
        (&first, "100000", "nothing to undo"),
        (&first, "2100-01-01", "nothing to undo"),
    ] {
        assert_refused(&recover(&[dir], before, &to, &["--yes"]), reason);
    }
    let unasked = recover(&[&third, &first], &index, &to, &[]);
    assert_refused(&unasked, "add --yes");
    for lost in ["with 4 writes", ": FLUSHALL\n", ": SET last 5\n"] {
        assert!(unasked.stderr.contains(lost), "no {lost:?} in {unasked:?}");
    }
    assert!(!to.exists());

    // An interrupted attempt leaves this behind.
    fs::create_dir_all(to.with_extension("unfinished").join("wal")).expect("a directory");
    let done = recover(&[&third, &first], &index, &to, &["--yes"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(image(&first) == untouched, "the old directory has changed");
    serve(cluster.node_mut(1), &to);
    let keys = ["in the snapshot", "in the log", "later"].map(String::from);
    let expected = [
        Value::Bulk("1".into()),
        Value::Bulk("2".into()),
        Value::Null,
    ];
    assert_eq!(cluster.node(1).connect().values(&keys), expected);

    // The old nodes still have a majority, and a log that goes further.
    for id in [2, 3] {
        cluster.node_mut(id).start();
    }
    cluster.await_ready(&[2, 3]);
    wait_until("an old node is refused", || {
        cluster.node(2).log().contains("belongs to cluster")
    });
    assert_eq!(cluster.node(1).connect().values(&keys), expected);
    let joined = cluster.join(1, &[]);
    cluster.await_ready(&[joined]);
    assert_eq!(cluster.node(joined).connect().values(&keys), expected);
}

#[test]
fn a_whole_log_or_a_backup_reaches_behind_the_newest_snapshot() {
    for is_log_cut in [false, true] {
        let mut cluster = Cluster::start(&plan(1).set("log-tail-size", "1MiB"));
        let mut client = cluster.node(1).connect();
        for _ in 0..if is_log_cut { 12 } else { 0 } {
            client.call(&["SET", "filler", &"x".repeat(200_000)]);
        }
        let backups = cluster.directory().join("backups");
        fs::create_dir(&backups).expect("a directory");
        let address = format!("127.0.0.1:{}", cluster.node(1).port);
        let mut backup = quorate();
        backup.args(["backup", "--cluster", &address]).arg(&backups);
        assert_eq!(output(&mut backup).code, 0);
        client.call(&["SET", "after the backup", "1"]);
        let clock = |node: &Node| node.ask(&["PEXPIRETIME", "clock"]).as_integer();
        let mut times = (0..).map(|_| {
            client.call(&["SET", "clock", "", "EX", "1000"]);
            clock(cluster.node(1))
        });
        let first = times.next();
        assert!(
            times.any(|time| Some(time) != first),
            "the log's time moves"
        );
        for command in ["FLUSHALL", "SAVE", "FLUSHALL"] {
            client.call(&[command]);
        }
        cluster.node_mut(1).kill();
        let (dir, to) = (cluster.node(1).data_dir(), cluster.directory().join("new"));
        let (_, time) = find(dir, &["--command", "flushall"]);
        if is_log_cut {
            assert_refused(&recover(&[dir], &time, &to, &["--yes"]), "cannot go back");
            for (path, bytes) in image(&backups) {
                let name = path.file_name().expect("a name");
                fs::write(dir.join("snapshots").join(name), bytes).expect("copied");
            }
        }
        let done = recover(&[dir], &time, &to, &["--yes"]);
        assert_eq!(done.code, 0, "{done:?}");
        serve(cluster.node_mut(1), &to);
        assert_eq!(
            text(&cluster.node(1).ask(&["GET", "after the backup"])),
            "1"
        );
    }
}

#[test]
fn a_stop_keeps_the_way_back() {
    let plan = plan(1).set("log-tail-size", "0");
    let mut cluster = Cluster::start(&plan.set("snapshot-log-size-min", "2MiB"));
    let mut client = cluster.node(1).connect();
    for _ in 0..4 {
        client.call(&["APPEND", "key", &"x".repeat(200_000)]);
    }
    client.call(&["FLUSHALL"]);
    cluster.node(1).terminate();
    poll("the node stops", || cluster.node_mut(1).exit());
    let (dir, to) = (cluster.node(1).data_dir(), cluster.directory().join("new"));
    let (index, _) = find(dir, &["--command", "flushall"]);
    let done = recover(&[dir], &index.to_string(), &to, &["--yes"]);
    assert_eq!(done.code, 0, "{done:?}");
    serve(cluster.node_mut(1), &to);
    assert_eq!(
        cluster.node(1).ask(&["STRLEN", "key"]),
        Value::Integer(800_000)
    );
}

#[test]
fn a_killed_script_stays_killed_although_its_verdict_is_cut_off() {
    let mut cluster = Cluster::start(&plan(1).set("max-batch-size", "1KiB"));
    let mut client = cluster.node(1).connect();
    client.call(&["CONFIG", "SET", "script-steps-max", "30000000000"]);
    // Both writes enter the log in one turn, so the verdict follows the SET.
    let script = format!("while true do end --{}", "x".repeat(2_000));
    let pipeline = [["EVAL", &script, "0"], ["SET", "bad", "1"]].map(|it| encode(&it));
    client.send(&pipeline.concat()).expect("sent");
    let kill = || text(&cluster.node(1).ask(&["SCRIPT", "KILL"]));
    poll("the script is killed", || (kill() == "OK").then_some(()));
    for _ in pipeline {
        client.receive().expect("a reply");
    }
    cluster.node_mut(1).kill();
    let (dir, to) = (cluster.node(1).data_dir(), cluster.directory().join("new"));
    let (index, _) = find(dir, &["--key", "bad"]);
    assert_eq!(find(dir, &["--command", "eval"]).0, index - 1);
    let records = super::dump(dir, &[]).stdout;
    assert!(records.find("SET bad") < records.find("script verdict"));

    assert_eq!(recover(&[dir], &index.to_string(), &to, &["--yes"]).code, 0);
    serve(cluster.node_mut(1), &to);
    assert_eq!(cluster.node(1).ask(&["DBSIZE"]), Value::Integer(0));
}

#[test]
fn a_log_of_level_4_is_rescued_from_its_sort() {
    let mut cluster = Cluster::start(&plan(1));
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/data-4");
    let to = cluster.directory().join("new");
    let (index, _) = find(&dir, &["--command", "sort"]);
    let done = recover(&[&dir], &index.to_string(), &to, &["--yes"]);
    assert!(
        done.code == 0 && done.stderr.contains(": SORT "),
        "{done:?}"
    );
    assert_eq!(super::dump(&to, &["--command", "sort"]).code, 1);
    serve(cluster.node_mut(1), &to);
    let kept = cluster
        .node(1)
        .ask(&["EXISTS", "before", "joined:0", "ten"]);
    assert_eq!(kept, Value::Integer(3));
}

#[test]
fn a_data_directory_is_never_taken_for_an_unfinished_attempt() {
    let mut cluster = Cluster::start(&plan(1));
    cluster.node(1).ask(&["FLUSHALL"]);
    cluster.node_mut(1).kill();
    let to = cluster.directory().join("new");
    let dir = to.with_extension("unfinished");
    fs::rename(cluster.node(1).data_dir(), &dir).expect("renamed");
    let untouched = image(&dir);
    let done = recover(&[&dir], "2", &to, &["--yes"]);
    assert!(
        done.code == 1 && done.stderr.contains("exists already"),
        "{done:?}"
    );
    assert!(image(&dir) == untouched, "the old directory has changed");
}
