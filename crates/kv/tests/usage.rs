//! The use of keys under the LRU, LFU and LRM policies, the queue of victims, and the map of hot keys.

use crate::support::{Replica, spec_of};
use kv::{KeyEvent, VictimChange, VictimChooser};

/// A string with the value `v`, as DUMP returns it.
const DUMPED: &[u8] = b"\x00\x01v\x0a\x00\x91\x08\xce\xb2\x198\x8a\xce";

fn with_policy(policy: &str) -> Replica {
    let mut replica = Replica::new();
    let line = format!("QUORATE SET maxmemory-policy {policy}");
    assert_eq!(replica.run(&line), "+OK|");
    assert_eq!(
        replica.store.state().take_read_report(replica.time_ms),
        None
    );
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
    assert_eq!(write_own(replica, &change.to_args()), "+OK|");
}

fn write_own(replica: &mut Replica, args: &[Vec<u8>; 4]) -> String {
    let spec = spec_of(&[b"QUORATE", b"SET"]);
    replica.write_as(spec, &args.each_ref().map(Vec::as_slice))
}

/// Does the leader's work for this time. Returns the bytes that it has written to the log.
fn lead(replica: &mut Replica, chooser: &mut VictimChooser, time_ms: u64) -> usize {
    let mut bytes = 0;
    for _ in 0..time_ms / 50 {
        replica.time_ms += 50;
        let heat = replica.store.survey_heat(chooser, replica.time_ms, 1 << 20);
        let victims = choose(replica, chooser);
        let changes = [heat.map(|it| it.to_args()), victims.map(|it| it.to_args())];
        for args in changes.iter().flatten() {
            assert_eq!(write_own(replica, args), "+OK|");
            bytes += args[3].len();
        }
    }
    bytes
}

/// Runs a line for each number, which takes the place of `#`. Returns the count of the reply 1.
fn for_each(replica: &mut Replica, line: &str, count: usize) -> usize {
    let replies = (0..count).map(|number| replica.run(&line.replace('#', &number.to_string())));
    let replies = replies.inspect(|reply| assert!(!reply.starts_with('-'), "{reply}"));
    replies.filter(|reply| reply == ":1|").count()
}

