//! Searches over several shards. Their replies must equal those of an unsharded cluster.

use group::Config;
use resp::Value;

use super::Shards;
use super::common::{await_open, back_up, restore};
use super::loans::{await_returns, keys, store};
use super::plain::{Plain, lines};
use crate::common::show;

const CREATE: &str = "FT.CREATE idx PREFIX 1 doc: SCHEMA n NUMERIC SORTABLE kind TAG body TEXT \
    v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

const DOCUMENT_COUNT: usize = 60;

/// The keys of all documents. None of these queries has a tie, whose order would depend on the shards.
const ALL: &str = "FT.SEARCH idx * NOCONTENT SORTBY n LIMIT 0 1000";

/// Each shard reduces these groups itself. A plain sum of `tenth` would depend on the order of its terms.
const FACETS: &str = "FT.AGGREGATE idx * LOAD 2 @n @body APPLY (@n-28.5)/10 AS tenth GROUPBY 1 @kind REDUCE COUNT 0 \
    REDUCE SUM 1 @tenth REDUCE MIN 1 @n REDUCE MAX 1 @n REDUCE COUNT_DISTINCT 1 @body \
    REDUCE FIRST_VALUE 3 @body BY @n SORTBY 2 @kind ASC";

/// A `~` stands for a space within an argument.
const QUERIES: [&str; 10] = [
    ALL,
    FACETS,
    "FT.SEARCH idx * LIMIT 0 0",
    "FT.SEARCH idx @kind:{k1} SORTBY n DESC LIMIT 3 4 RETURN 2 n body",
    "FT.SEARCH idx word2~@n:[10~40] SORTBY n",
    "FT.SEARCH idx @kind:{k0|k2}=>[KNN~5~@v~$at~AS~far] PARAMS 2 at zzUA SORTBY far RETURN 1 n DIALECT 2",
    "FT.AGGREGATE idx * GROUPBY 1 @kind REDUCE COUNT 0 AS count REDUCE AVG 1 @n AS mean SORTBY 2 @kind ASC",
    "FT.AGGREGATE idx @kind:{k2} LOAD 1 @n APPLY @n*2 AS twice SORTBY 2 @twice DESC LIMIT 1 3",
    "FT.AGGREGATE idx * FILTER @n%2 SORTBY 2 @n DESC MAX 2 LOAD 1 @body",
    "FT.HYBRID idx SEARCH @n:[7~7] VSIM @v $at KNN 2 K 4 COMBINE LINEAR 4 ALPHA 0 BETA 1 LOAD 2 @n @__score PARAMS 2 at zzUA",
];

/// Writes the documents. The four letters of `v` are a float that rises with the number.
fn fill(shards: &mut Shards, plain: Plain) {
    let line = |n: usize| {
        let (kind, word, letter) = (n % 3, n % 4, char::from(b'<' + n as u8));
        format!("HSET doc:{n} n {n} kind k{kind} body word{word} v {letter}A{letter}A")
    };
    plain.ask(shards, &lines(DOCUMENT_COUNT, line));
}

fn value(shards: &mut Shards, plain: Plain, line: &str) -> Value {
    let words = Vec::from_iter(line.split(' ').map(|it| it.replace('~', " ")));
    let words = Vec::from_iter(words.iter().map(String::as_str));
    shards.call(plain.0, plain.1, &words)
}

/// Returns a reply without the time that FT.HYBRID reports.
fn answer(shards: &mut Shards, plain: Plain, line: &str) -> String {
    let reply = show(&value(shards, plain, line));
    reply.split("execution_time").next().unwrap().to_owned()
}

fn answers(shards: &mut Shards, plain: Plain) -> [String; 10] {
    QUERIES.map(|line| answer(shards, plain, line))
}

/// Creates the index and its documents in an unsharded cluster. Returns its replies to the queries.
fn prepare(shards: &mut Shards) -> [String; 10] {
    let plain = Plain::new(shards, 1);
    assert_eq!(plain.ask(shards, CREATE), "OK");
    fill(shards, plain);
    let expected = answers(shards, plain);
    assert!(expected[0].starts_with("[60 doc:0 doc:1 "), "{expected:?}");
    assert!(
        expected.iter().all(|it| it.starts_with('[')),
        "{expected:?}"
    );
    expected
}

