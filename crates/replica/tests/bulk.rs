//! Writes of thousands of keys: they are atomic, and other clients are served meanwhile.

mod common;

use common::{Client, World};

const KEYS: usize = 12_000;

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
    Vec::from_iter(replies.iter().map(common::show)).join(" ")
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

fn is_lazy(world: &mut World, node: u64) -> bool {
    world.replica(node).is_within_entry() && !world.replica(node).is_busy()
}

/// Starts an MSET at a node, and returns once the leader has applied its first part.
fn begin_upload(world: &mut World, node: u64) -> Client {
    let (leader, writer) = (world.leader(), world.client(node));
    let applied = |world: &mut World| world.replica(leader).metrics().applied_index;
    let before = applied(world);
    send_bulk(world, writer, "MSET", "key:# #");
    turn_until(world, |world| applied(world) > before);
    writer
}

fn assert_keys_everywhere(world: &mut World, count: usize) {
    for node in 1..=3 {
        let client = world.client(node);
        assert_eq!(call(world, client, "DBSIZE"), count.to_string());
    }
    let hashes = [1, 2, 3].map(|node| world.replica(node).state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn other_clients_are_served_meanwhile_and_see_all_of_it_or_nothing() {
    let mut world = World::ready(3);
    let [worker, counter, other] = [1, 2, 2].map(|node| world.client(node));
    call(&mut world, other, "CONFIG SET maxmemory 1gb");
    send(&mut world, worker, "BLPOP jobs 0");
    world.settle();
    let writer = begin_upload(&mut world, 1);
    assert_eq!(call(&mut world, other, "INCR key:0"), "1");
    turn_until(&mut world, |world| is_lazy(world, 2));
    send(&mut world, counter, "DBSIZE");
    for (request, expected) in [
        ("MGET key:0 key:11999", "[0 11999]"),
        ("INCR key:11998\nGET key:11997", "11999 11997"),
        ("EVAL \"return redis.call('incr', 'key:11996')\" 0", "11997"),
        (
            "WATCH key:11995\nMULTI\nDEL key:11994\nEXEC",
            "OK OK QUEUED [1]",
        ),
        ("RPUSH jobs job", "1"),
    ] {
        assert_eq!(call(&mut world, other, request), expected);
    }
    assert_eq!(rest(&mut world, worker, 1), "[jobs job]");
    assert!((1..=3).all(|node| is_lazy(&mut world, node)));
    assert_eq!(rest(&mut world, counter, 1), "11999");
    assert_eq!(rest(&mut world, writer, 1), "OK");
    assert_eq!(call(&mut world, writer, "GET key:11998"), "11999");
    assert_keys_everywhere(&mut world, KEYS - 1);
}

#[test]
fn a_pipeline_keeps_its_order_around_bulk_writes() {
    let mut world = World::ready(3);
    let client = world.client(2);
    send(&mut world, client, "GET key:1\nSET key:1 before");
    send_bulk(&mut world, client, "MSET", "key:# #");
    send(&mut world, client, "INCR key:1\nDEL key:2");
    send_bulk(&mut world, client, "DEL", "key:# key:#");
    send(&mut world, client, "CLIENT REPLY SKIP");
    send_bulk(&mut world, client, "MSET", "key:# #");
    send(&mut world, client, "GET key:1");
    assert_eq!(rest(&mut world, client, 7), "nil OK OK 2 1 11999 1");
    assert!(call(&mut world, client, "INFO commandstats").contains("cmdstat_mset:calls=2,"));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_request_of_many_keys_is_encoded_while_it_arrives() {
    let mut world = World::ready(3);
    let [writer, other] = [2, 2].map(|node| world.client(node));
    call(&mut world, other, "CONFIG SET slowlog-log-slower-than 0");
    let mut small = Vec::new();
    resp::encode_request(&mut small, &[vec!["DEL"], vec!["absent"; 4_000]].concat());
    stream(&mut world, writer, &small);
    assert_eq!(rest(&mut world, writer, 1), "0");
    assert_eq!(world.replica(2).last_bulk_us(), None);

    let request = bulk_request("mSet", "key:# post");
    let (start, end) = request.split_at(request.len() - 1);
    stream(&mut world, writer, start);
    let list = call(&mut world, other, "CLIENT LIST");
    let field = |name: &str| -> usize {
        let (_, rest) = list.split_once(name).expect("a field");
        rest.split(' ').next().unwrap().parse().unwrap()
    };
    assert!(
        field(" qbuf=") < 20_011 && field(" argv-mem=") > 200_000,
        "{list}"
    );
    assert!(world.replica(2).last_bulk_us().is_some());

    world.receive(writer, end);
    assert_eq!(rest(&mut world, writer, 1), "OK");
    let slow = call(&mut world, other, "SLOWLOG GET 1");
    assert!(slow.contains("[mSet key:0 post key:1 post"), "{slow}");
    assert!(
        slow.contains("key:14 post ... (23970 more arguments)]"),
        "{slow}"
    );
    assert!(world.replica(3).last_bulk_us().is_some());
    assert_keys_everywhere(&mut world, KEYS);
}

/// The expected replies are those of requests that arrive whole.
#[test]
fn portions_change_no_reply_and_no_state() {
    let mset = bulk_request("MSET", "key:# #");
    let restricted = "ACL SETUSER u on nopass +@all ~key:? ~key:?? ~key:??? ~key:????\nAUTH u any";
    let multi = format!("{restricted}\nMULTI");
    for (before, request, after) in [
        ("SELECT 3", &mset, "GET key:5\nSELECT 0\nDBSIZE"),
        ("MULTI\nSELECT 3", &mset, "INCR key:5\nEXEC"),
        ("MULTI\nDEL key:5", &mset, "GET key:5\nEXEC"),
        ("MULTI", &mset, "DISCARD\nDBSIZE"),
        ("GET key:5", &mset, "GET key:5"),
        ("CLIENT PAUSE 200 WRITE", &mset, "GET key:5"),
        ("SUBSCRIBE news", &mset, "UNSUBSCRIBE\nSET a b"),
        (restricted, &mset, "SET key:1 b"),
        (&multi, &mset, "EXEC"),
        ("PING", &bulk_request("MSET odd", "key:# #"), "DBSIZE"),
        ("SET key:7 x", &bulk_request("UNLINK", "key:#"), "DBSIZE"),
        ("SET key:7 x", &bulk_request("EXISTS", "key:#"), "DBSIZE"),
    ] {
        let outcomes = [World::receive, stream].map(|deliver| {
            let mut world = World::ready(1);
            let client = world.client(1);
            let lines = |text: &str| format!("{text}\n").into_bytes();
            deliver(
                &mut world,
                client,
                &[lines(before), request.clone(), lines(after)].concat(),
            );
            let replies = rest(
                &mut world,
                client,
                before.lines().count() + 1 + after.lines().count(),
            );
            let other = world.client(1);
            (replies, call(&mut world, other, "DEBUG DIGEST"))
        });
        assert_eq!(outcomes[0], outcomes[1], "{before} ... {after}");
    }
}

#[test]
fn the_earlier_keys_count_towards_the_size_limit() {
    let mut world = World::ready_with(1, |config| config.entry_bytes_max = 200_000);
    let client = world.client(1);
    // The larger request is refused before its end.
    for value_bytes in [1, 2_000] {
        let request = bulk_request("MSET", &format!("key:# {}", "v".repeat(value_bytes)));
        let (start, end) = request.split_at(request.len() - 100);
        stream(&mut world, client, start);
        world.settle();
        let early = world.replies(client);
        world.receive(client, end);
        let reply = early.concat() + &rest(&mut world, client, 1 - early.len());
        assert!(reply.contains("max-entry-size"), "{reply}");
        assert_eq!(early.len(), usize::from(value_bytes > 1));
        assert_eq!(call(&mut world, client, "MSET a b\nDBSIZE"), "OK 1");
    }
}

#[test]
fn a_transaction_gets_its_replies_in_order_and_obeys_watch() {
    let mut world = World::ready(3);
    let [client, other] = [2, 2].map(|node| world.client(node));
    call(&mut world, client, "WATCH guard");
    queue(&mut world, client, "INCRBY key:# #");
    call(&mut world, other, "SET guard 1");
    assert_eq!(call(&mut world, client, "EXEC"), "nil");

    queue(&mut world, client, "INCRBY key:# #");
    call(&mut world, client, "DEL guard key:0 absent\nLPUSH key:1 x");
    send(&mut world, client, "EXEC");
    turn_until(&mut world, |world| is_lazy(world, 2));
    assert_eq!(call(&mut world, other, "MGET key:0 key:9000"), "[nil 9000]");
    let numbers = Vec::from_iter(for_each_key("#")).join(" ");
    assert!(rest(&mut world, client, 1).starts_with(&format!("[{numbers} 2 -WRONGTYPE")));

    // Only the client's node sees the read, so only that node runs the transaction at once.
    queue(&mut world, client, "SET key:# new EX 1000");
    assert!(call(&mut world, client, "GET key:7\nEXEC").ends_with("OK OK new]"));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_subscriber_hears_of_every_key_in_order() {
    let mut world = World::ready(3);
    let subscriber = world.client(3);
    let lines = "CONFIG SET notify-keyspace-events E$\nSUBSCRIBE __keyevent@0__:set";
    call(&mut world, subscriber, lines);
    begin_upload(&mut world, 1);
    turn_until(&mut world, |world| is_lazy(world, 1));
    let expected = Vec::from_iter(for_each_key("[message __keyevent@0__:set key:#]"));
    assert!(rest(&mut world, subscriber, KEYS) == expected.join(" "));
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn rights_are_checked_for_every_key_at_the_last_part() {
    let most_keys = "ACL SETUSER loader resetkeys ~key:? ~key:?? ~key:??? ~key:????";
    for (change, precedes_parts, expected) in [
        ("PING", false, "OK"),
        (most_keys, true, "-NOPERM"),
        ("ACL SETUSER loader -mset", false, "-NOPERM"),
    ] {
        let mut world = World::ready(3);
        let [admin, writer] = [1, 1].map(|node| world.client(node));
        let lines = format!("ACL SETUSER loader on nopass +@all ~key:*\nMULTI\n{change}");
        assert_eq!(call(&mut world, admin, &lines), "OK OK QUEUED");
        call(&mut world, writer, "AUTH loader any");
        send_bulk(&mut world, writer, "MSET", "key:# #");
        if !precedes_parts {
            world.settle_once();
        }
        send(&mut world, admin, "EXEC");
        assert!(
            rest(&mut world, writer, 1).starts_with(expected),
            "{change}"
        );
        assert_keys_everywhere(&mut world, if expected == "OK" { KEYS } else { 0 });
    }
}

#[test]
fn the_parts_survive_the_leaders_death_and_its_start_from_a_snapshot() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let writer = begin_upload(&mut world, follower);
    let now = world.now;
    world.replica(leader).request_snapshot(now);
    world.settle_once();
    assert!(world.node(leader).stored.is_some() && world.replica(leader).metrics().keys == 0);
    world.crash(leader);
    assert_eq!(rest(&mut world, writer, 1), "OK");
    world.start(leader);
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_write_without_its_last_part_has_no_effect() {
    let mut world = World::ready(3);
    let node = world.follower();
    let (first, second) = (begin_upload(&mut world, node), world.client(node));
    send_bulk(&mut world, second, "MSET", "other:# #");
    world.isolate(node);
    let error = rest(&mut world, first, 1);
    assert!(error.starts_with("-NOQUORUM") && error.ends_with("nothing was written"));
    assert_eq!(world.replies(second), [error]);
    world.heal();
    assert_keys_everywhere(&mut world, 0);

    begin_upload(&mut world, node);
    world.crash(node);
    world.start(node);
    assert_keys_everywhere(&mut world, 0);
    let writer = begin_upload(&mut world, node);
    assert_eq!(rest(&mut world, writer, 1), "OK");
    assert_keys_everywhere(&mut world, KEYS);
}

#[test]
fn a_write_whose_parts_have_expired_is_refused() {
    let mut world = World::ready_with(3, |config| config.request_timeout_ms = 600_000);
    let node = world.follower();
    let writer = begin_upload(&mut world, node);
    world.isolate(node);
    world.run_ms(kv::PARTS_KEPT_MS + 1_000);
    world.heal();
    assert!(rest(&mut world, writer, 1).starts_with("-NOQUORUM this node was cut off"));
    assert_keys_everywhere(&mut world, 0);
}

#[test]
fn a_snapshot_holds_the_whole_write_although_another_follows() {
    let mut world = World::ready(3);
    let writers = [1, 2].map(|node| world.client(node));
    send_bulk(&mut world, writers[0], "MSET", "one:# #");
    send_bulk(&mut world, writers[1], "MSET", "two:# #");
    turn_until(&mut world, |world| is_lazy(world, 3));
    let now = world.now;
    world.replica(3).request_snapshot(now);
    turn_until(&mut world, |world| world.node(3).stored.is_some());
    assert_eq!(world.replica(3).metrics().keys, KEYS as u64);
    world.crash(3);
    world.start(3);
    assert_eq!(writers.map(|it| rest(&mut world, it, 1)), ["OK", "OK"]);
    assert_keys_everywhere(&mut world, 2 * KEYS);
}

#[test]
fn below_feature_level_4_a_write_is_one_entry() {
    let mut world = World::ready_with(3, |config| config.feature_level_max = 3);
    let (client, before) = (world.client(1), world.replica(1).raft().last_index());
    send_bulk(&mut world, client, "MSET", "key:# #");
    assert_eq!(rest(&mut world, client, 1), "OK");
    assert_eq!(world.replica(1).raft().last_index(), before.next());
}
