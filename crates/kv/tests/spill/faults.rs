//! The life of pages, and disks that are full or lose data.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::node::{Node, Stopped, export, text};

fn filled() -> Node {
    let mut node = Node::new(0);
    for line in ["SET k# @", "RPUSH list @", "XADD stream # f @"] {
        node.fill(line, 20, 1_000);
    }
    node
}

/// Returns the reason for which the disk ends the node during some work.
#[track_caller]
fn stop_of<T>(work: impl FnOnce() -> T) -> String {
    let payload = catch_unwind(AssertUnwindSafe(work)).err();
    let stopped = payload.expect("the node goes on").downcast::<Stopped>();
    stopped.expect("another panic").0
}

#[test]
fn pages_stay_under_a_frozen_view_and_go_with_it() {
    let mut node = filled();
    let blocks = Vec::from_iter(node.store().freeze().blocks());
    node.cool();
    let (frozen, disk_bytes) = (node.store().freeze(), node.disk_bytes());
    node.run("FLUSHALL");
    node.cool();
    assert_eq!(node.disk_bytes(), disk_bytes);
    node.fill("RPUSH other @", 20, 1_500);
    node.cool();
    assert!(disk_bytes > 0 && node.disk_bytes() > disk_bytes);
    assert!(frozen.blocks().eq(blocks));

    node.run("LINDEX other 9");
    node.run("FLUSHALL");
    while node.replica.store.tidy() {}
    node.step(0);
    assert_eq!(
        (node.disk_bytes(), node.spill.figures().memory_bytes),
        (0, 0)
    );
    assert!(node.disk.files().blocks.is_empty());
}

#[test]
fn a_flipped_bit_stops_the_node() {
    let damaged = || {
        let mut node = filled();
        node.cool();
        for block in node.disk.files().blocks.values_mut() {
            // The last bytes are literals, so the block still decompresses.
            let at = block.len() - 2;
            block[at] ^= 1;
        }
        node
    };
    for line in [
        "GET k1",
        "LINDEX list 9",
        "XDEL stream 9",
        "EVAL pcall(redis.pcall,'get','k1') 0",
        // These two read the disk themselves.
        "EVAL redis.call('sadd','s',1)pcall(redis.pcall,'sort','s','get','k*') 0",
        "EVAL xpcall(error,function()pcall(redis.pcall,'get','k1')end) 0",
    ] {
        assert_eq!(stop_of(|| damaged().run(line)), "its checksum is wrong");
    }
    let node = damaged();
    stop_of(|| node.store().freeze().blocks().count());
    stop_of(|| export(node.store(), |_| ()));
}

#[test]
fn a_lost_write_does_not_show_the_previous_bale() {
    let mut node = filled();
    node.cool();
    for (key, number) in [("k", 1), ("k", 2), ("beyond", 3)] {
        node.run(&format!("SET {key} {}", text(number, 1_000)));
        node.cool();
        node.disk.files().loses_writes = true;
    }
    assert_eq!(stop_of(|| node.run("GET k")), "its checksum is wrong");
    assert_eq!(stop_of(|| node.run("GET beyond")), "it is missing");
}

#[test]
fn a_full_disk_loses_nothing_and_takes_the_bales_later() {
    let mut node = filled();
    let hash = node.store().state_hash();
    for is_full in [true, false] {
        node.disk.files().is_full = is_full;
        (0..5).for_each(|_| node.step(-1 << 30));
        node.cool();
        assert_eq!(node.disk_bytes() == 0, is_full);
        assert_eq!(node.spill.figures().memory_bytes > 0, is_full);
        assert_eq!(node.store().state_hash(), hash);
    }
}