/// Returns a resting cluster that had the index before its first `add-shard`, and the replies of that time.
fn sharded(shard_count: usize, node_count: u64) -> (Shards, [String; 10]) {
    let mut shards = Shards::new(node_count, |_| {});
    let expected = prepare(&mut shards);
    (1..shard_count).for_each(|_| _ = shards.add());
    shards.rest();
    (shards, expected)
}

fn direct(shards: &mut Shards, group: usize) -> Plain {
    Plain(group, shards.client(group, 1))
}

/// Returns the reply to FT._LIST on each shard.
fn lists(shards: &mut Shards) -> Vec<String> {
    let groups = 1..=shards.groups.len();
    Vec::from_iter(groups.map(|group| shards.show(group, "FT._LIST")))
}

fn info(shards: &mut Shards, plain: Plain, field: &str) -> String {
    let info = value(shards, plain, "FT.INFO idx");
    let Value::Array(fields) = &info else {
        panic!("{}", show(&info));
    };
    let pair = fields.chunks(2).find(|pair| show(&pair[0]) == field);
    show(&pair.expect("the field")[1])
}

/// Lends a document of the second shard and one of the third.
fn lend(shards: &mut Shards, plain: Plain) {
    let [a, b, c] = keys(shards, "doc:");
    let text = format!(
        "MULTI;HSET {b} other 1;HSET {c} other 1;HDEL {b} other;HDEL {c} other;TOUCH {a};EXEC"
    );
    assert!(plain.ask(shards, &text).ends_with("[1 1 1 1 0]"));
    assert!(store(shards, 1).loaned_keys().any(|it| it == c.as_bytes()));
}

#[test]
fn a_shard_sends_only_the_top_rows_of_an_aggregation() {
    let mut shards = Shards::new(1, |_| {});
    prepare(&mut shards);
    assert_eq!(shards.show(1, "CONFIG SET command-bytes-max 1mb"), "OK");
    shards.add();
    shards.rest();
    let (plain, large) = (Plain::new(&mut shards, 2), "x".repeat(30_000));
    for number in 0..DOCUMENT_COUNT {
        plain.ask(&mut shards, &format!("HSET doc:{number} large {large}"));
    }
    let top = plain.ask(
        &mut shards,
        "FT.AGGREGATE idx * LOAD 1 large SORTBY 2 @n DESC MAX 1",
    );
    assert!(top == format!("[60 [large {large} n 59]]"), "{top:.200}");
    let all = plain.ask(&mut shards, "FT.AGGREGATE idx * LOAD 1 large");
    assert!(all.contains("command-bytes-max"), "{all:.200}");
}

#[test]
fn shards_send_the_totals_of_their_groups() {
    let mut shards = Shards::new(1, |_| {});
    let expected = prepare(&mut shards);
    assert_eq!(shards.show(1, "CONFIG SET command-bytes-max 1mb"), "OK");
    shards.add();
    shards.rest();
    let clients = [1, 2].map(|group| Plain::new(&mut shards, group));
    let large = "x".repeat(30_000);
    for number in 0..DOCUMENT_COUNT {
        clients[0].ask(&mut shards, &format!("HSET doc:{number} large {large}"));
    }
    // The rows of all documents exceed the budget.
    let count = "FT.AGGREGATE idx * LOAD 1 large GROUPBY 1 @large REDUCE COUNT 0 AS count";
    for plain in clients {
        assert_eq!(plain.ask(&mut shards, FACETS), expected[1]);
        let reply = plain.ask(&mut shards, count);
        assert!(reply.contains("x count 60]]"), "{reply:.200}");
    }
}

