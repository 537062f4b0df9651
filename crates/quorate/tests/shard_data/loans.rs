//! The tools, while transactions borrow keys from all shards.

use std::{
    fs::{self, File},
    io::BufReader,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
};

use harness::{Cluster, Connection, Node, Plan, Shards, encode, text, wait_until};
use raft::Random;
use rdb::{
    Element,
    reader::{Item, RdbError, Reader},
};
use serde_json::Value;

use super::restores::{Stop, archived_ms};
use super::{anchor_key, fill, path, replace, restore, run, succeed, values};

/// Few of so many accounts are used twice within a loan, so keys travel all the time.
const ACCOUNT_COUNT: usize = 2_000;
const BALANCE: i64 = 100;

fn accounts() -> impl Iterator<Item = String> {
    (0..ACCOUNT_COUNT).map(|number| format!("account{number}"))
}

/// Sends one request for each account, and returns the replies.
fn for_all(node: &Node, command: &str, rest: &[&str]) -> Vec<String> {
    let mut connection = node.connect();
    let requests = accounts().flat_map(|key| encode(&[&[command, &key], rest].concat()));
    connection.send(&Vec::from_iter(requests)).expect("sent");
    let replies = accounts().map(|_| text(&connection.receive().expect("a reply")));
    replies.collect()
}

fn balances_at(node: &Node) -> Vec<i64> {
    let replies = for_all(node, "GET", &[]).into_iter();
    replies.map(|it| it.parse().expect("a balance")).collect()
}

/// Returns the balances in an export, which must have each account once.
fn export(file: &str, source: &[&str]) -> Vec<i64> {
    let _ = fs::remove_file(file);
    succeed(&[&["export", file], source].concat());
    let input = BufReader::new(File::open(file).expect("a file"));
    let (mut reader, mut balances) = (
        Reader::new(input, None).expect("RDB"),
        vec![None; ACCOUNT_COUNT],
    );
    while let Some(item) = reader.next_item().expect("an item") {
        let Item::Key(key) = item else { continue };
        let number: usize = String::from_utf8_lossy(&key.name[7..])
            .parse()
            .expect("an account");
        let mut add = |element: Element<'_>| {
            let Element::String(digits) = element else {
                panic!("account {number} is no string");
            };
            let balance = String::from_utf8_lossy(digits).parse().expect("a balance");
            assert_eq!(balances[number].replace(balance), None, "account {number}");
            Ok::<_, RdbError>(())
        };
        let _ = reader.value(&key, &mut add).expect("a value");
    }
    balances
        .into_iter()
        .map(|it| it.expect("each account"))
        .collect()
}

#[track_caller]
fn assert_total(balances: &[i64]) {
    assert_eq!(balances.iter().sum::<i64>(), BALANCE * ACCOUNT_COUNT as i64);
    assert!(
        balances.iter().any(|it| *it != BALANCE),
        "no transfer has run"
    );
}

fn transfer(connection: &mut Connection, random: &mut Random) {
    let [from, to] =
        [(); 2].map(|()| format!("account{}", random.next_u64() % ACCOUNT_COUNT as u64));
    connection.call(&["MULTI"]);
    connection.call(&["DECRBY", &from, "7"]);
    connection.call(&["INCRBY", &to, "7"]);
    connection.call(&["EXEC"]);
}

fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().cast_unsigned()
}

