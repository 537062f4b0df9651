//! Restores and recoveries of one shard, and of all.

use std::{
    collections::BTreeMap,
    fs,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
};

use harness::{Plan, Shards, wait_until};
use serde_json::Value;

use super::{assert_closed, fill, keys_in, path, refuse, replace, restore, run, succeed, values};

fn all(value: &str, count: usize) -> BTreeMap<String, usize> {
    BTreeMap::from([(value.to_owned(), count)])
}

/// Ends a writer, also when the test fails.
pub(super) struct Stop<'a>(pub(super) &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// One client writes `key0`, `key1` and so on, each after the reply to the last. So a consistent cut has
/// exactly the first keys.
#[test]
fn a_backup_during_moves_and_writes_is_one_moment_and_restores_to_it() {
    let place = tempfile::tempdir().expect("a directory");
    let (folder, mut shards) = (path(place.path(), ""), Shards::of(2, &Plan::of(1)));
    let third = shards.start_group();
    let (written, is_stopped) = (AtomicUsize::new(0), AtomicBool::new(false));
    let mut taken = Vec::new();
    thread::scope(|scope| {
        let (mut client, _stop) = (shards.client(), Stop(&is_stopped));
        let (written, is_stopped) = (&written, &is_stopped);
        scope.spawn(move || {
            for number in (0..2_000).take_while(|_| !is_stopped.load(SeqCst)) {
                client.call(&["SET", &format!("key{number}"), "1"]);
                written.store(number + 1, SeqCst);
            }
        });
        wait_until("some writes", || written.load(SeqCst) >= 50);
        shards.add(third);
        for round in 0..3 {
            let (before, cluster) = (written.load(SeqCst), shards.client_address(round % 2 + 1));
            let json = succeed(&[
                "backup",
                &folder,
                "--keep",
                "2",
                "--json",
                "--cluster",
                &cluster,
            ]);
            let json: Value = serde_json::from_str(&json).expect("JSON");
            let backup = json["file"].as_str().expect("a name").to_owned();
            let file = path(place.path(), &format!("{round}.rdb"));
            succeed(&["export", &file, "--backup", &backup]);
            let numbers = keys_in(&file).into_iter().map(|(_, key)| key[3..].parse());
            let mut numbers: Vec<usize> = numbers.collect::<Result<_, _>>().expect("numbers");
            numbers.sort_unstable();
            assert!(numbers.len() >= before && numbers.iter().copied().eq(0..numbers.len()));
            taken.push((backup, numbers.len()));
        }
    });
    assert!(
        !fs::exists(&taken[0].0).expect("an answer"),
        "--keep deletes the oldest"
    );
    assert!(succeed(&["backup", "verify", &folder]).starts_with(&format!("{}: good", taken[2].0)));

    // The cluster of the backup still runs, and must not notice.
    let (backup, count) = &taken[1];
    let data_dir = path(place.path(), "unused");
    refuse(
        &["restore", backup, "--data-dir", &data_dir],
        2,
        "shards 1, 2, 3; choose one",
    );
    let (first, advice) = restore(&mut shards, &[backup, "--shard", "1"]);
    assert!(
        advice.contains("--replace N --cluster NODE-OF-SHARD-1"),
        "{advice}"
    );
    let (second, _) = restore(&mut shards, &[backup, "--shard", "2"]);
    let (last, advice) = restore(&mut shards, &[&format!("{backup}/shard-3.backup")]);
    assert!(
        advice.contains(&format!(
            "add-shard {} --replace 3",
            shards.peer_address(last)
        )),
        "{advice}"
    );
    assert_eq!(replace(&shards, second, 2, first, &[]).code, 0);
    [first, second, last]
        .into_iter()
        .for_each(|group| assert_closed(shards.node((group, 1))));
    assert_eq!(replace(&shards, last, 3, first, &[]).code, 0);
    let mut expected = all("1", *count);
    expected.insert("nil".to_owned(), 5);
    assert_eq!(values(&shards, first, count + 5), expected);
    shards.await_rest();
    let counts = (1..=3).map(|group| shards.node((group, 1)).own_key_count());
    assert_eq!(counts.sum::<usize>(), written.load(SeqCst));

    let file = |backup: &str| format!("{backup}/shard-2.backup");
    fs::rename(file(&taken[2].0), file(backup)).expect("renamed");
    refuse(
        &["backup", "verify", backup],
        1,
        "belongs to another backup",
    );
    refuse(
        &["restore", backup, "--shard", "2", "--data-dir", &data_dir],
        1,
        "belongs to another backup",
    );
    refuse(
        &["backup", "verify", &folder],
        1,
        "shard-2.backup: is missing",
    );
}

