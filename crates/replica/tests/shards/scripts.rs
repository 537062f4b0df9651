//! Scripts that choose their keys by chance or by the time, and scripts that only one shard has.

use std::collections::BTreeSet;

use super::Shards;
use super::loans::{eval, keys, store};
use super::plain::{Plain, lines};
use crate::common::show;

const ID_COUNT: usize = 3_000;

/// Programs that put 20 random ids into `ids`.
const CHOICES: [&str; 9] = [
    "ids = redis.call('SRANDMEMBER', '{a}set', 20)",
    "ids = redis.call('SRANDMEMBER', '{a}set', -20)",
    "ids = redis.call('HRANDFIELD', '{a}hash', 20)",
    "ids = redis.call('ZRANDMEMBER', '{a}zset', 20)",
    "for i = 1, 20 do ids[i] = redis.call('SRANDMEMBER', '{a}set') end",
    "for i = 1, 20 do ids[i] = redis.call('HRANDFIELD', '{a}hash') end",
    "for i = 1, 20 do ids[i] = redis.call('ZRANDMEMBER', '{a}zset') end",
    "for i = 1, 20 do ids[i] = math.random(1e9) end",
    "for i = 1, 20 do ids[i] = table.concat(redis.call('TIME')) .. '-' .. i end",
];
const POP: &str = "ids = redis.call('SPOP', '{a}set', 20)";

/// Returns a script that calls a command on the key of each chosen id, and returns the ids.
fn script(choice: &str, command: &str) -> String {
    format!(
        "local ids = {{}} {choice} for _, id in ipairs(ids) do redis.call('{command}', 'item-' .. id) end return ids"
    )
}

/// Returns a pipeline that adds ids to all three collections.
fn additions(ids: std::ops::Range<usize>) -> String {
    let words = |word: fn(usize) -> String| String::from_iter(ids.clone().map(word));
    let (members, pairs) = (
        words(|id| format!(" {id}")),
        words(|id| format!(" {id} {id}")),
    );
    format!("SADD {{a}}set{members};HSET {{a}}hash{pairs};ZADD {{a}}zset{pairs}")
}

fn filled(node_count: u64) -> (Shards, Plain) {
    let mut shards = Shards::resting(3, node_count);
    let plain = Plain::new(&mut shards, 3);
    plain.ask(&mut shards, &additions(0..ID_COUNT));
    (shards, plain)
}

/// Returns the number of loans that have begun. The home and the borrower count each.
fn loan_count(shards: &mut Shards) -> u64 {
    let counts = (1..=3).map(|group| store(shards, group).loan_figures().begun_count);
    counts.sum::<u64>() / 2
}

fn ids(reply: &str) -> Vec<&str> {
    assert!(reply.starts_with('[') && !reply.contains("[-"), "{reply}");
    reply
        .split(['[', ']', ' '])
        .filter(|it| !it.is_empty())
        .collect()
}

#[test]
fn a_script_repeats_its_choices_while_their_collections_change() {
    let (mut shards, plain) = filled(1);
    let (producer, mut next) = (Plain::new(&mut shards, 2), ID_COUNT);
    let calls = CHOICES
        .iter()
        .flat_map(|it| [("EVAL", *it), ("EVAL_RO", *it)]);
    for (name, choice) in calls.chain([("EVAL", POP)]) {
        let before = loan_count(&mut shards);
        shards
            .group(3)
            .send(plain.1, &[&[name, &script(choice, "GET"), "1", "{a}set"]]);
        let mut reply = None;
        shards.run_until("the script ends", |shards| {
            next += 10;
            producer.send(shards, &additions(next - 10..next));
            reply = shards.group(3).reply(plain.1);
            reply.is_some()
        });
        let reply = show(&reply.expect("it has ended"));
        assert_eq!(ids(&reply).len(), 20, "{name} {choice}");
        assert!(BTreeSet::from_iter(ids(&reply)).len() > 15, "{reply}");
        let round_count = if choice.contains("TIME") { 4 } else { 1 };
        let loan_count = loan_count(&mut shards) - before;
        // The script may change its shard once, and borrow the same keys there.
        assert!(
            loan_count <= 2 * (20 * round_count + 2),
            "{name} {choice}: {loan_count}"
        );
    }
}

