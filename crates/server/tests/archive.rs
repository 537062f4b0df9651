//! Nodes that archive into a directory: the objects that arrive, and the state that they report.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use archive::{Catalog, Name, Object, Point, Segment};
use bucket::{Bucket, Retries};
use harness::poll;
use resp::Value;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::common::{Cluster, Node, bulk, config, http_get, ok, options, wait_until};

/// A directory behind a link, which a test can take away like a network mount.
struct Store {
    root: TempDir,
    address: String,
}

impl Store {
    fn new() -> Store {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir(root.path().join("present")).expect("created");
        fs::write(root.path().join("away"), "").expect("created");
        let address = root.path().join("mount/archive").display().to_string();
        let store = Store { root, address };
        store.set_present(true);
        store
    }

    fn set_present(&self, is_present: bool) {
        let target = if is_present { "present" } else { "away" };
        symlink(target, self.path("next")).expect("a link");
        fs::rename(self.path("next"), self.path("mount")).expect("renamed");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn settings<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let common = [
            ("archive", self.address.as_str()),
            ("archive-lag", "200ms"),
            ("admin-bind", "127.0.0.1:0"),
        ];
        [&common, more].concat()
    }

    fn node(&self, more: &[(&str, &str)]) -> Node {
        Node::start(&config(&self.path("data"), &self.settings(more)), options())
    }

    fn file(&self, object: &Object) -> PathBuf {
        Path::new(&self.address).join(object.name.to_string())
    }

    fn catalog(&self) -> Catalog {
        let address = self.address.parse().expect("an address");
        let bucket = Bucket::open(&address, Retries::Few).expect("a bucket");
        let objects = bucket.list("").filter_map(|object| {
            let object = object.expect("a listing");
            Some(Object {
                name: Name::parse(&object.path)?,
                bytes: object.size,
            })
        });
        objects.collect()
    }

    /// Returns true if a restore of the latest state replays an entry that contains `text`.
    fn replays(&self, text: &str) -> bool {
        let Ok(plan) = self.catalog().plan(Point::Latest, None) else {
            return false;
        };
        plan.segments.iter().any(|object| {
            let bytes = fs::read(self.file(object)).expect("a listed object");
            let segment = Segment::decode(&object.name, &bytes).expect("a segment");
            let mut payloads = segment.entries.iter().map(|entry| &entry.payload);
            payloads.any(|payload| String::from_utf8_lossy(payload).contains(text))
        })
    }
}

fn page(node: &Node, path: &str) -> String {
    http_get(node.admin_addr.expect("an admin port"), path).1
}

fn status(node: &Node) -> Json {
    serde_json::from_str(&page(node, "/status.json")).expect("JSON")
}

/// Waits until the node reports this state of the archive, and returns its status.
fn status_in(node: &Node, state: &str) -> Json {
    poll(&format!("the archive is {state}"), || {
        Some(status(node)).filter(|status| status["archive"]["state"] == state)
    })
}

