//! `quorate archive list`, `verify` and `find`, on archives with chosen objects and chosen damage.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use archive::Check;
use harness::{Output, Running, output, quorate, wait_until};
use raft::EntryId;
use serde_json::{Value, json};

use super::crafted::{Crafted, WRITE_COUNT};
use super::{Store, json};

/// The numbers of the empty entry, and of Bob's FLUSHALL.
const NOOP: usize = 4;
const FLUSHALL: usize = 6;

fn damage(file: &Path) {
    let mut bytes = fs::read(file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).expect("written");
}

fn file_name(file: &Path) -> &str {
    file.file_name().and_then(|it| it.to_str()).expect("a name")
}

/// Returns the senders and commands of the writes that `find` has printed.
fn writes(found: &Output) -> Vec<&str> {
    let lines = found.stdout.lines();
    let writes = lines.map(|line| line.split_once(", ").expect("a position").1);
    writes.collect()
}

/// Returns the ends of ranges, as numbers of writes.
fn ends(archive: &Crafted, ranges: &Value) -> Vec<[u64; 2]> {
    let write = |end: &Value| end["index"].as_u64().expect("a position") - archive.index(0).0;
    let ranges = ranges.as_array().expect("ranges").iter();
    let ends = ranges.map(|range| [write(&range["from"]), write(&range["to"])]);
    ends.collect()
}

/// Verifies an archive that is damaged in one way. Returns that problem, and the ranges that are left.
fn verify_damaged(archive: &Crafted) -> (String, Vec<[u64; 2]>) {
    let result = archive.tool("verify", &["--json"]);
    let report = json(&result);
    assert_eq!(
        (result.code, &report["intact"]),
        (1, &json!(false)),
        "{report}"
    );
    assert_eq!(
        report["problems"].as_array().map(Vec::len),
        Some(1),
        "{report}"
    );
    let text = report["problems"][0]["text"].as_str().expect("a text");
    (text.to_owned(), ends(archive, &report["ranges"]))
}

#[test]
fn find_says_when_the_flushall_was_who_sent_it_and_how_to_undo_it() {
    let archive = Crafted::new();
    archive.fill();
    let found = archive.tool("find", &["--command", "flushall"]);
    let (index, time_ms) = (archive.index(FLUSHALL), archive.log[FLUSHALL].time_ms);
    let time = server::inspect::time_text(time_ms);
    let line = format!("entry {index} at {time}, user bob: FLUSHALL\n");
    assert_eq!((found.code, &found.stdout), (0, &line), "{found:?}");
    let address = archive.directory.display();
    let command = format!("quorate restore --from '{address}' --before {index}\n");
    assert!(found.stderr.ends_with(&command), "{found:?}");

    let found = json(&archive.tool("find", &["--user", "ann", "--key", "b", "--json"]));
    assert_eq!(found["index"], archive.index(2).0);
    assert_eq!(found["timeline"], archive.timeline.to_string());
    let none = archive.tool("find", &["--user", "ann", "--command", "flushall"]);
    assert_eq!((none.code, &*none.stdout), (1, ""), "{none:?}");
}

#[test]
fn find_says_that_it_reads_a_large_number_as_a_time() {
    let mut archive = Crafted::new();
    for (write, entry) in archive.log.iter_mut().enumerate().skip(8) {
        entry.time_ms = (4_000_000_000 + write as u64) * 1000;
    }
    archive.fill();
    let found = archive.tool(
        "find",
        &["--since", "4000000010", "--until", "4000000011000"],
    );
    assert_eq!(writes(&found), ["user bob: SET h 8", "user bob: SET i 9"]);
    for note in [
        "--since '4000000010' is read as 2096-10-02T07:06:50.000Z (seconds since 1970",
        "--until '4000000011000' is read as 2096-10-02T07:06:51.000Z (milliseconds",
    ] {
        assert!(found.stderr.contains(note), "{found:?}");
    }
}

