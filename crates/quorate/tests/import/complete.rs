//! Tests that an import loses nothing in silence: append-only files, libraries, users, and writes
//! to the source.

use std::{fs, path::Path};

use harness::{Cluster, Connection, FakeServer, Output, Plan, Redis, Reply, encode, text};
use resp::Value;

use super::{
    FAR_MS, assert_imported, contents_of, fill, import, import_file, import_from, small_file,
};

/// A time in 2020.
const PAST_MS: &str = "1600000000000";

pub(super) fn run(connection: &mut Connection, lines: &str) {
    for line in lines.split(';') {
        connection.call(&line.split_whitespace().collect::<Vec<_>>());
    }
}

fn is_refused(connection: &mut Connection, words: &[&str]) -> bool {
    let reply = connection.ask(words).expect("a reply");
    reply.as_error().is_some()
}

/// Encodes commands that are separated by semicolons.
pub(super) fn commands(lines: &str) -> Vec<u8> {
    let words = |line: &str| {
        encode(
            &line
                .split_whitespace()
                .map(str::as_bytes)
                .collect::<Vec<_>>(),
        )
    };
    lines.split(';').flat_map(words).collect()
}

pub(super) fn library(name: &str, answer: u32) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return {answer} end)")
}

#[track_caller]
pub(super) fn assert_exit(output: &Output, code: i32, texts: &[&str]) {
    let shown = format!("{}{}", output.stdout, output.stderr);
    assert_eq!(output.code, code, "{shown}");
    for text in texts {
        assert!(shown.contains(text), "no {text:?} in:\n{shown}");
    }
}

fn rewrite(source: &mut Connection) {
    source.call(&["BGREWRITEAOF"]);
    harness::poll("the rewrite ends", || {
        let info = text(&source.call(&["INFO", "persistence"]));
        let is_done = ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"];
        is_done.iter().all(|it| info.contains(it)).then_some(())
    });
}

fn base_of(directory: &Path) -> std::path::PathBuf {
    let entries = fs::read_dir(directory).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let bases = paths.filter(|path| path.to_string_lossy().contains(".base."));
    bases.max().expect("a base file")
}

#[test]
fn an_append_only_directory_gives_what_redis_holds() {
    for (preamble, last) in [("yes", "DEL plain"), ("no", "SWAPDB 0 3")] {
        let settings = format!(
            "--appendonly yes --appendfsync always --aof-timestamp-enabled yes \
             --aof-use-rdb-preamble {preamble}"
        );
        let Some(redis) = Redis::start(&settings.split(' ').collect::<Vec<_>>()) else {
            return;
        };
        let mut source = redis.connect();
        fill(&mut source);
        rewrite(&mut source);
        run(
            &mut source,
            &format!(
                "INCR i16; APPEND expires !; LMOVE RPUSH-large jobs LEFT RIGHT; SPOP SADD-large 7; \
                 RENAME HSET-large hash; PEXPIREAT hash {FAR_MS}; MOVE ZADD-small 2; \
                 XREADGROUP GROUP group late COUNT 2 STREAMS stream >; XADD stream * a b; \
                 MULTI; INCR n; SELECT 1; INCRBYFLOAT n 1.5; SELECT 0; EXEC; \
                 EVAL redis.call('incr','n') 0; FUNCTION DELETE lib"
            ),
        );
        source.call(&["FUNCTION", "LOAD", &library("late", 2)]);
        run(&mut source, last);
        let stream_database = if preamble == "yes" { "0" } else { "3" };
        let expected = contents_of(&mut source, 4);

        let cluster = Cluster::start(&Plan::of(1));
        let mut target = cluster.node(1).connect();
        let directory = redis.directory().join("appendonlydir");
        let output = import_file(&base_of(&directory), &[], &cluster);
        assert_exit(&output, 0, &["all files of", "1 function library"]);
        assert!(contents_of(&mut target, 4) == expected, "{preamble}");
        assert_eq!(target.call(&["FCALL", "late", "0"]), Value::Integer(2));
        assert!(is_refused(&mut target, &["FCALL", "f", "0"]));
        // Pending entries keep their owners, and are not idle for decades.
        for server in [&mut source, &mut target] {
            server.call(&["SELECT", stream_database]);
        }
        for line in [
            "XPENDING stream group",
            "XPENDING stream group IDLE 3600000 - + 9",
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            assert_eq!(target.call(&words), source.call(&words), "{line}");
        }

        assert_exit(&import_file(&directory, &["--replace"], &cluster), 0, &[]);
        assert!(contents_of(&mut target, 4) == expected, "a second time");

        let copy = redis.directory().join(match preamble {
            "yes" => "renamed.rdb",
            _ => "copy.base.aof",
        });
        fs::copy(base_of(&directory), &copy).expect("copied");
        let output = import_file(&copy, &["--replace"], &cluster);
        assert_exit(&output, 2, &["only one file of an append-only directory"]);
    }
}

