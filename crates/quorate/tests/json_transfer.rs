//! JSON documents on their way into and out of a cluster. No test has a Redis with a JSON module.

use std::{fs, path::Path};

use harness::{
    Cluster, FakeServer, Node, Output, Plan, Redis, Reply, encode, output, quorate, text,
    wait_until,
};
use resp::Value;

const SMALL: &str = r#"{"name":"Zoë","tags":["a"],"n":1.5}"#;
const FAR_MS: &str = "4102444800000";

/// A cluster whose log entries are smaller than [`large`].
fn narrow_cluster() -> Cluster {
    Cluster::start(&Plan::of(1).set("max-entry-size", "2MiB"))
}

fn large() -> String {
    let items = (0..300).map(|number| format!(r#"{{"{number}":"{}"}}"#, "é".repeat(4_000)));
    format!("[{}]", Vec::from_iter(items).join(","))
}

fn filled_cluster() -> Cluster {
    let cluster = Cluster::start(&Plan::of(1).for_large_writes());
    let mut client = cluster.node(1).connect();
    client.call(&["JSON.SET", "small", "$", SMALL]);
    client.call(&["JSON.SET", "large", "$", &large()]);
    client.call(&["PEXPIREAT", "large", FAR_MS]);
    cluster
}

#[track_caller]
fn assert_holds(node: &Node, small: &str) {
    assert_eq!(text(&node.ask(&["JSON.GET", "small"])), small);
    assert!(text(&node.ask(&["JSON.GET", "large"])) == large());
    assert_eq!(
        node.ask(&["PEXPIRETIME", "large"]),
        Value::Integer(4_102_444_800_000)
    );
    assert_eq!(node.ask(&["DBSIZE"]), Value::Integer(2));
}

/// Runs a subcommand that must succeed. Its last word is the flag that takes the node's address.
#[track_caller]
fn run(words: &[&str], node: &Node) -> Output {
    let output = output(
        quorate()
            .args(words)
            .arg(format!("127.0.0.1:{}", node.port)),
    );
    assert_eq!(output.code, 0, "{output:?}");
    output
}

fn path_in(directory: &Path, name: &str) -> String {
    directory.join(name).to_string_lossy().into_owned()
}

#[test]
fn documents_are_exported_and_imported_from_every_source() {
    let (source, target) = (filled_cluster(), narrow_cluster());
    let (source, target) = (source.node(1), target.node(1));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [file, backup, log] = ["a.rdb", "backup", "a.aof"].map(|it| path_in(directory.path(), it));
    let exported = run(&["export", &file, "--cluster"], source);
    assert!(
        exported.stdout.contains("with a JSON module"),
        "{exported:?}"
    );
    assert!(
        exported
            .stderr
            .contains("and 1 other key, so only a server with a JSON module")
    );
    run(&["backup", &backup, "--cluster"], source);
    let commands = [
        encode(&["JSON.ARRAPPEND", "small", "$.tags", "2"]),
        encode(&["JSON.DEL", "large", "$.none"]),
    ];
    fs::write(
        &log,
        [fs::read(&file).expect("read"), commands.concat()].concat(),
    )
    .expect("written");
    let url = format!("--from=redis://127.0.0.1:{}", source.port);
    let changed = SMALL.replace(r#"["a"]"#, r#"["a",2]"#);
    for (from, small) in [
        (&file, SMALL),
        (&backup, SMALL),
        (&url, SMALL),
        (&log, changed.as_str()),
    ] {
        run(&["import", from, "--to"], target);
        assert_holds(target, small);
        target.ask(&["FLUSHALL"]);
    }

    source.ask(&[
        "MIGRATE",
        "127.0.0.1",
        &target.port.to_string(),
        "small",
        "0",
        "60000",
    ]);
    assert_eq!(text(&target.ask(&["JSON.GET", "small"])), SMALL);
    let biggest = run(&["cli", "--bigkeys", "--cluster"], source).stdout;
    assert!(
        biggest.contains("Biggest ReJSON-RL found '\"large\"'"),
        "{biggest}"
    );
}

#[test]
fn a_cluster_follows_a_source_with_documents() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = path_in(directory.path(), "a.rdb");
    run(&["export", &file, "--cluster"], filled_cluster().node(1));
    let file = fs::read(file).expect("read");
    let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
    let change = encode(&["JSON.NUMINCRBY", "small", "$.n", "1"]);
    let stream = [head.into_bytes(), file, change].concat();
    let source = FakeServer::start(move |words| {
        match (&*words[0], words.get(1).map_or("", String::as_str)) {
            ("PSYNC", _) => Reply::Bytes(stream.clone()),
            ("REPLCONF", "ACK") => Reply::text(""),
            _ => Reply::text("+OK\r\n"),
        }
    });
    let cluster = narrow_cluster();
    let (node, changed) = (cluster.node(1), SMALL.replace("1.5", "2.5"));
    node.ask(&["REPLICAOF", "127.0.0.1", &source.port.to_string()]);
    wait_until("the change after the copy", || {
        let reply = node.connect().ask(&["JSON.GET", "small"]).expect("a reply");
        reply.as_bytes() == Some(changed.as_bytes())
    });
    assert_holds(node, &changed);
}

/// Returns a file of Redis 7.4 without keys, followed by writes that empty a document and use it again.
fn emptying_writes() -> (&'static [u8], Vec<u8>) {
    let writes = [
        encode(&["JSON.SET", "cart", "$", r#"{"apple":1}"#]),
        encode(&["JSON.DEL", "cart", "$.apple"]),
        encode(&["JSON.SET", "cart", "$.pear", "2"]),
    ];
    let file = b"REDIS0012\xfa\x09redis-ver\x057.4.0\xff\0\0\0\0\0\0\0\0";
    (file, writes.concat())
}

/// Returns a cluster that follows the [`emptying_writes`] of a source with this reply to INFO.
fn following(info: String) -> (Cluster, FakeServer) {
    let (file, writes) = emptying_writes();
    let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
    let stream = [head.as_bytes(), file, &writes].concat();
    let source = FakeServer::start(move |words| {
        match (&*words[0], words.get(1).map_or("", String::as_str)) {
            ("PSYNC", _) => Reply::Bytes(stream.clone()),
            ("INFO", _) => Reply::Bytes(info.clone().into()),
            ("REPLCONF", "ACK") => Reply::text(""),
            _ => Reply::text("+OK\r\n"),
        }
    });
    let cluster = narrow_cluster();
    let port = source.port.to_string();
    cluster.node(1).ask(&["REPLICAOF", "127.0.0.1", &port]);
    (cluster, source)
}

#[test]
fn a_cluster_keeps_the_emptied_document_that_its_source_keeps() {
    let list = "# Modules\r\nmodule:name=ReJSON,ver=20803,api=1\r\n";
    let info = list.to_owned() + &"search_field:0\r\n".repeat(9_000);
    let (cluster, _source) = following(format!("${}\r\n{info}\r\n", info.len()));
    wait_until("the write to the emptied document", || {
        let reply = cluster.node(1).connect().ask(&["JSON.GET", "cart"]);
        reply.expect("a reply").as_bytes() == Some(br#"{"pear":2}"#)
    });
}

#[test]
fn following_stops_at_an_emptied_document_if_the_source_hides_its_release() {
    let (cluster, _source) = following("-NOPERM no info\r\n".into());
    let node = cluster.node(1);
    wait_until("the link stops", || {
        node.log()
            .contains("JSON.DEL cart: ERR the source's RedisJSON (version unknown")
    });
    assert_eq!(text(&node.ask(&["JSON.GET", "cart"])), r#"{"apple":1}"#);
}

#[test]
fn an_import_keeps_the_emptied_document_that_the_writer_of_its_file_has_kept() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (log, (file, writes)) = (path_in(directory.path(), "a.aof"), emptying_writes());
    fs::write(&log, [file, &writes].concat()).expect("written");
    let cluster = narrow_cluster();
    run(&["import", &log, "--to"], cluster.node(1));
    assert_eq!(
        text(&cluster.node(1).ask(&["JSON.GET", "cart"])),
        r#"{"pear":2}"#
    );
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
    node.ask(&["JSON.SET", "small", "$", SMALL]);
    wait_until("the node ends the link, and refuses a copy", || {
        let log = node.log();
        log.contains("a JSON document or a Bloom filter was written")
            && log.contains("no copy was sent: there is JSON")
    });
    assert_eq!(text(&replica.call(&["GET", "plain"])), "1");
}