#[test]
fn find_reads_only_the_objects_that_it_needs() {
    let mut archive = Crafted::new();
    for (write, entry) in archive.log.iter_mut().enumerate().skip(8) {
        entry.time_ms = (4_000_000_000 + write as u64) * 1000;
    }
    let files = archive.fill();
    // It also reads the segment before a range, and the one that shows the range's end in time.
    for file in files[..9].iter().chain(&files[13..]) {
        damage(file);
    }
    let [since, until] = [10, 11].map(|write| archive.index(write).to_string());
    for [since, until] in [[&*since, &*until], ["@4000000010", "@4000000011"]] {
        let found = archive.tool("find", &["--since", since, "--until", until]);
        assert_eq!(writes(&found), ["user bob: SET h 8", "user bob: SET i 9"]);
        assert!(!found.stderr.contains("quorate:"), "{found:?}");
    }
    let found = archive.tool("find", &["--since", &since]);
    assert_eq!(writes(&found).len(), 3, "{found:?}");
    assert!(found.stderr.contains(file_name(&files[13])), "{found:?}");
}

#[test]
fn find_names_a_user_who_was_created_between_the_snapshot_and_the_range() {
    let archive = Crafted::new();
    let files = archive.fill();
    let index = archive.index(FLUSHALL).to_string();
    let find = || archive.tool("find", &["--since", &index, "--until", &index]);
    assert_eq!(writes(&find()), ["user bob: FLUSHALL"]);
    damage(&files[0]);
    assert_eq!(writes(&find()), ["user #2: FLUSHALL"]);
}

#[test]
fn find_shows_a_write_once_despite_overlaps_and_resent_batches() {
    let mut archive = Crafted::new();
    let mut resent = archive.log[WRITE_COUNT - 1].clone();
    let last = &archive.log[WRITE_COUNT];
    (resent.id, resent.time_ms) = (EntryId::new(9, last.id.index.0 + 1), last.time_ms);
    archive.log.push(resent);
    archive.snapshot(0);
    for (first, last) in [(1, 6), (2, 3), (5, 12), (12, 14)] {
        archive.segment(first, last);
    }
    archive.timeline.number = 2;
    archive.snapshot(1);
    archive.segment(8, 13);
    let found = archive.tool("find", &[]);
    let index = |line: &str| line.split(' ').nth(1).expect("a position").to_owned();
    let expected = (1..=WRITE_COUNT).filter(|write| *write != NOOP);
    let expected = expected.map(|write| archive.index(write).to_string());
    assert!(found.stdout.lines().map(index).eq(expected), "{found:?}");
    assert!(found.stderr.contains("Not shown: 1 in resent"), "{found:?}");
    // Both timelines have the state before the last write.
    assert!(
        found.stderr.ends_with("--timeline 0000000000000001\n"),
        "{found:?}"
    );
}

#[test]
fn a_closed_pipe_ends_each_tool_quietly() {
    let archive = Crafted::new();
    archive.fill();
    for name in ["list", "verify", "find"] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = quorate();
        command.args(["archive", name]).arg(&archive.directory);
        let result = output(command.stdout(writer).stderr(Stdio::piped()));
        assert_eq!((result.code, &*result.stderr), (0, ""), "{name}");
    }
}

#[test]
fn list_shows_ranges_gaps_and_backups() {
    let mut archive = Crafted::new();
    for name in ["list", "verify", "find"] {
        let empty = archive.tool(name, &[]);
        assert_eq!(empty.code, 1, "{empty:?}");
        assert!(empty.stderr.contains("holds no archive"), "{empty:?}");
    }
    let snapshot = archive.snapshot(0);
    archive.segment(1, 3);
    archive.timeline.number = 2;
    archive.snapshot(1);
    archive.segment(8, 9);
    archive.timeline.number = 3;
    archive.segment(12, 13);
    let backup = archive.directory.join("backups");
    fs::create_dir(&backup).expect("created");
    let backup = backup.join(format!("20250601T123005Z-{0:016x}-{0:016x}-5.backup", 1));
    let bytes = fs::copy(snapshot, &backup).expect("copied");

    let listed = json(&archive.tool("list", &["--json"]));
    let cluster = &listed["clusters"][0];
    let ranges = [0, 1, 2].map(|it| ends(&archive, &cluster["timelines"][it]["ranges"]));
    assert_eq!(ranges, [vec![[0, 3]], vec![[7, 9]], vec![]]);
    assert_eq!(ends(&archive, &cluster["gaps"]), [[3, 7]]);
    assert_eq!(cluster["timelines"][0]["snapshot_bytes"], bytes);
    assert_eq!(
        listed["backups"],
        json!([{"address": backup, "bytes": bytes}])
    );
    let text = archive.tool("list", &[]).stdout;
    let first_word = |line| str::split_whitespace(line).next().unwrap_or_default();
    let words: Vec<&str> = text.lines().map(first_word).collect();
    let expected = [
        "cluster", "timeline", "gap:", "timeline", "timeline", "backup",
    ];
    assert_eq!(words, expected, "{text}");
}

