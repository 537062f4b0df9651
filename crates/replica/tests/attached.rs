//! Redis replicas of a node: their copies, the stream of changes, their limits, and QUORATE DRAIN.

use std::ops::ControlFlow;

use crate::common::{Client, World, show};

const REDIS_7: &str = "listening-port 6380 capa eof capa psync2";

fn run(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &line.split(' ').collect::<Vec<_>>())
}

fn send(world: &mut World, client: Client, line: &str) {
    world.send(client, &[&line.split(' ').collect::<Vec<_>>()]);
    world.settle();
}

/// Takes the bytes that a client has received, with a space for each line end.
fn received(world: &mut World, client: Client) -> String {
    world.settle();
    let bytes = world.node(client.node).sent.remove(&client.id);
    String::from_utf8_lossy(&bytes.unwrap_or_default()).replace("\r\n", " ")
}

/// Sends the options and the request for a copy.
fn ask_for_copy(world: &mut World, node: u64, options: &str, request: &str) -> Client {
    let client = world.client(node);
    assert_eq!(run(world, client, &format!("REPLCONF {options}")), "OK");
    received(world, client);
    send(world, client, request);
    client
}

/// Does the work of the shell for a client's copy. Returns the bytes that the client has received.
fn write_copy(world: &mut World, client: Client) -> String {
    world.run_until("a copy", |world| !world.node(client.node).copies.is_empty());
    let (copy, now) = (world.node(client.node).copies.remove(0), world.now);
    assert_eq!(copy.client(), client.id);
    let replica = world.replica(client.node);
    let written = copy.write(&mut |piece| {
        replica.at(now).gateway.copy_produced(client.id, piece);
        ControlFlow::Continue(())
    });
    replica.gateway.copy_ended(client.id, written.is_continue());
    received(world, client)
}

/// Attaches a replica that has loaded its copy.
fn attach(world: &mut World, node: u64, options: &str) -> Client {
    let replica = ask_for_copy(world, node, options, "PSYNC ? -1");
    let copy = write_copy(world, replica);
    let offset = copy.split(' ').nth(2).expect("an offset");
    send(world, replica, &format!("REPLCONF ACK {offset}"));
    replica
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.settle();
    world.node(client.node).closed.contains(&client.id)
}

#[test]
fn a_copy_has_every_acknowledged_write_and_the_stream_has_exactly_the_rest() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let writer = world.client(leader);
    world.isolate(follower);
    run(&mut world, writer, "SET before 1");
    let replica = ask_for_copy(&mut world, follower, REDIS_7, "PSYNC ? -1");
    assert!(world.node(follower).copies.is_empty());
    world.heal();
    world.run_until("a copy", |world| !world.node(follower).copies.is_empty());
    run(&mut world, writer, "SET during 2");

    let copy = write_copy(&mut world, replica);
    assert!(copy.starts_with("+FULLRESYNC "), "{copy}");
    assert!(
        copy.contains("before") && !copy.contains("during"),
        "{copy}"
    );
    let mark = &copy.split_once("$EOF:").expect("a mark").1[..40];
    assert!(copy.ends_with(mark), "the stream waits: {copy}");

    send(&mut world, replica, "REPLCONF ACK 0");
    send(&mut world, replica, "PING");
    run(&mut world, writer, "SET after 3");
    world.run_ms(200);
    assert_eq!(
        received(&mut world, replica),
        "*2 $6 SELECT $1 0 *3 $3 SET $6 during $1 2 *3 $3 SET $5 after $1 3 "
    );
}

#[test]
fn a_second_replica_joins_the_stream_with_a_select_and_without_an_end_mark() {
    let mut world = World::ready(1);
    let (writer, first) = (world.client(1), attach(&mut world, 1, REDIS_7));
    run(&mut world, writer, "SET a 1");
    let offset = received(&mut world, first).replace(' ', "\r\n").len();

    let second = ask_for_copy(&mut world, 1, "capa psync2", "PSYNC ? -1");
    world.run_until("a copy", |world| !world.node(1).copies.is_empty());
    let head = received(&mut world, second);
    assert!(head.ends_with(&format!(" {offset} ")), "{head}");
    let (copy, mut bytes) = (world.node(1).copies.remove(0), Vec::new());
    let written = copy.write(&mut |piece| {
        bytes.extend_from_slice(piece);
        ControlFlow::Continue(())
    });
    world
        .replica(1)
        .gateway
        .copy_ended(second.id, written.is_continue());
    let start = bytes.iter().position(|byte| *byte == b'R').expect("a file");
    let length = format!("${}\r\n", bytes.len() - start);
    assert_eq!(bytes[..start], *length.as_bytes());

    run(&mut world, writer, "SET b 2");
    for replica in [first, second] {
        let expected = "*2 $6 SELECT $1 0 *3 $3 SET $1 b $1 2 ";
        assert_eq!(received(&mut world, replica), expected);
    }
}

