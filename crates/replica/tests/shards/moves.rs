//! Keys of every type move between shards, whatever fails.

use std::collections::BTreeMap;

use group::Config;
use shards::{Standing, Transfer};

use super::Shards;

/// Makes ranges take several pieces, and values several entries.
fn small_pieces(config: &mut Config) {
    config.shard_limits.piece_bytes = 300;
    config.shard_limits.last_round_bytes = 500;
    config.shard_limits.range_keys = 20;
}

/// Writes keys of every type, and returns the digest of each.
fn fill(shards: &mut Shards) -> BTreeMap<String, String> {
    let long = "x".repeat(2_000);
    let lines = [
        "SET # 12".to_owned(),
        format!("SET # {long} EX 9000"),
        format!("RPUSH # a {long} b"),
        "HSET # a 1 b 2;HEXPIRE # 9000 FIELDS 1 a".to_owned(),
        "SADD # 1 2 three".to_owned(),
        "ZADD # 1 a 2.5 b".to_owned(),
        "XADD # 1-1 a b;XGROUP CREATE # g 0;XREADGROUP GROUP g c STREAMS # >".to_owned(),
        "JSON.SET # $ {\"a\":[1,2]}".to_owned(),
        "BF.INSERT # CAPACITY 2 ITEMS a b c".to_owned(),
    ];
    let mut digests = BTreeMap::new();
    for (number, lines) in lines.iter().cycle().take(48).enumerate() {
        let key = format!("key{number}");
        for line in lines.split(';') {
            let reply = shards.show(1, &line.replace('#', &key));
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
        digests.insert(key.clone(), describe(shards, &key));
    }
    digests
}

fn describe(shards: &mut Shards, key: &str) -> String {
    let owner = shards.owner(key);
    let lines = ["DEBUG DIGEST-VALUE", "PEXPIRETIME", "OBJECT ENCODING"];
    let replies = lines.map(|line| shards.show(owner, &format!("{line} {key}")));
    assert!(!replies[0].starts_with('-'), "{replies:?}");
    replies.join(" ")
}

#[track_caller]
fn assert_holds(shards: &mut Shards, groups: &[usize], digests: &BTreeMap<String, String>) {
    for (key, digest) in digests {
        assert_eq!(describe(shards, key), *digest, "{key}");
    }
    let counts = groups.iter().map(|group| shards.show(*group, "DBSIZE"));
    let count: usize = counts.map(|it| it.parse::<usize>().expect("a count")).sum();
    assert_eq!(count, digests.len());
}

fn has_departed(shards: &mut Shards) -> bool {
    shards
        .state(1)
        .transfer()
        .and_then(Transfer::departed)
        .is_some()
}

#[test]
fn one_shard_grows_to_three_and_shrinks_to_two() {
    let mut shards = Shards::new(1, small_pieces);
    let digests = fill(&mut shards);
    assert_eq!((shards.add(), shards.add()), (2, 3));
    shards.rest();
    for group in 1..=3 {
        let count = shards.state(group).slots().count();
        assert!((5_100..5_800).contains(&count), "{group} has {count} slots");
    }
    assert_holds(&mut shards, &[1, 2, 3], &digests);
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");
    shards.run_until("it retires", |it| {
        it.state(2).standing() == Standing::Retired
    });
    shards.rest();
    assert_holds(&mut shards, &[1, 3], &digests);
}

#[test]
fn a_move_sends_the_changes_that_happen_during_it() {
    let mut shards = Shards::new(1, small_pieces);
    let mut digests = fill(&mut shards);
    shards.add();
    let keys: Vec<String> = digests.keys().cloned().collect();
    for key in keys.iter().cycle().take(4 * keys.len()) {
        shards.run_ms(10);
        let owner = shards.owner(key);
        let line = match shards.show(owner, &format!("TYPE {key}")).as_str() {
            // This keeps the key's version.
            "stream" => format!("XGROUP CREATECONSUMER {key} g c{}", digests[key].len()),
            "string" | "hash" => format!("DEL {key}"),
            "none" => format!("SET {key} back"),
            _ => format!("PEXPIREAT {key} 1900000000000"),
        };
        assert!(!shards.show(owner, &line).starts_with('-'), "{line}");
        digests.insert(key.clone(), describe(&mut shards, key));
        let incoming = shards.state(2).incoming();
        assert!(incoming.is_none_or(|it| !it.is_spoiled));
    }
    shards.rest();
    digests.retain(|_, digest| !digest.ends_with("-2 nil"));
    assert_holds(&mut shards, &[1, 2], &digests);
}

#[test]
fn a_new_leader_of_the_source_sends_a_departed_range_again() {
    let mut shards = Shards::new(3, small_pieces);
    let digests = fill(&mut shards);
    shards.add();
    shards.run_until("a range departs", has_departed);
    shards.group(1).links.clear();
    let leader = shards.leader(1);
    shards.group(1).crash(leader);
    shards.rest();
    assert_holds(&mut shards, &[1, 2], &digests);
}

#[test]
fn both_sides_restart_from_a_snapshot_in_the_middle_of_a_value() {
    let mut shards = Shards::new(1, small_pieces);
    let digests = fill(&mut shards);
    shards.add();
    for round in 0..40 {
        shards.run_ms(10 * (round % 7 + 3));
        let group = if round % 10 == 9 { 1 } else { 2 };
        let now = shards.group(group).now;
        shards
            .group(group)
            .replica(1)
            .at(now)
            .group_mut()
            .request_snapshot();
        shards.group(group).settle();
        shards.group(group).crash(1);
        shards.group(group).start(1);
        let incoming = shards.state(2).incoming();
        assert!(incoming.is_none_or(|it| !it.is_spoiled));
    }
    shards.rest();
    assert_holds(&mut shards, &[1, 2], &digests);
}

#[test]
fn requests_that_cannot_work_say_why() {
    let mut shards = Shards::resting(2, 1);
    let refusals = [
        (1, "REMOVE 1", "the first shard cannot leave"),
        (1, "REMOVE 7", "has no shard 7"),
        (1, "REMOVE two", "a positive integer"),
        (2, "REMOVE 2", "send the command to 127.0.0.1:7001"),
        (1, "ADD nowhere", "host:port"),
        (
            1,
            "ADD 127.0.0.9:8001",
            "no node answers at the peer address 127.0.0.9:8001",
        ),
        (1, "ADD 127.0.0.1:8001", "is or was shard 1"),
        (1, "ADD 127.0.0.3:8001 REPLACE 2", "shard 2 still runs"),
    ];
    shards.start_group();
    for (group, line, reason) in refusals {
        let reply = shards.show(group, &format!("QUORATE SHARD {line}"));
        assert!(
            reply.starts_with("-ERR") && reply.contains(reason),
            "{line}: {reply}"
        );
    }
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    assert_eq!(shards.state(1).roster().shards().count(), 2);
}
