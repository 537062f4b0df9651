//! Keyspace events have the same names as in Redis.

use crate::support::Replica;
use kv::KeyEvent;

#[test]
fn commands_name_what_they_do_to_keys_and_nothing_else() {
    let mut replica = Replica::new();
    for (line, expected) in [
        ("SET a 1 EX 100", "set 0 a, expire 0 a"),
        ("SET a 1 NX", ""),
        ("SETEX a 10 1", "set 0 a, expire 0 a"),
        ("MSET a 1 b 2", "set 0 a, set 0 b"),
        ("INCR a", "incrby 0 a"),
        ("INCRBYFLOAT a 0.5", "incrbyfloat 0 a"),
        ("APPEND a x", "append 0 a"),
        ("APPEND new x", "append 0 new"),
        ("SETRANGE a 0 \"\"", ""),
        ("SETRANGE a 0 x", "setrange 0 a"),
        ("EXPIRE a 100", "expire 0 a"),
        ("PERSIST a", "persist 0 a"),
        ("PERSIST a", ""),
        ("GETEX a PERSIST", ""),
        ("GETEX a EX 100", "expire 0 a"),
        ("GETEX a PERSIST", "persist 0 a"),
        ("EXPIRE a -1", "del 0 a"),
        ("RENAME b a", "rename_from 0 b, rename_to 0 a"),
        ("COPY a b", "copy_to 0 b"),
        ("MOVE b 1", "move_from 0 b, move_to 1 b"),
        ("GET a", ""),
        ("DEL a absent", "del 0 a"),
    ] {
        replica.effects.events.clear();
        replica.run(line);
        let events: Vec<String> = replica.effects.events.iter().map(shown).collect();
        assert_eq!(events.join(", "), expected, "{line}");
    }
}

fn shown((event, database, key): &(KeyEvent, u8, String)) -> String {
    format!("{} {database} {key}", event.name())
}

#[test]
fn the_creation_of_a_key_is_told_before_its_change_and_only_then() {
    let mut replica = Replica::new();
    for line in [
        "SET a 1 PX 10",
        "SET a 2 KEEPTTL",
        "RPUSH l 1",
        "RPUSH l 2",
        "RPUSHX absent 1",
        "RENAME l m",
        "INCR n",
    ] {
        replica.run(line);
    }
    assert_eq!(replica.effects.created, ["a", "l", "m", "n"]);
}

#[test]
fn the_expiry_of_a_key_is_told_once_by_whoever_removes_it() {
    let mut replica = Replica::new();
    let due = kv::EXPIRE_PER_ENTRY_MAX + 3;
    replica.begin_entry();
    for key in 0..due {
        let key = format!("key-{key:05}");
        replica.run_in_entry(&[b"SET", key.as_bytes(), b"1", b"PX", b"10"]);
    }
    replica.effects = Default::default();
    replica.advance(10);
    let removed = replica.store.take_expired();
    assert_eq!(removed.len(), kv::EXPIRE_PER_ENTRY_MAX);
    let (event, database, key) = &removed[0];
    assert_eq!(
        (event.name(), *database, &key[..]),
        ("expired", 0, &b"key-00000"[..])
    );
    for (line, expected) in [
        ("DEL key-01000", "expired 0 key-01000"),
        ("SET key-01001 1", "expired 0 key-01001, set 0 key-01001"),
        (
            "APPEND key-01002 1",
            "expired 0 key-01002, append 0 key-01002",
        ),
    ] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        replica.run_in_entry(&words);
        let events: Vec<String> = replica
            .effects
            .events
            .drain(..)
            .map(|event| shown(&event))
            .collect();
        assert_eq!(events.join(", "), expected, "{line}");
    }
    assert_eq!(replica.effects.created, ["key-01001", "key-01002"]);
}