#[test]
fn a_single_file_is_replayed_as_redis_loads_it() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = small_file(directory.path(), &[("old", "1"), ("flushed", "1")]);
    let mut bytes = fs::read(&path).expect("read");
    bytes.extend(commands(&format!(
        "MOVE old 1; FLUSHDB; SELECT 1; INCR old; MOVE old 0; SELECT 0; \
         SET renewed 1 PXAT {PAST_MS}; INCR renewed; PEXPIREAT renewed {FAR_MS}; \
         RPUSH gone a; PEXPIREAT gone {PAST_MS}; RPUSH gone b; SETEX relative 7200 x; \
         HSET fields a 1 b 1; HPEXPIREAT fields {PAST_MS} FIELDS 2 a b; HPERSIST fields FIELDS 1 a; \
         MULTI; INCR old; SET unfinished 1"
    )));
    bytes.extend(b"*1\r\n$4\r\nEX");
    fs::write(&path, bytes).expect("written");
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    target.call(&["SET", "own", "stays"]);

    let output = import_file(&path, &["--keep"], &cluster);
    let told = ["ends within a command or a transaction", "expired   1 key"];
    assert_exit(&output, 1, &told);
    let get = |target: &mut Connection, key| text(&target.call(&["GET", key]));
    let values = ["old", "renewed", "own"].map(|key| get(&mut target, key));
    assert_eq!(values, ["2", "2", "stays"]);
    let absent = ["EXISTS", "flushed", "gone", "unfinished"];
    assert_eq!(target.call(&absent), Value::Integer(0));
    assert_eq!(target.call(&["HLEN", "fields"]), Value::Integer(1));
    let seconds = target.call(&["TTL", "relative"]).as_integer();
    assert!(matches!(seconds, Some(3600..=7210)), "{seconds:?}");
    let output = import_file(&path, &["--keep", "--allow-skipped"], &cluster);
    assert_exit(&output, 0, &[]);
}

#[test]
fn commands_that_cannot_be_replayed_and_damaged_directories_change_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |name: &str, bytes: &[u8]| {
        fs::write(directory.path().join(name), bytes).expect("written");
    };
    let cluster = Cluster::start(&Plan::of(1));
    let run = |flags: &[&str]| import_file(directory.path(), flags, &cluster);
    assert_exit(&run(&[]), 2, &["has no manifest"]);
    write("a.manifest", b"file 1 seq 1 type i\nfile 2 seq 2 type i\n");
    write("1", &commands("SELECT 1; SET a 1; MULTI"));
    assert_exit(&run(&[]), 2, &["cannot read", "/2: "]);
    write("2", &commands("SET b 1; CF.ADD j 1; CF.ADD j 2"));
    assert_exit(&run(&[]), 2, &["/1, at byte 50: damaged"]);
    write("1", &commands("SELECT 1; SET a 1"));
    assert_exit(&run(&[]), 2, &["/2, at byte 27: cannot replay CF.ADD"]);
    assert_eq!(cluster.node(1).ask(&["DBSIZE"]), Value::Integer(0));

    let output = run(&["--allow-skipped"]);
    assert_imported(&output, &["imported  2 keys", "2 times CF.ADD: Quorate"]);
    assert_eq!(text(&cluster.node(1).ask(&["GET", "b"])), "1");
}

