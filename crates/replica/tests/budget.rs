//! Writes and reads that exceed their budget, on a cluster.

use crate::common::{Client, World, show};

/// Returns a cluster with a small budget and a list that costs more, and a follower's client.
fn world() -> (World, Client) {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    let numbers: Vec<String> = (0..2_000).map(|n| n.to_string()).collect();
    let push: Vec<&str> = ["RPUSH", "long"]
        .into_iter()
        .chain(numbers.iter().map(|it| &it[..]))
        .collect();
    world.call(client, &push);
    assert_eq!(
        world.show(client, &["CONFIG", "SET", "command-steps-max", "3000"]),
        "OK"
    );
    (world, client)
}

fn replies(world: &mut World, client: Client, lines: &[&str]) -> Vec<String> {
    let requests: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    let requests: Vec<&[&str]> = requests.iter().map(Vec::as_slice).collect();
    world.pipeline(client, &requests).iter().map(show).collect()
}

fn assert_stopped(reply: &str, start: &str) {
    let is_stop = reply.contains("took more than 3000 steps (command-steps-max) and was stopped");
    assert!(reply.starts_with(start) && is_stop, "{reply:.200}");
}

#[test]
fn a_stopped_command_leaves_the_others_of_its_batch_alone() {
    let (mut world, client) = world();
    let lines = ["INCR n", "SORT long STORE n", "LRANGE long 0 -1", "INCR n"];
    let replies = replies(&mut world, client, &lines);
    assert_stopped(&replies[1], "-ERR the command");
    assert_stopped(&replies[2], "-ERR the command");
    assert_eq!([&replies[0], &replies[3]], ["1", "2"]);
}

#[test]
fn a_stopped_transaction_has_no_effect_on_any_node_or_client() {
    let (mut world, client) = world();
    let leader = world.leader();
    let (subscriber, waiter) = (world.client(leader), world.client(leader));
    world.call(subscriber, &["SUBSCRIBE", "news"]);
    world.send(waiter, &[&["BLPOP", "jobs", "0"]]);
    world.settle();
    let lines = [
        "MULTI",
        "SET k v",
        "GET k",
        "PUBLISH news early",
        "RPUSH jobs job",
        "SELECT 1",
        "EVAL while(true)do(type)(1)end 0",
        "SET later v",
        "EXEC",
        "DBSIZE",
    ];
    let replies = replies(&mut world, client, &lines);
    assert_stopped(&replies[8], "-EXECABORT");
    assert_eq!(replies[9], "1");
    assert_eq!(
        [world.replies(subscriber), world.replies(waiter)],
        [[""; 0]; 2]
    );
    for node in 1..=3 {
        world.crash(node);
        world.start(node);
        world.await_ready();
        let reader = world.client(node);
        assert_eq!(
            world.show(reader, &["EXISTS", "k", "jobs", "sorted", "long"]),
            "1"
        );
    }
}

#[test]
fn a_stopped_transaction_leaves_the_settings_and_users_as_they_were() {
    let (mut world, client) = world();
    let changes = [
        "MULTI",
        "CONFIG SET maxmemory 1gb",
        "ACL SETUSER eve on nopass",
    ];
    let lines = [&changes[..], &["SORT long STORE sorted", "EXEC"]].concat();
    assert_stopped(&replies(&mut world, client, &lines)[4], "-EXECABORT");
    let state = replies(&mut world, client, &["CONFIG GET maxmemory", "ACL USERS"]);
    assert_eq!(state, ["[maxmemory 0]", "[default]"]);
}

#[test]
fn a_wait_that_exceeds_its_budget_fails_and_the_next_one_is_served() {
    let (mut world, client) = world();
    let (greedy, modest) = (world.client(1), world.client(2));
    world.send(
        greedy,
        &[&["BLMPOP", "0", "1", "jobs", "LEFT", "COUNT", "2000"]],
    );
    world.settle();
    world.send(modest, &[&["BLPOP", "jobs", "0"]]);
    world.settle();
    assert_eq!(world.show(client, &["RENAME", "long", "jobs"]), "OK");
    world.settle();
    assert_stopped(&world.replies(greedy)[0], "-ERR the command");
    assert_eq!(world.replies(modest), ["[jobs 0]"]);
    assert_eq!(world.show(client, &["LLEN", "jobs"]), "1999");
}

#[test]
fn costly_writes_bring_a_snapshot_although_their_entries_are_small() {
    let mut world = World::ready_with(1, |config| config.snapshot_steps_min = 200_000);
    let client = world.client(1);
    let fill = "for i = 1, 500 do redis.call('zadd', 'a', i, i) end";
    world.call(client, &["EVAL", fill, "0"]);
    for _ in 0..20 {
        world.call(client, &["INCR", "n"]);
    }
    world.run_ms(500);
    assert!(world.node(1).stored.is_none());
    for _ in 0..20 {
        world.call(client, &["ZUNIONSTORE", "top", "1", "a"]);
    }
    world.run_until("a snapshot", |world| world.node(1).stored.is_some());
}

#[test]
fn scripts_of_one_entry_see_different_times_that_all_nodes_store() {
    let (mut world, client) = world();
    let note = "EVAL return(redis.call('sadd','times',table.concat(redis.call('time'),'.'))) 0";
    assert_eq!(replies(&mut world, client, &[note; 50]), ["1"; 50]);
    let all = world.show(client, &["SMEMBERS", "times"]);
    for node in 1..=3 {
        let reader = world.client(node);
        assert_eq!(world.show(reader, &["SMEMBERS", "times"]), all);
    }
}
