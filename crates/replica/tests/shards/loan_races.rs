//! Operations on several shards that meet a new shard, or each other. The simulator has found these cases.

use super::Shards;
use super::common::{back_up, restore};
use super::plain::{Plain, key_of};

#[test]
fn a_script_that_the_first_add_shard_overtakes_may_use_any_keys() {
    let mut shards = Shards::new(3, |_| {});
    shards.start_group();
    let late = shards.leader(1) % 3 + 1;
    let plain = Plain(1, shards.group(1).client(late));
    shards.group(1).isolate(late);
    plain.send(&mut shards, "EVAL return(redis.call('incr','b')) 1 a");
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    shards.cut.insert((2, 1));
    shards.group(1).heal();
    assert_eq!(plain.reply(&mut shards), "1");
}

/// Sends each text to a node that is cut off until a second shard has its slots. Returns the replies.
fn replies_after_first_moves(texts: &[&str]) -> Vec<String> {
    let mut shards = Shards::new(3, |config| config.request_timeout_ms = 600_000);
    shards.start_group();
    let late = shards.leader(1) % 3 + 1;
    let clients = Vec::from_iter(texts.iter().map(|_| Plain(1, shards.group(1).client(late))));
    shards.group(1).isolate(late);
    for (plain, text) in clients.iter().zip(texts) {
        plain.send(&mut shards, text);
    }
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    shards.run_until("the slot of a has moved", |it| {
        it.state(2).slots().contains(kv::key_slot(b"a"))
    });
    assert_eq!(shards.owner("b"), 1);
    shards.group(1).heal();
    let replies = |(plain, text): (&Plain, &&str)| {
        Vec::from_iter(text.split(';').map(|_| plain.reply(&mut shards))).join(";")
    };
    clients.iter().zip(texts).map(replies).collect()
}

#[test]
fn a_request_that_the_first_moves_overtake_goes_through_the_relay() {
    let cases = [
        (
            "EVAL return{redis.call('incr',KEYS[1]),redis.call('incr','{a}1')} 1 {b}1",
            "[1 1]",
        ),
        (
            "EVAL return{redis.call('incr','{b}2'),redis.call('incr','{a}2')} 0",
            "[1 1]",
        ),
        (
            "EVAL return{redis.call('select',1),redis.call('incr','c')} 1 {b}3",
            "[OK 1]",
        ),
        ("EVAL_RO return(redis.call('exists','{a}4')) 1 {b}4", "0"),
        ("INCR {b}5;INCR {a}5", "1;1"),
        ("MSETNX {b}6 1 {a}6 1", "1"),
        ("EXISTS {a}7", "0"),
        ("WATCH {a}8", "OK"),
        // A script's own error is no refusal, whatever its text.
        (
            "EVAL return{err='MOVED\\32'..redis.call('incr',KEYS[1])} 1 {b}9",
            "-MOVED 1",
        ),
    ];
    let replies = replies_after_first_moves(&cases.map(|it| it.0));
    assert_eq!(replies, cases.map(|it| it.1));
}

#[test]
fn an_overtaken_request_that_cannot_keep_its_place_gets_tryagain() {
    let script = "EVAL return{redis.call('incr','b'),redis.call('incr','a')} 1 b";
    let replies = replies_after_first_moves(&[
        &format!("{script};INCRBY b 0"),
        "MULTI;INCR a;EXEC",
        &format!("MULTI;{script};EXEC"),
    ]);
    let error = "TRYAGAIN the cluster has got its second shard while this request was under way, nothing was \
        read or written; repeat it";
    let expected = [
        format!("-{error};0"),
        format!("OK;QUEUED;-{error}"),
        format!("OK;QUEUED;-EXECABORT Transaction discarded because of: {error}"),
    ];
    assert_eq!(replies, expected);
}

#[test]
fn a_closed_shard_does_not_blame_the_slots_of_the_keys() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let backup = back_up(&mut shards, 2);
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    let plain = Plain::new(&mut shards, new);
    for line in [
        format!("MSET {a} 1 {b} 1"),
        format!("EVAL redis.call('incr','{a}') 0"),
    ] {
        let reply = plain.ask(&mut shards, &line);
        assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
    }
}

#[test]
fn a_write_stays_behind_a_read_only_script_that_misses() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    let script = format!("EVAL_RO return{{redis.call('get','{a}'),redis.call('get','{b}')}} 1 {a}");
    plain.ask(&mut shards, &format!("SET {b} 7;SET {a} 0"));
    let text = format!("INCR {a};{script};INCR {a};GET {a}");
    assert_eq!(plain.ask(&mut shards, &text), "1;[1 7];2;2");
}

#[test]
fn a_count_after_a_move_stops_loans_only_briefly() {
    let mut shards = Shards::resting(2, 1);
    let plain = Plain::new(&mut shards, 1);
    let pairs = String::from_iter((0..20).map(|number| format!(" k{number} 1")));
    let write = format!("MSET{pairs}");
    assert_eq!(plain.ask(&mut shards, &write), "OK");
    shards.add();
    let count = shards.state(2).slots().count();
    shards.run_until("a range has left the home", |shards| {
        assert_eq!(plain.ask(shards, &write), "OK");
        shards.state(2).slots().count() < count
    });
    assert_eq!(plain.ask(&mut shards, "DBSIZE"), "20");
    // A move recalls its own slots for a second.
    plain.send(&mut shards, &write);
    shards.run_ms(700);
    assert_eq!(shards.group(1).replies(plain.1), ["OK"]);
}