#[test]
fn a_directory_that_has_been_on_another_system_arrives_whole() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |name: &str, bytes: &[u8]| {
        fs::write(directory.path().join(name), bytes).expect("written");
    };
    write("._a.aof.manifest", b"\0\x05\x16\x07\0\x02\0\0Mac OS X");
    write("1", &commands("SET a 1"));
    write("2", &commands("SET b 1"));
    let cluster = Cluster::start(&Plan::of(1));
    for manifest in [
        "file 1 seq 1 type i\nfile 2 seq 2 type i\n",
        "\u{feff}file 1 seq 1 type i\r\nfile 2 seq 2 type i",
    ] {
        write("a.aof.manifest", manifest.as_bytes());
        for path in [directory.path(), &directory.path().join("1")] {
            let output = import_file(path, &["--replace"], &cluster);
            assert_imported(&output, &["imported  2 keys"]);
        }
    }
    // The manifest may list the named file, which then holds only a part of the data.
    write("a.aof.manifest", b"f\0i\0l\0e\0");
    let output = import_file(&directory.path().join("1"), &["--replace"], &cluster);
    assert_exit(&output, 2, &["is in UTF-16", "move it away"]);
}

#[test]
fn libraries_and_users_of_a_running_redis() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let mut source = redis.connect();
    source.call(&["FUNCTION", "LOAD", &library("both", 1)]);
    run(
        &mut source,
        "ACL SETUSER shop on >secret ~shop:* +@all -@dangerous +replconf (%R~* +get); \
         ACL SETUSER reader on >x ~* +@all -function",
    );
    let cluster = Cluster::start(&Plan::of(1));
    let mut target = cluster.node(1).connect();
    target.call(&["FUNCTION", "LOAD", &library("both", 2)]);
    let from = format!("redis://127.0.0.1:{}", redis.port);
    let mut import_with = |flags: &[&str], code, told: &[&str]| {
        let output = import(&[&["--from", &from], flags].concat(), &cluster);
        assert_exit(&output, code, told);
        target.call(&["FCALL", "both", "0"]).as_integer()
    };
    let told = ["another one has its name", "--users copies them"];
    assert_eq!(import_with(&[], 1, &told), Some(2));
    assert_eq!(import_with(&["--keep"], 0, &["kept      the f"]), Some(2));
    let told = ["imported  2 users", "kept      the user default"];
    assert_eq!(import_with(&["--replace", "--users"], 0, &told), Some(1));
    assert_eq!(import_with(&[], 0, &["1 function library"]), Some(1));

    run(&mut target, "AUTH shop secret; SET shop:1 x; GET other");
    assert!(is_refused(&mut target, &["SET", "other", "x"]));
    let from = format!("redis://reader:x@127.0.0.1:{}", redis.port);
    let output = import(&["--from", &from, "--keep"], &cluster);
    assert_exit(&output, 1, &["skipped   the function libraries of"]);
}

#[test]
fn a_write_to_the_source_during_the_import_is_reported() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    redis.connect().call(&["SET", "k", "1"]);
    let from = format!("redis://127.0.0.1:{}", redis.port);
    // The target acts on the source when the first key arrives.
    for (meanwhile, code) in [("INCR k", 1), ("INCR k; SAVE", 1), ("GET k; SAVE", 0)] {
        let port = redis.port;
        let target = FakeServer::start(move |words| match words[0].as_str() {
            "QUORATE" => Reply::text("*0\r\n"),
            "SET" => {
                run(&mut Connection::open(port).expect("open"), meanwhile);
                Reply::text("+OK\r\n")
            }
            _ => Reply::text("+OK\r\n"),
        });
        let output = super::quorate_import(&["--from", &from, "--replace"], target.port);
        assert_exit(&output, code, &["imported  1 key"]);
        assert_eq!(output.stderr.contains("--follow"), code == 1, "{output:?}");
    }
}

