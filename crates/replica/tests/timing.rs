//! SLOWLOG keeps the cause of a delay. Each reading of the stopwatch takes 20 ms here, so every command
//! that is measured is slow.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use resp::Value;

use crate::common::{World, show};

const LOOP: &str = "for i = 1, 300000 do end return 1";

/// Returns three nodes, and the number of their readings.
fn timed() -> (World, Arc<AtomicU64>) {
    let (mut world, readings) = (World::ready(3), Arc::<AtomicU64>::default());
    for node in 1..=3 {
        let readings = Arc::clone(&readings);
        let read_us = move || readings.fetch_add(1, Ordering::Relaxed) * 20_000;
        world.replica(node).gateway.timing.set_stopwatch(read_us);
    }
    (world, readings)
}

/// Returns the names in a node's log, the oldest first, each with its client's address.
fn logged(world: &mut World, node: u64) -> (Vec<String>, Vec<String>) {
    let client = world.client(node);
    let items = |value: &Value| match value {
        Value::Array(items) => items.clone(),
        other => panic!("{other:?}"),
    };
    let entries = items(&world.call(client, &["SLOWLOG", "GET", "-1"]));
    let entries = entries.iter().rev().map(items);
    entries
        .map(|it| (show(&items(&it[3])[0]).to_uppercase(), show(&it[4])))
        .unzip()
}

#[test]
fn every_node_logs_a_slow_script_and_none_of_its_victims() {
    let (mut world, _) = timed();
    let follower = world.follower();
    let client = world.client(follower);
    let mut requests: Vec<&[&str]> = vec![&["SET", "key", "1"]; 400];
    requests[200] = &["EVAL", LOOP, "0"];
    world.pipeline(client, &requests);
    world.run_ms(200);
    for node in 1..=3 {
        let (names, addresses) = logged(&mut world, node);
        assert_eq!(names, ["EVAL"]);
        assert_eq!(
            addresses[0] == format!("node-{follower}:0"),
            node != follower
        );
    }
    assert_eq!(
        world
            .replica(follower)
            .gateway
            .timing
            .take()
            .map(|it| it.count),
        [0, 399, 1, 0]
    );
}

#[test]
fn large_reads_and_writes_are_logged_also_in_transactions() {
    let (mut world, _) = timed();
    let follower = world.follower();
    let client = world.client(follower);
    let members = Vec::from_iter((0..5_000).map(|it| it.to_string()));
    let mut add = vec!["SADD", "set"];
    add.extend(members.iter().map(String::as_str));
    world.call(client, &add);
    world.pipeline(
        client,
        &[&["GET", "key"], &["SMEMBERS", "set"], &["GET", "key"]],
    );
    world.pipeline(
        client,
        &[
            &["MULTI"],
            &["INCR", "key"],
            &["SUNIONSTORE", "copy", "set"],
            &["SUNION", "set"],
            &["GET", "key"],
            &["EXEC"],
        ],
    );
    world.call(client, &["EVAL_RO", LOOP, "0"]);
    assert_eq!(
        logged(&mut world, follower).0,
        ["SADD", "SMEMBERS", "SUNIONSTORE", "SUNION", "EVAL_RO"]
    );
}

#[test]
fn quick_commands_share_their_readings() {
    let (mut world, readings) = timed();
    let client = world.client(1);
    world.pipeline(client, &vec![&["SET", "key", "1"][..]; 1_000]);
    world.pipeline(client, &vec![&["GET", "key"][..]; 1_000]);
    // The nodes have run 4,000 commands.
    let count = readings.load(Ordering::Relaxed);
    assert!((1..200).contains(&count), "{count}");
}

#[test]
fn a_wait_for_the_majority_is_not_logged() {
    let (mut world, _) = timed();
    let follower = world.follower();
    let clients = [(); 2].map(|()| world.client(follower));
    world.isolate(follower);
    world.send(clients[0], &[&["SET", "key", "1"]]);
    world.send(clients[1], &[&["GET", "key"]]);
    world.run_ms(100);
    world.heal();
    for client in clients {
        world.pipeline_rest(client, 1);
    }
    let [read, write, ..] = world.replica(follower).gateway.timing.take();
    assert!(
        read.confirm_us >= 100_000 && write.commit_us >= 100_000,
        "{read:?} {write:?}"
    );
    assert_eq!(logged(&mut world, follower).0, [""; 0]);
}
