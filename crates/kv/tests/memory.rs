//! The memory limit: the count, refusals and eviction.

use crate::support::Replica;
use kv::{EVICT_PER_ENTRY_MAX, KeyEvent, MemoryRoom, Relief};

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.|";

fn limit(replica: &mut Replica, bytes: u64, policy: &str) {
    let line = format!("QUORATE SET maxmemory {bytes} maxmemory-policy {policy}");
    assert_eq!(replica.run(&line), "+OK|");
}

/// Writes a room to the log as the leader does. Returns the reply.
fn report_room(replica: &mut Replica, bytes: u64) -> String {
    let data_bytes = replica.store.data_bytes();
    let args = MemoryRoom { bytes, data_bytes }.to_args();
    let spec = crate::support::spec_of(&[b"QUORATE", b"SET"]);
    replica.write_as(spec, &args.each_ref().map(Vec::as_slice))
}

fn evicted(replica: &Replica) -> Vec<&str> {
    let events = replica.effects.events.iter();
    let events = events.filter(|(event, ..)| *event == KeyEvent::Evicted);
    events.map(|(.., key)| key.as_str()).collect()
}

/// These numbers decide which writes succeed. They may change only with a new feature level.
#[test]
fn the_formula_is_fixed() {
    let lines = [
        "SET k value",
        "SET k value EX 9",
        "RPUSH k a bc",
        "SADD k 1 2",
        "HSET k f v",
        "ZADD k 1 m",
        "XADD k 1-1 f v",
        "XGROUP CREATE k g 0 MKSTREAM",
        "HSETEX k EX 9 FIELDS 1 f v",
        &format!("ZADD k 1 {}", "m".repeat(65)),
        "BLPOP a b 0",
    ];
    let counts = |level| {
        lines.map(|line| {
            let mut replica = Replica::new();
            replica.store.set_feature_level(level);
            replica.run(line);
            replica.store.data_bytes()
        })
    };
    assert_eq!(
        counts(4),
        [86, 135, 118, 129, 117, 123, 281, 289, 137, 265, 149]
    );
    assert_eq!(
        counts(5),
        [86, 135, 118, 129, 117, 123, 313, 673, 314, 329, 663]
    );
}

#[test]
fn the_count_survives_a_snapshot_while_collections_grow_and_shrink() {
    let grow = [
        "APPEND string #",
        "RPUSH list element-of-a-long-list-#",
        "SADD set #",
        "HSET hash f# v",
        "HEXPIRE hash 100 FIELDS 1 f#",
        "ZADD zset # m#",
        "XADD stream #-1 f# v",
        "XREADGROUP GROUP g c# STREAMS stream >",
    ];
    let shrink = [
        "LPOP list",
        "SREM set #",
        "HDEL hash f#",
        "ZREM zset m#",
        "XACK stream g #-1",
        "XDEL stream #-1",
    ];
    let mut replica = Replica::new();
    replica.run("XGROUP CREATE stream g 0 MKSTREAM");
    for lines in [&grow[..], &shrink] {
        for number in 0..700 {
            for line in lines {
                let reply = replica.run(&line.replace('#', &number.to_string()));
                assert!(!reply.starts_with('-'), "{line}: {reply}");
            }
            if number % 49 == 0 {
                assert_eq!(
                    replica.reloaded().store.data_bytes(),
                    replica.store.data_bytes()
                );
            }
        }
    }
    replica.run("DEL string stream");
    assert_eq!(replica.store.data_bytes(), 0);
}

#[test]
fn a_full_store_refuses_growth_and_lets_clients_make_room() {
    let mut replica = Replica::new();
    limit(&mut replica, 1_000, "noeviction");
    replica.expect(&[
        ("SETRANGE big 999 x", ":1000|"),
        ("SET k v", OOM),
        ("RPUSH k v", OOM),
        ("EXISTS k big", ":1|"),
        ("EXPIRE big 100", ":1|"),
        ("DEL big", ":1|"),
        ("SET k v", "+OK|"),
    ]);
    let refusal = replica.run("QUORATE SET maxmemory-policy allkeys-fifo");
    assert!(refusal.contains("allkeys-random, volatile-lru, allkeys-lru"));
}

