//! A watch of an absent key fails if the key has existed meanwhile, and hardly ever otherwise.

use crate::support::Replica;

/// Runs the commands, and returns true if a watch of `k` from between the two texts holds. A replica that has loaded a
/// snapshot must agree.
fn holds(before: &str, between: &str) -> bool {
    let mut replica = Replica::new();
    let run = |replica: &mut Replica, text: &str| {
        for line in text.split(';').filter(|it| !it.is_empty()) {
            match line {
                "LATER" => replica.advance(100),
                _ => _ = replica.run(line),
            }
        }
    };
    run(&mut replica, before);
    assert_eq!(replica.store.version(0, b"k"), 0);
    let seen = replica.store.watched_version(0, b"k");
    run(&mut replica, between);
    let holds = replica.store.holds_watch(0, b"k", seen);
    assert_eq!(replica.reloaded().store.holds_watch(0, b"k", seen), holds);
    holds
}

#[test]
fn every_way_to_come_and_go_is_seen() {
    for (before, between) in [
        ("", "SET k 1;DEL k"),
        ("SET k 1;DEL k", "SET k 1;UNLINK k"),
        ("", "SET k 1;GETDEL k"),
        ("", "RPUSH k 1;LPOP k"),
        ("SET old 1", "RENAME old k;RENAME k old"),
        ("", "SET k 1;MOVE k 1"),
        ("", "SET k 1;EXPIRE k -1"),
        ("", "SET k 1 PX 10;LATER"),
        ("", "HSET k f 1;HPEXPIRE k 10 FIELDS 1 f;LATER"),
        ("", "SET k 1;FLUSHDB"),
        ("", "SET k 1;FLUSHALL"),
        ("", "SET k 1;SWAPDB 0 1"),
        ("SET k 1;MOVE k 1", "SWAPDB 0 1;SWAPDB 0 1"),
        ("SET k 1;MOVE k 1", "SWAPDB 0 1;DEL k"),
        (
            "SET k 1;MOVE k 1",
            "SWAPDB 0 1;SWAPDB 0 2;SWAPDB 2 3;FLUSHALL",
        ),
        ("", "EVAL redis.call('set','k',1)redis.call('del','k') 0"),
        (
            "",
            "SET k 1;QUORATE SET maxmemory-policy allkeys-random maxmemory 1;LATER",
        ),
    ] {
        assert!(!holds(before, between), "{before} | {between}");
    }
}

#[test]
fn nothing_else_is_seen() {
    for (before, between) in [
        ("SET k 1;DEL k", "DEL k;LPOP k;SET k 1 XX"),
        ("SET k 1 PX 10;LATER", "LATER"),
        ("SET other 1", "DEL other;SET other 1;FLUSHDB"),
        ("SET k 1;MOVE k 1", "FLUSHALL"),
        ("SET other 1;SET k 1;MOVE k 2", "SWAPDB 0 1;SWAPDB 0 1"),
        ("SET k 1;SWAPDB 0 1", "SWAPDB 1 2"),
        (
            "QUORATE SET script-steps-max 10000",
            "EVAL redis.call('set','k',1)redis.call('del','k')while(1)do(tostring)(1)end 0",
        ),
    ] {
        assert!(holds(before, between), "{before} | {between}");
    }
}

/// Runs a command on many keys with a prefix. `value` follows each key.
fn run_on_keys(replica: &mut Replica, (name, value): (&str, &str), prefix: &str, count: usize) {
    let keys = (0..count).flat_map(|at| [format!("{prefix}{at}"), value.to_owned()]);
    let words = Vec::from_iter([name.to_owned()].into_iter().chain(keys));
    let args = words.iter().filter(|it| !it.is_empty());
    let reply = replica.run_args(&Vec::from_iter(args.map(String::as_bytes)));
    assert!(!reply.contains("ERR"), "{reply}");
}

