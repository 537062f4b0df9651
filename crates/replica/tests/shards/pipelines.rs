//! Pipelines over several slots share entries of the logs, and keep the order that they promise.

use std::collections::VecDeque;

use raft::Random;

use super::Shards;
use super::loans::{await_returns, keys, store};
use super::plain::{Plain, lines};
use super::stretches::{loan_count, numbered};
use crate::common::{TICK_MS, show};

/// Returns the entries that a pipeline adds to the logs of all shards.
pub(super) fn entry_count(shards: &mut Shards, plain: Plain, text: &str) -> u64 {
    let applied = |shards: &mut Shards| {
        (1..=shards.groups.len())
            .map(|it| store(shards, it).applied())
            .sum::<u64>()
    };
    let (before, replies) = (applied(shards), plain.ask(shards, text));
    assert!(!replies.contains('-'), "{replies}");
    applied(shards) - before
}

#[test]
fn a_pipeline_shares_entries_wherever_its_keys_are() {
    let mut shards = Shards::resting(3, 1);
    let ([_, hot, other], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    for (order, template) in [
        ("full", "SET page# 1;INCR HOT"),
        ("full", "DEL user# cart#"),
        ("full", "MSET a# 1 b# 1 c# 1 d# 1"),
        ("full", "SUNION i# j#"),
        ("full", "INCR HOT;MSETNX HOT 1 h# 1"),
        ("full", "SET job# 1;LPUSH {HOT}queue #"),
        ("slots", "MSET e# 1 f# 1;EXPIRE e# 100;SET g# 1;GET f#"),
        ("slots", "ZADD z# 1 a"),
    ] {
        plain.ask(&mut shards, &format!("CONFIG SET pipeline-order {order}"));
        plain.ask(&mut shards, &format!("MSET {hot} 0 {other} 0"));
        let line = |at: usize| template.replace("HOT", &hot).replace('#', &at.to_string());
        let count = entry_count(&mut shards, plain, &lines(200, line));
        assert!(count < 70, "{template}: {count} entries");
        await_returns(&mut shards, &[1, 2, 3]);
    }
}

#[test]
fn one_round_corrects_all_wrong_guesses_of_a_pipeline() {
    let mut shards = Shards::resting(3, 1);
    let [lender, plain] = [2, 3].map(|group| Plain::new(&mut shards, group));
    plain.ask(&mut shards, "CONFIG SET pipeline-order slots");
    let pairs = lines(200, |at| format!("k{at} 1")).replace(';', " ");
    for unnoticed in [&format!("MSET {pairs}"), "FLUSHALL"] {
        assert_eq!(lender.ask(&mut shards, unnoticed), "OK");
        let count = entry_count(&mut shards, plain, &lines(200, |at| format!("INCR k{at}")));
        assert!(count < 30, "{count} entries");
    }
}

#[test]
fn a_pipeline_borrows_few_keys_ahead_until_it_makes_progress() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    plain.ask(&mut shards, &format!("MSET {a} 1 {b} 1 {c} 1"));
    shards.cut.insert((2, 1));
    plain.send(
        &mut shards,
        &lines(600, |at| format!("DEL {a} {{{b}}}{at}")),
    );
    shards.run_ms(500);
    let count = store(&mut shards, 2).loan_figures().key_count;
    assert!((100..150).contains(&count), "{count} keys");
    shards.cut.clear();
    assert!((0..600).all(|at| plain.reply(&mut shards) == ["0", "1"][usize::from(at == 0)]));
}

#[test]
fn a_command_runs_at_home_if_its_optional_loan_is_refused() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], [_, feed]) = (keys(&mut shards, "k"), keys(&mut shards, "feed"));
    let ([_, copy], plain) = (keys(&mut shards, "copy"), Plain::new(&mut shards, 1));
    let create = format!("QUORATE FEED CREATE {feed} MATCH nothing");
    assert_eq!(plain.ask(&mut shards, &create), "OK");
    let text = lines(10, |_| {
        format!("MSET {a} 1 {b} 1;COPY {feed} {copy} REPLACE")
    });
    let replies = plain.ask(&mut shards, &text);
    assert!(!replies.contains('-'), "{replies}");
    assert_eq!(
        Vec::from_iter(store(&mut shards, 1).loaned_keys()),
        [b.as_bytes()]
    );
}

