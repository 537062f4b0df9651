//! Change feeds in a cluster: readers at any node, failover, and the rights to create one.

use crate::common::{Client, World, show};

const NO_KEY: &str = "-NOPERM No permissions to access a key";

/// Sends requests with `; ` between them. Returns all that the client has received once the cluster is idle.
fn run(world: &mut World, client: Client, requests: &str) -> String {
    let inline = requests.replace("; ", "\r\n") + "\r\n";
    world.receive(client, inline.as_bytes());
    received(world, client)
}

fn received(world: &mut World, client: Client) -> String {
    world.settle();
    world.run_ms(50);
    world.replies(client).join(" ")
}

/// Returns the events and keys of the entries in a reply.
fn changes(reply: &str) -> Vec<String> {
    let entries = reply.split("[key ").skip(1);
    let words = entries.map(|entry| Vec::from_iter(entry.split(' ')));
    words.map(|it| format!("{} {}", it[4], it[0])).collect()
}

/// Starts three nodes with the feed `f`. Returns a client at the leader, and the id of a follower.
fn cluster() -> (World, Client, u64) {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let writer = world.client(leader);
    let create = "QUORATE FEED CREATE f; XGROUP CREATE f g 0";
    assert_eq!(run(&mut world, writer, create), "OK OK");
    (world, writer, follower)
}

#[test]
fn every_kind_of_change_wakes_the_readers_of_a_follower() {
    let (mut world, writer, follower) = cluster();
    let [reader, worker] = [follower; 2].map(|node| world.client(node));
    for (before, change, expected) in [
        ("PING", "MSET a 1 b 2", &["set a", "set b"][..]),
        ("PING", "MULTI; INCR a; DEL b; EXEC", &["incrby a", "del b"]),
        ("PING", "EVAL \"redis.call('del', 'a')\" 0", &["del a"]),
        ("PING", "FLUSHALL", &["flushall "]),
        ("SET a 1 PX 400", "BLPOP nothing 0.5", &["expired a"]),
        (
            "SET a 1",
            "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru",
            &["evicted a"],
        ),
    ] {
        run(&mut world, writer, &format!("{before}; XGROUP SETID f g $"));
        assert_eq!(run(&mut world, reader, "XREAD BLOCK 0 STREAMS f $"), "");
        let read_group = "XREADGROUP GROUP g c BLOCK 0 STREAMS f >";
        assert_eq!(run(&mut world, worker, read_group), "");
        run(&mut world, writer, change);
        world.run_ms(600);
        for client in [reader, worker] {
            assert_eq!(changes(&received(&mut world, client)), expected, "{change}");
        }
    }
}

#[test]
fn a_served_client_and_a_returned_element_are_changes_of_their_own() {
    let (mut world, writer, follower) = cluster();
    let waiter = world.client(follower);
    run(&mut world, waiter, "BLPOP jobs 0");
    world.kill(follower);
    run(&mut world, writer, "RPUSH jobs a b");
    world.start(follower);
    world.await_ready();
    let reader = world.client(follower);
    run(&mut world, reader, "SET k v");
    let reply = run(&mut world, reader, "XRANGE f - +");
    let expected = ["rpush jobs", "lpop jobs", "lpush jobs", "set k"];
    assert_eq!(changes(&reply), expected);
    assert_eq!(reply.matches("end 1").count(), 4);
}

#[test]
fn a_reader_sees_each_change_once_across_failovers() {
    let (mut world, ..) = cluster();
    let (mut seen, mut last_id) = (Vec::new(), "0".to_owned());
    for round in 0..3 {
        let (leader, follower) = (world.leader(), world.follower());
        let [reader, writer] = [follower; 2].map(|node| world.client(node));
        world.send(
            reader,
            &[&["XREAD", "BLOCK", "0", "STREAMS", "f", &last_id]],
        );
        world.send(writer, &[&["INCR", &format!("k{round}")]]);
        // The leader dies at another point of the write in each round.
        (0..2 * round).for_each(|_| world.settle_once());
        world.crash(leader);
        let reply = show(&world.pipeline_rest(reader, 1)[0]);
        last_id = reply
            .split(['[', ' '])
            .find(|it| it.contains('-'))
            .expect("an id")
            .to_owned();
        assert!(last_id.ends_with(&format!("-{}", round + 1)), "{reply}");
        seen.extend(changes(&reply));
        world.start(leader);
        world.await_ready();
    }
    assert_eq!(seen, ["incrby k0", "incrby k1", "incrby k2"]);
    let copies = [1, 2, 3].map(|node| {
        let client = world.client(node);
        world.show(client, &["XRANGE", "f", "-", "+"])
    });
    assert_eq!(changes(&copies[0]), seen);
    assert!(copies.iter().all(|copy| *copy == copies[0]));
}

