//! Long pipelines take few rounds: writes borrow their keys, and joint reads share their confirmation.

use raft::Random;

use super::Shards;
use super::anchors::three_shards;
use super::loans::{RECALL, await_returns, keys, store};
use super::pipelines::{below, disturb, entry_count, fill};
use super::plain::{Plain, lines};
use crate::common::{TICK_MS, show};

pub(super) fn numbered(count: usize, template: &str) -> String {
    lines(count, |at| template.replace('#', &at.to_string()))
}

pub(super) fn loan_count(shards: &mut Shards) -> u64 {
    let groups = 1..=shards.groups.len();
    groups
        .map(|it| store(shards, it).loan_figures().begun_count)
        .sum()
}

fn order_waits(shards: &mut Shards, plain: Plain) -> u64 {
    shards.group(plain.0).replica(1).metrics().relay_order_waits
}

#[test]
fn ordered_pipelines_share_entries_and_keep_their_replies() {
    let (mut shards, mut whole) = (Shards::resting(3, 1), Shards::new(1, |_| {}));
    let (plain, model) = (Plain::new(&mut shards, 3), Plain::new(&mut whole, 1));
    for template in [
        "ZADD z# 1 a",
        "RPUSH l# a;EXPIRE l# 100;LLEN l#",
        "EVAL return(redis.call('incrby',KEYS[1],#)) 1 n#",
        "MULTI;INCR n#;EXPIRE n# 100;EXEC",
        "MULTI;SADD queues q#;LPUSH q# job;EXEC",
        "SET s# 1;PUBLISH done #",
        "MSET a# 1 b# 1;ZADD z# 2 b",
    ] {
        let text = numbered(100, template);
        let count = entry_count(&mut shards, plain, &text);
        assert!(count < 30, "{template}: {count} entries");
        model.ask(&mut whole, &text);
        await_returns(&mut shards, &[1, 2, 3]);
        let text = numbered(40, &format!("{template};LPUSH z# wrong"));
        assert_eq!(plain.ask(&mut shards, &text), model.ask(&mut whole, &text));
        await_returns(&mut shards, &[1, 2, 3]);
    }
}

#[test]
fn transactions_of_every_form_keep_their_place() {
    let (mut shards, mut whole) = (Shards::resting(3, 1), Shards::new(1, |_| {}));
    let (plain, model) = (Plain::new(&mut shards, 2), Plain::new(&mut whole, 1));
    for middle in [
        "MULTI;INCR n#;DISCARD",
        "MULTI;INCR n#;INCR;EXEC",
        "MULTI;INCR n#;MULTI;PING;EXEC",
        "MULTI;EXEC",
        "MULTI;GET n#;EXEC",
        "SET new# 1;MULTI;INCR n#;KEYS new#;EXEC",
        "WATCH n#;INCR n#;MULTI;INCR n#;EXEC",
        "MGET n# m#;MGET m# n#;MULTI;INCR m#;EXEC",
    ] {
        let text = numbered(6, &format!("MULTI;INCR n#;EXEC;{middle};INCR n#"));
        assert_eq!(plain.ask(&mut shards, &text), model.ask(&mut whole, &text));
    }
}

#[test]
fn a_refused_transaction_is_not_overtaken_and_overtakes_nothing() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], lender) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let plain = Plain::new(&mut shards, 2);
    for (text, expected) in [
        (
            "MULTI;INCR KEY;INCR {KEY}x;EXEC;INCR {KEY}x",
            "OK;QUEUED;QUEUED;[1 1];2",
        ),
        ("COPY KEY {KEY}y;MULTI;INCR {KEY}y;EXEC", "1;OK;QUEUED;[1]"),
    ] {
        lender.ask(&mut shards, &format!("MSET {a} 0 {b} 0"));
        assert_eq!(plain.ask(&mut shards, &text.replace("KEY", &b)), expected);
        await_returns(&mut shards, &[1, 2]);
    }
}

#[test]
fn nothing_is_lent_unless_it_saves_many_rounds() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 1);
    for text in [
        numbered(16, "ZADD z# 1 a"),
        numbered(200, "GET job#"),
        numbered(200, "ZADD {tag}# 1 a"),
        numbered(100, "MGET a# b# c#"),
    ] {
        entry_count(&mut shards, plain, &text);
        assert_eq!(loan_count(&mut shards), 0, "{text}");
    }
}