/// Returns true if a request takes effect in shard 3 while an earlier write cannot reach shard 2.
fn passes(shards: &mut Shards, plain: Plain, request: &str) -> bool {
    // Behind a read-only script in a lane, both leave in a round instead of at once.
    let mut starts = ["", "DEL KEY;EVAL_RO return(1) 1 KEY;"].into_iter();
    starts.any(|start| passes_after(shards, plain, start, request))
}

fn passes_after(shards: &mut Shards, plain: Plain, start: &str, request: &str) -> bool {
    let [_, slow, key] = keys(shards, "k");
    let prepare = "DEL KEY {KEY}list;RPUSH {KEY}list 1".replace("KEY", &key);
    plain.ask(shards, &format!("{prepare};SET {slow} 0"));
    let listener = Plain::new(shards, 3);
    listener.ask(shards, &format!("SUBSCRIBE {key};SSUBSCRIBE {key}"));
    let has_effect = |shards: &mut Shards| {
        shards.show(3, &format!("EXISTS {key}")) == "1"
            || shards.group(3).reply(listener.1).is_some()
    };
    shards.cut.insert((plain.0, 2));
    let text = format!("{start}SET {slow} 1;{request}").replace("KEY", &key);
    plain.send(shards, &text);
    shards.run_ms(200);
    let has_passed = has_effect(shards);
    shards.cut.clear();
    assert!(
        text.split(';')
            .all(|_| !plain.reply(shards).starts_with('-'))
    );
    shards.run_until(request, |it| has_passed || has_effect(it));
    has_passed
}

#[test]
fn a_write_that_can_wake_a_client_follows_all_earlier_writes() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 1);
    for request in [
        "LPUSH KEY 1",
        "RPUSH KEY 1",
        "LMOVE {KEY}list KEY LEFT LEFT",
        "SORT {KEY}list STORE KEY",
        "RENAME {KEY}list KEY",
        "RENAMENX {KEY}list KEY",
        "COPY {KEY}list KEY",
        "XADD KEY * a 1",
        "ZADD KEY 1 a",
        "ZINCRBY KEY 1 a",
        "GEOADD KEY 1 1 a",
        "PUBLISH KEY 1",
        "SPUBLISH KEY 1",
        "EVAL redis.call('lpush','KEY',1) 1 KEY",
        "MULTI;LPUSH KEY 1;EXEC",
    ] {
        assert!(!passes(&mut shards, plain, request), "{request}");
    }
}

#[test]
fn the_setting_chooses_the_writes_that_may_pass() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 1);
    let default = plain.ask(&mut shards, "CONFIG GET pipeline-order");
    assert_eq!(default, "[pipeline-order full]");
    assert!(!passes(&mut shards, plain, "SET KEY 1"));
    for (order, expected) in [
        ("slots", [true, true, true]),
        ("wakes", [false, false, false]),
        ("full", [false, false, false]),
    ] {
        let line = format!("CONFIG SET pipeline-order {order}");
        assert_eq!(plain.ask(&mut shards, &line), "OK");
        let [_, _, other] = keys(&mut shards, "x");
        let passed = ["SET KEY 1", "LPUSH KEY 1", &format!("MSET KEY 1 {other} 1")]
            .map(|it| passes(&mut shards, plain, it));
        assert_eq!(passed, expected, "{order}");
    }
}

#[test]
fn the_direct_port_keeps_full_order_around_a_lent_key() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], [_, c]) = (keys(&mut shards, "k"), keys(&mut shards, "x"));
    Plain::new(&mut shards, 2).ask(&mut shards, &format!("MSETNX {a} 1 {b} 1 {c} 1"));
    let direct = Plain(2, shards.client(2, 1));
    let text = format!("INCR {{{c}}}home;INCR {b};INCR {{{c}}}home");
    shards.cut.insert((2, 1));
    direct.send(&mut shards, &text);
    shards.run_ms(200);
    assert_eq!(shards.show(2, &format!("GET {{{c}}}home")), "1");
    shards.cut.clear();
    assert_eq!([(); 3].map(|()| direct.reply(&mut shards)), ["1", "2", "2"]);
}

