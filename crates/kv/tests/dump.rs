//! DUMP and RESTORE: round trips, and payloads that are damaged. `golden/dump.txt` has payloads of Redis.

#[path = "../../../fuzz/src/restore.rs"]
#[allow(unreachable_pub)]
mod fuzz;

use crate::support::{Replica, spec_of};
use kv::{Handler, ReadEnv};
use resp::{Encoder, Protocol};

/// The total bytes of damaged payloads to try per key. Small payloads get more attempts.
const DAMAGED_BYTES: usize = 60_000;

pub(crate) fn dump(replica: &Replica, key: &str) -> Vec<u8> {
    let args = [b"dump".as_slice(), key.as_bytes()];
    let mut reply = Vec::new();
    let env = ReadEnv {
        wall_ms: 0,
        seed: 1,
    };
    let spec = spec_of(&args);
    assert!(matches!(spec.handler, Handler::Read(_)));
    let mut out = Encoder::new(&mut reply, Protocol::Resp2);
    while replica.store.read(spec, 0, &args, &env, &mut out) == kv::ReadOutcome::Paused {}
    let line_end = reply.iter().position(|byte| *byte == b'\n').expect("one");
    reply[line_end + 1..reply.len() - 2].to_vec()
}

/// Creates a key of each type, size and representation.
fn fill(replica: &mut Replica) -> Vec<&'static str> {
    let long = "x".repeat(300);
    let numbered = |command: &str, count: usize, element: &dyn Fn(usize) -> String| {
        let elements: Vec<String> = (0..count).map(element).collect();
        format!("{command} {}", elements.join(" "))
    };
    for line in [
        "SET text some-text".to_owned(),
        "SET integer -70000".to_owned(),
        "SET empty \"\"".to_owned(),
        format!("SET long {long}"),
        numbered("RPUSH list", 20, &|n| format!("element-{}", n * 7 % 5)),
        numbered("RPUSH large-list", 2_000, &|n| n.to_string()),
        numbered("SADD integers", 30, &|n| (n * 1_000_003).to_string()),
        numbered("SADD set", 20, &|n| format!("m{n}")),
        numbered("SADD large-set", 1_000, &|n| format!("m{n}")),
        numbered("ZADD zset", 20, &|n| format!("{}.5 m{n}", n % 7)),
        numbered("ZADD large-zset", 500, &|n| format!("{n} m{n}")),
        "XADD stream 5-1 f v g 17".to_owned(),
        numbered("XADD stream 6-1", 20, &|n| format!("f{n} {n}")),
        "XGROUP CREATE stream group 0".to_owned(),
        "XGROUP CREATE stream another 5-1".to_owned(),
        "XREADGROUP GROUP group consumer COUNT 5 STREAMS stream >".to_owned(),
        numbered("HSET hash", 20, &|n| format!("f{n} {n}")),
        numbered("HSET large-hash", 1_000, &|n| format!("f{n} v{n}")),
    ] {
        let reply = replica.run(&line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    vec![
        "text",
        "integer",
        "empty",
        "long",
        "list",
        "large-list",
        "integers",
        "set",
        "large-set",
        "zset",
        "large-zset",
        "stream",
        "hash",
        "large-hash",
    ]
}

fn restore(replica: &mut Replica, key: &str, payload: &[u8]) -> String {
    replica.run_args(&[b"restore", key.as_bytes(), b"0", payload, b"replace"])
}

#[test]
fn what_is_dumped_is_restored() {
    let mut replica = Replica::new();
    for key in fill(&mut replica) {
        let payload = dump(&replica, key);
        assert_eq!(restore(&mut replica, "copy", &payload), "+OK|", "{key}");
        assert_eq!(dump(&replica, "copy"), payload, "{key}");
        for question in ["TYPE", "OBJECT ENCODING"] {
            let answers = [key, "copy"].map(|key| replica.run(&format!("{question} {key}")));
            assert_eq!(answers[0], answers[1], "{question} {key}");
        }
    }
}

#[test]
fn damage_is_an_error_even_if_the_sum_is_right() {
    let mut replica = Replica::new();
    let keys = fill(&mut replica);
    let mut state = 1_u64;
    let mut random = move |below: usize| {
        // A linear congruential generator. Only its upper bits are random enough.
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((state >> 33) as usize) % below
    };
    for key in keys {
        let payload = dump(&replica, key);
        let contents = &payload[..payload.len() - 10];
        for _ in 0..(DAMAGED_BYTES / payload.len()).min(500) {
            let mut damaged = contents.to_vec();
            for _ in 0..=random(3) {
                let at = random(damaged.len().clamp(1, 64)).min(damaged.len() - 1);
                match random(4) {
                    0 => damaged[at] = random(256) as u8,
                    1 => damaged[at] ^= 1 << random(8),
                    2 => damaged.insert(at, random(256) as u8),
                    _ => damaged.truncate(at + 1),
                }
            }
            damaged.extend([10, 0]);
            let sum = rdb::crc64(0, &damaged);
            damaged.extend(sum.to_le_bytes());
            match restore(&mut replica, "copy", &damaged).as_str() {
                // An accepted payload must give a valid value.
                "+OK|" => {
                    let again = dump(&replica, "copy");
                    assert_eq!(restore(&mut replica, "again", &again), "+OK|");
                }
                reply => assert_eq!(reply, "-ERR Bad data format|"),
            }
        }
    }
}

/// Returns a payload with `more` after its value, and with another version.
fn with_version(payload: &[u8], more: &[u8], version: u16) -> Vec<u8> {
    let mut bytes = [&payload[..payload.len() - 10], more, &version.to_le_bytes()].concat();
    bytes.extend(rdb::crc64(0, &bytes).to_le_bytes());
    bytes
}

const WRONG_FOOTER: &str = "-ERR DUMP payload version or checksum are wrong|";

#[test]
fn a_newer_payload_is_restored_whole_or_not_at_all_from_level_8_on() {
    let (mut replica, mut old) = (Replica::new(), Replica::new());
    old.store.set_feature_level(7);
    replica.run("JSON.SET document $ [1]");
    replica.run("BF.ADD filter item");
    for key in fill(&mut replica).into_iter().chain(["document", "filter"]) {
        let payload = dump(&replica, key);
        for version in [17, 83] {
            let newer = with_version(&payload, b"", version);
            assert_eq!(restore(&mut old, "copy", &newer), WRONG_FOOTER, "{key}");
            assert_eq!(restore(&mut replica, "copy", &newer), "+OK|", "{key}");
            assert_eq!(dump(&replica, "copy"), payload, "{key}");
        }
        let longer = with_version(&payload, b"more", 17);
        assert_eq!(
            restore(&mut replica, "part", &longer),
            "-ERR Bad data format|",
            "{key}"
        );
        assert_eq!(replica.run("EXISTS part"), ":0|");
        // Redis ignores such bytes in a known version.
        let longer = with_version(&payload, b"more", 15);
        assert_eq!(restore(&mut replica, "copy", &longer), "+OK|", "{key}");
    }
}

#[test]
fn an_unknown_type_of_a_newer_payload_is_named_from_level_8_on() {
    let mut replica = Replica::new();
    let payload = with_version(&[0; 10], b"\x28\x01a", 17);
    let reply = restore(&mut replica, "new", &payload);
    let start = "-ERR Bad data format: the key \"new\" has the unknown type 40 of Redis's RDB version 17: upgrade";
    assert!(reply.starts_with(start), "{reply}");
    let mut old = Replica::new();
    old.store.set_feature_level(7);
    assert_eq!(restore(&mut old, "new", &payload), WRONG_FOOTER);
}

#[test]
fn newer_libraries_are_restored_from_level_8_on() {
    let source = b"#!lua name=one\nredis.register_function('one', function() return 1 end)";
    let payload = with_version(&rdb::functions::dump([&source[..]]), b"", 17);
    for (level, reply) in [(7, WRONG_FOOTER), (8, "+OK|")] {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        assert_eq!(
            replica.run_args(&[b"function", b"restore", &payload]),
            reply
        );
        assert_eq!(replica.run("FCALL one 0") == ":1|", level == 8);
    }
}

#[test]
fn a_time_to_live_is_relative_or_a_point_in_time() {
    let mut replica = Replica::new();
    replica.run("SET text value");
    let payload = dump(&replica, "text");
    let mut restore = |ttl: &str, options: &[&[u8]]| {
        let args = [b"restore", b"copy".as_slice(), ttl.as_bytes(), &payload];
        let reply = replica.run_args(&[&args, options].concat());
        assert_eq!(reply, "+OK|");
        replica.run("PEXPIRETIME copy")
    };
    assert_eq!(restore("500", &[b"REPLACE"]), ":1000500|");
    let absolute = [b"absttl".as_slice(), b"replace"];
    assert_eq!(restore("1000001", &absolute), ":1000001|");
    // An expiry in the past removes the key.
    assert_eq!(restore("1000000", &absolute), ":-2|");
    assert_eq!(restore("0", &absolute), ":-1|");
    let largest = i64::MAX.to_string();
    assert_eq!(restore(&largest, &[b"replace"]), ":-2|");
    assert_eq!(restore(&largest, &absolute), format!(":{largest}|"));
}

/// The payload of a list, a set or a hash that a command makes.
fn payload_of(line: &str) -> Vec<u8> {
    let mut replica = Replica::new();
    assert!(!replica.run(line).starts_with('-'), "{line}");
    dump(&replica, "piece")
}

#[test]
fn a_piece_is_added_once_and_where_it_belongs() {
    let mut replica = Replica::new();
    let mut upload = |count: &str, payload: &[u8]| {
        let args = [b"quorate", b"upload".as_slice(), b"key", count.as_bytes()];
        replica.run_args(&[&args[..], &[payload]].concat())
    };
    let (first, second) = (payload_of("RPUSH piece a b"), payload_of("RPUSH piece b c"));
    assert_eq!(upload("1", &first), ":0|");
    assert_eq!(upload("0", &first), ":2|");
    // The same pieces again, as if the replies had been lost.
    assert_eq!(upload("0", &first), ":2|");
    assert_eq!(upload("2", &second), ":4|");
    assert_eq!(upload("2", &second), ":4|");
    assert_eq!(
        upload("4", &payload_of("SADD piece a")),
        "-WRONGTYPE Operation against a key holding the wrong kind of value|"
    );
    assert_eq!(
        upload("x", &first),
        "-ERR value is not an integer or out of range|"
    );
    let list = "*4|$1|a|$1|b|$1|b|$1|c|";
    assert_eq!(replica.run("LRANGE key 0 -1"), list);
    // An abandoned upload expires after a day.
    assert_eq!(replica.run("PTTL key"), ":86400000|");
}

#[test]
fn a_piece_cannot_lower_the_last_id_of_a_stream() {
    let mut replica = Replica::new();
    let mut upload = |count: &[u8], line: &str| {
        replica.run_args(&[b"quorate", b"upload", b"key", count, &payload_of(line)])
    };
    assert_eq!(upload(b"0", "XADD piece 10 f v"), ":1|");
    assert!(upload(b"1", "XADD piece 1 f v").starts_with("-ERR the piece ends before"));
    assert!(replica.run("XADD key 2 f v").starts_with("-ERR The ID"));
}

#[test]
fn pieces_of_a_set_may_overlap() {
    let mut replica = Replica::new();
    for (count, line, reply) in [
        ("0", "SADD piece a b", ":2|"),
        ("2", "SADD piece b c d", ":4|"),
        ("4", "SADD piece d", ":4|"),
    ] {
        let args = [b"quorate", b"upload".as_slice(), b"key", count.as_bytes()];
        let payload = payload_of(line);
        let args = [&args[..], &[payload.as_slice()]].concat();
        assert_eq!(replica.run_args(&args), reply);
    }
    assert_eq!(
        replica.run("SMISMEMBER key a b c d e"),
        "*5|:1|:1|:1|:1|:0|"
    );
}

#[test]
fn fields_keep_their_times() {
    let mut replica = Replica::new();
    replica.run("HSET hash a 1 b 2 c 3");
    replica.run("HPEXPIREAT hash 5000000 FIELDS 1 a");
    replica.run("HPEXPIREAT hash 4000000 FIELDS 1 b");
    let payload = dump(&replica, "hash");
    assert_eq!(restore(&mut replica, "copy", &payload), "+OK|");
    let times = replica.run("HPEXPIRETIME copy FIELDS 3 a b c");
    assert_eq!(times, "*3|:5000000|:4000000|:-1|");
    assert_eq!(replica.run("HGET copy c"), "$1|3|");
}

#[test]
fn payloads_and_restored_values_do_not_depend_on_pauses() {
    let mut replica = Replica::new();
    let keys = fill(&mut replica);
    replica.run("SETRANGE long 70000 x");
    replica.run("HEXPIRE hash 100 FIELDS 2 f3 f17");
    for id in 7..300 {
        replica.run(&format!("XADD stream {id} f v"));
    }
    for key in keys {
        replica.store.begin_turn(u64::MAX);
        let payload = dump(&replica, key);
        (replica.steps_per_turn, replica.pause_count) = (1, 0);
        assert_eq!(restore(&mut replica, "copy", &payload), "+OK|", "{key}");
        assert!(replica.pause_count > 0, "{key}");
        assert_eq!(dump(&replica, "copy"), payload, "{key}");
    }
}

/// The corpus holds payloads of Redis 7.0 without their footers.
#[test]
fn the_fuzz_target_passes_with_each_byte_of_its_corpus_changed() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/restore");
    for file in std::fs::read_dir(folder).expect("the corpus") {
        let input = std::fs::read(file.expect("a file").path()).expect("a readable file");
        fuzz::restore(&input);
        for at in 0..input.len() {
            for mask in [1, 0x80] {
                let mut changed = input.clone();
                changed[at] ^= mask;
                fuzz::restore(&changed);
            }
        }
    }
}
