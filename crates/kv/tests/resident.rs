//! The memory that a store holds stays within twice its count, for any shape and history of data.

use crate::allocations::Meter;
use crate::support::Replica;

/// Memory that does not grow with the data, such as the last page of the keyspace.
const FIXED_BYTES: u64 = 4_000;

/// The commands that add element `#` of value `$` to key `@`, replace its value, and remove it.
const COLLECTIONS: [[&str; 3]; 8] = [
    ["RPUSH @ #$", "LSET @ # #", "LREM @ 1 #$"],
    ["LPUSH @ #$", "LSET @ # #", "RPOP @"],
    ["SADD @ #$", "EXISTS @", "SREM @ #$"],
    ["HSET @ # $", "HSET @ # v", "HDEL @ #"],
    [
        "HSETEX @ EX 9# FIELDS 1 # $",
        "HSETEX @ KEEPTTL FIELDS 1 # v",
        "HDEL @ #",
    ],
    ["ZADD @ # #$", "ZINCRBY @ -7 #$", "ZREM @ #$"],
    ["XADD @ #-1 f $", "XTRIM @ MAXLEN 1", "XDEL @ #-1"],
    ["XADD @ #-1 f# $", "XTRIM @ MAXLEN 0", "XDEL @ #-1"],
];

/// A store whose memory is measured.
struct Measured {
    replica: Replica,
    meter: Meter,
    keys: Vec<String>,
    value: String,
    /// The last commands, for the message of a failure.
    history: Vec<&'static str>,
}

impl Measured {
    fn new(key_count: usize, value_bytes: usize) -> Self {
        let keys = (0..key_count).map(|number| number.to_string()).collect();
        let (value, history) = ("x".repeat(value_bytes), Vec::with_capacity(64));
        let mut replica = Replica::new();
        // The first key that is found allocates the keyspace's hints, whose size is fixed.
        replica.run("SET k v");
        replica.run("DEL k");
        Measured {
            keys,
            value,
            history,
            replica,
            meter: Meter::start(),
        }
    }

    /// Runs a command on each key, for each number. Then checks the memory.
    fn run(&mut self, line: &'static str, numbers: impl Iterator<Item = usize>) -> &mut Self {
        for number in numbers {
            let line = line.replace('#', &number.to_string());
            let line = line.replace('$', &self.value);
            let words = Vec::from_iter(line.split(' '));
            for key in &self.keys {
                let args = words
                    .iter()
                    .map(|word| if *word == "@" { key } else { *word });
                let reply = self
                    .replica
                    .run_args(&Vec::from_iter(args.map(str::as_bytes)));
                assert!(!reply.starts_with('-'), "{line}: {reply}");
            }
        }
        self.history.push(line);
        self.check();
        self
    }

    fn check(&mut self) {
        self.replica.effects = Default::default();
        while self.replica.store.tidy() {}
        let (bytes, count) = (self.meter.bytes(), self.replica.store.data_bytes());
        assert!(
            bytes <= 2 * count + FIXED_BYTES,
            "{bytes} bytes count as {count}: {} keys, values of {} bytes, after {:?}",
            self.keys.len(),
            self.value.len(),
            self.history
        );
    }
}

/// The numbers below `count`, in an order without a pattern.
fn shuffled(count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |number| number * 7_919 % count)
}

#[test]
fn small_collections_of_any_size_and_history() {
    for [add, shrink, remove] in COLLECTIONS {
        for (count, value_bytes) in [(1, 0), (2, 70), (3, 700), (2, 1_010), (2, 3_000), (22, 90)] {
            let start = || Measured::new(150, value_bytes);
            start().run(add, 0..count).run(shrink, 0..count);
            start().run(add, 0..count).run(remove, 1..count);
            start().run(add, 0..count).run(remove, 0..count - 1);
        }
    }
}

#[test]
fn collections_that_were_large() {
    for [add, _, remove] in COLLECTIONS {
        let mut store = Measured::new(12, 0);
        for step in 0..6 {
            store.run(add, 100 * step..100 * step + 100);
        }
        for (start, end) in [(300, 600), (200, 300), (100, 200), (1, 100)] {
            store.run(remove, start..end);
        }
    }
}