#[test]
fn a_large_key_stays_and_only_cuts_its_stretch() {
    let mut shards = Shards::resting(3, 1);
    let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let large = "x".repeat(70_000);
    plain.ask(&mut shards, &format!("RPUSH {b} {large};RPUSH {c} {large}"));
    let small = numbered(100, "RPUSH l# a");
    let count = entry_count(&mut shards, plain, &format!("{small};RPUSH {b} a;{small}"));
    assert!(count < 30, "{count} entries");
    assert!(order_waits(&mut shards, plain) < 5);
    assert!(
        store(&mut shards, 2)
            .loaned_keys()
            .all(|it| it != b.as_bytes())
    );
    await_returns(&mut shards, &[1, 2, 3]);

    let before = loan_count(&mut shards);
    entry_count(
        &mut shards,
        plain,
        &numbered(40, &format!("RPUSH {b} a;RPUSH {c} a")),
    );
    assert_eq!(loan_count(&mut shards), before);
    assert!(order_waits(&mut shards, plain) > 40);
}

#[test]
fn nothing_is_lent_beside_a_full_shard_or_a_feed_of_one_shard() {
    for line in ["CONFIG SET maxmemory 1mb", "QUORATE FEED CREATE changes"] {
        let mut shards = Shards::resting(2, 1);
        let plain = Plain::new(&mut shards, 1);
        assert_eq!([1, 2].map(|it| shards.show(it, line)), ["OK"; 2]);
        entry_count(&mut shards, plain, &numbered(100, "ZADD z# 1 a"));
        assert_eq!(loan_count(&mut shards), 0, "{line}");
    }
}

#[test]
fn writes_run_at_home_if_their_borrower_fills_up() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    assert_eq!(plain.ask(&mut shards, "CONFIG SET maxmemory 12mb"), "OK");
    plain.ask(&mut shards, &format!("DEL {a};DEL {b}"));
    let pushes = numbered(20, &format!("RPUSH {{{b}}}q #;RPUSH {{{a}}}q #"));
    plain.send(&mut shards, &format!("SETRANGE {a} 13000000 x;{pushes}"));
    assert_eq!(plain.reply(&mut shards), "13000001");
    for count in 1..=20 {
        assert_eq!(plain.reply(&mut shards), count.to_string());
        assert!(plain.reply(&mut shards).starts_with("-OOM"));
    }
    assert!(loan_count(&mut shards) > 0);
}

#[test]
fn scripts_find_their_sources_and_their_undeclared_keys() {
    let mut shards = Shards::resting(3, 1);
    let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let digest = shards.show(2, "SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    let text = format!("ZADD x# 1 a;ZADD y# 1 a;ZADD {c} 1 #;EVALSHA {digest} 1 {{{b}}}#");
    assert_eq!(
        plain.ask(&mut shards, &numbered(30, &text)),
        numbered(120, "1")
    );
    let text = numbered(60, "EVAL return(redis.call('incr',KEYS[1]..'x')) 1 {#}");
    assert_eq!(plain.ask(&mut shards, &text), numbered(60, "1"));
    await_returns(&mut shards, &[1, 2, 3]);
    let before = loan_count(&mut shards);
    assert_eq!(plain.ask(&mut shards, &text), numbered(60, "2"));
    assert_eq!(loan_count(&mut shards), before);
}

#[test]
fn joint_reads_share_rounds_and_keep_their_own_replies() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    plain.ask(&mut shards, &numbered(100, "SET a# #;SET b# x#"));
    Plain::new(&mut shards, 2).ask(&mut shards, "MSET a7 7 a8 8 a9 9 b9 x9");
    let rounds = |shards: &mut Shards| shards.group(2).replica(1).metrics().read_rounds;
    let (before, text) = (
        rounds(&mut shards),
        numbered(100, "MGET a# b#;EXISTS a# b# c#"),
    );
    let expected = numbered(100, "[# x#];2");
    assert_eq!(plain.ask(&mut shards, &text), expected);
    assert!(rounds(&mut shards) < before + 10);

    let wrong = "XREAD STREAMS a1 b1 0 0";
    let error = plain.ask(&mut shards, wrong);
    assert!(error.starts_with("-WRONGTYPE"));
    let replies = plain.ask(&mut shards, &format!("{text};{wrong};{text}"));
    assert_eq!(replies, format!("{expected};{error};{expected}"));

    // The small first reply lets all others begin together.
    let large = "x".repeat(100_000);
    plain.ask(&mut shards, &format!("SET {a} {large};SET {b} {large}"));
    plain.send(
        &mut shards,
        &format!("MGET a1 b1;{}", numbered(20, &format!("MGET {a} {b} a#"))),
    );
    assert_eq!(plain.reply(&mut shards), "[1 x1]");
    assert!((0..20).all(|at| plain.reply(&mut shards) == format!("[{large} {large} {at}]")));
}

