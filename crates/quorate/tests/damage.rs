//! Disk faults in a cluster: a flipped bit in each kind of file, and a disk that hangs.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use harness::{Cluster, Exit, Plan, output, poll, quorate, text};
use resp::Value;

/// Values that are written, and their size: several segments of the log.
const VALUES: usize = 150;
const VALUE_BYTES: usize = 3000;

/// The longest allowed pause when the leader's disk hangs.
const HANDOVER_MAX: Duration = Duration::from_secs(20);

fn small_files() -> Plan {
    Plan::of(3)
        .set("wal-segment-size", "128KiB")
        .set("max-entry-size", "16KiB")
        .set("max-batch-size", "16KiB")
        .set("log-tail-size", "1MiB")
        .set("snapshot-compression", "no")
}

fn write(cluster: &Cluster, through: usize, round: usize) {
    let mut connection = cluster.node(through).connect();
    for number in 0..VALUES {
        let value = format!("{round}:{number}:{}", "x".repeat(VALUE_BYTES));
        connection.call(&["SET", &format!("key:{number}"), &value]);
    }
}

/// The files below a directory that are not empty, by name.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        match entry.file_type().expect("its type").is_dir() {
            true => files.extend(self::files(&entry.path())),
            false if entry.metadata().expect("its size").len() > 0 => files.push(entry.path()),
            false => {}
        }
    }
    files.sort();
    files
}

fn last_segment(directory: &Path) -> PathBuf {
    let is_used = |path: &PathBuf| fs::read(path).is_ok_and(|it| it.starts_with(b"QUORAWAL"));
    files(&directory.join("wal"))
        .into_iter()
        .rfind(is_used)
        .expect("a segment")
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).expect("a file of the node");
    bytes[offset] ^= 0x10;
    fs::write(path, bytes).expect("written back");
}

/// Starts a node that must refuse to run, and returns its error.
fn refused(cluster: &mut Cluster, node: usize) -> String {
    let before = cluster.node(node).log().len();
    cluster.node_mut(node).start();
    let Exit { code, stderr } = poll("the node refuses to start", || {
        cluster.node_mut(node).exit()
    });
    let said = &stderr[before..];
    assert_eq!(code, Some(2), "{said}");
    let last = said.lines().last().unwrap_or_default();
    assert!(last.starts_with("quorate: "), "{said}");
    last.to_owned()
}