#[test]
fn every_port_of_every_shard_answers_as_an_unsharded_cluster() {
    let (mut shards, expected) = sharded(3, 1);
    for group in 1..=3 {
        assert!(store(&mut shards, group).key_count(0) > 5);
        for plain in [Plain::new(&mut shards, group), direct(&mut shards, group)] {
            assert_eq!(answers(&mut shards, plain), expected);
            assert_eq!(info(&mut shards, plain, "num_docs"), "60");
        }
    }
    let plain = Plain::new(&mut shards, 2);
    let count = "FT.SEARCH idx * LIMIT 0 0";
    let text = format!("HSET doc:x n 1;{count};DEL doc:x;DEL doc:1;{count};PING");
    assert_eq!(plain.ask(&mut shards, &text), "1;[61];1;1;[59];PONG");
    plain.send(&mut shards, &format!("CLIENT REPLY SKIP;{count};PING"));
    assert_eq!(plain.reply(&mut shards), "PONG");
    let reply = plain.ask(&mut shards, "FT.SEARCH none *");
    assert_eq!(reply, "-none: no such index");
    plain.ask(&mut shards, "HELLO 3");
    assert!(matches!(value(&mut shards, plain, count), Value::Map(_)));
}

fn small_moves(config: &mut Config) {
    config.shard_limits.piece_bytes = 300;
    config.shard_limits.range_keys = 5;
}

#[test]
fn no_document_is_missed_or_doubled_while_slots_move() {
    let mut shards = Shards::new(1, small_moves);
    let expected = prepare(&mut shards);
    let plain = Plain::new(&mut shards, 1);
    let mut counts = std::collections::BTreeSet::new();
    let mut search_until = |shards: &mut Shards, done: fn(&Shards) -> bool| {
        shards.run_until("the slots have moved", |shards| {
            assert_eq!(plain.ask(shards, ALL), expected[0]);
            assert_eq!(plain.ask(shards, FACETS), expected[1]);
            counts.insert(shards.state(2).slots().count());
            done(shards)
        });
        assert_eq!(answers(shards, plain), expected);
    };
    shards.add();
    shards.add();
    search_until(&mut shards, |it| {
        it.state(2).slots().count().min(it.state(3).slots().count()) > 5_000
    });
    shards.show(1, "QUORATE SHARD REMOVE 2");
    search_until(&mut shards, |it| it.state(2).slots().is_empty());
    assert!(counts.len() > 2, "{counts:?}");
}

#[test]
fn a_lent_document_is_found_once_and_is_not_recalled() {
    let (mut shards, expected) = sharded(3, 1);
    let (plain, other) = (Plain::new(&mut shards, 2), Plain::new(&mut shards, 3));
    let [w, x, y] = keys(&mut shards, "queue");
    other.send(&mut shards, &format!("BLPOP {w} {x} {y} 0"));
    shards.run_until("the queues are lent", |it| {
        store(it, 1).loaned_keys().count() == 2
    });
    let begun_count = |it: &mut Shards| store(it, 1).loan_figures().begun_count;
    let [_, b] = keys(&mut shards, "doc:");
    for (query, expected) in QUERIES.iter().zip(&expected) {
        lend(&mut shards, plain);
        let before = begun_count(&mut shards);
        assert_eq!(info(&mut shards, plain, "num_docs"), "60");
        assert_eq!(store(&mut shards, 1).loaned_keys().count(), 4);
        assert_eq!(answer(&mut shards, plain, query), *expected);
        assert_eq!(store(&mut shards, 1).loaned_keys().count(), 4);
        assert_eq!(begun_count(&mut shards), before);
    }
    // The first shard makes this document, in a key that was absent when it was lent.
    let [_, _, new] = keys(&mut shards, "doc:new");
    assert_eq!(plain.ask(&mut shards, &format!("RENAME {b} {new}")), "OK");
    let renamed = expected[0].replace(&format!(" {b} "), &format!(" {new} "));
    assert_eq!(plain.ask(&mut shards, ALL), renamed);
}