#[test]
fn large_collections_of_any_history() {
    for [add, shrink, remove] in COLLECTIONS {
        for (count, value_bytes) in [(3_000, 0), (2_000, 100), (1_000, 1_010), (1_000, 2_100)] {
            let start = || Measured::new(1, value_bytes);
            start().run(add, 0..count).run(shrink, shuffled(count));
            let mut store = start();
            store.run(add, 0..count);
            for (kept, fewer) in [(1, 2), (2, 4), (4, 16), (16, 128)] {
                let is_removed =
                    |number: &usize| number.is_multiple_of(kept) && !number.is_multiple_of(fewer);
                store.run(remove, shuffled(count).filter(is_removed));
            }
        }
    }
}

#[test]
fn small_elements_beside_a_large_one() {
    Measured::new(1, 3_000)
        .run("RPUSH @ $ first last", 0..1)
        .run("LINSERT @ BEFORE first #", 0..2_000)
        .run("HSET h big# $ small# v", 0..500)
        .run("DEL @", 0..1)
        .run("HDEL h big#", 0..500);
}

#[test]
fn the_job_hashes_of_a_queue() {
    Measured::new(1_000, 3_000)
        .run("HSET @ payload $ state done", 0..1)
        .run("HDEL @ payload", 0..1)
        .run("EXPIRE @ 100", 0..1);
}

#[test]
fn strings_that_grew() {
    for (value_bytes, steps) in [(1, 40), (37, 40), (3_000, 25)] {
        let mut store = Measured::new(100, value_bytes);
        for _ in 0..steps {
            store.run("APPEND @ $", 0..1);
        }
        store.run("SET @ 0123456789012345678901234", 0..1);
    }
    let mut store = Measured::new(30, 0);
    for step in 0..40 {
        store.run("PFADD @ a# b# c# d# e#", 10 * step..10 * step + 10);
    }
}

#[test]
fn keys_that_were_many() {
    for name in [
        "SET # v",
        "SET a-key-of-23-bytes-#-- v EX 9#",
        "SET $# v EX 9#",
    ] {
        let mut store = Measured::new(1, 1_020);
        // The record of deletions has a bound of its own, and is in no count.
        store.replica.store.set_feature_level(levels::DELETIONS - 1);
        store.run(name, 0..8_000);
        for count in [4_000, 1_100, 130] {
            let keys = store.replica.scan_all(1_000);
            for place in shuffled(keys.len()).skip(count) {
                store.replica.run(&format!("DEL {}", keys[place]));
            }
            drop(keys);
            store.check();
        }
    }
    Measured::new(1, 1_020).run("HSETEX $# EX 9 FIELDS 1 f v", 0..500);
}

#[test]
fn groups_consumers_and_pending_entries() {
    for (key_count, count) in [(200, 1), (20, 160), (10, 330), (1, 4_000)] {
        Measured::new(key_count, 0)
            .run("XGROUP CREATE @ g 0 MKSTREAM", 0..1)
            .run("XADD @ #-1 f v", 0..count)
            .run("XREADGROUP GROUP g c COUNT 1 STREAMS @ >", 0..count)
            .run("XTRIM @ MAXLEN 0", 0..1)
            .run("XACK @ g #-1", shuffled(count).take(count / 3))
            .run("XACK @ g #-1", shuffled(count).skip(count / 20))
            .run("XGROUP CREATECONSUMER @ g #", 0..count)
            .run("XGROUP DELCONSUMER @ g #", shuffled(count).skip(count / 20))
            .run("XGROUP CREATE @ # 0", 0..count)
            .run("XGROUP DESTROY @ #", shuffled(count).skip(count / 20));
    }
}

#[test]
fn waiting_clients() {
    Measured::new(1, 0).run("BLPOP queue 0", 0..1_000);
    Measured::new(1, 0).run("BLPOP a# b# c# d# e# f# 9#", 0..1_000);
    Measured::new(1, 1_030).run("BZPOPMIN $# 9#", 0..300);
    Measured::new(300, 0)
        .run("XGROUP CREATE @ g 0 MKSTREAM", 0..1)
        .run("XREADGROUP GROUP g c BLOCK 9 STREAMS @ >", 0..1);
}

/// Checks the records of the system database that `add` makes. A snapshot drops compiled programs,
/// which have a fixed limit.
fn assert_records_count(name: &str, add: impl Fn(&mut Replica, usize) -> String) {
    let mut replica = Replica::new();
    for number in 0..300 {
        let reply = add(&mut replica, number);
        assert!(!reply.starts_with('-'), "{name}: {reply}");
    }
    let empty = Replica::new();
    let meter = Meter::start();
    drop(empty);
    let loaded = replica.reloaded();
    loaded.store.function_counts();
    let (bytes, count) = (meter.bytes(), loaded.store.data_bytes());
    assert!(bytes <= 2 * count, "{name}: {bytes} bytes count as {count}");
    assert!(count <= 2 * bytes, "{name}: {bytes} bytes count as {count}");
    assert_eq!(count, replica.store.data_bytes());
}

