//! The LRU, LFU and LRM policies in a cluster.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::common::{TICK_MS, World};
use group::PeerMessage;
use replica::Output;

/// The bytes that `maxmemory` counts for a key of these tests, without a time to live.
const KEY_BYTES: usize = 46;

/// The keys that clients read. They are the oldest, so a policy that misses the reads evicts them first.
const HOT: Range<usize> = 0..40;

fn ask(world: &mut World, node: u64, line: &str) -> String {
    let client = world.client(node);
    world.show(client, &Vec::from_iter(line.split(' ')))
}

/// Sends one request for each key in a pipeline. `#` stands for the key.
fn for_keys(world: &mut World, node: u64, line: &str, keys: Range<usize>) -> Vec<String> {
    let lines = Vec::from_iter(keys.map(|key| line.replace('#', &format!("{key:05}"))));
    let requests = Vec::from_iter(lines.iter().map(|line| Vec::from_iter(line.split(' '))));
    let requests = Vec::from_iter(requests.iter().map(Vec::as_slice));
    let client = world.client(node);
    let replies = world.pipeline(client, &requests);
    replies.iter().map(crate::common::show).collect()
}

fn write(world: &mut World, node: u64, line: &str, keys: Range<usize>) {
    let replies = for_keys(world, node, line, keys);
    assert!(replies.iter().all(|reply| reply == "OK"), "{replies:?}");
}

/// Writes new keys, twenty in each tick.
fn churn(world: &mut World, node: u64, line: &str, keys: Range<usize>) {
    for first in keys.step_by(20) {
        write(world, node, line, first..first + 20);
        world.run_ms(TICK_MS);
    }
}

fn count_existing(world: &mut World, keys: Range<usize>) -> usize {
    let leader = world.leader();
    let replies = for_keys(world, leader, "EXISTS #", keys);
    replies.iter().filter(|reply| *reply == "1").count()
}

/// Returns a cluster that is filled to its limit with 300 keys.
fn full(policy: &str, line: &str) -> World {
    let mut world = World::ready_with(3, |config| config.log_tail_bytes = 0);
    let settings = format!("CONFIG SET maxmemory 999999 maxmemory-policy {policy}");
    assert_eq!(ask(&mut world, 1, &settings), "OK");
    write(&mut world, 1, line, 0..300);
    let limit = world.replica(1).metrics().data_bytes;
    ask(&mut world, 1, &format!("CONFIG SET maxmemory {limit}"));
    world.run_ms(1_000);
    world
}

fn read_hot_keys(world: &mut World, node: u64) {
    for_keys(world, node, "GET #", HOT);
    world.run_ms(100);
}