/// Each step counts up a key of each shard in turn, and then publishes. A reader's pipeline of MGET must never see a
/// later key ahead, nor any key behind a message or an earlier reply.
fn keep_order_under_faults(seed: u64) {
    const STEPS: usize = 60;
    let mut shards = Shards::new(3, |config| config.request_timeout_ms = 50_000);
    shards.add();
    shards.add();
    shards.rest();
    let ([a, b, c], random) = (keys(&mut shards, "k"), &mut Random::new(seed));
    let [writer, reader, listener, other] =
        [0, 1, 0, 2].map(|it| Plain::new(&mut shards, 1 + (seed as usize + it) % 3));
    listener.ask(&mut shards, "SUBSCRIBE done");
    let step = format!(
        "INCR {a};MULTI;INCR {b};APPEND ? x;EXEC;RPUSH list? x;EVAL return(redis.call('incr',KEYS[1])) 1 {c};PUBLISH done"
    );
    let (mut sent, mut replies, mut heard, mut floor, mut open_reads) = (0, Vec::new(), 0, 0, 0);
    while replies.len() < 8 * STEPS || heard < STEPS {
        if replies.len() == 8 * sent && sent < STEPS {
            let steps = (1..=20).map(|it| format!("{} {}", fill(&step, random), sent + it));
            let text = Vec::from_iter(steps).join(";");
            writer.send(&mut shards, &text);
            sent += 20;
        }
        if below(random, 2) == 0 {
            other.send(&mut shards, RECALL);
        }
        let known = (replies.len(), heard);
        shards.run_ms(TICK_MS);
        shards.run_until("a reply", |shards| {
            disturb(shards, other, random);
            while let Some(message) = shards.group(listener.0).reply(listener.1) {
                heard += 1;
                assert_eq!(
                    show(&message),
                    format!("[message done {heard}]"),
                    "seed {seed}"
                );
            }
            while let Some(reply) = shards.group(reader.0).reply(reader.1) {
                let text = show(&reply).replace("nil", "0");
                let counts = text.trim_matches(['[', ']']).split(' ');
                let counts: Vec<usize> = counts.map(|it| it.parse().expect(&text)).collect();
                let is_in_order =
                    [floor, counts[2], counts[1], counts[0], counts[2] + 1].is_sorted();
                assert!(is_in_order, "seed {seed}: {text} after {floor}");
                (floor, open_reads) = (counts[2], open_reads - 1);
            }
            if open_reads == 0 {
                reader.send(shards, &numbered(5, &format!("MGET {a} {b} {c}")));
                (floor, open_reads) = (floor.max(heard), 5);
            }
            while let Some(reply) = shards.group(writer.0).reply(writer.1) {
                replies.push(show(&reply));
            }
            (replies.len(), heard) != known
        });
    }
    for (count, step) in (1..).zip(replies.chunks(8)) {
        let text = step.join(";");
        let is_right = text.starts_with(&format!("{count};OK;QUEUED;QUEUED;[{count} "))
            && text.ends_with(&format!(";{count};1"))
            && !text.contains('-');
        assert!(is_right, "seed {seed}, step {count}: {text}");
    }
}

#[test]
fn stretches_keep_their_order_under_faults() {
    let count = std::env::var("QUORATE_TEST_SEEDS").map_or(2, |it| it.parse().expect("a count"));
    (0..count).for_each(keep_order_under_faults);
}

