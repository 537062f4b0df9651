//! One feed has the changes of all shards.

use std::collections::BTreeMap;

use group::Config;
use resp::Value;
use shards::Standing;

use super::Shards;
use crate::common::{Client, show};

/// The second of two shards gets the slot of `a`, and the first keeps that of `b`.
const ON_SECOND: &str = "a";
const ON_FIRST: &str = "b";

type Fields = BTreeMap<String, String>;

fn items(value: &Value) -> &[Value] {
    let items = value.as_slice();
    items.unwrap_or_else(|| panic!("no array: {}", show(value)))
}

fn fields(value: &Value) -> Fields {
    let pairs = items(value).chunks(2);
    pairs.map(|it| (show(&it[0]), show(&it[1]))).collect()
}

/// Connects to the ordinary port of a group's leader.
fn plain(shards: &mut Shards, group: usize) -> Client {
    let leader = shards.leader(group);
    shards.group(group).client(leader)
}

/// Sends requests with semicolons between them to an ordinary port, and returns the last reply.
fn call(shards: &mut Shards, group: usize, text: &str) -> Value {
    let client = plain(shards, group);
    let mut last = None;
    for line in text.split(';') {
        last = Some(shards.call(group, client, &Vec::from_iter(line.split(' '))));
    }
    last.expect("there is a request")
}

fn ask(shards: &mut Shards, group: usize, text: &str) -> String {
    show(&call(shards, group, text))
}

fn create(shards: &mut Shards, group: usize, rest: &str) {
    assert_eq!(
        ask(shards, group, &format!("QUORATE FEED CREATE {rest}")),
        "OK"
    );
}

/// Returns the entries of a feed with their numbers.
fn entries(shards: &mut Shards, feed: &str) -> Vec<(u64, Fields)> {
    let reply = call(shards, 1, &format!("XRANGE {feed} - +"));
    let entry = |it: &[Value]| {
        let id = show(&it[0]);
        let (_, number) = id.split_once('-').expect("an id");
        (number.parse().expect("a number"), fields(&it[1]))
    };
    Vec::from_iter(items(&reply).iter().map(items).map(entry))
}

/// Waits until a feed has some entries, and describes each by its number and some fields.
fn await_lines(shards: &mut Shards, feed: &str, count: usize, names: &[&str]) -> Vec<String> {
    shards.run_until("the entries", |it| entries(it, feed).len() >= count);
    let line = |(number, fields): (u64, Fields)| {
        let values = names.iter().filter_map(|name| fields.get(*name));
        values.fold(number.to_string(), |line, value| format!("{line} {value}"))
    };
    entries(shards, feed).into_iter().map(line).collect()
}

fn key_of(shards: &mut Shards, group: usize) -> String {
    let mut keys = (0..).map(|number| format!("key{number}"));
    keys.find(|key| shards.owner(key) == group).expect("one")
}

fn small_moves(config: &mut Config) {
    config.shard_limits.range_keys = 2;
    config.shard_limits.piece_bytes = 2_000;
}

/// The results of all INCRs, by key.
#[derive(Default)]
struct Counters(BTreeMap<String, Vec<String>>);

impl Counters {
    fn count(&mut self, shards: &mut Shards) {
        for key in (0..8).map(|number| format!("key{number}")) {
            let owner = shards.owner(&key);
            let reply = shards.show(owner, &format!("INCR {key}"));
            if !reply.starts_with("-MOVED") {
                self.0.entry(key).or_default().push(reply);
            }
        }
    }

    /// Asserts that a feed gets each change once, in the order of its key, and without a gap.
    fn assert_fed(&self, shards: &mut Shards, feed: &str) {
        let count = self.0.values().map(Vec::len).sum();
        await_lines(shards, feed, count, &[]);
        shards.run_ms(1_500);
        let mut fed = BTreeMap::<String, Vec<String>>::new();
        for (expected, (number, mut entry)) in (1..).zip(entries(shards, feed)) {
            assert_eq!(number, expected, "{entry:?}");
            let value = entry.remove("value").expect("a value");
            fed.entry(entry["key"].clone()).or_default().push(value);
        }
        assert_eq!(fed, self.0);
    }
}

