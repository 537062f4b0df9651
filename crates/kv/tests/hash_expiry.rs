//! Hash field expiry: a model, the removal limit, and log time versus the node's clock.

use std::collections::BTreeMap;

use crate::support::Replica;
use kv::{EXPIRE_PER_ENTRY_MAX, ReadOutcome, SnapshotLoader, Store};
use proptest::prelude::*;

const SECRET: [u8; 16] = *b"0123456789abcdef";

/// Copies a store through a snapshot.
fn reloaded(store: &Store) -> Store {
    let frozen = store.freeze();
    let mut loader = SnapshotLoader::new(
        SECRET,
        store.applied(),
        store.time_ms(),
        kv::Spill::in_memory(),
    );
    for block in frozen.blocks().map(Result::unwrap) {
        loader.block(&block).expect("our own block");
    }
    let loaded = loader.finish();
    assert_eq!(loaded.state_hash(), store.state_hash());
    assert_eq!(loaded.rolling_hash(), store.rolling_hash());
    assert_eq!(loaded.next_expiry(), store.next_expiry());
    loaded
}

#[test]
fn fields_expire_alone_and_the_hash_goes_with_the_last() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("HSET h a 1 b 2 c 3", ":3|"),
        ("HPEXPIRE h 100 FIELDS 2 a x", "*2|:1|:-2|"),
        ("HEXPIRE h 10 FIELDS 1 b", "*1|:1|"),
        ("HPTTL h FIELDS 4 a b c x", "*4|:100|:10000|:-1|:-2|"),
        ("HTTL h FIELDS 2 a b", "*2|:1|:10|"),
        ("HEXPIRETIME h FIELDS 1 b", "*1|:1010|"),
        ("HPEXPIRETIME h FIELDS 1 b", "*1|:1010000|"),
        ("OBJECT ENCODING h", "$10|listpackex|"),
    ]);
    replica.advance(99);
    assert_eq!(replica.run("HGET h a"), "$1|1|");
    replica.advance(1);
    replica.expect(&[
        ("HGET h a", "$-1|"),
        ("HLEN h", ":2|"),
        ("HGETALL h", "*4|$1|b|$1|2|$1|c|$1|3|"),
        ("HPERSIST h FIELDS 3 a b c", "*3|:-2|:1|:-1|"),
        ("OBJECT ENCODING h", "$8|listpack|"),
        ("HEXPIREAT h 1020 FIELDS 2 b c", "*2|:1|:1|"),
    ]);
    replica.advance(19_900);
    replica.expect(&[("EXISTS h", ":0|"), ("DBSIZE", ":0|")]);
    assert_eq!(replica.store.next_expiry(), None);
}

#[test]
fn conditions_and_times_that_have_passed() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("HSET h a 1 b 2", ":2|"),
        ("HPEXPIRE h 100 XX FIELDS 1 a", "*1|:0|"),
        ("HPEXPIRE h 100 GT FIELDS 1 a", "*1|:0|"),
        ("HPEXPIRE h 100 LT FIELDS 1 a", "*1|:1|"),
        ("HPEXPIRE h 100 NX FIELDS 2 a b", "*2|:0|:1|"),
        ("HPEXPIRE h 100 gt FIELDS 1 a", "*1|:0|"),
        ("HPEXPIRE h 101 GT FIELDS 1 a", "*1|:1|"),
        ("HPEXPIRE h 101 LT FIELDS 1 a", "*1|:0|"),
        ("HPEXPIREAT h 1000000 FIELDS 1 a", "*1|:2|"),
        ("HGETALL h", "*2|$1|b|$1|2|"),
        ("HEXPIRE h 0 FIELDS 2 b b", "*2|:2|:-2|"),
        ("EXISTS h", ":0|"),
        ("HEXPIRE h 0 FIELDS 2 b b", "*2|:-2|:-2|"),
    ]);
    let refused = [
        (
            "HEXPIRE h x FIELDS 1 a",
            "value is not an integer or out of range",
        ),
        (
            "HEXPIRE h -1 FIELDS 1 a",
            "invalid expire time, must be >= 0",
        ),
        (
            "HEXPIRE h 70368744178 FIELDS 1 a",
            "invalid expire time in 'hexpire' command",
        ),
        (
            "HPEXPIREAT h 70368744177664 FIELDS 1 a",
            "invalid expire time in 'hpexpireat' command",
        ),
        (
            "HEXPIRE h 1 FIELDS 0 a",
            "Parameter `numFields` should be greater than 0",
        ),
        (
            "HTTL h FIELDS 0 a",
            "Number of fields must be a positive integer",
        ),
        (
            "HTTL h FIELDS 2 a",
            "The `numfields` parameter must match the number of arguments",
        ),
        (
            "HTTL h 1 FIELDS a",
            "Mandatory argument FIELDS is missing or not at the right position",
        ),
    ];
    for (line, error) in refused {
        assert_eq!(replica.run(line), format!("-ERR {error}|"), "{line}");
    }
    replica.run("SET s 1");
    assert!(
        replica
            .run("HEXPIRE s x FIELDS 1 a")
            .starts_with("-WRONGTYPE")
    );
}