#[test]
fn a_document_is_found_once_at_each_moment_of_its_loan() {
    let (mut shards, expected) = sharded(3, 1);
    let (plain, writer) = (Plain::new(&mut shards, 2), Plain::new(&mut shards, 3));
    let [_, b, c] = keys(&mut shards, "doc:");
    writer.send(&mut shards, &format!("SMOVE {b} {c} member"));
    let mut has_begun = false;
    shards.run_until("the keys have gone and returned", |shards| {
        has_begun |= store(shards, 3).loaned_keys().count() > 0;
        assert_eq!(plain.ask(shards, ALL), expected[0]);
        assert_eq!(plain.ask(shards, FACETS), expected[1]);
        has_begun && store(shards, 3).loaned_keys().count() == 0
    });
}

#[test]
fn a_document_whose_value_has_stayed_at_home_is_found_soon() {
    let (mut shards, expected) = sharded(3, 1);
    let (plain, [a, b, _]) = (Plain::new(&mut shards, 2), keys(&mut shards, "doc:"));
    assert_eq!(plain.ask(&mut shards, &format!("COPY {a} {b}")), "0");
    assert!(store(&mut shards, 1).state().loans.is_in_use());
    let before_us = shards.group(1).now.mono_us;
    assert_eq!(plain.ask(&mut shards, ALL), expected[0]);
    assert!(shards.group(1).now.mono_us < before_us + 500_000);
}

#[test]
fn a_query_outlives_the_leader_of_a_shard() {
    let (mut shards, expected) = sharded(2, 3);
    let plain = Plain::new(&mut shards, 1);
    assert_eq!(answers(&mut shards, plain), expected);
    let leader = shards.leader(2);
    plain.send(&mut shards, ALL);
    shards.run_ms(1);
    shards.group(2).crash(leader);
    assert_eq!(plain.reply(&mut shards), expected[0]);
    assert_eq!(answers(&mut shards, plain), expected);
    shards.group(2).start(leader);
    shards.group(2).await_ready();
    let restarted = Plain(2, shards.group(2).client(leader));
    assert_eq!(answers(&mut shards, restarted), expected);
}

#[test]
fn a_query_fails_whole_without_one_shard() {
    let (mut shards, _) = sharded(2, 1);
    shards.group(2).crash(1);
    let reply = Plain::new(&mut shards, 1).ask(&mut shards, ALL);
    assert!(reply.starts_with("-CLUSTERDOWN shard 2 "), "{reply}");
}

#[test]
fn all_shards_have_a_definition_once_its_change_is_answered() {
    let mut shards = Shards::resting(3, 1);
    let (plain, other) = (Plain::new(&mut shards, 2), direct(&mut shards, 3));
    fill(&mut shards, plain);
    let create = "FT.CREATE idx PREFIX 1 doc: SCHEMA n NUMERIC";
    assert_eq!(plain.ask(&mut shards, create), "OK");
    assert!((1..=3).all(|group| store(&mut shards, group).index_name(0, b"idx").is_some()));
    assert_eq!(other.ask(&mut shards, create), "-Index already exists");
    let text = "FT.ALTER idx SCHEMA ADD kind TAG;FT.ALIASADD short idx";
    assert_eq!(other.ask(&mut shards, text), "OK;OK");
    let count = "FT.SEARCH short @kind:{k1} LIMIT 0 0";
    assert_eq!(plain.ask(&mut shards, count), "[20]");
    let text = "FT.DROPINDEX short;FT.DROPINDEX short;DBSIZE";
    assert_eq!(plain.ask(&mut shards, text), "OK;-Unknown index name;60");
    assert_eq!(lists(&mut shards), ["[]"; 3]);
}

#[test]
fn shares_of_two_definitions_are_not_joined() {
    let (mut shards, _) = sharded(3, 1);
    let (admin, plain) = (Plain::new(&mut shards, 1), Plain::new(&mut shards, 2));
    let text = "FT.CREATE few PREFIX 1 doc:1 SCHEMA n NUMERIC;FT.ALIASADD current idx";
    assert_eq!(admin.ask(&mut shards, text), "OK;OK");
    shards.cut.insert((1, 3));
    admin.send(&mut shards, "FT.ALIASUPDATE current few");
    shards.run_until("the second shard has the change", |it| {
        store(it, 2).index_name(0, b"current") == Some(b"few".to_vec())
    });
    plain.send(&mut shards, "FT.SEARCH current * LIMIT 0 0");
    shards.run_ms(300);
    assert_eq!(shards.group(2).reply(plain.1), None);
    shards.cut.clear();
    assert_eq!(plain.reply(&mut shards), "[11]");
    assert_eq!(admin.reply(&mut shards), "OK");
}

