//! SCRIPT FLUSH, and the sources that relays keep for shards that lack a script.

use super::Shards;
use super::loans::{keys, store};
use super::plain::{Plain, lines};
use crate::common::show;

const SOURCE: &str = "return(7)";

fn digest_of(source: &str) -> String {
    kv::digest_of_source(source.as_bytes())
        .escape_ascii()
        .to_string()
}

/// Calls the script on a key in each of the three ways. Returns the number of calls that have found it.
fn found_count(shards: &mut Shards, plain: Plain, key: &str) -> usize {
    let call = format!("{} 1 {key}", digest_of(SOURCE));
    let text = format!("EVALSHA_RO {call};MULTI;EVALSHA {call};EXEC;EVALSHA {call}");
    let replies = plain.ask(shards, &text);
    let count = replies.matches('7').count();
    assert_eq!(replies.matches("-NOSCRIPT").count(), 3 - count, "{replies}");
    count
}

fn evaluate(shards: &mut Shards, plain: Plain, key: &str) {
    assert_eq!(plain.ask(shards, &format!("EVAL {SOURCE} 1 {key}")), "7");
}

#[test]
fn a_flushed_script_runs_nowhere_until_it_is_sent_again() {
    let mut shards = Shards::resting(3, 1);
    let all: [String; 3] = keys(&mut shards, "k");
    let clients = [1, 2, 3].map(|group| Plain::new(&mut shards, group));
    let flushes = [
        ("SCRIPT FLUSH", "OK"),
        ("GET a;SCRIPT FLUSH ASYNC;GET a", "nil;OK;nil"),
        ("MULTI;SCRIPT FLUSH;EXEC", "OK;QUEUED;[OK]"),
    ];
    for (admin, (flush, reply)) in clients.into_iter().zip(flushes) {
        for client in clients {
            evaluate(&mut shards, client, &all[0]);
        }
        let refusals = admin.ask(&mut shards, "SCRIPT FLUSH NOW;SCRIPT FLUSH SYNC SYNC");
        assert_eq!(refusals.matches("-ERR SCRIPT FLUSH only").count(), 2);
        assert_eq!(found_count(&mut shards, clients[2], &all[1]), 3);
        assert_eq!(admin.ask(&mut shards, flush), reply);
        for client in clients {
            assert!(
                all.iter()
                    .all(|it| found_count(&mut shards, client, it) == 0)
            );
        }
    }
}

#[test]
fn a_node_that_has_missed_the_flush_cannot_supply_the_script() {
    let mut shards = Shards::resting(2, 3);
    let ([a, _], admin) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let late = shards.leader(2) % 3 + 1;
    let plain = Plain(2, shards.group(2).client(late));
    evaluate(&mut shards, plain, &a);
    shards.group(2).isolate(late);
    assert_eq!(admin.ask(&mut shards, "SCRIPT FLUSH"), "OK");
    assert_eq!(found_count(&mut shards, plain, &a), 0);
    admin.ask(&mut shards, &format!("SCRIPT LOAD {SOURCE}"));
    assert_eq!(found_count(&mut shards, plain, &a), 3);
}

#[test]
fn calls_during_a_flush_do_not_bring_the_script_back() {
    let mut shards = Shards::resting(3, 1);
    let all: [String; 3] = keys(&mut shards, "k");
    let [admin, early, late] = [1, 2, 3].map(|group| Plain::new(&mut shards, group));
    evaluate(&mut shards, late, &all[2]);
    shards.cut.insert((1, 3));
    admin.send(&mut shards, "SCRIPT FLUSH");
    shards.run_until("the second shard has flushed", |it| {
        store(it, 2).state().script_flush_count() == 1
    });
    // This fetches the source from the third shard, which still has it.
    early.ask(&mut shards, &format!("SCRIPT EXISTS {}", digest_of(SOURCE)));
    for client in [early, late] {
        assert_eq!(found_count(&mut shards, client, &all[1]), 0);
        assert_eq!(found_count(&mut shards, client, &all[2]), 3);
    }
    assert_eq!(shards.group(1).reply(admin.1), None);
    shards.cut.clear();
    assert_eq!(admin.reply(&mut shards), "OK");
    for client in [early, late] {
        assert!(
            all.iter()
                .all(|it| found_count(&mut shards, client, it) == 0)
        );
    }
}

#[test]
fn any_source_keeps_its_digest_on_its_way_to_a_new_shard() {
    for first in ["PING", "SCRIPT FLUSH"] {
        let mut shards = Shards::resting(2, 1);
        let source = format!("{SOURCE}\n--flushes:{:020}", 5);
        let (admin, digest) = (Plain::new(&mut shards, 1), digest_of(&source));
        admin.ask(&mut shards, &format!("{first};SCRIPT LOAD {source}"));
        shards.add();
        shards.rest();
        let ([_, _, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
        let text = format!("SCRIPT EXISTS {digest};EVALSHA {digest} 1 {c}");
        assert_eq!(plain.ask(&mut shards, &text), "[1];7");
        assert_eq!(shards.show(3, &format!("SCRIPT EXISTS {digest}")), "[1]");
        let shown = shards.call(3, plain.1, &["sCRIPT", "SHOW", &digest]);
        assert_eq!(show(&shown), source);
    }
}

#[test]
fn the_last_shard_flushes_in_a_transaction() {
    let mut shards = Shards::resting(2, 1);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("it has left", |it| {
        it.state(1).roster().shards().count() == 1
    });
    let plain = Plain::new(&mut shards, 1);
    evaluate(&mut shards, plain, "a");
    let replies = plain.ask(&mut shards, "MULTI;GET a;SCRIPT FLUSH;EXEC");
    assert_eq!(replies, "OK;QUEUED;QUEUED;[nil OK]");
    assert_eq!(found_count(&mut shards, plain, "a"), 0);
}

#[test]
fn a_later_eval_of_a_pipeline_runs_no_earlier_call() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 2);
    let calls = lines(30, |at| format!("EVALSHA {} 1 k{at}", digest_of(SOURCE)));
    let text = format!("SCRIPT LOAD {SOURCE};SCRIPT FLUSH;{calls};EVAL {SOURCE} 1 k;{calls}");
    let replies = plain.ask(&mut shards, &text);
    assert_eq!(replies.matches("-NOSCRIPT").count(), 30, "{replies}");
    assert!(replies.ends_with(&";7".repeat(31)), "{replies}");
}