#[test]
fn a_new_value_ends_the_time_and_a_number_that_is_counted_keeps_it() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("HSETEX h PX 50 FIELDS 3 a 1 b 2 c 3", ":1|"),
        ("HSET h a 5", ":0|"),
        ("HINCRBY h b 5", ":7|"),
        ("HINCRBYFLOAT h c 0.5", "$3|3.5|"),
        ("HPTTL h FIELDS 3 a b c", "*3|:-1|:50|:50|"),
        ("HSETEX h KEEPTTL FIELDS 2 b 8 d 9", ":1|"),
        ("HPTTL h FIELDS 2 b d", "*2|:50|:-1|"),
        ("HSETEX h FIELDS 1 b 9", ":1|"),
        ("HPTTL h FIELDS 1 b", "*1|:-1|"),
        ("HSETEX h FNX FIELDS 2 b 0 x 0", ":0|"),
        ("HSETEX h FXX FIELDS 2 b 0 x 0", ":0|"),
        ("HSETEX h FXX EX 1 FIELDS 1 b 4", ":1|"),
        ("HGETEX h FIELDS 2 b x", "*2|$1|4|$-1|"),
        ("HGETEX h PERSIST FIELDS 2 b x", "*2|$1|4|$-1|"),
        ("HPTTL h FIELDS 1 b", "*1|:-1|"),
        ("HGETEX h PXAT 1000070 FIELDS 1 b", "*1|$1|4|"),
        ("HPTTL h FIELDS 1 b", "*1|:70|"),
        ("HGETEX h PX 0 FIELDS 1 b", "*1|$1|4|"),
        ("HGETDEL h FIELDS 2 b c", "*2|$-1|$3|3.5|"),
        ("HSETEX h EX 0 FIELDS 2 a 1 d 1", ":1|"),
        ("EXISTS h", ":0|"),
        ("HSETEX h EX 0 FIELDS 1 a 1", ":1|"),
        ("EXISTS h", ":0|"),
    ]);
    let one_of = "Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified";
    let refused = [
        (
            "HSETEX h FNX FXX FIELDS 1 a 1",
            "Only one of FXX or FNX arguments can be specified",
        ),
        ("HSETEX h KEEPTTL EX 1 FIELDS 1 a 1", one_of),
        (
            "HSETEX h EX FIELDS 1 a 1",
            "value is not an integer or out of range",
        ),
        ("HSETEX h GT FIELDS 1 a 1", "unknown argument: GT"),
        ("HSETEX h FIELDS x a 1", "invalid number of fields"),
        ("HSETEX h FIELDS 2 a 1", "wrong number of arguments"),
        ("HSETEX h FIELDS 2 a 1 b", "wrong number of arguments"),
        (
            "HGETEX h EX 1 FIELDS",
            "wrong number of arguments for 'hgetex' command",
        ),
    ];
    for (line, error) in refused {
        assert_eq!(replica.run(line), format!("-ERR {error}|"), "{line}");
    }
}

