//! The data that KeyDB and other servers keep in the auxiliary fields of an RDB file.

use std::fs;

use harness::{Cluster, Connection, FakeServer, Output, Plan, Reply, text, wait_until};
use resp::Value;

use super::{
    FAR_MS,
    complete::{assert_exit, commands, run},
    import, import_file,
};

fn texts(texts: &[&str]) -> Vec<u8> {
    let with_length = |it: &&str| [&[it.len() as u8], it.as_bytes()].concat();
    texts.iter().flat_map(with_length).collect()
}

fn auxiliary(name: &str, value: &str) -> Vec<u8> {
    [vec![250], texts(&[name, value])].concat()
}

fn expiry(member: &str, time_ms: &str) -> Vec<u8> {
    let key = auxiliary("keydb-subexpire-key", member);
    [key, auxiliary("keydb-subexpire-when", time_ms)].concat()
}

/// Returns a hash with a field that stays, one that expires, and one that has expired.
fn hash(key: &str) -> Vec<u8> {
    let fields = texts(&["stays", "a", "later", "b", "gone", "c"]);
    let value = [vec![4], texts(&[key]), vec![3], fields].concat();
    let stamp = auxiliary("mvcc-tstamp", "7");
    [stamp, value, expiry("later", FAR_MS), expiry("gone", "5")].concat()
}

/// Returns the set `online`, whose member expires.
fn set() -> Vec<u8> {
    let value = [vec![2], texts(&["online"]), vec![1], texts(&["ann"])].concat();
    [value, expiry("ann", FAR_MS)].concat()
}

fn file(items: &[Vec<u8>]) -> Vec<u8> {
    [&b"REDIS0009"[..], &items.concat(), b"\xff", &[0; 8]].concat()
}

fn import_bytes(bytes: &[u8], flags: &[&str], cluster: &Cluster) -> Output {
    let path = cluster.directory().join("source");
    fs::write(&path, bytes).expect("written");
    import_file(&path, &[flags, &["--replace"]].concat(), cluster)
}

#[track_caller]
fn assert_times(target: &mut Connection, key: &str) {
    let times = target.call(&["HPEXPIRETIME", key, "FIELDS", "3", "stays", "later", "gone"]);
    let expected = [-1, FAR_MS.parse().expect("a time"), -2].map(Value::Integer);
    assert_eq!(times.as_slice(), Some(&expected[..]));
}

#[test]
fn a_file_of_keydb_keeps_the_times_of_fields_and_names_those_of_members() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    // The command makes the second hash go through the replay.
    let hashes = [file(&[hash("a"), hash("b")]), commands("HSET b new d")].concat();
    let output = import_bytes(&hashes, &[], &cluster);
    assert_exit(&output, 0, &["imported  2 keys"]);
    assert!(!output.stdout.contains("left out"), "{output:?}");
    assert_times(&mut target, "a");
    assert_times(&mut target, "b");

    let mixed = file(&[set(), hash("a")]);
    let named = ["expiry times of 1 of the members", "\"online\""];
    assert_exit(
        &import_bytes(&mixed, &["--prefix=old:"], &cluster),
        1,
        &named,
    );
    assert_times(&mut target, "old:a");
    assert_exit(
        &import_bytes(&mixed, &["--allow-skipped"], &cluster),
        0,
        &named,
    );
    assert_exit(&import_bytes(&mixed, &["--match=a"], &cluster), 0, &[]);
}

#[test]
fn other_fields_are_named_and_only_known_data_fails_the_import() {
    let cluster = Cluster::start(&Plan::of(1));
    let unknown = file(&[auxiliary("new\x1b", "?"), auxiliary("lua", "return 1")]);
    let named = [r#"auxiliary field "new\x1b""#, "cached Lua scripts"];
    assert_exit(&import_bytes(&unknown, &[], &cluster), 0, &named);
    let index = file(&[auxiliary("search-index", "idx ON HASH")]);
    assert_exit(&import_bytes(&index, &[], &cluster), 1, &["search index"]);

    // Redis 8.4 and later write the data that modules attach to a key before that key.
    let metadata = file(&[b"\xf3\x01abcd\x02\x07\x00".to_vec(), hash("a")]);
    let named = ["module metadata", "the first is \"a\""];
    assert_exit(
        &import_bytes(&metadata, &["--match=a"], &cluster),
        1,
        &named,
    );
    assert_exit(&import_bytes(&metadata, &["--match=b"], &cluster), 0, &[]);
}

#[test]
fn a_link_to_keydb_keeps_the_times_of_fields_and_stops_at_those_of_members() {
    let source = FakeServer::start(|words| match words[0].as_str() {
        "PSYNC" => {
            let (id, file) = ("a".repeat(40), file(&[hash("a"), set()]));
            let head = format!("+FULLRESYNC {id} 0\r\n${}\r\n", file.len());
            Reply::Bytes([head.into_bytes(), file].concat())
        }
        "REPLCONF" if words[1].eq_ignore_ascii_case("ack") => Reply::text(""),
        _ => Reply::text("+OK\r\n"),
    });
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    for (allows, state) in [("no", "as in the key"), ("yes", "master_link_status:up")] {
        run(
            &mut target,
            &format!("CONFIG SET follow-allow-skipped {allows}"),
        );
        run(&mut target, &format!("REPLICAOF 127.0.0.1 {}", source.port));
        wait_until(state, || {
            text(&target.call(&["INFO", "replication"])).contains(state)
        });
    }
    run(&mut target, "REPLICAOF NO ONE");
    assert_times(&mut target, "a");
}

#[test]
fn a_live_import_from_keydb_says_that_it_cannot_see_those_times() {
    let source = FakeServer::start(|words| match words[0].as_str() {
        "INFO" => {
            let fields = "redis_version:6.3.4\r\nmvcc_depth:0\r\n";
            Reply::text(&format!("${}\r\n{fields}\r\n", fields.len()))
        }
        _ => Reply::text("-ERR unknown command\r\n"),
    });
    let cluster = Cluster::start(&Plan::of(1));
    let output = import(
        &[&format!("--from=redis://127.0.0.1:{}", source.port)],
        &cluster,
    );
    assert!(output.stderr.contains("EXPIREMEMBER"), "{output:?}");
}
