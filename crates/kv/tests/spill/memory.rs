//! Work on all data needs only a small part of it in memory.

use kv::export::KeyReader;
use kv_testing::execution::{Mode, execute_with};

use super::node::{Node, export, numbered, request};
use crate::allocations::Meter;

const COUNT: usize = 2_400;
const BYTES: usize = 8_000;

/// Returns a node with the data of a command on its disk. The texts compress so well that the disk takes little memory.
fn filled(line: &str) -> Node {
    let mut node = Node::new(4 << 10);
    let script = format!("EVAL local^x=('x'):rep({BYTES})for^i=#00,#99^do^redis.call({line})end 0");
    for number in 1..=COUNT / 100 {
        node.run(&numbered(&script, number, 6));
    }
    node.cool();
    node
}

#[track_caller]
fn assert_small<T>(work: impl FnOnce() -> T) {
    let meter = Meter::start();
    work();
    let peak_bytes = meter.peak_bytes() as usize;
    assert!(peak_bytes < COUNT * BYTES / 4, "{peak_bytes} bytes");
}

#[test]
fn snapshots_loads_and_exports_hold_little() {
    for line in ["'rpush','k',i..x", "'xadd','k',i,'f',i..x", "'set',i,i..x"] {
        println!("{line}");
        let mut node = filled(line);
        let hash = node.store().rolling_hash();
        assert_small(|| {
            let mut reader = KeyReader::new(node.spill.clone());
            for block in node.store().freeze().blocks().map(Result::unwrap) {
                node.disk.serve(&node.spill);
                reader.block(&block).expect("our own block");
            }
        });
        assert_small(|| node.reload());
        assert_eq!(node.store().rolling_hash(), hash);
        // Compression alone would pass the check above.
        assert!(node.disk_bytes() > 0);
        let mut file_bytes = 0;
        assert_small(|| export(node.store(), |piece| file_bytes += piece.len()));
        assert!(file_bytes > COUNT * BYTES);
    }
}

#[test]
fn a_search_of_a_list_holds_little() {
    let mut node = filled("'rpush','k',i..x");
    node.replica.steps_per_turn = 10_000;
    for line in ["LPOS k none", "LREM k -1 none"] {
        assert_small(|| node.run(line));
        assert_eq!(node.disk.take_counts().1, 0, "{line}");
    }
}

#[test]
fn a_command_that_needs_more_than_the_free_memory_is_refused() {
    let assert_refused = |node: &mut Node, line: &str| {
        node.replica.set_room(4 << 20);
        let done = node
            .disk
            .execute(&mut node.replica, &request(line), Mode::Alone);
        let refusal = done
            .stop
            .unwrap_or_else(|| String::from_utf8_lossy(&done.reply).into());
        assert!(refusal.contains("the free memory"), "{refusal:.200}");
    };
    let mut node = filled("'rpush','k',i..x");
    for line in ["SORT k ALPHA LIMIT 0 1", "SORT_RO k ALPHA LIMIT 0 1"] {
        assert_small(|| assert_refused(&mut node, line));
    }
    let keys = String::from_iter((100..100 + COUNT).map(|it| format!(" {it}")));
    assert_refused(&mut filled("'set',i,i..x"), &format!("BITOP OR all{keys}"));
}

#[test]
fn replies_that_exceed_one_fetch_do_not_stall() {
    for (fill, lines) in [
        (
            "'rpush','k',i..x",
            ["LRANGE k 0 1199", "BLMPOP 0 1 k RIGHT COUNT 1200"],
        ),
        (
            "'xadd','k',i,'f',i..x",
            ["XREVRANGE k + - COUNT 1200", "XINFO STREAM k FULL COUNT 0"],
        ),
    ] {
        let mut node = filled(fill);
        for line in lines {
            let done = node
                .disk
                .execute(&mut node.replica, &request(line), Mode::Alone);
            assert!(done.reply.len() > 1_200 * BYTES, "{line}");
            assert_eq!(node.disk.take_counts().1, 0, "{line}");
        }
    }
}

#[test]
fn a_long_list_of_pending_entries_does_not_stall() {
    let mut node = filled("'xadd','k',i,'f',i..x");
    node.run("XGROUP CREATE k g 0");
    for _ in 0..3 {
        node.run("XREADGROUP GROUP g c COUNT 500 STREAMS k >");
    }
    node.run("XDEL k 150 151");
    for line in [
        "XREADGROUP GROUP g c STREAMS k 0",
        "XAUTOCLAIM k g d 0 0 COUNT 2000 JUSTID",
    ] {
        assert!(node.run(line).contains("|1599-0|"), "{line}");
        assert_eq!(node.disk.take_counts().1, 0, "{line}");
    }
}

#[test]
fn the_changes_of_a_claim_leave_no_bale_open() {
    let mut node = Node::new(0);
    node.run("XGROUP CREATE k g 0 MKSTREAM");
    node.fill("XADD k # f @", 100, 1_900);
    node.run("XREADGROUP GROUP g c STREAMS k >");
    node.replica.store.state_mut().changes.set_recording(true);
    node.run("XAUTOCLAIM k g d 0 0 JUSTID");
    node.cool();
    assert_eq!(node.spill.figures().memory_bytes, 0);
}

#[test]
fn a_script_opens_few_bales_in_a_turn_although_none_needs_the_disk() {
    let mut node = Node::new(4 << 10);
    node.run("EVAL for^i=1,100^do^redis.call('set',i,('x'):rep(200000))end 0");
    node.run("DBSIZE");
    // Nothing writes the bales, so all stay in memory.
    for _ in 0..500 {
        node.replica.store.set_spare_memory(i64::MIN / 2);
        node.replica.store.step_spilling(false);
    }
    assert_eq!((node.store().loose_bytes(), node.disk_bytes()), (0, 0));
    node.replica.steps_per_turn = 10_000;
    let script = request("EVAL for^i=1,100^do^redis.call('setrange',i,0,'y')end 0");
    let mut peak_bytes = 0;
    execute_with(&mut node.replica, &script, Mode::Alone, true, &mut |turn| {
        let meter = Meter::start();
        turn();
        peak_bytes = peak_bytes.max(meter.peak_bytes());
    });
    assert_eq!(node.store().baled_bytes(), 0);
    assert!(peak_bytes < 4_000_000, "{peak_bytes} bytes");
}