/// Returns the number of failed watches among those of a thousand absent keys with a prefix.
fn failure_count(replica: &Replica, prefix: &str, seen: u64) -> usize {
    let holds =
        |at: &usize| (replica.store).holds_watch(0, format!("{prefix}{at}").as_bytes(), seen);
    1_000 - (0..1_000).filter(holds).count()
}

#[test]
fn the_record_is_bounded_and_misses_nothing() {
    let mut replica = Replica::new();
    run_on_keys(&mut replica, ("MSET", "1"), "old", 100_000);
    let seen = replica.store.watched_version(0, b"k");
    run_on_keys(&mut replica, ("MSET", "1"), "new", 10_000);
    run_on_keys(&mut replica, ("DEL", ""), "new", 10_000);
    run_on_keys(&mut replica, ("DEL", ""), "old", 100_000);
    let counts = |it: &Replica| ["new", "never"].map(|prefix| failure_count(it, prefix, seen));
    assert_eq!(counts(&replica), [1_000, 0]);
    run_on_keys(&mut replica, ("MSET", "1"), "newer", 55_000);
    run_on_keys(&mut replica, ("DEL", ""), "newer", 55_000);
    assert!(matches!(counts(&replica), [1_000, 1..1_000]));
    assert_eq!(counts(&replica.reloaded()), counts(&replica));
    assert!(
        replica
            .store
            .freeze()
            .blocks()
            .flat_map(Result::unwrap)
            .count()
            < 800 << 10
    );
}

#[test]
fn a_key_is_seen_before_its_expiry_removes_it_and_after_a_large_flush() {
    let mut replica = Replica::new();
    for at in 0..=kv::EXPIRE_PER_ENTRY_MAX {
        replica.run(&format!("SET early{at} 1 PXAT 2000000"));
    }
    let seen = replica.store.watched_version(0, b"k");
    replica.run("SET k 1 PXAT 2000001");
    let mut flushed = replica.reloaded();
    flushed.run("FLUSHDB");
    replica.advance(1_000_001);
    assert_eq!(
        (replica.store.key_count(0), replica.store.version(0, b"k")),
        (2, 0)
    );
    assert!(
        ![replica, flushed]
            .iter()
            .any(|it| it.store.holds_watch(0, b"k", seen))
    );
}

#[test]
fn an_older_level_keeps_no_record_and_its_watches_outlast_the_rise() {
    let mut replica = Replica::new();
    replica.store.set_feature_level(levels::DELETIONS - 1);
    let seen = replica.store.watched_version(0, b"k");
    replica.run("SET k 1");
    replica.run("DEL k");
    assert!(seen == 0 && replica.store.holds_watch(0, b"k", seen));
    assert_eq!(replica.store.setting_text(&kv::PIPELINE_ORDER), "wakes");
    replica
        .store
        .state_mut()
        .raise_feature_level(levels::DELETIONS);
    assert!(replica.store.holds_watch(0, b"k", seen));
    assert!(
        replica
            .store
            .freeze()
            .blocks()
            .map(Result::unwrap)
            .all(|it| it[0] < 4)
    );
    assert_eq!(replica.store.setting_text(&kv::PIPELINE_ORDER), "full");
}

#[test]
fn a_damaged_record_is_refused() {
    let mut replica = Replica::new();
    replica.run("SET k 1");
    replica.run("DEL k");
    let good = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .last()
        .expect("a block");
    let trace = [
        &kv::key_hash(b"k").to_le_bytes()[..],
        &(1_u64 << 20 | 1).to_le_bytes(),
    ]
    .concat();
    assert_eq!(
        good,
        [&[4, 17, 0, 0, 0, 0, 0, 0][..], &[0; 256], &trace].concat()
    );
    let loads = |block: &[u8], applied| {
        kv::SnapshotLoader::new([0; 16], applied, 1, kv::Spill::in_memory())
            .block(block)
            .is_ok()
    };
    assert!(loads(&good, 1) && !loads(&good, 0));
    assert!((0..good.len()).all(|length| loads(&good[..length], 1) == (length == 264)));
    assert!(!loads(&[&[4, 0], &good[2..]].concat(), 1));
}
