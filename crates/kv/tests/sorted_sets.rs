//! Sorted sets: both representations against a model, snapshots, and memory use.

use std::collections::BTreeMap;

use crate::support::Replica;
use kv::{SnapshotLoader, Store};
use proptest::prelude::*;

const SECRET: [u8; 16] = *b"0123456789abcdef";

/// Members by name. Scores are halves, so that sums are exact.
type Model = BTreeMap<String, f64>;

#[derive(Clone, Debug)]
enum Change {
    Add(Vec<(String, f64)>),
    Increment(String, f64),
    Remove(Vec<String>),
    RemoveScores(f64, f64),
    RemoveRanks(usize, usize),
    Pop(bool, usize),
}

fn change() -> impl Strategy<Value = Change> {
    let member = || (0..400_u32).prop_map(|number| format!("m{number}"));
    let score = || (-40..40_i32).prop_map(|halves| f64::from(halves) / 2.0);
    let pair = (member(), score());
    prop_oneof![
        6 => prop::collection::vec(pair, 1..150).prop_map(Change::Add),
        2 => (member(), score()).prop_map(|(member, by)| Change::Increment(member, by)),
        2 => prop::collection::vec(member(), 1..60).prop_map(Change::Remove),
        1 => (score(), 0..8_i32).prop_map(|(min, width)| {
            Change::RemoveScores(min, min + f64::from(width))
        }),
        1 => (0..200_usize, 0..90_usize)
            .prop_map(|(start, count)| Change::RemoveRanks(start, start + count)),
        1 => (any::<bool>(), 1..20_usize).prop_map(|(is_max, count)| Change::Pop(is_max, count)),
    ]
}

/// The members in the order of the set.
fn ordered(model: &Model) -> Vec<(String, f64)> {
    let members = model.iter().map(|(member, score)| (member.clone(), *score));
    let mut members: Vec<_> = members.collect();
    members.sort_by(|left, right| left.1.total_cmp(&right.1).then(left.0.cmp(&right.0)));
    members
}

fn remove(model: &mut Model, members: &[(String, f64)]) -> i64 {
    for (member, _) in members {
        model.remove(member);
    }
    members.len() as i64
}

/// Changes the model. Returns the command, and the number that it replies if it replies one.
fn apply(model: &mut Model, change: &Change) -> (String, Option<i64>) {
    match change {
        Change::Add(pairs) => {
            let count = model.len();
            let mut line = "ZADD z".to_owned();
            for (member, score) in pairs {
                // A sum of 0 has no sign.
                model.insert(member.clone(), score + 0.0);
                line += &format!(" {score} {member}");
            }
            (line, Some((model.len() - count) as i64))
        }
        Change::Increment(member, by) => {
            *model.entry(member.clone()).or_default() += by;
            (format!("ZINCRBY z {by} {member}"), None)
        }
        Change::Remove(members) => {
            let removed = members.iter().filter_map(|member| model.remove(member));
            let removed = removed.count() as i64;
            (format!("ZREM z {}", members.join(" ")), Some(removed))
        }
        Change::RemoveScores(min, max) => {
            let mut removed = ordered(model);
            removed.retain(|(_, score)| min <= score && score < max);
            let line = format!("ZREMRANGEBYSCORE z {min} ({max}");
            (line, Some(remove(model, &removed)))
        }
        Change::RemoveRanks(start, stop) => {
            let members = ordered(model);
            let end = members.len().min(stop + 1);
            let removed = remove(model, members.get(*start..end).unwrap_or_default());
            (format!("ZREMRANGEBYRANK z {start} {stop}"), Some(removed))
        }
        Change::Pop(is_max, count) => {
            let mut members = ordered(model);
            if *is_max {
                members.reverse();
            }
            members.truncate(*count);
            remove(model, &members);
            let end = if *is_max { "MAX" } else { "MIN" };
            (format!("ZPOP{end} z {count}"), None)
        }
    }
}

/// The texts in a reply, without their lengths.
fn texts(reply: &str) -> Vec<&str> {
    let is_text = |line: &&str| !line.is_empty() && !line.starts_with(['$', '*']);
    reply.split('|').filter(is_text).collect()
}

fn with_scores(members: &[(String, f64)]) -> Vec<String> {
    let pairs = members.iter();
    pairs
        .flat_map(|(member, score)| [member.clone(), score.to_string()])
        .collect()
}