#[test]
fn one_flipped_bit_in_any_file_is_named_and_never_served() {
    let mut cluster = Cluster::start(&small_files());
    let leader = cluster.leader();
    let victim = cluster.others(leader)[0];
    write(&cluster, leader, 1);
    cluster.node(victim).ask(&["SAVE"]);
    write(&cluster, leader, 2);
    poll("the node has applied all", || {
        let last =
            cluster
                .node(victim)
                .ask(&["GETRANGE", &format!("key:{}", VALUES - 1), "0", "1"]);
        (text(&last) == "2:").then_some(())
    });
    cluster.node_mut(victim).kill();
    let directory = cluster.node(victim).data_dir().to_owned();

    let logs = files(&directory.join("wal"));
    assert!(logs.len() >= 5, "{logs:?}");
    let snapshots = files(&directory.join("snapshots"));
    let snapshot = snapshots.last().expect("a snapshot was taken");
    // Without the header of the last segment in use, the vote and the log's end are unknown.
    let in_the_log = &last_segment(&directory);
    let segment = in_the_log.file_stem().and_then(|name| name.to_str());
    let segment = segment.and_then(|name| name.parse::<u64>().ok());
    let segment = format!("segment {}", segment.expect("a number"));
    for (path, offset, says) in [
        (in_the_log, 20, [segment.as_str(), "is damaged at offset 0"]),
        (&directory.join("IDENTITY"), 20, ["IDENTITY", "is damaged"]),
        (&directory.join("PEERS"), 20, ["PEERS", "is damaged"]),
    ] {
        flip(path, offset);
        let said = refused(&mut cluster, victim);
        for part in says {
            assert!(said.contains(part), "no {part:?} in {said:?}");
        }
        let way_back = match path.ends_with("PEERS") {
            true => "restore it, or remove it",
            false => "`quorate serve --join HOST:PORT --replace ID` with a new --data-dir",
        };
        assert!(said.contains(way_back), "no way back in {said:?}");
        // The others do not need it.
        let other = cluster.node(leader).ask(&["INCR", "served"]);
        assert!(other.as_integer().is_some(), "{other:?}");
        flip(path, offset);
    }

    // The log still covers the damaged snapshot, so the node sets it aside and replays the log.
    flip(snapshot, 100_000);
    cluster.node_mut(victim).start();
    poll("the node serves reads", || {
        let node = cluster.node_mut(victim);
        assert!(node.exit().is_none(), "the log holds everything");
        node.is_ready().then_some(())
    });
    let served = text(&cluster.ask_all(&["GET", "served"]));
    assert_eq!(served, "3");
    for number in 0..VALUES {
        let reply = cluster.ask_all(&["GETRANGE", &format!("key:{number}"), "0", "1"]);
        assert_eq!(text(&reply), "2:", "key:{number}");
    }
    assert!(
        cluster
            .node(victim)
            .log()
            .contains("a block is damaged, at offset"),
        "the damaged snapshot was not named"
    );

    // Damage the node permanently, then replace it as its error message suggests.
    cluster.node_mut(victim).kill();
    flip(&last_segment(&directory), 20);
    refused(&mut cluster, victim);
    let replaced = victim.to_string();
    let new = cluster.join(leader, &[("replace", &replaced)]);
    poll("the new node replaces the damaged voter", || {
        let info = cluster.node(new).info()?;
        let voters = info.fields.get("raft_voters")?;
        let has = |wanted: &str| voters.split(',').any(|id| id == wanted);
        (has(&new.to_string()) && !has(&replaced)).then_some(())
    });
    for number in 0..VALUES {
        let reply = cluster
            .node(new)
            .ask(&["GETRANGE", &format!("key:{number}"), "0", "1"]);
        assert_eq!(text(&reply), "2:", "key:{number}");
    }
}

/// Flips a bit in the first value of a round that a node's log holds.
fn flip_in_round(directory: &Path, round: usize) {
    let needle = format!("{round}:0:xxx");
    for path in files(&directory.join("wal")) {
        let bytes = fs::read(&path).expect("a file of the node");
        let mut places = bytes.windows(needle.len());
        if let Some(offset) = places.position(|it| it == needle.as_bytes()) {
            return flip(&path, offset);
        }
    }
    panic!("round {round} is not in the log");
}

#[test]
fn damage_before_the_snapshot_heals_and_a_lone_node_is_sent_to_its_backup() {
    let mut cluster = Cluster::start(&Plan {
        nodes: 1,
        ..small_files()
    });
    write(&cluster, 1, 1);
    write(&cluster, 1, 2);
    cluster.node(1).ask(&["SAVE"]);
    cluster.node(1).ask(&["SET", "later", "3:0:xxx"]);
    cluster.node(1).ask(&["SET", "last", "1"]);
    let directory = cluster.node(1).data_dir().to_owned();
    let verify = || output(quorate().args(["wal", "verify"]).arg(&directory));

    cluster.node_mut(1).kill();
    flip_in_round(&directory, 2);
    let report = verify();
    assert!(
        report.code == 0 && report.stdout.contains("is damaged"),
        "{report:?}"
    );
    for _ in 0..2 {
        cluster.node_mut(1).start();
        cluster.await_ready(&[1]);
        assert_eq!(
            text(&cluster.node(1).ask(&["GETRANGE", "key:0", "0", "4"])),
            "2:0:x"
        );
        assert_eq!(text(&cluster.node(1).ask(&["GET", "later"])), "3:0:xxx");
        cluster.node_mut(1).kill();
    }
    assert!(cluster.node(1).log().contains("so this node goes on"));

    flip_in_round(&directory, 3);
    let mut lines = vec![verify().stdout, refused(&mut cluster, 1)];
    fs::remove_dir_all(directory.join("wal")).expect("removed");
    lines.push(refused(&mut cluster, 1));
    flip(&directory.join("IDENTITY"), 20);
    lines.push(refused(&mut cluster, 1));
    for line in lines {
        assert!(
            line.contains("restore a backup") && !line.contains("--replace"),
            "{line}"
        );
    }
}

