//! Change feeds: their entries, options and bounds, and the protection of their streams.
//!
//! `changes/feeds.rs` checks them under generated writes.

use kv::KeyEvent;

use crate::support::Replica;

const RESERVED: &str = "-ERR the key 'f' belongs to a change feed in database 0";

fn with_feed(options: &str) -> Replica {
    let mut replica = Replica::new();
    let create = format!("QUORATE FEED CREATE f {options}");
    assert_eq!(replica.run(create.trim_end()), "+OK|");
    replica
}

/// Runs commands with `; ` between them. None may fail.
#[track_caller]
fn run_all(replica: &mut Replica, lines: &str) {
    for line in lines.split("; ") {
        let reply = replica.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

fn eval(replica: &mut Replica, script: &str) -> String {
    replica.run_args(&[b"EVAL", script.as_bytes(), b"0"])
}

#[track_caller]
fn assert_starts(reply: &str, start: &str) {
    assert!(reply.starts_with(start), "{reply}");
}

/// Returns each entry of a stream as its id, followed by its names and values.
fn entries(replica: &mut Replica, stream: &str) -> Vec<Vec<String>> {
    let reply = replica.run(&format!("XRANGE {stream} - +"));
    let entries = reply.split("*2|$").skip(1).filter(|it| it.contains('*'));
    let texts = |entry: &str| {
        let lines = entry.split_terminator('|').skip(1);
        let texts = lines.filter(|line| !line.starts_with(['$', '*']));
        texts.map(String::from).collect()
    };
    entries.map(texts).collect()
}

/// Empties a feed, and shows its entries as `event key`. A `;` follows the end of a unit.
fn drain(replica: &mut Replica, stream: &str) -> String {
    let show = |entry: &Vec<String>| {
        let end = if entry[10] == "1" { ";" } else { "," };
        format!("{} {}", entry[6], entry[2]).trim_end().to_owned() + end
    };
    let shown = Vec::from_iter(entries(replica, stream).iter().map(show));
    replica.run(&format!("XTRIM {stream} MAXLEN 0"));
    shown.join(" ")
}

/// Returns the numbers in the ids of the feed `f`.
fn numbers(replica: &mut Replica) -> Vec<u64> {
    let number = |entry: &Vec<String>| entry[0].split_once('-')?.1.parse().ok();
    entries(replica, "f").iter().filter_map(number).collect()
}

#[test]
fn an_entry_names_the_change_and_its_position() {
    let mut replica = with_feed("");
    replica.run("SET k v EX 10");
    replica.time_ms += 5;
    run_all(
        &mut replica,
        "MOVE k 3; SWAPDB 3 4; SWAPDB 2 2; FLUSHDB; FLUSHALL",
    );
    assert_eq!(
        Vec::from_iter(entries(&mut replica, "f").iter().map(|it| it.join(" "))),
        [
            "1000000-1 key k db 0 event set position 2 end 1",
            "1000005-2 key k db 0 event move_from position 3 end 0",
            "1000005-3 key k db 3 event move_to position 3 end 1",
            "1000005-4 key  db 3 event swapdb position 4 end 1 with 4",
            "1000005-5 key  db 0 event flushdb position 6 end 1",
            "1000005-6 key  db -1 event flushall position 7 end 1",
        ]
    );
}

#[test]
fn each_feed_has_the_values_that_fit_its_own_limit() {
    let mut replica = with_feed("VALUES 3");
    run_all(&mut replica, "QUORATE FEED CREATE large VALUES 1kb");
    run_all(
        &mut replica,
        "SET k abc PX 7; APPEND k d; DEL k; RPUSH list a",
    );
    let values = |replica: &mut Replica, feed| {
        Vec::from_iter(entries(replica, feed).iter().map(|it| it[11..].join(" ")))
    };
    let (string, list) = ("type string expires 1000007", "type list expires 0");
    assert_eq!(
        values(&mut replica, "f"),
        [
            format!("{string} value abc"),
            format!("{string} omitted 1"),
            "type none old-type string old-expires 1000007 old-omitted 1".to_owned(),
            format!("{list} omitted 1"),
        ]
    );
    let large = values(&mut replica, "large");
    assert_eq!(large[1], format!("{string} value abcd"));
    assert_starts(&large[3], &format!("{list} value "));
}

/// Returns the event, the key and the fields of VALUES of each entry of the feed `f`.
fn with_values(replica: &mut Replica) -> Vec<String> {
    let line = |it: &Vec<String>| format!("{} {} {}", it[6], it[2], it[11..].join(" "));
    entries(replica, "f").iter().map(line).collect()
}

#[test]
fn a_removal_has_the_last_value_from_level_6() {
    for level in [5, 6] {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        run_all(
            &mut replica,
            "SET due 1 PX 5; MSET del 2 got 3 past 4; RPUSH list a; \
             QUORATE FEED CREATE f EVENTS gx VALUES 1kb; DEL del; GETDEL got; PEXPIREAT past 1; LPOP list",
        );
        replica.advance(5);
        let line = |start: &str, expires: u64, value: u8| match level {
            5 => format!("{start} type none"),
            _ => {
                format!("{start} type none old-type string old-expires {expires} old-value {value}")
            }
        };
        let expected = [
            line("del del", 0, 2),
            line("del got", 0, 3),
            line("del past", 0, 4),
            "del list type none".to_owned(),
            line("expired due", 1_000_005, 1),
        ];
        assert_eq!(with_values(&mut replica), expected);
    }
}

#[test]
fn a_write_that_finds_an_expired_key_reports_its_value() {
    for write in ["SET z new", "APPEND z new", "RPUSH z new", "DEL z"] {
        let mut replica = with_feed("MATCH z EVENTS x VALUES 1kb");
        // An entry removes only so many expired keys before its writes run.
        eval(
            &mut replica,
            "for i = 1, 5000 do redis.call('set', i, 1, 'px', 4) end",
        );
        replica.run("SET z old PX 5");
        replica.time_ms += 5;
        replica.run(write);
        assert!(replica.store.next_expiry().is_some());
        let line = "expired z type none old-type string old-expires 1000005 old-value old";
        assert_eq!(with_values(&mut replica), [line], "{write}");
    }
}

#[test]
fn old_values_never_keep_a_deletion_from_its_budget() {
    let mut replica = with_feed("EVENTS g VALUES 1mb");
    let keys = Vec::from_iter((0..40).map(|number| format!("k{number}")));
    for key in &keys {
        replica.run(&format!("SETRANGE {key} 999999 v"));
    }
    replica.run("QUORATE SET command-bytes-max 16mb");
    assert_eq!(replica.run(&format!("DEL {}", keys.join(" "))), ":40|");
    let entries = entries(&mut replica, "f");
    let omitted = entries.iter().filter(|it| it[17] == "old-omitted");
    assert_eq!((entries.len(), omitted.count()), (40, 32));
}

#[test]
fn evicted_values_neither_refuse_a_write_nor_empty_the_cache() {
    let value = "v".repeat(1_000);
    for (bound, omitted_share) in [("", 0..5), ("MAXAGE 3600", 50..100)] {
        let mut replica = with_feed(&format!("EVENTS e VALUES 2kb {bound}"));
        replica.run("QUORATE SET maxmemory 8mb maxmemory-policy allkeys-random");
        let mut omitted_count = 0;
        for number in 0..12_000 {
            run_all(&mut replica, &format!("SET k{number} {value}"));
            omitted_count +=
                u32::from(number >= 8_000 && newest(&mut replica).ends_with("old-omitted|$1|1|"));
        }
        assert!(
            omitted_share.contains(&(omitted_count * 99 / 4_000)),
            "{omitted_count}"
        );
        assert!(replica.store.key_count(0) > 4_000, "{bound}");
    }
}

#[test]
fn the_end_of_a_unit_is_its_last_entry_that_passes_the_filters() {
    let mut replica = with_feed("MATCH a* MATCH ?z");
    run_all(&mut replica, "QUORATE FEED CREATE lists EVENTS lx");
    replica.begin_entry();
    replica.store.begin_transaction();
    for line in ["RPUSH a 1", "SET bz 1 PX 5", "RPUSH b 1", "SET c 1"] {
        replica.run_in_entry(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    }
    assert_eq!(replica.run("XLEN f"), ":0|");
    replica.store.end_transaction(&mut replica.effects);
    eval(
        &mut replica,
        "redis.call('lpop', 'a') redis.call('del', 'c')",
    );
    replica.advance(5);
    assert_eq!(
        drain(&mut replica, "f"),
        "rpush a, set bz; lpop a, del a; expired bz;"
    );
    assert_eq!(
        drain(&mut replica, "lists"),
        "rpush a, rpush b; lpop a; expired bz;"
    );
}

#[test]
fn a_long_key_matches_only_prefixes() {
    let mut replica = with_feed("MATCH *z MATCH b*");
    for (first, length) in [("a", 16 << 10), ("a", 17 << 10), ("b", 17 << 10)] {
        replica.run(&format!("SET {}z v", first.repeat(length - 1)));
    }
    let keys = entries(&mut replica, "f").into_iter();
    let keys = keys.map(|it| (it[2].as_bytes()[0], it[2].len() >> 10));
    assert_eq!(Vec::from_iter(keys), [(b'a', 16), (b'b', 17)]);
}

#[test]
fn no_feed_reports_a_feed_or_a_consumer() {
    let mut replica = with_feed("");
    run_all(
        &mut replica,
        "QUORATE FEED CREATE other; XGROUP CREATE other g 0",
    );
    run_all(&mut replica, "XADD s 1-1 a b; XGROUP CREATE s g 0");
    run_all(
        &mut replica,
        "XREADGROUP GROUP g c STREAMS s other > >; XACK s g 1-1",
    );
    run_all(
        &mut replica,
        "XTRIM other MAXLEN 0; QUORATE FEED DELETE other",
    );
    assert_eq!(drain(&mut replica, "f"), "xadd s; xgroup-create s;");
}

#[test]
fn a_unit_changes_the_stream_once_for_its_watchers() {
    let mut replica = with_feed("");
    let version = replica.store.version(0, b"f");
    replica.effects.events.clear();
    replica.run("MSET a 1 b 2");
    let keys = replica.effects.events.iter().map(|(_, _, key)| &key[..]);
    assert_eq!(Vec::from_iter(keys), ["a", "b", "f"]);
    assert_eq!(replica.effects.events[2].0, KeyEvent::Stream("xadd"));
    assert_ne!(replica.store.version(0, b"f"), version);
}

#[test]
fn entries_count_in_the_budget_and_an_undone_write_has_none() {
    let touch = "for i = 1, 20 do redis.call('setrange', 'k', 0, i) end";
    let mut replica = with_feed("MATCH other VALUES 1mb");
    run_all(
        &mut replica,
        "QUORATE SET command-bytes-max 1mb; SETRANGE k 99999 v",
    );
    assert_eq!(eval(&mut replica, touch), "$-1|");
    run_all(
        &mut replica,
        "QUORATE FEED CREATE f VALUES 1mb REPLACE; SETRANGE k 0 v",
    );
    let before = replica.store.data_bytes();
    assert!(eval(&mut replica, touch).contains("(command-bytes-max)"));
    assert_eq!(replica.store.data_bytes(), before);

    // Without a feed, this command is too small to need a journal.
    run_all(&mut replica, "QUORATE SET command-steps-max 1000");
    assert!(
        replica
            .run("PEXPIRE k 5000")
            .contains("(command-steps-max)")
    );
    run_all(&mut replica, "DEL k");
    assert_eq!(numbers(&mut replica), [1, 2]);
    assert_eq!(drain(&mut replica, "f"), "setrange k; del k;");
}

/// The charges and the stored entries are part of the log's meaning.
#[test]
fn charges_and_entries_are_those_of_the_feature_level() {
    let lines = "QUORATE FEED CREATE f MATCH *k MATCH s* VALUES 1kb MAXBYTES 600; \
        SET k v PX 9; RPUSH lk a 1; SADD s 1 2; SADD s x; HSET hk f v; ZADD sz 1.5 m; \
        XADD sx 1-1 f v; HPEXPIRE hk 5 FIELDS 1 f; SWAPDB 0 1";
    for (level, hash) in [
        (6, 2_452_056_402_511_288_712),
        (7, 5_997_421_661_570_345_634),
    ] {
        let mut replica = Replica::new();
        replica.store.set_feature_level(level);
        run_all(&mut replica, lines);
        let store = &replica.store;
        assert_eq!((store.applied_steps(), store.state_hash()), (797, hash));
    }
}

#[test]
fn costly_expiries_are_spread_over_entries() {
    let mut replica = with_feed("VALUES 1mb MAXLEN 1");
    let large = "v".repeat(500_000);
    for number in 0..30 {
        replica.run(&format!("HSET h{number} large {large} brief v"));
        replica.run(&format!("HPEXPIRE h{number} 1 FIELDS 1 brief"));
    }
    replica.advance(1);
    assert!(replica.store.next_expiry().is_some());
    replica.advance(0);
    assert_eq!(replica.store.next_expiry(), None);
}

#[test]
fn bounds_remove_the_oldest_entries_and_never_the_newest() {
    let write = |replica: &mut Replica, count| (0..count).for_each(|_| run_all(replica, "INCR n"));
    let mut replica = with_feed("MAXLEN 20");
    write(&mut replica, 22);
    assert_eq!(numbers(&mut replica), Vec::from_iter(1..=22));
    write(&mut replica, 1);
    assert_eq!(numbers(&mut replica), Vec::from_iter(4..=23));

    let mut replica = with_feed("MAXAGE 10");
    for time_ms in [6_000, 5_001, 60_000] {
        write(&mut replica, 2);
        replica.advance(time_ms);
    }
    assert_eq!(numbers(&mut replica), [3, 4, 5, 6]);
    write(&mut replica, 1);
    assert_eq!(numbers(&mut replica), [7]);

    let mut replica = with_feed("MAXBYTES 1");
    write(&mut replica, 3);
    assert_eq!(numbers(&mut replica), [3]);
}

#[test]
fn a_large_entry_displaces_thousands_of_small_ones() {
    let mut replica = with_feed("MAXBYTES 200kb VALUES 1mb");
    eval(
        &mut replica,
        "for i = 1, 5000 do redis.call('set', 'k', '') end",
    );
    run_all(&mut replica, "SETRANGE k 150000 v; DEL k");
    let bytes = replica.store.data_bytes();
    assert!((150_000..210_000).contains(&bytes), "{bytes}");
}

#[test]
fn a_feed_without_a_bound_takes_a_tenth_of_maxmemory() {
    let mut replica = with_feed("");
    assert!(
        replica
            .run("QUORATE FEED LIST")
            .contains("maxbytes|:67108864|")
    );
    run_all(&mut replica, "QUORATE SET maxmemory 50000");
    (0..1_000).for_each(|_| run_all(&mut replica, "INCR n"));
    let bytes = replica.store.data_bytes();
    assert!((4_500..6_000).contains(&bytes), "{bytes}");
    assert_eq!(numbers(&mut replica).last(), Some(&1_000));
}

/// Returns the last entry of the feed `f`.
fn newest(replica: &mut Replica) -> String {
    replica.run("XREVRANGE f + - COUNT 1")
}

#[test]
fn pops_and_expiries_of_a_full_store_make_entries_without_values() {
    let large = "v".repeat(500_000);
    for (level, by_room) in [(6, false), (6, true), (5, false)] {
        for is_expiry in [false, true] {
            let mut replica = with_feed("MAXAGE 3600 VALUES 1mb EVENTS lh");
            replica.store.set_feature_level(level);
            run_all(
                &mut replica,
                &format!("RPUSH l{} {large}", " job".repeat(20)),
            );
            for ms in 1..=20 {
                run_all(&mut replica, &format!("HSETEX h PX {ms} FIELDS 1 {ms} v"));
            }
            run_all(
                &mut replica,
                &format!("HSET h large {large}; XTRIM f MAXLEN 0"),
            );
            match by_room {
                true => replica.set_room(1 << 20),
                false => run_all(&mut replica, "QUORATE SET maxmemory 2mb"),
            }
            for _ in 0..20 {
                match is_expiry {
                    true => replica.advance(1),
                    false => assert_eq!(replica.run("LPOP l"), "$3|job|"),
                }
            }
            assert_eq!(replica.run("XLEN f"), ":20|");
            assert_eq!(replica.store.data_bytes() <= 6 << 20, level == 6);
            assert_eq!(newest(&mut replica).ends_with("omitted|$1|1|"), level == 6);
        }
    }
}

#[test]
fn a_cache_at_its_limit_keeps_the_values_of_its_feed() {
    let mut replica = with_feed("MAXBYTES 5mb VALUES 1mb EVENTS $");
    run_all(
        &mut replica,
        "QUORATE SET maxmemory 7mb maxmemory-policy allkeys-random",
    );
    for number in 0..20 {
        run_all(&mut replica, &format!("SETRANGE k{number} 500000 last"));
        assert!(newest(&mut replica).ends_with("last|"), "{number}");
    }
    assert!(replica.store.key_count(0) < 10);
}

#[test]
fn an_overfull_store_is_drained_and_new_entries_displace_the_oldest() {
    for by_room in [false, true] {
        let mut replica = with_feed("MAXAGE 3600 EVENTS l");
        let key = "k".repeat(20_000);
        let push = format!("RPUSH {key}{}", " job".repeat(300));
        run_all(&mut replica, &format!("SETRANGE zeros 30000000 v; {push}"));
        match by_room {
            true => replica.set_room(0),
            false => run_all(&mut replica, "QUORATE SET maxmemory 1mb"),
        }
        let before = replica.store.data_bytes();
        for _ in 0..150 {
            assert_eq!(replica.run(&format!("LPOP {key}")), "$3|job|");
            let pop = format!("return redis.call('lpop', '{key}')");
            assert_eq!(eval(&mut replica, &pop), "$3|job|");
        }
        let growth = replica.store.data_bytes() - before;
        assert!((4_100_000..4_250_000).contains(&growth), "{growth}");
        let numbers = numbers(&mut replica);
        assert_eq!(numbers, Vec::from_iter(numbers[0]..=301));
    }
}

#[test]
fn only_readers_change_the_stream() {
    let mut replica = with_feed("");
    run_all(&mut replica, "RPUSH list 1; GEOADD geo 1 1 m");
    let writes = "DEL list f; UNLINK f; SET f v; MSET a 1 f 2; EXPIRE f 1; RENAME f g; RENAME list f; \
        MOVE f 1; COPY list f DB 1; SORT list STORE f; XADD f * a b; XSETID f 9999999-0; \
        XCFGSET f IDMP-MAXSIZE 1; XIDMPRECORD f p a 1; \
        GEORADIUS geo 1 1 1 km STORE f; ZUNIONSTORE f 1 geo; BITOP NOT f a; BLMOVE list f LEFT LEFT 0";
    for line in writes.split("; ") {
        assert_starts(&replica.run(line), RESERVED);
    }
    assert_starts(
        &eval(&mut replica, "return redis.pcall('del', 'f')"),
        RESERVED,
    );
    replica.expect(&[
        ("XDELEX f IDS 1 0-0", "*1|:-1|"),
        ("XACKDEL f g IDS 1 0-0", "*1|:-1|"),
    ]);
    assert_starts(&replica.run("XNACK f g FAIL IDS 1 0-0"), "-NOGROUP");
    replica.database = 1;
    for line in ["SET f v", "XGROUP CREATE f g 0 MKSTREAM"] {
        assert_starts(&replica.run(line), RESERVED);
    }
    replica.database = 0;
    run_all(
        &mut replica,
        "SET k f; COPY f copy; XGROUP CREATE f g 0; XREADGROUP GROUP g c STREAMS f >",
    );
    run_all(
        &mut replica,
        "XAUTOCLAIM f g d 0 0; XACK f g 1000000-1; XDEL f 1000000-1",
    );
    assert_eq!(drain(&mut replica, "f"), "zadd geo; set k; copy_to copy;");
}

#[test]
fn entries_and_groups_survive_flushes_swaps_and_snapshots() {
    let mut replica = with_feed("MATCH k");
    run_all(
        &mut replica,
        "XGROUP CREATE f g 0; SET k v; XREADGROUP GROUP g c STREAMS f >",
    );
    run_all(
        &mut replica,
        "SWAPDB 1 0; FLUSHDB; FLUSHALL; QUORATE SET script-steps-max 10000",
    );
    let endless = "redis.call('swapdb', 0, 2) redis.call('flushall') while true do end";
    assert_starts(&eval(&mut replica, endless), "-ERR the script");
    let mut replica = replica.reloaded();
    run_all(&mut replica, "MSET other 1 k 2");
    assert_starts(&replica.run("XPENDING f g"), "*4|:1|");
    assert_eq!(numbers(&mut replica), [1, 2, 3, 4, 5]);
    assert_eq!(
        drain(&mut replica, "f"),
        "set k; swapdb; flushdb; flushall; set k;"
    );
    assert_eq!([0, 1, 2].map(|it| replica.store.key_count(it)), [3, 0, 0]);
}

#[test]
fn the_stream_is_never_evicted_and_a_full_store_takes_no_new_feed() {
    for policy in ["allkeys-random", "allkeys-lru"] {
        let mut replica = with_feed("MAXLEN 9");
        run_all(
            &mut replica,
            &format!("SET k v; QUORATE SET maxmemory 1 maxmemory-policy {policy}"),
        );
        replica.advance(1);
        assert!(!replica.store.state().needs_eviction());
        assert_eq!(drain(&mut replica, "f"), "set k; evicted k;");
        assert_starts(&replica.run("QUORATE FEED CREATE other"), "-OOM");
        run_all(
            &mut replica,
            "QUORATE FEED CREATE f MAXLEN 9; QUORATE FEED CREATE f MAXLEN 1 REPLACE",
        );
        assert_eq!(replica.run("QUORATE FEED DELETE f"), ":1|");
    }
}

#[test]
fn create_can_be_repeated_and_replaces_only_when_asked() {
    let mut replica = with_feed("MATCH b MATCH a EVENTS $g MAXAGE 60");
    run_all(
        &mut replica,
        "SET a 1; quorate feed create f maxage 60 events g$ match a match b",
    );
    let listed = "*1|*20|$4|name|$1|f|$2|db|:0|$5|match|*2|$1|a|$1|b|$6|events|$2|g$|$6|maxlen|:0|\
        $6|maxage|:60|$8|maxbytes|:0|$6|values|:0|$6|length|:1|$7|last-id|$9|1000000-1|";
    assert_eq!(replica.run("QUORATE FEED LIST"), listed);
    assert_starts(
        &replica.run("QUORATE FEED CREATE f"),
        "-ERR this feed exists with other options",
    );
    replica.database = 1;
    assert_starts(
        &replica.run("QUORATE FEED CREATE f REPLACE"),
        "-ERR a feed of this name exists in database 0",
    );
    assert_starts(
        &replica.run("QUORATE FEED CREATE a"),
        "-BUSYKEY a key of this name exists in database 0",
    );
    replica.database = 0;
    run_all(&mut replica, "QUORATE FEED CREATE f REPLACE; SET c 1");
    assert_eq!(numbers(&mut replica), [1, 2]);
    replica.expect(&[
        ("QUORATE FEED DELETE f", ":1|"),
        ("QUORATE FEED DELETE a", ":0|"),
        ("QUORATE FEED LIST", "*0|"),
        ("SETNX f free", ":1|"),
    ]);
}

#[test]
fn wrong_options_and_exceeded_limits_are_refused() {
    let mut replica = Replica::new();
    let patterns = String::from_iter((0..17).map(|number| format!(" MATCH {number}")));
    let long = "x".repeat(1_025);
    for (request, error) in [
        ("CREATE", "unknown subcommand"),
        ("LIST f", "unknown subcommand"),
        ("CREATE f MATCH", "syntax error"),
        ("CREATE f COUNT 1", "syntax error"),
        ("CREATE f EVENTS KEA", "EVENTS takes"),
        ("CREATE f EVENTS \"\"", "EVENTS takes"),
        ("CREATE f MAXLEN 0", "MAXLEN, MAXAGE"),
        ("CREATE f MAXAGE -1", "MAXLEN, MAXAGE"),
        ("CREATE f MAXBYTES much", "MAXLEN, MAXAGE"),
        ("CREATE f VALUES 1025kb", "VALUES takes"),
        (
            &format!("CREATE f{patterns}"),
            "a feed has at most 16 patterns",
        ),
        (
            &format!("CREATE f MATCH {long}"),
            "a feed has at most 16 patterns",
        ),
        (&format!("CREATE {long}"), "the name of a feed"),
    ] {
        assert_starts(
            &replica.run(&format!("QUORATE FEED {request}")),
            &format!("-ERR {error}"),
        );
    }
    let most = i64::MAX;
    for number in 0..16 {
        run_all(
            &mut replica,
            &format!("QUORATE FEED CREATE f{number} MAXAGE {most} MAXLEN {most}"),
        );
    }
    assert_starts(
        &replica.run("QUORATE FEED CREATE f"),
        "-ERR a cluster has at most 16 feeds",
    );
    run_all(&mut replica, "SET k v");
    assert_eq!(drain(&mut replica, "f9"), "set k;");
}

#[test]
fn feeds_need_feature_level_5() {
    let mut replica = Replica::new();
    replica.store.set_feature_level(4);
    assert!(
        replica
            .run("QUORATE FEED CREATE f")
            .contains("needs feature level 5")
    );
    assert_eq!(replica.store.total_key_count(), 0);
}

/// Returns the ids that the old region gives after a fork, and the new region. Both write in the same milliseconds.
fn forked(level: u32, pause_ms: u64) -> (Vec<String>, Replica) {
    let [mut east, mut west] = [(); 2].map(|()| {
        let mut replica = with_feed("");
        replica.store.set_feature_level(level);
        run_all(&mut replica, "SET both 1; XGROUP CREATE f early $");
        replica
    });
    west.store.set_fork_time(Some(west.time_ms));
    west.advance(pause_ms);
    west.store.feed_gap();
    for _ in 0..8 {
        east.advance(1);
        run_all(&mut east, "MSET a 1 b 2 c 3 d 4 e 5 g 6");
        west.advance(1);
        run_all(&mut west, "SET west 1");
    }
    let ids = entries(&mut east, "f").into_iter().map(|it| it[0].clone());
    (ids.skip(1).collect(), west)
}

#[test]
fn every_id_of_a_lost_region_leads_to_the_event_lost() {
    for (level, pause_ms) in [(8, 0), (8, 3), (9, 0), (9, 3)] {
        let (ids, mut west) = forked(level, pause_ms);
        let own = Vec::from_iter(entries(&mut west, "f").into_iter().map(|it| it[0].clone()));
        // Without the leap, both regions can give the same id.
        for id in ids.iter().filter(|it| level >= 9 || !own.contains(it)) {
            for line in ["XREAD STREAMS f ID", "XRANGE f (ID +", "XREVRANGE f + (ID"] {
                let reply = west.run(&line.replace("ID", id));
                assert!(
                    reply.contains("|lost|"),
                    "level {level}: {line} with {id}: {reply}"
                );
            }
        }
        let last = ids.last().expect("an id");
        assert!(west.run(&format!("XRANGE f {last} +")).contains("|lost|"));
        assert!(
            west.run("XREADGROUP GROUP early c STREAMS f >")
                .contains("|lost|")
        );

        run_all(
            &mut west,
            &format!("XGROUP CREATE f new {last}; XGROUP SETID f early {last}"),
        );
        let script = format!(
            "redis.call('set', 'k', 1) return redis.call('xread', 'streams', 'f', '{last}')"
        );
        for reply in [
            west.run("XREADGROUP GROUP new c STREAMS f >"),
            west.run("XREADGROUP GROUP early c STREAMS f >"),
            eval(&mut west, &script),
        ] {
            assert_eq!(reply.contains("|lost|"), level >= 9, "{reply}");
        }
    }
}

#[test]
fn the_ids_of_the_new_region_lead_on_as_before() {
    let (_, mut west) = forked(kv::FEATURE_LEVEL, 3);
    let own = Vec::from_iter(entries(&mut west, "f").into_iter().map(|it| it[0].clone()));
    run_all(
        &mut west,
        &format!("XDEL f {} {}", own[4], own[own.len() - 1]),
    );
    for id in &own[2..] {
        let (time, number) = id.split_once('-').expect("an id");
        let next = number.parse::<u64>().expect("a number") + 1;
        for line in [
            format!("XREAD STREAMS f {id}"),
            format!("XREAD STREAMS f {time}"),
            "XREAD STREAMS f +".to_owned(),
            format!("XRANGE f ({id} +"),
            format!("XRANGE f {id} +"),
            format!("XRANGE f {time}-{next} +"),
            format!("XRANGE f {time} +"),
        ] {
            assert!(!west.run(&line).contains("|lost|"), "{line}");
        }
    }
}