#[test]
fn scripts_functions_and_users() {
    assert_records_count("scripts", |replica, number| {
        replica.run_args(&[b"SCRIPT", b"LOAD", format!("return {number}").as_bytes()])
    });
    for (name, count) in [("l".into(), 1), ("l".into(), 33), ("l".repeat(300), 20)] {
        assert_records_count(&format!("{count} functions"), |replica, number| {
            let source = format!(
                "#!lua name={name}{number}\n\
                 for i = 1, {count} do redis.register_function('f{number}_' .. i, function() end) end"
            );
            replica.run_args(&[b"FUNCTION", b"LOAD", source.as_bytes()])
        });
    }
    let many = |rule: fn(usize) -> String| Vec::from_iter((0..33).map(rule));
    for rules in [
        vec![],
        Vec::from(["on", "nopass", "~*", "&*", "+@read", "-keys"].map(String::from)),
        many(|number| format!("~{number}")),
        many(|number| format!("+select|{number}")),
        many(|number| format!("(~{number} &{number} +get)")),
    ] {
        assert_records_count(&format!("{rules:?}"), |replica, number| {
            let name = number.to_string();
            let mut args = vec![&b"ACL"[..], b"SETUSER", name.as_bytes()];
            args.extend(rules.iter().map(String::as_bytes));
            replica.write_as(&kv::users::CHANGE, &args)
        });
    }
}

#[test]
fn garbage_is_freed_as_fast_as_one_entry_makes_it() {
    let mut replica = Replica::new();
    let element = [b'x'; 1_000];
    let push = [&[&b"RPUSH"[..], b"list"][..], &[&element[..]; 100]].concat();
    replica.begin_entry();
    let meter = Meter::start();
    for _ in 0..100 {
        for args in [
            &push[..],
            &[b"SORT", b"list", b"BY", b"nosort", b"STORE", b"sorted"],
            &[b"DEL", b"list"],
        ] {
            replica.run_in_entry(args);
        }
    }
    assert!(meter.peak_bytes() < 1_000_000, "{}", meter.peak_bytes());
}

#[test]
fn a_start_takes_no_more_memory_than_the_running_store() {
    /// A block of the snapshot with its decoded keys, and one run of expiries.
    const BUFFER_BYTES: u64 = 1 << 20;
    let mut excesses = Vec::new();
    for (line, count, value_bytes) in [
        ("SET session:$# 1 EX 9#", 20_000, 100),
        ("HSETEX $# EX 9# FIELDS 1 f v", 8_000, 200),
        ("SET # #$", 8_000, 600),
        ("HSET # job #$", 8_000, 600),
        ("JSON.SET # . [#,\"#$\"]", 8_000, 600),
        ("BF.RESERVE # 0.01 2000", 2_000, 0),
        ("LPUSH k #$", 8_000, 700),
        ("SADD k #$", 8_000, 500),
        ("HSETEX k EX 9# FIELDS 1 #$ v", 8_000, 300),
        ("ZADD k # #$", 8_000, 300),
        ("XADD k #-1 f $", 8_000, 600),
    ] {
        let mut store = Measured::new(1, value_bytes);
        let running_bytes = store.run(line, 0..count).meter.bytes();
        let meter = Meter::start();
        let loaded = store.replica.reloaded();
        let peak_bytes = meter.peak_bytes();
        assert_eq!(loaded.store.data_bytes(), store.replica.store.data_bytes());
        if peak_bytes > running_bytes / 20 * 21 + BUFFER_BYTES {
            excesses.push(format!("{line}: {peak_bytes} bytes for {running_bytes}"));
        }
    }
    assert_eq!(excesses, [""; 0]);
}

#[test]
fn a_queue_seldom_allocates() {
    for length in [10, 50, 5_000] {
        let mut queue = kv::tree::Tree::<kv::tree::Items>::new();
        (0..length).for_each(|_| queue.push_back(&[0; 20]));
        let meter = Meter::start();
        for _ in 0..10_000 {
            queue.push_back(&[0; 20]);
            queue.remove_at(0);
        }
        let count = meter.allocation_count();
        assert!(count < 2_000, "{count} allocations at a length of {length}");
    }
}