#[test]
fn the_target_must_be_quorate_and_may_come_from_its_settings() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = small_file(directory.path(), &[("k", "v")]);
    let output = import_from(&path, "--replace", redis.port);
    assert_exit(&output, 2, &["is not a node of Quorate"]);
    let cluster = Cluster::start(&Plan::of(1));
    let node = format!("127.0.0.1:{}", cluster.node(1).port);
    let with = |flag, value: &str| {
        let mut command = harness::quorate();
        harness::output(command.arg("import").arg(&path).args([flag, value]))
    };
    let output = with("--cluster", &format!("{node},127.0.0.1:{}", redis.port));
    assert_exit(&output, 2, &["is not a node of Quorate"]);
    assert_eq!(redis.connect().call(&["DBSIZE"]), Value::Integer(0));

    let config = directory.path().join("quorate.toml");
    fs::write(&config, format!("bind = \"{node}\"")).expect("written");
    let output = with("--config", config.to_str().expect("a UTF-8 path"));
    assert_imported(&output, &["imported  1 key"]);
}

/// Returns a file with one key, and a record of these indexes in an unknown layout.
pub(crate) fn file_with_indexes(names: &[&str]) -> Vec<u8> {
    let mut file = b"REDIS0011\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x17\x02\x01\x02".to_vec();
    file.push(names.len() as u8);
    for name in names {
        file.extend([&[5, name.len() as u8 + 1], name.as_bytes(), &[0]].concat());
    }
    [&file[..], b"\x00\xfe\x00\x00\x01a\x011\xff", &[0; 8]].concat()
}

#[test]
fn an_unreadable_search_index_is_named_and_a_file_without_one_loses_nothing() {
    let cluster = Cluster::start(&Plan::of(1));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("dump.rdb");
    fs::write(&path, file_with_indexes(&[])).expect("written");
    assert_exit(&import_file(&path, &[], &cluster), 0, &["imported  1 key"]);
    fs::write(&path, file_with_indexes(&["products"])).expect("written");
    let source = FakeServer::start(|words| match words[0].as_str() {
        "SCAN" => Reply::text("*2\r\n$1\r\n0\r\n*0\r\n"),
        "FT._LIST" => Reply::text("*1\r\n+products\r\n"),
        _ => Reply::text("+OK\r\n"),
    });
    let url = format!("redis://127.0.0.1:{}", source.port);
    for from in [&[path.to_str().expect("a path")][..], &["--from", &url]] {
        for (flags, code) in [
            (&["--replace"][..], 1),
            (&["--replace", "--allow-skipped"], 0),
        ] {
            let output = import(&[from, flags].concat(), &cluster);
            assert_exit(&output, code, &["skipped   the search index \"products\""]);
        }
    }
}

#[test]
fn keys_that_the_cluster_evicts_are_reported() {
    let cluster = Cluster::start(&Plan::of(1));
    let connection = &mut cluster.node(1).connect();
    let directory = tempfile::tempdir().expect("a temporary directory");
    // This list is uploaded in two pieces, and only the second exceeds the limit.
    let element = [&b"\x80\x00\x10\x00\x00"[..], &[b'v'; 1 << 20]].concat();
    let last = [&b"\x80\x00\x08\x00\x00"[..], &[b'v'; 1 << 19]].concat();
    let path = directory.path().join("list.rdb");
    let list = [&b"REDIS0004\x01\x01l\x02"[..], &element, &last, b"\xff"];
    fs::write(&path, list.concat()).expect("written");
    run(
        connection,
        "CONFIG SET maxmemory 1200kb maxmemory-policy volatile-ttl",
    );
    let said = [
        "imported  0 keys",
        "such as \"l\": the partly uploaded value was evicted",
    ];
    assert_exit(&import_file(&path, &[], &cluster), 1, &said);

    let names = Vec::from_iter((0..100).map(|number| number.to_string()));
    let pairs = Vec::from_iter(names.iter().map(|name| (name.as_str(), "v")));
    let path = small_file(directory.path(), &pairs);
    run(
        connection,
        "CONFIG SET maxmemory 3kb maxmemory-policy allkeys-random",
    );
    assert_exit(
        &import_file(&path, &[], &cluster),
        1,
        &["the cluster has evicted"],
    );
    run(connection, "CONFIG SET maxmemory 0");
    assert_exit(&import_file(&path, &["--replace"], &cluster), 0, &[]);
}
