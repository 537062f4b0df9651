//! Counts the reads of commands, and follows data on its way to the disk and back.

use super::node::{Node, TURNS_MAX, numbered, text};

/// The cache then holds 1 MiB, which is more than one consumer reads ahead.
const END_BYTES: usize = 32 << 10;

const SHORT: i64 = -1 << 30;
const PLENTY: i64 = 1 << 30;

#[test]
fn keys_are_listed_replaced_and_removed_without_a_read() {
    let mut node = Node::new(0);
    node.fill("SET s# @", 40, 1_000);
    node.fill("HSET h# f @", 10, 1_000);
    node.fill("RPUSH list @", 20, 1_000);
    node.fill("XADD stream # f @", 20, 1_000);
    node.cool();
    assert!(node.store().spilled_bytes() > 90_000);
    let lines = "EXPIRE s1 1;PEXPIRE h1 1;TTL s1;EXPIRE s2 9;PERSIST s2;TYPE h2;EXISTS s3 h3;KEYS *;\
        SCAN 0 COUNT 99 TYPE hash;RANDOMKEY;MEMORY USAGE s4;SET s5 a;SET s6 a XX;SET s7 a NX;SETNX s7 a;\
        SETEX s8 9 a;MSET s9 a h4 a;LLEN list;XLEN stream;DEL s10 h5 list;UNLINK s11 stream;\
        EVAL redis.call('del','s12') 0";
    for line in lines.split(';') {
        node.run(line);
        assert_eq!(node.disk.take_counts(), (0, 0), "{line}");
    }
    node.replica.advance(2_000);
    assert_eq!(node.store().key_count(0), 44);
    node.run("QUORATE SET maxmemory 20000 maxmemory-policy allkeys-random");
    (0..10).for_each(|_| node.replica.advance(1));
    assert!(node.store().key_count(0) < 30);
    assert_eq!(node.disk.take_counts(), (0, 0));
}

#[test]
fn producers_read_nothing_and_consumers_read_each_bale_once() {
    for (push, pop) in [
        ("LPUSH k @", "RPOP k"),
        ("RPUSH k @", "LPOP k"),
        ("XADD k # f @", "XREAD COUNT 1 STREAMS k ?"),
        ("XADD k # f @", "XREADGROUP GROUP g c COUNT 1 STREAMS k >"),
    ] {
        let mut node = Node::new(END_BYTES);
        for number in 1..=800 {
            node.run(&numbered(push, number, 1_900));
            node.step(SHORT);
            node.replica.store.spill_if_short();
        }
        assert_eq!(node.disk.take_counts(), (0, 0), "{push}");
        let bale_count = node.disk.files().blocks.len();
        assert!(bale_count > 20);
        if pop.contains("GROUP") {
            node.run("XGROUP CREATE k g 0");
        }
        for number in 0..800 {
            let reply = node.run(&pop.replace('?', &number.to_string()));
            assert!(reply.contains(&text(number + 1, 7)), "{pop}: {number}");
        }
        assert_eq!(node.disk.take_counts(), (bale_count, 0), "{pop}");
        assert!(node.spill.figures().wait_count <= 1, "{pop} reads ahead");
    }
}

#[test]
fn consumers_that_displace_each_other_from_the_cache_do_not_read_ahead_at_every_command() {
    for (push, pop) in [
        ("RPUSH k? @", "LPOP k?"),
        ("XADD k? # f @", "XREAD COUNT 1 STREAMS k? #"),
    ] {
        let (mut node, keys) = (Node::new(END_BYTES), ["a", "b", "c"]);
        for key in keys {
            node.fill(&push.replace('?', key), 400, 1_900);
        }
        node.cool();
        for number in 1..=60 {
            for key in keys {
                node.run(&numbered(&pop.replace('?', key), number, 6));
            }
        }
        let (read_count, stall_count) = node.disk.take_counts();
        assert!((3..90).contains(&read_count), "{pop}: {read_count}");
        assert_eq!(stall_count, 0);
    }
}