#[test]
fn copies_and_new_names_keep_the_times() {
    let mut replica = Replica::new();
    replica.run("HSETEX h PX 50 FIELDS 2 a 1 b 2");
    replica.expect(&[("COPY h copy", ":1|"), ("RENAME h name", "+OK|")]);
    replica.expect(&[
        ("MOVE copy 1", ":1|"),
        ("HPERSIST name FIELDS 1 a", "*1|:1|"),
    ]);
    assert_eq!(replica.store.next_expiry(), Some(1_000_050));
    replica.advance(50);
    assert_eq!(replica.run("HGETALL name"), "*2|$1|a|$1|1|");
    replica.database = 1;
    assert_eq!(replica.run("DBSIZE"), ":0|");
    assert_eq!(replica.store.next_expiry(), None);
}

/// A read must neither show a field that is gone elsewhere nor hide one that is not.
#[test]
fn a_field_that_is_due_by_the_clock_stops_a_read() {
    let mut replica = Replica::new();
    replica.run("HSETEX h PX 50 FIELDS 1 a 1");
    replica.run("HSET h b 2");
    replica.wall_ms = replica.time_ms + 49;
    assert_eq!(replica.outcome("HGET h b"), ReadOutcome::Done);
    replica.wall_ms = replica.time_ms + 50;
    assert_eq!(replica.outcome("HLEN h"), ReadOutcome::DueByClock);
    replica.advance(50);
    assert_eq!(replica.run("HLEN h"), ":1|");
}

/// One entry removes a limited number of fields. The rest must still be invisible.
#[test]
fn fields_that_are_not_removed_yet_are_not_shown() {
    let mut replica = Replica::with_secret(SECRET);
    let count = 2 * EXPIRE_PER_ENTRY_MAX + 500;
    let pairs: String = (0..count)
        .map(|field| format!(" f{field} {field}"))
        .collect();
    replica.run(&format!("HSETEX h PX 50 FIELDS {count}{pairs}"));
    replica.run("HSET h stays 1");
    let version = replica.store.version(0, b"h");
    replica.advance(50);
    assert_ne!(replica.store.version(0, b"h"), version);
    for left in [true, true, false] {
        assert_eq!(replica.store.next_expiry().is_some(), left);
        replica.expect(&[
            ("HLEN h", ":1|"),
            ("HGET h f2400", "$-1|"),
            ("HGETALL h", "*2|$5|stays|$1|1|"),
            ("HSCAN h 0 COUNT 10000", "*2|$1|0|*2|$5|stays|$1|1|"),
            ("HRANDFIELD h", "$5|stays|"),
            ("HRANDFIELD h 5", "*1|$5|stays|"),
            ("HTTL h FIELDS 1 f2400", "*1|:-2|"),
        ]);
        reloaded(&replica.store);
        replica.advance(0);
    }
    replica.run(&format!("HSETEX h PX 50 FIELDS {count}{pairs}"));
    replica.advance(50);
    replica.expect(&[
        ("HSETNX h f2400 new", ":1|"),
        ("HDEL h f2300 stays f2400", ":2|"),
        ("EXISTS h", ":0|"),
    ]);
}

#[test]
fn the_expiry_of_fields_is_told_and_that_of_a_key_only_if_it_goes() {
    let mut replica = Replica::new();
    replica.run("HSETEX h PX 50 FIELDS 2 a 1 b 2");
    replica.run("HPEXPIRE h 60 FIELDS 1 b");
    let mut told = |time_ms| {
        replica.advance(time_ms);
        let events = replica.store.take_expired();
        let names = events.iter().map(|(event, _, _)| event.name());
        names.collect::<Vec<_>>()
    };
    assert_eq!(told(50), ["hexpired"]);
    assert_eq!(told(10), ["hexpired", "del"]);
}