#[test]
fn rivals_get_different_members_and_times_and_write_each_key_once() {
    let (mut shards, plain) = filled(3);
    let workers = [1, 1, 1, 2, 2, 3].map(|group| Plain::new(&mut shards, group));
    for choice in [POP, CHOICES[8]] {
        let source = script(choice, "INCR");
        for Plain(group, client) in workers {
            shards.group(group).send(client, &[&["EVAL", &source, "0"]]);
        }
        let replies = workers.map(|it| it.reply(&mut shards));
        let all = Vec::from_iter(replies.iter().flat_map(|it| ids(it)));
        let counts = plain.ask(
            &mut shards,
            &lines(120, |at| format!("GET item-{}", all[at])),
        );
        assert_eq!(counts, ["1"; 120].join(";"), "{choice}");
    }
    assert_eq!(
        plain.ask(&mut shards, "SCARD {a}set;DBSIZE"),
        format!("{};243", ID_COUNT - 120)
    );
}

#[test]
fn rivals_drain_a_small_set_although_they_pick_the_same_members() {
    let mut shards = Shards::resting(3, 1);
    let workers = [1, 2, 3].map(|group| Plain::new(&mut shards, group));
    workers[0].ask(&mut shards, &additions(0..60));
    for Plain(group, client) in workers {
        shards
            .group(group)
            .send(client, &[&["EVAL", &script(POP, "INCR"), "1", "{a}set"]]);
    }
    let replies = workers.map(|it| it.reply(&mut shards));
    assert_eq!(
        BTreeSet::from_iter(replies.iter().flat_map(|it| ids(it))).len(),
        60
    );
    assert_eq!(workers[0].ask(&mut shards, "EXISTS {a}set"), "0");
}

#[test]
fn each_function_of_a_transaction_has_its_own_choices() {
    let mut shards = Shards::resting(3, 1);
    let (plain, body) = (Plain::new(&mut shards, 2), script(CHOICES[7], "INCR"));
    let library = format!("#!lua name=l\nredis.register_function('f', function() {body} end)");
    shards.call(plain.0, plain.1, &["FUNCTION", "LOAD", &library]);
    let replies = plain.ask(&mut shards, "MULTI;FCALL f 0;FCALL f 0;EXEC");
    let reply = replies.trim_start_matches("OK;QUEUED;QUEUED;");
    assert_eq!(BTreeSet::from_iter(ids(reply)).len(), 40, "{replies}");
    assert_eq!(plain.ask(&mut shards, "DBSIZE"), "40");
}

#[test]
fn members_that_are_too_long_for_a_miss_follow_the_seed() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 2);
    let fill = "for i = 1, 50 do redis.call('SADD', KEYS[1], i .. string.rep(' ', 4000)) end";
    eval(&mut shards, plain, fill, "1 {a}set");
    let choice = format!("{POP} for i = 1, 20 do ids[i] = tonumber(ids[i]) end");
    let reply = eval(&mut shards, plain, &script(&choice, "INCR"), "1 {a}set");
    assert_eq!(ids(&reply).len(), 20);
    assert!(store(&mut shards, 1).loan_figures().begun_count <= 21);
}

#[test]
fn a_script_exists_on_every_node_after_one_eval_and_then_runs_in_any_shard() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = keys(&mut shards, "k");
    let clients = [1, 2, 3].map(|group| Plain::new(&mut shards, group));
    let digest = kv::digest_of_source(b"return(7)")
        .escape_ascii()
        .to_string();
    let exists = format!("SCRIPT EXISTS {digest} other {digest}");
    assert_eq!(
        clients[0].ask(&mut shards, &format!("{exists};EVAL return(7) 1 {b}")),
        "[0 0 0];7"
    );
    for client in clients {
        let text = format!("{exists};EVALSHA_RO {digest} 1 {a};MULTI;EVALSHA {digest} 1 {c};EXEC");
        assert_eq!(client.ask(&mut shards, &text), "[1 0 1];7;OK;QUEUED;[7]");
    }
    assert_eq!(clients[0].ask(&mut shards, "SCRIPT FLUSH"), "OK");
    assert_eq!(clients[2].ask(&mut shards, &exists), "[0 0 0]");
}

#[test]
fn a_script_of_another_database_may_compute_the_name_of_select() {
    let mut shards = Shards::resting(2, 1);
    let [_, b] = keys(&mut shards, "k");
    let script = format!("EVAL redis.call(ARGV[1],0)return(redis.call('incr','{b}')) 0 select");
    for group in [1, 2] {
        let plain = Plain::new(&mut shards, group);
        let text = format!("DEL {b};SELECT {group};INCR n;{script};INCR n;GET n;{script};DBSIZE");
        let replies = plain.ask(&mut shards, &text);
        assert_eq!(replies, format!("{};OK;1;1;2;2;2;1", group - 1));
    }
}
