//! A node is ready if it would answer in time, and a voter counts if it takes part in commits.

use gateway::ClientPort;
use group::PeerMessage;
use raft::NodeId;

use crate::common::{Fate, TICK_MS, World};

/// A little more than `request-timeout`.
const OVERDUE_MS: u64 = 5_500;

/// Returns a cluster of three ready nodes, with the leader and its followers.
fn started() -> (World, [u64; 3]) {
    let mut world = World::ready(3);
    await_all(&mut world);
    let leader = world.leader();
    (world, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn await_all(world: &mut World) {
    world.run_until("all are ready", |it| ready(it, [1, 2, 3]) == [true; 3]);
}

fn ready<const N: usize>(world: &mut World, ids: [u64; N]) -> [bool; N] {
    ids.map(|id| world.replica(id).metrics().ready)
}

fn ask(world: &mut World, node: u64, line: &str) -> String {
    let client = world.client(node);
    world.show(client, &Vec::from_iter(line.split(' ')))
}

#[test]
fn no_answer_sends_clients_to_a_node_whose_disk_hangs() {
    let (mut world, ids @ [leader, other, hung]) = started();
    world.set_cluster_mode();
    let is_offered = |world: &mut World, node| {
        let sentinel = world.client_at(node, ClientPort::Sentinel);
        let name = world.replica(node).config().sentinel.master_name.clone();
        let replicas = world.show(sentinel, &["SENTINEL", "REPLICAS", &name]);
        let slots = ask(world, node, "CLUSTER SLOTS");
        [
            !replicas.contains("s_down"),
            slots.contains(&format!(" 700{hung} ")),
        ]
    };
    world.node(hung).disk_stalled = true;
    assert_eq!(ask(&mut world, leader, "SET key 1"), "OK");
    world.run_ms(OVERDUE_MS);
    assert_eq!(ready(&mut world, ids), [true, true, false]);
    assert_eq!(ids.map(|id| is_offered(&mut world, id)), [[false; 2]; 3]);
    assert!(ask(&mut world, hung, "CLUSTER INFO").contains("cluster_state:fail"));
    let refusal = ask(&mut world, leader, &format!("QUORATE DEMOTE {other} FORCE"));
    assert!(refusal.contains("the quorum would be lost"), "{refusal}");

    world.node(hung).disk_stalled = false;
    world.run_ms(100);
    assert_eq!(ready(&mut world, ids), [true; 3]);
    assert_eq!(ids.map(|id| is_offered(&mut world, id)), [[true; 2]; 3]);
    assert!(world.replica(leader).group().takes_part(NodeId(hung)));
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_after_two_election_timeouts() {
    for waits_for_receipt in [false, true] {
        let (mut world, [leader, one, other]) = started();
        let worker = world.client(leader);
        world.node(leader).disk_stalled = true;
        world
            .replica(leader)
            .gateway
            .delay_receipt(waits_for_receipt);
        world.send(worker, &[&["BLPOP", "jobs", "0"]]);
        let timeout_ms = world.replica(leader).config().election_timeout_ms;
        world.run_ms(2 * timeout_ms - 2 * TICK_MS);
        assert!(world.replica(leader).raft().is_leader());
        world.run_ms(timeout_ms);
        let successor = world.replica(one).raft().leader();
        assert!([one, other].map(|it| Some(NodeId(it))).contains(&successor));
    }
}

#[test]
fn a_leader_that_commits_nothing_is_not_ready() {
    let (mut world, ids @ [leader, one, other]) = started();
    world.node(one).disk_stalled = true;
    world.node(other).disk_stalled = true;
    assert!(ask(&mut world, leader, "SET key 1").starts_with("-UNCERTAIN"));
    world.run_ms(500);
    assert_eq!(ready(&mut world, ids), [false; 3]);
    world.node(one).disk_stalled = false;
    world.run_ms(100);
    assert_eq!(ready(&mut world, ids), [true, true, false]);
}

#[test]
fn a_follower_that_gets_heartbeats_but_no_entries_is_not_ready() {
    let (mut world, ids @ [leader, _, starved]) = started();
    world.fate = Box::new(move |_, to, message| match message {
        PeerMessage::Raft(raft::Message::AppendEntries(_)) if to == starved => Fate::IsLost,
        _ => Fate::Arrives,
    });
    assert_eq!(ask(&mut world, leader, "SET key 1"), "OK");
    world.run_ms(OVERDUE_MS);
    assert_eq!(ready(&mut world, ids), [true, true, false]);
    assert!(!world.replica(leader).group().takes_part(NodeId(starved)));
}

#[test]
fn an_election_keeps_nodes_ready_and_a_lost_majority_does_not() {
    let (mut world, [leader, one, other]) = started();
    world.latency_ms = 20;
    world.crash(leader);
    for _ in 0..OVERDUE_MS / TICK_MS {
        world.run_ms(TICK_MS);
        assert_eq!(ready(&mut world, [one, other]), [true; 2]);
    }
    world.crash(one);
    world.run_ms(1_000);
    assert_eq!(ready(&mut world, [other]), [false]);
}

#[test]
fn a_node_that_stays_cut_off_closes_waits_and_subscriptions_and_loses_no_job() {
    let (mut world, [leader, _, cut]) = started();
    let lines = [
        "SUBSCRIBE a",
        "PSUBSCRIBE *",
        "SSUBSCRIBE a",
        "BLPOP jobs 0",
        "XREAD BLOCK 0 STREAMS s $",
        "PING",
    ];
    let clients = lines.map(|line| {
        let client = world.client(cut);
        world.send(client, &[&Vec::from_iter(line.split(' '))]);
        client
    });
    let closed = |world: &mut World| clients.map(|it| world.node(cut).closed.contains(&it.id));
    world.run_ms(100);
    world.isolate(cut);
    assert_eq!(ask(&mut world, leader, "RPUSH jobs one"), "1");
    world.run_ms(9_000);
    assert_eq!(closed(&mut world), [false; 6]);
    world.run_ms(3_000);
    assert_eq!(closed(&mut world), [true, true, true, true, true, false]);
    world.heal();
    await_all(&mut world);
    assert_eq!(ask(&mut world, cut, "BLPOP jobs 5"), "[jobs one]");
}

#[test]
fn a_stalled_node_returns_an_element_that_it_cannot_send() {
    let (mut world, [leader, _, hung]) = started();
    let worker = world.client(hung);
    world.node(hung).full_sockets.insert(worker.id);
    world.node(hung).disk_stalled = true;
    assert_eq!(ask(&mut world, leader, "RPUSH jobs one"), "1");
    world.send(worker, &[&["BLPOP", "jobs", "0"]]);
    world.run_ms(100);
    assert!(world.replica(hung).gateway.output_needs_receipt(worker.id));
    assert_eq!(ask(&mut world, leader, "BLPOP jobs 15"), "[jobs one]");
    assert!(world.node(hung).closed.contains(&worker.id));
}

#[test]
fn a_new_node_votes_only_once_it_has_the_earlier_data() {
    let mut world = World::ready_with(3, |config| config.batch_bytes_max = 1_000);
    let leader = world.leader();
    for _ in 0..20 {
        assert_eq!(
            ask(&mut world, leader, &format!("SET key {}", "x".repeat(900))),
            "OK"
        );
    }
    world.fate = Box::new(|_, to, message| match message {
        PeerMessage::Raft(raft::Message::AppendEntries(it))
            if to == 4 && (10..15).contains(&it.prev.index.0) =>
        {
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
    let reply = ask(&mut world, leader, "QUORATE ADD-NODE 127.0.0.1:8004");
    assert!(!reply.starts_with('-'), "{reply}");
    let new = world.join();
    let votes = |world: &mut World| world.replica(leader).raft().conf().is_voter(NodeId(new));
    world.run_ms(1_000);
    assert!(world.replica(new).raft().durable().0 > 0 && !votes(&mut world));
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    world.run_until("it votes", votes);
}
