//! Every later release must start on the data directories of earlier ones.
//!
//! The program of commit c6848b3 wrote `fixtures/data-2` and `fixtures/backup-2.snapshot`. They hold
//! every type, strings above 64 KiB, scripts, functions, users and waiting clients. The text files
//! beside them hold that program's replies after a start on them.
//!
//! Release 0.2.0 (9a34a21) wrote `fixtures/data-4`, at feature level 4. Its snapshot holds the
//! first part of an MSET, and its log ends within another. The log also has entries that later
//! levels treat differently: a SORT that outgrows `maxmemory`, and scripts around their last step.
//! The same release wrote `fixtures/data-4-replies`. Its log has the commands whose results differ
//! between Redis 7.0 and 8.8, and scripts that store their replies.
//!
//! Release 0.3.0 (295166c) wrote the fixtures with a 5 in their name. `data-5`, `backup-5.snapshot`
//! and `archive-5` hold one state, with JSON, a feed and idempotent stream entries. `data-5-shards`
//! and `backup-5-shards` hold two shards after a move.
//!
//! Release 0.4.0 (052298a) wrote those with a 6. Their one state has search indexes, Bloom filters,
//! a removed value in a feed, and the new rules and settings. Their shards have lent keys, which are
//! in flight in `backup-6-shards`. A node ignores a copied `RECEIPT`, so `gateway` tests its body.
//!
//! Release 0.5.0 (94c03f2a) wrote those with a 7. Their one state has leases, a relief, Greek indexes and a
//! feed of some databases. Their shards have skipped level 6. Each has lent keys to the other, both before and
//! after its snapshot, and only the borrower has the new values.
//!
//! Release 0.6.0 (01d3099d) wrote those with an 8. Their one state spills, so its snapshots have encoding 3. It has
//! two backlogs, rules for databases, and a move in a full store. Their shards spill too, and have lent keys to each
//! other. Those with `regions` have version 3 of the members, after two switchovers and a failover from node 1 to node 2.
//!
//! Release 0.7.0 (c936aac6) wrote those with a 9. All of them spill, and the directories have the
//! files `UPGRADE` and `LAST-BACKUP`. The log of their one state has a write during the eviction to
//! a lowered `maxmemory`, and a script that must not count a forbidden database. Their shards and
//! regions have the history of those with an 8, and the feed's numbers have leapt at the failover.
//!
//! Release 0.8.0 (9af844a7) wrote those with a 10. Their one state has three sessions, of which one waits across the
//! snapshot, and one is resumed and repeats a write. Its log has an edit of `acl-file`, and its directory the file
//! `ACL-BASELINE`. Their shards and regions have the history of those with a 9, without spilling. The regions have `MEMBERS`.
//!
//! The same release wrote the directories that end in `script`, `copying` and `departed`, while `feature-level-max` held
//! it at the level in their name. It was killed during a script that had no verdict yet, after the first piece of a slot
//! move, or between that move's departure and the opening of its range.
//!
//! `fixtures/data-1` is in the format of release 0.1.0. It holds an identity, a snapshot, and a log
//! that continues after it. Never rewrite it. When a disk format changes, add a new directory.
//! `QUORATE_WRITE_FIXTURES=1` creates a missing one.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::UNIX_EPOCH,
};

use gateway::COMMANDS;
use harness::{
    Cluster, Connection, Node, Plan, free_ports, output, poll, quorate, text, wait_until,
};
use kv::users::UsersFile;
use resp::Value;
use server::KnownMembers;

/// The year 2100, in milliseconds.
const FAR_MS: &str = "4102444800000";

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/data-1")
}

/// One node, with small files.
fn plan() -> Plan {
    Plan::of(1)
        .set("wal-segment-size", "128KiB")
        .set("max-entry-size", "16KiB")
        .set("max-batch-size", "16KiB")
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        match from.is_dir() {
            true => copy(&from, &to),
            false => drop(fs::copy(&from, &to).expect("copied")),
        }
    }
}

/// Starts a node on a data directory.
fn start_on(data: &Path, plan: &Plan) -> Cluster {
    let mut cluster = Cluster::start(plan);
    let node = cluster.node_mut(1);
    node.kill();
    node.set_data_dir(data);
    cluster.start_all();
    cluster
}