#[test]
fn a_restored_shard_gets_the_indexes_that_are_newer_than_its_backup() {
    let (mut shards, expected) = sharded(2, 1);
    let plain = Plain::new(&mut shards, 1);
    plain.ask(
        &mut shards,
        "FT.DROPINDEX idx;FT.CREATE old SCHEMA n NUMERIC",
    );
    let backup = back_up(&mut shards, 2);
    plain.ask(&mut shards, &format!("FT.DROPINDEX old;{CREATE}"));
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    shards.show(
        1,
        &format!("QUORATE SHARD ADD 127.0.0.{new}:8001 REPLACE 2"),
    );
    await_open(&mut shards, new);
    shards.rest();
    assert_eq!(shards.show(new, "FT._LIST"), "[idx]");
    assert_eq!(answers(&mut shards, plain), expected);
}

#[test]
fn a_flush_drops_the_indexes_of_all_shards_or_of_none() {
    let (mut shards, _) = sharded(3, 1);
    let (plain, elsewhere) = (Plain::new(&mut shards, 3), Plain::new(&mut shards, 2));
    elsewhere.ask(&mut shards, &format!("SELECT 1;{CREATE}"));
    let left_count = DOCUMENT_COUNT - store(&mut shards, 2).key_count(0);
    assert_eq!(shards.show(2, "FLUSHALL"), "OK");
    assert_eq!(lists(&mut shards), ["[idx]"; 3]);
    let reply = plain.ask(&mut shards, "FT.SEARCH idx * LIMIT 0 0");
    assert_eq!(reply, format!("[{left_count}]"));
    let has_index = |it: &mut Shards, database| {
        [1, 2, 3].map(|group| store(it, group).index_name(database, b"idx").is_some())
    };
    assert_eq!(plain.ask(&mut shards, "FLUSHDB ASYNC"), "OK");
    assert_eq!(has_index(&mut shards, 0), [false; 3]);
    assert_eq!(has_index(&mut shards, 1), [true; 3]);
    assert_eq!(plain.ask(&mut shards, "FLUSHALL"), "OK");
    assert_eq!(has_index(&mut shards, 1), [false; 3]);
    // A cluster client flushes each shard.
    assert_eq!(plain.ask(&mut shards, CREATE), "OK");
    assert_eq!(shards.show(1, "FLUSHALL"), "OK");
    shards.run_until("all shards follow the first", |it| lists(it) == ["[]"; 3]);
}

#[test]
fn dd_deletes_the_documents_of_all_shards_and_the_lent_ones() {
    let (mut shards, _) = sharded(3, 1);
    let plain = Plain::new(&mut shards, 2);
    plain.ask(&mut shards, "HSET other n 1;FT.ALIASADD short idx");
    lend(&mut shards, plain);
    let other = direct(&mut shards, 3);
    assert_eq!(other.ask(&mut shards, "FT.DROPINDEX short DD"), "OK");
    assert_eq!(lists(&mut shards), ["[]"; 3]);
    await_returns(&mut shards, &[1, 2, 3]);
    let text = "KEYS *;FT.DROPINDEX idx DD";
    assert_eq!(plain.ask(&mut shards, text), "[other];-Unknown index name");
    let text = "FT.CREATE all SCHEMA n NUMERIC;FT.DROP all;FT._LIST;DBSIZE";
    assert_eq!(plain.ask(&mut shards, text), "OK;OK;[];0");
}