/// Writes pages of 10 KB, while no leader renews the victims.
fn write_pages(replica: &mut Replica, name: &str, count: usize) {
    let line = format!("SET {name} {} EX 600", "x".repeat(10_000));
    for_each(replica, &line, count);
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
    replica.store.state().take_read_report(replica.time_ms);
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
fn a_key_that_is_read_after_its_draw_stays() {
    let (mut replica, chooser) = (with_policy("allkeys-lru"), &mut VictimChooser::default());
    let keys = Vec::from_iter((0..75_000).map(|index| format!("k{index}")));
    let (oldest, others) = keys.split_at(15_000);
    for keys in [oldest, others] {
        replica.run(&format!("MSET {} v", keys.join(" v ")));
        replica.advance(60_000);
    }
    replica.run(&format!(
        "QUORATE SET maxmemory {}",
        replica.store.data_bytes() + 1_000
    ));
    lead(&mut replica, chooser, 50);
    // Less than half of the list goes in a minute, so the leader only draws ahead.
    replica.advance(60_000);
    write_pages(&mut replica, "page#", 8);
    assert_eq!(lead(&mut replica, chooser, 2_000), 0);
    let touch = format!("TOUCH {}", oldest.join(" "));
    let left_count = number(&mut replica, &touch);
    assert!(left_count < 14_500, "{left_count}");
    lead(&mut replica, chooser, 50);
    write_pages(&mut replica, "later#", 8);
    assert_eq!(number(&mut replica, &touch), left_count);
}

#[test]
fn each_read_of_a_long_list_is_spared_at_once_and_a_swap_renews_it() {
    let (mut replica, chooser) = (with_policy("allkeys-lru"), &mut VictimChooser::default());
    replica.run("QUORATE SET maxmemory 999999");
    for_each(&mut replica, "SET k# v", 1_000);
    lead(&mut replica, chooser, 1_000);
    for index in [499, 0, 250] {
        replica.advance(100);
        replica.run(&format!("GET k{index}"));
        let change = choose(&replica, chooser).expect("a change");
        assert_eq!(change, VictimChange::Spare(vec![index]));
        apply(&mut replica, &change);
    }
    replica.run("SWAPDB 0 1");
    replica.advance(100);
    assert!(matches!(
        choose(&replica, chooser),
        Some(VictimChange::Replace(_))
    ));
}

#[test]
fn the_long_list_of_a_burst_shrinks_after_it() {
    let (mut replica, chooser) = (with_policy("allkeys-lru"), &mut VictimChooser::default());
    let keys = Vec::from_iter((0..60_000).map(|index| format!("k{index}")));
    replica.run(&format!("MSET {} v", keys.join(" v ")));
    replica.advance(60_000);
    let limit = replica.store.data_bytes();
    replica.run(&format!("QUORATE SET maxmemory {limit}"));
    let mut next_count = |replica: &mut Replica| {
        let change = choose(replica, chooser).expect("a list");
        apply(replica, &change);
        (change.to_args()[3].len() - 8) / 8
    };
    assert_eq!(next_count(&mut replica), 4_096);
    write_pages(&mut replica, "page#", 30);
    replica.advance(50);
    assert!(next_count(&mut replica) > 8_192);
    replica.advance(5_000);
    assert_eq!(next_count(&mut replica), 4_096);
}

#[test]
fn a_report_carries_reads_to_another_replica_and_any_bytes_are_safe() {
    let (mut reader, mut other) = (with_ten_keys("allkeys-lru"), with_ten_keys("allkeys-lru"));
    reader.run("MGET k1 nosuch");
    let report = reader.store.state().take_read_report(reader.time_ms);
    other
        .store
        .state()
        .merge_read_report(&report.expect("a read"));
    other.store.state().merge_read_report(&[0; 25]);
    other.store.state().merge_read_report(&[0xFF; 25]);
    other.expect(&[("OBJECT IDLETIME k0", ":1|"), ("OBJECT IDLETIME k1", ":0|")]);
    // Every replica runs this read itself.
    reader.run("EVAL return(redis.call('get','k2')) 0");
    assert_eq!(reader.store.state().take_read_report(reader.time_ms), None);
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
        assert!(!replica.store.state().notes_use());
    }
    assert_eq!(replica.store.state_hash(), other.store.state_hash());
    assert_eq!(evict(&mut replica, 3).len(), 3);
}

#[test]
fn a_burst_evicts_no_key_in_use_on_any_replica() {
    // The counts of old pages, of keys in use, and of keys without a time to live.
    let cases = [(80, 20, 0), (0, 20, 0), (80, 400, 0), (80, 20, 1_000)];
    for policy in ["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"] {
        let cases = cases.iter();
        for case in cases.filter(|it| it.2 == 0 || policy.starts_with("volatile")) {
            let (mut replica, chooser) = (with_policy(policy), &mut VictimChooser::default());
            replica.run("QUORATE SET maxmemory 1000000 lfu-log-factor 0");
            for_each(&mut replica, "SET hot# v EX 9999", case.1);
            for_each(&mut replica, "SET lasting# v", case.2);
            write_pages(&mut replica, "old#", case.0);
            lead(&mut replica, chooser, 1_000);
            for _ in 0..2 {
                for_each(&mut replica, "STRLEN hot#", case.1);
            }
            lead(&mut replica, chooser, 200);
            // This replica has no marks, and reads the map from a snapshot.
            let mut other = replica.reloaded();
            for replica in [&mut replica, &mut other] {
                write_pages(replica, "new#", 300);
                let counts = [("hot", case.1), ("lasting", case.2), ("new29", 10)];
                for (name, count) in counts {
                    let found = for_each(replica, &format!("EXISTS {name}#"), count);
                    assert_eq!(found, count, "{policy} {case:?} {name}");
                }
                assert!(replica.store.data_bytes() <= 1_000_000);
            }
            assert_eq!(replica.store.state_hash(), other.store.state_hash());
        }
    }
}

#[test]
fn a_snapshot_within_a_burst_keeps_the_next_samples() {
    let mut replica = with_policy("allkeys-lrm");
    replica.run("QUORATE SET maxmemory 1000000");
    write_pages(&mut replica, "old#", 110);
    let mut other = replica.reloaded();
    for replica in [&mut replica, &mut other] {
        write_pages(replica, "new#", 20);
        let key_count = replica.store.key_count(0);
        let total = replica.store.total_key_count();
        replica.run("QUORATE SET maxmemory-policy noeviction");
        let counts = (replica.store.key_count(0), replica.store.total_key_count());
        assert_eq!(counts, (key_count, total));
    }
    assert_eq!(replica.store.state_hash(), other.store.state_hash());
}