#[test]
fn an_entry_invalidates_watches_and_caches_of_the_stream() {
    let (mut world, _, follower) = cluster();
    let client = world.client(follower);
    run(
        &mut world,
        client,
        "HELLO 3; CLIENT TRACKING ON NOLOOP; WATCH f; XLEN f",
    );
    assert_eq!(run(&mut world, client, "SET k v"), "OK [invalidate [f]]");
    assert_eq!(
        run(&mut world, client, "MULTI; DEL k; EXEC"),
        "OK QUEUED nil"
    );
}

#[test]
fn a_read_of_the_stream_does_not_pass_a_long_write() {
    let mut world = World::ready(1);
    let [writer, reader, other] = [1; 3].map(|node| world.client(node));
    run(
        &mut world,
        writer,
        "SET other 1; QUORATE FEED CREATE f MATCH first",
    );
    let mut request = vec!["MSET", "first", "1"];
    request.extend(["x", ""].repeat(28_000));
    world.send(writer, &[&request]);
    for _ in 0..100 {
        if !world.replica(1).is_busy() {
            world.settle_once();
        }
    }
    world.send(reader, &[&["XLEN", "f"]]);
    world.send(other, &[&["GET", "other"]]);
    (0..5).for_each(|_| world.settle_once());
    assert!(world.replica(1).is_busy());
    assert_eq!(world.replies(other), ["1"]);
    assert_eq!(show(&world.pipeline_rest(reader, 1)[0]), "1");
}

#[test]
fn a_user_creates_only_feeds_of_keys_that_it_may_read() {
    let (mut world, admin, follower) = cluster();
    let rules =
        "on nopass +quorate|feed ~ann:* %R~shared:* %R~*:public %W~inbox:* (+dump %R~ann:*)";
    assert_eq!(
        run(&mut world, admin, &format!("ACL SETUSER ann {rules}")),
        "OK"
    );
    let ann = world.client(follower);
    assert_eq!(run(&mut world, ann, "AUTH ann any"), "OK");
    for (request, expected) in [
        ("CREATE ann:f", NO_KEY),
        ("CREATE ann:f MATCH ann*", NO_KEY),
        ("CREATE ann:f MATCH ann?*", NO_KEY),
        ("CREATE ann:f MATCH ann:* MATCH inbox:*", NO_KEY),
        ("CREATE ann:f MATCH *:public*", NO_KEY),
        ("CREATE shared:f MATCH ann:*", NO_KEY),
        ("DELETE f", NO_KEY),
        (
            "CREATE ann:f MATCH shared:* VALUES 1",
            "-NOPERM User ann has no permissions to run the 'dump'",
        ),
        (
            "CREATE ann:f MATCH shared:[ab]* MATCH *:public MATCH bob:public",
            "OK",
        ),
        ("CREATE ann:f REPLACE", NO_KEY),
        ("CREATE ann:f MATCH ann:?* VALUES 1 REPLACE", "OK"),
        ("HELP", "[QUORATE FEED"),
    ] {
        let reply = run(&mut world, ann, &format!("QUORATE FEED {request}"));
        assert!(reply.starts_with(expected), "{request}: {reply}");
    }
    // A feed outlives the user that has created it.
    let reply = run(
        &mut world,
        admin,
        "ACL DELUSER ann; SET ann:k v; XLEN ann:f",
    );
    assert_eq!(reply, "1 OK 1");
}

#[test]
fn feeds_do_not_change_within_a_transaction_or_script() {
    let (mut world, client, _) = cluster();
    let reply = run(&mut world, client, "MULTI; QUORATE FEED DELETE f; EXEC");
    assert!(
        reply.contains("not allowed inside a transaction"),
        "{reply}"
    );
    let reply = run(
        &mut world,
        client,
        "EVAL \"redis.call('quorate', 'feed', 'delete', 'f')\" 0",
    );
    assert!(reply.contains("not allowed from script"), "{reply}");
}