#[test]
fn dd_says_what_took_effect_and_can_be_repeated() {
    let (mut shards, _) = sharded(3, 1);
    let plain = Plain::new(&mut shards, 2);
    shards.group(3).crash(1);
    let reply = plain.ask(&mut shards, "FT.DROPINDEX idx DD");
    assert!(
        reply.starts_with("-UNCERTAIN the command runs in parts"),
        "{reply}"
    );
    shards.group(3).start(1);
    shards.rest();
    assert_eq!(lists(&mut shards), ["[idx]"; 3]);
    shards.cut.insert((1, 3));
    let reply = plain.ask(&mut shards, "FT.DROPINDEX idx DD");
    assert!(
        reply.starts_with("-UNCERTAIN all shards have deleted the keys"),
        "{reply}"
    );
    assert_eq!(plain.ask(&mut shards, "DBSIZE"), "0");
}

#[test]
fn a_cursor_lives_at_the_node_of_its_client() {
    let (mut shards, _) = sharded(2, 1);
    for database in 0..2 {
        let [plain, other] = [(); 2].map(|()| Plain::new(&mut shards, 2));
        other.ask(&mut shards, &format!("SELECT {database}"));
        plain.ask(&mut shards, &format!("SELECT {database};{CREATE}"));
        fill(&mut shards, plain);
        let line = "FT.AGGREGATE idx @n:[1~3] LOAD 1 @n SORTBY 2 @n ASC WITHCURSOR COUNT 2";
        let page = show(&value(&mut shards, plain, line));
        let (rows, id) = page.trim_end_matches(']').rsplit_once(' ').expect("an id");
        assert!(rows.ends_with(" [n 1] [n 2]]"), "{page}");
        let page = other.ask(&mut shards, &format!("FT.CURSOR READ idx {id}"));
        assert!(page.ends_with(" [n 3]] 0]"), "{page}");
    }
}

#[test]
fn another_database_has_indexes_through_any_node() {
    let expected = prepare(&mut Shards::new(1, |_| {}));
    let mut shards = Shards::resting(2, 1);
    for group in 1..=2 {
        let plain = Plain::new(&mut shards, group);
        assert_eq!(
            plain.ask(&mut shards, &format!("SELECT 5;{CREATE}")),
            "OK;OK"
        );
        fill(&mut shards, plain);
        assert_eq!(answers(&mut shards, plain), expected);
        assert_eq!(info(&mut shards, plain, "num_docs"), "60");
        assert_eq!(lists(&mut shards), ["[]"; 2]);
        let text = "MULTI;DEL doc:1;FT.SEARCH idx * LIMIT 0 0;EXEC";
        assert_eq!(plain.ask(&mut shards, text), "OK;QUEUED;QUEUED;[1 [59]]");
        let text = "FT._LIST;FT.DROPINDEX idx DD;FT._LIST;DBSIZE";
        assert_eq!(plain.ask(&mut shards, text), "[idx];OK;[];0");
    }
}

#[test]
fn a_transaction_that_cannot_search_has_no_effect() {
    let (mut shards, _) = sharded(2, 1);
    let plain = Plain::new(&mut shards, 2);
    for (line, error) in [
        (ALL, "-ERR a transaction runs in one shard"),
        ("FT.INFO idx", "-ERR a transaction runs in one shard"),
        (
            "FT.DROPINDEX idx",
            "-ERR a transaction cannot change a search",
        ),
        (
            "FT.DROPINDEX idx DD",
            "-ERR a transaction cannot change a search",
        ),
    ] {
        let reply = plain.ask(&mut shards, &format!("MULTI;INCR a;{line};EXEC;GET a"));
        assert!(reply.starts_with(&format!("OK;QUEUED;{error}")), "{reply}");
        assert!(
            reply.contains(";-EXECABORT") && reply.ends_with(";nil"),
            "{reply}"
        );
    }
    plain.ask(&mut shards, &format!("SELECT 1;{CREATE}"));
    for text in [
        format!("WATCH a;MULTI;INCR a;{ALL};EXEC"),
        format!("MULTI;INCR a;{ALL};SELECT 2;INCR a;SELECT 1;EXEC"),
        "MULTI;INCR a;FT.AGGREGATE idx * WITHCURSOR;EXEC".to_owned(),
        "MULTI;INCR a;FT.CURSOR DEL idx 1;EXEC".to_owned(),
    ] {
        let reply = plain.ask(&mut shards, &format!("{text};GET a"));
        assert!(
            reply.contains(";-ERR a relayed transaction cannot have a search"),
            "{reply}"
        );
        assert!(reply.ends_with(";nil"), "{reply}");
    }
}