/// A shard owns only some slots, and a hash tag puts many keys into one.
#[test]
fn a_burst_evicts_no_key_in_use_where_few_slots_have_keys() {
    let tags = (0..).map(|number| format!("{{{number}}}"));
    let tags = tags.filter(|tag| kv::key_slot(tag.as_bytes()) < 160);
    let spread = Vec::from_iter(tags.take(300));
    let tagged = vec!["{hot}".to_owned(); 300];
    for (policy, hot_tags) in [("allkeys-lru", &spread), ("allkeys-lfu", &tagged)] {
        let (mut replica, chooser) = (with_policy(policy), &mut VictimChooser::default());
        replica.run("QUORATE SET maxmemory 300000 lfu-log-factor 0");
        let hot = (0..).zip(hot_tags).map(|(at, tag)| format!("{tag}hot{at}"));
        let hot = Vec::from_iter(hot);
        replica.run(&format!("MSET {} v", hot.join(" v ")));
        let touch = format!("TOUCH {}", hot.join(" "));
        (0..2).for_each(|_| _ = replica.run(&touch));
        lead(&mut replica, chooser, 200);
        let page = "x".repeat(2_000);
        for tag in &spread {
            assert_eq!(replica.run(&format!("SET {tag}page {page}")), "+OK|");
        }
        assert_eq!(replica.run(&touch), ":300|", "{policy}");
        assert!(replica.store.data_bytes() <= 300_000);
    }
}

#[test]
fn a_burst_evicts_no_key_that_is_in_use_by_writes() {
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        let (mut replica, chooser) = (with_policy(policy), &mut VictimChooser::default());
        replica.run("QUORATE SET maxmemory 300000");
        for _ in 0..3 {
            for_each(&mut replica, "INCR hot#", 20);
            lead(&mut replica, chooser, 100);
        }
        write_pages(&mut replica, "new#", 100);
        assert_eq!(for_each(&mut replica, "EXISTS hot#", 20), 20, "{policy}");
    }
}

#[test]
fn under_lru_a_burst_displaces_keys_whose_use_has_ended() {
    let (mut replica, chooser) = (with_policy("allkeys-lru"), &mut VictimChooser::default());
    replica.run("QUORATE SET maxmemory 1000000");
    write_pages(&mut replica, "old#", 95);
    for_each(&mut replica, "STRLEN old#", 95);
    lead(&mut replica, chooser, 61_000);
    write_pages(&mut replica, "new#", 80);
    assert_eq!(for_each(&mut replica, "EXISTS new#", 80), 80);
}

#[test]
fn a_write_does_not_evict_its_own_key_although_all_others_are_hotter() {
    let (mut replica, chooser) = (with_ten_keys("allkeys-lfu"), &mut VictimChooser::default());
    replica.run("QUORATE SET lfu-log-factor 0");
    (0..2).for_each(|_| _ = for_each(&mut replica, "STRLEN k#", 10));
    lead(&mut replica, chooser, 100);
    assert_eq!(evict(&mut replica, 1), ["k0"]);
    for_each(&mut replica, "SET n# v EX 9999", 5);
    assert_eq!(replica.run("EXISTS n4"), ":1|");
    // The first new key has displaced a hot one. Each later one has displaced the one before it.
    assert_eq!(for_each(&mut replica, "EXISTS k#", 10), 8);
}

#[test]
fn the_map_is_not_counted_and_goes_with_the_policy() {
    let (mut replica, chooser) = (with_ten_keys("allkeys-lfu"), &mut VictimChooser::default());
    let counts = |it: &Replica| (it.store.data_bytes(), it.store.total_key_count());
    let (mut other, before) = (replica.reloaded(), counts(&replica));
    for_each(&mut replica, "STRLEN k#", 10);
    assert!(lead(&mut replica, chooser, 100) > 0);
    assert_eq!([counts(&replica), counts(&replica.reloaded())], [before; 2]);
    // All keys are in use, so the list stays empty.
    assert_eq!(lead(&mut replica, chooser, 5_000), 0);
    other.index = replica.index;
    other.time_ms = replica.time_ms;
    for replica in [&mut replica, &mut other] {
        replica.run("QUORATE SET maxmemory-policy allkeys-lrm");
    }
    assert_eq!(replica.store.state_hash(), other.store.state_hash());
}