#[test]
fn a_script_is_refused_before_its_first_write_or_not_at_all() {
    let mut replica = Replica::new();
    limit(&mut replica, 1, "noeviction");
    for (script, start) in [
        ("return redis.call('set', 'k', 1)", "-OOM"),
        ("return redis.call('exists', 'k')", ":0"),
        (
            "redis.call('del', 'k') return redis.call('incr', 'k')",
            ":1",
        ),
        ("#!lua\nreturn 1", "-OOM"),
        ("#!lua flags=no-writes\nreturn 1", ":1"),
        (
            "#!lua flags=allow-oom\nreturn redis.call('incr', 'k')",
            ":2",
        ),
        ("return redis.call('incr', 'k')", "-OOM"),
    ] {
        let reply = replica.run_args(&[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.starts_with(start), "{script}: {reply}");
    }
    limit(&mut replica, 5_000, "allkeys-random");
    replica.steps_per_turn = 100;
    let script = b"for i = 1, 200 do redis.call('set', i, i) end return redis.call('dbsize')";
    assert_eq!(replica.run_args(&[b"EVAL", script, b"0"]), ":201|");
    assert!(!replica.store.is_full());
}

#[test]
fn volatile_policies_evict_only_keys_with_a_time_to_live() {
    for policy in ["volatile-ttl", "volatile-random"] {
        let mut replica = Replica::new();
        for line in [
            "SET b 1 EX 20",
            "SET a 1 EX 10",
            "SET kept 1",
            "HSET h f v",
            "HEXPIRE h 5 FIELDS 1 f",
        ] {
            replica.run(line);
        }
        limit(&mut replica, 1, policy);
        replica.expect(&[
            ("EXISTS kept h", ":2|"),
            ("EXISTS a b", ":0|"),
            ("SET k v", OOM),
        ]);
        assert!(policy != "volatile-ttl" || evicted(&replica) == ["a", "b"]);
        assert_eq!(replica.store.stats().evicted_keys, 2);
        assert!(!replica.store.state().needs_eviction());
    }
}

#[test]
fn a_replica_from_a_snapshot_evicts_the_same_keys_and_a_large_batch_is_not_refused() {
    let fill = |replica: &mut Replica, numbers: std::ops::Range<u32>| {
        replica.begin_entry();
        for number in numbers {
            replica.database = (number % 2) as u8;
            let key = number.to_string();
            let reply = replica.run_in_entry(&[b"SETEX", key.as_bytes(), b"99", b"v"]);
            assert_eq!(reply, "+OK|");
        }
    };
    for policy in ["volatile-ttl", "volatile-random", "allkeys-random"] {
        let mut first = Replica::new();
        limit(&mut first, 400_000, policy);
        fill(&mut first, 0..3_000);
        let mut second = first.reloaded();
        fill(&mut first, 3_000..5_000);
        fill(&mut second, 3_000..5_000);
        assert_eq!(first.store.state_hash(), second.store.state_hash());
        assert!((399_000..=400_000).contains(&second.store.data_bytes()));
    }
}

#[test]
fn an_entry_evicts_a_bounded_number_of_keys_and_writes_are_refused_meanwhile_below_level_9() {
    let mut replica = Replica::new();
    replica.store.set_feature_level(8);
    for number in 0..3 * EVICT_PER_ENTRY_MAX {
        replica.run(&format!("SET {{tag}}{number} v"));
    }
    limit(&mut replica, 10_000, "allkeys-random");
    assert!(evicted(&replica).len() < EVICT_PER_ENTRY_MAX + 10);
    assert!(replica.store.state().needs_eviction());
    replica.expect(&[("SET k v", OOM)]);
    assert_eq!(replica.store.take_expired().len(), EVICT_PER_ENTRY_MAX);
    replica.expect(&[("SET k v", "+OK|")]);
}

/// Returns a store with 6,000 keys that have a time to live, and 1,000 that have none.
fn large_cache() -> Replica {
    let mut replica = Replica::new();
    let script = "for n = 1, 1e3 do redis.call('set', n, 'v') end \
        for n = 1, 6e3 do redis.call('setex', -n, 999, 'v') end";
    replica.run_args(&[b"EVAL", script.as_bytes(), b"0"]);
    replica
}

#[test]
fn a_cache_refuses_nothing_while_it_evicts_down_to_a_lowered_limit() {
    for (policy, first_limit) in [
        ("allkeys-lru", None),
        ("volatile-ttl", None),
        ("allkeys-random", Some("noeviction")),
    ] {
        let mut replica = large_cache();
        // This puts the data beyond the slack that one script has above the limit.
        replica.run("SETRANGE ballast 20000000 x");
        let bytes = replica.store.data_bytes();
        let maxmemory = match policy {
            "volatile-ttl" => bytes - 450_000,
            _ => 200_000,
        };
        if let Some(policy) = first_limit {
            limit(&mut replica, maxmemory, policy);
        }
        limit(&mut replica, maxmemory, policy);
        let (mut loaded, mut entry_count) = (replica.reloaded(), 0);
        while replica.store.state().needs_eviction() {
            assert!(!replica.store.stays_full(), "{policy}");
            let (before, evicted) = (
                replica.store.data_bytes(),
                replica.store.stats().evicted_keys,
            );
            for replica in [&mut replica, &mut loaded] {
                replica.begin_entry();
                for line in [
                    "SET k# v EX 9999",
                    "EVAL return(redis.call('setrange',KEYS[1],20000,'x')) 1 long#",
                    "EXPIRE long# 9999",
                    "SET k# w EX 9999",
                ] {
                    let line = line.replace('#', &entry_count.to_string());
                    let args = Vec::from_iter(line.split(' ').map(str::as_bytes));
                    let reply = replica.run_in_entry(&args);
                    assert!(!reply.starts_with('-'), "{policy}, {line}: {reply}");
                }
            }
            let evicted = replica.store.stats().evicted_keys - evicted;
            assert!(evicted < 2 * EVICT_PER_ENTRY_MAX as u64, "{evicted}");
            assert!(replica.store.data_bytes() < before, "{policy}");
            entry_count += 1;
        }
        assert!(entry_count > 0, "{policy}");
        assert_eq!(replica.store.state_hash(), loaded.store.state_hash());
    }
}

#[test]
fn large_writes_cannot_outrun_the_eviction_for_a_lowered_limit() {
    let mut replica = large_cache();
    limit(&mut replica, 100_000, "volatile-ttl");
    let bytes = replica.store.data_bytes();
    replica.begin_entry();
    for key in ["a", "b", "c", "d"] {
        let reply = replica.run_in_entry(&[b"SETRANGE", key.as_bytes(), b"79999", b"x"]);
        assert_eq!(reply, ":80000|");
        assert!(replica.store.data_bytes() < bytes);
    }
}

#[test]
fn a_lowered_limit_refuses_writes_once_eviction_can_do_no_more() {
    for policy in ["volatile-ttl", "noeviction"] {
        let mut replica = large_cache();
        limit(&mut replica, 10_000, "volatile-ttl");
        replica.expect(&[("SET k v", "+OK|")]);
        limit(&mut replica, 10_000, policy);
        while replica.store.state().needs_eviction() {
            replica.begin_entry();
        }
        assert!(replica.store.stays_full(), "{policy}");
        replica.expect(&[("SET k v", OOM)]);
    }
}

#[test]
fn a_write_that_displaces_thousands_of_keys_refuses_no_later_one_from_level_7() {
    for (level, reply) in [(6, OOM), (7, "+OK|")] {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        replica.run_args(&[
            b"EVAL",
            b"for n = 1, 5000 do redis.call('setex', n, 999, 'v') end",
            b"0",
        ]);
        let bytes = replica.store.data_bytes();
        limit(&mut replica, bytes, "volatile-ttl");
        replica.run(&format!("SETRANGE large {} x", bytes / 10 * 9));
        replica.expect(&[("SET k v", reply)]);
    }
}

#[test]
fn growth_uses_up_the_room_and_deletions_do_not_enlarge_it() {
    let mut replica = Replica::new();
    replica.run("SETRANGE old 4999 x");
    assert_eq!(replica.store.state().memory_room(), None);
    assert_eq!(report_room(&mut replica, 10_000), "+OK|");
    assert_eq!(replica.store.total_key_count(), 1);
    replica.run("SETRANGE k 918 x");
    assert_eq!(replica.store.state().memory_room(), Some(9_000));
    assert_eq!(replica.reloaded().store.state().memory_room(), Some(9_000));
    replica.run("DEL k old");
    assert_eq!(replica.store.state().memory_room(), Some(10_000));
    report_room(&mut replica, MemoryRoom::UNLIMITED_BYTES);
    assert_eq!(replica.reloaded().store.state().memory_room(), None);
}

#[test]
fn neither_a_client_nor_an_older_level_sets_the_room() {
    let mut replica = Replica::new();
    let reply = replica.run("QUORATE SET memory-room 0/0");
    assert!(reply.starts_with("-ERR Unknown option"), "{reply}");
    replica.store.set_feature_level(4);
    assert!(report_room(&mut replica, 0).starts_with("-ERR Unknown option"));
    assert_eq!(replica.store.state().memory_room(), None);
}

#[test]
fn a_store_without_room_refuses_growth_and_evicts_nothing() {
    let no_room = &format!("-{}|", kv::OUT_OF_ROOM);
    let mut replica = Replica::new();
    replica.run("MSET a 1 b 2");
    limit(&mut replica, 1 << 30, "allkeys-random");
    report_room(&mut replica, 0);
    replica.expect(&[
        ("SET k v", no_room),
        ("DEL a", ":1|"),
        ("INCR b", no_room),
        ("GET b", "$1|2|"),
    ]);
    for script in ["return redis.call('incr', 'b')", "#!lua\nreturn 1"] {
        let reply = replica.run_args(&[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.starts_with("-OOM a node of the cluster"), "{reply}");
    }
    assert!(!replica.store.state().needs_eviction() && evicted(&replica).is_empty());
    report_room(&mut replica, 1_000);
    replica.expect(&[("SET k v", "+OK|")]);
}

/// Writes a relief to the log as the leader does. Returns the reply.
fn order_relief(replica: &mut Replica, limit_bytes: Option<u64>) -> String {
    let args = Relief::new(limit_bytes, false).to_args();
    let spec = crate::support::spec_of(&[b"QUORATE", b"SET"]);
    replica.write_as(spec, &args.each_ref().map(Vec::as_slice))
}

#[test]
fn a_relief_evicts_by_the_policy_and_refuses_nothing() {
    for (policy, evicts) in [
        ("allkeys-lru", true),
        ("volatile-ttl", false),
        ("noeviction", false),
    ] {
        let mut replica = Replica::new();
        limit(&mut replica, 0, policy);
        assert_eq!(order_relief(&mut replica, Some(5_000)), "+OK|");
        let mut replica = replica.reloaded();
        for number in 0..20 {
            replica.expect(&[(&format!("SETRANGE {number} 999 x"), ":1000|")]);
        }
        assert_eq!(replica.run("DBSIZE"), if evicts { ":4|" } else { ":20|" });
        order_relief(&mut replica, None);
        assert_eq!(replica.reloaded().store.state().relief(), Relief::default());
    }
}

#[test]
fn neither_a_client_nor_an_older_level_orders_a_relief() {
    let mut replica = Replica::new();
    assert!(
        replica
            .run("QUORATE SET memory-relief 0/true")
            .starts_with("-ERR Unknown option")
    );
    replica.store.set_feature_level(6);
    assert!(order_relief(&mut replica, Some(0)).starts_with("-ERR Unknown option"));
    assert_eq!(replica.store.state().relief(), Relief::default());
}

#[test]
fn the_writes_of_one_entry_stop_when_they_have_used_up_the_room() {
    let mut replica = Replica::new();
    report_room(&mut replica, 2_500);
    replica.begin_entry();
    let mut accepted = 0;
    for key in ["a", "b", "c", "d", "e"] {
        for args in [&["SET", "plain", "v"][..], &["SETRANGE", key, "999", "x"]] {
            let args = Vec::from_iter(args.iter().map(|arg| arg.as_bytes()));
            accepted += usize::from(!replica.run_in_entry(&args).starts_with("-OOM"));
        }
    }
    assert_eq!(accepted, 6);
}

#[test]
fn times_to_live_and_names_stop_growing_far_beyond_the_room() {
    let no_room = &format!("-{}|", kv::OUT_OF_ROOM);
    let mut replica = Replica::new();
    for line in ["MSET a 1 b 2 c 3", "HSET h f v", "SADD s m"] {
        replica.run(line);
    }
    report_room(&mut replica, 0);
    replica.expect(&[("EXPIRE a 999", ":1|")]);
    let name = vec![b'n'; 9 << 20];
    assert_eq!(replica.run_args(&[b"RENAME", b"c", &name]), "+OK|");
    replica.expect(&[
        ("EXPIRE b 999", no_room),
        ("GETEX b EX 999", no_room),
        ("HEXPIRE h 999 FIELDS 1 f", no_room),
        ("HGETEX h EX 999 FIELDS 1 f", no_room),
        ("RENAME b longer", no_room),
        ("SMOVE s new m", no_room),
        ("EXPIRE a 9999", ":1|"),
        ("RENAME b d", "+OK|"),
        ("EXPIRE d 0", ":1|"),
    ]);
    assert_eq!(replica.run_args(&[b"DEL", &name]), ":1|");
    replica.expect(&[("EXPIRE h 999", ":1|")]);
}

/// Returns a store that is full for either reason, with a stream of 5,000 entries and its group.
fn full_stores() -> [Replica; 2] {
    [true, false].map(|has_maxmemory| {
        let mut replica = Replica::new();
        replica.run("XGROUP CREATE s g 0 MKSTREAM");
        (1..=5_000).for_each(|id| drop(replica.run(&format!("XADD s {id}-1 f v"))));
        replica.write_as(&kv::users::CHANGE, &[b"ACL", b"SETUSER", b"known"]);
        match has_maxmemory {
            true => limit(&mut replica, 1, "noeviction"),
            false => drop(report_room(&mut replica, 0)),
        }
        replica
    })
}

/// Repeats a command with a long name for `#` until the store refuses it. Returns the growth.
fn growth_until_refused(replica: &mut Replica, line: &str) -> u64 {
    let before = replica.store.data_bytes();
    let refused = (0..2_000).find(|number| {
        let reply = replica.run(&line.replace('#', &format!("{number:01000}")));
        reply.starts_with("-OOM")
    });
    assert!(refused > Some(400), "{line}: {refused:?}");
    replica.store.data_bytes() - before
}

#[test]
fn scripts_and_consumers_stop_growing_in_a_full_store() {
    for line in [
        "SCRIPT LOAD return(#)",
        "XREADGROUP GROUP g # COUNT 1 STREAMS s >",
        "XREADGROUP GROUP g # STREAMS s 0",
        "XCLAIM s g # 0 1-1",
        "XAUTOCLAIM s g # 0 0",
        "EVAL return(redis.call('xclaim','s','g',ARGV[1],0,'1-1')) 0 #",
    ] {
        for mut replica in full_stores() {
            let growth = growth_until_refused(&mut replica, line);
            assert!((1_040_000..1_060_000).contains(&growth), "{line}: {growth}");
            let again = line.replace('#', &"7".repeat(2_000));
            assert!(replica.reloaded().run(&again).starts_with("-OOM"), "{line}");
            replica.begin_entry();
            replica.store.begin_transaction();
            replica.run_in_entry(&[b"DEL", b"other"]);
            let args = Vec::from_iter(again.split(' ').map(str::as_bytes));
            let is_refused = replica.run_in_entry(&args).starts_with("-OOM");
            assert!(is_refused, "{line} in a transaction");
        }
    }
}

#[test]
fn workers_drain_a_full_store_and_get_nothing_more_while_they_acknowledge_nothing() {
    for mut replica in full_stores() {
        let reply = replica.run("XREADGROUP GROUP g worker STREAMS s >");
        assert!(reply.starts_with("*1|*2|$1|s|*1000|"), "{}", &reply[..30]);
        growth_until_refused(&mut replica, "XAUTOCLAIM s g # 99999 0 COUNT 1");
        for (line, start) in [
            ("XREADGROUP GROUP g worker STREAMS s >", "-OOM"),
            ("XCLAIM s g worker 0 4000-1 FORCE", "-OOM"),
            ("XCLAIM s g worker 0 1-1", "*1|"),
            ("XREADGROUP GROUP g worker COUNT 1 STREAMS s 0", "*1|"),
            ("XREADGROUP GROUP g worker COUNT 1 NOACK STREAMS s >", "*1|"),
        ] {
            assert!(replica.run(line).starts_with(start), "{line}");
        }
        for first in (1..=5_000).step_by(500) {
            let ids = Vec::from_iter((first..first + 500).map(|id| format!("{id}-1"))).join(" ");
            replica.run(&format!("XACK s g {ids}"));
            let reply = replica.run("XREADGROUP GROUP g worker COUNT 500 STREAMS s >");
            assert!(reply.starts_with('*'), "{reply}");
        }
        replica.expect(&[("XREADGROUP GROUP g worker STREAMS s >", "*-1|")]);
        assert!(replica.run("XPENDING s g").starts_with("*4|:0|"));
    }
}

/// Returns a store that is full for either reason, with 500 jobs in the list `wait`.
fn full_queues(level: u32) -> [Replica; 2] {
    [true, false].map(|has_maxmemory| {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        replica.run(&format!("RPUSH wait{}", " job".repeat(500)));
        replica.run("SETRANGE ballast 9000000 x");
        match has_maxmemory {
            true => limit(&mut replica, 1, "noeviction"),
            false => drop(report_room(&mut replica, 0)),
        }
        replica
    })
}

#[test]
fn workers_move_jobs_and_renew_their_locks_in_a_full_store_from_level_8() {
    let lock = "return(redis.call('set','lock',ARGV[1],'PX',9999))";
    for mut replica in full_queues(7) {
        for level in [7, 8] {
            replica.store.set_feature_level(level);
            for line in [
                "LMOVE wait active LEFT LEFT",
                "BLMOVE wait active LEFT LEFT 0",
                "BRPOPLPUSH wait active 0",
                &format!("EVAL redis.call('rpoplpush','wait','active'){lock} 0 mine"),
                &format!("EVAL {lock} 0 mine"),
            ] {
                let reply = replica.run(line);
                assert_eq!(reply.starts_with('-'), level == 7, "{line}: {reply}");
            }
        }
        replica.expect(&[("LLEN active", ":4|")]);
        for line in ["LPUSH wait job", &format!("EVAL {lock} 0 ours")] {
            assert!(replica.run(line).starts_with("-OOM"), "{line}");
        }
    }
}

#[test]
fn a_producer_that_begins_with_a_move_gets_only_the_allowance() {
    for line in [
        "EVAL redis.call('rpoplpush','wait','wait')redis.call('lpush','wait',ARGV[1]) 0 #####",
        "RPOPLPUSH wait ##########",
    ] {
        for mut replica in full_queues(8) {
            replica.run("RPOPLPUSH wait active");
            let growth = growth_until_refused(&mut replica, line);
            assert!((4_190_000..4_210_000).contains(&growth), "{line}: {growth}");
            let mut replica = replica.reloaded();
            assert!(replica.run(line).starts_with("-OOM"), "{line}");
            assert!(replica.run("RPOPLPUSH wait active").starts_with('$'));
            replica.run("DEL ballast");
            assert!(replica.run(line).starts_with('$'), "{line}");
        }
    }
}

#[test]
fn a_full_store_runs_any_new_script_and_keeps_half_a_reserve_of_them_from_level_8() {
    for (level, kept_bytes) in [(7, 0..1), (8, 500_000..530_000)] {
        for mut replica in full_queues(level) {
            let before = replica.store.data_bytes();
            for number in 0..70 {
                replica.expect(&[(&format!("EVAL return(7)--{number:010000} 0"), ":7|")]);
            }
            let growth = replica.store.data_bytes() - before;
            assert!(kept_bytes.contains(&growth), "{level}: {growth}");
        }
    }
}

#[test]
fn a_full_store_takes_no_new_user_but_lets_operators_change_and_delete_users() {
    let password = format!("#{}", "a".repeat(64));
    let pattern = format!("~{}", "k".repeat(2_000));
    for mut replica in full_stores() {
        for (args, start) in [
            (&["SETUSER", "new"][..], "-OOM"),
            (&["SETUSER", "known", &pattern], "-OOM"),
            (&["SETUSER", "known", "on", &password], "+OK"),
            (&["SETUSER", "default", &password], "+OK"),
            (&["DELUSER", "known"], ":1"),
        ] {
            let args = Vec::from_iter(["ACL"].iter().chain(args).map(|arg| arg.as_bytes()));
            let reply = replica.write_as(&kv::users::CHANGE, &args);
            assert!(reply.starts_with(start), "{reply}");
        }
    }
}

#[test]
fn the_reserve_begins_anew_each_time_and_does_not_exist_below_level_5() {
    let line = "XAUTOCLAIM s g # 0 0";
    let [mut replica, _] = full_stores();
    growth_until_refused(&mut replica, line);
    limit(&mut replica, 0, "noeviction");
    limit(&mut replica, 1, "noeviction");
    growth_until_refused(&mut replica, &line.replace('#', "x#"));

    let mut old = Replica::new();
    old.store.set_feature_level(4);
    old.run("XGROUP CREATE s g 0 MKSTREAM");
    limit(&mut old, 1, "noeviction");
    for number in 0..600 {
        let reply = old.run(&line.replace('#', &format!("{number:01000}")));
        assert!(reply.starts_with('*'), "{reply}");
    }
    old.run("EVAL return(7) 0");
    assert_eq!(old.store.script_count(), 1);
}