/// Compares every query with the model.
fn compare(replica: &mut Replica, model: &Model) {
    let members = ordered(model);
    let all = replica.run("ZRANGE z 0 -1 WITHSCORES");
    assert_eq!(texts(&all), with_scores(&members));
    let count = format!(":{}|", members.len());
    assert_eq!(replica.run("ZCARD z"), count);
    for (rank, (member, score)) in members.iter().enumerate().step_by(7) {
        let found = replica.run(&format!("ZRANK z {member} WITHSCORE"));
        let text = score.to_string();
        assert_eq!(found, format!("*2|:{rank}|${}|{text}|", text.len()));
    }
    for (min, max) in [(-5.5, 3.0), (0.0, 0.0)] {
        let inside = members.iter().filter(|it| min < it.1 && it.1 <= max);
        let inside: Vec<_> = inside.cloned().collect();
        let count = replica.run(&format!("ZCOUNT z ({min} {max}"));
        assert_eq!(count, format!(":{}|", inside.len()));
        let line = format!("ZRANGE z {max} ({min} BYSCORE REV LIMIT 1 5 WITHSCORES");
        let page: Vec<_> = inside.into_iter().rev().skip(1).take(5).collect();
        assert_eq!(texts(&replica.run(&line)), with_scores(&page));
    }
    let mut scanned = Vec::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = replica.run(&format!("ZSCAN z {cursor} COUNT 9"));
        let page = texts(&reply);
        let pairs = page[1..].chunks(2);
        scanned.extend(pairs.map(|pair| (pair[0].to_owned(), pair[1].parse().expect("a score"))));
        cursor = page[0].to_owned();
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(scanned.len(), members.len());
    assert_eq!(Model::from_iter(scanned), *model);
}

fn reload(store: &Store) -> Store {
    let frozen = store.freeze();
    let mut loader = SnapshotLoader::new(
        SECRET,
        frozen.applied(),
        frozen.time_ms(),
        kv::Spill::in_memory(),
    );
    for block in frozen.blocks().map(Result::unwrap) {
        loader.block(&block).expect("our own block");
    }
    loader.finish()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, ..ProptestConfig::default() })]

    #[test]
    fn a_sorted_set_is_like_its_model(changes in prop::collection::vec(change(), 1..30)) {
        let mut replica = Replica::with_secret(SECRET);
        let mut model = Model::new();
        for change in &changes {
            let (line, number) = apply(&mut model, change);
            let reply = replica.run(&line);
            if let Some(number) = number {
                prop_assert_eq!(reply, format!(":{number}|"), "{}", line);
            }
            compare(&mut replica, &model);
            let loaded = reload(&replica.store);
            prop_assert_eq!(loaded.state_hash(), replica.store.state_hash());
            prop_assert_eq!(loaded.rolling_hash(), replica.store.rolling_hash());
            // Continue with the loaded store.
            replica.store = loaded;
        }
    }
}

#[test]
fn a_large_set_is_cut_and_keeps_both_orders() {
    let mut replica = Replica::with_secret(SECRET);
    let mut model = Model::new();
    for first in (0..20_000).step_by(1_000) {
        let pairs = (first..first + 1_000).map(|number| {
            let score = f64::from(number * 7_919 % 5_000);
            (format!("member-{number}"), score)
        });
        let (line, _) = apply(&mut model, &Change::Add(pairs.collect()));
        replica.run(&line);
    }
    for (start, stop) in [(100, 200), (5_000, 15_000), (0, 0)] {
        let (line, number) = apply(&mut model, &Change::RemoveRanks(start, stop));
        let frozen = replica.store.freeze();
        let before = frozen.state_hash().unwrap();
        assert_eq!(replica.run(&line), format!(":{}|", number.unwrap_or(0)));
        compare(&mut replica, &model);
        assert_eq!(frozen.state_hash().unwrap(), before);
    }
    assert_eq!(replica.run("ZREMRANGEBYSCORE z -inf +inf"), ":9897|");
    assert_eq!(replica.run("EXISTS z"), ":0|");
}

#[test]
fn a_member_of_20_bytes_takes_80_bytes() {
    const COUNT: usize = 30_000;
    let mut replica = Replica::new();
    for number in 0..COUNT {
        let score = number * 7_919 % 1_000_003;
        replica.run(&format!("ZADD z {score} member-{number:013}"));
    }
    let reply = replica.run("MEMORY USAGE z SAMPLES 0");
    let bytes: usize = texts(&reply)[0][1..].parse().expect("a number");
    assert!(bytes <= 80 * COUNT, "{bytes} bytes");
}

#[test]
fn a_range_of_names_works_if_names_rise_with_their_scores() {
    Replica::new().expect(&[
        ("ZADD z 1 a 2 b 3 c 4 d", ":4|"),
        ("ZRANGE z [b [c BYLEX", "*2|$1|b|$1|c|"),
        ("ZLEXCOUNT z (a (d", ":2|"),
    ]);
}