#[test]
fn a_group_from_before_the_first_shard_goes_on() {
    let mut shards = Shards::new(1, small_moves);
    create(&mut shards, 1, "a VALUES 1kb");
    assert_eq!(ask(&mut shards, 1, "XGROUP CREATE a g 0"), "OK");
    let mut counters = Counters::default();
    counters.count(&mut shards);
    shards.add();
    shards.run_until("half has moved", |it| {
        counters.count(it);
        it.run_ms(40);
        it.state(2).slots().count() > 7_000
    });
    shards.rest();
    counters.count(&mut shards);
    counters.assert_fed(&mut shards, "a");
    create(&mut shards, 2, "a VALUES 1kb");
    assert_eq!(ask(&mut shards, 2, "DBSIZE"), "9");

    call(&mut shards, 2, "XREADGROUP GROUP g c STREAMS a >");
    let (reader, key) = (plain(&mut shards, 2), key_of(&mut shards, 2));
    let request = Vec::from_iter("XREADGROUP GROUP g c BLOCK 0 STREAMS a >".split(' '));
    shards.group(2).send(reader, &[&request]);
    shards.run_ms(200);
    shards.show(2, &format!("SET {key} awaited"));
    assert!(show(&shards.reply(2, reader)).contains("awaited"));
}

#[test]
fn a_key_keeps_its_order_while_its_old_shard_cannot_reach_the_stream() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 100);
    create(&mut shards, 1, "b VALUES 1kb");
    shards.add();
    shards.rest();
    shards.add();
    // The move needs only its source and its target, once it has begun.
    shards.run_until("a move to the third", |it| {
        (it.state(2).outgoing()).is_some_and(|it| it.to.0 == 3 && it.departed_ms.is_none())
    });
    shards.cut.insert((2, 1));
    let range = shards.state(2).outgoing().expect("it moves").range;
    let mut keys = (0..).map(|number| format!("key{number}"));
    let key = keys.find(|it| range.contains(kv::key_slot(it.as_bytes())));
    let key = key.expect("one");
    assert_eq!(shards.show(2, &format!("SET {key} old")), "OK");
    shards.run_until("it arrives", |it| it.owner(&key) == 3);
    assert_eq!(shards.show(3, &format!("SET {key} new")), "OK");
    shards.run_ms(1_000);
    assert_eq!(shards.show(1, "XLEN b"), "0");
    shards.cut.clear();
    let lines = await_lines(&mut shards, "b", 2, &["value", "shard"]);
    assert_eq!(lines, ["1 old 2", "2 new 3"]);
}

#[test]
fn a_range_brings_the_feed_that_its_target_has_not_heard_of() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 100);
    shards.add();
    shards.rest();
    shards.add();
    shards.run_until("a move to the third", |it| {
        (it.state(2).outgoing()).is_some_and(|it| it.to.0 == 3 && it.departed_ms.is_none())
    });
    shards.cut.extend([(1, 3), (3, 1), (2, 3)]);
    let is_second_ahead = |shards: &mut Shards| {
        let views = shards.group(2).replica(1).gateway.shards_overview();
        let versions = views
            .iter()
            .flat_map(|it| &it.shards)
            .map(|it| it.common_version);
        matches!(Vec::from_iter(versions)[..], [_, second, third] if second > third)
    };
    let range = shards.state(2).outgoing().expect("it moves").range;
    let mut keys = (0..).map(|number| format!("key{number}"));
    let key = keys.find(|it| range.contains(kv::key_slot(it.as_bytes())));
    let key = key.expect("one");
    let creator = plain(&mut shards, 1);
    let request = Vec::from_iter("QUORATE FEED CREATE b VALUES 1kb".split(' '));
    shards.group(1).send(creator, &[&request]);
    shards.run_until("the second records", is_second_ahead);
    assert_eq!(shards.show(2, &format!("SET {key} old")), "OK");

    shards.cut.remove(&(2, 3));
    shards.run_until("it arrives", |it| it.owner(&key) == 3);
    assert_eq!(shards.show(3, &format!("SET {key} new")), "OK");
    assert!(is_second_ahead(&mut shards));
    shards.cut.clear();
    let lines = await_lines(&mut shards, "b", 2, &["value", "shard"]);
    assert_eq!(lines, ["1 old 2", "2 new 3"]);
}

#[test]
fn the_stream_outlives_its_shard_and_restarts_from_snapshots() {
    let mut shards = Shards::new(1, small_moves);
    shards.add();
    shards.rest();
    create(&mut shards, 1, "a VALUES 1kb");
    assert_eq!(shards.owner(ON_SECOND), 2);
    let (mut counters, mut round) = (Counters::default(), 0);
    counters.count(&mut shards);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("its slots have left", |it| {
        counters.count(it);
        round += 1;
        if round % 4 == 0 {
            let world = it.group(1 + round / 4 % 2);
            let now = world.now;
            world.replica(1).at(now).group_mut().request_snapshot();
            world.settle();
            world.crash(1);
            world.links.clear();
            world.start(1);
        }
        it.run_ms(100);
        it.state(2).slots().is_empty()
    });
    shards.run_until("it retires", |it| {
        it.state(2).standing() == Standing::Retired
    });
    counters.count(&mut shards);
    counters.assert_fed(&mut shards, ON_SECOND);
}