#[test]
fn only_a_file_that_stands_alone_has_the_elements_that_are_set_aside() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let (writer, worker) = (world.client(leader), world.client(follower));
    send(&mut world, worker, "BLPOP jobs 0");
    let sorter = world.client(follower);
    send(&mut world, sorter, "BZPOPMIN ranks 0");
    world.run_ms(50);
    world.isolate(follower);
    run(&mut world, writer, "RPUSH jobs first second");
    run(&mut world, writer, "ZADD ranks 1 only");

    let tool = ask_for_copy(&mut world, leader, "capa eof rdb-only 1", "SYNC");
    let file = write_copy(&mut world, tool);
    assert!(file.contains("jobs\x02\x05first\x06second"), "{file:?}");
    assert!(file.contains("ranks\x01\x04only"), "{file:?}");
    world.run_ms(20);
    assert!(is_closed(&mut world, tool));

    let replica = ask_for_copy(&mut world, leader, REDIS_7, "PSYNC ? -1");
    let copy = write_copy(&mut world, replica);
    assert!(copy.contains("jobs\x01\x06second") && !copy.contains("ranks"));
    let refusal = run(&mut world, writer, "QUORATE DRAIN 50");
    assert!(refusal.contains("set aside"), "{refusal}");
}

#[test]
fn the_expiries_of_fields_go_to_those_who_hold_them_and_are_never_dropped_unasked() {
    let mut world = World::ready(1);
    let client = world.client(1);
    run(&mut world, client, "HSETEX session EX 1000 FIELDS 1 f v");
    for (target, options, expected) in [
        ("auto", "capa eof rdb-only 1", "REDIS0012"),
        ("auto", "capa eof capa rdb-channel-repl", "REDIS0012"),
        ("auto", "capa eof version 9.1.0", "VALKEY080"),
        ("auto", "capa eof version 8.1.0", "-ERR no copy was sent"),
        ("auto", REDIS_7, "\"session\" in database 0 have expiries"),
        ("redis-7.0", REDIS_7, "REDIS0010"),
        ("redis-7.4", REDIS_7, "REDIS0012"),
    ] {
        let setting = format!("CONFIG SET rdb-target {target}");
        assert_eq!(run(&mut world, client, &setting), "OK");
        let replica = ask_for_copy(&mut world, 1, options, "PSYNC ? -1");
        let copy = write_copy(&mut world, replica);
        assert!(copy.contains(expected), "{target} {options}: {copy:?}");
        run(&mut world, client, "CLIENT KILL TYPE replica");
        assert!(is_closed(&mut world, replica));
    }

    run(&mut world, client, "CONFIG SET rdb-target auto");
    let new = attach(&mut world, 1, "capa eof version 9.0.0");
    let old = ask_for_copy(&mut world, 1, REDIS_7, "PSYNC ? -1");
    assert!(received(&mut world, old).contains("attach it to another node"));
    // A refused replica that asks again gets its answer only after a pause.
    let again = ask_for_copy(&mut world, 1, REDIS_7, "PSYNC ? -1");
    world.run_ms(2_500);
    assert_eq!(received(&mut world, again), "\n\n");
    run(&mut world, client, "HEXPIRE session 2000 FIELDS 1 f");
    assert!(received(&mut world, new).contains("HPEXPIREAT"));
}

#[test]
fn a_replica_that_does_not_read_is_dropped_and_the_others_go_on() {
    let mut world = World::ready(1);
    let writer = world.client(1);
    let limit = [
        "CONFIG",
        "SET",
        "client-output-buffer-limit",
        "replica 2mb 0 0",
    ];
    assert_eq!(world.show(writer, &limit), "OK");
    let [slow, quick] = [(); 2].map(|()| attach(&mut world, 1, REDIS_7));
    world.node(1).full_sockets.insert(slow.id);
    let request = format!("SET k {}", "v".repeat(200_000));
    for round in 1..=11 {
        assert!(!is_closed(&mut world, slow), "round {round}");
        assert_eq!(run(&mut world, writer, &request), "OK");
        assert!(received(&mut world, quick).len() > 200_000);
    }
    assert!(is_closed(&mut world, slow) && !is_closed(&mut world, quick));
}