#[test]
fn a_silent_shard_fails_only_its_own_requests_and_those_together() {
    for has_lane in [false, true] {
        let mut shards = Shards::resting(3, 1);
        let ([a, b, silent], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
        if has_lane {
            plain.ask(&mut shards, &format!("DEL {silent}"));
        }
        shards.cut.insert((1, 3));
        let start_us = shards.group(1).now.mono_us;
        let pushes = lines(20, |_| format!("LPUSH {{{b}}}q 1;LPUSH {silent} 1"));
        let text = format!("MSETNX {a} 1 {b} 1;DEL {silent};{pushes}");
        plain.send(&mut shards, &text);
        assert_eq!(plain.reply(&mut shards), "1");
        assert!(shards.group(1).now.mono_us < start_us + 1_000_000);
        assert!(plain.reply(&mut shards).contains(" shard 3 did not "));
        for count in 1..=20 {
            assert_eq!(plain.reply(&mut shards), count.to_string());
            let reply = plain.reply(&mut shards);
            assert!(reply.starts_with("-CLUSTERDOWN shard 3"), "{reply}");
        }
        assert!(shards.group(1).now.mono_us < start_us + 7_000_000);
    }
}

#[test]
fn adjacent_reads_share_their_rounds_and_borrow_nothing() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &numbered(200, "SET k# #"));
    let (reads, expected) = (numbered(200, "GET k#"), numbered(200, "#"));
    let rounds = |shards: &mut Shards| shards.group(2).replica(1).metrics().read_rounds;
    let (rounds_before, loans_before) = (rounds(&mut shards), loan_count(&mut shards));
    assert_eq!(plain.ask(&mut shards, &reads), expected);
    assert!(rounds(&mut shards) < rounds_before + 10);
    assert_eq!(loan_count(&mut shards), loans_before);
    // Errors keep their places, and so do the keys that another node has borrowed.
    Plain::new(&mut shards, 2).ask(&mut shards, "MSET k7 7 k8 8 k9 9 k10 10 k150 150");
    let error = plain.ask(&mut shards, "LLEN k1");
    let replies = plain.ask(&mut shards, &format!("{reads};LLEN k1;{reads}"));
    assert_eq!(replies, format!("{expected};{error};{expected}"));
}

#[test]
fn adjacent_reads_of_large_values_get_all_their_replies() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let text = format!("SETRANGE {a} 299999 a;SETRANGE {b} 299999 b");
    plain.ask(&mut shards, &text);
    plain.send(&mut shards, &lines(10, |_| format!("GET {a};GET {b}")));
    let ends = String::from_iter((0..20).filter_map(|_| plain.reply(&mut shards).pop()));
    assert_eq!(ends, "ab".repeat(10));
}

#[test]
fn a_later_read_never_sees_an_earlier_state() {
    let mut shards = Shards::resting(3, 1);
    let [_, near, far] = keys(&mut shards, "k");
    let [reader, writer] = [1, 2].map(|group| Plain::new(&mut shards, group));
    writer.ask(&mut shards, &format!("SET {near} 0;SET {far} 0"));
    let text = lines(10, |_| format!("GET {far};GET {near}"));
    reader.ask(&mut shards, &text);
    for (number, slow) in [(1, 3), (2, 2)] {
        // One shard answers before the writes, and the other after them.
        shards.cut.insert((1, slow));
        reader.send(&mut shards, &text);
        shards.run_ms(100);
        writer.ask(
            &mut shards,
            &format!("SET {near} {number};SET {far} {number}"),
        );
        shards.cut.clear();
        let replies = Vec::from_iter((0..20).map(|_| reader.reply(&mut shards)));
        assert!(replies.is_sorted(), "{replies:?}");
    }
}

/// Each `?` stands for a random key, and `#` for a random number.
const COMMANDS: &[&str] = &[
    "APPEND ? #",
    "APPEND ? #",
    "SET ? # GET",
    "GET ?",
    "GET ?",
    "MSET ? # ? #",
    "MSETNX ? # ? #",
    "DEL ? ?",
    "COPY ? ? REPLACE",
    "LCS ? ?",
    "RPUSH list? #",
    "LMOVE list? list? LEFT RIGHT",
];

/// These hold more of a pipeline back, so they come less often.
const BARRIERS: &[&str] = &[
    "EVAL return(redis.call('append',ARGV[1],#)) 1 ? ?",
    "EVAL_RO return(redis.call('get',ARGV[1])) 1 ? ?",
    "MGET ? ? ?",
    "GET ?;STRLEN ?;GET ?;LLEN list?;GET ?;GET ?",
    "MULTI;APPEND ? #;GET ?;EXEC",
];

