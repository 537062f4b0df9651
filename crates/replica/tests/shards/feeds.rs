//! Change feeds with a stream on each shard follow the slots that they cover.

use std::collections::BTreeMap;

use resp::Value;
use shards::Standing;

use super::Shards;
use crate::common::show;

type Fields = BTreeMap<String, String>;

fn items(value: &Value) -> &[Value] {
    value.as_slice().expect("an array")
}

fn fields(value: &Value) -> Fields {
    let pairs = items(value).chunks(2);
    pairs.map(|it| (show(&it[0]), show(&it[1]))).collect()
}

fn call(shards: &mut Shards, group: usize, request: &[&str]) -> Value {
    let client = shards.client(group, 1);
    shards.call(group, client, request)
}

/// Returns the streams of a shard's feeds.
fn streams(shards: &mut Shards, group: usize) -> Vec<String> {
    let list = call(shards, group, &["QUORATE", "FEED", "LIST"]);
    Vec::from_iter(items(&list).iter().map(|it| fields(it)["name"].clone()))
}

/// Returns the entries of a stream with their numbers, from whichever shard has it.
fn entries(shards: &mut Shards, stream: &str) -> Vec<(u64, Fields)> {
    let owner = shards.owner(stream);
    let reply = call(shards, owner, &["XRANGE", stream, "-", "+"]);
    let entries = items(&reply).iter().map(items);
    Vec::from_iter(entries.map(|it| (number(&show(&it[0])), fields(&it[1]))))
}

fn number(id: &str) -> u64 {
    let (_, number) = id.split_once('-').expect("an id");
    number.parse().expect("a number")
}

/// A reader that keeps the order of each key, as the manual describes it.
#[derive(Default)]
struct Reader {
    positions: BTreeMap<String, u64>,
    values: BTreeMap<String, Vec<String>>,
}

impl Reader {
    fn read(&mut self, shards: &mut Shards, stream: &str, last: u64) {
        for (at, entry) in entries(shards, stream) {
            if at <= self.positions.get(stream).copied().unwrap_or(0) || at > last {
                continue;
            }
            if entry["event"] == "arrived" {
                self.read(shards, &entry["from"], number(&entry["from-id"]));
            } else {
                let values = self.values.entry(entry["key"].clone()).or_default();
                values.push(entry["value"].clone());
            }
            self.positions.insert(stream.to_owned(), at);
        }
    }
}

#[test]
fn a_reader_sees_each_change_once_and_in_order_while_a_shard_comes_and_goes() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 2);
    shards.add();
    // The first shard keeps all slots until it has the feed.
    shards.cut.insert((1, 2));
    shards.run_ms(100);
    assert_eq!(shards.show(1, "QUORATE FEED CREATE a VALUES 1kb"), "OK");
    let first = streams(&mut shards, 1).concat();
    let mut counts = BTreeMap::<String, Vec<String>>::new();
    let mut count = |shards: &mut Shards| {
        for key in (0..8).map(|number| format!("key{number}")) {
            let owner = shards.owner(&key);
            let reply = shards.show(owner, &format!("INCR {key}"));
            if !reply.starts_with("-MOVED") {
                counts.entry(key).or_default().push(reply);
            }
        }
    };
    count(&mut shards);
    shards.cut.clear();
    shards.run_until("half has moved", |it| {
        count(it);
        it.run_ms(40);
        it.state(2).slots().count() > 7_000
    });
    shards.rest();
    count(&mut shards);
    assert_eq!(shards.owner(&first), 1);
    assert_eq!(streams(&mut shards, 1).concat(), first);
    let second = streams(&mut shards, 2).concat();
    assert_eq!(
        Some(kv::key_slot(second.as_bytes())),
        shards.state(2).home()
    );
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("it retires", |it| {
        it.state(2).standing() == Standing::Retired
    });
    count(&mut shards);
    assert!(
        entries(&mut shards, &second)
            .iter()
            .any(|(_, it)| it["event"] == "incrby")
    );
    let mut reader = Reader::default();
    reader.read(&mut shards, &first, u64::MAX);
    assert_eq!(reader.values, counts);
}

#[test]
fn the_commands_act_on_one_shard_under_the_name_of_the_feed() {
    let mut shards = Shards::resting(2, 1);
    for (group, key) in [(1, "{b}"), (2, "{a}")] {
        for line in ["f", "f", "f MAXLEN 9 REPLACE", "{x}g"] {
            let line = format!("QUORATE FEED CREATE {line}");
            assert_eq!(shards.show(group, &line), "OK");
        }
        assert_eq!(shards.show(group, &format!("SET {key} 1")), "OK");
        let names = streams(&mut shards, group);
        assert!(
            names[0].starts_with("f{") && names[1].ends_with("}{x}g"),
            "{names:?}"
        );
        for name in &names {
            assert_eq!(shards.owner(name), group);
            assert_eq!(entries(&mut shards, name)[0].1["key"], key);
        }
        assert_eq!(shards.show(group, "QUORATE FEED DELETE {x}g"), "1");
        let line = format!("QUORATE FEED DELETE {}", names[0]);
        assert_eq!(shards.show(group, &line), "1");
        assert_eq!(shards.show(group, "DBSIZE"), "1");
    }
}