#[test]
fn new_leaders_repeat_and_lose_no_entry() {
    let mut shards = Shards::resting(2, 3);
    create(&mut shards, 2, "b VALUES 1kb");
    let mut counters = Counters::default();
    for (group, delay_ms) in [(1, 0), (2, 0), (1, 10), (2, 10), (2, 20)] {
        counters.count(&mut shards);
        shards.run_ms(delay_ms);
        let leader = shards.leader(group);
        shards.group(group).kill(leader);
        counters.count(&mut shards);
        shards.group(group).start(leader);
    }
    counters.assert_fed(&mut shards, ON_FIRST);
}

#[test]
fn a_shard_leaves_only_when_its_entries_have_arrived() {
    let mut shards = Shards::resting(3, 1);
    let (feed, key) = (key_of(&mut shards, 2), key_of(&mut shards, 3));
    create(&mut shards, 1, &feed);
    shards.show(1, "QUORATE SHARD REMOVE 3");
    shards.run_until("one slot is left", |it| it.state(3).slots().count() == 1);
    let home = shards.state(3).home().expect("a slot");
    let mut keys = (0..).map(|number| format!("{key}:{number}"));
    let key = keys
        .find(|it| kv::key_slot(it.as_bytes()) == home)
        .expect("one");
    // Only the messages of feeds are lost, so the removal goes on.
    let run_without_feeds = |shards: &mut Shards| {
        let is_of_feed = |bytes: &[u8]| bytes.windows(8).any(|it| it == b"position");
        shards.group(3).links.retain(|it| !is_of_feed(&it.2));
        shards.run_ms(10);
    };
    assert_eq!(shards.show(3, &format!("SET {key} 1")), "OK");
    (0..300).for_each(|_| run_without_feeds(&mut shards));
    assert!(shards.state(3).slots().is_empty());
    assert_eq!(shards.state(3).standing(), Standing::Open);
    shards.run_until("it retires", |it| {
        it.state(3).standing() == Standing::Retired
    });
    assert_eq!(
        await_lines(&mut shards, &feed, 1, &["key"]),
        [format!("1 {key}")]
    );
}

#[test]
fn an_outbox_keeps_its_bound_and_the_reader_sees_the_gap() {
    let mut shards = Shards::resting(2, 1);
    assert_eq!(ask(&mut shards, 1, "CONFIG SET maxmemory 300000"), "OK");
    create(&mut shards, 1, "b VALUES 2kb MAXLEN 1000");
    let key = key_of(&mut shards, 2);
    shards.cut.insert((2, 1));
    for number in 0..400 {
        let reply = shards.show(2, &format!("SET {key} {number:01000}"));
        assert_eq!(reply, "OK");
    }
    // The cut loses the shipments that are on their way.
    shards.run_ms(20);
    let waiting = |it: &mut Shards| it.group(2).replica(1).metrics().feed_outbox_entries;
    let waiting_count = waiting(&mut shards);
    shards.cut.clear();
    shards.run_until("the outbox is empty", |it| waiting(it) == 0);
    let fed = entries(&mut shards, ON_FIRST);
    assert_eq!((fed[0].0, &fed[0].1["event"][..]), (2, "lost"));
    let values = fed[1..].iter().map(|it| it.1["value"].parse::<usize>());
    let values = Vec::from_iter(values.flatten());
    assert!((10..30).contains(&values.len()), "{values:?}");
    assert_eq!(values.len() as u64, waiting_count);
    assert_eq!(values, Vec::from_iter(400 - values.len()..400));
}

#[test]
fn the_entries_of_a_large_script_stay_together() {
    let mut shards = Shards::new(1, small_moves);
    shards.add();
    shards.rest();
    create(&mut shards, 1, ON_FIRST);
    let (near, far) = (key_of(&mut shards, 1), key_of(&mut shards, 2));
    let script = "for i = 1, 300 do redis.call('incr', KEYS[1]) end";
    let client = shards.client(2, 1);
    shards.call(2, client, &["EVAL", script, "1", &far]);
    for _ in 0..20 {
        shards.show(1, &format!("INCR {near}"));
        shards.run_ms(10);
    }
    await_lines(&mut shards, ON_FIRST, 320, &[]);
    let fed = entries(&mut shards, ON_FIRST);
    let first = fed.iter().position(|it| it.1["key"] == far).expect("one");
    assert!(first < 5 && fed[first..first + 300].iter().all(|it| it.1["key"] == far));
}