/// Writes the data that goes into the snapshot.
fn write_before(connection: &mut Connection) {
    connection.call(&["SET", "text", "as it was"]);
    connection.call(&["SET", "number", "-42"]);
    connection.call(&["SET", "long", &"0123456789".repeat(50)]);
    connection.call(&["SET", "expires", "later", "PXAT", FAR_MS]);
    connection.call(&["SET", "gone", "soon"]);
    connection.call(&["SELECT", "15"]);
    connection.call(&["SET", "text", "in database 15"]);
    connection.call(&["SELECT", "0"]);
}

/// Writes the data that stays in the log.
fn write_behind(connection: &mut Connection) {
    connection.call(&["APPEND", "text", ", and more"]);
    connection.call(&["INCRBY", "number", "2"]);
    connection.call(&["DEL", "gone"]);
    connection.call(&["MULTI"]);
    connection.call(&["SET", "in a transaction", "yes"]);
    connection.call(&["PEXPIREAT", "in a transaction", FAR_MS]);
    connection.call(&["EXEC"]);
    connection.call(&["MSET", "a", "1", "b", "2"]);
}

fn expected() -> BTreeMap<(&'static str, &'static str), String> {
    let long = "0123456789".repeat(50);
    let values = [
        ("0", "text", "as it was, and more"),
        ("0", "number", "-40"),
        ("0", "long", &long),
        ("0", "expires", "later"),
        ("0", "in a transaction", "yes"),
        ("0", "a", "1"),
        ("0", "b", "2"),
        ("15", "text", "in database 15"),
    ];
    let values = values.into_iter();
    values
        .map(|(database, key, value)| ((database, key), value.to_owned()))
        .collect()
}

/// Makes the directory, as this release writes it.
fn write_fixture() {
    let mut cluster = Cluster::start(&plan());
    let mut connection = cluster.node(1).connect();
    write_before(&mut connection);
    connection.call(&["SAVE"]);
    write_behind(&mut connection);
    // A graceful stop would move everything into a snapshot.
    cluster.node_mut(1).kill();
    copy(cluster.node(1).data_dir(), &fixture());
}