#[test]
fn pipelines_of_different_shards_with_the_same_keys_meet() {
    let mut shards = Shards::resting(3, 1);
    let clients = [1, 2, 3].map(|group| Plain::new(&mut shards, group));
    let applied = |shards: &mut Shards| (1..=3).map(|it| store(shards, it).applied()).sum::<u64>();
    // The first pipelines compete. The later ones know their borrower.
    for (expected, count_max) in [(["1", "2", "3"], 120), (["4", "5", "6"], 50)] {
        let before = applied(&mut shards);
        for plain in clients {
            plain.send(&mut shards, &numbered(200, "RPUSH l# a"));
        }
        for _ in 0..200 {
            let mut lengths = clients.map(|it| it.reply(&mut shards));
            lengths.sort();
            assert_eq!(lengths, expected);
        }
        let count = applied(&mut shards) - before;
        assert!(count < count_max, "{count} entries");
        await_returns(&mut shards, &[1, 2, 3]);
    }
}

#[test]
fn writes_that_would_fill_their_borrower_run_once_at_home() {
    let script = "EVAL return(redis.call('setbit',KEYS[1],3200000,1)) 1 k#";
    for (template, replies) in [
        (script, "0"),
        ("SETBIT k# 3200000 1;PUBLISH done #", "0;0"),
        ("MULTI;SETBIT k# 3200000 1;EXEC", "OK;QUEUED;[0]"),
        ("BF.RESERVE k# 0.01 300000;PUBLISH done #", "OK;0"),
    ] {
        for policy in ["noeviction", "allkeys-lru"] {
            let mut shards = three_shards();
            let plain = Plain::new(&mut shards, 3);
            let line = format!("CONFIG SET maxmemory 12mb maxmemory-policy {policy}");
            assert_eq!(plain.ask(&mut shards, &line), "OK");
            let got = plain.ask(&mut shards, &numbered(45, template));
            assert_eq!(got, numbered(45, replies), "{template}, {policy}");
            assert!(loan_count(&mut shards) > 0);
            assert_eq!(
                plain.ask(&mut shards, "DBSIZE"),
                "45",
                "{template}, {policy}"
            );
        }
    }
}

#[test]
fn one_huge_write_in_a_stretch_travels_nowhere() {
    let mut shards = Shards::resting(3, 1);
    let ([key, ..], plain) = (keys::<3>(&mut shards, "k"), Plain::new(&mut shards, 3));
    let pushes = numbered(60, "RPUSH l# a");
    let text = format!("{pushes};SETRANGE {key} 6000000 x;{pushes}");
    let expected = format!("{};6000001;{}", numbered(60, "1"), numbered(60, "2"));
    assert_eq!(plain.ask(&mut shards, &text), expected);
    let pair = shards::loans::Stored::pair(store(&mut shards, 3), shards::ShardId::FIRST);
    assert!(pair.is_some_and(|it| (1..50).contains(&it.last_number)));
}

#[test]
fn a_pipeline_borrows_neither_keys_of_some_kilobytes_nor_the_tagged_keys_of_scripts() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 3);
    (0..60).for_each(|at| _ = plain.ask(&mut shards, &format!("SETRANGE a{at} 9000 x")));
    for template in [
        "SETRANGE a# 9000 x",
        "MULTI;APPEND a# x;EXEC",
        "EVAL return(redis.call('incr',KEYS[1]..'id')) 1 {queue#}:",
    ] {
        assert!(
            !plain
                .ask(&mut shards, &numbered(60, template))
                .contains('-')
        );
        assert_eq!(loan_count(&mut shards), 0, "{template}");
    }
}

#[test]
fn a_pop_counts_as_blocking_only_after_the_writes_before_it() {
    let mut shards = Shards::resting(2, 1);
    let [_, key] = keys(&mut shards, "k");
    for writes in [format!("INCR {key}"), format!("MULTI;INCR {key};EXEC")] {
        let plain = Plain::new(&mut shards, 1);
        // The shell drops a client that has left as soon as this holds.
        let may_block = |it: &mut Shards| {
            it.group(1)
                .replica(1)
                .gateway
                .client_state(plain.1.id)
                .may_block
        };
        shards.cut.insert((1, 2));
        plain.send(&mut shards, &format!("{writes};BLPOP nothing 0"));
        shards.run_ms(100);
        assert!(!may_block(&mut shards), "{writes}");
        shards.cut.clear();
        shards.run_until("the pop begins", may_block);
    }
    assert_eq!(shards.show(2, &format!("GET {key}")), "2");
}
