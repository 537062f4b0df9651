//! Bloom filters on their way into and out of a cluster. No test has a Redis with RedisBloom.

use std::fs;

use harness::{
    Cluster, FakeServer, Node, Output, Plan, Redis, Reply, encode, output, quorate, text,
    wait_until,
};
use resp::Value;

/// A file of Redis 8.8 with RedisBloom 2.8.2. Its filter `seen` has three layers, and got `m0` to `m99`.
/// `full` has an expiry and does not scale. The bits of `sparse` are compressed.
const FILE: &[u8] = include_bytes!("fixtures/bloom.rdb");

/// The numbers below 1,000 that RedisBloom finds in `seen`, although they were never added.
const FALSE_POSITIVES: [usize; 8] = [240, 497, 611, 624, 701, 751, 826, 940];

/// A cluster whose log entries are smaller than the filter `large`.
fn narrow_cluster() -> Cluster {
    Cluster::start(&Plan::of(1).set("max-entry-size", "2MiB"))
}

#[track_caller]
fn assert_answers_like_redis(node: &Node) {
    let items = Vec::from_iter((0..1_000).map(|number| format!("m{number}")));
    let words = ["BF.MEXISTS", "seen"].into_iter();
    let reply = node.ask(&Vec::from_iter(
        words.chain(items.iter().map(String::as_str)),
    ));
    let answers = reply.as_slice().expect("an array");
    let found = (0..1_000).filter(|number| answers[*number] == Value::Integer(1));
    assert!(found.eq((0..100).chain(FALSE_POSITIVES)));
    for (words, number) in [
        (&["BF.CARD", "seen"][..], 99),
        (&["BF.EXISTS", "sparse", "a"], 1),
        (&["PEXPIRETIME", "full"], 4_102_444_800_000),
    ] {
        assert_eq!(node.ask(words), Value::Integer(number), "{words:?}");
    }
}

/// Runs a subcommand that must succeed. Its last word is the flag that takes the node's address.
#[track_caller]
fn run(words: &[&str], node: &Node) -> Output {
    let address = format!("127.0.0.1:{}", node.port);
    let output = output(quorate().args(words).arg(address));
    assert_eq!(output.code, 0, "{output:?}");
    output
}

/// Returns a cluster that has imported [`FILE`], and has added the filter `large`.
fn filled_cluster(path: &str) -> Cluster {
    let cluster = Cluster::start(&Plan::of(1).for_large_writes());
    fs::write(path, FILE).expect("written");
    run(&["import", path, "--to"], cluster.node(1));
    fs::remove_file(path).expect("removed");
    let words = ["BF.INSERT", "large", "CAPACITY", "1600000", "ITEMS", "a"];
    cluster.node(1).ask(&words);
    cluster
}

#[test]
fn filters_of_redis_are_imported_exported_and_imported_again() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [file, log] =
        ["a.rdb", "a.aof"].map(|name| format!("{}/{name}", directory.path().display()));
    let (source, target) = (filled_cluster(&file), narrow_cluster());
    let (source, target) = (source.node(1), target.node(1));
    assert_answers_like_redis(source);
    let exported = run(&["export", &file, "--cluster"], source);
    assert!(exported.stdout.contains("with RedisBloom"), "{exported:?}");
    let warning = "and 3 other keys, so only a server with RedisBloom";
    assert!(exported.stderr.contains(warning), "{exported:?}");
    // RedisBloom logs a write that has found its filter full.
    let commands = [["BF.ADD", "full", "c"], ["BF.ADD", "large", "a"]].map(|it| encode(&it));
    let bytes = [fs::read(&file).expect("read"), commands.concat()].concat();
    fs::write(&log, bytes).expect("written");
    let url = format!("--from=redis://127.0.0.1:{}", source.port);
    for from in [&file, &url, &log] {
        run(&["import", from, "--to"], target);
        assert_answers_like_redis(target);
        for key in ["full", "large"] {
            assert!(
                target.ask(&["DUMP", key]) == source.ask(&["DUMP", key]),
                "{from}"
            );
        }
        target.ask(&["FLUSHALL"]);
    }
    let biggest = run(&["cli", "--bigkeys", "--cluster"], source).stdout;
    assert!(
        biggest.contains("Biggest MBbloom-- found '\"large\"'"),
        "{biggest}"
    );
}

#[test]
fn a_cluster_follows_a_source_with_filters() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = format!("{}/a.rdb", directory.path().display());
    run(
        &["export", &file, "--cluster"],
        filled_cluster(&file).node(1),
    );
    let file = fs::read(file).expect("read");
    let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
    let changes = [["BF.ADD", "full", "c"], ["BF.ADD", "large", "b"]].map(|it| encode(&it));
    let stream = [head.into_bytes(), file, changes.concat()].concat();
    let source = FakeServer::start(move |words| {
        match (&*words[0], words.get(1).map_or("", String::as_str)) {
            ("PSYNC", _) => Reply::Bytes(stream.clone()),
            ("REPLCONF", "ACK") => Reply::text(""),
            _ => Reply::text("+OK\r\n"),
        }
    });
    let cluster = narrow_cluster();
    let node = cluster.node(1);
    node.ask(&["REPLICAOF", "127.0.0.1", &source.port.to_string()]);
    wait_until("the change after the copy", || {
        let reply = node.connect().ask(&["BF.CARD", "large"]);
        reply.expect("a reply") == Value::Integer(2)
    });
    assert_eq!(node.ask(&["BF.EXISTS", "large", "a"]), Value::Integer(1));
    assert_answers_like_redis(node);
}

#[test]
fn a_replica_that_may_lack_the_module_is_told_so_and_keeps_its_data() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1).for_large_writes());
    let (node, mut replica) = (cluster.node(1), redis.connect());
    node.ask(&["SET", "plain", "1"]);
    replica.call(&["REPLICAOF", "127.0.0.1", &node.port.to_string()]);
    wait_until("the link is up", || {
        let info = replica.ask(&["INFO", "replication"]).expect("a reply");
        String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).contains("link_status:up")
    });
    node.ask(&["BF.ADD", "seen", "a"]);
    wait_until("the node ends the link, and refuses a copy", || {
        let log = node.log();
        log.contains("a Bloom filter was written")
            && log.contains("no copy was sent: there is a Bloom filter")
    });
    assert_eq!(text(&replica.call(&["GET", "plain"])), "1");
}