#[derive(Clone, Debug)]
enum Operation {
    Set(u8),
    Count(u8),
    Delete(u8),
    Expire(u8, u64),
    SetWithTime(u8, u64),
    Persist(u8),
    Pass(u64),
    Reload,
}

fn steps() -> impl Strategy<Value = Vec<Operation>> {
    let field = || any::<u8>();
    let step = prop_oneof![
        4 => field().prop_map(Operation::Set),
        1 => field().prop_map(Operation::Count),
        2 => field().prop_map(Operation::Delete),
        4 => (field(), 0..90_u64).prop_map(|(field, time)| Operation::Expire(field, time)),
        4 => (field(), 0..90_u64).prop_map(|(field, time)| Operation::SetWithTime(field, time)),
        1 => field().prop_map(Operation::Persist),
        3 => (0..20_u64).prop_map(Operation::Pass),
        1 => Just(Operation::Reload),
    ];
    prop::collection::vec(step, 1..200)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Both representations of a hash behave as a map of fields with times.
    #[test]
    fn a_hash_is_a_map_of_fields_that_expire(steps in steps(), is_large in any::<bool>()) {
        let mut replica = Replica::with_secret(SECRET);
        let long = "x".repeat(if is_large { 70 } else { 7 });
        let name = |field: u8| format!("{}{long}", field % 64);
        let mut model: BTreeMap<String, (i64, Option<u64>)> = BTreeMap::new();
        for step in steps {
            match step {
                Operation::Set(field) => {
                    replica.run(&format!("HSET h {} 1", name(field)));
                    model.insert(name(field), (1, None));
                }
                Operation::Count(field) => {
                    replica.run(&format!("HINCRBY h {} 1", name(field)));
                    model.entry(name(field)).or_insert((0, None)).0 += 1;
                }
                Operation::Delete(field) => {
                    let reply = replica.run(&format!("HDEL h {}", name(field)));
                    let removed = model.remove(&name(field));
                    prop_assert_eq!(reply, format!(":{}|", u8::from(removed.is_some())));
                }
                Operation::Expire(field, time) => {
                    replica.run(&format!("HPEXPIRE h {time} FIELDS 1 {}", name(field)));
                    let expire_at = replica.time_ms + time;
                    model.entry(name(field)).and_modify(|it| it.1 = Some(expire_at));
                }
                Operation::SetWithTime(field, time) => {
                    replica.run(&format!("HSETEX h PX {time} FIELDS 1 {} 7", name(field)));
                    model.insert(name(field), (7, Some(replica.time_ms + time)));
                }
                Operation::Persist(field) => {
                    replica.run(&format!("HPERSIST h FIELDS 1 {}", name(field)));
                    model.entry(name(field)).and_modify(|it| it.1 = None);
                }
                Operation::Pass(time) => replica.advance(time),
                Operation::Reload => replica.store = reloaded(&replica.store),
            }
            let now = replica.time_ms;
            model.retain(|_, (_, time)| time.is_none_or(|time| time > now));
            prop_assert_eq!(replica.run("HLEN h"), format!(":{}|", model.len()));
            prop_assert_eq!(replica.run("EXISTS h"), format!(":{}|", u8::from(!model.is_empty())));
            let next = model.values().filter_map(|(_, time)| *time).min();
            prop_assert_eq!(replica.store.next_expiry(), next);
        }
        for (field, (value, time)) in &model {
            let reply = replica.run(&format!("HGET h {field}"));
            let end = format!("|{value}|");
            prop_assert!(reply.ends_with(&end));
            let time = time.map_or(-1, |time| time as i64);
            let reply = replica.run(&format!("HPEXPIRETIME h FIELDS 1 {field}"));
            prop_assert_eq!(reply, format!("*1|:{time}|"));
        }
        reloaded(&replica.store);
    }
}
