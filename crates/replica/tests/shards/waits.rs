//! Blocked clients, their elements, caches and shard channels, while their slot moves.

use gateway::ClientPort;
use group::PeerMessage;

use super::Shards;
use super::plain::Plain;
use crate::common::{Client, Fate};

/// The slot of the tag `{a}` goes to the second shard. That of `{b}` stays on the first.
const MOVED: &str = "-MOVED 15495 127.0.0.2:900";

/// Sends a line to a node of group 1 on a new connection.
fn begin(shards: &mut Shards, node: u64, line: &str) -> Client {
    let world = shards.group(1);
    // The direct port serves no keys before the first shard is added.
    let is_sharded = world.replica(node).store().shards().is_sharded();
    let client = world.client_at(
        node,
        if is_sharded {
            ClientPort::Direct
        } else {
            ClientPort::Data
        },
    );
    world.receive(client, format!("{line}\r\n").as_bytes());
    world.settle();
    client
}

fn replies(shards: &mut Shards, client: Client) -> String {
    shards.run_ms(100);
    shards.group(1).replies(client).join(" ")
}

#[track_caller]
fn assert_moved(shards: &mut Shards, client: Client) {
    let reply = replies(shards, client);
    assert!(reply.starts_with(MOVED), "{reply}");
    assert_eq!(reply.len(), MOVED.len() + 1, "{reply}");
}

/// Loses the batches of a follower of group 1, which still seems alive.
fn lose_batches(shards: &mut Shards, node: u64) {
    shards.group(1).fate = Box::new(move |from, _, message| match message {
        PeerMessage::Forward(_) if from == node => Fate::IsLost,
        _ => Fate::Arrives,
    });
}

fn heal(shards: &mut Shards) {
    shards.group(1).fate = Box::new(|_, _, _| Fate::Arrives);
    shards.group(1).heal();
    shards.run_ms(1_500);
}

/// Makes two shards. The first keeps all slots until the test mends the link between them.
fn before_the_move() -> Shards {
    let mut shards = Shards::new(3, |_| {});
    shards.add();
    shards.cut.insert((1, 2));
    shards.run_ms(100);
    shards
}

fn await_move(shards: &mut Shards) {
    shards.run_until("the slot moves", |it| it.owner("{a}") == 2);
}

#[test]
fn waits_of_a_departing_slot_are_redirected_and_others_keep_their_turn() {
    let mut shards = before_the_move();
    shards.show(1, "XGROUP CREATE {a}s g 0 MKSTREAM");
    let lines = [
        "BLPOP {a}1 {a}2 0",
        "BLMOVE {a}1 {a}2 LEFT LEFT 100",
        "BZPOPMIN {a}z 0",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS {a}s >",
        "XREAD BLOCK 0 STREAMS {a}s $",
    ];
    let nodes = [1, 2, 3].into_iter().cycle();
    let leaving = Vec::from_iter(nodes.zip(lines).map(|(at, it)| begin(&mut shards, at, it)));
    let staying = [3, 1].map(|node| begin(&mut shards, node, "BLPOP {b} 0"));
    let other_database = begin(&mut shards, 2, "SELECT 1\r\nBLPOP {a} {b} 0");
    shards.cut.clear();
    shards.rest();
    for client in leaving {
        assert_moved(&mut shards, client);
    }
    shards.show(1, "RPUSH {b} 1 2");
    assert_eq!(replies(&mut shards, staying[0]), "[{b} 1]");
    assert_eq!(replies(&mut shards, staying[1]), "[{b} 2]");
    begin(&mut shards, 1, "SELECT 1\r\nRPUSH {a} 3");
    assert_eq!(replies(&mut shards, other_database), "OK [{a} 3]");
    assert_eq!(
        shards
            .group(1)
            .replica(1)
            .group()
            .waiting_gateways()
            .count(),
        0
    );
}

