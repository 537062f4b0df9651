//! The use of keys under the LRU and LFU policies, and the queue of victims.

use crate::support::{Replica, spec_of};
use kv::{KeyEvent, VictimChange, VictimChooser};

/// A string with the value `v`, as DUMP returns it.
const DUMPED: &[u8] = b"\x00\x01v\x0a\x00\x91\x08\xce\xb2\x198\x8a\xce";

fn with_policy(policy: &str) -> Replica {
    let mut replica = Replica::new();
    let line = format!("QUORATE SET maxmemory-policy {policy}");
    assert_eq!(replica.run(&line), "+OK|");
    assert_eq!(replica.store.take_read_report(replica.time_ms), None);
    replica
}

fn number(replica: &mut Replica, line: &str) -> u64 {
    let reply = replica.run(line);
    reply.trim_matches([':', '|']).parse().expect(&reply)
}

fn choose(replica: &Replica, chooser: &mut VictimChooser) -> Option<VictimChange> {
    let store = &replica.store;
    store.choose_victims(chooser, replica.time_ms, 1 << 20)
}

fn apply(replica: &mut Replica, change: &VictimChange) {
    let (spec, args) = (spec_of(&[b"QUORATE", b"SET"]), change.to_args());
    let reply = replica.write_as(spec, &args.each_ref().map(Vec::as_slice));
    assert_eq!(reply, "+OK|");
}

/// Lowers the limit until this number of keys is evicted, and returns them.
fn evict(replica: &mut Replica, count: usize) -> Vec<String> {
    replica.effects.events.clear();
    for _ in 0..count {
        // A shorter number also shrinks the record of the setting.
        let limit = replica.store.data_bytes() - 10;
        replica.run(&format!("QUORATE SET maxmemory {limit}"));
    }
    let events = replica.effects.events.iter();
    let events = events.filter(|(event, ..)| *event == KeyEvent::Evicted);
    events.map(|(.., key)| key.clone()).collect()
}

/// Returns a replica whose keys `k0` to `k9` were written in this order.
fn with_ten_keys(policy: &str) -> Replica {
    let mut replica = with_policy(policy);
    replica.run("QUORATE SET maxmemory 999999");
    for index in 0..10 {
        replica.run(&format!("SET k{index} v EX 9999"));
    }
    replica.advance(1_000);
    replica
}

#[test]
fn reads_and_writes_reset_the_idle_time_and_inspections_do_not() {
    let mut replica = with_policy("allkeys-lru");
    replica.run("SET k 1");
    for (line, is_use) in [
        ("GET k", true),
        ("MGET other k", true),
        ("TOUCH k", true),
        ("INCR k", true),
        ("SET k 1 NX", true),
        ("EXPIRE k 9999", true),
        ("EVAL return(redis.call('get','k')) 0", true),
        ("EXISTS k", false),
        ("TYPE k", false),
        ("TTL k", false),
        ("OBJECT ENCODING k", false),
        ("MEMORY USAGE k", false),
        ("SCAN 0", false),
    ] {
        replica.run("GET k");
        replica.advance(7_000);
        assert!(!replica.run(line).starts_with('-'), "{line}");
        let idle = number(&mut replica, "OBJECT IDLETIME k");
        assert_eq!(idle, if is_use { 0 } else { 7 }, "{line}");
    }
    assert!(replica.run("OBJECT FREQ k").contains("is not selected"));
}