#[test]
fn a_lost_shard_returns_from_a_backup_without_the_slots_that_it_gave_away_or_empty() {
    let place = tempfile::tempdir().expect("a directory");
    let (backup, mut shards) = (
        path(place.path(), "now.backup"),
        Shards::of(2, &Plan::of(1)),
    );
    fill(&shards, 60, "old");
    succeed(&["backup", &backup, "--cluster", &shards.client_address(1)]);
    refuse(
        &["backup", &backup, "--cluster", &shards.client_address(1)],
        2,
        "already exists",
    );
    let (held, third) = (shards.node((2, 1)).own_key_count(), shards.start_group());
    shards.add(third);
    shards.await_rest();
    fill(&shards, 60, "new");
    let counts = [2, 3].map(|group| shards.node((group, 1)).own_key_count());
    assert!(counts[0] < held);

    shards.node_mut((2, 1)).kill();
    let (restored, _) = restore(&mut shards, &[&backup, "--shard", "2"]);
    assert_closed(shards.node((restored, 1)));
    let result = replace(&shards, restored, 2, 1, &[]);
    assert_eq!(result.code, 0, "{result:?}");
    let mut expected = all("new", 60 - counts[0]);
    expected.insert("old".to_owned(), counts[0]);
    assert_eq!(values(&shards, 1, 60), expected);

    shards.await_rest();
    let lost = shards.node((3, 1)).own_key_count();
    shards.node_mut((3, 1)).kill();
    let empty = shards.start_group();
    let result = replace(&shards, empty, 3, 1, &[]);
    assert!(
        result.code == 1 && result.stderr.contains("--accept-loss"),
        "{result:?}"
    );
    assert_eq!(replace(&shards, empty, 3, 1, &["--accept-loss"]).code, 0);
    assert_eq!(values(&shards, 1, 60)["nil"], lost);
}

#[test]
fn a_recovered_first_shard_is_closed_until_another_shard_enrols_it() {
    let place = tempfile::tempdir().expect("a directory");
    let mut shards = Shards::of(2, &Plan::of(1));
    // The first recovery finds the shard in the log, and the second in a snapshot.
    for (round, name) in ["once", "twice"].into_iter().enumerate() {
        let (node, to) = (shards.node_mut((1, 1)), path(place.path(), name));
        // The shard dies with borrowed keys, unless this machine stalls for a second.
        let keys = (0..40).map(|number| format!("key{number}"));
        let pairs = (keys.chain([super::anchor_key("key")])).flat_map(|key| [key, name.to_owned()]);
        let words = Vec::from_iter(["MSET".to_owned()].into_iter().chain(pairs));
        node.connect()
            .call(&Vec::from_iter(words.iter().map(String::as_str)));
        node.kill();
        let from = path(node.data_dir(), "");
        let advice = succeed(&[
            "recover",
            "--force-new-cluster",
            "--yes",
            "--data-dir",
            &from,
            "--to",
            &to,
        ]);
        assert!(
            advice.contains("--replace 1 --cluster NODE-OF-ANOTHER-SHARD"),
            "{advice}"
        );
        node.set_data_dir(to.as_ref());
        node.start();
        wait_until("the node runs", || node.is_ready());
        assert_closed(node);
        if round == 0 {
            node.ask(&["SAVE"]);
        }
        let result = replace(&shards, 1, 1, 2, &[]);
        assert_eq!(result.code, 0, "{result:?}");
        assert_eq!(values(&shards, 2, 40), all(name, 40));
    }
}

