//! A restored cluster has the state that was asked for, keeps it, and tells its feeds' readers.

use std::fs;

use harness::{output, quorate, text};
use server::inspect::time_text;

use super::{Archived, assert_refused, good, just_after, path};

const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_time_means_the_clocks_after_they_were_set() {
    let old = Archived::start();
    let step = old.write("SET k early");
    old.write("SET k good");
    let bad = old.write("SET k bad");
    let origin = old.caught_up().timeline.origin;
    let (cluster, history, log_ms) = (origin.cluster, origin.history, step.time_ms);
    let marker = format!(
        "clocks/{cluster:016x}-{history:016x}-{log_ms}-{}",
        log_ms - HOUR_MS
    );
    old.bucket().put(&marker, "").expect("written");

    let archive = old.path("archive");
    let since = time_text(log_ms - HOUR_MS);
    let find = [
        "archive",
        "find",
        path(&archive),
        "--json",
        "--since",
        &since,
    ];
    let found = good(output(quorate().args(find))).stdout;
    let last: serde_json::Value =
        serde_json::from_str(found.lines().last().expect("one")).expect("JSON");
    assert_eq!(last["index"], bad.index().0);
    let shown_ms = last["time_ms"].as_u64().expect("a time");
    assert!(shown_ms < log_ms, "{last}");
    good(old.restore("node-1", &["--time", &time_text(shown_ms)]));
    assert_eq!(text(&old.start_restored().ask(&["GET", "k"])), "good");
}

#[test]
fn a_reader_of_a_feed_learns_of_a_restore_before_any_write() {
    let old = Archived::start();
    let (before, _) = just_after(old.write("QUORATE FEED CREATE changes; SET k kept"));
    let backup = old.path("file.backup");
    old.backup(&backup);
    old.write("SET k lost");
    let entries = old.node().ask(&["XRANGE", "changes", "-", "+"]);
    let id = |entry: &resp::Value| text(&entry.as_slice().expect("an entry")[0]);
    let ids = Vec::from_iter(entries.as_slice().expect("entries").iter().map(id));
    assert_eq!(ids.len(), 2);
    let (archive, data_dir) = (old.path("archive"), old.path("node-1"));
    for source in [&[path(&backup)][..], &[path(&archive), "--before", &before]] {
        let words = ["restore", "--data-dir", path(&data_dir)];
        good(output(quorate().args(words).args(source)));
        let node = old.start_restored();
        for id in &ids {
            let read = node.ask(&["XREAD", "STREAMS", "changes", id]);
            assert!(has_word(&read, b"lost"), "{source:?}, {id}: {read:?}");
        }
        drop(node);
        fs::remove_dir_all(&data_dir).expect("deleted");
    }
}

fn has_word(reply: &resp::Value, word: &[u8]) -> bool {
    let mut parts = reply.as_slice().into_iter().flatten();
    reply.as_bytes() == Some(word) || parts.any(|it| has_word(it, word))
}

#[test]
fn a_restore_that_would_evict_is_refused() {
    let old = Archived::start();
    old.write("CONFIG SET maxmemory-policy allkeys-lru; SETRANGE k 3000000 v");
    let (backup, data_dir) = (old.path("file.backup"), old.path("node-1"));
    old.backup(&backup);
    for source in [backup, old.path("archive")] {
        let restore = |flags: &[&str]| {
            let words = [
                "restore",
                path(&source),
                "--check",
                "--data-dir",
                path(&data_dir),
            ];
            output(quorate().args(words).args(flags))
        };
        for small in ["--maxmemory=2mb", "--memory-reserve=1000000gb"] {
            assert_refused(&restore(&[small]), 2, &["would evict"]);
            good(restore(&[small, "--maxmemory-policy=noeviction"]));
            good(restore(&[small, "--spill=yes"]));
        }
        good(restore(&["--maxmemory=8mb"]));
    }
}
