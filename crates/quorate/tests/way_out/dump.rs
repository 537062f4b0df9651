//! `quorate wal dump` shows and finds writes.

use std::path::Path;

use harness::{Cluster, encode, wait_until};
use serde_json::{Value, json};

use super::{dump, find, plan};

/// Returns the senders and commands of the writes that pass a filter.
fn writes(dir: &Path, flags: &[&str]) -> Vec<String> {
    let found = dump(dir, flags);
    assert_eq!(found.code, i32::from(found.stdout.is_empty()), "{found:?}");
    let lines = found.stdout.lines();
    let writes = lines.map(|line| line.split_once(", ").expect("a position").1.to_owned());
    writes.collect()
}

#[test]
fn writes_are_found_by_command_key_user_and_time() {
    let mut cluster = Cluster::start(&plan(1).set("log-tail-size", "0"));
    let mut admin = cluster.node(1).connect();
    admin.call(&["ACL", "SETUSER", "ann", "on", ">secret", "~*", "+@all"]);
    // The segment that created Ann is deleted, so only the snapshot knows her name.
    for _ in 0..12 {
        admin.call(&["SET", "filler", &"x".repeat(200_000)]);
    }
    admin.call(&["SAVE"]);
    let dir = cluster.node(1).data_dir().to_owned();
    let first_segment = dir.join("wal").join(wal::format::segment_name(1));
    wait_until("the log is cut", || !first_segment.exists());
    admin.call(&["ACL", "SETUSER", "bob", "on", ">secret", "~*", "+@all"]);

    let mut client = cluster.node(1).connect();
    client.call(&["AUTH", "ann", "secret"]);
    let pipeline = [["SET", "a", "1"], ["SET", "line\nbreak", "a"]].map(|it| encode(&it));
    client.send(&pipeline.concat()).expect("sent");
    for _ in pipeline {
        client.receive().expect("a reply");
    }
    client.call(&["AUTH", "bob", "secret"]);
    for command in ["MULTI", "INCR a", "SELECT 2", "FLUSHDB", "EXEC"] {
        client.call(&Vec::from_iter(command.split(' ')));
    }
    admin.send(&encode(&["BLPOP", "q", "0"])).expect("sent");
    wait_until("it waits", || dump(&dir, &["--key", "q"]).code == 0);
    cluster.node(1).ask(&["RPUSH", "q", "job"]);
    admin.receive().expect("the job");
    cluster.node_mut(1).kill();

    let set = "user ann: SET a 1";
    let odd = r#"user ann: SET "line\nbreak" a"#;
    let transaction = "user bob: MULTI; INCR a; SELECT 2; FLUSHDB; EXEC";
    let (index, time) = find(&dir, &["--command", "flushdb"]);
    let index = index.to_string();
    for (flags, expected) in [
        (&["--key", "a"][..], &[set, transaction][..]),
        (&["--key", "line*", "--key", "none"], &[odd]),
        (&["--user", "ann"], &[set, odd]),
        (&["--command", "MULTI"], &[transaction]),
        (&["--command", "set", "--user", "bob"], &[]),
        (&["--since", &index, "--until", &index], &[transaction]),
        (&["--since", &time, "--user", "bob"], &[transaction]),
        (&["--until", "1 hour ago"], &[]),
        (
            &["--command", "acl"],
            &["user default: ACL SETUSER bob (redacted)"],
        ),
    ] {
        assert_eq!(writes(&dir, flags), expected, "{flags:?}");
    }
    let misspelt = dump(&dir, &["--command", "flushal"]);
    assert_eq!(misspelt.code, 2, "{misspelt:?}");

    let all = dump(&dir, &[]).stdout;
    for part in [set, odd, transaction, "node 1: WAIT-NOTE deliver wait "] {
        assert!(all.contains(part), "no {part:?} in {all}");
    }
    assert!(!all.contains("65534"), "{all}");
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    let records = dump(&dir, &["--json"]).stdout;
    assert_eq!(records.lines().count(), all.lines().count());
    let found = parse(&dump(&dir, &["--json", "--key", "line*"]).stdout);
    let expected = json!([{"name": "SET", "db": 0, "arguments": ["line\\nbreak", "a"]}]);
    assert_eq!(
        (&found["user"], &found["commands"]),
        (&json!("ann"), &expected)
    );
    let holds_it = |record: Value| {
        record["writes"]
            .as_array()
            .is_some_and(|it| it.contains(&found))
    };
    assert!(records.lines().map(parse).any(holds_it), "{records}");
}

#[test]
fn a_line_shows_the_match_wherever_it_stands() {
    let cluster = Cluster::start(&plan(1));
    let mut client = cluster.node(1).connect();
    let long = "k".repeat(100);
    let pairs = String::from_iter((0..30).map(|number| format!(" key{number} value{number}")));
    let mset = format!("MSET{pairs} {long} last");
    let commands = [&["MULTI"], &["INCR n"; 20][..], &["SELECT 2", "FLUSHDB"]].concat();
    for command in commands.into_iter().chain([&mset, "INCR n", "EXEC"]) {
        client.call(&Vec::from_iter(command.split(' ')));
    }
    let dir = cluster.node(1).data_dir();
    for (flags, shown) in [
        (
            ["--command", "flushdb"],
            "n; ...(4 more commands); SELECT 2; FLUSHDB; ...(2 more commands); EXEC",
        ),
        (
            ["--key", "key20"],
            "value7 ...(24 more arguments) key20 value20 ...(20 more arguments); ...(1 more",
        ),
        (["--key", "kk*"], &format!(" {long} last; ")),
    ] {
        let found = writes(dir, &flags);
        assert!(found.len() == 1 && found[0].contains(shown), "{found:?}");
    }
}

#[test]
fn a_write_of_level_4_in_parts_is_found_where_it_took_effect() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/data-4");
    // The entries 3 to 6 hold its parts.
    assert_eq!(find(&dir, &["--command", "mset"]).0, 6);
}