#[test]
fn a_data_directory_of_the_first_release_is_started_on() {
    if !fixture().exists() && std::env::var_os("QUORATE_WRITE_FIXTURES").is_some() {
        write_fixture();
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    copy(&fixture(), &data);
    let verified = harness::quorate()
        .args(["wal", "verify"])
        .arg(&data)
        .output()
        .expect("the binary runs");
    assert!(verified.status.success(), "{verified:?}");

    let mut cluster = start_on(&data, &plan());
    let node = cluster.node_mut(1);
    let mut connection = node.connect();
    for ((database, key), value) in expected() {
        connection.call(&["SELECT", database]);
        assert_eq!(text(&connection.call(&["GET", key])), value, "{key}");
    }
    connection.call(&["SELECT", "0"]);
    assert_eq!(connection.call(&["DBSIZE"]), Value::Integer(7));
    for key in ["expires", "in a transaction"] {
        let expiry = connection.call(&["PEXPIRETIME", key]);
        assert_eq!(
            expiry.as_integer().map(|at| at.to_string()).as_deref(),
            Some(FAR_MS)
        );
    }
    connection.call(&["INCR", "number"]);
    node.kill();
    node.start();
    poll("the node serves reads", || node.is_ready().then_some(()));
    assert_eq!(text(&node.ask(&["GET", "number"])), "-39");
}

/// Starts a node again, waits for a level, and returns the digest of its data.
fn restart_at(node: &mut Node, level: u32) -> Value {
    node.kill();
    node.start();
    await_level(node, level);
    digest(node)
}

fn await_level(node: &Node, level: u32) {
    poll(&format!("the node serves at level {level}"), || {
        (node.info()?.fields["feature_level"] == level.to_string() && node.is_ready()).then_some(())
    });
}

fn digest(node: &Node) -> Value {
    let mut connection = node.connect();
    // A node's first write returns the elements that were set aside for its earlier process.
    connection.call(&["DEL", "absent"]);
    connection.call(&["DEBUG", "DIGEST"])
}

/// Poses as the release of some old data, and compares with the results of its program: the replies in `replies`,
/// and then the count for `maxmemory`. The data must then rise unchanged, with a hold and without one.
fn check_level(level: &str, data: &Path, replies: &str, dataset_bytes: &str) {
    let untouched = tempfile::tempdir().expect("a temporary directory");
    copy(data, untouched.path());
    let mut cluster = start_on(data, &plan().set("test-feature-level", level));
    let stored_digest = digest(cluster.node(1));
    let node = cluster.node_mut(1);
    let mut connection = node.connect();
    for line in replies.lines() {
        let (request, expected) = line.split_once(" => ").expect("a request and a reply");
        let request: Vec<&str> = request.split(' ').collect();
        connection.send(&harness::encode(&request)).expect("sent");
        let (_, reply) = connection.receive_with_bytes().expect("a reply");
        let reply = String::from_utf8_lossy(&reply).replace("\r\n", "|");
        assert_eq!(reply, expected, "{request:?}");
    }
    let mut connection = node.connect();
    // Sessions whose time has passed count until an entry has ended them.
    let line = format!("\nused_memory_dataset:{dataset_bytes}\r");
    wait_until(&format!("INFO has {line:?}"), || {
        text(&connection.call(&["INFO", "memory"])).contains(&line)
    });

    let used_digest = digest(node);
    node.unset("test-feature-level");
    node.set("feature-level-hold", "yes");
    assert_eq!(restart_at(node, levels::OLDEST_SERVED), used_digest);
    node.ask(&["CONFIG", "SET", "feature-level-hold", "no"]);
    await_level(node, kv::FEATURE_LEVEL);
    node.connect().call(&["SAVE"]);
    assert_eq!(restart_at(node, kv::FEATURE_LEVEL), used_digest);

    node.unset("feature-level-hold");
    node.kill();
    node.set_data_dir(untouched.path());
    assert_eq!(restart_at(node, kv::FEATURE_LEVEL), stored_digest);
}

#[test]
fn a_data_directory_of_level_2_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    copy(&fixture().with_file_name("data-2"), &data);
    check_level("2", &data, include_str!("fixtures/data-2.txt"), "322920");
}

#[test]
fn a_backup_of_level_2_gives_its_state() {
    let backup = fixture().with_file_name("backup-2.snapshot");
    let scope = (0x57d8_9c49_4afb_f63e, 1);
    let loaded = snapshot::load::<group::SnapshotLoader>(
        &vfs::StdVfs::new(),
        &backup,
        scope,
        &mut |_, _| true,
    );
    // The program that wrote it sent this hash to its peer for the backup's last entry.
    assert_eq!(
        loaded.expect("a state").0.rolling_hash(),
        0x1a87_faa9_0611_37ae
    );

    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    let restored = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("restore")
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .output()
        .expect("the binary runs");
    assert!(restored.status.success(), "{restored:?}");
    check_level("2", &data, include_str!("fixtures/backup-2.txt"), "161707");
}

#[test]
fn a_data_directory_of_level_4_replays_by_its_own_rules() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    copy(&fixture().with_file_name("data-4"), &data);
    check_level("4", &data, include_str!("fixtures/data-4.txt"), "25741755");
}

#[test]
fn scripts_in_a_log_of_level_4_see_the_replies_of_their_release() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    copy(&fixture().with_file_name("data-4-replies"), &data);
    check_level(
        "4",
        &data,
        include_str!("fixtures/data-4-replies.txt"),
        "6712",
    );
}

fn check_level_5(data: &Path) {
    check_level("5", data, include_str!("fixtures/data-5.txt"), "5134");
}

#[test]
fn a_data_directory_of_level_5_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-5"), directory.path());
    check_level_5(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_5_give_their_state() {
    restore_each("backup-5.snapshot", "archive-5", check_level_5);
}

fn restore_each(backup: &str, archive: &str, check: fn(&Path)) {
    for (flags, name) in [(&[][..], backup), (&["--from"], archive)] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("data");
        let mut restore = quorate();
        restore
            .arg("restore")
            .args(flags)
            .arg(fixture().with_file_name(name));
        let restored = output(restore.arg("--data-dir").arg(&data));
        assert_eq!(restored.code, 0, "{restored:?}");
        check(&data);
    }
}

