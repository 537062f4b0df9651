//! Clients that read an RDB file or a backup slowly, beside writers.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use harness::{Cluster, Connection, Need, Node, Plan, SmallDisk, lacks, text, wait_until};

const PAGE_BYTES: usize = 50_000;

/// Returns text that does not compress.
fn noise() -> String {
    let random = RandomState::new();
    let words = (0..PAGE_BYTES / 8).map(|at| random.hash_one(at) & 0x7f7f_7f7f_7f7f_7f7f);
    String::from_utf8(words.flat_map(u64::to_le_bytes).collect()).expect("ASCII")
}

/// Sets pages that begin with their version and number. Scripts keep the log short.
fn write_pages(node: &Node, count: usize, version: &str) {
    let script = "for n = ARGV[1], ARGV[1] + 19 do \
        redis.call('set', 'page:' .. n, '<' .. ARGV[2] .. '>' .. ARGV[3]) end return 'done'";
    let (mut connection, noise) = (node.connect(), noise());
    for first in (0..count).step_by(20) {
        let reply = connection.call(&["EVAL", script, "0", &first.to_string(), version, &noise]);
        assert_eq!(text(&reply), "done");
    }
}

/// Asks for an RDB file, and reads nothing of it.
fn stalled_reader(node: &Node) -> Connection {
    let mut reader = node.connect();
    reader.call(&["REPLCONF", "capa", "eof", "rdb-only", "1"]);
    reader.send(b"SYNC\r\n").expect("sent");
    reader
}

/// Reads to the end. Returns the number of old pages, or `None` if the file lacks its end mark.
fn old_page_count(mut reader: Connection) -> Option<usize> {
    let (bytes, is_closed) = reader.receive_rest(Duration::from_secs(60)).expect("read");
    assert!(is_closed);
    let file = bytes.trim_ascii_start().strip_prefix(b"$EOF:")?;
    let pages = || String::from_utf8_lossy(file).matches("<old page>").count();
    file[40..].ends_with(&file[..40]).then(pages)
}

/// Returns the space of the files without a name that a node has open in its data directory.
fn unnamed_bytes(node: &Node) -> u64 {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.process_id())).expect("a process");
    let sizes = descriptors.flatten().filter_map(|it| {
        let target = fs::read_link(it.path()).ok()?;
        let is_unnamed = target.to_string_lossy().ends_with(" (deleted)");
        let size = fs::metadata(it.path()).ok()?.len();
        (is_unnamed && target.starts_with(node.data_dir())).then_some(size)
    });
    sizes.sum()
}

fn await_line(node: &Node, words: &str) {
    wait_until(words, || node.log().contains(words));
}

/// Starts a node on a disk of 256 MiB, whose log needs little of it.
fn on_small_disk(directory: &tempfile::TempDir, plan: Plan) -> Option<(Cluster, SmallDisk)> {
    let disk = SmallDisk::mount(&directory.path().join("disk"), "256m")?;
    let plan = plan
        .set("wal-segment-size", "1MiB")
        .set("max-entry-size", "256KiB")
        .set("max-batch-size", "256KiB")
        .set("log-tail-size", "1MiB")
        .set("snapshot-log-size-min", "32MiB")
        .set("snapshot-compression", "no");
    let mut cluster = Cluster::start(&plan);
    let node = cluster.node_mut(1);
    node.kill();
    node.set_data_dir(&disk.path.join("data"));
    node.start();
    cluster.await_ready(&[1]);
    Some((cluster, disk))
}

/// A node whose memory cannot hold its pages twice.
const MEMORY_BYTES: u64 = 256 << 20;
const PAGE_COUNT: usize = 2_600;

fn small_node() -> Plan {
    let plan = Plan::of(1).with_memory(MEMORY_BYTES);
    plan.set("memory-reserve", "32mb")
}

#[test]
fn a_stalled_reader_holds_no_memory_and_gets_its_whole_file_later() {
    if lacks(Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&small_node());
    let node = cluster.node(1);
    write_pages(node, PAGE_COUNT, "old page");
    let reader = stalled_reader(node);
    wait_until("the file has most pages", || {
        unnamed_bytes(node) > (PAGE_COUNT * PAGE_BYTES) as u64 / 10 * 8
    });
    write_pages(node, PAGE_COUNT, "new page");
    assert_eq!(old_page_count(reader), Some(PAGE_COUNT));
    wait_until("the file is gone", || unnamed_bytes(node) == 0);

    let reader = stalled_reader(node);
    wait_until("there is a file", || unnamed_bytes(node) > 0);
    drop(reader);
    wait_until("the file is gone", || unnamed_bytes(node) == 0);
}

#[test]
fn a_stalled_reader_without_room_for_a_file_is_cut_off_and_stops_no_write() {
    let directory = tempfile::tempdir().expect("a directory");
    if lacks(Need::Bed) {
        return;
    }
    let Some((cluster, disk)) = on_small_disk(&directory, small_node()) else {
        return;
    };
    let node = cluster.node(1);
    write_pages(node, PAGE_COUNT, "old page");
    disk.fill(180 << 20);
    let reader = stalled_reader(node);
    await_line(node, "waits for its slow reader");
    write_pages(node, PAGE_COUNT, "new page");
    assert_eq!(old_page_count(reader), None);
    await_line(node, "cut off, because this node ran short of memory");
}

#[test]
fn the_file_of_a_slow_reader_gives_way_to_the_next_snapshot() {
    let directory = tempfile::tempdir().expect("a directory");
    let Some((cluster, disk)) = on_small_disk(&directory, Plan::of(1)) else {
        return;
    };
    let node = cluster.node(1);
    write_pages(node, 800, "old page");
    let reader = stalled_reader(node);
    wait_until("the file has most pages", || unnamed_bytes(node) > 28 << 20);
    disk.fill(30 << 20);
    await_line(node, "takes space that the log and the next snapshot need");
    assert_eq!(old_page_count(reader), None);
    assert_eq!(text(&node.ask(&["SAVE"])), "OK");

    // Without room for a file, a reader goes on at its own pace.
    let reader = stalled_reader(node);
    await_line(node, "waits for its slow reader");
    assert_eq!(unnamed_bytes(node), 0);
    assert_eq!(old_page_count(reader), Some(800));
}

#[test]
fn a_slow_backup_keeps_a_replaced_snapshot_only_while_the_disk_has_room() {
    let directory = tempfile::tempdir().expect("a directory");
    let Some((cluster, disk)) = on_small_disk(&directory, Plan::of(1)) else {
        return;
    };
    let node = cluster.node(1);
    let save = |version| {
        node.ask(&["SET", "version", version]);
        assert_eq!(text(&node.ask(&["SAVE"])), "OK");
    };
    write_pages(node, 400, "old page");
    save("1");
    let mut reader = node.connect();
    reader.call(&["QUORATE", "BACKUP", "BEGIN"]);
    let mut read = || {
        reader
            .ask(&["QUORATE", "BACKUP", "READ", "0", "10"])
            .expect("a reply")
    };
    save("2");
    assert!(read().as_error().is_none());
    wait_until("only the reader has the file", || {
        (1..30 << 20).contains(&unnamed_bytes(node))
    });
    disk.fill(10 << 20);
    wait_until("the file gives way", || unnamed_bytes(node) == 0);
    assert!(text(&read()).contains("whose space the node needs"));
    save("3");
}