#[test]
fn backups_exports_and_restores_during_transfers_have_the_total() {
    let place = tempfile::tempdir().expect("a directory");
    let [archive, backup, file] = ["archive", "backup", "all.rdb"].map(|it| path(place.path(), it));
    let plan = Plan::of(1).set("archive", &archive);
    let mut shards = Shards::of(3, &plan.set("archive-lag", "250ms"));
    let (cluster, copy) = (shards.client_address(2), Cluster::start(&Plan::of(1)));
    let import = |source: &[&str]| {
        copy.node(1).ask(&["FLUSHALL"]);
        let target = format!("127.0.0.1:{}", copy.node(1).port);
        succeed(&[&["import", "--cluster", &target], source].concat());
        balances_at(copy.node(1))
    };
    let await_archives = |time_ms: u64| {
        wait_until("all archives reach the time", || {
            let ends = archived_ms(&archive);
            ends.len() == 3 && ends.values().all(|end_ms| *end_ms > time_ms)
        });
    };
    let replies = for_all(shards.node((1, 1)), "SET", &[&BALANCE.to_string()]);
    assert_eq!(replies.iter().find(|it| *it != "OK"), None);
    await_archives(now_ms());

    let (count, is_stopped) = (AtomicUsize::new(0), AtomicBool::new(false));
    let (time_ms, saved) = thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        for group in 1..=3 {
            let (mut connection, mut random) =
                (shards.node((group, 1)).connect(), Random::new(group as u64));
            let (count, is_stopped) = (&count, &is_stopped);
            scope.spawn(move || {
                while !is_stopped.load(SeqCst) {
                    transfer(&mut connection, &mut random);
                    count.fetch_add(1, SeqCst);
                }
            });
        }
        wait_until("some transfers", || count.load(SeqCst) >= 50);
        let saved = harness::poll("a backup catches a key in flight", || {
            let _ = fs::remove_dir_all(&backup);
            let json = succeed(&["backup", &backup, "--json", "--cluster", &cluster]);
            let json: Value = serde_json::from_str(&json).expect("JSON");
            let saved = export(&file, &["--backup", &backup]);
            assert_total(&saved);
            assert_eq!(json["keys"], ACCOUNT_COUNT, "{json}");
            (json["keys_in_flight"] != 0).then_some(saved)
        });
        assert!(succeed(&["backup", "verify", &backup]).contains("2,000 keys in 3 shards"));
        assert_total(&export(&file, &["--cluster", &cluster]));
        let time_ms = now_ms();
        await_archives(time_ms);
        // The archives end at different moments.
        assert_total(&import(&[&archive]));
        (time_ms, saved)
    });
    assert_eq!(import(&[&backup]), saved);
    let time = time_ms.to_string();
    let archived = import(&[&archive, "--time", &time]);
    assert_total(&archived);

    let [first, second, third] = ["1", "2", "3"].map(|shard| {
        restore(
            &mut shards,
            &["--from", &archive, "--shard", shard, "--time", &time],
        )
        .0
    });
    for (group, shard) in [(second, 2), (third, 3)] {
        let result = replace(&shards, group, shard, first, &[]);
        assert_eq!(result.code, 0, "{result:?}");
    }
    assert_eq!(balances_at(shards.node((third, 1))), archived);
}

/// Makes streams of one entry in both shards. Returns their keys, and a client whose wait keeps them in the first.
fn borrow_streams(first: &Node) -> (Vec<String>, Connection) {
    let names = (0..20).map(|number| format!("key{number}"));
    let keys = Vec::from_iter(names.chain([anchor_key("key")]));
    let names = keys.iter().map(String::as_str);
    let wait = ["XREAD", "BLOCK", "0", "STREAMS"].into_iter().chain(names);
    let wait = Vec::from_iter(wait.chain(keys.iter().map(|_| "9-9")));
    let mut waiter = first.connect();
    waiter.send(&encode(&wait)).expect("sent");
    wait_until("the wait has borrowed", || loan_count(first) > 0);
    add_entries(&mut first.connect(), &keys, "1-0");
    wait_until("the first shard has all keys", || {
        first.own_key_count() == keys.len()
    });
    (keys, waiter)
}

fn add_entries(client: &mut Connection, keys: &[String], id: &str) {
    for key in keys {
        client.call(&["XADD", key, id, "field", "value"]);
    }
}

#[test]
fn an_import_reaches_lent_keys() {
    let place = tempfile::tempdir().expect("a directory");
    let (file, shards) = (path(place.path(), "all.rdb"), Shards::of(2, &Plan::of(1)));
    let (cluster, node) = (shards.client_address(1), shards.node((1, 1)));
    let ((keys, _waiter), mut client) = (borrow_streams(node), node.connect());
    // The import sends this one in pieces, and then renames it.
    let large = keys.iter().find(|it| kv::key_slot(it.as_bytes()) > 12_000);
    let large = large.expect("a key of shard 2");
    for id in ["1-1", "1-2", "1-3"] {
        client.call(&["XADD", large, id, "field", &"x".repeat(600_000)]);
    }
    succeed(&["export", &file, "--cluster", &cluster]);
    add_entries(&mut client, &keys, "2-0");
    succeed(&["import", &file, "--replace", "--cluster", &cluster]);
    for key in &keys {
        let length = if key == large { 4 } else { 1 };
        assert_eq!(
            client.call(&["XLEN", key]).as_integer(),
            Some(length),
            "{key}"
        );
    }
}