fn check_level_6(data: &Path) {
    check_level("6", data, include_str!("fixtures/data-6.txt"), "4874");
}

#[test]
fn a_data_directory_of_level_6_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-6"), directory.path());
    check_level_6(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_6_give_their_state() {
    restore_each("backup-6.snapshot", "archive-6", check_level_6);
}

fn check_level_7(data: &Path) {
    check_level("7", data, include_str!("fixtures/data-7.txt"), "4227");
}

#[test]
fn a_data_directory_of_level_7_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-7"), directory.path());
    check_level_7(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_7_give_their_state() {
    restore_each("backup-7.snapshot", "archive-7", check_level_7);
}

fn check_level_8(data: &Path) {
    check_level("8", data, include_str!("fixtures/data-8.txt"), "3248556");
}

#[test]
fn a_data_directory_of_level_8_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-8"), directory.path());
    check_level_8(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_8_give_their_state() {
    restore_each("backup-8.snapshot", "archive-8", check_level_8);
}

fn check_level_9(data: &Path) {
    check_level("9", data, include_str!("fixtures/data-9.txt"), "1419150");
}

#[test]
fn a_data_directory_of_level_9_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-9"), directory.path());
    check_level_9(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_9_give_their_state() {
    restore_each("backup-9.snapshot", "archive-9", check_level_9);
}

/// The program poses as one of level 9, because a newer release begins a new upgrade.
#[test]
fn a_data_directory_of_level_9_keeps_the_times_of_its_backup_and_its_upgrade() {
    const UPGRADE_MS: u128 = 1_799_059_535_990;
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-9"), directory.path());
    let plan = plan()
        .set("feature-level-hold", "yes")
        .set("test-feature-level", "9");
    // A time in the future is replaced with the present.
    let is_past = UNIX_EPOCH.elapsed().expect("a clock").as_millis() > UPGRADE_MS;
    let cluster = start_on(directory.path(), &plan);
    let status = text(&cluster.node(1).ask(&["INFO", "status"]));
    assert!(status.contains("\nlast_backup:1799059539\r"), "{status}");
    let line = fs::read_to_string(directory.path().join("UPGRADE")).expect("the file");
    assert!(!is_past || line == format!("9 2 {UPGRADE_MS}\n"), "{line}");
}

fn check_level_10(data: &Path) {
    // The sessions count until they expire, and this machine's clock may be behind theirs.
    const SESSIONS_END_MS: u128 = 1_799_163_920_000;
    let has_sessions = UNIX_EPOCH.elapsed().expect("a clock").as_millis() < SESSIONS_END_MS;
    let bytes = if has_sessions { "75532" } else { "74572" };
    check_level("10", data, include_str!("fixtures/data-10.txt"), bytes);
}

#[test]
fn a_data_directory_of_level_10_gives_its_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    copy(&fixture().with_file_name("data-10"), directory.path());
    check_level_10(directory.path());
}

#[test]
fn a_backup_and_an_archive_of_level_10_give_their_state() {
    restore_each("backup-10.snapshot", "archive-10", check_level_10);
}

/// The hashes also cover the sessions and the loans, which no reply shows after a start.
#[test]
fn the_archives_of_level_10_replay_to_the_hashes_of_their_release() {
    for (name, hash_count) in [
        ("archive-10", 7),
        ("archive-10-regions", 5),
        ("archive-10-shards", 22),
    ] {
        let archive = fixture().with_file_name(name);
        let verified = output(quorate().args(["archive", "verify", "--json"]).arg(archive));
        assert_eq!(verified.code, 0, "{verified:?}");
        let report: serde_json::Value = verified.stdout.parse().expect("JSON");
        assert_eq!(report["hashes_compared"], hash_count, "{name}");
    }
}

#[test]
fn the_baseline_of_level_10_has_the_users_of_its_file() {
    let text = "user default on nopass ~* &* +@all\nuser reader on >second ~* +get\n";
    let file = UsersFile::parse(&COMMANDS, text.as_bytes()).expect("users");
    let stored = fs::read(fixture().with_file_name("data-10/ACL-BASELINE")).expect("the file");
    let baseline = UsersFile::from_bytes(&COMMANDS, &stored).expect("a baseline");
    assert_eq!(baseline.to_bytes(), file.to_bytes());
}

#[test]
fn the_file_of_members_of_level_10_names_the_other_node() {
    let known = KnownMembers::read(&fixture().with_file_name("data-10-regions/1"));
    let expected = KnownMembers {
        history: "a0fbb88b1276fbbb".to_owned(),
        node: 1,
        others: BTreeMap::from([(2, "127.0.0.1:22002".parse().expect("an address"))]),
    };
    assert_eq!(known, Some(expected));
}

/// The log has two scripts that count `ended` after a long loop. Below level 5, their verdicts have other rules.
#[test]
fn a_script_that_a_kill_has_interrupted_runs_once() {
    for name in ["data-4-script", "data-10-script"] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        copy(&fixture().with_file_name(name), directory.path());
        let cluster = start_on(directory.path(), &plan());
        let mut connection = cluster.node(1).connect();
        wait_until("the script has ended", || {
            text(&connection.ask(&["GET", "before"]).expect("a reply")) == "1"
        });
        assert_eq!(text(&connection.call(&["GET", "ended"])), "2", "{name}");
    }
}

#[test]
fn regions_of_level_8_remember_their_failover() {
    check_regions("data-8-regions", check_failover);
}

#[test]
fn regions_of_level_9_remember_their_failover() {
    check_regions("data-9-regions", check_failover_with_leap);
}

#[test]
fn regions_of_level_10_remember_their_failover() {
    check_regions("data-10-regions", check_failover);
}

/// The nodes get new ports here, so each one knows of the failover from its own files alone.
fn check_regions(name: &str, check_west: fn(&Node)) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [east, west] = [(1, "east"), (2, "west")]
        .map(|(id, region)| start_stored(name, id, directory.path(), plan().set("region", region)));
    wait_until("the west serves", || west.is_ready());
    check_west(&west);
    let refusal = poll("the east answers", || {
        Connection::open(east.port)
            .and_then(|mut it| it.ask(&["GET", "before"]))
            .ok()
    });
    assert!(text(&refusal).contains("superseded"), "{refusal:?}");
    let lost = output(
        quorate()
            .args(["wal", "dump", "--lost"])
            .arg(east.data_dir()),
    );
    assert!(
        lost.stdout.lines().count() == 1 && lost.stdout.ends_with("SET abandoned 3\n"),
        "{lost:?}"
    );
}

#[test]
fn a_backup_and_an_archive_of_regions_of_level_8_give_the_new_era() {
    restore_each("backup-8-regions.snapshot", "archive-8-regions", |data| {
        check_failover(start_on(data, &plan()).node(1));
    });
}

#[test]
fn a_backup_and_an_archive_of_regions_of_level_9_give_the_new_era() {
    restore_each("backup-9-regions.snapshot", "archive-9-regions", |data| {
        check_failover_with_leap(start_on(data, &plan()).node(1));
    });
}

#[test]
fn a_backup_and_an_archive_of_regions_of_level_10_give_the_new_era() {
    restore_each("backup-10-regions.snapshot", "archive-10-regions", |data| {
        check_failover(start_on(data, &plan()).node(1));
    });
}

fn check_failover_with_leap(node: &Node) {
    check_failover(node);
    let entries = node.ask(&["XRANGE", "changes", "-", "+"]);
    let entries = entries.as_slice().expect("entries").iter();
    let ids = Vec::from_iter(entries.map(|it| text(&it.as_slice().expect("an entry")[0])));
    let expected = [
        "1799059554054-1",
        "1799059554689-2",
        "1799059554689-1099511627780",
        "1799059557853-1099511627781",
    ];
    assert_eq!(ids, expected);
}

fn check_failover(node: &Node) {
    for (key, value) in [("before", "1"), ("behind", "2"), ("after", "4")] {
        assert_eq!(text(&node.ask(&["GET", key])), value);
    }
    assert!(node.ask(&["GET", "abandoned"]).is_null());
    // Those three writes, and the event `lost`.
    assert_eq!(node.ask(&["XLEN", "changes"]), Value::Integer(4));
}

/// The stored shards hold `key:0` to `key:49`.
const SHARDED_KEY_COUNT: usize = 50;

/// The shards get new ports here, so each one answers from its own state alone.
#[test]
fn shards_of_level_5_keep_their_slots_keys_and_users() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let nodes = [1, 2].map(|shard| start_shard("data-5-shards", shard, directory.path(), plan()));
    assert_eq!(nodes.each_ref().map(Node::own_key_count), [26, 24]);
    let mut readers = nodes.each_ref().map(|node| {
        let mut connection = Connection::open(node.direct_port()).expect("a direct port");
        connection.call(&["AUTH", "reader", "any"]);
        connection
    });
    for number in 0..SHARDED_KEY_COUNT {
        let get = ["GET", &format!("key:{number}")];
        let mut replies = (readers.each_mut()).map(|it| text(&it.ask(&get).expect("a reply")));
        replies.sort();
        assert!(replies[0].starts_with("MOVED "), "{replies:?}");
        assert_eq!(replies[1], format!("value-{number}"));
    }
}