#[test]
fn a_large_value_is_encoded_as_fast_as_the_replicas_read_it() {
    let mut world = World::ready(1);
    let (writer, first) = (world.client(1), attach(&mut world, 1, REDIS_7));
    let element = "v".repeat(100_000);
    run(&mut world, writer, &format!("SET w:1 {element}"));
    run(
        &mut world,
        writer,
        &format!("RPUSH ones{}", " 1".repeat(60)),
    );
    received(&mut world, first);
    world.node(1).full_sockets.insert(first.id);
    assert_eq!(run(&mut world, writer, "SORT ones GET w:* STORE l"), "60");
    run(&mut world, writer, "SET after 1");
    let refusal = run(&mut world, writer, "QUORATE DRAIN 50");
    assert!(refusal.contains("timed out"), "{refusal}");

    // The offset of a new copy lies behind the whole value.
    let second = attach(&mut world, 1, REDIS_7);
    run(&mut world, writer, "SET last 1");
    let last = "*2 $6 SELECT $1 0 *3 $3 SET $4 last $1 1 ";
    assert_eq!(received(&mut world, second), last);
    world.node(1).full_sockets.remove(&first.id);
    run(&mut world, writer, "DEL ones");
    world.run_ms(50);
    let stream = received(&mut world, first).replace(&element, "v");
    let pushes = "*3 $5 RPUSH $1 l $100000 v ".repeat(60);
    let value = format!("*1 $5 MULTI *2 $3 DEL $1 l {pushes}*1 $4 EXEC ");
    let rest = format!("*3 $3 SET $5 after $1 1 {last}*2 $3 DEL $4 ones ");
    assert_eq!(stream, value + &rest);
}

#[test]
fn wait_reaches_the_number_of_replicas_that_info_names() {
    let mut world = World::ready(3);
    world.set_cluster_mode();
    let (leader, follower) = (world.leader(), world.follower());
    let client = world.client(leader);
    attach(&mut world, leader, REDIS_7);
    // A silent replica stops counting.
    world.run_ms(10_000);
    for count in [2, 1] {
        let info = run(&mut world, client, "INFO replication");
        assert!(
            info.contains(&format!("connected_slaves:{count}")),
            "{info}"
        );
        assert!(info.contains(",port=6380,"), "{info}");
        run(&mut world, client, "SET lock 1");
        let wait = format!("WAIT {count} 0");
        assert_eq!(run(&mut world, client, &wait), count.to_string());
        world.isolate(follower);
        world.run_ms(3_000);
    }
}

#[test]
fn wait_counts_a_replica_once_it_has_acknowledged_the_write_of_that_client() {
    for is_leader in [true, false] {
        let mut world = World::ready(3);
        world.set_cluster_mode();
        let node = if is_leader {
            world.leader()
        } else {
            world.follower()
        };
        let [client, other] = [(); 2].map(|()| world.client(node));
        let replica = attach(&mut world, node, REDIS_7);
        let info = run(&mut world, client, "INFO");
        let count = format!("connected_slaves:{}", if is_leader { 3 } else { 1 });
        assert!(
            info.contains(&count) && info.contains("aof_enabled:1"),
            "{info}"
        );
        // Redisson asks this, and WAITAOF cannot count three.
        let is_enabled = run(&mut world, client, "INFO ALL").contains("aof_enabled:1");
        assert_eq!(is_enabled, !is_leader);
        run(&mut world, client, "DEL nothing");
        assert_eq!(run(&mut world, client, "WAIT 3 0"), "3");
        run(&mut world, client, "SET lock 1");
        assert_eq!(run(&mut world, client, "WAIT 3 50"), "2");
        send(&mut world, client, "WAIT 3 0");
        run(&mut world, other, "SET later 1");
        let stream = received(&mut world, replica).replace(' ', "\r\n");
        assert_eq!(stream.matches("GETACK").count(), 1);
        let offset = stream.find("*3\r\n$8\r\nREPLCONF").expect("GETACK");
        send(&mut world, replica, &format!("REPLCONF ACK {}", offset - 1));
        assert_eq!(world.reply(client), None);
        send(&mut world, replica, &format!("REPLCONF ACK {offset}"));
        assert_eq!(world.reply(client).map(|it| show(&it)), Some("3".into()));
        assert_eq!(run(&mut world, other, "WAIT 3 50"), "2");
        assert_eq!(run(&mut world, client, "WAITAOF 1 3 50"), "[1 2]");
    }
}

#[test]
fn the_replica_of_a_shard_counts_only_on_the_direct_port() {
    let mut shards = crate::shards::Shards::resting(2, 1);
    let [replica, direct] = [(); 2].map(|()| shards.client(1, 1));
    let world = shards.group(1);
    send(world, replica, "PSYNC ? -1");
    write_copy(world, replica);
    send(world, replica, "REPLCONF ACK 0");
    for (client, count) in [(direct, 1), (world.client(1), 0)] {
        let info = run(world, client, "INFO replication");
        assert!(
            info.contains(&format!("connected_slaves:{count}")),
            "{info}"
        );
    }
}