#[test]
fn only_an_awaited_read_wakes_the_reactor() {
    let mut node = Node::new(0);
    node.fill("SET k# @", 100, 10_000);
    node.cool();
    for _ in node.store().freeze().blocks() {
        node.disk.serve(&node.spill);
    }
    assert!(node.disk.take_counts().0 >= 100);
    assert_eq!(node.disk.files().wake_count, 0);
    node.run("GET k1");
    assert_eq!(node.disk.files().wake_count, 1);
}

#[test]
fn a_snapshot_reads_each_bale_once_although_their_values_are_interleaved() {
    let mut node = Node::new(0);
    // Each sweep finds a few new values in each segment.
    for round in 0..100 {
        node.fill(&format!("SET k{round}:# @"), 24, 1_000);
        node.cool();
    }
    let bale_count = node.disk.files().blocks.len();
    for _ in node.store().freeze().blocks() {
        node.disk.serve(&node.spill);
    }
    let (read_count, stall_count) = node.disk.take_counts();
    // A split can divide the values of a bale between distant segments.
    assert!(
        read_count <= bale_count / 4 * 5,
        "{read_count} reads of {bale_count} bales"
    );
    // Only the first block cannot be read ahead.
    assert!(stall_count <= 64, "{stall_count}");
}

#[test]
fn a_sweep_frees_the_old_values_that_a_running_snapshot_has_written() {
    let (mut node, name) = (Node::new(0), "k".repeat(300));
    node.fill(&format!("SET {name}# @"), 3_000, 1_000);
    node.cool();
    let before = node.disk_bytes();
    let mut blocks = node.store().freeze().blocks();
    node.fill(&format!("SET {name}# short"), 3_000, 6);
    while blocks.keys_left() > 100 {
        blocks.next();
    }
    assert_eq!(node.disk_bytes(), before);
    node.fill("SET loose @", 1, 1_000);
    (0..20).for_each(|_| node.step(SHORT));
    let after = node.disk_bytes();
    assert!(after < before / 2, "{after} of {before}");
}

#[test]
fn a_trim_that_waits_for_a_slow_group_reads_nothing() {
    let mut node = Node::new(END_BYTES);
    node.run("XGROUP CREATE k g 0 MKSTREAM");
    node.fill("XADD k # f @", 200, 1_900);
    node.cool();
    assert!(node.disk_bytes() > 0);
    node.run("XADD k MAXLEN 5 ACKED * f v");
    assert_eq!(node.disk.take_counts(), (0, 0));
}

#[test]
fn a_hot_key_stays_in_memory_and_a_cold_one_returns_when_it_gets_hot() {
    let mut node = Node::new(0);
    node.fill("SET k# @", 50, 1_000);
    for _ in 0..10 {
        node.run("GET k1");
        node.step(SHORT);
    }
    assert_eq!(node.store().spilled_bytes(), 49_000);
    assert_eq!(node.disk.take_counts(), (0, 0));
    for (read_count, baled_bytes) in [(1, 49_000), (8, 48_000)] {
        for _ in 0..read_count {
            node.run("GET k2");
            node.step(PLENTY);
        }
        assert_eq!(node.store().baled_bytes(), baled_bytes);
    }
}

#[test]
fn spill_no_brings_everything_back_even_without_a_cache() {
    let mut node = Node::new(0);
    for line in ["SET k# @", "RPUSH list @", "XADD stream # f @"] {
        node.fill(line, 100, 1_900);
    }
    let digest = node.run("DEBUG DIGEST");
    node.cool();
    node.run("QUORATE SET spill no");
    node.step(SHORT);
    assert!(node.store().spilled_bytes() >= 300 * 1_900);
    assert!((0..TURNS_MAX).any(|_| {
        node.step(PLENTY);
        !node.store().uses_bales()
    }));
    assert_eq!(node.disk.take_counts().1, 0);
    assert_eq!(
        (node.disk_bytes(), node.spill.figures().memory_bytes),
        (0, 0)
    );
    assert_eq!(node.run("DEBUG DIGEST"), digest);
}
