//! Writes of thousands of keys: they are atomic long commands, and reads of other keys pass them.

use crate::common::{Client, World};

const KEYS: usize = 40_000;

/// Returns an inline request for each key. `#` in `pattern` stands for the key's number.
fn for_each_key(pattern: &str) -> impl Iterator<Item = String> {
    (0..KEYS).map(move |number| pattern.replace('#', &number.to_string()))
}

/// Returns a request of `name`, with the arguments in `pattern` for each key.
fn bulk_request(name: &str, pattern: &str) -> Vec<u8> {
    let pieces: Vec<String> = for_each_key(pattern).collect();
    let args = pieces.iter().flat_map(|piece| piece.split(' '));
    let mut request = Vec::new();
    resp::encode_request(&mut request, &Vec::from_iter(name.split(' ').chain(args)));
    request
}

/// Sends bytes in portions, as a socket delivers them.
fn stream(world: &mut World, client: Client, bytes: &[u8]) {
    for portion in bytes.chunks(20_011) {
        world.receive(client, portion);
    }
}

fn send_bulk(world: &mut World, client: Client, name: &str, pattern: &str) {
    stream(world, client, &bulk_request(name, pattern));
}

fn send(world: &mut World, client: Client, lines: &str) {
    world.receive(client, format!("{lines}\n").as_bytes());
}

fn rest(world: &mut World, client: Client, count: usize) -> String {
    let replies = world.pipeline_rest(client, count);
    Vec::from_iter(replies.iter().map(crate::common::show)).join(" ")
}

fn call(world: &mut World, client: Client, lines: &str) -> String {
    send(world, client, lines);
    rest(world, client, lines.lines().count())
}

/// Queues a transaction with one command for each key.
fn queue(world: &mut World, client: Client, pattern: &str) {
    let lines = Vec::from_iter(for_each_key(pattern)).join("\n");
    call(world, client, &format!("MULTI\n{lines}"));
}

fn turn_until(world: &mut World, is_done: impl Fn(&mut World) -> bool) {
    for _ in 0..1_000 {
        if is_done(world) {
            return;
        }
        world.settle_once();
    }
    panic!("the condition is not reached");
}

fn assert_keys_everywhere(world: &mut World, count: usize) {
    for node in 1..=3 {
        let client = world.client(node);
        assert_eq!(call(world, client, "DBSIZE"), count.to_string());
    }
    let hashes = [1, 2, 3].map(|node| world.replica(node).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn reads_of_other_keys_pass_and_all_else_sees_the_whole_write() {
    let mut world = World::ready_for_large_entries(3);
    let [writer, reader, counter, other] = [1, 2, 2, 2].map(|node| world.client(node));
    call(&mut world, other, "SET other 1");
    let term = world.replica(2).raft().term();
    send_bulk(&mut world, writer, "MSET", "key:# #");
    turn_until(&mut world, |world| world.replica(2).is_within_entry());
    send(&mut world, reader, "MGET key:0 key:39999");
    send(&mut world, counter, "INCR key:39998");
    send(&mut world, other, "GET other");
    turn_until(&mut world, |world| !world.replies(other).is_empty());
    assert!(world.replica(2).is_within_entry());
    assert_eq!(rest(&mut world, reader, 1), "[0 39999]");
    assert_eq!(rest(&mut world, counter, 1), "39999");
    assert_eq!(rest(&mut world, writer, 1), "OK");
    assert_eq!(world.replica(2).raft().term(), term);
    assert_keys_everywhere(&mut world, KEYS + 1);
}

#[test]
fn a_pipeline_keeps_its_order_around_bulk_writes() {
    let mut world = World::ready_for_large_entries(3);
    let client = world.client(2);
    send(&mut world, client, "GET key:1\nSET key:1 before");
    send_bulk(&mut world, client, "MSET", "key:# #");
    send(&mut world, client, "INCR key:1\nDEL key:2");
    send_bulk(&mut world, client, "DEL", "key:# key:#");
    send(&mut world, client, "CLIENT REPLY SKIP");
    send_bulk(&mut world, client, "MSET", "key:# #");
    send(&mut world, client, "GET key:1");
    assert_eq!(rest(&mut world, client, 7), "nil OK OK 2 1 39999 1");
    assert!(call(&mut world, client, "INFO commandstats").contains("cmdstat_mset:calls=2,"));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_transaction_gets_its_replies_in_order_and_obeys_watch() {
    let mut world = World::ready_for_large_entries(3);
    let [client, other] = [2, 2].map(|node| world.client(node));
    call(&mut world, client, "WATCH guard");
    queue(&mut world, client, "INCRBY key:# #");
    call(&mut world, other, "SET guard 1");
    assert_eq!(call(&mut world, client, "EXEC"), "nil");

    queue(&mut world, client, "INCRBY key:# #");
    call(&mut world, client, "DEL guard key:0 absent\nLPUSH key:1 x");
    send(&mut world, client, "EXEC");
    turn_until(&mut world, |world| world.replica(2).is_within_entry());
    assert_eq!(call(&mut world, other, "MGET key:0 key:9000"), "[nil 9000]");
    let numbers = Vec::from_iter(for_each_key("#")).join(" ");
    assert!(rest(&mut world, client, 1).starts_with(&format!("[{numbers} 2 -WRONGTYPE")));

    queue(&mut world, client, "SET key:# new EX 1000");
    assert!(call(&mut world, client, "GET key:7\nEXEC").ends_with("OK OK new]"));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_subscriber_hears_of_every_key_in_order() {
    let mut world = World::ready_for_large_entries(3);
    let subscriber = world.client(3);
    let lines = "CONFIG SET notify-keyspace-events E$\nSUBSCRIBE __keyevent@0__:set";
    call(&mut world, subscriber, lines);
    let writer = world.client(1);
    send_bulk(&mut world, writer, "MSET", "key:# #");
    let expected = Vec::from_iter(for_each_key("[message __keyevent@0__:set key:#]"));
    assert!(rest(&mut world, subscriber, KEYS) == expected.join(" "));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_snapshot_holds_the_whole_write_although_another_follows() {
    let mut world = World::ready_for_large_entries(3);
    let writers = [1, 2].map(|node| world.client(node));
    send_bulk(&mut world, writers[0], "MSET", "one:# #");
    send_bulk(&mut world, writers[1], "MSET", "two:# #");
    turn_until(&mut world, |world| world.replica(3).is_within_entry());
    let now = world.now;
    world.replica(3).at(now).group_mut().request_snapshot();
    turn_until(&mut world, |world| world.node(3).stored.is_some());
    assert_eq!(world.replica(3).metrics().keys, KEYS as u64);
    world.crash(3);
    world.start(3);
    assert_eq!(writers.map(|it| rest(&mut world, it, 1)), ["OK", "OK"]);
    assert_keys_everywhere(&mut world, 2 * KEYS);
}
