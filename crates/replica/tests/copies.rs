//! WAIT and WAITAOF through leaders and followers: they wait until other disks have a client's writes.

use crate::common::{Client, Fate, TICK_MS, World, show};
use group::PeerMessage;

/// A ready cluster of three: its leader, a follower, and the other follower.
fn three() -> (World, [u64; 3]) {
    let mut world = World::ready(3);
    let leader = world.leader();
    let followers: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    (world, [leader, followers[0], followers[1]])
}

/// Sends a write and WAIT; returns the replies that are there after some time.
fn write_and_wait(world: &mut World, client: Client, wait: &[&str], ms: u64) -> Vec<String> {
    world.send(client, &[&["SET", "k", "v"], wait]);
    world.run_ms(ms);
    world.replies(client)
}

#[test]
fn wait_counts_the_others_that_have_the_write_through_every_node() {
    let (mut world, nodes) = three();
    world.latency_ms = 2;
    for node in nodes {
        let client = world.client(node);
        assert_eq!(world.show(client, &["WAIT", "0", "0"]), "2", "no write yet");
        assert_eq!(world.show(client, &["SET", "k", "v"]), "OK");
        assert_eq!(world.show(client, &["WAIT", "2", "0"]), "2");
        assert_eq!(world.show(client, &["WAITAOF", "1", "2", "0"]), "[1 2]");
        let since_us = world.now.mono_us;
        assert_eq!(world.show(client, &["WAIT", "3", "200"]), "2");
        assert!(world.now.mono_us - since_us >= 200_000, "it waits for more");
    }
}

#[test]
fn wait_ends_when_the_slow_disk_has_the_write() {
    let (mut world, [leader, follower, slow]) = three();
    for node in [leader, follower] {
        world.node(slow).disk_stalled = true;
        let client = world.client(node);
        let replies = write_and_wait(&mut world, client, &["WAIT", "2", "0"], 300);
        assert_eq!(replies, ["OK"], "at node {node}");
        let other = world.client(node);
        assert!(
            world
                .show(other, &["INFO", "clients"])
                .contains("blocked_clients:1")
        );
        world.node(slow).disk_stalled = false;
        world.run_ms(TICK_MS);
        assert_eq!(world.replies(client), ["2"], "at node {node}");
    }
}

#[test]
fn wait_does_not_count_a_node_that_is_gone() {
    let (mut world, [leader, follower, gone]) = three();
    let clients = [leader, follower].map(|node| world.client(node));
    for client in clients {
        assert_eq!(world.show(client, &["SET", "k", "v"]), "OK");
    }
    world.crash(gone);
    for client in clients {
        assert_eq!(world.show(client, &["WAIT", "2", "100"]), "1");
        let replies = write_and_wait(&mut world, client, &["WAIT", "2", "0"], 300);
        assert_eq!(replies, ["OK"]);
    }
    world.start(gone);
    world.run_ms(1_500);
    for client in clients {
        assert_eq!(world.replies(client), ["2"]);
    }
}

#[test]
fn wait_outlives_its_leader() {
    let (mut world, [leader, follower, slow]) = three();
    world.node(slow).disk_stalled = true;
    let client = world.client(follower);
    let replies = write_and_wait(&mut world, client, &["WAIT", "2", "0"], 100);
    assert_eq!(replies, ["OK"]);
    world.crash(leader);
    world.node(slow).disk_stalled = false;
    world.run_ms(500);
    assert!(world.replies(client).is_empty(), "one of the two is gone");
    world.start(leader);
    world.run_ms(1_500);
    assert_eq!(world.replies(client), ["2"]);
}

#[test]
fn wait_is_answered_although_messages_are_lost() {
    let (mut world, [_, follower, _]) = three();
    let mut lost = 0;
    world.fate = Box::new(move |_, _, message| {
        let is_about_copies = matches!(message, PeerMessage::AskCopies(_) | PeerMessage::Copies(_));
        lost += u32::from(is_about_copies);
        match is_about_copies && lost <= 2 {
            true => Fate::IsLost,
            false => Fate::Arrives,
        }
    });
    let client = world.client(follower);
    let replies = write_and_wait(&mut world, client, &["WAIT", "2", "0"], 3_000);
    assert_eq!(replies, ["OK", "2"]);
}

#[test]
fn wait_is_ended_by_its_timeout_by_client_unblock_and_by_a_stop() {
    let (mut world, [_, follower, _]) = three();
    let clients = [(); 4].map(|()| world.client(follower));
    let ids = clients.map(|client| world.show(client, &["CLIENT", "ID"]));
    let other = world.client(follower);
    for client in clients {
        world.send(client, &[&["WAIT", "9", "0"], &["PING"]]);
    }
    world.run_ms(100);
    let unblock = ["CLIENT", "UNBLOCK"];
    assert_eq!(world.show(other, &[unblock[0], unblock[1], &ids[0]]), "1");
    let by_error = [unblock[0], unblock[1], &ids[1], "ERROR"];
    assert_eq!(world.show(other, &by_error), "1");
    assert_eq!(
        world.show(other, &by_error),
        "0",
        "it does not wait any more"
    );
    assert_eq!(world.replies(clients[0]), ["2", "PONG"]);
    let unblocked = "-UNBLOCKED client unblocked via CLIENT UNBLOCK";
    assert_eq!(world.replies(clients[1]), [unblocked, "PONG"]);
    let now = world.now;
    world
        .replica(follower)
        .gateway
        .client_disconnected(clients[2].id);
    world.replica(follower).begin_shutdown(now);
    world.run_ms(TICK_MS);
    assert_eq!(world.replies(clients[3]), ["2", "PONG"]);
}

#[test]
fn a_transaction_does_not_wait() {
    let (mut world, nodes) = three();
    for node in nodes {
        let client = world.client(node);
        let commands: [&[&str]; 4] = [
            &["MULTI"],
            &["SET", "k", "v"],
            &["WAIT", "9", "0"],
            &["EXEC"],
        ];
        let replies = world.pipeline(client, &commands);
        assert_eq!(show(&replies[3]), "[OK 1]", "at node {node}");
    }
}
