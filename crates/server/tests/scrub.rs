//! A running node detects a changed byte in a closed segment, repairs its log, and counts both.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::common::{Node, bulk, config, http_get, ok, options};

const SETTINGS: [(&str, &str); 7] = [
    ("admin-bind", "127.0.0.1:0"),
    ("wal-segment-size", "128KiB"),
    ("max-entry-size", "16KiB"),
    ("max-batch-size", "16KiB"),
    ("scrub-bytes-per-second", "64MiB"),
    // Prevent log compaction during the test.
    ("snapshot-log-size-min", "1GiB"),
    ("snapshot-log-size-max", "1GiB"),
];

fn flip(path: &Path, offset: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path);
    let file = file.expect("the segment is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)
        .expect("it is as long");
    file.write_all_at(&[byte[0] ^ 0x10], offset)
        .expect("a good disk");
}

#[test]
fn a_byte_that_changed_is_repaired_and_counted() {
    let root = tempfile::tempdir().expect("a directory");
    let config = config(root.path(), &SETTINGS);
    let node = Node::start(&config, options());
    let mut client = node.client();
    let value = "x".repeat(8 << 10);
    for number in 0..48 {
        let key = format!("key-{number}");
        assert_eq!(client.call(&["SET", &key, &value]), ok());
    }

    let segment = root.path().join("wal/00000000000000000002.wal");
    flip(&segment, 40_000);
    let metrics = || http_get(node.admin_addr.expect("configured"), "/metrics").1;
    harness::wait_until("the log is repaired", || {
        assert_eq!(client.call(&["SET", "meanwhile", "served"]), ok());
        metrics().contains("quorate_wal_repairs_total 1\n")
    });
    assert!(metrics().contains("quorate_wal_damage_found_total 1\n"));
    assert!(!segment.exists());

    node.stop().expect("it has kept running");
    let node = Node::start(&config, options());
    let mut client = node.client();
    for number in 0..48 {
        let key = format!("key-{number}");
        assert_eq!(client.call(&["GET", &key]), bulk(&value), "{key}");
    }
}
