//! A snapshot loads into the memory that its store had: copies and zeros are shared again.

use crate::allocations::Meter;
use crate::support::Replica;

/// Memory for a job of two blocks and for other buffers while a snapshot loads.
const BUFFER_BYTES: u64 = 700_000;

/// The commands that add element `#` to each kind of collection, and those that change a copy.
const COLLECTIONS: [(&str, &[&str]); 8] = [
    (
        "RPUSH @ element-of-a-list-#",
        &[
            "LPUSH @ new",
            "LPOP @ 3",
            "LSET @ # a-longer-element-than-before",
            "LREM @ 1 element-of-a-list-#",
        ],
    ),
    ("RPUSH @ %", &["LPUSH @ new", "LSET @ # other"]),
    (
        "SADD @ member-of-a-set-#",
        &["SADD @ new-#", "SREM @ member-of-a-set-#"],
    ),
    ("SADD @ #", &["SREM @ #"]),
    (
        "HSET @ field-# value-#",
        &[
            "HSET @ field-# a-longer-value",
            "HDEL @ field-#",
            "HEXPIRE @ 900 FIELDS 1 field-#",
        ],
    ),
    (
        "HSETEX @ EX 9# FIELDS 1 field-# v",
        &["HPERSIST @ FIELDS 1 field-#", "HSET @ new-# v"],
    ),
    (
        "ZADD @ # member-#",
        &["ZINCRBY @ 777 member-#", "ZPOPMIN @"],
    ),
    (
        "XADD @ #-1 field value-#",
        &[
            "XADD @ * f v",
            "XDEL @ #-1",
            "XTRIM @ MINID 40",
            "XACK @ g #-1",
        ],
    ),
];

/// Runs a command with a key for `@`, a number for `#`, and one random bit of that number for `%`.
fn run(replica: &mut Replica, line: &str, key: &str, number: u64) {
    let bit = scattered(number, 1_009) % 2;
    let line = line.replace('@', key).replace('%', &bit.to_string());
    let line = line.replace('#', &number.to_string());
    let reply = replica.run(&line);
    assert!(!reply.starts_with('-'), "{line}: {reply}");
    replica.effects = Default::default();
}

fn scattered(number: u64, limit: u64) -> u64 {
    (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20).wrapping_mul(number | 1) % limit
}

/// Builds a store, and checks that loading it takes at most a quarter more memory.
fn assert_loads(name: &str, scratch_bytes: u64, build: impl FnOnce(&mut Replica)) {
    let meter = Meter::start();
    let mut replica = Replica::new();
    build(&mut replica);
    while replica.store.tidy() {}
    let held = meter.bytes();
    let meter = Meter::start();
    let loaded = replica.reloaded();
    let (after, peak) = (meter.bytes(), meter.peak_bytes());
    assert!(
        after <= held + held / 4,
        "{name}: {held} bytes became {after}"
    );
    assert!(
        peak <= held + held / 2 + BUFFER_BYTES + scratch_bytes,
        "{name}: {held} bytes needed {peak}"
    );
    assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
    assert_eq!(loaded.store.data_bytes(), replica.store.data_bytes());
    if replica.store.data_bytes() < 20 << 20 {
        assert_eq!(loaded.store.state_hash(), replica.store.state_hash());
    }
}

fn fill(replica: &mut Replica, add: &str, count: u64) {
    (0..count).for_each(|number| run(replica, add, "k", number));
    if add.starts_with("XADD") {
        run(replica, "XGROUP CREATE @ g 0", "k", 0);
        run(replica, "XREADGROUP GROUP g c STREAMS @ >", "k", 0);
    }
}

#[test]
fn copies_of_collections_of_any_size_load_in_their_memory() {
    for (add, _) in COLLECTIONS {
        for (count, copy_count) in [(1, 500), (20, 500), (100, 300), (1_000, 100), (8_000, 12)] {
            assert_loads(&format!("{add} x {count}"), 32 * count, |replica| {
                fill(replica, add, count);
                (0..copy_count).for_each(|copy| run(replica, "COPY k copy-# DB %", "", copy));
            });
        }
    }
}