#[test]
fn the_counter_rises_ever_more_slowly_and_decays() {
    let mut replica = with_policy("allkeys-lfu");
    replica.run("SET k 1");
    assert_eq!(number(&mut replica, "OBJECT FREQ k"), 5);
    for seed in 0..1_000 {
        replica.seed = seed;
        replica.run("GET k");
    }
    // The table in redis.conf has 18 for a thousand hits.
    let counter = number(&mut replica, "OBJECT FREQ k");
    assert!((14..=24).contains(&counter), "{counter}");
    replica.advance(3 * 60_000);
    assert_eq!(number(&mut replica, "OBJECT FREQ k"), counter - 3);
    replica.run("QUORATE SET lfu-log-factor 0 lfu-decay-time 0");
    replica.expect(&[("INCR k", ":2|"), ("INCR k", ":3|")]);
    assert_eq!(number(&mut replica, "OBJECT FREQ k"), counter + 2);
    replica.expect(&[
        ("DEL k", ":1|"),
        ("RPUSH k a", ":1|"),
        ("OBJECT FREQ k", ":5|"),
    ]);
    let refusal = replica.run("OBJECT IDLETIME k");
    assert!(refusal.contains("is selected, idle time not tracked"));
}

#[test]
fn restore_takes_the_option_of_the_policy() {
    for (policy, option, question, expected) in [
        ("allkeys-lru", "IDLETIME", "IDLETIME", 100),
        ("allkeys-lru", "FREQ", "IDLETIME", 0),
        ("allkeys-lfu", "FREQ", "FREQ", 100),
        ("allkeys-lfu", "IDLETIME", "FREQ", 5),
        ("noeviction", "IDLETIME", "IDLETIME", 0),
    ] {
        let mut replica = with_policy(policy);
        replica.run_args(&[b"RESTORE", b"k", b"0", DUMPED, option.as_bytes(), b"100"]);
        let answer = number(&mut replica, &format!("OBJECT {question} k"));
        assert_eq!(answer, expected, "{policy} {option}");
    }
}

#[test]
fn a_node_that_has_just_started_calls_no_key_idle() {
    let mut replica = with_ten_keys("allkeys-lru").reloaded();
    replica.advance(60_000);
    replica.store.take_read_report(replica.time_ms);
    replica.advance(2_000);
    assert_eq!(number(&mut replica, "OBJECT IDLETIME k0"), 2);
}

#[test]
fn the_marks_of_many_keys_survive_the_growth_of_the_table() {
    let mut replica = with_policy("allkeys-lru");
    replica.advance(9_000);
    let keys = Vec::from_iter((0..20_000).map(|index| format!("k{index}")));
    let mut write: Vec<&[u8]> = vec![b"MSET"];
    write.extend(keys.iter().flat_map(|key| [key.as_bytes(), b"v"]));
    replica.run_args(&write);
    let is_lost = |key: &&String| number(&mut replica, &format!("OBJECT IDLETIME {key}")) != 0;
    let lost_count = keys.iter().filter(is_lost).count();
    assert!(lost_count <= 20, "{lost_count}");
}

#[test]
fn new_keys_do_not_displace_the_counters_of_hot_keys() {
    let mut replica = with_policy("allkeys-lfu");
    for index in 0..200 {
        replica.run(&format!("SET hot{index} v"));
        replica.run(&format!("GET hot{index}"));
    }
    // A flush of one database leaves its marks in the table, so buckets fill up.
    replica.database = 1;
    for round in 0..10 {
        replica.advance(100);
        let keys = Vec::from_iter((0..500).map(|index| format!("{round}:{index} v")));
        replica.run(&format!("MSET {}", keys.join(" ")));
        replica.run("FLUSHDB");
    }
    replica.database = 0;
    for index in 0..200 {
        assert_eq!(number(&mut replica, &format!("OBJECT FREQ hot{index}")), 6);
    }
}

