//! Nodes under a quota that `statvfs` does not show.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::process::Command;

use harness::{Cluster, Need, Plan, SmallDisk, lacks, output, poll, text, wait_until};
use resp::Value;

const JOB_BYTES: usize = 64 << 10;

const HIDDEN: &str = "less space than its disk reports";

fn btrfs(words: &str, path: &Path) {
    let result = output(Command::new("btrfs").args(words.split(' ')).arg(path));
    assert_eq!(result.code, 0, "btrfs {words}: {}", result.stderr);
}

/// Returns a job that does not compress.
fn job() -> String {
    let random = RandomState::new();
    let words = (0..JOB_BYTES / 8).map(|at| random.hash_one(at) & 0x7f7f_7f7f_7f7f_7f7f);
    String::from_utf8(words.flat_map(u64::to_le_bytes).collect()).expect("ASCII")
}

/// Runs a node in a subvolume that `limit` gives a quota. Fills a queue until the producer is refused for a lack of
/// disk space, and drains it. Returns the node's log.
fn fill_and_drain(limit: impl Fn(&Path)) -> Option<String> {
    if lacks(Need::Program("btrfs")) {
        return None;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount_image(&directory.path().join("disk"), "btrfs", 2 << 30)?;
    let subvolume = disk.path.join("own");
    btrfs("quota enable", &disk.path);
    btrfs("subvolume create", &subvolume);
    limit(&subvolume);
    let plan = Plan::of(1)
        .set("spill", "yes")
        .set("wal-segment-size", "2MiB")
        .set("max-entry-size", "1MiB");
    let mut cluster = Cluster::start(&plan);
    let node = cluster.node_mut(1);
    node.kill();
    node.set_data_dir(&subvolume.join("data"));
    node.start();
    cluster.await_ready(&[1]);
    let node = cluster.node(1);
    wait_until("spilling is on", || {
        !text(&node.ask(&["INFO", "memory"])).contains("spill_state:off")
    });

    let mut connection = node.connect();
    let mut count = 0;
    let refusal = loop {
        match connection
            .ask(&["LPUSH", "queue", &job()])
            .expect("a reply")
        {
            Value::Integer(length) => count = length,
            refusal => break text(&refusal),
        }
    };
    assert!(refusal.starts_with("OOM "), "{refusal}");
    assert!(count > 100, "{count}");
    for _ in 0..count {
        poll("a worker gets a job", || {
            let reply = connection.ask(&["RPOP", "queue"]).expect("a reply");
            (reply.as_error().is_none()).then(|| assert_eq!(text(&reply).len(), JOB_BYTES))
        });
    }
    poll("the producer is served again", || {
        let reply = connection.ask(&["LPUSH", "queue", "job"]).expect("a reply");
        (reply == Value::Integer(1)).then_some(())
    });
    Some(node.log())
}

#[test]
fn a_node_stays_within_the_quota_of_its_subvolume() {
    if let Some(log) = fill_and_drain(|subvolume| btrfs("qgroup limit 64M", subvolume)) {
        assert!(!log.contains(HIDDEN), "{log}");
    }
}

/// The node cannot read the quota of a parent group, just as it cannot read that of a user or of an NFS server.
#[test]
fn a_node_finds_a_hidden_quota_before_its_log_meets_it() {
    let log = fill_and_drain(|subvolume| {
        for words in [
            "create 1/1",
            "assign --no-rescan 0/256 1/1",
            "limit 64M 1/1",
        ] {
            btrfs(&format!("qgroup {words}"), subvolume);
        }
    });
    assert!(log.is_none_or(|it| it.contains(HIDDEN)));
}