#[test]
fn shards_of_level_6_return_their_lent_keys_and_keep_their_index_and_feed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let first = start_shard("data-6-shards", 1, directory.path(), plan());
    let plan = plan().set("shard-of", first.peer_address());
    let second = start_shard("data-6-shards", 2, directory.path(), plan);
    // Shard 2 was killed with 3 keys at home.
    wait_until("the lent keys are home", || {
        let count = Connection::open(second.direct_port()).and_then(|mut it| it.ask(&["DBSIZE"]));
        count.expect("a reply") == Value::Integer(27)
    });
    let mut connection = second.connect();
    check_sharded_keys(&mut connection);
    assert_eq!(connection.call(&["DBSIZE"]), Value::Integer(56));
    // A relayed client has got the element before this one.
    assert_eq!(text(&connection.call(&["LPOP", "a"])), "kept");
    for number in 4..8 {
        connection.call(&["HSET", &format!("book:{number}"), "title", "word"]);
    }
    let found = connection.call(&["FT.SEARCH", "books", "word", "LIMIT", "0", "0"]);
    assert_eq!(found.as_slice(), Some(&[Value::Integer(8)][..]));
    wait_until("the feed has the old and the new books", || {
        connection.call(&["XLEN", "changes"]) == Value::Integer(8)
    });
}

