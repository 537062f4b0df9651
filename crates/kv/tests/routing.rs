//! The rule that tells which shard an operation needs.

use kv::routing::{Need, Refusal, need};
use kv::{CommandId, CommandSpec, key_slot};

const A: Result<Need, Refusal> = Ok(Need::Slot(15_495));

fn parse(line: &str) -> (&'static CommandSpec, Vec<&[u8]>) {
    let args = Vec::from_iter(line.split(' ').map(str::as_bytes));
    let spec = kv::lookup_request(&args).expect("a command");
    assert!(spec.accepts_argument_count(args.len()), "{line}");
    (spec, args)
}

#[track_caller]
fn assert_needs(database: u8, expected: Result<Need, Refusal>, lines: &[&str]) {
    for line in lines {
        let (spec, args) = parse(line);
        assert_eq!(need(spec, database, &args), expected, "{line}");
    }
}

#[test]
fn the_keys_of_database_0_need_one_slot() {
    assert_eq!(Ok(Need::Slot(key_slot(b"a"))), A);
    let lines = [
        "SET a b",
        "MSET a b {a}2 c",
        "ZUNIONSTORE a 1 {a}2 WEIGHTS 3",
        "BLPOP a {a}2 0",
        "XREAD COUNT 1 STREAMS a {a}2 0 0",
        "XREADGROUP COUNT 1 GROUP streams c STREAMS a >",
        "GEORADIUSBYMEMBER a store 1 km STORE {a}2",
        "SORT a BY nosort GET # GET {a}:*->f LIMIT 0 1 STORE {a}2",
        "COPY a {a}2 DB 0",
        "EVAL script 1 a b",
        "SPUBLISH a b",
    ];
    assert_needs(0, A, &lines);
    let lines = [
        "MGET a b",
        "RENAME a b",
        "ZUNIONSTORE a 1 b",
        "XREADGROUP GROUP g c STREAMS a b > >",
        "GEORADIUS a 0 0 1 km STORE {a}2 STORE b",
        "SORT a STORE b",
        "FCALL f 2 a b",
        "JSON.MSET a $ 1 b $ 2",
    ];
    assert_needs(0, Err(Refusal::CrossSlot), &lines);
    assert_needs(1, Ok(Need::FirstShard), &lines);
}

#[test]
fn a_pattern_of_sort_needs_the_hash_tag_before_its_star() {
    let patterns = ["*", "{b}*", "*{a}", "{a*}", "{}{a}*", "a*"];
    for pattern in patterns {
        let lines = ["SORT a BY", "SORT_RO a ALPHA GET"].map(|it| format!("{it} {pattern}"));
        assert_needs(0, Err(Refusal::SortPattern), &[&lines[0], &lines[1]]);
    }
}

#[test]
fn no_command_joins_database_0_and_another() {
    let refused = Err(Refusal::TwoDatabases);
    assert_needs(0, refused, &["MOVE a 1", "COPY a a REPLACE DB 1"]);
    assert_needs(1, refused, &["MOVE a 0", "COPY a a DB 0", "SWAPDB 2 0"]);
    assert_needs(1, Ok(Need::FirstShard), &["MOVE a 2", "SCAN 0", "FLUSHDB"]);
    assert_needs(0, Ok(Need::FirstShard), &["SWAPDB 1 2"]);
    // The handler has a better error.
    assert_needs(0, A, &["MOVE a 16", "MOVE a x"]);
    assert_needs(1, A, &["SPUBLISH a b"]);
}

#[test]
fn a_sharded_cluster_follows_nobody() {
    let lines = ["REPLICAOF host 1", "QUORATE FOLLOW host 1 0-16383"];
    assert_needs(0, Err(Refusal::Following), &lines);
    let lines = ["SLAVEOF no one", "QUORATE FOLLOW ABORT"];
    assert_needs(0, Ok(Need::Nothing), &lines);
}

#[test]
fn scripts_and_transactions_stay_within_their_slot() {
    let own = A.expect("a slot");
    let cases = [
        ("GET {a}2", 0, None),
        ("PUBLISH b b", 0, None),
        ("GET b", 0, Some(Refusal::CrossSlot)),
        ("GET a", 1, Some(Refusal::TwoDatabases)),
        ("KEYS *", 0, Some(Refusal::WholeKeyspace)),
        ("FLUSHALL", 1, Some(Refusal::WholeKeyspace)),
    ];
    for (line, database, refusal) in cases {
        let (spec, args) = parse(line);
        assert_eq!(own.with(spec, database, &args), refusal.map_or(A, Err));
        let refusal = refusal.map(|it| match it {
            Refusal::CrossSlot => Refusal::UndeclaredKey,
            other => other,
        });
        assert_eq!(own.check_call(spec, database, &args).err(), refusal);
    }
    let (spec, args) = parse("GET a");
    let without_keys = Need::Nothing.check_call(spec, 0, &args);
    assert_eq!(without_keys, Err(Refusal::UndeclaredKey));
}

/// A new command on the whole keyspace must get its place in the rule.
#[test]
fn every_command_on_data_needs_something() {
    for spec in (0..CommandId::LIMIT).filter_map(|id| kv::by_id(CommandId(id))) {
        let uses_data = spec.acl.contains(kv::AclCategories::KEYSPACE) && spec.name != "help";
        let args = vec![&b"1"[..]; spec.arity.unsigned_abs() as usize];
        let found = need(spec, 0, &args);
        let name = spec.full_name();
        assert!(!uses_data || found != Ok(Need::Nothing), "{name}");
    }
}