#[test]
fn verify_replays_an_intact_archive_and_compares_its_snapshots() {
    let archive = Crafted::new();
    let files = archive.fill();
    let report = json(&archive.tool("verify", &["--json"]));
    assert_eq!(ends(&archive, &report["ranges"]), [[0, 13]]);
    let counts = [&report["objects"], &report["snapshots_compared"]];
    assert_eq!(counts, [15, 1], "{report}");

    // The last segment has overtaken the one before it.
    fs::remove_file(&files[12]).expect("deleted");
    let result = archive.tool("verify", &[]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("may be under way"), "{result:?}");
}

#[test]
fn verify_names_a_damaged_segment_and_what_is_left() {
    let archive = Crafted::new();
    let files = archive.fill();
    damage(&files[4]);
    let (problem, left) = verify_damaged(&archive);
    assert!(problem.contains(file_name(&files[4])), "{problem}");
    assert_eq!(left, [[0, 3], [7, 13]]);
}

#[test]
fn verify_names_a_missing_segment() {
    let archive = Crafted::new();
    fs::remove_file(&archive.fill()[9]).expect("deleted");
    let (problem, left) = verify_damaged(&archive);
    let index = archive.index(9);
    assert!(
        problem.contains(&format!("{index} to {index}")),
        "{problem}"
    );
    assert_eq!(left, [[0, 8]]);
}

#[test]
fn verify_goes_past_a_damaged_snapshot() {
    let archive = Crafted::new();
    archive.fill();
    let snapshot = archive.snapshot(1);
    damage(&snapshot);
    let (problem, left) = verify_damaged(&archive);
    assert!(problem.contains(file_name(&snapshot)), "{problem}");
    assert_eq!(left, [[0, 13]]);
}

#[test]
fn verify_notices_a_log_that_leads_to_another_state_than_the_snapshot() {
    let mut archive = Crafted::new();
    let mut payload = archive.log[7].payload.to_vec();
    *payload.last_mut().expect("the value") = b'0';
    archive.log[7].payload = payload.into();
    archive.fill();
    let (problem, _) = verify_damaged(&archive);
    assert!(problem.contains(".snapshot differs"), "{problem}");
}

#[test]
fn verify_notices_a_wrong_state_hash() {
    let mut archive = Crafted::new();
    archive.checks.push(Check {
        index: archive.index(10),
        scheme: 2,
        hash: 1,
    });
    archive.fill();
    let (problem, left) = verify_damaged(&archive);
    assert!(
        problem.contains(&format!("entry {}", archive.index(10))),
        "{problem}"
    );
    assert_eq!(left, [[0, 7]]);
}

#[test]
fn verify_notices_a_segment_of_another_log() {
    let mut archive = Crafted::new();
    archive.snapshot(0);
    archive.segment(1, 4);
    archive.log[4].id.term.0 += 1;
    archive.segment(5, 6);
    assert_eq!(verify_damaged(&archive).1, [[0, 4]]);
}

#[test]
fn verify_takes_objects_that_retention_deletes_meanwhile_for_no_damage() {
    let Some(mut store) = Store::start() else {
        return;
    };
    let archive = Crafted::at(&store.directory());
    let files = archive.fill();
    store.s3.set_delay(Duration::from_millis(500));
    let mut command = quorate();
    command.args(["archive", "verify", &store.address]);
    let mut verify = Running::start(command.envs(store.s3.variables()));
    wait_until("it has listed the archive", || {
        store
            .s3
            .requests()
            .iter()
            .any(|it| it.contains(".snapshot"))
    });
    // A running server would not notice that its files are gone.
    store.s3.stop();
    for file in &files[..=7] {
        fs::remove_file(file).expect("deleted");
    }
    store.s3.set_delay(Duration::ZERO);
    store.s3.restart();
    assert_eq!(verify.wait(), 0, "{:?}", verify.lines());
    verify.wait_for(": good: ");
}