/// A loop-mounted file system. While it is frozen, every write blocks.
struct FrozenDisk(harness::SmallDisk);

impl FrozenDisk {
    /// Records a skip and returns `None` if this machine cannot mount or freeze it.
    fn mount(directory: &Path) -> Option<FrozenDisk> {
        let disk = harness::SmallDisk::mount_image(&directory.join("disk"), "ext4", 64 << 20)?;
        (!harness::lacks(harness::Need::Program("fsfreeze"))).then(|| FrozenDisk(disk))
    }

    fn freeze(&self) {
        let frozen = Command::new("fsfreeze")
            .arg("-f")
            .arg(&self.0.path)
            .output();
        assert!(frozen.is_ok_and(|output| output.status.success()));
    }

    fn thaw(&self) {
        // It may not be frozen.
        let _ = Command::new("fsfreeze")
            .arg("-u")
            .arg(&self.0.path)
            .output();
    }
}

impl Drop for FrozenDisk {
    fn drop(&mut self) {
        self.thaw();
    }
}

#[test]
fn a_leader_whose_disk_does_not_answer_hands_over() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // Declared first so that the disk thaws before the cluster is dropped. A process blocked on a
    // frozen disk cannot be killed.
    let mut cluster = Cluster::start(&small_files());
    let Some(disk) = FrozenDisk::mount(directory.path()) else {
        return;
    };
    // Its data moves to the disk that will be frozen.
    let moved = cluster.leader();
    let node = cluster.node_mut(moved);
    node.kill();
    let to = disk.0.path.join("data");
    let copied = Command::new("cp")
        .arg("-a")
        .arg(node.data_dir())
        .arg(&to)
        .status();
    assert!(copied.expect("cp runs").success());
    node.set_data_dir(&to);
    node.start();
    let all = cluster.ids();
    cluster.await_ready(&all);
    // Refused while the node catches up.
    poll("it leads again", || {
        let leader = cluster.leader();
        if leader != moved {
            let mut client = cluster.node(leader).connect();
            let _ = client.ask(&["QUORATE", "TRANSFER", &moved.to_string()]);
        }
        (cluster.leader() == moved).then_some(())
    });
    let other = cluster.others(moved)[0];
    let mut client = cluster.node(other).connect();
    client.call(&["SET", "before", "1"]);

    disk.freeze();
    let frozen = Instant::now();
    let reply = client.ask(&["INCR", "during"]);
    let others = cluster.others(moved);
    let leader = poll("another leads", || {
        let infos = others.iter().filter_map(|id| cluster.node(*id).info());
        infos.filter_map(|info| info.leader).find(|id| *id != moved)
    });
    let answered = reply.is_ok_and(|reply| reply == Value::Integer(1));
    let taken = frozen.elapsed();
    disk.thaw();
    assert_ne!(leader, moved);
    assert!(taken < HANDOVER_MAX, "{taken:?}");
    assert!(answered, "a client of a surviving node got an error");
    poll("the node with the slow disk is back", || {
        let info = cluster.node(moved).info()?;
        (info.role == "follower").then_some(())
    });
    assert_eq!(text(&cluster.ask_all(&["GET", "during"])), "1");
    for node in &mut cluster.nodes {
        node.kill();
    }
}