#[test]
fn a_lost_shard_returns_with_the_keys_that_it_had_lent() {
    let place = tempfile::tempdir().expect("a directory");
    let [archive, backup, file] = ["archive", "backup", "all.rdb"].map(|it| path(place.path(), it));
    let plan = Plan::of(1).set("archive", &archive);
    let mut shards = Shards::of(2, &plan.set("archive-lag", "250ms"));
    let (cluster, node) = (shards.client_address(1), shards.node((1, 1)));
    let ((keys, waiter), mut client) = (borrow_streams(node), node.connect());
    add_entries(&mut client, &keys, "2-0");
    succeed(&["backup", &backup, "--cluster", &cluster]);
    let alone = run(&[
        "export",
        &file,
        "--backup",
        &format!("{backup}/shard-2.backup"),
    ]);
    assert!(
        alone.stderr.contains("because it had lent them"),
        "{alone:?}"
    );
    let time_ms = now_ms();
    wait_until("both archives reach the time", || {
        let ends = archived_ms(&archive);
        ends.len() == 2 && ends.values().all(|end_ms| *end_ms > time_ms)
    });
    drop(waiter);
    await_returns(node);
    let (time, mut lost) = (time_ms.to_string(), 2);
    let sources: [&[&str]; 2] = [&["--from", &archive, "--time", &time], &[&backup]];
    for source in sources {
        shards.node_mut((lost, 1)).kill();
        (lost, _) = restore(&mut shards, &[source, &["--shard", "2"]].concat());
        let result = replace(&shards, lost, 2, 1, &[]);
        assert_eq!(result.code, 0, "{result:?}");
        for key in &keys {
            assert_eq!(client.call(&["XLEN", key]).as_integer(), Some(2), "{key}");
        }
    }
}

/// Waits until the first shard has no borrowed key, and all homes have their keys.
fn await_returns(first: &Node) {
    wait_until("no key is borrowed", || loan_count(first) == 0);
    // A count ends only when no key is on its way.
    first.ask(&["DBSIZE"]);
}

fn loan_count(node: &Node) -> u64 {
    let status = text(&node.ask(&["INFO", "status"]));
    let count = status.lines().find_map(|it| it.strip_prefix("loan_keys:"));
    count.and_then(|it| it.parse().ok()).expect("a count")
}

/// Returns the files below a folder.
fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let below = |path: PathBuf| match path.is_dir() {
        true => files_in(&path),
        false => vec![path],
    };
    entries.flat_map(|it| below(it.path())).collect()
}

#[test]
fn a_restore_without_a_time_refuses_only_the_states_that_lose_lent_keys() {
    let place = tempfile::tempdir().expect("a directory");
    let [archive, data_dir] = ["archive", "unused"].map(|it| path(place.path(), it));
    let plan = Plan::of(1).set("archive", &archive);
    let mut shards = Shards::of(2, &plan.set("archive-lag", "250ms"));
    let await_archives = |numbers: &[u64]| {
        let time_ms = now_ms();
        wait_until("the archives reach the time", || {
            let ends = archived_ms(&archive);
            numbers.iter().all(|it| ends.get(it) > Some(&time_ms))
        });
    };
    let check = |flags: &[&str]| {
        let words = [
            "restore",
            "--check",
            "--from",
            &archive,
            "--data-dir",
            &data_dir,
        ];
        run(&[&words, flags].concat())
    };
    fill(&shards, 20, "old");
    await_archives(&[1, 2]);
    let early_files = files_in(archive.as_ref());
    let names = (0..20).map(|number| format!("key{number}"));
    let pairs = Vec::from_iter(names.chain([anchor_key("key")]));
    let words = pairs.iter().flat_map(|key| [key, "new"]);
    let node = shards.node((1, 1));
    node.ask(&Vec::from_iter(["MSET"].into_iter().chain(words)));
    await_returns(node);
    await_archives(&[1, 2]);
    shards.node_mut((1, 1)).kill();
    await_archives(&[2]);
    shards.node_mut((2, 1)).kill();

    // No key has travelled since the first shard's archive has ended.
    let ends = archived_ms(&archive);
    for (shard, is_compared) in [(1, false), (2, true)] {
        let result = check(&["--json", "--shard", &shard.to_string()]);
        let json: Value = serde_json::from_str(&result.stdout).expect(&result.stderr);
        assert_eq!(json["time_ms"], ends[&shard]);
        assert_eq!(result.stderr.contains("no lent key is lost"), is_compared);
    }

    for file in files_in(archive.as_ref()) {
        if file.iter().any(|it| it == "shard-1") && !early_files.contains(&file) {
            fs::remove_file(file).expect("removed");
        }
    }
    let refusal = check(&["--shard", "2"]);
    assert_eq!(refusal.code, 2, "{refusal:?}");
    let [time, before] = ["--time ", "--before "].map(|flag| {
        let (_, rest) = refusal.stderr.split_once(flag).expect(&refusal.stderr);
        rest.split([',', '\n']).next().expect("a value")
    });
    assert_eq!(check(&["--shard", "2", "--before", before]).code, 0);
    let [first, second] = ["1", "2"].map(|shard| {
        let source = ["--from", &archive, "--shard", shard, "--time", time];
        restore(&mut shards, &source).0
    });
    let result = replace(&shards, second, 2, first, &[]);
    assert_eq!(result.code, 0, "{result:?}");
    assert_eq!(values(&shards, first, 20), [("old".to_owned(), 20)].into());
}
