//! Files, dumps and streams of a Redis whose RDB version is newer than this release.

use std::fs;

use harness::{Cluster, Connection, FakeServer, Plan, Redis, Reply, encode, text, wait_until};
use resp::Value;

use super::{
    complete::{assert_exit, library, run},
    contents_of, import, import_file,
    service::Service,
};

const VERSION: [u8; 2] = 17_u16.to_le_bytes();
/// A type that no Redis has.
const UNKNOWN_TYPE: u8 = 40;
const NAMED: &str = "the unknown type 40 of Redis's RDB version 17: upgrade Quorate";

fn summed(parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = parts.concat();
    bytes.extend(rdb::crc64(0, &bytes).to_le_bytes());
    bytes
}

/// Returns a file with the string `a`, and then these items.
fn file(items: &[u8]) -> Vec<u8> {
    summed(&[b"REDIS0017\x00\x01a\x011", items, b"\xff"])
}

/// Encodes RESTORE for a list of one element, under the given type.
fn restore(key: &str, number: u8) -> Vec<u8> {
    let payload = summed(&[&[number], b"\x01\x01x", &VERSION]);
    encode(&[b"RESTORE".as_slice(), key.as_bytes(), b"0", &payload])
}

/// Raises the version of each dump. Keys named `new:…` get an unknown type, and `long:…` more bytes. The
/// proxy refuses transactions, so that it sees each reply alone.
fn newer_service(redis: &Redis) -> Service {
    Service::before(redis.port, |line, server| {
        let words = Vec::from_iter(line.split(' '));
        let key = match words[..] {
            ["MULTI" | "EXEC"] => return Some(Value::Error(b"ERR unknown command".to_vec())),
            ["DUMP", key] | ["FUNCTION", key @ "DUMP"] => key,
            _ => return None,
        };
        let mut contents = server.call(&words).as_bytes()?.to_vec();
        contents.truncate(contents.len() - 10);
        if key.starts_with("new:") {
            contents[0] = UNKNOWN_TYPE;
        } else if key.starts_with("long:") {
            contents.push(0);
        }
        Some(Value::Bulk(summed(&[&contents, &VERSION])))
    })
}

fn fill(source: &mut Connection) {
    source.call(&["FUNCTION", "LOAD", &library("one", 1)]);
    run(
        source,
        "HSET user name Ann; RPUSH list a b; XADD jobs 1-1 task mail",
    );
    run(source, "XGROUP CREATE jobs workers 0");
}

#[test]
fn a_live_import_copies_the_known_types_and_names_the_others() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let (cluster, service) = (Cluster::start(&Plan::of(1)), newer_service(&redis));
    let (mut source, mut target) = (redis.connect(), cluster.node(1).connect());
    fill(&mut source);
    // Ordinary commands read these two. The stream is too large for one RESTORE.
    run(&mut source, "HSET new:hash f v; SADD long:set a");
    for _ in 0..20 {
        source.call(&["XADD", "large", "*", "f", &"v".repeat(100_000)]);
    }
    let output = import(&[&service.from], &cluster);
    assert_exit(&output, 0, &["imported  6 keys", "1 function library"]);
    assert!(contents_of(&mut target, 1) == contents_of(&mut source, 1));
    run(&mut target, "XREADGROUP GROUP workers ann STREAMS jobs >");

    run(
        &mut source,
        "XADD new:stream 1-1 f v; XADD long:stream 1-1 f v",
    );
    let output = import(&[&service.from, "--replace"], &cluster);
    let parts = [
        NAMED,
        "the first is \"new:stream\"",
        "its DUMP has an unknown format",
    ];
    assert_exit(&output, 1, &parts);
    assert_eq!(target.call(&["DBSIZE"]), Value::Integer(6));
}

#[test]
fn following_compares_newer_dumps() {
    let Some(redis) = Redis::start(&["--repl-diskless-sync-delay", "0"]) else {
        return;
    };
    let (cluster, service) = (Cluster::start(&Plan::of(1)), newer_service(&redis));
    fill(&mut redis.connect());
    let from = format!("--from=valkey://127.0.0.1:{}/0?protocol=3", service.port);
    let output = import(&[&from, "--follow"], &cluster);
    assert_exit(&output, 0, &["equal     3 keys", "copies all databases"]);
    run(&mut redis.connect(), "HSET new:hash f v");
    assert_exit(
        &import(&[&from, "--follow"], &cluster),
        1,
        &["\"new:hash\"", NAMED],
    );
}

#[test]
fn a_file_is_imported_whole_or_not_at_all() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    let path = cluster.directory().join("newer.aof");
    for unknown in [
        file(&[UNKNOWN_TYPE, 3, b'n', b'e', b'w']),
        [file(b""), restore("new", UNKNOWN_TYPE)].concat(),
    ] {
        fs::write(&path, unknown).expect("written");
        let parts = ["the key \"new\"", NAMED, "nothing was imported"];
        assert_exit(&import_file(&path, &[], &cluster), 2, &parts);
        assert_eq!(target.call(&["DBSIZE"]), Value::Integer(0));
    }
    fs::write(&path, [file(b""), restore("list", 1)].concat()).expect("written");
    assert_exit(&import_file(&path, &[], &cluster), 0, &["imported  2 keys"]);
    assert_eq!(text(&target.call(&["LPOP", "list"])), "x");
}

#[test]
fn a_link_applies_the_known_types_and_stops_before_an_unknown_one() {
    let source = FakeServer::start(|words| match words[0].as_str() {
        "PSYNC" => {
            let (id, file) = ("a".repeat(40), file(b""));
            let libraries = rdb::functions::dump([library("one", 1).as_bytes()]);
            let libraries = summed(&[&libraries[..libraries.len() - 10], &VERSION]);
            let parts = [
                format!("+FULLRESYNC {id} 0\r\n${}\r\n", file.len()).into_bytes(),
                file,
                restore("list", 1),
                encode(&[b"FUNCTION".as_slice(), b"RESTORE", &libraries]),
                restore("new", UNKNOWN_TYPE),
                restore("later", 1),
            ];
            Reply::Bytes(parts.concat())
        }
        "REPLCONF" if words[1].eq_ignore_ascii_case("ack") => Reply::text(""),
        _ => Reply::text("+OK\r\n"),
    });
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    run(&mut target, &format!("REPLICAOF 127.0.0.1 {}", source.port));
    let reason = format!("the key \"new\" has {NAMED}");
    wait_until("the link stops", || {
        text(&target.call(&["INFO", "replication"])).contains(&reason)
    });
    run(&mut target, "REPLICAOF NO ONE");
    assert_eq!(target.call(&["EXISTS", "a", "list"]), Value::Integer(2));
    assert_eq!(target.call(&["DBSIZE"]), Value::Integer(2));
    assert_eq!(target.call(&["FCALL", "one", "0"]), Value::Integer(1));
}