fn metric(node: &Node, name: &str) -> Option<f64> {
    let prefix = format!("quorate_archive_{name} ");
    let metrics = page(node, "/metrics");
    let mut lines = metrics.lines();
    lines.find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

fn info(node: &Node) -> String {
    let reply = node.client().call(&["INFO", "status"]);
    String::from_utf8_lossy(reply.as_bytes().expect("a text")).into_owned()
}

fn set(node: &Node, value: &str) {
    assert_eq!(node.client().call(&["SET", "key", value]), ok());
}

#[test]
fn a_node_uploads_a_snapshot_and_its_log_and_shows_the_range() {
    let store = Store::new();
    let node = store.node(&[("archive-keep", "2w")]);
    status_in(&node, "running");
    set(&node, "first value");
    wait_until("the write is archived", || store.replays("first value"));

    let plan = store.catalog().plan(Point::Latest, None).expect("a plan");
    let report = snapshot::verify(&vfs::StdVfs, &store.file(&plan.snapshot)).expect("intact");
    let name = plan.snapshot.name;
    assert_eq!(
        (report.meta.index, report.meta.time_ms, report.checksum),
        (name.last.index().0, name.last.time_ms, name.checksum)
    );

    let (from_ms, to_ms) = poll("the status shows the stored range", || {
        let span = store.catalog().spans()[0];
        let (from_ms, to_ms) = (span.from.time_ms, span.to.time_ms);
        let archive = status(&node)["archive"].take();
        let is_shown = archive["restorable"] == json!([{"from_ms": from_ms, "to_ms": to_ms}]);
        (is_shown && archive["lag_ms"] == 0).then_some((from_ms, to_ms))
    });
    assert_eq!(status(&node)["problems"], json!([]));
    assert!(info(&node).contains(&format!("archive_restorable_ms:{from_ms}-{to_ms}\r\n")));
    assert!(page(&node, "/").contains(" UTC to the last write; node 1 uploads"));
    for (name, value) in [
        ("restorable_from_timestamp_seconds", from_ms as f64 / 1e3),
        ("restorable_to_timestamp_seconds", to_ms as f64 / 1e3),
        ("lag_target_seconds", 0.2),
        ("uploader", 1.0),
        ("failures_total", 0.0),
    ] {
        assert_eq!(metric(&node, name), Some(value), "{name}");
    }
    for (name, value) in [("archive", store.address.as_str()), ("archive-keep", "14d")] {
        let reply = node.client().call(&["CONFIG", "GET", name]);
        assert_eq!(reply, Value::Array(vec![bulk(name), bulk(value)]));
    }
}

#[test]
fn a_node_without_an_archive_reports_none() {
    let root = tempfile::tempdir().expect("a directory");
    let config = config(root.path(), &[("admin-bind", "127.0.0.1:0")]);
    let node = Node::start(&config, options());
    wait_until("the node reports", || status(&node)["healthy"] == true);
    assert_eq!(status(&node)["archive"], Json::Null);
    assert!(!info(&node).contains("archive") && !page(&node, "/metrics").contains("archive"));
}

#[test]
fn a_stop_uploads_the_tail() {
    let store = Store::new();
    let node = store.node(&[("archive-lag", "1h")]);
    status_in(&node, "running");
    set(&node, "last words");
    assert!(!store.replays("last words"));
    node.stop().expect("it stops");
    assert!(store.replays("last words"));
}

#[test]
fn a_node_starts_serves_and_stops_while_its_store_is_away() {
    let store = Store::new();
    store.set_present(false);
    let node = store.node(&[]);
    set(&node, "value");
    let status = status_in(&node, "failing");
    let problem = status["problems"][0]["text"].as_str().expect("a problem");
    assert!(problem.starts_with("the archive fails"), "{problem}");
    assert!(problem.contains(&store.address), "{problem}");
    assert_eq!(status["archive"]["restorable"], json!([]));
    node.stop().expect("it stops");
}

/// Settings under which a few writes make the node drop its old log.
const SMALL_LOG: [(&str, &str); 5] = [
    ("wal-segment-size", "128KiB"),
    ("max-entry-size", "32KiB"),
    ("max-batch-size", "32KiB"),
    ("snapshot-log-size-min", "64KiB"),
    ("log-tail-size", "0"),
];

/// Takes the store away, and writes 3 MiB of log and a snapshot.
fn write_during_outage(store: &Store, node: &Node) {
    status_in(node, "running");
    store.set_present(false);
    set(node, "during the outage");
    status_in(node, "failing");
    let (mut client, filler) = (node.client(), "x".repeat(24 << 10));
    for _ in 0..128 {
        assert_eq!(client.call(&["SET", "filler", &filler]), ok());
    }
    client.call_until(&["SAVE"], |reply| *reply == ok());
}

#[test]
fn the_archive_catches_up_after_an_outage() {
    let store = Store::new();
    let node = store.node(&SMALL_LOG);
    write_during_outage(&store, &node);
    set(&node, "after the snapshot");
    store.set_present(true);
    wait_until("the log is archived", || {
        store.replays("after the snapshot")
    });
    assert!(store.replays("during the outage"));
    assert_eq!(store.catalog().spans().len(), 1);
    let status = status_in(&node, "running");
    assert_eq!(status["archive"]["gap"], Json::Null);
    assert!(status["archive"]["last_error"]["text"].is_string());
    assert!(metric(&node, "failures_total") >= Some(1.0));
}

#[test]
fn an_outage_beyond_the_bound_leaves_a_gap_that_is_reported() {
    let store = Store::new();
    let node = store.node(&[SMALL_LOG.as_slice(), &[("archive-log-max", "64KiB")]].concat());
    write_during_outage(&store, &node);
    wait_until("the node gives up its timeline", || {
        !info(&node).contains("archive_timeline:")
    });
    set(&node, "in the gap");
    store.set_present(true);
    let status = poll("a gap is reported", || {
        Some(status(&node)).filter(|status| status["archive"]["gap"].is_object())
    });
    assert!(
        status["problems"]
            .to_string()
            .contains("the archive has a gap")
    );
    let spans = store.catalog().spans();
    assert_eq!(spans.len(), 2, "{spans:?}");
    let end_ms = status["archive"]["gap"]["to_ms"].as_u64();
    assert_eq!(end_ms, Some(spans[1].from.time_ms));
    assert_eq!(
        metric(&node, "last_gap_timestamp_seconds"),
        Some(spans[1].from.time_ms as f64 / 1e3)
    );
}

#[test]
fn old_objects_are_deleted_and_foreign_files_stay() {
    let store = Store::new();
    let node = store.node(&[("archive-keep", "1s")]);
    status_in(&node, "running");
    let plan = store.catalog().plan(Point::Latest, None).expect("a plan");
    let first = store.file(&plan.snapshot);
    let foreign = first.with_file_name("notes.txt");
    fs::write(&foreign, "mine").expect("written");
    wait_until("the first snapshot is deleted", || {
        set(&node, "value");
        !first.exists() && metric(&node, "deleted_objects_total") >= Some(1.0)
    });
    node.stop().expect("it stops");
    assert!(foreign.exists());
    assert!(store.catalog().plan(Point::Latest, None).is_ok());
}

#[test]
fn every_node_shows_the_archive_and_the_next_leader_continues_it() {
    let store = Store::new();
    let mut cluster = Cluster::start(&store.path("data"), &store.settings(&[]));
    for index in 0..3 {
        wait_until("the node itself knows the archive", || {
            info(cluster.node(index)).contains("archive_state:running")
        });
    }
    let uploader = poll("a node uploads", || {
        (0..3).find(|index| metric(cluster.node(*index), "uploader") == Some(1.0))
    });
    let timeline_count = store.catalog().timelines().count();
    cluster.stop(uploader);
    let other = cluster.node((uploader + 1) % 3);
    set(other, "after the takeover");
    wait_until("the write is archived", || {
        store.replays("after the takeover")
    });
    assert_eq!(store.catalog().timelines().count(), timeline_count);
    wait_until("the status names the new uploader", || {
        let id = status(other)["archive"]["uploader"].as_u64();
        id.is_some_and(|id| id != uploader as u64 + 1)
    });
}