#[test]
fn a_borrower_needs_consent_only_if_its_recovery_lacks_writes() {
    let place = tempfile::tempdir().expect("a directory");
    let mut shards = Shards::of(2, &Plan::of(1));
    // A large key decides where an operation runs, and the second shard has the highest slots.
    let names = (0..).map(|number| format!("large{number}"));
    let large = { names }.find(|it| kv::key_slot(it.as_bytes()) > 16_000);
    let (large, lent) = (large.expect("a key"), super::anchor_key("lent"));
    (shards.node((1, 1)).connect()).call(&["SET", &large, &"x".repeat(100_000)]);
    for case in ["whole", "undone", "copy"] {
        let (from, to) = (path(place.path(), "source"), path(place.path(), case));
        let copy = |node: &harness::Node| {
            _ = fs::remove_dir_all(&from);
            let mut command = std::process::Command::new("cp");
            let copied = command.arg("-R").arg(node.data_dir()).arg(&from).status();
            assert!(copied.expect("cp runs").success());
        };
        if case == "copy" {
            shards.node((2, 1)).freeze();
            copy(shards.node((2, 1)));
            shards.node((2, 1)).thaw();
        }
        // This value is too large to be returned soon, and too small to attract the operation.
        let value = format!("{case}{}", "x".repeat(50_000));
        let script = "redis.call('strlen', KEYS[1]) return redis.call('set', KEYS[2], ARGV[1])";
        let mut client = shards.node((1, 1)).connect();
        client.call(&["SET", &lent, &"y".repeat(50_000)]);
        client.call(&["EVAL", script, "2", &large, &lent, &value]);
        let node = shards.node_mut((2, 1));
        let last = node.info().expect("it runs").applied.to_string();
        node.kill();
        if case != "copy" {
            copy(node);
        }
        let mut words = vec!["recover", "--force-new-cluster", "--yes"];
        words.extend(["--data-dir", &from, "--to", &to]);
        words.extend(["--before", &last].iter().filter(|_| case == "undone"));
        succeed(&words);
        node.set_data_dir(to.as_ref());
        node.start();
        wait_until("the node runs", || node.is_ready());
        let result = replace(&shards, 2, 2, 1, &[]);
        if case == "whole" {
            assert_eq!(result.code, 0, "{result:?}");
            assert!(harness::text(&client.call(&["GET", &lent])) == value);
        } else {
            assert!(
                result.stderr.contains("--accept-loss"),
                "{case}: {result:?}"
            );
            assert_eq!(replace(&shards, 2, 2, 1, &["--accept-loss"]).code, 0);
        }
    }
}

/// Returns the latest time that the archive has of each shard.
pub(super) fn archived_ms(archive: &str) -> BTreeMap<u64, u64> {
    let listing: Value = serde_json::from_str(&run(&["archive", "list", archive, "--json"]).stdout)
        .unwrap_or_default();
    let clusters = listing["clusters"].as_array().into_iter().flatten();
    let ends = clusters.filter_map(|it| {
        let end = &it["timelines"][0]["ranges"][0]["to"]["time_ms"];
        Some((it["shard"].as_u64()?, end.as_u64()?))
    });
    ends.collect()
}

#[test]
fn all_shards_share_an_archive_and_return_to_one_time() {
    let place = tempfile::tempdir().expect("a directory");
    let archive = path(place.path(), "archive");
    let mut shards = Shards::start(
        &Plan::of(1)
            .set("archive", &archive)
            .set("archive-lag", "250ms"),
    );
    wait_until("the unsharded cluster archives", || {
        archived_ms(&archive).len() == 1
    });
    let second = shards.start_group();
    shards.add(second);
    shards.await_rest();
    wait_until("both shards archive", || archived_ms(&archive).len() == 2);
    fill(&shards, 40, "good");
    let now_ms = || jiff::Timestamp::now().as_millisecond().cast_unsigned();
    let seconds = now_ms() / 1_000 + 1;
    // Both shards are idle, so only their entries of the time can get there.
    wait_until("both archives reach the time", || {
        archived_ms(&archive)
            .values()
            .all(|end_ms| *end_ms >= seconds * 1_000)
    });
    fill(&shards, 40, "bad");
    let (time, data_dir) = (format!("@{seconds}"), path(place.path(), "unused"));
    refuse(
        &["restore", "--from", &archive, "--data-dir", &data_dir],
        2,
        "choose one with --shard",
    );
    let [first, second] = ["1", "2"].map(|shard| {
        restore(
            &mut shards,
            &["--from", &archive, "--shard", shard, "--time", &time],
        )
        .0
    });
    assert_closed(shards.node((first, 1)));
    let result = replace(&shards, second, 2, first, &[]);
    assert_eq!(result.code, 0, "{result:?}");
    assert_eq!(values(&shards, first, 40), all("good", 40));
    assert_eq!(values(&shards, 1, 40), all("bad", 40));
    succeed(&["archive", "verify", &archive]);
}