#[test]
fn the_flush_of_a_shard_names_its_slots_and_makes_the_number_jump() {
    let mut shards = Shards::resting(2, 1);
    create(&mut shards, 1, ON_FIRST);
    assert_eq!(ask(&mut shards, 1, "FLUSHALL"), "OK");
    let [first, second] = [1, 2].map(|group| shards.state(group).slots().to_string());
    assert_eq!(
        await_lines(&mut shards, ON_FIRST, 2, &["event", "db", "slots"]),
        [
            format!("2 flushall -1 {first}"),
            format!("4 flushdb 0 {second}")
        ]
    );
}

#[test]
fn the_replacement_of_a_shard_shows_as_a_gap() {
    let mut shards = Shards::resting(2, 1);
    create(&mut shards, 1, ON_FIRST);
    let key = key_of(&mut shards, 2);
    shards.show(2, &format!("SET {key} 1"));
    await_lines(&mut shards, ON_FIRST, 1, &[]);
    shards.group(2).crash(1);
    shards.start_group();
    let line = "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 2 ACCEPT-LOSS";
    shards.run_until("it is enrolled", |it| it.show(1, line) == "2");
    assert_eq!(shards.owner(&key), 3);
    await_lines(&mut shards, ON_FIRST, 3, &[]);
    shards.show(3, &format!("SET {key} 2"));
    let lines = await_lines(&mut shards, ON_FIRST, 4, &["event"]);
    assert_eq!(lines, ["1 set", "3 lost", "5 lost", "6 set"]);
}

#[test]
fn the_commands_act_on_the_whole_cluster() {
    let mut shards = Shards::resting(2, 1);
    create(&mut shards, 1, ON_SECOND);
    assert_eq!(ask(&mut shards, 2, "SELECT 3;QUORATE FEED CREATE c"), "OK");
    let other = ask(&mut shards, 2, "QUORATE FEED CREATE a MAXLEN 9");
    assert!(other.contains("add REPLACE"), "{other}");
    create(&mut shards, 2, "a MAXLEN 9 REPLACE");
    assert_eq!(ask(&mut shards, 1, "SET {a}x 1;SELECT 3;SET y 1"), "OK");
    shards.run_until("both have both", |it| {
        ask(it, 2, "XLEN a") == "2" && ask(it, 2, "SELECT 3;XLEN c") == "2"
    });
    for (group, text) in [(1, ""), (2, ""), (2, "SELECT 3;")] {
        let list = call(&mut shards, group, &format!("{text}QUORATE FEED LIST"));
        let line = |it: Fields| format!("{} {} {}", it["name"], it["maxlen"], it["length"]);
        let lines = Vec::from_iter(items(&list).iter().map(fields).map(line));
        assert_eq!(lines, ["a 9 2", "c 0 2"]);
    }
    assert!(ask(&mut shards, 1, "DEL a").contains(kv::FEED_REFUSAL));
    assert_eq!(ask(&mut shards, 1, "QUORATE FEED DELETE a"), "1");
    assert_eq!(ask(&mut shards, 1, "QUORATE FEED DELETE a"), "0");
    assert_eq!(ask(&mut shards, 1, "EXISTS a"), "0");
    assert_eq!(shards.show(2, "QUORATE FEED DELETE c"), "1");
    assert!(items(&call(&mut shards, 1, "QUORATE FEED LIST")).is_empty());
}

#[test]
fn a_key_of_another_shard_keeps_its_name() {
    let mut shards = Shards::resting(2, 1);
    for (group, write) in [(1, "SET a 1"), (2, "XADD a 1-1 f v")] {
        ask(&mut shards, 1, write);
        let digest = ask(&mut shards, 1, "DUMP a");
        let reply = ask(&mut shards, group, "QUORATE FEED CREATE a");
        assert!(reply.starts_with("-BUSYKEY"), "{reply}");
        assert_eq!(ask(&mut shards, 1, "QUORATE FEED DELETE a"), "0");
        assert_eq!(ask(&mut shards, 1, "DUMP a"), digest);
        assert_eq!(ask(&mut shards, 1, "DEL a"), "1");
    }
    create(&mut shards, 1, ON_SECOND);
}
