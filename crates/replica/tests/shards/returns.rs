//! Nothing of a pipeline's loans is noticeable after its replies.

use super::Shards;
use super::loans::{keys, store};
use super::plain::{Plain, lines};
use super::stretches::{loan_count, numbered};

const ALL: [usize; 3] = [1, 2, 3];

fn lent_count(shards: &mut Shards) -> u64 {
    let counts = ALL.map(|it| store(shards, it).loan_figures().key_count);
    counts.iter().sum()
}

/// Lets the third shard borrow a key of the first for a pipeline, whose client then leaves. Returns the key.
fn abandon_loan(shards: &mut Shards, template: &str) -> String {
    let ([key, ..], plain) = (keys::<3>(shards, "k"), Plain::new(shards, 3));
    let pushes = numbered(60, "RPUSH l# a");
    let text = format!("{pushes};{};{pushes}", template.replace("KEY", &key));
    plain.send(shards, &text);
    shards.run_until("the key is lent", |it| {
        store(it, 1).loaned_keys().any(|it| it == key.as_bytes())
    });
    shards
        .group(3)
        .replica(1)
        .gateway
        .client_disconnected(plain.1.id);
    shards.run_until("the key arrives", |it| {
        store(it, 3).state().loans.is_borrowed(key.as_bytes())
    });
    key
}

#[test]
fn all_keys_are_at_home_when_the_last_reply_leaves() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 3);
    for template in [
        "ZADD z# 1 a",
        "RPUSH l# a;LLEN l#;GET other#",
        "EVAL return(redis.call('incr',KEYS[1])) 1 n#",
        "MULTI;INCR n#;EXPIRE n# 100;EXEC",
        "SET s# 1;PUBLISH done #",
    ] {
        let before = loan_count(&mut shards);
        assert!(
            !plain
                .ask(&mut shards, &numbered(100, template))
                .contains('-')
        );
        assert!(loan_count(&mut shards) > before + 50, "{template}");
        assert_eq!(lent_count(&mut shards), 0, "{template}");
    }
}

#[test]
fn each_acknowledged_write_outlives_its_borrower() {
    for acknowledged_count in [1, 40, 100] {
        let mut shards = Shards::resting(3, 1);
        let owners = Vec::from_iter((0..100).map(|at| shards.owner(&format!("z{at}"))));
        let plain = Plain::new(&mut shards, 3);
        plain.send(&mut shards, &numbered(100, "ZADD z# 1 a"));
        let replies = (0..acknowledged_count).map(|_| plain.reply(&mut shards));
        assert!({ replies }.all(|it| it == "1"));
        shards.group(3).crash(1);
        let reader = Plain::new(&mut shards, 1);
        for at in (0..acknowledged_count).filter(|at| owners[*at] != 3) {
            assert_eq!(reader.ask(&mut shards, &format!("ZCARD z{at}")), "1");
        }
    }
}

#[test]
fn a_watch_after_the_replies_holds() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 3);
    plain.ask(&mut shards, &numbered(100, "ZADD z# 1 a"));
    let watched = lines(100, |at| format!("z{at}")).replace(';', " ");
    assert_eq!(plain.ask(&mut shards, &format!("WATCH {watched}")), "OK");
    shards.run_ms(3_000);
    assert_eq!(
        plain.ask(&mut shards, "MULTI;ZADD z0 2 b;EXEC"),
        "OK;QUEUED;[1]"
    );
}

#[test]
fn another_clients_write_takes_the_key_home_before_its_reply() {
    for (template, group) in [
        ("RPUSH KEY a", 1),
        ("RPUSH KEY a", 2),
        ("RPUSH KEY a", 3),
        ("LLEN KEY", 2),
    ] {
        let mut shards = Shards::resting(3, 1);
        let key = abandon_loan(&mut shards, template);
        let writer = Plain::new(&mut shards, group);
        // A joint read teaches the relay where the key is.
        writer.ask(&mut shards, &format!("EXISTS {key} other"));
        let length = writer.ask(&mut shards, &format!("RPUSH {key} b"));
        shards.group(3).crash(1);
        assert_eq!(
            shards.show(1, &format!("LLEN {key}")),
            length,
            "{template} at {group}"
        );
    }
}

#[test]
fn a_write_that_cannot_reach_its_home_is_uncertain() {
    let mut shards = Shards::resting(3, 1);
    let key = abandon_loan(&mut shards, "RPUSH KEY a");
    let writer = Plain::new(&mut shards, 3);
    let before = writer.ask(&mut shards, &format!("LLEN {key}"));
    shards.cut.insert((3, 1));
    writer.send(&mut shards, &format!("RPUSH {key} b;LLEN {key}"));
    let (error, length) = (writer.reply(&mut shards), writer.reply(&mut shards));
    assert!(error.starts_with("-UNCERTAIN shard 1 "), "{error}");
    assert_eq!(length.parse(), before.parse().map(|it: u64| it + 1));
    shards.cut.clear();
    assert_eq!(writer.ask(&mut shards, &format!("LLEN {key}")), length);
}

#[test]
fn combined_keys_stay_with_their_borrower() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    assert_eq!(plain.ask(&mut shards, &format!("MSET {a} 1 {b} 1")), "OK");
    assert_eq!(plain.ask(&mut shards, &format!("INCR {b}")), "2");
    assert!(
        store(&mut shards, 1)
            .state()
            .loans
            .is_borrowed(b.as_bytes())
    );
}

#[test]
fn a_lone_read_of_the_own_shard_needs_no_relay_and_follows_its_key() {
    let mut shards = Shards::resting(2, 3);
    let ([a, b], writer) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let node = shards.leader(2) % 3 + 1;
    let reader = Plain(2, shards.group(2).client(node));
    let relayed = |it: &mut Shards| it.group(2).replica(node).metrics().relay_requests;
    assert_eq!(reader.ask(&mut shards, &format!("GET {b}")), "nil");
    assert_eq!(relayed(&mut shards), 0);
    // The follower learns of the loan only while it catches up for the read.
    shards.group(2).isolate(node);
    assert_eq!(writer.ask(&mut shards, &format!("MSET {a} 1 {b} 2")), "OK");
    reader.send(&mut shards, &format!("GET {b}"));
    shards.group(2).settle();
    shards.group(2).heal();
    assert_eq!(reader.reply(&mut shards), "2");
    assert_eq!(relayed(&mut shards), 1);
}