#[test]
fn changed_copies_of_collections_load_in_their_memory() {
    for (add, changes) in COLLECTIONS {
        for (count, copy_count, change_count) in [(100, 100, 1), (2_000, 60, 1), (8_000, 15, 8)] {
            let name = format!("{add} x {count}, {change_count} changes");
            assert_loads(&name, 32 * count, |replica| {
                fill(replica, add, count);
                for copy in 0..copy_count {
                    let key = format!("copy-{copy}");
                    run(replica, "COPY k @", &key, 0);
                    for number in (copy * change_count..).take(change_count as usize) {
                        let change = changes[number as usize % changes.len()];
                        run(replica, change, &key, scattered(number, count - 90));
                    }
                }
            });
        }
    }
}

#[test]
fn copies_of_strings_and_of_large_elements_load_in_their_memory() {
    for length in [30, 500, 600, 10_000, 65_536, 70_000, 5_000_000] {
        let text = Vec::from_iter((0..length).map(|place| 1 + scattered(place, 251) as u8));
        let copy_count = (20_000_000 / length).min(300);
        for (command, change) in [
            ("SET", "EXISTS @"),
            ("SET", "SETRANGE @ # x"),
            ("SET", "APPEND @ x"),
            ("RPUSH", "LPUSH @ x"),
            ("SADD", "SADD @ #"),
        ] {
            let name = format!("{command} of {length}, then {change}");
            let scratch_bytes = if command == "SET" { 0 } else { 5 * length };
            assert_loads(&name, scratch_bytes, |replica| {
                replica.run_args(&[command.as_bytes(), b"k", &text]);
                for copy in 0..copy_count {
                    let key = format!("copy-{copy}");
                    run(replica, "COPY k @", &key, 0);
                    run(replica, change, &key, scattered(copy, length));
                }
            });
        }
    }
}

#[test]
fn copies_of_strings_that_differ_only_in_their_middle_load_in_their_memory() {
    let mut text = vec![b'x'; 20_000];
    assert_loads("similar strings", 0, |replica| {
        for byte in 0..5 {
            text[10_000] = byte;
            replica.run_args(&[b"SET", b"k", &text]);
            (0..40).for_each(|copy| run(replica, "COPY k @-#", &byte.to_string(), copy));
        }
    });
}

#[test]
fn zeros_take_next_to_no_memory_however_they_were_made() {
    const LENGTH: usize = 8 << 20;
    let zeros = vec![0; LENGTH];
    let mut dump = rdb::Writer::new(rdb::Kind::String);
    dump.push(rdb::Element::String(&zeros));
    let dump = dump.finish();
    assert_loads("zeros", 0, |replica| {
        let meter = Meter::start();
        for line in [
            "SETBIT a # 1",
            "SETBIT b 5 1",
            "BITOP OR c a b",
            "BITOP XOR d a a",
            "SETRANGE e 8000000 x",
        ] {
            run(replica, line, "", 8 * LENGTH as u64);
        }
        for (args, reply) in [
            (&[&b"SET"[..], b"f", &zeros][..], "+OK|"),
            (&[b"SETRANGE", b"a", b"0", &zeros], ":8388609|"),
            (&[b"APPEND", b"b", &zeros], ":8388609|"),
            (&[b"RESTORE", b"g", b"0", &dump], "+OK|"),
        ] {
            assert_eq!(replica.run_args(args), reply);
        }
        assert!(meter.bytes() < 200_000, "{} bytes", meter.bytes());
    });
}

#[test]
fn values_that_loading_has_shared_change_apart() {
    let mut replica = Replica::new();
    for key in ["a", "b"] {
        for number in 0..3_000 {
            run(&mut replica, "RPUSH list-@ same", key, number);
            run(&mut replica, "ZADD zset-@ # #", key, number);
            run(
                &mut replica,
                "APPEND string-@ 0123456789012345678901234567890",
                key,
                number,
            );
        }
    }
    let mut loaded = replica.reloaded();
    for line in [
        "LSET list-a 1000 x",
        "LTRIM list-b 5 -900",
        "ZREM zset-a 17",
        "SETRANGE string-b 50000 x",
    ] {
        assert_eq!(loaded.run(line), replica.run(line));
    }
    assert_eq!(loaded.store.state_hash(), replica.store.state_hash());
}

#[test]
fn a_short_string_keeps_its_encoding_at_the_end_of_a_block() {
    let mut replica = Replica::new();
    let keys = Vec::from_iter((0..20_000).map(|number| number.to_string()));
    for key in &keys {
        run(
            &mut replica,
            "SET @ a-string-of-forty-bytes-and-no-more-than",
            key,
            0,
        );
    }
    let mut loaded = replica.reloaded();
    for key in keys {
        assert_eq!(loaded.run(&format!("OBJECT ENCODING {key}")), "$6|embstr|");
    }
}