fn assert_equal_states(world: &mut World) {
    world.run_ms(1_000);
    let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn keys_that_are_read_through_a_follower_survive() {
    for policy in ["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"] {
        let mut world = full(policy, "SET # v EX 9999");
        let (leader, follower) = (world.leader(), world.follower());
        for round in 3..8 {
            read_hot_keys(&mut world, follower);
            let keys = round * 100..(round + 1) * 100;
            churn(&mut world, leader, "SET # v EX 9999", keys);
        }
        assert_eq!(count_existing(&mut world, HOT), HOT.len(), "{policy}");
        assert_eq!(count_existing(&mut world, HOT.end..300), 0, "{policy}");
        assert_eq!(world.replica(follower).metrics().keys_evicted, 500);
        assert_equal_states(&mut world);
    }
}

#[test]
fn eviction_waits_for_the_next_turn_if_other_upkeep_has_spent_the_time() {
    let mut world = full("allkeys-lru", "SET # v");
    let follower = world.follower();
    for (reading_us, expected) in [(1, [true, false]), (1_000, [false, true])] {
        world.run_ms(2_000);
        for_keys(&mut world, follower, "GET #", HOT);
        let (now, clock_us) = (world.local_now(follower), AtomicU64::new(0));
        let (replica, mut output) = (world.replica(follower), Output::default());
        (replica.gateway.timing)
            .set_stopwatch(move || clock_us.fetch_add(reading_us, Ordering::Relaxed));
        replica.tick(now);
        let mut has_reported = false;
        for reports in expected {
            replica.drain(now, &mut output);
            let mut messages = output.messages.iter();
            assert_eq!(
                messages.any(|it| matches!(it.1, PeerMessage::ReadReport(_))),
                reports
            );
            has_reported |= reports;
            assert_eq!(replica.has_work(), !has_reported);
        }
    }
}

#[test]
fn only_lfu_keeps_the_hot_keys_through_a_scan() {
    for (policy, survivors) in [("allkeys-lru", 0), ("allkeys-lfu", HOT.len())] {
        let mut world = full(policy, "SET # v");
        let follower = world.follower();
        read_hot_keys(&mut world, follower);
        // Under LRU, a key is in use for two seconds.
        world.run_ms(2_500);
        churn(&mut world, follower, "SET # v", 300..800);
        assert_eq!(count_existing(&mut world, HOT), survivors, "{policy}");
    }
}

#[test]
fn a_burst_evicts_no_key_that_is_read_through_another_node() {
    for policy in ["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"] {
        let mut world = full(policy, "SET # v EX 9999");
        let (leader, reader) = (world.leader(), world.follower());
        for (writer, keys) in [(leader, 1_000..2_000), (6 - leader - reader, 2_000..3_000)] {
            read_hot_keys(&mut world, reader);
            write(&mut world, writer, "SET # v EX 9999", keys);
            assert_eq!(count_existing(&mut world, HOT), HOT.len(), "{policy}");
        }
        assert_eq!(world.replica(leader).metrics().keys_evicted, 2_000);
        assert_equal_states(&mut world);
    }
}

#[test]
fn lrm_keeps_the_keys_that_are_written_and_not_those_that_are_read() {
    for policy in ["allkeys-lrm", "volatile-lrm"] {
        let mut world = full(policy, "SET # v EX 9999");
        let (follower, written) = (world.follower(), HOT.end..2 * HOT.end);
        for round in 3..8 {
            read_hot_keys(&mut world, follower);
            write(&mut world, follower, "SET # w KEEPTTL", written.clone());
            let keys = round * 100..(round + 1) * 100;
            churn(&mut world, follower, "SET # v EX 9999", keys);
        }
        assert_eq!(count_existing(&mut world, written), HOT.len(), "{policy}");
        assert_eq!(count_existing(&mut world, 0..300), HOT.len(), "{policy}");
        let info = ask(&mut world, follower, "INFO memory");
        assert!(info.contains(&format!("maxmemory_policy:{policy}")));
        assert_equal_states(&mut world);
    }
}

#[test]
fn a_new_leader_knows_the_reads_and_a_snapshot_carries_the_victims() {
    let mut world = full("allkeys-lfu", "SET # v");
    let (old, reader) = (world.leader(), world.follower());
    let new = 6 - old - reader;
    read_hot_keys(&mut world, reader);
    let reply = ask(&mut world, old, &format!("QUORATE TRANSFER {new}"));
    assert_eq!((reply.as_str(), world.leader()), ("OK", new));
    world.kill(old);
    churn(&mut world, reader, "SET # v", 300..600);
    let now = world.now;
    world.replica(new).at(now).group_mut().request_snapshot();
    world.run_ms(2_000);
    world.start(old);
    world.run_until("the snapshot is installed", |world| {
        world.node(old).snapshots_installed > 0
    });
    churn(&mut world, old, "SET # v", 600..800);
    assert_eq!(count_existing(&mut world, HOT), HOT.len());
    assert_equal_states(&mut world);
}

#[test]
fn a_volatile_policy_spares_keys_without_a_time_to_live() {
    for policy in ["volatile-lru", "volatile-lfu", "volatile-lrm"] {
        let mut world = full(policy, "SET # v EX 9999");
        for_keys(&mut world, 1, "PERSIST #", 0..100);
        churn(&mut world, 2, "SET # v EX 9999", 300..600);
        assert_eq!(count_existing(&mut world, 0..100), 100);
        let replies = for_keys(&mut world, 2, "SET # v", 600..1_300);
        assert_eq!(replies[699], format!("-{}", kv::OUT_OF_MEMORY));
        assert_eq!(count_existing(&mut world, 0..600), 100);
    }
}

#[test]
fn writes_that_outrun_the_victims_are_not_refused() {
    let mut world = full("allkeys-lru", "SET # v");
    let follower = world.follower();
    write(&mut world, follower, "SET # v", 300..2_300);
    let large = format!("SET # {}", "v".repeat(200 * KEY_BYTES));
    write(&mut world, follower, &large, 2_300..2_302);
    let script =
        "for\ti=1,500\tdo\tredis.call('set','s'..i,1)\tend\treturn\tredis.call('set','#',1)";
    let script = format!("EVAL {script} 0");
    write(&mut world, follower, &script, 2_302..2_304);
    let metrics = world.replica(follower).metrics();
    assert!(metrics.data_bytes <= metrics.max_memory_bytes);
    assert_equal_states(&mut world);
}

#[test]
fn an_idle_cluster_and_reads_of_hot_keys_write_nothing() {
    let mut world = full("allkeys-lru", "SET # v");
    let (leader, follower) = (world.leader(), world.follower());
    read_hot_keys(&mut world, follower);
    world.run_ms(1_000);
    let last_index = world.replica(leader).raft().last_index();
    for _ in 0..10 {
        read_hot_keys(&mut world, follower);
        world.run_ms(1_000);
    }
    assert_eq!(world.replica(leader).raft().last_index(), last_index);
}

#[test]
fn every_node_knows_the_idle_time_and_no_touch_leaves_it() {
    let mut world = full("allkeys-lru", "SET # v");
    let follower = world.follower();
    world.run_ms(4_200);
    let client = world.client(follower);
    let requests: [&[&str]; 5] = [
        &["GET", "00000"],
        &["CLIENT", "NO-TOUCH", "ON"],
        &["GET", "00001"],
        &["TOUCH", "00002"],
        &["GET", "00003"],
    ];
    for request in requests {
        world.call(client, request);
    }
    ask(&mut world, follower, "GET 00004");
    world.run_ms(2_200);
    for node in 1..=3 {
        let idle = for_keys(&mut world, node, "OBJECT IDLETIME #", 0..5);
        assert_eq!(idle, ["2", "7", "2", "7", "2"], "node {node}");
    }
}