pub(super) fn below(random: &mut Random, end: usize) -> usize {
    random.next_u64() as usize % end
}

/// Fills a template in. There are eight slots, with two keys each.
pub(super) fn fill(template: &str, random: &mut Random) -> String {
    String::from_iter(template.chars().map(|letter| match letter {
        '?' => format!("{{{}}}{}", below(random, 8), below(random, 2)),
        '#' => below(random, 100).to_string(),
        _ => letter.to_string(),
    }))
}

/// Perhaps begins or ends a fault. `other` lends and recalls keys, and changes none.
pub(super) fn disturb(shards: &mut Shards, other: Plain, random: &mut Random) {
    match below(random, 200) {
        0..3 => _ = (shards.cut).insert((1 + below(random, 3), 1 + below(random, 3))),
        3..25 => shards.cut.clear(),
        25..33 => other.send(shards, &fill("COPY absent ?", random)),
        33 => other.send(shards, super::loans::RECALL),
        34 => {
            // Node 1 has the clients.
            let (group, node) = (1 + below(random, 3), 2 + below(random, 2) as u64);
            shards.group(group).crash(node);
            shards.group(group).start(node);
        }
        _ => {}
    }
}

/// Compares a stream of pipelines with an unsharded cluster. It also counts up one key before each push to another,
/// and the list must never be ahead.
fn compare_with_model(seed: u64) {
    let mut shards = Shards::new(3, |config| config.request_timeout_ms = 50_000);
    shards.add();
    shards.add();
    shards.rest();
    let (mut whole, random) = (Shards::new(1, |_| {}), &mut Random::new(seed));
    let model = Plain::new(&mut whole, 1);
    let [plain, other] = [seed, seed + 1].map(|it| Plain::new(&mut shards, 1 + it as usize % 2));
    let order = ["full", "slots", "full"][seed as usize % 3];
    assert_eq!(
        plain.ask(&mut shards, &format!("CONFIG SET pipeline-order {order}")),
        "OK"
    );
    // This value keeps no order for undeclared keys.
    let barriers = &BARRIERS[if order == "slots" { 2 } else { 0 }..];
    let (watcher, mut counts) = (Plain::new(&mut shards, 1), Vec::<u64>::new());
    let [_, queue, state] = keys(&mut shards, "k");
    let (job, looks) = (
        format!("APPEND {state} x;RPUSH {queue} x"),
        [format!("LLEN {queue}"), format!("STRLEN {state}")],
    );
    watcher.send(&mut shards, &looks[0]);
    let (mut expected, mut sent_count) = (VecDeque::new(), 0);
    while sent_count < 300 || !expected.is_empty() {
        for _ in 0..below(random, 30).min(60_usize.saturating_sub(expected.len())) {
            let template = match below(random, 20) {
                _ if sent_count == 300 => break,
                0 => barriers[below(random, barriers.len())],
                1 | 2 => &job,
                _ => COMMANDS[below(random, COMMANDS.len())],
            };
            for request in fill(template, random).split(';') {
                plain.send(&mut shards, request);
                expected.push_back((request.to_owned(), model.ask(&mut whole, request)));
            }
            sent_count += 1;
            if sent_count == 200 {
                assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 3"), "3");
            }
        }
        let open_count = expected.len();
        shards.run_ms(TICK_MS);
        shards.run_until("a reply", |shards| {
            disturb(shards, other, random);
            if let Some(count) = shards.group(1).reply(watcher.1) {
                counts.push(show(&count).parse().expect("a count"));
                watcher.send(shards, &looks[counts.len() % 2]);
            }
            while let Some(reply) = shards.group(plain.0).reply(plain.1) {
                let (request, expected) = expected.pop_front().expect("a request");
                assert_eq!(show(&reply), expected, "seed {seed}: {request}");
            }
            expected.is_empty() || expected.len() < open_count
        });
    }
    let is_in_order = order == "slots" || counts.as_chunks::<2>().0.iter().all(|it| it[0] <= it[1]);
    assert!(is_in_order && counts.len() > 10, "seed {seed}: {counts:?}");
}

#[test]
fn pipelines_under_faults_answer_as_a_sequential_model_does() {
    let count = std::env::var("QUORATE_TEST_SEEDS").map_or(3, |it| it.parse().expect("a count"));
    (0..count).for_each(compare_with_model);
}