#[test]
fn many_keys_in_use_add_at_most_32_kb_a_second_to_the_log() {
    let (mut replica, chooser) = (with_policy("allkeys-lfu"), &mut VictimChooser::default());
    replica.run("QUORATE SET maxmemory 50000000");
    let keys = Vec::from_iter((0..40_000).map(|index| format!("k{index}")));
    replica.run(&format!("MSET {} v", keys.join(" v ")));
    replica.run(&format!("TOUCH {}", keys.join(" ")));
    let mut bytes = [0; 3];
    for tick in 0..60 {
        let now_ms = replica.time_ms + tick * 50;
        if let Some(change) = replica.store.survey_heat(chooser, now_ms, 1 << 20) {
            bytes[tick as usize / 20] += change.to_args()[3].len();
            write_own(&mut replica, &change.to_args());
        }
    }
    // The pause that pays for a step follows it.
    assert!(bytes[0] < 32_000 + 8_500 && bytes[2] == 0, "{bytes:?}");
    assert!(bytes[0] + bytes[1] > 39_000, "{bytes:?}");
}

#[test]
fn level_5_has_no_map_and_no_lrm_and_evicts_random_keys() {
    let (mut replica, chooser) = (with_ten_keys("allkeys-lfu"), &mut VictimChooser::default());
    for_each(&mut replica, "STRLEN k#", 10);
    let change = replica.store.survey_heat(chooser, replica.time_ms, 1 << 20);
    replica.store.set_feature_level(5);
    let reply = write_own(&mut replica, &change.expect("a map").to_args());
    assert!(reply.starts_with("-ERR Unknown option"), "{reply}");
    let reply = replica.run("QUORATE SET maxmemory-policy volatile-lrm");
    assert!(reply.ends_with("needs feature level 6, this cluster runs at 5|"));
    let mut random = with_ten_keys("allkeys-random");
    random.store.set_feature_level(5);
    random.index = replica.index;
    assert_eq!(evict(&mut replica, 5), evict(&mut random, 5));
}

#[test]
fn lrm_evicts_in_the_order_of_writes_and_ignores_reads() {
    for (policy, first) in [("allkeys-lrm", "k0"), ("volatile-lrm", "k1")] {
        let mut replica = with_policy(policy);
        replica.run("QUORATE SET maxmemory 999999");
        replica.run("SET k0 vvvvvvvvvv");
        (1..10).for_each(|index| _ = replica.run(&format!("SET k{index} v EX 9999")));
        lead(&mut replica, &mut VictimChooser::default(), 100);
        replica.expect(&[("APPEND k2 w", ":2|"), ("EXPIRE k3 999", ":1|")]);
        replica.expect(&[("TOUCH k0 k1 k4", ":3|"), ("SET k4 w NX", "$-1|")]);
        assert!(!replica.store.state().notes_use());
        // A snapshot keeps the policy and the order. The last victims come from samples.
        let mut other = replica.reloaded();
        let order = ["k0", "k1", "k4", "k5", "k6", "k7", "k8", "k9", "k2"];
        let order = Vec::from_iter(order.into_iter().skip_while(|key| *key != first));
        for replica in [&mut replica, &mut other] {
            assert_eq!(evict(replica, 5), order[..5], "{policy}");
        }
        assert_eq!(replica.store.state_hash(), other.store.state_hash());
    }
}

#[test]
fn under_lrm_only_a_change_resets_the_idle_time() {
    let mut replica = with_policy("allkeys-lrm");
    for (line, is_change) in [
        ("INCR k", true),
        ("EXPIRE k 9999", true),
        ("GET k", false),
        ("TOUCH k", false),
        ("SET k 1 NX", false),
    ] {
        replica.run("SET k 1");
        replica.advance(7_000);
        replica.run(line);
        let idle = number(&mut replica, "OBJECT IDLETIME k");
        assert_eq!(idle, if is_change { 0 } else { 7 }, "{line}");
    }
    assert!(replica.run("OBJECT FREQ k").contains("is not selected"));
}