#[test]
fn shards_of_level_7_return_the_keys_that_they_have_lent_each_other() {
    check_homes(
        "data-7-shards",
        "yes",
        &[("read-lease", "200ms"), ("split-commands", "outside-multi")],
    );
}

#[test]
fn shards_of_level_8_return_the_keys_that_they_have_lent_each_other() {
    check_homes(
        "data-8-shards",
        "no",
        &[("spill", "yes"), ("redis-mode", "plain")],
    );
}

#[test]
fn shards_of_level_9_return_the_keys_that_they_have_lent_each_other() {
    check_homes(
        "data-9-shards",
        "yes",
        &[("spill", "yes"), ("read-lease", "200ms")],
    );
}

#[test]
fn shards_of_level_10_return_the_keys_that_they_have_lent_each_other() {
    let settings = [("read-lease", "200ms"), ("split-commands", "outside-multi")];
    check_homes("data-10-shards", "no", &settings);
}

#[test]
fn shards_of_level_5_finish_the_move_that_a_kill_has_interrupted() {
    check_homes("data-5-copying", "yes", &[]);
    check_homes("data-5-departed", "no", &[]);
}

#[test]
fn shards_of_level_6_finish_the_move_that_a_kill_has_interrupted() {
    check_homes("data-6-copying", "no", &[]);
    check_homes("data-6-departed", "yes", &[]);
}