#[test]
fn unclaimed_elements_move_with_their_key_and_only_once() {
    for is_by_snapshot in [false, true] {
        let mut shards = before_the_move();
        let node = shards.group(1).follower();
        let lines = ["BLPOP {a} 0", "BLMOVE {a} {a}taken LEFT LEFT 0"];
        let clients = lines.map(|line| begin(&mut shards, node, line));
        lose_batches(&mut shards, node);
        shards.show(1, "RPUSH {a} 1 2 3");
        shards.cut.clear();
        shards.run_until("the slot is about to depart", |it| {
            let incoming = it.state(2).incoming();
            incoming.is_some_and(|it| it.is_due && it.range.contains(15_495))
        });
        if is_by_snapshot {
            shards.group(1).isolate(node);
        }
        await_move(&mut shards);
        if is_by_snapshot {
            let (leader, now) = (shards.leader(1), shards.group(1).now);
            let world = shards.group(1);
            world.replica(leader).at(now).group_mut().request_snapshot();
            world.settle();
            let stored = world.node(leader).stored.clone().expect("a snapshot");
            world.install(node, stored);
        }
        heal(&mut shards);
        for client in clients {
            assert_moved(&mut shards, client);
        }
        assert_eq!(shards.show(2, "LRANGE {a} 0 -1"), "[1 2 3]");
        assert_eq!(shards.show(2, "LLEN {a}taken"), "0");
        assert_eq!(shards.show(1, "DBSIZE"), "0");
    }
}

#[test]
fn a_wait_that_was_dropped_before_the_move_is_redirected() {
    let mut shards = before_the_move();
    let node = shards.group(1).follower();
    let client = begin(&mut shards, node, "BLPOP {a} 0");
    shards.group(1).isolate(node);
    shards.run_ms(1_000);
    assert_eq!(shards.show(1, "RPUSH {a} 1"), "1");
    assert_eq!(shards.show(1, "LLEN {a}"), "1");
    shards.cut.clear();
    await_move(&mut shards);
    heal(&mut shards);
    assert_moved(&mut shards, client);
    assert_eq!(shards.show(2, "LRANGE {a} 0 -1"), "[1]");
}

#[test]
fn an_element_that_returns_after_the_move_reaches_the_owners_clients() {
    for is_killed in [false, true] {
        let mut shards = Shards::new(3, |_| {});
        let node = shards.group(1).follower();
        shards.show(1, "RPUSH {a} 1 2");
        let world = shards.group(1);
        let unread = world.client(node);
        world.node(node).full_sockets.insert(unread.id);
        world.send(
            unread,
            &[&["BLMPOP", "0", "1", "{a}", "LEFT", "COUNT", "2"]],
        );
        shards.add();
        shards.rest();
        let worker = shards.client(2, 1);
        shards.group(2).send(worker, &[&["BLPOP", "{a}", "0"]]);
        shards.run_ms(100);
        assert!(shards.group(2).replies(worker).is_empty());
        // The second restart finds that the first has returned the elements.
        for _ in 0..2 {
            let world = shards.group(1);
            if is_killed {
                world.kill(node);
                world.start(node);
            } else {
                world.replica(node).gateway.client_disconnected(unread.id);
            }
            heal(&mut shards);
        }
        assert_eq!(shards.group(2).replies(worker), ["[{a} 1]"]);
        assert_eq!(shards.show(2, "LRANGE {a} 0 -1"), "[2]");
        assert_eq!(shards.show(1, "DBSIZE"), "0");
        assert_eq!(shards.state(1).notice_count(), 0);
    }
}

#[test]
fn a_departure_empties_caches_and_keeps_the_shard_channels_of_the_ordinary_port() {
    let mut shards = Shards::new(1, |_| {});
    let subscriber = begin(&mut shards, 1, "SSUBSCRIBE {a}\r\nSSUBSCRIBE {b}");
    let reader = begin(&mut shards, 1, "HELLO 3\r\nCLIENT TRACKING ON\r\nGET {a}");
    replies(&mut shards, subscriber);
    replies(&mut shards, reader);
    shards.add();
    shards.rest();
    assert_eq!(replies(&mut shards, subscriber), "");
    shards.show(2, "SPUBLISH {a} far");
    assert_eq!(replies(&mut shards, subscriber), "[smessage {a} far]");
    assert!(replies(&mut shards, reader).starts_with("[invalidate nil]"));
    assert_eq!(shards.show(1, "SPUBLISH {b} hello"), "1");
    assert_eq!(replies(&mut shards, subscriber), "[smessage {b} hello]");
}

#[test]
fn a_relayed_wait_outlasts_its_request_timeout_between_two_moves() {
    let mut shards = Shards::new(1, |config| config.request_timeout_ms = 400);
    let [waiting, pushing] = [(); 2].map(|()| Plain::new(&mut shards, 1));
    shards.add();
    waiting.send(&mut shards, "BLPOP {a}q 0");
    shards.run_until("the slot has left", |it| it.owner("{a}q") == 2);
    shards.run_ms(400);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("the slot is back", |it| it.owner("{a}q") == 1);
    assert_eq!(pushing.ask(&mut shards, "RPUSH {a}q x"), "1");
    assert_eq!(waiting.reply(&mut shards), "[{a}q x]");
}