#[test]
fn a_request_that_the_first_add_shard_overtakes_concerns_no_single_shard() {
    let mut shards = Shards::new(3, |config| config.request_timeout_ms = 600_000);
    let expected = prepare(&mut shards);
    shards.start_group();
    let late = shards.leader(1) % 3 + 1;
    let [reader, writer] = [(); 2].map(|()| Plain(1, shards.group(1).client(late)));
    shards.group(1).isolate(late);
    reader.send(&mut shards, ALL);
    writer.send(&mut shards, "FT.DROPINDEX idx DD");
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    shards.run_until("documents have moved", |it| store(it, 2).key_count(0) > 0);
    shards.group(1).heal();
    assert_eq!(reader.reply(&mut shards), expected[0]);
    let reply = writer.reply(&mut shards);
    assert!(
        reply.starts_with("-TRYAGAIN the cluster has just got"),
        "{reply}"
    );
}

#[test]
fn the_shards_check_the_rights_of_the_user() {
    let (mut shards, expected) = sharded(2, 1);
    let plain = Plain::new(&mut shards, 2);
    let text =
        "ACL SETUSER reader on nopass +@all %R~doc:*;ACL SETUSER other on nopass +@all ~doc:1*";
    assert_eq!(plain.ask(&mut shards, text), "OK;OK");
    let reply = plain.ask(&mut shards, "AUTH reader x;FT.DROPINDEX idx DD");
    assert!(reply.starts_with("OK;-NOPERM"), "{reply}");
    assert_eq!(plain.ask(&mut shards, ALL), expected[0]);
    for line in [ALL, "FT.DROPINDEX idx"] {
        let reply = plain.ask(&mut shards, &format!("AUTH other x;{line}"));
        assert!(reply.starts_with("OK;-NOPERM"), "{reply}");
    }
}

#[test]
fn info_shows_a_build_while_one_shard_builds() {
    let mut shards = Shards::resting(2, 1);
    let ([_, tag], plain) = (keys(&mut shards, "tag"), Plain::new(&mut shards, 1));
    let words = Vec::from_iter((0..2_000).map(|it| format!("w{it}"))).join(",");
    for n in 0..40 {
        plain.ask(&mut shards, &format!("HSET doc:{{{tag}}}{n} body {words}"));
    }
    shards.group(2).node(1).search_jobs_left = 1;
    assert_eq!(plain.ask(&mut shards, CREATE), "OK");
    assert_eq!(info(&mut shards, plain, "indexing"), "1");
    plain.send(&mut shards, "FT.SEARCH idx * LIMIT 0 0");
    shards.run_ms(100);
    shards.group(2).node(1).search_jobs_left = usize::MAX;
    assert_eq!(plain.reply(&mut shards), "[40]");
    assert_eq!(info(&mut shards, plain, "indexing"), "0");
}

#[test]
fn writes_go_on_while_a_thread_has_the_shares() {
    let (mut shards, expected) = sharded(2, 1);
    let [plain, writer] = [(); 2].map(|()| Plain::new(&mut shards, 2));
    // This node runs its own part, and then holds the job that joins the shares.
    shards.group(2).node(1).search_jobs_left = 1;
    plain.send(&mut shards, ALL);
    shards.run_ms(100);
    assert_eq!(writer.ask(&mut shards, "DEL doc:1 doc:2 doc:3"), "3");
    assert_eq!(shards.group(2).reply(plain.1), None);
    shards.group(2).node(1).search_jobs_left = usize::MAX;
    assert_eq!(plain.reply(&mut shards), expected[0]);
}
