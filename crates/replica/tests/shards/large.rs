//! Large values move while they change, and their last round is small.

use group::Config;
use shards::{Route, Standing};

use super::Shards;

fn small_pieces(config: &mut Config) {
    config.shard_limits.piece_bytes = 1_000;
    config.shard_limits.last_round_bytes = 2_000;
}

/// Fills a list, a sorted set and a stream with about 50 pieces each.
const FILL: &str = "local pad = string.rep('x', 90)
    for i = 1, 500 do
        redis.call('RPUSH', KEYS[1], pad .. i)
        redis.call('ZADD', KEYS[2], i, pad .. i)
        redis.call('XADD', KEYS[3], '*', 'f', pad)
    end
    redis.call('XGROUP', 'CREATE', KEYS[3], 'g', 0)
    return #redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 200, 'STREAMS', KEYS[3], '>')";

/// Changes all three, and returns 1.
const CHANGE: &str = "redis.call('RPUSH', KEYS[1], ARGV[1])
    redis.call('LPOP', KEYS[1])
    redis.call('ZADD', KEYS[2], 1000 + ARGV[1], ARGV[1])
    redis.call('ZPOPMIN', KEYS[2])
    redis.call('XADD', KEYS[3], 'MAXLEN', 500, '*', 'f', ARGV[1])
    return #redis.call('XREADGROUP', 'GROUP', 'g', 'd', 'COUNT', 1, 'STREAMS', KEYS[3], '>')";

fn eval(shards: &mut Shards, script: &str, keys: &[String], argument: usize) -> String {
    let leader = shards.leader(2);
    let (client, argument) = (shards.client(2, leader), argument.to_string());
    let request = ["EVAL", script, "3", &keys[0], &keys[1], &keys[2], &argument];
    crate::common::show(&shards.call(2, client, &request))
}

fn describe(shards: &mut Shards, group: usize, keys: &[String]) -> String {
    shards.show(group, &format!("DEBUG DIGEST-VALUE {}", keys.join(" ")))
}

#[test]
fn busy_values_move_with_a_short_pause() {
    let mut shards = Shards::new(3, small_pieces);
    shards.add();
    shards.rest();
    let mut tags = (0..).map(|number| format!("{{{number}}}"));
    let tag = tags.find(|it| shards.owner(it) == 2).expect("a tag");
    let (slot, keys) = (kv::key_slot(tag.as_bytes()), ["l", "z", "s"]);
    let keys = keys.map(|name| format!("{tag}{name}"));
    assert_eq!(eval(&mut shards, FILL, &keys, 0), "1");
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");

    let is_moving = |shards: &Shards| {
        let incoming = shards.state(1).incoming().copied();
        incoming.filter(|it| it.range.contains(slot))
    };
    shards.run_until("the move begins", |it| is_moving(it).is_some());
    let (mut change_count, mut expected) = (0, String::new());
    while is_moving(&shards).is_some_and(|it| !it.is_due) {
        change_count += 1;
        assert_eq!(eval(&mut shards, CHANGE, &keys, change_count), "1");
        expected = describe(&mut shards, 2, &keys);
        shards.run_ms(10);
    }
    assert!(change_count >= 20, "only {change_count} changes");

    // Whole values would take about as long again as all rounds before.
    let mut tick_count = 0;
    shards.run_until("the range opens", |it| {
        tick_count += 1;
        it.state(1).route(slot) == Route::Here
    });
    assert!(tick_count <= 15, "a pause of {tick_count} ticks");
    shards.run_until("it retires", |it| {
        it.state(2).standing() == Standing::Retired
    });
    assert!(!expected.starts_with('-'), "{expected}");
    assert_eq!(describe(&mut shards, 1, &keys), expected);
}