#[test]
fn victims_go_in_order_unless_they_were_written_or_read_since() {
    for policy in ["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"] {
        let (mut replica, chooser) = (with_ten_keys(policy), &mut VictimChooser::default());
        replica.run("GET k0");
        let (data_bytes, key_count) = (replica.store.data_bytes(), replica.store.total_key_count());
        let change = choose(&replica, chooser).expect("a list");
        apply(&mut replica, &change);
        assert_eq!(replica.store.data_bytes(), data_bytes);
        assert_eq!(replica.store.total_key_count(), key_count);
        replica.expect(&[("SET k2 w KEEPTTL", "+OK|"), ("STRLEN k3", ":1|")]);
        let change = choose(&replica, chooser).expect("a change");
        assert_eq!(change, VictimChange::Spare(vec![2]));
        apply(&mut replica, &change);
        assert_eq!(evict(&mut replica, 1), ["k1"], "{policy}");

        // A replica that knows no use evicts alike, also when the queue is empty.
        let mut other = replica.reloaded();
        assert_eq!(other.store.total_key_count(), key_count - 1);
        let evicted = evict(&mut replica, 5);
        assert_eq!(evicted[..2], ["k4", "k5"], "{policy}");
        assert_eq!((evict(&mut other, 5), evicted.len()), (evicted, 5));
        assert_eq!(other.store.state_hash(), replica.store.state_hash());
    }
}

#[test]
fn a_short_list_holds_cold_keys_from_samples() {
    let mut replica = with_policy("allkeys-lru");
    replica.run("QUORATE SET maxmemory 999999");
    for index in 0..1_000 {
        replica.run(&format!("MSET {{hot}}{index} v cold{index} v"));
    }
    replica.advance(1_000);
    (0..1_000).for_each(|index| _ = replica.run(&format!("GET {{hot}}{index}")));
    let (chooser, bytes_max) = (&mut VictimChooser::default(), 800);
    let change = replica
        .store
        .choose_victims(chooser, replica.time_ms, bytes_max);
    let change = change.expect("a list");
    assert_eq!(change.to_args()[3].len(), 8 + bytes_max);
    apply(&mut replica, &change);
    let evicted = evict(&mut replica, 100);
    let cold = evicted.iter().filter(|key| key.starts_with("cold"));
    assert_eq!(cold.count(), 100, "{evicted:?}");
}

#[test]
fn a_report_carries_reads_to_another_replica_and_any_bytes_are_safe() {
    let (mut reader, mut other) = (with_ten_keys("allkeys-lru"), with_ten_keys("allkeys-lru"));
    reader.run("MGET k1 nosuch");
    let report = reader.store.take_read_report(reader.time_ms);
    other.store.merge_read_report(&report.expect("a read"));
    other.store.merge_read_report(&[0; 25]);
    other.store.merge_read_report(&[0xFF; 25]);
    other.expect(&[("OBJECT IDLETIME k0", ":1|"), ("OBJECT IDLETIME k1", ":0|")]);
    // Every replica runs this read itself.
    reader.run("EVAL return(redis.call('get','k2')) 0");
    assert_eq!(reader.store.take_read_report(reader.time_ms), None);
}

#[test]
fn rare_keys_with_a_time_to_live_are_found_in_any_database() {
    let mut replica = with_policy("volatile-lru");
    replica.run("QUORATE SET maxmemory 999999");
    for index in 0..200 {
        replica.database = index % 3;
        let expiry = if index % 33 == 1 { " EX 9999" } else { "" };
        replica.run(&format!("SET k{index} v{expiry}"));
    }
    let change = choose(&replica, &mut VictimChooser::default()).expect("a list");
    apply(&mut replica, &change);
    assert_eq!(evict(&mut replica, 4), ["k1", "k34", "k67", "k100"]);
}

#[test]
fn another_policy_leaves_no_trace_of_the_victims() {
    let (mut replica, mut other) = (with_ten_keys("allkeys-lru"), with_ten_keys("allkeys-lru"));
    let change = choose(&replica, &mut VictimChooser::default()).expect("a list");
    apply(&mut replica, &change);
    other.advance(0);
    assert_ne!(replica.store.state_hash(), other.store.state_hash());
    for replica in [&mut replica, &mut other] {
        replica.run("QUORATE SET maxmemory-policy allkeys-random");
        apply(replica, &change);
        assert!(!replica.store.notes_use());
    }
    assert_eq!(replica.store.state_hash(), other.store.state_hash());
    assert_eq!(evict(&mut replica, 3).len(), 3);
}