/// Starts two stored shards, and waits until each has the keys of its half of the slots.
fn check_homes(name: &str, holds: &str, settings: &[(&str, &str)]) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let plan = || plan().set("feature-level-hold", holds);
    let first = start_shard(name, 1, directory.path(), plan());
    let plan = plan().set("shard-of", first.peer_address());
    let second = start_shard(name, 2, directory.path(), plan);
    let mut homes =
        [&first, &second].map(|it| Connection::open(it.direct_port()).expect("a direct port"));
    wait_until("each key is at home, with its new value", || {
        (0..SHARDED_KEY_COUNT).all(|number| {
            let (key, value) = (format!("key:{number}"), format!("value-{number}"));
            homes
                .iter_mut()
                .any(|it| text(&it.ask(&["GET", &key]).expect("a reply")) == value)
        }) && [&first, &second].map(Node::own_key_count) == [26, 24]
    });
    let mut connection = second.connect();
    check_sharded_keys(&mut connection);
    assert_eq!(
        connection.call(&["DBSIZE"]),
        Value::Integer(SHARDED_KEY_COUNT as i64)
    );
    for &(name, value) in settings {
        let setting = connection.call(&["CONFIG", "GET", name]);
        assert_eq!(text(&setting.as_slice().expect("a pair")[1]), value);
    }
}

/// Starts the only node of a stored shard, on new ports.
fn start_shard(name: &str, shard: usize, directory: &Path, plan: Plan) -> Node {
    let node = start_stored(name, shard, directory, plan);
    poll("the shard has a leader, and has risen", || {
        let info = node.info()?;
        let level: u32 = info.fields["feature_level"].parse().ok()?;
        info.leader.filter(|_| level >= levels::OLDEST_SERVED)
    });
    node
}

/// Starts a node on a copy of a fixture's numbered folder, on new ports.
fn start_stored(name: &str, number: usize, directory: &Path, plan: Plan) -> Node {
    let data = directory.join(number.to_string());
    copy(
        &fixture().with_file_name(name).join(number.to_string()),
        &data,
    );
    let ports = free_ports(3);
    let plan = plan
        .set("peer-bind", &format!("127.0.0.1:{}", ports[1]))
        .set("advertise-peer", &format!("127.0.0.1:{}", ports[1]))
        .set("direct-bind", &format!("127.0.0.1:{}", ports[2]));
    let mut node = Node::new(1, ports[0], directory, plan.settings);
    node.set_data_dir(&data);
    node.start();
    node
}

#[test]
fn a_backup_of_shards_of_level_5_gives_their_keys() {
    check_import("backup-5-shards");
}

#[test]
fn a_backup_and_an_archive_of_shards_of_level_6_give_their_lent_keys() {
    check_import("backup-6-shards");
    check_import("archive-6-shards");
}

#[test]
fn a_backup_and_an_archive_of_shards_of_level_7_give_their_lent_keys() {
    check_import("backup-7-shards");
    check_import("archive-7-shards");
}

#[test]
fn a_backup_and_an_archive_of_shards_of_level_8_give_their_lent_keys() {
    check_import("backup-8-shards");
    check_import("archive-8-shards");
}

#[test]
fn a_backup_and_an_archive_of_shards_of_level_9_give_their_lent_keys() {
    check_import("backup-9-shards");
    check_import("archive-9-shards");
}

#[test]
fn a_backup_and_an_archive_of_shards_of_level_10_give_their_lent_keys() {
    check_import("backup-10-shards");
    check_import("archive-10-shards");
}

fn check_import(name: &str) {
    let cluster = Cluster::start(&Plan::of(1));
    let mut import = quorate();
    import.arg("import").arg(fixture().with_file_name(name));
    let imported =
        output(import.args(["--cluster", &format!("127.0.0.1:{}", cluster.node(1).port)]));
    assert_eq!(imported.code, 0, "{imported:?}");
    let mut connection = cluster.node(1).connect();
    assert_eq!(
        connection.call(&["DBSIZE"]),
        Value::Integer(SHARDED_KEY_COUNT as i64)
    );
    check_sharded_keys(&mut connection);
}

fn check_sharded_keys(connection: &mut Connection) {
    for number in 0..SHARDED_KEY_COUNT {
        let value = connection.call(&["GET", &format!("key:{number}")]);
        assert_eq!(text(&value), format!("value-{number}"));
    }
}