#[test]
fn a_replica_gets_pings_and_is_dropped_when_it_is_silent_for_a_minute() {
    let mut world = World::ready(1);
    let [silent, loading] = [(); 2].map(|()| attach(&mut world, 1, REDIS_7));
    world.run_ms(35_000);
    assert_eq!(received(&mut world, silent), "*1 $4 PING ".repeat(3));
    world.receive(loading, b"\n");
    world.run_ms(26_000);
    assert!(is_closed(&mut world, silent) && !is_closed(&mut world, loading));
}

#[test]
fn a_node_that_installs_a_snapshot_drops_its_replicas() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let (writer, replica) = (world.client(leader), attach(&mut world, follower, REDIS_7));
    world.isolate(follower);
    run(&mut world, writer, "SET missed 1");
    assert_eq!(run(&mut world, writer, "SAVE"), "OK");
    let stored = world.node(leader).stored.clone().expect("a snapshot");
    world.install(follower, stored);
    assert!(is_closed(&mut world, replica));

    world.heal();
    let again = attach(&mut world, follower, REDIS_7);
    run(&mut world, writer, "SET seen 1");
    world.run_ms(200);
    assert!(received(&mut world, again).contains("seen"));
}

#[test]
fn drain_waits_for_the_writes_in_flight_and_for_the_replica() {
    let mut world = World::ready(1);
    let (writer, operator) = (world.client(1), world.client(1));
    assert_eq!(run(&mut world, operator, "QUORATE DRAIN 0"), "0");
    let replica = attach(&mut world, 1, REDIS_7);
    world.node(1).disk_stalled = true;
    send(&mut world, writer, "SET late 1");
    run(&mut world, operator, "CLIENT PAUSE 10000 WRITE");
    let refusal = run(&mut world, operator, "QUORATE DRAIN 50");
    assert!(refusal.contains("a write of this node"), "{refusal}");

    world.node(1).disk_stalled = false;
    let refusal = run(&mut world, operator, "QUORATE DRAIN 50");
    assert!(refusal.contains("a replica has not confirmed"), "{refusal}");
    let stream = received(&mut world, replica).replace(' ', "\r\n");
    let offset = stream.find("*3\r\n$8\r\nREPLCONF").expect("GETACK");
    let info = run(&mut world, operator, "INFO replication");
    assert!(info.contains(&format!(",pending={offset}")), "{info}");

    send(&mut world, operator, "QUORATE DRAIN 0");
    send(&mut world, replica, &format!("REPLCONF ACK {}", offset - 1));
    assert_eq!(world.reply(operator), None);
    send(&mut world, replica, &format!("REPLCONF ACK {offset}"));
    assert_eq!(world.reply(operator).map(|it| show(&it)), Some("1".into()));
}

#[test]
fn replicas_are_listed_and_need_their_rights() {
    let mut world = World::ready(1);
    let (client, guest) = (world.client(1), world.client(1));
    attach(&mut world, 1, REDIS_7);
    let index = world.replica(1).metrics().applied_index;
    let info = run(&mut world, client, "INFO replication");
    let line = format!("slave0:ip=127.0.0.1,port=6380,state=online,offset={index},lag=0,pending=0");
    assert!(
        info.contains("connected_slaves:1") && info.contains(&line),
        "{info}"
    );
    assert!(run(&mut world, client, "ROLE").contains("6380"));
    assert!(run(&mut world, client, "CLIENT LIST TYPE replica").contains("flags=S"));

    run(
        &mut world,
        client,
        "ACL SETUSER guest on nopass ~* +@all -@admin",
    );
    run(&mut world, guest, "AUTH guest x");
    for (client, request, expected) in [
        (guest, "SYNC", "NOPERM"),
        (guest, "PSYNC ? -1", "NOPERM"),
        (client, "REPLCONF capa", "syntax error"),
        (client, "REPLCONF colour red", "Unrecognized"),
        (client, "REPLCONF listening-port 70000", "out of range"),
        (client, "REPLCONF ip-address a,b", "not a host name"),
        (client, "REPLCONF rdb-filter-only keys", "Unsupported"),
        (client, "REPLCONF capa psync2", "OK"),
        (client, "SYNC", "supports PSYNC"),
        (client, "QUORATE DRAIN -1", "timeout"),
        (client, "CONFIG SET rdb-target redis-6", "must be one of"),
    ] {
        let reply = run(&mut world, client, request);
        assert!(reply.contains(expected), "{request}: {reply}");
    }
}
